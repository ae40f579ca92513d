//! Discards a partition's whole log, and restarts it empty at another offset.

use std::ops::Range;

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey};
use futures_util::FutureExt;

use super::state::Truncator;
use super::truncate::TruncateError;
use crate::log::{IndexTail, ProducerTable};
use crate::partition::stored::PartitionState;

impl<D: Disk> Truncator<D> {
    /// Discards a partition's log and restarts it at the leader's log start offset `at`, which must be outside the
    /// local log. The result is durable on return. This method is not cancel-safe.
    ///
    /// # Errors
    /// See [`Truncator::truncate`].
    pub async fn truncate_fully_and_start_at(
        &self,
        key: PartitionKey,
        at: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.restart_log(key, (at, None), epoch, |log| !log.contains(&at)).await
    }

    /// Discards a partition's log and restarts it empty at `at`, which may be any offset. The result is durable on
    /// return. This method is not cancel-safe.
    ///
    /// # Errors
    /// See [`Truncator::truncate`].
    pub async fn reset_log(
        &self,
        key: PartitionKey,
        at: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.restart_log(key, (at, None), epoch, |_| true).await
    }

    /// Restarts the log at `at`, with the `producers` at that offset if they are known.
    pub(super) async fn restart_log(
        &self,
        key: PartitionKey,
        (at, producers): (Offset, Option<ProducerTable>),
        epoch: LeaderEpoch,
        may_discard: impl Fn(Range<Offset>) -> bool,
    ) -> Result<(), TruncateError> {
        let quiesced = self.quiescer.quiesce(key).boxed_local().await?;
        let slot = quiesced.slot();
        // A follower whose disk is full restarts its empty log at each retry of the leader.
        let mut is_repeated = false;
        let result = async {
            let mut state = {
                let mut table = self.table.borrow_mut();
                let partition = table.partition(slot).ok_or(TruncateError::UnknownPartition)?;
                let (current, log_start, log_end) =
                    (partition.leader_epoch(), partition.offsets().log_start(), partition.log_end());
                if epoch < current {
                    return Err(TruncateError::StaleEpoch { asked: epoch, current });
                }
                partition.raise_leader_epoch(epoch);
                if !may_discard(log_start..log_end) {
                    return Err(TruncateError::OutOfRange { asked: at, log_start, log_end });
                }
                is_repeated = (log_start, log_end) == (at, at);
                partition.to_state()
            };
            state.generation += 1;
            // A quarantined replica may have segment files beyond its log end, which its state does not list.
            let has_unlisted_files = state.quarantined;
            is_repeated &= !has_unlisted_files;
            let (moves_backward, now) = (at < state.segments.end(), self.clock.now());
            match moves_backward {
                true => state.segments.cut(at, None, now),
                false => state.segments.skip_to(at, now),
            }
            assert_eq!(state.segments.end(), at, "{key}: restarted the log at the wrong offset");
            (state.log_start, state.quarantined) = (at, false);
            (state.epochs, state.producers, state.corrupt_ranges) = Default::default();
            state.aborted = Default::default();
            (state.index, state.open, state.sealed, state.cleaned) =
                (IndexTail::new(at), Vec::new(), true, at);
            let is_obsolete = |base| base < at || moves_backward || has_unlisted_files;
            match producers {
                Some(producers) => {
                    let state = PartitionState { producers, ..state };
                    Box::pin(self.install_start_state(slot, state, epoch, is_obsolete)).await
                }
                None => self.install_partition_state(slot, state, epoch, is_obsolete).await,
            }
        };
        let result = result.await;
        quiesced.end();
        if result.is_ok() && !is_repeated {
            tracing::info!(topic = %self.env.topic_name(key), partition = %key, start = at.0, "discarded the local log and restarted it at the leader's log start offset");
        }
        result
    }
}
