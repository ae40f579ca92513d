//! Extracts metric values from reports, and compares them in pairs.

use std::collections::BTreeMap;

use report::RunReport;
use report::compare::threshold::Thresholds;
use report::run::data::CheckVerdict;
use report::versus::document::{ResultDocument, SlotDocument};
use report::versus::result::result;
use serde_json::json;

use super::footprint::Footprint;
use super::suite::Suite;

/// Extracts the named metrics from one run.
pub(super) fn values(
    suite: &Suite,
    figures: &[String],
    report: &RunReport,
    footprint: Option<Footprint>,
) -> BTreeMap<String, Option<f64>> {
    // A suite names each figure by its path in the JSON form of the report, or among these derived values.
    let mut saved = json!(report);
    if report.check.verdict == CheckVerdict::NotChecked {
        // These zeros would claim more than the check has shown.
        for count in ["lost", "duplicate"] {
            saved["check"][count] = serde_json::Value::Null;
        }
    }
    let derived = json!({
        "throughput_delivered": { "mb_per_s": delivered_mb_per_s(report) },
        "broker": { "cpu_seconds": remote_cpu_seconds(report) },
        "throughput": { "bytes": report.throughput.bytes },
        "footprint": footprint,
    });

    let of = |name: &String| {
        let figure = suite.figure.get(name)?;
        Some((name.clone(), figure.of(&saved).or_else(|| figure.of(&derived))))
    };
    figures.iter().filter_map(of).collect()
}

/// The CPU time that the brokers of an existing cluster report, if all of them do.
fn remote_cpu_seconds(report: &RunReport) -> Option<f64> {
    let cluster = report.remote.as_ref().filter(|cluster| !cluster.brokers.is_empty())?;
    cluster.brokers.iter().map(|broker| broker.cpu_seconds).sum()
}

/// The produce throughput that one consumer group kept up with, or `None` without consumers.
fn delivered_mb_per_s(report: &RunReport) -> Option<f64> {
    Some(report.throughput.mb_per_s.min(report.throughput_read?.mb_per_s))
}

/// Compares each of the named metrics over all pairs.
pub(super) fn results(
    suite: &Suite,
    figures: &[String],
    slots: &[SlotDocument],
    thresholds: &Thresholds,
) -> Vec<ResultDocument> {
    figures.iter().filter_map(|name| Some(result(name, suite.figure.get(name)?, slots, thresholds))).collect()
}

#[cfg(test)]
mod tests {
    use report::broker::backlog::BacklogGrowth;
    use report::compare::metric::MetricSpec;
    use report::compare::stats::BetterDirection;
    use report::judge::Reason;
    use report::latency::figures::Rates;
    use report::run::data::Arrivals;
    use report::sample;
    use report::sample::sweep::SampleSystem;
    use report::versus::document::{FAILED, RunConditions, Side};

    use super::super::fixture::{result, slot, suite};
    use super::*;

    /// Whether latency, CPU time and another figure get a factor if the other side's run at `rate` has `change`.
    fn factors(rate: f64, change: impl FnOnce(&mut RunReport)) -> [bool; 3] {
        let system = SampleSystem { produce_max: 2_000.0, consume_max: 1_000.0, idle_us: 500.0 };
        let mut report = system.run(rate).document;
        change(&mut report);
        let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 60.0)];
        slots[1].conditions = RunConditions::of(&report);
        let [latency, other] = ["p99", "share"].map(|name| suite().figure[name].clone());
        let cpu = MetricSpec { path: "broker.cpu_seconds".to_string(), ..other.clone() };
        [latency, cpu, other].map(|figure| result("p99", &figure, &slots).not_comparable.is_none())
    }

    #[test]
    fn latency_and_cpu_are_not_comparable_unless_both_sides_did_the_same_work() {
        let slow_consumers = factors(1_500.0, |_| {});
        let missed_rate = factors(500.0, |report| report.validity.achieved_share = 0.5);
        let isr_recovered =
            factors(500.0, |report| report.replicas.as_mut().unwrap().under_replicated_max = 1);
        assert_eq!([slow_consumers, missed_rate, isr_recovered], [[false, false, true]; 3]);
        assert_eq!(factors(500.0, |_| {}), [true; 3]);
    }

    #[test]
    fn latency_at_each_sides_own_rate_is_not_comparable_even_with_idle_cpus() {
        let closed = |depth| factors(500.0, |report| report.load.arrivals = Arrivals::Closed { depth });
        let share_of_max = factors(500.0, |report| report.load.max_records_per_s = Some(1e3));
        assert_eq!([closed(5), share_of_max], [[false, true, true]; 2]);
        assert_eq!(closed(1), [true; 3]);
    }

    #[test]
    fn a_missed_rate_withholds_the_latency_factor_even_if_steal_time_explains_it() {
        for (achieved_share, reason) in [(1.0, None), (0.9, Some(Reason::MissedRate))] {
            let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
            let mut report = system.run(500.0).document;
            (report.validity.achieved_share, report.validity.steal_share) = (achieved_share, Some(0.1));
            assert_eq!(report.saturation(), None);
            let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 60.0)];
            slots[1].conditions = RunConditions::of(&report);
            assert_eq!(result("p99", &suite().figure["p99"], &slots).not_comparable, reason);
        }
    }

    #[test]
    fn lagging_replicas_on_either_side_withhold_only_a_latency_factor() {
        for lagging in 0..2 {
            let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0)];
            slots[lagging].conditions.replicas_behind = Some("left the ISR".to_string());
            let reasons =
                ["p99", "share"].map(|name| result(name, &suite().figure[name], &slots).not_comparable);
            assert_eq!(reasons, [Some(Reason::ReplicasBehind), None]);
        }
    }

    #[test]
    fn invalid_runs_and_cold_jvms_withhold_a_factor_once_they_can_move_the_median() {
        let flaws: [fn(&mut SlotDocument); 2] =
            [|slot| slot.verdict = "invalid".to_string(), |slot| slot.conditions.warming_up = true];
        for spoil in flaws {
            let mut slots: Vec<_> = (1..=3)
                .flat_map(|pair| [slot(pair, Side::Ours, 1.0), slot(pair, Side::Theirs, 2.0)])
                .collect();
            spoil(&mut slots[1]);
            let found = result("share", &suite().figure["share"], &slots);
            assert_eq!(found.not_comparable, None);

            spoil(&mut slots[2]);
            assert!(result("share", &suite().figure["share"], &slots).not_comparable.is_some());
        }
    }

    #[test]
    fn an_end_to_end_latency_within_the_clock_error_is_not_comparable() {
        let mut slots = [slot(1, Side::Ours, 100.0), slot(1, Side::Theirs, 900.0)];
        for (path, error_us, has_factor) in [
            ("end_to_end_us.p99", 200.0, false),
            ("end_to_end_us.p99", 20.0, true),
            ("fetch_us.p99", 200.0, true),
        ] {
            slots[0].conditions.clock_error_us = Some(error_us);
            let figure = MetricSpec { path: path.to_string(), ..suite().figure["p99"].clone() };
            assert_eq!(result("p99", &figure, &slots).not_comparable.is_none(), has_factor);
        }
    }

    #[test]
    fn exceeding_the_planned_rate_is_no_advantage() {
        let mut figure = suite().figure.remove("share").unwrap();
        (figure.path, figure.better) = ("validity.achieved_share".to_string(), BetterDirection::Higher);
        for (theirs, factor) in [(1.17, 1.0), (0.5, 2.0)] {
            let result =
                result("share", &figure, &[slot(1, Side::Ours, 1.01), slot(1, Side::Theirs, theirs)]);
            assert!((result.times_better.median_ratio - factor).abs() < 1e-9, "{result:?}");
            assert_eq!(result.theirs, Some(theirs));
        }
    }

    #[test]
    fn saturation_withholds_only_a_latency_factor_and_other_conditions_are_marks() {
        let pair = |pair| [slot(pair, Side::Ours, f64::from(pair)), slot(pair, Side::Theirs, 9.0)];
        let mut slots: Vec<_> = (1..=3).flat_map(pair).collect();
        slots.iter_mut().for_each(|slot| slot.conditions.closed_loop = true);
        slots[0].conditions.backlog = Some(BacklogGrowth { mb_per_s: 5.0, limit_in_s: Some(600) });
        slots[2].conditions.not_steady = true;
        slots[1].conditions.saturation = Some("busy".to_string());
        let after_one = result("p99", &suite().figure["p99"], &slots);
        assert_eq!(after_one.not_comparable, None, "one odd run");

        slots[3].conditions.saturation = Some("busy".to_string());
        let [latency, other] = ["p99", "share"].map(|name| result(name, &suite().figure[name], &slots));
        assert!(latency.not_comparable.is_some() && other.not_comparable.is_none());
        assert_eq!(latency.theirs_runs.marks, ["saturated in 2 of 3"]);
        assert!(other.theirs_runs.marks.is_empty());
        assert_eq!((other.ours, other.ours_runs.range), (Some(2.0), Some((1.0, 3.0))));
        assert_eq!(
            other.ours_runs.marks,
            ["growing backlog in 1 of 3 (lasts up to 10 minutes)", "not steady in 1 of 3"]
        );
    }

    #[test]
    fn a_missing_percentile_is_explained_unless_the_runs_failed() {
        let mut figure = suite().figure.remove("p99").unwrap();
        figure.path = "produce.response_us.p99".to_string();
        let mut slots = [slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0)];
        assert_eq!(result("p99", &figure, &slots[..1]).not_comparable, None);
        slots[1].values.clear();
        assert_eq!(result("p99", &figure, &slots).not_comparable, Some(Reason::TooFewSamples));
        slots[1].verdict = FAILED.to_string();
        assert_eq!(result("p99", &figure, &slots).not_comparable, None);
    }

    #[test]
    fn an_existing_cluster_has_a_cpu_figure_if_every_broker_reports_its_time() {
        let suite = Suite::read_with(env!("CARGO_MANIFEST_DIR").as_ref(), None).unwrap();
        let cpu = |second: Option<f64>| {
            let mut report = report::sample::distributed::run(7).document;
            report.broker.cpu_seconds = None;
            report.throughput.bytes = 2_000_000_000;
            let brokers = &mut report.remote.as_mut().unwrap().brokers;
            brokers.truncate(2);
            brokers[0].cpu_seconds = Some(1.0);
            brokers[1].cpu_seconds = second;
            values(&suite, &["cpu".to_string()], &report, None)["cpu"]
        };
        assert_eq!([Some(5.0), None].map(cpu), [Some(3.0), None]);
    }

    #[test]
    fn delivered_throughput_is_the_lower_of_produced_and_consumed() {
        let mut suite = suite();
        suite.figure.get_mut("share").unwrap().path = "throughput_delivered.mb_per_s".to_string();
        for (read, delivered) in [(Some(60.0), Some(60.0)), (Some(120.0), Some(100.0)), (None, None)] {
            let mut report = sample::run(7).document;
            report.throughput.mb_per_s = 100.0;
            report.throughput_read = read.map(|mb_per_s| Rates { mb_per_s, ..report.throughput });
            assert_eq!(values(&suite, &["share".to_string()], &report, None)["share"], delivered);
        }
    }

    #[test]
    fn drift_that_affects_both_sides_of_a_pair_cancels_out() {
        let slots: Vec<SlotDocument> = (1..=5)
            .flat_map(|pair| {
                let drift = f64::from(pair);
                [slot(pair, Side::Ours, 10.0 * drift), slot(pair, Side::Theirs, 40.0 * drift)]
            })
            .collect();
        let results = results(&suite(), &["p99".to_string()], &slots, &Thresholds::default());
        assert_eq!((results[0].ours, results[0].theirs), (Some(30.0), Some(120.0)));
        assert!((results[0].times_better.median_ratio - 4.0).abs() < 1e-9, "{results:?}");
    }

    #[test]
    fn pair_with_a_missing_value_is_excluded() {
        let mut slots = vec![slot(1, Side::Ours, 1.0), slot(1, Side::Theirs, 2.0), slot(2, Side::Ours, 1.0)];
        slots.push(SlotDocument {
            values: BTreeMap::from([("p99".to_string(), None)]),
            ..slot(2, Side::Theirs, 0.0)
        });
        let results = results(&suite(), &["p99".to_string()], &slots, &Thresholds::default());
        assert_eq!((results[0].times_better.pairs, results[0].times_better.left_out), (1, 1));
        assert_eq!(results[0].theirs, Some(2.0));
        assert_eq!(results[0].theirs_runs.marks, ["no value in 1 of 2"]);
    }

    #[test]
    fn an_incomplete_data_check_counts_no_lost_or_duplicated_records() {
        let suite = Suite::read_with(env!("CARGO_MANIFEST_DIR").as_ref(), None).unwrap();
        for (verdict, count) in [(CheckVerdict::Passed, Some(0.0)), (CheckVerdict::NotChecked, None)] {
            let mut report = sample::run(7).document;
            report.check.verdict = verdict;
            let found = values(&suite, &["lost".to_string(), "duplicated".to_string()], &report, None);
            assert_eq!([found["lost"], found["duplicated"]], [count; 2]);
        }
    }
}
