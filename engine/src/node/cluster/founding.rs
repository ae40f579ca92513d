//! To which cluster a broker belongs.
//!
//! | its data directory | its settings | the cluster |
//! |---|---|---|
//! | is empty | name no other broker | a new one, of this broker; others may join it |
//! | is empty | `controller.quorum.voters` names it and others | a new one, once all of them were there; or theirs, if they have one |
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

use futures_util::future::{Either, select, select_all};
use uuid::Uuid;

use super::metadata_repair::repair_metadata;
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
use crate::peer::{Answering, Dialling, Guest, Host, Myself, Whom};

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
        "the data directory holds a cluster of this broker alone, which cannot become part of another one: let the others join \
         it (take controller.quorum.voters and controller.quorum.bootstrap.servers out here, and set the latter there), or \
         begin with an empty directory"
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
    let own = own(setup);
    let named = || numbers(peers.brokers.iter().map(|(node, _)| *node).chain([own.node]));
    let founds = peers.names_itself && !peers.brokers.is_empty();
    let knows_others = !peers.brokers.is_empty() || !peers.bootstrap.is_empty();
    let joins = knows_others && !peers.names_itself;
    let (cluster, voters) = match belongs(disk).await? {
        Belongs::Alone if founds || joins => return Err(MembershipError::Alone),
        // The metadata on the disk say which.
        Belongs::Observes => (Uuid::nil(), Vec::new()),
        Belongs::To(voters) => {
            let there = numbers(voters.iter().map(|voter| voter.node));
            if founds && there != named() {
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
        Belongs::Alone | Belongs::Nowhere => {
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
        let all = peers.brokers.iter();
        let mut left: Vec<_> = all
            .map(|(node, at)| Box::pin(ask(runtime, network, &myself, peers, (Some(*node), at))))
            .collect();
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
    let is_refused = async |guest: &Guest| {
        if guest.cluster.is_some() || may_count.get() {
            return false;
        }
        may_count.set(true);
        let offered = offer(disk).await;
        if let Err(error) = &offered {
            tracing::error!(%error, "another broker is not answered");
        }
        offered.is_err()
    };
    let answers = async {
        loop {
            let link = network.accept().await;
            let answering = Answering::new(runtime.random_id());
            let own = (&myself, &peers.secret);
            let answer = answer(&link, answering, own, &is_refused, &log_limiter, runtime.monotonic());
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
        named.chain(peers.bootstrap.iter().map(|at| (None, at))).collect();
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
