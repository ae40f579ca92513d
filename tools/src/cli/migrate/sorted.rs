//! Compares two logs regardless of their order. Sorting the fingerprints of both puts each record next to its copies.
//!
//! This decides about compacted partitions, and counts the records that are missing or that a group would miss.

use std::path::Path;

use anyhow::Context;
use commands::migrate::positions::GroupPosition;
use serde::{Deserialize, Serialize};

use super::fingerprints::{Fingerprint, FingerprintSorter, RUN_LENGTH};
use super::log::{DeletedRecords, EntryKind, LogEntry, LogPair, LogSlice};

const SORT_FAILED: &str = "cannot use the temporary file; choose another directory with --temp-dir";

/// How often a compacted log is read on to its current end. Each round is much shorter than the one before.
const GROWTH_ROUNDS: usize = 3;

/// The result of comparing records. In a compacted topic, only the latest record of each key counts.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct RecordCounts {
    /// The records on the source.
    pub(super) records: u64,
    /// The records that the target lacks, except the expired ones.
    pub(super) missing: u64,
    /// The records before the first common one that the target lacks and that the source may also delete at any time.
    /// Retention deletes whole segments, whose boundaries differ between the clusters.
    pub(super) expired: u64,
    /// The records that only the target has, including repeats.
    pub(super) extra: u64,
}

impl RecordCounts {
    pub(super) fn add(&mut self, other: RecordCounts) {
        self.records += other.records;
        self.missing += other.missing;
        self.expired += other.expired;
        self.extra += other.extra;
    }
}

/// What a group would experience after switching to the target.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct GroupCounts {
    pub(super) missed: u64,
    pub(super) reread: u64,
}

/// What a pass over the sorted fingerprints has found.
#[derive(Default, Debug)]
pub(super) struct SortedResult {
    pub(super) counts: RecordCounts,
    /// The extra records that the source has aborted or never had. In a compacted topic, this includes deleted keys.
    pub(super) foreign: u64,
    /// The distinct records on the target that the source does not store, including outdated values of a key.
    only_on_target: u64,
    /// The extra records that are not the latest value of their key.
    pub(super) stale: u64,
    /// The source offsets of the last record that was copied, and of the first that is missing.
    pub(super) last_common: Option<i64>,
    pub(super) first_missing: Option<i64>,
    /// The first offset of a common record on the source and on the target.
    first_common: Option<(i64, i64)>,
    pub(super) groups: Vec<GroupCounts>,
}

impl SortedResult {
    /// Whether the target lacks at most the source's latest records.
    pub(super) fn is_only_lagging(&self) -> bool {
        self.foreign == 0 && self.first_missing.is_none_or(|missing| self.last_common < Some(missing))
    }
}

/// What was read of one log.
#[derive(Clone, Copy, Default)]
pub(super) struct ReadSummary {
    pub(super) last: Option<LogEntry>,
    /// The number of offsets that compaction has removed.
    pub(super) gaps: u64,
    has_unexpired: bool,
}

/// The fingerprints of a pair of log slices.
pub(super) struct SortedLogs<'a> {
    sorter: FingerprintSorter<'a>,
    is_compacted: bool,
    /// The source may delete records with timestamps from 0 up to this one.
    expired_before: i64,
    pub(super) source: ReadSummary,
    pub(super) target: ReadSummary,
}

impl<'a> SortedLogs<'a> {
    pub(super) fn new(is_compacted: bool, expired_before: i64, temp_dir: &'a Path) -> SortedLogs<'a> {
        let (sorter, unread) = (FingerprintSorter::new(temp_dir, RUN_LENGTH), ReadSummary::default());
        SortedLogs { sorter, is_compacted, expired_before, source: unread, target: unread }
    }

    pub(super) fn read(mut self, logs: &LogPair<'_>) -> anyhow::Result<SortedLogs<'a>> {
        self.add(&logs.target, true)?;
        self.add(&logs.source, false)?;
        Ok(self)
    }

    /// Also reads the records that arrive meanwhile, because compaction may remove the earlier ones of their keys.
    pub(super) fn read_to_current_ends(mut self, logs: &mut LogPair<'_>) -> anyhow::Result<SortedLogs<'a>> {
        for (log, is_on_target) in [(&mut logs.target, true), (&mut logs.source, false)] {
            self.add(log, is_on_target)?;
            for _ in 0..GROWTH_ROUNDS {
                let added = log.grow()?;
                if added.offsets.is_empty() {
                    break;
                }
                self.add(&added, is_on_target)?;
            }
        }
        Ok(self)
    }

    fn add(&mut self, log: &LogSlice<'_>, is_on_target: bool) -> anyhow::Result<()> {
        let summary = if is_on_target { &mut self.target } else { &mut self.source };
        let (mut cursor, mut count) = (log.cursor(), 0);

        while let Some(entry) = cursor.next_entry()? {
            (summary.last, count) = (Some(entry), count + 1);
            let is_aborted = entry.kind == EntryKind::Aborted;
            if entry.kind == EntryKind::Control || is_aborted && is_on_target {
                continue;
            }

            summary.has_unexpired |= !is_aborted && !(0..self.expired_before).contains(&entry.timestamp);
            let LogEntry { offset, content, is_tombstone, .. } = entry;
            let (identity, is_expired) =
                (if self.is_compacted { entry.key } else { content }, !summary.has_unexpired);
            let fingerprint =
                Fingerprint { identity, content, offset, is_on_target, is_tombstone, is_expired, is_aborted };
            self.sorter.push(fingerprint).context(SORT_FAILED)?;
        }

        summary.gaps += u64::try_from(log.offsets.end - log.offsets.start - count).unwrap_or(0);
        Ok(())
    }

    /// Compares whole logs. Retention explains only differences before the first common record, and no more of them
    /// than it has `deleted`.
    pub(super) fn compare_whole(&mut self, deleted: DeletedRecords) -> anyhow::Result<SortedResult> {
        let mut excuses = Excuses { tombstones: self.is_compacted, ..Excuses::default() };
        let strict = self.compare(excuses, &[])?;
        if strict.counts.missing + strict.foreign == 0 {
            return Ok(strict);
        }

        (excuses.source_end, excuses.target_end) = strict.first_common.unwrap_or((i64::MAX, i64::MAX));
        let lenient = self.compare(excuses, &[])?;
        let has_too_many_expired = lenient.counts.expired > deleted.target;
        let has_too_many_extra = strict.foreign - lenient.foreign > deleted.source;
        if !has_too_many_expired && !has_too_many_extra {
            return Ok(lenient);
        }

        if has_too_many_expired {
            excuses.source_end = 0;
        }
        if has_too_many_extra {
            excuses.target_end = 0;
        }
        self.compare(excuses, &[])
    }

    /// Counts the target's records that the source cannot have had, because neither compaction nor the `deleted` start
    /// of its log has removed that many. Consumers would read them even if a later record of their key is correct.
    pub(super) fn unexplained(&self, result: &SortedResult, deleted: u64) -> u64 {
        result.only_on_target.saturating_sub(self.source.gaps + deleted)
    }

    /// Compares the ends of two logs, and counts what groups at these positions would read.
    pub(super) fn compare_tails(&mut self, positions: &[GroupPosition]) -> anyhow::Result<SortedResult> {
        self.compare(Excuses::default(), positions)
    }

    fn compare(&mut self, excuses: Excuses, positions: &[GroupPosition]) -> anyhow::Result<SortedResult> {
        let empty = || Occurrences { unread: vec![0; positions.len()], ..Occurrences::default() };
        let mut pass = SortedPass {
            is_compacted: self.is_compacted,
            excuses,
            positions,
            current: (0, 0),
            source: empty(),
            target: empty(),
            content: ContentSeen::default(),
            has_aborted_copy: false,
            result: SortedResult {
                groups: vec![GroupCounts::default(); positions.len()],
                ..Default::default()
            },
        };

        self.sorter.visit_sorted(|fingerprint| pass.add(fingerprint)).context(SORT_FAILED)?;
        pass.close_content();
        pass.close_identity();
        Ok(pass.result)
    }
}

/// The differences that retention or compaction explains.
#[derive(Clone, Copy, Default)]
struct Excuses {
    /// The target may lack expired records before this source offset.
    source_end: i64,
    /// The source may lack the records before this target offset.
    target_end: i64,
    /// Whether a tombstone is equivalent to an absent key, because each cluster removes tombstones in its own time.
    tombstones: bool,
}

/// The committed records with the current identity on one cluster.
#[derive(Default)]
struct Occurrences {
    count: u64,
    /// The offset of the first record that counts.
    first_offset: i64,
    latest: Option<Fingerprint>,
    /// For each group, how many of the records are at or after its position.
    unread: Vec<u64>,
}

impl Occurrences {
    fn clear(&mut self) {
        (self.count, self.latest) = (0, None);
        self.unread.fill(0);
    }

    fn is_deleted(&self) -> bool {
        self.latest.is_none_or(|record| record.is_tombstone)
    }
}

/// Where the current content occurs.
#[derive(Default)]
struct ContentSeen {
    aborted: bool,
    on_source: bool,
    on_target: bool,
}

/// One pass over the sorted fingerprints. Its memory depends only on the number of groups.
struct SortedPass<'a> {
    is_compacted: bool,
    excuses: Excuses,
    positions: &'a [GroupPosition],
    /// The identity and content of the previous fingerprint.
    current: (u64, u64),
    source: Occurrences,
    target: Occurrences,
    content: ContentSeen,
    /// Whether the target has a record with the current identity that the source has only aborted.
    has_aborted_copy: bool,
    result: SortedResult,
}

impl SortedPass<'_> {
    fn add(&mut self, record: Fingerprint) {
        if (record.identity, record.content) != self.current {
            self.close_content();
        }
        if record.identity != self.current.0 {
            self.close_identity();
        }
        self.current = (record.identity, record.content);

        if record.is_aborted {
            self.content.aborted = true;
            return;
        }
        let (side, is_seen) = if record.is_on_target {
            (&mut self.target, &mut self.content.on_target)
        } else {
            (&mut self.source, &mut self.content.on_source)
        };
        *is_seen = true;

        if self.is_compacted {
            if side.latest.is_some_and(|latest| latest.offset > record.offset) {
                return;
            }
            side.clear();
        }
        if side.count == 0 {
            side.first_offset = record.offset;
        }
        (side.count, side.latest) = (side.count + 1, Some(record));

        for (unread, position) in side.unread.iter_mut().zip(self.positions) {
            let start = if record.is_on_target { position.target.unwrap_or(0) } else { position.source };
            *unread += u64::from(record.offset >= start);
        }
    }

    fn close_content(&mut self) {
        let ContentSeen { aborted, on_source, on_target } = std::mem::take(&mut self.content);
        self.has_aborted_copy |= aborted && on_target && !on_source;
        self.result.only_on_target += u64::from(on_target && !on_source);
    }

    fn close_identity(&mut self) {
        let content = |side: &Occurrences| side.latest.map(|record| record.content);
        let is_match = content(&self.source) == content(&self.target);
        let has_aborted_copy = std::mem::take(&mut self.has_aborted_copy);

        self.result.counts.records += self.source.count;
        self.result.foreign += u64::from(has_aborted_copy);
        if is_match {
            self.count_match();
        } else if !(self.excuses.tombstones && self.source.is_deleted() && self.target.is_deleted()) {
            self.count_mismatch(has_aborted_copy);
        }

        for (index, counts) in self.result.groups.iter_mut().enumerate() {
            let (due, delivered) = (self.source.unread[index], self.target.unread[index]);
            let matched = if is_match { due.min(delivered) } else { 0 };

            // Without an offset, `auto.offset.reset` decides. Both counts then show their worst case.
            counts.missed += if self.positions[index].target.is_some() { due - matched } else { due };
            counts.reread += delivered - matched;
        }

        self.source.clear();
        self.target.clear();
    }

    fn count_match(&mut self) {
        let (source, target, result) = (&self.source, &self.target, &mut self.result);
        let Some(latest) = source.latest else { return };

        result.counts.missing += source.count.saturating_sub(target.count);
        result.counts.extra += target.count.saturating_sub(source.count);
        result.last_common = result.last_common.max(Some(latest.offset));

        let (on_source, on_target) = result.first_common.unwrap_or((i64::MAX, i64::MAX));
        result.first_common = Some((on_source.min(source.first_offset), on_target.min(target.first_offset)));
    }

    fn count_mismatch(&mut self, is_counted_as_foreign: bool) {
        let (source, target, result) = (&self.source, &self.target, &mut self.result);
        result.counts.extra += target.count;

        match (source.latest, target.latest) {
            (Some(record), None) if record.is_expired && record.offset < self.excuses.source_end => {
                result.counts.expired += source.count;
            }
            (Some(record), _) => {
                result.counts.missing += source.count;
                result.stale += target.count;
                result.first_missing =
                    Some(result.first_missing.map_or(record.offset, |first| first.min(record.offset)));
            }
            (None, Some(_)) if target.first_offset >= self.excuses.target_end && !is_counted_as_foreign => {
                result.foreign += 1;
            }
            (None, _) => {}
        }
    }
}
