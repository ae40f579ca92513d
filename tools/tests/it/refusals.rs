//! Tests that `serve` refuses configurations that could lose or mix up records, and that `doctor` predicts it.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use wire::ErrorCode;

use crate::harness::{batch, directory};
use crate::process::{Process, serve};

/// Settings that fit a broker into the `/dev/shm` of a container.
const SMALL: [&str; 4] = [
    "journal.first_file_bytes=1048576",
    "journal.file_bytes=1048576",
    "ringlog.disk.ballast.bytes=0",
    "ringlog.disk.floor.bytes=0",
];
const ALLOW_VOLATILE: &str = "disk.allow_volatile=true";
const RELAXED: &str = "log.flush.interval.messages=1000";

fn ringlog() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.env_remove("RINGLOG_DISK_ALLOW_VOLATILE");
    command
}

fn start(data: &Path, settings: &[&str]) -> Process {
    Process::run(ringlog().args(serve(data, "0", &[&SMALL[..], settings].concat()))).unwrap()
}

/// Returns the message with which `serve` refuses to start.
fn refusal(data: &Path, settings: &[&str]) -> String {
    let Err(ended) = Process::run(ringlog().args(serve(data, "0", &[&SMALL[..], settings].concat()))) else {
        panic!("the broker started with {settings:?}");
    };
    assert_eq!(ended.status.code(), Some(3), "{}", ended.said);
    ended.said
}

/// Returns the exit code of `doctor`, and its finding about a condition.
fn doctor(data: &Path, settings: &[&str], condition: &str) -> (i32, Value) {
    let dir = directory();
    let file = dir.path().join("server.properties");
    std::fs::write(&file, format!("log.dirs={}\nserver.shards=1\n{}", data.display(), settings.join("\n")))
        .unwrap();

    let output = ringlog().args(["doctor", "--json", "--config"]).arg(&file).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let finding = report["findings"].as_array().unwrap().iter().find(|it| it["condition"] == condition);
    (output.status.code().unwrap(), finding.unwrap_or_else(|| panic!("{report}")).clone())
}

#[test]
fn a_directory_in_memory_needs_consent() {
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let (disk, data) = (directory(), memory.path().join("data"));

    let (code, finding) = doctor(&data, &[], "flushes");
    let said = refusal(&data, &[]);
    assert!(said.contains("tmpfs") && said.contains(ALLOW_VOLATILE), "{said}");
    assert!(code == 3 && said.contains(finding["fix"].as_str().unwrap()), "{finding}");

    // A further directory is refused too, and not just taken offline.
    let both = format!("{},{}", disk.path().display(), memory.path().join("further").display());
    refusal(Path::new(&both), &[]);

    for consent in [ALLOW_VOLATILE, RELAXED] {
        assert_eq!(doctor(&data, &[consent], "flushes").1["severity"], "warning");
        start(&data, &[consent]).stop();
    }
    assert!(ringlog().args(["log", "seal"]).arg(&data).status().unwrap().success());
}

#[test]
fn a_relaxed_broker_in_memory_acknowledges_no_durable_record() {
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let broker = start(memory.path(), &[ALLOW_VOLATILE]);
    assert_eq!(broker.client().create_topic("durable", 1, &[("flush.messages", "1")]), ErrorCode::None);
    assert_eq!(broker.client().create_topic("default", 1, &[]), ErrorCode::None);
    assert_eq!(doctor(memory.path(), &[RELAXED], "durable topics").1["current"], "durable");
    broker.stop();

    let broker = start(memory.path(), &[RELAXED]);
    let address = broker.addr.to_string();
    let succeeds = |words: &str| {
        let output = ringlog().args(words.split(' ')).args(["-b", &address]).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success() || said.contains("allow_volatile"), "{said}");
        output.status.success()
    };
    let produce = |topic| broker.client().produce(topic, 0, -1, &batch(&[b"record"])).0;

    assert!(!succeeds("topic create new -c flush.ms=0"));
    assert!(!succeeds("config set topic/default flush.messages=1"));
    assert!(!succeeds("config set broker log.flush.interval.messages=1"));
    assert_eq!(["default", "durable"].map(produce), [ErrorCode::None, ErrorCode::InvalidConfig]);

    assert!(succeeds("config set topic/durable retention.ms=86400000"));
    assert!(succeeds("config set topic/durable flush.messages=2"));
    assert_eq!(produce("durable"), ErrorCode::None);
    broker.stop();
}

#[test]
fn another_clusters_directory_is_refused_with_the_line_that_fixes_it() {
    let dir = directory();
    let broker = start(dir.path(), &[ALLOW_VOLATILE]);
    let staging = [ALLOW_VOLATILE, "cluster.id=staging"];
    let (code, finding) = doctor(dir.path(), &staging, "cluster.id");
    broker.stop();

    let said = refusal(dir.path(), &staging);
    let fix = finding["fix"].as_str().unwrap();
    assert!(code == 3 && fix.contains("staging") && said.contains(fix), "{finding} {said}");
    assert!(dir.path().join("clean").exists(), "the refusal made the last shutdown look unclean");

    let corrected = [ALLOW_VOLATILE, fix.rsplit(' ').next().unwrap()];
    assert!(corrected[1].starts_with("cluster.id="), "{fix}");
    assert_eq!(doctor(dir.path(), &corrected, "cluster.id").1["passed"], true);
    start(dir.path(), &corrected).stop();
}

#[test]
fn doctor_reports_a_misspelled_variable() {
    let dir = directory();
    let mut doctor = ringlog();
    doctor.args(["doctor", "--json", "--data"]).arg(dir.path());
    let output = doctor.env("KAFKA_NODE_ID", "1").env("KAFKA_MIN_INSYNC_REPLICA", "2").output().unwrap();

    assert_eq!(output.status.code(), Some(3));
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("did you mean min.insync.replicas"),
        "{output:?}"
    );
}
