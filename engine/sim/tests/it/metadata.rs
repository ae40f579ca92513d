//! The metadata of a node that is alone, on a disk that fails, tears and forgets: every acknowledged change is kept and none invented.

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

/// Opens the log of a node that is alone; what it holds.
pub(crate) async fn open(disk: SimDisk) -> Result<(Log, Image), OpenError> {
    let voter = Voter::open(disk, ALONE, &[ALONE]).await?;
    let image = voter.image().clone();
    Ok((voter, image))
}

/// A machine with the log open.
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

    /// Opens the log anew.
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

    /// The disk has lost a block.
    fn lose(&self, name: &str, block: usize) {
        assert!(self.world.harm(name, block, PageCorruption::Zeros), "{name} has no block {block}");
    }

    /// These operations fail from now on, all if none is named.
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

/// The `n`th change of a test: a setting whose value grows past a block now and then.
fn change(n: u64) -> MetadataRecord {
    let padding = if n % 5 == 4 { " ".repeat(2 * BLOCK) } else { String::new() };
    set(format!("{n}{padding}"))
}

/// Which change an image ends with, 0 for none.
fn ends_with(image: &Image) -> u64 {
    let value = image.configs(ConfigResource::AllBrokers).and_then(|configs| configs.get("n"));
    value.map_or(0, |v| v.trim_end().parse().expect("a number"))
}

#[test]
fn what_was_appended_is_there_after_opening_again() {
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
fn deleted_topics_are_those_whose_deletion_was_read_and_no_others() {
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
    // A log whose end is gone knows nothing of the topics that it made: nobody deleted them.
    machine.append(&[created(4, "lost")]).unwrap();
    machine.lose("meta/log-00000000000000000006", 0);
    assert!(machine.open().unwrap().topic("lost").is_none());
    assert_eq!(deleted(&mut machine), []);
}

#[test]
fn a_change_that_does_not_fit_writes_nothing() {
    let mut machine = Machine::new();
    let before = machine.append(&[created(1, "a")]).unwrap();
    let error = machine.append(&[created(2, "b"), created(3, "a")]).unwrap_err();
    assert!(matches!(error, AppendError::Unfit(ApplyError::TopicExists { .. })));
    assert_eq!(machine.open().unwrap(), before);
}

#[test]
fn a_change_is_written_also_where_producers_have_all_of_the_memory() {
    let mut machine = Machine::new();
    let mut held: Vec<_> = std::iter::from_fn(|| machine.disk.take(BLOCK)).collect();
    assert_eq!(ends_with(&machine.append(&[change(1)]).unwrap()), 1);
    // Some is left, and never in one piece.
    held.truncate(held.len() - 3);
    let image = machine.append(&[change(4)]).unwrap();
    assert_eq!((ends_with(&image), image.position().index), (4, 3));
    drop(held);
    assert_eq!(machine.open().unwrap(), image);
}

#[test]
fn more_than_a_frame_at_once_is_refused() {
    let mut machine = Machine::new();
    let records: Vec<_> = (0..80).map(|_| set("x".repeat(60_000))).collect();
    assert!(matches!(machine.append(&records), Err(AppendError::TooLarge { .. })));
    assert_eq!(ends_with(&machine.append(&[change(1)]).unwrap()), 1);
}

#[test]
fn the_log_stays_bounded_by_snapshots() {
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
fn a_disk_that_takes_no_snapshot_still_takes_changes_up_to_a_bound() {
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
fn a_change_whose_write_failed_is_void_once_the_next_one_is_made() {
    // The write fails, or the flush, and for a while all that is tried to go on.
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

/// The snapshot stands at the position of the void change, and the log that goes on is the old one.
#[test]
fn a_crash_between_the_snapshot_and_the_log_that_pass_over_a_failed_change_stops_no_start() {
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
fn a_log_file_that_a_killed_process_had_just_made_outlives_a_power_cut() {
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
        world.cut_at(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));
        let stopped = disk();
        world.run_until_cut(async move {
            let Ok((mut log, _)) = open(stopped).await else { return };
            let _ = log.snapshot().await;
        });
        world.cut_at(None);
        world.kill();
        change_to(2);
        world.crash();
        let (_, image) = world.run_until(open(disk())).expect("a disk that works");
        assert_eq!(ends_with(&image), 2, "killed at step {step}");
    }
}

#[test]
fn damage_below_an_acknowledged_change_is_refused_not_guessed() {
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
fn a_log_whose_snapshot_is_gone_is_refused() {
    let mut machine = Machine::new();
    machine.append(&[change(1)]).unwrap();
    machine.snapshot().unwrap();
    machine.append(&[change(2)]).unwrap();
    let disk = machine.disk.clone();
    machine.world.run_until(async move { disk.remove(&FileName::new("meta/snapshot")).await }).unwrap();
    assert!(matches!(machine.open(), Err(OpenError::Gap { expected: 1, got: 3, .. })));
}

/// Appends and snapshots until the power goes or the disk fails, and opens again, several times over. What was
/// acknowledged must be there, and of what was not, at most the change in flight. Gives the last change.
fn lives(seed: u64, lying: bool) -> Result<u64, String> {
    let world = World::new(seed);
    let (acknowledged, tried) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    for life in 0..6 {
        let step = world.persist_steps() + 1 + world.random(|r| r.index(40)) as u64;
        let side = if life % 2 == 0 { StepSide::Before } else { StepSide::After };
        world.cut_at(Some(CrashPoint { step, side }));
        world.faults(|faults| {
            (faults.lie, faults.eio_ppm) =
                (lying.then_some(SilentFault::Flush), if life % 3 == 0 { 50_000 } else { 0 });
        });
        let (w, told, sent) = (world.clone(), acknowledged.clone(), tried.clone());
        world.run_until_cut(async move {
            let Ok((mut log, image)) = open(w.disk(POOL_BYTES)).await else { return };
            let found = ends_with(&image);
            // Once shown to be there, it must stay.
            told.set(found.max(told.get()));
            for n in found + 1.. {
                if w.random(|r| r.index(4)) == 0 {
                    // The old file goes on where it fails.
                    let _ = log.snapshot().await;
                }
                sent.set(n);
                match log.append(&[change(n)]).await {
                    Ok(_) => told.set(n),
                    Err(_) if w.random(|r| r.index(2)) == 0 => return,
                    // It is void once the next one is made.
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
fn no_acknowledged_change_is_lost_in_any_crash() {
    let changes: u64 = (0..500).map(|seed| lives(seed, false).unwrap()).sum();
    assert!(changes > 5_000, "only {changes} changes: the crashes came too early to mean anything");
}

#[test]
fn a_flush_that_does_nothing_is_caught() {
    assert!((0..50).any(|seed| lives(seed, true).is_err()));
}
