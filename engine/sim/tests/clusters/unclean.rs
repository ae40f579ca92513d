//! Where every replica that is in sync is gone, one that is not leads: only if it is allowed or asked for, and then for good.

use std::time::Duration;

use base::{NodeId, Offset};
use metadata::PartitionState;
use storage::shard::DeleteRecords;
use uuid::Uuid;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, Message, Reader, elect_leaders, incremental_alter_configs as alter};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};
use crate::txn_client::replica;

/// Long enough for whoever is away to count as lost.
const LOST: Duration = Duration::from_secs(12);

const SETTING: &str = "unclean.leader.election.enable";
const UNCLEAN: i8 = 1;

/// Broker 1 alone is in sync with a partition that broker 2 has too; broker 3 has none of it.
const HAS_ALL: usize = 0;
const HAS_SOME: usize = 1;
const OTHER: usize = 2;

impl Cluster {
    fn start_with_two_replicas(seed: u64) -> Cluster {
        let cluster = Cluster::start(seed);
        let replicas = [HAS_ALL, HAS_SOME].map(id).to_vec();
        let topic = Topic {
            name: "orders",
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids: replicas }],
            configs: vec![TopicConfig { name: "min.insync.replicas", value: Some("1") }],
        };
        assert_eq!(cluster.create_as(OTHER, topic), ErrorCode::None);
        cluster
    }

    /// Sends records that both have, and then some that only one has.
    fn part_ways(&mut self) {
        (0..3).for_each(|at| assert_eq!(self.produce("orders", "kept"), Some(at)));
        self.kill(HAS_SOME);
        self.universe.pass(SETTLED);
        (3..7).for_each(|at| assert_eq!(self.produce("orders", "lost"), Some(at)));
    }

    /// The machine is gone with its disk, as far as anybody knows. Gives what it takes to bring it back.
    fn lose(&mut self, machine: usize) -> Option<Uuid> {
        self.kill(machine);
        self.directories[machine].take()
    }

    fn state(&self) -> PartitionState {
        let node = self.nodes[OTHER].as_ref().expect("it runs");
        node.cores[0].catalog().image().topic("orders").expect("it was created").partitions[0].clone()
    }

    pub(crate) fn elect(&self, machine: usize) -> ErrorCode {
        self.elect_within(machine, 60_000)
    }

    fn elect_within(&self, machine: usize, timeout_ms: i32) -> ErrorCode {
        self.ask(machine, async move |connection| {
            let topics = vec![elect_leaders::Topic { topic: "orders", partitions: vec![0] }];
            let topic_partitions = Some(topics);
            let request = elect_leaders::Request { election_type: UNCLEAN, topic_partitions, timeout_ms };
            let bytes = connection.call(2, &request).await.expect("an answer");
            let response = elect_leaders::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
            response.replica_election_results[0].partition_result[0].error_code
        })
    }

    /// Allows unclean elections, for the topic or by the default of all brokers.
    fn allow(&self, resource_type: i8, resource_name: &'static str) {
        self.alter_one(resource_type, resource_name, (SETTING, "true"));
    }

    fn alter_one(
        &self,
        resource_type: i8,
        resource_name: &'static str,
        (name, value): (&'static str, &'static str),
    ) {
        let altered = self.ask(OTHER, async move |connection| {
            let configs = vec![alter::AlterableConfig { name, config_operation: 0, value: Some(value) }];
            let resources = vec![alter::Resource { resource_type, resource_name, configs }];
            let request = alter::Request { resources, ..Default::default() };
            let bytes = connection.call(1, &request).await.expect("an answer");
            let response = alter::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses");
            response.responses[0].error_code
        });
        assert_eq!(altered, ErrorCode::None);
    }

    fn texts(&self) -> Vec<String> {
        self.consume("orders").into_iter().map(|(_, text)| text).collect()
    }

    /// Both replicas are in sync, and have the same.
    fn check_whole(&self, log_end: i64) {
        assert_eq!(self.in_sync("orders"), 2);
        for machine in [HAS_ALL, HAS_SOME] {
            let ends = self.ends_on(machine, "orders").expect("it has a replica");
            assert_eq!((ends.log_end, ends.high_watermark), (Offset(log_end), Offset(log_end)), "{machine}");
        }
    }
}

#[test]
fn nobody_leads_who_lacks_something_unless_it_is_asked_for() {
    let mut cluster = Cluster::start_with_two_replicas(1);
    cluster.part_ways();
    let directory = cluster.lose(HAS_ALL);
    cluster.start_all();
    cluster.universe.pass(LOST + LOST);
    assert_eq!(cluster.leader("orders"), None, "it is off by default");
    assert_eq!(cluster.state().isr, [NodeId(id(HAS_ALL))]);
    // Any broker may be asked.
    assert_eq!(cluster.elect(OTHER), ErrorCode::None);
    assert_eq!(cluster.elect(HAS_SOME), ErrorCode::ElectionNotNeeded);
    let state = cluster.state();
    assert_eq!((state.leader, &state.isr[..]), (Some(NodeId(id(HAS_SOME))), &[NodeId(id(HAS_SOME))][..]));
    assert_eq!(cluster.texts(), ["kept"; 3]);
    assert_eq!(cluster.produce("orders", "new"), Some(3));
    // Whoever had everything follows.
    cluster.directories[HAS_ALL] = directory;
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.texts(), ["kept", "kept", "kept", "new"]);
    cluster.check_whole(4);
    cluster.kill(HAS_SOME);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.texts(), ["kept", "kept", "kept", "new"], "the other one leads with the same");
}

#[test]
fn a_partition_without_a_leader_gets_one_as_soon_as_its_setting_allows_who_is_left() {
    // Of the topic, and of all brokers.
    for (seed, (kind, name)) in [(2, "orders"), (4, "")].into_iter().enumerate() {
        let mut cluster = Cluster::start_with_two_replicas(seed as u64);
        cluster.part_ways();
        cluster.lose(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(LOST);
        assert_eq!(cluster.leader("orders"), None);
        cluster.allow(kind, name);
        cluster.universe.pass(Duration::from_secs(1));
        assert_eq!((cluster.leader("orders"), cluster.texts()), (Some(HAS_SOME), vec!["kept".to_owned(); 3]));
    }
}

#[test]
fn a_broker_that_is_started_again_at_once_loses_nothing_where_others_may_lead() {
    for seed in 0..3 {
        let mut cluster = Cluster::start_with_two_replicas(seed);
        cluster.allow(2, "orders");
        cluster.part_ways();
        let directory = cluster.lose(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.directories[HAS_ALL] = directory;
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.texts().len(), 7, "seed {seed}");
        assert_eq!(cluster.state().unclean_epoch, None);
    }
}

#[test]
fn what_is_left_can_be_read_though_too_few_are_in_sync() {
    let mut cluster = Cluster::start_with_two_replicas(3);
    (0..3).for_each(|at| assert_eq!(cluster.produce("orders", "kept"), Some(at)));
    cluster.kill(HAS_SOME);
    cluster.universe.pass(SETTLED);
    // Raised only now, so that the stopped replica is not in the ELR.
    cluster.alter_one(2, "orders", ("min.insync.replicas", "2"));
    cluster.lose(HAS_ALL);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.elect(OTHER), ErrorCode::None);
    cluster.universe.pass(Duration::from_secs(1));
    assert_eq!(cluster.texts(), ["kept"; 3]);
    assert_eq!(cluster.produce("orders", "refused"), None);
}

#[test]
fn a_leader_that_nobody_reached_drops_what_it_alone_has_shown() {
    for seed in 0..3 {
        let mut cluster = Cluster::start_with_two_replicas(seed);
        cluster.part_ways();
        assert_eq!(cluster.texts().len(), 7, "consumers have seen all of it");
        let apart = |cluster: &Cluster, blocked| {
            for other in [HAS_SOME, OTHER] {
                cluster.universe.net().block(HAS_ALL, other, blocked);
                cluster.universe.net().block(other, HAS_ALL, blocked);
            }
        };
        apart(&cluster, true);
        cluster.universe.pass(SETTLED);
        // With it the others can decide.
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.elect(OTHER), ErrorCode::None, "seed {seed}");
        apart(&cluster, false);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.texts(), ["kept"; 3], "seed {seed}");
        cluster.check_whole(3);
    }
}

#[test]
fn a_log_that_begins_behind_the_end_of_its_leaders_begins_anew() {
    for is_killed in [false, true] {
        let mut cluster = Cluster::start_with_two_replicas(5);
        cluster.part_ways();
        // Like retention, this advances the log start offset without a record in the metadata.
        let (shard, key) = replica(&cluster, HAS_ALL, "orders");
        let deletion = [DeleteRecords { key, before: Some(Offset(6)) }];
        let delete = async move { shard.retention().delete_records(&deletion).await };
        assert_eq!(cluster.universe.run_until(HAS_ALL, delete), [Ok(Offset(6))]);
        let directory = cluster.lose(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.elect(OTHER), ErrorCode::None);
        cluster.directories[HAS_ALL] = directory;
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        cluster.check_whole(3);
        if is_killed {
            cluster.crash(HAS_ALL);
            cluster.start_all();
            cluster.universe.pass(WHOLE);
        }
        cluster.kill(HAS_SOME);
        cluster.universe.pass(SETTLED);
        assert_eq!((cluster.leader("orders"), cluster.texts()), (Some(HAS_ALL), vec!["kept".to_owned(); 3]));
        assert_eq!(cluster.produce("orders", "new"), Some(3));
    }
}

#[test]
fn an_empty_disk_leads_nothing_that_another_replica_has_some_of() {
    for is_allowed in [false, true] {
        let mut cluster = Cluster::start_with_two_replicas(6);
        if is_allowed {
            cluster.allow(2, "orders");
        }
        cluster.part_ways();
        cluster.kill(HAS_ALL);
        cluster.universe.machine(HAS_ALL).exchange_disk();
        cluster.give_directory(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(LOST);
        if !is_allowed {
            assert_eq!((cluster.leader("orders"), cluster.state().isr), (None, vec![]));
            assert_eq!(cluster.elect(OTHER), ErrorCode::None);
        }
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.texts(), ["kept"; 3]);
        cluster.check_whole(3);
    }
}

#[test]
fn an_unclean_election_waits_for_the_timeout_of_its_request() {
    for (timeout_ms, pause, expected) in
        [(60_000, LOST + SETTLED, ErrorCode::None), (500, SETTLED / 4, ErrorCode::RequestTimedOut)]
    {
        let mut cluster = Cluster::start_with_two_replicas(1);
        cluster.part_ways();
        cluster.lose(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.universe.freeze(OTHER, pause);
        assert_eq!(cluster.elect_within(HAS_SOME, timeout_ms), expected);
    }
}
