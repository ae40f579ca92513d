//! Dynamic voter set changes (KIP-853), including the promotion of observers and the demotion of voters.

use base::io::{Disk, DiskError};
use metadata::storage::decode_snapshot;
use metadata::{Ballot, Image, MetadataRecord, Position, ReplicaKey, VOTERS_MAX, VoterSet};

use super::machine::RaftRole;
use super::observer::{CommittedMetadata, MetadataCatchUpError, Observer};
use super::voter::{Voter, VoterChangeError, start_machine};

impl<D: Disk> Voter<D> {
    /// The committed voter set, including the outgoing voters of a change in progress.
    #[must_use]
    pub fn voter_set(&self) -> VoterSet {
        let founders = || VoterSet { voters: self.bootstrap_voters.clone(), outgoing: Vec::new() };
        self.image.voters().cloned().unwrap_or_else(founders)
    }

    /// Proposes `voters` as the new voter set. The new voters should have caught up with the log, because commits
    /// stall until a majority of them has. The change is complete when [`Voter::voter_set`] lists only these voters.
    ///
    /// # Errors
    /// See [`VoterChangeError`].
    pub fn change_voters(&mut self, voters: &[ReplicaKey]) -> Result<Position, VoterChangeError> {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        if !self.machine.is_leader() {
            return Err(VoterChangeError::NotLeader);
        }
        let are_distinct = voters.windows(2).all(|pair| pair[0].node != pair[1].node);
        if !are_distinct || !(1..=VOTERS_MAX).contains(&voters.len()) {
            return Err(VoterChangeError::InvalidVoterSet);
        }
        let current = self.voter_set();
        if current.is_joint() || !self.may_change_voters() {
            return Err(VoterChangeError::InProgress);
        }
        if !voters.contains(&self.own) {
            self.machine.transfer_leadership();
            return Err(VoterChangeError::RemovesLeader);
        }
        self.propose_voters(VoterSet { voters, outgoing: current.voters }).ok_or(VoterChangeError::InProgress)
    }

    /// On the leader, proposes leaving joint consensus once the joint voter set is committed. A leader that is being
    /// removed transfers leadership instead.
    pub(super) fn finish_voter_change(&mut self) {
        let Some(set) = self.image.voters().filter(|set| set.is_joint() && self.machine.is_leader()) else {
            return;
        };
        if !set.voters.contains(&self.own) {
            self.machine.transfer_leadership();
        } else if self.may_change_voters() {
            let voters = set.voters.clone();
            self.propose_voters(VoterSet { voters, outgoing: Vec::new() });
        }
    }

    /// Returns whether the previous voter set change is known to be committed. The next change must wait for that,
    /// because voters that receive a change assume that all earlier changes are committed.
    fn may_change_voters(&self) -> bool {
        self.image.position().term == self.machine.status().term
            && !self.machine.unapplied().iter().any(|entry| entry.changes_voters())
    }

    fn propose_voters(&mut self, set: VoterSet) -> Option<Position> {
        let mut image = self.log_end_image().ok()?;
        let record = MetadataRecord::VotersChanged { set };
        image.apply(&record).ok()?;
        let position = self.machine.propose_voters(&record)?;
        self.track_proposal(position, image);
        Some(position)
    }

    /// Accepts committed metadata from a broker other than the leader. Call [`Voter::process_ready`] afterwards.
    ///
    /// A voter without a leader needs this because it may have missed a voter set change. That change may have
    /// removed this voter, or the voters that it is waiting for.
    ///
    /// # Errors
    /// See [`MetadataCatchUpError`].
    pub async fn catch_up(&mut self, fetched: CommittedMetadata) -> Result<(), MetadataCatchUpError> {
        let known = self.image.position();
        match fetched {
            CommittedMetadata::Entries(entries) => {
                entries.iter().try_for_each(|entry| entry.decode().map(|_| ()))?;
                let got = entries.last().map_or(known, |entry| entry.position);
                if self.machine.append_committed(&entries) {
                    Ok(())
                } else {
                    Err(MetadataCatchUpError::Gap { got, known })
                }
            }
            CommittedMetadata::Snapshot(bytes) => {
                let image = decode_snapshot(&bytes)?;
                let got = image.position();
                let status = self.machine.status();
                if got.index <= known.index || (status.role == RaftRole::Leader && got.term <= status.term) {
                    return Err(MetadataCatchUpError::Gap { got, known });
                }
                if !self.machine.commit_through(got) {
                    self.reset_to_snapshot(image).await?;
                }
                Ok(())
            }
        }
    }

    /// Replaces the log with a snapshot of committed metadata. Discarding the entries after the snapshot is safe:
    /// they were either never committed, or a majority has them without this voter.
    async fn reset_to_snapshot(&mut self, image: Image) -> Result<(), MetadataCatchUpError> {
        let term = self.machine.status().term.max(image.position().term);
        let ballot = self.machine.ballot().in_term(term);
        self.write_ballot(&ballot).await?;
        self.log.install(&image).await.map_err(metadata::AppendError::Disk)?;
        self.abandon_proposals();
        let ballot = Ballot { committed: image.position().index, ..ballot };
        self.machine =
            start_machine(self.own, &self.bootstrap_voters, ballot, (image.position(), Vec::new()), &image);
        (self.image, self.durable_image) = (image.clone(), image);
        self.refresh_voters();
        Ok(())
    }

    /// Promotes an observer that the committed metadata lists as a voter.
    pub(super) async fn from_observer(
        observer: Observer<D>,
        own: ReplicaKey,
    ) -> Result<Voter<D>, (Observer<D>, DiskError)> {
        let position = observer.image.position();
        let ballot = Ballot { committed: position.index, ..observer.ballot.in_term(position.term) };
        let voters = observer.image.voters().map_or_else(Vec::new, VoterSet::all);
        // After this write, the broker restarts as a voter.
        if let Err(error) = observer.log.write_ballot(&ballot, &voters).await {
            return Err((observer, error));
        }
        let Observer { log, image, deleted, .. } = observer;
        let machine = start_machine(own, &voters, ballot, (position, Vec::new()), &image);
        Ok(Voter::from_parts((own, voters), log, machine, image, deleted))
    }

    /// Demotes a voter that was removed from the voter set to an observer.
    pub(super) async fn into_observer(mut self) -> Result<Observer<D>, (Voter<D>, MetadataCatchUpError)> {
        // Discard any uncommitted entries first, because an observer's log must contain only committed entries.
        if self.machine.last() != self.durable_image.position()
            && let Err(error) = self.reset_to_snapshot(self.durable_image.clone()).await
        {
            return Err((self, error));
        }
        let ballot = Ballot { committed: self.durable_image.position().index, ..self.machine.ballot() };
        if let Err(error) = self.log.write_ballot(&ballot, &[]).await {
            return Err((self, MetadataCatchUpError::Write(error.into())));
        }
        let Voter { log, durable_image: certain, deleted, .. } = self;
        Ok(Observer::from_parts(log, ballot, certain, deleted))
    }
}
