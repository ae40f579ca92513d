//! What was sent to a partition, and what its clients were told.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use base::record::BatchHeader;

use crate::run::topic::CheckResult;

/// Where the bytes of a batch begin that a leader does not write.
const CLIENTS_BYTES: usize = 16;

/// A partition that clients use.
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) index: i32,
    /// As many replicas must have what is acknowledged.
    pub(super) in_sync_min: usize,
    /// Whoever is left may lead it (`unclean.leader.election.enable`).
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
    /// The offset behind it.
    pub(super) next: i64,
    /// Of the leader that took it.
    pub(super) epoch: i32,
    /// Stands for its bytes, but for place and epoch.
    pub(super) content: u64,
}

/// Who sent a batch, and as which of his.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct BatchOrigin {
    producer: usize,
    number: u64,
    /// It may be there once only.
    is_idempotent: bool,
}

/// The newest unclean election that somebody knew of, by its leader epoch; −1 before any.
pub(super) type UncleanEpoch = i32;

/// What was sent, and what of it must stay where it is.
#[derive(Default)]
pub(super) struct Ledger {
    sent: BTreeMap<u64, BatchOrigin>,
    /// By their first offsets, and by what the leader knew who acknowledged them; with his leader epoch, or a later one.
    acknowledged: BTreeMap<(i64, UncleanEpoch), (u64, i32)>,
    /// Their producers were told that they are there, and not where.
    kept: BTreeSet<u64>,
    /// By their first offsets and epochs.
    seen: BTreeMap<(i64, i32), Batch>,
    /// Unclean elections by leader epoch, and under which epoch and where the log of each new leader ended. What was acknowledged or
    /// seen before, behind that or under a later epoch, may be gone, and nothing else.
    pub(super) losses: BTreeMap<i32, (i32, i64)>,
    /// Somebody wanted the records below it deleted.
    pub(super) deleted: i64,
    /// Somebody was told that they are.
    pub(super) gone: i64,
}

/// Stands for the bytes of a batch that its producer wrote.
pub(super) fn content(batch: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&batch[CLIENTS_BYTES..]);
    hasher.finish()
}

/// The batches in some bytes, which are whole.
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
        });
        bytes = rest;
    }
    found
}

impl Ledger {
    pub(super) fn send(&mut self, batch: &[u8], producer: usize, number: u64, is_idempotent: bool) {
        self.sent.insert(content(batch), BatchOrigin { producer, number, is_idempotent });
    }

    /// All in-sync replicas have it there. Whether that was known.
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

    /// Whether its producer was told where it stands.
    pub(super) fn is_acknowledged(&self, batch: &[u8]) -> bool {
        let content = content(batch);
        self.acknowledged.values().any(|(other, _)| *other == content)
    }

    /// All in-sync replicas have it somewhere.
    pub(super) fn keep(&mut self, batch: &[u8]) {
        self.kept.insert(content(batch));
    }

    /// A consumer got it.
    pub(super) fn see(&mut self, batch: Batch, may_lose: bool) -> CheckResult {
        self.check_sent(&batch)?;
        let (first, epoch) = (batch.first, batch.epoch);
        let mut before = self.seen.range((first, i32::MIN)..=(first, i32::MAX)).map(|(_, before)| before);
        // After an unclean election both may have been there: the log tells in the end.
        if let Some(before) = before.find(|b| **b != batch && !(may_lose && b.epoch != epoch)) {
            return Err(format!("a consumer saw {before:?} and then {batch:?}"));
        }
        self.seen.insert((first, epoch), batch);
        Ok(())
    }

    /// Whether what stood at an offset under a leader epoch may be gone: a leader was elected later that did not have it. One
    /// that never heard of that epoch may have had something else there.
    fn may_be_gone(&self, first: i64, since: UncleanEpoch, epoch: i32) -> bool {
        self.losses.range(since + 1..).any(|(_, (last, end))| first >= *end || epoch > *last)
    }

    /// The offset after the last batch that a consumer has read.
    pub(super) fn consumed_end(&self) -> i64 {
        self.seen.values().next_back().map_or(0, |batch| batch.next)
    }

    /// Checks that a replica's log start offset reflects every acknowledged DeleteRecords and nothing else.
    pub(super) fn check_log_start(&self, start: i64) -> CheckResult {
        let allowed = self.gone..=self.deleted;
        if allowed.contains(&start) {
            Ok(())
        } else {
            Err(format!("log start offset {start} is not in {allowed:?}"))
        }
    }

    /// Checks that no election has destroyed an acknowledged batch: each is in the log or among those `set_aside`.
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

    fn check_sent(&self, batch: &Batch) -> CheckResult {
        let known = self.sent.contains_key(&batch.content);
        if known { Ok(()) } else { Err(format!("{batch:?} was never sent")) }
    }

    /// Whether a log that begins at `start` may be the one that clients were told of.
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
            let sent = self.sent[&batch.content];
            let last = newest.insert(sent.producer, sent.number);
            if sent.is_idempotent && last.is_some_and(|last| last >= sent.number) {
                return Err(format!("{batch:?}, {sent:?}, stands behind number {last:?}"));
            }
        }
        // A batch that contains the log start offset was read before the deletion, so `seen` covers it.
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
        let is_there = |content: &u64| log.iter().any(|batch| batch.content == *content);
        let keeps_all = start == 0 && self.losses.is_empty();
        if let Some(gone) = self.kept.iter().find(|content| keeps_all && !is_there(content)) {
            return Err(format!("{:?} is not there, as its producer was told", self.sent[gone]));
        }
        for ((first, epoch), batch) in self.seen.iter().filter(|(_, batch)| batch.next > start) {
            if places.get(first) != Some(batch) && !self.may_be_gone(*first, *epoch, *epoch) {
                return Err(format!("a consumer saw {batch:?}, there is {:?}", places.get(first)));
            }
        }
        Ok(())
    }
}
