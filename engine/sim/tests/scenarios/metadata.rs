//! Tests a standalone node's metadata log with I/O errors, torn writes and lost writes. Every acknowledged change
//! must survive, and no change may appear that was never made.

use std::cell::Cell;
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskError, DiskOp, FileName};
use base::{NodeId, TopicId};
use cluster::quorum::Voter;
use metadata::{
    AppendError, ApplyError, ConfigResource, Image, LOG_BYTES_MAX, MetadataRecord, OpenError, Position,
    ReplicaKey,
};
use sim_machine::contract::POOL_BYTES;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::{PageCorruption, SilentFault, SimDisk, World};

type Log = Voter<SimDisk>;

const ALONE: ReplicaKey = ReplicaKey { node: NodeId(1), directory: uuid::Uuid::from_u128(7) };

/// Opens a standalone node's metadata log, and returns it with its current image.
pub(crate) async fn open(disk: SimDisk) -> Result<(Log, Image), OpenError> {
    let voter = Voter::open(disk, ALONE, &[ALONE]).await?;
    let image = voter.image().clone();
    Ok((voter, image))
}

/// A simulated machine with an open metadata log.
struct Machine {
    world: World,
    disk: SimDisk,
    log: Option<Log>,
}

impl Machine {
    fn new() -> Machine {
        let world = World::new(1);
        let mut machine = Machine { disk: world.disk(POOL_BYTES), world, log: None };
        assert_eq!(machine.open().expect("an empty disk"), Image::default());
        machine
    }

    /// Reopens the log and returns its image.
    fn open(&mut self) -> Result<Image, OpenError> {
        let (log, image) = self.world.run_until(open(self.disk.clone()))?;
        self.log = Some(log);
        Ok(image)
    }

    fn with<T: 'static>(&mut self, job: impl AsyncFnOnce(&mut Log) -> T + 'static) -> T {
        let mut log = self.log.take().expect("it is open");
        let (log, done) = self.world.run_until(async move {
            let done = job(&mut log).await;
            (log, done)
        });
        self.log = Some(log);
        done
    }

    fn append(&mut self, records: &[MetadataRecord]) -> Result<Image, AppendError> {
        let records = records.to_vec();
        self.with(async move |log: &mut Log| log.append(&records).await)
    }

    fn snapshot(&mut self) -> Result<(), DiskError> {
        self.with(async |log: &mut Log| log.snapshot().await)
    }

    fn files(&self) -> Vec<String> {
        let disk = self.disk.clone();
        let listed = self.world.run_until(async move { disk.list(&FileName::new("meta")).await });
        listed.expect("a directory").into_iter().map(|entry| entry.name.to_string()).collect()
    }

    /// Zeroes one block of a file.
    fn lose(&self, name: &str, block: usize) {
        assert!(self.world.harm(name, block, PageCorruption::Zeros), "{name} has no block {block}");
    }

    /// Makes these operations fail from now on. An empty list makes all operations fail.
    fn fail(&self, ops: &[DiskOp]) {
        self.world.faults(|faults| (faults.eio_ops, faults.eio_ppm) = (ops.to_vec(), 1_000_000));
    }

    fn mend(&self) {
        self.world.faults(|faults| faults.eio_ppm = 0);
    }

    fn crash(&mut self) {
        self.mend();
        self.log = None;
        self.world.crash();
        self.disk = self.world.disk(POOL_BYTES);
    }
}

fn id(n: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(n))
}

fn created(topic: u128, name: &str) -> MetadataRecord {
    MetadataRecord::TopicCreated { id: id(topic), name: name.into() }
}

fn set(value: String) -> MetadataRecord {
    MetadataRecord::ConfigSet { resource: ConfigResource::AllBrokers, name: "n".into(), value }
}

/// Returns a test's `n`th change, which sets a config value. Every fifth value is larger than a block.
fn change(n: u64) -> MetadataRecord {
    let padding = if n % 5 == 4 { " ".repeat(2 * BLOCK) } else { String::new() };
    set(format!("{n}{padding}"))
}

/// Returns the number of the last change applied to `image`, or 0 if there is none.
fn ends_with(image: &Image) -> u64 {
    let value = image.configs(ConfigResource::AllBrokers).and_then(|configs| configs.get("n"));
    value.map_or(0, |v| v.trim_end().parse().expect("a number"))
}

#[test]
fn appended_records_survive_reopening() {
    let mut machine = Machine::new();
    let image = machine.append(&[created(1, "one"), change(1)]).unwrap();
    assert_eq!(image.position(), Position { index: 2, term: 1 }, "behind the leader's first entry");
    assert_eq!(machine.append(&[]).unwrap(), image);
    let image = machine.append(&[created(9, "nine")]).unwrap();
    assert_eq!(image.position().index, 3);
    assert_eq!(machine.open().unwrap(), image);
    machine.snapshot().unwrap();
    let image = machine.append(&[created(10, "ten")]).unwrap();
    assert_eq!(machine.open().unwrap(), image);
    assert_eq!(machine.files(), ["meta/log-00000000000000000004", "meta/snapshot"]);
}

#[test]
fn topics_count_as_deleted_only_if_their_deletion_record_was_replayed() {
    let mut machine = Machine::new();
    let deleted = |machine: &mut Machine| {
        machine.open().unwrap();
        machine.with(async |log: &mut Log| log.take_deleted())
    };
    machine.append(&[created(1, "kept"), created(2, "gone")]).unwrap();
    machine.append(&[MetadataRecord::TopicDeleted { id: id(2) }]).unwrap();
    assert_eq!(deleted(&mut machine), [id(2)]);
    machine.append(&[created(3, "late")]).unwrap();
    assert_eq!(deleted(&mut machine), [id(2)], "until a snapshot ends the file");
    machine.snapshot().unwrap();
    assert_eq!(deleted(&mut machine), []);
    // A topic whose creation record was lost is unknown, but must not be reported as deleted.
    machine.append(&[created(4, "lost")]).unwrap();
    machine.lose("meta/log-00000000000000000006", 0);
    assert!(machine.open().unwrap().topic("lost").is_none());
    assert_eq!(deleted(&mut machine), []);
}

#[test]
fn invalid_change_writes_nothing() {
    let mut machine = Machine::new();
    let before = machine.append(&[created(1, "a")]).unwrap();
    let error = machine.append(&[created(2, "b"), created(3, "a")]).unwrap_err();
    assert!(matches!(error, AppendError::Unfit(ApplyError::TopicExists { .. })));
    assert_eq!(machine.open().unwrap(), before);
}

#[test]
fn change_is_written_even_if_the_buffer_pool_is_exhausted() {
    let mut machine = Machine::new();
    let mut held: Vec<_> = std::iter::from_fn(|| machine.disk.take(BLOCK)).collect();
    assert_eq!(ends_with(&machine.append(&[change(1)]).unwrap()), 1);
    // Free a few blocks, but not enough contiguous memory for the change.
    held.truncate(held.len() - 3);
    let image = machine.append(&[change(4)]).unwrap();
    assert_eq!((ends_with(&image), image.position().index), (4, 3));
    drop(held);
    assert_eq!(machine.open().unwrap(), image);
}

#[test]
fn change_larger_than_a_frame_is_rejected() {
    let mut machine = Machine::new();
    let records: Vec<_> = (0..80).map(|_| set("x".repeat(60_000))).collect();
    assert!(matches!(machine.append(&records), Err(AppendError::TooLarge { .. })));
    assert_eq!(ends_with(&machine.append(&[change(1)]).unwrap()), 1);
}

#[test]
fn snapshots_bound_the_log_size() {
    let mut machine = Machine::new();
    let appends = 3 * LOG_BYTES_MAX / BLOCK as u64;
    for n in 1..=appends {
        machine.append(&[set(n.to_string())]).unwrap();
    }
    assert_eq!(machine.files().len(), 2, "{:?}", machine.files());
    let image = machine.open().unwrap();
    assert_eq!((ends_with(&image), image.position().index), (appends, 1 + appends));
}

#[test]
fn log_accepts_changes_up_to_a_limit_while_snapshots_fail() {
    let mut machine = Machine::new();
    machine.fail(&[DiskOp::Replace]);
    let bound = 4 * LOG_BYTES_MAX / BLOCK as u64;
    for n in 1..=bound {
        machine.append(&[set(n.to_string())]).unwrap();
    }
    let failed = async |log: &mut Log| log.snapshot_error().is_some();
    assert!(machine.with(failed));
    assert!(matches!(machine.append(&[change(7)]), Err(AppendError::Disk(_))));
    assert_eq!(ends_with(&machine.open().unwrap()), bound);

    machine.mend();
    assert_eq!(ends_with(&machine.append(&[change(7)]).unwrap()), 7);
    assert!(!machine.with(failed));
}

#[test]
fn failed_change_is_discarded_once_a_later_change_succeeds() {
    // Fail either the write or the flush, and also the log's first attempts to recover.
    for ops in [&[][..], &[DiskOp::Flush, DiskOp::Replace, DiskOp::Open]] {
        let mut machine = Machine::new();
        machine.append(&[change(1)]).unwrap();
        machine.fail(ops);
        for _ in 0..3 {
            let failed = machine.append(&[created(2, "failed")]);
            assert!(matches!(failed, Err(AppendError::Disk(_))), "{failed:?}");
        }
        machine.mend();
        for n in 3..6 {
            let image = machine.append(&[change(n)]).unwrap();
            assert!(image.topic("failed").is_none());
        }
        machine.crash();
        let image = machine.open().unwrap();
        assert_eq!((ends_with(&image), image.topic("failed")), (5, None));
        machine.append(&[change(6)]).unwrap();
        assert_eq!(ends_with(&machine.open().unwrap()), 6);
    }
}

/// After the crash, the metadata snapshot has the log index of the failed change, but the old log file is still in
/// place.
#[test]
fn crash_between_snapshot_and_new_log_after_a_failed_change_is_recoverable() {
    for failing in [DiskOp::Write, DiskOp::Flush] {
        let mut machine = Machine::new();
        machine.append(&[change(1)]).unwrap();
        machine.fail(&[failing]);
        machine.append(&[change(2)]).unwrap_err();
        machine.fail(&[DiskOp::Open]);
        machine.append(&[change(2)]).unwrap_err();
        assert!(machine.files().contains(&"meta/snapshot".to_owned()));
        machine.crash();
        assert_eq!(ends_with(&machine.open().unwrap()), 1);
        machine.append(&[change(3)]).unwrap();
        machine.append(&[change(5)]).unwrap();
        assert_eq!(ends_with(&machine.open().unwrap()), 5);
    }
}

#[test]
fn log_file_created_just_before_a_kill_survives_a_later_power_loss() {
    for step in 1..16 {
        let world = World::new(step);
        let disk = || world.disk(POOL_BYTES);
        let change_to = |n| {
            let disk = disk();
            world.run_until(async move {
                let (mut log, _) = open(disk).await.expect("a disk that works");
                log.append(&[change(n)]).await.expect("a disk that works");
            });
        };
        change_to(1);
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));
        let stopped = disk();
        world.run_until_crash_point(async move {
            let Ok((mut log, _)) = open(stopped).await else { return };
            let _ = log.snapshot().await;
        });
        world.set_crash_point(None);
        world.kill();
        change_to(2);
        world.crash();
        let (_, image) = world.run_until(open(disk())).expect("a disk that works");
        assert_eq!(ends_with(&image), 2, "killed at step {step}");
    }
}

#[test]
fn corruption_before_an_acknowledged_change_fails_the_open() {
    let mut machine = Machine::new();
    for n in 1..4 {
        machine.append(&[change(n)]).unwrap();
    }
    machine.snapshot().unwrap();
    for n in 5..8 {
        machine.append(&[change(n)]).unwrap();
    }
    machine.lose("meta/log-00000000000000000005", 1);
    let refused = machine.open().unwrap_err();
    let (first, second) = (BLOCK as u64, 2 * BLOCK as u64);
    assert!(
        matches!(refused, OpenError::Damaged { at, intact_at, .. } if (at, intact_at) == (first, second))
    );
    machine.lose("meta/snapshot", 0);
    assert!(matches!(machine.open(), Err(OpenError::Storage { .. })));
}

#[test]
fn log_with_a_missing_snapshot_fails_to_open() {
    let mut machine = Machine::new();
    machine.append(&[change(1)]).unwrap();
    machine.snapshot().unwrap();
    machine.append(&[change(2)]).unwrap();
    let disk = machine.disk.clone();
    machine.world.run_until(async move { disk.remove(&FileName::new("meta/snapshot")).await }).unwrap();
    assert!(matches!(machine.open(), Err(OpenError::Gap { expected: 1, got: 3, .. })));
}

/// Repeatedly appends and snapshots until a power loss or I/O error, and then reopens the log. The log must hold
/// every acknowledged change, plus at most the one change that was in flight. Returns the number of the last change.
fn lives(seed: u64, lying: bool) -> Result<u64, String> {
    let world = World::new(seed);
    let (acknowledged, tried) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    for life in 0..6 {
        let step = world.persist_steps() + 1 + world.random(|r| r.index(40)) as u64;
        let side = if life % 2 == 0 { StepSide::Before } else { StepSide::After };
        world.set_crash_point(Some(CrashPoint { step, side }));
        world.faults(|faults| {
            (faults.lie, faults.eio_ppm) =
                (lying.then_some(SilentFault::Flush), if life % 3 == 0 { 50_000 } else { 0 });
        });
        let (w, told, sent) = (world.clone(), acknowledged.clone(), tried.clone());
        world.run_until_crash_point(async move {
            let Ok((mut log, image)) = open(w.disk(POOL_BYTES)).await else { return };
            let found = ends_with(&image);
            // A recovered change must survive later crashes too.
            told.set(found.max(told.get()));
            for n in found + 1.. {
                if w.random(|r| r.index(4)) == 0 {
                    // If the snapshot fails, appends continue in the old log file.
                    let _ = log.snapshot().await;
                }
                sent.set(n);
                match log.append(&[change(n)]).await {
                    Ok(_) => told.set(n),
                    Err(_) if w.random(|r| r.index(2)) == 0 => return,
                    // The next successful change discards the failed one.
                    Err(_) => {}
                }
            }
        });
        world.faults(|faults| faults.eio_ppm = 0);
        world.crash();
        let opened = world.run_until(open(world.disk(POOL_BYTES)));
        let (_, image) = opened.map_err(|error| format!("seed {seed}: {error}"))?;
        let (found, least) = (ends_with(&image), acknowledged.get());
        if found < least || found > least.max(tried.get()) {
            return Err(format!("seed {seed}: {least} acknowledged, {found} found"));
        }
        acknowledged.set(found);
    }
    Ok(acknowledged.get())
}

#[test]
fn acknowledged_changes_survive_any_crash() {
    let changes: u64 = (0..500).map(|seed| lives(seed, false).unwrap()).sum();
    assert!(changes > 5_000, "only {changes} changes: the crashes came too early to mean anything");
}

#[test]
fn skipped_flush_is_detected() {
    assert!((0..50).any(|seed| lives(seed, true).is_err()));
}
