//! A leader hands its partitions over and keeps running, as in a preferred leader election.

use std::sync::atomic::AtomicBool;

use client::metadata::NO_LEADER_EPOCH;
use wire::{ErrorCode, fetch};

use super::{Brokers, Cluster, NODES, VICTIM};
use crate::{Phase, run};

#[derive(Default)]
pub(super) struct Handover {
    /// Whether broker [`VICTIM`] has become a follower of its partitions.
    is_done: bool,
    /// How often that follower has served one of them.
    follower_fetches: usize,
}

impl Handover {
    pub(super) fn leader_epoch(&self, partition: i32) -> i32 {
        i32::from(self.is_done && partition as usize % NODES == VICTIM)
    }
}

impl Brokers {
    /// As in Kafka, a follower serves a consumer unless the request has an outdated leader epoch.
    pub(super) fn check_fetch(&mut self, node: usize, requested: &fetch::Partition) -> ErrorCode {
        let epoch = self.handover.leader_epoch(requested.partition);
        if requested.current_leader_epoch != NO_LEADER_EPOCH && requested.current_leader_epoch < epoch {
            return ErrorCode::FencedLeaderEpoch;
        }

        if epoch > 0 && node == VICTIM {
            self.handover.follower_fetches += 1;
        } else if self.leaders(requested.partition).1 != Some(node) {
            return ErrorCode::NotLeaderOrFollower;
        }
        ErrorCode::None
    }
}

#[test]
fn consumers_leave_a_leader_that_has_become_a_follower() {
    let cluster = Cluster::start();
    let mut plan = cluster.plan();
    plan.partitions = 6;
    plan.idempotence = true;

    let outcome = run(&plan, &AtomicBool::new(false), &mut |progress| {
        cluster.brokers().handover.is_done |= progress.phase == Phase::Measure;
    });

    let outcome = outcome.expect("a run");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    assert!(outcome.findings.read > 0 && outcome.findings.clean(), "{:?}", outcome.findings);
    assert_eq!(outcome.failover.map(|failover| failover.partitions), Some(2));
    assert_eq!(cluster.brokers().handover.follower_fetches, 0);
}
