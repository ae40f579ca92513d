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

use super::changed::Cause;
use super::word::Word;
use crate::base::{CoreId, Instant, NodeId, PartitionKey};
use crate::controller::{give_up_records, relieve_records};
use crate::io::Runtime;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::peer::Protocols;
use crate::shard::SpaceLevel;

/// How often a broker checks the disk health of its cores and reports problems.
pub(super) const SAID_EVERY: Duration = Duration::from_millis(500);

/// A report of a disk problem expires unless it is repeated within this time.
const OVER_AFTER: Duration = Duration::from_secs(2);

/// A broker that cannot persist committed metadata for this long reports a failed disk, because it would never learn of
/// new leaderships.
const BEHIND_MAX: Duration = Duration::from_secs(1);

/// The disk is slow once a journal frame has been in flight for this long. After 30 s it counts as failed.
const SLOW_AFTER: Duration = Duration::from_millis(1_500);

/// A slow disk recovers only while its write latency stays below this.
const WELL_BELOW: Duration = Duration::from_millis(500);

/// How long the latency must stay low before a slow disk counts as healthy.
const WELL_AFTER: Duration = Duration::from_secs(5);

/// The longest recovery period. The period doubles whenever the disk turns slow again within ten periods.
const WELL_AFTER_MAX: Duration = Duration::from_mins(10);

/// Detects a slow disk. It triggers immediately but recovers slowly, so that leadership does not flap.
#[derive(Clone, Copy, Debug)]
struct Pace {
    /// The write latency at which the disk counts as slow.
    slow_after: Duration,
    is_slow: bool,
    /// When high latency was last observed on the slow disk.
    unwell: Instant,
    /// How long the latency must stay low for the disk to recover.
    well_after: Duration,
}

impl Pace {
    fn new(slow_after: Duration) -> Pace {
        Pace { slow_after, is_slow: false, unwell: Instant::default(), well_after: WELL_AFTER }
    }

    /// Takes the age of the oldest in-flight journal frame, and returns whether the disk is slow.
    fn note(&mut self, now: Instant, latency: Duration) -> bool {
        let healthy_for = now.since(self.unwell);
        if !self.is_slow && latency >= self.slow_after {
            let is_relapse = self.unwell > Instant::default() && healthy_for < self.well_after * 10;
            self.well_after = if is_relapse { (self.well_after * 2).min(WELL_AFTER_MAX) } else { WELL_AFTER };
            self.is_slow = true;
        }
        if self.is_slow && latency >= WELL_BELOW {
            self.unwell = now;
        } else if self.is_slow && healthy_for >= self.well_after {
            self.is_slow = false;
        }
        self.is_slow
    }
}

impl<R: Runtime> Core<R> {
    /// Reports to the other brokers while a core's journal is offline, the disk is slow or full, or the metadata cannot
    /// be persisted. Runs on core 0 until the task is stopped.
    pub(super) async fn tell_ailments(self: Rc<Self>) {
        let broadcast = |is_slow: bool| {
            for other in self.peers.connected() {
                // A lost report is repeated with the next check.
                let _ = self.peers.send(other, Word::Ails { is_slow }.encode());
            }
        };
        // A slow follower leaves the ISR at once, which must not undercut the lag that the operator allows.
        let liveness = self.node.settings.liveness;
        let slow_after =
            if liveness.is_replica_lag_set { liveness.replica_lag_max.max(SLOW_AFTER) } else { SLOW_AFTER };
        let (mut detector, mut has_reported) = (Pace::new(slow_after), false);
        loop {
            self.runtime.sleep(SAID_EVERY).await;
            let is_stalled = |since| self.monotonic().since(since) > BEHIND_MAX;
            let (mut has_failed, mut latency) =
                (self.control().behind.get().is_some_and(is_stalled), Duration::ZERO);
            if has_failed && self.control().leader() == Some(self.node.id) {
                // Resign as active controller: this broker's metadata is stale, and its successor must fence it.
                let _ = self.with_voter(|voter| voter.transfer()).await;
            }
            let mut is_full = false;
            for core in (0..self.node.cores).map(CoreId) {
                let probe = |core: Rc<Self>| async move {
                    (core.shard.is_offline(), core.shard.flight_time(), core.shard.space_level())
                };
                let (is_offline, longest, space) = self.call(core, probe).await;
                (has_failed, latency) = (has_failed || is_offline, latency.max(longest));
                is_full |= space != SpaceLevel::Plenty;
            }
            if is_full {
                self.report_full();
            }
            let was_slow = detector.is_slow;
            let is_slow = detector.note(self.monotonic(), latency);
            if is_slow && !self.peers.connected().is_empty() {
                if !was_slow {
                    tracing::warn!(
                        "this broker's disk is slow; leadership of its partitions will move to other in-sync replicas where possible"
                    );
                    self.leave_quorum_to_others();
                }
                self.note_slow(self.node.id);
                broadcast(true);
            }
            if has_failed {
                has_reported = true;
                self.note_ailment(self.node.id, self.node.incarnation);
                broadcast(false);
            } else if has_reported && !self.ails(self.node.id) {
                // Register again only now that the failure report has expired, or this broker would be fenced again.
                has_reported = false;
                self.followed.notify();
            }
        }
    }

    /// Gives up leadership of partitions that are unwritable in two consecutive checks. Runs on core 0 until the task
    /// is stopped.
    pub(super) async fn give_up_unwritable(self: Rc<Self>) {
        let mut before: Vec<PartitionKey> = Vec::new();
        loop {
            self.runtime.sleep(SAID_EVERY).await;
            let mut unwritable = Vec::new();
            for core in (0..self.node.cores).map(CoreId) {
                unwritable.extend(self.call(core, |core| async move { core.shard.unwritable() }).await);
            }
            let persistent: Vec<PartitionKey> =
                unwritable.iter().copied().filter(|key| before.contains(key)).collect();
            before = unwritable;
            let next = |catalog: &Catalog| {
                give_up_records(catalog.image(), self.node.id, &persistent, |node| self.is_there(node))
            };
            let partitions = next(&self.catalog()).len();
            if partitions == 0 {
                continue;
            }
            match self.change_here(Cause::Unwritable(self.node.id), |catalog| (next(catalog), ())).await {
                Ok(()) => tracing::warn!(partitions, "gave up leadership of unwritable partitions"),
                Err(error) => tracing::warn!(
                    partitions,
                    "failed to give up leadership of unwritable partitions: {error}"
                ),
            }
        }
    }

    /// Resigns as active controller, because every metadata change waits for the active controller's disk.
    fn leave_quorum_to_others(self: &Rc<Self>) {
        if self.control().leader() == Some(self.node.id) {
            let core = self.clone();
            self.runtime.spawn(async move {
                let _ = core.with_voter(|voter| voter.transfer()).await;
            });
        }
    }

    /// Records that a broker reported a failed disk.
    pub(super) fn note_ailment(&self, node: NodeId, incarnation: Uuid) {
        self.control().ailing.borrow_mut().insert(node, (self.monotonic(), incarnation));
    }

    /// Whether the current incarnation of a broker recently reported a failed disk.
    pub(super) fn ails(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        let session = catalog.image().session(node).filter(|_| node != self.node.id);
        let reported = self.control().ailing.borrow().get(&node).copied();
        reported.is_some_and(|(reported, incarnation)| {
            self.monotonic().since(reported) < OVER_AFTER
                && session.is_none_or(|session| session.incarnation == incarnation)
        })
    }

    /// Records a broker's slow disk on every core, because each core manages the ISRs of its own partitions.
    pub(super) fn note_slow(self: &Rc<Self>, node: NodeId) {
        let until = self.monotonic().after(OVER_AFTER);
        for core in (0..self.node.cores).map(CoreId) {
            let this = self.clone();
            self.runtime.spawn(async move {
                this.call(core, move |core| async move { core.replicas.note_slow(node, until) }).await;
            });
        }
    }

    /// Reports this broker's full disk to every broker that may become the active controller.
    fn report_full(self: &Rc<Self>) {
        let others = self.peers.connected();
        if !self.is_full(self.node.id) && others.iter().any(|other| !self.is_full(*other)) {
            // The metadata log shares the disk.
            self.leave_quorum_to_others();
        }
        self.note_full(self.node.id);
        for other in others {
            if self.peers.protocol_to((other, CoreId(0))) >= Protocols::REPLICA_RECOVERY {
                // A lost report is repeated with the next check.
                let _ = self.peers.send(other, Word::DiskFull.encode());
            }
        }
    }

    /// Records that a broker reported a full disk.
    pub(super) fn note_full(&self, node: NodeId) {
        self.control().full_disks.borrow_mut().insert(node, self.monotonic());
    }

    fn is_full(&self, node: NodeId) -> bool {
        self.control()
            .full_disks
            .borrow()
            .get(&node)
            .is_some_and(|at| self.monotonic().since(*at) < OVER_AFTER)
    }

    /// Whether a broker recently reported a slow or full disk.
    pub(super) fn is_degraded(&self, node: NodeId) -> bool {
        self.replicas.is_slow(node, self.monotonic()) || self.is_full(node)
    }

    /// Moves leadership off a broker with a slow or full disk. Runs on the active controller.
    pub(super) async fn relieve(self: &Rc<Self>, node: NodeId, may_lead: impl Fn(NodeId) -> bool) {
        if relieve_records(self.catalog().image(), node, &may_lead).is_empty() {
            return;
        }
        let disk = if self.is_full(node) { "full" } else { "slow" };
        tracing::warn!(broker = node.0, "moving leadership off a broker with a {disk} disk");
        let result = self
            .change_here(Cause::Slow(node), |catalog| (relieve_records(catalog.image(), node, &may_lead), ()))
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
    fn sample(detector: &mut Pace, now: &mut Instant, seconds: u64, latency_ms: u64) -> bool {
        (0..2 * seconds).fold(detector.is_slow, |_, _| {
            *now = now.after(SAID_EVERY);
            detector.note(*now, Duration::from_millis(latency_ms))
        })
    }

    #[test]
    fn a_slow_disk_is_detected_immediately_and_recovers_after_a_delay() {
        let (mut detector, mut now) = (Pace::new(SLOW_AFTER), Instant(1));
        assert!(!sample(&mut detector, &mut now, 60, 1_000), "below the threshold");
        assert!(sample(&mut detector, &mut now, 1, 1_500));
        assert!(sample(&mut detector, &mut now, 60, 600), "not recovered yet");
        assert!(sample(&mut detector, &mut now, 4, 0));
        assert!(!sample(&mut detector, &mut now, 2, 0));
    }

    #[test]
    fn the_recovery_period_doubles_with_each_relapse() {
        let (mut detector, mut now) = (Pace::new(SLOW_AFTER), Instant(1));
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
