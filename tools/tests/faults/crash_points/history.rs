//! The client workload for the crash tests. It records what the broker acknowledged, and checks after every restart
//! that none of it was lost.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use wire::{
    ErrorCode, Message, Reader, create_topics, delete_records, delete_topics, incremental_alter_configs,
    metadata,
};

use crate::checked_producer::{Lane, Log, Shape};
use crate::harness::{Client, Gone, until};
use crate::process::Process;

const GROUPS: usize = 3;

/// The producers' configurations. Two producers share a partition, and one writes batches large enough to go directly
/// to the segment (extents). The others write to a compacted topic, a topic that is trimmed with DeleteRecords, and a
/// relaxed topic, whose records must also survive a kill.
const SHAPES: [Shape; 7] = [
    shape("log", 0, 9_000, 0, 3),
    shape("log", 0, 150, 0, 3),
    shape("log", 1, 30_000, 0, 6),
    shape("log", 2, 420_000, 0, 60),
    shape("relaxed", 0, 9_000, 0, 6),
    shape("latest", 0, 40_000, 17, 3),
    shape("young", 0, 60_000, 0, 5),
];

const fn shape(topic: &'static str, partition: i32, bytes: usize, keys: u32, rest_ms: u64) -> Shape {
    Shape { topic, partition, bytes, keys, rest: Duration::from_millis(rest_ms), may_fail: false }
}

/// The pause between requests for the commit, DeleteRecords and admin clients.
const REST: Duration = Duration::from_millis(5);

/// The number of `partition:broker` pairs in a setting's value. It makes the value about as long as the broker
/// allows.
const PAIRS: usize = 800;

/// The length of a pair with its comma. Long pairs fill the metadata log with less parsing.
const PAIR_BYTES: u64 = 20;

/// The size of one config change, which sets six values of `PAIRS` pairs each.
const CHANGE_BYTES: u64 = 6 * PAIR_BYTES * PAIRS as u64;

/// The size at which the metadata log is nearly full.
const METADATA_BYTES: u64 = ::metadata::LOG_BYTES_MAX - CHANGE_BYTES;

/// The number of records that DeleteRecords leaves in the topic `young`.
const YOUNG: i64 = 30;

/// An increasing value that a client writes, tracked as the last value sent and the last value acknowledged.
#[derive(Clone, Copy, Default, Debug)]
struct Counted {
    acknowledged: i64,
    sent: i64,
}

/// The short-lived topics that the admin client has created and deleted.
#[derive(Clone, Default, Debug)]
struct Names {
    there: BTreeSet<String>,
    gone: BTreeSet<String>,
    made: u32,
}

/// The test's clients, and everything that the broker has acknowledged to them.
#[derive(Clone)]
pub(crate) struct History {
    lanes: Vec<Lane>,
    commits: [Counted; GROUPS],
    /// The log start offset of `young`.
    cut: Counted,
    names: Names,
}

/// A snapshot of the broker's client-visible state, for comparison across restarts.
#[derive(PartialEq, Eq)]
pub(crate) struct Seen {
    logs: Vec<(&'static str, i32, Log)>,
    commits: Vec<i64>,
    topics: BTreeSet<String>,
}

impl History {
    /// Creates the test topics on a new broker.
    pub(crate) fn begin(process: &Process) -> History {
        let mut client = process.client();
        let small = [("segment.bytes", "1048576"), ("index.interval.bytes", "8192")];
        let compact =
            [&small[..], &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]].concat();
        assert_eq!(client.create_topic("log", 3, &small), ErrorCode::None);
        assert_eq!(client.create_topic("latest", 1, &compact), ErrorCode::None);
        assert_eq!(
            client.create_topic("relaxed", 1, &[small[0], ("flush.messages", "1000000")]),
            ErrorCode::None
        );
        // Use segments above 1 MiB, so that the broker keeps their files for reuse after deleting them.
        let cut = [("segment.bytes", "1500000"), ("retention.bytes", "3145728")];
        assert_eq!(client.create_topic("young", 1, &cut), ErrorCode::None);
        let lanes = SHAPES.iter().enumerate().map(|(i, &shape)| Lane::open(&mut client, i, shape)).collect();
        for group in 0..GROUPS {
            assert_eq!(committed(&mut client, group), -1);
        }
        History { lanes, commits: Default::default(), cut: Counted::default(), names: Names::default() }
    }

    /// Runs all clients until the broker dies. `meanwhile` is called repeatedly with the number of acknowledgements.
    /// It can kill the broker, and returns true once the broker is dead.
    pub(crate) fn run(&mut self, addr: SocketAddr, mut meanwhile: impl FnMut(u64) -> bool) {
        let acknowledged = AtomicU64::new(0);
        let History { lanes, commits, cut, names } = self;
        std::thread::scope(|scope| {
            for lane in lanes {
                let acknowledged = &acknowledged;
                scope.spawn(move || assert_eq!(lane.run(addr, acknowledged), Err(Gone)));
            }
            scope.spawn(move || assert_eq!(commit(addr, commits), Err(Gone)));
            scope.spawn(move || assert_eq!(trim(addr, cut), Err(Gone)));
            scope.spawn(move || assert_eq!(administer(addr, names), Err(Gone)));
            while !meanwhile(acknowledged.load(Ordering::Relaxed)) {
                std::thread::sleep(Duration::from_millis(2));
            }
        });
    }

    /// Resumes every producer, and checks the broker's state against everything that it acknowledged.
    pub(crate) fn check(&mut self, process: &Process) -> Seen {
        for lane in &mut self.lanes {
            lane.resume(process.addr);
        }
        let seen = Seen::of(process);
        for (topic, partition, log) in &seen.logs {
            let here = |lane: &&Lane| (lane.shape.topic, lane.shape.partition) == (*topic, *partition);
            self.lanes.iter().filter(here).for_each(|lane| lane.check(log));
            if *topic == "young" {
                // `retention.bytes` keeps more records than DeleteRecords does.
                let allowed = self.cut.acknowledged..=(log.end - YOUNG).max(0);
                assert!(allowed.contains(&log.start), "log start {} is not in {allowed:?}", log.start);
            } else {
                assert_eq!(log.start, 0, "{topic}/{partition} was not cut");
            }
        }
        for (counted, found) in self.commits.iter_mut().zip(&seen.commits) {
            let none_yet = counted.acknowledged == 0 && *found == -1;
            let bounds = counted.acknowledged..=counted.sent;
            assert!(none_yet || bounds.contains(found), "{found} is committed of {counted:?}");
            counted.acknowledged = counted.acknowledged.max(*found);
        }
        let lost: Vec<_> = self.names.there.difference(&seen.topics).collect();
        assert!(lost.is_empty(), "topics that were there: {lost:?}");
        let back: Vec<_> = self.names.gone.intersection(&seen.topics).collect();
        assert!(back.is_empty(), "topics that were gone: {back:?}");
        seen
    }
}

impl Seen {
    /// Reads the logs, committed offsets and topic list from a broker.
    pub(crate) fn of(process: &Process) -> Seen {
        let mut client = process.client();
        let mut places: Vec<_> = SHAPES.iter().map(|shape| (shape.topic, shape.partition)).collect();
        places.dedup();
        let read = |(topic, partition)| loop {
            // Retention may delete a segment of `young` meanwhile, because resumed producers have just appended to it.
            match Log::try_read(&mut client, topic, partition) {
                Some(log) => break (topic, partition, log),
                None => assert_eq!(topic, "young", "the log start offset advanced during the read"),
            }
        };
        let logs = places.into_iter().map(read).collect();
        let mut client = process.client();
        let commits = (0..GROUPS).map(|group| committed(&mut client, group)).collect();
        Seen { logs, commits, topics: topics(&mut client) }
    }

    /// Returns the differences from another snapshot. Records are compared only for the topic `log`, because
    /// compaction and retention can change the other topics.
    pub(crate) fn differs(&self, other: &Seen) -> Vec<String> {
        let mut found = Vec::new();
        for ((topic, partition, one), (_, _, another)) in self.logs.iter().zip(&other.logs) {
            if *topic == "log" && one != another {
                found.push(format!("{topic}/{partition}"));
            }
        }
        if self.commits != other.commits {
            found.push(format!("commits {:?} and {:?}", self.commits, other.commits));
        }
        if self.topics != other.topics {
            found.push(format!("topics {:?} and {:?}", self.topics, other.topics));
        }
        found
    }
}

fn name(group: usize) -> String {
    format!("group-{group}")
}

/// Commits increasing offsets for each group in turn, until the broker dies.
fn commit(addr: SocketAddr, commits: &mut [Counted; GROUPS]) -> Result<(), Gone> {
    let mut line = Client::try_connect(addr)?;
    loop {
        for (group, counted) in commits.iter_mut().enumerate() {
            counted.sent += 1;
            match line.try_commit(&name(group), ("", -1), "log", counted.sent)? {
                ErrorCode::None => counted.acknowledged = counted.sent,
                error => assert_eq!(error, ErrorCode::CoordinatorLoadInProgress),
            }
            std::thread::sleep(REST);
        }
    }
}

/// Returns a group's committed offset, or -1 if there is none.
fn committed(client: &mut Client, group: usize) -> i64 {
    let mut found = None;
    until("the coordinator", || {
        found = client.committed(&name(group), "log");
        found.is_some()
    });
    found.expect("waited for")
}

/// Repeatedly deletes the oldest records of `young`, until the broker dies.
fn trim(addr: SocketAddr, cut: &mut Counted) -> Result<(), Gone> {
    let mut line = Client::try_connect(addr)?;
    loop {
        let request = metadata_of_end();
        let body = line.try_call(9, &request)?;
        let end = wire::list_offsets::Response::decode(9, &mut Reader::new(body)).expect("an answer");
        let end = end.topics[0].partitions[0].offset;
        cut.sent = (end - YOUNG).max(0);
        let partitions = vec![delete_records::Partition { partition_index: 0, offset: cut.sent }];
        let topics = vec![delete_records::Topic { name: "young", partitions }];
        let body = line.try_call(2, &delete_records::Request { topics, timeout_ms: 1000 })?;
        let answer = delete_records::Response::decode(2, &mut Reader::new(body)).expect("an answer");
        let result = &answer.topics[0].partitions[0];
        if result.error_code == ErrorCode::None {
            cut.acknowledged = cut.acknowledged.max(result.low_watermark);
        } else {
            // Retention has already deleted beyond this offset.
            assert_eq!(result.error_code, ErrorCode::OffsetOutOfRange);
        }
        std::thread::sleep(REST);
    }
}

fn metadata_of_end() -> wire::list_offsets::Request<'static> {
    use wire::list_offsets::{Partition, Request, Topic};
    let partition = Partition { partition_index: 0, timestamp: -1, ..Default::default() };
    let topic = Topic { name: "young", partitions: vec![partition] };
    Request { replica_id: -1, topics: vec![topic], ..Default::default() }
}

/// Repeatedly creates, writes to, alters and deletes topics, until the broker dies.
fn administer(addr: SocketAddr, names: &mut Names) -> Result<(), Gone> {
    let mut line = Client::try_connect(addr)?;
    loop {
        names.made += 1;
        let name = format!("brief-{}", names.made);
        let configs = vec![create_topics::TopicConfig { name: "retention.ms", value: Some("100000") }];
        let topic = create_topics::Topic {
            name: &name,
            num_partitions: 2,
            replication_factor: -1,
            configs,
            ..Default::default()
        };
        let body = line.try_call(7, &create_topics::Request { topics: vec![topic], ..Default::default() })?;
        let answer = create_topics::Response::decode(7, &mut Reader::new(body)).expect("an answer");
        assert_eq!(answer.topics[0].error_code, ErrorCode::None, "{name}");
        names.there.insert(name.clone());

        let frame = line.produce_frame(9, &name, 0, -1, &crate::harness::batch(&[&[7; 70_000]]));
        line.try_send(&frame)?;
        line.try_receive(wire::ApiKey::Produce, 9)?;

        alter(&mut line, &pairs(names.made))?;
        std::thread::sleep(REST);
        if names.there.len() > 2 {
            let name = names.there.pop_first().expect("some");
            let request = delete_topics::Request {
                topic_names: vec![name.as_str()],
                timeout_ms: 1000,
                ..Default::default()
            };
            let body = line.try_call(4, &request)?;
            let answer = delete_topics::Response::decode(4, &mut Reader::new(body)).expect("an answer");
            assert_eq!(answer.responses[0].error_code, ErrorCode::None, "{name}");
            names.gone.insert(name);
        }
    }
}

/// Returns a setting value that differs from the value for the previous `turn`, because an unchanged value is not
/// written to the metadata log.
fn pairs(turn: u32) -> String {
    let pairs: Vec<String> =
        (0..PAIRS).map(|partition| format!("{:09}:{:09}", partition % 3, turn % 2)).collect();
    pairs.join(",")
}

/// Makes a config change that adds [`CHANGE_BYTES`] to the metadata log.
fn alter(line: &mut Client, pairs: &str) -> Result<(), Gone> {
    use incremental_alter_configs::{AlterableConfig, OPERATION_SET, Request, Resource, Response};
    let setting = |name| AlterableConfig { name, config_operation: OPERATION_SET, value: Some(pairs) };
    let configs = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
    let resource =
        |resource_name| Resource { resource_type: 2, resource_name, configs: configs.map(setting).to_vec() };
    let resources = ["log", "latest", "young"].map(resource).to_vec();
    let body = line.try_call(1, &Request { resources, ..Default::default() })?;
    let answer = Response::decode(1, &mut Reader::new(body)).expect("an answer");
    assert_eq!(answer.responses[0].error_code, ErrorCode::None);
    Ok(())
}

/// Changes settings until the metadata log is nearly full.
pub(crate) fn fill_metadata(process: &Process) {
    let mut line = Client::try_connect(process.addr).expect("a broker");
    for turn in 0..(METADATA_BYTES / CHANGE_BYTES) as u32 {
        assert_eq!(alter(&mut line, &pairs(turn)), Ok(()));
    }
}

fn topics(client: &mut Client) -> BTreeSet<String> {
    let body = client.call(12, &metadata::Request { topics: None, ..Default::default() });
    let answer = metadata::Response::decode(12, &mut Reader::new(&body)).expect("an answer");
    answer.topics.iter().filter_map(|topic| topic.name.as_ref().map(ToString::to_string)).collect()
}

/// Returns all topic IDs, formatted like their directory names.
pub(crate) fn topic_ids(client: &mut Client) -> BTreeSet<String> {
    let body = client.call(12, &metadata::Request { topics: None, ..Default::default() });
    let answer = metadata::Response::decode(12, &mut Reader::new(&body)).expect("an answer");
    answer.topics.iter().map(|topic| topic.topic_id.to_string()).collect()
}
