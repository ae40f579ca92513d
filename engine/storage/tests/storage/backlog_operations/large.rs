//! Tests the costs that could grow with the number of retained journal files and deferred ranges.

use std::time::Duration;

use base::{Site, decide};
use metadata::config::TopicSettings;
use sim_machine::script::{batch, hosted, key, produce};
use sim_machine::{SimDisk, World, recover};
use storage::journal::{file_name, files_between};
use storage::partition::{DeferredRange, HostedPartition};
use storage::shard::{RecoveryError, Shard, ShardSettings};

use super::fixture::{POOL, checkpoint, newest_checkpoint, settings, start_with, write};

const BLOCK: u64 = 4096;

/// A batch that fills more than half of a journal file. Deferral stops when the retained files are mostly waste.
const FILLER_BYTES: usize = 140_000;

fn partitions() -> Vec<HostedPartition> {
    hosted(2, &TopicSettings::default())
}

async fn open(world: &World) -> Shard<SimDisk> {
    let shard = start_with(world, &partitions(), 1, settings()).await.remove(0);
    decide(Some(Box::new(|site| matches!(site, Site::DeferCopy | Site::HoldBackfill | Site::WriteAtOnce))));
    shard
}

/// Opens a shard for [`fill_files`], whose large batches would otherwise bypass the journal as extents.
async fn open_without_extents(world: &World) -> Shard<SimDisk> {
    let settings = ShardSettings { extent_bytes_min: 1 << 30, ..settings() };
    start_with(world, &partitions(), 1, settings).await.remove(0)
}

fn defer_everything(mut is_journal_full: bool) {
    decide(Some(Box::new(move |site| match site {
        Site::JournalFull => std::mem::take(&mut is_journal_full),
        site => matches!(site, Site::DeferCopy | Site::HoldBackfill | Site::WriteAtOnce | Site::JournalAhead),
    })));
}

/// Appends one batch to each of `count` new journal files. Returns the bytes that the last append wrote to the disk.
async fn fill_files(world: &World, shard: &Shard<SimDisk>, count: usize) -> u64 {
    let mut written = 0;
    for _ in 0..count {
        // The journal changes files early only if it has a free one.
        defer_everything(false);
        checkpoint(shard).await;
        world.sleep(Duration::from_millis(100)).await;
        defer_everything(true);
        let before = world.counters().bytes_written;
        produce(world, shard, key(0), &batch(1, FILLER_BYTES)).await;
        written = world.counters().bytes_written - before;
    }
    written
}

fn ranges(world: &World, partition: i32) -> Vec<DeferredRange> {
    let states = newest_checkpoint(world).1.partitions;
    states.iter().find(|state| state.key == key(partition)).expect("a state").deferred.as_slice().to_vec()
}

#[test]
fn many_retained_files_cost_one_read_each_at_a_start_and_nothing_at_a_change_of_file() {
    const FILES: usize = 1_000;
    let world = World::new(1);
    world.disable_invariant_checks();
    world.run(async |w| {
        let shard = open_without_extents(&w).await;
        let (few, many) = (fill_files(&w, &shard, 10).await, fill_files(&w, &shard, FILES).await);
        assert!(many <= few + 2 * BLOCK, "{few} and {many} bytes");
        checkpoint(&shard).await;
    });
    world.crash();
    let retained = newest_checkpoint(&world).1.retained;
    assert!(retained.len() > FILES, "{} files", retained.len());
    // Only a valid inventory has the length that reveals this truncation.
    let (intact, name) = (world.snapshot_disk(), format!("cores/0/{}", file_name(retained[500].number)));
    world.edit_file(&name, |bytes| bytes.truncate(100_000));
    world.run(async |w| {
        let refused = recover(&w.disk(POOL), &partitions(), 1, w.now()).await.err();
        assert!(matches!(refused, Some(RecoveryError::Incomplete(_))), "{refused:?}");
    });
    world.restore_disk(&intact);
    world.run(async |w| {
        let before = w.counters().reads;
        open(&w).await;
        assert!(w.counters().reads - before < FILES as u64 + 200, "{}", w.counters().reads - before);
    });
}

#[test]
fn range_of_a_quiet_partition_does_not_span_the_files_between_its_batches() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open_without_extents(&w).await;
        defer_everything(false);
        for (offset, files) in [(0, 2), (1, 20), (2, 0)] {
            write(&w, &shard, 1, offset..offset + 1, 2).await;
            fill_files(&w, &shard, files).await;
        }
        checkpoint(&shard).await;
    });
    let span = |range: &DeferredRange| files_between(range.first.incarnation, range.last.incarnation);
    assert_eq!(Vec::from_iter(ranges(&world, 1).iter().map(span)), [2, 0]);
}

#[test]
fn partition_has_a_bounded_number_of_small_ranges() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w).await;
        for offset in 0..200 {
            decide(Some(Box::new(move |site| {
                site == Site::HoldBackfill || site == Site::DeferCopy && offset % 2 == 0
            })));
            write(&w, &shard, 0, offset..offset + 1, 1).await;
            checkpoint(&shard).await;
        }
    });
    assert_eq!(ranges(&world, 0).len(), 64);
}

#[test]
fn pauses_in_deferral_do_not_preallocate_space_for_the_whole_backlog() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        for number in 0..400 {
            decide(Some(Box::new(move |site| {
                matches!(site, Site::HoldBackfill | Site::WriteAtOnce)
                    || site == Site::DeferCopy && number % 100 != 99
            })));
            produce(&w, &shard, key(0), &batch(1, 60_000)).await;
        }
        let bytes = shard.stats().bytes_in;
        assert!(w.used() < bytes * 5 / 4, "{} bytes used for {bytes}", w.used());
    });
}

#[test]
fn one_large_batch_does_not_preallocate_space_for_the_whole_backlog() {
    World::new(1).run(async |w| {
        let shard = open(&w).await;
        produce(&w, &shard, key(0), &batch(1, 150_000)).await;
        for _ in 0..400 {
            produce(&w, &shard, key(0), &batch(1, 60_000)).await;
        }
        let bytes = shard.stats().bytes_in;
        assert!(w.used() < bytes * 3 / 2, "{} bytes used for {bytes}", w.used());
    });
}
