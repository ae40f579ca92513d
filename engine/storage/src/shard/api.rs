//! Accessors for the components, and shortcuts to the most common operations.

use std::time::Duration;

use base::io::{Disk, DiskResult};
use base::{Instant, LeaderEpoch, Now, Offset, PartitionKey};
use metadata::config::TopicSettings;

use super::cache::state::RecordCache;
use super::components::Shard;
use super::context::clock::state::ShardClock;
use super::context::health::state::Health;
use super::context::table::state::PartitionTable;
use super::disk::files::state::SegmentFiles;
use super::disk::remover::state::FileRemover;
use super::disk::space::state::SpaceMonitor;
use super::maintenance::cleaner::state::Cleaner;
use super::maintenance::retention::state::Retention;
use super::maintenance::scrubber::state::Scrubber;
use super::read::fetched::{FetchError, FetchedBatches, LogBounds};
use super::read::reader::state::LogReader;
use super::read::verifier::quarantine::KnownCorruption;
use super::replication::copier::state::SegmentCopier;
use super::replication::host::state::PartitionHost;
use super::replication::replica_log::state::ReplicaLog;
use super::replication::set_aside::state::SetAside;
use super::replication::truncation::state::Truncator;
use super::replication::truncation::truncate::TruncateError;
use super::write::append::outcome::{AppendError, Appended};
use super::write::append::state::Appender;
use super::write::buffer::state::WriteBuffer;
use super::write::checkpoint::state::Checkpointer;
use super::write::commit::state::Committer;
use super::write::journal::state::Journal;
use super::write::journal::ticket::{Offline, Ticket};
use crate::partition::assignment::HostedPartition;

impl<D: Disk> Shard<D> {
    /// Returns the shard's [`ShardClock`].
    #[must_use]
    pub fn clock(&self) -> &ShardClock<D> {
        &self.inner.clock
    }

    /// Returns the shard's [`RecordCache`].
    #[must_use]
    pub fn cache(&self) -> &RecordCache<D> {
        &self.inner.cache
    }

    /// Returns the shard's [`Health`].
    #[must_use]
    pub fn health(&self) -> &Health<D> {
        &self.inner.health
    }

    /// Returns the shard's [`PartitionTable`].
    #[must_use]
    pub fn table(&self) -> &PartitionTable<D> {
        &self.inner.table
    }

    /// Returns the shard's [`SpaceMonitor`].
    #[must_use]
    pub fn space(&self) -> &SpaceMonitor<D> {
        &self.inner.space
    }

    /// Returns the shard's [`Journal`].
    #[must_use]
    pub fn journal(&self) -> &Journal<D> {
        &self.inner.journal
    }

    /// Returns the shard's [`FileRemover`].
    #[must_use]
    pub fn remover(&self) -> &FileRemover<D> {
        &self.inner.remover
    }

    /// Returns the shard's [`WriteBuffer`].
    #[must_use]
    pub fn buffer(&self) -> &WriteBuffer<D> {
        &self.inner.buffer
    }

    /// See [`Disk::blocked_since`].
    #[must_use]
    pub fn blocked_since(&self, since: Instant) -> Duration {
        self.inner.env.disk.blocked_since(since)
    }

    /// Returns the shard's [`SegmentFiles`].
    #[must_use]
    pub fn files(&self) -> &SegmentFiles<D> {
        &self.inner.files
    }

    /// Returns the shard's [`LogReader`].
    #[must_use]
    pub fn reader(&self) -> &LogReader<D> {
        &self.inner.reader
    }

    /// Returns the shard's [`Committer`].
    #[must_use]
    pub fn committer(&self) -> &Committer<D> {
        &self.inner.committer
    }

    /// Returns the shard's [`Appender`].
    #[must_use]
    pub fn appender(&self) -> &Appender<D> {
        &self.inner.appender
    }

    /// Returns the shard's [`Checkpointer`].
    #[must_use]
    pub fn checkpointer(&self) -> &Checkpointer<D> {
        &self.inner.checkpointer
    }

    /// Returns the shard's [`Cleaner`].
    #[must_use]
    pub fn cleaner(&self) -> &Cleaner<D> {
        &self.inner.cleaner
    }

    /// Returns the shard's [`Scrubber`].
    #[must_use]
    pub fn scrubber(&self) -> &Scrubber<D> {
        &self.inner.scrubber
    }

    /// Returns the shard's [`Truncator`].
    #[must_use]
    pub fn truncator(&self) -> &Truncator<D> {
        &self.inner.truncator
    }

    /// Returns the shard's [`SegmentCopier`].
    #[must_use]
    pub fn copier(&self) -> &SegmentCopier<D> {
        &self.inner.copier
    }

    /// Returns the shard's [`Retention`].
    #[must_use]
    pub fn retention(&self) -> &Retention<D> {
        &self.inner.retention
    }

    /// Returns the shard's [`ReplicaLog`].
    #[must_use]
    pub fn replica_log(&self) -> &ReplicaLog<D> {
        &self.inner.replica_log
    }

    /// Returns the shard's [`SetAside`], which preserves truncated records and unassigned replicas that may have no
    /// other copy.
    pub fn set_aside(&self) -> &SetAside<D> {
        &self.inner.set_aside
    }

    /// Returns the shard's [`PartitionHost`].
    #[must_use]
    pub fn host(&self) -> &PartitionHost<D> {
        &self.inner.host
    }

    /// See [`Appender::append`].
    pub fn append(&self, now: Now, key: PartitionKey, batch: &[u8]) -> Result<Appended, AppendError> {
        self.inner.appender.append(now, key, batch)
    }

    /// See [`WriteBuffer::wait_for_capacity`](super::WriteBuffer::wait_for_capacity).
    pub async fn wait_for_capacity(&self) {
        self.inner.buffer.wait_for_capacity().await;
    }

    /// Makes the callers of [`Self::wait_for_capacity`] try again, because their batches may now be rejected.
    pub fn wake_capacity_waiters(&self) {
        self.inner.env.signals.capacity_freed.notify();
    }

    /// See [`LogReader::read`].
    pub async fn read(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        self.inner.reader.read(key, from, max_bytes, at_least_one).await
    }

    /// See [`LogReader::read_committed`].
    pub async fn read_committed(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        self.inner.reader.read_committed(key, from, max_bytes, at_least_one).await
    }

    /// See [`PartitionTable::bounds`].
    pub fn bounds(&self, key: PartitionKey) -> Result<LogBounds, FetchError> {
        self.inner.table.bounds(key)
    }

    /// See [`Journal::durable`].
    #[must_use]
    pub fn durable(&self) -> Ticket {
        self.inner.journal.durable()
    }

    /// See [`Journal::until_durable`].
    pub async fn until_durable(&self, ticket: Ticket) -> Result<(), Offline> {
        self.inner.journal.until_durable(ticket).await
    }

    /// See [`Health::is_offline`].
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.inner.health.is_offline()
    }

    /// See [`PartitionHost::create`].
    pub fn create(&self, hosted: HostedPartition) {
        self.inner.host.create(hosted);
    }

    /// See [`PartitionHost::update`].
    pub fn update(&self, key: PartitionKey, settings: TopicSettings) {
        self.inner.host.update(key, settings);
    }

    /// See [`PartitionHost::delete`].
    pub async fn delete(&self, key: PartitionKey) -> DiskResult<()> {
        self.inner.host.delete(key).await
    }

    /// See [`Truncator::truncate`].
    pub async fn truncate(
        &self,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.inner.truncator.truncate(key, to, epoch).await
    }

    /// See [`SegmentVerifier::known_corruptions`](super::SegmentVerifier::known_corruptions).
    #[must_use]
    pub fn known_corruptions(&self) -> Vec<KnownCorruption> {
        self.inner.verifier.known_corruptions()
    }
}
