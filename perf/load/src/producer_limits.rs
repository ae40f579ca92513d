//! How much a producer buffers and how long it waits.

use std::time::Duration;

/// The default buffers of all producers together. Java's 32 MiB each would let a stall exhaust the host's memory.
const SHARED_BUFFER_BYTES: usize = 512 << 20;

/// Kafka's timeouts are 32-bit milliseconds.
const TIMEOUT_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// The buffer size and timeouts of one producer. The defaults are those of Java's producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerLimits {
    /// Kafka's `buffer.memory`.
    pub buffer_bytes: usize,
    /// Kafka's `request.timeout.ms`.
    pub request_timeout: Duration,
    /// Kafka's `delivery.timeout.ms`.
    pub delivery_timeout: Duration,
}

impl Default for ProducerLimits {
    fn default() -> ProducerLimits {
        ProducerLimits {
            buffer_bytes: 32 << 20,
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(120),
        }
    }
}

impl ProducerLimits {
    /// The defaults for a run with this many producers. A buffer holds at least one batch.
    #[must_use]
    pub fn for_producers(producers: usize, batch_bytes: usize) -> ProducerLimits {
        let java = ProducerLimits::default();
        let share = SHARED_BUFFER_BYTES / producers.max(1) / 1024 * 1024;
        ProducerLimits { buffer_bytes: share.min(java.buffer_bytes).max(batch_bytes), ..java }
    }

    /// The request timeout, short enough to be added to a time.
    #[must_use]
    pub fn request_timeout_ns(&self) -> u64 {
        self.request_timeout.min(TIMEOUT_MAX).as_nanos() as u64
    }

    /// The delivery timeout, short enough to be added to a time.
    #[must_use]
    pub fn delivery_timeout_ns(&self) -> u64 {
        self.delivery_timeout.min(TIMEOUT_MAX).as_nanos() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_producers_share_the_default_buffer_memory() {
        let kib = |producers| ProducerLimits::for_producers(producers, 16 << 10).buffer_bytes >> 10;
        assert_eq!([1, 16, 1_024, 1_000_000].map(kib), [32 << 10, 32 << 10, 512, 16]);
    }
}
