//! Decides how many partitions the segment writer writes at once.
//!
//! Evenly loaded partitions become due together, and a checkpoint forces all of them. A commit would queue behind such a
//! burst, so the writes are spread out for as long as that costs little memory.

use std::time::Duration;

use base::Instant;

/// Without a commit for this long, writes delay no producer and need not be spread.
const COMMITTING_TIME: Duration = Duration::from_millis(50);

/// Writes are spread for at most this long, so that neither a slow disk nor one hung write holds up a checkpoint.
const SPREAD_TIME_MAX: Duration = Duration::from_millis(500);

/// How urgent the queued segment writes are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::shard) enum WritePace {
    /// Producers are committing, and the writes can wait for gaps between their commits.
    Spread,
    Normal,
    /// Appends are about to wait for the writer.
    Lagging,
}

/// The recent progress of appends, from which the [`WritePace`] follows.
#[derive(Default)]
pub(super) struct AppendProgress {
    /// When the last frame with batches was acknowledged.
    committed_at: Option<Instant>,
    /// When a frame first found writes queued, and the memory of the frames since. `None` once the writer has caught up.
    pub(super) queued_since: Option<(Instant, u64)>,
}

impl AppendProgress {
    pub(super) fn record_frame(&mut self, now: Instant, memory_bytes: usize, has_writes: bool) {
        self.committed_at = Some(now);

        let (since, bytes) = self.queued_since.unwrap_or((now, 0));
        self.queued_since = has_writes.then_some((since, bytes + memory_bytes as u64));
    }

    pub(super) fn allows_spreading(&self, now: Instant, margin: u64) -> bool {
        let is_committing = self.committed_at.is_some_and(|at| now.since(at) < COMMITTING_TIME);
        let is_behind =
            self.queued_since.is_some_and(|(at, bytes)| bytes >= margin || now.since(at) >= SPREAD_TIME_MAX);
        is_committing && !is_behind
    }
}
