//! ExpireDelegationToken (40): changes a token's expiry time or expires it immediately (KIP-48).

use base::io::Runtime;
use metadata::security::TokenChange;
use wire::expire_delegation_token::{Request, Response};

use super::delegation;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let expiry =
        delegation::change_expiry(&call, request.hmac, TokenChange::Expire(request.expiry_time_period_ms))
            .await;
    call.respond(&Response {
        error_code: expiry.err().unwrap_or_default(),
        expiry_timestamp_ms: expiry.unwrap_or(-1),
        ..Response::default()
    });
    Ok(())
}
