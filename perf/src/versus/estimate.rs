//! Estimates how long the remaining runs take.

use load::CALIBRATION;
use load::plan::Pace;

use super::loads::BrokerLoad;
use super::schedule::ScheduledRun;
use super::suite::Kind;
use super::system::Systems;

/// Estimated overhead per run beyond warm-up and measurement: topic creation, draining, topic deletion and waiting
/// for an idle disk.
const OVERHEAD_S: f64 = 4.0;

/// Estimated time to start a cluster, as an average of Ringlog and a JVM.
const START_S: f64 = 8.0;

/// Estimated time for the hardware tests before and after a run.
const FLOORS_S: f64 = 8.0;

/// Assumed write speed for estimating the duration of a preload.
const PRELOAD_BYTES_PER_S: f64 = 400e6;

/// Estimates the seconds for `runs`, assuming the shortest warm-ups. `is_started` says whether the first run's cluster
/// is already running.
pub(super) fn seconds(runs: &[ScheduledRun<'_>], systems: &Systems, is_started: bool) -> f64 {
    let starts = runs.chunk_by(ScheduledRun::shares_cluster).skip(usize::from(is_started)).map(|runs| {
        let cluster = &runs[0].load.cluster;
        let system = &systems[&cluster.system];
        match cluster.kind {
            _ if system.existing.is_some() => 0.0,
            Kind::Footprint => START_S + super::footprint::IDLE.as_secs_f64(),
            Kind::Load => START_S + system.definition.warm.at_least.map_or(0.0, |time| time.0.as_secs_f64()),
        }
    });
    starts.chain(runs.iter().map(|run| run_seconds(run.load))).sum()
}

fn run_seconds(load: &BrokerLoad) -> f64 {
    let plan = &load.plan;
    let warm_up = plan.warm_rule.as_ref().map_or(plan.warm_up, |rule| 2 * rule.window);
    let floors = if load.flags.iter().any(|flag| flag == "--floors") { FLOORS_S } else { 0.0 };
    let calibration = if matches!(plan.pace, Pace::OfMax { .. }) { CALIBRATION.as_secs_f64() } else { 0.0 };
    let preload = plan.preload_bytes as f64 / PRELOAD_BYTES_PER_S;
    (plan.duration + warm_up).as_secs_f64() + floors + calibration + preload + OVERHEAD_S
}

#[cfg(test)]
mod tests {
    use super::super::comparison::ComparisonPlan;
    use super::super::schedule;
    use super::*;

    #[test]
    fn estimate_includes_warm_ups_preloads_and_rate_calibration() {
        let of = |row: &str| {
            run_seconds(
                &ComparisonPlan::parse(&format!("kafka --duration 30s --row {row}")).unwrap().rows[0].ours,
            )
        };
        let plain = 30.0 + 10.0 + OVERHEAD_S;
        assert_eq!(of("saturated-16k"), plain);
        assert_eq!(of("flat-tail"), plain + FLOORS_S + CALIBRATION.as_secs_f64());
        assert!(of("fetch-cold") > plain + FLOORS_S + 15.0, "8 GiB are preloaded");
        assert_eq!(of("first-touch"), 2.0 + OVERHEAD_S, "its own duration, and no warm-up");
    }

    #[test]
    fn every_start_of_the_peer_adds_its_warm_up() {
        let plan = ComparisonPlan::parse("kafka --workload typical --pairs 3 --broker-warmup 100s").unwrap();
        let runs = schedule::runs(&plan, |_, _, _| false);
        assert_eq!(seconds(&runs, &plan.systems, false), 9.0 * (35.0 + OVERHEAD_S) + 4.0 * START_S + 200.0);
        assert_eq!(seconds(&runs[8..], &plan.systems, true), 35.0 + OVERHEAD_S);
    }
}
