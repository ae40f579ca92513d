//! The simulated application of a share consumer. It processes one record at a time, and uses no CPU to do so.

use std::collections::VecDeque;

use base::record::Record;
use client::share::{AcknowledgeType, Acknowledgements, CorruptBatch, for_each_acquired};
use uuid::Uuid;
use wire::share_fetch::PartitionData;

use crate::check::{Acceptance, QueueId, ReaderGroup, SequenceSet};
use crate::clock;
use crate::interval::Counts;
use crate::plan::QueueSettings;
use crate::run::{RunContext, RunCounters};

/// Processed records are counted at most this often, so that fast workers do not wake the thread for each record.
const COUNT_INTERVAL_NS: u64 = 5_000_000;

/// Accepted records of one partition that await the broker's confirmation.
#[derive(Debug)]
pub(super) struct AcceptedRecords {
    pub(super) flat: usize,
    group_index: usize,
    queue: QueueId,
    offsets: SequenceSet,
}

impl AcceptedRecords {
    pub(super) fn start_below(&self, ends: &[i64]) -> bool {
        (self.offsets.start() as i64) < ends[self.flat]
    }

    pub(super) fn settle(self, acceptance: Acceptance, tally: &mut RunCounters) {
        tally.checker.accept(self.queue, &self.offsets, acceptance);
        if matches!(acceptance, Acceptance::Refused) {
            // The broker will deliver these records again, so add them back to the lag.
            tally.recorder.correct_lag(
                self.group_index,
                self.flat,
                clock::now_ns(),
                self.offsets.count() as i64,
            );
        }
        match acceptance {
            Acceptance::Confirmed => tally.share_stats.accepted += self.offsets.count(),
            Acceptance::Unknown | Acceptance::Refused => {
                tally.share_stats.unconfirmed += self.offsets.count()
            }
        }
    }
}

/// Records of one partition whose processing ends at the same time.
#[derive(Debug)]
struct Completion {
    done_ns: u64,
    flat: usize,
    records: u64,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct QueueWorker {
    group: ReaderGroup,
    pub(super) group_index: usize,
    settings: QueueSettings,
    hurries: bool,
    /// When the worker will have processed all records that it has received.
    free_ns: u64,
    /// The records that have not been counted yet: at most one fetch per leader.
    in_progress: VecDeque<Completion>,
    /// Spreads the configured fraction of released records evenly. Each first delivery adds that fraction, and each
    /// release subtracts 1.
    release_credit: f64,
}

impl QueueWorker {
    pub(super) fn new(group: ReaderGroup, group_index: usize, settings: QueueSettings) -> QueueWorker {
        QueueWorker {
            group,
            group_index,
            settings,
            hurries: false,
            free_ns: 0,
            in_progress: VecDeque::new(),
            release_credit: 0.0,
        }
    }

    /// Stops waiting for the processing time, so that the data check can read the backlog after the load. Each record
    /// is still timed as if it had waited for its turn.
    pub(super) fn hurry(&mut self) {
        self.hurries = true;
    }

    /// When the records that the worker has received may be acknowledged.
    pub(super) fn free_ns(&self) -> u64 {
        if self.hurries { 0 } else { self.free_ns }
    }

    /// When [`QueueWorker::count_processed`] should be called next.
    pub(super) fn next_due_ns(&self) -> Option<u64> {
        self.in_progress.front().map(|first| first.done_ns.next_multiple_of(COUNT_INTERVAL_NS))
    }

    /// Adds the records whose processing has ended to the throughput.
    pub(super) fn count_processed(&mut self, now_ns: u64, tally: &mut RunCounters) {
        while let Some(first) =
            self.in_progress.front().filter(|first| self.hurries || first.done_ns <= now_ns)
        {
            let counts = Counts { records_out: first.records, bytes_out: first.bytes, ..Counts::default() };
            tally.recorder.count_read(self.group_index, first.flat, first.done_ns, counts);
            self.in_progress.pop_front();
        }
    }

    fn complete_when_free(&mut self, flat: usize, bytes: u64) {
        match self.in_progress.back_mut() {
            Some(last) if (last.done_ns, last.flat) == (self.free_ns, flat) => {
                last.records += 1;
                last.bytes += bytes;
            }
            _ => self.in_progress.push_back(Completion { done_ns: self.free_ns, flat, records: 1, bytes }),
        }
    }

    /// Checks, measures and acknowledges one partition's acquired records. `flat` is the partition's index across all
    /// topics.
    pub(super) fn process(
        &mut self,
        (topic_id, flat): (Uuid, usize),
        data: &PartitionData<'_>,
        received_ns: u64,
        acknowledgements: &mut Acknowledgements,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> AcceptedRecords {
        let queue = tally.checker.queue(self.group, flat);
        tally.checker.set_time(run.stamp_ns(received_ns));
        let mut offsets = SequenceSet::default();
        let process = |record: &Record<'_>, delivery_count| {
            let (offset, value) = (record.offset.0 as u64, record.value.unwrap_or_default());
            let began_ns = self.free_ns.max(received_ns);
            self.free_ns = began_ns + self.settings.processing_time.as_nanos() as u64;
            let stamp = tally.checker.deliver(queue, offset, value);
            tally.share_stats.count_delivery(delivery_count);
            if delivery_count == 1 && self.take_release() {
                tally.share_stats.released += 1;
                return Ok(AcknowledgeType::Release);
            }
            if let Some(planned_ns) = stamp.map(|stamp| run.local_ns(stamp.planned_ns)) {
                let is_calculated = self.hurries && began_ns > received_ns;
                tally.recorder.end_to_end(self.group_index, flat, planned_ns, began_ns, is_calculated);
            } else {
                // Another client wrote this record, so it was never counted in the lag. Reading it must not reduce
                // the lag.
                tally.recorder.correct_lag(self.group_index, flat, received_ns, 1);
            }
            let bytes = value.len() + record.key.map_or(0, <[u8]>::len);
            self.complete_when_free(flat, bytes as u64);
            offsets.insert(offset..offset.saturating_add(1));
            Ok(AcknowledgeType::Accept)
        };
        if let Err(CorruptBatch) = for_each_acquired(topic_id, data, acknowledgements, process) {
            tally.checker.corrupt_delivery(queue);
        }
        AcceptedRecords { flat, group_index: self.group_index, queue, offsets }
    }

    /// Notes that the leader of a partition had no records to deliver.
    pub(super) fn found_empty(&self, flat: usize, stamp_ns: u64, tally: &mut RunCounters) {
        let queue = tally.checker.queue(self.group, flat);
        tally.checker.queue_empty(queue, stamp_ns);
    }

    fn take_release(&mut self) -> bool {
        let credit = self.release_credit + self.settings.release_fraction;
        self.release_credit = credit.fract();
        credit >= 1.0
    }
}
