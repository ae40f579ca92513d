//! Broker liveness: each broker keeps itself registered, and the active controller fences unreachable brokers.
//!
//! | event | detection | fenced after |
//! |---|---|---|
//! | process killed | its connections close and are not reopened | `broker.session.timeout.ms` |
//! | host or network failure, frozen process | a connection times out in either direction | 2 s more |
//! | disk fails or hangs for 30 s, on any core | the broker [reports it](super::disk_health) | [`FAILED_DISK_GRACE`] |
//! | controlled shutdown | the broker fences itself | immediately |
//!
//! A leaderless partition gets a leader by [election](super::elections). Leadership also [moves
//! off](super::disk_health) a broker with a slow disk.
//!
//! A broker that has been stable for a while regains its preferred leaderships.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use uuid::Uuid;

use super::change_log::ChangeCause;
use super::disk_health::DISK_CHECK_INTERVAL;
use super::reachability::watch_reachability;
use super::rollback::{flush_progress, load_progress, report_progress, store_progress};
use super::rpc_message::RpcMessage;
use super::unflushed::track_unflushed;
use crate::base::{Bug, CoreId, Instant, NodeId, PartitionKey, Signal, planted};
use crate::controller::{
    BrokerRegistration, completes_fencing, fence_records, preferred_leader_records, quarantine_records,
    register_records,
};
use crate::io::Runtime;
use crate::metadata::{BrokerSession, Image, read_unflushed};
use crate::node::catalog::Catalog;
use crate::node::core::Core;

/// A broker that reports a failed disk for this long is fenced, whatever its session timeout.
const FAILED_DISK_GRACE: Duration = Duration::from_millis(500);

/// How often the active controller checks broker liveness.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a broker must be healthy before it regains its preferred leaderships. Without this delay, a flapping broker
/// would stall producers repeatedly.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// Brokers whose disks turn slow at the same moment all report it within this time. Waiting for it avoids moving
/// leadership from one slow broker to another.
const SLOW_DISK_GRACE: Duration = DISK_CHECK_INTERVAL.saturating_add(POLL_INTERVAL.saturating_mul(2));

/// The interval between preferred leader elections.
const PREFERRED_ELECTION_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a failed registration.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The time limit for a controlled shutdown.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

impl<R: Runtime> Core<R> {
    /// Starts this core's replication tasks and, on core 0, the quorum tasks. Connections are started separately. Pass
    /// the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub fn start_cluster(self: &Rc<Self>, registration: BrokerRegistration) -> Vec<R::Job> {
        let mut tasks = vec![
            self.runtime.start(self.clone().dispatch_peer_messages()),
            self.runtime.start(self.clone().run_early_replication()),
            self.runtime.start(self.clone().run_isr_maintenance()),
            self.runtime.start(self.clone().run_replica_repair()),
            self.runtime.start(self.clone().resolve_quarantine(registration.session)),
            self.runtime.start(self.clone().remove_stray_replicas()),
        ];
        if self.id == CoreId(0) {
            tasks.extend(self.start_quorum(registration));
        }
        tasks
    }

    fn start_quorum(self: &Rc<Self>, registration: BrokerRegistration) -> Vec<R::Job> {
        let _ = self
            .peers
            .address_message
            .set(RpcMessage::AnnounceAddress(registration.address.clone()).encode());
        load_progress(self);
        let (core, session) = (self.clone(), registration.session);
        vec![
            self.runtime.start(async move {
                core.until_registered(&session).await;
                track_unflushed(&core).await;
            }),
            self.runtime.start(report_progress(self.clone())),
            self.runtime.start(store_progress(self.clone())),
            self.runtime.start(self.clone().process_raft_messages()),
            self.runtime.start(self.clone().run_raft_ticks()),
            self.runtime.start(self.clone().run_metadata_fetcher()),
            self.runtime.start(self.clone().maintain_voter_set()),
            self.runtime.start(self.clone().keep_registered(registration, self.catalog())),
            self.runtime.start(self.clone().run_elections()),
            self.runtime.start(self.clone().upgrade_metadata()),
            self.runtime.start(self.clone().watch_brokers()),
            self.runtime.start(self.clone().run_unclean_elections()),
            self.runtime.start(self.clone().report_disk_health()),
            self.runtime.start(watch_reachability(self.clone())),
            self.runtime.start(self.clone().run_reassignments()),
            self.runtime.start(self.clone().resign_unwritable_partitions()),
        ]
    }

    /// Waits until the metadata contains this broker's session. The broker can then serve clients.
    pub async fn until_registered(&self, session: &BrokerSession) {
        loop {
            let metadata_applied = self.metadata_applied.wait();
            if self.catalog().image().session(self.node.id) == Some(session) {
                return;
            }
            metadata_applied.await;
        }
    }

    /// Runs a controlled shutdown: moves this broker's leaderships to other replicas where possible. Call it on core 0.
    pub async fn controlled_shutdown(self: &Rc<Self>) {
        let has_others = self.catalog().image().sessions().len() > 1;
        let Some(control) = self.control.as_ref().filter(|_| has_others) else { return };
        control.is_shutting_down.set(true);
        let core = self.clone();
        // The work may hold the voter and cannot be cancelled, so it runs in a task that can outlive the timeout.
        let done = Rc::new((Cell::new(false), Signal::new()));
        let shared = done.clone();
        self.runtime.spawn(async move {
            if let Some(incarnation) = core.catalog().image().session(core.node.id).map(|s| s.incarnation) {
                core.fence_broker(core.node.id, incarnation).await;
            }
            let _ = core.with_voter(|voter| voter.transfer_leadership()).await;
            flush_progress(&core).await;
            shared.0.set(true);
            shared.1.notify();
        });
        let deadline = self.monotonic().after(CONTROLLED_SHUTDOWN_TIMEOUT);
        while !done.0.get() && self.monotonic() < deadline {
            self.wait_at_most(deadline.since(self.monotonic()), done.1.wait()).await;
        }
    }

    /// Registers this broker at startup and whenever it has been fenced, until the task is stopped.
    ///
    /// `stored` is the metadata that the data directory held at startup.
    async fn keep_registered(self: Rc<Self>, registration: BrokerRegistration, stored: Rc<Catalog>) {
        let incomplete = self.possibly_incomplete_partitions().await;
        let mut quarantined = Vec::new();
        for core in (0..self.node.cores).map(CoreId) {
            quarantined.extend(
                self.call(core, |core| async move { core.shard.replica_log().quarantined_followers() }).await,
            );
        }
        let mut was_relaxed = read_unflushed(&self.disk).await.unwrap_or_default();
        // A topic may have been made durable while this broker was down.
        let relaxed = stored.topics().filter(|entry| entry.settings.is_relaxed());
        was_relaxed.extend(relaxed.map(|entry| entry.topic.id));
        drop(stored);
        let mut last_error = None;
        loop {
            let metadata_applied = self.metadata_applied.wait();
            let next = |catalog: &Catalog| {
                if catalog.image().incarnation(registration.node) != Some(registration.session.incarnation) {
                    let offline = quarantine_records(catalog.image(), registration.node, &quarantined);
                    if !offline.is_empty() {
                        return offline;
                    }
                }
                let is_relaxed = |id| {
                    was_relaxed.contains(&id)
                        || catalog.topic_by_id(id).is_some_and(|entry| entry.settings.is_relaxed())
                };
                let registered = catalog.image().incarnation(registration.node);
                let is_rolled_back = self.control().rollback.is_rolled_back(&self.node.starts, registered)
                    && !planted(Bug::TrustRestartedReplica);
                let may_be_incomplete = |key: PartitionKey| {
                    is_rolled_back
                        || incomplete.contains(&key)
                        || registration.unclean && is_relaxed(key.topic)
                };
                register_records(catalog.image(), &registration, may_be_incomplete, |node| {
                    self.is_broker_available(node)
                })
            };
            let is_registered = next(&self.catalog()).is_empty();
            if is_registered || self.control().is_shutting_down.get() || self.has_failed_disk(self.node.id) {
                metadata_applied.await;
                continue;
            }
            let registered = self
                .change_metadata_on_core_0(ChangeCause::Registration(registration.node), |catalog| {
                    (next(catalog), ())
                })
                .await;
            if let Err(error) = registered {
                // Log only when the cause changes, because an outage can last for days.
                if last_error.as_ref() != Some(&error) {
                    tracing::warn!("failed to register this broker with the cluster, retrying: {error}");
                    last_error = Some(error);
                }
                self.runtime.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// The local partitions that may have lost durable records to corruption.
    async fn possibly_incomplete_partitions(self: &Rc<Self>) -> BTreeSet<PartitionKey> {
        let mut all = BTreeSet::new();
        for core in (0..self.node.cores).map(CoreId) {
            let incomplete = self.call(core, |core| async move {
                let may_be_incomplete = |key: &PartitionKey| {
                    core.replicas.may_have_lost_records.get() || core.shard.replica_log().is_quarantined(*key)
                };
                let catalog = core.catalog();
                let own = catalog.topics().flat_map(|entry| core.own_partitions(entry));
                own.filter(may_be_incomplete).collect::<Vec<_>>()
            });
            all.extend(incomplete.await);
        }
        all
    }

    /// On the active controller: fences failed brokers, moves leadership off degraded ones and restores preferred
    /// leaders. Runs until the task is stopped.
    async fn watch_brokers(self: Rc<Self>) {
        // For each unfenced incarnation: since when it has been healthy, and when it was last seen.
        let mut sessions: BTreeMap<(NodeId, Uuid), (Instant, Instant)> = BTreeMap::new();
        let mut rebalanced_at = self.monotonic();
        let mut checked_at = self.monotonic();
        // When each degraded disk was first noticed.
        let mut slow: BTreeMap<NodeId, Instant> = BTreeMap::new();
        loop {
            self.runtime.beat(POLL_INTERVAL).await;
            let stalled = self.monotonic().since(checked_at).saturating_sub(2 * POLL_INTERVAL);
            checked_at = self.monotonic();
            if self.control().leader() != Some(self.node.id) {
                (sessions, slow) = Default::default();
                continue;
            }
            let now = self.monotonic();
            let catalog = self.catalog();
            let unfenced = catalog.image().sessions().filter(|(_, session)| !session.is_fenced);
            // Time in which this task was stalled does not count against any broker.
            let seen = |(since, last): (Instant, Instant)| (since, last.after(stalled).min(now));
            let known = |id| sessions.get(&id).copied().map_or((now, now), seen);
            sessions = unfenced.map(|(node, s)| (node, s.incarnation)).map(|id| (id, known(id))).collect();
            if now.since(rebalanced_at) > PREFERRED_ELECTION_INTERVAL {
                rebalanced_at = now;
                let stable = sessions.iter().filter(|(_, (since, _))| now.since(*since) > STABLE_AFTER);
                self.restore_preferred_leaders(stable.map(|((node, _), _)| *node).collect()).await;
            }
            slow.retain(|node, _| self.is_degraded(*node));
            for (&(node, _), (since, _)) in
                sessions.iter_mut().filter(|((node, _), _)| self.is_degraded(*node))
            {
                // After recovering, the broker must stay healthy as long as a restarted one.
                *since = now;
                if now.since(*slow.entry(node).or_insert(now)) < SLOW_DISK_GRACE {
                    continue;
                }
                self.move_leadership_off(node, |other| {
                    self.is_broker_available(other) && !self.is_degraded(other)
                })
                .await;
            }
            let mut expired = Vec::new();
            for (&(node, incarnation), (_, last)) in &mut sessions {
                let session_timeout = self.node.settings.liveness.session_timeout;
                let timeout = if self.has_failed_disk(node) { FAILED_DISK_GRACE } else { session_timeout };
                if self.is_broker_available(node) {
                    *last = now;
                } else if now.since(*last) > timeout {
                    expired.push((node, incarnation));
                }
            }
            for (node, incarnation) in expired {
                // Check again, because fencing the previous brokers took time.
                if self.is_broker_available(node) || planted(Bug::KeepDead) {
                    continue;
                }
                let problem =
                    if self.has_failed_disk(node) { "cannot write to its disk" } else { "is unreachable" };
                tracing::warn!(
                    broker = node.0,
                    "fencing a broker that {problem}; other in-sync replicas take over its partitions where possible"
                );
                self.fence_broker(node, incarnation).await;
                sessions.remove(&(node, incarnation));
            }
        }
    }

    /// Returns leadership to the preferred leaders that are in `stable`.
    async fn restore_preferred_leaders(self: &Rc<Self>, stable: BTreeSet<NodeId>) {
        let next = |image: &Image| preferred_leader_records(image, |node| stable.contains(&node));
        let catalog = self.catalog();
        if !catalog.broker().rebalances_leaders || next(catalog.image()).is_empty() {
            return;
        }
        if let Err(error) = self
            .change_metadata_on_core_0(ChangeCause::Preferred, |catalog| (next(catalog.image()), ()))
            .await
        {
            tracing::warn!("preferred leader election failed, retrying: {error}");
        }
    }

    /// Whether a broker is reachable from this one and has not reported a failed disk.
    pub(super) fn is_broker_available(&self, node: NodeId) -> bool {
        let session = self.catalog().image().session(node).copied();
        let is_connected =
            || session.is_none_or(|session| self.peers.is_connected_both_ways(node, session.incarnation));
        // Until this process registers, the ISRs that name this broker describe the log of the previous one.
        let is_self = node == self.node.id
            && session.is_none_or(|session| session.incarnation == self.node.incarnation);
        !self.has_failed_disk(node) && (is_self || is_connected())
    }

    /// Fences an incarnation of a broker. It stops after the final change instead of checking the metadata, because the
    /// broker may already have registered again by then.
    async fn fence_broker(self: &Rc<Self>, node: NodeId, incarnation: Uuid) {
        let is_shutdown = node == self.node.id && self.control().is_shutting_down.get();
        let cause = if is_shutdown { ChangeCause::Shutdown(node) } else { ChangeCause::Fenced(node) };
        loop {
            let fenced = self.change_metadata_on_core_0(cause, |catalog| {
                let records = fence_records(catalog.image(), node, incarnation, |other| {
                    self.is_broker_available(other)
                });
                let is_done = completes_fencing(&records);
                (records, is_done)
            });
            match fenced.await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => return tracing::warn!(broker = node.0, "failed to fence a broker: {error}"),
            }
        }
    }
}
