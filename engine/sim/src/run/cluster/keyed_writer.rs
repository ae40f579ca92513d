//! An idempotent producer that writes values and tombstones to one partition of the keyed topic, outside any transaction.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use sim_machine::random::Random;
use wire::{ErrorCode, List, Message, Reader, Records, produce};

use super::brokers::Brokers;
use super::history::{History, Txn, TxnOutcome};
use super::ledger::Partition;
use super::producer::init;
use super::transactor::TRANSACTORS;

/// The longest pause before a request, ms. Pauses spread the records over many segments.
const PAUSE_MS_MAX: u64 = 250;

pub(super) struct KeyedWriter {
    partition: Rc<Partition>,
    history: Rc<History>,
    requested: Cell<u64>,
    acknowledged: Cell<u64>,
}

impl KeyedWriter {
    pub(super) fn new(partition: Rc<Partition>, history: Rc<History>) -> KeyedWriter {
        KeyedWriter { partition, history, requested: Cell::new(0), acknowledged: Cell::new(0) }
    }

    /// Makes the producer send `batches` more batches.
    pub(super) fn ask(&self, batches: u64) {
        self.requested.set(self.requested.get() + batches);
    }

    /// Describes the remaining work, if there is any.
    pub(super) fn is_behind(&self) -> Option<String> {
        let left = self.requested.get() - self.acknowledged.get();
        (left > 0).then(|| self.partition.told(&format!("the keyed writer has {left} batches left")))
    }

    /// Returns the ID that the history uses for the producer's first unacknowledged batch.
    pub(super) fn pending(&self) -> Txn {
        (TRANSACTORS + self.partition.index as usize, self.acknowledged.get())
    }

    /// Sends one batch at a time, and retries it until it is acknowledged.
    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        let (mut producer, mut sequence, mut in_flight) = (None, 0_i32, None);
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..PAUSE_MS_MAX))).await;
            let Some((id, epoch)) = producer else {
                producer = init(&brokers, &mut random).await;
                continue;
            };
            if self.requested == self.acknowledged {
                continue;
            }
            let batch = in_flight.get_or_insert_with(|| {
                let (mut builder, now) = (BatchBuilder::new(Codec::None), brokers.world.now().wall.0);
                builder.set_producer(id, epoch, sequence);
                self.history.fill(&mut builder, (self.pending(), self.partition.index), now, &mut random);
                self.history.end(self.pending(), TxnOutcome::Unsure);
                sequence += builder.count();
                builder.finish()
            });
            match self.send(&brokers, batch, &mut random).await {
                Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber) => {
                    self.history.end(self.pending(), TxnOutcome::Committed);
                    self.acknowledged.set(self.acknowledged.get() + 1);
                    in_flight = None;
                }
                Some(code) if !code.is_retriable() => {
                    return brokers.fail(self.partition.told(&format!("the keyed writer got {code:?}")));
                }
                _ => {}
            }
        }
    }

    async fn send(&self, brokers: &Brokers, batch: &[u8], random: &mut Random) -> Option<ErrorCode> {
        const VERSION: i16 = 9;
        let Partition { topic, index, .. } = &*self.partition;
        let (_, state) = brokers.partition(&self.partition)?;
        let partitions = [produce::PartitionData { index: *index, records: Records::copied(batch) }];
        let topics =
            [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
        let (topic_data, timeout_ms) = (List::of(&topics), random.within(1..1_000) as i32);
        let request = produce::Request { acks: -1, timeout_ms, topic_data, ..Default::default() };
        let body = brokers.request(state.leader?.0 as usize - 1, (VERSION, &request), random).await?;
        let response = produce::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        let topic = response.responses.iter().next()?;
        Some(topic.partition_responses.iter().next()?.error_code)
    }
}
