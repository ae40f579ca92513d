//! Tests that data written by earlier versions opens intact. `tests/data/stored` has two data directories for each
//! commit whose formats were released: one after SIGKILL and one after a clean shutdown.
//!
//! In each, the topic `kept` has two partitions of 200 records from idempotent producers, 40 per codec. Partition 0's
//! records below offset 5 were deleted. The topic `table` is compacted and has seven keys. The group `payments` has
//! committed offsets 77 and 12.
//!
//! The archives of 502ff03 hold three brokers, each with a replica of every partition. They add the topic `ledger`,
//! with an aborted transaction between two committed ones, and the SCRAM user `alice`, with a quota.
//!
//! The archives of 6fe3e52 hold one broker with two disks. Much of the topic `bulk` is in the journal backlog of
//! both, the topic `relaxed` has one record, and the share group `workers` has accepted four of the ten records of
//! `jobs`.
//!
//! The archives of ba3ef3a hold three brokers at metadata version 10, and their bucket. The topic `tiered` has an
//! aborted record and then a transaction of 220 records. Its offsets below 122 are only in the bucket, and those from
//! 182 on only on the brokers.
//!
//! The archives of 9a0f1ab hold such a cluster at metadata version 11, with a metadata snapshot. Its brokers grew
//! from one shard to two, and moved replicas between them. Tiering was enabled after `tiered` was written. All its
//! records are uploaded, and those from offset 122 on are local too. The bucket also has a deleted topic, whose
//! deletion delay is running. The share group `workers` has accepted two of the ten records of `jobs`, and rejected
//! the next two into `dlq.jobs`.
//!
//! The archives of cf4fd1f hold the same topics and groups, on brokers with one, two and three shards. `tiered` was
//! tiered from its creation. Its first records are only in the bucket, and its last ones only on the brokers.
//!
//! The archives of bad76b0 add the topic `relaxed`. After the kill, its only record is in the relaxed journal lane.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::until;
use crate::process::{PATIENCE, Process, serve};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

const SETTINGS: [&str; 5] = [
    "memory.pool_bytes=16777216",
    "ringlog.disk.ballast.bytes=0",
    "ringlog.disk.floor.bytes=0",
    // Disable expiry, because the stored data keeps getting older.
    "offsets.retention.minutes=2147483647",
    "log.retention.ms=-1",
];

/// Runs a `ringlog` command against the broker and returns its standard output.
fn ringlog(process: &Process, args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let done = command.args(args).args(["-b", &process.addr.to_string()]).output().expect("the binary runs");
    assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).expect("text")
}

/// Asserts that the broker serves all the data that the archive should contain.
fn check(process: &Process, case: &str) {
    for (partition, first) in [("0", 5), ("1", 0)] {
        let read = ["consume", "-t", "kept", "-p", partition, "-e", "-f", "%o %k %s\n"];
        let wanted: String = (first..200)
            .map(|offset| {
                let (codec, number) = (CODECS[offset / 40], offset % 40);
                format!("{offset} {codec} {codec} {number} {}\n", "x".repeat(number * 20))
            })
            .collect();
        assert!(ringlog(process, &read) == wanted, "{case}: partition {partition} is not as it was");
    }
    let table = ringlog(process, &["consume", "-t", "table", "-e", "-f", "%k=%s\n"]);
    assert!(table.contains("key 4=zstd 39\n") && table.contains("key 5=zstd 33\n"), "{case}: {table}");
    let group = ringlog(process, &["group", "describe", "payments", "--format", "json"]);
    let group: serde_json::Value = serde_json::from_str(&group).expect("JSON");
    assert_eq!(group["groups"][0]["lag"], (200 - 77) + (200 - 12), "{case}: {group}");
}

/// Asserts that the broker serves the topic `tiered` from both tiers, at both isolation levels.
fn check_tiered(broker: &Process, case: &str) {
    let tiered =
        |isolation| ringlog(broker, &["consume", "-t", "tiered", "-e", "--isolation-level", isolation]);
    let committed: String = (0..220).map(|n| format!("{n} {}\n", "x".repeat(16_000))).collect();
    assert!(tiered("committed") == committed, "{case}: the committed records differ");
    assert!(
        tiered("uncommitted") == format!("aborted\n{committed}"),
        "{case}: the uncommitted records differ"
    );
}

/// Counts the partitions that have records in a bucket. Each has a directory of its own.
fn count_remote_partitions(directory: &Path) -> usize {
    // A broker may remove a directory during the walk.
    let Ok(entries) = std::fs::read_dir(directory) else { return 0 };
    let paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();

    if paths.iter().any(|path| path.extension().is_some_and(|extension| extension == "seg")) {
        return 1;
    }
    paths.iter().map(|path| count_remote_partitions(path)).sum()
}

/// Calls `open` twice on each archived data directory of a release. The second call checks that the current version
/// can read what it wrote during the first call.
fn open_archives(release: &str, open: impl Fn(&Path, &str)) {
    for end in ["killed", "stopped"] {
        let archive = format!("{}/tests/data/stored/{release}/{end}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let data = crate::harness::directory();
        let unpacked = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(data.path()).status();
        assert!(unpacked.expect("tar runs").success(), "{archive}");
        open(data.path(), &archive);
        open(data.path(), &archive);
    }
}

/// Returns the settings of the three brokers, with new ports.
fn cluster_settings(extra_settings: &[String]) -> [Vec<String>; 3] {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let addresses = listeners.map(|listener| listener.local_addr().expect("an address"));
    let voters = [1, 2, 3].map(|id| format!("{id}@{}", addresses[id - 1])).join(",");

    [1, 2, 3].map(|id| {
        let own = [
            format!("node.id={id}"),
            format!("interbroker.listen={}", addresses[id - 1]),
            format!("controller.quorum.voters={voters}"),
        ];
        own.into_iter().chain(extra_settings.iter().cloned()).chain(SETTINGS.map(str::to_owned)).collect()
    })
}

/// Starts brokers concurrently, because none is ready without a quorum.
fn start_brokers<const N: usize>(data: &Path, ids: [usize; N], extra_settings: &[String]) -> [Process; N] {
    let settings = cluster_settings(extra_settings);
    let start = &|id: usize| {
        let settings: Vec<&str> = settings[id - 1].iter().map(String::as_str).collect();
        Process::start(&data.join(format!("broker-{id}")), "0", &settings)
    };

    std::thread::scope(|scope| {
        ids.map(|id| scope.spawn(move || start(id))).map(|thread| thread.join().expect("it starts"))
    })
}

fn start_cluster(data: &Path, extra_settings: &[String]) -> [Process; 3] {
    start_brokers(data, [1, 2, 3], extra_settings)
}

/// Returns the contents of every file below `directory`.
fn read_files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(read_files(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).expect("a file"));
        }
    }
    files
}

/// Runs broker 1 alone until it reports that it waits, and stops it with SIGTERM.
fn run_without_majority(directory: &Path) {
    let [settings, ..] = cluster_settings(&[]);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(serve(directory, "0", &settings)).stderr(log.reopen().expect("the same file"));
    let mut child = command.spawn().expect("the binary runs");

    let said = || std::fs::read_to_string(log.path()).unwrap_or_default();
    let deadline = Instant::now() + PATIENCE;
    while !said().contains("waiting for another broker") && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }

    kill_process(Pid::from_child(&child), Signal::TERM).expect("a process");
    child.wait().expect("its end");
    assert!(said().contains("Stop all brokers and upgrade them together"), "{}", said());
}

/// Returns false if the record's lock was lost first, so that the record will be delivered again. That happens when the
/// partition moves to an added shard, because a move starts a new leader epoch.
fn reject_one_job(broker: &Process) -> bool {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["consume", "-t", "jobs", "-g", "workers", "--share", "--reject", "-n", "1"]);
    let done = command.args(["-b", &broker.addr.to_string()]).output().expect("the binary runs");

    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() || errors.contains("no longer locked"), "{errors}");
    done.status.success()
}

fn is_healthy(broker: &Process) -> bool {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["cluster", "status", "-b", &broker.addr.to_string()]);
    command.output().expect("the binary runs").status.success()
}

#[test]
fn broker_data_of_format_version_1_opens_without_loss() {
    open_archives("3bdcc8b", |data, case| {
        let process = Process::start(data, "0", &SETTINGS);
        check(&process, case);
        process.stop();
    });
}

#[test]
fn cluster_data_of_format_version_2_opens_without_loss() {
    open_archives("502ff03", |data, case| {
        let brokers = start_cluster(data, &[]);
        until("every ISR is full", || brokers.iter().all(is_healthy));
        let broker = &brokers[0];
        check(broker, case);
        let ledger =
            |isolation| ringlog(broker, &["consume", "-t", "ledger", "-e", "--isolation-level", isolation]);
        assert_eq!(ledger("uncommitted"), "first\naborted\nsecond\n", "{case}");
        assert_eq!(ledger("committed"), "first\nsecond\n", "{case}");
        assert!(ringlog(broker, &["user", "list"]).contains("alice"), "{case}");
        assert!(ringlog(broker, &["quota", "list"]).contains("alice"), "{case}");
        brokers.into_iter().for_each(Process::stop);
    });
}

#[test]
fn broker_data_of_format_version_3_opens_without_loss() {
    open_archives("6fe3e52", |data, case| {
        let disks = format!("{0}/disk-1,{0}/disk-2", data.display());
        let verified = Command::new(env!("CARGO_BIN_EXE_ringlog")).args(["log", "verify", &disks]).output();
        assert!(verified.as_ref().is_ok_and(|output| output.status.success()), "{case}: {verified:?}");
        let broker = Process::start(Path::new(&disks), "0", &SETTINGS);
        check(&broker, case);
        for partition in 0..8 {
            let expected: String =
                (0..150).map(|n| format!("{partition} {n} {}\n", "x".repeat(16_000))).collect();
            let read = ringlog(&broker, &["consume", "-t", "bulk", "-p", &partition.to_string(), "-e"]);
            assert!(read == expected, "{case}: partition {partition} of bulk differs");
        }
        assert_eq!(ringlog(&broker, &["consume", "-t", "relaxed", "-e"]), "unflushed\n", "{case}");
        let is_first_start = std::fs::File::create_new(data.join("started")).is_ok();
        let jobs = ringlog(&broker, &["consume", "-t", "jobs", "-g", "workers", "--share", "-n", "3"]);
        assert_eq!(jobs, if is_first_start { "5\n6\n7\n" } else { "8\n9\n10\n" }, "{case}");
        broker.stop();
    });
}

#[test]
fn tiered_cluster_data_of_format_version_4_opens_without_loss() {
    open_archives("ba3ef3a", |data, case| {
        let brokers = start_cluster(data, &[format!("tiering.url=file://{}/bucket", data.display())]);
        until("every ISR is full", || brokers.iter().all(is_healthy));
        let broker = &brokers[0];
        check(broker, case);
        check_tiered(broker, case);
        brokers.into_iter().for_each(Process::stop);
    });
}

#[test]
fn two_of_three_brokers_migrate_an_old_cluster() {
    for release in ["502ff03", "ba3ef3a"] {
        open_archives(release, |data, case| {
            let bucket = format!("tiering.url=file://{}/bucket", data.display());
            let is_tiered = release == "ba3ef3a";
            // Broker 3 stopped last, and is the only in-sync replica in one archive.
            let brokers = start_brokers(data, [1, 3], is_tiered.then_some(bucket).as_slice());

            check(&brokers[0], case);
            if is_tiered {
                check_tiered(&brokers[0], case);
            }
            brokers.into_iter().for_each(Process::stop);
        });
    }
}

#[test]
fn one_broker_of_an_old_cluster_leaves_its_files_unchanged() {
    for release in ["502ff03", "ba3ef3a"] {
        open_archives(release, |data, case| {
            let directory = data.join("broker-1");
            let mut before = read_files(&directory);
            run_without_majority(&directory);
            let mut after = read_files(&directory);

            // Startup writes these before it reads the metadata. No release fails on them.
            for name in ["lock", "meta/identity", "shards.json"] {
                before.remove(&directory.join(name));
                after.remove(&directory.join(name));
            }
            let differs = |path: &&PathBuf| before.get(*path) != after.get(*path);
            let changed: Vec<_> = before.keys().chain(after.keys()).filter(differs).collect();
            assert!(changed.is_empty(), "{case}: {changed:?}");
        });
    }
}

#[test]
fn tiered_cluster_data_of_format_version_5_opens_without_loss() {
    open_archives("9a0f1ab", check_tiered_cluster_with_dead_letters);
}

#[test]
fn tiered_cluster_data_of_format_version_6_opens_without_loss() {
    open_archives("cf4fd1f", check_tiered_cluster_with_dead_letters);
}

#[test]
fn tiered_cluster_data_of_format_version_7_opens_without_loss() {
    open_archives("bad76b0", |data, case| {
        check_tiered_cluster_with_dead_letters(data, case);

        let brokers = start_cluster(data, &[format!("tiering.url=file://{}/bucket", data.display())]);
        until("every ISR is full", || brokers.iter().all(is_healthy));
        assert_eq!(ringlog(&brokers[0], &["consume", "-t", "relaxed", "-e"]), "unflushed\n", "{case}");
        brokers.into_iter().for_each(Process::stop);
    });
}

fn check_tiered_cluster_with_dead_letters(data: &Path, case: &str) {
    let bucket = data.join("bucket");
    let settings = [
        format!("tiering.url=file://{}", bucket.display()),
        "tiering.delete_delay_ms=1000".to_owned(),
        "server.shards=2".to_owned(),
    ];
    let brokers = start_cluster(data, &settings);
    until("every ISR is full", || brokers.iter().all(is_healthy));
    let broker = &brokers[0];
    check(broker, case);

    until("the deleted topic leaves the bucket", || count_remote_partitions(&bucket) == 1);
    check_tiered(broker, case);

    // The stored producer state must neither repeat an old dead letter nor drop a new one as a duplicate.
    let is_first_start = std::fs::File::create_new(data.join("started")).is_ok();
    let expected = if is_first_start { "3\n4\n5\n" } else { "3\n4\n5\n6\n" };
    until("a job is rejected", || reject_one_job(broker));
    let dead_letters = || ringlog(broker, &["consume", "-t", "dlq.jobs", "-e"]);
    until("the dead letter is written", || dead_letters().len() >= expected.len());
    assert_eq!(dead_letters(), expected, "{case}");

    brokers.into_iter().for_each(Process::stop);
}
