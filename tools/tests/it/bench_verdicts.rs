//! Tests the verdicts of `ringlog bench` for a remote broker, and comparisons with reports from an earlier release.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::bench_dir::directory;
use crate::brokers::{Broker, ports};

/// Reports of a single run, a curve and a search that an earlier build saved. Whitespace and details of the host were
/// removed.
const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/reports-6fe3e52");

fn ringlog(dir: &Path, line: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ringlog")).args(line.split(' ')).current_dir(dir).output().unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Starts a broker, and returns it with the first part of a `ringlog bench` command line that targets it.
fn start_broker(dir: &Path, settings: &[&str]) -> (Broker, String) {
    let [port, admin] = ports();
    let settings: Vec<_> =
        settings.iter().map(ToString::to_string).chain([format!("admin.listen={admin}")]).collect();
    let broker = Broker::start_with(dir, 1, port, &settings);
    broker.until_said("ready BROKERS", 1);
    (
        broker,
        format!(
            "bench -b 127.0.0.1:{port} --unpinned --producers 1 --partitions 1 --warmup 0s --out runs/new"
        ),
    )
}

#[test]
fn records_deleted_by_the_brokers_default_retention_are_not_counted_as_lost() {
    let dir = directory();
    let settings = ["log.retention.ms=1", "log.retention.check.interval.ms=20", "log.segment.bytes=1048576"];
    let (_broker, bench) = start_broker(dir.path(), &settings);
    let check = &json(&ringlog(
        dir.path(),
        &format!("{bench} --mode produce --mb-rate 4 --bytes 6MB --json"),
    ))["check"];
    assert!(check["lost"] == 0 && check["expired"].as_u64() > Some(0), "{check}");
}

#[test]
fn queue_throughput_does_not_exceed_the_workers_capacity() {
    let dir = directory();
    let (_broker, bench) = start_broker(dir.path(), &[]);
    let load =
        "--workload queue --consumers 1 --processing-time 20ms --rate 10 --preload 100KiB --start-at start";
    let report = json(&ringlog(dir.path(), &format!("{bench} {load} --duration 1s --json")));
    assert!(report["throughput_read"]["records"].as_u64().unwrap() <= 50, "{}", report["throughput_read"]);
    assert_eq!(report["check"]["verdict"], "passed");
}

#[test]
fn a_run_without_a_data_check_is_not_shown_as_passing_and_its_report_names_the_builds() {
    let dir = directory();
    let load = "bench --unpinned --mode produce --depth 1 --warmup 0s --duration 300ms --data data --out run";
    let output = ringlog(dir.path(), &format!("{load} --no-read-back --slo check.lost<=0"));
    assert_eq!(output.status.code(), Some(99), "{output:?}");
    let page = fs::read_to_string(dir.path().join("run/index.html")).unwrap();
    for label in ["DATA NOT CHECKED", "SLO NOT ASSESSED"] {
        assert!(page.contains(label) && String::from_utf8_lossy(&output.stdout).contains(label), "{label}");
    }
    assert!(!page.contains("badge good") && !page.contains("why good"));
    let build = tools::BUILD;
    assert!(page.contains(&format!("ringlog {build} at ")) && page.contains(&format!("generator {build}")));
}

#[test]
fn reports_of_an_earlier_release_open_from_the_first_release_to_the_last() {
    let dir = directory();
    let dir = dir.path();
    for release in ["3bdcc8b", "bad76b0"] {
        let saved = format!("{}/tests/data/reports-{release}/run", env!("CARGO_MANIFEST_DIR"));
        assert!(Command::new("cp").args(["-r", &saved]).arg(dir.join(release)).status().unwrap().success());

        let output = ringlog(dir, &format!("report page {release}"));
        assert!(output.status.success(), "{release}: {output:?}");
        assert!(fs::read_to_string(dir.join(release).join("index.html")).unwrap().contains("<svg"));
    }

    let output = ringlog(dir, "report compare 3bdcc8b bad76b0 --overlay --html both.html");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn reports_of_an_earlier_release_render_and_compare_with_a_new_run() {
    let dir = directory();
    let dir = dir.path();
    let (_broker, bench) = start_broker(dir, &[]);
    let new = json(&ringlog(dir, &format!("{bench} --record-size 100 --rate 300 --duration 1s --json")));
    assert!(Command::new("cp").args(["-r", SAVED]).arg(dir.join("old")).status().unwrap().success());
    for (kind, run) in [("run", "run"), ("curve", "curve/02"), ("search", "search/01")] {
        for line in [
            format!("report page old/{kind}"),
            format!("report compare old/{run} runs/new --overlay --html c.html"),
        ] {
            let output = ringlog(dir, &line);
            assert!(output.status.success(), "{line}: {output:?}");
        }
        assert!(fs::read_to_string(dir.join(format!("old/{kind}/index.html"))).unwrap().contains("<svg"));
    }

    // Rewrite the saved report to name this machine and broker, so that it differs from the new run only in the
    // release.
    fs::rename(dir.join("old/run"), dir.join("runs/old")).unwrap();
    let path = dir.join("runs/old/report.json");
    let mut old: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    for key in ["/machine", "/broker/address", "/remote/brokers/0/machine", "/remote/brokers/0/io_backend"] {
        *old.pointer_mut(key).unwrap() = new.pointer(key).unwrap().clone();
    }
    fs::write(path, old.to_string()).unwrap();
    assert_eq!(json(&ringlog(dir, "report compare runs/old runs/new --json"))["pairs"], 1);
    let trend = json(&ringlog(dir, "report trend runs --metric produce_p75 --json"));
    let series = &trend["series"][0];
    assert!((0..2).all(|run| series["metrics"][0]["points"][run]["value"].is_number()), "{trend}");
    assert_eq!(series["title"], format!("Load on {}", new["broker"]["address"].as_str().unwrap()));
}
