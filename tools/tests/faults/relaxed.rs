//! Relaxed topics, which are acknowledged from the page cache: a killed broker, a power cut, little memory, a slow disk.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use wire::ErrorCode;

use crate::hardship::memory::{Cage, LIMIT};
use crate::harness::{directory, until_within};
use crate::lane::{Lane, Log, Shape};
use crate::process::{PATIENCE, Process};
use crate::rig::{Fault, Rig};

const SMALL: [&str; 4] = [
    "journal.first_file_bytes=4194304",
    "journal.file_bytes=4194304",
    "ringlog.disk.ballast.bytes=1048576",
    "log.scrub.io.max.bytes.per.second=0",
];

/// As in Kafka: no number of records brings a flush about.
const NEVER: u64 = i64::MAX as u64;

/// Bytes of records whose frames are short, and long.
const SIZES: [usize; 2] = [12_000, 200_000];

/// Producers of records of these sizes, a partition each, until they have `bytes` acknowledged. Then `end` comes, and the broker
/// is killed under them.
fn load(process: Process, flush_messages: u64, sizes: &[usize], bytes: u64, end: impl FnOnce()) -> Vec<Lane> {
    let mut client = process.client();
    let flush_messages = flush_messages.to_string();
    let settings = [("flush.messages", flush_messages.as_str()), ("segment.bytes", "16777216")];
    assert_eq!(client.create_topic("t", sizes.len() as i32, &settings), ErrorCode::None);
    let lane = |(i, &bytes): (usize, &usize)| {
        let shape =
            Shape { topic: "t", partition: i as i32, bytes, keys: 0, rest: Duration::ZERO, may_fail: true };
        Lane::open(&mut client, i, shape)
    };
    let mut lanes: Vec<Lane> = sizes.iter().enumerate().map(lane).collect();
    let (addr, counts) = (process.addr, sizes.iter().map(|_| AtomicU64::new(0)).collect::<Vec<_>>());
    std::thread::scope(|scope| {
        // In here: a check that fails ends the broker, and with it the producers.
        let process = process;
        for (lane, count) in lanes.iter_mut().zip(&counts) {
            scope.spawn(move || lane.run(addr, count));
        }
        let each =
            || counts.iter().zip(sizes).map(|(count, size)| count.load(Ordering::Relaxed) * *size as u64);
        until_within(4 * PATIENCE, "the load is taken", || each().sum::<u64>() >= bytes);
        // Nothing is acknowledged behind the end.
        process.signal(Signal::STOP);
        end();
        process.kill();
    });
    lanes
}

fn has_all(process: Process, lanes: &mut [Lane]) {
    for lane in lanes {
        lane.resume(process.addr);
        lane.check(&Log::read(&mut process.client(), "t", lane.shape.partition));
    }
    process.stop();
}

fn killed_under_load(data: &Path, bytes: u64) {
    let mut lanes = load(Process::start(data, "0", &SMALL), NEVER, &SIZES, bytes, || {});
    has_all(Process::start(data, "0", &SMALL), &mut lanes);
}

#[test]
fn a_broker_that_is_killed_between_checkpoints_has_lost_nothing() {
    killed_under_load(&directory().path().join("data"), 50 << 20);
}

#[test]
fn a_disk_that_is_slower_than_the_producers_holds_them_back() {
    let rig = Rig::slow(Fault::Errors, 5);
    killed_under_load(&rig.data(), 24 << 20);
}

#[test]
fn a_journal_that_is_larger_than_the_memory_of_its_cgroup_kills_nobody() {
    let cage = Cage::build("relaxed");
    let dir = directory();
    let data = dir.path().join("data");
    let mut lanes = load(cage.start(&data, &[]), NEVER, &[SIZES[0]; 2], LIMIT + LIMIT / 4, || {});
    has_all(cage.start(&data, &[]), &mut lanes);
    assert_eq!(cage.kills(), 0);
}

/// Records that each partition lost with the power. What is left is the beginning of what it had.
fn lost_with_the_power(flush_messages: u64) -> Vec<usize> {
    let mut rig = Rig::with(Fault::PowerLoss);
    let process = Process::start(&rig.data(), "0", &SMALL);
    let mut lanes = load(process, flush_messages, &SIZES, 48 << 20, || rig.cut_power());
    let process = Process::start(&rig.after_power_cut(), "0", &SMALL);
    assert_eq!(process.metric("ringlog_partitions_fenced"), 0, "a power cut is no damage");
    let lost = |lane: &mut Lane| {
        let log = Log::read(&mut process.client(), "t", lane.shape.partition);
        let told = std::mem::replace(&mut lane.acknowledged, (0..log.len() as i64).collect());
        lane.check(&log);
        told.len().saturating_sub(log.len())
    };
    let lost = lanes.iter_mut().map(lost).collect();
    process.stop();
    lost
}

#[test]
fn a_power_cut_takes_what_flush_messages_allows_and_no_more_than_the_journal_holds() {
    let lost = lost_with_the_power(20);
    assert!(lost.iter().all(|lost| *lost < 20), "{lost:?}");
    let lost = lost_with_the_power(NEVER);
    let bytes: usize = lost.iter().zip(SIZES).map(|(lost, size)| lost * size).sum();
    assert!(bytes <= 16 << 20, "{lost:?}");
}
