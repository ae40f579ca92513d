//! Delegation tokens (KIP-48) as stored in the cluster metadata, without their secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::scram::Credential;

use super::access::{put_credential, take_credential};
use super::bytes::{Malformed, Reader, put_list, put_string};

/// All delegation tokens, by token ID.
pub type DelegationTokens = BTreeMap<String, Arc<DelegationToken>>;

/// A token that lets its holder authenticate as its owner until it expires. Principals have the form `User:name`, and
/// times are milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationToken {
    /// The token ID, which is random but not secret.
    pub id: String,
    /// The principal that the token authenticates as.
    pub owner: String,
    /// The principal that requested the token (KIP-373).
    pub requester: String,
    /// The principals, other than the owner, that may renew or expire the token.
    pub renewers: Vec<String>,
    /// When the token was issued.
    pub issued_ms: i64,
    /// When the token expires unless it is renewed.
    pub expires_ms: i64,
    /// The latest expiry time that a renewal can set.
    pub expires_ms_max: i64,
    /// See [`auth::delegation::fingerprint`].
    pub fingerprint: [u8; 32],
    /// The SCRAM-SHA-256 and SCRAM-SHA-512 credentials. Deriving them takes milliseconds, so they are stored:
    /// otherwise an unauthenticated client could trigger that work with every login attempt.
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
