//! Decides how many partitions the segment writer writes at once.
//!
//! Evenly loaded partitions become due together, and a checkpoint forces all of them. A commit would queue behind such a
//! burst, so the writes are spread out for as long as that costs little memory.

use std::time::Duration;

use base::Instant;
use base::io::Disk;

use super::state::WriteBuffer;
use crate::shard::context::table::state::Partitions;

/// Without a commit for this long, writes delay no producer and need not be spread.
const COMMITTING_TIME: Duration = Duration::from_millis(50);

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
    pub(super) committed_at: Option<Instant>,
    /// The memory of the frames that were acknowledged while writes have been queued.
    pub(super) since_caught_up: u64,
}

impl<D: Disk> WriteBuffer<D> {
    /// Spreads the writes until appends have advanced by one [margin](super::write_behind) without the writer catching
    /// up. The writer lags once the next partition has passed its deadline, or half of the pool is unwritten.
    pub(in crate::shard) fn write_pace(&self, table: &mut Partitions<D>) -> WritePace {
        let state = self.state.borrow();
        let disk = &*self.env.disk;
        let (margin, deadline) = state.margin_and_deadline(disk);

        let next = state.forced.front().or(state.write_due.front());
        let next = next.and_then(|slot| table.partition(*slot));
        let oldest = next.as_ref().and_then(|partition| partition.tail().oldest_unwritten());
        let is_overdue =
            oldest.is_some_and(|sequence| state.tails.age(state.tails.position(sequence)) > deadline);
        if is_overdue || state.tails.unwritten() > disk.pool_size() / 2 {
            return WritePace::Lagging;
        }

        // Rolls share their flushes, and producers may be waiting for them.
        let is_rolling = next.is_some_and(|partition| partition.pending_rolls() > 0);
        let is_committing =
            state.progress.committed_at.is_some_and(|at| disk.now().since(at) < COMMITTING_TIME);
        if is_committing && !is_rolling && state.progress.since_caught_up < margin {
            WritePace::Spread
        } else {
            WritePace::Normal
        }
    }
}
