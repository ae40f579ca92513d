//! Tests that large batches that are adjacent in a segment and share a commit are written as one extent (a direct
//! write to the segment).

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings, Ticket};
use base::io::BLOCK;
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, fills, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, script as storage};

/// The number of batches per commit. Each batch is about 16 KiB.
const BATCHES: usize = 12;

async fn open(world: &World) -> Shard<SimDisk> {
    let hosted = hosted(1, &TopicSettings { retention_ms: None, ..TopicSettings::default() });
    let settings = ShardSettings { extent_bytes_min: 2 * BLOCK, ..journals(16 << 20) };
    let (shard, report) = storage::open(world, 8 << 20, &hosted, settings).await;
    assert_eq!((report.frames_corrupt, report.partitions_quarantined.len()), (0, 0));
    shard
}

/// Appends `batches` batches in one journal frame. Each batch's record value repeats one byte, which equals the
/// batch's offset.
async fn send(world: &World, shard: &Shard<SimDisk>, batches: usize) -> Ticket {
    for _ in 0..batches {
        let offset = shard.stats().batches as usize;
        append(world, shard, key(0), &batch(offset as u8, 16_000 + offset * 37 % 400)).await;
    }
    shard.journal().last_ticket()
}

async fn commit(world: &World, shard: &Shard<SimDisk>, batches: usize) {
    shard.until_durable(send(world, shard, batches).await).await.expect("online");
}

/// Returns a shard whose last commit wrote its batches directly to the segment, as an extent.
async fn warm(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    for _ in 0..4 {
        commit(world, &shard, BATCHES).await;
        world.sleep(Duration::from_millis(200)).await;
    }
    assert!(shard.stats().extents >= BATCHES as u64, "{:?}", shard.stats());
    shard
}

/// Asserts that all batches are intact and in order, and returns their number.
async fn count(shard: &Shard<SimDisk>) -> u64 {
    let fills = fills(shard, key(0)).await;
    assert!(fills.iter().enumerate().all(|(offset, fill)| *fill == offset as u8), "{fills:?}");
    fills.len() as u64
}

#[test]
fn adjacent_batches_share_one_extent_and_only_its_edges_are_written_twice() {
    const COMMITS: u64 = 20;
    World::new(1).run(async |w| {
        let shard = warm(&w).await;
        let (disk, stats) = (w.counters(), shard.stats());
        for _ in 0..COMMITS {
            commit(&w, &shard, BATCHES).await;
            w.sleep(Duration::from_millis(200)).await;
        }
        let (written, taken) =
            (w.counters().bytes_written - disk.bytes_written, shard.stats().bytes_in - stats.bytes_in);
        assert!(written * 100 < taken * 130, "{written} bytes for {taken}");
        // Each commit writes the journal frame, five extent buffers of doubling size, the block between two extents,
        // and occasionally an index.
        let writes = w.counters().writes - disk.writes;
        assert!(writes < 8 * COMMITS, "{writes} writes");
        let sent = shard.stats().batches;
        assert_eq!(count(&shard).await, sent);
        shard.close(w.now()).await.expect("closed");
        assert_eq!(count(&open(&w).await).await, sent);
    });
}

#[test]
fn power_loss_during_an_extent_write_keeps_all_acknowledged_batches() {
    let (mut whole, mut cut) = (0, 0);
    for seed in 0..40 {
        let world = World::new(seed);
        let (acknowledged, sent) = world.run(async move |w| {
            let shard = warm(&w).await;
            send(&w, &shard, BATCHES).await;
            w.sleep(Duration::from_micros(30 * seed)).await;
            (shard.bounds(key(0)).expect("hosted").high_watermark.0 as u64, shard.stats().batches)
        });
        world.crash();
        let kept = world.run(async |w| count(&open(&w).await).await);
        assert!(kept >= acknowledged, "seed {seed}: {kept} of {acknowledged}");
        *(if kept == sent { &mut whole } else { &mut cut }) += 1;
    }
    assert!(whole > 3 && cut > 3, "{whole} whole, {cut} cut");
}

#[test]
fn an_extent_whose_write_fails_is_journaled_in_full() {
    let world = World::new(1);
    let sent = world.run(async |w| {
        let shard = warm(&w).await;
        w.faults(|f| f.eio_writes_of = Some(".log"));
        commit(&w, &shard, BATCHES).await;
        assert_eq!((shard.stats().journals_failed, count(&shard).await), (1, shard.stats().batches));
        shard.stats().batches
    });
    world.crash();
    world.faults(|f| f.eio_writes_of = None);
    assert_eq!(world.run(async |w| count(&open(&w).await).await), sent);
}

#[test]
fn many_extents_trigger_a_checkpoint_before_the_journal_fills() {
    World::new(1).run(async |w| {
        let settings = ShardSettings { extent_bytes_min: BLOCK, ..journals(256 << 20) };
        let (shard, _) = storage::open(&w, 8 << 20, &hosted(1, &TopicSettings::default()), settings).await;
        let (before, bytes) = (shard.stats().checkpoints, batch(1, 2 * BLOCK));
        while shard.stats().checkpoints == before {
            for _ in 0..20 {
                append(&w, &shard, key(0), &bytes).await;
            }
            produce(&w, &shard, key(0), &bytes).await;
        }
        assert!((8192..12_000).contains(&shard.stats().extents), "{:?}", shard.stats());
    });
}
