//! Issuing, renewing and expiring delegation tokens (KIP-48). Timestamps are Unix milliseconds, and periods are
//! milliseconds.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::delegation::{fingerprint, hmac, password};
use auth::scram::{Credential, Hash, ITERATIONS_MIN};

use crate::config::DelegationSettings;
use crate::{DelegationToken, DelegationTokens, MetadataRecord};

/// The maximum number of unexpired tokens in a cluster.
const TOKENS_MAX: usize = 20_000;

/// The maximum number of unexpired tokens per requester. Any user may request tokens, so one user must not be able to
/// exhaust the cluster's limit.
const TOKENS_PER_REQUESTER_MAX: usize = 5_000;

/// The maximum total length of the principals in one token, in bytes.
const PRINCIPALS_BYTES_MAX: usize = 2048;

/// The reason that a token request was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenRefusal {
    /// No token has this HMAC.
    NotFound,
    /// The caller is neither the token's owner nor one of its renewers.
    NotOwner,
    /// The token has expired.
    Expired,
    /// A token count limit is reached, or the token's principals are too long.
    TooMuch,
}

/// A request to create a token. See [`DelegationToken`] for the fields.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields match those of the token")]
pub struct NewTokenRequest {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// The requested maximum lifetime. Zero or a negative value selects the configured maximum.
    pub lifetime_ms: i64,
}

/// A change to a token's expiry time.
#[derive(Clone, Copy, Debug)]
pub enum TokenChange {
    /// Renews the token for this period, capped by the configured renewal period. Zero or a negative value selects
    /// the configured period.
    Renew(i64),
    /// Expires the token after this period, or immediately if the period is negative.
    Expire(i64),
}

fn at_most(asked_ms: i64, most_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(most_ms) } else { most_ms }
}

impl NewTokenRequest {
    /// Creates the token. Deriving its SCRAM credentials takes several milliseconds.
    #[must_use]
    pub fn issue(self, settings: &DelegationSettings, now_ms: i64) -> DelegationToken {
        let NewTokenRequest { id, owner, requester, renewers, lifetime_ms } = self;
        let secret = hmac(&settings.secret_key.0, &id);
        let credential =
            |hash| Credential::of_password(hash, &password(&secret), id.clone().into(), ITERATIONS_MIN);
        let expires_ms_max = now_ms.saturating_add(at_most(lifetime_ms, settings.lifetime_ms_max));
        DelegationToken {
            credentials: [Hash::Sha256, Hash::Sha512].map(credential),
            fingerprint: fingerprint(&secret),
            issued_ms: now_ms,
            expires_ms: now_ms.saturating_add(settings.renewal_ms).min(expires_ms_max),
            expires_ms_max,
            id,
            owner,
            requester,
            renewers,
        }
    }
}

/// Returns the token's HMAC, or `None` if the token has expired or was issued under a different secret key.
#[must_use]
pub fn live_hmac(token: &DelegationToken, settings: &DelegationSettings, now_ms: i64) -> Option<Vec<u8>> {
    let secret = hmac(&settings.secret_key.0, &token.id);
    (now_ms < token.expires_ms && fingerprint(&secret) == token.fingerprint).then_some(secret)
}

/// Returns the metadata records that add `token` and remove all expired tokens.
///
/// # Errors
/// [`TokenRefusal::TooMuch`] if a limit would be exceeded.
pub fn add_token(
    known: &DelegationTokens,
    token: &Arc<DelegationToken>,
) -> Result<Vec<MetadataRecord>, TokenRefusal> {
    let (live, ended): (Vec<_>, Vec<_>) =
        known.values().partition(|other| other.expires_ms > token.issued_ms);
    let own = live.iter().filter(|other| other.requester == token.requester).count();
    let bytes: usize = token.renewers.iter().chain([&token.owner, &token.requester]).map(String::len).sum();
    if live.len() >= TOKENS_MAX || own >= TOKENS_PER_REQUESTER_MAX || bytes > PRINCIPALS_BYTES_MAX {
        return Err(TokenRefusal::TooMuch);
    }
    let removed = ended.into_iter().map(|ended| MetadataRecord::TokenRemoved { id: ended.id.clone() });
    Ok(removed.chain([MetadataRecord::TokenSet { token: token.clone() }]).collect())
}

/// Returns the metadata records that remove the tokens that these users own or have requested. A deleted user would
/// otherwise keep its access through them.
#[must_use]
pub fn remove_tokens_of(known: &DelegationTokens, users: &BTreeSet<&str>) -> Vec<MetadataRecord> {
    let is_listed =
        |principal: &str| principal.strip_prefix("User:").is_some_and(|name| users.contains(name));
    let held = known.values().filter(|token| is_listed(&token.owner) || is_listed(&token.requester));
    held.map(|token| MetadataRecord::TokenRemoved { id: token.id.clone() }).collect()
}

impl TokenChange {
    /// Validates this change by `principal` to the token with the given fingerprint. Returns the metadata record that
    /// applies it, and the updated token.
    ///
    /// # Errors
    /// See [`TokenRefusal`].
    pub fn decide(
        self,
        known: &DelegationTokens,
        (principal, fingerprint): (&str, &[u8; 32]),
        settings: &DelegationSettings,
        now_ms: i64,
    ) -> Result<(MetadataRecord, Arc<DelegationToken>), TokenRefusal> {
        let token =
            known.values().find(|token| token.fingerprint == *fingerprint).ok_or(TokenRefusal::NotFound)?;
        if token.owner != principal && token.renewers.iter().all(|renewer| renewer != principal) {
            return Err(TokenRefusal::NotOwner);
        }
        let ending_after = |period_ms| {
            let expires_ms = now_ms.saturating_add(period_ms).min(token.expires_ms_max);
            Arc::new(DelegationToken { expires_ms, ..(**token).clone() })
        };
        let token = match self {
            TokenChange::Expire(..0) => {
                return Ok((MetadataRecord::TokenRemoved { id: token.id.clone() }, ending_after(0)));
            }
            _ if token.expires_ms <= now_ms => return Err(TokenRefusal::Expired),
            TokenChange::Renew(period_ms) => ending_after(at_most(period_ms, settings.renewal_ms)),
            TokenChange::Expire(period_ms) => ending_after(period_ms),
        };
        Ok((MetadataRecord::TokenSet { token: token.clone() }, token))
    }
}
