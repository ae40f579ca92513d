//! Tests `ringlog serve` on a small ext4 loop device that fills up. These tests need root. Without it they fail
//! rather than skip, because a test that did not run has not passed.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::harness::{Client, Want, batch, directory, until, values};
use crate::process::{Process, as_root, serve};
use wire::{ErrorCode, Message, Reader, delete_records};

const MIB: u64 = 1 << 20;

/// Size of the file system in bytes.
const DISK: u64 = 224 * MIB;
const FLOOR: u64 = 32 * MIB;
const BALLAST: u64 = 24 * MIB;

/// A small mounted file system.
struct SmallDisk {
    at: PathBuf,
    _dir: tempfile::TempDir,
}

/// Runs a command as root and panics if it fails.
#[track_caller]
fn must(program: &str, args: &[&str]) {
    let done = as_root(program).args(args).output();
    let said = match &done {
        Ok(done) if done.status.success() => return,
        Ok(done) => String::from_utf8_lossy(&done.stderr).into_owned(),
        Err(error) => error.to_string(),
    };
    panic!(
        "NOT CHECKED: a full disk needs root, e2fsprogs and a loop device; `{program} {args:?}` failed: {said}"
    );
}

impl SmallDisk {
    fn make() -> SmallDisk {
        SmallDisk::sized(DISK)
    }

    fn sized(bytes: u64) -> SmallDisk {
        let dir = directory();
        let (image, at) = (dir.path().join("image"), dir.path().join("mnt"));
        File::create(&image).and_then(|file| file.set_len(bytes)).expect("a file");
        fs::create_dir(&at).expect("a directory");
        let text = |path: &Path| path.to_str().expect("a plain path").to_owned();
        // `-m 0` reserves no blocks for root, so all users see the same free space.
        must("mkfs.ext4", &["-q", "-F", "-m", "0", "-b", "4096", &text(&image)]);
        must("mount", &["-o", "loop", &text(&image), &text(&at)]);
        must("chmod", &["777", &text(&at)]);
        SmallDisk { at, _dir: dir }
    }

    fn data(&self) -> PathBuf {
        self.at.join("data")
    }

    fn free(&self) -> u64 {
        let fs = rustix::fs::statvfs(&self.at).expect("mounted");
        fs.f_bavail * fs.f_frsize
    }

    /// Fills the disk with an unrelated file until only `leave` bytes are free. Returns the file's path.
    fn fill(&self, leave: u64) -> PathBuf {
        let path = self.at.join("of-somebody-else");
        let file = File::create(&path).expect("a file");
        let mut bytes = 0;
        let mut step = 16 * MIB;
        while step >= 4096 {
            if self.free() >= leave + step && fallocate(&file, bytes + step) {
                bytes += step;
            } else {
                step /= 2;
            }
        }
        if leave == 0 {
            // Use up the last blocks with ordinary writes.
            let mut rest = File::create(self.at.join("of-somebody-else-too")).expect("a name");
            while rest.write_all(&[7; 4096]).and_then(|()| rest.sync_all()).is_ok() {}
        }
        path
    }
}

fn fallocate(file: &File, bytes: u64) -> bool {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes).is_ok()
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = as_root("umount").arg("-l").arg(&self.at).status();
    }
}

fn start(disk: &SmallDisk) -> Process {
    try_start(&disk.data(), &[]).expect("the broker starts")
}

/// Returns the broker's log if it fails to start.
fn try_start(log_dirs: &Path, more: &[&str]) -> Result<Process, String> {
    let (floor, ballast) =
        (format!("ringlog.disk.floor.bytes={FLOOR}"), format!("ringlog.disk.ballast.bytes={BALLAST}"));
    let set = [
        "memory.pool_bytes=33554432",
        "journal.first_file_bytes=4194304",
        "journal.file_bytes=8388608",
        "journal.files=2",
        "offsets.topic.num.partitions=2",
        &floor,
        &ballast,
    ];
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    Process::run(command.args(serve(log_dirs, "0,1", &[&set, more].concat()))).map_err(|ended| ended.said)
}

/// Runs `ringlog config` and asserts that it succeeds.
fn config(broker: &Process, args: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.arg("config").args(args).args(["--brokers", &broker.addr.to_string()]);
    let done = command.output().expect("the binary runs");
    assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
}

fn coordinator(client: &mut Client) {
    until("the coordinator", || client.committed("g", "t").is_some());
}

/// Deletes all records of a partition.
fn delete_records(client: &mut Client, partition: i32) -> ErrorCode {
    let partitions = vec![delete_records::Partition { partition_index: partition, offset: -1 }];
    let topics = vec![delete_records::Topic { name: "t", partitions }];
    let body = client.call(2, &delete_records::Request { topics, timeout_ms: 1000 });
    let response = delete_records::Response::decode(2, &mut Reader::new(&body)).expect("an answer");
    response.topics[0].partitions[0].error_code
}

/// Asserts that the partition's end offset is `end` and that its last record can be fetched.
#[track_caller]
fn ends_at(client: &mut Client, partition: i32, end: i64) {
    assert_eq!(client.list_offset("t", partition, -1).offset, end);
    let (error, _, records) = client.fetch("t", partition, end - 1, Want::default());
    assert_eq!(error, ErrorCode::None);
    assert_eq!(values(&records).last().map(|(offset, _)| *offset), Some(end - 1));
}

/// Produces to both partitions until both cores report a nearly full disk. Returns the number of records that each
/// partition accepted.
fn produce_to_the_floor(broker: &Process, client: &mut Client) -> [i64; 2] {
    let records = batch(&[&[7; 250_000]]);
    let mut counts = [0, 0];
    // No timeout is needed: even a slow disk eventually fills.
    while broker.metric_of_cores("ringlog_disk_level") != [1, 1] {
        for turn in 0..20 {
            let partition = turn % 2;
            let (error, _) = client.produce("t", partition, -1, &records);
            assert!(matches!(error, ErrorCode::None | ErrorCode::KafkaStorageError), "{error:?}");
            counts[partition as usize] += i64::from(error == ErrorCode::None);
        }
        assert!(counts[0] + counts[1] < 1000, "more than the disk has");
    }
    counts
}

#[test]
fn nearly_full_disk_rejects_produces_but_serves_other_requests() {
    let disk = SmallDisk::make();
    let broker = start(&disk);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("segment.bytes", "4194304")]);
    coordinator(&mut client);
    assert_eq!(client.commit("g", "t", 1), ErrorCode::None);
    until("the ballast", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    let mut counts = produce_to_the_floor(&broker, &mut client);
    assert!(counts[0] + counts[1] > 300, "{counts:?} records of 250 kB are few for this disk");
    for (partition, count) in (0..).zip(&mut counts) {
        // A small record may still fit where a large one was rejected, until the next free-space check.
        until("a refusal of a small record", || {
            let taken = client.produce("t", partition, -1, &batch(&[b"x"])).0 == ErrorCode::None;
            *count += i64::from(taken);
            !taken
        });
    }
    let count = counts[0];
    assert!(broker.metric("ringlog_produce_refused_no_space_total") > 0);
    assert_eq!(
        broker.metric_of_cores("ringlog_disk_full_errors_total"),
        [0, 0],
        "the file system itself never refused anything"
    );
    assert_eq!(broker.metric_of_cores("ringlog_disk_floor_bytes"), [FLOOR, FLOOR]);
    assert!(disk.free() > FLOOR / 2, "{} bytes are left", disk.free());
    // Offset commits still succeed, because they may use the reserved space.
    assert_eq!(client.commit("g", "t", count), ErrorCode::None);
    assert_eq!(client.committed("g", "t"), Some(count));
    ends_at(&mut client, 0, count);
    // Lowering the free-space threshold takes effect at once, and deleting the override restores the old one.
    config(&broker, &["set", "broker", "ringlog.disk.floor.bytes=1048576"]);
    until("service", || client.produce("t", 1, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    config(&broker, &["delete", "broker", "ringlog.disk.floor.bytes"]);
    let large = batch(&[&[7; 250_000]]);
    until("a refusal", || client.produce("t", 1, -1, &large).0 == ErrorCode::KafkaStorageError);
    // Deleting records frees space, so produces succeed again.
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    until("service", || client.produce("t", 1, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    assert_eq!(client.list_offset("t", 0, -2).offset, count);
    broker.stop();
}

#[test]
fn released_ballast_is_not_used_for_new_records() {
    let disk = SmallDisk::make();
    let broker = start(&disk);
    // Reject produces only below 13 MiB of free space, so that free space can drop under the 16 MiB at which the
    // broker releases its reserved space (the ballast).
    config(&broker, &["set", "broker", &format!("ringlog.disk.floor.bytes={}", 13 * MIB)]);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("segment.bytes", "4194304")]);
    until("the ballast", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    produce_to_the_floor(&broker, &mut client);
    // Free space may stay above 16 MiB, because each core also counts accepted but unwritten bytes when it decides to
    // reject produces. Use up the difference with another file.
    let other = File::create(disk.at.join("of-somebody-else")).expect("a file");
    let mut taken = 0;
    until("the ballast given up", || {
        if disk.data().join("ballast").exists() && disk.free() > 15 * MIB {
            taken += MIB / 4;
            assert!(fallocate(&other, taken), "there is room");
        }
        broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == 0
    });
    until("its bytes", || broker.metric_of_cores("ringlog_disk_free_bytes")[0] > BALLAST);
    until("a higher floor", || broker.metric_of_cores("ringlog_disk_floor_bytes") == [13 * MIB + BALLAST; 2]);
    // Up to 3 MiB are free above the raised threshold. Let the producers use all of it.
    let large = batch(&[&[7; 250_000]]);
    for partition in [0, 1] {
        until("a refusal", || client.produce("t", partition, -1, &large).0 == ErrorCode::KafkaStorageError);
    }
    assert!(disk.free() > BALLAST, "{} bytes are left", disk.free());
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    until("service", || client.produce("t", 0, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    broker.stop();
}

#[test]
fn disk_filled_by_another_process_loses_no_acknowledged_records() {
    let disk = SmallDisk::make();
    let broker = start(&disk);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("segment.bytes", "4194304")]);
    let mut acked = [0, 0];
    let records = batch(&[&[7; 65_000]]);
    for partition in [0, 1] {
        for _ in 0..300 {
            assert_eq!(client.produce("t", partition, -1, &records).0, ErrorCode::None);
            acked[partition as usize] += 1;
        }
    }
    coordinator(&mut client);
    assert_eq!(client.commit("g", "t", 5), ErrorCode::None);
    until("the ballast", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    disk.fill(0);
    until("a refusal", || {
        let refused = client.produce("t", 0, -1, &records).0 != ErrorCode::None;
        acked[0] += i64::from(!refused);
        refused
    });
    until("the ballast given up", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == 0);
    until("commits", || client.commit("g", "t", 6) == ErrorCode::None);
    ends_at(&mut client, 0, acked[0]);
    // The broker crashes, and another process uses up the space that the broker freed by releasing its ballast file.
    broker.kill();
    fs::remove_file(disk.at.join("of-somebody-else-too")).expect("removed");
    disk.fill(8 * MIB);
    let broker = start(&disk);
    let mut client = broker.client();
    for partition in [0, 1] {
        ends_at(&mut client, partition, acked[partition as usize]);
    }
    coordinator(&mut client);
    assert_eq!(client.committed("g", "t"), Some(6));
    assert_eq!(client.produce("t", 0, -1, &records).0, ErrorCode::KafkaStorageError);
    // Deleting data still works, and frees enough space.
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    assert_eq!(client.delete_topic("t"), ErrorCode::None);
    fs::remove_file(disk.at.join("of-somebody-else")).expect("removed");
    client.create_topic("u", 1, &[]);
    until("service", || client.produce("u", 0, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    until("the ballast again", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    broker.stop();
}

#[test]
fn broker_starts_on_a_completely_full_disk() {
    let disk = SmallDisk::make();
    let broker = start(&disk);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("segment.bytes", "4194304")]);
    for _ in 0..100 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&[7; 65_000]])).0, ErrorCode::None);
    }
    until("the ballast", || disk.data().join("ballast").metadata().is_ok_and(|m| m.len() == BALLAST));
    broker.kill();
    disk.fill(0);
    assert!(disk.free() < 4096, "{} bytes are left", disk.free());
    let broker = start(&disk);
    let mut client = broker.client();
    ends_at(&mut client, 0, 100);
    assert_eq!(client.produce("t", 0, -1, &batch(&[b"x"])).0, ErrorCode::KafkaStorageError);
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    fs::remove_file(disk.at.join("of-somebody-else")).expect("removed");
    until("service", || client.produce("t", 0, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    broker.stop();
}

fn run_on(data: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ringlog")).args(args).arg(data).output().expect("the binary runs")
}

#[test]
fn a_start_or_seal_without_any_reserve_succeeds_with_the_space_that_the_error_names() {
    for seals in [false, true] {
        let disk = SmallDisk::make();
        let broker = start(&disk);
        let mut client = broker.client();
        client.create_topic("t", 2, &[]);
        until("the ballast", || disk.data().join("ballast").exists());
        assert_eq!(client.produce("t", 0, -1, &batch(&[&[7; 65_000]])).0, ErrorCode::None);
        broker.kill();
        fs::remove_file(disk.data().join("ballast")).expect("removed");
        let sync = || rustix::fs::syncfs(File::open(&disk.at).expect("mounted")).expect("synced");
        sync();
        let filler = File::options().write(true).open(disk.fill(0)).expect("the file exists");
        let error = try_start(&disk.data(), &[]).err().expect("recovery needs space");
        assert!(error.contains("free up to 32 MiB"), "{error}");
        let seal = || run_on(&disk.data(), &["log", "seal"]);
        if seals {
            let refused = seal();
            assert!(String::from_utf8_lossy(&refused.stderr).contains("free up to"), "{refused:?}");
        }
        filler.set_len(filler.metadata().expect("its length").len() - 32 * MIB).expect("shortened");
        sync();
        if seals {
            let sealed = seal();
            assert!(sealed.status.success(), "{sealed:?}");
        }
        let broker = start(&disk);
        ends_at(&mut broker.client(), 0, 1);
        broker.stop();
    }
}

#[test]
fn a_second_directory_that_was_too_full_to_open_returns_once_space_is_freed() {
    let (first, disk) = (directory(), SmallDisk::make());
    let log_dirs = PathBuf::from(format!("{},{}", first.path().display(), disk.data().display()));
    // The restarted broker must be able to bind the same port again.
    let address =
        std::net::TcpListener::bind("127.0.0.77:0").and_then(|probe| probe.local_addr()).expect("a port");
    let (listen, voters) =
        (format!("interbroker.listen={address}"), format!("controller.quorum.voters=1@{address}"));
    let member = [&*listen, &voters, "node.id=1", "interbroker.secret=a-secret-for-this-test-cluster-only"];
    let broker = try_start(&log_dirs, &member).expect("the broker starts");
    let mut client = broker.client();
    client.create_topic("t", 2, &[]);
    until("the ballast", || disk.data().join("ballast").exists());
    for partition in 0..2 {
        assert_eq!(client.produce("t", partition, -1, &batch(&[&[7; 65_000]])).0, ErrorCode::None);
    }
    broker.kill();
    fs::remove_file(disk.data().join("ballast")).expect("removed");
    rustix::fs::syncfs(File::open(&disk.at).expect("mounted")).expect("synced");
    let filler = disk.fill(0);
    let mut broker = try_start(&log_dirs, &member).expect("the first directory is enough");
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 1]);

    fs::remove_file(filler).expect("removed");
    broker.await_restart();
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 0]);
    for partition in 0..2 {
        ends_at(&mut broker.client(), partition, 1);
    }
    broker.stop();
}

#[test]
fn a_second_directory_returns_once_its_disk_is_mounted() {
    let (first, disk) = (directory(), SmallDisk::make());
    let log_dirs = PathBuf::from(format!("{},{}", first.path().display(), disk.data().display()));
    let broker = try_start(&log_dirs, &[]).expect("the broker starts");
    let mut client = broker.client();
    client.create_topic("t", 2, &[]);
    for partition in 0..2 {
        assert_eq!(client.produce("t", partition, -1, &batch(&[b"kept"])).0, ErrorCode::None);
    }
    broker.stop();

    let mount_point = disk.at.to_str().expect("a plain path");
    must("umount", &[mount_point]);
    let mut broker = try_start(&log_dirs, &[]).expect("the first directory is enough");
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 1]);

    let image = disk.at.with_file_name("image");
    must("mount", &["-o", "loop", image.to_str().expect("a plain path"), mount_point]);
    broker.await_restart();
    assert_eq!(broker.metric_of_cores("ringlog_log_dir_offline"), [0, 0]);
    for partition in 0..2 {
        ends_at(&mut broker.client(), partition, 1);
    }
    broker.stop();
}

#[test]
fn doctor_accepts_a_disk_once_space_is_freed() {
    // The image is sparse, and the file that fills it is never written.
    let disk = SmallDisk::sized(5_000 * MIB);
    let has_space = || {
        let output = run_on(&disk.data(), &["doctor", "--json", "--data"]);
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("a JSON report");
        let mut findings = report["findings"].as_array().expect("a list").iter();
        findings.find(|finding| finding["condition"] == "free disk space").expect("the check")["passed"]
            == true
    };
    let filler = disk.fill(3_500 * MIB);
    assert!(!has_space());
    fs::remove_file(filler).expect("removed");
    until("the warning ends", has_space);
}
