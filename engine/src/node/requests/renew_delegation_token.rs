//! RenewDelegationToken (39): extends a token's expiry time (KIP-48).

use wire::renew_delegation_token::{Request, Response};

use super::call::{Call, Refused};
use super::delegation;
use crate::io::Runtime;
use crate::security::TokenChange;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    let expiry = delegation::change(&call, request.hmac, TokenChange::Renew(request.renew_period_ms)).await;
    call.answer(&Response {
        error_code: expiry.err().unwrap_or_default(),
        expiry_timestamp_ms: expiry.unwrap_or(-1),
        ..Response::default()
    });
    Ok(())
}
