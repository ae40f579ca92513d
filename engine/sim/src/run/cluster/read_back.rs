//! Reads every replica of a healed cluster through Fetch, at both isolation levels.

use std::time::Duration;

use sim_machine::random::Random;
use wire::ErrorCode;

use super::brokers::{Brokers, id};
use super::fetch::{FetchPosition, FetchedRange, IsolationLevel, fetch};
use super::ledger::{Batch, Partition, batches};
use crate::run::topic::CheckResult;

/// A replica must be readable within this time. The read may be what detects corruption and starts the repair.
const READABLE_WITHIN: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The number of consecutive empty responses that a reader accepts while the broker loads a block from the bucket.
const LOADING_RESPONSES_MAX: u32 = 100;

/// One replica's log at one isolation level.
pub(super) struct ReplicaLog {
    broker: usize,
    pub(super) isolation: IsolationLevel,
    pub(super) log_start: i64,
    pub(super) range: FetchedRange,
}

impl ReplicaLog {
    /// Prefixes a failure message with the broker and isolation level of this log.
    pub(super) fn failure(&self, error: &str) -> String {
        format!("broker {}, {:?}: {error}", id(self.broker).0, self.isolation)
    }
}

/// Reads each replica up to the highest log end offset of any replica. The `read_committed` read therefore fails if a
/// transaction never ends.
pub(super) async fn read_replicas(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> Result<Vec<ReplicaLog>, String> {
    let (key, state) = brokers.partition(partition).ok_or("the topic is gone")?;
    let replicas = || state.replicas.iter().map(|node| node.0 as usize - 1);
    let ends = replicas().filter_map(|broker| brokers.ends(broker, key, &state));
    let end = ends.map(|ends| ends.log_end.0).max().ok_or("no broker hosts the partition")?;
    // Read the two isolation levels in random order, because each must work without the other having triggered a
    // repair first.
    let mut levels = [IsolationLevel::ReadCommitted, IsolationLevel::ReadUncommitted];
    levels.rotate_left(random.index(2));
    let mut logs = Vec::new();
    for (broker, isolation) in replicas().flat_map(|broker| levels.map(|level| (broker, level))) {
        let deadline = brokers.world.now().mono.after(READABLE_WITHIN);
        logs.push(loop {
            // Restart each attempt from the log start, because compaction may remove a tombstone between attempts.
            // Look the replica up again too, because a move between log directories may have completed.
            let (_, current) = brokers.partition(partition).ok_or("the topic is gone")?;
            let log_start = brokers.log_start(broker, key, &current).unwrap_or(0);
            let range = FetchedRange { next: log_start, ..Default::default() };
            let mut log = ReplicaLog { broker, isolation, log_start, range };
            let code = read_to(brokers, partition, &mut log, end, random).await?;

            // The read itself can cause a rebuild. As in Kafka, the follower then starts at a batch boundary, and adopts a
            // log start offset inside that batch after appending it. It must do so before it rejoins the ISR.
            let is_rebuilding = !current.isr.contains(&id(broker))
                && partition.ledger.borrow().is_deleted(log_start)
                && brokers.world.now().mono < deadline;
            if log.range.next >= end && !is_rebuilding {
                let served = batches(&log.range.bytes);
                let uploaded = partition.ledger.borrow().check_uploaded(log_start..log.range.next, &served);
                uploaded.map_err(|error| log.failure(&error))?;
                break log;
            }
            if brokers.world.now().mono >= deadline {
                let (next, batches) = (log.range.next, log.range.describe());
                return Err(
                    log.failure(&format!("stuck at offset {next} of {end} with error {code:?}\n{batches}"))
                );
            }
            brokers.world.sleep(RETRY_BACKOFF).await;
        });
    }
    Ok(logs)
}

/// Makes one attempt to read the leader's whole log.
pub(super) async fn read_leader(
    brokers: &Brokers,
    partition: &Partition,
    isolation: IsolationLevel,
    random: &mut Random,
) -> Result<FetchedRange, String> {
    let (key, state) = brokers.partition(partition).ok_or("the topic is gone")?;
    let broker = state.leader.ok_or("the partition has no leader")?.0 as usize - 1;
    let ends = brokers.ends(broker, key, &state).ok_or("the leader has no replica")?;
    let log_start = brokers.log_start(broker, key, &state).ok_or("the leader has no replica")?;
    let range = FetchedRange { next: log_start, ..Default::default() };
    let mut log = ReplicaLog { broker, isolation, log_start, range };
    let code = read_to(brokers, partition, &mut log, ends.log_end.0, random).await?;
    if log.range.next < ends.log_end.0 {
        return Err(log.failure(&format!("stuck at offset {} with error {code:?}", log.range.next)));
    }
    Ok(log.range)
}

/// Fetches until `end`, an error or an empty response. Returns the last error code.
async fn read_to(
    brokers: &Brokers,
    partition: &Partition,
    log: &mut ReplicaLog,
    end: i64,
    random: &mut Random,
) -> Result<ErrorCode, String> {
    let mut loading = 0;
    while log.range.next < end {
        let (leader_epoch, offset) = (brokers.leader_epoch(partition), log.range.next);
        let position = FetchPosition { broker: log.broker, leader_epoch, offset, isolation: log.isolation };
        match fetch(brokers, partition, position, random).await? {
            Ok(range) if range.next > offset => {
                log.range.extend(range);
                loading = 0;
            }
            Ok(_) if loading < LOADING_RESPONSES_MAX && brokers.is_remote(log.broker, partition, offset) => {
                loading += 1;
            }
            Ok(_) => break,
            Err(code) => return Ok(code),
        }
    }
    Ok(ErrorCode::None)
}

/// Reads every replica, and compares it with the ledger and the other replicas.
pub(super) async fn check_replicas(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    let logs = read_replicas(brokers, partition, random).await;
    logs.and_then(|logs| check_ledger(partition, &logs).and_then(|()| check_identical(&logs)))
        .map_err(|error| partition.told(&error))
}

/// Checks each log against the partition's ledger of sent, acknowledged and consumed batches.
pub(super) fn check_ledger(partition: &Partition, logs: &[ReplicaLog]) -> CheckResult {
    let ledger = partition.ledger.borrow();
    logs.iter().try_for_each(|log| {
        ledger.check(log.log_start, &batches(&log.range.bytes)).map_err(|error| log.failure(&error))
    })
}

/// Checks that every acknowledged batch is in each replica's log, or among the batches that brokers saved before
/// truncating (`set_aside`).
pub(super) async fn check_last_copies(
    brokers: &Brokers,
    partition: &Partition,
    set_aside: &[Batch],
    random: &mut Random,
) -> CheckResult {
    let logs = read_replicas(brokers, partition, random).await?;
    let ledger = partition.ledger.borrow();
    logs.iter()
        .try_for_each(|log| ledger.check_last_copies(log.log_start, &batches(&log.range.bytes), set_aside))
}

/// Checks that the replicas of an uncompacted partition serve the same batches.
pub(super) fn check_identical(logs: &[ReplicaLog]) -> CheckResult {
    let start = logs.iter().map(|log| log.log_start).max().unwrap_or(0);
    let common = |log: &ReplicaLog| {
        batches(&log.range.bytes).into_iter().filter(|batch| batch.next > start).collect::<Vec<_>>()
    };
    let first = common(&logs[0]);
    match logs.iter().find(|log| common(log) != first) {
        Some(log) => Err(log.failure(&format!("replicas differ\n{first:?}\n{:?}", common(log)))),
        None => Ok(()),
    }
}
