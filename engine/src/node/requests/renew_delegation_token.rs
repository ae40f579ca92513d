//! RenewDelegationToken (39): a token holds for longer (KIP-48).

use wire::renew_delegation_token::{Request, Response};

use super::call::{Call, Refused};
use super::delegation;
use crate::io::Runtime;
use crate::security::TokenChange;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    let end = delegation::change(&call, request.hmac, TokenChange::Renew(request.renew_period_ms)).await;
    call.answer(&Response {
        error_code: end.err().unwrap_or_default(),
        expiry_timestamp_ms: end.unwrap_or(-1),
        ..Response::default()
    });
    Ok(())
}
