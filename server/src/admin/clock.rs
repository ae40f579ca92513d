//! Reports whether each core trusts the wall clock, and lets an operator accept a clock jump.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::ClockReport;
use serde_json::json;

use super::state::CoreReport;

/// How long `POST /clock/accept` waits for the cores to accept the wall clock.
const PATIENCE: Duration = Duration::from_secs(1);

/// How often `POST /clock/accept` checks whether the cores have accepted the wall clock.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Tracks requests to accept the wall clock: the number of the latest request, and of the last one that each core has
/// applied.
#[derive(Debug)]
pub(super) struct ClockAcceptance {
    said: AtomicU64,
    heeded: Vec<AtomicU64>,
}

impl ClockAcceptance {
    pub(super) fn new(cores: usize) -> ClockAcceptance {
        ClockAcceptance { said: AtomicU64::new(0), heeded: (0..cores).map(|_| AtomicU64::new(0)).collect() }
    }

    /// Returns the number of the latest request to accept the wall clock, if `core` has not applied that request yet.
    pub(super) fn word(&self, core: usize) -> Option<u64> {
        let said = self.said.load(Ordering::Acquire);
        (self.heeded[core].load(Ordering::Relaxed) < said).then_some(said)
    }

    /// Records that `core` has applied request number `word` to accept the wall clock.
    pub(super) fn mark_applied(&self, core: usize, word: u64) {
        self.heeded[core].store(word, Ordering::Release);
    }

    /// Asks all cores to accept the wall clock. Returns whether they all did so before the timeout.
    pub(super) fn say(&self) -> bool {
        let word = self.said.fetch_add(1, Ordering::AcqRel) + 1;
        let deadline = Instant::now() + PATIENCE;
        while self.heeded.iter().any(|heeded| heeded.load(Ordering::Acquire) < word) {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        true
    }
}

/// Renders each core's clock status as one JSON object per line.
pub(super) fn lines(cores: &[CoreReport]) -> String {
    let line = |(core, report): (usize, &CoreReport)| {
        let ClockReport { held, ahead_ms, wall, believed, steady_in_ms } = report.clock;
        let object = json!({
            "kind": "clock",
            "core": core,
            "held": held,
            "aheadMs": ahead_ms,
            "wallMs": wall.0,
            "believedMs": believed.0,
            "steadyInMs": steady_in_ms,
        });
        object.to_string() + "\n"
    };
    cores.iter().enumerate().map(line).collect()
}
