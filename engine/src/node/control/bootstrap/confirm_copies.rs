//! Delays the recovery of a log directory with missing files until other brokers confirm that they have its records.
//!
//! Recovery releases the journal, so restoring the files would no longer help. The metadata cannot prove that another
//! copy exists, because the same mistake may have hit every broker. Waiting brokers respond to each other, so those
//! that lost different replicas all continue.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use base::io::{BLOCK, Link, Network, Runtime, join_all_boxed};
use base::{CoreId, LogRateLimiter, NodeId, PartitionKey};
use cluster::peer::{
    ConnectingBroker, DialTarget, HandshakeRefusal, InboundHandshake, LocalBroker, OutboundHandshake,
};
use futures_util::future::select;
use metadata::{Image, MetadataProgress, ProgressFile, StartHistory};
use storage::shard::{DISCREPANCY_REMEDY, ReplicaSurvey, record_only_copies};

use crate::node::context::peers::dial::HANDSHAKE_TIMEOUT;
use crate::node::context::peers::handshake::{accept_handshake, initiate_handshake};
use crate::node::context::peers::intact_replicas::{
    INTACT_TIMEOUT, REQUEST_INTACT, request_intact, send_intact,
};
use crate::node::context::peers::queues::PeerSetup;
use crate::node::control::quorum::metadata_copy::request_newer;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A log directory whose recovery would make the loss of files permanent.
pub(in crate::node) struct LostFiles<D> {
    pub(in crate::node) disk: D,
    pub(in crate::node) image: Image,
    pub(in crate::node) starts: StartHistory,
    pub(in crate::node) progress: ProgressFile,
    /// Names one of the files.
    pub(in crate::node) cause: String,
    /// The replicas at risk in this directory, and the intact ones in all directories.
    pub(in crate::node) survey: ReplicaSurvey,
}

/// Returns once each replica at risk has an intact copy on another broker, or is no longer needed.
pub(in crate::node) async fn confirm_copies<R: Runtime, N: Network>(
    runtime: &R,
    (network, peers): (&N, &PeerSetup),
    myself: LocalBroker,
    lost: LostFiles<R::Disk>,
) {
    let myself = LocalBroker { cluster: lost.image.cluster(), ..myself };
    let check = CopyCheck { runtime, network, peers, myself, lost };
    select(pin!(check.until_confirmed()), pin!(check.respond_forever())).await;
}

struct CopyCheck<'a, R: Runtime, N> {
    runtime: &'a R,
    network: &'a N,
    peers: &'a PeerSetup,
    myself: LocalBroker,
    lost: LostFiles<R::Disk>,
}

impl<R: Runtime, N: Network> CopyCheck<'_, R, N> {
    async fn until_confirmed(&self) {
        let (own, mut image, mut logged) = (self.myself.node, self.lost.image.clone(), String::new());
        loop {
            // The ISRs and the assignments may have changed while this broker was down.
            let newer =
                join_all_boxed(image.sessions().map(|(node, _)| self.newer_image(&image, node))).await;
            image = newer.into_iter().flatten().max_by_key(Image::position).unwrap_or(image);
            let intact = join_all_boxed(image.sessions().map(|(node, _)| self.intact_on(&image, node))).await;
            let intact: BTreeMap<_, _> = intact.into_iter().flatten().collect();
            let (mut unconfirmed, mut awaited) = (BTreeSet::new(), BTreeSet::new());
            for key in &self.lost.survey.at_risk {
                let Some(state) = image.partition(*key) else { continue };
                let candidates = || state.eligible().chain(state.last_known_elr.iter().copied());
                let has_copy = |node| intact.get(&node).is_some_and(|keys| keys.contains(key));
                if candidates().all(|node| node != own) || candidates().any(has_copy) {
                    continue;
                }
                unconfirmed.insert(*key);
                awaited.extend(
                    candidates().filter(|node| *node != own && !intact.contains_key(node)).map(|node| node.0),
                );
            }
            if unconfirmed.is_empty() {
                return;
            }
            // A broker that has stopped responding, perhaps for its own salvage, changes nothing about the last result.
            if awaited.is_empty()
                && let Err(error) = record_only_copies(&self.lost.disk, &unconfirmed).await
            {
                tracing::debug!(%error, "failed to record the partitions without a complete replica; retrying");
            }
            let start =
                if awaited.is_empty() { String::new() } else { format!("start the brokers {awaited:?}, ") };
            let reason = format!(
                "{}, and no other broker has confirmed a complete copy of {} partitions: {start}{DISCREPANCY_REMEDY}. \
                 Restart this broker after changing its files",
                self.lost.cause,
                unconfirmed.len()
            );
            if reason != logged {
                tracing::error!("{reason}");
                self.peers.status.set(reason.clone());
                logged = reason;
            }
            self.runtime.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn newer_image(&self, image: &Image, node: NodeId) -> Option<Image> {
        let (link, _) = self.connect(image, node).await?;
        request_newer(self.runtime, &link, image.position().index).await
    }

    async fn intact_on(&self, image: &Image, node: NodeId) -> Option<(NodeId, BTreeSet<PartitionKey>)> {
        // A restored broker moves to the last known ELR when it registers, and only its earlier session then reveals
        // the rollback. It does not become eligible again before it has caught up or is elected.
        let is_demoted = |key: &PartitionKey| {
            image.partition(*key).is_some_and(|state| state.last_known_elr.contains(&node))
        };
        let (demoted, others): (Vec<_>, Vec<_>) =
            self.lost.survey.at_risk.iter().copied().partition(is_demoted);
        let latest = image.session(node)?;
        let earlier = self.lost.image.session(node).filter(|session| session.directory == latest.directory);
        let mut intact = BTreeSet::new();
        for (keys, session) in [(others, latest), (demoted, earlier.unwrap_or(latest))] {
            if keys.is_empty() {
                continue;
            }
            // A replaced directory has empty replicas, which the metadata lists as in sync until it registers.
            let (link, _) = self.connect(image, node).await.filter(|(_, is_registered)| *is_registered)?;
            let incarnation = session.incarnation;
            let reported =
                self.lost.progress.brokers.get(&node).filter(|seen| seen.incarnation == incarnation);
            let seen = MetadataProgress { node, incarnation, index: reported.map_or(0, |seen| seen.index) };
            intact.extend(
                self.runtime.run_with_timeout(INTACT_TIMEOUT, request_intact(&link, seen, &keys)).await??,
            );
        }
        Some((node, intact))
    }

    /// Opens a probe connection to another node. Also returns whether it runs on its registered directory.
    async fn connect(&self, image: &Image, node: NodeId) -> Option<(N::Link, bool)> {
        let configured =
            self.peers.brokers.iter().find(|(other, _)| *other == node).map(|(_, address)| address);
        let address = configured.or(image.address(node)).filter(|_| node != self.myself.node)?;
        let (target, secret) = (DialTarget { node: Some(node), core: CoreId(0) }, self.peers.secret.clone());
        let initiator =
            OutboundHandshake::new(&self.myself, secret, CoreId(0), 0, target, self.runtime.random_id());
        let handshake = initiate_handshake(self.network, address, initiator);
        let (link, remote) = self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await?.ok()?;
        let is_registered = image.session(node)?.directory == remote.directory;
        // A broker that has lost `meta/` does not know its cluster.
        let is_ours = remote.cluster == self.myself.cluster || remote.cluster.is_none() && is_registered;
        is_ours.then_some((link, is_registered))
    }

    async fn respond_forever(&self) {
        let log_limiter = LogRateLimiter::default();
        loop {
            let link = self.network.accept().await;
            let respond = async {
                let screen = async |peer: &ConnectingBroker| {
                    (peer.connection != 0).then_some(HandshakeRefusal::Starting)
                };
                let (acceptor, own) =
                    (InboundHandshake::new(self.runtime.random_id()), (&self.myself, &self.peers.secret));
                accept_handshake(&link, acceptor, own, screen, &log_limiter, self.runtime.monotonic())
                    .await?;
                link.receive(BLOCK).await.ok().filter(|request| request[..] == [REQUEST_INTACT])?;
                let intact: BTreeSet<_> = self.lost.survey.intact.iter().copied().collect();
                let is_intact =
                    |key: &PartitionKey| intact.contains(key) || self.lost.image.partition(*key).is_none();
                send_intact(&link, Some(&self.lost.starts), async |keys: Vec<PartitionKey>| {
                    keys.into_iter().filter(is_intact).collect()
                })
                .await
            };
            self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, respond).await;
        }
    }
}
