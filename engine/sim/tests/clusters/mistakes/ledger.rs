//! Writes records, and compares the replicas with the records that were acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::PartitionKey;
use base::record::{BatchBuilder, BatchHeader, Codec, Records as Walk, payload};
use coordinator::txn::ProducerIdAndEpoch;
use metadata::PartitionState;
use sim::node::Connection;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, List, Message, Reader, Records, fetch, produce};

use super::deployment::Deployment;
use crate::cluster::id;
use crate::txn_client::{TRANSACTIONAL_ID, marker_errors, markers, transactional};

/// The test topics, with one partition each. `replicated` is on all brokers, and the other two are only on the first
/// broker.
pub(super) const TOPICS: [&str; 3] = ["durable", "relaxed", "replicated"];

/// The record size. It exceeds a disk block, so that every record reaches its segment file.
const RECORD_BYTES: usize = 5_000;

/// The settings of the topics in a tiered deployment. The newest one or two segments stay on the disk.
const TIERED: [(&str, &str); 2] = [("remote.storage.enable", "true"), ("local.retention.bytes", "10000")];

/// How long a fetch waits for the broker to load records from the bucket.
const LOADED_WITHIN_MS: i32 = 500;

const FIRST_RESPONSES_WITHIN: Duration = Duration::from_millis(20);

/// The key of each record by offset.
pub(super) type Log = BTreeMap<i64, String>;

#[derive(Clone, Default)]
pub(super) struct Ledger {
    pub(super) acknowledged: BTreeMap<&'static str, Log>,
    rounds: i64,
}

impl Ledger {
    /// Tries to produce one record to each topic. Returns whether all were acknowledged, or an error if an offset was
    /// reused.
    pub(super) fn write(&mut self, deployment: &Deployment) -> Result<bool, String> {
        self.rounds += 1;
        let mut is_complete = true;
        for topic in TOPICS {
            let (key, mut batch) = (format!("{topic} {}", self.rounds), BatchBuilder::new(Codec::None));
            batch.push(1_000, Some(key.as_bytes()), Some(&[7; RECORD_BYTES]), &[]);
            let log = self.acknowledged.entry(topic).or_default();
            match deployment.produce(topic, batch.finish()) {
                Some(offset) if log.range(offset..).next().is_some() => {
                    return Err(format!("offset {offset} of {topic} was assigned twice"));
                }
                Some(offset) => drop(log.insert(offset, key)),
                None => is_complete = false,
            }
        }
        Ok(is_complete)
    }

    /// Returns the topics that are offline or under-replicated, or an error if a leader or an ISR member lacks records.
    pub(super) fn check(&self, deployment: &Deployment) -> Result<Vec<&'static str>, String> {
        // A leader that was elected just now learns its high watermark from its followers' first responses.
        deployment.cluster.universe.pass(FIRST_RESPONSES_WITHIN);

        let mut degraded = Vec::new();
        for (&topic, expected) in &self.acknowledged {
            let mut is_served = deployment.is_replicated(topic);
            let state = deployment.state(topic).filter(|state| state.leader.is_some());
            for node in state.iter().flat_map(|state| &state.isr) {
                let Some((log, end)) = deployment.consume(node.0 as usize - 1, topic) else {
                    is_served = false;
                    continue;
                };
                // Check a follower only up to its own high watermark, which lags behind the leader's.
                let is_leader = state.as_ref().is_some_and(|state| state.leader == Some(*node));
                let mut due = expected.range(..if is_leader { i64::MAX } else { end });
                if let Some((offset, _)) = due.find(|(offset, key)| log.get(offset) != Some(key)) {
                    return Err(format!("broker {} serves {topic} without offset {offset}", node.0));
                }
                if log.values().any(|key| !key.starts_with(topic)) {
                    return Err(format!("broker {} serves aborted or foreign records in {topic}", node.0));
                }
            }
            degraded.extend((!is_served).then_some(topic));
        }
        Ok(degraded)
    }
}

impl Deployment {
    pub(super) fn create_topics(&self) {
        let brokers = self.layout.machines_with("broker");
        for name in TOPICS {
            let replicas = if name == "replicated" { brokers.len() } else { 1 };
            let broker_ids = brokers[..replicas].iter().copied().map(id).collect();
            let mut configs = Vec::new();
            configs.extend(
                (name == "relaxed").then_some(TopicConfig { name: "flush.messages", value: Some("1000") }),
            );
            let tiered = TIERED.into_iter().filter(|_| self.layout.is_tiered);
            configs.extend(tiered.map(|(name, value)| TopicConfig { name, value: Some(value) }));
            let assignments = vec![ReplicaAssignment { partition_index: 0, broker_ids }];
            let topic = Topic { name, num_partitions: -1, replication_factor: -1, assignments, configs };
            assert_eq!(self.cluster.create_as(brokers[0], topic), ErrorCode::None);
        }
    }

    /// Adds an aborted transaction, which gives the topic a transaction index and producer snapshots.
    pub(super) fn abort_transaction(&self, topic: &'static str, producer: i64) {
        let producer = ProducerIdAndEpoch { id: producer, epoch: 0 };
        assert!(self.produce(topic, transactional(producer, "aborted")).is_some());
        let response = self.cluster.ask(self.leader(topic).expect("a leader"), async move |connection| {
            connection.call(1, &markers(producer, false, &[topic])).await.expect("a response")
        });
        assert_eq!(marker_errors(&response), [ErrorCode::None]);
    }

    /// The partition as the last running broker knows it.
    fn state(&self, topic: &str) -> Option<PartitionState> {
        let node =
            self.layout.machines_with("broker").iter().rev().find_map(|m| self.cluster.nodes[*m].as_ref())?;
        let catalog = node.cores[0].catalog();
        Some(catalog.image().topic(topic)?.partitions[0].clone())
    }

    fn leader(&self, topic: &str) -> Option<usize> {
        Some(self.state(topic)?.leader?.0 as usize - 1)
            .filter(|machine| self.cluster.nodes[*machine].is_some())
    }

    fn is_replicated(&self, topic: &str) -> bool {
        self.leader(topic).and(self.state(topic)).is_some_and(|state| state.isr.len() == state.replicas.len())
    }

    /// Whether the elected leader has taken up its role. It may apply the election later than the broker that
    /// [`Self::state`] asks, and until then it is a follower that rejects writes and may hide its records.
    fn has_active_leader(&self, topic: &str) -> bool {
        let Some(state) = self.state(topic) else { return false };
        let Some(machine) = self.leader(topic) else { return false };
        let Some(node) = self.cluster.nodes[machine].as_ref() else { return false };
        let catalog = node.cores[0].catalog();
        let Some(known) = catalog.image().topic(topic) else { return false };
        let key = PartitionKey { topic: known.id, index: 0 };
        node.cores.iter().all(|core| !core.shard.replica_log().follows(key, state.leader_epoch))
    }

    pub(super) fn is_healthy(&self) -> bool {
        TOPICS.iter().all(|topic| self.is_replicated(topic) && self.has_active_leader(topic))
    }

    fn produce(&self, name: &'static str, batch: Vec<u8>) -> Option<i64> {
        self.cluster.ask(self.leader(name)?, async move |connection| {
            let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
            let topics =
                [produce::TopicData { name, partition_data: List::of(&partitions), ..Default::default() }];
            let transactional_id =
                BatchHeader::peek(&batch)?.attributes().is_transactional().then_some(TRANSACTIONAL_ID);
            let request = produce::Request {
                transactional_id,
                acks: -1,
                timeout_ms: 1_000,
                topic_data: List::of(&topics),
            };
            let body = connection.call(9, &request).await.ok()?;
            let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("it parses");
            let partition = response.responses.iter().next()?.partition_responses.iter().next()?;
            (partition.error_code == ErrorCode::None).then_some(partition.base_offset)
        })
    }

    /// The committed records of one replica and the offset after them, or `None` if a fetch fails.
    pub(super) fn consume(&self, machine: usize, topic: &'static str) -> Option<(Log, i64)> {
        self.cluster.nodes[machine].as_ref()?;
        let max_wait_ms = if self.layout.is_tiered { LOADED_WITHIN_MS } else { 0 };
        self.cluster.ask(machine, async move |connection| {
            let (mut log, mut offset) = (Log::new(), 0);
            loop {
                match fetch_committed(connection, topic, (offset, max_wait_ms), &mut log).await? {
                    next if next == offset => return Some((log, offset)),
                    next => offset = next,
                }
            }
        })
    }
}

/// Adds the records of one fetch to `log`, and returns the next offset.
async fn fetch_committed(
    connection: &mut Connection,
    topic: &str,
    (offset, max_wait_ms): (i64, i32),
    log: &mut Log,
) -> Option<i64> {
    let partitions =
        [fetch::Partition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = [fetch::Topic { topic, partitions: List::of(&partitions), ..Default::default() }];
    let request = fetch::Request {
        max_wait_ms,
        min_bytes: i32::from(max_wait_ms > 0),
        max_bytes: 1 << 20,
        isolation_level: 1,
        topics: List::of(&topics),
        ..Default::default()
    };
    let body = connection.call(12, &request).await.ok()?;
    let response = fetch::Response::decode(12, &mut Reader::new(&body)).expect("it parses");
    let partition = response.responses.iter().next()?.partitions.iter().next()?;
    match partition.error_code {
        ErrorCode::None => {}
        // If the first records of the log were lost, skip them without an error, like a consumer that resets its
        // offset.
        ErrorCode::OffsetOutOfRange if offset < 100 => return Some(offset + 1),
        _ => return None,
    }
    // Each producer writes only one transaction, so the producer ID is enough to identify aborted records.
    let aborted: BTreeSet<i64> =
        partition.aborted_transactions.iter().flat_map(|list| list.iter()).map(|t| t.producer_id).collect();
    let (mut rest, mut next) = (partition.records.as_bytes().unwrap_or_default(), offset);
    while let Some(header) = BatchHeader::peek(rest) {
        let (batch, after) = rest.split_at(header.total_bytes().expect("a whole batch"));
        if !header.attributes().is_control() && !aborted.contains(&header.producer_id()) {
            for record in Walk::of(header, &payload(batch, 1 << 20).expect("a valid batch")) {
                let record = record.expect("a valid record");
                log.insert(
                    record.offset.0,
                    String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned(),
                );
            }
        }
        (rest, next) = (after, header.next_offset().0);
    }
    Some(next)
}
