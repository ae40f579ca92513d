//! The status of the data directory, shared by all cores and the admin endpoint.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether the data directory is lost or its file system is read-only.
#[derive(Debug, Default)]
pub struct DirectoryStatus {
    lost: OnceLock<String>,
    read_only: AtomicBool,
}

impl DirectoryStatus {
    /// The cause and remedy if the data directory is lost. This state lasts until the broker restarts.
    #[must_use]
    pub fn lost_reason(&self) -> Option<&str> {
        self.lost.get().map(String::as_str)
    }

    /// Marks the data directory as lost. Only the first reason is kept.
    pub fn mark_lost(&self, reason: String) {
        let _ = self.lost.set(reason);
    }

    /// Whether the file system is currently read-only.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::Relaxed)
    }

    /// Records whether the file system is read-only. Returns `true` if the read-only flag changed.
    pub fn set_read_only(&self, read_only: bool) -> bool {
        self.read_only.swap(read_only, Ordering::Relaxed) != read_only
    }
}
