//! Tests that relaxed appends do not wait for the header flush of a new journal file, and that this is safe on power
//! loss.

use std::time::Duration;

use ::storage::journal::{FileHeader, FrameHeader};
use ::storage::shard::{RecoveryError, Shard, ShardSettings};
use base::io::{BLOCK, DiskOp};
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, fills, journals, key, on_core, pair, produce};
use sim_machine::{Faults, PageCorruption, SimDisk, World, script as storage};

const RELAXED: i32 = 0;
/// A partition in which every batch reaches `flush.messages`.
const FLUSHED: i32 = 1;

/// The number of one-block frames that fill a journal file.
const FRAMES: u8 = 63;

const SLOW: Duration = Duration::from_secs(10);

/// Recovers a shard, and asserts that recovery found no corruption.
async fn start(world: &World) -> Result<Shard<SimDisk>, RecoveryError> {
    let flushed = TopicSettings { flush_messages: 2, retention_ms: None, ..TopicSettings::default() };
    let relaxed = TopicSettings { flush_messages: u64::MAX, ..flushed.clone() };
    let hosted = [on_core(0, key(RELAXED), &relaxed), on_core(0, key(FLUSHED), &flushed)];
    let settings = ShardSettings { journal_files: 2, ..journals((u64::from(FRAMES) + 1) * BLOCK as u64) };
    let (shard, report) = storage::start(world, 8 << 20, &hosted, settings).await?;
    assert_eq!((report.frames_corrupt, report.partitions_quarantined.len()), (0, 0));
    Ok(shard)
}

async fn open(world: &World) -> Shard<SimDisk> {
    start(world).await.expect("recovery")
}

async fn send(world: &World, shard: &Shard<SimDisk>, fills: std::ops::Range<u8>) {
    for fill in fills {
        produce(world, shard, key(RELAXED), &batch(fill, 100)).await;
    }
}

/// Returns a shard with no I/O in flight, whose next frame starts a new journal file.
async fn at_the_end_of_a_file(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    send(world, &shard, 0..FRAMES).await;
    world.sleep(Duration::from_secs(1)).await;
    shard
}

/// Returns a shard that has written ten frames to a new journal file while the flush of that file's header is still
/// in flight.
async fn behind_a_late_header(world: &World) -> Shard<SimDisk> {
    let shard = at_the_end_of_a_file(world).await;
    world.faults(|f| f.flushes_late = SLOW);
    let began = world.now().mono;
    send(world, &shard, FRAMES..FRAMES + 10).await;
    assert!(world.now().mono.since(began) < SLOW, "they have waited for a flush");
    world.faults(|f| f.flushes_late = Duration::ZERO);
    shard
}

/// Returns the incarnations in the journal file headers, and the incarnations in all frames.
fn incarnations(world: &World) -> (Vec<u64>, Vec<u64>) {
    let files = world.files(|name| name.contains("/journal-"));
    let headers = files.iter().filter_map(|(_, bytes)| FileHeader::read(bytes));
    let frames = files.iter().flat_map(|(_, bytes)| bytes.chunks(BLOCK)).filter_map(FrameHeader::peek);
    (headers.map(|h| h.incarnation()).collect(), frames.map(|f| f.incarnation()).collect())
}

#[test]
fn relaxed_frames_written_during_a_header_flush_survive_a_kill() {
    let world = World::new(1);
    world.run(async |w| drop(behind_a_late_header(&w).await));
    assert_eq!(incarnations(&world).0.len(), 1, "the second header is not on the disk yet");
    world.kill();
    let kept = world.run(async |w| fills(&open(&w).await, key(RELAXED)).await);
    assert!(kept.into_iter().eq(0..FRAMES + 10));
}

#[test]
fn a_flushed_batch_waits_for_the_flush_of_the_journal_file_header() {
    World::new(1).run(async |w| {
        let shard = behind_a_late_header(&w).await;
        let ticket = append(&w, &shard, key(FLUSHED), &pair(1)).await;
        w.sleep(SLOW / 2).await;
        assert!(!shard.durable().covers(ticket));
        w.sleep(SLOW).await;
        assert!(shard.durable().covers(ticket));
    });
}

#[test]
fn frames_whose_header_was_lost_are_never_mistaken_for_later_frames() {
    let mut lost = 0;
    for seed in 0..60 {
        let world = World::new(seed);
        world.run(async |w| drop(behind_a_late_header(&w).await));
        world.crash();
        let (headers, frames) = incarnations(&world);
        lost += u32::from(frames.iter().max() > headers.iter().max());
        world.run(async move |w| {
            let shard = open(&w).await;
            let kept = fills(&shard, key(RELAXED)).await;
            assert!(kept.iter().copied().eq(0..kept.len() as u8), "seed {seed}: {kept:?}");
            send(&w, &shard, 0..1).await;
        });
        assert!(incarnations(&world).0.iter().max() > frames.iter().max(), "seed {seed}");
    }
    assert!(lost > 5, "only {lost} power cuts left frames without their header");
}

#[test]
fn journal_switches_files_if_the_header_flush_fails() {
    for seed in 0..30 {
        let world = World::new(seed);
        world.run(async |w| {
            let shard = at_the_end_of_a_file(&w).await;
            w.faults(|f| (f.eio_ppm, f.eio_ops, f.drops_cache) = (1_000_000, vec![DiskOp::Flush], true));
            send(&w, &shard, FRAMES..FRAMES + 1).await;
            w.sleep(Duration::from_secs(1)).await;
            w.faults(|f| *f = Faults::default());
            w.run_clock(&shard, Duration::from_millis(50));
            w.sleep(Duration::from_secs(2)).await;
            produce(&w, &shard, key(FLUSHED), &pair(7)).await;
            assert_eq!(shard.stats().journals_failed, 1);
        });
        world.crash();
        assert_eq!(world.run(async |w| fills(&open(&w).await, key(FLUSHED)).await), [7], "seed {seed}");
    }
}

/// If a reused journal file's old header is corrupt, only its first frame identifies the file. A power loss could
/// tear a new frame that overwrites that first frame, so the new header must be flushed first.
#[test]
fn relaxed_frames_wait_for_the_header_flush_if_the_old_header_is_corrupt() {
    for seed in 0..30 {
        let world = World::new(seed);
        world.run(async |w| drop(behind_a_late_header(&w).await));
        world.kill();
        world.run(async |w| drop(open(&w).await));
        world.crash();
        assert!(world.harm("cores/0/journal-relaxed-00000001", 0, PageCorruption::Astray));
        world.run(async |w| {
            let shard = at_the_end_of_a_file(&w).await;
            w.faults(|f| f.flushes_late = SLOW);
            let ticket = append(&w, &shard, key(RELAXED), &batch(1, 3000)).await;
            w.sleep(SLOW / 2).await;
            assert!(!shard.durable().covers(ticket));
            w.faults(|f| f.flushes_late = Duration::ZERO);
        });
        world.crash();
        world.run(async |w| drop(open(&w).await));
    }
}

/// A reused journal file that lost its new header appears to hold its previous contents, with some frames missing.
/// Recovery must not report that as corruption, because the newer checkpoint covers those frames.
#[test]
fn older_checkpoint_is_not_used_with_a_reused_file_that_lost_its_header() {
    let mut refused = 0;
    let mut both_lost = 0;
    for seed in 0..120 {
        let (world, files) = (World::new(seed), 3 + seed % 3);
        world.run(async move |w| {
            let shard = open(&w).await;
            for _ in 1..files * u64::from(FRAMES) {
                produce(&w, &shard, key(FLUSHED), &pair(7)).await;
            }
            send(&w, &shard, 0..1).await;
            w.sleep(Duration::from_secs(1)).await;
            w.faults(|f| f.flushes_late = SLOW);
            send(&w, &shard, 1..FRAMES).await;
            w.faults(|f| f.flushes_late = Duration::ZERO);
        });
        world.crash();
        assert!(world.harm(&format!("cores/0/checkpoint-{}", seed % 2), 0, PageCorruption::Unreadable));
        match world.run(async |w| Ok(fills(&start(&w).await?, key(FLUSHED)).await.len() as u64)) {
            Ok(kept) => assert_eq!(kept, files * u64::from(FRAMES) - 1, "seed {seed}"),
            Err(RecoveryError::JournalGap { .. }) => refused += 1,
            // The crash has torn the other checkpoint, so recovery must wait until this one is readable again.
            Err(RecoveryError::Disk(_)) => {
                both_lost += 1;
                world.faults(|f| f.bad_blocks.clear());
                let kept = world.run(async |w| fills(&open(&w).await, key(FLUSHED)).await.len() as u64);
                assert_eq!(kept, files * u64::from(FRAMES) - 1, "seed {seed}");
            }
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(both_lost < 5, "{both_lost} starts had no checkpoint");
    assert!(refused > 10, "{refused} starts needed the newer one");
}
