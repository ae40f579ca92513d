//! Measures how long a connection's requests or responses occupy the broker's memory.

use std::time::Duration;

use base::io::SOCKET_BUFFERS_BYTES;

/// A client is fast if a MiB of its data occupies memory for at most this long. The average number of slow clients that
/// pass for fast is then at most their total bandwidth divided by 4 MiB/s, however many they are.
const FAST_TIME_PER_MIB: Duration = Duration::from_millis(250);

/// Smaller transfers say nothing about the link, because the smallest socket buffer holds them.
const SAMPLE_BYTES_MIN: usize = 8 * 1024;

/// The totals are halved at this size, so that they follow a change of the link.
const HISTORY_BYTES: u64 = 64 * 1024 * 1024;

/// A longer round trip shows a congested or distant link. The limit exceeds the 40 ms that delayed acknowledgements
/// can add.
const NEAR_ROUND_TRIP_MAX: Duration = Duration::from_millis(50);

/// What is known about the speed at which a consumer receives its responses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConsumerSpeed {
    Slow,
    /// The socket buffers could hold everything that was sent so far, so the consumer may not read at all.
    Unproven,
    Fast,
}

/// The recent transfers of one connection in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TransferRate {
    bytes: u64,
    time: Duration,
    largest: usize,
}

impl TransferRate {
    pub(crate) fn record(&mut self, bytes: usize, time: Duration) {
        if bytes < SAMPLE_BYTES_MIN {
            return;
        }
        if self.bytes > HISTORY_BYTES {
            (self.bytes, self.time) = (self.bytes / 2, self.time / 2);
        }
        (self.bytes, self.time) = (self.bytes + bytes as u64, self.time + time);
        // A client that has turned out to be slow must prove itself from the start again.
        self.largest = if self.is_slow() { 0 } else { self.largest.max(bytes) };
    }

    /// Returns the nanoseconds per MiB, by which waiting connections are ranked. A connection without a measurement
    /// ranks as the slowest of the fast ones.
    pub(crate) fn nanos_per_mib(&self) -> u64 {
        let nanos = (self.time.as_nanos() << 20).checked_div(self.bytes.into());
        u64::try_from(nanos.unwrap_or(FAST_TIME_PER_MIB.as_nanos())).unwrap_or(u64::MAX)
    }

    pub(crate) fn is_slow(&self) -> bool {
        Duration::from_nanos(self.nanos_per_mib()) > FAST_TIME_PER_MIB
    }

    pub(crate) fn speed(&self) -> ConsumerSpeed {
        if self.is_slow() {
            ConsumerSpeed::Slow
        } else if self.bytes > SOCKET_BUFFERS_BYTES {
            ConsumerSpeed::Fast
        } else {
            ConsumerSpeed::Unproven
        }
    }

    /// Returns whether the connection may be as fast as it appears, given its round-trip time. Socket buffers hide a
    /// congested link, so behind a long round trip one transfer must have been large enough to be fast even so.
    pub(crate) fn may_be_fast(&self, round_trip: Option<Duration>) -> bool {
        let allowed =
            FAST_TIME_PER_MIB.mul_f64(self.largest as f64 / f64::from(1 << 20)).max(NEAR_ROUND_TRIP_MAX);
        !self.is_slow() && round_trip.is_none_or(|time| time <= allowed)
    }

    /// Returns the size of a transfer that the connection can be expected to finish quickly. As in TCP's slow start,
    /// it doubles with each success, because socket buffers make every link look fast for small transfers.
    pub(crate) fn trusted_bytes(&self) -> usize {
        2 * self.largest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trust_doubles_with_quick_transfers_and_ends_with_a_slow_one() {
        let mut rate = TransferRate::default();
        rate.record(100, Duration::from_secs(1));
        assert!(!rate.is_slow() && rate.trusted_bytes() == 0, "a tiny transfer is no measurement");
        rate.record(100_000, Duration::ZERO);
        assert_eq!(rate.trusted_bytes(), 200_000);
        let far = Some(Duration::from_millis(100));
        assert!(rate.may_be_fast(None) && !rate.may_be_fast(far));
        rate.record(200_000, Duration::from_secs(2));
        (0..100).for_each(|_| rate.record(16_000, Duration::ZERO));
        assert!(rate.is_slow() && rate.trusted_bytes() == 0, "the socket buffer hid the slow link");
        (0..20).for_each(|_| rate.record(1 << 20, Duration::from_millis(1)));
        assert_eq!(rate.trusted_bytes(), 2 << 20);
        assert!(rate.may_be_fast(far));
        rate.record(1 << 20, Duration::from_secs(1));
        assert!(!rate.is_slow(), "one pause does not outweigh a fast history");
    }
}
