//! A partition's log on one cluster, as a sequence of record hashes.

use std::collections::VecDeque;
use std::ops::Range;

/// Whether a consumer with `read_committed` sees an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EntryKind {
    Committed,
    Aborted,
    /// A transaction marker.
    Control,
}

/// What the comparison needs to know about one offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogEntry {
    pub(super) kind: EntryKind,
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) timestamp: i64,
    /// The hash of the key, or `content` if there is no key.
    pub(super) key: u64,
    /// The hash of the timestamp, key, value and headers.
    pub(super) content: u64,
    pub(super) is_tombstone: bool,
}

/// Reads one partition.
pub(super) trait PartitionLog {
    /// Returns the offsets from the log start offset to the last stable offset.
    fn committed_range(&self) -> anyhow::Result<Range<i64>>;

    /// Appends the first entries of `unread`, and advances its start.
    fn read(&self, unread: &mut Range<i64>, entries: &mut VecDeque<LogEntry>) -> anyhow::Result<()>;
}

/// A range of a log.
#[derive(Clone)]
pub(super) struct LogSlice<'a> {
    log: &'a dyn PartitionLog,
    pub(super) offsets: Range<i64>,
}

impl<'a> LogSlice<'a> {
    pub(super) fn whole(log: &'a dyn PartitionLog) -> anyhow::Result<LogSlice<'a>> {
        Ok(LogSlice { log, offsets: log.committed_range()? })
    }

    pub(super) fn starting_at(&self, offset: i64) -> LogSlice<'a> {
        LogSlice { log: self.log, offsets: offset.max(self.offsets.start)..self.offsets.end }
    }

    pub(super) fn before(&self, offset: i64) -> LogSlice<'a> {
        LogSlice { log: self.log, offsets: self.offsets.start..offset.min(self.offsets.end) }
    }

    /// Extends the slice to the log's current end, and returns the added part.
    pub(super) fn grow(&mut self) -> anyhow::Result<LogSlice<'a>> {
        let old_end = self.offsets.end;
        self.offsets.end = self.log.committed_range()?.end.max(old_end);
        Ok(self.starting_at(old_end))
    }

    pub(super) fn cursor(&self) -> LogCursor<'a> {
        LogCursor { unread: self.clone(), entries: VecDeque::new(), last_aborted: None }
    }

    /// Visits the committed records.
    pub(super) fn for_each(&self, mut visit: impl FnMut(LogEntry)) -> anyhow::Result<()> {
        let mut cursor = self.cursor();
        while let Some(record) = cursor.next_record()? {
            visit(record);
        }
        Ok(())
    }

    pub(super) fn has_aborted(&self, content: u64) -> anyhow::Result<bool> {
        let mut cursor = self.cursor();
        while let Some(entry) = cursor.next_entry()? {
            if entry.kind == EntryKind::Aborted && entry.content == content {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the offset of the last committed record with this content. The time grows with its distance from the end.
    pub(super) fn find_last(&self, content: u64) -> anyhow::Result<Option<i64>> {
        let (mut rest, mut window) = (self.clone(), 256_i64);
        while !rest.offsets.is_empty() {
            let start = rest.offsets.end.saturating_sub(window);
            let mut found = None;
            rest.starting_at(start).for_each(|record| {
                if record.content == content {
                    found = Some(record.offset);
                }
            })?;
            if found.is_some() {
                return Ok(found);
            }

            (rest, window) = (rest.before(start), window.saturating_mul(4));
        }
        Ok(None)
    }
}

/// Iterates over a slice, and fetches as needed.
pub(super) struct LogCursor<'a> {
    unread: LogSlice<'a>,
    entries: VecDeque<LogEntry>,
    /// The content of the last aborted record that was skipped.
    pub(super) last_aborted: Option<u64>,
}

impl LogCursor<'_> {
    /// Takes the next entry of any kind.
    pub(super) fn next_entry(&mut self) -> anyhow::Result<Option<LogEntry>> {
        while self.entries.is_empty() && !self.unread.offsets.is_empty() {
            self.unread.log.read(&mut self.unread.offsets, &mut self.entries)?;
        }
        Ok(self.entries.pop_front())
    }

    /// Takes the next committed record.
    pub(super) fn next_record(&mut self) -> anyhow::Result<Option<LogEntry>> {
        while let Some(entry) = self.next_entry()? {
            match entry.kind {
                EntryKind::Committed => return Ok(Some(entry)),
                EntryKind::Aborted => self.last_aborted = Some(entry.content),
                EntryKind::Control => {}
            }
        }
        Ok(None)
    }
}

/// A partition and its copy.
#[derive(Clone)]
pub(super) struct LogPair<'a> {
    pub(super) source: LogSlice<'a>,
    pub(super) target: LogSlice<'a>,
}

impl<'a> LogPair<'a> {
    pub(super) fn starting_at(&self, source: i64, target: i64) -> LogPair<'a> {
        LogPair { source: self.source.starting_at(source), target: self.target.starting_at(target) }
    }
}

/// The most records that retention can have removed from the start of each log since the copy began.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct DeletedRecords {
    pub(super) source: u64,
    pub(super) target: u64,
}

impl DeletedRecords {
    /// Takes whole logs, and the source's log start offset from before the copy. The target began at 0.
    pub(super) fn of(logs: &LogPair<'_>, initial_start: i64) -> DeletedRecords {
        DeletedRecords {
            source: u64::try_from(logs.source.offsets.start - initial_start).unwrap_or(0),
            target: u64::try_from(logs.target.offsets.start).unwrap_or(0),
        }
    }
}
