//! `versus.json`: the results and inputs of `bench versus`. `docs/reference/report-schema.md` describes its main keys.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use text::units;

use crate::broker::warm_up::{WINDOW_STEPS, is_cold_jvm};
use crate::compare::metric_comparison::MetricComparison;
use crate::compare::stats::{BetterDirection, Comparison};
use crate::host::health::{DiskIdleWait, warnings_of};
use crate::judge::{Finding, Reason, RunFacts};
use crate::run::data::{MachineFingerprint, WarmUpFacts};
use crate::run::document::RunReport;

pub use super::conditions::RunConditions;
pub use crate::host::health::HostHealth;

/// Schema version of `versus.json`. It is incremented when a documented key is removed or changes its meaning.
pub const SCHEMA_VERSION: u32 = 2;

/// The verdict of a run without a report.
pub const FAILED: &str = "failed";

/// The start of the note on a run that its byte limit cut short.
pub const ENDED_EARLY: &str = "ended early";

/// The contents of `versus.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VersusReport {
    /// [`SCHEMA_VERSION`] of the writer.
    pub schema_version: u32,
    /// Version of the benchmark tool.
    pub tool_version: String,
    /// The command line.
    pub command_line: String,
    /// Start time of the comparison, in milliseconds since the Unix epoch.
    pub started_unix_ms: u64,
    /// The machine that ran the comparison.
    pub machine: MachineFingerprint,
    /// The SSH hosts of the temporary clusters. Empty if the brokers ran on `machine`, or were already running.
    pub hosts: Vec<HostDocument>,
    /// The CPUs of the broker under test. `all` if the brokers were not pinned.
    pub broker_cores: String,
    /// The load generator's CPU, or `null` if it was not pinned.
    pub load_core: Option<usize>,
    /// The warm-up and disk-idle rules that applied to every run.
    pub rule: RuleDocument,
    /// The brokers that the comparison started, with Ringlog first.
    pub brokers: Vec<BrokerDocument>,
    /// Finished rows in the order of `versus.toml`.
    pub rows: Vec<RowDocument>,
}

impl VersusReport {
    /// Returns whether any run lost, duplicated, reordered or corrupted records.
    pub fn data_check_failed(&self) -> bool {
        self.rows.iter().flat_map(|row| row.slots.iter().chain(&row.unpinned)).any(SlotDocument::failed_check)
    }

    /// Returns the marks of all figures, with repetitions.
    pub fn marks(&self) -> Vec<&str> {
        let results = self.rows.iter().flat_map(|row| &row.results);
        results
            .flat_map(ResultDocument::sides)
            .flat_map(|(_, runs)| &runs.marks)
            .map(String::as_str)
            .collect()
    }

    /// Returns the warnings about the hosts and the clock error, each once and as plain text. The page and the table
    /// must list them, because the mark `host warning` refers to them.
    pub fn host_notes(&self) -> Vec<String> {
        let warnings = warnings_of(self.hosts.iter().map(|host| (host.host.as_str(), &host.health)));
        warnings.into_iter().chain(clock_note(self.rows.iter().flat_map(|row| &row.slots))).collect()
    }

    /// Returns the name and version of Ringlog, and of the other broker if any row has one. They come from the rows,
    /// because `brokers` omits brokers that were started for a single run.
    pub fn names(&self) -> Vec<&str> {
        let ours = self.rows.first().map(|row| &row.ours);
        // Skip rows whose second side is another Ringlog load.
        let theirs = self
            .rows
            .iter()
            .find_map(|row| row.theirs.as_ref().filter(|side| side.broker != row.ours.broker));
        ours.into_iter().chain(theirs).map(|side| side.broker.as_str()).collect()
    }
}

/// States the largest clock error among `slots`, if several hosts generated their load.
pub fn clock_note<'a>(slots: impl Iterator<Item = &'a SlotDocument>) -> Option<String> {
    let error_us = slots.filter_map(|slot| slot.conditions.clock_error_us).reduce(f64::max)?;
    Some(format!(
        "end-to-end latency has a clock error of up to ±{}",
        units::latency((error_us * 1e3) as u64)
    ))
}

/// A host that ran one broker of each temporary cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostDocument {
    /// The host's SSH destination.
    pub host: String,
    /// The host's hardware and kernel.
    pub machine: MachineFingerprint,
    /// The disk's measured IOPS, and the warnings that [`VersusReport::host_notes`] lists.
    pub health: HostHealth,
}

/// The warm-up and disk-idle rules that applied to every run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RuleDocument {
    /// Length of a warm-up window.
    pub window_s: f64,
    /// Two warm-up windows agree if they differ by at most this fraction.
    pub tolerance: f64,
    /// Maximum warm-up duration per run.
    pub warm_max_s: f64,
    /// Maximum wait for an idle disk between runs.
    pub quiet_max_s: f64,
}

/// One of the two brokers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BrokerDocument {
    /// The broker's side: `ours` for Ringlog, or `theirs`.
    pub side: Side,
    /// Name of the broker's definition file in `perf/peers`.
    pub peer: String,
    /// The broker's display name.
    pub title: String,
    /// The broker's version.
    pub version: String,
    /// A description of the broker and its tuning, which the page must show in full.
    pub about: String,
    /// The broker's start command, with placeholders unexpanded.
    pub command: Vec<String>,
    /// Time from process start to the first Metadata response that listed a broker.
    pub ready_ms: f64,
    /// Throughput in MB/s of each warm-up run between the broker's startup and its first measured run.
    pub warm_runs_mb_per_s: Vec<f64>,
    /// Total duration of the warm-up runs.
    pub warm_s: f64,
    /// Whether the throughput of the warm-up runs had stopped rising.
    pub warm_agreed: bool,
}

impl BrokerDocument {
    /// Returns whether the broker is a JVM that may still be compiling its hot code.
    pub fn is_warming_up(&self) -> bool {
        is_cold_jvm(&self.command, &self.warm_runs_mb_per_s, self.warm_agreed)
    }

    /// Returns a sentence if a JVM's warm-up did not show that its throughput was stable.
    pub fn warm_up_caveat(&self) -> Option<String> {
        (self.is_warming_up() && !self.warm_runs_mb_per_s.is_empty()).then(|| {
            format!(
                "{} was {} during its warm-up, so a longer --broker-warmup may improve its figures",
                self.title,
                self.stability()
            )
        })
    }

    /// Describes the throughput at the end of the warm-up.
    pub fn stability(&self) -> &'static str {
        if self.warm_agreed {
            "stable"
        } else if self.warm_runs_mb_per_s.len() < 2 * WINDOW_STEPS {
            "measured too briefly to judge stability"
        } else {
            "not yet stable"
        }
    }
}

/// A side of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// Ringlog's side of the comparison.
    Ours,
    /// The other broker, or the baseline load in a row that only measures Ringlog.
    Theirs,
}

impl Side {
    /// Returns the name used in directory names.
    pub fn word(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Theirs => "theirs",
        }
    }
}

/// One side of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SideDocument {
    /// The broker's name and version.
    pub broker: String,
    /// Name of the durability mode.
    pub mode: String,
    /// Whether records are flushed to disk before they are acknowledged, or `null` if the broker did not confirm it.
    pub flushed: Option<bool>,
    /// A human-readable description of the durability mode.
    pub meaning: String,
    /// Name of the workload.
    pub workload: String,
    /// Additional `ringlog bench` flags.
    pub flags: Vec<String>,
    /// Topic settings.
    pub topic: BTreeMap<String, String>,
    /// Broker settings that differ from the defaults, as `NAME=VALUE`.
    pub settings: Vec<String>,
    /// The number of brokers, or `null` if it is unknown, as for an existing cluster.
    pub nodes: Option<usize>,
}

impl SideDocument {
    /// Returns the name of the durability mode, and whether it flushes if that is known and the name does not say it.
    pub fn durability(&self) -> String {
        let Some(flushed) = self.flushed else { return self.mode.clone() };
        let effect = if flushed { "flushed" } else { "not flushed" };

        if self.mode == effect { self.mode.clone() } else { format!("{} ({effect})", self.mode) }
    }
}

/// The results of one row, which is a scenario from `versus.toml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RowDocument {
    /// The row's name in `versus.toml`.
    pub name: String,
    /// The row's title.
    pub title: String,
    /// A description of the scenario.
    pub about: String,
    /// The parameter of `--vary`, and its value in this row.
    pub varied: Option<(String, String)>,
    /// The brokers, their CPUs and the producers' linger, in words.
    pub setup: String,
    /// The command line that reproduces this row.
    pub command: String,
    /// Ringlog's side of the row.
    pub ours: SideDocument,
    /// The side that Ringlog is compared with, or `null` if the other broker lacks the required mode.
    pub theirs: Option<SideDocument>,
    /// The reason why the scenario was not measured, if it has no runs.
    pub not_measured: Option<String>,
    /// Start time, in milliseconds since the Unix epoch.
    pub started_unix_ms: u64,
    /// Total duration of the scenario's runs, including runs shared with another scenario.
    pub seconds: f64,
    /// Duration of each run's measurement.
    pub duration_s: f64,
    /// The generator's maximum throughput for this load in MB/s, measured against a null broker on the same CPUs.
    /// `None` if it was not measured. A run that reaches half of this throughput gets a note.
    pub ceiling_mb_per_s: Option<f64>,
    /// The scenario's runs in chronological order. A run shared with another scenario may be stored in that
    /// scenario's directory.
    pub slots: Vec<SlotDocument>,
    /// One run per side without CPU pinning, with Ringlog's first, or empty. These runs do not affect `results`.
    pub unpinned: Vec<SlotDocument>,
    /// The row's metrics, with the headline metric first.
    pub results: Vec<ResultDocument>,
}

/// The results of one slot, which is one run on one broker.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SlotDocument {
    /// The 1-based number of the pair that this run belongs to, or 0 for an unpinned run.
    pub pair: u32,
    /// The side that this run belongs to.
    pub side: Side,
    /// The run's directory, relative to the directory of `versus.json`.
    pub folder: String,
    /// Number of attempts.
    pub tries: u32,
    /// `valid`, `invalid` or `data_check_failed` as in `report.json`, or `failed` if there is no report.
    pub verdict: String,
    /// Problems with the run, such as a missed rate or a warm-up that did not converge.
    pub notes: Vec<String>,
    /// Whether CPU steal time or late sends disturbed the run. `None` if there is no report.
    pub disturbed: Option<bool>,
    /// What limited or disturbed the run.
    pub conditions: RunConditions,
    /// The run's warm-up.
    pub warm_up: Option<WarmUpFacts>,
    /// The wait for an idle disk before the run.
    pub quiet: Option<DiskIdleWait>,
    /// A breakdown of the run's duration.
    pub time: SlotTime,
    /// The maximum number of bytes that the run was allowed to write.
    pub bytes_max: u64,
    /// The value of each of the row's metrics, or `null` if the report lacks it.
    pub values: BTreeMap<String, Option<f64>>,
}

impl SlotDocument {
    /// Returns whether records were lost, duplicated, reordered or corrupted.
    #[must_use]
    pub fn failed_check(&self) -> bool {
        self.verdict == "data_check_failed"
    }

    /// Returns the facts that verdicts depend on.
    pub fn facts(&self) -> RunFacts {
        self.conditions.facts(self.verdict == "invalid", self.failed_check())
    }
}

/// Returns the pairs of runs, with Ringlog's run first in each.
pub fn pairs(slots: &[SlotDocument]) -> impl Iterator<Item = (&SlotDocument, &SlotDocument)> {
    slots.iter().filter(|slot| slot.side == Side::Ours).filter_map(|ours| {
        let theirs = slots.iter().find(|slot| slot.side == Side::Theirs && slot.pair == ours.pair)?;
        Some((ours, theirs))
    })
}

/// A breakdown of one benchmark run's duration, in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct SlotTime {
    /// Time to start and warm up the broker.
    pub start_s: f64,
    /// Time spent waiting for an idle disk.
    pub settle_s: f64,
    /// The warm-up time.
    pub warm_s: f64,
    /// The length of the measurement window.
    pub measured_s: f64,
    /// The remaining time, which covers topic creation, preload, hardware tests, topic deletion and the report.
    pub other_s: f64,
}

impl SlotTime {
    /// Splits a total of `seconds` into the known phases and the remainder.
    pub fn of(seconds: f64, start_s: f64, settle_s: f64, report: Option<&RunReport>) -> Self {
        let warm_s = report.map_or(0.0, |report| report.warm_up_s);
        let measured_s = report.map_or(0.0, |report| {
            report.throughput.wall_s.max(report.throughput_read.map_or(0.0, |read| read.wall_s))
        });

        let other_s = (seconds - start_s - settle_s - warm_s - measured_s).max(0.0);
        Self { start_s, settle_s, warm_s, measured_s, other_s }
    }

    /// Returns the total time in seconds.
    pub fn seconds(&self) -> f64 {
        self.start_s + self.settle_s + self.warm_s + self.measured_s + self.other_s
    }

    /// Adds another run's times.
    pub fn add(&mut self, other: &Self) {
        self.start_s += other.start_s;
        self.settle_s += other.settle_s;
        self.warm_s += other.warm_s;
        self.measured_s += other.measured_s;
        self.other_s += other.other_s;
    }
}

/// The comparison of one metric over all pairs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ResultDocument {
    /// The metric's name in `versus.toml`.
    pub figure: String,
    /// The figure's display name.
    pub label: String,
    /// The unit of the medians.
    pub unit: String,
    /// Whether higher or lower values are better.
    pub better: BetterDirection,
    /// Median over Ringlog's runs.
    pub ours: Option<f64>,
    /// Median over the other side's runs.
    pub theirs: Option<f64>,
    /// The factor by which Ringlog is better: `ours / theirs` if higher is better, and `theirs / ours` otherwise.
    pub times_better: Comparison,
    /// Why `times_better` must not be quoted. Tables and pages then omit it.
    pub not_comparable: Option<Reason>,
    /// The largest acceptable loss of Ringlog, as a fraction of the other side's value.
    pub threshold: f64,
    /// The verdict on Ringlog, with the other side as the baseline.
    pub finding: Finding,
    /// Why the measured difference is no verdict.
    pub no_verdict: Option<Reason>,
    /// If the finding is undecided, about how many more pairs would decide it.
    pub more_pairs: Option<usize>,
    /// The range and marks of Ringlog's runs.
    pub ours_runs: RunsSummary,
    /// The range and marks of the other side's runs.
    pub theirs_runs: RunsSummary,
}

impl ResultDocument {
    /// Whether the finding is undecided, and more pairs could give one that the row would show.
    pub fn awaits_pairs(&self) -> bool {
        self.finding == Finding::Undecided && self.not_comparable.is_none() && self.times_better.has_interval
    }

    /// Returns each side's median and the summary of its runs, with Ringlog's first.
    pub fn sides(&self) -> [(Option<f64>, &RunsSummary); 2] {
        [(self.ours, &self.ours_runs), (self.theirs, &self.theirs_runs)]
    }
}

/// What tables show next to the median of one side's runs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RunsSummary {
    /// The smallest and largest value, or `null` with fewer than two values.
    pub range: Option<(f64, f64)>,
    /// Conditions that qualify the figure, such as `saturated in 1 of 3`.
    pub marks: Vec<String>,
}

impl RowDocument {
    /// Returns a side's run with the median value of the headline metric, or the lower of the two middle runs.
    pub fn median_run(&self, side: Side) -> Option<&SlotDocument> {
        let figure = &self.results.first()?.figure;
        let value = |slot: &SlotDocument| slot.values.get(figure).copied().flatten().unwrap_or(f64::INFINITY);
        let mut runs: Vec<_> =
            self.slots.iter().filter(|slot| slot.side == side && slot.verdict != "failed").collect();
        runs.sort_by(|a, b| value(a).total_cmp(&value(b)));
        runs.get(runs.len().checked_sub(1)? / 2).copied()
    }

    /// Returns the directories of a side's runs that have a report.
    pub fn reported_folders(&self, side: Side) -> Vec<&str> {
        let reported = self.slots.iter().filter(|slot| slot.side == side && slot.verdict != FAILED);
        reported.map(|slot| slot.folder.as_str()).collect()
    }

    /// Returns a name for each side, with Ringlog's first. They differ even if both sides are Ringlog.
    pub fn side_names(&self) -> [&str; 2] {
        let theirs = self.theirs.as_ref().filter(|side| side.broker != self.ours.broker);
        [&self.ours.broker, theirs.map_or("baseline", |side| &side.broker)]
    }

    /// Converts the row's results to the common comparison format, with Ringlog as the first side.
    pub fn compared(&self) -> Vec<MetricComparison> {
        let one = |result: &ResultDocument| {
            let of = |slot: &SlotDocument| slot.values.get(&result.figure).copied().flatten();
            let runs = pairs(&self.slots).filter_map(|(ours, theirs)| Some((of(ours)?, of(theirs)?)));
            MetricComparison {
                metric: result.figure.clone(),
                label: result.label.clone(),
                unit: result.unit.clone(),
                better: result.better,
                primary: false,
                a: result.ours,
                b: result.theirs,
                comparison: result.times_better,
                threshold: result.threshold,
                finding: result.finding,
                no_verdict: result.no_verdict,
                more_pairs: result.more_pairs,
                runs: runs.collect(),
            }
        };
        self.results.iter().map(one).collect()
    }

    /// Returns the index in `unpinned` of a side's unpinned run, and its value for the metric `figure`.
    pub fn unpinned_value(&self, side: Side, figure: &str) -> Option<(usize, f64)> {
        let index = self.unpinned.iter().position(|slot| slot.side == side)?;
        Some((index, (*self.unpinned[index].values.get(figure)?)?))
    }
}

/// Writes `value` as JSON atomically, so that an interruption leaves either the old file or the new one.
pub fn write<T: Serialize>(path: &Path, value: &T) -> anyhow::Result<()> {
    let mut text = serde_json::to_string_pretty(value)?;
    text.push('\n');
    let beside = path.with_extension("json.new");
    std::fs::write(&beside, text).with_context(|| format!("cannot write {}", beside.display()))?;
    std::fs::rename(&beside, path).with_context(|| format!("cannot write {}", path.display()))
}
