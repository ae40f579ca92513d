//! Tests that space preallocated for segments is bounded by the free space, and is released before appends fail.

use std::time::Duration;

use ::storage::shard::{AppendError, Shard, ShardSettings, SpaceLimits};
use base::io::{Disk, FileName};
use futures_util::FutureExt;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, script as storage};

const MIB: u64 = 1 << 20;
const FLOOR: u64 = 2 * MIB;
const PARTITIONS: i32 = 6;

/// Batches of this size are written as extents, which preallocate the most.
const BATCH_BYTES: usize = 200_000;
const BATCHES: u8 = 8;

async fn open(world: &World) -> Shard<SimDisk> {
    let space = SpaceLimits { floor: Some(FLOOR), ballast: 0, shards: 1 };
    let settings = ShardSettings { space, journal_files: 2, ..journals(2 * MIB) };
    storage::open(world, 8 << 20, &hosted(PARTITIONS, &TopicSettings::default()), settings).await.0
}

/// Lets the shard check the free space and finish the work that follows from it.
async fn check_space(world: &World, shard: &Shard<SimDisk>) {
    shard.poll_disk_space(world.now()).await.expect("a disk that works");
    world.sleep(Duration::from_millis(250)).await;
    shard.tick(world.now());
}

/// Fills one partition after another, so that each is idle afterwards. Panics if an append is rejected.
async fn fill_partitions(world: &World, shard: &Shard<SimDisk>) {
    for index in 0..PARTITIONS {
        for fill in 0..BATCHES {
            check_space(world, shard).await;
            produce(world, shard, key(index), &batch(fill, BATCH_BYTES)).await;
        }
    }
}

/// Returns the bytes by which the segment files are longer than their records.
async fn unused_bytes(world: &World, shard: &Shard<SimDisk>) -> u64 {
    let mut unused = 0;
    for key in (0..PARTITIONS).map(key) {
        let entries = world.disk(1 << 20).list(&FileName::partition_dir(key)).await.expect("listed");
        let files: u64 = entries.iter().filter(|e| e.name.base().ends_with(".log")).map(|e| e.len).sum();
        unused += files.saturating_sub(shard.table().log_bytes(key).expect("hosted"));
    }
    unused
}

/// Lets another program take the free space, so that the floor is reached unless the shard releases some.
async fn take_free_space(world: &World, shard: &Shard<SimDisk>) {
    assert!(unused_bytes(world, shard).await > 3 * FLOOR, "the segments were not preallocated");
    let used = world.used();
    world.faults(|faults| faults.capacity = Some(used + FLOOR - 1));
    shard.poll_disk_space(world.now()).await.expect("a disk that works");
}

async fn assert_all_batches_are_intact(shard: &Shard<SimDisk>, extra: u8) {
    for index in 0..PARTITIONS {
        let batches = BATCHES + if index == 0 { extra } else { 0 };
        assert_eq!(fills(shard, key(index)).await, Vec::from_iter(0..batches));
    }
}

#[test]
fn small_disk_is_filled_with_records_and_not_with_preallocated_space() {
    World::new(1).run(|world| async move {
        world.faults(|faults| faults.capacity = Some(24 * MIB));
        let shard = open(&world).await;
        fill_partitions(&world, &shard).await;
        assert_eq!((shard.stats().appends_no_space, shard.stats().segments_trimmed), (0, 0));
        assert!(unused_bytes(&world, &shard).await <= (24 * MIB - world.used()) / 4);
        assert_all_batches_are_intact(&shard, 0).await;
    });
}

#[test]
fn append_waits_for_the_release_of_preallocated_space_and_fails_only_afterwards() {
    let world = World::new(2);
    world.run(|world| async move {
        let shard = open(&world).await;
        fill_partitions(&world, &shard).await;
        take_free_space(&world, &shard).await;
        produce(&world, &shard, key(0), &batch(BATCHES, BATCH_BYTES)).await;
        assert!(shard.stats().segments_trimmed > 0 && shard.stats().appends_no_space == 0);

        let used = world.used();
        world.faults(|faults| faults.capacity = Some(used + FLOOR / 2));
        check_space(&world, &shard).await;
        let refused = shard.append(world.now(), key(0), &batch(0, BATCH_BYTES));
        assert!(matches!(refused, Err(AppendError::NoSpace)), "{refused:?}");
        assert_eq!(unused_bytes(&world, &shard).await, 0);
    });
    world.faults(|faults| faults.capacity = None);
    world.crash();
    world.run(|world| async move { assert_all_batches_are_intact(&open(&world).await, 1).await });
}

#[test]
fn busy_partition_does_not_delay_the_release_of_the_others_and_is_trimmed_later() {
    World::new(2).run(|world| async move {
        let shard = open(&world).await;
        fill_partitions(&world, &shard).await;
        // Retention holds one partition's maintenance lock while it lists the directory, and is not polled again.
        let mut retention = Box::pin(shard.retention().apply_retention(world.now()));
        assert!(retention.as_mut().now_or_never().is_none());
        take_free_space(&world, &shard).await;
        world.sleep(Duration::from_secs(2)).await;
        assert_eq!(shard.stats().segments_trimmed, PARTITIONS as u64 - 1);
        produce(&world, &shard, key(0), &batch(BATCHES, BATCH_BYTES)).await;

        drop(retention);
        world.sleep(Duration::from_secs(1)).await;
        let used = world.used();
        world.faults(|faults| faults.capacity = Some(used + FLOOR / 2));
        for _ in 0..4 {
            check_space(&world, &shard).await;
        }
        assert_eq!(unused_bytes(&world, &shard).await, 0);
        assert_all_batches_are_intact(&shard, 1).await;
    });
}

#[test]
fn space_that_was_preallocated_before_a_crash_is_released_too() {
    let world = World::new(3);
    world.run(|world| async move {
        let shard = open(&world).await;
        fill_partitions(&world, &shard).await;
    });
    world.kill();
    world.run(|world| async move {
        let shard = open(&world).await;
        take_free_space(&world, &shard).await;
        produce(&world, &shard, key(0), &batch(BATCHES, BATCH_BYTES)).await;
        check_space(&world, &shard).await;
        assert_eq!(unused_bytes(&world, &shard).await, 0);
        assert_all_batches_are_intact(&shard, 1).await;
    });
}

#[test]
fn clean_shutdown_completes_partitions_that_were_rolled_or_are_being_rolled() {
    for steps in [0, 1, 2, 4, 8, 16, 1_000] {
        World::new(4).run(move |world| async move {
            let shard = open(&world).await;
            fill_partitions(&world, &shard).await;
            take_free_space(&world, &shard).await;
            world.sleep(Duration::from_micros(250) * steps).await;
            world.run_clock(&shard, Duration::from_millis(50));
            shard.close(world.now()).await.expect("closed");
            assert_eq!(unused_bytes(&world, &shard).await, 0);
            let files = world.visible_files(|name| name.ends_with("/partition.metadata"));
            assert_eq!(files.len(), PARTITIONS as usize);
        });
    }
}

#[test]
fn shard_closes_after_a_trimmed_replica_was_replaced_by_an_empty_one() {
    World::new(2).run(|world| async move {
        let shard = open(&world).await;
        fill_partitions(&world, &shard).await;
        take_free_space(&world, &shard).await;
        world.sleep(Duration::from_secs(2)).await;
        assert!(shard.stats().segments_trimmed > 0);

        world.faults(|faults| faults.capacity = None);
        for replica in hosted(PARTITIONS, &TopicSettings::default()) {
            shard.delete(replica.key).await.expect("deleted");
            shard.create(replica);
        }
        shard.close(world.now()).await.expect("closed");
    });
}
