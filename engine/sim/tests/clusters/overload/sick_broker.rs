//! A sick broker must cost no more than a dead one.

use std::time::Duration;

use base::NodeId;
use cluster::flow::{Slowdown, SlowdownCause};
use metadata::PartitionState;
use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario, Sickness, check_recovered, script};

use super::{HEAVY, LINK, MIB, Outcome, PARTITIONS, SECOND, ensure, run, run_seed};
use crate::cluster::{BROKERS, id};

/// Runs a load with a sick broker, and compares its throughput to that after the broker is killed.
fn compare_with_kill(
    cluster: &mut Scenario<'_, '_>,
    (broker, sickness): (usize, Sickness),
    shape: LoadShape,
) -> Outcome {
    let load = cluster.produce(shape);
    let healthy = cluster.measure(&load)?;

    cluster.sicken(broker, sickness, healthy);
    let sick = cluster.recovered_throughput(&load)?;

    cluster.kill(broker);
    cluster.pass(SECOND)?;
    let dead = cluster.measure(&load)?;
    println!(
        "{sickness:?}: {:?} KiB/s when healthy, sick and dead",
        [healthy, sick, dead].map(|rate| rate >> 10)
    );
    check_recovered(sickness, sick, dead)
}

/// The first run has a load that the cluster can carry, and a sick active controller. The second saturates the links.
fn costs_no_more_than_a_kill(sickness: Sickness) {
    for (seed, pace) in [(0, Pace::Open(MIB)), (1, Pace::Closed(5))] {
        run_seed(seed, |cluster| {
            cluster.create(HEAVY.topic, 3 * PARTITIONS)?;
            cluster.limit_all(Limit::Link(2 * MIB));

            let controller = cluster.controller().ok_or("there is no active controller")?;
            let shape = LoadShape { connections: 3 * PARTITIONS, pace, ..HEAVY };
            compare_with_kill(cluster, ((controller + seed as usize) % BROKERS, sickness), shape)
        });
    }
}

#[test]
pub(super) fn narrow_link_costs_no_more_than_a_kill() {
    costs_no_more_than_a_kill(Sickness::NarrowLink);
}

#[test]
fn narrow_disk_costs_no_more_than_a_kill() {
    costs_no_more_than_a_kill(Sickness::NarrowDisk);
}

#[test]
fn late_writes_cost_no_more_than_a_kill() {
    costs_no_more_than_a_kill(Sickness::LateWrites);
}

#[test]
pub(super) fn full_disk_costs_no_more_than_a_kill() {
    costs_no_more_than_a_kill(Sickness::FullDisk);
}

#[test]
fn replaced_leader_releases_producers_with_acks_1() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        let shape = LoadShape { acks: 1, pace: Pace::Open(MIB), ..HEAVY };
        compare_with_kill(cluster, (1, Sickness::LateWrites), shape)
    });
}

/// Narrows a leader's link to `rate` under a load with `acks=1`. It must be replaced within `limit`, and lose nothing.
fn replace_leader(
    cluster: &mut Scenario<'_, '_>,
    (sick, rate): (usize, u64),
    shape: LoadShape,
    limit: Duration,
) -> Outcome {
    let load = cluster.produce(LoadShape { acks: 1, ..shape });
    cluster.pass(2 * SECOND)?;

    cluster.limit(sick, Limit::Link(rate));
    let time = cluster.wait_for(HEAVY.topic, limit, &|state| state.leader != Some(NodeId(id(sick))))?;
    println!("the leader was replaced after {time:?}");

    cluster.pass(SECOND)?;
    ensure(cluster.measure(&load)? >= MIB * 9 / 10, "producers still wait for the replaced leader")?;
    ensure(!load.has_lost_records(), "acknowledged records were lost")
}

#[test]
pub(super) fn leader_on_a_narrow_link_is_replaced_without_losing_acks_1_records() {
    for (seed, spans_partitions, min_isr) in [(0, false, 1), (1, true, 2), (2, false, 3)] {
        run_seed(seed, |cluster| {
            cluster.min_isr = min_isr;
            cluster.create(HEAVY.topic, PARTITIONS)?;
            let controller = cluster.controller().ok_or("there is no active controller")?;
            let sick = (controller + seed as usize) % BROKERS;

            let shape = LoadShape { spans_partitions, pace: Pace::Open(MIB), ..HEAVY };
            replace_leader(cluster, (sick, MIB * 2 / 5), shape, 25 * SECOND)
        });
    }
}

#[test]
pub(super) fn leader_is_replaced_after_a_drain_that_outlasts_the_lag_limit() {
    run(|cluster| {
        cluster
            .create_on(HEAVY.topic, [vec![vec![0, 1, 2]; 4], vec![vec![1, 2, 0], vec![2, 1, 0]]].concat())?;

        // The backlog is bounded by the rate of replication, so it must form before the link narrows.
        cluster.limit(0, Limit::Link(4 * MIB));
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(9 * MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;
        cluster.limit(0, Limit::Link(MIB * 3 / 10));

        let is_led_by_sick = |state: &PartitionState| state.leader == Some(NodeId(id(0)));
        let is_handed_over_or_shrunk =
            |state: &PartitionState| !is_led_by_sick(state) || state.isr.len() < BROKERS;
        let time = cluster.wait_for(HEAVY.topic, 120 * SECOND, &is_handed_over_or_shrunk)?;
        ensure(time > 30 * SECOND, "the drain did not outlast the lag limit")?;

        // Fails at once if a partition has lost a successor instead of its leader.
        cluster.wait_for(HEAVY.topic, Duration::ZERO, &|state| !is_led_by_sick(state))?;
        cluster.pass(SECOND)?;
        ensure(cluster.measure(&load)? >= MIB * 9 / 10, "producers still wait for the replaced leader")?;
        ensure(!load.has_lost_records(), "acknowledged records were lost")
    });
}

/// A client stops sending to all brokers once its requests to one have filled its buffer.
#[test]
pub(super) fn leader_is_replaced_although_the_load_on_other_leaders_ends_during_its_drain() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; PARTITIONS])?;
        cluster.create_on("other", vec![vec![1, 2, 0], vec![2, 1, 0]])?;
        let load = cluster.produce(LoadShape { acks: 1, pace: Pace::Open(MIB), ..HEAVY });
        let other = cluster.produce(LoadShape { topic: "other", pace: Pace::Open(MIB), ..HEAVY });

        cluster.limit(0, Limit::Link(MIB * 3 / 10));
        cluster.wait_for("other", 15 * SECOND, &|state| state.isr.len() == 2)?;
        other.stop();

        cluster.wait_for(HEAVY.topic, 120 * SECOND, &|state| state.leader != Some(NodeId(id(0))))?;
        cluster.pass(SECOND)?;
        ensure(!load.has_lost_records(), "acknowledged records were lost")
    });
}

/// Most connections are served by a core that leads no partition.
#[test]
fn leader_with_many_cores_is_replaced_without_losing_acks_1_records() {
    script(1, BROKERS, 16, &mut |cluster| {
        cluster.create(HEAVY.topic, BROKERS)?;
        let shape = LoadShape { connections: 12, pace: Pace::Open(MIB), ..HEAVY };
        replace_leader(cluster, (1, MIB * 2 / 5), shape, 25 * SECOND)
    });
}

#[test]
pub(super) fn replaced_leader_names_its_successors_while_its_disk_hangs() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        let load = cluster.produce(LoadShape { pace: Pace::Open(MIB), ..HEAVY });
        cluster.pass(2 * SECOND)?;

        cluster.universe().machine(1).faults(|faults| faults.writes_late = 25 * SECOND);
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.leader != Some(NodeId(id(1))))?;
        cluster.pass(SECOND)?;

        let [replaced, healthy] = [1, 0].map(|broker| cluster.advertised_leaders(broker, HEAVY.topic));
        ensure(
            replaced == healthy && !healthy.is_empty(),
            &format!("the leaders are {replaced:?}, not {healthy:?}"),
        )?;
        ensure(cluster.measure(&load)? >= MIB * 9 / 10, "producers still wait for the replaced leader")
    });
}

#[test]
pub(super) fn full_follower_leaves_the_isrs_of_idle_topics_at_once_but_not_those_of_internal_topics() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.create("idle", 10 * PARTITIONS)?;
        cluster.begin_checks();
        cluster.pass(3 * SECOND)?;
        cluster.end_checks()?;

        cluster.sicken(2, Sickness::FullDisk, 0);
        cluster.produce(LoadShape { pace: Pace::Open(2 * MIB), ..HEAVY });
        cluster.wait_for(HEAVY.topic, 15 * SECOND, &|state| state.leader != Some(NodeId(id(2))))?;
        cluster.wait_for("idle", SECOND, &|state| !state.isr.contains(&NodeId(id(2))))?;
        cluster
            .wait_for("__consumer_offsets", SECOND / 10, &|state| state.isr.len() == state.replicas.len())?;
        Ok(())
    });
}

/// The free space stays above the floor, but a shard's share of it is smaller than a batch.
#[test]
pub(super) fn follower_without_space_for_large_batches_leaves_at_once() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        let load = cluster.produce(LoadShape {
            connections: 1,
            request_bytes: 900 << 10,
            pace: Pace::Open(2 * MIB),
            ..HEAVY
        });
        cluster.pass(2 * SECOND)?;

        cluster.sicken(2, Sickness::FullDisk, 0);
        load.restart_measurement();
        cluster.wait_for(HEAVY.topic, 20 * SECOND, &|state| state.isr.len() == 2)?;
        cluster.pass(15 * SECOND)?;
        ensure(load.longest_pause() < 3 * SECOND, "the producer has waited for the follower's lag time")
    });
}

#[test]
fn failed_disk_is_not_shown_as_slow() {
    run(|cluster| {
        cluster.create(HEAVY.topic, PARTITIONS)?;
        cluster.produce(LoadShape { pace: Pace::Open(MIB / 8), ..HEAVY });
        cluster.pass(SECOND)?;

        cluster.universe().machine(2).log_dir(0).fail_disk();
        cluster.pass(3 * SECOND)?;

        let shown = cluster.slowdowns(0);
        let failed = Slowdown { broker: NodeId(id(2)), cause: SlowdownCause::FailedDisk };
        ensure(shown == [failed], &format!("broker 1 shows {shown:?}"))
    });
}

/// The disk is healthy for longer than the first recovery period between its stalls.
#[test]
pub(super) fn disk_that_keeps_stalling_stays_out_of_the_isr() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
        cluster.produce(LoadShape { pace: Pace::Open(MIB / 8), ..HEAVY });

        let mut has_rejoined = Vec::new();
        for _ in 0..4 {
            cluster.universe().machine(2).faults(|faults| faults.writes_late = 3 * SECOND);
            cluster.pass(3 * SECOND)?;
            cluster.universe().machine(2).faults(|faults| faults.writes_late = Duration::ZERO);
            cluster.wait_for(HEAVY.topic, SECOND, &|state| state.isr.len() == 2)?;

            let rejoined = cluster.wait_for(HEAVY.topic, 12 * SECOND, &|state| state.isr.len() == BROKERS);
            has_rejoined.push(rejoined.is_ok());
        }
        ensure(matches!(has_rejoined[..], [true, _, false, false]), &format!("rejoined: {has_rejoined:?}"))
    });
}

/// The disk has space for longer than the first recovery period between the times at which it is full.
#[test]
pub(super) fn disk_that_keeps_filling_stays_out_of_the_isr() {
    run(|cluster| {
        cluster.min_isr = 1;
        cluster.create_on(HEAVY.topic, vec![vec![0, 2], vec![1, 2]])?;
        let has_follower = |state: &PartitionState| state.isr.contains(&NodeId(id(2)));

        let mut has_rejoined = Vec::new();
        for _ in 0..3 {
            cluster.sicken(2, Sickness::FullDisk, 0);
            let load = cluster.produce(LoadShape { pace: Pace::Open(2 * MIB), ..HEAVY });
            cluster.pass(6 * SECOND)?;
            cluster.wait_for(HEAVY.topic, Duration::ZERO, &|state| !has_follower(state))?;
            load.stop();

            cluster.universe().machine(2).faults(|faults| faults.capacity = None);
            has_rejoined.push(cluster.wait_for(HEAVY.topic, 12 * SECOND, &has_follower).is_ok());
        }
        ensure(matches!(has_rejoined[..], [true, _, false]), &format!("rejoined: {has_rejoined:?}"))?;

        cluster.wait_for(HEAVY.topic, 30 * SECOND, &has_follower).map(drop)
    });
}

#[test]
pub(super) fn slow_follower_stays_as_the_second_replica() {
    run(|cluster| {
        cluster.min_isr = 1;
        cluster.create_on("pair", vec![vec![0, 2]])?;
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]; 2])?;
        cluster.produce(LoadShape { pace: Pace::Open(MIB), ..HEAVY });

        cluster.sicken(2, Sickness::NarrowLink, MIB);
        cluster.wait_for(HEAVY.topic, 10 * SECOND, &|state| state.isr.len() == 2)?;
        cluster.pass(3 * SECOND)?;
        cluster.wait_for("pair", SECOND / 10, &|state| state.isr.len() == 2).map(drop)
    });
}

#[test]
fn full_second_replica_costs_no_more_than_a_kill() {
    run(|cluster| {
        cluster.min_isr = 1;
        cluster.create_on("idle", vec![vec![0, 2]; PARTITIONS])?;
        cluster.create_on(HEAVY.topic, vec![vec![0, 2], vec![1, 2], vec![2, 0], vec![0, 1]])?;
        let load = cluster.produce(LoadShape { spans_partitions: true, pace: Pace::Open(MIB), ..HEAVY });
        let healthy = cluster.measure(&load)?;

        cluster.sicken(2, Sickness::FullDisk, 0);
        check_recovered(Sickness::FullDisk, cluster.recovered_throughput(&load)?, healthy)?;
        ensure(load.longest_pause() < 3 * SECOND, "the producers have waited for the follower's lag time")?;
        cluster.wait_for("idle", Duration::ZERO, &|state| state.isr.len() == 1).map(drop)
    });
}

#[test]
fn full_follower_leaves_while_the_third_broker_is_down_if_min_isr_allows() {
    run(|cluster| {
        cluster.create_on("strict", vec![vec![0, 1, 2]])?;
        cluster.min_isr = 1;
        cluster.create_on("idle", vec![vec![0, 1, 2]])?;
        cluster.create_on(HEAVY.topic, vec![vec![0, 1, 2]])?;
        cluster.kill(1);
        cluster.wait_for("idle", 10 * SECOND, &|state| state.isr.len() == 2)?;

        cluster.produce(LoadShape { pace: Pace::Open(MIB), ..HEAVY });
        cluster.sicken(2, Sickness::FullDisk, 0);
        cluster.wait_for("idle", 10 * SECOND, &|state| state.isr.len() == 1)?;
        cluster.pass(3 * SECOND)?;
        cluster.wait_for("strict", Duration::ZERO, &|state| state.isr.len() == 2).map(drop)
    });
}

/// Saturates links of 1 MiB/s, of which the last has only `percent` of that, and returns the brokers that each one blames.
fn blamed_with_last_link_at(percent: u64, replicas: &[[usize; 3]]) -> Vec<Vec<i32>> {
    let mut blamed = Vec::new();
    run(|cluster| {
        cluster.create_on(HEAVY.topic, replicas.iter().map(|replicas| replicas.to_vec()).collect())?;
        cluster.limit_all(LINK);
        cluster.limit(2, Limit::Link(MIB * percent / 100));
        cluster.produce(LoadShape { connections: 24, ..HEAVY });
        cluster.pass(12 * SECOND)?;

        let named_by = |broker| cluster.slowdowns(broker).iter().map(|slowdown| slowdown.broker.0).collect();
        blamed = (0..BROKERS).map(named_by).collect();
        Ok(())
    });
    blamed
}

#[test]
fn only_the_broker_that_all_slow_pairs_share_is_blamed() {
    let balanced = [[0, 1, 2], [1, 2, 0], [2, 0, 1]];

    assert_eq!(blamed_with_last_link_at(55, &balanced), [[3]; BROKERS], "it leads and follows");
    assert_eq!(blamed_with_last_link_at(55, &[[2, 0, 1]; 3]), [[3]; BROKERS], "it only leads");
    assert_eq!(blamed_with_last_link_at(100, &balanced), [[1, 2, 3]; BROKERS], "all links are equal");
}

#[test]
fn link_with_a_third_of_the_bandwidth_costs_no_more_than_a_kill() {
    for seed in 0..3 {
        run_seed(seed, |cluster| {
            cluster.create(HEAVY.topic, 2 * PARTITIONS)?;
            cluster.limit_all(Limit::Link(2 * MIB));
            let shape = LoadShape {
                spans_partitions: seed == 1,
                connections: 12,
                pace: Pace::Open(MIB * 7 / 5),
                ..HEAVY
            };
            let load = cluster.produce(shape);
            let healthy = cluster.measure(&load)?;

            cluster.limit(2, Limit::Link(2 * MIB * 25 / 80));
            check_recovered(Sickness::NarrowLink, cluster.recovered_throughput(&load)?, healthy)
        });
    }
}
