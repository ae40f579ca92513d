//! Clusters with a bucket, and a client that reads across the tiers. Every request addresses partition 0 of a topic.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker, HEADER_BYTES, Records as Walk};
use base::{PartitionKey, ProducerEpoch, ProducerId};
use coordinator::txn::ProducerIdAndEpoch;
use engine::node::TieringStatus;
use metadata::{Image, RemoteLog};
use sim::bucket::SimBucket;
use wire::describe_configs::RESOURCE_TOPIC;
use wire::{ErrorCode, List, fetch, incremental_alter_configs as alter, list_offsets};

use crate::cluster::{Cluster, WHOLE};
use crate::share_client::{call, decode};
use crate::txn_client::{NO_VERIFICATION, create, marker_errors, markers, send};

pub(crate) const TOPIC: &str = "history";

/// `tiering.delete_delay_ms` in [`sim::bucket::BUCKET_SETTINGS`].
pub(crate) const DELETE_DELAY: Duration = Duration::from_secs(4);

/// Enough time for any upload or deletion that is due. Tests wait this long to show that none happens.
pub(crate) const QUIET: Duration = DELETE_DELAY.saturating_mul(4);

/// Topic settings with which only [`roll`] closes a segment, and only the active segment stays on the disk.
pub(crate) const KEEP_ACTIVE_SEGMENT: [(&str, &str); 3] =
    [("segment.bytes", "1048576"), ("local.retention.ms", "-1"), ("local.retention.bytes", "1")];

/// The size of an ordinary record's value.
pub(crate) const RECORD_BYTES: usize = 2_000;

/// The size of a value of which only one fits in a segment of the minimum size.
pub(crate) const LARGE_RECORD_BYTES: usize = 600_000;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLLS_MAX: usize = 600;
const EMPTY_FETCHES_MAX: usize = 40;

/// A record's offset, and its value without the padding.
pub(crate) type Record = (i64, String);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Isolation {
    Uncommitted,
    Committed,
}

/// Starts a cluster whose brokers share a bucket. The first `founders` machines are the initial voters.
pub(crate) fn start(
    seed: u64,
    (founders, machines): (usize, usize),
    settings: &[(&'static str, &'static str)],
) -> (Cluster, SimBucket) {
    let common = [NO_VERIFICATION, ("log.retention.check.interval.ms", "500")];
    let cluster = Cluster::with_bucket(seed, (founders, machines), &[&common, settings].concat());
    cluster.universe.pass(Duration::from_secs(1));
    let bucket = cluster.bucket();
    (cluster, bucket)
}

/// Starts `brokers` brokers, and creates the tiered topic [`TOPIC`] on all of them. Machine 0 is its leader.
pub(crate) fn start_with_topic(
    brokers: usize,
    configs: &[(&'static str, &'static str)],
) -> (Cluster, SimBucket) {
    let (cluster, bucket) = start(1, (brokers, brokers), &[]);
    create_tiered(&cluster, TOPIC, &Vec::from_iter(0..brokers), configs);
    (cluster, bucket)
}

/// Creates a tiered topic. Unless `configs` say otherwise, it keeps its records forever, and on the disk for a second.
pub(crate) fn create_tiered(
    cluster: &Cluster,
    name: &'static str,
    machines: &[usize],
    configs: &[(&'static str, &'static str)],
) {
    let defaults =
        [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("retention.ms", "-1")];
    let defaults = defaults.into_iter().filter(|(name, _)| configs.iter().all(|(given, _)| given != name));
    create(cluster, name, machines, &Vec::from_iter(defaults.chain(configs.iter().copied())));
}

/// Kills and restarts every broker, which also empties their caches.
pub(crate) fn restart_all(cluster: &mut Cluster) {
    (0..cluster.nodes.len()).for_each(|machine| cluster.kill(machine));
    cluster.start_all();
    cluster.universe.pass(WHOLE);
}

/// Advances the virtual time until `holds` returns true, for at most a minute.
#[track_caller]
pub(crate) fn wait_for(cluster: &Cluster, goal: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..POLLS_MAX {
        if holds() {
            return;
        }
        cluster.universe.pass(POLL_INTERVAL);
    }
    panic!("timed out waiting for {goal}");
}

pub(crate) fn leader(cluster: &Cluster, name: &'static str) -> usize {
    cluster.leader(name).expect("the partition has a leader")
}

pub(crate) fn wall_ms(cluster: &Cluster) -> i64 {
    cluster.universe.machine(0).now().wall.0
}

/// Produces a batch of one record with `acks=all`. `transaction` is a producer ID and the batch's sequence number.
pub(crate) fn produce_one(
    cluster: &Cluster,
    name: &'static str,
    (timestamp, bytes): (i64, usize),
    transaction: Option<(i64, i32)>,
) -> Record {
    let text = format!("{name} at {:?}", cluster.universe.now());
    let mut value = text.clone().into_bytes();
    value.resize(bytes, b' ');
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some((producer, sequence)) = transaction {
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
        builder.set_transactional(true);
    }
    builder.push(timestamp, None, Some(&value), &[]);
    let offset = log_end(cluster, name);
    assert_eq!(send(cluster, name, 9, vec![builder.finish()]), [ErrorCode::None], "offset {offset}");
    (offset, text)
}

/// Produces `count` ordinary records with the current time, each in its own batch.
pub(crate) fn produce(cluster: &Cluster, name: &'static str, count: usize) -> Vec<Record> {
    (0..count).map(|_| produce_one(cluster, name, (wall_ms(cluster), RECORD_BYTES), None)).collect()
}

/// Produces records and waits until they are only in the bucket.
pub(crate) fn produce_tiered(cluster: &Cluster, name: &'static str, count: usize) -> Vec<Record> {
    let records = produce(cluster, name, count);
    wait_until_tiered(cluster, name);
    records
}

/// Produces two large records. With the minimum `segment.bytes`, the second one starts a new segment.
pub(crate) fn roll(cluster: &Cluster, name: &'static str) -> Vec<Record> {
    (0..2).map(|_| produce_one(cluster, name, (wall_ms(cluster), LARGE_RECORD_BYTES), None)).collect()
}

/// Writes the marker that ends a producer's transaction.
pub(crate) fn end_transaction(cluster: &Cluster, name: &'static str, producer: i64, committed: bool) {
    let request = markers(ProducerIdAndEpoch { id: producer, epoch: 0 }, committed, &[name]);
    assert_eq!(marker_errors(&call(cluster, leader(cluster, name), 1, &request)), [ErrorCode::None]);
}

/// The newest metadata of the running brokers.
pub(crate) fn image(cluster: &Cluster) -> Image {
    let images = cluster.nodes.iter().flatten().map(|node| node.cores[0].catalog().image().clone());
    images.max_by_key(|image| image.position().index).expect("a broker is running")
}

pub(crate) fn remote_log(cluster: &Cluster, name: &str) -> Option<RemoteLog> {
    let image = image(cluster);
    image.remote().log(PartitionKey { topic: image.topic(name)?.id, index: 0 }).copied()
}

/// The first offset that has not been uploaded, or 0 before the first upload.
pub(crate) fn remote_end(cluster: &Cluster, name: &str) -> i64 {
    remote_log(cluster, name).map_or(0, |log| log.end().0)
}

pub(crate) fn local_start(cluster: &Cluster, machine: usize, name: &'static str) -> i64 {
    cluster.ends_on(machine, name).expect("the broker has a replica").log_start.0
}

pub(crate) fn log_end(cluster: &Cluster, name: &'static str) -> i64 {
    cluster.ends_on(leader(cluster, name), name).expect("the leader has a replica").log_end.0
}

/// Waits until the records below `offset` are in the bucket and on no running broker's disk.
#[track_caller]
pub(crate) fn wait_until_tiered_below(cluster: &Cluster, name: &'static str, offset: i64) {
    wait_for(cluster, &format!("the upload of {name} up to {offset}"), || {
        remote_end(cluster, name) == offset
    });
    wait_for(cluster, &format!("the local retention of {name} up to {offset}"), || {
        let running = (0..cluster.nodes.len()).filter(|machine| cluster.nodes[*machine].is_some());
        running.filter_map(|machine| cluster.ends_on(machine, name)).all(|ends| ends.log_start.0 == offset)
    });
}

/// Waits until all records are in the bucket and on no running broker's disk.
#[track_caller]
pub(crate) fn wait_until_tiered(cluster: &Cluster, name: &'static str) -> RemoteLog {
    wait_until_tiered_below(cluster, name, log_end(cluster, name));
    remote_log(cluster, name).expect("records were uploaded")
}

/// The status of each core of a broker.
pub(crate) fn status(cluster: &Cluster, machine: usize) -> Vec<TieringStatus> {
    let node = cluster.nodes[machine].as_ref().expect("the broker is running");
    node.cores.iter().map(|core| core.tiering.status()).collect()
}

/// The sum of a status figure over a broker's cores.
pub(crate) fn total(cluster: &Cluster, machine: usize, figure: impl Fn(&TieringStatus) -> u64) -> u64 {
    status(cluster, machine).iter().map(figure).sum()
}

/// The offsets that an object covers, according to its name.
pub(crate) fn offsets_of(object: &str) -> Range<i64> {
    let file = object.rsplit('/').next().expect("the name is not empty");
    let mut numbers = file.split('-').map(|number| number.parse().expect("an offset"));
    let end = numbers.next().expect("the end offset");
    numbers.next().expect("the base offset")..end
}

/// One partition of a Fetch response.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) error: ErrorCode,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    /// The records that a consumer would return to its application.
    pub(crate) records: Vec<Record>,
    /// The offset of the consumer's next fetch.
    pub(crate) next: i64,
}

impl Fetched {
    /// Skips aborted transactions as Kafka's consumer does, with nothing remembered from earlier responses.
    pub(crate) fn parse(data: &fetch::PartitionData<'_>, from: i64) -> Fetched {
        let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
        let (mut records, mut next, mut aborting) = (Vec::new(), from, BTreeSet::new());
        let mut rest = data.records.as_bytes().unwrap_or_default();
        while let Some(header) = BatchHeader::peek(rest) {
            let (batch, after) = rest.split_at(header.total_bytes().expect("a whole batch"));
            assert!(base::record::crc_matches(batch), "the batch at {next} is corrupt");
            let reached = aborted.extract_if(.., |txn| txn.first_offset <= header.last_offset().0);
            aborting.extend(reached.map(|txn| txn.producer_id));
            let payload = &batch[HEADER_BYTES..];
            if header.attributes().is_control() {
                if EndMarker::read(header, payload).is_some_and(|marker| !marker.committed) {
                    aborting.remove(&header.producer_id());
                }
            } else if !aborting.contains(&header.producer_id()) {
                for record in Walk::of(header, payload).map(|record| record.expect("a record")) {
                    let text = String::from_utf8_lossy(record.value.unwrap_or_default().trim_ascii_end());
                    records.push((record.offset.0, text.into_owned()));
                }
            }
            (next, rest) = (header.next_offset().0, after);
        }
        Fetched {
            error: data.error_code,
            log_start: data.log_start_offset,
            high_watermark: data.high_watermark,
            last_stable: data.last_stable_offset,
            records,
            next,
        }
    }
}

/// Sends one Fetch request for several topics, each with its offset. Returns the results in the same order.
pub(crate) fn fetch_topics(
    cluster: &Cluster,
    machine: usize,
    positions: &[(&str, i64)],
    isolation: Isolation,
    max_wait_ms: i32,
) -> Vec<Fetched> {
    let partition =
        |fetch_offset| [fetch::Partition { fetch_offset, partition_max_bytes: 20_000, ..Default::default() }];
    let partitions: Vec<_> = positions.iter().map(|(_, offset)| partition(*offset)).collect();
    let topics = positions.iter().zip(&partitions).map(|(&(topic, _), partitions)| fetch::Topic {
        topic,
        partitions: List::of(partitions),
        ..Default::default()
    });
    let topics: Vec<_> = topics.collect();
    let request = fetch::Request {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation_level: (isolation == Isolation::Committed).into(),
        topics: List::of(&topics),
        ..Default::default()
    };
    let body = call(cluster, machine, 12, &request);
    let response: fetch::Response = decode(12, &body);
    let parse = |&(name, offset): &(&str, i64)| {
        let topic = response.responses.iter().find(|topic| topic.topic == name).expect("the topic");
        Fetched::parse(&topic.partitions.iter().next().expect("the partition"), offset)
    };
    positions.iter().map(parse).collect()
}

pub(crate) fn fetch(
    cluster: &Cluster,
    machine: usize,
    name: &str,
    offset: i64,
    isolation: Isolation,
) -> Fetched {
    fetch_topics(cluster, machine, &[(name, offset)], isolation, 500).remove(0)
}

/// Reads to the end of the log or to the first error. Returns the records and that error.
pub(crate) fn read_until_error(
    cluster: &Cluster,
    machine: usize,
    name: &str,
    mut from: i64,
    isolation: Isolation,
) -> (Vec<Record>, ErrorCode) {
    let (mut records, mut empty_fetches) = (Vec::new(), 0);
    loop {
        let fetched = fetch(cluster, machine, name, from, isolation);
        records.extend(fetched.records);
        let end =
            if isolation == Isolation::Committed { fetched.last_stable } else { fetched.high_watermark };
        if fetched.error != ErrorCode::None || fetched.next >= end {
            return (records, fetched.error);
        }
        empty_fetches = if fetched.next == from { empty_fetches + 1 } else { 0 };
        assert!(empty_fetches < EMPTY_FETCHES_MAX, "{name} returns neither records nor an error at {from}");
        from = fetched.next;
    }
}

pub(crate) fn read_from(
    cluster: &Cluster,
    machine: usize,
    name: &str,
    from: i64,
    isolation: Isolation,
) -> Result<Vec<Record>, ErrorCode> {
    match read_until_error(cluster, machine, name, from, isolation) {
        (records, ErrorCode::None) => Ok(records),
        (_, error) => Err(error),
    }
}

/// Reads from the leader's earliest offset to its high watermark.
#[track_caller]
pub(crate) fn read_all(cluster: &Cluster, name: &'static str) -> Vec<Record> {
    let from = offset_of(cluster, name, list_offsets::EARLIEST);
    read_from(cluster, leader(cluster, name), name, from, Isolation::Uncommitted)
        .expect("the log is readable")
}

/// Sends ListOffsets to the leader.
pub(crate) fn list_offset(
    cluster: &Cluster,
    name: &'static str,
    timestamp: i64,
) -> list_offsets::PartitionResponse {
    let partitions = vec![list_offsets::Partition { timestamp, ..Default::default() }];
    let topics = vec![list_offsets::Topic { name, partitions }];
    let request = list_offsets::Request { replica_id: -1, isolation_level: 0, topics, timeout_ms: 10_000 };
    let body = call(cluster, leader(cluster, name), 11, &request);
    decode::<list_offsets::Response>(11, &body).topics[0].partitions[0].clone()
}

/// The offset for a timestamp, or for one of the special values of [`list_offsets`].
#[track_caller]
pub(crate) fn offset_of(cluster: &Cluster, name: &'static str, timestamp: i64) -> i64 {
    let response = list_offset(cluster, name, timestamp);
    assert_eq!(response.error_code, ErrorCode::None, "ListOffsets for {timestamp}");
    response.offset
}

/// Changes a topic's settings and gives all brokers time to apply them.
pub(crate) fn set_configs(cluster: &Cluster, name: &'static str, configs: &[(&str, &str)]) -> ErrorCode {
    let configs = configs.iter().map(|&(name, value)| alter::AlterableConfig {
        name,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    });
    let resource =
        alter::Resource { resource_type: RESOURCE_TOPIC, resource_name: name, configs: configs.collect() };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    let body = call(cluster, leader(cluster, name), 1, &request);
    cluster.universe.pass(3 * POLL_INTERVAL);
    decode::<alter::Response>(1, &body).responses[0].error_code
}

/// Sends DeleteRecords to the leader. Returns the error code and the new log start offset.
pub(crate) fn delete_records(cluster: &Cluster, name: &'static str, offset: i64) -> (ErrorCode, i64) {
    use wire::delete_records::{Partition, Request, Response, Topic};
    let topics = vec![Topic { name, partitions: vec![Partition { partition_index: 0, offset }] }];
    let body = call(cluster, leader(cluster, name), 2, &Request { topics, timeout_ms: 10_000 });
    let response: Response = decode(2, &body);
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.low_watermark)
}
