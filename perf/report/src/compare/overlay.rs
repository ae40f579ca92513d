//! The comparison of any number of sources. The first source is the baseline.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::comparability;
use super::source::{Distribution, LatencySummary, Operation, Source, SourceFacts};
use crate::Run;
use crate::judge::Finding;
use crate::run::data::CheckVerdict;

/// The maximum number of sources, which keeps the page below its size limit.
pub const SOURCES_MAX: usize = 64;

/// An overlay comparison, as printed by `--json` and shown in the tables.
#[derive(Debug, Clone, Serialize)]
pub struct OverlayDocument {
    /// Version of this document.
    pub schema_version: u32,
    /// Always `overlay`.
    pub kind: &'static str,
    /// The name of the parameter that a sweep varies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parameter: Option<String>,
    /// The values of a sweep that failed. Those without any run are not among the sources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailedValue>,
    /// The exit code of a sweep.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<u8>,
    /// The metrics of `--metric`. The page leads with the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<String>,
    /// The sources, in command-line order.
    pub sources: Vec<OverlayEntry>,
    /// Reasons why the Ringlog runs are not directly comparable.
    pub warnings: Vec<String>,
    /// One line for each kind of problem in the Ringlog runs.
    #[serde(skip)]
    pub caveats: Vec<String>,
    /// For each setting that differs, the ids of the sources that have each value.
    pub differences: BTreeMap<String, BTreeMap<String, Vec<String>>>,
    /// The command line that reproduces the comparison.
    pub command_line: String,
}

/// A value that a sweep stopped running.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailedValue {
    /// The parameter's value.
    pub value: String,
    /// The error that ended its last run.
    pub error: String,
}

impl FailedValue {
    /// Describes the `failures` of a sweep over `parameter`. The text is empty if there are none.
    pub fn notice(parameter: &str, failures: &[FailedValue]) -> String {
        let sentence = |it: &FailedValue| format!("{parameter}={} failed: {}.", it.value, it.error);
        failures.iter().map(sentence).collect::<Vec<_>>().join(" ")
    }
}

/// The results of one source.
#[derive(Debug, Clone, Serialize)]
pub struct OverlayEntry {
    /// The source's label: `A`, `B` and so on.
    pub id: String,
    /// The source's description.
    #[serde(flatten)]
    pub facts: SourceFacts,
    /// The source's latency summary for each operation. A percentile of several runs is their median.
    pub latency_us: BTreeMap<Operation, LatencySummary>,
    /// The result of the significance test against the baseline, if both sources have enough comparable runs.
    pub finding: Option<Finding>,
    /// The result of the paired test, as a sentence.
    pub verdict: Option<String>,
}

/// `A` to `Z`, then `AA`, as in a spreadsheet.
pub fn source_id(index: usize) -> String {
    let prefix = if index < 26 { String::new() } else { source_id(index / 26 - 1) };
    format!("{prefix}{}", char::from(b'A' + (index % 26) as u8))
}

/// Returns the latency curves to draw for each operation, each with the index of its source.
pub fn charts(sources: &[Source]) -> BTreeMap<Operation, Vec<(usize, &Distribution)>> {
    let first = sources.iter().flat_map(|source| source.latency.keys()).min();
    // Fetch latency includes waiting for new records, so it is of interest only if a source measured nothing else.
    let show_fetch = sources.iter().any(|source| source.latency.keys().next() == Some(&Operation::Fetch));
    let mut charts: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, source) in sources.iter().enumerate() {
        for (operation, distribution) in &source.latency {
            let chart = match operation {
                Operation::Fetch if !show_fetch => continue,
                Operation::Unknown => first.unwrap_or(operation),
                known => known,
            };
            charts.entry(*chart).or_default().push((index, distribution));
        }
    }
    charts
}

/// Returns the sources' display names. Sources that are named after their paths lose the directory prefix that they
/// all share.
pub fn short_names(sources: &[Source]) -> Vec<&str> {
    let facts = || sources.iter().map(|source| &source.facts);
    let paths: Vec<&str> = facts()
        .filter(|facts| facts.name.starts_with(&facts.path))
        .map(|facts| facts.path.trim_end_matches('/'))
        .collect();
    let first = paths.first().copied().unwrap_or_default();
    let mut directories = first.rmatch_indices('/').map(|(at, _)| &first[..=at]);
    let shared = directories.find(|dir| paths.iter().all(|path| path.starts_with(dir))).unwrap_or_default();
    facts().map(|facts| facts.name.strip_prefix(shared).unwrap_or(&facts.name)).collect()
}

impl OverlayDocument {
    /// Describes the sources, without verdicts.
    pub fn new(sources: &[Source], command_line: String) -> Self {
        let entry = |(index, (source, name)): (usize, (&Source, &str))| OverlayEntry {
            id: source_id(index),
            facts: SourceFacts { name: name.to_string(), ..source.facts.clone() },
            latency_us: BTreeMap::new(),
            finding: None,
            verdict: None,
        };
        let mut entries: Vec<_> = sources.iter().zip(short_names(sources)).enumerate().map(entry).collect();
        for (operation, curves) in charts(sources) {
            for (index, distribution) in curves {
                let summary =
                    sources[index].summary_of_runs(operation).unwrap_or_else(|| distribution.summary());
                entries[index].latency_us.insert(operation, summary);
            }
        }
        let runs: Vec<&Run> =
            sources.iter().flat_map(|source| &source.runs).flat_map(|set| &set.runs).collect();
        let comparability::Mismatches { blocking, tolerated } = comparability::mismatches(&runs);
        let warnings = [tolerated, blocking].concat();
        let sets = entries
            .iter()
            .zip(sources)
            .filter_map(|(entry, source)| Some((entry.id.as_str(), source.runs.as_ref()?)));
        let caveats = super::runs::caveats(sets);

        Self {
            schema_version: 2,
            kind: "overlay",
            parameter: None,
            metrics: Vec::new(),
            failures: Vec::new(),
            exit_code: None,
            sources: entries,
            warnings,
            caveats,
            differences: differences(sources),
            command_line,
        }
    }

    /// The operations that have a chart.
    pub fn operations(&self) -> BTreeSet<Operation> {
        self.sources.iter().flat_map(|entry| entry.latency_us.keys().copied()).collect()
    }

    /// The ratio of a source's p99 to the baseline's. `None` for the baseline itself, or if either broker was saturated.
    pub fn p99_ratio(&self, index: usize, operation: Operation) -> Option<f64> {
        let p99 = |index: usize| {
            let source = &self.sources[index];
            source.latency_us.get(&operation)?.p99.filter(|_| !source.facts.saturated)
        };
        Some(p99(index)? / p99(0)?).filter(|ratio| index > 0 && ratio.is_finite())
    }

    /// Verdicts, warnings and the sources' notes. A note that several sources share appears once.
    pub fn notes(&self) -> Vec<String> {
        let mut shared: Vec<(&String, Vec<&str>)> = Vec::new();
        for entry in self.sources.iter().filter(|entry| entry.facts.runs.is_none()) {
            for note in &entry.facts.notes {
                match shared.iter_mut().find(|(known, _)| *known == note) {
                    Some((_, ids)) => ids.push(&entry.id),
                    None => shared.push((note, vec![&entry.id])),
                }
            }
        }
        let verdicts = self
            .sources
            .iter()
            .filter_map(|entry| Some(format!("{} against A: {}", entry.id, entry.verdict.as_ref()?)));
        verdicts
            .chain(self.warnings.iter().map(|warning| format!("Not directly comparable: {warning}.")))
            .chain(shared.iter().map(|(note, ids)| format!("{}: {note}", ids.join(", "))))
            .chain(self.caveats.iter().cloned())
            .collect()
    }

    /// Whether any run lost, duplicated or corrupted records.
    pub fn data_check_failed(&self) -> bool {
        self.sources.iter().any(|entry| entry.facts.data_check == Some(CheckVerdict::Failed))
    }

    /// Whether any source is significantly slower than the baseline.
    pub fn regressed(&self) -> bool {
        self.sources.iter().any(|entry| entry.finding == Some(Finding::Regression))
    }
}

fn differences(sources: &[Source]) -> BTreeMap<String, BTreeMap<String, Vec<String>>> {
    let facts: Vec<_> = sources
        .iter()
        .enumerate()
        .filter_map(|(index, source)| Some((index, comparability::facts(&source.runs.as_ref()?.runs))))
        .collect();
    let names: BTreeSet<&String> = facts.iter().flat_map(|(_, facts)| facts.keys()).collect();
    let difference = |name: &String| {
        let mut ids: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (index, facts) in &facts {
            ids.entry(comparability::list_values(facts.get(name))).or_default().push(source_id(*index));
        }
        (ids.len() > 1).then(|| (name.clone(), ids))
    };
    names.into_iter().filter_map(difference).collect()
}
