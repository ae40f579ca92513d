//! A broker with two log directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use wire::ErrorCode;

use crate::harness::{Want, batch, directory, until, values};
use crate::process::{PATIENCE, Process};

const PARTITIONS: i32 = 4;

fn list(dirs: &[&Path]) -> PathBuf {
    dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(",").into()
}

fn start(dirs: &[&Path]) -> Process {
    Process::start(&list(dirs), "0", &["memory.pool_bytes=33554432", "journal.first_file_bytes=4194304"])
}

/// Produces one record to each partition, and returns the partitions that acknowledged it.
fn produce(broker: &Process, topic: &str) -> Vec<i32> {
    let (mut client, record) = (broker.client(), batch(&[b"record"]));
    (0..PARTITIONS).filter(|&index| client.produce(topic, index, -1, &record).0 == ErrorCode::None).collect()
}

fn create_and_produce(broker: &Process, topic: &str) {
    assert_eq!(broker.client().create_topic(topic, PARTITIONS, &[]), ErrorCode::None);
    assert_eq!(produce(broker, topic), [0, 1, 2, 3]);
}

fn record_counts(broker: &Process, topic: &str) -> Vec<usize> {
    let mut client = broker.client();
    (0..PARTITIONS).map(|index| values(&client.fetch(topic, index, 0, Want::default()).2).len()).collect()
}

fn log_tool(command: &str, dirs: &[&Path]) -> Option<i32> {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    tool.args(["log", command]).arg(list(dirs)).status().expect("the command runs").code()
}

#[test]
fn an_added_directory_takes_new_partitions_and_survives_a_crash_and_reordering() {
    let root = directory();
    let (a, b) = (root.path().join("a"), root.path().join("b"));
    let broker = start(&[&a]);
    create_and_produce(&broker, "old");
    broker.kill();

    let broker = start(&[&b, &a]);
    create_and_produce(&broker, "new");
    until("replicas in the new directory", || broker.metric_of_cores("ringlog_log_dir_partitions")[1] >= 2);
    broker.kill();
    for command in ["verify", "seal", "damage", "verify"] {
        assert_eq!(log_tool(command, &[&b, &a]), Some(0), "{command}");
    }

    let broker = start(&[&a, &b]);
    assert_eq!([record_counts(&broker, "old"), record_counts(&broker, "new")], [[1; 4]; 2]);
    broker.stop();
    for slot in 0..2 {
        fs::write(b.join(format!("cores/0/checkpoint-{slot}")), [0x55; 4096]).expect("overwritten");
    }
    assert_eq!(log_tool("verify", &[&a, &b]), Some(5));
    let broker = start(&[&a, &b]);
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 1]);
    assert_eq!(produce(&broker, "old"), [0, 1, 2, 3]);
    broker.stop();
}

#[test]
fn log_tools_refuse_to_omit_a_directory_unless_it_is_gone() {
    const COMMANDS: [&str; 5] = ["verify", "damage", "set-aside", "salvage", "seal"];
    let root = directory();
    let [a, b, moved] = ["a", "b", "moved"].map(|name| root.path().join(name));
    let broker = start(&[&a, &b]);
    create_and_produce(&broker, "t");
    broker.stop();
    let only_first = |words: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_ringlog")).args(words).arg(&a).output().expect("it runs")
    };
    let complete_list = list(&[&a, &b]).display().to_string();

    for command in COMMANDS {
        let output = only_first(&["log", command]);
        assert_eq!(output.status.code(), Some(3), "{command}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(&complete_list), "{command}: {output:?}");
    }
    let output = only_first(&["doctor", "--json", "--data"]);
    assert!(String::from_utf8_lossy(&output.stdout).contains(&complete_list), "{output:?}");

    fs::rename(&b, &moved).expect("renamed");
    for command in COMMANDS {
        assert_eq!(log_tool(command, &[&a, &moved]), Some(0), "{command}");

        let output = only_first(&["log", command]);
        assert_eq!(output.status.code(), Some(0), "{command}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("missing or unreadable"), "{output:?}");
    }
}

#[test]
fn a_stale_copy_of_a_directory_is_reported_and_stays_offline() {
    let root = directory();
    let [a, b, copy] = ["a", "b", "copy"].map(|name| root.path().join(name));
    let broker = start(&[&a, &b]);
    create_and_produce(&broker, "t");
    broker.stop();
    assert!(Command::new("cp").arg("-a").args([&b, &copy]).status().expect("cp runs").success());
    start(&[&a, &b]).stop();

    for (second, is_stale) in [(&b, false), (&copy, true)] {
        assert_eq!(log_tool("verify", &[&a, second]), Some(if is_stale { 5 } else { 0 }));
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output =
            doctor.args(["doctor", "--json", "--data"]).arg(list(&[&a, second])).output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("older than"), is_stale, "{output:?}");
    }
    let broker = start(&[&a, &copy]);
    assert_eq!(produce(&broker, "t").len(), 2);
    broker.stop();
}

#[test]
fn records_survive_the_deletion_of_a_journal_file_under_a_running_broker() {
    let root = directory();
    let [a, b] = ["a", "b"].map(|name| root.path().join(name));
    let broker = start(&[&a, &b]);
    create_and_produce(&broker, "t");
    fs::remove_file(b.join("cores/0/journal-00000000")).expect("removed");
    until("the checkpoints", || broker.metric_of_cores("ringlog_checkpoints_total")[1] >= 3);
    assert_eq!(produce(&broker, "t"), [0, 1, 2, 3]);
    broker.kill();
    let broker = start(&[&a, &b]);
    assert_eq!(record_counts(&broker, "t"), [2; 4]);
    broker.stop();
}

#[test]
fn only_the_partitions_of_a_lost_directory_are_offline_until_it_returns() {
    let root = directory();
    let [a, b, away] = ["a", "b", "away"].map(|name| root.path().join(name));
    let broker = start(&[&a, &b]);
    create_and_produce(&broker, "t");
    fs::rename(&b, &away).expect("renamed");
    until("one offline core", || broker.metric_of_cores("ringlog_offline") == [0, 1]);
    let online = produce(&broker, "t");
    assert_eq!(online.len(), 2);
    assert!(broker.text("/health").starts_with("ok\nwarning: "));
    broker.kill();

    fs::write(&b, "not a directory").expect("written");
    let broker = start(&[&a, &b]);
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 1]);
    assert_eq!(produce(&broker, "t"), online);
    for command in ["topic list --size".to_owned(), format!("produce -t t -p {}", online[0])] {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output =
            tool.args(command.split(' ')).args(["-b", &broker.addr.to_string()]).output().expect("it runs");
        assert!(output.status.success(), "{command}: {output:?}");
    }
    create_and_produce(&broker, "meanwhile");
    broker.stop();

    fs::remove_file(&b).expect("removed");
    let broker = start(&[&a, &b]);
    assert_eq!(produce(&broker, "t"), online, "an empty replacement must not serve the lost replicas");
    broker.stop();

    let mut broker = start(&[&a, &b, &away]);
    let expected: Vec<usize> =
        (0..PARTITIONS).map(|index| if online.contains(&index) { 4 } else { 1 }).collect();
    until("all acknowledged records", || record_counts(&broker, "t") == expected);
    assert_eq!(produce(&broker, "t"), [0, 1, 2, 3]);

    fs::rename(&a, root.path().join("gone")).expect("renamed");
    let status = broker.ended_within(PATIENCE).expect("losing the metadata directory stops the broker");
    assert_eq!(status.code(), Some(1));
}
