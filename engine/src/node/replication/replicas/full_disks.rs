//! Keeps the high watermark moving when too few replicas have free disk space.
//!
//! Retention and uploads stop at the high watermark, and a transaction ends only once its marker is below it. If full
//! followers held it back, they would never get space again. Two rules therefore apply while fewer than
//! `min.insync.replicas` members of the ISR have space:
//!
//! - Followers use their reserved space for the records that the leader has already accepted.
//! - The leader rejects producers, even if its own disk has space, so that those records fit in that reserve.
//!
//! A follower that the high watermark does not need keeps its reserve, and [leaves the ISR](super::health).

use base::io::Runtime;
use base::{Bug, Instant, NodeId, PartitionKey, planted};
use cluster::replica::LeaderState;
use metadata::Partition;
use storage::shard::AppendPurpose;
use uuid::Uuid;

use super::state::ReplicaManager;
use crate::node::context::catalog::{Catalog, TopicEntry, internal_append_purpose};

impl<R: Runtime> ReplicaManager<R> {
    /// Marks a broker's log directory as full until the given time.
    pub(in crate::node) fn note_full(&self, node: NodeId, directory: Uuid, until: Instant) {
        if !self.is_full(node, directory) {
            self.check_idle_partitions_soon();
        }
        self.full_directories.borrow_mut().insert((node, directory), until);
        self.reports.full_probations.borrow_mut().entry((node, directory)).or_default();
    }

    /// Whether a broker's log directory is currently marked as full.
    pub(in crate::node) fn is_full(&self, node: NodeId, directory: Uuid) -> bool {
        let until = self.full_directories.borrow().get(&(node, directory)).copied();
        until.is_some_and(|until| self.context.monotonic() < until)
    }

    /// Whether this core leads the partition, and must reject producers because of its followers' full disks.
    pub(super) fn followers_lack_space(&self, key: PartitionKey, now: Instant) -> bool {
        if self.full_directories.borrow().values().all(|until| *until <= now) || !self.leads_followers(key) {
            return false;
        }
        let catalog = self.context.catalog();
        find_partition(&catalog, key).is_some_and(|(entry, state)| {
            let mut followers = state.replicas.iter().filter(|node| **node != self.context.node.id);
            // The shard checks the leader's own space.
            self.others_with_space(state) + 1 < entry.min_isr(state)
                && followers.any(|node| self.is_replica_full(*node, state))
        })
    }

    /// Whether a follower outside the ISR has no space for the partition. Sending it batches would only take the
    /// leader's bandwidth from the other followers.
    pub(super) fn would_refuse_for_space(
        &self,
        key: PartitionKey,
        leader: &LeaderState,
        node: NodeId,
    ) -> bool {
        let may_use_reserve = leader.is_internal || leader.is_under_min_isr() || leader.waits_for(node);
        if may_use_reserve || self.full_directories.borrow().is_empty() || planted(Bug::SendToFullFollower) {
            return false;
        }
        self.context.catalog().image().partition(key).is_some_and(|state| self.is_replica_full(node, state))
    }

    /// Passes the log ends of full followers to local retention, and reports a partition that waits for their space.
    pub(super) fn check_full_followers(&self, now: Instant) {
        let (catalog, leaders) = (self.context.catalog(), self.leaders.borrow());
        let ends = leaders.iter().filter_map(|(&key, leader)| {
            let state = catalog.image().partition(key)?;
            let full = leader.follower_ends().filter(|(node, _)| self.is_replica_full(*node, state));
            Some((key, full.map(|(_, end)| end).max()?))
        });
        self.shard.retention().set_full_follower_ends(ends.collect());
        let mut held = leaders
            .iter()
            .filter(|(key, leader)| leader.is_under_min_isr() && self.followers_lack_space(**key, now));
        if let Some((&key, _)) = held.next()
            && let Some(suppressed) = self.context.log_limiter.admit(now)
        {
            let other_partitions = held.count();
            tracing::warn!(
                topic = self.context.topic_name(key),
                partition = %key,
                other_partitions,
                suppressed,
                "records cannot be committed because they do not fit on the followers' disks; free space on those \
                 disks, reduce retention, or lower min.insync.replicas"
            );
        }
    }

    /// Returns which reserve of disk space this follower may use for the partition's records.
    pub(in crate::node) fn follower_append_purpose(&self, key: PartitionKey) -> AppendPurpose {
        let catalog = self.context.catalog();
        let Some((entry, state)) = find_partition(&catalog, key) else {
            return AppendPurpose::Produce;
        };
        if entry.internal {
            return internal_append_purpose(&entry.topic.name);
        }

        let is_spare =
            entry.route(&self.context.node, key.index).is_some_and(|route| route.has_min_isr_elsewhere);
        if is_spare && self.full_directories.borrow().is_empty() {
            return AppendPurpose::Produce;
        }

        // A follower outside the ISR may be far behind, so the ISR's members use their reserves first.
        let is_in_sync = state.isr.contains(&self.context.node.id);
        let others = if is_in_sync { self.others_with_space(state) } else { state.isr.len() };
        if others < entry.min_isr(state) { AppendPurpose::RequiredReplica } else { AppendPurpose::Produce }
    }

    /// The number of other brokers in the ISR that have space for the partition.
    fn others_with_space(&self, state: &Partition) -> usize {
        let others = state.isr.iter().filter(|node| **node != self.context.node.id);
        let has_reports = !self.full_directories.borrow().is_empty();
        others.filter(|node| !has_reports || !self.is_replica_full(**node, state)).count()
    }

    pub(super) fn is_replica_full(&self, node: NodeId, state: &Partition) -> bool {
        self.is_full(node, state.directory_on(node, &[]))
    }
}

#[inline]
fn find_partition(catalog: &Catalog, key: PartitionKey) -> Option<(&TopicEntry, &Partition)> {
    let entry: &TopicEntry = catalog.topic_by_id(key.topic)?;
    Some((entry, entry.topic.partitions.get(usize::try_from(key.index).ok()?)?))
}
