//! Tests a disk that fills up. Producers are rejected early, other operations continue, and no restart is needed.

use std::time::Duration;

use ::metadata::config::TopicSettings;
use ::metadata::{AppendError as MetadataError, ConfigResource, MetadataRecord};
use ::storage::log::producers::ProducerError;
use ::storage::partition::HostedPartition;
use ::storage::shard::{
    AppendError, AppendPurpose, DeleteRecords, RecoveryError, Shard, ShardSettings, SpaceLevel, SpaceLimits,
};
use base::io::{Disk, DiskFault, DiskResult, FileName};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use sim_machine::script::key;
use sim_machine::{SimDisk, World, joined, recover, script as storage};

use crate::metadata;

const MIB: u64 = 1 << 20;
const POOL: usize = 8 << 20;
const FLOOR: u64 = 4 * MIB;
const BALLAST: u64 = 2 * MIB;
const PARTITIONS: i32 = 3;

fn hosted(settings: &TopicSettings) -> Vec<HostedPartition> {
    storage::hosted(PARTITIONS, settings)
}

fn small_segments() -> TopicSettings {
    TopicSettings { segment_bytes: 1 << 20, retention_ms: None, ..TopicSettings::default() }
}

fn limits() -> SpaceLimits {
    SpaceLimits { floor: Some(FLOOR), ballast: BALLAST, shards: 1 }
}

/// Extracts the disk error from a failed recovery. Any other error fails the test.
fn of_disk(error: RecoveryError) -> base::io::DiskError {
    match error {
        RecoveryError::Disk(error) => error,
        refused => panic!("{refused}"),
    }
}

/// Recovers a shard, and starts its background tasks and its timer.
async fn open(world: &World, settings: &TopicSettings, space: SpaceLimits) -> DiskResult<Shard<SimDisk>> {
    let disk = world.disk(POOL);
    let mut recovered = recover(&disk, &hosted(settings), 1, world.now()).await.map_err(of_disk)?;
    let journals =
        ShardSettings { journal_bytes: MIB, journal_bytes_first: MIB, space, ..ShardSettings::default() };
    let shard = recovered.cores.remove(0).open(journals, world.now()).await?;
    world.run_shard(&shard);
    world.run_clock(&shard, Duration::from_millis(50));
    Ok(shard)
}

/// Like [`open`], but also spawns a task that polls the free space.
async fn open_watched(world: &World, settings: &TopicSettings, space: SpaceLimits) -> Shard<SimDisk> {
    let shard = open(world, settings, space).await.expect("room to start");
    let (watched, clock) = (shard.clone(), world.clone());
    world.spawn(async move {
        loop {
            // Ignore errors, because the next poll retries any work that failed for lack of space.
            let _ = watched.poll_disk_space(clock.now()).await;
            clock.sleep(Duration::from_millis(250)).await;
        }
    });
    world.sleep(Duration::from_millis(100)).await;
    shard
}

fn batch(bytes: usize) -> Vec<u8> {
    storage::batch(7, bytes)
}

async fn append_for(
    world: &World,
    shard: &Shard<SimDisk>,
    purpose: AppendPurpose,
    index: i32,
    bytes: usize,
) -> Result<Offset, AppendError> {
    loop {
        match shard.appender().append_for(purpose, world.now(), key(index), &batch(bytes)) {
            Ok(appended) => {
                shard.until_durable(appended.ticket).await.expect("the core is online");
                return Ok(appended.base_offset);
            }
            Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
            Err(error) => return Err(error),
        }
    }
}

async fn produce(
    world: &World,
    shard: &Shard<SimDisk>,
    index: i32,
    bytes: usize,
) -> Result<Offset, AppendError> {
    append_for(world, shard, AppendPurpose::Produce, index, bytes).await
}

/// Returns the number of readable records from the partition's log start offset.
async fn readable(shard: &Shard<SimDisk>, index: i32) -> i64 {
    let mut from = shard.bounds(key(index)).expect("hosted").log_start;
    let first = from;
    loop {
        let fetched = shard.read(key(index), from, 256 * 1024, true).await.expect("readable");
        let bytes = joined(&fetched.slices);
        let mut rest = &bytes[..];
        if rest.is_empty() {
            return from.0 - first.0;
        }
        while let Some(header) = BatchHeader::peek(rest) {
            assert_eq!(header.base_offset(), from, "offsets follow each other");
            from = header.next_offset();
            rest = &rest[header.total_bytes().expect("a length")..];
        }
    }
}

async fn delete_all(shard: &Shard<SimDisk>, index: i32) {
    let want = DeleteRecords { key: key(index), before: None };
    shard.retention().delete_records(&[want]).await.pop().expect("one answer").expect("deleted");
}

/// Returns the used disk space in bytes.
async fn used(disk: &SimDisk) -> u64 {
    let space = disk.space().await.expect("no fault");
    space.total - space.free
}

fn set_capacity(world: &World, bytes: Option<u64>) {
    world.faults(|f| f.capacity = bytes);
}

/// The connection turns these sequence errors into the storage error, as `clusters/retrying_producers.rs` shows.
#[test]
fn later_batches_cannot_overtake_one_that_a_full_disk_rejected() {
    World::new(1).run(async |w| {
        let shard = open_watched(&w, &small_segments(), limits()).await;
        let send = |producer, sequence| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
            builder.push(1_000, None, Some(b"value"), &[]);
            shard.append(w.now(), key(0), &builder.finish()).map(drop)
        };
        let is_gap = |result| matches!(result, Err(AppendError::Producer(ProducerError::OutOfOrder { .. })));
        // Two producers with their next sequence numbers. Only the first producer has written to the partition before
        // the disk fills.
        let next = [(1, 1), (2, 0)];
        assert_eq!(send(1, 0), Ok(()));
        set_capacity(&w, Some(used(&w.disk(POOL)).await + MIB));
        w.sleep(Duration::from_secs(5)).await;
        for (producer, sequence) in next {
            assert_eq!(send(producer, sequence), Err(AppendError::NoSpace));
            assert!(is_gap(send(producer, sequence + 1)));
        }
        set_capacity(&w, None);
        w.sleep(Duration::from_secs(15)).await;
        for (producer, sequence) in next {
            assert!(is_gap(send(producer, sequence + 1)), "it was still in flight");
            assert_eq!(send(producer, sequence), Ok(()));
            assert_eq!(send(producer, sequence + 1), Ok(()));
        }
    });
}

#[test]
fn producers_are_rejected_before_the_disk_fills_and_resume_after_deletion() {
    for seed in 0..8 {
        let world = World::new(seed);
        let inner = world.clone();
        set_capacity(&world, Some(20 * MIB));
        world.run_until(async move {
            let flush_messages = if seed % 2 == 0 { 1 } else { u64::MAX };
            let shard =
                open_watched(&inner, &TopicSettings { flush_messages, ..small_segments() }, limits()).await;
            let mut acked = [0; PARTITIONS as usize];
            // Between two free-space checks, the shard estimates each append at its worst-case size. A rejection can
            // therefore be temporary.
            let mut refusals = 0;
            while shard.space().space_level() == SpaceLevel::Plenty {
                let index = inner.random(|r| r.index(PARTITIONS as usize));
                match produce(&inner, &shard, index as i32, 60_000).await {
                    Ok(_) => acked[index] += 1,
                    Err(error) => {
                        assert_eq!(error, AppendError::NoSpace);
                        refusals += 1;
                        inner.sleep(Duration::from_millis(50)).await;
                    }
                }
            }
            assert!(acked.iter().sum::<i64>() > 100 && refusals < 100, "{acked:?} is early");
            assert_eq!(produce(&inner, &shard, 0, 1).await, Err(AppendError::NoSpace));
            // The broker's own writes can still use the reserved space, and reads still work.
            append_for(&inner, &shard, AppendPurpose::Commit, 2, 60_000).await.expect("in reserve");
            acked[2] += 1;
            // A follower also lets internal writes use the reserved space, but rejects batches from producers.
            let mut copy = batch(60_000);
            let header = BatchHeader::peek_mut(&mut copy).expect("a batch");
            header.stamp(Offset(acked[2]), LeaderEpoch(0));
            let copied = |purpose| shard.appender().append_as_follower(purpose, inner.now(), key(2), &copy);
            assert_eq!(copied(AppendPurpose::Produce), Err(AppendError::NoSpace));
            let ticket = copied(AppendPurpose::Commit).expect("in reserve").ticket;
            shard.until_durable(ticket).await.expect("the core is online");
            acked[2] += 1;
            for (index, acked) in (0..).zip(acked) {
                assert_eq!(readable(&shard, index).await, acked);
            }
            assert_eq!(shard.stats().no_space_errors, 0, "the disk itself never refused anything");
            delete_all(&shard, 1).await;
            shard.retention().apply_retention(inner.now()).await;
            inner.sleep(Duration::from_secs(1)).await;
            assert_eq!(shard.space().space_level(), SpaceLevel::Plenty);
            produce(&inner, &shard, 1, 60_000).await.expect("served again");
            assert!(shard.stats().appends_no_space > refusals);
        });
    }
}

#[test]
fn disk_filled_by_another_process_causes_no_outage_or_data_loss() {
    let mut failures = 0;
    for seed in 0..16 {
        let world = World::new(seed);
        let (acked, errors) = world.run(|inner| async move {
            let shard = open_watched(&inner, &small_segments(), limits()).await;
            let disk = inner.disk(POOL);
            let mut acked = [0; PARTITIONS as usize];
            for turn in 0..150 {
                let index = inner.random(|r| r.index(PARTITIONS as usize));
                if produce(&inner, &shard, index as i32, 40_000).await.is_ok() {
                    acked[index] += 1;
                }
                if turn == 50 {
                    set_capacity(&inner, Some(used(&disk).await));
                }
                inner.sleep(Duration::from_millis(10)).await;
            }
            inner.sleep(Duration::from_secs(60)).await;
            assert!(!shard.is_offline(), "a full disk is no broken one");
            assert_ne!(shard.space().space_level(), SpaceLevel::Plenty);
            assert_eq!(shard.stats().ballast_bytes, 0, "it was given up");
            for (index, acked) in (0..).zip(acked) {
                assert_eq!(readable(&shard, index).await, acked);
            }
            set_capacity(&inner, None);
            inner.sleep(Duration::from_secs(5)).await;
            for (index, acked) in (0..).zip(&mut acked) {
                produce(&inner, &shard, index, 40_000).await.expect("served again, without a restart");
                *acked += 1;
            }
            (acked, shard.stats().no_space_errors)
        });
        failures += errors;
        if seed % 2 == 0 {
            world.crash();
        } else {
            world.kill();
        }
        world.run(|inner| async move {
            let shard = open(&inner, &small_segments(), limits()).await.expect("room");
            for (index, acked) in (0..).zip(acked) {
                assert_eq!(readable(&shard, index).await, acked);
            }
        });
    }
    assert!(failures > 0, "the disk never refused anything: nothing was tested");
}

#[test]
fn checkpoint_that_fails_on_a_full_disk_is_retried() {
    let world = World::new(3);
    world.run(|inner| async move {
        let journal_files = 1;
        let disk = inner.disk(POOL);
        let mut recovered =
            recover(&disk, &hosted(&TopicSettings::default()), 1, inner.now()).await.expect("room");
        let journals = ShardSettings {
            journal_bytes: 2 * MIB,
            journal_bytes_first: 2 * MIB,
            journal_files,
            extent_bytes_min: usize::MAX,
            ..ShardSettings::default()
        };
        let shard = recovered.cores.remove(0).open(journals, inner.now()).await.expect("room");
        inner.run_shard(&shard);
        // Write enough for the segment to preallocate disk blocks. The second checkpoint file has no blocks yet.
        for _ in 0..3 {
            produce(&inner, &shard, 0, 250_000).await.expect("room");
        }
        let ticks = async |times: u32| {
            for _ in 0..times {
                inner.sleep(Duration::from_millis(50)).await;
                shard.tick(inner.now());
            }
        };
        ticks(20).await;
        set_capacity(&inner, Some(used(&disk).await));
        produce(&inner, &shard, 0, 250_000).await.expect("the journal is there");
        produce(&inner, &shard, 0, 150_000).await.expect("the journal is there");
        ticks(20).await;
        assert!(shard.stats().no_space_errors > 0, "it had space: nothing was tested");
        assert_eq!((shard.stats().checkpoints, shard.is_offline()), (0, false));
        set_capacity(&inner, None);
        ticks(100).await;
        assert!(shard.stats().checkpoints > 0);
        assert_eq!(readable(&shard, 0).await, 5);
    });
}

#[test]
fn startup_on_a_full_disk_frees_the_ballast_file_and_can_delete_records() {
    let mut refused = 0;
    for seed in 0..10 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let shard = open_watched(&inner, &small_segments(), limits()).await;
            for i in 0..120 {
                produce(&inner, &shard, i % 2, 30_000).await.expect("room");
            }
            assert_eq!(shard.stats().ballast_bytes, BALLAST);
            // These records are only in the journal. Their partition has no segment file yet.
            for _ in 0..3 {
                produce(&inner, &shard, 2, 30_000).await.expect("room");
            }
        });
        world.kill();
        refused += world.run(|inner| async move {
            let disk = inner.disk(POOL);
            set_capacity(&inner, Some(used(&disk).await));
            let recovered = recover(&disk, &hosted(&small_segments()), 1, inner.now()).await.map(drop);
            assert!(
                recovered
                    .as_ref()
                    .err()
                    .is_none_or(|e| matches!(e, RecoveryError::Disk(e) if e.fault == DiskFault::NoSpace)),
                "{recovered:?}"
            );
            u32::from(recovered.is_err())
        });
        world.kill();
        world.run(|inner| async move {
            let disk = inner.disk(POOL);
            assert!(limits().should_release_ballast_at_startup(disk.space().await.expect("no fault")));
            disk.remove(&FileName::new("ballast")).await.expect("removed");
            let shard = open_watched(&inner, &small_segments(), limits()).await;
            assert_eq!(produce(&inner, &shard, 0, 1).await, Err(AppendError::NoSpace));
            for (index, count) in [(0, 60), (1, 60), (2, 3)] {
                assert_eq!(readable(&shard, index).await, count);
                delete_all(&shard, index).await;
            }
            shard.retention().apply_retention(inner.now()).await;
            inner.sleep(Duration::from_secs(3)).await;
            let space = disk.space().await.expect("no fault");
            assert!(space.free > BALLAST, "{space:?}");
            // Simulate other processes freeing space too.
            set_capacity(&inner, Some(space.total + 2 * FLOOR));
            inner.sleep(Duration::from_secs(3)).await;
            produce(&inner, &shard, 0, 1).await.expect("served again");
            assert_eq!(shard.stats().ballast_bytes, BALLAST, "and the next full disk may come");
        });
    }
    assert!(refused > 0, "no recovery needed space: nothing was tested");
}

#[test]
fn metadata_change_fails_on_a_full_disk_and_the_next_one_succeeds() {
    for seed in 0..20 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let disk = inner.disk(POOL);
            let (mut log, _) = metadata::open(disk.clone()).await.expect("opened");
            let cluster = |n: u128| MetadataRecord::ClusterCreated { cluster: uuid::Uuid::from_u128(n) };
            let setting = |i: u32| MetadataRecord::ConfigSet {
                resource: ConfigResource::AllBrokers,
                name: format!("a{i}"),
                value: "v".repeat(1000),
            };
            let mut long: Vec<MetadataRecord> = (0..600).map(setting).collect();
            long.push(cluster(1));
            // Leave space for only two of the change's three writes.
            set_capacity(&inner, Some(used(&disk).await + 512 * 1024));
            let refused = log.append(&long).await;
            assert!(matches!(refused, Err(MetadataError::Disk(e)) if e.fault == DiskFault::NoSpace));
            log.append(&[cluster(2)])
                .await
                .expect("the log is online, and its next frame begins where that one did");
        });
        world.crash();
        world.run(|inner| async move {
            let (_, image) = metadata::open(inner.disk(POOL)).await.expect("opened");
            assert_eq!(image.cluster(), Some(uuid::Uuid::from_u128(2)));
            let left = image.configs(ConfigResource::AllBrokers).is_some_and(|set| !set.is_empty());
            assert!(!left, "the refused change left something");
        });
    }
}
