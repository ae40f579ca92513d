//! The disk scheduler on disks with stated limits, unknown limits and no limits.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::Offset;
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, hosted, journals, key, produce};
use sim_machine::{IoCap, SimDisk, World, script};
use storage::shard::{AppendError, DiskScheduler, ScrubLimits, Shard, ShardSettings, ShardStats};

const SECOND: Duration = Duration::from_secs(1);
const PARTITIONS: i32 = 4;

/// A tenth of a cloud volume, which keeps the tests quick.
const IOPS: u64 = 300;
const BANDWIDTH: u64 = 12_500_000;
const VOLUME: IoCap = IoCap::cgroup(IOPS, BANDWIDTH);

/// A shard on a capped disk. Partition `PARTITIONS` is reserved for old records.
#[derive(Clone)]
struct Rig {
    world: World,
    shard: Shard<SimDisk>,
    scheduler: DiskScheduler,
    /// The latency of each batch of a fixed-rate producer.
    latencies: Rc<RefCell<Vec<Duration>>>,
}

/// What happened during one measurement. The rates are per second.
#[derive(Debug)]
struct Measurement {
    write_ops: u64,
    throttled: u64,
    bytes_in: u64,
    bytes_out: u64,
    backfilled: u64,
    p99: Duration,
}

impl Rig {
    async fn open(world: &World) -> Rig {
        world.disable_invariant_checks();
        world.faults(|faults| faults.is_quiet = true);
        let scheduler = DiskScheduler::default();
        let settings = ShardSettings { scheduler: scheduler.clone(), ..journals(4 << 20) };
        let topic = TopicSettings { segment_bytes: 32 << 20, retention_ms: None, ..TopicSettings::default() };
        let (shard, _) = script::open(world, 16 << 20, &hosted(PARTITIONS + 1, &topic), settings).await;
        world.run_clock(&shard, SECOND / 20);
        Rig { world: world.clone(), shard, scheduler, latencies: Rc::default() }
    }

    fn cap(&self, cap: IoCap, is_stated: bool) {
        self.world.faults(|faults| faults.io_cap = Some(cap));
        if is_stated {
            self.scheduler.set_limits(cap.limits());
        }
    }

    fn produce_at(&self, batches_per_second: u32, bytes: usize) -> u64 {
        let (rig, batch) = (self.clone(), batch(1, bytes));
        self.world.spawn(async move {
            for partition in (0..PARTITIONS).cycle() {
                let (rig2, began) = (rig.clone(), rig.world.now().mono);
                let ticket = append(&rig.world, &rig.shard, key(partition), &batch).await;
                rig.world.spawn(async move {
                    rig2.shard.until_durable(ticket).await.unwrap();
                    rig2.latencies.borrow_mut().push(rig2.world.now().mono.since(began));
                });
                rig.world.sleep(SECOND / batches_per_second).await;
            }
        })
    }

    fn saturate(&self) -> Vec<u64> {
        let start = |producer| {
            let (rig, batch) = (self.clone(), batch(1, 16 << 10));
            self.world.spawn(async move {
                loop {
                    produce(&rig.world, &rig.shard, key(producer % PARTITIONS), &batch).await;
                }
            })
        };
        (0..20).map(start).collect()
    }

    /// Writes more old records than the shard can cache.
    async fn write_old_records(&self) {
        for _ in 0..120 {
            produce(&self.world, &self.shard, key(PARTITIONS), &batch(2, 200 << 10)).await;
        }
        self.shard.checkpointer().checkpoint_both().await.unwrap();
    }

    /// Reads the old records again and again.
    fn catch_up(&self) {
        let shard = self.shard.clone();
        self.world.spawn(async move {
            let (end, mut next) = (shard.bounds(key(PARTITIONS)).unwrap().high_watermark, Offset(0));
            loop {
                next = shard.read(key(PARTITIONS), next, 1 << 20, true).await.unwrap().next;
                next = if next == end { Offset(0) } else { next };
            }
        });
    }

    async fn measure(&self, warm_up: u32, seconds: u32) -> Measurement {
        self.world.sleep(warm_up * SECOND).await;
        self.latencies.take();
        let (disk, stats) = (self.world.counters(), self.shard.stats());
        self.world.sleep(seconds * SECOND).await;
        let (disk_after, stats_after) = (self.world.counters(), self.shard.stats());
        let rate = |get: fn(&ShardStats) -> u64| (get(&stats_after) - get(&stats)) / u64::from(seconds);
        let mut latencies = self.latencies.take();
        latencies.sort();
        Measurement {
            write_ops: (disk_after.writes - disk.writes + 2 * (disk_after.syncs - disk.syncs))
                / u64::from(seconds),
            throttled: disk_after.throttled - disk.throttled,
            bytes_in: rate(|stats| stats.bytes_in),
            bytes_out: rate(|stats| stats.bytes_out),
            backfilled: rate(|stats| stats.backlog_bytes_backfilled),
            p99: latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default(),
        }
    }
}

fn on_rig(test: impl AsyncFnOnce(Rig) + 'static) {
    World::new(1).run(async move |world| test(Rig::open(&world).await).await);
}

const FULL_VOLUME: IoCap = IoCap::cgroup(3_000, 125_000_000);

#[test]
fn small_batches_stay_below_a_stated_iops_limit() {
    for cap in [FULL_VOLUME, FULL_VOLUME.shared()] {
        on_rig(async move |rig| {
            rig.cap(cap, true);
            rig.produce_at(5_000, 1 << 10);
            let run = rig.measure(0, 2).await;
            assert!(run.throttled == 0 && run.write_ops < 2_700 && run.bytes_in > 5_000 << 10, "{run:?}");
        });
    }
}

#[test]
fn a_quarter_of_the_bandwidth_is_written_twice_without_throttling() {
    on_rig(async |rig| {
        rig.cap(FULL_VOLUME, true);
        rig.produce_at(1_830, 16 << 10);
        let run = rig.measure(1, 2).await;
        assert!(run.throttled == 0 && run.p99 < Duration::from_millis(5), "{run:?}");
        assert_eq!(rig.shard.stats().backlog_bytes_deferred, 0);
    });
}

#[test]
fn a_lone_request_does_not_wait() {
    on_rig(async |rig| {
        rig.cap(VOLUME, true);
        for _ in 0..20 {
            rig.world.sleep(SECOND / 10).await;
            produce(&rig.world, &rig.shard, key(0), &batch(1, 16 << 10)).await;
        }
        assert_eq!(rig.shard.stats().paced_commit_ms, 0);
    });
}

#[test]
fn random_stalls_of_a_fast_disk_are_not_mistaken_for_a_limit() {
    on_rig(async |rig| {
        rig.world.faults(|faults| faults.is_quiet = false);
        rig.produce_at(1_000, 5 << 10);
        assert!(rig.measure(0, 10).await.p99 > Duration::from_millis(20), "the disk is noisy");
        let stats = rig.shard.stats();
        assert_eq!((stats.paced_commit_ms, stats.backlog_bytes_deferred), (0, 0));
    });
}

#[test]
fn a_cpu_quota_is_not_mistaken_for_a_saturated_disk() {
    on_rig(async |rig| {
        rig.produce_at(5_000, 5 << 10);
        for _ in 0..30 {
            rig.world.sleep(Duration::from_millis(20)).await;
            rig.world.skip(Duration::from_millis(80));
        }
        assert_eq!(rig.shard.stats().backlog_bytes_deferred, 0);
    });
}

#[test]
fn saturating_producers_get_nearly_all_the_bandwidth_and_backfill_gets_it_afterwards() {
    let narrow = IoCap::cgroup(3_000, BANDWIDTH);
    for (cap, is_stated) in
        [(narrow, true), (narrow.shared(), true), (narrow, false), (narrow.steady(), false)]
    {
        on_rig(async move |rig| {
            rig.cap(cap, is_stated);
            rig.shard
                .scrubber()
                .set_scrub_limits(ScrubLimits { bytes_per_second: BANDWIDTH, interval_ms: 1 });
            let producers = rig.saturate();
            let run = rig.measure(2, 3).await;
            assert!(run.bytes_in > BANDWIDTH * 85 / 100, "{cap:?} {run:?}");
            producers.into_iter().for_each(|task| rig.world.stop_task(task));
            let run = rig.measure(1, 2).await;
            assert!(run.backfilled > BANDWIDTH / 4, "{cap:?} {run:?}");
        });
    }
}

#[test]
fn copies_stay_deferred_while_commits_outlast_the_congestion_window() {
    for bandwidth in [4_000_000, 2_000_000, 1_000_000] {
        on_rig(async move |rig| {
            rig.cap(IoCap::token_bucket(0, bandwidth), false);
            for _ in 0..8 {
                rig.saturate();
            }

            let run = rig.measure(10, 20).await;
            assert!(run.bytes_in > bandwidth * 80 / 100, "{bandwidth} {run:?}");
        });
    }
}

/// Measures a producer at a quarter of `CATCH_UP_BANDWIDTH`, first alone and then with a consumer and the scrubber.
async fn catch_up_under_load(
    rig: &Rig,
    cap: IoCap,
    is_stated: bool,
    warm_up: u32,
) -> (Measurement, Measurement) {
    rig.write_old_records().await;
    rig.cap(cap, is_stated);
    rig.produce_at(600, 16 << 10);
    let alone = rig.measure(2, 2).await;
    rig.catch_up();
    rig.shard
        .scrubber()
        .set_scrub_limits(ScrubLimits { bytes_per_second: CATCH_UP_BANDWIDTH, interval_ms: 1 });
    (alone, rig.measure(warm_up, 2).await)
}

const CATCH_UP_BANDWIDTH: u64 = 40_000_000;
const CATCH_UP_VOLUME: IoCap = IoCap::cgroup(6_000, CATCH_UP_BANDWIDTH);

#[test]
fn a_consumer_that_catches_up_gets_the_read_bandwidth_before_the_scrubber() {
    on_rig(async |rig| {
        let (alone, run) = catch_up_under_load(&rig, CATCH_UP_VOLUME, true, 1).await;
        assert!(run.bytes_out > CATCH_UP_BANDWIDTH * 80 / 100, "{run:?}");
        assert!(run.p99 <= 2 * alone.p99, "{alone:?} {run:?}");
        assert!(rig.shard.scrubber().scrub_report().checked > 0, "the scrubber has its share");
    });
}

#[test]
fn reads_that_delay_no_commit_get_all_the_bandwidth_without_a_stated_limit() {
    on_rig(async |rig| {
        let (_, run) = catch_up_under_load(&rig, CATCH_UP_VOLUME, false, 1).await;
        assert!(run.bytes_out > CATCH_UP_BANDWIDTH * 60 / 100, "{run:?}");
    });
}

#[test]
fn a_paused_partition_is_not_mistaken_for_a_saturated_disk() {
    on_rig(async |rig| {
        rig.produce_at(200, 16 << 10);
        for _ in 0..8 {
            let paused = rig.shard.host().quiesce_for_removal(key(PARTITIONS)).await.unwrap();
            let appended = rig.shard.append(rig.world.now(), key(PARTITIONS), &batch(1, 100));
            assert!(matches!(appended, Err(AppendError::Backpressure)));

            rig.world.sleep(SECOND * 2 / 5).await;
            rig.shard.host().abort_move_out(paused).await;
        }

        assert_eq!(rig.shard.stats().backlog_bytes_deferred, 0);
    });
}

#[test]
fn reads_leave_commits_their_part_of_a_shared_limit() {
    on_rig(async |rig| {
        let (alone, run) = catch_up_under_load(&rig, CATCH_UP_VOLUME.shared(), true, 1).await;
        assert!(run.bytes_out > CATCH_UP_BANDWIDTH / 4, "{run:?}");
        assert!(run.p99 <= 2 * alone.p99, "{alone:?} {run:?}");
    });
}

#[test]
fn an_absurdly_low_limit_delays_commits_and_shutdown_only_briefly() {
    on_rig(async |rig| {
        rig.scheduler.set_limits(IoCap::cgroup(1, 1).shared().limits());
        let producer = rig.produce_at(100, 16 << 10);
        let run = rig.measure(0, 2).await;
        assert!(run.p99 < Duration::from_millis(60) && run.bytes_in > 1 << 20, "{run:?}");
        rig.world.stop_task(producer);
        rig.world.sleep(SECOND / 10).await;
        let began = rig.world.now().mono;
        rig.shard.close(rig.world.now()).await.unwrap();
        assert!(rig.world.now().mono.since(began) < 2 * SECOND);
    });
}

#[test]
fn waiting_for_paced_writes_does_not_look_like_a_slow_disk() {
    on_rig(async |rig| {
        rig.scheduler.set_limits(IoCap::cgroup(IOPS, 500_000).limits());
        rig.saturate();

        for _ in 0..200 {
            rig.world.sleep(SECOND / 10).await;
            let age = rig.shard.journal().oldest_frame_age();
            assert!(age < SECOND / 2, "{age:?}");
        }
    });
}
