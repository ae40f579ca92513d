//! To which metadata quorum a data directory belongs, and the first word of a new one.

use base::io::{Disk, DiskError};
use uuid::Uuid;

use super::ballot::{BALLOT_BYTES_MAX, Ballot, decode_ballot, encode_ballot};
use super::log::{OpenError, ballot_name, log_files, snapshot_name};
use super::paths::dir;
use super::voters::ReplicaKey;

/// What a data directory says of its quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuorumMembership {
    /// It holds no metadata yet.
    Nowhere,
    /// Its broker has always been alone.
    Alone,
    /// To the quorum of these voters.
    To(Vec<ReplicaKey>),
    /// Its broker follows a quorum, and has no vote.
    Observes,
}

/// Reads to which quorum the directory belongs.
///
/// # Errors
/// The disk's, and damage: nothing is guessed.
pub async fn belongs<D: Disk>(disk: &D) -> Result<QuorumMembership, OpenError> {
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
        // It was never told anything.
        false => QuorumMembership::Nowhere,
    })
}

/// Binds an empty directory to a quorum: one that these voters found, or without any one that it follows. Durable when this returns.
///
/// # Errors
/// The disk's.
pub async fn bind<D: Disk>(disk: &D, voters: &[ReplicaKey]) -> Result<(), DiskError> {
    disk.replace(&ballot_name(), encode_ballot(&Ballot::default(), voters)).await
}

/// Whether a broker that founds a cluster may count on the vote of this directory: see [`offer`].
///
/// # Errors
/// The disk's.
pub async fn is_offered<D: Disk>(disk: &D) -> Result<bool, DiskError> {
    Ok(disk.read_small(&dir().join("offered"), BALLOT_BYTES_MAX).await?.is_some())
}

/// The id of an empty directory is about to be told to a broker that may found a cluster with it. Durable when this returns.
///
/// # Errors
/// The disk's.
pub async fn offer<D: Disk>(disk: &D) -> Result<(), DiskError> {
    disk.replace(&dir().join("offered"), Vec::new()).await
}

/// The cluster that these voters found: the same id for each of them, whoever works it out.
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
