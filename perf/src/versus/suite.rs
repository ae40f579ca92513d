//! Parses `perf/versus.toml`, which defines the warm-up and disk-idle rules, the metrics to take from each report,
//! and the rows.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;
use report::compare::metric::MetricSpec;
use serde::Deserialize;
use text::quantity::{Bytes, DurationArg};

use crate::bench::experiment::Parameter;

/// The contents of `versus.toml`.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct Suite {
    pub(super) rule: Rule,
    pub(super) figure: BTreeMap<String, MetricSpec>,
    pub(super) row: Vec<Row>,
}

/// The warm-up, disk-idle and size rules that apply to every run.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct Rule {
    /// Length of a warm-up window.
    pub(super) window: DurationArg,
    /// Two warm-up windows agree if they differ by at most this fraction.
    pub(super) tolerance: f64,
    /// Maximum warm-up duration per run.
    pub(super) warm_max: DurationArg,
    /// Maximum wait for an idle disk between runs.
    pub(super) quiet_max: DurationArg,
    /// The disk counts as idle only if dirty memory is below this size.
    pub(super) dirty_max: Bytes,
    /// Maximum bytes that a run may write, including its warm-up.
    pub(super) slot_bytes: Bytes,
    /// Flags for every row, from [`super::options::RowOptions`]. A row's own flags override them.
    #[serde(default)]
    pub(super) flags: Vec<String>,
    /// Broker settings for both systems in every row.
    #[serde(default)]
    pub(super) settings: Vec<String>,
}

/// The kind of benchmark that a scenario runs.
#[derive(Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    /// A load on a broker that is already running.
    #[default]
    Load,
    /// A fresh broker that is started, left idle, loaded and stopped.
    Footprint,
}

/// One scenario.
#[derive(Deserialize, Debug, Clone, Default)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) title: String,
    /// A short description of the scenario.
    #[serde(default)]
    pub(super) about: String,
    #[serde(default)]
    pub(super) kind: Kind,
    /// Name of a file in `workloads`, without its extension, or a path relative to the `--suite` file.
    pub(super) workload: String,
    /// Additional flags.
    #[serde(default)]
    pub(super) flags: Vec<String>,
    /// Additional flags for Ringlog's runs only, such as `--floors`.
    #[serde(default)]
    pub(super) ours_flags: Vec<String>,
    /// Number of brokers. Defaults to the number of broker hosts, or else the workload's `nodes`.
    pub(super) nodes: Option<usize>,
    /// Broker settings for both systems, as `NAME=VALUE`.
    #[serde(default)]
    pub(super) settings: Vec<String>,
    /// Broker settings for Ringlog only.
    #[serde(default)]
    pub(super) ours_settings: Vec<String>,
    /// Whether the row stems from `--workload`. Its own duration, warm-up and byte limit then replace the rules.
    #[serde(skip)]
    pub(super) is_user_workload: bool,
    /// The parameter, its name and this row's value, with `--vary`.
    #[serde(skip)]
    pub(super) varied: Option<(Parameter, String, String)>,
    /// The name that `--row` takes, if the command line derived this row from another.
    #[serde(skip)]
    pub(super) derived_from: Option<String>,
    /// Ringlog's durability mode: `flushed` or `unflushed`.
    #[serde(default = "flushed")]
    pub(super) ours: String,
    /// The other broker's durability mode. Absent if the scenario compares two Ringlog loads (`beside`).
    pub(super) theirs: Option<String>,
    /// A second Ringlog load to compare with, instead of the other broker.
    pub(super) beside: Option<BaselineLoad>,
    /// Overrides the measurement duration for this row.
    pub(super) duration: Option<DurationArg>,
    /// Whether each run starts with a warm-up. Scenarios that measure first use, such as writing to new partitions,
    /// disable this.
    #[serde(default = "yes")]
    pub(super) warm: bool,
    /// Whether `--quick` includes this row.
    #[serde(default)]
    pub(super) quick: bool,
    /// The metrics to compare. The first is the row's headline metric.
    pub(super) figures: Vec<String>,
}

fn flushed() -> String {
    "flushed".to_string()
}

fn yes() -> bool {
    true
}

/// The second side of a row that compares two Ringlog loads.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct BaselineLoad {
    /// The durability mode.
    #[serde(default = "flushed")]
    pub(super) mode: String,
    /// The workload. Defaults to the row's workload.
    pub(super) workload: Option<String>,
    #[serde(default)]
    pub(super) flags: Vec<String>,
}

impl Suite {
    /// Reads `DIR/versus.toml`. The rules and figures in `overlay` override its own one by one, and the rows replace
    /// all of its rows.
    pub(super) fn read_with(dir: &Path, overlay: Option<&Path>) -> anyhow::Result<Suite> {
        let read = |path: &Path| -> anyhow::Result<toml::Table> {
            let text =
                std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
            text.parse().with_context(|| path.display().to_string())
        };
        let path = dir.join("versus.toml");
        anyhow::ensure!(
            path.exists(),
            "cannot read {}; --lab must be a directory with versus.toml, peers and workloads",
            path.display()
        );
        let mut table = read(&path)?;
        if let Some(overlay) = overlay {
            table.remove("row");
            for (key, value) in read(overlay)? {
                match (table.get_mut(&key), value) {
                    (Some(toml::Value::Table(base)), toml::Value::Table(more)) => base.extend(more),
                    (_, value) => drop(table.insert(key, value)),
                }
            }
        }
        let name = || overlay.unwrap_or(&path).display().to_string();
        let suite: Suite = table.try_into().with_context(name)?;
        suite.check().with_context(name)?;
        Ok(suite)
    }

    fn check(&self) -> anyhow::Result<()> {
        for (index, row) in self.row.iter().enumerate() {
            let is_repeated = self.row[..index].iter().any(|earlier| earlier.name == row.name);
            anyhow::ensure!(!is_repeated, "two rows are named {}", row.name);
            for setting in self.rule.settings.iter().chain(&row.settings).chain(&row.ours_settings) {
                anyhow::ensure!(setting.contains('='), "broker setting {setting} must be NAME=VALUE");
            }
            for figure in &row.figures {
                anyhow::ensure!(
                    self.figure.contains_key(figure),
                    "row {} refers to undefined figure {figure}",
                    row.name
                );
            }
            anyhow::ensure!(!row.figures.is_empty(), "row {} has an empty `figures` list", row.name);
            anyhow::ensure!(
                row.theirs.is_some() != row.beside.is_some(),
                "row {} needs either `theirs` or `beside`",
                row.name
            );
        }
        Ok(())
    }

    /// Returns the selected rows in file order: all if `full` is set, otherwise those in `named`, or the quick rows
    /// if none are named.
    pub(super) fn rows(&self, full: bool, named: &[String]) -> anyhow::Result<Vec<&Row>> {
        if let Some(unknown) = named.iter().find(|name| !self.row.iter().any(|row| row.name == **name)) {
            let known: Vec<&str> = self.row.iter().map(|row| row.name.as_str()).collect();
            anyhow::bail!("unknown row {unknown}; available rows: {}", known.join(", "));
        }
        let wanted =
            |row: &&Row| full || if named.is_empty() { row.quick } else { named.contains(&row.name) };
        Ok(self.row.iter().filter(wanted).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::versus::options::RowOptions;

    fn suite() -> Suite {
        Suite::read_with(Path::new(env!("CARGO_MANIFEST_DIR")), None).expect("the suite of this repository")
    }

    #[test]
    fn built_in_rows_are_valid_and_their_workloads_exist() {
        let suite = suite();
        let workloads = Path::new(env!("CARGO_MANIFEST_DIR")).join("workloads");
        for row in &suite.row {
            let more = row.beside.iter().filter_map(|beside| beside.workload.as_ref());
            for workload in std::iter::once(&row.workload).chain(more) {
                assert!(workloads.join(format!("{workload}.toml")).is_file(), "{}: {workload}", row.name);
            }
        }
        for row in &suite.row {
            let beside = row.beside.iter().map(|beside| &beside.flags);
            for flags in [&row.flags, &row.ours_flags].into_iter().chain(beside) {
                RowOptions::default().override_with(flags).expect(&row.name);
            }
        }
        let mut names: Vec<&str> = suite.row.iter().map(|row| row.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), suite.row.len(), "each row has its own name");
    }

    #[test]
    fn quick_selects_one_row_and_an_unknown_row_is_rejected() {
        let suite = suite();
        assert_eq!(suite.rows(false, &[]).expect("the quick rows").len(), 1);
        assert_eq!(suite.rows(true, &[]).expect("all rows").len(), suite.row.len());
        let error = suite.rows(false, &["no-such-row".to_string()]).expect_err("a typo").to_string();
        assert!(error.contains("no-such-row") && error.contains(&suite.row[0].name), "{error}");
    }

    #[test]
    fn row_with_an_unknown_metric_is_rejected() {
        let mut suite = suite();
        suite.row[0].figures.push("no-such-figure".to_string());
        assert!(suite.check().expect_err("a typo").to_string().contains("no-such-figure"));
    }
}
