//! InitProducerId (22): an id for an idempotent producer, or for one with a transactional id. Whoever had that before is fenced, and
//! what it left open is aborted first.

use wire::ErrorCode;
use wire::init_producer_id::{Request, Response};

use super::call::{Call, Refused};
use super::{errors, transaction};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::txn::{Ask, Producer, What};

/// The first version whose clients know PRODUCER_FENCED.
const VERSION_WITH_FENCED: i16 = 4;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let refused = |error_code| Response { error_code, producer_epoch: -1, ..Response::default() };
    let has_id = request.producer_id != -1;
    let response = if has_id != (request.producer_epoch != -1) {
        refused(ErrorCode::InvalidRequest)
    } else if let Err(code) = match request.transactional_id {
        Some(id) => call.permit().transactional_id(Operation::Write, id),
        None => call.permit().idempotent_write(),
    } {
        refused(code)
    } else if let Some(id) = request.transactional_id {
        let known = has_id.then_some(Producer { id: request.producer_id, epoch: request.producer_epoch });
        let what = What::Begin { timeout_ms: request.transaction_timeout_ms, known, fresh: None };
        match call.core.transact(Ask { transactional_id: id.to_owned(), what }).await {
            Ok(Producer { id: producer_id, epoch: producer_epoch }) => {
                Response { producer_id, producer_epoch, ..Response::default() }
            }
            Err(refusal) => {
                refused(transaction::known(transaction::of_refusal(&refusal), version, VERSION_WITH_FENCED))
            }
        }
    } else {
        // Whatever id it says it has: without a transactional id nothing tells that it is the client's own,
        // and some send 0 for none.
        match call.core.producer_id().await {
            Ok(producer_id) => Response { producer_id, producer_epoch: 0, ..Response::default() },
            Err(error) => refused(errors::of_control(&error).0),
        }
    };
    call.answer(&response);
    Ok(())
}
