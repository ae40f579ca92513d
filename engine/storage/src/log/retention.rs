//! Decides which old segments retention deletes. This module only plans the deletion.

use base::{Offset, WallMs};
use metadata::config::TopicSettings;

use crate::log::segments::{Segment, Segments};

/// A topic's time and size retention limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RetentionLimits {
    /// `retention.ms`. `None` means unlimited.
    pub ms: Option<u64>,
    /// `retention.bytes`. A segment is deleted only if at least this many bytes remain afterwards.
    pub bytes: Option<u64>,
}

impl From<&TopicSettings> for RetentionLimits {
    /// A topic that is only compacted has no time or size limit.
    fn from(settings: &TopicSettings) -> RetentionLimits {
        if !settings.cleanup.deletes() {
            return RetentionLimits::default();
        }
        RetentionLimits { ms: settings.retention_ms, bytes: settings.retention_bytes }
    }
}

/// The reason for deleting records that were already unreadable, for example after a `DeleteRecords` request.
pub const BELOW_LOG_START: &str = "below the log start offset";

/// The segments that retention should delete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RetentionPlan {
    /// The new log start offset. It never decreases, and never exceeds the high watermark.
    pub log_start: Offset,
    /// Base offsets of the segments to drop, oldest first.
    pub drop: Vec<Offset>,
    /// Whether the active segment is deleted too, in which case the log must be rolled first.
    pub roll: bool,
    /// The rule that set `log_start`, for the broker's log.
    pub reason: &'static str,
}

/// Plans retention with Kafka's three rules, in Kafka's order. Returns `None` if there is nothing to delete.
///
/// 1. Delete the segments that are entirely below `log_start`.
/// 2. Delete the oldest segments while at least `limits.bytes` remain.
/// 3. Delete the oldest segments while their maximum timestamp is more than `limits.ms` ago.
///
/// Each rule stops at the first segment that it does not match, or that extends beyond the high watermark.
#[must_use]
pub fn plan(
    segments: &Segments,
    log_start: Offset,
    high_watermark: Offset,
    now: WallMs,
    limits: RetentionLimits,
) -> Option<RetentionPlan> {
    let mut remaining = segments.iter().peekable();
    let mut drop = Vec::new();
    let mut new_start = log_start;
    let mut reason = BELOW_LOG_START;
    let mut sweep = |rule: &'static str, breached: &mut dyn FnMut(&Segment, Option<Offset>) -> bool| {
        while let Some(&segment) = remaining.peek() {
            let next = segments.after(segment.base).map(|s| s.base);
            let upper = next.unwrap_or(segments.end());
            let empty_active = next.is_none() && segment.bytes == 0;
            if empty_active || high_watermark < upper || !breached(segment, next) {
                break;
            }
            drop.push(segment.base);
            if upper > new_start {
                (new_start, reason) = (upper, rule);
            }
            remaining.next();
        }
    };

    let mut kept = segments.bytes();
    sweep(BELOW_LOG_START, &mut |segment, next| {
        let below = next.is_some_and(|next| next <= log_start);
        if below {
            kept -= u64::from(segment.bytes);
        }
        below
    });
    if let Some(floor) = limits.bytes {
        sweep("retention.bytes", &mut |segment, _| {
            let after = kept - u64::from(segment.bytes);
            let breached = after >= floor;
            if breached {
                kept = after;
            }
            breached
        });
    }
    if let Some(ms) = limits.ms {
        sweep("retention.ms", &mut |segment, _| {
            let age = now.0.saturating_sub(segment.largest_timestamp());
            u64::try_from(age).is_ok_and(|age| age > ms)
        });
    }

    let roll = drop.last() == Some(&segments.active().base);
    (!drop.is_empty()).then_some(RetentionPlan { log_start: new_start, drop, roll, reason })
}

#[cfg(test)]
mod tests {
    use base::Now;

    use super::*;
    use crate::log::fixture::Batch;
    use crate::log::segments::RollLimits;

    /// Creates segments of 10 records and 100 bytes each. Segment `i` has the maximum timestamp 1000 × (i + 1).
    fn log(count: i64) -> Segments {
        let limits = RollLimits {
            segment_bytes: 100,
            segment_ms: u64::MAX,
            jitter_ms: 0,
            index_bytes: 1 << 20,
            index_interval_bytes: 4096,
        };
        let mut segments = Segments::new(Offset(0), Now::default(), 0);
        for i in 0..count {
            let batch =
                Batch { base: 10 * i, records: 10, max_timestamp: 1_000 * (i + 1), ..Batch::default() };
            let place = segments.plan(&batch.header(), 100, Now::default(), &limits).expect("fits").place;
            segments.apply(&batch.header(), place, Now::default(), 4096).expect("continues");
        }
        segments
    }

    const NEVER: RetentionLimits = RetentionLimits { ms: None, bytes: None };

    fn check(
        segments: &Segments,
        (start, hw, now): (i64, i64, i64),
        limits: RetentionLimits,
        expected: Option<(i64, usize, bool)>,
    ) {
        let planned = plan(segments, Offset(start), Offset(hw), WallMs(now), limits);
        assert_eq!(planned.map(|p| (p.log_start.0, p.drop.len(), p.roll)), expected);
    }

    #[test]
    fn nothing_is_deleted_without_a_retention_limit() {
        check(&log(5), (0, 50, i64::MAX), NEVER, None);
    }

    #[test]
    fn segments_below_the_log_start_offset_are_deleted() {
        check(&log(5), (25, 50, 0), NEVER, Some((25, 2, false)));
        check(&log(5), (20, 50, 0), NEVER, Some((20, 2, false)));
        check(&log(5), (50, 50, 0), NEVER, Some((50, 4, false)));
    }

    #[test]
    fn size_retention_keeps_at_least_retention_bytes() {
        let bytes = |n| RetentionLimits { bytes: Some(n), ..NEVER };
        check(&log(5), (0, 50, 0), bytes(500), None);
        check(&log(5), (0, 50, 0), bytes(401), None);
        check(&log(5), (0, 50, 0), bytes(400), Some((10, 1, false)));
        check(&log(5), (0, 50, 0), bytes(250), Some((20, 2, false)));
        check(&log(5), (25, 50, 0), bytes(250), Some((25, 2, false)));
        check(&log(5), (0, 50, 0), bytes(0), Some((50, 5, true)));
    }

    #[test]
    fn time_retention_deletes_expired_segments_including_the_active_one() {
        let ms = |n| RetentionLimits { ms: Some(n), ..NEVER };
        check(&log(3), (0, 30, 2_500), ms(1_500), None);
        check(&log(3), (0, 30, 2_501), ms(1_500), Some((10, 1, false)));
        check(&log(3), (0, 30, 100_000), ms(1_500), Some((30, 3, true)));
        check(&log(3), (0, 30, 0), ms(0), None);
        check(&log(0), (0, 0, 100_000), ms(1_500), None);
    }

    #[test]
    fn segments_above_the_high_watermark_are_never_deleted() {
        let all = RetentionLimits { ms: Some(0), bytes: Some(0) };
        check(&log(3), (0, 19, 100_000), all, Some((10, 1, false)));
        check(&log(3), (0, 20, 100_000), all, Some((20, 2, false)));
        check(&log(3), (0, 29, 100_000), all, Some((20, 2, false)));
    }

    #[test]
    fn segment_without_timestamps_expires_by_its_last_append_time() {
        let mut segments = Segments::new(Offset(0), Now::default(), 0);
        let header = Batch { max_timestamp: -1, ..Batch::default() }.header();
        let place = segments.end_place();
        let now = Now { wall: WallMs(5_000), ..Now::default() };
        segments.apply(&header, place, now, 4096).expect("continues");
        let limits = RetentionLimits { ms: Some(1_000), ..NEVER };
        check(&segments, (0, 1, 6_000), limits, None);
        check(&segments, (0, 1, 6_001), limits, Some((1, 1, true)));
    }

    #[test]
    fn the_plan_names_the_rule_that_set_the_log_start() {
        let reason = |start, ms, bytes| {
            let limits = RetentionLimits { ms, bytes };
            plan(&log(3), Offset(start), Offset(30), WallMs(2_500), limits).expect("deletes").reason
        };
        assert_eq!(reason(0, Some(1_000), Some(300)), "retention.ms");
        assert_eq!(reason(0, Some(1_000), Some(100)), "retention.bytes");
        assert_eq!(reason(30, None, Some(0)), BELOW_LOG_START);
    }
}
