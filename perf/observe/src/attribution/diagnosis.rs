//! Chooses the cause of a latency peak. The first rule that applies wins:
//!
//! 1. A request spent at least half of the peak inside a broker. Its longest stage is the cause, unless the broker was
//!    throttled or stalled, which lengthens whichever stage a request happens to be in.
//! 2. Requests waited before a broker read them, because it was throttled, saturated or held all requests that the
//!    producers may have in flight.
//! 3. The peak is unexplained.
//!
//! Requests also queue while they wait for a failed broker, so queueing is never the cause during a failover.

use report::broker::attribution::{AttributedInterval, LatencyCause, LatencyPeak};
use report::traffic::events::{EventKind, TimelineEvent};
use text::units;

use super::activity::{BrokerActivity, StageSeconds};
use super::history::{BrokerHistory, MetricsGap};
use super::window::EvidenceWindow;

/// The fraction of a latency peak that a cause must account for in the broker's metrics.
const EXPLAINED_SHARE: f64 = 0.5;

/// The fraction of a latency peak that disk time must account for to be its cause. It is below one half, because a
/// request on a slow disk also queues for the previous flush before its own flush begins.
const DISK_SHARE: f64 = 0.4;

/// The fraction of a latency peak that a core's stall must account for to be its cause. It is below one half, because
/// a stall is measured only from when the core's next timer was due.
const STALL_SHARE: f64 = 0.33;

/// The properties of the load that the diagnosis rules need.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoadContext<'a> {
    /// The start and end of the measurement.
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    pub(super) waits_for_followers: bool,
    pub(super) is_transactional: bool,
    pub(super) events: &'a [TimelineEvent],
    /// The maximum number of Produce requests that can be in flight to one broker.
    pub(super) in_flight_max: f64,
    /// The client-side delay from `--linger` and `--rtt`.
    pub(super) client_delay_s: f64,
}

struct Finding {
    cause: LatencyCause,
    broker: Option<i32>,
    evidence: String,
}

impl Finding {
    fn at(broker: i32, cause: LatencyCause, evidence: String) -> Finding {
        Finding { cause, broker: Some(broker), evidence }
    }
}

pub(super) fn diagnose(
    peak: LatencyPeak,
    load: LoadContext<'_>,
    brokers: &[BrokerHistory],
) -> AttributedInterval {
    let (response_s, service_s) = (peak.response_max_us / 1e6, peak.service_max_us / 1e6);
    let interval = EvidenceWindow {
        start_s: load.start_s + peak.start_s,
        end_s: load.start_s + peak.end_s(),
        peak_s: response_s,
    };
    let diagnosis = Diagnosis { load, brokers, interval, response_s, service_s };
    let finding = diagnosis
        .inside_broker()
        .or_else(|| diagnosis.before_broker())
        .unwrap_or_else(|| diagnosis.unexplained());
    let Finding { cause, broker, evidence } = diagnosis.with_failover(finding);
    AttributedInterval { peak, cause, broker, evidence }
}

struct Diagnosis<'a> {
    load: LoadContext<'a>,
    brokers: &'a [BrokerHistory],
    interval: EvidenceWindow,
    response_s: f64,
    service_s: f64,
}

impl Diagnosis<'_> {
    /// Returns the time window in which the slowest record may have been acknowledged. For the run's last interval,
    /// the window is extended, because that interval also includes responses that arrive after its end.
    fn completion(&self) -> EvidenceWindow {
        let drain_s = if self.interval.end_s >= self.load.end_s { self.response_s } else { 0.0 };
        EvidenceWindow { end_s: self.interval.end_s + drain_s, ..self.interval }
    }

    /// Returns the earliest time for which the slowest record may have been scheduled.
    fn wait_start_s(&self) -> f64 {
        (self.interval.start_s - self.response_s).max(self.load.start_s)
    }

    /// Returns each broker's activity while the slowest record may have been waiting.
    fn during_wait(&self) -> impl Iterator<Item = (i32, BrokerActivity)> {
        let window = EvidenceWindow { start_s: self.wait_start_s(), ..self.completion() };
        self.brokers.iter().map(move |broker| (broker.id(), broker.activity(window)))
    }

    /// Whether the slowest record spent most of its time in the producer.
    fn waited_to_be_sent(&self) -> bool {
        self.service_s < EXPLAINED_SHARE * self.response_s
    }

    fn is_client_delay(&self) -> bool {
        self.load.client_delay_s >= EXPLAINED_SHARE * self.response_s
    }

    fn slowest_span(&self) -> Option<(&BrokerHistory, BrokerActivity)> {
        let spans = self
            .brokers
            .iter()
            .flat_map(|broker| broker.spans(self.completion()).map(move |span| (broker, span)));
        spans.max_by(|(_, a), (_, b)| a.slowest.total.total_cmp(&b.slowest.total))
    }

    fn inside_broker(&self) -> Option<Finding> {
        let (broker, span) = self.slowest_span()?;
        let total = span.slowest.total;
        if total < EXPLAINED_SHARE * self.response_s {
            return None;
        }
        // Extend the window backwards by the request's duration. Each stage is recorded when it ends, so the
        // request's earlier stages may appear in earlier readings.
        let end_s = span.end_s.min(self.completion().end_s);
        let window = EvidenceWindow { start_s: span.start_s - total, end_s, ..self.interval };
        let (id, activity) = (broker.id(), broker.activity(window));
        if let Some(finding) = throttling(id, &activity, total).or_else(|| stall(id, &activity, total)) {
            return Some(finding);
        }
        let (cause, stage, seconds) = self.longest_stage(StageSeconds { total, ..activity.slowest });
        let evidence = format!(
            "requests on broker {id} took up to {}, with up to {} {stage}",
            time(total),
            time(seconds)
        );
        let follower =
            if cause == LatencyCause::Replication { self.slow_follower(id, window, seconds) } else { None };
        Some(match follower {
            Some(follower) => Finding { evidence: format!("{evidence}; {}", follower.evidence), ..follower },
            None => Finding::at(id, cause, evidence),
        })
    }

    fn longest_stage(&self, stages: StageSeconds) -> (LatencyCause, &'static str, f64) {
        let after_commit = stages.after_commit();
        let (cause, stage, seconds) = if stages.disk >= DISK_SHARE * stages.total {
            (LatencyCause::Disk, "in journal writes and flushes", stages.disk)
        } else if self.load.is_transactional && stages.queue >= after_commit {
            // The cause is ambiguous. A wait for the transaction coordinator counts as the `append` stage, and as the
            // `parse` stage for the connection's later requests, so it looks like queueing.
            (LatencyCause::Unexplained, "queued or waiting for the transaction coordinator", stages.queue)
        } else if stages.queue >= after_commit {
            (LatencyCause::Queueing, "queued before the journal write", stages.queue)
        } else if self.load.waits_for_followers {
            (LatencyCause::Replication, "waiting for followers", after_commit)
        } else {
            (LatencyCause::Queueing, "waiting for a core or an earlier response", after_commit)
        };
        // Cap the time at the total. It is a sum of per-stage maxima, which can belong to different requests.
        (cause, stage, seconds.min(stages.total))
    }

    /// Looks for another broker whose own metrics explain the leader's wait for followers.
    fn slow_follower(&self, leader: i32, window: EvidenceWindow, wait_s: f64) -> Option<Finding> {
        let others = || self.brokers.iter().filter(|broker| broker.id() != leader);
        let impaired = others().filter_map(|broker| {
            let (id, activity) = (broker.id(), broker.activity(window));
            let disk_s = activity.slowest.disk;
            if let Some(finding) = throttling(id, &activity, wait_s) {
                return Some((activity.throttled_within(wait_s), finding));
            }
            if let Some(finding) = stall(id, &activity, wait_s) {
                return Some((activity.stall_s, Finding { cause: LatencyCause::Replication, ..finding }));
            }
            let evidence = format!("journal writes and flushes on broker {id} took up to {}", time(disk_s));
            (disk_s >= DISK_SHARE * wait_s).then(|| (disk_s, Finding::at(id, LatencyCause::Disk, evidence)))
        });
        let failed = others().find_map(|broker| {
            let gap = broker.gap(window)?;
            gap.is_new_outage.then(|| Finding::at(broker.id(), LatencyCause::Replication, gap.description))
        });
        failed.or_else(|| strongest(impaired))
    }

    fn before_broker(&self) -> Option<Finding> {
        // The rules below rely on indirect evidence, so do not apply them if there is any other plausible
        // explanation.
        let is_doubtful = self.is_client_delay()
            || self.during_wait().any(|(_, activity)| activity.restarted || activity.exceeded_client_quota);
        if is_doubtful {
            return None;
        }
        let leaders = || self.during_wait().filter(|(_, activity)| activity.sum.total > 0.0);
        let throttled =
            leaders().filter_map(|(id, a)| Some((a.throttled_s, throttling(id, &a, self.response_s)?)));
        let saturated = leaders().filter_map(|(id, a)| Some((a.busy_share(), saturation(id, &a)?)));
        let full = leaders().filter_map(|(id, a)| Some((a.requests_in_flight(), self.backpressure(id, &a)?)));
        strongest(throttled).or_else(|| strongest(saturated)).or_else(|| strongest(full))
    }

    /// Detects an overloaded broker, which makes records queue in the producers although no single request is slow.
    fn backpressure(&self, id: i32, activity: &BrokerActivity) -> Option<Finding> {
        let in_flight = activity.requests_in_flight();
        // If the slow requests spent their time elsewhere, such as on the link to another broker, this one is only busy.
        let held_them = activity.slowest.total >= EXPLAINED_SHARE * self.service_s;
        if !held_them || !self.waited_to_be_sent() || in_flight < EXPLAINED_SHARE * self.load.in_flight_max {
            return None;
        }
        let (cause, stage, seconds) = self.longest_stage(activity.sum);
        let evidence = format!(
            "records queued in the producers while broker {id} held {in_flight:.1} requests on average, which spent {} \
             of their time {stage}",
            units::percent(seconds / activity.sum.total)
        );
        Some(Finding::at(id, cause, evidence))
    }

    /// Returns a broker that has no metrics for the time in which the slowest record waited, preferring one that
    /// failed during that time.
    fn metrics_gap(&self) -> Option<(i32, MetricsGap)> {
        let window = EvidenceWindow { start_s: self.wait_start_s(), ..self.interval };
        let gaps = self.brokers.iter().filter_map(|broker| Some((broker.id(), broker.gap(window)?)));
        gaps.min_by_key(|(_, gap)| !gap.is_new_outage)
    }

    /// Returns a leader change that happened while the slowest record waited, or else a leader outage in that time.
    fn leader_event(&self) -> Option<&TimelineEvent> {
        let coinciding = self.load.events.iter().filter(|event| {
            let start_s = self.load.start_s + event.start_s;
            matches!(event.kind, EventKind::LeaderChange | EventKind::LeaderUnavailable)
                && start_s < self.completion().end_s
                && start_s + event.length_s >= self.wait_start_s()
        });
        coinciding.min_by_key(|event| event.kind != EventKind::LeaderChange)
    }

    /// Adds any failover that coincides with the latency peak to the finding. Also withdraws the blame from a broker
    /// that may only have been waiting for that failover.
    fn with_failover(&self, mut finding: Finding) -> Finding {
        let event = self.leader_event();
        if matches!(finding.cause, LatencyCause::Queueing | LatencyCause::Unexplained) {
            if let Some((id, gap)) = self.metrics_gap().filter(|(_, gap)| gap.is_new_outage) {
                if (finding.cause, finding.broker) != (LatencyCause::Unexplained, Some(id)) {
                    finding = Finding::at(id, LatencyCause::Unexplained, gap.description);
                }
            } else if event.is_some() && finding.cause == LatencyCause::Queueing {
                (finding.cause, finding.broker) = (LatencyCause::Unexplained, None);
            }
        }
        if let Some(event) = event {
            finding.evidence = format!("{}; {}", event.sentence(), finding.evidence);
        }
        finding
    }

    fn unexplained(&self) -> Finding {
        let cause = LatencyCause::Unexplained;
        let stalled =
            self.during_wait().filter_map(|(id, a)| Some((a.stall_s, stall(id, &a, self.response_s)?)));
        if let Some(finding) = strongest(stalled).filter(|_| !self.is_client_delay()) {
            return Finding { cause, ..finding };
        }
        if let Some((id, gap)) = self.metrics_gap() {
            return Finding { cause, broker: gap.is_new_outage.then_some(id), evidence: gap.description };
        }
        let hint = if self.is_client_delay() {
            format!("--linger and --rtt add up to {}", time(self.load.client_delay_s))
        } else if let Some((id, _)) = self.during_wait().find(|(_, activity)| activity.exceeded_client_quota)
        {
            format!("broker {id} enforced a client quota")
        } else if self.waited_to_be_sent() {
            "the record spent most of its time in the producer".to_string()
        } else {
            "check the network and CPU contention on the hosts".to_string()
        };
        let slowest = time(self.slowest_span().map_or(0.0, |(_, span)| span.slowest.total));
        Finding {
            cause,
            broker: None,
            evidence: format!("no request spent more than {slowest} in a broker; {hint}"),
        }
    }
}

fn throttling(id: i32, activity: &BrokerActivity, wait_s: f64) -> Option<Finding> {
    let BrokerActivity { throttled_periods, periods, .. } = *activity;
    (throttled_periods > 0 && activity.throttled_within(wait_s) >= EXPLAINED_SHARE * wait_s).then(|| {
        let evidence = format!(
            "broker {id} used up its CPU quota in {throttled_periods} of {periods} periods, and was paused for about {} \
             in each",
            time(activity.throttle_pause_s())
        );
        Finding::at(id, LatencyCause::CpuThrottling, evidence)
    })
}

fn saturation(id: i32, activity: &BrokerActivity) -> Option<Finding> {
    let evidence = format!("a core of broker {id} was {} busy", units::percent(activity.busy_share()));
    activity.is_saturated().then(|| Finding::at(id, LatencyCause::Queueing, evidence))
}

fn stall(id: i32, activity: &BrokerActivity, wait_s: f64) -> Option<Finding> {
    if activity.stall_s <= STALL_SHARE * wait_s {
        return None;
    }
    let evidence =
        format!("broker {id} was paused, blocked or starved of CPU for at least {}", time(activity.stall_s));
    saturation(id, activity).or(Some(Finding::at(id, LatencyCause::Unexplained, evidence)))
}

fn strongest(weighted: impl Iterator<Item = (f64, Finding)>) -> Option<Finding> {
    weighted.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, finding)| finding)
}

fn time(seconds: f64) -> String {
    units::latency((seconds * 1e9) as u64)
}
