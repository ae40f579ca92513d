//! Tests the backlog, which holds records whose copy from the journal to a segment is deferred: deferring, reading
//! from retained journal files, and copying later (backfill).

mod bandwidth;
mod faults;
mod low_space;

use std::ops::Range;
use std::time::Duration;

use ::storage::shard::{Checkpoint, Shard, ShardSettings, SpaceLimits};
use base::io::{Disk, FileName, Open};
use base::record::HEADER_BYTES;
use base::{LeaderEpoch, Offset, Site, decide};
use metadata::config::{BacklogLimit, TopicSettings};
use sim_machine::script::{batch, hosted, journals, key, produce, read_all};
use sim_machine::{SimDisk, World, script as storage};

const PARTITIONS: i32 = 2;
const SECOND: Duration = Duration::from_secs(1);

/// The forced code paths that defer every segment write immediately, and never copy the deferred records in the
/// background.
const ACCUMULATE: &[Site] = &[Site::DeferCopy, Site::WriteAtOnce, Site::HoldBackfill];

fn force(sites: &'static [Site]) {
    decide(Some(Box::new(|site| sites.contains(&site))));
}

async fn open_with(world: &World, backlog_limit: BacklogLimit) -> Shard<SimDisk> {
    let topic = TopicSettings { segment_bytes: 700_000, retention_ms: None, ..TopicSettings::default() };
    let settings = ShardSettings { backlog_limit, ..journals(256 << 10) };
    let (shard, _) = storage::open(world, 8 << 20, &hosted(PARTITIONS, &topic), settings).await;
    world.run_clock(&shard, SECOND / 20);
    shard
}

async fn open(world: &World) -> Shard<SimDisk> {
    open_with(world, BacklogLimit::Bytes(1 << 30)).await
}

/// Builds the test batch with this number. Most batches span a few blocks and some are tiny. Others are large enough
/// to be written directly to the segment, which ends a deferred range.
fn numbered(partition: i32, number: usize) -> Vec<u8> {
    let bytes = match number % 40 {
        7 => 30,
        29 => 150_000,
        _ => 9_000 + number * 977 % 9_000,
    };
    batch((1 + number * 2 + partition as usize) as u8, bytes)
}

async fn send(world: &World, shard: &Shard<SimDisk>, numbers: Range<usize>) {
    for number in numbers {
        for partition in 0..PARTITIONS {
            produce(world, shard, key(partition), &numbered(partition, number)).await;
        }
    }
}

async fn check(shard: &Shard<SimDisk>, numbers: impl Iterator<Item = usize> + Clone) {
    for partition in 0..PARTITIONS {
        let found = read_all(shard, key(partition)).await;
        assert_eq!(found.len(), numbers.clone().count());
        for ((offset, found), number) in found.iter().zip(numbers.clone()) {
            assert!(found[HEADER_BYTES..] == numbered(partition, number)[HEADER_BYTES..], "offset {offset}");
        }
    }
    assert_eq!(shard.stats().corruptions_found, 0);
}

/// Returns a machine that lost power with deferred segment writes, after `batches` batches per partition.
fn crashed_with_backlog(seed: u64, batches: usize) -> World {
    force(ACCUMULATE);
    let world = World::new(seed);
    world.run(async move |w| {
        let shard = open(&w).await;
        send(&w, &shard, 0..batches).await;
        shard.checkpointer().checkpoint_both().await.unwrap();
        assert!(shard.stats().backlog_bytes > shard.stats().bytes_in / 2, "{:?}", shard.stats());
    });
    world.crash();
    world
}

fn assert_no_backlog_on_disk(world: &World) {
    assert!(!world.has_file(|name| name.contains("/map-")));
    assert!(world.file_names(|name| name.contains("/journal-")).len() <= 5);
    for (name, bytes) in world.files(|name| name.contains("/checkpoint-")) {
        let checkpoint = Checkpoint::decode(&bytes).expect("a valid checkpoint");
        assert!(checkpoint.retained.is_empty() && checkpoint.relaxed.is_none(), "{name}");
        assert!(checkpoint.partitions.iter().all(|state| state.deferred.is_empty()), "{name}");
    }
}

#[test]
fn backlog_survives_a_crash_without_being_read_and_is_backfilled_when_idle() {
    let world = crashed_with_backlog(1, 250);
    world.run(async |w| {
        let before = w.counters().bytes_read;
        let shard = open(&w).await;
        let backlog = shard.stats().backlog_bytes;
        assert!(w.counters().bytes_read - before < backlog / 5);
        check(&shard, 0..250).await;
        assert!(shard.stats().backlog_bytes_read >= backlog);
        force(&[]);
        w.sleep(5 * SECOND).await;
        let stats = shard.stats();
        assert_eq!(
            (stats.backlog_bytes, stats.backlog_file_bytes, stats.backlog_bytes_backfilled),
            (0, 0, backlog)
        );
        assert_no_backlog_on_disk(&w);
    });
    world.crash();
    world.run(async |w| check(&open(&w).await, 0..250).await);
}

#[test]
fn single_deferred_batches_are_read_from_the_journal() {
    crashed_with_backlog(1, 25).run(async |w| {
        let shard = open(&w).await;
        for number in 0..25 {
            let read = shard.read(key(0), Offset(number as i64), 1, true).await.unwrap();
            let found: Vec<u8> = read.slices.iter().flat_map(|slice| slice.iter().copied()).collect();
            assert!(found[HEADER_BYTES..] == numbered(0, number)[HEADER_BYTES..], "offset {number}");
        }
        assert!(shard.stats().backlog_bytes_read > 0);
        assert_eq!(shard.stats().corruptions_found, 0);
    });
}

#[test]
fn clean_stop_completes_the_segments_unless_the_backlog_is_unlimited() {
    let world = crashed_with_backlog(2, 60);
    world.run(async |w| {
        let shard = open_with(&w, BacklogLimit::Unlimited).await;
        shard.close(w.now()).await.unwrap();
        assert_eq!(shard.stats().backlog_bytes_backfilled, 0);
    });
    world.crash();
    assert!(
        world
            .files(|name| name.contains("/checkpoint-"))
            .iter()
            .all(|(_, bytes)| Checkpoint::decode(bytes).is_some_and(|read| !read.retained.is_empty()))
    );
    let served = world.run(async |w| {
        let shard = open(&w).await;
        check(&shard, 0..60).await;
        let served = read_all(&shard, key(0)).await;
        shard.close(w.now()).await.unwrap();
        assert_no_backlog_on_disk(&w);
        served
    });
    world.crash();
    let segments = world.files(|name| name.contains("/0/") && name.ends_with(".log"));
    assert!(segments.into_iter().flat_map(|file| file.1).eq(served.into_iter().flat_map(|batch| batch.1)));
}

#[test]
fn segment_writes_are_not_deferred_once_the_backlog_is_at_its_limit() {
    force(ACCUMULATE);
    for limit in [0, 300_000] {
        World::new(3).run(async move |w| {
            let shard = open_with(&w, BacklogLimit::Bytes(limit)).await;
            send(&w, &shard, 0..40).await;
            let stats = shard.stats();
            assert!((limit / 2..=limit).contains(&stats.backlog_bytes), "{stats:?}");
            assert_eq!(stats.backlog_limit_hits > 0, limit > 0);
        });
    }
}

#[test]
fn positions_that_are_rewritten_after_a_truncation_return_the_new_batches() {
    force(ACCUMULATE);
    for kept in [0, 2] {
        let world = World::new(4);
        world.run(async move |w| {
            let shard = open(&w).await;
            // Truncate twice. The first truncation starts a new journal file, which then holds both the old and the
            // new batches for the same segment positions.
            for (epoch, numbers) in [(1, 0..3), (2, 10..13)] {
                send(&w, &shard, numbers).await;
                for partition in 0..PARTITIONS {
                    shard.truncate(key(partition), Offset(kept as i64), LeaderEpoch(epoch)).await.unwrap();
                }
            }
            send(&w, &shard, 14..17).await;
            shard.checkpointer().checkpoint_both().await.unwrap();
        });
        world.crash();
        world.run(async move |w| {
            let shard = open(&w).await;
            check(&shard, (0..kept).chain(14..17)).await;
            assert!(shard.stats().backlog_bytes_read > 0);
        });
    }
}

#[test]
fn retained_journal_files_are_freed_when_the_disk_is_nearly_full() {
    let world = crashed_with_backlog(5, 60);
    world.run(async |w| {
        let shard = open(&w).await;
        shard.space().set_space_limits(SpaceLimits { floor: Some(4 << 20), ballast: 0, shards: 1 });
        let capacity = w.used() + (3 << 20);
        w.faults(|f| f.capacity = Some(capacity));
        force(&[]);
        for _ in 0..200 {
            shard.poll_disk_space(w.now()).await.unwrap();
            w.sleep(SECOND / 4).await;
        }
        assert_no_backlog_on_disk(&w);
        check(&shard, 0..60).await;
    });
}

#[test]
fn backfill_does_not_use_reserved_space_if_it_cannot_free_a_journal_file() {
    crashed_with_backlog(6, 25).run(async |w| {
        let shard = open(&w).await;
        shard.space().set_space_limits(SpaceLimits { floor: Some(4 << 20), ballast: 0, shards: 1 });
        // Leave enough space above the critical level to copy one partition's records from a journal file, but not
        // those of both partitions.
        let capacity = w.used() + (2 << 20) + 180_000;
        w.faults(|f| f.capacity = Some(capacity));
        shard.poll_disk_space(w.now()).await.unwrap();
        force(&[]);
        w.sleep(5 * SECOND).await;
        assert_eq!(shard.stats().backlog_bytes_backfilled, 0);
        assert!(shard.close(w.now()).await.is_err());
    });
}

#[test]
fn preallocation_leaves_deferred_ranges_unallocated() {
    crashed_with_backlog(7, 25).run(async |w| {
        let shard = open_with(&w, BacklogLimit::Bytes(0)).await;
        send(&w, &shard, 25..26).await;
        w.sleep(SECOND).await;
        let (disk, mut lengths) = (w.disk(1 << 20), 0);
        for name in w.file_names(|_| true) {
            let file = disk.open(&FileName::new(name), Open::Existing).await.unwrap();
            lengths += disk.len(&file).await.unwrap();
        }
        assert!(lengths - w.used() >= shard.stats().backlog_bytes);
    });
}
