//! Names the part that limited a run. Each answer needs a measurement of that part: none is found by elimination.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::attribution::CLIENT_QUOTA;
use super::curve::ConsumerProgress;
use super::data::DurabilityMode;
use super::json::{Produce, RunReport};
use super::remote::RemoteBroker;
use super::saturation::{BUSY_SHARE, QUEUE_US_MIN};
use super::stages::{BrokerStages, COMMIT_STAGES, NodeCores};
use super::{units, validity};

/// A part limits the producers only if it accounts for this share of a request's time.
const EXPLAINED_SHARE: f64 = 0.5;

/// Shorter times between a client and a broker can be scheduling delays on either host.
const TRANSIT_US_MIN: f64 = 5_000.0;

/// The part of the system that limited a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitingPart {
    /// A broker's core, CPU quota or host.
    BrokerCpu,
    /// A broker's disk.
    Disk,
    /// The link between the producers and a broker.
    Network,
    /// The requests that the producers may have in flight.
    ClientWindow,
    /// The load generator.
    Generator,
    /// The consumers read less than was produced.
    Consumers,
    /// The run reached its planned rate without a queue.
    Nothing,
    /// No measurement shows the limit.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for LimitingPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::BrokerCpu => "broker CPU",
            Self::Disk => "disk",
            Self::Network => "network",
            Self::ClientWindow => "client window",
            Self::Generator => "generator",
            Self::Consumers => "consumers",
            Self::Nothing => "nothing",
            Self::Unknown => "unknown",
        })
    }
}

/// What limited a run. It is displayed as `limited by PART: EVIDENCE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedBy {
    /// The limiting part.
    pub part: LimitingPart,
    /// The measurements that show the limit, as plain text.
    pub evidence: String,
}

impl fmt::Display for LimitedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "limited by {}: {}", self.part, self.evidence)
    }
}

impl RunReport {
    /// Finds the limit from the report's measurements, so it also works for reports that did not store it.
    pub fn limited_by(&self) -> LimitedBy {
        use LimitingPart::{BrokerCpu, ClientWindow, Consumers, Disk, Generator, Network, Nothing, Unknown};

        let queue = self.producer_queue();
        let is_closed_loop = self.load.arrivals.records_per_s().is_none();
        let producers_waited = queue.is_some() || is_closed_loop;
        let slowest = SlowestLeader::of(self);
        let waited_for = slowest.as_ref().filter(|_| producers_waited);

        // A lack of CPU comes first, because it lengthens every other time that is measured.
        let findings = [
            (Generator, self.generator_limit()),
            (BrokerCpu, self.cpu_limit()),
            // Other programs on the host do not explain a disk that is exhausted.
            (Disk, self.busy_host().and(self.disk_limit(slowest.as_ref(), false))),
            (BrokerCpu, self.busy_host()),
            (ClientWindow, waited_for.and_then(|leader| leader.window_limit(self))),
            (Disk, self.disk_limit(slowest.as_ref(), producers_waited)),
            (Network, waited_for.and_then(|leader| leader.network_limit(self))),
            (Consumers, self.consumer_limit()),
            // On a busy host, the threads of a lightly loaded broker also wait for a CPU.
            (BrokerCpu, self.contended_cpus().filter(|_| producers_waited || self.late_sends().is_some())),
            // Late sends are the weakest evidence, because any busy host causes them.
            (Unknown, self.failover_with_late_sends()),
            (Generator, self.late_sends()),
            (Unknown, queue.or_else(|| self.shortfall_from_kill()).or_else(|| self.deferred_work())),
        ];
        let found = findings.into_iter().find_map(|(part, evidence)| Some((part, evidence?)));
        let (part, evidence) = found.unwrap_or_else(|| {
            if !is_closed_loop && self.throughput.records > 0 && self.validity.kept_up() {
                (Nothing, "the planned rate was reached".to_string())
            } else {
                (Unknown, "no measured part was at its limit".to_string())
            }
        });
        LimitedBy { part, evidence }
    }

    fn generator_limit(&self) -> Option<String> {
        let warning = self.generator.bottleneck_warning()?;
        let busy = units::percent(self.generator.busy_share_max());

        // A thread also counts as busy while it is preempted, and more threads do not help then.
        let saturated = self.generator.threads.iter().filter(|thread| thread.busy_share >= BUSY_SHARE);
        let cpu_share = saturated.map(|thread| thread.cpu_seconds / self.throughput.wall_s).reduce(f64::max);
        Some(match cpu_share.filter(|share| *share < EXPLAINED_SHARE) {
            Some(share) => format!(
                "a thread was {busy} busy but got only {} of a CPU, so {warning}; stop other programs on its \
                 host, or use one with free CPUs",
                units::percent(share)
            ),
            None => format!("a thread was {busy} busy, so {warning}; raise --threads or add --hosts"),
        })
    }

    /// Describes late sends that may explain a missed rate.
    fn late_sends(&self) -> Option<String> {
        let missed_rate = !self.validity.kept_up() && self.validity.achieved_share < 1.0;
        (missed_rate && validity::generator_was_late(self))
            .then(|| format!("{} of sends were late", units::percent(self.validity.late_share)))
    }

    /// Either can explain a missed rate, so the generator is not blamed.
    fn failover_with_late_sends(&self) -> Option<String> {
        let failover = self.failover.as_ref().filter(|failover| failover.partitions > 0)?;
        Some(format!("a failover took {}, and {}", time(failover.pause_ms * 1e3), self.late_sends()?))
    }

    fn consumer_limit(&self) -> Option<String> {
        let consumers = ConsumerProgress::of(self).filter(|consumers| !consumers.kept_up)?;
        let [read, produced] = [consumers.records_per_s, self.throughput.records_per_s].map(units::count);
        Some(format!("their lag grew while they read {read} of {produced} records/s"))
    }

    fn disk_limit(&self, slowest: Option<&SlowestLeader<'_>>, producers_waited: bool) -> Option<String> {
        let busy = self.busy_disk();
        let shortage =
            self.broker.iops_shortage.map(|disk| format!("the disk's limit is {} IOPS", disk.limit));
        let is_flushed = matches!(self.durability.mode, DurabilityMode::Flushed { .. });
        let timed = slowest.filter(|_| is_flushed).and_then(|leader| Some((leader, leader.disk_us()?)));
        let Some((leader, disk_us)) = timed else {
            return busy.filter(|_| producers_waited || self.backlog_growth().is_some());
        };

        // Group commit keeps even a fast disk busy, and it reaches the rate on an exhausted disk with larger commits.
        // Only the wait tells the two apart.
        let device = busy.or(shortage);
        let is_exhausted = device.is_some() && (disk_us >= QUEUE_US_MIN || self.backlog_growth().is_some());

        // A commit also waits for the broker's CPU, so a busy broker's short commits say nothing about its disk.
        let may_be_cpu = device.is_none()
            && disk_us < QUEUE_US_MIN
            && !self.busy_polls()
            && self.broker.runnable_share.is_some_and(|share| share >= EXPLAINED_SHARE);
        let is_slow = producers_waited && disk_us >= EXPLAINED_SHARE * leader.service_us && !may_be_cpu;

        (is_exhausted || is_slow).then(|| {
            let device = device.map(|device| format!("; {device}")).unwrap_or_default();
            format!("{}, with {} waiting for journal commits{device}", leader.requests(), time(disk_us))
        })
    }

    fn busy_disk(&self) -> Option<String> {
        let remote = self
            .remote_brokers()
            .filter_map(|broker| Some((format!("the disk of broker {}", broker.id), broker.disk.as_ref()?)));
        let local = self.disk.iter().map(|disk| (format!("disk {}", disk.device), disk));
        let devices = local.chain(remote).map(|(name, disk)| {
            let requests = disk.total.reads.saturating_add(disk.total.writes);
            (disk.total.busy_share, name, super::disk::per_s(requests, disk.window_s))
        });
        let hosts = self.broker_hosts().filter_map(|host| {
            Some((host.mean.disk_busy_share?, format!("the disk of {}", host.host), host.mean.disk_iops?))
        });

        let (share, name, iops) = devices.chain(hosts).max_by(|a, b| a.0.total_cmp(&b.0))?;
        (share >= BUSY_SHARE).then(|| format!("{name} was {} busy at {iops:.0} IOPS", units::percent(share)))
    }
}

/// The Produce requests to the broker with the highest mean response time.
struct SlowestLeader<'a> {
    name: String,
    /// The mean time from sending a request to its response.
    service_us: f64,
    /// The mean number of requests in flight in an open loop, by Little's law.
    in_flight: f64,
    remote: Option<&'a RemoteBroker>,
    stages: Option<&'a BrokerStages>,
    /// Set for a broker of a local cluster, which has no `stages`.
    node: Option<&'a NodeCores>,
}

impl<'a> SlowestLeader<'a> {
    fn of(report: &'a RunReport) -> Option<Self> {
        let mean = |produce: &Produce| produce.response_us.map_or(0.0, |us| us.mean);
        let load = report.per_broker.iter().max_by(|a, b| mean(&a.produce).total_cmp(&mean(&b.produce)))?;
        let (response, service) = (load.produce.response_us?, load.produce.service_us?);
        let requests_per_s = load.throughput.records_per_s * service.count as f64 / response.count as f64;

        let remote = report.remote_brokers().find(|broker| broker.id == load.id);
        let local = report.broker.stages.as_ref().filter(|_| report.per_broker.len() == 1);
        Some(Self {
            name: format!("broker {}", load.id),
            service_us: service.mean,
            in_flight: requests_per_s * service.mean / 1e6,
            remote,
            stages: remote.and_then(|broker| broker.stages.as_ref()).or(local),
            node: report.broker.nodes.iter().find(|node| node.id == load.id),
        })
    }

    fn requests(&self) -> String {
        format!("requests to {} took {}", self.name, time(self.service_us))
    }

    fn stage_us(&self, stage: &str) -> Option<f64> {
        Some(self.stages?.produce(stage)?.mean)
    }

    fn disk_us(&self) -> Option<f64> {
        let Some(total_us) = self.stage_us("total") else { return self.node?.commit_wait_us };
        let sum: f64 = COMMIT_STAGES.into_iter().filter_map(|stage| self.stage_us(stage)).sum();
        Some(sum.min(total_us))
    }

    fn idle_round_trip_us(&self, report: &RunReport) -> f64 {
        report.load.rtt_ms * 1e3 + self.remote.and_then(|broker| broker.round_trip_us).unwrap_or(0.0)
    }

    /// The window is full behind any limit. It is the limit itself only if requests are about as fast as without load.
    fn window_limit(&self, report: &RunReport) -> Option<String> {
        let depth: u32 = report.setting("load.depth")?.parse().ok()?;
        // With few partitions, a producer may write to only one broker.
        let connections = (f64::from(report.load.producers) / report.per_broker.len() as f64).ceil();
        let is_full = report.load.arrivals.records_per_s().is_none()
            || self.in_flight >= EXPLAINED_SHARE * f64::from(depth) * connections;

        let idle_us = self.idle_round_trip_us(report);
        let link_us = idle_us.min(self.service_us - self.stage_us("total").unwrap_or(0.0));
        (is_full && link_us >= EXPLAINED_SHARE * self.service_us).then(|| {
            format!(
                "{} with {depth} allowed in flight per connection, and an idle round trip takes {}; raise \
                 --producers, --batch-size or --depth",
                self.requests(),
                time(idle_us)
            )
        })
    }

    /// Detects a queue on the link: the time between the client's and the broker's timestamps grew under load.
    fn network_limit(&self, report: &RunReport) -> Option<String> {
        let broker = self.remote.filter(|broker| broker.round_trip_us.is_some())?;
        // Requests also wait in the socket of a broker that is busy, paused or enforcing a quota.
        let peak = report.attribution.as_ref()?.intervals.first()?;
        let read_promptly = (broker.busy_polls || broker.busiest_core()? < EXPLAINED_SHARE)
            && peak.broker.is_none()
            && !peak.evidence.contains(CLIENT_QUOTA);

        let (transit_us, idle_us) =
            (self.service_us - self.stage_us("total")?, self.idle_round_trip_us(report));
        let has_queue = transit_us - idle_us >= TRANSIT_US_MIN.max(EXPLAINED_SHARE * self.service_us);
        (read_promptly && has_queue).then(|| {
            format!(
                "{}, with {} in transit; an idle round trip takes {}",
                self.requests(),
                time(transit_us),
                time(idle_us)
            )
        })
    }
}

fn time(us: f64) -> String {
    units::with_unit(us, "us")
}

#[cfg(test)]
mod tests {
    use super::LimitingPart::{
        BrokerCpu, ClientWindow, Consumers, Disk, Generator, Network, Nothing, Unknown,
    };
    use super::*;
    use crate::report::data::{Acks, Origin, Setting};
    use crate::report::sample_distributed;
    use crate::report::sample_sweep::SampleSystem;

    /// A run in which requests to broker 2 take 100 ms, and nothing shows why.
    fn slow_run(achieved_share: f64) -> RunReport {
        let mut report = sample_distributed::run(7).document;
        (report.validity.achieved_share, report.validity.explained_by_in_flight) = (achieved_share, false);
        (report.throughput_read, report.replicas, report.broker.backlog) = (None, None, None);
        report.durability = DurabilityMode::Flushed { acks: Acks::All }.into();
        report.settings =
            vec![Setting { name: "load.depth".into(), value: "5".into(), origin: Origin::Flag }];
        report.per_broker[1].produce.service_us.as_mut().unwrap().mean = 1e5;
        report.attribution.as_mut().unwrap().intervals[0].broker = None;
        broker(&mut report).round_trip_us = None;
        report
    }

    fn broker(report: &mut RunReport) -> &mut RemoteBroker {
        &mut report.remote.as_mut().unwrap().brokers[1]
    }

    fn slow_writes(report: &mut RunReport) {
        let stages = broker(report).stages.as_mut().unwrap().time_us.iter_mut();
        for stage in stages.filter(|time| time.stage == "journal" || time.stage == "total") {
            (stage.figures.mean, stage.figures.p99) = (9e4, Some(9e4));
        }
    }

    #[test]
    fn a_part_is_named_only_with_its_own_evidence() {
        type Change = fn(&mut RunReport);
        let busy_disk: Change = |report| report.hosts[1].mean.disk_busy_share = Some(1.0);
        let long_link: Change = |report| broker(report).round_trip_us = Some(9e4);
        let short_link: Change = |report| broker(report).round_trip_us = Some(200.0);
        let kafka: Change = |report| broker(report).stages = None;
        let quota: Change =
            |report| report.attribution.as_mut().unwrap().intervals[0].evidence = CLIENT_QUOTA.into();
        let check = |share: f64, changes: &[Change], part: LimitingPart, evidence: &str| {
            let mut report = slow_run(share);
            changes.iter().for_each(|change| change(&mut report));
            let found = report.limited_by();
            assert!(found.part == part && found.evidence.contains(evidence), "expected {part}, but {found}");
            assert!(!matches!(part, ClientWindow | Network | Generator) || report.saturation().is_none());
        };

        check(0.5, &[], Unknown, "only 50");
        check(0.5, &[|report| report.generator.bottleneck = true], Generator, "--threads");
        check(0.5, &[|report| report.validity.failed_share = 0.5], Unknown, "no measured part");
        check(0.5, &[|report| report.broker.containers[2].throttled_periods = 299], BrokerCpu, "broker 3");
        let busy_core: Change = |report| broker(report).stages.as_mut().unwrap().cores[0].busy_share = 1.0;
        check(0.5, &[busy_core, short_link], BrokerCpu, "a core of broker 2");

        check(0.5, &[slow_writes, short_link], Disk, "broker 2");
        check(0.5, &[busy_disk, kafka], Disk, "IOPS");
        check(1.0, &[busy_disk, slow_writes], Disk, "IOPS");
        check(1.0, &[busy_disk, long_link], Nothing, "reached");

        let busy_host: Change = |report| report.hosts[1].mean.cpu_share = 1.0;
        check(1.0, &[busy_host, busy_disk, slow_writes], Disk, "IOPS");
        check(0.5, &[busy_host, slow_writes], BrokerCpu, "broker host");

        check(0.5, &[long_link, busy_disk, kafka], ClientWindow, "--producers");
        check(0.5, &[long_link, |report| report.per_broker[1].throughput.records_per_s = 1.0], Unknown, "");
        check(0.5, &[short_link, busy_disk], Network, "broker 2");
        check(0.5, &[short_link, kafka], Unknown, "");
        check(0.5, &[short_link, quota], Unknown, "");
    }

    #[test]
    fn the_commit_wait_of_a_local_cluster_shows_whether_the_disk_is_the_limit() {
        for (wait_us, part) in [(9e4, Disk), (1e3, Unknown)] {
            let mut report = slow_run(0.5);
            broker(&mut report).stages = None;
            report.broker.nodes = vec![NodeCores { id: 2, cores: Vec::new(), commit_wait_us: Some(wait_us) }];
            assert_eq!(report.limited_by().part, part);
        }
    }

    #[test]
    fn short_commits_of_a_busy_broker_are_blamed_only_on_a_busy_disk() {
        for (runnable, disk_busy, part) in
            [(0.2, 0.4, Disk), (0.85, 0.4, Unknown), (0.95, 0.4, BrokerCpu), (0.85, 1.0, Disk)]
        {
            let mut report = slow_run(0.5);
            broker(&mut report).stages = None;
            report.per_broker[1].produce.service_us.as_mut().unwrap().mean = 4e3;
            report.broker.nodes = vec![NodeCores { id: 2, cores: Vec::new(), commit_wait_us: Some(3e3) }];
            report.broker.runnable_share = Some(runnable);
            report.hosts[1].mean.disk_busy_share = Some(disk_busy);

            assert_eq!(report.limited_by().part, part, "{runnable}, {disk_busy}");
        }
    }

    #[test]
    fn consumers_that_fall_behind_are_the_stored_limit() {
        let run = SampleSystem { produce_max: 1e4, consume_max: 500.0, idle_us: 500.0 }.run(1_000.0);
        assert_eq!(run.document.limited_by.unwrap().part, Consumers);
    }

    #[test]
    fn a_generator_that_is_starved_of_cpu_does_not_need_more_threads() {
        for (cpu_share, advice) in [(0.02, "free CPUs"), (0.95, "raise --threads or add --hosts")] {
            let mut report = slow_run(0.5);
            report.generator.bottleneck = true;
            let thread = &mut report.generator.threads[0];
            (thread.busy_share, thread.cpu_seconds) = (0.997, cpu_share * report.throughput.wall_s);

            let found = report.limited_by();
            assert!(found.part == Generator && found.evidence.ends_with(advice), "{found}");
        }
    }

    #[test]
    fn late_sends_hide_neither_slow_consumers_nor_a_failover() {
        for (consume_max, has_failover, part) in
            [(580.0, false, Consumers), (1e4, true, Unknown), (1e4, false, Generator)]
        {
            let mut report =
                SampleSystem { produce_max: 1e4, consume_max, idle_us: 500.0 }.run(1_000.0).document;
            (report.validity.achieved_share, report.validity.late_share) = (0.988, 0.5);
            report.failover = report.failover.filter(|_| has_failover);
            assert_eq!(report.limited_by().part, part);
        }
    }

    #[test]
    fn late_sends_do_not_hide_a_broker_without_cpu_time() {
        for (runnable, part) in [(1.0, BrokerCpu), (0.3, Generator)] {
            let mut report = slow_run(0.9);
            (report.validity.late_share, report.validity.send_delay, report.failover) = (0.16, None, None);
            report.broker.runnable_share = Some(runnable);

            assert_eq!(report.limited_by().part, part);
        }
    }

    #[test]
    fn flush_latency_includes_a_synced_write() {
        let mut report = slow_run(1.0);
        slow_writes(&mut report);
        assert!(broker(&mut report).flush_p99_us().unwrap() > 9e4);
    }

    #[test]
    fn a_broker_that_is_always_runnable_is_limited_by_its_cpu_if_producers_wait() {
        for (achieved, runnable, polls, part) in [
            (0.5, 0.99, false, BrokerCpu),
            (0.5, 0.6, false, Unknown),
            (0.5, 0.99, true, Unknown),
            (1.0, 0.99, false, Nothing),
        ] {
            let mut report = slow_run(achieved);
            report.broker.runnable_share = Some(runnable);
            broker(&mut report).busy_polls = polls;

            assert_eq!(report.limited_by().part, part);
            assert_eq!(report.saturation().is_some(), part != Nothing);
        }
    }
}
