//! Detects two processes that use the same broker id. The cluster id and the directory id alone cannot resolve such a
//! conflict, because copying a disk duplicates them and losing a disk erases them.

use std::collections::BTreeMap;

use base::io::{Address, Runtime};
use cluster::peer::{ConnectingBroker, HandshakeRefusal};
use metadata::Image;

use super::queues::PeerRpc;
use crate::node::context::process::Node;

/// After being refused as a duplicate this many times (about 15 s), this process can be sure that another process is
/// running with its broker id. The connection of a crashed process would have been closed within 2 s.
const DUPLICATE_REFUSALS_MAX: u32 = 60;

/// Checks an authenticated peer against the registered and connected brokers. Runs on core 0.
pub(super) fn screen(
    peer: &ConnectingBroker,
    node: &Node,
    image: &Image,
    peers: &PeerRpc<impl Runtime>,
) -> Option<HandshakeRefusal> {
    if !node.cluster.is_nil() && peer.cluster.is_some_and(|cluster| cluster != node.cluster) {
        go_offline_if_split(peer, node, image);
        return Some(HandshakeRefusal::ClusterMismatch(node.cluster));
    }
    match image.session(peer.node) {
        Some(session) if session.incarnation == peer.incarnation => return None,
        Some(session) if !session.is_fenced && session.directory != peer.directory => {
            return Some(HandshakeRefusal::NodeIdInUse(peer.node));
        }
        _ => {}
    }
    let connected = peers.find_incoming(peer.node, |other| other.incarnation != peer.incarnation)?;
    Some(if connected.directory == peer.directory {
        HandshakeRefusal::Duplicate(peer.node)
    } else {
        HandshakeRefusal::NodeIdInUse(peer.node)
    })
}

/// Takes this broker offline if a peer shows that it has split off from its original cluster.
///
/// A broker that lost its disk while the rest of its cluster was down creates a cluster of its own. Clients of the
/// original cluster still use its address, so it must stop accepting their records. Its data is kept. The same
/// applies to dedicated controllers that no broker has joined.
fn go_offline_if_split(peer: &ConnectingBroker, node: &Node, image: &Image) {
    let is_claimed = peer.target_is_member && peer.target_node == Some(node.id);
    if !is_claimed
        || image.brokers().any(|(other, broker)| other != node.id && !broker.is_dedicated_controller())
        || node.directory_status.lost_reason().is_some()
    {
        return;
    }
    let reason = format!(
        "the cluster of broker {} has node.id={} registered at this address, but {} holds a separate cluster. This broker is now \
         offline. To rejoin, move that directory aside and restart; to serve its records, restart with another interbroker.listen",
        peer.node.0, node.id.0, node.data_dir
    );
    tracing::error!("{reason}");
    node.directory_status.mark_lost(reason);
}

/// Counts, per peer address, how often this process was refused as a duplicate of a running broker. The process
/// eventually stops connecting, because otherwise it would take the place of the original broker when that broker
/// restarts.
#[derive(Default)]
pub(super) struct DuplicateRefusals(BTreeMap<Address, u32>);

impl DuplicateRefusals {
    pub(super) fn record(&mut self, address: &Address) {
        *self.0.entry(address.clone()).or_default() += 1;
        if self.is_final(address) {
            tracing::error!(%address, "another running broker has this node.id and directory id; not connecting to this address again until restarted");
        }
    }

    pub(super) fn is_final(&self, address: &Address) -> bool {
        self.0.get(address).is_some_and(|count| *count >= DUPLICATE_REFUSALS_MAX)
    }
}
