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
use report::sample::sweep::SampleSystem;
use report::traffic::faults::{FaultAction, FaultCommand, Faults};

const SYSTEM: SampleSystem = SampleSystem { produce_max: 2e3, consume_max: 2e3, idle_us: 500.0 };

fn save(dir: &Path, report: &RunReport) -> std::io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("report.json"), serde_json::to_vec(report)?)
}

fn trend(dir: &Path, options: &TrendOptions) -> TrendDocument {
    TrendDocument::new(dir, &RunHistory::read(dir, &[]).unwrap(), options)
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
