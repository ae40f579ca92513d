//! Bounds the producer state of a shard.
//!
//! A partition accepts any sequence number from an unknown producer, so forgetting a producer before
//! `producer.id.expiration.ms` could store its retry twice. No error code avoids that: after `UNKNOWN_PRODUCER_ID` or
//! `OUT_OF_ORDER_SEQUENCE_NUMBER`, a client may send the same records under a new epoch. A shard that is short of
//! memory therefore forgets nothing:
//!
//! 1. It evicts producers, which packs their entries. They remain in every checkpoint and `.snapshot`.
//! 2. As a leader, it refuses new producers with a retriable error. None of their batches is in the log.
//! 3. It overdraws the budget for known producers, and further as a follower. Finally it refuses every batch that would
//!    enlarge the state, until memory is free again.
//!
//! Steps 2 and 3 spare a partition that has few producers, so that one application cannot lock out the others. The log
//! does not record a producer's user, so the partition is the only holder on which all replicas agree.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Disk;
use base::record::BatchHeader;
use base::{Instant, SharedBudget};

use super::producer_budget::{EntryDemand, ProducerBudget};
use super::state::Partitions;
use crate::log::producers::{EVICTION_STEP, OPEN_MAX, ProducerTable, ProducerTally};
use crate::shard::context::counters::ShardStats;
use crate::shard::context::env::ShardEnv;

/// The maximum number of open transactions across a core's partitions.
const OPEN_PER_CORE_MAX: usize = 128 * 1024;

/// The intervals at which all partitions are recounted, normally and while capacity is short.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(30);
const RECOUNT_INTERVAL_WHEN_SHORT: Duration = Duration::from_secs(1);

/// The number of topics that a warning names.
const TOPICS_LOGGED: usize = 3;

impl<D: Disk> Partitions<D> {
    /// Charges the producer state beyond `minimum` to `memory` from now on.
    pub(in crate::shard) fn set_producer_budget(&mut self, memory: &SharedBudget, minimum: usize) {
        self.producer_budget = ProducerBudget::new(memory, minimum);
        self.recount_producers();
        self.evict_producers_if_short(0);
    }

    /// Returns an upper bound on the size of the producer state in a checkpoint.
    pub(in crate::shard) fn stored_producer_bytes(&self) -> usize {
        self.producer_budget.total().stored_bytes
    }

    /// Counts how the producer state of the partition in `slot` has changed since `before`, and evicts producers if
    /// capacity is short.
    pub(in crate::shard) fn track_producers(&mut self, slot: u32, before: ProducerTally) {
        let Some(partition) = self.partitions[slot as usize].as_deref_mut() else { return };
        let after = ProducerTally::of(partition.producers());
        if after != before {
            self.producer_budget.dropped += partition.take_dropped_producers();
            self.producer_budget.replace(before, after);
            self.evict_producers_if_short(slot as usize);
        }
    }

    /// Returns whether a batch needs more producer state than its partition or the shard can hold. Counts a refusal
    /// if so. For a batch of a segment copy, `copied` is the state that will replace the partition's.
    pub(in crate::shard) fn exceeds_producer_budget(
        &mut self,
        slot: u32,
        header: &BatchHeader,
        is_leader: bool,
        copied: Option<&ProducerTable>,
    ) -> bool {
        let (producer, slot) = (header.producer_id(), slot as usize);
        let Some(table) = self.partitions[slot].as_deref().map(|p| p.producers()) else { return false };
        if producer < 0 || header.attributes().is_control() {
            return false;
        }
        if is_leader && table.is_full_for(producer) {
            self.producer_budget.refused += 1;
            return true;
        }
        if table.is_resident(producer) {
            return false;
        }

        let demand = match table.get(producer) {
            Some(entry) if !entry.can_grow() => return false,
            _ if !is_leader => EntryDemand::Replication,
            Some(_) => EntryDemand::GrowthOnLeader,
            None => EntryDemand::NewOnLeader,
        };
        self.evict_producers_if_short(slot);
        !self.producer_budget.admits(demand) && self.exceeds_guarantee(slot, producer, demand, copied)
    }

    /// Returns whether a partition would have more producers than it is guaranteed, and counts the outcome.
    #[cold]
    fn exceeds_guarantee(
        &mut self,
        slot: usize,
        producer: i64,
        demand: EntryDemand,
        copied: Option<&ProducerTable>,
    ) -> bool {
        let Some(partition) = self.partitions[slot].as_deref() else { return false };
        let table = copied.unwrap_or_else(|| partition.producers());
        let producers = table.len() + usize::from(table.get(producer).is_none());
        let is_refused = producers > self.producer_budget.guarantee(demand, self.count());

        self.producer_budget.refused += u64::from(is_refused);
        self.producer_budget.guaranteed += u64::from(!is_refused);
        is_refused
    }

    /// Evicts about [`EVICTION_STEP`] producers, starting at the partition in `first_slot`. Any producers will do,
    /// because making one resident again costs less than finding the least recently used.
    fn evict_producers_if_short(&mut self, first_slot: usize) {
        if !self.producer_budget.should_evict() {
            return;
        }
        let mut evicted = 0;
        for slot in (first_slot..self.partitions.len()).chain(0..first_slot) {
            evicted += self.evict_producers_of(slot);
            if evicted >= EVICTION_STEP {
                return;
            }
        }
        // The total may include producers that no longer exist, which would cause this scan on every append.
        self.recount_producers();
    }

    fn evict_producers_of(&mut self, slot: usize) -> usize {
        let Some(partition) = self.partitions[slot].as_deref_mut() else { return 0 };
        let before = ProducerTally::of(partition.producers());
        let evicted = partition.evict_producers();
        self.producer_budget.replace(before, ProducerTally::of(partition.producers()));
        self.producer_budget.evicted += evicted as u64;
        evicted
    }

    fn recount_producers(&mut self) {
        let mut total = ProducerTally::default();
        self.iter().for_each(|p| total.replace(ProducerTally::default(), ProducerTally::of(p.producers())));
        self.producer_budget.replace(self.producer_budget.total(), total);
    }

    /// Returns memory that is no longer used or that other uses need, and logs the latest refusals.
    pub(in crate::shard) fn tick_producers(&mut self, now: Instant, env: &ShardEnv<D>) {
        if self.producer_budget.should_log(now) {
            let holders = self.iter().filter(|p| !p.producers().is_empty());
            let largest = largest_topics(holders.map(|p| (env.topic_name(p.key()), p.producers().len())));
            self.producer_budget.log_changes(&largest);
        }

        let budget = &mut self.producer_budget;
        let interval = if budget.is_short() { RECOUNT_INTERVAL_WHEN_SHORT } else { RECOUNT_INTERVAL };
        if now.since(budget.recounted_at) >= interval {
            budget.recounted_at = now;
            self.recount_producers();
        }
        self.evict_producers_if_short(0);
    }

    pub(in crate::shard) fn fill_producer_stats(&self, stats: &mut ShardStats) {
        self.producer_budget.fill_stats(stats);
        // A shard with little state has no partition near its limit, and needs no scan.
        if stats.producers_stored_percent == 0 {
            return;
        }
        let of_partitions = self.iter().map(|p| p.producers().stored_percent());
        stats.producers_stored_percent = of_partitions.fold(stats.producers_stored_percent, u64::max);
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
        if self.producer_budget.total().open_transactions >= OPEN_PER_CORE_MAX {
            self.recount_producers();
        }
        self.producer_budget.total().open_transactions >= OPEN_PER_CORE_MAX
    }
}

/// Lists the topics with the most producers, given each partition's topic and number of producers.
fn largest_topics(partitions: impl Iterator<Item = (Rc<str>, usize)>) -> String {
    let mut totals: BTreeMap<Rc<str>, usize> = BTreeMap::new();
    for (topic, producers) in partitions {
        *totals.entry(topic).or_default() += producers;
    }

    let mut totals: Vec<_> = totals.into_iter().collect();
    totals.sort_by_key(|(_, producers)| Reverse(*producers));
    let largest = totals.iter().take(TOPICS_LOGGED);
    largest.map(|(topic, producers)| format!("{topic} ({producers} entries)")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_the_topics_with_the_most_producers_over_all_partitions() {
        let partitions = [("wide", 40), ("idle", 1), ("deep", 70), ("wide", 40), ("small", 2)];
        let named = largest_topics(partitions.into_iter().map(|(topic, count)| (Rc::from(topic), count)));
        assert_eq!(named, "wide (80 entries), deep (70 entries), small (2 entries)");
    }
}
