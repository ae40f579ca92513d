//! Keeps uploads from starving other metadata changes.
//!
//! With tiered topics, every broker commits several times a second. A broker that needs longer than the pause between
//! those commits to catch up would have all its proposals rejected as stale. The active controller therefore queues the
//! brokers that it has rejected, and accepts changes of tiered storage only in that order. Other changes never wait.

use std::collections::VecDeque;
use std::time::Duration;

use base::{Instant, NodeId};
use metadata::MetadataRecord;

/// The longest time for which a broker stays first in the queue. It may have stopped, or given up its change.
const TURN_MAX: Duration = Duration::from_secs(2);

/// Returns whether a proposal must wait for its broker's turn.
pub(super) fn is_background(records: &[MetadataRecord]) -> bool {
    !records.is_empty() && records.iter().all(|record| matches!(record, MetadataRecord::Remote(_)))
}

/// The brokers that wait to have a proposal accepted, in the order of their first attempts.
#[derive(Default)]
pub(super) struct ProposalTurns {
    waiting: VecDeque<NodeId>,
    turn_began: Instant,
}

impl ProposalTurns {
    /// Adds a broker unless it is waiting already. Returns whether it is first.
    pub(super) fn join(&mut self, broker: NodeId, now: Instant) -> bool {
        while now.since(self.turn_began) >= TURN_MAX && self.waiting.pop_front().is_some() {
            self.turn_began = self.turn_began.after(TURN_MAX);
        }
        if self.waiting.is_empty() {
            self.turn_began = now;
        }
        if !self.waiting.contains(&broker) {
            self.waiting.push_back(broker);
        }
        self.waiting.front() == Some(&broker)
    }

    /// Removes a broker whose proposal was accepted.
    pub(super) fn leave(&mut self, broker: NodeId, now: Instant) {
        if self.waiting.front() == Some(&broker) {
            self.turn_began = now;
        }
        self.waiting.retain(|waiting| *waiting != broker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turn_ends_with_an_accepted_proposal_or_after_its_time() {
        let (mut turns, now) = (ProposalTurns::default(), Instant(0));
        let first = |turns: &mut ProposalTurns, now| [1, 2, 3].map(|id| turns.join(NodeId(id), now));
        assert_eq!(first(&mut turns, now), [true, false, false]);
        turns.leave(NodeId(1), now);
        assert_eq!(first(&mut turns, now.after(TURN_MAX / 2)), [false, true, false]);
        assert_eq!(
            first(&mut turns, now.after(TURN_MAX)),
            [false, false, true],
            "a retry does not prolong a turn"
        );
        assert!(turns.join(NodeId(4), now.after(TURN_MAX * 4)), "stopped brokers are forgotten");
    }
}
