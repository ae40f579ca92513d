//! Tests relaxed topics under load. Their journal stays in the page cache, and only their segments reach the disk.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{AppendError, Shard, ShardSettings};
use base::io::BLOCK;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, journals, key, open, produce};
use sim_machine::{Counters, SimDisk, World, script as storage};

const POOL: usize = 8 << 20;
const JOURNAL: u64 = 1 << 20;

const BATCH: usize = 100_000;

fn hosted(partitions: i32) -> Vec<HostedPartition> {
    let (flush_messages, segment_bytes) = (u64::MAX, 3 << 20);
    let settings =
        TopicSettings { flush_messages, segment_bytes, retention_ms: None, ..TopicSettings::default() };
    storage::hosted(partitions, &settings)
}

async fn start(world: &World, partitions: i32) -> Shard<SimDisk> {
    let settings = journals(JOURNAL);
    let (shard, report) = open(world, POOL, &hosted(partitions), settings).await;
    assert_eq!((report.frames_corrupt, report.partitions_quarantined.len()), (0, 0));
    shard
}

/// Produces `batches` batches to each partition, round-robin. Returns the disk counters before and after.
async fn load(world: &World, shard: &Shard<SimDisk>, partitions: i32, batches: u8) -> (Counters, Counters) {
    let before = world.counters();
    for fill in 0..batches {
        for index in 0..partitions {
            produce(world, shard, key(index), &batch(fill, BATCH)).await;
        }
    }
    (before, world.counters())
}

/// Recovers the shard and returns each partition's number of batches. Asserts that they are a prefix of those
/// produced.
fn kept(world: &World, partitions: i32) -> Vec<u8> {
    world.run(|w| async move {
        let (shard, mut kept) = (start(&w, partitions).await, Vec::new());
        for index in 0..partitions {
            let fills = fills(&shard, key(index)).await;
            assert!(fills.iter().copied().eq(0..fills.len() as u8), "{fills:?}");
            kept.push(fills.len() as u8);
        }
        kept
    })
}

fn written_once(seed: u64) -> World {
    let world = World::new(seed);
    world.run(|w| async move {
        let shard = start(&w, 2).await;
        let (before, after) = load(&w, &shard, 2, 60).await;
        let stats = shard.stats();
        assert!(stats.checkpoints > 2 && stats.segments_rolled > 0, "{stats:?}");
        // Allow for the journal file headers: ten frames fill a file, and a header is written twice if its flush is
        // deferred.
        let frames = stats.journal_bytes..stats.journal_bytes + 2 * stats.commits.div_ceil(10) * BLOCK as u64;
        let cached = after.bytes_written_cached - before.bytes_written_cached;
        assert!(frames.contains(&cached), "{cached} bytes, not {frames:?}");
        assert_eq!(
            (after.file_system_syncs, stats.flushes),
            (before.file_system_syncs, 0),
            "nothing wrote the journal"
        );
    });
    world
}

#[test]
fn checkpoints_do_not_flush_the_relaxed_journal_and_a_kill_loses_nothing() {
    for seed in 0..5 {
        let world = written_once(seed);
        world.kill();
        assert_eq!(kept(&world, 2), [60, 60], "seed {seed}");
    }
}

#[test]
fn power_loss_loses_at_most_the_contents_of_the_journal() {
    let journal_holds = (4 * JOURNAL as usize / BATCH / 2) as u8;
    let mut lost = 0;
    for seed in 0..10 {
        let world = written_once(seed);
        world.crash();
        let least = kept(&world, 2).into_iter().min().expect("two");
        assert!(least >= 60 - journal_holds, "seed {seed}: {least}");
        lost += 60 - least;
    }
    assert!(lost > 0, "the power was never cut in time");
}

#[test]
fn checkpoint_syncs_the_file_system_only_for_hundreds_of_files() {
    let file_system_syncs = |partitions: i32, flush_messages: u64| {
        World::new(1).run(|w| async move {
            let topic = TopicSettings {
                flush_messages,
                segment_bytes: 3 << 20,
                retention_ms: None,
                ..TopicSettings::default()
            };
            let (shard, _) =
                open(&w, POOL, &storage::hosted(partitions, &topic), journals(32 * JOURNAL)).await;
            let (before, checkpoints) = (w.counters().file_system_syncs, shard.stats().checkpoints);
            while shard.stats().checkpoints == checkpoints {
                load(&w, &shard, partitions, 1).await;
            }
            w.counters().file_system_syncs - before
        })
    };
    // Each partition needs two flushes, for its new file and its new directory.
    for flush_messages in [u64::MAX, 1] {
        assert_eq!([40, 125, 131].map(|partitions| file_system_syncs(partitions, flush_messages)), [0, 0, 1]);
    }
}

#[test]
fn producers_get_backpressure_until_a_slow_disk_catches_up() {
    let world = World::new(3);
    let taken = world.run(|w| async move {
        let shard = start(&w, 1).await;
        load(&w, &shard, 1, 40).await;
        w.faults(|f| f.flushes_late = Duration::from_secs(20));
        let mut taken = 40;
        while taken < u8::MAX {
            match shard.append(w.now(), key(0), &batch(taken, BATCH)) {
                Ok(_) => taken += 1,
                Err(AppendError::Backpressure) => break,
                Err(error) => panic!("{error}"),
            }
            w.sleep(Duration::from_millis(20)).await;
        }
        assert!(taken < u8::MAX, "journal and pool are not that large");
        w.faults(|f| f.flushes_late = Duration::ZERO);
        produce(&w, &shard, key(0), &batch(taken, BATCH)).await;
        taken + 1
    });
    world.kill();
    assert_eq!(kept(&world, 1), [taken]);
}

#[test]
fn relaxed_journal_files_are_small_unless_there_are_many_partitions() {
    let largest_file_mib = |partitions: i32| {
        let world = World::new(1);
        world.run(|w| async move {
            let settings = ShardSettings { journal_bytes: 20 << 20, ..journals(JOURNAL) };
            let (shard, _) = open(&w, POOL, &hosted(partitions), settings).await;
            load(&w, &shard, 1, 20).await;
        });
        let files = world.files(|name| name.contains("journal-relaxed-"));
        files.iter().map(|(_, bytes)| bytes.len() >> 20).max()
    };
    assert_eq!([1, 1152, 2000].map(largest_file_mib), [Some(16), Some(18), Some(20)]);
}
