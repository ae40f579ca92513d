//! Tests the backlog of deferred segment writes under crashes, I/O errors and corruption.

use std::time::Duration;

use base::io::{DiskOp, FileName};
use base::{Offset, Site};
use sim_machine::World;
use sim_machine::script::{key, read_all};
use sim_machine::world::both;

use super::{SECOND, assert_no_backlog_on_disk, check, crashed_with_backlog, force, open, send};

#[test]
fn power_loss_at_any_step_of_a_backfill_loses_nothing() {
    let world = crashed_with_backlog(1, 12);
    let disk = world.snapshot_disk();
    for steps in (0..).step_by(4) {
        world.restore_disk(&disk);
        let (shard, now) = (world.run(async |w| open(&w).await), world.now());
        let closing = world.start(async move { shard.close(now).await.unwrap() });
        world.run_steps(steps);
        let is_complete = closing.is_ready();
        world.crash();
        world.run(async |w| check(&open(&w).await, 0..12).await);
        world.crash();
        if is_complete {
            break;
        }
    }
}

#[test]
fn range_stays_deferred_if_the_flush_of_its_backfill_fails() {
    let world = crashed_with_backlog(2, 60);
    world.run(async |w| {
        let shard = open(&w).await;
        w.faults(|f| (f.drops_cache, f.eio_ops, f.eio_ppm) = (true, vec![DiskOp::Flush], 1_000_000));
        force(&[]);
        w.sleep(3 * SECOND).await;
        assert!(shard.stats().segment_errors > 0);
        assert_eq!(shard.stats().backlog_bytes_backfilled, 0);
        w.faults(|f| f.eio_ppm = 0);
        w.sleep(15 * SECOND).await;
        assert_no_backlog_on_disk(&w);
    });
    world.crash();
    world.run(async |w| check(&open(&w).await, 0..60).await);
}

#[test]
fn unreadable_journal_block_is_retried_instead_of_copied_as_zeros() {
    crashed_with_backlog(3, 25).run(async |w| {
        let shard = open(&w).await;
        let first = FileName::new(w.file_names(|name| name.contains("/journal-")).remove(0));
        w.faults(|f| f.bad_blocks = [(first, [2].into())].into());
        force(&[]);
        w.sleep(15 * SECOND).await;
        assert!(shard.stats().backlog_bytes > 0);
        w.faults(|f| f.bad_blocks.clear());
        w.sleep(15 * SECOND).await;
        assert_no_backlog_on_disk(&w);
        check(&shard, 0..25).await;
    });
}

#[test]
fn missing_and_corrupt_journal_file_maps_are_rebuilt_once() {
    let world = crashed_with_backlog(4, 60);
    let maps = world.file_names(|name| name.contains("/map-"));
    world.remove_file(&maps[0]);
    world.edit_file(&maps[1], |bytes| bytes[60] ^= 1);
    // The first start rebuilds three maps: the missing one, the corrupt one, and the unsaved map of the active
    // journal file.
    for rebuilt in [3, 0] {
        world.run(async move |w| {
            let shard = open(&w).await;
            check(&shard, 0..60).await;
            assert_eq!(shard.stats().backlog_maps_rebuilt, rebuilt);
        });
        world.crash();
    }
}

#[test]
fn read_that_overlaps_the_reuse_of_its_journal_file_returns_the_records() {
    force(&[Site::DeferCopy, Site::WriteAtOnce, Site::HoldBackfill, Site::EvictTails]);
    World::new(5).run(async |w| {
        let shard = open(&w).await;
        send(&w, &shard, 0..25).await;
        // Load the journal files' batch indexes (maps) first, so that only reads of records are delayed.
        shard.checkpointer().checkpoint_both().await.unwrap();
        read_all(&shard, key(1)).await;
        w.faults(|f| f.reads_late = 20 * SECOND);
        let overwrite = async {
            w.sleep(SECOND).await;
            w.faults(|f| f.reads_late = Duration::ZERO);
            force(&[]);
            w.sleep(3 * SECOND).await;
            assert_no_backlog_on_disk(&w);
            send(&w, &shard, 25..70).await;
        };
        let (read, ()) = both(shard.read(key(0), Offset(0), 1 << 20, true), overwrite).await;
        assert!(read.unwrap().next >= Offset(25));
        check(&shard, 0..70).await;
    });
}

#[test]
fn either_checkpoint_alone_restores_the_backlog() {
    for slot in 0..2 {
        let world = crashed_with_backlog(6, 25);
        world.edit_file(&format!("cores/0/checkpoint-{slot}"), |bytes| bytes[70] ^= 1);
        world.run(async |w| check(&open(&w).await, 0..25).await);
    }
}
