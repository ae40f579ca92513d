//! Tests a timed-out write that completes long after its file was deleted. It must not overwrite live data.

use std::time::Duration;

use ::storage::shard::{AppendError, Shard, ShardSettings};
use base::io::{Disk, FileName};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{CoreId, Offset, PartitionKey, TopicId};
use metadata::config::{BacklogLimit, TopicSettings};
use sim_machine::script::on_core;
use sim_machine::{SimDisk, World, joined, script as storage};

const MIB: u64 = 1 << 20;
const SEGMENT: u64 = 2 * MIB;
const BATCH: usize = 60_000;

/// The number of segments that each partition fills, which is more than are kept for reuse.
const SEGMENTS: u64 = 8;

/// The number of segment files that are kept for reuse.
const KEPT: usize = 4;

fn key(topic: u128) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(topic)), index: 0 }
}

fn settings() -> TopicSettings {
    TopicSettings { segment_bytes: SEGMENT as u32, retention_ms: None, ..TopicSettings::default() }
}

async fn open(world: &World) -> Shard<SimDisk> {
    let hosted = [1, 2].map(|topic| on_core(0, key(topic), &settings()));
    // Disable deferred segment writes, because the files of segments with deferred writes are not reused.
    let settings = ShardSettings { backlog_limit: BacklogLimit::Bytes(0), ..storage::journals(4 * MIB) };
    let (shard, _) = storage::open(world, 8 << 20, &hosted, settings).await;
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

fn batch(topic: u128, number: u64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000, None, Some(&vec![(number * 7 + topic as u64) as u8; BATCH]), &[]);
    builder.finish()
}

/// Appends the batches in `numbers`, retrying each until it is acknowledged.
async fn fill(world: &World, shard: &Shard<SimDisk>, topic: u128, numbers: std::ops::Range<u64>) {
    for number in numbers {
        loop {
            match shard.append(world.now(), key(topic), &batch(topic, number)) {
                Ok(appended) if shard.until_durable(appended.ticket).await.is_ok() => break,
                Ok(_) | Err(AppendError::Backpressure | AppendError::Offline) => {
                    world.sleep(Duration::from_millis(100)).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// Asserts that the partition's first `count` batches match what was appended.
async fn check(shard: &Shard<SimDisk>, topic: u128, count: u64) {
    let mut next = 0;
    while next < count {
        let fetched = shard.read(key(topic), Offset(next as i64), 1 << 20, true).await.expect("readable");
        let bytes = joined(&fetched.slices);
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            let (whole, behind) = rest.split_at(header.total_bytes().expect("a length"));
            assert!(base::record::crc_matches(whole), "batch {next}");
            assert_eq!(whole[whole.len() - 2], batch(topic, next)[BATCH], "batch {next}");
            next += 1;
            rest = behind;
        }
    }
}

async fn deleted_files(world: &World) -> usize {
    let entries = world.disk(1 << 20).list(&FileName::core_dir(CoreId(0))).await.expect("listed");
    entries.iter().filter(|entry| entry.name.base().starts_with("dead-")).count()
}

#[test]
fn timed_out_write_cannot_corrupt_another_partition() {
    for seed in 0..4 {
        let world = World::new(seed);
        let w = world.clone();
        let per_segment = SEGMENT / BATCH as u64;
        let count = SEGMENTS * per_segment;
        world.run_until(async move {
            let shard = open(&w).await;
            fill(&w, &shard, 1, 0..per_segment / 2).await;
            let before = w.counters().faults;
            w.faults(|f| f.stall_writes_of = Some(".log"));
            let (inner, other) = (w.clone(), shard.clone());
            let filled = w.start(async move { fill(&inner, &other, 1, per_segment / 2..count).await });
            while w.counters().faults == before {
                w.sleep(Duration::from_millis(10)).await;
            }
            w.faults(|f| f.stall_writes_of = None);
            filled.join().await;
            assert_ne!(shard.stats().segment_errors, 0, "its deadline passed");
            // Delete all records, so that the other partition reuses the segment files.
            shard.update(key(1), TopicSettings { retention_bytes: Some(0), ..settings() });
            for _ in 0..10 {
                shard.retention().apply_retention(w.now()).await;
                w.sleep(Duration::from_millis(200)).await;
            }
            assert_eq!(deleted_files(&w).await, KEPT);
            fill(&w, &shard, 2, 0..count).await;
            w.sleep(Duration::from_secs(5)).await;
            assert_eq!(deleted_files(&w).await, 0);
            check(&shard, 2, count).await;
        });
        // Killing the process lets the stalled write complete.
        world.kill();
        world.run(|w| async move {
            let shard = open(&w).await;
            check(&shard, 2, count).await;
        });
    }
}
