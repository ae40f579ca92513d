//! Tests the reuse of segment files that compaction or topic deletion frees. Such files are kept only briefly, and
//! only if a partition would benefit from reusing them.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings};
use base::io::DiskOp;
use base::{PartitionKey, TopicId};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{append, batch, fills, journals, key, keyed, on_core, produce};
use sim_machine::{SimDisk, World, script as storage};

/// The partition whose segment files are freed, so that partition `key(0)` can reuse them.
const OLD: PartitionKey = PartitionKey { topic: TopicId(uuid::Uuid::from_u128(8)), index: 0 };

/// A batch of this size is written as an extent only in a reused file. A segment holds 23 such batches.
const BATCH: usize = 64_000;

const REST: Duration = Duration::from_millis(100);

fn topic() -> TopicSettings {
    TopicSettings { segment_bytes: 1_500_000, retention_ms: None, ..TopicSettings::default() }
}

async fn open(world: &World, settings: ShardSettings) -> Shard<SimDisk> {
    let (shard, _) = storage::open(world, 8 << 20, &[on_core(0, key(0), &topic())], settings).await;
    world.run_clock(&shard, REST);
    shard
}

async fn send(world: &World, shard: &Shard<SimDisk>, fills: std::ops::Range<u8>) {
    for fill in fills {
        produce(world, shard, key(0), &batch(fill, BATCH)).await;
        world.sleep(REST).await;
    }
}

/// Creates [`OLD`] and fills one and a half segments.
async fn fill_old(world: &World, shard: &Shard<SimDisk>, settings: &TopicSettings) {
    shard.create(on_core(0, OLD, settings));
    for _ in 0..30 {
        produce(world, shard, OLD, &keyed(BATCH)).await;
        world.sleep(REST).await;
    }
}

/// Returns a shard that wrote `batches` batches to partition `key(0)` and then deleted [`OLD`].
async fn after_a_deletion(world: &World, batches: u8) -> Shard<SimDisk> {
    let shard = open(world, journals(4 << 20)).await;
    fill_old(world, &shard, &topic()).await;
    send(world, &shard, 0..batches).await;
    shard.delete(OLD).await.expect("deleted");
    shard
}

fn has_dead_file(world: &World) -> bool {
    world.has_file(|name| name.contains("/dead-"))
}

#[test]
fn extents_in_files_of_a_deleted_topic_survive_a_power_loss() {
    for seed in 0..10 {
        let world = World::new(seed);
        world.run(async |w| {
            let shard = after_a_deletion(&w, 10).await;
            assert_eq!(shard.stats().extents, 0);
            send(&w, &shard, 10..44).await;
            assert!(shard.stats().extents > 5, "{:?}", shard.stats());
        });
        world.crash();
        let kept = world.run(async |w| {
            let shard = open(&w, journals(4 << 20)).await;
            shard.host().remove_deleted_topics(&[OLD.topic]).await.expect("removed");
            w.sleep(20 * REST).await;
            fills(&shard, key(0)).await
        });
        assert!(kept.into_iter().eq(0..44) && !has_dead_file(&world), "seed {seed}");
    }
}

#[test]
fn deleted_topics_files_are_freed_within_a_minute_or_at_once_if_not_worth_reusing() {
    for (batches, is_kept) in [(10, true), (0, false)] {
        World::new(1).run(async move |w| {
            let shard = after_a_deletion(&w, batches).await;
            w.sleep(Duration::from_secs(55)).await;
            assert_eq!((has_dead_file(&w), shard.stats().reusable_bytes > 0), (is_kept, is_kept));
            w.sleep(Duration::from_secs(10)).await;
            assert_eq!((has_dead_file(&w), shard.stats().reusable_bytes), (false, 0));
        });
    }
}

#[test]
fn file_with_an_extent_write_in_flight_is_not_reused() {
    World::new(1).run(async |w| {
        let shard = open(&w, ShardSettings { extent_bytes_min: BATCH / 2, ..journals(4 << 20) }).await;
        fill_old(&w, &shard, &TopicSettings { segment_bytes: 8 << 20, ..topic() }).await;
        send(&w, &shard, 0..10).await;
        w.faults(|f| f.stall_writes_of = Some(".log"));
        append(&w, &shard, OLD, &keyed(BATCH)).await;
        w.sleep(REST).await;
        w.faults(|f| f.stall_writes_of = None);
        append(&w, &shard, key(0), &batch(10, BATCH)).await;
        shard.delete(OLD).await.expect("deleted");
        let offered = shard.stats().reusable_bytes;
        send(&w, &shard, 11..44).await;
        assert!(offered > 0 && shard.stats().reusable_bytes == offered, "{offered}, {:?}", shard.stats());
    });
}

#[test]
fn files_replaced_by_compaction_are_reused_unless_max_compaction_lag_is_set() {
    for (max_compaction_lag_ms, is_kept) in [(u64::MAX, true), (u64::MAX / 4, false)] {
        World::new(1).run(async move |w| {
            let shard = open(&w, journals(4 << 20)).await;
            let compacted = TopicSettings { cleanup: Cleanup::Compact, max_compaction_lag_ms, ..topic() };
            fill_old(&w, &shard, &compacted).await;
            shard.cleaner().set_cleaner(CleanerSettings {
                enabled: true,
                backoff: REST,
                ..CleanerSettings::default()
            });
            w.run_cleaner(&shard);
            send(&w, &shard, 0..44).await;
            assert!(shard.table().log_bytes(OLD) < Some(10 * BATCH as u64), "it was not compacted");
            assert_eq!(shard.stats().extents > 0, is_kept);
            assert!(fills(&shard, key(0)).await.into_iter().eq(0..44));
        });
    }
}

#[test]
fn files_of_a_deleted_topic_are_kept_no_longer_than_its_settings_allow() {
    let delayed = |file_delete_delay_ms| TopicSettings { file_delete_delay_ms, ..topic() };
    let limited = TopicSettings { max_compaction_lag_ms: u64::MAX / 4, ..topic() };
    for (settings, seconds) in
        [(delayed(0), 0), (delayed(5000), 5), (delayed(u64::MAX / 2), 60), (limited, 0)]
    {
        World::new(1).run(async move |w| {
            let shard = open(&w, journals(4 << 20)).await;
            fill_old(&w, &shard, &settings).await;
            send(&w, &shard, 0..10).await;
            shard.delete(OLD).await.expect("deleted");
            w.sleep(Duration::from_secs(seconds).saturating_sub(10 * REST)).await;
            assert_eq!(shard.stats().reusable_bytes > 0, seconds > 0, "{seconds} s");
            w.sleep(20 * REST).await;
            assert!(!has_dead_file(&w), "{seconds} s");
        });
    }
}

#[test]
fn reusable_file_is_freed_if_its_rename_fails() {
    World::new(1).run(async |w| {
        let shard = after_a_deletion(&w, 10).await;
        send(&w, &shard, 10..23).await;
        w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Rename]));
        for fill in (23..30).take_while(|_| shard.stats().segment_errors == 0) {
            send(&w, &shard, fill..fill + 1).await;
        }
        assert!(shard.stats().segment_errors > 0, "no rename failed");
        w.faults(|f| f.eio_ppm = 0);
        w.sleep(Duration::from_secs(65)).await;
        assert!(!has_dead_file(&w));
    });
}

#[test]
fn reusable_file_is_freed_if_its_rename_times_out() {
    // One of these operations is the rename.
    for stalled in 0..80 {
        World::new(1).run(async move |w| {
            let shard = after_a_deletion(&w, 10).await;
            send(&w, &shard, 10..23).await;

            let op = w.counters().ops + stalled;
            w.faults(|f| f.stall_at = [op].into());
            for fill in 23..30 {
                if shard.append(w.now(), key(0), &batch(fill, BATCH)).is_err() {
                    break;
                }
                w.sleep(REST).await;
            }

            w.sleep(Duration::from_secs(130)).await;
            assert!(!has_dead_file(&w), "operation {stalled}");
        });
    }
}
