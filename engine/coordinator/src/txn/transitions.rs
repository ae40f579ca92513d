//! Pure functions that compute the state transition for each transaction request.

use std::collections::BTreeSet;

use base::{Site, buggify};

use super::request::{ProducerIdAndEpoch, TransactionError, TxnResponse};
use super::state::{
    EPOCH_BUMP_VERSION, EPOCH_LAST, EPOCH_RETIRED, NO_EPOCH, NO_PRODUCER_ID, Transaction, TxnState,
};

/// Maximum size of a transaction's partition list in bytes. Every state change rewrites the whole list.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// The effect of a request on a transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Transition {
    /// Keep the state and send this response.
    Unchanged(TxnResponse),
    /// Persist this state, then respond.
    Update(Transaction),
    /// Persist this state to abort the open transaction, then process the request again.
    AbortThenRetry(Transaction),
    /// Wait for the prepared commit or abort to complete, then process the request again.
    Wait,
}

/// The parameters of an InitProducerId request.
#[derive(Clone, Copy, Debug)]
pub(super) struct InitRequest {
    pub(super) timeout_ms: i32,
    pub(super) expected: Option<ProducerIdAndEpoch>,
    pub(super) new_producer_id: Option<i64>,
}

/// Handles InitProducerId for a transactional id. `txn_version` is the cluster's `transaction.version`.
pub(super) fn init_producer_id(
    old: Option<&Transaction>,
    request: InitRequest,
    txn_version: i16,
    now_ms: i64,
) -> Result<Transition, TransactionError> {
    let InitRequest { timeout_ms, expected, new_producer_id } = request;
    let Some(old) = old else {
        return Ok(Transition::Update(Transaction {
            producer_id: new_producer_id.ok_or(TransactionError::NeedsProducerId)?,
            producer_epoch: if buggify(Site::HighProducerEpoch) { EPOCH_LAST - 2 } else { 0 },
            last_producer_epoch: NO_EPOCH,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            timeout_ms,
            state: TxnState::Empty,
            partitions: BTreeSet::new(),
            started_ms: -1,
            updated_ms: now_ms,
            client_version: 0,
        }));
    };

    // A request leaves the id's queue while it waits for a producer id, which takes seconds during a quorum outage.
    // If that producer id is no longer needed, another request has overtaken this one, usually the client's own retry.
    // Do not fence that producer. A client that is still waiting retries.
    let needs_producer_id =
        old.is_exhausted() && old.state != TxnState::Ongoing && !old.state.is_completing();
    if expected.is_none() && new_producer_id.is_some() && !needs_producer_id {
        return Err(TransactionError::ConcurrentTransactions);
    }

    if let Some(expected) = expected {
        // A producer that exhausted its epochs may have missed the response with its new producer id.
        let was_rotated = expected.id == old.previous_producer_id && expected.epoch >= EPOCH_LAST;
        if expected.id != old.producer_id && !was_rotated {
            return Err(TransactionError::ProducerFenced);
        }
    }
    match old.state {
        TxnState::PrepareCommit | TxnState::PrepareAbort => return Ok(Transition::Wait),
        // Unlike Kafka, do not let an older epoch of the same producer abort its successor's transaction.
        TxnState::Ongoing if expected.is_some_and(|expected| expected != old.producer()) => {
            return Err(TransactionError::ProducerFenced);
        }
        TxnState::Ongoing => {
            return Ok(Transition::AbortThenRetry(abort_and_fence(old, txn_version, now_ms)));
        }
        _ => {}
    }
    let mut next = Transaction {
        timeout_ms,
        state: TxnState::Empty,
        partitions: BTreeSet::new(),
        started_ms: -1,
        updated_ms: now_ms,
        ..old.clone()
    };
    match expected {
        // The producer may be retrying after a lost response.
        Some(expected) if expected != old.producer() => {
            if expected.epoch != old.last_producer_epoch {
                return Err(TransactionError::ProducerFenced);
            }
            if old.producer_epoch != EPOCH_RETIRED {
                return Ok(Transition::Update(next));
            }
        }
        Some(expected) => next.last_producer_epoch = expected.epoch,
        None => next.last_producer_epoch = NO_EPOCH,
    }
    if old.is_exhausted() {
        next = next.rotated(new_producer_id)?;
    } else {
        next.producer_epoch += 1;
    }
    Ok(Transition::Update(next))
}

/// Returns the transaction metadata that aborts an open transaction and fences its producer by bumping the epoch.
pub(super) fn abort_and_fence(old: &Transaction, txn_version: i16, now_ms: i64) -> Transaction {
    Transaction {
        producer_epoch: old.producer_epoch.saturating_add(1),
        // From transaction version 2, the fenced producer may recover with the new epoch, unless another producer
        // initializes first.
        last_producer_epoch: if txn_version >= EPOCH_BUMP_VERSION { old.producer_epoch } else { NO_EPOCH },
        state: TxnState::PrepareAbort,
        updated_ms: now_ms,
        client_version: if txn_version >= EPOCH_BUMP_VERSION { EPOCH_BUMP_VERSION } else { 0 },
        ..old.clone()
    }
}

/// Checks that `producer` matches the transactional id's current producer id and epoch.
fn validate_producer(
    old: Option<&Transaction>,
    producer: ProducerIdAndEpoch,
) -> Result<&Transaction, TransactionError> {
    let old = old.filter(|old| old.producer_id == producer.id);
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    if old.producer_epoch == producer.epoch { Ok(old) } else { Err(TransactionError::ProducerFenced) }
}

/// Handles AddPartitionsToTxn, starting a transaction if none is open.
pub(super) fn add_partitions(
    old: Option<&Transaction>,
    producer: ProducerIdAndEpoch,
    partitions: &[(String, i32)],
    bump_epoch: bool,
    now_ms: i64,
) -> Result<Transition, TransactionError> {
    let old = validate_producer(old, producer)?;
    if old.state.is_completing() {
        return Ok(Transition::Wait);
    }
    let is_open = old.state == TxnState::Ongoing;
    if !is_open && producer.epoch == EPOCH_RETIRED {
        return Err(TransactionError::ProducerFenced);
    }
    if is_open && partitions.iter().all(|partition| old.partitions.contains(partition)) {
        return Ok(Transition::Unchanged(Ok(producer)));
    }
    let mut next = Transaction {
        state: TxnState::Ongoing,
        started_ms: if is_open { old.started_ms } else { now_ms },
        updated_ms: now_ms,
        client_version: if bump_epoch { EPOCH_BUMP_VERSION } else { 0 },
        ..old.clone()
    };
    next.partitions.extend(partitions.iter().cloned());
    let bytes = |(topic, _): &(String, i32)| topic.len() + size_of::<i32>();
    if next.partitions.iter().map(bytes).sum::<usize>() > PARTITIONS_BYTES_MAX {
        return Err(TransactionError::UnknownServerError);
    }
    Ok(Transition::Update(next))
}

/// Returns, for each partition, whether it is part of the producer's open transaction.
pub(super) fn verify(
    old: Option<&Transaction>,
    producer: ProducerIdAndEpoch,
    partitions: &[(String, i32)],
) -> Result<Vec<bool>, TransactionError> {
    let old = validate_producer(old, producer)?;
    if old.state.is_completing() {
        return Err(TransactionError::ConcurrentTransactions);
    }
    Ok(partitions.iter().map(|partition| old.partitions.contains(partition)).collect())
}

/// Handles EndTxn without an epoch bump (before KIP-890). A delayed retry is then indistinguishable from the EndTxn of
/// the next transaction.
pub(super) fn end_txn(
    old: Option<&Transaction>,
    producer: ProducerIdAndEpoch,
    committed: bool,
    now_ms: i64,
) -> Result<Transition, TransactionError> {
    let old = validate_producer(old, producer)?;
    if old.state == TxnState::Ongoing {
        let state = if committed { TxnState::PrepareCommit } else { TxnState::PrepareAbort };
        return Ok(Transition::Update(Transaction {
            state,
            updated_ms: now_ms,
            client_version: 0,
            ..old.clone()
        }));
    }
    retried_end_txn(old, committed)
}

/// Handles a retried EndTxn, which must request the same outcome as the original.
fn retried_end_txn(old: &Transaction, committed: bool) -> Result<Transition, TransactionError> {
    match (old.state, committed) {
        (TxnState::PrepareCommit, true) | (TxnState::PrepareAbort, false) => Ok(Transition::Wait),
        (TxnState::CompleteCommit, true) | (TxnState::CompleteAbort, false) => {
            Ok(Transition::Unchanged(Ok(old.producer())))
        }
        _ => Err(TransactionError::InvalidTxnState),
    }
}

/// Handles EndTxn with an epoch bump (KIP-890).
pub(super) fn end_txn_with_bump(
    old: Option<&Transaction>,
    producer: ProducerIdAndEpoch,
    committed: bool,
    new_producer_id: Option<i64>,
    now_ms: i64,
) -> Result<Transition, TransactionError> {
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    // Detect a retry after a lost response. The original request bumped the epoch or, at the last epoch, rotated the
    // producer id.
    let was_bumped = old.client_version >= EPOCH_BUMP_VERSION
        && old.producer_id == producer.id
        && old.producer_epoch == producer.epoch.saturating_add(1);
    let was_rotated = old.previous_producer_id == producer.id
        && producer.epoch >= EPOCH_LAST
        && old.producer_epoch == 0
        && !matches!(old.state, TxnState::Ongoing | TxnState::Empty);
    if was_bumped && old.state != TxnState::Ongoing && old.state != TxnState::Empty || was_rotated {
        return match retried_end_txn(old, committed)? {
            // A transaction timeout used up the last epoch, but could not allocate a new producer id. Rotate the
            // producer id now.
            Transition::Unchanged(_) if old.producer_epoch == EPOCH_RETIRED => Ok(Transition::Update(
                Transaction { updated_ms: now_ms, ..old.clone() }.rotated(new_producer_id)?,
            )),
            repeated => Ok(repeated),
        };
    }
    let old = validate_producer(Some(old), producer)?;
    // An abort without an open transaction is allowed: a producer uses it to get a new epoch after an error.
    if old.state.is_completing() {
        return Err(TransactionError::ProducerFenced);
    }
    if old.state != TxnState::Ongoing && committed {
        return Err(TransactionError::InvalidTxnState);
    }
    let next_producer_id = if old.is_exhausted() {
        new_producer_id.ok_or(TransactionError::NeedsProducerId)?
    } else {
        NO_PRODUCER_ID
    };
    Ok(Transition::Update(Transaction {
        producer_epoch: old.producer_epoch.saturating_add(1),
        last_producer_epoch: old.producer_epoch,
        next_producer_id,
        state: if committed { TxnState::PrepareCommit } else { TxnState::PrepareAbort },
        started_ms: if old.state == TxnState::Ongoing { old.started_ms } else { now_ms },
        updated_ms: now_ms,
        client_version: EPOCH_BUMP_VERSION,
        ..old.clone()
    }))
}
