//! The memory that the record caches of all shards may use.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::io::{SLAB_BYTES, SpliceBudget};
use rustix::process::getpid;
use rustix::thread::sched_getaffinity;

use crate::cache_pacer::GrowthPacer;

/// Sockets may hold spliced slabs of 1/N of the caches' limit. Those that are evicted meanwhile take memory outside the
/// caches, and an automatic limit leaves as much memory spare as the caches take.
const SPLICED_SHARE: usize = 2;

/// The limit and the current size of a process's record caches.
///
/// The shards report their demand. Another thread sets the limit and each shard's part of it.
#[derive(Debug)]
pub struct CacheBudget {
    shares: Vec<Arc<CacheShare>>,
    /// The number of shares that have an owner.
    joined: AtomicUsize,
    limit: AtomicUsize,
    used: AtomicUsize,
    splices: Arc<SpliceBudget>,
    /// Only the suppliers take this lock, never a shard.
    pacer: Option<Mutex<GrowthPacer>>,
}

/// One shard's part of a [`CacheBudget`].
#[derive(Default, Debug)]
pub(crate) struct CacheShare {
    limit: AtomicUsize,
    needs: AtomicUsize,
    written: AtomicUsize,
}

impl CacheShare {
    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    pub(crate) fn report(&self, needs: usize, written: usize) {
        self.needs.store(needs, Relaxed);
        self.written.fetch_add(written, Relaxed);
    }
}

impl CacheBudget {
    /// Creates a budget of `limit` bytes for `shards` caches together.
    #[must_use]
    pub fn new(limit: usize, shards: usize) -> CacheBudget {
        let shares = (0..shards.max(1)).map(|_| Arc::default()).collect();
        let budget = CacheBudget {
            shares,
            joined: 0.into(),
            limit: limit.into(),
            used: 0.into(),
            splices: Arc::default(),
            pacer: None,
        };
        budget.set_limit(limit, std::iter::repeat(budget.equal_share()));
        budget
    }

    /// Limits the caches' growth to spare CPU capacity and a tenth of each shard's. `cpu_quota` is the cgroup's quota,
    /// in CPUs.
    #[must_use]
    pub fn with_paced_growth(self, cpu_quota: Option<f64>) -> CacheBudget {
        let cpus =
            sched_getaffinity(Some(getpid())).map_or(1, |cpus| cpus.count() as usize).min(self.shares.len());
        CacheBudget { pacer: Some(Mutex::new(GrowthPacer::new(cpus, cpu_quota))), ..self }
    }

    /// Charges the CPU time that a supplier has spent on growth, and returns when it may fill its next order.
    pub(crate) fn charge_growth(&self, cpu_time: Duration) -> Instant {
        let Some(pacer) = &self.pacer else { return Instant::now() };
        let mut pacer = pacer.lock().unwrap_or_else(PoisonError::into_inner);
        pacer.sample_load();
        pacer.charge(Instant::now(), cpu_time)
    }

    /// Returns whether a CPU of the process was mostly idle of late.
    pub(crate) fn has_spare_cpu(&self) -> bool {
        self.pacer.as_ref().is_some_and(|pacer| {
            let mut pacer = pacer.lock().unwrap_or_else(PoisonError::into_inner);
            pacer.sample_load();
            pacer.has_spare_cpu()
        })
    }

    /// Assigns a share to a shard.
    pub(crate) fn join(&self) -> Arc<CacheShare> {
        self.shares
            .get(self.joined.fetch_add(1, Relaxed))
            .expect("the budget has a share for each shard")
            .clone()
    }

    /// Returns the bytes that all caches together may use.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    pub(crate) fn equal_share(&self) -> usize {
        self.limit() / self.shares.len()
    }

    /// Returns the bytes that each shard needs, and those that it has written since the previous call.
    pub fn take_demands(&self) -> impl Iterator<Item = (usize, usize)> {
        self.shares.iter().map(|share| (share.needs.load(Relaxed), share.written.swap(0, Relaxed)))
    }

    /// Changes the limit and its `parts`, which are in the order of [`CacheBudget::take_demands`]. A cache that exceeds
    /// its new part shrinks at its next tick.
    pub fn set_limit(&self, bytes: usize, parts: impl IntoIterator<Item = usize>) {
        self.limit.store(bytes, Relaxed);
        self.splices.set_limit(bytes / SPLICED_SHARE / SLAB_BYTES);
        self.shares.iter().zip(parts).for_each(|(share, part)| share.limit.store(part, Relaxed));
    }

    /// Returns the account of the slabs that sockets hold.
    #[must_use]
    pub fn splices(&self) -> &Arc<SpliceBudget> {
        &self.splices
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
