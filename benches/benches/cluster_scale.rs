//! Measures the load on one machine in a cluster of 100 brokers with 32 cores each, and 1,000,000 partitions with
//! three replicas. It first measures the metadata and controller logic alone, and then a complete simulated broker
//! that is also the controller. The partitions belong first to a few large topics, and then to many small ones.

use std::alloc::System;
use std::hint::black_box;
use std::time::{Duration, Instant};

use base::NodeId;
use cluster::controller::{
    ControllerContext, CreateTopic, complete_reassignments, create_topics, fence_records, pending_elections,
    preferred_leader_records, raise_replication,
};
use metadata::config::BrokerSettings;
use metadata::storage::{decode_snapshot, encode_snapshot};
use metadata::{Image, MetadataRecord, PartitionState};
use sim::crowd::{ClusterShape, LargeCluster, REAL};
use stats_alloc::StatsAlloc;
use uuid::Uuid;

#[global_allocator]
static HEAP: StatsAlloc<System> = StatsAlloc::system();

const BROKERS: i32 = 100;
const CORES: u16 = 32;
const PARTITIONS: i32 = 1_000_000;
const TOPICS: [i32; 2] = [1000, 100_000];

/// The stub broker that fails during the benchmark. The real broker is a follower of some of its partitions, and
/// takes over as their leader.
const GONE: NodeId = NodeId(BROKERS);

/// Each reported time is the median of this many runs.
const RUNS: usize = 7;

/// How long the idle cluster is observed, in simulated seconds.
const REST_SECONDS: u32 = 4;

fn main() {
    for topics in TOPICS {
        // Thousands of moves between cores would overlap with the measurements.
        let shape = ClusterShape {
            brokers: BROKERS,
            cores: CORES,
            topics,
            partitions: PARTITIONS,
            rebalances_cores: false,
        };
        println!(
            "\n{BROKERS} brokers with {CORES} cores, {PARTITIONS} partitions of 3 replicas in {topics} topics\n"
        );
        println!("| what | | how |\n|---|---|---|");
        metadata_alone(shape);
        whole_broker(shape);
    }
}

fn metadata_alone(shape: ClusterShape) {
    let (before, mut image) = (heap_bytes(), Image::default());
    let brokers = (1..=BROKERS).flat_map(|node| shape.broker(NodeId(node)));
    brokers.chain(shape.partitions()).for_each(|record| image.apply(&record).expect("it fits"));
    alone("heap of the metadata, on each broker", &format!("{} MiB", (heap_bytes() - before) >> 20));
    let (image, settings) = (&image, BrokerSettings::parse(&[]).expect("defaults"));

    let change = one_change(image);
    time("one change of a partition, while readers hold the metadata before it", || {
        let mut next = image.clone();
        next.apply(&change).expect("it fits");
        next
    });
    let context = || ControllerContext { image, settings: &settings, cores: CORES };
    time("looks for moves, elections and preferred leaders, and there are none", || {
        let raised = raise_replication(context(), "__consumer_offsets", 3);
        (
            complete_reassignments(context()),
            raised,
            pending_elections(image, |_| true),
            preferred_leader_records(image, |_| true),
        )
    });
    let topic = [CreateTopic { partitions: 100, replication_factor: 3, ..CreateTopic::with_defaults("new") }];
    time("a topic of 100 partitions is placed", || create_topics(context(), &topic, true, Uuid::nil));

    let life = image.session(GONE).expect("it is there").incarnation;
    time("a broker is gone: the changes are decided on and applied", || {
        let mut moved = image.clone();
        while moved.is_live(GONE) {
            let records = fence_records(&moved, GONE, life, |_| true);
            records.iter().for_each(|record| moved.apply(record).expect("it fits"));
        }
        moved
    });

    let snapshot = encode_snapshot(image);
    alone("a snapshot of the metadata", &format!("{} MiB", snapshot.len() >> 20));
    time("it is encoded, now and then", || encode_snapshot(image));
    time("it is decoded and applied, when a broker starts", || {
        decode_snapshot(&snapshot).expect("it is whole")
    });
}

/// Measures a complete simulated broker. One thread runs all its cores, the simulator and the stub brokers, so the
/// times include all of them.
fn whole_broker(shape: ClusterShape) {
    let mut crowd = LargeCluster::gather(1, shape);
    let before = crowd.traffic();
    crowd.pass(Duration::from_secs(REST_SECONDS.into()));
    let (after, seconds) = (crowd.traffic(), u64::from(REST_SECONDS));
    simulated("connections to it and from it", &after.connections.to_string());
    simulated("signs of life a second on those", &((after.probes - before.probes) / seconds).to_string());
    simulated("questions a second for the metadata", &((after.news - before.news) / seconds).to_string());

    let mut changes: Vec<_> =
        (0..RUNS).map(|_| worked(|| crowd.change(vec![one_change(&crowd.image())]))).collect();
    changes.sort_unstable();
    took("one change, until all its cores and all brokers have it", changes[RUNS / 2]);

    let before = crowd.traffic();
    took("a broker is killed, until all know who leads in its place", worked(|| crowd.fail_over(GONE)));
    let (after, leads) = (crowd.traffic(), crowd.image().led_by(REAL));
    let (bytes, snapshots) = (after.news_bytes - before.news_bytes, after.snapshots - before.snapshots);
    simulated("what the controller sends for that", &format!("{} MiB, {snapshots} snapshots", bytes >> 20));

    crowd.kill();
    let before = heap_bytes();
    took(
        &format!("it is killed and starts, until it leads its {leads} partitions"),
        worked(|| crowd.start()),
    );
    assert_eq!(crowd.image().led_by(REAL), leads);
    crowd.pass(Duration::from_secs(2));
    simulated("its heap then, without a record", &format!("{} MiB", (heap_bytes() - before) >> 20));
}

/// Returns a metadata record that bumps the first partition's epoch.
fn one_change(image: &Image) -> MetadataRecord {
    let (key, state) = image.topics().next().and_then(|topic| topic.keyed().next()).expect("there is one");
    let state = PartitionState { partition_epoch: state.partition_epoch + 1, ..state.clone() };
    MetadataRecord::PartitionChanged { key, state }
}

/// Runs `work` and returns its wall-clock duration and its result.
fn worked<T>(work: impl FnOnce() -> T) -> (Duration, T) {
    let began = Instant::now();
    let made = black_box(work());
    (began.elapsed(), made)
}

fn time<T>(what: &str, mut work: impl FnMut() -> T) {
    let mut times: Vec<Duration> = (0..RUNS).map(|_| worked(&mut work).0).collect();
    times.sort_unstable();
    alone(what, &text(times[RUNS / 2]));
}

fn took(what: &str, (work, waits): (Duration, Duration)) {
    simulated(what, &format!("{} of work, {} of waits", text(work), text(waits)));
}

fn text(time: Duration) -> String {
    match time.as_micros() {
        us if us < 1000 => format!("{us} µs"),
        us if us < 1_000_000 => format!("{:.1} ms", us as f64 / 1e3),
        us => format!("{:.1} s", us as f64 / 1e6),
    }
}

fn alone(what: &str, value: &str) {
    println!("| {what} | {value} | metadata alone |");
}

fn simulated(what: &str, value: &str) {
    println!("| {what} | {value} | whole broker |");
}

fn heap_bytes() -> usize {
    let stats = HEAP.stats();
    stats.bytes_allocated - stats.bytes_deallocated
}
