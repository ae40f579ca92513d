//! The batches that one producer is filling: at most one per partition, and no state for the other partitions.

use std::collections::VecDeque;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::batch_template::BatchTemplate;

/// A batch that is being filled.
#[derive(Debug)]
pub(super) struct OpenBatch {
    pub(super) template: Rc<BatchTemplate>,
    /// The scheduled time of each record, in an open loop.
    pub(super) planned: Vec<u64>,
    /// When its linger time ends, or when it became full if that was earlier.
    pub(super) ready_ns: u64,
    pub(super) first_sequence: u64,
    /// Bytes of keys and values.
    pub(super) bytes: u64,
}

impl OpenBatch {
    pub(super) fn template_mut(&mut self) -> &mut BatchTemplate {
        Rc::get_mut(&mut self.template).expect("a batch is shared only after it is sealed")
    }
}

/// Open batches by partition and by age.
#[derive(Debug, Default)]
pub(super) struct Accumulator {
    batches: FxHashMap<usize, OpenBatch>,
    /// Partition and first sequence, oldest first. Entries of closed batches are removed lazily.
    by_age: VecDeque<(usize, u64)>,
}

impl Accumulator {
    pub(super) fn len(&self) -> usize {
        self.batches.len()
    }

    pub(super) fn get(&self, partition: usize) -> Option<&OpenBatch> {
        self.batches.get(&partition)
    }

    pub(super) fn get_or_open(
        &mut self,
        partition: usize,
        open: impl FnOnce() -> OpenBatch,
    ) -> &mut OpenBatch {
        self.batches.entry(partition).or_insert_with(|| {
            let batch = open();
            self.by_age.push_back((partition, batch.first_sequence));
            batch
        })
    }

    /// The open batches with their partitions, oldest first.
    pub(super) fn oldest_first(&self) -> impl Iterator<Item = (usize, &OpenBatch)> {
        self.by_age.iter().filter_map(|&(partition, sequence)| {
            Some((partition, self.get(partition).filter(|batch| batch.first_sequence == sequence)?))
        })
    }

    pub(super) fn take(&mut self, partition: usize) -> Option<OpenBatch> {
        let batch = self.batches.remove(&partition);
        let is_open = |(partition, sequence): &(usize, u64)| {
            self.batches.get(partition).is_some_and(|batch| batch.first_sequence == *sequence)
        };
        while self.by_age.pop_front_if(|entry| !is_open(entry)).is_some() {}
        // Stale entries pile up behind a batch that stays open, for example while its partition has no leader.
        if self.by_age.len() > 2 * self.batches.len() {
            self.by_age.retain(is_open);
        }
        batch
    }

    pub(super) fn into_batches(self) -> impl Iterator<Item = (usize, OpenBatch)> {
        self.batches.into_iter()
    }
}
