//! Gives the same bad runs to a plain run, `compare`, `curve` and `search`, and `versus`.

use std::path::PathBuf;

use load::random::Random;
use report::Run;
use report::compare::runs::RunSet;
use report::compare::{self, CompareOptions};
use report::curve::{self, RateStatus};
use report::run::cause::InvalidCause;
use report::run::data::SloResult;
use report::run::document::RunReport;
use report::sample::sweep::SampleSystem;
use report::versus::document::{RunConditions, Side};
use text::exit;

use super::fixture;
use crate::exit_code;

fn run(rate: f64, change: impl FnOnce(&mut RunReport)) -> Run {
    let mut run = SampleSystem { produce_max: 2_000.0, consume_max: 1_000.0, idle_us: 500.0 }.run(rate);
    change(&mut run.document);

    // Reading the report back derives its causes, and whether each SLO is open.
    let mut run = run.with_derived_fields();
    run.document = report::upgrade::parse_run(&serde_json::to_vec(&run.document).unwrap()).unwrap();
    run
}

fn invalid(rate: f64, reason: &str, change: impl FnOnce(&mut RunReport)) -> Run {
    run(rate, |report| {
        report.validity.reasons.push(reason.to_string());
        change(report);
    })
}

fn repeated(run: &Run) -> RunSet {
    RunSet {
        path: PathBuf::new(),
        label: None,
        runs: vec![run.clone(); 5],
        dirs: Vec::new(),
        latency: run.latency.clone(),
        intervals: Vec::new(),
    }
}

/// The exit code and warnings of a comparison with a healthy baseline whose producers are slower.
fn compared(candidate: &Run) -> (u8, String) {
    let baseline = SampleSystem { produce_max: 2_000.0, consume_max: 1e6, idle_us: 5_000.0 }.run(500.0);
    let [a, b] = [&baseline, candidate].map(repeated);

    match compare::compare_sets(&a, &b, CompareOptions { deliberate: true, ..CompareOptions::default() }) {
        Ok(document) => {
            let sentence = compare::sentence::verdict(&document);
            assert!(document.failure.iter().all(|failure| sentence.contains(&failure.reason)), "{sentence}");
            (document.exit_code(), document.warnings.concat())
        }
        Err(error) => (exit_code::of_error(&error), error.to_string()),
    }
}

fn has_factor(report: &RunReport) -> bool {
    let mut slots = [fixture::slot(1, Side::Ours, 1.0), fixture::slot(1, Side::Theirs, 2.0)];
    slots[1].verdict = serde_json::json!(report.verdict).as_str().unwrap().to_string();
    slots[1].conditions = RunConditions::of(report);
    fixture::result("p99", &fixture::suite().figure["p99"], &slots).not_comparable.is_none()
}

fn versus_code(report: &RunReport, side: Side) -> u8 {
    let mut document = report::versus::sample::document();
    document.rows.truncate(1);
    document.rows[0].slots = vec![fixture::slot(1, side, 1.0)];
    document.rows[0].slots[0].conditions = RunConditions::of(report);
    super::run::exit_code(&document)
}

#[test]
fn every_command_judges_the_same_bad_runs() {
    let slo = |value, held| {
        vec![SloResult {
            name: None,
            key: "fetch_us.p99".into(),
            limit: "< 3ms".into(),
            value,
            held,
            open: None,
        }]
    };
    let late = |slo| invalid(500.0, "late", |report| (report.validity.late_share, report.slo) = (0.5, slo));
    let lost = run(500.0, |report| report.check.found.lost = 1);
    let stopped =
        invalid(500.0, "TOO_LARGE", |report| report.partial_reasons.push("stopped by an error".into()));
    let rejected = invalid(500.0, "rejected", |report| report.validity.failed_share = 0.005);
    let spent = invalid(500.0, "the byte limit", |report| {
        (report.throughput.records, report.throughput_read) = (0, None)
    });
    let replicas =
        run(500.0, |report| report.replicas.as_mut().unwrap().fell_behind = Some("left the ISR".into()));

    // The exit codes of a plain run and of a comparison, whether the rate passes, and whether there is a factor.
    for (words, run, expected) in [
        ("data check", lost, (5, 5, false, false)),
        ("TOO_LARGE", stopped, (1, 6, false, false)),
        ("rejected", rejected, (6, 6, false, false)),
        ("the byte limit", spent, (6, 6, false, false)),
        ("producers reached", invalid(4_000.0, "slow", |_| {}), (6, 10, false, false)),
        ("consumers fell behind", run(1_500.0, |_| {}), (0, 10, false, false)),
        ("left the ISR", replicas, (0, 10, false, false)),
        ("was missed", run(500.0, |report| report.slo = slo(Some(9e3), false)), (99, 99, false, true)),
        ("not measured or", run(500.0, |report| report.slo = slo(None, false)), (99, 99, false, true)),
        ("was missed", late(slo(Some(9e3), false)), (6, 6, false, true)),
        ("upper bounds", late(slo(Some(1e3), true)), (0, 0, true, true)),
        ("upper bounds", late(Vec::new()), (0, 0, true, true)),
    ] {
        let judgement = run.document.judgement();
        let (compare_code, warnings) = compared(&run);
        let passes = curve::assess(&run, "01", 500.0, false).held;

        assert_eq!(
            (judgement.exit_code, compare_code, passes, has_factor(&run.document)),
            expected,
            "{words}"
        );
        assert_eq!(warnings.matches(words).count(), 1, "{words}: {warnings}");
        let fails_slo = [Side::Ours, Side::Theirs].map(|side| versus_code(&run.document, side) == exit::SLO);
        assert_eq!(fails_slo, [expected.0 == exit::SLO, false], "{words}");
        let gives_reason = judgement.stops_experiment().map(|(_, reason)| reason.contains(words));
        assert_eq!(gives_reason, matches!(expected.0, 1 | 5).then_some(true), "{words}");
    }
}

#[test]
fn every_command_gives_generated_runs_the_same_verdict_on_an_slo() {
    let mut codes = Vec::new();
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let run = run(500.0, |report| {
            if random.below(2) == 0 {
                report.validity.steal_share = Some(0.03 + random.below(20) as f64 / 100.0);
                report.validity.add(InvalidCause::Steal, "steal");
            }
            if random.below(2) == 0 {
                report.validity.late_share = 0.02 + random.below(30) as f64 / 100.0;
                let delay = report.validity.send_delay.get_or_insert_default();
                (delay.material, delay.max_us) = (true, 10_f64.powi(3 + random.below(5) as i32));
                report.validity.add(InvalidCause::LateSends, "late");
            }

            let value = 10_f64.powi(3 + random.below(6) as i32);
            let (key, limit) = ("fetch_us.max".into(), "< 3ms".into());
            report.slo =
                vec![SloResult { name: None, key, limit, value: Some(value), held: value < 3e3, open: None }];
        });

        let code = run.document.judgement().exit_code;
        let in_a_curve = match curve::assess(&run, "01", 500.0, false).status() {
            RateStatus::Passed => 0,
            RateStatus::NotAssessed => exit::INVALID,
            RateStatus::Failed => exit::SLO,
        };
        let in_a_sweep = repeated(&run).slos_verdict().exit_code();
        let others = [compared(&run).0, in_a_sweep, in_a_curve, versus_code(&run.document, Side::Ours)];
        assert_eq!(others, [code; 4], "seed {seed}");
        codes.push(code);
    }
    assert!([0, exit::INVALID, exit::SLO].iter().all(|code| codes.contains(code)), "{codes:?}");
}
