//! Simulated producers. Idempotent ones resend each batch until it is acknowledged.
//!
//! Half of the idempotent producers behave like librdkafka: they never skip an unacknowledged batch, and respond to a
//! sequence gap by resending their unacknowledged records under a new epoch. The others behave like Kafka's producer.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Records as BatchRecords};
use base::{ProducerEpoch, ProducerId, Signal};
use sim_machine::random::Random;
use wire::{ErrorCode, List, Message, Reader, Records, init_producer_id, produce};

use super::brokers::Brokers;
use super::invariants::check_high_watermarks;
use super::ledger::Partition;
use crate::node::Connection;

/// The Produce request version. This version identifies topics by name.
const VERSION: i16 = 9;

/// The maximum number of in-flight requests, which is Kafka's limit for idempotent producers.
const IN_FLIGHT_MAX: usize = 5;

/// In one out of this many send rounds, an idempotent producer discards the responses and resends its batches.
const LOSES_ANSWERS: usize = 6;

/// In one out of this many send rounds, a producer that skipped unacknowledged batches goes back and resends them.
const GOES_ON: usize = 4;

/// In one out of this many send rounds, a producer that behaves like librdkafka pauses between its requests, so that a
/// move or an election can fall between two batches in flight.
const SPREADS_REQUESTS: usize = 2;

/// The exclusive upper bound on each of those pauses, in ms.
const REQUEST_GAP_MS: u64 = 40;

/// The exclusive upper bound on the retry backoff, in ms.
const AGAIN_MS: u64 = 150;

/// The exclusive upper bound on a produce request's `timeout_ms`.
const TIMEOUT_MS: u64 = 2_000;

/// The exclusive upper bounds on the size of ordinary values and of occasional long values, in bytes.
const VALUE_BYTES: u64 = 200;
const LONG_BYTES: u64 = 9_000;

pub(super) struct Producer {
    number: usize,
    pub(super) partition: Rc<Partition>,
    acks: i16,
    is_idempotent: bool,
    is_librdkafka: bool,
    /// Whether a sequence gap was reported, so that librdkafka would raise its epoch.
    raises_epoch: Cell<bool>,
    first_sequence: i32,
    /// The exclusive upper bound on the size of ordinary values.
    value_bytes: u64,
    /// The number of batches still to be created.
    wanted: Cell<u64>,
    changed: Signal,
    /// The number of created batches that are not yet acknowledged.
    unanswered: Cell<usize>,
    /// The highest leader epoch seen. The producer never returns to an older leader.
    epoch: Cell<i32>,
    /// Whether the producer needs a new producer ID, because batches sent under the current one were lost.
    begins_anew: Cell<bool>,
    /// The base sequence numbers, relative to `first_sequence`, of the batches that the leader may have accepted
    /// under the current producer ID.
    taken: RefCell<BTreeSet<i32>>,
    /// The relative base sequence numbers of sent batches, until a later acknowledgement shows that they were accepted.
    sent: RefCell<BTreeSet<i32>>,
}

/// The outcome of sending a batch.
enum SendResult {
    /// The batch was appended at this offset.
    At(i64),
    /// The batch is in the log at an unknown offset.
    There,
    Again,
    /// The batch's sequence number is too old, so retries can never succeed.
    Never,
    /// The leader has permanently lost the preceding batches, so the producer needs a new ID.
    Lost,
}

impl Producer {
    /// Creates a producer. Every second one is idempotent, and every fourth uses `acks=1`.
    pub(super) fn new(number: usize, partition: Rc<Partition>, first_sequence: i32) -> Producer {
        let (acks, is_idempotent) = [(-1, true), (-1, false), (-1, true), (1, false)][number % 4];
        let (wanted, changed, unanswered) = (Cell::new(0), Signal::new(), Cell::new(0));
        let (epoch, begins_anew) = (Cell::new(0), Cell::new(false));
        let taken = RefCell::default();
        Producer {
            number,
            partition,
            acks,
            is_idempotent,
            // A new epoch must start at sequence number 0.
            is_librdkafka: number % 4 == 2 && first_sequence == 0,
            raises_epoch: Cell::new(false),
            first_sequence,
            value_bytes: VALUE_BYTES,
            wanted,
            changed,
            unanswered,
            epoch,
            begins_anew,
            taken,
            sent: RefCell::default(),
        }
    }

    pub(super) fn with_value_bytes(self, value_bytes: u64) -> Producer {
        Producer { value_bytes, ..self }
    }

    /// Makes the producer send more batches.
    pub(super) fn ask(&self, batches: u64) {
        self.wanted.set(self.wanted.get() + batches);
        self.changed.notify();
    }

    /// Describes the remaining work, or returns `None` if the producer is done.
    pub(super) fn is_behind(&self) -> Option<String> {
        let left = self.wanted.get() + self.unanswered.get() as u64;
        (left > 0).then(|| self.partition.told(&format!("producer {} has {left} batches left", self.number)))
    }

    /// Produces until the run ends.
    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        if let Err(error) = self.send_all(&brokers, &mut random).await {
            brokers.fail(self.partition.told(&error));
        }
    }

    async fn send_all(&self, brokers: &Brokers, random: &mut Random) -> Result<(), String> {
        let (mut id, mut next, mut sequence, mut is_known) = (None, 0, 0, false);
        let (mut unanswered, mut aside) = (VecDeque::<Vec<u8>>::new(), VecDeque::new());
        loop {
            let changed = self.changed.wait();
            if self.wanted.get() == 0 && unanswered.is_empty() && aside.is_empty() {
                changed.await;
                continue;
            }
            if self.is_idempotent && id.is_none() {
                id = init(brokers, random).await;
                if id.is_none() {
                    self.rest(brokers, random).await;
                    continue;
                }
            }
            for _ in 0..self.wanted.take() {
                unanswered.push_back(self.batch(brokers, id, &mut next, &mut sequence, random));
            }
            self.unanswered.set(unanswered.len() + aside.len());
            let most = (1 + random.index(IN_FLIGHT_MAX - aside.len())).min(unanswered.len());
            let goes_on = !aside.is_empty();
            let done = self.send(brokers, unanswered.iter().take(most), goes_on, random).await?;
            if self.begins_anew.take() {
                (id, sequence, is_known) = (None, 0, false);
                self.forget_sequences();
                self.raises_epoch.set(false);
                unanswered.clear();
                aside.clear();
                self.unanswered.set(0);
                continue;
            }
            if self.raises_epoch.take()
                && let Some((id, epoch)) = &mut id
            {
                // A successful batch also acknowledges those before it.
                unanswered.drain(..done.iter().rposition(|is_done| *is_done).map_or(0, |last| last + 1));
                epoch.0 += 1;
                brokers.trace(|| format!("producer {} raises its epoch to {}", self.number, epoch.0));
                sequence = self.renumber(&mut unanswered, *id, *epoch);
                continue;
            }
            if self.is_idempotent && random.index(LOSES_ANSWERS) == 0 {
                continue;
            }
            let is_last = self.is_idempotent && !goes_on && most == unanswered.len();
            if is_last && self.partition.may_lose && brokers.loses_last_responses.get() {
                self.rest(brokers, random).await;
                continue;
            }
            let answered = done.iter().filter(|is_done| **is_done).count();
            if self.is_idempotent {
                let mut done = done.into_iter();
                unanswered.retain(|_| done.next() != Some(true));
            } else {
                unanswered.drain(..most);
            }
            is_known |= answered > 0;
            // Like Kafka's producer, send later batches to the new leader before retrying those that the old leader
            // left without a response.
            let may_skip = self.is_idempotent && !self.is_librdkafka;
            if may_skip && is_known && answered == 0 && !goes_on && random.coin() {
                aside.extend(unanswered.drain(..most.min(IN_FLIGHT_MAX - 1)));
            } else if goes_on && (unanswered.is_empty() || random.index(GOES_ON) == 0) {
                aside.drain(..).rev().for_each(|batch| unanswered.push_front(batch));
            }
            self.unanswered.set(unanswered.len() + aside.len());
            if answered == 0 {
                self.rest(brokers, random).await;
            }
        }
    }

    /// Rebuilds `batches` as the first ones of a new epoch, and returns the next sequence number.
    fn renumber(&self, batches: &mut VecDeque<Vec<u8>>, id: ProducerId, epoch: ProducerEpoch) -> i32 {
        self.forget_sequences();
        let mut sequence = 0;
        for batch in batches {
            let header = BatchHeader::peek(batch).expect("the producer built the batch");
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(id, epoch, sequence);
            for record in BatchRecords::of(header, &batch[HEADER_BYTES..]) {
                builder.push(header.base_timestamp(), None, record.expect("a valid record").value, &[]);
            }
            sequence += header.record_count();

            let renumbered = builder.finish();
            self.partition.ledger.borrow_mut().resend_as(batch, &renumbered);
            *batch = renumbered;
        }
        sequence
    }

    fn forget_sequences(&self) {
        self.taken.take();
        self.sent.take();
    }

    async fn rest(&self, brokers: &Brokers, random: &mut Random) {
        brokers.world.sleep(Duration::from_millis(random.within(1..AGAIN_MS))).await;
    }

    /// Sends `batches` without waiting for a response between them. `goes_on` means that the producer has skipped
    /// earlier batches, which are still unacknowledged. Returns one flag per batch, which is true if the batch needs
    /// no retry.
    async fn send<'a>(
        &self,
        brokers: &Brokers,
        batches: impl Iterator<Item = &'a Vec<u8>>,
        goes_on: bool,
        random: &mut Random,
    ) -> Result<Vec<bool>, String> {
        let leader = brokers.leader(&self.partition.topic, self.partition.index, random);
        let leader = leader.filter(|(_, epoch)| *epoch >= self.epoch.get());
        self.epoch.set(leader.map_or(self.epoch.get(), |(_, epoch)| epoch));
        let connection =
            leader.and_then(|(leader, _)| Some((leader, brokers.connect_remotely(leader, random)?)));
        let Some((leader, mut connection)) = connection else { return Ok(Vec::new()) };
        let mut asked = Vec::new();
        let is_spread = self.is_librdkafka && random.index(SPREADS_REQUESTS) == 0;
        for batch in batches {
            if is_spread && !asked.is_empty() {
                brokers.world.sleep(Duration::from_millis(random.within(0..REQUEST_GAP_MS))).await;
            }
            self.ask_for(&mut connection, batch, random.within(1..TIMEOUT_MS) as i32);
            // If the producer's sequence numbers did not start at 0, the leader detects duplicates only among the
            // last five batches, as Kafka does. Record the batch before its response arrives, because it counts as
            // one of the five even if the response is lost.
            let sequences = if self.first_sequence != 0 { &self.taken } else { &self.sent };
            sequences.borrow_mut().insert(self.relative_sequence(batch));
            asked.push((batch, connection.correlation()));
        }
        let (mut done, mut is_refused) = (Vec::new(), goes_on);
        for (batch, correlation) in asked {
            let answer = connection.receive(produce::Request::KEY, VERSION, correlation);
            let Some(Ok(body)) = brokers.run_with_timeout(answer).await else { break };
            let told = self.told(brokers, &body, batch, is_refused)?;
            done.push(!matches!(told, SendResult::Again));
            match told {
                SendResult::At(first) => {
                    brokers.story.borrow_mut().acknowledged += 1;
                    // Record only `acks=all` acknowledgements, because a batch acknowledged with `acks=1` may be lost
                    // when its leader fails.
                    if self.acks == -1 {
                        let since = brokers.known_losses(leader, &self.partition);
                        let epoch = brokers.leader_epoch(&self.partition);
                        let mut ledger = self.partition.ledger.borrow_mut();
                        let is_known = ledger.acknowledge(batch, first, since, epoch)?;
                        drop(ledger);
                        brokers.story.borrow_mut().duplicates += u64::from(is_known);
                        check_high_watermarks(brokers, &self.partition)?;
                    }
                }
                SendResult::There => self.partition.ledger.borrow_mut().keep(batch),
                SendResult::Again => is_refused = true,
                SendResult::Never => {}
                SendResult::Lost => self.begins_anew.set(true),
            }
        }
        connection.close();
        Ok(done)
    }

    fn ask_for(&self, connection: &mut Connection, batch: &[u8], timeout_ms: i32) {
        let Partition { topic, index, .. } = &*self.partition;
        let partitions = [produce::PartitionData { index: *index, records: Records::copied(batch) }];
        let topics =
            [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
        let topic_data = List::of(&topics);
        let request = produce::Request { acks: self.acks, timeout_ms, topic_data, ..Default::default() };
        connection.send(VERSION, &request);
    }

    fn relative_sequence(&self, batch: &[u8]) -> i32 {
        let sequence = BatchHeader::peek(batch).map_or(-1, BatchHeader::base_sequence);
        sequence.wrapping_sub(self.first_sequence) & i32::MAX
    }

    fn told(
        &self,
        brokers: &Brokers,
        body: &[u8],
        batch: &[u8],
        is_refused: bool,
    ) -> Result<SendResult, String> {
        let response =
            produce::Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
        let topic = response.responses.iter().next().ok_or("an answer without its topic")?;
        let told = topic.partition_responses.iter().next().ok_or("an answer without its partition")?;
        let sequence = self.relative_sequence(batch);
        if told.error_code == ErrorCode::None {
            self.taken.borrow_mut().extend(self.sent.borrow_mut().extract_if(..=sequence, |_| true));
        }
        let is_old = || self.taken.borrow().range(sequence.saturating_add(1)..).count() >= IN_FLIGHT_MAX;
        match told.error_code {
            ErrorCode::None => Ok(SendResult::At(told.base_offset)),
            ErrorCode::DuplicateSequenceNumber if self.is_idempotent => Ok(SendResult::There),
            error if error.is_retriable() => Ok(SendResult::Again),
            ErrorCode::OutOfOrderSequenceNumber if brokers.has_lost(&self.partition) => Ok(SendResult::Lost),
            // An earlier batch was rejected or is missing.
            ErrorCode::OutOfOrderSequenceNumber if is_refused => {
                self.raises_epoch.set(self.is_librdkafka);
                Ok(SendResult::Again)
            }
            // The batch was appended, but five more batches followed before this retry. A leader that lacks the
            // producer's full history then no longer recognizes the retry as a duplicate.
            ErrorCode::OutOfOrderSequenceNumber if self.partition.ledger.borrow().is_acknowledged(batch) => {
                Ok(SendResult::Never)
            }
            // The batch was never acknowledged, but a later one was, so it is in the log. After five later batches,
            // the leader no longer recognizes the retry if it has lost the producer's history, for example by truncating
            // five of the producer's batches.
            ErrorCode::OutOfOrderSequenceNumber if is_old() => Ok(SendResult::There),
            error => Err(format!("producer {} is refused: {error:?}", self.number)),
        }
    }

    fn batch(
        &self,
        brokers: &Brokers,
        id: Option<(ProducerId, ProducerEpoch)>,
        next: &mut u64,
        sequence: &mut i32,
        random: &mut Random,
    ) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        let records = random.within(1..4) as i32;
        if let Some((id, epoch)) = id {
            builder.set_producer(id, epoch, self.first_sequence.wrapping_add(*sequence) & i32::MAX);
            *sequence += records;
        }
        let most = if random.index(10) == 0 { LONG_BYTES } else { self.value_bytes };
        let number = *next;
        for record in 0..records as u64 {
            let mut value = [self.number as u64, number, record].map(u64::to_be_bytes).concat();
            value.resize(value.len() + random.within(0..most) as usize, random.bits() as u8);
            builder.push(brokers.world.now().wall.0, None, Some(&value), &[]);
        }
        *next += 1;
        let batch = builder.finish();
        self.partition.ledger.borrow_mut().send(&batch, self.number, number, self.is_idempotent);
        batch
    }
}

/// Requests a producer ID from a random broker.
pub(super) async fn init(brokers: &Brokers, random: &mut Random) -> Option<(ProducerId, ProducerEpoch)> {
    const VERSION: i16 = 4;
    let mut connection = brokers.connect(random.index(brokers.count), random)?;
    let body = brokers.call(&mut connection, VERSION, &init_producer_id::Request::default()).await?;
    connection.close();
    let told = init_producer_id::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    (told.error_code == ErrorCode::None)
        .then_some((ProducerId(told.producer_id), ProducerEpoch(told.producer_epoch)))
}
