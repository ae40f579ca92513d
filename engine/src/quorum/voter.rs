//! [`Voter`]: the machine, its log on a disk, and the image of what is committed.

use std::collections::VecDeque;

use super::guard::Refused;
use super::machine::{Machine, QuorumStatus, Start, Work};
use super::message::Message;
use crate::base::{Bug, Instant, TopicId, VoterId, planted};
use crate::io::{Disk, DiskError};
use crate::metadata::storage::FRAME_BYTES_MAX;
use crate::metadata::{
    AppendError, ApplyError, Ballot, EncodedEntry, Entry, Image, MetadataLog, MetadataRecord, OpenError,
    Position, ReplicaKey, VOTERS_MAX, VoterSet, ballot_name, deleted_topics, encode_records,
};

/// What a frame needs beside a change: its header, and the positions of the change and of the leader's first entry.
const FRAME_ROOM: usize = 256;

/// An entry that this voter has proposed, and the image that the log makes with it.
struct Planned {
    position: Position,
    image: Image,
}

/// What became of a change that this voter has proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It is committed.
    Made,
    /// It never will be.
    Void,
    /// This voter cannot tell.
    InDoubt,
}

/// Why the voters stay as they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotChanged {
    /// Another one has to be asked.
    #[error("this node does not lead the metadata quorum")]
    NotLeader,
    /// It is over soon, or a majority is out of reach.
    #[error("another change of the voters is on its way")]
    Underway,
    /// It has given its place away, and who leads next can be asked.
    #[error("the leader of the metadata quorum was to go, and gives its place to another voter first")]
    Leads,
    /// Nobody, too many, or a broker that is named twice.
    #[error("a metadata quorum has 1 to {VOTERS_MAX} voters, each on a broker of its own")]
    Unfit,
}

/// One voter of the metadata quorum, with its disk. Whoever holds it gives it time and messages, and lets it do its work after
/// each ([`Voter::settle`]).
pub struct Voter<D: Disk> {
    pub(super) own: ReplicaKey,
    pub(super) machine: Machine,
    pub(super) log: MetadataLog<D>,
    /// Who votes as long as the metadata do not say it.
    pub(super) founders: Vec<ReplicaKey>,
    /// Who has a vote now.
    voters: Vec<ReplicaKey>,
    /// Whether a restart takes this voter for alone, by the file beside the log.
    pub(super) is_written_alone: bool,
    pub(super) image: Image,
    /// As much of it as a restart would know to be committed.
    pub(super) certain: Image,
    /// In their order, behind `image`.
    planned: VecDeque<Planned>,
    /// Of changes that are planned no more.
    outcomes: Vec<(Position, Outcome)>,
    pub(super) deleted: Vec<TopicId>,
}

/// A machine over what is durable: the entries behind a position, and what of them is applied.
pub(super) fn start(
    own: ReplicaKey,
    founders: &[ReplicaKey],
    ballot: Ballot,
    (base, entries): (Position, Vec<EncodedEntry>),
    applied: &Image,
) -> Machine {
    let (id, voters) = (own.voter(), founders.iter().map(ReplicaKey::voter).collect());
    Machine::new(Start { id, voters, ballot, base, entries, applied: applied.clone() })
}

impl<D: Disk> Voter<D> {
    /// Opens what the disk has. `voters` are those that its file names, `own` among them, or those that found the quorum. The image
    /// holds what is known to be committed: all that there is, if the voter is alone.
    ///
    /// Other voters count once a voter knows that they are committed, and no majority of an older set may do without it. So a start
    /// goes by every change but the last in the log, whatever else it knows: who proposed the last one has said that those before
    /// it are committed.
    ///
    /// # Errors
    /// The disk's, damage, and a directory of another quorum: nothing is guessed.
    pub async fn open(disk: D, own: ReplicaKey, voters: &[ReplicaKey]) -> Result<Voter<D>, OpenError> {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        let (log, found) = MetadataLog::open(disk).await?;
        let base = found.image.position();
        let last = found.entries.last().map_or(base, |entry| entry.position);
        let is_alone = voters == [own];
        let ballot = match found.ballot {
            Some((_, others)) if others.is_empty() => return Err(OpenError::HasOthers),
            // What this one has written may never have been committed.
            Some((_, others)) if others != voters => {
                let nodes = others.iter().map(|voter| voter.node.0).collect();
                return Err(OpenError::OtherVoters { file: ballot_name(), nodes });
            }
            Some((ballot, _)) if ballot.committed > last.index => {
                return Err(OpenError::Lost { end: last.index, committed: ballot.committed });
            }
            // Who is alone tells nobody of its term.
            Some((ballot, _)) if ballot.term >= last.term || is_alone => ballot.in_term(last.term),
            None if is_alone || last.index == 0 => Ballot::default().in_term(last.term),
            _ => return Err(OpenError::NoBallot { file: ballot_name() }),
        };
        let changes = found.entries.iter().filter(|entry| entry.changes_voters());
        let last_known = usize::from(!planted(Bug::BelieveLastVoters));
        let known = changes.map(|entry| entry.position.index).rev().nth(last_known);
        let committed = ballot.committed.max(known.unwrap_or(0));
        let (mut image, mut deleted) = (found.image, found.deleted);
        for entry in &found.entries {
            // Who is alone commits what it writes.
            let decides = image.voters().map_or(is_alone, |set| !set.is_joint() && set.voters == [own]);
            if entry.position.index > committed && !decides {
                break;
            }
            apply(&mut image, entry)?;
            deleted.extend(deleted_topics(&entry.records));
        }
        deleted.retain(|&id| image.topic_by_id(id).is_none());
        let entries = found.entries.iter().map(Entry::encode).collect();
        let ballot = Ballot { committed: image.position().index, ..ballot };
        let machine = start(own, &voters, ballot, (base, entries), &image);
        Ok(Voter::over((own, voters), log, machine, image, deleted))
    }

    /// One whose file names these voters, and whose machine has applied this image.
    pub(super) fn over(
        (own, founders): (ReplicaKey, Vec<ReplicaKey>),
        log: MetadataLog<D>,
        machine: Machine,
        image: Image,
        deleted: Vec<TopicId>,
    ) -> Voter<D> {
        let mut voter = Voter {
            own,
            machine,
            log,
            is_written_alone: founders == [own],
            founders,
            voters: Vec::new(),
            certain: image.clone(),
            image,
            planned: VecDeque::new(),
            outcomes: Vec::new(),
            deleted,
        };
        voter.note_voters();
        voter
    }

    /// What is committed, as far as this voter knows.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// What is committed, and would be known to be after a restart. Who acts on more than this might lose it: a start
    /// forgets what no committed entry names.
    #[must_use]
    pub fn certain(&self) -> &Image {
        &self.certain
    }

    /// The committed entries behind `after`; `None` if not all of them are kept.
    #[must_use]
    pub fn committed_behind(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        let committed = self.certain.position().index;
        self.machine
            .written_between(after, if planted(Bug::SendUncommittedMetadata) { u64::MAX } else { committed })
    }

    /// What became of the changes that this voter has proposed, of those where that is new.
    pub fn take_outcomes(&mut self) -> Vec<(Position, Outcome)> {
        std::mem::take(&mut self.outcomes)
    }

    /// The last entry of the log, committed or not.
    #[must_use]
    pub fn last(&self) -> Position {
        self.machine.last()
    }

    /// Topics whose deletion is among the committed entries that were read when it was opened. The broker that wrote them
    /// may have died before it had removed their files. A topic that is only unknown is not among them: its
    /// creation may be what the disk has lost.
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        std::mem::take(&mut self.deleted)
    }

    /// Why the last snapshot could not be written, if it could not.
    #[must_use]
    pub fn snapshot_error(&self) -> Option<&DiskError> {
        self.log.snapshot_error()
    }

    /// All voters, in order; while they change, those before and those to come.
    #[must_use]
    pub fn voters(&self) -> &[ReplicaKey] {
        &self.voters
    }

    /// Takes note of who votes by the image.
    pub(super) fn note_voters(&mut self) {
        self.voters = self.image.voters().map_or_else(|| self.founders.clone(), VoterSet::all);
    }

    /// The quorum as this voter sees it.
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        self.machine.status()
    }

    /// When [`Voter::tick`] has something to do next; never, for one that is alone.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        self.machine.due()
    }

    /// Lets time pass.
    pub fn tick(&mut self, now: Instant) {
        self.machine.tick(now);
        self.end_change();
    }

    /// Hears another voter.
    ///
    /// # Errors
    /// See [`Refused`].
    pub fn step(&mut self, message: Message) -> Result<(), Refused> {
        self.machine.step(message)
    }

    /// The connection to another voter has ended, and with it what was on its way.
    pub fn disconnected(&mut self, voter: VoterId) {
        self.machine.disconnected(voter);
    }

    /// Raises the term: see [`ElectionGate::terms_to_skip`](super::ElectionGate::terms_to_skip).
    pub fn skip_terms(&mut self, count: u64) {
        self.machine.skip_terms(count);
    }

    /// A leader that stops gives its place to another voter.
    pub fn transfer(&mut self) {
        self.machine.transfer();
    }

    /// Proposes changes, all or none. Other voters are a change of their own, as [`Voter::change_voters`] has it. They are made once [`Voter::image`] is at that position and its term is the same; another
    /// term there means that they never will be.
    ///
    /// # Errors
    /// Nothing was proposed: the records do not fit what the log comes to, are too many, or this voter does not lead.
    pub fn propose(&mut self, records: &[MetadataRecord]) -> Result<Position, AppendError> {
        if !self.machine.is_leader() {
            return Err(AppendError::NotLeader);
        }
        if let [MetadataRecord::VotersChanged { set }] = records {
            let changed = self.change_voters(&set.voters);
            return changed.map_err(|error| match error {
                NotChanged::Unfit => ApplyError::Voters.into(),
                // Whoever asks again finds it done, or somebody else who leads.
                NotChanged::NotLeader | NotChanged::Underway | NotChanged::Leads => AppendError::NotLeader,
            });
        }
        let mut image = self.newest()?;
        for record in records {
            image.apply(record)?;
        }
        let bytes = encode_records(records).len() + FRAME_ROOM;
        if bytes > FRAME_BYTES_MAX {
            return Err(AppendError::TooLarge { bytes });
        }
        let position = self.machine.propose(records).ok_or(AppendError::NotLeader)?;
        self.plan(position, image);
        Ok(position)
    }

    /// Takes note of a proposal, and of what the log makes with it.
    pub(super) fn plan(&mut self, position: Position, mut image: Image) {
        image.advance(position);
        self.planned.push_back(Planned { position, image });
    }

    /// What the log comes to once all of it is committed. A change has to fit this: entries before it, those of earlier leaders
    /// too, are committed with it, and what does not fit then would stop every voter.
    pub(crate) fn newest(&self) -> Result<Image, ApplyError> {
        let last = self.machine.last();
        // Logs that have the same entry somewhere are the same before it.
        if let Some(planned) = self.planned.back().filter(|planned| planned.position == last) {
            return Ok(planned.image.clone());
        }
        let mut image = self.image.clone();
        if planted(Bug::ProposeOnCommitted) {
            return Ok(image);
        }
        for entry in self.machine.unapplied() {
            let entry = entry.decode().expect("it was read when it came");
            entry.records.iter().try_for_each(|record| image.apply(record))?;
        }
        Ok(image)
    }

    /// Does what is to be done: says, writes, applies. `say` is given the messages that may leave, at once.
    ///
    /// # Errors
    /// Something could not be written. The voter goes on without it, as if it had stopped and started again: it leads no
    /// more, unless it is alone, and what it has proposed is made or not.
    pub async fn settle(&mut self, mut say: impl FnMut(Message)) -> Result<(), VoterError> {
        while let Some(mut work) = self.machine.work() {
            work.messages.drain(..).for_each(&mut say);
            let answers = std::mem::take(&mut work.answers);
            if let Err(error) = self.write(work).await {
                self.forget_planned();
                self.machine.restart();
                return Err(error.into());
            }
            answers.into_iter().for_each(&mut say);
            let committed = self.machine.stored();
            if committed.is_empty() {
                continue;
            }
            for entry in &committed {
                self.apply(entry)?;
                if entry.changes_voters() {
                    self.machine.applied(self.image.clone());
                    self.machine.change_voters();
                    self.note_voters();
                }
            }
            self.machine.applied(self.image.clone());
        }
        self.vouch().await
    }

    /// Makes sure that a restart knows what is committed. Who is alone does by the log itself.
    async fn vouch(&mut self) -> Result<(), VoterError> {
        let index = self.image.position().index;
        if index == self.certain.position().index {
            return Ok(());
        }
        let ballot = Ballot { committed: index, ..self.machine.ballot() };
        if !self.machine.is_alone() || !self.is_written_alone {
            self.write_ballot(&ballot).await?;
        } else if self.image.sessions().len() > 1 {
            // Lets a start detect the loss of entries that observers have. The change is committed even if this fails.
            let _ = self.write_ballot(&ballot).await;
        }
        self.certain = self.image.clone();
        Ok(())
    }

    pub(super) async fn write_ballot(&mut self, ballot: &Ballot) -> Result<(), AppendError> {
        self.log.write_ballot(ballot, &self.voters).await?;
        self.is_written_alone = self.voters == [self.own];
        Ok(())
    }

    pub(super) fn forget_planned(&mut self) {
        self.outcomes.extend(self.planned.drain(..).map(|planned| (planned.position, Outcome::InDoubt)));
    }

    async fn write(&mut self, work: Work) -> Result<(), AppendError> {
        if let Some(ballot) = work.ballot.as_ref().filter(|_| !planted(Bug::ForgetVote)) {
            self.write_ballot(ballot).await?;
        }
        if let Some(image) = work.snapshot {
            self.log.install(&image).await?;
            self.forget_planned();
            self.image = image;
            self.note_voters();
        }
        if work.entries.is_empty() {
            return Ok(());
        }
        let behind = self.machine.written_behind(self.image.position().index);
        self.log.write(&work.entries, &self.image, &behind).await
    }

    fn apply(&mut self, entry: &EncodedEntry) -> Result<(), VoterError> {
        while let Some(planned) = self.planned.pop_front_if(|p| p.position.index <= entry.position.index) {
            if planned.position == entry.position {
                self.outcomes.push((planned.position, Outcome::Made));
                self.image = planned.image;
                return Ok(());
            }
            self.outcomes.push((planned.position, Outcome::Void));
        }
        let entry = entry.decode().expect("it was read when it came");
        apply(&mut self.image, &entry).map_err(VoterError::Apply)
    }

    /// Makes changes, all or none, where this voter is alone: written, flushed and applied when this returns. Gives the new image.
    ///
    /// # Errors
    /// See [`AppendError`]. A change whose write failed is void once the next one is made; if the process ends before that,
    /// the next open may find it.
    ///
    /// # Panics
    /// If there are other voters.
    pub async fn append(&mut self, records: &[MetadataRecord]) -> Result<Image, AppendError> {
        if records.is_empty() {
            return Ok(self.image.clone());
        }
        assert!(self.machine.is_alone(), "others have to agree");
        let position = self.propose(records)?;
        match self.settle(|message| unreachable!("nobody hears {message:?}")).await {
            Ok(()) => {}
            Err(VoterError::Write(error)) => return Err(error),
            Err(VoterError::Apply(error)) => unreachable!("it did fit: {error}"),
        }
        assert_eq!(self.image.position(), position, "who is alone commits what it writes");
        self.outcomes.clear();
        Ok(self.image.clone())
    }

    /// Writes the image as the snapshot and begins a new log file. On an error the old file goes on.
    ///
    /// # Errors
    /// The disk's.
    pub async fn snapshot(&mut self) -> Result<(), DiskError> {
        let behind = self.machine.written_behind(self.image.position().index);
        self.log.snapshot(&self.image, &behind).await
    }
}

/// Why a voter could not do its work.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoterError {
    /// Something could not be written; it goes on.
    #[error(transparent)]
    Write(#[from] AppendError),
    /// What the quorum has committed does not fit what this voter has applied: it cannot go on.
    #[error("the metadata of this node is not the quorum's: {0}")]
    Apply(OpenError),
}

fn apply(image: &mut Image, entry: &Entry) -> Result<(), OpenError> {
    let index = entry.position.index;
    for record in &entry.records {
        image.apply(record).map_err(|error| OpenError::Unfit { index, error })?;
    }
    image.advance(entry.position);
    Ok(())
}
