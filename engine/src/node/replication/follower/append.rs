//! Appends the batches of one partition entry unchanged, and adopts the leader's high watermark.

use std::cell::Cell;
use std::rc::Rc;

use base::io::Runtime;
use base::record::{BatchHeader, crc_matches};
use base::{Bug, Now, Offset, PartitionKey, planted};
use cluster::peer::ConnectingBroker;
use cluster::replica::{
    HighWatermarkList, LeaderProducers, ReplicateMode, ReplicatePartition, ReplicatePartitionResponse,
    ReplicateResult,
};
use storage::shard::{AppendError, AppendPurpose, SegmentCopyError, Ticket};

use super::prepare::PreparedLog;
use super::state::{Follower, LeaderOffsets, PendingReplicateResponse};
use crate::node::context::measure::refusal::RefusalCause;

/// How far an entry has been appended.
struct AppendProgress {
    end: Offset,
    /// The journal write that must be durable before `end` is reported to the leader.
    ticket: Ticket,
}

impl<R: Runtime> Follower<R> {
    /// Applies one partition entry of a request and adds its result to the pending response.
    pub(super) async fn apply_replicate_entry(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        pending: &mut PendingReplicateResponse,
        request: &ReplicatePartition,
        now: Now,
    ) {
        let ReplicatePartition { key, attempt, log_start, high_watermark, .. } = *request;
        self.context.counters.replication_bytes_in.add(request.records.len() as u64);

        let result = match self.append_from_leader(sender, request, now).await {
            Ok(AppendProgress { end, ticket }) => {
                pending.ticket = pending.ticket.max(ticket);
                ReplicateResult::Appended(end)
            }
            Err(result) => result,
        };
        pending.response.partitions.push(ReplicatePartitionResponse { key, attempt, result });

        // The high watermark and log start offset cannot pass the durable end, so they are applied after the flush.
        if let ReplicateResult::Appended(_) = result
            && let Some(ends) = self.shard.replica_log().replica_offsets(key)
            && (ends.log_start < log_start || ends.high_watermark < high_watermark)
        {
            pending.leader_offsets.push(LeaderOffsets { key, log_start, high_watermark });
        }
    }

    /// Rare steps are boxed, because their 6 KiB of future state would otherwise be copied for every entry.
    async fn append_from_leader(
        self: &Rc<Self>,
        sender: &ConnectingBroker,
        request: &ReplicatePartition,
        now: Now,
    ) -> Result<AppendProgress, ReplicateResult> {
        let ReplicatePartition { key, epoch, from, high_watermark, .. } = *request;
        let is_plain = request.mode == ReplicateMode::Append && !request.records.is_empty();
        let log = match self.steady_offsets(key, epoch).filter(|_| is_plain) {
            Some(ends) => PreparedLog { ends, segment_end: None, continues_segment: false },
            None => Box::pin(self.prepare_log(sender, request)).await?,
        };

        let epochs_match = self.check_log_end(request, &log)?;
        let purpose = self.replicas.follower_append_purpose(key);
        self.repair
            .prepare_append(request, &log.ends)
            .await
            .map_err(|_| self.refuse(RefusalCause::Repair))?;
        if let Some(LeaderProducers::LostRange(lost)) = &request.producers {
            return match Box::pin(self.repair.append_lost_range(request, purpose, lost)).await {
                ReplicateResult::Appended(end) => Ok(AppendProgress { end, ticket: Ticket::default() }),
                ReplicateResult::Refused => Err(self.refuse(RefusalCause::Repair)),
                result => Err(result),
            };
        }

        let mut progress = AppendProgress { end: from, ticket: Ticket::default() };
        let appended = self.append_batches(request, log.segment_end, purpose, now, &mut progress).await;
        self.shard.replica_log().raise_high_watermark(key, high_watermark);
        self.record_lag(key, high_watermark, progress.end);

        // The leader sends batches again only after a refusal, so a partial append must not count as a success.
        if let Err(cause) = appended {
            if epochs_match {
                self.tiering.note_log_matches_leader(key, epoch);
            }
            return Err(self.refuse(cause));
        }

        // The response to an entry without records confirms all earlier appends, so they must be durable too.
        if request.records.is_empty() && log.segment_end.is_none() && log.ends.durable < from {
            progress.ticket = self.shard.journal().last_ticket_in(self.shard.table().lane(key));
        }
        Ok(progress)
    }

    /// Checks that the entry continues the log, and returns whether the leader epochs have confirmed that.
    fn check_log_end(
        &self,
        request: &ReplicatePartition,
        log: &PreparedLog,
    ) -> Result<bool, ReplicateResult> {
        let ends = &log.ends;
        // The leader does not know the epochs of records below its log start offset.
        let is_compared = ends.log_start < ends.log_end
            && request.from > request.log_start
            && !planted(Bug::CompareEndsAlone);
        let is_same = ends.log_end == request.from
            && (!is_compared || ends.last_epoch == request.previous_epoch)
            && !self.ends_unchecked(request, ends);

        if is_same || log.continues_segment {
            Ok(is_same && is_compared)
        } else {
            Err(ReplicateResult::Diverged(ends.last_epoch, ends.log_end))
        }
    }

    async fn append_batches(
        &self,
        request: &ReplicatePartition,
        segment_end: Option<Offset>,
        purpose: AppendPurpose,
        now: Now,
        progress: &mut AppendProgress,
    ) -> Result<(), RefusalCause> {
        let (key, source) = (request.key, (request.key, request.epoch, request.from));
        let mut rest = &request.records[..];

        while !rest.is_empty() {
            let (header, batch) =
                take_batch(&mut rest).ok_or_else(|| self.report_corrupt_batch(key, progress.end))?;
            let purpose = if header.attributes().is_control() { AppendPurpose::Transaction } else { purpose };

            if let Some(segment_end) = segment_end {
                let copied =
                    Box::pin(self.shard.copier().copy_closed(source, segment_end, purpose, batch)).await;
                progress.end =
                    copied.map_err(|error| self.report_failed_append(key, progress.end, &error))?;
                continue;
            }

            // Only a retry after backpressure reads the clock.
            let first_attempt = Cell::new(Some(now));
            let clock = || first_attempt.take().unwrap_or_else(|| self.context.now());
            match self.shard.replica_log().append_replicated_batch(clock, source, purpose, batch).await {
                Ok(appended) => *progress = AppendProgress { end: appended.end, ticket: appended.ticket },
                Err(error) => {
                    return Err(self.report_failed_append(
                        key,
                        progress.end,
                        &SegmentCopyError::Refused(error),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Applies a leader's list. A log whose last record is from that leader's epoch is a prefix of the leader's log.
    pub(in crate::node) fn adopt_high_watermarks(&self, list: &HighWatermarkList) {
        for &(key, epoch, high_watermark) in &list.0 {
            if self.steady_offsets(key, epoch).is_some_and(|ends| ends.last_epoch == epoch) {
                self.shard.replica_log().raise_high_watermark(key, high_watermark);
            }
        }
    }

    #[cold]
    fn report_corrupt_batch(&self, key: PartitionKey, offset: Offset) -> RefusalCause {
        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            offset = offset.0,
            "received a corrupt batch from the leader; if this repeats, check the leader's disk and the network"
        );
        RefusalCause::CorruptBatch
    }

    #[cold]
    fn report_failed_append(
        &self,
        key: PartitionKey,
        offset: Offset,
        error: &SegmentCopyError,
    ) -> RefusalCause {
        let cause = match error {
            // These need no warning, because the sender learns of them from the metadata.
            SegmentCopyError::Refused(AppendError::Moved | AppendError::UnknownPartition) => {
                return RefusalCause::NotHosted;
            }
            SegmentCopyError::Refused(AppendError::NotLeader) => return RefusalCause::StaleLeader,
            SegmentCopyError::Refused(AppendError::NoSpace) => RefusalCause::DiskFull,
            _ => RefusalCause::Storage,
        };

        if !self.context.is_stopping()
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(
                topic = self.context.topic_name(key),
                partition = %key,
                offset = offset.0,
                %error,
                suppressed,
                "failed to append a batch from the leader; the leader will retry"
            );
        }
        cause
    }
}

/// Splits off the first batch. Returns `None` if it is incomplete or fails its checksum.
#[inline]
fn take_batch<'a>(records: &mut &'a [u8]) -> Option<(&'a BatchHeader, &'a [u8])> {
    let header = BatchHeader::peek(records)?;
    let batch = records.split_off(..header.total_bytes()?)?;
    crc_matches(batch).then_some((header, batch))
}
