//! Overload on 16 cores, at a hundred times the rates of `clusters/overload.rs`, because no rule may depend on either.
//!
//! The simulated disks hold 8 GB, so this runs only by name: `cargo test-sim --test overload_at_scale`.

use std::time::Duration;

use sim::run::cluster::overload::{Limit, LoadShape, Pace, Scenario, Sickness, check_recovered, script};

const MIB: u64 = 1 << 20;
const PARTITIONS: usize = 48;

const LOAD: LoadShape = LoadShape {
    topic: "heavy",
    acks: -1,
    connections: PARTITIONS,
    request_bytes: 512 << 10,
    spans_partitions: false,
    pace: Pace::Closed(5),
};

fn run(steps: fn(&mut Scenario<'_, '_>) -> Result<(), String>) {
    script(1, 3, 16, &mut |cluster| {
        cluster.create(LOAD.topic, PARTITIONS)?;
        cluster.limit_all(Limit::Link(100 * MIB));
        steps(cluster)
    });
}

fn equally_overloaded_followers_stay(cluster: &mut Scenario<'_, '_>) -> Result<(), String> {
    let load = cluster.produce(LOAD);
    cluster.begin_checks();
    cluster.pass(Duration::from_secs(5))?;
    let throughput = cluster.measure(&load)?;
    cluster.end_checks()?;

    if throughput >= 135 * MIB { Ok(()) } else { Err("throughput is below 90 % of the capacity".to_owned()) }
}

fn narrow_link_costs_no_more_than_a_kill(cluster: &mut Scenario<'_, '_>) -> Result<(), String> {
    let load = cluster.produce(LOAD);
    let healthy = cluster.measure(&load)?;
    cluster.sicken(2, Sickness::NarrowLink, healthy);
    let sick = cluster.recovered_throughput(&load)?;

    cluster.kill(2);
    cluster.pass(Duration::from_secs(1))?;
    check_recovered(Sickness::NarrowLink, sick, cluster.measure(&load)?)
}

/// One test, so that the scenarios do not need their memory at the same time.
#[test]
fn the_same_rules_hold_at_scale() {
    run(equally_overloaded_followers_stay);
    run(narrow_link_costs_no_more_than_a_kill);
}
