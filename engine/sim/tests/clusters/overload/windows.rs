//! Each kind of traffic gets its share of a saturated cluster.

use std::time::Duration;

use sim::run::cluster::overload::{LoadShape, Pace, script};
use wire::ApiKey;

use super::{DISK, HEAVY, IOPS, LIGHT, LINK, MIB, PARTITIONS, SECOND, ensure, run, run_seed, times};
use crate::cluster::BROKERS;

/// One run has too few light requests for a stable p99, so this takes the mean of several.
#[test]
pub(super) fn light_producer_does_not_wait_for_the_admission_of_large_requests() {
    const SEEDS: u32 = 8;
    let mean = (1..=SEEDS).map(light_p99_beside_large_requests).sum::<Duration>() / SEEDS;
    assert!(mean < 3 * SECOND, "the light producer was held for {mean:?}");
}

fn light_p99_beside_large_requests(seed: u32) -> Duration {
    let mut p99 = Duration::MAX;
    run_seed(seed.into(), |cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.create(LIGHT.topic, BROKERS)?;
        cluster.limit_all(DISK);
        cluster.produce(LoadShape { request_bytes: 1_000_000, ..HEAVY });
        let light = cluster.produce(LIGHT);

        cluster.pass(4 * SECOND)?;
        light.restart_measurement();
        cluster.pass(8 * SECOND)?;
        p99 = light.latency(99);
        Ok(())
    });
    p99
}

#[test]
pub(super) fn congested_path_does_not_hold_back_another() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1]; 2])?;
        cluster.create_on("other", vec![vec![0, 2]; 2])?;
        cluster.limit(1, LINK);
        cluster.produce(times(10, LINK));
        let other =
            cluster.produce(LoadShape { topic: "other", connections: 2, pace: Pace::Open(2 * MIB), ..HEAVY });

        cluster.pass(2 * SECOND)?;
        ensure(cluster.measure(&other)? >= 2 * MIB * 9 / 10, "the other path was held back")
    });
}

#[test]
pub(super) fn offset_commits_do_not_queue_behind_records() {
    // Only some seeds place the coordinator's partition on a congested path.
    (1..=10).for_each(check_offset_commits);
}

fn check_offset_commits(seed: u64) {
    run_seed(seed, |cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.limit_all(LINK);
        cluster.produce(LoadShape { request_bytes: 100_000, ..times(5, LINK) });

        cluster.begin_checks();
        cluster.pass(20 * SECOND)?;
        cluster.end_checks()?;

        let mean = cluster.mean_time(ApiKey::OffsetCommit);
        println!("an offset commit took {mean:?}");
        ensure(mean < SECOND * 9 / 10, "offset commits waited for the window of the records")
    });
}

#[test]
fn replication_fills_disks_with_long_commits() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        for broker in 0..BROKERS {
            cluster.universe().machine(broker).faults(|faults| faults.flushes_late = SECOND / 4);
        }
        let load = cluster.produce(LoadShape { pace: Pace::Closed(40), ..HEAVY });

        cluster.pass(8 * SECOND)?;
        ensure(cluster.measure(&load)? >= 2 * MIB, "the windows were too small")
    });
}

#[test]
fn replication_keeps_a_share_of_a_disk_that_its_own_producers_saturate() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.create_on("local", vec![vec![2]; 4])?;
        cluster.limit_all(DISK);
        cluster.produce(LoadShape { topic: "local", acks: 1, request_bytes: 512 << 10, ..HEAVY });
        let load = cluster.produce(HEAVY);

        cluster.begin_checks();
        cluster.pass(12 * SECOND)?;
        cluster.end_checks()?;
        ensure(load.throughput() >= MIB, "replication starved")
    });
}

#[test]
pub(super) fn acks_all_keeps_a_share_of_disks_that_acks_1_saturates() {
    for limit in [IOPS, DISK] {
        run(|cluster| {
            cluster.create(HEAVY.topic, PARTITIONS)?;
            cluster.create("acks-1", PARTITIONS)?;
            cluster.limit_all(limit);
            cluster.produce(LoadShape { topic: "acks-1", acks: 1, ..times(2, limit) });
            let load = cluster.produce(times(4, limit));

            cluster.pass(4 * SECOND)?;
            cluster.begin_checks();
            cluster.pass(12 * SECOND)?;
            cluster.end_checks()?;
            ensure(load.throughput() >= 600 << 10, "replication starved")
        });
    }
}

#[test]
pub(super) fn many_streams_keep_the_queue_on_their_link_short() {
    script(1, BROKERS, 4, &mut |cluster| {
        cluster.create(HEAVY.topic, 4 * PARTITIONS)?;
        cluster.create(LIGHT.topic, BROKERS)?;
        cluster.limit_all(LINK);
        cluster.produce(LoadShape {
            acks: 1,
            connections: 4 * PARTITIONS,
            request_bytes: 8 << 10,
            ..times(2, LINK)
        });
        let light = cluster.produce(LIGHT);

        cluster.pass(10 * SECOND)?;
        cluster.measure(&light)?;
        ensure(light.latency(50) < 2 * SECOND, "the light producer waited behind the streams' windows")
    });
}

#[test]
pub(super) fn catch_up_gets_a_share_of_streams_that_in_sync_batches_fill() {
    script(1, BROKERS, 1, &mut |cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; PARTITIONS])?;
        cluster.create_on("other", vec![vec![0, 1, 2]])?;
        cluster.limit_all(LINK);

        // The restarted follower has only one partition to copy, and is in sync for the others.
        let burst =
            cluster.produce(LoadShape { topic: "other", acks: 1, pace: Pace::Open(2 * MIB), ..HEAVY });
        cluster.kill(2);
        cluster.pass(SECOND)?;
        burst.stop();
        cluster.start(2);
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.isr.len() == BROKERS)?;

        cluster.produce(LoadShape { pace: Pace::Closed(20), ..HEAVY });
        cluster.wait_for("other", 25 * SECOND, &|state| state.isr.len() == BROKERS).map(drop)
    });
}
