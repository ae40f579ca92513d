//! Assigns the epochs and sequence numbers in the batch headers of a producer without transactions.
//!
//! Until a batch fails, the header's sequence number equals the one that the data check writes into the batch's first
//! record. A broker accepts no gap, so the numbers of a batch that failed unsent are reused. A batch that failed
//! after being sent may or may not be in the log, so its partition restarts at 0 in a new epoch (KIP-360).

use rustc_hash::FxHashMap;

use super::batch::Batch;
use super::batch_template::BatchProducer;

#[derive(Debug)]
pub(super) struct Sequencer {
    /// The producer ID and first epoch; `None` without idempotence.
    identity: Option<(i64, i16)>,
    /// For each partition that had a failed batch: its producer epoch, and the data check's sequence number that
    /// corresponds to header sequence number 0. The latter is `None` until a batch is sent in that epoch.
    shifted: FxHashMap<usize, (i16, Option<u64>)>,
}

impl Sequencer {
    pub(super) fn new(identity: Option<(i64, i16)>) -> Sequencer {
        Sequencer { identity, shifted: FxHashMap::default() }
    }

    pub(super) fn identity(&self) -> Option<(i64, i16)> {
        self.identity
    }

    /// Returns the producer ID, epoch and base sequence number for the header of a partition's next batch.
    pub(super) fn seal(&mut self, batch: &mut Batch) -> BatchProducer {
        let Some((id, first_epoch)) = self.identity else {
            return BatchProducer { id: -1, epoch: -1, base_sequence: -1, is_transactional: false };
        };
        let (epoch, origin) = match self.shifted.get_mut(&batch.partition) {
            Some((epoch, origin)) => (*epoch, *origin.get_or_insert(batch.first_sequence)),
            None => (first_epoch, 0),
        };
        batch.epoch = epoch;
        // Sequence numbers wrap at 2^31 (KIP-98).
        let base_sequence = ((batch.first_sequence - origin) & 0x7FFF_FFFF) as i32;
        BatchProducer { id, epoch, base_sequence, is_transactional: false }
    }

    pub(super) fn on_failure(&mut self, batch: &Batch) {
        let Some((_, first_epoch)) = self.identity else { return };
        let (epoch, origin) = self.shifted.entry(batch.partition).or_insert((first_epoch, Some(0)));
        if !batch.was_sent() {
            *origin = origin.map(|origin| origin + batch.records);
        } else if batch.epoch == *epoch && *epoch < i16::MAX {
            (*epoch, *origin) = (*epoch + 1, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_batches_leave_no_gap_in_the_sequence_numbers() {
        let mut sequencer = Sequencer::new(Some((7, 0)));
        let mut batches = [0, 10, 20, 30, 40].map(|first_sequence| Batch {
            first_sequence,
            records: 10,
            ..Batch::default()
        });
        let send = |sequencer: &mut Sequencer, batch: &mut Batch| {
            batch.sent_ns = 1;
            let header = sequencer.seal(batch);
            (header.epoch, header.base_sequence)
        };
        assert_eq!(send(&mut sequencer, &mut batches[0]), (0, 0));
        sequencer.on_failure(&batches[1]);
        assert_eq!(send(&mut sequencer, &mut batches[2]), (0, 10));
        sequencer.on_failure(&batches[0]);
        assert_eq!(send(&mut sequencer, &mut batches[3]), (1, 0));
        sequencer.on_failure(&batches[2]);
        assert_eq!(send(&mut sequencer, &mut batches[4]), (1, 10));
    }
}
