//! Helpers that create a log of several segments on the simulated disk and read it back.

use ::storage::log::CorruptionCause;
use ::storage::shard::{FetchError, Shard, ShardSettings};
use base::io::{BLOCK, Disk, FileName, IO_BYTES_MAX, Open};
use base::record::{BatchBuilder, BatchHeader, Codec, crc_matches};
use base::{Offset, PartitionKey};
use metadata::config::TopicSettings;
use sim_machine::script::{hosted, journals};
use sim_machine::{SimDisk, World, joined, script as storage};

pub(crate) const MIB: usize = 1 << 20;
pub(crate) const POOL: usize = 8 * MIB;

/// The number of records in a test log. Each batch has one record.
pub(crate) const RECORDS: i64 = 120;

pub(crate) fn key() -> PartitionKey {
    storage::key(0)
}

pub(crate) async fn open(world: &World) -> Shard<SimDisk> {
    open_with(world, 0).await
}

/// Opens the shard with a scrubber that runs continuously at the given rate.
pub(crate) async fn open_with(world: &World, scrub_bytes_per_second: u64) -> Shard<SimDisk> {
    open_sized(world, 128 * 1024, scrub_bytes_per_second).await
}

/// Opens the shard with a buffer pool of `pool` bytes.
pub(crate) async fn open_pooled(world: &World, pool: usize, segment_bytes: u32) -> Shard<SimDisk> {
    open_on(world, pool, segment_bytes, 0).await
}

/// Opens the shard with the given segment size and scrub rate.
pub(crate) async fn open_sized(
    world: &World,
    segment_bytes: u32,
    scrub_bytes_per_second: u64,
) -> Shard<SimDisk> {
    open_on(world, POOL, segment_bytes, scrub_bytes_per_second).await
}

async fn open_on(
    world: &World,
    pool: usize,
    segment_bytes: u32,
    scrub_bytes_per_second: u64,
) -> Shard<SimDisk> {
    let topic = TopicSettings { segment_bytes, index_interval_bytes: 4096, ..TopicSettings::default() };
    let settings =
        ShardSettings { scrub_bytes_per_second, scrub_interval_ms: 60_000, ..journals(MIB as u64) };
    storage::open(world, pool, &hosted(1, &topic), settings).await.0
}

pub(crate) fn value(offset: i64) -> Vec<u8> {
    vec![offset as u8; 600 + (offset as usize * 731) % 5_000]
}

pub(crate) async fn produce(world: &World, shard: &Shard<SimDisk>, offset: i64) {
    produce_value(world, shard, offset, &value(offset)).await;
}

pub(crate) async fn produce_value(world: &World, shard: &Shard<SimDisk>, offset: i64, value: &[u8]) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000 + offset, None, Some(value), &[]);
    storage::produce(world, shard, key(), &builder.finish()).await;
}

/// Creates a log of several segments, and shuts it down cleanly.
pub(crate) fn closed(seed: u64) -> World {
    closed_sized(seed, 128 * 1024, RECORDS)
}

/// Creates a log of `records` records with the given segment size, and shuts it down cleanly.
pub(crate) fn closed_sized(seed: u64, segment_bytes: u32, records: i64) -> World {
    let world = World::new(seed);
    world.run(|inner| async move {
        let shard = open_sized(&inner, segment_bytes, 0).await;
        for offset in 0..records {
            produce(&inner, &shard, offset).await;
        }
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();
    world
}

/// The result of reading the whole log while skipping quarantined ranges.
#[derive(Default, Clone, Debug, PartialEq)]
pub(crate) struct Pass {
    pub(crate) read: Vec<i64>,
    pub(crate) fenced: Vec<(i64, i64, CorruptionCause)>,
}

/// Reads the whole log, and asserts that every returned record matches what was written.
pub(crate) async fn pass(shard: &Shard<SimDisk>, max_bytes: usize) -> Pass {
    pass_to(shard, RECORDS, max_bytes).await
}

/// Like [`pass`], but stops at offset `end`.
pub(crate) async fn pass_to(shard: &Shard<SimDisk>, end: i64, max_bytes: usize) -> Pass {
    let mut pass = Pass::default();
    let mut from = 0;
    while from < end {
        match shard.read(key(), Offset(from), max_bytes, true).await {
            Ok(fetched) => {
                let bytes = joined(&fetched.slices);
                assert!(!bytes.is_empty(), "nothing at {from}, below the high watermark");
                let mut rest = &bytes[..];
                while let Some(header) = BatchHeader::peek(rest) {
                    let (batch, more) = rest.split_at(header.total_bytes().expect("a length"));
                    assert_eq!(header.base_offset(), Offset(from), "in order");
                    assert!(crc_matches(batch), "at {from}");
                    let stored = value(from);
                    assert!(batch.windows(stored.len()).any(|w| w == stored), "another record at {from}");
                    pass.read.push(from);
                    from += 1;
                    rest = more;
                }
            }
            Err(FetchError::Quarantined(range)) => {
                assert!(range.first.0 <= from && from < range.end.0, "{range:?} at {from}");
                pass.fenced.push((range.first.0, range.end.0, range.cause));
                from = range.end.0;
            }
            Err(error) => panic!("at {from}: {error}"),
        }
    }
    pass
}

pub(crate) fn file(base: i64, end: &str) -> FileName {
    FileName::partition_dir(key()).join(format_args!("{base:020}{end}"))
}

/// Returns the base offset of each segment.
pub(crate) async fn bases(disk: &SimDisk) -> Vec<i64> {
    let entries = disk.list(&FileName::partition_dir(key())).await.expect("listed");
    let base = |e: base::io::DirEntry| e.name.base().strip_suffix(".log").and_then(|b| b.parse().ok());
    entries.into_iter().filter_map(base).collect()
}

pub(crate) async fn bytes_of(disk: &SimDisk, name: &FileName) -> Vec<u8> {
    let file = disk.open(name, Open::Existing).await.expect("there");
    let len = disk.len(&file).await.expect("a length") as usize;
    let mut bytes = Vec::new();
    while bytes.len() < len {
        bytes.extend_from_slice(&disk.read(&file, bytes.len() as u64, IO_BYTES_MAX).await.expect("readable"));
    }
    bytes.truncate(len);
    bytes
}

pub(crate) async fn put(disk: &SimDisk, name: &FileName, bytes: &[u8]) {
    let file = disk.open(name, Open::OrCreate).await.expect("opened");
    for (i, part) in bytes.chunks(IO_BYTES_MAX).enumerate() {
        let padded = part.len().next_multiple_of(BLOCK);
        let mut buffer = disk.take(padded).expect("memory");
        buffer[..padded].fill(0);
        buffer[..part.len()].copy_from_slice(part);
        let chunk = disk.seal(buffer, padded);
        disk.write(&file, (i * IO_BYTES_MAX) as u64, chunk).await.expect("written");
    }
    disk.truncate(&file, bytes.len() as u64).await.expect("cut");
    disk.flush(&file).await.expect("flushed");
}

/// Returns the file position and base offset of each batch in a segment.
pub(crate) fn batches(bytes: &[u8]) -> Vec<(usize, i64)> {
    let (mut at, mut found) = (0, Vec::new());
    while let Some(header) = BatchHeader::peek(&bytes[at..]) {
        found.push((at, header.base_offset().0));
        at += header.total_bytes().expect("a length");
    }
    found
}

/// Ticks the shard every 50 ms for the given time.
pub(crate) async fn run_for(world: &World, shard: &Shard<SimDisk>, seconds: u64) {
    for _ in 0..seconds * 20 {
        world.sleep(std::time::Duration::from_millis(50)).await;
        shard.tick(world.now());
    }
}
