//! Delegation tokens (KIP-48) as the cluster keeps them: everything but their secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::scram::Credential;

use super::access::{put_credential, take_credential};
use super::bytes::{Malformed, Reader, put_list, put_string};

/// All of them, by id.
pub type DelegationTokens = BTreeMap<String, Arc<DelegationToken>>;

/// Lets its holder log in as its owner for a while. Principals are written `User:name`, times are ms since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationToken {
    /// Random, and no secret.
    pub id: String,
    /// For whom it stands.
    pub owner: String,
    /// Who asked for it (KIP-373).
    pub requester: String,
    /// Who may renew and end it, beside its owner.
    pub renewers: Vec<String>,
    /// When it was given.
    pub issued_ms: i64,
    /// When it ends unless it is renewed.
    pub expires_ms: i64,
    /// When it ends for good.
    pub expires_ms_max: i64,
    /// See [`auth::delegation::fingerprint`].
    pub fingerprint: [u8; 32],
    /// For SCRAM-SHA-256 and SCRAM-SHA-512. Kept, because making them takes milliseconds that a stranger could ask for.
    pub credentials: [Credential; 2],
}

pub(super) fn put_token(out: &mut Vec<u8>, token: &DelegationToken) {
    [&token.id, &token.owner, &token.requester].into_iter().for_each(|text| put_string(out, text));
    put_list(out, &token.renewers, |out, renewer| put_string(out, renewer));
    out.extend(
        [token.issued_ms, token.expires_ms, token.expires_ms_max].into_iter().flat_map(i64::to_be_bytes),
    );
    out.extend_from_slice(&token.fingerprint);
    token.credentials.iter().for_each(|credential| put_credential(out, credential));
}

pub(super) fn take_token(r: &mut Reader<'_>) -> Result<DelegationToken, Malformed> {
    Ok(DelegationToken {
        id: r.string()?,
        owner: r.string()?,
        requester: r.string()?,
        renewers: r.list(2, |r| r.string())?,
        issued_ms: r.i64()?,
        expires_ms: r.i64()?,
        expires_ms_max: r.i64()?,
        fingerprint: r.array()?,
        credentials: [take_credential(r)?, take_credential(r)?],
    })
}
