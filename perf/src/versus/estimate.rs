//! Estimates how long the remaining runs take.

use std::collections::BTreeMap;

use load::CALIBRATION;
use load::plan::Pace;
use report::versus::document::{Side, SlotTime};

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

/// Estimates durations, and corrects them by how much longer each system's latest start and run took than planned.
#[derive(Default)]
pub(super) struct TimeEstimator {
    start_excess_s: BTreeMap<Side, f64>,
    run_excess_s: BTreeMap<Side, f64>,
}

impl TimeEstimator {
    /// Estimates the seconds for `runs`. `is_started` says whether the first run's cluster is already running.
    pub(super) fn seconds(&self, runs: &[ScheduledRun<'_>], systems: &Systems, is_started: bool) -> f64 {
        let excess = |of: &BTreeMap<Side, f64>, load: &BrokerLoad| {
            of.get(&load.cluster.system).copied().unwrap_or(0.0)
        };
        let clusters = runs.chunk_by(ScheduledRun::shares_cluster).skip(usize::from(is_started));
        let starts = clusters
            .map(|runs| start_seconds(runs[0].load, systems) + excess(&self.start_excess_s, runs[0].load));
        starts
            .chain(runs.iter().map(|run| run_seconds(run.load) + excess(&self.run_excess_s, run.load)))
            .sum()
    }

    /// Records a finished run. `has_started_cluster` says whether its time includes the start of its cluster.
    pub(super) fn record(
        &mut self,
        load: &BrokerLoad,
        systems: &Systems,
        time: &SlotTime,
        has_started_cluster: bool,
    ) {
        let side = load.cluster.system;
        if has_started_cluster {
            self.start_excess_s.insert(side, (time.start_s - start_seconds(load, systems)).max(0.0));
        }
        self.run_excess_s.insert(side, (time.seconds() - time.start_s - run_seconds(load)).max(0.0));
    }
}

/// The time to start the cluster of `load`, with its shortest warm-up.
fn start_seconds(load: &BrokerLoad, systems: &Systems) -> f64 {
    let system = &systems[&load.cluster.system];
    match load.cluster.kind {
        _ if system.existing.is_some() => 0.0,
        Kind::Footprint => START_S + super::footprint::IDLE.as_secs_f64(),
        Kind::Load => {
            let warm_up = system.warm_up(load.plan.duration).or(system.definition.warm.at_least);
            START_S + warm_up.map_or(0.0, |time| time.0.as_secs_f64())
        }
    }
}

fn run_seconds(load: &BrokerLoad) -> f64 {
    let plan = &load.plan;
    let warm_up = plan.warm_rule.as_ref().map_or(plan.warm_up, |rule| 2 * rule.window);
    let floors = if load.run.floors.is_some() { FLOORS_S } else { 0.0 };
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
    fn every_start_adds_its_warm_up() {
        let plan = ComparisonPlan::parse("kafka --workload typical --pairs 3 --broker-warmup 100s").unwrap();
        let runs = schedule::runs(&plan, |_, _, _| false);
        let mut estimator = TimeEstimator::default();
        assert_eq!(
            estimator.seconds(&runs, &plan.systems, false),
            9.0 * (35.0 + OVERHEAD_S) + 4.0 * START_S + 400.0
        );
        assert_eq!(estimator.seconds(&runs[8..], &plan.systems, true), 35.0 + OVERHEAD_S);

        // Kafka has two starts and six runs, of which one start took 50 s longer and one run 3 s.
        let planned = estimator.seconds(&runs, &plan.systems, false);
        let theirs = runs.iter().find(|run| run.load.cluster.system == Side::Theirs).unwrap().load;
        let time = SlotTime { start_s: START_S + 150.0, other_s: 38.0 + OVERHEAD_S, ..SlotTime::default() };
        estimator.record(theirs, &plan.systems, &time, true);
        assert_eq!(estimator.seconds(&runs, &plan.systems, false), planned + 2.0 * 50.0 + 6.0 * 3.0);
    }
}
