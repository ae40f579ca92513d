//! `ringlog serve` on a file system of its own that fills up: an ext4 on a loop device. Needs root; without it
//! these tests fail and say so, for a check that did not run has not passed.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{Client, Want, batch, directory, until, values};
use crate::process::{Process, as_root};
use wire::{ErrorCode, Message, Reader, delete_records};

const MIB: u64 = 1 << 20;

/// Bytes of the file system.
const DISK: u64 = 224 * MIB;
const FLOOR: u64 = 32 * MIB;
const BALLAST: u64 = 24 * MIB;

/// A small file system, mounted.
struct SmallDisk {
    at: PathBuf,
    _dir: tempfile::TempDir,
}

/// Runs a command that must work.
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
        let dir = directory();
        let (image, at) = (dir.path().join("image"), dir.path().join("mnt"));
        File::create(&image).and_then(|file| file.set_len(DISK)).expect("a file");
        fs::create_dir(&at).expect("a directory");
        let text = |path: &Path| path.to_str().expect("a plain path").to_owned();
        // No blocks are set aside for root: what is free is free for everybody.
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

    /// Somebody else takes all that is left but `leave` bytes.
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
            // The last blocks, byte by byte.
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
    Process::start(&disk.data(), "0,1", &set)
}

/// `ringlog config`, which must work.
fn config(broker: &Process, args: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.arg("config").args(args).args(["--brokers", &broker.addr.to_string()]);
    let done = command.output().expect("the binary runs");
    assert!(done.status.success(), "{args:?}: {}", String::from_utf8_lossy(&done.stderr));
}

fn coordinator(client: &mut Client) {
    until("the coordinator", || client.committed("g", "t").is_some());
}

/// Everything of a partition goes.
fn delete_records(client: &mut Client, partition: i32) -> ErrorCode {
    let partitions = vec![delete_records::Partition { partition_index: partition, offset: -1 }];
    let topics = vec![delete_records::Topic { name: "t", partitions }];
    let body = client.call(2, &delete_records::Request { topics, timeout_ms: 1000 });
    let response = delete_records::Response::decode(2, &mut Reader::new(&body)).expect("an answer");
    response.topics[0].partitions[0].error_code
}

/// The last record of a partition that ends at `end` is there.
#[track_caller]
fn ends_at(client: &mut Client, partition: i32, end: i64) {
    assert_eq!(client.list_offset("t", partition, -1).offset, end);
    let (error, _, records) = client.fetch("t", partition, end - 1, Want::default());
    assert_eq!(error, ErrorCode::None);
    assert_eq!(values(&records).last().map(|(offset, _)| *offset), Some(end - 1));
}

/// Produces to both partitions until both cores say that the disk is nearly full: how many records each took.
fn produce_to_the_floor(broker: &Process, client: &mut Client) -> [i64; 2] {
    let records = batch(&[&[7; 250_000]]);
    let mut counts = [0, 0];
    // However slow the disk is: it has an end.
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
fn producers_are_refused_in_time_and_everything_else_goes_on() {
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
        // Where a large one finds no room a small one may, until the next look at the disk.
        until("a refusal of a small record", || {
            let taken = client.produce("t", partition, -1, &batch(&[b"x"])).0 == ErrorCode::None;
            *count += i64::from(taken);
            !taken
        });
    }
    let count = counts[0];
    assert!(broker.metric("ringlog_produce_refused_no_space") > 0);
    assert_eq!(
        broker.metric_of_cores("ringlog_disk_full_errors"),
        [0, 0],
        "the file system itself never refused anything"
    );
    assert_eq!(broker.metric_of_cores("ringlog_disk_floor_bytes"), [FLOOR, FLOOR]);
    assert!(disk.free() > FLOOR / 2, "{} bytes are left", disk.free());
    // The reserve.
    assert_eq!(client.commit("g", "t", count), ErrorCode::None);
    assert_eq!(client.committed("g", "t"), Some(count));
    ends_at(&mut client, 0, count);
    // A lower floor holds at once, and the old one again without it.
    config(&broker, &["set", "broker", "ringlog.disk.floor.bytes=1048576"]);
    until("service", || client.produce("t", 1, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    config(&broker, &["delete", "broker", "ringlog.disk.floor.bytes"]);
    let large = batch(&[&[7; 250_000]]);
    until("a refusal", || client.produce("t", 1, -1, &large).0 == ErrorCode::KafkaStorageError);
    // Space comes back by a deletion, and with it the producers.
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    until("service", || client.produce("t", 1, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    assert_eq!(client.list_offset("t", 0, -2).offset, count);
    broker.stop();
}

#[test]
fn the_reserve_that_is_given_up_is_not_spent_on_new_records() {
    let disk = SmallDisk::make();
    let broker = start(&disk);
    // Below what the ballast is given up at (16 MiB), so that it is not the floor that keeps the disk from getting there.
    config(&broker, &["set", "broker", &format!("ringlog.disk.floor.bytes={}", 13 * MIB)]);
    let mut client = broker.client();
    client.create_topic("t", 2, &[("segment.bytes", "4194304")]);
    until("the ballast", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    produce_to_the_floor(&broker, &mut client);
    // Each core refuses by what it has let in, so they may stop above that: by how much depends on what is unwritten.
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
    // Up to 3 MiB are free above that floor. Those are the producers', and they take all that they get.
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
fn a_disk_that_others_fill_to_the_last_byte_stops_nothing_that_was_acknowledged() {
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
    // It ends without a word, and others take what the ballast gave.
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
    // Trimming is possible, and is enough.
    assert_eq!(delete_records(&mut client, 0), ErrorCode::None);
    assert_eq!(client.delete_topic("t"), ErrorCode::None);
    fs::remove_file(disk.at.join("of-somebody-else")).expect("removed");
    client.create_topic("u", 1, &[]);
    until("service", || client.produce("u", 0, -1, &batch(&[b"x"])).0 == ErrorCode::None);
    until("the ballast again", || broker.metric_of_cores("ringlog_disk_ballast_bytes")[0] == BALLAST);
    broker.stop();
}

#[test]
fn a_broker_starts_on_a_disk_without_a_free_byte() {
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
