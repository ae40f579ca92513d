//! Writes a transaction's commit or abort marker to each of its partitions, on whichever core or broker leads it.
//! Writes are retried until every marker is committed or another coordinator takes over.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, Instant, NodeId, PartitionKey, planted};
use coordinator::txn::{TxnCoordinator, TxnMarkers};
use futures_util::future::{join, join_all};
use storage::shard::{AppendError, Marker, Shard};
use wire::ErrorCode;

use super::rpc::RPC_TIMEOUT;
use crate::node::client::errors;
use crate::node::context::catalog::OFFSETS_TOPIC;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::peers::rpc_message::{MarkerResults, RpcMessage};
use crate::node::coordination::coordinators::host::CoordinatorHost;
use crate::node::coordination::coordinators::state::TaskSpawner;
use crate::node::coordination::groups::run::Groups;

/// The delay before failed marker writes are retried. A leader election may be in progress.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How long after a marker was requested it may still be appended. This time must end before the coordinator times
/// out and resends the marker, because a late duplicate could end the next transaction of a producer that keeps its
/// epoch.
const APPEND_DELAY_MAX: Duration = Duration::from_millis(RPC_TIMEOUT.as_millis() as u64 / 2);

/// Writes transaction markers. It is separate from `Transactions` because the coordinators call it.
pub(in crate::node) struct MarkerWriter<R: Runtime> {
    context: Rc<CoreContext<R>>,
    shard: Shard<R::Disk>,
    peers: Rc<PeerRpc<R>>,
    groups: Rc<Groups<R>>,
}

impl<R: Runtime> MarkerWriter<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        groups: &Rc<Groups<R>>,
    ) -> Rc<Self> {
        context.register(MarkerWriter {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            groups: groups.clone(),
        })
    }

    /// Returns the callback with which coordinators start writing markers.
    pub(in crate::node) fn spawner(self: &Rc<Self>) -> TaskSpawner<TxnCoordinator> {
        let writer = self.clone();
        Rc::new(move |host, ending| {
            writer.context.runtime.spawn(writer.clone().complete_transaction(host.clone(), ending));
        })
    }

    /// Writes the markers to all partitions of a transaction, then notifies its coordinator.
    async fn complete_transaction(
        self: Rc<Self>,
        host: Rc<CoordinatorHost<TxnCoordinator>>,
        ending: TxnMarkers,
    ) {
        let marker = Marker {
            producer_id: ending.producer.id,
            producer_epoch: ending.producer.epoch,
            coordinator_epoch: host.epoch.0,
            committed: ending.committed,
            transaction_version: ending.version,
        };
        let mut remaining = ending.partitions;
        if planted(Bug::MarkAllButOne) && remaining.len() > 1 {
            remaining.pop();
        }
        while !remaining.is_empty() {
            remaining = self.try_write_markers(marker, remaining).await;
            if host.is_stopped() || self.context.is_stopping() {
                return;
            }
            if !remaining.is_empty() {
                self.context.runtime.sleep(RETRY_INTERVAL).await;
            }
        }
        host.step(|coordinator, out| {
            coordinator.on_markers_written(
                self.context.now(),
                &ending.transactional_id,
                ending.producer,
                out,
            );
        });
    }

    /// Makes one attempt to write the marker to each partition. Returns the partitions to retry.
    async fn try_write_markers(
        self: &Rc<Self>,
        marker: Marker,
        partitions: Vec<(String, i32)>,
    ) -> Vec<(String, i32)> {
        let mut by_node: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        let (mut names, mut remaining) = (BTreeMap::new(), Vec::new());
        {
            let catalog = self.context.catalog();
            for (topic, index) in partitions {
                // A deleted partition needs no marker.
                let Some(entry) = catalog.topic(&topic) else { continue };
                let Some(state) = entry.topic.partitions.get(index as usize) else { continue };
                let Some(leader) = state.leader else {
                    remaining.push((topic, index));
                    continue;
                };
                let key = PartitionKey { topic: entry.topic.id, index };
                by_node.entry(leader).or_default().push(key);
                names.insert(key, topic);
            }
        }
        // Contact the leaders concurrently, so that an unreachable broker delays only its own partitions.
        let results = join_all(by_node.into_iter().map(|(node, keys)| async move {
            let results = match node == self.context.node.id {
                true => self.write_local_markers(marker, keys.clone()).await,
                false => self.write_remote_markers(node, marker, keys.clone()).await,
            };
            (keys, results)
        }));
        for (keys, results) in results.await {
            let results: BTreeMap<PartitionKey, ErrorCode> = results.into_iter().collect();
            for key in keys {
                // A newer producer epoch in the partition means that this transaction has already ended there.
                let is_done =
                    matches!(results.get(&key), Some(ErrorCode::None | ErrorCode::InvalidProducerEpoch));
                if !is_done && let Some(topic) = names.remove(&key) {
                    remaining.push((topic, key.index));
                }
            }
        }
        remaining
    }

    /// Writes the marker to partitions that this broker leads, and waits until the markers are committed.
    pub(in crate::node) async fn write_local_markers(
        self: &Rc<Self>,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) -> MarkerResults {
        let (mut by_core, mut results): (BTreeMap<CoreId, Vec<PartitionKey>>, MarkerResults) =
            Default::default();
        {
            let catalog = self.context.catalog();
            for key in keys {
                match catalog.image().partition(key) {
                    None => results.push((key, ErrorCode::UnknownTopicOrPartition)),
                    Some(state) if !self.context.node.leads(state) => {
                        results.push((key, ErrorCode::NotLeaderOrFollower));
                    }
                    Some(state) => by_core.entry(self.context.node.core_of(state)).or_default().push(key),
                }
            }
        }
        let deadline = self.context.monotonic().after(APPEND_DELAY_MAX);
        let append =
            move |writer: Rc<Self>, keys| async move { writer.append_markers(marker, keys, deadline).await };
        results.extend(self.context.call_each(self, by_core, append).await.into_iter().flatten());
        results
    }

    /// Writes the marker to partitions on this core, and waits until the markers are committed.
    /// A marker that is not appended by `deadline` fails with a retriable error.
    async fn append_markers(
        self: &Rc<Self>,
        marker: Marker,
        keys: Vec<PartitionKey>,
        deadline: Instant,
    ) -> MarkerResults {
        let offsets = self.context.catalog().topic(OFFSETS_TOPIC).map(|entry| entry.topic.id);
        let (offset_keys, data_keys): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| Some(key.topic) == offsets);
        // Markers for `__consumer_offsets` go through the group coordinator, which must apply or discard the
        // transaction's offset commits. The coordinator appends in order, so a resent marker cannot overtake one that
        // is already queued.
        let to_groups = join_all(offset_keys.into_iter().map(|key| async move {
            if self.context.monotonic() >= deadline {
                return (key, errors::from_append_error(&AppendError::Backpressure));
            }
            (key, self.groups.write_offsets_marker(key.index, marker).await)
        }));
        let (mut results, data_results) =
            join(to_groups, self.append_data_markers(marker, data_keys, deadline)).await;
        results.extend(data_results);
        results
    }

    /// Writes the marker to partitions of ordinary topics. Appends all markers before waiting for any, so that they
    /// share a journal commit.
    async fn append_data_markers(
        &self,
        marker: Marker,
        keys: Vec<PartitionKey>,
        deadline: Instant,
    ) -> MarkerResults {
        let (mut results, mut appended) = (MarkerResults::new(), Vec::new());
        for key in keys {
            let result = loop {
                if self.context.monotonic() >= deadline {
                    break Err(AppendError::Backpressure);
                }
                match self.shard.appender().end_transaction(self.context.now(), key, marker) {
                    Err(AppendError::Backpressure) => self.shard.wait_for_capacity().await,
                    other => break other,
                }
            };
            match result {
                Ok(at) => appended.push((key, at)),
                Err(error) => results.push((key, errors::from_append_error(&error))),
            }
        }
        for (key, at) in appended {
            let is_committed = self.shard.until_durable(at.ticket).await.is_ok()
                && self.shard.replica_log().until_committed(key, at.leader_epoch, at.end).await;
            let code = if is_committed { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
            results.push((key, code));
        }
        results
    }

    /// Asks another broker to write transaction markers to partitions that it leads.
    async fn write_remote_markers(
        self: &Rc<Self>,
        at: NodeId,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) -> MarkerResults {
        let build = move |request_id| RpcMessage::WriteMarkers { request_id, marker, keys };
        match self.peers.request(at, RPC_TIMEOUT, build).await {
            Some(RpcMessage::WriteMarkersResponse { results, .. }) => results,
            _ => MarkerResults::new(),
        }
    }

    pub(in crate::node) async fn handle_write_markers(
        self: Rc<Self>,
        from: PeerCore,
        request_id: u64,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) {
        let results = self.write_local_markers(marker, keys).await;
        self.peers
            .respond(from, RPC_TIMEOUT, RpcMessage::WriteMarkersResponse { request_id, results }.encode())
            .await;
    }
}
