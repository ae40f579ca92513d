//! Helpers that start one shard on a simulated machine, write to it and read from it.

use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, crc_matches};
use base::{CoreId, LeaderEpoch, Offset, PartitionKey, TopicId};
use metadata::config::TopicSettings;
use storage::partition::HostedPartition;
use storage::shard::{
    AppendError, FetchedBatches, Offline, RecoveryError, RecoveryReport, Shard, ShardSettings, Ticket,
};

use crate::disk::Chunk;
use crate::{SimDisk, World, joined, recover};

/// Returns a partition key of the default test topic.
pub fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index }
}

/// Returns a partition hosted on `core`.
pub fn on_core(core: u16, key: PartitionKey, settings: &TopicSettings) -> HostedPartition {
    HostedPartition {
        topic_name: "test".to_owned(),
        key,
        core: CoreId(core),
        leader_epoch: LeaderEpoch(0),
        settings: settings.clone(),
    }
}

/// Returns `partitions` partitions hosted on core 0.
pub fn hosted(partitions: i32, settings: &TopicSettings) -> Vec<HostedPartition> {
    (0..partitions).map(|index| on_core(0, key(index), settings)).collect()
}

/// Returns shard settings in which each journal file has a size of `bytes`.
pub fn journals(bytes: u64) -> ShardSettings {
    ShardSettings { journal_bytes: bytes, journal_bytes_first: bytes, ..ShardSettings::default() }
}

/// Recovers core 0 with a buffer pool of `pool` bytes, and starts its background tasks.
pub async fn start(
    world: &World,
    pool: usize,
    hosted: &[HostedPartition],
    settings: ShardSettings,
) -> Result<(Shard<SimDisk>, RecoveryReport), RecoveryError> {
    let disk = world.disk(pool);
    let mut recovered = recover(&disk, hosted, 1, world.now()).await?;
    let shard = recovered.cores.remove(0).open(settings, world.now()).await.expect("open");
    world.run_shard(&shard);
    Ok((shard, recovered.report))
}

/// Like `start`, but panics if recovery fails.
pub async fn open(
    world: &World,
    pool: usize,
    hosted: &[HostedPartition],
    settings: ShardSettings,
) -> (Shard<SimDisk>, RecoveryReport) {
    start(world, pool, hosted, settings).await.expect("recovery")
}

/// Builds a batch of one record whose value is `bytes` copies of `fill`.
pub fn batch(fill: u8, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000, None, Some(&vec![fill; bytes]), &[]);
    builder.finish()
}

/// Builds a batch of one record with a fixed key and a value of `bytes` bytes.
pub fn keyed(bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000, Some(b"k"), Some(&vec![5; bytes]), &[]);
    builder.finish()
}

/// Builds a batch of two records whose values repeat the byte `fill`. With `flush.messages=2`, the batch is written
/// to the journal for relaxed topics and triggers a flush of that journal.
pub fn pair(fill: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..2 {
        builder.push(1_000, None, Some(&[fill; 300]), &[]);
    }
    builder.finish()
}

/// Appends a batch, waiting first if there is backpressure.
pub async fn append(world: &World, shard: &Shard<SimDisk>, key: PartitionKey, batch: &[u8]) -> Ticket {
    append_at(world, shard, key, batch).await.0
}

async fn append_at(
    world: &World,
    shard: &Shard<SimDisk>,
    key: PartitionKey,
    batch: &[u8],
) -> (Ticket, Offset) {
    loop {
        match shard.append(world.now(), key, batch) {
            Ok(appended) => return (appended.ticket, appended.base_offset),
            Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Appends a batch, waits for its acknowledgement and returns its offset.
pub async fn produce(world: &World, shard: &Shard<SimDisk>, key: PartitionKey, batch: &[u8]) -> Offset {
    let (ticket, offset) = append_at(world, shard, key, batch).await;
    shard.until_durable(ticket).await.expect("online");
    offset
}

/// Appends a batch and retries until it is acknowledged, as a producer would. Returns its offset and the number of
/// attempts.
pub async fn produce_with_retries(
    world: &World,
    shard: &Shard<SimDisk>,
    key: PartitionKey,
    batch: &[u8],
) -> (Offset, u32) {
    for tries in 1..2_000 {
        match shard.append(world.now(), key, batch) {
            Ok(appended) => match shard.until_durable(appended.ticket).await {
                Ok(()) => return (appended.base_offset, tries),
                Err(Offline) => world.sleep(Duration::from_millis(100)).await,
            },
            Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
            Err(AppendError::Offline) => world.sleep(Duration::from_millis(100)).await,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("a batch of {key} never gets through: {:?}", shard.stats());
}

/// Splits a read result into batches, each with its base offset.
pub fn batches(fetched: &FetchedBatches<Chunk>) -> Vec<(Offset, Vec<u8>)> {
    let bytes = joined(&fetched.slices);
    let (mut found, mut rest) = (Vec::new(), &bytes[..]);
    while let Some(header) = BatchHeader::peek(rest) {
        let (whole, behind) = rest.split_at(header.total_bytes().expect("a length"));
        assert!(crc_matches(whole));
        found.push((header.base_offset(), whole.to_vec()));
        rest = behind;
    }
    found
}

/// Returns all batches of a partition.
pub async fn read_all(shard: &Shard<SimDisk>, key: PartitionKey) -> Vec<(Offset, Vec<u8>)> {
    let (mut found, mut next) = (Vec::new(), shard.bounds(key).expect("hosted").log_start);
    while next < shard.bounds(key).expect("hosted").high_watermark {
        let fetched = shard.read(key, next, 1 << 20, true).await;
        let fetched = fetched.unwrap_or_else(|error| panic!("{key} at {next}: {error}"));
        found.extend(batches(&fetched));
        next = fetched.next;
    }
    found
}

/// Returns the byte that is repeated in the record value of a single-record test batch (see [`batch`]). It is the
/// batch's second-to-last byte, because only the header count follows the value.
pub fn fill(batch: &[u8]) -> u8 {
    batch[batch.len() - 2]
}

/// Returns one byte per batch of a partition, in order: the byte that is repeated in the batch's record value, by
/// which tests identify the batch.
pub async fn fills(shard: &Shard<SimDisk>, key: PartitionKey) -> Vec<u8> {
    read_all(shard, key).await.iter().map(|(_, batch)| fill(batch)).collect()
}
