//! Compaction planning: which part of a log is cleanable, whether a round is due, and which segments are merged.

use base::{Offset, WallMs};
use metadata::config::TopicSettings;

use crate::log::segments::Segments;

/// The denominator of ratios in parts per million.
const MILLION: u64 = 1_000_000;

/// The topic settings that determine when a log is compacted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanLimits {
    /// `min.compaction.lag.ms`.
    pub lag_min_ms: u64,
    /// `max.compaction.lag.ms`. `u64::MAX` means no limit.
    pub lag_max_ms: u64,
    /// `min.cleanable.dirty.ratio`, in parts per million.
    pub dirty_ppm: u32,
}

impl From<&TopicSettings> for CleanLimits {
    fn from(settings: &TopicSettings) -> CleanLimits {
        CleanLimits {
            lag_min_ms: settings.min_compaction_lag_ms,
            lag_max_ms: settings.max_compaction_lag_ms,
            dirty_ppm: settings.min_cleanable_dirty_ppm,
        }
    }
}

/// The log state that compaction planning depends on.
#[derive(Clone, Copy, Debug)]
pub struct CompactionInputs<'a> {
    /// The segments written so far. The active segment is never compacted.
    pub segments: &'a Segments,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset up to which earlier rounds have compacted the log.
    pub cleaned: Offset,
    /// The last stable offset. Records below it are committed and not part of an open transaction.
    pub last_stable: Offset,
}

/// The dirty range of a log that a compaction round may add to its offset map.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cleanable {
    /// The first dirty offset.
    pub from: Offset,
    /// The exclusive end of the range: a segment's base offset, and at least `from`.
    pub end: Offset,
    /// The size of the already compacted segments before the range.
    pub clean_bytes: u64,
    /// The size of the segments in the range.
    pub dirty_bytes: u64,
}

impl Cleanable {
    /// Returns the dirty ratio in parts per million, or 0 if there are no bytes.
    #[must_use]
    pub fn dirty_ppm(&self) -> u32 {
        let all = self.clean_bytes + self.dirty_bytes;
        let ppm = (u128::from(self.dirty_bytes) * u128::from(MILLION)).checked_div(u128::from(all));
        ppm.unwrap_or(0) as u32
    }
}

/// Returns the cleanable range: the closed segments below the last stable offset, up to the first one with a record
/// newer than `min.compaction.lag.ms`.
#[must_use]
pub fn cleanable(facts: &CompactionInputs<'_>, limits: &CleanLimits, now: WallMs) -> Cleanable {
    let segments = facts.segments;
    let from = facts.cleaned.max(facts.log_start).min(segments.end());
    let mut found = Cleanable { from, end: from, clean_bytes: 0, dirty_bytes: 0 };
    let closed = segments.iter().take(segments.len() - 1);
    for segment in closed {
        let end = segments.end_of(segment.base);
        if end <= from {
            found.clean_bytes += u64::from(segment.bytes);
            continue;
        }
        let age = now.0.saturating_sub(segment.largest_timestamp());
        let young = limits.lag_min_ms > 0 && !u64::try_from(age).is_ok_and(|age| age >= limits.lag_min_ms);
        if end > facts.last_stable || young {
            break;
        }
        found.dirty_bytes += u64::from(segment.bytes);
        found.end = end;
    }
    found
}

/// Returns whether a round should start, because the dirty ratio or the maximum compaction lag is exceeded.
/// `first_timestamp` is the earliest timestamp in the dirty closed segments, if known.
#[must_use]
pub fn is_due(part: &Cleanable, limits: &CleanLimits, first_timestamp: Option<i64>, now: WallMs) -> bool {
    if part.dirty_bytes == 0 {
        return false;
    }
    let lag = limits.lag_max_ms.max(limits.lag_min_ms);
    let overdue = first_timestamp.is_some_and(|first| {
        u64::try_from(now.0.saturating_sub(first)).is_ok_and(|waited| lag != u64::MAX && waited > lag)
    });
    overdue || part.dirty_ppm() > limits.dirty_ppm
}

/// Adjacent segments that compaction merges into one: those with a base offset in `base..end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentGroup {
    /// The base offset of the first segment, and of the merged segment.
    pub base: Offset,
    /// The base offset of the segment after the group.
    pub end: Offset,
    /// The total size of the group's segments, in bytes.
    pub bytes: u64,
    /// The number of segments.
    pub count: usize,
}

/// Splits the segments that cover `log_start..end` into groups that fit in `segment_bytes` even if no record is
/// removed. Segments below the log start offset are skipped, because retention may have deleted their files.
#[must_use]
pub fn groups(segments: &Segments, log_start: Offset, end: Offset, segment_bytes: u32) -> Vec<SegmentGroup> {
    let mut groups: Vec<SegmentGroup> = Vec::new();
    let closed = segments.iter().take(segments.len() - 1);
    let visible = closed.skip_while(|s| segments.end_of(s.base) <= log_start);
    for segment in visible.take_while(|s| s.base < end) {
        let next = segments.end_of(segment.base);
        let bytes = u64::from(segment.bytes);
        if let Some(last) = groups.last_mut() {
            let near = next.0 - 1 - last.base.0 <= i64::from(i32::MAX);
            if last.bytes + bytes <= u64::from(segment_bytes) && near {
                (last.end, last.bytes, last.count) = (next, last.bytes + bytes, last.count + 1);
                continue;
            }
        }
        groups.push(SegmentGroup { base: segment.base, end: next, bytes, count: 1 });
    }
    groups
}
