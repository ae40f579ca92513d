//! Resolves the partitions of a fetch, tracks their state and divides the response's byte budget among them.

use std::ops::Range;
use std::rc::Rc;

use rustc_hash::FxHashSet;
use smallvec::SmallVec;
use wire::fetch::{Partition, Request};
use wire::{ErrorCode, LeaderIdAndEpoch};

use super::errors;
use super::fetch_reader::FetchReader;
use super::fetch_session_mode::FetchSessionMode;
use crate::base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, TopicId};
use crate::fetch::{Asked, Session, TopicRef};
use crate::io::Runtime;
use crate::log::EpochEnd;
use crate::log::index::AbortedTxn;
use crate::metadata::Image;
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::connection::piece::RecordBytes;
use crate::node::core::Core;
use crate::node::limits::FETCH_REUSED_PARTITIONS_MAX;
use crate::node::purgatory::fetch::DelayedFetch;
use crate::node::reads::types::{LocalMemoryRead, PartitionReadRequest, PartitionReadResult};
use crate::shard::{FetchError, Isolation, LogBounds, PeekPosition, PeekResult};

/// Buffers reused by successive fetches on one connection.
pub(crate) struct FetchScratch<R: Runtime> {
    pub(crate) targets: Vec<FetchTarget>,
    /// The record bytes of all targets.
    pub(crate) pieces: Vec<RecordBytes<R>>,
    /// The partition that the previous full fetch read first.
    previous_first: Option<PartitionKey>,
}

impl<R: Runtime> Default for FetchScratch<R> {
    fn default() -> Self {
        FetchScratch {
            targets: Default::default(),
            pieces: Default::default(),
            previous_first: Default::default(),
        }
    }
}

impl<R: Runtime> FetchScratch<R> {
    /// Clears the buffers and shrinks them to their maximum retained capacity.
    pub(crate) fn clear(&mut self) {
        self.targets.clear();
        self.pieces.clear();
        self.targets.shrink_to(FETCH_REUSED_PARTITIONS_MAX);
        self.pieces.shrink_to(FETCH_REUSED_PARTITIONS_MAX);
    }

    /// Returns the index of the partition to read first, or `None` if no partition has data. The others follow in
    /// request order, wrapping around.
    ///
    /// A fetch session rotates its partitions itself. A sessionless client may keep a fixed order, rotate it, or omit
    /// partitions for which it has enough data. To avoid starvation in all of these cases, the first position cycles
    /// through the readable partitions in key order, regardless of request order.
    pub(crate) fn choose_first(&mut self, mode: FetchSessionMode) -> Option<usize> {
        let readable = || self.targets.iter().enumerate().filter(|(_, t)| t.is_readable());
        if matches!(mode, FetchSessionMode::Incremental { .. }) {
            return readable().next().map(|(index, _)| index);
        }
        let lowest = |above| readable().filter(|(_, t)| Some(t.key) > above).min_by_key(|(_, t)| t.key);
        let found = match self.previous_first {
            None => readable().next(),
            previous => lowest(previous).or_else(|| lowest(None)),
        };
        let (index, key) = found.map(|(index, target)| (index, target.key))?;
        self.previous_first = Some(key);
        Some(index)
    }
}

/// Iterates over all targets, starting at `index` and wrapping around.
pub(crate) fn iter_from(targets: &mut [FetchTarget], index: usize) -> impl Iterator<Item = &mut FetchTarget> {
    let (before, rest) = targets.split_at_mut(index);
    rest.iter_mut().chain(before)
}

/// Partitions that are read concurrently, as pairs of target index and byte limit.
pub(crate) type ReadRound = Vec<(usize, usize)>;

/// Divides `remaining` bytes among the unread partitions, starting at `first_index`. The partition at `first_index`
/// is included even if no bytes remain.
pub(crate) fn plan_round(targets: &mut [FetchTarget], first_index: usize, mut remaining: usize) -> ReadRound {
    let mut planned = ReadRound::new();
    for index in (first_index..targets.len()).chain(0..first_index) {
        let target = &mut targets[index];
        if !target.is_readable() || target.is_planned {
            continue;
        }
        if remaining == 0 && index != first_index {
            break;
        }
        let available = usize::try_from(target.available).unwrap_or(usize::MAX);
        let limit = available.min(target.bytes_max).min(remaining);
        target.is_planned = true;
        remaining -= limit;
        planned.push((index, limit));
    }
    planned
}

/// One partition of a fetch: the requested position, the partition's state and the result of the read.
pub(crate) struct FetchTarget {
    pub(crate) core: CoreId,
    pub(crate) key: PartitionKey,
    pub(crate) from: Offset,
    last_epoch: LeaderEpoch,
    pub(crate) bytes_max: usize,
    /// The consumer's isolation level.
    pub(crate) isolation: Isolation,
    /// The partition's error. If it is set, no offsets or records are returned.
    pub(crate) error: Option<ErrorCode>,
    /// The partition is unknown, unauthorized or a duplicate. As in Kafka, this error does not stop the fetch from
    /// waiting for the other partitions.
    pub(crate) is_skipped: bool,
    /// The current leader, returned as a hint to a client with stale metadata.
    pub(crate) leader: LeaderIdAndEpoch,
    pub(crate) bounds: Option<LogBounds>,
    /// The point at which the consumer's history diverges from this log. If it is set, no records are returned.
    pub(crate) diverging: Option<EpochEnd>,
    /// Whether this broker is a follower of the partition.
    is_follower: bool,
    /// The replica that the consumer should fetch from instead. If it is set, no records are returned.
    pub(crate) preferred_replica: Option<NodeId>,
    /// An estimate of the bytes available, which is never too low.
    pub(crate) available: u64,
    /// Whether the available data was in memory at the last peek.
    pub(crate) is_hot: bool,
    /// Whether the partition has been included in a read round of this fetch.
    pub(crate) is_planned: bool,
    /// The range of this partition's record bytes in [`FetchScratch::pieces`].
    pub(crate) pieces: Range<usize>,
    pub(crate) bytes: usize,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The partition's slot in the fetch session. Set only for incremental fetches.
    pub(crate) slot: u32,
    /// The topic's index in the fetch session. Set only for incremental fetches.
    pub(crate) topic: u32,
    /// Whether the response lists this partition. An incremental response omits unchanged partitions, and a full
    /// response omits all but the last of any duplicates.
    pub(crate) in_response: bool,
}

impl FetchTarget {
    /// Marks the partition as unauthorized. The fetch still waits for its other partitions.
    fn unauthorized(self) -> FetchTarget {
        FetchTarget { is_skipped: true, error: Some(ErrorCode::TopicAuthorizationFailed), ..self }
    }
}

/// Extracts the fetch parameters of one requested partition.
pub(crate) fn fetch_params(partition: &Partition) -> Asked {
    Asked {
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
        // An unknown topic ID has no name to authorize.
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
    requested: &Asked,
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
    target.error = if is_served {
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

impl FetchTarget {
    fn apply_peek(&mut self, found: Result<PeekResult, FetchError>) {
        match found {
            Ok(PeekResult { bounds, diverging: Some(_), .. }) if self.is_follower => {
                self.fail(&FetchError::OutOfRange(bounds));
            }
            Ok(PeekResult { bounds, bytes, is_in_memory: is_hot, diverging }) => {
                (self.bounds, self.diverging) = (Some(bounds), diverging);
                self.available = if self.preferred_replica.is_some() { 0 } else { bytes };
                self.is_hot = is_hot;
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Returns whether the client's leader metadata is stale, so that it should get a leader hint (KIP-951).
    pub(crate) fn needs_leader_hint(&self) -> bool {
        matches!(self.error, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch))
    }

    /// Returns whether the fetch must complete immediately to report an error, a divergence or a preferred replica.
    pub(crate) fn is_urgent(&self) -> bool {
        !self.is_skipped
            && (self.error.is_some() || self.diverging.is_some() || self.preferred_replica.is_some())
    }

    fn position(&self) -> PeekPosition {
        PeekPosition {
            key: self.key,
            from: self.from,
            last_epoch: self.last_epoch,
            isolation: self.isolation,
        }
    }

    pub(crate) fn fail(&mut self, error: &FetchError) {
        self.error = Some(match error {
            FetchError::OutOfRange(_) if self.is_follower => ErrorCode::NotLeaderOrFollower,
            error => errors::from_fetch_error(error),
        });
        self.available = 0;
    }

    /// Stores a read result and appends its record bytes to `all`. Returns the number of bytes read.
    pub(crate) fn apply_read_into<R: Runtime>(
        &mut self,
        all: &mut Vec<RecordBytes<R>>,
        result: Result<PartitionReadResult<R>, FetchError>,
    ) -> usize {
        self.apply_read(result.map(|PartitionReadResult { bounds, pieces, aborted }| {
            let start = all.len();
            all.extend(pieces);
            let bytes = all[start..].iter().map(|piece| piece.bytes().len()).sum();
            LocalMemoryRead { bounds, pieces: start..all.len(), bytes, aborted }
        }))
    }

    /// Stores a read result. Returns the number of bytes read.
    pub(crate) fn apply_read(&mut self, read: Result<LocalMemoryRead, FetchError>) -> usize {
        match read {
            Ok(read) => {
                self.bounds = Some(read.bounds);
                self.pieces = read.pieces;
                self.bytes = read.bytes;
                self.aborted = read.aborted;
            }
            Err(error) => self.fail(&error),
        }
        self.bytes
    }

    /// Returns whether the partition has data to read and no error.
    pub(crate) fn is_readable(&self) -> bool {
        self.error.is_none() && self.available > 0
    }

    pub(crate) fn read_request(&self, limit: usize) -> PartitionReadRequest {
        PartitionReadRequest {
            key: self.key,
            from: self.from,
            bytes_max: self.bytes_max.min(limit),
            isolation: self.isolation,
        }
    }
}

/// Returns the other cores that own partitions of this fetch, sorted and deduplicated.
pub(crate) fn other_cores<R: Runtime>(core: &Core<R>, targets: &[FetchTarget]) -> SmallVec<[CoreId; 4]> {
    let mut cores: SmallVec<[CoreId; 4]> = SmallVec::new();
    for target in targets.iter().filter(|t| t.error.is_none() && t.core != core.id) {
        if let Err(at) = cores.binary_search(&target.core) {
            cores.insert(at, target.core);
        }
    }
    cores
}

/// Refreshes the offsets and available bytes of this core's partitions, without reading records.
pub(crate) fn peek_local<R: Runtime>(core: &Core<R>, targets: &mut [FetchTarget]) {
    for target in targets.iter_mut().filter(|t| t.error.is_none() && t.core == core.id) {
        target.apply_peek(core.peek_for_consumer(target.position()));
    }
}

/// Refreshes the offsets and available bytes of all partitions, on every core.
pub(crate) async fn peek<R: Runtime>(core: &Rc<Core<R>>, targets: &mut [FetchTarget]) {
    peek_local(core, targets);
    for owner in other_cores(core, targets) {
        let mut remote: Vec<&mut FetchTarget> =
            targets.iter_mut().filter(|t| t.error.is_none() && t.core == owner).collect();
        let requested = remote.iter().map(|t| t.position()).collect();
        let peeked = core.peek_all(owner, requested).await;
        remote.iter_mut().zip(peeked).for_each(|(target, peeked)| target.apply_peek(peeked));
    }
}

/// Registers a delayed fetch that watches the partitions on their owning cores.
pub(crate) fn delay<R: Runtime>(core: &Rc<Core<R>>, targets: &[FetchTarget]) -> DelayedFetch<R> {
    let mut delayed = core.delay_fetch();
    for owner in std::iter::once(core.id).chain(other_cores(core, targets)) {
        delayed.watch(owner, targets.iter().filter(|t| t.error.is_none() && t.core == owner).map(|t| t.key));
    }
    delayed
}
