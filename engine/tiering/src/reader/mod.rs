//! Fetches, timestamp lookups and retention planning for the uploaded part of a log.
//!
//! | Module | Purpose |
//! |---|---|
//! | `hooks` | tasks and timers of the core |
//! | `keys` | the identities of logs, cached parts and consumers |
//! | `shares` | divides the memory for unread blocks among consumers |
//! | `cache` | the memory budget: admission and eviction |
//! | `loader` | downloads and checks indexes and blocks, and remembers failures |
//! | `search` | finds objects by offset or time |
//! | `pending` | the loads of fetches, which cannot wait |
//! | `read_ahead` | loads the next blocks of sequential consumers |
//! | `retention` | decides which objects have expired |
//!
//! Every read makes progress, however many readers share the budget. Loads are admitted in arrival order, a result is
//! pinned until its reader has used it, and no reader waits for memory while it has a pin.

mod cache;
mod hooks;
mod keys;
mod loader;
mod pending;
mod read_ahead;
mod retention;
mod search;
mod shares;

use std::ops::Range;
use std::rc::Rc;

use base::{Offset, WallMs};
use bytes::Bytes;
use metadata::{RemoteLog, RemoteObject, RemotePartition};

pub use self::hooks::{LocalTask, ReaderHooks};
use self::keys::LogId;
pub use self::keys::{ConsumerId, RemotePosition};
use self::loader::Loader;
use self::pending::PendingReads;
use self::read_ahead::ReadAhead;
use self::retention::RetentionPlanner;
use crate::bucket::Bucket;
use crate::error::RemoteError;
use crate::format::{RemoteBatches, Spine};
use crate::sizes::TieringSizes;

/// Reads remote logs for one core. It logs and counts its own failures, and has no task while it is not in use.
///
/// Every method fails if the bucket is unavailable, or if an object that it needs is missing or corrupt. The failure is
/// remembered for a second, so callers may retry at any rate. If a caller drops its future, a request that has
/// started still fills the cache, and one that waits for memory is cancelled.
#[derive(Debug)]
pub struct RemoteReader {
    loader: Rc<Loader>,
    pending: Rc<PendingReads>,
    read_ahead: Rc<ReadAhead>,
    retention: RetentionPlanner,
    fanout: usize,
}

impl RemoteReader {
    /// Creates a reader with an empty cache.
    #[must_use]
    pub fn new(bucket: Rc<Bucket>, sizes: TieringSizes, hooks: ReaderHooks) -> Rc<RemoteReader> {
        let loader = Loader::new(bucket, sizes.read_bytes, hooks);
        Rc::new(RemoteReader {
            pending: PendingReads::new(loader.clone()),
            read_ahead: ReadAhead::new(loader.clone(), &sizes),
            retention: RetentionPlanner::default(),
            fanout: sizes.fanout,
            loader,
        })
    }

    /// Returns the batches from `position` to the end of their block, up to `bytes_max`. With `at_least_one`, the first
    /// batch may exceed that limit. The result is empty at or above the end of the remote log. The caller must check
    /// the log start offset.
    ///
    /// Returns `None` if the block is not in memory. The caller must try again after each [`ReaderHooks::on_loaded`].
    ///
    /// # Errors
    /// If the block failed to load, or no object covers the position.
    pub fn try_read(
        &self,
        partition: &RemotePartition,
        mut position: RemotePosition,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Option<RemoteBatches>, RemoteError> {
        position.end = position.end.min(partition.log.end());
        let (log, from) = (LogId::of(partition), position.from);
        if from >= position.end {
            return Ok(Some(RemoteBatches::empty(from, false)));
        }
        let slot = self.loader.cache().block_at(log, from);
        if let Some(slot) = &slot {
            self.loader.cache().keep(position.consumer, slot, (self.loader.hooks.now)());
        }
        let Some((slot, block)) = slot.as_ref().and_then(|slot| Some((slot, slot.block()?))) else {
            return self.pending.request(partition, position).map(|()| None);
        };
        self.pending.forget(log, from);
        let batches = block.read(from, bytes_max, at_least_one);
        if self.loader.cache().record_read(slot, position, batches.next) {
            self.read_ahead.advance(partition, position, block);
        }
        Ok(Some(batches))
    }

    /// Returns the batches from `from` to the end of their block, for a lookup. It starts no read-ahead.
    ///
    /// # Errors
    /// If the block fails to load, or no object covers `from`.
    pub async fn read_block(
        &self,
        partition: &RemotePartition,
        from: Offset,
    ) -> Result<RemoteBatches, RemoteError> {
        if from >= partition.log.end() {
            return Ok(RemoteBatches::empty(from, false));
        }
        Ok(search::load_block(&self.loader, partition, from).await?.block().read(from, usize::MAX, true))
    }

    /// Returns the batches from `from` to the end of their block, if it is in memory. It starts no load.
    #[must_use]
    pub fn cached(&self, partition: &RemotePartition, from: Offset) -> Option<Bytes> {
        let slot = self.loader.cache().block_at(LogId::of(partition), from)?;
        Some(slot.block()?.read(from, usize::MAX, true).bytes())
    }

    /// Finds the first block with retained offsets in `offsets` that may hold a record with at least
    /// this timestamp. Returns the first such offset of the block.
    ///
    /// # Errors
    /// If an index fails to load, or a gap between objects may hold an earlier match.
    pub async fn locate_timestamp(
        &self,
        partition: &RemotePartition,
        timestamp: i64,
        offsets: Range<Offset>,
    ) -> Result<Option<Offset>, RemoteError> {
        search::locate_timestamp(&self.loader, partition, timestamp, offsets).await
    }

    /// Returns the largest timestamp of the batches that end above the log start, or `None` if none has one. After a
    /// DeleteRecords into a batch, it may belong to a deleted record of that batch.
    ///
    /// # Errors
    /// If an index or the first block fails to load, or the retained objects have a gap.
    pub async fn max_timestamp(&self, partition: &RemotePartition) -> Result<Option<i64>, RemoteError> {
        search::max_timestamp(&self.loader, partition).await
    }

    /// Returns the first retained object that ends above `from`.
    ///
    /// # Errors
    /// If an index fails to load.
    pub async fn find_object(
        &self,
        partition: &RemotePartition,
        from: Offset,
    ) -> Result<Option<RemoteObject>, RemoteError> {
        search::Search::new(&self.loader, partition, from).next(|_| true).await
    }

    /// Returns the spine for the partition's next object. It is empty if no offsets are retained.
    ///
    /// # Errors
    /// Only if the bucket is unavailable. Lost objects do not prevent uploads.
    pub async fn spine(&self, partition: &RemotePartition, now: WallMs) -> Result<Spine, RemoteError> {
        search::spine(&self.loader, partition, self.fanout, now).await
    }

    /// Returns the remote log after retention, or `None` if it is unchanged. As in Kafka, objects expire oldest first,
    /// up to the first one that matches none of these rules:
    ///
    /// 1. The object is entirely below the latest DeleteRecords.
    /// 2. `excess_bytes`, counted from the start of [`RemoteLog::bytes`], covers the whole object.
    /// 3. The object's retention time is before `older_than`.
    ///
    /// A group that has expired as a whole is not read, so its objects may be missing. While the oldest object of the
    /// previous plan is retained, the future is ready at once. Objects that lost indexes hide count as uploaded at the
    /// `now` of the first plan that missed them.
    ///
    /// # Errors
    /// If an index fails to load before anything is found to have expired.
    pub async fn plan_retention(
        &self,
        partition: &RemotePartition,
        older_than: Option<WallMs>,
        excess_bytes: u64,
        now: WallMs,
    ) -> Result<Option<RemoteLog>, RemoteError> {
        self.retention.plan(&self.loader, partition, older_than, excess_bytes, now).await
    }

    /// The memory of the cache and the loads in flight, plus about 140 bytes for each partition whose retention is
    /// planned here.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.loader.cache().bytes() + self.retention.memory_bytes()
    }
}
