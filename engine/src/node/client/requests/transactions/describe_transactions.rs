//! DescribeTransactions (65): returns the coordinator's state for the given transactional IDs.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::io::Runtime;
use coordinator::txn::Transaction;
use metadata::{Operation, ResourceType};
use wire::ErrorCode;
use wire::describe_transactions::{Request, Response, Topic, TransactionState};

use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::context::catalog::TRANSACTIONS_TOPIC;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (mut transaction_states, mut pacer, permit) =
        (Vec::new(), RequestPacer::begin(call.core), call.permit());

    // Skip duplicates, because each result lists all partitions of its transaction.
    let mut seen = BTreeSet::new();
    for &id in request.transactional_ids.iter().filter(|id| seen.insert(**id)) {
        pacer.step().await;
        let described = match permit.transactional_id(Operation::Describe, id) {
            Ok(()) => describe(&call, id).await,
            Err(code) => Err(code),
        };
        let transactional_id = Cow::Borrowed(id);
        transaction_states.push(match described {
            Ok(transaction) => {
                let mut state = TransactionState { transactional_id, ..state(&transaction) };
                let is_visible =
                    |topic: &Topic<'_>| permit.allows(Operation::Describe, ResourceType::Topic, &topic.topic);
                state.topics.retain(is_visible);
                state
            }
            Err(error_code) => TransactionState { error_code, transactional_id, ..Default::default() },
        });
    }
    call.respond(&Response { transaction_states, ..Response::default() });
    Ok(())
}

async fn describe<R: Runtime>(call: &ApiCall<'_, R>, id: &str) -> Result<Transaction, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    if call.core.catalog().topic(TRANSACTIONS_TOPIC).is_none() {
        return Err(ErrorCode::TransactionalIdNotFound);
    }
    let name = id.to_owned();
    let lookup = call
        .core
        .transactions
        .inspect_txn_coordinator(id, move |coordinator| coordinator.describe(&name).cloned());
    lookup.await.map_err(errors::from_unavailable)?.1.ok_or(ErrorCode::TransactionalIdNotFound)
}

fn state(transaction: &Transaction) -> TransactionState<'static> {
    let mut topics: Vec<Topic<'static>> = Vec::new();
    for (topic, partition) in &transaction.partitions {
        match topics.last_mut().filter(|last| last.topic == *topic) {
            Some(last) => last.partitions.push(*partition),
            None => topics.push(Topic { topic: Cow::Owned(topic.clone()), partitions: vec![*partition] }),
        }
    }
    TransactionState {
        transaction_state: Cow::Borrowed(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        topics,
        ..TransactionState::default()
    }
}
