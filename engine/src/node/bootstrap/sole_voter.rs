//! Detects the rollback of a cluster's only voter, which would otherwise lead without consulting any other broker.
//!
//! That voter wrote every committed entry, so a broker with a later entry proves that the voter's directory is out of
//! date.

use std::time::Duration;

use futures_util::future::join_all;

use crate::base::{CoreId, NodeId};
use crate::io::{Network, Runtime};
use crate::metadata::{OpenError, QuorumMembership, ReplicaKey, StartHistory, StoredMetadata, belongs};
use crate::node::peers::dial::RECONNECT_BACKOFF;
use crate::node::peers::handshake::initiate_handshake;
use crate::node::peers::queues::PeerSetup;
use crate::node::quorum::metadata_copy::request_newer;
use crate::peer::{DialTarget, LocalBroker, OutboundHandshake, ProtocolVersions};

/// How long the voter waits for registered brokers that are starting too.
const PEER_WAIT: Duration = Duration::from_secs(3);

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
    if belongs(disk).await? != QuorumMembership::To(vec![own]) {
        return Ok(());
    }
    let stored = StoredMetadata::read(disk).await?;
    if stored.newest.voters().is_some_and(|set| set.all() != [own]) {
        return Ok(());
    }
    peers.status.set("checking whether another broker has later metadata than this sole voter");
    let local = &stored.newest;
    // Without the cluster id, an empty replacement would take this broker for a founder and wait for every initial
    // voter.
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
        let (link, remote) = runtime.limited(PEER_WAIT, connect).await?;
        if remote.protocol < ProtocolVersions::REPLICA_RECOVERY || remote.cluster != local.cluster() {
            return None;
        }
        request_newer(runtime, &link, local.position().index).await
    };
    let others = local.sessions().map(|(node, _)| node).filter(|node| *node != own.node);
    let newer = join_all(others.map(fetch)).await.into_iter().flatten();
    let Some(image) = newer.max_by_key(|image| image.position()) else { return Ok(()) };
    tracing::warn!(
        local_index = local.position().index,
        index = image.position().index,
        "another broker has later metadata than this sole voter, whose directory may be a restored copy; adopting that metadata"
    );
    // The adopted metadata would hide that the partitions are out of date too.
    StartHistory::rolled_back(image.cluster().unwrap_or_default())
        .write(disk)
        .await
        .map_err(OpenError::Disk)?;
    Ok(stored.advance_to(&image).await?)
}
