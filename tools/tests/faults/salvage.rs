//! `ringlog log salvage` on a real directory, read back through the command line's consumer.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use wire::ErrorCode;

use crate::harness::until;
use crate::process::Process;

const SETTINGS: [&str; 3] =
    ["memory.pool_bytes=16777216", "ringlog.disk.ballast.bytes=0", "log.cleaner.backoff.ms=100"];

/// The size of each record's value. Two records fill a segment.
const VALUE_BYTES: usize = 400_000;

fn ringlog(args: &[&str], input: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let mut child = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads its input");
    let output = child.wait_with_output().expect("it exits");
    (output.status.code(), String::from_utf8(output.stdout).expect("text"))
}

fn log(command: &str, data: &Path) -> (Option<i32>, String) {
    ringlog(&["log", command, data.to_str().expect("text")], "")
}

fn produce(broker: &Process, key: &str) {
    let args = ["produce", "-t", "events", "-k", key, "-b", &broker.addr.to_string()];
    assert_eq!(ringlog(&args, &"x".repeat(VALUE_BYTES)).0, Some(0));
}

fn offsets_and_keys(broker: &Process) -> String {
    ringlog(&["consume", "-t", "events", "-e", "-f", "%o%k ", "-b", &broker.addr.to_string()], "").1
}

fn start_with_records(data: &Path, cleanup: &str, keys: &str) -> Process {
    let broker = Process::start(data, "0", &SETTINGS);
    let configs =
        [("segment.bytes", "1048576"), ("cleanup.policy", cleanup), ("min.cleanable.dirty.ratio", "0")];
    assert_eq!(broker.client().create_topic("events", 1, &configs), ErrorCode::None);
    keys.split(' ').for_each(|key| produce(&broker, key));
    broker
}

fn segment(data: &Path, base: u64) -> PathBuf {
    let topic = std::fs::read_dir(data.join("topics")).expect("topics").next().expect("a topic");
    topic.expect("an entry").path().join(format!("0/{base:020}.log"))
}

/// Salvages the directory and appends the key `z`. Returns the command's output and the topic's contents.
fn salvage_and_read(data: &Path) -> (String, String) {
    assert_eq!(log("verify", data).0, Some(5));
    let (code, report) = log("salvage", data);
    assert_eq!(code, Some(0), "{report}");
    let (code, verified) = log("verify", data);
    assert_eq!(code, Some(0), "{verified}");
    assert!(log("salvage", data).1.starts_with("nothing to salvage"));
    let broker = Process::start(data, "0", &SETTINGS);
    produce(&broker, "z");
    (report, offsets_and_keys(&broker))
}

#[test]
fn records_around_lost_segments_keep_their_offsets() {
    let data = crate::harness::directory();
    let broker = start_with_records(data.path(), "delete", "a b c d e f g");
    assert_eq!(log("salvage", data.path()).0, Some(3), "the directory is in use");
    broker.stop();
    // Remove the journal files, or salvage would recover some of the lost records from them. They are not needed
    // after a clean shutdown.
    for file in std::fs::read_dir(data.path().join("cores/0")).expect("it exists").flatten() {
        if file.file_name().to_string_lossy().starts_with("journal-") {
            std::fs::remove_file(file.path()).expect("it exists");
        }
    }
    for base in [2, 6] {
        std::fs::remove_file(segment(data.path(), base)).expect("the segment exists");
    }
    let (report, records) = salvage_and_read(data.path());
    assert!(report.contains("LOST topic: events partition: 0 firstOffset: 2 lastOffset: 3\n"), "{report}");
    assert!(!report.contains("WARNING"), "{report}");
    assert_eq!(records, "0a 1b 4e 5f 7z ");
}

#[test]
fn a_compacted_topic_is_rebuilt_from_its_segments_alone() {
    let data = crate::harness::directory();
    let broker = start_with_records(data.path(), "compact", "a b b b b c d");
    until("the topic is compacted", || offsets_and_keys(&broker) == "0a 4b 5c 6d ");
    broker.stop();
    std::fs::remove_dir_all(data.path().join("cores")).expect("it exists");
    let (report, records) = salvage_and_read(data.path());
    assert!(report.contains("WARNING") && !report.contains("LOST"), "{report}");
    assert_eq!(records, "0a 4b 5c 6d 7z ");
}
