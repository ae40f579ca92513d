//! Tests leader elections and ISR changes when brokers fail at critical moments.

use base::io::DiskOp;

use super::*;
use crate::metadata_faults::controller;
use crate::txn_client::create;

#[test]
fn metadata_lists_replicas_on_a_dead_broker_as_offline() {
    let mut cluster = Cluster::start(4);
    cluster.create_replicated("orders", 2, 3);
    cluster.kill(2);
    cluster.universe.pass(SETTLED);
    let offline = cluster.ask(0, async move |connection| {
        let topic = wire::metadata::RequestTopic { name: Some("orders"), ..Default::default() };
        let request = wire::metadata::Request { topics: Some(vec![topic]), ..Default::default() };
        let bytes = connection.call(12, &request).await.expect("an answer");
        let response = wire::metadata::Response::decode(12, &mut Reader::new(&bytes)).expect("it parses");
        response.topics[0].partitions.iter().map(|p| p.offline_replicas.clone()).collect::<Vec<_>>()
    });
    assert_eq!(offline, [[3], [3]]);
}

#[test]
fn transient_disk_failure_causes_at_most_one_leadership_loss() {
    for seed in 0..3 {
        let cluster = Cluster::start(seed);
        let own = create_topics::ReplicaAssignment { partition_index: 0, broker_ids: vec![2] };
        let (num_partitions, replication_factor, assignments) = (-1, -1, vec![own]);
        let topic =
            Topic { name: "own", num_partitions, replication_factor, assignments, ..Default::default() };
        assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
        let failing = cluster.universe.machine(1);
        failing.faults(|faults| faults.eio_ppm = 1_000_000);
        let _ = cluster.produce("own", "it fails");
        cluster.universe.pass(Duration::from_secs(1));
        failing.faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(WHOLE);
        let node = cluster.nodes[0].as_ref().expect("it runs");
        let state =
            node.cores[0].catalog().image().topic("own").expect("it was created").partitions[0].clone();
        assert_eq!(state.leader, Some(NodeId(2)), "seed {seed}: it is back");
        // The broker lost and regained leadership at most once.
        assert!(state.leader_epoch.0 <= 2, "seed {seed}: {state:?}");
    }
}

#[test]
fn broker_that_cannot_persist_the_commit_index_loses_leadership() {
    for seed in 0..6 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 3, 3);
        // Only atomic file replacements fail. Writes to the existing journals and logs still succeed.
        let failing = cluster.universe.machine(1);
        failing.faults(|faults| (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![DiskOp::Replace]));
        assert_eq!(cluster.create(0, "news", 1), ErrorCode::None, "seed {seed}");
        cluster.universe.pass(WHOLE);
        let (leaders, brokers) = cluster.leaders(0, "orders");
        assert!(!leaders.contains(&2) && brokers == [1, 3], "seed {seed}: {leaders:?} of {brokers:?}");
        failing.faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.leaders(0, "orders").1, [1, 2, 3], "seed {seed}: it is back");
    }
}

#[test]
fn metadata_change_with_an_unknown_outcome_returns_request_timed_out() {
    let mut in_doubt = 0;
    // With a long timeout the broker retries until it knows the outcome. A short one ends the request before that.
    for (seed, timeout_ms) in (0..9).flat_map(|seed| [(seed, 40), (seed, 30_000)]) {
        let cluster = Cluster::start(seed);
        let failing = cluster.universe.machine(seed as usize % BROKERS);
        failing.faults(|faults| faults.eio_writes_of = Some("meta/log-00000000000000000001"));
        let told = cluster.ask(seed as usize % BROKERS, async move |connection| {
            let topics =
                vec![Topic { name: "t", num_partitions: 1, replication_factor: 1, ..Default::default() }];
            let request = create_topics::Request { topics, timeout_ms, ..Default::default() };
            let bytes = connection.call(7, &request).await.expect("an answer");
            let response = create_topics::Response::decode(7, &mut Reader::new(&bytes)).expect("it parses");
            let told = &response.topics[0];
            (told.error_code, told.error_message.as_ref().map(ToString::to_string).unwrap_or_default())
        });
        failing.faults(|faults| faults.eio_writes_of = None);
        cluster.universe.pass(WHOLE);
        let node = cluster.nodes[0].as_ref().expect("it runs");
        let is_there = node.cores[0].catalog().image().topic("t").is_some();
        if is_there && told.0 != ErrorCode::None {
            in_doubt += 1;
            assert_eq!(told.0, ErrorCode::RequestTimedOut, "seed {seed}: {told:?}");
            assert!(told.1.contains("may still"), "seed {seed}: {told:?}");
        }
        assert!(is_there || told.0 != ErrorCode::None, "seed {seed}: a confirmed topic is missing");
    }
    assert!(in_doubt > 0, "no leader failed with a change that others had");
}

#[test]
fn busy_active_controller_does_not_starve_other_brokers_metadata_changes() {
    for seed in 0..3 {
        let cluster = Cluster::start(seed);
        let leads = |machine: &usize| {
            cluster.nodes[*machine].as_ref().expect("it runs").cores[0].metadata.leads_quorum()
        };
        let busy = (0..BROKERS).find(leads).expect("one leads");
        for number in 0..4 {
            let mut connection = cluster.connect(busy);
            cluster.universe.machine(busy).spawn(async move {
                for next in 0.. {
                    let name = format!("t{number}-{next}");
                    let topics = vec![Topic {
                        name: &name,
                        num_partitions: 1,
                        replication_factor: 1,
                        ..Default::default()
                    }];
                    let request = create_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
                    let _ = connection.call(7, &request).await;
                }
            });
        }
        for other in (0..BROKERS).filter(|other| *other != busy) {
            // Slow down the disk of broker `other`. The other two brokers can commit without it, so it always lags by
            // at least one change.
            for machine in 0..BROKERS {
                let late = Duration::from_millis(if machine == other { 12 } else { 2 });
                cluster.universe.machine(machine).faults(|faults| faults.flushes_late = late);
            }
            assert_eq!(cluster.create(other, ["a", "b", "c"][other], 1), ErrorCode::None, "seed {seed}");
        }
    }
}

#[test]
fn quickly_restarted_leader_that_may_have_lost_records_is_not_reelected() {
    for seed in 0..6 {
        let mut cluster = Cluster::start(seed);
        let configs = vec![TopicConfig { name: "flush.messages", value: Some("1000") }];
        let (num_partitions, replication_factor) = (1, 3);
        let topic =
            Topic { name: "relaxed", num_partitions, replication_factor, configs, ..Default::default() };
        assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
        let leader = cluster.leader("relaxed").expect("somebody leads");
        cluster.kill(leader);
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        let next = cluster.leader("relaxed");
        assert!(next.is_some_and(|next| next != leader), "seed {seed}: {next:?} leads behind {leader}");
        assert_eq!(cluster.produce("relaxed", "on"), Some(0), "seed {seed}");
    }
}

#[test]
fn isolated_leader_waits_for_a_follower_that_may_have_joined_the_isr() {
    for seed in 0..12 {
        let mut cluster = Cluster::start(seed);
        let third = controller(&cluster);
        let (leader, follower) = ((third + 1) % BROKERS, (third + 2) % BROKERS);
        create(&cluster, "pair", &[leader, follower], &[]);
        let image = |cluster: &Cluster, machine: usize| {
            let node = cluster.nodes[machine].as_ref().expect("it runs");
            node.cores[0].catalog().image().topic("pair").expect("it was created").partitions[0].clone()
        };
        cluster.kill(follower);
        cluster.universe.pass(SETTLED);
        assert_eq!(image(&cluster, third).isr, [NodeId(id(leader))], "seed {seed}");

        // The active controller commits the ISR expansion. The leader is distant, so the response is still in flight
        // when the leader is isolated.
        cluster.universe.net().add_round_trip(leader, Duration::from_millis(40));
        let starting = cluster.starts_as(follower, id(follower));
        let is_committed = (0..10_000).any(|_| {
            cluster.universe.pass(Duration::from_millis(1));
            image(&cluster, third).isr.len() == 2
        });
        assert!(is_committed, "seed {seed}: the follower did not join the ISR");
        for other in [follower, third] {
            cluster.universe.net().block(leader, other, true);
            cluster.universe.net().block(other, leader, true);
        }
        let started = cluster.universe.run_until(follower, async move { starting.join().await });
        cluster.nodes[follower] = Some(started.expect("it starts"));

        // By now the leader's request has timed out.
        cluster.universe.pass(Duration::from_secs(7));
        assert_eq!(image(&cluster, leader).isr, [NodeId(id(leader))], "seed {seed}: the response arrived");
        assert_eq!(cluster.produce_at(leader, "pair", 0, "alone"), None, "seed {seed}: the other one leads");
        assert!(cluster.produce_at(follower, "pair", 0, "there").is_some(), "seed {seed}");
    }
}

#[test]
fn broker_with_a_corrupt_journal_recovers_from_peers_even_if_it_starts_first() {
    // Losing "order 15" leaves a gap before later records. "order 19" is the partition's last record, so losing it
    // leaves no gap.
    for (seed, lost) in [(0, "order 15"), (1, "order 19")] {
        let mut cluster = Cluster::start(seed);
        let on =
            |partition_index, broker_ids| create_topics::ReplicaAssignment { partition_index, broker_ids };
        for (name, partitions) in [("orders", 1), ("others", 4)] {
            let configs = vec![TopicConfig { name: "min.insync.replicas", value: Some("2") }];
            let assignments = (0..partitions).map(|partition| on(partition, vec![1, 2])).collect();
            let (num_partitions, replication_factor) = (-1, -1);
            let topic = Topic { name, num_partitions, replication_factor, assignments, configs };
            assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
        }
        for number in 0..20 {
            assert!(cluster.produce("orders", &format!("order {number}")).is_some());
        }
        // At least one of these partitions shares a core, and therefore a journal, with `orders`.
        (0..4).for_each(|partition| {
            assert!(cluster.produce_to("others", partition, "behind").is_some());
        });
        (0..BROKERS).for_each(|machine| cluster.crash(machine));
        let world = cluster.universe.machine(0).clone();
        let journals = world.files(|name| name.contains("/journal-"));
        let place = journals.iter().find_map(|(name, bytes)| {
            let at = bytes.windows(lost.len()).position(|text| text == lost.as_bytes())?;
            Some((name, at / 4096))
        });
        let (name, page) = place.expect("it is in the journal");
        assert!(world.harm(name, page, PageCorruption::Zeros));
        cluster.start_some(vec![0, 2]);
        cluster.universe.pass(SETTLED);
        let (leaders, _) = cluster.leaders(0, "orders");
        assert_eq!(leaders, [-1], "seed {seed}: broker 1 lacks something, and broker 2 is away");
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.consume("orders").len(), 20, "seed {seed}");
        assert_eq!(cluster.in_sync("orders"), 2, "seed {seed}");
        assert_eq!(cluster.produce("orders", "order 20"), Some(20), "seed {seed}");
    }
}

#[test]
fn leadership_moves_when_a_segment_cannot_be_written() {
    for seed in 0..3 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        let leader = cluster.leader("orders").expect("somebody leads");
        cluster.universe.machine(leader).faults(|faults| faults.eio_writes_of = Some(".log"));
        // Records of this size are written to the segment immediately.
        let large = "x".repeat(100_000);
        (0..4).for_each(|_| {
            let _ = cluster.produce("orders", &large);
        });
        cluster.universe.pass(SETTLED);
        let next = cluster.leader("orders").expect("somebody leads");
        assert_ne!(next, leader, "seed {seed}");
        assert!(cluster.produce("orders", "on").is_some(), "seed {seed}");
        cluster.universe.machine(leader).faults(|faults| faults.eio_writes_of = None);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.in_sync("orders"), 3, "seed {seed}: it is back");
    }
}
