//! Detects that a cluster's only voter was restored from an older backup. That voter would otherwise become the
//! active controller without consulting any other broker.
//!
//! The sole voter wrote every committed entry, so a broker with a later entry proves that the voter's directory is
//! out of date.

use base::io::{Disk, DiskError, Network, Runtime, join_all_boxed};
use base::{CoreId, NodeId};
use cluster::controller::{is_quorum_recovery, prepare_adoption};
use cluster::peer::{DialTarget, LocalBroker, OutboundHandshake};
use metadata::{
    Image, MetadataProgress, OpenError, ProgressFile, QuorumMembership, ReplicaKey, StartHistory,
    StoredMetadata, read_quorum_membership,
};
use uuid::Uuid;

use crate::node::context::peers::dial::RECONNECT_BACKOFF;
use crate::node::context::peers::handshake::initiate_handshake;
use crate::node::context::peers::queues::PeerSetup;
use crate::node::control::quorum::metadata_copy::request_newer;
use crate::node::control::quorum::restored_controller::PEER_WAIT;

/// Before a sole voter boots, replaces its metadata if a reachable broker has later committed metadata.
///
/// # Errors
/// Fails if the local metadata cannot be read or written.
pub(super) async fn catch_up_sole_voter<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    peers: &PeerSetup,
    myself: LocalBroker,
) -> Result<(), OpenError> {
    let own = ReplicaKey { node: myself.node, directory: myself.directory };
    if read_quorum_membership(disk).await? != QuorumMembership::To(vec![own]) {
        return Ok(());
    }
    let mut stored = StoredMetadata::read(disk).await?;
    if stored.newest.voters().is_some_and(|set| set.all() != [own]) {
        return Ok(());
    }
    if stored.newest.sessions().len() > 1 {
        // Skip a random number of terms. If this voter was restored from a backup, reusing a term from its lost log
        // would hide the divergence from brokers that start later.
        let count = 1 + u64::from(crc32c::crc32c(peers.incarnation.as_bytes()).to_be_bytes()[0]);
        if let Err(error) = stored.skip_terms(count).await {
            tracing::warn!(%error, "failed to store a new metadata quorum term; continuing with the next one");
        }
    }
    peers.status.set("checking whether another broker has later metadata than this sole voter");
    let local = &stored.newest;
    // Send the cluster ID in handshakes. Otherwise a peer with a replaced, empty disk would mistake this broker for
    // an initial voter of a new cluster, and wait for all the other initial voters.
    let myself = &LocalBroker { cluster: local.cluster(), ..myself };
    let fetch = |node: NodeId| async move {
        let configured = peers.brokers.iter().find(|(other, _)| *other == node).map(|(_, address)| address);
        let address = configured.or(local.address(node))?;
        let connect = async {
            loop {
                let (target, secret) =
                    (DialTarget { node: Some(node), core: CoreId(0) }, peers.secret.clone());
                let initiator =
                    OutboundHandshake::new(myself, secret, CoreId(0), 0, target, runtime.random_id());
                match initiate_handshake(network, address, initiator).await {
                    Ok(connected) => return connected,
                    Err(_) => runtime.sleep(RECONNECT_BACKOFF).await,
                }
            }
        };
        let (link, remote) = runtime.run_with_timeout(PEER_WAIT, connect).await?;
        if remote.cluster != local.cluster() {
            return None;
        }
        request_newer(runtime, &link, local.position().index).await
    };
    let others = local.sessions().map(|(node, _)| node).filter(|node| *node != own.node);
    let newer = join_all_boxed(others.map(fetch)).await.into_iter().flatten();
    let Some(image) = newer.max_by_key(|image| image.position()) else { return Ok(()) };
    tracing::warn!(
        local_index = local.position().index,
        index = image.position().index,
        "another broker has later metadata than this sole voter, whose directory may be a restored copy; adopting that metadata"
    );
    if !is_quorum_recovery(local.position().index, image.position().index) {
        record_rollback(disk, own.node, local, &image).await?;
    }
    let image = prepare_adoption(local, own.node, image);
    Ok(stored.advance_to(&image).await?)
}

/// Records on disk that this broker was restored from a backup. Once it has adopted newer metadata, nothing else
/// would show that its partitions are out of date too.
async fn record_rollback<D: Disk>(
    disk: &D,
    node: NodeId,
    local: &Image,
    adopted: &Image,
) -> Result<(), DiskError> {
    let registered = local.incarnation(node);
    let assumed = || StartHistory::assumed(local.cluster().unwrap_or_default(), registered);
    let mut starts = StartHistory::read(disk).await.unwrap_or_else(assumed);
    // Add a placeholder to the start history, which records where the metadata log of the previous run ended.
    starts.push(Uuid::nil(), registered, local.position().index);
    starts.write(disk).await?;
    let Some(incarnation) = adopted.incarnation(node) else { return Ok(()) };
    let mut progress = ProgressFile::read(disk).await.unwrap_or_default();
    progress.brokers.insert(node, MetadataProgress { node, incarnation, index: adopted.position().index });
    progress.write(disk).await
}
