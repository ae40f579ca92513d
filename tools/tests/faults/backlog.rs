//! Tests faults while the broker has a backlog: durable records that are only in journal files, and not yet in their
//! segments. A relaxed topic runs on the same core.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::record::{BatchHeader, crc_matches};
use rustix::process::Signal;
use wire::ErrorCode;

use crate::checked_producer::{Lane as Producer, Log, Shape};
use crate::crash_points::steps::{Phase, cases};
use crate::faulty_disk::{DISK_BYTES, Fault, Rig};
use crate::harness::{samples, until_within};
use crate::process::{PATIENCE, Process, serve};

const SETTINGS: [&str; 6] = [
    "memory.pool_bytes=8388608",
    "journal.first_file_bytes=2097152",
    "journal.file_bytes=2097152",
    "journal.files=2",
    "ringlog.disk.ballast.bytes=1048576",
    "log.scrub.io.max.bytes.per.second=0",
];

/// The delay of each disk write. It makes the disk the bottleneck, even for an unoptimized broker on a busy machine.
const WRITE_DELAY_MS: u32 = 20;
/// The number of bytes that must be waiting to be copied from the journal to segments. It is more than
/// `journal.files` can hold, so that replaying the journal is not enough to recover them.
const BACKLOG_BYTES: u64 = 6 << 20;
const PARTITIONS: i32 = 8;
const FLUSH_MESSAGES: usize = 20;

/// The backlog that a clean stop copies by default.
const COPIED_AT_STOP_BYTES: u64 = 2 << 30;

/// How large a backlog a test builds.
#[derive(Clone, Copy)]
struct BacklogSize {
    bytes: u64,
    batch_bytes: usize,
    settings: &'static [&'static str],
}

impl BacklogSize {
    const SMALL: BacklogSize = BacklogSize { bytes: BACKLOG_BYTES, batch_bytes: 16_000, settings: &SETTINGS };

    /// The size that `BACKLOG_MIB` selects, with the default settings. Its batches are as large as a deferred batch
    /// can be, because the disk delays every write.
    fn from_environment() -> BacklogSize {
        std::env::var("BACKLOG_MIB").map_or(BacklogSize::SMALL, |mib| BacklogSize {
            bytes: mib.parse::<u64>().expect("BACKLOG_MIB is a number") << 20,
            batch_bytes: 100_000,
            settings: &[],
        })
    }

    /// The time allowed for writing the backlog, at 2 MB/s.
    fn patience(self) -> Duration {
        2 * PATIENCE + Duration::from_secs(self.bytes / 2_000_000)
    }
}

fn start(data: &Path, settings: &[&str]) -> Process {
    Process::start(data, "0", &[&SETTINGS, settings].concat())
}

/// Runs a broker until it kills itself at the failpoint `step`, which is a name from `runtime::failpoint`.
fn crash_at(data: &Path, step: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(serve(data, "0", &SETTINGS)).env("FAILPOINT", step);
    let status = match Process::run(&mut command) {
        Ok(mut broker) => broker.ended_within(PATIENCE),
        Err(ended) => Some(ended.status),
    };
    assert_eq!(status.and_then(|status| status.signal()), Some(Signal::KILL.as_raw()), "{step}");
}

fn backlog_bytes(broker: &Process) -> u64 {
    broker.metric("ringlog_backlog_bytes")
}

fn durable_commits(broker: &Process) -> u64 {
    let page = broker.page("/metrics");
    (samples(&page, "ringlog_commits_total")[0] - samples(&page, "ringlog_relaxed_commits_total")[0]) as u64
}

fn holds_within(limit: Duration, holds: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !holds() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    true
}

/// The storage metrics and the end of the log, for failure messages.
fn storage_state(broker: &Process) -> String {
    const SUBJECTS: [&str; 7] =
        ["backlog", "checkpoint", "commit", "journal", "offline", "unwritten", "waits"];
    let (page, log) = (broker.text("/metrics"), broker.said());
    let is_relevant = |line: &&str| {
        let name = line.split('{').next().unwrap_or_default();
        name.starts_with("ringlog_") && SUBJECTS.iter().any(|subject| name.contains(subject))
    };
    let log_end = log.lines().skip(log.lines().count().saturating_sub(20));
    page.lines().filter(is_relevant).chain(log_end).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn wait_for(broker: &Process, what: &str, holds: impl Fn() -> bool) {
    let limit = 2 * PATIENCE;
    assert!(holds_within(limit, holds), "not within {limit:?}: {what}\n{}", storage_state(broker));
}

/// Makes the disk's writes fail until a journal write has failed while records are waiting to be copied to their
/// segments. The disk works again on return.
///
/// The small journal is often full. If writes start failing at such a moment, the checkpoint or the new journal file
/// fails first, and the core goes offline without another journal write. This function then tries again once commits
/// have resumed.
fn fail_journal(rig: &Rig, broker: &Process) {
    const ATTEMPTS: usize = 10;
    // Keep the outage well below the producers' read timeout, because a timeout would stop the producers.
    const OUTAGE_MAX: Duration = Duration::from_secs(3);
    let failures = || broker.metric("ringlog_journals_failed_total");
    for _ in 0..ATTEMPTS {
        wait_for(broker, "there is a backlog", || backlog_bytes(broker) >= BACKLOG_BYTES);
        // Start failing writes just after a commit, when the next journal write is most likely to be in flight.
        let (commits, earlier_failures) = (durable_commits(broker), failures());
        wait_for(broker, "a durable frame is committed", || durable_commits(broker) > commits);
        rig.fail_writes(true);
        let has_failed = holds_within(OUTAGE_MAX, || failures() > earlier_failures);
        if !has_failed {
            eprintln!("no journal write was attempted during the outage:\n{}", storage_state(broker));
        }
        rig.fail_writes(false);
        if has_failed {
            return;
        }
    }
    panic!("the journal did not fail in {ATTEMPTS} disk outages");
}

/// Creates one producer for each durable partition, followed by one for the relaxed topic.
fn open_producers(broker: &Process, batch_bytes: usize) -> Vec<Producer> {
    let mut client = broker.client();
    client.stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let segment_bytes = (batch_bytes.next_power_of_two() * 64).to_string();
    assert_eq!(
        client.create_topic("durable", PARTITIONS, &[("segment.bytes", &segment_bytes)]),
        ErrorCode::None
    );
    assert_eq!(
        client.create_topic("relaxed", 1, &[("flush.messages", &FLUSH_MESSAGES.to_string())]),
        ErrorCode::None
    );
    let durable = Shape {
        topic: "durable",
        partition: 0,
        bytes: batch_bytes,
        keys: 0,
        rest: Duration::ZERO,
        may_fail: true,
    };
    let relaxed = Shape { topic: "relaxed", bytes: 2_000, rest: Duration::from_millis(20), ..durable };
    let shapes = (0..PARTITIONS).map(|partition| Shape { partition, ..durable }).chain([relaxed]);
    shapes.enumerate().map(|(number, shape)| Producer::open(&mut client, number, shape)).collect()
}

/// Produces until the broker has a backlog of records that are only in the journal, and then calls `end` while the
/// producers are still running.
fn build_backlog(broker: Process, end: impl FnOnce(Process)) -> Vec<Producer> {
    build_backlog_of(BacklogSize::SMALL, broker, end)
}

fn build_backlog_of(size: BacklogSize, broker: Process, end: impl FnOnce(Process)) -> Vec<Producer> {
    let mut producers = open_producers(&broker, size.batch_bytes);
    let (address, counts) = (broker.addr, producers.iter().map(|_| AtomicU64::new(0)).collect::<Vec<_>>());
    std::thread::scope(|scope| {
        for (producer, count) in producers.iter_mut().zip(&counts) {
            // Restart a producer that stops at a storage error, because without load the broker would copy its
            // backlog to the segments.
            scope.spawn(move || {
                while producer.run(address, count).is_err() && std::mem::take(&mut producer.had_storage_error)
                {
                    std::thread::sleep(Duration::from_millis(50));
                }
            });
        }
        until_within(size.patience(), "a backlog builds up", || {
            counts.iter().all(|count| count.load(Ordering::Relaxed) > 3 * FLUSH_MESSAGES as u64)
                && backlog_bytes(&broker) >= size.bytes
        });
        assert!(broker.metric("ringlog_relaxed_commits_total") > 0, "both journal lanes are in use");
        end(broker);
    });
    producers
}

fn assert_nothing_lost(broker: &Process, producers: &mut [Producer]) {
    for producer in producers {
        producer.resume(broker.addr);
        producer.check(&Log::read(&mut broker.client(), producer.shape.topic, producer.shape.partition));
    }
    assert_eq!(broker.metric("ringlog_damages_found_total") + broker.metric("ringlog_partitions_fenced"), 0);
}

/// The number of batches in the segments under `path`, or `None` if a segment holds anything but intact batches.
fn segment_batches(path: &Path) -> Option<usize> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.map(|entry| segment_batches(&entry.expect("an entry").path())).sum();
    }
    if path.extension().is_none_or(|extension| extension != "log") {
        return Some(0);
    }
    let bytes = std::fs::read(path).expect("a segment");
    let (mut rest, mut batches) = (&bytes[..], 0);
    while !rest.is_empty() {
        let (batch, next) = rest.split_at_checked(BatchHeader::peek(rest)?.total_bytes()?)?;
        rest = crc_matches(batch).then_some(next)?;
        batches += 1;
    }
    Some(batches)
}

/// Whether the segment files alone hold every acknowledged batch, as `kafka-dump-log` requires.
fn segments_are_complete(data: &Path, producers: &[Producer]) -> bool {
    segment_batches(&data.join("topics"))
        >= Some(producers.iter().map(|producer| producer.acknowledged.len()).sum())
}

fn run_log_command(command: &str, data: &Path) {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog")).args(["log", command]).arg(data).output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
}

#[test]
fn power_loss_keeps_journal_only_records_and_flushed_relaxed_records() {
    let size = BacklogSize::from_environment();
    let start = |data: &Path| Process::start(data, "0", size.settings);
    // The default limit needs free space, but the disk is too small for a second copy of a large backlog.
    let mut rig = Rig::sized(Fault::PowerLoss, WRITE_DELAY_MS, DISK_BYTES.max(size.bytes * 7 / 4));
    let mut producers = build_backlog_of(size, start(&rig.data()), |broker| {
        // Pause the broker first. Otherwise it would keep acknowledging relaxed records after the simulated power
        // loss.
        broker.signal(Signal::STOP);
        rig.cut_power();
        broker.kill();
    });
    let data = rig.after_power_cut();
    // The margin covers the backfill between the start and the stop.
    let is_large = size.bytes >= COPIED_AT_STOP_BYTES * 3 / 2;
    if is_large {
        let mut broker = start(&data);
        assert!(backlog_bytes(&broker) > COPIED_AT_STOP_BYTES);
        broker.signal(Signal::TERM);
        assert!(broker.ended_within(size.patience()).is_some_and(|status| status.success()));
        assert!(broker.said().contains("ringlog log seal"), "{}", broker.said());
    }
    let broker = start(&data);
    let mut relaxed = producers.pop().expect("the relaxed producer");
    let log = Log::read(&mut broker.client(), "relaxed", 0);
    assert!(
        log.len() + FLUSH_MESSAGES > relaxed.acknowledged.len(),
        "{} of {}",
        log.len(),
        relaxed.acknowledged.len()
    );
    relaxed.acknowledged = (0..log.len() as i64).collect();
    relaxed.check(&log);
    assert_nothing_lost(&broker, &mut producers);
    if is_large {
        broker.kill();
        run_log_command("seal", &data);
        assert!(segments_are_complete(&data, &producers));
    } else {
        broker.stop();
    }
}

#[test]
fn kills_during_backfill_and_a_later_power_loss_lose_nothing() {
    let mut rig = Rig::slow(Fault::PowerLoss, WRITE_DELAY_MS);
    let mut producers = build_backlog(start(&rig.data(), &[]), Process::kill);
    crash_at(&rig.data(), "after write log");
    for entry in std::fs::read_dir(rig.data().join("cores/0")).expect("the core's directory") {
        let entry = entry.expect("an entry");
        if entry.file_name().to_string_lossy().starts_with("map-") {
            std::fs::remove_file(entry.path()).expect("the map is removed");
        }
    }
    for case in cases().iter().filter(|case| case.phase == Phase::Backfill) {
        crash_at(&rig.data(), &case.step);
    }
    let broker = start(&rig.data(), &[]);
    assert_nothing_lost(&broker, &mut producers);
    until_within(PATIENCE, "the idle broker copies its backlog", || backlog_bytes(&broker) == 0);
    rig.cut_power();
    broker.kill();
    assert_nothing_lost(&start(&rig.after_power_cut(), &[]), &mut producers[..PARTITIONS as usize]);
}

#[test]
fn journal_only_records_survive_a_failed_journal_write() {
    let rig = Rig::slow(Fault::Errors, WRITE_DELAY_MS);
    let mut producers = build_backlog(start(&rig.data(), &[]), |broker| {
        fail_journal(&rig, &broker);
        let checkpoints = || broker.metric("ringlog_checkpoints_total");
        let before = checkpoints();
        wait_for(&broker, "checkpoints succeed again", || checkpoints() >= before + 2);
        wait_for(&broker, "the kill will leave a backlog", || backlog_bytes(&broker) > 0);
        broker.kill();
    });
    assert_nothing_lost(&start(&rig.data(), &[]), &mut producers);
}

#[test]
fn a_clean_shutdown_copies_all_records_to_their_segments() {
    let mut rig = Rig::slow(Fault::PowerLoss, WRITE_DELAY_MS);
    let producers = build_backlog(start(&rig.data(), &[]), Process::stop);
    rig.cut_power();
    let data = rig.after_power_cut();
    assert!(segments_are_complete(&data, &producers));
}

#[test]
fn an_unlimited_journal_backlog_is_kept_until_the_directory_is_sealed() {
    let mut rig = Rig::slow(Fault::PowerLoss, WRITE_DELAY_MS);
    let mut producers = build_backlog(start(&rig.data(), &["journal.backlog_bytes=-1"]), Process::stop);
    rig.cut_power();
    let data = rig.after_power_cut();
    for command in ["verify", "seal"] {
        assert!(!segments_are_complete(&data, &producers));
        run_log_command(command, &data);
    }
    assert!(segments_are_complete(&data, &producers));
    assert_nothing_lost(&start(&data, &[]), &mut producers);
}
