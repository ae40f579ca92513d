//! Tests extents, which write the block-aligned part of a large batch directly to the segment. Covers their
//! durability on power loss, and how much recovery reads to verify them.

use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{RecoveryReport, Shard, ShardSettings, Ticket};
use base::io::{BLOCK, Disk, DiskOp, FileName, Open};
use base::record::{BatchBuilder, BatchHeader, Codec};
use base::{LeaderEpoch, Offset};
use metadata::config::TopicSettings;
use sim_machine::script::{hosted, key};
use sim_machine::{Faults, PageCorruption, SilentFault, SimDisk, World, recover, script as storage};

const POOL: usize = 8 * 1024 * 1024;
const SEEDS: u64 = 60;

/// A value size above every extent threshold in these tests, but below the size of a journal file.
const VALUE_BYTES: usize = 30_000;

fn settings() -> ShardSettings {
    ShardSettings { extent_bytes_min: 2 * BLOCK, ..storage::journals(1 << 20) }
}

async fn open(world: &World, hosted: &[HostedPartition]) -> (Shard<SimDisk>, RecoveryReport) {
    storage::open(world, POOL, hosted, settings()).await
}

/// Builds a batch that is unique for each seed below 256.
fn batch(seed: u64, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(1_000 + seed as i64, None, Some(&vec![seed as u8; value_bytes]), &[]);
    builder.finish()
}

async fn append(world: &World, shard: &Shard<SimDisk>, index: i32, bytes: &[u8]) -> Ticket {
    storage::append(world, shard, key(index), bytes).await
}

async fn produce(world: &World, shard: &Shard<SimDisk>, index: i32, bytes: &[u8]) {
    storage::produce(world, shard, key(index), bytes).await;
}

/// Produces until the partition starts writing extents. Returns the produced batches.
async fn warm(world: &World, shard: &Shard<SimDisk>, index: i32) -> Vec<Vec<u8>> {
    let mut given = Vec::new();
    let before = shard.stats().extents;
    while shard.stats().extents == before {
        let bytes = batch(100 + given.len() as u64, VALUE_BYTES);
        produce(world, shard, index, &bytes).await;
        given.push(bytes);
        shard.tick(world.now());
        world.sleep(Duration::from_millis(30)).await;
        assert!(given.len() < 100, "no batch became an extent");
    }
    given
}

/// Returns a partition's batches up to the first unreadable one, without the header fields that an append assigns.
async fn read_all(shard: &Shard<SimDisk>, index: i32) -> Vec<Vec<u8>> {
    read_from(shard, index, Offset(0)).await
}

/// Like `read_all`, starting at offset `from`.
async fn read_from(shard: &Shard<SimDisk>, index: i32, mut from: Offset) -> Vec<Vec<u8>> {
    let mut out = Vec::new();
    loop {
        let Ok(fetched) = shard.read(key(index), from, 1 << 20, true).await else { return out };
        if fetched.bytes == 0 {
            return out;
        }
        out.extend(storage::batches(&fetched).iter().map(|(_, batch)| batch[16..].to_vec()));
        from = fetched.next;
    }
}

fn bare(batches: &[Vec<u8>]) -> Vec<Vec<u8>> {
    batches.iter().map(|b| b[16..].to_vec()).collect()
}

#[test]
fn extent_is_readable_from_memory_from_disk_and_after_a_restart() {
    let world = World::new(1);
    let hosted = hosted(1, &TopicSettings { segment_bytes: 4 << 20, ..TopicSettings::default() });
    let (world2, hosted2) = (world.clone(), hosted.clone());
    let given = world.run_until(async move {
        let (shard, _) = open(&world2, &hosted2).await;
        let mut given = warm(&world2, &shard, 0).await;
        for seed in 0..200 {
            // Mix small and large batches, so that the unaligned heads and tails vary in length.
            let bytes =
                batch(seed, if seed % 3 == 0 { 17 * seed as usize } else { VALUE_BYTES + seed as usize });
            produce(&world2, &shard, 0, &bytes).await;
            given.push(bytes);
        }
        assert!(shard.stats().extents > 100, "{:?}", shard.stats());
        assert!(read_all(&shard, 0).await == bare(&given), "from memory and segment");
        shard.close(world2.now()).await.expect("a clean stop");
        given
    });
    world.kill();
    let world2 = world.clone();
    world.run_until(async move {
        let (shard, report) = open(&world2, &hosted).await;
        assert_eq!(report.frames, 0);
        assert!(read_all(&shard, 0).await == bare(&given), "after a clean stop");
    });
}

#[test]
fn acknowledged_extent_survives_a_power_loss() {
    let (lost, extents) = cut_after_the_acknowledgement(None);
    assert_eq!(lost, 0);
    assert!(extents >= SEEDS, "{extents} of {SEEDS} runs replayed an extent");
}

#[test]
fn power_loss_loses_extents_if_the_disk_silently_skips_segment_flushes() {
    let (lost, _) = cut_after_the_acknowledgement(Some(SilentFault::SegmentFlush));
    assert!(lost > SEEDS / 5, "only {lost} of {SEEDS} power cuts took an unflushed extent");
}

/// Simulates a power loss after extents are acknowledged. If `lie` is given, that silent disk fault is enabled just
/// before the extents are appended. Returns the number of runs that lost an extent, and the total number of replayed
/// extents.
fn cut_after_the_acknowledgement(lie: Option<SilentFault>) -> (u64, u64) {
    let (mut lost, mut extents) = (0, 0);
    for seed in 0..SEEDS {
        let world = World::new(seed);
        let hosted = hosted(1, &TopicSettings { segment_bytes: 64 << 20, ..TopicSettings::default() });
        let (world2, hosted2) = (world.clone(), hosted.clone());
        let given = world.run_until(async move {
            let (shard, _) = open(&world2, &hosted2).await;
            let mut given = warm(&world2, &shard, 0).await;
            world2.faults(|f| f.lie = lie);
            for n in 0..3 {
                let bytes = batch(n, VALUE_BYTES + 100 * seed as usize);
                produce(&world2, &shard, 0, &bytes).await;
                given.push(bytes);
            }
            given
        });
        world.crash();
        world.faults(|f| f.lie = None);
        let world2 = world.clone();
        let (found, report) = world.run_until(async move {
            let (shard, report) = open(&world2, &hosted).await;
            (read_all(&shard, 0).await, report)
        });
        assert_eq!(report.frames_corrupt, 0, "seed {seed}");
        lost += u64::from(found != bare(&given));
        extents += report.extents;
    }
    (lost, extents)
}

/// In a reused segment file, smaller batches are written as extents, and the journal's flush alone makes them
/// durable.
#[test]
fn extent_in_a_reused_file_is_durable_with_the_journal_flush() {
    let mut replaced = 0;
    for seed in 0..SEEDS {
        let world = World::new(seed);
        let (inner, hosted) = (world.clone(), with_short_retention());
        let given = world.run_until(async move {
            let shard = open_with_a_reused_file(&inner).await;
            inner.faults(|f| f.lie = Some(SilentFault::SegmentFlush));
            let from = shard.bounds(key(0)).expect("hosted").high_watermark;
            let last: Vec<Vec<u8>> = (0..3).map(|n| batch(n, VALUE_BYTES + 100 * seed as usize)).collect();
            for bytes in &last {
                produce(&inner, &shard, 0, bytes).await;
            }
            (from, last)
        });
        world.crash();
        world.faults(|f| f.lie = None);
        let (found, extents) = world.run(|inner| async move {
            let (shard, report) = open(&inner, &hosted).await;
            let all = read_from(&shard, 0, given.0).await;
            assert!(all == bare(&given.1), "seed {seed}: {} of 3 batches are there", all.len());
            (all.len(), report.extents)
        });
        assert_eq!(found, 3);
        replaced += extents;
    }
    assert!(replaced >= SEEDS, "{replaced} extents in {SEEDS} runs");
}

fn with_short_retention() -> Vec<HostedPartition> {
    hosted(
        1,
        &TopicSettings { segment_bytes: 1100 << 10, retention_bytes: Some(0), ..TopicSettings::default() },
    )
}

/// Opens a shard, and produces until extents overwrite a file that retention has recycled.
async fn open_with_a_reused_file(world: &World) -> Shard<SimDisk> {
    let settings = ShardSettings {
        extent_bytes_min: usize::MAX,
        extent_bytes_min_reused: 2 * BLOCK,
        ..storage::journals(1 << 20)
    };
    let (shard, _) = storage::open(world, POOL, &with_short_retention(), settings).await;

    for seed in 0..500 {
        produce(world, &shard, 0, &batch(seed, VALUE_BYTES)).await;
        shard.tick(world.now());
        shard.retention().apply_retention(world.now()).await;
        if shard.stats().extents > 0 {
            return shard;
        }
    }
    panic!("no batch replaced old blocks");
}

#[test]
fn extent_in_a_reused_file_survives_a_failed_segment_flush_during_the_journal_flush() {
    let mut failed = 0;
    for seed in 0..8 {
        let world = World::new(seed);
        let (from, has_failed) = world.run(async |w| {
            let shard = open_with_a_reused_file(&w).await;
            let from = shard.bounds(key(0)).expect("hosted").high_watermark;

            w.faults(|f| (f.flushes_late, f.drops_cache) = (Duration::from_secs(1), true));
            let ticket = append(&w, &shard, 0, &batch(7, VALUE_BYTES)).await;
            w.sleep(Duration::from_millis(300)).await;

            w.faults(|f| {
                (f.flushes_late, f.eio_ppm, f.eio_ops) = (Duration::ZERO, 1_000_000, vec![DiskOp::Flush])
            });
            let has_failed = shard.files().flush_partition(key(0)).await.is_err();
            w.faults(|f| f.eio_ppm = 0);

            shard.until_durable(ticket).await.expect("the batch is acknowledged");
            (from, has_failed)
        });
        failed += u32::from(has_failed);

        world.crash();
        world.run(async move |w| {
            let found = read_from(&open(&w, &with_short_retention()).await.0, 0, from).await;
            assert!(found == bare(&[batch(7, VALUE_BYTES)]), "seed {seed}: {} batches", found.len());
        });
    }
    assert!(failed > 0, "no segment flush failed");
}

/// Writes a stale batch where the next extent will go, with the same offset and length but different records. This is
/// the worst case for the old contents of a reused file.
fn litter(world: &World, given: &[Vec<u8>]) {
    let end: usize = given.iter().map(Vec::len).sum();
    let mut stale = batch(77, VALUE_BYTES);
    let header = BatchHeader::peek_mut(&mut stale).expect("a header");
    header.stamp(Offset(given.len() as i64), LeaderEpoch(0));
    let (at, disk) = (end.next_multiple_of(BLOCK), world.disk(POOL));
    let blocks: Vec<Vec<u8>> = stale[at - end..].chunks_exact(BLOCK).map(<[u8]>::to_vec).collect();
    world.run_until(async move {
        let name = FileName::partition_dir(key(0)).join("00000000000000000000.log");
        let file = disk.open(&name, Open::Existing).await.expect("the segment");
        for (i, block) in blocks.iter().enumerate() {
            let mut buffer = disk.take(BLOCK).expect("memory");
            buffer.copy_from_slice(block);
            let chunk = disk.seal(buffer, BLOCK);
            disk.write(&file, (at + i * BLOCK) as u64, chunk).await.expect("written");
        }
        disk.flush(&file).await.expect("flushed");
    });
}

#[test]
fn torn_extent_truncates_only_its_own_partition() {
    let (mut kept, mut torn) = (0, 0);
    for seed in 0..2 * SEEDS {
        let world = World::new(seed);
        let hosted = hosted(2, &TopicSettings { segment_bytes: 64 << 20, ..TopicSettings::default() });
        let (world2, hosted2) = (world.clone(), hosted.clone());
        let (shard, given, other) = world.run_until(async move {
            let (shard, _) = open(&world2, &hosted2).await;
            let given = warm(&world2, &shard, 0).await;
            let other = batch(7, 100);
            produce(&world2, &shard, 1, &other).await;
            (shard, given, other)
        });
        litter(&world, &given);
        // One frame holds an extent, followed by a small batch for each partition.
        let late = [batch(1, VALUE_BYTES), batch(2, 50)];
        let late_other = batch(3, 60);
        let (world2, late2, late_other2) = (world.clone(), late.clone(), late_other.clone());
        world.spawn(async move {
            append(&world2, &shard, 0, &late2[0]).await;
            append(&world2, &shard, 0, &late2[1]).await;
            append(&world2, &shard, 1, &late_other2).await;
        });
        world.run_steps(1 + seed % 14);
        world.crash();
        // Interrupt recovery twice before letting it finish.
        for steps in [9 + seed % 20, 30 + seed % 40] {
            let (disk, hosted, now) = (world.disk(POOL), hosted.clone(), world.now());
            world.spawn(async move { drop(recover(&disk, &hosted, 1, now).await) });
            world.run_steps(steps);
            world.crash();
        }
        let world2 = world.clone();
        let (found, found_other, report) = world.run_until(async move {
            let (shard, report) = open(&world2, &hosted).await;
            let fresh = batch(4, VALUE_BYTES);
            let found = read_all(&shard, 0).await;
            produce(&world2, &shard, 0, &fresh).await;
            let after = read_all(&shard, 0).await;
            assert!(after[..found.len()] == found && after.last() == Some(&fresh[16..].to_vec()));
            (found, read_all(&shard, 1).await, report)
        });
        assert!(
            report.partitions_quarantined.is_empty() && report.frames_corrupt == 0,
            "seed {seed}: {report:?}"
        );
        let (before, all) = (bare(&given), bare(&[given.clone(), late.to_vec()].concat()));
        assert!(found == before || found == all, "seed {seed}: {} batches, {report:?}", found.len());
        kept += u64::from(found == all);
        if report.extents_torn > 0 {
            torn += 1;
            assert!(found == before, "seed {seed}");
            assert!(found_other == bare(&[other, late_other]), "seed {seed}: the journal goes on");
        }
    }
    assert!(kept > 5 && torn > 5, "{kept} kept, {torn} torn");
}

/// Regression test for `--rough` seed 30590: an unreadable segment block prevented the broker from starting.
#[test]
fn unreadable_extent_keeps_its_offsets_and_does_not_block_startup() {
    let world = World::new(30590);
    let hosted = hosted(2, &TopicSettings::default());
    let (inner, parts) = (world.clone(), hosted.clone());
    let given = world.run_until(async move {
        let (shard, _) = open(&inner, &parts).await;
        produce(&inner, &shard, 1, &batch(1, 600)).await;
        warm(&inner, &shard, 0).await
    });
    world.kill();
    let segment = format!("topics/{}/0/{:020}.log", key(0).topic, 0);
    let last = given.len() * VALUE_BYTES - VALUE_BYTES / 2;
    assert!(world.harm(&segment, last / BLOCK, PageCorruption::Unreadable));
    world.run(|inner| async move {
        let (shard, report) = open(&inner, &hosted).await;
        assert_eq!((report.extents_read, report.extents_torn), (1, 0));
        assert_eq!(read_all(&shard, 1).await, bare(&[batch(1, 600)]));
        let end = Offset(given.len() as i64);
        assert_eq!(
            shard.bounds(key(0)).expect("hosted").high_watermark,
            end,
            "it may have been acknowledged"
        );
        assert_eq!(read_all(&shard, 0).await, bare(&given[..given.len() - 1]));
        produce(&inner, &shard, 0, &batch(2, 600)).await;
    });
}

/// The read that follows a short one would not be aligned.
#[test]
fn extent_is_torn_if_its_segment_ends_within_one_of_its_blocks() {
    let world = World::new(1);
    let hosted = hosted(1, &TopicSettings::default());
    let (inner, parts) = (world.clone(), hosted.clone());
    let given = world.run_until(async move {
        let (shard, _) = open(&inner, &parts).await;
        warm(&inner, &shard, 0).await
    });

    world.kill();
    let segment = format!("topics/{}/0/{:020}.log", key(0).topic, 0);
    let middle_of_last = given.len() * VALUE_BYTES - VALUE_BYTES / 2;
    world.edit_file(&segment, |bytes| bytes.truncate(middle_of_last | 1));

    world.run(|inner| async move {
        let (shard, report) = open(&inner, &hosted).await;
        assert_eq!((report.extents_read, report.extents_torn), (1, 1));
        assert_eq!(read_all(&shard, 0).await, bare(&given[..given.len() - 1]));
    });
}

/// After a kill, recovery may read an extent that is only in the disk's cache. Consumers can then see it, so it must
/// survive a later power loss.
#[test]
fn extent_recovered_after_a_kill_survives_a_power_loss() {
    let mut found = 0;
    for seed in 0..SEEDS {
        let world = World::new(seed);
        let hosted = hosted(1, &TopicSettings::default());
        let (inner, parts) = (world.clone(), hosted.clone());
        world.run_until(async move {
            let (shard, _) = open(&inner, &parts).await;
            warm(&inner, &shard, 0).await;
            append(&inner, &shard, 0, &batch(1, VALUE_BYTES)).await;
            inner.sleep(Duration::from_micros(20 * (1 + seed % 20))).await;
        });
        world.kill();
        let (inner, parts) = (world.clone(), hosted.clone());
        let shown = world.run_until(async move {
            let (shard, report) = open(&inner, &parts).await;
            (read_all(&shard, 0).await, report.extents_read - report.extents_torn)
        });
        found += shown.1;
        world.crash();
        let after = world.run(|inner| async move {
            let (shard, _) = open(&inner, &hosted).await;
            read_all(&shard, 0).await
        });
        assert!(
            shown.0 == after,
            "seed {seed}: {} batches were shown, {} are there",
            shown.0.len(),
            after.len()
        );
    }
    assert!(found > 0, "no start found an extent that nothing proves");
}

#[test]
fn recovery_reads_only_extents_above_the_flush_mark() {
    let world = World::new(5);
    let hosted = hosted(1, &TopicSettings { segment_bytes: 64 << 20, ..TopicSettings::default() });
    let (world2, hosted2) = (world.clone(), hosted.clone());
    let last = batch(99, VALUE_BYTES);
    let last2 = last.clone();
    world.run_until(async move {
        let (shard, _) = open(&world2, &hosted2).await;
        warm(&world2, &shard, 0).await;
        for n in 0..20 {
            produce(&world2, &shard, 0, &batch(n, VALUE_BYTES)).await;
        }
        produce(&world2, &shard, 0, &last2).await;
    });
    world.kill();
    let (before, disk, now) = (world.counters(), world.disk(POOL), world.now());
    let report =
        world.run_until(async move { recover(&disk, &hosted, 1, now).await.expect("recovery").report });
    let after = world.counters();
    // The frames were written one at a time, so the last frame's flush mark covers all earlier ones.
    assert!(report.extents > 10, "{report:?}");
    assert_eq!((report.extents_read, report.extents_torn), (1, 0));
    let segment: u64 = after.segment_bytes_read - before.segment_bytes_read;
    let middle = last.len() as u64 / BLOCK as u64 * BLOCK as u64;
    assert!(segment <= middle && segment >= middle - BLOCK as u64, "{segment} of {middle}");
}

/// Regression test: a journal write error was reported only after the failed frame's extents had been written. In the
/// meantime the previous frame was acknowledged because its flush succeeded, although the device had dropped that
/// frame.
#[test]
fn successful_flush_of_a_failed_journal_file_acknowledges_nothing() {
    let (mut held, mut acknowledged) = (0, 0);
    for (seed, failing) in (0..SEEDS).flat_map(|seed| (1..8).map(move |nth| (seed, nth))) {
        let world = World::new(seed);
        let w = world.clone();
        let parts = hosted(2, &TopicSettings::default());
        let is_acknowledged = world.run_until(async move {
            // Allow a frame to start while another is in flight.
            let settings = ShardSettings { frame_bytes_early: 0, ..settings() };
            let (shard, _) = storage::open(&w, POOL, &parts, settings).await;
            warm(&w, &shard, 0).await;
            let fails = w.counters().ops + failing;
            w.faults(|f| {
                f.eio_at = [fails].into();
                f.drops_cache = true;
                f.stall_writes_of = Some(".log");
            });
            let small = append(&w, &shard, 1, &batch(1, 100)).await;
            w.sleep(Duration::from_nanos(1)).await;
            append(&w, &shard, 0, &batch(2, VALUE_BYTES)).await;
            // The extent's write is still stalled after this wait.
            w.sleep(Duration::from_secs(1)).await;
            shard.durable().covers(small)
        });
        world.crash();
        world.faults(|f| *f = Faults::default());
        let left = world.run(|w| async move {
            let (shard, _) = open(&w, &hosted(2, &TopicSettings::default())).await;
            read_all(&shard, 1).await
        });
        let is_there = left == bare(&[batch(1, 100)]);
        assert!(is_there || !is_acknowledged, "seed {seed} operation {failing}: acknowledged and gone");
        held += usize::from(!is_acknowledged);
        acknowledged += usize::from(is_acknowledged);
    }
    assert!(held > 20 && acknowledged > 20, "{held} times held, {acknowledged} times acknowledged");
}
