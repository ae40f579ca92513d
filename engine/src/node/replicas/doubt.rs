//! What a leader does not deny while another may have taken its place unnoticed.
//!
//! A leader that is cut off can acknowledge nothing, but it could still refuse: its successor has the batches that seem to be missing before a
//! producer's next one, and the records that a consumer has read. Clients take such a refusal as final. librdkafka's producer ends for good, and a
//! consumer goes where `auto.offset.reset` says. So they are sent to look for the leader instead.
//!
//! A successor is one of the in-sync replicas, and is elected when this broker has been out of reach: by then the connection to it has ended or
//! fallen silent, and over a new one it refuses copies. A leader that is not replaced has its doubt only until that follower answers or is out of sync.

use crate::base::{LeaderEpoch, PartitionKey};
use crate::io::Runtime;
use crate::log::EpochEnd;
use crate::log::producers::ProducerError;
use crate::node::core::Core;
use crate::shard::{AppendError, DeleteRecordsError, FetchError, Glance, Place};

impl<R: Runtime> Core<R> {
    fn may_be_replaced(&self, key: PartitionKey) -> bool {
        self.replicas.led.borrow().get(&key).is_some_and(|led| !led.is_followed())
    }

    /// What a producer is told of a batch that the log has refused.
    pub(in crate::node) fn refusal(&self, key: PartitionKey, error: AppendError) -> AppendError {
        let is_gap = matches!(error, AppendError::Producer(ProducerError::OutOfOrder { .. }));
        if is_gap && self.may_be_replaced(key) { AppendError::NotLeader } else { error }
    }

    /// What somebody is told whose records the log has not deleted.
    pub(super) fn refusal_to_delete(
        &self,
        key: PartitionKey,
        error: DeleteRecordsError,
    ) -> DeleteRecordsError {
        let is_ahead = matches!(error, DeleteRecordsError::OutOfRange { asked, high_watermark } if asked > high_watermark);
        if is_ahead && self.may_be_replaced(key) { DeleteRecordsError::Moved } else { error }
    }

    /// [`Shard::glance`](crate::shard::Shard::glance) for a consumer.
    pub(in crate::node) fn glance(&self, place: Place) -> Result<Glance, FetchError> {
        let glance = self.shard.glance(place);
        let is_ahead = match &glance {
            Ok(glance) => glance.diverging.is_some(),
            Err(FetchError::OutOfRange(bounds)) => place.from >= bounds.log_start,
            Err(_) => false,
        };
        if is_ahead && self.may_lack_log_end(place.key) { Err(FetchError::Moved) } else { glance }
    }

    /// Whether an offset beyond this log may be valid on another broker. A fetch that began on the leader can still be waiting
    /// when this replica has become a follower and discarded its log.
    pub(in crate::node) fn may_lack_log_end(&self, key: PartitionKey) -> bool {
        let is_follower = self.shard.leader_epoch(key).is_some_and(|epoch| self.shard.follows(key, epoch));
        is_follower || self.may_be_replaced(key)
    }

    /// [`Shard::epoch_end`](crate::shard::Shard::epoch_end) for a consumer.
    pub(in crate::node) fn epoch_end(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, FetchError> {
        match self.shard.epoch_end(key, epoch) {
            Ok(None) if self.may_be_replaced(key) => Err(FetchError::Moved),
            end => end,
        }
    }
}
