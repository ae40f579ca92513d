//! Finds the results below a directory. Histograms are read only for percentiles that `report.json` lacks.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, ensure};

use super::entry::{HistoryEntry, SavedRun, without_time_series};
use crate::compare::metric::LatencyMetric;
use crate::compare::overlay::source_id;
use crate::compare::{runs, saved_sweep};
use crate::run::data::SCHEMA_VERSION;
use crate::run::{self, is_run};
use crate::versus::document::Side;
use crate::{RunReport, curve, folder, saved, upgrade};

/// The maximum search depth, which is enough for layouts such as `BRANCH/DATE/WORKLOAD/RUN`. It also ends symbolic
/// link cycles.
const DEPTH_MAX: usize = 4;
/// The maximum number of results. It bounds memory, because a report of each is held at once.
const ENTRIES_MAX: usize = 20_000;
const REPORT_BYTES_MAX: u64 = 64 << 20;

/// The main document of each kind of result.
const DOCUMENTS: [&str; 5] = ["report.json", "curve.json", "comparison.json", "sweep.json", "versus.json"];

/// The results in a directory.
#[derive(Debug, Default)]
pub struct RunHistory {
    /// The results, oldest first.
    pub entries: Vec<HistoryEntry>,
    /// Warnings about inputs that could not be read.
    pub warnings: Vec<String>,
    /// When the newest result that could not be read was written.
    pub unreadable_unix_ms: Option<u64>,
}

impl RunHistory {
    /// Reads all results below `dir`. `metrics` are those that the user chose.
    ///
    /// # Errors
    /// The directory has no readable result, or too many.
    pub fn read(dir: &Path, metrics: &[String]) -> anyhow::Result<Self> {
        let mut reader = Reader { history: Self::default(), metrics, seen: BTreeSet::new() };
        reader.visit(dir, 0)?;
        let mut history = reader.history;

        let reason = history
            .warnings
            .first()
            .map_or("no report.json was found in it or its subdirectories", String::as_str);
        ensure!(!history.entries.is_empty(), "{} contains no run: {reason}", dir.display());
        ensure!(
            history.entries.len() <= ENTRIES_MAX,
            "{} contains more than {ENTRIES_MAX} runs",
            dir.display()
        );

        history.entries.sort_by_key(|entry| entry.started_unix_ms);
        Ok(history)
    }
}

struct Reader<'a> {
    history: RunHistory,
    metrics: &'a [String],
    /// Keeps a link such as `latest` from counting a result twice.
    seen: BTreeSet<PathBuf>,
}

impl Reader<'_> {
    fn visit(&mut self, dir: &Path, depth: usize) -> anyhow::Result<()> {
        let failed = || format!("cannot list {}", dir.display());
        if depth > DEPTH_MAX
            || self.history.entries.len() > ENTRIES_MAX
            || !self.seen.insert(dir.canonicalize().with_context(failed)?)
        {
            return Ok(());
        }

        if is_run(dir) {
            return self.add_runs(dir, None, &[dir.to_path_buf()]);
        }
        if dir.join("curve.json").is_file() {
            return self.add_curve(dir);
        }
        if dir.join("versus.json").is_file() {
            return self.add_versus(dir);
        }
        if let Some(sides) = sides(dir).or_else(|| unfinished_sides(dir)) {
            let add = |(name, dir): (String, PathBuf)| self.add_runs(&dir, Some(name), &runs::folders(&dir)?);
            return sides.into_iter().try_for_each(add);
        }

        let entries =
            fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>).with_context(failed)?;
        let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
        let mut children: Vec<PathBuf> =
            visible.map(fs::DirEntry::path).filter(|path| path.is_dir()).collect();
        children.sort_by_cached_key(|path| (path.is_symlink(), path.clone()));

        for child in children {
            if let Err(error) = self.visit(&child, depth + 1) {
                self.note_unreadable(&child, format!("{error:#} (skipped)"));
            }
        }
        Ok(())
    }

    /// Adds the runs in `folders` as the one result of `dir`.
    fn add_runs(&mut self, dir: &Path, side: Option<String>, folders: &[PathBuf]) -> anyhow::Result<()> {
        let entry = self.read_entry(dir, side, folders)?;
        self.history.entries.extend(entry);
        Ok(())
    }

    fn read_entry(
        &mut self,
        dir: &Path,
        side: Option<String>,
        folders: &[PathBuf],
    ) -> anyhow::Result<Option<HistoryEntry>> {
        let runs = folders.iter().map(|dir| self.read_run(dir)).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(HistoryEntry::of_runs(dir.to_path_buf(), side, &runs, self.metrics))
    }

    /// Adds each side of each row, without the unpinned runs. Runs that several rows share count for the first row that
    /// has them as Ringlog's side, or else for the first row.
    fn add_versus(&mut self, dir: &Path) -> anyhow::Result<()> {
        let versus = saved::read_versus(dir)?;
        let mut added = BTreeSet::new();
        let mut failed = Vec::new();

        for side in [Side::Ours, Side::Theirs] {
            for row in &versus.rows {
                let name = format!("{} in {}", side.word(), row.name);
                let folders = row.reported_folders(side);
                if folders.is_empty() && row.slots.iter().any(|slot| slot.side == side) {
                    failed.push(name);
                } else if folders.first().is_some_and(|first| added.insert(*first)) {
                    let folders: Vec<PathBuf> = folders.iter().map(|folder| dir.join(folder)).collect();
                    if let Some(mut entry) = self.read_entry(dir, Some(name), &folders)? {
                        entry.is_other_system = side == Side::Theirs;
                        self.history.entries.push(entry);
                    }
                }
            }
        }

        // Otherwise the previous result of such a side would count as its latest.
        if !failed.is_empty() {
            self.note_unreadable(dir, format!("{} has no report for {}", dir.display(), failed.join(", ")));
        }
        Ok(())
    }

    /// Records that all or part of the result in `dir` is missing from the history.
    fn note_unreadable(&mut self, dir: &Path, warning: String) {
        self.history.unreadable_unix_ms = self.history.unreadable_unix_ms.max(written_unix_ms(dir));
        self.history.warnings.push(warning);
    }

    fn add_curve(&mut self, dir: &Path) -> anyhow::Result<()> {
        let curve = curve::read(dir)?;
        let point = curve.points.first().with_context(|| format!("{} tested no rate", dir.display()))?;
        let trial = read_whole_report(&folder::current(&dir.join(&point.run), "report.json"))?;

        self.history.entries.push(HistoryEntry::of_curve(dir.to_path_buf(), &curve, trial));
        Ok(())
    }

    fn read_run(&mut self, dir: &Path) -> anyhow::Result<SavedRun> {
        let mut latencies = self.metrics.iter().filter_map(|name| LatencyMetric::parse(name));
        if let Some(metric) = latencies.find(|metric| !metric.is_stored()) {
            match run::read(dir) {
                Ok(run) => return Ok((run.document, Some(run.latency))),
                Err(error) => {
                    self.history.warnings.push(format!("{} needs histograms: {error}", metric.name()))
                }
            }
        }
        Ok((read_whole_report(&folder::current(dir, "report.json"))?, None))
    }
}

/// If `dir` is the result of `bench compare`, returns the name and the directory of each side or value.
fn sides(dir: &Path) -> Option<Vec<(String, PathBuf)>> {
    if let Some(sweep) = saved_sweep::read(dir) {
        let values = sweep.sources.iter();
        return Some(
            values.map(|value| (format!("{}={}", sweep.parameter, value.name), value.dir(dir))).collect(),
        );
    }

    let side = |name: &str| (name.to_uppercase(), dir.join(name));
    let is_comparison = dir.join("comparison.json").is_file() && dir.join("a").is_dir();
    is_comparison.then(|| vec![side("a"), side("b")])
}

/// If `dir` is a `bench compare` that ended before it wrote its document, returns the sides that have runs.
///
/// A user can also name directories `a` and `b`. Only a comparison numbers its runs across the sides, and appends each
/// number to the run's ID.
fn unfinished_sides(dir: &Path) -> Option<Vec<(String, PathBuf)>> {
    if !dir.join("b").is_dir() {
        return None;
    }

    let mut sides = Vec::new();
    let mut numbers = BTreeSet::new();
    for name in (0..).map(source_id) {
        let side = dir.join(name.to_lowercase());
        if !side.is_dir() {
            break;
        }
        let Ok(folders) = runs::folders(&side) else { continue };

        for folder in &folders {
            let number: u32 = folder.file_name()?.to_str()?.parse().ok()?;
            let report = read_whole_report(&folder::current(folder, "report.json")).ok()?;
            if !report.run_id.ends_with(&format!("-{number:02}")) || !numbers.insert(number) {
                return None;
            }
        }
        sides.push((name, side));
    }
    (!sides.is_empty()).then_some(sides)
}

/// Returns when the result in `dir` was written, if there is one.
fn written_unix_ms(dir: &Path) -> Option<u64> {
    let written =
        DOCUMENTS.iter().find_map(|name| folder::current(dir, name).metadata().ok()?.modified().ok())?;
    u64::try_from(written.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}

/// Reads a `report.json` without its time series.
pub(crate) fn read_report(path: &Path) -> anyhow::Result<RunReport> {
    read_whole_report(path).map(without_time_series)
}

fn read_whole_report(path: &Path) -> anyhow::Result<RunReport> {
    let report = upgrade::parse_run(text::input::read(path, REPORT_BYTES_MAX)?.as_bytes())
        .with_context(|| format!("{} is not a Ringlog report", path.display()))?;
    ensure!(
        report.schema_version == SCHEMA_VERSION,
        "{} has unsupported schema version {}",
        path.display(),
        report.schema_version
    );
    Ok(report)
}
