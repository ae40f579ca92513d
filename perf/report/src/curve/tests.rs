//! Tests which rates count as sustainable, and the resulting verdict of a sweep.

use super::LimitingFactor::{Consumers, Data, Generator, Host, Incomplete, Rate, Samples, Slo};
use super::*;
use crate::RunReport;
use crate::run::cause::InvalidCause;
use crate::run::data::{CheckVerdict, Origin, Setting, SloResult};
use crate::sample::sweep::SampleSystem;

const SYSTEM: SampleSystem = SampleSystem { produce_max: 2_000.0, consume_max: 1_000.0, idle_us: 500.0 };

fn factor(rate: f64, change: impl FnOnce(&mut RunReport)) -> Option<LimitingFactor> {
    let mut run = SYSTEM.run(rate);
    change(&mut run.document);
    assess(&run, "01", rate, false).stopped_by
}

fn missed_slo(value: Option<f64>) -> SloResult {
    SloResult {
        name: None,
        key: "end_to_end_us.p90".into(),
        limit: "< 1ms".into(),
        value,
        held: false,
        open: None,
    }
}

#[test]
fn a_rate_fails_if_replicas_fall_behind() {
    let found = factor(500.0, |report| report.replicas.as_mut().unwrap().fell_behind = Some("slow".into()));
    assert_eq!(found, Some(LimitingFactor::Replicas));
}

#[test]
fn the_result_names_an_isr_drop_that_recovered() {
    let mut run = SYSTEM.run(500.0);
    run.document.replicas.as_mut().unwrap().under_replicated_max = 2;
    let mut curve = CurveDocument::new(&run.document);
    curve.points.push(assess(&run, "01", 500.0, false));
    assert!(curve.points[0].held && curve.notes().concat().contains("the ISR recovered"));
}

#[test]
fn a_rate_that_depends_on_a_growing_journal_backlog_says_how_long_it_can_last() {
    let mut run = SYSTEM.run(500.0);
    for (start_bytes, grows) in [(0, true), (1 << 30, false)] {
        let backlog = run.document.broker.backlog.as_mut().unwrap();
        (backlog.start_bytes, backlog.end_bytes, backlog.limit_in_s) = (start_bytes, 1 << 30, Some(600));
        let mut curve = CurveDocument::new(&run.document);
        curve.points.push(assess(&run, "01", 500.0, false));
        curve.conclude();
        assert!(curve.points[0].held);
        for text in [
            run.document.caveats().concat(),
            curve.points[0].verdict(),
            curve.notes().concat(),
            curve.sustainable.sentence,
        ] {
            assert_eq!(text.contains("up to 10 minutes"), grows, "{text}");
        }
    }
}

#[test]
fn producers_and_the_consumers_of_every_group_must_reach_the_rate() {
    for groups in [1, 3] {
        let found = [1_000.0, 1_020.0, 2_100.0].map(|rate| {
            factor(rate, |report| {
                report.load.groups = groups;
                report.intervals.iter_mut().for_each(|interval| interval.records_out *= u64::from(groups));
            })
        });
        assert_eq!(found, [None, Some(Consumers), Some(Rate)]);
    }
    assert_eq!(factor(1_500.0, |report| report.throughput_read = None), None);
}

#[test]
fn named_groups_limit_the_rate_only_by_the_lag_of_those_in_the_totals() {
    let found = [1_000.0, 1_500.0].map(|rate| {
        let mut run = crate::sample::distributed::with_named_rows(SYSTEM.run(rate));
        run.document.consumer_lag = Some(crate::traffic::tail::ConsumerLag::of(0, 1, &run.intervals));
        // The intervals do not count the records that the second group read.
        run.document.load.groups = 2;
        assess(&run, "01", rate, false).stopped_by
    });
    assert_eq!(found, [None, Some(Consumers)]);
}

#[test]
fn topics_that_a_named_group_does_not_read_do_not_hide_its_lag() {
    let kept_up = [1_000.0, 1_500.0].map(|rate| {
        let mut run = crate::sample::distributed::with_named_rows(SYSTEM.run(rate));
        run.document.consumer_lag = Some(crate::traffic::tail::ConsumerLag::of(0, 1, &run.intervals));
        run.document.throughput.records *= 100;
        run.document.throughput.records_per_s *= 100.0;
        super::consumers::ConsumerProgress::of(&run.document).unwrap().kept_up
    });
    assert_eq!(kept_up, [true, false]);
}

#[test]
fn a_large_group_does_not_hide_a_small_one_that_falls_behind() {
    let kept_up = [0_u64, 5].map(|lag_per_s| {
        let mut run = crate::sample::distributed::with_named_rows(SYSTEM.run(1_000.0));
        run.document.consumer_lag = Some(crate::traffic::tail::ConsumerLag::of(0, 1, &run.intervals));
        for (second, interval) in run.document.intervals.iter_mut().enumerate() {
            interval.end_to_end_us.as_mut().unwrap().max += second as f64 * 5e5;
        }

        let points = (0..=10).map(|second| (std::time::Duration::from_secs(second), lag_per_s * second));
        let small = &mut run.document.per_group[0];
        small.in_totals = true;
        small.throughput_read.records = 50;
        small.lag = Some(crate::traffic::tail::ConsumerLag::from_points(points.collect()));
        super::consumers::ConsumerProgress::of(&run.document).unwrap().kept_up
    });
    assert_eq!(kept_up, [true, false]);
}

#[test]
fn a_pause_or_bursty_delivery_is_not_a_growing_backlog() {
    let recovered = |report: &mut RunReport| {
        (report.intervals[8].records_out, report.intervals[9].records_out) = (0, 1_000);
        report.intervals[9].end_to_end_us.as_mut().unwrap().max = 2e6;
    };
    assert_eq!(factor(500.0, recovered), None);
    assert_eq!(factor(500.0, |report| report.intervals[9].records_out = 0), None);
    // One burst of records arrives just after an interval ends, and latency stays flat.
    assert_eq!(factor(500.0, |report| report.intervals[5].records_out = 0), None);
    let expired =
        |report: &mut RunReport| (report.intervals[5].records_out, report.check.found.expired) = (0, 500);
    assert_eq!(factor(500.0, expired), Some(Consumers));
}

#[test]
fn consumers_that_stop_late_in_the_run_did_not_keep_up() {
    let stopped = |report: &mut RunReport| {
        report.intervals[7..].iter_mut().for_each(|interval| interval.records_out = 0);
        report.intervals[9].end_to_end_us.as_mut().unwrap().max = 3e6;
    };
    assert_eq!(factor(500.0, stopped), Some(Consumers));
}

#[test]
fn a_few_late_sends_do_not_explain_a_high_median_latency() {
    let mut run = SYSTEM.limited_run(500.0, "produce.response_us.p50", 0.1);
    for (late_share, expected) in [(0.02, Slo), (0.6, Generator)] {
        run.document.validity.late_share = late_share;
        assert_eq!(assess(&run, "01", 500.0, false).stopped_by, Some(expected));
    }
}

#[test]
fn late_sends_excuse_a_violated_slo_only_if_their_delay_reaches_the_limit() {
    for (delay_us, expected) in [(2e3, Slo), (1e6, Generator)] {
        let found = factor(500.0, |report| {
            report.validity.late_share = 0.02;
            let delay = report.validity.send_delay.get_or_insert_default();
            (delay.material, delay.max_us) = (true, delay_us);
            report.slo = vec![SloResult { key: "fetch_us.max".into(), ..missed_slo(Some(9e5)) }];
        });
        assert_eq!(found, Some(expected));
    }
}

#[test]
fn share_consumers_cannot_sustain_a_rate_above_their_processing_capacity() {
    let queue = |report: &mut RunReport| {
        (report.share_groups, report.load.consumers) = (Some(Default::default()), 2);
        report.settings =
            vec![Setting { name: "load.processing-time".into(), value: "25ms".into(), origin: Origin::Flag }];
    };
    assert_eq!([70.0, 90.0].map(|rate| factor(rate, queue)), [None, Some(Consumers)]);
}

#[test]
fn a_rate_passes_only_if_every_limit_is_measured_and_met() {
    assert_eq!(factor(500.0, |report| report.slo = vec![missed_slo(None)]), Some(Samples));
    assert_eq!(factor(500.0, |report| report.slo = vec![missed_slo(None), missed_slo(Some(2e3))]), Some(Slo));
    let found = [("p95", 1e3), ("p95", 1.0), ("p9999", 1e3)].map(|(percentile, limit_ms)| {
        let run = SYSTEM.limited_run(500.0, &format!("produce.response_us.{percentile}"), limit_ms);
        assess(&run, "01", 500.0, false).stopped_by
    });
    assert_eq!(found, [None, Some(Slo), Some(Samples)]);
}

#[test]
fn a_failure_that_the_load_generator_may_have_caused_is_inconclusive() {
    let late = |report: &mut RunReport| {
        report.validity.late_share = 0.5;
        report.validity.add(InvalidCause::LateSends, "late");
    };
    assert_eq!(
        [500.0, 1_500.0, 2_500.0].map(|rate| factor(rate, late)),
        [None, Some(Consumers), Some(Generator)]
    );
    assert_eq!(factor(20_000.0, late), Some(Rate), "late sends cannot explain this shortfall");
    assert_eq!(factor(1_500.0, |report| report.generator.bottleneck = true), Some(Generator));
    assert_eq!(factor(2_500.0, |report| report.validity.steal_share = Some(0.5)), Some(Host));
}

#[test]
fn steal_time_is_blamed_only_if_it_is_large_enough_to_explain_the_failure() {
    let steal = |report: &mut RunReport| report.validity.steal_share = Some(0.04);
    assert_eq!(
        [1_050.0, 1_500.0, 2_100.0, 8_000.0].map(|rate| factor(rate, steal)),
        [Host, Consumers, Host, Rate].map(Some)
    );
    for (slow_records, slow_ms, expected) in [(150, 200, Host), (2_000, 200, Slo), (150, 5_000, Slo)] {
        let mut run = SYSTEM.run(500.0);
        steal(&mut run.document);
        run.latency.end_to_end.as_mut().unwrap().record_n(slow_ms * 1_000_000, slow_records).unwrap();
        let (key, limit) = ("end_to_end_us.p99".into(), "< 100ms".into());
        run.document.slo = vec![SloResult {
            name: None,
            key,
            limit,
            value: Some(slow_ms as f64 * 1e3),
            held: false,
            open: None,
        }];
        assert_eq!(assess(&run, "01", 500.0, false).stopped_by, Some(expected));
    }
}

#[test]
fn records_in_flight_do_not_fail_a_rate() {
    let found = [true, false].map(|in_flight| {
        factor(500.0, |report| {
            (report.validity.achieved_share, report.validity.explained_by_in_flight) = (0.98, in_flight)
        })
    });
    assert_eq!(found, [None, Some(Rate)]);
}

#[test]
fn clearing_a_backlog_from_the_warm_up_does_not_fail_a_rate() {
    let cleared = |report: &mut RunReport| {
        report.validity.achieved_share = 1.02;
        report.validity.add(InvalidCause::MissedRate, "102 %");
    };
    assert_eq!(factor(500.0, cleared), None);
}

#[test]
fn partial_invalid_and_corrupt_runs_never_pass() {
    assert_eq!(factor(500.0, |report| report.partial = true), Some(Incomplete));
    assert_eq!(factor(500.0, |report| report.validity.reasons = vec!["unverified".into()]), Some(Incomplete));
    assert_eq!(
        factor(500.0, |report| (report.partial, report.check.verdict) = (true, CheckVerdict::Failed)),
        Some(Data)
    );
}

#[test]
fn the_sweep_result_and_exit_code_are_derived_from_the_tested_rates() {
    let report = SYSTEM.limited_run(500.0, "produce.response_us.p99", 1e3).document;
    for (factors, rate, code, words) in [
        ([None, None], 200.0, 0, "no higher rate was tested"),
        ([None, Some(Consumers)], 100.0, 0, "200 records/s failed: a growing consumer backlog"),
        ([Some(Rate), None], 200.0, 0, "a rate below the highest sustainable rate failed"),
        ([Some(Slo), Some(Slo)], 0.0, 99, "No tested rate meets"),
        ([Some(Host), Some(Generator)], 0.0, 6, "ended early"),
        ([None, Some(Data)], 100.0, 5, "a data check failed"),
    ] {
        let mut document = CurveDocument { kind: CurveKind::Search, ..CurveDocument::new(&report) };
        for (records_per_s, stopped_by) in [100.0, 200.0].into_iter().zip(factors) {
            document.points.push(CurvePoint {
                records_per_s,
                stopped_by,
                held: stopped_by.is_none(),
                slo: report.slo.clone(),
                ..CurvePoint::default()
            });
        }
        document.conclude();
        assert_eq!(
            (document.found.as_ref().unwrap().records_per_s, document.exit_code()),
            (rate, code),
            "{factors:?}"
        );
        assert!((document.notes().concat() + &document.sustainable.sentence).contains(words), "{words}");
        document.points.iter_mut().for_each(|point| point.slo.clear());
        assert_eq!(
            document.exit_code(),
            if code == 5 { 5 } else { 0 },
            "a curve without limits only measures"
        );
    }
}
