//! [`QuorumMember`]: a broker's role in the metadata quorum.

use super::observer::{NotTaken, Observer};
use super::voter::Voter;
use crate::base::{Bug, TopicId, planted};
use crate::io::Disk;
use crate::metadata::{AppendError, Ballot, EncodedEntry, Image, OpenError, Position, ReplicaKey};

/// A broker's role in the metadata quorum, together with its metadata log.
#[expect(clippy::large_enum_variant, reason = "there is only one instance per process")]
pub enum Member<D: Disk> {
    /// The broker takes part in elections and commits.
    Voter(Voter<D>),
    /// The broker only fetches committed metadata.
    Observer(Observer<D>),
}

impl<D: Disk> Member<D> {
    /// Opens the metadata log as a voter, or as an observer if `voters` is empty. `voters` comes from the ballot file
    /// or from bootstrap. If the committed metadata contains a voter set, the role is then updated to match it.
    ///
    /// # Errors
    /// See [`Voter::open`] and [`Observer::open`].
    pub async fn open(disk: D, own: ReplicaKey, voters: &[ReplicaKey]) -> Result<Member<D>, OpenError> {
        let member = match voters {
            [] => Member::Observer(Observer::open(disk).await?),
            voters => Member::Voter(Voter::open(disk, own, voters).await?),
        };
        // A failed role change is retried while the broker runs.
        Ok(member.take_part(own).await.0)
    }

    /// Switches between voter and observer if the committed voter set requires it.
    ///
    /// # Errors
    /// The new role could not be persisted. The member keeps its old role, and the caller should retry.
    pub async fn take_part(self, own: ReplicaKey) -> (Member<D>, Result<(), NotTaken>) {
        let is_voter = self.certain().voters().map(|set| set.contains(&own));
        match (self, is_voter) {
            (Member::Observer(observer), Some(true)) => match Voter::of_observer(observer, own).await {
                Ok(voter) => (Member::Voter(voter), Ok(())),
                Err((observer, error)) => (Member::Observer(observer), Err(AppendError::Disk(error).into())),
            },
            (Member::Voter(voter), Some(false)) => match voter.resign().await {
                Ok(observer) => (Member::Observer(observer), Ok(())),
                Err((voter, error)) => (Member::Voter(voter), Err(error)),
            },
            (same, _) => (same, Ok(())),
        }
    }

    /// Converts the member into an observer that serves `image`, for a broker without peers. Nothing is written to
    /// disk.
    #[must_use]
    pub fn into_read_only(self, image: Image) -> Member<D> {
        let log = match self {
            Member::Voter(voter) => voter.log,
            Member::Observer(observer) => observer.log,
        };
        Member::Observer(Observer::over(log, Ballot::default(), image, Vec::new()))
    }

    /// The metadata that is committed and would still be known as committed after a restart.
    #[must_use]
    pub fn certain(&self) -> &Image {
        match self {
            Member::Voter(voter) => voter.certain(),
            Member::Observer(observer) => observer.image(),
        }
    }

    /// The index of the last entry, committed or not.
    #[must_use]
    pub fn log_end(&self) -> u64 {
        match self {
            Member::Voter(voter) => voter.last().index,
            Member::Observer(observer) => observer.image().position().index,
        }
    }

    /// Whether an entry that another broker has committed cannot belong to the history that is committed here.
    #[must_use]
    pub fn contradicts(&self, other: Position) -> bool {
        let own = self.certain().position();
        if other.index > own.index {
            return other.term < own.term;
        }
        let term = match self {
            Member::Voter(voter) => voter.machine.written_term(other.index),
            Member::Observer(observer) => observer.term(other.index),
        };
        term.map_or(other.term > own.term, |term| term != other.term)
    }

    /// Takes the IDs of deleted topics whose files may still exist.
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        match self {
            Member::Voter(voter) => voter.take_deleted(),
            Member::Observer(observer) => observer.take_deleted(),
        }
    }

    /// The committed entries that an observer at position `after` is missing. Returns `None` if they are not all in
    /// memory, in which case the observer needs a snapshot.
    #[must_use]
    pub fn behind(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        match self {
            _ if after.index >= self.certain().position().index && !planted(Bug::SendUncommittedMetadata) => {
                Some(Vec::new())
            }
            Member::Voter(voter) => voter.committed_behind(after),
            Member::Observer(observer) => observer.behind(after),
        }
    }
}
