//! The A/A noise floor: how much identical runs differ on a machine. It is stored in one file per machine.
//!
//! `<hardware id>.json`, schema version 1:
//!
//! | Key | Meaning |
//! |---|---|
//! | `schema_version` | 1 |
//! | `hardware_id` | Identifies the machine |
//! | `entries[]` | One per workload and durability mode, replaced when measured again |
//! | `entries[].workload`, `.durability` | The workload's name and durability mode |
//! | `entries[].shape` | `planned` for an open loop, `saturated` for a closed loop |
//! | `entries[].measured_unix_ms` | Start time of the last run |
//! | `entries[].runs`, `.pairs` | Number of runs, and of pairs of consecutive runs |
//! | `entries[].disturbed` | Number of runs with CPU steal time or late sends |
//! | `entries[].floors` | Noise floor per metric: 0.03 means ±3 % for a comparison of five pairs |

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::metric::{METRICS, report};
use super::runs::RunSet;
use super::stats::{self, PAIRS_MIN};
use crate::RunReport;
use crate::run::data::{Arrivals, Verdict};
use crate::upgrade;

/// Schema version of the noise file.
pub const NOISE_SCHEMA_VERSION: u32 = 1;
/// Maximum size of a noise file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The noise floors of one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NoiseFile {
    /// [`NOISE_SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The hardware ID of the machine.
    pub hardware_id: String,
    /// One entry per workload and durability mode.
    pub entries: Vec<NoiseEntry>,
}

/// The noise floors of one workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NoiseEntry {
    /// Name of the workload.
    pub workload: String,
    /// The durability mode of the runs.
    pub durability: String,
    /// Whether the load was an open or a closed loop.
    pub shape: LoadShape,
    /// Start time of the last run, in milliseconds since the Unix epoch.
    pub measured_unix_ms: u64,
    /// Number of runs measured.
    pub runs: usize,
    /// Number of runs with CPU steal time or late sends.
    pub disturbed: usize,
    /// Number of pairs of consecutive runs.
    pub pairs: usize,
    /// The noise floor of each metric, as a fraction.
    pub floors: BTreeMap<String, f64>,
}

impl NoiseEntry {
    fn is_of(&self, other: &NoiseEntry) -> bool {
        (&self.workload, &self.durability) == (&other.workload, &other.durability)
    }
}

/// The kind of load, which determines where noise appears. Throughput is fixed in an open loop, but varies in a
/// closed loop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadShape {
    /// An open loop.
    #[default]
    Planned,
    /// A closed loop.
    Saturated,
}

impl LoadShape {
    /// Returns the shape of a run's load.
    pub fn of(document: &RunReport) -> LoadShape {
        match document.load.arrivals {
            Arrivals::Closed { .. } => LoadShape::Saturated,
            Arrivals::Fixed { .. } | Arrivals::Poisson { .. } => LoadShape::Planned,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Planned => "at a planned rate",
            Self::Saturated => "saturated",
        }
    }
}

/// The noise floors that a comparison uses, and their origin.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Noise {
    /// A human-readable description of the origin.
    pub source: String,
    /// The noise floor of each metric, as a fraction. Empty if the machine has not been measured.
    pub floors: BTreeMap<String, f64>,
}

/// An error in computing, reading or storing noise floors.
#[derive(Debug, thiserror::Error)]
pub enum NoiseError {
    /// Too few runs.
    #[error("{} contains {runs} valid runs; a noise floor needs {} of one workload", path.display(), 2 * PAIRS_MIN)]
    TooFew {
        /// The directory's path.
        path: PathBuf,
        /// Number of valid runs found.
        runs: usize,
    },
    /// The file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file's path.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is not a valid noise file.
    #[error("{} is not a noise file: {reason}", path.display())]
    NotNoise {
        /// The file's path.
        path: PathBuf,
        /// Why the file is invalid.
        reason: String,
    },
}

/// Returns the path of a machine's noise file. The ID comes from a report and is untrusted, so only its letters and
/// digits are used.
pub fn path_of(store: &Path, hardware_id: &str) -> PathBuf {
    let name: String = hardware_id.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
    store.join(format!("{name}.json"))
}

/// Reads a machine's noise floors. Returns `None` if it has no file.
///
/// # Errors
/// If the file cannot be read or is not a noise file.
pub fn read(store: &Path, hardware_id: &str) -> Result<Option<NoiseFile>, NoiseError> {
    let path = path_of(store, hardware_id);
    let bytes = match fs::metadata(&path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(NoiseError::File { path, source }),
        Ok(metadata) => metadata.len(),
    };
    if bytes > FILE_BYTES_MAX {
        return Err(NoiseError::NotNoise { path, reason: format!("the file is too large ({bytes} bytes)") });
    }
    let text = fs::read(&path).map_err(|source| NoiseError::File { path: path.clone(), source })?;
    let file: NoiseFile = upgrade::parse(&text, upgrade::complete_noise)
        .map_err(|e| NoiseError::NotNoise { path: path.clone(), reason: e.to_string() })?;
    if file.schema_version != NOISE_SCHEMA_VERSION {
        return Err(NoiseError::NotNoise {
            path,
            reason: format!("unsupported schema version {}", file.schema_version),
        });
    }
    Ok(Some(file))
}

/// Reads a machine's noise floors from several directories. For each workload and durability mode, the most recent
/// measurement wins.
///
/// # Errors
/// The same as for [`read`].
pub fn read_all(stores: &[PathBuf], hardware_id: &str) -> Result<Option<NoiseFile>, NoiseError> {
    let mut all: Option<NoiseFile> = None;
    for store in stores {
        let Some(file) = read(store, hardware_id)? else { continue };
        match &mut all {
            None => all = Some(file),
            Some(all) => file.entries.into_iter().for_each(|entry| {
                let later = |old: &&NoiseEntry| old.measured_unix_ms > entry.measured_unix_ms;
                if all.entries.iter().find(|old| old.is_of(&entry)).filter(later).is_none() {
                    all.put(entry);
                }
            }),
        }
    }
    Ok(all)
}

impl NoiseFile {
    /// Inserts an entry, replacing any with the same workload and durability mode.
    fn put(&mut self, entry: NoiseEntry) {
        self.entries.retain(|old| !old.is_of(&entry));
        self.entries.push(entry);
        self.entries.sort_by(|a, b| (&a.workload, &a.durability).cmp(&(&b.workload, &b.durability)));
    }
}

/// Selects the noise floors for a run. If none were measured for its workload, each metric gets its largest noise
/// floor among loads of the same kind (open or closed loop), or else among all loads.
pub fn chosen(file: Option<&NoiseFile>, document: &RunReport) -> Noise {
    let (workload, durability) = (&document.workload, &document.durability.label);
    let Some(file) = file.filter(|file| !file.entries.is_empty()) else {
        return Noise {
            source: "not measured on this machine (run `ringlog bench noise`)".to_string(),
            ..Noise::default()
        };
    };
    let entry = |label: &str| file.entries.iter().find(|e| e.workload == *workload && e.durability == label);
    if let Some(own) = entry(durability).or_else(|| entry(&upgrade::earlier_durability_label(document)?)) {
        let disturbed = match own.disturbed {
            0 => String::new(),
            n => format!(", {n} of them with high CPU steal time or late sends"),
        };
        let source = format!("{} identical runs of this workload{disturbed}", own.runs);
        return Noise { source, floors: own.floors.clone() };
    }
    let shape = LoadShape::of(document);
    let alike: Vec<&NoiseEntry> = file.entries.iter().filter(|entry| entry.shape == shape).collect();
    let (like, entries) = match alike.len() {
        0 => (format!("none {}", shape.word()), file.entries.iter().collect()),
        _ => (shape.word().to_owned(), alike),
    };
    let mut floors: BTreeMap<String, f64> = BTreeMap::new();
    for (metric, share) in entries.iter().flat_map(|entry| &entry.floors) {
        let largest = floors.entry(metric.clone()).or_insert(*share);
        *largest = largest.max(*share);
    }
    let names: Vec<&str> = entries.iter().map(|entry| entry.workload.as_str()).collect();
    Noise {
        source: format!("borrowed from other workloads ({like}): the largest of {}", names.join(", ")),
        floors,
    }
}

/// Returns whether a run is usable for a noise floor. If `disturbed` is set, a run whose only problem is CPU steal
/// time or late sends is usable too.
pub fn counts(document: &RunReport, disturbed: bool) -> bool {
    document.verdict == Verdict::Valid || (disturbed && document.is_noisy())
}

/// Computes noise floors from identical runs, by pairing consecutive ones. See [`counts`] for `disturbed`.
///
/// # Errors
/// If there are fewer than twice [`PAIRS_MIN`] valid runs.
pub fn measured(side: &RunSet, disturbed: bool) -> Result<NoiseEntry, NoiseError> {
    let runs: Vec<&RunReport> =
        side.runs.iter().map(|run| &run.document).filter(|run| counts(run, disturbed)).collect();
    let reports: Vec<Value> = runs.iter().map(|run| report(run)).collect();
    let (pairs, _) = reports.as_chunks::<2>();
    let (Some(last), true) = (runs.last(), pairs.len() >= PAIRS_MIN) else {
        return Err(NoiseError::TooFew { path: side.path.clone(), runs: runs.len() });
    };
    let mut floors = BTreeMap::new();
    for (name, metric) in METRICS.iter() {
        let figures: Vec<(f64, f64)> =
            pairs.iter().filter_map(|[a, b]| Some((metric.of(a)?, metric.of(b)?))).collect();
        if let Some(floor) = stats::noise_floor(&figures, PAIRS_MIN) {
            floors.insert((*name).to_string(), floor);
        }
    }
    Ok(NoiseEntry {
        workload: last.workload.clone(),
        durability: last.durability.label.clone(),
        shape: LoadShape::of(last),
        measured_unix_ms: last.started_unix_ms,
        runs: runs.len(),
        disturbed: runs.iter().filter(|run| run.verdict != Verdict::Valid).count(),
        pairs: pairs.len(),
        floors,
    })
}

/// Saves an entry, replacing any with the same workload and durability mode. Returns the file's path.
///
/// # Errors
/// If the file cannot be read or written.
pub fn keep(store: &Path, hardware_id: &str, entry: NoiseEntry) -> Result<PathBuf, NoiseError> {
    let mut file = read(store, hardware_id)?.unwrap_or_else(|| NoiseFile {
        schema_version: NOISE_SCHEMA_VERSION,
        hardware_id: hardware_id.to_string(),
        entries: Vec::new(),
    });
    file.put(entry);
    let path = path_of(store, hardware_id);
    let failed = |source| NoiseError::File { path: path.clone(), source };
    let mut text = serde_json::to_string_pretty(&file).expect("plain data serializes to JSON");
    text.push('\n');
    fs::create_dir_all(store).map_err(failed)?;
    fs::write(&path, text).map_err(failed)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn entry(workload: &str, shape: LoadShape, throughput: f64) -> NoiseEntry {
        NoiseEntry {
            workload: workload.to_string(),
            durability: "flushed".to_string(),
            shape,
            measured_unix_ms: 0,
            runs: 10,
            disturbed: 0,
            pairs: 5,
            floors: BTreeMap::from([("throughput".to_string(), throughput)]),
        }
    }

    fn floor(entries: Vec<NoiseEntry>, document: &RunReport) -> (f64, String) {
        let hardware_id = document.machine.hardware_id.clone();
        let file = NoiseFile { schema_version: NOISE_SCHEMA_VERSION, hardware_id, entries };
        let noise = chosen(Some(&file), document);
        (noise.floors["throughput"], noise.source)
    }

    #[test]
    fn most_recent_noise_floor_wins_across_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        let stores = [dir.path().join("user"), dir.path().join("perf/noise")];
        let kept = |store: &Path, workload: &str, measured_unix_ms: u64, share: f64| {
            let entry = NoiseEntry { measured_unix_ms, ..entry(workload, LoadShape::Planned, share) };
            keep(store, "ab", entry).expect("kept");
        };
        kept(&stores[0], "both", 2, 0.02);
        kept(&stores[1], "both", 1, 0.01);
        kept(&stores[1], "old", 1, 0.01);
        assert_eq!(read_all(&stores[..0], "ab").expect("nothing"), None);
        let file = read_all(&stores, "ab").expect("read").expect("a file");
        let floors: Vec<_> =
            file.entries.iter().map(|e| (e.workload.as_str(), e.floors["throughput"])).collect();
        assert_eq!(floors, [("both", 0.02), ("old", 0.01)]);
        kept(&stores[1], "both", 3, 0.03);
        let file = read_all(&stores, "ab").expect("read").expect("a file");
        assert_eq!(file.entries[0].floors["throughput"], 0.03);
    }

    #[test]
    fn a_load_uses_the_noise_floor_of_loads_with_the_same_loop_type() {
        let planned = sample::run(7).document;
        let mut saturated = planned.clone();
        saturated.load.arrivals = Arrivals::Closed { depth: 5 };
        let both = || vec![entry("a", LoadShape::Planned, 0.01), entry("b", LoadShape::Saturated, 0.08)];
        assert_eq!(floor(both(), &planned).0, 0.01);
        let (found, source) = floor(both(), &saturated);
        assert!(
            found == 0.08 && source.contains("saturated") && source.ends_with("of b"),
            "{found} {source}"
        );
        let (found, source) = floor(vec![entry("a", LoadShape::Planned, 0.01)], &saturated);
        assert!(found == 0.01 && source.contains("none saturated"), "{found} {source}");
    }
}
