//! How many partitions a core holds and leads, and how many of them lack a leader or in-sync replicas: for the pages of the broker.

use crate::base::NodeId;
use crate::metadata::Partition;

/// Partitions, as the metadata that this broker knows has them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionCounts {
    /// Held by this core.
    pub held: u64,
    /// Led by it.
    pub led: u64,
    /// Led by it, with fewer in-sync replicas than replicas.
    pub under_replicated: u64,
    /// Held by it, with a leader, and with fewer in-sync replicas than `min.insync.replicas`; all replicas, where there are fewer.
    pub below_min_in_sync: u64,
    /// Held by it, without a leader.
    pub leaderless: u64,
    /// Without a leader, on whichever brokers they lie.
    pub leaderless_anywhere: u64,
}

impl PartitionCounts {
    /// Counts one that this core of `node` holds.
    pub(super) fn add(&mut self, partition: &Partition, node: NodeId, in_sync_min: usize) {
        let (replicas, in_sync) = (partition.replication_factor(), partition.isr.len());
        self.held += 1;
        let Some(leader) = partition.leader else {
            self.leaderless += 1;
            return;
        };
        self.led += u64::from(leader == node);
        self.under_replicated += u64::from(leader == node && in_sync < replicas);
        self.below_min_in_sync += u64::from(in_sync < in_sync_min.min(replicas));
    }

    /// These, with the counts of some topics exchanged.
    pub(super) fn exchanged(self, old: PartitionCounts, new: PartitionCounts) -> PartitionCounts {
        let of = |count: fn(PartitionCounts) -> u64| count(self) + count(new) - count(old);
        PartitionCounts {
            held: of(|counts| counts.held),
            led: of(|counts| counts.led),
            under_replicated: of(|counts| counts.under_replicated),
            below_min_in_sync: of(|counts| counts.below_min_in_sync),
            leaderless: of(|counts| counts.leaderless),
            leaderless_anywhere: of(|counts| counts.leaderless_anywhere),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{CoreId, LeaderEpoch};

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
            elr: Vec::new(),
            last_known_elr: Vec::new(),
        }
    }

    #[test]
    fn a_partition_counts_where_it_is_led_and_what_it_lacks_wherever_it_is_held() {
        let mut counts = PartitionCounts::default();
        for (isr, leader) in [(&[1, 2, 3][..], Some(1)), (&[1, 2], Some(1)), (&[2], Some(2)), (&[3], None)] {
            counts.add(&partition(&[1, 2, 3], isr, leader), NodeId(1), 2);
        }
        let expected = PartitionCounts {
            held: 4,
            led: 2,
            under_replicated: 1,
            below_min_in_sync: 1,
            leaderless: 1,
            leaderless_anywhere: 0,
        };
        assert_eq!(counts, expected);
    }

    #[test]
    fn a_broker_alone_lacks_nothing_whatever_its_topics_ask_for() {
        let mut counts = PartitionCounts::default();
        counts.add(&partition(&[1], &[1], Some(1)), NodeId(1), 2);
        assert_eq!(counts, PartitionCounts { held: 1, led: 1, ..PartitionCounts::default() });
    }
}
