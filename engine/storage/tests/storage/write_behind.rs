//! Tests that background writes start early and are spread out, so that a load that the disk can sustain never waits.

use std::time::Duration;

use base::io::{Disk, IO_BYTES_MAX};
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, hosted, journals, key};
use sim_machine::{SimDisk, World, recover};
use storage::shard::{Shard, ShardSettings};

const MIB: usize = 1 << 20;
const POOL: usize = 16 * MIB;

struct Rig {
    world: World,
    disk: SimDisk,
    shard: Shard<SimDisk>,
}

impl Rig {
    async fn start(world: World, partitions: i32, settings: ShardSettings) -> Rig {
        world.disable_invariant_checks();
        world.faults(|faults| faults.is_quiet = true);
        let (disk, hosted) = (world.disk(POOL), hosted(partitions, &TopicSettings::default()));
        let mut recovered = recover(&disk, &hosted, 1, world.now()).await.expect("recovery");
        let shard = recovered.cores.remove(0).open(settings, world.now()).await.expect("open");
        world.run_shard(&shard);
        world.run_clock(&shard, Duration::from_millis(50));
        Rig { world, disk, shard }
    }

    /// Sends a request of 20 batches every 5 ms, which is 18 MB/s. `partition` maps a batch's number to its partition.
    /// Returns the most files that were opened between two requests.
    async fn produce(&self, requests: i32, partition: impl Fn(i32) -> i32) -> u64 {
        let (batch, mut most_opened) = (batch(1, 4_400), 0);
        for request in 0..requests {
            let opened = self.world.counters().segments_opened;
            for number in request * 20..(request + 1) * 20 {
                append(&self.world, &self.shard, key(partition(number)), &batch).await;
            }
            self.world.sleep(Duration::from_millis(5)).await;
            most_opened = most_opened.max(self.world.counters().segments_opened - opened);
        }
        most_opened
    }
}

#[test]
fn new_topic_never_makes_appends_wait() {
    for partitions in [60, 300, 1000] {
        World::new(1).run(async move |world| {
            let rig = Rig::start(world, partitions, journals(32 << 20)).await;
            rig.produce(250, |number| number % partitions).await;
            let stats = rig.shard.stats();
            assert!(stats.files_opened >= partitions as u64 && stats.checkpoints > 0, "{stats:?}");
            assert_eq!(stats.appends_waited, 0, "{partitions} partitions");
        });
    }
}

#[test]
fn early_writes_are_evenly_spread_and_few() {
    World::new(1).run(async |world| {
        let rig = Rig::start(world, 200, journals(64 << 20)).await;
        let before = rig.world.counters().writes;
        // Frames of 128 KiB reach the deadline after 80 requests.
        let most_opened = rig.produce(4 * 80, |number| number % 200).await;
        assert!(most_opened <= 20, "{most_opened} files were created at once");
        let writes = rig.world.counters().writes - before - rig.shard.stats().commits;
        assert!((3 * 200..5 * 200).contains(&writes), "{writes} segment writes");
    });
}

#[test]
fn quiet_partitions_do_not_make_a_busy_one_wait() {
    World::new(1).run(async |world| {
        let rig = Rig::start(world, 100, journals(32 << 20)).await;
        rig.produce(150, |number| if number < 100 { number } else { 0 }).await;
        assert_eq!(rig.shard.stats().appends_waited, 0);
    });
}

#[test]
fn writes_start_earlier_while_readers_hold_pool_memory() {
    World::new(1).run(async |world| {
        let rig = Rig::start(world, 300, journals(32 << 20)).await;
        let leases = (0..POOL / 4 / IO_BYTES_MAX).map(|_| rig.disk.lease(IO_BYTES_MAX));
        let _held = futures_util::future::join_all(leases).await;
        rig.produce(150, |number| number % 300).await;
        assert_eq!(rig.shard.stats().appends_waited, 0);
    });
}

/// Starts a shard whose journal files need more than ten idle seconds to be zero-filled.
async fn start_zero_fill(world: World) -> Rig {
    let settings =
        ShardSettings { journal_bytes: 32 << 20, journal_fill_bytes: 1 << 30, ..journals(4 << 20) };
    let rig = Rig::start(world, 1, settings).await;
    rig.produce(1, |_| 0).await;

    rig.world.faults(|faults| faults.writes_late = Duration::from_millis(40));
    rig.world.sleep(Duration::from_secs(3)).await;
    assert!(bytes_written_in_a_second(&rig.world).await >= 1 << 20, "no file is being filled");
    rig
}

async fn bytes_written_in_a_second(world: &World) -> u64 {
    let before = world.counters().bytes_written;
    world.sleep(Duration::from_secs(1)).await;
    world.counters().bytes_written - before
}

#[test]
fn failover_on_a_full_disk_does_not_wait_for_the_zero_fill() {
    World::new(1).run(async |world| {
        let rig = start_zero_fill(world).await;
        let commits = rig.shard.stats().commits;
        append(&rig.world, &rig.shard, key(0), &batch(1, 100)).await;
        rig.world.faults(|faults| (faults.capacity, faults.eio_writes_of) = (Some(0), Some("00000000")));
        rig.world.sleep(Duration::from_secs(2)).await;
        let stats = rig.shard.stats();
        assert_eq!(stats.journals_failed, 1);
        assert!(stats.commits > commits && !rig.shard.is_offline());
    });
}

#[test]
fn zero_fill_stops_when_the_directory_is_lost() {
    World::new(1).run(async |world| {
        let rig = start_zero_fill(world).await;
        rig.shard.mark_directory_lost();
        rig.world.sleep(Duration::from_millis(100)).await;
        assert_eq!(bytes_written_in_a_second(&rig.world).await, 0);
    });
}
