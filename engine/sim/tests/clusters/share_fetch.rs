//! ShareFetch and ShareAcknowledge on a partition leader: locks, long polls, sessions and failover.

use std::ops::RangeInclusive;
use std::time::Duration;

use ::coordinator::txn::ProducerIdAndEpoch;
use base::CoreId;
use base::record::{BatchBuilder, BatchHeader, Codec};
use sim::node::SimNode;
use sim::share_session::{ACCEPT, CLOSE_EPOCH, REJECT, RELEASE, RENEW, ShareResponse, ShareSession, ack};
use wire::{ErrorCode, alter_client_quotas as quotas, create_acls, delete_records};

use crate::cluster::Cluster;
use crate::share_admin::reset;
use crate::share_client::{
    ShareConsumer, call, coordinator, eventually, join, leave, set_group_configs, topic_id,
};
use crate::transactions::elect_first;
use crate::txn_client::{NO_VERIFICATION, create, markers, replica, send, transactional};

pub(crate) const GROUP: &str = "workers";
pub(crate) const TOPIC: &str = "jobs";
pub(crate) const PAUSE: Duration = Duration::from_millis(200);
const LONG_POLL_MS: i32 = 20_000;

fn start(brokers: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
    let common = [
        ("offsets.topic.num.partitions", "1"),
        ("group.share.min.record.lock.duration.ms", "1000"),
        NO_VERIFICATION,
    ];
    let cluster = Cluster::bootstrap_with_settings(1, (brokers, brokers), &[&common, settings].concat());
    cluster.universe.pass(Duration::from_secs(1));
    configure(&cluster, "share.auto.offset.reset", "earliest");
    join(&cluster, GROUP, "a", &[TOPIC]);
    cluster
}

pub(crate) fn single_broker(settings: &[(&'static str, &'static str)]) -> Cluster {
    let cluster = start(1, settings);
    create(&cluster, TOPIC, &[0], &[]);
    cluster
}

/// Starts three brokers. Returns the cluster and the machines of the topic's leader, its follower and the group
/// coordinator.
fn three_brokers() -> (Cluster, [usize; 3]) {
    let cluster = start(3, &[("unclean.leader.election.enable", "true")]);
    let machines = [1, 2, 0].map(|distance| (coordinator(&cluster, GROUP) + distance) % 3);
    create(&cluster, TOPIC, &machines[..2], &[("min.insync.replicas", "1")]);
    (cluster, machines)
}

pub(crate) fn configure(cluster: &Cluster, name: &str, value: &str) {
    assert_eq!(set_group_configs(cluster, GROUP, &[(name, value)]), ErrorCode::None);
}

pub(crate) fn node(cluster: &Cluster) -> &SimNode {
    cluster.nodes[0].as_ref().expect("the broker is running")
}

pub(crate) fn consumer(cluster: &Cluster, member: &str) -> ShareConsumer {
    let leader = eventually(cluster, "a leader", || cluster.leader(TOPIC));
    ShareConsumer::at(cluster, leader, (GROUP, member), (TOPIC, 0))
}

/// Produces batches of ten records.
pub(crate) fn produce(cluster: &Cluster, batches: usize) {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..10 {
        builder.push(sim_machine::world::WALL_AT_START, None, Some(&[7; 300]), &[]);
    }
    assert_eq!(send(cluster, TOPIC, 9, vec![builder.finish(); batches]), vec![ErrorCode::None; batches]);
}

fn delete_before(cluster: &Cluster, offset: i64) {
    let partitions = vec![delete_records::Partition { partition_index: 0, offset }];
    call(
        cluster,
        cluster.leader(TOPIC).expect("a leader"),
        2,
        &delete_records::Request {
            topics: vec![delete_records::Topic { name: TOPIC, partitions }],
            timeout_ms: 1000,
        },
    );
}

fn deliveries(ranges: &[(RangeInclusive<i64>, i16)]) -> Vec<(i64, i16)> {
    ranges.iter().flat_map(|(offsets, count)| offsets.clone().map(|offset| (offset, *count))).collect()
}

/// Checks the acquired records with their delivery counts, and the base offsets of the batches that were sent.
#[track_caller]
fn check(response: &ShareResponse, acquired: &[(RangeInclusive<i64>, i16)], batches: &[i64]) {
    assert_eq!((response.first_error(), response.deliveries()), (ErrorCode::None, deliveries(acquired)));
    let mut sent = Vec::new();
    for mut bytes in response.partitions.iter().map(|partition| &partition.records[..]) {
        while !bytes.is_empty() {
            let header = BatchHeader::peek(bytes).expect("a whole batch");
            sent.push(header.base_offset().0);
            bytes = &bytes[header.total_bytes().expect("a valid length")..];
        }
    }
    assert_eq!(sent, batches);
}

fn next_records(cluster: &Cluster, consumer: &mut ShareConsumer) -> ShareResponse {
    eventually(cluster, "records", || {
        Some(consumer.fetch(cluster, &[])).filter(|response| !response.deliveries().is_empty())
    })
}

#[test]
fn only_acquired_batches_are_sent_from_memory_and_from_disk() {
    for from_disk in [false, true] {
        let mut cluster = single_broker(&[]);
        produce(&cluster, 5);
        if from_disk {
            cluster.crash(0);
            cluster.start_all();
        }
        let (shard, key) = replica(&cluster, 0, TOPIC);
        assert_eq!(shard.reader().is_in_memory(key, Default::default()), !from_disk);
        let [mut a, mut b] = ["a", "b"].map(|member| consumer(&cluster, member));
        a.session.max_records = 25;
        check(&a.fetch(&cluster, &[]), &[(0..=29, 1)], &[0, 10, 20]);
        (b.session.max_records, b.session.record_limit) = (4, true);
        check(&b.fetch(&cluster, &[]), &[(30..=33, 1)], &[30]);
        b.session.max_bytes = 0;
        check(&b.fetch(&cluster, &[]), &[], &[]);
        (b.session.max_records, b.session.max_bytes) = (500, 1);
        check(&b.fetch(&cluster, &[]), &[(34..=39, 1)], &[30]);
        assert_eq!(b.acknowledge(&cluster, &[ack(0..=0, ACCEPT)]), ErrorCode::InvalidRecordState);
        assert_eq!(a.acknowledge(&cluster, &[ack(3..=3, RELEASE), ack(25..=25, RELEASE)]), ErrorCode::None);
        a.session.max_records = 500;
        check(&a.fetch(&cluster, &[]), &[(3..=3, 2), (25..=25, 2), (40..=49, 1)], &[0, 20, 40]);
    }
}

#[test]
fn partitions_on_all_cores_take_turns_and_share_one_record_limit() {
    let cluster = start(1, &[]);
    assert_eq!(cluster.create(0, TOPIC, 4), ErrorCode::None);
    for index in (0..4).cycle().take(12) {
        cluster.produce_to(TOPIC, index, &format!("partition {index}")).expect("an offset");
    }
    let all: Vec<_> = (0..4).map(|index| ((topic_id(&cluster, TOPIC), index), Vec::new())).collect();
    let mut session = ShareSession::new(cluster.connect(0), GROUP, "a");
    let mut fetch = |max_records| {
        session.max_records = max_records;
        let mut sources = Vec::new();
        for data in cluster.universe.run_until(0, session.fetch(&all)).expect("a response").partitions {
            let found = String::from_utf8_lossy(&data.records)
                .matches(&format!("partition {}", data.partition.1))
                .count();
            assert_eq!(found, data.deliveries().count());
            sources.extend(vec![data.partition.1; found]);
        }
        sources
    };
    assert_eq!([1; 4].map(&mut fetch).concat(), [0, 1, 2, 3]);
    assert_eq!([fetch(7).len(), fetch(7).len()], [7, 1]);
    cluster.universe.pass(PAUSE);
    assert!(node(&cluster).cores.iter().all(|core| core.leases.held() + core.copy_budget.held() == 0));
}

#[test]
fn a_record_on_its_last_delivery_attempt_is_sent_alone() {
    for limit in [2, 5] {
        let cluster = start(1, &[]);
        configure(&cluster, "share.delivery.count.limit", &limit.to_string());
        assert_eq!(cluster.create(0, TOPIC, 4), ErrorCode::None);
        let all: Vec<_> = (0..4).map(|index| ((topic_id(&cluster, TOPIC), index), Vec::new())).collect();
        let (mut session, mut last_attempts) = (ShareSession::new(cluster.connect(0), GROUP, "a"), 0);
        for round in 0..60 {
            // Produce the records one per round, so that records on their last delivery attempt compete with records
            // on earlier attempts.
            if round < 8 {
                cluster.produce_to(TOPIC, round / 2, "job").expect("an offset");
            }
            let response = cluster.universe.run_until(0, session.fetch(&all)).expect("a response");
            if response.deliveries().iter().any(|(_, count)| *count == limit) {
                assert_eq!(response.deliveries().len(), 1, "limit {limit}");
                last_attempts += 1;
            }
            for data in &response.partitions {
                let acks = data.acquired.iter().map(|(offsets, _)| ack(offsets.clone(), RELEASE)).collect();
                cluster.universe.run_until(0, session.acknowledge(&[(data.partition, acks)]));
            }
        }
        assert_eq!(last_attempts, 8, "limit {limit}");
    }
}

#[test]
fn waiting_members_are_served_in_order_and_a_disconnect_releases_locks() {
    let cluster = single_broker(&[]);
    let began = cluster.universe.now();
    let [(mut a, first), (b, second), (c, third)] = ["a", "b", "c"].map(|member| {
        let mut consumer = consumer(&cluster, member);
        (consumer.session.max_wait_ms, consumer.session.max_records, consumer.session.record_limit) =
            (LONG_POLL_MS, 5, true);
        let pending = consumer.start_fetch(&cluster, &[]);
        cluster.universe.pass(PAUSE);
        (consumer, pending)
    });
    produce(&cluster, 1);
    check(&a.wait(&cluster, first), &[(0..=4, 1)], &[0]);
    check(&b.wait(&cluster, second), &[(5..=9, 1)], &[0]);
    let _abandoned = a.start_fetch(&cluster, &[ack(0..=1, ACCEPT)]);
    cluster.universe.pass(PAUSE);
    a.session.disconnect();
    check(&c.wait(&cluster, third), &[(2..=4, 2)], &[0]);
    assert!(cluster.universe.now() - began < 8 * PAUSE, "a fetch waited for a timer in virtual time");
    assert_eq!(node(&cluster).cores[0].node.share_sessions.count(), 2);
}

#[test]
fn locks_expire_unless_renewed_and_idle_state_is_unloaded() {
    let cluster = single_broker(&[]);
    produce(&cluster, 1);
    configure(&cluster, "share.record.lock.duration.ms", "2000");
    let [mut a, mut b] = ["a", "b"].map(|member| consumer(&cluster, member));
    check(&a.fetch(&cluster, &[]), &[(0..=9, 1)], &[0]);
    cluster.universe.pass(Duration::from_secs(1));
    check(&a.fetch(&cluster, &[ack(0..=4, RENEW)]), &[], &[]);
    b.session.max_wait_ms = LONG_POLL_MS;
    check(&b.fetch(&cluster, &[]), &[(5..=9, 2)], &[0]);
    assert_eq!(a.acknowledge(&cluster, &[ack(5..=9, ACCEPT)]), ErrorCode::InvalidRecordState);
    assert_eq!(a.acknowledge(&cluster, &[ack(0..=4, ACCEPT)]), ErrorCode::None);
    cluster.universe.pass(Duration::from_secs(62));
    check(&a.fetch(&cluster, &[]), &[(5..=9, 3)], &[0]);
    assert_eq!(
        node(&cluster).cores.iter().map(|core| core.counters.share_partition_loads.get()).sum::<u64>(),
        2
    );
}

#[test]
fn read_committed_skips_aborted_records_and_stops_at_open_transactions() {
    let cluster = single_broker(&[]);
    configure(&cluster, "share.isolation.level", "read_committed");
    let producers = [1, 2, 3].map(|id| ProducerIdAndEpoch { id, epoch: 0 });
    assert_eq!(
        send(&cluster, TOPIC, 9, producers.map(|producer| transactional(producer, "key")).into()),
        [ErrorCode::None; 3]
    );
    let end = |index: usize, committed| call(&cluster, 0, 1, &markers(producers[index], committed, &[TOPIC]));
    end(0, false);
    end(1, true);
    produce(&cluster, 1);
    let mut a = consumer(&cluster, "a");
    check(&a.fetch(&cluster, &[]), &[(1..=1, 1)], &[1]);
    end(2, false);
    a.session.max_records = 1;
    check(&a.fetch(&cluster, &[]), &[(5..=14, 1)], &[5]);

    assert_eq!(
        set_group_configs(&cluster, "uncommitted", &[("share.auto.offset.reset", "by_duration:P36500D")]),
        ErrorCode::None
    );
    let response = ShareConsumer::new(&cluster, "uncommitted", "a", TOPIC).fetch(&cluster, &[]);
    check(&response, &[(0..=2, 1), (5..=14, 1)], &[0, 1, 2, 5]);
}

#[test]
fn the_initial_offset_is_durable_and_resets_and_deletions_move_it() {
    let mut cluster = single_broker(&[]);
    configure(&cluster, "share.auto.offset.reset", "latest");
    produce(&cluster, 1);
    let mut a = consumer(&cluster, "a");
    a.session.max_wait_ms = 0;
    check(&a.fetch(&cluster, &[]), &[], &[]);
    cluster.crash(0);
    cluster.start_all();
    produce(&cluster, 1);
    check(&consumer(&cluster, "a").fetch(&cluster, &[]), &[(10..=19, 1)], &[10]);

    // If the leader kept its state from before the offset reset, it would deliver this batch next.
    produce(&cluster, 1);
    leave(&cluster, GROUP, "a");
    assert_eq!(reset(&cluster, 0, 0, 5), ErrorCode::None);
    let mut b = consumer(&cluster, "b");
    b.session.max_records = 1;
    check(&b.fetch(&cluster, &[]), &[(5..=9, 1)], &[0]);
    check(&b.fetch(&cluster, &[]), &[(10..=19, 1)], &[10]);

    delete_before(&cluster, 17);
    assert_eq!(b.acknowledge(&cluster, &[ack(5..=19, RELEASE)]), ErrorCode::None);
    check(&b.fetch(&cluster, &[]), &[(17..=19, 2)], &[10]);
    cluster.delete(0, TOPIC);
    assert_eq!(b.fetch(&cluster, &[]).first_error(), ErrorCode::UnknownTopicId);
}

#[test]
fn share_state_survives_the_deletion_of_the_records_of_its_leader_epoch() {
    let (cluster, mut machines) = (start(3, &[]), [0, 1, 2]);
    create(&cluster, TOPIC, &machines, &[]);
    produce(&cluster, 1);
    // In the second round, the stored share state is from a leader epoch whose records are partly deleted. In the
    // third round they are all deleted.
    for (log_start, first, last) in [(5, 5, 19), (12, 15, 29), (32, 32, 39)] {
        machines.rotate_left(1);
        elect_first(&cluster, TOPIC, machines);
        produce(&cluster, 1);
        delete_before(&cluster, log_start);
        let mut a = consumer(&cluster, "a");
        assert_eq!(a.fetch(&cluster, &[]).deliveries(), deliveries(&[(first..=last, 1)]));
        assert_eq!(a.acknowledge(&cluster, &[ack(first..=last - 5, ACCEPT)]), ErrorCode::None);
    }
}

#[test]
fn invalid_requests_are_refused_and_lose_no_locks() {
    let cluster = single_broker(&[("group.share.max.share.sessions", "2"), ("group.share.max.size", "2")]);
    produce(&cluster, 1);
    let [mut a, mut b] = ["a", "b"].map(|member| consumer(&cluster, member));
    check(&a.fetch(&cluster, &[]), &[(0..=9, 1)], &[0]);
    check(&b.fetch(&cluster, &[]), &[], &[]);
    let open = |member: &str, acks: &[_]| consumer(&cluster, member).fetch(&cluster, acks).error;
    assert_eq!(open("c", &[]), ErrorCode::ShareSessionLimitReached);
    assert_eq!(
        [open("", &[]), open(&"m".repeat(256), &[]), open("a", &[ack(0..=0, ACCEPT)])],
        [ErrorCode::InvalidRequest; 3]
    );
    for malformed in [
        ack(0..=1, ACCEPT),
        ack(1..=1, 9),
        ack(1..=i64::MAX, ACCEPT),
        (1..=3, vec![ACCEPT; 2]),
        (1..=1, vec![]),
    ] {
        assert_eq!(a.acknowledge(&cluster, &[ack(0..=0, REJECT), malformed]), ErrorCode::InvalidRequest);
    }

    let mut second = ShareSession::new(node(&cluster).connect(1), GROUP, "a");
    let mut acknowledge = |epoch, offset| {
        second.epoch = epoch;
        let response =
            second.acknowledge(&[((topic_id(&cluster, TOPIC), 0), vec![ack(offset..=offset, ACCEPT)])]);
        cluster.universe.run_until(0, response).expect("a response").first_error()
    };
    assert_eq!([acknowledge(0, 7), acknowledge(99, 7)], [ErrorCode::InvalidShareSessionEpoch; 2]);
    assert_eq!([acknowledge(a.session.epoch, 8), acknowledge(CLOSE_EPOCH, 9)], [ErrorCode::None; 2]);
    assert_eq!(a.fetch(&cluster, &[]).error, ErrorCode::ShareSessionNotFound);
    check(&consumer(&cluster, "c").fetch(&cluster, &[]), &[(0..=7, 2)], &[0]);
}

#[test]
fn quotas_and_acls_apply_to_an_open_session() {
    let cluster = single_broker(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    produce(&cluster, 9);
    let entity = vec![quotas::Entity { entity_type: "user".into(), entity_name: None }];
    let ops = vec![quotas::Op { key: "consumer_byte_rate", value: 1000.0, remove: false }];
    call(
        &cluster,
        0,
        1,
        &quotas::Request { entries: vec![quotas::Entry { entity, ops }], validate_only: false },
    );
    let (mut a, began) = (consumer(&cluster, "a"), cluster.universe.now());
    for first in (0..70).step_by(10) {
        check(&a.fetch(&cluster, &[]), &[(first..=first + 9, 1)], &[first]);
    }
    assert!(cluster.universe.now() - began > Duration::from_secs(5), "the connection was not muted");

    for (resource_type, resource_name, code) in
        [(2, TOPIC, ErrorCode::TopicAuthorizationFailed), (3, GROUP, ErrorCode::GroupAuthorizationFailed)]
    {
        let deny_read = create_acls::Creation {
            resource_type,
            resource_name,
            principal: "User:*",
            host: "*",
            operation: 3,
            permission_type: 2,
            ..Default::default()
        };
        call(&cluster, 0, 3, &create_acls::Request { creations: vec![deny_read] });
        let response = a.fetch(&cluster, &[]);
        assert_eq!((response.first_error(), response.deliveries()), (code, vec![]));
        assert_eq!(a.acknowledge(&cluster, &[ack(60..=69, ACCEPT)]), code);
    }
}

#[test]
fn confirmed_acknowledgements_survive_a_leader_crash() {
    let (mut cluster, [leader, follower, _]) = three_brokers();
    produce(&cluster, 1);
    let response = ShareConsumer::at(&cluster, follower, (GROUP, "b"), (TOPIC, 0)).fetch(&cluster, &[]);
    assert_eq!(response.first_error(), ErrorCode::NotLeaderOrFollower);
    let mut a = consumer(&cluster, "a");
    check(&a.fetch(&cluster, &[]), &[(0..=9, 1)], &[0]);
    assert_eq!(a.acknowledge(&cluster, &[(2..=4, vec![ACCEPT, REJECT, RELEASE])]), ErrorCode::None);
    cluster.crash(leader);
    check(&next_records(&cluster, &mut consumer(&cluster, "a")), &[(0..=1, 1), (4..=4, 2), (5..=9, 1)], &[0]);
}

#[test]
fn confirmed_acknowledgements_survive_a_move_to_another_core() {
    let cluster = single_broker(&[]);
    produce(&cluster, 1);
    let mut a = consumer(&cluster, "a");
    check(&a.fetch(&cluster, &[]), &[(0..=9, 1)], &[0]);
    assert_eq!(a.acknowledge(&cluster, &[(2..=4, vec![ACCEPT, REJECT, RELEASE])]), ErrorCode::None);
    let (shard, key) = replica(&cluster, 0, TOPIC);
    let owner = node(&cluster).cores.iter().find(|core| core.shard.bounds(key).is_ok()).expect("a replica");
    owner.mover.move_partition(key, CoreId(1 - owner.id.0));
    eventually(&cluster, "the move", move || shard.bounds(key).err());
    check(&next_records(&cluster, &mut a), &[(0..=1, 1), (4..=4, 2), (5..=9, 1)], &[0]);
}

#[test]
fn an_isolated_leader_confirms_nothing_and_stops_delivering() {
    let (cluster, [leader, follower, coordinator]) = three_brokers();
    produce(&cluster, 2);
    let mut a = consumer(&cluster, "a");
    a.session.max_records = 10;
    check(&a.fetch(&cluster, &[]), &[(0..=9, 1)], &[0]);
    for other in [follower, coordinator] {
        cluster.universe.net().block(leader, other, true);
        cluster.universe.net().block(other, leader, true);
    }
    assert_eq!(a.acknowledge(&cluster, &[ack(0..=9, ACCEPT)]), ErrorCode::RequestTimedOut);
    let mut b = ShareConsumer::at(&cluster, follower, (GROUP, "b"), (TOPIC, 0));
    check(&next_records(&cluster, &mut b), &[(0..=19, 1)], &[0, 10]);
    assert_eq!(a.fetch(&cluster, &[]).deliveries(), []);
}

#[test]
fn records_that_reuse_offsets_after_an_unclean_election_are_delivered() {
    let (mut cluster, [leader, follower, _]) = three_brokers();
    produce(&cluster, 1);
    cluster.kill(follower);
    produce(&cluster, 1);
    let mut a = consumer(&cluster, "a");
    check(&next_records(&cluster, &mut a), &[(0..=19, 1)], &[0, 10]);
    assert_eq!(a.acknowledge(&cluster, &[ack(0..=19, ACCEPT)]), ErrorCode::None);
    cluster.kill(leader);
    cluster.directories[leader] = None;
    cluster.start_all();
    let mut a = consumer(&cluster, "a");
    cluster.universe.pass(PAUSE);
    produce(&cluster, 2);
    check(&next_records(&cluster, &mut a), &[(10..=29, 1)], &[10, 20]);
}

#[test]
fn a_reset_start_offset_is_lowered_when_an_unclean_election_truncates_the_log() {
    let (mut cluster, [former, leader, coordinator]) = three_brokers();
    produce(&cluster, 1);
    // Stop the replica that is elected later, so that it has no record from the leader epoch in which the offset is
    // reset.
    cluster.kill(former);
    eventually(&cluster, "a failover", || cluster.leader(TOPIC).filter(|machine| *machine == leader));
    cluster.universe.pass(PAUSE);
    produce(&cluster, 1);
    leave(&cluster, GROUP, "a");
    assert_eq!(reset(&cluster, coordinator, 0, 20), ErrorCode::None);
    cluster.kill(leader);
    cluster.start_some(vec![former]);
    let mut a = consumer(&cluster, "a");
    cluster.universe.pass(PAUSE);
    produce(&cluster, 2);
    check(&next_records(&cluster, &mut a), &[(10..=29, 1)], &[10, 20]);
}

#[test]
fn the_unreplicated_records_of_a_former_leader_are_delivered_after_its_unclean_election() {
    let (mut cluster, [leader, follower, _]) = three_brokers();
    produce(&cluster, 1);
    cluster.kill(follower);
    cluster.send(TOPIC, 0, "unreplicated", 50);
    assert_eq!(cluster.ends_on(leader, TOPIC).expect("a replica").durable.0, 11);
    cluster.kill(leader);
    cluster.start_some(vec![follower]);
    let mut a = consumer(&cluster, "a");
    cluster.universe.pass(PAUSE);
    check(&next_records(&cluster, &mut a), &[(0..=9, 1)], &[0]);
    produce(&cluster, 1);
    check(&next_records(&cluster, &mut a), &[(10..=19, 1)], &[10]);
    assert_eq!(a.acknowledge(&cluster, &[ack(0..=19, ACCEPT)]), ErrorCode::None);
    cluster.kill(follower);
    cluster.start_some(vec![leader]);
    let mut a = consumer(&cluster, "a");
    cluster.universe.pass(PAUSE);
    check(&next_records(&cluster, &mut a), &[(10..=10, 1)], &[10]);
}

fn start_standalone(cluster: &mut Cluster, settings: &[(&str, &str)]) {
    let common = [("node.id", "1"), ("offsets.topic.num.partitions", "1")];
    let mut setup = sim::node::setup(2, &[&common, settings].concat());
    setup.unclean = true;
    let world = cluster.universe.machine(0).clone();
    let started = cluster.universe.run_until(0, async move { SimNode::start(&world, setup).await });
    cluster.nodes[0] = Some(started.expect("the broker starts"));
}

/// Cuts the power after a share group has moved past unflushed records, restarts with `settings`, and checks that the
/// group receives exactly the new records. Returns whether the new records reused any offsets.
fn refill_after_power_loss(seed: u64, settings: &[(&str, &str)], finish: fn(&Cluster)) -> bool {
    let mut cluster = Cluster::found(seed, 0, 1);
    start_standalone(&mut cluster, &[]);
    configure(&cluster, "share.auto.offset.reset", "earliest");
    create(&cluster, TOPIC, &[0], &[("flush.messages", "1000000")]);
    join(&cluster, GROUP, "a", &[TOPIC]);
    produce(&cluster, 2);
    finish(&cluster);
    cluster.crash(0);
    start_standalone(&mut cluster, settings);
    let kept = cluster.consume(TOPIC).len() as i64;
    produce(&cluster, 3);
    let response = next_records(&cluster, &mut consumer(&cluster, "a"));
    assert_eq!(response.deliveries(), deliveries(&[(kept..=kept + 29, 1)]), "seed {seed}");
    kept < 20
}

fn accept_all(cluster: &Cluster) {
    let mut a = consumer(cluster, "a");
    check(&next_records(cluster, &mut a), &[(0..=19, 1)], &[0, 10]);
    assert_eq!(a.acknowledge(cluster, &[ack(0..=19, ACCEPT)]), ErrorCode::None);
}

#[test]
fn a_reset_start_offset_is_lowered_when_a_power_loss_truncates_the_log() {
    let reset_to_end = |cluster: &Cluster| {
        leave(cluster, GROUP, "a");
        assert_eq!(reset(cluster, 0, 0, 20), ErrorCode::None);
    };
    assert!((0..20).any(|seed| refill_after_power_loss(seed, &[], reset_to_end)), "no run lost records");
}

#[test]
fn a_standalone_broker_delivers_records_that_reuse_offsets_after_a_power_loss() {
    assert!((0..20).any(|seed| refill_after_power_loss(seed, &[], accept_all)), "no run lost records");
}

#[test]
fn reused_offsets_are_delivered_if_the_topic_is_made_durable_after_the_power_loss() {
    let durable = [("log.flush.interval.ms", "0")];
    assert!((0..20).any(|seed| refill_after_power_loss(seed, &durable, accept_all)), "no run lost records");
}
