//! The local commit point of a replica's move between log directories.
//!
//! The metadata alone cannot decide whether such a move took effect: the quorum may commit the move after the broker
//! has crashed, when recovery has already discarded the copy. The broker therefore stores a *move intent* before it
//! proposes the move, and removes the intent before the copy accepts appends. A move whose intent is found at startup
//! is abandoned: the replica stays in its source directory whatever the metadata says, and the broker corrects the
//! metadata before it registers.
//!
//! An intent is the empty file `moves/<move ID>_<source directory ID>` in the metadata directory.

use base::io::{Disk, DiskResult, FileName};
use uuid::Uuid;

/// A durable marker for a replica's move between log directories that has started but is not complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveIntent {
    /// Identifies the move in the metadata. Never 0.
    pub id: u64,
    /// The source directory of the move. The replica stays in this directory until the move intent is removed.
    pub source: Uuid,
}

impl MoveIntent {
    /// Creates the intent for a move out of the directory `source`. Each attempt to move needs a fresh `random` ID.
    #[must_use]
    pub fn new(random: Uuid, source: Uuid) -> MoveIntent {
        let (high, low) = random.as_u64_pair();
        MoveIntent { id: (high ^ low).max(1), source }
    }

    /// Stores the intent durably.
    pub async fn store<D: Disk>(self, disk: &D) -> DiskResult<()> {
        disk.make_dir(&dir()).await?;
        disk.replace(&self.file_name(), Vec::new()).await
    }

    /// Removes the intent durably.
    pub async fn remove<D: Disk>(self, disk: &D) -> DiskResult<()> {
        disk.remove(&self.file_name()).await?;
        disk.sync_dir(&dir()).await
    }

    /// Lists the stored intents.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn list<D: Disk>(disk: &D) -> DiskResult<Vec<MoveIntent>> {
        let parse = |name: &str| {
            let (id, source) = name.split_once('_')?;
            Some(MoveIntent { id: id.parse().ok()?, source: source.parse().ok()? })
        };
        Ok(disk.list(&dir()).await?.iter().filter_map(|entry| parse(entry.name.base())).collect())
    }

    /// Syncs the directory of move intents and then lists them. The sync ensures that an intent removed by a killed
    /// process cannot reappear later.
    pub async fn recover<D: Disk>(disk: &D) -> DiskResult<Vec<MoveIntent>> {
        disk.make_dir(&dir()).await?;
        disk.sync_dir(&dir()).await?;
        MoveIntent::list(disk).await
    }

    fn file_name(self) -> FileName {
        dir().join(format_args!("{}_{}", self.id, self.source))
    }
}

fn dir() -> FileName {
    FileName::new("moves")
}
