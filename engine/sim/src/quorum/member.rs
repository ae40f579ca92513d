//! One quorum member: its disk, and a process that can crash and restart.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use base::{Instant, VoterId};
use cluster::quorum::{
    CommittedMetadata, MetadataCatchUpError, QuorumMember as Part, RaftMessage, Voter, VoterError,
};
use metadata::{
    MetadataRecord, OpenError, Position, QuorumMembership, ReplicaKey, bind, read_quorum_membership,
};
use sim_machine::PageCorruption;
use sim_machine::disk::SimDisk;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::world::World;

use crate::node::POOL_BYTES;

/// An event for a member to process.
pub(super) enum Input {
    /// A Raft message from a voter.
    Heard(RaftMessage),
    /// Committed metadata fetched from another member.
    Told(CommittedMetadata),
    /// The connection to another voter has closed.
    Disconnected(VoterId),
}

/// The outcome of one round of a member's pending work.
pub(super) enum SettleOutcome {
    /// The work completed without a disk error.
    Done,
    /// A disk write failed, and the member keeps running.
    Failed,
    /// The machine crashed during the work.
    Stopped,
}

pub(super) struct Member {
    pub(super) key: ReplicaKey,
    pub(super) id: VoterId,
    pub(super) world: World,
    /// The member's voter or observer state, while its process runs.
    pub(super) part: Option<Part<SimDisk>>,
    /// Fetched metadata that is not yet written.
    pub(super) told: Vec<CommittedMetadata>,
    pub(super) inbox: VecDeque<Input>,
    /// The time in µs until which the member is paused or waiting for its disk.
    pub(super) busy_until: u64,
    /// The time at which the member restarts, in µs.
    pub(super) starts_at: u64,
    /// The time at which the member last knew of a leader, in µs.
    pub(super) led_at: u64,
    /// Whether the member's next stop is a power loss.
    pub(super) power: bool,
    /// Whether a block of the member's log was lost, so that it must refuse to start.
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

    /// Starts the member's process. If its disk is empty, the member bootstraps as a voter if it is among the initial
    /// voters in `founders`, and otherwise as an observer. Returns `None` if the machine crashes during startup.
    pub(super) fn start(&mut self, founders: &[ReplicaKey]) -> Option<Result<(), OpenError>> {
        let (disk, own, founders) = (self.world.disk(POOL_BYTES), self.key, founders.to_vec());
        let opened = self.world.run_until_crash_point(async move {
            let voters = match read_quorum_membership(&disk).await? {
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

    /// Returns the member's voter state, or `None` unless the member is running as a voter.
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

    /// Stops the process and discards its pending input.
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

    /// Schedules a crash at the `step`-th disk modification from now.
    pub(super) fn stop_at(&self, step: u64) {
        let side =
            if self.world.random(sim_machine::Random::coin) { StepSide::Before } else { StepSide::After };
        self.world.set_crash_point(Some(CrashPoint { step: self.world.persist_steps() + step, side }));
    }

    /// Runs the member's pending work at time `now`, in µs. Returns the messages that the member sends, each with its
    /// send time, and the outcome of the work.
    ///
    /// # Errors
    /// If the member fails with an unexpected error.
    pub(super) fn settle(&mut self, now: u64) -> Result<(Vec<(u64, RaftMessage)>, SettleOutcome), String> {
        let Some(mut part) = self.part.take() else { return Ok((Vec::new(), SettleOutcome::Stopped)) };
        let (world, said) = (self.world.clone(), Rc::new(RefCell::new(Vec::new())));
        let began = world.now().mono.0;
        let passed = move |world: &World| now + (world.now().mono.0 - began) / 1_000;
        let (inner, saying) = (world.clone(), said.clone());
        let (told, own) = (std::mem::take(&mut self.told), self.key);
        let done = world.run_until_crash_point(async move {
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
            // A gap between the member's log and the fetched metadata is harmless: it means that another member's
            // response arrived first.
            (Ok(()), Ok(()) | Err(MetadataCatchUpError::Gap { .. })) => Ok((said, SettleOutcome::Done)),
            (Err(error), _) => Err(format!("voter {}: {error}", self.id)),
            (_, Err(error)) => Err(format!("{} was told: {error}", self.id)),
        }
    }

    /// Proposes a metadata change to the member's voter.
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

    /// Zeroes a block before the last frame of a stopped member's log. Returns false if there is no such block.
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

    /// Gives a stopped member an empty disk, and with it a new identity.
    pub(super) fn exchange(&mut self, key: ReplicaKey) {
        self.world.swap_in_empty_disk();
        (self.key, self.id, self.is_damaged) = (key, key.voter(), false);
    }
}
