//! Deleted records leave the journal, the checkpoints and reused files within ten minutes.

use std::time::Duration;

use base::io::{Disk, DiskOp, FileName};
use base::record::{BatchBuilder, Codec};
use base::{CoreId, Offset, PartitionKey, TopicId};
use futures_util::future::join;
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{batch, fills, journals, on_core, open, produce};
use sim_machine::{SimDisk, SimRuntime, World, recover};
use storage::shard::{DeleteRecords, Shard, ShardSettings};

const MINUTE: Duration = Duration::from_secs(60);
const GUARANTEE: Duration = Duration::from_secs(600);
const POOL: usize = 8 << 20;

/// The byte that the values of deleted records consist of.
const SECRET: u8 = 0xA7;

/// A segment holds about ten batches of this size.
const BATCH: usize = 10_000;

/// Each partition has a topic of its own.
fn key(partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(100 + partition as u128)), index: 0 }
}

fn topic() -> TopicSettings {
    TopicSettings { segment_bytes: 105_000, retention_ms: None, ..TopicSettings::default() }
}

fn settings() -> ShardSettings {
    ShardSettings { reuse_bytes_min: 0, ..journals(256 << 10) }
}

/// Starts a shard that hosts these partitions, with all its background tasks.
async fn start(world: &World, partitions: &[i32], topic: &TopicSettings) -> Shard<SimDisk> {
    let hosted = Vec::from_iter(partitions.iter().map(|index| on_core(0, key(*index), topic)));
    let mut recovered = recover(&world.disk(POOL), &hosted, 1, world.now()).await.expect("recovery");
    assert_eq!((recovered.report.frames_corrupt, recovered.report.partitions_quarantined), (0, vec![]));

    let shard = recovered.cores.remove(0).open(settings(), world.now()).await.expect("open");
    let _ = shard.start_tasks(&SimRuntime::new(world.clone(), true), Duration::from_millis(500), |_| {});

    // As in a broker, because a power loss can undo the removal of a directory.
    if !partitions.contains(&0) {
        shard.host().remove_deleted_topics(&[key(0).topic]).await.expect("removed");
    }
    shard
}

/// The files that hold a part of a deleted record.
fn holders(world: &World) -> Vec<String> {
    let holds_secret = |bytes: &[u8]| bytes.as_chunks::<32>().0.contains(&[SECRET; 32]);
    let files = world.visible_files(|_| true).into_iter();
    files.filter(|(_, bytes)| holds_secret(bytes)).map(|(name, _)| name).collect()
}

fn is_held_by(world: &World, kind: &str) -> bool {
    holders(world).iter().any(|name| name.contains(kind))
}

#[track_caller]
fn assert_erased(world: &World) {
    assert_eq!(holders(world), [""; 0]);
}

async fn send(world: &World, shard: &Shard<SimDisk>, partition: i32, fill: u8, batches: usize) {
    for _ in 0..batches {
        produce(world, shard, key(partition), &batch(fill, BATCH)).await;
    }
}

async fn checkpoint(shard: &Shard<SimDisk>) {
    assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
}

/// Deletes partition 0, whose records are in the journal and in both checkpoints. Partition 1 keeps one record.
async fn delete_a_partition(world: &World, topic: &TopicSettings) -> Shard<SimDisk> {
    let shard = start(world, &[0, 1], topic).await;
    send(world, &shard, 0, SECRET, 33).await;
    checkpoint(&shard).await;
    send(world, &shard, 1, 1, 1).await;

    shard.delete(key(0)).await.expect("deleted");
    assert!(is_held_by(world, "/journal-") && is_held_by(world, "/checkpoint-"), "{:?}", holders(world));
    shard
}

/// Fills one segment of partition 0 and deletes it, which leaves its file for reuse.
async fn expire_a_segment(world: &World, shard: &Shard<SimDisk>) {
    send(world, shard, 0, SECRET, 10).await;
    send(world, shard, 0, 1, 1).await;
    checkpoint(shard).await;

    let request = DeleteRecords { key: key(0), before: Some(Offset(10)) };
    assert_eq!(shard.retention().delete_records(&[request]).await, [Ok(Offset(10))]);
    shard.retention().apply_retention(world.now()).await;
    assert!(shard.stats().reusable_bytes > 0);
}

#[test]
fn deleted_partition_leaves_both_lanes_and_the_checkpoints_and_the_shard_then_rests() {
    for flush_messages in [1, u64::MAX] {
        World::new(1).run(async move |w| {
            let shard = delete_a_partition(&w, &TopicSettings { flush_messages, ..topic() }).await;
            w.sleep(GUARANTEE).await;
            assert_erased(&w);
            assert_eq!(fills(&shard, key(1)).await, [1]);

            let work = || (shard.stats().commits, shard.stats().checkpoints, w.file_names(|_| true));
            let before = work();
            w.sleep(2 * GUARANTEE).await;
            assert_eq!(work(), before);
        });
    }
}

#[test]
fn restart_does_not_postpone_the_erasure() {
    for is_clean in [false, true] {
        let world = World::new(1);
        world.run(async move |w| {
            let shard = delete_a_partition(&w, &topic()).await;
            w.sleep(6 * MINUTE).await;
            if is_clean {
                shard.close(w.now()).await.expect("closed");
            }
        });
        world.crash();

        world.run(async |w| {
            let shard = start(&w, &[1], &topic()).await;
            w.sleep(4 * MINUTE).await;
            assert_erased(&w);
            assert_eq!(fills(&shard, key(1)).await, [1]);
        });
    }
}

#[test]
fn power_loss_at_any_step_of_the_erasure_loses_nothing_and_keeps_nothing() {
    for step in 1.. {
        let world = World::new(step);
        let shard = world.run(async |w| delete_a_partition(&w, &topic()).await);
        world.pass(6 * MINUTE);

        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));
        world.pass(2 * MINUTE);
        let has_finished = !world.is_at_crash_point();
        world.set_crash_point(None);
        world.crash();
        drop(shard);

        world.run(async |w| {
            let shard = start(&w, &[1], &topic()).await;
            w.sleep(2 * MINUTE).await;
            assert_erased(&w);
            assert_eq!(fills(&shard, key(1)).await, [1]);
        });
        if has_finished {
            return assert!(step > 10, "the erasure ended after {step} steps");
        }
    }
}

#[test]
fn either_checkpoint_can_be_lost_after_the_erasure() {
    for name in ["checkpoint-0", "checkpoint-1"] {
        let world = World::new(1);
        world.run(async |w| {
            delete_a_partition(&w, &topic()).await;
            w.sleep(GUARANTEE).await;
        });
        world.crash();
        world.edit_file(&format!("{}/{name}", FileName::core_dir(CoreId(0))), |bytes| bytes[20] ^= 1);

        world.run(async |w| assert_eq!(fills(&start(&w, &[1], &topic()).await, key(1)).await, [1]));
    }
}

#[test]
fn busy_journal_keeps_its_files_and_erases_the_tails_that_frames_do_not_reach() {
    World::new(1).run(async |w| {
        let endless = TopicSettings { segment_bytes: 1 << 30, ..topic() };
        let shard = start(&w, &[0, 1], &endless).await;
        // One-block frames fill each file to its end. Two of the large ones leave a tail.
        for _ in 0..400 {
            produce(&w, &shard, key(0), &batch(SECRET, 3_000)).await;
        }
        shard.delete(key(0)).await.expect("deleted");

        let journal_files = || w.file_names(|name| name.contains("/journal-"));
        let before = journal_files();
        for _ in 0..60 {
            produce(&w, &shard, key(1), &batch(1, 100_000)).await;
            w.sleep(GUARANTEE / 60).await;
        }

        assert_erased(&w);
        assert!(
            before.iter().all(|name| journal_files().contains(name)),
            "{before:?}, {:?}",
            journal_files()
        );
    });
}

#[test]
fn expired_segment_file_is_deleted_unless_it_is_reused() {
    World::new(1).run(async |w| {
        let shard = start(&w, &[0], &topic()).await;
        expire_a_segment(&w, &shard).await;

        // It outlasts the default interval between retention checks.
        w.sleep(5 * MINUTE).await;
        assert!(shard.stats().reusable_bytes > 0);
        w.sleep(5 * MINUTE).await;
        assert_erased(&w);
    });
}

#[test]
fn segment_in_a_reused_file_is_rolled_only_if_it_has_not_overwritten_the_file() {
    for (batches, crashes, rolls) in [(2, false, 1), (2, true, 1), (11, false, 0)] {
        let world = World::new(1);
        let mut shard = world.run(async move |w| {
            let shard = start(&w, &[0, 1], &topic()).await;
            shard.update(key(1), TopicSettings { segment_bytes: 1 << 20, ..topic() });
            expire_a_segment(&w, &shard).await;

            send(&w, &shard, 1, 2, batches).await;
            checkpoint(&shard).await;
            assert_eq!((shard.stats().reusable_bytes, is_held_by(&w, ".log")), (0, rolls > 0));
            shard
        });
        if crashes {
            world.crash();
            shard = world.run(async |w| start(&w, &[0, 1], &topic()).await);
        }

        world.pass(GUARANTEE);
        assert_erased(&world);
        assert_eq!(shard.stats().segments_trimmed, rolls);
        assert_eq!(world.run_until(async move { fills(&shard, key(1)).await }), vec![2; batches]);
    }
}

#[test]
fn segment_whose_reused_file_failed_to_open_keeps_its_records_when_leftovers_are_deleted() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = start(&w, &[0], &topic()).await;
        expire_a_segment(&w, &shard).await;
        shard.create(on_core(0, key(1), &topic()));
        send(&w, &shard, 1, 2, 1).await;

        // Opening a reused file flushes it.
        w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        let delete_leftovers = async {
            let deadline = w.now().mono.after(Duration::from_secs(1));
            while shard.stats().segment_errors == 0 {
                assert!(w.now().mono < deadline, "the segment was opened without an error");
                w.sleep(Duration::from_millis(1)).await;
            }

            w.faults(|f| f.eio_ppm = 0);
            shard.retention().apply_retention(w.now()).await;
        };
        join(checkpoint(&shard), delete_leftovers).await;
    });
    world.crash();

    world.run(async |w| assert_eq!(fills(&start(&w, &[0, 1], &topic()).await, key(1)).await, [2]));
}

#[test]
fn partition_that_fills_its_segments_too_slowly_reuses_no_file() {
    World::new(1).run(async |w| {
        let shard = start(&w, &[0, 1], &topic()).await;
        send(&w, &shard, 1, 2, 10).await;
        checkpoint(&shard).await;
        w.sleep(GUARANTEE).await;

        expire_a_segment(&w, &shard).await;
        send(&w, &shard, 1, 2, 2).await;
        checkpoint(&shard).await;
        assert!(shard.stats().reusable_bytes > 0);
    });
}

#[test]
fn value_that_compaction_removed_leaves_the_journal() {
    World::new(1).run(async |w| {
        let shard = start(&w, &[0], &TopicSettings { cleanup: Cleanup::Compact, ..topic() }).await;
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, ..CleanerSettings::default() });
        for fill in std::iter::once(SECRET).chain(1..12) {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(1_000, Some(b"key"), Some(&[fill; BATCH]), &[]);
            produce(&w, &shard, key(0), &builder.finish()).await;
        }
        checkpoint(&shard).await;

        w.sleep(MINUTE).await;
        assert!(shard.stats().compactions > 0 && is_held_by(&w, "/journal-"));
        w.sleep(GUARANTEE - MINUTE).await;
        assert_erased(&w);
    });
}

#[test]
fn files_that_the_previous_release_kept_for_reuse_are_deleted() {
    World::new(1).run(async |w| {
        let (disk, dir) = (w.disk(POOL), FileName::core_dir(CoreId(0)));
        disk.make_dir(&dir).await.expect("created");
        disk.replace(&dir.join("free-00000007"), vec![SECRET; 3 << 20]).await.expect("written");

        open(&w, POOL, &[], settings()).await;
        w.sleep(Duration::from_secs(1)).await;
        assert_erased(&w);
    });
}
