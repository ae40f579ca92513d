//! Tracks the repairs and rebuilds of one core's replicas, and the log verifications that the core runs for other
//! brokers.

use std::collections::{BTreeMap, BTreeSet};

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};

use super::verification::{LogCondition, VerifyLogResponse};

/// An in-place repair counts as stalled after this many attempts without progress.
const ATTEMPTS_MAX: usize = 3;

/// The maximum number of logs that one core verifies for other brokers at the same time.
const VERIFICATIONS_MAX: usize = 4;

/// The state of a partition's repair since it last made progress.
#[derive(Default)]
struct PartitionRepair {
    attempts: usize,
    /// The number of repair attempts that were postponed because the segment was in use.
    postponed: usize,
    /// Pairs of a corrupt offset and a peer that cannot read that offset either.
    missing_on: BTreeSet<(Offset, NodeId)>,
    /// Pairs of a corrupt offset and a peer whose batches do not fit, because it has compacted them differently.
    mismatched_on: BTreeSet<(Offset, NodeId)>,
    /// The followers that cannot catch up because of the corruption.
    blocked: BTreeSet<NodeId>,
    /// The peers that cannot become the source of a rebuild, because they need one themselves.
    beyond_repair: BTreeSet<NodeId>,
}

/// The stage of a replica rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RebuildStage {
    /// Replication cannot continue until the leader has verified its log.
    AwaitingLeader,
    /// The leader has verified that its log is intact. The follower may now discard or truncate its own log once.
    LeaderIntact,
    Discarding,
}

/// The repair state of one core.
#[derive(Default)]
pub struct RepairTracker {
    corrupt: BTreeMap<PartitionKey, PartitionRepair>,
    /// The rebuild stage of each partition, with the epoch of the leader that will supply the new log.
    rebuilds: BTreeMap<PartitionKey, (LeaderEpoch, RebuildStage)>,
    verifying: BTreeSet<(PartitionKey, NodeId)>,
}

impl RepairTracker {
    /// Asserts the invariants.
    pub fn check(&self) {
        assert!(self.verifying.len() <= VERIFICATIONS_MAX, "too many logs are being verified at once");
        assert!(self.corrupt.values().all(|repair| repair.attempts > 0), "a tracked repair has no attempt");
    }

    /// Forgets the partitions that are no longer corrupt.
    pub fn retain(&mut self, is_corrupt: impl Fn(&PartitionKey) -> bool) {
        self.corrupt.retain(|key, _| is_corrupt(key));
    }

    /// Counts an attempt to repair the partition in place, and returns the number of earlier attempts.
    pub fn count_attempt(&mut self, key: PartitionKey) -> usize {
        let repair = self.corrupt.entry(key).or_default();
        repair.attempts += 1;
        repair.attempts - 1
    }

    /// Resets the partition's attempts after a successful repair.
    pub fn record_progress(&mut self, key: PartitionKey) {
        self.corrupt.remove(&key);
    }

    /// Records that a repair attempt found the segment in use, so that the attempt does not count as a failure.
    /// Earlier failures are not reset, because frequent maintenance would then prevent a rebuild forever.
    pub fn record_postponed(&mut self, key: PartitionKey) {
        if let Some(repair) = self.corrupt.get_mut(&key) {
            repair.postponed += 1;
        }
    }

    /// Whether too many repair attempts in a row have failed.
    pub fn has_stalled(&self, key: PartitionKey) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.attempts > ATTEMPTS_MAX + repair.postponed)
    }

    /// Records from a verification response whether `peer` is also unable to read the corrupt range.
    pub fn record_response(&mut self, peer: NodeId, response: &VerifyLogResponse) {
        let Some(repair) = self.corrupt.get_mut(&response.request.key) else { return };
        let entry = (response.request.corrupt_offset, peer);
        if response.condition == LogCondition::LacksRange {
            repair.missing_on.insert(entry);
        } else {
            repair.missing_on.remove(&entry);
        }
        if matches!(response.condition, LogCondition::HasBatch { is_beyond_repair: true, .. }) {
            repair.beyond_repair.insert(peer);
        } else if response.condition != LogCondition::LacksRange {
            repair.beyond_repair.remove(&peer);
        }
    }

    /// Whether a peer has reported that it cannot read this offset.
    pub fn is_missing_on(&self, key: PartitionKey, offset: Offset, peer: NodeId) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.missing_on.contains(&(offset, peer)))
    }

    /// Records that a peer's batches cannot replace the corrupt range that starts at `offset`.
    pub fn record_mismatch(&mut self, key: PartitionKey, offset: Offset, peer: NodeId) {
        if let Some(repair) = self.corrupt.get_mut(&key) {
            repair.mismatched_on.insert((offset, peer));
        }
    }

    /// Records that a follower waits for this leader's corrupt range.
    pub fn record_blocked(&mut self, key: PartitionKey, follower: NodeId) {
        if let Some(repair) = self.corrupt.get_mut(&key) {
            repair.blocked.insert(follower);
        }
    }

    /// Whether a peer's batches may still replace the range that starts at `offset`.
    pub fn may_repair_in_place(&self, key: PartitionKey, offset: Offset, peer: NodeId) -> bool {
        !self.is_missing_on(key, offset, peer)
            && self.corrupt.get(&key).is_none_or(|repair| !repair.mismatched_on.contains(&(offset, peer)))
    }

    /// Whether a peer may still repair the range that starts at `offset`, either in place or, once it has caught up,
    /// as the source of a rebuild.
    pub fn may_repair(&self, key: PartitionKey, offset: Offset, peer: NodeId) -> bool {
        let may_be_source = !self.is_missing_on(key, offset, peer)
            && self.corrupt.get(&key).is_none_or(|repair| !repair.beyond_repair.contains(&peer));
        may_be_source || self.may_repair_in_place(key, offset, peer)
    }

    /// Whether a follower has a copy of the range that starts at `offset`, but can neither repair this leader in place
    /// nor catch up.
    pub fn is_blocked_with_copy(&self, key: PartitionKey, offset: Offset, follower: NodeId) -> bool {
        !self.is_missing_on(key, offset, follower)
            && !self.may_repair_in_place(key, offset, follower)
            && self.corrupt.get(&key).is_some_and(|repair| repair.blocked.contains(&follower))
    }

    /// Forgets the rebuilds that wait for a leader which has been replaced.
    pub fn expire_rebuilds(&mut self, leader_epoch: impl Fn(PartitionKey) -> Option<LeaderEpoch>) {
        self.rebuilds.retain(|key, (epoch, stage)| {
            *stage == RebuildStage::Discarding || leader_epoch(*key) == Some(*epoch)
        });
    }

    /// Whether a rebuild waits for the leader of `epoch` to verify its log.
    pub fn awaits_leader(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.rebuilds.get(&key) == Some(&(epoch, RebuildStage::AwaitingLeader))
    }

    /// Records that the leader of `epoch` has an intact log, if a rebuild waits for that.
    pub fn record_leader_intact(&mut self, key: PartitionKey, epoch: LeaderEpoch) {
        if self.awaits_leader(key, epoch) {
            self.rebuilds.insert(key, (epoch, RebuildStage::LeaderIntact));
        }
    }

    /// Returns whether the leader of `epoch` has confirmed that its log is intact, and uses up that confirmation. If
    /// there is no confirmation, the rebuild starts waiting for one.
    pub fn take_verification(&mut self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let is_intact = self.rebuilds.get(&key) == Some(&(epoch, RebuildStage::LeaderIntact));
        if is_intact {
            self.rebuilds.remove(&key);
        } else if !self.is_discarding(key) {
            self.rebuilds.insert(key, (epoch, RebuildStage::AwaitingLeader));
        }
        is_intact
    }

    fn is_discarding(&self, key: PartitionKey) -> bool {
        matches!(self.rebuilds.get(&key), Some((_, RebuildStage::Discarding)))
    }

    /// Records that the partition's log is being discarded for a rebuild. Returns false if it was already being
    /// discarded.
    pub fn begin_discard(&mut self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let begins = !self.is_discarding(key);
        if begins {
            self.rebuilds.insert(key, (epoch, RebuildStage::Discarding));
        }
        begins
    }

    /// Forgets the partition's rebuild and repair attempts once its log is discarded.
    pub fn end_discard(&mut self, key: PartitionKey) {
        self.rebuilds.remove(&key);
        self.corrupt.remove(&key);
    }

    /// Returns whether to refuse replication from the leader of `epoch` because this replica is discarding its log.
    /// Otherwise the leader could add the replica to the ISR based on records that are about to be deleted.
    pub fn refuses_replication(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        matches!(self.rebuilds.get(&key), Some((from, RebuildStage::Discarding)) if epoch >= *from)
    }

    /// Registers a log verification for `peer`. Returns false if the same verification is already running, or if too
    /// many others are running. The peer then repeats its request.
    pub fn begin_verification(&mut self, key: PartitionKey, peer: NodeId) -> bool {
        self.verifying.len() < VERIFICATIONS_MAX && self.verifying.insert((key, peer))
    }

    /// Unregisters a log verification that [`Self::begin_verification`] registered.
    pub fn end_verification(&mut self, key: PartitionKey, peer: NodeId) {
        self.verifying.remove(&(key, peer));
    }
}

#[cfg(test)]
mod tests {
    use base::TopicId;

    use super::*;

    #[test]
    fn repair_attempts_on_a_busy_segment_neither_cause_nor_prevent_a_rebuild() {
        let key = PartitionKey { topic: TopicId(uuid::Uuid::from_u128(1)), index: 0 };
        let mut tracker = RepairTracker::default();
        for _failure in 0..=ATTEMPTS_MAX {
            for _ in 0..10 {
                tracker.count_attempt(key);
                tracker.record_postponed(key);
                assert!(!tracker.has_stalled(key));
            }
            tracker.count_attempt(key);
        }
        assert!(tracker.has_stalled(key));
    }
}
