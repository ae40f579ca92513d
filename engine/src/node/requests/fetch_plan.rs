//! What one Fetch asks for, and what was found of it.

use std::ops::Range;
use std::rc::Rc;

use rustc_hash::FxHashSet;
use smallvec::SmallVec;
use wire::fetch::{Partition, Request};
use wire::{ErrorCode, LeaderIdAndEpoch};

use super::errors;
use super::fetch_footing::Footing;
use super::fetch_reader::Reader;
use crate::base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, TopicId};
use crate::fetch::{Asked, Session, TopicRef};
use crate::io::Runtime;
use crate::log::EpochEnd;
use crate::log::index::AbortedTxn;
use crate::metadata::Image;
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::connection::piece::Piece;
use crate::node::core::Core;
use crate::node::limits::FETCH_KEPT_MAX;
use crate::node::purgatory::fetch::DelayedFetch;
use crate::node::reads::want::{Gave, Read, ReadWant};
use crate::shard::{Bounds, FetchError, Glance, Isolation, Place};

/// Memory that the fetches of one connection use again and again.
pub(crate) struct FetchScratch<R: Runtime> {
    pub(crate) wants: Vec<Want>,
    /// The record bytes of all of them.
    pub(crate) pieces: Vec<Piece<R>>,
    /// What the last fetch without a session was read from first.
    led: Option<PartitionKey>,
}

impl<R: Runtime> Default for FetchScratch<R> {
    fn default() -> Self {
        FetchScratch { wants: Default::default(), pieces: Default::default(), led: Default::default() }
    }
}

impl<R: Runtime> FetchScratch<R> {
    /// Forgets what the last fetch left, and memory beyond what is kept.
    pub(crate) fn clear(&mut self) {
        self.wants.clear();
        self.pieces.clear();
        self.wants.shrink_to(FETCH_KEPT_MAX);
        self.pieces.shrink_to(FETCH_KEPT_MAX);
    }

    /// The place of the partition that is read first, if there is anything to read. The others follow in
    /// request order, and then those before it.
    ///
    /// A session's order gives each its turn. Without one a client may name its partitions in the same order
    /// each time, or take turns itself, and leave out what it has enough of: so whatever the order of the
    /// request, each that has anything leads once in a round, in the order of their keys.
    pub(crate) fn lead(&mut self, footing: Footing) -> Option<usize> {
        let readable = || self.wants.iter().enumerate().filter(|(_, w)| w.is_readable());
        if matches!(footing, Footing::GoesOn { .. }) {
            return readable().next().map(|(place, _)| place);
        }
        let lowest = |above| readable().filter(|(_, w)| Some(w.key) > above).min_by_key(|(_, w)| w.key);
        let found = match self.led {
            None => readable().next(),
            led => lowest(led).or_else(|| lowest(None)),
        };
        let (place, key) = found.map(|(place, want)| (place, want.key))?;
        self.led = Some(key);
        Some(place)
    }
}

/// All of them from this place on, and then those before it.
pub(crate) fn round(wants: &mut [Want], place: usize) -> impl Iterator<Item = &mut Want> {
    let (before, rest) = wants.split_at_mut(place);
    rest.iter_mut().chain(before)
}

/// Partitions that are read together: their places, and how many bytes each may give.
pub(crate) type Wave = Vec<(usize, usize)>;

/// Deals `left` bytes out to partitions that were not read yet, from place `lead` on. The first of all has its turn
/// even without any.
pub(crate) fn deal(wants: &mut [Want], lead: usize, mut left: usize) -> Wave {
    let mut wave = Wave::new();
    for place in (lead..wants.len()).chain(0..lead) {
        let want = &mut wants[place];
        if !want.is_readable() || want.dealt {
            continue;
        }
        if left == 0 && place != lead {
            break;
        }
        let there = usize::try_from(want.available).unwrap_or(usize::MAX);
        let limit = there.min(want.bytes_max).min(left);
        want.dealt = true;
        left -= limit;
        wave.push((place, limit));
    }
    wave
}

/// One partition of a fetch.
pub(crate) struct Want {
    pub(crate) core: CoreId,
    pub(crate) key: PartitionKey,
    pub(crate) from: Offset,
    last_epoch: LeaderEpoch,
    pub(crate) bytes_max: usize,
    /// What the reader wants to see of transactions.
    pub(crate) isolation: Isolation,
    /// Why it is not served; then nothing else counts.
    pub(crate) error: Option<ErrorCode>,
    /// It did not exist when the request came. The others are waited for all the same, as Kafka does.
    pub(crate) unknown: bool,
    /// Who leads it, for a client whose idea of that is another.
    pub(crate) leader: LeaderIdAndEpoch,
    pub(crate) bounds: Option<Bounds>,
    /// Where the reader's log leaves ours; then it gets no records.
    pub(crate) diverging: Option<EpochEnd>,
    /// This broker follows it.
    is_follower: bool,
    /// Who should be asked instead; then it gets no records either.
    pub(crate) nearer: Option<NodeId>,
    /// Bytes that there would be, roughly, and never less.
    pub(crate) available: u64,
    /// Whether that came from memory, at the last look.
    pub(crate) is_hot: bool,
    /// It is being read for this answer, or was.
    pub(crate) dealt: bool,
    /// Its places in the list of pieces.
    pub(crate) pieces: Range<usize>,
    pub(crate) bytes: usize,
    /// The aborted transactions that touch them, for who reads committed ones.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// Its place in the session that the request goes on with, and its topic's number there.
    pub(crate) slot: u32,
    pub(crate) topic: u32,
    /// Whether the answer names it: within a session if there is news, else unless the request names it again later.
    pub(crate) told: bool,
}

impl Want {
    /// Its reader may not read it. Others are waited for all the same.
    fn forbidden(self) -> Want {
        Want { unknown: true, error: Some(ErrorCode::TopicAuthorizationFailed), ..self }
    }
}

/// What a request asks of one partition.
pub(crate) fn asked_of(partition: &Partition) -> Asked {
    Asked {
        partition: partition.partition,
        leader_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_epoch: partition.last_fetched_epoch,
        bytes_max: partition.partition_max_bytes,
    }
}

/// So many partitions are held against each other one by one, which takes no memory.
const COMPARED_MAX: usize = 32;

/// Finds the partitions of a request, in its order. Of one that it names several times only the last word counts.
pub(crate) fn resolve<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    version: i16,
    reader: Reader<'_>,
    request: &Request<'_>,
    out: &mut Vec<Want>,
) {
    out.clear();
    let image = catalog.image();
    for topic in &request.topics {
        let by_id = version >= 13;
        let entry =
            if by_id { catalog.topic_by_id(TopicId(topic.topic_id)) } else { catalog.topic(topic.topic) };
        // By an id that is not there nothing is named that could be judged.
        let name = entry.map_or(topic.topic, |entry| &entry.topic.name);
        let may = (by_id && entry.is_none()) || reader.may_read(name);
        for partition in &topic.partitions {
            let want = want((core, image, reader), entry.filter(|_| may), by_id, &asked_of(&partition));
            out.push(if may { want } else { want.forbidden() });
        }
    }
    leave_out_repeated(out);
}

fn leave_out_repeated(wants: &mut [Want]) {
    let mut seen = FxHashSet::default();
    let has_many = wants.len() > COMPARED_MAX;
    for place in (0..wants.len()).rev() {
        let (before, later) = wants.split_at_mut(place + 1);
        let want = &mut before[place];
        // Topics that are not known have no key of their own.
        let is_known = want.key.topic != TopicId::ZERO;
        let is_repeated = match has_many {
            true => !seen.insert(want.key),
            false => later.iter().any(|other| other.key == want.key),
        };
        if is_known && is_repeated {
            (want.told, want.unknown, want.error) = (false, true, Some(ErrorCode::InvalidRequest));
        }
    }
}

/// Finds the partitions of a session, in its order.
pub(crate) fn resolve_session<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    reader: Reader<'_>,
    session: &Session,
    out: &mut Vec<Want>,
) {
    out.clear();
    let image = catalog.image();
    // Partitions of one topic mostly stand together: its name is looked up once for a row of them.
    let mut last: Option<(TopicRef<'_>, Option<&Rc<TopicEntry>>, bool)> = None;
    for (slot, topic, asked) in session.partitions() {
        let (entry, may) = match last {
            Some((before, entry, may)) if before == topic => (entry, may),
            _ => match topic {
                TopicRef::Name(name) => (catalog.topic(name), reader.may_read(name)),
                TopicRef::Id(id) => {
                    let entry = catalog.topic_by_id(id);
                    (entry, entry.is_none_or(|entry| reader.may_read(&entry.topic.name)))
                }
            },
        };
        last = Some((topic, entry, may));
        let want = want((core, image, reader), entry.filter(|_| may), session.is_by_id(), asked);
        let want = if may { want } else { want.forbidden() };
        out.push(Want { slot, topic: session.topic_of(slot), ..want });
    }
}

fn want<R: Runtime>(
    (core, image, reader): (&Core<R>, &Image, Reader<'_>),
    entry: Option<&Rc<TopicEntry>>,
    by_id: bool,
    asked: &Asked,
) -> Want {
    let mut want = Want {
        core: core.id,
        key: PartitionKey { topic: entry.map_or(TopicId::ZERO, |e| e.topic.id), index: asked.partition },
        from: Offset(asked.offset),
        last_epoch: LeaderEpoch(asked.last_epoch),
        bytes_max: usize::try_from(asked.bytes_max).unwrap_or(0),
        isolation: Isolation::default(),
        error: None,
        unknown: false,
        leader: LeaderIdAndEpoch::default(),
        bounds: None,
        diverging: None,
        is_follower: false,
        nearer: None,
        available: 0,
        is_hot: true,
        dealt: false,
        pieces: 0..0,
        bytes: 0,
        aborted: Vec::new(),
        slot: 0,
        topic: 0,
        told: true,
    };
    let Some(entry) = entry else {
        want.unknown = true;
        want.error = Some(if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition });
        return want;
    };
    let state = usize::try_from(asked.partition).ok().and_then(|i| entry.topic.partitions.get(i));
    let Some(state) = state else {
        want.unknown = true;
        want.error = Some(ErrorCode::UnknownTopicOrPartition);
        return want;
    };
    want.core = core.node.core_of(state);
    want.leader = LeaderIdAndEpoch {
        leader_id: state.leader.map_or(-1, |node| node.0),
        leader_epoch: state.leader_epoch.0,
    };
    want.is_follower = !core.node.leads(state);
    let is_served = !want.is_follower || reader.takes_followers && core.node.holds(state);
    want.error = if is_served {
        check_epoch(asked.leader_epoch, state.leader_epoch.0)
    } else {
        Some(ErrorCode::NotLeaderOrFollower)
    };
    if !want.is_follower {
        want.nearer = reader.nearer(image, asked.partition, state);
    }
    want
}

/// What a client is told whose idea of the leader is not ours (KIP-320); −1 skips the check.
pub(crate) fn check_epoch(theirs: i32, ours: i32) -> Option<ErrorCode> {
    match theirs {
        -1 => None,
        epoch if epoch < ours => Some(ErrorCode::FencedLeaderEpoch),
        epoch if epoch > ours => Some(ErrorCode::UnknownLeaderEpoch),
        _ => None,
    }
}

impl Want {
    fn note(&mut self, found: Result<Glance, FetchError>) {
        match found {
            Ok(Glance { bounds, diverging: Some(_), .. }) if self.is_follower => {
                self.fail(&FetchError::OutOfRange(bounds));
            }
            Ok(Glance { bounds, bytes, is_hot, diverging }) => {
                (self.bounds, self.diverging) = (Some(bounds), diverging);
                self.available = if self.nearer.is_some() { 0 } else { bytes };
                self.is_hot = is_hot;
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Whether the client must look for the leader (KIP-951).
    pub(crate) fn is_misdirected(&self) -> bool {
        matches!(self.error, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch))
    }

    /// Whether the answer must not wait: there is an error, or the reader must go back or elsewhere.
    pub(crate) fn is_urgent(&self) -> bool {
        !self.unknown && (self.error.is_some() || self.diverging.is_some() || self.nearer.is_some())
    }

    fn place(&self) -> Place {
        Place { key: self.key, from: self.from, last_epoch: self.last_epoch, isolation: self.isolation }
    }

    pub(crate) fn fail(&mut self, error: &FetchError) {
        self.error = Some(match error {
            FetchError::OutOfRange(_) if self.is_follower => ErrorCode::NotLeaderOrFollower,
            error => errors::of_fetch(error),
        });
        self.available = 0;
    }

    /// Takes what was read for it, into the list of all record bytes; the bytes.
    pub(crate) fn take_into<R: Runtime>(
        &mut self,
        all: &mut Vec<Piece<R>>,
        gave: Result<Gave<R>, FetchError>,
    ) -> usize {
        self.take(gave.map(|Gave { bounds, pieces, aborted }| {
            let start = all.len();
            all.extend(pieces);
            let bytes = all[start..].iter().map(|piece| piece.bytes().len()).sum();
            Read { bounds, pieces: start..all.len(), bytes, aborted }
        }))
    }

    /// Takes what was read for it; the bytes.
    pub(crate) fn take(&mut self, read: Result<Read, FetchError>) -> usize {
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

    /// Whether there is anything to read for it.
    pub(crate) fn is_readable(&self) -> bool {
        self.error.is_none() && self.available > 0
    }

    pub(crate) fn read_want(&self, limit: usize) -> ReadWant {
        ReadWant {
            key: self.key,
            from: self.from,
            bytes_max: self.bytes_max.min(limit),
            isolation: self.isolation,
        }
    }
}

/// Other cores that a fetch needs, ascending, each once.
pub(crate) fn other_cores<R: Runtime>(core: &Core<R>, wants: &[Want]) -> SmallVec<[CoreId; 4]> {
    let mut cores: SmallVec<[CoreId; 4]> = SmallVec::new();
    for want in wants.iter().filter(|w| w.error.is_none() && w.core != core.id) {
        if let Err(at) = cores.binary_search(&want.core) {
            cores.insert(at, want.core);
        }
    }
    cores
}

/// Looks at the partitions of this core.
pub(crate) fn peek_here<R: Runtime>(core: &Core<R>, wants: &mut [Want]) {
    for want in wants.iter_mut().filter(|w| w.error.is_none() && w.core == core.id) {
        want.note(core.glance(want.place()));
    }
}

/// Looks at every partition.
pub(crate) async fn peek<R: Runtime>(core: &Rc<Core<R>>, wants: &mut [Want]) {
    peek_here(core, wants);
    for at in other_cores(core, wants) {
        let mut theirs: Vec<&mut Want> =
            wants.iter_mut().filter(|w| w.error.is_none() && w.core == at).collect();
        let asked = theirs.iter().map(|w| w.place()).collect();
        let peeked = core.peek_all(at, asked).await;
        theirs.iter_mut().zip(peeked).for_each(|(want, peeked)| want.note(peeked));
    }
}

/// Begins to wait for every partition, wherever it is.
pub(crate) fn delay<R: Runtime>(core: &Rc<Core<R>>, wants: &[Want]) -> DelayedFetch<R> {
    let mut delayed = core.delay_fetch();
    for at in std::iter::once(core.id).chain(other_cores(core, wants)) {
        delayed.add(at, wants.iter().filter(|w| w.error.is_none() && w.core == at).map(|w| w.key));
    }
    delayed
}
