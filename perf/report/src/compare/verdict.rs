//! Builds the comparison document from two sides. `--json` prints it, and the table and the HTML page are rendered
//! from it.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use text::exit;

use super::comparability::{self, Difference};
use super::metric::{self, LatencyMetric};
use super::metric_comparison::MetricComparison;
use super::runs::{self, RunSet};
use super::stats::PAIRS_MIN;
use super::threshold::Thresholds;
use crate::assess::judgement::RunProblem;
use crate::judge::{Figure, Finding, LimitVerdict, RunFacts, is_usual};
use crate::latency::figures::Percentiles;
use crate::traffic::fault_outcome::FaultOutcome;
use crate::{Run, RunReport};

/// Schema version of the comparison document.
pub const COMPARISON_SCHEMA_VERSION: u32 = 2;

/// A comparison and its supporting data.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ComparisonDocument {
    /// [`COMPARISON_SCHEMA_VERSION`].
    pub schema_version: u32,
    /// Always `comparison`. This distinguishes the document from a run's report.
    pub kind: String,
    /// The baseline side.
    pub a: SideDocument,
    /// The side that is compared with the baseline.
    pub b: SideDocument,
    /// The first run's workload name.
    pub workload: String,
    /// The first run's durability mode.
    pub durability: String,
    /// The first run's hardware ID.
    pub hardware_id: String,
    /// Number of pairs of runs.
    pub pairs: usize,
    /// Whether the two runs of each pair were consecutive.
    pub interleaved: bool,
    /// One row per metric that both sides have. The deciding metrics come first, led by the one that the load asks about.
    pub metrics: Vec<MetricComparison>,
    /// The worst finding among the primary metrics. A candidate with a `failure` never passes.
    pub finding: Finding,
    /// Why the candidate fails whatever its metrics show.
    pub failure: Option<CandidateFailure>,
    /// Warnings about invalid runs, excluded runs and forced comparisons.
    pub warnings: Vec<String>,
    /// The settings and properties that differ between the sides.
    pub differences: Vec<Difference>,
    /// The command line that reproduces the comparison.
    pub command_line: String,
}

/// An unmet SLO, failed records, or consumers or replicas that fell behind, in at least half of the candidate's runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidateFailure {
    /// The comparison's exit code, except that a regression replaces 6.
    pub exit_code: u8,
    /// The evidence from the last such run.
    pub reason: String,
}

impl CandidateFailure {
    fn of(a: &RunSet, b: &RunSet, pairs: usize) -> Option<Self> {
        let mut problems = b.problems();
        let evidence = problems
            .remove(&RunProblem::SloViolated)
            .or_else(|| problems.remove(&RunProblem::SloNotAssessed));
        let slo = match (b.slos_verdict(), evidence) {
            (LimitVerdict::Met, _) => None,
            (_, None) => Some(Self {
                exit_code: exit::INVALID,
                reason: "too many runs are partial to assess the SLOs".to_string(),
            }),
            (LimitVerdict::Unmet, Some((_, reason))) => Some(Self { exit_code: exit::SLO, reason }),
            (LimitVerdict::Open, Some((_, reason))) => {
                let reason = format!("{reason}, but noise or the load generator may have caused that");
                Some(Self { exit_code: exit::INVALID, reason })
            }
        };

        let is_closed_loop = b.runs[0].document.load.arrivals.records_per_s().is_none();
        let lag = [RunProblem::ConsumersBehind, RunProblem::ReplicasBehind].map(|problem| {
            let reason = b.usual(problem)?;
            match a.usual(problem) {
                None if pairs >= PAIRS_MIN => Some(Self { exit_code: exit::REGRESSION, reason }),
                // A closed loop is meant to overload both sides.
                Some(_) if is_closed_loop => None,
                _ => Some(Self { exit_code: exit::INVALID, reason }),
            }
        });

        // Failed records have no latency, so the remaining ones prove nothing.
        let is_unproven = |Run { document, .. }: &Run| {
            let moved = document.throughput.records + document.throughput_read.map_or(0, |read| read.records);
            document.validity.failed_share > 0.0 || moved == 0
        };
        let invalid = b.usual(RunProblem::Invalid).filter(|_| b.runs.iter().any(is_unproven));
        let invalid = invalid.map(|reason| Self { exit_code: exit::INVALID, reason });

        [slo]
            .into_iter()
            .chain(lag)
            .chain([invalid])
            .flatten()
            .min_by_key(|failure| failure.exit_code == exit::INVALID)
    }
}

/// One side of a comparison.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SideDocument {
    /// The path given on the command line.
    pub path: String,
    /// The side's overrides, such as `partitions=6`, if its runs were made for this comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The first run's broker.
    pub broker: String,
    /// The first run's benchmark tool version.
    pub tool_version: String,
    /// The side's runs in chronological order.
    pub runs: Vec<String>,
    /// Percentiles over the merged samples of all runs.
    pub merged: MergedLatencies,
    /// Whether the broker was saturated in most runs.
    pub saturated: bool,
    /// The effect of the faults in the paired runs, if they had any.
    pub faults: Option<FaultOutcome>,
}

/// The merged latency percentiles of one side, in microseconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MergedLatencies {
    /// From the scheduled send to the acknowledgement.
    pub response_us: Option<Percentiles>,
    /// From the actual send to the acknowledgement.
    pub service_us: Option<Percentiles>,
    /// From the scheduled send to receipt by a consumer.
    pub end_to_end_us: Option<Percentiles>,
    /// From a fetch request to its complete response.
    pub fetch_us: Option<Percentiles>,
}

/// Options for computing the verdict.
#[derive(Debug, Clone, Default)]
pub struct VerdictOptions {
    /// Names of the metrics that decide the verdict. They must already be validated.
    pub primary: Vec<String>,
    /// The loss that matters.
    pub thresholds: Thresholds,
    /// Warnings about the comparability of the runs.
    pub warnings: Vec<String>,
    /// The command line that reproduces the comparison.
    pub command_line: String,
}

/// Compares two sides, pairing their runs in chronological order.
pub fn compare(a: &RunSet, b: &RunSet, choices: VerdictOptions) -> ComparisonDocument {
    let pairs = pairs(a, b);
    let (metrics, gaps) = compare_metrics(&pairs, &choices);

    let failure = CandidateFailure::of(a, b, pairs.len());
    let finding_of = |name: &String| {
        metrics.iter().find(|row| row.metric == *name).map_or(Finding::Undecided, |row| row.finding)
    };
    let finding = overall(choices.primary.iter().map(finding_of), failure.as_ref());

    let first = &a.runs[0].document;
    ComparisonDocument {
        schema_version: COMPARISON_SCHEMA_VERSION,
        kind: "comparison".to_string(),
        workload: first.workload.clone(),
        durability: first.durability.label.clone(),
        hardware_id: first.machine.hardware_id.clone(),
        pairs: pairs.len(),
        interleaved: is_interleaved(&pairs),
        finding,
        failure,
        warnings: warnings(a, b, pairs.len(), &metrics, gaps, &choices),
        differences: comparability::differences(&a.runs, &b.runs),
        a: side(a, pairs.iter().map(|(run, _)| &run.document).collect()),
        b: side(b, pairs.iter().map(|(_, run)| &run.document).collect()),
        metrics,
        command_line: choices.command_line,
    }
}

/// Returns the pairs of runs that count for a verdict.
pub fn pairs<'a>(a: &'a RunSet, b: &'a RunSet) -> Vec<(&'a Run, &'a Run)> {
    let mut pairs: Vec<_> = a.runs.iter().zip(&b.runs).collect();
    if excludes_partial_runs(a, b) {
        pairs.retain(|(a, b)| !a.document.partial && !b.document.partial);
    }
    pairs
}

/// Returns whether to exclude partial runs, which must not affect a verdict. If there are too few pairs for a verdict
/// anyway, partial runs are kept so that their figures are shown.
fn excludes_partial_runs(a: &RunSet, b: &RunSet) -> bool {
    a.runs.len().min(b.runs.len()) >= PAIRS_MIN
}

/// Returns the rows, and a warning for each deciding metric or recovery time that some runs lack.
fn compare_metrics(pairs: &[(&Run, &Run)], choices: &VerdictOptions) -> (Vec<MetricComparison>, Vec<String>) {
    let primary = &choices.primary;
    let reports: Vec<_> = pairs
        .iter()
        .map(|(a, b)| [*a, *b].map(|run| (run, metric::report(&run.document), run.document.facts())))
        .collect();

    let mut rows = Vec::new();
    let mut gaps = Vec::new();
    for (name, spec) in metric::including(primary) {
        let latency = LatencyMetric::parse(&name);
        let figure = |(run, json, facts): &(&Run, Value, RunFacts)| {
            let value = spec.of(json).or_else(|| latency?.value(&run.latency));
            Figure::of(facts, &run.document.measurement(&spec.path, value, spec.scale, Some(&run.latency)))
        };
        let figures: Vec<_> = reports.iter().map(|[a, b]| (figure(a), figure(b))).collect();

        let is_primary = primary.contains(&name);
        if is_primary || spec.path.ends_with("recovery_s") {
            gaps.extend(missing_values(&spec.label, &figures));
        }
        if let Some(row) = MetricComparison::change(&name, &spec, &figures, choices.thresholds.of(&spec.path))
        {
            rows.push(MetricComparison { primary: is_primary, ..row });
        }
    }

    rows.sort_by_key(|row| primary.iter().position(|name| *name == row.metric).unwrap_or(primary.len()));
    (rows, gaps)
}

/// Counts each side's runs without a value, unless all runs or none have one.
fn missing_values(label: &str, figures: &[(Figure, Figure)]) -> Option<String> {
    let pairs = figures.len();
    let in_a = figures.iter().filter(|(a, _)| a.value.is_none()).count();
    let in_b = figures.iter().filter(|(_, b)| b.value.is_none()).count();
    let missing = figures.iter().filter(|(a, b)| a.value.is_none() || b.value.is_none()).count();

    (missing > 0 && in_a + in_b < 2 * pairs).then(|| {
        format!(
            "{label}: {missing} of {pairs} pairs lack this metric or have too few samples (runs without a value: \
             {in_a} of A, {in_b} of B)"
        )
    })
}

/// Combines the findings of the deciding metrics with the candidate's failure.
pub(crate) fn overall(
    deciding: impl Iterator<Item = Finding>,
    failure: Option<&CandidateFailure>,
) -> Finding {
    let of_failure = failure.map_or(Finding::Pass, |failure| match failure.exit_code {
        exit::SLO => Finding::SloViolated,
        exit::REGRESSION => Finding::Regression,
        _ => Finding::Undecided,
    });
    Finding::worst(deciding).max(of_failure)
}

/// Returns whether the two runs of every pair were consecutive.
fn is_interleaved(pairs: &[(&Run, &Run)]) -> bool {
    let mut starts: Vec<(u64, usize)> = pairs
        .iter()
        .enumerate()
        .flat_map(|(i, (a, b))| [(a.document.started_unix_ms, i), (b.document.started_unix_ms, i)])
        .collect();
    starts.sort_unstable();
    starts.as_chunks::<2>().0.iter().all(|[first, second]| first.1 == second.1)
}

fn warnings(
    a: &RunSet,
    b: &RunSet,
    pairs: usize,
    metrics: &[MetricComparison],
    gaps: Vec<String>,
    choices: &VerdictOptions,
) -> Vec<String> {
    let mut out = choices.warnings.clone();
    out.extend(runs::caveats([("A", a), ("B", b)]));
    for (name, set) in [("A", a), ("B", b)] {
        if let Some(note) = set.runs.iter().rev().find_map(|run| run.document.calculated_note()) {
            out.push(format!("{name}: {note}"));
        }
    }

    if a.runs.len() != b.runs.len() {
        let (few, many) = (a.runs.len().min(b.runs.len()), a.runs.len().max(b.runs.len()));
        let alone =
            if many - few == 1 { "1 run has".to_string() } else { format!("{} runs have", many - few) };
        out.push(format!("{alone} no partner on the other side: excluded from the pairs"));
    }
    if pairs < a.runs.len().min(b.runs.len()) {
        out.push("pairs with a partial run are excluded".to_string());
    }

    out.extend(gaps);
    out.extend(metrics.iter().filter(|row| row.primary).filter_map(MetricComparison::disagreement));
    for name in choices.primary.iter().filter(|name| metrics.iter().all(|row| row.metric != **name)) {
        out.push(format!("{name} was not measured on both sides"));
    }
    out
}

fn side(side: &RunSet, paired: Vec<&RunReport>) -> SideDocument {
    let first = &side.runs[0].document;
    let latency = &side.latency;
    SideDocument {
        path: side.path.display().to_string(),
        label: side.label.clone(),
        broker: first.broker.name.clone(),
        tool_version: first.tool_version.clone(),
        runs: side.runs.iter().map(|run| run.document.run_id.clone()).collect(),
        saturated: is_usual(&side.runs, |run| run.document.saturation().is_some()),
        faults: FaultOutcome::of(&paired),
        merged: MergedLatencies {
            response_us: Percentiles::of(latency.produce_response.as_ref()),
            service_us: Percentiles::of(latency.produce_service.as_ref()),
            end_to_end_us: Percentiles::of(latency.end_to_end.as_ref()),
            fetch_us: Percentiles::of(latency.fetch.as_ref()),
        },
    }
}

impl SideDocument {
    /// Returns the side's display name.
    pub fn name(&self) -> &str {
        self.label.as_ref().unwrap_or(&self.path)
    }
}

impl ComparisonDocument {
    /// Names the sides whose broker was saturated, if any.
    pub fn saturation_mark(&self) -> Option<&'static str> {
        match (self.a.saturated, self.b.saturated) {
            (true, true) => Some("A and B saturated"),
            (true, false) => Some("A saturated"),
            (false, true) => Some("B saturated"),
            (false, false) => None,
        }
    }

    /// Returns the primary metrics, which decide the verdict.
    pub fn primary(&self) -> impl Iterator<Item = &MetricComparison> {
        self.metrics.iter().filter(|row| row.primary)
    }

    /// Returns the deciding metric that explains the verdict. Among undecided ones, it is the furthest from a decision.
    pub fn headline(&self) -> Option<&MetricComparison> {
        let missing_pairs = |row: &MetricComparison| match row.finding {
            Finding::Undecided => row.more_pairs.unwrap_or(usize::MAX),
            _ => 0,
        };
        self.primary().min_by_key(|row| Reverse((row.finding, missing_pairs(row))))
    }

    /// Whether the verdict is undecided, and more pairs could decide it.
    pub fn awaits_pairs(&self) -> bool {
        self.finding == Finding::Undecided && self.primary().any(MetricComparison::awaits_pairs)
    }

    /// Returns the exit code of the finding.
    pub fn exit_code(&self) -> u8 {
        self.finding.exit_code()
    }
}
