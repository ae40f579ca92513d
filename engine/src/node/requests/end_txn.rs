//! EndTxn (26): commits or aborts a transaction. The response is sent once the decision is committed to the
//! transaction log. The markers are written to the partitions immediately afterwards.

use wire::end_txn::{Request, Response};

use super::call::{Call, Refused};
use super::transaction;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::txn::{Ask, Producer, What};

/// The first version that supports PRODUCER_FENCED.
const VERSION_WITH_FENCED: i16 = 2;

/// The first version in which the producer epoch is bumped at the end of each transaction.
const VERSION_THAT_BUMPS: i16 = 5;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if let Err(error_code) = call.permit().transactional_id(Operation::Write, request.transactional_id) {
        call.answer(&Response { error_code, ..Response::default() });
        return Ok(());
    }
    let operation = What::End {
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        committed: request.committed,
        bumps: version >= VERSION_THAT_BUMPS,
        fresh: None,
    };
    let command = Ask { transactional_id: request.transactional_id.to_owned(), what: operation };
    let response = match call.core.transact(command).await {
        Ok(Producer { id: producer_id, epoch: producer_epoch }) => {
            Response { producer_id, producer_epoch, ..Response::default() }
        }
        Err(refusal) => {
            let code = transaction::of_refusal(&refusal);
            Response {
                error_code: transaction::known(code, version, VERSION_WITH_FENCED),
                ..Response::default()
            }
        }
    };
    call.answer(&response);
    Ok(())
}
