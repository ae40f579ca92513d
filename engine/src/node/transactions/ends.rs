//! How a transaction ends in each partition that it wrote to: with a marker there, on whichever core or broker leads it. What was
//! decided is tried until each of them is safe, or another coordinator has the transaction.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use wire::ErrorCode;

use super::brokers::ANSWERED_WITHIN;
use crate::base::{Bug, CoreId, NodeId, PartitionKey, planted};
use crate::io::Runtime;
use crate::node::catalog::OFFSETS_TOPIC;
use crate::node::cluster::word::Marked;
use crate::node::coordinators::host::Host;
use crate::node::core::Core;
use crate::node::requests::errors;
use crate::shard::{AppendError, Marker};
use crate::txn::{Coordinator, Ending};

/// When partitions are tried again that could not take their marker. Their leader may be just being elected.
const AGAIN: Duration = Duration::from_millis(100);

/// For how long a marker waits for room. Whoever sent it sends it again: one that came behind that could end the next transaction of a
/// producer that keeps its epoch.
const ROOM_WITHIN: Duration = Duration::from_millis(ANSWERED_WITHIN.as_millis() as u64 / 2);

impl<R: Runtime> Core<R> {
    /// Ends a transaction everywhere, and tells its coordinator.
    pub(super) async fn end_everywhere(self: Rc<Self>, host: Rc<Host<Coordinator>>, ending: Ending) {
        let marker = Marker {
            producer_id: ending.producer.id,
            producer_epoch: ending.producer.epoch,
            coordinator_epoch: host.epoch.0,
            committed: ending.committed,
            transaction_version: ending.version,
        };
        let mut left = ending.partitions;
        if planted(Bug::MarkAllButOne) && left.len() > 1 {
            left.pop();
        }
        while !left.is_empty() {
            left = self.mark(marker, left).await;
            if host.has_ended() || self.is_stopping() {
                return;
            }
            if !left.is_empty() {
                self.runtime.sleep(AGAIN).await;
            }
        }
        host.step(|coordinator, out| {
            coordinator.ended(self.now(), &ending.transactional_id, ending.producer, out);
        });
    }

    /// Has each partition marked once; those that are to be tried again come back.
    async fn mark(self: &Rc<Self>, marker: Marker, partitions: Vec<(String, i32)>) -> Vec<(String, i32)> {
        let mut by_node: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
        let (mut names, mut left) = (BTreeMap::new(), Vec::new());
        {
            let catalog = self.catalog();
            for (topic, index) in partitions {
                // What is deleted has nothing open.
                let Some(entry) = catalog.topic(&topic) else { continue };
                let Some(state) = entry.topic.partitions.get(index as usize) else { continue };
                let Some(leader) = state.leader else {
                    left.push((topic, index));
                    continue;
                };
                let key = PartitionKey { topic: entry.topic.id, index };
                by_node.entry(leader).or_default().push(key);
                names.insert(key, topic);
            }
        }
        // Beside each other: one that is gone holds up its own partitions alone.
        let marked = join_all(by_node.into_iter().map(|(node, keys)| async move {
            let marked = match node == self.node.id {
                true => self.mark_here(marker, keys.clone()).await,
                false => self.mark_elsewhere(node, marker, keys.clone()).await,
            };
            (keys, marked)
        }));
        for (keys, marked) in marked.await {
            let marked: BTreeMap<PartitionKey, ErrorCode> = marked.into_iter().collect();
            for key in keys {
                // A later epoch of the producer there says that this end came before.
                let is_done =
                    matches!(marked.get(&key), Some(ErrorCode::None | ErrorCode::InvalidProducerEpoch));
                if !is_done && let Some(topic) = names.remove(&key) {
                    left.push((topic, key.index));
                }
            }
        }
        left
    }

    /// Marks partitions that this broker leads, and waits until the markers are safe.
    pub(crate) async fn mark_here(self: &Rc<Self>, marker: Marker, keys: Vec<PartitionKey>) -> Marked {
        let (mut by_core, mut marked): (BTreeMap<CoreId, Vec<PartitionKey>>, _) = Default::default();
        {
            let catalog = self.catalog();
            for key in keys {
                match catalog.image().partition(key) {
                    None => marked_as(&mut marked, key, ErrorCode::UnknownTopicOrPartition),
                    Some(state) if !self.node.leads(state) => {
                        marked_as(&mut marked, key, ErrorCode::NotLeaderOrFollower);
                    }
                    Some(state) => by_core.entry(self.node.core_of(state)).or_default().push(key),
                }
            }
        }
        for (at, keys) in by_core {
            let work = move |core: Rc<Core<R>>| async move { core.mark_own(marker, keys).await };
            marked.extend(self.call(at, work).await);
        }
        marked
    }

    /// Marks partitions of this core.
    async fn mark_own(self: &Rc<Self>, marker: Marker, keys: Vec<PartitionKey>) -> Marked {
        let offsets = self.catalog().topic(OFFSETS_TOPIC).map(|entry| entry.topic.id);
        let (mut marked, mut appended) = (Marked::new(), Vec::new());
        let give_up = self.monotonic().after(ROOM_WITHIN);
        for key in keys {
            if Some(key.topic) == offsets {
                // Its coordinator has to know when offsets count.
                let code = self.end_offsets(key.index, marker).await;
                marked_as(&mut marked, key, code);
                continue;
            }
            let result = loop {
                match self.shard.end_transaction(self.now(), key, marker) {
                    Err(AppendError::NoRoom) if self.monotonic() < give_up => self.shard.room().await,
                    other => break other,
                }
            };
            match result {
                Ok(at) => appended.push((key, at)),
                Err(error) => marked_as(&mut marked, key, errors::of_append(&error)),
            }
        }
        for (key, at) in appended {
            let is_safe = self.shard.until_durable(at.ticket).await.is_ok()
                && self.shard.until_committed(key, at.leader_epoch, at.end).await;
            let code = if is_safe { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower };
            marked_as(&mut marked, key, code);
        }
        marked
    }
}

fn marked_as(marked: &mut Marked, key: PartitionKey, code: ErrorCode) {
    marked.push((key, code));
}
