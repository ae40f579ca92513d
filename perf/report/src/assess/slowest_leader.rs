//! Divides the time of the Produce requests to a run's slowest broker among the parts that they waited for.

use text::units;

use super::saturation::{BUSY_SHARE, QUEUE_US_MIN};
use crate::RunReport;
use crate::broker::observed::ObservedBroker;
use crate::broker::stages::BrokerStages;
use crate::latency::figures::Produce;
use crate::run::data::{Acks, DurabilityMode};

/// A part limits the producers only if it accounts for this share of a request's time.
pub(crate) const EXPLAINED_SHARE: f64 = 0.5;

/// Shorter times between a client and a broker can be scheduling delays on either host.
const TRANSIT_US_MIN: f64 = 5_000.0;

/// The advice for a window that limits the producers.
pub(crate) const WIDEN: &str = "raise --producers, --batch-size or --depth";

/// The Produce requests to the broker with the highest mean response time.
pub(crate) struct SlowestLeader<'a> {
    name: String,
    /// The mean time from sending a request to its response.
    service_us: f64,
    /// The mean number of requests in flight in an open loop, by Little's law.
    in_flight: f64,
    /// The requests that a connection may have in flight.
    depth: Option<u32>,
    broker: Option<&'a ObservedBroker>,
    stages: Option<&'a BrokerStages>,
    /// The idle round trip, if a network lies between the clients and the broker.
    round_trip_us: Option<f64>,
}

impl<'a> SlowestLeader<'a> {
    pub(crate) fn of(report: &'a RunReport) -> Option<Self> {
        let mean = |produce: &Produce| produce.response_us.map_or(0.0, |us| us.mean);
        let load = report.per_broker.iter().max_by(|a, b| mean(&a.produce).total_cmp(&mean(&b.produce)))?;
        let (response, service) = (load.produce.response_us?, load.produce.service_us?);
        let requests_per_s = load.throughput.records_per_s * service.count as f64 / response.count as f64;

        let broker = report.observed(load.id);
        Some(Self {
            name: format!("broker {}", load.id),
            service_us: service.mean,
            in_flight: requests_per_s * service.mean / 1e6,
            depth: report.setting("load.depth").and_then(|depth| depth.parse().ok()),
            broker,
            stages: broker.and_then(|broker| broker.stages.as_ref()),
            round_trip_us: broker.and_then(|broker| broker.round_trip_us).filter(|_| report.remote.is_some()),
        })
    }

    fn requests(&self) -> String {
        format!("requests to {} took {}", self.name, time(self.service_us))
    }

    fn stage_us(&self, stage: &str) -> Option<f64> {
        Some(self.stages?.produce(stage)?.mean)
    }

    /// The mean wait for journal commits, if acknowledgements wait for them.
    pub(crate) fn disk_us(&self, report: &RunReport) -> Option<f64> {
        if !matches!(report.durability.mode, DurabilityMode::Flushed { .. }) {
            return None;
        }

        self.broker?.commit_wait_us
    }

    /// The mean wait for followers after the leader's own commit, if acknowledgements wait for them.
    pub(crate) fn follower_us(&self, report: &RunReport) -> Option<f64> {
        let waits_for_followers = report.replicas.is_some() && matches!(report.load.acks, Acks::All);
        self.broker?.acknowledge_us.filter(|_| waits_for_followers)
    }

    /// The time that a request lost because the broker held producers back. The broker does not read a connection
    /// while it holds one of its requests, so the others in the window wait in the socket.
    fn held_us(&self) -> Option<f64> {
        let own_us = self.stages?.held_us?;
        Some((own_us * f64::from(self.depth?)).min(self.service_us))
    }

    /// Whether the broker was measured to take requests as they came: it held almost none back, and throttled none.
    fn accepted_promptly(&self) -> bool {
        let is_throttled = self.stages.is_some_and(|stages| stages.throttled_requests != Some(0));
        !is_throttled && self.held_us().is_some_and(|us| us < (1.0 - BUSY_SHARE) * self.service_us)
    }

    /// Whether a wait in the broker accounts for most of a request's time, with the held time if it caused that too.
    pub(crate) fn explains_wait(&self, wait_us: f64, is_cause_of_hold: bool) -> bool {
        let held_us = self.held_us().filter(|_| is_cause_of_hold).unwrap_or(0.0);
        wait_us + held_us >= EXPLAINED_SHARE * self.service_us
    }

    pub(crate) fn waits(&self, wait_us: f64, subject: &str) -> String {
        let held = self.held_us().filter(|us| *us > 0.0 && !self.accepted_promptly());
        let held = held.map(|us| format!(" and about {} held back", time(us))).unwrap_or_default();
        format!("{}, with {} waiting for {subject}{held}", self.requests(), time(wait_us))
    }

    pub(crate) fn replication_limit(&self, report: &RunReport) -> Option<String> {
        let follower_us = self.follower_us(report)?;
        let is_cause_of_hold = self.disk_us(report).is_none_or(|disk_us| disk_us < follower_us);

        self.explains_wait(follower_us, is_cause_of_hold).then(|| {
            let more = report.lagging_replicas().or_else(|| self.full_window(report));
            let more = more.map(|more| format!("; {more}")).unwrap_or_default();
            format!("{}{more}", self.waits(follower_us, "followers"))
        })
    }

    /// Describes the window of a closed loop, which is always full, if the broker would have accepted more.
    pub(crate) fn full_window(&self, report: &RunReport) -> Option<String> {
        let depth = self.depth.filter(|_| report.load.arrivals.records_per_s().is_none())?;
        (self.accepted_promptly() && self.service_us < QUEUE_US_MIN).then(|| {
            format!(
                "the window of {depth} in flight per connection was full and the broker had capacity; {WIDEN}"
            )
        })
    }

    /// The window of a closed loop is the limit if requests queued neither in the broker nor on the way to it.
    pub(crate) fn closed_loop_limit(&self, report: &RunReport) -> Option<String> {
        let broker_us = self.stage_us("total")?;
        let transit_us = self.service_us - broker_us - self.idle_round_trip_us(report);
        let has_no_queue = transit_us < TRANSIT_US_MIN && report.deferred_work().is_none();

        let window = self.full_window(report).filter(|_| has_no_queue)?;
        Some(format!("{}; {window}", self.requests()))
    }

    fn idle_round_trip_us(&self, report: &RunReport) -> f64 {
        report.load.rtt_ms * 1e3 + self.round_trip_us.unwrap_or(0.0)
    }

    /// The window is full behind any limit. It is the limit itself only if requests are about as fast as without load.
    pub(crate) fn window_limit(&self, report: &RunReport) -> Option<String> {
        let depth = self.depth?;
        // With few partitions, a producer may write to only one broker.
        let connections = (f64::from(report.load.producers) / report.per_broker.len() as f64).ceil();
        let is_full = report.load.arrivals.records_per_s().is_none()
            || self.in_flight >= EXPLAINED_SHARE * f64::from(depth) * connections;

        let idle_us = self.idle_round_trip_us(report);
        let link_us = idle_us.min(self.service_us - self.stage_us("total").unwrap_or(0.0));
        (is_full && link_us >= EXPLAINED_SHARE * self.service_us).then(|| {
            format!(
                "{} with {depth} allowed in flight per connection, and an idle round trip takes {}; {WIDEN}",
                self.requests(),
                time(idle_us)
            )
        })
    }

    /// Detects a queue on the link: the time between the client's and the broker's timestamps grew under load.
    pub(crate) fn network_limit(&self, report: &RunReport) -> Option<String> {
        let broker = self.broker.filter(|_| self.round_trip_us.is_some())?;
        // Requests also wait in the socket of a broker that is busy, paused, holding producers back or enforcing a quota.
        let peak = report.attribution.as_ref()?.intervals.first()?;
        let read_promptly = (broker.busy_polls || broker.busiest_core()? < EXPLAINED_SHARE)
            && peak.broker.is_none()
            && self.accepted_promptly();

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

pub(crate) fn time(us: f64) -> String {
    units::with_unit(us, "us")
}
