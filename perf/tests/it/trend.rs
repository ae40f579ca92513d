//! How `report trend` groups saved results, and what it says about them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use render::compare::trend::render;
use render::compare::writer::TextFormat;
use report::RunReport;
use report::compare::threshold::Thresholds;
use report::compare::trend::detector::TrendStatus;
use report::compare::trend::history::RunHistory;
use report::compare::trend::series::{TrendDocument, TrendOptions};
use report::run::data::{CheckVerdict, Origin, Setting};
use report::sample::sweep::SampleSystem;
use report::traffic::faults::{FaultAction, FaultCommand, Faults};
use report::versus::document::{Side, VersusReport};

const SYSTEM: SampleSystem = SampleSystem { produce_max: 2e3, consume_max: 2e3, idle_us: 500.0 };

fn save(dir: &Path, report: &RunReport) -> std::io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("report.json"), serde_json::to_vec(report)?)
}

fn trend(dir: &Path, options: &TrendOptions) -> TrendDocument {
    TrendDocument::new(dir, &RunHistory::read(dir, &[]).unwrap(), options)
}

/// Saves a `versus` with one row, in which each side repeats one run.
fn save_versus(out: &Path, ours: &RunReport, theirs: &RunReport) -> VersusReport {
    let run = SYSTEM.run(500.0);
    let keep = |_: &report::Run, folder: &str| {
        save(&out.join(folder), if folder.ends_with("ours") { ours } else { theirs })
    };

    let mut versus = report::versus::sample::made_of(|_, _| run.clone(), keep).unwrap();
    versus.rows.truncate(1);
    fs::write(out.join("versus.json"), serde_json::to_vec(&versus).unwrap()).unwrap();
    versus
}

#[test]
fn a_young_series_is_not_said_to_have_a_baseline() {
    let dir = tempfile::tempdir().unwrap();
    for (night, rate) in [500.0, 300.0, 700.0, 500.0].into_iter().enumerate() {
        let mut report = SYSTEM.run(rate).document;
        report.started_unix_ms += night as u64;
        save(&dir.path().join(night.to_string()), &report).unwrap();
    }

    let text =
        render(&trend(dir.path(), &TrendOptions { force: true, ..Default::default() }), TextFormat::Plain);
    assert!(text.contains("No baseline yet: ") && text.contains("median of 3 earlier runs"), "{text}");
    assert!(!text.contains("against a baseline"), "{text}");
}

#[test]
fn each_side_of_a_versus_row_is_one_point() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("night");
    let run = SYSTEM.run(500.0);
    let keep = |run: &report::Run, folder: &str| save(&out.join(folder), &run.document);
    let mut versus = report::versus::sample::made_of(|_, _| run.clone(), keep).unwrap();
    // The last row shares the runs of the first.
    versus.rows[2].slots = versus.rows[0].slots.clone();
    fs::write(out.join("versus.json"), serde_json::to_vec(&versus).unwrap()).unwrap();

    let document = trend(dir.path(), &TrendOptions::default());
    let sides = document.series.iter().map(|series| (series.variant.get("side").cloned(), series.runs.len()));
    let expected = ["ours", "theirs"].map(|side| (Some(format!("{side} in durable-tail")), 1));
    assert_eq!(sides.collect::<BTreeSet<_>>(), expected.into());
    assert_eq!(document.series.len(), 2);

    versus.rows[0].slots.iter_mut().for_each(|slot| slot.verdict = "failed".to_string());
    fs::write(out.join("versus.json"), serde_json::to_vec(&versus).unwrap()).unwrap();
    assert_eq!(trend(dir.path(), &TrendOptions::default()).warnings.len(), 1);
}

#[test]
fn the_other_system_of_a_versus_fails_a_trend_only_with_its_data_check() {
    let healthy = SYSTEM.run(500.0).document;
    let slow = SYSTEM.limited_run(500.0, "produce.response_us.p99", 0.001).document;
    let mut lossy = healthy.clone();
    lossy.check.verdict = CheckVerdict::Failed;

    for (ours, theirs, expected) in [
        (&healthy, &slow, TrendStatus::NoBaseline),
        (&slow, &healthy, TrendStatus::SloViolated),
        (&healthy, &lossy, TrendStatus::DataCheckFailed),
    ] {
        let dir = tempfile::tempdir().unwrap();
        save_versus(dir.path(), ours, theirs);

        let document = trend(dir.path(), &TrendOptions::default());
        assert_eq!(document.status, expected);
        assert_eq!(document.series[0].status, expected, "the page leads with the first series");
        assert_eq!(document.series.len(), 2);

        let text = render(&document, TextFormat::Plain);
        assert_eq!(text.contains("not in the verdict"), expected != TrendStatus::DataCheckFailed, "{text}");
    }
}

#[test]
fn a_failed_side_of_a_versus_leaves_the_other_side_in_the_trend() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("night");
    let mut report = SYSTEM.run(500.0).document;
    report.started_unix_ms = 1;

    let mut versus = save_versus(&out, &report, &report);
    for slot in versus.rows[0].slots.iter_mut().filter(|slot| slot.side == Side::Ours) {
        slot.verdict = "failed".to_string();
    }
    fs::write(out.join("versus.json"), serde_json::to_vec(&versus).unwrap()).unwrap();

    for root in [&out, dir.path()] {
        let document = trend(root, &TrendOptions::default());
        assert_eq!(document.series.len(), 1);
        assert_eq!(document.status, TrendStatus::Undecided);
        assert_eq!(document.warnings, [format!("{} has no report for ours in durable-tail", out.display())]);
    }
}

#[test]
fn the_sides_of_an_unfinished_comparison_stay_apart() {
    for (folders, is_experiment, expected) in [
        (&["a/01", "b/02", "b/03", "a/04"][..], true, &[Some("A"), Some("B")][..]),
        (&["a/01"], true, &[Some("A")]),
        // The user chose these names, for two repeated runs and for two single runs.
        (&["a/01", "b/01"], true, &[None]),
        (&["a/01", "b/02"], false, &[None]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("b")).unwrap();
        let mut report = SYSTEM.run(500.0).document;
        for folder in folders {
            report.run_id = if is_experiment { format!("x-{}", &folder[2..]) } else { "x".to_string() };
            save(&dir.path().join(folder), &report).unwrap();
        }

        let document = trend(dir.path(), &TrendOptions::default());
        let sides = document.series.iter().map(|series| series.variant.get("side").map(String::as_str));
        assert_eq!(sides.collect::<Vec<_>>(), expected, "{folders:?}");
    }
}

#[test]
fn the_victim_and_the_times_of_a_fault_separate_series() {
    let dir = tempfile::tempdir().unwrap();
    let schedules =
        ["kill@30s", "kill@30s", "kill:controller@30s", "kill@30s,restart@35s", "kill@30s,restart@90s"];
    for (night, schedule) in schedules.into_iter().enumerate() {
        let mut report = SYSTEM.run(500.0).document;
        report.settings.push(Setting {
            name: "load.fault".into(),
            value: schedule.into(),
            origin: Origin::Flag,
        });
        save(&dir.path().join(night.to_string()), &report).unwrap();
    }

    let document = trend(dir.path(), &TrendOptions::default());
    assert_eq!(document.series.len(), 4);
    assert!(document.series.iter().all(|series| schedules.contains(&series.variant["faults"].as_str())));
}

#[test]
fn runs_with_different_faults_are_different_series() {
    let dir = tempfile::tempdir().unwrap();
    let mut report = SYSTEM.run(500.0).document;
    for action in [FaultAction::Kill, FaultAction::Freeze] {
        let step = FaultCommand { action: Some(action), ..FaultCommand::default() };
        report.faults = Some(Faults { commands: vec![step], ..Faults::default() });
        save(&dir.path().join(action.name()), &report).unwrap();
    }

    assert_eq!(trend(dir.path(), &TrendOptions::default()).series.len(), 2);
}

#[test]
fn a_violated_slo_fails_even_if_its_series_lacks_the_chosen_metric() {
    let dir = tempfile::tempdir().unwrap();
    save(&dir.path().join("run"), &SYSTEM.limited_run(500.0, "produce.response_us.p99", 0.001).document)
        .unwrap();

    let options = TrendOptions { metrics: vec!["capacity".to_string()], ..TrendOptions::default() };
    assert_eq!(trend(dir.path(), &options).status, TrendStatus::SloViolated);
}

#[test]
fn the_capacity_can_have_its_own_threshold() {
    let thresholds = Thresholds(vec!["capacity=25%".parse().unwrap()]);

    assert_eq!(
        ["sustainable.records_per_s", "throughput.mb_per_s"].map(|path| thresholds.of(path)),
        [0.25, 0.1]
    );
}
