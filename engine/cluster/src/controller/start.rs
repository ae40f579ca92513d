//! The metadata changes that a broker makes at startup.

use std::collections::{BTreeMap, BTreeSet};

use base::{CoreId, LeaderEpoch, PartitionKey, TopicId};
use metadata::config::topic;
use metadata::{Broker, MetadataRecord, Partition, PartitionState, Topic};
use uuid::Uuid;

use super::ControllerContext;
use super::placement::CorePlacement;
use super::version::upgrade_record;

/// Describes a starting broker, before it serves clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerStart {
    /// The cluster ID to record if the metadata has none yet.
    pub cluster: Uuid,
    /// The broker's rack and client endpoints.
    pub broker: Broker,
    /// Whether the previous shutdown was unclean. Relaxed topics may have lost unflushed records, so their leader
    /// epochs are bumped to let consumers detect the truncation (KIP-320).
    pub unclean: bool,
    /// The topics that may have had unflushed records in the previous run, even if their settings now make them
    /// durable.
    pub unflushed: BTreeSet<TopicId>,
}

/// The records that a broker appends at startup. As needed, they create the cluster, update the broker's registration,
/// redistribute partitions after a change in the core count, and bump the leader epochs of relaxed topics after an
/// unclean shutdown.
///
/// Any prefix of the records is valid on its own, so a long list can be appended in batches. Each record takes about
/// 60 bytes, and an append is limited to `FRAME_BYTES_MAX`.
#[must_use]
pub fn start_records(cx: ControllerContext<'_>, start: &BrokerStart) -> Vec<MetadataRecord> {
    let node = cx.node();
    let mut records = Vec::from_iter(metadata::cluster_name::initial_record(cx.image, cx.settings));
    if cx.image.cluster().is_none() {
        records.push(MetadataRecord::ClusterCreated { cluster: start.cluster });
    }
    if cx.image.broker(node) != Some(&start.broker) {
        let registered = MetadataRecord::BrokerRegistered { node, broker: start.broker.clone() };
        records.extend(upgrade_record(cx.image, registered.level()));
        records.push(registered);
    }
    let mut placement = CorePlacement::new(cx.image, cx.cores);
    // Move the partitions of removed cores first, because they may be enough to fill any empty cores.
    let mut moved: BTreeMap<PartitionKey, CoreId> = BTreeMap::new();
    for (key, _) in partitions(cx).filter(|(_, p)| p.core.0 >= cx.cores) {
        moved.insert(key, placement.place());
    }
    if placement.is_unbalanced() {
        let fair = placement.total().div_ceil(cx.cores.into());
        for (key, old) in partitions(cx).filter(|(_, p)| p.core.0 < cx.cores) {
            if placement.count(old.core) > fair {
                placement.remove(old.core);
                moved.insert(key, placement.place());
            }
        }
    }
    for topic in cx.image.topics() {
        let raise = start.unclean && (start.unflushed.contains(&topic.id) || is_relaxed(cx, topic));
        for (key, old) in topic.keyed() {
            let core = moved.get(&key).copied();
            if !raise && core.is_none() {
                continue;
            }
            let leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(raise.into()));
            let partition_epoch = old.partition_epoch.saturating_add(1);
            let core = core.unwrap_or(old.core);
            let state = PartitionState { leader_epoch, partition_epoch, core, ..old.clone() };
            records.push(MetadataRecord::PartitionChanged { key, state });
        }
    }
    records
}

fn partitions(cx: ControllerContext<'_>) -> impl Iterator<Item = (PartitionKey, &Partition)> {
    cx.image.topics().flat_map(|t| t.keyed())
}

/// Returns whether a topic acknowledges records before they are flushed. A topic whose settings no longer parse
/// counts as relaxed too, because the only effect is a harmless bump of its leader epochs.
fn is_relaxed(cx: ControllerContext<'_>, topic: &Topic) -> bool {
    topic::parse(&topic.configs, cx.settings).map_or(true, |settings| settings.is_relaxed())
}
