//! How long delegation tokens hold, and who may change that (KIP-48). Times are ms since 1970, periods ms.

use std::sync::Arc;

use auth::delegation::{fingerprint, hmac, password};
use auth::scram::{Credential, Hash, ITERATIONS_MIN};

use crate::config::DelegationSettings;
use crate::{DelegationToken, DelegationTokens, MetadataRecord};

/// Tokens of a cluster that have not ended, at most.
const TOKENS_MAX: usize = 20_000;

/// Those that one user has asked for: any user may, and none shall leave the others nothing.
const TOKENS_PER_REQUESTER_MAX: usize = 5_000;

/// Bytes of the principals in one token, at most.
const PRINCIPALS_BYTES_MAX: usize = 2048;

/// Why tokens stay as they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenRefusal {
    /// None has this HMAC.
    NotFound,
    /// Who asks is neither its owner nor a renewer.
    NotOwner,
    /// It has ended.
    Expired,
    /// There are too many, or its principals are too long.
    TooMuch,
}

/// A token that somebody asks for; see [`DelegationToken`].
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "as in the token")]
pub struct NewTokenRequest {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// Not above 0: as long as the settings allow.
    pub lifetime_ms: i64,
}

/// What is to become of a token.
#[derive(Clone, Copy, Debug)]
pub enum TokenChange {
    /// It holds for this period, as far as the settings allow; for as long as they do if it is not above 0.
    Renew(i64),
    /// It ends after this period; at once if that is negative.
    Expire(i64),
}

fn at_most(asked_ms: i64, most_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(most_ms) } else { most_ms }
}

impl NewTokenRequest {
    /// The token. It takes milliseconds.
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

/// The HMAC of a token that holds now: it has not ended, and the brokers' key is the one that it was made with.
#[must_use]
pub fn live_hmac(token: &DelegationToken, settings: &DelegationSettings, now_ms: i64) -> Option<Vec<u8>> {
    let secret = hmac(&settings.secret_key.0, &token.id);
    (now_ms < token.expires_ms && fingerprint(&secret) == token.fingerprint).then_some(secret)
}

/// Adds a token, and forgets those that have ended.
///
/// # Errors
/// [`TokenRefusal::TooMuch`].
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

impl TokenChange {
    /// The record that does this for `principal` to the token with that fingerprint, and the token as it is then.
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
