//! A run, and the folder that it is kept in: `report.json` for the figures, `latency.hlog` for the samples behind
//! them. What the two say about the number of samples must agree, else the folder is not one run.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hdrhistogram::Histogram;

use super::data::{CheckVerdict, Counts, Interval, LatencySet, SCHEMA_VERSION, Verdict, latency_histogram};
use super::hlog::{self, tagged};
use super::json::{IntervalDocument, Percentiles, Produce, RunReport};
use super::{folder, page};

/// The largest `report.json` that is read.
const REPORT_BYTES_MAX: u64 = 64 << 20;
/// The largest `latency.hlog` that is read.
const HLOG_BYTES_MAX: u64 = 512 << 20;
/// Starts in the log have three decimals: closer than this is the same interval.
const START_TOLERANCE: Duration = Duration::from_millis(2);

/// One run: what is known of it, and the samples that its figures come from.
#[derive(Debug, Clone)]
pub struct Run {
    /// Everything that the outputs say.
    pub document: RunReport,
    /// Latency over the whole window.
    pub latency: LatencySet,
    /// The window cut into intervals, in order of time.
    pub intervals: Vec<Interval>,
}

impl Run {
    /// Fills in what follows from the rest: percentiles and intervals from the samples, the words from counts and reasons. A
    /// failed data check outranks a late generator.
    #[must_use]
    pub fn concluded(mut self) -> Run {
        let RunReport { check, validity, .. } = &mut self.document;
        if !check.found.clean() {
            check.verdict = CheckVerdict::Failed;
        }
        validity.valid = validity.reasons.is_empty();
        self.document.verdict = match (check.verdict, validity.valid) {
            (CheckVerdict::Failed, _) => Verdict::DataCheckFailed,
            (_, false) => Verdict::Invalid,
            _ => Verdict::Valid,
        };
        self.document.partial |= !self.document.partial_reasons.is_empty();
        self.document.produce = Produce::of(&self.latency);
        self.document.end_to_end_us = Percentiles::of(self.latency.end_to_end.as_ref());
        self.document.fetch_us = Percentiles::of(self.latency.fetch.as_ref());
        self.document.events.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
        self.document.intervals = self.intervals.iter().map(IntervalDocument::from).collect();
        self
    }

    /// Fails if [`Run::write`] would overwrite a file in `dir` that no report created.
    pub(crate) fn claim_files(dir: &Path) -> io::Result<()> {
        folder::check_documents(dir)?;
        for (tag, _) in tagged(&LatencySet::default()) {
            folder::claim(dir, &format!("{tag}.hgrm"))?;
        }
        folder::claim(dir, "latency.hlog").map(drop)
    }

    /// Writes its files into `dir`, which is created when missing: `report.json`, `index.html`,
    /// `latency.hlog` and one `.hgrm` per operation that has samples.
    ///
    /// # Errors
    /// What the file system says.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)?;
        Run::claim_files(dir)?;
        folder::publish(dir, |staging| self.write_files(staging))
    }

    fn write_files(&self, dir: &Path) -> io::Result<()> {
        let mut text = serde_json::to_string_pretty(&self.document).map_err(io::Error::other)?;
        text.push('\n');
        fs::write(dir.join("report.json"), text)?;
        fs::write(dir.join("index.html"), page::page(self))?;
        fs::write(dir.join("latency.hlog"), hlog::interval_log(self)?)?;
        for (tag, histogram) in tagged(&self.latency) {
            if let Some(histogram) = histogram.filter(|histogram| !histogram.is_empty()) {
                fs::write(dir.join(format!("{tag}.hgrm")), hlog::percentile_text(histogram))?;
            }
        }
        Ok(())
    }
}

/// What keeps a folder from being read as a run.
#[derive(Debug, thiserror::Error)]
pub enum ReadRunError {
    /// No such file, or no permission.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A file that is larger than any run's.
    #[error("{} is {bytes} bytes; the limit is {max}", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// Its size.
        bytes: u64,
        /// The bound.
        max: u64,
    },
    /// Not a `report.json` of ours.
    #[error("{} is not a Ringlog report: {source}", path.display())]
    NotAReport {
        /// The file.
        path: PathBuf,
        /// Why.
        source: serde_json::Error,
    },
    /// A report of another schema.
    #[error("{} has schema version {found}; this program reads {SCHEMA_VERSION}", path.display())]
    Schema {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
    },
    /// A line of the interval log that cannot be read.
    #[error("{}: entry {entry} is not an interval histogram: {reason}", path.display())]
    Log {
        /// The file.
        path: PathBuf,
        /// Which entry, from 1.
        entry: usize,
        /// Why.
        reason: String,
    },
    /// The log holds other samples than the report counts.
    #[error("{}: latency.hlog has {in_log} samples of {tag}, but report.json counts {in_report}", dir.display())]
    Disagree {
        /// The run folder.
        dir: PathBuf,
        /// The operation.
        tag: &'static str,
        /// Samples in the log.
        in_log: u64,
        /// Samples in the report.
        in_report: u64,
    },
}

/// True when the folder holds a run.
pub fn is_run(dir: &Path) -> bool {
    folder::current(dir, "report.json").is_file()
}

/// Reads a run folder.
///
/// # Errors
/// A missing, oversized or foreign file, a damaged log entry, or files that do not belong together.
pub fn read(dir: &Path) -> Result<Run, ReadRunError> {
    match read_once(dir) {
        // A running benchmark may have replaced the files between the two reads.
        Err(ReadRunError::Disagree { .. } | ReadRunError::Read { .. }) => read_once(dir),
        result => result,
    }
}

fn read_once(dir: &Path) -> Result<Run, ReadRunError> {
    let path = folder::current(dir, "report.json");
    let document: RunReport = serde_json::from_slice(&bytes(&path, REPORT_BYTES_MAX)?)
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

/// A duration that a document claims; what is none counts as zero.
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

/// Adds the log's histograms to their intervals and to the whole, which is returned. Tags of a later
/// version are passed over.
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
    into.get_or_insert_with(latency_histogram).add(histogram).map_err(|e| e.to_string())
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
