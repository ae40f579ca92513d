//! Recovers, opens and shuts down one core.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::CoreId;
use base::io::{DiskError, DiskResult, Runtime};
use metadata::METADATA_DIRECTORY;
use storage::shard::{RecoveryError, recover};

use super::core_args::{CoreArgs, CoreSeed};
use super::recovery_log::log_recovery;
use super::setup::{Setup, scrub_limits, space_limits};
use crate::node::context::catalog::Catalog;
use crate::node::context::log_dirs::LogDirFailure;
use crate::node::core::Core;

/// How long a stopping core waits for other cores to release the record buffers that they borrowed from it.
const LOANS_WAIT: Duration = Duration::from_secs(2);

/// The reason that a core failed to open.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CoreError {
    /// Journal recovery failed.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// The journal could not be opened for writing.
    #[error("failed to open the journal of core {}: {error}", .core.0)]
    Journal {
        /// The core that owns the journal.
        core: CoreId,
        /// The I/O error.
        error: DiskError,
    },
    /// The free-space check failed.
    #[error("failed to check free space in the data directory: {0}")]
    Space(DiskError),
    /// Any other `CoreError` that occurred in a log directory other than the metadata directory.
    #[error(transparent)]
    LogDir(LogDirFailure),
}

/// Recovers a core's journal and opens the core, after [`boot_broker`](crate::node::boot_broker). All cores
/// do this concurrently. Once all are open, call [`start_cores`](crate::node::start_cores).
///
/// # Errors
/// See [`CoreError`]. A failure does not lose acknowledged records.
pub async fn open_core<R: Runtime>(
    setup: &Arc<Setup>,
    args: CoreArgs<R>,
    seed: CoreSeed,
) -> Result<Rc<Core<R>>, CoreError> {
    let dir = seed.node.log_dirs.of_core(seed.id).clone();
    match recover_and_open(setup, args, seed).await {
        Err(error) if dir.id != METADATA_DIRECTORY => {
            Err(CoreError::LogDir(LogDirFailure::new(&dir, &error)))
        }
        opened => opened,
    }
}

async fn recover_and_open<R: Runtime>(
    setup: &Arc<Setup>,
    mut args: CoreArgs<R>,
    seed: CoreSeed,
) -> Result<Rc<Core<R>>, CoreError> {
    let CoreSeed { id: core, node, image, journal } = seed;
    let runtime = args.runtime.clone();
    let catalog = Catalog::new(image, &node);
    let dir = node.log_dirs.of_core(core).clone();
    let hosted = catalog.hosted(&node, dir.id);
    let was_corrupt = journal.had_corrupt_frames();
    let (shard, report) = recover(&args.disk, hosted, journal, runtime.now()).await?;
    log_recovery(Some(core), &report, catalog.image());
    let settings = setup.shard_settings(&dir, runtime.is_clock_synchronised());
    let shard =
        shard.open(settings, runtime.now()).await.map_err(|error| CoreError::Journal { core, error })?;
    // The free space must be known before the first request is served.
    shard.refresh_disk_space(runtime.now()).await.map_err(CoreError::Space)?;
    let (shared_setup, shared_shard, apply) = (setup.clone(), shard.clone(), args.apply);
    args.apply = Box::new(move |settings| {
        apply(settings);
        shared_shard.retention().set_producer_expiration(settings.producer_id_expiration_ms);
        shared_shard.retention().set_retention_check_interval(settings.retention_check_interval_ms);
        shared_shard.space().set_space_limits(space_limits(settings, dir.cores));
        shared_shard.cleaner().set_cleaner(shared_setup.cleaner(settings));
        shared_shard.scrubber().set_scrub_limits(scrub_limits(settings, shared_setup.cores));
    });
    let core = Core::new(setup, args, (core, node), catalog, shard);
    core.replicas.init_replica_roles(was_corrupt || report.frames_corrupt > 0);
    Ok(core)
}

impl<R: Runtime> Core<R> {
    /// Shuts the core down and stops `tasks`. Afterwards all acknowledged records are in their segments, every file is
    /// trimmed to the end of its log, and the core serves no more requests.
    ///
    /// # Errors
    /// Returns the I/O error if closing the shard fails. Acknowledged records remain safe in the journal.
    pub async fn shut_down(&self, tasks: Vec<R::Job>) -> DiskResult<()> {
        self.peers.shut_down();
        self.tiering.stop();
        let deadline = self.monotonic().after(LOANS_WAIT);
        while self.fetch.has_loans() && self.monotonic() < deadline {
            self.runtime.sleep(Duration::from_millis(1)).await;
        }
        let closed = self.shard.close(self.runtime.now()).await;
        if closed.is_ok()
            && self.records_closing()
            && let Err(error) = self.shard.write_closed_by(self.node.incarnation).await
        {
            tracing::warn!(%error, "failed to record the clean shutdown; elections will treat it like a crash");
        }
        for task in tasks {
            self.runtime.stop(task).await;
        }
        self.node.heartbeats.stop(self.id);
        closed
    }

    /// Whether this core records the shutdown for its log directory. A broker that has not registered keeps the
    /// previous record, which still matches the metadata.
    fn records_closing(&self) -> bool {
        let (catalog, node) = (self.catalog(), &self.node);
        node.log_dirs.local_core(self.id) == CoreId(0)
            && catalog.image().incarnation(node.id) == Some(node.incarnation)
    }

    /// Advances the start counter, so that any copy of a log directory taken during this run is later detected as
    /// stale. Call this after the clients are drained and before any core shuts down. It has an effect only on core
    /// 0.
    pub async fn record_shutdown(&self) {
        if let Some(control) = &self.control {
            control.start_counter.advance_now().await;
        }
    }

    /// Transfers the partitions that this broker leads to other brokers before it stops. It has an effect only on
    /// core 0.
    pub async fn controlled_shutdown(&self) {
        if let Some(control) = &self.control {
            control.liveness.controlled_shutdown().await;
        }
    }
}
