//! Tests read-ahead and cached pages for lagging consumers.

use std::time::Duration;

use base::Offset;
use base::io::BLOCK;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, hosted, journals, key, open, produce};
use sim_machine::{PageCorruption, SimDisk, World};
use storage::shard::{ScrubLimits, Shard};

const POOL: usize = 32 << 20;
const BATCHES: u8 = 250;
const BATCH: usize = 60_000;
const ANSWER: u64 = 800_000;

/// Runs `script` on a partition whose data must be read from disk, as for a lagging consumer.
fn behind(cache_bytes: usize, script: impl AsyncFnOnce(&World, &Shard<SimDisk>) + 'static) {
    behind_batches((BATCHES, BATCH), cache_bytes, script);
}

/// Like `behind`, with the given number and size of batches.
fn behind_batches(
    (batches, bytes): (u8, usize),
    cache_bytes: usize,
    script: impl AsyncFnOnce(&World, &Shard<SimDisk>) + 'static,
) {
    let start = async move |w: &World| {
        let topic = TopicSettings { retention_ms: None, ..TopicSettings::default() };
        open(w, POOL, &hosted(1, &topic), journals(4 << 20)).await.0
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
    world.faults(|f| f.cache_bytes = cache_bytes);
    world.run(|w| async move { script(&w, &start(&w).await).await });
}

/// Regression test: for a batch larger than its read size, the scrubber verified pages that a consumer had left in
/// memory instead of the data on disk.
#[test]
fn scrubber_detects_on_disk_corruption_of_cached_data() {
    behind_batches((3, 600_000), 0, async |w, shard| {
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
    for (cache_bytes, away_ms, answers) in
        [(0, 1, 3..=5), (64 << 20, 1, 3..=5), (0, 40, 1..=1), (0, 5000, 0..=0)]
    {
        behind(cache_bytes, async move |w, shard| {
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
