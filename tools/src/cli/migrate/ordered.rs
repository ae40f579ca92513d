//! Compares a partition that is not compacted with its copy, record by record.
//!
//! The copy is correct if it has the source's records in their order, with only repeats of earlier records between
//! them. Retention may have removed the start of either log, but no more records than its log start offset has advanced.

use std::path::Path;

use super::log::{DeletedRecords, LogCursor, LogEntry, LogPair};
use super::sorted::SortedLogs;

/// The part of the source that the target holds correctly.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct OrderedCopy {
    /// The records at the source's start that the target has deleted.
    pub(super) expired: u64,
    pub(super) matched: u64,
    /// Repeats, and the records at the target's start that the source has deleted.
    pub(super) extra: u64,
    /// The source offset from which records have not been copied.
    pub(super) uncopied: i64,
    pub(super) last_matched: Option<LogEntry>,
    pub(super) last_on_target: Option<LogEntry>,
}

/// A record on the target is neither the source's next record nor a repeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct Divergence {
    pub(super) target_offset: i64,
    /// The source offset up to which the logs agreed.
    source_offset: i64,
    /// Whether the source has aborted the record, so that retention cannot explain it.
    is_aborted: bool,
}

pub(super) type OrderedResult = anyhow::Result<Result<OrderedCopy, Divergence>>;

/// The comparison of two whole logs.
pub(super) struct OrderedComparison<'a> {
    pub(super) logs: &'a LogPair<'a>,
    /// The source may delete records with timestamps from 0 up to this one.
    pub(super) expired_before: i64,
    pub(super) deleted: DeletedRecords,
    pub(super) temp_dir: &'a Path,
    /// The comparison ends after this many records have matched.
    pub(super) limit: u64,
}

/// A record of the source at which the copy may begin.
#[derive(Clone, Copy)]
struct CopyStart {
    offset: i64,
    records_before: u64,
}

impl OrderedComparison<'_> {
    /// Finds the first common record, and compares the logs from there.
    pub(super) fn run(&self) -> OrderedResult {
        let Some(first) = self.logs.target.cursor().next_record()? else {
            return Ok(Ok(self.without_copy()?));
        };

        let earliest = self.find_in_expired_prefix(first.content, false)?;
        let divergence = match earliest {
            Some(start) => match self.after_expired(start)? {
                Ok(copy) => return Ok(Ok(copy)),
                Err(divergence) => divergence,
            },
            None => Divergence { target_offset: first.offset, source_offset: 0, is_aborted: false },
        };

        if divergence.is_aborted {
            return Ok(Err(divergence));
        }
        if let Some(copy) = self.after_deleted(divergence)? {
            return Ok(Ok(copy));
        }

        // Equal records make the start ambiguous. From the last candidate, the earlier ones count as repeats.
        if let Some(earliest) = earliest
            && let Some(latest) = self.find_in_expired_prefix(first.content, true)?
            && latest.offset > earliest.offset
            && let Ok(copy) = self.after_expired(latest)?
        {
            return Ok(Ok(copy));
        }
        Ok(Err(divergence))
    }

    /// Compares the logs from two corresponding offsets.
    pub(super) fn continue_from(&self, source_offset: i64, target_offset: i64) -> OrderedResult {
        let tails = self.logs.starting_at(source_offset, target_offset);
        let (mut source, mut target) = (tails.source.cursor(), tails.target.cursor());
        let mut copy = OrderedCopy { uncopied: source_offset, ..OrderedCopy::default() };
        let mut repeats = RepeatFinder { logs: self.logs, replay: None, previous: None };

        let mut expected = source.next_record()?;
        while copy.matched < self.limit
            && let Some(record) = target.next_record()?
        {
            if let Some(original) = expected.filter(|original| original.content == record.content) {
                (copy.last_matched, copy.uncopied) = (expected, original.offset + 1);
                copy.matched += 1;
                expected = source.next_record()?;
            } else if repeats.is_repeat(&record, copy.uncopied)? {
                copy.extra += 1;
            } else {
                let skipped = tails
                    .source
                    .starting_at(copy.uncopied)
                    .before(expected.map_or(i64::MAX, |next| next.offset));
                return Ok(Err(Divergence {
                    target_offset: record.offset,
                    source_offset: copy.uncopied,
                    is_aborted: skipped.has_aborted(record.content)?,
                }));
            }
            copy.last_on_target = Some(record);
        }
        Ok(Ok(copy))
    }

    fn is_expired(&self, record: &LogEntry) -> bool {
        (0..self.expired_before).contains(&record.timestamp)
    }

    fn without_copy(&self) -> anyhow::Result<OrderedCopy> {
        let (mut source, mut copy) = (self.logs.source.cursor(), OrderedCopy::default());
        while copy.expired < self.deleted.target
            && let Some(record) = source.next_record()?.filter(|record| self.is_expired(record))
        {
            (copy.expired, copy.uncopied) = (copy.expired + 1, record.offset + 1);
        }
        Ok(copy)
    }

    /// Finds the first or the last source record with this content that follows only records which the target can have
    /// deleted as expired.
    fn find_in_expired_prefix(&self, content: u64, is_last: bool) -> anyhow::Result<Option<CopyStart>> {
        let (mut source, mut records_before, mut found) = (self.logs.source.cursor(), 0, None);
        while let Some(record) = source.next_record()? {
            if record.content == content {
                found = Some(CopyStart { offset: record.offset, records_before });
            }
            if found.is_some() && !is_last
                || !self.is_expired(&record)
                || records_before == self.deleted.target
            {
                break;
            }
            records_before += 1;
        }
        Ok(found)
    }

    fn after_expired(&self, start: CopyStart) -> OrderedResult {
        let result = self.continue_from(start.offset, self.logs.target.offsets.start)?;
        Ok(result.map(|copy| OrderedCopy { expired: start.records_before, ..copy }))
    }

    /// Compares the logs on the assumption that the source has deleted more than the target. The record at
    /// `unexplained` must then be among the deleted ones.
    fn after_deleted(&self, mut unexplained: Divergence) -> anyhow::Result<Option<OrderedCopy>> {
        if self.deleted.source == 0 {
            return Ok(None);
        }

        let mut source = self.logs.source.cursor();
        let first = source.next_record()?;
        let (mut target, mut deleted, mut previous) = (self.logs.target.cursor(), 0, None);
        // A record that the source has aborted but still stores is not one that it has deleted.
        let follows_aborted = |previous: Option<u64>| previous.is_some() && previous == source.last_aborted;

        while let Some(record) = target.next_record()? {
            if let Some(first) = first
                .filter(|first| first.content == record.content && record.offset > unexplained.target_offset)
            {
                if follows_aborted(previous) {
                    return Ok(None);
                }
                match self.continue_from(first.offset, record.offset)? {
                    Ok(copy) => {
                        let is_explained =
                            self.can_be_deleted(deleted, record.offset, unexplained.source_offset)?;
                        return Ok(
                            is_explained.then_some(OrderedCopy { extra: copy.extra + deleted, ..copy })
                        );
                    }
                    Err(divergence) if divergence.is_aborted => return Ok(None),
                    Err(divergence) => {
                        let source_offset = divergence.source_offset.max(unexplained.source_offset);
                        unexplained = Divergence { source_offset, ..divergence };
                    }
                }
            }
            (deleted, previous) = (deleted + 1, Some(record.content));
        }

        let is_all_deleted =
            first.is_none() && !follows_aborted(previous) && self.can_be_deleted(deleted, i64::MAX, 0)?;
        Ok(is_all_deleted.then(|| OrderedCopy { extra: deleted, ..OrderedCopy::default() }))
    }

    /// Returns whether the source has deleted enough records to explain the `count` that precede `target_end`. Repeats
    /// need no explanation, and neither do copies of the records that the source still has before `source_end`.
    fn can_be_deleted(&self, count: u64, target_end: i64, source_end: i64) -> anyhow::Result<bool> {
        if count <= self.deleted.source {
            return Ok(true);
        }

        let starts = LogPair {
            source: self.logs.source.before(source_end),
            target: self.logs.target.before(target_end),
        };
        let mut sorted = SortedLogs::new(false, self.expired_before, self.temp_dir).read(&starts)?;
        Ok(sorted.compare_tails(&[])?.foreign <= self.deleted.source)
    }
}

/// Recognizes the records that MirrorMaker has copied again after a restart or a retry.
struct RepeatFinder<'a> {
    logs: &'a LogPair<'a>,
    /// The records after the original of the previous repeat, which are likely to be repeated next.
    replay: Option<LogCursor<'a>>,
    /// The content of the previous repeat. A search finds only the last of many equal records.
    previous: Option<u64>,
}

impl RepeatFinder<'_> {
    fn is_repeat(&mut self, record: &LogEntry, uncopied: i64) -> anyhow::Result<bool> {
        let previous = self.previous.replace(record.content);
        if previous == Some(record.content) {
            return Ok(true);
        }

        while let Some(original) = self.replay.as_mut().map(LogCursor::next_record).transpose()?.flatten() {
            if original.content == record.content {
                return Ok(true);
            }
            if previous != Some(original.content) {
                break;
            }
        }

        // Retention may have removed the original from either log.
        for earlier in [self.logs.source.before(uncopied), self.logs.target.before(record.offset)] {
            if let Some(offset) = earlier.find_last(record.content)? {
                self.replay = Some(earlier.starting_at(offset + 1).cursor());
                return Ok(true);
            }
        }
        Ok(false)
    }
}
