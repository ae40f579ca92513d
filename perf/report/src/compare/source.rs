//! One input of an overlay: Ringlog runs, or results imported from another tool.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::runs::RunSet;
use super::stats;
use crate::assess::judgement::RunProblem;
use crate::judge::is_usual;
use crate::latency::figures::Percentiles;
use crate::run::data::{CheckVerdict, LatencySet};
use crate::{RunReport, identity};

/// The operation that a latency measures. Charts use the order of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// From the scheduled send to the acknowledgement.
    ProduceResponse,
    /// From the scheduled send to the consumer.
    EndToEnd,
    /// From the actual send to the acknowledgement.
    ProduceService,
    /// From a fetch request to its response.
    Fetch,
    /// The file does not state what it measured.
    Unknown,
}

impl Operation {
    /// The operations that Ringlog measures, with their tags in `latency.hlog`.
    pub const TAGGED: [(&str, Self); 4] = [
        ("produce.response", Self::ProduceResponse),
        ("end_to_end", Self::EndToEnd),
        ("produce.service", Self::ProduceService),
        ("fetch", Self::Fetch),
    ];

    /// The operation that Ringlog logs under `tag`.
    pub fn from_tag(tag: &str) -> Option<Self> {
        Self::TAGGED.iter().find(|(known, _)| *known == tag).map(|(_, operation)| *operation)
    }

    /// Returns the title of this operation's chart.
    pub fn title(self) -> &'static str {
        match self {
            Self::ProduceResponse => "Produce response time",
            Self::EndToEnd => "End-to-end latency",
            Self::ProduceService => "Produce service time",
            Self::Fetch => "Fetch latency",
            Self::Unknown => "Latency",
        }
    }

    /// Returns this operation's histogram, if there are samples.
    pub fn samples(self, set: &LatencySet) -> Option<&Histogram<u64>> {
        let histogram = match self {
            Self::ProduceResponse => &set.produce_response,
            Self::EndToEnd => &set.end_to_end,
            Self::ProduceService => &set.produce_service,
            Self::Fetch => &set.fetch,
            Self::Unknown => return None,
        };
        histogram.as_ref().filter(|histogram| !histogram.is_empty())
    }
}

/// The figures of one table row, in microseconds. `None` means unknown, or too few samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct LatencySummary {
    /// Number of samples.
    pub count: Option<u64>,
    /// Median.
    pub p50: Option<f64>,
    /// 90th percentile.
    pub p90: Option<f64>,
    /// 99th percentile.
    pub p99: Option<f64>,
    /// 99.9th percentile.
    pub p999: Option<f64>,
    /// 99.99th percentile.
    pub p9999: Option<f64>,
    /// Largest sample.
    pub max: Option<f64>,
}

impl LatencySummary {
    /// The JSON key and heading of each of [`Self::values`].
    pub const COLUMNS: [(&str, &str); 6] = [
        ("p50", "p50"),
        ("p90", "p90"),
        ("p99", "p99"),
        ("p999", "p99.9"),
        ("p9999", "p99.99"),
        ("max", "max"),
    ];

    /// Summarizes the histograms of repeated runs. Like a verdict, it takes the median of each percentile.
    fn of_runs<'a>(runs: impl IntoIterator<Item = &'a Histogram<u64>>) -> Self {
        let runs: Vec<Percentiles> = runs.into_iter().filter_map(|run| Percentiles::of(Some(run))).collect();
        let median = |of: fn(&Percentiles) -> Option<f64>| stats::median(runs.iter().filter_map(of));
        Self {
            count: runs.iter().map(|run| run.count).reduce(u64::saturating_add),
            p50: median(|run| run.p50),
            p90: median(|run| run.p90),
            p99: median(|run| run.p99),
            p999: median(|run| run.p999),
            p9999: median(|run| run.p9999),
            max: runs.iter().map(|run| run.max).reduce(f64::max),
        }
    }

    /// The latencies in ascending order.
    pub fn values(&self) -> [Option<f64>; 6] {
        [self.p50, self.p90, self.p99, self.p999, self.p9999, self.max]
    }
}

/// A non-empty latency distribution in nanoseconds.
#[derive(Debug, Clone)]
pub enum Distribution {
    /// All samples.
    Samples(Histogram<u64>),
    /// Only the percentiles that another tool calculated.
    Quantiles {
        /// Pairs of a quantile below 1 and its latency, in ascending order.
        points: Vec<(f64, f64)>,
        /// The figures that the file provides.
        summary: LatencySummary,
    },
}

impl Distribution {
    /// Returns the figures for this distribution's table row.
    pub fn summary(&self) -> LatencySummary {
        match self {
            Self::Quantiles { summary, .. } => *summary,
            Self::Samples(histogram) => LatencySummary::of_runs([histogram]),
        }
    }
}

/// The description of a data source. A field is `None` if the source's files do not provide it.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct SourceFacts {
    /// The source's name in legends and tables.
    pub name: String,
    /// The file or directory.
    pub path: String,
    /// `ringlog`, `hlog`, `hgrm` or `omb`.
    pub format: &'static str,
    /// A few words shown next to the name, such as `imported` or `partial`.
    pub caveat: Option<&'static str>,
    /// Whether the broker is known to have been saturated in most runs.
    pub saturated: bool,
    /// Number of merged Ringlog runs.
    pub runs: Option<usize>,
    /// The broker, or OMB's driver.
    pub broker: Option<String>,
    /// The broker and its address. If there are several runs, they are taken from the first.
    pub target: Option<String>,
    /// Name of the workload.
    pub workload: Option<String>,
    /// The durability mode of the acknowledgements.
    pub durability: Option<String>,
    /// The produce rate, or the median rate if there are several runs.
    pub records_per_s: Option<f64>,
    /// The worst data check result among the source's runs.
    pub data_check: Option<CheckVerdict>,
    /// Assumptions and limitations.
    pub notes: Vec<String>,
}

/// One input of an overlay comparison, such as a set of runs or an imported file. It has at most one curve in each
/// chart.
#[derive(Debug, Clone)]
pub struct Source {
    /// The source's description.
    pub facts: SourceFacts,
    /// The latency distribution of each operation.
    pub latency: BTreeMap<Operation, Distribution>,
    /// The Ringlog runs that the source consists of; `None` for an import.
    pub runs: Option<RunSet>,
}

impl Source {
    /// Returns the figures of `operation` if the source has runs: the medians of their percentiles.
    pub(crate) fn summary_of_runs(&self, operation: Operation) -> Option<LatencySummary> {
        let runs = self.runs.as_ref()?.runs.iter();
        Some(LatencySummary::of_runs(runs.filter_map(|run| operation.samples(&run.latency))))
    }
}

impl From<RunSet> for Source {
    fn from(set: RunSet) -> Self {
        let reports = || set.runs.iter().map(|run| &run.document);
        let first = &set.runs[0].document;
        let path = set.path.display().to_string();
        let worst_first = [CheckVerdict::Failed, CheckVerdict::NotChecked, CheckVerdict::Passed];
        let facts = SourceFacts {
            name: set.label.clone().unwrap_or_else(|| path.clone()),
            path,
            format: "ringlog",
            caveat: caveat(&reports().collect::<Vec<_>>()),
            saturated: is_usual(&set.runs, |run| run.document.saturation().is_some()),
            runs: Some(set.runs.len()),
            broker: Some(first.broker.name.clone()),
            target: Some(identity::target(&first.broker)),
            workload: Some(first.workload.clone()),
            durability: Some(first.durability.displayed().to_string()),
            records_per_s: stats::median(reports().map(|report| report.throughput.records_per_s)),
            data_check: worst_first
                .into_iter()
                .find(|verdict| reports().any(|report| report.check.verdict == *verdict)),
            notes: set.problems().into_values().map(|(_, evidence)| evidence).collect(),
        };
        let curve = |(_, operation): (&str, Operation)| {
            Some((operation, Distribution::Samples(operation.samples(&set.latency)?.clone())))
        };
        Self { facts, latency: Operation::TAGGED.into_iter().filter_map(curve).collect(), runs: Some(set) }
    }
}

/// The most serious reason to distrust the median of these runs. A failed data check counts even in a single run.
pub fn caveat(reports: &[&RunReport]) -> Option<&'static str> {
    let judgements: Vec<_> = reports.iter().map(|report| report.judgement()).collect();
    let counts = |problem: &RunProblem| {
        *problem == RunProblem::DataCheckFailed || is_usual(&judgements, |run| run.has(*problem))
    };

    let problems = judgements.iter().flat_map(|run| &run.problems).map(|(problem, _)| *problem);
    Some(match problems.filter(counts).min()? {
        RunProblem::DataCheckFailed => "data check failed",
        RunProblem::Partial => "partial",
        RunProblem::Invalid | RunProblem::MissedRate | RunProblem::ExceededRate => "invalid",
        RunProblem::Throttled => "throttled",
        RunProblem::Disturbed => "noisy",
        RunProblem::ReplicasBehind => "replicas behind",
        RunProblem::ConsumersBehind => "consumers behind",
        RunProblem::SloViolated | RunProblem::SloNotAssessed => "SLO not met",
        RunProblem::GrowingBacklog => "growing backlog",
        RunProblem::Unchecked => "data not checked",
        RunProblem::HostWarning => "host warning",
    })
}
