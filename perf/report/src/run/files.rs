//! Reads and writes a run's directory, which has the results in `report.json` and the samples in `latency.hlog`.
//! Their sample counts must match, or the files are not from the same run.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use hdrhistogram::Histogram;
use load::histogram_math;

use super::data::{Counts, Interval, LatencySet, SCHEMA_VERSION, latency_histogram};
use super::samples::Run;
use crate::folder;
use crate::latency::hlog::{self, tagged};
use crate::upgrade;

/// Maximum size of a `report.json` file.
const REPORT_BYTES_MAX: u64 = 64 << 20;
/// Maximum size of a `latency.hlog` file.
const HLOG_BYTES_MAX: u64 = 512 << 20;
/// Tolerance for matching a log entry to an interval, because the log rounds start times to milliseconds.
const START_TOLERANCE: Duration = Duration::from_millis(2);

impl Run {
    /// Fails if [`Run::write_with_page`] would overwrite a file in `dir` that no report created.
    pub fn claim_files(dir: &Path) -> io::Result<()> {
        folder::check_documents(dir)?;
        for (tag, _) in tagged(&LatencySet::default()) {
            folder::claim(dir, &format!("{tag}.hgrm"))?;
        }
        folder::claim(dir, "latency.hlog").map(drop)
    }

    /// Writes `report.json`, `latency.hlog`, one `.hgrm` file per measured operation and `page` to `dir`, creating it
    /// if needed.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write_with_page(&self, dir: &Path, page: &str) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        Run::claim_files(dir)?;
        folder::publish(dir, |staging| self.write_files(staging, page))
    }

    fn write_files(&self, dir: &Path, page: &str) -> io::Result<()> {
        let mut text = serde_json::to_string_pretty(&self.document).map_err(io::Error::other)?;
        text.push('\n');
        fs::write(dir.join("report.json"), text)?;
        fs::write(dir.join("index.html"), page)?;
        fs::write(dir.join("latency.hlog"), hlog::interval_log(self)?)?;
        for (tag, histogram) in tagged(&self.latency) {
            if let Some(histogram) = histogram.filter(|histogram| !histogram.is_empty()) {
                fs::write(
                    dir.join(format!("{tag}.hgrm")),
                    load::histogram_files::percentile_text(histogram),
                )?;
            }
        }
        Ok(())
    }
}

/// An error in reading a run's directory.
#[derive(Debug, thiserror::Error)]
pub enum ReadRunError {
    /// A file is missing or cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file's path.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file exceeds the size limit.
    #[error("{} is {bytes} bytes; the limit is {max}", path.display())]
    TooLarge {
        /// The file's path.
        path: PathBuf,
        /// The file's size.
        bytes: u64,
        /// The size limit.
        max: u64,
    },
    /// `report.json` is not a Ringlog report.
    #[error("{} is not a Ringlog report: {source}", path.display())]
    NotAReport {
        /// The file's path.
        path: PathBuf,
        /// The underlying JSON error.
        source: serde_json::Error,
    },
    /// The report has a different schema version.
    #[error("{} has schema version {found}; this program reads {SCHEMA_VERSION}", path.display())]
    Schema {
        /// The file's path.
        path: PathBuf,
        /// The schema version found in the file.
        found: u32,
    },
    /// An entry of the interval log cannot be parsed.
    #[error("{}: entry {entry} is not an interval histogram: {reason}", path.display())]
    Log {
        /// The file's path.
        path: PathBuf,
        /// The 1-based number of the entry.
        entry: usize,
        /// Why the entry is invalid.
        reason: String,
    },
    /// The interval log and the report have different sample counts.
    #[error("{}: latency.hlog has {in_log} samples of {tag}, but report.json counts {in_report}", dir.display())]
    Disagree {
        /// The run's directory.
        dir: PathBuf,
        /// The operation.
        tag: &'static str,
        /// Samples in the log.
        in_log: u64,
        /// Samples in the report.
        in_report: u64,
    },
}

/// Returns whether `dir` contains a run.
pub fn is_run(dir: &Path) -> bool {
    folder::current(dir, "report.json").is_file()
}

/// Reads a run from its directory.
///
/// # Errors
/// If a file is missing, too large or invalid, or if the files are from different runs.
pub fn read(dir: &Path) -> Result<Run, ReadRunError> {
    match read_once(dir) {
        // Retry once, because a running benchmark may have replaced the files between reading `report.json` and
        // `latency.hlog`.
        Err(ReadRunError::Disagree { .. } | ReadRunError::Read { .. }) => read_once(dir),
        result => result,
    }
}

fn read_once(dir: &Path) -> Result<Run, ReadRunError> {
    let path = folder::current(dir, "report.json");
    let document = upgrade::parse_run(&bytes(&path, REPORT_BYTES_MAX)?)
        .map_err(|source| ReadRunError::NotAReport { path: path.clone(), source })?;
    if document.schema_version != SCHEMA_VERSION {
        return Err(ReadRunError::Schema { path, found: document.schema_version });
    }
    let mut intervals: Vec<Interval> = document
        .intervals
        .iter()
        .map(|interval| Interval {
            start: seconds(interval.start_s),
            length: seconds(interval.length_s),
            counts: Counts {
                records_in: interval.records_in,
                bytes_in: interval.bytes_in,
                records_out: interval.records_out,
                bytes_out: interval.bytes_out,
                bytes_caught_up: interval.bytes_caught_up,
                late_sends: interval.late_sends,
                ..Counts::default()
            },
            latency: LatencySet::default(),
        })
        .collect();
    let path = folder::current(dir, "latency.hlog");
    let log = bytes(&path, HLOG_BYTES_MAX)?;
    let latency =
        add_log(&log, &mut intervals).map_err(|(entry, reason)| ReadRunError::Log { path, entry, reason })?;
    let run = Run { document, latency, intervals };
    agree(&run, dir)?;
    Ok(run)
}

/// Converts seconds from a report to a `Duration`. Invalid values become zero.
fn seconds(value: f64) -> Duration {
    Duration::try_from_secs_f64(value).unwrap_or_default()
}

fn bytes(path: &Path, max: u64) -> Result<Vec<u8>, ReadRunError> {
    let failed = |source| ReadRunError::Read { path: path.to_path_buf(), source };
    let bytes = fs::metadata(path).map_err(failed)?.len();
    if bytes > max {
        return Err(ReadRunError::TooLarge { path: path.to_path_buf(), bytes, max });
    }
    fs::read(path).map_err(failed)
}

/// Adds the log's histograms to their intervals, and returns their merged total. Unknown tags from newer versions are
/// skipped.
fn add_log(log: &[u8], intervals: &mut [Interval]) -> Result<LatencySet, (usize, String)> {
    let mut whole = LatencySet::default();
    hlog::read(log, |tag, start, histogram| {
        let Some(into) = slot(&mut whole, tag) else { return Ok(()) };
        add(into, histogram)?;
        if let Some(interval) = intervals.iter_mut().find(|i| i.start.abs_diff(start) <= START_TOLERANCE)
            && let Some(into) = slot(&mut interval.latency, tag)
        {
            add(into, histogram)?;
        }
        Ok(())
    })?;
    Ok(whole)
}

fn slot<'a>(set: &'a mut LatencySet, tag: &str) -> Option<&'a mut Option<Histogram<u64>>> {
    match tag {
        "produce.response" => Some(&mut set.produce_response),
        "produce.service" => Some(&mut set.produce_service),
        "end_to_end" => Some(&mut set.end_to_end),
        "fetch" => Some(&mut set.fetch),
        _ => None,
    }
}

fn add(into: &mut Option<Histogram<u64>>, histogram: &Histogram<u64>) -> Result<(), String> {
    histogram_math::add(into.get_or_insert_with(latency_histogram), histogram).map_err(|e| e.to_string())
}

fn agree(run: &Run, dir: &Path) -> Result<(), ReadRunError> {
    let Run { document, latency, .. } = run;
    let produce = &document.produce;
    let counts = [
        produce.response_us.as_ref(),
        produce.service_us.as_ref(),
        document.end_to_end_us.as_ref(),
        document.fetch_us.as_ref(),
    ];
    for ((tag, histogram), figures) in tagged(latency).into_iter().zip(counts) {
        let (in_log, in_report) = (histogram.map_or(0, Histogram::len), figures.map_or(0, |f| f.count));
        if in_log != in_report {
            return Err(ReadRunError::Disagree { dir: dir.to_path_buf(), tag, in_log, in_report });
        }
    }
    Ok(())
}
