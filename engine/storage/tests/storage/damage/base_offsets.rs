//! Flipped bits in a base offset, which the CRC does not cover. In a compacted log, a raised one looks like a gap.

use std::collections::BTreeMap;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{self, hosted, journals, read_all};
use sim_machine::{SimDisk, World};
use storage::log::CorruptRange;
use storage::shard::{FetchError, LogLoader, SalvageReplica, Shard, ShardSettings, salvage_directory};

use super::log::{MIB, POOL, batches, file, key};
use crate::compaction::until_compacted;

/// The number of single-record batches in a log. The first segment has about 120 of them.
const RECORDS: i64 = 150;

/// The batch that most tests corrupt. The offset index has no entry for it.
const CORRUPT: i64 = 18;

/// The most offsets that one corrupt batch may cost: those up to the next index entry, and its predecessor's.
const QUARANTINED_MAX: i64 = 12;

/// Batches with their base offsets.
type Batches = Vec<(Offset, Vec<u8>)>;

async fn open(world: &World, scrub_bytes_per_second: u64) -> Shard<SimDisk> {
    open_sized(world, 128 * 1024, scrub_bytes_per_second).await
}

async fn open_sized(world: &World, segment_bytes: u32, scrub_bytes_per_second: u64) -> Shard<SimDisk> {
    let topic = TopicSettings {
        cleanup: Cleanup::Compact,
        segment_bytes,
        index_interval_bytes: 4096,
        min_cleanable_dirty_ppm: 0,
        ..TopicSettings::default()
    };
    let settings = ShardSettings { scrub_bytes_per_second, ..journals(MIB as u64) };

    let (shard, _) = script::open(world, POOL, &hosted(1, &topic), settings).await;
    world.run_clock(&shard, Duration::from_millis(5));
    shard
}

fn start_cleaner(world: &World, shard: &Shard<SimDisk>) {
    let settings = CleanerSettings { backoff: Duration::from_millis(1), ..CleanerSettings::default() };
    shard.cleaner().set_cleaner(settings);
    world.run_cleaner(shard);
}

/// Appends a record whose timestamp is 1,000 plus its offset. All odd offsets share a key, so compaction removes them.
async fn produce(world: &World, shard: &Shard<SimDisk>, offset: i64, value_bytes: usize) {
    let record_key = if offset % 2 == 0 { offset } else { -1 };
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000 + offset, Some(&record_key.to_be_bytes()), Some(&vec![7; value_bytes]), &[]);
    script::produce(world, shard, key(), &builder.finish()).await;
}

/// Creates a log and shuts it down cleanly. Returns its batches.
fn closed(is_compacted: bool) -> (World, Batches) {
    let world = World::new(1);
    let inner = world.clone();
    let written = world.run_until(async move {
        let shard = open(&inner, 0).await;
        for offset in 0..RECORDS {
            produce(&inner, &shard, offset, 1_000).await;
        }
        if is_compacted {
            start_cleaner(&inner, &shard);
            until_compacted(&inner, &shard).await;
        }

        let written = read_all(&shard, key()).await;
        shard.close(inner.now()).await.expect("closed");
        written
    });
    world.kill();

    assert_eq!(written[1].0, Offset(if is_compacted { 2 } else { 1 }));
    (world, written)
}

/// Flips one of the lowest eight bits in the base offset of a batch in the first segment.
fn flip(world: &World, offset: i64, bit: u32) {
    world.edit_file(file(0, ".log").as_str(), |bytes| {
        let (position, _) = batches(bytes).into_iter().find(|(_, base)| *base == offset).expect("a batch");
        bytes[position + 7] ^= 1 << bit;
    });
}

/// Runs `test` on a log with and without gaps, in which the batch at [`CORRUPT`] claims offset 82.
fn with_raised_offset(test: impl AsyncFn(World, Batches) + Copy + 'static) {
    for is_compacted in [false, true] {
        let (world, written) = closed(is_compacted);
        flip(&world, CORRUPT, 6);
        let inner = world.clone();
        world.run_until(async move { test(inner, written).await });
    }
}

/// Reads like a consumer from `start` on, and checks that it gets every batch that is not quarantined.
async fn consume(shard: &Shard<SimDisk>, written: &Batches, start: i64, max_bytes: usize, case: &str) {
    let mut expected: Batches = written.iter().filter(|(base, _)| base.0 >= start).cloned().collect();
    let mut served = Batches::new();
    let mut next = Offset(start);
    while next.0 < RECORDS {
        match shard.read(key(), next, max_bytes, true).await {
            Ok(fetched) => {
                assert!(fetched.next > next, "{case}: no progress at {next}");
                served.extend(script::batches(&fetched));
                next = fetched.next;
            }
            Err(FetchError::Quarantined(range)) => {
                assert!(range.end.0 - range.first.0 <= QUARANTINED_MAX, "{case}: {range:?}");
                expected.retain(|(base, _)| !(next..range.end).contains(base));
                next = range.end;
            }
            Err(error) => panic!("{case}: {error} at {next}"),
        }
    }

    let offsets = |batches: &Batches| batches.iter().map(|(base, _)| base.0).collect::<Vec<_>>();
    assert_eq!(offsets(&served), offsets(&expected), "{case}");
    assert!(served == expected, "{case}: a batch has another batch's offset");
}

/// Waits until a range is quarantined.
async fn until_quarantined(world: &World, shard: &Shard<SimDisk>) -> CorruptRange {
    for _ in 0..1_000 {
        if let Some(range) = shard.scrubber().corrupt_ranges(key()).first() {
            return *range;
        }
        world.sleep(Duration::from_millis(10)).await;
    }
    panic!("nothing was quarantined");
}

fn assert_covers_corrupt_batch(range: CorruptRange) {
    assert!((range.first..range.end).contains(&Offset(CORRUPT)), "{range:?}");
    assert!(range.end.0 - range.first.0 <= QUARANTINED_MAX, "{range:?}");
}

#[test]
fn fetch_neither_serves_a_wrong_offset_nor_skips_records() {
    for is_compacted in [false, true] {
        let (world, written) = closed(is_compacted);
        let intact = world.snapshot_disk();

        // After compaction, bit 0 would move the batch to an unused offset, which no check can detect.
        let bits = u32::from(is_compacted)..8;
        for (offset, bit) in bits.flat_map(|bit| [(16, bit), (CORRUPT, bit)]) {
            let claimed = (offset ^ (1 << bit)).min(RECORDS);
            for (start, max_bytes) in [(0, MIB), (0, 1), (offset, 1), (offset + 1, MIB), (claimed, MIB)] {
                world.restore_disk(&intact);
                flip(&world, offset, bit);

                let case = format!("bit {bit} of {offset}, {max_bytes} bytes from {start}");
                let (inner, written) = (world.clone(), written.clone());
                world.run_until(async move {
                    consume(&open(&inner, 0).await, &written, start, max_bytes, &case).await;
                });
            }
        }
    }
}

#[test]
fn load_stops_before_the_corrupt_batch() {
    with_raised_offset(async |world, written| {
        let shard = open(&world, 0).await;
        let mut loader = LogLoader::new(key());
        let mut loaded = Vec::new();
        let range = loop {
            match loader.next_replicated(shard.reader(), |_| true).await {
                Ok(Some(bytes)) => loaded.extend(batches(&bytes).into_iter().map(|(_, base)| base)),
                Err(FetchError::Repairing(range)) => break range,
                other => panic!("{other:?} after {loaded:?}"),
            }
        };

        assert_covers_corrupt_batch(range);
        let before = written.iter().map(|(base, _)| base.0).take_while(|base| *base < CORRUPT);
        assert_eq!(loaded, before.collect::<Vec<_>>());
    });
}

#[test]
fn timestamp_lookup_returns_no_wrong_offset() {
    with_raised_offset(async |world, _| {
        let shard = open(&world, 0).await;
        let found = shard.reader().offset_for_time(key(), 1_000 + CORRUPT).await;
        let found = found.expect("readable").expect("a later record");
        assert_eq!(found.timestamp, 1_000 + found.offset.0);
    });
}

#[test]
fn truncation_does_not_silently_drop_records_below_its_offset() {
    with_raised_offset(async |world, _| {
        let shard = open(&world, 0).await;
        // The truncation is refused if it would split the quarantined range.
        let truncated = shard.truncate(key(), Offset(CORRUPT + 2), LeaderEpoch(0)).await;

        let read = shard.read(key(), Offset(CORRUPT), MIB, true).await.map(|fetched| fetched.next);
        let Err(FetchError::Quarantined(range)) = read else { panic!("{read:?} after {truncated:?}") };
        assert_covers_corrupt_batch(range);
    });
}

#[test]
fn scrubber_quarantines_the_corrupt_batch_and_repair_restores_it() {
    with_raised_offset(async |world, written| {
        let shard = open(&world, 16 << 20).await;
        let range = until_quarantined(&world, &shard).await;
        assert_covers_corrupt_batch(range);

        let originals = written.iter().filter(|(base, _)| (range.first..range.end).contains(base));
        let piece: Vec<u8> = originals.flat_map(|(_, batch)| batch.clone()).collect();
        assert_eq!(shard.scrubber().repair(key(), &piece).await, Ok(None));
        assert!(read_all(&shard, key()).await == written);
    });
}

#[test]
fn cleaner_quarantines_the_corrupt_batch() {
    with_raised_offset(async |world, _| {
        let shard = open(&world, 0).await;
        for offset in RECORDS..2 * RECORDS {
            produce(&world, &shard, offset, 1_000).await;
        }

        start_cleaner(&world, &shard);
        assert_covers_corrupt_batch(until_quarantined(&world, &shard).await);
    });
}

#[test]
fn salvage_gives_up_only_the_corrupt_range() {
    for is_compacted in [false, true] {
        let (world, mut written) = closed(is_compacted);
        flip(&world, CORRUPT, 6);
        let inner = world.clone();
        world.run_until(async move {
            let shard = open(&inner, 16 << 20).await;
            until_quarantined(&inner, &shard).await;
            shard.close(inner.now()).await.expect("closed");
        });
        world.kill();

        let inner = world.clone();
        world.run_until(async move {
            let replica = SalvageReplica { is_compacted: true, ..SalvageReplica::default() };
            let (disk, replicas) = (inner.disk(POOL), BTreeMap::from([(key(), replica)]));
            let salvaged = Box::pin(salvage_directory(&disk, &replicas, inner.now())).await;
            let salvaged = salvaged.expect("a working disk").expect("salvage is needed");

            let [lost] = &salvaged[0].lost[..] else { panic!("{salvaged:?}") };
            assert!(
                lost.contains(&Offset(CORRUPT)) && lost.end.0 - lost.start.0 <= QUARANTINED_MAX,
                "{lost:?}"
            );

            let mut kept = read_all(&open(&inner, 0).await, key()).await;
            kept.retain(|(base, _)| !lost.contains(base));
            written.retain(|(base, _)| !lost.contains(base));
            assert!(kept == written);
        });
    }
}

/// Each of these batches is longer than any first read, so its successor's header needs another one.
#[test]
fn large_intact_batches_after_gaps_stay_readable() {
    let world = World::new(1);
    let inner = world.clone();
    world.run_until(async move {
        let shard = open_sized(&inner, MIB as u32, 0).await;
        for offset in 0..10 {
            produce(&inner, &shard, offset, if offset % 2 == 0 { 300_000 } else { 10 }).await;
        }
        start_cleaner(&inner, &shard);
        until_compacted(&inner, &shard).await;

        for (from, base) in [(1, 2), (2, 2), (3, 4)] {
            let fetched = shard.read(key(), Offset(from), 1, true).await.expect("readable");
            assert_eq!((script::batches(&fetched)[0].0, fetched.next), (Offset(base), Offset(base + 1)));

            let found = shard.reader().offset_for_time(key(), 1_000 + from).await.expect("readable");
            assert_eq!(found.map(|found| found.offset), Some(Offset(base)));
        }
        assert_eq!(shard.scrubber().verify_log(key(), LeaderEpoch(0)).await, Ok(true));
    });
}
