//! The progress of one follower replica, as tracked by its leader.

use std::time::Duration;

use uuid::Uuid;

use super::copies::Manner;
use crate::base::{CoreId, Instant, NodeId, Offset};

/// An ISR join that takes longer than this is abandoned, because the joining follower holds back the high watermark.
pub(super) const JOINED_WITHIN: Duration = Duration::from_secs(1);

/// The leader's view of one follower replica.
#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub(super) node: NodeId,
    pub(super) core: CoreId,
    /// The registered incarnation of its broker.
    pub(super) incarnation: Option<Uuid>,
    pub(super) turn: u32,
    /// The start offset of the next request.
    pub(super) next: Offset,
    pub(super) manner: Manner,
    /// A probe has confirmed that the follower's log matches, so it will end at `next` once in-flight requests arrive.
    pub(super) is_known: bool,
    /// A probe is in flight. No batches are sent until its response arrives.
    pub(super) asked: bool,
    /// The follower refused a request and is sent nothing until this time.
    pub(super) rests: Option<Instant>,
    /// The length of the most recent backoff.
    pub(super) rest: Duration,
    /// The durable log end offset that the follower reported, or `None` before its first acknowledgement.
    pub(super) has: Option<Offset>,
    /// The last time at which the follower had the leader's whole log.
    pub(super) caught_up: Option<Instant>,
    /// A time and the leader's log end at that time. On reaching the offset, the follower counts as
    /// caught up as of then.
    pub(super) mark: (Instant, Offset),
    /// When the follower started to join the ISR. While this is set, the high watermark waits for the follower.
    pub(super) held: Option<Instant>,
    /// The log start offset and high watermark that were last announced to the follower.
    pub(super) heard: (Offset, Offset),
    /// The follower has acknowledged deleting all records below this offset.
    pub(super) starts: Offset,
}

impl Follower {
    /// Creates the state of a follower that has not been probed yet.
    pub(super) fn new(
        (node, core): (NodeId, CoreId),
        next: Offset,
        catch_up_target: (Instant, Offset),
    ) -> Follower {
        // Seeded from the clock, so that late responses from a removed replica or to an earlier leader
        // epoch do not match.
        let attempt = (catch_up_target.0.0 / 1_000_000) as u32;
        Follower {
            node,
            core,
            incarnation: None,
            turn: attempt,
            next,
            manner: Manner::Follow,
            is_known: false,
            asked: false,
            rests: None,
            rest: Duration::ZERO,
            has: None,
            caught_up: None,
            mark: catch_up_target,
            held: None,
            heard: (Offset::ZERO, Offset::ZERO),
            starts: Offset::ZERO,
        }
    }

    /// Ignores the responses in flight, and asks the follower where its log ends.
    pub(super) fn probe_again(&mut self) {
        self.turn = self.turn.wrapping_add(1);
        (self.is_known, self.asked, self.manner) = (false, false, Manner::Follow);
    }

    /// Whether the follower was caught up recently enough to continue joining the ISR.
    pub(super) fn joins(&self, now: Instant) -> bool {
        self.caught_up.is_some_and(|at| now.since(at) <= JOINED_WITHIN)
    }
}
