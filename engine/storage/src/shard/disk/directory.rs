//! The state that the shards of one log directory share.

use std::sync::{Arc, Mutex, PoisonError};

use base::Instant;
use base::io::DiskSpace;

use super::remover::queue::RemovalQueue;
use super::space::turns::SpaceTurns;

/// Coordinates the shards of one log directory. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct SharedDirectory(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    removals: RemovalQueue,
    space_turns: SpaceTurns,
    /// The latest free-space check of any shard, and when it began.
    latest_space: Mutex<Option<(Instant, DiskSpace)>>,
}

impl SharedDirectory {
    pub(in crate::shard) fn removals(&self) -> &RemovalQueue {
        &self.0.removals
    }

    pub(in crate::shard) fn space_turns(&self) -> &SpaceTurns {
        &self.0.space_turns
    }

    pub(in crate::shard) fn latest_space(&self) -> Option<(Instant, DiskSpace)> {
        *self.0.latest_space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::shard) fn publish_space(&self, checked_at: Instant, space: DiskSpace) {
        *self.0.latest_space.lock().unwrap_or_else(PoisonError::into_inner) = Some((checked_at, space));
    }
}
