//! Which batches of a transaction are let in (KIP-890): those to partitions that their producer's coordinator knows to be part of it.
//! Newer producers do not say that before; then the first batch to a partition does.

use std::collections::BTreeMap;
use std::rc::Rc;

use wire::ErrorCode;
use wire::produce::Request;

use super::run::{Refusal, partition_of_transaction};
use crate::base::{CoreId, Now, PartitionKey, TopicId, Verification};
use crate::io::Runtime;
use crate::log::producers::ProducerError;
use crate::metadata::Operation;
use crate::node::catalog::{Catalog, TopicEntry};
use crate::node::cluster::word::{Confirm, Confirmed};
use crate::node::core::Core;
use crate::node::requests::permit::Permit;
use crate::node::requests::transaction;
use crate::record::BatchHeader;
use crate::shard::{AppendError, Appended};
use crate::txn::{Ask, Coordinator, Producer, TransactionError, What};

/// The first version of Produce whose batches make their partition part of the transaction.
const VERSION_THAT_ADDS: i16 = 12;

/// The first whose clients know TRANSACTION_ABORTABLE.
const VERSION_WITH_ABORTABLE: i16 = 11;

/// The coordinator's verdict on a batch: its verification, if it needs one, or the error for its producer.
type Admission = Result<Option<Verification>, ErrorCode>;

/// The verdicts for one request. It may name a partition more than once, so each is bound to a producer id and epoch.
#[derive(Default)]
pub(crate) struct Admissions(BTreeMap<(PartitionKey, i64, i16), Admission>);

impl Admissions {
    fn insert(&mut self, wanted: &Wanted, admission: Admission) {
        self.0.insert(Self::key(wanted.key, &wanted.header), admission);
    }

    /// The verdict on a batch for this partition, if it is transactional.
    pub(crate) fn get(&self, key: PartitionKey, batch: &[u8]) -> Option<&Admission> {
        self.0.get(&Self::key(key, BatchHeader::peek(batch)?))
    }

    fn key(partition: PartitionKey, header: &BatchHeader) -> (PartitionKey, i64, i16) {
        (partition, header.producer_id(), header.producer_epoch())
    }
}

/// A partition that a request writes to in its transaction.
struct Wanted {
    topic: String,
    key: PartitionKey,
    header: BatchHeader,
    verification: Option<Verification>,
}

impl<R: Runtime> Core<R> {
    /// Appends a producer's batch. One of a transaction must have been let in.
    ///
    /// # Errors
    /// As [`Shard::append`](crate::shard::Shard::append).
    pub(crate) fn append_produced(
        &self,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
        verification: Option<Verification>,
    ) -> Result<Appended, AppendError> {
        let header = BatchHeader::peek(batch).filter(|header| header.attributes().is_transactional());
        // What was open when it was asked may have ended since.
        let appended = match (header.and_then(|header| self.shard.verification(key, header)), verification) {
            (None, _) => self.shard.append(now, key, batch),
            (Some(_), Some(verification)) => self.shard.append_verified(now, key, batch, verification),
            (Some(_), None) => {
                let producer = header.map_or(-1, BatchHeader::producer_id);
                Err(AppendError::Producer(ProducerError::Unverified { producer }))
            }
        };
        appended.map_err(|error| self.refusal(key, error))
    }

    /// Has the coordinator of a request's transaction let in what is new to it.
    pub(crate) async fn admit(
        self: &Rc<Self>,
        catalog: &Catalog,
        transactional_id: &str,
        version: i16,
        request: &Request<'_>,
        permit: &Permit,
    ) -> Admissions {
        let mut by_core: BTreeMap<CoreId, Vec<Wanted>> = BTreeMap::new();
        for topic in &request.topic_data {
            let entry = match version {
                13.. => catalog.topic_by_id(TopicId(topic.topic_id)),
                _ => catalog.topic(topic.name),
            };
            let may = |entry: &&Rc<TopicEntry>| permit.topic(Operation::Write, &entry.topic.name).is_ok();
            let Some(entry) = entry.filter(may) else { continue };
            for partition in &topic.partition_data {
                let state = usize::try_from(partition.index).ok().and_then(|i| entry.topic.partitions.get(i));
                let Some(state) = state.filter(|state| self.node.leads(state)) else { continue };
                let header = partition.records.as_bytes().and_then(BatchHeader::peek).copied();
                let Some(header) = header.filter(|h| h.attributes().is_transactional()) else { continue };
                let key = PartitionKey { topic: entry.topic.id, index: partition.index };
                let topic = entry.topic.name.clone();
                let wanted = Wanted { topic, key, header, verification: None };
                by_core.entry(self.node.core_of(state)).or_default().push(wanted);
            }
        }
        let mut admissions = Admissions::default();
        let mut asked: BTreeMap<(i64, i16), Vec<Wanted>> = BTreeMap::new();
        for (at, wanted) in by_core {
            for one in self.call(at, |core| async move { core.verifications(wanted) }).await {
                if one.verification.is_none() {
                    admissions.insert(&one, Ok(None));
                } else {
                    let producer = (one.header.producer_id(), one.header.producer_epoch());
                    asked.entry(producer).or_default().push(one);
                }
            }
        }
        let adds = version >= VERSION_THAT_ADDS;
        for ((id, epoch), wanted) in asked {
            let partitions: Vec<(String, i32)> =
                wanted.iter().map(|one| (one.topic.clone(), one.key.index)).collect();
            let confirmed = if adds || catalog.broker().transactions.verifies_partitions {
                let (transactional_id, producer) = (transactional_id.to_owned(), Producer { id, epoch });
                self.confirm(Confirm { transactional_id, producer, adds, partitions }).await
            } else {
                Confirmed { coordinator_epoch: i32::MAX, codes: vec![ErrorCode::None; partitions.len()] }
            };
            for (one, code) in wanted.into_iter().zip(confirmed.codes) {
                // The transaction before may have ended here since: newer clients do not wait for that.
                let verification = match adds {
                    true => Some(Verification::ByEpoch),
                    false => one.verification.map(|asked| asked.by(confirmed.coordinator_epoch)),
                };
                let is_in = code == ErrorCode::None;
                admissions.insert(&one, if is_in { Ok(verification) } else { Err(told(code, version)) });
            }
        }
        admissions
    }

    fn verifications(&self, mut wanted: Vec<Wanted>) -> Vec<Wanted> {
        for one in &mut wanted {
            one.verification = self.shard.verification(one.key, &one.header);
        }
        wanted
    }

    /// Whether partitions belong to a transaction, whoever coordinates it.
    pub(crate) async fn confirm(self: &Rc<Self>, confirm: Confirm) -> Confirmed {
        let leader = {
            let catalog = self.catalog();
            partition_of_transaction(&catalog, &confirm.transactional_id)
                .ok()
                .and_then(|(_, state)| state.leader)
        };
        match leader {
            Some(other) if other != self.node.id => self.confirm_elsewhere(other, confirm).await,
            _ => self.confirm_here(confirm).await,
        }
    }

    /// The same of one that this broker coordinates.
    pub(crate) async fn confirm_here(self: &Rc<Self>, confirm: Confirm) -> Confirmed {
        let count = confirm.partitions.len();
        let confirmed = match confirm.adds {
            true => self.add_all(confirm).await,
            false => self.verify(confirm).await,
        };
        confirmed.unwrap_or_else(|refusal| Confirmed::refused(transaction::of_refusal(&refusal), count))
    }

    async fn add_all(self: &Rc<Self>, confirm: Confirm) -> Result<Confirmed, Refusal> {
        let Confirm { transactional_id, producer, partitions, .. } = confirm;
        let count = partitions.len();
        let what = What::Add { producer, partitions, bumps: true };
        self.transact(Ask { transactional_id, what }).await?;
        Ok(Confirmed { coordinator_epoch: i32::MAX, codes: vec![ErrorCode::None; count] })
    }

    async fn verify(self: &Rc<Self>, confirm: Confirm) -> Result<Confirmed, Refusal> {
        let Confirm { transactional_id: id, producer, partitions, .. } = confirm;
        let mut is_certain = false;
        loop {
            let (name, partitions) = (id.clone(), partitions.clone());
            let look = move |coordinator: &Coordinator| coordinator.verify(&name, producer, &partitions);
            let (epoch, verified) = self.look_at_transaction(&id, look).await?;
            let is_in = verified.as_ref().is_ok_and(|verified| verified.iter().all(|is_in| *is_in));
            if !is_in && !is_certain {
                // Another coordinator may have taken over, and know better.
                let ask = Ask { transactional_id: id.clone(), what: What::Attest };
                match self.transact(ask).await {
                    // Other errors say that it could not write down what it knows.
                    Ok(_)
                    | Err(Refusal::Transaction(
                        TransactionError::InvalidProducerIdMapping | TransactionError::InvalidRequest,
                    )) => is_certain = true,
                    Err(refusal) => return Err(refusal),
                }
                continue;
            }
            let outside = transaction::of_transaction(TransactionError::TransactionAbortable);
            let code = |is_in: bool| if is_in { ErrorCode::None } else { outside };
            let codes = verified?.into_iter().map(code).collect();
            return Ok(Confirmed { coordinator_epoch: epoch.0, codes });
        }
    }
}

/// What a producer is told whose batch is not let in. Older ones send again only for errors that they know.
fn told(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < VERSION_WITH_ABORTABLE => ErrorCode::InvalidTxnState,
        other => other,
    }
}
