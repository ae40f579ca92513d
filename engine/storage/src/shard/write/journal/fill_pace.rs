//! Spreads the zero-filling of an additional journal file over the time until it is needed.
//!
//! Under an even load, all shards add a file at the same moment. At full speed, their zeros would occupy the disk and its
//! write cache, and every commit would wait for them.

use base::Instant;
use base::io::Disk;
use futures_util::future::select;

use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;

/// The pace without commits, which completes the file during a pause in the load.
const IDLE_BYTES_PER_MS: u64 = 2 * 1024;

/// The schedule for filling one file of the durable lane.
pub(in crate::shard) struct FillPace<'a, D: Disk> {
    env: &'a ShardEnv<D>,
    health: &'a Health<D>,
    began: Instant,
    committed_before: u64,
    zeros_per_committed_byte: u64,
}

impl<'a, D: Disk> FillPace<'a, D> {
    /// Plans to fill `bytes` by the time that commits have used half of the lane's `bytes_writable`.
    pub(super) fn new(env: &'a ShardEnv<D>, health: &'a Health<D>, bytes_writable: u64, bytes: u64) -> Self {
        let zeros_per_committed_byte = (2 * bytes).div_ceil(bytes_writable.max(1));
        let (began, committed_before) = (env.disk.now(), committed_bytes(env));
        FillPace { env, health, began, committed_before, zeros_per_committed_byte }
    }

    /// Waits until the zeros at position `at` are due. Returns false if filling must stop.
    pub(super) async fn until_due(&self, at: u64, is_lane_starved: impl Fn() -> bool) -> bool {
        while !is_lane_starved() && !self.must_stop() {
            let committed = committed_bytes(self.env) - self.committed_before;
            let elapsed_ms = self.env.disk.now().since(self.began).as_millis() as u64;
            let due =
                committed.saturating_mul(self.zeros_per_committed_byte).max(elapsed_ms * IDLE_BYTES_PER_MS);
            if at <= due {
                return true;
            }
            select(self.env.signals.committed.wait(), self.env.signals.writer_wakeup.wait()).await;
        }
        false
    }

    /// An offline shard may be waiting for this file too, because a failover cannot create another on a full disk.
    fn must_stop(&self) -> bool {
        self.health.is_offline() || self.health.is_stopping()
    }
}

fn committed_bytes<D: Disk>(env: &ShardEnv<D>) -> u64 {
    let stats = env.stats();
    stats.journal_bytes - stats.relaxed_bytes
}
