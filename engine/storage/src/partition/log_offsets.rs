//! The boundary offsets of a partition's log, and the order between them.
//!
//! ```text
//!   log start ≤ last stable ≤ high watermark ≤ durable ≤ log end        written ≤ durable
//! ```
//!
//! | Offset | Records below it |
//! |---|---|
//! | log start | are deleted |
//! | written | are in a segment file, or in the partial last block that a checkpoint stores |
//! | last stable | are visible to `read_committed` consumers |
//! | high watermark | are durable on every in-sync replica and visible to consumers |
//! | durable | meet the topic's durability mode on this broker: flushed, or written for a relaxed topic |
//! | log end | have been assigned offsets |
//!
//! With a single replica, the high watermark follows the durable offset. Otherwise the leader derives it from the
//! progress of the ISR. The last stable offset is the lower of the high watermark and the start of the earliest
//! undecided transaction. A transaction is undecided until its marker is below the high watermark.

use std::fmt;

use base::{Bug, Offset, planted};

/// The boundary offsets of one partition.
///
/// Offsets only advance, except in [`LogOffsets::reset_to`] and [`LogOffsets::reset_high_watermark`]. Call
/// [`LogOffsets::update_last_stable`] after advancing the high watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LogOffsets {
    log_start: Offset,
    last_stable: Offset,
    high_watermark: Offset,
    durable: Offset,
    written: Offset,
    log_end: Offset,
}

impl LogOffsets {
    /// Creates the offsets of a log whose records, from `log_start` to `end`, are all in segments.
    pub(crate) fn from_stored(log_start: Offset, end: Offset) -> LogOffsets {
        let offsets = LogOffsets {
            log_start,
            last_stable: end,
            high_watermark: end,
            durable: end,
            written: end,
            log_end: end,
        };
        offsets.check();
        offsets
    }

    /// The first retained offset.
    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The exclusive upper bound for `read_committed` consumers.
    #[inline]
    pub(crate) fn last_stable(&self) -> Offset {
        self.last_stable
    }

    /// The exclusive upper bound for consumers.
    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset below which records meet the topic's durability mode on this broker.
    #[inline]
    pub(crate) fn durable(&self) -> Offset {
        self.durable
    }

    /// The offset below which records are in segments.
    #[inline]
    pub(super) fn written(&self) -> Offset {
        self.written
    }

    /// The offset of the next record.
    #[inline]
    pub(crate) fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Advances the log end offset after an append.
    #[inline]
    pub(crate) fn append_to(&mut self, end: Offset) {
        assert!(end >= self.log_end, "an append cannot move the log end back to {end}: {self}");
        self.log_end = end;
        self.check();
    }

    /// Marks the records below `end` as durable.
    #[inline]
    pub(crate) fn make_durable_to(&mut self, end: Offset) {
        assert!(end >= self.durable, "the durable offset cannot move back to {end}: {self}");
        self.durable = end;
        self.check();
    }

    /// Advances the high watermark to `end`, capped at the durable offset. Returns whether it moved.
    #[inline]
    pub(crate) fn advance_high_watermark(&mut self, end: Offset) -> bool {
        let before = self.high_watermark;
        self.high_watermark = before.max(end.min(self.durable));
        self.check();
        self.high_watermark > before
    }

    /// Recomputes the last stable offset. `undecided` is the first offset of the earliest transaction that is open,
    /// or whose marker is not below the high watermark yet.
    #[inline]
    pub(crate) fn update_last_stable(&mut self, undecided: Option<Offset>) {
        let undecided = undecided.filter(|_| !planted(Bug::ReadOpenTransactions));
        let stable = undecided.map_or(self.high_watermark, |first| first.min(self.high_watermark));
        self.last_stable = stable.max(self.log_start);
        self.check();
    }

    /// Moves the high watermark and last stable offset back to the log start, for use when the progress of the other
    /// replicas is unknown.
    pub(crate) fn reset_high_watermark(&mut self) {
        (self.high_watermark, self.last_stable) = (self.log_start, self.log_start);
        self.check();
    }

    /// Marks the records below `end` as written to segments.
    pub(crate) fn mark_written_to(&mut self, end: Offset) {
        assert!(end >= self.written, "the written offset cannot move back to {end}: {self}");
        self.written = end;
        self.check();
    }

    /// Advances the log start offset. A lower value is ignored, because two updates can be in flight at once.
    pub(crate) fn raise_log_start(&mut self, to: Offset) {
        let before = if planted(Bug::LogStartGoesBack) { Offset::ZERO } else { self.log_start };
        self.log_start = before.max(to);
        // Only committed records are deleted, so the log start is a lower bound for the high watermark.
        self.high_watermark = self.high_watermark.max(self.log_start);
        self.last_stable = self.last_stable.max(self.log_start);
        self.check();
    }

    /// Resets all offsets for an empty log that continues at `start`.
    pub(crate) fn reset_to(&mut self, start: Offset) {
        *self = LogOffsets::from_stored(start, start);
    }

    /// Asserts the order given in the module documentation.
    #[inline]
    fn check(&self) {
        let LogOffsets { log_start, last_stable, high_watermark, durable, written, log_end } = *self;
        let ordered = log_start <= last_stable
            && last_stable <= high_watermark
            && high_watermark <= durable
            && durable <= log_end
            && written <= durable;
        assert!(ordered, "offsets are out of order; expected {self}");
    }
}

impl fmt::Display for LogOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogOffsets { log_start, last_stable, high_watermark, durable, written, log_end } = self;
        write!(
            f,
            "log start {log_start} <= last stable {last_stable} <= high watermark {high_watermark} <= \
             durable {durable} <= log end {log_end}, and written {written} <= durable"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_advance_in_order() {
        let mut offsets = LogOffsets::from_stored(Offset(2), Offset(5));
        offsets.append_to(Offset(9));
        assert_eq!(
            (offsets.high_watermark(), offsets.durable(), offsets.log_end()),
            (Offset(5), Offset(5), Offset(9))
        );
        offsets.make_durable_to(Offset(7));
        assert_eq!((offsets.durable(), offsets.high_watermark()), (Offset(7), Offset(5)));
        assert!(offsets.advance_high_watermark(Offset(6)) && !offsets.advance_high_watermark(Offset(3)));
        assert_eq!((offsets.last_stable(), offsets.high_watermark()), (Offset(5), Offset(6)));
        offsets.update_last_stable(Some(Offset(8)));
        assert_eq!(offsets.last_stable(), Offset(6), "the transaction starts above the high watermark");
        assert!(offsets.advance_high_watermark(Offset(9)), "capped at the durable offset");
        assert_eq!(offsets.high_watermark(), Offset(7));
        offsets.mark_written_to(Offset(6));
        offsets.raise_log_start(Offset(7));
        offsets.raise_log_start(Offset(3));
        assert_eq!(offsets.log_start(), Offset(7), "the log start must not decrease");
        offsets.reset_to(Offset(20));
        assert_eq!((offsets.log_start(), offsets.log_end()), (Offset(20), Offset(20)));
        let mut offsets = LogOffsets::from_stored(Offset(2), Offset(9));
        offsets.reset_high_watermark();
        assert_eq!(offsets.high_watermark(), Offset(2));
        offsets.raise_log_start(Offset(4));
        assert_eq!(offsets.high_watermark(), Offset(4), "deleted records were committed");
        offsets.advance_high_watermark(Offset(9));
        for (undecided, stable) in [(Some(5), 5), (Some(3), 4), (None, 9)] {
            offsets.update_last_stable(undecided.map(Offset));
            assert_eq!(offsets.last_stable(), Offset(stable));
        }
    }

    #[test]
    #[should_panic(expected = "the durable offset cannot move back to 6")]
    fn durable_offset_never_decreases() {
        let mut offsets = LogOffsets::from_stored(Offset(0), Offset(5));
        offsets.append_to(Offset(9));
        offsets.make_durable_to(Offset(8));
        offsets.make_durable_to(Offset(6));
    }

    #[test]
    #[should_panic(expected = "durable 9 <= log end 5")]
    fn durable_offset_cannot_exceed_the_log_end() {
        LogOffsets::from_stored(Offset(0), Offset(5)).make_durable_to(Offset(9));
    }
}
