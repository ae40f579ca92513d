//! The deliveries and acknowledgements of one partition, as the consumers saw them.
//!
//! The broker acquires a record at an unknown time between a request and its response, so each check assumes the time
//! that is most favorable to the broker. Times are the clients' wall clock in milliseconds, like record timestamps.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::settings::ShareSettings;
use crate::node::Connection;
use crate::run::cluster::fetch::ConsumedRecord;
use crate::run::cluster::ledger::Partition;
use crate::run::topic::CheckResult;
use crate::share_session::{ACCEPT, REJECT, RELEASE, RENEW};

/// The tolerance in time comparisons. Clocks are rounded to milliseconds, and may be read once for several requests.
const CLOCK_TOLERANCE_MS: i64 = 100;

/// How long a fetch may still acquire records after its connection has closed.
const DISCONNECT_DELAY_MS: i64 = 500;

/// An offset and the leader epoch of its batch. An unclean election can put another record at the same offset.
pub(super) type RecordId = (i64, i32);

/// A ShareFetch or ShareAcknowledge whose response has arrived.
#[derive(Clone)]
pub(super) struct CompletedRequest {
    pub(super) member: usize,
    /// The connection that carried the request. Closing the connection releases the record locks.
    pub(super) connection: Connection,
    pub(super) sent_ms: i64,
    pub(super) received_ms: i64,
    /// The partition epoch, if it stayed the same during the request and the broker was the leader throughout. Record
    /// locks do not survive a leader change or a partition move, and a former leader cannot know which records were
    /// acknowledged to its successor.
    pub(super) partition_epoch: Option<i32>,
}

impl CompletedRequest {
    /// Returns whether the record locks acquired by this request were certainly still valid when the response to
    /// `latest` arrived. It does not account for locks that an acknowledgement released.
    pub(super) fn holds_locks_at(&self, latest: &CompletedRequest, lock_ms: i64) -> bool {
        self.partition_epoch.is_some()
            && self.partition_epoch == latest.partition_epoch
            && !self.connection.is_closed()
            && latest.received_ms + CLOCK_TOLERANCE_MS < self.sent_ms + lock_ms
    }
}

/// An acknowledgement that the broker confirmed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmation {
    pub(super) kind: i8,
    pub(super) delivery_count: i16,
    pub(super) at_ms: i64,
    /// Whether the member certainly held the record's lock. Otherwise the record may have been below the group's
    /// start offset, where acknowledgements succeed without effect.
    pub(super) held_lock: bool,
}

#[derive(Default, Debug)]
struct RecordHistory {
    delivery_count_max: i16,
    /// Whether a consumer has sent an acceptance or rejection for the record. It may have taken effect even if no
    /// response confirmed it.
    accept_sent: bool,
    reject_sent: bool,
    released: Option<Confirmation>,
    finished: Option<Confirmation>,
}

impl RecordHistory {
    /// Returns whether the broker confirmed a rejection, or the release of the last delivery attempt. Such a record
    /// needs a dead letter even if compaction removes it afterwards.
    fn is_archived(&self, delivery_limit: i16) -> bool {
        self.finished.is_some_and(|ack| ack.held_lock && ack.kind == REJECT)
            || self.released.is_some_and(|ack| ack.held_lock && ack.delivery_count >= delivery_limit)
    }
}

pub(super) struct SharePartition {
    pub(super) partition: Rc<Partition>,
    pub(super) model: RefCell<DeliveryModel>,
}

pub(super) struct DeliveryModel {
    settings: ShareSettings,
    records: BTreeMap<RecordId, RecordHistory>,
    locks: BTreeMap<RecordId, CompletedRequest>,
    /// For each fetch whose response was lost, the latest time at which it can have ended. Each such fetch may have
    /// used up a delivery attempt.
    lost_fetches_ms: Vec<i64>,
}

impl DeliveryModel {
    pub(super) fn new(settings: ShareSettings) -> DeliveryModel {
        DeliveryModel {
            settings,
            records: BTreeMap::new(),
            locks: BTreeMap::new(),
            lost_fetches_ms: Vec::new(),
        }
    }

    pub(super) fn deliver(&mut self, id: RecordId, count: i16, fetch: &CompletedRequest) -> CheckResult {
        let (offset, record) = (id.0, self.records.entry(id).or_default());
        if !(1..=self.settings.delivery_limit).contains(&count) {
            return Err(format!("delivery count {count} of offset {offset} is outside the limit"));
        }
        record.delivery_count_max = record.delivery_count_max.max(count);
        if fetch.partition_epoch.is_none() {
            return Ok(());
        }
        if let Some(ack) = record.finished.filter(|ack| ack.at_ms < fetch.sent_ms) {
            return Err(format!("a finished record was redelivered: offset {offset}, {ack:?}"));
        }
        if let Some(ack) =
            record.released.filter(|ack| ack.at_ms < fetch.sent_ms && ack.delivery_count >= count)
        {
            return Err(format!(
                "a delivery was not counted: offset {offset} has count {count} after {ack:?}"
            ));
        }
        let lock_ms = self.settings.lock_ms;
        let is_held = |lock: &CompletedRequest| {
            lock.holds_locks_at(fetch, lock_ms) && fetch.holds_locks_at(fetch, lock_ms)
        };
        match self.locks.insert(id, fetch.clone()).filter(is_held) {
            Some(lock) => Err(format!(
                "a record is locked twice: offset {offset}, members {} and {}",
                lock.member, fetch.member
            )),
            None => Ok(()),
        }
    }

    pub(super) fn send_ack(&mut self, id: RecordId, member: usize, kind: i8) {
        let record = self.records.entry(id).or_default();
        record.accept_sent |= kind == ACCEPT;
        record.reject_sent |= kind == REJECT;
        if kind != RENEW && self.locks.get(&id).is_some_and(|lock| lock.member == member) {
            self.locks.remove(&id);
        }
    }

    pub(super) fn confirm_ack(
        &mut self,
        id: RecordId,
        confirmation: Confirmation,
        request: &CompletedRequest,
    ) -> CheckResult {
        let record = self.records.entry(id).or_default();
        match confirmation.kind {
            RELEASE => record.released = Some(confirmation),
            RENEW => {
                let is_own = |lock: &&mut CompletedRequest| {
                    lock.member == request.member && lock.partition_epoch == request.partition_epoch
                };
                if let Some(lock) = self.locks.get_mut(&id).filter(is_own) {
                    lock.sent_ms = request.sent_ms;
                }
            }
            _ => match record.finished {
                Some(first) if first.held_lock && confirmation.held_lock => {
                    return Err(format!(
                        "a record was finished twice: offset {}, {first:?}, {confirmation:?}",
                        id.0
                    ));
                }
                Some(_) if !confirmation.held_lock => {}
                _ => record.finished = Some(confirmation),
            },
        }
        Ok(())
    }

    /// Forgets the record locks of a member that is about to close its session.
    pub(super) fn release_locks(&mut self, member: usize) {
        self.locks.retain(|_, lock| lock.member != member);
    }

    pub(super) fn lose_fetch(&mut self, now_ms: i64) {
        self.lost_fetches_ms.push(now_ms + DISCONNECT_DELAY_MS);
    }

    /// Checks that the broker had a valid reason to stop delivering a record. `dead_letters` holds the source offsets
    /// found in the dead-letter topic. `may_be_removed` is whether compaction or retention may have removed the record
    /// from the log of a former leader, which then finished its offset without a delivery or a dead letter.
    pub(super) fn check_finished(
        &self,
        record: &ConsumedRecord,
        dead_letters: &BTreeSet<i64>,
        may_be_removed: bool,
    ) -> CheckResult {
        let (offset, undelivered) = (record.offset, RecordHistory::default());
        let history = self.records.get(&(offset, record.leader_epoch)).unwrap_or(&undelivered);
        if may_be_removed && !history.is_archived(self.settings.delivery_limit) {
            return Ok(());
        }
        let lost = self.lost_fetches_ms.iter().filter(|at_ms| **at_ms >= record.timestamp).count();
        let may_be_exhausted = lost >= (self.settings.delivery_limit - history.delivery_count_max) as usize;
        let may_be_accepted = history
            .finished
            .filter(|ack| ack.held_lock)
            .map_or(history.accept_sent, |ack| ack.kind == ACCEPT);
        if !may_be_accepted && !history.reject_sent && !may_be_exhausted {
            return Err(format!("the share group skipped a record: offset {offset}, {history:?}"));
        }
        if self.settings.has_dead_letters && !may_be_accepted && !dead_letters.contains(&offset) {
            return Err(format!("an archived record has no dead letter: offset {offset}, {history:?}"));
        }
        Ok(())
    }

    pub(super) fn check_dead_letter(&self, offset: i64) -> CheckResult {
        let mut records = self.records.range((offset, i32::MIN)..=(offset, i32::MAX));
        match records
            .find_map(|(_, record)| record.finished.filter(|ack| ack.held_lock && ack.kind == ACCEPT))
        {
            Some(ack) => Err(format!("an accepted record has a dead letter: offset {offset}, {ack:?}")),
            None => Ok(()),
        }
    }
}
