//! An idle journal records that its last frame was flushed, and then writes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Offset;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, hosted, journals, key, open, pair, produce};
use sim_machine::{SimDisk, World};
use storage::shard::{RecoveryReport, SalvageReplica, Shard, salvage_directory};

const IDLE: Duration = Duration::from_secs(2);

pub(super) async fn start(world: &World, flush_messages: u64) -> (Shard<SimDisk>, RecoveryReport) {
    let topic = TopicSettings { flush_messages, ..TopicSettings::default() };
    let started = open(world, 8 << 20, &hosted(2, &topic), journals(1 << 20)).await;
    world.run_clock(&started.0, Duration::from_millis(100));
    started
}

async fn salvage(world: &World) {
    let replicas = BTreeMap::from([0, 1].map(|index| (key(index), SalvageReplica::default())));
    let salvaged = Box::pin(salvage_directory(&world.disk(8 << 20), &replicas, world.now())).await;
    salvaged.expect("a working disk").expect("salvage is needed");
}

/// Flips a bit in the journal's copy of the value that consists of `fill`.
pub(super) fn corrupt_value(world: &World, fill: u8) {
    let find = |bytes: &[u8]| bytes.windows(100).position(|window| window == [fill; 100]);
    let journals = world.files(|name| name.contains("/journal-"));
    let (name, at) = journals.iter().find_map(|(name, bytes)| Some((name, find(bytes)?))).expect("a frame");
    world.edit_file(name, |bytes| bytes[at] ^= 1);
}

#[test]
fn corrupt_last_frame_quarantines_its_partition_instead_of_reusing_its_offsets() {
    // With 2, each batch goes to the relaxed lane and is flushed.
    for flush_messages in [1, 2] {
        let world = World::new(1);
        world.run(async move |w| {
            let (shard, _) = start(&w, flush_messages).await;
            produce(&w, &shard, key(1), &pair(1)).await;
            produce(&w, &shard, key(0), &pair(2)).await;
            produce(&w, &shard, key(0), &pair(3)).await;
            w.sleep(IDLE).await;
        });

        world.crash();
        corrupt_value(&world, 3);

        world.run(async move |w| {
            let (shard, report) = start(&w, flush_messages).await;
            assert_eq!((report.frames_corrupt, report.partitions_quarantined), (1, vec![key(0)]));
            assert!(shard.append(w.now(), key(0), &pair(4)).is_err());
            assert_eq!(fills(&shard, key(0)).await, [2]);
            assert_eq!(produce(&w, &shard, key(1), &pair(5)).await, Offset(2));
        });

        world.crash();
        world.run(async move |w| {
            salvage(&w).await;
            let (shard, _) = start(&w, flush_messages).await;
            assert_eq!(produce(&w, &shard, key(0), &pair(6)).await, Offset(4));
        });
    }
}

#[test]
fn journal_files_are_not_erased_while_salvage_may_need_them() {
    let world = World::new(1);
    world.run(async |w| {
        let (shard, _) = start(&w, 1).await;
        produce(&w, &shard, key(0), &pair(1)).await;
        produce(&w, &shard, key(0), &pair(2)).await;
    });
    world.crash();
    corrupt_value(&world, 1);

    world.run(async |w| {
        let (shard, report) = start(&w, 1).await;
        assert_eq!(report.partitions_quarantined, [key(0)]);
        produce(&w, &shard, key(1), &pair(3)).await;

        let journal_files = || w.file_names(|name| name.contains("/journal-"));
        let before = journal_files();
        w.sleep(Duration::from_secs(10 * 60)).await;
        assert_eq!(journal_files(), before);
    });
}

#[test]
fn pause_costs_one_frame_unless_nothing_was_flushed() {
    for (flush_messages, frames) in [(1, 2), (u64::MAX, 1)] {
        World::new(1).run(async move |w| {
            let (shard, _) = start(&w, flush_messages).await;
            produce(&w, &shard, key(0), &batch(1, 300)).await;
            w.sleep(IDLE).await;
            assert_eq!(shard.stats().commits, frames);

            let steps = w.persist_steps();
            w.sleep(Duration::from_secs(20 * 60)).await;
            assert_eq!((shard.stats().commits, w.persist_steps()), (frames, steps));
        });
    }
}
