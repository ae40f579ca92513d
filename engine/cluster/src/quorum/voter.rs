//! [`Voter`]: the Raft state machine combined with its on-disk log and the committed metadata image.

use std::collections::VecDeque;

use base::io::{Disk, DiskError};
use base::{Bug, Instant, TopicId, VoterId, planted};
use metadata::storage::FRAME_BYTES_MAX;
use metadata::{
    AppendError, ApplyError, Ballot, EncodedEntry, Entry, Image, MetadataLog, MetadataRecord, OpenError,
    Position, ReplicaKey, VOTERS_MAX, VoterSet, ballot_name, deleted_topics, encode_records,
};

use super::guard::RaftMessageError;
use super::machine::{QuorumStatus, RaftInitialState, RaftMachine, RaftWork};
use super::message::RaftMessage;

/// Bytes reserved in a log frame for its header, the proposed entry's position and a new leader's empty first entry.
const FRAME_OVERHEAD_BYTES: usize = 256;

/// An uncommitted entry that this voter proposed, with the metadata image that results from applying the log up to
/// and including that entry.
struct PendingEntry {
    position: Position,
    image: Image,
}

/// The outcome of a metadata change that this voter proposed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProposalOutcome {
    /// The change is committed.
    Committed,
    /// The change will never be committed.
    Discarded,
    /// This voter cannot determine whether the change was or will be committed.
    InDoubt,
}

/// The reason a voter set change was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoterChangeError {
    /// The request must go to the active controller.
    #[error("this broker is not the active controller")]
    NotLeader,
    /// An earlier change is in progress. It completes soon unless a majority is unreachable.
    #[error("another voter set change is in progress; retry when it completes")]
    InProgress,
    /// The change removes the leader, which has started a leadership transfer. Retry on the next leader.
    #[error(
        "the active controller is transferring leadership before it can be removed as a voter; retry shortly"
    )]
    RemovesLeader,
    /// The voter set is empty, is too large, or lists a broker twice.
    #[error("the metadata quorum must have 1 to {VOTERS_MAX} voters, each on a different broker")]
    InvalidVoterSet,
}

/// A voter of the metadata quorum, with its log. Call [`Voter::process_ready`] after each tick, message or proposal.
pub struct Voter<D: Disk> {
    pub(super) own: ReplicaKey,
    pub(super) machine: RaftMachine,
    pub(super) log: MetadataLog<D>,
    /// The bootstrap voters, which apply until the metadata contains a voter set.
    pub(super) bootstrap_voters: Vec<ReplicaKey>,
    /// The current voters, including outgoing ones.
    voters: Vec<ReplicaKey>,
    /// Whether the ballot file lists only this broker, so that it would be the sole voter after a restart.
    pub(super) is_sole_voter_on_disk: bool,
    pub(super) image: Image,
    /// The latest image that would still be known as committed after a restart.
    pub(super) durable_image: Image,
    /// This voter's uncommitted proposals, in log order.
    proposals: VecDeque<PendingEntry>,
    /// Outcomes of finished proposals that the caller has not taken yet.
    outcomes: Vec<(Position, ProposalOutcome)>,
    pub(super) deleted: Vec<TopicId>,
}

/// Creates a Raft state machine from the durable entries after `base` and the image applied so far.
pub(super) fn start_machine(
    own: ReplicaKey,
    founders: &[ReplicaKey],
    ballot: Ballot,
    (base, entries): (Position, Vec<EncodedEntry>),
    applied: &Image,
) -> RaftMachine {
    let (id, voters) = (own.voter(), founders.iter().map(ReplicaKey::voter).collect());
    RaftMachine::new(RaftInitialState { id, voters, ballot, base, entries, applied: applied.clone() })
}

impl<D: Disk> Voter<D> {
    /// Opens the metadata log. `voters` comes from the ballot file or from bootstrap, and includes `own`. The voter's
    /// metadata image covers the entries that are known to be committed. For a sole voter, that is the whole log.
    ///
    /// A restarted voter must not fall back to a voter set so old that its majorities no longer overlap with those of
    /// the current set. The voter therefore applies every voter set change in the log except the last, even beyond
    /// the stored commit index. This is safe because a leader proposes a change only after the previous change is
    /// committed.
    ///
    /// # Errors
    /// An I/O error occurred, the log is corrupt, or the directory belongs to a different quorum.
    pub async fn open(disk: D, own: ReplicaKey, voters: &[ReplicaKey]) -> Result<Voter<D>, OpenError> {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        let (log, recovered) = MetadataLog::open(disk).await?;
        let base = recovered.image.position();
        let last = recovered.entries.last().map_or(base, |entry| entry.position);
        let is_alone = voters == [own];
        let ballot = match recovered.ballot {
            Some((_, stored_voters)) if stored_voters.is_empty() => return Err(OpenError::HasOthers),
            // Refuse a log that was written under a different voter set, because its entries may never have been
            // committed.
            Some((_, stored_voters)) if stored_voters != voters => {
                let nodes = stored_voters.iter().map(|voter| voter.node.0).collect();
                return Err(OpenError::OtherVoters { file: ballot_name(), nodes });
            }
            Some((ballot, _)) if ballot.committed > last.index => {
                return Err(OpenError::Lost { end: last.index, committed: ballot.committed });
            }
            // A sole voter does not persist each new term, so the term in its ballot may be lower than that of its
            // last entry.
            Some((ballot, _)) if ballot.term >= last.term || is_alone => ballot.in_term(last.term),
            None if is_alone || last.index == 0 => Ballot::default().in_term(last.term),
            _ => return Err(OpenError::NoBallot { file: ballot_name() }),
        };
        let changes = recovered.entries.iter().filter(|entry| entry.changes_voters());
        let last_known = usize::from(!planted(Bug::BelieveLastVoters));
        let known = changes.map(|entry| entry.position.index).rev().nth(last_known);
        let committed = ballot.committed.max(known.unwrap_or(0));
        let (mut image, mut deleted) = (recovered.image, recovered.deleted);
        for entry in &recovered.entries {
            // A sole voter's entries are committed as soon as they are durable.
            let is_sole_voter = image.voters().map_or(is_alone, |set| !set.is_joint() && set.voters == [own]);
            if entry.position.index > committed && !is_sole_voter {
                break;
            }
            apply(&mut image, entry)?;
            deleted.extend(deleted_topics(&entry.records));
        }
        deleted.retain(|&id| image.topic_by_id(id).is_none());
        let entries = recovered.entries.iter().map(Entry::encode).collect();
        let ballot = Ballot { committed: image.position().index, ..ballot };
        let machine = start_machine(own, &voters, ballot, (base, entries), &image);
        Ok(Voter::from_parts((own, voters), log, machine, image, deleted))
    }

    /// Creates a voter from the voter list in its ballot file and a state machine that has applied `image`.
    pub(super) fn from_parts(
        (own, founders): (ReplicaKey, Vec<ReplicaKey>),
        log: MetadataLog<D>,
        machine: RaftMachine,
        image: Image,
        deleted: Vec<TopicId>,
    ) -> Voter<D> {
        let mut voter = Voter {
            own,
            machine,
            log,
            is_sole_voter_on_disk: founders == [own],
            bootstrap_voters: founders,
            voters: Vec::new(),
            durable_image: image.clone(),
            image,
            proposals: VecDeque::new(),
            outcomes: Vec::new(),
            deleted,
        };
        voter.refresh_voters();
        voter
    }

    /// The metadata that this voter knows to be committed.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the metadata that would still be known as committed after a restart. The broker must not act on newer
    /// metadata. That would risk data loss, because startup discards state that no committed entry refers to.
    #[must_use]
    pub fn durable_image(&self) -> &Image {
        &self.durable_image
    }

    /// The committed entries following `after`, or `None` if they are not all cached.
    #[must_use]
    pub fn committed_after(&self, after: Position) -> Option<Vec<EncodedEntry>> {
        let committed = self.durable_image.position().index;
        self.machine
            .written_between(after, if planted(Bug::SendUncommittedMetadata) { u64::MAX } else { committed })
    }

    /// Takes the outcomes of the proposals that have finished since the last call.
    pub fn take_outcomes(&mut self) -> Vec<(Position, ProposalOutcome)> {
        std::mem::take(&mut self.outcomes)
    }

    /// Returns the position of the last log entry, whether or not it is committed.
    #[must_use]
    pub fn last(&self) -> Position {
        self.machine.last()
    }

    /// Takes the topics deleted by the committed entries that were replayed at startup. The broker may have crashed
    /// before removing their files. Topics that are merely absent from the metadata are not included, because the disk
    /// may have lost the entry that created them.
    pub fn take_deleted(&mut self) -> Vec<TopicId> {
        std::mem::take(&mut self.deleted)
    }

    /// The error from the last attempt to write a snapshot, if it failed.
    #[must_use]
    pub fn snapshot_error(&self) -> Option<&DiskError> {
        self.log.snapshot_error()
    }

    /// All voters, sorted. During a voter set change, this includes both the old and the new voters.
    #[must_use]
    pub fn voters(&self) -> &[ReplicaKey] {
        &self.voters
    }

    /// Updates the cached voter list from the image.
    pub(super) fn refresh_voters(&mut self) {
        self.voters = self.image.voters().map_or_else(|| self.bootstrap_voters.clone(), VoterSet::all);
    }

    /// Returns this voter's view of the quorum.
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        self.machine.status()
    }

    /// When [`Voter::tick`] should next be called. Returns `None` for a sole voter, which needs no timers.
    #[must_use]
    pub fn next_tick(&self) -> Option<Instant> {
        self.machine.next_tick()
    }

    /// Advances the Raft timers to `now`, and continues any voter set change in progress.
    pub fn tick(&mut self, now: Instant) {
        self.machine.tick(now);
        self.finish_voter_change();
    }

    /// Like [`Voter::tick`], but the election timer stands still.
    pub fn tick_heartbeats(&mut self, now: Instant) {
        self.machine.tick_heartbeats(now);
        self.finish_voter_change();
    }

    /// Processes a message from another voter.
    ///
    /// # Errors
    /// See [`RaftMessageError`].
    pub fn step(&mut self, message: RaftMessage) -> Result<(), RaftMessageError> {
        self.machine.step(message)
    }

    /// Reports that the connection to `voter` has closed, so messages in flight are lost.
    pub fn disconnected(&mut self, voter: VoterId) {
        self.machine.disconnected(voter);
    }

    /// Raises the term: see [`ElectionGate::terms_to_skip`](super::ElectionGate::terms_to_skip).
    pub fn skip_terms(&mut self, count: u64) {
        self.machine.skip_terms(count);
    }

    /// Starts a leadership transfer to another voter, for example before a shutdown.
    pub fn transfer_leadership(&mut self) {
        self.machine.transfer_leadership();
    }

    /// Starts a leadership transfer to the given voter.
    pub fn transfer_leadership_to(&mut self, successor: VoterId) {
        self.machine.transfer_leadership_to(successor);
    }

    /// Proposes `records` as one atomic entry and returns its position. They are committed once [`Voter::image`]
    /// reaches that index in the same term. A different term at that index means that they were discarded.
    ///
    /// A voter set record must be proposed on its own, and is passed to [`Voter::change_voters`].
    ///
    /// # Errors
    /// The records conflict with earlier entries or are too large, or this voter is not the leader. Nothing is
    /// proposed.
    pub fn propose(&mut self, records: &[MetadataRecord]) -> Result<Position, AppendError> {
        if !self.machine.is_leader() {
            return Err(AppendError::NotLeader);
        }
        if let [MetadataRecord::VotersChanged { set }] = records {
            let changed = self.change_voters(&set.voters);
            return changed.map_err(|error| match error {
                VoterChangeError::InvalidVoterSet => ApplyError::Voters.into(),
                // Report these errors as `NotLeader`, so that the caller retries. By then the voter change has
                // finished or the leadership has moved.
                VoterChangeError::NotLeader
                | VoterChangeError::InProgress
                | VoterChangeError::RemovesLeader => AppendError::NotLeader,
            });
        }
        let mut image = self.log_end_image()?;
        for record in records {
            image.apply(record)?;
        }
        let bytes = encode_records(records).len() + FRAME_OVERHEAD_BYTES;
        if bytes > FRAME_BYTES_MAX {
            return Err(AppendError::TooLarge { bytes });
        }
        let position = self.machine.propose(records).ok_or(AppendError::NotLeader)?;
        self.track_proposal(position, image);
        Ok(position)
    }

    /// Tracks a pending proposal together with the image that it produces.
    pub(super) fn track_proposal(&mut self, position: Position, mut image: Image) {
        assert!(self.machine.is_leader(), "only the active controller proposes entries");
        image.advance(position);
        self.proposals.push_back(PendingEntry { position, image });
    }

    /// The image that results from applying the whole log, including uncommitted entries.
    ///
    /// Proposals are validated against this image. Committing an entry also commits all earlier ones, including those
    /// of previous leaders, and a committed record that cannot be applied would stop every voter.
    pub fn log_end_image(&self) -> Result<Image, ApplyError> {
        let last = self.machine.last();
        // By Raft's log matching property, an equal last position means that the whole log is unchanged.
        if let Some(planned) = self.proposals.back().filter(|planned| planned.position == last) {
            return Ok(planned.image.clone());
        }
        let mut image = self.image.clone();
        if planted(Bug::ProposeOnCommitted) {
            return Ok(image);
        }
        for entry in self.machine.unapplied() {
            let entry = entry.decode().expect("the entry was validated on receipt");
            entry.records.iter().try_for_each(|record| image.apply(record))?;
            image.advance(entry.position);
        }
        Ok(image)
    }

    /// Persists pending Raft state and applies committed entries. Calls `send` for each outgoing message as soon as it
    /// is safe to send.
    ///
    /// # Errors
    /// See [`VoterError`]. After a failed write the voter continues as if it had restarted. It loses leadership unless
    /// it is the sole voter, and its pending proposals are in doubt.
    pub async fn process_ready(&mut self, mut send: impl FnMut(RaftMessage)) -> Result<(), VoterError> {
        while let Some(mut work) = self.machine.take_work() {
            work.messages.drain(..).for_each(&mut send);
            let deferred = std::mem::take(&mut work.messages_after_write);
            if let Err(error) = self.write(work).await {
                self.abandon_proposals();
                self.machine.restart();
                return Err(error.into());
            }
            deferred.into_iter().for_each(&mut send);
            let committed = self.machine.finish_work();
            if committed.is_empty() {
                continue;
            }
            for entry in &committed {
                self.apply(entry)?;
                if entry.changes_voters() {
                    self.machine.set_applied(self.image.clone());
                    self.machine.apply_voter_change();
                    self.refresh_voters();
                }
            }
            self.machine.set_applied(self.image.clone());
        }
        self.persist_commit_index().await
    }

    /// Persists the commit index so that it survives a restart. A sole voter need not store it, because its whole log
    /// is committed.
    async fn persist_commit_index(&mut self) -> Result<(), VoterError> {
        let index = self.image.position().index;
        if index == self.durable_image.position().index {
            return Ok(());
        }
        let ballot = Ballot { committed: index, ..self.machine.ballot() };
        if !self.machine.is_sole_voter() || !self.is_sole_voter_on_disk {
            self.write_ballot(&ballot).await?;
        } else if self.image.sessions().len() > 1 {
            // A sole voter with observers also stores its commit index, so that recovery can detect the loss of
            // entries that the observers have. The metadata change is committed even if this write fails.
            let _ = self.write_ballot(&ballot).await;
        }
        self.durable_image = self.image.clone();
        Ok(())
    }

    /// Never lowers the stored commit index, because the broker has acted on those entries.
    pub(super) async fn write_ballot(&mut self, ballot: &Ballot) -> Result<(), AppendError> {
        let committed = ballot.committed.max(self.durable_image.position().index);
        self.log.write_ballot(&Ballot { committed, ..*ballot }, &self.voters).await?;
        self.is_sole_voter_on_disk = self.voters == [self.own];
        Ok(())
    }

    pub(super) fn abandon_proposals(&mut self) {
        self.outcomes
            .extend(self.proposals.drain(..).map(|planned| (planned.position, ProposalOutcome::InDoubt)));
    }

    async fn write(&mut self, work: RaftWork) -> Result<(), AppendError> {
        if let Some(ballot) = work.ballot.as_ref().filter(|_| !planted(Bug::ForgetVote)) {
            self.write_ballot(ballot).await?;
        }
        if let Some(image) = work.snapshot {
            self.log.install(&image).await?;
            self.abandon_proposals();
            self.image = image;
            self.refresh_voters();
        }
        if work.entries.is_empty() {
            return Ok(());
        }
        let unapplied = self.machine.written_after(self.image.position().index);
        self.log.write(&work.entries, &self.image, &unapplied).await
    }

    fn apply(&mut self, entry: &EncodedEntry) -> Result<(), VoterError> {
        while let Some(planned) = self.proposals.pop_front_if(|p| p.position.index <= entry.position.index) {
            if planned.position == entry.position {
                self.outcomes.push((planned.position, ProposalOutcome::Committed));
                self.image = planned.image;
                return Ok(());
            }
            self.outcomes.push((planned.position, ProposalOutcome::Discarded));
        }
        let entry = entry.decode().expect("the entry was validated on receipt");
        apply(&mut self.image, &entry).map_err(VoterError::Apply)
    }

    /// Commits `records` atomically on a sole voter. Returns the new image once they are flushed and applied.
    ///
    /// # Errors
    /// See [`AppendError`]. The next successful append supersedes a failed one. If the process exits before then,
    /// recovery may still find and apply the failed change.
    ///
    /// # Panics
    /// If there are other voters.
    pub async fn append(&mut self, records: &[MetadataRecord]) -> Result<Image, AppendError> {
        if records.is_empty() {
            return Ok(self.image.clone());
        }
        assert!(self.machine.is_sole_voter(), "a direct append requires a sole voter");
        let position = self.propose(records)?;
        match self.process_ready(|message| unreachable!("a sole voter tried to send {message:?}")).await {
            Ok(()) => {}
            Err(VoterError::Write(error)) => return Err(error),
            Err(VoterError::Apply(error)) => unreachable!("validated records failed to apply: {error}"),
        }
        assert_eq!(self.image.position(), position, "a sole voter commits every entry it writes");
        self.outcomes.clear();
        Ok(self.image.clone())
    }

    /// Writes the image as a snapshot and starts a new log file.
    ///
    /// # Errors
    /// An I/O error occurred. The old log file remains in use.
    pub async fn snapshot(&mut self) -> Result<(), DiskError> {
        let unapplied = self.machine.written_after(self.image.position().index);
        self.log.snapshot(&self.image, &unapplied).await
    }
}

/// A voter's failure to persist or apply metadata.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoterError {
    /// A write failed. The voter can continue.
    #[error(transparent)]
    Write(#[from] AppendError),
    /// A committed entry cannot be applied to this voter's image. The voter cannot continue.
    #[error("this broker's metadata has diverged from the quorum's: {0}")]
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
