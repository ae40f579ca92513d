//! One member: its process, which stops and starts again, and its disk.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use base::{Instant, VoterId};
use cluster::quorum::{
    CommittedMetadata, MetadataCatchUpError, QuorumMember as Part, RaftMessage, Voter, VoterError,
};
use metadata::{MetadataRecord, OpenError, Position, QuorumMembership, ReplicaKey, belongs, bind};
use sim_machine::PageCorruption;
use sim_machine::disk::SimDisk;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::world::World;

use crate::node::POOL_BYTES;

/// What reaches a member.
pub(super) enum Input {
    /// What a voter says.
    Heard(RaftMessage),
    /// What is committed.
    Told(CommittedMetadata),
    /// The connection to another one has ended.
    Disconnected(VoterId),
}

/// How a member's work ended.
pub(super) enum SettleOutcome {
    /// It is done.
    Done,
    /// The disk failed, and it goes on.
    Failed,
    /// The machine stopped meanwhile.
    Stopped,
}

pub(super) struct Member {
    pub(super) key: ReplicaKey,
    pub(super) id: VoterId,
    pub(super) world: World,
    /// Its part in the quorum, while its process runs.
    pub(super) part: Option<Part<SimDisk>>,
    /// What it was told, and has not written yet.
    pub(super) told: Vec<CommittedMetadata>,
    pub(super) inbox: VecDeque<Input>,
    /// It does nothing before then, µs: its disk is at work, or it stands still.
    pub(super) busy_until: u64,
    /// When it starts again, µs.
    pub(super) starts_at: u64,
    /// When it last knew a leader, or follows one, µs.
    pub(super) led_at: u64,
    /// Whether the power goes when it stops.
    pub(super) power: bool,
    /// A block of its log was lost: it must not start.
    pub(super) is_damaged: bool,
}

impl Member {
    pub(super) fn new(key: ReplicaKey, seed: u64) -> Member {
        Member {
            key,
            id: key.voter(),
            world: World::new(seed),
            part: None,
            told: Vec::new(),
            inbox: VecDeque::new(),
            busy_until: 0,
            starts_at: 0,
            led_at: 0,
            power: true,
            is_damaged: false,
        }
    }

    /// Starts the process: as a founder of the quorum among these, or with what its disk has. `None` if the machine stopped meanwhile.
    pub(super) fn start(&mut self, founders: &[ReplicaKey]) -> Option<Result<(), OpenError>> {
        let (disk, own, founders) = (self.world.disk(POOL_BYTES), self.key, founders.to_vec());
        let opened = self.world.run_until_cut(async move {
            let voters = match belongs(&disk).await? {
                QuorumMembership::Nowhere => {
                    let voters = if founders.contains(&own) { founders } else { Vec::new() };
                    bind(&disk, &voters).await?;
                    voters
                }
                QuorumMembership::Alone => vec![own],
                QuorumMembership::Observes => Vec::new(),
                QuorumMembership::To(voters) => voters,
            };
            Part::open(disk, own, &voters).await
        });
        Some(opened?.map(|part| self.part = Some(part)))
    }

    /// The voter that runs, if it is one.
    pub(super) fn voter(&self) -> Option<&Voter<SimDisk>> {
        match &self.part {
            Some(Part::Voter(voter)) => Some(voter),
            _ => None,
        }
    }

    pub(super) fn voter_mut(&mut self) -> Option<&mut Voter<SimDisk>> {
        match &mut self.part {
            Some(Part::Voter(voter)) => Some(voter),
            _ => None,
        }
    }

    /// Ends it. What was on its way to it is gone.
    pub(super) fn stop(&mut self) {
        self.part = None;
        self.told.clear();
        self.inbox.clear();
        if self.power {
            self.world.crash();
        } else {
            self.world.kill();
        }
    }

    /// The n-th step from now that changes its disk is its last.
    pub(super) fn stop_at(&self, step: u64) {
        let side =
            if self.world.random(sim_machine::Random::coin) { StepSide::Before } else { StepSide::After };
        self.world.cut_at(Some(CrashPoint { step: self.world.persist_steps() + step, side }));
    }

    /// Lets it do its work at this time, µs. What it says, and when; and how it ended.
    ///
    /// # Errors
    /// It cannot go on.
    pub(super) fn settle(&mut self, now: u64) -> Result<(Vec<(u64, RaftMessage)>, SettleOutcome), String> {
        let Some(mut part) = self.part.take() else { return Ok((Vec::new(), SettleOutcome::Stopped)) };
        let (world, said) = (self.world.clone(), Rc::new(RefCell::new(Vec::new())));
        let began = world.now().mono.0;
        let passed = move |world: &World| now + (world.now().mono.0 - began) / 1_000;
        let (inner, saying) = (world.clone(), said.clone());
        let (told, own) = (std::mem::take(&mut self.told), self.key);
        let done = world.run_until_cut(async move {
            let mut taken = Ok(());
            for news in told {
                let one = match &mut part {
                    Part::Voter(voter) => voter.catch_up(news).await,
                    Part::Observer(observer) => observer.apply_committed(news).await,
                };
                taken = taken.and(one);
            }
            let say = |message| saying.borrow_mut().push((passed(&inner), message));
            let settled = match &mut part {
                Part::Voter(voter) => voter.process_ready(say).await,
                Part::Observer(_) => Ok(()),
            };
            let (part, turned) = part.update_role(own).await;
            (part, settled, taken.and(turned))
        });
        self.busy_until = passed(&world);
        let said = said.take();
        let Some((part, settled, taken)) = done else { return Ok((said, SettleOutcome::Stopped)) };
        self.part = Some(part);
        match (settled, taken) {
            (Err(VoterError::Write(_)), _) | (Ok(()), Err(MetadataCatchUpError::Write(_))) => {
                Ok((said, SettleOutcome::Failed))
            }
            // Somebody else was first to tell it.
            (Ok(()), Ok(()) | Err(MetadataCatchUpError::Gap { .. })) => Ok((said, SettleOutcome::Done)),
            (Err(error), _) => Err(format!("voter {}: {error}", self.id)),
            (_, Err(error)) => Err(format!("{} was told: {error}", self.id)),
        }
    }

    /// Asks the voter for a change.
    pub(super) fn propose(&mut self, records: &[MetadataRecord]) -> Option<Position> {
        self.voter_mut()?.propose(records).ok()
    }

    pub(super) fn tick(&mut self, now: u64) {
        if let Some(voter) = self.voter_mut() {
            voter.tick(Instant(now * 1_000));
        }
        let is_led = self.voter().is_some_and(|voter| voter.status().leader.is_some());
        if is_led {
            self.led_at = now;
        }
    }

    /// A block of its log is lost, one that was written before the last: it is down. False if there is none.
    pub(super) fn damage(&mut self, draw: u64) -> bool {
        let logs = self.world.files(|name| name.starts_with("meta/log-"));
        let Some((name, bytes)) = logs.into_iter().next_back() else { return false };
        let written = metadata::storage::scan(&bytes).map_or(0, |scan| scan.last);
        let blocks = written / base::io::BLOCK as u64;
        if blocks == 0 || !self.world.harm(&name, (draw % blocks) as usize, PageCorruption::Zeros) {
            return false;
        }
        self.is_damaged = true;
        true
    }

    /// It is down, and gets an empty disk: whoever it was is gone.
    pub(super) fn exchange(&mut self, key: ReplicaKey) {
        self.world.exchange_disk();
        (self.key, self.id, self.is_damaged) = (key, key.voter(), false);
    }
}
