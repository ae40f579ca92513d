//! Tests disk failures during a checkpoint, both in the segment flush and in the write of the checkpoint file.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings};
use base::CoreId;
use base::io::{Disk, DiskOp, FileName, Open};
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{batch, hosted, journals, key, produce_with_retries};
use sim_machine::{PageCorruption, SimDisk, World, script as storage};

const KIB: usize = 1024;
const POOL: usize = 8 << 20;
const PARTITIONS: i32 = 2;

/// Opens a shard with three journal files of `journal_bytes` each, and starts its background tasks.
async fn open(world: &World, segment_bytes: usize, journal_bytes: usize) -> Shard<SimDisk> {
    let settings = TopicSettings { segment_bytes: segment_bytes as u32, ..TopicSettings::default() };
    let journals = ShardSettings { journal_files: 3, ..journals(journal_bytes as u64) };
    let (shard, report) = storage::open(world, POOL, &hosted(PARTITIONS, &settings), journals).await;
    assert_eq!((report.frames_corrupt, report.partitions_quarantined.len()), (0, 0), "no damage: {report:?}");
    world.run_clock(&shard, Duration::from_millis(20));
    shard
}

/// Appends a batch, retrying until it is acknowledged.
async fn produce(world: &World, shard: &Shard<SimDisk>, index: i32, fill: u8, bytes: usize) {
    produce_with_retries(world, shard, key(index), &batch(fill, bytes)).await;
}

/// Returns, for each partition, the `fill` byte that each of its batches was built with. The tests use that byte to
/// identify a batch.
async fn fills(shard: &Shard<SimDisk>) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for index in 0..PARTITIONS {
        all.push(storage::fills(shard, key(index)).await);
    }
    all
}

/// Enables a fault, and disables it after it has fired once.
fn once(world: &World, on: impl Fn(&mut sim_machine::Faults, bool) + 'static) {
    let before = world.counters().faults;
    world.faults(|f| on(f, true));
    let w = world.clone();
    world.spawn(async move {
        while w.counters().faults == before {
            w.sleep(Duration::from_micros(200)).await;
        }
        w.faults(|f| on(f, false));
    });
}

/// Simulates a power loss, and returns the identifying `fill` byte of each recovered batch, by partition.
fn after_crash(world: &World, segment_bytes: usize, journal_bytes: usize) -> Vec<Vec<u8>> {
    world.crash();
    world.run(|w| async move { fills(&open(&w, segment_bytes, journal_bytes).await).await })
}

/// Regression test: a segment rolled after its own flush succeeded, while a checkpoint's flush of the same file was
/// in flight. Only the checkpoint's flush got the error. The broker then verified and rewrote the new segment,
/// although the lost data was in the old one.
#[test]
fn segment_does_not_roll_during_a_checkpoint_flush() {
    const SEGMENT: usize = 700 * KIB;
    const JOURNAL: usize = 2048 * KIB;
    const BATCH: usize = 220 * KIB;
    let (mut failed, mut left) = (0, 0);
    for seed in 0..24 {
        let world = World::new(seed);
        world.faults(|f| f.buggify.slow_flushes = true);
        let (before, stats) = world.run(|w| async move {
            let shard = open(&w, SEGMENT, JOURNAL).await;
            let producers: Vec<_> = (0..PARTITIONS)
                .map(|index| {
                    let (w, shard) = (w.clone(), shard.clone());
                    let own = w.clone();
                    own.start(async move {
                        for fill in 0..60 {
                            produce(&w, &shard, index, fill, BATCH).await;
                        }
                    })
                })
                .collect();
            while producers.iter().any(|producer| !producer.is_ready()) {
                // Fail half of the flushes, of both checkpoints and rolls.
                let fails = w.random(sim_machine::Random::coin);
                w.faults(|f| f.eio_flush_of_many = fails);
                w.sleep(Duration::from_millis(1)).await;
            }
            w.faults(|f| f.eio_flush_of_many = false);
            // Wait for further checkpoints, which free the journal files.
            w.sleep(Duration::from_secs(5)).await;
            let taken = shard.stats().checkpoints;
            while shard.stats().checkpoints < taken + 2 {
                produce(&w, &shard, 0, 60, BATCH).await;
            }
            (fills(&shard).await, shard.stats())
        });
        failed += stats.checkpoints_failed;
        left += stats.segment_errors;
        assert_eq!(after_crash(&world, SEGMENT, JOURNAL), before, "seed {seed}");
    }
    assert!(failed > 20 && left > 2, "{failed} checkpoints failed, {left} times as a segment was left");
}

#[test]
fn successful_flush_covers_a_rewrite_that_ends_while_it_is_in_flight() {
    World::new(1).run(async |w| {
        let shard = open(&w, 8192 * KIB, 4096 * KIB).await;
        for fill in 0..40 {
            produce(&w, &shard, 0, fill, 20 * KIB).await;
        }
        w.sleep(Duration::from_millis(200)).await;

        w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        assert!(shard.files().flush_written().await.is_err());

        w.faults(|f| (f.eio_ppm, f.flushes_late) = (0, Duration::from_secs(1)));
        shard.files().flush_written().await.expect("the fault has ended");

        let flushes = w.counters().flushes;
        shard.files().flush_written().await.expect("the fault has ended");
        assert_eq!(w.counters().flushes, flushes, "the rewritten data was still unflushed");
    });
}

/// Regression test: the core stayed offline although a new journal file was available. Only a successful checkpoint
/// brought it back online, and with the new file nothing requested a checkpoint.
#[test]
fn core_comes_online_with_a_new_journal_file_while_checkpoints_fail() {
    const SEGMENT: usize = 256 * KIB;
    const JOURNAL: usize = 128 * KIB;
    let world = World::new(1);
    world.run(|w| async move {
        let shard = open(&w, SEGMENT, JOURNAL).await;
        let fails = |f: &mut sim_machine::Faults| {
            (f.eio_ppm, f.eio_ops, f.eio_flush_of_many) = (1_000_000, vec![DiskOp::Allocate], true);
        };
        produce(&w, &shard, 0, 0, 4 * KIB).await;
        produce(&w, &shard, 1, 1, 4 * KIB).await;
        w.faults(fails);
        while !shard.is_offline() {
            let _ = shard.append(w.now(), key(0), &batch(2, 4 * KIB));
            w.sleep(Duration::from_millis(5)).await;
        }
        assert!(shard.stats().checkpoints_failed > 0);
        w.sleep(Duration::from_secs(20)).await;
        assert!(shard.is_offline(), "no file, and no checkpoint that frees one");
        w.faults(|f| f.eio_ppm = 0);
        w.sleep(Duration::from_secs(20)).await;
        assert!(!shard.is_offline(), "there is a file");
        produce(&w, &shard, 1, 3, 4 * KIB).await;
    });
}

/// Regression test: a timed-out checkpoint write completed during a power loss and overwrote a later checkpoint in
/// the same file. Recovery could not use the other checkpoint, because the journal no longer had all the frames after
/// it.
#[test]
fn checkpoint_file_is_not_reused_while_a_write_to_it_hangs() {
    const SEGMENT: usize = 256 * KIB;
    const JOURNAL: usize = 128 * KIB;
    const BATCH: usize = 4 * KIB;
    let mut stalled = 0;
    for (seed, slot) in (0..24).flat_map(|seed| [(seed, "checkpoint-0"), (seed, "checkpoint-1")]) {
        let world = World::new(seed);
        let (before, failed) = world.run(|w| async move {
            let shard = open(&w, SEGMENT, JOURNAL).await;
            let mut fill = 0;
            while shard.stats().checkpoints < 2 {
                produce(&w, &shard, fill % 2, fill as u8, BATCH).await;
                fill += 1;
            }
            once(&w, move |f, on| f.stall_writes_of = on.then_some(slot));
            let begun = w.counters().faults;
            while w.counters().faults == begun {
                produce(&w, &shard, fill % 2, fill as u8, BATCH).await;
                fill += 1;
            }
            w.sleep(Duration::from_secs(35)).await;
            // Write enough to reuse the journal files that the next checkpoint frees.
            for _ in 0..seed * 2 {
                produce(&w, &shard, fill % 2, fill as u8, BATCH).await;
                fill += 1;
            }
            (fills(&shard).await, shard.stats().checkpoints_failed)
        });
        stalled += failed;
        assert_eq!(after_crash(&world, SEGMENT, JOURNAL), before, "seed {seed}, {slot}");
    }
    assert!(stalled >= 40, "{stalled} writes of a checkpoint had no answer");
}

/// Regression test: after a failed flush, the whole segment was read back, and old corruption was mistaken for data
/// that the flush had dropped. Checkpoints then stopped, and the core rejected appends once its journal was full.
#[test]
fn old_corruption_is_not_attributed_to_a_failed_flush() {
    const JOURNAL: usize = 2048 * KIB;
    const BATCH: usize = 50 * KIB;
    const BEFORE: u8 = 250;
    let world = World::new(4);
    world.run(|w| async move {
        let shard = open(&w, 64 * 1024 * KIB, JOURNAL).await;
        for fill in 0..BEFORE {
            produce(&w, &shard, 0, fill, BATCH).await;
            produce(&w, &shard, 1, fill, BATCH).await;
        }
        let segment = format!("topics/{}/0/{:020}.log", key(0).topic, 0);
        assert!(w.harm(&segment, 10, PageCorruption::Zeros));
        let (read, failed) = (w.counters().segment_bytes_read, shard.stats().checkpoints_failed);
        once(&w, |f, on| f.eio_flush_of_many = on);
        while shard.stats().checkpoints_failed == failed {
            produce(&w, &shard, 0, 251, BATCH).await;
            produce(&w, &shard, 1, 251, BATCH).await;
        }
        let taken = shard.stats().checkpoints;
        while shard.stats().checkpoints < taken + 2 {
            produce(&w, &shard, 0, 252, BATCH).await;
            produce(&w, &shard, 1, 252, BATCH).await;
        }
        let read = w.counters().segment_bytes_read - read;
        assert!(read < 8 * 1024 * KIB as u64, "{read} bytes of {}", 2 * usize::from(BEFORE) * BATCH);
    });
}

/// Regression test: an oversized checkpoint was written but could not be loaded. Every later checkpoint written to
/// the same file was then rejected too, because the file was still too long.
#[test]
fn checkpoint_is_loaded_from_an_oversized_file() {
    const TOO_LONG: u64 = (1 << 30) + 4096;
    const JOURNAL: usize = 512 * KIB;
    let world = World::new(5);
    let before = world.run(|w| async move {
        let shard = open(&w, 4096 * KIB, JOURNAL).await;
        for fill in 0..100 {
            produce(&w, &shard, 0, fill, 20 * KIB).await;
        }
        assert!(shard.stats().checkpoints > 1);
        fills(&shard).await
    });
    world.kill();
    world.run(|w| async move {
        let disk = w.disk(POOL);
        for slot in ["checkpoint-0", "checkpoint-1"] {
            let name = FileName::core_dir(CoreId(0)).join(slot);
            let file = disk.open(&name, Open::Existing).await.expect("there");
            disk.allocate(&file, TOO_LONG).await.expect("there is space");
            disk.flush(&file).await.expect("flushed");
        }
    });
    assert_eq!(after_crash(&world, 4096 * KIB, JOURNAL), before);
    world.run(|w| async move {
        let names = w.disk(POOL).list(&FileName::core_dir(CoreId(0))).await.expect("listed");
        let slots = names.iter().filter(|entry| entry.name.base().starts_with("checkpoint-"));
        let least = slots.map(|entry| entry.len).min();
        assert!(least.is_some_and(|len| len < 1 << 20), "the one that was written is cut: {least:?}");
    });
}

/// Regression test: a checkpoint's flush failed. The next startup loaded that checkpoint, flushed it without
/// rewriting it, and lost power while overwriting the other checkpoint. Both checkpoints were lost, and the broker
/// could not start again.
#[test]
fn checkpoint_whose_flush_failed_is_made_durable_before_overwriting_the_other() {
    // With this many partitions, a checkpoint spans several sectors and can be torn.
    const MANY: i32 = 24;
    const ROUNDS: i32 = 5;
    let hosted = || hosted(MANY, &TopicSettings::default());
    // The journal is too small to still hold all frames since the older checkpoint, so recovery cannot fall back to
    // that checkpoint.
    let journals = || ShardSettings { journal_files: 3, ..journals(32 * KIB as u64) };
    let open = async move |world: &World| storage::open(world, POOL, &hosted(), journals()).await.0;
    let recovers = |world: &World| {
        let inner = world.clone();
        world.run_until_crash_point(async move {
            sim_machine::recover(&inner.disk(POOL), &hosted(), 1, inner.now()).await.is_ok()
        })
    };
    let killed = |seed| {
        let world = World::new(seed);
        world.run(async move |w| {
            let shard = open(&w).await;
            for fill in 0..ROUNDS * MANY {
                produce(&w, &shard, fill % MANY, fill as u8, 4 * KIB).await;
            }
        });
        world.kill();
        world
    };
    for (seed, stopped) in (0..160).zip([8, 7].into_iter().cycle()) {
        // Fail the flush of recovery's checkpoint. It is followed by six more disk operations: a directory sync and
        // five operations on the inventory.
        let (sound, world) = (killed(seed), killed(seed));
        assert_eq!(recovers(&sound), Some(true));
        world.faults(|f| f.eio_at = [sound.counters().ops - 6].into());
        assert_eq!(recovers(&world), Some(false), "seed {seed}");
        world.kill();
        world.set_crash_point(Some(CrashPoint {
            step: world.persist_steps() + stopped,
            side: StepSide::After,
        }));
        recovers(&world);
        world.set_crash_point(None);
        world.crash();
        world.run(async move |w| {
            let shard = open(&w).await;
            for index in 0..MANY {
                let fills = storage::fills(&shard, key(index)).await;
                let sent: Vec<u8> = (0..ROUNDS).map(|round| (round * MANY + index) as u8).collect();
                assert_eq!(fills, sent, "seed {seed}");
            }
        });
    }
}

/// A checkpoint asks for a partition to be rewritten after a failed flush. The segment workers drop that request if
/// the partition is locked, so releasing the lock must queue the partition again.
#[test]
fn checkpoint_resumes_after_a_flush_fails_during_a_retention_roll() {
    let world = World::new(1);
    world.run(|w| async move {
        let settings = TopicSettings { retention_bytes: Some(0), ..TopicSettings::default() };
        let (shard, _) = storage::open(&w, POOL, &hosted(1, &settings), journals(2 << 20)).await;
        w.run_clock(&shard, Duration::from_millis(20));
        produce(&w, &shard, 0, 1, 10 * KIB).await;
        // The first retention pass only causes the batch to be written to its segment, without a flush.
        shard.retention().apply_retention(w.now()).await;
        w.sleep(Duration::from_secs(1)).await;

        // The second retention pass holds the partition's write lock throughout a slow write.
        w.faults(|f| f.writes_late = Duration::from_secs(3));
        let (rolling, now) = (shard.clone(), w.now());
        let retention = w.start(async move { rolling.retention().apply_retention(now).await });
        w.sleep(Duration::from_millis(500)).await;

        w.faults(|f| {
            (f.writes_late, f.eio_ppm, f.eio_ops) = (Duration::ZERO, 1_000_000, vec![DiskOp::Flush])
        });
        assert!(shard.checkpointer().checkpoint_both().await.is_err(), "the checkpoint's flush must fail");
        w.faults(|f| f.eio_ppm = 0);
        let retrying = shard.clone();
        let retry = w.start(async move { retrying.checkpointer().checkpoint_both().await });
        w.sleep(Duration::from_millis(500)).await;
        assert!(!retention.is_ready() && !retry.is_ready(), "the retry must be waiting for retention's lock");

        w.sleep(Duration::from_secs(10)).await;
        assert!(retry.is_ready(), "the checkpoint is still waiting for the rewrite");
        assert!(matches!(retry.join().await, Ok(true)));
        assert_eq!(storage::fills(&shard, key(0)).await, [1], "the failed roll must not delete the batch");
    });
}
