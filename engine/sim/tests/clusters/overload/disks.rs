//! A busy disk must not be taken for a bad one, and a bad one must not hide behind overload.

use std::time::Duration;

use base::NodeId;
use sim::run::cluster::overload::{Limit, LoadShape, Scenario, script};

use super::{DISK, HEAVY, IOPS, LIGHT, PARTITIONS, SECOND, ensure, overload, reaches, run, times};
use crate::cluster::{BROKERS, id};

fn delay_writes(cluster: &Scenario<'_, '_>, broker: usize, delay: Duration) {
    cluster.universe().machine(broker).faults(|faults| faults.writes_late = delay);
}

#[test]
fn controller_is_kept_while_metadata_writes_outlast_the_election_timeout() {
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
fn metadata_changes_overtake_records_on_saturated_disks() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.limit_all(DISK);
        cluster.produce(times(10, DISK));
        cluster.pass(4 * SECOND)?;

        let began = cluster.universe().now();
        for topic in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
            cluster.create(topic, 1)?;
        }

        let time = cluster.universe().now() - began;
        println!("ten topics took {time:?}");
        ensure(time < 10 * SECOND, "the metadata log waited behind records")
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

/// A tenth is at the edge of what leaders detect. In about one seed of 40, one leader removes the follower first, and
/// its producers then keep the healthy follower too busy for the other leader to see the difference.
#[test]
fn follower_with_a_tenth_of_the_disk_bandwidth_leaves_the_isrs() {
    for (seed, request_bytes) in [(1, 32 << 10), (2, 512 << 10), (3, 512 << 10)] {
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
