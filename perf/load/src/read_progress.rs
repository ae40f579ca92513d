//! Decides when the read after the load has stopped making progress. It uses only the sums of barriers, so all threads
//! and workers decide alike.

use std::time::Duration;

use super::barrier::BarrierState;
use super::check::ReadEnd;

/// How long a quota may keep the consumers from reading any record. Kafka never delivers a batch that exceeds the
/// quota of a whole window, and throttles every fetch instead.
const THROTTLED_MAX: Duration = Duration::from_mins(5);

#[derive(Debug)]
pub(super) struct ReadProgress {
    quiet_max: Duration,
    records_read: Option<u64>,
    observed_ns: u64,
    /// The time since a record was last read, divided by whether a consumer was throttled.
    quiet: Duration,
    throttled: Duration,
}

impl ReadProgress {
    pub(super) fn new(quiet_max: Duration) -> ReadProgress {
        ReadProgress {
            quiet_max,
            records_read: None,
            observed_ns: 0,
            quiet: Duration::ZERO,
            throttled: Duration::ZERO,
        }
    }

    /// Notes the sum of a barrier, and returns how the read ends if further waiting is useless.
    pub(super) fn observe(&mut self, sum: &BarrierState) -> Option<ReadEnd> {
        let elapsed = Duration::from_nanos(sum.time_ns.saturating_sub(self.observed_ns));
        self.observed_ns = sum.time_ns;

        if self.records_read.replace(sum.records_read) != Some(sum.records_read) {
            self.quiet = Duration::ZERO;
            self.throttled = Duration::ZERO;
        } else if sum.consumers_throttled {
            self.throttled += elapsed;
        } else {
            self.quiet += elapsed;
        }

        if self.quiet > self.quiet_max {
            Some(ReadEnd::Stalled)
        } else if self.throttled > THROTTLED_MAX {
            // The broker may still have the records, so they are unchecked rather than lost.
            Some(ReadEnd::Interrupted)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second in which the read ends. The last record is read in second 20.
    fn end_of_read(is_throttled: fn(u64) -> bool) -> Option<(u64, ReadEnd)> {
        let mut progress = ReadProgress::new(Duration::from_secs(10));
        (0..1_000).find_map(|second| {
            let sum = BarrierState {
                time_ns: second * 1_000_000_000,
                records_read: second.min(20),
                consumers_throttled: is_throttled(second),
                ..BarrierState::default()
            };
            Some((second, progress.observe(&sum)?))
        })
    }

    #[test]
    fn throttled_time_is_not_quiet_and_leaves_records_unchecked_if_it_lasts() {
        assert_eq!(end_of_read(|_| false), Some((31, ReadEnd::Stalled)));
        assert_eq!(end_of_read(|second| second <= 60), Some((71, ReadEnd::Stalled)));
        assert_eq!(end_of_read(|_| true), Some((321, ReadEnd::Interrupted)));
    }
}
