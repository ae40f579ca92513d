//! Applies a committed metadata image to the components of a core.

use std::rc::Rc;

use base::io::Runtime;
use base::{Bug, CoreId, PartitionKey, planted};
use metadata::Image;
use metadata::config::TopicSettings;

use super::context::catalog::TopicEntry;
use super::control::quorum::publisher::MetadataListener;
use super::core::Core;
use super::replication::keep_replicas::keep_hosted_replicas;

impl<R: Runtime> Core<R> {
    /// Applies a newer metadata image: creates new local partitions, updates settings and roles, drops partitions
    /// that moved to another core, and removes deleted partitions. The disk space of deleted partitions is reclaimed
    /// in the background.
    pub fn apply_image(self: &Rc<Self>, image: Image) {
        let old = self.catalog();
        if image.position() <= old.image().position() && old.image().cluster().is_some() {
            return;
        }
        let sessions_changed = !old.image().sessions().eq(image.sessions());
        let image = keep_hosted_replicas(&self.node, old.image(), &image);
        let new = Rc::new(old.with_image(image, &self.node));
        if new.broker() != old.broker() {
            (self.apply_settings)(new.broker());
        }

        let removed: Vec<_> =
            old.topics_changed_from(Some(&new)).filter(|t| new.topic_by_id(t.topic.id).is_none()).collect();
        self.groups.delete_topic_offsets(&removed.iter().map(|entry| entry.topic.name.as_str()).collect());
        for entry in removed {
            self.context.traffic.remove(entry.topic.id);
            entry.topic.keyed().for_each(|(key, _)| self.shard.host().forget_moved(key));
            for key in self.context.own_partitions(entry) {
                // A snapshot also lacks a topic if it comes from a quorum recovery or from another history, so
                // absence alone must not delete files.
                if !new.image().was_deleted(entry.topic.id) {
                    self.mover.retire_replica(key, old.image(), new.image());
                    continue;
                }
                self.mover.start_partition_deletion(key);
            }
        }

        for entry in new.topics_changed_from((!sessions_changed).then_some(&old)) {
            match old.topic_by_id(entry.topic.id) {
                None => {
                    if old.image().was_deleted(entry.topic.id) {
                        self.mover.note_restored(entry.topic.id);
                    }
                    self.context.own_partitions(entry).for_each(|key| self.mover.host_new_replica(entry, key))
                }
                Some(before) if Rc::ptr_eq(before, entry) && !sessions_changed => continue,
                Some(before) if Rc::ptr_eq(before, entry) => {}
                Some(before) => {
                    let old_partition_count = before.topic.partitions.len() as i32;
                    let owns = |entry: &TopicEntry, key: PartitionKey| {
                        self.node.core_of(&entry.topic.partitions[key.index as usize]) == self.id
                    };
                    let holds = |entry: &TopicEntry, key: PartitionKey| {
                        // Check that the partition still exists, because a quorum recovery can undo the creation of
                        // partitions.
                        entry
                            .topic
                            .partitions
                            .get(key.index as usize)
                            .is_some_and(|state| self.node.has_replica(state))
                    };
                    let removed = self.context.own_partitions(before).filter(|&key| !holds(entry, key));
                    removed.for_each(|key| self.mover.retire_replica(key, old.image(), new.image()));
                    let changes_directory = |key: PartitionKey| {
                        let [old, new] =
                            [before, entry].map(|entry| &entry.topic.partitions[key.index as usize]);
                        self.node.directory_of(old) != self.node.directory_of(new)
                    };
                    let moved = |key: &PartitionKey| holds(entry, *key) && !owns(entry, *key);
                    for key in self.context.own_partitions(before).filter(moved) {
                        // The bug that simulator tests plant here skips core 0, because metadata changes would
                        // otherwise never finish.
                        if self.id != CoreId(0) && planted(Bug::AnswerForMoved) {
                            return;
                        }
                        if changes_directory(key) {
                            self.mover.leave_directory(
                                key,
                                entry.topic.partitions[key.index as usize].leader_epoch,
                            );
                        } else {
                            self.mover.leave_core(key, &before.topic.partitions[key.index as usize]);
                        }
                    }
                    for key in self.context.own_partitions(entry) {
                        if key.index >= old_partition_count || !holds(before, key) {
                            self.mover.host_new_replica(entry, key);
                        } else if changes_directory(key) {
                            self.mover.host_partition(entry, key);
                        } else if before.settings != entry.settings || !owns(before, key) {
                            self.shard.update(key, TopicSettings::clone(&entry.settings));
                        }
                    }
                }
            }
            self.context
                .own_partitions(entry)
                .for_each(|key| self.replicas.apply_replica_role(new.image(), entry, key));
        }
        self.replicas.update_partition_counts(&old, &new);
        self.context.set_catalog(new);
        self.apply_revocations(old.image());
        self.replicas.forget_roll_holds();
        self.reconcile_coordinators();
        self.share.reconcile();
        self.tiering.reconcile();
        self.context.metadata_applied.notify();
    }

    /// Reconciles the group and transaction coordinators with the metadata.
    pub(crate) fn reconcile_coordinators(self: &Rc<Self>) {
        self.group_coordinators.reconcile();
        self.txn_coordinators.reconcile();
    }
}

impl<R: Runtime> MetadataListener for Core<R> {
    fn on_image(self: Rc<Self>, image: Image) {
        self.apply_image(image);
    }
}
