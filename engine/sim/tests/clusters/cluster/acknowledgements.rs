//! Acknowledged records survive the loss of a broker, and partitions stay available meanwhile.

use std::time::Duration;

use wire::{Message, Reader};

use super::{Acknowledged, BROKERS, Cluster, SETTLED, WHOLE};

#[test]
fn record_reaches_all_replicas_before_it_is_acknowledged() {
    let mut cluster = Cluster::start(3);
    cluster.create_replicated("orders", 1, 3);
    let offsets: Vec<_> = (0..5).map(|n| cluster.produce("orders", &format!("order {n}"))).collect();
    assert_eq!(offsets, (0..5).map(Some).collect::<Vec<_>>());
    // Kill the leader. The new leader must have every acknowledged record.
    let leader = cluster.leader("orders").expect("a leader exists");
    cluster.kill(leader);
    cluster.universe.pass(SETTLED);
    let next = cluster.leader("orders").expect("another one leads");
    assert_ne!(next, leader);
    assert_eq!(cluster.consume("orders").len(), 5);
    assert_eq!(cluster.produce("orders", "order 5"), Some(5), "two are enough");
}

#[test]
fn acknowledged_records_survive_the_loss_of_any_broker() {
    for seed in 100..120 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        cluster.universe.net().faults(|faults| {
            (faults.refused_ppm, faults.dial_timeout_ppm, faults.slow_ppm) = (50_000, 50_000, 20_000);
            (faults.stalled_ppm, faults.cut_ppm) = (1_000, 1_000);
        });
        let (mut acknowledged, mut gone): (Vec<Acknowledged>, Option<usize>) = (Vec::new(), None);
        for number in 0..40 {
            let text = format!("order {number}");
            if let Some(offset) = cluster.produce("orders", &text) {
                acknowledged.push((offset, text));
            }
            match cluster.universe.random(|r| r.within(0..8)) {
                0 if gone.is_none() => {
                    let machine = cluster.universe.random(|r| r.index(BROKERS));
                    match cluster.universe.random(|r| r.coin()) {
                        true => cluster.kill(machine),
                        false => cluster.crash(machine),
                    }
                    gone = Some(machine);
                }
                1 if gone.take().is_some() => cluster.start_all(),
                2 => cluster.universe.pass(Duration::from_millis(700)),
                _ => {}
            }
        }
        cluster.universe.net().heal();
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        let read = cluster.consume("orders");
        let missing: Vec<_> = acknowledged.iter().filter(|known| !read.contains(known)).collect();
        assert!(missing.is_empty(), "seed {seed}: {missing:?} of {acknowledged:?} are not in {read:?}");
        assert!(acknowledged.len() > 3, "seed {seed}: only {} were taken", acknowledged.len());
    }
}

#[test]
fn every_partition_stays_available_with_one_broker_down() {
    for seed in 0..10 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 6, 3);
        let send = |cluster: &Cluster, text: &str| {
            (0..6).map(|partition| cluster.produce_to("orders", partition, text)).collect::<Vec<_>>()
        };
        assert_eq!(send(&cluster, "before"), [Some(0); 6], "seed {seed}");
        cluster.kill(seed as usize % BROKERS);
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, "without it"), [Some(1); 6], "seed {seed}");
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, "with it"), [Some(2); 6], "seed {seed}");
        cluster.kill((seed as usize + 1) % BROKERS);
        cluster.universe.pass(SETTLED);
        assert_eq!(send(&cluster, "without another"), [Some(3); 6], "seed {seed}");
    }
}

#[test]
fn follower_rejoins_after_all_records_were_deleted() {
    for seed in 0..3 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        (0..3).for_each(|n| assert_eq!(cluster.produce("orders", "before"), Some(n)));
        let leader = cluster.leader("orders").expect("a leader exists");
        let away = (leader + 1) % BROKERS;
        cluster.kill(away);
        cluster.universe.pass(SETTLED);
        let deleted = cluster.ask(leader, async move |connection| {
            let partitions = vec![wire::delete_records::Partition { partition_index: 0, offset: -1 }];
            let topics = vec![wire::delete_records::Topic { name: "orders", partitions }];
            let request = wire::delete_records::Request { topics, timeout_ms: 1_000 };
            let bytes = connection.call(2, &request).await.expect("an answer");
            let response =
                wire::delete_records::Response::decode(2, &mut Reader::new(&bytes)).expect("it parses");
            response.topics[0].partitions[0].low_watermark
        });
        assert_eq!(deleted, 3, "seed {seed}");
        cluster.start_all();
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.in_sync("orders"), 3, "seed {seed}");
        assert_eq!(cluster.produce("orders", "behind"), Some(3), "seed {seed}");
    }
}

#[test]
fn replication_is_retried_when_one_followers_responses_are_lost() {
    const PARTITIONS: i32 = 4;
    for seed in 0..3 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", PARTITIONS, 3);
        cluster.universe.net().faults(|faults| faults.cut_ppm = 20_000);
        let send = |text: &str| {
            let sent = (0..PARTITIONS).map(|partition| cluster.produce_to("orders", partition, text));
            sent.filter(Option::is_some).count()
        };
        (0..8).for_each(|_| {
            let _ = send("over bad ways");
        });
        cluster.universe.net().heal();
        for _ in 0..8 {
            // A replaced leader refuses at once, so the producer backs off while its metadata is stale.
            if send("over good ways") < PARTITIONS as usize {
                cluster.universe.pass(Duration::from_millis(500));
            }
        }
        assert_eq!(send("at last"), PARTITIONS as usize, "seed {seed}");
    }
}
