//! `ringlog log salvage` on a real directory, read back through the command line's consumer.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use wire::ErrorCode;

use crate::harness::{Want, batch, until};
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

/// Runs a client command, and returns its exit code, standard output and standard error.
fn run_client(broker: &Process, command: &str) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(command.split(' '))
        .args(["-b", &broker.addr.to_string()])
        .output()
        .expect("it runs");

    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

/// Flips one bit of `value` in the journal of a stopped broker.
fn corrupt_journal(data: &Path, value: &[u8]) {
    for file in std::fs::read_dir(data.join("cores/0")).expect("it exists").flatten() {
        if !file.file_name().to_string_lossy().starts_with("journal-") {
            continue;
        }

        let mut bytes = std::fs::read(file.path()).expect("it is readable");
        if let Some(position) = bytes.windows(value.len()).position(|window| window == value) {
            bytes[position] ^= 1;
            return std::fs::write(file.path(), bytes).expect("it is writable");
        }
    }
    panic!("the record is not in the journal");
}

/// Regression test: `cluster status` reported a healthy cluster, and `consume --exit` succeeded without the lost record.
#[test]
fn a_quarantined_only_replica_fails_the_status_and_its_consumers_until_it_is_salvaged() {
    let data = crate::harness::directory();
    let settings =
        [&SETTINGS[..], &["journal.first_file_bytes=4194304", "offsets.topic.num.partitions=1"]].concat();
    let broker = Process::start(data.path(), "0", &settings);
    let mut client = broker.client();
    assert_eq!(client.create_topic("events", 2, &[]), ErrorCode::None);
    // The last frame proves that the corrupt one was durable.
    for (partition, value) in [(0, "a"), (0, "b"), (1, "c"), (0, "the lost record"), (1, "d")] {
        assert_eq!(client.produce("events", partition, -1, &batch(&[value.as_bytes()])).0, ErrorCode::None);
    }
    broker.kill();
    corrupt_journal(data.path(), b"the lost record");

    let broker = Process::start(data.path(), "0", &settings);
    let (code, status, _) = run_client(&broker, "cluster status");
    assert_eq!(code, Some(5), "{status}");
    assert!(status.contains("events/0") && !status.contains("events/1"), "{status}");
    assert!(status.contains("ringlog log salvage"), "{status}");

    for (options, expected) in [
        ("--exit", &["a", "b", "c", "d"][..]),
        ("--exit --offset end", &[]),
        ("--exit --group audit", &["a", "b", "c", "d"]),
        ("--exit --group workers --share --offset start", &["a", "b", "c", "d"]),
        ("--offset start", &["a", "b", "c", "d"]),
    ] {
        let (code, records, error) = run_client(&broker, &format!("consume -t events {options}"));
        let mut records: Vec<&str> = records.lines().collect();
        records.sort_unstable();
        assert_eq!((code, &records[..]), (Some(1), expected), "{options}: {error}");
        assert!(error.contains("events/0 from offset 2"), "{options}: {error}");
        assert!(error.contains("ringlog log salvage"), "{options}: {error}");
    }
    assert_eq!(run_client(&broker, "consume -t events --exit --partition 1").0, Some(0));

    // A consumer that has read the lost record must not reset its offset either.
    for from in [2, 3] {
        assert_eq!(broker.client().fetch("events", 0, from, Want::default()).0, ErrorCode::CorruptMessage);
    }

    broker.stop();
    assert_eq!(log("salvage", data.path()).0, Some(0));
    let broker = Process::start(data.path(), "0", &settings);
    assert_eq!(run_client(&broker, "cluster status").0, Some(0));
    let (code, records, error) = run_client(&broker, "consume -t events --exit --partition 0");
    assert_eq!((code, records.as_str()), (Some(0), "a\nb\n"), "{error}");
}
