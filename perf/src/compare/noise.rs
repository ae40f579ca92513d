//! How far apart equal runs come to lie on a machine: the A/A noise floor, kept in one file per machine.
//!
//! `<hardware id>.json`, schema version 1:
//!
//! | key | what |
//! |---|---|
//! | `schema_version` | 1 |
//! | `hardware_id` | the machine |
//! | `entries[]` | one per workload and durability, replaced when measured again |
//! | `entries[].workload`, `.durability` | what ran |
//! | `entries[].shape` | `planned`: an open loop at a rate, or `saturated`: a closed loop |
//! | `entries[].measured_unix_ms` | start of the last run |
//! | `entries[].runs`, `.pairs` | how many runs, and pairs of neighbours in time |
//! | `entries[].disturbed` | runs among them from which the machine's host took CPU time |
//! | `entries[].floors` | metric → share: 0.03 is ±3 % for a comparison of five pairs |

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::metric::{METRICS, report};
use super::runs::RunSet;
use super::stats::{self, PAIRS_MIN};
use crate::report::data::{Arrivals, DurabilityMode, Verdict};
use crate::report::json::RunReport;
use crate::report::validity;

/// Version of the file.
pub const NOISE_SCHEMA_VERSION: u32 = 1;
/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A machine's floors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NoiseFile {
    /// [`NOISE_SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The machine.
    pub hardware_id: String,
    /// Per workload and durability.
    pub entries: Vec<NoiseEntry>,
}

/// The floors of one workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NoiseEntry {
    /// Name of the workload.
    pub workload: String,
    /// What an acknowledgement meant.
    pub durability: String,
    /// Whether it had a rate to keep.
    #[serde(default)]
    pub shape: LoadShape,
    /// Start of the last run, milliseconds since the epoch.
    pub measured_unix_ms: u64,
    /// Runs behind it.
    pub runs: usize,
    /// Those of them from which the machine's host took CPU time.
    #[serde(default)]
    pub disturbed: usize,
    /// Pairs of neighbours.
    pub pairs: usize,
    /// Metric → share.
    pub floors: BTreeMap<String, f64>,
}

impl NoiseEntry {
    fn is_of(&self, other: &NoiseEntry) -> bool {
        (&self.workload, &self.durability) == (&other.workload, &other.durability)
    }
}

/// What the noise of a load is like: of one that has a rate to keep, throughput is the plan's; of one that has none,
/// throughput is what varies.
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
    /// That of a run.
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

/// The floors that a comparison uses, and where they come from.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Noise {
    /// In words, for people.
    pub source: String,
    /// Metric → share; empty when nothing is known of this machine.
    pub floors: BTreeMap<String, f64>,
}

/// What keeps floors from being measured or kept.
#[derive(Debug, thiserror::Error)]
pub enum NoiseError {
    /// Too few runs.
    #[error("{} contains {runs} valid runs; a noise floor needs {} of one workload", path.display(), 2 * PAIRS_MIN)]
    TooFew {
        /// The folder.
        path: PathBuf,
        /// Valid runs in it.
        runs: usize,
    },
    /// The file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is not ours.
    #[error("{} is not a noise file: {reason}", path.display())]
    NotNoise {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
}

/// The file of a machine. The id comes from a report, so only its letters and digits name a file.
pub fn path_of(store: &Path, hardware_id: &str) -> PathBuf {
    let name: String = hardware_id.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
    store.join(format!("{name}.json"))
}

/// Reads a machine's floors; `None` when there is no file.
///
/// # Errors
/// A file that cannot be read or is not one of these.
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
    let file: NoiseFile = serde_json::from_slice(&text)
        .map_err(|e| NoiseError::NotNoise { path: path.clone(), reason: e.to_string() })?;
    if file.schema_version != NOISE_SCHEMA_VERSION {
        return Err(NoiseError::NotNoise {
            path,
            reason: format!("unsupported schema version {}", file.schema_version),
        });
    }
    Ok(Some(file))
}

/// Reads a machine's floors from several folders; of two for the same workload and durability the later one counts.
///
/// # Errors
/// As [`read`].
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
    /// Takes an entry in, in place of another of the same workload and durability.
    fn put(&mut self, entry: NoiseEntry) {
        self.entries.retain(|old| !old.is_of(&entry));
        self.entries.push(entry);
        self.entries.sort_by(|a, b| (&a.workload, &a.durability).cmp(&(&b.workload, &b.durability)));
    }
}

/// The floors for a load: its own, else the largest of each metric over the machine's loads of its shape, else over all.
pub fn chosen(file: Option<&NoiseFile>, document: &RunReport) -> Noise {
    let (workload, durability) = (&document.workload, &document.durability.label);
    let Some(file) = file.filter(|file| !file.entries.is_empty()) else {
        return Noise {
            source: "not measured on this machine (run `ringlog bench noise`)".to_string(),
            ..Noise::default()
        };
    };
    let entry = |label: &str| file.entries.iter().find(|e| e.workload == *workload && e.durability == label);
    // A floor may have been saved by a release that did not read a remote cluster's flush settings.
    let unknown =
        document.remote.as_ref().map(|_| DurabilityMode::Unknown { acks: document.load.acks }.label());
    if let Some(own) = entry(durability).or_else(|| entry(unknown.as_ref()?)) {
        let disturbed = match own.disturbed {
            0 => String::new(),
            n => format!(", {n} of them with high CPU steal time"),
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

/// Whether a run counts for a noise floor; `disturbed`: also one whose host took CPU time, and nothing else is wrong.
pub fn counts(document: &RunReport, disturbed: bool) -> bool {
    document.verdict == Verdict::Valid || (disturbed && validity::is_only_taken(document))
}

/// Floors from the runs of one side, which are all equal: neighbours in time are paired. `disturbed` as in [`counts`].
///
/// # Errors
/// Fewer than twice [`PAIRS_MIN`] valid runs.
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

/// Keeps an entry, in place of an older one of the same workload and durability. Returns the file's path.
///
/// # Errors
/// A file that cannot be read or written.
pub fn keep(store: &Path, hardware_id: &str, entry: NoiseEntry) -> Result<PathBuf, NoiseError> {
    let mut file = read(store, hardware_id)?.unwrap_or_else(|| NoiseFile {
        schema_version: NOISE_SCHEMA_VERSION,
        hardware_id: hardware_id.to_string(),
        entries: Vec::new(),
    });
    file.put(entry);
    let path = path_of(store, hardware_id);
    let failed = |source| NoiseError::File { path: path.clone(), source };
    let mut text = serde_json::to_string_pretty(&file).expect("plain data becomes JSON");
    text.push('\n');
    fs::create_dir_all(store).map_err(failed)?;
    fs::write(&path, text).map_err(failed)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample;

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
    fn of_two_folders_the_later_floor_of_a_workload_counts() {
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
    fn a_load_is_held_against_the_noise_of_its_own_shape() {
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
