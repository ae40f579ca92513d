//! Regression tests for bugs that the simulator found with disk corruption and interrupted recovery.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{AppendPurpose, Checkpoint, DeleteRecords, RecoveryError, Shard, ShardSettings};
use base::io::{DiskOp, DiskResult};
use base::{Offset, PartitionKey};
use metadata::config::{Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{journals, key, keyed as batch, on_core, produce};
use sim_machine::{PageCorruption, Recovered, SimDisk, World, recover, script as storage};

const MIB: usize = 1 << 20;

/// A journal file size that fills after a few frames.
const JOURNAL_BYTES: u64 = 64 * 1024;

pub(crate) fn durable() -> PartitionKey {
    key(0)
}

fn relaxed() -> PartitionKey {
    key(1)
}

/// Returns one durable and one relaxed partition, with the given cleanup policy.
fn hosted(cleanup: Cleanup) -> [HostedPartition; 2] {
    [(durable(), 1), (relaxed(), 1_000)].map(|(key, flush_messages)| {
        let settings = TopicSettings {
            flush_messages,
            cleanup,
            segment_bytes: 20_000,
            min_cleanable_dirty_ppm: 0,
            ..TopicSettings::default()
        };
        on_core(0, key, &settings)
    })
}

async fn start(world: &World, cleanup: Cleanup) -> Result<Recovered, RecoveryError> {
    recover(&world.disk(8 * MIB), &hosted(cleanup), 1, world.now()).await
}

pub(crate) fn recovered(world: &World) -> Result<Recovered, RecoveryError> {
    world.run(|inner| async move { start(&inner, Cleanup::Delete).await })
}

/// Recovers a shard and starts its background tasks.
async fn open(world: &World, cleanup: Cleanup) -> Shard<SimDisk> {
    let settings = ShardSettings { journal_files: 2, ..journals(JOURNAL_BYTES) };
    storage::open(world, 8 * MIB, &hosted(cleanup), settings).await.0
}

async fn append(world: &World, shard: &Shard<SimDisk>, key: PartitionKey, bytes: usize) {
    produce(world, shard, key, &batch(bytes)).await;
}

/// Returns a machine that lost power after writing `frames` frames for the durable partition.
pub(crate) fn after_frames(seed: u64, frames: usize) -> World {
    let world = World::new(seed);
    world.run(|inner| async move {
        let shard = open(&inner, Cleanup::Delete).await;
        for _ in 0..frames {
            append(&inner, &shard, durable(), 600).await;
        }
    });
    world.crash();
    world
}

/// Returns the file name of the newest valid checkpoint.
fn newest_checkpoint(world: &World) -> String {
    let all = world.files(|name| name.starts_with("cores/0/checkpoint-"));
    let whole =
        all.into_iter().filter_map(|(name, bytes)| Some((Checkpoint::decode(&bytes)?.generation, name)));
    whole.max().expect("a start takes one").1
}

/// Regression test: journal corruption went unreported if recovery crashed after writing its checkpoints but before
/// renaming the corrupt file.
#[test]
fn journal_corruption_is_reported_after_an_interrupted_recovery() {
    let mut cut = 0;
    for step in 1..40 {
        let world = after_frames(step, 3);
        assert!(world.harm("cores/0/journal-00000000", 1, PageCorruption::Bit));
        world
            .set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::Before }));
        let inner = world.clone();
        let first =
            world.run_until_crash_point(async move { start(&inner, Cleanup::Delete).await.map(drop) });
        cut += u64::from(first.is_none());
        world.crash();
        let report = recovered(&world).expect("recovery").report;
        assert!(report.frames_corrupt + report.journals_set_aside > 0, "cut before step {step}: {report:?}");
    }
    assert!(cut > 5, "only {cut} starts were cut");
}

/// Regression test: recovery fell back to the older checkpoint, which needed a journal file that had been reused. An
/// even older file still existed, so the missing frames were treated as corrupt, and recovery overwrote the newer
/// checkpoint.
#[test]
fn recovery_fails_if_the_journal_does_not_reach_the_older_checkpoint() {
    let (mut refused, mut went_on) = (0, 0);
    // The first journal file is reused after about 80 frames.
    for frames in (10..170).step_by(2) {
        for slot in 0..2 {
            let world = after_frames(frames as u64, frames);
            // If the crash interrupted a checkpoint, there is no second one to fall back to.
            let slots = world.files(|name| name.contains("/checkpoint-"));
            let is_torn = slots.iter().any(|(_, bytes)| Checkpoint::decode(bytes).is_none());
            if is_torn || !world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Bit) {
                continue;
            }
            match recovered(&world) {
                Ok(recovered) => {
                    went_on += 1;
                    assert_eq!(recovered.report.frames_corrupt, 0, "{frames} frames, slot {slot}");
                    assert_eq!(recovered.end_of(durable()), Some(Offset(frames as i64)));
                }
                Err(RecoveryError::JournalGap { .. }) => refused += 1,
                Err(error) => panic!("{frames} frames, slot {slot}: {error}"),
            }
        }
    }
    assert!(refused > 0 && went_on > 0, "{refused} starts were refused, {went_on} went on");
}

/// Regression test: a misdirected later frame overwrote an earlier one and passed verification there, so recovery
/// skipped all frames between the two.
#[test]
fn misdirected_frame_loses_only_the_frame_it_overwrites() {
    const FRAMES: usize = 5;
    for seed in 0..60 {
        let world = after_frames(seed, FRAMES);
        assert!(world.harm("cores/0/journal-00000000", 2, PageCorruption::Astray));
        let report = recovered(&world).expect("recovery").report;
        assert_eq!((report.frames_corrupt, report.frames), (1, FRAMES as u64 - 1), "seed {seed}");
    }
}

/// Regression test: after a corrupt frame, a power loss removed one unflushed frame but kept the next. Recovery
/// replayed the surviving frame, and quarantined its partition because of the gap.
#[test]
fn lost_unflushed_frame_after_a_corrupt_one_ends_the_log_normally() {
    for seed in 0..200 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Delete).await;
            shard.update(durable(), TopicSettings { flush_messages: 2, ..TopicSettings::default() });
            produce(&inner, &shard, durable(), &storage::pair(1)).await;
            for _ in 0..4 {
                append(&inner, &shard, relaxed(), 600).await;
            }
        });
        world.crash();
        assert!(world.harm("cores/0/journal-relaxed-00000000", 1, PageCorruption::Bit));
        let report = recovered(&world).expect("recovery").report;
        assert!(!report.partitions_quarantined.contains(&relaxed()), "seed {seed}: {report:?}");
    }
}

/// Writes three records to the relaxed partition and forces a journal file replacement. Then makes one DeleteRecords
/// call with all offsets in `before`, and loses power before a checkpoint covers the failed journal file.
fn after_deletes(seed: u64, before: &[i64]) -> Recovered {
    let world = World::new(seed);
    let shard = world.run(|inner| async move {
        let shard = open(&inner, Cleanup::Delete).await;
        for _ in 0..3 {
            append(&inner, &shard, relaxed(), 600).await;
        }
        shard
    });
    world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
    shard.append(world.now(), durable(), &batch(600)).expect("room");
    while shard.stats().journals_failed == 0 {
        world.pass(Duration::from_micros(50));
    }
    world.faults(|f| f.eio_ppm = 0);
    let (deleting, time) = (shard.clone(), world.clone());
    let want = |before: &i64| DeleteRecords { key: relaxed(), before: Some(Offset(*before)) };
    let wants: Vec<_> = before.iter().map(want).collect();
    world.spawn(async move {
        while deleting.retention().delete_records(&wants).await.iter().any(Result::is_err) {
            time.sleep(Duration::from_millis(1)).await;
        }
    });
    world.set_crash_point(Some(CrashPoint {
        step: world.persist_steps() + 1 + seed % 16,
        side: StepSide::Before,
    }));
    world.pass(Duration::from_millis(60));
    drop(shard);
    world.crash();
    recovered(&world).expect("recovery")
}

/// Regression test: deleted records were lost with a failed journal file, so the log start offset exceeded the log
/// end offset and the partition was quarantined. If the same DeleteRecords request also named a lower offset, the log
/// wrongly resumed at the lower offset.
#[test]
fn relaxed_log_that_ends_below_its_log_start_resumes_at_the_highest_log_start() {
    for before in [&[3][..], &[3, 1]] {
        let mut lost = 0;
        for seed in 0..160 {
            let recovered = after_deletes(seed, before);
            assert_eq!(recovered.report.partitions_quarantined, [], "seed {seed}");
            let bounds = recovered.cores[0].bounds(relaxed()).expect("hosted");
            assert!(bounds.log_start <= bounds.high_watermark, "seed {seed}");
            assert_ne!(bounds.log_start, Offset(1), "seed {seed}: it went back");
            lost += u64::from(recovered.report.frames_unflushed > 0 && bounds.log_start == Offset(3));
        }
        assert!(lost > 0, "the log start outlived its records in no run");
    }
}

/// Regression test: a corrupt frame ended the log below its log start offset, and the deleted records before that
/// frame reappeared.
#[test]
fn deleted_records_stay_deleted_when_a_corrupt_frame_shortens_the_log() {
    let world = World::new(1);
    world.run(|inner| async move {
        let shard = open(&inner, Cleanup::Delete).await;
        for _ in 0..5 {
            append(&inner, &shard, durable(), 600).await;
        }
        let deleted = shard
            .retention()
            .delete_records(&[DeleteRecords { key: durable(), before: Some(Offset(4)) }])
            .await;
        assert_eq!(deleted, [Ok(Offset(4))]);
    });
    world.crash();
    assert!(world.harm("cores/0/journal-00000000", 3, PageCorruption::Bit));
    let recovered = recovered(&world).expect("recovery");
    assert_eq!(recovered.report.partitions_quarantined, [durable()]);
    let bounds = recovered.cores[0].bounds(durable()).expect("hosted");
    assert_eq!((bounds.log_start, bounds.high_watermark), (Offset(2), Offset(2)));
}

/// Writes several segments of records with one key, and starts the cleaner.
async fn compacting(world: &World) -> Shard<SimDisk> {
    let shard = open(world, Cleanup::Compact).await;
    for _ in 0..12 {
        append(world, &shard, durable(), 6_000).await;
    }
    world.run_cleaner(&shard);
    shard
}

/// Reads from every offset up to the high watermark.
async fn read_all(shard: &Shard<SimDisk>) -> Result<(), String> {
    let end = shard.bounds(durable()).map_err(|e| e.to_string())?.high_watermark;
    for from in 0..end.0 {
        let read = shard.read(durable(), Offset(from), MIB, true).await;
        read.map_err(|error| format!("at {from}: {error}"))?;
    }
    Ok(())
}

/// Regression test: the only checkpoint that listed a compacted segment was corrupt, and the older one referred to
/// the replaced files.
#[test]
fn compacted_log_is_recoverable_from_either_checkpoint() {
    for slot in 0..2 {
        let world = World::new(35);
        world.run(|inner| async move {
            let shard = compacting(&inner).await;
            while shard.stats().compactions == 0 {
                // The cleaner may have checked the log before the first segment was closed.
                shard.tick(inner.now());
                inner.sleep(Duration::from_millis(10)).await;
            }
        });
        world.crash();
        assert!(world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Zeros));
        let read = world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Compact).await;
            read_all(&shard).await
        });
        assert_eq!(read, Ok(()), "without checkpoint {slot}");
    }
}

/// Regression test: a slow shutdown interrupted compaction while it was swapping in the compacted segment. Retention
/// then mistook the new files for leftovers and deleted them.
#[test]
fn retention_keeps_the_files_of_an_interrupted_swap() {
    let mut half_way = 0;
    for seed in 0..20 {
        let world = World::new(seed);
        half_way += world.run(|inner| async move {
            let shard = compacting(&inner).await;
            inner.faults(|f| (f.eio_ppm, f.eio_ops) = (300_000, vec![DiskOp::Rename]));
            inner.sleep(Duration::from_secs(1)).await;
            inner.faults(|f| f.eio_ppm = 0);
            // The shutdown has to wait for this append.
            shard.append(inner.now(), durable(), &batch(600)).expect("room");
            let (closing, time) = (shard.clone(), inner.clone());
            inner.spawn(async move { drop(closing.close(time.now()).await) });
            inner.sleep(Duration::from_micros(10)).await;
            shard.retention().apply_retention(inner.now()).await;
            u32::from(shard.stats().compactions == 0)
        });
        world.kill();
        let read = world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Compact).await;
            read_all(&shard).await
        });
        assert_eq!(read, Ok(()), "seed {seed}");
    }
    assert!(half_way > 0);
}

/// Regression test: a read without the index started at the beginning of its segment, and hit corruption far below
/// the requested offset. The verifier used the index, started after the corruption and found none, so the read of an
/// intact record failed.
#[cfg(debug_assertions)]
#[test]
fn read_without_the_index_skips_corruption_at_lower_offsets() {
    let world = World::new(437);
    world.run(|inner| async move {
        let shard = open(&inner, Cleanup::Delete).await;
        for _ in 0..3 {
            append(&inner, &shard, durable(), 5_000).await;
        }
        drop(shard.close(inner.now()).await);
    });
    world.crash();
    assert!(world.harm(&format!("topics/{}/0/{:020}.log", durable().topic, 0), 0, PageCorruption::Zeros));
    let read = world.run(|inner| async move {
        let shard = open(&inner, Cleanup::Delete).await;
        let mut first = true;
        let once = move |site| site == base::Site::NoHint && std::mem::take(&mut first);
        base::decide(Some(Box::new(once)));
        let read = shard.read(durable(), Offset(2), MIB, true).await.map(|fetched| fetched.bytes > 5_000);
        base::decide(None);
        read.map_err(|error| error.to_string())
    });
    assert_eq!(read, Ok(true));
}

/// Regression test: the header of a replacement journal file invalidated frames in the failed file. Recovery set the
/// replacement aside because of an unreadable block, and the next recovery replayed the invalidated frames.
#[test]
fn frames_invalidated_by_a_set_aside_journal_file_stay_invalid() {
    let mut kept = 0;
    for seed in 0..600 {
        let world = World::new(seed);
        let shard = world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Delete).await;
            append(&inner, &shard, durable(), 600).await;
            shard
        });
        world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        for _ in 0..3 {
            let _ = shard.append(world.now(), durable(), &batch(600));
            world.pass(Duration::from_micros(20));
        }
        while shard.stats().journals_failed == 0 {
            world.pass(Duration::from_micros(50));
        }
        world.faults(|f| f.eio_ppm = 0);
        world.set_crash_point(Some(CrashPoint {
            step: world.persist_steps() + 1 + seed % 12,
            side: StepSide::After,
        }));
        world.pass(Duration::from_millis(60));
        drop(shard);
        world.kill();
        let files = world.files(|name| name.contains("/journal-"));
        if files.len() < 2 {
            continue;
        }
        world.faults(|f| (f.eio_ppm, f.eio_ops) = (150_000, vec![DiskOp::Read]));
        let Some(first) = (0..20).find_map(|_| recovered(&world).ok()) else { continue };
        world.faults(|f| f.eio_ppm = 0);
        kept += u64::from(first.report.unreadable_skipped > 0);
        world.crash();
        let second = recovered(&world).expect("recovery");
        assert_eq!(second.end_of(durable()), first.end_of(durable()), "seed {seed}");
    }
    assert!(kept > 0, "no start kept a file aside");
}

/// A fault that prevents all further segment writes.
#[derive(Clone, Copy, Debug)]
enum Ends {
    /// The disk is full.
    Full,
    /// The given operation fails with EIO.
    Fails(DiskOp),
}

impl Ends {
    fn begin(self, world: &World) {
        let used = world.used();
        world.faults(|f| match self {
            Ends::Full => f.capacity = Some(used),
            Ends::Fails(op) => (f.eio_ppm, f.eio_ops) = (1_000_000, vec![op]),
        });
    }
}

/// Shuts the shard down and returns the result, or `None` if that takes longer than `time`.
fn close_within(world: &World, shard: &Shard<SimDisk>, time: Duration) -> Option<DiskResult<()>> {
    let (closing, now, done) = (shard.clone(), world.now(), Rc::new(Cell::new(None)));
    let closed = done.clone();
    world.spawn(async move { closed.set(Some(closing.close(now).await)) });
    world.pass(time);
    done.take()
}

/// Regression test: a checkpoint was due but failed because a partition was unwritable. During shutdown, it was
/// retried in a busy loop that starved the other tasks on the core.
#[test]
fn shutdown_terminates_if_a_partition_is_unwritable() {
    for ends in [Ends::Fails(DiskOp::Open), Ends::Fails(DiskOp::MakeDir)] {
        let world = World::new(778);
        let shard = world.run(|inner| async move { open(&inner, Cleanup::Delete).await });
        world.run_clock(&shard, Duration::from_millis(50));
        ends.begin(&world);
        let mut acknowledged = 0;
        while let Ok(appended) = shard.append(world.now(), durable(), &batch(6_000)) {
            world.pass(Duration::from_millis(200));
            assert!(shard.durable().covers(appended.ticket), "{ends:?}: there is room in the journal");
            acknowledged += 1;
        }
        // The shutdown has to wait for this append.
        shard.append(world.now(), relaxed(), &batch(600)).expect("room");
        let closed = close_within(&world, &shard, Duration::from_secs(15));
        assert!(matches!(closed, Some(Err(_))), "{ends:?}: {closed:?}");
        drop(shard);
        world.crash();
        world.faults(|f| f.eio_ppm = 0);
        let recovered = recovered(&world).expect("recovery");
        assert_eq!(recovered.end_of(durable()), Some(Offset(acknowledged)), "{ends:?}");
    }
}

/// Regression test: the journal was full, and no checkpoint could free it because segments were unwritable. The
/// shutdown waited indefinitely for its last frame.
#[test]
fn shutdown_terminates_with_a_full_journal_and_unwritable_segments() {
    for ends in [Ends::Full, Ends::Fails(DiskOp::Open), Ends::Fails(DiskOp::MakeDir)] {
        let world = World::new(1634);
        let shard = world.run(|inner| async move { open(&inner, Cleanup::Delete).await });
        world.run_clock(&shard, Duration::from_millis(50));
        ends.begin(&world);
        // A partition rejects appends after a failed segment write, so use a new partition for each append. Use
        // `AppendPurpose::Commit`, because ordinary produce appends would be rejected sooner.
        let [some, _] = hosted(Cleanup::Delete);
        let numbered = |index| HostedPartition { key: PartitionKey { index, ..durable() }, ..some.clone() };
        let mut acknowledged = Vec::new();
        for index in 2.. {
            shard.create(numbered(index));
            let appended = shard
                .appender()
                .append_for(AppendPurpose::Commit, world.now(), numbered(index).key, &batch(6_000))
                .expect("room");
            world.pass(Duration::from_millis(200));
            if !shard.durable().covers(appended.ticket) {
                break;
            }
            acknowledged.push(numbered(index));
        }
        assert!(acknowledged.len() > 5, "{ends:?}: {} frames fill the journal", acknowledged.len());
        let closed = close_within(&world, &shard, Duration::from_secs(15));
        assert!(matches!(closed, Some(Err(_))), "{ends:?}: {closed:?}");
        drop(shard);
        world.crash();
        world.faults(|f| (f.capacity, f.eio_ppm) = (None, 0));
        let keys: Vec<PartitionKey> = acknowledged.iter().map(|p| p.key).collect();
        let inner = world.clone();
        let recovered = world
            .run_until(async move { recover(&inner.disk(8 * MIB), &acknowledged, 1, inner.now()).await })
            .expect("recovery");
        for key in keys {
            assert_eq!(recovered.end_of(key), Some(Offset(1)), "{ends:?}: {key}");
        }
    }
}

/// The last frame is too large for the existing journal files, and a larger file cannot be allocated.
#[test]
fn shutdown_terminates_if_no_journal_file_can_hold_the_last_frame() {
    for ends in [Ends::Full, Ends::Fails(DiskOp::Allocate)] {
        let world = World::new(1634);
        let shard = world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Delete).await;
            append(&inner, &shard, durable(), 600).await;
            shard
        });
        world.run_clock(&shard, Duration::from_millis(50));
        ends.begin(&world);
        for _ in 0..5 {
            shard.append(world.now(), durable(), &batch(15_000)).expect("room");
        }
        let closed = close_within(&world, &shard, Duration::from_secs(15));
        assert!(matches!(closed, Some(Err(_))), "{ends:?}: {closed:?}");
        drop(shard);
        world.crash();
        world.faults(|f| (f.capacity, f.eio_ppm) = (None, 0));
        assert!(recovered(&world).expect("recovery").end_of(durable()) >= Some(Offset(1)), "{ends:?}");
    }
}

/// Regression test: with all writes failing, the shutdown still reported success.
#[test]
fn shutdown_that_abandons_the_last_frame_returns_an_error() {
    let world = World::new(1634);
    let shard = world.run(|inner| async move { open(&inner, Cleanup::Delete).await });
    world.run_clock(&shard, Duration::from_millis(50));
    Ends::Fails(DiskOp::Write).begin(&world);
    shard.append(world.now(), durable(), &batch(600)).expect("room");
    let closed = close_within(&world, &shard, Duration::from_secs(15));
    assert!(matches!(closed, Some(Err(_))), "{closed:?}");
}

/// Regression test: after a kill, recovery replayed an unflushed frame from the page cache and served its records. A
/// power loss then removed the frame, and the checkpoint that recovery had written was corrupted, so the records were
/// silently lost.
#[test]
fn recovery_makes_replayed_frames_durable_in_the_journal() {
    let (mut slow, mut held) = (0, 0);
    for seed in 0..40 {
        let world = after_frames(seed, 3);
        world.run(|inner| async move {
            let shard = open(&inner, Cleanup::Delete).await;
            append(&inner, &shard, durable(), 600).await;
            shard.append(inner.now(), durable(), &batch(600)).expect("room");
            inner.sleep(Duration::from_micros(100)).await;
        });
        world.kill();
        let first = recovered(&world).expect("recovery");
        let end = first.end_of(durable());
        slow += u64::from(end == Some(Offset(5)));
        world.crash();
        assert!(world.harm(&newest_checkpoint(&world), 0, PageCorruption::Bit));
        match recovered(&world) {
            Ok(second) => {
                held += 1;
                assert_eq!(second.end_of(durable()), end, "seed {seed}");
            }
            Err(RecoveryError::JournalGap { .. }) => {}
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(slow > 0 && held > 0, "{slow} last frames were read, {held} starts went on");
}

/// Regression test: recovery set a corrupt journal file aside, and the newer checkpoint then became unreadable. The
/// older checkpoint still depended on that journal file, so the file's records were silently lost.
#[test]
fn setting_a_journal_file_aside_updates_both_checkpoints() {
    for seed in 0..20 {
        let world = after_frames(seed, 4);
        assert!(world.harm("cores/0/journal-00000000", 3, PageCorruption::Bit));
        let first = recovered(&world).expect("recovery");
        assert_eq!(first.report.frames_corrupt, 1, "seed {seed}");
        world.crash();
        assert!(world.harm(&newest_checkpoint(&world), 0, PageCorruption::Bit));
        let second = recovered(&world).expect("recovery");
        assert!(second.report.journals_set_aside > 0, "seed {seed}");
        assert_eq!(second.end_of(durable()), first.end_of(durable()), "seed {seed}");
    }
}
