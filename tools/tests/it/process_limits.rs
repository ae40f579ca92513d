//! Tests that `serve` adapts to the limits of its process, and that `doctor` predicts what it does.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::harness::{can_check_io_uring, directory};
use crate::process::{Process, serve};
use crate::serve::is_refused;

/// Returns the commands `serve` and `doctor`, with the same space-separated settings and `ulimit` options.
fn commands(dir: &Path, ulimit: &str, settings: &str) -> [Command; 2] {
    let (data, file) = (dir.join("data"), dir.join("server.properties"));
    std::fs::write(&file, format!("{settings} journal.first_file_bytes=1048576").replace(' ', "\n")).unwrap();
    let doctor = ["doctor", "--json", "--data", data.to_str().unwrap()].map(str::to_owned).to_vec();
    [serve(&data, "0", &[]), doctor].map(|args| {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            &format!("ulimit {ulimit} && exec \"$0\" \"$@\""),
            env!("CARGO_BIN_EXE_ringlog"),
        ]);
        command.args(args).arg("--config").arg(&file);
        command
    })
}

/// Checks the exit code of `doctor`, and returns the current value of one condition.
#[track_caller]
fn current(doctor: &mut Command, exit_code: i32, condition: &str) -> String {
    finding(doctor, exit_code, condition)["current"].as_str().unwrap().to_owned()
}

/// Like [`current`], but returns the whole row.
#[track_caller]
fn finding(doctor: &mut Command, exit_code: i32, condition: &str) -> Value {
    let output = doctor.output().unwrap();
    assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    let row = json["findings"].as_array().unwrap().iter().find(|row| row["condition"] == condition);
    row.unwrap().clone()
}

#[test]
fn doctor_fails_with_the_error_that_stops_serve() {
    for (condition, settings) in [
        ("open files", "server.shards=15 memory.pool_bytes=67108864"),
        ("memory limit", "server.shards=5 memory.limit_bytes=67108864"),
        ("memory limit", "server.shards=1 memory.limit_bytes=67108864 memory.pool_bytes=50000000"),
    ] {
        let dir = directory();
        let [mut serve, mut doctor] =
            commands(dir.path(), "-n 256", &format!("{settings} socket.request.max.bytes=2000000"));
        let error = current(&mut doctor, 3, condition);
        assert!(!dir.path().join("data").exists());
        is_refused(&serve.output().unwrap(), &error);
    }
}

#[test]
fn doctor_predicts_the_shards_and_advises_fewer_for_a_slow_disk() {
    let dir = directory();
    let [mut serve, mut doctor] =
        commands(dir.path(), "-c 0", "server.shards=6 disk.max_iops=2000 memory.pool_bytes=33554432");
    let line = current(&mut doctor, 0, "shards");
    assert_eq!(line, "6 shards, as configured; set server.shards to change that");
    assert!(String::from_utf8_lossy(&doctor.output().unwrap().stdout).contains("server.shards=4"));

    let broker = Process::run(&mut serve).expect("it starts");
    assert!(broker.said().contains(&line), "{}", broker.said());
    broker.stop();
}

#[test]
fn doctor_does_not_pass_the_shards_of_a_disk_that_it_could_not_measure() {
    let dir = directory();
    let [mut serve, mut doctor] = commands(dir.path(), "-c 0", "server.shards=5 memory.pool_bytes=33554432");
    let broker = Process::run(&mut serve).expect("it starts");

    let row = finding(&mut doctor, 0, "shards");
    assert_eq!(row["passed"], false, "{row}");
    assert!(row["current"].as_str().unwrap().starts_with("disk not measured: 5 shards"), "{row}");
    assert!(row["fix"].as_str().unwrap().contains("stop the broker"), "{row}");

    for settings in [
        "server.shards=4",
        "server.shards=5 disk.max_iops=80000",
        "server.shards=5 log.flush.interval.messages=1000",
    ] {
        let [_, mut doctor] = commands(dir.path(), "-c 0", settings);
        assert_eq!(finding(&mut doctor, 0, "shards")["passed"], true, "{settings}");
    }
    broker.stop();
}

#[test]
fn the_metrics_exempt_a_relaxed_broker_from_the_iops_limit() {
    for (flush, needs_iops, advised) in [("", true, 4), ("log.flush.interval.messages=1000", false, 5)] {
        let dir = directory();
        let settings = format!("server.shards=5 disk.max_iops=2000 memory.pool_bytes=33554432 {flush}");
        let [mut serve, _] = commands(dir.path(), "-c 0", &settings);

        let broker = Process::run(&mut serve).expect("it starts");
        assert_eq!(broker.metric("ringlog_log_dir_iops_needed") > 0, needs_iops, "{flush}");
        assert!(broker.page("/metrics").contains(&format!("ringlog_shards_advised {advised}\n")), "{flush}");
        broker.stop();
    }
}

#[test]
fn the_disk_probe_is_not_bound_by_the_soft_limit_on_open_files() {
    let dir = directory();
    let [_, mut doctor] = commands(dir.path(), "-S -n 16", "server.shards=16");

    let log = String::from_utf8(doctor.output().unwrap().stderr).unwrap();
    assert!(!log.contains("Too many open files"), "{log}");
}

#[test]
fn a_configured_memory_limit_sizes_the_plan() {
    let dir = directory();
    let [mut serve, mut doctor] =
        commands(dir.path(), "-n 256", "server.shards=2 memory.limit_bytes=134217728");
    let limit = current(&mut doctor, 0, "memory limit");
    assert!(limit.starts_with("128") && limit.ends_with("(memory.limit_bytes)"), "{limit}");
    let broker = Process::run(&mut serve).expect("it starts");
    assert!(broker.said().contains("a limit of 128 MiB"), "{}", broker.said());
    broker.stop();

    let [mut serve, _] = commands(dir.path(), "-n 256", "memory.limit_bytes=512");
    assert_eq!(serve.output().unwrap().status.code(), Some(2));
}

#[test]
fn the_fallback_for_lack_of_locked_memory_names_the_amount() {
    let dir = directory();
    let [mut serve, mut doctor] =
        commands(dir.path(), "-l 256", "server.shards=16 memory.pool_bytes=33554432");
    assert_eq!(current(&mut doctor, 0, "I/O backend"), "epoll");
    let broker = Process::run(&mut serve).expect("it starts");
    if can_check_io_uring("the memlock warning") {
        assert!(broker.said().contains("needs 640 KiB of locked memory for 16 shards"), "{}", broker.said());
    }
    broker.stop();
}
