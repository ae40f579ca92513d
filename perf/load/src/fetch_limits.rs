//! How much a consumer fetches at once and how long the broker may wait for it.

use std::time::Duration;

/// The size and time limits of a Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchLimits {
    /// Kafka's `fetch.max.bytes`.
    pub max_bytes: usize,
    /// Kafka's `max.partition.fetch.bytes`.
    pub partition_max_bytes: usize,
    /// Kafka's `fetch.min.bytes`.
    pub min_bytes: usize,
    /// Kafka's `fetch.max.wait.ms`.
    pub max_wait: Duration,
}

impl Default for FetchLimits {
    fn default() -> FetchLimits {
        FetchLimits::JAVA
    }
}

impl FetchLimits {
    /// The defaults of Java's consumer.
    pub const JAVA: FetchLimits = FetchLimits {
        max_bytes: 50 << 20,
        partition_max_bytes: 1 << 20,
        min_bytes: 1,
        max_wait: Duration::from_millis(500),
    };

    /// Returns the limits for the data check's read after the load, when no more records will arrive.
    pub(super) fn for_read_back(self) -> FetchLimits {
        FetchLimits { min_bytes: 1, max_wait: self.max_wait.min(FetchLimits::JAVA.max_wait), ..self }
    }

    /// Returns when the response to a fetch is due, even if the broker has no records.
    pub(super) fn response_due_ns(self, sent_ns: u64) -> u64 {
        sent_ns + self.max_wait.as_nanos() as u64
    }
}
