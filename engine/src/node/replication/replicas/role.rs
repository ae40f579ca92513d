//! Makes this broker the leader or a follower of each of its partitions.

use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, LeaderEpoch, PartitionKey, TopicId, planted};
use cluster::replica::LeaderState;
use metadata::{Image, Partition};
use storage::partition::Role;

use super::state::ReplicaManager;
use crate::node::client::purgatory::produce::AckError;
use crate::node::context::catalog::TopicEntry;

impl<R: Runtime> ReplicaManager<R> {
    /// At startup, makes every replicated partition a follower whose records are hidden from consumers. If this broker
    /// becomes the leader, it restores the previous high watermark and advances it once the followers have responded.
    /// `may_have_lost_records` is set if recovery found journal corruption on this core.
    pub(in crate::node) fn init_replica_roles(&self, may_have_lost_records: bool) {
        self.may_have_lost_records.set(may_have_lost_records);
        let catalog = self.context.catalog();
        let has_peers = self.context.node.has_peers(catalog.image());
        for entry in catalog.topics() {
            for key in self.context.own_partitions(entry) {
                let state = &entry.topic.partitions[key.index as usize];
                if state.replicas.len() > 1
                    || self.is_held_offline(key)
                    || has_peers && self.shard.replica_log().is_quarantined(key)
                {
                    if !planted(Bug::ShowAllAfterRestart) {
                        self.shard.replica_log().reset_high_watermark(key);
                    }
                    self.shard.replica_log().set_role(key, Role::Follower, state.leader_epoch);
                    if let Some(unclean) = state.unclean_epoch {
                        self.shard.replica_log().discard_stored_high_watermark(key, unclean);
                    }
                } else if self.lags_remote_log(catalog.image(), key, state) {
                    self.suspend_leader(key, state.leader_epoch);
                }
            }
        }
    }

    /// Returns whether a replica must not lead because files are missing. This is false on a read-only broker, which
    /// serves the records that remain.
    fn is_held_offline(&self, key: PartitionKey) -> bool {
        !self.context.node.read_only && self.shard.replica_log().is_incomplete(key)
    }

    /// Whether this incarnation of the broker is registered and unfenced. Until then it leads no replicated partition.
    pub(super) fn is_registered(&self, image: &Image) -> bool {
        let session = image.session(self.context.node.id);
        session
            .is_some_and(|session| session.incarnation == self.context.node.incarnation && !session.is_fenced)
    }

    /// Makes the local replica the leader or a follower, as the metadata specifies.
    pub(in crate::node) fn apply_replica_role(
        self: &Rc<Self>,
        image: &Image,
        entry: &TopicEntry,
        key: PartitionKey,
    ) {
        let state = &entry.topic.partitions[key.index as usize];
        let epoch = state.leader_epoch;
        if self.is_retiring(key) {
            return;
        }
        if let Some(unclean) = state.unclean_epoch {
            self.shard.replica_log().discard_stored_high_watermark(key, unclean);
        }
        if self.is_held_offline(key) {
            return self.step_down(key, epoch);
        }
        let is_serving = !self.has_stepped_down(key, epoch);
        let awaits_log = || {
            self.awaits_remote_end(image, key, state) || self.awaits_deletion(image, key, state, is_serving)
        };
        if state.replicas.len() == 1 {
            if awaits_log() {
                return;
            }
            self.leaders.borrow_mut().remove(&key);
            let is_offline =
                self.shard.replica_log().is_quarantined(key) && self.shard.replica_log().follows(key, epoch);
            return self.shard.replica_log().set_role(
                key,
                if is_offline { Role::Follower } else { Role::SoleReplica },
                epoch,
            );
        }
        let is_replaced = self.context.node.successors.after(key, epoch).is_some();
        if !self.context.node.leads(state) || !self.is_registered(image) || is_replaced {
            if state.unclean_epoch > self.shard.table().leader_epoch(key) && !planted(Bug::KeepShown) {
                // An unclean election may have lost committed records, so the old high watermark must
                // not block truncation.
                self.shard.replica_log().reset_high_watermark(key);
            }
            self.shard.replica_log().set_role(key, Role::Follower, epoch);
            return self.stop_leading(key);
        }
        self.shard.replica_log().set_role(key, Role::Leader, epoch);
        if self.shard.table().leader_epoch(key) != Some(epoch) {
            // A newer leader has already contacted this replica, so the metadata is stale.
            return;
        }
        if awaits_log() {
            return;
        }
        let Some(ends) = self.shard.replica_log().replica_offsets(key) else { return };
        let now = self.context.monotonic();
        let others = state.replicas.iter().copied().filter(|&node| node != self.context.node.id);
        let followers = others.map(|node| (node, image.core_on(node, state)));
        {
            let mut leaders = self.leaders.borrow_mut();
            if leaders.get(&key).is_none_or(|leader| leader.epoch() != epoch) {
                if planted(Bug::ShowAllAsLeader) {
                    self.shard.replica_log().raise_high_watermark(key, ends.durable);
                }
                let followers = followers.clone();
                let known = (ends.durable, ends.high_watermark);
                let mut leader =
                    LeaderState::new((self.context.node.id, epoch), followers, known, ends.log_end, now);
                if state.unclean_epoch == Some(epoch) {
                    // A leader that resumes within its epoch may have appended records that still need replication.
                    let previous = LeaderEpoch(epoch.0 - 1);
                    let elected_end = self.shard.replica_log().common_end(key, previous, ends.log_end);
                    leader.mark_unclean_election(elected_end.unwrap_or(ends.log_start));
                }
                if let Some(previous) = leaders.get(&key) {
                    leader.inherit_leader_acks(previous);
                }
                leader.is_internal = entry.internal;
                leaders.insert(key, leader);
            }
            let leader = leaders.get_mut(&key).expect("the leader state exists or was just inserted");
            self.wake(key, leader, || now);
            leader.set_followers(followers, now);
            leader.set_incarnations(|node| image.incarnation(node));
            leader.limit_log_start(image.remote().generation(key.topic).map(|_| state.log_start));
            leader.set_has_elr(state.holds_high_watermark());
            let min_isr = usize::from(entry.settings.min_insync_replicas).min(state.replication_factor());
            leader.set_isr(&state.isr, min_isr, now);
        }
        if self.is_under_min_isr(key) {
            self.purgatory.fail_delayed_produces(key, AckError::NotEnoughReplicas);
        }
        self.drive_replication(key);
    }

    /// Applies the current metadata again, after a task has changed the replica's log or found its successor.
    pub(in crate::node) fn reapply_replica_role(self: &Rc<Self>, key: PartitionKey) {
        let catalog = self.context.catalog();
        if let Some(entry) = catalog.topic_by_id(key.topic)
            && catalog.image().partition(key).is_some_and(|state| self.context.owns(state))
            && !self.context.is_stopping()
        {
            self.apply_replica_role(catalog.image(), entry, key);
        }
    }

    /// Keeps an elected leader from serving a partition, and hides its log from consumers.
    pub(super) fn suspend_leader(&self, key: PartitionKey, epoch: LeaderEpoch) {
        self.shard.replica_log().set_role(key, Role::Follower, epoch);
        self.shard.replica_log().reset_high_watermark(key);
        self.stop_leading(key);
    }

    /// Drops the leader state and fails waiting produce requests when this broker stops leading or hosting a partition.
    pub(in crate::node) fn stop_leading(&self, key: PartitionKey) {
        self.leaders.borrow_mut().remove(&key);
        self.purgatory.fail_delayed_produces(key, AckError::NotLeader);
    }

    /// Flushes and checkpoints everything that was appended. Returns `false` if that fails, or if this core still
    /// treats one of `topics` as relaxed.
    pub(in crate::node) async fn flush_topics(self: Rc<Self>, topics: BTreeSet<TopicId>) -> bool {
        let catalog = self.context.catalog();
        topics.iter().filter_map(|id| catalog.topic_by_id(*id)).all(|entry| !entry.settings.is_relaxed())
            && self.shard.until_durable(self.shard.journal().last_ticket()).await.is_ok()
            && !self.context.is_stopping()
            && matches!(self.shard.checkpointer().checkpoint_both().await, Ok(true))
    }

    /// Returns this core's replicas that may have lost records, because of corruption or missing files.
    pub(in crate::node) fn incomplete_partitions(&self) -> Vec<PartitionKey> {
        let may_be_incomplete = |key: &PartitionKey| {
            self.may_have_lost_records.get()
                || self.shard.replica_log().is_quarantined(*key)
                || self.is_held_offline(*key)
        };
        let catalog = self.context.catalog();
        let own = catalog.topics().flat_map(|entry| self.context.own_partitions(entry));
        own.filter(may_be_incomplete).collect::<Vec<_>>()
    }

    pub(in crate::node) fn step_down(self: &Rc<Self>, key: PartitionKey, epoch: LeaderEpoch) {
        self.shard.replica_log().set_role(key, Role::Follower, epoch);
        self.stop_leading(key);
    }

    /// Takes a replica out of service while its files are being set aside. Returns false if they are already being
    /// set aside.
    pub(in crate::node) fn begin_retirement(self: &Rc<Self>, key: PartitionKey) -> bool {
        self.step_down(key, self.shard.table().leader_epoch(key).unwrap_or_default());
        self.retiring.borrow_mut().insert(key)
    }

    pub(in crate::node) fn end_retirement(&self, key: PartitionKey) {
        self.retiring.borrow_mut().remove(&key);
    }

    pub(in crate::node) fn is_retiring(&self, key: PartitionKey) -> bool {
        self.retiring.borrow().contains(&key)
    }

    /// Whether this core leads a partition: the metadata assigns it here, and the replica has not stepped down.
    pub(in crate::node) fn leads(&self, key: PartitionKey, state: &Partition) -> bool {
        self.context.node.leads(state)
            && self.context.node.core_of(state) == self.context.id
            && !self.has_stepped_down(key, state.leader_epoch)
    }

    /// Returns whether the local replica acts as a follower in `epoch`, even if the metadata names it as the leader.
    pub(in crate::node) fn has_stepped_down(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.shard.replica_log().follows(key, epoch)
    }

    /// Whether this core leads a partition and replicates it to followers.
    pub(in crate::node) fn leads_followers(&self, key: PartitionKey) -> bool {
        self.leaders.borrow().contains_key(&key)
    }
}
