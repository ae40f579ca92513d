//! Unclean leader election. If no in-sync replica is available, an out-of-sync replica becomes leader, provided that
//! the topic allows it or an administrator requests it. The candidates are first asked for their log ends.
//!
//! By default Ringlog fences a broker after 500 ms, and Kafka after 9 s. An automatic unclean election still waits 9 s,
//! so that a quick restart does not lose records.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId, PartitionKey};
use cluster::controller::{
    ControllerContext, ControllerError, UncleanCandidates, UncleanElectionInput, UncleanElectionResult,
    automatic_unclean_candidates, elect_unclean, requested_unclean_candidates, unclean_records,
};
use metadata::{Image, Position};

use super::log_query::ReplicaLogs;
use super::state::ClusterController;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::error::ControlError;

/// How often the active controller checks for partitions that need an unclean election.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a broker must be unavailable before an automatic unclean election gives up on its replicas.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(9);

/// The inputs of a scan: the metadata position, the lost brokers and the brokers that can lead.
type ScanInputs = (Position, BTreeSet<NodeId>, BTreeSet<NodeId>);

/// The time since which each partition has needed an unclean election. It covers only partitions with a replica in an
/// offline log directory.
#[derive(Default)]
struct DirectoryOutages(BTreeMap<PartitionKey, Instant>);

impl DirectoryOutages {
    /// Removes from `leaderless` the partitions with a replica in an offline log directory, until they have waited
    /// for `LOST_AFTER`. A failed directory thus gets as much time to return as a failed broker.
    fn retain_overdue(&mut self, image: &Image, leaderless: &mut Vec<UncleanCandidates>, now: Instant) {
        let is_affected = |key: &PartitionKey| {
            image.partition(*key).is_some_and(|state| {
                state.replicas.iter().any(|&node| image.is_directory_offline(node, state))
            })
        };
        let affected = leaderless.iter().map(|(key, _)| *key).filter(is_affected);
        self.0 = affected.map(|key| (key, self.0.get(&key).copied().unwrap_or(now))).collect();
        leaderless.retain(|(key, _)| self.0.get(key).is_none_or(|since| now.since(*since) > LOST_AFTER));
    }
}

impl<R: Runtime> ClusterController<R> {
    /// On the active controller: elects leaders for offline partitions of topics with `unclean.leader.election.enable`.
    /// Runs until the task is stopped.
    pub(in crate::node) async fn run_unclean_elections(self: Rc<Self>) {
        let mut last_seen: BTreeMap<NodeId, Instant> = BTreeMap::new();
        let mut outages = DirectoryOutages::default();
        let (mut checked_at, mut last_empty_scan): (_, Option<ScanInputs>) = (self.context.monotonic(), None);
        loop {
            self.context.runtime.sleep(POLL_INTERVAL).await;
            let now = self.context.monotonic();
            let stalled = now.since(checked_at).saturating_sub(2 * POLL_INTERVAL);
            checked_at = now;
            let epoch = self.quorum.controller_epoch();
            if epoch.is_none() || self.context.node.read_only {
                (last_seen, last_empty_scan, outages) = Default::default();
                continue;
            }
            // Exclude the time in which this task was stalled, so that a stall does not make brokers look
            // unavailable.
            last_seen.values_mut().for_each(|at| *at = at.after(stalled).min(now));
            let catalog = self.context.catalog();
            for (node, _) in catalog.image().brokers() {
                let at = last_seen.entry(node).or_insert(now);
                if catalog.image().is_live(node) && self.liveness.is_broker_available(node) {
                    *at = now;
                }
            }
            let is_lost = |node| last_seen.get(&node).is_none_or(|at| now.since(*at) > LOST_AFTER);
            let lost: BTreeSet<NodeId> = last_seen.keys().copied().filter(|node| is_lost(*node)).collect();
            let available =
                last_seen.keys().copied().filter(|node| self.liveness.can_take_leadership(*node)).collect();
            let state = (catalog.image().position(), lost, available);
            if last_empty_scan.as_ref() == Some(&state) {
                continue;
            }
            let allows = |id| catalog.topic_by_id(id).is_some_and(|entry| entry.settings.elects_unclean);
            let mut leaderless = automatic_unclean_candidates(catalog.image(), allows, is_lost, |node| {
                self.liveness.can_take_leadership(node)
            });
            if leaderless.is_empty() {
                last_empty_scan = Some(state);
            }
            outages.retain_overdue(catalog.image(), &mut leaderless, now);
            if leaderless.is_empty() {
                continue;
            }
            let (logs, keys) = (self.query_logs(&leaderless).await, leaderless.iter().map(|(key, _)| *key));
            let keys: Vec<PartitionKey> = keys.collect();
            let elected = self.quorum.commit_change(ChangeCause::Unclean, |catalog| {
                let keys = if self.quorum.controller_epoch() == epoch { &keys[..] } else { &[] };
                self.with_survivors(&logs, |survivors| unclean_records(catalog.image(), keys, survivors))
            });
            match elected.await {
                Ok(losses) => {
                    self.report_unclean_elections(
                        &losses,
                        "unclean.leader.election.enable=true and no in-sync replica returned",
                    );
                }
                Err(error) => {
                    tracing::warn!("unclean leader election failed; the partitions remain offline: {error}")
                }
            }
        }
    }

    /// Runs the unclean elections that an administrator requested. Call it on core 0.
    pub(in crate::node) async fn elect_unclean_on_request(
        self: Rc<Self>,
        requested: Vec<(Arc<str>, i32)>,
        deadline: Instant,
    ) -> Result<Vec<Result<(), ControllerError>>, ControlError> {
        let candidates = |catalog: &Catalog| {
            requested_unclean_candidates(catalog.image(), &requested, |node| {
                self.liveness.can_take_leadership(node)
            })
        };
        loop {
            let leaderless = candidates(&self.context.catalog());
            let logs = self.query_logs(&leaderless).await;
            let decide = |catalog: &Catalog| {
                // Skip the election if the candidates have changed, because a replica that returned during the wait
                // may have the longest log.
                if candidates(catalog) != leaderless {
                    return (Vec::new(), None);
                }
                let context = ControllerContext {
                    image: catalog.image(),
                    settings: catalog.broker(),
                    cores: self.context.node.cores,
                };
                let (decision, losses) =
                    self.with_survivors(&logs, |survivors| elect_unclean(context, &requested, survivors));
                (decision.records, Some((decision.replies, losses)))
            };
            if let Some((replies, losses)) =
                self.quorum.retry_change(ChangeCause::Unclean, deadline, decide).await?
            {
                self.report_unclean_elections(&losses, "an administrator asked for an unclean election");
                return Ok(replies);
            }
        }
    }

    fn with_survivors<T>(&self, logs: &ReplicaLogs, decide: impl FnOnce(UncleanElectionInput<'_>) -> T) -> T {
        decide(UncleanElectionInput {
            is_available: &|node| self.liveness.can_take_leadership(node),
            log_end: &|key, node| logs.get(&(key, node)).map(|log| (log.last_epoch, log.log_end)),
        })
    }

    fn report_unclean_elections(&self, losses: &[UncleanElectionResult], reason: &str) {
        self.context.counters.unclean_leader_elections.add(losses.len() as u64);
        let catalog = self.context.catalog();
        for UncleanElectionResult { key, leader, epoch, log_end: reach, previous_isr: in_sync } in losses {
            let topic = catalog.topic_by_id(key.topic).map_or("", |entry| &entry.topic.name);
            let in_sync: Vec<i32> = in_sync.iter().map(|node| node.0).collect();
            tracing::error!(
                topic,
                partition = key.index,
                leader = leader.0,
                epoch = epoch.0,
                log_end = reach.map(|(_, end)| end.0),
                ?in_sync,
                "RECORDS ARE LOST: an unclean leader election chose an out-of-sync replica, and any records it lacks \
                 are discarded ({reason})"
            );
        }
    }
}
