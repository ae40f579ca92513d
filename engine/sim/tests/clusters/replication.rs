//! Tests leader and follower failures while records are being replicated.

use std::time::Duration;

use base::{NodeId, Offset};
use storage::journal::FILE_HEADER_BYTES;
use wire::ErrorCode;
use wire::create_topics::{Topic, TopicConfig};

use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::txn_client::create;

#[test]
fn record_that_the_leader_cannot_flush_stays_above_the_high_watermark() {
    for seed in 0..4 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        assert_eq!(cluster.produce("orders", "before"), Some(0));
        let leader = cluster.leader("orders").expect("somebody leads");
        cluster.universe.machine(leader).faults(|faults| faults.eio_ppm = 1_000_000);
        assert_eq!(cluster.produce("orders", "behind"), None, "seed {seed}: it is on two disks of three");

        // A follower's flush can be late, but the leader is not replaced this soon.
        let mut copies = 0;
        for _ in 0..6 {
            cluster.universe.pass(Duration::from_millis(50));
            let ends = cluster.ends("orders");
            assert!(ends.iter().all(|ends| ends.high_watermark <= Offset(1)), "seed {seed}: {ends:?}");
            copies = (0..BROKERS).filter(|machine| ends[*machine].durable == Offset(2)).count();
            if copies == 2 {
                break;
            }
        }
        assert_eq!(copies, 2, "seed {seed}: {:?}", cluster.ends("orders"));

        cluster.universe.machine(leader).faults(|faults| faults.eio_ppm = 0);
        cluster.universe.pass(WHOLE);
        assert_eq!(cluster.consume("orders").len(), 2, "seed {seed}: another broker led with it");
        assert_eq!(cluster.produce("orders", "at last"), Some(2), "seed {seed}");
    }
}

#[test]
fn replicas_converge_after_the_leader_loses_records_that_followers_have() {
    for seed in 0..8 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 3);
        assert_eq!(cluster.produce("orders", "before"), Some(0));
        let leader = cluster.leader("orders").expect("somebody leads");
        cluster.universe.machine(leader).faults(|faults| faults.eio_ppm = 1_000_000);
        assert_eq!(cluster.produce("orders", "lost"), None);
        // The leader restarts before it is fenced, so it leads again.
        cluster.crash(leader);
        cluster.universe.machine(leader).faults(|faults| faults.eio_ppm = 0);
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        let behind = cluster.produce("orders", "behind").expect("all are there");
        let ends = cluster.ends("orders");
        assert!(ends.iter().all(|end| end.log_end == Offset(behind + 1)), "seed {seed}: {ends:?}");
        let read = cluster.consume("orders");
        assert_eq!(read.last(), Some(&(behind, "behind".to_owned())), "seed {seed}: {read:?}");
    }
}

#[test]
fn acks_all_returns_a_timeout_or_not_enough_replicas_when_a_follower_is_down() {
    for seed in 0..6 {
        let mut cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 1, 2);
        let told = |cluster: &Cluster, text: &str, timeout_ms| {
            cluster.send("orders", 0, text, timeout_ms).map(|(error, _)| error)
        };
        assert_eq!(told(&cluster, "before", 1_000), Some(ErrorCode::None));
        let leader = cluster.leader("orders").expect("somebody leads");
        let catalog = cluster.nodes[leader].as_ref().expect("it runs").cores[0].catalog();
        let replicas = &catalog.image().topic("orders").expect("it was created").partitions[0].replicas;
        let other = replicas.iter().find(|node| **node != NodeId(leader as i32 + 1)).expect("there are two");
        cluster.kill(other.0 as usize - 1);
        // The follower is still in the ISR.
        assert_eq!(told(&cluster, "late", 100), Some(ErrorCode::RequestTimedOut), "seed {seed}");
        let alone = told(&cluster, "alone", 30_000);
        assert_eq!(alone, Some(ErrorCode::NotEnoughReplicasAfterAppend), "seed {seed}");
        assert_eq!(told(&cluster, "refused", 30_000), Some(ErrorCode::NotEnoughReplicas), "seed {seed}");
        cluster.start_all();
        cluster.universe.pass(WHOLE);
        assert_eq!(told(&cluster, "after", 1_000), Some(ErrorCode::None), "seed {seed}");
        let read: Vec<String> = cluster.consume("orders").into_iter().map(|(_, text)| text).collect();
        assert_eq!(read, ["before", "late", "alone", "after"], "seed {seed}");
    }
}

#[test]
fn broker_with_a_slow_disk_gives_up_leadership_until_it_recovers() {
    const PARTITIONS: i32 = 6;
    for seed in 0..4 {
        let cluster = Cluster::start(seed);
        // Never slow down the first broker, because the test sends its Metadata requests there.
        let slow = 1 + seed as usize % 2;
        cluster.create_replicated("orders", PARTITIONS, 3);
        let send = |text: &str| {
            let told = (0..PARTITIONS).map(|partition| cluster.send("orders", partition, text, 1_000));
            told.filter(|told| told.is_some_and(|(error, _)| error == ErrorCode::None)).count()
        };
        let led = || cluster.led("orders").into_iter().filter(|leader| *leader == slow).count();
        assert_eq!((send("before"), led()), (PARTITIONS as usize, 2));
        cluster.universe.machine(slow).faults(|faults| faults.flushes_late = Duration::from_secs(3));
        send("meanwhile");
        cluster.universe.pass(SETTLED);
        assert_eq!(led(), 0, "seed {seed}");
        assert_eq!(send("without it"), PARTITIONS as usize, "seed {seed}: nobody waits for it");
        // The disk recovers briefly and then becomes slow again.
        for flushes_late in [0, 3, 0, 3] {
            cluster
                .universe
                .machine(slow)
                .faults(|faults| faults.flushes_late = Duration::from_secs(flushes_late));
            cluster.universe.pass(Duration::from_secs(4));
            send("now and then");
            assert_eq!(led(), 0, "seed {seed}: partitions do not wander to and fro");
        }
        cluster.universe.machine(slow).faults(|faults| faults.flushes_late = Duration::ZERO);
        cluster.universe.pass(Duration::from_secs(120));
        assert_eq!((send("after"), led()), (PARTITIONS as usize, 2), "seed {seed}: it leads again");
    }
}

#[test]
fn leadership_does_not_move_when_all_disks_are_slow() {
    for seed in 0..8 {
        let cluster = Cluster::start(seed);
        cluster.create_replicated("orders", 3, 3);
        // A broker notices a slow disk only while it writes, so every replica must be replicating before the fault begins.
        cluster.universe.pass(Duration::from_secs(1));
        for partition in 0..3 {
            assert_eq!(cluster.produce_to("orders", partition, "early"), Some(0), "seed {seed}");
        }
        let before = cluster.led("orders");
        for machine in 0..BROKERS {
            cluster.universe.machine(machine).faults(|faults| faults.flushes_late = Duration::from_secs(2));
        }
        for partition in 0..3 {
            let told = cluster.send("orders", partition, "late", 30_000);
            assert_eq!(told.map(|(error, _)| error), Some(ErrorCode::None), "seed {seed}, {partition}");
        }
        assert_eq!(cluster.led("orders"), before, "seed {seed}");
    }
}

#[test]
fn follower_catches_up_when_its_lag_exceeds_the_connection_window() {
    let mut cluster = Cluster::start(1);
    cluster.create_replicated("orders", 2, 3);
    assert!(cluster.produce("orders", "before").is_some());
    let away = (0..BROKERS).find(|machine| !cluster.led("orders").contains(machine)).expect("two lead");
    cluster.kill(away);
    cluster.universe.pass(SETTLED);
    let large = "o".repeat(500_000);
    for number in 0..24 {
        let told = cluster.send("orders", number % 2, &large, 1_000);
        assert_eq!(told.map(|(error, _)| error), Some(ErrorCode::None), "record {number}");
    }
    cluster.start_all();
    cluster.universe.pass(WHOLE);
    let ends = cluster.ends("orders");
    assert!(ends.iter().all(|one| one.durable == ends[0].durable), "{ends:?}");
}

#[test]
fn replication_stops_when_a_topic_is_deleted() {
    let cluster = Cluster::start(1);
    cluster.create_replicated("orders", 3, 3);
    assert!(cluster.produce("orders", "before").is_some());
    let leads = || {
        let nodes = cluster.nodes.iter().flatten();
        nodes.flat_map(|node| node.cores.iter()).filter(|core| core.replicas.has_followers()).count()
    };
    assert_eq!(leads(), 3, "each broker leads one");
    cluster.delete(0, "orders");
    cluster.universe.pass(SETTLED);
    assert_eq!(leads(), 0);
}

#[test]
fn leader_replicates_from_log_memory_without_copying() {
    let cluster = Cluster::start(1);
    cluster.create_replicated("orders", 1, 3);
    let replicated = || {
        let cores = cluster.nodes.iter().flatten().flat_map(|node| node.cores.iter());
        cores
            .map(|core| core.replicas.replicated_bytes())
            .fold((0, 0), |sum, p| (sum.0 + p.lent, sum.1 + p.copied))
    };

    // A batch that must wait for the journal is copied from the open frame, so let the journal become idle.
    assert!(cluster.produce("orders", "first").is_some());
    cluster.universe.pass(SETTLED);
    for _ in 0..20 {
        cluster.universe.pass(Duration::from_millis(20));
        assert!(cluster.produce("orders", &"o".repeat(16_000)).is_some());
    }

    let (lent, copied) = replicated();
    // If a batch spans two buffers, one part may be small enough to be copied.
    assert!(lent + copied > 2 * 20 * 16_000 && copied < lent / 50, "{lent} bytes were lent, {copied} copied");
}

/// The journal entries that store the high watermark must not cause a flush either.
#[test]
fn replicas_of_a_relaxed_topic_write_to_the_page_cache_without_flushing() {
    const RECORDS: i64 = 12;
    let cluster = Cluster::start(5);
    let configs = vec![TopicConfig { name: "flush.messages", value: Some("1000") }];
    let topic =
        Topic { name: "fast", num_partitions: 1, replication_factor: 3, configs, ..Default::default() };
    assert_eq!(cluster.create_as(0, topic), ErrorCode::None);
    cluster.universe.pass(SETTLED);
    let done = |machine: usize| {
        let stats = cluster.nodes[machine].iter().flat_map(|node| &node.cores).map(|core| core.shard.stats());
        let (flushes, bytes) =
            stats.fold((0, 0), |sum, stats| (sum.0 + stats.flushes, sum.1 + stats.journal_bytes));
        (flushes, bytes, cluster.universe.machine(machine).counters().bytes_written_cached)
    };
    let before: Vec<_> = (0..BROKERS).map(done).collect();
    for offset in 0..RECORDS {
        assert_eq!(cluster.produce("fast", "record"), Some(offset));
        cluster.universe.pass(Duration::from_millis(700));
    }
    cluster.universe.pass(SETTLED);
    for (machine, before) in before.into_iter().enumerate() {
        let (flushes, bytes, cached) = done(machine);
        assert!(bytes > before.1, "machine {machine} has written nothing");
        assert_eq!(
            (flushes, cached - before.2),
            (before.0, FILE_HEADER_BYTES + bytes - before.1),
            "machine {machine}"
        );
    }
}

#[test]
fn follower_that_had_space_for_part_of_the_last_request_rejoins_an_idle_partition() {
    const FLOOR: u64 = 2_000_000;
    let small_disks = [("ringlog.disk.floor.bytes", "2000000"), ("ringlog.disk.ballast.bytes", "0")];
    for spare in [600_000, 1_200_000, 1_800_000] {
        let cluster = Cluster::with_layout(1, BROKERS, vec![2; BROKERS], 1, &small_disks);
        create(&cluster, "idle", &[0, 1, 2], &[]);
        assert_eq!(cluster.produce("idle", "first"), Some(0));
        let follower = cluster.universe.machine(2);
        follower.capacity(Some(follower.used() + FLOOR / 2));
        cluster.universe.pass(Duration::from_secs(2));
        for _ in 0..16 {
            // These time out until the follower has left the ISR.
            let _ = cluster.produce("idle", &"x".repeat(60_000));
        }
        assert_eq!(cluster.in_sync("idle"), 2, "{spare}");
        follower.capacity(Some(follower.used() + FLOOR + spare));
        cluster.universe.pass(Duration::from_secs(5));

        follower.capacity(None);
        cluster.universe.pass(Duration::from_secs(10));
        assert_eq!(cluster.in_sync("idle"), BROKERS, "{spare}");
    }
}

#[test]
fn disk_reads_for_a_recovering_follower_do_not_delay_its_in_sync_partitions() {
    const READ_TIME: Duration = Duration::from_millis(300);

    let cluster = Cluster::with_cores(1, BROKERS, vec![1; BROKERS], &[]);
    create(&cluster, "live", &[0, 1, 2], &[]);
    create(&cluster, "old", &[0, 1], &[]);
    let value = "o".repeat(200_000);
    (0..80).for_each(|offset| assert_eq!(cluster.produce("old", &value), Some(offset)));

    cluster.universe.machine(0).faults(|faults| faults.reads_late = READ_TIME);
    assert_eq!(cluster.reassign(0, "old", Some(&[0, 1, 2])), ErrorCode::None);
    let (began, mut slowest) = (cluster.universe.now(), Duration::ZERO);
    while cluster.in_sync("old") < BROKERS {
        let sent = cluster.universe.now();
        assert!(cluster.produce("live", "next").is_some());
        slowest = slowest.max(cluster.universe.now() - sent);
        assert!(sent - began < 200 * READ_TIME, "the follower does not catch up");
        cluster.universe.pass(Duration::from_millis(20));
    }

    assert!(cluster.universe.now() - began > 5 * READ_TIME, "the leader must read from its disk");
    assert!(slowest < READ_TIME / 2, "{slowest:?}");
}
