//! Counts the disk reads of consumers and of backfill, for a backlog whose partitions are interleaved in the journal.

use std::ops::Range;
use std::time::Duration;

use base::io::{BLOCK, FileName};
use base::record::HEADER_BYTES;
use base::{LeaderEpoch, Offset, Site, decide};
use futures_util::future::join_all;
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, batches, hosted, journals, key, open};
use sim_machine::{PageCorruption, SimDisk, World};
use storage::shard::{Shard, ShardSettings};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const BATCH_BYTES: usize = 16_000;

/// A quarter of a consumer's default, because the backlogs are small too.
const FETCH_BYTES: usize = 256 << 10;

/// The limits of a cloud volume.
const VOLUME_BYTES_PER_SECOND: f64 = 125e6;
const VOLUME_IOPS: f64 = 3_000.0;

const ACCUMULATE: &[Site] = &[Site::DeferCopy, Site::HoldBackfill];

#[derive(Clone, Copy, Debug)]
struct Setup {
    partitions: i32,
    /// The average number of batches per partition.
    rounds: usize,
    segment_bytes: u32,
    journal_bytes: u64,
    pool_bytes: usize,
    cache_bytes: usize,
}

const SIXTEEN: Setup = Setup {
    partitions: 16,
    rounds: 384,
    segment_bytes: 1 << 30,
    journal_bytes: 8 * MIB,
    pool_bytes: 16 << 20,
    cache_bytes: 512 << 20,
};

const SMALL: Setup = Setup { rounds: 48, journal_bytes: 4 * MIB, ..SIXTEEN };

/// The reads of all files, including maps and indexes.
#[derive(Debug)]
struct Reads {
    count: u64,
    bytes: u64,
}

impl Reads {
    async fn of<T>(world: &World, work: impl Future<Output = T>) -> (Reads, T) {
        let before = world.counters();
        let result = work.await;
        let after = world.counters();
        (Reads { count: after.reads - before.reads, bytes: after.bytes_read - before.bytes_read }, result)
    }

    /// The share of the volume's bandwidth that a consumer gets if these reads deliver `bytes` of records.
    fn share_of_volume(&self, bytes: u64) -> f64 {
        let seconds = (self.bytes as f64 / VOLUME_BYTES_PER_SECOND).max(self.count as f64 / VOLUME_IOPS);
        bytes as f64 / seconds / VOLUME_BYTES_PER_SECOND
    }
}

fn force(sites: &'static [Site]) {
    decide(Some(Box::new(|site| sites.contains(&site))));
}

fn numbered(partition: i32, offset: Offset) -> Vec<u8> {
    batch((i64::from(partition) * 37 + offset.0) as u8, BATCH_BYTES)
}

impl Setup {
    async fn start(self, world: &World) -> Shard<SimDisk> {
        let segment_bytes = self.segment_bytes;
        let topic = TopicSettings { segment_bytes, retention_ms: None, ..TopicSettings::default() };
        world.faults(|f| f.cache_bytes = self.cache_bytes);
        let settings: ShardSettings = journals(self.journal_bytes);
        let shard = open(world, self.pool_bytes, &hosted(self.partitions, &topic), settings).await.0;
        world.run_clock(&shard, Duration::from_millis(50));
        shard
    }

    /// Appends batches to random partitions, several to a frame.
    async fn write(self, world: &World, shard: &Shard<SimDisk>, rounds: usize) {
        let mut ends: Vec<Offset> = (0..self.partitions)
            .map(|partition| shard.bounds(key(partition)).unwrap().high_watermark)
            .collect();
        let count = rounds * ends.len();
        for number in 1..=count {
            let index = world.random(|random| random.index(ends.len()));
            let ticket = append(world, shard, key(index as i32), &numbered(index as i32, ends[index])).await;
            ends[index] = ends[index].plus(1);
            if number % 16 == 0 || number == count {
                shard.until_durable(ticket).await.expect("online");
            }
        }
    }

    /// Returns a machine that lost power with all its records in the backlog.
    fn crashed(self) -> World {
        force(ACCUMULATE);
        let world = World::new(1);
        world.run(async move |w| {
            let shard = self.start(&w).await;
            self.write(&w, &shard, self.rounds).await;
            shard.checkpointer().checkpoint_both().await.unwrap();
            assert!(shard.stats().backlog_bytes > shard.stats().bytes_in * 9 / 10);
        });
        world.crash();
        // The first read rebuilds the map of the last journal file from all of that file, which would dominate the
        // figures of a small backlog.
        world.run(async move |w| {
            let shard = self.start(&w).await;
            consume(&shard, 0..self.partitions.min(16)).await;
        });
        world.crash();
        world
    }

    fn restarted(self, script: impl AsyncFnOnce(&World, &Shard<SimDisk>) + 'static) {
        self.crashed().run(async move |w| script(&w, &self.start(&w).await).await);
    }

    /// Completes the backlog, and checks the segments after a power loss. Returns the reads and the backlog's size.
    fn backfill(self) -> (Reads, u64) {
        let world = self.crashed();
        let measured = world.run(async move |w| {
            let shard = self.start(&w).await;
            let bytes = shard.stats().backlog_bytes;
            let (reads, closed) = Reads::of(&w, shard.close(w.now())).await;
            closed.expect("closed");
            let stats = shard.stats();
            assert_eq!(stats.backlog_bytes_backfilled, bytes);
            assert!((bytes..=reads.bytes).contains(&stats.backfill_bytes_read) && stats.backfill_reads > 0);
            (reads, bytes)
        });
        world.crash();
        world.run(async move |w| {
            let shard = self.start(&w).await;
            assert_eq!(shard.stats().backlog_bytes, 0);
            consume(&shard, 0..self.partitions).await;
        });
        measured
    }
}

/// Fetches and checks the batches at `next`, and returns their size.
async fn fetch(shard: &Shard<SimDisk>, partition: i32, next: &mut Offset) -> u64 {
    let fetched = shard.read(key(partition), *next, FETCH_BYTES, true).await.expect("readable");
    for (offset, found) in batches(&fetched) {
        assert!(
            found[HEADER_BYTES..] == numbered(partition, offset)[HEADER_BYTES..],
            "{partition} at {offset}"
        );
    }
    *next = fetched.next;
    fetched.bytes as u64
}

/// Reads these partitions to their ends like one consumer, and returns the size of their batches.
async fn consume(shard: &Shard<SimDisk>, partitions: Range<i32>) -> u64 {
    let (mut cursors, mut total): (Vec<_>, _) = (partitions.map(|p| (p, Offset(0))).collect(), 0);
    loop {
        let fetches = cursors.iter_mut().map(|(partition, next)| fetch(shard, *partition, next));
        match join_all(fetches).await.into_iter().sum::<u64>() {
            0 => return total,
            bytes => total += bytes,
        }
    }
}

/// Returns the journal file and block that hold the middle of a batch.
fn block_of(world: &World, partition: i32, offset: i64) -> (String, usize) {
    let wanted = numbered(partition, Offset(offset));
    let header = [&offset.to_be_bytes()[..], &wanted[8..12]].concat();
    let mut files = world.files(|name| name.contains("/journal-")).into_iter();
    let found = files.find_map(|(name, bytes)| {
        let is_batch =
            |window: &[u8]| window.starts_with(&header) && window[16..] == wanted[16..2 * HEADER_BYTES];
        Some((name, (bytes.windows(2 * HEADER_BYTES).position(is_batch)? + BATCH_BYTES / 2) / BLOCK))
    });
    found.expect("the batch is in the journal")
}

#[test]
fn group_that_catches_up_on_all_partitions_gets_most_of_the_bandwidth() {
    let world = SIXTEEN.crashed();
    for consumers in [1, 4] {
        world.run(async move |w| {
            let (w, shard) = (&w, &SIXTEEN.start(&w).await);
            // The consumers join one after the other.
            let group = (0..consumers).map(|number| async move {
                w.sleep(Duration::from_millis(2) * number as u32).await;
                consume(shard, number * 16 / consumers..(number + 1) * 16 / consumers).await
            });
            let (reads, bytes) = Reads::of(w, join_all(group)).await;
            let share = reads.share_of_volume(bytes.into_iter().sum());
            assert!(share > 0.8, "{consumers} consumers get {share:.2} of the volume: {reads:?}");
        });
        world.crash();
    }
}

#[test]
fn readers_of_few_partitions_read_only_their_own_batches() {
    SMALL.restarted(async |w, shard| {
        // The earlier readers are recent, but have passed the pages that the later ones need.
        for partitions in [0..1, 1..4, 4..6, 6..8, 8..9] {
            let (reads, bytes) = Reads::of(w, consume(shard, partitions.clone())).await;
            assert!(reads.bytes < bytes * 3 / 2, "{partitions:?}: {reads:?} for {bytes} bytes");
        }
    });
}

#[test]
fn group_does_not_read_pages_that_a_small_cache_would_evict_before_their_use() {
    Setup { pool_bytes: 4 << 20, cache_bytes: 0, ..SMALL }.restarted(async |w, shard| {
        let (reads, _) = Reads::of(w, consume(shard, 0..16)).await;
        assert!(reads.bytes < shard.stats().backlog_bytes_read * 3 / 2, "{reads:?}");
    });
}

#[test]
fn group_reads_the_backlog_about_once_whatever_memory_the_cache_has_so_far() {
    let world = SIXTEEN.crashed();
    for ready in [0, 6, 24, 48, 96].map(|mebibytes| mebibytes << 20) {
        world.run(async move |w| {
            w.faults(|f| f.cache_bytes_unready = SIXTEEN.cache_bytes - ready);
            let (reads, bytes) = Reads::of(&w, consume(&SIXTEEN.start(&w).await, 0..16)).await;
            assert!(reads.bytes < bytes * 2, "{ready}: {reads:?} for {bytes} bytes");
        });
        world.crash();
    }
}

#[test]
fn bad_block_in_a_shared_page_affects_only_its_own_partition() {
    SMALL.restarted(async |w, shard| {
        force(&[Site::HoldBackfill, Site::ShareJournalPages]);
        let (name, block) = block_of(w, 0, 5);
        w.faults(|f| f.bad_blocks = [(FileName::new(name), [block as u64].into())].into());
        consume(shard, 1..16).await;
        assert!(w.counters().faults > 0);
        assert_eq!((shard.stats().read_errors, shard.stats().corruptions_found), (0, 0));
        assert!(shard.read(key(0), Offset(5), FETCH_BYTES, true).await.is_err());
    });
}

#[test]
fn bad_block_in_a_large_read_delays_only_the_backfill_of_its_own_partition() {
    SMALL.restarted(async |w, shard| {
        let (name, block) = block_of(w, 0, 5);
        w.faults(|f| f.bad_blocks = [(FileName::new(name), [block as u64].into())].into());
        force(&[]);
        w.sleep(Duration::from_secs(5)).await;
        assert!((1..MIB).contains(&shard.stats().backlog_bytes), "{:?}", shard.stats());
        w.faults(|f| f.bad_blocks.clear());
        w.sleep(Duration::from_secs(15)).await;
        assert_eq!(shard.stats().backlog_bytes, 0);
        consume(shard, 0..16).await;
    });
}

#[test]
fn verification_reads_the_disk_although_the_journal_page_is_cached() {
    SMALL.restarted(async |w, shard| {
        force(&[Site::HoldBackfill, Site::ShareJournalPages]);
        consume(shard, 1..16).await;
        let (name, block) = block_of(w, 0, 5);
        assert!(w.harm(&name, block, PageCorruption::Bit));
        consume(shard, 0..1).await;
        assert!(!shard.scrubber().verify_log(key(0), LeaderEpoch(0)).await.expect("no disk error"));
    });
}

/// A stale page would fail the checksums of later batches, and their fetches would succeed only after reading again.
#[test]
fn page_at_the_growing_end_of_the_journal_is_not_cached() {
    let [separate, shared] = [false, true].map(|shares| {
        decide(Some(Box::new(move |site| match site {
            Site::WriteAtOnce | Site::EvictTails | Site::SkipCache => true,
            Site::ShareJournalPages => shares,
            _ => ACCUMULATE.contains(&site),
        })));
        World::new(1).run(async |w| {
            let setup = Setup { partitions: 1, ..SMALL };
            let shard = setup.start(&w).await;
            setup.write(&w, &shard, 1).await;
            for offset in 0..40 {
                w.sleep(Duration::from_millis(200)).await;
                // The commit evicts the previous batch from the buffer pool.
                setup.write(&w, &shard, 1).await;
                w.sleep(Duration::from_millis(200)).await;
                shard.read(key(0), Offset(offset), 1, true).await.expect("readable");
            }
            shard.stats().backlog_bytes_read
        })
    });
    assert!(separate > 0 && shared == separate, "{shared} bytes instead of {separate}");
}

#[test]
fn backfill_reads_the_journal_once_and_in_large_pieces() {
    let without_cache = Setup { rounds: 96, cache_bytes: 0, ..SIXTEEN };
    let small_segments = Setup { segment_bytes: 400_000, ..without_cache };
    let many_partitions = Setup { partitions: 200, rounds: 12, journal_bytes: 16 * MIB, ..without_cache };
    for setup in [without_cache, small_segments, many_partitions] {
        let (reads, bytes) = setup.backfill();
        assert!(reads.bytes / reads.count >= 256 * KIB, "{setup:?}: {reads:?}");
        assert!(reads.bytes < bytes * 9 / 8, "{setup:?}: {reads:?} for {bytes} bytes");
    }
}

#[test]
fn backfill_completes_with_too_little_memory_to_stage_every_partition() {
    Setup { partitions: 80, rounds: 12, pool_bytes: 4 << 20, cache_bytes: 0, ..SMALL }.backfill();
}

#[test]
fn backfill_discards_staged_bytes_that_a_truncation_has_replaced() {
    SMALL.restarted(async |w, shard| {
        w.faults(|f| f.reads_late = Duration::from_millis(500));
        force(&[]);
        while shard.stats().backfill_reads < 2 {
            w.sleep(Duration::from_millis(10)).await;
        }
        force(ACCUMULATE);
        w.faults(|f| f.reads_late = Duration::ZERO);
        assert_eq!(shard.stats().backlog_bytes_backfilled, 0);
        shard.truncate(key(0), Offset(0), LeaderEpoch(0)).await.expect("truncated");
        for _ in 0..80 {
            let ticket = append(w, shard, key(0), &batch(255, BATCH_BYTES)).await;
            shard.until_durable(ticket).await.expect("online");
        }
        force(&[Site::EvictTails]);
        w.sleep(Duration::from_secs(5)).await;
        assert_eq!(shard.stats().backlog_bytes, 0);
        let (_, segment) = w.visible_files(|name| name.contains("/0/") && name.ends_with(".log")).remove(0);
        let expected = batch(255, BATCH_BYTES);
        assert!(segment.chunks(expected.len()).take(79).all(|found| found[16..] == expected[16..]));
    });
}
