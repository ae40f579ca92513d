//! Turns fatal client errors into retriable ones while this leader may have been replaced without knowing it.
//!
//! An isolated leader cannot commit records, but it could still reject valid requests. The new leader may have the
//! batches that look like a producer's sequence gap, or the offsets that look out of range for a consumer. Clients
//! treat these errors as final: librdkafka's producer fails permanently, and a consumer applies `auto.offset.reset`.
//! Clients therefore get an error that makes them look up the leader again instead.
//!
//! A new leader comes from the ISR and is elected only after this broker was unreachable. By then the connection to
//! the new leader has closed or timed out, and on a new connection the new leader refuses replication. A leader that
//! was not replaced is uncertain only until the disconnected follower responds or leaves the ISR.

use base::io::Runtime;
use base::{LeaderEpoch, PartitionKey};
use storage::log::EpochEnd;
use storage::log::producers::ProducerError;
use storage::shard::{AppendError, DeleteRecordsError, FetchError, PeekPosition, PeekResult};

use super::state::ReplicaManager;

impl<R: Runtime> ReplicaManager<R> {
    pub(in crate::node) fn may_be_stale_leader(&self, key: PartitionKey) -> bool {
        self.leaders.borrow().get(&key).is_some_and(|leader| !leader.is_leadership_confirmed())
    }

    /// Replaces a producer's out-of-order sequence error with `NotLeader` if another broker may have replaced this
    /// leader.
    pub(super) fn client_append_error(&self, key: PartitionKey, error: AppendError) -> AppendError {
        let is_gap = matches!(error, AppendError::Producer(ProducerError::OutOfOrder { .. }));
        if is_gap && self.may_be_stale_leader(key) { AppendError::NotLeader } else { error }
    }

    /// Makes the error for a DeleteRecords above the high watermark retriable if another broker may have replaced
    /// this leader.
    pub(super) fn client_delete_error(
        &self,
        key: PartitionKey,
        error: DeleteRecordsError,
    ) -> DeleteRecordsError {
        let is_ahead = matches!(error, DeleteRecordsError::OutOfRange { asked, high_watermark } if asked > high_watermark);
        if is_ahead && self.may_be_stale_leader(key) { DeleteRecordsError::Moved } else { error }
    }

    /// Checks how much data a consumer can fetch from a partition, without reading it. A diverging epoch or an offset
    /// beyond the log end becomes a retriable error if another broker may have those records.
    pub(in crate::node) fn peek_for_consumer(
        &self,
        position: PeekPosition,
    ) -> Result<PeekResult, FetchError> {
        let peek = self.shard.reader().peek(position);
        let is_ahead = match &peek {
            Ok(peek) => peek.diverging.is_some(),
            Err(FetchError::OutOfRange(bounds)) => position.from >= bounds.log_start,
            Err(_) => false,
        };
        if is_ahead && self.may_lack_log_end(position.key) { Err(FetchError::Moved) } else { peek }
    }

    /// Returns whether an offset beyond the local log end may be valid on another broker. This includes followers,
    /// because a fetch that began on the leader can still be waiting after the replica has become a follower and
    /// discarded its log.
    pub(in crate::node) fn may_lack_log_end(&self, key: PartitionKey) -> bool {
        let is_follower = self
            .shard
            .table()
            .leader_epoch(key)
            .is_some_and(|epoch| self.shard.replica_log().follows(key, epoch));
        is_follower || self.may_be_stale_leader(key)
    }

    /// Looks up the end offset of a leader epoch for a consumer. An unknown epoch is a retriable error
    /// if this leader may be stale.
    pub(in crate::node) fn epoch_end(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, FetchError> {
        match self.shard.reader().epoch_end(key, epoch) {
            Ok(None) if self.may_be_stale_leader(key) => Err(FetchError::Moved),
            end => end,
        }
    }
}
