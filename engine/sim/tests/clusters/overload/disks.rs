//! A busy disk must not be taken for a bad one, and a bad one must not hide behind overload.

use std::time::Duration;

use base::NodeId;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario, script};

use super::{
    DISK, HEAVY, IOPS, LIGHT, Outcome, PARTITIONS, SECOND, ensure, overload, reaches, run, run_seed, times,
};
use crate::cluster::{BROKERS, id};

fn delay_writes(cluster: &Scenario<'_, '_>, broker: usize, delay: Duration) {
    cluster.universe().machine(broker).faults(|faults| faults.writes_late = delay);
}

#[test]
pub(super) fn controller_is_kept_while_metadata_writes_outlast_the_election_timeout() {
    for (controller_ms, follower_ms) in [(1_200, 0), (0, 1_200)] {
        run(|cluster| {
            cluster.create(LIGHT.topic, BROKERS)?;
            cluster.produce(LIGHT);
            cluster.pass(3 * SECOND)?;
            let term = cluster.image().position().term;

            for broker in 0..BROKERS {
                let delay_ms = if cluster.controller() == Some(broker) { controller_ms } else { follower_ms };
                delay_writes(cluster, broker, Duration::from_millis(delay_ms));
            }
            cluster.pass(SECOND)?;

            for topic in ["first", "second", "third"] {
                cluster.create(topic, 1)?;
            }

            ensure(cluster.image().position().term == term, "a controller was elected")
        });
    }
}

#[test]
fn observers_keep_a_controller_whose_writes_outlast_their_fetches() {
    const BROKERS: usize = 5;
    for delay_ms in [1_300, 1_800, 2_300] {
        script(1, BROKERS, 1, &mut |cluster| {
            cluster.create(LIGHT.topic, BROKERS)?;
            cluster.produce(LoadShape { connections: BROKERS, ..LIGHT });
            for step in 1..=4 {
                let delay = Duration::from_millis(delay_ms) * step / 4;
                (0..BROKERS).for_each(|broker| delay_writes(cluster, broker, delay));
                cluster.pass(2 * SECOND)?;
            }

            cluster.begin_checks();
            cluster.pass(12 * SECOND)?;

            // A request that needs several writes in a row exceeds the probes' time limit on such disks.
            let violations = cluster.end_checks().err().unwrap_or_default();
            ensure(!violations.contains("no active controller"), &violations)
        });
    }
}

#[test]
fn controller_with_a_hung_disk_is_replaced() {
    for has_producers in [false, true] {
        run(|cluster| {
            cluster.create(HEAVY.topic, BROKERS)?;
            cluster.limit_all(DISK);
            let _load = has_producers.then(|| cluster.produce(HEAVY));
            cluster.pass(3 * SECOND)?;
            let hung = cluster.controller().ok_or("there is no active controller")?;
            let term = cluster.image().position().term;

            // The probes create topics, so the controller writes to its log.
            delay_writes(cluster, hung, 60 * SECOND);
            cluster.begin_checks();
            cluster.pass(6 * SECOND)?;

            ensure(cluster.image().position().term > term, "no controller was elected")
        });
    }
}

#[test]
pub(super) fn metadata_changes_overtake_records_on_saturated_disks() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.limit_all(DISK);
        cluster.produce(times(10, DISK));
        cluster.pass(4 * SECOND)?;

        let began = cluster.universe().now();
        for number in 0..30 {
            cluster.create(format!("topic-{number}").leak(), 1)?;
        }

        let time = cluster.universe().now() - began;
        println!("30 topics took {time:?}");
        ensure(time < 27 * SECOND, "the metadata log waited behind records")
    });
}

#[test]
fn acks_1_overload_of_the_bandwidth_leaves_other_topics_in_sync() {
    overload(DISK, LoadShape { acks: 1, ..times(10, DISK) }, |heavy| reaches(heavy, 35, DISK));
}

#[test]
fn acks_0_overload_of_the_iops_leaves_other_topics_in_sync() {
    overload(IOPS, LoadShape { acks: 0, ..times(10, IOPS) }, |heavy| reaches(heavy, 25, IOPS));
}

#[test]
fn follower_with_a_tenth_of_the_disk_bandwidth_leaves_the_isrs() {
    for (seed, request_bytes) in
        [(1, 32 << 10), (2, 512 << 10), (3, 512 << 10), (4, 128 << 10), (5, 512 << 10), (6, 32 << 10)]
    {
        super::run_seed(seed, |cluster| {
            cluster.create(HEAVY.topic, 3 * PARTITIONS)?;
            cluster.limit_all(Limit::DiskBandwidth(20 << 20));
            cluster.limit(2, Limit::DiskBandwidth(2 << 20));
            cluster.produce(LoadShape { connections: 3 * PARTITIONS, request_bytes, ..HEAVY });

            let slow = NodeId(id(2));
            let time = cluster.wait_for(HEAVY.topic, 20 * SECOND, &|state| {
                state.leader == Some(slow) || !state.isr.contains(&slow)
            })?;
            println!("the follower left after {time:?}");
            Ok(())
        });
    }
}

#[test]
fn broker_whose_disk_degrades_learns_that_it_has_lost_its_leaderships() {
    run(|cluster| {
        cluster.create(HEAVY.topic, 3 * PARTITIONS)?;
        cluster.limit_all(DISK);
        cluster.produce(LoadShape { connections: 3 * PARTITIONS, ..HEAVY });
        cluster.pass(4 * SECOND)?;

        cluster.limit(2, Limit::DiskBandwidth(400 << 10));
        cluster.wait_for(HEAVY.topic, 20 * SECOND, &|state| state.leader != Some(NodeId(id(2))))?;
        let moved = cluster.image().position();
        cluster.pass(15 * SECOND)?;

        ensure(
            cluster.image_of(2).is_some_and(|image| image.position() >= moved),
            "the broker's metadata is stale",
        )
    });
}

/// Fails if any broker loses a leadership or its place in an ISR within 15 s.
fn nothing_moves(cluster: &mut Scenario<'_, '_>) -> Outcome {
    cluster.pass(15 * SECOND)?;
    cluster.wait_for(HEAVY.topic, Duration::ZERO, &|state| state.partition_epoch == 0)?;
    ensure(!cluster.has_slow_broker(), "a broker is marked as slow")
}

#[test]
pub(super) fn no_disk_is_slow_if_all_stall_together() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.produce(LoadShape { request_bytes: 1_000, pace: Pace::Open(100_000), ..HEAVY });
        cluster.pass(SECOND)?;

        (0..BROKERS).for_each(|broker| delay_writes(cluster, broker, 7 * SECOND));
        cluster.pass(SECOND / 2)?;
        (0..BROKERS).for_each(|broker| delay_writes(cluster, broker, Duration::ZERO));
        cluster.pass(6 * SECOND)?;

        ensure(!cluster.has_slow_broker(), "a broker is marked as slow")?;
        nothing_moves(cluster)
    });
}

#[test]
pub(super) fn disk_that_works_through_large_batches_is_not_slow() {
    // Only some interleavings give the slowest disk the whole queue.
    for seed in 1..=12 {
        super::run_seed(seed, |cluster| {
            cluster.create(HEAVY.topic, PARTITIONS)?;
            cluster.limit_all(Limit::DiskBandwidth(3 << 20));
            cluster.limit(2, Limit::DiskBandwidth(2 << 20));
            cluster.produce(LoadShape { request_bytes: 1_000_000, ..HEAVY });
            nothing_moves(cluster)
        });
    }
}

#[test]
pub(super) fn disk_of_a_broker_that_waits_for_its_cpus_is_not_slow() {
    (1..=3).for_each(pause_broker_repeatedly);
}

/// Whether a pause looks like a slow disk depends on its timing, and so on the seed.
fn pause_broker_repeatedly(seed: u64) {
    run_seed(seed, |cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        (0..BROKERS).for_each(|broker| delay_writes(cluster, broker, SECOND / 10));
        cluster.produce(LoadShape { acks: 1, request_bytes: 1_000, ..HEAVY });

        let paused = (cluster.controller().ok_or("there is no active controller")? + 1) % BROKERS;
        for _ in 0..4 {
            cluster.pass(SECOND * 23 / 10)?;
            cluster.universe().freeze(paused, SECOND * 29 / 20);
        }
        nothing_moves(cluster)
    });
}

#[test]
pub(super) fn voter_with_a_slow_disk_keeps_up_with_a_burst_of_changes() {
    run(|cluster| {
        let slow = (cluster.controller().ok_or("there is no active controller")? + 1) % BROKERS;
        let others: Vec<_> = (0..BROKERS).filter(|broker| *broker != slow).collect();
        delay_writes(cluster, slow, SECOND);
        for topic in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"] {
            cluster.create_via(others[0], topic, vec![others.clone()])?;
        }

        cluster.pass(5 * SECOND)?;
        ensure(
            cluster.image_of(slow).is_some_and(|image| image.topic("l").is_some()),
            "the voter's metadata is stale",
        )
    });
}
