//! Checks and measures the records of a Fetch response.

use std::collections::VecDeque;

use base::record::{BatchHeader, Record, Records, crc_matches, payload};

use super::assignment::Role;
use super::log_worker::{LogWorker, WaitingBatch, WaitingRecord, WorkStep};
use crate::group::positions::{PartitionHandle, Position, Positions};
use crate::interval::{Counts, LatencyKind};
use crate::run::{RunContext, RunCounters};

/// The maximum size of one decompressed batch, far above that of any batch that the generator sends.
const DECOMPRESSED_BYTES_MAX: usize = 512 << 20;

/// The facts about a consumer that decide how its reads are measured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) role: Role,
    /// The index of the consumer's group among the groups with the same role.
    pub(super) group: usize,
    /// Whether the consumer has joined a real consumer group.
    pub(super) is_member: bool,
}

/// Reads the partitions of one response.
pub(super) struct RecordReader<'a> {
    run: &'a RunContext,
    role: Role,
    group: usize,
    received_ns: u64,
    /// Whether `received_ns` is a record's calculated turn, which has yet to come.
    is_calculated: bool,
    /// The counts for the current partition.
    counts: Counts,
    /// One of the response's partitions that had records. The fetch latency is attributed to that partition's leader.
    partition: Option<usize>,
}

impl RecordReader<'_> {
    pub(super) fn new(run: &RunContext, reading: Reading, received_ns: u64) -> RecordReader<'_> {
        let Reading { role, group, .. } = reading;
        RecordReader {
            run,
            role,
            group,
            received_ns,
            is_calculated: false,
            counts: Counts::default(),
            partition: None,
        }
    }

    /// Reads one partition's batches and advances its position. The last batch may be incomplete.
    pub(super) fn read(
        &mut self,
        partition: usize,
        mut bytes: &[u8],
        position: &mut Position,
        tally: &mut RunCounters,
    ) {
        tally.checker.served(position.session, self.run.stamp_ns(self.received_ns));
        while let Some(header) = BatchHeader::peek(bytes) {
            if self.role == Role::CatchUpOnce && position.offset >= position.until {
                break;
            }

            let Some(total) = header.total_bytes() else {
                tally.checker.corrupt_batch(position.session);
                break;
            };
            let Some((batch, rest)) = bytes.split_at_checked(total) else { break };
            bytes = rest;
            if header.last_offset().0 < position.offset {
                continue;
            }
            if self.read_batch(partition, header, batch, position, tally).is_none() {
                tally.checker.corrupt_batch(position.session);
            }
            position.offset = header.next_offset().0.max(position.offset);
            tally.checker.advance(position.session, position.offset.min(position.until));
        }

        if position.offset >= position.until {
            // Rewinding completes the pass for the data check, even if no other pass follows.
            let origin = tally.checker.rewind(position.session);
            if self.role != Role::CatchUpOnce {
                position.offset = origin;
            }
        }

        if self.counts.records_out > 0 {
            self.count(partition, position, tally);
        }
    }

    /// Passes one partition's batches from the broker `node` to `worker`, which reads them later.
    pub(super) fn hold(
        &mut self,
        handle: PartitionHandle,
        node: usize,
        mut bytes: &[u8],
        worker: &mut LogWorker,
        tally: &mut RunCounters,
    ) {
        let received_ns = self.received_ns;
        tally.checker.served(handle.1, self.run.stamp_ns(received_ns));
        while let Some(header) = BatchHeader::peek(bytes) {
            let Some(total) = header.total_bytes() else {
                tally.checker.corrupt_batch(handle.1);
                break;
            };
            let Some((batch, rest)) = bytes.split_at_checked(total) else { break };
            bytes = rest;

            let mut records = VecDeque::new();
            let is_corrupt =
                for_each_record(header, batch, |record| records.push_back(WaitingRecord::of(record)))
                    .is_none();
            let next_offset = header.next_offset().0;
            worker.push(WaitingBatch { handle, node, received_ns, records, next_offset, is_corrupt });
            self.partition = Some(handle.0);
        }
    }

    fn count(&mut self, partition: usize, position: &mut Position, tally: &mut RunCounters) {
        let mut counts = std::mem::take(&mut self.counts);
        self.partition = Some(partition);
        if self.role == Role::Tail {
            position.uncommitted += counts.records_out - counts.lag_correction as u64;
            tally.recorder.count_read(self.group, partition, self.received_ns, counts);
            return;
        }

        if self.role.catches_up() {
            counts = Counts {
                records_caught_up: counts.records_out,
                bytes_caught_up: counts.bytes_out,
                ..Counts::default()
            };
        }
        tally.recorder.count_records(partition, self.received_ns, counts);
    }

    /// Checks and measures the records of one batch. Returns `None` if the batch is corrupt.
    fn read_batch(
        &mut self,
        partition: usize,
        header: &BatchHeader,
        batch: &[u8],
        position: &Position,
        tally: &mut RunCounters,
    ) -> Option<()> {
        for_each_record(header, batch, |record| {
            if record.offset.0 >= position.offset {
                let value = record.value.unwrap_or_default();
                let bytes = (value.len() + record.key.map_or(0, <[u8]>::len)) as u64;
                self.read_record(partition, record.offset.0, value, bytes, position, tally);
            }
        })
    }

    #[inline]
    fn read_record(
        &mut self,
        partition: usize,
        offset: i64,
        value: &[u8],
        bytes: u64,
        position: &Position,
        tally: &mut RunCounters,
    ) {
        self.counts.records_out += 1;
        self.counts.bytes_out += bytes;
        // A consumer that rereads old records can fetch beyond its end offset `until`. Skip those records here,
        // because the groups that follow the producers check them.
        if offset < position.until
            && let Some(stamp) = tally.checker.record(position.session, value)
            && self.role == Role::Tail
        {
            let planned_ns = self.run.local_ns(stamp.planned_ns);
            tally.recorder.end_to_end(
                self.group,
                partition,
                planned_ns,
                self.received_ns,
                self.is_calculated,
            );
        } else {
            // Records of other clients were never counted in the lag, so reading them must not reduce the lag.
            self.counts.lag_correction += 1;
        }
    }

    /// Records the latency of the fetch that was sent at `sent_ns`.
    pub(super) fn finish(self, sent_ns: u64, tally: &mut RunCounters) {
        let is_measured = match self.role {
            Role::Tail => tally.recorder.is_in_totals(self.group),
            role => !role.catches_up(),
        };
        if let Some(partition) = self.partition.filter(|_| is_measured) {
            tally.recorder.request_latency(partition, LatencyKind::Fetch, sent_ns, sent_ns, self.received_ns);
        }
    }
}

/// Visits the records of a batch, unless it is a control batch. Returns `None` if the batch is corrupt.
#[inline]
fn for_each_record(header: &BatchHeader, batch: &[u8], mut visit: impl FnMut(&Record<'_>)) -> Option<()> {
    let records = crc_matches(batch).then(|| payload(batch, DECOMPRESSED_BYTES_MAX))?.ok()?;
    if !header.attributes().is_control() {
        for record in Records::of(header, &records) {
            visit(&record.ok()?);
        }
    }
    Some(())
}

/// Checks and measures the records whose turn has come in `worker`. Returns whether any position advanced.
pub(super) fn process_waiting(
    worker: &mut LogWorker,
    group: usize,
    positions: &mut Positions,
    run: &RunContext,
    tally: &mut RunCounters,
    now_ns: u64,
) -> bool {
    let hurries = worker.hurries();
    let mut advanced = false;
    worker.process(positions, now_ns, |partition, position, step| {
        let next_offset = match step {
            WorkStep::Record(record, began_ns) => {
                let mut reader =
                    RecordReader::new(run, Reading { role: Role::Tail, group, is_member: false }, began_ns);
                reader.is_calculated = began_ns > now_ns && hurries;
                reader.read_record(partition, record.offset, record.stamp(), record.bytes, position, tally);
                reader.count(partition, position, tally);
                record.offset + 1
            }
            WorkStep::BatchEnd { next_offset, .. } if next_offset <= position.offset => return,
            WorkStep::BatchEnd { next_offset, is_corrupt } => {
                if is_corrupt {
                    tally.checker.corrupt_batch(position.session);
                }
                next_offset
            }
        };
        position.offset = next_offset;
        tally.checker.advance(position.session, next_offset);
        advanced = true;
    });
    advanced
}
