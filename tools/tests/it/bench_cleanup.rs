//! `ringlog bench` deletes and overwrites only what it created.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::brokers::ringlog;
use crate::harness::{Broker, directory};

fn bench(dir: &Path, arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args("bench --rate 200 --warmup 0s --duration 300ms --bytes 100MiB --data data".split(' '));
    command.args(arguments.split(' ')).current_dir(dir).output().expect("the binary runs")
}

/// Asserts that the benchmark finished. Exit code 6 is accepted, because it only means that the machine was too busy
/// for valid figures.
#[track_caller]
fn assert_finished(output: &Output) {
    assert!(matches!(output.status.code(), Some(0 | 6)), "{output:?}");
}

#[test]
fn an_existing_topic_is_kept_and_a_topic_created_by_bench_is_deleted() {
    let (dir, broker) = (directory(), Broker::start_on("0", &[]));
    let address = broker.addr().to_string();
    ringlog(&address, "produce -t orders", "first order\n");
    let refused = bench(dir.path(), &format!("-b {address} --topic orders"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("TOPIC_ALREADY_EXISTS"), "{refused:?}");
    assert_eq!(ringlog(&address, "consume -t orders -e", ""), "first order\n");

    assert_finished(&bench(dir.path(), &format!("-b {address} --topic temporary")));
    assert!(!ringlog(&address, "topic list", "").contains("temporary"));
}

#[test]
fn cleanup_keeps_a_directory_whose_name_only_resembles_benchmark_data() {
    let dir = directory();
    let results = dir.path().join("data/bench/results-20260101");
    fs::create_dir_all(&results).unwrap();
    assert_finished(&bench(dir.path(), "--out run"));
    assert!(results.exists());
}

#[test]
fn a_local_broker_resolves_relative_paths_in_the_users_directory_and_its_data_can_be_kept() {
    let dir = directory();
    fs::write(dir.path().join("values.properties"), "partitions=2\n").unwrap();
    let settings = "--set num.partitions=${file:values.properties:partitions} --set node.id=7";

    assert_finished(&bench(dir.path(), &format!("{settings} --tls --keep-data --out run")));

    let report = fs::read(dir.path().join("run/report.json")).unwrap();
    let report: serde_json::Value = serde_json::from_slice(&report).unwrap();
    assert!(
        report["brokers"][0]["id"] == 7 && report["broker"]["stages"].is_object(),
        "{}",
        report["brokers"]
    );

    let kept = dir.path().join("data").join(report["run_id"].as_str().unwrap());
    assert!(fs::read_dir(kept).unwrap().count() > 0);
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 1, "no temporary directory remains");
}

#[test]
fn an_interrupt_ends_the_wait_for_a_broker_and_deletes_its_data() {
    let dir = directory();
    // This broker interrupts the benchmark, and never becomes ready.
    let script = "#!/bin/sh\n[ $1 = serve ] || exec echo ringlog 0.0.0\nkill -INT $PPID\nexec cat\n";
    // A file that this process wrote could still be open in another test's child, which would prevent its execution.
    let write = ["-c", "printf %s \"$0\" >stuck && chmod +x stuck", script];
    assert!(Command::new("sh").args(write).current_dir(dir.path()).status().unwrap().success());

    let output = bench(dir.path(), "--broker-binary ./stuck --out run");

    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 0);
}

#[test]
fn a_report_does_not_overwrite_files_that_bench_did_not_create() {
    for name in ["index.html", "report.json", "latency.hlog", "broker.log"] {
        let dir = directory();
        fs::write(dir.path().join(name), "the user's").unwrap();
        let refused = bench(dir.path(), "--out .");
        assert!(fs::read(dir.path().join(name)).unwrap() == b"the user's", "{name} was overwritten");
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains(name), "{refused:?}");
    }
}

#[test]
fn a_reused_output_directory_keeps_the_earlier_results() {
    let dir = directory();
    let read = |folder: &str| {
        ["report.json", "index.html", "latency.hlog", "broker.log"]
            .map(|name| fs::read(dir.path().join(folder).join(name)).expect(name))
    };

    assert_finished(&bench(dir.path(), "--out run"));
    let first = read("run");
    assert_finished(&bench(dir.path(), "--out run"));

    assert!(read("run/earlier") == first && read("run") != first);
}

#[test]
fn concurrent_runs_get_separate_report_folders() {
    let dir = directory();
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| assert_finished(&bench(dir.path(), "--null")));
        }
    });
    assert_eq!(fs::read_dir(dir.path().join("ringlog-runs")).unwrap().count(), 3);
}
