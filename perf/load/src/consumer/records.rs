//! Checks and measures the records of a Fetch response.

use base::record::{BatchHeader, Records, crc_matches, payload};

use super::assignment::Role;
use crate::group::positions::Position;
use crate::interval::{Counts, LatencyKind};
use crate::run::{RunContext, RunCounters};

/// The maximum size of one decompressed batch, far above that of any batch that the generator sends.
const DECOMPRESSED_BYTES_MAX: usize = 512 << 20;

/// Reads the partitions of one response.
pub(super) struct RecordReader<'a> {
    run: &'a RunContext,
    role: Role,
    received_ns: u64,
    /// The counts for the current partition.
    counts: Counts,
    /// One of the response's partitions that had records. The fetch latency is attributed to that partition's leader.
    partition: Option<usize>,
}

impl RecordReader<'_> {
    pub(super) fn new(run: &RunContext, role: Role, received_ns: u64) -> RecordReader<'_> {
        RecordReader { run, role, received_ns, counts: Counts::default(), partition: None }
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
            if self.read_batch(header, batch, position, tally).is_none() {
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
            self.count(partition, tally);
        }
    }

    fn count(&mut self, partition: usize, tally: &mut RunCounters) {
        let mut counts = std::mem::take(&mut self.counts);
        if self.role.catches_up() {
            counts = Counts {
                records_caught_up: counts.records_out,
                bytes_caught_up: counts.bytes_out,
                ..Counts::default()
            };
        }
        tally.recorder.count_records(partition, self.received_ns, counts);
        self.partition = Some(partition);
    }

    /// Checks and measures the records of one batch. Returns `None` if the batch is corrupt.
    fn read_batch(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        position: &Position,
        tally: &mut RunCounters,
    ) -> Option<()> {
        let records = crc_matches(batch).then(|| payload(batch, DECOMPRESSED_BYTES_MAX))?.ok()?;
        if header.attributes().is_control() {
            return Some(());
        }
        for record in Records::of(header, &records) {
            let record = record.ok()?;
            if record.offset.0 < position.offset {
                continue;
            }
            let value = record.value.unwrap_or_default();
            self.counts.records_out += 1;
            self.counts.bytes_out += (value.len() + record.key.map_or(0, <[u8]>::len)) as u64;
            // A consumer that rereads old records can fetch beyond its end offset `until`. Skip those records here,
            // because the groups that follow the producers check them.
            if record.offset.0 < position.until
                && let Some(stamp) = tally.checker.record(position.session, value)
                && self.role == Role::Tail
            {
                let planned_ns = self.run.local_ns(stamp.planned_ns);
                tally.recorder.latency(LatencyKind::EndToEnd, planned_ns, planned_ns, self.received_ns);
            } else {
                // Records of other clients were never counted in the lag, so reading them must not reduce the lag.
                self.counts.lag_correction += 1;
            }
        }
        Some(())
    }

    /// Records the latency of the fetch that was sent at `sent_ns`.
    pub(super) fn finish(self, sent_ns: u64, tally: &mut RunCounters) {
        if let Some(partition) = self.partition.filter(|_| !self.role.catches_up()) {
            tally.recorder.request_latency(partition, LatencyKind::Fetch, sent_ns, sent_ns, self.received_ns);
        }
    }
}
