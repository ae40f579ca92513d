//! One metric of every variant of a comparison.

use report::compare::metric;
use report::compare::source::{Distribution, LatencySummary, Operation, Source};
use report::compare::stats::{self, BetterDirection};
use report::latency::percentile::Percentile;
use report::{Run, RunReport};
use text::units;

use crate::answer::capitalized;

/// A variant's value, and the range of its runs if it has several.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VariantValue {
    pub(crate) value: f64,
    pub(crate) range: Option<(f64, f64)>,
    /// The number of runs that have a value.
    pub(crate) runs: usize,
}

impl VariantValue {
    fn of_runs(mut values: Vec<f64>) -> Option<VariantValue> {
        values.sort_by(f64::total_cmp);
        let range = if let [low, .., high] = values[..] { Some((low, high)) } else { None };
        Some(VariantValue { runs: values.len(), value: stats::median(values)?, range })
    }
}

/// One metric of every variant.
#[derive(Debug)]
pub(crate) struct MetricSeries {
    /// The metric's name at the start of a sentence.
    pub(crate) title: String,
    pub(crate) unit: String,
    pub(crate) better: BetterDirection,
    /// Set if the metric is a percentile of a histogram.
    pub(crate) latency: Option<(Operation, Percentile)>,
    /// Whether the metric describes the effect of a fault.
    pub(crate) is_of_fault: bool,
    /// One element for each source.
    pub(crate) values: Vec<Option<VariantValue>>,
}

impl MetricSeries {
    /// The metric that `--metric` calls `name`, or `None` if no source has it.
    pub(crate) fn named(sources: &[Source], name: &str) -> Option<MetricSeries> {
        let (name, spec) = metric::lookup(name)?;
        let latency = spec
            .path
            .split_once("_us.")
            .and_then(|(tag, percentile)| Operation::from_tag(tag).zip(percentile.parse().ok()));

        let series = match latency {
            Some((operation, percentile)) => MetricSeries::percentile(sources, operation, percentile),
            None => {
                let values = medians(sources, |report| spec.of(&metric::report(report)));
                MetricSeries {
                    title: title(&name, &spec.label),
                    unit: spec.unit,
                    better: spec.better,
                    latency: None,
                    is_of_fault: ["faults.", "failover."]
                        .iter()
                        .any(|section| spec.path.starts_with(section)),
                    values,
                }
            }
        };
        series.values.iter().any(Option::is_some).then_some(series)
    }

    /// A percentile of each source: the median of its runs, as in a verdict, or that of an imported file.
    pub(crate) fn percentile(
        sources: &[Source],
        operation: Operation,
        percentile: Percentile,
    ) -> MetricSeries {
        let of_source = |source: &Source| {
            if source.runs.is_some() {
                let of_runs = runs(source).filter_map(|run| percentile.us(operation.samples(&run.latency)?));
                return VariantValue::of_runs(of_runs.collect());
            }

            let value = match source.latency.get(&operation).or(source.latency.get(&Operation::Unknown))? {
                Distribution::Samples(histogram) => percentile.us(histogram)?,
                Distribution::Quantiles { summary, .. } => {
                    let column =
                        LatencySummary::COLUMNS.iter().position(|(key, _)| *key == percentile.key())?;
                    summary.values()[column]?
                }
            };
            Some(VariantValue { value, range: None, runs: 1 })
        };

        MetricSeries {
            title: format!("{} {percentile}", operation.title()),
            unit: "us".to_string(),
            better: BetterDirection::Lower,
            latency: Some((operation, percentile)),
            is_of_fault: false,
            values: sources.iter().map(of_source).collect(),
        }
    }

    /// The percentile in a column of [`LatencySummary`].
    pub(crate) fn column(sources: &[Source], operation: Operation, column: usize) -> MetricSeries {
        let percentile = LatencySummary::COLUMNS[column].0.parse().expect("the column is a percentile");
        MetricSeries::percentile(sources, operation, percentile)
    }

    /// The produce throughput, or the consume throughput of a load that only reads.
    pub(crate) fn throughput(sources: &[Source]) -> MetricSeries {
        let moved = |report: &RunReport| {
            let read = report.throughput_read.filter(|_| report.throughput.records == 0);
            Some(read.unwrap_or(report.throughput).mb_per_s)
        };

        MetricSeries {
            title: "Throughput".to_string(),
            unit: "MB/s".to_string(),
            better: BetterDirection::Higher,
            latency: None,
            is_of_fault: false,
            values: medians(sources, moved),
        }
    }

    /// The title of the metric's axis. The ticks of a latency have their own units.
    pub(crate) fn axis_title(&self) -> String {
        if self.unit == "us" { self.title.clone() } else { format!("{} in {}", self.title, self.unit) }
    }

    pub(crate) fn shown(&self, value: f64) -> String {
        units::with_unit(value, &self.unit)
    }

    /// Returns the index and value of each source that has one, from the best to the worst.
    pub(crate) fn ranked(&self) -> Vec<(usize, f64)> {
        let known =
            self.values.iter().enumerate().filter_map(|(index, found)| Some((index, found.as_ref()?.value)));
        let sign = if self.better == BetterDirection::Higher { -1.0 } else { 1.0 };

        let mut ranked: Vec<(usize, f64)> = known.collect();
        ranked.sort_by(|a, b| (sign * a.1).total_cmp(&(sign * b.1)));
        ranked
    }
}

pub(crate) fn reports(source: &Source) -> impl Iterator<Item = &RunReport> {
    runs(source).map(|run| &run.document)
}

fn runs(source: &Source) -> impl Iterator<Item = &Run> {
    source.runs.iter().flat_map(|set| &set.runs)
}

fn title(name: &str, label: &str) -> String {
    match name {
        "throughput" => "Throughput".to_string(),
        "throughput_read" => "Consumed throughput".to_string(),
        "catch_up" => "Drain rate".to_string(),
        "pause" => "The longest pause".to_string(),
        _ => capitalized(&label.replace('_', " ")),
    }
}

fn medians(sources: &[Source], value: impl Fn(&RunReport) -> Option<f64>) -> Vec<Option<VariantValue>> {
    sources.iter().map(|source| VariantValue::of_runs(reports(source).filter_map(&value).collect())).collect()
}
