//! Throughput and write amplification on a disk with capped bandwidth.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings, ShardStats};
use metadata::config::BacklogLimit::{self, Bytes, FollowsDisk};
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, hosted, journals, key, produce};
use sim_machine::{SimDisk, World, WriteCap, script as storage};

use super::{SECOND, force};

const CAP: u64 = 10_000_000;
const BATCH_BYTES: usize = 16 * 1024;
const PARTITIONS: i32 = 4;

/// The result of a run, excluding its warm-up.
#[derive(Debug)]
struct Measurement {
    share_of_cap: f64,
    disk_bytes_per_byte: f64,
    stats: ShardStats,
}

fn retaining(retention_bytes: Option<u64>) -> TopicSettings {
    TopicSettings { segment_bytes: 2 << 20, retention_ms: None, retention_bytes, ..TopicSettings::default() }
}

async fn open(world: &World, cap: WriteCap, topic: &TopicSettings, limit: BacklogLimit) -> Shard<SimDisk> {
    force(&[]);
    let settings = ShardSettings { backlog_limit: limit, ..journals(4 << 20) };
    let (shard, _) = storage::open(world, 16 << 20, &hosted(PARTITIONS, topic), settings).await;
    world.run_clock(&shard, SECOND / 20);
    world.faults(|f| f.write_cap = Some(cap));
    let (w, retained) = (world.clone(), shard.clone());
    world.spawn(async move {
        loop {
            retained.retention().apply_retention(w.now()).await;
            w.sleep(SECOND / 2).await;
        }
    });
    shard
}

fn start_closed_loop(world: &World, shard: &Shard<SimDisk>) {
    for producer in 0..40 {
        let (w, shard, batch) = (world.clone(), shard.clone(), batch(1, BATCH_BYTES));
        world.spawn(async move {
            loop {
                produce(&w, &shard, key(producer % PARTITIONS), &batch).await;
            }
        });
    }
}

fn start_open_loop(world: &World, shard: &Shard<SimDisk>, share_of_cap: f64) {
    let (w, shard, batch) = (world.clone(), shard.clone(), batch(1, BATCH_BYTES));
    let interval =
        Duration::from_secs_f64(f64::from(PARTITIONS) * batch.len() as f64 / CAP as f64 / share_of_cap);
    world.spawn(async move {
        loop {
            for partition in 0..PARTITIONS {
                append(&w, &shard, key(partition), &batch).await;
            }
            w.sleep(interval).await;
        }
    });
}

async fn measure(world: &World, shard: &Shard<SimDisk>, seconds: u32) -> Measurement {
    world.sleep(2 * SECOND).await;
    let (appended, written) = (shard.stats().bytes_in, world.counters().bytes_written);
    world.sleep(seconds * SECOND).await;
    let stats = shard.stats();
    let appended = (stats.bytes_in - appended) as f64;
    Measurement {
        share_of_cap: appended / f64::from(seconds) / CAP as f64,
        disk_bytes_per_byte: (world.counters().bytes_written - written) as f64 / appended,
        stats,
    }
}

fn saturate(cap: WriteCap, retention: Option<u64>, limit: BacklogLimit, seconds: u32) -> Measurement {
    World::new(1).run(async move |w| {
        let shard = open(&w, cap, &retaining(retention), limit).await;
        start_closed_loop(&w, &shard);
        measure(&w, &shard, seconds).await
    })
}

#[test]
fn each_byte_is_written_only_once_while_the_disk_is_saturated() {
    for cap in [WriteCap::cgroup(CAP), WriteCap::steady(CAP)] {
        let run = saturate(cap, None, FollowsDisk, 3);
        assert!(run.share_of_cap > 0.85 && run.disk_bytes_per_byte < 1.1, "{run:?}");
    }
}

#[test]
fn deferred_records_that_retention_deletes_are_never_copied_to_segments() {
    let run = saturate(WriteCap::cgroup(CAP), Some(2 << 20), Bytes(40 << 20), 8);
    assert!(run.share_of_cap > 0.85 && run.disk_bytes_per_byte < 1.1, "{run:?}");
    assert!(run.stats.backlog_bytes_skipped > 40 << 20 && run.stats.backlog_limit_hits == 0, "{run:?}");
}

#[test]
fn throughput_with_a_full_backlog_matches_that_without_a_backlog() {
    let [off, full] = [0, 4 << 20].map(|limit| saturate(WriteCap::cgroup(CAP), None, Bytes(limit), 8));
    assert!(off.disk_bytes_per_byte > 1.7, "{off:?}");
    assert!(full.share_of_cap > 0.9 * off.share_of_cap, "{full:?} {off:?}");
}

#[test]
fn fixed_rate_load_is_sustained_and_writes_are_deferred_only_above_half_the_bandwidth() {
    for share in [0.1, 0.7] {
        // The seed decides whether the scheduler's next test for spare bandwidth falls within the measurement.
        let shares = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12].map(|seed| {
            let run = World::new(seed).run(async move |w| {
                let shard = open(&w, WriteCap::cgroup(CAP), &retaining(None), FollowsDisk).await;
                start_open_loop(&w, &shard, share);
                measure(&w, &shard, 6).await
            });
            assert_eq!(run.stats.backlog_bytes > 0, share > 0.5, "seed {seed}: {run:?}");
            assert!(run.share_of_cap > 0.9 * share, "seed {seed}: {run:?}");
            run.share_of_cap
        });
        assert!(shares.iter().sum::<f64>() / shares.len() as f64 > 0.97 * share, "{shares:?}");
    }
}

#[test]
fn long_lived_partition_does_not_retain_journal_files_of_mostly_deleted_records() {
    let run = World::new(1).run(async |w| {
        let shard = open(&w, WriteCap::cgroup(CAP), &retaining(Some(1 << 20)), FollowsDisk).await;
        shard.update(key(0), retaining(None));
        start_closed_loop(&w, &shard);
        measure(&w, &shard, 12).await
    });
    assert!(run.stats.backlog_bytes_backfilled > 0 && run.share_of_cap > 0.7, "{run:?}");
    assert!(run.stats.backlog_file_bytes < run.stats.bytes_in * 2 / 3, "{run:?}");
}
