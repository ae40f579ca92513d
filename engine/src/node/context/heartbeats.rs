//! Detects hung shards. Each shard counts its heartbeats, and another thread checks that the count keeps rising.
//!
//! A heartbeat has the highest CPU priority and needs no I/O or message, so a busy shard or a slow disk does not delay it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use base::{Bug, CoreId, planted};

/// The interval between a shard's heartbeats, and between checks. It is half of the lowest `replica.lag.time.max.ms`.
pub const SHARD_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

/// The heartbeats of all shards. Clones share them.
#[derive(Clone, Debug)]
pub(in crate::node) struct ShardHeartbeats {
    shards: Arc<[Heartbeat]>,
    /// Whether the latest check found any shard hung.
    has_hung_shard: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct Heartbeat {
    /// It is 0 before the shard starts and after it stops.
    count: AtomicU64,
    /// The count at which a detector found the shard hung. The next heartbeat thus ends the hang for all threads.
    hung_at: AtomicU64,
}

impl ShardHeartbeats {
    pub(in crate::node) fn new(cores: u16) -> ShardHeartbeats {
        ShardHeartbeats {
            shards: (0..cores).map(|_| Heartbeat::default()).collect(),
            has_hung_shard: Arc::default(),
        }
    }

    pub(in crate::node) fn beat(&self, core: CoreId) {
        self.shards[usize::from(core.0)].count.fetch_add(1, Ordering::Relaxed);
    }

    pub(in crate::node) fn stop(&self, core: CoreId) {
        self.shards[usize::from(core.0)].count.store(0, Ordering::Relaxed);
    }

    /// Whether any detector has found the shard hung since its last heartbeat.
    #[inline]
    pub(in crate::node) fn is_hung(&self, core: CoreId) -> bool {
        let Heartbeat { count, hung_at } = &self.shards[usize::from(core.0)];
        let hung_at = hung_at.load(Ordering::Relaxed);
        hung_at > 0 && hung_at == count.load(Ordering::Relaxed)
    }

    #[inline]
    pub(in crate::node) fn has_hung_shard(&self) -> bool {
        self.has_hung_shard.load(Ordering::Relaxed)
    }
}

/// One thread's view of the heartbeats.
#[derive(Debug)]
pub struct HungShardDetector {
    heartbeats: ShardHeartbeats,
    deadline: Duration,
    /// For each shard, its count at the last check and for how long that has not changed.
    seen: Vec<(u64, Duration)>,
}

impl HungShardDetector {
    pub(in crate::node) fn new(heartbeats: &ShardHeartbeats, deadline: Duration) -> HungShardDetector {
        let seen = vec![(0, Duration::ZERO); heartbeats.shards.len()];
        HungShardDetector { heartbeats: heartbeats.clone(), deadline, seen }
    }

    /// Whether the shard has been found hung, and has not run since.
    #[must_use]
    pub fn is_hung(&self, core: CoreId) -> bool {
        self.heartbeats.is_hung(core)
    }

    /// Returns the shards that have missed their deadline. Call this every [`SHARD_HEARTBEAT_INTERVAL`].
    ///
    /// It counts calls instead of reading a clock, which excludes the time in which the whole machine was paused.
    pub fn check(&mut self) -> BTreeSet<CoreId> {
        let mut hung = BTreeSet::new();
        for (core, (last, silence)) in self.seen.iter_mut().enumerate() {
            let count = self.heartbeats.shards[core].count.load(Ordering::Relaxed);
            let is_silent = count == *last && count > 0;
            *last = count;
            *silence = if is_silent { *silence + SHARD_HEARTBEAT_INTERVAL } else { Duration::ZERO };

            if *silence >= self.deadline && !planted(Bug::IgnoreHungShard) {
                self.heartbeats.shards[core].hung_at.store(count, Ordering::Relaxed);
                hung.insert(CoreId(core as u16));
            }
        }

        self.heartbeats.has_hung_shard.store(!hung.is_empty(), Ordering::Relaxed);
        hung
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_shard_hangs_and_only_until_its_next_heartbeat() {
        let heartbeats = ShardHeartbeats::new(4);
        let mut detector = HungShardDetector::new(&heartbeats, 3 * SHARD_HEARTBEAT_INTERVAL);
        let [healthy, hung, stopped] = [0, 1, 2].map(CoreId);
        heartbeats.beat(hung);
        heartbeats.beat(stopped);
        heartbeats.stop(stopped);

        let mut check = || {
            heartbeats.beat(healthy);
            Vec::from_iter(detector.check())
        };
        assert_eq!([check(), check(), check(), check()], [vec![], vec![], vec![], vec![hung]]);
        assert!(heartbeats.is_hung(hung) && !heartbeats.is_hung(healthy));

        heartbeats.beat(hung);
        assert!(!heartbeats.is_hung(hung));
        assert_eq!(check(), []);
    }
}
