//! Reports a failed, slow or full disk to the other brokers. They cannot detect it themselves, because the process and
//! its connections stay up. A broker also gives up leadership of individual partitions that it cannot write.
//!
//! The disk here is that of the metadata directory. Other log directories are handled [individually](super::log_dirs).
//!
//! - **Failed disk:** the broker is [fenced](super::broker_sessions), even if partitions go offline as a result.
//! - **Slow disk:** other in-sync replicas take over its leaderships. It leaves each ISR that has two other replicas, or
//!   as many as the topic requires.
//! - **Full disk:** in-sync replicas with free space take over its leaderships. It leaves the same ISRs, except those of
//!   internal topics, which it can still write.
//!
//! Latency that [overload](super::overload) explains does not count as slow.
//! If all replicas are slow, leadership does not move. A recovered broker rejoins the ISRs, and regains its preferred
//! leaderships after the same delay as a restarted broker.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::io::{Runtime, join_all_boxed};
use base::{Bug, CoreId, Instant, NodeId, PartitionKey, planted};
use cluster::controller::unwritable_leader_records;
use cluster::flow::{Probation, Slowdown, SlowdownCause};
use cluster::replica::Fitness;
use metadata::METADATA_DIRECTORY;
use metadata::config::LivenessSettings;
use storage::shard::Shard;
use uuid::Uuid;

use super::overload::REPORTED_LATENCY_MIN;
use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::replication::replicas::state::ReplicaManager;

/// How often a broker checks the disk health of its cores and reports problems.
pub(super) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A report expires unless it is repeated within this time.
pub(super) const REPORT_TTL: Duration = Duration::from_secs(2);

/// A broker that cannot persist committed metadata for this long reports a failed disk, because it would never learn of
/// new leaderships.
const METADATA_STALL_MAX: Duration = Duration::from_secs(1);

/// The disk is slow once a journal frame has been in flight for this long. After 30 s it counts as failed.
const SLOW_AFTER: Duration = Duration::from_millis(1_500);

/// A slow disk recovers only while its write latency stays below this.
const HEALTHY_LATENCY_MAX: Duration = Duration::from_millis(500);

/// Detects a slow disk. It triggers immediately but recovers slowly, so that leadership does not flap.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowDiskDetector {
    /// The write latency at which the disk counts as slow.
    slow_after: Duration,
    probation: Probation,
}

impl SlowDiskDetector {
    /// A follower with a slow disk leaves the ISR immediately, so an operator who has raised `lag_max` gets that time.
    fn new(lag_max: Duration) -> SlowDiskDetector {
        let slow_after = if lag_max > LivenessSettings::REPLICA_LAG_DEFAULT { lag_max } else { SLOW_AFTER };
        SlowDiskDetector { slow_after, probation: Probation::default() }
    }

    /// Takes the age of the oldest in-flight journal frame, and returns whether the disk is slow.
    pub(super) fn observe(&mut self, now: Instant, latency: Duration) -> bool {
        let begins = latency >= self.slow_after && !planted(Bug::IgnoreSlowDisk);
        self.probation.observe(now, begins, latency >= HEALTHY_LATENCY_MAX)
    }
}

/// The worst state among the shards of a log directory.
#[derive(Default)]
pub(super) struct DirectoryProbe {
    pub(super) is_offline: bool,
    pub(super) is_full: bool,
    /// The age of the oldest journal frame in flight, as far as overload does not explain it.
    pub(super) latency: Duration,
}

impl<R: Runtime> BrokerLiveness<R> {
    pub(super) fn slow_disk_detector(&self) -> SlowDiskDetector {
        SlowDiskDetector::new(self.context.node.settings.liveness.replica_lag_max)
    }

    pub(super) async fn until_next_disk_check(&self) {
        // Not aligned with the tick, whose work would count as a wait for the CPU.
        let due = self.context.monotonic().after(DISK_CHECK_INTERVAL);
        self.context.runtime.sleep(DISK_CHECK_INTERVAL).await;

        self.overload.borrow_mut().begin_check();
        let blocked = move |shard: Shard<R::Disk>| async move { shard.blocked_since(due) };
        self.record_cpu_delay(due.after(self.context.call_shard(self.context.id, blocked).await));
    }

    fn record_cpu_delay(&self, due: Instant) {
        let now = self.context.monotonic();
        self.overload.borrow_mut().record_cpu_delay(now.since(due.min(now)));
    }

    /// Checks the shards of a log directory, and reports a high latency to the other brokers.
    pub(super) async fn probe_directory(&self, index: usize) -> DirectoryProbe {
        let mut worst = DirectoryProbe::default();
        for core in self.context.node.log_dirs.cores(index) {
            let asked_at = self.context.monotonic();
            let probe = move |shard: Shard<R::Disk>| async move {
                (
                    shard.is_offline(),
                    shard.journal().oldest_frame_age(),
                    shard.space().is_rejecting(),
                    shard.blocked_since(asked_at),
                )
            };
            let response = self.context.unless_hung(core, self.context.call_shard(core, probe)).await;
            let Some((is_offline, latency, is_full, blocked)) = response else { continue };
            self.record_cpu_delay(asked_at.after(blocked));

            worst.is_offline |= is_offline;
            worst.is_full |= is_full;
            worst.latency = worst.latency.max(latency);
        }

        let (now, mut evidence) = (self.context.monotonic(), self.overload.borrow_mut());
        if index == 0 {
            evidence.record_own_latency(now, worst.latency);
        }

        if worst.latency >= REPORTED_LATENCY_MIN {
            self.report_disk_latency(worst.latency);
            worst.latency = evidence.disk_latency(now, worst.latency, self.other_live_brokers());
        }

        if worst.is_offline || worst.latency >= self.context.node.settings.liveness.replica_lag_max {
            self.lost_directories.borrow_mut().insert(index);
        } else {
            self.lost_directories.borrow_mut().remove(&index);
        }
        worst
    }

    fn other_live_brokers(&self) -> usize {
        let catalog = self.context.catalog();
        let brokers = catalog.image().brokers().filter(|(_, broker)| !broker.is_dedicated_controller());
        brokers.filter(|(node, _)| *node != self.context.node.id && catalog.image().is_live(*node)).count()
    }

    fn report_disk_latency(&self, latency: Duration) {
        let report = RpcMessage::DiskLatency { millis: latency.as_millis() as u64 }.encode();
        for other in self.peers.connected() {
            // Ignore a send error, because the report is repeated with the next check.
            let _ = self.peers.send(other, report.clone());
        }
    }

    /// Records the journal latency that another broker reported.
    pub(in crate::node) fn record_disk_latency(&self, node: NodeId, millis: u64) {
        let (now, latency) = (self.context.monotonic(), Duration::from_millis(millis));
        self.overload.borrow_mut().record_peer_latency(now, node, latency);
    }

    /// Reports to the other brokers while a core's journal is offline, the disk is slow or full, or the metadata cannot
    /// be persisted. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn report_disk_health(self: Rc<Self>) {
        let broadcast = |is_slow: bool| {
            for other in self.peers.connected() {
                // Ignore a send error, because the report is repeated with the next check.
                let _ = self.peers.send(other, RpcMessage::DiskProblem { is_slow }.encode());
            }
        };
        let (mut detector, mut has_reported) = (self.slow_disk_detector(), false);
        loop {
            self.until_next_disk_check().await;
            let is_stalled = |since| self.context.monotonic().since(since) > METADATA_STALL_MAX;
            let mut has_failed = self.quorum.stalled_since().is_some_and(is_stalled);
            if has_failed && self.quorum.leader() == Some(self.context.node.id) {
                // Resign as active controller: this broker's metadata is stale, and its successor must fence it.
                let _ = self.quorum.with_voter(|voter| voter.transfer_leadership()).await;
            }
            let DirectoryProbe { is_offline, is_full, latency } = self.probe_directory(0).await;
            has_failed |= is_offline;
            if is_full {
                self.report_full_disk();
            }
            self.report_slowdowns();
            self.report_unreplicated_acks();

            let was_slow = detector.probation.is_sick();
            let is_slow = detector.observe(self.context.monotonic(), latency);
            self.limit_keep_alive(is_slow || has_failed);
            if is_slow && !self.peers.connected().is_empty() {
                if !was_slow {
                    tracing::warn!(
                        "this broker's disk is slow; leadership of its partitions will move to other in-sync replicas where possible"
                    );
                }
                self.record_slow_disk(self.context.node.id);
                broadcast(true);
            }
            if has_failed {
                has_reported = true;
                self.record_failed_disk(self.context.node.id, self.context.node.incarnation);
                broadcast(false);
            } else if has_reported && !self.has_failed_disk(self.context.node.id) {
                // Wake the registration task only now that the disk failure report has expired. An earlier
                // registration would be fenced again.
                has_reported = false;
                self.context.metadata_applied.notify();
            }
        }
    }

    /// A voter on a bad disk may be unable to resign, so its silence must cause an election.
    fn limit_keep_alive(&self, is_disk_bad: bool) {
        let limit = METADATA_STALL_MAX + self.overload.borrow().voter_delay(self.context.monotonic());
        self.quorum.keep_alive.set_limit(if is_disk_bad { Duration::ZERO } else { limit });
    }

    /// Gives up leadership of partitions that are unwritable in two consecutive checks. Runs on core 0 until the task
    /// is stopped.
    pub(in crate::node) async fn resign_unwritable_partitions(self: Rc<Self>) {
        let context = &self.context;
        let mut before = BTreeSet::new();
        loop {
            // Ask all cores at once, while they are awake for their own tick.
            self.context.runtime.sleep_until_tick(DISK_CHECK_INTERVAL).await;
            let calls = (0..self.context.node.cores).map(CoreId).map(|core| async move {
                let call = context.call_shard(core, |shard| async move {
                    shard.replica_log().unwritable_leader_partitions()
                });
                context.unless_hung(core, call).await.unwrap_or_default()
            });
            let unwritable: Vec<PartitionKey> = join_all_boxed(calls).await.into_iter().flatten().collect();

            let persistent: Vec<PartitionKey> =
                unwritable.iter().copied().filter(|key| before.contains(key)).collect();
            before = unwritable.into_iter().collect();
            let next = |catalog: &Catalog| {
                unwritable_leader_records(catalog.image(), self.context.node.id, &persistent, |node| {
                    self.is_broker_available(node)
                })
            };
            let partitions = next(&self.context.catalog()).len();
            if partitions == 0 {
                continue;
            }
            match self
                .quorum
                .commit_change(ChangeCause::Unwritable(self.context.node.id), |catalog| (next(catalog), ()))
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
    pub(super) fn resign_as_controller(self: &Rc<Self>) {
        if self.quorum.leader() == Some(self.context.node.id) {
            let quorum = self.quorum.clone();
            self.context.runtime.spawn(async move { quorum.resign().await });
        }
    }

    /// Records that a broker reported a failed disk.
    pub(in crate::node) fn record_failed_disk(self: &Rc<Self>, node: NodeId, incarnation: Uuid) {
        self.record_slowdown(Slowdown { broker: node, cause: SlowdownCause::FailedDisk });
        self.failed_disks.borrow_mut().insert(node, (self.context.monotonic(), incarnation));
    }

    /// Whether the current incarnation of a broker recently reported a failed disk.
    pub(in crate::node) fn has_failed_disk(&self, node: NodeId) -> bool {
        let catalog = self.context.catalog();
        let session = catalog.image().session(node).filter(|_| node != self.context.node.id);
        let reported = self.failed_disks.borrow().get(&node).copied();
        reported.is_some_and(|(reported, incarnation)| {
            self.context.monotonic().since(reported) < REPORT_TTL
                && session.is_none_or(|session| session.incarnation == incarnation)
        })
    }

    pub(in crate::node) fn record_slow_disk(self: &Rc<Self>, broker: NodeId) {
        self.record_slowdown(Slowdown { broker, cause: SlowdownCause::SlowDisk });
    }

    /// Marks a broker as slow on every core, because each core manages the ISRs of its own partitions.
    pub(super) fn mark_slow(self: &Rc<Self>, node: NodeId) {
        let until = self.context.monotonic().after(REPORT_TTL);
        let fitness = if self.has_hung_shard(node) { Fitness::Hung } else { Fitness::Slow };
        for core in self.running_cores() {
            let this = self.clone();
            self.context.runtime.spawn(async move {
                this.context
                    .call(&this.replicas, core, move |replicas| async move {
                        replicas.note_slow(node, fitness, until)
                    })
                    .await;
            });
        }
    }

    /// Reports this broker's full disk to the other brokers.
    fn report_full_disk(self: &Rc<Self>) {
        let others = self.peers.connected();
        if !self.has_full_disk(self.context.node.id) && others.iter().any(|other| !self.has_full_disk(*other))
        {
            // Resign as active controller, because the metadata log is on the full disk too.
            self.resign_as_controller();
        }
        self.record_full_disk(self.context.node.id, METADATA_DIRECTORY);
        for other in others {
            // Ignore a send error, because the report is repeated with the next check.
            let _ = self.peers.send(other, RpcMessage::DiskFull.encode());
        }
    }

    /// Reports that another log directory than the metadata directory is full. Its health in the metadata does not
    /// distinguish a full disk from a slow one.
    pub(super) fn report_full_directory(&self, directory: Uuid) {
        for other in self.peers.connected() {
            // Ignore a send error, because the report is repeated with the next check.
            let _ = self.peers.send(other, RpcMessage::DirectoryFull(directory).encode());
        }
    }

    /// Records a broker's full log directory on every core, because each core admits the appends to its own partitions.
    pub(in crate::node) fn record_full_disk(self: &Rc<Self>, node: NodeId, directory: Uuid) {
        self.record_slowdown(Slowdown { broker: node, cause: SlowdownCause::FullDisk });

        let until = self.context.monotonic().after(REPORT_TTL);
        for core in self.running_cores() {
            let this = self.clone();
            self.context.runtime.spawn(async move {
                let note = move |replicas: Rc<ReplicaManager<R>>| async move {
                    replicas.note_full(node, directory, until)
                };
                this.context.call(&this.replicas, core, note).await;
            });
        }
    }

    /// Omits hung cores, in whose mailboxes periodic reports would pile up.
    fn running_cores(&self) -> impl Iterator<Item = CoreId> {
        (0..self.context.node.cores).map(CoreId).filter(|core| !self.context.is_shard_hung(*core))
    }

    fn has_full_disk(&self, node: NodeId) -> bool {
        self.replicas.is_full(node, METADATA_DIRECTORY)
    }

    /// Whether a broker recently reported a hung shard or a slow or full disk, or is far slower than other followers.
    pub(super) fn is_degraded(&self, node: NodeId) -> bool {
        self.is_slow(node) || self.has_full_disk(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples a constant latency twice a second for `seconds`, and returns whether the disk is then slow.
    fn sample(detector: &mut SlowDiskDetector, now: &mut Instant, seconds: u64, latency_ms: u64) -> bool {
        (0..2 * seconds).fold(false, |_, _| {
            *now = now.after(DISK_CHECK_INTERVAL);
            detector.observe(*now, Duration::from_millis(latency_ms))
        })
    }

    #[test]
    fn a_slow_disk_is_detected_immediately_and_recovers_after_a_delay() {
        let (mut detector, mut now) =
            (SlowDiskDetector::new(LivenessSettings::REPLICA_LAG_DEFAULT), Instant(1));
        assert!(!sample(&mut detector, &mut now, 60, 1_000), "below the threshold");
        assert!(sample(&mut detector, &mut now, 1, 1_500));
        assert!(sample(&mut detector, &mut now, 60, 600), "not recovered yet");
        assert!(sample(&mut detector, &mut now, 4, 0));
        assert!(!sample(&mut detector, &mut now, 2, 0));
    }

    #[test]
    fn the_recovery_period_doubles_with_each_relapse() {
        let (mut detector, mut now) =
            (SlowDiskDetector::new(LivenessSettings::REPLICA_LAG_DEFAULT), Instant(1));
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
