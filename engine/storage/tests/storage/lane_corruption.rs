//! A corrupt frame quarantines exactly the partitions that lost flushed records, whichever lanes they have used.

use std::time::Duration;

use base::io::{BLOCK, DiskOp};
use base::{LeaderEpoch, Offset};
use metadata::config::TopicSettings;
use sim_machine::script::{fills, key, pair, produce, produce_with_retries};
use sim_machine::{Faults, SimDisk, World};
use storage::shard::{RecoveryReport, Shard};

use super::idle_journal::{corrupt_value, start};

const NEVER: u64 = u64::MAX;

/// More frames than a journal file holds.
const FILE_OF_FRAMES: usize = 260;

fn flush_every(shard: &Shard<SimDisk>, flush_messages: u64) {
    shard.update(key(0), TopicSettings { flush_messages, ..TopicSettings::default() });
}

/// Zeroes the journal block that contains `bytes`, as if it was never written. Returns false if no block does.
fn lose_block(world: &World, lane_prefix: &str, bytes: &[u8]) -> bool {
    let mut is_found = false;
    for (name, content) in world.files(|name| name.contains(lane_prefix)) {
        if let Some(at) = content.windows(bytes.len()).position(|window| window == bytes) {
            world.edit_file(&name, |content| content[at - at % BLOCK..][..BLOCK].fill(0));
            is_found = true;
        }
    }
    is_found
}

/// Makes the relaxed lane leave its file, while failing checkpoints keep all frames in use.
async fn switch_relaxed_files(world: &World, shard: &Shard<SimDisk>) {
    world.faults(|f| f.eio_writes_of = Some("checkpoint-0"));
    for _ in 0..FILE_OF_FRAMES {
        produce(world, shard, key(0), &pair(5)).await;
    }
}

fn recover(world: &World, flush_messages: u64) -> RecoveryReport {
    world.faults(|f| *f = Faults::default());
    world.run(async move |w| start(&w, flush_messages).await.1)
}

/// Only the old lane can reveal the loss, because the partition's only entry in the new lane is lost too.
#[test]
fn partition_that_has_since_changed_lanes_is_quarantined() {
    for (before, after) in [(1, NEVER), (2, 1)] {
        let world = World::new(1);
        world.run(async move |w| {
            let (shard, _) = start(&w, before).await;
            produce(&w, &shard, key(0), &pair(2)).await;
            produce(&w, &shard, key(0), &pair(3)).await;

            flush_every(&shard, after);
            produce(&w, &shard, key(0), &pair(4)).await;
            produce(&w, &shard, key(1), &pair(5)).await;
        });

        world.crash();
        corrupt_value(&world, 3);
        assert!(lose_block(&world, "/journal-", &[4; 100]) || after == NEVER);

        let report = recover(&world, after);
        assert_eq!((report.frames_corrupt, report.partitions_quarantined), (1, vec![key(0)]), "{before}");
    }
}

#[test]
fn partition_whose_truncation_is_lost_is_quarantined() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = start(&w, 2).await;
        produce(&w, &shard, key(0), &pair(2)).await;
        produce(&w, &shard, key(0), &pair(3)).await;

        w.faults(|f| f.eio_writes_of = Some("checkpoint-0"));
        shard.truncate(key(0), Offset(2), LeaderEpoch(1)).await.expect("truncated");
        produce(&w, &shard, key(1), &pair(5)).await;
    });

    world.crash();
    corrupt_value(&world, 3);
    assert!(lose_block(&world, "/journal-0", b"RLFRAME1"));

    let report = recover(&world, 2);
    assert_eq!((report.frames_corrupt, report.partitions_quarantined), (1, vec![key(0)]));
}

#[test]
fn power_loss_after_a_lane_change_quarantines_nothing() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = start(&w, 1).await;
        produce(&w, &shard, key(0), &pair(2)).await;

        flush_every(&shard, NEVER);
        produce(&w, &shard, key(0), &pair(3)).await;
        produce(&w, &shard, key(1), &pair(4)).await;
    });

    world.crash();
    lose_block(&world, "/journal-", &[3; 100]);

    world.run(async |w| {
        let (shard, report) = start(&w, NEVER).await;
        assert_eq!(report.partitions_quarantined, []);
        assert_eq!(fills(&shard, key(0)).await, [2]);
    });
}

#[test]
fn lost_relaxed_batches_do_not_hide_the_corruption_of_earlier_durable_ones() {
    let mut replays_after_a_gap = 0;
    for seed in 0..12 {
        let world = World::new(seed);
        world.run(async |w| {
            let (shard, _) = start(&w, 1).await;
            produce(&w, &shard, key(0), &pair(2)).await;
            produce(&w, &shard, key(0), &pair(3)).await;

            flush_every(&shard, NEVER);
            produce(&w, &shard, key(0), &pair(4)).await;
            switch_relaxed_files(&w, &shard).await;
            produce(&w, &shard, key(1), &pair(6)).await;
        });

        world.crash();
        corrupt_value(&world, 3);
        lose_block(&world, "/journal-", &[4; 100]);

        world.faults(|f| *f = Faults::default());
        let (report, kept) = world.run(async |w| {
            let (shard, report) = start(&w, NEVER).await;
            (report, fills(&shard, key(0)).await)
        });

        // A checkpoint whose write failed may still have reached the disk, and then has the batch.
        let is_lost = !kept.contains(&3);
        assert_eq!(report.partitions_quarantined == [key(0)], is_lost, "seed {seed}: {report:?}");
        replays_after_a_gap += u32::from(is_lost && report.frames_unflushed > 0 && report.frames > 2);
    }
    assert!(replays_after_a_gap > 0);
}

#[test]
fn relaxed_frame_that_was_flushed_after_its_file_was_left_counts_as_corrupt() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = start(&w, NEVER).await;
        produce(&w, &shard, key(0), &pair(3)).await;
        switch_relaxed_files(&w, &shard).await;

        flush_every(&shard, 2);
        produce(&w, &shard, key(0), &pair(6)).await;
        produce(&w, &shard, key(0), &pair(7)).await;
    });

    world.crash();
    corrupt_value(&world, 3);

    let report = recover(&world, 2);
    assert_eq!((report.frames_corrupt, report.partitions_quarantined), (1, vec![key(0)]));
}

#[test]
fn relaxed_frame_that_a_failed_flush_dropped_does_not_count_as_corrupt() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = start(&w, NEVER).await;
        produce(&w, &shard, key(0), &pair(3)).await;

        w.faults(|f| (f.eio_ppm, f.eio_ops, f.drops_cache) = (1_000_000, vec![DiskOp::Flush], true));
        shard
            .update(key(0), TopicSettings { flush_ms: 1, flush_messages: NEVER, ..TopicSettings::default() });
        w.sleep(Duration::from_millis(500)).await;
        w.faults(|f| *f = Faults { eio_writes_of: Some("checkpoint-0"), ..Faults::default() });

        flush_every(&shard, 2);
        produce_with_retries(&w, &shard, key(0), &pair(6)).await;
        produce(&w, &shard, key(0), &pair(7)).await;
        assert!(shard.journal().has_suspect_frames());
    });

    world.crash();
    lose_block(&world, "/journal-", &[3; 100]);

    let report = recover(&world, 2);
    assert!(report.frames_unflushed > 0, "{report:?}");
    assert_eq!((report.frames_corrupt, report.partitions_quarantined), (0, vec![]));
}
