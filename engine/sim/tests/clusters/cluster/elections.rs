//! Who leads, and who is in sync, while brokers fail in the moments that are hard to meet.

use base::io::DiskOp;

use super::*;

#[test]
fn replicas_on_a_broker_that_is_gone_are_told_to_be_offline() {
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
fn a_disk_that_fails_for_a_moment_costs_its_broker_one_turn_as_leader() {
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
        // It lost its partition once at most, and got it once.
        assert!(state.leader_epoch.0 <= 2, "seed {seed}: {state:?}");
    }
}

#[test]
fn a_broker_that_cannot_write_down_what_is_committed_leads_nothing() {
    for seed in 0..6 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 3, 3);
        // Journals and logs are there already; only whole new files fail.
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
fn a_change_that_others_may_still_make_is_not_said_to_be_not_made() {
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
fn every_broker_has_its_turn_while_the_quorums_leader_changes_the_cluster_all_the_time() {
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
            // It knows of each change later than the next one is made: the two others are enough to commit that.
            for machine in 0..BROKERS {
                let late = Duration::from_millis(if machine == other { 12 } else { 2 });
                cluster.universe.machine(machine).faults(|faults| faults.flushes_late = late);
            }
            assert_eq!(cluster.create(other, ["a", "b", "c"][other], 1), ErrorCode::None, "seed {seed}");
        }
    }
}

#[test]
fn a_leader_that_is_back_at_once_and_may_lack_records_leaves_its_partition_to_others() {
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
fn a_leader_that_is_cut_off_waits_for_a_replica_that_may_be_in_sync() {
    let mut tried = 0;
    for seed in 0..12 {
        let mut cluster = Cluster::start(seed);
        let topic = Topic { name: "pair", num_partitions: 1, replication_factor: 2, ..Default::default() };
        assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
        let leader = cluster.leader("pair").expect("somebody leads");
        let image = |cluster: &Cluster, machine: usize| {
            let node = cluster.nodes[machine].as_ref().expect("it runs");
            node.cores[0].catalog().image().topic("pair").expect("it was created").partitions[0].clone()
        };
        let follower = (0..BROKERS)
            .find(|machine| {
                *machine != leader && image(&cluster, leader).replicas.contains(&NodeId(id(*machine)))
            })
            .expect("it has two replicas");
        let third = BROKERS - leader - follower;
        cluster.kill(follower);
        cluster.universe.pass(SETTLED);
        assert_eq!(image(&cluster, third).isr, [NodeId(id(leader))], "seed {seed}");
        cluster.start_all();
        let step = |cluster: &Cluster| cluster.universe.pass(Duration::from_micros(50));
        let knows = |cluster: &Cluster, machine: usize| {
            let node = cluster.nodes[machine].as_ref().expect("it runs");
            node.cores[0].catalog().image().is_live(NodeId(id(follower)))
        };
        assert!((0..10_000).any(|_| {
            step(&cluster);
            knows(&cluster, leader)
        }));
        // Where the third leads the quorum, the leader asks it to have the follower in sync, and hears no answer.
        cluster.universe.net().block(third, leader, true);
        let is_asked = (0..30_000).any(|_| {
            step(&cluster);
            image(&cluster, third).isr.len() == 2
        });
        if !is_asked || image(&cluster, leader).isr.len() == 2 {
            continue;
        }
        tried += 1;
        for other in [follower, third] {
            cluster.universe.net().block(leader, other, true);
            cluster.universe.net().block(other, leader, true);
        }
        // It has given up on an answer by then.
        cluster.universe.pass(Duration::from_secs(7));
        assert_eq!(cluster.produce_at(leader, "pair", 0, "alone"), None, "seed {seed}: the other one leads");
        assert!(cluster.produce_at(follower, "pair", 0, "there").is_some(), "seed {seed}");
    }
    assert!(tried > 0, "no leader was cut off at that moment");
}

#[test]
fn a_broker_whose_journal_is_damaged_gets_back_from_others_what_it_lost_though_it_is_up_first() {
    // Behind the one frame the gap shows; behind the other its partition got nothing more.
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
        // One of them is on the same core.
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
fn another_broker_leads_a_partition_whose_file_cannot_be_written() {
    for seed in 0..3 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        let leader = cluster.leader("orders").expect("somebody leads");
        cluster.universe.machine(leader).faults(|faults| faults.eio_writes_of = Some(".log"));
        // So much goes to its file at once.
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
