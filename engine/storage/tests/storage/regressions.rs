//! Regression tests for storage bugs that the simulator found. They are scripted, because the meaning of a seed
//! changes with the code. See `docs/internals/testing.md`.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{DeleteRecords, RecoveryError, ScrubLimits, Shard, ShardSettings};
use base::io::{BLOCK, Disk, DiskOp, FileName, Open};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{CoreId, LeaderEpoch, Offset, PartitionKey};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::key;
use sim_machine::{PageCorruption, Recovered, SimDisk, World, recover, script as storage};

const MIB: usize = 1 << 20;
const HOUR_MS: u64 = 3_600_000;

/// Recovers a shard with the given segment size, and starts its background tasks.
async fn open(world: &World, segment_bytes: u32) -> Shard<SimDisk> {
    open_on(world, segment_bytes, CoreId(0)).await
}

async fn append(world: &World, shard: &Shard<SimDisk>, bytes: usize) {
    let batch = batch(world.now().wall.0, bytes);
    storage::produce(world, shard, key(0), &batch).await;
}

/// Runs recovery for a broker with `core + 1` cores, with the partition assigned to `core`.
async fn recovered_on(world: &World, segment_bytes: u32, core: CoreId) -> Result<Recovered, RecoveryError> {
    let settings = TopicSettings { segment_bytes, retention_ms: Some(HOUR_MS), ..TopicSettings::default() };
    let hosted = HostedPartition {
        topic_name: "test".to_owned(),
        key: key(0),
        core,
        leader_epoch: LeaderEpoch(0),
        settings,
    };
    recover(&world.disk(8 * MIB), &[hosted], core.0 + 1, world.now()).await
}

/// Like `open`, but for a broker with `core + 1` cores, with the partition assigned to `core`.
async fn open_on(world: &World, segment_bytes: u32, core: CoreId) -> Shard<SimDisk> {
    let mut recovered = recovered_on(world, segment_bytes, core).await.expect("recovery");
    assert_eq!(recovered.report.frames_corrupt, 0, "a failed write is no damage");
    let bytes = MIB as u64;
    let settings =
        ShardSettings { journal_bytes: bytes, journal_bytes_first: bytes, ..ShardSettings::default() };
    let shard = recovered.cores.remove(usize::from(core.0)).open(settings, world.now()).await.expect("open");
    world.run_shard(&shard);
    shard
}

fn batch(time: i64, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(time, None, Some(&vec![5; bytes]), &[]);
    builder.finish()
}

/// The clock went back after the first record, which is then deleted. The first segment's maximum timestamp belongs
/// to the deleted record, so the lookup must continue in the next segment.
#[test]
fn timestamp_lookup_skips_a_segment_whose_only_match_was_deleted() {
    const TIMES: [i64; 6] = [9_000, 1_000, 1_000, 1_000, 5_000, 5_000];
    let world = World::new(4);
    let found = world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        for time in TIMES {
            storage::produce(&inner, &shard, key(0), &batch(time, 6_000)).await;
        }
        let want = DeleteRecords { key: key(0), before: Some(Offset(1)) };
        shard.retention().delete_records(&[want]).await.pop().expect("one answer").expect("deleted");
        shard.close(inner.now()).await.expect("closed");
        let shard = open(&inner, 20_000).await;
        shard.reader().offset_for_time(key(0), 4_000).await.expect("read")
    });
    assert_eq!(found.map(|found| found.offset), Some(Offset(4)));
}

/// Regression test: one commit task failed to start the next journal file. The other then wrote its frame to a file
/// that was not open or still had an old header, which recovery reported as corruption.
#[test]
fn no_frame_is_written_to_a_journal_file_that_failed_to_start() {
    for op in [DiskOp::Open, DiskOp::Write] {
        let world = World::new(44);
        world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            storage::produce(&inner, &shard, key(0), &batch(1_000, 100)).await;
        });
        world.kill();
        world.run(|inner| async move {
            // The journal file already exists, so it must be opened rather than created.
            let shard = open(&inner, 20_000).await;
            inner.faults(|f| {
                f.eio_ppm = 1_000_000;
                f.eio_ops = vec![op];
            });
            shard.append(inner.now(), key(0), &batch(1_000, 100)).expect("room");
        });
        world.run_steps(1_000);
        world.faults(|f| f.eio_ppm = 0);
        world.kill();
        let end = world.run(|inner| async move {
            open(&inner, 20_000).await.bounds(key(0)).expect("hosted").high_watermark
        });
        // A failed write may still have reached the disk.
        assert!((Offset(1)..=Offset(2)).contains(&end), "{op:?}: the log ends at {end}");
    }
}

/// Regression test: the old core's checkpoint relied on the segments of a moved partition, but their directory
/// entries were synced only by the new core's checkpoint.
#[test]
fn partition_moved_by_recovery_survives_a_crash_at_any_step() {
    const STEPS: u64 = 60;
    let mut stopped = 0;
    for (step, side) in (1..STEPS).flat_map(|step| [(step, StepSide::Before), (step, StepSide::After)]) {
        let world = World::new(823 + step);
        world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            storage::produce(&inner, &shard, key(0), &batch(1_000, 6_000)).await;
        });
        world.kill();
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side }));
        let inner = world.clone();
        let up = world.run_until_crash_point(async move { drop(open_on(&inner, 20_000, CoreId(1)).await) });
        stopped += u64::from(up.is_none());
        world.crash();
        let read = world.run(|inner| async move {
            let shard = open_on(&inner, 20_000, CoreId(1)).await;
            shard.read(key(0), Offset(0), MIB, true).await.map(|fetched| fetched.bytes)
        });
        assert!(read.as_ref().is_ok_and(|bytes| *bytes > 6_000), "step {step}, {side:?}: {read:?}");
    }
    assert!(stopped > 20, "only {stopped} recoveries were cut");
}

/// Regression test: after an interrupted recovery, a moved partition was listed in only one checkpoint of its new
/// core, and in no checkpoint of its old core. The checkpoint that listed the partition then became unreadable.
#[test]
fn moved_partition_survives_losing_either_checkpoint_of_its_new_core() {
    let (mut stopped, mut harmed, mut refused) = ([0, 0], 0, 0);
    for (first, second) in (1..48).flat_map(|first| [0, 5, 9, 13, 17, 21].map(|second| (first, second))) {
        for slot in 0..2 {
            let world = World::new(6413 + first);
            world.run(|inner| async move { append(&inner, &open(&inner, 20_000).await, 6_000).await });
            world.kill();
            for (number, step) in [first, second].into_iter().enumerate().filter(|(_, step)| *step > 0) {
                world.set_crash_point(Some(CrashPoint {
                    step: world.persist_steps() + step,
                    side: StepSide::After,
                }));
                let inner = world.clone();
                let up = world
                    .run_until_crash_point(async move { drop(open_on(&inner, 20_000, CoreId(1)).await) });
                stopped[number] += u64::from(up.is_none());
                world.crash();
            }
            let bad = format!("cores/1/checkpoint-{slot}");
            if world.files(|name| name == bad).iter().any(|(_, bytes)| !bytes.is_empty()) {
                harmed += u64::from(world.harm(&bad, 0, PageCorruption::Bit));
            }
            match world.run(|inner| async move { recovered_on(&inner, 20_000, CoreId(1)).await }) {
                Ok(recovered) => {
                    let end = recovered.end_of(key(0));
                    assert_eq!(end, Some(Offset(1)), "cut at {first} and {second}, without {slot}");
                }
                // The test made one checkpoint unreadable and the power loss tore the other, so recovery has to fail.
                Err(RecoveryError::NoCheckpoint(_)) => refused += 1,
                Err(error) => panic!("cut at {first} and {second}, without {slot}: {error}"),
            }
        }
    }
    assert!(stopped[0] > 200 && stopped[1] > 100, "{stopped:?} recoveries were cut");
    assert!(harmed > 200 && refused < harmed / 4, "{refused} of {harmed} were refused");
}

/// Retention rolls and deletes the active segment, and power is lost before a checkpoint records that.
#[test]
fn records_appended_after_the_whole_log_expired_survive_a_restart() {
    let world = World::new(1764);
    world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        append(&inner, &shard, 6_000).await;
        // Shut down cleanly, so that a checkpoint lists the segment.
        shard.close(inner.now()).await.expect("closed");
        let shard = open(&inner, 20_000).await;
        inner.skip(Duration::from_millis(2 * HOUR_MS));
        shard.retention().apply_retention(inner.now()).await;
        assert_eq!(shard.bounds(key(0)).expect("hosted").log_start, Offset(1), "age took it");
    });
    world.crash();
    world.run(|inner| async move { append(&inner, &open(&inner, 20_000).await, 100).await });
    world.crash();
    let read = world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        shard.read(key(0), Offset(1), MIB, true).await.map(|fetched| fetched.bytes)
    });
    assert!(read.as_ref().is_ok_and(|bytes| *bytes > 100), "{read:?}");
}

/// Regression test: the broker was killed while flushing a checkpoint, and the next startup loaded that unflushed
/// checkpoint. Power failed while that startup was overwriting the other checkpoint, so both checkpoints were lost.
#[test]
fn recovery_flushes_the_loaded_checkpoint_before_overwriting_the_other() {
    const STEPS: u64 = 12;
    const TRIES: u64 = 24;
    let mut stopped = 0;
    for run in 0..TRIES * STEPS * STEPS {
        // Which writes survive a crash is random, so try each pair of steps many times.
        let (step, recovery) = (1 + run % STEPS, 1 + run / STEPS % STEPS);
        let world = World::new(run);
        world.run(|inner| async move { append(&inner, &open(&inner, 20_000).await, 6_000).await });
        world.kill();
        // Make each checkpoint span several sectors, and differ from its predecessor beyond the first sector.
        world.run(|inner| async move { append(&inner, &open(&inner, 20_000).await, 500).await });
        world.kill();
        for (cut, ends) in [(step, World::kill as fn(&World)), (recovery, World::crash)] {
            world.set_crash_point(Some(CrashPoint {
                step: world.persist_steps() + cut,
                side: StepSide::Before,
            }));
            let inner = world.clone();
            let up = world.run_until_crash_point(async move { drop(open(&inner, 20_000).await) });
            stopped += u64::from(up.is_none());
            ends(&world);
        }
        world.set_crash_point(None);
        let read = world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            shard.read(key(0), Offset(0), MIB, true).await.map(|fetched| fetched.bytes)
        });
        assert!(
            read.as_ref().is_ok_and(|bytes| *bytes > 6_000),
            "run {run}, steps {step} and {recovery}: {read:?}"
        );
    }
    assert!(stopped > 100, "only {stopped} starts were cut");
}

/// Regression test: with `log.cleaner.backoff.ms=0`, an idle cleaner spun without yielding and starved the other
/// tasks on its core.
#[test]
fn cleaner_with_zero_backoff_yields_to_other_tasks() {
    let world = World::new(0);
    world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        shard
            .cleaner()
            .set_cleaner(CleanerSettings { backoff: Duration::ZERO, ..CleanerSettings::default() });
        let cleaner = shard.clone();
        inner.spawn(async move { cleaner.cleaner().run_cleaner().await });
        append(&inner, &shard, 100).await;
    });
}

/// Returns a machine that lost power after DeleteRecords removed some segments, but before a checkpoint recorded
/// that.
fn after_deleted_segments(seed: u64) -> World {
    let world = World::new(seed);
    world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        for _ in 0..10 {
            append(&inner, &shard, 6_000).await;
        }
        // Shut down cleanly, so that a checkpoint lists all segments.
        shard.close(inner.now()).await.expect("closed");
        let shard = open(&inner, 20_000).await;
        let want = DeleteRecords { key: key(0), before: Some(Offset(4)) };
        shard.retention().delete_records(&[want]).await.pop().expect("one answer").expect("deleted");
        shard.retention().apply_retention(inner.now()).await;
        assert!(shard.stats().segments_dropped > 0);
    });
    world.crash();
    world
}

/// Regression test: after a restart, the checkpoint still listed a deleted segment. The cleaner ran before retention,
/// failed to open that segment, and gave up on the log.
#[test]
fn compaction_ignores_segments_below_the_log_start() {
    let world = after_deleted_segments(27);
    let stats = world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        let compacted = TopicSettings {
            cleanup: Cleanup::Compact,
            segment_bytes: 20_000,
            min_cleanable_dirty_ppm: 0,
            ..TopicSettings::default()
        };
        shard.update(key(0), compacted);
        let cleaner = shard.clone();
        inner.spawn(async move { cleaner.cleaner().run_cleaner().await });
        inner.sleep(Duration::from_millis(500)).await;
        shard.stats()
    });
    assert_eq!((stats.compactions, stats.compaction_errors), (1, 0));
}

/// Regression test: after a restart, the scrubber ran before retention and reported already deleted segments as
/// corrupt.
#[test]
fn scrubber_ignores_segments_below_the_log_start() {
    let world = after_deleted_segments(1);
    let (report, damages) = world.run(|inner| async move {
        let shard = open(&inner, 20_000).await;
        shard.scrubber().set_scrub_limits(ScrubLimits { bytes_per_second: 64 << 20, interval_ms: 1_000_000 });
        inner.run_clock(&shard, Duration::from_millis(20));
        inner.sleep(Duration::from_secs(2)).await;
        (shard.scrubber().scrub_report(), shard.known_corruptions())
    });
    assert!(report.pass == 1 && !report.in_progress && report.checked > 0, "{report:?}");
    assert_eq!((report.corrupt_ranges, damages), (0, Vec::new()));
}

/// Regression test: after a failed flush, the header of the replacement journal file marked all earlier frames as
/// flushed. Unflushed relaxed frames that a power loss removed were then reported as corruption.
#[test]
fn replacement_journal_file_does_not_mark_unflushed_frames_as_durable() {
    let relaxed = PartitionKey { index: 1, ..key(0) };
    let hosted = [(key(0), 2), (relaxed, 1_000)].map(|(key, flush_messages)| HostedPartition {
        topic_name: "test".to_owned(),
        key,
        core: CoreId(0),
        leader_epoch: LeaderEpoch(0),
        settings: TopicSettings { flush_messages, ..TopicSettings::default() },
    });
    for seed in 0..60 {
        let world = World::new(seed);
        let (inner, before) = (world.clone(), hosted.clone());
        world.run_until(async move {
            let disk = inner.disk(8 * MIB);
            let mut recovered = recover(&disk, &before, 1, inner.now()).await.expect("recovery");
            let core = recovered.cores.remove(0);
            let shard = core.open(ShardSettings::default(), inner.now()).await.expect("open");
            let (commits, writer, clock, time) = (shard.clone(), shard.clone(), shard.clone(), inner.clone());
            inner.spawn(async move { commits.committer().run_commits().await });
            inner.spawn(async move { writer.run_writer().await });
            inner.spawn(async move {
                loop {
                    time.sleep(Duration::from_millis(20)).await;
                    clock.tick(time.now());
                }
            });
            storage::produce(&inner, &shard, relaxed, &batch(1_000, 600)).await;
            inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
            let appended = shard.append(inner.now(), key(0), &storage::pair(1)).expect("room");
            while shard.stats().journals_failed == 0 {
                inner.sleep(Duration::from_millis(1)).await;
            }
            inner.faults(|f| f.eio_ppm = 0);
            while shard.until_durable(appended.ticket).await.is_err() {
                inner.sleep(Duration::from_millis(20)).await;
            }
        });
        world.crash();
        let (inner, after) = (world.clone(), hosted.clone());
        let recovered = world.run_until(async move {
            recover(&inner.disk(8 * MIB), &after, 1, inner.now()).await.expect("recovery")
        });
        assert_eq!(recovered.report.frames_corrupt, 0, "seed {seed}: nothing was damaged");
        assert_eq!(recovered.report.partitions_quarantined, [], "seed {seed}");
        assert_eq!(recovered.end_of(key(0)), Some(Offset(2)), "seed {seed}");
    }
}

/// Regression test: the broker was killed while replacing a failed journal file. Recovery discarded a frame based on
/// the new file's unflushed header. A power loss then removed that header, and the frame reappeared at offsets that
/// were free for reuse.
#[test]
fn frame_discarded_by_recovery_does_not_reappear_after_a_power_loss() {
    const STEPS: u64 = 8;
    const TRIES: u64 = 40;
    let mut stopped = 0;
    for run in 0..TRIES * STEPS {
        let world = World::new(run);
        let shard = world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            append(&inner, &shard, 600).await;
            shard
        });
        world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        shard.append(world.now(), key(0), &batch(1_000, 600)).expect("room");
        while shard.stats().journals_failed == 0 {
            world.pass(Duration::from_micros(50));
        }
        world.faults(|f| f.eio_ppm = 0);
        world.set_crash_point(Some(CrashPoint {
            step: world.persist_steps() + 1 + run % STEPS,
            side: StepSide::Before,
        }));
        world.pass(Duration::from_millis(60));
        stopped += u64::from(world.is_at_crash_point());
        world.kill();
        drop(shard);
        let end = |world: &World| {
            world.run(|inner| async move { open(&inner, 20_000).await.bounds(key(0)).expect("hosted") })
        };
        let told = end(&world).high_watermark;
        world.crash();
        assert_eq!(end(&world).high_watermark, told, "run {run}");
    }
    assert!(stopped > 20, "only {stopped} moves were cut");
}

/// Corrupt deleted records share a segment with live ones, so a read of the live records may have to scan past the
/// corruption.
#[test]
fn corruption_below_the_log_start_does_not_block_reads() {
    for page in [0, 1] {
        let world = World::new(211);
        world.run(|inner| async move {
            let shard = open(&inner, 60_000).await;
            for _ in 0..6 {
                append(&inner, &shard, 6_000).await;
            }
            let want = DeleteRecords { key: key(0), before: Some(Offset(2)) };
            shard.retention().delete_records(&[want]).await.pop().expect("one answer").expect("deleted");
            shard.close(inner.now()).await.expect("closed");
        });
        world.crash();
        let segment = world.files(|name| name.ends_with(".log")).remove(0).0;
        assert!(world.harm(&segment, page, PageCorruption::Zeros));
        world.run(|inner| async move {
            let shard = open(&inner, 60_000).await;
            for from in 2..6 {
                let read = shard.read(key(0), Offset(from), 10_000, true).await.map(|fetched| fetched.bytes);
                assert!(read.as_ref().is_ok_and(|bytes| *bytes > 6_000), "page {page}, at {from}: {read:?}");
            }
        });
    }
}

/// Regression test: a journal file with a zeroed header looked unused, so recovery skipped its frames.
#[test]
fn journal_file_with_a_lost_header_is_replayed() {
    let world = World::new(7);
    world.run(|inner| async move { append(&inner, &open(&inner, 20_000).await, 600).await });
    world.crash();
    assert!(world.harm("cores/0/journal-00000000", 0, PageCorruption::Zeros));
    let end = world.run(|inner| async move { open(&inner, 20_000).await.bounds(key(0)).expect("hosted") });
    assert_eq!(end.high_watermark, Offset(1));
}

/// Regression test: journal corruption was reported only by the startup that found it, and that startup could be
/// interrupted. The saved copy of the corrupt journal file was also deleted when its core was removed.
#[test]
fn corrupt_journal_is_kept_and_reported_at_every_startup() {
    let world = World::new(218);
    world.run(|inner| async move {
        let shard = open_on(&inner, 20_000, CoreId(1)).await;
        for _ in 0..3 {
            append(&inner, &shard, 600).await;
        }
    });
    world.crash();
    assert!(world.harm("cores/1/journal-00000000", 1, PageCorruption::Bit));
    let mut told = Vec::new();
    for _ in 0..3 {
        let report = world.run(|inner| async move {
            let settings = TopicSettings::default();
            let hosted = HostedPartition {
                topic_name: "test".to_owned(),
                key: key(0),
                core: CoreId(0),
                leader_epoch: LeaderEpoch(0),
                settings,
            };
            recover(&inner.disk(8 * MIB), &[hosted], 1, inner.now()).await.expect("recovery").report
        });
        told.push((report.frames_corrupt, report.journals_set_aside));
        world.crash();
    }
    assert_eq!(told, [(1, 0), (0, 1), (0, 1)]);
    assert_eq!(world.files(|name| name.contains("damaged-journal-")).len(), 1);
}

/// Regression test: a corrupt index entry pointed past the end of its segment. The reader mistook that for a
/// compaction gap and continued in the next segment, silently skipping intact records.
#[test]
fn index_entry_beyond_the_segment_end_is_ignored() {
    const BATCHES: i64 = 60;
    let index = format!("topics/{}/0/{:020}.index", key(0).topic, 0);
    for seed in 0..150 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            for _ in 0..BATCHES {
                append(&inner, &shard, 600).await;
            }
            shard.close(inner.now()).await.expect("closed");
        });
        world.crash();
        assert!(world.harm(&index, 0, PageCorruption::Bit), "there is one");
        world.run(|inner| async move {
            let shard = open(&inner, 20_000).await;
            for from in 0..BATCHES {
                let read = shard.read(key(0), Offset(from), MIB, true).await.expect("intact");
                let header = read.slices.first().and_then(|slice| BatchHeader::peek(slice)).expect("a batch");
                assert_eq!(header.base_offset(), Offset(from), "seed {seed}");
            }
        });
    }
}

/// Flips one bit of the byte at position `at` in a file.
async fn flip(world: &World, name: &FileName, at: u64, bit: u8) {
    let disk = world.disk(8 * MIB);
    let file = disk.open(name, Open::Existing).await.expect("it is there");
    let start = at / BLOCK as u64 * BLOCK as u64;
    let mut buffer = disk.take(BLOCK).expect("memory");
    buffer[..BLOCK].copy_from_slice(&disk.read(&file, start, BLOCK).await.expect("it can be read"));
    buffer[(at - start) as usize] ^= 1 << bit;
    disk.write(&file, start, disk.seal(buffer, BLOCK)).await.expect("it can be written");
    disk.flush(&file).await.expect("it can be flushed");
}

/// Regression test: a batch's base offset, which its CRC does not cover, was corrupt but the batch still appeared to
/// contain the requested offset. Its records were silently served with wrong offsets.
#[test]
fn batch_with_a_corrupt_base_offset_is_never_served() {
    const RECORDS: i64 = 5;
    const BATCHES: i64 = 12;
    let log = FileName::partition_dir(key(0)).join(format_args!("{:020}.log", 0));
    let mut builder = BatchBuilder::new(Codec::None);
    (0..RECORDS).for_each(|_| builder.push(1_000, None, Some(&[5; 120]), &[]));
    let batch = builder.finish();
    for (damaged, bit) in (0..BATCHES).flat_map(|damaged| (0..6).map(move |bit| (damaged, bit))) {
        let world = World::new(31_029);
        let (inner, log, batch) = (world.clone(), log.clone(), batch.clone());
        world.run_until(async move {
            let shard = open(&inner, 20_000).await;
            for _ in 0..BATCHES {
                storage::produce(&inner, &shard, key(0), &batch).await;
            }
            shard.close(inner.now()).await.expect("closed");
            flip(&inner, &log, damaged as u64 * batch.len() as u64 + 7, bit).await;
        });
        world.crash();
        // Read forward to test sequential reads, and backward to force a fresh lookup for each batch.
        let forth: Vec<i64> = (0..RECORDS * BATCHES).collect();
        let back: Vec<i64> = forth.iter().rev().copied().collect();
        for order in [forth, back] {
            let given = world.run(|inner| async move {
                let shard = open(&inner, 20_000).await;
                let mut given = Vec::new();
                for from in order {
                    let Ok(read) = shard.read(key(0), Offset(from), 1, true).await else { continue };
                    let header =
                        read.slices.first().and_then(|slice| BatchHeader::peek(slice)).expect("a batch");
                    given.push((from, header.base_offset().0));
                }
                given
            });
            world.crash();
            for (from, base) in &given {
                assert_eq!(*base, from - from % RECORDS, "batch {damaged}, bit {bit}, read at {from}");
            }
            assert!(given.iter().all(|(from, _)| from / RECORDS != damaged), "batch {damaged}, bit {bit}");
            // Only the corrupt batch and its neighbours up to the next index entry may be unreadable.
            assert!(given.len() as i64 >= RECORDS * (BATCHES - 6), "batch {damaged}, bit {bit}: {given:?}");
        }
    }
}
