//! Tests that segment writes and relaxed appends proceed evenly instead of in bursts.

use std::time::Duration;

use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, recover};
use storage::shard::{Shard, ShardSettings};

const MIB: u64 = 1 << 20;

async fn start(
    world: &World,
    partitions: i32,
    topic: &TopicSettings,
    settings: ShardSettings,
) -> Shard<SimDisk> {
    world.disable_invariant_checks();
    world.faults(|faults| faults.is_quiet = true);

    let disk = world.disk(32 << 20);
    let mut recovered = recover(&disk, &hosted(partitions, topic), 1, world.now()).await.expect("recovery");
    let shard = recovered.cores.remove(0).open(settings, world.now()).await.expect("open");
    world.run_shard(&shard);
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

fn relaxed() -> TopicSettings {
    TopicSettings { flush_messages: u64::MAX, ..TopicSettings::default() }
}

#[test]
fn partitions_that_become_due_together_are_written_one_at_a_time() {
    for topic in [TopicSettings::default(), relaxed()] {
        World::new(1).run(async move |world| {
            let shard = start(&world, 16, &topic, journals(64 * MIB)).await;
            world.faults(|faults| faults.writes_late = Duration::from_micros(400));
            let batch = batch(1, 16_000);

            // This is 16 MB/s, and every partition has a full write after 270 ms.
            let mut most_written = 0;
            for partition in (0..16).cycle().take(1000) {
                append(&world, &shard, key(partition), &batch).await;
                if partition % 16 == 15 {
                    for _ in 0..16 {
                        let before = shard.stats().segment_bytes;
                        world.sleep(Duration::from_millis(1)).await;
                        most_written = most_written.max(shard.stats().segment_bytes - before);
                    }
                }
            }

            assert!(shard.stats().segment_bytes > 12 * MIB && shard.stats().appends_waited == 0);
            assert!(most_written < 600_000, "{most_written} bytes were written within a millisecond");
        });
    }
}

#[test]
fn relaxed_producers_that_outrun_the_disk_are_paced_instead_of_stopped() {
    World::new(1).run(async |world| {
        let shard = start(&world, 16, &relaxed(), ShardSettings::default()).await;
        world.faults(|faults| faults.flushes_late = Duration::from_millis(5));
        let batch = batch(1, 200_000);

        let mut waits = Vec::new();
        for partition in (0..16).cycle().take(3000) {
            let began = world.now().mono;
            produce(&world, &shard, key(partition), &batch).await;
            waits.push(world.now().mono.since(began));
        }

        let stops = waits[800..].iter().filter(|wait| **wait > Duration::from_millis(2)).count();
        assert!(shard.stats().checkpoints > 20, "the lane was reused often");
        assert!(stops <= 3, "the producer was stopped {stops} times");
    });
}
