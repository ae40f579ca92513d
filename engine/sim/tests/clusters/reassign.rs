//! Tests partition reassignment with concurrent client traffic and broker failures.

use std::time::Duration;

use base::io::DiskOp;
use wire::alter_partition_reassignments::{self as alter, Partition, Topic};
use wire::create_topics::{self, TopicConfig};
use wire::incremental_alter_configs::{self as configs, OPERATION_DELETE, OPERATION_SET};
use wire::list_partition_reassignments as list;
use wire::{ErrorCode, Message, Reader, find_coordinator};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE, id};

/// The resource type of a broker in DescribeConfigs and related requests.
const BROKER: i8 = 4;

impl Cluster {
    /// Reassigns partition 0 of a topic to the machines in `to`. `None` cancels the reassignment.
    pub(crate) fn reassign(&self, machine: usize, name: &'static str, to: Option<&[usize]>) -> ErrorCode {
        let replicas = to.map(|to| to.iter().map(|machine| id(*machine)).collect());
        self.ask(machine, async move |connection| {
            let partitions = vec![Partition { partition_index: 0, replicas }];
            let request = alter::Request { topics: vec![Topic { name, partitions }], ..Default::default() };
            let bytes = connection.call(0, &request).await.expect("an answer");
            let response = alter::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses");
            response.responses[0].partitions[0].error_code
        })
    }

    /// Lists the reassignments in progress, each as its replicas, adding replicas and removing replicas.
    fn list_ongoing_reassignments(&self, machine: usize) -> Vec<(Vec<i32>, Vec<i32>, Vec<i32>)> {
        self.ask(machine, async move |connection| {
            let bytes = connection.call(0, &list::Request::default()).await.expect("an answer");
            let response = list::Response::decode(0, &mut Reader::new(&bytes)).expect("it parses");
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let told = partitions
                .map(|p| (p.replicas.clone(), p.adding_replicas.clone(), p.removing_replicas.clone()));
            told.collect()
        })
    }

    /// Returns whether a machine has any files of a topic.
    fn has_files(&self, machine: usize, name: &'static str) -> bool {
        let core = self.nodes[machine].as_ref().expect("it runs").cores[0].clone();
        let topic = core.catalog().image().topic(name).expect("it is there").id;
        let there = async move { core.shard.host().partitions_with_files(topic).await };
        !self.universe.run_until(machine, there).expect("a sound disk").is_empty()
    }

    /// Produces `count` records, retrying each until it is acknowledged. Returns their values.
    fn write(&self, name: &'static str, count: usize, what: &str) -> Vec<String> {
        let texts: Vec<String> = (0..count).map(|number| format!("{what} {number:600}")).collect();
        for text in &texts {
            while self.produce(name, text).is_none() {
                self.universe.pass(Duration::from_millis(100));
            }
        }
        texts
    }

    fn read(&self, name: &'static str) -> Vec<String> {
        self.consume(name).into_iter().map(|(_, text)| text).collect()
    }
}

#[test]
fn replicas_added_under_load_survive_the_loss_of_the_original_broker() {
    for seed in 0..4 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 1);
        let mut written = cluster.write("orders", 20, "before");
        let first = cluster.leader("orders").expect("somebody leads");
        let others = [(first + 1) % BROKERS, (first + 2) % BROKERS];
        assert_eq!(
            cluster.reassign(others[0], "orders", Some(&[first, others[0], others[1]])),
            ErrorCode::None
        );
        written.extend(cluster.write("orders", 20, "meanwhile"));
        cluster.universe.pass(SETTLED);
        assert_eq!(
            (cluster.list_ongoing_reassignments(first), cluster.in_sync("orders")),
            (vec![], 3),
            "seed {seed}"
        );
        cluster.kill(first);
        cluster.universe.pass(SETTLED);
        written.extend(cluster.write("orders", 3, "without it"));
        assert_eq!(cluster.read("orders"), written, "seed {seed}");
    }
}

#[test]
fn replica_moves_to_another_broker_and_back_with_all_records() {
    for seed in 0..4 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 1);
        let mut written = cluster.write("orders", 20, "here");
        let here = cluster.leader("orders").expect("somebody leads");
        let there = (here + 1) % BROKERS;
        for (from, to) in [(here, there), (there, here), (here, there)] {
            assert_eq!(cluster.reassign(from, "orders", Some(&[to])), ErrorCode::None);
            cluster.universe.pass(SETTLED);
            assert_eq!(cluster.leader("orders"), Some(to), "seed {seed}");
            assert!(!cluster.has_files(from, "orders"), "seed {seed}: its files are gone");
            written.extend(cluster.write("orders", 5, "there"));
            // Recovery must ignore journal entries from an earlier assignment of the replica to this broker.
            cluster.crash(from);
            cluster.crash(to);
            cluster.start_all();
            cluster.universe.pass(WHOLE);
            assert_eq!(cluster.read("orders"), written, "seed {seed}");
            assert!(!cluster.has_files(from, "orders"), "seed {seed}: the power brought none back");
        }
    }
}

#[test]
fn replica_returns_while_the_removal_of_its_old_files_is_queued() {
    for seed in 0..6 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 1);
        let mut written = cluster.write("orders", 20, "here");
        let here = cluster.leader("orders").expect("somebody leads");
        let disk = cluster.universe.machine(here).clone();
        let has_queued_files = || disk.has_file(|name| name.contains("/dead-"));

        // Recovery writes the records to a segment. The queue then cannot remove it.
        cluster.crash(here);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        disk.faults(|faults| (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![DiskOp::Remove]));
        for to in [(here + 1) % BROKERS, here] {
            assert_eq!(cluster.reassign(to, "orders", Some(&[to])), ErrorCode::None);
            cluster.universe.pass(SETTLED);
            written.extend(cluster.write("orders", 5, "moved"));
        }
        assert!(cluster.leader("orders") == Some(here) && has_queued_files(), "seed {seed}");

        // Cut the power before, during or after the retry.
        disk.faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(Duration::from_millis(250 * seed));
        cluster.crash(here);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.read("orders"), written, "seed {seed}");
        assert!(!has_queued_files(), "seed {seed}");
    }
}

#[test]
fn reassignment_is_listed_and_can_be_cancelled() {
    let mut cluster = Cluster::start(7);
    cluster.create_replicated("orders", 1, 1);
    let written = cluster.write("orders", 3, "here");
    let here = cluster.leader("orders").expect("somebody leads");
    let (there, third) = ((here + 1) % BROKERS, (here + 2) % BROKERS);
    assert_eq!(cluster.reassign(third, "orders", None), ErrorCode::NoReassignmentInProgress);
    cluster.kill(there);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.reassign(third, "orders", Some(&[there])), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    let expected = (vec![id(there), id(here)], vec![id(there)], vec![id(here)]);
    assert_eq!(
        cluster.list_ongoing_reassignments(third),
        [expected],
        "it waits for a broker that is not there"
    );
    assert_eq!(cluster.reassign(third, "orders", None), ErrorCode::None);
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!((cluster.list_ongoing_reassignments(there), cluster.leader("orders")), (vec![], Some(here)));
    assert_eq!(cluster.read("orders"), written);
}

#[test]
fn reassignment_completes_despite_the_failure_of_any_broker() {
    for seed in 0..12 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 2);
        let mut written = cluster.write("orders", 30, "before");
        let leader = cluster.leader("orders").expect("somebody leads");
        let image = cluster.nodes[leader].as_ref().expect("it runs").cores[0].catalog().image().clone();
        let replicas = &image.topic("orders").expect("it is there").partitions[0].replicas;
        let third = (0..BROKERS).find(|machine| replicas.iter().all(|node| node.0 != id(*machine)));
        let third = third.expect("two have it");
        assert_eq!(cluster.reassign(leader, "orders", Some(&[third, leader])), ErrorCode::None);
        cluster.universe.pass(Duration::from_millis(cluster.universe.random(|r| r.within(0..400))));
        cluster.crash(seed as usize % BROKERS);
        cluster.universe.pass(SETTLED);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        written.extend(cluster.write("orders", 3, "behind"));
        assert_eq!(
            (cluster.list_ongoing_reassignments(leader), cluster.in_sync("orders")),
            (vec![], 2),
            "seed {seed}"
        );
        assert_eq!(cluster.read("orders"), written, "seed {seed}");
    }
}

#[test]
fn offsets_topic_gains_replicas_as_brokers_join() {
    let mut cluster = Cluster::found(3, 2, BROKERS);
    cluster.universe.pass(SETTLED);
    let here = 0;
    cluster.ask(here, async |connection| {
        let request = find_coordinator::Request { coordinator_keys: vec!["group"], ..Default::default() };
        connection.call(4, &request).await.expect("an answer");
    });
    let replicas = |cluster: &Cluster| {
        let image = cluster.nodes[here].as_ref().expect("it runs").cores[0].catalog().image().clone();
        let topic = image.topic("__consumer_offsets").expect("it was created").clone();
        let counts = topic.partitions.iter().map(|state| (state.replicas.len(), state.isr.len()));
        counts.collect::<std::collections::BTreeSet<_>>().into_iter().collect::<Vec<_>>()
    };
    assert_eq!(replicas(&cluster), [(2, 2)]);
    cluster.give_directory(2);
    cluster.start_all();
    cluster.universe.pass(Duration::from_secs(60));
    assert_eq!(replicas(&cluster), [(3, 3)]);
    assert_eq!(cluster.list_ongoing_reassignments(here), []);
}

#[test]
fn new_replica_respects_the_replication_throttle() {
    const RATE: &str = "leader.replication.throttled.rate";
    let cluster = Cluster::start(4);
    let list = vec![TopicConfig { name: "leader.replication.throttled.replicas", value: Some("*") }];
    let (num_partitions, replication_factor) = (1, 1);
    let topic = create_topics::Topic {
        name: "orders",
        num_partitions,
        replication_factor,
        configs: list,
        ..Default::default()
    };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    (0..20).for_each(|_| assert!(cluster.produce("orders", &"x".repeat(50_000)).is_some()));
    let here = cluster.leader("orders").expect("somebody leads");
    let throttle = |config_operation, value| {
        let code = cluster.ask(here, async move |connection| {
            let config = configs::AlterableConfig { name: RATE, config_operation, value };
            let resource =
                configs::Resource { resource_type: BROKER, resource_name: "", configs: vec![config] };
            let request = configs::Request { resources: vec![resource], validate_only: false };
            let bytes = connection.call(1, &request).await.expect("an answer");
            let response = configs::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses");
            response.responses[0].error_code
        });
        assert_eq!(code, ErrorCode::None);
    };
    // Copying 1 MB takes 100 s with this throttle, and almost no time without it.
    throttle(OPERATION_SET, Some("10000"));
    let all: Vec<usize> = (0..BROKERS).map(|at| (here + at) % BROKERS).collect();
    assert_eq!(cluster.reassign(here, "orders", Some(&all)), ErrorCode::None);
    cluster.universe.pass(Duration::from_secs(30));
    assert_eq!((cluster.list_ongoing_reassignments(here).len(), cluster.in_sync("orders")), (1, 1));
    throttle(OPERATION_DELETE, None);
    cluster.universe.pass(SETTLED);
    assert_eq!((cluster.list_ongoing_reassignments(here), cluster.in_sync("orders")), (vec![], 3));
}

#[test]
fn new_replica_copies_closed_segments_without_the_journal() {
    let cluster = Cluster::start(3);
    let configs = vec![TopicConfig { name: "segment.bytes", value: Some("1048576") }];
    let topic = create_topics::Topic {
        name: "orders",
        num_partitions: 1,
        replication_factor: 1,
        configs,
        ..Default::default()
    };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    // A segment holds 13 batches and a replication request holds 3. With 40 batches, the last request therefore spans
    // a closed segment and the active segment.
    let written = cluster.write("orders", 40, &"o".repeat(78_000));
    let to = (cluster.leader("orders").expect("somebody leads") + 1) % BROKERS;
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.reassign(0, "orders", Some(&[to])), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.leader("orders"), Some(to));
    assert!(cluster.read("orders") == written);
    let stats = cluster.nodes[to].as_ref().expect("it runs").cores.iter().map(|core| core.shard.stats());
    let stats = stats.max_by_key(|stats| stats.bytes_in).expect("it has cores");
    assert!(stats.segments_adopted == 3 && stats.journal_bytes < stats.bytes_in / 5, "{stats:?}");
}
