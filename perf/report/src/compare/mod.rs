//! Statistical comparison of two sets of runs, called *sides*. [`versus`](crate::versus) uses the same metrics,
//! statistics and tables.
//!
//! | File | Purpose |
//! |---|---|
//! | [`stats`] | The median ratio and its confidence interval |
//! | [`threshold`] | The loss that matters for each metric |
//! | `metric` | Comparable metrics: report path, unit and whether higher is better |
//! | `metric_comparison` | The result for one metric |
//! | [`runs`] | Loads one side's runs and merges their histograms |
//! | `comparability` | Checks that runs are comparable and lists differing settings |
//! | [`verdict`] | Builds `comparison.json` |
//! | [`sentence`] | States its verdict |
//! | [`saved_sweep`] | Reads `sweep.json` |
//! | [`source`], [`import`] | The inputs of an overlay: runs, HdrHistogram logs and OMB results |
//! | [`overlay`] | Compares any number of inputs |
//! | [`common_rate`] | Chooses the rate at which the systems of a capacity comparison are compared |
//! | [`capacity`] | Compares the results of `bench curve` and `bench search` |
//! | [`trend`] | Marks regressions in runs over time |
//!
//! Invariants:
//! - Each run is one sample, because requests within a run are not independent.
//! - Metrics are compared as ratios within a pair of runs.
//! - Histograms are merged; percentiles are never averaged.
//! - Every excluded run or pair is reported.

pub mod capacity;
pub mod common_rate;
pub mod comparability;
pub mod import;
pub mod metric;
pub mod metric_comparison;
pub mod overlay;
pub mod runs;
pub mod saved_sweep;
pub mod sentence;
pub mod source;
pub mod stats;
pub mod threshold;
pub mod trend;
pub mod verdict;

use overlay::OverlayDocument;
use runs::RunSet;
use source::Source;
use threshold::Thresholds;
use verdict::{ComparisonDocument, VerdictOptions};

use crate::assess::facts::deciding_between;

/// Options for a comparison.
#[derive(Debug, Clone, Default)]
pub struct CompareOptions {
    /// The metrics that decide the verdict. If empty, the load [chooses them](crate::judge::deciding_metrics).
    pub metrics: Vec<String>,
    /// The loss that matters.
    pub thresholds: Thresholds,
    /// Whether to compare runs even if they are not comparable.
    pub force: bool,
    /// Whether the loads differ on purpose, because that difference is being measured.
    pub deliberate: bool,
    /// The command line that reproduces the comparison.
    pub command_line: String,
}

/// An error that prevents a comparison.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    /// The runs differ in ways that make them incomparable.
    #[error("these runs cannot be compared: {}; use --force to compare them anyway", .0.join("; "))]
    Unlike(Vec<String>),
    /// These runs lost or corrupted data, so their speed is irrelevant.
    #[error("run {} failed its data check; use --force to compare it anyway", .0.join(", "))]
    Broken(Vec<String>),
    /// The requested metric does not exist.
    #[error(transparent)]
    NoMetric(#[from] metric::UnknownMetric),
}

/// Compares two sets of runs.
///
/// # Errors
/// If a metric is unknown, or the runs are not comparable.
pub fn compare_sets(a: &RunSet, b: &RunSet, options: CompareOptions) -> anyhow::Result<ComparisonDocument> {
    check_metrics(&options.metrics)?;
    let all: Vec<_> = a.runs.iter().chain(&b.runs).collect();
    let broken = comparability::broken(&all);
    if !broken.is_empty() && !options.force {
        return Err(CompareError::Broken(broken.into_iter().map(str::to_string).collect()).into());
    }
    let comparability::Mismatches { blocking: unlike, tolerated } = comparability::mismatches(&all);
    if !unlike.is_empty() && !options.force && !options.deliberate {
        return Err(CompareError::Unlike(unlike).into());
    }
    let warnings = if options.deliberate {
        comparability::unlike_durability(&all).into_iter().collect()
    } else {
        unlike.iter().map(|why| format!("compared with --force although {why}")).chain(tolerated).collect()
    };

    let primary = if options.metrics.is_empty() {
        deciding_between([a, b].map(|side| side.runs.iter().map(|run| &run.document)))
    } else {
        metric::canonical(&options.metrics)
    };
    let CompareOptions { thresholds, command_line, .. } = options;
    Ok(verdict::compare(a, b, VerdictOptions { primary, thresholds, warnings, command_line }))
}

/// Compares any number of sources. Each source with enough comparable runs also gets a verdict against the
/// first source.
///
/// # Errors
/// If a metric is unknown.
pub fn compare_sources(sources: &[Source], options: &CompareOptions) -> anyhow::Result<OverlayDocument> {
    fn testable(source: &Source) -> Option<&RunSet> {
        source.runs.as_ref().filter(|set| set.runs.len() >= stats::PAIRS_MIN)
    }
    check_metrics(&options.metrics)?;
    let mut document = OverlayDocument::new(sources, options.command_line.clone());
    document.metrics = metric::canonical(&options.metrics);
    for (source, entry) in sources.iter().zip(&mut document.sources).skip(1) {
        let Some((baseline, candidate)) = testable(&sources[0]).zip(testable(source)) else { continue };
        match compare_sets(baseline, candidate, options.clone()) {
            Ok(comparison) => {
                entry.finding = Some(comparison.finding);
                entry.verdict = Some(format!(
                    "{} ({})",
                    sentence::verdict(&comparison),
                    sentence::pairs_words(&comparison)
                ));
            }
            Err(error) if error.is::<CompareError>() => {
                entry.verdict = Some(format!("not comparable: {error}"))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(document)
}

/// Checks that all named metrics exist.
///
/// # Errors
/// Returns [`CompareError::NoMetric`] for the first unknown name.
pub fn check_metrics(names: &[String]) -> Result<(), CompareError> {
    for name in names {
        metric::resolve(name)?;
    }
    Ok(())
}
