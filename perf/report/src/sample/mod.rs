//! Generates a deterministic synthetic run, for testing the outputs and for previewing the page without a broker
//! (`cargo run --example sample_report -- DIR`).

pub mod distributed;
pub mod hosts;
pub mod sweep;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;
use load::check::DataCheckCounts;
use load::random::Random;
use text::calendar;

use crate::broker::backlog::JournalBacklog;
use crate::broker::cluster::{self, Cluster, Failover, KilledBroker, Replication};
use crate::broker::observed::ObservedBroker;
use crate::broker::placement::ProcessPlacement;
use crate::broker::profile::{HotFunction, Profile};
use crate::broker::replicas::{ReplicaHealth, ReplicaPoint};
use crate::broker::sent_bytes::SentBytes;
use crate::broker::shards::BrokerShards;
use crate::broker::stages::{BrokerEvent, BrokerEventKind, BrokerStages, CoreBusy, NodeCores, StageTime};
use crate::host::disk::{DiskInterval, DiskUse, DiskWork};
use crate::host::floors::rounded;
use crate::latency::figures::{Percentiles, Produce, Rates};
use crate::run::data::{
    self, Acks, Arrivals, BrokerFacts, BufferMode, CheckVerdict, Counts, DurabilityMode, Floor, FloorGroup,
    FloorRatio, FloorUnit, Floors, FloorsSource, Interval, LATENCY_NS_MAX, LatencySet, LoadSettings,
    MachineFingerprint, Origin, SCHEMA_VERSION, Setting, SetupTimes, SloResult, Verdict, latency_histogram,
};
use crate::run::document::{Check, Transactions, Validity};
use crate::traffic::drain::{BacklogDrain, BacklogSource};
use crate::traffic::send_delay::{LatencyBounds, SendDelay};
use crate::{Run, RunReport};

/// Duration of the synthetic run in seconds.
const SECONDS: u64 = 30;
/// Records per second.
const RATE: u64 = 20_000;
/// Bytes per record.
const RECORD_BYTES: u64 = 1_024;
/// Start: 22 November 2026, 07:12:30 UTC.
const STARTED_UNIX_MS: u64 = 1_795_331_550_000;

/// Returns a warm-up with two windows that agree.
fn warm_up() -> data::WarmUpFacts {
    let window = |start_s, records, p50_us| data::WarmWindowFacts {
        start_s,
        length_s: 2.5,
        records,
        mb_per_s: (records * RECORD_BYTES) as f64 / 2.5 / 1e6,
        p50_us: Some(p50_us),
    };
    data::WarmUpFacts {
        end: data::WarmEnd::Agreed,
        untouched: 0,
        before: None,
        windows: vec![window(0.0, 49_910, 463.2), window(2.5, 50_104, 455.8)],
    }
}

/// Returns plausible latency percentiles around the median `p50`.
pub fn spread(p50: f64, count: u64) -> Percentiles {
    Percentiles {
        count,
        mean: rounded(p50 * 1.2),
        min: rounded(p50 * 0.6),
        p50: Some(p50),
        p90: Some(rounded(p50 * 1.5)),
        p99: Some(rounded(p50 * 3.0)),
        p999: Some(rounded(p50 * 8.0)),
        p9999: Some(rounded(p50 * 14.0)),
        max: rounded(p50 * 20.0),
    }
}

/// Returns synthetic broker stage timings.
fn observed_broker() -> ObservedBroker {
    let mut broker = ObservedBroker {
        id: 1,
        address: "127.0.0.1:9092".to_string(),
        io_backend: Some("io_uring".to_string()),
        backlog: Some(JournalBacklog::default()),
        ..ObservedBroker::default()
    };
    broker.set_stages(Some(stages()));
    broker
}

fn stages() -> BrokerStages {
    let time = |api: &str, stage: &str, p50| StageTime {
        api: api.to_string(),
        stage: stage.to_string(),
        figures: spread(p50, 590_000),
    };
    BrokerStages {
        window_s: 30.0,
        held_us: Some(0.0),
        throttled_requests: Some(0),
        sent_bytes: Some(SentBytes { copied: 600 << 20, sendmsg_zc: 0, spliced: 0 }),
        time_us: vec![
            time("produce", "parse", 2.1),
            time("produce", "append", 3.4),
            time("produce", "commit", 61.0),
            time("produce", "journal", 58.0),
            time("produce", "flush", 152.0),
            time("produce", "acknowledge", 14.0),
            time("produce", "total", 298.0),
            time("fetch", "parse", 1.6),
            time("fetch", "wait", 402.0),
            time("fetch", "read_hot", 2.2),
            time("fetch", "send", 9.0),
            time("fetch", "total", 421.0),
        ],
        flush_bytes: Some(spread(8_192.0, 120_000)),
        acks_per_flush: Some(spread(5.0, 120_000)),
        cores: vec![CoreBusy {
            core: 0,
            busy_share: 0.34,
            leaders: Some(6),
            replicas: Some(6),
            connections: Some(4),
            appended_bytes: Some(600 << 20),
        }],
        marks: marks(),
    }
}

/// Returns synthetic broker events. A slow flush coincides with the run's stall.
fn marks() -> Vec<BrokerEvent> {
    let mark =
        |kind, second: u32, count| BrokerEvent { kind, start_s: f64::from(second), length_s: 1.0, count };
    let mut all: Vec<BrokerEvent> =
        (0..30).step_by(2).map(|s| mark(BrokerEventKind::SegmentRolled, s, 1 + u64::from(s % 5))).collect();
    all.extend([4, 12, 20, 28].map(|s| mark(BrokerEventKind::Checkpoint, s, 1)));
    all.extend([6, 12, 13, 21].map(|s| mark(BrokerEventKind::Retention, s, 4)));
    all.push(mark(BrokerEventKind::SlowFlush, 11, 3));
    all
}

/// Returns a valid, durable 30-second run with one stall and one slow checkpoint.
pub fn run(seed: u64) -> Run {
    // Cache by seed, because a run has 600,000 samples and many tests use the same one.
    static MADE: Mutex<BTreeMap<u64, Run>> = Mutex::new(BTreeMap::new());
    let mut made = MADE.lock().unwrap_or_else(PoisonError::into_inner);
    made.entry(seed).or_insert_with(|| slowed(seed, 1.0)).clone()
}

/// Adds a finished backlog drain to a sample run.
pub fn with_drain(mut run: Run) -> Run {
    run.document.catch_up = Some(Rates::of(1 << 20, 1 << 30, Duration::from_secs(2)));
    run.document.drain = Some(BacklogDrain {
        start_s: 10.0,
        time_s: Some(2.0),
        read_share: 1.0,
        generator_busy_share: 0.2,
        produce_before_us: run.document.produce.response_us,
        produce_during_us: run.document.end_to_end_us,
        disk_read_ratio: Some(0.0),
        source: Some(BacklogSource::Memory),
    });
    run
}

/// Like [`run`], but with latencies multiplied by `slowness`.
pub fn slowed(seed: u64, slowness: f64) -> Run {
    let mut random = Random::new(seed);
    let intervals: Vec<Interval> =
        (0..SECONDS).map(|second| interval(&mut random, second, slowness)).collect();
    let mut latency = LatencySet::default();
    for interval in &intervals {
        latency.add(&interval.latency);
    }
    let records: u64 = intervals.iter().map(|interval| interval.counts.records_in).sum();
    let read: u64 = intervals.iter().map(|interval| interval.counts.records_out).sum();
    let rates = |records| Rates::of(records, records * RECORD_BYTES, Duration::from_secs(SECONDS));
    let machine = machine();
    let document = RunReport {
        schema_version: SCHEMA_VERSION,
        run_id: calendar::run_id(STARTED_UNIX_MS, &machine.hardware_id),
        tool_version: "0.1.0 (a1b2c3d)".to_string(),
        workload: "embedded-default".to_string(),
        builtin_workload: None,
        started_unix_ms: STARTED_UNIX_MS,
        duration_s: SECONDS as f64,
        warm_up_s: 5.0,
        warm_up: Some(warm_up()),
        partial: false,
        partial_reasons: Vec::new(),
        consumer_groups: None,
        per_group: Vec::new(),
        per_topic: Vec::new(),
        fetch_sessions: None,
        throttling: Some(load::Throttling::default()),
        compression_ratio: None,
        share_groups: None,
        generator: Default::default(),
        remote: None,
        topic: Default::default(),
        brokers: vec![observed_broker()],
        hosts: Vec::new(),
        monitoring_notes: Vec::new(),
        limited_by: None,
        labels: Default::default(),
        workload_approximations: Vec::new(),
        attribution: None,
        verdict: Verdict::Valid,
        command_line: "ringlog bench --duration 30s --rate 20000 --record-size 1024 --batch-size 16384 \
                       --partitions 16 --producers 8 --consumers 2 --acks all --seed 7"
            .to_string(),
        settings: settings(),
        load: load(),
        machine,
        durability: DurabilityMode::Flushed { acks: Acks::All }.into(),
        broker: BrokerFacts {
            name: "ringlog 0.1.0".to_string(),
            address: "127.0.0.1:38041".to_string(),
            pid: Some(4121),
            cores: vec![0],
            placement: vec![ProcessPlacement {
                broker: Some(1),
                cpus: [0].into(),
                physical_cores: [0].into(),
                numa_nodes: [0].into(),
            }],
            cpu_seconds: Some(2.84),
            cpus_available: Some(1),
            runnable_share: None,
            host_warnings: Vec::new(),
            tuning: None,
            cold_jvm: false,
            rss_bytes_max: Some(71 << 20),
            pool_bytes: Some(64 << 20),
            buffers: BufferMode::Unregistered,
            io_backend: Some("io_uring".to_string()),
            ready_ms: Some(38.2),
            journal_fill_wait_s: Some(0.9),
            journal_unfilled_bytes: Some(0),
            stages: Some(stages()),
            nodes: vec![NodeCores {
                id: 2,
                cores: stages().cores,
                sent_bytes: stages().sent_bytes,
                ..NodeCores::default()
            }],
            backlog: Some(JournalBacklog::default()),
            shards: vec![BrokerShards {
                broker: 1,
                count: 1,
                reasons: vec!["cpus".to_string()],
                spare_cpus: 0,
                description: "1 shard, one per CPU; set server.shards to change that".to_string(),
            }],
            iops_shortage: None,
            containers: Vec::new(),
        },
        replicas: Some(ReplicaHealth::of(
            16,
            vec![ReplicaPoint { at_s: 1.0, under_replicated: 0, lag_change_records: None }],
            0.0,
        )),
        throughput: rates(records),
        throughput_read: Some(rates(read)),
        catch_up: Some(rates(records / 2)),
        drain: None,
        produce: Produce::default(),
        end_to_end_us: None,
        fetch_us: None,
        per_broker: Vec::new(),
        slowest_partitions: Vec::new(),
        consumer_lag: None,
        events: Vec::new(),
        setup: SetupTimes { created_ms: 4.2, led_ms: 6.8, touched_ms: 9.1 },
        slo: vec![SloResult {
            name: Some("p99".to_string()),
            key: "produce.response_us.p99".to_string(),
            limit: "< 50ms".to_string(),
            value: Some(4_600.0),
            held: true,
            open: Some(false),
        }],
        check: Check {
            verdict: CheckVerdict::Passed,
            sent: 7 * records / 6,
            acked: 7 * records / 6,
            found: DataCheckCounts { read: 7 * records / 6, ..DataCheckCounts::default() },
        },
        validity: Validity {
            late_share: 0.0002,
            send_delay: Some(SendDelay {
                p50_us: 4.0,
                p99_us: 30.0,
                max_us: 1_800.0,
                material: false,
                bounds: vec![LatencyBounds {
                    latency: "produce".into(),
                    percentile: "p99".into(),
                    low_us: 990.0,
                    high_us: 1_020.0,
                }],
            }),
            achieved_share: 0.9998,
            generator_ceiling_mb_per_s: Some(412.0),
            generator_ceiling_share: Some(0.05),
            steal_share: Some(0.0008),
            others_share: Some(0.0123),
            ..Validity::default()
        },
        cluster: Some(cluster(records)),
        faults: None,
        failover: Some(failover()),
        transactions: Some(transactions(records)),
        floors: Some(floors()),
        share_of_floor: shares(),
        profile: Some(profile()),
        disk: Some(disk(records)),
        intervals: Vec::new(),
    };
    Run { document, latency, intervals }.with_derived_fields()
}

/// Returns a three-broker cluster in which replication accounts for a third of the response time.
fn cluster(records: u64) -> Cluster {
    let side = |p50: f64| cluster::ReplicationRun {
        throughput: Rates::of(records / 2, records / 2 * RECORD_BYTES, Duration::from_secs(SECONDS / 2)),
        response_us: Some(spread(p50, records / 2)),
    };
    let arrivals = Arrivals::Poisson { records_per_s: RATE as f64 };
    let replication = Some(Replication::of(arrivals, side(262.0), side(391.0)));
    Cluster { brokers: 3, replicas: 3, cpus: 2, replication }
}

/// Returns the statistics of four producers that each commit ten times a second.
fn transactions(records: u64) -> Transactions {
    let commits = 40 * SECONDS;
    Transactions {
        protocol: 2,
        commits,
        commits_per_s: 40.0,
        records,
        records_per_s: RATE as f64,
        retries: 0,
        commit_us: Some(spread(410.0, commits)),
        pause_us: Some(spread(750.0, commits)),
        pause_share: 0.009,
    }
}

/// Returns a failover in which one broker is killed halfway through the run.
fn failover() -> Failover {
    let killed = Some(KilledBroker { node: 2, led: 2, after_s: (SECONDS / 2) as f64 });
    Failover { partitions: 2, pause_ms: 812.4, lost: Some(0), killed }
}

/// Returns a synthetic CPU profile.
fn profile() -> Profile {
    let hot = |share, module: &str, symbol: &str| HotFunction {
        share,
        module: module.to_string(),
        symbol: symbol.to_string(),
    };
    Profile {
        hertz: 97,
        file: "perf.data".to_string(),
        hot: vec![
            hot(0.211, "libc.so.6", "__memmove_avx512_unaligned_erms"),
            hot(0.128, "[kernel.kallsyms]", "finish_task_switch"),
            hot(0.074, "ringlog", "crc32c::hw_x86_64::crc_u64_parallel3"),
            hot(0.019, "ringlog", "<storage::log::segments::Segments>::apply"),
        ],
    }
}

/// Returns disk statistics with slight write amplification, which reflect the run's stall and slow checkpoint.
fn disk(records: u64) -> DiskUse {
    let second = |second: u64| {
        let slow = if (20..=22).contains(&second) { 1.6 } else { 1.0 };
        let written_bytes = RATE * RECORD_BYTES * (if second == 11 { 9 } else { 11 }) / 10;
        DiskWork {
            written_bytes,
            writes: 5_600 + 40 * (second % 5),
            flushes: 4_000,
            read_bytes: 0,
            reads: 0,
            read_us: None,
            write_us: Some(rounded(74.0 * slow)),
            flush_us: Some(rounded(61.0 * slow)),
            queue_depth: rounded(0.66 * slow),
            busy_share: rounded(0.44 * slow),
        }
    };
    let intervals: Vec<DiskInterval> =
        (0..SECONDS).map(|s| DiskInterval { start_s: s as f64, length_s: 1.0, work: second(s) }).collect();
    let sum = |of: fn(&DiskWork) -> u64| intervals.iter().map(|i| of(&i.work)).sum::<u64>();
    let total = DiskWork {
        written_bytes: sum(|w| w.written_bytes),
        writes: sum(|w| w.writes),
        flushes: sum(|w| w.flushes),
        ..second(0)
    };
    let written = records * RECORD_BYTES * 108 / 100;
    DiskUse {
        device: "vda".to_string(),
        window_s: SECONDS as f64,
        total,
        broker_read_bytes: Some(0),
        broker_written_bytes: Some(written),
        write_amplification: Some(1.08),
        intervals,
    }
}

/// Returns synthetic hardware limits.
fn floors() -> Floors {
    let row = |id: &str, group, label: &str, unit, value: f64| Floor {
        id: id.to_string(),
        group,
        label: label.to_string(),
        unit,
        value,
        passes: vec![rounded(value * 1.02), rounded(value * 0.98)],
        operations: 4_000,
        bytes: 4_000 << 12,
        wall_s: 2.0,
        latency_us: None,
        tail_ratio: None,
    };
    let latency = |p50| Percentiles {
        count: 120_000,
        mean: rounded(p50 * 1.1),
        min: rounded(p50 * 0.7),
        p50: Some(p50),
        p90: Some(rounded(p50 * 1.3)),
        p99: Some(rounded(p50 * 2.0)),
        p999: Some(rounded(p50 * 3.1)),
        p9999: Some(rounded(p50 * 4.2)),
        max: rounded(p50 * 9.0),
    };
    let timed =
        |floor: Floor| Floor { latency_us: Some(latency(floor.value)), tail_ratio: Some(4.2), ..floor };
    use FloorGroup::{Disk, Echo, Network, Processor};
    use FloorUnit::{MbPerS, P50Us};
    Floors {
        source: FloorsSource::AroundTheRun,
        started_unix_ms: STARTED_UNIX_MS - 20_000,
        seconds: 24.5,
        server_core: Some(0),
        client_core: Some(1),
        rows: vec![
            row("write_recycled_1m_d4", Disk, "direct write, pre-written file, 1 MiB x 4", MbPerS, 3_410.0),
            timed(row("overwrite_fdatasync_4k", Disk, "overwrite 4 KiB + fdatasync", P50Us, 124.0)),
            timed(row("round_trip_spin", Network, "round trip 1 KiB, both ends spin", P50Us, 31.0)),
            row("crc32c", Processor, "CRC-32C, 1 MiB", MbPerS, 17_900.0),
            timed(row("echo_rate", Echo, "durable echo, 20,000 records/s", P50Us, 226.0)),
        ],
    }
}

fn shares() -> Vec<FloorRatio> {
    let (ours, limit) = (391.0, 226.0);
    vec![FloorRatio {
        figure: "produce.response_us.p50".to_string(),
        floor: "durable echo at the same rate".to_string(),
        rows: vec!["echo_rate".to_string()],
        unit: FloorUnit::P50Us,
        ours,
        limit,
        ratio: rounded(ours / limit),
        share: rounded(limit / ours),
        binding: true,
    }]
}

fn interval(random: &mut Random, second: u64, slowness: f64) -> Interval {
    // Second 11 has a stall whose backlog drains in second 12. Seconds 20 to 22 have a slow checkpoint.
    let stalled = second == 11;
    let slow = if (20..=22).contains(&second) { 1.6 } else { 1.0 };
    let records_in = if stalled { RATE - 1_900 } else { RATE + if second == 12 { 1_900 } else { 0 } };
    let mut set = LatencySet {
        produce_response: Some(latency_histogram()),
        produce_service: Some(latency_histogram()),
        end_to_end: Some(latency_histogram()),
        fetch: Some(latency_histogram()),
    };
    for _ in 0..records_in {
        let mut service = 330e3 * slowness * slow * (0.28 * random.normal()).exp();
        if random.unit() < 0.012 * slow {
            service += 900e3 * slowness * -random.unit().ln();
        }
        if stalled && random.unit() < 0.06 {
            service += 26e6 * random.unit();
        }
        let queued = 45e3 * -random.unit().ln() + if stalled { 0.25 * service } else { 0.0 };
        let delivered = 140e3 * (0.35 * random.normal()).exp();
        record(&mut set.produce_service, service);
        record(&mut set.produce_response, service + queued);
        record(&mut set.end_to_end, service + queued + delivered);
        record(&mut set.fetch, delivered);
    }
    let jitter = random.next_u64() % 240;
    Interval {
        start: Duration::from_secs(second),
        length: data::interval_length(Duration::from_secs(SECONDS)),
        counts: Counts {
            records_in,
            bytes_in: records_in * RECORD_BYTES,
            records_out: records_in - jitter,
            bytes_out: (records_in - jitter) * RECORD_BYTES,
            late_sends: if stalled { 120 } else { 0 },
            ..Counts::default()
        },
        latency: set,
    }
}

fn record(histogram: &mut Option<Histogram<u64>>, ns: f64) {
    let ns = (ns.max(1.0) as u64).min(LATENCY_NS_MAX);
    histogram.get_or_insert_with(latency_histogram).record(ns).expect("within one hour");
}

fn load() -> LoadSettings {
    LoadSettings {
        total_partitions: None,
        arrivals: Arrivals::Fixed { records_per_s: RATE as f64 },
        record_bytes: RECORD_BYTES,
        batch_bytes: 16 << 10,
        linger_ms: 0.5,
        rtt_ms: 0.0,
        topics: 1,
        partitions: 16,
        producers: 8,
        consumers: 2,
        groups: 1,
        keys: 0,
        batch_records: 1,
        rate_plan: None,
        max_records_per_s: None,
        acks: Acks::All,
        compression: "none".to_string(),
        idempotence: true,
        security: None,
        transaction: Some("100ms".to_string()),
        seed: 7,
    }
}

fn settings() -> Vec<Setting> {
    let setting =
        |name: &str, value: &str, origin| Setting { name: name.into(), value: value.into(), origin };
    vec![
        setting("load.rate", "20000", Origin::Flag),
        setting("load.record_size", "1024", Origin::Flag),
        setting("load.batch_size", "16384", Origin::Default),
        setting("load.linger", "0.5ms", Origin::Default),
        setting("load.partitions", "16", Origin::Flag),
        setting("load.producers", "8", Origin::Workload),
        setting("load.consumers", "2", Origin::Workload),
        setting("load.acks", "all", Origin::Default),
        setting("load.compression", "none", Origin::Default),
        setting("load.idempotence", "true", Origin::Default),
        setting("load.seed", "7", Origin::Flag),
        setting("bench.data", "perf/data", Origin::Default),
        setting("broker.cores", "0", Origin::Derived),
        setting("listeners", "PLAINTEXT://127.0.0.1:38041", Origin::Derived),
        setting("flush.messages", "1", Origin::Default),
        setting("log.segment.bytes", "1073741824", Origin::Default),
        setting("message.max.bytes", "1048588", Origin::Default),
        setting("memory.pool_bytes", "67108864", Origin::Environment),
    ]
}

fn machine() -> MachineFingerprint {
    MachineFingerprint {
        hardware_id: "7f3c0a1b".to_string(),
        cpu_model: "Intel(R) Xeon(R) Processor".to_string(),
        cores: 2,
        memory_bytes: 25_276_502_016,
        kernel: "6.18.44 x86_64".to_string(),
        os: "Debian GNU/Linux 13 (trixie)".to_string(),
        filesystem: "ext4".to_string(),
        device: "/dev/vda".to_string(),
        device_model: String::new(),
        scheduler: "none".to_string(),
        write_cache: "write back".to_string(),
        logical_block_bytes: 512,
        mount_point: "/".to_string(),
        mount_options: "rw,relatime,discard".to_string(),
        clocksource: "tsc".to_string(),
        memlock_bytes: Some(8 << 20),
        governor: String::new(),
        kernel_command_line: "console=ttyS0 root=/dev/vda rw".to_string(),
    }
}
