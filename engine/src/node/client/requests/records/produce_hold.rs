//! Decides when a Produce request may append its batches.

use std::rc::Rc;

use base::io::Runtime;
use base::{PartitionKey, TopicId};
use wire::produce::{Request, TopicData};

use crate::node::client::admission::demand::ProduceDemand;
use crate::node::client::admission::permit::ProducePermit;
use crate::node::client::admission::state::HoldAbandoned;
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::requests::common::call::ConnectionState;
use crate::node::context::catalog::{Catalog, TopicEntry};
use crate::node::context::held_partitions::HeldPartitions;
use crate::node::core::Core;

/// Waits until the request's path has capacity for it, and none of its partitions is moving to another core. With
/// `acks=1`, it also waits while one of them is being drained, or has too large a backlog.
pub(super) async fn admit<R: Runtime>(
    core: &Core<R>,
    version: i16,
    request: &Request<'_>,
    out: &Outbox<RecordBytes<R>>,
    session: &mut ConnectionState<R>,
) -> Result<Option<ProducePermit>, HoldAbandoned> {
    let is_written = |key| writes_to(core, request, key);
    let is_draining = || {
        !held_partitions(core, version, request, &core.node.draining).is_empty()
            || awaits_stopped_replicas(core, version, request)
    };
    let is_closed = || out.is_closed();
    let mut has_waited = false;

    loop {
        let mut admitted = Ok(None);
        let backlogged = held_partitions(core, version, request, &core.node.backlogged);
        if !backlogged.is_empty() || is_draining() {
            out.flush();
            admitted =
                Box::pin(wait_for_followers(core, backlogged, &is_draining, request.timeout_ms, &is_closed))
                    .await
                    .map(|()| None);
        }
        if admitted.is_ok() {
            let demand = demand_of(core, version, request);
            admitted =
                core.admission.admit(&demand, &mut session.produced, request.timeout_ms, is_closed).await;
        }

        // A producer with `acks=0` would not retry a rejected request.
        let admitted = if request.acks == 0 { admitted.or(Ok(None)) } else { admitted };
        if admitted.is_ok() && is_draining() {
            continue;
        }
        if !core.mover.holds(is_written) {
            return admitted;
        }

        // Leave the admitted capacity to other partitions during the move, but only once, so that moves cannot starve
        // the request. An abandoned request waits too, so that its rejection is recorded on the partition's new core.
        let kept = (has_waited || admitted.is_err()).then_some(admitted);
        has_waited = true;
        out.flush();
        Box::pin(core.mover.until_released(is_written)).await;
        if let Some(admitted) = kept {
            return admitted;
        }
    }
}

/// Each backlogged partition must be released once. Their cores decide independently, so a wide request could wait for ever
/// until all are released at the same time.
async fn wait_for_followers<R: Runtime>(
    core: &Core<R>,
    mut backlogged: Vec<PartitionKey>,
    is_draining: &dyn Fn() -> bool,
    timeout_ms: i32,
    is_closed: &dyn Fn() -> bool,
) -> Result<(), HoldAbandoned> {
    let mut must_wait = || {
        let catalog = core.catalog();
        backlogged.retain(|key| is_held(core, &catalog, *key, &core.node.backlogged));
        !backlogged.is_empty() || is_draining()
    };
    core.admission.hold_while(&mut must_wait, timeout_ms, is_closed).await
}

/// The partitions in `held` for which the request must wait. Only `acks=1` waits for any.
#[inline]
fn held_partitions<R: Runtime>(
    core: &Core<R>,
    version: i16,
    request: &Request<'_>,
    held: &HeldPartitions,
) -> Vec<PartitionKey> {
    let mut keys = Vec::new();
    if request.acks != 1 || !held.has_any() {
        return keys;
    }

    let catalog = core.catalog();
    for topic in &request.topic_data {
        let Some(entry) = find_topic(&catalog, version, &topic) else { continue };
        let written =
            topic.partition_data.iter().map(|data| PartitionKey { topic: entry.topic.id, index: data.index });
        keys.extend(written.filter(|key| is_held(core, &catalog, *key, held)));
    }
    keys
}

/// Whether an `acks=1` request must wait because most voters have stopped, and one of its partitions has an ELR. Without a
/// quorum, the ELR stays electable whatever this broker acknowledges, and may be the first to return after a restart.
fn awaits_stopped_replicas<R: Runtime>(core: &Core<R>, version: i16, request: &Request<'_>) -> bool {
    if request.acks != 1 {
        return false;
    }

    let catalog = core.catalog();
    let image = catalog.image();
    let has_fenced = image.sessions().any(|(_, session)| session.is_fenced);
    if !has_fenced || !core.node.lacks_quorum(|voter| image.is_live(voter)) {
        return false;
    }

    request.topic_data.iter().any(|topic| {
        let Some(entry) = find_topic(&catalog, version, &topic) else { return false };
        let state_of = |index| image.partition(PartitionKey { topic: entry.topic.id, index });
        let mut states = topic.partition_data.iter().filter_map(|data| state_of(data.index));
        states.any(|state| core.node.leads(state) && !state.elr.is_empty())
    })
}

/// A hold ends as soon as this broker knows that it no longer leads the partition, or refuses it.
fn is_held<R: Runtime>(core: &Core<R>, catalog: &Catalog, key: PartitionKey, held: &HeldPartitions) -> bool {
    let node = &core.node;
    let route = catalog.topic_by_id(key.topic).and_then(|entry| entry.route(node, key.index));
    route.is_some_and(|route| {
        route.leader == Some(node.id)
            && !node.is_out_of_service(route.core)
            && held.contains(key, route.leader_epoch)
            && node.successors.after(key, route.leader_epoch).is_none()
    })
}

/// A standalone broker has no ISR or quorum to protect, so its requests wait only for memory. So do those of a broker
/// with a hung shard, because the requests in that shard keep their share of the windows.
fn demand_of<R: Runtime>(core: &Core<R>, version: i16, request: &Request<'_>) -> ProduceDemand {
    let (catalog, mut demand) = (core.catalog(), ProduceDemand::default());
    if !core.node.has_peers(catalog.image()) || core.node.heartbeats.has_hung_shard() {
        return demand;
    }

    for topic in &request.topic_data {
        let Some(entry) = find_topic(&catalog, version, &topic) else { continue };
        for data in &topic.partition_data {
            if let Some(partition) =
                usize::try_from(data.index).ok().and_then(|i| entry.topic.partitions.get(i))
            {
                let bytes = data.records.as_bytes().map_or(0, <[u8]>::len);
                demand.add(&core.node, entry, partition, request.acks, bytes);
            }
        }
    }
    demand
}

fn writes_to<R: Runtime>(core: &Core<R>, request: &Request<'_>, key: PartitionKey) -> bool {
    let catalog = core.catalog();
    let name = catalog.topic_by_id(key.topic).map(|entry| entry.topic.name.as_str());
    request.topic_data.iter().any(|topic| {
        (topic.topic_id == key.topic.0 || Some(topic.name) == name)
            && topic.partition_data.iter().any(|partition| partition.index == key.index)
    })
}

pub(super) fn find_topic<'a>(
    catalog: &'a Catalog,
    version: i16,
    topic: &TopicData<'_>,
) -> Option<&'a Rc<TopicEntry>> {
    if version >= 13 { catalog.topic_by_id(TopicId(topic.topic_id)) } else { catalog.topic(topic.name) }
}
