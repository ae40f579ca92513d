//! The storage side of replication.
//!
//! A leader sends batches to followers as soon as they are in its open journal frame, so all replicas flush
//! concurrently. The high watermark advances to the offset that the whole ISR has reached, but never past the locally
//! durable offset. A follower appends batches with the leader's offsets and epochs.
//!
//! A follower can therefore have records that the leader never made durable. They are above the high watermark, so this
//! is safe in each case:
//!
//! - The leader's journal write fails. It keeps the frame and retries in another journal file, at the same offsets, for
//!   as long as the process runs.
//! - The leader crashes and a follower takes over. The records stay, as after any lost acknowledgement.
//! - The leader crashes and is elected again. It reuses the offsets under a new leader epoch, because no epoch outlives
//!   a process, so followers detect the divergence and truncate. The leader still has all committed records, because
//!   its own durable offset bounded the high watermark.
//! - Another broker is elected while the old leader is running. The old leader waits for its frames in flight, then
//!   truncates as the new leader instructs.

use std::ops::Range;

use base::io::Disk;
use base::record::BatchHeader;
use base::{Bug, LeaderEpoch, Now, Offset, PartitionKey, planted};

use super::state::ReplicaLog;
use super::view::ReplicaOffsets;
use crate::partition::assignment::Role;
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::read::fetched::{FetchError, FetchedBatches, ReaderKind};
use crate::shard::replication::replicated_batch::{gap_before, replicated_batch_header};
use crate::shard::replication::truncation::truncate::{TruncateError, map_read_error};
use crate::shard::write::append::outcome::{AppendError, Appended};

impl<D: Disk> ReplicaLog<D> {
    /// Returns the high watermark, or the high watermark stored before a restart if that is higher. Every leader must
    /// have the records below this offset.
    #[must_use]
    pub fn committed_end(&self, key: PartitionKey) -> Offset {
        self.table.borrow().by_key(key).map_or(Offset::ZERO, |partition| {
            let current = partition.offsets().high_watermark();
            let stored = partition.recovered_high_watermark();
            if planted(Bug::TrustRestartedReplica) { current } else { current.max(stored) }
        })
    }

    /// Sets this broker's role and the leader epoch for a partition. A call with a stale epoch is ignored.
    pub fn set_role(&self, key: PartitionKey, role: Role, epoch: LeaderEpoch) {
        {
            let mut table = self.table.borrow_mut();
            let Some(slot) = table.slot(key) else { return };
            let Some(partition) = table.partition(slot).filter(|p| epoch >= p.leader_epoch()) else { return };
            partition.assume_role(role, epoch);
            table.note_change(slot);
            self.copier.discard_stale_segment_copy(&mut table, key);
        }
        self.env.signals.committed.notify();
    }

    /// Discards the high watermark stored before a restart if the unclean election in epoch `unclean` invalidated it.
    pub fn discard_stored_high_watermark(&self, key: PartitionKey, unclean: LeaderEpoch) {
        let mut table = self.table.borrow_mut();
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            partition.discard_recovered_hw(unclean);
        }
    }

    /// Resets the high watermark of a replicated partition at startup. The other replicas' positions are unknown, so
    /// consumers see no records until the partition has a leader.
    pub fn reset_high_watermark(&self, key: PartitionKey) {
        let mut table = self.table.borrow_mut();
        if let Some(slot) = table.slot(key)
            && let Some(partition) = table.partition(slot)
        {
            partition.reset_high_watermark();
        }
    }

    /// Advances the high watermark to `to`, an offset that every replica in the ISR has reached.
    pub fn raise_high_watermark(&self, key: PartitionKey, to: Offset) {
        let mut table = self.table.borrow_mut();
        let Some(slot) = table.slot(key) else { return };
        if !table.partition(slot).is_some_and(|partition| partition.advance_high_watermark(to)) {
            return;
        }

        // Fetches are woken when the borrow ends. The producers' responses take less time, so they go first.
        table.note_change(slot);
        self.env.signals.committed.notify();
    }

    /// The offsets of the local replica, or `None` if the shard does not host the partition.
    #[must_use]
    #[inline]
    pub fn replica_offsets(&self, key: PartitionKey) -> Option<ReplicaOffsets> {
        self.view(key).map(|replica| replica.offsets())
    }

    /// Whether a partition is quarantined after journal corruption. Such a partition rejects appends until the leader
    /// has sent a truncation offset.
    #[must_use]
    pub fn is_quarantined(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| partition.health().is_quarantined())
    }

    /// Whether a transaction is open at the log end. It may have begun below the log start offset.
    #[must_use]
    pub fn has_open_transaction(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| partition.producers().open_len() > 0)
    }

    /// Whether files of the replica were missing or too short at startup. Such a replica neither leads nor replicates.
    #[must_use]
    pub fn is_incomplete(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| partition.health().is_incomplete())
    }

    /// Returns the offset that another replica's log must reach before it may replace this log. That is the committed
    /// end offset, or zero if this replica of a relaxed topic has missing files. On a relaxed topic every replica may
    /// have lost committed records, and an incomplete replica cannot supply them.
    pub fn required_end(&self, key: PartitionKey) -> Offset {
        let accepts_loss = self
            .table
            .borrow()
            .by_key(key)
            .is_some_and(|p| p.health().is_incomplete() && p.settings().is_relaxed());
        if accepts_loss { Offset::ZERO } else { self.committed_end(key) }
    }

    /// The partitions that recovery quarantined and that wait for a leader.
    pub fn quarantined_followers(&self) -> Vec<PartitionKey> {
        let table = self.table.borrow();
        table.iter().filter(|p| p.is_quarantined_follower()).map(|p| p.key()).collect()
    }

    /// The quarantined partitions that have no other replica, and serve the records that remain.
    #[must_use]
    pub fn quarantined_sole_replicas(&self) -> Vec<PartitionKey> {
        let table = self.table.borrow();
        table.unhealthy_partitions().filter(|p| p.is_end_lost()).map(|p| p.key()).collect()
    }

    /// Whether a write to one of the partition's files failed. The partition rejects appends until a retry succeeds.
    #[must_use]
    pub fn has_failed_file(&self, key: PartitionKey) -> bool {
        self.table.borrow().by_key(key).is_some_and(|partition| partition.health().is_offline())
    }

    /// The partitions led by this broker that reject appends even while the shard is online, because a file write
    /// failed or they are quarantined.
    #[must_use]
    pub fn unwritable_leader_partitions(&self) -> Vec<PartitionKey> {
        let table = self.table.borrow();
        let led = table.unhealthy_partitions().filter(|partition| partition.role() == Role::Leader);
        led.filter(|partition| partition.health().is_offline() || partition.health().is_quarantined())
            .map(|partition| partition.key())
            .collect()
    }

    /// Whether this broker must not act as the partition's leader in `epoch`: it is a follower, is not allowed to lead
    /// yet, or knows of a later epoch.
    #[must_use]
    pub fn follows(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        let table = self.table.borrow();
        table.by_key(key).is_some_and(|p| p.role() == Role::Follower || p.leader_epoch() > epoch)
    }

    /// Returns the leader epoch of the record before `offset`, or −1 if there is none.
    #[must_use]
    pub fn epoch_before(&self, key: PartitionKey, offset: Offset) -> LeaderEpoch {
        self.view(key).map_or(LeaderEpoch(-1), |replica| replica.epoch_before(offset))
    }

    /// Returns, on the leader, the highest offset up to which a follower's log can match the leader's, given the
    /// follower's log `end` and `last` epoch (KIP-101, KIP-279). Records that are not yet durable on the leader count
    /// too: while this process runs, only truncation by a later leader can remove them.
    #[must_use]
    pub fn common_end(&self, key: PartitionKey, last: LeaderEpoch, end: Offset) -> Option<Offset> {
        let table = self.table.borrow();
        let partition = table.by_key(key)?;
        let log_end = partition.log_end();
        if planted(Bug::TrustFollowersEnd) {
            return Some(end.min(log_end));
        }
        let epoch_end = partition.epochs().end_offset_for(last, log_end).map_or(log_end, |known| known.end);
        Some(if last.0 < 0 { end } else { end.min(epoch_end) }.min(log_end))
    }

    /// Returns the offset to which a follower truncates. The leader has reported that the logs can match below `to`,
    /// and that its record before `to` has epoch `before`. The result is lower than `to` if that epoch ends earlier
    /// in the follower's log, which may contain epochs that the leader never saw (KIP-279).
    #[must_use]
    pub fn follower_truncation_offset(&self, key: PartitionKey, before: LeaderEpoch, to: Offset) -> Offset {
        let table = self.table.borrow();
        let Some(partition) = table.by_key(key) else { return to };
        let ended = partition.epochs().end_offset_for(before, partition.log_end());
        ended.map_or(to, |ended| to.min(ended.end)).max(partition.offsets().log_start())
    }

    /// Like `LogReader::read`, but reads up to the locally durable offset instead of the high watermark. Returns at
    /// least one batch if any is available.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read_for_replica(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        self.read_range_for_replica(key, from..Offset(i64::MAX), max_bytes).await
    }

    /// Like [`ReplicaLog::read_for_replica`], but stops at the end of `offsets`.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read_range_for_replica(
        &self,
        key: PartitionKey,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        self.reader.read_as(ReaderKind::Replica(offsets.end), key, offsets.start, (max_bytes, true)).await
    }

    /// Like [`ReplicaLog::read_for_replica`], but cheaper if the batches are in memory.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub async fn read_recent_for_replica(
        &self,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
    ) -> Result<FetchedBatches<D::Chunk>, FetchError> {
        match self.reader.try_read_as(ReaderKind::Replica(Offset(i64::MAX)), key, from, (max_bytes, true))? {
            Ok(fetched) => Ok(fetched),
            // Box the rare disk read. Otherwise its 5 KiB future is copied for every follower and message.
            Err(_) => Box::pin(self.read_for_replica(key, from, max_bytes)).await,
        }
    }

    /// Appends a batch from the leader of `epoch`. Waits under backpressure, but gives up if a later leader epoch
    /// becomes known. `from` is the first offset of the replication request. An offset gap left by compaction on the
    /// leader is filled with empty batches.
    ///
    /// # Errors
    /// See [`AppendError`]. Batches appended earlier are kept. [`AppendError::NonContiguous`] is also returned for a
    /// batch that starts 2^40 or more offsets after `from`, or has a negative last offset delta.
    pub async fn append_replicated_batch(
        &self,
        now: impl Fn() -> Now,
        (key, epoch, from): (PartitionKey, LeaderEpoch, Offset),
        purpose: AppendPurpose,
        batch: &[u8],
    ) -> Result<Appended, AppendError> {
        let header = replicated_batch_header(batch, from)?;
        loop {
            let replica = self.view(key).map(|replica| (replica.leader_epoch(), replica.offsets()));
            let (newest, ends) = replica.ok_or(AppendError::UnknownPartition)?;
            if newest > epoch && !planted(Bug::FollowOlderLeader) {
                return Err(AppendError::NotLeader);
            }

            let gap = gap_before(header, ends.log_end, Some(ends.last_epoch));
            match self.appender.append_as_follower(purpose, now(), key, gap.as_deref().unwrap_or(batch)) {
                Err(AppendError::Backpressure) => self.buffer.wait_for_capacity().await,
                Ok(_) if gap.is_some() => {}
                Ok(appended) => {
                    assert_eq!(
                        appended.base_offset,
                        header.base_offset(),
                        "{key}: the follower changed an offset"
                    );
                    return Ok(appended);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Like `Truncator::truncate`, but rounds `to` down to a batch boundary. `leader_producers` is the leader's encoded
    /// producer state at or after `to`, which is used if the log cannot be replayed.
    ///
    /// # Errors
    /// See `Truncator::truncate`.
    pub async fn truncate_to_batch_boundary(
        &self,
        key: PartitionKey,
        to: Offset,
        epoch: LeaderEpoch,
        leader_producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        match self.truncator.truncate_with(key, to, epoch, leader_producers).await {
            Err(TruncateError::NotBatchBoundary(_)) => {}
            result => return result,
        }
        let spanning = self.read_for_replica(key, to, 0).await.map_err(|error| map_read_error(error, to))?;
        let header: Vec<u8> =
            spanning.slices.iter().flat_map(|s| s.iter().copied()).take(base::record::HEADER_BYTES).collect();
        let first = BatchHeader::peek(&header).map(BatchHeader::base_offset);
        self.truncator
            .truncate_with(
                key,
                first.filter(|first| *first < to).ok_or(TruncateError::NotBatchBoundary(to))?,
                epoch,
                leader_producers,
            )
            .await
    }

    /// Whether the high watermark has reached the start of this leader's epoch, so that consumers see every record that
    /// a previous leader may have exposed.
    #[must_use]
    pub fn high_watermark_reached_epoch_start(&self, key: PartitionKey) -> bool {
        let table = self.table.borrow();
        table.by_key(key).is_none_or(|p| p.has_reached_leader_start())
    }

    /// Waits until everything appended so far is committed. Returns false if this broker's leadership ends first.
    #[must_use]
    pub async fn until_log_committed(&self, key: PartitionKey) -> bool {
        let position = self.table.borrow().by_key(key).map(|p| (p.leader_epoch(), p.log_end()));
        let Some((epoch, end)) = position else { return false };
        self.until_committed(key, epoch, end).await
    }

    /// Returns the leader epoch and the high watermark of a partition. The epoch is −1 if this broker is not the
    /// leader. Returns `None` if a sole replica has moved to another core, which happens only after its whole log is
    /// committed.
    #[must_use]
    pub fn commit_position(&self, key: PartitionKey) -> Option<(LeaderEpoch, Offset)> {
        let table = self.table.borrow();
        match table.by_key(key) {
            Some(p) if p.role() != Role::Follower => Some((p.leader_epoch(), p.offsets().high_watermark())),
            None if table.has_moved_committed(key) => None,
            _ => Some((LeaderEpoch(-1), Offset::ZERO)),
        }
    }

    /// Waits until the records below `end`, appended under `epoch`, are committed. Returns false once this broker no
    /// longer leads in that epoch. The records may then have been truncated, and the high watermark may cover
    /// different records at the same offsets.
    #[must_use]
    pub async fn until_committed(&self, key: PartitionKey, epoch: LeaderEpoch, end: Offset) -> bool {
        loop {
            let wait = self.env.signals.committed.wait();
            if planted(Bug::CommitUnderAnyEpoch)
                && self.table.bounds(key).is_ok_and(|b| b.high_watermark >= end)
            {
                return true;
            }
            match self.commit_position(key).filter(|(current, _)| *current == epoch) {
                None => return false,
                Some((_, high_watermark)) if high_watermark >= end => return true,
                Some(_) => {}
            }
            wait.await;
        }
    }
}
