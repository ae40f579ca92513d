//! The metadata changes that a broker makes at startup.

use std::collections::{BTreeMap, BTreeSet};

use base::{CoreId, LeaderEpoch, PartitionKey, TopicId};
use metadata::config::topic;
use metadata::{Broker, METADATA_DIRECTORY, MetadataRecord, PartitionState, Topic};
use uuid::Uuid;

use super::ControllerContext;
use super::core_rebalance::CoreRebalance;
use super::migration::version_record;
use super::move_to_core::with_core_number;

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
/// redistribute the partitions of removed cores, and bump the leader epochs of relaxed topics after an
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
        records.push(version_record());
    }
    if cx.image.broker(node) != Some(&start.broker) {
        records.push(MetadataRecord::BrokerRegistered { node, broker: start.broker.clone() });
    }
    let moved = place_orphans(cx);
    for topic in cx.image.topics() {
        let raise = start.unclean && (start.unflushed.contains(&topic.id) || is_relaxed(cx, topic));
        for (key, old) in topic.keyed() {
            let core = moved.get(&key).copied();
            if !raise && core.is_none() {
                continue;
            }
            let leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(raise.into()));
            let partition_epoch = old.partition_epoch.saturating_add(1);
            let placed = core.map_or_else(|| old.clone(), |core| with_core_number(old, node, core));
            let state = PartitionState { leader_epoch, partition_epoch, ..placed };
            records.push(MetadataRecord::PartitionChanged { key, state });
        }
    }
    records
}

/// Chooses cores for the partitions of removed cores. All other moves wait until the broker is running, because a move
/// at startup must first copy the partition's backlog. With several log directories, the core numbers just wrap around.
fn place_orphans(cx: ControllerContext<'_>) -> BTreeMap<PartitionKey, CoreId> {
    let (node, mut moved) = (cx.node(), BTreeMap::new());
    if !cx.image.directories(node).is_empty() {
        return moved;
    }
    let is_orphan = |state: &PartitionState| state.core_number(node).0 >= cx.cores;
    let mut plan = CoreRebalance::new(cx.image, node, METADATA_DIRECTORY, cx.cores);
    for topic in cx.image.topics() {
        plan.add_topic(topic, is_orphan);
        let orphans = topic.keyed().filter(|(_, state)| is_orphan(state));
        moved.extend(orphans.map(|(key, state)| (key, CoreId(state.core_number(node).0 % cx.cores))));
    }
    while plan.step() {}
    moved.extend(plan.into_moves().flatten());
    moved
}

/// Returns whether a topic acknowledges records before they are flushed. A topic whose settings no longer parse
/// counts as relaxed too, because the only effect is a harmless bump of its leader epochs.
fn is_relaxed(cx: ControllerContext<'_>, topic: &Topic) -> bool {
    topic::parse(&topic.configs, cx.settings).map_or(true, |settings| settings.is_relaxed())
}
