//! Reads one Ringlog broker's admin endpoint and computes the change since the first reading.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use client::admin::{self, AdminUnreachable, BrokerIdentity};
use report::broker::iops::IopsShortage;
use report::broker::observed::ObservedBroker;
use report::broker::shards::BrokerShards;
use report::run::data::BufferMode;
use text::exit::sentence;

use super::backlog::{BacklogReading, BacklogSettings};
use super::events::EventLog;
use super::io_setup;
use super::metrics::BrokerMetricsSnapshot;
use crate::host::page::{HostResponse, HostSnapshot};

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
    buffers: BufferMode,
    started_s: Option<f64>,
    cpu_seconds: Option<f64>,
    rss_bytes: Option<f64>,
    metrics: BrokerMetricsSnapshot,
    iops_shortage: Option<IopsShortage>,
    shards: Option<BrokerShards>,
    /// `None` for a broker that runs inside a test, without a host probe.
    host: Option<HostSnapshot>,
}

/// Keeps one broker's figures up to date. It holds only the first reading.
pub(super) struct BrokerFigures {
    broker: ObservedBroker,
    identity: BrokerIdentity,
    baseline: Option<Reading>,
    missed_start: bool,
    events: EventLog,
    backlog_settings: BacklogSettings,
    first_backlog: Option<BacklogReading>,
    page_bytes: usize,
}

impl BrokerFigures {
    pub(super) fn new(
        broker: ObservedBroker,
        identity: BrokerIdentity,
        backlog_settings: BacklogSettings,
        events: EventLog,
    ) -> Self {
        Self {
            broker,
            identity,
            baseline: None,
            missed_start: false,
            events,
            backlog_settings,
            first_backlog: None,
            page_bytes: 0,
        }
    }

    /// The figures up to the last successful reading.
    pub(super) fn observed(&self) -> ObservedBroker {
        let mut broker = self.broker.clone();
        if let Some(stages) = &mut broker.stages {
            stages.marks = self.events.events().to_vec();
        }
        broker
    }

    /// The size of the last `/metrics` page.
    pub(super) fn page_bytes(&self) -> usize {
        self.page_bytes
    }

    /// Looks for events and for a peak of the journal backlog. A failed poll is skipped, because the counters are
    /// cumulative. The measurement began at `start`.
    pub(super) fn poll(&mut self, get: Get<'_>, start: Instant) {
        // Only a full reading verifies that the endpoint is this broker's.
        if self.baseline.is_some()
            && let Ok(page) = get("/metrics")
        {
            self.follow(&page, start.elapsed(), BacklogReading::parse(&page));
        }
    }

    fn follow(&mut self, page: &str, at: Duration, backlog: Option<BacklogReading>) {
        self.page_bytes = page.len();
        self.events.record(at, page);

        if let Some(backlog) = backlog {
            self.first_backlog.get_or_insert_with(|| backlog.clone()).record_peak(&backlog);
        }
    }

    /// Reads all figures and returns whether that succeeded. A failure leaves the earlier figures and adds a note.
    pub(super) fn read_all(&mut self, get: Get<'_>, start: Instant) -> bool {
        let Err(error) = self.update(get, start) else { return true };

        self.missed_start |= self.baseline.is_none();

        // The advice about the address does not apply to an endpoint that has responded before.
        let was_lost = self.baseline.is_some() && error.is::<AdminUnreachable>();
        let reason = if was_lost { "the broker stopped responding".to_owned() } else { sentence(&error) };
        self.broker.note = Some(match &self.broker.stages {
            Some(stages) => format!("metrics cover only {:.0} s: {reason}", stages.window_s),
            None => no_metrics(&reason),
        });
        false
    }

    fn update(&mut self, get: Get<'_>, start: Instant) -> anyhow::Result<()> {
        // This page comes first, because a broker starts to copy its journal backlog to segments as soon as it is idle.
        let page = get("/metrics")?;
        let at = start.elapsed();
        let backlog = BacklogReading::parse(&page);

        let reading = self.read(&page, get)?;
        self.apply(reading)?;

        if let Some((now, first)) = backlog.as_ref().zip(self.first_backlog.as_ref()) {
            self.broker.backlog = Some(now.since(first, self.backlog_settings));
        }
        self.follow(&page, at, backlog);
        Ok(())
    }

    fn read(&self, page: &str, get: Get<'_>) -> anyhow::Result<Reading> {
        let series = |wanted| admin::samples(page).find(|(name, ..)| *name == wanted);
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
            io_backend: io_setup::backend(page),
            buffers: io_setup::buffers(page),
            started_s: value("process_start_time_seconds"),
            cpu_seconds: value("process_cpu_seconds_total"),
            rss_bytes: value("process_resident_memory_bytes"),
            metrics: BrokerMetricsSnapshot::parse(&get("/histograms")?, page)?,
            iops_shortage: IopsShortage::parse(page),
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

        let Some(start) = &self.baseline else {
            broker.version = Some(now.version.clone());
            broker.io_backend.clone_from(&now.io_backend);
            broker.buffers = now.buffers;
            broker.pool_bytes = Some(now.metrics.pool_bytes).filter(|bytes| *bytes > 0);
            broker.shards.clone_from(&now.shards);
            broker.machine = now.host.as_ref().map(|host| host.machine.clone());
            self.baseline = Some(now);
            return Ok(());
        };

        let change = |of: fn(&Reading) -> Option<f64>| Some(of(&now)? - of(start)?);
        let restarted = change(|r| r.started_s).is_some_and(|s| s > START_TIME_TOLERANCE_S);
        ensure!(!restarted, "the broker restarted");

        broker.set_stages(Some(now.metrics.since(&start.metrics)?));
        broker.iops_shortage = now.iops_shortage;
        broker.cpu_seconds = change(|r| r.cpu_seconds);
        broker.rss_bytes = now.rss_bytes.map(|bytes| bytes as u64);
        let [before, after] = [start, &now].map(|reading| reading.host.as_ref()?.disk.as_ref());
        broker.disk = before.zip(after).map(|(before, after)| after.since(before, now.at - start.at));
        Ok(())
    }
}

/// The note for a broker without figures.
pub(super) fn no_metrics(reason: &str) -> String {
    format!("no CPU, disk or stage metrics: {reason}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use report::run::data::MachineFingerprint;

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

    fn figures_of(id: i32, cluster: &str) -> BrokerFigures {
        let identity = BrokerIdentity { node_id: id, cluster_id: Some(cluster.to_string()) };
        BrokerFigures::new(ObservedBroker::default(), identity, BacklogSettings::default(), EventLog::new(1))
    }

    #[track_caller]
    fn assert_note(figures: &BrokerFigures, expected: &str) {
        let note = figures.broker.note.as_deref().unwrap_or_default();
        assert!(note.contains(expected), "{note}");
    }

    #[test]
    fn figures_cover_the_measurement_and_survive_a_broker_restart() {
        let mut figures = figures_of(1, "c");
        assert!(
            figures.read_all(&pages(500, 100), Instant::now())
                && figures.read_all(&pages(500, 108), Instant::now())
        );
        let broker = figures.broker.clone();
        assert_eq!(broker.version.as_deref(), Some("ringlog 1.2 (abc)"));
        assert_eq!((broker.cpu_seconds, broker.note), (Some(2.0), None));
        assert_eq!(broker.disk.expect("a disk").total.written_bytes, 16 * 512);

        assert!(!figures.read_all(&pages(610, 900), Instant::now()));
        assert_note(&figures, "metrics cover only 8 s: the broker restarted");
        assert_eq!(figures.broker.stages, broker.stages);
    }

    #[test]
    fn another_brokers_endpoint_is_rejected() {
        for (mut figures, note) in
            [(figures_of(2, "c"), "belongs to broker 1;"), (figures_of(1, "d"), "another cluster")]
        {
            assert!(!figures.read_all(&pages(500, 100), Instant::now()));
            assert_note(&figures, note);
            assert_eq!(figures.broker.machine, None);
        }
    }

    #[test]
    fn a_broker_that_responds_late_still_gives_cpu_figures() {
        let mut figures = figures_of(1, "c");
        assert!(!figures.read_all(&|_| anyhow::bail!("connection refused"), Instant::now()));
        assert_note(&figures, "no CPU, disk or stage metrics: connection refused");
        for uptime_s in [100, 104] {
            assert!(figures.read_all(&pages(500, uptime_s), Instant::now()));
        }
        assert_eq!(figures.broker.cpu_seconds, Some(1.0));
        assert_note(&figures, "omit the start");
    }
}
