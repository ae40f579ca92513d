//! Logs which records retention deletes, and why.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::Disk;
use base::{Instant, Now, Offset, PartitionKey};

use super::state::Retention;

const WINDOW: Duration = Duration::from_secs(60);

/// Admits one line per topic and reason in each [`WINDOW`]. A single limit would hide all but the first topic of a
/// retention pass.
#[derive(Default)]
pub(super) struct DeletionLogLimiter {
    window_start: Option<Instant>,
    logged: BTreeSet<(Rc<str>, &'static str)>,
}

impl DeletionLogLimiter {
    fn admit(&mut self, topic: Rc<str>, reason: &'static str, now: Instant) -> bool {
        if self.window_start.is_none_or(|start| now.since(start) >= WINDOW) {
            self.window_start = Some(now);
            self.logged.clear();
        }
        self.logged.insert((topic, reason))
    }
}

impl<D: Disk> Retention<D> {
    /// Logs the deletion of `offsets`. Repeats for the same topic and reason are logged at the debug level.
    pub fn log_deletion(&self, key: PartitionKey, offsets: Range<Offset>, reason: &'static str, now: Now) {
        if offsets.is_empty() {
            return;
        }

        let topic = self.env.topic_name(key);
        let (first_offset, last_offset) = (offsets.start.0, offsets.end.0 - 1);
        if !self.deletion_log.borrow_mut().admit(Rc::clone(&topic), reason, now.mono) {
            tracing::debug!(%topic, partition = %key, first_offset, last_offset, reason, "retention is deleting records");
            return;
        }

        let limits = self
            .table
            .borrow()
            .by_key(key)
            .map(|p| (p.settings().retention_ms, p.settings().retention_bytes));
        let (retention_ms, retention_bytes) = limits.unwrap_or_default();
        tracing::info!(%topic, partition = %key, first_offset, last_offset, reason, retention_ms, retention_bytes, "retention is deleting records");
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
