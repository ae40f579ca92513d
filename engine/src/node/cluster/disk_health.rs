//! Reports a failed, slow or full disk to the other brokers. They cannot detect it themselves, because the process and
//! its connections stay up. A broker also gives up leadership of individual partitions that it cannot write.
//!
//! - **Failed disk:** the broker is [fenced](super::liveness), even if partitions go offline as a result.
//! - **Slow disk:** other in-sync replicas take over its leaderships. It leaves each ISR that has two other members, or
//!   as many as the topic requires.
//! - **Full disk:** in-sync replicas with free space take over its leaderships. It stays in each ISR until it lags,
//!   because it still replicates offset commits.
//!
//! If all replicas are slow, leadership does not move. A recovered broker rejoins the ISRs, and regains its preferred
//! leaderships after the same delay as a restarted broker.

use std::rc::Rc;
use std::time::Duration;

use uuid::Uuid;

use super::change_log::ChangeCause;
use super::rpc_message::RpcMessage;
use crate::base::{CoreId, Instant, NodeId, PartitionKey};
use crate::controller::{slow_leader_records, unwritable_leader_records};
use crate::io::Runtime;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::peer::ProtocolVersions;
use crate::shard::SpaceLevel;

/// How often a broker checks the disk health of its cores and reports problems.
pub(super) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A report of a disk problem expires unless it is repeated within this time.
const REPORT_TTL: Duration = Duration::from_secs(2);

/// A broker that cannot persist committed metadata for this long reports a failed disk, because it would never learn of
/// new leaderships.
const METADATA_STALL_MAX: Duration = Duration::from_secs(1);

/// The disk is slow once a journal frame has been in flight for this long. After 30 s it counts as failed.
const SLOW_AFTER: Duration = Duration::from_millis(1_500);

/// A slow disk recovers only while its write latency stays below this.
const HEALTHY_LATENCY_MAX: Duration = Duration::from_millis(500);

/// How long the latency must stay low before a slow disk counts as healthy.
const RECOVERY_PERIOD: Duration = Duration::from_secs(5);

/// The longest recovery period. The period doubles whenever the disk turns slow again within ten periods.
const RECOVERY_PERIOD_MAX: Duration = Duration::from_mins(10);

/// Detects a slow disk. It triggers immediately but recovers slowly, so that leadership does not flap.
#[derive(Clone, Copy, Debug)]
struct SlowDiskDetector {
    /// The write latency at which the disk counts as slow.
    slow_after: Duration,
    is_slow: bool,
    /// When high latency was last observed on the slow disk.
    last_slow_at: Instant,
    /// How long the latency must stay low for the disk to recover.
    recovery_period: Duration,
}

impl SlowDiskDetector {
    fn new(slow_after: Duration) -> SlowDiskDetector {
        SlowDiskDetector {
            slow_after,
            is_slow: false,
            last_slow_at: Instant::default(),
            recovery_period: RECOVERY_PERIOD,
        }
    }

    /// Takes the age of the oldest in-flight journal frame, and returns whether the disk is slow.
    fn observe(&mut self, now: Instant, latency: Duration) -> bool {
        let healthy_for = now.since(self.last_slow_at);
        if !self.is_slow && latency >= self.slow_after {
            let is_relapse =
                self.last_slow_at > Instant::default() && healthy_for < self.recovery_period * 10;
            self.recovery_period = if is_relapse {
                (self.recovery_period * 2).min(RECOVERY_PERIOD_MAX)
            } else {
                RECOVERY_PERIOD
            };
            self.is_slow = true;
        }
        if self.is_slow && latency >= HEALTHY_LATENCY_MAX {
            self.last_slow_at = now;
        } else if self.is_slow && healthy_for >= self.recovery_period {
            self.is_slow = false;
        }
        self.is_slow
    }
}

impl<R: Runtime> Core<R> {
    /// Reports to the other brokers while a core's journal is offline, the disk is slow or full, or the metadata cannot
    /// be persisted. Runs on core 0 until the task is stopped.
    pub(super) async fn report_disk_health(self: Rc<Self>) {
        let broadcast = |is_slow: bool| {
            for other in self.peers.connected() {
                // A lost report is repeated with the next check.
                let _ = self.peers.send(other, RpcMessage::DiskProblem { is_slow }.encode());
            }
        };
        // A slow follower leaves the ISR at once, which must not undercut the lag that the operator allows.
        let liveness = self.node.settings.liveness;
        let slow_after =
            if liveness.is_replica_lag_set { liveness.replica_lag_max.max(SLOW_AFTER) } else { SLOW_AFTER };
        let (mut detector, mut has_reported) = (SlowDiskDetector::new(slow_after), false);
        loop {
            self.runtime.sleep(DISK_CHECK_INTERVAL).await;
            let is_stalled = |since| self.monotonic().since(since) > METADATA_STALL_MAX;
            let (mut has_failed, mut latency) =
                (self.control().stalled_since.get().is_some_and(is_stalled), Duration::ZERO);
            if has_failed && self.control().leader() == Some(self.node.id) {
                // Resign as active controller: this broker's metadata is stale, and its successor must fence it.
                let _ = self.with_voter(|voter| voter.transfer_leadership()).await;
            }
            let mut is_full = false;
            for core in (0..self.node.cores).map(CoreId) {
                let probe = |core: Rc<Self>| async move {
                    (
                        core.shard.is_offline(),
                        core.shard.journal().oldest_frame_age(),
                        core.shard.space().space_level(),
                    )
                };
                let (is_offline, longest, space) = self.call(core, probe).await;
                (has_failed, latency) = (has_failed || is_offline, latency.max(longest));
                is_full |= space != SpaceLevel::Plenty;
            }
            if is_full {
                self.report_full_disk();
            }
            let was_slow = detector.is_slow;
            let is_slow = detector.observe(self.monotonic(), latency);
            if is_slow && !self.peers.connected().is_empty() {
                if !was_slow {
                    tracing::warn!(
                        "this broker's disk is slow; leadership of its partitions will move to other in-sync replicas where possible"
                    );
                    self.resign_as_controller();
                }
                self.record_slow_disk(self.node.id);
                broadcast(true);
            }
            if has_failed {
                has_reported = true;
                self.record_failed_disk(self.node.id, self.node.incarnation);
                broadcast(false);
            } else if has_reported && !self.has_failed_disk(self.node.id) {
                // Register again only now that the failure report has expired, or this broker would be fenced again.
                has_reported = false;
                self.metadata_applied.notify();
            }
        }
    }

    /// Gives up leadership of partitions that are unwritable in two consecutive checks. Runs on core 0 until the task
    /// is stopped.
    pub(super) async fn resign_unwritable_partitions(self: Rc<Self>) {
        let mut before: Vec<PartitionKey> = Vec::new();
        loop {
            self.runtime.sleep(DISK_CHECK_INTERVAL).await;
            let mut unwritable = Vec::new();
            for core in (0..self.node.cores).map(CoreId) {
                unwritable.extend(
                    self.call(
                        core,
                        |core| async move { core.shard.replica_log().unwritable_leader_partitions() },
                    )
                    .await,
                );
            }
            let persistent: Vec<PartitionKey> =
                unwritable.iter().copied().filter(|key| before.contains(key)).collect();
            before = unwritable;
            let next = |catalog: &Catalog| {
                unwritable_leader_records(catalog.image(), self.node.id, &persistent, |node| {
                    self.is_broker_available(node)
                })
            };
            let partitions = next(&self.catalog()).len();
            if partitions == 0 {
                continue;
            }
            match self
                .change_metadata_on_core_0(ChangeCause::Unwritable(self.node.id), |catalog| {
                    (next(catalog), ())
                })
                .await
            {
                Ok(()) => tracing::warn!(partitions, "gave up leadership of unwritable partitions"),
                Err(error) => tracing::warn!(
                    partitions,
                    "failed to give up leadership of unwritable partitions: {error}"
                ),
            }
        }
    }

    /// Resigns as active controller, because every metadata change waits for the active controller's disk.
    fn resign_as_controller(self: &Rc<Self>) {
        if self.control().leader() == Some(self.node.id) {
            let core = self.clone();
            self.runtime.spawn(async move {
                let _ = core.with_voter(|voter| voter.transfer_leadership()).await;
            });
        }
    }

    /// Records that a broker reported a failed disk.
    pub(super) fn record_failed_disk(&self, node: NodeId, incarnation: Uuid) {
        self.control().failed_disks.borrow_mut().insert(node, (self.monotonic(), incarnation));
    }

    /// Whether the current incarnation of a broker recently reported a failed disk.
    pub(super) fn has_failed_disk(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        let session = catalog.image().session(node).filter(|_| node != self.node.id);
        let reported = self.control().failed_disks.borrow().get(&node).copied();
        reported.is_some_and(|(reported, incarnation)| {
            self.monotonic().since(reported) < REPORT_TTL
                && session.is_none_or(|session| session.incarnation == incarnation)
        })
    }

    /// Records a broker's slow disk on every core, because each core manages the ISRs of its own partitions.
    pub(super) fn record_slow_disk(self: &Rc<Self>, node: NodeId) {
        let until = self.monotonic().after(REPORT_TTL);
        for core in (0..self.node.cores).map(CoreId) {
            let this = self.clone();
            self.runtime.spawn(async move {
                this.call(core, move |core| async move { core.replicas.note_slow(node, until) }).await;
            });
        }
    }

    /// Reports this broker's full disk to every broker that may become the active controller.
    fn report_full_disk(self: &Rc<Self>) {
        let others = self.peers.connected();
        if !self.has_full_disk(self.node.id) && others.iter().any(|other| !self.has_full_disk(*other)) {
            // The metadata log shares the disk.
            self.resign_as_controller();
        }
        self.record_full_disk(self.node.id);
        for other in others {
            if self.peers.protocol_to((other, CoreId(0))) >= ProtocolVersions::REPLICA_RECOVERY {
                // A lost report is repeated with the next check.
                let _ = self.peers.send(other, RpcMessage::DiskFull.encode());
            }
        }
    }

    /// Records that a broker reported a full disk.
    pub(super) fn record_full_disk(&self, node: NodeId) {
        self.control().full_disks.borrow_mut().insert(node, self.monotonic());
    }

    fn has_full_disk(&self, node: NodeId) -> bool {
        self.control()
            .full_disks
            .borrow()
            .get(&node)
            .is_some_and(|at| self.monotonic().since(*at) < REPORT_TTL)
    }

    /// Whether a broker recently reported a slow or full disk.
    pub(super) fn is_degraded(&self, node: NodeId) -> bool {
        self.replicas.is_slow(node, self.monotonic()) || self.has_full_disk(node)
    }

    /// Moves leadership off a broker with a slow or full disk. Runs on the active controller.
    pub(super) async fn move_leadership_off(
        self: &Rc<Self>,
        node: NodeId,
        may_lead: impl Fn(NodeId) -> bool,
    ) {
        if slow_leader_records(self.catalog().image(), node, &may_lead).is_empty() {
            return;
        }
        let disk = if self.has_full_disk(node) { "full" } else { "slow" };
        tracing::warn!(broker = node.0, "moving leadership off a broker with a {disk} disk");
        let result = self
            .change_metadata_on_core_0(ChangeCause::DegradedDisk(node), |catalog| {
                (slow_leader_records(catalog.image(), node, &may_lead), ())
            })
            .await;
        if let Err(error) = result {
            tracing::warn!(
                broker = node.0,
                "failed to move leadership off a broker with a {disk} disk: {error}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples a constant latency twice a second for `seconds`, and returns whether the disk is then slow.
    fn sample(detector: &mut SlowDiskDetector, now: &mut Instant, seconds: u64, latency_ms: u64) -> bool {
        (0..2 * seconds).fold(detector.is_slow, |_, _| {
            *now = now.after(DISK_CHECK_INTERVAL);
            detector.observe(*now, Duration::from_millis(latency_ms))
        })
    }

    #[test]
    fn a_slow_disk_is_detected_immediately_and_recovers_after_a_delay() {
        let (mut detector, mut now) = (SlowDiskDetector::new(SLOW_AFTER), Instant(1));
        assert!(!sample(&mut detector, &mut now, 60, 1_000), "below the threshold");
        assert!(sample(&mut detector, &mut now, 1, 1_500));
        assert!(sample(&mut detector, &mut now, 60, 600), "not recovered yet");
        assert!(sample(&mut detector, &mut now, 4, 0));
        assert!(!sample(&mut detector, &mut now, 2, 0));
    }

    #[test]
    fn the_recovery_period_doubles_with_each_relapse() {
        let (mut detector, mut now) = (SlowDiskDetector::new(SLOW_AFTER), Instant(1));
        let mut times = Vec::new();
        for _ in 0..9 {
            assert!(sample(&mut detector, &mut now, 1, 2_000));
            times.push((1..).take_while(|_| sample(&mut detector, &mut now, 1, 0)).count() + 1);
        }
        assert_eq!(times, [5, 10, 20, 40, 80, 160, 320, 600, 600]);
        assert!(!sample(&mut detector, &mut now, 7_000, 0));
        assert!(
            sample(&mut detector, &mut now, 1, 2_000) && !sample(&mut detector, &mut now, 6, 0),
            "the period resets"
        );
    }
}
