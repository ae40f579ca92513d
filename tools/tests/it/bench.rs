//! End-to-end tests of `ringlog bench` with a broker that it starts itself, from startup to cleanup.

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::bench_dir::directory;

/// Runs a short benchmark that keeps its data and report in `dir`.
fn bench(dir: &Path, args: &[&str]) -> (Output, serde_json::Value) {
    let short = ["--warmup", "200ms", "--duration", "1s", "--bytes", "100MiB"];
    bench_with(dir, &[&short[..], args].concat())
}

/// Runs a benchmark that keeps its data and report in `dir`. `args` must set the duration.
pub(crate) fn bench_with(dir: &Path, args: &[&str]) -> (Output, serde_json::Value) {
    // Accept an invalid run (exit code 6), because other tests on the machine can delay the generator.
    bench_exiting_with(&[0, 6], dir, args)
}

/// Like [`bench_with`], for a run that must end with one of these exit codes.
pub(crate) fn bench_exiting_with(codes: &[i32], dir: &Path, args: &[&str]) -> (Output, serde_json::Value) {
    let (data, out) = (dir.join("data"), dir.join("run"));
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["bench", "--json"])
        .args(args)
        .arg("--data")
        .arg(&data)
        .arg("--out")
        .arg(&out)
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code().is_some_and(|code| codes.contains(&code)), "{:?} {said}", output.status);
    assert_eq!(std::fs::read_dir(&data).expect("perf/data").count(), 0, "the data is gone");
    let report = serde_json::from_slice(&output.stdout).expect("report.json");
    (output, report)
}

#[track_caller]
pub(crate) fn is_clean(report: &serde_json::Value) {
    let check = &report["check"];
    assert_eq!(check["sent"], check["read"], "{check}");
    for fault in ["lost", "duplicate", "reordered", "corrupt"] {
        assert_eq!(check[fault], 0, "{check}");
    }
}

/// A run records no events at all if the broker lacks one of their metrics, so this checks the names of all kinds.
#[test]
fn broker_events_are_read_from_the_metrics_of_a_real_broker() {
    let dir = directory();
    let args = "--warmup 0s --duration 4s --rate 2000 --record-size 1KiB --partitions 1 \
                --topic-config segment.bytes=1048576 --topic-config retention.bytes=1048576 \
                --set log.retention.check.interval.ms=100";
    let (_, report) = bench_with(dir.path(), &args.split(' ').collect::<Vec<_>>());

    let events = report["broker"]["stages"]["marks"].as_array().expect("broker events");
    for kind in ["segment_rolled", "retention"] {
        assert!(events.iter().any(|event| event["kind"] == kind), "no {kind} in {events:?}");
    }
}

#[test]
fn open_loop_on_a_local_broker_is_verified_and_reported() {
    let dir = directory();
    let (_, report) = bench(dir.path(), &["--rate", "2000"]);
    is_clean(&report);
    assert_eq!(report["durability"]["mode"], "flushed");
    assert_eq!(report["broker"]["shards"][0]["count"], 1);
    let stages = &report["broker"]["stages"];
    let times = stages["time_us"].as_array().expect("stage times");
    let order: Vec<&str> =
        times.iter().filter(|t| t["api"] == "produce").filter_map(|t| t["stage"].as_str()).collect();
    assert_eq!(order, ["parse", "append", "commit", "journal", "flush", "acknowledge", "total"]);
    assert!(times.iter().all(|t| t["count"].as_u64() > Some(0)), "{stages}");
    assert!(stages["flush_bytes"]["min"].as_f64() >= Some(4000.0), "{stages}");
    assert!(stages["cores"][0]["busy_share"].as_f64() > Some(0.0), "{stages}");
    // If the disk provides I/O statistics, they must show more bytes written than were acknowledged.
    let disk = &report["disk"];
    assert!(disk.is_null() || disk["intervals"].as_array().is_some_and(|i| !i.is_empty()), "{disk}");
    if let Some(times) = disk["write_amplification"].as_f64() {
        assert!(times >= 1.0, "{disk}");
    }
    let taken = &report["validity"];
    assert!(taken["steal_share"].is_f64() && taken["others_share"].as_f64() < Some(1.0), "{taken}");
    assert!(report["broker"]["pid"].is_u64() && report["broker"]["rss_bytes_max"].is_u64());
    for file in ["report.json", "index.html", "broker.log"] {
        assert!(dir.path().join("run").join(file).is_file(), "{file}");
    }
}

#[test]
fn the_remote_workload_needs_no_server_and_removes_its_bucket() {
    let dir = directory();
    let args = ["--workload", "fetch-remote", "--preload", "4MiB", "--warmup", "0s", "--duration", "1s"];
    let args = [&args[..], &["--set", "log.retention.check.interval.ms=200"]].concat();
    let (_, report) = bench_with(dir.path(), &args);
    let check = &report["check"];
    assert!(check["read"].as_u64() > Some(0) && check["lost"] == 0 && check["corrupt"] == 0, "{check}");
}

#[test]
fn closed_loop_is_verified_and_reports_relaxed_durability() {
    let dir = directory();
    let args =
        ["--mode", "produce", "--depth", "4", "--producers", "2", "--relaxed", "1000", "--idempotence"];
    let (_, report) = bench(dir.path(), &args);
    is_clean(&report);
    assert_eq!(report["durability"]["mode"], "relaxed");
    assert!(report["check"]["sent"].as_u64().is_some_and(|n| n > 100));
}

#[test]
fn fetch_hot_mode_rereads_the_preloaded_records() {
    let dir = directory();
    let (_, report) = bench(dir.path(), &["--mode", "fetch-hot", "--preload", "2MiB", "--depth", "2"]);
    let check = &report["check"];
    assert!(check["read"].as_u64() > check["sent"].as_u64(), "{check}");
    assert_eq!((&check["lost"], &check["corrupt"]), (&0.into(), &0.into()), "{check}");
}

#[test]
fn invalid_broker_setting_is_reported_with_the_brokers_error() {
    let dir = directory();
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["bench", "--set", "num.partitons=4", "--rate", "10", "--duration", "1s", "--data"])
        .arg(dir.path())
        .arg("--out")
        .arg(dir.path().join("run"))
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("num.partitons"), "{said}");
}

/// Starts a one-hour benchmark and waits until its broker is ready. Returns the benchmark process and the broker's
/// PID.
fn endless(data: &Path, out: &Path) -> (Child, Pid) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["bench", "--warmup", "0s", "--duration", "1h", "--rate", "500", "--bytes", "100MiB", "--data"])
        .arg(data)
        .arg("--out")
        .arg(out)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let of_child = format!("/proc/{0}/task/{0}/children", child.id());
    let ready =
        || std::fs::read_to_string(out.join("broker.log")).is_ok_and(|log| log.contains("ready BROKERS="));
    while !ready() {
        assert_eq!(child.try_wait().expect("its state"), None, "it ended before there was a broker");
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    let broker: i32 = std::fs::read_to_string(of_child).expect("a child").trim().parse().expect("one child");
    (child, Pid::from_raw(broker).expect("a process"))
}

#[test]
fn killed_bench_stops_its_broker_and_the_next_run_removes_the_data() {
    let dir = directory();
    let data = dir.path().join("data");
    let (mut child, broker) = endless(&data, &dir.path().join("killed"));
    child.kill().expect("it runs");
    child.wait().expect("it ended");
    let began = std::time::Instant::now();
    // Until it is reaped, the broker remains as a zombie with an empty command line.
    let command = format!("/proc/{}/cmdline", broker.as_raw_nonzero());
    while std::fs::read(&command).is_ok_and(|command| !command.is_empty()) {
        assert!(began.elapsed().as_secs() < 60, "the broker runs on");
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    assert_eq!(std::fs::read_dir(&data).expect("perf/data").count(), 1);
    // The `bench` helper asserts that the data directory is empty afterwards.
    bench(dir.path(), &["--rate", "500"]);
}

#[test]
fn broker_crash_ends_the_bench_with_exit_code_4_and_a_partial_report() {
    let dir = directory();
    let (data, out) = (dir.path().join("data"), dir.path().join("run"));
    let (child, broker) = endless(&data, &out);
    // Give the load time to start. If it has not, the benchmark fails to connect, which also gives exit code 4.
    std::thread::sleep(std::time::Duration::from_secs(1));
    kill_process(broker, Signal::KILL).expect("it runs");
    let output = child.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{said}");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert_eq!(std::fs::read_dir(&data).expect("perf/data").count(), 0, "the data is gone");
    if out.join("report.json").is_file() {
        let report = std::fs::read(out.join("report.json")).expect("a report");
        let report: serde_json::Value = serde_json::from_slice(&report).expect("json");
        assert_eq!(report["partial"], true);
        // The generator alone would reconnect until its own timeout, and then blame the connection.
        let reasons = report["validity"]["reasons"].to_string();
        assert!(reasons.contains("the broker exited with signal: 9"), "{reasons} {stdout}");
    }
}

#[test]
fn slo_violation_exits_with_99_and_appears_in_the_report() {
    let dir = directory();
    let workload = dir.path().join("limits.toml");
    let text = "rate = 500\nrate-plan-is-not-here = 1\n";
    std::fs::write(&workload, text).expect("a workload");
    let bench = |workload: &Path| {
        Command::new(env!("CARGO_BIN_EXE_ringlog"))
            .args(["bench", "--warmup", "200ms", "--duration", "500ms", "--json", "--workload"])
            .arg(workload)
            .arg("--data")
            .arg(dir.path().join("data"))
            .arg("--out")
            .arg(dir.path().join("run"))
            .output()
            .expect("the binary runs")
    };
    let output = bench(&workload);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("did you mean rate-plan?"));

    // Steal time would leave a latency limit open, but it cannot explain a count.
    std::fs::write(
        &workload,
        "mode = 'produce'\ndepth = 1\n[slo]\n'check.sent' = '< 1'\n'check.lost' = '<= 0'\n",
    )
    .expect("a workload");
    let output = bench(&workload);
    assert_eq!(output.status.code(), Some(99), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("report.json");
    let held: Vec<&serde_json::Value> =
        report["slo"].as_array().expect("a list").iter().map(|slo| &slo["held"]).collect();
    assert_eq!(held, [&serde_json::Value::Bool(true), &serde_json::Value::Bool(false)], "{}", report["slo"]);
}

#[test]
fn records_deleted_by_retention_count_as_expired_not_lost() {
    let dir = directory();
    let args = [
        "--mode",
        "produce",
        "--mb-rate",
        "10",
        "--partitions",
        "2",
        "--producers",
        "2",
        "--warmup",
        "1s",
        "--duration",
        "3s",
        "--batch-records",
        "15",
        "--topic-config",
        "segment.bytes=1048576",
        "--topic-config",
        "retention.bytes=2097152",
        "--topic-config",
        "file.delete.delay.ms=500",
        "--set",
        "log.retention.check.interval.ms=200",
        "--bytes",
        "40MB",
    ];
    let (_, report) = bench_with(dir.path(), &args);
    let check = &report["check"];
    assert!(check["expired"].as_u64().is_some_and(|n| n > 1_000), "{check}");
    for fault in ["lost", "duplicate", "reordered", "corrupt"] {
        assert_eq!(check[fault], 0, "{check}");
    }
    let (sent, read) = (check["sent"].as_u64(), check["read"].as_u64());
    assert_eq!(sent, read.zip(check["expired"].as_u64()).map(|(read, expired)| read + expired), "{check}");
}

#[test]
fn openmessaging_benchmark_files_run_unmodified() {
    let dir = directory();
    let omb = Path::new(env!("CARGO_MANIFEST_DIR")).join("../perf/tests/data/omb");
    let (workload, driver) =
        (omb.join("workloads/backlog.yaml"), omb.join("driver-kafka/kafka-latency.yaml"));
    let (workload, driver) = (workload.to_str().expect("utf-8"), driver.to_str().expect("utf-8"));
    // Override the workload's 100 GB and five minutes, which are too much for a test.
    let args = ["--workload", workload, "--driver", driver, "--preload", "4MiB", "--rate", "1000"];
    let (output, report) = bench(dir.path(), &args);
    let check = &report["check"];
    assert_eq!((check["lost"].as_u64(), check["corrupt"].as_u64()), (Some(0), Some(0)), "{check}");
    assert_eq!(check["read"].as_u64(), check["sent"].as_u64().map(|sent| 2 * sent), "two groups: {check}");
    assert!(check["sent"].as_u64() > Some(4_000), "the backlog: {check}");
    assert_eq!(report["load"]["compression"], "lz4");
    assert!(String::from_utf8_lossy(&output.stderr).contains("replicationFactor 3"));
}

#[test]
fn killing_one_of_three_brokers_is_reported_as_a_failover() {
    let dir = directory();
    let load = ["--rate", "1000", "--warmup", "200ms", "--duration", "2s", "--bytes", "50MiB"];
    let (_, report) = bench_with(dir.path(), &[&["--nodes", "3", "--kill-one"][..], &load].concat());
    let out = dir.path().join("run");
    let (cluster, failover) = (&report["cluster"], &report["failover"]);
    assert_eq!((&cluster["brokers"], &cluster["replicas"]), (&3.into(), &3.into()));
    assert!(failover["killed"]["led"].as_u64() >= Some(2), "six partitions on three brokers: {failover}");
    assert!(failover["pause_ms"].as_f64() > Some(0.0), "{failover}");
    assert_eq!((&failover["lost"], &report["check"]["duplicate"]), (&0.into(), &0.into()), "{report}");
    assert!(!out.join("one-replica-1").exists() && out.join("broker-3.log").is_file());
}

#[test]
fn three_brokers_report_the_cost_of_replication() {
    let dir = directory();
    let (_, report) =
        bench_with(dir.path(), &["--nodes", "3", "--rate", "1000", "--warmup", "0s", "--duration", "1s"]);
    assert!(report["cluster"]["replication"]["share"].is_f64(), "{}", report["cluster"]);
    assert!(dir.path().join("run/one-replica-1/report.json").is_file());
}
