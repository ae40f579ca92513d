//! The simulated application of a consumer that has a processing time. It processes one record at a time, on timers,
//! so it neither sleeps nor uses the CPU.
//!
//! As in Java's consumer, a partition's position advances only when a record is processed. A commit therefore never
//! covers a waiting record, and the waiting records of a revoked partition are dropped.

use std::collections::VecDeque;
use std::time::Duration;

use base::record::Record;

use crate::group::positions::{PartitionHandle, Position, Positions};
use crate::stamp::STAMP_BYTES;

/// The worker wakes at most this often, and then processes all records that have become due.
const WAKE_INTERVAL_NS: u64 = 1_000_000;

/// The part of a fetched record that the data check and the measurements need.
#[derive(Debug)]
pub(super) struct WaitingRecord {
    pub(super) offset: i64,
    /// The size of the key and the value.
    pub(super) bytes: u64,
    /// The start of the value, or `None` if it is too short to be a record of this run.
    stamp: Option<[u8; STAMP_BYTES]>,
}

impl WaitingRecord {
    pub(super) fn of(record: &Record<'_>) -> WaitingRecord {
        let value = record.value.unwrap_or_default();
        WaitingRecord {
            offset: record.offset.0,
            bytes: (value.len() + record.key.map_or(0, <[u8]>::len)) as u64,
            stamp: value.first_chunk().copied(),
        }
    }

    pub(super) fn stamp(&self) -> &[u8] {
        self.stamp.as_ref().map_or(&[], |stamp| stamp)
    }
}

/// The unprocessed records of one fetched batch.
#[derive(Debug)]
pub(super) struct WaitingBatch {
    pub(super) handle: PartitionHandle,
    /// The broker that sent the batch.
    pub(super) node: usize,
    pub(super) received_ns: u64,
    pub(super) records: VecDeque<WaitingRecord>,
    /// The offset after the batch.
    pub(super) next_offset: i64,
    pub(super) is_corrupt: bool,
}

/// The worker's next step in one partition.
#[derive(Debug)]
pub(super) enum WorkStep {
    /// The worker began to process a record at this time.
    Record(WaitingRecord, u64),
    /// The worker has finished a batch.
    BatchEnd { next_offset: i64, is_corrupt: bool },
}

#[derive(Debug)]
pub(super) struct LogWorker {
    processing_ns: u64,
    /// At most one Fetch response per leader, in the order of arrival.
    waiting: VecDeque<WaitingBatch>,
    /// The number of waiting batches from each broker.
    held: Vec<usize>,
    /// When the worker finishes its current record.
    free_ns: u64,
    hurries: bool,
}

impl LogWorker {
    pub(super) fn new(processing_time: Duration) -> LogWorker {
        LogWorker {
            processing_ns: processing_time.as_nanos() as u64,
            waiting: VecDeque::new(),
            held: Vec::new(),
            free_ns: 0,
            hurries: false,
        }
    }

    pub(super) fn push(&mut self, batch: WaitingBatch) {
        self.held.resize(self.held.len().max(batch.node + 1), 0);
        self.held[batch.node] += 1;
        self.waiting.push_back(batch);
    }

    /// Whether records from this broker are waiting. The consumer fetches no more from it until they are processed.
    pub(super) fn holds_records_from(&self, node: usize) -> bool {
        self.held.get(node).is_some_and(|batches| *batches > 0)
    }

    /// Stops waiting for the processing time, so that the data check can read the backlog after the load. Each record
    /// is still timed as if it had waited for its turn.
    pub(super) fn hurry(&mut self) {
        self.hurries = true;
    }

    pub(super) fn hurries(&self) -> bool {
        self.hurries
    }

    /// When [`LogWorker::process`] must be called next.
    pub(super) fn next_due_ns(&self) -> u64 {
        match self.waiting.front() {
            None => u64::MAX,
            Some(_) if self.hurries => 0,
            Some(_) => self.free_ns.next_multiple_of(WAKE_INTERVAL_NS),
        }
    }

    /// Passes each step that is due to `apply`, with its partition and the position that `apply` must advance.
    pub(super) fn process(
        &mut self,
        positions: &mut Positions,
        now_ns: u64,
        mut apply: impl FnMut(usize, &mut Position, WorkStep),
    ) {
        while let Some(batch) = self.waiting.front_mut() {
            if let Some(position) = positions.get_mut(batch.handle) {
                let partition = batch.handle.0;
                while let Some(record) = batch.records.pop_front() {
                    // After a leader change, both leaders may have sent the record.
                    if record.offset < position.offset {
                        continue;
                    }
                    if self.free_ns > now_ns && !self.hurries {
                        batch.records.push_front(record);
                        return;
                    }

                    let began_ns = self.free_ns.max(batch.received_ns);
                    self.free_ns = began_ns.saturating_add(self.processing_ns);
                    apply(partition, position, WorkStep::Record(record, began_ns));
                }
                let end = WorkStep::BatchEnd { next_offset: batch.next_offset, is_corrupt: batch.is_corrupt };
                apply(partition, position, end);
            }
            self.held[batch.node] -= 1;
            self.waiting.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::check::{Checker, ReaderGroup};

    fn assign(checker: &mut Checker, positions: &mut Positions) -> PartitionHandle {
        let session = checker.assign(ReaderGroup::ReadBack, 0, 0, 0);
        positions.insert(0, Position::new(session, 0, i64::MAX));
        (0, session)
    }

    fn batch(handle: PartitionHandle, node: usize, offsets: Range<i64>) -> WaitingBatch {
        let records = offsets.clone().map(|offset| WaitingRecord { offset, bytes: 1, stamp: None }).collect();
        WaitingBatch { handle, node, received_ns: 100, records, next_offset: offsets.end, is_corrupt: false }
    }

    /// Returns the offset and start time of each record that is processed by `now_ns`.
    fn process(worker: &mut LogWorker, positions: &mut Positions, now_ns: u64) -> Vec<(i64, u64)> {
        let mut processed = Vec::new();
        worker.process(positions, now_ns, |_, position, step| {
            if let WorkStep::Record(record, began_ns) = step {
                position.offset = record.offset + 1;
                processed.push((record.offset, began_ns));
            }
        });
        processed
    }

    #[test]
    fn records_wait_for_their_turn_and_keep_it_when_the_worker_hurries() {
        let mut positions = Positions::default();
        let handle = assign(&mut Checker::new(1, 1, false), &mut positions);
        let mut worker = LogWorker::new(Duration::from_nanos(10));
        worker.push(batch(handle, 0, 0..3));
        worker.push(batch(handle, 1, 1..5));

        assert_eq!(process(&mut worker, &mut positions, 115), [(0, 100), (1, 110)]);
        assert!(worker.holds_records_from(0));
        assert_eq!(process(&mut worker, &mut positions, 120), [(2, 120)]);
        assert!(!worker.holds_records_from(0) && worker.holds_records_from(1));

        worker.hurry();
        assert_eq!(process(&mut worker, &mut positions, 121), [(3, 130), (4, 140)]);
        assert_eq!(worker.next_due_ns(), u64::MAX);
    }

    #[test]
    fn waiting_records_of_an_earlier_assignment_are_dropped() {
        let mut checker = Checker::new(1, 1, false);
        let mut positions = Positions::default();
        let mut worker = LogWorker::new(Duration::from_nanos(10));
        worker.push(batch(assign(&mut checker, &mut positions), 0, 0..3));

        assign(&mut checker, &mut positions);
        assert_eq!(process(&mut worker, &mut positions, 1_000), []);
        assert!(!worker.holds_records_from(0));
    }
}
