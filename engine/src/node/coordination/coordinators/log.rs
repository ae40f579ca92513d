//! Appends a coordinator's records to its partition of an internal topic, and replays them when it loads.

use std::time::Duration;

use base::io::Runtime;
use base::record::{BatchHeader, EndMarker, Records, payload};
use base::{Bug, LeaderEpoch, PartitionKey, ProducerId, Verification, planted};
use storage::log::CorruptRange;
use storage::log::producers::ProducerError;
use storage::shard::{AppendError, Appended, FetchError, LogLoader, Marker};

use super::machine::{CoordinatorMachine, CoordinatorWriteError};
use super::state::CoordinatorRuntime;
use crate::node::context::catalog::internal_append_purpose;

/// The limit on a batch's decompressed size. Ringlog does not compress coordinator batches, but Kafka may.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// How often a loading coordinator checks whether a corrupt range has been repaired.
const REPAIR_POLL: Duration = Duration::from_millis(200);

fn describe_read_error(error: &FetchError) -> String {
    match error {
        FetchError::Quarantined(range) if !range.cause.is_lasting() => format!(
            "{error}; if the disk does not recover, stop the broker and copy the log directory with zeros in place \
             of the unreadable blocks. The broker's log then names the command that gives up their records"
        ),
        _ => error.to_string(),
    }
}

fn replay<M: CoordinatorMachine>(
    coordinator: &mut M,
    partition: PartitionKey,
    batch: &[u8],
) -> Result<(), String> {
    let header = BatchHeader::peek(batch).expect("the caller checked the header");
    let payload = payload(batch, DECOMPRESSED_BYTES_MAX).map_err(|e| e.to_string())?;
    let producer = ProducerId(header.producer_id());
    if header.attributes().is_control() {
        if let Some(end) = EndMarker::read(header, &payload) {
            coordinator.replay_end(producer, end.committed);
        }
        return Ok(());
    }
    let producer = header.attributes().is_transactional().then_some(producer);
    for record in Records::of(header, &payload) {
        let record = record.map_err(|e| e.to_string())?;
        let Some(key) = record.key else { continue };
        match coordinator.replay(producer, key, record.value) {
            Ok(None) => {}
            Ok(Some(version)) => {
                let offset = record.offset.0;
                tracing::warn!(
                    topic = M::TOPIC,
                    %partition,
                    offset,
                    version,
                    "skipped a {} coordinator record written by a newer broker version", M::KIND
                );
            }
            // Skip an undecodable record, so that it does not make the whole partition unavailable.
            Err(error) => {
                let offset = record.offset.0;
                tracing::error!(
                    topic = M::TOPIC,
                    %partition,
                    offset,
                    %error,
                    "skipped a {} coordinator record that cannot be decoded", M::KIND
                );
            }
        }
    }
    Ok(())
}

impl<R: Runtime, M: CoordinatorMachine> CoordinatorRuntime<R, M> {
    /// Appends a batch for the coordinator of leader epoch `epoch`. A transactional batch carries a `verification` and is
    /// accepted only while its transaction is open.
    ///
    /// # Errors
    /// The batch was rejected.
    pub(super) async fn append(
        &self,
        (key, epoch): (PartitionKey, LeaderEpoch),
        batch: &[u8],
        verification: Option<Verification>,
    ) -> Result<Appended, CoordinatorWriteError> {
        if batch.len() > metadata::config::BATCH_BYTES_MAX as usize {
            return Err(CoordinatorWriteError::TooLarge);
        }

        let purpose = internal_append_purpose(M::TOPIC);
        let attempt = || match verification {
            None => self.shard.appender().append_for(purpose, self.context.now(), key, batch),
            Some(verification) => {
                self.shard.appender().append_offsets(self.context.now(), key, batch, verification)
            }
        };
        self.append_with_retries((key, epoch), attempt).await
    }

    /// Appends a transaction marker to a coordinator's partition.
    ///
    /// # Errors
    /// The marker was rejected.
    pub(super) async fn end_transaction(
        &self,
        (key, epoch): (PartitionKey, LeaderEpoch),
        marker: Marker,
    ) -> Result<Appended, CoordinatorWriteError> {
        let attempt = || self.shard.appender().end_transaction(self.context.now(), key, marker);
        self.append_with_retries((key, epoch), attempt).await
    }

    async fn append_with_retries(
        &self,
        (key, epoch): (PartitionKey, LeaderEpoch),
        attempt: impl Fn() -> Result<Appended, AppendError>,
    ) -> Result<Appended, CoordinatorWriteError> {
        loop {
            // Check the epoch on every attempt, because a newer coordinator may have loaded the log while this append
            // waited for buffer space.
            if self.shard.table().leader_epoch(key) > Some(epoch) {
                return Err(CoordinatorWriteError::NotCoordinator);
            }

            match attempt() {
                Ok(appended) => return Ok(appended),
                Err(AppendError::Backpressure) => self.shard.wait_for_capacity().await,
                Err(AppendError::Producer(
                    ProducerError::InvalidEpoch { .. } | ProducerError::CoordinatorFenced { .. },
                )) => return Err(CoordinatorWriteError::Fenced),
                Err(AppendError::Producer(ProducerError::Unverified { .. })) => {
                    return Err(CoordinatorWriteError::StaleVerification);
                }
                Err(AppendError::Producer(ProducerError::TooManyOpen { .. })) => {
                    return Err(CoordinatorWriteError::TooManyTransactions);
                }
                Err(AppendError::LargerThanSegment { .. } | AppendError::Producer(_)) => {
                    return Err(CoordinatorWriteError::TooLarge);
                }
                Err(
                    AppendError::Offline
                    | AppendError::NoSpace
                    | AppendError::UnknownPartition
                    | AppendError::Moved
                    | AppendError::NotLeader
                    | AppendError::NonContiguous,
                ) => return Err(CoordinatorWriteError::NotCoordinator),
            }
        }
    }

    /// Waits until the ISR has a durable append, so that the next coordinator has the records too.
    ///
    /// # Errors
    /// The leadership was lost first.
    pub(super) async fn until_committed(
        &self,
        key: PartitionKey,
        appended: &Appended,
    ) -> Result<(), CoordinatorWriteError> {
        let is_committed = planted(Bug::CommitAlone)
            || self.shard.replica_log().until_committed(key, appended.leader_epoch, appended.end).await;
        if is_committed { Ok(()) } else { Err(CoordinatorWriteError::NotCoordinator) }
    }

    /// Replays a partition from its start to its end.
    ///
    /// # Errors
    /// A description of why the partition could not be loaded.
    pub(super) async fn load(&self, key: PartitionKey) -> Result<M, String> {
        // Wait until the whole log is committed. The previous coordinator may have acknowledged records that are
        // still above the local high watermark.
        if !planted(Bug::LoadUnsettled) && !self.shard.replica_log().until_log_committed(key).await {
            return Err("this broker lost the leadership before the log was committed".to_owned());
        }
        if self.shard.replica_log().is_quarantined(key) {
            return Err(format!(
                "its latest records were lost with a corrupt journal. {}",
                self.salvage_remedy()
            ));
        }

        let mut coordinator = M::empty(&self.context.catalog(), M::budget(&self.context.node).clone());
        let mut log = LogLoader::new(key);
        while let Some(bytes) = self.next_batches(key, &mut log).await.map_err(|e| describe_read_error(&e))? {
            let mut rest = &bytes[..];
            while let Some(header) = BatchHeader::peek(rest) {
                let total = header
                    .total_bytes()
                    .filter(|&n| n <= rest.len())
                    .ok_or("the log contains a truncated batch")?;
                replay(&mut coordinator, key, &rest[..total])?;
                rest = &rest[total..];
            }
            self.context.end_work(self.context.begin_work()).await;
        }
        Ok(coordinator)
    }

    /// Reads the next batches of the log. It waits at a corrupt range, because skipping it would rewind committed
    /// offsets, share group state and transaction states.
    async fn next_batches(
        &self,
        key: PartitionKey,
        log: &mut LogLoader,
    ) -> Result<Option<Vec<u8>>, FetchError> {
        let epoch = self.shard.bounds(key)?.leader_epoch;
        let mut marked = None;

        loop {
            let expects_repair = |range: &CorruptRange| self.repair.expects_repair(key, range);
            let error = match log.next_replicated(self.shard.reader(), expects_repair).await {
                Err(error @ FetchError::Repairing(_)) => {
                    self.log_awaited_repair(key, &error);
                    error
                }
                Err(FetchError::Quarantined(range)) if range.cause.is_lasting() => {
                    if marked != Some(range) && self.allow_salvage(key, &range).await {
                        marked = Some(range);
                    }
                    self.log_unrepairable(key, &range);
                    FetchError::Quarantined(range)
                }
                batches => return batches,
            };

            self.context.runtime.sleep(REPAIR_POLL).await;
            if self.replicas.has_stepped_down(key, epoch) || self.context.is_stopping() {
                return Err(error);
            }
        }
    }

    /// Lets `ringlog log salvage` give up a range that no other replica can repair. Returns false if the disk fails.
    async fn allow_salvage(&self, key: PartitionKey, range: &CorruptRange) -> bool {
        // A read-only broker has not asked the other replicas, and an only replica needs no permission.
        let replicas = self.context.catalog().image().partition(key).map_or(0, |state| state.replicas.len());
        if self.context.node.read_only || replicas < 2 {
            return true;
        }

        let marked = self.shard.scrubber().mark_unrepairable(key, range).await;
        if let Err(error) = &marked
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(suppressed, partition = %key, %error, "failed to mark a corrupt range for salvage; retrying");
        }
        marked.is_ok()
    }

    fn log_awaited_repair(&self, key: PartitionKey, error: &FetchError) {
        let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) else { return };
        tracing::warn!(
            topic = self.context.topic_name(key),
            partition = %key,
            suppressed,
            "coordinator cannot finish loading: {error}. If a replica is down, start it, or reassign the partition to \
             its other replicas"
        );
    }

    fn log_unrepairable(&self, key: PartitionKey, range: &CorruptRange) {
        if self.context.log_limiter.admit_reason(key.to_string(), self.context.monotonic()).is_none() {
            return;
        }

        tracing::error!(
            topic = self.context.topic_name(key),
            partition = %key,
            first_offset = range.first.0,
            next_readable = range.end.0,
            "the {} coordinator cannot load, because records are corrupt and no other replica can repair them. {}",
            M::KIND,
            self.salvage_remedy()
        );
    }

    fn salvage_remedy(&self) -> String {
        let dirs: Vec<&str> = self.context.node.log_dirs.iter().map(|dir| dir.path.as_str()).collect();
        format!(
            "To give up those records, which reverts the state that they changed, stop the affected clients and this \
             broker, run `ringlog log salvage {}`, and start the broker",
            dirs.join(",")
        )
    }
}
