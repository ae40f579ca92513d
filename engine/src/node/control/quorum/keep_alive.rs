//! Keeps Raft's heartbeats going while the voter waits for its disk, or for the other cores to apply metadata.
//!
//! Under overload, either can take longer than the election timeout. These heartbeats carry no commit index and
//! acknowledge no entry, so they have the same effect as ordinary ones that the network has delayed.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use base::{Bug, Instant, planted};
use cluster::quorum::{
    ELECTION_TIMEOUT_MAX, HEARTBEAT_INTERVAL, QuorumStatus, RaftMessage, RaftMessageBody, RaftRole,
};

/// Tracks for how long the voter has been blocked.
#[derive(Default)]
pub(in crate::node) struct KeepAlive {
    ticked_at: Cell<Instant>,
    limit: Cell<Duration>,
    /// The voter's status, unless its term is not durable yet.
    status: RefCell<Option<QuorumStatus>>,
}

impl KeepAlive {
    pub(super) fn record_tick(&self, now: Instant) {
        self.ticked_at.set(now);
    }

    pub(super) fn record_durable(&self, status: Option<QuorumStatus>) {
        self.status.replace(status);
    }

    /// Records the status before a step's writes, because the winner of an election starts with a write.
    pub(super) fn record_step(&self, status: QuorumStatus) {
        let is_same_term = self.status.borrow().as_ref().is_some_and(|before| before.term == status.term);
        self.status.replace(is_same_term.then_some(status));
    }

    /// Sets how long the voter may be blocked before its heartbeats stop, so that the other voters can replace it.
    pub(in crate::node) fn set_limit(&self, limit: Duration) {
        self.limit.set(limit);
    }

    /// The heartbeats to send on behalf of a blocked active controller.
    pub(super) fn heartbeats(&self, now: Instant) -> Vec<RaftMessage> {
        let Some(status) = self.status_if_blocked(now).filter(|status| status.role == RaftRole::Leader)
        else {
            return Vec::new();
        };

        let (from, term) = (status.id, status.term);
        let others = status.voters.iter().map(|voter| voter.id).filter(|id| *id != from);
        others
            .map(|to| RaftMessage { from, to, term, body: RaftMessageBody::Heartbeat { committed: 0 } })
            .collect()
    }

    /// Asks the most up-to-date voter to start an election, on behalf of a blocked active controller that wants to resign.
    /// An ordinary transfer would wait for the blocked voter.
    pub(super) fn resignation(&self, now: Instant) -> Option<RaftMessage> {
        let status = self.status.borrow().clone().filter(|status| status.role == RaftRole::Leader)?;
        if now.since(self.ticked_at.get()) < ELECTION_TIMEOUT_MAX {
            return None;
        }

        let others = status.voters.iter().filter(|voter| voter.id != status.id);
        let successor = others.max_by_key(|voter| voter.end)?;
        Some(RaftMessage {
            from: status.id,
            to: successor.id,
            term: status.term,
            body: RaftMessageBody::TimeoutNow,
        })
    }

    /// The response to send on behalf of a blocked follower. The voter still processes the message later.
    pub(super) fn response(&self, message: &RaftMessage, now: Instant) -> Option<RaftMessage> {
        let RaftMessage { from, to, term, body: RaftMessageBody::Heartbeat { .. } } = *message else {
            return None;
        };
        let status = self.status_if_blocked(now)?;

        let follows_sender = (status.leader, status.id, status.term) == (Some(from), to, term);
        follows_sender.then_some(RaftMessage {
            from: to,
            to: from,
            term,
            body: RaftMessageBody::HeartbeatResponse,
        })
    }

    fn status_if_blocked(&self, now: Instant) -> Option<QuorumStatus> {
        let is_blocked = (HEARTBEAT_INTERVAL..self.limit.get()).contains(&now.since(self.ticked_at.get()));
        self.status.borrow().as_ref().filter(|_| is_blocked && !planted(Bug::SilenceBlockedVoter)).cloned()
    }
}
