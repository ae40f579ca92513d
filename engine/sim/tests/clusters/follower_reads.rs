//! Tests fetching from the replica in the consumer's rack (KIP-392).

use std::time::Duration;

use wire::{ErrorCode, List, Message, Reader, fetch};

use crate::cluster::{BROKERS, Cluster, SETTLED, id};

const BY_RACK: (&str, &str) =
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");

/// A Fetch version that identifies topics by name and carries a rack ID.
pub(crate) const VERSION: i16 = 12;

/// Enough time for a follower to learn the high watermark.
const TOLD: Duration = Duration::from_millis(300);

/// The Fetch response for partition 0 of `orders`.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Told {
    pub(crate) error: ErrorCode,
    /// The preferred read replica.
    nearer: i32,
    has_records: bool,
}

fn told(error: ErrorCode, nearer: i32, has_records: bool) -> Told {
    Told { error, nearer, has_records }
}

impl Cluster {
    /// Fetches from `offset` as a consumer in the same rack as machine `rack`.
    pub(crate) fn fetch(&self, machine: usize, version: i16, rack: usize, offset: i64) -> Told {
        self.ask(machine, async move |connection| {
            let rack = format!("rack-{}", id(rack));
            let asked = [fetch::Partition {
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }];
            let topics =
                [fetch::Topic { topic: "orders", partitions: List::of(&asked), ..Default::default() }];
            let request = fetch::Request {
                max_wait_ms: 500,
                min_bytes: 1,
                max_bytes: 1 << 20,
                topics: List::of(&topics),
                rack_id: &rack,
                ..Default::default()
            };
            let body = connection.call(version, &request).await.expect("an answer");
            let response = fetch::Response::decode(version, &mut Reader::new(&body)).expect("it parses");
            let topic = response.responses.iter().next().expect("the topic");
            let partition = topic.partitions.iter().next().expect("the partition");
            let has_records = partition.records.as_bytes().is_some_and(|bytes| !bytes.is_empty());
            told(partition.error_code, partition.preferred_read_replica, has_records)
        })
    }
}

#[test]
fn consumer_is_redirected_to_the_replica_in_its_rack() {
    for seed in 0..4 {
        let mut cluster = Cluster::bootstrap_with_settings(seed, (BROKERS, BROKERS), &[BY_RACK]);
        cluster.create_replicated("orders", 1, 3);
        assert_eq!(cluster.produce("orders", "first"), Some(0));
        let leader = cluster.leader("orders").expect("somebody leads");
        let (near, far) = ((leader + 1) % BROKERS, (leader + 2) % BROKERS);
        cluster.universe.pass(TOLD);
        let records = || told(ErrorCode::None, -1, true);
        assert_eq!(cluster.fetch(leader, VERSION, near, 0), told(ErrorCode::None, id(near), false));
        assert_eq!(cluster.fetch(near, VERSION, near, 0), records());
        assert_eq!(cluster.fetch(leader, VERSION, leader, 0), records(), "it stands where the leader does");
        assert_eq!(cluster.fetch(leader, 10, near, 0), records(), "it knows of no other replicas");
        assert_eq!(cluster.fetch(near, 10, near, 0).error, ErrorCode::NotLeaderOrFollower);
        assert_eq!(cluster.produce("orders", "second"), Some(1));
        cluster.universe.pass(TOLD);
        assert_eq!(cluster.fetch(near, VERSION, near, 1), records(), "seed {seed}: it goes on there");
        // Only the leader can decide that an offset is out of range.
        assert_eq!(cluster.fetch(near, VERSION, near, 99).error, ErrorCode::NotLeaderOrFollower);
        assert_eq!(cluster.fetch(leader, VERSION, leader, 99).error, ErrorCode::OffsetOutOfRange);
        cluster.kill(near);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.fetch(leader, VERSION, near, 0), records(), "nobody is left in its rack");
        assert_eq!(cluster.fetch(leader, VERSION, far, 0).nearer, id(far));
    }
}

#[test]
fn leader_serves_all_consumers_without_a_replica_selector() {
    let cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &[("replica.selector.class", "")]);
    cluster.create_replicated("orders", 1, 3);
    assert_eq!(cluster.produce("orders", "first"), Some(0));
    let leader = cluster.leader("orders").expect("somebody leads");
    assert_eq!(cluster.fetch(leader, VERSION, (leader + 1) % BROKERS, 0), told(ErrorCode::None, -1, true));
}

#[test]
fn followers_learn_each_high_watermark_at_once_only_with_a_replica_selector() {
    for (selector, is_prompt) in [(BY_RACK, true), ((BY_RACK.0, ""), false)] {
        let cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &[selector]);
        cluster.create_replicated("orders", 1, 3);
        assert_eq!(cluster.produce("orders", "first"), Some(0));
        let follower = (cluster.leader("orders").expect("a leader") + 1) % BROKERS;

        let mut delays = [1, 2, 3, 4, 5].map(|offset| {
            assert_eq!(cluster.produce("orders", "next"), Some(offset));
            let began = cluster.universe.now();
            assert!(cluster.fetch(follower, VERSION, follower, offset).has_records);
            cluster.universe.now().saturating_sub(began)
        });
        delays.sort();
        assert_eq!(delays[2] < Duration::from_millis(20), is_prompt, "{delays:?}");
    }
}
