//! Keeps a replica that lost committed records from overriding the replicas that have them.
//!
//! A follower refuses to truncate below its high watermark, and the leader then resigns. If the leader has meanwhile
//! committed other records at those offsets, one of the two histories must be lost, and that takes an unclean election.

use std::rc::Rc;

use base::io::Runtime;
use base::{LeaderEpoch, PartitionKey};
use cluster::controller::{accept_loss_record, resign_record};
use cluster::replica::MissingRecords;
use metadata::MetadataRecord;

use super::state::ReplicaManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

/// A partition whose leader, this broker, lacks committed records. The tuple holds the partition, the leader epoch,
/// and the missing records that a follower reported.
pub(super) type ShortLog = (PartitionKey, LeaderEpoch, MissingRecords);

impl<R: Runtime> ReplicaManager<R> {
    /// On a leader: reacts to followers that have committed records which this broker lacks.
    pub(super) async fn resolve_short_logs(self: Rc<Self>, logs: Vec<ShortLog>) {
        let mut resolved = Vec::new();
        if logs.iter().any(|log| resolution(&self.context.catalog(), log).is_some()) {
            let logs = logs.clone();
            let decide = move |catalog: &Catalog| {
                logs.iter().filter_map(|log| Some((resolution(catalog, log)?, log.0))).unzip()
            };
            match self
                .metadata
                .change_metadata_confirmed(ChangeCause::DataLoss(self.context.node.id), decide)
                .await
            {
                Ok(keys) => resolved = keys,
                Err(error) => {
                    tracing::warn!(%error, "failed to report a leader that lacks committed records")
                }
            }
        }
        resolved.sort_unstable();
        let catalog = self.context.catalog();
        for (key, epoch, missing) in logs {
            if let Some(leader) =
                self.leaders.borrow_mut().get_mut(&key).filter(|leader| leader.epoch() == epoch)
            {
                leader.missing_records_handled();
            }
            let topic = catalog.topic_by_id(key.topic).map_or("", |entry| &entry.topic.name);
            let (partition, follower, offset) = (key.index, missing.follower.0, missing.from.0);
            let is_resolved = resolved.binary_search(&key).is_ok();
            if is_resolved && missing.is_overwritten {
                self.context.counters.unclean_leader_elections.add(1);
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    "recorded an unclean leader election: the leader lost committed records and reused their offsets"
                );
            } else if is_resolved {
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    "resigned as leader: a follower has committed records that this replica lost"
                );
            } else if missing.is_overwritten
                && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
            {
                tracing::error!(
                    topic,
                    partition,
                    follower,
                    offset,
                    suppressed,
                    "a follower cannot rejoin the ISR: the leader lost committed records and reused their offsets. \
                     Set unclean.leader.election.enable=true on the topic to let the follower set its records aside"
                );
            }
        }
    }
}

fn resolution(catalog: &Catalog, &(key, epoch, missing): &ShortLog) -> Option<MetadataRecord> {
    if !missing.is_overwritten {
        return resign_record(catalog.image(), key, epoch, missing.follower);
    }
    let settings = &catalog.topic_by_id(key.topic)?.settings;
    // A topic with relaxed durability accepts the data loss even without unclean elections, because it may lose
    // unflushed records when its whole ISR loses power.
    accept_loss_record(catalog.image(), key, epoch)
        .filter(|_| settings.elects_unclean || settings.is_relaxed())
}
