//! The journal backlog of the brokers under test: disk writes that a run postponed.

use serde::{Deserialize, Serialize};

use super::units;

/// The acknowledged bytes that are in journal files but not yet in segments, at the start and end of the measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalBacklog {
    /// The backlog at the start of the measurement.
    pub start_bytes: u64,
    /// The backlog at the end of the measurement.
    pub end_bytes: u64,
    /// Whether the backlog's limit forced records to be written twice during the measurement.
    pub limit_reached: bool,
}

impl JournalBacklog {
    /// The sum over several brokers; `None` if there are none.
    pub(crate) fn total(brokers: impl Iterator<Item = Self>) -> Option<Self> {
        brokers.reduce(|a, b| Self {
            start_bytes: a.start_bytes.saturating_add(b.start_bytes),
            end_bytes: a.end_bytes.saturating_add(b.end_bytes),
            limit_reached: a.limit_reached || b.limit_reached,
        })
    }

    /// Returns warnings about how the journal backlog affects the reported throughput. Empty if the run deferred no
    /// writes.
    pub(super) fn caveats(self) -> impl Iterator<Item = String> {
        let left = (self.end_bytes > 0).then(|| {
            format!(
                "a journal backlog of {} was not yet copied to segments at the end ({} at the start)",
                units::bytes(self.end_bytes),
                units::bytes(self.start_bytes)
            )
        });
        let limit = "the journal backlog reached its limit, so records were written twice; \
                     free disk space, shorten retention or raise journal.backlog_bytes";
        left.into_iter().chain(self.limit_reached.then(|| limit.to_string()))
    }
}
