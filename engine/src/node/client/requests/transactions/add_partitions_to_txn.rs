//! AddPartitionsToTxn (24): adds partitions to a transaction before the producer writes to them. Versions 4 and later
//! are meant for brokers and can carry several transactions.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::io::Runtime;
use coordinator::txn::{ProducerIdAndEpoch, TxnOperation, TxnRequest};
use metadata::Operation;
use wire::add_partitions_to_txn::{
    PartitionResult, Request, Response, Topic, TopicResult, TransactionResult,
};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::peers::rpc_message::VerifyTxnRequest;
use crate::node::coordination::transactions::error_codes;

/// The first version that is reserved for brokers and batches several transactions.
const VERSION_FOR_BROKERS: i16 = 4;

/// The first version in which the producer epoch is bumped at the end of each transaction.
const VERSION_WITH_EPOCH_BUMP: i16 = 5;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if version >= VERSION_FOR_BROKERS {
        if let Err(error_code) = call.permit().cluster(Operation::ClusterAction) {
            call.respond(&Response { error_code, ..Response::default() });
            return Ok(());
        }

        // Each entry appends its transaction's whole state, so repeating one would multiply the work.
        let mut ids = BTreeSet::new();
        if !request.transactions.iter().all(|txn| ids.insert(txn.transactional_id)) {
            call.respond(&Response { error_code: ErrorCode::InvalidRequest, ..Response::default() });
            return Ok(());
        }

        let mut results = Vec::with_capacity(request.transactions.len());
        for txn in &request.transactions {
            let producer = ProducerIdAndEpoch { id: txn.producer_id, epoch: txn.producer_epoch };
            let added = add(&call, txn.transactional_id, producer, txn.verify_only, &txn.topics).await;
            let transactional_id = Cow::Borrowed(txn.transactional_id);
            results.push(TransactionResult { transactional_id, topic_results: added });
        }
        call.respond(&Response { results_by_transaction: results, ..Response::default() });
    } else {
        let id = request.v3_and_below_transactional_id;
        let producer = ProducerIdAndEpoch {
            id: request.v3_and_below_producer_id,
            epoch: request.v3_and_below_producer_epoch,
        };
        let results = add(&call, id, producer, false, &request.v3_and_below_topics).await;
        call.respond(&Response { results_by_topic_v3_and_below: results, ..Response::default() });
    }
    Ok(())
}

/// Adds either all of the partitions to the transaction or none of them.
async fn add<'a, R: Runtime>(
    call: &ApiCall<'_, R>,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    verify_only: bool,
    topics: &[Topic<'a>],
) -> Vec<TopicResult<'a>> {
    let catalog = call.core.catalog();
    let all = || topics.iter().flat_map(|t| t.partitions.iter().map(|&index| (t.name, index)));
    let exists = |(topic, index): (&str, i32)| partition_lookup::find(&catalog, topic, index).is_ok();
    // Requests in the broker-only versions (4 and later) were already authorized with CLUSTER_ACTION, which covers
    // all transactional IDs and topics.
    let permit = call.permit();
    let from_broker = call.version() >= VERSION_FOR_BROKERS;
    let authorized = match from_broker {
        true => Ok(()),
        false => permit.transactional_id(Operation::Write, transactional_id),
    };
    let topic_denial =
        |topic: &str| (!from_broker).then(|| permit.topic(Operation::Write, topic).err()).flatten();
    let mut codes: Vec<ErrorCode> = if let Err(code) = authorized {
        all().map(|_| code).collect()
    } else if topics.iter().all(|topic| topic_denial(topic.name).is_none()) && all().all(exists) {
        let owned = |(topic, index): (&str, i32)| (topic.to_owned(), index);
        let (transactional_id, count) = (transactional_id.to_owned(), all().count());
        if verify_only {
            let partitions = all().map(owned).collect();
            call.core
                .transactions
                .confirm_partitions_locally(VerifyTxnRequest {
                    transactional_id,
                    producer,
                    adds: false,
                    partitions,
                })
                .await
                .codes
        } else {
            let partitions = all().collect::<BTreeSet<_>>().into_iter().map(owned).collect();
            let bumps = call.version() >= VERSION_WITH_EPOCH_BUMP;
            let operation = TxnOperation::AddPartitions { producer, partitions, bump_epoch: bumps };
            let added =
                call.core.transactions.call_txn_coordinator(TxnRequest { transactional_id, operation }).await;
            vec![added.map_or_else(|refusal| error_codes::from_failure(&refusal), |_| ErrorCode::None); count]
        }
    } else {
        let code = |partition| match exists(partition) {
            true => ErrorCode::OperationNotAttempted,
            false => ErrorCode::UnknownTopicOrPartition,
        };
        let mut codes = Vec::new();
        for topic in topics {
            let denied = topic_denial(topic.name);
            codes.extend(
                topic.partitions.iter().map(|&index| denied.unwrap_or_else(|| code((topic.name, index)))),
            );
        }
        codes
    };
    let mut codes =
        codes.drain(..).map(|code| error_for_version(ApiKey::AddPartitionsToTxn, call.version(), code));
    let mut result = |partition_index: i32| PartitionResult {
        partition_index,
        partition_error_code: codes.next().expect("one error code per partition"),
    };
    let topic_result = |topic: &Topic<'a>| TopicResult {
        name: Cow::Borrowed(topic.name),
        results_by_partition: topic.partitions.iter().map(|&index| result(index)).collect(),
    };
    topics.iter().map(topic_result).collect()
}
