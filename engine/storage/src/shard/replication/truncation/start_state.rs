//! The producer state with which a replica starts above offset 0.
//!
//! Such a replica copies only the leader's local log. Without the state at the start of that log, it would append the
//! retries of earlier batches again, accept fenced producers, and misplace the start of an open transaction.

use base::io::{Disk, FileName};
use base::{LeaderEpoch, Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::Truncator;
use super::truncate::{TruncateError, map_read_error};
use crate::log::ProducerTable;
use crate::log::names::SegmentFile;
use crate::partition::stored::PartitionState;
use crate::shard::read::fetched::FetchError;

impl<D: Disk> Truncator<D> {
    /// Encodes the producer state before offset `at`, for [`Truncator::restart_with_producers`]. The result may be
    /// incomplete if the log start offset passes `at` during the call.
    ///
    /// # Errors
    /// If the state is no longer in memory and the log cannot be read.
    pub async fn encode_producers_at(&self, key: PartitionKey, at: Offset) -> Result<Vec<u8>, TruncateError> {
        let (current, base, is_compacted) = {
            let table = self.table.borrow();
            let partition = table.by_key(key).ok_or(TruncateError::UnknownPartition)?;
            let base = partition.written().find(at).map_or(at, |segment| segment.base);
            (partition.producers().clone(), base, partition.cleaned() > at)
        };
        let (mut producers, lost) = (current.snapshot_below(at), current.lost_below(at));
        let lacks_txn_history = current.has_transactions() && at < current.ends_known_from();
        if lacks_txn_history || !lost.is_empty() {
            let _reading = self.files.acquire_reader_permit().await;
            let read = match self.reader.producers_at(key, base, at).boxed_local().await {
                Ok(read) => read,
                // No replica can repair a range below the log start offset, so a retry would never succeed. The
                // affected producers wrote again after `at`, and the follower learns their state from those batches.
                Err(FetchError::Quarantined(_)) => ProducerTable::new(),
                Err(error) => return Err(map_read_error(error, at)),
            };
            if lacks_txn_history {
                producers.adopt_transactions(&read);
            }
            lost.into_iter().for_each(|producer| producers.recall(producer, &read, &current));
            producers.keep_idle(&current, at);
            producers.reconcile_transactions(&current, at);
        }
        // If the topic used to be compacted, the marker of an open transaction may be gone, and the follower would wait
        // for it forever.
        if is_compacted {
            producers.forget_open();
        }
        let mut bytes = Vec::new();
        without_history(producers, at).encode(&mut bytes);
        Ok(bytes)
    }

    /// Returns each producer's last batches below `at`, without transaction state. It reads only memory, so a missing
    /// `.snapshot` or a corrupt range cannot make it fail.
    #[must_use]
    pub fn last_batches_below(&self, key: PartitionKey, at: Offset) -> ProducerTable {
        let table = self.table.borrow();
        table.by_key(key).map(|partition| partition.producers().last_batches_below(at)).unwrap_or_default()
    }

    /// Like [`Truncator::reset_log`], but the empty log starts with the state from [`Truncator::encode_producers_at`].
    ///
    /// # Errors
    /// See [`Truncator::truncate`].
    pub async fn restart_with_producers(
        &self,
        key: PartitionKey,
        at: Offset,
        epoch: LeaderEpoch,
        producers: &[u8],
    ) -> Result<(), TruncateError> {
        let (producers, _) =
            ProducerTable::decode(producers).map_err(|_| TruncateError::MalformedProducers)?;
        let producers = without_history(producers.snapshot_below(at), at);
        self.restart_log(key, (at, Some(producers)), epoch, |_| true).await
    }

    /// Installs the state of an empty log that has producers, and stores them as the first segment's `.snapshot`.
    pub(super) async fn install_start_state(
        &self,
        slot: u32,
        state: PartitionState,
        epoch: LeaderEpoch,
        is_obsolete: impl Fn(Offset) -> bool,
    ) -> Result<(), TruncateError> {
        let (key, at, snapshot) = (state.key, state.log_start, state.producers.encode_snapshot());
        self.install_partition_state(slot, state, epoch, is_obsolete).await?;
        {
            let mut table = self.table.borrow_mut();
            table.partition(slot).ok_or(TruncateError::UnknownPartition)?.tombstones_mut().note_empty(epoch);
        }
        // The journal has the state, so the file is needed only to rebuild it in a deep truncation. An empty state is
        // written too, to replace a snapshot of the discarded log.
        let (disk, dir) = (&self.env.disk, FileName::partition_dir(key));
        let write = async {
            disk.make_dir(&dir).await?;
            disk.replace(&dir.join(SegmentFile::Snapshot.name(at)), snapshot).await
        };
        if let Err(error) = write.await {
            tracing::warn!(topic = %self.env.topic_name(key), partition = %key, %error, "failed to write the producer snapshot of a restarted log");
        }
        Ok(())
    }
}

/// Drops the completed transactions, which ended before a log that starts at `at`.
fn without_history(mut producers: ProducerTable, at: Offset) -> ProducerTable {
    if producers.has_transactions() {
        producers.know_ends_from(at);
    }
    producers
}
