//! Transactional ids as records of `__transaction_state`, in Kafka's format.

use std::collections::BTreeSet;

use wire::DecodeError;
use wire::stored::transaction::{Partitions, TransactionKey, TransactionValue};

use super::request::Record;
use super::state::{EPOCH_RETIRED, NO_EPOCH, Transaction, TxnState};

/// Encodes the state of a transactional id as a record. `None` produces a tombstone.
pub(super) fn encode_record(transactional_id: &str, transaction: Option<&Transaction>) -> Record {
    (TransactionKey { transactional_id }.to_bytes(), transaction.map(encode_value))
}

fn encode_value(transaction: &Transaction) -> Vec<u8> {
    let mut partitions: Vec<Partitions<'_>> = Vec::new();
    for (topic, partition) in &transaction.partitions {
        match partitions.last_mut().filter(|last| last.topic == topic) {
            Some(last) => last.partition_ids.push(*partition),
            None => partitions.push(Partitions { topic, partition_ids: vec![*partition] }),
        }
    }
    let value = TransactionValue {
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state as i8,
        transaction_partitions: (transaction.state != TxnState::Empty).then_some(partitions),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        previous_producer_id: transaction.previous_producer_id,
        next_producer_id: transaction.next_producer_id,
        client_transaction_version: transaction.client_version,
    };
    value.to_bytes()
}

/// Decodes a record value. Returns `None` if its state is unknown, `Dead` or `PrepareEpochFence`.
pub(super) fn decode_value(value: &[u8]) -> Result<Option<Transaction>, DecodeError> {
    let value = TransactionValue::from_bytes(value)?;
    let state = usize::try_from(value.transaction_status).ok().and_then(|at| TxnState::ALL.get(at).copied());
    let Some(state) = state.filter(|s| !matches!(s, TxnState::Dead | TxnState::PrepareEpochFence)) else {
        return Ok(None);
    };
    let mut partitions = BTreeSet::new();
    for entry in value.transaction_partitions.iter().flatten() {
        partitions.extend(entry.partition_ids.iter().map(|&index| (entry.topic.to_owned(), index)));
    }
    Ok(Some(Transaction {
        producer_id: value.producer_id,
        // Earlier releases let the epoch overflow to a negative value, so treat a negative epoch as exhausted.
        producer_epoch: if value.producer_epoch < 0 { EPOCH_RETIRED } else { value.producer_epoch },
        last_producer_epoch: NO_EPOCH,
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        client_version: value.client_transaction_version,
    }))
}
