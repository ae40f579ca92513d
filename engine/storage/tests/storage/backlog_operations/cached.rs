//! Tests that the record cache never serves records that an operation has replaced.
//!
//! A replacement batch has the offset, size and leader epoch of the original, so verification cannot tell them apart.

use std::time::Duration;

use base::io::DiskOp;
use base::{LeaderEpoch, Offset};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{batches, fill, key, produce};
use sim_machine::{PageCorruption, SimDisk, World};
use storage::partition::Role;
use storage::shard::{AppendPurpose, Shard};

use super::delete_before;
use super::fixture::{END, batch, checkpoint, placed, start, topic, verify, write};

fn set_cache(world: &World, bytes: usize) {
    world.faults(|f| f.cache_bytes = bytes);
}

/// Runs `script` on two shards. The first has cached the records of partition 0, whose values consist of the byte 1.
fn with_cached_records(script: impl AsyncFnOnce(&World, &[Shard<SimDisk>]) + 'static) {
    World::new(1).run(async move |w| {
        set_cache(&w, 16 << 20);
        let shards = start(&w, &placed(0), 2).await;
        write(&w, &shards[0], 0, 0..END, 1).await;
        checkpoint(&shards[0]).await;
        assert_eq!(verify(&shards[0], 0, |_| 1).await.len() as i64, END);
        assert!(shards[0].stats().cache_bytes_hit > 200_000 && shards[0].stats().cache_bytes_missed == 0);
        script(&w, &shards).await;
    });
}

/// Writes the byte 9 at `from..END` without caching it, so that it cannot hide a stale entry.
async fn write_uncached(world: &World, shard: &Shard<SimDisk>, from: i64) {
    base::decide(Some(Box::new(|site| matches!(site, base::Site::SkipCache | base::Site::EvictTails))));
    write(world, shard, 0, from..END, 9).await;
    checkpoint(shard).await;
}

async fn assert_replaced_from(shard: &Shard<SimDisk>, from: i64) {
    let offsets = verify(shard, 0, |offset| if offset >= from { 9 } else { 1 }).await;
    assert_eq!(offsets, Vec::from_iter(0..END));
}

async fn move_partition(shards: &[Shard<SimDisk>], from: u16, to: u16) {
    let (old, new) = (shards[usize::from(from)].host(), shards[usize::from(to)].host());
    let (source, state) = old.begin_move_out(key(0)).await.expect("quiesced");
    let [moved, _] = placed(to);
    let target = new.begin_move_in(moved, state).await.expect("journaled");
    assert!(old.complete_move_out(key(0)));
    old.release(source);
    new.release(target);
}

#[test]
fn truncated_records_are_not_served() {
    // Offset 8 begins a segment.
    for to in [0, 8, 11] {
        with_cached_records(async move |w, shards| {
            shards[0].truncate(key(0), Offset(to), LeaderEpoch(0)).await.expect("truncated");
            write_uncached(w, &shards[0], to).await;
            assert_replaced_from(&shards[0], to).await;
        });
    }
}

/// Appends `from..END` to partition 0 as a follower, and removes those batches from the buffer pool.
async fn replicate(world: &World, shard: &Shard<SimDisk>, from: i64, value: u8) {
    for offset in from..END {
        let (place, bytes) = ((key(0), LeaderEpoch(0), Offset(offset)), batch(offset, value));
        let appended = shard
            .replica_log()
            .append_replicated_batch(|| world.now(), place, AppendPurpose::Produce, &bytes)
            .await
            .expect("appended");
        shard.until_durable(appended.ticket).await.expect("online");
    }
    checkpoint(shard).await;
    // Written batches leave the pool at the next commit.
    produce(world, shard, key(1), &batch(0, 2)).await;
}

/// Returns the value byte of each batch of partition 0, including the batches above the high watermark.
async fn replica_fills(shard: &Shard<SimDisk>) -> Vec<u8> {
    let (mut found, mut next) = (Vec::new(), Offset(0));
    while next < Offset(END) {
        let fetched = shard.replica_log().read_for_replica(key(0), next, 1 << 20).await.expect("readable");
        found.extend(batches(&fetched).iter().map(|(_, bytes)| fill(bytes)));
        next = fetched.next;
    }
    found
}

#[test]
fn follower_caches_its_appends_and_serves_the_new_records_after_a_truncation() {
    for (to, skips_cache) in [(0, false), (8, false), (11, false), (8, true), (11, true)] {
        World::new(1).run(async move |w| {
            set_cache(&w, 16 << 20);
            let shard = start(&w, &placed(0), 1).await.remove(0);
            shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(0));
            replicate(&w, &shard, 0, 1).await;
            assert_eq!(replica_fills(&shard).await, [1; END as usize]);
            assert!(shard.stats().cache_bytes_hit > 200_000 && shard.stats().cache_bytes_missed == 0);

            shard.truncate(key(0), Offset(to), LeaderEpoch(0)).await.expect("truncated");
            base::decide(Some(Box::new(move |site| {
                site == base::Site::EvictTails || (skips_cache && site == base::Site::SkipCache)
            })));
            replicate(&w, &shard, to, 9).await;
            let expected: Vec<u8> = (0..END).map(|offset| if offset < to { 1 } else { 9 }).collect();
            assert_eq!(replica_fills(&shard).await, expected, "truncated to {to}");
        });
    }
}

/// If the check after a failed flush read the cache, it would miss the loss, and a checkpoint would free the only copy.
#[test]
fn cached_records_do_not_hide_the_data_that_a_failed_flush_dropped() {
    for is_dropped in [false, true] {
        let world = World::new(1);
        world.run(async move |w| {
            set_cache(&w, 16 << 20);
            let shard = start(&w, &placed(0), 1).await.remove(0);
            base::decide(Some(Box::new(|site| site == base::Site::EvictTails)));
            // Offset 24 begins the last segment, so no roll flushes the later batches.
            write(&w, &shard, 0, 0..25, 1).await;
            checkpoint(&shard).await;
            write(&w, &shard, 0, 25..END, 1).await;
            w.faults(|f| {
                (f.drops_cache, f.eio_ops, f.eio_ppm) = (is_dropped, vec![DiskOp::Flush], 1_000_000)
            });
            assert!(shard.checkpointer().checkpoint_both().await.is_err());
            w.faults(|f| (f.drops_cache, f.eio_ppm) = (false, 0));

            let retrying = shard.clone();
            w.spawn(async move { drop(retrying.checkpointer().checkpoint_both().await) });
            w.sleep(Duration::from_secs(5)).await;
            assert_eq!(shard.replica_log().has_failed_file(key(0)), is_dropped);
            if !is_dropped {
                assert_eq!(verify(&shard, 0, |_| 1).await, Vec::from_iter(0..END));
            }
        });
        world.crash();
        world.run(async |w| {
            let shard = start(&w, &placed(0), 1).await.remove(0);
            assert_eq!(verify(&shard, 0, |_| 1).await, Vec::from_iter(0..END));
        });
    }
}

#[test]
fn records_of_a_deleted_partition_are_not_served_after_its_recreation() {
    with_cached_records(async |w, shards| {
        shards[0].delete(key(0)).await.expect("deleted");
        let [created, _] = placed(0);
        shards[0].create(created);
        write_uncached(w, &shards[0], 0).await;
        assert_replaced_from(&shards[0], 0).await;
    });
}

#[test]
fn records_that_another_core_replaced_are_not_served_after_a_move_back() {
    with_cached_records(async |w, shards| {
        move_partition(shards, 0, 1).await;
        shards[1].truncate(key(0), Offset(8), LeaderEpoch(0)).await.expect("truncated");
        write_uncached(w, &shards[1], 8).await;
        move_partition(shards, 1, 0).await;
        assert_replaced_from(&shards[0], 8).await;
    });
}

#[test]
fn segment_copied_from_the_leader_replaces_truncated_records() {
    with_cached_records(async |_, shards| {
        let shard = &shards[0];
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(0));
        shard.truncate(key(0), Offset(24), LeaderEpoch(0)).await.expect("truncated");
        for offset in 24..END {
            let (place, batch) = ((key(0), LeaderEpoch(0), Offset(offset)), batch(offset, 9));
            let copied = shard.copier().copy_closed(place, Offset(END), AppendPurpose::Produce, &batch).await;
            copied.expect("copied");
        }
        let copied =
            shard.replica_log().read_for_replica(key(0), Offset(24), 1 << 20).await.expect("readable");
        assert_eq!(batches(&copied).iter().map(|(_, batch)| fill(batch)).collect::<Vec<_>>(), [9; 6]);
    });
}

#[test]
fn compaction_drops_only_the_segments_that_it_replaces() {
    with_cached_records(async |w, shards| {
        let shard = &shards[0];
        let compacted = TopicSettings { cleanup: Cleanup::Compact, min_cleanable_dirty_ppm: 0, ..topic() };
        shard.update(key(0), compacted);
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, ..CleanerSettings::default() });
        w.run_cleaner(shard);
        w.sleep(Duration::from_secs(3)).await;
        assert_eq!(shard.stats().compactions, 1);
        assert_eq!(verify(shard, 0, |_| 1).await.len(), 10);
        let before = w.counters().bytes_read;
        shard.read(key(0), Offset(24), 1 << 20, true).await.expect("readable");
        assert_eq!(w.counters().bytes_read, before, "the active segment is still cached");
    });
}

#[test]
fn retention_keeps_the_remaining_records_cached() {
    with_cached_records(async |w, shards| {
        delete_before(&shards[0], 16).await;
        shards[0].retention().apply_retention(w.now()).await;
        assert_eq!(shards[0].stats().segments_dropped, 2);
        assert_eq!(verify(&shards[0], 0, |_| 1).await, Vec::from_iter(16..END));
        assert_eq!(shards[0].stats().cache_bytes_missed, 0);
    });
}

#[test]
fn repaired_records_are_served_instead_of_the_cached_ones() {
    World::new(1).run(async |w| {
        set_cache(&w, 16 << 20);
        let shard = start(&w, &placed(0), 1).await.remove(0);
        write_to_segments(&w, &shard).await;
        let segment = w.files(|name| name.ends_with(".log")).remove(0).0;
        assert!(w.harm(&segment, 1, PageCorruption::Bit));
        shard.scrubber().verify_log(key(0), LeaderEpoch(0)).await.expect("verified");
        assert_eq!(shard.scrubber().corrupt_ranges(key(0)).len(), 1, "verification reads the disk");
        assert_eq!(shard.scrubber().repair(key(0), &batch(0, 9)).await, Ok(None));
        assert_eq!(verify(&shard, 0, |offset| if offset == 0 { 9 } else { 1 }).await.len() as i64, END);
    });
}

async fn write_to_segments(world: &World, shard: &Shard<SimDisk>) {
    base::decide(Some(Box::new(|site| site == base::Site::EvictTails)));
    write(world, shard, 0, 0..END, 1).await;
    checkpoint(shard).await;
}
