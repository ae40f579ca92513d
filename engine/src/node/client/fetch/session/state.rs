//! A fetch session: the partitions that a client fetches, and the partition states that the client last received.

use std::cell::OnceCell;
use std::rc::Rc;

use base::{CoreId, TopicId};
use rustc_hash::FxHashMap;
use slab::Slab;

use super::watch::{FiredSlots, Watch, Watchers};

/// The estimated memory per partition of a session, including spare capacity in its maps and lists.
const PARTITION_BYTES: usize = 240;

/// The estimated memory per topic of a session, excluding the topic's name.
const TOPIC_BYTES: usize = 192;

/// The cached high watermark after an error. It differs from any real value, so the next response includes the
/// partition.
const UNKNOWN: i64 = -1;

/// Marks a row of a full fetch whose partition is listed again later.
const REPEATED: u32 = u32::MAX;

/// A topic as a fetch request identifies it. A session uses only one of the two forms.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum TopicRef<'a> {
    /// By name, up to Fetch version 12.
    Name(&'a str),
    /// By ID, from Fetch version 13.
    Id(TopicId),
}

/// The fetch parameters that a client sent for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartitionFetchParams {
    /// The partition index.
    pub(crate) partition: i32,
    /// The client's current leader epoch, or −1 if it has none.
    pub(crate) leader_epoch: i32,
    /// The offset to read from.
    pub(crate) offset: i64,
    /// The epoch of the last fetched record, or −1 if there is none.
    pub(crate) last_epoch: i32,
    /// The maximum bytes to return for this partition.
    pub(crate) bytes_max: i32,
}

/// The parts of a partition's fetch result that decide whether an incremental response includes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PartitionFetchStatus {
    /// The high watermark, or −1 on an error.
    pub(crate) high_watermark: i64,
    /// The last stable offset, or −1 on an error.
    pub(crate) last_stable: i64,
    /// The log start offset, or −1 on an error.
    pub(crate) log_start: i64,
    /// The size of the returned records.
    pub(crate) bytes: usize,
    /// Whether the result is an error or a diverging epoch. A response always includes such a result, and also the
    /// partition's next normal result.
    pub(crate) special: bool,
    /// Whether the fetch offset is at the end of the log, so that the result holds until the log changes.
    pub(crate) is_at_end: bool,
}

#[derive(Debug)]
struct Topic {
    name: TopicName,
    partitions: u32,
}

#[derive(Clone, Debug)]
enum TopicName {
    Name(Rc<str>),
    Id(TopicId),
}

impl TopicName {
    fn bytes(&self) -> usize {
        match self {
            TopicName::Name(name) => TOPIC_BYTES + name.len(),
            TopicName::Id(_) => TOPIC_BYTES,
        }
    }
}

#[derive(Debug)]
struct Entry {
    topic: u32,
    asked: PartitionFetchParams,
    high_watermark: i64,
    last_stable: i64,
    log_start: i64,
    /// Partitions are served in ascending order of rank.
    rank: u64,
    /// Set if the partition is active. During a fetch, this is its position in `Session::active`.
    active_at: Option<u32>,
    core: CoreId,
    watch: Option<Watch>,
}

/// One client's fetch session. [`SessionCache`](super::SessionCache) manages its lifecycle.
#[derive(Debug, Default)]
pub(crate) struct Session {
    by_id: bool,
    topics: Slab<Topic>,
    names: FxHashMap<Rc<str>, u32>,
    ids: FxHashMap<TopicId, u32>,
    entries: Slab<Entry>,
    places: FxHashMap<(u32, i32), u32>,
    /// The slots of the partitions that a fetch must check.
    active: Vec<u32>,
    /// The slots of the latest full fetch, in request order.
    rows: Vec<u32>,
    /// Allocated on first use, because every connection has a session.
    fired: OnceCell<Rc<FiredSlots>>,
    next_rank: u64,
    /// See [`Session::begin_fetch`].
    view: u64,
    topic_bytes: usize,
    bytes: usize,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.wake_waiting_fetch();
    }
}

impl Session {
    /// Returns whether the session identifies topics by ID.
    #[must_use]
    pub(crate) fn is_by_id(&self) -> bool {
        self.by_id
    }

    /// Returns the number of partitions.
    #[must_use]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the session has no partitions.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a conservative estimate of the session's memory. The estimate is the session's peak size, so it does
    /// not shrink when partitions are removed.
    #[must_use]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the session holds far more memory than its current partitions need.
    pub(crate) fn is_oversized(&self) -> bool {
        self.bytes > 4 * (self.len().max(16) * PARTITION_BYTES + self.topic_bytes)
    }

    /// Returns the fetch parameters and the rank of the partition in `slot`.
    pub(crate) fn partition(&self, slot: u32) -> (PartitionFetchParams, u64) {
        let entry = &self.entries[slot as usize];
        (entry.asked, entry.rank)
    }

    /// Returns the index of the partition in `slot`, and its last reported high watermark, last stable offset and log
    /// start offset.
    #[inline]
    pub(crate) fn reported(&self, slot: u32) -> (i32, [i64; 3]) {
        let entry = &self.entries[slot as usize];
        (entry.asked.partition, [entry.high_watermark, entry.last_stable, entry.log_start])
    }

    /// Returns the slots of the latest full fetch, in request order.
    pub(crate) fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// Returns the core of each partition.
    pub(crate) fn cores(&self) -> impl Iterator<Item = CoreId> {
        self.entries.iter().map(|(_, entry)| entry.core)
    }

    /// Returns the slots of the partitions that a fetch must check.
    pub(crate) fn active(&self) -> &[u32] {
        &self.active
    }

    pub(crate) fn fired(&self) -> Rc<FiredSlots> {
        self.fired.get_or_init(Rc::default).clone()
    }

    /// Lets a fetch that still waits notice that it has lost the session.
    pub(super) fn wake_waiting_fetch(&self) {
        if let Some(fired) = self.fired.get() {
            fired.signal.notify();
        }
    }

    /// Activates the partitions that have changed, and sorts the active ones into serving order. `view` identifies all
    /// other inputs of the results, such as the metadata. A new view activates every partition.
    pub(crate) fn begin_fetch(&mut self, view: u64) {
        if std::mem::replace(&mut self.view, view) != view {
            for (slot, entry) in &mut self.entries {
                entry.activate(slot as u32, &mut self.active);
            }
        }
        while self.next_fired().is_some() {}
        self.active.sort_unstable_by_key(|&slot| self.entries[slot as usize].rank);
        for (position, &slot) in (0..).zip(&self.active) {
            self.entries[slot as usize].active_at = Some(position);
        }
    }

    /// Activates a partition whose watch has fired, and returns its position in [`Session::active`].
    pub(crate) fn next_fired(&mut self) -> Option<usize> {
        loop {
            let slot = self.fired.get()?.slots.borrow_mut().pop()?;
            if let Some(entry) = self.entries.get_mut(slot as usize) {
                return Some(entry.activate(slot, &mut self.active) as usize);
            }
        }
    }

    /// Records the core of a partition, and watches for its next change unless it has an error.
    pub(crate) fn watch(&mut self, slot: u32, core: CoreId, watchers: Option<&Rc<Watchers>>) {
        let entry = &mut self.entries[slot as usize];
        entry.core = core;
        entry.watch = watchers.map(|watchers| watchers.arm(self.fired.get_or_init(Rc::default), slot));
    }

    /// Returns the session-local number of the topic of the partition in `slot`.
    #[must_use]
    #[inline]
    pub(crate) fn topic_of(&self, slot: u32) -> u32 {
        self.entries[slot as usize].topic
    }

    /// Returns the topic with this session-local number.
    #[must_use]
    pub(crate) fn topic(&self, number: u32) -> TopicRef<'_> {
        match &self.topics[number as usize].name {
            TopicName::Name(name) => TopicRef::Name(name),
            TopicName::Id(id) => TopicRef::Id(*id),
        }
    }

    /// Records a partition's fetch result, and returns whether the response must include it. Call this for every
    /// active partition in serving order, and then call [`Session::answered`].
    pub(crate) fn tell(&mut self, slot: u32, outcome: &PartitionFetchStatus) -> bool {
        let entry = &mut self.entries[slot as usize];
        // A partition that returned records moves to the end of the serving order, so that the others are not starved.
        if outcome.bytes > 0 {
            entry.rank = self.next_rank;
            self.next_rank += 1;
        }
        if outcome.is_at_end {
            assert!(entry.watch.is_some(), "an idle partition must be watched");
            entry.active_at = None;
        }
        entry.tell(outcome)
    }

    /// Finishes a response.
    pub(crate) fn answered(&mut self) {
        self.prune_active();
    }

    fn prune_active(&mut self) {
        self.active
            .retain(|&slot| self.entries.get(slot as usize).is_some_and(|entry| entry.active_at.is_some()));
    }

    /// Replaces the partitions with those of a full fetch. An idle partition with unchanged parameters stays idle,
    /// wherever it is listed. If a partition is repeated, its last entry wins.
    ///
    /// Returns false as soon as `may_use` refuses the session's size in bytes. The session is then empty.
    pub(crate) fn list<'t, P: ExactSizeIterator<Item = PartitionFetchParams>>(
        &mut self,
        by_id: bool,
        topics: impl Iterator<Item = (TopicRef<'t>, P)>,
        may_use: impl Fn(usize) -> bool,
    ) -> bool {
        self.by_id = by_id;
        self.rows.clear();
        let (first_rank, mut has_repeats, mut expected) = (self.next_rank, false, 0);
        for (topic, partitions) in topics.filter(|(_, partitions)| partitions.len() > 0) {
            let number = self.number_of(topic).unwrap_or_else(|| self.add_topic(topic));
            for asked in partitions {
                // Clients keep or rotate their order, so the next slot usually saves the lookup.
                let slot = match self.entries.get(expected as usize) {
                    Some(entry) if entry.topic == number && entry.asked == asked => expected,
                    _ if may_use(self.bytes) => self.upsert(number, asked),
                    _ => {
                        *self = Session::default();
                        return false;
                    }
                };
                let rank = std::mem::replace(&mut self.entries[slot as usize].rank, self.next_rank);
                if (first_rank..self.next_rank).contains(&rank) {
                    self.rows[(rank - first_rank) as usize] = REPEATED;
                    has_repeats = true;
                }
                self.rows.push(slot);
                self.next_rank += 1;
                expected = slot + 1;
            }
        }
        if has_repeats {
            self.rows.retain(|&slot| slot != REPEATED);
            self.rows.shrink_to_fit();
        }
        if self.rows.len() < self.entries.len() {
            for slot in 0..self.entries.capacity() {
                if self.entries.get(slot).is_some_and(|entry| entry.rank < first_rank) {
                    self.remove(slot as u32);
                }
            }
            self.prune_active();
        }
        true
    }

    /// Adds a partition or updates its fetch parameters.
    pub(super) fn ask(&mut self, topic: TopicRef<'_>, asked: PartitionFetchParams) {
        let number = self.number_of(topic).unwrap_or_else(|| self.add_topic(topic));
        self.upsert(number, asked);
        self.next_rank += 1;
    }

    /// Returns the partition's slot. A new partition gets `next_rank`, which the caller must advance.
    fn upsert(&mut self, topic: u32, asked: PartitionFetchParams) -> u32 {
        if let Some(&slot) = self.places.get(&(topic, asked.partition)) {
            let entry = &mut self.entries[slot as usize];
            if std::mem::replace(&mut entry.asked, asked) != asked {
                entry.activate(slot, &mut self.active);
            }
            return slot;
        }
        let slot = self.entries.insert(Entry {
            topic,
            asked,
            high_watermark: UNKNOWN,
            last_stable: UNKNOWN,
            log_start: UNKNOWN,
            rank: self.next_rank,
            active_at: None,
            core: CoreId::default(),
            watch: None,
        }) as u32;
        self.entries[slot as usize].activate(slot, &mut self.active);
        self.places.insert((topic, asked.partition), slot);
        self.topics[topic as usize].partitions += 1;
        self.bytes = self.bytes.max(self.entries.len() * PARTITION_BYTES + self.topic_bytes);
        slot
    }

    /// Removes the given partitions, ignoring those that are not in the session.
    pub(super) fn forget<'t>(&mut self, gone: impl Iterator<Item = (TopicRef<'t>, i32)>) {
        for (topic, partition) in gone {
            if let Some(&slot) =
                self.number_of(topic).and_then(|number| self.places.get(&(number, partition)))
            {
                self.remove(slot);
            }
        }
        self.prune_active();
    }

    fn remove(&mut self, slot: u32) {
        let entry = self.entries.remove(slot as usize);
        self.places.remove(&(entry.topic, entry.asked.partition));
        let topic = &mut self.topics[entry.topic as usize];
        topic.partitions -= 1;
        if topic.partitions == 0 {
            let name = self.topics.remove(entry.topic as usize).name;
            self.topic_bytes -= name.bytes();
            match name {
                TopicName::Name(name) => self.names.remove(&name),
                TopicName::Id(id) => self.ids.remove(&id),
            };
        }
    }

    fn number_of(&self, topic: TopicRef<'_>) -> Option<u32> {
        match topic {
            TopicRef::Name(name) => self.names.get(name).copied(),
            TopicRef::Id(id) => self.ids.get(&id).copied(),
        }
    }

    fn add_topic(&mut self, topic: TopicRef<'_>) -> u32 {
        let name = match topic {
            TopicRef::Name(name) => TopicName::Name(Rc::from(name)),
            TopicRef::Id(id) => TopicName::Id(id),
        };
        self.topic_bytes += name.bytes();
        let number = self.topics.insert(Topic { name: name.clone(), partitions: 0 }) as u32;
        match name {
            TopicName::Name(name) => self.names.insert(name, number),
            TopicName::Id(id) => self.ids.insert(id, number),
        };
        number
    }
}

impl Entry {
    fn activate(&mut self, slot: u32, active: &mut Vec<u32>) -> u32 {
        *self.active_at.get_or_insert_with(|| {
            active.push(slot);
            active.len() as u32 - 1
        })
    }

    fn tell(&mut self, outcome: &PartitionFetchStatus) -> bool {
        let news = outcome.bytes > 0
            || outcome.special
            || self.high_watermark != outcome.high_watermark
            || self.log_start != outcome.log_start;
        self.high_watermark = if outcome.special { UNKNOWN } else { outcome.high_watermark };
        self.log_start = outcome.log_start;
        self.last_stable = outcome.last_stable;
        news
    }
}
