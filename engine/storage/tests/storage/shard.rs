//! Tests one shard on the simulated disk. Acknowledged records must be read back byte for byte, after both a clean
//! shutdown and a crash.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{RecoveryReport, Shard};
use base::Offset;
use base::record::{BatchBuilder, BatchHeader, Codec};
use metadata::config::TopicSettings;
use sim_machine::script::{hosted, journals, key, produce, read_all};
use sim_machine::{SimDisk, World, joined, script as storage};

const POOL: usize = 8 * 1024 * 1024;

async fn open(world: &World, hosted: &[HostedPartition]) -> (Shard<SimDisk>, RecoveryReport) {
    open_with(world, hosted, POOL).await
}

async fn open_with(
    world: &World,
    hosted: &[HostedPartition],
    pool: usize,
) -> (Shard<SimDisk>, RecoveryReport) {
    storage::open(world, pool, hosted, journals(1 << 20)).await
}

fn batch(value: &[u8], records: usize, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for i in 0..records {
        builder.push(timestamp + i as i64, None, Some(value), &[]);
    }
    builder.finish()
}

/// Produces `count` batches of increasing size across `partitions` partitions. Returns each partition's batches.
async fn fill(
    world: &World,
    shard: &Shard<SimDisk>,
    partitions: i32,
    count: usize,
) -> Vec<Vec<(Offset, Vec<u8>)>> {
    let mut expected = vec![Vec::new(); partitions as usize];
    for i in 0..count {
        let index = i % partitions as usize;
        let value = vec![i as u8; 10 + (i * 37) % 9000];
        let bytes = batch(&value, 1 + i % 3, 1000 + i as i64);
        let offset = produce(world, shard, key(index as i32), &bytes).await;
        expected[index].push((offset, bytes));
    }
    expected
}

/// Asserts that each partition holds the expected batches. Ignores their first 16 bytes, which an append modifies.
async fn check(shard: &Shard<SimDisk>, expected: &[Vec<(Offset, Vec<u8>)>]) {
    for (index, expected) in expected.iter().enumerate() {
        let found = read_all(shard, key(index as i32)).await;
        assert_eq!(found.len(), expected.len(), "partition {index}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(
                found.0 == expected.0 && found.1[16..] == expected.1[16..],
                "partition {index} at {:?}",
                expected.0
            );
        }
    }
}

/// Regression test: every write of a busy partition added it to the segment writer's queue again. An invariant check
/// in the shard detects such duplicates.
#[test]
fn busy_partition_is_queued_for_writing_only_once() {
    let world = World::new(1);
    world.run(|w| async move {
        let (shard, _) = open(&w, &hosted(1, &TopicSettings::default())).await;
        for round in 1..4 {
            produce(&w, &shard, key(0), &batch(&vec![7; 300 * 1024], 1, 1000)).await;
            w.sleep(Duration::from_secs(1)).await;
            assert!(shard.stats().segment_bytes > round * 250 * 1024, "written in round {round}");
        }
    });
}

#[test]
fn produced_batches_are_read_back() {
    let world = World::new(1);
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(3, &TopicSettings::default())).await;
        let expected = fill(&inner, &shard, 3, 300).await;
        check(&shard, &expected).await;
    });
}

#[test]
fn acknowledged_records_survive_clean_shutdowns_and_crashes() {
    let world = World::new(2);
    let settings = TopicSettings { segment_bytes: 1 << 20, ..TopicSettings::default() };
    let mut expected = Vec::new();
    for round in 0..6 {
        let inner = world.clone();
        let settings = settings.clone();
        let before = expected.clone();
        expected = world.run_until(async move {
            let (shard, report) = open(&inner, &hosted(3, &settings)).await;
            assert_eq!(report.frames_corrupt, 0);
            assert!(report.partitions_quarantined.is_empty());
            let mut expected = before;
            if !expected.is_empty() {
                check(&shard, &expected).await;
            }
            let more = fill(&inner, &shard, 3, 400).await;
            expected.resize(3, Vec::new());
            for (all, more) in expected.iter_mut().zip(more) {
                all.extend(more);
            }
            if round % 2 == 0 {
                shard.close(inner.now()).await.expect("closed");
            }
            expected
        });
        world.crash();
    }
}

#[test]
fn journal_files_are_reused_and_recovery_work_is_bounded() {
    let world = World::new(3);
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(2, &TopicSettings::default())).await;
        // These batches are below the extent threshold, so all of them go through the journal.
        for i in 0..200 {
            let value = vec![i as u8; 120_000];
            produce(&inner, &shard, key(i % 2), &batch(&value, 1, 5)).await;
        }
        assert_eq!(shard.stats().extents, 0);
        assert!(shard.stats().checkpoints > 2, "{:?}", shard.stats());
    });
    world.crash();
    let before = world.counters();
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(2, &TopicSettings::default())).await;
        assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(100));
    });
    let read = world.counters().bytes_read - before.bytes_read;
    let segments: Vec<_> =
        world.counters().files_read.into_iter().filter(|f| f.as_str().ends_with(".log")).collect();
    assert!(segments.is_empty(), "recovery read segments: {segments:?}");
    assert!(read <= 5 << 20, "recovery read {read} bytes of 24 MB of data and 4 MiB of journals");
}

#[test]
fn retention_deletes_whole_segments_and_log_start_survives_a_restart() {
    let world = World::new(4);
    let settings = TopicSettings {
        segment_bytes: 1 << 20,
        retention_bytes: Some(2 << 20),
        retention_ms: None,
        ..TopicSettings::default()
    };
    let (inner, s) = (world.clone(), settings.clone());
    let start = world.run_until(async move {
        let (shard, _) = open(&inner, &hosted(1, &s)).await;
        for i in 0..60 {
            produce(&inner, &shard, key(0), &batch(&vec![i as u8; 100_000], 1, 5)).await;
        }
        inner.sleep(Duration::from_secs(2)).await;
        shard.tick(inner.now());
        shard.retention().apply_retention(inner.now()).await;
        let bounds = shard.bounds(key(0)).expect("hosted");
        assert!(bounds.log_start > Offset(20), "{bounds:?}");
        assert_eq!(bounds.high_watermark, Offset(60));
        bounds.log_start
    });
    world.crash();
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(1, &settings)).await;
        assert_eq!(shard.bounds(key(0)).expect("hosted").log_start, start);
        let found = read_all(&shard, key(0)).await;
        assert_eq!(found.len() as i64, 60 - start.0);
    });
}

#[test]
fn batch_larger_than_every_journal_file_gets_its_own_file() {
    let world = World::new(5);
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(1, &TopicSettings::default())).await;
        let large = batch(&vec![3; 2 << 20], 1, 5);
        assert_eq!(produce(&inner, &shard, key(0), &large).await, Offset(0));
        shard.close(inner.now()).await.expect("closed");
    });
}

#[test]
fn pool_full_of_small_unwritten_batches_is_drained() {
    let world = World::new(6);
    world.run(|inner| async move {
        let partitions = 300;
        // With this odd size, the leftover memory is enough for a batch but not for a whole buffer.
        let pool = POOL + 128 * 1024;
        let (shard, _) = open_with(&inner, &hosted(partitions, &TopicSettings::default()), pool).await;
        // This checks that appends resume after the buffer pool fills. It does not cover every stall: it also passed
        // on code whose appends stalled under real load.
        //
        // Each partition stays below the size that triggers a segment write. A frame of eight batches fills only half
        // of the buffer that it pins, so the pool runs out before unwritten data reaches half the pool's size.
        let mut last = None;
        for i in 0..8 * partitions {
            let bytes = batch(&vec![i as u8; 16_000], 1, 5);
            last = loop {
                match shard.append(inner.now(), key(i % partitions), &bytes) {
                    Ok(appended) => break Some(appended.ticket),
                    Err(_) => shard.wait_for_capacity().await,
                }
            };
            if i % 8 == 7 {
                shard.until_durable(last.expect("appended")).await.expect("online");
            }
        }
        assert!(last.is_some());
        shard.close(inner.now()).await.expect("closed");
        assert_eq!(shard.bounds(key(7)).expect("hosted").high_watermark, Offset(8));
    });
}

#[test]
fn cached_batches_are_evicted_for_disk_reads() {
    let world = World::new(7);
    world.run(|inner| async move {
        let (shard, _) = open(&inner, &hosted(1, &TopicSettings::default())).await;
        for i in 0..6_000 {
            produce(&inner, &shard, key(0), &batch(&[i as u8; 3_000], 1, 5)).await;
        }
        let mut from = Offset(0);
        while from < Offset(6_000) {
            let fetched = shard.read(key(0), from, 1 << 20, true).await.expect("readable");
            let last = fetched.slices.last().expect("something");
            assert!(!last.is_empty());
            let bytes = joined(&fetched.slices);
            let mut at = 0;
            while at < bytes.len() {
                let header = BatchHeader::peek(&bytes[at..]).expect("a header");
                from = header.next_offset();
                at += header.total_bytes().expect("a length");
            }
        }
    });
}
