//! The image's state for tiered storage, and the records that change it.
//!
//! | Kind | Record | Fields |
//! |---|---|---|
//! | 29 | store set | uuid store, list of uuid claims |
//! | 30 | topic enabled | topic uuid, u64 generation |
//! | 31 | topic retired | topic uuid, u64 generation |
//! | 32 | topic purged | topic uuid, u64 generation |
//! | 33 | log set | topic uuid, i32 index, i64 start, u64 start position, i64 expired below, i32 last epoch, object, u8 has second object, object if so |
//! | 50 | log set | as 33, then i64 max timestamp |
//! | 53 | delay changed | u8 variant, then the fields of [`DelayChange`] in order |
//! | 54 | uploads abandoned | topic uuid, i32 index, u64 generation, u64 uploader, i64 from, i64 to |
//! | 55 | orphans purged | as 54 |
//! | 56 | initial start set | topic uuid, i32 index, i64 offset, i32 leader epoch, list of i32 unreported replicas |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use base::{LeaderEpoch, NodeId, Offset, PartitionKey, SharedMap, TopicId};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list};
use super::remote_log::RemoteLog;
use super::remote_release::{
    AbandonedUploads, DelayChange, DeletionDelay, Release, TopicGeneration, put_key, read_key,
};

/// The cluster's area in the object store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteStore {
    /// A random ID, which is part of every object's name.
    pub id: Uuid,
    /// The cluster's latest claims, oldest first. Any other claim in the store was written by a copy of the cluster.
    pub claims: Vec<Uuid>,
}

/// How far retention had advanced on a partition's replicas when tiering was enabled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitialStart {
    /// The records below this offset had expired.
    pub offset: Offset,
    /// The latest leader epoch whose log is known to have had those records at those offsets.
    pub leader_epoch: LeaderEpoch,
    /// The replicas whose log start offsets are not included yet.
    pub unreported: Vec<NodeId>,
}

/// A change to the state of tiered storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RemoteRecord {
    /// Creates the cluster's area in the store, or replaces its claims.
    StoreSet(RemoteStore),
    /// Starts a generation without any uploads.
    TopicEnabled(TopicGeneration),
    /// Ends a generation and releases all its objects. Deleting a topic does the same.
    TopicRetired(TopicGeneration),
    /// Forgets a retired generation whose objects have been deleted.
    TopicPurged(TopicGeneration),
    /// Replaces a partition's remote log in the topic's current generation.
    LogSet(PartitionKey, Box<RemoteLog>),
    /// Changes the progress of the deletion delay.
    DelayChanged(DelayChange),
    /// Releases the orphans among some uploads.
    UploadsAbandoned(AbandonedUploads),
    /// Forgets abandoned uploads whose orphans have been deleted.
    OrphansPurged(AbandonedUploads),
    /// Replaces a partition's initial start in the topic's current generation.
    InitialStartSet(PartitionKey, InitialStart),
}

impl RemoteRecord {
    pub(super) fn kind(&self) -> u8 {
        match self {
            RemoteRecord::StoreSet(_) => 29,
            RemoteRecord::TopicEnabled(_) => 30,
            RemoteRecord::TopicRetired(_) => 31,
            RemoteRecord::TopicPurged(_) => 32,
            RemoteRecord::LogSet(_, log) if log.max_timestamp.is_some() => 50,
            RemoteRecord::LogSet(..) => 33,
            RemoteRecord::DelayChanged(_) => 53,
            RemoteRecord::UploadsAbandoned(_) => 54,
            RemoteRecord::OrphansPurged(_) => 55,
            RemoteRecord::InitialStartSet(..) => 56,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            RemoteRecord::StoreSet(store) => {
                out.extend_from_slice(store.id.as_bytes());
                put_list(out, &store.claims, |out, claim| out.extend_from_slice(claim.as_bytes()));
            }
            RemoteRecord::TopicEnabled(id)
            | RemoteRecord::TopicRetired(id)
            | RemoteRecord::TopicPurged(id) => {
                out.extend_from_slice(id.topic.0.as_bytes());
                out.extend_from_slice(&id.generation.to_be_bytes());
            }
            RemoteRecord::LogSet(key, log) => {
                out.extend_from_slice(key.topic.0.as_bytes());
                out.extend_from_slice(&key.index.to_be_bytes());
                log.encode(out);
            }
            RemoteRecord::DelayChanged(change) => change.encode(out),
            RemoteRecord::UploadsAbandoned(uploads) | RemoteRecord::OrphansPurged(uploads) => {
                uploads.encode(out)
            }
            RemoteRecord::InitialStartSet(key, initial) => {
                put_key(out, *key);
                out.extend_from_slice(&initial.offset.0.to_be_bytes());
                out.extend_from_slice(&initial.leader_epoch.0.to_be_bytes());
                put_list(out, &initial.unreported, |out, node| out.extend_from_slice(&node.0.to_be_bytes()));
            }
        }
    }

    /// Decodes the fields of a record, or returns `None` if `kind` is not a kind of this type.
    pub(super) fn decode(kind: u8, r: &mut Reader<'_>) -> Result<Option<RemoteRecord>, Malformed> {
        let generation = |r: &mut Reader<'_>| -> Result<TopicGeneration, Malformed> {
            Ok(TopicGeneration { topic: TopicId(r.uuid()?), generation: r.u64()? })
        };
        Ok(Some(match kind {
            29 => RemoteRecord::StoreSet(RemoteStore { id: r.uuid()?, claims: r.list(16, |r| r.uuid())? }),
            30 => RemoteRecord::TopicEnabled(generation(r)?),
            31 => RemoteRecord::TopicRetired(generation(r)?),
            32 => RemoteRecord::TopicPurged(generation(r)?),
            33 | 50 => {
                let key = PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? };
                RemoteRecord::LogSet(key, Box::new(RemoteLog::decode(r, kind == 50)?))
            }
            53 => RemoteRecord::DelayChanged(DelayChange::decode(r)?),
            54 => RemoteRecord::UploadsAbandoned(AbandonedUploads::decode(r)?),
            55 => RemoteRecord::OrphansPurged(AbandonedUploads::decode(r)?),
            56 => {
                let (key, offset, leader_epoch) = (read_key(r)?, Offset(r.i64()?), LeaderEpoch(r.i32()?));
                let unreported = r.list(4, |r| r.i32().map(NodeId))?;
                RemoteRecord::InitialStartSet(key, InitialStart { offset, leader_epoch, unreported })
            }
            _ => return Ok(None),
        }))
    }
}

/// A partition with uploads, and everything that is needed to find its objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemotePartition {
    /// The ID of the cluster's area in the store.
    pub store: Uuid,
    /// The partition.
    pub key: PartitionKey,
    /// The topic's current generation.
    pub generation: u64,
    /// The uploaded part of the log.
    pub log: RemoteLog,
    /// The offset of the partition's latest recorded DeleteRecords.
    pub deleted_below: Offset,
}

impl RemotePartition {
    /// The offsets that consumers may read from the store. The range may be empty.
    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        self.log.start.max(self.deleted_below)..self.log.end()
    }

    /// The log start offset of both tiers together, for a replica whose local log starts at `local_start`.
    #[must_use]
    pub fn log_start(&self, local_start: Offset) -> Offset {
        let offsets = self.offsets();
        if offsets.is_empty() { local_start } else { offsets.start.min(local_start) }
    }
}

/// The state of tiered storage. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RemoteStorage {
    store: Option<RemoteStore>,
    generations: Arc<BTreeMap<TopicId, u64>>,
    retired: Arc<BTreeSet<TopicGeneration>>,
    logs: SharedMap<PartitionKey, (PartitionKey, RemoteLog)>,
    initial_starts: Arc<BTreeMap<PartitionKey, InitialStart>>,
    abandoned: Arc<BTreeSet<AbandonedUploads>>,
    delay: DeletionDelay,
}

impl RemoteStorage {
    /// The cluster's area in the store, once a broker has created it.
    #[must_use]
    pub fn store(&self) -> Option<&RemoteStore> {
        self.store.as_ref()
    }

    /// A topic's current generation, or `None` if the topic is not tiered.
    #[must_use]
    pub fn generation(&self, topic: TopicId) -> Option<u64> {
        self.generations.get(&topic).copied()
    }

    /// The tiered topics, sorted by ID.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = TopicGeneration> {
        self.generations.iter().map(|(&topic, &generation)| TopicGeneration { topic, generation })
    }

    /// The generations whose objects await deletion.
    pub fn retired(&self) -> impl ExactSizeIterator<Item = TopicGeneration> {
        self.retired.iter().copied()
    }

    /// Returns whether no topic is tiered and no objects await deletion.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.generations.is_empty() && self.retired.is_empty()
    }

    /// A partition's remote log, or `None` before its first upload.
    #[must_use]
    pub fn log(&self, key: PartitionKey) -> Option<&RemoteLog> {
        // Every fetch asks, so clusters without tiered topics skip the hashing.
        if self.generations.is_empty() {
            return None;
        }
        self.logs.get(&key).map(|(_, log)| log)
    }

    /// All remote logs, in no particular order.
    pub fn logs(&self) -> impl Iterator<Item = (PartitionKey, &RemoteLog)> {
        self.logs.values().map(|(key, log)| (*key, log))
    }

    /// A partition's initial start, unless it is known to be irrelevant or was not stored.
    #[must_use]
    pub fn initial_start(&self, key: PartitionKey) -> Option<&InitialStart> {
        self.initial_starts.get(&key)
    }

    /// The uploads whose orphans await deletion.
    #[must_use]
    pub fn abandoned(&self) -> &BTreeSet<AbandonedUploads> {
        &self.abandoned
    }

    /// The progress of the deletion delay.
    #[must_use]
    pub fn delay(&self) -> &DeletionDelay {
        &self.delay
    }

    /// All that this state releases, sorted.
    #[must_use]
    pub fn releases(&self) -> Vec<Release> {
        let expired =
            self.logs().filter(|(_, log)| log.expired_below > Offset::ZERO).filter_map(|(key, log)| {
                Some(Release::Expired {
                    key,
                    generation: self.generation(key.topic)?,
                    below: log.expired_below,
                })
            });
        let mut releases: Vec<_> = expired.collect();
        releases.sort_unstable();
        releases.extend(self.retired().map(Release::Retired));
        releases.extend(self.abandoned.iter().copied().map(Release::Abandoned));
        releases
    }

    /// Whether this state includes a release of an earlier one. It does not after a purge or a rollback.
    #[must_use]
    pub fn includes(&self, release: &Release) -> bool {
        match release {
            Release::Expired { key, generation, below } => {
                self.generation(key.topic) == Some(*generation)
                    && self.log(*key).is_some_and(|log| *below <= log.expired_below)
            }
            Release::Retired(id) => self.retired.contains(id),
            Release::Abandoned(uploads) => self.abandoned.contains(uploads),
        }
    }

    /// Returns whether `record` is consistent with this state.
    pub(super) fn accepts(&self, record: &RemoteRecord) -> bool {
        match record {
            RemoteRecord::StoreSet(store) => {
                self.store.as_ref().is_none_or(|old| old.id == store.id) || self.logs().next().is_none()
            }
            RemoteRecord::TopicEnabled(id) => {
                self.generation(id.topic).is_none() && !self.retired.contains(id)
            }
            RemoteRecord::TopicRetired(_) | RemoteRecord::TopicPurged(_) => true,
            RemoteRecord::DelayChanged(_) | RemoteRecord::OrphansPurged(_) => true,
            RemoteRecord::UploadsAbandoned(uploads) => {
                self.generation(uploads.key.topic) == Some(uploads.generation)
            }
            RemoteRecord::InitialStartSet(key, _) => self.generation(key.topic).is_some(),
            RemoteRecord::LogSet(key, log) => {
                let advances = self.log(*key).is_none_or(|old| {
                    old.end() <= log.end() && old.start <= log.start && old.expired_below <= log.expired_below
                });
                let is_ordered = log.expired_below <= log.start && log.start <= log.end();
                self.store.is_some() && self.generation(key.topic).is_some() && advances && is_ordered
            }
        }
    }

    /// Applies an accepted record. `partitions` returns a topic's partition count.
    pub(super) fn apply(&mut self, record: &RemoteRecord, partitions: impl FnOnce(TopicId) -> usize) {
        match record {
            RemoteRecord::StoreSet(store) => self.store = Some(store.clone()),
            RemoteRecord::TopicEnabled(id) => {
                Arc::make_mut(&mut self.generations).insert(id.topic, id.generation);
            }
            RemoteRecord::TopicRetired(id) => {
                if self.generation(id.topic) == Some(id.generation) {
                    Arc::make_mut(&mut self.generations).remove(&id.topic);
                    Arc::make_mut(&mut self.initial_starts).retain(|key, _| key.topic != id.topic);
                    Arc::make_mut(&mut self.abandoned).retain(|uploads| uploads.key.topic != id.topic);
                    for index in 0..partitions(id.topic) as i32 {
                        self.logs.remove(&PartitionKey { topic: id.topic, index });
                    }
                }
                Arc::make_mut(&mut self.retired).insert(*id);
            }
            RemoteRecord::TopicPurged(id) => {
                Arc::make_mut(&mut self.retired).remove(id);
            }
            RemoteRecord::DelayChanged(change) => {
                let mut delay = std::mem::take(&mut self.delay);
                delay.apply(change, || self.releases());
                self.delay = delay;
            }
            RemoteRecord::UploadsAbandoned(uploads) => {
                Arc::make_mut(&mut self.abandoned).insert(*uploads);
            }
            RemoteRecord::OrphansPurged(uploads) => {
                Arc::make_mut(&mut self.abandoned).remove(uploads);
            }
            RemoteRecord::InitialStartSet(key, initial) => {
                let starts = Arc::make_mut(&mut self.initial_starts);
                if initial.unreported.is_empty() && initial.offset == Offset::ZERO {
                    starts.remove(key);
                } else {
                    starts.insert(*key, initial.clone());
                }
            }
            RemoteRecord::LogSet(key, log) => self.logs.insert(*key, (*key, **log)),
        }
    }

    /// Returns the records that rebuild this state from an empty one.
    pub(super) fn to_records(&self) -> Vec<RemoteRecord> {
        let mut out: Vec<_> = self.store.iter().cloned().map(RemoteRecord::StoreSet).collect();
        out.extend(self.retired().map(RemoteRecord::TopicRetired));
        out.extend(self.topics().map(RemoteRecord::TopicEnabled));
        let logs: BTreeMap<_, _> = self.logs().collect();
        out.extend(logs.into_iter().map(|(key, log)| RemoteRecord::LogSet(key, Box::new(*log))));
        let starts = self.initial_starts.iter();
        out.extend(starts.map(|(key, initial)| RemoteRecord::InitialStartSet(*key, initial.clone())));
        out.extend(self.abandoned.iter().copied().map(RemoteRecord::UploadsAbandoned));
        out.extend(self.delay.to_changes().into_iter().map(RemoteRecord::DelayChanged));
        out
    }
}
