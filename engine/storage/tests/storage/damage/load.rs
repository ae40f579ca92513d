//! Tests loading a whole log, as a coordinator does with `__consumer_offsets`. Neither corrupt nor unreadable ranges
//! are skipped.

use std::time::Duration;

use base::io::BLOCK;
use base::record::BatchHeader;
use sim_machine::{SimDisk, World};
use storage::shard::{FetchError, LogLoader, Shard};

use crate::damage::log::{
    POOL, RECORDS, batches, bytes_of, closed, closed_sized, file, key, open, open_sized, put,
};

/// The number of records in the log, which fill about 900 KiB of one segment.
const LOG: i64 = 300;

async fn load(world: &World, shard: &Shard<SimDisk>) -> Vec<i64> {
    try_load(world, shard).await.expect("the log is readable")
}

/// Loads the log and returns the offsets that were read, in order.
async fn try_load(world: &World, shard: &Shard<SimDisk>) -> Result<Vec<i64>, FetchError> {
    let (w, clock) = (world.clone(), shard.clone());
    world.spawn(async move {
        loop {
            w.sleep(Duration::from_millis(50)).await;
            clock.tick(w.now());
        }
    });
    let (mut offsets, mut log) = (Vec::new(), LogLoader::new(key()));
    while let Some(bytes) = log.next(shard.reader()).await? {
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::peek(rest) {
            offsets.push(header.base_offset().0);
            rest = &rest[header.total_bytes().expect("a length")..];
        }
    }
    Ok(offsets)
}

#[test]
fn load_stops_at_an_unreadable_block_even_once_it_is_replaced_with_zeros() {
    let world = closed_sized(31, 4 << 20, LOG);
    world.run(|inner| async move {
        let block: u64 = 100;
        inner.faults(|f| f.bad_blocks = [(file(0, ".log"), [block].into())].into());
        let shard = open_sized(&inner, 4 << 20, 0).await;
        let loaded = try_load(&inner, &shard).await;
        assert!(matches!(loaded, Err(FetchError::Quarantined(range)) if !range.cause.is_lasting()));

        inner.faults(|f| f.bad_blocks.clear());
        inner.edit_file(&file(0, ".log").to_string(), |bytes| {
            bytes[block as usize * BLOCK..][..BLOCK].fill(0)
        });
        let loaded = try_load(&inner, &shard).await;
        assert!(matches!(loaded, Err(FetchError::Quarantined(range)) if range.cause.is_lasting()));
    });
}

#[test]
fn load_retries_a_temporarily_unreadable_range() {
    let world = closed_sized(32, 4 << 20, LOG);
    world.run(|inner| async move {
        inner.faults(|f| f.bad_blocks = [(file(0, ".log"), (40..90).collect())].into());
        let w = inner.clone();
        inner.spawn(async move {
            w.sleep(Duration::from_secs(15)).await;
            w.faults(|f| f.bad_blocks.clear());
        });
        let shard = open_sized(&inner, 4 << 20, 0).await;
        assert_eq!(load(&inner, &shard).await, (0..LOG).collect::<Vec<_>>());
    });
}

#[test]
fn load_stops_at_corrupt_batches_without_retrying() {
    let world = closed(33);
    world.run(|inner| async move {
        let name = file(0, ".log");
        let disk = inner.disk(POOL);
        let mut bytes = bytes_of(&disk, &name).await;
        let damaged = batches(&bytes)[3];
        bytes[damaged.0 + 80] ^= 1;
        put(&disk, &name, &bytes).await;
        let shard = open(&inner).await;
        let begun = inner.now().mono;
        let loaded = try_load(&inner, &shard).await;
        assert!(inner.now().mono.since(begun) < Duration::from_secs(1));
        assert!(matches!(loaded, Err(FetchError::Quarantined(range)) if range.first.0 == damaged.1));
    });
}

#[test]
fn load_retries_a_read_that_hangs() {
    let world = closed(34);
    world.run(|inner| async move {
        let shard = open(&inner).await;
        let hangs = inner.counters().ops + 2;
        inner.faults(|f| f.stall_at = [hangs].into());
        let begun = inner.now().mono;
        assert_eq!(load(&inner, &shard).await, (0..RECORDS).collect::<Vec<_>>());
        assert!(inner.now().mono.since(begun) > Duration::from_secs(40), "a time-out, and a pause");
    });
}
