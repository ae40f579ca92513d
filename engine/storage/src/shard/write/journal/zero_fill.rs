//! Zero-fills additional journal files in the background, a little ahead of the commits.
//!
//! A commit to unwritten file system extents must also write metadata. Filling a whole file before its use would avoid
//! that, but under an even load all shards add a file at the same moment, and their zeros would flood the disk. A file is
//! therefore filled while it is in use, which takes only one zero per committed byte.
//!
//! Zeros must never replace a frame. They are written only beyond every frame that the file has ever held, and each frame
//! passes [`JournalFiles::until_writable`] first.

use std::time::Duration;

use base::io::Disk;
use futures_util::future::select;

use super::files::{FILL_STEP_BYTES, JournalFiles, zeros};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::scheduler::budget::IoClass;
use crate::shard::scheduler::load::Load;

/// How far the zeros should be ahead of the commits.
const LEAD_BYTES_TARGET: u64 = 4 << 20;

/// Zeros beyond the target take only a turn that no shard has used for this long.
const SPARE_TURN_AGE: Duration = Duration::from_millis(100);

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
            let tick = env.signals.writer_wakeup.wait();
            if unused_for.is_zero() {
                select(env.signals.committed.wait(), tick).await;
            } else {
                tick.await;
            }
            continue;
        };

        // Commits continue during this wait, so the range is chosen again.
        env.disk.pace(IoClass::SegmentWrite, Load::writing(FILL_STEP_BYTES)).await;
        if let Some(step) = next_step() {
            files
                .write_zeros(step, chunk.get_or_insert_with(|| zeros(env, FILL_STEP_BYTES as usize)).clone())
                .await;
        }
        turns.finish(began, env.disk.now());
    }
}
