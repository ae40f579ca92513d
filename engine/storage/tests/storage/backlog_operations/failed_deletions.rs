//! Tests that failed deletions of journal maps and truncated segments are retried without a restart.

use std::time::Duration;

use base::io::{DiskOp, FileName};
use base::{LeaderEpoch, Offset};
use sim_machine::World;
use sim_machine::script::key;

use super::fixture::{END, checkpoint, close, open, verify, with_backlog, write};

fn fail_removals(world: &World) {
    world.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Remove]));
}

fn segment_count(world: &World) -> usize {
    let dir = FileName::partition_dir(key(0));
    world.file_names(|name| name.starts_with(dir.as_str()) && name.contains(".log")).len()
}

#[test]
fn journal_maps_are_deleted_after_the_fault_ends() {
    with_backlog(0, 1).run(async |w| {
        let shard = open(&w).await;
        fail_removals(&w);
        for partition in 0..2 {
            assert!(shard.delete(key(partition)).await.is_err());
        }
        let has_obsolete_files = || w.has_file(|name| name.contains("/map-") || name.contains("/dead-"));
        w.sleep(Duration::from_secs(3)).await;
        assert_eq!(shard.stats().backlog_file_bytes, 0);
        assert!(has_obsolete_files());

        w.faults(|f| f.eio_ppm = 0);
        w.sleep(Duration::from_secs(5)).await;
        assert!(!has_obsolete_files());
    });
}

#[test]
fn truncated_segments_are_deleted_after_the_fault_ends_unless_their_names_are_reused() {
    // The old segments start at 0, 8, 16 and 24. The new ones reuse one name, two names or none.
    for (to, end, segments) in [(8, 10, 2), (8, 20, 3), (5, 19, 3)] {
        let world = World::new(1);
        world.run(async |w| {
            let shard = open(&w).await;
            write(&w, &shard, 0, 0..END, 1).await;
            close(&w, &shard).await;
        });
        world.crash();

        world.run(async move |w| {
            let shard = open(&w).await;
            fail_removals(&w);
            shard.truncate(key(0), Offset(to), LeaderEpoch(0)).await.expect("truncated");
            shard.retention().apply_retention(w.now()).await;
            assert!(segment_count(&w) >= 4);

            w.faults(|f| f.eio_ppm = 0);
            write(&w, &shard, 0, to..end, 9).await;
            checkpoint(&shard).await;
            shard.retention().apply_retention(w.now()).await;
            close(&w, &shard).await;
            assert_eq!(segment_count(&w), segments, "truncated to {to}, appended to {end}");
        });
        world.crash();

        world.run(async move |w| {
            let offsets = verify(&open(&w).await, 0, |offset| if offset < to { 1 } else { 9 }).await;
            assert_eq!(offsets, Vec::from_iter(0..end));
        });
    }
}
