//! A model of one partition: the batches sent to it and the offsets that clients have observed.
//!
//! Clients do not learn every assigned offset. A batch's offset becomes known when its producer gets a response or a
//! consumer reads it, and the two must agree. The [`Ledger`] holds the expected contents of the log, and any read at
//! the ledger's end extends it.
//!
//! A partition is *given up* once the broker has reported that it is corrupt. Any of its records may then be lost,
//! but the remaining records must have been sent by a producer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::record::BatchHeader;
use base::{Offset, PartitionKey};
use metadata::config::TopicSettings;
use wire::{ErrorCode, List, Message, Reader, fetch, list_offsets};

use super::clients::Clients;
use crate::node::Connection;
use crate::run::durability::flushed_end;
use crate::run::ledger::Ledger;
use crate::run::topic::CheckResult;

/// The byte position in a batch from which the broker leaves the batch unchanged. The bytes before it are the base
/// offset, length, leader epoch and magic.
const KEPT_FROM: usize = 17;

/// The fetch size for reading the whole log, in bytes.
const LOOK_BYTES: i32 = 100_000;

/// The retry interval and the maximum number of retries after a disk error.
const AGAIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: u32 = 300;

/// Whether a topic exists, as far as the clients know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Presence {
    There,
    /// A client has requested the topic's deletion, and the outcome is unknown.
    Doubtful,
    Gone,
}

/// A batch that a producer has sent.
struct SentBatch {
    records: i64,
    time: i64,
    base: Option<i64>,
    /// The highest `flush.messages` that may be in effect when the batch is appended.
    flush_messages: u64,
}

/// The expected state of a partition, across all broker incarnations.
pub(super) struct Partition {
    pub(super) key: PartitionKey,
    pub(super) name: String,
    /// Whether the partition's topic exists.
    pub(super) presence: Rc<Cell<Presence>>,
    /// Whether the partition's topic was created with relaxed durability. Only such topics change their durability
    /// mode during a run.
    pub(super) may_be_relaxed: bool,
    /// The highest `flush.messages` that may be in effect.
    flush_messages: Cell<u64>,
    /// The end offset and `flush.messages` of each batch that was acknowledged and cannot have been lost.
    acknowledged: RefCell<Vec<(i64, u64)>>,
    pub(super) ledger: RefCell<Ledger>,
    sent: RefCell<BTreeMap<Vec<u8>, SentBatch>>,
    /// The record count of each acknowledged batch that lies beyond the end of the log modeled in `ledger`, by base
    /// offset.
    ahead: RefCell<BTreeMap<i64, i64>>,
    /// Whether the broker has reported corruption that may have destroyed any of this partition's records.
    pub(super) is_given_up: Cell<bool>,
    /// Whether the partition was corrupt when its deletion was requested. A read may then fail at a corrupt range
    /// that the broker no longer reports by the time the response arrives.
    pub(super) left_damaged: Cell<bool>,
}

/// The result of one fetch from the log.
enum LogObservation {
    /// The high watermark and the fetched batches.
    Batches(i64, Vec<u8>),
    /// The fetch hit a corrupt range that ends at this offset.
    Damaged(i64),
}

impl Partition {
    pub(super) fn new(
        key: PartitionKey,
        name: &str,
        presence: Rc<Cell<Presence>>,
        settings: &TopicSettings,
    ) -> Partition {
        Partition {
            key,
            name: name.to_owned(),
            presence,
            may_be_relaxed: settings.is_relaxed(),
            flush_messages: Cell::new(settings.flush_messages),
            acknowledged: RefCell::default(),
            ledger: RefCell::new(Ledger::new(settings)),
            sent: RefCell::default(),
            ahead: RefCell::default(),
            is_given_up: Cell::new(false),
            left_damaged: Cell::new(false),
        }
    }

    /// Returns whether an error is expected, because the topic may have been deleted or the broker has reported the
    /// partition as corrupt.
    pub(super) fn excuses(&self, error: ErrorCode) -> bool {
        let unknown = [ErrorCode::UnknownTopicId, ErrorCode::UnknownTopicOrPartition];
        let given_up = [
            ErrorCode::KafkaStorageError,
            ErrorCode::CorruptMessage,
            ErrorCode::OffsetOutOfRange,
            ErrorCode::OutOfOrderSequenceNumber,
        ];
        unknown.contains(&error) && self.presence.get() != Presence::There
            || given_up.contains(&error) && self.is_given_up.get()
            || error == ErrorCode::CorruptMessage && self.left_damaged.get()
    }

    /// Returns the size of the largest batch sent, in bytes.
    pub(super) fn largest(&self) -> u64 {
        let largest = self.sent.borrow().keys().map(|kept| KEPT_FROM + kept.len()).max();
        largest.unwrap_or(0) as u64
    }

    /// Skips the unread records below `end`, because they are corrupt.
    pub(super) fn pass_over(&self, end: i64) {
        self.ledger.borrow_mut().pass_over(end);
        self.ahead.borrow_mut().retain(|at, _| *at >= end);
    }

    /// Sets the highest `flush.messages` that may be in effect. Batches in flight may get the old or the new value.
    pub(super) fn set_flush_messages(&self, flush_messages: u64) {
        self.flush_messages.set(flush_messages);
        for sent in self.sent.borrow_mut().values_mut().filter(|sent| sent.base.is_none()) {
            sent.flush_messages = sent.flush_messages.max(flush_messages);
        }
    }

    /// Records a batch that a producer is about to send.
    pub(super) fn send(&self, batch: &[u8], records: i64, time: i64) {
        let sent = SentBatch { records, time, base: None, flush_messages: self.flush_messages.get() };
        self.sent.borrow_mut().insert(batch[KEPT_FROM..].to_vec(), sent);
    }

    /// Returns whether any client has learned the batch's offset.
    pub(super) fn has_placed(&self, batch: &[u8]) -> bool {
        self.sent.borrow().get(&batch[KEPT_FROM..]).is_some_and(|sent| sent.base.is_some())
    }

    /// Records that a batch was acknowledged at offset `base`.
    pub(super) fn acknowledge(&self, batch: &[u8], base: i64) -> CheckResult {
        self.ledger.borrow_mut().acknowledge(Offset(base));
        if self.is_given_up.get() {
            return Ok(());
        }
        let mut sent = self.sent.borrow_mut();
        let sent = sent.get_mut(&batch[KEPT_FROM..]).expect("nobody is answered who sent nothing");
        if let Some(other) = sent.base.filter(|other| *other != base) {
            return Err(self.told(&format!("a batch stands at {other} and is acknowledged at {base}")));
        }
        let is_new = sent.base.replace(base).is_none();
        let ledger = self.ledger.borrow();
        if is_new && ledger.epoch_of(base).is_some() {
            return Err(self.told(&format!("a batch is acknowledged at {base}, where another was read")));
        }
        let end = base + sent.records;
        self.acknowledged.borrow_mut().push((end, sent.flush_messages));
        let mut ahead = self.ahead.borrow_mut();
        let before = ahead.range(..end).next_back().filter(|(at, n)| **at != base && *at + *n > base);
        if let Some((at, _)) = before {
            return Err(self.told(&format!("offsets from {base} on are given twice: also to batch {at}")));
        }
        if base >= ledger.end() {
            ahead.insert(base, sent.records);
        }
        Ok(())
    }

    /// Checks the batches that a fetch at offset `from` returned. Returns the next offset to fetch.
    pub(super) fn read(&self, from: i64, high_watermark: i64, bytes: &[u8]) -> Result<i64, String> {
        let mut ledger = self.ledger.borrow_mut();
        let (mut rest, mut next) = (bytes, from);
        while let Some(header) = BatchHeader::peek(rest) {
            let total = header.total_bytes().filter(|n| *n <= rest.len());
            let total = total.ok_or_else(|| self.told("a batch that is cut"))?;
            let base = header.base_offset();
            if self.is_given_up.get() {
                if !self.sent.borrow().contains_key(&rest[KEPT_FROM..total]) {
                    return Err(self.told(&format!("the batch at {base} was never sent")));
                }
            } else if !ledger.holds(base.0) {
                self.learn(&mut ledger, &rest[..total])?;
            }
            next = next.max(header.next_offset().0);
            rest = &rest[total..];
        }
        if self.is_given_up.get() {
            return Ok(next);
        }
        let began = ledger.begin_read();
        ledger.show(began, from, high_watermark, bytes).map_err(|e| self.told(&e))
    }

    /// Appends a fetched batch to `ledger`, the model of the log, after checking that a producer sent the batch.
    fn learn(&self, ledger: &mut Ledger, batch: &[u8]) -> CheckResult {
        let header = BatchHeader::peek(batch).expect("peeked before");
        let (base, epoch) = (header.base_offset(), header.leader_epoch());
        let mut sent = self.sent.borrow_mut();
        let Some(sent) = sent.get_mut(&batch[KEPT_FROM..]) else {
            return Err(self.told(&format!("the batch at {base} was never sent")));
        };
        if let Some(other) = sent.base.replace(base.0).filter(|other| *other != base.0) {
            return Err(self.told(&format!("a batch that stands at {other} is read at {base}")));
        }
        ledger.flush_messages = sent.flush_messages;
        ledger.give(base, sent.records, batch.to_vec(), epoch, sent.time).map_err(|e| self.told(&e))?;
        let mut ahead = self.ahead.borrow_mut();
        ahead.remove(&base.0);
        let end = ledger.end();
        match ahead.first_key_value() {
            Some((lost, _)) if *lost < end => {
                Err(self.told(&format!("the batch acknowledged at {lost} is not there: {base} is")))
            }
            _ => Ok(()),
        }
    }

    /// Updates the model after the broker has stopped.
    pub(super) fn stopped(&self, power: bool, awaits_checkpoint: bool) {
        let mut ledger = self.ledger.borrow_mut();
        ledger.begin_incarnation();
        if power && self.may_be_relaxed {
            ledger.forgive(awaits_checkpoint);
            let flushed = flushed_end(self.acknowledged.borrow().iter().copied(), awaits_checkpoint);
            self.acknowledged.borrow_mut().retain(|(end, _)| *end <= flushed);
            self.ahead.borrow_mut().retain(|base, _| *base < flushed);
        }
    }

    /// Reads the whole log and checks it against the acknowledged batches, before any other client runs.
    pub(super) async fn verify(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        let acknowledged = self.ahead.borrow().last_key_value().map_or(0, |(base, records)| base + records);
        let promised = self.ledger.borrow().promised_end().max(acknowledged);
        match self.compare(clients, connection).await {
            Err(wrong) if !self.is_given_up.get() && clients.may_have_lost(&self.key) => {
                let end = self.offset_at(clients, connection, list_offsets::LATEST).await?;
                if end < promised && !clients.may_reuse_offsets() {
                    return Err(format!("{wrong}, and offsets from {end} on are given again"));
                }
                self.is_given_up.set(true);
                self.compare(clients, connection).await
            }
            found => found,
        }
    }

    async fn compare(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        let start = self.offset_at(clients, connection, list_offsets::EARLIEST).await?;
        let end = self.offset_at(clients, connection, list_offsets::LATEST).await?;
        let is_given_up = self.is_given_up.get();
        if end < self.ledger.borrow().end() && !is_given_up {
            self.ends_at(start, end)?;
        }
        let mut next = start;
        while next < end {
            let (high_watermark, bytes) = match self.fetch(clients, connection, next).await? {
                LogObservation::Batches(high_watermark, bytes) => (high_watermark, bytes),
                LogObservation::Damaged(end) => {
                    next = end;
                    continue;
                }
            };
            if high_watermark != end {
                return Err(self.told(&format!("it ends at {end} and {high_watermark}, and nobody writes")));
            }
            next = match self.read(next, high_watermark, &bytes)? {
                read if read > next => read,
                _ => return Err(self.told(&format!("nothing is read at {next}, and it ends at {end}"))),
            };
        }
        if is_given_up {
            return Ok(());
        }
        if let Some((lost, _)) = self.ahead.borrow().last_key_value().filter(|(at, _)| **at >= end) {
            return Err(self.told(&format!("it ends at {end}, and {lost} was acknowledged")));
        }
        self.ends_at(start, end)?;
        self.ledger.borrow_mut().starts_at(Offset(start)).map_err(|e| self.told(&e))?;
        self.verify_time(clients, connection).await
    }

    fn ends_at(&self, start: i64, end: i64) -> CheckResult {
        self.ledger.borrow_mut().ends_at(Offset(start), Offset(end)).map(drop).map_err(|e| self.told(&e))
    }

    /// Checks an offset lookup by timestamp.
    async fn verify_time(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        let times = self.ledger.borrow().times();
        // Skip corrupt partitions, because a lookup by timestamp fails if a corrupt range may hold its result.
        if times.is_empty() || clients.is_damaged(self) {
            return Ok(());
        }
        let time = times[clients.world.random(|r| r.index(times.len()))];
        let expected = self.ledger.borrow().offset_since(time).unwrap_or(-1);
        let found = self.offset_at(clients, connection, time).await?;
        if found == expected {
            return Ok(());
        }
        Err(self.told(&format!("the first offset of time {time} is told as {found}, it is {expected}")))
    }

    /// Sends a ListOffsets request for `timestamp`, retrying expected errors.
    pub(super) async fn offset_at(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        timestamp: i64,
    ) -> Result<i64, String> {
        const VERSION: i16 = 7;
        let partition = list_offsets::Partition {
            partition_index: self.key.index,
            timestamp,
            ..list_offsets::Partition::default()
        };
        let topics = vec![list_offsets::Topic { name: &self.name, partitions: vec![partition] }];
        let request = list_offsets::Request { replica_id: -1, topics, ..list_offsets::Request::default() };
        for tried in 0.. {
            let body = clients.call(connection, VERSION, &request).await;
            let body = body.ok_or_else(|| self.told("a question for an offset is not answered"))?;
            let response = list_offsets::Response::decode(VERSION, &mut Reader::new(&body));
            let response = response.map_err(|e| self.told(&e.to_string()))?;
            let told = response.topics.first().and_then(|topic| topic.partitions.first());
            let told = told.ok_or_else(|| self.told("an answer without the partition"))?;
            match told.error_code {
                ErrorCode::None => return Ok(told.offset),
                error if clients.excuses(error) && tried < AGAIN_MAX => clients.world.sleep(AGAIN).await,
                error => return Err(self.told(&format!("the offset of {timestamp} is refused: {error:?}"))),
            }
        }
        unreachable!("it is answered or refused")
    }

    /// Sends a fetch that does not wait for records.
    async fn fetch(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        from: i64,
    ) -> Result<LogObservation, String> {
        const VERSION: i16 = 13;
        let partitions = [fetch::Partition {
            partition: self.key.index,
            fetch_offset: from,
            partition_max_bytes: LOOK_BYTES,
            ..fetch::Partition::default()
        }];
        let topics = [fetch::Topic {
            topic_id: self.key.topic.0,
            partitions: List::of(&partitions),
            ..fetch::Topic::default()
        }];
        let request =
            fetch::Request { max_bytes: LOOK_BYTES, topics: List::of(&topics), ..fetch::Request::default() };
        for tried in 0.. {
            let body = clients.call(connection, VERSION, &request).await;
            let body = body.ok_or_else(|| self.told("a read is not answered"))?;
            let response = fetch::Response::decode(VERSION, &mut Reader::new(&body));
            let response = response.map_err(|e| self.told(&e.to_string()))?;
            let topic =
                response.responses.iter().next().ok_or_else(|| self.told("a read without a topic"))?;
            let told = topic.partitions.iter().next();
            let told = told.ok_or_else(|| self.told("a read without a partition"))?;
            if let Some(end) = clients.pass_over(self, from, told.error_code)? {
                return Ok(LogObservation::Damaged(end));
            }
            match told.error_code {
                ErrorCode::None => {
                    let bytes = told.records.as_bytes().unwrap_or_default().to_vec();
                    return Ok(LogObservation::Batches(told.high_watermark, bytes));
                }
                error if clients.excuses(error) && tried < AGAIN_MAX => clients.world.sleep(AGAIN).await,
                error => return Err(self.told(&format!("a read at {from} is refused: {error:?}"))),
            }
        }
        unreachable!("it is answered or refused")
    }

    /// Prefixes a failure message with the partition's name.
    pub(super) fn told(&self, what: &str) -> String {
        format!("{}-{}: {what}", self.name, self.key.index)
    }
}
