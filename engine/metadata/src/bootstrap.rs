//! Determines which metadata quorum a data directory belongs to, and bootstraps a new one.

use base::io::{Disk, DiskError};
use uuid::Uuid;

use super::ballot::{BALLOT_BYTES_MAX, Ballot, decode_ballot, encode_ballot};
use super::log::{OpenError, ballot_name, log_files, snapshot_name};
use super::paths::dir;
use super::voters::ReplicaKey;

/// A data directory's role in a metadata quorum, according to its files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuorumMembership {
    /// The directory has no metadata yet.
    Nowhere,
    /// The broker has always been standalone.
    Alone,
    /// The directory belongs to the quorum of these voters.
    To(Vec<ReplicaKey>),
    /// The broker is an observer, which replicates the metadata without voting.
    Observes,
}

/// Reads which quorum the directory belongs to.
///
/// # Errors
/// On a disk error, or if the `quorum` file is corrupt.
pub async fn read_quorum_membership<D: Disk>(disk: &D) -> Result<QuorumMembership, OpenError> {
    disk.make_dir(&dir()).await?;
    let mut follows = false;
    if let Some(bytes) = disk.read_small(&ballot_name(), BALLOT_BYTES_MAX).await? {
        let (_, voters) = decode_ballot(&bytes).ok_or(OpenError::NoBallot { file: ballot_name() })?;
        if !voters.is_empty() {
            return Ok(QuorumMembership::To(voters));
        }
        follows = true;
    }
    let names = disk.list(&dir()).await?;
    let has_snapshot = names.iter().any(|entry| entry.name == snapshot_name());
    let has_log = log_files(disk).await?.iter().any(|(_, len)| *len > 0);
    Ok(match has_snapshot || has_log {
        true if follows => QuorumMembership::Observes,
        true => QuorumMembership::Alone,
        // A directory without metadata belongs to no quorum yet, even if its `quorum` file marks it as an observer.
        false => QuorumMembership::Nowhere,
    })
}

/// Durably makes an empty directory a member of the new quorum of `voters`, or an observer if `voters` is empty.
///
/// # Errors
/// On a disk error.
pub async fn bind<D: Disk>(disk: &D, voters: &[ReplicaKey]) -> Result<(), DiskError> {
    disk.replace(&ballot_name(), encode_ballot(&Ballot::default(), voters)).await
}

/// Returns whether [`offer`] was called for this directory. If so, a broker that bootstraps a cluster may already
/// rely on the directory as a voter.
///
/// # Errors
/// On a disk error.
pub async fn is_offered<D: Disk>(disk: &D) -> Result<bool, DiskError> {
    Ok(disk.read_small(&dir().join("offered"), BALLOT_BYTES_MAX).await?.is_some())
}

/// Durably records that this empty directory's ID is about to be sent to another broker, which may then bootstrap a
/// cluster with this directory as a voter.
///
/// # Errors
/// On a disk error.
pub async fn offer<D: Disk>(disk: &D) -> Result<(), DiskError> {
    disk.replace(&dir().join("offered"), Vec::new()).await
}

/// Derives the cluster ID from the initial voters' directory IDs, so that every voter computes the same one.
#[must_use]
pub fn cluster_of(voters: &[ReplicaKey]) -> Uuid {
    use sha2::{Digest, Sha256};
    let mut directories: Vec<Uuid> = voters.iter().map(|voter| voter.directory).collect();
    directories.sort_unstable();
    let mut hash = Sha256::new();
    directories.iter().for_each(|directory| hash.update(directory.as_bytes()));
    let hash: [u8; 32] = hash.finalize().into();
    uuid::Builder::from_random_bytes(*hash.first_chunk().expect("a hash is longer than an id")).into_uuid()
}
