//! Tests `ringlog report trend` by running the real binary on synthetic histories.

use std::fs;
use std::path::Path;
use std::process::Command;

use report::curve::{CurveDocument, CurveKind, assess};
use report::run::data::SloResult;
use report::sample::sweep::SampleSystem;
use report::{RunReport, sample};
use serde_json::Value;

const DAY_MS: u64 = 86_400_000;

fn commit(night: u64) -> String {
    format!("{night:02}abc").repeat(8)
}

/// Returns a function that makes a night's report, with its produce latency multiplied by a factor.
fn nights() -> impl Fn(u64, f64) -> RunReport {
    let base = SampleSystem { produce_max: 2e3, consume_max: 2e3, idle_us: 500.0 }.run(500.0).document;
    move |night, factor| {
        let mut report = base.clone();
        report.started_unix_ms = (night + 1) * DAY_MS;
        report.labels.insert("commit".to_string(), commit(night));

        let latency = report.produce.response_us.as_mut().unwrap();
        latency.p99 = latency.p99.map(|us| us * factor);
        latency.max *= factor;
        report
    }
}

fn save(dir: &Path, name: &str, document: Value) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join(name), document.to_string()).unwrap();
}

fn save_run(dir: &Path, report: &RunReport) {
    save(dir, "report.json", serde_json::json!(report));
}

fn trend(dir: &Path, flags: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let output =
        command.current_dir(dir).args(["report", "trend", "."]).args(flags.split_whitespace()).output();
    let output = output.unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn series(dir: &Path, flags: &str) -> Vec<Value> {
    let (_, text) = trend(dir, &format!("--json {flags}"));
    serde_json::from_str::<Value>(&text).expect(&text)["series"].as_array().unwrap().clone()
}

#[test]
fn a_regression_is_named_by_its_commit_and_stays_open_until_it_is_accepted() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path();
    let night = nights();

    save_run(&dir.join("0"), &night(0, 1.0));
    let (code, text) = trend(dir, "");
    assert!(code == 0 && text.contains("NO BASELINE YET"), "{text}");

    for number in 1..9 {
        save_run(&dir.join(number.to_string()), &night(number, if number < 4 { 1.0 } else { 31.0 }));
    }
    let (code, text) = trend(dir, "--html trend.html");
    assert!(code == 10 && text.contains("--accept 04abc04") && text.lines().count() <= 14, "{text}");

    let answer =
        text.lines().find_map(|line| line.strip_prefix("- Regression since 04abc04: ")).expect(&text);
    let page = fs::read_to_string(dir.join("trend.html")).unwrap();
    assert!(page.contains(answer) && page.contains(">08abc08</text>"), "{answer}");

    assert_eq!(trend(dir, "--metric produce.response_us.max").0, 10);
    assert_eq!(trend(dir, "--threshold p99=4000%").0, 0);
    for accepted in ["04abc04", &commit(4), "4"] {
        assert_eq!(trend(dir, &format!("--accept {accepted}")).0, 0, "{accepted}");
    }
    let (code, text) = trend(dir, "--accept 99abc99");
    assert!(code == 10 && text.contains("--accept 99abc99 names no run"), "{text}");
}

#[test]
fn a_violated_slo_fails_without_a_baseline_and_cannot_be_accepted() {
    let root = tempfile::tempdir().unwrap();
    let mut report = nights()(0, 1.0);
    let key = "fetch_us.max".to_string();
    report.slo = vec![SloResult {
        name: None,
        key,
        limit: "< 1s".into(),
        value: Some(2e6),
        held: false,
        open: Some(false),
    }];
    save_run(&root.path().join("0"), &report);

    let (code, text) = trend(root.path(), "--accept 0");
    assert!(code == 99 && text.contains("< 1s was missed"), "{text}");
}

#[test]
fn another_load_starts_a_series_and_an_unreadable_latest_run_is_undecided() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path();
    let night = nights();
    (0..4).for_each(|number| save_run(&dir.join(number.to_string()), &night(number, 1.0)));

    let mut other_load = night(4, 5.0);
    other_load.load.partitions += 1;
    save_run(&dir.join("4"), &other_load);
    assert_eq!((trend(dir, "").0, series(dir, "").len()), (0, 2));
    assert_eq!(trend(dir, "--force").0, 10);

    fs::write(dir.join("4/report.json"), "{").unwrap();
    let (code, text) = trend(dir, "--markdown");
    assert!(code == 6 && text.contains("(skipped)"), "{text}");
}

#[test]
fn each_side_of_a_comparison_is_a_series_with_one_point_for_each_comparison() {
    let root = tempfile::tempdir().unwrap();
    let night = nights();
    for number in 0..2 {
        let dir = root.path().join(number.to_string());
        save(&dir, "comparison.json", serde_json::json!({}));
        for (run, factor) in [("a/01", 1.0), ("a/02", 1.0), ("a/03", 90.0), ("b/01", 4.0), ("b/02", 4.0)] {
            save_run(&dir.join(run), &night(number, factor));
        }
    }

    let series = series(root.path(), "--metric p99 --force");
    let latest = |side: &str| {
        let series = series.iter().find(|series| series["variant"]["side"] == side).expect(side);
        assert_eq!(series["runs"].as_array().unwrap().len(), 2);
        series["metrics"][0]["points"][1]["value"].as_f64().unwrap()
    };
    assert_eq!(latest("B") / latest("A"), 4.0);
}

#[test]
fn the_capacity_of_searches_is_one_series() {
    let root = tempfile::tempdir().unwrap();
    let template = sample::run(7).document;

    for (night, capacity) in (0..).zip([1_000.0, 1_010.0, 1_000.0, 1_010.0, 600.0]) {
        let dir = root.path().join(format!("{night}"));
        let system = SampleSystem { produce_max: capacity, consume_max: 1e6, idle_us: 500.0 };
        let mut curve = CurveDocument {
            kind: CurveKind::Search,
            started_unix_ms: night,
            ..CurveDocument::new(&template)
        };

        for (name, rate) in [("01", capacity), ("02", 2.0 * capacity)] {
            let run = system.limited_run(rate, "produce.response_us.p99", 1e3);
            curve.points.push(assess(&run, name, rate, false));
            save_run(&dir.join(name), &run.document);
        }
        save(&dir, "curve.json", serde_json::json!(curve));
    }

    let (code, text) = trend(root.path(), "--metric capacity");
    assert!(code == 10 && text.contains("capacity is 600 records/s"), "{text}");
    assert_eq!(series(root.path(), "").len(), 1);
    assert_eq!(trend(root.path(), "--metric p99").0, 2);
}
