//! Transactional producers. Each transaction writes to partitions with different leaders, may commit an offset, and
//! then commits or aborts. Every second producer uses the protocol from before KIP-890, and adds its partitions
//! explicitly.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId, Signal};
use sim_machine::random::Random;
use wire::{
    ErrorCode, List, Message, Reader, Records, add_offsets_to_txn, add_partitions_to_txn, end_txn,
    find_coordinator, init_producer_id, produce, txn_offset_commit,
};

use super::brokers::Brokers;
use super::history::{History, Txn, TxnOutcome};

/// The target topic and its partition count. Each producer commits offsets for one of the partitions.
pub(super) const TOPIC: &str = "keyed";
pub(super) const PARTITIONS: i32 = 2;
pub(super) const TRANSACTORS: usize = PARTITIONS as usize;

/// The consumer group whose offsets the producers commit.
pub(super) const GROUP: &str = "transactors";

/// One in this many transactions is abandoned by a producer restart, is aborted, or commits an offset, respectively.
const FORGETS: usize = 10;
const ABORTS: usize = 4;
const COMMITS_OFFSET: usize = 2;

/// The exclusive upper bound on the number of batches per transaction.
const BATCHES_MAX: u64 = 5;

/// The maximum number of attempts per request, and the exclusive upper bound on the backoff in ms.
const TRIES: usize = 20;
const AGAIN_MS: u64 = 150;

/// A transaction timeout that is longer than any run and its clock jumps, so that no coordinator aborts a transaction
/// on its own. As in Kafka, a new coordinator compares its wall clock with the start time that its predecessor stored.
pub(super) const TIMEOUT_MS: i32 = 86_400_000;

/// A response, or `None` if the producer gave up.
type ResponseOrTimeout<T> = Result<Option<T>, String>;

pub(super) struct Transactor {
    number: usize,
    id: String,
    history: Rc<History>,
    /// The longest time that a transaction stays open after its last write, ms.
    linger_ms_max: u64,
    /// The number of transactions still to run.
    wanted: Cell<u64>,
    changed: Signal,
    is_busy: Cell<bool>,
    /// Whether an InitProducerId request timed out during the last initialization. The coordinator may still execute
    /// that request after the successful retry, which fences the producer.
    may_be_fenced: Cell<bool>,
    /// The highest leader epoch seen for each partition. The producer never returns to an older leader.
    epochs: [Cell<i32>; PARTITIONS as usize],
}

/// The producer's ID, epoch and sequence numbers.
#[derive(Clone)]
struct Producer {
    id: i64,
    epoch: i16,
    /// The next sequence number for each partition.
    sequences: [i32; PARTITIONS as usize],
}

impl Transactor {
    pub(super) fn new(number: usize, history: Rc<History>, linger_ms_max: u64) -> Transactor {
        let (wanted, changed, is_busy) = (Cell::new(0), Signal::new(), Cell::new(false));
        let (id, epochs) = (format!("transactor-{number}"), Default::default());
        Transactor {
            number,
            id,
            history,
            linger_ms_max,
            wanted,
            changed,
            is_busy,
            may_be_fenced: Cell::new(false),
            epochs,
        }
    }

    /// Returns whether the producer uses KIP-890: ending a transaction bumps its epoch, and partitions are added
    /// implicitly.
    fn is_new(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// Makes the producer run more transactions.
    pub(super) fn ask(&self, transactions: u64) {
        self.wanted.set(self.wanted.get() + transactions);
        self.is_busy.set(true);
        self.changed.notify();
    }

    /// Describes the remaining work, or returns `None` if the producer is done.
    pub(super) fn is_behind(&self) -> Option<String> {
        self.is_busy.get().then(|| format!("{} has {} transactions left", self.id, self.wanted.get()))
    }

    /// Runs transactions until the run ends.
    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        if let Err(error) = self.transact_all(&brokers, &mut random).await {
            brokers.fail(format!("{}: {error}", self.id));
        }
    }

    async fn transact_all(&self, brokers: &Brokers, random: &mut Random) -> Result<(), String> {
        let (mut known, mut number) = (None, 0);
        loop {
            // After giving up on a request, the producer does not know whether a transaction is open, so it
            // initializes again.
            let Some(producer) = known.take() else {
                self.may_be_fenced.set(false);
                while known.is_none() {
                    known = self.begin(brokers, random).await?;
                }
                continue;
            };
            let changed = self.changed.wait();
            if self.wanted.get() == 0 {
                known = Some(producer);
                self.is_busy.set(false);
                changed.await;
                continue;
            }
            let txn = (self.number, number);
            known = self.transact(brokers, txn, producer, random).await?;
            number += 1;
            self.wanted.set(self.wanted.get() - 1);
        }
    }

    async fn begin(&self, brokers: &Brokers, random: &mut Random) -> ResponseOrTimeout<Producer> {
        let request = init_producer_id::Request {
            transactional_id: Some(&self.id),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let told = |body: &[u8]| {
            let told = init_producer_id::Response::decode(4, &mut Reader::new(body)).ok()?;
            Some((told.error_code, (told.producer_id, told.producer_epoch)))
        };
        let began = self.coordinated(brokers, (4, &request), told, random).await?;
        Ok(began.map(|(id, epoch)| Producer { id, epoch, sequences: Default::default() }))
    }

    /// Runs one transaction. Returns the producer's state afterwards, or `None` if it must initialize again.
    async fn transact(
        &self,
        brokers: &Brokers,
        txn: Txn,
        mut producer: Producer,
        random: &mut Random,
    ) -> ResponseOrTimeout<Producer> {
        let mut added = BTreeSet::new();
        let mut is_whole = true;
        for _ in 0..random.within(1..BATCHES_MAX) {
            let partition = random.index(PARTITIONS as usize);
            if added.insert(partition) && !self.is_new() {
                is_whole &= self.add(brokers, &producer, partition as i32, random).await?.is_some();
            }
            let batch = self.batch(brokers, txn, &mut producer, partition, random);
            is_whole = is_whole && self.send(brokers, partition as i32, &batch, random).await?.is_some();
            if !is_whole {
                break;
            }
        }
        if is_whole && random.index(COMMITS_OFFSET) == 0 {
            self.history.commit_offset(txn);
            is_whole = self.commit_offset(brokers, &producer, txn.1 as i64, random).await?.is_some();
        }
        brokers.world.sleep(Duration::from_millis(random.within(0..self.linger_ms_max))).await;
        // Before KIP-890, a producer that is unsure whether any partition was added may have no transaction to end.
        if random.index(FORGETS) == 0 || !self.is_new() && !is_whole {
            self.history.end(txn, TxnOutcome::Aborted);
            return Ok(None);
        }
        let committed = is_whole && random.index(ABORTS) > 0;
        self.history.end(txn, if committed { TxnOutcome::Unsure } else { TxnOutcome::Aborted });
        let ended = self.end(brokers, &producer, committed, random).await?;
        if ended.is_some() {
            brokers.transaction_ended.notify();
        }
        if committed && ended.is_some() {
            self.history.end(txn, TxnOutcome::Committed);
            brokers.story.borrow_mut().transactions += 1;
        }
        // A batch without a response may still arrive, so the sequence numbers are unknown.
        Ok(ended.filter(|_| is_whole).map(|(id, epoch)| match self.is_new() {
            true => Producer { id, epoch, sequences: Default::default() },
            false => producer,
        }))
    }

    async fn add(
        &self,
        brokers: &Brokers,
        producer: &Producer,
        partition: i32,
        random: &mut Random,
    ) -> ResponseOrTimeout<()> {
        let topic = add_partitions_to_txn::Topic { name: TOPIC, partitions: vec![partition] };
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: &self.id,
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let told = |body: &[u8]| {
            let told = add_partitions_to_txn::Response::decode(3, &mut Reader::new(body)).ok()?;
            let topic = told.results_by_topic_v3_and_below.first()?;
            Some((topic.results_by_partition.first()?.partition_error_code, ()))
        };
        self.coordinated(brokers, (3, &request), told, random).await
    }

    fn batch(
        &self,
        brokers: &Brokers,
        txn: Txn,
        producer: &mut Producer,
        partition: usize,
        random: &mut Random,
    ) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        let sequence = &mut producer.sequences[partition];
        builder.set_producer(ProducerId(producer.id), ProducerEpoch(producer.epoch), *sequence);
        builder.set_transactional(true);
        self.history.fill(&mut builder, (txn, partition as i32), brokers.world.now().wall.0, random);
        *sequence += builder.count();
        builder.finish()
    }

    async fn send(
        &self,
        brokers: &Brokers,
        partition: i32,
        batch: &[u8],
        random: &mut Random,
    ) -> ResponseOrTimeout<()> {
        let version = if self.is_new() { 12 } else { 11 };
        let partitions = [produce::PartitionData { index: partition, records: Records::copied(batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            transactional_id: Some(&self.id),
            acks: -1,
            timeout_ms: 2_000,
            topic_data: List::of(&topics),
        };
        for _ in 0..TRIES {
            let known = &self.epochs[partition as usize];
            let leader = brokers.leader(TOPIC, partition, random).filter(|(_, epoch)| *epoch >= known.get());
            let leader = leader.map(|(leader, epoch)| {
                known.set(epoch);
                leader
            });
            let told = |body: &[u8]| {
                let told = produce::Response::decode(version, &mut Reader::new(body)).ok()?;
                let topic = told.responses.iter().next()?;
                Some((topic.partition_responses.iter().next()?.error_code, ()))
            };
            match self.ask_one(brokers, leader, (version, &request), told, random).await {
                Some((ErrorCode::None | ErrorCode::DuplicateSequenceNumber, ())) => return Ok(Some(())),
                Some((code, ())) if self.has_fenced_itself(code) => return Ok(None),
                Some((code, ())) if !code.is_retriable() => return Err(format!("Produce: {code:?}")),
                _ => self.rest(brokers, random).await,
            }
        }
        Ok(None)
    }

    async fn commit_offset(
        &self,
        brokers: &Brokers,
        producer: &Producer,
        offset: i64,
        random: &mut Random,
    ) -> ResponseOrTimeout<()> {
        if !self.is_new() {
            let request = add_offsets_to_txn::Request {
                transactional_id: &self.id,
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                group_id: GROUP,
            };
            let told = |body: &[u8]| {
                Some((add_offsets_to_txn::Response::decode(3, &mut Reader::new(body)).ok()?.error_code, ()))
            };
            if self.coordinated(brokers, (3, &request), told, random).await?.is_none() {
                return Ok(None);
            }
        }
        let version = if self.is_new() { 5 } else { 3 };
        let partition = txn_offset_commit::Partition {
            partition_index: self.number as i32,
            committed_offset: offset,
            ..Default::default()
        };
        let topic =
            txn_offset_commit::Topic { name: TOPIC, partitions: vec![partition], ..Default::default() };
        let request = txn_offset_commit::Request {
            transactional_id: &self.id,
            group_id: GROUP,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let told = |body: &[u8]| {
            let told = txn_offset_commit::Response::decode(version, &mut Reader::new(body)).ok()?;
            Some((told.topics.first()?.partitions.first()?.error_code, ()))
        };
        let place = (find_coordinator::KEY_GROUP, GROUP);
        self.coordinated_at(brokers, place, (version, &request), told, random).await
    }

    async fn end(
        &self,
        brokers: &Brokers,
        producer: &Producer,
        committed: bool,
        random: &mut Random,
    ) -> ResponseOrTimeout<(i64, i16)> {
        let version = if self.is_new() { 5 } else { 4 };
        let request = end_txn::Request {
            transactional_id: &self.id,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        let told = |body: &[u8]| {
            let told = end_txn::Response::decode(version, &mut Reader::new(body)).ok()?;
            Some((told.error_code, (told.producer_id, told.producer_epoch)))
        };
        self.coordinated(brokers, (version, &request), told, random).await
    }

    async fn coordinated<'a, M: Message<'a>, T>(
        &self,
        brokers: &Brokers,
        request: (i16, &M),
        told: impl Fn(&[u8]) -> Option<(ErrorCode, T)>,
        random: &mut Random,
    ) -> ResponseOrTimeout<T> {
        let place = (find_coordinator::KEY_TRANSACTION, self.id.as_str());
        self.coordinated_at(brokers, place, request, told, random).await
    }

    /// Sends a request to a coordinator, with a limited number of retries. A fatal error fails the run, because no
    /// other producer uses this transactional ID and transactions never time out. The exception is a producer that
    /// was fenced by its own delayed InitProducerId.
    async fn coordinated_at<'a, M: Message<'a>, T>(
        &self,
        brokers: &Brokers,
        place: (i8, &str),
        request: (i16, &M),
        told: impl Fn(&[u8]) -> Option<(ErrorCode, T)>,
        random: &mut Random,
    ) -> ResponseOrTimeout<T> {
        for _ in 0..TRIES {
            let at = coordinator(brokers, place, random).await;
            match self.ask_one(brokers, at, request, &told, random).await {
                Some((ErrorCode::None, told)) => return Ok(Some(told)),
                Some((code, _)) if self.has_fenced_itself(code) => return Ok(None),
                Some((code, _)) if !may_ask_again(code) => return Err(format!("{:?}: {code:?}", M::KEY)),
                _ => self.rest(brokers, random).await,
            }
        }
        Ok(None)
    }

    async fn ask_one<'a, M: Message<'a>, T>(
        &self,
        brokers: &Brokers,
        at: Option<usize>,
        (version, request): (i16, &M),
        told: impl Fn(&[u8]) -> Option<(ErrorCode, T)>,
        random: &mut Random,
    ) -> Option<(ErrorCode, T)> {
        let mut connection = brokers.connect(at?, random)?;
        let body = brokers.call(&mut connection, version, request).await;
        connection.close();
        if body.is_none() && M::KEY == init_producer_id::Request::KEY {
            self.may_be_fenced.set(true);
        }
        told(&body?)
    }

    fn has_fenced_itself(&self, code: ErrorCode) -> bool {
        self.may_be_fenced.get()
            && matches!(code, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch)
    }

    async fn rest(&self, brokers: &Brokers, random: &mut Random) {
        brokers.world.sleep(Duration::from_millis(random.within(1..AGAIN_MS))).await;
    }
}

fn may_ask_again(code: ErrorCode) -> bool {
    code.is_retriable() || code == ErrorCode::ConcurrentTransactions
}

/// Asks a random broker for the coordinator of a key.
pub(super) async fn coordinator(
    brokers: &Brokers,
    (key_type, key): (i8, &str),
    random: &mut Random,
) -> Option<usize> {
    const VERSION: i16 = 4;
    let mut connection = brokers.connect(random.index(brokers.count), random)?;
    let request = find_coordinator::Request { key_type, coordinator_keys: vec![key], ..Default::default() };
    let body = brokers.call(&mut connection, VERSION, &request).await?;
    connection.close();
    let response = find_coordinator::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
    let told = response.coordinators.first().filter(|told| told.error_code == ErrorCode::None)?;
    usize::try_from(told.node_id - 1).ok()
}
