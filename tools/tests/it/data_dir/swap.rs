//! Tests `ringlog log verify` on the directories of brokers that stopped while compaction was swapping segments.

use std::collections::BTreeMap;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use base::{CoreId, LeaderEpoch};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::{SimDisk, World, recover};
use storage::partition::HostedPartition;
use storage::shard::{Shard, ShardSettings};

use crate::data_dir::{PARTITIONS, POOL, create_topic, export, key, ringlog};

/// Opens a shard with compacted topics and its background tasks on the simulated disk's current contents.
async fn open(world: &World, cleans: bool) -> Shard<SimDisk> {
    let settings = TopicSettings {
        cleanup: Cleanup::Compact,
        segment_bytes: 24_000,
        min_cleanable_dirty_ppm: 0,
        index_interval_bytes: 1_000,
        ..TopicSettings::default()
    };
    let hosted = |index| HostedPartition {
        topic_name: "test".to_owned(),
        key: key(index),
        core: CoreId(0),
        leader_epoch: LeaderEpoch(0),
        settings: settings.clone(),
    };
    let hosted: Vec<_> = (0..PARTITIONS).map(hosted).collect();
    let disk = world.disk(POOL);
    let mut recovered = recover(&disk, &hosted, 1, world.now()).await.expect("recovery");
    let bytes = 1 << 20;
    let journals =
        ShardSettings { journal_bytes: bytes, journal_bytes_first: bytes, ..ShardSettings::default() };
    let shard = recovered.cores.remove(0).open(journals, world.now()).await.expect("open");
    let backoff = Duration::from_millis(1);
    shard.cleaner().set_cleaner(CleanerSettings { enabled: cleans, backoff, ..CleanerSettings::default() });
    world.run_shard(&shard);
    world.run_cleaner(&shard);
    world.run_clock(&shard, Duration::from_millis(5));
    shard
}

/// Creates a cleanly closed directory with several segments that need compaction.
fn dirty() -> World {
    let world = World::new(21);
    world.run(|inner| async move {
        create_topic(inner.disk(POOL)).await;
        let shard = open(&inner, false).await;
        for i in 0..120_u64 {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(1_000, Some(&(i % 7).to_be_bytes()), Some(&vec![i as u8; 900]), &[]);
            let appended = shard.append(inner.now(), key(0), &builder.finish()).expect("room");
            shard.until_durable(appended.ticket).await.expect("online");
        }
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();
    world
}

/// Runs compaction until it finishes or the simulated machine stops. Returns whether the machine stopped.
fn compact(world: &World) -> bool {
    let inner = world.clone();
    let done = world.run_until_crash_point(async move {
        let shard = open(&inner, true).await;
        while shard.stats().compactions == 0 {
            inner.sleep(Duration::from_millis(5)).await;
        }
    });
    done.is_none()
}

#[test]
fn swap_interrupted_at_any_step_is_reported_but_is_not_corruption() {
    let world = dirty();
    let before = world.persist_steps();
    assert!(!compact(&world));
    let steps = world.persist_steps() - before;
    assert!(steps > 20, "{steps}");
    let mut told: BTreeMap<String, u64> = BTreeMap::new();
    for step in 1..=steps {
        for side in [StepSide::Before, StepSide::After] {
            let world = dirty();
            world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side }));
            if !compact(&world) {
                continue;
            }
            // Simulate a process kill rather than a power loss, so that all directory entries stay as they were.
            world.kill();
            let dir = tempfile::tempdir().expect("a temporary directory");
            let (inner, to) = (world.clone(), dir.path().to_owned());
            world.run_until(async move { export(inner.disk(POOL), to).await });
            let (damages, lines) = ringlog(&["verify", dir.path().to_str().expect("text")]);
            assert_eq!(damages, 0, "step {step} {side:?}: {lines:?}");
            let swaps: Vec<_> = lines.iter().filter(|line| line["kind"] == "swap").collect();
            assert_eq!(
                swaps.len(),
                usize::from(dir.path().join("cores/0/swap").exists()),
                "step {step} {side:?}"
            );
            for line in swaps {
                assert_eq!(line["partition"], key(0).to_string());
                let what = line["what"].as_str().expect("a sentence");
                let words = what.split(|c: char| c.is_ascii_digit()).next().expect("words");
                *told.entry(words.to_owned()).or_default() += 1;
            }
        }
    }
    let sentences: Vec<&str> = told.keys().map(String::as_str).collect();
    let expected = [
        "compaction has replaced offsets ",
        "compaction of offsets ",
        "compaction was about to replace offsets ",
    ];
    assert_eq!(sentences, expected, "{told:?}");
}

#[test]
fn unreadable_swap_file_is_corruption_and_old_segments_are_still_verified() {
    let world = dirty();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (inner, to) = (world.clone(), dir.path().to_owned());
    world.run_until(async move { export(inner.disk(POOL), to).await });
    let note = dir.path().join("cores/0/swap");
    std::fs::write(&note, [7; 40]).expect("a writable directory");
    let (damages, lines) = ringlog(&["verify", dir.path().to_str().expect("text")]);
    assert_eq!(damages, 1, "{lines:?}");
    let line = lines.iter().find(|line| line["kind"] == "damage").expect("a line");
    assert_eq!(line["file"], note.display().to_string());
    assert!(
        line["position"].is_u64() && line["what"].as_str().expect("text").contains("quarantines this file")
    );
    let report = lines.iter().find(|line| line["kind"] == "report").expect("a report");
    assert_eq!(report["batches"], 120);
}
