//! Whether a core is offline, and why.

use std::cell::{Cell, RefCell};

use base::io::DiskError;

/// Why a shard is offline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OfflineCause {
    /// Neither the active journal file nor a replacement can be written.
    Journal,
    /// The journal is full and checkpoints fail or, during shutdown, a new journal file cannot be prepared.
    Checkpoint,
    /// The file system is read-only.
    ReadOnly,
    /// The data directory is gone. This lasts until the broker restarts.
    Directory,
}

impl OfflineCause {
    fn bit(self) -> u8 {
        match self {
            OfflineCause::Journal => 1,
            OfflineCause::Checkpoint => 2,
            OfflineCause::ReadOnly => 4,
            OfflineCause::Directory => 8,
        }
    }
}

/// The set of active offline causes. No append is acknowledged while any is active.
#[derive(Default)]
pub(crate) struct OfflineState {
    causes: Cell<u8>,
    /// The most recent disk error.
    error: RefCell<Option<DiskError>>,
}

impl OfflineState {
    /// Whether any cause is active.
    pub(crate) fn is_offline(&self) -> bool {
        self.causes.get() != 0
    }

    /// Whether `cause` is active.
    pub(crate) fn has(&self, cause: OfflineCause) -> bool {
        self.causes.get() & cause.bit() != 0
    }

    /// Returns the most recent disk error if the core is offline.
    pub(crate) fn error(&self) -> Option<DiskError> {
        self.error.borrow().clone().filter(|_| self.is_offline())
    }

    /// Activates a cause and records its error. Returns true if it was not already active.
    pub(super) fn begin(&self, cause: OfflineCause, error: &DiskError) -> bool {
        self.error.replace(Some(error.clone()));
        let before = self.causes.replace(self.causes.get() | cause.bit());
        before & cause.bit() == 0
    }

    /// Clears a cause. Returns true if it was the last active one.
    pub(super) fn end(&self, cause: OfflineCause) -> bool {
        let before = self.causes.replace(self.causes.get() & !cause.bit());
        before == cause.bit()
    }
}
