//! A fetch session: the partitions that a client fetches, and the partition states that the client last received.

use std::rc::Rc;

use base::TopicId;
use rustc_hash::FxHashMap;
use slab::Slab;

/// The estimated memory per partition of a session, including spare capacity in its maps and lists.
const PARTITION_BYTES: usize = 160;

/// The estimated memory per topic of a session, excluding the topic's name.
const TOPIC_BYTES: usize = 192;

/// The cached high watermark after an error. It differs from any real value, so the next response includes the
/// partition.
const UNKNOWN: i64 = -1;

/// A topic as a fetch request identifies it. A session uses only one of the two forms.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum TopicRef<'a> {
    /// By name, up to Fetch version 12.
    Name(&'a str),
    /// By ID, from Fetch version 13.
    Id(TopicId),
}

/// The fetch parameters that a client sent for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionFetchParams {
    /// The partition index.
    pub partition: i32,
    /// The client's current leader epoch, or −1 if it has none.
    pub leader_epoch: i32,
    /// The offset to read from.
    pub offset: i64,
    /// The epoch of the last fetched record, or −1 if there is none.
    pub last_epoch: i32,
    /// The maximum bytes to return for this partition.
    pub bytes_max: i32,
}

/// The parts of a partition's fetch result that decide whether an incremental response includes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionFetchStatus {
    /// The high watermark, or −1 on an error.
    pub high_watermark: i64,
    /// The log start offset, or −1 on an error.
    pub log_start: i64,
    /// The size of the returned records.
    pub bytes: usize,
    /// Whether the result is an error or a diverging epoch. A response always includes such a result, and also the
    /// partition's next normal result.
    pub special: bool,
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
    log_start: i64,
    /// Whether the partition has records in the response being built.
    gave: bool,
}

/// One client's fetch session. [`SessionCache`](super::SessionCache) manages its lifecycle.
#[derive(Debug)]
pub struct Session {
    by_id: bool,
    topics: Slab<Topic>,
    names: FxHashMap<Rc<str>, u32>,
    ids: FxHashMap<TopicId, u32>,
    entries: Slab<Entry>,
    places: FxHashMap<(u32, i32), u32>,
    /// The partitions in the order in which they are served.
    order: Vec<u32>,
    /// A reusable buffer for rebuilding `order`.
    spare: Vec<u32>,
    /// The number of partitions with records in the response being built.
    gave: usize,
    topic_bytes: usize,
    bytes: usize,
}

impl Session {
    pub(super) fn new(by_id: bool) -> Session {
        Session {
            by_id,
            topics: Slab::new(),
            names: FxHashMap::default(),
            ids: FxHashMap::default(),
            entries: Slab::new(),
            places: FxHashMap::default(),
            order: Vec::new(),
            spare: Vec::new(),
            gave: 0,
            topic_bytes: 0,
            bytes: 0,
        }
    }

    /// Returns whether the session identifies topics by ID.
    #[must_use]
    pub fn is_by_id(&self) -> bool {
        self.by_id
    }

    /// Returns the number of partitions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the session has no partitions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a conservative estimate of the session's memory. The estimate is the session's peak size, so it does
    /// not shrink when partitions are removed.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns each partition's slot, topic and fetch parameters, in serving order.
    pub fn partitions(&self) -> impl Iterator<Item = (u32, TopicRef<'_>, &PartitionFetchParams)> {
        self.order.iter().map(|&slot| {
            let entry = &self.entries[slot as usize];
            (slot, self.topic(entry.topic), &entry.asked)
        })
    }

    /// Returns the session-local number of the topic of the partition in `slot`.
    #[must_use]
    pub fn topic_of(&self, slot: u32) -> u32 {
        self.entries[slot as usize].topic
    }

    /// Returns the topic with this session-local number.
    #[must_use]
    pub fn topic(&self, number: u32) -> TopicRef<'_> {
        match &self.topics[number as usize].name {
            TopicName::Name(name) => TopicRef::Name(name),
            TopicName::Id(id) => TopicRef::Id(*id),
        }
    }

    /// Records a partition's fetch result, and returns whether the response must include it. Call this for every
    /// partition, and then call [`Session::answered`].
    pub fn tell(&mut self, slot: u32, outcome: &PartitionFetchStatus) -> bool {
        let entry = &mut self.entries[slot as usize];
        // A request that opens a session may list a partition twice, so avoid counting it twice.
        self.gave -= usize::from(entry.gave);
        let news = entry.tell(outcome);
        self.gave += usize::from(entry.gave);
        news
    }

    /// Finishes a response. Partitions that returned records move to the end of the serving order, so that the others
    /// are not starved.
    pub fn answered(&mut self) {
        let gave = std::mem::take(&mut self.gave);
        if gave == 0 {
            return;
        }
        self.spare.clear();
        let entries = &self.entries;
        let of = |wanted: bool| {
            self.order.iter().copied().filter(move |&slot| entries[slot as usize].gave == wanted)
        };
        self.spare.extend(of(false));
        self.spare.extend(of(true));
        std::mem::swap(&mut self.order, &mut self.spare);
        let first = self.order.len() - gave;
        for slot in &self.order[first..] {
            self.entries[*slot as usize].gave = false;
        }
    }

    /// Adds a partition or updates its fetch parameters, and returns its slot.
    pub(super) fn ask(&mut self, topic: TopicRef<'_>, asked: PartitionFetchParams) -> u32 {
        let number = self.number_of(topic).unwrap_or_else(|| self.add_topic(topic));
        if let Some(&slot) = self.places.get(&(number, asked.partition)) {
            self.entries[slot as usize].asked = asked;
            return slot;
        }
        let (high_watermark, log_start) = (UNKNOWN, UNKNOWN);
        let entry = Entry { topic: number, asked, high_watermark, log_start, gave: false };
        let slot = self.entries.insert(entry) as u32;
        self.places.insert((number, asked.partition), slot);
        self.order.push(slot);
        self.topics[number as usize].partitions += 1;
        self.bytes = self.bytes.max(self.entries.len() * PARTITION_BYTES + self.topic_bytes);
        slot
    }

    /// Removes the given partitions, ignoring those that are not in the session.
    pub(super) fn forget<'t>(&mut self, gone: impl Iterator<Item = (TopicRef<'t>, i32)>) {
        let before = self.entries.len();
        for (topic, partition) in gone {
            let Some(number) = self.number_of(topic) else { continue };
            let Some(slot) = self.places.remove(&(number, partition)) else { continue };
            self.entries.remove(slot as usize);
            let topic = &mut self.topics[number as usize];
            topic.partitions -= 1;
            if topic.partitions == 0 {
                let name = self.topics.remove(number as usize).name;
                self.topic_bytes -= name.bytes();
                match name {
                    TopicName::Name(name) => self.names.remove(&name),
                    TopicName::Id(id) => self.ids.remove(&id),
                };
            }
        }
        if self.entries.len() < before {
            let entries = &self.entries;
            self.order.retain(|&slot| entries.contains(slot as usize));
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
    fn tell(&mut self, outcome: &PartitionFetchStatus) -> bool {
        let news = outcome.bytes > 0
            || outcome.special
            || self.high_watermark != outcome.high_watermark
            || self.log_start != outcome.log_start;
        self.high_watermark = if outcome.special { UNKNOWN } else { outcome.high_watermark };
        self.log_start = outcome.log_start;
        self.gave = outcome.bytes > 0;
        news
    }
}
