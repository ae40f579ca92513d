//! Detects hung shards for the health checks. It has its own thread, because any shard can be the one that hangs.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use base::CoreId;
use engine::node::{HungShardDetector, SHARD_HEARTBEAT_INTERVAL};

/// The shards that hung at the last check.
#[derive(Default, Debug)]
pub(super) struct ShardWatchdog {
    /// Core 0 sets this once it has started.
    pub(super) detector: OnceLock<Mutex<HungShardDetector>>,
    hung: Mutex<BTreeSet<CoreId>>,
}

impl ShardWatchdog {
    /// Starts the thread, which ends when the watchdog is dropped.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        let watchdog = Arc::downgrade(self);
        let run = move || {
            while let Some(watchdog) = watchdog.upgrade() {
                watchdog.check();
                std::thread::sleep(SHARD_HEARTBEAT_INTERVAL);
            }
        };
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(run).map(drop)
    }

    fn check(&self) {
        let Some(detector) = self.detector.get() else { return };
        let hung = detector.lock().unwrap_or_else(PoisonError::into_inner).check();
        *self.hung.lock().unwrap_or_else(PoisonError::into_inner) = hung;
    }

    /// One line for each hung shard, or `None` if there is none.
    pub(super) fn faults(&self) -> Option<String> {
        let hung = self.hung.lock().unwrap_or_else(PoisonError::into_inner);
        let line = |core: &CoreId| {
            format!(
                "shard {} has not run for replica.lag.time.max.ms: check the kernel log, and restart the broker if it stays hung\n",
                core.0
            )
        };
        (!hung.is_empty()).then(|| hung.iter().map(line).collect())
    }
}
