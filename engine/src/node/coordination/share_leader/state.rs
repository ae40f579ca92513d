//! The share partitions that one core has loaded.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::Partition;
use metadata::config::ShareGroupConfig;
use storage::shard::{Isolation, PeekPosition, Shard};
use wire::ErrorCode;

use super::partition::LoadedPartition;
use crate::node::client::fetch::planner::charge::FetchCharge;
use crate::node::client::fetch::planner::state::FetchPlanner;
use crate::node::client::purgatory::state::Purgatory;
use crate::node::context::catalog::Catalog;
use crate::node::context::core_context::CoreContext;
use crate::node::coordination::dead_letters::writer::DeadLetterWriter;
use crate::node::coordination::share_state_client::client::ShareStateClient;
use crate::node::replication::replicas::state::ReplicaManager;
use crate::node::tiering::remote_reads::read::consumer_id;
use crate::node::tiering::remote_reads::state::RemoteReads;

type GroupPartitions = BTreeMap<PartitionKey, Rc<LoadedPartition>>;

/// Delivers the records of this core's partitions to share groups, and applies their acknowledgements.
pub(in crate::node) struct ShareLeader<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) purgatory: Rc<Purgatory<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) planner: Rc<FetchPlanner<R>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
    pub(super) store: Rc<ShareStateClient<R>>,
    pub(super) dead_letters: Rc<DeadLetterWriter<R>>,
    pub(super) groups: RefCell<BTreeMap<Arc<str>, GroupPartitions>>,
    /// The memory of the open share sessions that have fetched through this core, by session ID.
    pub(super) session_charges: RefCell<BTreeMap<u64, FetchCharge>>,
    /// The number of share partitions whose task is running.
    pub(super) task_count: Cell<usize>,
}

/// Looks up a partition by its topic ID.
pub(crate) fn find_partition(catalog: &Catalog, key: PartitionKey) -> Result<&Partition, ErrorCode> {
    let entry = catalog.topic_by_id(key.topic).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = usize::try_from(key.index).ok().and_then(|index| entry.topic.partitions.get(index));
    partition.ok_or(ErrorCode::UnknownTopicOrPartition)
}

pub(super) fn isolation(config: &ShareGroupConfig) -> Isolation {
    if config.read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

impl<R: Runtime> ShareLeader<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        purgatory: &Rc<Purgatory<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        planner: &Rc<FetchPlanner<R>>,
        store: &Rc<ShareStateClient<R>>,
        dead_letters: &Rc<DeadLetterWriter<R>>,
    ) -> Rc<Self> {
        context.register(ShareLeader {
            context: context.clone(),
            shard: shard.clone(),
            purgatory: purgatory.clone(),
            replicas: replicas.clone(),
            planner: planner.clone(),
            remote_reads: planner.remote_reads().clone(),
            store: store.clone(),
            dead_letters: dead_letters.clone(),
            groups: RefCell::default(),
            session_charges: RefCell::default(),
            task_count: Cell::new(0),
        })
    }

    /// Unloads the share partitions that this core no longer leads, and updates the settings of the others.
    pub(in crate::node) fn reconcile(&self) {
        let all: Vec<_> = self.groups.borrow().values().flat_map(BTreeMap::values).cloned().collect();
        for group in all.chunk_by(|a, b| a.group == b.group) {
            let config = Rc::new(self.context.catalog().share_config(&group[0].group));
            for partition in group {
                partition.config.replace(config.clone());
                if self.is_current(partition) {
                    self.publish_changes(partition)
                } else {
                    self.unload(partition)
                }
            }
        }
    }

    /// The epoch in which this core leads a partition.
    pub(super) fn leader_epoch(&self, key: PartitionKey) -> Result<LeaderEpoch, ErrorCode> {
        let catalog = self.context.catalog();
        let leads = self.replicas.leads(key, find_partition(&catalog, key)?) && !self.context.is_stopping();
        self.shard.table().leader_epoch(key).filter(|_| leads).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Returns whether the share partition is still loaded, and this core still leads it in the leader epoch in which
    /// it was loaded.
    pub(super) fn is_current(&self, partition: &LoadedPartition) -> bool {
        !partition.is_unloaded.get() && self.leader_epoch(partition.key) == Ok(partition.leader_epoch)
    }

    pub(super) fn find(&self, group: &str, key: PartitionKey) -> Option<Rc<LoadedPartition>> {
        self.groups.borrow().get(group)?.get(&key).cloned()
    }

    /// Stops serving a share partition, which invalidates its record locks. The partition's task makes a last attempt
    /// to store any changes.
    pub(super) fn unload(&self, partition: &LoadedPartition) {
        if partition.is_unloaded.replace(true) {
            return;
        }
        let mut groups = self.groups.borrow_mut();
        let partitions = groups.get_mut(&partition.group).expect("a loaded partition is listed");
        partitions.remove(&partition.key);
        if partitions.is_empty() {
            groups.remove(&partition.group);
        }
        partition.waiters.take().iter().for_each(|waiter| self.purgatory.wake_fetch(waiter.fetch));
        partition.changed.notify();
        partition.stored.notify();
    }

    /// Returns the offset from which records can be acquired now, if any. First discards the delivery state of
    /// records that were deleted from both tiers of the log.
    pub(super) fn next_offset(
        &self,
        partition: &LoadedPartition,
        config: &ShareGroupConfig,
    ) -> Option<Offset> {
        let bounds = self.shard.bounds(partition.key).ok()?;
        let mut records = partition.records.borrow_mut();
        if let Some(log_start) = self.remote_reads.tiers(partition.key, bounds.log_start).log_start() {
            records.advance_log_start(log_start);
        }
        let from = records.next_fetch_offset(config)?;
        let is_readable = from < bounds.end_for(isolation(config));
        (is_readable && !self.replicas.may_be_stale_leader(partition.key)).then_some(from)
    }

    /// An upper bound on the bytes that can be acquired now.
    pub(super) fn available_bytes(&self, partition: &LoadedPartition) -> u64 {
        let config = &partition.config();
        let Some(from) = self.next_offset(partition, config) else { return 0 };
        let position = PeekPosition {
            key: partition.key,
            from,
            last_epoch: LeaderEpoch(-1),
            isolation: isolation(config),
        };
        let consumer = consumer_id(&partition.group);
        // Report at least one byte, so that the fetch attempts a read. That read reports any error, and skips offsets
        // that have no batches. A load from the bucket wakes the share partition's task when it ends.
        let peeked =
            self.remote_reads.peek(consumer, position, |position| self.shard.reader().peek(position));
        peeked.map_or(1, |peeked| if peeked.is_loading { 0 } else { peeked.result.bytes.max(1) })
    }

    /// Wakes the next waiting fetch if records are available, and starts writing the state to the coordinator if
    /// needed. Call this after any change to a share partition.
    pub(super) fn publish_changes(&self, partition: &LoadedPartition) {
        let mut waiters = partition.waiters.borrow_mut();
        if waiters.can_wake()
            && let Some(fetch) = waiters.next(self.available_bytes(partition))
        {
            self.purgatory.wake_fetch(fetch);
        }
        if partition.needs_write() {
            partition.changed.notify();
        }
    }
}
