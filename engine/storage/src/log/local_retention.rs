//! Decides which uploaded segments of a tiered topic leave the disk, and when its active segment is closed early.
//!
//! The bucket keeps these records, so the rules favour a bounded disk. Those of total retention favour the records.

use base::{Offset, WallMs};

use crate::log::retention::{BELOW_LOG_START, RetentionLimits, RetentionPlan};
use crate::log::segments::{Segment, Segments};

/// The size from which an early roll is always worth its requests: that of a full object.
const ROLL_BYTES_MIN: u32 = 16 << 20;

/// The age from which a smaller segment is rolled. It equals the default interval of Kafka's retention checks.
const ROLL_AGE_MIN_MS: u64 = 300_000;

/// The age from which a smaller segment is rolled if it has had no append for the whole local retention time.
const IDLE_ROLL_AGE_MIN_MS: u64 = 10_000;

/// The inputs to the local retention of one replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalRetention {
    /// `local.retention.ms` and `local.retention.bytes`.
    pub(crate) limits: RetentionLimits,
    pub(crate) log_start: Offset,
    /// The records below this offset are committed, and either uploaded or deleted.
    pub(crate) deletable_end: Offset,
    /// The wall clock, from which append times are taken.
    pub(crate) wall: WallMs,
    /// The time without any forward jump of the wall clock.
    pub(crate) trusted: WallMs,
    /// `log.retention.check.interval.ms`. An idle segment does not wait longer than that for its roll.
    pub(crate) check_interval_ms: u64,
    pub(crate) is_space_short: bool,
    /// Whether a follower with a full disk has records of the active segment, which it can delete only after their upload.
    pub(crate) pins_full_follower: bool,
}

impl LocalRetention {
    /// Returns `None` if there is nothing to do. A plan that only rolls has no segments to drop.
    pub(crate) fn plan(&self, segments: &Segments) -> Option<RetentionPlan> {
        let active = segments.active();
        let (mut kept, mut log_start, mut drop) = (segments.bytes(), self.log_start, Vec::new());
        for segment in segments.iter().filter(|segment| segment.base < active.base || active.bytes > 0) {
            let end = segments.end_of(segment.base);
            let is_deleted = end <= self.log_start && (segment.base < active.base || self.is_space_short);
            if end > self.deletable_end
                || !(is_deleted || self.is_excess(segment, kept) || self.has_expired(segment))
            {
                break;
            }
            (kept, log_start) = (kept - u64::from(segment.bytes), log_start.max(end));
            drop.push(segment.base);
        }
        let roll = drop.last() == Some(&active.base) || self.must_roll_early(segments);
        let reason =
            if log_start > self.log_start { "local retention, after upload" } else { BELOW_LOG_START };
        (roll || !drop.is_empty()).then_some(RetentionPlan { log_start, drop, roll, reason })
    }

    /// Whether the oldest segment of a log of `bytes` must go. As in Kafka, the size limit normally remains on the disk,
    /// but not at the price of a segment that is far larger than the limit, or of a full disk.
    fn is_excess(&self, oldest: &Segment, bytes: u64) -> bool {
        let size = u64::from(oldest.bytes);
        (self.limits.bytes).is_some_and(|limit| {
            bytes - size >= limit || size / 2 > limit || self.is_space_short && bytes > limit
        })
    }

    /// A segment is at least as old as its last append, whatever timestamps its producers chose.
    fn has_expired(&self, segment: &Segment) -> bool {
        self.is_too_old(
            self.record_age(segment.largest_timestamp()).max(self.append_age(segment.last_append)),
        )
    }

    /// Whether the active segment must be closed so that it can be uploaded. That waits for the uploads of all earlier
    /// segments, so that an outage of the bucket does not produce many small ones.
    fn must_roll_early(&self, segments: &Segments) -> bool {
        let active = segments.active();
        if active.bytes == 0 || active.base > self.deletable_end {
            return false;
        }
        let created = segments.active_created();
        let (open_ms, idle_ms) = (self.wall.0.abs_diff(created.0), self.append_age(active.last_append));
        // The time of the first append is not stored. The segment may have been empty for long before it.
        let first = WallMs(segments.active_first_timestamp());
        let first_append = if (created..=active.last_append).contains(&first) { first } else { created };
        let is_beyond_size = self.limits.bytes.is_some_and(|limit| {
            // Replicas roll at different offsets, so a follower's large segment may end within this one.
            let may_pin_follower = (self.pins_full_follower || idle_ms >= ROLL_AGE_MIN_MS)
                && (self.log_start > Offset::ZERO || segments.bytes() > limit);
            u64::from(active.bytes) > limit || may_pin_follower
        });
        let is_beyond_time = self.has_expired(active) || self.is_too_old(self.append_age(first_append));
        let age_min_ms = match self.is_too_old(idle_ms) {
            true => IDLE_ROLL_AGE_MIN_MS.min(self.check_interval_ms),
            false => ROLL_AGE_MIN_MS,
        };
        (is_beyond_size || is_beyond_time)
            && (self.is_space_short
                || self.pins_full_follower
                || active.bytes >= ROLL_BYTES_MIN
                || open_ms >= age_min_ms)
    }

    fn is_too_old(&self, age_ms: u64) -> bool {
        self.limits.ms.is_some_and(|limit| age_ms > limit)
    }

    fn record_age(&self, timestamp: i64) -> u64 {
        u64::try_from(self.trusted.0.saturating_sub(timestamp)).unwrap_or(0)
    }

    /// An append time in the future comes from a clock that is or was ahead. Its distance counts as its age, so that it
    /// keeps a segment for at most twice the limit.
    fn append_age(&self, time: WallMs) -> u64 {
        time.0.abs_diff(if time <= self.trusted { self.trusted.0 } else { self.wall.0 })
    }
}

#[cfg(test)]
mod tests {
    use base::Now;

    use super::*;
    use crate::log::fixture::Batch;

    const HOUR: i64 = 3_600_000;
    const START: i64 = 100 * HOUR;

    /// Each segment is a list of batches of one record, with a timestamp and an append time relative to [`START`].
    fn log(batches: &[&[(i64, i64)]]) -> Segments {
        let at = |time| Now { wall: WallMs(START + time), ..Now::default() };
        let mut segments = Segments::new(Offset(0), at(0), 0);
        for segment in batches {
            segments.roll(at(segment[0].1));
            for &(timestamp, appended) in *segment {
                let batch = Batch {
                    base: segments.end().0,
                    records: 1,
                    max_timestamp: START + timestamp,
                    ..Batch::default()
                };
                segments.apply(&batch.header(), segments.end_place(), at(appended), 4096).expect("continues");
            }
        }
        segments
    }

    fn one_hour(now: i64, uploaded_end: i64) -> LocalRetention {
        LocalRetention {
            limits: RetentionLimits { ms: Some(HOUR as u64), bytes: None },
            log_start: Offset::ZERO,
            deletable_end: Offset(uploaded_end),
            wall: WallMs(START + now),
            trusted: WallMs(START + now),
            check_interval_ms: 300_000,
            is_space_short: false,
            pins_full_follower: false,
        }
    }

    /// The new log start offset, and whether the log is rolled.
    fn outcome(retention: LocalRetention, segments: &Segments) -> (i64, bool) {
        retention.plan(segments).map_or((0, false), |plan| (plan.log_start.0, plan.roll))
    }

    #[test]
    fn deletion_stops_at_the_uploaded_end_and_a_roll_waits_for_earlier_uploads() {
        let segments = log(&[&[(0, 0)], &[(0, 0)], &[(0, 0)]]);
        let outcomes = [0, 1, 2, 3].map(|end| outcome(one_hour(2 * HOUR, end), &segments));
        assert_eq!(outcomes, [(0, false), (1, false), (2, true), (3, true)]);
        assert_eq!(outcome(one_hour(HOUR, 3), &segments), (0, false));
        assert_eq!(outcome(LocalRetention { log_start: Offset(1), ..one_hour(0, 1) }, &segments), (1, false));
    }

    #[test]
    fn late_records_are_rolled_at_the_minimum_size_or_age_unless_space_is_short() {
        let late = (-2 * HOUR, 0);
        let small = log(&[&[late]]);
        assert_eq!([299_999, 300_000].map(|now| outcome(one_hour(now, 0), &small).1), [false, true]);
        assert!(outcome(LocalRetention { is_space_short: true, ..one_hour(0, 0) }, &small).1);
        let large = log(&[&vec![late; ROLL_BYTES_MIN.div_ceil(small.active().bytes) as usize]]);
        assert!(outcome(one_hour(0, 0), &large).1);
    }

    #[test]
    fn a_steadily_written_segment_is_rolled_when_its_first_record_expires() {
        let segments = log(&[&[(HOUR, HOUR), (2 * HOUR, 2 * HOUR)]]);
        assert_eq!([0, 1].map(|more| outcome(one_hour(2 * HOUR + more, 0), &segments).1), [false, true]);
    }

    #[test]
    fn neither_a_future_timestamp_nor_a_corrected_clock_pins_a_segment() {
        for appended in [0, 720 * HOUR] {
            let segments = log(&[&[(720 * HOUR, appended)], &[(HOUR, HOUR)]]);
            assert_eq!(outcome(one_hour(HOUR + 1, 2), &segments), (1, false));
        }
        let jumped = LocalRetention { wall: WallMs(START + 720 * HOUR), ..one_hour(0, 1) };
        assert_eq!(outcome(jumped, &log(&[&[(0, 0)]])), (0, false));
    }

    #[test]
    fn the_size_limit_remains_unless_a_segment_far_exceeds_it_or_space_is_short() {
        let segments = log(&[&[(0, 0); 6], &[(0, 0)]]);
        let start = |batches: u64, is_space_short| {
            let limits =
                RetentionLimits { ms: None, bytes: Some(batches * u64::from(segments.active().bytes)) };
            outcome(LocalRetention { limits, is_space_short, ..one_hour(0, 6) }, &segments).0
        };
        assert_eq!([start(2, false), start(3, false), start(6, true), start(7, true)], [6, 0, 6, 0]);
    }

    #[test]
    fn a_size_limit_of_zero_does_not_roll_a_trickle_before_the_minimum_age() {
        let (segments, limits) = (log(&[&[(0, 0)]]), RetentionLimits { ms: None, bytes: Some(0) });
        let rolls = |now| outcome(LocalRetention { limits, ..one_hour(now, 0) }, &segments).1;
        assert_eq!([10_000, 299_999, 300_000].map(rolls), [false, false, true]);
    }
}
