//! To which cluster a broker belongs.
//!
//! | its data directory | its settings | the cluster |
//! |---|---|---|
//! | is empty | name no other broker | that of a broker that dials it within [`DISCOVERY_WINDOW`]; otherwise a new one, which others may join |
//! | is empty | list it and others as initial voters | a new one, once all of them were there; or theirs, if they have one |
//! | is empty | name only others | that of the first one that answers |
//! | has metadata | | the one that they are of, and the same part in it |
//!
//! A voter is a broker with its directory, so that nobody ever counts on a vote that an exchanged disk has forgotten. Brokers that
//! found a cluster ask each other for theirs, and work out the same quorum, and the cluster's id from it.
//!
//! Whoever names itself among the founders and has an empty directory founds a cluster with the others, is late to do so, or had another
//! disk when it did. In the first two cases the others count on its vote, and only the directories of all of them tell: one that
//! followed without a vote would be a voter who never votes. But nobody counts on a directory that no founder was ever told of. So one
//! that is new joins the first broker that has a cluster, and waits for no other.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select, select_all};
use uuid::Uuid;

use super::metadata_repair::repair_metadata;
use super::sole_voter::catch_up_sole_voter;
use crate::base::{CoreId, LogRateLimiter, NodeId};
use crate::controller::Life;
use crate::io::{Address, DiskError, Network, Runtime};
use crate::metadata::{
    Belongs, Broker, BrokerSession, OpenError, ReplicaKey, belongs, bind, cluster_of, is_offered, offer,
};
use crate::node::peers::dial::{AGAIN_AFTER, GREETED_WITHIN};
use crate::node::peers::greet::{Away, answer, greet};
use crate::node::peers::post::PeerSetup;
use crate::node::start::setup::Setup;
use crate::peer::{Answering, Dialling, Guest, Host, Myself, Refusal, Whom};

/// How long a broker with an empty directory listens before it creates a cluster alone. A running cluster dials a missing member
/// at least every 3 s.
const DISCOVERY_WINDOW: Duration = Duration::from_millis(3_200);

/// The cluster that a broker belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// Its id, where the metadata on the disk do not say it.
    pub cluster: Uuid,
    /// The voters of its metadata, as its disk names them; none if it has no vote.
    pub voters: Vec<ReplicaKey>,
    /// The life of this broker that begins; nil where it talks to no other.
    pub incarnation: Uuid,
}

/// Why a broker does not belong to the cluster that its settings name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the fields are in the messages")]
pub enum MembershipError {
    #[error("the metadata: {0}{remedy}", remedy = .0.remedy())]
    Metadata(#[from] OpenError),
    #[error("the metadata: {0}")]
    Disk(#[from] DiskError),
    #[error(
        "the data directory holds a cluster of this broker alone, and clusters are never merged: to keep its data, remove \
         controller.quorum.voters and controller.quorum.bootstrap.servers here (empty brokers can then join its interbroker.listen); \
         to join the other brokers, start with an empty directory"
    )]
    Alone,
}

impl Membership {
    /// A broker that talks to no other.
    #[must_use]
    pub fn alone(setup: &Setup) -> Membership {
        Membership { cluster: setup.cluster, voters: vec![own(setup)], incarnation: Uuid::nil() }
    }

    /// The life that a broker begins with this start.
    #[must_use]
    pub fn life(&self, setup: &Setup, peers: &PeerSetup) -> Life {
        let (directory, incarnation, cores) = (setup.directory, self.incarnation, setup.cores);
        Life {
            cluster: self.cluster,
            node: setup.settings.node_id,
            broker: Broker { rack: setup.settings.rack.clone(), endpoints: setup.endpoints() },
            session: BrokerSession { directory, incarnation, cores, is_fenced: false },
            address: peers.address.clone(),
            unclean: setup.unclean,
        }
    }

    /// Whether it talks to no other broker.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.incarnation.is_nil()
    }
}

fn own(setup: &Setup) -> ReplicaKey {
    ReplicaKey { node: setup.settings.node_id, directory: setup.directory }
}

fn numbers(nodes: impl Iterator<Item = NodeId>) -> Vec<i32> {
    let mut numbers: Vec<i32> = nodes.map(|node| node.0).collect();
    numbers.sort_unstable();
    numbers
}

/// Finds the cluster that this broker belongs to. One that founds or joins a cluster waits here for others.
///
/// # Errors
/// See [`MembershipError`]: settings and data directory do not fit each other.
pub async fn find_cluster<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Result<Membership, MembershipError> {
    repair_metadata(runtime, disk, network, (setup, peers), myself(setup, peers)).await?;
    catch_up_sole_voter(runtime, disk, network, peers, myself(setup, peers)).await?;
    let own = own(setup);
    let named = || numbers(peers.brokers.iter().map(|(node, _)| *node).chain([own.node]));
    let founds = !other_founders(peers).is_empty();
    let knows_others = !peers.brokers.is_empty() || peers.other_bootstrap_servers().next().is_some();
    let joins = knows_others && !peers.names_itself;
    let (cluster, voters) = match belongs(disk).await? {
        Belongs::Alone if founds || joins => return Err(MembershipError::Alone),
        // The metadata on the disk say which.
        Belongs::Observes => (Uuid::nil(), Vec::new()),
        Belongs::To(voters) => {
            let there = numbers(voters.iter().map(|voter| voter.node));
            if founds && peers.names_itself && there != named() {
                let named = named();
                tracing::info!(
                    voters = ?there,
                    ?named,
                    "controller.quorum.voters names who founded the cluster: others vote by now"
                );
            }
            (if voters == [own] { setup.cluster } else { cluster_of(&voters) }, voters)
        }
        Belongs::Nowhere if founds => {
            tracing::info!(brokers = ?named(), "a new cluster: waiting until all of its brokers are there");
            let found = found(runtime, disk, network, setup, peers).await?;
            bind(disk, &found.1).await?;
            found
        }
        Belongs::Nowhere if joins => {
            let cluster = seek(runtime, network, setup, peers).await;
            bind(disk, &[]).await?;
            (cluster, Vec::new())
        }
        Belongs::Nowhere => {
            let existing = runtime.limited(DISCOVERY_WINDOW, discover(runtime, network, setup, peers)).await;
            let voters = if existing.is_some() { Vec::new() } else { vec![own] };
            bind(disk, &voters).await?;
            (existing.unwrap_or(setup.cluster), voters)
        }
        Belongs::Alone => {
            // From now on others may count on it, and it joins nobody whatever its settings say.
            bind(disk, &[own]).await?;
            (setup.cluster, vec![own])
        }
    };
    Ok(Membership { cluster, voters, incarnation: peers.incarnation })
}

fn myself(setup: &Setup, peers: &PeerSetup) -> Myself {
    let ReplicaKey { node, directory } = own(setup);
    let (incarnation, cores) = (peers.incarnation, setup.cores);
    Myself { cluster: None, node, directory, epoch: None, incarnation, cores }
}

/// The other initial voters, if the settings list this broker as one.
fn other_founders(peers: &PeerSetup) -> Vec<(Option<NodeId>, &Address)> {
    if peers.names_itself {
        peers.brokers.iter().map(|(node, at)| (Some(*node), at)).collect()
    } else if peers.bootstrap.contains(&peers.address) {
        peers.other_bootstrap_servers().map(|at| (None, at)).collect()
    } else {
        Vec::new()
    }
}

/// Waits for evidence that this broker's cluster already exists, and returns its id. The first broker of a cluster that grew has
/// no other broker in its settings, so a replaced disk looks like a first start.
async fn discover<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Uuid {
    let (myself, log_limiter) = (myself(setup, peers), LogRateLimiter::default());
    // A guest without a cluster would count this directory among its initial voters.
    let screen = async |guest: &Guest| guest.cluster.is_none().then_some(Refusal::Starting);
    let dialled = async {
        loop {
            let link = network.accept().await;
            let (answering, own) = (Answering::new(runtime.random_id()), (&myself, &peers.secret));
            let answer = answer(&link, answering, own, &screen, &log_limiter, runtime.monotonic());
            let guest = runtime.limited(GREETED_WITHIN, answer).await.flatten();
            if let Some(Guest { cluster: Some(cluster), wanted_node: Some(_), node, .. }) = guest {
                tracing::warn!(
                    broker = node.0,
                    "the data directory is empty, but a running cluster expects this broker; rejoining it"
                );
                return cluster;
            }
        }
    };
    if peers.other_bootstrap_servers().next().is_none() {
        return dialled.await;
    }
    select(pin!(dialled), pin!(seek(runtime, network, setup, peers))).await.factor_first().0
}

/// Learns the directories of all others, and tells them its own meanwhile: the cluster and its voters, none if they have one
/// already.
async fn found<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    setup: &Setup,
    peers: &PeerSetup,
) -> Result<(Uuid, Vec<ReplicaKey>), DiskError> {
    let myself = myself(setup, peers);
    let may_count = Cell::new(is_offered(disk).await?);
    let asks = async {
        let all = other_founders(peers).into_iter();
        let mut left: Vec<_> =
            all.map(|whom| Box::pin(ask(runtime, network, &myself, peers, whom))).collect();
        let mut hosts = Vec::new();
        while !left.is_empty() && (may_count.get() || hosts.iter().all(|host: &Host| host.cluster.is_none()))
        {
            let (host, _, rest) = select_all(left).await;
            hosts.push(host);
            left = rest;
        }
        hosts
    };
    let log_limiter = LogRateLimiter::default();
    // Whoever has no cluster may found one with the directory that it is told of now.
    let screen = async |guest: &Guest| {
        if guest.cluster.is_some() || may_count.get() {
            return None;
        }
        may_count.set(true);
        let offered = offer(disk).await;
        if let Err(error) = &offered {
            tracing::error!(%error, "another broker is not answered");
        }
        offered.is_err().then_some(Refusal::Starting)
    };
    let answers = async {
        loop {
            let link = network.accept().await;
            let answering = Answering::new(runtime.random_id());
            let own = (&myself, &peers.secret);
            let answer = answer(&link, answering, own, &screen, &log_limiter, runtime.monotonic());
            runtime.limited(GREETED_WITHIN, answer).await;
        }
    };
    let hosts = match select(pin!(asks), pin!(answers)).await {
        Either::Left((hosts, _)) => hosts,
        Either::Right((never, _)) => never,
    };
    let others = hosts.iter().map(|host| ReplicaKey { node: host.node, directory: host.directory });
    let mut voters: Vec<ReplicaKey> = others.chain([own(setup)]).collect();
    voters.sort_unstable();
    // Bootstrap servers may name one broker twice.
    voters.dedup();
    let cluster = cluster_of(&voters);
    match hosts.iter().find_map(|host| host.cluster.filter(|other| *other != cluster)) {
        Some(theirs) => {
            tracing::warn!(
                "the other brokers have a cluster already, in which this broker voted with another data directory: it joins \
                 them without a vote"
            );
            Ok((theirs, Vec::new()))
        }
        None => Ok((cluster, voters)),
    }
}

/// The cluster of the first broker that answers and has one.
async fn seek<R: Runtime, N: Network>(runtime: &R, network: &N, setup: &Setup, peers: &PeerSetup) -> Uuid {
    let myself = myself(setup, peers);
    let named = peers.brokers.iter().map(|(node, at)| (Some(*node), at));
    let all: Vec<(Option<NodeId>, &Address)> =
        named.chain(peers.other_bootstrap_servers().map(|at| (None, at))).collect();
    tracing::info!("a new broker: looking for the cluster that it joins");
    loop {
        let asks = all.iter().map(|whom| Box::pin(ask(runtime, network, &myself, peers, *whom)));
        let (host, _, _) = futures_util::future::select_all(asks).await;
        if let Some(cluster) = host.cluster {
            return cluster;
        }
        runtime.sleep(AGAIN_AFTER).await;
    }
}

/// Asks another broker who it is, until it answers.
async fn ask<R: Runtime, N: Network>(
    runtime: &R,
    network: &N,
    myself: &Myself,
    peers: &PeerSetup,
    (node, address): (Option<NodeId>, &Address),
) -> Host {
    let mut said = None;
    loop {
        // The connections that count begin with 1.
        let (connection, nonce) = (0, runtime.random_id());
        let whom = Whom { node, core: CoreId(0) };
        let dialling = Dialling::new(myself, peers.secret.clone(), CoreId(0), connection, whom, nonce);
        let greeting = greet(network, address, dialling);
        match runtime.limited(GREETED_WITHIN, greeting).await.unwrap_or(Err(Away::Late)) {
            Ok((_, host)) => return host,
            Err(away) if said.as_ref() != Some(&away) => {
                let broker = node.map(|node| node.0);
                tracing::info!(broker, %address, "waiting for another broker: {away}");
                said = Some(away);
            }
            Err(_) => {}
        }
        runtime.sleep(AGAIN_AFTER).await;
    }
}
