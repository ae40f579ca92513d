//! Divides the memory limit between the broker's budgets.
//!
//! Every budget first gets a base share. Even if all of them are full, the base shares leave an eighth of the limit
//! for the program, the metadata and the partitions. Some base shares stop growing with the limit, and the memory
//! that this frees is divided between the budgets that more clients need.
//!
//! | Budget | Base share | Part of the freed memory |
//! |---|---|---|
//! | Buffer pool | 1/4, up to 32 MiB per shard or 64 MiB | |
//! | Compaction keys | 1/8, up to the setting | |
//! | Large requests | 1/8, up to four of maximum size per shard | |
//! | Receive buffers, and the same again for unsent responses | 1/16, up to 8 MiB per shard or 16 MiB | 1/4 |
//! | Records copied into responses | 1/16 | 1/8 |
//! | Producer state | 1/16 | 1/8 |
//! | Groups | 3/32 | 3/16 |
//! | Transactional IDs | 1/32 | 1/16 |
//!
//! With tiered storage, uploads and remote reads first get 1/8 of the limit, up to 256 MiB per shard. The other budgets
//! then divide a limit that is lower by that much.
//!
//! Only the pool is allocated at startup, and the other budgets are rarely full. The record cache therefore has no
//! share of its own. It borrows the memory that is not in use, and returns it under pressure.

use std::fmt;

use storage::log::producers::{PRODUCER_BYTES, PRODUCERS_MAX};

use super::MIB;
use super::pressure::CacheSize;

/// The smallest usable buffer pool per shard.
const POOL_BYTES_MIN: u64 = 4 * MIB;

/// The floor for the request size limit, which is twice Kafka's default batch size limit.
const REQUEST_BYTES_MIN: u64 = 2 * MIB;

/// The number of maximum-size requests that a shard can receive concurrently, if the memory limit allows.
const REQUESTS_AT_ONCE: u64 = 4;

/// The most memory per shard for receive buffers, and for copied records. It holds 200 requests or responses of
/// Kafka's default batch size limit.
const NETWORK_BYTES_MAX: u64 = 256 * MIB;

/// The most producer state per shard. Every checkpoint encodes all of it, and an eviction scans it.
const PRODUCER_BYTES_MAX: u64 = 128 * MIB;

// A leader must refuse new producers before a partition's own limit evicts active ones.
const _: () = assert!(PRODUCER_BYTES_MAX < (PRODUCERS_MAX * PRODUCER_BYTES) as u64);

/// The most memory per shard that tiered storage gets by default. It holds several objects in flight, and the
/// read-ahead of several consumers.
const TIERING_BYTES_MAX: u64 = 256 * MIB;

/// With `memory.pool_bytes` set, the copied records of a shard are limited to this multiple of its pool.
const COPIES_PER_POOL: u64 = 4;

/// The memory besides the pool that the automatic cache size never counts on. In a smaller container, a burst of
/// requests could use up the free memory faster than the cache can shrink.
const UNCACHED_BYTES: u64 = 192 * MIB;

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

/// The broker's memory budgets, in bytes for all shards together.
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
    /// Receive buffers. Unsent responses may use as much again.
    pub receive: u64,
    /// Requests that are too large for the receive buffers.
    pub large_requests: u64,
    /// Records that are copied into unsent responses.
    pub copies: u64,
    /// Compaction's key maps, at the size that is configured at startup.
    pub compaction: u64,
    /// The most that compaction's key maps may use if their dynamic setting is raised.
    pub compaction_max: u64,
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
    /// Divides `limit` bytes for a broker with this many shards.
    ///
    /// # Errors
    /// See [`OversizedPool`].
    pub fn new(limit: u64, shards: u64, settings: MemorySettings) -> Result<MemoryPlan, OversizedPool> {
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
        let tiering = match settings.tiering_bytes {
            _ if !settings.has_tiering => 0,
            Some(bytes) => reduce("memory.tiering_bytes", bytes, limit / 2),
            None => (limit / 8).min(TIERING_BYTES_MAX * shards),
        };
        // The other shares total seven eighths of this, so an eighth of the real limit still stays free.
        let rest = limit.saturating_sub(tiering.div_ceil(7) * 8);
        let pool = settings.pool_bytes.unwrap_or_else(|| {
            reduce("memory.pool_bytes", 32 * MIB * shards.max(2), (rest / 4).max(POOL_BYTES_MIN * shards))
        });
        let compaction = reduce("log.cleaner.dedupe.buffer.size", settings.dedupe_bytes, rest / 8);
        let large_per_shard = (rest / 8 / shards).max(REQUEST_BYTES_MIN);
        let request_bytes_max =
            reduce("socket.request.max.bytes", settings.request_bytes_max, large_per_shard);
        let large_requests = large_per_shard.min(REQUESTS_AT_ONCE * request_bytes_max) * shards;
        let receive = settings.receive_bytes.unwrap_or((8 * MIB * shards.max(2)).min(rest / 16));
        let (copies, producers, groups, transactions) = (rest / 16, rest / 16, rest / 32 * 3, rest / 32);

        let base =
            pool + compaction + large_requests + 2 * receive + copies + producers + groups + transactions;
        let freed = (rest / 8 * 7).saturating_sub(base);
        let network_max = NETWORK_BYTES_MAX * shards;
        let copies_max =
            settings.pool_bytes.map_or(network_max, |pool| network_max.min(COPIES_PER_POOL * pool));
        let automatic_cache = CacheSize::Automatic(limit.saturating_sub(pool + tiering + UNCACHED_BYTES) / 2);
        Ok(MemoryPlan {
            limit,
            shards,
            pool,
            cache: settings.cache_bytes.map_or(automatic_cache, CacheSize::Configured),
            receive: settings.receive_bytes.unwrap_or((receive + freed / 4).min(network_max)),
            large_requests,
            copies: (copies + freed / 8).min(copies_max),
            compaction,
            compaction_max: rest / 8,
            groups: groups + freed / 16 * 3,
            transactions: transactions + freed / 16,
            producers: (producers + freed / 8).min(PRODUCER_BYTES_MAX * shards),
            tiering,
            request_bytes_max,
            reductions,
        })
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

    /// Returns the name and size of each share other than the cache, as the log and the metrics show them. The last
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
        ];
        shares.extend((self.tiering > 0).then_some(("tiering", self.tiering)));
        shares
    }
}

impl fmt::Display for MemoryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "memory plan for a limit of {} MiB: ", self.limit / MIB)?;
        self.shares().iter().try_for_each(|(name, bytes)| write!(f, "{name} {}, ", bytes / MIB))?;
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
        MemoryPlan::new(limit_mib * MIB, shards, DEFAULTS).unwrap()
    }

    #[test]
    fn default_shares_leave_an_eighth_of_any_limit() {
        for limit_mib in [64, 100, 256, 511, 1024, 2048, 24 << 10, 1 << 20] {
            for shards in (1..=1024).take_while(|shards| shards * 16 <= limit_mib) {
                let plan = plan(limit_mib, shards);
                let total: u64 = plan.shares().iter().map(|(_, bytes)| bytes).sum();
                assert!(total <= plan.limit / 8 * 7, "{shards} shards, {plan}");
            }
        }
    }

    #[test]
    fn shares_follow_the_limit() {
        let mib = |plan: MemoryPlan| {
            [plan.pool, plan.cache.bytes_max(), plan.receive, plan.copies, plan.groups, plan.producers]
                .map(|bytes| bytes / MIB)
        };
        assert_eq!(mib(plan(256, 2)), [64, 0, 16, 16, 24, 16]);
        assert_eq!(mib(plan(2048, 2)), [64, 896, 216, 228, 342, 228]);
        assert_eq!(mib(plan(24 << 10, 2))[..4], [64, 12_160, 512, 512]);
        assert_eq!([1, 4].map(|shards| plan(24 << 10, shards).pool / MIB), [64, 128]);
    }

    #[test]
    fn tiered_storage_has_a_share_only_if_it_is_on() {
        let tiering_mib = |limit_mib: u64, shards, has_tiering, mib: Option<u64>| {
            let settings =
                MemorySettings { has_tiering, tiering_bytes: mib.map(|mib| mib * MIB), ..DEFAULTS };
            let plan = MemoryPlan::new(limit_mib * MIB, shards, settings).unwrap();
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
        assert_eq!(small.reductions.len(), 3, "{:?}", small.reductions);
        assert_eq!((small.pool, small.compaction, small.request_bytes_max), (64 * MIB, 32 * MIB, 2 * MIB));
    }

    #[test]
    fn explicit_settings_are_kept() {
        let (pool_bytes, receive_bytes) = (Some(8 * MIB), Some(1024 * MIB));
        let settings = MemorySettings { pool_bytes, receive_bytes, cache_bytes: Some(0), ..DEFAULTS };
        let plan = MemoryPlan::new(2048 * MIB, 2, settings).unwrap();
        assert_eq!((plan.pool, plan.receive, plan.copies), (8 * MIB, 1024 * MIB, 32 * MIB));
        assert_eq!(plan.cache, CacheSize::Configured(0));
        let oversized = MemorySettings { pool_bytes: Some(200 * MIB), ..DEFAULTS };
        let error = MemoryPlan::new(256 * MIB, 2, oversized).unwrap_err().to_string();
        assert!(error.contains("128 MiB at most"), "{error}");
    }

    #[test]
    fn an_unknown_limit_does_not_overflow() {
        assert_eq!(MemoryPlan::new(u64::MAX, 2, DEFAULTS).unwrap().pool, 64 * MIB);
    }
}
