//! Builds a backlog, and checks logs against the batches that were written.

use std::ops::Range;
use std::time::Duration;

use base::record::{BatchBuilder, BatchHeader, Codec, crc_matches};
use base::{Offset, Site, decide};
use metadata::config::{BacklogLimit, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{journals, key, on_core, produce, read_all};
use sim_machine::{SimDisk, World, recover};
use storage::log::names::SegmentFile;
use storage::partition::HostedPartition;
use storage::shard::{Checkpoint, Shard, ShardSettings};

pub(super) const POOL: usize = 8 << 20;

/// The number of batches in each partition. They span four segments and about three journal files.
pub(super) const END: i64 = 30;

pub(super) fn topic() -> TopicSettings {
    TopicSettings { segment_bytes: 80_000, retention_ms: None, ..TopicSettings::default() }
}

/// Returns a placement with partition 0 on `core` and partition 1 on core 0.
pub(super) fn placed(core: u16) -> [HostedPartition; 2] {
    [on_core(core, key(0), &topic()), on_core(0, key(1), &topic())]
}

/// Builds the batch for `offset`, with a value that consists of the byte `fill`. Its size depends only on the offset,
/// so a stale batch from the same offset would pass the broker's verification.
pub(super) fn batch(offset: i64, fill: u8) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    // Offset 5 has a unique key, so its record survives compaction and moves to another position in its segment.
    let key = if offset == 5 { 5 } else { offset as u8 % 3 };
    builder.push(1_000 + offset, Some(&[key]), Some(&vec![fill; 9_000 + offset as usize]), &[]);
    let mut batch = builder.finish();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].fill(0);
    batch
}

/// Starts shards that defer every segment write and never backfill in the background.
pub(super) async fn start(world: &World, hosted: &[HostedPartition], cores: u16) -> Vec<Shard<SimDisk>> {
    start_with(
        world,
        hosted,
        cores,
        ShardSettings { backlog_limit: BacklogLimit::Bytes(1 << 30), ..settings() },
    )
    .await
}

/// The default settings, with small journal files and followers that use the cache.
pub(super) fn settings() -> ShardSettings {
    ShardSettings { reuse_bytes_min: 0, followers_serve_consumers: true, ..journals(256 << 10) }
}

pub(super) async fn start_with(
    world: &World,
    hosted: &[HostedPartition],
    cores: u16,
    settings: ShardSettings,
) -> Vec<Shard<SimDisk>> {
    decide(Some(Box::new(|site| matches!(site, Site::DeferCopy | Site::HoldBackfill | Site::EvictTails))));
    let recovered = recover(&world.disk(POOL), hosted, cores, world.now()).await.expect("recovery");
    assert_eq!(recovered.report.partitions_quarantined, []);
    let mut shards = Vec::new();
    for shard in recovered.cores {
        let shard = shard.open(settings.clone(), world.now()).await.expect("open");
        world.run_shard(&shard);
        world.run_clock(&shard, Duration::from_millis(50));
        shards.push(shard);
    }
    shards
}

pub(super) async fn open(world: &World) -> Shard<SimDisk> {
    start(world, &placed(0), 1).await.remove(0)
}

pub(super) async fn write(
    world: &World,
    shard: &Shard<SimDisk>,
    partition: i32,
    offsets: Range<i64>,
    fill: u8,
) {
    for offset in offsets {
        assert_eq!(produce(world, shard, key(partition), &batch(offset, fill)).await, Offset(offset));
    }
}

pub(super) async fn checkpoint(shard: &Shard<SimDisk>) {
    assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
}

/// Returns a crashed machine whose records are still in the journal backlog. The record values consist of the byte 1
/// in partition 0, and the byte 2 in partition 1.
pub(super) fn with_backlog(core: u16, cores: u16) -> World {
    let world = World::new(1);
    world.run(async move |w| {
        let shards = start(&w, &placed(core), cores).await;
        for offset in 0..END {
            write(&w, &shards[usize::from(core)], 0, offset..offset + 1, 1).await;
            write(&w, &shards[0], 1, offset..offset + 1, 2).await;
        }
        for shard in &shards {
            checkpoint(shard).await;
        }
        assert!(shards.iter().map(|shard| shard.stats().backlog_bytes).sum::<u64>() > 400_000);
    });
    world.crash();
    world
}

/// Asserts that each of the partition's batches equals the batch built with the value byte `fill(offset)`. Returns
/// their offsets.
pub(super) async fn verify(shard: &Shard<SimDisk>, partition: i32, fill: impl Fn(i64) -> u8) -> Vec<i64> {
    let batches = read_all(shard, key(partition)).await;
    for (offset, bytes) in &batches {
        assert!(
            bytes[16..] == batch(offset.0, fill(offset.0))[16..],
            "partition {partition}, offset {offset}"
        );
    }
    batches.iter().map(|(offset, _)| offset.0).collect()
}

/// Asserts that a partition is as [`with_backlog`] left it.
pub(super) async fn assert_unchanged(shard: &Shard<SimDisk>, partition: i32) {
    assert_eq!(verify(shard, partition, |_| partition as u8 + 1).await, Vec::from_iter(0..END));
}

/// Closes the shard, and asserts that Kafka's tools could read every segment file.
pub(super) async fn close(world: &World, shard: &Shard<SimDisk>) {
    shard.close(world.now()).await.expect("closed");
    let is_log = |name: &str| {
        matches!(name.rsplit('/').next().and_then(SegmentFile::parse), Some((_, SegmentFile::Log)))
    };
    for (name, bytes) in world.files(is_log) {
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let length = BatchHeader::peek(rest).and_then(BatchHeader::total_bytes);
            let batch = length.and_then(|length| rest.split_off(..length));
            assert!(batch.is_some_and(crc_matches), "{name} is incomplete");
        }
    }
}

/// The name and contents of the newer checkpoint of core 0.
pub(super) fn newest_checkpoint(world: &World) -> (String, Checkpoint) {
    let files = world.files(|name| name.starts_with("cores/0/checkpoint-")).into_iter();
    let valid = files.filter_map(|(name, bytes)| Some((name, Checkpoint::decode(&bytes)?)));
    valid.max_by_key(|(_, checkpoint)| checkpoint.generation).expect("a checkpoint")
}

/// Runs `operation` repeatedly from the current disk contents, cutting the power after a different step each time.
/// `check` runs after each crash, and its argument says whether the operation had completed.
pub(super) fn crash_at_each_step(
    world: &World,
    operation: impl AsyncFn(&World) + Copy + 'static,
    check: impl AsyncFn(&World, bool) + Copy + 'static,
) {
    let snapshot = world.snapshot_disk();
    for step in 1.. {
        println!("crash at step {step}");
        world.restore_disk(&snapshot);
        world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: StepSide::After }));
        let w = world.clone();
        let completed = world.run_until_crash_point(async move { operation(&w).await }).is_some();
        world.crash();
        world.set_crash_point(None);
        world.run(async move |w| check(&w, completed).await);
        if completed {
            assert!(step > 10, "the operation has only {step} steps");
            return;
        }
    }
}
