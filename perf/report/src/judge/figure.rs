//! Turns a measurement into a figure: its value, the bounds that noise and the load generator leave, and the reasons.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::facts::{Noise, Reason, RunFacts};
use super::unit::MetricUnit;

/// Late sends can explain a rate shortfall of up to this multiple of their share of all sends. It exceeds 1, because
/// a stalled generator also leaves responses unread.
pub(crate) const LATE_REACH: f64 = 1.1;

/// What a metric measures, which decides the conditions that qualify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FigureKind {
    /// Records or bytes per second, or the share of a planned rate.
    Throughput,
    /// The time of a request, as one process measured it.
    Latency,
    /// A latency that may span the clocks of two hosts.
    EndToEnd,
    /// Any other time, such as the pause of a failover.
    Duration,
    /// CPU time, which is comparable only for the same work.
    Cost,
    /// A count or a size.
    Other,
}

impl FigureKind {
    /// Classifies a metric by its path in `report.json`.
    pub fn of(path: &str) -> FigureKind {
        match MetricUnit::of(path) {
            _ if path == "broker.cpu_seconds" => FigureKind::Cost,
            _ if path.ends_with("_per_s") || path == "validity.achieved_share" => FigureKind::Throughput,
            MetricUnit::Microseconds if path.contains("end_to_end_us.") => FigureKind::EndToEnd,
            MetricUnit::Microseconds => FigureKind::Latency,
            MetricUnit::Milliseconds | MetricUnit::Seconds => FigureKind::Duration,
            MetricUnit::Bytes | MetricUnit::Share | MetricUnit::Number => FigureKind::Other,
        }
    }

    /// Whether this is the time of single requests or records.
    pub fn is_latency(self) -> bool {
        matches!(self, FigureKind::Latency | FigureKind::EndToEnd)
    }

    fn is_qualified_by(self, condition: Reason) -> bool {
        match condition {
            Reason::Saturated | Reason::OwnRate => self.is_latency(),
            Reason::MissedRate | Reason::ReplicasBehind | Reason::ConsumersBehind => {
                self.is_latency() || self == FigureKind::Cost
            }
            Reason::GeneratorLimited => self.is_latency() || self == FigureKind::Throughput,
            _ => true,
        }
    }
}

/// The latencies below a percentile, from which its lower bound follows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Distribution {
    /// The percentile's quantile.
    pub quantile: f64,
    /// Lower quantiles, each with its latency in microseconds.
    pub points: Vec<(f64, f64)>,
    /// The lowest value that the percentile could have without the send delay, if that was computed from each record's.
    pub without_delay_us: Option<f64>,
}

/// One metric of one run.
#[derive(Debug, Clone, PartialEq)]
pub struct Measurement {
    /// What the metric measures.
    pub kind: FigureKind,
    /// The value, or `None` if the run lacks it.
    pub value: Option<f64>,
    /// For a time, the microseconds in one unit of the value.
    pub unit_us: f64,
    /// For a percentile, the latencies below it.
    pub distribution: Option<Distribution>,
}

impl Measurement {
    /// The measurement of the metric at `path` in `report.json`, whose value has been multiplied by `scale`.
    pub fn at(path: &str, value: Option<f64>, scale: f64) -> Measurement {
        let unit_us = MetricUnit::of(path).microseconds().unwrap_or(1.0) / scale;
        Measurement { kind: FigureKind::of(path), value, unit_us, distribution: None }
    }

    /// The lowest time, in microseconds, that this noise may have stretched to `measured_us`.
    ///
    /// Each source of noise delayed only some share of the records, and none by more than some time. Either fact gives
    /// a bound, so the best combination counts.
    fn low_us(&self, measured_us: f64, noise: &Noise) -> f64 {
        let by_delay = self.distribution.as_ref().and_then(|known| known.without_delay_us);
        let late = match by_delay {
            _ if noise.late_share == 0.0 => [(0.0, 0.0); 2],
            Some(low_us) => [(0.0, (measured_us - low_us).max(0.0)); 2],
            None => [(noise.late_share, 0.0), (0.0, noise.delay_max_us.unwrap_or(f64::INFINITY))],
        };
        let stalls = [(noise.stalled_share, 0.0), (0.0, noise.stalled_share * noise.wall_s * 1e6)];

        let without_slowest = |share: f64| match &self.distribution {
            _ if share == 0.0 => measured_us,
            Some(Distribution { quantile, points, .. }) => {
                let below = points.iter().filter(|(point, _)| *point <= quantile - share);
                below.map(|(_, us)| us.min(measured_us)).fold(0.0, f64::max)
            }
            None => 0.0,
        };
        let bounds = late.into_iter().flat_map(|(late_share, late_us)| {
            stalls.map(|(stalled_share, stalled_us)| {
                without_slowest(late_share + stalled_share) - late_us - stalled_us
            })
        });
        bounds.fold(0.0, f64::max)
    }
}

/// A measured value, and the range in which it would lie with an ideal host and load generator.
#[derive(Debug, Clone, PartialEq)]
pub struct Figure {
    /// The measured value, or `None` if the run lacks it.
    pub value: Option<f64>,
    /// The lower bound.
    pub low: f64,
    /// The upper bound, which may be infinite.
    pub high: f64,
    /// The conditions that qualify the value.
    pub reasons: BTreeSet<Reason>,
}

impl Figure {
    /// Judges one measurement of a run.
    pub fn of(facts: &RunFacts, measurement: &Measurement) -> Figure {
        let Measurement { kind, value, unit_us, .. } = *measurement;
        let reasons = facts.conditions.iter().copied().filter(|condition| kind.is_qualified_by(*condition));
        let measured = value.unwrap_or(f64::NAN);
        let mut figure = Figure { value, low: measured, high: measured, reasons: reasons.collect() };
        if value.is_none() {
            return figure;
        }

        let (noise, is_limited) = (&facts.noise, figure.has(Reason::GeneratorLimited));
        match kind {
            FigureKind::Cost | FigureKind::Other => return figure,
            FigureKind::Throughput => {
                let usable_share = 1.0 - noise.stalled_share - noise.late_share * LATE_REACH;
                figure.high =
                    if is_limited || usable_share <= 0.0 { f64::INFINITY } else { measured / usable_share };
            }
            // A saturated generator also reads its responses late, which no send delay shows.
            _ if is_limited => figure.low = 0.0,
            _ if noise.is_none() => {}
            _ => figure.low = measurement.low_us(measured * unit_us, noise) / unit_us,
        }

        if kind == FigureKind::EndToEnd
            && facts.clock_error_us.is_some_and(|error_us| measured * unit_us <= error_us)
        {
            figure.reasons.insert(Reason::WithinClockError);
        }
        figure
    }

    /// Whether this reason qualifies the figure.
    pub fn has(&self, reason: Reason) -> bool {
        self.reasons.contains(&reason)
    }
}
