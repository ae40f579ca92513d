//! Tests file deletion. Segments leave their partition's directory immediately, and their space is freed gradually,
//! even across crashes.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings, SpaceLimits};
use base::io::{Disk, DiskOp, FileName, Open};
use base::record::{BatchBuilder, Codec};
use base::{CoreId, Offset, PartitionKey, TopicId};
use metadata::config::TopicSettings;
use sim_machine::script::{hosted, journals, key};
use sim_machine::{SimDisk, World, script as storage};

const MIB: u64 = 1 << 20;

/// The bytes freed by one deletion step.
const STEP: u64 = 2 * MIB;

/// The segment size. `SEGMENTS` is the final number of segments, which exceeds the number of files kept for reuse.
const SEGMENT: u64 = 24 * MIB;
const SEGMENTS: usize = 8;
const KEPT: usize = 4;

const TICK: Duration = Duration::from_millis(50);

fn settings() -> TopicSettings {
    TopicSettings { segment_bytes: SEGMENT as u32, retention_ms: None, ..TopicSettings::default() }
}

async fn open(world: &World, floor: u64) -> Shard<SimDisk> {
    let space = SpaceLimits { floor: Some(floor), ballast: 0, shards: 1 };
    let journals = ShardSettings { space, ..journals(4 * MIB) };
    storage::open(world, 8 << 20, &hosted(1, &settings()), journals).await.0
}

async fn fill(world: &World, shard: &Shard<SimDisk>) {
    let value = vec![7; 1 << 20];
    for n in 0..SEGMENTS as u64 * (SEGMENT / MIB) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1_000, None, Some(&value), &[]);
        let batch = builder.finish();
        let appended = loop {
            match shard.append(world.now(), key(0), &batch) {
                Ok(appended) => break appended,
                Err(_) => world.sleep(Duration::from_millis(1)).await,
            }
        };
        shard.until_durable(appended.ticket).await.expect("online");
        if n % 8 == 0 {
            shard.tick(world.now());
        }
    }
}

/// Runs size-based retention until all records have been written to segments and deleted.
async fn delete_all(world: &World, shard: &Shard<SimDisk>) {
    shard.update(key(0), TopicSettings { retention_bytes: Some(0), ..settings() });
    for _ in 0..5 {
        shard.retention().apply_retention(world.now()).await;
        world.sleep(Duration::from_millis(200)).await;
    }
}

async fn logs(world: &World) -> usize {
    let entries = world.disk(1 << 20).list(&FileName::partition_dir(key(0))).await.expect("listed");
    entries.iter().filter(|e| e.name.base().ends_with(".log") && e.len > 0).count()
}

async fn of_core(world: &World, prefix: &str) -> (usize, u64) {
    let entries = world.disk(1 << 20).list(&FileName::core_dir(CoreId(0))).await.expect("listed");
    let found: Vec<u64> =
        entries.iter().filter(|e| e.name.base().starts_with(prefix)).map(|e| e.len).collect();
    (found.len(), found.iter().sum())
}

/// The bytes of deleted files, except for those that are kept for reuse.
async fn queued_bytes(world: &World, shard: &Shard<SimDisk>) -> u64 {
    of_core(world, "dead-").await.1 - shard.stats().reusable_bytes
}

#[test]
fn deleted_segments_are_renamed_at_once_and_freed_one_step_at_a_time() {
    let world = World::new(1);
    world.run(|inner| async move {
        let shard = open(&inner, 0).await;
        fill(&inner, &shard).await;
        assert!(logs(&inner).await > KEPT + 2);
        delete_all(&inner, &shard).await;
        assert_eq!(logs(&inner).await, 0);
        let before = queued_bytes(&inner, &shard).await;
        assert!(before.abs_diff(shard.stats().deleted_bytes) <= STEP);
        assert!(before > 2 * STEP, "{before} bytes wait");
        let mut left = before;
        while left > 0 {
            inner.sleep(4 * TICK).await;
            let now = queued_bytes(&inner, &shard).await;
            assert!(now < left && left - now <= 5 * STEP, "{left} then {now}");
            left = now;
        }
        inner.sleep(4 * TICK).await;
        assert_eq!((of_core(&inner, "dead-").await.0, shard.stats().deleted_bytes), (KEPT, 0));
    });
}

#[test]
fn idle_shard_frees_deleted_segments_without_pausing() {
    let world = World::new(2);
    world.run(|inner| async move {
        let shard = open(&inner, 0).await;
        fill(&inner, &shard).await;
        delete_all(&inner, &shard).await;
        let before = queued_bytes(&inner, &shard).await;
        assert!(before > 2 * STEP, "{before} bytes wait");
        shard.remover().set_quiet(true);
        shard.tick(inner.now());
        inner.sleep(Duration::from_secs(1)).await;
        assert_eq!(of_core(&inner, "dead-").await.0, KEPT, "one tick is enough");
    });
}

#[test]
fn deletion_resumes_after_a_power_loss() {
    for seed in 0..6 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let shard = open(&inner, 0).await;
            fill(&inner, &shard).await;
            delete_all(&inner, &shard).await;
        });
        world.crash();
        world.run(|inner| async move {
            let shard = open(&inner, 0).await;
            assert_eq!(shard.bounds(key(0)).expect("hosted").log_start, Offset(192));
            // Retention removes any segments below the log start offset that reappeared after the power loss.
            // The files that were kept for reuse are freed too, so this may take a step for every part of the log.
            for _ in 0..2 * SEGMENTS as u64 * SEGMENT / STEP {
                shard.tick(inner.now());
                shard.retention().apply_retention(inner.now()).await;
                inner.sleep(TICK).await;
            }
            assert_eq!((logs(&inner).await, queued_bytes(&inner, &shard).await), (0, 0), "seed {seed}");
        });
    }
}

#[test]
fn nearly_full_disk_frees_deleted_segments_immediately() {
    let world = World::new(3);
    world.run(|inner| async move {
        let shard = open(&inner, 8 * MIB).await;
        fill(&inner, &shard).await;
        // The first check releases the preallocated space, which the second one finds taken as well.
        let mut used = 0;
        for _ in 0..2 {
            inner.sleep(TICK).await;
            used = inner.used();
            inner.faults(|f| f.capacity = Some(used + 4 * MIB));
            shard.poll_disk_space(inner.now()).await.expect("a disk that works");
        }
        delete_all(&inner, &shard).await;
        assert_eq!((logs(&inner).await, of_core(&inner, "dead-").await.0), (0, 0));
        assert!(inner.used() < used - 6 * SEGMENT);
    });
}

/// Creates a file as if an earlier broker process had left it behind.
async fn leave(world: &World, name: &FileName, bytes: u64) {
    let disk = world.disk(1 << 20);
    disk.make_dir(&name.parent().expect("a directory")).await.expect("made");
    let file = disk.open(name, Open::OrCreate).await.expect("opened");
    disk.allocate(&file, bytes).await.expect("allocated");
    disk.flush(&file).await.expect("flushed");
}

#[test]
fn leftovers_of_deleted_topics_are_removed_gradually_and_unknown_topics_are_kept() {
    let world = World::new(5);
    world.run(|inner| async move {
        let shard = open(&inner, 0).await;
        let topic = |n| TopicId(uuid::Uuid::from_u128(n));
        let log = |n: u128, index: i32| {
            FileName::partition_dir(PartitionKey { topic: topic(n), index }).join("00000000000000000000.log")
        };
        let stranger = FileName::topic_dir(topic(3)).join("notes");
        leave(&inner, &log(1, 0), 3 * STEP).await;
        leave(&inner, &log(1, 1), 1000).await;
        leave(&inner, &log(2, 0), 1000).await;
        leave(&inner, &log(3, 0), 1000).await;
        leave(&inner, &stranger, 1000).await;
        // Topic 4 has no files.
        shard.host().remove_deleted_topics(&[topic(1), topic(3), topic(4)]).await.expect("a disk that works");
        let topics = || async {
            let disk = inner.disk(1 << 20);
            let entries = disk.list(&FileName::new("topics")).await.expect("listed");
            entries.into_iter().map(|entry| entry.name).collect::<Vec<_>>()
        };
        assert_eq!(topics().await, [FileName::topic_dir(topic(2)), FileName::topic_dir(topic(3))]);
        let disk = inner.disk(1 << 20);
        let left = disk.list(&FileName::topic_dir(topic(3))).await.expect("listed");
        assert_eq!(left.into_iter().map(|entry| entry.name).collect::<Vec<_>>(), [stranger]);
        let before = inner.used_by(|name| name.contains("/dead-"));
        assert!(before >= 2 * STEP, "{before} bytes wait");
        inner.sleep(10 * TICK).await;
        assert_eq!(of_core(&inner, "dead-").await.0, 0);
    });
}

#[test]
fn deleting_the_last_partition_removes_the_topic_directory() {
    let world = World::new(6);
    world.run(|inner| async move {
        let shard = open(&inner, 0).await;
        fill(&inner, &shard).await;
        assert!(logs(&inner).await > 0);
        shard.delete(key(0)).await.expect("a disk that works");
        let topics = inner.disk(1 << 20).list(&FileName::new("topics")).await.expect("listed");
        assert_eq!(topics, []);
    });
}

#[test]
fn failed_deletions_of_expired_segments_are_retried_without_a_restart() {
    for op in [DiskOp::Rename, DiskOp::Truncate, DiskOp::Remove] {
        let world = World::new(7);
        world.run(|inner| async move {
            let shard = open(&inner, 0).await;
            fill(&inner, &shard).await;
            shard.remover().set_quiet(true);
            inner.sleep(Duration::from_secs(1)).await;

            inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![op]));
            delete_all(&inner, &shard).await;
            assert!(logs(&inner).await > 0 || queued_bytes(&inner, &shard).await > 0, "{op:?} did not fail");

            inner.faults(|f| f.eio_ppm = 0);
            for _ in 0..100 {
                shard.tick(inner.now());
                shard.retention().apply_retention(inner.now()).await;
                inner.sleep(TICK).await;
            }
            assert_eq!((logs(&inner).await, queued_bytes(&inner, &shard).await), (0, 0), "{op:?}");
            assert_eq!(shard.stats().deleted_bytes, 0, "{op:?}");
        });
    }
}
