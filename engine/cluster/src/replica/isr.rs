//! Decides which ISR a leader proposes.

use std::time::Duration;

use base::{Bug, CoreId, Instant, NodeId, Offset, planted};
use smallvec::SmallVec;

use super::follower_state::{Follower, JOIN_TIMEOUT};
use super::leader_state::{BACKOFF_MAX, LeaderState};

/// A follower starts to join the ISR if it was caught up within this time. From then on, the high watermark waits for
/// that follower. This time exceeds any normal round trip to a follower, including the follower's flush.
const JOIN_LAG_MAX: Duration = Duration::from_millis(500);

/// How well a replica can store new records, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fitness {
    /// Nothing is known against it.
    Fit,
    /// Its disk is slow, it is far slower than other followers, or it is on probation after a hung shard.
    Slow,
    /// Its disk has space, but is on probation after being full.
    RecentlyFull,
    /// Its disk has no space for the partition.
    Full,
    /// One of its broker's shards is hung.
    Hung,
    /// It is outside the ISR, and the controller would not add it, because its broker is fenced or its directory is
    /// offline. A broker that has just stopped still looks caught up, and its join would hold back the high watermark.
    Offline,
}

impl LeaderState {
    /// Runs the periodic checks and returns a new ISR to propose, if one is needed. A follower that has not caught up
    /// for its `lag_max` is removed. An unfit follower is kept out of the ISR while that has enough fitter replicas.
    /// Report the outcome with [`LeaderState::finish_proposal`] or [`LeaderState::reject_proposal`].
    pub fn tick(
        &mut self,
        now: Instant,
        lag_max: impl Fn(NodeId) -> Duration,
        fitness: impl Fn(NodeId) -> Fitness,
    ) -> Option<Vec<NodeId>> {
        self.update_announcement();
        self.note_caught_up(now);
        self.proposal_backoff_until = self.proposal_backoff_until.filter(|until| now < *until);
        self.update_joins(now, &fitness);
        if self.is_proposing || self.proposal_backoff_until.is_some() || self.must_resign() {
            return None;
        }

        let members = self
            .followers
            .iter()
            .filter(|follower| self.belongs_in_isr(follower, now, lag_max(follower.node)));
        let mut proposed: SmallVec<[NodeId; 8]> = members.map(|follower| follower.node).collect();
        proposed.push(self.leader);

        let worst_needed = self.worst_needed(&proposed, &fitness);
        proposed.retain(|node| *node == self.leader || fitness(*node) <= worst_needed);

        let is_unchanged =
            proposed.len() == self.isr.len() && proposed.iter().all(|node| self.is_in_sync(*node));
        let has_stale_elr = self.has_elr && !self.is_under_min_isr();
        (!is_unchanged || self.is_in_doubt || has_stale_elr).then(|| self.begin_proposal(proposed.into_vec()))
    }

    /// The broker and core of each in-sync follower that has lagged for longer than `lag_max`, unless it refuses requests.
    pub fn overdue_followers(
        &self,
        now: Instant,
        lag_max: Duration,
    ) -> impl Iterator<Item = (NodeId, CoreId)> {
        let is_overdue =
            move |f: &&Follower| f.lag(now) > lag_max && self.is_in_sync(f.node) && f.backoff.is_zero();
        self.followers.iter().filter(is_overdue).map(|follower| (follower.node, follower.core))
    }

    /// The worst fitness that `isr` must accept in order to have enough replicas.
    fn worst_needed(&self, isr: &[NodeId], fitness: impl Fn(NodeId) -> Fitness) -> Fitness {
        // A joining follower does not count, because the controller may refuse to add it.
        let members = || isr.iter().filter(|node| **node == self.leader || self.is_in_sync(**node));
        let at_least = |level| members().filter(|node| fitness(**node) <= level).count();

        // A slow follower still stores every record, so it is worth keeping as the second replica.
        let has_second = at_least(Fitness::Fit) >= 2 || planted(Bug::DropSecondReplica);
        let best = if has_second { Fitness::Fit } else { Fitness::Slow };

        let mut levels = [best, Fitness::Slow, Fitness::RecentlyFull].into_iter();
        levels.find(|level| at_least(*level) >= self.min_isr).unwrap_or(Fitness::Hung)
    }

    /// Ends expired backoffs, and starts or abandons the joins of followers outside the ISR.
    fn update_joins(&mut self, now: Instant, fitness: impl Fn(NodeId) -> Fitness) {
        let may_have_joined = self.is_proposing || self.is_in_doubt;
        let is_refused = self.proposal_backoff_until.is_some();
        let worst_needed = self.worst_needed(&self.isr, &fitness);

        for follower in &mut self.followers {
            follower.backoff_until = follower.backoff_until.filter(|until| now < *until);
            let Some(acked) = follower.durable_end.filter(|_| !self.isr.contains(&follower.node)) else {
                continue;
            };

            // A follower that has reconnected or restarted must first pass a probe.
            let is_recent =
                follower.is_matched && follower.caught_up_at.is_some_and(|at| now.since(at) < JOIN_LAG_MAX);
            let is_barred = fitness(follower.node) > worst_needed;
            follower.joining_since = match follower.joining_since {
                Some(_) if is_barred && !may_have_joined => None,
                Some(since) if now.since(since) > JOIN_TIMEOUT && !may_have_joined => {
                    (acked >= self.high_watermark && follower.can_join(now)).then_some(since)
                }
                None if is_recent && !is_refused && !is_barred => Some(now),
                joining_since => joining_since,
            };
        }
    }

    fn belongs_in_isr(&self, follower: &Follower, now: Instant, lag_max: Duration) -> bool {
        if self.is_in_sync(follower.node) {
            return follower.lag(now) <= lag_max
                && follower.durable_end.is_none_or(|acked| acked >= self.high_watermark);
        }

        // To join the ISR, a follower must have passed a probe, because it may have lost records while disconnected. It
        // must also have applied all deletions, or it would serve deleted records if elected.
        let is_joining = follower.joining_since.is_some() && follower.can_join(now);
        let is_complete = follower.durable_end.unwrap_or(Offset::ZERO)
            >= self.high_watermark.max(self.epoch_start)
            && follower.log_start >= self.log_start;
        follower.is_matched && (is_joining && is_complete || planted(Bug::JoinIsrEarly))
    }

    fn begin_proposal(&mut self, mut proposed: Vec<NodeId>) -> Vec<NodeId> {
        assert!(proposed.contains(&self.leader), "the leader proposed an ISR without itself");
        for &node in proposed.iter().filter(|node| **node != self.leader && !self.is_in_sync(**node)) {
            let is_complete =
                |f: &Follower| f.node == node && f.durable_end.unwrap_or(Offset::ZERO) >= self.high_watermark;
            assert!(
                self.followers.iter().any(is_complete) && self.waits_for(node) || planted(Bug::JoinIsrEarly),
                "follower {} could join the ISR without all committed records",
                node.0
            );
        }

        self.is_proposing = true;
        if planted(Bug::ShrinkTooEarly) {
            self.isr.retain(|node| proposed.contains(node));
        }
        proposed.sort_unstable();
        proposed
    }

    /// Ends the in-flight ISR proposal. If its outcome is not certain, the next tick proposes again.
    pub fn finish_proposal(&mut self, is_certain: bool) {
        (self.is_proposing, self.is_in_doubt) = (false, !is_certain);
    }

    /// Ends an ISR proposal that the controller rejected because it does not consider the joining broker live. All
    /// followers stop joining the ISR, and the next proposal is delayed.
    pub fn reject_proposal(&mut self, now: Instant) {
        self.finish_proposal(true);
        self.proposal_backoff_until = Some(now.after(BACKOFF_MAX));
        self.followers.iter_mut().for_each(|follower| follower.joining_since = None);
    }
}
