//! Resolves and authorizes the partitions of a fetch.

use std::rc::Rc;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use metadata::Image;
use rustc_hash::FxHashSet;
use storage::shard::Isolation;
use wire::fetch::{Partition, Request};
use wire::{ErrorCode, LeaderIdAndEpoch};

use super::fetch_reader::FetchReader;
use crate::fetch::{PartitionFetchParams, Session, TopicRef};
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::core::Core;
use crate::node::fetch::target::FetchTarget;

/// Extracts the fetch parameters of one requested partition.
pub(crate) fn fetch_params(partition: &Partition) -> PartitionFetchParams {
    PartitionFetchParams {
        partition: partition.partition,
        leader_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_epoch: partition.last_fetched_epoch,
        bytes_max: partition.partition_max_bytes,
    }
}

/// Up to this many partitions, duplicates are found by pairwise comparison, which avoids an allocation.
const PAIRWISE_DEDUP_MAX: usize = 32;

/// Resolves the partitions of a full fetch, in request order. If a partition is repeated, its last entry wins.
pub(crate) fn resolve<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    version: i16,
    reader: FetchReader<'_>,
    request: &Request<'_>,
    out: &mut Vec<FetchTarget>,
) {
    out.clear();
    let image = catalog.image();
    for topic in &request.topics {
        let by_id = version >= 13;
        let entry =
            if by_id { catalog.topic_by_id(TopicId(topic.topic_id)) } else { catalog.topic(topic.topic) };
        // Skip authorization for an unknown topic ID, because there is no topic name to check.
        let name = entry.map_or(topic.topic, |entry| &entry.topic.name);
        let authorized = (by_id && entry.is_none()) || reader.may_read(name);
        for partition in &topic.partitions {
            let target = resolve_partition(
                (core, image, reader),
                entry.filter(|_| authorized),
                by_id,
                &fetch_params(&partition),
            );
            out.push(if authorized { target } else { target.unauthorized() });
        }
    }
    skip_duplicates(out);
}

fn skip_duplicates(targets: &mut [FetchTarget]) {
    let mut seen = FxHashSet::default();
    let has_many = targets.len() > PAIRWISE_DEDUP_MAX;
    for index in (0..targets.len()).rev() {
        let (before, later) = targets.split_at_mut(index + 1);
        let target = &mut before[index];
        // All unknown topics share the zero ID, so equal keys do not imply duplicates.
        let is_known = target.key.topic != TopicId::ZERO;
        let is_repeated = match has_many {
            true => !seen.insert(target.key),
            false => later.iter().any(|other| other.key == target.key),
        };
        if is_known && is_repeated {
            (target.in_response, target.is_skipped, target.error) =
                (false, true, Some(ErrorCode::InvalidRequest));
        }
    }
}

/// Resolves the partitions of a fetch session, in session order.
pub(crate) fn resolve_session<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    reader: FetchReader<'_>,
    session: &Session,
    out: &mut Vec<FetchTarget>,
) {
    out.clear();
    let image = catalog.image();
    // Partitions of one topic are usually adjacent, so reuse the previous lookup.
    let mut last: Option<(TopicRef<'_>, Option<&Rc<TopicEntry>>, bool)> = None;
    for (slot, topic, requested) in session.partitions() {
        let (entry, authorized) = match last {
            Some((before, entry, authorized)) if before == topic => (entry, authorized),
            _ => match topic {
                TopicRef::Name(name) => (catalog.topic(name), reader.may_read(name)),
                TopicRef::Id(id) => {
                    let entry = catalog.topic_by_id(id);
                    (entry, entry.is_none_or(|entry| reader.may_read(&entry.topic.name)))
                }
            },
        };
        last = Some((topic, entry, authorized));
        let target = resolve_partition(
            (core, image, reader),
            entry.filter(|_| authorized),
            session.is_by_id(),
            requested,
        );
        let target = if authorized { target } else { target.unauthorized() };
        out.push(FetchTarget { slot, topic: session.topic_of(slot), ..target });
    }
}

fn resolve_partition<R: Runtime>(
    (core, image, reader): (&Core<R>, &Image, FetchReader<'_>),
    entry: Option<&Rc<TopicEntry>>,
    by_id: bool,
    requested: &PartitionFetchParams,
) -> FetchTarget {
    let mut target = FetchTarget {
        core: core.id,
        key: PartitionKey { topic: entry.map_or(TopicId::ZERO, |e| e.topic.id), index: requested.partition },
        from: Offset(requested.offset),
        last_epoch: LeaderEpoch(requested.last_epoch),
        bytes_max: usize::try_from(requested.bytes_max).unwrap_or(0),
        isolation: Isolation::default(),
        error: None,
        is_skipped: false,
        leader: LeaderIdAndEpoch::default(),
        bounds: None,
        tiered_log_start: None,
        is_loading: false,
        diverging: None,
        is_follower: false,
        preferred_replica: None,
        available: 0,
        is_hot: true,
        is_planned: false,
        pieces: 0..0,
        bytes: 0,
        aborted: Vec::new(),
        slot: 0,
        topic: 0,
        in_response: true,
    };
    let Some(entry) = entry else {
        target.is_skipped = true;
        target.error =
            Some(if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition });
        return target;
    };
    let state = usize::try_from(requested.partition).ok().and_then(|i| entry.topic.partitions.get(i));
    let Some(state) = state else {
        target.is_skipped = true;
        target.error = Some(ErrorCode::UnknownTopicOrPartition);
        return target;
    };
    target.core = core.node.core_of(state);
    target.leader = LeaderIdAndEpoch {
        leader_id: state.leader.map_or(-1, |node| node.0),
        leader_epoch: state.leader_epoch.0,
    };
    target.is_follower = !core.node.leads(state);
    let is_served = !target.is_follower || reader.supports_followers && core.node.has_replica(state);
    target.error = if core.node.holds_offline(target.key) {
        Some(ErrorCode::KafkaStorageError)
    } else if is_served {
        check_epoch(requested.leader_epoch, state.leader_epoch.0)
    } else {
        Some(ErrorCode::NotLeaderOrFollower)
    };
    if !target.is_follower {
        target.preferred_replica = reader.preferred_replica(image, requested.partition, state);
    }
    target
}

/// Returns an error if the client's leader epoch differs from the current one (KIP-320). An epoch of -1 skips the
/// check.
pub(crate) fn check_epoch(client_epoch: i32, current_epoch: i32) -> Option<ErrorCode> {
    match client_epoch {
        -1 => None,
        epoch if epoch < current_epoch => Some(ErrorCode::FencedLeaderEpoch),
        epoch if epoch > current_epoch => Some(ErrorCode::UnknownLeaderEpoch),
        _ => None,
    }
}
