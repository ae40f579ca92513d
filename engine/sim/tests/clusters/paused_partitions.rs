//! Trims and core moves pause a partition whose disk or follower is slow.

use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{Site, decide};
use sim::node::Connection;
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, produce};

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::core_balance::{
    TOPIC, disconnect, owner, start_move, until_adopted, with_remote_controller, without_rebalancing,
};
use crate::txn_client::{create, replica};

const VERSION: i16 = 9;
const SECOND: Duration = Duration::from_secs(1);
const NO_TIMEOUT: i32 = i32::MAX;

/// Sends one record of `bytes` to each topic, in one request on a new connection to machine 0.
fn send(cluster: &Cluster, names: &[&str], bytes: usize, timeout_ms: i32) -> Connection {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(cluster.universe.machine(0).now().wall.0, Some(b"key"), Some(&vec![0; bytes]), &[]);
    let batch = builder.finish();
    let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
    let topic =
        |name| produce::TopicData { name, partition_data: List::of(&partitions), ..Default::default() };
    let topics: Vec<_> = names.iter().copied().map(topic).collect();

    let (mut connection, topic_data) = (cluster.connect(0), List::of(&topics));
    connection.send(VERSION, &produce::Request { acks: -1, timeout_ms, topic_data, ..Default::default() });
    connection
}

/// Waits for the result of the request's first topic.
fn result(cluster: &Cluster, mut connection: Connection) -> ErrorCode {
    cluster.universe.run_until(0, async move {
        let body = connection.receive(ApiKey::Produce, VERSION, 1).await.expect("a response");
        let response = produce::Response::decode(VERSION, &mut Reader::new(&body)).expect("it parses");
        let topic = response.responses.iter().next().expect("a topic");
        topic.partition_responses.iter().next().expect("a partition").error_code
    })
}

#[test]
fn slow_trim_only_delays_producers() {
    let cluster = without_rebalancing(2, &[0]);
    cluster.universe.machine(0).faults(|faults| faults.flushes_late = SECOND / 3);
    decide(Some(Box::new(|site| site == Site::TrimSegment)));

    let mut requests = Vec::new();
    for _ in 0..60 {
        requests.push(send(&cluster, &[TOPIC], 100_000, NO_TIMEOUT));
        cluster.universe.pass(SECOND / 5);
    }
    decide(None);

    requests.into_iter().for_each(|request| assert_eq!(result(&cluster, request), ErrorCode::None));
    assert!(replica(&cluster, 0, TOPIC).0.stats().segments_trimmed > 0);
}

#[test]
fn postponed_move_does_not_starve_compaction() {
    // A round takes longer than the longest time between two attempts at the move.
    let (cluster, follower, _) = with_remote_controller(&[("log.cleaner.io.max.bytes.per.second", "100000")]);
    create(&cluster, TOPIC, &[0, follower], &[("cleanup.policy", "compact"), ("segment.ms", "3000")]);
    for records in [60, 1] {
        for _ in 0..records {
            assert_eq!(result(&cluster, send(&cluster, &[TOPIC], 50_000, NO_TIMEOUT)), ErrorCode::None);
        }
        cluster.universe.pass(SETTLED);
    }

    disconnect(&cluster, follower);
    let _uncommitted = send(&cluster, &[TOPIC], 1, NO_TIMEOUT);
    let to = start_move(&cluster, SECOND);
    let is_compacted = (0..300).any(|_| {
        cluster.universe.pass(SECOND);
        replica(&cluster, 0, TOPIC).0.stats().compactions > 0
    });
    assert_ne!(owner(&cluster, 0), to);
    assert!(is_compacted);

    cluster.universe.net().heal();
    cluster.universe.pass(45 * SECOND);
    assert_eq!(owner(&cluster, 0), to);
}

#[test]
fn held_request_that_times_out_during_a_move_is_not_appended() {
    let (cluster, follower, _) = with_remote_controller(&[]);
    create(&cluster, TOPIC, &[0], &[]);
    create(&cluster, "stalled", &[0, follower], &[]);
    let delay_flushes =
        |delay| (0..BROKERS).for_each(|at| cluster.universe.machine(at).faults(|f| f.flushes_late = delay));

    disconnect(&cluster, follower);
    let _fill_window = [(); 3].map(|()| send(&cluster, &["stalled"], 900_000, NO_TIMEOUT));
    cluster.universe.pass(SECOND);
    let held = send(&cluster, &[TOPIC, "stalled"], 200_000, 30_000);

    cluster.universe.pass(30 * SECOND - SECOND / 5);
    start_move(&cluster, Duration::ZERO);
    until_adopted(&cluster);
    delay_flushes(SECOND);
    cluster.universe.pass(SECOND);
    delay_flushes(Duration::ZERO);
    cluster.universe.net().heal();

    assert_eq!(result(&cluster, held), ErrorCode::RequestTimedOut);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.consume(TOPIC).len(), 0);
}
