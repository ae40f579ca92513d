//! [`Observer`]: a non-voting broker's copy of the metadata log.
//!
//! An observer receives only committed entries, so its log is always a prefix of the quorum's and is never truncated.

use base::TopicId;
use base::io::Disk;
use bytes::Bytes;
use metadata::storage::{StorageError, decode_snapshot, encode_snapshot};
use metadata::{
    AppendError, ApplyError, Ballot, EncodedEntry, Image, Malformed, MetadataLog, OpenError, Position,
    ballot_name, deleted_topics,
};

use super::store::CACHED_BYTES_MAX;

/// The maximum number of entries cached for other observers. An observer that lags further receives a snapshot.
const CACHED_ENTRIES_MAX: usize = 256;

/// Committed metadata sent to a broker that is catching up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommittedMetadata {
    /// Consecutive entries that follow the recipient's last known entry.
    Entries(Vec<EncodedEntry>),
    /// A full snapshot, in the format of `meta/snapshot`.
    Snapshot(Bytes),
}

impl CommittedMetadata {
    /// Encodes `image` as a snapshot, for a broker that needs entries that are no longer cached.
    #[must_use]
    pub fn snapshot(image: &Image) -> CommittedMetadata {
        CommittedMetadata::Snapshot(encode_snapshot(image).into())
    }
}

/// The reason fetched metadata could not be applied. The local metadata is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MetadataCatchUpError {
    /// The fetched metadata does not continue the local log.
    #[error("fetched metadata entry {} does not follow local entry {}", .got.index, .known.index)]
    Gap {
        /// The position that was received.
        got: Position,
        /// The last local position.
        known: Position,
    },
    /// An entry is malformed or was written by a newer version.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The snapshot is malformed or was written by a newer version.
    #[error(transparent)]
    Snapshot(#[from] StorageError),
    /// A record cannot be applied, so the local metadata has diverged from the cluster's.
    #[error("this broker's metadata has diverged from the cluster's: {0}")]
    Diverged(#[from] ApplyError),
    /// Writing to the metadata log failed.
    #[error(transparent)]
    Write(#[from] AppendError),
}

/// The metadata log and image of a non-voting broker.
pub struct Observer<D: Disk> {
    pub(super) log: MetadataLog<D>,
    /// The last term and vote, retained because the broker may become a voter again.
    pub(super) ballot: Ballot,
    pub(super) image: Image,
    /// The most recent entries, ending at the image's position.
    cached: Vec<EncodedEntry>,
    /// The position immediately before the first cached entry.
    base: Position,
    pub(super) deleted: Vec<TopicId>,
}

impl<D: Disk> Observer<D> {
    /// Opens the metadata log and applies every entry, since an observer stores only committed entries.
    ///
    /// # Errors
    /// An I/O error occurred, the log is corrupt, or the directory belongs to a voter.
    pub async fn open(disk: D) -> Result<Observer<D>, OpenError> {
        let (log, recovered) = MetadataLog::open(disk).await?;
        let ballot = match recovered.ballot {
            None => return Err(OpenError::NoBallot { file: ballot_name() }),
            Some((_, voters)) if !voters.is_empty() => {
                let nodes = voters.iter().map(|voter| voter.node.0).collect();
                return Err(OpenError::OtherVoters { file: ballot_name(), nodes });
            }
            Some((ballot, _)) => ballot,
        };
        let (mut image, mut deleted) = (recovered.image, recovered.deleted);
        for entry in &recovered.entries {
            let index = entry.position.index;
            let applied = entry.records.iter().try_for_each(|record| image.apply(record));
            applied.map_err(|error| OpenError::Unfit { index, error })?;
            image.advance(entry.position);
            deleted.extend(deleted_topics(&entry.records));
        }
        if ballot.committed > image.position().index {
            return Err(OpenError::Lost { end: image.position().index, committed: ballot.committed });
        }
        deleted.retain(|&id| image.topic_by_id(id).is_none());
        Ok(Observer::from_parts(log, ballot, image, deleted))
    }

    /// Creates an observer from a metadata log whose last entry is the last one applied to `image`.
    pub(super) fn from_parts(
        log: MetadataLog<D>,
        ballot: Ballot,
        image: Image,
        deleted: Vec<TopicId>,
    ) -> Observer<D> {
        Observer { log, ballot, base: image.position(), image, cached: Vec::new(), deleted }
    }

    /// The committed metadata received so far, all of which is durable.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// See [`Voter::take_deleted`](super::Voter::take_deleted).
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        std::mem::take(&mut self.deleted)
    }

    /// The term of an entry, if it is still in memory.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        let mut positions = self.cached.iter().rev().map(|entry| entry.position).chain([self.base]);
        positions.find(|position| position.index == index).map(|position| position.term)
    }

    /// The entries following `after`, or `None` if they are not all cached.
    #[must_use]
    pub fn entries_after(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        let skipped = usize::try_from(after.index.checked_sub(self.base.index)?).ok()?;
        let before = skipped.checked_sub(1).map_or(Some(self.base), |at| Some(self.cached.get(at)?.position));
        (before == Some(after)).then(|| self.cached[skipped..].to_vec())
    }

    /// Persists and applies committed metadata fetched from another broker.
    ///
    /// # Errors
    /// See [`MetadataCatchUpError`]. The caller should fetch the metadata again.
    pub async fn apply_committed(&mut self, fetched: CommittedMetadata) -> Result<(), MetadataCatchUpError> {
        match fetched {
            CommittedMetadata::Entries(entries) => self.append_entries(entries).await?,
            CommittedMetadata::Snapshot(bytes) => self.install_snapshot(decode_snapshot(&bytes)?).await?,
        }
        // Store the commit index, which lets recovery distinguish a corrupt last frame from a torn write. If this
        // write fails, it is retried when the next metadata is fetched.
        let ballot = Ballot { committed: self.image.position().index, ..self.ballot };
        if ballot != self.ballot && self.log.write_ballot(&ballot, &[]).await.is_ok() {
            self.ballot = ballot;
        }
        Ok(())
    }

    async fn append_entries(&mut self, entries: Vec<EncodedEntry>) -> Result<(), MetadataCatchUpError> {
        let mut image = self.image.clone();
        for entry in &entries {
            let (got, known) = (entry.position, image.position());
            if got.index != known.index + 1 || got.term < known.term.max(1) {
                return Err(MetadataCatchUpError::Gap { got, known });
            }
            entry.decode()?.records.iter().try_for_each(|record| image.apply(record))?;
            image.advance(got);
        }
        if entries.is_empty() {
            return Ok(());
        }
        self.log.write(&entries, &self.image, &[]).await?;
        self.image = image;
        self.cached.extend(entries);
        let mut bytes = 0;
        let fit = self.cached.iter().rev().take_while(|entry| {
            bytes += entry.records.len();
            bytes <= CACHED_BYTES_MAX
        });
        let retained = fit.count().min(if self.cached.len() > CACHED_ENTRIES_MAX {
            CACHED_ENTRIES_MAX / 2
        } else {
            CACHED_ENTRIES_MAX
        });
        if retained < self.cached.len() {
            let evicted = self.cached.len() - retained;
            self.base = self.cached[evicted - 1].position;
            self.cached.drain(..evicted);
        }
        Ok(())
    }

    async fn install_snapshot(&mut self, image: Image) -> Result<(), MetadataCatchUpError> {
        let (got, known) = (image.position(), self.image.position());
        if got <= known {
            return Err(MetadataCatchUpError::Gap { got, known });
        }
        self.log.install(&image).await.map_err(AppendError::Disk)?;
        (self.base, self.image) = (got, image);
        self.cached.clear();
        Ok(())
    }
}
