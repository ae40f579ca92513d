//! Tests that recent records are read from the record cache, and that the cache keeps to its memory.
//! `backlog_operations/cached.rs` tests invalidation.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use base::io::{BLOCK, Disk, SLAB_BYTES};
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset, Site, decide};
use metadata::config::{BacklogLimit, TopicSettings};
use sim_machine::script::{append, batch, batches, fill, hosted, journals, key, produce};
use sim_machine::{PageCorruption, SimDisk, World, recover};
use storage::partition::Role;
use storage::shard::{AppendPurpose, DeleteRecords, ScrubLimits, Shard, ShardSettings};

const MIB: usize = 1 << 20;
const POOL: usize = 4 * MIB;
const BATCH: usize = 100_000;

/// With these slabs, a cache of 8 MiB behaves like a real one of 64 MiB.
const SMALL_SLAB_BYTES: usize = SLAB_BYTES / 8;

fn topic() -> TopicSettings {
    TopicSettings { segment_bytes: 3 << 20, retention_ms: None, ..TopicSettings::default() }
}

/// A shard with a record cache.
struct Rig {
    world: World,
    disk: SimDisk,
    shard: Shard<SimDisk>,
}

impl Rig {
    async fn start(world: World, cache_bytes: usize, partitions: i32, topic: &TopicSettings) -> Rig {
        Rig::with_backlog(world, (cache_bytes, 0), partitions, topic).await
    }

    async fn with_backlog(
        world: World,
        (cache_bytes, backlog_bytes): (usize, u64),
        partitions: i32,
        topic: &TopicSettings,
    ) -> Rig {
        let settings =
            ShardSettings { backlog_limit: BacklogLimit::Bytes(backlog_bytes), ..journals(4 << 20) };
        Rig::with_settings(world, (cache_bytes, settings), partitions, topic).await
    }

    async fn with_settings(
        world: World,
        (cache_bytes, settings): (usize, ShardSettings),
        partitions: i32,
        topic: &TopicSettings,
    ) -> Rig {
        world.faults(|f| f.cache_bytes = cache_bytes);
        let disk = world.disk(POOL);
        let mut recovered =
            recover(&disk, &hosted(partitions, topic), 1, world.now()).await.expect("recovery");
        let shard = recovered.cores.remove(0).open(settings, world.now()).await.expect("open");
        world.run_shard(&shard);
        world.run_clock(&shard, Duration::from_millis(50));
        Rig { world, disk, shard }
    }

    /// Writes one batch for each of `offsets`, and waits until all are in their segment.
    async fn write(&self, partition: i32, offsets: Range<i64>, bytes: usize) {
        for offset in offsets {
            produce(&self.world, &self.shard, key(partition), &batch(offset as u8, bytes)).await;
        }
        assert_eq!(self.shard.checkpointer().checkpoint_both().await, Ok(true));
    }

    /// Reads and checks `offsets` in fetches of `max_bytes`. Returns the bytes that were read from any file meanwhile.
    async fn read(&self, partition: i32, offsets: Range<i64>, max_bytes: usize) -> u64 {
        let (before, mut next) = (self.world.counters().bytes_read, Offset(offsets.start));
        while next.0 < offsets.end {
            let fetched = self.shard.read(key(partition), next, max_bytes, true).await.expect("readable");
            for (offset, bytes) in batches(&fetched) {
                assert_eq!((offset, fill(&bytes)), (next, next.0 as u8));
                next = next.plus(1);
            }
        }
        self.world.counters().bytes_read - before
    }
}

#[test]
fn writes_that_outpace_growth_replace_the_oldest_records() {
    World::new(1).run(async |w| {
        w.faults(|f| f.cache_bytes_unready = 56 * MIB);
        let rig = Rig::start(w, 64 * MIB, 1, &topic()).await;
        rig.write(0, 0..200, BATCH).await;
        assert_eq!(rig.read(0, 135..200, MIB).await, 0);
    });
}

#[test]
fn scan_reads_each_byte_once_into_a_growing_cache() {
    for ready in [4 * MIB, 9 * MIB, 20 * MIB] {
        World::new(1).run(async move |w| {
            let rig = Rig::start(w, 0, 1, &TopicSettings { segment_bytes: 1 << 30, ..topic() }).await;
            rig.write(0, 0..400, BATCH).await;
            rig.world.faults(|f| (f.cache_bytes, f.cache_bytes_unready) = (1024 * MIB, 1024 * MIB - ready));

            let (before, mut next, mut pinned) = (rig.world.counters().bytes_read, Offset(0), 0);
            while next.0 < 350 {
                let fetched = rig.shard.read(key(0), next, MIB / 2, true).await.expect("readable");
                let pinnable =
                    fetched.slices.iter().filter(|slice| rig.shard.cache().pin(slice, true).is_some());
                pinned += pinnable.map(|slice| slice.len()).sum::<usize>();
                next = fetched.next;
            }

            let read = (rig.world.counters().bytes_read - before) as usize;
            assert!(pinned > 340 * BATCH && read < 380 * BATCH, "{ready}: {pinned} pinned, {read} read");
        });
    }
}

#[test]
fn recent_records_are_read_without_the_disk_on_every_write_path() {
    let relaxed = TopicSettings { flush_messages: u64::MAX, ..topic() };
    for (path, topic, bytes) in [
        ("copy", topic(), 20_000),
        ("deferred", topic(), 20_000),
        ("extent", topic(), 300_000),
        ("relaxed", relaxed, 20_000),
    ] {
        World::new(1).run(async move |w| {
            let defers = path == "deferred";
            decide(Some(Box::new(move |site| {
                defers && matches!(site, Site::DeferCopy | Site::HoldBackfill)
            })));
            let rig = Rig::with_backlog(w, (16 * MIB, u64::from(defers) << 30), 1, &topic).await;
            let end = (10 * MIB / bytes) as i64;
            rig.write(0, 0..end, bytes).await;
            let stats = rig.shard.stats();
            assert_eq!((stats.backlog_bytes > 0, stats.extents > 0), (defers, path == "extent"), "{path}");
            assert_eq!([rig.read(0, 0..end, MIB).await, rig.read(0, 0..end, 50_000).await], [0, 0], "{path}");
            assert!(rig.shard.stats().cache_bytes_hit > 12 * MIB as u64, "{path}");
        });
    }
}

#[test]
fn follower_caches_records_only_if_it_serves_consumers() {
    for followers_serve_consumers in [false, true] {
        World::new(1).run(async move |w| {
            let settings = ShardSettings { followers_serve_consumers, ..journals(4 << 20) };
            let rig = Rig::with_settings(w, (32 * MIB, settings), 1, &topic()).await;
            let (log, epoch) = (rig.shard.replica_log(), LeaderEpoch(0));
            log.set_role(key(0), Role::Follower, epoch);
            for offset in (0..40).map(Offset) {
                let mut batch = batch(offset.0 as u8, BATCH);
                BatchHeader::peek_mut(&mut batch).expect("a header").stamp(offset, epoch);
                let (now, from) = (|| rig.world.now(), (key(0), epoch, offset));
                let appended = log.append_replicated_batch(now, from, AppendPurpose::Produce, &batch).await;
                rig.shard.until_durable(appended.expect("contiguous").ticket).await.expect("online");
            }
            assert_eq!(rig.disk.cache_used() > 0, followers_serve_consumers);

            log.set_role(key(0), Role::Leader, LeaderEpoch(1));
            rig.write(0, 40..120, BATCH).await;
            log.raise_high_watermark(key(0), Offset(120));
            assert_eq!(rig.read(0, 50..120, MIB).await, 0);
            assert_eq!(rig.read(0, 0..120, MIB).await == 0, followers_serve_consumers);
        });
    }
}

#[test]
fn seek_to_a_recent_offset_reads_no_index_from_disk() {
    World::new(1).run(async |w| {
        let topic = TopicSettings { index_interval_bytes: 1, ..topic() };
        let rig = Rig::start(w, 16 * MIB, 1, &topic).await;
        for offset in 0..6000 {
            append(&rig.world, &rig.shard, key(0), &batch(offset as u8, 1_000)).await;
        }
        rig.write(0, 6000..6001, 1_000).await;
        // The first segment has five whole index blocks and a partial one.
        for offset in [7, 600, 1500, 2200, 2900, 3500] {
            assert_eq!(rig.read(0, offset..offset + 1, 1).await, 0, "offset {offset}");
        }
    });
}

/// Fetches skip the CRCs of written blocks, and a truncation before the restart may have read the block from disk.
#[test]
fn partial_block_from_before_a_restart_is_not_cached_as_written() {
    let world = World::new(1);
    world.run(async |w| Rig::start(w, 16 * MIB, 1, &topic()).await.write(0, 0..1, 1_000).await);
    world.crash();
    world.run(async |w| {
        let rig = Rig::start(w, 16 * MIB, 1, &topic()).await;
        rig.write(0, 1..80, BATCH).await;
        assert!(rig.read(0, 0..1, 1).await > 0);
        assert_eq!(rig.read(0, 40..80, MIB).await, 0);
    });
}

/// The old batches have the offsets, sizes and positions of the new ones, so they would pass verification.
#[test]
fn old_contents_of_a_reused_file_are_not_served() {
    for skips_cache in [false, true] {
        World::new(1).run(async move |w| {
            let rig = Rig::start(w, 16 * MIB, 2, &topic()).await;
            for _ in 0..40 {
                produce(&rig.world, &rig.shard, key(0), &batch(u8::MAX, BATCH)).await;
            }
            rig.write(0, 40..41, BATCH).await;
            let request = DeleteRecords { key: key(0), before: Some(Offset(40)) };
            assert_eq!(rig.shard.retention().delete_records(&[request]).await, [Ok(Offset(40))]);
            rig.shard.retention().apply_retention(rig.world.now()).await;
            assert!(rig.shard.stats().reusable_bytes > 0);

            // Without written entries, each read loads pages up to the end of the new records.
            decide(Some(Box::new(move |site| {
                site == Site::EvictTails || (skips_cache && site == Site::SkipCache)
            })));
            for end in (4..=28).step_by(4) {
                rig.write(1, end - 4..end, BATCH).await;
                rig.read(1, 0..end, MIB).await;
            }
            assert_eq!(rig.shard.stats().reusable_bytes, 0, "the file was reused");
        });
    }
}

#[test]
fn scan_of_old_records_does_not_evict_recent_ones() {
    World::new(1).run(async |w| {
        w.faults(|f| f.cache_slab_bytes = Some(SMALL_SLAB_BYTES));
        let rig = Rig::start(w, 8 * MIB, 2, &topic()).await;
        rig.write(0, 0..200, BATCH).await;
        rig.write(1, 0..60, BATCH).await;
        assert!(rig.read(0, 0..200, MIB / 4).await > 16 * MIB as u64, "the scan is twice the cache");
        assert_eq!(rig.read(1, 0..60, MIB).await, 0);
    });
}

#[test]
fn old_records_use_free_cache_memory_until_new_records_need_it() {
    World::new(1).run(async |w| {
        let rig = Rig::start(w, 0, 2, &TopicSettings { segment_bytes: 1 << 30, ..topic() }).await;
        rig.write(0, 0..120, BATCH).await;
        rig.world.faults(|f| f.cache_bytes = 12 * MIB);
        // This range also covers the read-ahead of the next read, which is at most four responses.
        assert!(rig.read(0, 0..75, MIB / 2).await > 6 * MIB as u64);
        // Let the read-ahead finish, so that its bytes are not counted against the next read.
        rig.world.sleep(Duration::from_millis(200)).await;
        assert_eq!(rig.read(0, 0..50, MIB / 2).await, 0);
        rig.write(1, 0..100, BATCH).await;
        assert_eq!(rig.read(1, 0..100, MIB).await, 0);
    });
}

#[test]
fn small_writes_to_many_partitions_share_cache_memory() {
    World::new(1).run(async |w| {
        let rig = Rig::start(w, 64 * MIB, 200, &topic()).await;
        assert_eq!(rig.disk.cache_used(), 0);
        for partition in 0..200 {
            append(&rig.world, &rig.shard, key(partition), &batch(0, 2 * BLOCK)).await;
        }
        rig.write(0, 1..2, 1).await;
        assert_eq!(rig.disk.cache_used(), (200 * 2 * BLOCK).next_multiple_of(SLAB_BYTES));
    });
}

#[test]
fn a_small_full_cache_keeps_nine_tenths_of_its_size_even_if_every_slab_is_spliced() {
    // The entries count against the limit too, so the first cache has a slab that it cannot fill.
    for (limit, is_spliced) in [(64 * MIB, false), (65 * MIB, true)] {
        World::new(1).run(async move |w| {
            w.faults(|f| f.cache_is_spliced = is_spliced);
            let rig = Rig::start(w, limit, 1, &TopicSettings { segment_bytes: 1 << 30, ..topic() }).await;
            let kept = (limit / 10 * 9 / BATCH) as i64;
            rig.write(0, 0..kept, BATCH).await;

            // Each step writes less than a slab between two ticks.
            for end in (kept + 7..kept + 200).step_by(7) {
                rig.write(0, end - 7..end, BATCH).await;
                rig.world.sleep(Duration::from_millis(100)).await;
                assert_eq!(rig.read(0, end - kept..end, MIB).await, 0, "{is_spliced} at {end}");
            }
        });
    }
}

#[test]
fn writes_that_outpace_renewal_do_not_empty_the_cache() {
    World::new(1).run(async |w| {
        w.faults(|f| f.cache_is_spliced = true);
        let rig = Rig::start(w, 16 * MIB, 1, &topic()).await;
        rig.write(0, 0..400, BATCH).await;
        assert!(rig.disk.cache_used() >= 16 * MIB - 2 * SLAB_BYTES, "{} bytes", rig.disk.cache_used());
    });
}

#[test]
fn cache_follows_a_falling_limit_and_keeps_the_newest_records() {
    World::new(1).run(async |w| {
        w.faults(|f| f.cache_slab_bytes = Some(SMALL_SLAB_BYTES));
        let rig = Rig::start(w, 32 * MIB, 1, &topic()).await;
        rig.write(0, 0..150, BATCH).await;
        assert!(rig.disk.cache_used() > 14 * MIB);
        for (limit, is_cached) in [(8 * MIB, true), (0, false)] {
            rig.world.faults(|f| f.cache_bytes = limit);
            rig.world.sleep(Duration::from_millis(200)).await;
            assert!(rig.disk.cache_used() <= limit);
            assert_eq!(rig.read(0, 80..150, MIB).await == 0, is_cached, "limit {limit}");
        }
    });
}

#[test]
fn responses_hold_a_bounded_share_of_the_cache_and_none_of_the_pool() {
    World::new(1).run(async |w| {
        let rig = Rig::start(w, 16 * MIB, 1, &topic()).await;
        rig.write(0, 0..100, BATCH).await;
        let (free, mut held) = (rig.disk.pool_free(), Vec::new());
        for (is_reading, slabs_max) in [(false, 1), (true, 2)] {
            for offset in 0..80 {
                let fetched = rig.shard.read(key(0), Offset(offset), 1, true).await.expect("readable");
                let pins: Option<Vec<_>> =
                    fetched.slices.iter().map(|slice| rig.shard.cache().pin(slice, is_reading)).collect();
                held.extend(pins.map(|pins| (pins, fetched)));
            }
            let slices = held.iter().flat_map(|(_, fetched)| &fetched.slices);
            let slabs: BTreeSet<_> = slices.map(|slice| slice.allocation()).collect();
            assert_eq!(slabs.len(), slabs_max, "of 8 slabs");
        }
        assert!(held.len() > 40, "slices of one slab are charged once");
        assert!(rig.disk.pool_free() >= free);
        rig.write(0, 100..300, BATCH).await;
        assert!(rig.disk.cache_used() <= 16 * MIB);
        assert_eq!(rig.read(0, 220..300, MIB).await, 0);
        assert_eq!(fill(&batches(&held[0].1)[0].1), 0, "evicted records stay valid");
    });
}

#[test]
fn scrubber_finds_corruption_on_disk_that_the_cache_hides_from_consumers() {
    World::new(1).run(async |w| {
        let rig = Rig::start(w, 16 * MIB, 1, &topic()).await;
        rig.write(0, 0..80, BATCH).await;
        let segment = rig.world.files(|name| name.ends_with(".log")).remove(0).0;
        assert!(rig.world.harm(&segment, 100, PageCorruption::Bit));
        assert_eq!(rig.read(0, 0..80, MIB).await, 0);
        rig.shard
            .scrubber()
            .set_scrub_limits(ScrubLimits { bytes_per_second: 64 << 20, interval_ms: 1_000_000 });
        rig.world.sleep(Duration::from_secs(2)).await;
        assert_eq!(rig.shard.scrubber().scrub_report().corrupt_ranges, 1);
    });
}

#[test]
fn corrupt_cached_page_is_read_again_and_not_quarantined() {
    World::new(1).run(async |w| {
        let rig = Rig::start(w, 0, 1, &topic()).await;
        rig.write(0, 0..80, BATCH).await;
        rig.world.faults(|f| (f.cache_bytes, f.cache_rots) = (16 * MIB, true));
        // This read stops before the corrupt byte in the middle of the page, and leaves the page in the cache.
        rig.shard.read(key(0), Offset(0), 2 * BATCH, true).await.expect("readable");
        rig.world.sleep(Duration::from_millis(200)).await;
        rig.world.faults(|f| f.cache_rots = false);
        rig.read(0, 0..80, MIB).await;
        assert_eq!(rig.shard.known_corruptions().len(), 0);
    });
}
