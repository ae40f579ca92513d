//! A tiered topic that receives more than a small disk holds, and a transaction that keeps it from being uploaded.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{ProducerEpoch, ProducerId};
use sim_machine::random::Random;
use wire::{
    ErrorCode, List, Message, Reader, Records, create_topics, end_txn, find_coordinator, init_producer_id,
    produce,
};

use super::plan::StallEnd;
use crate::run::cluster::admin::config;
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::ledger::Partition;
use crate::run::cluster::producer::Producer;
use crate::run::cluster::transactor::{TIMEOUT_MS, coordinator};

pub(super) const BULK: &str = "bulk";
const TRANSACTIONAL_ID: &str = "stalled";

/// The numbers of the two producers in the ledger. The first one selects idempotence.
const FLOODER: usize = 0;
const TRANSACTOR: usize = 1;

/// The exclusive upper bound on a value's size. It is also the mean size of a batch.
const VALUE_BYTES: u64 = 32 << 10;

/// The producer gets this many batches whenever it is idle.
const BURST_BATCHES: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(in crate::run::cluster) struct BulkLoad {
    brokers: Rc<Brokers>,
    pub(in crate::run::cluster) producer: Rc<Producer>,
    /// The number of bytes that fill any broker's disk.
    disk_bytes: u64,
    is_stalled: Cell<bool>,
}

impl BulkLoad {
    pub(super) fn new(brokers: Rc<Brokers>, partition: Rc<Partition>, disk_bytes: u64) -> BulkLoad {
        let producer = Rc::new(Producer::new(FLOODER, partition, 0).with_value_bytes(VALUE_BYTES));
        BulkLoad { brokers, producer, disk_bytes, is_stalled: Cell::new(false) }
    }

    /// The topic keeps these settings until the cluster has recovered. The size limit also applies after a clock jump.
    pub(super) fn topic(replication_factor: i16) -> create_topics::Topic<'static> {
        let configs = vec![
            config("remote.storage.enable", "true"),
            config("local.retention.ms", "1000"),
            config("local.retention.bytes", "131072"),
        ];
        create_topics::Topic {
            name: BULK,
            num_partitions: 1,
            replication_factor,
            configs,
            ..Default::default()
        }
    }

    /// Describes the remaining work, if there is any.
    pub(super) fn is_behind(&self) -> Option<String> {
        let stalled = self.is_stalled.get().then(|| "the stalled transaction has not ended".to_owned());
        stalled.or_else(|| self.producer.is_behind())
    }

    /// Opens a transaction, and has the other producer write until the disks are full. The transaction ends after `time`.
    pub(super) async fn stall(&self, time: Duration, end: StallEnd, random: &mut Random) {
        let (brokers, world) = (&*self.brokers, &self.brokers.world);
        self.is_stalled.set(true);
        let timeout_ms = if end == StallEnd::Timeout { time.as_millis() as i32 } else { TIMEOUT_MS };
        let producer = loop {
            let producer = self.init(timeout_ms, random).await;
            if self.open(producer, random).await == Some(ErrorCode::None) {
                break producer;
            }
        };
        brokers.trace(|| "a transaction stalls".to_owned());
        let (deadline, mut bursts) =
            (world.now().mono.after(time), 0..self.disk_bytes / VALUE_BYTES / BURST_BATCHES);
        while world.now().mono < deadline {
            if self.producer.is_behind().is_none() && bursts.next().is_some() {
                self.producer.ask(BURST_BATCHES);
            }
            world.sleep(POLL_INTERVAL).await;
        }
        brokers.story.borrow_mut().stalls_on_full_disks += u64::from(brokers.has_full_disk());
        brokers.trace(|| format!("the stalled transaction ends: {end:?}"));
        if matches!(end, StallEnd::Commit | StallEnd::Abort) {
            let request = end_txn::Request {
                transactional_id: TRANSACTIONAL_ID,
                producer_id: producer.0,
                producer_epoch: producer.1,
                committed: end == StallEnd::Commit,
            };
            self.ask_coordinator((5, &request), random).await;
        }
        if end != StallEnd::Timeout {
            // This aborts the transaction if it is still open, and succeeds once its markers are written.
            self.init(timeout_ms, random).await;
        }
        self.is_stalled.set(false);
    }

    /// Repeats InitProducerId until it succeeds.
    async fn init(&self, transaction_timeout_ms: i32, random: &mut Random) -> (i64, i16) {
        const VERSION: i16 = 4;
        let transactional_id = Some(TRANSACTIONAL_ID);
        let request =
            init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        loop {
            self.brokers.world.sleep(2 * POLL_INTERVAL).await;
            if let Some(body) = self.ask_coordinator((VERSION, &request), random).await
                && let Ok(response) = init_producer_id::Response::decode(VERSION, &mut Reader::new(&body))
                && response.error_code == ErrorCode::None
            {
                return (response.producer_id, response.producer_epoch);
            }
        }
    }

    /// Makes one attempt to write the transaction's only batch.
    async fn open(&self, (id, epoch): (i64, i16), random: &mut Random) -> Option<ErrorCode> {
        const VERSION: i16 = 12;
        let (leader, _) = self.brokers.leader(BULK, 0, random)?;
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(id), ProducerEpoch(epoch), 0);
        builder.set_transactional(true);
        builder.push(self.brokers.world.now().wall.0, None, Some(TRANSACTIONAL_ID.as_bytes()), &[]);
        let batch = builder.finish();
        self.producer.partition.ledger.borrow_mut().send(&batch, TRANSACTOR, 0, false);
        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: BULK, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            transactional_id: Some(TRANSACTIONAL_ID),
            acks: -1,
            timeout_ms: 2_000,
            topic_data: List::of(&topics),
        };
        let body = self.brokers.request(leader, (VERSION, &request), random).await?;
        let response = produce::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        let topic = response.responses.iter().next()?;
        Some(topic.partition_responses.iter().next()?.error_code)
    }

    async fn ask_coordinator<'a, M: Message<'a>>(
        &self,
        request: (i16, &M),
        random: &mut Random,
    ) -> Option<Vec<u8>> {
        let key = (find_coordinator::KEY_TRANSACTION, TRANSACTIONAL_ID);
        let broker = coordinator(&self.brokers, key, random).await?;
        self.brokers.request(broker, request, random).await
    }
}
