//! Names the part that limited a run. Each answer needs a measurement of that part: none is found by elimination.

use text::units;

use super::saturation::{BUSY_SHARE, QUEUE_US_MIN};
use super::slowest_leader::{EXPLAINED_SHARE, SlowestLeader, time};
use super::validity;
use crate::RunReport;
use crate::curve::ConsumerProgress;
use crate::run::limit::{LimitedBy, LimitingPart};

impl RunReport {
    /// Finds the limit from the report's measurements.
    pub fn limited_by(&self) -> LimitedBy {
        use LimitingPart::{
            BrokerCpu, ClientWindow, Consumers, Disk, Generator, Network, Nothing, Quota, Replication,
            Unknown,
        };

        let queue = self.producer_queue();
        let is_closed_loop = self.load.arrivals.records_per_s().is_none();
        let producers_waited = queue.is_some() || is_closed_loop;
        let slowest = SlowestLeader::of(self);
        let waited_for = slowest.as_ref().filter(|_| producers_waited);

        let findings = [
            // The brokers state this limit themselves, whereas all others are inferred.
            (Quota, self.quota_limit()),
            // A lack of CPU lengthens every other time that is measured.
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
            (Replication, waited_for.and_then(|leader| leader.replication_limit(self))),
            (ClientWindow, waited_for.and_then(|leader| leader.closed_loop_limit(self))),
            // Late sends are the weakest evidence, because any busy host causes them.
            (Unknown, self.failover_with_late_sends()),
            (Generator, self.late_sends()),
            // A broker that was stopped leaves the ISR at any rate.
            (
                Replication,
                self.lagging_replicas().filter(|_| self.failover.is_none() && !self.has_timed_faults()),
            ),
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
        let timed = slowest.and_then(|leader| Some((leader, leader.disk_us(self)?)));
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
        let is_cause_of_hold = leader.follower_us(self).is_none_or(|follower_us| follower_us <= disk_us);
        let is_slow = producers_waited && leader.explains_wait(disk_us, is_cause_of_hold) && !may_be_cpu;

        (is_exhausted || is_slow).then(|| {
            let device = device.map(|device| format!("; {device}")).unwrap_or_default();
            let window = leader.full_window(self).filter(|_| !is_exhausted);
            let window = window.map(|window| format!("; {window}")).unwrap_or_default();
            format!("{}{device}{window}", leader.waits(disk_us, "journal commits"))
        })
    }

    fn busy_disk(&self) -> Option<String> {
        // This machine has one figure for the disks of all its brokers.
        let reported =
            self.brokers.iter().filter(|_| self.disk.is_none()).filter_map(|broker| {
                Some((format!("the disk of broker {}", broker.id), broker.disk.as_ref()?))
            });
        let local = self.disk.iter().map(|disk| (format!("disk {}", disk.device), disk));
        let devices = local.chain(reported).map(|(name, disk)| {
            let requests = disk.total.reads.saturating_add(disk.total.writes);
            (disk.total.busy_share, name, crate::host::disk::per_s(requests, disk.window_s))
        });
        let hosts = self.broker_hosts().filter_map(|host| {
            Some((host.mean.disk_busy_share?, format!("the disk of {}", host.host), host.mean.disk_iops?))
        });

        let (share, name, iops) = devices.chain(hosts).max_by(|a, b| a.0.total_cmp(&b.0))?;
        (share >= BUSY_SHARE).then(|| format!("{name} was {} busy at {iops:.0} IOPS", units::percent(share)))
    }
}

#[cfg(test)]
mod tests {
    use super::LimitingPart::{
        BrokerCpu, ClientWindow, Consumers, Disk, Generator, Network, Nothing, Replication, Unknown,
    };
    use super::*;
    use crate::assess::slowest_leader::WIDEN;
    use crate::broker::observed::ObservedBroker;
    use crate::broker::replicas::ReplicaHealth;
    use crate::broker::stages::BrokerStages;
    use crate::run::data::{Acks, Arrivals, DurabilityMode, Origin, Setting};
    use crate::sample::distributed;
    use crate::sample::sweep::SampleSystem;

    /// A run in which requests to broker 2 take 100 ms, and nothing shows why.
    fn slow_run(achieved_share: f64) -> RunReport {
        let mut report = distributed::run(7).document;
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

    fn broker(report: &mut RunReport) -> &mut ObservedBroker {
        &mut report.brokers[1]
    }

    fn stages(report: &mut RunReport) -> &mut BrokerStages {
        broker(report).stages.as_mut().unwrap()
    }

    /// Makes one stage, and thus the whole request in the broker, take `us`.
    fn set_stage(report: &mut RunReport, name: &str, us: f64) {
        let times = stages(report).time_us.iter_mut();
        for time in times.filter(|time| time.stage == name || time.stage == "total") {
            (time.figures.mean, time.figures.p99) = (us, Some(us));
        }

        let changed = broker(report).stages.take();
        broker(report).set_stages(changed);
    }

    fn slow_writes(report: &mut RunReport) {
        set_stage(report, "journal", 9e4);
    }

    #[test]
    fn a_closed_loop_names_its_window_only_if_the_broker_had_capacity() {
        for (stage, service_us, held_us, part, names_window) in [
            ("parse", 4e3, Some(0.0), ClientWindow, true),
            ("parse", 4e3, None, Unknown, false),
            ("parse", 4e4, Some(0.0), Unknown, false),
            ("journal", 4e3, Some(0.0), Disk, true),
            ("journal", 4e3, Some(500.0), Disk, false),
            ("journal", 9e4, Some(0.0), Disk, false),
        ] {
            let mut report = slow_run(1.0);
            report.load.arrivals = Arrivals::Closed { depth: 5 };
            report.per_broker[1].produce.service_us.as_mut().unwrap().mean = service_us;
            set_stage(&mut report, stage, 0.75 * service_us);
            stages(&mut report).held_us = held_us;

            let found = report.limited_by();
            assert_eq!((found.part, found.evidence.contains(WIDEN)), (part, names_window), "{found}");
        }
    }

    #[test]
    fn a_part_is_named_only_with_its_own_evidence() {
        type Change = fn(&mut RunReport);
        let busy_disk: Change = |report| report.hosts[1].mean.disk_busy_share = Some(1.0);
        let long_link: Change = |report| broker(report).round_trip_us = Some(9e4);
        let short_link: Change = |report| broker(report).round_trip_us = Some(200.0);
        let kafka: Change = |report| broker(report).set_stages(None);
        let quota: Change = |report| stages(report).throttled_requests = Some(1);
        let unmeasured: Change = |report| stages(report).held_us = None;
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
        check(0.5, &[short_link, unmeasured], Unknown, "");

        let held: Change = |report| stages(report).held_us = Some(18e3);
        let replicated: Change = |report| report.replicas = Some(ReplicaHealth::of(4, Vec::new(), 1e3));
        let slow_followers: Change = |report| set_stage(report, "acknowledge", 9e4);
        check(0.5, &[short_link, held], Disk, "held back");
        check(0.5, &[held, replicated], Disk, "held back");
        check(
            0.5,
            &[held, replicated, |report| set_stage(report, "acknowledge", 2e4)],
            Replication,
            "held back",
        );
        check(0.5, &[short_link, slow_followers, replicated], Replication, "followers");
        check(0.5, &[slow_followers], Unknown, "");

        let lagging: Change = |report| report.replicas.as_mut().unwrap().fell_behind = Some("lag".into());
        let no_faults: Change = |report| (report.failover, report.faults) = (None, None);
        let failover: Change = |report| report.failover = crate::sample::run(7).document.failover;
        check(1.0, &[replicated, lagging, no_faults], Replication, "lag");
        check(1.0, &[replicated, lagging, failover], Unknown, "lag");
    }

    #[test]
    fn the_commit_wait_alone_shows_whether_the_disk_is_the_limit() {
        for (wait_us, part) in [(9e4, Disk), (1e3, Unknown)] {
            let mut report = slow_run(0.5);
            broker(&mut report).stages = None;
            broker(&mut report).commit_wait_us = Some(wait_us);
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
            broker(&mut report).commit_wait_us = Some(3e3);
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
