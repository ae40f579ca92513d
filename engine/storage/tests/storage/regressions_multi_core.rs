//! Regression tests for bugs that the simulator found on machines with several cores and faulty disks.

use base::io::{BLOCK, Disk, FileName, Open};
use base::{CoreId, Offset, PartitionKey};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{journals, key, keyed, on_core, produce};
use sim_machine::{Recovered, SimDisk, World, recover};
use storage::partition::HostedPartition;
use storage::shard::{RecoveryError, Shard, ShardSettings};

const MIB: usize = 1 << 20;

/// A journal file size that fills after a few frames.
const JOURNAL_BYTES: u64 = 64 * 1024;

const CORES: u16 = 2;

/// Returns the partition hosted on `core`, whose index is the core number.
fn partition(core: u16) -> PartitionKey {
    key(i32::from(core))
}

/// Returns one partition for each core.
fn hosted() -> Vec<HostedPartition> {
    (0..CORES).map(|core| on_core(core, partition(core), &TopicSettings::default())).collect()
}

/// Runs recovery with the given number of cores.
fn recovered(world: &World, cores: u16) -> Result<Recovered, RecoveryError> {
    world.run(|inner| async move { recover(&inner.disk(8 * MIB), &hosted(), cores, inner.now()).await })
}

/// Returns a machine that lost power after each core wrote `frames` frames.
fn after_frames(seed: u64, frames: usize) -> World {
    let world = World::new(seed);
    let mut recovered = recovered(&world, CORES).expect("recovery");
    world.run(|inner| async move {
        let mut shards: Vec<Shard<SimDisk>> = Vec::new();
        for core in recovered.cores.drain(..) {
            let settings = ShardSettings { journal_files: 2, ..journals(JOURNAL_BYTES) };
            let shard = core.open(settings, inner.now()).await.expect("open");
            inner.run_shard(&shard);
            shards.push(shard);
        }
        for _ in 0..frames {
            for (core, shard) in shards.iter().enumerate() {
                produce(&inner, shard, partition(core as u16), &keyed(600)).await;
            }
        }
    });
    world.crash();
    world
}

/// Simulates a misdirected write by copying a page of one core's first journal file to the same position in another
/// core's.
fn stray(world: &World, from: u16, to: u16, page: usize) {
    world.run(|inner| async move {
        let disk = inner.disk(8 * MIB);
        let open = |core: u16| FileName::core_dir(CoreId(core)).join("journal-00000000");
        let source = disk.open(&open(from), Open::Existing).await.expect("it is there");
        let target = disk.open(&open(to), Open::Existing).await.expect("it is there");
        let at = (page * BLOCK) as u64;
        let block = disk.read(&source, at, BLOCK).await.expect("it can be read");
        disk.write(&target, at, block).await.expect("it can be written");
        disk.flush(&target).await.expect("it can be flushed");
    });
    world.crash();
}

/// Regression test: all cores started with the same incarnation and sequence numbers. A misdirected frame from
/// another core's journal therefore passed validation, and the overwritten records were silently lost.
#[test]
fn frame_from_another_cores_journal_is_detected_as_corrupt() {
    const FRAMES: usize = 5;
    for (from, to) in [(0, 1), (1, 0)] {
        // Skip the last frame, because no flush mark covers it.
        for page in 1..FRAMES {
            let world = after_frames(page as u64, FRAMES);
            stray(&world, from, to, page);
            let recovered = recovered(&world, CORES).expect("recovery");
            assert_eq!(recovered.report.frames_corrupt, 1, "page {page} of {from}");
            assert_eq!(recovered.report.partitions_quarantined, [partition(to)], "page {page} of {from}");
            assert_eq!(
                recovered.end_of(partition(from)),
                Some(Offset(FRAMES as i64)),
                "page {page} of {from}"
            );
        }
    }
}

/// If another core's header overwrites a journal file's header, recovery uses the file's first frame instead.
#[test]
fn header_from_another_cores_journal_loses_no_records() {
    const FRAMES: usize = 5;
    for (from, to) in [(0, 1), (1, 0)] {
        let world = after_frames(7, FRAMES);
        stray(&world, from, to, 0);
        let recovered = recovered(&world, CORES).expect("recovery");
        assert_eq!(recovered.report.frames_corrupt, 0, "{from} to {to}");
        for core in 0..CORES {
            assert_eq!(recovered.end_of(partition(core)), Some(Offset(FRAMES as i64)), "{from} to {to}");
        }
    }
}

/// Regression test: a removed core's journal file had an unreadable block, so recovery set the file aside. The core's
/// checkpoint still depended on the file, and every later startup failed.
#[test]
fn set_aside_journal_of_a_removed_core_does_not_block_startup() {
    const FILE: &str = "cores/1/journal-00000000";
    let (mut kept, mut behind) = (0, 0);
    for frames in 8..40 {
        for block in 1..JOURNAL_BYTES / 4096 {
            let world = after_frames(frames as u64, frames);
            let files = world.files(|name| name.starts_with("cores/1/journal-")).len();
            world.faults(|f| drop(f.bad_blocks.insert(FileName::new(FILE), [block].into())));
            let Ok(first) = recovered(&world, 1) else { continue };
            if first.report.unreadable_skipped == 0 {
                continue;
            }
            kept += 1;
            behind += u32::from(files > 1);
            world.crash();
            let second =
                recovered(&world, 1).unwrap_or_else(|e| panic!("{frames} frames, block {block}: {e}"));
            assert!(second.report.journals_set_aside > 0, "{frames} frames, block {block}");
            for core in 0..CORES {
                assert_eq!(second.end_of(partition(core)), Some(Offset(frames as i64)), "block {block}");
            }
        }
    }
    assert!(kept > 0 && behind > 0, "{kept} files were kept aside, {behind} with another behind");
}

/// Recovery is interrupted while it deletes the directory of a removed core. The next recovery must succeed with
/// whichever files remain.
#[test]
fn crash_while_deleting_a_removed_core_leaves_no_journal_gap() {
    let mut cut = 0;
    for frames in [12, 20, 28] {
        for step in 1..50 {
            let world = after_frames(step, frames);
            world.set_crash_point(Some(CrashPoint {
                step: world.persist_steps() + step,
                side: StepSide::Before,
            }));
            let inner = world.clone();
            let first = world.run_until_crash_point(async move {
                recover(&inner.disk(8 * MIB), &hosted(), 1, inner.now()).await.map(drop)
            });
            cut += u32::from(first.is_none());
            world.crash();
            let second = recovered(&world, 1).unwrap_or_else(|e| panic!("{frames} frames, step {step}: {e}"));
            assert_eq!(second.report.frames_corrupt, 0, "{frames} frames, cut before step {step}");
            for core in 0..CORES {
                assert_eq!(second.end_of(partition(core)), Some(Offset(frames as i64)), "step {step}");
            }
        }
    }
    assert!(cut > 60, "only {cut} starts were cut");
}
