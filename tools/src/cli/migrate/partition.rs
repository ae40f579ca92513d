//! Verifies one partition: its records, from a checkpoint if that still holds, and then its groups.

use std::path::Path;

use commands::migrate::positions::GroupPosition;
use metadata::config::Cleanup;

use super::checkpoint::{Checkpoint, LogMark, VerifiedGroup};
use super::log::{DeletedRecords, LogPair, LogSlice, PartitionLog};
use super::ordered::{Divergence, OrderedComparison, OrderedCopy};
use super::sorted::{GroupCounts, RecordCounts, SortedLogs, SortedResult};

/// After the target has deleted records, this many are compared again from its new start. That is more than a producer
/// has in flight, so a retried batch is not taken for the start of the copy.
const RECHECKED_RECORDS: u64 = 50_000;

/// What decides which records each cluster may have removed.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemovalRules {
    pub(super) cleanup: Cleanup,
    pub(super) retention_ms: Option<i64>,
    pub(super) delete_retention_ms: i64,
    /// The source's log start offset from before the copy began. If it is unknown, deletions count from offset 0.
    pub(super) initial_start: Option<i64>,
}

/// A fault of the copy that is more than a lag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CopyFault {
    /// The number of records that the source has aborted, has deleted by key or never had.
    Foreign(u64),
    /// Records are missing before others that were copied.
    Gap,
    Order {
        target_offset: i64,
    },
}

/// What the comparison of the records has found.
#[derive(Default, Debug)]
pub(super) struct RecordsResult {
    pub(super) counts: RecordCounts,
    pub(super) fault: Option<CopyFault>,
    pub(super) checkpoint: Option<Checkpoint>,
    /// Whether only the records after the saved checkpoint were read.
    pub(super) is_resumed: bool,
}

/// A group's offset on the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TargetOffset {
    Valid,
    /// MirrorMaker translates no offset in an empty partition, so `prepare --finish` commits one.
    Pending,
    Missing,
}

#[derive(Debug)]
pub(super) struct GroupResult {
    pub(super) group: String,
    pub(super) counts: GroupCounts,
    pub(super) offset: TargetOffset,
}

#[derive(Debug)]
pub(super) struct PartitionResult {
    pub(super) records: RecordsResult,
    pub(super) groups: Vec<GroupResult>,
    /// The source offset up to which the partition was compared.
    pub(super) source_end: i64,
    /// The same offset on the target.
    pub(super) target_end: i64,
    /// Whether extra records may have been accepted only because [`RemovalRules::initial_start`] is unknown.
    pub(super) lacks_initial_start: bool,
}

/// The verification of one partition.
pub(super) struct PartitionVerifier<'a> {
    logs: LogPair<'a>,
    rules: RemovalRules,
    now_ms: i64,
    temp_dir: &'a Path,
}

impl<'a> PartitionVerifier<'a> {
    pub(super) fn new(
        (source, target): (&'a dyn PartitionLog, &'a dyn PartitionLog),
        rules: RemovalRules,
        now_ms: i64,
        temp_dir: &'a Path,
    ) -> anyhow::Result<PartitionVerifier<'a>> {
        // The target's end comes first, so that the source's range includes every record that has been copied.
        let target = LogSlice::whole(target)?;
        let logs = LogPair { source: LogSlice::whole(source)?, target };
        Ok(PartitionVerifier { logs, rules, now_ms, temp_dir })
    }

    pub(super) fn run(
        mut self,
        positions: &[GroupPosition],
        saved: Option<&Checkpoint>,
    ) -> anyhow::Result<PartitionResult> {
        let resumed = match saved {
            Some(saved) => self.resume(saved)?,
            None => None,
        };
        let mut records = match resumed {
            Some(resumed) => RecordsResult { is_resumed: true, ..resumed },
            None if self.is_compacted() => self.compare_compacted()?,
            None => self.compare_ordered()?,
        };

        let groups = self.compare_groups(positions, saved.filter(|_| records.is_resumed), &mut records)?;

        let lacks_initial_start =
            self.rules.initial_start.is_none() && self.deleted().source > 0 && records.counts.extra > 0;
        let source_end = self.logs.source.offsets.end;
        let target_end = self.logs.target.offsets.end;
        Ok(PartitionResult { records, groups, source_end, target_end, lacks_initial_start })
    }

    fn is_compacted(&self) -> bool {
        self.rules.cleanup.compacts()
    }

    fn expired_before(&self) -> i64 {
        self.rules.retention_ms.map_or(0, |ms| self.now_ms.saturating_sub(ms))
    }

    fn deleted(&self) -> DeletedRecords {
        DeletedRecords::of(&self.logs, self.rules.initial_start.unwrap_or(0))
    }

    fn ordered(&self, limit: u64) -> OrderedComparison<'_> {
        OrderedComparison {
            logs: &self.logs,
            expired_before: self.expired_before(),
            deleted: self.deleted(),
            temp_dir: self.temp_dir,
            limit,
        }
    }

    fn sorted(&self, logs: &LogPair<'_>) -> anyhow::Result<SortedLogs<'a>> {
        SortedLogs::new(self.is_compacted(), self.expired_before(), self.temp_dir).read(logs)
    }

    /// Reads compacted logs from these offsets, and moves the ends of the comparison to what was read.
    fn read_keys(&mut self, source: i64, target: i64) -> anyhow::Result<SortedLogs<'a>> {
        let mut tails = self.logs.starting_at(source, target);
        let sorted =
            SortedLogs::new(true, self.expired_before(), self.temp_dir).read_to_current_ends(&mut tails)?;

        self.logs.source.offsets.end = tails.source.offsets.end;
        self.logs.target.offsets.end = tails.target.offsets.end;
        Ok(sorted)
    }

    /// Compares the records after a checkpoint. Returns `None` if only the whole logs can decide.
    fn resume(&mut self, saved: &Checkpoint) -> anyhow::Result<Option<RecordsResult>> {
        let (LogPair { source, target }, is_compacted) = (&self.logs, self.is_compacted());
        if !saved.source.holds(source, is_compacted)? || !saved.target.holds(target, is_compacted)? {
            return Ok(None);
        }
        if target.offsets.start != saved.target_start
            && (is_compacted || self.ordered(RECHECKED_RECORDS).run()?.is_err())
        {
            return Ok(None);
        }

        if !is_compacted {
            let copy = self.ordered(u64::MAX).continue_from(saved.source.next, saved.target.next)?;
            return copy.ok().map(|copy| self.conclude_ordered(copy, Some(saved))).transpose();
        }

        let mut tails = self.read_keys(saved.source.next, saved.target.next)?;
        let result = tails.compare_tails(&[])?;
        // A removed tombstone leaves no trace of the key that it deleted.
        let may_hide_tombstones =
            tails.source.gaps + tails.target.gaps > 0 && self.now_ms >= saved.tombstones_kept_until;
        if may_hide_tombstones || !result.is_only_lagging() || tails.unexplained(&result, 0) > 0 {
            return Ok(None);
        }
        self.conclude_compacted(&tails, &result, Some(saved)).map(Some)
    }

    fn compare_ordered(&self) -> anyhow::Result<RecordsResult> {
        let Divergence { target_offset, .. } = match self.ordered(u64::MAX).run()? {
            Ok(copy) => return self.conclude_ordered(copy, None),
            Err(divergence) => divergence,
        };

        let result = self.sorted(&self.logs)?.compare_whole(self.deleted())?;
        let fault = match (result.foreign, result.counts.missing) {
            (0, 0) => CopyFault::Order { target_offset },
            (0, _) => CopyFault::Gap,
            (foreign, _) => CopyFault::Foreign(foreign),
        };
        Ok(RecordsResult { counts: result.counts, fault: Some(fault), ..RecordsResult::default() })
    }

    fn conclude_ordered(
        &self,
        copy: OrderedCopy,
        saved: Option<&Checkpoint>,
    ) -> anyhow::Result<RecordsResult> {
        let OrderedCopy { expired, matched, extra, .. } = copy;
        let mut verified = saved.map(|saved| saved.counts).unwrap_or_default();
        verified.add(RecordCounts { records: expired + matched, missing: 0, expired, extra });

        let mut missing = 0;
        self.logs.source.starting_at(copy.uncopied).for_each(|_| missing += 1)?;

        let [source, target] = [copy.last_matched, copy.last_on_target]
            .map(|last| last.map(|last| LogMark::new(last.offset + 1, &last)));
        let marks =
            source.or(saved.map(|saved| saved.source)).zip(target.or(saved.map(|saved| saved.target)));
        Ok(RecordsResult {
            counts: RecordCounts { records: verified.records + missing, missing, ..verified },
            checkpoint: marks.map(|marks| self.checkpoint(marks, verified, 0)),
            ..RecordsResult::default()
        })
    }

    fn compare_compacted(&mut self) -> anyhow::Result<RecordsResult> {
        let mut sorted = self.read_keys(0, 0)?;

        // Without retention, a key disappears only through a tombstone.
        let deleted = if self.rules.cleanup.deletes() { self.deleted() } else { DeletedRecords::default() };
        let mut result = sorted.compare_whole(deleted)?;
        result.foreign = result.foreign.max(sorted.unexplained(&result, self.deleted().source));
        if result.is_only_lagging() {
            return self.conclude_compacted(&sorted, &result, None);
        }

        let fault = if result.foreign > 0 { CopyFault::Foreign(result.foreign) } else { CopyFault::Gap };
        Ok(RecordsResult { counts: result.counts, fault: Some(fault), ..RecordsResult::default() })
    }

    /// Every key whose latest record is before the new checkpoint has that record on the target. The other keys are
    /// compared by the next run.
    fn conclude_compacted(
        &self,
        sorted: &SortedLogs<'_>,
        result: &SortedResult,
        saved: Option<&Checkpoint>,
    ) -> anyhow::Result<RecordsResult> {
        let mut counts = saved.map(|saved| saved.counts).unwrap_or_default();
        counts.add(result.counts);
        let verified = RecordCounts {
            records: counts.records - counts.missing,
            missing: 0,
            extra: counts.extra - result.stale,
            ..counts
        };

        let LogPair { source, target } = &self.logs;
        let start = saved.map_or(source.offsets.start, |saved| saved.source.next);
        let next = if counts.missing == 0 {
            source.offsets.end
        } else {
            result.last_common.map_or(start, |last| last + 1)
        };
        let mut oldest_tombstone = self.now_ms;
        source.starting_at(next).for_each(|record| {
            if record.is_tombstone {
                oldest_tombstone = oldest_tombstone.min(record.timestamp);
            }
        })?;

        let source_mark = sorted.source.last.map(|last| LogMark::new(next, &last));
        let target_mark = sorted.target.last.map(|last| LogMark::new(target.offsets.end, &last));
        let marks = source_mark
            .or(saved.map(|saved| saved.source))
            .zip(target_mark.or(saved.map(|saved| saved.target)));
        let kept_until = oldest_tombstone.saturating_add(self.rules.delete_retention_ms);
        let checkpoint = marks.map(|marks| self.checkpoint(marks, verified, kept_until));
        Ok(RecordsResult { counts, checkpoint, ..RecordsResult::default() })
    }

    fn checkpoint(
        &self,
        (source, target): (LogMark, LogMark),
        counts: RecordCounts,
        tombstones_kept_until: i64,
    ) -> Checkpoint {
        let target_start = self.logs.target.offsets.start;
        Checkpoint { source, target, target_start, counts, tombstones_kept_until, groups: Vec::new() }
    }

    /// Counts what each group would miss or read again, and adds those that would miss nothing to the checkpoint.
    fn compare_groups(
        &self,
        positions: &[GroupPosition],
        saved: Option<&Checkpoint>,
        records: &mut RecordsResult,
    ) -> anyhow::Result<Vec<GroupResult>> {
        let positions: Vec<_> = positions.iter().map(|position| self.effective(position)).collect();
        let saved_group = |position| saved.and_then(|saved| saved.group(position));
        let changed: Vec<_> = positions
            .iter()
            .map(|(position, _)| position)
            .filter(|position| saved_group(position).is_none())
            .cloned()
            .collect();
        let mut counted = self.count_unread(&changed)?.into_iter();

        let (RecordCounts { missing, extra, .. }, mut results) = (records.counts, Vec::new());
        for (position, offset) in &positions {
            let counts = match saved_group(position) {
                Some(saved) => GroupCounts {
                    missed: missing,
                    reread: extra.saturating_add_signed(saved.reread_beyond_extra),
                },
                None => counted.next().expect("each changed group was counted"),
            };

            // A group before the checkpoint misses every record that has not been copied, and must miss no other.
            if let (Some(checkpoint), Some(target)) = (&mut records.checkpoint, position.target)
                && position.source <= checkpoint.source.next
                && target <= checkpoint.target.next
                && counts.missed == missing
            {
                let (group, reread_beyond_extra) =
                    (position.group.clone(), counts.reread as i64 - extra as i64);
                checkpoint.groups.push(VerifiedGroup {
                    group,
                    source: position.source,
                    target,
                    reread_beyond_extra,
                });
            }

            let offset = if *offset == TargetOffset::Pending && counts.missed > 0 {
                TargetOffset::Missing
            } else {
                *offset
            };
            results.push(GroupResult { group: position.group.clone(), counts, offset });
        }

        if let Some(checkpoint) = &mut records.checkpoint {
            checkpoint.groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        }
        Ok(results)
    }

    /// Returns the position from which the group would read after the switch.
    fn effective(&self, position: &GroupPosition) -> (GroupPosition, TargetOffset) {
        let (source, target) = (&self.logs.source.offsets, &self.logs.target.offsets);

        // A consumer treats an offset that is out of range like a missing offset.
        let (target, offset) =
            match position.target.filter(|offset| (target.start..=target.end).contains(offset)) {
                Some(valid) => (Some(valid), TargetOffset::Valid),
                // A share group without a start offset begins at the end by default.
                None if position.is_share => (Some(target.end), TargetOffset::Valid),
                None if source.is_empty() || target.is_empty() => (Some(target.start), TargetOffset::Pending),
                None => (None, TargetOffset::Missing),
            };
        (GroupPosition { target, ..position.clone() }, offset)
    }

    /// Reads both logs from the earliest of these positions.
    fn count_unread(&self, positions: &[GroupPosition]) -> anyhow::Result<Vec<GroupCounts>> {
        let source = positions.iter().map(|position| position.source).min().unwrap_or(i64::MAX);
        let target = positions.iter().map(|position| position.target.unwrap_or(0)).min().unwrap_or(i64::MAX);

        let mut tails = self.sorted(&self.logs.starting_at(source, target))?;
        Ok(tails.compare_tails(positions)?.groups)
    }
}
