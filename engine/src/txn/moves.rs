//! Pure functions that compute the state transition for each transaction request.

use std::collections::BTreeSet;

use super::ask::{Answer, Producer, TransactionError};
use super::state::{BUMPS, EPOCH_LAST, EPOCH_RETIRED, NO_EPOCH, NOBODY, State, Transaction};
use crate::base::{Site, buggify};

/// Maximum size of a transaction's partition list in bytes. Every state change rewrites the whole list.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// The effect of a request on a transactional id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Move {
    /// Keep the state and send this response.
    Stays(Answer),
    /// Persist this state, then respond.
    Becomes(Transaction),
    /// Persist this state to abort the open transaction, then process the request again.
    AbortsFirst(Transaction),
    /// Wait for the prepared commit or abort to complete, then process the request again.
    Waits,
}

/// The parameters of an InitProducerId request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Begin {
    pub(super) timeout_ms: i32,
    pub(super) known: Option<Producer>,
    pub(super) fresh: Option<i64>,
}

/// Handles InitProducerId for a transactional id. `txn_version` is the cluster's `transaction.version`.
pub(super) fn begin(
    old: Option<&Transaction>,
    request: Begin,
    txn_version: i16,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let Begin { timeout_ms, known: expected, fresh: new_producer_id } = request;
    let Some(old) = old else {
        return Ok(Move::Becomes(Transaction {
            producer_id: new_producer_id.ok_or(TransactionError::NeedsProducerId)?,
            producer_epoch: if buggify(Site::HighProducerEpoch) { EPOCH_LAST - 2 } else { 0 },
            last_producer_epoch: NO_EPOCH,
            previous_producer_id: NOBODY,
            next_producer_id: NOBODY,
            timeout_ms,
            state: State::Empty,
            partitions: BTreeSet::new(),
            started_ms: -1,
            updated_ms: now_ms,
            client_version: 0,
        }));
    };
    if let Some(expected) = expected {
        // A producer that exhausted its epochs may have missed the response with its new producer id.
        let was_rotated = expected.id == old.previous_producer_id && expected.epoch >= EPOCH_LAST;
        if expected.id != old.producer_id && !was_rotated {
            return Err(TransactionError::ProducerFenced);
        }
    }
    match old.state {
        State::PrepareCommit | State::PrepareAbort => return Ok(Move::Waits),
        // Unlike Kafka, do not let an older epoch of the same producer abort its successor's transaction.
        State::Ongoing if expected.is_some_and(|expected| expected != old.producer()) => {
            return Err(TransactionError::ProducerFenced);
        }
        State::Ongoing => return Ok(Move::AbortsFirst(fenced(old, txn_version, now_ms))),
        _ => {}
    }
    let mut next = Transaction {
        timeout_ms,
        state: State::Empty,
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
                return Ok(Move::Becomes(next));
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
    Ok(Move::Becomes(next))
}

/// Returns the state that aborts an open transaction and fences its producer by bumping the epoch.
pub(super) fn fenced(old: &Transaction, txn_version: i16, now_ms: i64) -> Transaction {
    Transaction {
        producer_epoch: old.producer_epoch.saturating_add(1),
        // From version 2, the producer may recover with the new epoch unless another producer initializes first.
        last_producer_epoch: if txn_version >= BUMPS { old.producer_epoch } else { NO_EPOCH },
        state: State::PrepareAbort,
        updated_ms: now_ms,
        client_version: if txn_version >= BUMPS { BUMPS } else { 0 },
        ..old.clone()
    }
}

/// Checks that `producer` matches the transactional id's current producer id and epoch.
fn check(old: Option<&Transaction>, producer: Producer) -> Result<&Transaction, TransactionError> {
    let old = old.filter(|old| old.producer_id == producer.id);
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    if old.producer_epoch == producer.epoch { Ok(old) } else { Err(TransactionError::ProducerFenced) }
}

/// Handles AddPartitionsToTxn, starting a transaction if none is open.
pub(super) fn add(
    old: Option<&Transaction>,
    producer: Producer,
    partitions: &[(String, i32)],
    bump_epoch: bool,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let old = check(old, producer)?;
    if old.state.is_ending() {
        return Ok(Move::Waits);
    }
    let is_open = old.state == State::Ongoing;
    if !is_open && producer.epoch == EPOCH_RETIRED {
        return Err(TransactionError::ProducerFenced);
    }
    if is_open && partitions.iter().all(|partition| old.partitions.contains(partition)) {
        return Ok(Move::Stays(Ok(producer)));
    }
    let mut next = Transaction {
        state: State::Ongoing,
        started_ms: if is_open { old.started_ms } else { now_ms },
        updated_ms: now_ms,
        client_version: if bump_epoch { BUMPS } else { 0 },
        ..old.clone()
    };
    next.partitions.extend(partitions.iter().cloned());
    let bytes = |(topic, _): &(String, i32)| topic.len() + size_of::<i32>();
    if next.partitions.iter().map(bytes).sum::<usize>() > PARTITIONS_BYTES_MAX {
        return Err(TransactionError::UnknownServerError);
    }
    Ok(Move::Becomes(next))
}

/// Returns, for each partition, whether it is part of the producer's open transaction.
pub(super) fn verify(
    old: Option<&Transaction>,
    producer: Producer,
    partitions: &[(String, i32)],
) -> Result<Vec<bool>, TransactionError> {
    let old = check(old, producer)?;
    if old.state.is_ending() {
        return Err(TransactionError::ConcurrentTransactions);
    }
    Ok(partitions.iter().map(|partition| old.partitions.contains(partition)).collect())
}

/// Handles EndTxn without an epoch bump (before KIP-890). A delayed retry is then indistinguishable from the EndTxn of
/// the next transaction.
pub(super) fn end(
    old: Option<&Transaction>,
    producer: Producer,
    committed: bool,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let old = check(old, producer)?;
    if old.state == State::Ongoing {
        let state = if committed { State::PrepareCommit } else { State::PrepareAbort };
        return Ok(Move::Becomes(Transaction {
            state,
            updated_ms: now_ms,
            client_version: 0,
            ..old.clone()
        }));
    }
    ended_before(old, committed)
}

/// Handles a retried EndTxn, which must request the same outcome as the original.
fn ended_before(old: &Transaction, committed: bool) -> Result<Move, TransactionError> {
    match (old.state, committed) {
        (State::PrepareCommit, true) | (State::PrepareAbort, false) => Ok(Move::Waits),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(Move::Stays(Ok(old.producer()))),
        _ => Err(TransactionError::InvalidTxnState),
    }
}

/// Handles EndTxn with an epoch bump (KIP-890).
pub(super) fn end_and_bump(
    old: Option<&Transaction>,
    producer: Producer,
    committed: bool,
    new_producer_id: Option<i64>,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    // Detect a retry after a lost response. The original request bumped the epoch or, at the last epoch, rotated the
    // producer id.
    let was_bumped = old.client_version >= BUMPS
        && old.producer_id == producer.id
        && old.producer_epoch == producer.epoch.saturating_add(1);
    let was_rotated = old.previous_producer_id == producer.id
        && producer.epoch >= EPOCH_LAST
        && old.producer_epoch == 0
        && !matches!(old.state, State::Ongoing | State::Empty);
    if was_bumped && old.state != State::Ongoing && old.state != State::Empty || was_rotated {
        return match ended_before(old, committed)? {
            // A timeout used up the last epoch, and timeouts cannot allocate a new producer id.
            Move::Stays(_) if old.producer_epoch == EPOCH_RETIRED => {
                Ok(Move::Becomes(Transaction { updated_ms: now_ms, ..old.clone() }.rotated(new_producer_id)?))
            }
            repeated => Ok(repeated),
        };
    }
    let old = check(Some(old), producer)?;
    // An abort without an open transaction is allowed: a producer uses it to get a new epoch after an error.
    if old.state.is_ending() {
        return Err(TransactionError::ProducerFenced);
    }
    if old.state != State::Ongoing && committed {
        return Err(TransactionError::InvalidTxnState);
    }
    let next_producer_id =
        if old.is_exhausted() { new_producer_id.ok_or(TransactionError::NeedsProducerId)? } else { NOBODY };
    Ok(Move::Becomes(Transaction {
        producer_epoch: old.producer_epoch.saturating_add(1),
        last_producer_epoch: old.producer_epoch,
        next_producer_id,
        state: if committed { State::PrepareCommit } else { State::PrepareAbort },
        started_ms: if old.state == State::Ongoing { old.started_ms } else { now_ms },
        updated_ms: now_ms,
        client_version: BUMPS,
        ..old.clone()
    }))
}
