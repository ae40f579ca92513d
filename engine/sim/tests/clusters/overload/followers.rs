//! Backpressure must neither keep a bad follower in the ISR, nor keep a good one out.

use base::NodeId;
use sim::run::cluster::overload::{Limit, Load, LoadShape, Pace, Scenario};

use super::{CPU, HEAVY, LINK, Outcome, SECOND, ensure, run};
use crate::cluster::{BROKERS, id};

/// Creates the topic with the active controller as its only leader, and returns one of the followers.
fn create_with_one_leader(cluster: &mut Scenario<'_, '_>, partitions: usize) -> Result<usize, String> {
    let leader = cluster.controller().ok_or("there is no active controller")?;
    let replicas: Vec<_> = (leader..leader + BROKERS).map(|broker| broker % BROKERS).collect();
    cluster.create_on(HEAVY.topic, vec![replicas.clone(); partitions])?;
    Ok(replicas[2])
}

/// Checks that a follower leaves the ISR after `degrade`, and that the producers then regain their throughput.
fn follower_leaves(degrade: impl Fn(&mut Scenario<'_, '_>, usize)) {
    run(|cluster| {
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
    follower_leaves(|cluster, follower| {
        cluster.universe().machine(follower).faults(|faults| faults.writes_late = 60 * SECOND);
    });
}

#[test]
fn follower_that_is_twenty_times_slower_leaves_the_isr() {
    follower_leaves(|cluster, follower| cluster.limit(follower, Limit::Link(50 << 10)));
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
fn restarted_follower_rejoins_while_a_closed_loop_saturates_the_links() {
    rejoins_under_closed_loop(LINK);
}

#[test]
fn restarted_follower_rejoins_while_a_closed_loop_saturates_the_cpu() {
    rejoins_under_closed_loop(CPU);
}

#[test]
fn distant_follower_rejoins_under_a_load_that_it_sustained() {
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
