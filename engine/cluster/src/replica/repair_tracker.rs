//! Tracks the repairs and rebuilds of one core's replicas, and the checks that it runs for other brokers.

use std::collections::{BTreeMap, BTreeSet};

use base::{LeaderEpoch, NodeId, Offset, PartitionKey};

use super::verification::{LogCondition, VerifyLogResponse};

/// Repair in place has stalled after this many attempts without progress.
const ATTEMPTS_MAX: usize = 3;

/// Whole logs that a core reads for other brokers at the same time.
const VERIFICATIONS_MAX: usize = 4;

/// The state of a partition's repair since it last made progress.
#[derive(Default)]
struct PartitionRepair {
    attempts: usize,
    /// Attempts that found the segment in use.
    postponed: usize,
    /// Corrupt offsets, each with a peer that cannot read it either.
    missing_on: BTreeSet<(Offset, NodeId)>,
}

/// The stage of a replica rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RebuildStage {
    /// Replication cannot continue until the leader has verified its log.
    AwaitingLeader,
    /// The leader is intact. That permits one discard or truncation.
    LeaderIntact,
    Discarding,
}

/// The repair state of one core.
#[derive(Default)]
pub struct RepairTracker {
    corrupt: BTreeMap<PartitionKey, PartitionRepair>,
    /// Each rebuild, with the epoch of the leader that will supply the new log.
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

    /// Counts an attempt to repair in place, and returns how many came before it.
    pub fn count_attempt(&mut self, key: PartitionKey) -> usize {
        let repair = self.corrupt.entry(key).or_default();
        repair.attempts += 1;
        repair.attempts - 1
    }

    /// Resets the partition's attempts after a successful repair.
    pub fn record_progress(&mut self, key: PartitionKey) {
        self.corrupt.remove(&key);
    }

    /// Discounts an attempt that found the segment in use. Earlier failures still count, or frequent maintenance
    /// would prevent a rebuild forever.
    pub fn record_postponed(&mut self, key: PartitionKey) {
        if let Some(repair) = self.corrupt.get_mut(&key) {
            repair.postponed += 1;
        }
    }

    /// Whether too many repair attempts in a row have failed.
    pub fn has_stalled(&self, key: PartitionKey) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.attempts > ATTEMPTS_MAX + repair.postponed)
    }

    /// Records whether `peer` also lacks the corrupt range.
    pub fn record_response(&mut self, peer: NodeId, response: &VerifyLogResponse) {
        let Some(repair) = self.corrupt.get_mut(&response.request.key) else { return };
        let entry = (response.request.corrupt_offset, peer);
        if response.condition == LogCondition::LacksRange {
            repair.missing_on.insert(entry);
        } else {
            repair.missing_on.remove(&entry);
        }
    }

    /// Whether a peer has reported that it cannot read this offset.
    pub fn is_missing_on(&self, key: PartitionKey, offset: Offset, peer: NodeId) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.missing_on.contains(&(offset, peer)))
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

    /// Consumes the confirmation that the leader of `epoch` has an intact log. If there is none, returns false and
    /// starts waiting for one.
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

    /// Returns false if the log is already being discarded.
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

    /// Whether to refuse the leader of `epoch`, which would add this replica to the ISR for records that the replica is
    /// about to discard.
    pub fn refuses_replication(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        matches!(self.rebuilds.get(&key), Some((from, RebuildStage::Discarding)) if epoch >= *from)
    }

    /// Registers a log verification for `peer`. Returns false if the same verification, or too many others, are
    /// running. The peer then repeats its request.
    pub fn begin_verification(&mut self, key: PartitionKey, peer: NodeId) -> bool {
        self.verifying.len() < VERIFICATIONS_MAX && self.verifying.insert((key, peer))
    }

    /// Frees the place that [`Self::begin_verification`] took.
    pub fn end_verification(&mut self, key: PartitionKey, peer: NodeId) {
        self.verifying.remove(&(key, peer));
    }
}

#[cfg(test)]
mod tests {
    use base::TopicId;

    use super::*;

    #[test]
    fn a_busy_segment_neither_causes_nor_prevents_a_rebuild() {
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
