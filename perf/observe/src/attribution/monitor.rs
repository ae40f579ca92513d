//! Polls `/stages` during a run. Each broker has its own thread, so that a silent broker delays nothing else.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use client::admin::{AdminEndpoint, BrokerIdentity};
use deploy::Cluster;
use load::Phase;
use load::clock::{CommonClock, now_ns};
use load::interval::Interval;
use load::plan::{Acks, Plan};
use report::RunReport;
use report::broker::attribution::{Attribution, LatencyPeak, worst};
use text::exit::sentence;

use super::diagnosis::{LoadContext, diagnose};
use super::history::BrokerHistory;
use super::reading::{StageReading, StagesPage};

/// The polling interval, which is half of a report's shortest interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The polling interval after the load, while waiting for the broker's cores to publish the counters of their last
/// requests.
const FINAL_POLL_INTERVAL: Duration = Duration::from_millis(80);

/// How long to wait after the load for the last readings of the brokers' counters.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

/// The run's handle to the polling threads. Dropping it ends the polling.
#[derive(Debug)]
pub(crate) struct StageMonitor {
    pollers: Arc<StagePollers>,
}

/// State shared between the polling threads and the run. The lock is never held during I/O.
#[derive(Debug)]
struct StagePollers {
    clock: CommonClock,
    state: Mutex<PollState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct PollState {
    brokers: Vec<BrokerHistory>,
    has_measured: bool,
    load_ended_s: Option<f64>,
}

impl StageMonitor {
    /// Starts polling the brokers.
    pub(crate) fn start(cluster: &Cluster) -> Self {
        let pollers = Arc::new(StagePollers {
            clock: CommonClock::new(0),
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        for broker in &cluster.brokers {
            pollers.add(broker.admin.clone(), cluster.identity(broker));
        }
        Self { pollers }
    }

    pub(crate) fn phase_started(&self, phase: Phase) {
        self.pollers.lock().has_measured |= phase >= Phase::Measure;
        if phase > Phase::Drain {
            self.pollers.end_load();
        }
    }

    /// Waits for the last readings of the brokers' counters, for at most [`FINISH_TIMEOUT`] after the load.
    pub(crate) fn finish(&self) {
        let end_s = self.pollers.end_load();
        let is_pending = |state: &mut PollState| {
            state.has_measured && state.brokers.iter().any(|broker| broker.awaits_reading(end_s))
        };
        drop(self.pollers.changed.wait_timeout_while(
            self.pollers.lock(),
            self.pollers.time_left(end_s),
            is_pending,
        ));
    }

    /// Adds the brokers' container limits and the causes of latency peaks to a report that already describes the
    /// cluster.
    pub(crate) fn annotate(&self, report: &mut RunReport, plan: &Plan, intervals: &[Interval]) {
        let state = self.pollers.lock();
        let brokers = &state.brokers;
        let is_foreign = report.broker_versions().is_none();
        let Some(last) = intervals.last().filter(|_| !brokers.is_empty()) else { return };
        let replicas = report.topic.replication_factor;
        let is_replicated = brokers.len() > 1 && replicas.unwrap_or(plan.replication.into()) != 1;
        let start_s = report.started_unix_ms as f64 / 1e3;
        let load = LoadContext {
            start_s,
            end_s: start_s + (last.start.as_secs_f64() + last.length.as_secs_f64()),
            waits_for_followers: plan.acks == Acks::All && is_replicated,
            is_transactional: plan.transaction.is_some(),
            events: &report.events,
            in_flight_max: (plan.depth * plan.producers.div_ceil(brokers.len())) as f64,
            client_delay_s: plan.linger.saturating_add(plan.rtt).as_secs_f64(),
        };
        report.broker.containers =
            brokers.iter().filter_map(|broker| broker.container(start_s, load.end_s)).collect();
        report.broker.containers.sort_by_key(|container| container.broker);
        let peaks = worst(intervals.iter().filter_map(peak).collect(), |peak| peak);
        report.attribution = (!is_foreign && plan.acks != Acks::None && !peaks.is_empty()).then(|| {
            Attribution { intervals: peaks.into_iter().map(|peak| diagnose(peak, load, brokers)).collect() }
        });
    }
}

impl Drop for StageMonitor {
    fn drop(&mut self) {
        self.pollers.end_load();
    }
}

impl StagePollers {
    /// Starts polling a broker, or records why it has no endpoint. The thread is never joined, because a request to a
    /// silent broker cannot be cancelled.
    fn add(self: &Arc<Self>, endpoint: Result<AdminEndpoint, String>, expected: BrokerIdentity) {
        let mut state = self.lock();
        let (pollers, index) = (Arc::clone(self), state.brokers.len());
        state.brokers.push(BrokerHistory::new(expected.node_id));
        let started = endpoint.and_then(|endpoint| {
            let thread = std::thread::Builder::new().name("stages".to_string());
            let spawned = thread.spawn(move || pollers.poll(index, &endpoint, &expected));
            spawned.map_err(|error| format!("cannot start a thread: {error}"))
        });
        if let Err(error) = started {
            state.brokers[index].record_failure(error);
        }
    }

    fn poll(&self, index: usize, endpoint: &AdminEndpoint, expected: &BrokerIdentity) {
        loop {
            let reading = self.read(endpoint, expected);
            let mut state = self.lock();
            match reading {
                Ok(reading) => state.brokers[index].record(reading),
                Err(error) => state.brokers[index].record_failure(sentence(&error)),
            }
            if !state.has_measured {
                state.brokers[index].discard_warm_up();
            }
            let Some(end_s) = state.load_ended_s else {
                drop(
                    self.changed
                        .wait_timeout_while(state, POLL_INTERVAL, |state| state.load_ended_s.is_none()),
                );
                continue;
            };
            if !state.brokers[index].awaits_reading(end_s) || self.time_left(end_s).is_zero() {
                return self.changed.notify_all();
            }
            drop(state);
            std::thread::sleep(FINAL_POLL_INTERVAL);
        }
    }

    fn read(&self, endpoint: &AdminEndpoint, expected: &BrokerIdentity) -> anyhow::Result<StageReading> {
        let requested_s = self.now_s();
        let body = endpoint.request("GET", "/stages")?;
        let received_s = self.now_s();
        let page: StagesPage = serde_json::from_str(&body).context("invalid response to /stages")?;
        expected.verify(page.node_id, page.cluster_id.as_deref())?;
        Ok(StageReading { requested_s, received_s, page })
    }

    /// Makes the polling threads take their last readings, and returns the time at which the load ended.
    fn end_load(&self) -> f64 {
        let end_s = *self.lock().load_ended_s.get_or_insert(self.now_s());
        self.changed.notify_all();
        end_s
    }

    fn time_left(&self, load_ended_s: f64) -> Duration {
        FINISH_TIMEOUT.saturating_sub(Duration::from_secs_f64((self.now_s() - load_ended_s).max(0.0)))
    }

    fn now_s(&self) -> f64 {
        self.clock.common_ns(now_ns()) as f64 / 1e9
    }

    fn lock(&self) -> MutexGuard<'_, PollState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn peak(interval: &Interval) -> Option<LatencyPeak> {
    let response = interval.latency.produce_response.as_ref().filter(|samples| !samples.is_empty())?;
    Some(LatencyPeak {
        start_s: interval.start.as_secs_f64(),
        length_s: interval.length.as_secs_f64(),
        response_max_us: response.max() as f64 / 1e3,
        service_max_us: interval
            .latency
            .produce_service
            .as_ref()
            .map_or(0.0, |samples| samples.max() as f64 / 1e3),
    })
}
