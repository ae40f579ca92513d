//! Finds the aborted batches among those read for a share fetch, and selects the batches that contain acquired
//! records.

use std::ops::{Deref, Range};

use base::io::Slice;
use base::record::BatchHeader;
use base::{Bug, Offset, planted};
use coordinator::share::{AcquiredRange, LogBatch};
use storage::log::index::AbortedTxn;
use storage::log::scan::{CorruptBatch, HeaderScanner, Step};

/// A record batch and its byte position in the data that was read.
pub(super) struct ReadBatch {
    pub(super) batch: LogBatch,
    bytes: Range<usize>,
}

/// Lists the whole batches in `slices`. Share consumers do not filter aborted records, so the broker has to.
pub(super) fn scan<S: Deref<Target = [u8]>>(
    slices: &[S],
    mut aborted: Vec<AbortedTxn>,
) -> Result<Vec<ReadBatch>, CorruptBatch> {
    aborted.sort_unstable_by_key(|txn| (txn.producer, txn.last));
    let end = slices.iter().map(|slice| slice.len() as u64).sum();
    let (mut scanner, mut batches) = (HeaderScanner::new(slices, 0, end, Offset::ZERO), Vec::new());
    while let Step::Batch(found) = scanner.next()? {
        let (header, start) = (&found.header, found.position as usize);
        let has_records = !header.attributes().is_control() && header.record_count() > 0;
        let deliverable = has_records && (!is_aborted(header, &aborted) || planted(Bug::ShareAbortedRecords));
        let batch = LogBatch { offsets: header.base_offset()..header.next_offset(), deliverable };
        batches.push(ReadBatch { batch, bytes: start..start + found.bytes });
    }
    Ok(batches)
}

/// Returns whether a batch belongs to one of the `aborted` transactions, which must be sorted by producer and offset.
fn is_aborted(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    let (producer, offset) = (header.producer_id(), header.base_offset());
    let next = aborted.get(aborted.partition_point(|txn| (txn.producer, txn.last) < (producer, offset)));
    header.attributes().is_transactional()
        && next.is_some_and(|txn| txn.producer == producer && txn.first <= offset)
}

/// Returns the parts of `slices` that hold the batches with acquired records, without copying.
pub(super) fn acquired_slices<C: Clone + Deref<Target = [u8]>>(
    slices: &[Slice<C>],
    batches: &[ReadBatch],
    acquired: &[AcquiredRange],
) -> Vec<Slice<C>> {
    let (mut selected, mut index, mut slice_start) = (Vec::new(), 0, 0);
    for mut range in acquired_bytes(batches, acquired) {
        while !range.is_empty() {
            let slice_end = slice_start + slices[index].len();
            if range.start < slice_end {
                let bytes = range.end.min(slice_end) - range.start;
                selected.push(slices[index].slice(range.start - slice_start, bytes));
                range.start += bytes;
            } else {
                (index, slice_start) = (index + 1, slice_end);
            }
        }
    }
    selected
}

/// Splits ranges of acquired records at the first batch boundary after every `batch_size` records. A `batch_size` of
/// 0 disables splitting.
pub(super) fn split_ranges(
    ranges: Vec<AcquiredRange>,
    batches: &[ReadBatch],
    batch_size: usize,
) -> Vec<AcquiredRange> {
    if batch_size == 0 {
        return ranges;
    }
    let mut boundaries = batches.iter().map(|read| read.batch.offsets.start).peekable();
    let mut split = Vec::with_capacity(ranges.len());
    for mut range in ranges {
        while let Some(boundary) = boundaries.next_if(|boundary| *boundary < range.offsets.end) {
            if boundary.0 - range.offsets.start.0 >= batch_size as i64 {
                split.push(AcquiredRange { offsets: range.offsets.start..boundary, ..range });
                range.offsets.start = boundary;
            }
        }
        split.push(range);
    }
    split
}

fn acquired_bytes(batches: &[ReadBatch], acquired: &[AcquiredRange]) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for ReadBatch { batch, bytes } in batches {
        let next = acquired.get(acquired.partition_point(|range| range.offsets.end <= batch.offsets.start));
        if next.is_some_and(|range| range.offsets.start < batch.offsets.end) {
            match ranges.last_mut() {
                Some(last) if last.end == bytes.start => last.end = bytes.end,
                _ => ranges.push(bytes.clone()),
            }
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_batches_with_acquired_records_are_selected_across_slice_boundaries() {
        let batch = |index: usize| ReadBatch {
            batch: LogBatch {
                offsets: Offset(index as i64 * 10)..Offset(index as i64 * 10 + 10),
                deliverable: true,
            },
            bytes: index * 3..index * 3 + 3,
        };
        let batches: Vec<_> = (0..6).map(batch).collect();
        let acquired = [(12, 13), (19, 30), (40, 41)]
            .map(|(start, end)| AcquiredRange { offsets: Offset(start)..Offset(end), delivery_count: 1 });
        for size in 1..=18 {
            let slices: Vec<_> =
                b"aaabbbcccdddeeefff".chunks(size).map(|chunk| Slice::new(chunk, 0, chunk.len())).collect();
            let selected = acquired_slices(&slices, &batches, &acquired);
            assert_eq!(selected.iter().flat_map(|slice| slice.to_vec()).collect::<Vec<_>>(), b"bbbccceee");
        }
    }
}
