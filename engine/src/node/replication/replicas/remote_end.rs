//! Keeps a leader from assigning offsets that are already uploaded.
//!
//! After an unclean election, a power failure with a relaxed topic or the restore of a directory, the leader's log may
//! end below the remote log's end, or have other records there. Its new records would never be uploaded, and local
//! retention would delete them. Such a replica therefore takes these steps before it leads:
//!
//! 1. It starts a doubtful leader epoch, unless it has just won a doubtful or unclean election.
//! 2. It sets its records aside, unless they are known to be uploaded.
//! 3. It restarts its log at the remote end, with the producer state that it reads from the bucket.
//!
//! After a crash, the unchanged log leads to the same steps. A follower that has committed records beyond the remote
//! end makes this leader resign, as `data_loss` describes.

use std::rc::Rc;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey};
use cluster::controller::{doubtful_leader_record, leader_may_lack};
use metadata::{Image, Partition};
use storage::log::set_aside::{SetAsideManifest, SetAsideReason};

use super::missed_deletion::RETRY_BACKOFF;
use super::state::ReplicaManager;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

impl<R: Runtime> ReplicaManager<R> {
    /// Returns the offset below which the local records are known to be the uploaded ones. Two logs are equal up to
    /// any record that has the same leader epoch in both, and the metadata has the epoch of the last uploaded batch.
    pub(in crate::node) fn known_uploaded_end(&self, image: &Image, key: PartitionKey) -> Offset {
        let log = self.shard.replica_log();
        let Some((remote, ends)) = image.remote().log(key).zip(log.replica_offsets(key)) else {
            return Offset::ZERO;
        };
        let end = ends.log_end.min(remote.end());
        if log.epoch_before(key, end) == remote.last_epoch { end } else { Offset::ZERO }
    }

    /// Returns whether this broker leads a tiered partition whose log must change before it is served.
    pub(super) fn lags_remote_log(&self, image: &Image, key: PartitionKey, state: &Partition) -> bool {
        let has_missed_deletion = || {
            self.shard.replica_log().replica_offsets(key).is_some_and(|ends| ends.log_start < state.log_start)
        };
        image.remote().generation(key.topic).is_some()
            && self.may_adjust_log(key, state)
            && (has_missed_deletion() || self.unreached_remote_end(image, key, state).is_some())
    }

    /// At startup, begins to adjust the logs for which [`Self::lags_remote_log`] holds. A standalone broker applies no
    /// metadata change that would do so.
    pub(in crate::node) fn adjust_tiered_logs(self: &Rc<Self>) {
        let catalog = self.context.catalog();
        let image = catalog.image();
        for entry in image.remote().topics().filter_map(|tiered| catalog.topic_by_id(tiered.topic)) {
            for key in self.context.own_partitions(entry) {
                let state = &entry.topic.partitions[key.index as usize];
                if !self.context.node.has_peers(image) && self.lags_remote_log(image, key, state) {
                    self.apply_replica_role(image, entry, key);
                }
            }
        }
    }

    /// Returns whether this newly elected leader's log lacks or contradicts uploaded records. If so, hides the log from
    /// consumers and begins to restart it.
    pub(super) fn awaits_remote_end(
        self: &Rc<Self>,
        image: &Image,
        key: PartitionKey,
        state: &Partition,
    ) -> bool {
        if self.unreached_remote_end(image, key, state).is_none() {
            return false;
        }
        self.suspend_leader(key, state.leader_epoch);
        // Until the broker has registered, its metadata may be older than its log.
        let is_current = !self.context.node.has_peers(image) || self.is_registered(image);
        if is_current && self.adjusting.borrow_mut().insert(key) {
            self.context.runtime.spawn(self.clone().restart_then_lead(key));
        }
        true
    }

    /// A read-only broker serves the records that it has. A quarantined replica is checked when its quarantine ends.
    fn may_adjust_log(&self, key: PartitionKey, state: &Partition) -> bool {
        self.context.node.leads(state)
            && !self.context.node.read_only
            && !self.shard.replica_log().is_quarantined(key)
    }

    /// Returns the remote log's end offset, if this broker is the leader and its log does not continue from there.
    fn unreached_remote_end(&self, image: &Image, key: PartitionKey, state: &Partition) -> Option<Offset> {
        let remote = image.remote().log(key).filter(|_| self.may_adjust_log(key, state))?;
        let ends = self.shard.replica_log().replica_offsets(key)?;
        let epoch = self.shard.replica_log().epoch_before(key, remote.end());
        // A log that an earlier leader has checked is trusted. Its epochs can differ from the uploaded ones if the
        // topic used to be compacted.
        let is_unchecked = state.replicas.len() == 1 || leader_may_lack(state, ends.last_epoch);
        let contradicts = is_unchecked && epoch.0 >= 0 && epoch != remote.last_epoch;
        (ends.log_end < remote.end() || contradicts).then_some(remote.end())
    }

    async fn restart_then_lead(self: Rc<Self>, key: PartitionKey) {
        if let Err(error) = self.restart_at_remote_end(key).await {
            if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                tracing::warn!(
                    topic = self.context.topic_name(key),
                    partition = %key,
                    error,
                    suppressed,
                    "failed to restart a log after its uploaded records; the partition is unavailable until a retry succeeds"
                );
            }
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
        self.adjusting.borrow_mut().remove(&key);
        self.reapply_replica_role(key);
    }

    /// Takes step 1 if it is needed, and otherwise steps 2 and 3. It holds no permit while it waits for the metadata
    /// quorum or the bucket.
    async fn restart_at_remote_end(&self, key: PartitionKey) -> Result<(), String> {
        let permit = self.adjustment_permits.acquire(1).await;
        self.shard
            .until_durable(self.shard.journal().last_ticket())
            .await
            .map_err(|_| "the core is offline")?;
        drop(permit);

        let catalog = self.context.catalog();
        let image = catalog.image();
        let Some(state) = image.partition(key) else { return Ok(()) };
        let log = self.shard.set_aside().describe(key, SetAsideReason::Truncated);
        let Some((remote_end, log)) = self.unreached_remote_end(image, key, state).zip(log) else {
            return Ok(());
        };
        let (epoch, log_end) = (state.leader_epoch, log.end);
        if state.last_risky_election() != Some(epoch) || log.last_epoch == epoch {
            return self.begin_doubtful_epoch(key, epoch).await;
        }

        let is_needed = || {
            let catalog = self.context.catalog();
            let state = catalog.image().partition(key).filter(|state| state.leader_epoch == epoch);
            state.and_then(|state| self.unreached_remote_end(catalog.image(), key, state)) == Some(remote_end)
        };
        let first = log.first.max(state.log_start).max(self.known_uploaded_end(image, key));
        if first < log_end {
            let _permit = self.tail_copy_permits.acquire(1).await;
            if self.context.is_stopping() || !is_needed() {
                return Ok(());
            }
            let records = SetAsideManifest { first, ..log };
            self.shard.set_aside().save_tail(&records, epoch).await.map_err(|error| error.to_string())?;
        }

        let Some(producers) = self.tiering.uploaded_producers(key, &is_needed).await else { return Ok(()) };
        let _permit = self.adjustment_permits.acquire(1).await;
        if self.context.is_stopping() || !is_needed() {
            return Ok(());
        }

        let restart = self.shard.truncator().restart_with_producers(key, remote_end, epoch, &producers);
        restart.await.map_err(|error| error.to_string())?;
        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            log_end = log_end.0,
            remote_end = remote_end.0,
            "the leader's log lacked uploaded records, and now continues after them; records from remote_end on are \
             lost unless another replica has them"
        );
        Ok(())
    }

    async fn begin_doubtful_epoch(&self, key: PartitionKey, epoch: LeaderEpoch) -> Result<(), String> {
        let decide = move |catalog: &Catalog| {
            let record = doubtful_leader_record(catalog.image(), key, epoch);
            let is_begun = record.is_some();
            (Vec::from_iter(record), is_begun)
        };
        match self
            .metadata
            .change_metadata_confirmed(ChangeCause::DataLoss(self.context.node.id), decide)
            .await
        {
            Ok(true) => Ok(()),
            Ok(false) => Err("the leader epoch has changed".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
