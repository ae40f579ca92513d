//! Determines at startup whether a broker creates, joins or resumes a cluster.
//!
//! A broker with stored metadata resumes its previous cluster and role. With an empty data directory, its settings
//! decide:
//! - If the settings name no other broker, or list this broker as an initial voter, it may create a cluster. It first
//!   needs a response from every other initial voter and bootstrap server, however long that takes. It joins an
//!   existing cluster instead if one of them belongs to a cluster, or if a cluster that has this node registered
//!   connects to it.
//! - If the settings name only other brokers, it joins the cluster of the first one that responds.
//!
//! A voter is identified by its broker id and directory id, so the quorum never relies on a vote that was lost with a
//! replaced disk. The initial voters exchange their directory ids, and each derives the same voter set and cluster id
//! from them.
//!
//! An initial voter with an empty directory may be bootstrapping with the others, finishing the bootstrap late, or
//! restarting on a replaced disk. In the first two cases the others rely on its vote, so it must not join as an
//! observer, and it needs all directory ids to distinguish the cases. However, a directory whose id was never sent to
//! a bootstrapping voter cannot be in the voter set. A broker with such a directory joins the first cluster that it
//! finds, without waiting for the remaining voters.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use base::io::{Address, DiskError, Network, Runtime};
use base::{CoreId, LogRateLimiter, NodeId};
use cluster::controller::{BrokerRegistration, has_replicas};
use cluster::peer::{
    AcceptingBroker, ConnectingBroker, DialTarget, HandshakeError, HandshakeRefusal, InboundHandshake,
    LocalBroker, OutboundHandshake,
};
use futures_util::future::{Either, join, select, select_all};
use metadata::{
    Broker, BrokerSession, OpenError, QuorumMembership, ReplicaKey, StoredMetadata, bind, cluster_of,
    is_offered, offer, read_quorum_membership,
};
use uuid::Uuid;

use super::metadata_repair::{RequiredMetadata, repair_metadata};
use super::quorum_recovery::recover_if_requested;
use super::sole_voter::catch_up_sole_voter;
use super::upgraded_voters::until_voters_are_upgraded;
use crate::node::context::peers::dial::{HANDSHAKE_TIMEOUT, RECONNECT_BACKOFF};
use crate::node::context::peers::handshake::{PeerConnectError, accept_handshake, initiate_handshake};
use crate::node::context::peers::queues::PeerSetup;
use crate::node::start::setup::Setup;

/// How long a sole voter or a dedicated controller waits for an existing cluster to connect before it creates a new
/// cluster. It has to wait because its settings need not name the other brokers. A running cluster tries to connect
/// to a missing member at least every 3 s.
const DISCOVERY_WINDOW: Duration = Duration::from_millis(3_200);

/// The cluster that a broker belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) struct Membership {
    /// The cluster id to use if the stored metadata has none.
    pub(in crate::node) cluster: Uuid,
    /// The stored voter set. It is empty if this broker is an observer.
    pub(in crate::node) voters: Vec<ReplicaKey>,
    /// The ID of this run of the broker process. It is nil on a standalone broker.
    pub(in crate::node) incarnation: Uuid,
}

/// The reason that a broker cannot join the cluster that its settings describe.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the fields")]
pub enum MembershipError {
    #[error("failed to open the metadata: {0}{remedy}", remedy = .0.remedy())]
    Metadata(#[from] OpenError),
    #[error("failed to access the metadata: {0}")]
    Disk(#[from] DiskError),
    #[error(
        "the data directory belongs to a standalone broker, and clusters are never merged: to keep its data, remove \
         controller.quorum.voters and controller.quorum.bootstrap.servers here (empty brokers can then join its \
         interbroker.listen); to join the other brokers, start with an empty directory"
    )]
    Standalone,
    #[error(
        "process.roles=controller, but this node has partition replicas: restore the broker role and move them with \
         `ringlog cluster decommission`, or start with an unused node.id and an empty data directory"
    )]
    ControllerHasReplicas,
}

impl Membership {
    /// The membership of a standalone broker, which has no inter-broker connections.
    #[must_use]
    pub(in crate::node) fn standalone(setup: &Setup) -> Membership {
        Membership { cluster: setup.cluster, voters: vec![own_replica_key(setup)], incarnation: Uuid::nil() }
    }

    /// Returns the data with which this broker process registers in the cluster.
    #[must_use]
    pub(in crate::node) fn registration(&self, setup: &Setup, peers: &PeerSetup) -> BrokerRegistration {
        let (directory, incarnation, cores) = (setup.directory, self.incarnation, setup.cores);
        BrokerRegistration {
            cluster: self.cluster,
            node: setup.settings.node_id,
            broker: Broker { rack: setup.settings.rack.clone(), endpoints: setup.endpoints() },
            session: BrokerSession { directory, incarnation, cores, is_fenced: false },
            address: peers.address.clone(),
            unclean: setup.unclean,
        }
    }

    /// Whether the broker is standalone.
    #[must_use]
    pub(in crate::node) fn is_standalone(&self) -> bool {
        self.incarnation.is_nil()
    }
}

fn own_replica_key(setup: &Setup) -> ReplicaKey {
    ReplicaKey { node: setup.settings.node_id, directory: setup.directory }
}

fn sorted_ids(nodes: impl Iterator<Item = NodeId>) -> Vec<i32> {
    let mut ids: Vec<i32> = nodes.map(|node| node.0).collect();
    ids.sort_unstable();
    ids
}

/// Finds the cluster that this broker belongs to. A broker that creates or joins a cluster waits here for its peers.
///
/// # Errors
/// Fails if the metadata is inaccessible, or the settings conflict with the data directory.
pub(in crate::node) async fn find_cluster<R: Runtime, N: Network>(
    runtime: &R,
    disks: &[R::Disk],
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
    required: RequiredMetadata,
) -> Result<Membership, MembershipError> {
    let disk = &disks[0];
    let own = own_replica_key(setup);

    recover_if_requested(runtime, disk, network, peers, own).await?;
    repair_metadata(runtime, disks, network, (setup, peers), handshake_identity(setup, peers), required)
        .await?;
    until_voters_are_upgraded(runtime, disk, network, peers, handshake_identity(setup, peers)).await?;
    catch_up_sole_voter(runtime, disk, network, peers, handshake_identity(setup, peers)).await?;

    if !setup.settings.roles.is_broker() && has_replicas(&StoredMetadata::read(disk).await?.newest, own.node)
    {
        return Err(MembershipError::ControllerHasReplicas);
    }
    let named = || sorted_ids(peers.brokers.iter().map(|(node, _)| *node).chain([own.node]));
    let is_initial_voter = !other_initial_voters(peers).is_empty();
    let knows_others = !peers.brokers.is_empty() || peers.other_bootstrap_servers().next().is_some();
    let joins = knows_others && !peers.is_listed_voter;
    let (cluster, voters) = match read_quorum_membership(disk).await? {
        QuorumMembership::Alone if is_initial_voter || joins => return Err(MembershipError::Standalone),
        // A nil cluster id is enough here, because the stored metadata has the real one.
        QuorumMembership::Observes => (Uuid::nil(), Vec::new()),
        QuorumMembership::To(voters) => {
            let stored = sorted_ids(voters.iter().map(|voter| voter.node));
            if is_initial_voter && peers.is_listed_voter && stored != named() {
                let named = named();
                tracing::info!(
                    voters = ?stored,
                    ?named,
                    "the current voters differ from controller.quorum.voters, which lists only the initial voters; no \
                     action is needed"
                );
            }
            (if voters == [own] { setup.cluster } else { cluster_of(&voters) }, voters)
        }
        QuorumMembership::Nowhere if is_initial_voter => {
            tracing::info!(brokers = ?named(), "the data directory is empty; waiting to join the cluster of the initial voters, or for all of them to form a new one");
            peers.status.set("waiting for all initial voters to start, in order to create the cluster");
            let formed = bootstrap_cluster(runtime, disk, network, setup, peers).await?;
            bind(disk, &formed.1).await?;
            formed
        }
        QuorumMembership::Nowhere if joins => {
            peers.status.set(
                "waiting to join an existing cluster (to create a new one, list its first nodes in \
                 controller.quorum.voters on each of them)",
            );
            let find = pin!(find_existing_cluster(runtime, network, setup, peers));
            let cluster =
                select(find, pin!(refuse_peers(runtime, network, setup, peers))).await.factor_first().0;
            bind(disk, &[]).await?;
            (cluster, Vec::new())
        }
        QuorumMembership::Nowhere => {
            peers
                .status
                .set("checking whether an existing cluster expects this node, before creating a new one");
            let existing = discover(runtime, network, setup, peers).await;
            let voters = if existing.is_some() { Vec::new() } else { vec![own] };
            bind(disk, &voters).await?;
            (existing.unwrap_or(setup.cluster), voters)
        }
        QuorumMembership::Alone => {
            // Persist the voter set. Other brokers may now rely on this voter, so it must never join another cluster,
            // whatever its settings say.
            bind(disk, &[own]).await?;
            (setup.cluster, vec![own])
        }
    };
    Ok(Membership { cluster, voters, incarnation: peers.incarnation })
}

pub(in crate::node) fn handshake_identity(setup: &Setup, peers: &PeerSetup) -> LocalBroker {
    let ReplicaKey { node, directory } = own_replica_key(setup);
    let (incarnation, cores) = (peers.incarnation, setup.cores);
    LocalBroker { cluster: None, node, directory, epoch: None, incarnation, cores }
}

/// The other initial voters, if the settings list this broker as one.
fn other_initial_voters(peers: &PeerSetup) -> Vec<(Option<NodeId>, &Address)> {
    if peers.is_listed_voter {
        peers.brokers.iter().map(|(node, address)| (Some(*node), address)).collect()
    } else if peers.bootstrap.contains(&peers.address) {
        peers.other_bootstrap_servers().map(|address| (None, address)).collect()
    } else {
        Vec::new()
    }
}

/// Looks for an existing cluster, and returns its id, or `None` if this sole voter may create a new cluster. The
/// first broker of a cluster may have no other broker in its settings, so it cannot otherwise distinguish a replaced
/// disk from a first start.
async fn discover<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Option<Uuid> {
    let (myself, log_limiter) = (handshake_identity(setup, peers), LogRateLimiter::default());
    // Refuse a peer that has no cluster yet, because it would count this broker's directory among the initial voters
    // of a new cluster.
    let screen = async |peer: &ConnectingBroker| peer.cluster.is_none().then_some(HandshakeRefusal::Starting);
    let incoming = async {
        loop {
            let link = network.accept().await;
            let (acceptor, own) = (InboundHandshake::new(runtime.random_id()), (&myself, &peers.secret));
            let handshake =
                accept_handshake(&link, acceptor, own, &screen, &log_limiter, runtime.monotonic());
            let peer = runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await.flatten();
            if let Some(ConnectingBroker { cluster: Some(cluster), target_node: Some(_), node, .. }) = peer {
                log_rejoin(node);
                return Some(cluster);
            }
        }
    };
    let outgoing = async {
        join(ask_bootstrap_servers(runtime, network, &myself, peers), runtime.sleep(DISCOVERY_WINDOW)).await.0
    };
    select(pin!(incoming), pin!(outgoing)).await.factor_first().0
}

fn log_rejoin(member: NodeId) {
    tracing::warn!(
        broker = member.0,
        "the data directory is empty, but a running cluster expects this broker; rejoining it"
    );
}

/// Asks the bootstrap servers that are not initial voters for their cluster id. Returns `None` only once each has
/// responded that it has no cluster.
async fn ask_bootstrap_servers<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    myself: &LocalBroker,
    peers: &PeerSetup,
) -> Option<Uuid> {
    let ask = |address| async move {
        loop {
            match probe_once(runtime, network, myself, peers, (None, address)).await {
                Ok(remote) => return remote.cluster,
                // Both refusals mean that the server has no cluster. `SameNodeId` comes from this node itself, listed
                // under another name.
                Err(PeerConnectError::Handshake(HandshakeError::Refused(
                    HandshakeRefusal::Starting | HandshakeRefusal::SameNodeId(_),
                ))) => {
                    peers.status.clear_peer_error(address);
                    return None;
                }
                Err(_) => runtime.sleep(RECONNECT_BACKOFF).await,
            }
        }
    };
    let voters = other_initial_voters(peers);
    let servers =
        peers.other_bootstrap_servers().filter(|server| voters.iter().all(|(_, voter)| voter != server));
    let mut pending: Vec<_> = servers.map(|server| Box::pin(ask(server))).collect();
    while !pending.is_empty() {
        peers.status.set(
            "the data directory is empty; waiting for every node in controller.quorum.bootstrap.servers to report whether a \
             cluster exists (start those nodes, or remove them from the setting)",
        );
        let (cluster, _, rest) = select_all(pending).await;
        if cluster.is_some() {
            return cluster;
        }
        pending = rest;
    }
    None
}

/// Exchanges directory ids with the other initial voters. Returns the cluster id and the voter set, which is empty if
/// they have already formed a cluster without this directory.
async fn bootstrap_cluster<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Result<(Uuid, Vec<ReplicaKey>), DiskError> {
    let myself = handshake_identity(setup, peers);
    let may_be_voter = Cell::new(is_offered(disk).await?);
    let probes = async {
        if !setup.settings.roles.is_broker() {
            runtime.sleep(DISCOVERY_WINDOW).await;
        }
        let all = other_initial_voters(peers).into_iter();
        let mut pending: Vec<_> =
            all.map(|target| Box::pin(probe_broker(runtime, network, &myself, peers, target))).collect();
        let mut remotes = Vec::new();
        while !pending.is_empty()
            && (may_be_voter.get() || remotes.iter().all(|remote: &AcceptingBroker| remote.cluster.is_none()))
        {
            let (remote, _, rest) = select_all(pending).await;
            remotes.push(remote);
            pending = rest;
        }
        let mut clusters: Vec<Uuid> = remotes.iter().filter_map(|remote| remote.cluster).collect();
        if clusters.is_empty() {
            clusters.extend(ask_bootstrap_servers(runtime, network, &myself, peers).await);
        }
        (remotes, clusters)
    };
    let log_limiter = LogRateLimiter::default();
    // A peer without a cluster may make this broker's directory a voter. Persist that possibility before sending the
    // directory id to the peer.
    let screen = async |peer: &ConnectingBroker| {
        if peer.cluster.is_some() || may_be_voter.get() {
            return None;
        }
        let offered = offer(disk).await;
        may_be_voter.set(offered.is_ok());
        if let Err(error) = &offered {
            tracing::error!(%error, "failed to persist the bootstrap state; refusing the connection from another initial voter");
        }
        offered.is_err().then_some(HandshakeRefusal::Starting)
    };
    let accept_loop = async {
        loop {
            let link = network.accept().await;
            let acceptor = InboundHandshake::new(runtime.random_id());
            let own = (&myself, &peers.secret);
            let handshake =
                accept_handshake(&link, acceptor, own, &screen, &log_limiter, runtime.monotonic());
            let peer = runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await.flatten();
            // The peer's cluster lists this node as a member, but this directory has never registered. The node's
            // disk must have been replaced, so rejoin that cluster.
            if let Some(ConnectingBroker { cluster: Some(cluster), target_is_member: true, node, .. }) = peer
            {
                log_rejoin(node);
                return cluster;
            }
        }
    };
    let (remotes, clusters) = match select(pin!(probes), pin!(accept_loop)).await {
        Either::Left((responses, _)) => responses,
        Either::Right((existing, _)) => return Ok((existing, Vec::new())),
    };
    let others = remotes.iter().map(|remote| ReplicaKey { node: remote.node, directory: remote.directory });
    let mut voters: Vec<ReplicaKey> = others.chain([own_replica_key(setup)]).collect();
    voters.sort_unstable();
    // Bootstrap servers may name one broker twice.
    voters.dedup();
    let cluster = cluster_of(&voters);
    match clusters.into_iter().find(|other| *other != cluster) {
        Some(existing) => {
            tracing::warn!(
                "other nodes already formed a cluster in which this broker had a different data \
                 directory; joining as an observer"
            );
            Ok((existing, Vec::new()))
        }
        None => Ok((cluster, voters)),
    }
}

/// Returns the cluster id of the first configured broker that responds with one.
async fn find_existing_cluster<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Uuid {
    let myself = handshake_identity(setup, peers);
    let named = peers.brokers.iter().map(|(node, address)| (Some(*node), address));
    let all: Vec<(Option<NodeId>, &Address)> =
        named.chain(peers.other_bootstrap_servers().map(|address| (None, address))).collect();
    tracing::info!("the data directory is empty; contacting the configured brokers to join their cluster");
    let myself = &myself;
    let until_member = |target| async move {
        loop {
            if let Some(cluster) = probe_broker(runtime, network, myself, peers, target).await.cluster {
                return cluster;
            }
            peers.status.set_peer_error(target.1, &HandshakeRefusal::Starting);
            runtime.sleep(RECONNECT_BACKOFF).await;
        }
    };
    select_all(all.into_iter().map(|target| Box::pin(until_member(target)))).await.0
}

/// Refuses each handshake with the reason that this node has no cluster yet, so that other nodes do not report a
/// timeout. Never returns.
async fn refuse_peers<R: Runtime, N: Network, T>(
    runtime: &R,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> T {
    let (myself, log_limiter) = (handshake_identity(setup, peers), LogRateLimiter::default());
    let screen = async |_: &ConnectingBroker| Some(HandshakeRefusal::Starting);
    loop {
        let link = network.accept().await;
        let (acceptor, own) = (InboundHandshake::new(runtime.random_id()), (&myself, &peers.secret));
        let handshake = accept_handshake(&link, acceptor, own, &screen, &log_limiter, runtime.monotonic());
        runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await;
    }
}

/// Retries a handshake with another broker until it succeeds, and returns that broker's identity.
async fn probe_broker<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    myself: &LocalBroker,
    peers: &PeerSetup,
    target: (Option<NodeId>, &Address),
) -> AcceptingBroker {
    loop {
        if let Ok(remote) = probe_once(runtime, network, myself, peers, target).await {
            return remote;
        }
        runtime.sleep(RECONNECT_BACKOFF).await;
    }
}

/// Attempts one handshake, and records the outcome in the startup status.
async fn probe_once<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    myself: &LocalBroker,
    peers: &PeerSetup,
    (node, address): (Option<NodeId>, &Address),
) -> Result<AcceptingBroker, PeerConnectError> {
    // Connection number 0 marks a probe. Regular connections are numbered from 1.
    let (connection, nonce) = (0, runtime.random_id());
    let target = DialTarget { node, core: CoreId(0) };
    let initiator =
        OutboundHandshake::new(myself, peers.secret.clone(), CoreId(0), connection, target, nonce);
    let handshake = initiate_handshake(network, address, initiator);
    let result = runtime
        .run_with_timeout(HANDSHAKE_TIMEOUT, handshake)
        .await
        .unwrap_or(Err(PeerConnectError::TimedOut));
    match &result {
        Ok(_) => peers.status.clear_peer_error(address),
        Err(error) if peers.status.set_peer_error(address, error) => {
            let broker = node.map(|node| node.0);
            tracing::info!(broker, %address, "waiting for another broker: {error}");
        }
        Err(_) => {}
    }
    result.map(|(_, remote)| remote)
}
