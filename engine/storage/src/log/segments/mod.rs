//! A partition's segment list, which decides where the next batch is appended and when to roll.

use std::collections::VecDeque;

use base::record::BatchHeader;
use base::{Now, Offset, Site, WallMs, buggify};
use metadata::config::TopicSettings;

use crate::log::Malformed;
use crate::log::cursor::Cursor;
use crate::log::index::{IndexInterval, IndexTail, NO_TIMESTAMP, TimestampOffset};

#[cfg(test)]
mod tests;

/// The metadata of one segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Segment {
    /// The base offset, which also names the segment's files.
    pub base: Offset,
    /// The segment's size, which is also the position of the next batch. At most 2^31 − 1.
    pub bytes: u32,
    /// The segment's maximum timestamp, or [`NO_TIMESTAMP`] if it has none.
    pub max: TimestampOffset,
    /// The time of the last append. Retention uses it if the records have no timestamps.
    pub last_append: WallMs,
}

impl Segment {
    fn empty(base: Offset, now: Now) -> Segment {
        Segment { base, bytes: 0, max: IndexInterval::new(base).max(), last_append: now.wall }
    }

    /// Returns the timestamp that retention uses, in milliseconds.
    #[must_use]
    pub fn largest_timestamp(&self) -> i64 {
        if self.max.timestamp >= 0 { self.max.timestamp } else { self.last_append.0 }
    }
}

/// The topic settings that determine when a segment is rolled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RollLimits {
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: u64,
    /// `segment.jitter.ms`: each segment rolls up to this much earlier.
    pub jitter_ms: u64,
    /// `segment.index.bytes`.
    pub index_bytes: u32,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
}

impl From<&TopicSettings> for RollLimits {
    fn from(settings: &TopicSettings) -> RollLimits {
        RollLimits {
            segment_bytes: settings.segment_bytes,
            segment_ms: settings.roll_ms(),
            jitter_ms: settings.segment_jitter_ms,
            index_bytes: settings.segment_index_bytes,
            index_interval_bytes: settings.index_interval_bytes,
        }
    }
}

/// The segment and position of a batch. Journal entries store it, so replay never has to decide again when to roll.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct BatchLocation {
    /// The segment's base offset.
    pub segment: Offset,
    /// The byte position in the segment.
    pub position: u32,
}

/// The offset and location that the next batch will get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AppendPlan {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The batch's location in the log.
    pub place: BatchLocation,
    /// Whether the batch starts a new segment.
    pub roll: bool,
}

/// The reason that a batch cannot be added to the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BatchPlacementError {
    /// The batch is larger than the maximum segment size.
    #[error("a batch of {bytes} bytes exceeds the segment size of {limit} bytes")]
    LargerThanSegment {
        /// The size of the batch.
        bytes: u64,
        /// `segment.bytes`.
        limit: u32,
    },
    /// The batch's offsets or location do not continue from the end of the log. During replay, this indicates
    /// corruption.
    #[error(
        "batch {base}..={last} at {place:?} does not continue the log, which ends at offset {end} \
        ({active:?})"
    )]
    Discontinuous {
        /// The batch's first offset.
        base: Offset,
        /// The batch's last offset.
        last: Offset,
        /// The location at which the caller tried to add the batch.
        place: BatchLocation,
        /// The log end offset.
        end: Offset,
        /// The end of the active segment.
        active: BatchLocation,
    },
}

/// The effect of applying a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Applied {
    /// The batch was appended to the active segment.
    Grew,
    /// The batch started a new segment.
    Rolled,
    /// The log already contained the batch.
    Already,
}

/// A partition's segments, oldest first. The last one is active, and there is always at least one.
///
/// Base offsets strictly increase, and `active.base <= end`. The checkpoint encoding is big-endian:
///
/// | Bytes | Field |
/// |---|---|
/// | 0 | Version, 1 |
/// | 1–8 | End offset |
/// | 9–16 | Seed for the roll jitter |
/// | 17–24, 25–32 | Active segment: creation time, timestamp of the first batch |
/// | 33–68 | Active segment: its [`IndexInterval`] |
/// | 69–72 | Number of segments |
/// | 36 each | Base offset (8), size (4), maximum timestamp (8), its offset (8), last append time (8) |
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Segments {
    closed: VecDeque<Segment>,
    /// Stored inline, because every append and every commit reads it.
    active: Segment,
    end: Offset,
    seed: u64,
    active_created: WallMs,
    active_first_timestamp: i64,
    active_pace: IndexInterval,
}

const VERSION: u8 = 1;
const SEGMENT_ENCODED_BYTES: usize = 36;

impl Segments {
    /// Creates an empty log that starts at `base`. `seed` is any hash of the partition. It determines the roll
    /// jitter, so that partitions that were created together do not roll their segments at the same time.
    #[must_use]
    pub fn new(base: Offset, now: Now, seed: u64) -> Segments {
        Segments {
            closed: VecDeque::new(),
            active: Segment::empty(base, now),
            end: base,
            seed,
            active_created: now.wall,
            active_first_timestamp: NO_TIMESTAMP,
            active_pace: IndexInterval::new(base),
        }
    }

    /// Returns the log end offset.
    #[must_use]
    #[inline]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the location of the end of the active segment.
    #[must_use]
    #[inline]
    pub fn end_place(&self) -> BatchLocation {
        BatchLocation { segment: self.active().base, position: self.active().bytes }
    }

    /// Returns the active segment.
    #[must_use]
    #[inline]
    pub fn active(&self) -> &Segment {
        &self.active
    }

    /// Returns when the active segment was started.
    #[must_use]
    pub fn active_created(&self) -> WallMs {
        self.active_created
    }

    /// Returns the maximum timestamp of the active segment's first batch, or [`NO_TIMESTAMP`] if it is unknown.
    pub(crate) fn active_first_timestamp(&self) -> i64 {
        self.active_first_timestamp
    }

    /// Returns all segments, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Segment> + ExactSizeIterator {
        (0..self.len()).map(|index| self.closed.get(index).unwrap_or(&self.active))
    }

    /// Returns the number of segments.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "there is always an active segment")]
    pub fn len(&self) -> usize {
        self.closed.len() + 1
    }

    /// Returns the size of the whole log in bytes.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.closed.iter().map(|s| u64::from(s.bytes)).sum::<u64>() + u64::from(self.active.bytes)
    }

    /// Returns the segment that contains `offset`. Any offset from the active segment's base on maps to the active
    /// segment.
    #[must_use]
    pub fn find(&self, offset: Offset) -> Option<&Segment> {
        if offset >= self.active.base {
            return Some(&self.active);
        }

        let after = self.closed.partition_point(|s| s.base <= offset);
        after.checked_sub(1).map(|i| &self.closed[i])
    }

    /// Returns the segment after the one that starts at `base`.
    #[must_use]
    pub fn after(&self, base: Offset) -> Option<&Segment> {
        let next_closed = self.closed.get(self.closed.partition_point(|s| s.base <= base));
        next_closed.or((base < self.active.base).then_some(&self.active))
    }

    /// Returns the exclusive end offset of the segment that starts at `base`.
    #[must_use]
    pub fn end_of(&self, base: Offset) -> Offset {
        self.after(base).map_or(self.end, |next| next.base)
    }

    /// Chooses the base offset and location for a batch of `bytes` bytes. The base offset in `header` is ignored.
    ///
    /// # Errors
    /// [`BatchPlacementError::LargerThanSegment`].
    #[inline]
    pub fn plan(
        &self,
        header: &BatchHeader,
        bytes: usize,
        now: Now,
        limits: &RollLimits,
    ) -> Result<AppendPlan, BatchPlacementError> {
        if bytes as u64 > u64::from(limits.segment_bytes.min(i32::MAX as u32)) {
            return Err(BatchPlacementError::LargerThanSegment {
                bytes: bytes as u64,
                limit: limits.segment_bytes,
            });
        }
        let base_offset = self.end;
        let roll = self.must_roll(header, bytes, now, limits)
            || (self.active().bytes > 0 && buggify(Site::SegmentFull));
        let place = if roll { BatchLocation { segment: base_offset, position: 0 } } else { self.end_place() };
        Ok(AppendPlan { base_offset, place, roll })
    }

    /// Returns whether this batch needs a new segment. That is the case if the active segment would grow too large,
    /// its records would span more than `segment.ms`, an index is full, or the relative offset would overflow.
    #[must_use]
    #[inline]
    pub fn must_roll(&self, header: &BatchHeader, bytes: usize, now: Now, limits: &RollLimits) -> bool {
        let active = self.active();
        if active.bytes == 0 {
            return false;
        }
        // Compare record timestamps. The wall clock is used only if the first batch has no timestamp.
        let waited = if self.active_first_timestamp >= 0 {
            header.max_timestamp().saturating_sub(self.active_first_timestamp)
        } else {
            now.wall.0.saturating_sub(self.active_created.0)
        };
        let patience = limits.segment_ms.saturating_sub(self.jitter(active.base, limits));
        let last = self.end.0.saturating_add(i64::from(header.last_offset_delta().max(0)));
        u64::from(active.bytes) + bytes as u64 > u64::from(limits.segment_bytes.min(i32::MAX as u32))
            || waited > i64::try_from(patience).unwrap_or(i64::MAX)
            || self.active_pace.is_full(limits.index_bytes)
            || last.saturating_sub(active.base.0) > i64::from(i32::MAX)
    }

    /// Adds a batch, whose offsets must be assigned, at `place`. Used by both append and replay, so a batch that the
    /// log already contains is ignored.
    ///
    /// # Errors
    /// [`BatchPlacementError::Discontinuous`], in which case nothing is changed.
    pub fn apply(
        &mut self,
        header: &BatchHeader,
        place: BatchLocation,
        now: Now,
        index_interval_bytes: u32,
    ) -> Result<Applied, BatchPlacementError> {
        let (base, last) = (header.base_offset(), header.last_offset());
        if base <= last && last < self.end {
            return Ok(Applied::Already);
        }
        let active = self.end_place();
        let bytes = header.total_bytes().and_then(|n| u32::try_from(n).ok());
        let fits = bytes.and_then(|n| place.position.checked_add(n)).filter(|&n| n <= i32::MAX as u32);
        let near =
            last.0.checked_sub(place.segment.0).is_some_and(|n| (0..=i64::from(i32::MAX)).contains(&n));
        let begins = place == BatchLocation { segment: self.end, position: 0 };
        let rolls = begins && place != active;
        let (Some(bytes), Some(size)) = (bytes, fits) else {
            return Err(BatchPlacementError::Discontinuous { base, last, place, end: self.end, active });
        };
        if base != self.end || last < base || last.0 == i64::MAX || !near || !(rolls || place == active) {
            return Err(BatchPlacementError::Discontinuous { base, last, place, end: self.end, active });
        }
        if rolls {
            self.roll(now);
        }
        self.active_pace.on_batch(header, bytes, index_interval_bytes);
        if place.position == 0 {
            self.active_first_timestamp = header.max_timestamp();
            // A new partition's first segment has no creation time, and would seem old enough for any roll.
            if self.active_created == Now::default().wall {
                self.active_created = now.wall;
            }
        }
        self.end = header.next_offset();
        let max = self.active_pace.max();
        let active = &mut self.active;
        (active.bytes, active.max, active.last_append) = (size, max, now.wall);
        Ok(if rolls { Applied::Rolled } else { Applied::Grew })
    }

    /// Starts a new active segment at the log end offset. Does nothing if the active segment is empty.
    pub fn roll(&mut self, now: Now) {
        if self.active().base < self.end {
            self.open(now);
        }
    }

    /// Replaces the empty active segment with a closed segment that ends at `end`, and starts a new active segment
    /// there.
    ///
    /// # Panics
    /// If the active segment is not empty, or has a different base offset.
    pub fn adopt(&mut self, segment: Segment, end: Offset, now: Now) {
        let active = &mut self.active;
        assert!(
            active.bytes == 0 && active.base == segment.base && segment.base < end,
            "{segment:?} for {active:?}"
        );
        (*active, self.end) = (segment, end);
        self.open(now);
    }

    /// Drops all segments, and restarts the log at offset `end`.
    pub fn skip_to(&mut self, end: Offset, now: Now) {
        assert!(self.end <= end, "skipping backwards would reuse offsets");
        self.end = end;
        self.roll(now);
        self.drop_before(end);
    }

    /// Truncates the log to `end`. `last` gives the indexes and remaining size of the segment that becomes active. If
    /// `last` is `None`, no data remains, and a new segment starts at `end`.
    ///
    /// # Panics
    /// If `end` is not between that segment's base offset and the log end offset.
    pub fn cut(&mut self, end: Offset, last: Option<(&IndexTail, u32)>, now: Now) {
        assert!(end <= self.end, "cannot truncate to {end}, past the log end {}", self.end);
        self.end = end;
        let Some((index, bytes)) = last else {
            *self = Segments::new(end, now, self.seed);
            return;
        };

        while self.active.base > index.base() {
            self.active = self.closed.pop_back().expect("the indexed segment exists");
        }

        let active = &mut self.active;
        assert!(
            active.base == index.base() && active.base < end,
            "segment {} must match its index and start below {end}",
            active.base
        );
        (active.bytes, active.max) = (bytes, index.max_timestamp());
        (self.active_created, self.active_first_timestamp) = (active.last_append, NO_TIMESTAMP);
        self.active_pace = index.pace().clone();
    }

    /// Replaces the closed segments that start in `segment.base..end` with `segment`. Repeating the call has no
    /// further effect. Returns false if no such segment exists, or if the range includes the active segment.
    pub fn replace(&mut self, segment: &Segment, end: Offset) -> bool {
        let first = self.closed.partition_point(|s| s.base < segment.base);
        let behind = self.closed.partition_point(|s| s.base < end);
        // The active segment is never replaced.
        if first == behind || self.active.base < end {
            return false;
        }
        self.closed[first] = segment.clone();
        self.closed.drain(first + 1..behind);
        true
    }

    /// Removes and returns the segments that start before `base`, oldest first. The active segment is never removed.
    pub fn drop_before(&mut self, base: Offset) -> Vec<Segment> {
        let count = self.closed.partition_point(|s| s.base < base);
        self.closed.drain(..count).collect()
    }

    /// Appends the checkpoint encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend(self.end.0.to_be_bytes());
        out.extend(self.seed.to_be_bytes());
        out.extend(self.active_created.0.to_be_bytes());
        out.extend(self.active_first_timestamp.to_be_bytes());
        self.active_pace.encode(out);
        out.extend((self.len() as u32).to_be_bytes());
        for segment in self.iter() {
            out.extend(segment.base.0.to_be_bytes());
            out.extend(segment.bytes.to_be_bytes());
            out.extend(segment.max.timestamp.to_be_bytes());
            out.extend(segment.max.offset.0.to_be_bytes());
            out.extend(segment.last_append.0.to_be_bytes());
        }
    }

    /// Decodes the output of [`Segments::encode`] from the start of `bytes`. Also returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// If the input is truncated or inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<(Segments, usize), Malformed> {
        const WHAT: &str = "segments";
        let mut from = Cursor::new(bytes);
        let malformed = from.malformed("segments version");
        if from.u8(WHAT)? != VERSION {
            return Err(malformed);
        }
        let end = Offset(from.i64(WHAT)?);
        let seed = from.u64(WHAT)?;
        let active_created = WallMs(from.i64(WHAT)?);
        let active_first_timestamp = from.i64(WHAT)?;
        let active_pace = IndexInterval::decode(&mut from)?;
        let count = from.count(SEGMENT_ENCODED_BYTES, "segment count")?;
        let mut list: VecDeque<Segment> = VecDeque::with_capacity(count);
        for _ in 0..count {
            let malformed = from.malformed("segment");
            let segment = Segment {
                base: Offset(from.i64(WHAT)?),
                bytes: from.u32(WHAT)?,
                max: TimestampOffset { timestamp: from.i64(WHAT)?, offset: Offset(from.i64(WHAT)?) },
                last_append: WallMs(from.i64(WHAT)?),
            };
            let rises = list.back().is_none_or(|previous| previous.base < segment.base);
            if !rises || segment.base.0 < 0 || segment.base > end || segment.bytes > i32::MAX as u32 {
                return Err(malformed);
            }
            list.push_back(segment);
        }

        let Some(active) = list.pop_back() else { return Err(from.malformed("segment count")) };
        list.shrink_to_fit();
        let segments =
            Segments { closed: list, active, end, seed, active_created, active_first_timestamp, active_pace };
        Ok((segments, from.at()))
    }

    fn open(&mut self, now: Now) {
        self.active_created = now.wall;
        self.active_first_timestamp = NO_TIMESTAMP;
        self.active_pace = IndexInterval::new(self.end);
        self.closed.push_back(std::mem::replace(&mut self.active, Segment::empty(self.end, now)));
    }

    /// Returns how much earlier than `segment.ms` the segment at `base` rolls. The value is deterministic.
    fn jitter(&self, base: Offset, limits: &RollLimits) -> u64 {
        // The splitmix64 finalizer, which maps similar inputs to unrelated outputs.
        let mut x = self.seed ^ base.0 as u64;
        x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^= x >> 31;
        x % limits.jitter_ms.min(limits.segment_ms).saturating_add(1).max(1)
    }
}
