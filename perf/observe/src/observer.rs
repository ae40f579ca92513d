//! Starts the probes of a cluster, tells them the phases of the load, and combines their results.

use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use deploy::ssh::HostOptions;
use deploy::{BrokerHost, Cluster};
use load::interval::Interval;
use load::plan::Plan;
use load::{Phase, Progress};
use report::RunReport;
use report::run::data::DurabilityMode;

use crate::attribution::StageMonitor;
use crate::broker::{BrokerProbe, backlog};
use crate::host::{LocalHostProbe, SshHostProbes};
use crate::replicas::ReplicaMonitor;
use crate::topics::TopicProbe;

/// How long the final report waits for readings that are still in flight.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Observes a cluster during one load. Dropping it ends the probes' threads.
pub struct ClusterObserver<'a> {
    cluster: &'a Cluster,
    plan: &'a Plan,
    phase: Option<Phase>,
    brokers: Vec<BrokerProbe>,
    stages: StageMonitor,
    local_host: LocalHostProbe,
    ssh_hosts: SshHostProbes,
    /// `None` for a cluster without brokers to observe.
    topics: Option<TopicProbe>,
    /// Present from the start of the measurement.
    replicas: Option<ReplicaMonitor>,
}

impl std::fmt::Debug for ClusterObserver<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterObserver").field("phase", &self.phase).finish_non_exhaustive()
    }
}

impl<'a> ClusterObserver<'a> {
    /// Starts the probes. It logs in to the SSH hosts now, so that the logins do not disturb the measurement.
    pub fn start(cluster: &'a Cluster, plan: &'a Plan, ssh: &HostOptions, stop: &AtomicBool) -> Self {
        ClusterObserver {
            cluster,
            plan,
            phase: None,
            brokers: cluster.brokers.iter().map(|broker| BrokerProbe::start(cluster, broker)).collect(),
            stages: StageMonitor::start(cluster),
            local_host: LocalHostProbe::new(cluster),
            ssh_hosts: SshHostProbes::connect(cluster, ssh, stop),
            topics: (!cluster.brokers.is_empty()).then(|| TopicProbe::start(plan)),
            replicas: None,
        }
    }

    /// Follows the load. It must be called several times a second.
    pub fn update(&mut self, progress: &Progress) {
        if self.phase != Some(progress.phase) {
            self.end_phase();
            if progress.phase == Phase::Measure {
                self.open_window(progress.length);
            }
            self.stages.phase_started(progress.phase);
            self.phase = Some(progress.phase);
        }

        self.local_host.tick();
        self.ssh_hosts.tick();
    }

    fn open_window(&mut self, length: Duration) {
        let start = Instant::now();
        self.local_host.window_started(length);
        self.ssh_hosts.window_started(length);
        self.brokers.iter().for_each(|probe| probe.link.open_window(start));

        if let Some(topics) = &self.topics {
            topics.link.open_window(start);
            self.replicas = ReplicaMonitor::start(self.plan);
        }
    }

    fn end_phase(&mut self) {
        if self.phase.take() != Some(Phase::Measure) {
            return;
        }

        // The brokers come first, because one starts to copy its journal backlog to segments as soon as it is idle.
        self.close_links();
        self.local_host.window_ended();
        self.ssh_hosts.window_ended();
        self.replicas.iter_mut().for_each(ReplicaMonitor::stop);
    }

    fn close_links(&self) {
        self.brokers.iter().for_each(|probe| probe.link.close_window());
        self.topics.iter().for_each(|probe| probe.link.close_window());
    }

    /// Waits for the last readings of a measurement that lasted `wall`. Call it before the topics are deleted.
    pub fn finish(&mut self, wall: Duration) {
        self.end_phase();
        self.close_links();
        self.stages.finish();

        let deadline = Instant::now() + FINISH_TIMEOUT;
        self.brokers.iter().for_each(|probe| probe.finish(deadline));
        self.topics.iter().for_each(|probe| probe.finish(deadline));
        self.ssh_hosts.finish(wall);
    }

    /// Adds the readings so far to a report that lacks the load's results, whose validity depends on them.
    pub fn add_readings(&self, report: &mut RunReport) {
        self.local_host.annotate(report);
        self.ssh_hosts.annotate(report);

        let topic = self.topics.as_ref().map(|probe| probe.link.results()).unwrap_or_default();
        report.set_observations(
            topic.settings,
            self.brokers.iter().map(|probe| probe.link.results()).collect(),
        );

        // A durability that the user declared takes precedence.
        let mut notes: Vec<String> = self.cluster.notes.iter().cloned().chain(topic.note).collect();
        match (&report.durability.mode, report.observed_durability()) {
            (DurabilityMode::Unknown { .. }, observed) => report.durability = observed.into(),
            (DurabilityMode::Flushed { .. }, DurabilityMode::Relaxed { .. }) => {
                notes.push("the topic's flush settings do not confirm --broker-flushes".to_string());
            }
            _ => {}
        }

        match &mut report.remote {
            Some(remote) => remote.notes = notes,
            None => report.monitoring_notes = notes,
        }
    }

    /// Notes the time of the benchmark's latest fault or repair, which explains missing replicas until then.
    pub fn set_last_fault(&mut self, at_s: Option<f64>) {
        self.replicas.iter_mut().for_each(|replicas| replicas.last_fault_s = at_s);
    }

    /// Adds the findings that relate the readings to the load's results.
    pub fn add_findings(&mut self, report: &mut RunReport, intervals: &[Interval]) {
        self.ssh_hosts.add_broker_totals(report);
        self.replicas.iter_mut().for_each(|replicas| replicas.annotate(report, intervals));
        self.stages.annotate(report, self.plan, intervals);
    }

    /// Says in a final report what could not be observed, so that a missing warning is not mistaken for a healthy
    /// cluster.
    pub fn add_gaps(&self, report: &mut RunReport) {
        let replicas = self.replicas.as_ref().and_then(|replicas| replicas.note(report));
        let backlog = backlog::unread_note(report);

        let victims = self.cluster.brokers.iter().filter(|broker| report.is_victim(broker.id));
        let victims: Vec<&BrokerHost> = victims.filter_map(|broker| broker.host.as_ref()).collect();
        let hosts = self.ssh_hosts.notes(report.throughput.wall_s, &victims);

        report.monitoring_notes.extend(replicas.into_iter().chain(backlog).chain(hosts));
    }
}

impl Drop for ClusterObserver<'_> {
    fn drop(&mut self) {
        self.close_links();
    }
}
