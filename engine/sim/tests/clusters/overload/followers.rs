//! Backpressure must neither keep a bad follower in the ISR, nor keep a good one out.

use std::rc::Rc;
use std::time::Duration;

use ::cluster::flow::{FollowerHealth, FollowerSample, RateReport, SAMPLE_INTERVAL, SaturatedRate};
use base::{Instant, NodeId};
use sim::run::cluster::overload::{Limit, Load, LoadShape, Pace, Scenario, script};

use super::{CPU, DISK, HEAVY, IOPS, LINK, MIB, Outcome, PARTITIONS, SECOND, ensure, run, run_seed, times};
use crate::cluster::{BROKERS, id};

/// Creates the topic with the active controller as its only leader, and returns one of the followers.
fn create_with_one_leader(cluster: &mut Scenario<'_, '_>, partitions: usize) -> Result<usize, String> {
    let leader = cluster.controller().ok_or("there is no active controller")?;
    let replicas: Vec<_> = (leader..leader + BROKERS).map(|broker| broker % BROKERS).collect();
    cluster.create_on(HEAVY.topic, vec![replicas.clone(); partitions])?;
    Ok(replicas[2])
}

/// Checks that a follower leaves the ISR after `degrade`, and that the producers then regain their throughput.
fn follower_leaves(seed: u64, degrade: impl Fn(&mut Scenario<'_, '_>, usize)) {
    run_seed(seed, |cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        cluster.limit(follower, LINK);
        cluster.limit((follower + 2) % BROKERS, LINK);
        let load = cluster.produce(HEAVY);
        cluster.pass(3 * SECOND)?;
        let healthy = load.throughput();

        degrade(cluster, follower);
        let time = cluster.wait_for(HEAVY.topic, 15 * SECOND, &|state| {
            state.isr.len() == 2 && !state.isr.contains(&NodeId(id(follower)))
        })?;
        println!("the follower left after {time:?}");

        cluster.pass(SECOND)?;
        load.restart_measurement();
        cluster.pass(6 * SECOND)?;
        ensure(
            load.throughput() >= healthy * 2 / 3,
            &format!("throughput was {} KiB/s before", healthy >> 10),
        )
    });
}

#[test]
fn stalled_follower_leaves_the_isr() {
    follower_leaves(1, |cluster, follower| {
        cluster.universe().machine(follower).faults(|faults| faults.writes_late = 60 * SECOND);
    });
}

/// With some seeds, one of its streams falls silent first, so that it leaves one ISR before the other.
#[test]
fn follower_that_is_twenty_times_slower_leaves_the_isr() {
    for seed in 0..20 {
        follower_leaves(seed, |cluster, follower| cluster.limit(follower, Limit::Link(50 << 10)));
    }
}

#[test]
fn far_slower_follower_leaves_the_isr_although_backpressure_bounds_its_lag() {
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        cluster.limit(follower, LINK);
        cluster.limit((follower + 2) % BROKERS, Limit::Link(20 << 20));
        let load = cluster.produce(LoadShape { pace: Pace::Closed(10), ..HEAVY });

        let time = cluster
            .wait_for(HEAVY.topic, 15 * SECOND, &|state| !state.isr.contains(&NodeId(id(follower))))?;
        println!("the follower left after {time:?}");
        ensure(load.latency(100) < 5 * SECOND, "the follower may have exceeded the lag limit")
    });
}

/// Restarts a follower under load. It must rejoin without stopping the producers.
fn restart(cluster: &mut Scenario<'_, '_>, follower: usize, load: &Load) -> Outcome {
    cluster.kill(follower);
    cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.isr.len() == 2)?;
    cluster.pass(SECOND)?;

    cluster.start(follower);
    load.restart_measurement();
    let time = cluster.wait_for(HEAVY.topic, 20 * SECOND, &|state| state.isr.len() == BROKERS)?;
    println!("the follower rejoined after {time:?}, with {load}");
    ensure(load.longest_pause() < 2 * SECOND, "the catch-up stopped the producers")
}

/// Both followers have the same limit, so the restarted one gains only if the producers are slowed down.
fn rejoins_under_closed_loop(limit: Limit) {
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        cluster.limit(follower, limit);
        cluster.limit((follower + 2) % BROKERS, limit);
        let load = cluster.produce(HEAVY);
        cluster.pass(2 * SECOND)?;
        restart(cluster, follower, &load)?;

        cluster.begin_checks();
        cluster.pass(6 * SECOND)?;
        cluster.end_checks()
    });
}

#[test]
pub(super) fn restarted_follower_rejoins_while_a_closed_loop_saturates_the_links() {
    rejoins_under_closed_loop(LINK);
}

#[test]
fn restarted_follower_rejoins_while_a_closed_loop_saturates_the_cpu() {
    rejoins_under_closed_loop(CPU);
}

#[test]
pub(super) fn distant_follower_rejoins_under_a_load_that_it_sustained() {
    // More than 2 MiB per round trip, which a small fixed window for catch-up would not carry.
    const RATE: u64 = 11 << 20;
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 1)?;
        cluster.universe().net().add_round_trip(follower, SECOND / 5);
        // The brokers measure the new round trip while the links are idle.
        cluster.pass(6 * SECOND)?;
        let load = cluster.produce(LoadShape { request_bytes: 64 << 10, pace: Pace::Open(RATE), ..HEAVY });
        cluster.pass(3 * SECOND)?;

        cluster.begin_checks();
        cluster.pass(SECOND)?;
        cluster.end_checks()?;
        ensure(load.throughput() >= RATE * 9 / 10, "the full ISR did not sustain the load")?;

        restart(cluster, follower, &load)
    });
}

/// Restarts the third broker on a link of `rate`, while the others carry `shape` to two partitions.
fn restart_on_narrow_link(
    cluster: &mut Scenario<'_, '_>,
    shape: LoadShape,
    rate: u64,
    outage: Duration,
) -> Result<Rc<Load>, String> {
    let follower = create_with_one_leader(cluster, 2)?;
    cluster.kill(follower);
    cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.isr.len() == 2)?;
    let load = cluster.produce(shape);
    cluster.pass(outage)?;

    cluster.limit(follower, Limit::Link(rate));
    cluster.start(follower);
    cluster.pass(4 * SECOND)?;
    Ok(load)
}

#[test]
pub(super) fn producers_are_not_paced_for_a_follower_that_could_not_stay_in_sync() {
    for percent in [10, 40, 55] {
        run(|cluster| {
            let shape = LoadShape { pace: Pace::Open(MIB), ..HEAVY };
            let load = restart_on_narrow_link(cluster, shape, MIB * percent / 100, SECOND)?;

            load.restart_measurement();
            cluster.pass(8 * SECOND)?;
            ensure(load.throughput() >= MIB * 9 / 10, "the producers were paced")
        });
    }
}

#[test]
pub(super) fn pacing_ends_when_the_load_outgrows_the_follower() {
    run(|cluster| {
        let shape = LoadShape { connections: 2, pace: Pace::Open(MIB / 2), ..HEAVY };
        let first = restart_on_narrow_link(cluster, shape, MIB / 2, 15 * SECOND)?;
        ensure(cluster.measure(&first)? < MIB * 2 / 5, "the producers were not paced")?;

        let more = cluster.produce(LoadShape { pace: Pace::Open(MIB), ..HEAVY });
        ensure(cluster.recovered_throughput(&more)? >= MIB * 9 / 10, "the producers are still paced")
    });
}

#[test]
pub(super) fn only_follower_rejoins_although_its_leader_alone_is_much_faster() {
    run(|cluster| {
        cluster.min_isr = 1;
        let leader = cluster.controller().ok_or("there is no active controller")?;
        let follower = (leader + 1) % BROKERS;
        cluster.create_on(HEAVY.topic, vec![vec![leader, follower]; 2])?;
        cluster.limit(follower, LINK);
        cluster.kill(follower);
        cluster.wait_for(HEAVY.topic, 5 * SECOND, &|state| state.isr.len() == 1)?;

        cluster.produce(LoadShape { pace: Pace::Open(2 * MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;
        cluster.start(follower);
        cluster.wait_for(HEAVY.topic, 60 * SECOND, &|state| state.isr.len() == 2).map(drop)
    });
}

/// The follower could catch up with paced producers, and would then slow them down again.
#[test]
pub(super) fn far_slower_follower_stays_out_until_it_recovers() {
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        cluster.limit(follower, Limit::Link(MIB * 3 / 8));
        let load = cluster.produce(LoadShape { pace: Pace::Open(MIB / 2), ..HEAVY });
        cluster.wait_for(HEAVY.topic, 15 * SECOND, &|state| state.isr.len() == 2)?;

        // The requests that were in flight have waited for the follower.
        cluster.pass(SECOND)?;
        load.restart_measurement();
        cluster.pass(25 * SECOND)?;
        cluster.wait_for(HEAVY.topic, Duration::ZERO, &|state| state.isr.len() == 2)?;
        ensure(load.latency(99) < SECOND / 10, "the producers have waited for the follower")?;

        cluster.limit(follower, Limit::Link(20 * MIB));
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.isr.len() == BROKERS).map(drop)
    });
}

/// Backpressure gives the slower follower the whole queue, however small the difference is.
#[test]
pub(super) fn slightly_slower_follower_stays_in_the_isr() {
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        let other = (follower + 2) % BROKERS;
        [follower, other].into_iter().for_each(|broker| cluster.limit(broker, DISK));
        cluster.produce(LoadShape { request_bytes: 8 << 10, pace: Pace::Closed(20), ..HEAVY });
        cluster.pass(8 * SECOND)?;

        // A throttled volume is fast right up to its limit.
        cluster.limit(other, Limit::DiskBandwidth(7 * MIB));

        cluster.begin_checks();
        cluster.pass(20 * SECOND)?;
        cluster.end_checks()
    });
}

/// Saturates the disk of a follower, whereas those of the other brokers carry `rate` and have never been saturated.
fn saturate_one_disk(cluster: &mut Scenario<'_, '_>, rate: u64) -> Result<Rc<Load>, String> {
    cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; PARTITIONS])?;
    cluster.limit_all(Limit::DiskBandwidth(rate));
    cluster.limit(2, DISK);
    Ok(cluster.produce(HEAVY))
}

#[test]
fn slightly_slower_follower_stays_although_the_capacity_of_the_other_is_unknown() {
    run(|cluster| {
        saturate_one_disk(cluster, 5 * MIB)?;

        cluster.begin_checks();
        cluster.pass(30 * SECOND)?;
        cluster.end_checks()
    });
}

#[test]
fn follower_with_half_the_capacity_rejoins_once_it_can_carry_the_load() {
    run(|cluster| {
        let load = saturate_one_disk(cluster, 8 * MIB)?;
        cluster.wait_for(HEAVY.topic, 30 * SECOND, &|state| state.isr.len() == 2)?;
        cluster.pass(3 * SECOND)?;

        load.stop();
        cluster.produce(LoadShape { pace: Pace::Open(MIB / 2), ..HEAVY });
        cluster.wait_for(HEAVY.topic, 30 * SECOND, &|state| state.isr.len() == BROKERS).map(drop)
    });
}

/// Large requests take the healthy follower some time too, and the load is too low to show its capacity.
#[test]
pub(super) fn follower_with_a_ten_times_slower_disk_leaves_while_the_other_is_mostly_idle() {
    for seed in 0..2 {
        run_seed(seed, |cluster| {
            cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; PARTITIONS])?;
            cluster.limit_all(Limit::DiskBandwidth(30_000 << 10));
            for broker in 0..BROKERS {
                cluster.universe().machine(broker).faults(|faults| faults.writes_late = SECOND / 50);
            }
            cluster.produce(LoadShape { request_bytes: 512 << 10, pace: Pace::Open(4_500 << 10), ..HEAVY });
            cluster.pass(3 * SECOND)?;

            cluster.limit(2, Limit::DiskBandwidth(3_000 << 10));
            cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| !state.isr.contains(&NodeId(id(2)))).map(drop)
        });
    }
}

/// All disks are equal. Broker 0 saturates two followers, and broker 1 shares only one of them with it.
#[test]
pub(super) fn follower_stays_if_another_leader_takes_most_of_its_capacity() {
    script(1, 5, 2, &mut |cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 2, 3]; 4])?;
        cluster.create_on("other", vec![vec![1, 2, 4]; 2])?;
        cluster.limit_all(DISK);
        cluster.produce(LoadShape { topic: "other", pace: Pace::Open(MIB / 2), ..HEAVY });
        cluster.produce(LoadShape { pace: Pace::Open(8 * MIB), ..HEAVY });

        cluster.begin_checks();
        cluster.pass(20 * SECOND)?;
        cluster.end_checks()
    });
}

/// With `acks=1`, in-sync followers can fall so far behind that their batches are no longer in memory.
#[test]
pub(super) fn followers_stay_while_their_leader_reads_from_a_slow_disk() {
    run(|cluster| {
        let leader = (create_with_one_leader(cluster, 1)? + 1) % BROKERS;
        cluster.limit(leader, Limit::Link(4 * MIB));
        let burst = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(16 * MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;
        burst.stop();

        cluster.universe().machine(leader).faults(|faults| faults.reads_late = 8 * SECOND);
        let shrank = cluster.wait_for(HEAVY.topic, 15 * SECOND, &|state| state.isr.len() < BROKERS);
        ensure(shrank.is_err(), "a follower left the ISR")
    });
}

/// All brokers are equal and saturated. Two replicas carry more than three, so the third gains only if producers are paced.
fn paused_follower_rejoins(limit: Limit) {
    for shape in [HEAVY, times(3, limit)] {
        run_seed(0, |cluster| {
            cluster.create(HEAVY.topic, 12)?;
            cluster.limit_all(limit);
            cluster.produce(LoadShape { connections: 12, ..shape });
            cluster.pass(6 * SECOND)?;

            cluster.universe().freeze(2, 12 * SECOND);
            cluster.pass(12 * SECOND)?;
            let time = cluster.wait_for(HEAVY.topic, 180 * SECOND, &|state| state.isr.len() == BROKERS)?;
            println!("the follower rejoined after {time:?}");
            Ok(())
        });
    }
}

#[test]
pub(super) fn paused_follower_rejoins_while_all_links_are_saturated() {
    paused_follower_rejoins(LINK);
}

#[test]
fn paused_follower_rejoins_while_all_disks_or_cpus_are_saturated() {
    [DISK, IOPS, CPU].into_iter().for_each(paused_follower_rejoins);
}

#[test]
pub(super) fn silent_follower_leaves_after_its_lag_time_and_no_sooner() {
    run(|cluster| {
        let follower = create_with_one_leader(cluster, 2)?;
        let leader = (follower + 1) % BROKERS;
        cluster.produce(LoadShape { pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;

        // The active controller still hears the follower, and so does not fence it.
        let other = (follower + 2) % BROKERS;
        cluster.create_on("other", vec![vec![other, leader, follower]])?;
        cluster.produce(LoadShape { topic: "other", pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(SECOND)?;
        cluster.universe().net().block(other, follower, true);

        let time = cluster.wait_for("other", 6 * SECOND, &|state| state.isr.len() == 2)?;
        ensure(time >= SECOND * 49 / 10, &format!("the follower left after {time:?}"))
    });
}

/// Gives the judge its samples directly, because the delay needs a link that drops packets, which the simulator lacks.
#[test]
pub(super) fn busiest_acks_1_leader_is_not_far_slower() {
    let [busy, judge, other] = [0, 1, 2].map(NodeId);
    let megabyte_after =
        |ack_ms: usize| FollowerSample { in_flight: 1_000 * ack_ms, drained: 50_000, ..Default::default() };
    let sent = SaturatedRate { bytes_per_second: 2_000_000, ack_millis: 600 };

    let mut health = FollowerHealth::default();
    for interval in 0..400 {
        let now = Instant(1).after(SAMPLE_INTERVAL * interval);
        health.record(busy, megabyte_after(600), 5 * SECOND, now);
        health.record(other, megabyte_after(2), 5 * SECOND, now);
        for follower in [judge, other] {
            let report = RateReport { rate: sent, has_backlog: true, until: now.after(SECOND) };
            health.record_rate(follower, busy, report);
        }
    }

    assert!(health.verdicts().all(|(_, verdict)| !verdict.is_far_slower));
}

/// A slow disk prolongs the pause of a replica whose segment is rolled, and a paused replica rejects batches at once.
#[test]
pub(super) fn slow_follower_cannot_avoid_the_verdict_by_rejecting_batches() {
    let fast = FollowerSample { in_flight: 2_000, drained: 50_000, ..Default::default() };
    let slow = FollowerSample { in_flight: 600_000, ..fast };
    let rejecting =
        FollowerSample { in_flight: 20_000, drained: 50, rejected: 150_000, ..Default::default() };

    // The follower's first samples last for two seconds, and its later ones for six.
    let is_marked = |first, later, later_of_other| {
        let mut health = FollowerHealth::default();
        for interval in 0..160 {
            let now = Instant(1).after(SAMPLE_INTERVAL * interval);
            let (own, other) = if interval < 40 { (first, fast) } else { (later, later_of_other) };
            health.record(NodeId(1), own, 5 * SECOND, now);
            health.record(NodeId(2), other, 5 * SECOND, now);
        }
        health.verdicts().any(|(_, verdict)| verdict.is_far_slower)
    };

    assert!(is_marked(slow, rejecting, fast));
    assert!(!is_marked(slow, fast, fast));
    assert!(!is_marked(fast, rejecting, fast));
    assert!(!is_marked(slow, rejecting, rejecting));
}
