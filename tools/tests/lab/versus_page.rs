//! Tests that the HTML page of `bench versus` matches `versus.json`, and is self-contained and small.

use std::fs;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use render::page;
use report::run::data::{Interval, LatencySet, latency_histogram};
use report::upgrade;
use report::versus::document::VersusReport;
use report::{Run, sample};
use serde_json::Value;

static SAMPLE: LazyLock<Run> = LazyLock::new(|| sample::run(7));

/// Returns a short run with latencies spread between 100 µs and 1.1 ms, multiplied by `slowness`.
fn a_run(position: u64, slowness: f64) -> Run {
    let mut run = SAMPLE.clone();
    run.document.run_id = format!("run-{position}");
    let mut histogram = latency_histogram();
    for i in 0..3_000 {
        histogram.record(((100_000.0 + 1e6 * f64::from(i) / 3e3) * slowness) as u64).expect("in range");
    }
    run.latency = LatencySet { produce_response: Some(histogram), ..LatencySet::default() };
    let first = run.intervals[0].clone();
    run.intervals = vec![Interval { start: Duration::ZERO, latency: run.latency.clone(), ..first }];
    run.with_derived_fields()
}

/// Writes a sample report, modified by `change`, to a temporary directory. Returns the directory, the JSON and the
/// page that the binary renders from it.
fn drawn(change: impl FnOnce(&mut VersusReport)) -> (tempfile::TempDir, Value, String) {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut document = render::sample::write_versus(dir.path(), a_run).expect("written");
    change(&mut document);
    let text = serde_json::to_string(&document).expect("JSON");
    fs::write(dir.path().join("versus.json"), &text).expect("written");
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["report", "page"])
        .arg(dir.path())
        .output()
        .expect("the binary runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let page = fs::read_to_string(dir.path().join("index.html")).expect("a page");
    (dir, serde_json::from_str(&text).expect("JSON"), page)
}

fn runs_in_main_chart(page: &str) -> usize {
    page.split("</svg>").next().expect("a chart").matches("own single").count()
}

#[test]
fn page_opens_with_the_load_and_each_caveat_once_and_lists_the_tuning() {
    let (_dir, _, page) = drawn(|document| {
        document.brokers[1].about = "tuned ".repeat(200) + "last.setting=1";
        for row in &mut document.rows {
            row.slots.iter_mut().for_each(|slot| slot.conditions.clock_error_us = Some(900.0));
            row.results.iter_mut().for_each(|result| result.ours_runs.marks.push("epoll".to_string()));
        }
    });

    let open = page.split("<details class=\"fold").next().expect("a first screen");
    for text in [" records in ", "<th>bottleneck", "Ringlog used epoll", "clock error"] {
        assert_eq!(open.matches(text).count(), 1, "{text}");
    }
    assert!(page.contains("last.setting=1"));
}

#[test]
fn swept_rows_are_plotted_against_their_value() {
    let (_dir, _, page) =
        drawn(|document| document.rows[0].varied = Some(("partitions".into(), "10".into())));
    let chart = page.split("</svg>").next().expect("a chart");
    assert_eq!(chart.matches("p99 at partitions 10:").count(), 2);
}

#[test]
fn chart_of_several_loads_includes_the_rows_without_a_factor() {
    let (_dir, _, page) = drawn(|document| document.rows[2].ours.workload = "another".to_string());
    let chart = page.split("</svg>").next().expect("a chart");
    assert!(chart.contains(">durable-tail</text>") && chart.contains(">price</text>"));
    assert_eq!(chart.matches(">not comparable</text>").count(), 2);
}

#[test]
fn page_values_match_versus_json() {
    let (_dir, document, page) = drawn(|_| {});
    let mut keys = Vec::new();
    for element in page.split("<data data-key=\"").skip(1) {
        let (key, rest) = element.split_once("\" value=\"").expect("a value");
        let value = rest.split('"').next().expect("it is closed");
        let expected = document.pointer(&format!("/{}", key.replace('.', "/")));
        assert_eq!(expected.unwrap_or_else(|| panic!("{key}")).to_string(), value, "{key}");
        keys.push(key);
    }
    for name in ["ours", "theirs", "times_better.median_ratio", "times_better.low", "times_better.high"] {
        for result in 0..2 {
            let key = format!("rows.0.results.{result}.{name}");
            assert!(keys.contains(&key.as_str()), "{key} is not on the page");
        }
    }
}

#[test]
fn row_shows_its_runs_curves_warm_ups_and_notes() {
    let (_dir, _, page) = drawn(|document| document.rows.truncate(2));
    assert!(page.contains("it has no mode that flushes"));
    assert!(page.contains("pair 5") && page.contains("MB/s while warming up"));
    assert!(page.contains("the disk was not idle") && page.contains("tried 2 times"));
    assert_eq!(runs_in_main_chart(&page), 10, "a line per slot");
}

#[test]
fn saturated_row_shows_ranges_marks_histograms_and_hosts_but_no_latency_factor() {
    let (_dir, _, page) = drawn(|document| drop(document.rows.drain(..2)));
    assert!(page.contains("results.0.theirs") && !page.contains("results.0.times_better"));
    assert!(page.contains("results.1.times_better.low") && page.contains("range of 3 pairs"));
    assert_eq!(page.matches("bins own").count(), 2);
    for text in [">saturated</small>", "lasts up to 14 minutes", "Sample 1.0 · broker"] {
        assert!(page.contains(text), "{text}");
    }
}

#[test]
fn document_without_hosts_conditions_and_ranges_still_renders() {
    fn strip(value: &mut Value) {
        const OPTIONAL: [&str; 7] =
            ["hosts", "conditions", "not_comparable", "ours_runs", "theirs_runs", "settings", "nodes"];
        match value {
            Value::Object(object) => {
                object.retain(|key, _| !OPTIONAL.contains(&key.as_str()));
                object.values_mut().for_each(strip);
            }
            Value::Array(array) => array.iter_mut().for_each(strip),
            _ => {}
        }
    }
    let (dir, mut document, _) = drawn(|_| {});
    strip(&mut document);
    let document = upgrade::parse(document.to_string().as_bytes(), report::saved::complete_versus);
    let page = page::versus(&document.expect("a document"), dir.path(), &page::Banner::None);
    assert!(page.contains("rows.0.results.0.times_better.median_ratio"));
}

#[test]
fn run_with_missing_files_is_reported_and_not_plotted() {
    let (dir, document, _) = drawn(|document| document.rows.truncate(2));
    let folder = document["rows"][0]["slots"][0]["folder"].as_str().expect("a folder");
    fs::remove_file(dir.path().join(folder).join("latency.hlog")).expect("removed");
    let page = page::versus(
        &serde_json::from_value(document.clone()).expect("a document"),
        dir.path(),
        &page::Banner::None,
    );
    assert!(page.contains("could not be read") && page.contains(folder));
    assert_eq!(runs_in_main_chart(&page), 9);
}

#[test]
fn page_with_many_malicious_rows_stays_self_contained_small_and_escaped() {
    const HOSTILE: &str = "<img src=x onerror=alert(1)>";
    let (_dir, _, page) = drawn(|document| {
        let mut row = document.rows[0].clone();
        for text in [&mut row.name, &mut row.title, &mut row.about, &mut row.command, &mut row.ours.mode] {
            *text = HOSTILE.repeat(100);
        }
        row.slots.iter_mut().for_each(|slot| slot.notes = vec![HOSTILE.repeat(100); 5]);
        row.ours.settings = vec![HOSTILE.to_string()];
        row.results[0].ours_runs.marks = vec![HOSTILE.to_string()];
        row.slots.iter_mut().for_each(|slot| slot.conditions.hosts[0].host = HOSTILE.to_string());
        document.hosts[0].host = HOSTILE.to_string();
        row.results = vec![row.results[0].clone(); 20];
        document.rows = vec![row; 40];
        document.brokers[0].title = HOSTILE.to_string();
        document.command_line = HOSTILE.to_string();
    });
    assert!(page.len() <= page::PAGE_BYTES_MAX, "{} bytes", page.len());
    assert!(!page.contains("<img") && page.contains("&lt;img"));
    assert_eq!(page.matches("<script").count(), 1, "only the script of the controls");
    for forbidden in ["http:", "https:", "<iframe", "@import", "url(", "javascript:"] {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
}
