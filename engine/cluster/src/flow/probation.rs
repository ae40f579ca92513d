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
    began: Instant,
    last_symptom: Option<Instant>,
    /// Whether an observation without symptoms has followed the last evidence that begins a sickness.
    has_lull: bool,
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
            self.is_sick = true;
            self.began = now;
            self.last_symptom = Some(now);
        } else if self.is_sick && persists {
            // A sickness that comes and goes, like a disk that retention keeps freeing, has lulls of any length.
            if begins && self.has_lull {
                self.period = now.since(self.began).clamp(self.period, PERIOD_MAX);
            }
            self.last_symptom = Some(now);
        } else if healthy_for >= self.period {
            self.is_sick = false;
        }

        self.has_lull = !begins && (self.has_lull || !persists);
        self.is_sick
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of the first two minutes in which the probation ends.
    fn ends(has_symptom: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut probation = Probation::default();
        let mut ends = Vec::new();
        for second in 0..120 {
            let was_sick = probation.is_sick();
            let now = Instant(1).after(Duration::from_secs(second));
            if !probation.observe(now, has_symptom(second), has_symptom(second)) && was_sick {
                ends.push(second);
            }
        }
        ends
    }

    #[test]
    fn a_steady_sickness_ends_soon_and_an_intermittent_one_only_after_as_long_as_it_has_lasted() {
        assert_eq!(ends(|second| second <= 40), [45]);
        assert_eq!(ends(|second| second <= 40 && second % 4 == 0 && second != 24), [80]);
    }
}
