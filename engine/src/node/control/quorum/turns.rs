//! Keeps frequent metadata changes from starving a distant or slow broker.
//!
//! A broker that needs longer to catch up than the pause between other brokers' commits would have all its proposals
//! rejected as stale. The active controller therefore queues the brokers that it has rejected, and holds back other
//! proposals until the first of those brokers has retried. [`ProposalClass`] says which proposals wait.

use std::collections::VecDeque;
use std::time::Duration;

use base::{Instant, NodeId};
use metadata::{Image, MetadataRecord, PartitionState};

use super::change_log::ChangeCause;

/// The longest time for which a broker stays first in a queue. It may have given up its change. A broker whose round
/// trip comes close to this cannot complete a handshake.
const TURN_MAX: Duration = Duration::from_secs(2);

/// After this many conflicts, urgent proposals wait for a broker too.
const CONFLICTS_MAX: u32 = 2;

/// Decides whose turns a proposal waits for. The most urgent class comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ProposalClass {
    /// A failover, or a proposal without records. It never waits.
    Immediate,
    /// A registration, or a change of a leader or an ISR. It waits only for a broker with repeated conflicts.
    Urgent,
    /// Waits for all earlier proposals except background ones.
    Ordinary,
    /// A change of tiered storage, which every broker makes several times a second. It waits for all others.
    Background,
}

impl ProposalClass {
    /// Like [`Self::of`], for a change whose cause is known. The tasks that fence brokers and elect leaders never wait.
    pub(super) fn of_local(cause: ChangeCause, image: &Image, records: &[MetadataRecord]) -> ProposalClass {
        match cause {
            ChangeCause::Fenced(_)
            | ChangeCause::DegradedDisk(_)
            | ChangeCause::Preferred
            | ChangeCause::Leaderless => ProposalClass::Immediate,
            _ => ProposalClass::of(image, records),
        }
    }

    /// Whether a rejected change lets its broker's other changes go first.
    pub(super) fn yields_lock(self, is_active_controller: bool) -> bool {
        match self {
            ProposalClass::Immediate => false,
            ProposalClass::Urgent => is_active_controller,
            ProposalClass::Ordinary | ProposalClass::Background => true,
        }
    }

    /// The class of the most urgent record.
    pub(super) fn of(image: &Image, records: &[MetadataRecord]) -> ProposalClass {
        let classes = records.iter().map(|record| ProposalClass::of_record(image, record));
        classes.min().unwrap_or(ProposalClass::Immediate)
    }

    fn of_record(image: &Image, record: &MetadataRecord) -> ProposalClass {
        match record {
            MetadataRecord::BrokerSession { session, .. } if session.is_fenced => ProposalClass::Immediate,
            MetadataRecord::BrokerSession { .. } => ProposalClass::Urgent,
            // Deletions can follow each other without pause. As urgent changes, they would take all of their broker's
            // turns. They are not background changes either, because a client may be waiting for them.
            MetadataRecord::PartitionChanged { key, state } => match image.partition(*key) {
                Some(old) if is_deletion(old, state) => ProposalClass::Ordinary,
                _ => ProposalClass::Urgent,
            },
            MetadataRecord::Remote(_) => ProposalClass::Background,
            _ => ProposalClass::Ordinary,
        }
    }
}

fn is_deletion(old: &PartitionState, new: &PartitionState) -> bool {
    old.log_start < new.log_start
        && (old.leader, old.leader_epoch, &old.isr) == (new.leader, new.leader_epoch, &new.isr)
}

/// The brokers that wait to have a proposal accepted.
#[derive(Default)]
pub(super) struct ProposalTurns {
    foreground: TurnQueue,
    background: TurnQueue,
}

impl ProposalTurns {
    /// Queues a broker unless it is waiting already. Returns whether its proposal may proceed.
    pub(super) fn join(&mut self, broker: NodeId, class: ProposalClass, now: Instant) -> bool {
        self.foreground.expire(now);
        self.background.expire(now);
        let queue =
            if class == ProposalClass::Background { &mut self.background } else { &mut self.foreground };
        queue.push(broker, now);

        let ahead = self.foreground.ahead_of(broker);
        match class {
            ProposalClass::Immediate => true,
            ProposalClass::Urgent => ahead.is_none_or(|ahead| ahead.conflicts < CONFLICTS_MAX),
            ProposalClass::Ordinary => ahead.is_none(),
            ProposalClass::Background => ahead.is_none() && self.background.ahead_of(broker).is_none(),
        }
    }

    /// Records that a broker's proposal was based on stale metadata.
    pub(super) fn record_conflict(&mut self, broker: NodeId) {
        if let Some(waiting) = self.foreground.waiting.iter_mut().find(|waiting| waiting.broker == broker) {
            waiting.conflicts += 1;
        }
    }

    /// Ends the turn of a broker whose proposal was accepted.
    pub(super) fn leave(&mut self, broker: NodeId, class: ProposalClass, now: Instant) {
        self.background.retain(|other| other != broker, now);
        if class != ProposalClass::Background {
            self.foreground.retain(|other| other != broker, now);
        }
    }

    /// Removes the brokers that cannot retry.
    pub(super) fn retain(&mut self, is_connected: impl Fn(NodeId) -> bool, now: Instant) {
        self.foreground.retain(&is_connected, now);
        self.background.retain(&is_connected, now);
    }
}

/// Brokers in the order of their first attempts.
#[derive(Default)]
struct TurnQueue {
    waiting: VecDeque<WaitingProposer>,
    turn_began: Instant,
}

struct WaitingProposer {
    broker: NodeId,
    conflicts: u32,
}

impl TurnQueue {
    fn expire(&mut self, now: Instant) {
        while now.since(self.turn_began) >= TURN_MAX && self.waiting.pop_front().is_some() {
            self.turn_began = self.turn_began.after(TURN_MAX);
        }
    }

    fn push(&mut self, broker: NodeId, now: Instant) {
        if self.waiting.is_empty() {
            self.turn_began = now;
        }
        if self.waiting.iter().all(|waiting| waiting.broker != broker) {
            self.waiting.push_back(WaitingProposer { broker, conflicts: 0 });
        }
    }

    /// The proposer whose turn it is, unless that is `broker`.
    fn ahead_of(&self, broker: NodeId) -> Option<&WaitingProposer> {
        self.waiting.front().filter(|first| first.broker != broker)
    }

    fn retain(&mut self, keep: impl Fn(NodeId) -> bool, now: Instant) {
        if self.waiting.front().is_some_and(|first| !keep(first.broker)) {
            self.turn_began = now;
        }
        self.waiting.retain(|waiting| keep(waiting.broker));
    }
}

#[cfg(test)]
mod tests {
    use base::{CoreId, LeaderEpoch, Offset, PartitionKey, TopicId};
    use uuid::Uuid;

    use super::ProposalClass::{Background, Immediate, Ordinary, Urgent};
    use super::*;

    #[test]
    fn deletion_of_records_is_not_urgent() {
        let key = PartitionKey { topic: TopicId(Uuid::from_u128(7)), index: 0 };
        let created = PartitionState::new(vec![NodeId(1), NodeId(2)], CoreId(0));
        let mut image = Image::default();
        image.apply(&MetadataRecord::TopicCreated { id: key.topic, name: "orders".to_owned() }).unwrap();
        image.apply(&MetadataRecord::PartitionCreated { key, state: created.clone() }).unwrap();

        let deleted = PartitionState { log_start: Offset(5), ..created };
        let shrunk = PartitionState { isr: vec![NodeId(1)], ..deleted.clone() };
        let truncated = PartitionState { leader_epoch: LeaderEpoch(9), ..deleted.clone() };
        let changes =
            [deleted, shrunk, truncated].map(|state| MetadataRecord::PartitionChanged { key, state });

        let classes = [0..0, 0..1, 0..2, 2..3].map(|range| ProposalClass::of(&image, &changes[range]));
        assert_eq!(classes, [Immediate, Ordinary, Urgent, Urgent]);
    }

    #[test]
    fn turn_ends_with_an_accepted_proposal_or_after_its_time() {
        for class in [Ordinary, Background] {
            let (mut turns, now) = (ProposalTurns::default(), Instant(0));
            let first =
                |turns: &mut ProposalTurns, now| [1, 2, 3].map(|id| turns.join(NodeId(id), class, now));
            assert_eq!(first(&mut turns, now), [true, false, false]);

            turns.leave(NodeId(1), class, now);
            assert_eq!(first(&mut turns, now.after(TURN_MAX / 2)), [false, true, false]);
            assert_eq!(
                first(&mut turns, now.after(TURN_MAX)),
                [false, false, true],
                "a retry does not prolong a turn"
            );
            assert!(turns.join(NodeId(4), class, now.after(TURN_MAX * 4)), "stopped brokers are forgotten");
        }
    }

    #[test]
    fn repeated_conflicts_hold_back_everything_but_a_failover() {
        let (mut turns, now, distant) = (ProposalTurns::default(), Instant(0), NodeId(1));
        let admitted = |turns: &mut ProposalTurns| {
            [Immediate, Urgent, Ordinary, Background].map(|class| turns.join(NodeId(2), class, now))
        };

        turns.join(distant, Urgent, now);
        turns.record_conflict(distant);
        assert_eq!(admitted(&mut turns), [true, true, false, false]);

        turns.record_conflict(distant);
        assert_eq!(admitted(&mut turns), [true, false, false, false]);

        turns.retain(|broker| broker != distant, now);
        assert_eq!(admitted(&mut turns), [true; 4]);
    }
}
