//! Remembers the rejected batches of unknown producers, so that their later batches cannot overtake the retries.

use std::collections::{BTreeSet, VecDeque};

/// The maximum number of producers to remember. Beyond it, the least recently rejected producer is forgotten, because
/// its connection has recorded the rejection too.
const REFUSED_MAX: usize = 256;

/// The maximum number of interrupted producers. A leader admits no more producers to a partition.
const INTERRUPTED_MAX: usize = 350_000;

/// The earliest rejected batch of a producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RefusedBatch {
    producer: i64,
    epoch: i16,
    first_sequence: i32,
}

/// The producers that must retry a batch before their later batches are appended.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RefusedBatches {
    /// One rejected batch per producer. The most recently rejected producer is last.
    batches: VecDeque<RefusedBatch>,
    /// The producers that had a rejected or truncated batch when the log was replaced. See `replaced_log`.
    /// One truncation can affect every producer, and a connection does not record a batch that timed out before it.
    interrupted: BTreeSet<i64>,
}

impl RefusedBatches {
    /// Records a rejection. If an earlier batch of the producer was rejected too, that batch is kept.
    pub(super) fn insert(&mut self, producer: i64, epoch: i16, first_sequence: i32) {
        let known = self.batches.iter().copied().find(|known| known.producer == producer);
        let earlier = known.filter(|known| {
            known.epoch > epoch || (known.epoch == epoch && !is_later(known.first_sequence, first_sequence))
        });
        self.remove(producer);
        if self.batches.len() >= REFUSED_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(earlier.unwrap_or(RefusedBatch { producer, epoch, first_sequence }));
    }

    pub(crate) fn merge(&mut self, other: &RefusedBatches) {
        other.batches.iter().for_each(|batch| self.insert(batch.producer, batch.epoch, batch.first_sequence));
        other.interrupted.iter().for_each(|&producer| self.interrupt(producer));
    }

    /// Forgets the batches of the selected producers, and marks those producers as interrupted instead.
    pub(super) fn forget_batches(&mut self, is_selected: impl Fn(i64) -> bool) {
        for batch in std::mem::take(&mut self.batches) {
            if is_selected(batch.producer) {
                self.interrupt(batch.producer);
            } else {
                self.batches.push_back(batch);
            }
        }
    }

    pub(super) fn interrupt(&mut self, producer: i64) {
        self.interrupted.insert(producer);
        if self.interrupted.len() > INTERRUPTED_MAX {
            self.interrupted.pop_first();
        }
    }

    /// Returns whether a producer is marked as interrupted, and removes the mark.
    pub(crate) fn take_interruption(&mut self, producer: i64) -> bool {
        self.interrupted.remove(&producer)
    }

    pub(super) fn remove(&mut self, producer: i64) {
        self.batches.retain(|known| known.producer != producer);
    }

    /// Returns whether a batch must wait for the retry of an earlier batch.
    pub(super) fn blocks(&self, producer: i64, epoch: i16, first_sequence: i32) -> bool {
        if first_sequence > 0 && self.interrupted.contains(&producer) {
            return true;
        }

        self.batches.iter().any(|known| {
            known.producer == producer
                && known.epoch == epoch
                && is_later(first_sequence, known.first_sequence)
        })
    }
}

/// Returns whether `sequence` comes after `other`, allowing for the wrap from 2^31 − 1 to 0.
pub(crate) fn is_later(sequence: i32, other: i32) -> bool {
    let ahead = sequence.wrapping_sub(other) & i32::MAX;
    (1..1 << 30).contains(&ahead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_list_forgets_only_the_least_recently_rejected_producer() {
        let (mut refused, full) = (RefusedBatches::default(), REFUSED_MAX as i64);
        for producer in 0..full {
            refused.insert(producer, 0, 0);
        }
        // The second batch of producer 0 must not take the place of its first batch.
        refused.insert(0, 0, 2);
        refused.insert(full, 0, 0);
        let forgotten: Vec<i64> = (0..=full).filter(|&producer| !refused.blocks(producer, 0, 2)).collect();
        assert_eq!(forgotten, [1]);
        assert!(!refused.blocks(0, 0, 0), "the retry is accepted");
    }
}
