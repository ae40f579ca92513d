//! Limits the zero-filling of journal files over all shards of a disk.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base::Instant;

/// The pause after a turn, as a multiple of the turn's length.
const PAUSE_FACTOR: u32 = 3;

/// The longest that a turn or its pause holds back other shards, in case a write hangs.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Admits one write of zeros at a time, for a quarter of the time. A write takes longer on a busy disk, so filling slows
/// down there even if the disk's limits are unknown.
#[derive(Debug, Default)]
pub(in crate::shard) struct FillTurns {
    next_at: AtomicU64,
}

impl FillTurns {
    /// Takes the next turn if it has been available for at least `unused_for`.
    pub(in crate::shard) fn try_take(&self, now: Instant, unused_for: Duration) -> bool {
        let next_at = self.next_at.load(Relaxed);
        now >= Instant(next_at).after(unused_for)
            && self.next_at.compare_exchange(next_at, now.after(WAIT_MAX).0, Relaxed, Relaxed).is_ok()
    }

    /// Ends the turn that was taken at `began`.
    pub(in crate::shard) fn finish(&self, began: Instant, now: Instant) {
        let pause = (now.since(began) * PAUSE_FACTOR).min(WAIT_MAX);
        self.next_at.store(now.after(pause).0, Relaxed);
    }
}
