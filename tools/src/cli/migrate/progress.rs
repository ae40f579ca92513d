//! The file in which `ringlog migrate verify` keeps the checkpoints of all partitions between runs.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use text::printable::printable;

use super::batches::CodecSet;
use super::checkpoint::Checkpoint;

const FILE_NAME: &str = "ringlog-verify.json";

/// The progress of one partition.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SavedPartition {
    /// The cluster IDs, topic IDs and settings under which the checkpoint was made. It is valid only for these.
    pub(super) scope: String,
    pub(super) checkpoint: Checkpoint,
    /// The codecs on the source and on the target.
    pub(super) codecs: [CodecSet; 2],
}

/// The saved progress by `TOPIC/PARTITION`. It only saves time, so a file that cannot be used causes a warning.
pub(super) struct ProgressFile {
    directory: PathBuf,
    partitions: BTreeMap<String, SavedPartition>,
    is_changed: bool,
    has_failed: bool,
}

impl ProgressFile {
    pub(super) fn open(directory: &Path) -> ProgressFile {
        let path = directory.join(FILE_NAME);
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let partitions = read.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                eprintln!(
                    "warning: ignoring the progress in {}: {error}",
                    printable(&path.to_string_lossy())
                );
            }
            BTreeMap::new()
        });
        ProgressFile { directory: directory.to_owned(), partitions, is_changed: false, has_failed: false }
    }

    pub(super) fn get(&self, partition: &str, scope: &str) -> Option<&SavedPartition> {
        self.partitions.get(partition).filter(|saved| saved.scope == scope)
    }

    pub(super) fn set(&mut self, partition: String, saved: Option<SavedPartition>) {
        self.is_changed |= match saved {
            Some(saved) => {
                self.partitions.insert(partition, saved);
                true
            }
            None => self.partitions.remove(&partition).is_some(),
        };
    }

    pub(super) fn save(&mut self) {
        if std::mem::take(&mut self.is_changed)
            && let Err(error) = self.write()
            && !std::mem::replace(&mut self.has_failed, true)
        {
            eprintln!("warning: cannot save the progress: {error}; choose another directory with --temp-dir");
        }
    }

    fn write(&self) -> io::Result<()> {
        let mut out = BufWriter::new(tempfile::NamedTempFile::new_in(&self.directory)?);
        serde_json::to_writer(&mut out, &self.partitions)?;
        out.into_inner()?.persist(self.directory.join(FILE_NAME))?;
        Ok(())
    }
}
