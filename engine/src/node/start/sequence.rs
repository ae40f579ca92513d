//! The startup sequence, shared by the server and the simulator.
//!
//! 1. [`boot_broker`], on core 0, finds the cluster and opens the metadata.
//! 2. [`open_core`](super::lifecycle::open_core), on all cores concurrently, recovers the journals.
//! 3. Once every core has recovered, the caller connects their mailboxes.
//! 4. [`start_cores`] starts the background tasks and registers the broker.
//! 5. The caller accepts clients.

use std::future::Future;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::{Either, select};

use super::boot::{BootError, Booted, boot};
use super::setup::Setup;
use crate::base::{CoreId, TopicId};
use crate::controller::BrokerRegistration;
use crate::io::{Network, Runtime};
use crate::metadata::Credentials;
use crate::node::bootstrap::membership::{Membership, MembershipError, find_cluster};
use crate::node::core::Core;
use crate::node::peers::queues::PeerSetup;
use crate::node::quorum::error::ControlError;

/// The reason that a broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// The broker cannot create or join its cluster.
    #[error(transparent)]
    Cluster(#[from] MembershipError),
    /// The data directory cannot be opened.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// The initial users were not created.
    #[error("failed to create the users from `ringlog cluster init`: {0}; restart the broker to retry")]
    Users(#[from] ControlError),
    /// The broker was told to stop while it waited for other brokers.
    #[error("the broker was stopped during startup")]
    Stopped,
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

/// Finds the cluster, unless `cluster` is `None`, and opens the metadata.
///
/// # Errors
/// Fails if the data directory is unusable, or if `stopped` completes during the wait for other brokers.
pub async fn boot_broker<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    setup: &Setup,
    cluster: Option<(&N, &PeerSetup)>,
    stopped: impl Future,
) -> Result<Booted<R::Disk>, StartupError> {
    let membership = match cluster {
        Some((network, peers)) => {
            unless(stopped, find_cluster(runtime, disk, network, setup, peers)).await??
        }
        None => Membership::standalone(setup),
    };
    let registration = cluster.map(|(_, peers)| membership.registration(setup, peers));
    Ok(boot(setup, &membership, registration, disk, runtime.now()).await?)
}

/// Starts the cores of the calling thread: one in the server, all of them in the simulator. When it returns, they can
/// serve clients. Core 0 also removes the files of the `deleted` topics and creates the initial `users`.
///
/// Returns the tasks of each core, for [`Core::shut_down`].
///
/// # Errors
/// Fails if the users cannot be created, or if `stopped` completes before the broker has registered.
pub async fn start_cores<R: Runtime, N: Network>(
    cores: &[Rc<Core<R>>],
    setup: &Setup,
    cluster: Option<ClusterArgs<'_, N>>,
    deleted: Vec<TopicId>,
    users: &Credentials,
    stopped: impl Future,
) -> Result<Vec<Vec<R::Job>>, StartupError> {
    let mut tasks: Vec<_> = cores.iter().map(|core| core.start_tasks(setup)).collect();
    let first = cores.iter().find(|core| core.id == CoreId(0));
    if let Some(core) = first.cloned() {
        core.runtime.clone().spawn(async move { core.remove_deleted_topics(&deleted).await });
    }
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
                core.context.until_registered(&registration.session).await;
            }
        };
        unless(stopped, registered).await?;
    }
    if let Some(core) = first.filter(|_| !users.is_empty()) {
        core.metadata.add_bootstrap_users(users.clone()).await?;
    }
    Ok(tasks)
}

async fn unless<T>(stopped: impl Future, work: impl Future<Output = T>) -> Result<T, StartupError> {
    match select(pin!(work), pin!(stopped)).await {
        Either::Left((value, _)) => Ok(value),
        Either::Right(_) => Err(StartupError::Stopped),
    }
}
