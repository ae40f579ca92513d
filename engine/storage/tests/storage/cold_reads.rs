//! Tests read-ahead and the use of the page cache for lagging consumers.

use std::time::Duration;

use base::Offset;
use base::io::BLOCK;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, hosted, journals, key, open, produce};
use sim_machine::{PageCorruption, SimDisk, World};
use storage::shard::{ScrubLimits, Shard, ShardSettings};

const POOL: usize = 32 << 20;
const BATCHES: u8 = 250;
const BATCH: usize = 60_000;
const LOG: u64 = BATCHES as u64 * BATCH as u64;
const ANSWER: u64 = 800_000;

/// The read latency of a slow disk.
const SLOW: Duration = Duration::from_millis(20);

/// Runs `script` on a partition whose data must be read from disk, as for a lagging consumer.
fn behind(caches_reads: bool, script: impl AsyncFnOnce(&World, &Shard<SimDisk>) + 'static) {
    behind_batches((BATCHES, BATCH), caches_reads, script);
}

/// Like `behind`, with the given number and size of batches.
fn behind_batches(
    (batches, bytes): (u8, usize),
    caches_reads: bool,
    script: impl AsyncFnOnce(&World, &Shard<SimDisk>) + 'static,
) {
    let start = async move |w: &World| {
        let topic = TopicSettings { retention_ms: None, ..TopicSettings::default() };
        open(w, POOL, &hosted(1, &topic), ShardSettings { caches_reads, ..journals(4 << 20) }).await.0
    };
    let world = World::new(1);
    world.run(|w| async move {
        let shard = start(&w).await;
        for fill in 0..batches {
            produce(&w, &shard, key(0), &batch(fill, bytes)).await;
        }
        shard.close(w.now()).await.expect("closed");
    });
    world.kill();
    world.run(|w| async move { script(&w, &start(&w).await).await });
}

/// Reads the whole log. Returns the bytes read from the segment, and the bytes read through the OS page cache. Both
/// are in units of a tenth of the log's size.
async fn pass(world: &World, shard: &Shard<SimDisk>) -> (u64, u64) {
    let before = world.counters();
    assert!(fills(shard, key(0)).await.into_iter().eq(0..BATCHES));
    let after = world.counters();
    let tenths = |bytes: u64| (10 * bytes + LOG / 2) / LOG;
    (
        tenths(after.segment_bytes_read - before.segment_bytes_read),
        tenths(after.bytes_read_cached - before.bytes_read_cached),
    )
}

#[test]
fn first_reader_uses_direct_io_and_later_readers_use_the_page_cache() {
    behind(true, async |w, shard| {
        w.faults(|f| f.reads_late = SLOW);
        assert_eq!(pass(w, shard).await, (10, 0));
        let (read, cached) = pass(w, shard).await;
        assert!(cached >= 4 && cached + 1 >= read, "{cached} of {read} tenths");
        w.sleep(Duration::from_secs(3600)).await;
        assert_eq!(pass(w, shard).await.1, 0, "an hour later it is the first again");
    });
}

#[test]
fn page_cache_is_not_used_on_a_fast_disk_or_when_disabled() {
    for (caches_reads, late) in [(true, Duration::ZERO), (false, SLOW)] {
        behind(caches_reads, async move |w, shard| {
            w.faults(|f| f.reads_late = late);
            assert_eq!([pass(w, shard).await.1, pass(w, shard).await.1], [0, 0]);
        });
    }
}

#[test]
fn readers_fall_back_to_direct_io_while_page_cache_reads_are_slow() {
    behind(true, async |w, shard| {
        w.faults(|f| f.reads_late = SLOW);
        pass(w, shard).await;
        w.faults(|f| f.cache_late = 20 * SLOW);
        pass(w, shard).await;
        pass(w, shard).await;
        w.faults(|f| f.cache_late = Duration::ZERO);
        let (read, cached) = pass(w, shard).await;
        assert!(read >= 4 && cached == 0, "{cached} of {read} tenths");
        w.sleep(Duration::from_secs(60)).await;
        assert!(pass(w, shard).await.1 >= 4, "it is tried again");
    });
}

#[test]
fn corruption_in_the_page_cache_is_reread_from_disk_and_not_quarantined() {
    behind(true, async |w, shard| {
        w.faults(|f| f.reads_late = SLOW);
        pass(w, shard).await;
        w.faults(|f| f.cache_rots = true);
        pass(w, shard).await;
        assert!(w.counters().bytes_read_cached > 0);
        assert_eq!((pass(w, shard).await.1, shard.known_corruptions().len()), (0, 0));
    });
}

/// Regression test: for a batch larger than its read size, the scrubber verified pages that a consumer had left in
/// memory instead of the data on disk.
#[test]
fn scrubber_detects_on_disk_corruption_of_cached_data() {
    behind_batches((3, 600_000), true, async |w, shard| {
        assert_eq!(fills(shard, key(0)).await, [0, 1, 2]);
        let segment = w.files(|name| name.ends_with(".log")).remove(0).0;
        assert!(w.harm(&segment, 900_000 / BLOCK, PageCorruption::Bit));
        shard.scrubber().set_scrub_limits(ScrubLimits { bytes_per_second: 64 << 20, interval_ms: 1_000_000 });
        w.run_clock(shard, Duration::from_millis(20));
        w.sleep(Duration::from_secs(2)).await;
        let report = shard.scrubber().scrub_report();
        assert_eq!((report.pass, report.in_progress, report.corrupt_ranges), (1, false, 1));
    });
}

#[test]
fn read_ahead_grows_with_the_consumers_speed() {
    for (away_ms, answers) in [(1, 3..=5), (40, 1..=1), (5000, 0..=0)] {
        behind(true, async move |w, shard| {
            let (before, mut next, mut taken) = (w.counters().segment_bytes_read, Offset(0), 0);
            for _ in 0..8 {
                w.sleep(Duration::from_millis(away_ms)).await;
                let fetched = shard.read(key(0), next, ANSWER as usize, true).await.expect("readable");
                (next, taken) = (fetched.next, taken + fetched.bytes as u64);
            }
            w.sleep(Duration::from_millis(500)).await;
            let ahead = w.counters().segment_bytes_read - before - taken;
            assert!(answers.contains(&((ahead + ANSWER / 4) / ANSWER)), "{away_ms} ms: {ahead} bytes");
        });
    }
}
