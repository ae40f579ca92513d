//! Tests `ringlog report compare` by running the real binary on synthetic benchmark runs with
//! known results.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use hdrhistogram::Histogram;
use render::page;
use report::compare::runs::RunSet;
use report::compare::{CompareOptions, compare_sets};
use report::run::data::{Acks, DurabilityMode, Interval, LatencySet, latency_histogram};
use report::{Run, RunReport, sample};
use serde_json::Value;

static SAMPLE: LazyLock<Run> = LazyLock::new(|| sample::run(7));

/// Samples per interval, enough for a run to have a p99.9.
const SAMPLES: u64 = 6_000;
/// Milliseconds between the starts of consecutive runs.
const STEP_MS: u64 = 40_000;

/// Returns latencies spread evenly between 100 µs and 1.1 ms, multiplied by `factor`.
fn samples(factor: f64) -> Histogram<u64> {
    let mut histogram = latency_histogram();
    for i in 0..SAMPLES {
        let ns = (100_000.0 + 1e6 * i as f64 / SAMPLES as f64) * factor;
        histogram.record(ns as u64).expect("in range");
    }
    histogram
}

/// Returns run number `position` of a series, with its latencies multiplied by `factor`.
fn a_run(position: u64, factor: f64) -> Run {
    let mut run = SAMPLE.clone();
    run.document.started_unix_ms += position * STEP_MS;
    run.document.run_id = format!("run-{position:02}");
    let latency = LatencySet { produce_response: Some(samples(factor)), ..LatencySet::default() };
    let cut = |second: u64| Interval {
        start: Duration::from_secs(second),
        latency: latency.clone(),
        ..SAMPLE.intervals[second as usize].clone()
    };
    run.intervals = (0..3).map(cut).collect();
    run.latency = LatencySet::default();
    for interval in &run.intervals {
        run.latency.add(&interval.latency);
    }
    run
}

/// Recomputes the summary of a modified run, and writes the run to its own directory in `dir`.
fn keep(dir: &Path, run: &Run) {
    render::save::run(&run.clone().with_derived_fields(), &dir.join(&run.document.run_id)).expect("written");
}

/// Writes `runs` to the directory `name` in `root`, and returns its path.
fn folder(root: &Path, name: &str, runs: &[Run]) -> PathBuf {
    let dir = root.join(name);
    runs.iter().for_each(|run| keep(&dir, run));
    dir
}

/// Writes two directories of interleaved runs, with the latency factors in `a` and `b`.
fn two_sides(root: &Path, a: &[f64], b: &[f64]) -> (PathBuf, PathBuf) {
    let of = |factors: &[f64], offset: u64| -> Vec<Run> {
        factors.iter().enumerate().map(|(i, factor)| a_run(2 * i as u64 + offset, *factor)).collect()
    };
    (folder(root, "a", &of(a, 0)), folder(root, "b", &of(b, 1)))
}

struct Said {
    code: Option<i32>,
    out: String,
    err: String,
}

impl Said {
    fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}: {} {}", self.out, self.err))
    }
}

fn ringlog(root: &Path, args: &[&str]) -> Said {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .current_dir(root)
        .env("XDG_DATA_HOME", root.join("home"))
        .args(args)
        .output()
        .expect("the binary runs");
    Said {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).expect("text"),
        err: String::from_utf8(output.stderr).expect("text"),
    }
}

fn compared(root: &Path, more: &[&str]) -> Said {
    let args: Vec<&str> = ["report", "compare", "a", "b"].iter().chain(more).copied().collect();
    ringlog(root, &args)
}

fn root() -> tempfile::TempDir {
    tempfile::tempdir().expect("temporary directory")
}

fn row<'a>(document: &'a Value, metric: &str) -> &'a Value {
    let rows = document["metrics"].as_array().expect("rows");
    rows.iter().find(|row| row["metric"] == metric).unwrap_or_else(|| panic!("no {metric}"))
}

/// Latency factors for five runs that differ by about 1%.
const STEADY: [f64; 5] = [1.0, 1.01, 0.99, 1.005, 0.995];

#[test]
fn a_slower_side_is_a_regression_with_exit_code_10() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 1.2));
    let said = compared(root.path(), &["--json"]);
    assert_eq!(said.code, Some(10), "{}", said.err);
    let document = said.json();
    let p99 = row(&document, "produce_p99");
    assert!((p99["median_ratio"].as_f64().expect("a ratio") - 1.2).abs() < 0.01, "{p99}");
    assert_eq!((&p99["finding"], &p99["primary"]), (&"pass".into(), &true.into()));
    assert_eq!(row(&document, "produce_p50")["finding"], "regression");
    assert_eq!(row(&document, "throughput")["finding"], "pass");
    assert_eq!(document["interleaved"], true);
    let table = compared(root.path(), &[]);
    assert_eq!(table.code, Some(10));
    assert!(table.out.contains("regression: produce p50 600 µs → 720 µs, +20.0 %"), "{}", table.out);
    assert!(compared(root.path(), &["--metric", "throughput"]).code == Some(0), "latency was not asked for");
}

#[test]
fn throughput_leads_only_if_a_side_misses_the_fixed_rate() {
    let set = |share: f64| {
        let mut run = a_run(0, 1.0).with_derived_fields();
        run.document.validity.achieved_share = share;
        run.document.throughput.mb_per_s *= share;
        RunSet {
            path: PathBuf::new(),
            dirs: Vec::new(),
            intervals: Vec::new(),
            label: None,
            latency: run.latency.clone(),
            runs: vec![run; 5],
        }
    };
    for (share, code) in [(0.9975, 0), (0.8, 10)] {
        let document = compare_sets(&set(1.0), &set(share), CompareOptions::default()).expect("comparable");
        assert_eq!(document.metrics[0].metric == "throughput", code != 0);
        assert_eq!(document.exit_code(), code);
    }
}

#[test]
fn faster_side_is_not_a_regression_and_the_output_is_deterministic() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 0.8));
    let said = compared(root.path(), &[]);
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert!(said.out.contains("improvement: produce p99"), "{}", said.out);
    assert_eq!(said.out, compared(root.path(), &[]).out);
    let markdown = compared(root.path(), &["--markdown"]).out;
    assert!(markdown.starts_with("**") && markdown.contains("| **produce p99** |"), "{markdown}");
}

#[test]
fn the_threshold_separates_a_pass_from_a_regression() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 1.05));

    for (flags, code) in [
        (&[][..], 0),
        (&["--threshold", "2%"], 10),
        (&["--threshold", "p99=2%"], 10),
        (&["--threshold", "2%", "--threshold", "p50=8%", "--threshold", "p99=8%"], 0),
        (&["--threshold", "10"], 2),
    ] {
        let said = compared(root.path(), flags);
        assert_eq!(said.code, Some(code), "{flags:?}: {}{}", said.out, said.err);
    }
}

#[test]
fn a_stalled_run_does_not_hide_a_regression_and_a_wide_spread_does_not_pass() {
    for (baseline, rise, code, words) in [
        ([1.0, 1.01, 40.0, 1.005, 0.995], 6.0, 10, "regression: produce p99"),
        ([1.0, 1.15, 0.85, 1.1, 0.9], 1.0, 6, "more pairs"),
    ] {
        let root = root();
        two_sides(root.path(), &baseline, &STEADY.map(|factor| factor * rise));

        let said = compared(root.path(), &[]);
        assert!(said.code == Some(code) && said.out.contains(words), "{}", said.out);
    }
}

#[test]
fn too_few_pairs_get_no_verdict_and_exit_code_6() {
    let root = root();
    two_sides(root.path(), &STEADY[..4], &STEADY.map(|factor| factor * 3.0));
    let said = compared(root.path(), &[]);
    assert_eq!(said.code, Some(6), "{}", said.err);
    assert!(said.out.contains("4 of 5 pairs"), "{}", said.out);
    assert!(said.out.contains("1 run has no partner"), "{}", said.out);
    let single = ringlog(root.path(), &["report", "compare", "a/run-00", "b/run-01", "--json"]);
    assert_eq!((single.code, &single.json()["pairs"]), (Some(6), &1.into()), "{}", single.err);
}

#[test]
fn incomparable_runs_are_rejected_unless_forced() {
    type Change = fn(&mut RunReport);
    let changes: [(&str, Change); 4] = [
        ("the machines differ", |report| report.machine.hardware_id = "0000ffff".to_string()),
        ("the workloads differ", |report| report.workload = "another".to_string()),
        ("the durability modes differ", |report| {
            report.durability = DurabilityMode::Unknown { acks: Acks::All }.into();
        }),
        ("the load differs in batch_bytes", |report| report.load.batch_bytes *= 2),
    ];
    for (words, change) in changes {
        let root = root();
        let (_, b) = two_sides(root.path(), &STEADY, &STEADY);
        let mut odd = a_run(9, 1.0);
        change(&mut odd.document);
        keep(&b, &odd);
        let said = compared(root.path(), &[]);
        assert_eq!(said.code, Some(3), "{words}: {}", said.err);
        assert!(said.err.contains(words) && said.out.is_empty(), "{words}: {}", said.err);
        let forced = compared(root.path(), &["--force"]);
        assert_eq!(forced.code, Some(0), "{words}: {}", forced.err);
        assert!(forced.out.contains("compared with --force"), "{words}: {}", forced.out);
    }
}

#[test]
fn different_seed_is_comparable_and_differing_settings_are_listed() {
    let root = root();
    let (_, b) = two_sides(root.path(), &STEADY, &STEADY);
    let mut odd = a_run(9, 1.0);
    odd.document.load.seed += 1;
    odd.document.settings[0].value = "changed".to_string();
    keep(&b, &odd);
    let said = compared(root.path(), &["--json"]);
    assert_eq!(said.code, Some(0), "{}", said.err);
    let document = said.json();
    let differences = document["differences"].as_array().expect("a list");
    assert_eq!(differences.len(), 1, "{differences:?}");
    assert_eq!(differences[0]["name"], odd.document.settings[0].name.as_str());
}

#[test]
fn failed_data_check_takes_precedence_over_speed() {
    let root = root();
    let (_, b) = two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 0.5));
    let mut broken = a_run(9, 0.5);
    broken.document.check.found.lost = 1;
    keep(&b, &broken);
    let said = compared(root.path(), &[]);
    assert_eq!(said.code, Some(5), "{}", said.err);
    assert!(said.err.contains("run-09 failed its data check"), "{}", said.err);
}

#[test]
fn invalid_run_is_included_with_a_warning() {
    let root = root();
    let (_, b) = two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 5.0));
    let mut late = a_run(9, 5.0);
    late.document.validity.reasons.push("the rate was not reached".to_string());
    keep(&b, &late);
    let said = compared(root.path(), &[]);
    assert_eq!(said.code, Some(10), "{}", said.err);
    assert!(
        said.out.contains("B in 1 of 5 runs: the run is invalid: the rate was not reached"),
        "{}",
        said.out
    );
}

#[test]
fn a_warning_about_both_sides_names_the_side_that_it_quotes() {
    let root = root();
    let (a, b) = two_sides(root.path(), &STEADY, &STEADY);
    for (side, number, reason) in [(&a, 8, "first reason"), (&b, 9, "second reason")] {
        let mut run = a_run(number, 1.0);
        run.document.validity.reasons.push(reason.to_string());
        keep(side, &run);
    }

    let said = compared(root.path(), &[]);
    assert!(
        said.out.lines().any(|line| line.contains("for example, in B: ") && line.ends_with("second reason")),
        "{}",
        said.out
    );
}

#[test]
fn histograms_of_repeated_runs_are_merged_and_never_averaged() {
    let root = root();
    let slow = [1.0, 1.0, 1.0, 1.0, 30.0];
    two_sides(root.path(), &slow, &STEADY);
    let document = compared(root.path(), &["--json"]).json();
    let mut merged = latency_histogram();
    for factor in slow {
        let three = samples(factor);
        (0..3).for_each(|_| merged.add(&three).expect("it grows"));
    }
    let response = &document["a"]["merged"]["response_us"];
    assert_eq!(response["count"], 5 * 3 * SAMPLES);
    assert_eq!(response["p99"].as_f64(), Some(merged.value_at_quantile(0.99) as f64 / 1e3));
}

#[test]
fn runs_that_were_not_interleaved_are_flagged() {
    let root = root();
    let first: Vec<Run> = (0..5).map(|i| a_run(i, 1.0)).collect();
    let second: Vec<Run> = (5..10).map(|i| a_run(i, 1.0)).collect();
    folder(root.path(), "a", &first);
    folder(root.path(), "b", &second);
    let said = compared(root.path(), &[]);
    assert!(said.out.contains("NOT interleaved"), "{}", said.out);
}

#[test]
fn usage_errors_exit_with_2() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY);
    fs::create_dir(root.path().join("empty")).expect("a folder");
    for (args, words) in [
        (vec!["report", "compare", "a", "empty"], "contains no run"),
        (vec!["report", "compare", "a", "nowhere"], "cannot list nowhere"),
        (vec!["report", "compare", "a", "b", "--metric", "speed"], "unknown metric `speed`; "),
    ] {
        let said = ringlog(root.path(), &args);
        assert_eq!(said.code, Some(2), "{args:?}: {}", said.err);
        assert!(said.err.contains(words), "{}", said.err);
    }
    let unmeasured = compared(root.path(), &["--metric", "fetch_p99"]);
    assert_eq!(unmeasured.code, Some(6), "{}", unmeasured.err);
    assert!(unmeasured.out.contains("not measured on both sides"), "{}", unmeasured.out);
}

#[test]
fn histogram_log_that_does_not_match_its_report_is_rejected() {
    let root = root();
    let (a, _) = two_sides(root.path(), &STEADY, &STEADY);
    let log = a.join("run-00/latency.hlog");
    let text = fs::read_to_string(&log).expect("a log");
    let shorter: Vec<&str> = text.lines().collect();
    fs::write(&log, shorter[..shorter.len() - 1].join("\n") + "\n").expect("written");
    let said = compared(root.path(), &[]);
    assert_eq!(said.code, Some(1));
    assert!(said.err.contains("latency.hlog has 12000 samples of produce.response"), "{}", said.err);
    fs::write(&log, text.replace("HIST", "HISt")).expect("written");
    let said = compared(root.path(), &[]);
    assert!(said.code == Some(1) && said.err.contains("is not an interval histogram"), "{}", said.err);
}

#[test]
fn html_page_is_regenerated_identically_from_the_run_files() {
    let root = root();
    let (a, _) = two_sides(root.path(), &STEADY, &STEADY);
    let file = a.join("run-00/index.html");
    let drawn = fs::read_to_string(&file).expect("a page");
    fs::remove_file(&file).expect("removed");
    let said = ringlog(root.path(), &["report", "page", "a/run-00"]);
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert_eq!(fs::read_to_string(&file).expect("a page"), drawn);
}

/// Returns the key and value of every `<data data-key="…" value="…">` element in a page.
fn figures(page: &str) -> Vec<(String, String)> {
    let quoted = |text: &str, name: &str| {
        let (_, rest) = text.split_once(&format!("{name}=\"")).expect("the attribute is there");
        rest.split('"').next().expect("it is closed").to_string()
    };
    page.split("<data ")
        .skip(1)
        .map(|element| (quoted(element, "data-key"), quoted(element, "value")))
        .collect()
}

#[test]
fn comparison_page_values_match_the_json() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 0.8));
    let said = compared(root.path(), &["--json", "--html", "page.html"]);
    let document = said.json();
    let page = fs::read_to_string(root.path().join("page.html")).expect("a page");
    let figures = figures(&page);
    for (key, value) in &figures {
        let expected = document.pointer(&format!("/{}", key.replace('.', "/")));
        assert_eq!(&expected.unwrap_or_else(|| panic!("{key}")).to_string(), value, "{key}");
    }
    let rows = document["metrics"].as_array().expect("rows").len();
    for name in ["a", "b", "median_ratio", "low", "high"] {
        let shown = |index: usize| figures.iter().any(|(key, _)| *key == format!("metrics.{index}.{name}"));
        assert!((0..rows).all(shown), "{name} of each metric is on the page");
    }
    assert!(page.find("Latency by percentile").unwrap() < page.find("<table").unwrap());
    assert!(page.contains(">IMPROVEMENT<") && page.contains("class=\"heat ") && page.contains("own single"));
}

#[test]
fn comparison_page_is_self_contained_small_and_escaped() {
    const HOSTILE: &str = "<img src=x onerror=alert(1)>";
    let root = root();
    let reports = |offset: u64| -> Vec<Run> {
        (0..30)
            .map(|i| {
                let mut run = a_run(2 * i + offset, 1.0 + 0.01 * i as f64);
                run.document.workload = HOSTILE.to_string();
                run.document.broker.name = HOSTILE.to_string();
                run.document.settings[0].value = format!("{HOSTILE}{offset}");
                run.document.validity.reasons.push(HOSTILE.to_string());
                run
            })
            .collect()
    };
    folder(root.path(), "a", &reports(0));
    folder(root.path(), "b", &reports(1));
    let said = compared(root.path(), &["--html", "page.html"]);
    assert_eq!(said.code, Some(0), "{}", said.err);
    let page = fs::read_to_string(root.path().join("page.html")).expect("a page");
    assert!(page.len() <= page::PAGE_BYTES_MAX, "{} bytes", page.len());
    assert!(!page.contains("<img"));
    assert_eq!(page.matches("is invalid: &lt;img").count(), 1, "one caveat for all 60 runs");
    assert_eq!(page.matches("<script").count(), 1, "only the script of the controls");
    for forbidden in ["http:", "https:", "<iframe", "@import", "url(", "javascript:"] {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
}

#[test]
fn runs_and_imports_are_overlaid_and_names_are_escaped() {
    let root = root();
    two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor * 1.2));
    fs::write(root.path().join("omb.json"), include_str!("../../../perf/examples/data/omb.json")).unwrap();
    let inputs = ["a/run-00", "a/run-00/latency.hlog", "<img>|[x]=omb.json"];
    let output = compared(root.path(), &[&inputs[..], &["--json", "--html", "page.html"]].concat());
    assert_eq!(output.code, Some(10), "{}", output.err);
    let sources = &output.json()["sources"];
    assert_eq!(sources[1]["finding"], "regression");
    assert_eq!(sources[2]["latency_us"], sources[3]["latency_us"], "a run and its log");
    assert_eq!((&sources[2]["data_check"], &sources[3]["data_check"]), (&"passed".into(), &Value::Null));
    assert_eq!(sources[4]["latency_us"]["produce_response"]["p99"], 6200.0);
    let page = fs::read_to_string(root.path().join("page.html")).unwrap();
    let first_chart = page.split("</svg>").next().unwrap();
    assert_eq!(first_chart.matches("<g class=\"source").count(), 5);
    assert!(!first_chart.contains("<table") && !page.contains("<img"));
    let markdown = compared(root.path(), &[inputs[2], "--markdown"]).out;
    assert!(markdown.contains(r"| C \<img\>\|\[x\] (imported) |"), "{markdown}");
    assert_eq!(compared(root.path(), &["--html", "omb.json"]).code, Some(2));
}

#[test]
fn two_runs_that_are_not_comparable_still_get_an_overlay() {
    let root = root();
    let mut other = a_run(1, 2.0);
    other.document.machine.hardware_id = "0000ffff".to_string();
    folder(root.path(), "a", &[a_run(0, 1.0)]);
    let b = folder(root.path(), "b", std::slice::from_ref(&other));
    assert_eq!(compared(root.path(), &["--html", "page.html"]).code, Some(3));
    let page = fs::read_to_string(root.path().join("page.html")).unwrap();
    assert!(page.contains("Latency by percentile") && page.contains("the machines differ"));
    assert_eq!(compared(root.path(), &["--overlay"]).code, Some(0));
    other.document.check.found.lost = 1;
    keep(&b, &other);
    assert_eq!(compared(root.path(), &["--overlay"]).code, Some(5));
}

#[test]
fn any_percentile_can_be_compared_but_a_partial_run_prevents_a_verdict() {
    let root = root();
    let (_, b) = two_sides(root.path(), &STEADY, &STEADY.map(|factor| factor / 2.0));
    let flags = ["--metric", "produce_p97.5,produce_p99.9", "--json"];
    let document = compared(root.path(), &flags).json();
    assert_eq!(document["finding"], "improvement");
    assert!((row(&document, "produce_p975")["a"].as_f64().unwrap() - 1075.0).abs() < 2.0, "{document}");
    let missing = compared(root.path(), &["--metric", "produce_p95,fetch_p95"]);
    assert!(
        missing.code == Some(6) && missing.out.contains("undecided: a deciding metric was not measured"),
        "{}",
        missing.out
    );

    let mut interrupted = a_run(9, 0.5);
    interrupted.document.partial = true;
    keep(&b, &interrupted);
    assert_eq!(compared(root.path(), &flags).code, Some(6));
}
