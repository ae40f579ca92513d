//! What an ask makes of a transactional id. Nothing here remembers anything.

use std::collections::BTreeSet;

use super::ask::{Answer, Producer, TransactionError};
use super::state::{BUMPS, EPOCH_LAST, EPOCH_RETIRED, NO_EPOCH, NOBODY, State, Transaction};
use crate::base::{Site, buggify};

/// What topics and partitions of one transaction may take in its record, bytes: each change of it writes all of them.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// What becomes of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Move {
    /// Nothing.
    Stays(Answer),
    /// This, and then its producer is told.
    Becomes(Transaction),
    /// What is open is aborted, and then the same is asked again.
    AbortsFirst(Transaction),
    /// What ends has to end first, and then the same is asked again.
    Waits,
}

/// What a producer says with a request to begin.
#[derive(Clone, Copy, Debug)]
pub(super) struct Begin {
    pub(super) timeout_ms: i32,
    pub(super) known: Option<Producer>,
    pub(super) fresh: Option<i64>,
}

/// A producer begins: InitProducerId with a transactional id. `level` is the cluster's `transaction.version`.
pub(super) fn begin(
    old: Option<&Transaction>,
    ask: Begin,
    level: i16,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let Begin { timeout_ms, known, fresh } = ask;
    let Some(old) = old else {
        return Ok(Move::Becomes(Transaction {
            producer_id: fresh.ok_or(TransactionError::NeedsProducerId)?,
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
    if let Some(known) = known {
        // Who used its last epoch may not have heard yet that it has another id.
        let was_renamed = known.id == old.previous_producer_id && known.epoch >= EPOCH_LAST;
        if known.id != old.producer_id && !was_renamed {
            return Err(TransactionError::ProducerFenced);
        }
    }
    match old.state {
        State::PrepareCommit | State::PrepareAbort => return Ok(Move::Waits),
        // Kafka lets an older epoch of the same producer abort what its successor has open.
        State::Ongoing if known.is_some_and(|known| known != old.producer()) => {
            return Err(TransactionError::ProducerFenced);
        }
        State::Ongoing => return Ok(Move::AbortsFirst(fenced(old, level, now_ms))),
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
    match known {
        // It has not heard the answer to the same question.
        Some(known) if known != old.producer() => {
            if known.epoch != old.last_producer_epoch {
                return Err(TransactionError::ProducerFenced);
            }
            if old.producer_epoch != EPOCH_RETIRED {
                return Ok(Move::Becomes(next));
            }
        }
        Some(known) => next.last_producer_epoch = known.epoch,
        None => next.last_producer_epoch = NO_EPOCH,
    }
    if old.is_exhausted() {
        next = next.rotated(fresh)?;
    } else {
        next.producer_epoch += 1;
    }
    Ok(Move::Becomes(next))
}

/// A transaction that its producer has not ended is aborted, and the producer has no say any more.
pub(super) fn fenced(old: &Transaction, level: i16, now_ms: i64) -> Transaction {
    Transaction {
        producer_epoch: old.producer_epoch.saturating_add(1),
        // From version 2 on it may go on under the new epoch, unless somebody else begins.
        last_producer_epoch: if level >= BUMPS { old.producer_epoch } else { NO_EPOCH },
        state: State::PrepareAbort,
        updated_ms: now_ms,
        client_version: if level >= BUMPS { BUMPS } else { 0 },
        ..old.clone()
    }
}

/// Whether an id belongs to this producer as it is now.
fn check(old: Option<&Transaction>, producer: Producer) -> Result<&Transaction, TransactionError> {
    let old = old.filter(|old| old.producer_id == producer.id);
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    if old.producer_epoch == producer.epoch { Ok(old) } else { Err(TransactionError::ProducerFenced) }
}

/// Partitions are written to in the transaction.
pub(super) fn add(
    old: Option<&Transaction>,
    producer: Producer,
    partitions: &[(String, i32)],
    bumps: bool,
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
        client_version: if bumps { BUMPS } else { 0 },
        ..old.clone()
    };
    next.partitions.extend(partitions.iter().cloned());
    let bytes = |(topic, _): &(String, i32)| topic.len() + size_of::<i32>();
    if next.partitions.iter().map(bytes).sum::<usize>() > PARTITIONS_BYTES_MAX {
        return Err(TransactionError::UnknownServerError);
    }
    Ok(Move::Becomes(next))
}

/// For each partition whether it is part of the producer's open transaction.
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

/// A producer ends its transaction. Where that gives it no other epoch (before KIP-890), the same request cannot be told from the
/// next one.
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

/// What is said to who asks again for an end.
fn ended_before(old: &Transaction, committed: bool) -> Result<Move, TransactionError> {
    match (old.state, committed) {
        (State::PrepareCommit, true) | (State::PrepareAbort, false) => Ok(Move::Waits),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(Move::Stays(Ok(old.producer()))),
        _ => Err(TransactionError::InvalidTxnState),
    }
}

/// The same where each end gives the producer another epoch (KIP-890).
pub(super) fn end_and_bump(
    old: Option<&Transaction>,
    producer: Producer,
    committed: bool,
    fresh: Option<i64>,
    now_ms: i64,
) -> Result<Move, TransactionError> {
    let old = old.ok_or(TransactionError::InvalidProducerIdMapping)?;
    // It asks again, for it has not heard the answer: by now it has the next epoch, or with its last one another id.
    let was_bumped = old.client_version >= BUMPS
        && old.producer_id == producer.id
        && old.producer_epoch == producer.epoch.saturating_add(1);
    let was_renamed = old.previous_producer_id == producer.id
        && producer.epoch >= EPOCH_LAST
        && old.producer_epoch == 0
        && !matches!(old.state, State::Ongoing | State::Empty);
    if was_bumped && old.state != State::Ongoing && old.state != State::Empty || was_renamed {
        return match ended_before(old, committed)? {
            // A timeout used up the last epoch, and had no new producer id at hand.
            Move::Stays(_) if old.producer_epoch == EPOCH_RETIRED => {
                Ok(Move::Becomes(Transaction { updated_ms: now_ms, ..old.clone() }.rotated(fresh)?))
            }
            repeated => Ok(repeated),
        };
    }
    let old = check(Some(old), producer)?;
    // To abort nothing is how a producer that failed gets its next epoch.
    if old.state.is_ending() {
        return Err(TransactionError::ProducerFenced);
    }
    if old.state != State::Ongoing && committed {
        return Err(TransactionError::InvalidTxnState);
    }
    let next_producer_id =
        if old.is_exhausted() { fresh.ok_or(TransactionError::NeedsProducerId)? } else { NOBODY };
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
