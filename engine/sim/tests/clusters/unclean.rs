//! Tests unclean leader elections. When the whole ISR is down, an out-of-sync replica is elected only if that is
//! enabled or requested, and the result is permanent.

use std::time::Duration;

use base::{NodeId, Offset};
use metadata::PartitionState;
use storage::shard::DeleteRecords;
use uuid::Uuid;
use wire::create_topics::{ReplicaAssignment, Topic, TopicConfig};
use wire::{ErrorCode, Message, Reader, elect_leaders, incremental_alter_configs as alter};

use crate::cluster::{Cluster, SETTLED, WHOLE, id};
use crate::txn_client::replica;

/// Enough time for an automatic unclean election to stop waiting for a missing replica.
const LOST: Duration = Duration::from_secs(12);

const SETTING: &str = "unclean.leader.election.enable";
const UNCLEAN: i8 = 1;

/// Broker 1, the partition's only in-sync replica. Broker 2 has an out-of-sync replica, and broker 3 has none.
const HAS_ALL: usize = 0;
const HAS_SOME: usize = 1;
const OTHER: usize = 2;

impl Cluster {
    fn start_with_two_replicas(seed: u64) -> Cluster {
        let cluster = Cluster::start(seed);
        cluster.create_orders_on(&[HAS_ALL, HAS_SOME]);
        cluster
    }

    fn create_orders_on(&self, machines: &[usize]) {
        let replicas = machines.iter().copied().map(id).collect();
        let topic = Topic {
            name: "orders",
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids: replicas }],
            configs: vec![TopicConfig { name: "min.insync.replicas", value: Some("1") }],
        };
        assert_eq!(self.create_as(OTHER, topic), ErrorCode::None);
    }

    /// Produces three records to both replicas, then kills one replica and produces four more.
    fn let_one_replica_fall_behind(&mut self) {
        (0..3).for_each(|at| assert_eq!(self.produce("orders", "kept"), Some(at)));
        self.kill(HAS_SOME);
        self.universe.pass(SETTLED);
        (3..7).for_each(|at| assert_eq!(self.produce("orders", "lost"), Some(at)));
    }

    /// Kills a broker and keeps it from being restarted. Returns the directory ID that is needed to bring it back.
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

    /// Enables unclean elections, for the topic or as the cluster-wide default.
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

    /// Asserts that both replicas are in the ISR, with their log end and high watermark at `log_end`.
    fn check_whole(&self, log_end: i64) {
        assert_eq!(self.in_sync("orders"), 2);
        for machine in [HAS_ALL, HAS_SOME] {
            let ends = self.ends_on(machine, "orders").expect("it has a replica");
            assert_eq!((ends.log_end, ends.high_watermark), (Offset(log_end), Offset(log_end)), "{machine}");
        }
    }
}

#[test]
fn out_of_sync_replica_is_elected_only_on_request() {
    let mut cluster = Cluster::start_with_two_replicas(1);
    cluster.let_one_replica_fall_behind();
    let directory = cluster.lose(HAS_ALL);
    cluster.start_all();
    cluster.universe.pass(LOST + LOST);
    assert_eq!(cluster.leader("orders"), None, "it is off by default");
    assert_eq!(cluster.state().isr, [NodeId(id(HAS_ALL))]);
    // Any broker accepts the ElectLeaders request.
    assert_eq!(cluster.elect(OTHER), ErrorCode::None);
    assert_eq!(cluster.elect(HAS_SOME), ErrorCode::ElectionNotNeeded);
    let state = cluster.state();
    assert_eq!((state.leader, &state.isr[..]), (Some(NodeId(id(HAS_SOME))), &[NodeId(id(HAS_SOME))][..]));
    assert_eq!(cluster.texts(), ["kept"; 3]);
    assert_eq!(cluster.produce("orders", "new"), Some(3));
    // The former leader returns as a follower.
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
fn enabling_unclean_elections_elects_a_leader_for_an_offline_partition() {
    // Test the topic setting and the cluster-wide default.
    for (seed, (kind, name)) in [(2, "orders"), (4, "")].into_iter().enumerate() {
        let mut cluster = Cluster::start_with_two_replicas(seed as u64);
        cluster.let_one_replica_fall_behind();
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
fn quick_leader_restart_does_not_trigger_an_unclean_election() {
    for seed in 0..3 {
        let mut cluster = Cluster::start_with_two_replicas(seed);
        cluster.allow(2, "orders");
        cluster.let_one_replica_fall_behind();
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
fn records_are_readable_below_min_isr_after_an_unclean_election() {
    let mut cluster = Cluster::start_with_two_replicas(3);
    (0..3).for_each(|at| assert_eq!(cluster.produce("orders", "kept"), Some(at)));
    cluster.kill(HAS_SOME);
    cluster.universe.pass(SETTLED);
    // Raise `min.insync.replicas` only now, so that the stopped replica does not become an eligible leader replica
    // (ELR).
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
fn isolated_leader_truncates_committed_records_after_an_unclean_election() {
    for seed in 0..3 {
        let mut cluster = Cluster::start_with_two_replicas(seed);
        cluster.let_one_replica_fall_behind();
        assert_eq!(cluster.texts().len(), 7, "consumers have seen all of it");
        let apart = |cluster: &Cluster, blocked| {
            for other in [HAS_SOME, OTHER] {
                cluster.universe.net().block(HAS_ALL, other, blocked);
                cluster.universe.net().block(other, HAS_ALL, blocked);
            }
        };
        apart(&cluster, true);
        cluster.universe.pass(SETTLED);
        // Restarting the stopped broker restores a quorum without the isolated leader.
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
fn follower_resets_a_log_that_starts_after_the_leaders_log_end() {
    for is_killed in [false, true] {
        let mut cluster = Cluster::start_with_two_replicas(5);
        cluster.let_one_replica_fall_behind();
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
fn replica_on_an_empty_disk_is_not_elected_over_one_with_records() {
    for is_allowed in [false, true] {
        let mut cluster = Cluster::start_with_two_replicas(6);
        if is_allowed {
            cluster.allow(2, "orders");
        }
        cluster.let_one_replica_fall_behind();
        cluster.kill(HAS_ALL);
        cluster.universe.machine(HAS_ALL).swap_in_empty_disk();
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
        cluster.let_one_replica_fall_behind();
        cluster.lose(HAS_ALL);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        cluster.universe.freeze(OTHER, pause);
        assert_eq!(cluster.elect_within(HAS_SOME, timeout_ms), expected);
    }
}

#[test]
fn isolated_controller_does_not_get_its_own_shorter_log_elected_when_it_returns() {
    const VOTERS: usize = 5;
    const HAS_MOST: usize = 3;

    let mut cluster = Cluster::bootstrap_with_settings(1, (VOTERS, VOTERS), &[]);
    cluster.create_orders_on(&[HAS_ALL, HAS_SOME, HAS_MOST]);
    cluster.let_one_replica_fall_behind();
    cluster.kill(HAS_MOST);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.produce("orders", "only copy"), Some(7));
    cluster.lose(HAS_ALL);

    for attempt in 0.. {
        cluster.start_all();
        cluster.universe.pass(LOST);
        let leads = |machine: &usize| {
            cluster.nodes[*machine].as_ref().is_some_and(|node| node.cores[0].metadata.leads_quorum())
        };
        let controller = (0..VOTERS).find(leads).expect("an active controller");
        if controller == HAS_SOME {
            break;
        }
        assert!(attempt < 20, "the broker with the shortest log never became the controller");
        cluster.kill(controller);
        cluster.universe.pass(SETTLED);
    }

    // The controller begins the election, and gets no response about the longer log.
    cluster.allow(2, "orders");
    for (is_blocked, time) in [(true, SETTLED), (false, WHOLE + LOST)] {
        for other in (0..VOTERS).filter(|other| *other != HAS_SOME) {
            cluster.universe.net().block(HAS_SOME, other, is_blocked);
            cluster.universe.net().block(other, HAS_SOME, is_blocked);
        }
        cluster.universe.pass(time);
    }
    assert_eq!(cluster.texts().len(), 7);
}
