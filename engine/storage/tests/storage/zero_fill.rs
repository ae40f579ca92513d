//! Zero-filling of journal files while the disk that several shards share is idle.

use std::time::Duration;

use base::CoreId;
use base::io::{Disk, FileName};
use metadata::config::TopicSettings;
use sim_machine::script::{self, batch, fills, journals, key, on_core, produce};
use sim_machine::start::recover_each;
use sim_machine::{SimDisk, World};
use storage::shard::{DiskScheduler, Shard, ShardSettings};

const MIB: u64 = 1 << 20;
const SHARDS: u16 = 3;

/// A shard has a first file of 1 MiB, and up to three of 4 MiB.
const FULL_JOURNAL: u64 = 13 * MIB;

/// Enough idle time to fill all journals.
const FILL_TIME: Duration = Duration::from_secs(10);

/// Starts shards that may each fill `journal_fill_bytes`.
async fn open(world: &World, journal_fill_bytes: u64) -> Vec<Shard<SimDisk>> {
    world.disable_invariant_checks();
    world.faults(|f| (f.is_quiet, f.is_write_through) = (true, true));
    let scheduler = DiskScheduler::default();
    scheduler.set_write_through(true);

    let topic = TopicSettings { retention_ms: None, ..TopicSettings::default() };
    let hosted: Vec<_> = (0..SHARDS).map(|p| on_core(p, key(p.into()), &topic)).collect();
    let disks: Vec<_> = (0..SHARDS).map(|_| world.disk(16 << 20)).collect();
    let mut shards = Vec::new();
    for core in recover_each(&disks, &hosted, world.now()).await.unwrap().cores {
        let settings = ShardSettings {
            scheduler: scheduler.clone(),
            journal_bytes: 4 * MIB,
            journal_fill_bytes,
            ..journals(MIB)
        };
        shards.push(core.open(settings, world.now()).await.unwrap());
    }

    for shard in &shards {
        world.run_shard(shard);
        world.run_clock(shard, Duration::from_millis(50));
    }
    shards
}

/// Commits `count` frames of 16 KiB on the first shard, with a pause after each.
async fn commit(world: &World, shards: &[Shard<SimDisk>], count: usize, pause_ms: u64) {
    let batch = batch(1, 15_000);
    for _ in 0..count {
        produce(world, &shards[0], key(0), &batch).await;
        world.sleep(Duration::from_millis(pause_ms)).await;
    }
}

fn zeros(shards: &[Shard<SimDisk>]) -> u64 {
    shards.iter().map(|shard| shard.stats().journal_fill_bytes).sum()
}

fn unfilled(shards: &[Shard<SimDisk>]) -> u64 {
    shards.iter().map(|shard| shard.stats().journal_unfilled_bytes).sum()
}

/// The sizes of a shard's journal files.
async fn file_sizes(world: &World, core: u16) -> Vec<u64> {
    let files = world.disk(16 << 20).list(&FileName::core_dir(CoreId(core))).await.unwrap();
    files.iter().filter(|file| file.name.base().starts_with("journal-")).map(|file| file.len).collect()
}

/// Slows the disk's writes, and waits until the fill has begun.
async fn until_filling(world: &World, shards: &[Shard<SimDisk>]) {
    world.faults(|f| f.writes_late = Duration::from_millis(5));
    let before = zeros(shards);
    for _ in 0..10_000 {
        if zeros(shards) > before {
            return;
        }
        world.sleep(Duration::from_millis(1)).await;
    }
    panic!("no zeros were written");
}

#[test]
fn idle_shards_fill_all_files_so_that_a_commit_takes_one_operation() {
    World::new(1).run(async |w| {
        let shards = open(&w, FULL_JOURNAL).await;
        assert_eq!(unfilled(&shards), u64::from(SHARDS) * 12 * MIB, "opening a shard waited for the fill");

        let flushes = w.counters().flushes;
        w.sleep(FILL_TIME).await;
        assert_eq!(unfilled(&shards), 0);
        assert!(w.counters().flushes - flushes >= zeros(&shards) / MIB, "the zeros were not flushed");
        for core in 0..SHARDS {
            assert_eq!(file_sizes(&w, core).await.iter().sum::<u64>(), FULL_JOURNAL);
        }

        let synced = w.counters().synced_writes;
        commit(&w, &shards, 256, 5).await;
        let overwrites = w.counters().synced_writes - synced;
        assert!(overwrites >= 240, "{overwrites} of 256 commits took one operation");
    });
}

#[test]
fn no_shard_fills_while_another_one_commits() {
    World::new(1).run(async |w| {
        let shards = open(&w, FULL_JOURNAL).await;
        commit(&w, &shards, 100, 100).await;
        assert_eq!(zeros(&shards), 0);
        assert_eq!(file_sizes(&w, 1).await, [MIB]);

        w.sleep(FILL_TIME).await;
        assert!(zeros(&shards) > 0 && unfilled(&shards) == 0);
    });
}

#[test]
fn fill_stops_within_one_write_and_resumes() {
    World::new(1).run(async |w| {
        let shards = open(&w, FULL_JOURNAL).await;
        until_filling(&w, &shards).await;

        let before = zeros(&shards);
        commit(&w, &shards, 40, 50).await;
        let written = zeros(&shards) - before;
        assert!(written <= MIB / 4 && unfilled(&shards) > 0, "{written} zeros were written");

        w.sleep(FILL_TIME).await;
        assert_eq!(unfilled(&shards), 0);
    });
}

#[test]
fn shards_stay_within_their_share_of_the_total() {
    World::new(1).run(async |w| {
        let shards = open(&w, 6 * MIB).await;
        w.sleep(FILL_TIME).await;
        for core in 0..SHARDS {
            assert_eq!(file_sizes(&w, core).await.iter().sum::<u64>(), 5 * MIB);
        }

        // The load adds files, which are filled only up to the share.
        commit(&w, &shards, 256, 5).await;
        w.sleep(FILL_TIME).await;
        assert!(file_sizes(&w, 0).await.len() > 2);
        assert!(zeros(&shards[..1]) <= 5 * MIB && unfilled(&shards) == 0);
    });
}

#[test]
fn frame_that_needs_a_new_file_does_not_wait_for_zeros() {
    World::new(1).run(async |w| {
        w.disable_invariant_checks();
        w.faults(|f| f.is_quiet = true);
        let settings = ShardSettings { extent_bytes_min: usize::MAX, ..journals(MIB / 4) };
        let hosted = script::hosted(1, &TopicSettings::default());
        let (shard, _) = script::open(&w, 16 << 20, &hosted, settings).await;
        produce(&w, &shard, key(0), &batch(1, 100)).await;

        let larger_than_the_file = batch(2, 300_000);
        let before = w.counters().bytes_written;
        produce(&w, &shard, key(0), &larger_than_the_file).await;

        assert_eq!(file_sizes(&w, 0).await.len(), 2);
        let overhead = w.counters().bytes_written - before - larger_than_the_file.len() as u64;
        assert!(overhead < 64 << 10, "{overhead} other bytes were written before the acknowledgement");
    });
}

#[test]
fn small_disk_gets_no_files_ahead_of_need() {
    World::new(1).run(async |w| {
        w.faults(|f| f.capacity = Some(48 * MIB));
        let shards = open(&w, FULL_JOURNAL).await;
        for shard in &shards {
            shard.refresh_disk_space(w.now()).await.unwrap();
        }

        w.sleep(FILL_TIME).await;
        assert_eq!(file_sizes(&w, 0).await, [MIB]);
        assert_eq!(unfilled(&shards), 0);
    });
}

#[test]
fn power_cut_during_the_fill_loses_nothing() {
    for seed in 0..12 {
        let world = World::new(seed);
        world.run(async move |w| {
            // The commits leave an active file that is partly unfilled, and later ones interrupt its fill.
            let shards = open(&w, FULL_JOURNAL).await;
            commit(&w, &shards, 80, 1).await;
            until_filling(&w, &shards[..1]).await;
            commit(&w, &shards, 20, 1).await;

            until_filling(&w, &shards[..1]).await;
            w.sleep(Duration::from_millis(2 * seed)).await;
            assert!(unfilled(&shards) > 0);
        });

        world.crash();
        world.run(async |w| {
            let shards = open(&w, FULL_JOURNAL).await;
            assert_eq!(fills(&shards[0], key(0)).await, [1; 100]);
        });
    }
}

#[test]
fn frame_moves_to_another_file_if_timed_out_zeros_could_still_replace_it() {
    World::new(1).run(async |w| {
        let shards = open(&w, FULL_JOURNAL).await;
        time_out_zeros_after(&w, &shards, 80).await;

        commit(&w, &shards, 1, 5).await;
        assert_eq!(shards[0].stats().journals_failed, 1);
    });
}

#[test]
fn free_file_with_timed_out_zeros_is_not_left_for_the_next_start() {
    World::new(1).run(async |w| {
        let shards = open(&w, FULL_JOURNAL).await;
        time_out_zeros_after(&w, &shards, 48).await;
        shards[0].close(w.now()).await.unwrap();

        let files = w.disk(16 << 20).list(&FileName::core_dir(CoreId(0))).await.unwrap();
        assert!(files.iter().all(|file| file.name.base() != "journal-00000001"));
    });
}

/// Commits `frames` frames, and then lets a write of zeros to the first shard's second file time out.
async fn time_out_zeros_after(world: &World, shards: &[Shard<SimDisk>], frames: usize) {
    commit(world, shards, frames, 5).await;

    // The confirming frame must not meet the stall. Commits on another shard hold the fill back until it is written.
    for _ in 0..20 {
        produce(world, &shards[1], key(1), &batch(1, 100)).await;
        world.sleep(Duration::from_millis(100)).await;
    }

    world.faults(|f| f.stall_writes_of = Some("journal-00000001"));
    world.sleep(Duration::from_secs(400)).await;
    world.faults(|f| f.stall_writes_of = None);
    assert_eq!(shards[0].stats().journals_failed, 0);
}
