//! The active controller elects leaders for leaderless partitions, after querying the logs of their replicas.
//!
//! An ordinary failover needs no such election: the metadata change that fences a broker also names its successors.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId, PartitionKey};
use cluster::controller::{ElectionInput, elect_longest_log, pending_elections};
use metadata::{Image, MetadataRecord};

use super::state::ClusterController;
use crate::node::control::quorum::change_log::ChangeCause;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a leader election waits for unreachable replicas, which may have a longer log, if it already has a
/// candidate.
const ABSENT_REPLICA_WAIT: Duration = Duration::from_secs(5);

impl<R: Runtime> ClusterController<R> {
    /// Elects leaders for leaderless partitions while this broker is the active controller. Runs on core 0 until the
    /// task is stopped.
    pub(in crate::node) async fn run_elections(self: Rc<Self>) {
        let mut deadlines: BTreeMap<PartitionKey, Instant> = BTreeMap::new();
        // The partitions are scanned again only when the metadata or the set of available brokers changes.
        let mut scanned = None;
        loop {
            let metadata_applied = self.context.metadata_applied.wait();
            if let Some(epoch) = self.quorum.controller_epoch() {
                let image = self.context.catalog().image().clone();
                let brokers = image.brokers().map(|(node, _)| node);
                let available: Vec<NodeId> = brokers.filter(|&node| self.may_lead(&image, node)).collect();
                let view = (image.position(), available);
                if scanned.as_ref() != Some(&view) {
                    let deadline = self.context.monotonic().after(ABSENT_REPLICA_WAIT);
                    let pending = pending_elections(&image, |node| view.1.contains(&node)).into_iter();
                    deadlines = pending.map(|key| (key, *deadlines.get(&key).unwrap_or(&deadline))).collect();
                    scanned = Some(view);
                }
                if !deadlines.is_empty() {
                    self.hold_elections(epoch, &image, &deadlines).await;
                }
            } else {
                (deadlines, scanned) = Default::default();
            }
            self.context.wait_at_most(POLL_INTERVAL, metadata_applied).await;
        }
    }

    fn may_lead(&self, image: &Image, node: NodeId) -> bool {
        image.is_live(node) && self.liveness.can_take_leadership(node)
    }

    async fn hold_elections(
        self: &Rc<Self>,
        epoch: u64,
        queried: &Image,
        deadlines: &BTreeMap<PartitionKey, Instant>,
    ) {
        let began = self.context.monotonic();
        let replicas =
            deadlines.keys().filter_map(|&key| Some((key, queried.partition(key)?.replicas.clone())));
        let logs = self.query_logs(&replicas.collect::<Vec<_>>()).await;

        let decide = |image: &Image| -> Vec<MetadataRecord> {
            if self.quorum.controller_epoch() != Some(epoch) {
                return Vec::new();
            }

            let peers = self.peers.incoming_brokers();
            let is_same_process = |node| image.incarnation(node) == queried.incarnation(node);
            let elect = |(&key, &deadline): (&PartitionKey, &Instant)| {
                let input = ElectionInput {
                    report: &|node| logs.get(&(key, node)).copied().filter(|_| is_same_process(node)),
                    is_connected: &|node| {
                        (node == self.context.node.id || peers.contains(&node))
                            && !self.liveness.has_failed_disk(node)
                            && !self.liveness.has_hung_shard(node)
                    },
                    may_lead: &|node| self.may_lead(image, node),
                    is_overdue: began >= deadline,
                };
                elect_longest_log(image, key, input)
            };
            deadlines.iter().filter_map(elect).collect()
        };
        if decide(self.context.catalog().image()).is_empty() {
            return;
        }
        let elected = self.quorum.commit_change(ChangeCause::Leaderless, |catalog| {
            let records = decide(catalog.image());
            let at_risk: Vec<_> =
                records.iter().filter_map(|record| at_risk(catalog.image(), record)).collect();
            (records, at_risk)
        });
        match elected.await.as_deref() {
            Ok([]) => {}
            Ok(all @ [(topic, partition), ..]) => tracing::warn!(
                topic,
                partition,
                partitions = all.len(),
                "elected the longest remaining log, which was in neither the ISR nor the ELR; committed records may be missing"
            ),
            Err(error) => {
                tracing::warn!(%error, "failed to elect leaders for leaderless partitions; retrying")
            }
        }
    }
}

/// The topic and partition, if `record` elects a replica that is not known to have every committed record.
fn at_risk(before: &Image, record: &MetadataRecord) -> Option<(String, i32)> {
    let MetadataRecord::PartitionChanged { key, state } = record else { return None };
    let topic = before.topic_by_id(key.topic)?;
    (!before.partition(*key)?.is_eligible(state.leader?)).then(|| (topic.name.clone(), key.index))
}
