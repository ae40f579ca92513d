//! A model of a replicated partition: the batches that were sent, acknowledged and consumed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use base::record::BatchHeader;

use crate::run::topic::CheckResult;

/// The byte position in a batch after its base offset, length and leader epoch. The leader does not modify the bytes
/// from here on.
const CLIENTS_BYTES: usize = 16;

/// A partition that clients use.
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) index: i32,
    /// The topic's `min.insync.replicas`.
    pub(super) in_sync_min: usize,
    /// Whether `unclean.leader.election.enable` is set.
    pub(super) may_lose: bool,
    pub(super) ledger: RefCell<Ledger>,
}

impl Partition {
    pub(super) fn told(&self, what: &str) -> String {
        format!("{}-{}: {what}", self.topic, self.index)
    }
}

/// A batch in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Batch {
    pub(super) first: i64,
    /// The offset after the batch.
    pub(super) next: i64,
    /// The epoch of the leader that appended the batch.
    pub(super) epoch: i32,
    /// A hash of the batch's bytes, excluding its offset and leader epoch.
    pub(super) content: u64,
    /// Whether the batch is a transaction marker, which no client has sent.
    is_marker: bool,
}

/// The producer of a batch, and the batch's number within that producer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct BatchOrigin {
    producer: usize,
    number: u64,
    /// Whether the producer is idempotent, so that the batch may appear only once.
    is_idempotent: bool,
}

/// The leader epoch of the latest known unclean election, or −1 if there was none.
pub(super) type UncleanEpoch = i32;

/// The batches sent to a partition, and those that must keep their offsets because a client saw them acknowledged or
/// consumed them.
#[derive(Default)]
pub(super) struct Ledger {
    sent: BTreeMap<u64, BatchOrigin>,
    /// The acknowledged batches. The key is the base offset and the last unclean election that the leader knew about.
    /// The value is the batch's content hash and an upper bound on the leader's epoch.
    acknowledged: BTreeMap<(i64, UncleanEpoch), (u64, i32)>,
    /// The batches that are known to be in the log, but at an unknown offset.
    kept: BTreeSet<u64>,
    /// The consumed batches, by base offset and leader epoch.
    seen: BTreeMap<(i64, i32), Batch>,
    /// The last epoch and the end offset of the new leader's log after each unclean election, keyed by the election's
    /// leader epoch. The election may lose only batches that lie beyond that offset or have a later epoch.
    pub(super) losses: BTreeMap<i32, (i32, i64)>,
    /// The highest offset below which a client requested deletion.
    pub(super) deleted: i64,
    /// The highest offset below which deletion was acknowledged.
    pub(super) gone: i64,
    /// The total size of the batches sent, without retries.
    pub(super) sent_bytes: u64,
    /// Whether a transactional producer writes to the partition.
    pub(super) has_markers: bool,
    /// The batches in the committed objects of the topic's current generation, by base offset.
    pub(super) uploaded: BTreeMap<i64, Batch>,
}

/// Returns a hash of the bytes of a batch that the leader does not modify.
pub(super) fn content(batch: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&batch[CLIENTS_BYTES..]);
    hasher.finish()
}

/// Parses the complete batches in `bytes`.
pub(super) fn batches(mut bytes: &[u8]) -> Vec<Batch> {
    let mut found = Vec::new();
    while let Some(header) = BatchHeader::peek(bytes) {
        let Some(length) = header.total_bytes().filter(|length| *length <= bytes.len()) else { break };
        let (batch, rest) = bytes.split_at(length);
        found.push(Batch {
            first: header.base_offset().0,
            next: header.next_offset().0,
            epoch: header.leader_epoch().0,
            content: content(batch),
            is_marker: header.attributes().is_control(),
        });
        bytes = rest;
    }
    found
}

impl Ledger {
    pub(super) fn send(&mut self, batch: &[u8], producer: usize, number: u64, is_idempotent: bool) {
        self.sent.insert(content(batch), BatchOrigin { producer, number, is_idempotent });
        self.sent_bytes += batch.len() as u64;
    }

    /// Records that `renumbered` has the same records as `batch`, so the log may contain only one of them.
    pub(super) fn resend_as(&mut self, batch: &[u8], renumbered: &[u8]) {
        self.sent.insert(content(renumbered), self.sent[&content(batch)]);
    }

    /// Returns whether retention may delete any offset.
    pub(super) fn expires(&self) -> bool {
        self.deleted == i64::MAX
    }

    /// Records an `acks=all` acknowledgement of a batch at offset `first`. Returns whether it was acknowledged
    /// before.
    pub(super) fn acknowledge(
        &mut self,
        batch: &[u8],
        first: i64,
        since: UncleanEpoch,
        epoch: i32,
    ) -> Result<bool, String> {
        let content = content(batch);
        let before = self.acknowledged.get(&(first, since)).copied();
        self.acknowledged.entry((first, since)).or_insert((content, epoch));
        if before.is_some_and(|(other, _)| other != content) {
            return Err(format!("two batches are acknowledged at {first}"));
        }
        let elsewhere = |(at, (other, _)): (&(i64, UncleanEpoch), &(u64, i32))| {
            *other == content && at.0 != first && at.1 == since
        };
        match self.acknowledged.iter().find(|known| elsewhere(*known)) {
            Some(((at, _), _)) => Err(format!("a batch is acknowledged at {at} and at {first}")),
            None => Ok(before.is_some()),
        }
    }

    /// Returns whether the batch was acknowledged with an offset.
    pub(super) fn is_acknowledged(&self, batch: &[u8]) -> bool {
        let content = content(batch);
        self.acknowledged.values().any(|(other, _)| *other == content)
    }

    /// Records that the batch is committed at an unknown offset.
    pub(super) fn keep(&mut self, batch: &[u8]) {
        self.kept.insert(content(batch));
    }

    /// Records that a consumer received the batch.
    pub(super) fn see(&mut self, batch: Batch, may_lose: bool) -> CheckResult {
        self.check_sent(&batch)?;
        let (first, epoch) = (batch.first, batch.epoch);
        let mut before = self.seen.range((first, i32::MIN)..=(first, i32::MAX)).map(|(_, before)| before);
        // Two different batches may have had the same offset if an unclean election came between them. The final log
        // check decides whether one did.
        if let Some(before) = before.find(|b| **b != batch && !(may_lose && b.epoch != epoch)) {
            return Err(format!("a consumer saw {before:?} and then {batch:?}"));
        }
        self.seen.insert((first, epoch), batch);
        Ok(())
    }

    /// Returns whether the batch at this offset and epoch may be lost, because a later unclean election chose a
    /// leader that lacked it. If that leader never saw the batch's epoch, it may have had other records at the same
    /// offset.
    fn may_be_gone(&self, first: i64, since: UncleanEpoch, epoch: i32) -> bool {
        self.losses.range(since + 1..).any(|(_, (last, end))| first >= *end || epoch > *last)
    }

    /// The offset after the last batch that a consumer has read.
    pub(super) fn consumed_end(&self) -> i64 {
        self.seen.values().next_back().map_or(0, |batch| batch.next)
    }

    /// Returns whether an acknowledged DeleteRecords request covers the offset.
    pub(super) fn is_deleted(&self, offset: i64) -> bool {
        offset < self.gone
    }

    /// Checks that a replica's log start offset is at least the highest acknowledged DeleteRecords offset, and at
    /// most the highest requested one.
    pub(super) fn check_log_start(&self, start: i64) -> CheckResult {
        let allowed = self.gone..=self.deleted;
        if allowed.contains(&start) {
            Ok(())
        } else {
            Err(format!("log start offset {start} is not in {allowed:?}"))
        }
    }

    /// Checks that no election has destroyed an acknowledged batch. Each batch must be in `log`, or in `set_aside` if
    /// a broker saved it before truncating.
    pub(super) fn check_last_copies(&self, start: i64, log: &[Batch], set_aside: &[Batch]) -> CheckResult {
        let stored: BTreeSet<_> =
            log.iter().chain(set_aside).map(|batch| (batch.first, batch.content)).collect();
        for (&(first, _), &(content, _)) in self.acknowledged.range((start, UncleanEpoch::MIN)..) {
            if !stored.contains(&(first, content)) {
                return Err(format!(
                    "{:?}, acknowledged at {first}, was dropped but not set aside",
                    self.sent[&content]
                ));
            }
        }
        Ok(())
    }

    /// Checks that a log with these offsets has every uploaded batch. Not even an unclean election may lose one.
    pub(super) fn check_uploaded(&self, offsets: Range<i64>, log: &[Batch]) -> CheckResult {
        let is_served = |batch: &Batch| {
            log.binary_search_by_key(&batch.first, |served| served.first).is_ok_and(|at| log[at] == *batch)
        };
        let mut due = self.uploaded.values().filter(|batch| offsets.contains(&(batch.next - 1)));
        match due.find(|batch| !is_served(batch)) {
            Some(batch) => Err(format!("an uploaded batch is not served: {batch:?}")),
            None => Ok(()),
        }
    }

    /// Returns the last epoch and the end offset that preceded an unclean election's leader epoch, if the uploaded
    /// batches reach that epoch.
    pub(super) fn uploaded_before(&self, epoch: i32) -> Option<(i32, i64)> {
        let first = self.uploaded.values().find(|batch| batch.epoch >= epoch)?.first;
        Some((self.uploaded.range(..first).next_back().map_or(-1, |(_, batch)| batch.epoch), first))
    }

    fn check_sent(&self, batch: &Batch) -> CheckResult {
        let known = self.sent.contains_key(&batch.content) || batch.is_marker && self.has_markers;
        if known { Ok(()) } else { Err(format!("{batch:?} was never sent")) }
    }

    /// Checks that a log that begins at `start` is consistent with everything that clients have observed.
    pub(super) fn check(&self, start: i64, log: &[Batch]) -> CheckResult {
        self.check_log_start(start)?;
        let (mut next, mut epoch, mut places) = (start, -1, BTreeMap::new());
        let mut newest: BTreeMap<usize, u64> = BTreeMap::new();
        for batch in log {
            self.check_sent(batch)?;
            if batch.first > next || batch.next <= next {
                return Err(format!("{batch:?} does not follow offset {next}"));
            }
            if batch.epoch < epoch {
                return Err(format!("{batch:?} stands behind a record of epoch {epoch}"));
            }
            (next, epoch) = (batch.next, batch.epoch);
            places.insert(batch.first, *batch);
            let Some(sent) = self.sent.get(&batch.content) else { continue };
            let last = newest.insert(sent.producer, sent.number);
            if sent.is_idempotent && last.is_some_and(|last| last >= sent.number) {
                return Err(format!("{batch:?}, {sent:?}, stands behind number {last:?}"));
            }
        }
        // Skip a batch that straddles the log start offset. A consumer read it before the deletion, so the check of
        // `seen` covers it.
        for (&(first, since), (content, epoch)) in self.acknowledged.range((start, UncleanEpoch::MIN)..) {
            if self.may_be_gone(first, since, *epoch) {
                continue;
            }
            let first = &first;
            if places.get(first).map(|batch| batch.content) != Some(*content) {
                let sent = self.sent[content];
                return Err(format!("acknowledged at {first}, {sent:?}, there is {:?}", places.get(first)));
            }
        }
        self.check_kept(start, log)?;
        for ((first, epoch), batch) in self.seen.iter().filter(|(_, batch)| batch.next > start) {
            if places.get(first) != Some(batch) && !self.may_be_gone(*first, *epoch, *epoch) {
                return Err(format!("a consumer saw {batch:?}, there is {:?}", places.get(first)));
            }
        }
        Ok(())
    }

    /// Checks that the log has the batches whose offsets are unknown. Deletion cannot have removed one if an earlier
    /// batch of its producer remains.
    fn check_kept(&self, start: i64, log: &[Batch]) -> CheckResult {
        let origins = || log.iter().filter_map(|batch| self.sent.get(&batch.content));
        let has_predecessor = |kept: BatchOrigin| {
            origins().any(|other| other.producer == kept.producer && other.number < kept.number)
        };
        let is_due =
            |content: &u64| self.losses.is_empty() && (start == 0 || has_predecessor(self.sent[content]));
        let is_there = |content: &u64| log.iter().any(|batch| batch.content == *content);

        match self.kept.iter().find(|content| is_due(content) && !is_there(content)) {
            Some(gone) => Err(format!("{:?} is not there, as its producer was told", self.sent[gone])),
            None => Ok(()),
        }
    }
}
