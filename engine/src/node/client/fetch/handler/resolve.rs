//! Resolves and authorizes the active partitions of a fetch, and watches them for changes.

use std::rc::{Rc, Weak};

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use metadata::Image;
use metadata::security::ClientIdentity;
use storage::shard::Isolation;
use tiering::ConsumerId;
use wire::fetch::{Partition, Request};
use wire::{ErrorCode, LeaderIdAndEpoch};

use super::read_replica::FetchReader;
use crate::node::client::fetch::planner::plan::FetchView;
use crate::node::client::fetch::planner::target::FetchTarget;
use crate::node::client::fetch::session::{PartitionFetchParams, Session, TopicRef};
use crate::node::client::requests::common::call::ApiCall;
use crate::node::context::catalog::{Catalog, TopicEntry};
use crate::node::core::Core;
use crate::node::tiering::remote_reads::read::consumer_id;

/// Extracts the fetch parameters of one requested partition.
#[inline]
pub(crate) fn fetch_params(partition: &Partition) -> PartitionFetchParams {
    PartitionFetchParams {
        partition: partition.partition,
        leader_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_epoch: partition.last_fetched_epoch,
        bytes_max: partition.partition_max_bytes,
    }
}

/// A topic's number in the session, its metadata, and whether the consumer may read it.
type ResolvedTopic<'a> = (u32, Option<&'a Rc<TopicEntry>>, bool);

/// Resolves the partitions of one fetch against the metadata at the time of its arrival.
pub(super) struct FetchResolver<'a, R: Runtime> {
    core: &'a Core<R>,
    catalog: Rc<Catalog>,
    caller: Rc<ClientIdentity>,
    reader: FetchReader<'a>,
    isolation: Isolation,
    consumer: ConsumerId,
}

impl<'a, R: Runtime> FetchResolver<'a, R> {
    pub(super) fn new(call: &ApiCall<'a, R>, request: &Request<'a>) -> Self {
        let core = call.core;
        FetchResolver {
            core,
            catalog: core.catalog(),
            caller: call.session.caller.clone(),
            reader: FetchReader::new(core, call.session.listener, call.version(), request, call.permit()),
            isolation: Isolation::from_level(request.isolation_level),
            consumer: consumer_id(call.session.peer),
        }
    }

    /// Updates the connection's view, and returns its ID.
    fn view_id(&self, view: &mut Option<FetchView>) -> u64 {
        let FetchResolver { core, catalog, caller, reader, isolation, .. } = self;
        view.take_if(|view| {
            view.catalog.as_ptr() != Rc::as_ptr(catalog)
                || !Rc::ptr_eq(&view.caller, caller)
                || view.supports_followers != reader.supports_followers
                || view.rack.as_deref() != reader.rack
                || view.isolation != *isolation
        });
        let current = || FetchView {
            id: core.fetch.new_view_id(),
            catalog: Rc::downgrade(catalog),
            caller: caller.clone(),
            supports_followers: reader.supports_followers,
            rack: reader.rack.map(str::to_owned),
            isolation: *isolation,
        };
        view.get_or_insert_with(current).id
    }

    /// Begins a fetch with one target for each partition that is not idle, in serving order.
    pub(super) fn resolve_active(
        &self,
        session: &mut Session,
        view: &mut Option<FetchView>,
        targets: &mut Vec<FetchTarget>,
    ) {
        self.core.fetch.log_ends.apply_updates();
        session.begin_fetch(self.view_id(view));
        let mut topic = None;
        targets.clear();
        targets
            .extend((0..session.active().len()).map(|position| self.target(session, position, &mut topic)));
    }

    /// Adds or replaces the targets of the partitions that have changed while the fetch was waiting.
    pub(super) fn resolve_changed(&self, session: &mut Session, targets: &mut Vec<FetchTarget>) {
        self.core.fetch.log_ends.apply_updates();
        let mut topic = None;
        while let Some(position) = session.next_fired() {
            let target = self.target(session, position, &mut topic);
            match targets.get_mut(position) {
                Some(outdated) => *outdated = target,
                None => targets.push(target),
            }
        }
    }

    fn target<'s>(
        &'s self,
        session: &mut Session,
        position: usize,
        last: &mut Option<ResolvedTopic<'s>>,
    ) -> FetchTarget {
        let slot = session.active()[position];
        let (topic, (requested, rank)) = (session.topic_of(slot), session.partition(slot));
        // Partitions of one topic are usually adjacent, so reuse the previous lookup.
        last.take_if(|last| last.0 != topic);
        let (_, entry, authorized) = *last.get_or_insert_with(|| match session.topic(topic) {
            TopicRef::Name(name) => (topic, self.catalog.topic(name), self.reader.may_read(name)),
            TopicRef::Id(id) => {
                // Skip authorization for an unknown topic ID, because there is no topic name to check.
                let entry = self.catalog.topic_by_id(id);
                (topic, entry, entry.is_none_or(|entry| self.reader.may_read(&entry.topic.name)))
            }
        });
        let scope = (self.core, self.catalog.image(), &self.reader);
        let mut target =
            resolve_partition(scope, entry.filter(|_| authorized), session.is_by_id(), &requested);
        (target.slot, target.topic, target.rank, target.isolation) = (slot, topic, rank, self.isolation);
        target.consumer = self.consumer;
        // Watch before peeking, so that no change falls between the two.
        let end = target.error.is_none().then(|| self.core.fetch.log_ends.get(target.core, target.key));
        session.watch(slot, target.core, end.as_ref().map(|end| &end.watchers));
        if let Some(end) = end {
            self.core.fetch.peek_now(&mut target, end);
        }
        if authorized { target } else { target.unauthorized() }
    }
}

fn resolve_partition<R: Runtime>(
    (core, image, reader): (&Core<R>, &Image, &FetchReader<'_>),
    entry: Option<&Rc<TopicEntry>>,
    by_id: bool,
    requested: &PartitionFetchParams,
) -> FetchTarget {
    let mut target = FetchTarget {
        consumer: ConsumerId::default(),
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
        unpeeked: None,
        is_at_end: false,
        pushed: Weak::new(),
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
        rank: 0,
        in_response: true,
    };
    let Some(entry) = entry else {
        target.is_skipped = true;
        target.error =
            Some(if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition });
        return target;
    };
    let Some(route) = entry.route(&core.node, requested.partition) else {
        target.is_skipped = true;
        target.error = Some(ErrorCode::UnknownTopicOrPartition);
        return target;
    };

    let state = &entry.topic.partitions[requested.partition as usize];
    target.core = route.core;
    let successor = core.node.successors.after(target.key, route.leader_epoch);
    let (leader, epoch) =
        successor.map_or((route.leader, route.leader_epoch), |next| (next.leader, next.epoch));
    target.leader = LeaderIdAndEpoch { leader_id: leader.map_or(-1, |node| node.0), leader_epoch: epoch.0 };
    target.is_follower = !route.is_leader;

    // A replica accepts no records from a leader that its metadata does not have yet.
    let is_served = successor.is_none()
        && !core.node.is_out_of_service(route.core)
        && (route.is_leader || reader.supports_followers && route.has_replica);
    target.error = if core.node.holds_offline(target.key) {
        Some(ErrorCode::KafkaStorageError)
    } else if is_served {
        // A follower in an offline directory receives no more records, so its consumers would wait forever.
        let is_offline = target.is_follower && image.is_directory_offline(core.node.id, state);
        check_epoch(requested.leader_epoch, route.leader_epoch.0)
            .or(is_offline.then_some(ErrorCode::KafkaStorageError))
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
