//! A broker that cannot write says so, and one whose disk is slow: its process lives on, and its connections with it, so nobody else
//! would notice. What it cannot write while the rest of it works, others lead.
//!
//! | what it says | what others do |
//! |---|---|
//! | it can write nothing | it is [fenced](super::presence), whatever that costs |
//! | its disk is slow | whatever it leads and another one in sync can lead, that one leads; and nobody waits for it where two others are in sync, or as many as must be |
//! | its disk is full | in-sync replicas with free space take over its partitions; it stays in each ISR until it lags, because it still replicates offset commits |
//!
//! Whoever is slow together with all others keeps what it has. One that is well again joins the in-sync replicas, and leads what it is
//! the preferred leader of once it has been there for as long as one that was away.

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

/// How often a broker looks at its cores, and says that one cannot write.
pub(super) const SAID_EVERY: Duration = Duration::from_millis(500);

/// One that has not said so for this long can write again.
const OVER_AFTER: Duration = Duration::from_secs(2);

/// One that follows the metadata no more for this long, for it cannot write what is committed, counts as one that cannot write: it would
/// never hear that it leads something.
const BEHIND_MAX: Duration = Duration::from_secs(1);

/// A disk is slow once a journal frame takes so long. One that does not answer is found to have failed after 30 s.
const SLOW_AFTER: Duration = Duration::from_millis(1_500);

/// It is not well while one takes so long.
const WELL_BELOW: Duration = Duration::from_millis(500);

/// A slow disk is well when it was for so long.
const WELL_AFTER: Duration = Duration::from_secs(5);

/// Each time that it is slow again within ten times that, it has to be well for twice as long, up to this.
const WELL_AFTER_MAX: Duration = Duration::from_mins(10);

/// Whether a disk is slow: it takes little to be, and long to be well again, so that partitions do not wander to and fro.
#[derive(Clone, Copy, Debug)]
struct Pace {
    /// The flush time from which the disk is slow.
    slow_after: Duration,
    is_slow: bool,
    /// When it was not well last.
    unwell: Instant,
    /// It has to be well for so long.
    well_after: Duration,
}

impl Pace {
    fn new(slow_after: Duration) -> Pace {
        Pace { slow_after, is_slow: false, unwell: Instant::default(), well_after: WELL_AFTER }
    }

    /// The oldest frame on its way has been so for `flight`. Whether the disk is slow now.
    fn note(&mut self, now: Instant, flight: Duration) -> bool {
        let well = now.since(self.unwell);
        if !self.is_slow && flight >= self.slow_after {
            let is_again = self.unwell > Instant::default() && well < self.well_after * 10;
            self.well_after = if is_again { (self.well_after * 2).min(WELL_AFTER_MAX) } else { WELL_AFTER };
            self.is_slow = true;
        }
        if self.is_slow && flight >= WELL_BELOW {
            self.unwell = now;
        } else if self.is_slow && well >= self.well_after {
            self.is_slow = false;
        }
        self.is_slow
    }
}

impl<R: Runtime> Core<R> {
    /// Tells the other brokers for as long as a core of this one can acknowledge nothing, or is slow to, or it cannot follow the
    /// metadata. On core 0; it ends only with its job.
    pub(super) async fn tell_ailments(self: Rc<Self>) {
        let tell = |is_slow: bool| {
            for other in self.peers.connected() {
                // Whoever cannot be reached does not hear it from this one either.
                let _ = self.peers.send(other, Word::Ails { is_slow }.encode());
            }
        };
        // A slow follower leaves the ISR at once, which must not undercut the lag that the operator allows.
        let liveness = self.node.settings.liveness;
        let slow_after =
            if liveness.is_replica_lag_set { liveness.replica_lag_max.max(SLOW_AFTER) } else { SLOW_AFTER };
        let (mut pace, mut has_said) = (Pace::new(slow_after), false);
        loop {
            self.runtime.sleep(SAID_EVERY).await;
            let is_behind = |since| self.monotonic().since(since) > BEHIND_MAX;
            let (mut ails, mut flight) = (self.control().behind.get().is_some_and(is_behind), Duration::ZERO);
            if ails && self.control().leader() == Some(self.node.id) {
                // Nothing that it decides is decided on the newest metadata, and others have to fence it.
                let _ = self.with_voter(|voter| voter.transfer()).await;
            }
            let mut is_full = false;
            for core in (0..self.node.cores).map(CoreId) {
                let look = |core: Rc<Self>| async move {
                    (core.shard.is_offline(), core.shard.flight_time(), core.shard.space_level())
                };
                let (is_offline, longest, space) = self.call(core, look).await;
                (ails, flight) = (ails || is_offline, flight.max(longest));
                is_full |= space != SpaceLevel::Plenty;
            }
            if is_full {
                self.report_full();
            }
            let was_slow = pace.is_slow;
            let is_slow = pace.note(self.monotonic(), flight);
            if is_slow && !self.peers.connected().is_empty() {
                if !was_slow {
                    tracing::warn!("this broker's disk is slow: others lead its partitions where they can");
                    self.leave_quorum_to_others();
                }
                self.note_slow(self.node.id);
                tell(true);
            }
            if ails {
                has_said = true;
                self.note_ailment(self.node.id, self.node.incarnation);
                tell(false);
            } else if has_said && !self.ails(self.node.id) {
                // It was fenced, and registers again: not while others still go by what it said, for they would fence it once more.
                has_said = false;
                self.followed.notify();
            }
        }
    }

    /// Gives partitions to others that this broker leads and cannot write for two looks in a row. On core 0; it ends only with its job.
    pub(super) async fn give_up_unwritable(self: Rc<Self>) {
        let mut before: Vec<PartitionKey> = Vec::new();
        loop {
            self.runtime.sleep(SAID_EVERY).await;
            let mut unwritable = Vec::new();
            for core in (0..self.node.cores).map(CoreId) {
                unwritable.extend(self.call(core, |core| async move { core.shard.unwritable() }).await);
            }
            let lasting: Vec<PartitionKey> =
                unwritable.iter().copied().filter(|key| before.contains(key)).collect();
            before = unwritable;
            let next = |catalog: &Catalog| {
                give_up_records(catalog.image(), self.node.id, &lasting, |node| self.is_there(node))
            };
            let partitions = next(&self.catalog()).len();
            if partitions == 0 {
                continue;
            }
            match self.change_here(Cause::Unwritable(self.node.id), |catalog| (next(catalog), ())).await {
                Ok(()) => tracing::warn!(partitions, "others lead what this broker cannot write"),
                Err(error) => tracing::warn!(partitions, "nobody else leads what cannot be written: {error}"),
            }
        }
    }

    /// What the metadata quorum decides waits for its leader's disk.
    fn leave_quorum_to_others(self: &Rc<Self>) {
        if self.control().leader() == Some(self.node.id) {
            let core = self.clone();
            self.runtime.spawn(async move {
                let _ = core.with_voter(|voter| voter.transfer()).await;
            });
        }
    }

    /// A broker says that it cannot write.
    pub(super) fn note_ailment(&self, node: NodeId, incarnation: Uuid) {
        self.control().ailing.borrow_mut().insert(node, (self.monotonic(), incarnation));
    }

    /// Whether a broker has said so a moment ago, in the life that it is in.
    pub(super) fn ails(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        let session = catalog.image().session(node).filter(|_| node != self.node.id);
        let said = self.control().ailing.borrow().get(&node).copied();
        said.is_some_and(|(said, life)| {
            self.monotonic().since(said) < OVER_AFTER
                && session.is_none_or(|session| session.incarnation == life)
        })
    }

    /// A broker says that its disk is slow: all cores are to know, for each leads partitions.
    pub(super) fn note_slow(self: &Rc<Self>, node: NodeId) {
        let until = self.monotonic().after(OVER_AFTER);
        for core in (0..self.node.cores).map(CoreId) {
            let here = self.clone();
            self.runtime.spawn(async move {
                here.call(core, move |core| async move { core.replicas.note_slow(node, until) }).await;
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
        let relieved = self
            .change_here(Cause::Slow(node), |catalog| (relieve_records(catalog.image(), node, &may_lead), ()))
            .await;
        if let Err(error) = relieved {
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

    /// Looks twice a second for `seconds`, while frames take so long. Whether the disk is slow then.
    fn pass(pace: &mut Pace, now: &mut Instant, seconds: u64, flight_ms: u64) -> bool {
        (0..2 * seconds).fold(pace.is_slow, |_, _| {
            *now = now.after(SAID_EVERY);
            pace.note(*now, Duration::from_millis(flight_ms))
        })
    }

    #[test]
    fn a_disk_is_slow_at_once_and_well_only_when_it_was_for_a_while() {
        let (mut pace, mut now) = (Pace::new(SLOW_AFTER), Instant(1));
        assert!(!pass(&mut pace, &mut now, 60, 1_000), "long, and not too long");
        assert!(pass(&mut pace, &mut now, 1, 1_500));
        assert!(pass(&mut pace, &mut now, 60, 600), "it is not well yet");
        assert!(pass(&mut pace, &mut now, 4, 0));
        assert!(!pass(&mut pace, &mut now, 2, 0));
    }

    #[test]
    fn a_disk_that_is_slow_again_and_again_has_to_be_well_for_longer_each_time() {
        let (mut pace, mut now) = (Pace::new(SLOW_AFTER), Instant(1));
        let mut times = Vec::new();
        for _ in 0..9 {
            assert!(pass(&mut pace, &mut now, 1, 2_000));
            times.push((1..).take_while(|_| pass(&mut pace, &mut now, 1, 0)).count() + 1);
        }
        assert_eq!(times, [5, 10, 20, 40, 80, 160, 320, 600, 600]);
        assert!(!pass(&mut pace, &mut now, 7_000, 0));
        assert!(pass(&mut pace, &mut now, 1, 2_000) && !pass(&mut pace, &mut now, 6, 0), "that is long ago");
    }
}
