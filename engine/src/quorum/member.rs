//! [`Member`]: whatever part a broker has in the metadata quorum.

use super::observer::{NotTaken, Observer};
use super::voter::Voter;
use crate::base::{Bug, TopicId, planted};
use crate::io::Disk;
use crate::metadata::{AppendError, Ballot, EncodedEntry, Image, OpenError, Position, ReplicaKey};

/// A broker's part in the metadata quorum, with its disk.
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Member<D: Disk> {
    /// It decides with others what is committed, or alone.
    Voter(Voter<D>),
    /// It is told.
    Observer(Observer<D>),
}

impl<D: Disk> Member<D> {
    /// Opens what the disk has: a voter where its file, or its founding, names `voters`; an observer where those are none. What it is
    /// then follows from the metadata, where they say who votes.
    ///
    /// # Errors
    /// As [`Voter::open`] and [`Observer::open`].
    pub async fn open(disk: D, own: ReplicaKey, voters: &[ReplicaKey]) -> Result<Member<D>, OpenError> {
        let member = match voters {
            [] => Member::Observer(Observer::open(disk).await?),
            voters => Member::Voter(Voter::open(disk, own, voters).await?),
        };
        // What cannot be written now is tried again while it runs.
        Ok(member.take_part(own).await.0)
    }

    /// Becomes a voter or an observer, if it is none by what is committed.
    ///
    /// # Errors
    /// It could not be written, and the member is what it was: to be tried again.
    pub async fn take_part(self, own: ReplicaKey) -> (Member<D>, Result<(), NotTaken>) {
        let votes = self.certain().voters().map(|set| set.contains(&own));
        match (self, votes) {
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

    /// Turns it into an observer that presents `image`, for a broker without peers. It never writes that image or anything else.
    #[must_use]
    pub fn into_read_only(self, image: Image) -> Member<D> {
        let log = match self {
            Member::Voter(voter) => voter.log,
            Member::Observer(observer) => observer.log,
        };
        Member::Observer(Observer::over(log, Ballot::default(), image, Vec::new()))
    }

    /// What is committed, and would be known to be after a restart.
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

    /// Topics that are deleted, and whose files may be there still.
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        match self {
            Member::Voter(voter) => voter.take_deleted(),
            Member::Observer(observer) => observer.take_deleted(),
        }
    }

    /// The entries that an observer lacks that knows everything up to there; `None` if not all of them are kept.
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
