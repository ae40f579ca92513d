//! Extracts the typed facts and measurements of a report, which [`crate::judge`] turns into figures.

use hdrhistogram::Histogram;

use super::validity;
use crate::RunReport;
use crate::compare::metric::scope;
use crate::judge::{
    Distribution, LimitVerdict, LoadShape, Measurement, Noise, Reason, RunFacts, deciding_metrics,
};
use crate::latency::figures::Percentiles;
use crate::latency::percentile::Percentile;
use crate::latency::quantile::{STANDARD_PERCENTILES, value_ns};
use crate::run::data::{Arrivals, CheckVerdict, LatencySet, SloResult};

/// The distances below a percentile at which a histogram is sampled. They cover the usual shares of delayed records.
const SAMPLED_SHARES: [f64; 14] =
    [0.015, 0.02, 0.03, 0.04, 0.05, 0.07, 0.1, 0.13, 0.16, 0.2, 0.3, 0.4, 0.6, 0.8];

/// Returns the names of the metrics that decide for repeated runs of one configuration. The first is the one to show.
pub fn deciding<'a>(reports: impl Iterator<Item = &'a RunReport>) -> Vec<String> {
    deciding_between([reports])
}

/// Like [`deciding`], for several sides.
pub fn deciding_between<'a>(
    sides: impl IntoIterator<Item = impl Iterator<Item = &'a RunReport>>,
) -> Vec<String> {
    let mut facts: Vec<Vec<RunFacts>> = Vec::new();
    for reports in sides {
        // A partial run's rate says nothing about its load.
        let (complete, partial): (Vec<_>, Vec<_>) = reports.partition(|report| !report.partial);
        let counted = if complete.is_empty() { partial } else { complete };
        facts.push(counted.into_iter().map(RunReport::facts).collect());
    }
    deciding_metrics(&facts).into_iter().map(str::to_string).collect()
}

impl RunReport {
    /// Returns the facts that verdicts depend on.
    pub fn facts(&self) -> RunFacts {
        let load = match self.load.arrivals {
            _ if self.produce.response_us.is_none() && self.fetch_us.is_some() => LoadShape::ReadOnly,
            Arrivals::Closed { .. } => LoadShape::ClosedLoop,
            _ if self.load.max_records_per_s.is_some() => LoadShape::ShareOfMax,
            _ => LoadShape::FixedRate,
        };
        // The requests of a closed loop of depth 1 never wait for each other on a connection.
        let is_own_rate = self.load.max_records_per_s.is_some()
            || matches!(self.load.arrivals, Arrivals::Closed { depth: 2.. });

        let conditions = [
            (Reason::DataCheckFailed, self.check.verdict == CheckVerdict::Failed),
            (Reason::Saturated, self.saturation().is_some()),
            (Reason::OwnRate, is_own_rate),
            (Reason::MissedRate, self.load.arrivals.records_per_s().is_some() && !self.validity.kept_up()),
            (Reason::ReplicasBehind, self.replicas_caveat().is_some()),
            (Reason::ConsumersBehind, self.lagging_consumers().is_some()),
            (Reason::Invalid, self.invalid_causes().iter().any(|cause| !cause.is_noise())),
            (Reason::ColdJvm, self.broker.cold_jvm),
            (Reason::GeneratorLimited, self.generator.bottleneck),
        ];
        RunFacts {
            load,
            has_end_to_end: self.end_to_end_us.is_some_and(|latency| latency.p99.is_some()),
            drains: self.drain.is_some(),
            // Reports of 0.3.0 have commands but no pause.
            has_timed_faults: self.has_timed_faults()
                && self.faults.as_ref().is_some_and(|faults| faults.pause_ms.is_some()),
            conditions: conditions
                .into_iter()
                .filter_map(|(reason, applies)| applies.then_some(reason))
                .collect(),
            noise: self.noise(),
            clock_error_us: self.generator.clock_error_us.filter(|_| self.generator.workers.len() > 1),
        }
    }

    fn noise(&self) -> Noise {
        let validity = &self.validity;
        let is_late = validity.suspects_generator(self.generator.bottleneck);
        Noise {
            late_share: if is_late { validity.late_share } else { 0.0 },
            delay_max_us: validity.send_delay.as_ref().map(|delay| delay.max_us),
            stalled_share: validity.stalled_share().unwrap_or(0.0),
            wall_s: self.throughput.wall_s,
        }
    }

    /// Describes the value of the metric at `path`. The run's histograms narrow the bounds of a percentile.
    pub fn measurement(
        &self,
        path: &str,
        value: Option<f64>,
        scale: f64,
        latency: Option<&LatencySet>,
    ) -> Measurement {
        Measurement { distribution: self.distribution(path, latency), ..Measurement::at(path, value, scale) }
    }

    /// Returns what is known about the latencies below the percentile at `path`, or `None` for any other metric.
    pub fn distribution(&self, path: &str, latency: Option<&LatencySet>) -> Option<Distribution> {
        let (operation, percentile) = path.rsplit_once("_us.")?;
        let quantile = percentile.parse::<Percentile>().ok()?.quantile();
        let (stored, histogram, delay_name) = match operation {
            "produce.response" => {
                (self.produce.response_us, latency.map(|set| &set.produce_response), "produce")
            }
            "produce.service" => (self.produce.service_us, latency.map(|set| &set.produce_service), ""),
            "end_to_end" => (self.end_to_end_us, latency.map(|set| &set.end_to_end), "end-to-end"),
            "fetch" => (self.fetch_us, latency.map(|set| &set.fetch), ""),
            _ => (self.named_latency(scope(path)?, operation), None, ""),
        };

        let label = STANDARD_PERCENTILES
            .iter()
            .find(|spec| (spec.quantile - quantile).abs() < 1e-9)
            .map(|spec| spec.label);
        let mut bounds = self.validity.send_delay.iter().flat_map(|delay| &delay.bounds);
        let bound =
            bounds.find(|bound| bound.latency == delay_name && Some(bound.percentile.as_str()) == label);

        let points = match histogram.and_then(Option::as_ref) {
            Some(histogram) => sampled_points(histogram, quantile),
            None => stored_points(&stored?),
        };
        Some(Distribution { quantile, points, without_delay_us: bound.map(|bound| bound.low_us) })
    }

    /// Returns the latency of the group or topic `name` whose path ends with `operation`.
    fn named_latency(&self, name: &str, operation: &str) -> Option<Percentiles> {
        if let Some(group) = self.per_group.iter().find(|group| group.name == name) {
            return group.end_to_end_us;
        }
        let topic = self.per_topic.iter().find(|topic| topic.name == name)?;
        if operation.ends_with("end_to_end") { topic.end_to_end_us } else { topic.produce.response_us }
    }

    /// Judges one SLO of this run.
    pub fn slo_verdict(&self, slo: &SloResult) -> LimitVerdict {
        match slo.value {
            _ if slo.held => LimitVerdict::Met,
            // Late sends may be why too few records were measured.
            None if validity::generator_was_late(self) => LimitVerdict::Open,
            Some(_) if slo.open == Some(true) => LimitVerdict::Open,
            _ => LimitVerdict::Unmet,
        }
    }

    /// The worst verdict on any SLO. A partial run leaves them open.
    pub fn slos_verdict(&self) -> LimitVerdict {
        let verdicts =
            self.slo.iter().map(|slo| if self.partial { LimitVerdict::Open } else { self.slo_verdict(slo) });
        verdicts.max().unwrap_or(LimitVerdict::Met)
    }
}

fn sampled_points(histogram: &Histogram<u64>, quantile: f64) -> Vec<(f64, f64)> {
    let quantiles = SAMPLED_SHARES.into_iter().map(|share| quantile - share).filter(|lower| *lower > 0.0);
    quantiles.chain([0.0]).map(|lower| (lower, value_ns(histogram, lower) as f64 / 1e3)).collect()
}

fn stored_points(stored: &Percentiles) -> Vec<(f64, f64)> {
    let ladder =
        STANDARD_PERCENTILES.iter().zip(stored.ladder()).filter_map(|(spec, us)| Some((spec.quantile, us?)));
    ladder.chain([(0.0, stored.min)]).collect()
}
