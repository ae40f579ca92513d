//! Transaction verification (KIP-890): a transactional batch is appended only if the coordinator confirms that its
//! partition is in the transaction. Newer producers skip AddPartitionsToTxn, and their first batch adds the partition.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::record::BatchHeader;
use base::{CoreId, PartitionKey, TopicId, Verification};
use coordinator::txn::{ProducerIdAndEpoch, TransactionError, TxnCoordinator, TxnOperation, TxnRequest};
use wire::produce::Request;
use wire::{ApiKey, ErrorCode};

use super::error_codes;
use super::run::{Transactions, TxnCoordinatorError, partition_of_transaction};
use crate::node::client::error_versions::error_for_version;
use crate::node::context::catalog::{Catalog, TopicEntry};
use crate::node::context::peers::rpc_message::{VerifyTxnRequest, VerifyTxnResponse};

/// The first Produce version that implicitly adds partitions to the transaction.
const VERSION_WITH_IMPLICIT_ADD: i16 = 12;

/// The most pairs of producer ID and epoch that are verified for one request. Clients send one, and each costs a
/// coordinator call with a copy of the transactional ID.
const VERIFIED_PRODUCERS_MAX: usize = 16;

/// The result of checking a transactional batch with its coordinator: the proof of verification, if the append needs
/// one, or the error for the producer.
type Admission = Result<Option<Verification>, ErrorCode>;

/// The transaction verification results for one Produce request. They are keyed by partition, producer id and epoch,
/// because a request may name a partition more than once.
#[derive(Default)]
pub(crate) struct Admissions(BTreeMap<(PartitionKey, i64, i16), Admission>);

impl Admissions {
    fn insert(&mut self, write: &TransactionalWrite, admission: Admission) {
        self.0.insert(Self::key(write.key, &write.header), admission);
    }

    /// Returns the transaction verification result for a batch in partition `key`, if the batch is transactional.
    #[inline]
    pub(crate) fn get(&self, key: PartitionKey, batch: &[u8]) -> Option<&Admission> {
        self.0.get(&Self::key(key, BatchHeader::peek(batch)?))
    }

    fn key(partition: PartitionKey, header: &BatchHeader) -> (PartitionKey, i64, i16) {
        (partition, header.producer_id(), header.producer_epoch())
    }
}

/// A partition that a request writes to in its transaction.
struct TransactionalWrite {
    topic: String,
    key: PartitionKey,
    header: BatchHeader,
    verification: Option<Verification>,
}

impl<R: Runtime> Transactions<R> {
    /// Decides which transactional batches of a produce request may be appended. The coordinator is consulted for the
    /// partitions in which the transaction is not open yet.
    pub(in crate::node) async fn admit_transactional_batches(
        self: &Rc<Self>,
        catalog: &Catalog,
        transactional_id: &str,
        version: i16,
        request: &Request<'_>,
        may_write: impl Fn(&str) -> bool,
    ) -> Admissions {
        let mut by_core: BTreeMap<CoreId, Vec<TransactionalWrite>> = BTreeMap::new();
        for topic in &request.topic_data {
            let entry = match version {
                13.. => catalog.topic_by_id(TopicId(topic.topic_id)),
                _ => catalog.topic(topic.name),
            };
            let is_authorized = |entry: &&Rc<TopicEntry>| may_write(&entry.topic.name);
            let Some(entry) = entry.filter(is_authorized) else { continue };
            for partition in &topic.partition_data {
                let state = usize::try_from(partition.index).ok().and_then(|i| entry.topic.partitions.get(i));
                let Some(core) = state.and_then(|state| self.context.node.serving_core(state)) else {
                    continue;
                };
                let header = partition.records.as_bytes().and_then(BatchHeader::peek).copied();
                let Some(header) = header.filter(|h| h.attributes().is_transactional()) else { continue };
                let key = PartitionKey { topic: entry.topic.id, index: partition.index };
                let topic = entry.topic.name.clone();
                let write = TransactionalWrite { topic, key, header, verification: None };
                by_core.entry(core).or_default().push(write);
            }
        }
        let mut admissions = Admissions::default();
        let mut by_producer: BTreeMap<(i64, i16), Vec<TransactionalWrite>> = BTreeMap::new();
        let begin =
            |transactions: Rc<Self>, writes| async move { transactions.begin_txn_verifications(writes) };
        for write in self.context.call_each(self, by_core, begin).await.into_iter().flatten() {
            if write.verification.is_none() {
                admissions.insert(&write, Ok(None));
            } else {
                let producer = (write.header.producer_id(), write.header.producer_epoch());
                if by_producer.len() < VERIFIED_PRODUCERS_MAX || by_producer.contains_key(&producer) {
                    by_producer.entry(producer).or_default().push(write);
                } else {
                    admissions.insert(&write, Err(ErrorCode::InvalidProducerIdMapping));
                }
            }
        }
        let adds = version >= VERSION_WITH_IMPLICIT_ADD;
        for ((id, epoch), writes) in by_producer {
            let partitions: Vec<(String, i32)> =
                writes.iter().map(|write| (write.topic.clone(), write.key.index)).collect();
            let confirmed = if adds || catalog.broker().transactions.verifies_partitions {
                let (transactional_id, producer) =
                    (transactional_id.to_owned(), ProducerIdAndEpoch { id, epoch });
                self.confirm_partitions(VerifyTxnRequest { transactional_id, producer, adds, partitions })
                    .await
            } else {
                VerifyTxnResponse {
                    coordinator_epoch: i32::MAX,
                    codes: vec![ErrorCode::None; partitions.len()],
                }
            };
            for (write, code) in writes.into_iter().zip(confirmed.codes) {
                // If the batch implicitly adds its partition, verify it by producer epoch alone. Such clients do not
                // wait for the previous transaction's marker, so that marker may have arrived during the coordinator
                // call.
                let verification = match adds {
                    true => Some(Verification::ByEpoch),
                    false => write.verification.map(|pending| pending.by(confirmed.coordinator_epoch)),
                };
                let is_included = code == ErrorCode::None;
                admissions.insert(
                    &write,
                    if is_included { Ok(verification) } else { Err(produce_error_code(code, version)) },
                );
            }
        }
        admissions
    }

    fn begin_txn_verifications(&self, mut writes: Vec<TransactionalWrite>) -> Vec<TransactionalWrite> {
        for write in &mut writes {
            write.verification = self.shard.appender().verification(write.key, &write.header);
        }
        writes
    }

    /// Asks a transaction's coordinator, on any broker, to verify that partitions are in the transaction
    /// or to add them.
    pub(in crate::node) async fn confirm_partitions(
        self: &Rc<Self>,
        request: VerifyTxnRequest,
    ) -> VerifyTxnResponse {
        let leader = {
            let catalog = self.context.catalog();
            partition_of_transaction(&catalog, &request.transactional_id)
                .ok()
                .and_then(|(_, state)| state.leader)
        };
        match leader {
            Some(other) if other != self.context.node.id => {
                self.confirm_partitions_remotely(other, request).await
            }
            _ => self.confirm_partitions_locally(request).await,
        }
    }

    /// Verifies or adds the partitions of a transaction that this broker coordinates.
    pub(in crate::node) async fn confirm_partitions_locally(
        self: &Rc<Self>,
        request: VerifyTxnRequest,
    ) -> VerifyTxnResponse {
        let count = request.partitions.len();
        let confirmed = match request.adds {
            true => self.add_txn_partitions(request).await,
            false => self.verify_txn_partitions(request).await,
        };
        confirmed.unwrap_or_else(|error| VerifyTxnResponse::refused(error_codes::from_failure(&error), count))
    }

    async fn add_txn_partitions(
        self: &Rc<Self>,
        request: VerifyTxnRequest,
    ) -> Result<VerifyTxnResponse, TxnCoordinatorError> {
        let VerifyTxnRequest { transactional_id, producer, partitions, .. } = request;
        let count = partitions.len();
        let operation = TxnOperation::AddPartitions { producer, partitions, bump_epoch: true };
        self.call_txn_coordinator(TxnRequest { transactional_id, operation }).await?;
        Ok(VerifyTxnResponse { coordinator_epoch: i32::MAX, codes: vec![ErrorCode::None; count] })
    }

    async fn verify_txn_partitions(
        self: &Rc<Self>,
        request: VerifyTxnRequest,
    ) -> Result<VerifyTxnResponse, TxnCoordinatorError> {
        let VerifyTxnRequest { transactional_id: id, producer, partitions, .. } = request;
        let mut is_certain = false;
        loop {
            let (name, partitions) = (id.clone(), partitions.clone());
            let inspect =
                move |coordinator: &TxnCoordinator| coordinator.verify(&name, producer, &partitions);
            let (epoch, verified) = self.inspect_txn_coordinator(&id, inspect).await?;
            let is_included =
                verified.as_ref().is_ok_and(|verified| verified.iter().all(|is_included| *is_included));
            if !is_included && !is_certain {
                // This coordinator may be stale. Before rejecting the batch, commit a write to prove that it is not.
                let attest =
                    TxnRequest { transactional_id: id.clone(), operation: TxnOperation::ConfirmCoordinator };
                match self.call_txn_coordinator(attest).await {
                    // These results prove that the coordinator is current. Any other error means that it could not
                    // commit the confirming write.
                    Ok(_)
                    | Err(TxnCoordinatorError::Transaction(
                        TransactionError::InvalidProducerIdMapping | TransactionError::InvalidRequest,
                    )) => is_certain = true,
                    Err(error) => return Err(error),
                }
                continue;
            }
            let outside = error_codes::from_transaction_error(TransactionError::TransactionAbortable);
            let code = |is_included: bool| if is_included { ErrorCode::None } else { outside };
            let codes = verified?.into_iter().map(code).collect();
            return Ok(VerifyTxnResponse { coordinator_epoch: epoch.0, codes });
        }
    }
}

/// Maps a coordinator's error to the error in the produce response. Older producers retry only errors that they know.
fn produce_error_code(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        other => error_for_version(ApiKey::Produce, version, other),
    }
}
