//! The start counter, which reveals a log directory or a metadata log that was replaced by an older copy.
//!
//! Every directory has a `start-counter` file. The metadata directory's file also holds the range in which each data
//! directory's counter must lie. Below that range the data directory is stale, and above it the metadata directory is.
//! The counter advances in three steps, so that a crash or a failed write leaves every counter in its range:
//!
//! 1. The metadata directory raises the upper bounds.
//! 2. The data directories store the new counter.
//! 3. The metadata directory raises the lower bounds of those that succeeded.
//!
//! The range of an absent directory does not change, and releases without the counter leave all these files alone.
//!
//! | Bytes | Field, big-endian |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | 4–19 | ID of the metadata directory |
//! | 20–27 | Counter |
//! | 28–35 | Index of the metadata that the broker had applied |
//! | 36– | Count (4), then per data directory: ID (16), lower bound (8), upper bound (8) |
//! | Optional | The history mark of that metadata: index (8), term (8), fingerprint (4) |

use std::collections::BTreeMap;

use base::Now;
use base::io::{Disk, DiskResult, FileName};
use metadata::HistoryMark;
use metadata::bytes::{Reader, put_list};
use uuid::Uuid;

use crate::shard::components::Shard;

const FILE: &str = "start-counter";

/// The maximum number of data directories whose counter bounds are stored. Above this limit, the directories that
/// have been absent longest are forgotten.
const RANGES_MAX: usize = 1024;
const RANGE_BYTES: usize = 32;
const FILE_BYTES_MAX: usize = 60 + RANGES_MAX * RANGE_BYTES;

/// The contents of a `start-counter` file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartCounter {
    metadata_directory: Uuid,
    counter: u64,
    metadata_index: u64,
    history: Option<HistoryMark>,
    /// The inclusive bounds of each data directory's counter. Only the metadata directory stores them.
    ranges: BTreeMap<Uuid, (u64, u64)>,
}

#[derive(Clone, Debug)]
enum StoredCounter {
    /// The directory is new, or has only been used by releases that have no start counter.
    NeverWritten,
    /// The file is corrupt, unreadable or deleted, or the operator has accepted the directory.
    Unknown,
    Valid(StartCounter),
}

/// A part of a broker's storage that is older than the rest. Directories are identified by their index in the list
/// passed to [`StartCounters::read`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StaleStorage {
    /// This data directory is older than the metadata directory.
    DataDirectory(usize),
    /// The metadata directory is older than this data directory.
    MetadataDirectory(usize),
    /// The metadata log lacks entries that the broker has applied.
    MetadataLog {
        /// The index of the metadata log's last committed entry.
        end: u64,
        /// The index that the metadata log must reach.
        required: u64,
    },
}

impl StaleStorage {
    /// Returns a message with the cause and the remedies. `paths` are the paths of the directories whose counters
    /// were read.
    #[must_use]
    pub fn describe(self, paths: &[&str]) -> String {
        let (cause, stale) = match self {
            StaleStorage::DataDirectory(at) => (
                format!("{} is older than the metadata directory {}", paths[at], paths[0]),
                paths[at].to_owned(),
            ),
            StaleStorage::MetadataDirectory(at) => {
                (format!("the metadata is older than the log directory {}", paths[at]), paths[0].to_owned())
            }
            StaleStorage::MetadataLog { end, required } => (
                format!(
                    "the metadata is older than the records: it ends at entry {end} instead of {required}"
                ),
                format!("{}/meta", paths[0]),
            ),
        };
        format!(
            "{cause}, according to the {FILE} file. Put the current {stale} back, or restore all directories from the \
             same backup. In a cluster, you can instead move its contents aside to copy them from the other nodes. To \
             accept the loss of everything newer, run `ringlog log salvage {}`",
            paths.join(",")
        )
    }
}

/// The start counters of a broker's directories, the metadata directory first.
#[derive(Clone, Debug)]
pub struct StartCounters(Vec<(Uuid, StoredCounter)>);

impl StartCounters {
    /// Reads the start counters without modifying anything. `dirs` holds the ID and disk of each directory, starting
    /// with the metadata directory.
    pub async fn read<D: Disk>(dirs: &[(Uuid, D)]) -> StartCounters {
        let mut all = Vec::new();
        for (id, disk) in dirs {
            let stored = read_counter(disk).await.unwrap_or_else(|error| {
                tracing::warn!(directory = %id, %error, "failed to read the start counter; a stale directory would go undetected");
                StoredCounter::Unknown
            });
            all.push((*id, stored));
        }
        StartCounters(all)
    }

    /// Makes the next startup trust a directory even if it is stale. Call it for all directories of a stopped broker.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn accept<D: Disk>(disk: &D) -> DiskResult<()> {
        disk.replace(&FileName::new(FILE), Vec::new()).await
    }

    /// Returns the directories whose start counter shows that they are older than another directory of the broker.
    pub fn stale_directories(&self) -> impl Iterator<Item = StaleStorage> {
        (1..self.0.len()).filter_map(|at| {
            let (id, stored) = &self.0[at];
            let (lower, upper) = match &self.0[0].1 {
                StoredCounter::NeverWritten => (0, 0),
                StoredCounter::Unknown => return None,
                StoredCounter::Valid(file) => *file.ranges.get(id)?,
            };
            let counter = match stored {
                StoredCounter::NeverWritten => 0,
                StoredCounter::Unknown => return None,
                StoredCounter::Valid(file) => file.counter,
            };
            if counter < lower {
                return Some(StaleStorage::DataDirectory(at));
            }
            // A higher counter does not show staleness if another metadata directory wrote it. A replacement may have
            // been in use while this metadata directory was absent.
            (counter > upper && !self.is_unpaired(at)).then_some(StaleStorage::MetadataDirectory(at))
        })
    }

    /// Checks whether the metadata log lacks entries that the broker had already applied. `end` is the index of the
    /// log's last committed entry.
    #[must_use]
    pub fn stale_metadata(&self, end: u64) -> Option<StaleStorage> {
        let required = self.metadata_index();
        (end < required).then_some(StaleStorage::MetadataLog { end, required })
    }

    /// Returns the index that the metadata log must reach before recovery. Recovery with older metadata would drop
    /// the replicas that were added later.
    pub fn metadata_index(&self) -> u64 {
        self.valid().map(|file| file.metadata_index).max().unwrap_or(0)
    }

    /// Returns the latest metadata entry that is known to have governed the replicas in these directories.
    pub fn history(&self) -> Option<HistoryMark> {
        self.valid().max_by_key(|file| file.metadata_index)?.history
    }

    /// Whether the data directory at index `at` has no start counter yet, or has a counter that was written with a
    /// different metadata directory.
    pub fn is_unpaired(&self, at: usize) -> bool {
        match &self.0[at].1 {
            StoredCounter::NeverWritten => true,
            StoredCounter::Unknown => false,
            StoredCounter::Valid(file) => file.metadata_directory != self.0[0].0,
        }
    }

    /// Returns the start counter that this run of the broker continues from.
    pub fn resume(&self) -> StartCounter {
        let stored = match &self.0[0].1 {
            StoredCounter::Valid(file) => file.clone(),
            _ => StartCounter::default(),
        };
        let counter = self.valid().map(|file| file.counter).max().unwrap_or(0);
        StartCounter { metadata_directory: self.0[0].0, counter, ..stored }
    }

    fn valid(&self) -> impl Iterator<Item = &StartCounter> {
        self.0.iter().filter_map(|(_, stored)| match stored {
            StoredCounter::Valid(file) => Some(file),
            _ => None,
        })
    }
}

async fn read_counter<D: Disk>(disk: &D) -> DiskResult<StoredCounter> {
    Ok(match disk.read_small(&FileName::new(FILE), FILE_BYTES_MAX).await? {
        Some(bytes) => StartCounter::decode(&bytes).map_or(StoredCounter::Unknown, StoredCounter::Valid),
        // The counter file is missing. If `inventory/` is empty too, the directory predates the start counter.
        // Otherwise the file was deleted.
        None if disk.list(&FileName::new("inventory")).await?.is_empty() => StoredCounter::NeverWritten,
        None => StoredCounter::Unknown,
    })
}

impl StartCounter {
    /// Raises the counter, and the upper bounds of the `online` data directories (step 1). Returns the
    /// `start-counter` contents that those directories must store in step 2.
    pub fn advance(
        &mut self,
        online: impl Iterator<Item = Uuid>,
        metadata_index: u64,
        history: Option<HistoryMark>,
        now: Now,
    ) -> StartCounter {
        // Advance at least to the current time. A broker restored from a backup then cannot repeat the counter values
        // of the disks that the backup replaced.
        self.counter = self.counter.saturating_add(1).max(now.wall.0.try_into().unwrap_or(0));
        self.metadata_index = metadata_index;
        self.history = history;
        for id in online {
            self.ranges.entry(id).or_default().1 = self.counter;
        }
        while self.ranges.len() > RANGES_MAX
            && let Some((&oldest, _)) = self.ranges.iter().min_by_key(|(_, (_, upper))| *upper)
        {
            self.ranges.remove(&oldest);
        }
        StartCounter { ranges: BTreeMap::new(), ..*self }
    }

    /// Records that a data directory has stored the current counter, which raises its lower bound (step 3).
    pub fn confirm(&mut self, directory: Uuid) {
        self.ranges.insert(directory, (self.counter, self.counter));
    }

    /// The index of the metadata that the broker had applied.
    pub fn metadata_index(&self) -> u64 {
        self.metadata_index
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = self.metadata_directory.as_bytes().to_vec();
        body.extend(self.counter.to_be_bytes());
        body.extend(self.metadata_index.to_be_bytes());
        put_list(&mut body, &Vec::from_iter(&self.ranges), |out, (id, (lower, upper))| {
            out.extend(id.as_bytes());
            out.extend(lower.to_be_bytes());
            out.extend(upper.to_be_bytes());
        });
        if let Some(mark) = self.history {
            mark.encode(&mut body);
        }
        [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<StartCounter> {
        let mut r = Reader(bytes);
        if r.u32().ok()? != crc32c::crc32c(r.0) {
            return None;
        }
        let (metadata_directory, counter, metadata_index) = (r.uuid().ok()?, r.u64().ok()?, r.u64().ok()?);
        let ranges = r.list(RANGE_BYTES, |r| Ok((r.uuid()?, (r.u64()?, r.u64()?)))).ok()?;
        Some(StartCounter {
            metadata_directory,
            counter,
            metadata_index,
            history: HistoryMark::decode(&mut r).ok(),
            ranges: ranges.into_iter().collect(),
        })
    }
}

impl<D: Disk> Shard<D> {
    /// Durably replaces the start counter of this shard's directory, unless the shard is offline.
    pub async fn write_start_counter(&self, counter: &StartCounter) -> DiskResult<()> {
        self.inner.health.check_online()?;
        self.inner.env.disk.replace(&FileName::new(FILE), counter.encode()).await
    }
}
