//! Tracks which slabs of cache memory the kernel may still refer to because they were spliced into sockets.
//!
//! The kernel never reports when it is done with a spliced page: a local receiver or a proxy can keep it long after the
//! acknowledgement. Safety therefore rests on the *mark* alone, which is never cleared. The [`SlabHold`]s are estimates,
//! and only limit how much memory sockets keep allocated.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicUsize};

use super::CacheUse;

/// The most unread bytes that the socket buffers of both ends are assumed to hold. Linux's default limits are 4 MiB for
/// sending and, in most versions, 6 MiB for receiving. A peer that has taken more than this is known to read.
pub const SOCKET_BUFFERS_BYTES: u64 = 10 * 1024 * 1024;

/// The pages of one slab, from its first buffer to its last. Other cores share them while they send those buffers.
#[derive(Debug)]
pub struct SlabPages {
    purpose: CacheUse,
    /// `None` if the slab is not worth splicing.
    budget: Option<Arc<SpliceBudget>>,
    is_spliced: AtomicBool,
    holds: AtomicUsize,
}

/// The number of slabs that the sockets of a process hold, and its limit.
#[derive(Default, Debug)]
pub struct SpliceBudget {
    held: AtomicUsize,
    limit: AtomicUsize,
}

/// One socket's claim on a slab. The slab counts against its budget once, however many sockets hold it.
#[derive(Debug)]
pub struct SlabHold(Arc<SlabPages>);

impl SlabPages {
    /// Describes unmarked pages, which may be spliced if they have a `budget`.
    #[must_use]
    pub fn new(purpose: CacheUse, budget: Option<Arc<SpliceBudget>>) -> Arc<SlabPages> {
        Arc::new(SlabPages {
            purpose,
            budget,
            is_spliced: AtomicBool::new(false),
            holds: AtomicUsize::new(0),
        })
    }

    /// Returns what the slab holds.
    #[must_use]
    pub fn purpose(&self) -> CacheUse {
        self.purpose
    }

    /// Returns the budget that limits splicing, or `None` if the pages must be copied.
    #[must_use]
    pub fn splice_budget(&self) -> Option<&SpliceBudget> {
        self.budget.as_deref()
    }

    /// Returns whether the kernel may refer to the pages. The result is final once the slab has no buffers, because a
    /// mark needs a borrowed buffer.
    #[must_use]
    pub fn is_spliced(&self) -> bool {
        self.is_spliced.load(Acquire)
    }

    /// Marks the pages as spliced. Returns false if they must be copied instead.
    pub(super) fn mark(&self) -> bool {
        let may_splice = self.budget.is_some();
        self.is_spliced.store(may_splice, Release);
        may_splice
    }

    /// Counts the slab as held by a socket until the result is dropped.
    #[must_use]
    pub fn hold(self: &Arc<Self>) -> SlabHold {
        if self.holds.fetch_add(1, Acquire) == 0
            && let Some(budget) = &self.budget
        {
            budget.held.fetch_add(1, Relaxed);
        }
        SlabHold(Arc::clone(self))
    }
}

impl SpliceBudget {
    /// Returns the number of slabs that sockets hold.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    /// Returns the number of slabs that sockets may hold.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Changes the limit, which affects only later sends.
    pub fn set_limit(&self, slabs: usize) {
        self.limit.store(slabs, Relaxed);
    }
}

impl SlabHold {
    /// Returns whether this is a hold on `slab`.
    #[must_use]
    pub fn is_on(&self, slab: &Arc<SlabPages>) -> bool {
        Arc::ptr_eq(&self.0, slab)
    }
}

impl Drop for SlabHold {
    fn drop(&mut self) {
        if self.0.holds.fetch_sub(1, AcqRel) == 1
            && let Some(budget) = &self.0.budget
        {
            budget.held.fetch_sub(1, Relaxed);
        }
    }
}
