//! The progress of one follower replica, as tracked by its leader.

use std::time::Duration;

use base::{CoreId, Instant, NodeId, Offset};
use uuid::Uuid;

use super::messages::ReplicateMode;

/// An ISR join that takes longer than this is abandoned, because the joining follower holds back the high watermark.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The leader's view of one follower replica.
///
/// The fields that every batch uses come first, so that they share cache lines.
#[derive(Clone, Debug)]
#[repr(C)]
pub(super) struct Follower {
    pub(super) node: NodeId,
    pub(super) attempt: u32,
    pub(super) core: CoreId,
    /// Whether a probe has confirmed that the follower's log matches the leader's. The follower's log will then end
    /// at `next` once the in-flight requests arrive.
    pub(super) is_matched: bool,
    /// Whether a probe, which asks where the follower's log ends, is in flight. No batches are sent until its
    /// response arrives.
    pub(super) is_probing: bool,
    /// The start offset of the next request.
    pub(super) next: Offset,
    pub(super) mode: ReplicateMode,
    /// The follower refused a request and is sent nothing until this time.
    pub(super) backoff_until: Option<Instant>,
    /// The log start offset and high watermark that were last announced to the follower.
    pub(super) announced: (Offset, Offset),
    /// The durable log end offset that the follower reported, or `None` before its first acknowledgement.
    pub(super) durable_end: Option<Offset>,
    /// When the follower started to join the ISR. While this is set, the high watermark waits for the follower.
    pub(super) joining_since: Option<Instant>,
    /// The follower has acknowledged deleting all records below this offset.
    pub(super) log_start: Offset,
    /// The length of the most recent backoff.
    pub(super) backoff: Duration,

    /// The registered incarnation of the follower's broker, which changes when that broker restarts.
    pub(super) incarnation: Option<Uuid>,
    /// The last time at which the follower had the leader's whole log.
    pub(super) caught_up_at: Option<Instant>,
    /// A sampled time, and the leader's log end offset at that time. Once the follower reaches that offset, it counts
    /// as having been caught up at the sampled time.
    pub(super) catch_up_target: (Instant, Offset),
    /// The value of `durable_end` at the previous check of its progress.
    noted_end: Offset,
}

impl Follower {
    /// Creates the state of a follower that has not been probed yet.
    pub(super) fn new(
        (node, core): (NodeId, CoreId),
        next: Offset,
        catch_up_target: (Instant, Offset),
    ) -> Follower {
        // Seed the attempt number from the clock, so that it differs from the number in any late response from a
        // removed replica or an earlier leader epoch.
        let attempt = (catch_up_target.0.0 / 1_000_000) as u32;
        Follower {
            node,
            core,
            incarnation: None,
            attempt,
            next,
            mode: ReplicateMode::Append,
            is_matched: false,
            is_probing: false,
            backoff_until: None,
            backoff: Duration::ZERO,
            durable_end: None,
            caught_up_at: None,
            catch_up_target,
            noted_end: Offset::ZERO,
            joining_since: None,
            announced: (Offset::ZERO, Offset::ZERO),
            log_start: Offset::ZERO,
        }
    }

    /// Makes the next request a probe, which asks the follower where its log ends. Responses to earlier requests are
    /// ignored from now on.
    pub(super) fn probe_again(&mut self) {
        self.attempt = self.attempt.wrapping_add(1);
        (self.is_matched, self.is_probing, self.mode) = (false, false, ReplicateMode::Append);
    }

    /// Asserts the invariants that hold between events.
    pub(super) fn check(&self) {
        if self.is_matched {
            assert!(!self.is_probing, "follower {} is probed although it matches", self.node.0);
            assert!(self.mode == ReplicateMode::Append, "matching follower {} would truncate", self.node.0);
            assert!(self.durable_end.is_some(), "follower {} matches without a response", self.node.0);
        }
    }

    /// Updates the caught-up time if the follower has reached `end` or the last sampled end. While the follower advances,
    /// `committed` replaces `end`.
    pub(super) fn note_progress(&mut self, end: Offset, committed: Option<Offset>, now: Instant) {
        // Skip a follower that has not responded since its connection closed, because it may be down.
        let Some(acked) = self.durable_end.filter(|_| self.is_matched) else { return };
        let has_advanced = std::mem::replace(&mut self.noted_end, acked) < acked;
        let end = committed.filter(|_| has_advanced).unwrap_or(end);

        if acked >= self.catch_up_target.1.min(end) {
            let since = if acked >= end { now } else { self.catch_up_target.0 };
            self.caught_up_at = self.caught_up_at.max(Some(since));
            self.catch_up_target = (now, end);
        }
    }

    /// For how long the follower has failed to reach its target. The caught-up time alone is up to twice as old.
    pub(super) fn lag(&self, now: Instant) -> Duration {
        self.caught_up_at.map_or(Duration::ZERO, |at| now.since(at.max(self.catch_up_target.0)))
    }

    /// Whether the follower was caught up recently enough to continue joining the ISR.
    pub(super) fn can_join(&self, now: Instant) -> bool {
        self.caught_up_at.is_some_and(|at| now.since(at) <= JOIN_TIMEOUT)
    }
}
