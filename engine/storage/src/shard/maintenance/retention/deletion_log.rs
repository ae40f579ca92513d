//! Limits the log lines about deleted records.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::Instant;

const WINDOW: Duration = Duration::from_secs(60);

/// Admits one line per topic and reason in each [`WINDOW`]. A single limit would hide all but the first topic of a
/// retention pass.
#[derive(Default)]
pub(super) struct DeletionLogLimiter {
    window_start: Option<Instant>,
    logged: BTreeSet<(Rc<str>, &'static str)>,
}

impl DeletionLogLimiter {
    pub(super) fn admit(&mut self, topic: Rc<str>, reason: &'static str, now: Instant) -> bool {
        if self.window_start.is_none_or(|start| now.since(start) >= WINDOW) {
            self.window_start = Some(now);
            self.logged.clear();
        }
        self.logged.insert((topic, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_is_logged_once_per_window() {
        let mut limiter = DeletionLogLimiter::default();
        let admitted = [("a", 0), ("a", 0), ("b", 0), ("a", 59), ("a", 60)].map(|(topic, seconds)| {
            limiter.admit(topic.into(), "retention.ms", Instant(0).after(Duration::from_secs(seconds)))
        });

        assert_eq!(admitted, [true, false, true, false, true]);
        assert_eq!(limiter.logged.len(), 1, "earlier topics are forgotten");
    }
}
