//! Keeps a hosted replica in its log directory unless this process moves it.
//!
//! The metadata can name another directory after a quorum recovery has undone a move, or after the broker was restored
//! from before one. Following it would replace the log with an empty one. The cores therefore apply an image in which
//! the replica has stayed, marked with [`UNCOMMITTED_DIRECTORY`], and the broker commits that correction.

use std::sync::atomic::Ordering;

use super::process::Node;
use crate::base::{Bug, planted};
use crate::metadata::{Image, UNCOMMITTED_DIRECTORY};

/// Returns `new` without the directory changes since `old` that this process did not make.
pub(super) fn keep_hosted_replicas(node: &Node, old: &Image, new: &Image) -> Image {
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
