//! Tracks the repair of one core's corrupt replicas, and the checks that it runs for other brokers.

use std::collections::{BTreeMap, BTreeSet};

use super::verification::{LogCondition, VerifyLogResponse};
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionKey};

/// Repair in place has stalled after this many attempts without progress.
const ATTEMPTS_MAX: usize = 3;

/// Whole logs that a core reads for other brokers at the same time.
const VERIFICATIONS_MAX: usize = 4;

/// What has happened since the repair of a partition last made progress.
#[derive(Default)]
struct PartitionRepair {
    attempts: usize,
    /// Corrupt offsets, each with a peer that cannot read it either.
    missing_on: BTreeSet<(Offset, NodeId)>,
}

/// The repair state of one core.
#[derive(Default)]
pub(crate) struct RepairTracker {
    corrupt: BTreeMap<PartitionKey, PartitionRepair>,
    /// Replicas that are about to discard their log, with the leader epoch in which their source was verified.
    discarding: BTreeMap<PartitionKey, LeaderEpoch>,
    verifying: BTreeSet<(PartitionKey, NodeId)>,
}

impl RepairTracker {
    /// Forgets the partitions that are no longer corrupt.
    pub(crate) fn retain(&mut self, is_corrupt: impl Fn(&PartitionKey) -> bool) {
        self.corrupt.retain(|key, _| is_corrupt(key));
    }

    /// Counts an attempt to repair in place, and returns how many came before it.
    pub(crate) fn count_attempt(&mut self, key: PartitionKey) -> usize {
        let repair = self.corrupt.entry(key).or_default();
        repair.attempts += 1;
        repair.attempts - 1
    }

    pub(crate) fn record_progress(&mut self, key: PartitionKey) {
        self.corrupt.remove(&key);
    }

    pub(crate) fn has_stalled(&self, key: PartitionKey) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.attempts > ATTEMPTS_MAX)
    }

    pub(crate) fn record_response(&mut self, peer: NodeId, response: &VerifyLogResponse) {
        let Some(repair) = self.corrupt.get_mut(&response.request.key) else { return };
        let entry = (response.request.corrupt_offset, peer);
        if response.condition == LogCondition::LacksRange {
            repair.missing_on.insert(entry);
        } else {
            repair.missing_on.remove(&entry);
        }
    }

    /// Whether a peer has reported that it cannot read this offset.
    pub(crate) fn is_missing_on(&self, key: PartitionKey, offset: Offset, peer: NodeId) -> bool {
        self.corrupt.get(&key).is_some_and(|repair| repair.missing_on.contains(&(offset, peer)))
    }

    /// Returns false if the log is already being discarded, or repair in place has resumed.
    pub(crate) fn begin_discard(&mut self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let begins = self.has_stalled(key) && !self.discarding.contains_key(&key);
        if begins {
            self.discarding.insert(key, epoch);
        }
        begins
    }

    pub(crate) fn end_discard(&mut self, key: PartitionKey) {
        self.discarding.remove(&key);
        self.corrupt.remove(&key);
    }

    /// Whether to refuse the leader of `epoch`, which would add this replica to the ISR for records that it is about to discard.
    pub(crate) fn refuses_replication(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.discarding.get(&key).is_some_and(|verified_in| epoch > *verified_in)
    }

    /// Returns false if the same check is running, or too many others. The peer repeats its request.
    pub(crate) fn begin_verification(&mut self, key: PartitionKey, peer: NodeId) -> bool {
        self.verifying.len() < VERIFICATIONS_MAX && self.verifying.insert((key, peer))
    }

    pub(crate) fn end_verification(&mut self, key: PartitionKey, peer: NodeId) {
        self.verifying.remove(&(key, peer));
    }
}
