//! Tracks the records that a leader acknowledges alone, with `acks=1`, until its followers have them.

use std::ops::Range;

use base::{Bug, NodeId, Offset, planted};

use super::leader_state::LeaderState;

/// One partition's backlog at one tick. The bytes are estimated from offsets.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct BacklogSample {
    /// What the best in-sync follower lacks.
    pub(super) bytes: u64,
    /// What that follower has stored since the previous sample.
    pub(super) replicated_bytes: u64,
    /// Whether it lacks records from before the previous tick. Later ones are normally in flight.
    pub(super) is_overdue: bool,
}

impl LeaderState {
    /// Records a batch that is acknowledged as soon as it is durable on the leader.
    #[inline]
    pub fn record_leader_ack(&mut self, offsets: Range<Offset>, bytes: usize) {
        let acks = &mut self.leader_acks;
        if acks.records == 0 {
            acks.replicated = offsets.start;
        }

        acks.end = acks.end.max(offsets.end);
        acks.records += offsets.end.0.abs_diff(offsets.start.0);
        acks.bytes += bytes as u64;
    }

    /// Takes over the backlog of this broker's previous leader epoch, such as the one that a follower's move has ended.
    pub fn inherit_leader_acks(&mut self, previous: &LeaderState) {
        self.leader_acks = previous.leader_acks;
    }

    /// Whether an in-sync follower lacks records that were acknowledged before the previous tick. Call this before
    /// [`LeaderState::tick`].
    #[must_use]
    pub fn has_unreplicated_acks(&self) -> bool {
        let acknowledged = self.leader_acks.end.min(self.last_tick_end);
        acknowledged > self.high_watermark
            && self.follower_ends().any(|(node, end)| end < acknowledged && self.is_in_sync(node))
    }

    /// The followers whose election could lose acknowledged records. Any record of an earlier epoch counts, because its
    /// leader may have waited for this replica only.
    pub fn lacking_followers(&self) -> impl Iterator<Item = NodeId> {
        let inherited = if planted(Bug::ForgetInheritedAcks) { Offset::ZERO } else { self.epoch_start };
        let acknowledged = self.leader_acks.end.max(inherited);

        // Every replica that can be elected has the committed records, even if it has not responded yet.
        // The leader's own flush counts too. A request that still waited for it would fail, and its retry be a duplicate.
        let lacks = move |end: Offset| end.min(self.durable_end).max(self.high_watermark) < acknowledged;
        self.follower_ends().filter(move |(_, end)| lacks(*end)).map(|(node, _)| node)
    }

    /// Returns `None` without a backlog since the previous sample, or without a connected successor to wait for.
    pub(super) fn sample_backlog(&mut self) -> Option<BacklogSample> {
        let record_bytes = self.leader_acks.bytes.checked_div(self.leader_acks.records)?;
        let successors = self.followers.iter().filter(|f| f.is_matched && self.is_in_sync(f.node));
        let best_end = successors.filter_map(|follower| follower.durable_end).max()?;

        let acks = &mut self.leader_acks;
        let replicated = best_end.min(acks.end);
        let bytes_between =
            |from: Offset, to: Offset| to.0.abs_diff(from.min(to).0).saturating_mul(record_bytes);
        let sample = BacklogSample {
            bytes: bytes_between(replicated, acks.end),
            replicated_bytes: bytes_between(acks.replicated, replicated),
            is_overdue: replicated < acks.end.min(self.last_tick_end),
        };

        acks.replicated = acks.replicated.max(replicated);
        if replicated == acks.end {
            acks.records = 0;
            acks.bytes = 0;
        }
        Some(sample)
    }
}
