//! Keeps a local replica in its current log directory, unless this broker process moves it.
//!
//! The metadata can name another directory if a quorum recovery has undone a move, or if the broker was restored from
//! a backup that predates a move. Following that metadata would replace the log with an empty one. The cores
//! therefore apply an image in which the replica keeps its directory, marked with [`UNCOMMITTED_DIRECTORY`], and the
//! broker commits that correction to the metadata. If the broker restarts before the commit, the checkpoints show
//! where the replica is.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use base::io::{Disk, FileName};
use base::{Bug, planted};
use cluster::controller::{is_quorum_recovery, spans_quorum_recovery, with_core_number};
use metadata::{Image, UNCOMMITTED_DIRECTORY};
use storage::shard::{checkpointed_backlog_cores, checkpointed_epochs};

use crate::node::context::process::Node;

/// Returns a copy of `new` that reverts each change of a local replica's log directory since `old`, unless this
/// process made the change.
pub(in crate::node) fn keep_hosted_replicas(node: &Node, old: &Image, new: &Image) -> Image {
    let mut kept = new.clone();
    let is_own_move =
        |id| id != 0 && id == node.latest_move.load(Ordering::Acquire) || planted(Bug::MoveWithoutIntent);
    for topic in new.topics_unlike(Some(old)) {
        let Some(previous) = old.topic_by_id(topic.id) else { continue };
        for ((key, after), before) in topic.keyed().zip(&previous.partitions) {
            let directory = node.directory_of(before);
            if directory != node.directory_of(after)
                && node.has_replica(before)
                && after.replicas.contains(&node.id)
                && !after.directory_entry(node.id).is_some_and(|entry| is_own_move(entry.move_id))
            {
                let mut state = after.clone();
                state.set_directory(node.id, directory, UNCOMMITTED_DIRECTORY);
                kept.override_partition(key, &state);
            }
        }
    }
    kept
}

/// Corrects `image` before journal recovery. If a quorum recovery has undone a replica's move, assigns the replica to
/// the log directory that actually stores it. `disks` has one entry per open log directory. The files of any replica
/// that this function misses are moved to `set-aside/`.
pub(in crate::node) async fn keep_stored_replicas<D: Disk>(node: &Node, image: &mut Image, disks: &[D]) {
    if disks.len() == 1 || !is_quorum_recovery(0, image.position().index) {
        return;
    }
    let mut stored = BTreeMap::new();
    for (dir, disk) in node.log_dirs.iter().filter(|dir| dir.cores > 0).zip(disks) {
        // Ignore unreadable checkpoints here, because journal recovery reports them.
        if let Ok(epochs) = checkpointed_epochs(disk).await {
            stored.insert(dir.id, (disk, epochs));
        }
    }

    let mut listings: BTreeMap<_, BTreeSet<FileName>> = BTreeMap::new();
    for (&directory, (_, epochs)) in &stored {
        for (&key, &epoch) in epochs {
            let Some(state) = image.partition(key).filter(|state| node.has_replica(state)) else { continue };
            let Some((assigned_disk, assigned)) = stored.get(&node.directory_of(state)) else { continue };
            if assigned.contains_key(&key) || !spans_quorum_recovery(epoch, state.leader_epoch) {
                continue;
            }

            // Check for the partition's directory too. After a completed move, it exists on the destination disk
            // before any checkpoint there lists the partition. It is empty if the replica has no segment.
            let names = match listings.entry((node.directory_of(state), key.topic)) {
                Entry::Occupied(listed) => listed.into_mut(),
                Entry::Vacant(unlisted) => {
                    let Ok(dirs) = assigned_disk.list(&FileName::topic_dir(key.topic)).await else {
                        continue;
                    };
                    unlisted.insert(dirs.into_iter().map(|dir| dir.name).collect())
                }
            };
            if !names.contains(&FileName::partition_dir(key)) {
                let mut state = state.clone();
                state.set_directory(node.id, directory, UNCOMMITTED_DIRECTORY);
                image.override_partition(key, &state);
            }
        }
    }
}

/// Corrects `image` so that each replica with a journal backlog belongs to the core that stores it, unless that core
/// no longer exists or the replica is assigned to another log directory.
pub(in crate::node) async fn keep_backlogs_on_their_cores<D: Disk>(
    node: &Node,
    image: &mut Image,
    disks: &[D],
) {
    for (dir, disk) in node.log_dirs.iter().filter(|dir| dir.cores > 0).zip(disks) {
        // Ignore unreadable checkpoints here, because journal recovery reports them.
        for (key, core) in checkpointed_backlog_cores(disk).await.unwrap_or_default() {
            let Some(state) = image.partition(key) else { continue };
            let is_elsewhere = state.replicas.contains(&node.id) && node.directory_of(state) != dir.id;
            if !is_elsewhere && core.0 < dir.cores && state.core_number(node.id).0 % dir.cores != core.0 {
                let state = with_core_number(state, node.id, core);
                image.override_partition(key, &state);
            }
        }
    }
}
