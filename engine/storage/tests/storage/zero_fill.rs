//! Zero-filling of journal files while several shards of one disk commit to them.

use std::time::Duration;

use base::CoreId;
use base::io::{Disk, FileName};
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, fills, journals, key, on_core};
use sim_machine::start::recover_each;
use sim_machine::{SimDisk, World};
use storage::shard::{DiskScheduler, Shard, ShardSettings};

const MIB: u64 = 1 << 20;
const SHARDS: u16 = 4;

/// Starts shards that each add a file of 32 MiB after 2 MiB of frames, and need it after 4 MiB.
async fn open(world: &World) -> Vec<Shard<SimDisk>> {
    world.disable_invariant_checks();
    world.faults(|f| (f.is_quiet, f.is_write_through) = (true, true));
    let scheduler = DiskScheduler::default();
    scheduler.set_write_through(true);

    let topic = TopicSettings { retention_ms: None, ..TopicSettings::default() };
    let hosted: Vec<_> = (0..SHARDS).map(|p| on_core(p, key(p.into()), &topic)).collect();
    let disks: Vec<_> = (0..SHARDS).map(|_| world.disk(16 << 20)).collect();
    let mut shards = Vec::new();
    for core in recover_each(&disks, &hosted, world.now()).await.unwrap().cores {
        let settings =
            ShardSettings { scheduler: scheduler.clone(), journal_bytes: 32 * MIB, ..journals(4 * MIB) };
        let shard = core.open(settings, world.now()).await.unwrap();
        world.run_shard(&shard);
        world.run_clock(&shard, Duration::from_millis(50));
        shards.push(shard);
    }
    shards
}

/// Commits 1 MiB on each shard, in 64 frames.
async fn commit_one_mib(world: &World, shards: &[Shard<SimDisk>]) {
    let batch = batch(1, 15_000);
    for _ in 0..64 {
        let mut tickets = Vec::new();
        for (partition, shard) in (0..).zip(shards) {
            tickets.push(append(world, shard, key(partition), &batch).await);
        }
        for (shard, ticket) in shards.iter().zip(tickets) {
            shard.until_durable(ticket).await.unwrap();
        }
        world.sleep(Duration::from_millis(5)).await;
    }
}

/// The bytes written to neither frames nor segments, which are nearly all zeros.
fn zeros(world: &World, shards: &[Shard<SimDisk>]) -> u64 {
    let data = shards.iter().map(|shard| shard.stats().journal_bytes + shard.stats().segment_bytes);
    world.counters().bytes_written.saturating_sub(data.sum())
}

#[test]
fn zeros_stay_ahead_of_the_commits_without_a_burst_and_replace_no_frame() {
    let world = World::new(1);
    world.run(async |w| {
        let shards = open(&w).await;
        for mib in 0..12 {
            let (before, synced) = (zeros(&w, &shards), w.counters().synced_writes);
            commit_one_mib(&w, &shards).await;

            // The zeros first have to gain their lead.
            let limit = if mib < 4 { 4 * MIB } else { 2 * MIB };
            let written = zeros(&w, &shards).saturating_sub(before) / u64::from(SHARDS);
            assert!(written <= limit, "{written} zeros per shard in MiB {mib}");

            let overwrites = (w.counters().synced_writes - synced) / u64::from(SHARDS);
            assert!(overwrites >= 52, "{overwrites} of 64 commits took one operation in MiB {mib}");
        }
        assert!(shards.iter().all(|shard| shard.stats().appends_waited == 0));
    });

    world.crash();
    world.run(async |w| {
        for (partition, shard) in (0..).zip(open(&w).await) {
            assert_eq!(fills(&shard, key(partition)).await, [1; 12 * 64]);
        }
    });
}

#[test]
fn idle_shards_share_one_slow_pace() {
    World::new(1).run(async |w| {
        let shards = open(&w).await;
        for _ in 0..3 {
            commit_one_mib(&w, &shards).await;
        }
        w.sleep(Duration::from_secs(2)).await;

        let before = zeros(&w, &shards);
        w.sleep(Duration::from_secs(2)).await;
        let written = zeros(&w, &shards) - before;
        assert!((2 * MIB..6 * MIB).contains(&written), "{written} zeros");
    });
}

#[test]
fn frame_moves_to_another_file_if_timed_out_zeros_could_still_replace_it() {
    World::new(1).run(async |w| {
        let shards = open(&w).await;
        let shards = &shards[..1];
        time_out_zeros_after(&w, shards, 5).await;

        commit_one_mib(&w, shards).await;
        assert_eq!(shards[0].stats().journals_failed, 1);
    });
}

#[test]
fn free_file_with_timed_out_zeros_is_not_left_for_the_next_start() {
    World::new(1).run(async |w| {
        let shards = open(&w).await;
        time_out_zeros_after(&w, &shards[..1], 3).await;
        shards[0].close(w.now()).await.unwrap();

        let files = w.disk(16 << 20).list(&FileName::core_dir(CoreId(0))).await.unwrap();
        assert!(files.iter().all(|file| file.name.base() != "journal-00000001"));
    });
}

/// Commits `mib` MiB, and then lets a write of zeros to the second file time out.
async fn time_out_zeros_after(world: &World, shards: &[Shard<SimDisk>], mib: u32) {
    for _ in 0..mib {
        commit_one_mib(world, shards).await;
    }
    world.sleep(Duration::from_secs(2)).await;

    world.faults(|f| f.stall_writes_of = Some("journal-00000001"));
    world.sleep(Duration::from_secs(120)).await;
    world.faults(|f| f.stall_writes_of = None);
    assert_eq!(shards[0].stats().journals_failed, 0);
}
