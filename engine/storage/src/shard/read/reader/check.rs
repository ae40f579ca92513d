//! Verifies batches read from a segment, yielding to other tasks between steps.
//!
//! A group commit needs the core several times in succession, and each time waits for the running task to yield.
//! Checksumming a 1 MiB fetch response at once would take as long as a whole commit.

use base::io::{Disk, Slice};
use base::record::HEADER_BYTES;
use base::{Offset, Site, buggify};
use smallvec::SmallVec;

use super::state::LogReader;
use crate::log::integrity::{self, Expectation, IntegrityStop, VerifiedPrefix};
use crate::log::scan::{self, BatchRun, Budget, HeaderScanner};
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;

/// Bytes verified between yields, about one scheduling turn of work. A larger batch is verified in one step. A group
/// commit has to be scheduled about eight times, and without these yields it would wait each time until a whole fetch
/// response was verified.
const STEP_BYTES: usize = 128 * 1024;

impl<D: Disk> LogReader<D> {
    /// Measures the batches within `budget` that begin at file position `start`. For bytes that come from the
    /// segment writer, also returns whether they have every offset from `next` on, and the epochs of those offsets.
    pub(super) fn measure_batches(
        &self,
        (slices, is_as_written): (&[Slice<D::Chunk>], bool),
        source: &SegmentSource<D>,
        (start, next): (u64, Offset),
        budget: Budget,
    ) -> Result<(BatchRun, bool), FetchError> {
        let partition = self.table.hosted(source.key)?;
        let mut due = Expectation { next, below: source.end_offset, gaps: false, epochs: partition.epochs() };
        let mut are_in_place = is_as_written;

        let walk = HeaderScanner::new(slices, start, source.end, source.base);
        let run = scan::whole_batches(walk, budget, |header| {
            are_in_place = are_in_place && integrity::header_flaw(header, due).is_none();
            due.next = header.next_offset();
        })?;
        Ok((run, are_in_place))
    }

    /// Verifies `bytes` of complete batches that begin at file position `start`, where offset `next` is expected.
    /// Returns the valid prefix.
    pub(super) async fn verify_read_batches(
        &self,
        slices: &[Slice<D::Chunk>],
        source: &SegmentSource<D>,
        (start, next): (u64, Offset),
        bytes: usize,
    ) -> Result<VerifiedPrefix, FetchError> {
        let mut step = if buggify(Site::ReadLittle) { HEADER_BYTES } else { STEP_BYTES };
        let mut checked = VerifiedPrefix { bytes: 0, next, stop: IntegrityStop::End };
        loop {
            self.env.disk.yield_to_writes().await;
            let partition = self.table.hosted(source.key)?;
            let (next, gaps, epochs) = (checked.next, partition.may_have_gaps(), partition.epochs());
            let expectation = Expectation { next, below: source.end_offset, gaps, epochs };
            let (at, left) = (start + checked.bytes as u64, bytes - checked.bytes);
            let more = integrity::check(
                &skip_bytes(slices, checked.bytes),
                at,
                source.end,
                step.min(left),
                expectation,
            );
            checked = VerifiedPrefix { bytes: checked.bytes + more.bytes, ..more };
            if step >= left || more.stop != IntegrityStop::End {
                return Ok(checked);
            }
            if more.bytes == 0 {
                step *= 2;
            }
        }
    }
}

/// Returns the slices without their first `bytes` bytes.
fn skip_bytes<C: std::ops::Deref<Target = [u8]>>(
    slices: &[Slice<C>],
    mut bytes: usize,
) -> SmallVec<[&[u8]; 8]> {
    let mut rest = SmallVec::new();
    for slice in slices {
        let skipped = bytes.min(slice.len());
        bytes -= skipped;
        if skipped < slice.len() {
            rest.push(&slice[skipped..]);
        }
    }
    rest
}
