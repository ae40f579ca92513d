//! Verifies and replaces the metadata files while no voter or observer has them open.

use base::io::{Disk, DiskError, FileName};

use super::ballot::{Ballot, encode_ballot};
use super::image::Image;
use super::log::{
    MetadataLog, OpenError, SNAPSHOT_BYTES_MAX, ballot_name, log_files, read_ballot, snapshot_name,
};
use super::paths::dir;
use super::storage::{decode_snapshot, encode_snapshot, join, scan};
use super::voters::{ReplicaKey, VoterSet};

/// The verified metadata of a data directory.
pub struct StoredMetadata<D: Disk> {
    log: MetadataLog<D>,
    /// The image after applying the whole log, including entries that are not known to be committed.
    pub newest: Image,
    /// The content of `meta/quorum`; `None` if that file is missing or corrupt.
    pub ballot: Option<(Ballot, Vec<ReplicaKey>)>,
}

impl<D: Disk> StoredMetadata<D> {
    /// Reads the snapshot and the log, and checks them against `meta/quorum`.
    ///
    /// # Errors
    /// An I/O error occurred, or the snapshot or the log is corrupt.
    pub async fn read(disk: &D) -> Result<StoredMetadata<D>, OpenError> {
        disk.make_dir(&dir()).await?;
        let ballot = match read_ballot(disk).await {
            Err(OpenError::NoBallot { .. }) => None,
            ballot => ballot?,
        };
        let (log, found) = MetadataLog::open_with(disk.clone(), ballot).await?;
        let mut newest = found.image;
        for entry in &found.entries {
            let applied = entry.records.iter().try_for_each(|record| newest.apply(record));
            applied.map_err(|error| OpenError::Unfit { index: entry.position.index, error })?;
            newest.advance(entry.position);
        }
        let end = newest.position().index;
        match found.ballot {
            Some((Ballot { committed, .. }, _)) if committed > end => Err(OpenError::Lost { end, committed }),
            ballot => Ok(StoredMetadata { log, newest, ballot }),
        }
    }

    /// Raises the stored Raft term by `count`.
    pub async fn skip_terms(&mut self, count: u64) -> Result<(), DiskError> {
        let Some((ballot, voters)) = &mut self.ballot else { return Ok(()) };
        *ballot = ballot.in_term(ballot.term.max(self.newest.position().term) + count);
        self.log.write_ballot(ballot, voters).await
    }

    /// Replaces the log with a snapshot of the later image `image`. A crash leaves either the old metadata or the
    /// new.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn advance_to(mut self, image: &Image) -> Result<(), DiskError> {
        let (ballot, voters) = self.ballot.unwrap_or_default();
        let ballot = ballot.in_term(image.position().term);
        // Store the new term first, because startup rejects a log whose term is above the term in the `quorum` file.
        self.log.write_ballot(&ballot, &voters).await?;
        self.log.install(image).await?;
        let ballot = Ballot { committed: image.position().index, ..ballot };
        self.log.write_ballot(&ballot, &image.voters().map_or(voters, VoterSet::all)).await
    }
}

/// Reads the newest image without writing to the directory, so a broker may be running in it. Unlike
/// [`StoredMetadata::read`], it stops silently at a corrupt frame or a gap in the log.
///
/// # Errors
/// If a file cannot be read or decoded.
pub async fn peek_image<D: Disk>(disk: &D) -> Result<Image, OpenError> {
    let snapshot = disk.read_small(&snapshot_name(), SNAPSHOT_BYTES_MAX).await?;
    let image = snapshot.map_or_else(|| Ok(Image::default()), |bytes| decode_snapshot(&bytes));
    let mut image = image.map_err(|error| OpenError::Storage { file: snapshot_name(), error })?;

    let mut entries = Vec::new();
    for (file, _) in log_files(disk).await? {
        let Some(bytes) = disk.read_small(&file, SNAPSHOT_BYTES_MAX).await? else { continue };
        let joined = scan(&bytes).and_then(|scanned| join(&mut entries, scanned.entries));
        joined.map_err(|error| OpenError::Storage { file, error })?;
    }

    for entry in entries {
        let index = entry.position.index;
        if index == image.position().index + 1 {
            let applied = entry.records.iter().try_for_each(|record| image.apply(record));
            applied.map_err(|error| OpenError::Unfit { index, error })?;
            image.advance(entry.position);
        }
    }
    Ok(image)
}

/// Whether a broker has run on this directory, so that it may hold records.
///
/// # Errors
/// Returns any disk error.
pub async fn has_journals<D: Disk>(disk: &D) -> Result<bool, DiskError> {
    Ok(!disk.list(&FileName::new("cores")).await?.is_empty())
}

/// Whether `meta/` has any file. Opening the metadata creates that directory, and the original could then no longer be
/// moved back in its place.
///
/// # Errors
/// Returns any disk error.
pub async fn has_metadata_files<D: Disk>(disk: &D) -> Result<bool, DiskError> {
    Ok(!disk.list(&dir()).await?.is_empty())
}

/// Replaces corrupt metadata by a copy from another broker.
///
/// # Errors
/// Returns any disk error. The directory then still counts as corrupt, as it does after a crash.
pub async fn replace_metadata<D: Disk>(
    disk: &D,
    image: &Image,
    ballot: &Ballot,
    voters: &[ReplicaKey],
) -> Result<(), DiskError> {
    disk.make_dir(&dir()).await?;
    // First store a commit index that no log can reach, so that a half-finished replacement fails verification.
    let unfinished = Ballot { committed: u64::MAX, ..*ballot };
    disk.replace(&ballot_name(), encode_ballot(&unfinished, voters)).await?;
    for (name, _) in log_files(disk).await? {
        disk.remove(&name).await?;
    }
    disk.sync_dir(&dir()).await?;
    disk.replace(&snapshot_name(), encode_snapshot(image)).await?;
    disk.replace(&ballot_name(), encode_ballot(ballot, voters)).await
}
