//! Bounds the memory used for producer state.
//!
//! A producer's state normally expires after `producer.id.expiration.ms` of inactivity, but short-lived producers can
//! exhaust memory long before that. An evicted producer may continue with any sequence number, as after an expiry, so
//! the retry of a batch from before the eviction would be a duplicate. A core that reaches its budget therefore takes
//! these steps in order, and never evicts a producer with an open transaction:
//!
//! 1. It evicts idle producers, whose last batch was committed [`IDLE_TIME`] ago. They have stopped retrying.
//! 2. If producers with only one batch, which is committed, fill more than an eighth of the budget, it evicts the
//!    oldest of them. A flood of one-time producers then displaces no others. Such a producer may still retry, so its
//!    partition keeps one bit for the batch until the producer is idle. The bits count against the budget.
//! 3. As a leader, it refuses the batches of unknown producers with a retriable error. As a follower, it exceeds the
//!    budget.
//!
//! Only a partition that exceeds the budget can reach [`PRODUCERS_MAX`](crate::log::producers::PRODUCERS_MAX)
//! producers. It then evicts the least recently active ones, which is logged as early unless they are idle.

use std::time::Duration;

use base::io::Disk;
use base::record::BatchHeader;
use base::{Instant, Offset};

use super::producer_budget::{ProducerBudget, ProducerTally};
use super::state::Partitions;
use crate::log::producers::{EVICTED_SHARE, Evictable, OPEN_MAX, PRODUCER_BYTES};
use crate::shard::context::counters::ShardStats;

/// The maximum number of open transactions across a core's partitions.
const OPEN_PER_CORE_MAX: usize = 128 * 1024;

/// How long after its last batch was committed a producer counts as idle. This is the Java producer's default
/// `delivery.timeout.ms`, after which it no longer retries a batch.
const IDLE_TIME: Duration = Duration::from_secs(120);

/// The interval at which the high watermarks are noted, and so the precision of [`IDLE_TIME`].
const WATERMARK_INTERVAL: Duration = Duration::from_secs(30);

/// The interval at which an eviction that freed too little is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Producers with one batch keep `1 / ONE_BATCH_SHARE` of the budget until they are idle. Every producer starts with
/// one batch, so a full core would otherwise evict a new producer as soon as that batch is committed.
const ONE_BATCH_SHARE: usize = 8;

impl<D: Disk> Partitions<D> {
    /// Sets the core's budget for producer state.
    pub(in crate::shard) fn set_producer_bytes(&mut self, bytes: usize) {
        let budget = &mut self.producer_budget;
        budget.producers_max = (bytes / PRODUCER_BYTES).max(1);
        budget.evict_from = budget.producers_max;
    }

    /// Counts the producers and transactions that the partition in `slot` has gained since `before`, and evicts
    /// producers if the budget is exceeded.
    pub(in crate::shard) fn track_producers(&mut self, slot: u32, before: ProducerTally) {
        let Some(table) = self.partitions[slot as usize].as_deref().map(|p| p.producers()) else { return };
        let (budget, after) = (&mut self.producer_budget, ProducerTally::of(table));
        budget.producers += after.producers.saturating_sub(before.producers);
        budget.open_transactions += after.open_transactions.saturating_sub(before.open_transactions);
        if after.evicted > before.evicted {
            let evicted = after.evicted - before.evicted;
            let were_idle = table.evicted_through() < budget.idle_below.get(slot as usize).copied();
            budget.evicted += evicted;
            budget.evicted_early += if were_idle { 0 } else { evicted };
        }
        if budget.producers > budget.evict_from {
            self.evict_producers();
        }
    }

    /// Returns whether a client's batch comes from a producer that is new to the partition and does not fit into the
    /// budget. Counts a refusal if so.
    pub(in crate::shard) fn exceeds_producer_budget(&mut self, slot: u32, header: &BatchHeader) -> bool {
        let is_full = |budget: &ProducerBudget| budget.producers >= budget.producers_max;
        if !is_full(&self.producer_budget) || header.producer_id() < 0 || header.attributes().is_control() {
            return false;
        }
        let partition = self.partitions[slot as usize].as_deref();
        if partition.is_none_or(|p| p.producers().get(header.producer_id()).is_some()) {
            return false;
        }
        if self.producer_budget.producers >= self.producer_budget.evict_from {
            self.evict_producers();
        }
        let is_refused = is_full(&self.producer_budget);
        self.producer_budget.refused += u64::from(is_refused);
        is_refused
    }

    fn recount_producers(&mut self) {
        self.producer_budget.producers = self.iter().map(|p| p.producers().charged_entries()).sum();
    }

    /// Evicts producers until a part of the budget is free, as far as the rules allow.
    fn evict_producers(&mut self) {
        self.recount_producers();
        let producers_max = self.producer_budget.producers_max;
        if self.producer_budget.producers < producers_max {
            return;
        }
        let slack = producers_max.div_ceil(EVICTED_SHARE);
        let target = producers_max - slack;
        let idle = self.producer_budget.idle_below.iter().copied().map(Evictable::IdleBelow).collect();
        self.evict_down_to(target, idle, 0);
        // The bits of evicted one-time producers use a part of the freed memory, so one pass may not be enough.
        let enough = producers_max - slack.div_ceil(2);
        while self.producer_budget.producers > enough {
            let committed = self.high_watermarks().into_iter().map(Evictable::OneBatchBelow).collect();
            if self.evict_down_to(target, committed, producers_max / ONE_BATCH_SHARE) == 0 {
                break;
            }
        }
        let budget = &mut self.producer_budget;
        budget.evict_from = if budget.producers > enough { budget.producers + slack } else { producers_max };
    }

    /// Evicts producers until `target` remain, and returns their number. `classes` selects the candidates by slot,
    /// of which `spared` are kept in any case. Every partition loses the same fraction of its candidates, because
    /// offsets do not order them across partitions.
    fn evict_down_to(&mut self, target: usize, classes: Vec<Evictable>, spared: usize) -> usize {
        let wanted = self.producer_budget.producers.saturating_sub(target);
        if wanted == 0 {
            return 0;
        }
        let mut candidates = Vec::new();
        for (partition, class) in self.partitions.iter_mut().zip(classes) {
            candidates.extend(partition.as_mut().map(|p| (p.producers().evictable(class), p, class)));
        }
        let total: usize = candidates.iter().map(|(count, ..)| count).sum();
        let wanted = wanted.min(total.saturating_sub(spared));
        let (mut seen, mut evicted) = (0, 0);
        for (count, partition, class) in candidates.into_iter().filter(|(count, ..)| *count > 0) {
            seen += count;
            evicted += partition.evict_producers(class, wanted * seen / total - evicted);
        }
        self.recount_producers();
        self.producer_budget.evicted += evicted as u64;
        evicted
    }

    fn high_watermarks(&self) -> Vec<Offset> {
        let slots = self.partitions.iter().map(Option::as_ref);
        slots.map(|p| p.map_or(Offset::ZERO, |p| p.offsets().high_watermark())).collect()
    }

    /// Notes which producers have become idle, and logs the latest evictions and refusals.
    pub(in crate::shard) fn age_producers(&mut self, now: Instant) {
        if now.since(self.producer_budget.aged_at) < RETRY_INTERVAL {
            return;
        }
        let noted_at = self.producer_budget.watermarks.back().map(|(at, _)| *at);
        if noted_at.is_none_or(|at| now.since(at) >= WATERMARK_INTERVAL) {
            self.recount_producers();
            let watermarks = self.high_watermarks();
            self.producer_budget.watermarks.push_back((now, watermarks));
        }
        while let Some((_, old)) =
            self.producer_budget.watermarks.pop_front_if(|(at, _)| now.since(*at) >= IDLE_TIME)
        {
            for (partition, &offset) in self.partitions.iter_mut().zip(&old) {
                if let Some(partition) = partition {
                    partition.forget_evicted_producers(offset);
                }
            }
            self.producer_budget.idle_below = old;
            self.recount_producers();
        }
        let budget = &mut self.producer_budget;
        (budget.aged_at, budget.evict_from) = (now, budget.producers_max);
        budget.log_changes(now);
    }

    /// Lowers the high watermarks noted for `slot` to its log end offset. A truncation frees offsets for new batches,
    /// whose producers would otherwise count as idle.
    pub(in crate::shard) fn lower_idle_marks(&mut self, slot: u32) {
        let Some(log_end) = self.partition(slot).map(|p| p.log_end()) else { return };
        let budget = &mut self.producer_budget;
        let noted = budget.watermarks.iter_mut().map(|(_, marks)| marks);
        for marks in noted.chain([&mut budget.idle_below]) {
            if let Some(mark) = marks.get_mut(slot as usize) {
                *mark = log_end.min(*mark);
            }
        }
    }

    pub(in crate::shard) fn fill_producer_stats(&self, stats: &mut ShardStats) {
        let budget = &self.producer_budget;
        stats.producer_bytes = (budget.producers * PRODUCER_BYTES) as u64;
        stats.producers_evicted = budget.evicted;
        stats.producers_evicted_early = budget.evicted_early;
        stats.producers_refused = budget.refused;
    }

    /// Whether a batch would open a transaction beyond the partition's or the core's limit.
    pub(in crate::shard) fn exceeds_open_transaction_limit(
        &mut self,
        slot: u32,
        header: &BatchHeader,
    ) -> bool {
        let partition = self.partitions[slot as usize].as_deref();
        let Some(producers) = partition.map(|p| p.producers()).filter(|p| p.begins(header)) else {
            return false;
        };
        if producers.open_len() >= OPEN_MAX {
            return true;
        }
        if self.producer_budget.open_transactions >= OPEN_PER_CORE_MAX {
            self.producer_budget.open_transactions =
                self.partitions.iter().flatten().map(|p| p.producers().open_len()).sum();
        }
        self.producer_budget.open_transactions >= OPEN_PER_CORE_MAX
    }
}
