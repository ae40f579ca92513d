//! Simulated producers. They outlive broker restarts, and idempotent ones resend their unacknowledged batches.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{PartitionKey, ProducerEpoch, ProducerId};
use sim_machine::random::Random;
use wire::{ErrorCode, List, Message, Reader, Records, api_versions, init_producer_id, produce};

use super::clients::Clients;
use super::partition::Partition;
use super::topics::Topics;
use crate::node::Connection;
use crate::run::topic::CheckResult;

/// The Produce request version. This version identifies topics by ID.
const VERSION: i16 = 13;

/// The maximum number of partitions per request.
const PLACES_MAX: u64 = 5;

/// The maximum number of in-flight requests, as in Kafka's clients.
const IN_FLIGHT_MAX: u64 = 5;

/// The retry interval and the maximum number of retries for a rejected batch.
const AGAIN: Duration = Duration::from_millis(50);
const AGAIN_MAX: u32 = 40;

/// The exclusive upper bounds on value sizes in bytes: usual, occasional and rare.
const VALUE_BYTES: [u64; 3] = [300, 2_500, 60_000];

/// A batch and its target partition.
type OutgoingBatch = (Rc<Partition>, Vec<u8>);

pub(super) struct Producer {
    acks: i16,
    is_idempotent: bool,
    is_busy: Cell<bool>,
    id: Cell<Option<(ProducerId, ProducerEpoch)>>,
    sequences: RefCell<BTreeMap<PartitionKey, i32>>,
    /// The partitions that have acknowledged a batch from this producer.
    known: RefCell<BTreeSet<PartitionKey>>,
    /// The unacknowledged batches of each partition, in order.
    unanswered: RefCell<BTreeMap<PartitionKey, VecDeque<OutgoingBatch>>>,
    /// A counter that makes every batch unique.
    next: Cell<u64>,
    /// The number of resent batches that the broker recognized as duplicates.
    pub(super) duplicates: Cell<u64>,
}

impl Producer {
    /// Creates a producer. Of every four, two are idempotent, one uses `acks=1` and one uses `acks=0`.
    pub(super) fn new(number: usize) -> Producer {
        let (acks, is_idempotent) = [(-1, true), (1, false), (-1, true), (0, false)][number % 4];
        Producer {
            acks,
            is_idempotent,
            is_busy: Cell::new(false),
            id: Cell::new(None),
            sequences: RefCell::default(),
            known: RefCell::default(),
            unanswered: RefCell::default(),
            next: Cell::new((number as u64) << 32),
            duplicates: Cell::new(0),
        }
    }

    /// Abandons the producer's in-flight requests after the broker has stopped.
    pub(super) fn stopped(&self) {
        self.is_busy.set(false);
        if !self.is_idempotent {
            self.unanswered.borrow_mut().clear();
        }
    }

    /// Sends the remaining unacknowledged batches and some new ones.
    pub(super) async fn produce(
        self: Rc<Self>,
        clients: Rc<Clients>,
        topics: Rc<Topics>,
        draw: u64,
    ) -> CheckResult {
        if self.is_busy.replace(true) {
            return Ok(());
        }
        let random = &mut Random::new(draw);
        let mut connection = clients.connect();
        if self.is_idempotent && self.id.get().is_none() {
            self.init(&clients, &mut connection).await?;
        }
        if !self.is_idempotent || self.id.get().is_some() {
            self.make(&clients, &topics, random);
            self.send_all(&clients, &mut connection, random).await?;
        }
        connection.close();
        self.is_busy.set(false);
        Ok(())
    }

    async fn init(&self, clients: &Clients, connection: &mut Connection) -> CheckResult {
        const VERSION: i16 = 4;
        let request = init_producer_id::Request::default();
        let Some(body) = clients.call(connection, VERSION, &request).await else { return Ok(()) };
        let told = init_producer_id::Response::decode(VERSION, &mut Reader::new(&body))
            .map_err(|e| e.to_string())?;
        match told.error_code {
            ErrorCode::None => {
                self.id.set(Some((ProducerId(told.producer_id), ProducerEpoch(told.producer_epoch))));
                Ok(())
            }
            error if clients.excuses(error) => Ok(()),
            error => Err(format!("a producer gets no id: {error:?}")),
        }
    }

    /// Creates new batches and queues them in order.
    fn make(&self, clients: &Clients, topics: &Topics, random: &mut Random) {
        for partition in topics.draw(random, PLACES_MAX) {
            // A relaxed partition can lose its sequence numbers in a power loss, so it cannot detect duplicates.
            if partition.may_be_relaxed && self.is_idempotent {
                continue;
            }
            for _ in 0..random.within(1..4) {
                let batch = self.batch(clients, &partition, random);
                let mut unanswered = self.unanswered.borrow_mut();
                unanswered.entry(partition.key).or_default().push_back((partition.clone(), batch));
            }
        }
    }

    fn batch(&self, clients: &Clients, partition: &Partition, random: &mut Random) -> Vec<u8> {
        let codec = [Codec::None, Codec::None, Codec::None, Codec::Lz4][random.index(4)];
        let mut builder = BatchBuilder::new(codec);
        let records = random.within(1..5) as i64;
        if let Some((id, epoch)) = self.id.get() {
            let mut sequences = self.sequences.borrow_mut();
            let sequence = sequences.entry(partition.key).or_default();
            builder.set_producer(id, epoch, *sequence);
            *sequence += records as i32;
        }
        let time = clients.world.now().wall.0;
        for _ in 0..records {
            let number = self.next.replace(self.next.get() + 1);
            let most = VALUE_BYTES[[0, 0, 0, 0, 0, 0, 1, 1, 1, 2][random.index(10)]];
            let mut value = number.to_be_bytes().to_vec();
            value.resize(value.len() + random.within(0..most) as usize, random.bits() as u8);
            builder.push(time, None, Some(&value), &[]);
        }
        let bytes = builder.finish();
        partition.send(&bytes, records, time);
        bytes
    }

    /// Sends until all batches are acknowledged or the broker stops responding.
    async fn send_all(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        random: &mut Random,
    ) -> CheckResult {
        for _ in 0..AGAIN_MAX {
            let requests = self.next_requests(random.within(1..IN_FLIGHT_MAX + 1) as usize);
            if requests.is_empty() {
                return Ok(());
            }
            let mut asked = Vec::new();
            for sendings in &requests {
                asked.push(send(clients, connection, self.acks, sendings));
            }
            if !self.is_idempotent {
                self.forget(&requests);
            }
            if self.acks == 0 {
                // With `acks=0`, the response to a later request shows that the broker has processed the batches.
                let last = api_versions::Request::default();
                if clients.call(connection, 0, &last).await.is_none() {
                    return Ok(());
                }
                continue;
            }
            let mut is_refused = false;
            for (asked, sendings) in asked.into_iter().zip(&requests) {
                let Some(body) = clients.hear(connection, asked).await else { return Ok(()) };
                is_refused |= self.answered(clients, sendings, &body, is_refused)?;
            }
            if is_refused {
                clients.world.sleep(AGAIN).await;
            } else if self.is_idempotent && random.within(0..4) == 0 {
                let mut last = requests.last().expect("there is one").clone();
                // Resend only batches that were appended, not those dropped as out of order.
                last.retain(|(partition, batch)| partition.has_placed(batch));
                self.send_again(clients, connection, &last).await?;
            }
        }
        Ok(())
    }

    /// Builds up to `most` requests. The n-th request holds the n-th pending batch of each partition.
    fn next_requests(&self, most: usize) -> Vec<Vec<OutgoingBatch>> {
        let mut unanswered = self.unanswered.borrow_mut();
        unanswered.retain(|_, list| !list.is_empty());
        let level = |n: usize| unanswered.values().filter_map(|list| list.get(n).cloned()).collect();
        (0..most).map(level).take_while(|request: &Vec<OutgoingBatch>| !request.is_empty()).collect()
    }

    /// Removes the batches of these requests from the queue, so that they are not resent.
    fn forget(&self, requests: &[Vec<OutgoingBatch>]) {
        let mut unanswered = self.unanswered.borrow_mut();
        for (partition, _) in requests.iter().flatten() {
            unanswered.get_mut(&partition.key).expect("it was sent from there").pop_front();
        }
    }

    /// Processes a produce response. Returns whether any of its batches must be resent.
    fn answered(
        &self,
        clients: &Clients,
        sendings: &[OutgoingBatch],
        body: &[u8],
        is_refused: bool,
    ) -> Result<bool, String> {
        let mut again = false;
        for ((partition, batch), (error, base)) in sendings.iter().zip(results(sendings, body)?) {
            if error != ErrorCode::None {
                clients.world.note(&[13], || partition.told(&format!("refuses a batch: {error:?}")));
            }
            match error {
                ErrorCode::None => {
                    clients.world.note(&[2, base as u64], || partition.told(&format!("acknowledges {base}")));
                    partition.acknowledge(batch, base)?;
                    let mut unanswered = self.unanswered.borrow_mut();
                    let is_first = self.known.borrow_mut().insert(partition.key);
                    if let Some(list) = unanswered.get_mut(&partition.key) {
                        let at = list.iter().position(|(_, other)| other == batch);
                        // As in Kafka, a partition accepts any sequence number in the first batch that it gets from a
                        // producer. Earlier batches that it rejected can then never be appended, so drop them.
                        if let Some(at) = at.filter(|_| is_first) {
                            list.drain(..at);
                        }
                        list.retain(|(_, other)| other != batch);
                    }
                }
                error if partition.excuses(error) => {
                    self.unanswered.borrow_mut().remove(&partition.key);
                }
                error if clients.excuses(error) => again = true,
                // An earlier batch was rejected.
                ErrorCode::OutOfOrderSequenceNumber if is_refused && self.is_idempotent => again = true,
                // The partition may have accepted a later batch as this producer's first, and that response was lost.
                // This batch can then never be appended, so drop it.
                ErrorCode::OutOfOrderSequenceNumber if self.may_be_late(partition) => {
                    if let Some(list) = self.unanswered.borrow_mut().get_mut(&partition.key) {
                        list.retain(|(_, other)| other != batch);
                    }
                }
                error => return Err(partition.told(&format!("a batch is refused: {error:?}"))),
            }
        }
        Ok(again)
    }

    /// Returns whether the producer is idempotent and the partition has not acknowledged any of its batches yet.
    fn may_be_late(&self, partition: &Partition) -> bool {
        self.is_idempotent && !self.known.borrow().contains(&partition.key)
    }

    /// Resends acknowledged batches as if their responses were lost, and checks that all are recognized as
    /// duplicates.
    async fn send_again(
        &self,
        clients: &Clients,
        connection: &mut Connection,
        sendings: &[OutgoingBatch],
    ) -> CheckResult {
        let asked = send(clients, connection, self.acks, sendings);
        let Some(body) = clients.hear(connection, asked).await else { return Ok(()) };
        for ((partition, batch), (error, base)) in sendings.iter().zip(results(sendings, &body)?) {
            match error {
                ErrorCode::None => {
                    self.duplicates.set(self.duplicates.get() + 1);
                    partition.acknowledge(batch, base)?;
                }
                error if partition.excuses(error) || clients.excuses(error) => {}
                error => return Err(partition.told(&format!("a known batch is refused: {error:?}"))),
            }
        }
        Ok(())
    }
}

/// Sends one Produce request with one batch per partition. `sendings` must be sorted by partition.
fn send(
    clients: &Clients,
    connection: &mut Connection,
    acks: i16,
    sendings: &[OutgoingBatch],
) -> super::clients::InFlightRequest {
    let topics: Vec<&[OutgoingBatch]> =
        sendings.chunk_by(|(a, _), (b, _)| a.key.topic == b.key.topic).collect();
    let partitions: Vec<Vec<produce::PartitionData<'_>>> = topics.iter().map(|topic| data(topic)).collect();
    let topics: Vec<produce::TopicData<'_>> = topics
        .iter()
        .zip(&partitions)
        .map(|(topic, partitions)| produce::TopicData {
            topic_id: topic[0].0.key.topic.0,
            partition_data: List::of(partitions),
            ..produce::TopicData::default()
        })
        .collect();
    let request = produce::Request {
        acks,
        timeout_ms: 30_000,
        topic_data: List::of(&topics),
        ..produce::Request::default()
    };
    clients.ask(connection, VERSION, &request)
}

fn data(sendings: &[OutgoingBatch]) -> Vec<produce::PartitionData<'_>> {
    sendings
        .iter()
        .map(|(partition, batch)| produce::PartitionData {
            index: partition.key.index,
            records: Records::copied(batch),
        })
        .collect()
}

/// Returns the error code and base offset of each batch, in request order.
fn results(sendings: &[OutgoingBatch], body: &[u8]) -> Result<Vec<(ErrorCode, i64)>, String> {
    let response = produce::Response::decode(VERSION, &mut Reader::new(body)).map_err(|e| e.to_string())?;
    let mut results = Vec::new();
    for topic in &response.responses {
        for told in &topic.partition_responses {
            let asked = sendings.get(results.len()).map(|(partition, _)| partition.key);
            if asked.is_none_or(|key| (key.topic.0, key.index) != (topic.topic_id, told.index)) {
                return Err(format!(
                    "a produce is answered for {}-{}: {asked:?}",
                    topic.topic_id, told.index
                ));
            }
            results.push((told.error_code, told.base_offset));
        }
    }
    if results.len() == sendings.len() {
        Ok(results)
    } else {
        Err(format!("a produce of {} partitions is answered for {}", sendings.len(), results.len()))
    }
}
