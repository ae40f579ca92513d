//! Tests that a roll's flush delays only the partitions that are rolling, and that recovery has few rolls to repeat.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings};
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, fills, hosted, key, open, produce, start};
use sim_machine::{SimDisk, World};

const POOL: usize = 8 << 20;

/// More partitions than there are segment workers. The one after them never rolls.
const ROLLING: i32 = 20;

async fn open_rolling(world: &World) -> Shard<SimDisk> {
    let mut hosted = hosted(ROLLING + 1, &TopicSettings { segment_bytes: 8192, ..TopicSettings::default() });
    hosted[ROLLING as usize].settings = TopicSettings::default();

    let shard = open(world, POOL, &hosted, ShardSettings::default()).await.0;
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

#[test]
fn stalled_rolls_hold_only_their_own_producers() {
    World::new(1).run(|world| async move {
        let shard = open_rolling(&world).await;
        world.faults(|faults| faults.stall_writes_of = Some(".timeindex"));
        for (fill, partition) in (0..3).flat_map(|fill| (0..ROLLING).map(move |partition| (fill, partition)))
        {
            assert!(!shard.buffer().must_wait_for_rolls(key(partition)), "held after {fill} batches");
            produce(&world, &shard, key(partition), &batch(fill, 5_000)).await;
        }

        // Twice the pool passes through the shard before the first stalled write fails.
        for _ in 0..2 * POOL / 100_000 {
            produce(&world, &shard, key(ROLLING), &batch(9, 100_000)).await;
        }
        assert_eq!((shard.stats().segments_rolled, shard.stats().segment_errors), (0, 0));
        assert!((0..=ROLLING).all(|p| shard.buffer().must_wait_for_rolls(key(p)) == (p < ROLLING)));
        assert_eq!(fills(&shard, key(ROLLING / 2)).await, [0, 1, 2]);

        world.faults(|faults| faults.stall_writes_of = None);
        shard.checkpointer().checkpoint_both().await.expect("the disk works");
        assert_eq!(shard.stats().segments_rolled, 2 * ROLLING as u64);
        for partition in (0..ROLLING).map(key) {
            assert!(!shard.buffer().must_wait_for_rolls(partition));
            assert_eq!(fills(&shard, partition).await, [0, 1, 2]);
        }
    });
}

#[test]
fn partitions_that_roll_together_share_flushes() {
    World::new(2).run(|world| async move {
        let shard = open_rolling(&world).await;
        let before = world.counters().syncs;
        for fill in 0..2 {
            for partition in 0..ROLLING {
                append(&world, &shard, key(partition), &batch(fill, 5_000)).await;
            }
        }

        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(shard.stats().segments_rolled, ROLLING as u64);
        assert!(world.counters().syncs - before < ROLLING as u64 / 2, "{:?}", world.counters());
    });
}

#[test]
fn a_roll_whose_flush_fails_is_repeated() {
    World::new(3).run(|world| async move {
        let shard = open_rolling(&world).await;
        world.faults(|faults| faults.eio_flush_of_many = true);
        for fill in 0..2 {
            produce(&world, &shard, key(0), &batch(fill, 5_000)).await;
        }
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(shard.stats().segments_rolled, 0);
        assert!((1..=22).contains(&shard.stats().segment_errors), "a retry waits for a tick");

        world.faults(|faults| faults.eio_flush_of_many = false);
        world.sleep(Duration::from_secs(1)).await;
        produce(&world, &shard, key(0), &batch(2, 10)).await;
        assert_eq!((shard.stats().segments_rolled, fills(&shard, key(0)).await), (1, vec![0, 1, 2]));
    });
}

#[test]
fn recovery_fails_instead_of_repeating_a_failing_roll_forever() {
    let world = World::new(5);
    world.faults(|faults| faults.eio_flush_of_many = true);
    world.run(|world| async move {
        let shard = open_rolling(&world).await;
        for fill in 0..2 {
            produce(&world, &shard, key(0), &batch(fill, 5_000)).await;
        }
    });
    world.kill();

    world.run(|world| async move {
        let hosted = hosted(ROLLING + 1, &TopicSettings::default());
        assert!(start(&world, POOL, &hosted, ShardSettings::default()).await.is_err());

        world.faults(|faults| faults.eio_flush_of_many = false);
        assert_eq!(fills(&open_rolling(&world).await, key(0)).await, [0, 1]);
    });
}

#[test]
fn many_rolls_trigger_a_checkpoint_although_the_journal_is_nearly_empty() {
    World::new(4).run(|world| async move {
        let hosted = hosted(100, &TopicSettings { segment_bytes: 128, ..TopicSettings::default() });
        let shard = open(&world, POOL, &hosted, ShardSettings::default()).await.0;

        for partition in (0..100).cycle().take(2_500).map(key) {
            shard.buffer().until_rolled(partition).await;
            append(&world, &shard, partition, &batch(1, 10)).await;
        }
        world.sleep(Duration::from_secs(5)).await;
        assert_eq!((shard.stats().segments_rolled, shard.stats().checkpoints), (2_400, 1));
    });
}
