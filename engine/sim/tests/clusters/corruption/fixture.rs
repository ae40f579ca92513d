//! A cluster with the one-partition topic `orders`, and the clients that the corruption tests need.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, FileName, Runtime};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{Offset, PartitionKey, ProducerEpoch, ProducerId};
use engine::node::Core;
use sim::node::Connection;
use sim_machine::runtime::SimRuntime;
use wire::create_topics::{Topic, TopicConfig};
use wire::{
    ErrorCode, List, Message, Reader, Records, elect_leaders, end_txn, find_coordinator, init_producer_id,
    offset_commit, offset_fetch, produce,
};

use crate::cluster::{BROKERS, Cluster};

pub(super) const TOPIC: &str = "orders";
pub(super) const STEP: Duration = Duration::from_millis(250);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer's id and epoch.
type Producer = (i64, i16);

/// Starts the test cluster. The background checksum scan is disabled, so that reads are the first to find corruption.
pub(super) fn cluster(replication_factor: i16, cleanup_policy: &'static str) -> Cluster {
    let settings = [
        ("log.scrub.io.max.bytes.per.second", "0"),
        ("log.cleaner.backoff.ms", "500"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &settings);
    let configs =
        [("cleanup.policy", cleanup_policy), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    let configs = configs.map(|(name, value)| TopicConfig { name, value: Some(value) }).to_vec();
    let topic = Topic { name: TOPIC, num_partitions: 1, replication_factor, configs, ..Default::default() };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    cluster.universe.pass(STEP);
    cluster
}

/// Repeats `attempt` until it returns a value, for up to a minute of simulated time.
#[track_caller]
pub(super) fn eventually<T>(cluster: &Cluster, what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    for _ in 0..240 {
        if let Some(result) = attempt() {
            return result;
        }
        cluster.universe.pass(STEP);
    }
    panic!("timed out: {what}");
}

/// Sends a request to one running broker after another until it succeeds.
#[track_caller]
fn request<T: 'static>(
    cluster: &Cluster,
    send: impl AsyncFnOnce(&mut Connection) -> Option<T> + Clone + 'static,
) -> T {
    let running = || (0..BROKERS).filter(|&machine| cluster.nodes[machine].is_some());
    // An isolated broker may not respond.
    let ask = |machine| {
        let (runtime, send) =
            (SimRuntime::new(cluster.universe.machine(machine).clone(), true), send.clone());
        cluster.ask(machine, async move |connection| {
            runtime.run_with_timeout(REQUEST_TIMEOUT, send(connection)).await?
        })
    };
    eventually(cluster, "request", || running().find_map(ask))
}

/// The core of a broker that hosts a topic's partition.
pub(super) fn replica(
    cluster: &Cluster,
    machine: usize,
    topic: &str,
) -> (Rc<Core<SimRuntime>>, PartitionKey) {
    let cores = &cluster.nodes[machine].as_ref().unwrap().cores;
    let key = PartitionKey { topic: cores[0].catalog().image().topic(topic).unwrap().id, index: 0 };
    (cores.iter().find(|core| core.shard.replica_log().replica_offsets(key).is_some()).unwrap().clone(), key)
}

pub(super) fn stop(cluster: &mut Cluster, machine: usize) {
    let node = cluster.nodes[machine].take().unwrap();
    cluster.universe.run_until(machine, async move { node.stop().await.unwrap() });
    cluster.universe.crash(machine);
}

/// Flips a bit in the last occurrence of `text` in a broker's segments.
pub(super) fn flip_bit(cluster: &Cluster, machine: usize, text: &str) {
    let world = cluster.universe.machine(machine);
    let find = |bytes: &[u8]| bytes.windows(text.len()).rposition(|window| window == text.as_bytes());
    let mut segments = world.files(|name| name.ends_with(".log")).into_iter().rev();
    let (name, position) = segments.find_map(|(name, bytes)| Some((name, find(&bytes)?))).unwrap();
    world.edit_file(&name, |bytes| bytes[position] ^= 4);
}

/// Simulates an interrupted compaction on a stopped broker: renames `segment` as compaction would, and leaves a
/// corrupt swap file.
pub(super) fn interrupt_swap(cluster: &Cluster, machine: usize, swap: &FileName, segment: &str) {
    let (disk, swap) = (cluster.universe.machine(machine).disk(sim::node::POOL_BYTES), swap.clone());
    let (from, to) = (FileName::new(segment.to_owned()), FileName::new(format!("{segment}.deleted")));
    cluster.universe.run_until(machine, async move {
        disk.replace(&swap, vec![0xEE; 64]).await.unwrap();
        disk.rename(&from, &to).await.unwrap();
        disk.sync_dir(&to.parent().unwrap()).await.unwrap();
    });
}

pub(super) fn elect_preferred(cluster: &Cluster, topic: &'static str, preferred: usize) {
    eventually(cluster, "preferred election", || {
        cluster.ask(preferred, async move |connection| {
            let topic_partitions = Some(vec![elect_leaders::Topic { topic, partitions: vec![0] }]);
            connection
                .call(2, &elect_leaders::Request { topic_partitions, ..Default::default() })
                .await
                .unwrap();
        });
        (cluster.leader(topic) == Some(preferred)).then_some(())
    });
}

pub(super) fn await_isr(cluster: &Cluster, size: usize) {
    eventually(cluster, "full ISR", || cluster.leader(TOPIC).filter(|_| cluster.in_sync(TOPIC) == size));
}

/// Writes a batch of one record that is larger than a block, and returns its offset.
pub(super) fn write(cluster: &Cluster, key: &str, transaction: Option<Producer>) -> i64 {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some((id, epoch)) = transaction {
        builder.set_producer(ProducerId(id), ProducerEpoch(epoch), 0);
        builder.set_transactional(true);
    }
    builder.push(cluster.universe.machine(0).now().wall.0, Some(key.as_bytes()), Some(&[7; 5_000]), &[]);
    let batch = builder.finish();
    request(cluster, async move |connection| {
        let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name: TOPIC, partition_data: List::of(&partitions), ..Default::default() }];
        let (transactional_id, topic_data) = (transaction.map(|_| "writer"), List::of(&topics));
        let request = produce::Request { transactional_id, acks: -1, timeout_ms: 30_000, topic_data };
        let body = connection.call(12, &request).await.unwrap();
        let response = produce::Response::decode(12, &mut Reader::new(&body)).unwrap();
        let result = response.responses.iter().next()?.partition_responses.iter().next()?;
        (result.error_code == ErrorCode::None).then_some(result.base_offset)
    })
}

/// Sends FindCoordinator, which creates the coordinator's internal topic if it does not exist.
fn find_coordinator(cluster: &Cluster, key_type: i8) {
    cluster.ask(0, async move |connection| {
        let request =
            find_coordinator::Request { key_type, coordinator_keys: vec!["any"], ..Default::default() };
        connection.call(4, &request).await.unwrap();
    });
}

pub(super) fn init_producer(cluster: &Cluster, transactional_id: &str) -> Producer {
    find_coordinator(cluster, 1);
    let id = transactional_id.to_owned();
    request(cluster, async move |connection| {
        let request = init_producer_id::Request {
            transactional_id: Some(&id),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let body = connection.call(4, &request).await.unwrap();
        let response = init_producer_id::Response::decode(4, &mut Reader::new(&body)).unwrap();
        (response.error_code == ErrorCode::None).then_some((response.producer_id, response.producer_epoch))
    })
}

/// Writes a transaction of one record, and returns the record's offset.
pub(super) fn transact(cluster: &Cluster, key: &str, committed: bool) -> i64 {
    let (producer_id, producer_epoch) = init_producer(cluster, "writer");
    let offset = write(cluster, key, Some((producer_id, producer_epoch)));
    request(cluster, async move |connection| {
        let request = end_txn::Request { transactional_id: "writer", producer_id, producer_epoch, committed };
        let body = connection.call(5, &request).await.unwrap();
        let response = end_txn::Response::decode(5, &mut Reader::new(&body)).unwrap();
        (response.error_code == ErrorCode::None).then_some(offset)
    })
}

pub(super) fn commit_offset(cluster: &Cluster, group: &str, committed_offset: i64) {
    find_coordinator(cluster, 0);
    let group = group.to_owned();
    request(cluster, async move |connection| {
        let partitions = vec![offset_commit::Partition { committed_offset, ..Default::default() }];
        let topics = vec![offset_commit::Topic { name: TOPIC, partitions, ..Default::default() }];
        let request = offset_commit::Request {
            group_id: &group,
            generation_id_or_member_epoch: -1,
            topics,
            ..Default::default()
        };
        let body = connection.call(8, &request).await.unwrap();
        let response = offset_commit::Response::decode(8, &mut Reader::new(&body)).unwrap();
        (response.topics[0].partitions[0].error_code == ErrorCode::None).then_some(())
    });
}

async fn fetch_offset(connection: &mut Connection, group_id: &'static str) -> Option<i64> {
    let topics = Some(vec![offset_fetch::Topic { name: TOPIC, partition_indexes: vec![0] }]);
    let request = offset_fetch::Request { group_id, topics, ..Default::default() };
    let body = connection.call(7, &request).await.unwrap();

    let response = offset_fetch::Response::decode(7, &mut Reader::new(&body)).unwrap();
    (response.error_code == ErrorCode::None).then(|| response.topics[0].partitions[0].committed_offset)
}

pub(super) fn committed_offset(cluster: &Cluster, group_id: &'static str) -> i64 {
    request(cluster, async move |connection| fetch_offset(connection, group_id).await)
}

/// The group's committed offset, if a running broker reports one right now.
pub(super) fn try_committed_offset(cluster: &Cluster, group_id: &'static str) -> Option<i64> {
    let ask =
        |machine| cluster.ask(machine, async move |connection| fetch_offset(connection, group_id).await);
    (0..BROKERS).filter(|&machine| cluster.nodes[machine].is_some()).find_map(ask)
}

/// The offsets that a `read_committed` consumer gets from one replica, or `None` if a read fails or the replica lags.
pub(super) fn read_replica(
    cluster: &Cluster,
    machine: usize,
    offsets: std::ops::RangeInclusive<i64>,
) -> Option<Vec<i64>> {
    let (core, key) = replica(cluster, machine, TOPIC);
    cluster.universe.run_until(machine, async move {
        let (mut visible, mut next) = (Vec::new(), Offset(*offsets.start()));
        while offsets.contains(&next.0) {
            let fetched = core.shard.read_committed(key, next, 0, true).await.ok()?;
            let aborted: BTreeSet<Offset> =
                fetched.aborted.iter().map(|transaction| transaction.first).collect();
            let mut batch = Vec::new();
            fetched.slices.iter().for_each(|slice| batch.extend_from_slice(slice));
            let header = BatchHeader::peek(&batch)?;
            let has_data = header.record_count() > 0 && !header.attributes().is_control();
            if has_data && !aborted.contains(&header.base_offset()) {
                visible.push(header.base_offset().0);
            }
            next = fetched.next;
        }
        Some(visible)
    })
}
