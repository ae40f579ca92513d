//! Replaces corrupt, stale or missing metadata files by a copy from the active controller.
//!
//! This happens before the broker boots, because journal recovery drops the partitions that the metadata does not
//! name. The directory keeps its id, so its replicas and its vote stay valid. If the metadata directory is empty
//! while the data directories are in use, it gets a copy in the same way, but has a new id and therefore no vote.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use base::io::{Address, Disk, Link, Network, Runtime};
use base::{CoreId, LogRateLimiter, PartitionKey};
use bytes::Bytes;
use cluster::controller::is_quorum_recovery;
use cluster::peer::{
    ConnectingBroker, DialTarget, HandshakeRefusal, InboundHandshake, LocalBroker, OutboundHandshake,
    PART_BYTES_MAX, PART_HEADER_BYTES, PeerChannel, PeerFrame,
};
use cluster::quorum::QuorumMember;
use futures_util::future::{Either, select};
use metadata::{
    HistoryMark, Image, OpenError, ReplicaKey, StartHistory, StoredMetadata, ballot_name, bind, has_journals,
    has_metadata_files, replace_metadata,
};
use storage::shard::survey_replicas;

use crate::node::context::peers::dial::HANDSHAKE_TIMEOUT;
use crate::node::context::peers::handshake::{accept_handshake, initiate_handshake};
use crate::node::context::peers::intact_replicas::{INTACT_TIMEOUT, REQUEST_INTACT, send_intact};
use crate::node::context::peers::queues::PeerSetup;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::control::quorum::metadata_copy::{CopyResponse, MetadataCopy, request_copy};
use crate::node::start::setup::Setup;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// If no copy of the metadata arrives within this time, the broker logs how to fix the problem, or exits if it knows
/// no other broker.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of broker addresses from which a copy of the metadata is requested.
const SOURCES_MAX: usize = 256;

const LOST_HISTORY: &str = "ignored metadata that is older than this broker's log directories, or of another history: \
    voters were restored from a copy. Stop all nodes, and run `ringlog cluster recover` on the intact broker with the \
    latest metadata, or else on a voter. Start that node first";

/// The requirements that the metadata must meet, according to the broker's log directories.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct RequiredMetadata {
    /// Whether metadata must exist. It must if a log directory has journals, because this is then not the broker's
    /// first start.
    pub(in crate::node) must_exist: bool,
    /// The metadata log index that the broker has already applied. The stored metadata must reach at least this
    /// index.
    pub(in crate::node) index: u64,
    /// The entry at that index, if the broker had replicas.
    pub(in crate::node) history: Option<HistoryMark>,
}

impl RequiredMetadata {
    /// Whether `copy` lacks entries that the broker has applied, and no quorum recovery has accepted their loss.
    fn is_lost_in(self, copy: &Image) -> bool {
        let index = copy.position().index;
        index < self.index
            || !is_quorum_recovery(self.index, index)
                && self.history.is_some_and(|mark| copy.contradicts(mark))
    }

    /// Fails if the metadata must exist but has no files. Creates nothing.
    pub(in crate::node) async fn check_files<D: Disk>(self, disk: &D) -> Result<(), OpenError> {
        if self.must_exist && !has_metadata_files(disk).await? { Err(OpenError::Missing) } else { Ok(()) }
    }
}

/// Returns once the metadata files are intact. A broker with corrupt files waits here for the active controller.
///
/// # Errors
/// Fails on an I/O error, or if the files are corrupt and no other broker is known.
pub(super) async fn repair_metadata<R: Runtime, N: Network>(
    runtime: &R,
    disks: &[R::Disk],
    network: &N,
    (setup, peers): (&Setup, &PeerSetup),
    myself: LocalBroker,
    required: RequiredMetadata,
) -> Result<(), OpenError> {
    let disk = &disks[0];
    let error = match verify(disk, setup, peers, required).await {
        Err(error) if error.is_corruption() => error,
        verified => return verified,
    };
    tracing::error!(%error, "local metadata is corrupt; requesting a copy from the active controller");
    peers
        .status
        .set(format!("waiting for the active controller to replace corrupt local metadata ({error})"));
    let configured = peers.brokers.iter().map(|(_, address)| address).chain(peers.other_bootstrap_servers());
    let sources = RefCell::new(configured.cloned().collect());
    let repair = Repair { runtime, network, setup, peers, myself, required, sources };
    match select(pin!(repair.run(disk)), pin!(repair.accept_peers(disks))).await {
        Either::Left((repaired, _)) => repaired,
        Either::Right((never, _)) => match never {},
    }
}

/// Checks that the metadata files are intact and meet `required`. A sole voter does not depend on the contents of
/// `meta/quorum`, so a missing file is recreated for it.
async fn verify<D: Disk>(
    disk: &D,
    setup: &Setup,
    peers: &PeerSetup,
    required: RequiredMetadata,
) -> Result<(), OpenError> {
    let own = ReplicaKey { node: setup.settings.node_id, directory: setup.directory };
    required.check_files(disk).await?;
    let StoredMetadata { newest, ballot, .. } = StoredMetadata::read(disk).await?;
    let last = newest.position();
    let no_ballot = Err(OpenError::NoBallot { file: ballot_name() });
    match ballot {
        Some((ballot, voters)) if voters.len() > 1 && ballot.term < last.term => no_ballot,
        // Skip this check on a sole voter, which has no controller to copy from. It adopts the metadata of its
        // observers instead.
        Some((ballot, voters)) if ballot.committed < required.index && voters != [own] => {
            let end = QuorumMember::open(disk.clone(), own, &voters).await?.durable_image().position().index;
            if end < required.index {
                Err(OpenError::Lost { end, committed: required.index })
            } else {
                Ok(())
            }
        }
        Some(_) => Ok(()),
        None if last.index == 0 && required.must_exist => Err(OpenError::Missing),
        // A new directory and a standalone broker's directory need no `meta/quorum` file.
        None if last.index == 0 || (newest.cluster().is_some() && newest.sessions().len() == 0) => Ok(()),
        None => {
            let is_sole_founder = peers.brokers.is_empty()
                && (peers.is_listed_voter || peers.other_bootstrap_servers().next().is_none())
                && newest.cluster() == Some(setup.cluster);
            let is_sole_voter = newest.voters().map_or(is_sole_founder, |set| set.all() == [own]);
            if is_sole_voter { Ok(bind(disk, &[own]).await?) } else { no_ballot }
        }
    }
}

struct Repair<'a, R, N> {
    runtime: &'a R,
    network: &'a N,
    setup: &'a Setup,
    peers: &'a PeerSetup,
    myself: LocalBroker,
    required: RequiredMetadata,
    sources: RefCell<Vec<Address>>,
}

impl<R: Runtime, N: Network> Repair<'_, R, N> {
    async fn run(&self, disk: &R::Disk) -> Result<(), OpenError> {
        let own = ReplicaKey { node: self.myself.node, directory: self.myself.directory };
        let cluster = StartHistory::read(disk).await.map(|history| history.cluster);
        // Accept only metadata of this broker's own cluster. Another cluster's metadata would make the broker drop
        // all its partitions.
        let is_ours = |copy: &MetadataCopy| {
            (cluster.is_some() && cluster == copy.image.cluster())
                || copy.voters.contains(&own)
                || copy.image.session(own.node).is_some_and(|session| session.directory == own.directory)
                || self.setup.extra_dirs.iter().any(|dir| copy.image.knows_directory(own.node, dir.id))
        };
        // Send the cluster ID in handshakes. Otherwise a peer with a replaced, empty disk would mistake this broker
        // for an initial voter of a new cluster, and wait for all the other initial voters.
        let myself = LocalBroker { cluster, ..self.myself };
        let mut reported = self.runtime.monotonic();
        loop {
            let sources = self.sources.borrow().clone();
            for address in &sources {
                match self.request(&myself, address).await {
                    Some(CopyResponse::Copy(copy)) if self.required.is_lost_in(&copy.image) => {
                        tracing::error!(%address, "{LOST_HISTORY}");
                        self.peers.status.set(LOST_HISTORY);
                        self.runtime.sleep(REPORT_INTERVAL).await;
                    }
                    Some(CopyResponse::Copy(copy)) if is_ours(&copy) => {
                        let voters = if copy.voters.contains(&own) { &copy.voters[..] } else { &[] };
                        replace_metadata(disk, &copy.image, &copy.ballot, voters).await?;
                        tracing::info!(from = %address, index = copy.ballot.committed, "repaired local metadata");
                        return Ok(());
                    }
                    Some(CopyResponse::Copy(_)) => {
                        tracing::error!(%address, "ignored metadata of a cluster that does not know this data directory");
                        self.runtime.sleep(REPORT_INTERVAL).await;
                    }
                    Some(CopyResponse::Redirect(controller)) => self.add_source(controller),
                    None => {}
                }
            }
            self.runtime.sleep(RETRY_INTERVAL).await;
            // Check the files again, because a read error may have been transient.
            let error = match verify(disk, self.setup, self.peers, self.required).await {
                Err(error) if error.is_corruption() => error,
                verified => return verified,
            };
            if self.runtime.monotonic().since(reported) >= REPORT_INTERVAL {
                if self.sources.borrow().is_empty() {
                    return Err(error);
                }
                reported = self.runtime.monotonic();
                tracing::error!(
                    %error,
                    "cannot repair local metadata: no active controller provided a copy. Start the other voters, and \
                     check that this broker can reach them"
                );
            }
        }
    }

    async fn request(&self, myself: &LocalBroker, address: &Address) -> Option<CopyResponse> {
        let (target, secret) = (DialTarget { node: None, core: CoreId(0) }, self.peers.secret.clone());
        let initiator =
            OutboundHandshake::new(myself, secret, CoreId(0), 0, target, self.runtime.random_id());
        let (link, _) = self
            .runtime
            .run_with_timeout(HANDSHAKE_TIMEOUT, initiate_handshake(self.network, address, initiator))
            .await?
            .ok()?;
        request_copy(self.runtime, &link).await
    }

    fn add_source(&self, address: Address) {
        let mut sources = self.sources.borrow_mut();
        if sources.len() < SOURCES_MAX && !sources.contains(&address) {
            sources.push(address);
        }
    }

    /// Returns the partitions among `keys` that lack no file. Without metadata, any directory may be the one that
    /// should hold a replica, so all of them must be open and in use.
    async fn intact_replicas(&self, disks: &[R::Disk], mut keys: Vec<PartitionKey>) -> Vec<PartitionKey> {
        for disk in disks {
            if disks.len() <= self.setup.extra_dirs.len() || has_journals(disk).await != Ok(true) {
                return Vec::new();
            }
            keys = Box::pin(survey_replicas(disk, &keys)).await.unwrap_or_default().intact;
        }
        keys
    }

    /// Collects the addresses of the brokers that connect to this broker, as sources for a metadata copy. The first
    /// broker of a cluster needs them, because its settings name no other broker.
    ///
    /// Also confirms replicas to a broker that has lost files, because the quorum may need that broker's vote.
    async fn accept_peers(&self, disks: &[R::Disk]) -> std::convert::Infallible {
        let log_limiter = LogRateLimiter::default();
        let cluster = StartHistory::read(&disks[0]).await.map(|history| history.cluster);
        let myself = LocalBroker { cluster, ..self.myself };
        loop {
            let link = self.network.accept().await;
            // Yields whether the peer asks for the intact replicas.
            let opened = async {
                // Refuse the peer if neither side has a cluster ID. A new broker would otherwise mistake this
                // directory for an empty one, and bootstrap a new cluster with it. Data connections announce no
                // address, so waiting for one would starve the control connections behind them.
                let screen = async |peer: &ConnectingBroker| {
                    let is_refused =
                        peer.cluster.or(cluster).is_none() || peer.channel() == PeerChannel::Data;
                    is_refused.then_some(HandshakeRefusal::Starting)
                };
                let (acceptor, own) =
                    (InboundHandshake::new(self.runtime.random_id()), (&myself, &self.peers.secret));
                accept_handshake(&link, acceptor, own, screen, &log_limiter, self.runtime.monotonic())
                    .await?;
                loop {
                    let frame = link.receive(PART_HEADER_BYTES + PART_BYTES_MAX).await.ok()?;
                    if frame[..] == [REQUEST_INTACT] {
                        return Some(true);
                    }
                    if let PeerFrame::Part { bytes, .. } = PeerFrame::decode(&frame).ok()? {
                        if let Ok(RpcMessage::AnnounceAddress(address)) =
                            RpcMessage::decode(&Bytes::copy_from_slice(bytes))
                        {
                            self.add_source(address);
                        }
                        return Some(false);
                    }
                }
            };
            if self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, opened).await == Some(Some(true)) {
                let intact = async |keys| self.intact_replicas(disks, keys).await;
                // `meta/` may be older than the replicas, so its starts say nothing about them.
                self.runtime.run_with_timeout(INTACT_TIMEOUT, send_intact(&link, None, intact)).await;
            }
        }
    }
}
