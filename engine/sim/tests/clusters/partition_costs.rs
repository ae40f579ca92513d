//! Checks that the file work for a partition does not depend on the number of partitions.

use wire::alter_partition_reassignments as alter;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, Message, Reader};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

const TOPIC: &str = "orders";

/// Two of these records do not fit in one segment.
const RECORD_BYTES: usize = 600_000;

const STEPS: [&str; 7] = ["create", "write", "roll", "stop", "start", "reassign", "delete"];

fn create(cluster: &Cluster, partitions: i32) {
    let on_first_broker = |partition_index| ReplicaAssignment { partition_index, broker_ids: vec![id(0)] };
    let assignments = (0..partitions).map(on_first_broker).collect();
    let configs = vec![TopicConfig { name: "segment.bytes", value: Some("1048576") }];

    let topic = Topic { name: TOPIC, num_partitions: -1, replication_factor: -1, assignments, configs };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
}

fn write(cluster: &Cluster, partitions: i32) {
    let text = "x".repeat(RECORD_BYTES);
    for partition in 0..partitions {
        assert!(cluster.produce_to(TOPIC, partition, &text).is_some(), "partition {partition}");
    }
}

fn reassign(cluster: &Cluster, partitions: i32) {
    cluster.ask(0, async move |connection| {
        let to_second_broker =
            |partition_index| alter::Partition { partition_index, replicas: Some(vec![id(1)]) };
        let topics =
            vec![alter::Topic { name: TOPIC, partitions: (0..partitions).map(to_second_broker).collect() }];

        let bytes =
            connection.call(0, &alter::Request { topics, ..Default::default() }).await.expect("a response");
        let response = alter::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses");
        assert!(response.responses[0].partitions.iter().all(|result| result.error_code == ErrorCode::None));
    });
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.led(TOPIC), vec![1; partitions as usize]);
}

fn stop(cluster: &mut Cluster) {
    let node = cluster.nodes[0].take().expect("it runs");
    cluster.universe.run_until(0, async move { node.stop().await.expect("a clean shutdown") });
    cluster.universe.kill(0);
}

/// Returns the file operations and the listed directory entries of each step, over all brokers.
fn costs(partitions: i32, is_written: bool) -> [[u64; 2]; STEPS.len()] {
    let mut cluster = Cluster::start(1);
    let totals = |cluster: &Cluster| {
        let counters = (0..BROKERS).map(|machine| cluster.universe.machine(machine).counters());
        counters.fold([0, 0], |[ops, entries], c| [ops + c.ops, entries + c.entries_listed])
    };

    STEPS.map(|step| {
        let before = totals(&cluster);
        match step {
            "create" => create(&cluster, partitions),
            "write" | "roll" => write(&cluster, if is_written { partitions } else { 0 }),
            "stop" => stop(&mut cluster),
            "start" => cluster.start_all(),
            "reassign" => reassign(&cluster, partitions),
            _ => cluster.delete(0, TOPIC),
        }
        cluster.universe.pass(SETTLED);

        let after = totals(&cluster);
        [after[0] - before[0], after[1] - before[1]]
    })
}

#[test]
fn ten_times_the_partitions_cost_ten_times_the_file_work() {
    const SMALL: u64 = 12;
    for is_written in [false, true] {
        let [single, small, large] =
            [1, SMALL, 10 * SMALL].map(|partitions| costs(partitions as i32, is_written));

        for (step, name) in STEPS.iter().enumerate() {
            for (kind, unit) in ["operations", "directory entries"].iter().enumerate() {
                // The run with one partition shows the background work. Quadratic work would be ten times too high.
                let added = |costs: &[[u64; 2]]| costs[step][kind].saturating_sub(single[step][kind]);
                let (small, large) = (added(&small).div_ceil(SMALL - 1), added(&large) / (10 * SMALL - 1));
                assert!(
                    large <= small + small / 2 + 2,
                    "{name}, written: {is_written}: {small} {unit} per partition become {large}"
                );
            }
        }
    }
}
