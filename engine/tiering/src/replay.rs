//! Reads the newest producer snapshot of a remote log, and the batches after it.
//!
//! The replay walks back through the indexes until it finds a readable snapshot, and then forward through the blocks.
//! It needs each block once, so it bypasses the reader's cache. Where lost indexes break the chain, it continues from
//! a listing.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Offset, WallMs};
use bytes::Bytes;
use metadata::{RemoteObject, RemotePartition};

use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::{BlockRef, ObjectIndex};
use crate::names;
use crate::unlinked::UnlinkedObject;

/// The number of objects that are searched for a snapshot whatever their timestamps. A producer of old records is
/// known to its leader until the next check for expired producers.
const SEARCHED_OBJECTS_MIN: usize = 64;

/// The result of one step of a [`ProducerReplay`].
#[derive(Debug)]
pub enum ReplayStep {
    /// The step read only an index.
    Searching,
    /// The encoded producer state. It comes before all batches.
    Snapshot(Bytes),
    /// The next whole batches.
    Batches(Bytes),
    /// A part of an object is missing or corrupt, and the replay continues without it.
    Skipped(RemoteError),
    /// The replay has reached the end of the log.
    Done,
}

/// The progress of a replay.
#[derive(Debug)]
pub struct ProducerReplay {
    partition: RemotePartition,
    expired_before: WallMs,
    /// The known objects that the search has not reached, by end offset.
    earlier: BTreeMap<Offset, RemoteObject>,
    /// The listed objects between `earlier` and a lost index. The search continues at the last readable one.
    unlinked: Vec<UnlinkedObject>,
    /// The objects to replay, newest first, each with its next offset.
    pending: Vec<(RemoteObject, Offset)>,
    /// The index of the last object in `pending`, if it is loaded.
    index: Option<ObjectIndex>,
}

impl ProducerReplay {
    /// Starts a replay. Without a snapshot, it reaches back to `expired_before`, the time at which a producer must have
    /// written in order to be remembered.
    #[must_use]
    pub fn new(partition: RemotePartition, expired_before: WallMs) -> ProducerReplay {
        let newest = partition.log.before_last.into_iter().chain([partition.log.last]);
        let earlier = newest.map(|object| (object.end, object)).collect();
        ProducerReplay {
            partition,
            expired_before,
            earlier,
            unlinked: Vec::new(),
            pending: Vec::new(),
            index: None,
        }
    }

    /// Takes the next step.
    ///
    /// # Errors
    /// If the bucket is unavailable or withholds an object. The next call repeats the step.
    pub async fn step(&mut self, bucket: &Bucket) -> Result<ReplayStep, RemoteError> {
        if let Some(listed) = self.unlinked.last() {
            match listed.describe(bucket).await {
                Ok(object) => {
                    self.earlier.insert(object.end, object);
                    self.unlinked = Vec::new();
                }
                Err(error) => {
                    let step = skip(error)?;
                    self.unlinked.pop();
                    return Ok(step);
                }
            }
        }
        match self.earlier.last_key_value() {
            Some((&end, &object)) if end > self.partition.log.start => self.search(bucket, object).await,
            _ => self.read_block(bucket).await,
        }
    }

    async fn search(&mut self, bucket: &Bucket, object: RemoteObject) -> Result<ReplayStep, RemoteError> {
        let index = match self.read_index(bucket, &object).await {
            Ok(index) => index,
            Err(error) => {
                let step = skip(error)?;
                let known_end =
                    self.earlier.range(..object.end).next_back().map_or(Offset::ZERO, |(end, _)| *end);
                let from = known_end.max(self.partition.log.start);
                self.unlinked = UnlinkedObject::list(bucket, &self.partition, from, &object).await?;
                self.earlier.remove(&object.end);
                return Ok(step);
            }
        };
        let mut step = ReplayStep::Searching;
        if let Some((size, crc)) = index.producers {
            let start = ObjectIndex::range(&object).end;
            let verify = |bytes: Bytes| match crc32c::crc32c(&bytes) == crc {
                true => Ok(ReplayStep::Snapshot(bytes)),
                false => Err("the producer snapshot does not match its checksum"),
            };
            step =
                self.download(bucket, &object, start..start + u64::from(size), verify).await.or_else(skip)?;
        }
        self.pending.push((object, object.base));
        self.earlier.clear();
        let has_expired = self.pending.len() >= SEARCHED_OBJECTS_MIN
            && index.spine.iter().all(|entry| entry.retention_time < self.expired_before);
        if !has_expired && !matches!(step, ReplayStep::Snapshot(_)) {
            let named =
                index.spine.iter().flat_map(|entry| entry.before_last.into_iter().chain([entry.last]));
            self.earlier.extend(named.map(|object| (object.end, object)));
        }
        self.index = Some(index);
        Ok(step)
    }

    async fn read_block(&mut self, bucket: &Bucket) -> Result<ReplayStep, RemoteError> {
        let Some(&(object, from)) = self.pending.last() else { return Ok(ReplayStep::Done) };
        let (step, next) = if let Some(index) = &self.index {
            let block = || -> BlockRef { index.block(&object, from).expect("the blocks cover the object") };
            let verify = |bytes: Bytes| block().verify(bytes.clone()).map(|_| ReplayStep::Batches(bytes));
            let info = block().info;
            (self.download(bucket, &object, info.range(), verify).await.or_else(skip)?, info.end)
        } else {
            match self.read_index(bucket, &object).await {
                Ok(index) => {
                    self.index = Some(index);
                    return Ok(ReplayStep::Searching);
                }
                Err(error) => (skip(error)?, object.end),
            }
        };
        self.pending.pop();
        if next < object.end {
            self.pending.push((object, next));
        } else {
            self.index = None;
        }
        Ok(step)
    }

    async fn read_index(&self, bucket: &Bucket, object: &RemoteObject) -> Result<ObjectIndex, RemoteError> {
        self.download(bucket, object, ObjectIndex::range(object), |bytes| ObjectIndex::decode(object, &bytes))
            .await
    }

    /// Downloads and checks a range. It counts as corrupt only if a second download returns the same bytes, because
    /// skipping it for a fault in transit would lose producers.
    async fn download<T>(
        &self,
        bucket: &Bucket,
        object: &RemoteObject,
        range: Range<u64>,
        check: impl Fn(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, RemoteError> {
        let name = names::object(self.partition.store, self.partition.generation, self.partition.key, object);
        let failed = |error| RemoteError::from_store(&name, error);
        let first = bucket.get(&name, range.clone()).await.map_err(failed)?;
        let reason = match check(first.clone()) {
            Ok(checked) => return Ok(checked),
            Err(reason) => reason,
        };
        if bucket.get(&name, range).await.map_err(failed)? == first {
            return Err(RemoteError::corrupt(&name, reason));
        }
        Err(RemoteError::corrupted_in_transit(&name))
    }
}

/// Skips only destroyed records. An archived or denied object still has its batches, which a retry would duplicate.
fn skip(error: RemoteError) -> Result<ReplayStep, RemoteError> {
    match error {
        RemoteError::Missing { .. } | RemoteError::Corrupt { .. } => Ok(ReplayStep::Skipped(error)),
        _ => Err(error),
    }
}
