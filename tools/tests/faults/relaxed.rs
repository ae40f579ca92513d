//! Tests relaxed topics, which are acknowledged from the page cache, against a broker kill, a power cut, low memory
//! and a slow disk.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use wire::ErrorCode;

use crate::checked_producer::{Lane, Log, Shape};
use crate::faulty_disk::{Fault, Rig};
use crate::harness::{directory, until_within};
use crate::process::{PATIENCE, Process};
use crate::resource_limits::memory::{LIMIT, MemoryCgroup};

const SMALL: [&str; 4] = [
    "journal.first_file_bytes=4194304",
    "journal.file_bytes=4194304",
    "ringlog.disk.ballast.bytes=1048576",
    "log.scrub.io.max.bytes.per.second=0",
];

/// The `flush.messages` value that never triggers a flush, as in Kafka.
const NEVER: u64 = i64::MAX as u64;

/// Record sizes in bytes that produce short and long journal frames.
const SIZES: [usize; 2] = [12_000, 200_000];

/// Runs one producer per record size, each on its own partition, until `bytes` are acknowledged. Then calls `end` and
/// kills the broker under load.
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
        // Move the process into the scope, so that a failed assertion kills the broker and thereby stops the
        // producers.
        let process = process;
        for (lane, count) in lanes.iter_mut().zip(&counts) {
            scope.spawn(move || lane.run(addr, count));
        }
        let each =
            || counts.iter().zip(sizes).map(|(count, size)| count.load(Ordering::Relaxed) * *size as u64);
        until_within(4 * PATIENCE, "the load is taken", || each().sum::<u64>() >= bytes);
        // Pause the broker, so that it acknowledges nothing after `end` is called.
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
fn kill_between_checkpoints_loses_no_relaxed_records() {
    killed_under_load(&directory().path().join("data"), 50 << 20);
}

#[test]
fn slow_disk_applies_backpressure_to_producers() {
    let rig = Rig::slow(Fault::Errors, 5);
    killed_under_load(&rig.data(), 24 << 20);
}

#[test]
fn journal_larger_than_the_cgroup_limit_causes_no_oom_kill() {
    let cage = MemoryCgroup::build("relaxed");
    let dir = directory();
    let data = dir.path().join("data");
    let mut lanes = load(cage.start(&data, &[]), NEVER, &[SIZES[0]; 2], LIMIT + LIMIT / 4, || {});
    has_all(cage.start(&data, &[]), &mut lanes);
    assert_eq!(cage.kills(), 0);
}

/// Returns the number of records that each partition loses in a power cut. Asserts that the remaining records are a
/// prefix of the log.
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
fn power_cut_loss_is_bounded_by_flush_messages_and_journal_size() {
    let lost = lost_with_the_power(20);
    assert!(lost.iter().all(|lost| *lost < 20), "{lost:?}");
    let lost = lost_with_the_power(NEVER);
    let bytes: usize = lost.iter().zip(SIZES).map(|(lost, size)| lost * size).sum();
    assert!(bytes <= 16 << 20, "{lost:?}");
}
