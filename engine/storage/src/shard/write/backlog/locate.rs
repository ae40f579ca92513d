//! Finds the batches of a deferred range in the journal, using the map of each journal file that the range spans.

use std::ops::Range;

use base::PartitionKey;
use base::io::{Disk, DiskError, DiskResult};

use super::map::MappedBatch;
use super::state::Backlog;
use crate::partition::deferred::DeferredRange;

/// The journal locations of the batches that overlap a requested part of a deferred range.
#[derive(Default)]
pub(super) struct LocatedBatches {
    /// The batches of each file, in segment order.
    pub(super) files: Vec<FileBatches>,
    /// A read error that may hide further batches.
    pub(super) read_error: Option<DiskError>,
}

/// The requested batches that one journal file holds.
pub(super) struct FileBatches {
    pub(super) incarnation: u64,
    /// Never empty.
    pub(super) batches: Vec<MappedBatch>,
    /// The size of all the range's batches in this file, whether requested or not.
    pub(super) range_bytes: u64,
}

impl<D: Disk> Backlog<D> {
    pub(super) async fn locate(
        &self,
        key: PartitionKey,
        range: &DeferredRange,
        positions: &Range<u64>,
    ) -> DiskResult<LocatedBatches> {
        let mut located = LocatedBatches::default();
        let mut from = self.search_file(key, range, positions.start).await?;
        while let Some(incarnation) = self.next_file(from, range.last.incarnation) {
            let cached = self.map(incarnation).await?;
            let all = cached.map.batches(key, range);
            let rest = &all[all.partition_point(|batch| batch.end() <= positions.start)..];
            let wanted = &rest[..rest.partition_point(|batch| u64::from(batch.position) < positions.end)];
            if !wanted.is_empty() {
                let range_bytes = all[all.len() - 1].end().saturating_sub(all[0].position.into());
                located.files.push(FileBatches { incarnation, batches: wanted.to_vec(), range_bytes });
            }
            located.read_error = located.read_error.or(cached.read_error);
            if all.last().is_some_and(|batch| batch.end() >= positions.end) {
                break;
            }
            from = incarnation + 1;
        }
        Ok(located)
    }

    /// Binary searches the journal files of a deferred range for the last file that has a batch at or before segment
    /// position `position`.
    async fn search_file(&self, key: PartitionKey, range: &DeferredRange, position: u64) -> DiskResult<u64> {
        let (mut low, mut high) = (range.first.incarnation, range.last.incarnation);
        while low < high && position > range.start {
            let middle = low + (high - low).div_ceil(2);
            match self.first_file_with_batches(key, range, middle, high).await? {
                Some((incarnation, held)) if held.contains(&position) => return Ok(incarnation),
                Some((incarnation, held)) if held.start < position => low = incarnation,
                _ => high = middle - 1,
            }
        }
        Ok(low)
    }

    /// Returns the first journal file with an incarnation in `from..=to` that has batches of the range, and the
    /// segment positions that those batches cover.
    async fn first_file_with_batches(
        &self,
        key: PartitionKey,
        range: &DeferredRange,
        mut from: u64,
        to: u64,
    ) -> DiskResult<Option<(u64, Range<u64>)>> {
        while let Some(incarnation) = self.next_file(from, to) {
            let cached = self.map(incarnation).await?;
            let batches = cached.map.batches(key, range);
            if let Some((first, last)) = batches.first().zip(batches.last()) {
                return Ok(Some((incarnation, u64::from(first.position)..last.end())));
            }
            from = incarnation + 1;
        }
        Ok(None)
    }

    /// Returns the segment position up to which the deferred range is stored in its first journal file.
    pub(in crate::shard) async fn end_of_first_file(
        &self,
        key: PartitionKey,
        range: &DeferredRange,
    ) -> DiskResult<u64> {
        let first = self.first_file_with_batches(key, range, range.first.incarnation, range.last.incarnation);
        Ok(first.await?.map_or(range.end, |(_, held)| held.end.max(range.start)))
    }

    /// Returns the first retained file with an incarnation in `from..=to`.
    pub(in crate::shard) fn next_file(&self, from: u64, to: u64) -> Option<u64> {
        self.state.borrow().files.range(from..).next().map(|(found, _)| *found).filter(|found| *found <= to)
    }
}
