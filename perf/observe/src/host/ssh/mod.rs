//! Samples the CPU, disk and network counters of the hosts in `--monitor-hosts` and `--hosts`. It needs only SSH and a
//! POSIX shell, and writes nothing on the hosts. A host that cannot be sampled results in a note, never in a failure.
//!
//! | File | Purpose |
//! |---|---|
//! | `sample.sh`, `shell` | The script, and the process that runs it |
//! | `counters`, `devices` | Parsing its output, and selecting the devices to count |
//! | `history` | Rates from counters |
//! | `sampler` | One host's samples and failures |

mod counters;
mod devices;
mod history;
mod sampler;
mod shell;
#[cfg(test)]
mod tests;

use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use deploy::ssh::{HostOptions, MonitoredHost, PENDING_LOGINS_MAX};
use deploy::{BrokerHost, Cluster};
use report::RunReport;
use report::host::usage::{HostRole, HostUsage, TIMELINE_POINTS_MAX};

use self::sampler::HostProbe;

const PERIOD_MIN: Duration = Duration::from_secs(1);
/// How long the final report waits for samples that are still in flight.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Observes the hosts during one load.
#[derive(Default)]
pub(crate) struct SshHostProbes {
    samplers: Vec<HostProbe>,
    /// The times of the remaining periodic samples, latest first.
    schedule: Vec<Instant>,
}

impl SshHostProbes {
    /// Logs in to the hosts, so that the logins do not disturb the measurement. A run without SSH hosts samples nothing.
    pub(crate) fn connect(cluster: &Cluster, options: &HostOptions, stop: &AtomicBool) -> Self {
        let on_ssh_host = |host: &BrokerHost| match host {
            BrokerHost::Ssh(host) => Some(host.clone()),
            BrokerHost::Local { .. } => None,
        };
        let brokers: &[MonitoredHost] = &cluster.hosts().filter_map(on_ssh_host).collect::<Vec<_>>();

        let remote =
            roles(brokers, &options.client_hosts).into_iter().map(|(host, role)| (host, role, Some(options)));
        let mut hosts: Vec<_> = remote.collect();
        if !brokers.is_empty() && options.client_hosts.is_empty() {
            hosts.push((without_broker("local"), HostRole::Client, None));
        }
        let mut samplers = Vec::new();
        for batch in hosts.chunks(PENDING_LOGINS_MAX) {
            samplers
                .extend(batch.iter().map(|(host, role, ssh)| HostProbe::start(host.clone(), *role, *ssh)));
            let deadline = Instant::now() + options.timeout;
            samplers.iter_mut().for_each(|sampler| sampler.await_samples(deadline, stop));
        }
        Self { samplers, schedule: Vec::new() }
    }

    pub(crate) fn window_started(&mut self, length: Duration) {
        let (start, period) = (Instant::now(), (length / TIMELINE_POINTS_MAX).max(PERIOD_MIN));
        self.schedule =
            (0..TIMELINE_POINTS_MAX).rev().filter_map(|n| start.checked_add(period * n)).collect();
        self.tick();
    }

    pub(crate) fn tick(&mut self) {
        let now = Instant::now();
        if self.schedule.last().is_some_and(|due| *due <= now) {
            self.schedule.retain(|due| *due > now);
            self.samplers.iter_mut().for_each(HostProbe::request);
        }
        self.samplers.iter_mut().for_each(|sampler| sampler.poll(Duration::ZERO));
    }

    pub(crate) fn window_ended(&mut self) {
        self.schedule.clear();
        self.samplers.iter_mut().for_each(HostProbe::request);
    }

    /// Waits for the final samples, also after Ctrl-C, and keeps those of the measurement, which lasted `wall`. The last
    /// sample can be seconds later, if the load generator had to wait for outstanding responses.
    pub(crate) fn finish(&mut self, wall: Duration) {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        self.samplers.iter_mut().for_each(|sampler| sampler.await_samples(deadline, &AtomicBool::new(false)));
        for history in self.samplers.iter_mut().filter_map(|sampler| sampler.history.as_mut()) {
            history.truncate(wall.as_secs_f64());
        }
    }

    /// Adds the hosts' usage and steal time to a report whose validity has not been assessed yet.
    pub(crate) fn annotate(&self, report: &mut RunReport) {
        report.hosts = self.samplers.iter().filter_map(HostProbe::usage).collect();
        let steal = report.broker_hosts().map(|host| host.mean.steal_share);
        report.validity.steal_share = steal.chain(report.validity.steal_share).reduce(f64::max);
    }

    /// Sums up the brokers' processes in a report that has its results. It does so only if every broker was sampled
    /// throughout, because a partial sum would understate the CPU time per byte.
    pub(crate) fn add_broker_totals(&self, report: &mut RunReport) {
        let wall_s = report.throughput.wall_s;
        let sampled =
            |host: &HostUsage| Some((host.broker_process.filter(|_| host.covers(wall_s))?, host.window_s));
        let processes: Vec<_> = report.hosts.iter().filter_map(sampled).collect();
        let named = self.samplers.iter().filter(|sampler| sampler.role != HostRole::Client).count();
        let listed = report.brokers.len();
        if processes.len() < named.max(listed).max(1) {
            return;
        }
        let cpus_used: f64 = processes.iter().map(|(process, window_s)| process.cpu_seconds / window_s).sum();
        report.broker.cpu_seconds = Some(cpus_used * wall_s);
        report.broker.cpus_available =
            Some(processes.iter().map(|(process, _)| process.cpus_available).sum());
        report.broker.rss_bytes_max = Some(processes.iter().map(|(process, _)| process.rss_bytes).sum());
    }

    /// Describes the gaps in the figures of a finished measurement of `wall_s` seconds. The benchmark itself took
    /// down the brokers on `victims`.
    pub(crate) fn notes(&self, wall_s: f64, victims: &[&BrokerHost]) -> Vec<String> {
        let is_victim = |sampler: &HostProbe| victims.contains(&&BrokerHost::Ssh(sampler.host.clone()));
        self.samplers.iter().flat_map(|sampler| sampler.notes(wall_s, is_victim(sampler))).collect()
    }
}

/// Lists each broker once, followed by the hosts that only generate load.
fn roles(brokers: &[MonitoredHost], clients: &[String]) -> Vec<(MonitoredHost, HostRole)> {
    let mut hosts: Vec<(MonitoredHost, HostRole)> = Vec::new();
    for broker in brokers {
        let role =
            if clients.contains(&broker.destination) { HostRole::BrokerAndClient } else { HostRole::Broker };
        if !hosts.iter().any(|(host, _)| host.destination == broker.destination && host.pid == broker.pid) {
            hosts.push((broker.clone(), role));
        }
    }
    for client in clients {
        if !hosts.iter().any(|(host, _)| host.destination == *client) {
            hosts.push((without_broker(client), HostRole::Client));
        }
    }
    hosts
}

fn without_broker(destination: &str) -> MonitoredHost {
    MonitoredHost { destination: destination.to_string(), pid: None, data_dir: None }
}
