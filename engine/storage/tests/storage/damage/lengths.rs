//! Tests corrupt batch lengths, and corruption that is verified concurrently with appends.

use base::Offset;
use base::record::BatchHeader;
use sim_machine::{World, joined};
use storage::log::CorruptionCause;
use storage::shard::FetchError;

use crate::damage::log::{
    MIB, POOL, batches, bytes_of, closed_sized, file, key, open_pooled, open_sized, pass_to, produce,
    produce_value, put,
};

const SEGMENT_BYTES: u32 = 64 << 20;

#[test]
fn corrupt_batch_length_does_not_exhaust_read_memory() {
    // The segment is larger than the buffer pool, so that a corrupt batch length can exceed the read memory and still
    // fit in the file.
    const BATCHES: i64 = 60;
    let world = World::new(31);
    world.run(|inner| async move {
        let shard = open_sized(&inner, SEGMENT_BYTES, 0).await;
        for offset in 0..BATCHES {
            produce_value(&inner, &shard, offset, &vec![offset as u8; 200_000]).await;
        }
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();
    // Flipping the first bit adds 8 MiB to the batch length, which exceeds any valid batch. Flipping the second adds
    // 2 MiB, which fits in read memory only after cached pages are evicted.
    for bit in [0x80_u8, 0x20] {
        world.run(|inner| async move {
            let disk = inner.disk(POOL);
            let name = file(0, ".log");
            let mut bytes = bytes_of(&disk, &name).await;
            let begins = batches(&bytes);
            let (at, _) = begins[2];
            bytes[at + 9] ^= bit;
            let claims = BatchHeader::peek(&bytes[at..]).and_then(|h| h.total_bytes()).expect("a length");
            assert!(claims > 2 * MIB && claims < bytes.len() - at, "{claims} bytes, which the file has");
            put(&disk, &name, &bytes).await;
            let shard = open_sized(&inner, SEGMENT_BYTES, 0).await;
            // Fill the read cache with other parts of the log.
            for from in [30, 35, 40, 45] {
                assert!(shard.read(key(), Offset(from), MIB, true).await.is_ok_and(|f| f.bytes > 0));
            }
            let others = shard.clone();
            let other =
                inner.start(async move { others.read(key(), Offset(50), MIB, true).await.map(|f| f.bytes) });
            let read = shard.read(key(), Offset(2), MIB, true).await;
            assert!(matches!(read, Err(FetchError::Quarantined(range)) if range.first == Offset(2)));
            assert!(other.join().await.is_ok_and(|bytes| bytes > 0), "who reads elsewhere is served");
            for from in [1, 3] {
                let read = shard.read(key(), Offset(from), MIB, true).await;
                assert!(read.is_ok_and(|f| f.bytes > 0), "{from}");
            }
            let time =
                shard.reader().offset_for_time(key(), 1_002).await.expect("an answer").expect("a record");
            assert_eq!(time.offset, Offset(3));
            bytes[at + 9] ^= bit;
            put(&disk, &name, &bytes).await;
        });
        world.kill();
    }
}

#[test]
fn batches_near_or_above_the_read_memory_limit_are_readable() {
    let world = World::new(32);
    world.run(|inner| async move {
        let shard = open_sized(&inner, SEGMENT_BYTES, 0).await;
        for offset in 0..40 {
            let bytes = match offset {
                // With an 8 MiB buffer pool, disk reads may use 4 MiB, of which the page cache may take half.
                20 => 3 * MIB + MIB / 2,
                _ => 200_000,
            };
            produce_value(&inner, &shard, offset, &vec![offset as u8; bytes]).await;
        }
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();
    world.run(|inner| async move {
        let shard = open_sized(&inner, SEGMENT_BYTES, 0).await;
        for round in 0..3 {
            for from in [0, 5, 10, 15, 22, 28, 33] {
                assert!(
                    shard.read(key(), Offset(from), MIB, true).await.is_ok_and(|f| f.bytes > 0),
                    "{round}"
                );
            }
            let read = shard.read(key(), Offset(20), MIB, true).await;
            assert!(read.is_ok_and(|f| f.bytes > 3 * MIB), "{round}: the large one");
        }
    });
    world.kill();
    world.run(|inner| async move {
        let shard = open_pooled(&inner, 4 * MIB, SEGMENT_BYTES).await;
        let read = shard.read(key(), Offset(20), MIB, true).await;
        assert!(read.is_ok_and(|f| f.bytes > 3 * MIB), "beside the pool, of which readers have 2 MiB");
        for from in [0, 19, 21, 39] {
            assert!(shard.read(key(), Offset(from), MIB, true).await.is_ok_and(|f| f.bytes > 0), "{from}");
        }
        assert_eq!(shard.known_corruptions(), [], "it is no damage");
    });
}

#[test]
fn records_appended_during_verification_are_not_quarantined() {
    const OLD: i64 = 80;
    const NEW: i64 = 120;
    let mut met = 0;
    for seed in 0..12 {
        let world = closed_sized(seed, SEGMENT_BYTES, OLD);
        met += world.run(|inner| async move {
            let disk = inner.disk(POOL);
            let name = file(0, ".log");
            let mut bytes = bytes_of(&disk, &name).await;
            let (first, _) = batches(&bytes)[OLD as usize - 20];
            bytes[first..].fill(0);
            put(&disk, &name, &bytes).await;
            let shard = open_sized(&inner, SEGMENT_BYTES, 0).await;
            let (reader, grows) = (shard.clone(), inner.clone());
            let fenced = inner.start(async move {
                let mut from = 0;
                loop {
                    match reader.read(key(), Offset(from), MIB, true).await {
                        Ok(fetched) => {
                            assert!(fetched.bytes > 0);
                            let last = joined(&fetched.slices);
                            from = batches(&last).last().expect("a batch").1 + 1;
                        }
                        Err(FetchError::Quarantined(range)) => return range,
                        Err(error) => panic!("{error}"),
                    }
                }
            });
            for offset in OLD..OLD + NEW {
                produce(&grows, &shard, offset).await;
                shard.tick(grows.now());
            }
            let range = fenced.join().await;
            assert_eq!(
                (range.first, range.cause),
                (Offset(OLD - 20), CorruptionCause::NotABatch),
                "seed {seed}"
            );
            assert!(range.end <= Offset(OLD), "seed {seed}: {range:?}");
            shard.close(grows.now()).await.expect("closed");
            let found = pass_to(&shard, OLD + NEW, MIB).await;
            assert!((OLD..OLD + NEW).all(|offset| found.read.contains(&offset)), "seed {seed}: {found:?}");
            i64::from(range.end == Offset(OLD))
        });
    }
    assert!(met > 0, "none reached the end of what was there");
}
