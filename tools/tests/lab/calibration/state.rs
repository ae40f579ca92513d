//! The state of the scripted brokers: how each behaves, what it leads, and what it has counted.

use std::collections::HashMap;
use std::time::Duration;

use base::record::BatchHeader;
use rustix::process::Pid;
use wire::ErrorCode;

/// The number of brokers, whose IDs start at 0. Each topic has the same number of partitions, and broker N initially
/// leads partition N.
pub(super) const BROKERS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Health {
    #[default]
    Up,
    /// The broker accepts connections but does not respond, like a paused process.
    Stalled,
    /// Closes its connections instead of responding.
    Dead,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Broker {
    pub(super) health: Health,
    /// The time that a Produce request takes. As in Kafka, a connection's requests are handled one at a time.
    pub(super) delay: Duration,
    /// The throttle time in each Produce response. The broker mutes the connection for this long after responding
    /// (KIP-219).
    pub(super) throttle: Duration,
    /// Limits each Fetch response to one batch, and delays it by this time.
    pub(super) fetch_delay: Option<Duration>,
    /// Acknowledges batches without storing them.
    pub(super) loses_records: bool,
    /// Accepted records, without duplicates.
    pub(super) records: u64,
    /// The number of accepted records that were not stored.
    pub(super) lost: u64,
    /// Batches that were sent again after the cluster had accepted them.
    pub(super) duplicates: u64,
}

/// A topic ID, a partition and a producer ID.
type ProducerKey = (u128, i32, i64);

#[derive(Debug, Default)]
struct ProducerState {
    next_sequence: i32,
    offset_by_sequence: HashMap<i32, i64>,
}

#[derive(Debug)]
pub(super) struct ClusterState {
    pub(super) brokers: [Broker; BROKERS],
    /// The leader of each partition, which is the same in every topic.
    pub(super) leaders: [Option<usize>; BROKERS],
    /// The process of `ringlog bench`, which a script may pause.
    pub(super) generator: Option<Pid>,
    producers: HashMap<ProducerKey, ProducerState>,
}

impl ClusterState {
    pub(super) fn new() -> ClusterState {
        ClusterState {
            brokers: Default::default(),
            leaders: std::array::from_fn(Some),
            generator: None,
            producers: HashMap::new(),
        }
    }

    pub(super) fn records(&self) -> [u64; BROKERS] {
        self.brokers.map(|broker| broker.records)
    }

    pub(super) fn leads(&self, broker: usize, partition: i32) -> bool {
        self.leaders[partition as usize] == Some(broker)
    }

    /// Checks leadership and the idempotent producer's sequence number, and then appends the batch by calling
    /// `store`. Returns the batch's base offset.
    pub(super) fn append(
        &mut self,
        broker: usize,
        (topic, partition): (u128, i32),
        batch: &BatchHeader,
        store: impl FnOnce() -> i64,
    ) -> Result<i64, ErrorCode> {
        if !self.leads(broker, partition) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let broker = &mut self.brokers[broker];
        let producer = self.producers.entry((topic, partition, batch.producer_id())).or_default();
        if let Some(offset) = producer.offset_by_sequence.get(&batch.base_sequence()) {
            broker.duplicates += 1;
            return Ok(*offset);
        }
        if batch.base_sequence() != producer.next_sequence {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        let offset = if broker.loses_records {
            broker.lost += batch.record_count() as u64;
            0
        } else {
            store()
        };
        producer.offset_by_sequence.insert(batch.base_sequence(), offset);
        producer.next_sequence += batch.record_count();
        broker.records += batch.record_count() as u64;
        Ok(offset)
    }
}
