//! The handle to a running broker, and its shutdown.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::node::LogDirs;
use metadata::config::Listener;
use runtime::executor::Executor;

use super::directory::DataDirMonitor;
use super::error::StartError;
use super::log_dirs::LockedDirs;
use super::memory::PressureMonitor;
use super::node_file;
use super::offline_watch::OfflineDirWatch;
use super::shards::ShardCpuWatch;
use super::stage::{Lifecycle, LifecycleStage};
use crate::admin;
use crate::tls::ReloadThread;

/// How long to wait for the cores to exit after a failed startup.
const GIVE_UP: Duration = Duration::from_secs(30);

/// A handle to a running broker.
#[derive(Debug)]
pub struct RunningBroker {
    pub(super) stages: Arc<Lifecycle>,
    pub(super) cores: Vec<Executor<Result<(), String>>>,
    pub(super) advertised: Vec<Listener>,
    pub(super) bound: Vec<SocketAddr>,
    pub(super) admin: Option<admin::AdminListener>,
    pub(super) peers: Option<SocketAddr>,
    pub(super) log_dirs: LogDirs,
    pub(super) stop: Duration,
    /// Whether the clean shutdown marker must be omitted. A read-only broker does not report an earlier crash to the
    /// cluster, so the next startup must still see the shutdown as unclean.
    pub(super) stays_unclean: bool,
    /// The directories that the startup left offline, which may only have been unmounted or full.
    pub(super) offline_dirs: Vec<OfflineDirWatch>,
    pub(super) _monitors: Vec<DataDirMonitor>,
    pub(super) _pressure: PressureMonitor,
    pub(super) _cpu_watch: Option<ShardCpuWatch>,
    pub(super) _watch: Option<ReloadThread>,
    pub(super) _locks: Option<LockedDirs>,
}

impl RunningBroker {
    /// The advertised `host:port` of the first listener. Empty on a dedicated controller.
    #[must_use]
    pub fn brokers(&self) -> String {
        self.advertised.first().map(Listener::address).unwrap_or_default()
    }

    /// Returns the log directories, starting with the metadata directory.
    #[must_use]
    pub fn log_dirs(&self) -> &LogDirs {
        &self.log_dirs
    }

    /// Returns the bound address of each client listener.
    #[must_use]
    pub fn bound(&self) -> &[SocketAddr] {
        &self.bound
    }

    /// Returns the address of the admin endpoint, if it is enabled.
    #[must_use]
    pub fn admin(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(admin::AdminListener::address)
    }

    /// Returns the address of the inter-broker listener, if there is one.
    #[must_use]
    pub fn peers(&self) -> Option<SocketAddr> {
        self.peers
    }

    /// Shuts the broker down. It stops reading requests, responds to those in flight, writes all acknowledged records
    /// to their segments, and truncates the files to their exact length.
    ///
    /// # Errors
    /// If a core could not finish its shutdown. Acknowledged records are still safe in the journals.
    pub fn stop(self) -> Result<(), StartError> {
        let cores = self.cores.len();
        self.stages.set(LifecycleStage::Leave);
        self.stages.until_drained(cores, self.stop + GIVE_UP);
        self.stages.set(LifecycleStage::Close);
        let (mut executors, mut result) = (self.cores.into_iter(), Ok(()));
        for dir in self.log_dirs.iter().filter(|dir| dir.cores > 0) {
            let mut closed = Ok(());
            for core in executors.by_ref().take(dir.cores.into()) {
                closed = closed.and(core.join().unwrap_or_else(|_| Err("a core panicked".to_owned())));
            }
            result = result.and(match dir.status.lost_reason().map(str::to_owned).or(closed.err()) {
                Some(failure) => Err(StartError::failed(failure)),
                None if self.stays_unclean => Ok(()),
                None => node_file::mark_clean(Path::new(&dir.path)),
            });
        }
        result
    }
}
