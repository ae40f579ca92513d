//! Tests dynamic changes to `log.cleaner.io.max.bytes.per.second`, `log.cleaner.dedupe.buffer.size` and
//! `log.cleaner.enable`, using counters and virtual time. Also tests batches larger than the cleaner's read buffer.

use std::collections::BTreeMap;
use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings};
use base::record::{BatchBuilder, BatchHeader, Codec, Records, payload};
use base::{LeaderEpoch, Offset, SharedBudget};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{hosted, key, produce};
use sim_machine::{SimDisk, World, joined, script as storage};

use crate::compaction::until_compacted;

const MIB: u64 = 1 << 20;
/// The size of the cleaner's reads.
const WINDOW_BYTES: u64 = 512 * 1024;
const KEYS: i64 = 3_000;
const RECORDS: i64 = 8_000;
/// Records per batch. Each record has about 1,000 bytes.
const BATCH_RECORDS: i64 = 40;
const LOOK: Duration = Duration::from_millis(100);

/// Runs `body` on a shard with about 8 MB of uncompacted records in 1 MiB segments.
fn on_filled<F: Future<Output = ()> + 'static>(body: impl FnOnce(World, Shard<SimDisk>) -> F + 'static) {
    on_batches_of(BATCH_RECORDS, ShardSettings::default(), body);
}

fn on_batches_of<F: Future<Output = ()> + 'static>(
    batch_records: i64,
    settings: ShardSettings,
    body: impl FnOnce(World, Shard<SimDisk>) -> F + 'static,
) {
    let world = World::new(5);
    world.run(|inner| async move {
        let topic = TopicSettings {
            cleanup: Cleanup::Compact,
            segment_bytes: MIB as u32,
            min_cleanable_dirty_ppm: 0,
            ..TopicSettings::default()
        };
        let hosted = hosted(1, &topic);
        let (shard, _) = storage::open(&inner, 8 * MIB as usize, &hosted, settings).await;
        shard.cleaner().set_cleaner(limits(false));
        inner.run_cleaner(&shard);
        inner.run_clock(&shard, Duration::from_millis(5));
        fill(&inner, &shard, batch_records).await;
        body(inner.clone(), shard.clone()).await;
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();
}

fn limits(enabled: bool) -> CleanerSettings {
    CleanerSettings { enabled, backoff: Duration::from_millis(1), ..CleanerSettings::default() }
}

async fn fill(world: &World, shard: &Shard<SimDisk>, batch_records: i64) {
    let mut next = 0;
    while next < RECORDS {
        let mut builder = BatchBuilder::new(Codec::None);
        let end = RECORDS.min(next + batch_records);
        for record in next..end {
            builder.push(1_000 + record, Some(&(record * 7 % KEYS).to_be_bytes()), Some(&[7; 1_000]), &[]);
        }
        produce(world, shard, key(0), &builder.finish()).await;
        next = end;
    }
}

/// Returns the bytes that compaction has read and written so far.
fn moved(shard: &Shard<SimDisk>) -> u64 {
    let stats = shard.stats();
    stats.compaction_bytes_read + stats.compaction_bytes_written
}

/// Runs for `seconds`, and asserts at each poll that compaction I/O stays within `rate`. Returns the bytes read and
/// written.
async fn moved_within(world: &World, shard: &Shard<SimDisk>, rate: u64, seconds: u64, saved: u64) -> u64 {
    let before = moved(shard);
    for look in 1..=seconds * 10 {
        world.sleep(LOOK).await;
        // The cleaner can overshoot briefly, and compensates by waiting afterwards.
        let most = saved + rate * look / 10 + 2 * WINDOW_BYTES;
        let moved = moved(shard) - before;
        assert!(moved <= most, "{moved} bytes after {look} looks at {rate} bytes a second");
    }
    moved(shard) - before
}

#[test]
fn compaction_io_matches_the_configured_rate() {
    on_filled(async |world, shard| {
        let rate = 500_000;
        shard.cleaner().set_cleaner(CleanerSettings { io_bytes_per_second: rate, ..limits(true) });
        let moved = moved_within(&world, &shard, rate, 10, rate).await;
        assert!(moved >= rate * 10, "{moved}");
        assert_eq!(shard.stats().compactions, 0, "it is at work");
    });
}

#[test]
fn new_cleaner_rate_limit_applies_immediately() {
    on_filled(async |world, shard| {
        let (slow, fast) = (200_000, 1_000_000);
        shard.cleaner().set_cleaner(CleanerSettings { io_bytes_per_second: slow, ..limits(true) });
        moved_within(&world, &shard, slow, 5, slow).await;
        shard.cleaner().set_cleaner(CleanerSettings { io_bytes_per_second: fast, ..limits(true) });
        let moved = moved_within(&world, &shard, fast, 5, 0).await;
        assert!(moved > 3 * fast, "{moved}");
        shard.cleaner().set_cleaner(limits(true));
        until_compacted(&world, &shard).await;
    });
}

#[test]
fn compaction_aborts_when_disabled_and_restarts_when_enabled() {
    on_filled(async |world, shard| {
        shard.cleaner().set_cleaner(CleanerSettings { io_bytes_per_second: 100_000, ..limits(true) });
        world.sleep(Duration::from_secs(20)).await;
        assert!(moved(&shard) > 0);
        shard.cleaner().set_cleaner(limits(false));
        world.sleep(LOOK).await;
        let before = moved(&shard);
        world.sleep(Duration::from_secs(60)).await;
        assert_eq!((moved(&shard), shard.stats().compactions), (before, 0), "nothing goes on");
        shard.cleaner().set_cleaner(limits(true));
        until_compacted(&world, &shard).await;
        assert_eq!(latest(&shard).await.len() as i64, KEYS);
    });
}

#[test]
fn small_dedupe_buffer_needs_more_rounds_for_the_same_result() {
    const SLOT_BYTES: u64 = 24;
    on_filled(async |world, shard| {
        // Size the buffer for a third of the keys, at a load factor of 0.9.
        let dedupe_bytes = KEYS as u64 / 3 * SLOT_BYTES * 10 / 9;
        shard.cleaner().set_cleaner(CleanerSettings { dedupe_bytes, ..limits(true) });
        until_compacted(&world, &shard).await;
        // Each compaction round fills the offset map with a thousand keys, taken from consecutive records.
        let closed = shard.stats().compactions as i64;
        assert!(closed >= RECORDS / (KEYS / 3) - 2, "{closed} rounds");
        let left = latest(&shard).await;
        assert_eq!(left.len() as i64, KEYS);
    });
}

#[test]
fn offset_map_borrows_free_memory_and_otherwise_uses_its_minimum() {
    for (free, rounds) in [(0, 6..=9), (40_000, 3..=4), (MIB as usize, 1..=2)] {
        let memory = SharedBudget::new(free);
        // The minimum holds a third of the keys.
        let settings =
            ShardSettings { memory: memory.clone(), compaction_bytes: 27_000, ..Default::default() };
        on_batches_of(BATCH_RECORDS, settings, async move |world, shard| {
            shard.cleaner().set_cleaner(limits(true));
            until_compacted(&world, &shard).await;
            assert!(rounds.contains(&shard.stats().compactions), "{free}: {}", shard.stats().compactions);
            assert_eq!((latest(&shard).await.len() as i64, memory.lent()), (KEYS, 0));
        });
    }
}

#[test]
fn batches_larger_than_the_read_buffer_are_compacted() {
    for batch_records in [150, 300, 700, 1_000] {
        on_batches_of(batch_records, ShardSettings::default(), async |world, shard| {
            shard.cleaner().set_cleaner(limits(true));
            until_compacted(&world, &shard).await;
            assert_eq!(latest(&shard).await.len() as i64, KEYS);
            assert_eq!(shard.stats().compaction_errors, 0);
        });
    }
}

/// Returns the latest offset of each key, and asserts that the compacted segments have no duplicate keys.
async fn latest(shard: &Shard<SimDisk>) -> BTreeMap<Vec<u8>, i64> {
    let (mut found, mut records, mut next) = (BTreeMap::new(), 0, 0);
    let end = shard.bounds(key(0)).expect("hosted").high_watermark.0;
    while next < end {
        let fetched = shard.read(key(0), Offset(next), 200_000, true).await.expect("readable");
        let bytes = joined(&fetched.slices);
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            let (batch, after) = rest.split_at(header.total_bytes().expect("sized"));
            for record in Records::of(header, &payload(batch, 1 << 20).expect("plain")) {
                let record = record.expect("walked");
                found.insert(record.key.expect("keyed").to_vec(), record.offset.0);
                records += 1;
            }
            (next, rest) = (header.next_offset().0, after);
        }
    }
    // The active segment is never compacted, so up to 1 MiB of records can be duplicates.
    assert!(records - found.len() <= 1_100, "{records} records of {} keys", found.len());
    for (key, offset) in &found {
        let key = i64::from_be_bytes(key.as_slice().try_into().expect("eight bytes"));
        let last = (0..RECORDS).rev().find(|record| record * 7 % KEYS == key);
        assert_eq!(Some(*offset), last, "key {key}");
    }
    found
}

/// Regression test: the cleaner released the partition's lock to let a truncation proceed, but always took the lock
/// again before the truncation could start.
#[test]
fn log_can_be_truncated_during_compaction() {
    on_filled(|world, shard| async move {
        shard.cleaner().set_cleaner(CleanerSettings { io_bytes_per_second: MIB, ..limits(true) });
        world.sleep(LOOK).await;
        assert!(moved(&shard) > 0 && shard.stats().compactions == 0, "a round is under way");
        let (to, cutting) = (Offset(RECORDS - BATCH_RECORDS), shard.clone());
        world.spawn(async move { cutting.truncate(key(0), to, LeaderEpoch(1)).await.expect("it is cut") });
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, to);
        world.sleep(Duration::from_secs(60)).await;
        assert!(shard.stats().compactions > 0, "compaction comes again");
    });
}
