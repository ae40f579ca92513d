//! Tracks sequential reads of a partition's segments.
//!
//! A cursor lets the next fetch resume without an index lookup. Cursors also size the read-ahead.

use std::time::Duration;

use base::{Instant, Offset};

/// Maximum number of cursors per partition.
const CURSORS_MAX: usize = 8;

/// The read-ahead is sized to hold the data that the consumer fetches in this time, because a busy disk can take this
/// long for one read.
const READ_AHEAD_TIME: Duration = Duration::from_millis(10);

/// Maximum read-ahead, in fetch responses. More would evict the pages of other consumers.
const READ_AHEAD_RESPONSES_MAX: u128 = 4;

/// A consumer that fetches less often than this gets no read-ahead. The pages would be evicted before its next fetch,
/// and disk latency is a negligible part of its time.
const FETCH_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The position and time at which a read ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadCursor {
    pub(crate) offset: Offset,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
    pub(crate) at: Instant,
}

impl ReadCursor {
    /// Returns how many responses to read ahead for a consumer that resumes from this cursor at `now`. A consumer with
    /// a long round trip needs fewer, because the disk has the whole round trip to read each one.
    pub(crate) fn read_ahead_responses(&self, now: Instant) -> u64 {
        match now.since(self.at) {
            interval if interval > FETCH_INTERVAL_MAX => 0,
            interval => {
                READ_AHEAD_TIME.as_nanos().div_ceil(interval.as_nanos().max(1)).min(READ_AHEAD_RESPONSES_MAX)
                    as u64
            }
        }
    }
}

/// The recent disk reads of one partition. Allocates nothing until the first read.
#[derive(Default, Debug)]
pub(crate) struct ReadCursors {
    /// Ordered from oldest to newest.
    recent: Vec<ReadCursor>,
}

impl ReadCursors {
    pub(crate) fn find(&self, offset: Offset) -> Option<ReadCursor> {
        self.recent.iter().rev().find(|c| c.offset == offset).copied()
    }

    pub(crate) fn record(&mut self, cursor: ReadCursor) {
        if self.recent.len() == CURSORS_MAX {
            self.recent.remove(0);
        }
        self.recent.push(cursor);
    }
}
