//! Detects hung shards for the health checks, and releases their clients. It has its own thread,
//! because any shard can be the one that hangs.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use base::CoreId;
use engine::node::{HungShardDetector, SHARD_HEARTBEAT_INTERVAL};

use crate::net::socket::ClientPorts;

/// The shards that hung at the last check.
#[derive(Default, Debug)]
pub(crate) struct ShardWatchdog {
    /// Core 0 sets this once it has started.
    pub(crate) detector: OnceLock<Mutex<HungShardDetector>>,
    pub(crate) client_ports: ClientPorts,
    hung: Mutex<BTreeSet<CoreId>>,
}

impl ShardWatchdog {
    /// Starts the thread, which ends when the watchdog is dropped.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<()> {
        let watchdog = Arc::downgrade(self);
        let run = move || {
            let mut released = BTreeSet::new();
            while let Some(watchdog) = watchdog.upgrade() {
                watchdog.check(&mut released);
                std::thread::sleep(SHARD_HEARTBEAT_INTERVAL);
            }
        };
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(run).map(drop)
    }

    /// `released` has the hung shards whose clients were disconnected.
    fn check(&self, released: &mut BTreeSet<CoreId>) {
        let Some(detector) = self.detector.get() else { return };
        let mut detector = detector.lock().unwrap_or_else(PoisonError::into_inner);
        let hung = detector.check();
        self.hung.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&hung);

        // From now on, the other shards refuse requests for the hung one, so the retries do not get stuck again.
        released.retain(|core| hung.contains(core));
        if *released != hung {
            match self.client_ports.disconnect_all() {
                Ok(connections) => {
                    tracing::warn!(connections, "closed all client connections, because a shard is hung");
                    released.clone_from(&hung);
                }
                Err(error) => {
                    tracing::error!(%error, "failed to close the client connections of a hung shard; retrying")
                }
            }
        }

        for core in hung {
            self.client_ports.refuse_pending(core, || detector.is_hung(core));
        }
    }

    /// One line for each hung shard, or `None` if there is none.
    pub(crate) fn faults(&self) -> Option<String> {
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
