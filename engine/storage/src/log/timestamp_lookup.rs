//! Timestamp lookups for ListOffsets.
//!
//! A lookup picks a segment by its maximum timestamp, uses the time and offset indexes to find a position, and then
//! scans batches and finally records. Timestamps need not be monotonic. The result is the matching record with the
//! lowest offset.

use std::collections::BTreeSet;

use base::record::{BatchHeader, Records, TimestampType, payload};
use base::{LeaderEpoch, Offset};

use crate::log::index::NO_TIMESTAMP;
use crate::log::segments::{Segment, Segments};

/// A record's offset, timestamp and leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimedOffset {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp in milliseconds.
    pub timestamp: i64,
    /// The leader epoch of the record's batch.
    pub leader_epoch: LeaderEpoch,
}

/// Returns the first segment that ends above `from`, the log start offset, and has a timestamp at or after `target`.
/// The caller starts scanning where that segment's indexes point, but not below `from`, and continues into later
/// segments.
#[must_use]
pub fn segment_for(segments: &Segments, from: Offset, target: i64) -> Option<&Segment> {
    segments.iter().find(|s| s.bytes > 0 && s.max.timestamp >= target && segments.end_of(s.base) > from)
}

/// Returns the first segment with the highest maximum timestamp, among those that end above `from`, the log start
/// offset. Segments whose base offset is in `but` are excluded.
#[must_use]
pub fn segment_of_max<'a>(
    segments: &'a Segments,
    from: Offset,
    but: &BTreeSet<Offset>,
) -> Option<&'a Segment> {
    let held =
        segments.iter().filter(|s| s.bytes > 0 && s.max.timestamp >= 0 && segments.end_of(s.base) > from);
    let held = held.filter(|s| !but.contains(&s.base));
    held.reduce(|best, s| if s.max.timestamp > best.max.timestamp { s } else { best })
}

/// Returns whether a batch may contain a record at or after offset `from` with a timestamp at or after `target`.
/// Other batches need not be decompressed.
#[must_use]
pub fn may_hold(header: &BatchHeader, from: Offset, target: i64) -> bool {
    header.record_count() != 0 && header.max_timestamp() >= target && header.last_offset() >= from
}

/// Returns the batch's first record at or after offset `from` whose timestamp is at or after `target`.
///
/// With `LogAppendTime`, all records have the batch's timestamp, so nothing is decompressed. If the records cannot be
/// decoded, or decompress to more than `inflate_bytes_max`, each is assumed to have the batch's maximum timestamp.
/// The result may then be too early, but a consumer that starts there misses nothing.
#[must_use]
pub fn first_at_or_after(
    batch: &[u8],
    from: Offset,
    target: i64,
    inflate_bytes_max: usize,
) -> Option<TimedOffset> {
    let header = BatchHeader::peek(batch).filter(|header| may_hold(header, from, target))?;
    let whole = timed(header, header.base_offset().max(from), header.max_timestamp());
    if header.attributes().timestamp_type() == TimestampType::LogAppendTime {
        return Some(whole);
    }
    first(batch, header, inflate_bytes_max, |found| found.offset >= from && found.timestamp >= target)
        .unwrap_or(Some(whole))
}

/// Returns the first record with the highest timestamp among the batch's records at or after `from`. This serves
/// ListOffsets with `MAX_TIMESTAMP` (−3).
///
/// Falls back to the batch's last offset if the records cannot be decoded, or if the whole batch is searched and no
/// record matches the header's maximum. Returns `None` if no record has a timestamp.
#[must_use]
pub fn first_of_max(batch: &[u8], from: Offset, inflate_bytes_max: usize) -> Option<TimedOffset> {
    let header = BatchHeader::peek(batch).filter(|header| may_hold(header, from, 0))?;
    let max = header.max_timestamp();
    if header.attributes().timestamp_type() == TimestampType::LogAppendTime {
        return Some(timed(header, header.base_offset().max(from), max));
    }
    let last = timed(header, header.last_offset(), max);
    if from <= header.base_offset() {
        let exact = first(batch, header, inflate_bytes_max, |found| found.timestamp == max).ok().flatten();
        return Some(exact.unwrap_or(last));
    }
    // The maximum timestamp in the batch header may belong to a record below `from`, so compare all remaining
    // records.
    let mut best: Option<TimedOffset> = None;
    let read = first(batch, header, inflate_bytes_max, |found| {
        let better = found.timestamp > best.map_or(NO_TIMESTAMP, |best| best.timestamp);
        if found.offset >= from && better {
            best = Some(*found);
        }
        false
    });
    if read.is_ok() { best } else { Some(last) }
}

/// The batch's records cannot be decoded.
struct Unreadable;

fn first(
    batch: &[u8],
    header: &BatchHeader,
    inflate_bytes_max: usize,
    mut wanted: impl FnMut(&TimedOffset) -> bool,
) -> Result<Option<TimedOffset>, Unreadable> {
    let records = payload(batch, inflate_bytes_max).map_err(|_| Unreadable)?;
    for record in Records::of(header, &records) {
        let record = record.map_err(|_| Unreadable)?;
        let found = timed(header, record.offset, record.timestamp);
        if wanted(&found) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn timed(header: &BatchHeader, offset: Offset, timestamp: i64) -> TimedOffset {
    TimedOffset { offset, timestamp, leader_epoch: header.leader_epoch() }
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, Codec, stamp_append_time};
    use base::{Now, WallMs};

    use super::*;
    use crate::log::fixture::Batch;

    /// Creates one segment per maximum timestamp, each with a single batch of ten records.
    fn log(timestamps: &[i64]) -> Segments {
        let mut segments = Segments::new(Offset(0), Now::default(), 0);
        for (i, &max_timestamp) in timestamps.iter().enumerate() {
            segments.roll(Now::default());
            let batch = Batch { base: 10 * i as i64, records: 10, max_timestamp, ..Batch::default() };
            let place = segments.end_place();
            segments.apply(&batch.header(), place, Now::default(), 4096).expect("continues");
        }
        segments
    }

    #[test]
    fn lookup_starts_in_the_first_segment_that_reaches_the_target_time() {
        let segments = log(&[50, 20, 70, 70]);
        let base = |from, target| segment_for(&segments, Offset(from), target).map(|s| s.base.0);
        assert_eq!(base(0, 10), Some(0));
        assert_eq!(base(0, 51), Some(20));
        assert_eq!(base(0, 71), None);
        assert_eq!(base(10, 10), Some(10));
        assert_eq!(base(35, 10), Some(30));
        assert_eq!(base(40, 10), None);
    }

    #[test]
    fn max_timestamp_lookup_picks_the_first_segment_with_that_timestamp() {
        let base =
            |log: &Segments, from| segment_of_max(log, Offset(from), &BTreeSet::new()).map(|s| s.base.0);
        assert_eq!(base(&log(&[50, 70, 20, 70]), 0), Some(10));
        assert_eq!(base(&log(&[50, 70, 20, 70]), 20), Some(30));
        assert_eq!(base(&log(&[-1, -1]), 0), None);
        assert_eq!(base(&log(&[]), 0), None);
    }

    const MAX: usize = 1 << 20;

    /// Builds a batch at offset 100 whose records have the timestamps 1000, 1300, 1100 and 1300.
    fn batch(codec: Codec) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        for timestamp in [1_000, 1_300, 1_100, 1_300] {
            builder.push(timestamp, None, Some(b"value"), &[]);
        }
        let mut bytes = builder.finish();
        BatchHeader::peek_mut(&mut bytes).expect("a header").stamp(Offset(100), LeaderEpoch(6));
        bytes
    }

    fn find(batch: &[u8], from: i64, target: i64) -> Option<(i64, i64)> {
        first_at_or_after(batch, Offset(from), target, MAX).map(|t| (t.offset.0, t.timestamp))
    }

    #[test]
    fn lookup_finds_the_exact_record_with_every_codec() {
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let batch = batch(codec);
            assert_eq!(find(&batch, 0, 0), Some((100, 1_000)));
            assert_eq!(find(&batch, 0, 1_001), Some((101, 1_300)));
            assert_eq!(find(&batch, 102, 1_001), Some((102, 1_100)));
            assert_eq!(find(&batch, 102, 1_101), Some((103, 1_300)));
            assert_eq!(find(&batch, 0, 1_301), None);
            assert_eq!(find(&batch, 104, 0), None);
            let max = TimedOffset { offset: Offset(101), timestamp: 1_300, leader_epoch: LeaderEpoch(6) };
            assert_eq!(first_of_max(&batch, Offset(0), MAX), Some(max));
            let rest = |from| first_of_max(&batch, Offset(from), MAX).map(|t| (t.offset.0, t.timestamp));
            assert_eq!(rest(102), Some((103, 1_300)));
            assert_eq!(rest(104), None);
        }
    }

    #[test]
    fn undecodable_batch_falls_back_to_its_header_offsets() {
        let mut batch = batch(Codec::Zstd);
        batch[61..].fill(0xEE);
        assert_eq!(find(&batch, 0, 1_001), Some((100, 1_300)));
        assert_eq!(find(&batch, 102, 1_001), Some((102, 1_300)));
        assert_eq!(find(&batch, 0, 1_301), None);
        assert_eq!(first_of_max(&batch, Offset(0), MAX).map(|t| t.offset), Some(Offset(103)));
        assert_eq!(first_of_max(&batch, Offset(102), MAX).map(|t| t.offset), Some(Offset(103)));
    }

    #[test]
    fn log_append_time_applies_to_every_record_in_the_batch() {
        let mut batch = batch(Codec::None);
        stamp_append_time(&mut batch, WallMs(2_000));
        assert_eq!(find(&batch, 102, 1_500), Some((102, 2_000)));
        assert_eq!(find(&batch, 0, 2_001), None);
        assert_eq!(first_of_max(&batch, Offset(0), MAX).map(|t| t.offset), Some(Offset(100)));
        assert_eq!(first_of_max(&batch, Offset(102), MAX).map(|t| t.offset), Some(Offset(102)));
    }
}
