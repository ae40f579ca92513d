//! Kills a real broker with SIGKILL before and after each of its I/O steps. No acknowledged record may be lost or
//! duplicated, and a second restart must find the same state as the first.
//!
//! Run it with `cargo test --workspace --test faults crash_points`. The steps are the failpoints in
//! `runtime::failpoint`, and the `steps` module selects which to try in each phase. A case fails if its step is never
//! reached. `ONLY="write journal,swap"` runs only the cases whose name contains either string.
//! `CI_SAMPLE=n` crashes at only one moment of each step in each phase.

mod history;
#[path = "../../../../engine/sim/tests/sample.rs"]
mod sample;
pub(crate) mod steps;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use crate::harness::{Client, Gone, directory, until};
use crate::process::{Ended, Process, serve};
use history::{History, Seen};
use rustix::process::Signal;
use sample::Sample;
use steps::{Case, Phase, sampled_cases};
use wire::{ApiKey, ErrorCode, create_topics, delete_topics};

/// The number of acknowledged records before the failpoint is armed.
const WARM: u64 = 120;

/// How long to wait for the broker to reach the failpoint.
const HIT_WITHIN: Duration = Duration::from_secs(120);

/// The number of brokers that run concurrently. More only add the CPU time of their background work.
const AT_A_TIME: usize = 3;

/// A file of this size is deleted in several steps.
const LARGE_FILE_BYTES: u64 = 3 << 20;

const STRAY_VALUE: &[u8] = b"the only copy of this record";

const SETTINGS: [&str; 10] = [
    "memory.pool_bytes=16777216",
    "journal.first_file_bytes=1048576",
    "journal.file_bytes=2097152",
    "journal.files=3",
    "offsets.topic.num.partitions=2",
    "offsets.topic.segment.bytes=1048576",
    "ringlog.disk.ballast.bytes=1048576",
    "log.cleaner.backoff.ms=20",
    "log.cleaner.dedupe.buffer.size=1048576",
    "log.retention.check.interval.ms=200",
];

/// A temporary directory with a broker's data, and the marker file that arms the failpoint.
struct Place {
    dir: tempfile::TempDir,
}

impl Place {
    fn new() -> Place {
        Place { dir: directory() }
    }

    /// Creates a directory with a copy of the data in `place`.
    fn copy_of(place: &Place) -> Place {
        let copy = Place::new();
        copy_all(&place.data(), &copy.data());
        copy
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn armed(&self) -> PathBuf {
        self.dir.path().join("armed")
    }

    fn arm(&self) {
        fs::write(self.armed(), "").expect("armed");
    }

    fn command(&self, phase: Phase) -> Command {
        let cores = if phase == Phase::Shrink { "0" } else { "0,1" };
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(serve(&self.data(), cores, &SETTINGS));
        command
    }

    fn start(&self) -> Process {
        Process::run(&mut self.command(Phase::Start)).expect("a broker")
    }

    /// Creates a stray replica, which the metadata does not list. It writes to a new topic, and then restores the
    /// metadata from before the topic was created.
    fn add_stray(&self) {
        let (meta, older) = (self.data().join("meta"), self.dir.path().join("older"));
        copy_all(&meta, &older);
        // Save the start counter and restore it too. Otherwise the broker would detect that the restored metadata is
        // stale, and refuse to start.
        let counter_file = self.data().join("start-counter");
        let counter = fs::read(&counter_file).expect("the start counter");
        let process = self.start();
        let mut client = process.client();
        assert_eq!(client.create_topic("stray", 1, &[]), ErrorCode::None);
        assert_eq!(client.produce("stray", 0, -1, &crate::harness::batch(&[STRAY_VALUE])).0, ErrorCode::None);
        process.kill();
        fs::remove_dir_all(&meta).and_then(|()| fs::rename(older, meta)).expect("the metadata is restored");
        fs::write(counter_file, counter).expect("the start counter is restored");
    }

    /// Asserts that the broker moved aside the replica that its metadata does not list, and returns the directory of
    /// that replica's topic.
    fn assert_stray_is_set_aside(&self) -> PathBuf {
        const TOPIC_ID_LENGTH: usize = 36;
        let has_record = |entry: &fs::DirEntry| {
            let segment = fs::read(entry.path().join("00000000000000000000.log")).unwrap_or_default();
            segment.windows(STRAY_VALUE.len()).any(|bytes| bytes == STRAY_VALUE)
        };
        let entries = fs::read_dir(self.data().join("set-aside")).expect("set-aside data");
        let name = entries.flatten().find(has_record).expect("the stray's record is set aside").file_name();
        self.data().join("topics").join(&name.to_string_lossy()[..TOPIC_ID_LENGTH])
    }

    /// Starts a broker that kills itself at the failpoint of `case`.
    fn start_doomed(&self, case: &Case) -> Result<Process, Ended> {
        let mut command = self.command(case.phase);
        // Disable deferred segment writes, which a busy machine can trigger. Segments with deferred blocks are
        // neither reused nor preallocated, so these steps would not be reached.
        if ["rename dead", "allocate log"].iter().any(|step| case.step.ends_with(step)) {
            command.args(["--set", "journal.backlog_bytes=0"]);
        }
        command.env("FAILPOINT", &case.step).env("FAILPOINT_HIT", case.hit.to_string());
        command.env("FAILPOINT_WHILE", self.armed());
        Process::run(&mut command)
    }
}

fn copy_all(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        if entry.file_type().expect("its type").is_dir() {
            copy_all(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).expect("a copy");
        }
    }
}

/// The directory of a killed broker, and its clients' history.
struct Killed {
    place: Place,
    history: History,
}

impl Killed {
    fn under_load() -> Killed {
        let place = Place::new();
        let mut process = place.start();
        let mut history = History::begin(&process);
        history.run(process.addr, |acknowledged| killed_after(&mut process, acknowledged, 3 * WARM));
        Killed { place, history }
    }

    fn with_its_metadata_nearly_full() -> Killed {
        let place = Place::new();
        let process = place.start();
        let history = History::begin(&process);
        history::fill_metadata(&process);
        process.kill();
        Killed { place, history }
    }
}

/// Kills the broker once `acknowledged` reaches `enough`. Returns whether it did.
fn killed_after(process: &mut Process, acknowledged: u64, enough: u64) -> bool {
    if acknowledged >= enough {
        process.signal(Signal::KILL);
        process.ended_within(HIT_WITHIN).expect("its end");
    }
    acknowledged >= enough
}

/// Sends the first client requests to a new broker.
fn touch(line: &mut Client) -> Result<(), Gone> {
    let topic = create_topics::Topic {
        name: "touched",
        num_partitions: 2,
        replication_factor: -1,
        ..Default::default()
    };
    let configs = vec![create_topics::TopicConfig { name: "flush.messages", value: Some("1000000") }];
    let relaxed = create_topics::Topic { name: "touched-relaxed", configs, ..topic.clone() };
    line.try_call(7, &create_topics::Request { topics: vec![topic, relaxed], ..Default::default() })?;
    for (topic, partition) in [("touched", 0), ("touched", 1), ("touched-relaxed", 0)] {
        let frame = line.produce_frame(9, topic, partition, -1, &crate::harness::batch(&[b"x"]));
        line.try_send(&frame)?;
        line.try_receive(ApiKey::Produce, 9)?;
    }
    Ok(())
}

/// Waits for the broker to die at its failpoint, and asserts that it was killed.
#[track_caller]
fn dies(process: &mut Process, case: &Case) {
    let status = process.ended_within(HIT_WITHIN);
    let status = status.unwrap_or_else(|| panic!("{case}: never reached: {}", process.said()));
    assert_eq!(status.signal(), Some(Signal::KILL.as_raw()), "{case}: {}", process.said());
}

fn dies_at_startup(place: &Place, case: &Case) {
    place.arm();
    match place.start_doomed(case) {
        Ok(mut process) => dies(&mut process, case),
        Err(Ended { status, said }) => {
            assert_eq!(status.signal(), Some(Signal::KILL.as_raw()), "{case}: {said}");
        }
    }
}

/// Runs one case until its broker has died. `full` is a directory with a nearly full metadata log. It is slow to
/// create, so it is created once, by the first case that needs it.
fn run(case: &Case, killed: &Killed, full: &LazyLock<Killed>) -> (Place, History) {
    match case.phase {
        Phase::First => {
            let place = Place::new();
            place.arm();
            // The broker may reach the failpoint before it starts serving.
            if let Ok(mut process) = place.start_doomed(case) {
                let _ = Client::try_connect(process.addr).map(|mut line| touch(&mut line));
                dies(&mut process, case);
            }
            let mut process = place.start();
            let mut history = History::begin(&process);
            history.run(process.addr, |acknowledged| killed_after(&mut process, acknowledged, WARM));
            (place, history)
        }
        Phase::Load | Phase::Full => {
            let is_full = case.phase == Phase::Full;
            let place = if is_full { Place::copy_of(&full.place) } else { Place::new() };
            let mut process = place.start_doomed(case).expect("it is not armed yet");
            let mut history = if is_full { full.history.clone() } else { History::begin(&process) };
            // If the metadata log is nearly full, arm the failpoint immediately. The second config change fills the
            // log, so arming later would require filling another log.
            let warm = if is_full { 0 } else { WARM };
            let (begun, mut armed) = (Instant::now(), false);
            history.run(process.addr, |acknowledged| {
                if !armed && acknowledged > warm {
                    place.arm();
                    armed = true;
                }
                let dead = process.ended_within(Duration::from_millis(1)).is_some();
                if !dead && begun.elapsed() > HIT_WITHIN {
                    process.signal(Signal::KILL);
                    panic!("{case}: never reached: {}", process.said());
                }
                dead
            });
            dies(&mut process, case);
            (place, history)
        }
        Phase::Start | Phase::Leftovers | Phase::Shrink | Phase::Stray => {
            let place = Place::copy_of(&killed.place);
            if case.phase == Phase::Stray {
                place.add_stray();
            }
            if case.phase == Phase::Leftovers {
                for name in ["dead-00099999", "checkpoint-0", "checkpoint-1"] {
                    let path = place.data().join("cores/0").join(name);
                    let file = fs::File::options().create(true).append(true).open(path).expect("a file");
                    file.set_len(LARGE_FILE_BYTES).expect("it grows");
                }
            }
            dies_at_startup(&place, case);
            (place, killed.history.clone())
        }
        Phase::Swap => {
            let interrupted = Case { phase: Phase::Load, step: "after rename deleted".to_owned(), hit: 1 };
            let (place, history) = run(&interrupted, killed, full);
            dies_at_startup(&place, case);
            (place, history)
        }
        Phase::Delete => {
            let place = Place::copy_of(&killed.place);
            let process = place.start();
            let (mut client, batch) = (process.client(), crate::harness::batch(&[&[7; 700_000]]));
            // Without a delay, the segment is never kept for reuse, so its deletion always truncates it.
            assert_eq!(client.create_topic("large", 1, &[("file.delete.delay.ms", "0")]), ErrorCode::None);
            for _ in 0..LARGE_FILE_BYTES.div_ceil(batch.len() as u64) {
                assert_eq!(client.produce("large", 0, -1, &batch).0, ErrorCode::None);
            }
            // Shut down cleanly, so that the whole segment is written to its file.
            process.stop();
            let mut process = place.start_doomed(case).expect("it is not armed yet");
            let mut client = process.client();
            place.arm();
            let request =
                delete_topics::Request { topic_names: vec!["large"], timeout_ms: 1000, ..Default::default() };
            let _ = client.try_call(4, &request);
            dies(&mut process, case);
            (place, killed.history.clone())
        }
        Phase::Backfill => unreachable!("the backlog tests run {case}"),
        Phase::Stop => {
            let place = Place::copy_of(&killed.place);
            let mut process = place.start_doomed(case).expect("it is not armed yet");
            place.arm();
            process.signal(Signal::TERM);
            dies(&mut process, case);
            (place, killed.history.clone())
        }
    }
}

/// Restarts the broker and checks the invariants that must hold after every crash.
fn check(place: &Place, mut history: History, phase: Phase) {
    // After `Shrink`, a broker with two cores moves partitions while it runs, and the test's clients do not retry.
    // Those moves therefore get a run of their own, between the two checks.
    let rebalance = format!("server.rebalance_cores={}", phase != Phase::Shrink);
    let start = || Process::run(place.command(Phase::Start).arg("--set").arg(&rebalance)).expect("a broker");
    let process = start();
    let seen = history.check(&process);
    if phase == Phase::Stray {
        // The stray replica's topic was never deleted, so the broker keeps the topic's empty directory.
        fs::remove_dir(place.assert_stray_is_set_aside()).expect("the stray topic's directory is empty");
    }
    // In the `Full` phase, a metadata snapshot discards the topic deletion records, so files of deleted topics can
    // remain.
    if phase != Phase::Full {
        leaves_no_deleted_topics(place, &process);
    }
    process.kill();
    if phase == Phase::Shrink {
        let process = place.start();
        until("the cores are balanced", || {
            let counts = process.metric_of_cores("ringlog_partitions");
            counts[0] > 0 && counts[0].abs_diff(counts[1]) <= 1
        });
        process.kill();
    }
    let process = start();
    let again = Seen::of(&process);
    assert_eq!(seen.differs(&again), Vec::<String>::new(), "a second start found something else");
    process.stop();
    let mut verify = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let done = verify.args(["log", "verify"]).arg(place.data()).output().expect("the binary runs");
    assert!(done.status.success(), "ringlog log verify: {}", String::from_utf8_lossy(&done.stdout));
}

/// Waits until only existing topics have directories.
fn leaves_no_deleted_topics(place: &Place, process: &Process) {
    let mut client = process.client();
    until("deleted topics leave nothing", || {
        let there = history::topic_ids(&mut client);
        directories(place).iter().all(|dir| there.contains(dir))
    });
}

/// Returns the names of the topic directories.
fn directories(place: &Place) -> Vec<String> {
    let Ok(entries) = fs::read_dir(place.data().join("topics")) else { return Vec::new() };
    entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("our names")).collect()
}

#[test]
fn topic_files_are_removed_after_a_crash_during_deletion() {
    for step in ["after flush metadata", "before rename partition-dir", "before remove topic-dir"] {
        let place = Place::new();
        let case = Case { phase: Phase::Load, step: step.to_owned(), hit: 1 };
        let mut process = place.start_doomed(&case).expect("it is not armed yet");
        let mut client = process.client();
        for topic in ["kept", "gone"] {
            assert_eq!(client.create_topic(topic, 2, &[]), ErrorCode::None);
            for partition in [0, 1] {
                for _ in 0..3 {
                    let batch = crate::harness::batch(&[&[7; 700_000]]);
                    assert_eq!(client.produce(topic, partition, -1, &batch).0, ErrorCode::None);
                }
            }
        }
        until("both are written", || directories(&place).len() == 2);
        // This directory has a valid topic ID as its name, but the metadata has no deletion record for it.
        let unknown = place.data().join("topics/5f0c1d9e-0d8e-4a53-9f41-2f1b6f6b6a10/0");
        fs::create_dir_all(&unknown).expect("a directory");
        fs::write(unknown.join("00000000000000000000.log"), "bytes").expect("a file");
        place.arm();
        let request =
            delete_topics::Request { topic_names: vec!["gone"], timeout_ms: 1000, ..Default::default() };
        client.send(4, &request);
        dies(&mut process, &case);
        assert_eq!(directories(&place).len(), 3, "{step}");

        let process = place.start();
        until("the deleted topic leaves nothing", || directories(&place).len() == 2);
        until("the removal is logged", || process.said().contains("leftover files of deleted topics"));
        assert!(unknown.join("00000000000000000000.log").exists(), "{step}");
        for partition in [0, 1] {
            assert_eq!(process.client().list_offset("kept", partition, -1).offset, 3, "{step}");
        }
        process.stop();
    }
}

#[test]
fn crash_at_any_io_step_loses_and_duplicates_no_acknowledged_records() {
    let begun = Instant::now();
    let killed = Killed::under_load();
    let full: LazyLock<Killed> = LazyLock::new(Killed::with_its_metadata_nearly_full);
    let wanted = std::env::var("ONLY").unwrap_or_default();
    let mut cases = sampled_cases(Sample::from_env());
    cases.retain(|case| {
        case.phase != Phase::Backfill && wanted.split(',').any(|part| case.to_string().contains(part))
    });
    assert!(!cases.is_empty(), "ONLY={wanted} matches no case");
    let (count, left) = (cases.len(), Mutex::new(cases.into_iter()));
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..AT_A_TIME {
            scope.spawn(|| {
                loop {
                    let Some(case) = left.lock().expect("no holder panics").next() else { return };
                    let begun = Instant::now();
                    let done = std::panic::catch_unwind(|| {
                        let (place, history) = run(&case, &killed, &full);
                        check(&place, history, case.phase);
                    });
                    println!("{case}: {:.1} s", begun.elapsed().as_secs_f64());
                    if done.is_err() {
                        failed.lock().expect("no holder panics").push(case.to_string());
                    }
                }
            });
        }
    });
    println!("{count} deaths in {:.0} s", begun.elapsed().as_secs_f64());
    let failed = failed.into_inner().expect("no holder panics");
    assert!(failed.is_empty(), "{} of {count}: {failed:#?}", failed.len());
}

/// An I/O step that is missing from the table would never be crash-tested.
#[test]
fn step_table_covers_every_io_step_of_the_broker() {
    let place = Place::new();
    let trace = place.dir.path().join("trace");
    let traced = |phase| {
        // Only a busy machine would form a backlog here. The `backlog` tests crash at its steps.
        let mut command = place.command(phase);
        command.args(["--set", "journal.backlog_bytes=0"]).env("FAILPOINT_TRACE", &trace);
        Process::run(&mut command).expect("a broker")
    };

    let mut process = traced(Phase::First);
    let mut history = History::begin(&process);
    history.run(process.addr, |acknowledged| killed_after(&mut process, acknowledged, 10 * WARM));
    traced(Phase::Start).stop();
    place.add_stray();
    traced(Phase::Shrink).stop();
    place.assert_stray_is_set_aside();
    let seen: BTreeSet<String> =
        fs::read_to_string(&trace).expect("a trace").lines().map(str::to_owned).collect();
    let unknown: Vec<&String> = seen.iter().filter(|step| !steps::knows(step)).collect();
    assert!(unknown.is_empty(), "{unknown:#?}");
}
