//! Checks what was read from a segment, in steps.
//!
//! A commit goes through its core several times one after the other, and each time waits for whatever that is busy with. The checksums
//! of one answer of 1 MiB take as long as a whole commit does.

use smallvec::SmallVec;

use super::fetched::FetchError;
use super::source::SegmentSource;
use crate::base::{Offset, Site, buggify};
use crate::io::{Disk, Slice};
use crate::log::intact::{self, Checked, Expectation, Stop};
use crate::record::HEADER_BYTES;
use crate::shard::state::Shard;

/// Bytes that are checked at a time, unless one batch has more: about a turn's work.
const STEP_BYTES: usize = 128 * 1024;

impl<D: Disk> Shard<D> {
    /// How far a run of whole batches, with the position and the first offset of the first, is what the log vouches for.
    pub(super) async fn check_run(
        &self,
        slices: &[Slice<D::Chunk>],
        source: &SegmentSource<D>,
        (start, next): (u64, Offset),
        bytes: usize,
    ) -> Result<Checked, FetchError> {
        let mut step = if buggify(Site::ReadLittle) { HEADER_BYTES } else { STEP_BYTES };
        let mut checked = Checked { bytes: 0, next, stop: Stop::End };
        loop {
            self.inner.disk.give_way().await;
            let partition = self.hosted(source.key)?;
            let (next, gaps, epochs) = (checked.next, partition.gaps, &partition.epochs);
            let expectation = Expectation { next, below: source.end_offset, gaps, epochs };
            let (at, left) = (start + checked.bytes as u64, bytes - checked.bytes);
            let more =
                intact::check(&behind(slices, checked.bytes), at, source.end, step.min(left), expectation);
            checked = Checked { bytes: checked.bytes + more.bytes, ..more };
            if step >= left || more.stop != Stop::End {
                return Ok(checked);
            }
            if more.bytes == 0 {
                step *= 2;
            }
        }
    }
}

/// A row of slices without its first `bytes`.
fn behind<C: std::ops::Deref<Target = [u8]>>(slices: &[Slice<C>], mut bytes: usize) -> SmallVec<[&[u8]; 8]> {
    let mut rest = SmallVec::new();
    for slice in slices {
        let passed = bytes.min(slice.len());
        bytes -= passed;
        if passed < slice.len() {
            rest.push(&slice[passed..]);
        }
    }
    rest
}
