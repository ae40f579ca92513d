//! The background task of a share partition. It loads the state from the group coordinator and becomes its only
//! writer. It then stores changes, expires record locks and writes dead letters, until the partition is idle, fenced
//! or no longer led by this core.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey};
use coordinator::group::{
    ShareStateError, ShareStateOperation, ShareStateRequest, ShareStateResult, StoredShareState,
};
use coordinator::share::{SharePartition, ShareSnapshot};
use futures_util::future::join;
use metadata::config::ShareOffsetReset;
use storage::shard::FetchError;
use uuid::Uuid;
use wire::ErrorCode;

use super::partition::LoadedPartition;
use super::state::ShareLeader;
use crate::node::client::errors;
use crate::node::context::limits::SHARE_PARTITIONS_PER_CORE_MAX;
use crate::node::coordination::dead_letters::writer::DeadLetterOutcome;

/// The delay before retrying the coordinator, or checking again whether the followers accept this leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The longest time between two checks of a share partition for expired record locks. No lock duration is shorter
/// than this, so acquiring a lock need not set a timer.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a share partition stays loaded without requests. Loading it again costs two writes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long loading a share partition waits for the bucket. It is short, because a share fetch waits for all its
/// partitions to load. Downloads continue in the background, so the consumer's retry gets further.
const REMOTE_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl<R: Runtime> ShareLeader<R> {
    /// Returns a share partition, and starts loading it if necessary.
    pub(super) fn find_or_load(
        self: &Rc<Self>,
        group: &Arc<str>,
        key: PartitionKey,
    ) -> Result<Rc<LoadedPartition>, ErrorCode> {
        let epoch = self.leader_epoch(key)?;
        match self.find(group, key) {
            Some(partition) if partition.leader_epoch == epoch => return Ok(partition),
            Some(outdated) => self.unload(&outdated),
            None => {}
        }
        if self.task_count.get() >= SHARE_PARTITIONS_PER_CORE_MAX {
            return Err(self.limit_reached(group, key, "core"));
        }
        let config = self.context.catalog().share_config(group);
        let partition =
            Rc::new(LoadedPartition::new(group.clone(), key, epoch, config, self.context.monotonic()));
        self.groups.borrow_mut().entry(group.clone()).or_default().insert(key, partition.clone());
        self.task_count.set(self.task_count.get() + 1);
        self.context.runtime.spawn(self.clone().run_partition(partition.clone()));
        Ok(partition)
    }

    /// Logs that a share partition was not loaded because a limit was reached. Returns an error after which share
    /// consumers retry.
    fn limit_reached(&self, group: &str, key: PartitionKey, limited_by: &str) -> ErrorCode {
        if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
            let (topic, partition) = (self.context.topic_name(key), key.index);
            tracing::warn!(
                suppressed,
                ?group,
                topic,
                partition,
                "failed to load a share partition: the {limited_by} is at its limit; remove share groups or add capacity"
            );
        }
        ErrorCode::KafkaStorageError
    }

    async fn run_partition(self: Rc<Self>, partition: Rc<LoadedPartition>) {
        let storage = async {
            match Box::pin(self.load(&partition)).await {
                Ok(owner) => self.store_changes(&partition, owner).await,
                Err(code) => partition.load_error.set(Some(code)),
            }
            self.unload(&partition);
            partition.writes.borrow_mut().has_ended = true;
            partition.stored.notify();
        };
        join(storage, self.maintain(&partition)).await;
        self.task_count.set(self.task_count.get() - 1);
    }

    async fn send(
        &self,
        partition: &LoadedPartition,
        owner: Uuid,
        operation: ShareStateOperation,
    ) -> ShareStateResult {
        self.store
            .call(ShareStateRequest {
                group: partition.group.to_string(),
                key: partition.key,
                owner,
                operation,
            })
            .await
    }

    /// Loads a share partition's state from the group coordinator, and registers this leader as its only writer.
    /// Returns the owner ID that later writes must carry.
    async fn load(&self, partition: &LoadedPartition) -> Result<Uuid, ErrorCode> {
        let (owner, stored) = self.claim(partition).await?;
        let snapshot = match stored {
            Some(stored) => self.without_truncated_records(partition.key, stored).await,
            None => self.initial_offset(partition).await.map(ShareSnapshot::starting_at),
        };
        if !self.is_current(partition) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut snapshot = snapshot.map_err(|error| errors::from_fetch_error(&error))?;
        snapshot.record_epochs(partition.leader_epoch, &|epoch| self.epoch_end(partition.key, epoch));
        partition.records.replace(SharePartition::load(&snapshot));
        // Dead letters are written after a successful state write, so one is needed even if no member fetches.
        if snapshot.dead_letters().next().is_some() {
            partition.writes.borrow_mut().required = 1;
        }
        self.context.counters.share_partition_loads.add(1);
        Ok(owner)
    }

    async fn claim(
        &self,
        partition: &LoadedPartition,
    ) -> Result<(Uuid, Option<StoredShareState>), ErrorCode> {
        let LoadedPartition { key, leader_epoch, .. } = *partition;
        while self.is_current(partition) {
            // Load the state only once the followers have accepted this leader. The state is compared with the log
            // end offset, which is uncertain until then.
            if !self.replicas.may_be_stale_leader(key) {
                let owner = self.context.runtime.random_id();
                match self.send(partition, owner, ShareStateOperation::Claim { leader_epoch }).await {
                    Ok(stored) => return Ok((owner, stored)),
                    Err(ShareStateError::StaleLeaderEpoch) => break,
                    // Return UNKNOWN_SERVER_ERROR, as Kafka does. Clients would treat a group error in a partition's
                    // result as fatal.
                    Err(ShareStateError::UnknownGroup) => return Err(ErrorCode::UnknownServerError),
                    Err(ShareStateError::Full) => {
                        return Err(self.limit_reached(&partition.group, key, "group coordinator"));
                    }
                    Err(ShareStateError::Fenced | ShareStateError::Unavailable) => {}
                }
            }
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// Discards the state of records that a truncation has removed, because other records reuse their offsets.
    async fn without_truncated_records(
        &self,
        key: PartitionKey,
        stored: StoredShareState,
    ) -> Result<ShareSnapshot, FetchError> {
        let StoredShareState { mut snapshot, leader_epoch } = stored;
        let current = self.shard.bounds(key)?.leader_epoch;
        // After a restore from a backup, the stored leader epoch can be newer than the log's. The share state is then
        // truncated to the log end offset.
        let epoch = leader_epoch.map_or(current, |epoch| epoch.min(current));
        let deadline = self.context.monotonic().after(REMOTE_LOOKUP_TIMEOUT);
        let dropped = self.remote_reads.dropped_epoch_end(key, epoch, deadline).await?;
        if let Some(epoch_end) = dropped.or(self.shard.reader().epoch_end(key, epoch)?) {
            snapshot.truncate(epoch_end.end);
        }
        let unclean_epoch =
            self.context.catalog().image().partition(key).and_then(|state| state.unclean_epoch);
        if let Some(writer_epoch) = leader_epoch.filter(|epoch| Some(*epoch) < unclean_epoch) {
            snapshot.truncate_diverged(writer_epoch, &|epoch| match dropped {
                Some(dropped) if dropped.epoch <= epoch => Some((dropped.epoch, dropped.end)),
                _ => self.epoch_end(key, epoch),
            });
        }
        Ok(snapshot)
    }

    fn epoch_end(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let found = self.shard.reader().epoch_end(key, epoch).ok()??;
        Some((found.epoch, found.end))
    }

    /// Returns the start offset for a share partition without stored state, according to `share.auto.offset.reset`.
    async fn initial_offset(&self, partition: &LoadedPartition) -> Result<Offset, FetchError> {
        let key = partition.key;
        while !self.shard.replica_log().high_watermark_reached_epoch_start(key) && self.is_current(partition)
        {
            self.context.runtime.sleep(RETRY_BACKOFF).await;
        }
        let bounds = self.shard.bounds(key)?;
        let age = match partition.config().offset_reset {
            ShareOffsetReset::Earliest => return Ok(self.remote_reads.known_tiers(key)?.1),
            ShareOffsetReset::Latest => return Ok(bounds.high_watermark),
            ShareOffsetReset::ByDuration(age) => i64::try_from(age.as_millis()).unwrap_or(i64::MAX),
        };
        let since = self.context.now().wall.0.saturating_sub(age).max(0);
        let deadline = self.context.monotonic().after(REMOTE_LOOKUP_TIMEOUT);
        let found = self.planner.offset_for_time(key, since, deadline).await?;
        Ok(found.map_or(bounds.high_watermark, |found| found.offset))
    }

    /// Writes the share partition's state to the group coordinator, one snapshot at a time, each with all changes so
    /// far. Returns when the coordinator fences this writer or the partition is unloaded.
    async fn store_changes(self: &Rc<Self>, partition: &Rc<LoadedPartition>, owner: Uuid) {
        loop {
            let is_final = partition.is_unloaded.get();
            if partition.needs_write() {
                match self.write(partition, owner).await {
                    Ok(()) => {}
                    Err(ShareStateError::Unavailable | ShareStateError::Full) => {
                        self.context.runtime.sleep(RETRY_BACKOFF).await
                    }
                    Err(_) => return,
                }
            } else if !is_final {
                partition.changed.wait().await;
            }
            if is_final {
                return;
            }
        }
    }

    async fn write(
        self: &Rc<Self>,
        partition: &Rc<LoadedPartition>,
        owner: Uuid,
    ) -> Result<(), ShareStateError> {
        let (snapshot, version) =
            (partition.records.borrow().snapshot(), partition.records.borrow().version());
        let dead_letters: Vec<_> = snapshot.dead_letters().collect();
        partition.writes.borrow_mut().started += 1;
        let sequence = partition.writes.borrow().started;
        self.context.counters.share_state_writes.add(1);
        self.send(partition, owner, ShareStateOperation::Write { sequence, snapshot }).await?;
        let mut writes = partition.writes.borrow_mut();
        (writes.durable, writes.durable_version) = (sequence, version);
        partition.stored.notify();
        if !dead_letters.is_empty() && !partition.is_archiving.replace(true) {
            self.context.runtime.spawn(self.clone().write_dead_letters(partition.clone()));
        }
        partition.dead_letters.replace(dead_letters);
        Ok(())
    }

    /// Writes records to the dead-letter topic, but only after the stored share state lists them as pending dead
    /// letters with their sequence numbers. A crash therefore neither loses nor duplicates one.
    async fn write_dead_letters(self: Rc<Self>, partition: Rc<LoadedPartition>) {
        while self.is_current(&partition) && !partition.dead_letters.borrow().is_empty() {
            if !Box::pin(self.advance_dead_letters(&partition)).await {
                if let Some(stall) = &*partition.stall.borrow() {
                    self.dead_letters.log_stall(&partition.group, partition.key, stall);
                }
                self.context.runtime.sleep(CHECK_INTERVAL).await;
            }
            self.publish_changes(&partition);
            // Wait for the next snapshot before continuing, because the stored one lacks the new round, or still lists
            // the dead letters that were just written.
            let version = partition.records.borrow().version();
            partition.until_decided(version).await;
        }
        partition.is_archiving.set(false);
    }

    /// Writes a batch of dead letters or begins a round of them. Returns whether that changed the state.
    async fn advance_dead_letters(&self, partition: &LoadedPartition) -> bool {
        let metadata = self.context.catalog().image().position();
        if partition.stall.borrow().as_ref().is_some_and(|stall| stall.persists_at(metadata)) {
            return false;
        }

        let round = partition.records.borrow().rest_of_round();
        let (position, pending) = match round {
            Some((producer, sequence, pending)) => (Some((producer, sequence)), pending),
            None => (None, partition.dead_letters.borrow().clone()),
        };
        let last = partition.last_producer.get();
        let outcome =
            self.dead_letters.write(&partition.group, partition.key, &pending, position, last).await;

        partition.stall.take();
        let mut records = partition.records.borrow_mut();
        let version = records.version();
        match outcome {
            DeadLetterOutcome::Archive(ranges) => {
                ranges.into_iter().for_each(|offsets| records.archive(offsets))
            }
            DeadLetterOutcome::BeginRound(producer) => {
                partition.last_producer.set(Some(producer));
                records.begin_round(producer);
            }
            DeadLetterOutcome::Wait(stall) => *partition.stall.borrow_mut() = Some(stall),
        }
        records.version() > version
    }

    /// Wakes share fetches after appends, and expires record locks. An append wakes only this task, instead of every
    /// waiting fetch of the group.
    async fn maintain(&self, partition: &LoadedPartition) {
        let log = self.purgatory.delay_fetch();
        log.watch(partition.key);
        while self.is_current(partition) {
            let now = self.context.monotonic();
            let (expired, next_expiry) = partition.expire_locks(now);
            self.context.counters.share_locks_expired.add(expired);
            self.publish_changes(partition);
            if now.since(partition.last_used.get()) >= IDLE_TIMEOUT && partition.is_idle() {
                break;
            }
            let interval =
                if self.replicas.may_be_stale_leader(partition.key) { RETRY_BACKOFF } else { CHECK_INTERVAL };
            log.changed_cores(next_expiry.map_or(interval, |expiry| expiry.since(now).min(interval))).await;
        }
        self.unload(partition);
    }
}
