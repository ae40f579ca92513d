//! How much a producer buffers and how long it waits.

use std::time::Duration;

/// The default total buffer memory of all producers together. Java's default of 32 MiB per producer would let a
/// broker stall exhaust the host's memory.
const SHARED_BUFFER_BYTES: usize = 512 << 20;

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
    /// The maximum timeout, because Kafka's timeouts are 32-bit millisecond values.
    pub const TIMEOUT_MAX: Duration = Duration::from_millis(i32::MAX as u64);

    /// Returns the default limits for a run with `producers` producers. Each buffer holds at least one batch of
    /// `batch_bytes`.
    #[must_use]
    pub fn for_producers(producers: usize, batch_bytes: usize) -> ProducerLimits {
        let java = ProducerLimits::default();
        let share = SHARED_BUFFER_BYTES / producers.max(1) / 1024 * 1024;
        ProducerLimits { buffer_bytes: share.min(java.buffer_bytes).max(batch_bytes), ..java }
    }

    /// Returns the request timeout in nanoseconds, capped so that adding it to a timestamp cannot overflow.
    #[must_use]
    pub fn request_timeout_ns(&self) -> u64 {
        self.request_timeout.min(ProducerLimits::TIMEOUT_MAX).as_nanos() as u64
    }

    /// Returns the delivery timeout in nanoseconds, capped so that adding it to a timestamp cannot overflow.
    #[must_use]
    pub fn delivery_timeout_ns(&self) -> u64 {
        self.delivery_timeout.min(ProducerLimits::TIMEOUT_MAX).as_nanos() as u64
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
