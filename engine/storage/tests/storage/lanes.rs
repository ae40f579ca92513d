//! Tests the journal's two lanes, which are separate sets of files for durable and for relaxed batches: their
//! isolation, partitions that change lanes, and the order of replay.

use std::time::Duration;

use ::storage::shard::{DeleteRecords, Shard, SpaceLimits};
use base::io::{Disk, DiskOp, FileName};
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{append, batch, fills, journals, key, on_core, produce};
use sim_machine::{Faults, SimDisk, World, script as storage};

const DURABLE: i32 = 0;
const RELAXED: i32 = 1;
const NEVER: u64 = u64::MAX;
const SEEDS: u64 = 20;
const SLOW: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

fn flushing_every(flush_messages: u64) -> TopicSettings {
    TopicSettings { flush_messages, retention_ms: None, ..TopicSettings::default() }
}

/// Opens a shard whose journal files hold 63 small frames each.
async fn open(world: &World) -> Shard<SimDisk> {
    let hosted =
        [(DURABLE, 1), (RELAXED, NEVER)].map(|(index, n)| on_core(0, key(index), &flushing_every(n)));
    let (shard, report) = storage::open(world, 8 << 20, &hosted, journals(256 << 10)).await;
    assert_eq!((report.frames_corrupt, report.partitions_quarantined), (0, vec![]));
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

async fn send(world: &World, shard: &Shard<SimDisk>, index: i32, fills: std::ops::Range<u8>) {
    for fill in fills {
        produce(world, shard, key(index), &batch(fill, 100)).await;
    }
}

/// Restarts the shard and returns the number of batches in partition `index`. Asserts that they are a prefix of the
/// batches that were sent.
fn recovered(world: &World, index: i32) -> u8 {
    world.faults(|f| *f = Faults::default());
    let fills = world.run(async move |w| fills(&open(&w).await, key(index)).await);
    assert!(fills.iter().copied().eq(0..fills.len() as u8), "{fills:?}");
    fills.len() as u8
}

fn lane_files(world: &World) -> usize {
    world.files(|name| name.contains("journal-relaxed-")).len()
}

#[test]
fn durable_flushes_and_checkpoints_write_no_relaxed_pages() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        send(&w, &shard, RELAXED, 0..1).await;
        let before = w.counters();
        for fill in 1..=20 {
            send(&w, &shard, RELAXED, fill..fill + 1).await;
            send(&w, &shard, DURABLE, 0..10).await;
        }
        let (stats, after) = (shard.stats(), w.counters());
        assert!(stats.checkpoints > 0);
        assert_eq!((stats.flushes, stats.relaxed_commits, stats.relaxed_bytes_flushed), (200, 21, 0));
        assert_eq!(after.bytes_written_cached - before.bytes_written_cached, 20 * 4096);
        assert_eq!(after.bytes_written_back, before.bytes_written_back);
    });
}

#[test]
fn relaxed_appends_do_not_wait_for_durable_frames_deletions_or_timed_flushes() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        shard.update(key(RELAXED), TopicSettings { flush_ms: 100, ..flushing_every(NEVER) });
        send(&w, &shard, DURABLE, 0..1).await;
        send(&w, &shard, RELAXED, 0..2).await;
        w.faults(|f| f.flushes_late = SLOW);
        let durable = append(&w, &shard, key(DURABLE), &batch(1, 100)).await;
        let (deleting, deletion) =
            (shard.clone(), DeleteRecords { key: key(RELAXED), before: Some(Offset(1)) });
        w.spawn(async move { drop(deleting.retention().delete_records(&[deletion]).await) });
        w.sleep(SECOND).await;
        send(&w, &shard, RELAXED, 2..20).await;
        assert!(!shard.durable().covers(durable));
        assert_eq!(shard.stats().relaxed_flushes, 0);
        w.sleep(SLOW).await;
        assert_eq!(shard.stats().relaxed_flushes, 1);
    });
}

fn numbered(world: &World, sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(7), ProducerEpoch(0), sequence);
    builder.push(world.now().wall.0, None, Some(&[0; 100]), &[]);
    builder.finish()
}

#[test]
fn a_failing_and_nearly_full_disk_deletes_only_batches_whose_producers_are_stored() {
    for seed in 0..6 {
        let world = World::new(seed);
        let small_segments = || TopicSettings { segment_bytes: 200, ..flushing_every(NEVER) };
        world.run(async move |w| {
            let shard = open(&w).await;
            shard.update(key(RELAXED), small_segments());
            for sequence in 0..4 {
                produce(&w, &shard, key(RELAXED), &numbered(&w, sequence)).await;
            }
            shard.close(w.now()).await.expect("closed");
        });
        world.crash();
        world.run(async move |w| {
            let shard = open(&w).await;
            shard.update(key(RELAXED), small_segments());
            send(&w, &shard, DURABLE, 0..1).await;
            for sequence in 4..8 {
                produce(&w, &shard, key(RELAXED), &numbered(&w, sequence)).await;
            }
            w.faults(|f| (f.eio_ppm, f.eio_ops, f.drops_cache) = (1_000_000, vec![DiskOp::Flush], true));
            shard.update(key(RELAXED), flushing_every(1));
            w.sleep(SECOND / 2).await;
            let files = w.files(|name| name.contains("/checkpoint-"));
            let generation =
                |slot: usize| ::storage::shard::Checkpoint::decode(&files[slot].1).map(|c| c.generation);
            let next = if generation(0) < generation(1) { "checkpoint-0" } else { "checkpoint-1" };
            w.faults(|f| *f = Faults { eio_writes_of: Some(next), ..Faults::default() });
            w.sleep(SLOW).await;
            assert!(shard.journal().has_suspect_frames());
            w.capacity(Some(w.used() + (8 << 20)));
            shard.space().set_space_limits(SpaceLimits { floor: Some(7 << 20), ballast: 0, shards: 1 });
            shard.refresh_disk_space(w.now()).await.expect("the free space");
            shard.update(key(RELAXED), TopicSettings { retention_bytes: Some(0), ..small_segments() });
            let delete = async |expected: i64| {
                if seed % 2 == 0 {
                    let request = DeleteRecords { key: key(RELAXED), before: None };
                    assert_eq!(shard.retention().delete_records(&[request]).await[0].is_ok(), expected == 8);
                } else {
                    shard.retention().apply_retention(w.now()).await;
                }
                assert_eq!(
                    shard.bounds(key(RELAXED)).expect("a hosted partition").log_start,
                    Offset(expected)
                );
            };
            delete(4).await;
            if seed < 2 {
                w.faults(|f| f.eio_writes_of = None);
                w.sleep(SLOW).await;
                delete(8).await;
            }
        });
        world.crash();
        world.faults(|f| *f = Faults::default());
        world.run(async move |w| {
            let shard = open(&w).await;
            for sequence in 4..8 {
                produce(&w, &shard, key(RELAXED), &numbered(&w, sequence)).await;
            }
            assert_eq!(shard.bounds(key(RELAXED)).expect("a hosted partition").high_watermark, Offset(8));
        });
    }
}

#[test]
fn producers_of_deleted_relaxed_batches_survive_a_power_loss() {
    for seed in 0..6 {
        let world = World::new(seed);
        world.run(async move |w| {
            let shard = open(&w).await;
            for sequence in 0..8 {
                produce(&w, &shard, key(RELAXED), &numbered(&w, sequence)).await;
            }
            if seed < 3 {
                shard.retention().delete_records(&[DeleteRecords { key: key(RELAXED), before: None }]).await;
            } else {
                shard.update(
                    key(RELAXED),
                    TopicSettings { retention_bytes: Some(0), ..flushing_every(NEVER) },
                );
                // The first pass only schedules the segment write.
                for _ in 0..2 {
                    shard.retention().apply_retention(w.now()).await;
                    w.sleep(SECOND).await;
                }
            }
            assert_eq!(shard.bounds(key(RELAXED)).expect("a hosted partition").log_start, Offset(8));
        });
        world.crash();
        world.run(async move |w| {
            let shard = open(&w).await;
            produce(&w, &shard, key(RELAXED), &numbered(&w, 7)).await;
            assert_eq!(shard.bounds(key(RELAXED)).expect("a hosted partition").high_watermark, Offset(8));
        });
    }
}

#[test]
fn flush_messages_and_flush_ms_flush_all_relaxed_journal_files() {
    for seed in 0..SEEDS {
        let world = World::new(seed);
        world.run(async move |w| {
            let shard = open(&w).await;
            send(&w, &shard, RELAXED, 0..69).await;
            let timed = TopicSettings { flush_ms: 100, ..flushing_every(NEVER) };
            shard.update(key(RELAXED), if seed % 2 == 0 { flushing_every(70) } else { timed });
            send(&w, &shard, RELAXED, 69..70).await;
            w.sleep(SECOND * (seed % 2) as u32).await;
        });
        world.crash();
        assert_eq!(recovered(&world, RELAXED), 70, "seed {seed}");
    }
}

#[test]
fn partition_switching_between_durable_and_relaxed_is_replayed_in_order() {
    for seed in 0..2 * SEEDS {
        let world = World::new(seed);
        world.run(async |w| {
            let shard = open(&w).await;
            for fill in 0..18 {
                shard.update(key(RELAXED), flushing_every(if fill / 3 % 2 == 0 { NEVER } else { 1 }));
                append(&w, &shard, key(RELAXED), &batch(fill, 100)).await;
                append(&w, &shard, key(DURABLE), &batch(fill, 100)).await;
            }
            send(&w, &shard, RELAXED, 18..19).await;
            assert_eq!((shard.stats().lane_changes, shard.stats().checkpoints), (5, 0));
        });
        if seed % 2 == 0 {
            world.crash()
        } else {
            world.kill()
        }
        assert_eq!(recovered(&world, RELAXED), 19, "seed {seed}");
    }
}

#[test]
fn a_durable_batch_waits_for_its_relaxed_predecessors_if_their_flush_is_slow_or_fails() {
    for seed in 0..2 * SEEDS {
        let world = World::new(seed);
        world.run(async move |w| {
            let shard = open(&w).await;
            send(&w, &shard, DURABLE, 0..1).await;
            send(&w, &shard, RELAXED, 0..5).await;
            w.faults(|f| match seed % 2 {
                0 => f.flushes_late = SLOW,
                _ => (f.eio_ppm, f.eio_ops, f.drops_cache) = (1_000_000, vec![DiskOp::Flush], true),
            });
            shard.update(key(RELAXED), flushing_every(1));
            w.sleep(SECOND / 2).await;
            // Let the switch to a replacement journal file succeed, but make the checkpoint that must follow the
            // switch fail for a while.
            w.faults(|f| *f = Faults { eio_writes_of: Some("checkpoint-0"), ..Faults::default() });
            let healing = w.clone();
            w.spawn(async move {
                healing.sleep(SLOW).await;
                healing.faults(|f| f.eio_writes_of = None);
            });
            storage::produce_with_retries(&w, &shard, key(RELAXED), &batch(5, 100)).await;
            assert_eq!(
                (shard.stats().journals_failed, shard.stats().checkpoints_failed.min(1)),
                (seed % 2, seed % 2)
            );
        });
        world.crash();
        assert_eq!(recovered(&world, RELAXED), 6, "seed {seed}");
    }
}

#[test]
fn relaxed_batches_after_a_truncation_survive_a_kill() {
    for seed in 0..SEEDS {
        let world = World::new(seed);
        world.run(async |w| {
            let shard = open(&w).await;
            send(&w, &shard, RELAXED, 0..5).await;
            let truncating = shard.clone();
            w.spawn(async move {
                truncating.truncate(key(RELAXED), Offset(2), LeaderEpoch(1)).await.expect("truncated")
            });
            w.sleep(Duration::from_nanos(1)).await;
            send(&w, &shard, RELAXED, 2..3).await;
        });
        world.kill();
        assert_eq!(recovered(&world, RELAXED), 3, "seed {seed}");
    }
}

#[test]
fn marker_of_the_relaxed_lane_is_removed_and_the_lane_is_recovered() {
    const MARKER: &str = "cores/0/journal-99999999";
    let world = World::new(1);
    world.run(async |w| {
        send(&w, &open(&w).await, RELAXED, 0..2).await;
        w.disk(1 << 20).replace(&FileName::new(MARKER), b"RLJRNL03\n".to_vec()).await.expect("written");
    });
    world.kill();

    assert_eq!(recovered(&world, RELAXED), 2);
    assert!(world.file_names(|name| name == MARKER).is_empty());
}

#[test]
fn relaxed_journal_files_exist_only_from_first_use_until_a_clean_shutdown() {
    let world = World::new(1);
    for fill in 0..2 {
        world.run(async move |w| {
            let shard = open(&w).await;
            send(&w, &shard, DURABLE, 0..1).await;
            assert_eq!(lane_files(&w), 0);
            send(&w, &shard, RELAXED, fill..fill + 1).await;
            assert_eq!(lane_files(&w), 1);
        });
        world.kill();
        world.run(async |w| open(&w).await.close(w.now()).await.expect("closed"));
        world.crash();
    }
    assert_eq!((lane_files(&world), recovered(&world, RELAXED)), (0, 2));
}

#[test]
fn a_power_loss_at_any_step_of_a_shutdown_keeps_flushed_relaxed_batches() {
    for step in 1.. {
        let world = World::new(step);
        let shard = world.run(async |w| {
            let shard = open(&w).await;
            shard.update(key(RELAXED), flushing_every(70));
            send(&w, &shard, RELAXED, 0..70).await;
            shard
        });
        let (cut, now) = (world.persist_steps() + step, world.now());
        world.set_crash_point(Some(CrashPoint { step: cut, side: StepSide::Before }));
        world.spawn(async move { shard.close(now).await.expect("closed") });
        world.pass(SLOW);
        let completed = world.persist_steps() + 1 < cut;
        world.set_crash_point(None);
        world.crash();
        world.run(async |w| send(&w, &open(&w).await, RELAXED, 70..71).await);
        world.kill();
        assert_eq!(recovered(&world, RELAXED), 71, "step {step}");
        if completed {
            return assert!(step > 10, "the shutdown took only {step} steps");
        }
    }
}
