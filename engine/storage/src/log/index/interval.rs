//! Decides which batches get index entries. Both append planning and the index writer use this logic, so that an
//! append can predict a full index and roll the segment before the entries are written.

use base::Offset;
use base::record::BatchHeader;

use crate::log::Malformed;
use crate::log::cursor::Cursor;

/// The timestamp that means "none".
pub const NO_TIMESTAMP: i64 = -1;

/// A timestamp and the offset at which it occurs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimestampOffset {
    /// Milliseconds, or [`NO_TIMESTAMP`].
    pub timestamp: i64,
    /// The last offset of the batch with this timestamp, or the segment's base offset if there is no timestamp.
    pub offset: Offset,
}

/// Indicates that a batch gets an offset index entry, and possibly a time index entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DueEntries {
    /// The time index entry, if one is due.
    pub time: Option<TimestampOffset>,
}

/// Tracks the bytes and timestamps appended to a segment, to decide when its next index entries are due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexInterval {
    bytes_since_entry: u32,
    max: TimestampOffset,
    last_time: i64,
    offset_entries: u32,
    time_entries: u32,
}

impl IndexInterval {
    /// Creates the state for an empty segment.
    #[must_use]
    pub fn new(base: Offset) -> IndexInterval {
        IndexInterval {
            bytes_since_entry: 0,
            max: TimestampOffset { timestamp: NO_TIMESTAMP, offset: base },
            last_time: NO_TIMESTAMP,
            offset_entries: 0,
            time_entries: 0,
        }
    }

    /// Restores the state as it was just before the last batch in the offset index. `last` is the last time index
    /// entry, which gives the maximum timestamp at that point.
    pub(super) fn resumed(
        base: Offset,
        offset_entries: u32,
        time_entries: u32,
        last: Option<TimestampOffset>,
    ) -> IndexInterval {
        let max = last.unwrap_or(TimestampOffset { timestamp: NO_TIMESTAMP, offset: base });
        IndexInterval { bytes_since_entry: 0, max, last_time: max.timestamp, offset_entries, time_entries }
    }

    /// Returns the maximum timestamp so far, and the last offset of the first batch that has it.
    #[must_use]
    pub fn max(&self) -> TimestampOffset {
        self.max
    }

    /// Accounts for a batch of `bytes` bytes, and returns the index entries that it gets, if any.
    pub fn on_batch(&mut self, header: &BatchHeader, bytes: u32, interval_bytes: u32) -> Option<DueEntries> {
        // Ignore the timestamp of a batch that compaction has emptied, because it has no record that a timestamp
        // lookup could return.
        if header.record_count() != 0 && header.max_timestamp() > self.max.timestamp {
            self.max = TimestampOffset { timestamp: header.max_timestamp(), offset: header.last_offset() };
        }
        let due = self.bytes_since_entry > interval_bytes;
        if due {
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(bytes);
        due.then(|| {
            self.offset_entries += 1;
            DueEntries { time: self.time_due() }
        })
    }

    /// Raises the maximum timestamp to at least `timestamp`. The offset stored with the timestamp is unchanged,
    /// because it remains a valid lower bound for lookups.
    pub(super) fn raise(&mut self, timestamp: i64) {
        self.max.timestamp = self.max.timestamp.max(timestamp);
    }

    /// Returns the time index entry to add if the maximum timestamp has increased since the last entry. A roll or
    /// clean shutdown also calls this.
    pub fn time_due(&mut self) -> Option<TimestampOffset> {
        (self.max.timestamp > self.last_time).then(|| {
            self.last_time = self.max.timestamp;
            self.time_entries += 1;
            self.max
        })
    }

    /// Returns whether either index has reached `index_bytes`. The time index reserves space for the entry that a
    /// roll adds.
    #[must_use]
    pub fn is_full(&self, index_bytes: u32) -> bool {
        self.offset_entries >= index_bytes / 8 || self.time_entries >= (index_bytes / 12).saturating_sub(1)
    }

    pub(in crate::log) fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.bytes_since_entry.to_be_bytes());
        out.extend(self.max.timestamp.to_be_bytes());
        out.extend(self.max.offset.0.to_be_bytes());
        out.extend(self.last_time.to_be_bytes());
        out.extend(self.offset_entries.to_be_bytes());
        out.extend(self.time_entries.to_be_bytes());
    }

    pub(in crate::log) fn decode(from: &mut Cursor<'_>) -> Result<IndexInterval, Malformed> {
        const WHAT: &str = "index interval state";
        let bytes_since_entry = from.u32(WHAT)?;
        let max = TimestampOffset { timestamp: from.i64(WHAT)?, offset: Offset(from.i64(WHAT)?) };
        let last_time = from.i64(WHAT)?;
        let (offset_entries, time_entries) = (from.u32(WHAT)?, from.u32(WHAT)?);
        // A file of at most 2^31 bytes cannot hold more entries. This bound also keeps the counters from overflowing.
        if offset_entries > i32::MAX as u32 || time_entries > i32::MAX as u32 {
            return Err(from.malformed(WHAT));
        }
        Ok(IndexInterval { bytes_since_entry, max, last_time, offset_entries, time_entries })
    }
}
