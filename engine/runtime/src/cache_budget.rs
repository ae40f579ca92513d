//! The memory that the record caches of all shards may use.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The limit and the current size of a process's record caches.
///
/// The memory plan sets the limit, and lowers it under memory pressure. Each shard's cache follows its equal share.
#[derive(Debug)]
pub struct CacheBudget {
    shards: usize,
    limit: AtomicUsize,
    used: AtomicUsize,
}

impl CacheBudget {
    /// Creates a budget of `limit` bytes for `shards` caches together.
    #[must_use]
    pub fn new(limit: usize, shards: usize) -> CacheBudget {
        CacheBudget { shards: shards.max(1), limit: AtomicUsize::new(limit), used: AtomicUsize::new(0) }
    }

    /// Returns the bytes that all caches together may use.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Returns the bytes that one shard's cache may use.
    #[must_use]
    pub fn limit_per_shard(&self) -> usize {
        self.limit() / self.shards
    }

    /// Changes the limit. A cache that exceeds its new share shrinks at its next tick.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    /// Returns the resident memory of all caches, in bytes.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Records that a cache took `bytes` from the system.
    pub fn record_growth(&self, bytes: usize) {
        self.used.fetch_add(bytes, Relaxed);
    }

    /// Records that a cache returned `bytes` to the system.
    pub fn record_release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
    }
}
