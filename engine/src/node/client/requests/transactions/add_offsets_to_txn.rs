//! AddOffsetsToTxn (25): adds a group's `__consumer_offsets` partition to the producer's transaction.

use base::io::Runtime;
use coordinator::txn::{ProducerIdAndEpoch, TxnOperation, TxnRequest};
use metadata::Operation;
use wire::add_offsets_to_txn::{Request, Response};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::internal_topics;
use crate::node::client::requests::groups::group;
use crate::node::context::catalog::OFFSETS_TOPIC;
use crate::node::coordination::transactions::error_codes;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let producer = ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch };
    let permit = call.permit();
    let authorized = permit
        .transactional_id(Operation::Write, request.transactional_id)
        .and_then(|()| permit.group(Operation::Read, request.group_id));
    let added = match authorized {
        Ok(()) => add(&call, request.transactional_id, producer, request.group_id).await,
        Err(code) => Err(code),
    };
    let error_code = match added {
        Ok(()) => ErrorCode::None,
        Err(code) => error_for_version(ApiKey::AddOffsetsToTxn, version, code),
    };
    call.respond(&Response { error_code, ..Response::default() });
    Ok(())
}

async fn add<R: Runtime>(
    call: &ApiCall<'_, R>,
    id: &str,
    producer: ProducerIdAndEpoch,
    group_id: &str,
) -> Result<(), ErrorCode> {
    internal_topics::create_if_missing(call.core, OFFSETS_TOPIC).await?;
    let partition =
        group::partition_of_group(&call.core.catalog(), group_id).map_err(errors::from_unavailable)?.0;
    let partitions = vec![(OFFSETS_TOPIC.to_owned(), partition)];
    let command = TxnRequest {
        transactional_id: id.to_owned(),
        operation: TxnOperation::AddPartitions { producer, partitions, bump_epoch: false },
    };
    call.core
        .transactions
        .call_txn_coordinator(command)
        .await
        .map(|_| ())
        .map_err(|refusal| error_codes::from_failure(&refusal))
}
