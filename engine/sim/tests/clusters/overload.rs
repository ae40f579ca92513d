//! Overload slows producers down and breaks nothing. All times and rates are virtual.
//!
//! Between `begin_checks` and `end_checks`, the invariants of [`sim::run::cluster::overload`] apply. Each test prints its
//! throughput and latencies, and `SIM_LOG=1` adds the brokers' logs.

#[path = "overload/cpus.rs"]
mod cpus;
#[path = "overload/disks.rs"]
mod disks;
#[path = "overload/followers.rs"]
mod followers;
#[path = "overload/handover.rs"]
mod handover;
#[cfg(debug_assertions)]
#[path = "overload/rules.rs"]
mod rules;
#[path = "overload/sick_broker.rs"]
mod sick_broker;
#[path = "overload/windows.rs"]
mod windows;

use std::time::Duration;

use base::NodeId;
use sim::run::cluster::overload::{Limit, Load, LoadShape, Pace, Scenario, script};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::util::SubscriberInitExt;

use crate::cluster::{BROKERS, id};

type Outcome = Result<(), String>;

const SECOND: Duration = Duration::from_secs(1);

const MIB: u64 = 1 << 20;

const LINK: Limit = Limit::Link(1 << 20);
const DISK: Limit = Limit::DiskBandwidth(4 << 20);
const IOPS: Limit = Limit::Iops(300);
const CPU: Limit = Limit::Cpu(1 << 20);

const PARTITIONS: usize = 6;

/// A closed loop that saturates each of the limits.
const HEAVY: LoadShape = LoadShape {
    topic: "heavy",
    acks: -1,
    connections: PARTITIONS,
    request_bytes: 32 << 10,
    spans_partitions: false,
    pace: Pace::Closed(5),
};

const LIGHT: LoadShape =
    LoadShape { topic: "light", connections: 3, request_bytes: 100, pace: Pace::Open(1_500), ..HEAVY };

/// Runs `steps` on three brokers with two cores each.
fn run(steps: impl FnMut(&mut Scenario<'_, '_>) -> Outcome) {
    run_seed(1, steps);
}

fn run_seed(seed: u64, mut steps: impl FnMut(&mut Scenario<'_, '_>) -> Outcome) {
    let timer: fn(&mut Writer<'_>) -> std::fmt::Result = |out| {
        let (machine, time) = sim_machine::universe::current_step();
        write!(out, "{time:.3?} broker {}", id(machine))
    };
    let logger = tracing_subscriber::fmt().with_timer(timer).with_ansi(false).with_test_writer();
    let _logging = std::env::var_os("SIM_LOG").map(|_| logger.set_default());
    script(seed, BROKERS, 2, &mut steps);
}

/// Unlike an assertion, this lets the scenario print its figures.
fn ensure(holds: bool, failure: &str) -> Outcome {
    if holds { Ok(()) } else { Err(failure.to_owned()) }
}

fn times(factor: u64, limit: Limit) -> LoadShape {
    LoadShape { pace: Pace::Open(factor * limit.capacity(BROKERS)), ..HEAVY }
}

/// Checks the invariants under a heavy and a light load. `judge` gets the heavy one, measured after a warm-up.
fn overload(limit: Limit, shape: LoadShape, judge: impl Fn(&Load) -> Outcome) {
    run(|cluster| {
        cluster.create(shape.topic, PARTITIONS)?;
        cluster.create(LIGHT.topic, BROKERS)?;
        cluster.limit_all(limit);
        let (heavy, light) = (cluster.produce(shape), cluster.produce(LIGHT));

        cluster.begin_checks();
        cluster.pass(4 * SECOND)?;
        heavy.restart_measurement();
        light.restart_measurement();
        cluster.pass(9 * SECOND)?;
        cluster.end_checks()?;

        judge(&heavy)
    });
}

fn reaches(load: &Load, percent: u64, limit: Limit) -> Outcome {
    let expected = limit.capacity(BROKERS) * percent / 100;
    ensure(load.throughput() >= expected, &format!("throughput is below {percent} % of the capacity"))
}

fn stays_responsive(light: &Load) -> Outcome {
    ensure(light.latency(99) < SECOND / 4, "the light producer's p99 is above 250 ms")
}

#[test]
fn links_at_twice_their_capacity() {
    overload(LINK, times(2, LINK), |heavy| reaches(heavy, 90, LINK));
}

#[test]
fn links_at_ten_times_their_capacity() {
    overload(LINK, times(10, LINK), |heavy| reaches(heavy, 90, LINK));
}

#[test]
fn disk_bandwidth_at_ten_times_its_capacity() {
    overload(DISK, times(10, DISK), |heavy| reaches(heavy, 35, DISK));
}

#[test]
fn iops_at_ten_times_their_capacity() {
    overload(IOPS, times(10, IOPS), |heavy| reaches(heavy, 25, IOPS));
}

#[test]
fn cpu_at_ten_times_its_capacity() {
    let shape = LoadShape { connections: 60, request_bytes: 8 << 10, ..times(10, CPU) };
    overload(CPU, shape, |heavy| reaches(heavy, 75, CPU));
}

#[test]
fn many_connections_share_the_links_evenly() {
    let shape = LoadShape { connections: 300, request_bytes: 8 << 10, pace: Pace::Closed(4), ..HEAVY };
    overload(LINK, shape, |heavy| {
        reaches(heavy, 85, LINK)?;
        ensure(heavy.latency(99) <= 3 * heavy.latency(50), "p99 is more than three times the median")
    });
}

#[test]
fn acks_1_overload_leaves_the_isrs_of_other_topics_whole() {
    overload(LINK, LoadShape { acks: 1, ..times(3, LINK) }, |heavy| reaches(heavy, 85, LINK));
}

#[test]
fn acks_1_overload_of_many_streams_leaves_the_isrs_of_other_topics_whole() {
    const NARROW: Limit = Limit::Link(700_000);
    for (cores, partitions) in [(2, 3), (3, 6), (4, 3), (4, 9)] {
        script(3, BROKERS, cores, &mut |cluster| {
            let acks_all = LoadShape { request_bytes: 8 << 10, spans_partitions: true, ..times(4, NARROW) };
            let acks_one = LoadShape { topic: "acks-1", acks: 1, ..acks_all };
            cluster.create(acks_all.topic, partitions)?;
            cluster.create(acks_one.topic, 2 * PARTITIONS)?;
            cluster.limit_all(NARROW);
            cluster.produce(acks_all);
            cluster.produce(acks_one);

            cluster.begin_checks();
            cluster.pass(12 * SECOND)?;
            cluster.end_checks()
        });
    }
}

#[test]
fn light_producer_on_an_uncongested_path_is_not_held() {
    run(|cluster| {
        cluster.create_on(HEAVY.topic, vec![vec![0, 1]; 2])?;
        cluster.create_on(LIGHT.topic, vec![vec![0, 2]; 2])?;
        cluster.limit(1, LINK);
        let light = cluster.produce(LIGHT);
        cluster.pass(3 * SECOND)?;
        let at_rest = light.latency(50);

        cluster.produce(times(10, LINK));
        cluster.begin_checks();
        cluster.pass(8 * SECOND)?;
        cluster.end_checks()?;

        ensure(
            light.latency(50) <= 2 * at_rest,
            &format!("the light producer's median was {at_rest:?} at rest"),
        )?;
        stays_responsive(&light)
    });
}

/// Kills a broker, and returns the time until its partitions have new leaders and it has left all ISRs.
fn failover_time(limit: Limit, shape: LoadShape, kills_controller: bool) -> Duration {
    let mut time = Duration::ZERO;
    run(|cluster| {
        cluster.create(shape.topic, PARTITIONS)?;
        cluster.limit_all(limit);
        let load = cluster.produce(shape);
        cluster.pass(3 * SECOND)?;

        let controller = cluster.controller().ok_or("there is no active controller")?;
        let victim = if kills_controller { controller } else { (controller + 1) % BROKERS };
        cluster.kill(victim);
        time = cluster.wait_for(shape.topic, 10 * SECOND, &|state| {
            state.leader.is_some() && state.isr.len() == 2 && !state.isr.contains(&NodeId(id(victim)))
        })?;

        load.restart_measurement();
        cluster.pass(2 * SECOND)?;
        ensure(load.throughput() > 0, "producers did not resume")
    });
    time
}

#[test]
fn failover_under_overload_takes_at_most_twice_as_long_as_at_rest() {
    for (limit, kills_controller) in [(LINK, true), (LINK, false), (CPU, true), (DISK, false)] {
        let at_rest = failover_time(limit, LIGHT, kills_controller);
        let overloaded = failover_time(limit, times(10, limit), kills_controller);
        println!("{limit:?}: failover took {overloaded:?}, and {at_rest:?} at rest");
        assert!(overloaded <= 2 * at_rest);
    }
}
