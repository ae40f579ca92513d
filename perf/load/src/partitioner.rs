//! Chooses partitions for records without a key, like Java's uniform sticky partitioner (KIP-794).
//!
//! A producer stays on a partition for a number of bytes. Switching with each request would send more data to slow
//! brokers, because their batches have more time to fill. Partitions are chosen in rotation, and a partition with a
//! long queue is more likely to be skipped.

use std::ops::Range;

use super::random::Random;

/// The maximum number of partitions that one choice examines. `CANDIDATES_MAX` limits how many of the available ones
/// it considers.
const VISITS_MAX: usize = 256;
const CANDIDATES_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct StickyPartitioner {
    partitions: Range<usize>,
    current: usize,
    sticky_bytes: usize,
    /// Bytes of the batches that were closed since the current partition was chosen.
    bytes: usize,
    must_switch: bool,
    random: Random,
}

impl StickyPartitioner {
    pub(super) fn new(
        partitions: Range<usize>,
        first: usize,
        sticky_bytes: usize,
        seed: u64,
    ) -> StickyPartitioner {
        let random = Random::new(seed);
        StickyPartitioner { partitions, current: first, sticky_bytes, bytes: 0, must_switch: false, random }
    }

    /// Notes that the current partition's batch became full, so the next record goes to another partition.
    pub(super) fn on_full(&mut self) {
        self.must_switch = true;
    }

    /// Notes that the current partition's batch of `bytes` bytes was sent before it was full.
    pub(super) fn on_sent(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.must_switch |= self.bytes >= self.sticky_bytes;
    }

    /// Returns the partition for the next record. `queue_len` gives a partition's number of queued batches, or `None`
    /// if metadata reports it as offline.
    pub(super) fn choose(
        &mut self,
        longest_queue: usize,
        queue_len: impl Fn(usize) -> Option<usize>,
    ) -> usize {
        if !self.must_switch {
            return self.current;
        }
        (self.must_switch, self.bytes) = (false, 0);
        let (after, mut shortest) = (self.current + 1, usize::MAX);
        let turns = (after..self.partitions.end).chain(self.partitions.start..after).take(VISITS_MAX);
        // If all examined partitions are offline, use the last of them, so that the next choice continues from there.
        let steps = VISITS_MAX.min(self.partitions.len());
        self.current =
            self.partitions.start + (self.current - self.partitions.start + steps) % self.partitions.len();
        let available = turns.filter_map(|partition| Some((partition, queue_len(partition)?)));
        for (partition, len) in available.take(CANDIDATES_MAX) {
            // As in Java, a partition's weight is the length of the longest queue plus one, minus the length of its
            // own queue.
            if self.random.below(longest_queue as u64 + 1) >= len as u64 {
                self.current = partition;
                break;
            }
            if len < shortest {
                (self.current, shortest) = (partition, len);
            }
        }
        self.current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_batches_stay_on_one_partition_until_the_byte_threshold() {
        let mut partitioner = StickyPartitioner::new(4..6, 5, 1_000, 1);
        let chosen = [(); 7].map(|()| {
            let partition = partitioner.choose(0, |_| Some(0));
            partitioner.on_sent(400);
            partition
        });
        assert_eq!(chosen, [5, 5, 5, 4, 4, 4, 5]);
    }

    #[test]
    fn long_queues_are_chosen_less_often_and_offline_partitions_never() {
        let (mut partitioner, mut chosen) = (StickyPartitioner::new(0..4, 0, 1_000, 1), [0_u32; 4]);
        for _ in 0..16_000 {
            partitioner.on_full();
            chosen[partitioner.choose(9, |partition| [Some(0), Some(5), Some(9), None][partition])] += 1;
        }
        assert_eq!((chosen.map(|times| (times + 500) / 1_000), chosen[3]), ([10, 5, 1, 0], 0));
    }
}
