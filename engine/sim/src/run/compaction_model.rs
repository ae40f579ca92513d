//! A model of which records compaction may remove from a partition.
//!
//! Compaction may remove a record if a later record has the same key. It may remove a key's final tombstone once the
//! tombstone's delete horizon has passed. In both cases the record must be old enough to be compacted. Removed
//! records never reappear, and the remaining ones are unchanged. Once a key's tombstone is removed, no older record
//! of that key may remain.

use std::collections::{BTreeMap, BTreeSet};

use base::record::{BatchHeader, Records, crc_matches, payload};
use metadata::config::{INFLATED_BYTES_MAX, TopicSettings};

/// A record that was assigned an offset.
struct ModelRecord {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    /// The record's timestamp, in ms.
    time: i64,
    /// The lowest wall-clock time that the broker may have considered current since the record was appended, in ms.
    since: i64,
    /// The sequence number of the read that first found the record missing.
    gone: Option<u64>,
    /// For a tombstone, the delete horizon from its batch, in ms.
    horizon: Option<i64>,
}

/// The records of a compacted partition.
pub(super) struct CompactionModel {
    delete_retention_ms: i64,
    lag_min_ms: i64,
    told: BTreeMap<i64, ModelRecord>,
    by_key: BTreeMap<Vec<u8>, BTreeSet<i64>>,
    /// The lowest wall-clock time that the broker may consider current now, and the highest that it may ever have
    /// considered current, in ms.
    time: i64,
    time_max: i64,
    reads: u64,
    /// The number of records that compaction removed.
    pub(super) dropped: u64,
    /// The number of removed records that were the final tombstone of their key.
    pub(super) ended: u64,
}

/// The offset, timestamp, key and value of each record in a batch.
type Decoded = Vec<(i64, i64, Vec<u8>, Option<Vec<u8>>)>;

fn decode(batch: &[u8]) -> Result<Decoded, String> {
    let header = BatchHeader::peek(batch).ok_or("less than a header")?;
    let records = payload(batch, INFLATED_BYTES_MAX).map_err(|e| e.to_string())?;
    let mut decoded = Vec::new();
    for record in Records::of(header, &records) {
        let record = record.map_err(|e| e.to_string())?;
        let key = record.key.ok_or("a record without a key")?;
        decoded.push((record.offset.0, record.timestamp, key.to_vec(), record.value.map(<[u8]>::to_vec)));
    }
    if header.record_count() as usize == decoded.len() {
        Ok(decoded)
    } else {
        Err(format!("a batch says that it has {} records: {}", header.record_count(), decoded.len()))
    }
}

impl CompactionModel {
    /// Creates the model for a compacted topic, or returns `None` for other topics.
    pub(super) fn new(settings: &TopicSettings) -> Option<CompactionModel> {
        settings.cleanup.compacts().then(|| CompactionModel {
            delete_retention_ms: settings.delete_retention_ms as i64,
            lag_min_ms: settings.min_compaction_lag_ms as i64,
            told: BTreeMap::new(),
            by_key: BTreeMap::new(),
            time: i64::MIN,
            time_max: i64::MIN,
            reads: 0,
            dropped: 0,
            ended: 0,
        })
    }

    /// Records the range of wall-clock times that the broker may consider current. It is a range because the broker
    /// may ignore a clock jump.
    pub(super) fn observe_time(&mut self, (earliest, latest): (i64, i64)) {
        if earliest < self.time {
            self.told.values_mut().for_each(|told| told.since = told.since.min(earliest));
        }
        self.time = earliest;
        self.time_max = self.time_max.max(latest);
    }

    /// Records a batch that was assigned its offsets.
    pub(super) fn give(&mut self, batch: &[u8]) -> Result<(), String> {
        for (offset, time, key, value) in decode(batch)? {
            self.by_key.entry(key.clone()).or_default().insert(offset);
            let told =
                ModelRecord { key, value, time, since: self.time.min(time), gone: None, horizon: None };
            self.told.insert(offset, told);
        }
        Ok(())
    }

    /// Truncates the model to `end` after a crash. Checks that compaction removed no record because of a later record
    /// that the crash lost.
    pub(super) fn end_at(&mut self, end: i64) -> Result<(), String> {
        let lost = self.told.split_off(&end);
        self.forget(&lost);
        for told in lost.values() {
            let Some(last) = self.by_key.get(&told.key).and_then(|offsets| offsets.last()) else { continue };
            let left = &self.told[last];
            if left.gone.is_some() && (left.value.is_some() || !self.has_come(left)) {
                return Err(format!("the record at {last} went for a later one of its key that is lost"));
            }
        }
        Ok(())
    }

    /// Removes the records below the new log start offset.
    pub(super) fn start_at(&mut self, start: i64) {
        let kept = self.told.split_off(&start);
        let gone = std::mem::replace(&mut self.told, kept);
        self.forget(&gone);
    }

    fn forget(&mut self, gone: &BTreeMap<i64, ModelRecord>) {
        for (offset, told) in gone {
            let offsets = self.by_key.get_mut(&told.key).expect("every record is found by its key");
            offsets.remove(offset);
            if offsets.is_empty() {
                self.by_key.remove(&told.key);
            }
        }
    }

    /// Starts a read and returns its sequence number. The read must not return records that are already known to be
    /// removed.
    pub(super) fn begin_read(&mut self) -> u64 {
        self.reads += 1;
        self.reads
    }

    /// Compares `batch`, as returned by the read with sequence number `began`, with `given`, the same batch as it was
    /// appended.
    pub(super) fn show(&mut self, began: u64, batch: &[u8], given: &[u8]) -> Result<(), String> {
        let (now, was) = (BatchHeader::peek(batch), BatchHeader::peek(given));
        let (now, was) = now.zip(was).ok_or("a torn header")?;
        let (base, end) = (was.base_offset().0, was.next_offset().0);
        if batch == given {
            return self.told.range_mut(base..end).try_for_each(|(offset, told)| told.shown(*offset, began));
        }
        let stays = |header: &BatchHeader| {
            let producer = (header.producer_id(), header.producer_epoch(), header.base_sequence());
            (header.base_offset(), header.next_offset(), header.leader_epoch(), producer)
        };
        if stays(now) != stays(was) || !crc_matches(batch) {
            return Err(format!("batch {base} is {:?}, it was {:?}", stays(now), stays(was)));
        }
        let mut next = base;
        for (offset, time, key, value) in decode(batch)? {
            self.skip(next, offset)?;
            let told = self.told.get_mut(&offset).filter(|_| offset >= next);
            let told = told.ok_or_else(|| format!("a record at {offset} that nobody wrote"))?;
            if (told.time, &told.key, &told.value) != (time, &key, &value) {
                return Err(format!("the record at {offset} is another than was written"));
            }
            told.shown(offset, began)?;
            if let Some(horizon) = now.delete_horizon() {
                told.waits_until(offset, horizon, self.delete_retention_ms)?;
            }
            next = offset + 1;
        }
        self.skip(next, end)
    }

    /// Records that a read skipped the offsets `from..to`, and checks that their records were allowed to be removed.
    pub(super) fn skip(&mut self, from: i64, to: i64) -> Result<(), String> {
        if from >= to {
            return Ok(());
        }
        let missing: Vec<i64> =
            self.told.range(from..to).filter(|(_, t)| t.gone.is_none()).map(|(&offset, _)| offset).collect();
        for offset in missing {
            let told = &self.told[&offset];
            let later = self.later(offset);
            let what = match (later, &told.value) {
                _ if self.is_young(told.time) => "too young to be compacted",
                (Some(_), _) => "",
                (None, Some(_)) => "the latest of its key",
                (None, None) if !self.has_come(told) => "a tombstone whose time has not come",
                (None, None) => "",
            };
            if !what.is_empty() {
                return Err(format!("the record at {offset} is gone: it was {what}"));
            }
            self.dropped += 1;
            self.ended += u64::from(later.is_none());
            let now = self.reads;
            self.told.get_mut(&offset).expect("just found").gone = Some(now);
        }
        Ok(())
    }

    /// Returns whether a tombstone's delete horizon may have passed.
    fn has_come(&self, told: &ModelRecord) -> bool {
        let earliest = told.since.saturating_add(self.delete_retention_ms);
        self.time_max >= told.horizon.unwrap_or(earliest)
    }

    /// Returns the offset of the next record with the same key.
    fn later(&self, offset: i64) -> Option<i64> {
        self.by_key[&self.told[&offset].key].range(offset + 1..).next().copied()
    }

    /// Checks that no key whose final tombstone was removed still has an older record. Call it after reading the
    /// whole log from `start`.
    pub(super) fn check_ends(&self, start: i64) -> Result<(), String> {
        for offsets in self.by_key.values() {
            let mut back = offsets.iter().rev().map(|offset| (*offset, &self.told[offset]));
            let Some((last, ModelRecord { gone: Some(_), .. })) = back.next() else { continue };
            let left = back.find(|(offset, told)| *offset >= start && told.gone.is_none());
            if let Some((offset, _)) = left {
                return Err(format!(
                    "the tombstone at {last} is gone and {offset}, which it deleted, is there"
                ));
            }
        }
        Ok(())
    }

    /// Returns the first remaining offset at or above `start` whose timestamp is at least `time`.
    pub(super) fn offset_since(&self, start: i64, time: i64) -> Option<i64> {
        let mut there = self.told.range(start..).filter(|(_, told)| told.gone.is_none());
        there.find(|(_, told)| told.time >= time).map(|(&offset, _)| offset)
    }

    /// Returns whether `min.compaction.lag.ms` still protects a record with this timestamp. A lag of 0 protects
    /// nothing, even if a clock jump has put the timestamp ahead of the broker's time.
    fn is_young(&self, time: i64) -> bool {
        self.lag_min_ms > 0 && self.time_max.saturating_sub(time) < self.lag_min_ms
    }

    /// Returns the timestamps of the records that compaction must keep. Time-based retention must take these
    /// timestamps into account.
    pub(super) fn times_that_stay(&self, of: std::ops::Range<i64>) -> impl Iterator<Item = i64> + '_ {
        let stays = move |(offset, told): &(&i64, &ModelRecord)| {
            told.value.is_some() && self.later(**offset).is_none()
        };
        self.told.range(of).filter(stays).map(|(_, told)| told.time)
    }
}

impl ModelRecord {
    fn shown(&self, offset: i64, began: u64) -> Result<(), String> {
        match self.gone {
            Some(gone) if gone < began => Err(format!("the record at {offset} was gone and is back")),
            _ => Ok(()),
        }
    }

    /// Checks and records the delete horizon in this record's batch.
    fn waits_until(&mut self, offset: i64, horizon: i64, retention_ms: i64) -> Result<(), String> {
        let earliest = self.since.saturating_add(retention_ms);
        if horizon < earliest || self.horizon.is_some_and(|known| known != horizon) {
            let known = self.horizon;
            return Err(format!(
                "the tombstones with {offset} may go at {horizon}: not before {earliest}, known {known:?}"
            ));
        }
        self.horizon = Some(horizon);
        Ok(())
    }
}
