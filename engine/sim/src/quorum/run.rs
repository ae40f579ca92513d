//! Executes the plan of a quorum run.

use std::time::Duration;

use base::{NodeId, TopicId};
use cluster::quorum::{
    CommittedMetadata, ELECTION_TIMEOUT_MAX, QuorumMember as Part, RaftMessage, RaftMessageBody,
    RaftMessageError, RaftRole,
};
use metadata::{ConfigResource, MetadataRecord, Position, ReplicaKey};
use sim_machine::random::Random;
use uuid::Uuid;

use super::invariants::InvariantChecker;
use super::links::{LinkMessage, Links};
use super::member::{Input, Member, SettleOutcome};
use super::plan::{Act, Plan};
use super::voters::{Voters, other_directory};
use crate::run::Outcome;
use crate::run::act_selection::ActSelection;
use crate::run::event_counts::EventCounts;

/// The range of intervals between a voter's ticks, in µs, as on a busy core.
const TICK_US: std::ops::Range<u64> = 20_000..70_000;

/// The time within which the quorum must stabilize after all faults end.
const REST: Duration = Duration::from_secs(12);

/// The time within which a change must reach all members of a stable quorum.
const CHANGE: Duration = Duration::from_secs(2);

/// The probability per tick that an observer or a leaderless voter fetches committed metadata, in parts per million.
const ASKS_PPM: u32 = 500_000;

/// One in this many metadata changes is larger than both a log block and a voter's in-memory entry cache.
const LONG_EVERY: u64 = 9;

pub(super) fn run(plan: &Plan, keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let mut run = Run::new(plan, printed);
    let failure = run.all(plan, keep).err();
    run.story.elections += run.facts.elections();
    Outcome { failure, story: run.story, hash: run.hash }
}

struct Run {
    members: Vec<Member>,
    founders: Vec<ReplicaKey>,
    voters: Voters,
    ticks: Vec<u64>,
    links: Links,
    facts: InvariantChecker,
    random: Random,
    /// The pending proposals, each with its voter and log position.
    asked: Vec<(usize, Position)>,
    changes: u64,
    now: u64,
    story: EventCounts,
    hash: u64,
    printed: bool,
}

impl Run {
    fn new(plan: &Plan, printed: bool) -> Run {
        let mut random = Random::new(plan.seed ^ 0x71);
        let directory = |random: &mut Random| Uuid::from_u64_pair(random.bits(), random.bits());
        let keys = (1..=plan.members as i32).map(NodeId);
        let keys: Vec<ReplicaKey> =
            keys.map(|node| ReplicaKey { node, directory: directory(&mut random) }).collect();
        let founders = keys[..plan.voters].to_vec();
        Run {
            members: keys.iter().map(|key| Member::new(*key, random.bits())).collect(),
            ticks: vec![0; keys.len()],
            voters: Voters::new(&founders),
            founders,
            links: Links::default(),
            facts: InvariantChecker::default(),
            random,
            asked: Vec::new(),
            changes: 0,
            now: 0,
            story: EventCounts::default(),
            hash: 0,
            printed,
        }
    }

    fn all(&mut self, plan: &Plan, keep: Option<&ActSelection>) -> Result<(), String> {
        for (number, op) in plan.ops.iter().enumerate() {
            self.pass(op.after)?;
            if keep.is_none_or(|keep| keep.acts.contains(&number)) {
                self.note(&[number as u64], || format!("{number}: {:?}", op.act));
                self.act(op.act)?;
            }
        }
        self.come_to_rest()
    }

    fn act(&mut self, act: Act) -> Result<(), String> {
        match act {
            Act::Change { voter } => self.change(voter)?,
            Act::Cut { a, b } if a != b => self.cut(a, b),
            Act::Stall { from, to } if from != to => self.links.stall((from, to)),
            Act::Cut { .. } | Act::Stall { .. } => {}
            Act::Isolate { voter } => {
                (0..self.members.len())
                    .filter(|other| *other != voter)
                    .for_each(|other| self.cut(voter, other));
                self.links.isolate(voter);
            }
            Act::Heal => self.heal(),
            Act::Pause { voter, ms } => {
                let member = &mut self.members[voter];
                member.busy_until = member.busy_until.max(self.now + ms * 1_000);
            }
            Act::Crash { voter, step, power, down_ms } => {
                let member = &mut self.members[voter];
                (member.power, member.starts_at) = (power, self.now + down_ms * 1_000);
                if step > 0 && member.part.is_some() {
                    member.stop_at(step);
                } else {
                    self.stop(voter);
                }
            }
            Act::Fail { voter, ppm } => self.members[voter].world.faults(|faults| faults.eio_ppm = ppm),
            Act::Damage { voter, draw } => self.damage(voter, draw)?,
            Act::Transfer { voter } => {
                if let Some(voter) = self.members[voter].voter_mut() {
                    voter.transfer_leadership();
                }
            }
            Act::Voters { by, draw } => {
                if self.voters.ask(&mut self.members, by, draw) {
                    self.story.voters_changed += 1;
                    if draw.is_multiple_of(3) {
                        // Crash the leader soon, so that the voter change may exist only in the leader's log.
                        let member = &mut self.members[by];
                        (member.power, member.starts_at) = (true, self.now + draw % 4 * 700_000);
                        member.stop_at(1 + draw % 5);
                    }
                    self.settle(by)?;
                }
            }
            Act::Exchange { voter } => self.exchange(voter),
        }
        Ok(())
    }

    fn change(&mut self, voter: usize) -> Result<(), String> {
        self.changes += 1;
        let (n, member) = (self.changes, &mut self.members[voter]);
        let made = if n.is_multiple_of(2) {
            // Propose creating the topic, or else deleting it. Exactly one of the two is valid, depending on whether
            // the topic exists at the end of the log.
            let id = TopicId(Uuid::from_u128(u128::from(1 + n % 3)));
            let created = MetadataRecord::TopicCreated { id, name: format!("t{}", n % 3) };
            member.propose(&[created]).or_else(|| member.propose(&[MetadataRecord::TopicDeleted { id }]))
        } else {
            let padding = if n.is_multiple_of(LONG_EVERY) { " ".repeat(9_000) } else { String::new() };
            let (resource, name) = (ConfigResource::AllBrokers, format!("n{}", n % 5));
            member.propose(&[MetadataRecord::ConfigSet { resource, name, value: format!("{n}{padding}") }])
        };
        if let Some(position) = made {
            self.note(&[position.index], || format!("change {n} at {position:?}"));
            self.asked.push((voter, position));
            self.settle(voter)?;
        }
        Ok(())
    }

    /// Corrupts a voter's log if the quorum can tolerate losing that voter, and checks that the voter then refuses to
    /// start.
    fn damage(&mut self, voter: usize, draw: u64) -> Result<(), String> {
        if self.members[voter].is_damaged || !self.may_lose(voter) {
            return Ok(());
        }
        // Stop the voter with a power loss, so that no cached writes remain. With cached writes it would be unclear
        // which frame is the last. That frame must not be corrupted, because recovery cannot detect its loss.
        self.members[voter].power = true;
        self.stop(voter);
        let member = &mut self.members[voter];
        member.world.faults(|faults| faults.eio_ppm = 0);
        if !member.damage(draw) {
            return Ok(());
        }
        self.story.damages += 1;
        self.voters.lose(member.key);
        match member.start(&self.founders) {
            Some(Ok(())) => Err(format!("{} starts with a damaged log", member.id)),
            _ => Ok(()),
        }
    }

    fn may_lose(&self, voter: usize) -> bool {
        let committed = self.facts.last().map_or(0, |image| image.position().index);
        self.voters.may_lose(&self.members, voter, committed)
    }

    fn exchange(&mut self, voter: usize) {
        if !self.members[voter].is_damaged && !self.may_lose(voter) {
            return;
        }
        self.stop(voter);
        self.story.exchanged += 1;
        let (key, now) = (other_directory(self.members[voter].key, &mut self.random), self.now);
        let member = &mut self.members[voter];
        self.voters.lose(member.key);
        member.exchange(key);
        member.starts_at = now;
        self.note(&[voter as u64], || format!("{voter} has an empty disk, and is {}", key.voter()));
    }

    fn stop(&mut self, voter: usize) {
        self.note(&[voter as u64], || format!("{voter} stops"));
        self.story.crashes += 1;
        self.members[voter].stop();
        self.asked.retain(|(asked, _)| *asked != voter);
        (0..self.members.len()).filter(|other| *other != voter).for_each(|other| self.cut(voter, other));
    }

    fn cut(&mut self, a: usize, b: usize) {
        self.links.cut(a, b);
        for (here, there) in [(a, b), (b, a)] {
            if self.members[here].part.is_some() {
                let id = self.members[there].id;
                self.members[here].inbox.push_back(Input::Disconnected(id));
            }
        }
    }

    fn heal(&mut self) {
        self.links.heal();
        // Reset all connections, so that unreachable members reconnect.
        for a in 0..self.members.len() {
            (a + 1..self.members.len()).for_each(|b| self.cut(a, b));
        }
    }

    /// Advances the virtual time and processes all events that become due.
    fn pass(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time.as_micros() as u64;
        loop {
            let arrival = self.links.next();
            let woken = (0..self.members.len()).filter_map(|i| Some((self.due(i)?, i))).min();
            let at = [arrival.map(|a| a.0), woken.map(|w| w.0)].into_iter().flatten().min();
            let Some(at) = at.filter(|at| *at <= end) else { break };
            self.now = self.now.max(at);
            match (arrival, woken) {
                (Some((arrives, way)), _) if arrives == at => self.arrive(way),
                (_, Some((_, voter))) => self.wake(voter)?,
                _ => unreachable!("one of them is due"),
            }
        }
        self.now = end;
        Ok(())
    }

    fn due(&self, voter: usize) -> Option<u64> {
        let member = &self.members[voter];
        match &member.part {
            None => (!member.is_damaged).then_some(member.starts_at),
            Some(_) if !member.inbox.is_empty() => Some(member.busy_until),
            Some(_) => Some(self.ticks[voter].max(member.busy_until)),
        }
    }

    fn arrive(&mut self, way: (usize, usize)) {
        let said = self.links.take(way);
        if self.members[way.1].part.is_none() {
            return self.cut(way.0, way.1);
        }
        let message = match said {
            LinkMessage::Vote(message) => message,
            LinkMessage::News(committed) => {
                self.note(&[way.0 as u64, way.1 as u64], || format!("{way:?}: what is committed"));
                return self.members[way.1].inbox.push_back(Input::Told(committed));
            }
        };
        self.note(&[way.0 as u64, way.1 as u64, message.term], || format!("{way:?}: {}", told(&message)));
        self.story.parted += u64::from(matches!(message.body, RaftMessageBody::AppendRejected { .. }));
        self.story.installed += u64::from(matches!(message.body, RaftMessageBody::Snapshot { .. }));
        // Check that every message survives encoding and decoding.
        let read = RaftMessage::decode(&message.encode()).expect("what we write, we read");
        assert_eq!(read, message);
        self.members[way.1].inbox.push_back(Input::Heard(read));
    }

    fn wake(&mut self, voter: usize) -> Result<(), String> {
        let now = self.now;
        if self.members[voter].part.is_none() {
            return self.start(voter);
        }
        if self.ticks[voter] <= now {
            self.members[voter].tick(now);
            self.ticks[voter] = now + self.random.within(TICK_US);
            self.ask(voter);
        }
        // Process some messages from the member's inbox, then run the resulting work.
        for _ in 0..=self.random.index(4) {
            let member = &mut self.members[voter];
            match (member.inbox.pop_front(), &mut member.part) {
                (Some(Input::Told(committed)), Some(_)) => member.told.push(committed),
                (Some(Input::Disconnected(other)), Some(Part::Voter(of))) => of.disconnected(other),
                (Some(Input::Heard(message)), Some(Part::Voter(of))) => {
                    let words = told(&message);
                    match of.step(message) {
                        // An unknown sender is not an error, because it may just have left the voter set, or be about
                        // to join it.
                        Ok(())
                        | Err(RaftMessageError::UnknownVoter { .. } | RaftMessageError::WritePending) => {}
                        Err(refused) => return Err(format!("{refused}, to {words}")),
                    }
                }
                (Some(_), _) => {}
                (None, _) => break,
            }
        }
        self.settle(voter)
    }

    /// Makes an observer, or a voter that has long been without a leader, fetch committed metadata from another
    /// member.
    fn ask(&mut self, one: usize) {
        let member = &self.members[one];
        let is_led = match &member.part {
            Some(Part::Voter(voter)) => {
                voter.next_tick().is_none()
                    || self.now - member.led_at < 2 * ELECTION_TIMEOUT_MAX.as_micros() as u64
            }
            _ => false,
        };
        let Some(part) = member.part.as_ref().filter(|_| !is_led && self.random.chance(ASKS_PPM)) else {
            return;
        };
        let (count, first) = (self.members.len(), self.random.index(self.members.len()));
        let mut others = (0..count).map(|n| (first + n) % count).filter(|other| *other != one);
        let Some((other, source)) =
            others.find_map(|other| Some((other, self.members[other].part.as_ref()?)))
        else {
            return;
        };
        let entries = source.committed_after(part.durable_image().position());
        let committed = entries
            .map_or_else(|| CommittedMetadata::snapshot(source.durable_image()), CommittedMetadata::Entries);
        if committed != CommittedMetadata::Entries(Vec::new()) {
            self.links.send((other, one), self.now, LinkMessage::News(committed), &mut self.random);
        }
    }

    fn start(&mut self, voter: usize) -> Result<(), String> {
        self.note(&[voter as u64], || format!("{voter} starts"));
        let member = &mut self.members[voter];
        match member.start(&self.founders) {
            Some(Ok(())) => {
                (member.busy_until, member.led_at) = (self.now, self.now);
                self.ticks[voter] = self.now;
                self.look(voter)
            }
            Some(Err(error)) if self.members[voter].world.has_errors() => {
                self.note(&[], || format!("{voter}: {error}"));
                self.members[voter].world.faults(|faults| faults.eio_ppm = 0);
                self.retry(voter);
                Ok(())
            }
            Some(Err(error)) => Err(format!("voter {voter} does not start: {error}")),
            None => {
                self.retry(voter);
                Ok(())
            }
        }
    }

    fn retry(&mut self, voter: usize) {
        self.members[voter].stop();
        self.members[voter].starts_at = self.now + 100_000;
    }

    fn settle(&mut self, voter: usize) -> Result<(), String> {
        let voted = self.members[voter].voter().is_some();
        let (said, how) = self.members[voter].settle(self.now)?;
        for (at, message) in said {
            self.facts.said(&message)?;
            // The recipient may no longer exist, because its disk was replaced.
            if let Some(to) = self.members.iter().position(|member| member.id == message.to) {
                self.links.send((voter, to), at, LinkMessage::Vote(message), &mut self.random);
            }
        }
        if self.members[voter].part.is_some() && voted != self.members[voter].voter().is_some() {
            self.story.parts_changed += 1;
            self.note(&[voter as u64], || format!("{voter} votes: {}", !voted));
        }
        match how {
            SettleOutcome::Stopped => {
                self.story.stops_at_steps += 1;
                self.stop(voter);
                return Ok(());
            }
            SettleOutcome::Failed => {
                self.note(&[voter as u64], || format!("{voter} could not write"));
                self.story.faults += 1;
                self.asked.retain(|(asked, _)| *asked != voter);
            }
            SettleOutcome::Done => {}
        }
        self.look(voter)
    }

    /// Checks a member's state, and acknowledges its proposals that have been applied.
    fn look(&mut self, number: usize) -> Result<(), String> {
        let member = &self.members[number];
        let Some(part) = &member.part else { return Ok(()) };
        let Part::Voter(voter) = part else { return self.facts.applied(member.id, part.durable_image()) };
        let (status, image) = (voter.status(), voter.image());
        let applied = image.position().index;
        for (_, position) in self.asked.extract_if(.., |(asked, at)| *asked == number && at.index <= applied)
        {
            // An applied proposal is committed if the voter that received it still leads in the same term.
            if status.role == RaftRole::Leader && status.term == position.term {
                self.facts.promise(position);
                self.story.changes += 1;
            }
        }
        self.voters.look(member);
        self.facts.look(&status, image)?;
        self.facts.applied(member.id, image)
    }

    /// Ends all faults, and checks that the quorum converges on one leader and one image and accepts a change.
    fn come_to_rest(&mut self) -> Result<(), String> {
        self.note(&[], || "all is healed".to_owned());
        self.heal();
        for member in &mut self.members {
            member.world.faults(|faults| faults.eio_ppm = 0);
            member.world.set_crash_point(None);
            member.busy_until = member.busy_until.min(self.now);
            member.starts_at = member.starts_at.min(self.now);
        }
        self.pass(REST)?;
        let leaders: Vec<usize> = (0..self.members.len()).filter(|i| self.leads(*i)).collect();
        let &[leader] = &leaders[..] else { return Err(format!("{leaders:?} lead a healed quorum")) };
        let before = self.story.changes;
        self.change(leader)?;
        self.pass(CHANGE)?;
        if self.story.changes == before {
            return Err("a healed quorum takes no change".to_owned());
        }
        let last = self.facts.last().expect("a change was made").clone();
        for member in self.members.iter().filter(|member| !member.is_damaged) {
            let image = member.part.as_ref().map(|part| part.durable_image());
            if image != Some(&last) {
                let position = image.map(|image| image.position());
                return Err(format!("{} is at {position:?}, not at {:?}", member.id, last.position()));
            }
            if member.voter().is_some_and(|voter| voter.voter_set().is_joint()) {
                return Err(format!("{} waits for the end of a change of the voters", member.id));
            }
        }
        Ok(())
    }

    fn leads(&self, voter: usize) -> bool {
        self.members[voter].voter().is_some_and(|voter| voter.status().role == RaftRole::Leader)
    }

    fn note(&mut self, numbers: &[u64], words: impl FnOnce() -> String) {
        for number in [self.now].iter().chain(numbers) {
            self.hash = (self.hash.rotate_left(5) ^ number).wrapping_mul(0x517c_c1b7_2722_0a95);
        }
        if self.printed {
            println!("{:>12.3} ms  {}", self.now as f64 / 1_000.0, words());
        }
    }
}

/// Describes a message for the trace, without its payload.
fn told(message: &RaftMessage) -> String {
    let words = match &message.body {
        RaftMessageBody::Append { before, committed, entries } => {
            format!("{} entries behind {before:?}, committed {committed}", entries.len())
        }
        RaftMessageBody::Snapshot { position, .. } => format!("a snapshot at {position:?}"),
        other => format!("{other:?}"),
    };
    format!("term {}: {words}", message.term)
}
