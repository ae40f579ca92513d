//! The null broker's topics and stored records.

use std::collections::VecDeque;
use std::net::SocketAddr;

use base::record::BatchHeader;
use base::{LeaderEpoch, Offset};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use uuid::Uuid;

use super::KEEP_BYTES_MAX;

/// Maximum number of partitions per topic.
const PARTITIONS_MAX: i32 = 100_000;

/// The null broker's state.
#[derive(Debug)]
pub(super) struct State {
    pub(super) address: SocketAddr,
    /// The topics, in ascending order of ID.
    pub(super) topics: Vec<Topic>,
    ids: FxHashMap<String, Uuid>,
    last_id: u128,
    pub(super) producers: i64,
    keep: bool,
    #[cfg(test)]
    pub(super) plant: Option<super::tests::InjectedFault>,
    /// The number of partitions in each Produce request.
    #[cfg(test)]
    pub(super) request_widths: Vec<usize>,
    kept_bytes: u64,
    appended: u64,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) partitions: Vec<Log>,
}

/// One partition's log.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The log start offset.
    pub(super) start: i64,
    pub(super) end: i64,
    /// The stored batches in offset order. Empty unless the broker keeps records.
    pub(super) batches: VecDeque<StoredBatch>,
}

/// A batch and its base offset.
#[derive(Clone, Debug)]
pub(super) struct StoredBatch {
    pub(super) base: i64,
    pub(super) bytes: Bytes,
}

impl StoredBatch {
    /// Copies a batch and sets its base offset.
    pub(super) fn at(base: i64, batch: &[u8]) -> StoredBatch {
        let mut bytes = batch.to_vec();
        BatchHeader::peek_mut(&mut bytes).expect("a header").stamp(Offset(base), LeaderEpoch(0));
        StoredBatch { base, bytes: bytes.into() }
    }

    fn last(&self) -> i64 {
        BatchHeader::peek(&self.bytes).map_or(self.base, |header| header.last_offset().0)
    }
}

impl State {
    pub(super) fn new(address: SocketAddr, keep: bool) -> State {
        State {
            address,
            topics: Vec::new(),
            ids: FxHashMap::default(),
            last_id: 0,
            producers: 0,
            keep,
            #[cfg(test)]
            plant: None,
            #[cfg(test)]
            request_widths: Vec::new(),
            kept_bytes: 0,
            appended: 0,
        }
    }

    /// Returns the number of batches appended so far.
    pub(super) fn appended(&self) -> u64 {
        self.appended
    }

    /// Whether a topic was ever created.
    pub(super) fn has_topics(&self) -> bool {
        self.last_id > 0
    }

    /// The position of a topic, found by name or, if the name is empty, by ID.
    pub(super) fn find(&self, name: &str, id: Uuid) -> Option<usize> {
        let id = if name.is_empty() { id } else { *self.ids.get(name)? };
        self.topics.binary_search_by_key(&id, |topic| topic.id).ok()
    }

    pub(super) fn named(&self, name: &str) -> Option<&Topic> {
        self.find(name, Uuid::nil()).map(|at| &self.topics[at])
    }

    pub(super) fn create(&mut self, name: &str, partitions: i32) -> Uuid {
        let partitions = (0..partitions.clamp(1, PARTITIONS_MAX)).map(|_| Log::default()).collect();
        // Never reuse a topic ID, so that an old producer cannot write to a new topic.
        self.last_id += 1;
        let id = Uuid::from_u128(self.last_id << 64);
        self.ids.insert(name.to_owned(), id);
        self.topics.push(Topic { name: name.to_string(), id, partitions });
        id
    }

    /// Deletes the topics that match `is_named`, and their records.
    pub(super) fn delete(&mut self, is_named: impl Fn(&Topic) -> bool) {
        let kept = &mut self.kept_bytes;
        self.topics.retain(|topic| {
            let goes = is_named(topic);
            if goes {
                self.ids.remove(&topic.name);
                let batches = topic.partitions.iter().flat_map(|log| &log.batches);
                *kept -= batches.map(|batch| batch.bytes.len() as u64).sum::<u64>();
            }
            !goes
        });
    }

    /// Appends a batch to partition `index` of topic `at` and returns its base offset. Returns `None` if the
    /// partition does not exist or the batch is malformed.
    pub(super) fn append(&mut self, at: usize, index: i32, batch: &[u8]) -> Option<i64> {
        let log = self.topics[at].partitions.get_mut(usize::try_from(index).ok()?)?;
        let base = log.end;
        log.end += i64::from(BatchHeader::peek(batch)?.record_count());
        self.appended += 1;
        if self.keep {
            log.batches.push_back(StoredBatch::at(base, batch));
            self.kept_bytes += batch.len() as u64;
            #[cfg(test)]
            if let Some(plant) = self.plant {
                plant.spoil(log);
            }
            while self.kept_bytes > KEEP_BYTES_MAX
                && let Some(oldest) = log.batches.pop_front()
            {
                self.kept_bytes -= oldest.bytes.len() as u64;
                log.start = log.batches.front().map_or(log.end, |batch| batch.base);
            }
        }
        Some(base)
    }
}

impl Log {
    /// Returns the batches from `offset` on, up to `bytes_max` in total. The first batch is returned even if it is
    /// larger.
    pub(super) fn read(&self, offset: i64, bytes_max: usize) -> impl Iterator<Item = &Bytes> {
        let from = self.batches.partition_point(|batch| batch.last() < offset);
        let mut taken = 0;
        self.batches.range(from..).map(|batch| &batch.bytes).take_while(move |bytes| {
            let first = taken == 0;
            taken += bytes.len();
            first || taken <= bytes_max
        })
    }
}
