//! Estimates a worker's clock offset from round trips.
//!
//! The worker reads its clock between the coordinator's send and receive times, so each round trip bounds the offset from
//! both sides, however asymmetric the network is. The first round of probes fixes the offset. Later rounds only widen the
//! error, which therefore includes drift during the run.

/// Enough probes that some avoid queueing, and few enough that drift within a round is negligible.
const PROBES_PER_ROUND: usize = 32;

/// The offset from a worker's clock to the coordinator's, and its error bound.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ClockOffset {
    pub(super) offset_ns: i64,
    pub(super) error_ns: u64,
}

/// The probes of one worker.
#[derive(Debug, Default)]
pub(super) struct ClockSync {
    /// The lower and upper bound on the clock offset from each probe of the current round.
    round: Vec<(i64, i64)>,
    estimate: Option<ClockOffset>,
}

impl ClockSync {
    pub(super) fn record(&mut self, sent_ns: i64, worker_ns: i64, received_ns: i64) {
        self.round.push((sent_ns.saturating_sub(worker_ns), received_ns.saturating_sub(worker_ns)));
        if self.round.len() < PROBES_PER_ROUND {
            return;
        }
        let (low, high) =
            self.round.drain(..).fold((i64::MIN, i64::MAX), |a, b| (a.0.max(b.0), a.1.min(b.1)));

        // The midpoint is wrong by half of the route's asymmetry, so keep a clock that may already be synchronized.
        let offset_ns = if (low..=high).contains(&0) { 0 } else { low.midpoint(high) };
        let ClockOffset { offset_ns, error_ns } =
            self.estimate.get_or_insert(ClockOffset { offset_ns, error_ns: 0 });
        *error_ns = offset_ns.abs_diff(low).max(offset_ns.abs_diff(high)).max(*error_ns);
    }

    /// Returns the estimated clock offset, or `None` until the first round of probes is complete.
    pub(super) fn estimate(&self) -> Option<ClockOffset> {
        self.estimate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one round of clock probes. The fastest takes 100 ns to the worker and 300 ns back, and the others have
    /// additional queueing delays.
    fn round(sync: &mut ClockSync, worker_ahead_ns: i64) {
        for probe in 0..PROBES_PER_ROUND as i64 {
            let (sent, queued) = (probe * 1_000_000, if probe == 7 { 0 } else { 50_000 });
            sync.record(sent, sent + 100 + queued + worker_ahead_ns, sent + 400 + 3 * queued);
        }
    }

    #[test]
    fn a_synchronized_clock_is_kept_on_an_asymmetric_route() {
        let mut sync = ClockSync::default();
        round(&mut sync, 0);
        assert_eq!(sync.estimate(), Some(ClockOffset { offset_ns: 0, error_ns: 300 }));
    }

    #[test]
    fn the_clock_error_bound_covers_network_asymmetry_and_later_drift() {
        let mut sync = ClockSync::default();
        assert_eq!(sync.estimate(), None);
        round(&mut sync, 9_000);
        assert_eq!(sync.estimate(), Some(ClockOffset { offset_ns: -8_900, error_ns: 200 }));
        round(&mut sync, 10_000);
        round(&mut sync, 9_000);
        assert_eq!(sync.estimate(), Some(ClockOffset { offset_ns: -8_900, error_ns: 1_200 }));
    }
}
