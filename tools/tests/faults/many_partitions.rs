//! Tests many partitions on a broker with a low open-file limit.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::harness::{Client, Want, batch, directory, until, values};
use crate::process::{self, Process};
use wire::ErrorCode;

const SETTINGS: [&str; 5] = [
    "memory.pool_bytes=33554432",
    "journal.first_file_bytes=4194304",
    "journal.file_bytes=4194304",
    "journal.files=2",
    "ringlog.disk.ballast.bytes=1048576",
];

/// A `LARGE` record fills a disk block, while a `SMALL` one does not.
const LARGE: usize = 5000;
const SMALL: usize = 100;

/// Returns a command for a single-core broker that may open at most `limit` files.
fn serve(data: &Path, limit: u32) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -n {limit} && exec \"$0\" \"$@\"")]);
    command.arg(env!("CARGO_BIN_EXE_ringlog"));
    command.args(process::serve(data, "0", &SETTINGS));
    command
}

fn start(data: &Path, limit: u32) -> Process {
    Process::run(&mut serve(data, limit)).expect("a broker")
}

/// Waits until the metrics, which lag slightly, report at least `records` appended records.
fn until_appended(broker: &Process, records: u64) {
    until("the records on the page", || broker.metric("ringlog_records_appended_total") >= records);
}

/// Returns the number of bytes that the broker process has read from storage so far.
fn bytes_read(broker: &Process) -> u64 {
    let io = std::fs::read_to_string(format!("/proc/{}/io", broker.pid())).expect("of a child");
    let line = io.lines().find_map(|line| line.strip_prefix("read_bytes: "));
    line.and_then(|bytes| bytes.parse().ok()).expect("a number")
}

/// Returns the value to produce to partition `index` in `round`.
fn value(index: i32, round: i32, bytes: usize) -> Vec<u8> {
    let mut value = format!("{index}:{round}:").into_bytes();
    value.resize(bytes, b'.');
    value
}

fn write_each(client: &mut Client, topic: &str, partitions: i32, round: i32, bytes: usize) {
    for index in 0..partitions {
        let answer = client.produce(topic, index, -1, &batch(&[&value(index, round, bytes)]));
        assert_eq!(answer, (ErrorCode::None, i64::from(round)), "partition {index}");
    }
}

#[test]
fn three_hundred_partitions_are_written_and_read_with_128_descriptors() {
    const PARTITIONS: i32 = 300;
    const ROUNDS: i32 = 3;
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, 128);
    let mut client = broker.client();
    assert_eq!(client.create_topic("many", PARTITIONS, &[]), ErrorCode::None);
    for round in 0..ROUNDS {
        write_each(&mut client, "many", PARTITIONS, round, LARGE);
    }
    until_appended(&broker, (PARTITIONS * ROUNDS) as u64);
    assert_eq!(broker.metric("ringlog_segment_errors_total"), 0);
    let read_back = |client: &mut Client| {
        for index in 0..PARTITIONS {
            for round in 0..ROUNDS {
                // Fetch one batch at a time, so that each fetch reads from a different position in the log.
                let want = Want { partition_max_bytes: 1, ..Want::default() };
                let (error, end, records) = client.fetch("many", index, i64::from(round), want);
                assert_eq!((error, end), (ErrorCode::None, i64::from(ROUNDS)), "partition {index}");
                assert!(
                    values(&records)[0].1 == value(index, round, LARGE),
                    "partition {index}, round {round}"
                );
            }
        }
    };
    read_back(&mut client);
    drop(client);
    broker.kill();
    let broker = start(&data, 128);
    let mut client = broker.client();
    read_back(&mut client);
    assert!(broker.metric("ringlog_files_open") <= 32, "half of what is not set aside");
    assert_eq!(broker.metric("ringlog_segment_errors_total"), 0);
    broker.kill();
}

#[test]
fn startup_with_a_thousand_partitions_opens_no_segment_files() {
    const PARTITIONS: i32 = 1000;
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, 1024);
    let mut client = broker.client();
    assert_eq!(client.create_topic("many", PARTITIONS, &[]), ErrorCode::None);
    write_each(&mut client, "many", PARTITIONS, 0, SMALL);
    until_appended(&broker, PARTITIONS as u64);
    assert_eq!(broker.metric("ringlog_files_opened_total"), 0, "no block is full");
    assert!(!data.join("topics").exists(), "and no directory is made for less");
    drop(client);
    broker.kill();
    let broker = start(&data, 1024);
    assert_eq!(broker.metric("ringlog_files_opened_total"), 0);
    assert_eq!(broker.metric("ringlog_partitions"), PARTITIONS as u64);
    // Startup reads only the journal, the checkpoint and, if it is not in the page cache, the binary itself.
    let read = bytes_read(&broker);
    assert!(read < 64 << 20, "{read} bytes were read");
    let mut client = broker.client();
    let (error, end, records) = client.fetch("many", PARTITIONS - 1, 0, Want::default());
    assert_eq!((error, end), (ErrorCode::None, 1));
    assert_eq!(values(&records), [(0, value(PARTITIONS - 1, 0, SMALL))]);
}

#[test]
fn connections_cannot_use_up_the_descriptors_for_segments() {
    let dir = directory();
    let broker = start(&dir.path().join("data"), 128);
    let mut client = broker.client();
    assert_eq!(client.create_topic("many", 100, &[]), ErrorCode::None);
    // Open more connections than there are descriptors for. The broker closes the excess ones immediately.
    let crowd: Vec<TcpStream> = (0..200).filter_map(|_| TcpStream::connect(broker.addr).ok()).collect();
    write_each(&mut client, "many", 100, 0, LARGE);
    write_each(&mut client, "many", 100, 1, LARGE);
    until_appended(&broker, 200);
    assert_eq!(broker.metric("ringlog_segment_errors_total"), 0);
    assert!(broker.metric("ringlog_accepts_refused_total") > 0);
    drop(crowd);
}

#[test]
fn too_low_open_file_limit_fails_with_a_one_line_remedy() {
    let dir = directory();
    let output = serve(&dir.path().join("data"), 64).output().expect("a shell");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(said.contains("limit is 64, but the broker needs 96") && said.contains("ulimit -n"), "{said}");
}
