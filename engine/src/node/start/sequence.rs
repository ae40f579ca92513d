//! The startup sequence, shared by the server and the simulator.
//!
//! 1. [`boot_broker`], on core 0, finds the cluster and opens the metadata.
//! 2. [`open_core`](super::lifecycle::open_core), on all cores concurrently, recovers the journals.
//! 3. Once every core has recovered, the caller connects their mailboxes.
//! 4. [`start_cores`] starts the background tasks and registers the broker.
//! 5. The caller accepts clients.
//!
//! If step 1 or 2 reports a [`LogDirFailure`](crate::node::LogDirFailure), the caller drops all cores and begins again
//! with that directory offline. For the other directories, that is the same as a crash during recovery.

use std::future::Future;
use std::pin::pin;
use std::rc::Rc;

use base::io::{Network, Runtime};
use base::{CoreId, TopicId};
use cluster::controller::{BootstrapUsers, BrokerRegistration};
use futures_util::future::{Either, select};
use metadata::cluster_name::{self, ClusterIdMismatch};

use super::boot::{Booted, boot};
use super::boot_error::BootError;
use super::directories::CheckedDirectories;
use super::setup::Setup;
use crate::node::context::peers::queues::PeerSetup;
use crate::node::control::bootstrap::confirm_copies::{LostFiles, confirm_copies};
use crate::node::control::bootstrap::membership::{
    Membership, MembershipError, find_cluster, handshake_identity,
};
use crate::node::control::quorum::error::ControlError;
use crate::node::core::Core;

/// The reason that a broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// The broker cannot create or join its cluster.
    #[error(transparent)]
    Cluster(#[from] MembershipError),
    /// The data directory cannot be opened.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// The broker's directory, or the cluster that it has joined, does not have the configured `cluster.id`.
    #[error(transparent)]
    ClusterId(#[from] ClusterIdMismatch),
    /// The initial users were not created.
    #[error("failed to create the users from `ringlog cluster init`: {0}; restart the broker to retry")]
    Users(#[from] ControlError),
    /// Shutdown was requested while the broker was waiting for other brokers.
    #[error("the broker was stopped during startup")]
    Stopped,
    /// Like [`Self::Stopped`], but no log was opened, so an earlier clean shutdown still holds.
    #[error("the broker was stopped during startup")]
    StoppedBeforeRecovery,
}

/// The arguments of [`start_cores`] for a broker that is part of a cluster.
pub struct ClusterArgs<'a, N> {
    /// The inter-broker listener of each core to start.
    pub networks: Vec<N>,
    /// How to reach the other brokers.
    pub peers: &'a PeerSetup,
    /// The registration that [`boot_broker`] returned.
    pub registration: BrokerRegistration,
}

/// Creates or joins the cluster, unless `cluster` is `None`, and opens the metadata. `disks` has one entry per [log
/// directory](Setup::log_dirs) that has cores, in the same order.
///
/// # Errors
/// Fails if the data directory is unusable, or if `stopped` completes during the wait for other brokers.
pub async fn boot_broker<R: Runtime, N: Network>(
    runtime: &R,
    disks: &[R::Disk],
    setup: &Setup,
    cluster: Option<(&N, &PeerSetup)>,
    stopped: impl Future,
) -> Result<Booted<R::Disk>, StartupError> {
    let mut stopped = pin!(stopped);
    let directories = CheckedDirectories::check(setup, disks).await?;
    let membership = match cluster {
        Some((network, peers)) => {
            let find = Box::pin(find_cluster(
                runtime,
                disks,
                network,
                setup,
                peers,
                directories.required_metadata(),
            ));
            let found = unless(stopped.as_mut(), peers.status.report_during(runtime, find)).await;
            found.map_err(|_| StartupError::StoppedBeforeRecovery)??
        }
        None => Membership::standalone(setup),
    };
    let registration = cluster.map(|(_, peers)| membership.registration(setup, peers));
    let mut is_stopped = false;
    let confirm = async |lost: LostFiles<R::Disk>| {
        let Some((network, peers)) = cluster else { return false };
        let confirmed =
            Box::pin(confirm_copies(runtime, (network, peers), handshake_identity(setup, peers), lost));
        is_stopped = unless(stopped.as_mut(), peers.status.report_during(runtime, confirmed)).await.is_err();
        !is_stopped
    };
    let booted = boot(setup, &membership, registration, disks, &directories, runtime.now(), confirm).await;
    if is_stopped { Err(StartupError::Stopped) } else { Ok(booted?) }
}

/// Starts the cores of the calling thread: one in the server, all of them in the simulator. When it returns, they can
/// serve clients. Core 0 also removes the files of the `deleted` topics and creates the initial `users`.
///
/// Returns the tasks of each core, for [`Core::shut_down`].
///
/// # Errors
/// Fails if the cluster has another ID than `cluster.id`, if the users cannot be created, or if `stopped` completes
/// before the broker has registered.
pub async fn start_cores<R: Runtime, N: Network>(
    cores: &[Rc<Core<R>>],
    setup: &Setup,
    cluster: Option<ClusterArgs<'_, N>>,
    deleted: Vec<TopicId>,
    users: &BootstrapUsers,
    stopped: impl Future,
) -> Result<Vec<Vec<R::Job>>, StartupError> {
    cluster_name::check(cores[0].catalog().image(), &setup.settings)?;

    cores.iter().filter(|_| !setup.read_only).for_each(|core| core.mover.retire_recovered_strays());
    let mut tasks: Vec<_> = cores.iter().map(|core| core.start_tasks(setup)).collect();
    let first = cores.iter().find(|core| core.id == CoreId(0));
    if let Some(core) = first.cloned() {
        core.runtime.clone().spawn(core.remove_deleted_topics(deleted));
    }
    for (core, tasks) in cores.iter().zip(&mut tasks) {
        if let Some(control) = &core.control {
            control.start_counter.advance_now().await;
            tasks.push(core.runtime.start(control.start_counter.clone().run(setup.last_write.clone())));
        }
    }
    let is_standalone = cluster.is_none();
    if let Some(ClusterArgs { networks, peers, registration }) = cluster {
        assert_eq!(networks.len(), cores.len(), "each core needs an inter-broker listener");
        for ((core, tasks), network) in cores.iter().zip(&mut tasks).zip(networks) {
            tasks.extend(core.start_peers(&network, peers));
        }
        for (core, tasks) in cores.iter().zip(&mut tasks) {
            tasks.extend(core.start_cluster(registration.clone()));
        }
        let registered = async {
            for core in cores {
                if core.id == CoreId(0) {
                    core.liveness().report_until_registered(&registration, &peers.status).await;
                } else {
                    core.context.until_registered(&registration.session).await;
                }
            }
        };
        let mismatch = pin!(until_cluster_id_differs(&cores[0]));
        if let Either::Left((mismatch, _)) = unless(stopped, select(mismatch, pin!(registered))).await? {
            return Err(mismatch.into());
        }
    }
    for (core, tasks) in cores.iter().zip(&mut tasks).filter(|(core, _)| core.id == CoreId(0)) {
        if is_standalone && !setup.read_only {
            let liveness = core.liveness().clone();
            tasks.push(core.runtime.start(async move { liveness.track_unflushed().await }));
        }
        if !setup.read_only && core.node.uses_several_directories(core.catalog().image()) {
            tasks.push(core.runtime.start(core.liveness().clone().watch_log_dirs()));
        }
    }
    for core in cores.iter().filter(|core| core.node.log_dirs.len() > 1 && !setup.read_only) {
        // Start the two tasks below only now, because they need current metadata. They are not cancelled at shutdown,
        // because a replica move holds locks across awaits.
        core.runtime.spawn(core.mover.clone().remove_stray_replicas());
        if core.id == CoreId(0) {
            core.runtime.spawn(core.directory_mover().clone().run());
        }
    }
    for (core, tasks) in
        cores.iter().zip(&mut tasks).filter(|(core, _)| core.id == CoreId(0) && !setup.read_only)
    {
        tasks.push(core.runtime.start(core.mover.clone().correct_core_numbers()));
        if setup.settings.rebalances_cores && setup.cores > 1 {
            core.runtime.spawn(core.mover.clone().rebalance_cores());
        }
    }
    cores.iter().for_each(|core| core.tiering.start());
    if let Some(core) = first.filter(|_| !users.is_empty()) {
        core.metadata.add_bootstrap_users(users.clone()).await?;
    }
    Ok(tasks)
}

/// Watches the metadata, because a broker with an empty directory learns the cluster's ID only from other brokers.
async fn until_cluster_id_differs<R: Runtime>(core: &Core<R>) -> ClusterIdMismatch {
    loop {
        let metadata_applied = core.context.metadata_applied.wait();
        if let Err(mismatch) = cluster_name::check(core.catalog().image(), &core.node.settings) {
            return mismatch;
        }
        metadata_applied.await;
    }
}

async fn unless<T>(stopped: impl Future, work: impl Future<Output = T>) -> Result<T, StartupError> {
    match select(pin!(work), pin!(stopped)).await {
        Either::Left((value, _)) => Ok(value),
        Either::Right(_) => Err(StartupError::Stopped),
    }
}
