//! Tests a running broker whose data directory, or part of it, is removed, renamed, replaced or mounted over.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::harness::{Client, Want, batch, directory, until, values};
use crate::process::{PATIENCE, Process, as_root};
use rustix::process::Signal;
use wire::ErrorCode;

const SETTINGS: [&str; 4] = [
    "memory.pool_bytes=33554432",
    "journal.first_file_bytes=4194304",
    "offsets.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];

/// Starts a broker on the files of an earlier run, then produces records and commits an offset.
fn started(data: &Path) -> Process {
    let broker = Process::start(data, "0,1", &SETTINGS);
    assert_eq!(broker.client().create_topic("t", 2, &[]), ErrorCode::None);
    let produce = |client: &mut Client, value: &[u8]| {
        for partition in [0, 1] {
            assert_eq!(client.produce("t", partition, -1, &batch(&[value])).0, ErrorCode::None);
        }
    };
    produce(&mut broker.client(), b"old");
    broker.stop();
    let broker = Process::start(data, "0,1", &SETTINGS);
    let mut client = broker.client();
    produce(&mut client, b"new");
    until("the coordinator", || client.committed("g", "t").is_some());
    assert_eq!(client.commit("g", "t", 1), ErrorCode::None);
    assert!(broker.page("/health").ends_with("\r\n\r\nok\n"));
    broker
}

/// Asserts that the broker rejects all writes, and logs the lost path and the remedy exactly once.
#[track_caller]
fn is_offline(mut broker: Process, lost: &Path) {
    let name = lost.display().to_string();
    until("an unhealthy broker", || broker.page("/health").starts_with("HTTP/1.1 503 "));
    let health = broker.page("/health");
    assert!(health.contains(&name) && health.contains("restart the broker"), "{health}");
    until("every core to know", || broker.metric("ringlog_offline") == 2);
    let mut client = broker.client();
    for partition in [0, 1] {
        assert_eq!(client.produce("t", partition, -1, &batch(&[b"lost"])).0, ErrorCode::KafkaStorageError);
    }
    assert_eq!(client.create_topic("u", 1, &[]), ErrorCode::KafkaStorageError);
    assert_eq!(client.commit("g", "t", 1), ErrorCode::KafkaStorageError);
    // Records in memory can still be fetched.
    assert_eq!(client.fetch("t", 0, 1, Want::default()).0, ErrorCode::None);
    // Wait long enough for every periodic task to have a chance to log an error.
    std::thread::sleep(Duration::from_secs(2));
    let said = broker.said();
    let complaints: Vec<&str> = said.lines().filter(|line| !line.contains("\"INFO\"")).collect();
    assert!(complaints.len() == 1 && complaints[0].contains(&name), "{complaints:#?}");
    broker.signal(Signal::TERM);
    let status = broker.ended_within(PATIENCE).expect("it ends");
    assert_eq!(status.code(), Some(1), "not a clean stop");
}

#[test]
fn removing_all_or_part_of_the_data_directory_takes_the_broker_offline() {
    for part in ["", "lock", "meta", "cores/1", "topics"] {
        let dir = directory();
        let data = dir.path().join("data");
        let broker = started(&data);
        let lost = data.join(part);
        if lost.is_dir() { fs::remove_dir_all(&lost) } else { fs::remove_file(&lost) }.expect("removed");
        is_offline(broker, if part.is_empty() { &data } else { &lost });
    }
}

#[test]
fn replacement_data_directory_is_not_written_and_the_original_keeps_all_data() {
    let dir = directory();
    let (data, away) = (dir.path().join("data"), dir.path().join("away"));
    let broker = started(&data);
    fs::rename(&data, &away).expect("renamed");
    fs::create_dir(&data).expect("made");
    is_offline(broker, &data);
    assert_eq!(fs::read_dir(&data).expect("a directory").count(), 0, "something was written to it");
    fs::remove_dir(&data).expect("removed");
    fs::rename(&away, &data).expect("back");
    let broker = Process::start(&data, "0,1", &SETTINGS);
    for partition in [0, 1] {
        let (error, _, records) = broker.client().fetch("t", partition, 0, Want::default());
        assert_eq!(
            (error, values(&records)),
            (ErrorCode::None, vec![(0, b"old".to_vec()), (1, b"new".to_vec())])
        );
    }
    broker.stop();
}

/// An in-memory file system mounted over a directory. It is unmounted on drop.
struct Mounted(PathBuf);

impl Mounted {
    fn over(path: &Path) -> Mounted {
        let done = as_root("mount").args(["-t", "tmpfs", "none"]).arg(path).status().expect("mount runs");
        assert!(done.success(), "NOT CHECKED: mounting needs root");
        Mounted(path.to_owned())
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = as_root("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn mounting_over_the_data_directory_takes_the_broker_offline() {
    let dir = directory();
    let data = dir.path().join("data");
    let broker = started(&data);
    let mounted = Mounted::over(&data);
    is_offline(broker, &data);
    assert_eq!(fs::read_dir(&mounted.0).expect("a directory").count(), 0, "something was written to it");
}
