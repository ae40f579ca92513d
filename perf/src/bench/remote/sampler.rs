//! Reads one Ringlog broker's admin endpoint and computes the change since the first reading.

use std::time::Instant;

use anyhow::{Context, ensure};

use super::host::{HostResponse, HostSnapshot};
use crate::admin::{self, BrokerIdentity};
use crate::bench::backlog::{BacklogReading, BacklogSettings};
use crate::bench::stages::BrokerMetricsSnapshot;
use crate::exit::sentence;
use crate::report::iops::IopsShortage;
use crate::report::remote::RemoteBroker;
use crate::report::shards::BrokerShards;

/// Two readings of a broker's start time may differ by this much without a restart, because it is computed from the
/// kernel's boot time, which is rounded to seconds.
const START_TIME_TOLERANCE_S: f64 = 1.5;

/// Returns the body of a path of the admin endpoint.
type Get<'a> = &'a dyn Fn(&str) -> anyhow::Result<String>;

/// A broker's cumulative counters at one moment.
struct Reading {
    at: Instant,
    version: String,
    io_backend: Option<String>,
    started_s: Option<f64>,
    cpu_seconds: Option<f64>,
    rss_bytes: Option<f64>,
    metrics: BrokerMetricsSnapshot,
    backlog: Option<BacklogReading>,
    iops_shortage: Option<IopsShortage>,
    shards: Option<BrokerShards>,
    /// `None` for a broker that runs inside a test, without a host probe.
    host: Option<HostSnapshot>,
}

/// Keeps one broker's figures up to date. It holds only the first reading.
pub(super) struct BrokerSampler {
    broker: RemoteBroker,
    identity: BrokerIdentity,
    baseline: Option<Reading>,
    missed_start: bool,
    backlog_settings: BacklogSettings,
}

impl BrokerSampler {
    pub(super) fn new(
        broker: RemoteBroker,
        cluster_id: Option<String>,
        backlog_settings: BacklogSettings,
    ) -> Self {
        let identity = BrokerIdentity { node_id: broker.id, cluster_id };
        Self { broker, identity, baseline: None, missed_start: false, backlog_settings }
    }

    /// The figures up to the last successful reading.
    pub(super) fn broker(&self) -> &RemoteBroker {
        &self.broker
    }

    /// Takes a reading and returns whether it succeeded. A failure leaves the earlier figures and adds a note.
    pub(super) fn sample(&mut self, get: Get<'_>) -> bool {
        let Err(error) = self.read(get).and_then(|reading| self.apply(reading)) else { return true };
        self.missed_start |= self.baseline.is_none();
        self.broker.note = Some(match &self.broker.stages {
            Some(stages) => format!("metrics cover only {:.0} s: {}", stages.window_s, sentence(&error)),
            None => no_metrics(&error),
        });
        false
    }

    fn read(&self, get: Get<'_>) -> anyhow::Result<Reading> {
        let page = get("/metrics")?;
        let series = |wanted| admin::samples(&page).find(|(name, ..)| *name == wanted);
        let value = |name| series(name).map(|(.., value)| value);
        ensure!(series("ringlog_core_busy_seconds_total").is_some(), "the admin endpoint is not Ringlog's");
        let build = |name| series("ringlog_build_info").and_then(|(_, labels, _)| admin::label(labels, name));
        let version = match build("version").zip(build("commit")) {
            Some((version, commit)) => format!("ringlog {version} ({commit})"),
            None => "ringlog".to_string(),
        };
        let (host, shards) = self.read_host(get)?;

        Ok(Reading {
            host,
            shards,
            at: Instant::now(),
            version,
            io_backend: crate::bench::io_backend::parse(&page),
            started_s: value("process_start_time_seconds"),
            cpu_seconds: value("process_cpu_seconds_total"),
            rss_bytes: value("process_resident_memory_bytes"),
            metrics: BrokerMetricsSnapshot::parse(&get("/histograms")?, &page)?,
            backlog: BacklogReading::parse(&page),
            iops_shortage: IopsShortage::parse(&page),
        })
    }

    fn read_host(&self, get: Get<'_>) -> anyhow::Result<(Option<HostSnapshot>, Option<BrokerShards>)> {
        let body = get("/host")?;
        let response: HostResponse = serde_json::from_str(&body).context("invalid response to /host")?;
        self.identity.verify(response.node_id, response.cluster_id.as_deref())?;
        Ok((response.host, BrokerShards::parse(&body)))
    }

    fn apply(&mut self, now: Reading) -> anyhow::Result<()> {
        let broker = &mut self.broker;
        let gaps = [
            self.missed_start.then_some("metrics omit the start of the run, when the admin endpoint failed"),
            now.host
                .as_ref()
                .is_some_and(|host| host.disk.is_none())
                .then_some("no disk figures: the data directory is not on a block device"),
        ];
        broker.note = gaps.into_iter().flatten().map(str::to_string).reduce(|a, b| format!("{a}; {b}"));
        let Some(start) = &mut self.baseline else {
            broker.version = Some(now.version.clone());
            broker.io_backend.clone_from(&now.io_backend);
            broker.shards.clone_from(&now.shards);
            broker.machine = now.host.as_ref().map(|host| host.machine.clone());
            self.baseline = Some(now);
            return Ok(());
        };
        if let Some((start, now)) = start.backlog.as_mut().zip(now.backlog.as_ref()) {
            start.record_peak(now);
        }

        let start = &*start;
        let change = |of: fn(&Reading) -> Option<f64>| Some(of(&now)? - of(start)?);
        let restarted = change(|r| r.started_s).is_some_and(|s| s > START_TIME_TOLERANCE_S);
        ensure!(!restarted, "the broker restarted");
        broker.stages = Some(now.metrics.since(&start.metrics)?);
        broker.backlog = now
            .backlog
            .as_ref()
            .zip(start.backlog.as_ref())
            .map(|(now, start)| now.since(start, self.backlog_settings));
        broker.iops_shortage = now.iops_shortage;
        broker.cpu_seconds = change(|r| r.cpu_seconds);
        broker.rss_bytes = now.rss_bytes.map(|bytes| bytes as u64);
        let [before, after] = [start, &now].map(|reading| reading.host.as_ref()?.disk.as_ref());
        broker.disk = before.zip(after).map(|(before, after)| after.since(before, now.at - start.at));
        Ok(())
    }
}

/// The note for a broker without figures.
pub(super) fn no_metrics(error: &anyhow::Error) -> String {
    format!("no CPU, disk or stage metrics: {}", sentence(error))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::report::data::MachineFingerprint;

    /// Returns the admin pages of a fake broker 1 in cluster `c`. The broker is 25 % busy and writes two sectors per
    /// second.
    fn pages(started_s: u32, uptime_s: u32) -> impl Fn(&str) -> anyhow::Result<String> {
        let busy = f64::from(uptime_s) / 4.0;
        let metrics = format!(
            "ringlog_build_info{{version=\"1.2\",commit=\"abc\"}} 1\nprocess_start_time_seconds{{}} {started_s}\n\
             process_cpu_seconds_total{{}} {busy}\nringlog_core_busy_seconds_total{{core=\"0\"}} {busy}\n\
             ringlog_core_clock_seconds_total{{core=\"0\"}} {uptime_s}\n"
        );
        let disk = json!({ "device": "vda", "counters": { "written_sectors": 2 * uptime_s } });
        let host = json!({ "machine": MachineFingerprint::default(), "disk": disk });
        move |path| match path {
            "/metrics" => Ok(metrics.clone()),
            "/host" => Ok(json!({ "node_id": 1, "cluster_id": "c", "host": host }).to_string()),
            _ => Ok(String::new()),
        }
    }

    fn sampler(id: i32, cluster: &str) -> BrokerSampler {
        BrokerSampler::new(
            RemoteBroker { id, ..RemoteBroker::default() },
            Some(cluster.to_string()),
            BacklogSettings::default(),
        )
    }

    #[track_caller]
    fn assert_note(sampler: &BrokerSampler, expected: &str) {
        let note = sampler.broker.note.as_deref().unwrap_or_default();
        assert!(note.contains(expected), "{note}");
    }

    #[test]
    fn figures_cover_the_measurement_and_survive_a_broker_restart() {
        let mut sampler = sampler(1, "c");
        assert!(sampler.sample(&pages(500, 100)) && sampler.sample(&pages(500, 108)));
        let broker = sampler.broker.clone();
        assert_eq!(broker.version.as_deref(), Some("ringlog 1.2 (abc)"));
        assert_eq!((broker.cpu_seconds, broker.note), (Some(2.0), None));
        assert_eq!(broker.disk.expect("a disk").total.written_bytes, 16 * 512);

        assert!(!sampler.sample(&pages(610, 900)));
        assert_note(&sampler, "metrics cover only 8 s: the broker restarted");
        assert_eq!(sampler.broker.stages, broker.stages);
    }

    #[test]
    fn another_brokers_endpoint_is_rejected() {
        for (mut sampler, note) in
            [(sampler(2, "c"), "belongs to broker 1;"), (sampler(1, "d"), "another cluster")]
        {
            assert!(!sampler.sample(&pages(500, 100)));
            assert_note(&sampler, note);
            assert_eq!(sampler.broker.machine, None);
        }
    }

    #[test]
    fn a_broker_that_responds_late_still_gives_cpu_figures() {
        let mut sampler = sampler(1, "c");
        assert!(!sampler.sample(&|_| anyhow::bail!("connection refused")));
        assert_note(&sampler, "no CPU, disk or stage metrics: connection refused");
        for uptime_s in [100, 104] {
            assert!(sampler.sample(&pages(500, uptime_s)));
        }
        assert_eq!(sampler.broker.cpu_seconds, Some(1.0));
        assert_note(&sampler, "omit the start");
    }
}
