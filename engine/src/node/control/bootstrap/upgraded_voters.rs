//! Keeps a directory with old metadata in its formats until a majority of the voters has been upgraded.
//!
//! The release that wrote such a directory may be unable to read what recovery writes, and this release refuses its
//! brokers. An operator who upgrades only one broker must be able to go back, so that broker waits here. Any completed
//! handshake proves a supported release. Waiting brokers respond to each other, so a majority of them continues.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use base::io::{Address, Network, Runtime, join_all_boxed};
use base::{CoreId, LogRateLimiter};
use cluster::controller::needs_migration;
use cluster::peer::{
    ConnectingBroker, DialTarget, HandshakeRefusal, InboundHandshake, LocalBroker, OutboundHandshake,
    PeerChannel,
};
use futures_util::future::select;
use metadata::{
    Image, OpenError, QuorumMembership, ReplicaKey, StoredMetadata, VoterSet, read_quorum_membership,
};

use crate::node::context::peers::dial::HANDSHAKE_TIMEOUT;
use crate::node::context::peers::handshake::{PeerConnectError, accept_handshake, initiate_handshake};
use crate::node::context::peers::queues::PeerSetup;
use crate::node::control::quorum::metadata_copy::{CopyResponse, MetadataCopy, request_copy, serve_newer};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

const WAIT_REASON: &str = "the data directory is from an older release; waiting for a majority of the voters to run \
    0.3.0 or later before migrating it. Stop all brokers and upgrade them together. To go back instead, stop this broker \
    and reinstall its release";

/// Returns at once unless the stored metadata needs a migration.
///
/// # Errors
/// Fails if the metadata cannot be read.
pub(super) async fn until_voters_are_upgraded<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    peers: &PeerSetup,
    myself: LocalBroker,
) -> Result<(), OpenError> {
    let StoredMetadata { newest: image, ballot, .. } = StoredMetadata::read(disk).await?;
    let membership = read_quorum_membership(disk).await?;
    if !needs_migration(&image) || membership == QuorumMembership::Alone {
        return Ok(());
    }

    let initial_voters = ballot.map(|(_, voters)| voters).unwrap_or_default();
    let voters = voter_set(&image, initial_voters);
    let myself = LocalBroker { cluster: image.cluster(), ..myself };
    let wait = UpgradeWait { runtime, network, peers, myself, callers: RefCell::default() };
    if has_majority(&voters, &[wait.own_key()]) {
        return Ok(());
    }

    tracing::warn!("{WAIT_REASON}");
    peers.status.set(WAIT_REASON);

    // Only an observer's log holds nothing but committed entries.
    let committed = (membership == QuorumMembership::Observes).then(|| image.clone());
    select(pin!(wait.until_majority(image, voters)), pin!(wait.respond_forever(committed))).await;
    Ok(())
}

/// The metadata has a voter set only once that has changed. An observer does not know the `initial` voters.
fn voter_set(image: &Image, initial: Vec<ReplicaKey>) -> VoterSet {
    image.voters().cloned().unwrap_or(VoterSet { voters: initial, outgoing: Vec::new() })
}

fn has_majority(set: &VoterSet, upgraded: &[ReplicaKey]) -> bool {
    let is_majority =
        |voters: &[ReplicaKey]| 2 * voters.iter().filter(|key| upgraded.contains(key)).count() > voters.len();
    is_majority(&set.voters) && (!set.is_joint() || is_majority(&set.outgoing))
}

struct UpgradeWait<'a, R, N> {
    runtime: &'a R,
    network: &'a N,
    peers: &'a PeerSetup,
    myself: LocalBroker,
    /// The members that have connected since the last round of probes. Their stored addresses may be outdated.
    callers: RefCell<Vec<ReplicaKey>>,
}

impl<R: Runtime, N: Network> UpgradeWait<'_, R, N> {
    async fn until_majority(&self, mut image: Image, mut voters: VoterSet) {
        loop {
            let addresses = self.addresses(&image);
            let probes = join_all_boxed(addresses.iter().map(|address| self.probe(address))).await;
            let (links, mut upgraded): (Vec<_>, Vec<_>) = probes.into_iter().flatten().unzip();
            upgraded.push(self.own_key());
            upgraded.extend(self.callers.take());
            if has_majority(&voters, &upgraded) {
                return;
            }

            // The stored voters may be unknown or outdated, so ask the active controller, if there is one.
            if let Some(copy) = self.controller_metadata(&links).await {
                if !needs_migration(&copy.image) {
                    return;
                }
                voters = voter_set(&copy.image, copy.voters);
                image = copy.image;
            }
            self.runtime.sleep(RETRY_INTERVAL).await;
        }
    }

    fn own_key(&self) -> ReplicaKey {
        ReplicaKey { node: self.myself.node, directory: self.myself.directory }
    }

    /// The addresses of the other nodes. A configured address replaces the stored one.
    fn addresses(&self, image: &Image) -> Vec<Address> {
        let configured = &self.peers.brokers;
        let mut addresses: Vec<Address> = self.peers.other_bootstrap_servers().cloned().collect();
        addresses.extend(configured.iter().map(|(_, address)| address.clone()));

        for (node, _) in image.sessions() {
            if node != self.myself.node && configured.iter().all(|(other, _)| *other != node) {
                addresses.extend(image.address(node).cloned());
            }
        }

        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// Returns a probe connection to the node at `address`, and its identity, if it belongs to this cluster.
    async fn probe(&self, address: &Address) -> Option<(N::Link, ReplicaKey)> {
        let target = DialTarget { node: None, core: CoreId(0) };
        let secret = self.peers.secret.clone();
        let mut initiator =
            OutboundHandshake::new(&self.myself, secret, CoreId(0), 0, target, self.runtime.random_id());
        initiator.set_channel(PeerChannel::Control, self.peers.protocols);

        let handshake = initiate_handshake(self.network, address, initiator);
        let result = self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, handshake).await;
        match result.unwrap_or(Err(PeerConnectError::TimedOut)) {
            Ok((link, remote)) => {
                self.peers.status.clear_peer_error(address);
                let key = ReplicaKey { node: remote.node, directory: remote.directory };
                (remote.cluster == self.myself.cluster).then_some((link, key))
            }
            Err(error) => {
                if self.peers.status.set_peer_error(address, &error) {
                    tracing::info!(%address, "waiting for another broker: {error}");
                }
                None
            }
        }
    }

    async fn controller_metadata(&self, links: &[N::Link]) -> Option<MetadataCopy> {
        let responses = join_all_boxed(links.iter().map(|link| request_copy(self.runtime, link))).await;
        responses.into_iter().find_map(|response| match response? {
            CopyResponse::Copy(copy) => Some(copy),
            CopyResponse::Redirect(_) => None,
        })
    }

    /// Completes the handshakes of probes, and refuses regular connections.
    async fn respond_forever(&self, committed: Option<Image>) {
        let log_limiter = LogRateLimiter::default();
        let screen = async |peer: &ConnectingBroker| {
            if peer.connection == 0 {
                return None;
            }
            self.record_caller(peer);
            Some(HandshakeRefusal::Starting)
        };

        loop {
            let link = self.network.accept().await;
            let acceptor =
                InboundHandshake::new(self.runtime.random_id()).with_protocols(self.peers.protocols);
            let own = (&self.myself, &self.peers.secret);
            let respond =
                accept_handshake(&link, acceptor, own, &screen, &log_limiter, self.runtime.monotonic());
            let Some(Some(peer)) = self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, respond).await else {
                continue;
            };

            // A sole voter asks each broker by its ID for newer metadata, in case it was restored from a backup.
            if let Some(image) = committed.as_ref().filter(|_| peer.target_node.is_some()) {
                serve_newer(self.runtime, &link, image).await;
            }
            self.record_caller(&peer);
        }
    }

    fn record_caller(&self, peer: &ConnectingBroker) {
        if peer.cluster == self.myself.cluster {
            self.callers.borrow_mut().push(ReplicaKey { node: peer.node, directory: peer.directory });
        }
    }
}
