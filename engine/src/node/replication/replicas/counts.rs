//! Partition counts of one core for metrics and admin pages: hosted, led, under-replicated and offline.

use base::NodeId;
use metadata::Partition;

/// Partition counts of one core, according to this broker's metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionCounts {
    /// Partitions with a replica on this core.
    pub hosted: u64,
    /// Partitions that this core leads.
    pub led: u64,
    /// Partitions that this core leads and whose ISR is smaller than the replication factor.
    pub under_replicated: u64,
    /// Partitions on this core that have a leader and an ISR below `min.insync.replicas`, capped at the
    /// replication factor.
    pub under_min_isr: u64,
    /// Partitions on this core that have a leader and whose local replica is outside the ISR.
    pub out_of_sync: u64,
    /// The partitions counted in `out_of_sync` whose local replica is being added by a reassignment.
    pub adding: u64,
    /// Replicas in a log directory that this broker has not opened. Core 0 counts them.
    pub unopened: u64,
    /// Partitions on this core that have no leader.
    pub leaderless: u64,
    /// Partitions in the whole cluster that have no leader.
    pub leaderless_anywhere: u64,
}

impl PartitionCounts {
    /// Counts a partition that has a replica on this core. `node` is this broker's ID.
    pub(super) fn add(&mut self, partition: &Partition, node: NodeId, min_isr: usize) {
        let (replicas, in_sync) = (partition.replication_factor(), partition.isr.len());
        self.hosted += 1;
        let Some(leader) = partition.leader else {
            self.leaderless += 1;
            return;
        };
        self.led += u64::from(leader == node);
        self.under_replicated += u64::from(leader == node && in_sync < replicas);
        self.under_min_isr += u64::from(in_sync < min_isr.min(replicas));
        if !partition.isr.contains(&node) {
            self.out_of_sync += 1;
            self.adding +=
                u64::from(partition.reassignment.as_ref().is_some_and(|moving| !moving.from.contains(&node)));
        }
    }

    /// Returns the totals after the counts of some topics have changed from `old` to `new`.
    pub(super) fn with_change(self, old: PartitionCounts, new: PartitionCounts) -> PartitionCounts {
        let of = |count: fn(PartitionCounts) -> u64| count(self) + count(new) - count(old);
        PartitionCounts {
            hosted: of(|counts| counts.hosted),
            led: of(|counts| counts.led),
            under_replicated: of(|counts| counts.under_replicated),
            under_min_isr: of(|counts| counts.under_min_isr),
            out_of_sync: of(|counts| counts.out_of_sync),
            adding: of(|counts| counts.adding),
            unopened: of(|counts| counts.unopened),
            leaderless: of(|counts| counts.leaderless),
            leaderless_anywhere: of(|counts| counts.leaderless_anywhere),
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{CoreId, LeaderEpoch};

    use super::*;

    fn partition(replicas: &[i32], isr: &[i32], leader: Option<i32>) -> Partition {
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        Partition {
            replicas: nodes(replicas),
            isr: nodes(isr),
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            core: CoreId(0),
            reassignment: None,
            unclean_epoch: None,
            doubtful_epoch: None,
            log_start: Default::default(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            absent: Vec::new(),
            directories: Vec::new(),
            cores: Vec::new(),
        }
    }

    #[test]
    fn under_replicated_counts_on_the_leader_and_under_min_isr_on_every_replica() {
        let mut counts = PartitionCounts::default();
        for (isr, leader) in [(&[1, 2, 3][..], Some(1)), (&[1, 2], Some(1)), (&[2], Some(2)), (&[3], None)] {
            counts.add(&partition(&[1, 2, 3], isr, leader), NodeId(1), 2);
        }
        let expected = PartitionCounts {
            hosted: 4,
            led: 2,
            under_replicated: 1,
            under_min_isr: 1,
            out_of_sync: 1,
            leaderless: 1,
            ..PartitionCounts::default()
        };
        assert_eq!(counts, expected);
    }

    #[test]
    fn a_single_replica_is_never_under_min_isr() {
        let mut counts = PartitionCounts::default();
        counts.add(&partition(&[1], &[1], Some(1)), NodeId(1), 2);
        assert_eq!(counts, PartitionCounts { hosted: 1, led: 1, ..PartitionCounts::default() });
    }
}
