//! [`QuorumMember`]: a broker's role in the metadata quorum.

use base::io::Disk;
use base::{Bug, TopicId, planted};
use metadata::{AppendError, Ballot, EncodedEntry, Image, OpenError, Position, ReplicaKey};

use super::observer::{MetadataCatchUpError, Observer};
use super::voter::Voter;

/// A broker's role in the metadata quorum, together with its metadata log.
#[expect(clippy::large_enum_variant, reason = "there is only one instance per process")]
pub enum QuorumMember<D: Disk> {
    /// The broker takes part in elections and commits.
    Voter(Voter<D>),
    /// The broker only fetches committed metadata.
    Observer(Observer<D>),
}

impl<D: Disk> QuorumMember<D> {
    /// Opens the metadata log as a voter, or as an observer if `voters` is empty. `voters` comes from the ballot file
    /// or from bootstrap. If the committed metadata contains a voter set, the role is then updated to match it.
    ///
    /// # Errors
    /// See [`Voter::open`] and [`Observer::open`].
    pub async fn open(disk: D, own: ReplicaKey, voters: &[ReplicaKey]) -> Result<QuorumMember<D>, OpenError> {
        let member = match voters {
            [] => QuorumMember::Observer(Observer::open(disk).await?),
            voters => QuorumMember::Voter(Voter::open(disk, own, voters).await?),
        };
        // Ignore a failed role change here, because it is retried while the broker runs.
        Ok(member.update_role(own).await.0)
    }

    /// Switches between voter and observer if the committed voter set requires it.
    ///
    /// # Errors
    /// The new role could not be persisted. The member keeps its old role, and the caller should retry.
    pub async fn update_role(self, own: ReplicaKey) -> (QuorumMember<D>, Result<(), MetadataCatchUpError>) {
        let is_voter = self.durable_image().voters().map(|set| set.contains(&own));
        match (self, is_voter) {
            (QuorumMember::Observer(observer), Some(true)) => match Voter::from_observer(observer, own).await
            {
                Ok(voter) => (QuorumMember::Voter(voter), Ok(())),
                Err((observer, error)) => {
                    (QuorumMember::Observer(observer), Err(AppendError::Disk(error).into()))
                }
            },
            (QuorumMember::Voter(voter), Some(false)) => match voter.into_observer().await {
                Ok(observer) => (QuorumMember::Observer(observer), Ok(())),
                Err((voter, error)) => (QuorumMember::Voter(voter), Err(error)),
            },
            (same, _) => (same, Ok(())),
        }
    }

    /// Converts the member into an observer that serves `image`, for a broker that runs in read-only mode without
    /// peers. Nothing is written to disk.
    #[must_use]
    pub fn into_read_only(self, image: Image) -> QuorumMember<D> {
        let log = match self {
            QuorumMember::Voter(voter) => voter.log,
            QuorumMember::Observer(observer) => observer.log,
        };
        QuorumMember::Observer(Observer::from_parts(log, Ballot::default(), image, Vec::new()))
    }

    /// The metadata that is committed and would still be known as committed after a restart.
    #[must_use]
    pub fn durable_image(&self) -> &Image {
        match self {
            QuorumMember::Voter(voter) => voter.durable_image(),
            QuorumMember::Observer(observer) => observer.image(),
        }
    }

    /// The index of the last entry, committed or not.
    #[must_use]
    pub fn log_end(&self) -> u64 {
        match self {
            QuorumMember::Voter(voter) => voter.last().index,
            QuorumMember::Observer(observer) => observer.image().position().index,
        }
    }

    /// Returns whether the committed metadata of this broker has diverged from another broker's. `other` is the
    /// position of an entry that the other broker has committed.
    #[must_use]
    pub fn contradicts(&self, other: Position) -> bool {
        let own = self.durable_image().position();
        if other.index > own.index {
            return other.term < own.term;
        }
        let term = match self {
            QuorumMember::Voter(voter) => voter.machine.written_term(other.index),
            QuorumMember::Observer(observer) => observer.term(other.index),
        };
        term.map_or(other.term > own.term, |term| term != other.term)
    }

    /// Takes the IDs of deleted topics whose files may still exist.
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        match self {
            QuorumMember::Voter(voter) => voter.take_deleted(),
            QuorumMember::Observer(observer) => observer.take_deleted(),
        }
    }

    /// The committed entries that an observer at position `after` is missing. Returns `None` if they are not all in
    /// memory, in which case the observer needs a snapshot.
    #[must_use]
    pub fn committed_after(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        match self {
            _ if after.index >= self.durable_image().position().index
                && !planted(Bug::SendUncommittedMetadata) =>
            {
                Some(Vec::new())
            }
            QuorumMember::Voter(voter) => voter.committed_after(after),
            QuorumMember::Observer(observer) => observer.entries_after(after),
        }
    }
}
