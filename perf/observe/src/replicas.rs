//! Polls the ISR and the high watermarks of a run's partitions. It uses only Metadata and ListOffsets, so it works
//! with any Kafka-compatible broker and needs no more permissions than the load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use client::Client;
use client::connection_config::ConnectionConfig;
use client::metadata::{BrokerInfo, ClusterMetadata, PartitionInfo, TopicInfo, request_metadata};
use load::clock;
use load::plan::{Acks, Plan};
use report::RunReport;
use report::broker::replicas::{ReplicaHealth, ReplicaPoint};
use report::run::data::Interval;
use wire::list_offsets;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the size of a long run's report.
const READINGS_MAX: u64 = 1_000;
/// Limits the load that polling adds to the brokers.
const PARTITIONS_PER_S: u64 = 2_000;

struct Reading {
    unix_ms: f64,
    partitions: u64,
    under_replicated: u64,
    /// The partitions that are under-replicated although the missing replica's broker is running.
    lagging: u64,
    high_watermark_sum: Option<i64>,
    /// The time until the next reading is due.
    period_s: u64,
}

/// Collects readings from a background thread, which is never joined because a broker may not respond.
pub(crate) struct ReplicaMonitor {
    /// Dropping the sender stops the thread.
    running: Option<Sender<()>>,
    /// Delivers `None` if the topics have no followers.
    received: Receiver<Option<Reading>>,
    readings: Vec<Reading>,
    may_have_followers: bool,
    /// The end of the last fault or repair, if the benchmark takes brokers down.
    pub(crate) last_fault_s: Option<f64>,
}

impl ReplicaMonitor {
    /// Starts polling. The topics must exist.
    pub(crate) fn start(plan: &Plan) -> Option<Self> {
        let poller = Poller {
            addresses: plan.brokers.clone(),
            access: plan.access.clone(),
            topics: plan.topic_names(),
            reads_high_watermarks: !matches!(plan.acks, Acks::All),
            clients: BTreeMap::new(),
        };
        let ((running, stopped), (sender, received)) = (channel(), channel());
        let period_s = plan.duration.as_secs().div_ceil(READINGS_MAX).max(1);
        let thread = std::thread::Builder::new().name("replicas".to_string());
        thread.spawn(move || poller.run(period_s, &sender, &stopped)).ok()?;
        Some(Self {
            running: Some(running),
            received,
            readings: Vec::new(),
            may_have_followers: plan.replication != 1,
            last_fault_s: None,
        })
    }

    pub(crate) fn stop(&mut self) {
        self.running = None;
    }

    /// Adds the readings so far to a report whose load results are complete.
    pub(crate) fn annotate(&mut self, report: &mut RunReport, intervals: &[Interval]) {
        for reading in self.received.try_iter() {
            self.may_have_followers = reading.is_some();
            self.readings.extend(reading);
        }
        let Some(last) = self.readings.last() else { return };
        let mut first_lag = None;
        let mut points = Vec::new();
        let mut after_faults = Vec::new();
        let mut has_refilled = false;
        for reading in &self.readings {
            let at_s = (reading.unix_ms - report.started_unix_ms as f64).max(0.0) / 1e3;
            if at_s > report.throughput.wall_s {
                break;
            }
            let lag = reading.high_watermark_sum.map(|sum| acknowledged(intervals, at_s).saturating_sub(sum));
            let lag_change_records = lag.map(|lag| lag.saturating_sub(*first_lag.get_or_insert(lag)));
            let point = ReplicaPoint { at_s, under_replicated: reading.under_replicated, lag_change_records };
            points.push(point);
            if self.last_fault_s.is_some_and(|fault_s| at_s >= fault_s) {
                // A repaired broker is outside the ISRs at any load, until it has caught up for the first time.
                if !has_refilled && reading.under_replicated == 0 {
                    has_refilled = true;
                    after_faults.clear();
                }
                after_faults.push(ReplicaPoint { under_replicated: reading.lagging, ..point });
            }
        }
        let rate = report.throughput.records_per_s;
        report.replicas = (!points.is_empty()).then(|| ReplicaHealth::of(last.partitions, points, rate));

        // A replica that the benchmark took down has not fallen behind.
        if let Some(health) = report.replicas.as_mut().filter(|_| self.last_fault_s.is_some()) {
            health.fell_behind = ReplicaHealth::of(last.partitions, after_faults, rate).fell_behind;
        }
    }

    /// Returns a note if the annotated final report lacks the readings to tell whether the followers kept up.
    pub(crate) fn note(&self, report: &RunReport) -> Option<String> {
        let points = report.replicas.as_ref().map_or(&[][..], |health| &health.points);
        // One failed poll is tolerated.
        let period_s = self.readings.last().map_or(1, |reading| reading.period_s);
        let gap_s_max = 2.0 * (period_s + REQUEST_TIMEOUT.as_secs()) as f64;
        let gap = |name: &str, last: Option<&ReplicaPoint>| match last {
            None => Some(format!("the {name} could not be read")),
            Some(last) => (report.throughput.wall_s - last.at_s > gap_s_max)
                .then(|| format!("the {name} could not be read after {:.0} s", last.at_s)),
        };
        let lag = gap("high watermarks", points.iter().rfind(|point| point.lag_change_records.is_some()));
        let gap = gap("ISR", points.last()).or(lag.filter(|_| !matches!(report.load.acks, Acks::All)))?;
        self.may_have_followers.then(|| format!("{gap}, so followers may have fallen behind unnoticed"))
    }
}

/// The records acknowledged in the first `at_s` seconds, interpolated within an interval.
fn acknowledged(intervals: &[Interval], at_s: f64) -> i64 {
    let records = intervals.iter().filter(|interval| !interval.length.is_zero()).map(|interval| {
        let share = (at_s - interval.start.as_secs_f64()) / interval.length.as_secs_f64();
        interval.counts.records_in as f64 * share.clamp(0.0, 1.0)
    });
    records.sum::<f64>() as i64
}

struct Poller {
    /// The brokers to request metadata from. The first is used until it fails.
    addresses: Vec<String>,
    access: ConnectionConfig,
    topics: Vec<String>,
    reads_high_watermarks: bool,
    clients: BTreeMap<String, Client>,
}

impl Poller {
    fn run(mut self, mut period_s: u64, readings: &Sender<Option<Reading>>, stopped: &Receiver<()>) {
        loop {
            let began = Instant::now();
            if let Some(cluster) = self.metadata() {
                let partitions = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
                if partitions().all(|partition| partition.replicas.len() < 2) {
                    let _ = readings.send(None);
                    return;
                }
                period_s = period_s.max(partitions().count() as u64 / PARTITIONS_PER_S);
                let is_lagging = |p: &&PartitionInfo| {
                    p.replicas.iter().any(|id| cluster.brokers.contains_key(id) && !p.isr.contains(id))
                };
                let reading = Reading {
                    unix_ms: clock::wall_ms() as f64,
                    partitions: partitions().count() as u64,
                    under_replicated: partitions().filter(|p| p.isr.len() < p.replicas.len()).count() as u64,
                    lagging: partitions().filter(is_lagging).count() as u64,
                    high_watermark_sum: self.high_watermark_sum(&cluster),
                    period_s,
                };
                let _ = readings.send(Some(reading));
            }
            let pause = Duration::from_secs(period_s).saturating_sub(began.elapsed());
            if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Takes the connection to a broker. The caller returns it to `clients` only after a successful request.
    fn take_client(&mut self, address: &str) -> Option<Client> {
        self.clients.remove(address).or_else(|| {
            let mut client = Client::connect(address, &self.access).ok()?;
            client.set_patience(REQUEST_TIMEOUT).ok()?;
            Some(client)
        })
    }

    fn metadata(&mut self) -> Option<ClusterMetadata> {
        let address = self.addresses.first()?.clone();
        let response = self.take_client(&address).and_then(|mut client| {
            let cluster = ClusterMetadata::from(request_metadata(&mut client, Some(&self.topics)).ok()?);
            self.clients.insert(address, client);
            Some(cluster)
        });
        let Some(cluster) =
            response.filter(|cluster| cluster.topics.iter().all(|topic| !topic.partitions.is_empty()))
        else {
            self.addresses.rotate_left(1);
            return None;
        };
        for address in cluster.brokers.values().map(BrokerInfo::address) {
            if !self.addresses.contains(&address) {
                self.addresses.push(address);
            }
        }
        Some(cluster)
    }

    fn high_watermark_sum(&mut self, cluster: &ClusterMetadata) -> Option<i64> {
        if !self.reads_high_watermarks {
            return None;
        }
        let partitions = cluster.topics.iter().flat_map(|topic| &topic.partitions);
        let leaders: BTreeSet<i32> = partitions.map(|partition| partition.leader).collect();
        let mut sum = 0_i64;
        for leader in leaders {
            let address = cluster.brokers.get(&leader)?.address();
            let topics = cluster.topics.iter().filter_map(|topic| led_by(topic, leader)).collect();
            let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
            let mut client = self.take_client(&address)?;
            let response: list_offsets::Response<'_> = client.call(&request).ok()?;
            for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                if partition.error_code.is_err() {
                    return None;
                }
                sum = sum.saturating_add(partition.offset);
            }
            self.clients.insert(address, client);
        }
        Some(sum)
    }
}

/// Requests the high watermarks of the partitions of `topic` that `leader` leads, if there are any.
fn led_by(topic: &TopicInfo, leader: i32) -> Option<list_offsets::Topic<'_>> {
    let led = topic.partitions.iter().filter(|partition| partition.leader == leader);
    let partitions: Vec<_> = led
        .map(|partition| list_offsets::Partition {
            partition_index: partition.index,
            timestamp: list_offsets::LATEST,
            ..Default::default()
        })
        .collect();
    (!partitions.is_empty()).then_some(list_offsets::Topic { name: &topic.name, partitions })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The note of a 30 s run, given the second of each reading.
    fn note(acks: Acks, seconds: &[Option<u64>]) -> Option<String> {
        let mut report = report::sample::run(7).document;
        (report.replicas, report.throughput.wall_s, report.load.acks) = (None, 30.0, acks);
        let reading = |second: u64| Reading {
            unix_ms: (report.started_unix_ms + second * 1_000) as f64,
            partitions: 1,
            under_replicated: 0,
            lagging: 0,
            high_watermark_sum: None,
            period_s: 1,
        };
        let (sender, received) = channel();
        seconds.iter().for_each(|second| sender.send(second.map(reading)).unwrap());
        let mut monitor = ReplicaMonitor {
            running: None,
            received,
            readings: Vec::new(),
            may_have_followers: true,
            last_fault_s: None,
        };
        monitor.annotate(&mut report, &[]);
        monitor.note(&report)
    }

    #[test]
    fn in_a_failure_test_only_a_running_broker_can_fall_behind() {
        // Each character is a second: `d` has a broker down, `l` has one lagging, and `.` has full ISRs.
        for (last_fault_s, seconds, fell_behind) in [
            (None, "d", true),
            (Some(0.0), "d", false),
            (Some(0.0), "l", true),
            (Some(0.0), "dllll.", false),
            (Some(0.0), "dl...l", true),
        ] {
            let mut report = report::sample::run(7).document;
            let reading = |(second, symbol): (u64, char)| Reading {
                unix_ms: (report.started_unix_ms + second * 1_000) as f64,
                partitions: 1,
                under_replicated: u64::from(symbol != '.'),
                lagging: u64::from(symbol == 'l'),
                high_watermark_sum: None,
                period_s: 1,
            };

            let readings = (0..).zip(seconds.chars()).map(reading).collect();
            let received = channel().1;
            ReplicaMonitor { running: None, received, readings, may_have_followers: true, last_fault_s }
                .annotate(&mut report, &[]);
            assert_eq!(report.lagging_replicas().is_some(), fell_behind, "{last_fault_s:?} {seconds}");
        }
    }

    #[test]
    fn missing_readings_are_noted_unless_the_topics_have_no_followers() {
        assert!(note(Acks::All, &[]).unwrap().starts_with("the ISR could not be read, "));
        assert!(note(Acks::All, &[Some(4)]).unwrap().starts_with("the ISR could not be read after 4 s"));
        assert!(note(Acks::Leader, &[Some(29)]).unwrap().starts_with("the high watermarks"));
        assert_eq!(note(Acks::All, &[Some(29)]), None);
        assert_eq!(note(Acks::All, &[None]), None);
    }
}
