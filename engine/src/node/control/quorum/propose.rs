//! Proposes metadata changes to the active controller, locally or over the network.
//!
//! Proposals use optimistic concurrency. Each broker decides on its own metadata, and sends the position of its last
//! entry with the records. If the controller has a later entry, it rejects the proposal, and the broker catches up and
//! decides again. Every decision is thus based on the state directly before it in the log, and client requests never
//! need forwarding.

use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, Instant, NodeId, planted};
use cluster::quorum::{ProposalOutcome, VoterError};
use metadata::{AppendError, HistoryRecord, MetadataRecord, Position};

use super::entry_base::with_base;
use super::error::ControlError;
use super::state::MetadataQuorum;
use super::turns::ProposalClass;
use crate::node::context::peers::rpc_message::{ProposalResult, RpcMessage};

/// How long a proposal waits for its commit or response. Replacing a silent controller takes about three seconds.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a proposal waits for its turn before it is rejected, which lets its broker make other changes.
const TURN_WAIT: Duration = Duration::from_millis(100);

/// The commit timeout of a quorum with a single voter. It is practically unlimited, because no other broker can
/// commit a conflicting change while the voter waits for its disk.
const SOLE_VOTER_TIMEOUT: Duration = Duration::from_hours(24);

/// How often sending a response is retried while the connection is not open.
const RESEND_INTERVAL: Duration = Duration::from_millis(20);

/// The reason that a proposal did not complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) enum ProposalError {
    /// The proposal was based on stale metadata, and the log now ends at this index. The caller should catch up and
    /// compute its change again.
    Stale(u64),
    /// No active controller accepted the proposal. The caller should compute its change again and retry.
    NoLeader,
    /// The proposal is committed, but not every core has applied this index yet.
    NotYetApplied(u64),
    /// The proposal failed with an error that is returned to the requester.
    Failed(ControlError),
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Commits records that were computed from the metadata at log position `base`. On success, every core of this
    /// broker has applied them. A proposal without records only checks that `base` is the latest position.
    pub(super) async fn propose(
        self: &Rc<Self>,
        base: Position,
        records: Vec<MetadataRecord>,
        class: ProposalClass,
    ) -> Result<(), ProposalError> {
        let index = match self.leader() {
            None => return Err(ProposalError::NoLeader),
            Some(leader) if leader == self.context.node.id => {
                self.propose_locally(leader, base, &records, class).await?.index
            }
            Some(leader) => self.forward_proposal(leader, base, records).await?,
        };
        let is_applied = self.wait_for_metadata_index(index, self.change_deadline(COMMIT_TIMEOUT)).await;
        if is_applied { Ok(()) } else { Err(ProposalError::NotYetApplied(index)) }
    }

    /// Waits until every core has applied the metadata up to `index`. Returns `false` at the deadline, or if a core hangs.
    pub(super) async fn wait_for_metadata_index(&self, index: u64, deadline: Instant) -> bool {
        loop {
            let changed = self.changed.wait();
            if self.is_published(index) {
                return self.applied_index.get() >= index;
            }
            let now = self.context.monotonic();
            if now >= deadline {
                return false;
            }
            self.context.wait_at_most(deadline.since(now), changed).await;
        }
    }

    async fn propose_locally(
        self: &Rc<Self>,
        from: NodeId,
        base: Position,
        records: &[MetadataRecord],
        class: ProposalClass,
    ) -> Result<Position, ProposalError> {
        let is_connected = |node| node == self.context.node.id || self.peers.control_connection(node) > 0;
        self.turns.borrow_mut().retain(is_connected, self.context.monotonic());
        let may_proceed = || self.turns.borrow_mut().join(from, class, self.context.monotonic());
        self.wait_until(self.context.monotonic().after(TURN_WAIT), &may_proceed).await;

        let proposed = self
            .with_voter(|voter| {
                if !may_proceed() {
                    return Err(ProposalError::Stale(voter.last().index));
                }
                if voter.last() != base && !planted(Bug::AcceptStaleProposal) {
                    self.turns.borrow_mut().record_conflict(from);
                    return Err(ProposalError::Stale(voter.last().index));
                }

                self.turns.borrow_mut().leave(from, class, self.context.monotonic());
                if records.is_empty() {
                    return Ok(None);
                }
                let stamped = voter.log_end_image().map(|image| with_base(&image, records));
                let position =
                    voter.propose(stamped.as_deref().unwrap_or(records)).map_err(|error| match error {
                        AppendError::NotLeader => ProposalError::NoLeader,
                        error => ProposalError::Failed(error.into()),
                    })?;
                self.local_proposals.borrow_mut().insert(position, None);
                Ok(Some(position))
            })
            .await;
        let Some((proposed, settled)) = proposed else { return Err(ProposalError::NoLeader) };
        let Some(position) = proposed? else { return Ok(base) };
        // A failed local write does not mean that the proposal failed, because other voters may still commit the
        // entry.
        let is_sole_voter = self.voter_status().1.len() == 1;
        let outcome = match settled {
            Err(_) if is_sole_voter => None,
            _ => self.wait_for_proposal_outcome(position).await,
        };
        self.local_proposals.borrow_mut().remove(&position);
        self.log_voter_error(settled.clone());
        match (outcome, settled) {
            (_, Err(VoterError::Write(error))) if is_sole_voter => Err(ProposalError::Failed(error.into())),
            (Some(ProposalOutcome::Committed), _) => Ok(position),
            (Some(ProposalOutcome::Discarded), _) => Err(ProposalError::NoLeader),
            _ => Err(ProposalError::Failed(ControlError::InDoubt)),
        }
    }

    /// The deadline for a change that starts now. `limit` applies unless this broker is the sole voter.
    pub(super) fn change_deadline(&self, limit: Duration) -> Instant {
        let is_sole_voter = self.voter_status().1.len() == 1;
        self.context.monotonic().after(if is_sole_voter { SOLE_VOTER_TIMEOUT } else { limit })
    }

    /// Waits for the outcome of a local proposal. Returns `None` on timeout.
    async fn wait_for_proposal_outcome(&self, position: Position) -> Option<ProposalOutcome> {
        let deadline = self.change_deadline(COMMIT_TIMEOUT);
        loop {
            let changed = self.changed.wait();
            let outcome = self.local_proposals.borrow().get(&position).copied().flatten();
            let now = self.context.monotonic();
            if outcome.is_some() || now >= deadline {
                return outcome;
            }
            self.context.wait_at_most(deadline.since(now), changed).await;
        }
    }

    /// Sends a proposal to the active controller. Returns the index of the committed entry, or of the last entry if
    /// there are no records.
    async fn forward_proposal(
        self: &Rc<Self>,
        leader: NodeId,
        base: Position,
        records: Vec<MetadataRecord>,
    ) -> Result<u64, ProposalError> {
        let records = match self.context.catalog().image() {
            image if image.position() == base => with_base(image, &records),
            _ => records,
        };
        let propose = |request_id| RpcMessage::Propose { request_id, base, records };
        let request = self.peers.send_request(leader, propose).ok_or(ProposalError::NoLeader)?;
        // Stop waiting if the controller is disconnected and no longer the leader, because it will not respond.
        // Waiting would block other metadata changes, including the change that fences that controller.
        let is_lost = || self.leader() != Some(leader) && self.peers.control_connection(leader) == 0;
        self.wait_until(self.context.monotonic().after(COMMIT_TIMEOUT), || {
            request.has_response() || is_lost()
        })
        .await;
        let verdict = match request.into_response() {
            Some(RpcMessage::ProposeResponse { verdict, .. }) => Some(verdict),
            _ => None,
        };
        match verdict {
            Some(ProposalResult::Committed(index)) => Ok(index),
            Some(ProposalResult::Stale(index)) => Err(ProposalError::Stale(index)),
            Some(ProposalResult::NotLeader) => Err(ProposalError::NoLeader),
            Some(ProposalResult::Refused) => {
                Err(ProposalError::Failed(ControlError::ControllerWriteFailed(leader)))
            }
            Some(ProposalResult::InDoubt) | None => Err(ProposalError::Failed(ControlError::InDoubt)),
        }
    }

    /// Handles a proposal from a broker that considers this broker the active controller.
    pub(in crate::node) async fn handle_proposal(
        self: &Rc<Self>,
        from: NodeId,
        request_id: u64,
        base: Position,
        mut records: Vec<MetadataRecord>,
    ) {
        if let Some(&MetadataRecord::History(HistoryRecord::Base { fingerprint })) = records.first() {
            records.remove(0);
            let catalog = self.context.catalog();
            if self.is_confirmed()
                && catalog.image().position() == base
                && catalog.image().fingerprint() != fingerprint
            {
                return self.notify_diverged(from, base.index);
            }
        }
        // Refuse proposals from a broker that this controller cannot connect to. A broker that was fenced for being
        // unreachable must not register again, or evict its followers from the ISR.
        let is_reachable = self.peers.control_connection(from) > 0;
        let proposed = if is_reachable && self.is_confirmed() {
            let class = ProposalClass::of(self.context.catalog().image(), &records);
            self.propose_locally(from, base, &records, class).await
        } else {
            Err(ProposalError::NoLeader)
        };
        let verdict = match proposed {
            Ok(position) => ProposalResult::Committed(position.index),
            Err(ProposalError::Stale(newest)) => ProposalResult::Stale(newest),
            Err(ProposalError::NoLeader) => ProposalResult::NotLeader,
            Err(ProposalError::NotYetApplied(_) | ProposalError::Failed(ControlError::InDoubt)) => {
                ProposalResult::InDoubt
            }
            Err(ProposalError::Failed(error)) => {
                tracing::error!(broker = from.0, %error, "failed to commit a metadata change proposed by another broker");
                ProposalResult::Refused
            }
        };
        // Retry the response for a while, because the connection to a broker that has just started may not be open
        // yet.
        let (response, deadline) = (
            RpcMessage::ProposeResponse { request_id, verdict }.encode(),
            self.context.monotonic().after(COMMIT_TIMEOUT),
        );
        while self.peers.send(from, response.clone()).is_err() && self.context.monotonic() < deadline {
            self.context.runtime.sleep(RESEND_INTERVAL).await;
        }
    }
}
