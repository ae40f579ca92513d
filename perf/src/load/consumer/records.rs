//! Checks and measures the records of a Fetch response.

use engine::record::{BatchHeader, Records, crc_matches, payload};

use super::assignment::Role;
use crate::load::group::positions::Position;
use crate::load::interval::{Counts, LatencyKind};
use crate::load::run::{RunContext, RunCounters};

/// The limit for one decompressed batch, far above any batch that the generator sends.
const DECOMPRESSED_BYTES_MAX: usize = 512 << 20;

/// Reads the partitions of one response.
pub(super) struct RecordReader<'a> {
    run: &'a RunContext,
    role: Role,
    received_ns: u64,
    records: u64,
    bytes: u64,
}

impl RecordReader<'_> {
    pub(super) fn new(run: &RunContext, role: Role, received_ns: u64) -> RecordReader<'_> {
        RecordReader { run, role, received_ns, records: 0, bytes: 0 }
    }

    /// Reads one partition's batches and advances its position. The last batch may be incomplete.
    pub(super) fn read(&mut self, mut bytes: &[u8], position: &mut Position, tally: &mut RunCounters) {
        while let Some(header) = BatchHeader::peek(bytes) {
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
            position.offset = tally.checker.rewind(position.session);
        }
    }

    /// Returns `None` if the batch is corrupt.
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
            self.records += 1;
            self.bytes += (value.len() + record.key.map_or(0, <[u8]>::len)) as u64;
            // The last fetch of a pass can overshoot. The tailing groups check those records.
            if record.offset.0 < position.until
                && let Some(stamp) = tally.checker.record(position.session, value)
                && self.role == Role::Tail
            {
                let planned_ns = self.run.local_ns(stamp.planned_ns);
                tally.recorder.latency(LatencyKind::EndToEnd, planned_ns, planned_ns, self.received_ns);
            }
        }
        Some(())
    }

    /// Records the throughput and latency of the fetch that was sent at `sent_ns`.
    pub(super) fn finish(self, sent_ns: u64, tally: &mut RunCounters) {
        if self.records == 0 {
            return;
        }
        let counts = if self.role == Role::CatchUp {
            Counts { records_caught_up: self.records, bytes_caught_up: self.bytes, ..Counts::default() }
        } else {
            tally.recorder.latency(LatencyKind::Fetch, sent_ns, sent_ns, self.received_ns);
            Counts { records_out: self.records, bytes_out: self.bytes, ..Counts::default() }
        };
        tally.recorder.count(self.received_ns, counts);
    }
}
