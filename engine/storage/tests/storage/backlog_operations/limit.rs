//! Tests the default backlog limit, and backlogs that are larger than the free disk space.

use std::time::Duration;

use base::io::FileName;
use base::{LeaderEpoch, Site, decide};
use metadata::config::{BacklogLimit, TopicSettings};
use sim_machine::script::{hosted, key};
use sim_machine::{SimDisk, World};
use storage::journal::file_name;
use storage::log::set_aside::SetAsideReason;
use storage::shard::{AppendError, Shard, ShardSettings, ShutdownBudget, SpaceLevel, SpaceLimits};

use super::fixture::{
    assert_unchanged, batch, checkpoint, close, crash_at_each_step, newest_checkpoint, open, placed,
    settings, start_with, verify, with_backlog, write,
};

const MIB: u64 = 1 << 20;
const FLOOR: u64 = 2 * MIB;
const CAPACITY: u64 = 24 * MIB;

/// Starts a shard with two partitions on a small disk, whose free space it checks.
async fn on_small_disk(world: &World, backlog_limit: BacklogLimit) -> Shard<SimDisk> {
    world.faults(|faults| faults.capacity = Some(CAPACITY));
    let space = SpaceLimits { floor: Some(FLOOR), ballast: 0, shards: 1 };
    let topic = TopicSettings { segment_bytes: 1 << 20, retention_ms: None, ..TopicSettings::default() };
    let settings = ShardSettings { backlog_limit, space, ..settings() };
    let shard = start_with(world, &hosted(2, &topic), 1, settings).await.remove(0);
    let (w, polled) = (world.clone(), shard.clone());
    world.spawn(async move {
        loop {
            polled.poll_disk_space(w.now()).await.expect("free space");
            w.sleep(Duration::from_millis(5)).await;
        }
    });
    shard
}

/// Appends to both partitions until `is_done`, and returns their end offset.
async fn write_until(world: &World, shard: &Shard<SimDisk>, is_done: impl Fn() -> bool) -> i64 {
    let mut end = 0;
    while !is_done() {
        write(world, shard, 0, end..end + 1, 1).await;
        write(world, shard, 1, end..end + 1, 2).await;
        end += 1;
    }
    end
}

async fn assert_complete(shard: &Shard<SimDisk>, ends: [i64; 2]) {
    for (partition, end) in (0..).zip(ends) {
        assert_eq!(verify(shard, partition, |_| partition as u8 + 1).await, Vec::from_iter(0..end));
    }
}

/// Returns a shard whose backlog is several times the free space, and the end offset of its partitions.
async fn with_large_backlog(world: &World) -> (Shard<SimDisk>, i64) {
    let shard = on_small_disk(world, BacklogLimit::FollowsDisk).await;
    let end = write_until(world, &shard, || shard.stats().backlog_bytes > 12 * MIB).await;
    checkpoint(&shard).await;
    let capacity = world.used() + FLOOR + 2 * MIB;
    world.faults(|faults| faults.capacity = Some(capacity));
    world.sleep(Duration::from_secs(1)).await;
    (shard, end)
}

#[test]
fn only_the_default_limit_keeps_a_quarter_of_the_backlog_free() {
    for limit in [BacklogLimit::FollowsDisk, BacklogLimit::Bytes(1 << 30), BacklogLimit::Unlimited] {
        World::new(1).run(async move |w| {
            let shard = on_small_disk(&w, limit).await;
            let free = || CAPACITY - FLOOR - w.used();
            write_until(&w, &shard, || shard.stats().backlog_limit_hits > 0 || free() < 2 * MIB).await;
            let stats = shard.stats();
            assert_eq!(stats.backlog_limit_hits > 0, limit == BacklogLimit::FollowsDisk);
            if limit == BacklogLimit::FollowsDisk {
                assert!((stats.backlog_bytes / 4).abs_diff(free()) < MIB / 2, "{} free: {stats:?}", free());
            }
        });
    }
}

#[test]
fn default_limit_bounds_the_number_of_retained_files() {
    let world = World::new(1);
    world.run(async |w| {
        let settings = ShardSettings { backlog_files_max: 5, ..settings() };
        let shard = start_with(&w, &placed(0), 1, settings).await.remove(0);
        write(&w, &shard, 0, 0..300, 1).await;
        checkpoint(&shard).await;
        assert!(shard.stats().backlog_limit_hits > 0);
    });
    assert!((5..=6).contains(&newest_checkpoint(&world).1.retained.len()));
}

#[test]
fn disk_that_fills_with_a_large_backlog_rejects_producers_and_completes_its_segments() {
    let world = World::new(1);
    let ends = world.run(async |w| {
        let (shard, end) = with_large_backlog(&w).await;
        decide(Some(Box::new(|site| site == Site::DeferCopy)));
        let mut next = end;
        loop {
            match shard.append(w.now(), key(0), &batch(next, 1)) {
                Ok(appended) => next += i64::from(shard.until_durable(appended.ticket).await.is_ok()),
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(_) => break,
            }
        }
        w.sleep(Duration::from_secs(30)).await;
        let stats = shard.stats();
        assert_eq!((stats.backlog_bytes, stats.no_space_errors, shard.is_offline()), (0, 0, false));
        [next, end]
    });
    world.crash();
    world.run(async move |w| assert_complete(&open(&w).await, ends).await);
}

#[test]
fn partition_with_more_backlog_than_free_space_can_move_without_rejecting_producers() {
    World::new(1).run(async |w| {
        let (shard, end) = with_large_backlog(&w).await;
        let (quiesced, _) = shard.host().begin_move_out(key(0)).await.expect("backfilled");
        shard.host().abort_move_out(quiesced).await;
        w.sleep(Duration::from_secs(1)).await;
        assert_eq!(shard.stats().disk_level, SpaceLevel::Plenty as u64);
        assert_complete(&shard, [end, end]).await;
    });
}

#[test]
fn partition_that_cannot_be_backfilled_does_not_make_the_others_fill_the_disk() {
    World::new(1).run(async |w| {
        let (shard, end) = with_large_backlog(&w).await;
        w.faults(|faults| faults.eio_writes_of = Some("/1/00000000000000000000.log"));
        decide(None);
        w.sleep(Duration::from_secs(30)).await;
        assert_eq!(shard.stats().disk_level, SpaceLevel::Plenty as u64);
        w.faults(|faults| faults.eio_writes_of = None);
        w.sleep(Duration::from_secs(30)).await;
        assert_eq!(shard.stats().backlog_bytes, 0);
        assert_complete(&shard, [end, end]).await;
    });
}

#[test]
fn blocked_backfill_is_reported_until_it_resumes() {
    for adds_space in [false, true] {
        World::new(1).run(async move |w| {
            let (shard, _) = with_large_backlog(&w).await;
            assert_eq!(shard.stats().backfill_blocked, 0);
            w.faults(|faults| faults.eio_writes_of = Some("/1/00000000000000000000.log"));
            decide(None);
            w.sleep(Duration::from_secs(5)).await;
            assert_eq!(shard.stats().backfill_blocked, 1);
            w.faults(|faults| if adds_space { faults.capacity = None } else { faults.eio_writes_of = None });
            w.sleep(Duration::from_secs(30)).await;
            assert_eq!(shard.stats().backfill_blocked, 0);
        });
    }
}

#[test]
fn move_that_cannot_release_journal_files_leaves_the_space_to_release_one() {
    World::new(1).run(async |w| {
        let (shard, _) = with_large_backlog(&w).await;
        w.faults(|faults| faults.eio_writes_of = Some("/1/00000000000000000000.log"));
        assert!(shard.host().begin_move_out(key(0)).await.is_err());
        w.sleep(Duration::from_secs(1)).await;
        // Half of the floor is reserved for metadata.
        assert!(shard.stats().disk_bytes_free > FLOOR / 2 + MIB / 2, "{:?}", shard.stats());
    });
}

#[test]
fn unreadable_journal_block_does_not_stop_backfill_of_other_partitions_if_there_is_space() {
    let world = with_backlog(0, 1);
    let oldest = format!("cores/0/{}", file_name(newest_checkpoint(&world).1.retained[0].number));
    world.run(async move |w| {
        let shard = open(&w).await;
        shard.poll_disk_space(w.now()).await.expect("free space");
        let before = shard.stats().backlog_bytes;
        w.faults(|faults| drop(faults.bad_blocks.insert(FileName::new(oldest), [2].into())));
        decide(None);
        w.sleep(Duration::from_secs(5)).await;
        assert!((1..=before * 6 / 10).contains(&shard.stats().backlog_bytes));
    });
}

fn with_budget(backlog_limit: BacklogLimit, bytes: u64) -> ShardSettings {
    ShardSettings { backlog_limit, shutdown_budget: ShutdownBudget::new(bytes), ..settings() }
}

#[test]
fn shutdown_copies_its_budget_and_leaves_the_rest_for_the_next_start() {
    let stop = async |w: &World| {
        let settings = with_budget(BacklogLimit::FollowsDisk, 100_000);
        let shard = start_with(w, &placed(0), 1, settings).await.remove(0);
        shard.close(w.now()).await.expect("closed");
        let stats = shard.stats();
        assert!(stats.backlog_bytes_backfilled >= 100_000 && stats.backlog_bytes > 200_000, "{stats:?}");
    };
    crash_at_each_step(&with_backlog(0, 1), stop, async |w, _| {
        let shard = open(w).await;
        assert_unchanged(&shard, 0).await;
        assert_unchanged(&shard, 1).await;
        close(w, &shard).await;
    });
}

#[test]
fn shards_share_the_shutdown_budget_and_an_explicit_limit_ignores_it() {
    // The two shards have a backlog of about 250,000 bytes each.
    let cases = [
        (BacklogLimit::FollowsDisk, 300_000, [false, true]),
        (BacklogLimit::FollowsDisk, 600_000, [false, false]),
        (BacklogLimit::Bytes(1 << 30), 1, [false, false]),
    ];
    for (limit, budget, expected) in cases {
        with_backlog(1, 2).run(async move |w| {
            let shards = start_with(&w, &placed(1), 2, with_budget(limit, budget)).await;
            for (shard, is_left) in shards.iter().zip(expected) {
                shard.close(w.now()).await.expect("closed");
                assert_eq!(shard.stats().backlog_bytes > 0, is_left, "{limit:?}, {budget}");
            }
        });
    }
}

#[test]
fn an_interrupted_move_to_set_aside_saves_a_backlog_that_exceeds_the_free_space() {
    World::new(1).run(async |w| {
        let (shard, end) = with_large_backlog(&w).await;
        let set_aside = shard.set_aside();
        let log = set_aside.describe(key(0), SetAsideReason::Truncated).expect("hosted");
        for failing in [Some(".moving/00000000000000000000.log"), None] {
            w.faults(|faults| faults.eio_writes_of = failing);
            assert!(!set_aside.copy_records(&log).await.expect("no disk error"));
            let moved = set_aside.move_segments(&log, LeaderEpoch(1)).await;
            assert_eq!(moved.is_ok(), failing.is_none(), "{moved:?}");
        }
        let mut files = w.visible_files(|name| name.starts_with("set-aside/") && name.ends_with(".log"));
        files.sort();
        let saved = files.into_iter().map(|(_, bytes)| bytes).collect::<Vec<_>>().concat();
        assert!(saved == (0..end).map(|offset| batch(offset, 1)).collect::<Vec<_>>().concat());
        assert_eq!(verify(&shard, 1, |_| 2).await, Vec::from_iter(0..end));
    });
}
