//! Black-box tests of the command line: stable flag names, exit codes, and producing and consuming with an in-memory
//! broker.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use clap::{CommandFactory, Parser};
use load::null::NullBroker;
use tools::cli::Cli;

fn ringlog(args: &[&str], input: &str) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("it reads");
    child.wait_with_output().expect("it ends")
}

#[track_caller]
fn ends_with(args: &[&str], code: i32, says: &str) {
    let output = ringlog(args, "");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{args:?} said {said}");
    assert!(said.contains(says), "{args:?} said {said}, not {says:?}");
}

#[test]
fn bench_flag_names_stay_stable_for_scripts() {
    let command = Cli::command();
    let bench = command.find_subcommand("bench").expect("bench");
    let names: Vec<&str> = bench.get_arguments().filter_map(clap::Arg::get_long).collect();
    // These flags must exist. Adding others is allowed.
    let promised = [
        "acks",
        "arrivals",
        "batch-records",
        "batch-size",
        "broker-cores",
        "brokers",
        "bytes",
        "catch-up",
        "catch-up-after",
        "compression",
        "consumers",
        "data",
        "depth",
        "duration",
        "fetch-max-bytes",
        "groups",
        "idempotence",
        "json",
        "keep-data",
        "key-spread",
        "keys",
        "linger",
        "load-core",
        "mb-rate",
        "mode",
        "no-read-back",
        "null",
        "out",
        "partitions",
        "payload-file",
        "preload",
        "producers",
        "random-share",
        "rate",
        "rate-of-max",
        "rate-plan",
        "record-size",
        "relaxed",
        "replication-factor",
        "rtt",
        "seed",
        "set",
        "start-at",
        "topic",
        "topic-config",
        "warmup",
        "workload",
    ];
    let missing: Vec<&&str> = promised.iter().filter(|flag| !names.contains(*flag)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    let line = "ringlog bench --out d --duration 30s --workload w.toml --json --bootstrap-server h:1 --rate 5 \
                --record-size 100 --batch-size 16KiB --partitions 2 --connections 3 --consumers 4 --depth 5 --acks 0 --bytes 1GiB";
    assert!(Cli::try_parse_from(line.split_whitespace()).is_ok());
}

#[test]
fn clap_definition_is_valid() {
    Cli::command().debug_assert();
}

#[test]
fn every_workload_file_parses() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").join("perf/workloads");
    let mut count = 0;
    for entry in std::fs::read_dir(dir).expect("workloads") {
        let path = entry.expect("an entry").path();
        let load_options = perf::bench::workload::read(&path).expect("a workload");
        let text = std::fs::read_to_string(&path).expect("a workload");
        let question = text.lines().next().unwrap_or_default();
        assert!(question.starts_with("# ") && question.contains('?'), "{}: {question}", path.display());
        assert!(load_options.about.is_some(), "{} says what it is", path.display());
        let resolved_load =
            perf::bench::resolve::resolve_load(&Default::default(), &load_options, "t".to_string());
        assert_eq!(resolved_load.plan.check(), Ok(()), "{}", path.display());
        assert_eq!(Some(resolved_load.name.as_str()), path.file_stem().and_then(|s| s.to_str()));
        count += 1;
    }
    assert!(count >= 30, "{count} workloads");
}

/// A unit test of `bench capture` checks that the command writes this file.
#[test]
fn a_captured_workload_with_the_most_topics_is_valid() {
    let captured = include_str!("../data/captured.toml");
    let idle_topic = &captured[captured.rfind("[[topic-profile]]").expect("a topic")..];
    let missing = 1_000 - captured.matches("[[topic-profile]]").count();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, captured.to_owned() + &idle_topic.repeat(missing)).expect("a writable file");

    let options = perf::bench::workload::read(file.path()).expect("a workload");
    let notes: Vec<&str> = captured.lines().filter_map(|line| line.strip_prefix("# - ")).collect();
    assert_eq!(options.approximations, notes);
    assert_eq!(options.fetch_sessions, Some(true));

    let plan = perf::bench::resolve::resolve_load(&Default::default(), &options, "new".to_owned()).plan;
    assert_eq!(plan.check(), Ok(()));
    assert_eq!(plan.topics, 1_000);
    assert_eq!(plan.topic, "new", "a topic's name became a setting");
}

#[test]
fn usage_errors_exit_with_2() {
    ends_with(&["bench", "--no-such-flag"], 2, "--no-such-flag");
    ends_with(&["bench", "--record-size", "10"], 2, "24 bytes");
    ends_with(&["bench", "--duration", "soon"], 2, "not a time");
    ends_with(&["bench", "--workload", "/nowhere.toml"], 2, "/nowhere.toml");
}

#[test]
fn unsuitable_disk_exits_with_3_before_the_run_starts() {
    let out = tempfile::tempdir().expect("a directory");
    let out = out.path().to_str().expect("utf-8");
    let memory = tempfile::tempdir_in("/dev/shm").expect("a directory in memory");
    ends_with(&["bench", "--data", memory.path().to_str().expect("utf-8"), "--out", out], 3, "in memory");
    let dir = crate::harness::directory();
    let data = dir.path().to_str().expect("utf-8");
    let args = ["bench", "--data", data, "--out", out, "--bytes", "900000GiB"];
    ends_with(&args, 3, "GiB free");
    assert_eq!(
        std::fs::read_dir(dir.path()).expect("readable").count(),
        0,
        "its data directory is gone again"
    );
}

#[test]
fn unreachable_broker_exits_with_4() {
    let out = tempfile::tempdir().expect("a directory");
    let out = out.path().to_str().expect("utf-8");
    ends_with(&["bench", "--brokers", "127.0.0.1:1", "--out", out], 4, "cannot connect to 127.0.0.1:1");
    ends_with(&["topic", "list", "-b", "127.0.0.1:1"], 4, "cannot connect to 127.0.0.1:1");
}

#[test]
fn bench_of_an_external_broker_verifies_all_records_and_writes_a_report() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("run");
    let out = out.to_str().expect("utf-8");
    let address = broker.address();
    let args =
        ["bench", "-b", &address, "--out", out, "--duration", "500ms", "--warmup", "100ms", "--rate", "2000"];
    let output = ringlog(&[&args[..], &["--json"]].concat(), "");
    // Accept an invalid run (exit code 6), because other tests on the machine can delay the generator.
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 6)), "{:?} {said}", output.status);
    let printed: serde_json::Value =
        serde_json::from_slice(&output.stdout).expect("report.json on standard output");
    let written = std::fs::read(Path::new(out).join("report.json")).expect("report.json in its folder");
    assert_eq!(printed, serde_json::from_slice::<serde_json::Value>(&written).expect("json"));
    let check = &printed["check"];
    assert_eq!(
        (&check["lost"], &check["duplicate"], &check["corrupt"]),
        (&0.into(), &0.into(), &0.into()),
        "{check}"
    );
    assert!(check["read"].as_u64().is_some_and(|n| n > 500) && check["read"] == check["sent"], "{check}");
}

#[test]
fn interrupted_bench_writes_a_partial_report() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().join("run");
    let child = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args([
            "bench",
            "-b",
            &broker.address(),
            "--duration",
            "1h",
            "--warmup",
            "0s",
            "--rate",
            "1000",
            "--out",
        ])
        .arg(&out)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    // The benchmark creates its topic just before the load starts.
    while !broker.has_topics() {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    std::thread::sleep(std::time::Duration::from_millis(500));
    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it runs");
    let output = child.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(130), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("PARTIAL"));
    let report = std::fs::read(out.join("report.json")).expect("a report");
    let report: serde_json::Value = serde_json::from_slice(&report).expect("json");
    assert_eq!(report["partial"], true);
    assert_eq!(report["check"]["lost"], 0);
}

#[test]
fn produced_lines_are_consumed_unchanged() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let address = broker.address();
    let sent = ringlog(
        &["produce", "-b", &address, "-t", "orders", "-K", ":", "-p", "1", "-H", "from=test", "-Z"],
        "a:one\nb:two\nthree\nc:\n",
    );
    assert!(sent.status.success(), "{sent:?}");
    let read = |args: &[&str]| {
        let output = ringlog(&[&["consume", "-b", &address, "-t", "orders", "-e"], args].concat(), "");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    assert_eq!(
        read(&["-f", "%p/%o %k=%v (%V) %h\\n"]),
        "1/0 a=one (3) from=test\n1/1 b=two (3) from=test\n1/2 =three (5) from=test\n1/3 c= (-1) from=test\n"
    );
    assert_eq!(read(&["-o", "-2", "-n", "1"]), "three\n");
    assert_eq!(read(&["-p", "0"]), "");
    let last = read(&["-o", "3", "-J"]);
    let last: serde_json::Value = serde_json::from_str(&last).expect("one object");
    assert_eq!(
        (&last["key"], &last["value"], &last["offset"]),
        (&"c".into(), &serde_json::Value::Null, &3.into())
    );
}

#[test]
fn fixed_key_applies_only_to_lines_without_a_key() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let address = broker.address();
    let to = ["-b", &address, "-t", "orders"];
    let args = ["-p", "0", "-k", "all", "-K", ":", "--acks", "-1"];
    let sent = ringlog(&[&["produce"], &to[..], &args].concat(), "a:one\ntwo");
    assert!(sent.status.success(), "{sent:?}");
    let read = ringlog(&[&["consume"], &to[..], &["-e", "-f", "%k=%v "]].concat(), "");
    assert_eq!(String::from_utf8_lossy(&read.stdout), "a=one all=two ");
}

#[test]
fn produce_sends_complete_lines_while_stdin_is_still_open() {
    let broker = NullBroker::start(true).expect("a broker in memory");
    let address = broker.address();
    let to = ["-b", &address, "-t", "log", "-p", "0"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let mut child = command.arg("produce").args(to).stdin(Stdio::piped()).spawn().expect("the binary runs");
    let mut input = child.stdin.take().expect("piped");
    for (written, complete) in [("one\ntw", "one\n"), ("o\n", "one\ntwo\n")] {
        input.write_all(written.as_bytes()).expect("it reads");
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let read = ringlog(&[&["consume", "-e"], &to[..]].concat(), "");
            if read.stdout == complete.as_bytes() {
                break;
            }
            assert!(Instant::now() < deadline, "{complete:?} is not there: {read:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    drop(input);
    assert!(child.wait().expect("it ends").success());
}

#[test]
fn topics_are_created_listed_described_and_deleted() {
    let broker = NullBroker::start(false).expect("a broker in memory");
    let address = broker.address();
    let topic = |args: &[&str]| {
        let output = ringlog(&[&["topic"], args, &["-b", &address]].concat(), "");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    assert_eq!(topic(&["create", "orders", "-p", "3"]).0, Some(0));
    assert_eq!(topic(&["list"]).1, "NAME    PARTITIONS  REPLICAS\norders  3           0\n");
    let described = topic(&["describe", "orders", "--format", "json"]).1;
    let described: serde_json::Value = serde_json::from_str(&described).expect("json");
    assert_eq!(described["topics"][0]["partitions"].as_array().map(Vec::len), Some(3));
    assert_eq!(topic(&["delete", "orders"]).0, Some(2), "nobody can be asked");
    assert_eq!(topic(&["delete", "orders", "--yes"]).0, Some(0));
    let (code, _, said) = topic(&["describe", "orders"]);
    assert!(code == Some(1) && said.contains("UNKNOWN_TOPIC_OR_PARTITION"), "{code:?} {said}");
    let output = ringlog(&["consume", "-b", &address, "-t", "orders", "-e"], "");
    assert_eq!(output.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("describe topic orders: UNKNOWN_TOPIC_OR_PARTITION")
    );
}
