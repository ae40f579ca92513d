//! Looks up offsets by timestamp with record precision (ListOffsets).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use base::io::Disk;
use base::record::{BatchHeader, TimestampType};
use base::{Offset, PartitionKey};

use super::state::LogReader;
use crate::log::CorruptRange;
use crate::log::index::TimestampOffset;
use crate::log::scan::ScannedBatch;
use crate::log::timestamp_lookup;
pub use crate::log::timestamp_lookup::TimedOffset;
use crate::partition::tail::TailBatch;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::read::verifier::header_walk::HeaderWalk;
use crate::shard::read::verifier::quarantine::CORRUPTIONS_PER_READ_MAX;

/// The largest batch, after decompression, in which a timestamp lookup searches individual records. For a larger
/// batch the lookup returns the batch's first offset, so the result can be early by one batch but never late.
const DECOMPRESSED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The record that a timestamp lookup searches for.
#[derive(Clone, Copy)]
enum TimestampQuery {
    /// The first record at or after this time.
    Since(i64),
    /// The first record with this timestamp, which is the largest timestamp in the log.
    Max(i64),
}

impl<D: Disk> LogReader<D> {
    /// Returns the first record, in offset order, whose timestamp is at or after `timestamp`, if there is one.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn offset_for_time(
        &self,
        key: PartitionKey,
        timestamp: i64,
    ) -> Result<Option<TimedOffset>, FetchError> {
        self.read_at_stable_revision(key, async || self.find_offset_for_time(key, timestamp).await).await
    }

    async fn find_offset_for_time(
        &self,
        key: PartitionKey,
        timestamp: i64,
    ) -> Result<Option<TimedOffset>, FetchError> {
        let query = TimestampQuery::Since(timestamp);
        let from = self.table.bounds(key)?.log_start;
        let mut after = from;
        loop {
            let found = {
                let partition = self.table.hosted(key)?;
                let segment = timestamp_lookup::segment_for(partition.written(), after, timestamp);
                segment.map(|s| (s.base, partition.written().end_of(s.base)))
            };
            let Some((base, end)) = found else { return Ok(self.scan_tail_for_time(key, from, timestamp)) };
            if let Some(source) = self.open_source_if_readable(key, base).await? {
                let walk = self.walk_for_time(&source, from, timestamp).await?;
                if let Some(found) = self.scan_segment_for_time(&source, walk, from, query).await? {
                    return Ok(Some(found));
                }
            }
            // The segment's matching record is corrupt or below the log start offset, so continue with the next
            // segment.
            after = end;
        }
    }

    /// Whether the time index shows that every record of a corrupt range is older than `timestamp`.
    pub async fn is_range_older(&self, key: PartitionKey, range: &CorruptRange, timestamp: i64) -> bool {
        let Ok(Some(source)) = self.open_source_if_readable(key, range.segment).await else { return false };
        let entry = self.segment_reader.search_time_index(&source, timestamp).await;
        entry.is_ok_and(|entry| entry.is_some_and(|entry| entry.offset(source.base) >= range.end))
    }

    /// The first record with the largest timestamp in the log (KIP-734). `None` if the log is empty
    /// or its records have no timestamps.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn max_timestamp(&self, key: PartitionKey) -> Result<Option<TimedOffset>, FetchError> {
        self.read_at_stable_revision(key, async || self.find_max_timestamp(key).await).await
    }

    async fn find_max_timestamp(&self, key: PartitionKey) -> Result<Option<TimedOffset>, FetchError> {
        let from = self.table.bounds(key)?.log_start;

        // The tail comes first, because its batches may move to a segment during the search.
        let unwritten = self.max_timestamp_in_tail(key, from);
        let written = self.max_timestamp_in_segments(key, from).await?;
        Ok(written.into_iter().chain(unwritten).max_by_key(|found| (found.timestamp, Reverse(found.offset))))
    }

    /// Returns the first record with the largest timestamp in the segments. A segment's recorded maximum timestamp is
    /// only an upper bound. The record with that timestamp may be corrupt or below the log start offset, or a
    /// truncation may have kept the old maximum because it could not read all remaining batches.
    async fn max_timestamp_in_segments(
        &self,
        key: PartitionKey,
        from: Offset,
    ) -> Result<Option<TimedOffset>, FetchError> {
        let rank = |timestamp: i64, offset: Offset| (timestamp, Reverse(offset));
        let (mut best, mut visited) = (None::<TimedOffset>, BTreeSet::new());
        loop {
            let next = timestamp_lookup::segment_of_max(self.table.hosted(key)?.written(), from, &visited)
                .map(|s| (s.base, s.max));
            let may_win = |(base, max): &(Offset, TimestampOffset)| {
                best.is_none_or(|best| rank(best.timestamp, best.offset) < rank(max.timestamp, *base))
            };
            let Some((base, max)) = next.filter(may_win) else { return Ok(best) };
            let source = self.verifier.open_source_or_quarantine(key, base).await?;
            if max.offset >= from {
                let walk = self.verifier.start_header_walk(&source, max.offset).await?;
                let found = self
                    .scan_segment_for_time(&source, walk, from, TimestampQuery::Max(max.timestamp))
                    .await?;
                // Segments are visited by descending maximum timestamp, so no remaining segment has a larger
                // timestamp.
                if found.is_some() {
                    return Ok(best.into_iter().chain(found).max_by_key(|f| rank(f.timestamp, f.offset)));
                }
            }
            let scanned = self.scan_max_timestamp(&source, from.max(base)).await?;
            best = best.into_iter().chain(scanned).max_by_key(|f| rank(f.timestamp, f.offset));
            visited.insert(base);
        }
    }

    /// Returns the first record with the largest timestamp among the batches not yet written to a segment.
    fn max_timestamp_in_tail(&self, key: PartitionKey, from: Offset) -> Option<TimedOffset> {
        let table = self.table.borrow();
        let unwritten = || table.by_key(key).into_iter().flat_map(|p| p.tail().unwritten());
        let exact = |batch: &TailBatch<D::Chunk>| {
            let bytes: Vec<u8> = batch.slices.iter().flat_map(|s| s.iter().copied()).collect();
            timestamp_lookup::first_of_max(&bytes, from, DECOMPRESSED_BYTES_MAX)
        };
        // At most one batch straddles the log start offset.
        let partial = unwritten().find(|b| b.base_offset < from && b.last_offset >= from).and_then(exact);
        let whole = unwritten().filter(|b| b.base_offset >= from);
        let largest = whole.reduce(|best, b| if b.max_timestamp > best.max_timestamp { b } else { best });
        match (partial, largest) {
            (Some(partial), Some(batch)) if batch.max_timestamp <= partial.timestamp => Some(partial),
            (partial, None) => partial,
            (_, Some(batch)) => exact(batch),
        }
    }

    /// Returns the timestamp of the batch that contains `from`, or of the next batch. This is the first record's
    /// timestamp, or the append time for `LogAppendTime`. No records are decompressed. Returns `None` at the end of the
    /// log or if the batch has no timestamp.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn time_at(&self, key: PartitionKey, from: Offset) -> Result<Option<i64>, FetchError> {
        self.read_at_stable_revision(key, async || self.find_time_at(key, from).await).await
    }

    async fn find_time_at(&self, key: PartitionKey, from: Offset) -> Result<Option<i64>, FetchError> {
        let bounds = self.table.bounds(key)?;
        let mut from = from.max(bounds.log_start);
        let header = loop {
            if from >= bounds.high_watermark {
                return Ok(None);
            }
            if self.is_in_memory(key, from) {
                let partition = self.table.hosted(key)?;
                break partition.tail().iter_from(from).next().map(TailBatch::header);
            }
            let source = self.segment_reader.open_source_containing(key, from).await?;
            // The segment may grow during the search, which does not cover the new batches.
            let end = self.table.hosted(key)?.written().end_of(source.base);
            if let Some(batch) = self.first_valid_batch(&source, from).await? {
                break BatchHeader::peek(&batch).copied();
            }
            // The rest of the segment was removed by compaction, or is corrupt.
            from = end;
        };
        let time = header.map(|header| match header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp(),
            // The base timestamp is not a record's timestamp if compaction replaced it with the delete horizon or
            // removed all records. Use the maximum timestamp instead.
            TimestampType::CreateTime if header.delete_horizon().is_some() || header.record_count() == 0 => {
                header.max_timestamp()
            }
            TimestampType::CreateTime => header.base_timestamp(),
        });
        Ok(time.filter(|ms| *ms >= 0))
    }

    /// Returns the segment's first valid batch that ends at or after `from`, if any.
    async fn first_valid_batch(
        &self,
        source: &SegmentSource<D>,
        from: Offset,
    ) -> Result<Option<Vec<u8>>, FetchError> {
        let mut walk = self.verifier.start_header_walk(source, from).await?;
        while let Some(found) =
            self.verifier.find_batch(source, &mut walk, |found| found.header.last_offset() >= from).await?
        {
            if let Some(batch) = self.verifier.read_verified_batch(source, &mut walk, &found).await? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Starts a scan of batch headers at a position before which all records are older than `target`. A time index
    /// entry is trusted only if its timestamp matches the batch that it points to.
    async fn walk_for_time(
        &self,
        source: &SegmentSource<D>,
        from: Offset,
        target: i64,
    ) -> Result<HeaderWalk, FetchError> {
        let start = from.max(source.base);
        let Some(entry) = self.segment_reader.search_time_index(source, target).await? else {
            return self.verifier.start_header_walk(source, start).await;
        };
        let indexed = entry.offset(source.base);
        if indexed <= start {
            return self.verifier.start_header_walk(source, start).await;
        }
        let mut walk = self.verifier.start_header_walk(source, indexed).await?;
        let found = self
            .verifier
            .find_batch(source, &mut walk, |found| found.header.last_offset() >= indexed)
            .await?;
        let agrees = found.is_some_and(|f| f.header.max_timestamp() == entry.timestamp);
        if agrees { Ok(walk) } else { self.verifier.start_header_walk(source, start).await }
    }

    async fn scan_segment_for_time(
        &self,
        source: &SegmentSource<D>,
        mut walk: HeaderWalk,
        from: Offset,
        query: TimestampQuery,
    ) -> Result<Option<TimedOffset>, FetchError> {
        while let Some(found) = self
            .verifier
            .find_batch(source, &mut walk, |found| query.may_contain(&found.header, from))
            .await?
        {
            let Some(batch) = self.verifier.read_verified_batch(source, &mut walk, &found).await? else {
                continue;
            };
            if let Some(found) = query.find(&batch, from) {
                return Ok(Some(found));
            }
            walk.advance_past(&found);
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp among the segment's records from offset `from` on. It
    /// scans all batch headers from that offset.
    async fn scan_max_timestamp(
        &self,
        source: &SegmentSource<D>,
        from: Offset,
    ) -> Result<Option<TimedOffset>, FetchError> {
        let mut best = None::<TimedOffset>;
        for _ in 0..CORRUPTIONS_PER_READ_MAX {
            // The candidates are the batch that straddles `from`, and the first later batch with the largest timestamp.
            let mut candidates: [Option<(HeaderWalk, ScannedBatch)>; 2] = [None, None];
            let mut walk = self.verifier.start_header_walk(source, from).await?;
            while let Some(found) = self
                .verifier
                .find_batch(source, &mut walk, |found| found.header.last_offset() >= from)
                .await?
            {
                let time = found.header.max_timestamp();
                let slot = usize::from(found.header.base_offset() >= from);
                let first = candidates[slot].is_none_or(|(_, largest)| largest.header.max_timestamp() < time);
                if first && found.header.record_count() != 0 {
                    candidates[slot] = Some((walk, found));
                }
                walk.advance_past(&found);
            }
            let mut all_valid = true;
            for (mut walk, found) in candidates.into_iter().flatten() {
                let time = found.header.max_timestamp();
                if best.is_some_and(|best| best.timestamp >= time) {
                    continue;
                }
                match self.verifier.read_verified_batch(source, &mut walk, &found).await? {
                    Some(batch) => {
                        let exact = timestamp_lookup::first_of_max(&batch, from, DECOMPRESSED_BYTES_MAX);
                        let better =
                            |exact: &TimedOffset| best.is_none_or(|best| best.timestamp < exact.timestamp);
                        best = exact.filter(better).or(best);
                    }
                    // The batch is now quarantined, so scan again for the next largest timestamp.
                    None => all_valid = false,
                }
            }
            if all_valid {
                break;
            }
        }
        Ok(best)
    }

    /// Opens the segment at `base`. If its file is missing or unreadable, quarantines it and returns `None`.
    async fn open_source_if_readable(
        &self,
        key: PartitionKey,
        base: Offset,
    ) -> Result<Option<SegmentSource<D>>, FetchError> {
        let revision = self.table.hosted(key)?.revision();
        match self.segment_reader.open_source(key, base).await {
            Ok(source) => Ok(Some(source)),
            Err(FetchError::Disk(error)) => {
                self.verifier.quarantine_segment(key, revision, base, error)?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn scan_tail_for_time(&self, key: PartitionKey, from: Offset, target: i64) -> Option<TimedOffset> {
        let table = self.table.borrow();
        table.by_key(key)?.tail().iter().find_map(|batch| {
            let header = batch.header();
            if !timestamp_lookup::may_hold(&header, from, target) {
                return None;
            }
            let bytes: Vec<u8> = batch.slices.iter().flat_map(|s| s.iter().copied()).collect();
            timestamp_lookup::first_at_or_after(&bytes, from, target, DECOMPRESSED_BYTES_MAX)
        })
    }
}

impl TimestampQuery {
    fn target(self) -> i64 {
        match self {
            TimestampQuery::Since(target) | TimestampQuery::Max(target) => target,
        }
    }

    fn may_contain(self, header: &BatchHeader, from: Offset) -> bool {
        timestamp_lookup::may_hold(header, from, self.target())
    }

    /// Finds the matching record within a candidate batch.
    fn find(self, batch: &[u8], from: Offset) -> Option<TimedOffset> {
        match self {
            TimestampQuery::Since(target) => {
                timestamp_lookup::first_at_or_after(batch, from, target, DECOMPRESSED_BYTES_MAX)
            }
            TimestampQuery::Max(target) => {
                timestamp_lookup::first_of_max(batch, from, DECOMPRESSED_BYTES_MAX)
                    .filter(|found| found.timestamp >= target)
            }
        }
    }
}
