//! A synthetic run of two workers against a remote cluster.

use std::time::Duration;

use load::group::ShareStats;

use super::hosts;
use crate::broker::attribution::{AttributedInterval, Attribution, LatencyCause, LatencyPeak};
use crate::broker::container::BrokerContainer;
use crate::broker::observed::ObservedBroker;
use crate::broker::remote::RemoteCluster;
use crate::broker::topic::TopicDurability;
use crate::latency::figures::{Produce, Rates};
use crate::run::data::Interval;
use crate::traffic::events::{EventKind, TimelineEvent};
use crate::traffic::faults::{FaultCommand, FaultEffect, FaultPeriod, Faults, NormalRange};
use crate::traffic::generator::{GeneratorFacts, GeneratorThread, WorkerFacts};
use crate::traffic::groups::{ConsumerGroups, GroupRow, TopicProduce, TopicRow};
use crate::traffic::tail::{BrokerLoad, ConsumerLag, SlowPartition};
use crate::{Run, sample};

/// Adds a fast group `payments`, a slow group `analytics` and the topic `orders` that both read.
pub fn with_named_rows(mut run: Run) -> Run {
    let report = &mut run.document;
    let payments = GroupRow {
        name: "payments".to_string(),
        protocol: "consumer".to_string(),
        members: 2,
        topics: vec!["orders".to_string()],
        in_totals: true,
        throughput_read: report.throughput,
        end_to_end_us: report.end_to_end_us,
        calculated_samples: 0,
        lag: Some(ConsumerLag::of(40, 1, &run.intervals)),
        rebalance_s: 0.0,
        rebalance_pauses: 0,
        restarts: 0,
        lost: Some(0),
        redelivered: 0,
    };
    let analytics = GroupRow {
        name: "analytics".to_string(),
        in_totals: false,
        end_to_end_us: Some(sample::spread(4_000_000.0, 20_000)),
        calculated_samples: 15_000,
        lag: Some(ConsumerLag::of(90_000, 1, &run.intervals)),
        rebalance_s: 2.5,
        rebalance_pauses: 2,
        restarts: 1,
        ..payments.clone()
    };

    report.per_topic = vec![TopicRow {
        name: "orders".to_string(),
        partitions: 6,
        throughput: report.throughput,
        produce: TopicProduce { response_us: report.produce.response_us },
        end_to_end_us: analytics.end_to_end_us,
        lag: analytics.lag.clone(),
        rebalance_s: Some(analytics.rebalance_s),
    }];
    report.per_group = vec![analytics, payments];
    run
}

/// [`sample::run`] with workers, both kinds of groups and three remote brokers.
pub fn run(seed: u64) -> Run {
    let mut run = sample::run(seed);
    let report = &mut run.document;
    let worker = |index| WorkerFacts {
        index,
        host: format!("client{index}"),
        lost: false,
        machine: Some(report.machine.clone()),
        records_per_s: 10_000.0,
        clock_offset_us: Some(-310.0),
    };
    let thread = |worker| GeneratorThread { worker, cpu: Some(1), busy_share: 0.25, cpu_seconds: 9.5 };
    report.generator = GeneratorFacts {
        threads: (0..2).map(thread).collect(),
        bottleneck: false,
        workers: (0..2).map(worker).collect(),
        clock_error_us: Some(120.0),
    };
    report.load.topics = 20;
    report.hosts = hosts::hosts(run.intervals.len(), report.throughput.mb_per_s);
    report.faults = Some(faults(&run.intervals));
    report.fetch_sessions =
        Some(load::FetchSessionCounts { incremental_fetches: 9_000, full_fetches: 2, resets: 2 });
    report.consumer_groups = Some(ConsumerGroups {
        protocol: "classic".to_string(),
        commits: 1_200,
        commit_us: Some(sample::spread(450.0, 1_200)),
        join_us: Some(sample::spread(30_000.0, 4)),
        rebalance_pauses: 2,
        rebalance_pause_us: Some(sample::spread(12_000.0, 2)),
        lag_records: Some(sample::spread(10.0, 200_000)),
        ..ConsumerGroups::default()
    });
    report.share_groups = Some(ShareStats {
        delivered: 1_010,
        redelivered: 10,
        released: 10,
        accepted: 1_000,
        unconfirmed: 0,
        delivery_count_max: 2,
    });
    let container = |broker| BrokerContainer {
        broker,
        cpu_limit: Some(2.0),
        memory_limit_bytes: Some(4 << 30),
        periods: 300,
        throttled_periods: 2,
        throttled_s: 0.004,
    };
    report.broker.containers = (1..=3).map(container).collect();
    let attributed = |start_s, us, cause, broker, evidence: &str| AttributedInterval {
        peak: LatencyPeak { start_s, length_s: 1.0, response_max_us: us, service_max_us: us },
        cause,
        broker,
        evidence: evidence.to_string(),
    };
    let disk = "requests on broker 2 took up to 41.0 ms, with up to 38.9 ms in journal writes and flushes";
    let network =
        "no request spent more than 1.92 ms in a broker; check the network and CPU contention on the hosts";
    let intervals = vec![
        attributed(11.0, 41_500.0, LatencyCause::Disk, Some(2), disk),
        attributed(20.0, 6_200.0, LatencyCause::Unexplained, None, network),
    ];
    report.attribution = Some(Attribution { intervals });
    let broker = |id| ObservedBroker {
        id,
        address: format!("broker{id}:9092"),
        admin: Some(format!("broker{id}:9644")),
        version: Some("ringlog 0.1.0 (a1b2c3d)".to_string()),
        machine: Some(report.machine.clone()),
        round_trip_us: Some(110.0),
        rss_bytes: report.broker.rss_bytes_max,
        disk: report.disk.clone(),
        ..report.brokers[0].clone()
    };
    report.brokers = (1..=3).map(broker).collect();
    report.topic = TopicDurability {
        replication_factor: Some(3),
        min_insync_replicas: Some(2),
        flush_messages: Some(1),
        flush_ms: Some(i64::MAX),
        write_caching: None,
    };
    report.remote = Some(RemoteCluster {
        cluster_id: Some("q1Sh-9_ISia_zwGINzRvyQ".to_string()),
        topic: report.topic,
        brokers: report.brokers.clone(),
        notes: Vec::new(),
    });
    add_tail(&mut run);
    run
}

/// Adds per-broker results in which broker 2 is slow, and its partitions change leader during the run's stall.
fn add_tail(Run { document: report, intervals, .. }: &mut Run) {
    let rates = Rates::of(200_000, 200_000 << 10, Duration::from_secs(30));
    let broker = |id| {
        let latency = Some(sample::spread(if id == 2 { 620.0 } else { 340.0 }, rates.records));
        BrokerLoad {
            id,
            address: format!("broker{id}:9092"),
            throughput: rates,
            throughput_read: Some(rates),
            produce: Produce { response_us: latency, service_us: latency },
            fetch_us: latency,
        }
    };
    let partition = |partition| SlowPartition {
        topic: "load-7".to_string(),
        partition,
        broker: 2,
        samples: 1_875,
        mean_us: 800.0 - 10.0 * partition as f64,
        max_us: 12_400.0,
    };
    let event = |kind, start_s, length_s, label: &str| TimelineEvent {
        kind,
        start_s,
        length_s,
        label: label.to_string(),
    };
    report.per_broker = (1..=3).map(broker).collect();
    report.slowest_partitions = [1, 4, 7].map(partition).into();
    report.consumer_lag = Some(ConsumerLag::of(40, 1, intervals));
    report.events.extend([
        event(EventKind::LeaderChange, 11.1, 0.8, "2 partitions moved from broker 2 to brokers 1, 3"),
        event(EventKind::Rebalance, 11.6, 0.012, "2 new member assignments"),
    ]);
}

fn faults(intervals: &[Interval]) -> Faults {
    let period = |intervals: &[Interval]| {
        let mut merged = intervals[0].clone();
        intervals[1..].iter().for_each(|interval| merged.merge(interval));
        Some(FaultPeriod::from(&merged))
    };
    let recovery_s = Some(1.9);
    Faults {
        before: period(&intervals[..5]),
        normal: Some(NormalRange {
            response_p99_us: 12_000.0,
            end_to_end_p99_us: 12_500.0,
            records_per_s: 16_000.0,
            records_read_per_s: 16_000.0,
        }),
        recovery_s,
        pause_ms: Some(812.4),
        degraded: period(&intervals[5..9]),
        isr_recovery_s: Some(3.6),
        timeouts: vec!["broker.session.timeout.ms=500".to_string()],
        commands: vec![FaultCommand {
            command: "ssh broker2 sudo systemctl restart ringlog".to_string(),
            action: None,
            broker: None,
            at_s: 5.0,
            started_s: Some(5.1),
            took_s: Some(1.2),
            exit_code: Some(0),
            effect: FaultEffect {
                during: period(&intervals[5..7]),
                after: period(&intervals[7..]),
                recovery_s,
                onset_s: Some(0.0),
                disturbed_s: recovery_s,
                unattributed_s: Some(0.0),
            },
        }],
    }
}
