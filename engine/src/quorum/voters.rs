//! Voters change while the quorum runs (KIP-853): a broker that has followed it so far votes from now on, or does no more.

use super::machine::Role;
use super::observer::{Committed, NotTaken, Observer};
use super::voter::{NotChanged, Voter, start};
use crate::io::{Disk, DiskError};
use crate::metadata::storage::decode_snapshot;
use crate::metadata::{Ballot, Image, MetadataRecord, Position, ReplicaKey, VOTERS_MAX, VoterSet};

impl<D: Disk> Voter<D> {
    /// Who votes, and who did before a change that is on its way.
    #[must_use]
    pub fn voter_set(&self) -> VoterSet {
        let founders = || VoterSet { voters: self.founders.clone(), outgoing: Vec::new() };
        self.image.voters().cloned().unwrap_or_else(founders)
    }

    /// Proposes that these vote from now on. They should have what is committed: until most of them do, nothing further is. It is over
    /// when [`Voter::voter_set`] names them and no others.
    ///
    /// # Errors
    /// See [`NotChanged`].
    pub fn change_voters(&mut self, voters: &[ReplicaKey]) -> Result<Position, NotChanged> {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        if !self.machine.is_leader() {
            return Err(NotChanged::NotLeader);
        }
        let is_fit = voters.windows(2).all(|pair| pair[0].node != pair[1].node);
        if !is_fit || !(1..=VOTERS_MAX).contains(&voters.len()) {
            return Err(NotChanged::Unfit);
        }
        let now = self.voter_set();
        if now.is_joint() || !self.may_change_voters() {
            return Err(NotChanged::Underway);
        }
        if !voters.contains(&self.own) {
            self.machine.transfer();
            return Err(NotChanged::Leads);
        }
        self.propose_voters(VoterSet { voters, outgoing: now.voters }).ok_or(NotChanged::Underway)
    }

    /// Ends a change that is committed: the leader does that by itself.
    pub(super) fn end_change(&mut self) {
        let Some(set) = self.image.voters().filter(|set| set.is_joint() && self.machine.is_leader()) else {
            return;
        };
        if !set.voters.contains(&self.own) {
            self.machine.transfer();
        } else if self.may_change_voters() {
            let voters = set.voters.clone();
            self.propose_voters(VoterSet { voters, outgoing: Vec::new() });
        }
    }

    /// Whether the last change is committed, and known to be: whoever has the next one in its log goes by that.
    fn may_change_voters(&self) -> bool {
        self.image.position().term == self.machine.status().term
            && !self.machine.unapplied().iter().any(|entry| entry.changes_voters())
    }

    fn propose_voters(&mut self, set: VoterSet) -> Option<Position> {
        let mut image = self.newest().ok()?;
        let record = MetadataRecord::VotersChanged { set };
        image.apply(&record).ok()?;
        let position = self.machine.propose_voters(&record)?;
        self.plan(position, image);
        Some(position)
    }

    /// Takes what somebody tells of the quorum who does not lead it. A voter that hears no leader may have been left out of the last
    /// change, or those that it waits for. [`Voter::settle`] comes next.
    ///
    /// # Errors
    /// See [`NotTaken`]: nothing has changed.
    pub async fn learn(&mut self, told: Committed) -> Result<(), NotTaken> {
        let known = self.image.position();
        match told {
            Committed::Entries(entries) => {
                entries.iter().try_for_each(|entry| entry.decode().map(|_| ()))?;
                let got = entries.last().map_or(known, |entry| entry.position);
                if self.machine.learn(&entries) { Ok(()) } else { Err(NotTaken::Gap { got, known }) }
            }
            Committed::All(bytes) => {
                let image = decode_snapshot(&bytes)?;
                let got = image.position();
                let status = self.machine.status();
                if got.index <= known.index || (status.role == Role::Leader && got.term <= status.term) {
                    return Err(NotTaken::Gap { got, known });
                }
                if !self.machine.learn_through(got) {
                    self.begin_anew(image).await?;
                }
                Ok(())
            }
        }
    }

    /// Goes on from an image that is committed. What is in the log and not in the image was never committed, or does not need this
    /// voter to be so.
    async fn begin_anew(&mut self, image: Image) -> Result<(), NotTaken> {
        let term = self.machine.status().term.max(image.position().term);
        let ballot = self.machine.ballot().in_term(term);
        self.write_ballot(&ballot).await?;
        self.log.install(&image).await.map_err(crate::metadata::AppendError::Disk)?;
        self.forget_planned();
        let ballot = Ballot { committed: image.position().index, ..ballot };
        self.machine = start(self.own, &self.founders, ballot, (image.position(), Vec::new()), &image);
        (self.image, self.certain) = (image.clone(), image);
        self.note_voters();
        Ok(())
    }

    /// A broker that followed the quorum has a vote now, as it has heard.
    pub(super) async fn of_observer(
        observer: Observer<D>,
        own: ReplicaKey,
    ) -> Result<Voter<D>, (Observer<D>, DiskError)> {
        let position = observer.image.position();
        let ballot = Ballot { committed: position.index, ..observer.ballot.in_term(position.term) };
        let voters = observer.image.voters().map_or_else(Vec::new, VoterSet::all);
        // From now on a start takes it for a voter.
        if let Err(error) = observer.log.write_ballot(&ballot, &voters).await {
            return Err((observer, error));
        }
        let Observer { log, image, deleted, .. } = observer;
        let machine = start(own, &voters, ballot, (position, Vec::new()), &image);
        Ok(Voter::over((own, voters), log, machine, image, deleted))
    }

    /// It has no vote any more, and follows the quorum from now on.
    pub(super) async fn resign(mut self) -> Result<Observer<D>, (Voter<D>, NotTaken)> {
        // All that an observer has in its log is committed.
        if self.machine.last() != self.certain.position()
            && let Err(error) = self.begin_anew(self.certain.clone()).await
        {
            return Err((self, error));
        }
        let ballot = Ballot { committed: self.certain.position().index, ..self.machine.ballot() };
        if let Err(error) = self.log.write_ballot(&ballot, &[]).await {
            return Err((self, NotTaken::Write(error.into())));
        }
        let Voter { log, certain, deleted, .. } = self;
        Ok(Observer::over(log, ballot, certain, deleted))
    }
}
