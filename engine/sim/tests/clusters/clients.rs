//! Tests what clients observe when brokers are slow or down, or when leadership changes.

use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use base::{CoreId, LeaderEpoch, Offset, PartitionKey, ProducerEpoch, ProducerId};
use engine::node::OFFSETS_TOPIC;
use metadata::{MetadataRecord, PartitionState, Position};
use sim_machine::runtime::SimRuntime;
use wire::create_topics::Topic;
use wire::{
    ErrorCode, List, Message, Reader, Records, delete_records, find_coordinator,
    incremental_alter_configs as alter, offset_commit, offset_for_leader_epoch as epochs, produce,
};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::follower_reads::VERSION;

/// Enough time for cluster operations that do not wait for a timeout.
const SOON: Duration = Duration::from_secs(1);

const GROUP: &str = "readers";

fn batch(bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_700_000_000_000, None, Some(&vec![7; bytes]), &[]);
    builder.finish()
}

impl Cluster {
    /// Returns a topic's partitions from the metadata of the first running broker.
    fn partitions(&self, name: &str) -> Vec<(PartitionKey, PartitionState)> {
        let node = self.nodes.iter().flatten().next().expect("one runs");
        let catalog = node.cores[0].catalog();
        let topic = catalog.image().topic(name).expect("it was created");
        topic.keyed().map(|(key, state)| (key, state.clone())).collect()
    }

    /// Returns the log start offset and high watermark of a broker's replica.
    fn bounds(&self, machine: usize, key: PartitionKey) -> (Offset, Offset) {
        let cores = &self.nodes[machine].as_ref().expect("it runs").cores;
        let ends = cores
            .iter()
            .find_map(|core| core.shard.replica_log().replica_offsets(key))
            .expect("it has a replica");
        (ends.log_start, ends.high_watermark)
    }

    /// Asks `machine` which broker coordinates the test's group.
    fn coordinator(&self, machine: usize) -> Option<usize> {
        self.ask(machine, async |connection| {
            let request = find_coordinator::Request { coordinator_keys: vec![GROUP], ..Default::default() };
            let bytes = connection.call(4, &request).await.expect("an answer");
            let response =
                find_coordinator::Response::decode(4, &mut Reader::new(&bytes)).expect("it parses");
            let told = response.coordinators.first().filter(|told| told.error_code == ErrorCode::None)?;
            usize::try_from(told.node_id - 1).ok()
        })
    }

    /// Commits an offset without joining the group. Returns `None` if no response arrives in time.
    pub(crate) fn commit(&self, coordinator: usize, topic: &'static str) -> Option<ErrorCode> {
        let runtime = SimRuntime::new(self.universe.machine(coordinator).clone(), true);
        self.ask(coordinator, async move |connection| {
            let partition = offset_commit::Partition { committed_offset: 1, ..Default::default() };
            let topic =
                offset_commit::Topic { name: topic, partitions: vec![partition], ..Default::default() };
            let request = offset_commit::Request {
                group_id: GROUP,
                generation_id_or_member_epoch: -1,
                topics: vec![topic],
                ..Default::default()
            };
            let bytes =
                runtime.run_with_timeout(SOON, connection.call(8, &request)).await?.expect("an answer");
            let response = offset_commit::Response::decode(8, &mut Reader::new(&bytes)).expect("it parses");
            Some(response.topics[0].partitions[0].error_code)
        })
    }

    /// Sends one record from an idempotent producer to partition 0 of `orders`, without retries.
    fn send_once(&self, leader: usize, core: usize, sequence: i32) -> ErrorCode {
        let mut connection = self.nodes[leader].as_ref().expect("it runs").connect(core);
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(9), ProducerEpoch(0), sequence);
        builder.push(1_700_000_000_000, None, Some(b"order"), &[]);
        let batch = builder.finish();
        self.universe.run_until(leader, async move {
            let partitions = [produce::PartitionData { index: 0, records: Records::copied(&batch) }];
            let partition_data = List::of(&partitions);
            let topics = [produce::TopicData { name: "orders", partition_data, ..Default::default() }];
            let (timeout_ms, topic_data) = (1_000, List::of(&topics));
            let request = produce::Request { acks: -1, timeout_ms, topic_data, ..Default::default() };
            let body = connection.call(9, &request).await.expect("an answer");
            let response = produce::Response::decode(9, &mut Reader::new(&body)).expect("it parses");
            let topic = response.responses.iter().next().expect("the topic");
            topic.partition_responses.iter().next().expect("the partition").error_code
        })
    }

    /// Sends a consumer's OffsetForLeaderEpoch request for partition 0 of `orders`, and returns the error code.
    fn ask_epoch_end(&self, machine: usize, leader_epoch: i32) -> ErrorCode {
        self.ask(machine, async move |connection| {
            let partition = epochs::Partition { partition: 0, current_leader_epoch: -1, leader_epoch };
            let topics = vec![epochs::Topic { topic: "orders", partitions: vec![partition] }];
            let body =
                connection.call(4, &epochs::Request { replica_id: -1, topics }).await.expect("an answer");
            let response = epochs::Response::decode(4, &mut Reader::new(&body)).expect("it parses");
            response.topics[0].partitions[0].error_code
        })
    }

    /// Sends DeleteRecords for partition 0 of `orders`. Returns the error code and the new log start offset.
    fn delete_orders(&self, leader: usize, offset: i64) -> (ErrorCode, i64) {
        self.ask(leader, async move |connection| {
            let partitions = vec![delete_records::Partition { partition_index: 0, offset }];
            let topics = vec![delete_records::Topic { name: "orders", partitions }];
            let request = delete_records::Request { topics, timeout_ms: 10_000 };
            let bytes = connection.call(2, &request).await.expect("an answer");
            let response = delete_records::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
            let told = &response.topics[0].partitions[0];
            (told.error_code, told.low_watermark)
        })
    }

    /// Creates a group by committing an offset, and returns its coordinator.
    pub(crate) fn begin_group(&self) -> usize {
        assert_eq!(self.create(0, "orders", 1), ErrorCode::None);
        for _ in 0..50 {
            if let Some(coordinator) = self.coordinator(0)
                && self.commit(coordinator, "orders") == Some(ErrorCode::None)
            {
                return coordinator;
            }
            self.universe.pass(Duration::from_millis(100));
        }
        panic!("nobody coordinates");
    }
}

#[test]
fn produce_is_not_blocked_by_another_partition_waiting_for_offline_replicas() {
    let mut cluster = Cluster::start(1);
    cluster.create_replicated("orders", 12, 3);
    let alone = Topic { name: "logs", num_partitions: 12, replication_factor: 1, ..Default::default() };
    assert_eq!(cluster.create_as(0, alone), ErrorCode::None);
    // Pick two partitions on core 1 of the same broker. The clients connect to core 0.
    let on_second = |name| cluster.partitions(name).into_iter().filter(|(_, state)| state.core == CoreId(1));
    let places =
        on_second("orders").flat_map(|orders| on_second("logs").map(move |logs| (orders.clone(), logs)));
    let found = places.into_iter().find(|((_, orders), (_, logs))| orders.leader == logs.leader);
    let ((orders, state), (logs, _)) = found.expect("two that one core leads");
    let leader = state.leader.expect("somebody leads").0 as usize - 1;
    (0..BROKERS).filter(|machine| *machine != leader).for_each(|machine| cluster.kill(machine));

    let send = |name, key: PartitionKey, acks, bytes| {
        let mut connection = cluster.connect(leader);
        let batch = batch(bytes);
        let partitions = [produce::PartitionData { index: key.index, records: Records::copied(&batch) }];
        let topics =
            [produce::TopicData { name, partition_data: List::of(&partitions), ..Default::default() }];
        let (timeout_ms, topic_data) = (60_000, List::of(&topics));
        connection.send(9, &produce::Request { acks, timeout_ms, topic_data, ..Default::default() });
        connection
    };
    // Send more than the in-flight limit between two cores. None of these requests can be acknowledged.
    let _waiting: Vec<_> = (0..12).map(|_| send("orders", orders, -1, 900_000)).collect();
    cluster.universe.pass(SOON);
    let mut connection = send("logs", logs, 1, 10);
    let runtime = SimRuntime::new(cluster.universe.machine(leader).clone(), true);
    let told = cluster.universe.run_until(leader, async move {
        let answer = connection.receive(wire::ApiKey::Produce, 9, connection.correlation());
        runtime.run_with_timeout(SOON, answer).await.map(|answer| answer.is_ok())
    });
    assert_eq!(told, Some(true));
}

#[test]
fn new_producer_cannot_skip_a_rejected_first_batch() {
    for seed in 0..4 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 2);
        let (_, state) = cluster.partitions("orders").remove(0);
        let leader = cluster.leader("orders").expect("somebody leads");
        let follower = state.replicas.iter().map(|node| node.0 as usize - 1).find(|node| *node != leader);
        // Alternate the core that the client connects to, so that only some seeds connect to the core that hosts the
        // partition.
        let send = |cluster: &Cluster, sequence| cluster.send_once(leader, seed as usize % 2, sequence);
        cluster.kill(follower.expect("there are two"));
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, 0), ErrorCode::NotEnoughReplicas, "seed {seed}");
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        // The second batch was already in flight when the first was rejected.
        assert_eq!(send(&cluster, 1), ErrorCode::OutOfOrderSequenceNumber, "seed {seed}");
        assert_eq!((send(&cluster, 0), send(&cluster, 1)), (ErrorCode::None, ErrorCode::None), "seed {seed}");
    }
}

#[test]
fn late_retry_of_a_batch_is_deduplicated_after_broker_restarts() {
    let mut cluster = Cluster::start(1);
    cluster.create_replicated("orders", 1, 3);
    let send = |cluster: &Cluster, sequence| {
        cluster.send_once(cluster.leader("orders").expect("somebody leads"), 0, sequence)
    };
    // Send more than five batches before the retry. The Java producer can do that, because it sends new batches to
    // the next leader before its requests to the previous leader time out.
    (0..9).for_each(|sequence| assert_eq!(send(&cluster, sequence), ErrorCode::None));
    for machine in 0..BROKERS {
        let node = cluster.nodes[machine].take().expect("it runs");
        cluster.universe.run_until(machine, async move { node.stop().await.expect("a sound disk") });
        cluster.universe.crash(machine);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(send(&cluster, 1), ErrorCode::DuplicateSequenceNumber, "{machine} was restarted");
    }
    assert_eq!(send(&cluster, 9), ErrorCode::None);
}

/// Regression test: the old leader returned `OUT_OF_ORDER_SEQUENCE_NUMBER` for a producer's next batch, which is
/// fatal in librdkafka, and `OFFSET_OUT_OF_RANGE` for a valid consumer position.
#[test]
fn isolated_leader_returns_not_leader_for_requests_ahead_of_its_log() {
    for seed in 0..4 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        // Alternate the core that the client connects to, so that only some seeds connect to the core that hosts the
        // partition.
        let core = seed as usize % 2;
        let leader_for = |machine| cluster.leaders(machine, "orders").0[0] as usize - 1;
        let old = leader_for(0);
        assert_eq!(cluster.send_once(old, core, 0), ErrorCode::None);
        for other in (0..BROKERS).filter(|machine| *machine != old) {
            cluster.universe.net().block(old, other, true);
            cluster.universe.net().block(other, old, true);
        }
        cluster.universe.pass(WHOLE);
        let new = leader_for((old + 1) % BROKERS);
        assert_eq!((leader_for(old), new == old), (old, false), "seed {seed}: it has not heard");
        assert_eq!(cluster.send_once(new, core, 1), ErrorCode::None);

        let ahead = |machine, by: i32| {
            let fetched = cluster.fetch(machine, VERSION, machine, by.into()).error;
            (cluster.send_once(machine, core, by), fetched)
        };
        let elsewhere = ErrorCode::NotLeaderOrFollower;
        assert_eq!(ahead(old, 2), (elsewhere, elsewhere), "seed {seed}");
        assert_eq!(cluster.ask_epoch_end(old, 1), elsewhere, "seed {seed}");
        assert_eq!(cluster.delete_orders(old, 2).0, elsewhere, "seed {seed}");
        assert_eq!(cluster.delete_orders(new, 3).0, ErrorCode::OffsetOutOfRange, "seed {seed}");
        let denied = (ErrorCode::OutOfOrderSequenceNumber, ErrorCode::OffsetOutOfRange);
        assert_eq!(ahead(new, 3), denied, "seed {seed}: the real leader knows");
        assert_eq!(cluster.ask_epoch_end(new, 9), ErrorCode::None, "seed {seed}");
    }
}

#[test]
fn replication_does_not_wait_for_metadata_on_a_broker_with_a_slow_disk() {
    let cluster = Cluster::start(2);
    cluster.create_replicated("orders", 12, 3);
    // Every broker must know the topic before the fault begins.
    cluster.universe.pass(Duration::from_secs(1));
    let leads_quorum =
        |machine: &usize| cluster.nodes[*machine].as_ref().expect("it runs").cores[0].metadata.leads_quorum();
    let slow = (0..BROKERS).find(|machine| !leads_quorum(machine)).expect("one leads");
    let is_id = |node: base::NodeId, machine: usize| node.0 as usize == machine + 1;
    let partitions = cluster.partitions("orders");
    let found = partitions.iter().find(|(_, state)| {
        state.core == CoreId(0) && state.leader.is_some_and(|leader| !is_id(leader, slow))
    });
    let index = found.expect("the first core leads some").0.index;
    let world = cluster.universe.machine(slow);
    let mut logs = world.files(|name| name.starts_with("meta/log-"));
    let (log, _) = logs.pop().expect("a log of the metadata");
    world.faults(|faults| faults.stall_writes_of = Some(log.leak()));
    assert_eq!(cluster.create((slow + 1) % BROKERS, "more", 1), ErrorCode::None);
    assert_eq!(cluster.produce_to("orders", index, "one"), Some(0));
    let other = cluster.nodes[(slow + 1) % BROKERS].as_ref().expect("it runs").cores[0].catalog();
    let topic = other.image().topic("orders").expect("it was created");
    assert_eq!(topic.partitions[index as usize].isr.len(), BROKERS, "nobody had to leave first");
}

#[test]
fn deleted_records_stay_deleted_after_a_leader_change() {
    for seed in 0..3 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        (0..3).for_each(|n| assert_eq!(cluster.produce("orders", "before"), Some(n)));
        let leader = cluster.leader("orders").expect("somebody leads");
        assert_eq!(cluster.delete_orders(leader, 2), (ErrorCode::None, 2), "seed {seed}");
        let (key, _) = cluster.partitions("orders")[0];
        cluster.kill(leader);
        for machine in (0..BROKERS).filter(|machine| *machine != leader) {
            assert_eq!(cluster.bounds(machine, key).0, Offset(2), "seed {seed}");
        }
    }
}

/// Regression test: a follower confirmed a DeleteRecords while it was still flushing the affected records. It could
/// later become the leader and serve them again.
#[test]
fn follower_applies_delete_records_while_catching_up() {
    let mut tried = 0;
    for seed in 0..6 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        let leader = cluster.leader("orders").expect("somebody leads");
        let away = (leader + 1) % BROKERS;
        cluster.kill(away);
        cluster.universe.pass(SETTLED);
        if cluster.nodes[leader].as_ref().expect("it runs").cores[0].metadata.leads_quorum() {
            // Skip this seed. The leader is also the active controller, and a broker that is cut off from it cannot
            // register.
            continue;
        }
        tried += 1;
        (0..6).for_each(|n| assert_eq!(cluster.produce("orders", "before"), Some(n)));
        let block = |cluster: &Cluster, is_blocked| {
            cluster.universe.net().block(leader, away, is_blocked);
            cluster.universe.net().block(away, leader, is_blocked);
        };
        block(&cluster, true);
        cluster.start_some(vec![away]);
        cluster.universe.machine(away).faults(|faults| faults.flushes_late = SOON / 3);
        block(&cluster, false);
        let ends = || cluster.ends_on(away, "orders").expect("it has a replica");
        let step = || cluster.universe.pass(Duration::from_millis(1));
        let is_on_its_way = (0..20_000).any(|_| {
            step();
            ends().log_end == Offset(6)
        });
        assert!(is_on_its_way && ends().durable < Offset(6), "seed {seed}");
        assert_eq!(cluster.delete_orders(leader, 4), (ErrorCode::None, 4), "seed {seed}");
        let joins = (0..20_000).any(|_| {
            step();
            cluster.in_sync("orders") == BROKERS
        });
        assert!(joins, "seed {seed}");
        assert_eq!(ends().log_start, Offset(4), "seed {seed}");
    }
    assert!(tried > 0, "one broker leads everything");
}

#[test]
fn new_leader_serves_committed_records_below_min_isr() {
    for seed in 0..3 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 2);
        assert_eq!(cluster.produce("orders", "the last for a while"), Some(0));
        cluster.universe.pass(SOON);
        let leader = cluster.leader("orders").expect("somebody leads");
        cluster.kill(leader);
        cluster.universe.pass(SETTLED);
        assert_ne!(cluster.leader("orders"), Some(leader));
        assert_eq!(cluster.consume("orders").len(), 1, "seed {seed}");
    }
}

#[test]
fn restarted_leader_serves_committed_records_below_min_isr() {
    for (seed, end) in ["killed", "without power", "stopped"].into_iter().enumerate() {
        let mut cluster = Cluster::start(seed as u64);
        cluster.create_replicated("orders", 1, 2);
        assert_eq!(cluster.produce("orders", "read"), Some(0));
        let (_, state) = cluster.partitions("orders").remove(0);
        let leader = cluster.leader("orders").expect("somebody leads");
        let follower = state.replicas.iter().map(|node| node.0 as usize - 1).find(|node| *node != leader);
        cluster.kill(follower.expect("there are two"));
        // This record is never committed, so consumers do not see it.
        let told = cluster.send("orders", 0, "on one alone", 1_000).map(|(error, _)| error);
        assert_ne!(told, Some(ErrorCode::None));
        cluster.universe.pass(SETTLED);
        match end {
            "killed" => cluster.kill(leader),
            "without power" => cluster.crash(leader),
            _ => {
                let node = cluster.nodes[leader].take().expect("it runs");
                cluster.universe.run_until(leader, async move { node.stop().await.expect("a sound disk") });
                cluster.universe.crash(leader);
            }
        }
        cluster.start_some(vec![leader]);
        // The election first waits for the stopped replica, which is still eligible to lead.
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.consume("orders"), [(0, "read".to_owned())], "{end}");
    }
}

#[test]
fn offset_commit_fails_immediately_below_min_isr() {
    let mut cluster = Cluster::start(3);
    let coordinator = cluster.begin_group();
    let altered = cluster.ask(coordinator, async |connection| {
        let (name, value) = ("min.insync.replicas", Some("3"));
        let configs = vec![alter::AlterableConfig { name, config_operation: 0, value }];
        let resources = vec![alter::Resource { resource_type: 2, resource_name: OFFSETS_TOPIC, configs }];
        let request = alter::Request { resources, ..Default::default() };
        let bytes = connection.call(1, &request).await.expect("an answer");
        let response = alter::Response::decode(1, &mut Reader::new(&bytes)).expect("it parses");
        response.responses[0].error_code
    });
    assert_eq!(altered, ErrorCode::None);
    assert_eq!(cluster.commit(coordinator, "orders"), Some(ErrorCode::None), "all are there");
    cluster.kill((coordinator + 1) % BROKERS);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.commit(coordinator, "orders"), Some(ErrorCode::CoordinatorNotAvailable));
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    assert_eq!(cluster.commit(coordinator, "orders"), Some(ErrorCode::None), "they are back");
}

#[test]
fn coordinator_reloads_its_log_if_another_broker_led_in_between() {
    let cluster = Cluster::start(4);
    let coordinator = cluster.begin_group();
    let cores = &cluster.nodes[coordinator].as_ref().expect("it runs").cores;
    let core = cores.iter().find(|core| !core.groups.group_list().0.is_empty()).expect("the group is there");
    let mut image = core.catalog().image().clone();
    // The broker learns of both leader changes in one update, so it is the leader both before and after.
    for (key, mut state) in cluster.partitions(OFFSETS_TOPIC) {
        for _ in 0..2 {
            state.leader_epoch = LeaderEpoch(state.leader_epoch.0 + 1);
            state.partition_epoch += 1;
            image.apply(&MetadataRecord::PartitionChanged { key, state: state.clone() }).expect("it follows");
        }
    }
    let Position { index, term } = image.position();
    image.advance(Position { index: index + 2, term });
    core.apply_image(image);
    let (groups, is_loading) = core.groups.group_list();
    assert!(groups.is_empty() && is_loading, "nobody answers from what it remembers");
}
