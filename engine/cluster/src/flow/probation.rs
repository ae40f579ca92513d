//! Keeps a sick disk or follower from flapping.

use std::time::Duration;

use base::{Bug, Instant, planted};

/// How long the symptoms must stay away.
const PERIOD_MIN: Duration = Duration::from_secs(5);

/// The period doubles up to this, whenever the sickness returns within ten periods.
const PERIOD_MAX: Duration = Duration::from_mins(10);

/// A sickness that begins at once, but ends only after a period without symptoms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Probation {
    is_sick: bool,
    last_symptom: Option<Instant>,
    period: Duration,
}

impl Probation {
    /// Whether the sickness has begun and not ended.
    #[must_use]
    pub fn is_sick(&self) -> bool {
        self.is_sick
    }

    /// Records whether there is evidence that `begins` the sickness, or weaker evidence that it `persists`.
    pub fn observe(&mut self, now: Instant, begins: bool, persists: bool) -> bool {
        let healthy_for = self.last_symptom.map_or(Duration::MAX, |at| now.since(at));
        if begins && !self.is_sick {
            let is_relapse = healthy_for < self.period * 10 && !planted(Bug::IgnoreRelapse);
            self.period = if is_relapse { (self.period * 2).min(PERIOD_MAX) } else { PERIOD_MIN };
            (self.is_sick, self.last_symptom) = (true, Some(now));
        } else if self.is_sick && persists {
            self.last_symptom = Some(now);
        } else if healthy_for >= self.period {
            self.is_sick = false;
        }
        self.is_sick
    }
}
