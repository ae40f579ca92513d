//! Tracks sequential reads of a partition's segments.
//!
//! A cursor lets the next fetch resume without an index lookup. Cursors also size the read-ahead, and detect data that
//! is read more than once and is therefore worth caching.

use std::time::Duration;

use crate::base::{Instant, Offset};

/// Maximum number of cursors per partition.
const CURSORS: usize = 8;

/// After this long without a disk read, earlier reads no longer make a read count as repeated.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// Read-ahead covers what the consumer fetches in this time, because a busy disk can take that long for one read.
const AHEAD: Duration = Duration::from_millis(10);

/// Maximum read-ahead, in fetch responses. More would evict the pages of other consumers.
const AHEAD_ANSWERS_MAX: u128 = 4;

/// A consumer that fetches less often than this gets no read-ahead. The pages would be evicted before its next fetch,
/// and disk latency is a negligible part of its time.
const AWAY_MAX: Duration = Duration::from_secs(2);

/// The position and time at which a read ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    pub(crate) offset: Offset,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
    pub(crate) at: Instant,
}

impl Cursor {
    /// Returns how many responses to read ahead for a consumer that resumes from this cursor at `now`. A consumer with
    /// a long round trip needs fewer, because the disk has the whole round trip to read each one.
    pub(crate) fn answers_ahead(&self, now: Instant) -> u64 {
        match now.since(self.at) {
            interval if interval > AWAY_MAX => 0,
            interval => AHEAD.as_nanos().div_ceil(interval.as_nanos().max(1)).min(AHEAD_ANSWERS_MAX) as u64,
        }
    }
}

/// The recent disk reads of one partition. Allocates nothing until the first read.
#[derive(Default, Debug)]
pub(crate) struct Cursors {
    /// Ordered from oldest to newest.
    places: Vec<Cursor>,
    /// The highest offset that a recent read reached.
    furthest: Offset,
    /// Set when data from the OS page cache failed validation. Reads of this partition then bypass that cache.
    pub(crate) doubts_cache: bool,
}

impl Cursors {
    pub(crate) fn find(&self, offset: Offset) -> Option<Cursor> {
        self.places.iter().rev().find(|c| c.offset == offset).copied()
    }

    pub(crate) fn note(&mut self, cursor: Cursor) {
        if !self.is_read_again(cursor.offset, cursor.at) {
            self.furthest = cursor.offset;
        }
        if self.places.len() == CURSORS {
            self.places.remove(0);
        }
        self.places.push(cursor);
    }

    /// Whether a recent read has already passed `offset`.
    pub(crate) fn is_read_again(&self, offset: Offset, now: Instant) -> bool {
        offset < self.furthest && self.places.last().is_some_and(|last| now.since(last.at) < FORGOTTEN_AFTER)
    }
}
