//! One core's storage on a simulated machine, as the scripts of this program start it and write to it.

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

/// A partition of the one topic that most scripts have.
pub fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index }
}

/// A partition on a core.
pub fn on_core(core: u16, key: PartitionKey, settings: &TopicSettings) -> HostedPartition {
    HostedPartition {
        topic_name: "test".to_owned(),
        key,
        core: CoreId(core),
        leader_epoch: LeaderEpoch(0),
        settings: settings.clone(),
    }
}

/// That many partitions on core 0.
pub fn hosted(partitions: i32, settings: &TopicSettings) -> Vec<HostedPartition> {
    (0..partitions).map(|index| on_core(0, key(index), settings)).collect()
}

/// Journal files of this size.
pub fn journals(bytes: u64) -> ShardSettings {
    ShardSettings { journal_bytes: bytes, journal_bytes_first: bytes, ..ShardSettings::default() }
}

/// Core 0 over what the disk holds, with its jobs; its disk has a pool of `pool` bytes.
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

/// The same where the start must succeed.
pub async fn open(
    world: &World,
    pool: usize,
    hosted: &[HostedPartition],
    settings: ShardSettings,
) -> (Shard<SimDisk>, RecoveryReport) {
    start(world, pool, hosted, settings).await.expect("recovery")
}

/// A batch of one record with so many equal bytes.
pub fn batch(fill: u8, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000, None, Some(&vec![fill; bytes]), &[]);
    builder.finish()
}

/// The same with a key that all have.
pub fn keyed(bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000, Some(b"k"), Some(&vec![5; bytes]), &[]);
    builder.finish()
}

/// A batch of two records. With `flush.messages=2` it goes to the relaxed lane and flushes it.
pub fn pair(fill: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..2 {
        builder.push(1_000, None, Some(&[fill; 300]), &[]);
    }
    builder.finish()
}

/// Appends as soon as there is room.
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

/// Appends, and waits for the acknowledgement: its offset.
pub async fn produce(world: &World, shard: &Shard<SimDisk>, key: PartitionKey, batch: &[u8]) -> Offset {
    let (ticket, offset) = append_at(world, shard, key, batch).await;
    shard.until_durable(ticket).await.expect("online");
    offset
}

/// Appends until it is acknowledged, as a client that tries again does. The offset, and the tries.
pub async fn insist(world: &World, shard: &Shard<SimDisk>, key: PartitionKey, batch: &[u8]) -> (Offset, u32) {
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

/// The batches that a read brought, each with its offset.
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

/// All batches of a partition.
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

/// What fills a batch of one record: behind it stands only the number of its headers.
pub fn fill(batch: &[u8]) -> u8 {
    batch[batch.len() - 2]
}

/// What fills each batch of a partition, in order.
pub async fn fills(shard: &Shard<SimDisk>, key: PartitionKey) -> Vec<u8> {
    read_all(shard, key).await.iter().map(|(_, batch)| fill(batch)).collect()
}
