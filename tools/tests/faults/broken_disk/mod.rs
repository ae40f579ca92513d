//! Tests a real broker with I/O errors, and with files that were corrupted while it was stopped. The errors come from
//! nbdkit's error filter, under ext4 on a loop device.
//!
//! These tests need root, loop devices, and the Debian packages nbdkit, libnbd-bin and fuse3.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::faulty_disk::Rig;
use crate::harness::{Client, Want, batch, directory, fetched, produced, until, values};
use crate::process::Process;
use wire::{ApiKey, ErrorCode, find_coordinator};

const SETTINGS: [&str; 3] =
    ["memory.pool_bytes=33554432", "journal.file_bytes=8388608", "journal.first_file_bytes=4194304"];

fn start(data: &Path, set: &[&str]) -> Process {
    Process::start(data, "0", &[&SETTINGS, set].concat())
}

/// Produces one batch on a new connection. If the broker closes the connection because the outcome of the write is
/// unknown, this returns a storage error.
fn try_produce(broker: &Process, topic: &str, value: &str) -> Result<i64, ErrorCode> {
    let mut line = Client::try_connect(broker.addr).expect("a connection");
    let frame = line.produce_frame(9, topic, 0, -1, &batch(&[value.as_bytes()]));
    line.try_send(&frame).expect("sent");
    let Ok(body) = line.try_receive(ApiKey::Produce, 9) else { return Err(ErrorCode::KafkaStorageError) };
    match produced(9, body) {
        (ErrorCode::None, offset) => Ok(offset),
        (error, _) => Err(error),
    }
}

#[test]
fn write_errors_lose_no_acknowledged_records_and_the_broker_recovers() {
    let rig = Rig::build();
    let broker = start(&rig.data(), &[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    let mut acknowledged = Vec::new();
    for i in 0..50 {
        let value = format!("before {i}");
        acknowledged.push((try_produce(&broker, "t", &value).expect("a sound disk"), value));
    }

    rig.fail_writes(true);
    let mut refused = 0;
    for i in 0..5 {
        let value = format!("during {i}");
        match try_produce(&broker, "t", &value) {
            Ok(offset) => acknowledged.push((offset, value)),
            Err(error) => {
                assert_eq!(error, ErrorCode::KafkaStorageError);
                refused += 1;
            }
        }
    }
    assert!(refused > 0, "the fault showed nowhere");
    until("it says so", || broker.metric("ringlog_offline") == 1);
    assert_eq!(broker.client().create_topic("meanwhile", 1, &[]), ErrorCode::KafkaStorageError);
    let served = broker.client().read_from("t", 0, 0).expect("readable");
    for (offset, value) in &acknowledged {
        assert_eq!(served[*offset as usize].1, value.as_bytes(), "reads go on");
    }

    rig.fail_writes(false);
    until("it is online again", || broker.metric("ringlog_offline") == 0);
    for i in 0..50 {
        let value = format!("after {i}");
        acknowledged.push((try_produce(&broker, "t", &value).expect("online again"), value));
    }
    assert!(broker.metric("ringlog_journals_failed_total") > 0);
    assert_eq!(
        broker.client().create_topic("after", 1, &[]),
        ErrorCode::None,
        "topics too, without a restart"
    );

    let stored = broker.client().read_from("t", 0, 0).expect("readable");
    for (offset, value) in &acknowledged {
        assert_eq!(stored[*offset as usize], (*offset, value.clone().into_bytes()));
    }
    assert_eq!((broker.text("/damage"), broker.metric("ringlog_partitions_fenced")), (String::new(), 0));
    // Do not test a restart here, because the failed writes also lost directory entries. The simulator covers that
    // case.
    broker.kill();
}

#[test]
fn coordinator_reloads_its_log_after_a_disk_failure() {
    let rig = Rig::build();
    let broker = start(&rig.data(), &["offsets.topic.num.partitions=1"]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    let find = find_coordinator::Request { coordinator_keys: vec!["g"], ..Default::default() };
    until("there is a coordinator", || {
        client.call(4, &find);
        client.commit("g", "t", 1) == ErrorCode::None
    });

    rig.fail_writes(true);
    assert_eq!(
        client.commit("g", "t", 2),
        ErrorCode::NotCoordinator,
        "it cannot be said whether that counts"
    );
    until("it says so", || broker.metric("ringlog_offline") == 1);
    assert_eq!(client.committed("g", "t"), None, "nor what is committed");
    assert_eq!(client.commit("g", "t", 3), ErrorCode::NotCoordinator);

    rig.fail_writes(false);
    until("it is online again", || broker.metric("ringlog_offline") == 0);
    until("the log is read again", || client.committed("g", "t").is_some());
    assert_eq!(
        client.committed("g", "t"),
        Some(2),
        "it came into the log after all; what was refused did not"
    );
    assert_eq!(client.commit("g", "t", 4), ErrorCode::None);
    assert_eq!(client.committed("g", "t"), Some(4));
    broker.kill();
}

#[test]
fn read_errors_are_reported_and_reads_recover_later() {
    let rig = Rig::build();
    let broker = start(&rig.data(), &[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    let large = vec![7; 100_000];
    for _ in 0..40 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&large])).0, ErrorCode::None);
    }
    broker.stop();
    let broker = start(&rig.data(), &["log.scrub.io.max.bytes.per.second=0"]);
    rig.fail_reads(true);
    assert_eq!(broker.client().fetch("t", 0, 10, Want::default()).0, ErrorCode::KafkaStorageError);
    until("it is listed", || broker.text("/damage").contains("\"cause\":\"unreadable\""));
    // Appends still work, because they do not read from the disk.
    assert_eq!(broker.client().produce("t", 0, -1, &batch(&[b"still"])).0, ErrorCode::None);
    rig.fail_reads(false);
    until("it is read again", || broker.client().read_from("t", 0, 0).is_ok_and(|all| all.len() == 41));
    until("the list is empty", || broker.text("/damage").is_empty());
    broker.stop();
}

/// Returns the path of the only segment in a data directory.
fn segment(data: &Path) -> PathBuf {
    let mut dirs = vec![data.join("topics")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).expect("a directory").map(|e| e.expect("an entry").path()) {
            if entry.is_dir() {
                dirs.push(entry);
            } else if entry.extension().is_some_and(|e| e == "log") {
                return entry;
            }
        }
    }
    panic!("no segment in {}", data.display());
}

#[test]
fn bit_flip_loses_one_batch_and_is_reported_by_all_tools() {
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, &[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    for i in 0..20_u8 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&vec![i; 10_000]])).0, ErrorCode::None);
    }
    broker.stop();
    let path = segment(&data);
    let mut bytes = std::fs::read(&path).expect("the segment");
    let each = bytes.len() / 20;
    bytes[7 * each + 500] ^= 0x20;
    std::fs::write(&path, bytes).expect("damaged");

    let broker = start(&data, &[]);
    let mut client = broker.client();
    let (error, _, records) = client.fetch("t", 0, 0, Want::default());
    assert_eq!((error, values(&records).len()), (ErrorCode::None, 7), "what lies before it");
    let (error, _, records) = client.fetch("t", 0, 7, Want::default());
    assert_eq!((error, records.len()), (ErrorCode::CorruptMessage, 0));
    assert_eq!(client.read_from("t", 0, 8).expect("readable").len(), 12, "what lies behind it");
    assert_eq!(client.produce("t", 0, -1, &batch(&[b"on"])), (ErrorCode::None, 20));
    until("the endpoint says it", || broker.text("/damage").contains("\"nextReadable\":8"));
    let ringlog = |args: &[&str]| {
        let output =
            Command::new(env!("CARGO_BIN_EXE_ringlog")).args(args).output().expect("the binary runs");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (code, said) = ringlog(&["log", "damage", "--admin", &broker.admin.to_string()]);
    assert_eq!(code, Some(5), "{said}");
    assert!(said.contains("topic: t partition: 0 cause: checksum firstOffset: 7 nextReadable: 8"), "{said}");
    broker.stop();
    let (code, said) = ringlog(&["log", "damage", &data.display().to_string()]);
    assert_eq!(code, Some(5), "{said}");
    assert!(said.contains("firstOffset: 7 nextReadable: 8"), "{said}");
    assert_eq!(ringlog(&["log", "verify", &data.display().to_string()]).0, Some(5));
}

#[test]
fn scrubber_finds_corruption_that_no_consumer_reads() {
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, &[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    for i in 0..200_u8 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&vec![i; 10_000]])).0, ErrorCode::None);
    }
    broker.stop();
    let path = segment(&data);
    let mut bytes = std::fs::read(&path).expect("the segment");
    let at = bytes.len() / 2;
    bytes[at..at + 4096].fill(0);
    std::fs::write(&path, bytes).expect("damaged");
    // The previous broker already completed a scrub pass, so shorten the interval to start another.
    let broker = start(&data, &["log.scrub.interval.ms=1"]);
    until("it is found", || broker.metric("ringlog_damaged_ranges") == 1);
    until("a pass is over", || {
        broker.metric("ringlog_scrub_ended_ms") > 0 && broker.metric("ringlog_scrub_pass") > 2
    });
    let body = broker.client().fetch("t", 0, 0, Want::default());
    assert_eq!(body.0, ErrorCode::None);
    let mut client = broker.client();
    client.send_fetch("t", 0, 150, Want::default());
    let answer = client.receive(ApiKey::Fetch, 12, client.correlation());
    assert_eq!(fetched(&answer).0, ErrorCode::None, "what lies behind it");
    broker.stop();
}

#[test]
fn read_only_broker_serves_reads_and_rejects_writes() {
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, &[]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    for i in 0..20 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&[i]])).0, ErrorCode::None);
    }
    broker.kill();
    let broker = start(&data, &["server.read_only=true"]);
    assert_eq!(broker.client().read_from("t", 0, 0).expect("readable").len(), 20);
    assert_eq!(try_produce(&broker, "t", "no"), Err(ErrorCode::KafkaStorageError));
    let mut client = broker.client();
    assert_eq!(client.create_topic("u", 1, &[]), ErrorCode::KafkaStorageError);
    assert_eq!(client.delete_topic("t"), ErrorCode::KafkaStorageError);
    broker.stop();
    let broker = start(&data, &[]);
    assert_eq!(broker.client().produce("t", 0, -1, &batch(&[b"again"])), (ErrorCode::None, 20));
    broker.stop();
}

/// Starts a broker that is expected to refuse its directory, and returns its standard error.
fn refused(data: &Path) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["serve", "--listen", "127.0.0.1:0", "--cores", "0", "--data"])
        .arg(data)
        .args(["--set", "memory.pool_bytes=33554432"])
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(3), "{said}");
    said
}

#[test]
fn unusable_directory_fails_startup_with_one_sentence_and_a_fix() {
    let dir = directory();
    let data = dir.path().join("data");
    let broker = start(&data, &[]);
    assert_eq!(broker.client().create_topic("t", 1, &[]), ErrorCode::None);
    assert_eq!(broker.client().produce("t", 0, -1, &batch(&[b"one"])).0, ErrorCode::None);
    broker.stop();
    let checkpoints = ["cores/0/checkpoint-0", "cores/0/checkpoint-1"].map(|name| data.join(name));
    let sound = checkpoints.clone().map(|path| std::fs::read(path).expect("a checkpoint"));
    let change = |at: usize, to: u8| {
        for (path, bytes) in checkpoints.iter().zip(&sound) {
            let mut bytes = bytes.clone();
            bytes[at] = to;
            std::fs::write(path, bytes).expect("changed");
        }
    };
    change(20, 0xEE);
    assert!(refused(&data).contains("both checkpoints of core 0 are corrupt"));
    change(7, b'9');
    assert!(refused(&data).contains("has a newer format"));
    change(0, b'R');
    std::fs::rename(data.join("node.json"), data.join("moved")).expect("renamed");
    assert!(refused(&data).contains("no node.json"));
    std::fs::rename(data.join("moved"), data.join("node.json")).expect("renamed");
    let broker = start(&data, &[]);
    assert_eq!(
        broker.client().read_from("t", 0, 0).expect("readable").len(),
        1,
        "nothing was changed by what was refused"
    );
    broker.stop();
}
