//! ExpireDelegationToken (40): changes a token's expiry time or expires it immediately (KIP-48).

use wire::expire_delegation_token::{Request, Response};

use super::call::{ApiCall, RequestError};
use super::delegation;
use crate::io::Runtime;
use crate::security::TokenChange;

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
