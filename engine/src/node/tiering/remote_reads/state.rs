//! The state of remote reads.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, Offset, PartitionKey};
use metadata::RemotePartition;
use storage::shard::{FetchError, Shard};
use tiering::{Bucket, ReaderHooks, RemoteError, RemoteReader, TieringSizes};

use super::header_lookups::HeaderLookups;
use super::tiers::Tiers;
use crate::node::client::purgatory::state::Purgatory;
use crate::node::context::core_context::CoreContext;

/// How often a request that waits for the bucket checks whether the broker is shutting down.
const SHUTDOWN_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Reads the offsets below the local log start of this core's partitions from the bucket.
pub(in crate::node) struct RemoteReads<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    /// `None` if this broker has no bucket.
    reader: Option<Rc<RemoteReader>>,
    pub(super) headers: HeaderLookups,
}

impl<R: Runtime> RemoteReads<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        purgatory: &Rc<Purgatory<R>>,
        bucket: Option<Rc<Bucket>>,
        sizes: TieringSizes,
    ) -> Rc<Self> {
        let reader = bucket.map(|bucket| {
            let purgatory = purgatory.clone();
            let hooks = ReaderHooks::for_runtime(&context.runtime, move |key| purgatory.wake_fetches_of(key));
            RemoteReader::new(bucket, sizes, hooks)
        });
        context.register(RemoteReads {
            context: context.clone(),
            shard: shard.clone(),
            reader,
            headers: HeaderLookups::default(),
        })
    }

    /// The reader of this core, or `None` if the broker has no bucket.
    pub(in crate::node) fn reader(&self) -> Option<&Rc<RemoteReader>> {
        self.reader.as_ref()
    }

    /// The uploaded part of a log, if there is one and this broker has a bucket.
    pub(super) fn uploaded(&self, key: PartitionKey) -> Option<RemotePartition> {
        self.context.catalog().image().remote_partition(key).filter(|_| self.reader.is_some())
    }

    /// Describes the tiers of a partition of this core whose local log starts at `local_start`.
    pub(in crate::node) fn tiers(&self, key: PartitionKey, local_start: Offset) -> Tiers {
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let (image, state) = (catalog.image(), catalog.image().partition(key));
        // A read-only or standalone broker gets no newer metadata, even if its log has a later leader epoch, and
        // clients have no other broker to ask.
        let is_leader = state.is_some_and(|state| {
            node.leads(state)
                && node.core_of(state) == self.context.id
                && (self.shard.table().leader_epoch(key) <= Some(state.leader_epoch)
                    || !node.has_peers(image))
        });
        Tiers {
            local_start,
            remote: image.remote_partition(key),
            deleted_below: state.map_or(Offset::ZERO, |state| state.log_start),
            is_tiered: image.remote().generation(key.topic).is_some(),
            is_leader,
        }
    }

    /// Returns the log start offset of both tiers for a partition on any core, or `None` if only that core can tell.
    pub(in crate::node) fn known_log_start(&self, key: PartitionKey, local_start: Offset) -> Option<Offset> {
        if self.is_tiered(key) { self.tiers(key, local_start).log_start() } else { Some(local_start) }
    }

    /// Returns whether the metadata shows the partition's topic as tiered.
    pub(in crate::node) fn is_tiered(&self, key: PartitionKey) -> bool {
        self.context.catalog().image().remote().generation(key.topic).is_some()
    }

    /// Returns the reader for a partition that needs it. Fails and logs if the broker has no bucket.
    pub(super) fn require_reader(&self, key: PartitionKey) -> Result<&RemoteReader, FetchError> {
        self.reader.as_deref().ok_or_else(|| {
            if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                tracing::error!(
                    topic = self.context.topic_name(key),
                    partition = key.index,
                    suppressed,
                    "failed to read tiered records: this broker has no bucket; set tiering.url as on the other brokers"
                );
            }
            read_error(RemoteError::NoBucket)
        })
    }

    /// Logs that neither tier has the offsets from `from` to the local start, and returns the error for the reader.
    pub(super) fn gap_error(&self, key: PartitionKey, from: Offset, local_start: Offset) -> FetchError {
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::error!(
                topic = self.context.topic_name(key),
                partition = key.index,
                offset = from.0,
                local_start = local_start.0,
                suppressed,
                "failed to read records that are neither on disk nor recorded as uploaded; the metadata may have \
                 been restored from an older state; to continue without them, delete the records below the local start"
            );
        }
        read_error(RemoteError::Gap { key, from, to: local_start })
    }

    /// Logs that a `read_committed` read has reached batches with unknown transaction outcomes, and returns its error.
    pub(super) fn unknown_outcomes_error(&self, (key, from): (PartitionKey, Offset)) -> FetchError {
        let reason = "the outcomes of transactions were lost before the upload";
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            tracing::error!(
                topic = self.context.topic_name(key),
                partition = key.index,
                offset = from.0,
                suppressed,
                "failed to read tiered records with read_committed: {reason}; use read_uncommitted, or move the \
                 consumer past them"
            );
        }
        FetchError::Remote(reason.to_owned())
    }

    /// Runs `work`, but gives up at `deadline` or when the broker shuts down.
    pub(super) async fn run_until<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = Result<T, FetchError>>,
    ) -> Result<T, FetchError> {
        let mut work = pin!(work);
        loop {
            let remaining = deadline.since(self.context.monotonic());
            if remaining.is_zero() || self.context.is_stopping() {
                return Err(FetchError::RemoteTimeout);
            }
            let step = remaining.min(SHUTDOWN_CHECK_INTERVAL);
            if let Some(result) = self.context.runtime.run_with_timeout(step, work.as_mut()).await {
                return result;
            }
        }
    }
}

/// Converts an error of the reader, which has already logged it.
pub(super) fn read_error(error: RemoteError) -> FetchError {
    FetchError::Remote(error.to_string())
}
