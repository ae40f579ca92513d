//! Divides the memory limit into a guaranteed minimum for each use, and a budget that all uses borrow from.
//!
//! Even if all of them are full, they leave an eighth of the limit for the program, the metadata and the partitions.
//! The minimums stop growing with the limit, so most of a large memory is shared.
//!
//! | Use | Minimum | But at most |
//! |---|---|---|
//! | Buffer pool, which does not borrow | 1/4 | 32 MiB per shard, or 64 MiB |
//! | Large requests | 1/8 | one of maximum size per shard |
//! | Receive buffers, and the same again for unsent responses | 1/16 | 32 MiB per shard |
//! | Records copied into responses | 1/32 | 128 MiB per shard |
//! | Producer state, and the same again for groups | 1/32 | 128 MiB per shard |
//! | Transactional IDs, and the same again for fetch state | 1/64 | 64 MiB per shard |
//! | Compaction keys | 1/64 | the setting |
//!
//! With tiered storage, uploads and remote reads first get 1/8 of the limit, up to 256 MiB per shard. The other uses
//! then divide a limit that is lower by that much.
//!
//! The pool and tiered storage cannot borrow, so they also get the part of each CPU that a slow disk left without a
//! shard. The fewer shards hold the same partitions, and a smaller pool would write them in smaller blocks.
//!
//! Only the pool is allocated at startup. The record cache has no minimum. It takes the memory that is not in use, and
//! returns it under pressure.

use std::fmt;

use base::SharedBudget;

use super::MIB;
use super::pressure::CacheSize;

/// The smallest usable buffer pool per shard.
const POOL_BYTES_MIN: u64 = 4 * MIB;

/// The floor for the request size limit, which is twice Kafka's default batch size limit.
const REQUEST_BYTES_MIN: u64 = 2 * MIB;

/// The most memory per shard that tiered storage gets by default. It holds several objects in flight, and the
/// read-ahead of several consumers.
const TIERING_BYTES_MAX: u64 = 256 * MIB;

/// With a small `memory.pool_bytes`, the copied records of a shard are limited to this multiple of its pool.
const COPIES_PER_POOL: u64 = 4;

/// The memory besides the pool that the automatic cache size never counts on. In a smaller container, a burst of
/// requests could use up the free memory faster than the cache can shrink.
const UNCACHED_BYTES: u64 = 192 * MIB;

/// The memory that a busy process may need outside all shares. It was about 55 MiB with 600 stalled clients.
const UNBUDGETED_BYTES: u64 = 64 * MIB;

/// Below this memory limit, the allocator returns freed pages to the system immediately. Cached free pages are not
/// covered by any budget, and reached 45 MiB of a 256 MiB limit under a load of large requests and responses.
const ROOMY_BYTES: u64 = 1024 * MIB;

/// The settings that affect the plan, in bytes for the whole broker. `None` selects the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemorySettings {
    /// `memory.pool_bytes`.
    pub pool_bytes: Option<u64>,
    /// `memory.cache_bytes`.
    pub cache_bytes: Option<u64>,
    /// `net.receive_bytes`.
    pub receive_bytes: Option<u64>,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub dedupe_bytes: u64,
    /// Whether the broker uses tiered storage.
    pub has_tiering: bool,
    /// `memory.tiering_bytes`.
    pub tiering_bytes: Option<u64>,
}

/// `memory.pool_bytes` is set to more than half of the memory limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "memory.pool_bytes is {} MiB, but the memory limit is {} MiB: set it to {} MiB at most, or raise the cgroup's \
     memory limit",
    .pool_bytes / MIB, .limit / MIB, .limit / 2 / MIB
)]
pub struct OversizedPool {
    pool_bytes: u64,
    limit: u64,
}

/// The broker's memory budgets, in bytes for all shards together. The size of each use is its guaranteed minimum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemoryPlan {
    /// The memory limit from which the plan was derived.
    pub limit: u64,
    /// The number of shards.
    pub shards: u64,
    /// The I/O buffer pools.
    pub pool: u64,
    /// The largest size of the record cache.
    pub cache: CacheSize,
    /// The budget that the uses borrow from beyond their minimums.
    pub shared: u64,
    /// Receive buffers. Unsent responses may use as much again.
    pub receive: u64,
    /// Whether a setting makes `receive` a limit.
    pub is_receive_fixed: bool,
    /// Requests that are too large for the receive buffers.
    pub large_requests: u64,
    /// Records that are copied into unsent responses.
    pub copies: u64,
    /// Whether a setting makes `copies` a limit.
    pub is_copy_fixed: bool,
    /// Waiting fetches and fetch sessions.
    pub fetches: u64,
    /// Compaction's key maps.
    pub compaction: u64,
    /// Groups, with their members and offsets.
    pub groups: u64,
    /// Transactional IDs.
    pub transactions: u64,
    /// The state of idempotent and transactional producers.
    pub producers: u64,
    /// Uploads to the bucket and reads from it. Zero without tiered storage.
    pub tiering: u64,
    /// The size limit of one request.
    pub request_bytes_max: u64,
    /// A message for each setting that had to be reduced.
    pub reductions: Vec<String>,
}

impl MemoryPlan {
    /// Divides `limit` bytes for a broker with this many shards, whose disks leave `spare_cpus` CPUs without one.
    ///
    /// # Errors
    /// See [`OversizedPool`].
    pub fn new(
        limit: u64,
        shards: u64,
        spare_cpus: u64,
        settings: MemorySettings,
    ) -> Result<MemoryPlan, OversizedPool> {
        if let Some(pool_bytes) = settings.pool_bytes.filter(|bytes| *bytes > limit / 2) {
            return Err(OversizedPool { pool_bytes, limit });
        }

        let mut reductions = Vec::new();
        let mut reduce = |name: &str, wanted: u64, most: u64| {
            if wanted > most {
                let (most, limit) = (most / MIB, limit / MIB);
                reductions
                    .push(format!("{name} is reduced to {most} MiB because the memory limit is {limit} MiB"));
            }
            wanted.min(most)
        };

        let cpus = shards + spare_cpus;
        let tiering = match settings.tiering_bytes {
            _ if !settings.has_tiering => 0,
            Some(bytes) => reduce("memory.tiering_bytes", bytes, limit / 2),
            None => (limit / 8).min(TIERING_BYTES_MAX * cpus),
        };
        // The other shares total seven eighths of this, so an eighth of the real limit still stays free.
        let rest = limit.saturating_sub(tiering.div_ceil(7) * 8);
        let pool = settings.pool_bytes.unwrap_or_else(|| {
            reduce("memory.pool_bytes", 32 * MIB * cpus.max(2), (rest / 4).max(POOL_BYTES_MIN * shards))
        });

        let large_per_shard = (rest / 8 / shards).max(REQUEST_BYTES_MIN);
        let request_bytes_max =
            reduce("socket.request.max.bytes", settings.request_bytes_max, large_per_shard);
        let minimum = |divisor: u64, mib_per_shard: u64| (rest / divisor).min(mib_per_shard * MIB * shards);
        let copies = minimum(32, 128);
        let fixed_copies =
            settings.pool_bytes.map(|pool| COPIES_PER_POOL * pool).filter(|bytes| *bytes < copies);
        let automatic_cache = CacheSize::Automatic(limit.saturating_sub(pool + tiering + UNCACHED_BYTES) / 2);

        let plan = MemoryPlan {
            limit,
            shards,
            pool,
            cache: settings.cache_bytes.map_or(automatic_cache, CacheSize::Configured),
            shared: 0,
            receive: settings.receive_bytes.unwrap_or(minimum(16, 32)),
            is_receive_fixed: settings.receive_bytes.is_some(),
            large_requests: request_bytes_max * shards,
            copies: fixed_copies.unwrap_or(copies),
            is_copy_fixed: fixed_copies.is_some(),
            fetches: minimum(64, 64),
            compaction: settings.dedupe_bytes.min(rest / 64),
            groups: minimum(32, 128),
            transactions: minimum(64, 64),
            producers: minimum(32, 128),
            tiering,
            request_bytes_max,
            reductions,
        };

        let guaranteed: u64 = plan.shares().iter().map(|(_, bytes)| bytes).sum();
        // Large explicit sizes are rarely in use, and must not confine the other uses to their minimums.
        Ok(MemoryPlan { shared: (limit / 8 * 7).saturating_sub(guaranteed).max(rest / 8), ..plan })
    }

    /// Creates the shared budget. If the free eighth is too small for the memory outside the shares, uses that can wait
    /// leave up to another eighth. Memory samples would react too late, because a burst takes its loans first.
    #[must_use]
    pub fn shared_budget(&self) -> SharedBudget {
        let eighth = self.limit / 8;
        let reserve = UNBUDGETED_BYTES.saturating_sub(eighth).min(eighth);

        // Large explicit sizes leave a small budget, and the reserve must not take all of it.
        SharedBudget::with_reserve(self.shared as usize, reserve.min(self.shared / 3 * 2) as usize)
    }

    /// Returns one shard's part of a budget.
    #[must_use]
    pub fn per_shard(&self, bytes: u64) -> usize {
        usize::try_from(bytes / self.shards).unwrap_or(usize::MAX)
    }

    /// Returns whether the allocator may keep freed pages for reuse.
    #[must_use]
    pub fn keeps_freed_pages(&self) -> bool {
        self.limit >= ROOMY_BYTES
    }

    /// Returns the name and minimum of each share other than the cache, as the log and the metrics show them. The last
    /// share is omitted without tiered storage.
    #[must_use]
    pub fn shares(&self) -> Vec<(&'static str, u64)> {
        let mut shares = vec![
            ("pool", self.pool),
            ("requests", self.receive + self.large_requests),
            ("responses", self.receive + self.copies),
            ("compaction", self.compaction),
            ("groups", self.groups),
            ("transactions", self.transactions),
            ("producers", self.producers),
            ("fetches", self.fetches),
        ];
        shares.extend((self.tiering > 0).then_some(("tiering", self.tiering)));
        shares
    }
}

impl fmt::Display for MemoryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "memory plan for a limit of {} MiB: ", self.limit / MIB)?;
        self.shares().iter().try_for_each(|(name, bytes)| write!(f, "{name} {}, ", bytes / MIB))?;
        write!(f, "{} MiB to borrow, ", self.shared / MIB)?;
        write!(f, "and up to {} MiB of unused memory for the cache", self.cache.bytes_max() / MIB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: MemorySettings = MemorySettings {
        pool_bytes: None,
        cache_bytes: None,
        receive_bytes: None,
        request_bytes_max: 100 * MIB,
        dedupe_bytes: 128 * MIB,
        has_tiering: false,
        tiering_bytes: None,
    };

    fn plan(limit_mib: u64, shards: u64) -> MemoryPlan {
        MemoryPlan::new(limit_mib * MIB, shards, 0, DEFAULTS).unwrap()
    }

    #[test]
    fn default_shares_leave_an_eighth_of_any_limit() {
        for limit_mib in [64, 100, 256, 511, 1024, 2048, 24 << 10, 1 << 20] {
            for shards in (1..=1024).take_while(|shards| shards * 16 <= limit_mib) {
                let plan = plan(limit_mib, shards);
                let total: u64 = plan.shares().iter().map(|(_, bytes)| bytes).sum();
                assert!(total + plan.shared <= plan.limit / 8 * 7, "{shards} shards, {plan}");
            }
        }
    }

    #[test]
    fn shares_follow_the_limit() {
        let mib = |plan: MemoryPlan| {
            [plan.pool, plan.cache.bytes_max(), plan.receive, plan.copies, plan.groups, plan.shared]
                .map(|bytes| bytes / MIB)
        };
        assert_eq!(mib(plan(256, 2)), [64, 0, 16, 8, 8, 60]);
        assert_eq!(mib(plan(2048, 2)), [64, 896, 64, 64, 64, 1112]);
        assert_eq!(mib(plan(24 << 10, 2)), [64, 12_160, 64, 256, 256, 19_960]);
        assert_eq!([1, 4].map(|shards| plan(24 << 10, shards).pool / MIB), [64, 128]);
    }

    #[test]
    fn shares_that_cannot_borrow_include_the_cpus_without_a_shard() {
        let settings = MemorySettings { has_tiering: true, ..DEFAULTS };
        let fixed_shares = |limit_mib: u64, shards, spare_cpus| {
            let plan = MemoryPlan::new(limit_mib * MIB, shards, spare_cpus, settings).unwrap();
            [plan.pool / MIB, plan.tiering / MIB]
        };

        for limit_mib in [2 << 10, 6 << 10, 192 << 10] {
            assert_eq!(fixed_shares(limit_mib, 4, 43), fixed_shares(limit_mib, 47, 0), "{limit_mib} MiB");
        }
    }

    #[test]
    fn a_small_broker_lends_less_to_requests_but_not_to_stored_state() {
        for (limit_mib, expected) in [(128, [14, 30]), (256, [28, 60]), (512, [138, 184])] {
            let account = plan(limit_mib, 2).shared_budget().account(0);
            assert_eq!([account.backpressure_limit(), account.limit()].map(|bytes| bytes >> 20), expected);
        }
    }

    #[test]
    fn requests_can_borrow_in_a_small_broker_with_a_large_pool() {
        let settings = MemorySettings { pool_bytes: Some(128 * MIB), ..DEFAULTS };
        let account = MemoryPlan::new(256 * MIB, 2, 0, settings).unwrap().shared_budget().account(0);
        assert_eq!([account.backpressure_limit(), account.limit()].map(|bytes| bytes >> 20), [10, 32]);
    }

    #[test]
    fn large_servers_keep_their_settings_and_share_half_of_their_memory() {
        for (shards, gib_per_shard) in [(16, 2), (16, 8), (48, 4), (96, 1), (96, 2), (96, 8)] {
            let plan = plan((shards * gib_per_shard) << 10, shards);
            assert!(plan.reductions.is_empty() && plan.shared > plan.limit / 2, "{plan}");
            assert_eq!([plan.pool, plan.receive], [32 * MIB * shards; 2]);
        }
    }

    #[test]
    fn tiered_storage_has_a_share_only_if_it_is_on() {
        let tiering_mib = |limit_mib: u64, shards, has_tiering, mib: Option<u64>| {
            let settings =
                MemorySettings { has_tiering, tiering_bytes: mib.map(|mib| mib * MIB), ..DEFAULTS };
            let plan = MemoryPlan::new(limit_mib * MIB, shards, 0, settings).unwrap();
            let total: u64 = plan.shares().iter().map(|(_, bytes)| bytes).sum();
            assert!(total <= plan.limit / 8 * 7, "{plan}");
            plan.shares().iter().find(|(name, _)| *name == "tiering").map(|(_, bytes)| bytes / MIB)
        };
        assert_eq!(tiering_mib(2048, 2, false, Some(64)), None);
        let defaults = [256, 2048, 24 << 10].map(|limit_mib| tiering_mib(limit_mib, 2, true, None));
        assert_eq!(defaults, [Some(32), Some(256), Some(512)]);
        assert_eq!(tiering_mib(2048, 2, true, Some(64)), Some(64));
        assert_eq!(tiering_mib(256, 2, true, Some(1024)), Some(128));
    }

    #[test]
    fn reduced_settings_are_reported() {
        assert_eq!(plan(24 << 10, 2).reductions, [""; 0]);
        let small = plan(256, 16);
        assert_eq!(small.reductions.len(), 2, "{:?}", small.reductions);
        assert_eq!((small.pool, small.compaction, small.request_bytes_max), (64 * MIB, 4 * MIB, 2 * MIB));
    }

    #[test]
    fn explicit_settings_are_kept() {
        let (pool_bytes, receive_bytes) = (Some(8 * MIB), Some(1024 * MIB));
        let settings = MemorySettings { pool_bytes, receive_bytes, cache_bytes: Some(0), ..DEFAULTS };
        let plan = MemoryPlan::new(2048 * MIB, 2, 0, settings).unwrap();
        assert_eq!((plan.pool, plan.receive, plan.copies), (8 * MIB, 1024 * MIB, 32 * MIB));
        assert!(plan.is_receive_fixed && plan.is_copy_fixed);
        assert_eq!(plan.cache, CacheSize::Configured(0));
        let oversized = MemorySettings { pool_bytes: Some(200 * MIB), ..DEFAULTS };
        let error = MemoryPlan::new(256 * MIB, 2, 0, oversized).unwrap_err().to_string();
        assert!(error.contains("128 MiB at most"), "{error}");
    }

    #[test]
    fn an_unknown_limit_does_not_overflow() {
        assert_eq!(MemoryPlan::new(u64::MAX, 2, 0, DEFAULTS).unwrap().pool, 64 * MIB);
    }
}
