//! Tests the cost of a clean shutdown and the files that it leaves.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::storage::shard::{RecoveryReport, Shard, ShardSettings};
use base::io::DiskOp;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, script as storage};

const POOL: usize = 8 << 20;
const PARTITIONS: i32 = 400;

async fn open(world: &World) -> (Shard<SimDisk>, RecoveryReport) {
    let hosted = hosted(PARTITIONS, &TopicSettings::default());
    storage::open(world, POOL, &hosted, ShardSettings::default()).await
}

/// A service manager kills a process that takes minutes to stop. The broker took that long on a slow disk when it
/// needed ten flushes per partition.
#[test]
fn clean_shutdown_needs_few_syncs_regardless_of_partition_count() {
    let world = World::new(1);
    let bytes = world.run(|w| async move {
        let (shard, _) = open(&w).await;
        let batch = storage::batch(7, 5000);
        let mut last = shard.durable();
        for index in 0..PARTITIONS {
            last = storage::append(&w, &shard, key(index), &batch).await;
        }
        shard.until_durable(last).await.expect("online");
        let before = w.counters().syncs;
        shard.close(w.now()).await.expect("closed");
        let syncs = w.counters().syncs - before;
        assert!(syncs < 30, "{syncs} times for {PARTITIONS} partitions");
        batch.len()
    });
    world.crash();
    for index in 0..PARTITIONS {
        let dir = format!("topics/{}/{index}/", key(index).topic);
        let files = world.files(|name| name.starts_with(&dir));
        let names: Vec<&str> = files.iter().map(|(name, _)| &name[dir.len()..]).collect();
        let log = format!("{:020}.log", 0);
        let (index, times) = (format!("{:020}.index", 0), format!("{:020}.timeindex", 0));
        assert_eq!(names, [&*index, &log, &times, "leader-epoch-checkpoint", "partition.metadata"]);
        assert_eq!(files[1].1.len(), bytes);
        assert!(files[3..].iter().all(|(_, bytes)| !bytes.is_empty()));
    }
    world.run(|w| async move {
        let (shard, report) = open(&w).await;
        assert_eq!((report.frames, report.batches), (0, 0));
        assert_eq!(shard.bounds(key(PARTITIONS - 1)).expect("hosted").high_watermark.0, 1);
    });
}

#[test]
fn clean_shutdown_keeps_unchanged_metadata_files() {
    let world = World::new(2);
    let closed = [0, 1].map(|fill| {
        let closed = world.run(|w| async move {
            let (shard, _) = open(&w).await;
            produce(&w, &shard, key(0), &batch(fill, 10)).await;

            // Only a changed metadata file is renamed.
            w.faults(|faults| {
                (faults.eio_ops, faults.eio_ppm) = (vec![DiskOp::Rename], u32::from(fill) * 1_000_000)
            });
            shard.close(w.now()).await
        });
        world.kill();
        closed
    });
    assert_eq!(closed, [Ok(()), Ok(())]);
}

#[test]
fn shutdown_that_would_be_killed_leaves_the_remaining_segments_to_the_next() {
    const PARTITIONS: i32 = 1_100;
    let world = World::new(3);
    let sealed = [Duration::from_millis(200), Duration::ZERO].map(|writes_late| {
        world.run(|w| async move {
            let hosted = hosted(PARTITIONS, &TopicSettings::default());
            let (shard, _) = storage::open(&w, POOL, &hosted, ShardSettings::default()).await;
            w.run_clock(&shard, Duration::from_millis(100));
            for partition in (0..PARTITIONS).map(key) {
                if storage::fills(&shard, partition).await.is_empty() {
                    assert!(!writes_late.is_zero(), "{partition} has lost its batch");
                    storage::append(&w, &shard, partition, &batch(1, 10)).await;
                }
            }

            w.faults(|faults| faults.writes_late = writes_late);
            shard.close(w.now()).await.expect("closed");
            w.faults(|faults| faults.writes_late = Duration::ZERO);
        });
        world.crash();
        world.files(|name| name.ends_with("partition.metadata")).len()
    });
    assert_eq!(sealed, [1_024, PARTITIONS as usize]);
}

/// Regression test: after a checkpoint's flush failed, nothing rewrote the affected data because the segment writer
/// had already stopped. The final checkpoint waited for that rewrite, so the shutdown hung.
#[test]
fn shutdown_completes_if_a_flush_fails_at_any_step() {
    const PARTITIONS: i32 = 4;
    for steps in 0..200 {
        let world = World::new(steps);
        let shard = world.run(|w| async move {
            let hosted = hosted(PARTITIONS, &TopicSettings::default());
            let (shard, _) = storage::open(&w, POOL, &hosted, journals(64 << 10)).await;
            for n in 0..6 * PARTITIONS {
                produce(&w, &shard, key(n % PARTITIONS), &batch(5, 3_000)).await;
            }
            shard
        });
        world.run_clock(&shard, Duration::from_millis(20));
        let ended = Rc::new(Cell::new(None));
        let (told, now) = (ended.clone(), world.now());
        world.spawn(async move {
            told.set(Some(shard.close(now).await.is_ok()));
        });
        world.run_steps(steps);
        world.faults(|faults| {
            (faults.eio_ops, faults.eio_ppm) = (vec![DiskOp::Flush, DiskOp::SyncDir], 1_000_000)
        });
        world.run_steps(8);
        world.faults(|faults| faults.eio_ppm = 0);
        world.pass(Duration::from_secs(30));
        let is_clean = ended.get().unwrap_or_else(|| panic!("no end: a flush failed after {steps} steps"));
        world.crash();
        let report = world.run(|w| async move {
            let hosted = hosted(PARTITIONS, &TopicSettings::default());
            storage::open(&w, POOL, &hosted, journals(64 << 10)).await.1
        });
        assert!(!is_clean || report.batches == 0, "called clean after {steps} steps: {report:?}");
    }
}
