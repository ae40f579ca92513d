//! The [`Health`] type, its state and its invariants.

use std::cell::Cell;
use std::rc::Rc;

use base::io::Disk;

use super::causes::OfflineState;
use crate::shard::context::env::ShardEnv;

/// Tracks whether the shard is online, offline after a disk failure, or shutting down.
pub struct Health<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) offline: OfflineState,
    /// Shutdown has begun and appends are rejected.
    pub(super) draining: Cell<bool>,
    /// Background tasks must exit.
    pub(super) closing: Cell<bool>,
}

impl<D: Disk> Health<D> {
    pub(in crate::shard) fn new(env: &Rc<ShardEnv<D>>) -> Rc<Self> {
        Rc::new(Health {
            env: Rc::clone(env),
            offline: OfflineState::default(),
            draining: Cell::new(false),
            closing: Cell::new(false),
        })
    }

    /// Whether background tasks should stop.
    pub(in crate::shard) fn is_stopping(&self) -> bool {
        self.closing.get() || self.draining.get()
    }

    /// Whether the shard is closing while its journal cannot be written.
    pub(in crate::shard) fn is_closing_offline(&self) -> bool {
        self.closing.get() && self.is_offline()
    }

    /// Returns whether the core is offline because its journal cannot be written.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.offline.is_offline()
    }

    /// Whether shutdown has begun, so that appends are rejected.
    pub(in crate::shard) fn is_draining(&self) -> bool {
        self.draining.get()
    }

    /// Whether background tasks must exit.
    pub(in crate::shard) fn is_closing(&self) -> bool {
        self.closing.get()
    }

    pub(in crate::shard) fn begin_draining(&self) {
        self.draining.set(true);
    }

    pub(in crate::shard) fn begin_closing(&self) {
        self.closing.set(true);
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        assert!(!self.is_offline() || self.offline.error().is_some(), "an offline shard must have an error");
        assert!(
            !self.closing.get() || self.draining.get() || self.has_lost_directory(),
            "a shard must drain before it closes"
        );
    }
}
