//! Commits and the scheduler on four kinds of disk, with one shard and with many.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::Offset;
use metadata::config::TopicSettings;
use sim_machine::script::{append, batch, journals, key, on_core, produce};
use sim_machine::start::recover_each;
use sim_machine::{IoCap, SimDisk, World};
use storage::shard::{DiskLimits, DiskScheduler, Shard, ShardSettings, ShardStats};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const PARTITIONS: usize = 16;

/// A tenth of a cloud volume's bandwidth, which keeps the tests of a saturated disk quick.
const NARROW: u64 = 12_500_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskModel {
    /// Write-through, with a low latency. It transfers one request after another.
    Nvme,
    /// The same with 1 ms of latency.
    Volume,
    /// A volume that allows bursts, and refills its budget continuously.
    TokenBucket,
    /// A disk with a volatile cache, whose budget is granted in slices.
    Cgroup,
}

const MODELS: [DiskModel; 4] =
    [DiskModel::Nvme, DiskModel::Volume, DiskModel::TokenBucket, DiskModel::Cgroup];

#[derive(Clone, Copy, Debug)]
struct RigSetup {
    model: DiskModel,
    iops: u64,
    bandwidth: u64,
    is_stated: bool,
    shards: usize,
}

impl RigSetup {
    /// Every model, with and without stated limits.
    fn all(iops: u64, bandwidth: u64, shards: usize) -> impl Iterator<Item = RigSetup> {
        MODELS.into_iter().flat_map(move |model| {
            [false, true].map(|is_stated| RigSetup { model, iops, bandwidth, is_stated, shards })
        })
    }

    fn cap(self) -> IoCap {
        let cgroup = IoCap::cgroup(self.iops, self.bandwidth);
        match self.model {
            DiskModel::Nvme => cgroup.steady(),
            DiskModel::Volume => cgroup.shared().steady(),
            DiskModel::TokenBucket => IoCap::token_bucket(self.iops, self.bandwidth),
            DiskModel::Cgroup => cgroup,
        }
    }

    /// Runs `test`, and checks that the scheduler ends with exactly the stated limits.
    fn run<T: 'static>(self, test: impl AsyncFnOnce(&Rig) -> T + 'static) -> T {
        World::new(1).run(async move |world| {
            let scheduler = DiskScheduler::default();
            let limits = if self.is_stated { self.cap().limits() } else { DiskLimits::default() };
            let is_write_through = self.model != DiskModel::Cgroup;
            scheduler.set_write_through(is_write_through);
            world.faults(|f| {
                f.is_write_through = is_write_through;
                if matches!(self.model, DiskModel::Volume | DiskModel::TokenBucket) {
                    (f.reads_late, f.writes_late) = (MILLISECOND, MILLISECOND);
                }
            });
            let rig = Rig::open(&world, self.shards, &scheduler).await;
            scheduler.set_limits(limits);
            world.faults(|f| f.io_cap = Some(self.cap()));
            let result = test(&rig).await;
            assert_eq!(scheduler.limits(), limits);
            result
        })
    }
}

#[derive(Clone)]
struct Rig {
    world: World,
    shards: Rc<[Shard<SimDisk>]>,
    latencies: Rc<RefCell<Vec<Duration>>>,
}

/// The rates are per second.
#[derive(Debug)]
struct Measurement {
    bytes_in: u64,
    bytes_out: u64,
    device_writes: u64,
    median: Duration,
}

impl Rig {
    async fn open(world: &World, shards: usize, scheduler: &DiskScheduler) -> Rig {
        world.disable_invariant_checks();
        world.faults(|faults| faults.is_quiet = true);
        let topic = TopicSettings { segment_bytes: 32 << 20, retention_ms: None, ..TopicSettings::default() };
        let hosted: Vec<_> = (0..PARTITIONS as u16).map(|p| on_core(p, key(p.into()), &topic)).collect();
        let disks: Vec<_> = (0..shards).map(|_| world.disk(16 << 20)).collect();
        let mut opened = Vec::new();
        for shard in recover_each(&disks, &hosted, world.now()).await.unwrap().cores {
            let settings = ShardSettings { scheduler: scheduler.clone(), ..journals(8 << 20) };
            let shard = shard.open(settings, world.now()).await.unwrap();
            world.run_shard(&shard);
            world.run_clock(&shard, SECOND / 20);
            opened.push(shard);
        }
        Rig { world: world.clone(), shards: opened.into(), latencies: Rc::default() }
    }

    fn shard(&self, partition: usize) -> &Shard<SimDisk> {
        &self.shards[partition % self.shards.len()]
    }

    async fn produce(&self, partition: usize, batch: &[u8]) {
        produce(&self.world, self.shard(partition), key(partition as i32), batch).await;
    }

    fn total(&self, get: fn(&ShardStats) -> u64) -> u64 {
        self.shards.iter().map(|shard| get(&shard.stats())).sum()
    }

    /// Sends `rate` requests per second, each with a number of `batches` for random ones of the first `partitions`.
    fn send(&self, rate: u32, batches: usize, bytes: usize, partitions: usize) -> u64 {
        let (rig, batch) = (self.clone(), batch(1, bytes));
        self.world.spawn(async move {
            let start = rig.world.now().mono;
            for began in (0..).map(|request| start.after(SECOND / rate * request)) {
                rig.world.sleep(began.since(rig.world.now().mono)).await;
                let (waiter, mut tickets) = (rig.clone(), Vec::new());
                for _ in 0..batches {
                    let p = rig.world.random(|random| random.index(partitions));
                    tickets.push((p, append(&rig.world, rig.shard(p), key(p as i32), &batch).await));
                }
                rig.world.spawn(async move {
                    for (partition, ticket) in tickets {
                        waiter.shard(partition).until_durable(ticket).await.unwrap();
                    }
                    waiter.latencies.borrow_mut().push(waiter.world.now().mono.since(began));
                });
            }
        })
    }

    fn saturate(&self, partitions: usize) {
        for producer in 0..2 * PARTITIONS {
            let (rig, batch) = (self.clone(), batch(1, 16 << 10));
            self.world.spawn(async move {
                loop {
                    rig.produce(producer % partitions, &batch).await;
                }
            });
        }
    }

    /// Starts four consumers that reread more records than the shards can cache.
    async fn catch_up(&self) {
        for partition in PARTITIONS - 4..PARTITIONS {
            for _ in 0..400 {
                self.produce(partition, &batch(2, 64 << 10)).await;
            }
        }
        while self.total(|stats| stats.backlog_bytes) > 0 {
            self.world.sleep(SECOND).await;
        }

        for partition in PARTITIONS - 4..PARTITIONS {
            let (shard, mut next) = (self.shard(partition).clone(), Offset(0));
            self.world.spawn(async move {
                loop {
                    next = shard.read(key(partition as i32), next, 1 << 20, true).await.unwrap().next;
                    next = if next.0 >= 200 { Offset(0) } else { next };
                }
            });
        }
    }

    async fn measure(&self, warm_up: u32, seconds: u32) -> Measurement {
        self.world.sleep(warm_up * SECOND).await;
        self.latencies.take();
        let read = || {
            (
                self.total(|stats| stats.bytes_in),
                self.world.counters().device_writes,
                self.total(|stats| stats.bytes_out),
            )
        };
        let before = read();
        self.world.sleep(seconds * SECOND).await;
        let mut latencies = self.latencies.take();
        latencies.sort();
        Measurement {
            bytes_in: (read().0 - before.0) / u64::from(seconds),
            bytes_out: (read().2 - before.2) / u64::from(seconds),
            device_writes: (read().1 - before.1) / u64::from(seconds),
            median: latencies.get(latencies.len() / 2).copied().unwrap_or_default(),
        }
    }
}

#[test]
fn bursts_of_a_light_load_defer_nothing() {
    for setup in RigSetup::all(16_000, 1_000_000_000, 1) {
        setup.run(async move |rig| {
            rig.send(250, 10, 16 << 10, PARTITIONS);
            assert!(rig.measure(0, 2).await.bytes_in > 40_000_000, "{setup:?}");
            assert_eq!(rig.total(|stats| stats.backlog_bytes_deferred), 0, "{setup:?}");
        });
    }
}

#[test]
fn one_busy_shard_or_all_shards_get_nearly_all_the_bandwidth() {
    for (shards, partitions) in [(4, 1), (4, 16), (16, 16)] {
        for setup in RigSetup::all(3_000, NARROW, shards) {
            setup.run(async move |rig| {
                rig.saturate(partitions);
                let run = rig.measure(2, 2).await;
                // The small frames of 16 shards lose more to their padding.
                let percent = if shards == 16 { 75 } else { 85 };
                assert!(run.bytes_in > NARROW * percent / 100, "{setup:?} {partitions} {run:?}");
            });
        }
    }
}

#[test]
fn one_busy_shard_gets_the_stated_iops_without_exceeding_them() {
    for setup in RigSetup::all(120, 125_000_000, 4).filter(|setup| setup.is_stated) {
        setup.run(async move |rig| {
            rig.send(500, 1, 100, 1);
            let run = rig.measure(0, 2).await;
            assert!((96..108).contains(&run.device_writes), "{setup:?} {run:?}");
        });
    }
}

#[test]
fn load_above_half_the_bandwidth_is_sustained_and_backfilled_under_a_lighter_load() {
    for setup in RigSetup::all(3_000, NARROW, 1) {
        setup.run(async move |rig| {
            let producer = rig.send(130, 4, 16 << 10, 4);
            let run = rig.measure(2, 8).await;
            assert!(
                run.bytes_in > (130 << 16) * 95 / 100 && run.median < 20 * MILLISECOND,
                "{setup:?} {run:?}"
            );
            rig.world.stop_task(producer);
            let backlog = rig.total(|stats| stats.backlog_bytes);
            rig.send(35, 4, 16 << 10, 4);
            let run = rig.measure(2, 10).await;
            let left = rig.total(|stats| stats.backlog_bytes);
            assert!(left + NARROW < backlog, "{setup:?} {run:?}: {left} of {backlog}");
        });
    }
}

#[test]
fn sixteen_shards_at_most_double_the_median_of_a_light_load_on_3000_iops() {
    for is_stated in [false, true] {
        let [one, many] = [1, 16].map(|shards| {
            let setup = RigSetup {
                model: DiskModel::TokenBucket,
                iops: 3_000,
                bandwidth: 125_000_000,
                is_stated,
                shards,
            };
            setup.run(async |rig| {
                rig.send(200, 10, 512, PARTITIONS);
                rig.measure(0, 2).await
            })
        });
        assert!(one.median >= MILLISECOND && many.median <= 2 * one.median, "{one:?} {many:?}");
    }
}

#[test]
fn readers_of_a_volume_with_unknown_limits_keep_a_quarter_and_leave_commits_a_short_queue() {
    const BANDWIDTH: u64 = 60_000_000;

    for shards in [1, 2, 4] {
        let setup = RigSetup {
            model: DiskModel::Volume,
            iops: 3_000,
            bandwidth: BANDWIDTH,
            is_stated: false,
            shards,
        };
        setup.run(async move |rig| {
            rig.catch_up().await;
            let alone = rig.measure(1, 2).await;
            assert!(alone.bytes_out > BANDWIDTH * 3 / 4, "{shards} {alone:?}");

            rig.send(20, 1, 1 << 10, 4);
            let light = rig.measure(2, 3).await;
            assert!(
                light.median < 30 * MILLISECOND && light.bytes_out > BANDWIDTH * 3 / 4,
                "{shards} {light:?}"
            );

            (0..16).for_each(|_| rig.saturate(4));
            let heavy = rig.measure(3, 3).await;
            assert!(heavy.bytes_out > BANDWIDTH / 5 && heavy.bytes_in > BANDWIDTH / 2, "{shards} {heavy:?}");
        });
    }
}

#[test]
fn readers_keep_their_throughput_on_a_wide_disk_with_a_long_latency() {
    let setup = RigSetup { model: DiskModel::Volume, iops: 0, bandwidth: 0, is_stated: false, shards: 4 };
    setup.run(async |rig| {
        rig.catch_up().await;
        rig.world.faults(|f| f.reads_late = 50 * MILLISECOND);
        let alone = rig.measure(1, 2).await;

        rig.send(100, 1, 1 << 10, 4);
        let beside = rig.measure(3, 3).await;
        assert!(beside.bytes_out > alone.bytes_out * 3 / 4, "{alone:?} {beside:?}");
    });
}
