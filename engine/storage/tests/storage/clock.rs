//! Tests that a wall-clock jump never causes records to be deleted early.

use std::time::Duration;

use ::storage::shard::{Shard, ShardSettings};
use base::Offset;
use base::io::{Disk, FileName};
use base::record::{BatchBuilder, Codec};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::{hosted, journals, key};
use sim_machine::{SimDisk, World, joined, script as storage};

const MIB: usize = 1 << 20;
const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

fn retained() -> TopicSettings {
    TopicSettings { segment_bytes: 20_000, retention_ms: Some(7 * DAY as u64), ..TopicSettings::default() }
}

/// Recovers a shard and starts its background tasks. `clock_synchronised` is whether the wall clock is synchronized
/// with a time source.
async fn open(world: &World, settings: TopicSettings, clock_synchronised: bool) -> Shard<SimDisk> {
    let journals = ShardSettings { clock_synchronised, ..journals(MIB as u64) };
    let (shard, _) = storage::open(world, 8 * MIB, &hosted(1, &settings), journals).await;
    world.run_cleaner(&shard);
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

async fn produce(world: &World, shard: &Shard<SimDisk>, record: Option<&[u8]>, value: Option<&[u8]>) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(world.now().wall.0, record, value, &[]);
    storage::produce(world, shard, key(0), &builder.finish()).await;
}

/// Appends ten batches with the current time, which span several segments.
async fn fill(world: &World, shard: &Shard<SimDisk>) {
    for _ in 0..10 {
        produce(world, shard, None, Some(&[5; 6_000])).await;
    }
}

/// Runs retention several times, with pauses for the background work that each round triggers. Returns the resulting
/// log start offset.
async fn retain(world: &World, shard: &Shard<SimDisk>) -> Offset {
    for _ in 0..8 {
        shard.clock().save_time_if_due(world.now()).await.expect("a disk that works");
        shard.retention().apply_retention(world.now()).await;
        world.sleep(Duration::from_secs(1)).await;
    }
    shard.bounds(key(0)).expect("hosted").log_start
}

fn is_held(world: &World, shard: &Shard<SimDisk>) -> bool {
    shard.clock().clock_report(world.now()).held
}

#[test]
fn clock_jump_deletes_nothing_until_it_is_accepted() {
    let world = World::new(1);
    world.run(|inner| async move {
        let shard = open(&inner, retained(), true).await;
        fill(&inner, &shard).await;
        inner.jump(30 * DAY);
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        assert!(is_held(&inner, &shard));
        // Records written after the jump carry the new time, and must not expire either.
        fill(&inner, &shard).await;
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        shard.clock().accept_clock(inner.now());
        assert!(!is_held(&inner, &shard));
        let start = retain(&inner, &shard).await;
        assert!(start > Offset(0) && start <= Offset(10), "{start}: the old ones and none of the new");
    });
}

#[test]
fn retention_continues_after_a_clock_jump_and_accepts_the_jump_after_a_day() {
    let world = World::new(2);
    world.run(|inner| async move {
        let settings = TopicSettings { retention_ms: Some(20 * HOUR as u64), ..retained() };
        let shard = open(&inner, settings, true).await;
        fill(&inner, &shard).await;
        inner.jump(30 * DAY);
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        // Records that have really expired are deleted, although the jump has not been accepted.
        inner.skip(Duration::from_secs(20 * 3_600 + 60));
        assert_eq!(retain(&inner, &shard).await, Offset(10));
        assert!(is_held(&inner, &shard));
        inner.skip(Duration::from_secs(4 * 3_600));
        retain(&inner, &shard).await;
        assert!(!is_held(&inner, &shard));
        let now = inner.now();
        assert_eq!(shard.clock().trusted_time(now), now.wall);
    });
}

#[test]
fn setting_the_clock_back_and_forward_deletes_nothing_early() {
    let world = World::new(3);
    world.run(|inner| async move {
        let shard = open(&inner, retained(), true).await;
        fill(&inner, &shard).await;
        inner.jump(-30 * DAY);
        fill(&inner, &shard).await;
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        assert!(!is_held(&inner, &shard));
        inner.jump(30 * DAY);
        // The batches written while the clock was set back look a month old. They are kept, because earlier batches
        // in the log have not expired.
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        assert!(!is_held(&inner, &shard), "it is where it was");
    });
}

/// Returns whether the shard distrusts the wall clock after a power loss and `down` ms of downtime.
fn held_after(down: i64, synchronised: bool, jumped_before: bool) -> bool {
    let world = World::new(4);
    world.run(|inner| async move {
        let shard = open(&inner, retained(), synchronised).await;
        fill(&inner, &shard).await;
        inner.jump(if jumped_before { 30 * DAY } else { 0 });
        retain(&inner, &shard).await;
    });
    world.crash();
    // The simulated monotonic clock stands still during downtime, so only the wall clock advances.
    world.jump(down);
    world.run(|inner| async move {
        let shard = open(&inner, retained(), synchronised).await;
        let start = retain(&inner, &shard).await;
        let held = is_held(&inner, &shard);
        assert_eq!(start == Offset(0), held || down < 7 * DAY, "{down} ms down");
        held
    })
}

#[test]
fn long_downtime_is_trusted_only_with_a_synchronized_clock() {
    assert!(!held_after(30 * DAY, true, false));
    assert!(held_after(30 * DAY, false, false));
    assert!(!held_after(HOUR / 2, false, false));
}

#[test]
fn restart_does_not_accept_a_clock_jump() {
    assert!(held_after(HOUR / 2, true, true));
    assert!(held_after(HOUR / 2, false, true));
}

#[test]
fn unparsable_clock_file_is_ignored() {
    let world = World::new(5);
    world.run(|inner| async move {
        inner.disk(MIB).replace(&FileName::new("clock"), b"version: 9\n".to_vec()).await.expect("written");
        let shard = open(&inner, retained(), false).await;
        fill(&inner, &shard).await;
        assert_eq!(retain(&inner, &shard).await, Offset(0));
        assert!(!is_held(&inner, &shard));
        let text = inner.disk(MIB).read_small(&FileName::new("clock"), 100).await.expect("read");
        assert!(text.expect("it is there").starts_with(b"version: 0\nbelieved: "), "it is written anew");
    });
}

#[test]
fn clock_jump_does_not_remove_tombstones_or_compact_early() {
    let world = World::new(6);
    world.run(|inner| async move {
        let settings = TopicSettings {
            segment_bytes: 400_000,
            cleanup: Cleanup::Compact,
            min_cleanable_dirty_ppm: 0,
            delete_retention_ms: DAY as u64,
            ..TopicSettings::default()
        };
        let shard = open(&inner, settings, true).await;
        shard.cleaner().set_cleaner(CleanerSettings {
            backoff: Duration::from_millis(100),
            ..CleanerSettings::default()
        });
        produce(&inner, &shard, Some(b"gone"), None).await;
        let rounds = async |n: usize| {
            for i in 0..n {
                produce(&inner, &shard, Some(format!("k{}", i % 2).as_bytes()), Some(&[1; 300_000])).await;
                inner.sleep(Duration::from_secs(2)).await;
            }
        };
        let first = async || shard.read(key(0), Offset(0), MIB, true).await.expect("readable").slices;
        rounds(6).await;
        assert!(shard.stats().compactions > 0);
        let has_tombstone = |slices: &[_]| -> bool {
            let bytes = joined(slices);
            bytes.windows(4).any(|w| w == b"gone")
        };
        assert!(has_tombstone(&first().await), "it stays for a day");
        inner.jump(30 * DAY);
        let before = shard.stats().compactions;
        rounds(6).await;
        assert!(shard.stats().compactions > before);
        assert!(has_tombstone(&first().await), "a day that never was is none");
        shard.clock().accept_clock(inner.now());
        rounds(6).await;
        assert!(!has_tombstone(&first().await));
    });
}
