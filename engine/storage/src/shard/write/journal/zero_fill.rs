//! Zero-fills additional journal files in the background, a little ahead of the commits.
//!
//! A commit to unwritten file system extents must also write metadata. Filling a whole file before its use would avoid
//! that, but under an even load all shards add a file at the same moment, and their zeros would flood the disk. A file is
//! therefore filled while it is in use, which takes only one zero per committed byte.
//!
//! Zeros must never replace a frame. They are written only beyond every frame that the file has ever held, and each frame
//! passes [`JournalFiles::until_writable`] first.

use std::time::Duration;

use base::io::{Disk, IO_BYTES_MAX};
use futures_util::future::select;

use super::files::JournalFiles;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

/// The size of one write of zeros.
pub(super) const STEP_BYTES: u64 = IO_BYTES_MAX as u64;

/// Commits that come closer than this might have to wait for the next zeros, so the rest of the file stays unfilled.
pub(super) const LEAD_BYTES_MIN: u64 = 1 << 20;

/// How far the zeros should be ahead of the commits.
const LEAD_BYTES_TARGET: u64 = 4 << 20;

/// Zeros beyond the target take only a turn that no shard has used for this long.
const SPARE_TURN_AGE: Duration = Duration::from_millis(100);

/// The next range to fill.
#[derive(Clone, Copy)]
pub(super) struct FillStep {
    pub(super) file: u32,
    pub(super) at: u64,
    /// The bytes that commits can write before they reach `at`.
    pub(super) lead_bytes: u64,
}

/// Fills the files of the durable lane until the shard closes.
pub(super) async fn run<D: Disk>(env: &ShardEnv<D>, health: &Health<D>, files: &JournalFiles<D>) {
    let next_step = || files.next_fill_step().filter(|_| !health.is_offline() && !health.is_stopping());
    let mut chunk = None;

    while !health.is_closing() {
        let Some(step) = next_step() else {
            drop(chunk.take());
            env.signals.writer_wakeup.wait().await;
            continue;
        };

        let unused_for = if step.lead_bytes < LEAD_BYTES_TARGET { Duration::ZERO } else { SPARE_TURN_AGE };
        let began = env.disk.now();
        let Some(turns) = env.disk.fill_turns().filter(|turns| turns.try_take(began, unused_for)) else {
            select(env.signals.committed.wait(), env.signals.writer_wakeup.wait()).await;
            continue;
        };

        // Commits continue during this wait, so the range is chosen again.
        env.disk.pace(IoClass::SegmentWrite, Load::writing(STEP_BYTES)).await;
        if let Some(step) = next_step() {
            files.write_zeros(step, chunk.get_or_insert_with(|| zeros(env)).clone()).await;
        }
        turns.finish(began, env.disk.now());
    }
}

/// Allocates outside the pool, because a fill holds its buffer for long and a large batch may need the whole pool.
pub(super) fn zeros<D: Disk>(env: &ShardEnv<D>) -> D::Chunk {
    let mut buffer = env.disk.take_outside_pool(IO_BYTES_MAX);
    buffer[..IO_BYTES_MAX].fill(0);
    env.disk.seal(buffer, IO_BYTES_MAX)
}
