//! EndTxn (26): commits or aborts a transaction. The response is sent once the decision is committed to the
//! transaction log. The markers are written to the partitions immediately afterwards.

use base::io::Runtime;
use coordinator::txn::{ProducerIdAndEpoch, TxnOperation, TxnRequest};
use metadata::Operation;
use wire::ApiKey;
use wire::end_txn::{Request, Response};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::coordination::transactions::error_codes;

/// The first version in which the producer epoch is bumped at the end of each transaction.
const VERSION_WITH_EPOCH_BUMP: i16 = 5;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if let Err(error_code) = call.permit().transactional_id(Operation::Write, request.transactional_id) {
        call.respond(&Response { error_code, ..Response::default() });
        return Ok(());
    }
    let operation = TxnOperation::EndTxn {
        producer: ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch },
        committed: request.committed,
        bump_epoch: version >= VERSION_WITH_EPOCH_BUMP,
        new_producer_id: None,
    };
    let command = TxnRequest { transactional_id: request.transactional_id.to_owned(), operation };
    let response = match call.core.transactions.call_txn_coordinator(command).await {
        Ok(ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch }) => {
            Response { producer_id, producer_epoch, ..Response::default() }
        }
        Err(refusal) => {
            let code = error_codes::from_failure(&refusal);
            Response { error_code: error_for_version(ApiKey::EndTxn, version, code), ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}
