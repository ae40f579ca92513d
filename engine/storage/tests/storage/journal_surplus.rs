//! Tests that a journal that has outgrown its configured size shrinks when disk space is low.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings, SpaceLimits};
use base::io::DiskOp;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, script as storage};

const FILE_BYTES: u64 = 256 << 10;
const FLOOR: u64 = 2 << 20;

async fn open(world: &World, flush_messages: u64) -> Shard<SimDisk> {
    let settings = ShardSettings {
        space: SpaceLimits { floor: Some(FLOOR), ballast: 0, shards: 1 },
        journal_files: 2,
        extent_bytes_min: usize::MAX,
        extent_bytes_min_reused: usize::MAX,
        ..journals(FILE_BYTES)
    };
    let topic = TopicSettings { flush_messages, ..TopicSettings::default() };
    storage::open(world, 8 << 20, &hosted(1, &topic), settings).await.0
}

/// Lets the shard work without appends, and returns the size of its journal files afterwards.
async fn journal_bytes_after_idling(world: &World, shard: &Shard<SimDisk>) -> u64 {
    for _ in 0..8 {
        shard.poll_disk_space(world.now()).await.expect("a disk that works");
        world.sleep(Duration::from_millis(250)).await;
        shard.tick(world.now());
    }
    world.used_by(|name| name.contains("/journal-"))
}

#[test]
fn idle_shard_deletes_the_journal_file_of_an_oversized_frame_once_space_is_low() {
    // The durable lane, and then the relaxed lane.
    for flush_messages in [1, 1_000] {
        let world = World::new(1);
        world.run(|world| async move {
            let shard = open(&world, flush_messages).await;
            produce(&world, &shard, key(0), &batch(0, 100)).await;
            produce(&world, &shard, key(0), &batch(1, 900_000)).await;
            let grown = journal_bytes_after_idling(&world, &shard).await;
            assert!(grown >= 5 * FILE_BYTES, "the large file is kept while there is space: {grown}");

            let used = world.used();
            world.faults(|faults| faults.capacity = Some(used + FLOOR - FILE_BYTES));
            let shrunk = journal_bytes_after_idling(&world, &shard).await;
            assert!(shrunk <= grown - 4 * FILE_BYTES, "{shrunk} of {grown} bytes remain");
            produce(&world, &shard, key(0), &batch(2, 100)).await;
        });

        world.faults(|faults| faults.capacity = None);
        world.crash();
        world.run(|world| async move {
            let found = fills(&open(&world, flush_messages).await, key(0)).await;
            // A relaxed topic may lose the batch that no checkpoint covers.
            assert!(found == [0, 1, 2] || flush_messages > 1 && found == [0, 1], "{found:?}");
        });
    }
}

#[test]
fn idle_shard_retries_the_failed_removal_of_a_journal_file() {
    let world = World::new(1);
    world.run(|world| async move {
        let shard = open(&world, 1).await;
        produce(&world, &shard, key(0), &batch(0, 100)).await;
        produce(&world, &shard, key(0), &batch(1, 900_000)).await;
        let grown = journal_bytes_after_idling(&world, &shard).await;

        let used = world.used();
        world.faults(|faults| {
            faults.capacity = Some(used + FLOOR - FILE_BYTES);
            (faults.eio_ppm, faults.eio_ops) = (1_000_000, vec![DiskOp::Remove]);
        });
        for _ in 0..16 {
            // The check may fail to remove the ballast file.
            let _ = shard.poll_disk_space(world.now()).await;
            world.sleep(Duration::from_millis(250)).await;
            shard.tick(world.now());
        }
        let kept = world.used_by(|name| name.contains("/journal-"));
        assert!(kept >= grown, "a journal file was truncated: {kept} of {grown} bytes remain");

        world.faults(|faults| faults.eio_ppm = 0);
        let shrunk = journal_bytes_after_idling(&world, &shard).await;
        assert!(shrunk <= kept - 4 * FILE_BYTES, "{shrunk} of {kept} bytes remain");
    });

    world.faults(|faults| faults.capacity = None);
    world.crash();
    world.run(|world| async move {
        assert_eq!(fills(&open(&world, 1).await, key(0)).await, [0, 1]);
    });
}
