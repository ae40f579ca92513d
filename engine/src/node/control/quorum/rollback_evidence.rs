//! Evidence that the data directory of this broker or of a peer was rolled back to an older copy.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use base::Signal;
use base::io::{Disk, DiskError};
use metadata::{MetadataProgress, ProgressFile, StartHistory};
use uuid::Uuid;

use crate::node::context::sync::local_lock::LocalLock;

/// The metadata progress reported by peers, and the rollbacks that it has revealed. It lives on core 0.
#[derive(Default)]
pub(in crate::node) struct RollbackEvidence {
    /// The highest metadata index that each earlier incarnation of this broker is known to have stored.
    reported: RefCell<BTreeMap<Uuid, u64>>,
    file: RefCell<ProgressFile>,
    is_dirty: Cell<bool>,
    changed: Signal,
    writing: LocalLock,
}

impl RollbackEvidence {
    /// Initializes the stored progress reports from the `meta/progress` file that was read at startup.
    pub(super) fn load(&self, file: ProgressFile) {
        self.file.replace(file);
    }

    /// Checks the metadata progress that a peer has stored for this broker. Returns whether it is new proof that this
    /// broker's data directory was rolled back.
    pub(super) fn check(&self, starts: &StartHistory, seen: MetadataProgress) -> bool {
        let known = self.reported_index(seen.incarnation);
        self.reported.borrow_mut().insert(seen.incarnation, known.max(seen.index));
        starts.log_end(seen.incarnation).is_some_and(|end| (known..seen.index).contains(&end))
    }

    pub(super) fn reported_index(&self, incarnation: Uuid) -> u64 {
        self.reported.borrow().get(&incarnation).copied().unwrap_or(0)
    }

    /// Returns whether the data directory lacks some or all of the metadata that this broker's `registered`
    /// incarnation wrote.
    pub(super) fn is_rolled_back(&self, starts: &StartHistory, registered: Option<Uuid>) -> bool {
        registered.is_some_and(|id| starts.log_end(id) < Some(self.reported_index(id)))
    }

    /// Changes the in-memory copy of `meta/progress`.
    pub(super) fn update(&self, change: impl FnOnce(&mut ProgressFile)) {
        change(&mut self.file.borrow_mut());
        self.is_dirty.set(true);
        self.changed.notify();
    }

    /// Waits until `meta/progress` has changes that are not on disk yet.
    pub(super) async fn until_dirty(&self) {
        while !self.is_dirty.get() {
            self.changed.wait().await;
        }
    }

    /// Makes all earlier updates durable.
    pub(super) async fn flush<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        let _writing = self.writing.lock().await;
        if !self.is_dirty.replace(false) {
            return Ok(());
        }
        let file = self.file.borrow().clone();
        file.write(disk).await.inspect_err(|_| self.is_dirty.set(true))
    }
}
