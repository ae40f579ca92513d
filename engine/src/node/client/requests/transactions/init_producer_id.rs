//! InitProducerId (22): assigns a producer ID and epoch. For a transactional ID, it first fences the previous
//! producer and aborts that producer's open transaction.

use base::io::Runtime;
use coordinator::txn::{ProducerIdAndEpoch, TxnOperation, TxnRequest};
use metadata::Operation;
use wire::init_producer_id::{Request, Response};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::coordination::transactions::error_codes;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let failed = |error_code| Response { error_code, producer_epoch: -1, ..Response::default() };
    let has_id = request.producer_id != -1;
    let response = if has_id != (request.producer_epoch != -1) {
        failed(ErrorCode::InvalidRequest)
    } else if let Err(code) = match request.transactional_id {
        Some(id) => call.permit().transactional_id(Operation::Write, id),
        None => call.permit().idempotent_write(),
    } {
        failed(code)
    } else if let Some(id) = request.transactional_id {
        let known =
            has_id.then_some(ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch });
        let operation = TxnOperation::InitProducerId {
            timeout_ms: request.transaction_timeout_ms,
            expected: known,
            new_producer_id: None,
        };
        match call
            .core
            .transactions
            .call_txn_coordinator(TxnRequest { transactional_id: id.to_owned(), operation })
            .await
        {
            Ok(ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch }) => {
                Response { producer_id, producer_epoch, ..Response::default() }
            }
            Err(refusal) => failed(error_for_version(
                ApiKey::InitProducerId,
                version,
                error_codes::from_failure(&refusal),
            )),
        }
    } else {
        // Ignore the producer ID in the request. Without a transactional ID there is no proof that it belongs to this
        // client, and some clients send 0 to mean none.
        match call.core.metadata.allocate_producer_id().await {
            Ok(producer_id) => Response { producer_id, producer_epoch: 0, ..Response::default() },
            Err(error) => failed(errors::from_control_error(&error).0),
        }
    };
    call.respond(&response);
    Ok(())
}
