//! Sealed batches, and the queue of those that wait for a leader.
//!
//! A broker accepts an idempotent producer's batches only in order, so queued batches are sent by sequence and before any
//! new batch of their partition. A retry keeps its sequence, which lets the broker detect a duplicate.

use std::rc::Rc;

use wire::ErrorCode;

use super::batch_template::BatchTemplate;

/// A sealed batch.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) partition: usize,
    pub(super) first_sequence: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// When each record was due, in an open loop.
    pub(super) planned: Vec<u64>,
    /// When it left first; 0 before that.
    pub(super) sent_ns: u64,
    /// Its bytes, as long as they may have to be sent again.
    pub(super) template: Option<Rc<BatchTemplate>>,
    /// Why it was refused the last time.
    pub(super) refused: ErrorCode,
}

impl Batch {
    /// The encoded batch.
    pub(super) fn encoded(&self) -> &Rc<BatchTemplate> {
        self.template.as_ref().expect("a batch keeps its buffer while it may be sent")
    }
}

/// Batches that wait for the leader of their partition.
#[derive(Debug, Default)]
pub(super) struct WaitingBatches(Vec<Batch>);

impl WaitingBatches {
    pub(super) fn put(&mut self, batch: Batch) {
        let at = self
            .0
            .partition_point(|b| (b.partition, b.first_sequence) < (batch.partition, batch.first_sequence));
        self.0.insert(at, batch);
    }

    /// The oldest batch of each partition that has one, and its place.
    pub(super) fn firsts(&self) -> impl Iterator<Item = (usize, &Batch)> {
        let first = |at: usize| at == 0 || self.0[at - 1].partition != self.0[at].partition;
        self.0.iter().enumerate().filter(move |(at, _)| first(*at))
    }

    pub(super) fn take(&mut self, at: usize) -> Batch {
        self.0.remove(at)
    }

    /// Whether batches of this partition wait.
    pub(super) fn holds(&self, partition: usize) -> bool {
        self.0.binary_search_by_key(&partition, |batch| batch.partition).is_ok()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = Batch> + '_ {
        self.0.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(partition: usize, first_sequence: u64) -> Batch {
        Batch {
            partition,
            first_sequence,
            records: 1,
            bytes: 1,
            planned: Vec::new(),
            sent_ns: 0,
            template: None,
            refused: ErrorCode::None,
        }
    }

    #[test]
    fn batches_leave_in_the_order_of_their_sequences_however_they_came_back() {
        let mut waiting = WaitingBatches::default();
        [(2, 30), (0, 7), (2, 10), (2, 20)].into_iter().for_each(|(p, s)| waiting.put(batch(p, s)));
        assert!(waiting.holds(0) && !waiting.holds(1) && waiting.holds(2));
        let firsts: Vec<_> = waiting.firsts().map(|(at, b)| (at, b.partition, b.first_sequence)).collect();
        assert_eq!(firsts, [(0, 0, 7), (1, 2, 10)]);
        assert_eq!(waiting.take(1).first_sequence, 10);
        let rest: Vec<u64> = waiting.drain().map(|b| b.first_sequence).collect();
        assert_eq!((rest, waiting.len()), (vec![7, 20, 30], 0));
    }
}
