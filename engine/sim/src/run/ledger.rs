//! The expected contents of each partition, against which every read and recovery is checked.

use std::collections::{BTreeMap, BTreeSet};

use base::io::Disk;
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset};
use metadata::config::TopicSettings;

use super::compaction_model::CompactionModel;
use super::durability::flushed_end;

/// A batch that the engine accepted and assigned offsets to.
pub(crate) struct AcceptedBatch {
    /// The bytes that a read must return.
    bytes: Vec<u8>,
    end: i64,
    epoch: LeaderEpoch,
    /// The timestamp of all its records, in ms.
    time: i64,
    /// Whether the batch was acknowledged or consumed, and therefore must not be lost.
    promised: bool,
    /// The highest `flush.messages` that may have been in effect when the batch was appended.
    flush_messages: u64,
}

/// The expected state of one partition, across all incarnations of the machine.
#[derive(Default)]
pub(crate) struct Ledger {
    given: BTreeMap<i64, AcceptedBatch>,
    /// For a compacted topic, the model of which records remain.
    fold: Option<CompactionModel>,
    log_start: i64,
    /// The ledger skipped unknown batches below this offset, because they were corrupt when they were first read.
    passed: i64,
    /// The lowest `retention.bytes` in effect since the last start.
    retention_bytes: Option<u64>,
    /// The bytes lost to truncation or power loss since the log start offset last moved. Size-based retention may
    /// have counted them before they were lost.
    cut_bytes: u64,
    /// Whether a crash may have lost the end of the log, which has not been checked yet.
    forgiven: bool,
    retention_ms: Option<u64>,
    /// The current `retention.bytes` and `retention.ms`.
    retention: (Option<u64>, Option<u64>),
    /// The highest wall-clock time that the broker may ever have considered current, in ms.
    time_max: i64,
    /// The highest high watermark seen since the machine last started.
    high_watermark: i64,
    /// The log start offsets that clients requested, whether or not they were acknowledged.
    starts_asked: BTreeSet<i64>,
    /// Set if a client requested deletion up to the high watermark: a lower bound on the resulting log start offset.
    all_asked: Option<i64>,
    /// The highest acknowledged log start offset. The log start must never fall below it.
    start_promised: i64,
    /// The number of batches that a crash was allowed to lose and did lose.
    pub(crate) lost: u64,
    pub(crate) acknowledged: u64,
    pub(crate) read: u64,
    /// The number of truncations.
    pub(crate) cuts: u64,
    /// The target of the truncation in progress. The log may end there or at its previous end.
    cutting: Option<i64>,
    /// The `flush.messages` that applies to the next batch.
    pub(crate) flush_messages: u64,
}

impl Ledger {
    pub(crate) fn new(settings: &TopicSettings) -> Ledger {
        let retention = retention(settings);
        Ledger {
            retention_bytes: retention.0,
            retention_ms: retention.1,
            retention,
            fold: CompactionModel::new(settings),
            flush_messages: settings.flush_messages,
            ..Ledger::default()
        }
    }

    /// Applies new topic settings. Deletions under the old retention limits remain allowed, because a client may
    /// observe them only later.
    pub(crate) fn alter(&mut self, settings: &TopicSettings) {
        self.retention = retention(settings);
        let less = |a: Option<u64>, b: Option<u64>| a.into_iter().chain(b).min();
        self.retention_bytes = less(self.retention_bytes, self.retention.0);
        self.retention_ms = less(self.retention_ms, self.retention.1);
    }

    /// Records that the engine appended a batch at offset `base`.
    pub(crate) fn give(
        &mut self,
        base: Offset,
        records: i64,
        bytes: Vec<u8>,
        epoch: LeaderEpoch,
        time: i64,
    ) -> Result<(), String> {
        let next = self.end();
        let covered = self.given.range(..base.0 + records).next_back().is_some_and(|(_, g)| g.end > base.0);
        if base.0 != next && (base.0 >= self.passed || covered) {
            return Err(format!("a batch got offset {base}, the log ends at {next}"));
        }
        if let Some(fold) = &mut self.fold {
            fold.give(&bytes)?;
        }
        let (end, flush_messages) = (base.0 + records, self.flush_messages);
        self.given.insert(base.0, AcceptedBatch { bytes, end, epoch, time, promised: false, flush_messages });
        Ok(())
    }

    /// Returns the end offset of the batches that were appended or skipped.
    pub(crate) fn end(&self) -> i64 {
        let least = self.log_start.max(self.passed);
        self.given.last_key_value().map_or(least, |(_, g)| g.end.max(least))
    }

    /// Returns the end offset of the last acknowledged or consumed batch, or 0 during a truncation.
    pub(crate) fn promised_end(&self) -> i64 {
        let promised = self.given.values().rev().find(|given| given.promised && self.cutting.is_none());
        promised.map_or(0, |given| given.end)
    }

    /// Skips the unknown batches below `end`, which the engine has reported as corrupt.
    pub(crate) fn pass_over(&mut self, end: i64) {
        if end > self.end() {
            self.passed = end;
        }
    }

    /// Returns the log start and end offsets as far as clients know them.
    pub(crate) fn known(&self) -> (i64, i64) {
        (self.log_start.max(self.start_promised), self.end())
    }

    /// Returns the highest log start offset that a client requested.
    pub(crate) fn start_asked(&self) -> i64 {
        self.starts_asked.last().copied().unwrap_or(0)
    }

    pub(crate) fn acknowledge(&mut self, base: Offset) {
        self.acknowledged += 1;
        if let Some(given) = self.given.get_mut(&base.0) {
            given.promised = true;
        }
    }

    /// Stops requiring the acknowledged batches that `flush.messages` allows a power loss to lose.
    pub(crate) fn forgive(&mut self, awaits_checkpoint: bool) {
        let promised = self.given.values().filter(|given| given.promised);
        let flushed = flushed_end(promised.map(|given| (given.end, given.flush_messages)), awaits_checkpoint);
        self.given.iter_mut().for_each(|(base, given)| given.promised = *base < flushed);
        self.forgiven = true;
    }

    /// Starts a read, and returns the number to pass to [`Ledger::show`].
    pub(crate) fn begin_read(&mut self) -> u64 {
        self.fold.as_mut().map_or(0, CompactionModel::begin_read)
    }

    /// Checks the bytes that a read at `from` returned. They must be complete batches below `high_watermark`,
    /// starting with the one that contains `from`. A compacted log may start later, if compaction was allowed to
    /// remove the skipped records.
    pub(crate) fn show(
        &mut self,
        began: u64,
        from: i64,
        high_watermark: i64,
        bytes: &[u8],
    ) -> Result<i64, String> {
        let mut rest = bytes;
        let mut next = None;
        while !rest.is_empty() {
            let base = i64::from_be_bytes(rest[..8].try_into().map_err(|_| "a torn header")?);
            let Some(given) = self.given.get_mut(&base) else {
                return Err(format!("a batch at {base} that nobody appended"));
            };
            let compacted = self.fold.is_some();
            if next.is_some_and(|next| base < next || (base > next && !compacted)) {
                return Err(format!("batch {base} follows {next:?}"));
            }
            if next.is_none() && (given.end <= from || (base > from && !compacted)) {
                return Err(format!("a read at {from} began with batch {base}..{}", given.end));
            }
            if given.end > high_watermark {
                return Err(format!("batch {base}..{} above the high watermark {high_watermark}", given.end));
            }
            let bytes = match &mut self.fold {
                None => given.bytes.len(),
                Some(fold) => {
                    fold.skip(next.unwrap_or(from), base)?;
                    let bytes = BatchHeader::peek(rest).and_then(BatchHeader::total_bytes);
                    let bytes = bytes.filter(|n| *n <= rest.len()).ok_or("a torn batch")?;
                    fold.show(began, &rest[..bytes], &given.bytes)?;
                    bytes
                }
            };
            if !compacted && (rest.len() < bytes || rest[..bytes] != given.bytes) {
                return Err(format!("batch {base} reads other bytes than were appended"));
            }
            given.promised = true;
            self.read += 1;
            next = Some(given.end);
            rest = &rest[bytes..];
        }
        next.ok_or_else(|| format!("a read at {from} below {high_watermark} returned nothing"))
    }

    /// Checks the log bounds reported to a consumer. They must not decrease within an incarnation, except by
    /// truncation.
    pub(crate) fn bounded(&mut self, log_start: Offset, high_watermark: Offset) -> Result<(), String> {
        let least = self.cutting.map_or(self.high_watermark, |to| to.min(self.high_watermark));
        if high_watermark.0 < least {
            return Err(format!("the high watermark went from {} to {high_watermark}", self.high_watermark));
        }
        if log_start.0 < self.start_promised {
            return Err(format!("the log starts at {log_start}: {} was promised", self.start_promised));
        }
        if self.cutting.is_none() {
            self.high_watermark = high_watermark.0;
        }
        Ok(())
    }

    /// Returns the possible truncation points, which are the base offsets of the batches.
    pub(crate) fn places(&self) -> Vec<i64> {
        self.given.range(self.log_start..).map(|(&base, _)| base).collect()
    }

    /// Records that the log, which starts at `log_start`, is about to be truncated to `to`.
    pub(crate) fn begin_cut(&mut self, log_start: Offset, to: i64) -> Result<(), String> {
        // Keep the old retention limits, because retention may still be advancing the log start under the previous
        // settings.
        let least = (self.retention_bytes, self.retention_ms);
        self.starts_at(log_start)?;
        (self.retention_bytes, self.retention_ms) = least;
        self.cutting = Some(to);
        // A pending deletion up to the high watermark may now end at a lower offset.
        self.all_asked = self.all_asked.map(|from| from.min(to));
        Ok(())
    }

    /// Returns whether a truncation is in progress, or has completed since the truncation counter had the value
    /// `cuts`.
    pub(crate) fn was_cut_since(&self, cuts: u64) -> bool {
        self.cuts > cuts || self.cutting.is_some()
    }

    /// Records that the pending truncation did not happen.
    pub(crate) fn leave_uncut(&mut self) {
        self.cutting = None;
    }

    /// Records that the truncation has completed, and returns the first removed batch.
    pub(crate) fn end_cut(&mut self) -> Option<Vec<u8>> {
        let to = self.cutting.take()?;
        self.high_watermark = to;
        self.cuts += 1;
        // Truncating to the log start also removes a batch that straddles it.
        let first = if to <= self.log_start { 0 } else { to };
        let gone = self.given.split_off(&first);
        self.cut_bytes += bytes_of(gone.values());
        gone.into_values().next().map(|given| given.bytes)
    }

    /// Returns the end offset of each leader epoch with a batch in the log. A fully deleted epoch may have ended
    /// anywhere below the log start.
    pub(crate) fn epoch_ends(&self) -> Vec<(LeaderEpoch, i64)> {
        let mut ends: Vec<(LeaderEpoch, i64)> = Vec::new();
        for given in self.given.values().filter(|given| given.end > self.log_start) {
            match ends.last_mut().filter(|(epoch, _)| *epoch == given.epoch) {
                Some(last) => last.1 = given.end,
                None => ends.push((given.epoch, given.end)),
            }
        }
        ends
    }

    /// Resets the high watermark after a restart of the machine.
    pub(crate) fn begin_incarnation(&mut self) {
        self.high_watermark = 0;
    }

    /// Records the range of wall-clock times that the broker may consider current.
    pub(crate) fn observe_time(&mut self, times: (i64, i64)) {
        self.time_max = self.time_max.max(times.1);
        if let Some(fold) = &mut self.fold {
            fold.observe_time(times);
        }
    }

    /// Returns the leader epoch of the batch that contains `offset`.
    pub(crate) fn epoch_of(&self, offset: i64) -> Option<LeaderEpoch> {
        self.given.range(..=offset).next_back().filter(|(_, g)| g.end > offset).map(|(_, g)| g.epoch)
    }

    /// Returns the first offset whose timestamp is at least `time`.
    pub(crate) fn offset_since(&self, time: i64) -> Option<i64> {
        if let Some(fold) = &self.fold {
            return fold.offset_since(self.log_start, time);
        }
        let batch = self.given.iter().find(|(_, g)| g.end > self.log_start && g.time >= time);
        batch.map(|(&base, _)| base.max(self.log_start))
    }

    /// Returns the timestamps of the batches in the log.
    pub(crate) fn times(&self) -> Vec<i64> {
        self.given.values().map(|g| g.time).collect()
    }

    /// Records a client's request to delete records below `start`, or with `all`, below the high watermark.
    pub(crate) fn ask_start(&mut self, start: Offset, all: bool) {
        self.starts_asked.insert(start.0);
        if all {
            // During a truncation, the high watermark may decrease before the request is handled.
            let least = self.cutting.map_or(start.0, |to| to.min(start.0));
            self.all_asked = Some(self.all_asked.map_or(least, |from| from.min(least)));
        }
    }

    /// Returns whether a client may have requested this log start offset. A request to delete up to the high
    /// watermark can end at a batch boundary that the client did not name.
    fn was_asked(&self, start: i64) -> bool {
        let ends_there = || start == self.end() || self.given.contains_key(&start);
        self.starts_asked.contains(&start) || self.all_asked.is_some_and(|from| start >= from) && ends_there()
    }

    /// Records the log start offset that was acknowledged to a client.
    pub(crate) fn promise_start(&mut self, asked: Offset, start: Offset) -> Result<(), String> {
        if start < asked {
            return Err(format!("the log starts at {start} where {asked} was asked for"));
        }
        self.start_promised = self.start_promised.max(start.0);
        Ok(())
    }

    /// Checks the log start offset that the engine reports. It may advance only at a client's request or as far as
    /// retention allows.
    pub(crate) fn starts_at(&mut self, log_start: Offset) -> Result<(), String> {
        let start = log_start.0;
        if start < self.start_promised {
            return Err(format!("the log starts at {start}: {} was promised", self.start_promised));
        }
        if start > self.end() {
            return Err(format!("the log starts at {start} and was given up to {}", self.end()));
        }
        if start > self.log_start {
            let left = bytes_of(self.given.range(start..).map(|(_, given)| given));
            let kept = left + std::mem::take(&mut self.cut_bytes);
            match self.retention_bytes {
                _ if self.was_asked(start) => {}
                Some(bytes) if kept >= bytes => {}
                _ if self.is_old_below(start) => {}
                limit => {
                    let ms = self.retention_ms;
                    return Err(format!(
                        "the log starts at {start}: {kept} bytes left, retention {limit:?} bytes, {ms:?} ms"
                    ));
                }
            }
            // A batch that straddles the log start is still returned in full.
            let divided = self.given.range(..start).next_back().filter(|(_, g)| g.end > start);
            let first = divided.map_or(start, |(&base, _)| base);
            self.given = self.given.split_off(&first);
            self.log_start = start;
            if let Some(fold) = &mut self.fold {
                fold.start_at(first);
            }
        }
        (self.retention_bytes, self.retention_ms) = self.retention;
        Ok(())
    }

    /// Returns whether all records below `start` are older than `retention.ms`, except those that size-based
    /// retention or a client's request may delete.
    fn is_old_below(&self, start: i64) -> bool {
        let Some(ms) = self.retention_ms else { return false };
        let is_old = |time: i64| self.time_max.saturating_sub(time) > ms as i64;
        let asked = self.starts_asked.range(..=start).next_back().copied().unwrap_or(0);
        let from = self.sized_to().max(asked).min(start);
        match &self.fold {
            Some(fold) => fold.times_that_stay(from..start).all(is_old),
            None => self.given.range(from..start).all(|(_, g)| is_old(g.time)),
        }
    }

    /// Returns the offset up to which `retention.bytes` alone allows deletion.
    fn sized_to(&self) -> i64 {
        let Some(limit) = self.retention_bytes else { return 0 };
        let mut kept = 0;
        let mut behind = self.given.iter().rev();
        let first = behind.find(|(_, g)| {
            kept += g.bytes.len() as u64;
            kept >= limit
        });
        first.map_or(0, |(&base, _)| base)
    }

    /// Checks the log bounds after recovery: all acknowledged batches must be below `end`, and later ones are
    /// forgotten. Returns the first batch that a pending truncation removed.
    pub(crate) fn ends_at(&mut self, start: Offset, end: Offset) -> Result<Option<Vec<u8>>, String> {
        let mut cut = None;
        if self.cutting == Some(end.0) {
            self.starts_at(start)?;
            cut = self.end_cut();
        }
        self.cutting = None;
        let mut gone = self.given.split_off(&end.0);
        self.passed = self.passed.min(end.0);
        // If the log start offset is inside an unacknowledged batch and the crash lost the rest of that batch, forget
        // the whole batch.
        if start == end && self.end() > end.0 {
            gone.extend(self.given.pop_last());
            self.log_start = self.log_start.max(start.0);
        }
        if let Some((base, _)) = gone.iter().find(|(_, g)| g.promised) {
            return Err(format!("the log ends at {end}: batch {base}, acknowledged or shown, is gone"));
        }
        self.lost += gone.len() as u64;
        if std::mem::take(&mut self.forgiven) {
            self.cut_bytes += bytes_of(gone.values());
        }
        if let Some(fold) = &mut self.fold {
            fold.end_at(end.0)?;
        }
        if self.end().max(start.0) != end.0 {
            return Err(format!("the log ends at {end}, inside a batch or behind {}", self.end()));
        }
        Ok(cut)
    }

    /// Runs the checks that apply after the whole log was read following a recovery.
    pub(crate) fn read_whole(&self) -> Result<(), String> {
        self.fold.as_ref().map_or(Ok(()), |fold| fold.check_ends(self.log_start))
    }

    /// Returns the number of records that compaction removed, and how many of them were final tombstones.
    pub(crate) fn compacted(&self) -> (u64, u64) {
        self.fold.as_ref().map_or((0, 0), |fold| (fold.dropped, fold.ended))
    }

    /// Returns the size of the largest batch in the log, in bytes.
    pub(crate) fn largest(&self) -> u64 {
        self.given.values().map(|g| g.bytes.len() as u64).max().unwrap_or(0)
    }

    /// Returns whether a DeleteRecords request was ever acknowledged with a log start above 0.
    pub(crate) fn deleted(&self) -> bool {
        self.start_promised > 0
    }

    /// Returns whether the log start offset has ever advanced.
    pub(crate) fn moved(&self) -> bool {
        self.log_start > 0
    }

    /// Returns whether the batch at `base` is in the log or below the log start offset.
    pub(crate) fn holds(&self, base: i64) -> bool {
        base < self.log_start || self.given.contains_key(&base)
    }
}

fn bytes_of<'a>(batches: impl Iterator<Item = &'a AcceptedBatch>) -> u64 {
    batches.map(|given| given.bytes.len() as u64).sum()
}

/// Returns a topic's retention limits in bytes and ms. They do not apply to a topic that is only compacted.
fn retention(settings: &TopicSettings) -> (Option<u64>, Option<u64>) {
    let deletes = settings.cleanup.deletes();
    (settings.retention_bytes.filter(|_| deletes), settings.retention_ms.filter(|_| deletes))
}

/// Concatenates the bytes that a fetch returned.
pub(crate) fn joined<D: Disk>(fetched: &storage::shard::FetchedBatches<D::Chunk>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(fetched.bytes);
    fetched.slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends three 100-byte batches with `retention.bytes=200`. Retention deletes the first, and a crash loses the
    /// last.
    fn judge_after_crash(is_relaxed: bool) -> Result<(), String> {
        let mut ledger = Ledger::new(&TopicSettings {
            retention_bytes: Some(200),
            retention_ms: None,
            ..TopicSettings::default()
        });
        for base in 0..3 {
            ledger.give(Offset(base), 1, vec![0; 100], LeaderEpoch(0), 0)?;
        }
        if is_relaxed {
            ledger.forgive(false);
        }
        ledger.ends_at(Offset(1), Offset(2))?;
        ledger.starts_at(Offset(1))
    }

    #[test]
    fn retention_may_count_bytes_lost_to_power_loss_only_for_relaxed_topics() {
        assert_eq!(judge_after_crash(true), Ok(()));
        assert!(judge_after_crash(false).is_err_and(|finding| finding.contains("100 bytes left")));
    }
}
