//! Broker liveness: each broker keeps itself registered, and the active controller fences unreachable brokers.
//!
//! | event | detection | fenced after |
//! |---|---|---|
//! | process killed | its connections close and are not reopened | `broker.session.timeout.ms` |
//! | host or network failure, frozen process | a connection times out in either direction | 2 s more |
//! | loss of large packets | a connection stalls, and new ones are never confirmed | up to 7 s more |
//! | the metadata directory fails or hangs for 30 s | the broker [reports it](super::disk_health) | [`FAILED_DISK_GRACE`] |
//! | controlled shutdown | the broker [fences itself](super::shutdown) | its drain |
//!
//! The timeout of a failed controller runs while its successor is elected. A controller that is cut off from most voters
//! fences no broker.
//!
//! A leaderless partition gets a leader by [election](crate::node::control::controller). Leadership also [moves
//! off](super::disk_health) a broker with a slow disk.
//!
//! A broker that has been stable for a while regains its preferred leaderships.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Bug, CoreId, Instant, NodeId, PartitionKey, planted};
use cluster::controller::{
    BrokerRegistration, absent_replica_records, checked_logs_record, completes_fencing,
    controller_default_records, fence_records, quarantine_records, register_records,
    returned_replica_records, unchecked_logs_record, undrained_leader_records, withhold_leadership,
};
use cluster::quorum::ELECTION_TIMEOUT_MAX;
use metadata::{AbsentReplica, read_unflushed};
use uuid::Uuid;

use super::disk_health::DISK_CHECK_INTERVAL;
use super::state::{BrokerLiveness, BrokerStanding};
use super::undrained::UndrainedFile;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// A broker that reports a failed disk for this long is fenced, whatever its session timeout.
const FAILED_DISK_GRACE: Duration = Duration::from_millis(500);

/// How long a restarted broker has to end its previous session itself. Only that broker knows whether its followers lack
/// `acks=1` records.
const REGISTRATION_GRACE: Duration = Duration::from_secs(3);

/// How often the active controller checks broker liveness.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a broker must be healthy before it regains its preferred leaderships. Without this delay, a flapping broker
/// would stall producers repeatedly.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// How long the controller waits before it moves leadership off a broker with a slow disk. If several disks turn slow
/// at the same moment, all their brokers report within this time, so leadership does not move from one slow broker to
/// another.
const SLOW_DISK_GRACE: Duration = DISK_CHECK_INTERVAL.saturating_add(POLL_INTERVAL.saturating_mul(2));

/// The pause after a failed registration.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(200);

impl<R: Runtime> BrokerLiveness<R> {
    /// Registers this broker at startup and whenever it has been fenced, until the task is stopped.
    ///
    /// `stored` is the metadata that the data directory held at startup.
    pub(in crate::node) async fn keep_registered(
        self: Rc<Self>,
        registration: BrokerRegistration,
        stored: Rc<Catalog>,
    ) {
        let lagging = UndrainedFile::Followed.read(&self.disk, stored.image(), registration.node).await;
        let mut incomplete = self.possibly_incomplete_partitions().await;
        incomplete.extend(lagging.keys());
        let mut quarantined = Vec::new();
        for core in (0..self.context.node.cores).map(CoreId) {
            quarantined.extend(
                self.context
                    .call_shard(core, |shard| async move { shard.replica_log().quarantined_followers() })
                    .await,
            );
        }
        let quarantined_set: BTreeSet<PartitionKey> = quarantined.iter().copied().collect();
        let (dirs, mut closed_by) = (&self.context.node.log_dirs, Vec::new());
        for core in (0..dirs.len()).filter(|_| !registration.unclean).filter_map(|at| dirs.cores(at).next()) {
            closed_by.push(
                self.context.call_shard(core, |shard| async move { shard.read_closed_by().await }).await,
            );
        }
        let mut was_relaxed = read_unflushed(&self.disk).await.unwrap_or_default();
        // Use the metadata from before this start, because a topic may have been made durable while this broker was
        // down.
        let relaxed = stored.topics().filter(|entry| entry.settings.is_relaxed());
        was_relaxed.extend(relaxed.map(|entry| entry.topic.id));
        drop(stored);
        self.until_start_is_recorded().await;
        self.until_cluster_is_created().await;
        let mut has_logged = false;
        let cordon = self.context.node.log_dirs.cordon(&self.context.node.settings);
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            let next = |catalog: &Catalog| {
                // Startup is about to fail, and must leave no trace in another cluster.
                if metadata::cluster_name::check(catalog.image(), &self.context.node.settings).is_err() {
                    return Vec::new();
                }

                let (mut directories, mut unchecked) = (Vec::new(), None);
                let start = self.starting_directory(catalog.image());
                if catalog.image().incarnation(registration.node) != Some(registration.session.incarnation) {
                    let absent =
                        absent_replica_records(catalog.image(), start, |node| self.is_broker_available(node));
                    if !absent.is_empty() {
                        return absent;
                    }
                    let offline = quarantine_records(catalog.image(), registration.node, &quarantined);
                    if !offline.is_empty() {
                        return offline;
                    }
                    let leaderless =
                        undrained_leader_records(catalog.image(), registration.node, |key, epoch| {
                            self.context.node.is_undrained(key, epoch)
                        });
                    if !leaderless.is_empty() {
                        return leaderless;
                    }
                    // A clean shutdown vouches only for the logs that it closed, and not for an older copy.
                    let previous = catalog.image().incarnation(registration.node);
                    unchecked = unchecked_logs_record(catalog.image(), registration.node)
                        .filter(|_| registration.unclean || closed_by.iter().any(|id| *id != previous));
                    directories = self.startup_directory_records(catalog.image());
                    // A known broker commits its log directory changes first. A new broker commits them together with
                    // its registration.
                    if !directories.is_empty() && catalog.image().broker(registration.node).is_some() {
                        return directories;
                    }
                }
                let is_relaxed = |id| {
                    was_relaxed.contains(&id)
                        || catalog.topic_by_id(id).is_some_and(|entry| entry.settings.is_relaxed())
                };
                let may_be_incomplete = |key: PartitionKey| {
                    start.is_rolled_back
                        || incomplete.contains(&key)
                        || registration.unclean && is_relaxed(key.topic)
                };
                let mut records =
                    register_records(catalog.image(), &registration, may_be_incomplete, |node| {
                        self.is_broker_available(node)
                    });
                withhold_leadership(&mut records, &registration, |key| self.context.node.was_incomplete(key));
                records.extend(metadata::cluster_name::initial_record(catalog.image(), catalog.broker()));
                records.extend(directories);
                records.extend(unchecked);
                records.extend(cordon.records(catalog.image()));
                records.extend(controller_default_records(catalog.image(), &self.context.node.settings));
                if records.is_empty() {
                    let has_returned = |key, replica: &AbsentReplica| {
                        replica.is_in(start.own, &self.context.node.starts) && !quarantined_set.contains(&key)
                    };
                    records = returned_replica_records(catalog.image(), has_returned, may_be_incomplete);
                }
                if records.is_empty()
                    && catalog.image().incarnation(registration.node)
                        == Some(registration.session.incarnation)
                {
                    records.extend(checked_logs_record(catalog.image(), registration.node));
                }
                records
            };
            let is_registered = next(&self.context.catalog()).is_empty();
            if is_registered && !std::mem::replace(&mut has_logged, true) {
                self.log_partitions_without_candidate(self.context.catalog().image());
                if !lagging.is_empty() {
                    // A file that stays only makes the next start more cautious.
                    let _ = UndrainedFile::Followed.remove(&self.disk).await;
                }
            }
            if is_registered || self.is_shutting_down.get() || self.has_failed_disk(self.context.node.id) {
                metadata_applied.await;
                continue;
            }
            let registered = self
                .quorum
                .commit_change(ChangeCause::Registration(registration.node), |catalog| (next(catalog), ()))
                .await;
            if let Err(error) = registered {
                // Log only when the cause changes, because an outage can last for days.
                if self.registration_error.replace(Some(error.clone())).as_ref() != Some(&error) {
                    tracing::warn!("failed to register this broker with the cluster, retrying: {error}");
                }
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// The local partitions that may have lost durable records to corruption.
    async fn possibly_incomplete_partitions(self: &Rc<Self>) -> BTreeSet<PartitionKey> {
        let mut all = BTreeSet::new();
        for core in (0..self.context.node.cores).map(CoreId) {
            let incomplete = self
                .context
                .call(&self.replicas, core, |replicas| async move { replicas.incomplete_partitions() });
            all.extend(incomplete.await);
        }
        all
    }

    /// On the active controller: fences failed brokers, and determines the standing of the others. Runs until the task is stopped.
    pub(in crate::node) async fn watch_brokers(self: Rc<Self>) {
        // For each unfenced broker incarnation, the time since which it has been healthy and the time when it was
        // last seen.
        let mut sessions: BTreeMap<(NodeId, Uuid), (Instant, Instant)> = BTreeMap::new();
        let mut checked_at = self.context.monotonic();
        // For each broker with a slow or full disk, the time when the problem was first noticed.
        let mut slow: BTreeMap<NodeId, Instant> = BTreeMap::new();
        // The previous active controller, and the time when it was last seen.
        let mut predecessor: Option<(NodeId, Instant)> = None;
        loop {
            self.context.runtime.sleep_until_tick(POLL_INTERVAL).await;
            let elapsed = self.context.monotonic().since(checked_at);
            checked_at = self.context.monotonic();
            let (now, controller) = (checked_at, self.quorum.leader());
            if controller != Some(self.context.node.id) {
                let available = controller.filter(|node| self.is_broker_available(*node));
                predecessor = available.map(|node| (node, now)).or(predecessor);
                sessions.clear();
                slow.clear();
                self.standing.take();
                continue;
            }

            let catalog = self.context.catalog();
            let unfenced = catalog.image().sessions().filter(|(_, session)| !session.is_fenced);
            // Exclude the time in which this task was stalled or this broker was cut off, so that neither makes other
            // brokers look unavailable.
            let epoch = self.quorum.controller_epoch();
            let excluded = epoch.map_or(elapsed, |_| elapsed.saturating_sub(2 * POLL_INTERVAL));
            let seen = |(since, last): (Instant, Instant)| (since, last.after(excluded).min(now));
            // The predecessor's timeout includes the election, unless that took so long that this broker may have been
            // cut off itself.
            let replaced = predecessor.take().filter(|(_, last)| now.since(*last) < ELECTION_TIMEOUT_MAX);
            let inherited = |node| replaced.filter(|(known, _)| *known == node).map(|(_, last)| (now, last));
            let known = |id: (NodeId, Uuid)| {
                sessions.get(&id).copied().or_else(|| inherited(id.0)).map_or((now, now), seen)
            };
            sessions = unfenced.map(|(node, s)| (node, s.incarnation)).map(|id| (id, known(id))).collect();

            let mut standing = BrokerStanding::default();
            slow.retain(|node, _| self.is_degraded(*node));
            for (&(node, _), (since, _)) in &mut sessions {
                if self.is_degraded(node) {
                    // After its disk recovers, the broker must stay healthy for as long as a restarted broker before it
                    // regains leadership.
                    *since = now;
                    if now.since(*slow.entry(node).or_insert(now)) >= SLOW_DISK_GRACE {
                        standing.degraded.insert(node);
                    }
                } else if now.since(*since) > STABLE_AFTER {
                    standing.stable.insert(node);
                }
            }
            self.standing.replace(standing);

            let mut expired = Vec::new();
            for (&(node, incarnation), (_, last)) in &mut sessions {
                if self.is_broker_available(node) {
                    *last = now;
                } else if now.since(*last) > self.fencing_delay(node, incarnation) {
                    expired.push((node, incarnation));
                }
            }
            for (node, incarnation) in expired {
                // Check again, because fencing the previous brokers took time.
                let is_due = || {
                    epoch.is_some()
                        && self.quorum.controller_epoch() == epoch
                        && !self.is_broker_available(node)
                };
                if !is_due() || planted(Bug::KeepDead) {
                    continue;
                }
                let problem =
                    if self.has_failed_disk(node) { "cannot write to its disk" } else { "is unreachable" };
                tracing::warn!(
                    broker = node.0,
                    "fencing a broker that {problem}; other in-sync replicas take over its partitions where possible"
                );
                self.fence_broker(node, incarnation, is_due).await;
                sessions.remove(&(node, incarnation));
            }
        }
    }

    /// How long an incarnation of a broker may be unavailable.
    fn fencing_delay(&self, node: NodeId, incarnation: Uuid) -> Duration {
        if self.has_failed_disk(node) {
            return FAILED_DISK_GRACE;
        }

        let session_timeout = self.context.node.settings.liveness.session_timeout;
        let has_restarted = self.peers.find_incoming(node, |peer| peer.incarnation != incarnation).is_some();
        if has_restarted { session_timeout.max(REGISTRATION_GRACE) } else { session_timeout }
    }

    /// Whether a broker is reachable from this one and has not reported a failed disk.
    pub(in crate::node) fn is_broker_available(&self, node: NodeId) -> bool {
        let session = self.context.catalog().image().session(node).copied();
        let is_connected =
            || session.is_none_or(|session| self.peers.is_connected_both_ways(node, session.incarnation));
        // This broker counts as available only once the current process has registered. Until then, its ISR
        // memberships refer to the log from before the restart.
        let is_self = node == self.context.node.id
            && session.is_none_or(|session| session.incarnation == self.context.node.incarnation);
        !self.has_failed_disk(node) && (is_self || is_connected())
    }

    /// Fences an incarnation of a broker, which may take several metadata changes. The loop ends with the final
    /// change instead of checking that the broker is fenced, because the broker may already have registered again by
    /// then. It stops early once `is_due` no longer holds.
    async fn fence_broker(self: &Rc<Self>, node: NodeId, incarnation: Uuid, is_due: impl Fn() -> bool) {
        loop {
            let fenced = self.quorum.commit_change(ChangeCause::Fenced(node), |catalog| {
                if !is_due() {
                    tracing::info!(
                        broker = node.0,
                        "stopped fencing a broker, because it is back or this controller has lost its quorum"
                    );
                    return (Vec::new(), true);
                }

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

    /// Whether a broker can take on leadership: it is available and not known to be shutting down.
    pub(in crate::node) fn can_take_leadership(&self, node: NodeId) -> bool {
        self.is_broker_available(node) && !(node == self.context.node.id && self.is_shutting_down.get())
    }
}
