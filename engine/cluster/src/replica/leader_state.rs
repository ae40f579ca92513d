//! [`LeaderState`] tracks the followers of one partition that this broker leads. It does no I/O: from log growth,
//! follower responses and time it derives the next request for each follower, the high watermark and ISR proposals.

use std::hint::black_box;
use std::time::Duration;

use base::{Bug, CoreId, Instant, LeaderEpoch, NodeId, Offset, planted};
use smallvec::{SmallVec, smallvec};
use uuid::Uuid;

use super::follower_state::Follower;
use super::messages::{ReplicateMode, ReplicateResult};

/// The initial delay before the leader probes a follower that refused a request. The delay doubles up to
/// [`BACKOFF_MAX`]. It starts short because the usual cause is only that the follower has not received the latest
/// metadata yet.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
pub(super) const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Describes the next replication request for one follower of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicatePlan {
    /// The attempt number, which the follower echoes in its response.
    pub attempt: u32,
    /// How the follower must prepare its log.
    pub mode: ReplicateMode,
    /// The start offset of the request.
    pub from: Offset,
    /// Whether to send batches. A request without batches either probes where the follower's log ends, or only
    /// updates the high watermark and log start offset.
    pub has_batches: bool,
}

/// Committed records that a follower has and the leader lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MissingRecords {
    /// The follower that has the records.
    pub follower: NodeId,
    /// Where the two logs diverge.
    pub from: Offset,
    /// Whether the leader has already committed other records at the same offsets. If so, resigning would lose
    /// records too.
    pub is_overwritten: bool,
}

/// The batches that are acknowledged without waiting for the followers.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LeaderAcks {
    pub(super) end: Offset,
    /// How far the best in-sync follower had got at the previous tick.
    pub(super) replicated: Offset,
    /// The totals since that follower last had all of them.
    pub(super) records: u64,
    pub(super) bytes: u64,
}

/// The replication state of a partition that this broker leads.
#[derive(Clone, Debug)]
pub struct LeaderState {
    /// Whether the partition belongs to an internal topic.
    pub is_internal: bool,
    epoch: LeaderEpoch,
    pub(super) leader: NodeId,
    /// The log end offset when this leader epoch began.
    pub(super) epoch_start: Offset,
    /// After an unclean election, the high watermark may advance to this offset regardless of the ISR size.
    unclean_end: Offset,
    /// The ISR as committed in the cluster metadata.
    pub(super) isr: SmallVec<[NodeId; 4]>,
    pub(super) min_isr: usize,
    /// Whether the partition has an ELR or last known ELR. Those replicas can be elected although they are outside
    /// the ISR, so the high watermark must not advance.
    pub(super) has_elr: bool,
    missing: Option<MissingRecords>,
    /// Whether the leader is currently reporting to the controller that it lacks committed records (`missing`).
    is_reporting: bool,
    /// The leader's own log is durable below this offset.
    pub(super) durable_end: Offset,
    /// Records below this offset may be sent to followers, even if the leader is still flushing them.
    sendable_end: Offset,
    pub(super) leader_acks: LeaderAcks,
    pub(super) high_watermark: Offset,
    pub(super) followers: SmallVec<[Follower; 2]>,
    /// An ISR proposal is in flight.
    pub(super) is_proposing: bool,
    /// The outcome of the last ISR proposal is unknown, so joining followers may already be in the ISR.
    pub(super) is_in_doubt: bool,
    /// The offset below which every ISR member must delete its records.
    pub(super) log_start: Offset,
    /// The upper bound of `log_start`. See [`LeaderState::limit_log_start`].
    log_start_limit: Option<Offset>,
    /// The value of `durable_end` at the previous tick.
    pub(super) last_tick_end: Offset,
    /// The log start offset and high watermark to send to caught-up followers in a request without batches. Lagging
    /// followers receive both values with their batches.
    announcement: (Offset, Offset),
    /// Set after the controller rejects an ISR proposal. Until this time, no follower starts to join the ISR and no
    /// change is proposed.
    pub(super) proposal_backoff_until: Option<Instant>,
    /// Whether the partition is idle and needs no ticks: the last tick found no pending work, and no event has
    /// arrived since.
    is_quiesced: bool,
}

impl LeaderState {
    /// Starts a leader epoch. `followers` lists the other replicas with their cores, and `durable` is the durable end
    /// of the local log.
    #[must_use]
    pub fn new(
        (leader, epoch): (NodeId, LeaderEpoch),
        followers: impl Iterator<Item = (NodeId, CoreId)>,
        (durable, high_watermark): (Offset, Offset),
        epoch_start: Offset,
        now: Instant,
    ) -> LeaderState {
        assert!(high_watermark <= durable, "high watermark {high_watermark} is above durable end {durable}");
        assert!(durable <= epoch_start, "the epoch starts at {epoch_start}, below durable end {durable}");
        LeaderState {
            is_internal: false,
            epoch,
            leader,
            epoch_start,
            unclean_end: Offset::ZERO,
            isr: smallvec![leader],
            min_isr: 1,
            has_elr: false,
            missing: None,
            is_reporting: false,
            durable_end: durable,
            sendable_end: durable,
            leader_acks: LeaderAcks::default(),
            high_watermark,
            followers: followers.map(|peer| Follower::new(peer, epoch_start, (now, durable))).collect(),
            is_proposing: false,
            is_in_doubt: false,
            log_start: Offset::ZERO,
            log_start_limit: None,
            last_tick_end: Offset::ZERO,
            announcement: (Offset::ZERO, Offset::ZERO),
            proposal_backoff_until: None,
            is_quiesced: true,
        }
    }

    /// Records that this leader won an unclean election. The records of earlier epochs, which end at `elected_end`, are
    /// committed as soon as they are durable locally, even below `min.insync.replicas`, because no other replica's log
    /// is authoritative any more.
    pub fn mark_unclean_election(&mut self, elected_end: Offset) {
        self.unclean_end = elected_end;
    }

    /// Returns the leader epoch.
    #[must_use]
    #[inline]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Ends the partition's idle (quiesced) state, and must be called before each event. Returns true if the
    /// partition was quiesced. The caller must then resume its ticks, and the followers count as having been caught
    /// up until now.
    pub fn wake(&mut self, now: impl FnOnce() -> Instant) -> bool {
        let was_quiesced = std::mem::take(&mut self.is_quiesced);
        if was_quiesced {
            self.note_caught_up(now());
        }
        was_quiesced
    }

    /// Marks the partition as idle (quiesced) if every follower is in the ISR, is caught up and has been sent the
    /// latest offsets. If this returns true, the partition needs no ticks until [`LeaderState::wake`] is called.
    pub fn try_quiesce(&mut self) -> bool {
        let is_done = |f: &Follower| {
            let is_busy = f.is_probing || f.backoff_until.is_some() || f.joining_since.is_some();
            let is_caught_up = f.is_matched
                && f.next >= self.sendable_end
                && f.durable_end.is_some_and(|acked| acked >= self.durable_end);
            self.is_in_sync(f.node)
                && !is_busy
                && is_caught_up
                && f.announced == self.announcement
                && f.log_start >= self.log_start
        };
        let is_announced = self.last_tick_end == self.durable_end
            && self.announcement == (self.log_start, self.high_watermark);
        let is_settled = !self.is_proposing && !self.is_in_doubt && self.proposal_backoff_until.is_none();
        self.is_quiesced = is_settled
            && is_announced
            && self.durable_end == self.sendable_end
            && self.followers.iter().all(is_done);
        self.is_quiesced
    }

    /// Applies the ISR from the committed metadata. The high watermark does not advance while the ISR is smaller than
    /// `min_isr`, which is capped at the number of replicas.
    pub fn set_isr(&mut self, isr: &[NodeId], min_isr: usize, now: Instant) {
        self.isr = isr.into();
        self.min_isr = min_isr.min(self.followers.len() + 1);
        for follower in &mut self.followers {
            if isr.contains(&follower.node) {
                follower.joining_since = None;
                // Start the lag timer for an ISR member that has not responded yet.
                follower.caught_up_at.get_or_insert(now);
            }
        }
    }

    /// Sets whether the metadata lists an ELR or last known ELR.
    pub fn set_has_elr(&mut self, has_elr: bool) {
        self.has_elr = has_elr;
    }

    /// Records the incarnation of each follower's broker. A follower whose broker has restarted is probed again,
    /// because it may have lost records that it had acknowledged.
    pub fn set_incarnations(&mut self, incarnation: impl Fn(NodeId) -> Option<Uuid>) {
        for follower in &mut self.followers {
            let before = std::mem::replace(&mut follower.incarnation, incarnation(follower.node));
            if before.is_some() && before != follower.incarnation {
                follower.probe_again();
            }
        }
    }

    /// ISR members whose log has turned out to end below the high watermark.
    #[must_use]
    pub fn incomplete(&self) -> Vec<NodeId> {
        let is_short = |f: &&Follower| {
            self.is_in_sync(f.node) && f.durable_end.is_some_and(|acked| acked < self.high_watermark)
        };
        self.followers.iter().filter(is_short).map(|f| f.node).collect()
    }

    /// Returns the committed records that a follower has and this leader lacks, for the caller to report to the
    /// controller. Later calls return `None` until [`LeaderState::missing_records_handled`] is called.
    pub fn take_missing_records(&mut self) -> Option<MissingRecords> {
        self.missing.filter(|_| !std::mem::replace(&mut self.is_reporting, true))
    }

    /// Call this when the report from [`LeaderState::take_missing_records`] has finished and this broker is still the
    /// leader. A leader that must resign keeps trying, as long as the follower with the missing records remains a
    /// replica.
    pub fn missing_records_handled(&mut self) {
        let is_replica = |node| self.followers.iter().any(|f| f.node == node);
        self.missing = self.missing.filter(|missing| !missing.is_overwritten && is_replica(missing.follower));
        self.is_reporting = false;
    }

    /// Returns whether this leader must resign because a follower has committed records that the leader lacks. Such a
    /// leader neither commits records nor changes the ISR.
    pub(super) fn must_resign(&self) -> bool {
        self.missing.is_some_and(|missing| !missing.is_overwritten)
    }

    /// Loads the fields that every batch uses into the CPU cache.
    #[inline]
    pub fn prefetch(&self) {
        black_box((self.is_quiesced, self.high_watermark, self.isr.len(), self.log_start_limit.is_some()));
        for follower in &self.followers {
            black_box((follower.node, follower.announced.0, follower.log_start));
        }
    }

    /// Records that the local log is durable up to `end` and may be sent to followers up to `sendable_end`.
    #[inline]
    pub fn advance_log_end(&mut self, end: Offset, sendable_end: Offset) {
        assert!(end <= sendable_end, "durable records up to {end} must be sendable");
        (self.durable_end, self.sendable_end) =
            (self.durable_end.max(end), self.sendable_end.max(sendable_end));
    }

    /// Records the leader's log start offset.
    #[inline]
    pub fn set_log_start(&mut self, log_start: Offset) {
        self.log_start = self.log_start_limit.map_or(log_start, |limit| limit.min(log_start));
    }

    /// Sets the offset of a tiered partition's latest DeleteRecords, or `None` if the partition is not tiered.
    /// Followers need not confirm any higher log start offset, because consumers can still read those records. Local
    /// retention may raise that offset faster than a follower can respond, which would keep it out of the ISR.
    pub fn limit_log_start(&mut self, deleted_below: Option<Offset>) {
        self.log_start_limit = deleted_below;
    }

    /// Whether every follower that is in the ISR or joining it has deleted the records below `log_start`.
    #[must_use]
    pub fn has_deleted(&self, log_start: Offset) -> bool {
        let counts =
            |follower: &&Follower| follower.joining_since.is_some() || self.is_in_sync(follower.node);
        self.followers.iter().filter(counts).all(|f| f.log_start >= log_start)
    }

    /// Returns the offset below which every follower, in the ISR or not, has all records.
    #[must_use]
    pub fn replicated_end(&self) -> Offset {
        self.follower_ends().map(|(_, end)| end).min().unwrap_or(self.durable_end)
    }

    /// The durable log end offset that each follower has reported.
    pub fn follower_ends(&self) -> impl Iterator<Item = (NodeId, Offset)> {
        self.followers.iter().map(|f| (f.node, f.durable_end.unwrap_or(Offset::ZERO)))
    }

    /// The broker and core of each follower that has a request ready to be sent.
    pub fn ready_followers(&self) -> impl Iterator<Item = (NodeId, CoreId)> {
        self.followers
            .iter()
            .filter(|follower| self.plan_request(follower).is_some())
            .map(|f| (f.node, f.core))
    }

    /// Whether the high watermark waits for a follower, because it is in the ISR or joining it.
    #[must_use]
    #[inline]
    pub fn waits_for(&self, node: NodeId) -> bool {
        self.is_in_sync(node) || self.followers.iter().any(|f| f.node == node && f.joining_since.is_some())
    }

    /// Returns whether every follower that is in the ISR or joining it has accepted this leader since that follower
    /// last connected. Otherwise one of those followers may have been elected without this broker's knowledge.
    #[must_use]
    pub fn is_leadership_confirmed(&self) -> bool {
        self.followers.iter().all(|follower| follower.is_matched || !self.waits_for(follower.node))
    }

    /// The next request to send to a follower, if any.
    #[must_use]
    #[inline]
    pub fn next_request(&self, node: NodeId) -> Option<ReplicatePlan> {
        self.plan_request(self.followers.iter().find(|follower| follower.node == node)?)
    }

    /// Like [`Self::next_request`], but returns `None` if the follower has left that core. A request that is lost on
    /// the way to its old core would never be sent again.
    #[must_use]
    #[inline]
    pub fn next_request_to(&self, peer: (NodeId, CoreId)) -> Option<ReplicatePlan> {
        self.plan_request(self.followers.iter().find(|f| (f.node, f.core) == peer)?)
    }

    #[inline]
    fn plan_request(&self, follower: &Follower) -> Option<ReplicatePlan> {
        let Follower { attempt, mode, next, is_matched, is_probing, .. } = *follower;
        let is_caught_up = is_matched && next >= self.sendable_end;
        if is_probing
            || follower.backoff_until.is_some()
            || is_caught_up && follower.announced == self.announcement
        {
            return None;
        }
        let from = if is_matched || mode != ReplicateMode::Append { next } else { self.sendable_end };
        Some(ReplicatePlan { attempt, mode, from, has_batches: is_matched && !is_caught_up })
    }

    /// Records that the planned request was sent to a follower. `next` is the offset after its last batch.
    pub fn record_sent(&mut self, node: NodeId, plan: &ReplicatePlan, next: Offset) {
        let announcement = self.announcement;
        let Some(follower) = self.follower(node).filter(|follower| follower.attempt == plan.attempt) else {
            return;
        };
        (follower.next, follower.announced) = (next, announcement);
        follower.is_probing = !plan.has_batches && !follower.is_matched;
        follower.check();
    }

    /// Replaces the set of followers, given as broker and core. New followers start with a probe.
    pub fn set_followers(&mut self, replicas: impl Iterator<Item = (NodeId, CoreId)>, now: Instant) {
        let mut before = std::mem::take(&mut self.followers);
        for (node, core) in replicas {
            let known = before.iter().position(|follower| follower.node == node);
            let known = known.map(|at| before.swap_remove(at));
            self.followers.push(
                known.unwrap_or_else(|| {
                    Follower::new((node, core), self.durable_end, (now, self.durable_end))
                }),
            );
            // The broker may have restarted with a different number of cores.
            self.set_follower_core(node, core);
        }
    }

    /// Records which core hosts a follower, and probes the follower again if it has moved.
    fn set_follower_core(&mut self, node: NodeId, core: CoreId) {
        if let Some(follower) = self.follower(node).filter(|follower| follower.core != core) {
            follower.core = core;
            self.reprobe((node, core));
        }
    }

    /// Probes the follower on the given broker and core again, because requests in flight to that follower may have
    /// been lost.
    pub fn reprobe(&mut self, (node, core): (NodeId, CoreId)) {
        let Some(follower) = self.follower(node).filter(|follower| follower.core == core) else { return };
        if planted(Bug::ForgetLostCopies) {
            return;
        }
        follower.probe_again();
    }

    /// Treats a follower as if it had refused batches, without sending them. It still gets a probe now and then.
    pub fn withhold_batches(&mut self, node: NodeId, now: Instant) {
        if let Some(follower) = self.follower(node) {
            follower.probe_again();
            (follower.backoff, follower.backoff_until) = (BACKOFF_MAX, Some(now.after(BACKOFF_MAX)));
        }
    }

    /// Handles a follower's response. `common` maps the follower's last epoch and log end offset to the highest offset
    /// up to which the two logs may match. `log_start` is the leader's log start offset.
    pub fn handle_response(
        &mut self,
        node: NodeId,
        (attempt, result): (u32, ReplicateResult),
        common: impl FnOnce(LeaderEpoch, Offset) -> Option<Offset>,
        log_start: Offset,
        now: Instant,
    ) {
        let is_current =
            |follower: &&mut Follower| follower.attempt == attempt || planted(Bug::AcceptStaleResponse);
        let Some(follower) = self.follower(node).filter(is_current) else { return };
        match result {
            ReplicateResult::Appended(end) => {
                if std::mem::take(&mut follower.is_probing) {
                    (follower.is_matched, follower.mode, follower.durable_end) =
                        (true, ReplicateMode::Append, Some(end));
                }
                follower.backoff = Duration::ZERO;
                // Keep the highest offset, because responses with the same attempt number may arrive out of order.
                follower.durable_end = follower.durable_end.max(Some(end));
                follower.log_start = follower.log_start.max(follower.announced.0);
            }
            ReplicateResult::Diverged(last, end) => {
                let was_pipelined = follower.is_matched;
                follower.probe_again();
                // The next probe lets the follower truncate, and checks whether the logs match at that offset.
                let (next, mode) = match common(last, end) {
                    Some(to) if to >= log_start => (to, ReplicateMode::Truncate),
                    _ => (log_start, ReplicateMode::Reset),
                };
                // Truncate only if this response is to a probe. Otherwise, batches in flight may have extended the
                // follower's log since the response, and truncating them would look like the loss of committed
                // records.
                if !was_pipelined {
                    (follower.next, follower.mode) = (next, mode);
                }
                // Lower the follower's durable end offset, because its disk may have lost records that it had
                // acknowledged.
                follower.durable_end = follower.durable_end.map(|acked| acked.min(next));
            }
            ReplicateResult::Refused | ReplicateResult::Ahead(_) => {
                follower.probe_again();
                follower.backoff = (follower.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
                follower.backoff_until = Some(now.after(follower.backoff));
            }
        }
        follower.check();
        if let ReplicateResult::Ahead(from) = result
            && !self.must_resign()
        {
            self.missing =
                Some(MissingRecords { follower: node, from, is_overwritten: self.high_watermark > from });
        }
    }

    #[inline]
    fn follower(&mut self, node: NodeId) -> Option<&mut Follower> {
        self.followers.iter_mut().find(|follower| follower.node == node)
    }

    /// Whether a replica is in the committed ISR.
    #[must_use]
    #[inline]
    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.isr.contains(&node)
    }

    /// Whether the ISR is smaller than `min.insync.replicas`, which stops the high watermark.
    #[must_use]
    #[inline]
    pub fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.min_isr
    }

    /// Advances the high watermark, and returns the new value if it changed. The high watermark never passes the
    /// leader's own durable end offset, although followers may flush before the leader does.
    pub fn advance_high_watermark(&mut self) -> Option<Offset> {
        let is_held = self.is_under_min_isr() || self.has_elr || self.must_resign();
        let limit = if is_held { self.unclean_end } else { Offset(i64::MAX) };
        let joins = |follower: &Follower| follower.joining_since.is_some() && !planted(Bug::CountJoinedLate);
        let counts = |follower: &&Follower| joins(follower) || self.is_in_sync(follower.node);
        let follower_ends =
            self.followers.iter().filter(counts).map(|f| f.durable_end.unwrap_or(Offset::ZERO));
        let lowest =
            follower_ends.min().map_or(self.durable_end, |lowest| lowest.min(self.durable_end)).min(limit);
        if lowest <= self.high_watermark {
            return None;
        }
        assert!(lowest <= self.durable_end, "committed {lowest} before the leader flushed it");
        assert!(
            !is_held || lowest <= self.epoch_start,
            "committed new records while the high watermark is held"
        );
        debug_assert!(
            self.followers
                .iter()
                .all(|f| !self.is_in_sync(f.node) || f.durable_end.unwrap_or(Offset::ZERO) >= lowest),
            "committed {lowest} before the whole ISR flushed it"
        );
        self.high_watermark = lowest;
        Some(lowest)
    }

    /// Offers a new high watermark to `send` for each follower that needs nothing else, and saves the follower a request
    /// if `send` returns true. The follower has acknowledged a record of this epoch, from which it can tell that its log
    /// matches.
    pub fn announce_high_watermark(&mut self, mut send: impl FnMut((NodeId, CoreId), Offset) -> bool) {
        let (log_start, high_watermark) = self.announcement;
        if high_watermark <= self.epoch_start {
            return;
        }

        for follower in &mut self.followers {
            let is_due = follower.announced.0 == log_start && follower.announced.1 != high_watermark;
            let is_caught_up = follower.is_matched
                && follower.next >= self.sendable_end
                && follower.durable_end >= Some(high_watermark);
            if is_due && is_caught_up && send((follower.node, follower.core), high_watermark) {
                follower.announced = self.announcement;
            }
        }
    }

    /// Returns the in-sync followers that can adopt the current high watermark from a list.
    pub fn followers_at_high_watermark(&self) -> impl Iterator<Item = (NodeId, CoreId)> {
        let can_adopt =
            |f: &&Follower| self.high_watermark > self.epoch_start && f.is_matched && self.is_in_sync(f.node);
        self.followers.iter().filter(can_adopt).map(|follower| (follower.node, follower.core))
    }

    /// A follower outside the ISR only has to keep up with a moving high watermark. Under overload, no follower is
    /// closer to the log end than that.
    pub(super) fn note_caught_up(&mut self, now: Instant) {
        let is_committing =
            !self.is_under_min_isr() && !self.has_elr && self.high_watermark >= self.epoch_start;
        for follower in &mut self.followers {
            let is_outside = follower.joining_since.is_none() && !self.isr.contains(&follower.node);
            let committed = (is_outside && is_committing).then_some(self.high_watermark);
            follower.note_progress(self.durable_end, committed, now);
        }
    }

    /// Updates the offsets that are sent to caught-up followers. The log start offset is always updated, and the high
    /// watermark only if the log has not grown since the last tick.
    pub(super) fn update_announcement(&mut self) {
        let is_idle = std::mem::replace(&mut self.last_tick_end, self.durable_end) == self.durable_end;
        let announcement = (self.log_start, if is_idle { self.high_watermark } else { self.announcement.1 });
        let before = std::mem::replace(&mut self.announcement, announcement);
        for follower in
            self.followers.iter_mut().filter(|follower| before.0 != announcement.0 && !follower.is_probing)
        {
            // Start a new attempt, so that responses to earlier requests do not count as acknowledging the new log
            // start offset.
            follower.attempt = follower.attempt.wrapping_add(1);
        }
    }
}
