//! [`WatchLists`] holds the requests that wait for high watermarks. It is notified of partition changes and returns the
//! requests that are ready.
//!
//! | request | waits until |
//! |---|---|
//! | produce with `acks=all` | each of its partitions has committed the batch, failed or timed out |
//! | fetch | any of its partitions changes; it is woken on every change until it is removed |

use std::collections::VecDeque;

use base::{Bug, CoreId, Instant, LeaderEpoch, Offset, PartitionKey, planted};
use rustc_hash::FxHashMap;
use slab::Slab;

use super::produce::{AckError, AckErrors, AppendedPartition, WaitingProduce};
use crate::node::client::connection::sequence_gaps::BatchSequence;

/// Identifies a delayed fetch by the core that serves it and a sequence number on that core.
pub(crate) type FetchId = (CoreId, u64);

/// The delayed requests that watch the partitions of one core. `P` is the value returned when a produce completes.
pub(crate) struct WatchLists<P> {
    partitions: FxHashMap<PartitionKey, PartitionWatchers>,
    produces: Slab<DelayedProduce<P>>,
    /// The sequence number and slab key of each produce request that has completed but has not been collected yet.
    completed: VecDeque<(u64, usize)>,
    /// Whether `completed` must be sorted before it is read. Thousands of partitions can fail in one metadata change.
    needs_sort: bool,
    /// A lower bound on the deadlines of all waiting produce requests.
    earliest_deadline: Instant,
    /// The sequence number of the latest produce. Completed produces are returned in arrival order.
    last_sequence: u64,
    fetches: FxHashMap<FetchId, DelayedFetch>,
    /// Fetches that still have to be notified that one of their partitions has changed.
    woken: VecDeque<FetchId>,
}

/// The delayed requests that watch one partition.
struct PartitionWatchers {
    /// The most recently reported high watermark.
    high_watermark: Offset,
    /// The batches of the produce requests that wait for this partition, sorted by offset.
    produces: VecDeque<UncommittedBatch>,
    /// Fetches in arrival order. Ended fetches are removed lazily.
    fetches: Vec<FetchId>,
    /// The number of fetches that have ended since `fetches` was last purged.
    ended: usize,
}

#[derive(Clone, Copy)]
struct UncommittedBatch {
    /// The high watermark to wait for.
    end: Offset,
    /// The byte position of the partition's result in the response.
    position: u32,
    /// The request's slab key.
    slot: u32,
    sequence: Option<BatchSequence>,
}

struct DelayedProduce<P> {
    sequence: u64,
    /// The number of partitions that the request still waits for.
    remaining: usize,
    /// The errors of the partitions that have failed so far.
    errors: AckErrors,
    /// When the request times out.
    deadline: Instant,
    completion: P,
}

struct DelayedFetch {
    keys: Vec<PartitionKey>,
    /// Whether the fetch is in the `woken` queue.
    is_woken: bool,
}

impl<P> Default for WatchLists<P> {
    fn default() -> Self {
        WatchLists {
            partitions: FxHashMap::default(),
            produces: Slab::new(),
            completed: VecDeque::new(),
            needs_sort: false,
            earliest_deadline: Instant(u64::MAX),
            last_sequence: 0,
            fetches: FxHashMap::default(),
            woken: VecDeque::new(),
        }
    }
}

impl<P: WaitingProduce> WatchLists<P> {
    /// The number of produces that are waiting, or have completed but not been collected.
    pub(crate) fn produce_count(&self) -> usize {
        self.produces.len()
    }

    /// Delays a produce until its batches are committed or `deadline` passes. `lookup` returns a partition's current
    /// leader epoch and high watermark, or `None` for a removed partition, which is not waited for. Returns the
    /// completion and any errors immediately if there is nothing to wait for.
    pub(crate) fn delay_produce(
        &mut self,
        appended: &[AppendedPartition],
        deadline: Instant,
        completion: P,
        lookup: impl Fn(PartitionKey) -> Option<(LeaderEpoch, Offset)>,
    ) -> Option<(P, AckErrors)> {
        let slot = self.produces.vacant_key();
        let (mut remaining, mut errors) = (0, AckErrors::new());
        for &AppendedPartition { key, end, epoch, position, sequence } in appended {
            let known = lookup(key);
            // Fail the partition if its leader epoch has changed since the append, because a different batch may now
            // be at these offsets. That can happen while the request waits for buffer space for another partition.
            if known.is_some_and(|(newest, _)| newest != epoch) {
                completion.record_lost_leader(sequence);
                errors.push((position, AckError::NotLeader));
                continue;
            }
            let Some(watchers) = self.watchers(key, |_| known.map(|known| known.1)) else { continue };
            if end <= watchers.high_watermark {
                continue;
            }
            // Keep the queue sorted by offset. Search from the back, because only a retried duplicate of an earlier
            // batch does not belong at the end.
            let after = watchers.produces.iter().rev().take_while(|other| other.end > end).count();
            let batch = UncommittedBatch { end, position, slot: slot as u32, sequence };
            watchers.produces.insert(watchers.produces.len() - after, batch);
            remaining += 1;
        }
        if remaining == 0 {
            return Some((completion, errors));
        }
        self.last_sequence += 1;
        self.earliest_deadline = self.earliest_deadline.min(deadline);
        self.produces.insert(DelayedProduce {
            sequence: self.last_sequence,
            remaining,
            errors,
            deadline,
            completion,
        });
        None
    }

    /// Registers a fetch to be woken when one of these partitions changes. Earlier changes are not reported.
    pub(crate) fn delay_fetch(
        &mut self,
        id: FetchId,
        keys: Vec<PartitionKey>,
        high_watermark: impl Fn(PartitionKey) -> Option<Offset>,
    ) {
        for &key in &keys {
            if let Some(watchers) = self.watchers(key, &high_watermark) {
                watchers.fetches.push(id);
            }
        }
        self.fetches.insert(id, DelayedFetch { keys, is_woken: false });
    }

    /// Unregisters a fetch. Watch lists are purged in bulk, so the amortized cost does not depend on how many other
    /// fetches are waiting.
    pub(crate) fn end_fetch(&mut self, id: FetchId) {
        let Some(fetch) = self.fetches.remove(&id) else { return };
        for key in &fetch.keys {
            let Some(watchers) = self.partitions.get_mut(key) else { continue };
            watchers.ended += 1;
            if watchers.ended * 2 > watchers.fetches.len() {
                watchers.fetches.retain(|other| self.fetches.contains_key(other));
                watchers.ended = 0;
            }
        }
    }

    /// Completes produces and wakes fetches after a partition has changed. `high_watermark` is `None` if the partition
    /// was removed.
    pub(crate) fn partition_changed(&mut self, key: PartitionKey, high_watermark: Option<Offset>) {
        let Some(watchers) = self.partitions.get_mut(&key) else { return };
        watchers.high_watermark = high_watermark.unwrap_or(Offset(i64::MAX));
        while let Some(&UncommittedBatch { end, slot, .. }) = watchers.produces.front()
            && end <= watchers.high_watermark
        {
            watchers.produces.pop_front();
            let produce = &mut self.produces[slot as usize];
            produce.remaining -= 1;
            if produce.remaining == 0 {
                self.completed.push_back((produce.sequence, slot as usize));
            }
        }
        for id in &watchers.fetches {
            let Some(fetch) = self.fetches.get_mut(id) else { continue };
            if !std::mem::replace(&mut fetch.is_woken, true) {
                self.woken.push_back(*id);
            }
        }
        if high_watermark.is_none() {
            self.partitions.remove(&key);
        }
    }

    /// Wakes the fetches that watch a partition, although its offsets have not changed.
    pub(crate) fn wake_fetches_of(&mut self, key: PartitionKey) {
        if let Some(watchers) = self.partitions.get(&key) {
            self.partition_changed(key, Some(watchers.high_watermark));
        }
    }

    /// Sorts the completed produces into arrival order. Call this after [`WatchLists::partition_changed`].
    pub(crate) fn sort_completed(&mut self) {
        self.completed.make_contiguous().sort_unstable();
        self.needs_sort = false;
    }

    /// Removes the next completed produce and returns it with its partition errors.
    pub(crate) fn next_completed(&mut self) -> Option<(P, AckErrors)> {
        if self.needs_sort {
            self.sort_completed();
        }

        let (_, slot) = self.completed.pop_front()?;
        let DelayedProduce { completion, errors, .. } = self.produces.remove(slot);
        Some((completion, errors))
    }

    /// Takes the next fetch for which a watched partition has changed.
    pub(crate) fn next_woken(&mut self) -> Option<FetchId> {
        loop {
            let id = self.woken.pop_front()?;
            if let Some(fetch) = self.fetches.get_mut(&id) {
                fetch.is_woken = false;
                return Some(id);
            }
        }
    }

    /// Removes and returns all waiting produce requests. Call this when their batches can no longer be made durable.
    pub(crate) fn fail_all(&mut self) -> Vec<P> {
        self.partitions.values_mut().for_each(|watchers| watchers.produces.clear());
        let mut waiting: Vec<(u64, usize)> = self
            .produces
            .iter()
            .filter(|(_, p)| p.remaining > 0)
            .map(|(slot, p)| (p.sequence, slot))
            .collect();
        waiting.sort_unstable();
        waiting.into_iter().map(|(_, slot)| self.produces.remove(slot).completion).collect()
    }

    /// Fails this partition with `error` in every produce that waits for it. Those requests keep waiting for their
    /// other partitions. Returns whether any request was affected.
    pub(crate) fn fail_partition(&mut self, key: PartitionKey, error: AckError) -> bool {
        let Some(watchers) = self.partitions.get_mut(&key) else { return false };
        if error == AckError::NotLeader && planted(Bug::AnswerForReplaced) {
            return false;
        }
        let waiting = std::mem::take(&mut watchers.produces);
        for &UncommittedBatch { position, slot, sequence, .. } in &waiting {
            if error == AckError::NotLeader {
                self.produces[slot as usize].completion.record_lost_leader(sequence);
            }
            self.record_error(slot, (position, error));
        }
        self.needs_sort |= !waiting.is_empty();
        !waiting.is_empty()
    }

    /// Times out the produces whose deadline has passed. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        if now < self.earliest_deadline {
            return false;
        }
        let mut late = Vec::new();
        let is_late = |slot: u32| self.produces[slot as usize].deadline <= now;
        for watchers in self.partitions.values_mut() {
            late.extend(watchers.produces.iter().copied().filter(|batch| is_late(batch.slot)));
            watchers.produces.retain(|batch| !is_late(batch.slot));
        }
        for &UncommittedBatch { position, slot, .. } in &late {
            self.record_error(slot, (position, AckError::TimedOut));
        }
        let waiting = self.produces.iter().filter(|(_, produce)| produce.remaining > 0);
        self.earliest_deadline =
            waiting.map(|(_, produce)| produce.deadline).min().unwrap_or(Instant(u64::MAX));
        self.sort_completed();
        !late.is_empty()
    }

    fn record_error(&mut self, slot: u32, error: (u32, AckError)) {
        let produce = &mut self.produces[slot as usize];
        produce.errors.push(error);
        produce.remaining -= 1;
        if produce.remaining == 0 {
            self.completed.push_back((produce.sequence, slot as usize));
        }
    }

    fn watchers(
        &mut self,
        key: PartitionKey,
        high_watermark: impl Fn(PartitionKey) -> Option<Offset>,
    ) -> Option<&mut PartitionWatchers> {
        use std::collections::hash_map::Entry;
        match self.partitions.entry(key) {
            Entry::Occupied(entry) => Some(entry.into_mut()),
            Entry::Vacant(entry) => {
                let high_watermark = high_watermark(key)?;
                let (produces, fetches) = (VecDeque::new(), Vec::new());
                Some(entry.insert(PartitionWatchers { high_watermark, produces, fetches, ended: 0 }))
            }
        }
    }

    /// Asserts the purgatory's invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub(crate) fn check(&self) {
        let mut waits = 0;
        for (key, watchers) in &self.partitions {
            assert!(
                watchers.produces.iter().is_sorted_by_key(|batch| batch.end),
                "{key}: delayed produces are not sorted by offset"
            );
            let passed = watchers.produces.front().is_some_and(|batch| batch.end <= watchers.high_watermark);
            assert!(!passed, "{key}: a produce still waits for a committed offset");
            let ended = watchers.fetches.iter().filter(|id| !self.fetches.contains_key(id)).count();
            assert!(ended * 2 <= watchers.fetches.len(), "{key}: ended fetches were not purged");
            waits += watchers.produces.len();
        }
        let remaining: usize = self.produces.iter().map(|(_, produce)| produce.remaining).sum();
        assert!(remaining == waits, "{waits} watch entries, but produces wait for {remaining} partitions");
        let completed = self.produces.iter().filter(|(_, produce)| produce.remaining == 0).count();
        assert!(completed == self.completed.len(), "each completed produce must be queued exactly once");
    }
}

#[cfg(test)]
mod tests {
    use base::TopicId;
    use proptest::prelude::*;

    use super::*;

    impl WaitingProduce for u32 {
        fn record_lost_leader(&self, _: Option<BatchSequence>) {}
    }

    fn key(index: i32) -> PartitionKey {
        PartitionKey { topic: TopicId::ZERO, index }
    }

    /// The leader epoch of all appends.
    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    /// A deadline that no test reaches.
    const NEVER: Instant = Instant(u64::MAX);

    /// Drains the completed produces and returns those without errors.
    fn succeeded(purgatory: &mut WatchLists<u32>) -> Vec<u32> {
        completed(purgatory)
            .into_iter()
            .filter(|(_, errors)| errors.is_empty())
            .map(|(number, _)| number)
            .collect()
    }

    fn completed(purgatory: &mut WatchLists<u32>) -> Vec<(u32, Vec<(u32, AckError)>)> {
        purgatory.sort_completed();
        purgatory.check();
        std::iter::from_fn(|| purgatory.next_completed())
            .map(|(completion, errors)| (completion, errors.to_vec()))
            .collect()
    }

    /// Reports a high watermark of zero for every partition.
    fn at_zero(_: PartitionKey) -> Option<(LeaderEpoch, Offset)> {
        Some((EPOCH, Offset::ZERO))
    }

    /// Delays a produce request whose batches end at the given offsets. Each partition's index in `ends` serves as
    /// its position in the response. Returns the request's errors if it completes immediately.
    fn delay(
        purgatory: &mut WatchLists<u32>,
        ends: &[(PartitionKey, Offset)],
        number: u32,
        lookup: impl Fn(PartitionKey) -> Option<(LeaderEpoch, Offset)>,
    ) -> Option<Vec<(u32, AckError)>> {
        let appended: Vec<AppendedPartition> = (0..)
            .zip(ends)
            .map(|(position, &(key, end))| AppendedPartition {
                key,
                end,
                epoch: EPOCH,
                position,
                sequence: None,
            })
            .collect();
        purgatory.delay_produce(&appended, NEVER, number, lookup).map(|(_, errors)| errors.to_vec())
    }

    #[test]
    fn a_produce_waits_until_all_its_partitions_are_committed() {
        let mut purgatory = WatchLists::default();
        let ends = [(key(0), Offset(5)), (key(1), Offset(3))];
        assert_eq!(delay(&mut purgatory, &ends, 1, at_zero), None);
        assert_eq!(delay(&mut purgatory, &[(key(1), Offset(4))], 2, at_zero), None);
        purgatory.partition_changed(key(0), Some(Offset(4)));
        purgatory.partition_changed(key(1), Some(Offset(4)));
        assert_eq!(succeeded(&mut purgatory), [2]);
        purgatory.partition_changed(key(0), Some(Offset(5)));
        assert_eq!(succeeded(&mut purgatory), [1]);
        assert_eq!(purgatory.produce_count(), 0);
    }

    #[test]
    fn a_duplicate_batch_is_acknowledged_once_the_original_batch_is_committed() {
        let mut purgatory = WatchLists::default();
        for (end, number) in [(5, 1), (9, 2), (5, 3)] {
            assert_eq!(delay(&mut purgatory, &[(key(0), Offset(end))], number, at_zero), None);
        }
        purgatory.partition_changed(key(0), Some(Offset(5)));
        assert_eq!(succeeded(&mut purgatory), [1, 3]);
        assert_eq!(delay(&mut purgatory, &[(key(0), Offset(5))], 4, |_| None), Some(Vec::new()));
    }

    #[test]
    fn produces_complete_in_arrival_order() {
        let mut purgatory = WatchLists::default();
        for number in 0..6 {
            let end = Offset(i64::from(number) + 1);
            assert_eq!(delay(&mut purgatory, &[(key(number as i32 % 2), end)], number, at_zero), None);
        }
        purgatory.partition_changed(key(1), Some(Offset(6)));
        purgatory.partition_changed(key(0), Some(Offset(3)));
        assert_eq!(succeeded(&mut purgatory), [0, 1, 2, 3, 5]);
    }

    #[test]
    fn a_load_from_the_bucket_wakes_the_fetches_of_its_partition_and_completes_no_produce() {
        let mut purgatory = WatchLists::default();
        assert_eq!(delay(&mut purgatory, &[(key(0), Offset(5))], 1, at_zero), None);
        for index in 0..2 {
            purgatory.delay_fetch((CoreId(1), index as u64), vec![key(index)], |_| Some(Offset::ZERO));
        }
        purgatory.wake_fetches_of(key(0));
        purgatory.wake_fetches_of(key(2));
        assert_eq!([purgatory.next_woken(), purgatory.next_woken()], [Some((CoreId(1), 0)), None]);
        assert!(completed(&mut purgatory).is_empty());
    }

    #[test]
    fn removing_a_partition_releases_the_requests_that_wait_for_it() {
        let mut purgatory = WatchLists::default();
        let fetch = (CoreId(1), 7);
        purgatory.delay_fetch(fetch, vec![key(0), key(1)], |_| Some(Offset::ZERO));
        assert_eq!(delay(&mut purgatory, &[(key(0), Offset(5))], 1, at_zero), None);
        purgatory.partition_changed(key(0), None);
        assert_eq!(succeeded(&mut purgatory), [1]);
        assert_eq!((purgatory.next_woken(), purgatory.next_woken()), (Some(fetch), None));
        assert_eq!(delay(&mut purgatory, &[(key(0), Offset(5))], 2, |_| None), Some(Vec::new()));
    }

    #[test]
    fn losing_leadership_of_one_partition_does_not_fail_the_others_in_a_produce() {
        let mut purgatory = WatchLists::default();
        let all_of = |keys: &[i32]| keys.iter().map(|&index| (key(index), Offset(5))).collect::<Vec<_>>();
        for (number, keys) in [(1, vec![0, 1]), (2, vec![1]), (3, vec![0])] {
            assert_eq!(delay(&mut purgatory, &all_of(&keys), number, at_zero), None);
        }
        assert!(
            purgatory.fail_partition(key(0), AckError::NotLeader)
                && !purgatory.fail_partition(key(2), AckError::NotLeader)
        );
        assert_eq!(
            completed(&mut purgatory),
            [(3, vec![(0, AckError::NotLeader)])],
            "request 1 still waits for partition 1"
        );
        purgatory.partition_changed(key(1), Some(Offset(5)));
        assert_eq!(completed(&mut purgatory), [(1, vec![(0, AckError::NotLeader)]), (2, vec![])]);
    }

    #[test]
    fn produces_that_lose_their_leaders_complete_in_arrival_order() {
        let mut purgatory = WatchLists::default();
        for index in 0..3 {
            assert_eq!(delay(&mut purgatory, &[(key(index), Offset(5))], index as u32, at_zero), None);
        }

        for index in [2, 0, 1] {
            assert!(purgatory.fail_partition(key(index), AckError::NotLeader));
        }

        let numbers = std::iter::from_fn(|| purgatory.next_completed()).map(|(number, _)| number);
        assert_eq!(numbers.collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn an_append_from_an_older_epoch_fails_regardless_of_the_high_watermark() {
        let mut purgatory = WatchLists::default();
        let lookup = |key: PartitionKey| Some((LeaderEpoch(EPOCH.0 + key.index), Offset(9)));
        let ends = [(key(0), Offset(5)), (key(1), Offset(5))];
        assert_eq!(delay(&mut purgatory, &ends, 1, lookup), Some(vec![(1, AckError::NotLeader)]));
    }

    #[test]
    fn a_timeout_fails_only_the_uncommitted_partitions() {
        let mut purgatory = WatchLists::default();
        for (number, deadline) in [(1, 10), (2, 30), (3, 20)] {
            let appended = |index, position| AppendedPartition {
                key: key(index),
                end: Offset(5),
                epoch: EPOCH,
                position,
                sequence: None,
            };
            let both = [appended(0, 7), appended(1, 8)];
            assert_eq!(purgatory.delay_produce(&both, Instant(deadline), number, at_zero), None);
        }
        assert!(!purgatory.expire(Instant(9)));
        purgatory.partition_changed(key(0), Some(Offset(5)));
        assert!(purgatory.expire(Instant(20)));
        let late = vec![(8, AckError::TimedOut)];
        assert_eq!(completed(&mut purgatory), [(1, late.clone()), (3, late.clone())]);
        assert!(!purgatory.expire(Instant(29)) && purgatory.expire(Instant(30)));
        assert_eq!(completed(&mut purgatory), [(2, late)]);
    }

    #[test]
    fn fetch_wakeups_are_coalesced_and_stop_when_the_fetch_ends() {
        let mut purgatory = WatchLists::<u32>::default();
        let [first, second] = [(CoreId(0), 1), (CoreId(0), 2)];
        purgatory.delay_fetch(first, vec![key(0), key(1)], |_| Some(Offset::ZERO));
        purgatory.delay_fetch(second, vec![key(1)], |_| Some(Offset::ZERO));
        purgatory.partition_changed(key(0), Some(Offset(1)));
        purgatory.partition_changed(key(1), Some(Offset(1)));
        assert_eq!(std::iter::from_fn(|| purgatory.next_woken()).collect::<Vec<_>>(), [first, second]);
        purgatory.partition_changed(key(1), Some(Offset(2)));
        purgatory.end_fetch(first);
        purgatory.check();
        assert_eq!(std::iter::from_fn(|| purgatory.next_woken()).collect::<Vec<_>>(), [second]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(200) })]

        /// For any order of events, each produce ends exactly once: when all its batches are committed, or by failing.
        #[test]
        fn each_delayed_produce_completes_exactly_once(steps in prop::collection::vec((0..6u8, 0..3i32, 1..4i64), 1..80)) {
            let mut purgatory = WatchLists::default();
            let (mut ends, mut watermarks) = ([0; 3], [0; 3]);
            let mut waiting: Vec<(u32, Vec<(usize, i64)>)> = Vec::new();
            for (number, (action, index, more)) in (0..).zip(steps) {
                let at = index as usize;
                if action < 3 {
                    let others = if action == 0 { vec![at, (at + 1) % 3] } else { vec![at] };
                    others.iter().for_each(|&at| ends[at] += more);
                    let required: Vec<(usize, i64)> = others.iter().map(|&at| (at, ends[at])).collect();
                    let keyed: Vec<_> = required.iter().map(|&(at, end)| (key(at as i32), Offset(end))).collect();
                    let lookup = |key: PartitionKey| Some((EPOCH, Offset(watermarks[key.index as usize])));
                    prop_assert_eq!(delay(&mut purgatory, &keyed, number, lookup), None);
                    waiting.push((number, required));
                } else if action < 5 {
                    watermarks[at] = ends[at].min(watermarks[at] + more);
                    purgatory.partition_changed(key(index), Some(Offset(watermarks[at])));
                } else {
                    let failed = purgatory.fail_all();
                    prop_assert_eq!(failed, waiting.drain(..).map(|(number, _)| number).collect::<Vec<_>>());
                }
                let is_committed = |required: &[(usize, i64)]| required.iter().all(|&(at, end)| end <= watermarks[at]);
                let done: Vec<u32> = waiting.iter().filter(|(_, w)| is_committed(w)).map(|(n, _)| *n).collect();
                waiting.retain(|(_, required)| !is_committed(required));
                prop_assert_eq!(succeeded(&mut purgatory), done);
            }
        }
    }
}
