//! Decides when a shard evicts or refuses producers, from the size of its producer state.

use base::{BudgetAccount, Instant, LogRateLimiter, SharedBudget};

use crate::journal::FRAME_BYTES_MAX;
use crate::log::producers::{PRODUCER_BYTES, ProducerTally, STORED_BYTES_MAX};
use crate::shard::context::counters::ShardStats;

/// The number of producers from which a leader refuses new ones. Every checkpoint contains all producer state.
const PRODUCERS_MAX: usize = 4_000_000;

const _: () =
    assert!(STORED_BYTES_MAX < FRAME_BYTES_MAX / 2, "a partition's state must fit into a journal frame");

/// The memory from which recovery evicts producers. It does not know the broker's memory, so it assumes little.
const RECOVERY_BYTES: usize = 4 << 20;

/// Resident producers may always use 1/N of the guaranteed memory, so that a full shard does not evict on every append.
const RESIDENT_SHARE: usize = 8;

/// A shard's resident producers may use the guaranteed memory or 1/N of the shared budget. Evicted entries leave holes
/// that the allocator cannot return, so a small broker must not fill its memory with resident entries first.
const RESIDENT_BUDGET_SHARE: usize = 16;

/// Followers may overdraw the shared budget by 1/N, because the memory of replicas never fills at the same moment.
const FOLLOWER_OVERDRAFT_SHARE: usize = 8;

/// A leader's known producers may overdraw it by less, so that the leader stops before its followers do.
const LEADER_OVERDRAFT_SHARE: usize = 16;

/// A follower guarantees a partition N times as many producers as a leader, whose shard may host fewer partitions.
const FOLLOWER_GUARANTEE_FACTOR: usize = 2;

/// Why a batch needs memory that no eviction would return.
#[derive(Clone, Copy, Debug)]
pub(super) enum EntryDemand {
    NewOnLeader,
    GrowthOnLeader,
    Replication,
}

/// A shard's budget for producer state.
#[derive(Debug)]
pub(super) struct ProducerBudget {
    memory: SharedBudget,
    account: BudgetAccount,
    /// The size of all partitions' tables. Expiry and the removal of a partition are noticed by recounting.
    total: ProducerTally,
    pub(super) recounted_at: Instant,
    pub(super) evicted: u64,
    pub(super) dropped: u64,
    pub(super) refused: u64,
    pub(super) guaranteed: u64,
    /// The values of `dropped` and `refused` that the log has reported.
    logged: (u64, u64),
    log_limiter: LogRateLimiter,
}

impl ProducerBudget {
    pub(super) fn new(memory: &SharedBudget, minimum: usize) -> ProducerBudget {
        ProducerBudget {
            memory: memory.clone(),
            account: memory.account(minimum),
            total: ProducerTally::default(),
            recounted_at: Instant(0),
            evicted: 0,
            dropped: 0,
            refused: 0,
            guaranteed: 0,
            logged: (0, 0),
            log_limiter: LogRateLimiter::default(),
        }
    }

    pub(super) fn for_recovery() -> ProducerBudget {
        ProducerBudget::new(&SharedBudget::default(), RECOVERY_BYTES)
    }

    pub(super) fn total(&self) -> ProducerTally {
        self.total
    }

    /// Records that some tables have changed from `before` to `after`, even if that overdraws the budget.
    pub(super) fn replace(&mut self, before: ProducerTally, after: ProducerTally) {
        self.total.replace(before, after);
        self.account.set(self.total.memory_bytes);
    }

    /// Returns whether capacity is short. Eviction is harmless, so it starts before any use of memory is refused.
    pub(super) fn is_short(&self) -> bool {
        self.total.memory_bytes + PRODUCER_BYTES > self.account.backpressure_limit()
            || self.total.producers >= PRODUCERS_MAX
    }

    pub(super) fn should_evict(&self) -> bool {
        let (resident, minimum) = (self.total.evictable * PRODUCER_BYTES, self.account.minimum());
        resident > minimum / RESIDENT_SHARE
            && (self.is_short() || resident > minimum.max(self.memory.size() / RESIDENT_BUDGET_SHARE))
    }

    pub(super) fn admits(&self, demand: EntryDemand) -> bool {
        let (needed, minimum) = (self.total.memory_bytes + PRODUCER_BYTES, self.account.minimum());
        let may_overdraw = |share: usize| {
            let size = self.memory.size();
            needed <= minimum || self.memory.lent().saturating_sub(size) <= minimum + size / share
        };
        match demand {
            EntryDemand::NewOnLeader => {
                needed <= self.account.limit() && self.total.producers < PRODUCERS_MAX
            }
            EntryDemand::GrowthOnLeader => may_overdraw(LEADER_OVERDRAFT_SHARE),
            EntryDemand::Replication => may_overdraw(FOLLOWER_OVERDRAFT_SHARE),
        }
    }

    /// Returns how many producers each of the shard's `partitions` may have, even if the budget admits none.
    ///
    /// The guarantee is not taken out of the shared budget, which memory pressure can shrink to what is already lent.
    /// It counts producers instead of bytes, because replicas evict at different times.
    pub(super) fn guarantee(&self, demand: EntryDemand, partitions: usize) -> usize {
        let on_leader = (self.account.minimum() / PRODUCER_BYTES).div_ceil(partitions.max(1));
        match demand {
            EntryDemand::NewOnLeader | EntryDemand::GrowthOnLeader => on_leader,
            EntryDemand::Replication => on_leader * FOLLOWER_GUARANTEE_FACTOR,
        }
    }

    pub(super) fn fill_stats(&self, stats: &mut ShardStats) {
        stats.producer_bytes = self.total.memory_bytes as u64;
        stats.producers_stored_percent = (self.total.producers * 100 / PRODUCERS_MAX) as u64;
        stats.producers_evicted = self.evicted;
        stats.producers_evicted_early = self.dropped;
        stats.producers_refused = self.refused;
        stats.producers_guaranteed = self.guaranteed;
    }

    /// Returns whether there are drops or refusals to log, and the rate limit allows it.
    pub(super) fn should_log(&mut self, now: Instant) -> bool {
        (self.dropped, self.refused) != self.logged && self.log_limiter.admit(now).is_some()
    }

    pub(super) fn log_changes(&mut self, largest_topics: &str) {
        let (dropped, refused) = (self.dropped - self.logged.0, self.refused - self.logged.1);
        self.logged = (self.dropped, self.refused);

        if dropped > 0 {
            tracing::warn!(
                dropped,
                largest_topics,
                "a replica had more producers than a leader accepts, and dropped the oldest; this is expected only \
                 while it copies a log that is older than producer.id.expiration.ms"
            );
        }
        if refused > 0 && self.total.memory_bytes + PRODUCER_BYTES > self.account.backpressure_limit() {
            tracing::warn!(
                refused,
                largest_topics,
                "refused producers for lack of memory; reuse producers, lower producer.id.expiration.ms, or give \
                 the broker more memory"
            );
        } else if refused > 0 {
            tracing::warn!(
                refused,
                largest_topics,
                "refused producers because a partition or shard cannot store more producer state; reuse producers, or \
                 lower producer.id.expiration.ms"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINIMUM: usize = 1 << 20;
    const SHARED: usize = 1 << 30;

    fn admitted(producers: usize, memory_bytes: usize) -> [bool; 3] {
        let mut budget = ProducerBudget::new(&SharedBudget::new(SHARED), MINIMUM);
        budget.replace(budget.total(), ProducerTally { producers, memory_bytes, ..ProducerTally::default() });
        [EntryDemand::NewOnLeader, EntryDemand::GrowthOnLeader, EntryDemand::Replication]
            .map(|d| budget.admits(d))
    }

    #[test]
    fn number_of_producers_stops_only_new_ones_on_a_leader() {
        assert_eq!(admitted(PRODUCERS_MAX - 1, 0), [true; 3]);
        assert_eq!(admitted(PRODUCERS_MAX, 0), [false, true, true]);
        assert_eq!(admitted(10 * PRODUCERS_MAX, 0), [false, true, true]);
    }

    #[test]
    fn partitions_divide_the_guarantee_and_each_gets_a_producer() {
        let budget = ProducerBudget::new(&SharedBudget::new(SHARED), 1_000 * PRODUCER_BYTES);
        let guarantees = [1, 10, 5_000].map(|count| budget.guarantee(EntryDemand::NewOnLeader, count));
        assert_eq!(guarantees, [1_000, 100, 1]);
    }

    #[test]
    fn leader_stops_overdrawing_before_a_follower() {
        assert_eq!(admitted(1, MINIMUM + SHARED), [false, true, true]);
        assert_eq!(admitted(1, SHARED + SHARED / 10), [false, false, true]);
        assert_eq!(admitted(1, SHARED + SHARED / 7), [false; 3]);
    }
}
