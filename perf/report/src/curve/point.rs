//! One tested rate of a sweep.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use text::units;

use super::consumers::ConsumerProgress;
use crate::broker::backlog::BacklogGrowth;
use crate::latency::figures::Percentiles;
use crate::latency::percentile::Percentile;
use crate::latency::quantile::STANDARD_PERCENTILES;
use crate::run::data::{LatencySet, RATE_TOLERANCE, SloResult};
use crate::traffic::fault_outcome::FaultOutcome;

/// One tested rate.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CurvePoint {
    /// Planned records per second; 0 for a closed loop.
    pub records_per_s: f64,
    /// Acknowledged records per second.
    pub achieved_records_per_s: f64,
    /// Acknowledged megabytes (10^6) of keys and values per second.
    pub mb_per_s: f64,
    /// The acknowledged rate as a fraction of the planned rate, from 0 to 1.
    pub achieved_share: f64,
    /// Fraction of sends that were late, from 0 to 1.
    pub late_share: f64,
    /// Whether the run is noisy or invalid. If the rate passed nevertheless, its latencies are upper bounds.
    pub invalid: bool,
    /// Whether the rate is sustainable.
    pub held: bool,
    /// Why the rate is not sustainable. `None` if it is sustainable, or if the run was interrupted.
    pub stopped_by: Option<LimitingFactor>,
    /// The reason in `stopped_by` as text, with the measured values.
    pub reason: Option<String>,
    /// Scheduled send to acknowledgement.
    pub response_us: Option<Percentiles>,
    /// Scheduled send to the consumer.
    pub end_to_end_us: Option<Percentiles>,
    /// Response time percentiles that a latency limit requires but that are not in `response_us`.
    pub other_response_us: BTreeMap<String, f64>,
    /// End-to-end percentiles that a latency limit requires but that are not in `end_to_end_us`.
    pub other_end_to_end_us: BTreeMap<String, f64>,
    /// `None` without consumers.
    pub consumers: Option<ConsumerProgress>,
    /// The growth of the journal backlog, if the results depend on it.
    pub backlog: Option<BacklogGrowth>,
    /// How the replicas fell behind, even if they recovered and the rate passed.
    pub replicas_note: Option<String>,
    /// How a client quota limited the run, if one did.
    pub throttling: Option<String>,
    /// What could not be observed of the hosts, the replicas and the journal backlog.
    pub monitoring_notes: Vec<String>,
    /// The failed checks of the broker hosts.
    pub host_warnings: Vec<String>,
    /// The effect of the faults during the trial. `None` if there were none, or a broker was only down throughout.
    pub faults: Option<FaultOutcome>,
    /// The result of each `--slo`.
    pub slo: Vec<SloResult>,
    /// CPU time of all brokers during the measurement, if it is known.
    pub cpu_seconds: Option<f64>,
    /// The CPU time per 10^9 acknowledged bytes, which equals nanoseconds per byte.
    pub cpu_seconds_per_gb: Option<f64>,
    /// The run's subdirectory.
    pub run: String,
    /// Whether the broker was saturated, so that the latencies are mostly queueing time.
    pub saturated: bool,
    /// The number of produce requests that the latencies come from.
    pub requests: Option<u64>,
    /// The other trials of this rate.
    pub repeats: Vec<CurvePoint>,
}

impl CurvePoint {
    /// Returns whether this rate passed, failed or could not be assessed.
    pub fn status(&self) -> RateStatus {
        use LimitingFactor::{
            Consumers, Data, Generator, Host, Incomplete, Latency, Rate, Refused, Replicas, Samples, Slo,
        };
        match self.stopped_by {
            None if self.held => RateStatus::Passed,
            Some(Latency | Rate | Consumers | Replicas | Slo | Refused | Data) => RateStatus::Failed,
            None | Some(Generator | Host | Samples | Incomplete) => RateStatus::NotAssessed,
        }
    }

    /// Why the rate did not pass, or the caveat with which it passed.
    pub fn explanation(&self) -> Option<String> {
        if self.held {
            // Only noise or a backlog from the warm-up can make a run that passes less than valid.
            let has_caught_up = self.achieved_share > 1.0 + RATE_TOLERANCE;
            let cause = if has_caught_up { "exceeded its rate" } else { "was noisy" };
            let bounded = self.invalid.then(|| format!("the run {cause}, so its latencies are upper bounds"));
            let backlog = self.backlog_growth().map(BacklogGrowth::brief);
            return self
                .throttling
                .clone()
                .into_iter()
                .chain(backlog)
                .chain(bounded)
                .reduce(|a, b| format!("{a}; {b}"));
        }
        let general = self.stopped_by.map_or("interrupted", LimitingFactor::words);
        let reason = self.reason.as_deref().unwrap_or(general);
        Some(
            self.throttling
                .as_ref()
                .map_or(reason.to_string(), |throttling| format!("{reason}; {throttling}")),
        )
    }

    /// The fastest growth of the journal backlog in the trials that passed.
    pub fn backlog_growth(&self) -> Option<BacklogGrowth> {
        let passed = self.trials().filter(|trial| trial.held);
        passed.filter_map(|trial| trial.backlog).max_by(|a, b| a.mb_per_s.total_cmp(&b.mb_per_s))
    }

    /// The status and its explanation.
    pub fn verdict(&self) -> String {
        let word = self.status().word();
        self.explanation().map_or_else(|| word.to_string(), |reason| format!("{word}: {reason}"))
    }

    /// A latency in microseconds; `None` if it was not measured or has too few samples.
    pub fn latency_us(&self, latency: PointLatency, percentile: Percentile) -> Option<f64> {
        let (usual, other) = match latency {
            PointLatency::Response => (self.response_us, &self.other_response_us),
            PointLatency::EndToEnd => (self.end_to_end_us, &self.other_end_to_end_us),
        };
        match ladder_index(percentile) {
            Some(index) => usual?.ladder()[index],
            None => other.get(&percentile.key()).copied(),
        }
    }

    /// A few words to show beside a latency that must not be taken at face value. The records of one request are
    /// delayed together, so a percentile needs enough requests as well as enough records.
    pub fn latency_mark(&self, percentile: Percentile) -> Option<String> {
        if self.throttling.is_some() {
            return Some("throttled".to_string());
        }
        if self.saturated || self.stopped_by == Some(LimitingFactor::Rate) {
            return Some("saturated".to_string());
        }
        let few = self.requests.filter(|requests| *requests < percentile.samples_needed())?;
        Some(format!("only {}", units::counted(few, "request")))
    }

    /// Makes `percentiles` available from [`CurvePoint::latency_us`].
    pub fn add_percentiles(&mut self, percentiles: &[Percentile], samples: &LatencySet) {
        for (values, histogram) in [
            (&mut self.other_response_us, &samples.produce_response),
            (&mut self.other_end_to_end_us, &samples.end_to_end),
        ] {
            let others = percentiles.iter().filter(|percentile| ladder_index(**percentile).is_none());
            values.extend(others.filter_map(|other| Some((other.key(), other.us(histogram.as_ref()?)?))));
        }
    }
}

fn ladder_index(percentile: Percentile) -> Option<usize> {
    STANDARD_PERCENTILES.iter().position(|spec| Percentile::from(*spec) == percentile)
}

/// Records per second as a whole number: `20,000`.
pub fn rate_text(records_per_s: f64) -> String {
    units::grouped(records_per_s.round() as u64)
}

/// The kinds of latency that are recorded for each tested rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointLatency {
    /// Scheduled send to acknowledgement.
    Response,
    /// Scheduled send to the consumer.
    EndToEnd,
}

impl PointLatency {
    /// Both kinds of latency, in the order of charts and columns.
    pub const ALL: [Self; 2] = [Self::Response, Self::EndToEnd];

    /// Returns the name for column headings.
    pub fn word(self) -> &'static str {
        match self {
            Self::Response => "produce",
            Self::EndToEnd => "end-to-end",
        }
    }

    /// The path of a percentile within a point's JSON.
    pub fn key(self, percentile: Percentile) -> String {
        let prefix = if ladder_index(percentile).is_some() { "" } else { "other_" };
        let name = if self == Self::Response { "response_us" } else { "end_to_end_us" };
        format!("{prefix}{name}.{}", percentile.key())
    }
}

/// The verdict on one rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RateStatus {
    /// The rate is sustainable.
    Passed,
    /// The rate is not sustainable.
    Failed,
    /// The run does not show whether the rate is sustainable.
    NotAssessed,
}

impl RateStatus {
    /// Returns the display text.
    pub fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::NotAssessed => "not assessed",
        }
    }
}

/// Why a rate did not pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitingFactor {
    /// The `--limit` of an earlier release was exceeded.
    Latency,
    /// The acknowledged rate missed the planned rate.
    Rate,
    /// The consumers' backlog grew.
    Consumers,
    /// Followers left the ISR, or their lag grew.
    Replicas,
    /// An `--slo` was violated.
    Slo,
    /// The rate failed while the load generator was late or saturated.
    Generator,
    /// The rate failed while CPU steal time was high.
    Host,
    /// Requests were rejected or received no response.
    Refused,
    /// Records were lost, duplicated, reordered or corrupted.
    Data,
    /// The metric of a limit was not measured or has too few samples.
    Samples,
    /// The run is partial or otherwise invalid.
    Incomplete,
}

impl LimitingFactor {
    /// Returns the display text.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Latency => "latency above the limit",
            Self::Rate => "broker throughput below the planned rate",
            Self::Consumers => "a growing consumer backlog",
            Self::Replicas => "replicas that fell behind",
            Self::Slo => "a violated --slo",
            Self::Generator => "late sends by the load generator",
            Self::Host => "high CPU steal time",
            Self::Refused => "rejected or unanswered requests",
            Self::Data => "data check errors",
            Self::Samples => "too few samples for the percentile",
            Self::Incomplete => "an incomplete run",
        }
    }
}
