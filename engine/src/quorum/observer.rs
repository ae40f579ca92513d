//! [`Observer`]: a broker without a vote. It is told what is committed, and nothing else, so its log is always the beginning of
//! the quorum's: none of its entries is ever replaced.

use bytes::Bytes;

use super::store::KEPT_BYTES_MAX;
use crate::base::TopicId;
use crate::io::Disk;
use crate::metadata::storage::{StorageError, decode_snapshot, encode_snapshot};
use crate::metadata::{
    AppendError, ApplyError, Ballot, EncodedEntry, Image, Malformed, MetadataLog, OpenError, Position,
    ballot_name, deleted_topics,
};

/// Entries that are kept in memory for other observers; who lacks more gets a snapshot.
const KEPT_ENTRIES: usize = 256;

/// Committed metadata, on its way to who lacks it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Committed {
    /// Entries, one after the other, behind the last one that is known.
    Entries(Vec<EncodedEntry>),
    /// All of it, as the bytes of `meta/snapshot`.
    All(Bytes),
}

impl Committed {
    /// Everything, for who lacks more than the entries that are kept.
    #[must_use]
    pub fn all(image: &Image) -> Committed {
        Committed::All(encode_snapshot(image).into())
    }
}

/// Why something committed was not taken. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotTaken {
    /// It does not follow what is there.
    #[error("entry {} was told behind entry {}", .got.index, .known.index)]
    Gap {
        /// What came.
        got: Position,
        /// The last one that is there.
        known: Position,
    },
    /// Its bytes make no sense, or a newer version wrote them.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// As that, of a snapshot.
    #[error(transparent)]
    Snapshot(#[from] StorageError),
    /// The metadata here is not the cluster's.
    #[error("the metadata of this node is not the cluster's: {0}")]
    Unfit(#[from] ApplyError),
    /// It could not be written.
    #[error(transparent)]
    Write(#[from] AppendError),
}

/// The metadata of a broker without a vote, with its disk.
pub struct Observer<D: Disk> {
    pub(super) log: MetadataLog<D>,
    /// What it voted last, if it ever did: it may have a vote again.
    pub(super) ballot: Ballot,
    pub(super) image: Image,
    /// The last entries, up to that of the image.
    kept: Vec<EncodedEntry>,
    /// The entry before them.
    base: Position,
    pub(super) deleted: Vec<TopicId>,
}

impl<D: Disk> Observer<D> {
    /// Opens what the disk has: all of it is committed.
    ///
    /// # Errors
    /// The disk's, damage, and the directory of a voter.
    pub async fn open(disk: D) -> Result<Observer<D>, OpenError> {
        let (log, found) = MetadataLog::open(disk).await?;
        let ballot = match found.ballot {
            None => return Err(OpenError::NoBallot { file: ballot_name() }),
            Some((_, voters)) if !voters.is_empty() => {
                let nodes = voters.iter().map(|voter| voter.node.0).collect();
                return Err(OpenError::OtherVoters { file: ballot_name(), nodes });
            }
            Some((ballot, _)) => ballot,
        };
        let (mut image, mut deleted) = (found.image, found.deleted);
        for entry in &found.entries {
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
        Ok(Observer::over(log, ballot, image, deleted))
    }

    /// One whose log holds what makes this image, and nothing else.
    pub(super) fn over(
        log: MetadataLog<D>,
        ballot: Ballot,
        image: Image,
        deleted: Vec<TopicId>,
    ) -> Observer<D> {
        Observer { log, ballot, base: image.position(), image, kept: Vec::new(), deleted }
    }

    /// What is committed, as far as this one was told. A restart knows it too.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// As [`Voter::take_deleted`](super::Voter::take_deleted).
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        std::mem::take(&mut self.deleted)
    }

    /// The term of an entry, if it is still in memory.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        let mut positions = self.kept.iter().rev().map(|entry| entry.position).chain([self.base]);
        positions.find(|position| position.index == index).map(|position| position.term)
    }

    /// The entries behind `after`; `None` if not all of them are kept.
    #[must_use]
    pub fn behind(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        let skipped = usize::try_from(after.index.checked_sub(self.base.index)?).ok()?;
        let before = skipped.checked_sub(1).map_or(Some(self.base), |at| Some(self.kept.get(at)?.position));
        (before == Some(after)).then(|| self.kept[skipped..].to_vec())
    }

    /// Takes what somebody tells of the quorum: durable and applied when this returns.
    ///
    /// # Errors
    /// See [`NotTaken`]: it is to be told once more.
    pub async fn take(&mut self, told: Committed) -> Result<(), NotTaken> {
        match told {
            Committed::Entries(entries) => self.take_entries(entries).await?,
            Committed::All(bytes) => self.take_all(decode_snapshot(&bytes)?).await?,
        }
        // Lets a start tell a corrupt last frame from a torn one. A failed write is repeated with the next response.
        let ballot = Ballot { committed: self.image.position().index, ..self.ballot };
        if ballot != self.ballot && self.log.write_ballot(&ballot, &[]).await.is_ok() {
            self.ballot = ballot;
        }
        Ok(())
    }

    async fn take_entries(&mut self, entries: Vec<EncodedEntry>) -> Result<(), NotTaken> {
        let mut image = self.image.clone();
        for entry in &entries {
            let (got, known) = (entry.position, image.position());
            if got.index != known.index + 1 || got.term < known.term.max(1) {
                return Err(NotTaken::Gap { got, known });
            }
            entry.decode()?.records.iter().try_for_each(|record| image.apply(record))?;
            image.advance(got);
        }
        if entries.is_empty() {
            return Ok(());
        }
        self.log.write(&entries, &self.image, &[]).await?;
        self.image = image;
        self.kept.extend(entries);
        let mut bytes = 0;
        let fit = self.kept.iter().rev().take_while(|entry| {
            bytes += entry.records.len();
            bytes <= KEPT_BYTES_MAX
        });
        let stay =
            fit.count().min(if self.kept.len() > KEPT_ENTRIES { KEPT_ENTRIES / 2 } else { KEPT_ENTRIES });
        if stay < self.kept.len() {
            let gone = self.kept.len() - stay;
            self.base = self.kept[gone - 1].position;
            self.kept.drain(..gone);
        }
        Ok(())
    }

    async fn take_all(&mut self, image: Image) -> Result<(), NotTaken> {
        let (got, known) = (image.position(), self.image.position());
        if got <= known {
            return Err(NotTaken::Gap { got, known });
        }
        self.log.install(&image).await.map_err(AppendError::Disk)?;
        (self.base, self.image) = (got, image);
        self.kept.clear();
        Ok(())
    }
}
