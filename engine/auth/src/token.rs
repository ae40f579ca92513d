//! Validates signed tokens (JWT, RFC 7519) against an issuer's public keys (JWKS, RFC 7517).
//!
//! Each key accepts only the algorithms of its key type. A forged token therefore cannot select the `none` algorithm,
//! or make the verifier use a public key as an HMAC secret.
//!
//! `jsonwebtoken` verifies the signatures. Its `decode` function is not used, because it rejects ES512, which Kafka
//! accepts, and checks `exp` and `nbf` against the system clock instead of the engine's.

use std::collections::BTreeSet;

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

/// The maximum token size, in bytes.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// The reason that a token was rejected. The messages never quote the token.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum TokenError {
    #[error("the token is not a well-formed signed JWT")]
    Malformed,
    #[error("no key in the JWKS matches the token's key ID and algorithm")]
    UnknownKey,
    #[error("the token's signature is invalid")]
    Signature,
    #[error("the token has no claim {0:?}")]
    NoClaim(String),
    #[error("the token's claim {0:?} is not a number of seconds")]
    NotNumeric(&'static str),
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    NotYet,
    #[error("the token's issuer does not match sasl.oauthbearer.expected.issuer")]
    Issuer,
    #[error("the token's audience does not match sasl.oauthbearer.expected.audience")]
    Audience,
}

/// Identifies a public key by its contents, because its key ID is optional and may be reused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyFingerprint(pub [u8; 32]);

/// The public keys of the token issuer.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug)]
struct Key {
    fingerprint: KeyFingerprint,
    id: Option<String>,
    algorithm: Option<String>,
    material: Material,
}

#[derive(Clone, Debug)]
enum Material {
    /// A key and the algorithms that it may be used with.
    Standard(DecodingKey, &'static [Algorithm]),
    /// A P-521 public key as an uncompressed curve point. It verifies ES512 signatures, which `jsonwebtoken` does not
    /// implement.
    P521(Vec<u8>),
}

impl KeySet {
    /// Parses a JWKS document, skipping keys of unsupported types.
    ///
    /// # Errors
    /// If the document is malformed. A document without usable keys is valid, because the issuer may have withdrawn
    /// them all.
    pub fn parse(text: &str) -> Result<KeySet, String> {
        let document: Value =
            serde_json::from_str(text).map_err(|error| format!("the JWKS is not valid JSON: {error}"))?;
        let keys = document.get("keys").and_then(Value::as_array).ok_or("the JWKS has no \"keys\" array")?;
        Ok(KeySet(keys.iter().filter_map(key).collect()))
    }

    /// Whether the set has no usable key, and so rejects every token.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set has this key.
    #[must_use]
    pub fn contains(&self, fingerprint: KeyFingerprint) -> bool {
        self.0.iter().any(|key| key.fingerprint == fingerprint)
    }

    /// Returns the key that made the signature.
    fn verify(&self, header: &Value, signed: &[u8], signature: &str) -> Result<KeyFingerprint, TokenError> {
        let algorithm = header.get("alg").and_then(Value::as_str).ok_or(TokenError::Malformed)?;
        // `crit` lists extensions that the verifier must understand (RFC 7515, 4.1.11), and none are supported.
        if header.get("crit").is_some() {
            return Err(TokenError::Malformed);
        }
        let id = header.get("kid").and_then(Value::as_str);
        let fits = |key: &&Key| {
            (id.is_none() || key.id.is_none() || key.id.as_deref() == id)
                && key.algorithm.as_deref().is_none_or(|of| of == algorithm)
        };
        let mut error = TokenError::UnknownKey;
        for key in self.0.iter().filter(fits) {
            match key.material.verify(algorithm, signed, signature) {
                Some(true) => return Ok(key.fingerprint),
                Some(false) => error = TokenError::Signature,
                None => {}
            }
        }
        Err(error)
    }
}

fn key(value: &Value) -> Option<Key> {
    let text = |name: &str| value.get(name).and_then(Value::as_str);
    let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok();
    if text("use").is_some_and(|of| of != "sig") {
        return None;
    }
    let point = || Some([&[4][..], &bytes("x")?, &bytes("y")?].concat());
    let material = match (text("kty")?, text("crv")) {
        ("RSA", _) => {
            // Issuers written in Java include a leading sign byte in the modulus.
            let modulus: Vec<u8> = bytes("n")?.into_iter().skip_while(|&byte| byte == 0).collect();
            let key = DecodingKey::from_rsa_raw_components(&modulus, &bytes("e")?);
            Material::Standard(key, AlgorithmFamily::Rsa.algorithms())
        }
        ("EC", Some("P-256")) => Material::Standard(DecodingKey::from_ec_der(&point()?), &[Algorithm::ES256]),
        ("EC", Some("P-384")) => Material::Standard(DecodingKey::from_ec_der(&point()?), &[Algorithm::ES384]),
        ("EC", Some("P-521")) => Material::P521(point()?),
        ("OKP", Some("Ed25519")) => {
            Material::Standard(DecodingKey::from_ed_der(&bytes("x")?), &[Algorithm::EdDSA])
        }
        _ => return None,
    };

    let public_key = ["n", "e", "x", "y"].map(|name| bytes(name).unwrap_or_default()).concat();
    let fingerprint = KeyFingerprint(crate::delegation::fingerprint(&public_key));
    Some(Key {
        fingerprint,
        id: text("kid").map(str::to_owned),
        algorithm: text("alg").map(str::to_owned),
        material,
    })
}

impl Material {
    /// Whether the base64url `signature` is valid, or `None` if this key cannot be used with `algorithm`.
    fn verify(&self, algorithm: &str, signed: &[u8], signature: &str) -> Option<bool> {
        match self {
            Material::Standard(key, allowed) => {
                let algorithm =
                    algorithm.parse::<Algorithm>().ok().filter(|parsed| allowed.contains(parsed))?;
                Some(jsonwebtoken::crypto::verify(signature, signed, key, algorithm).unwrap_or(false))
            }
            Material::P521(point) => (algorithm == "ES512").then(|| {
                let key = UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point);
                URL_SAFE_NO_PAD.decode(signature).is_ok_and(|bytes| key.verify(signed, &bytes).is_ok())
            }),
        }
    }
}

/// The requirements on a token's claims.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rules {
    /// The required issuer. `None` accepts any token that is signed with a known key.
    pub issuer: Option<String>,
    /// The accepted audiences. A token must name at least one of them. If the list is empty, the audience is not
    /// checked.
    pub audiences: Vec<String>,
    /// The tolerated clock skew, in seconds.
    pub skew_seconds: i64,
    /// The claim that contains the user name.
    pub subject_claim: String,
}

/// The claims of a verified token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claims {
    /// The user name.
    pub subject: String,
    /// The expiry time, in Unix milliseconds.
    pub expires_ms: i64,
    /// The key that signed the token.
    pub signed_by: KeyFingerprint,
}

/// Verifies a token at the time `now_ms`, in Unix milliseconds.
///
/// # Errors
/// See [`TokenError`].
pub fn verify(token: &str, keys: &KeySet, rules: &Rules, now_ms: i64) -> Result<Claims, TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::Malformed);
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
    let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed);
    let json =
        |part: &str| serde_json::from_slice::<Value>(&decoded(part)?).map_err(|_| TokenError::Malformed);
    // Invalid base64 makes the token malformed, whether or not its key is known.
    decoded(signature)?;
    let signed_by = keys.verify(&json(header)?, signed.as_bytes(), signature)?;
    let claims = json(claims)?;
    let missing = |name: &str| TokenError::NoClaim(name.to_owned());
    let seconds = |name: &'static str| match claims.get(name) {
        // Some issuers write null for a claim that is not set.
        None | Some(Value::Null) => Ok(None),
        Some(value) => value.as_f64().map(|seconds| Some(seconds as i64)).ok_or(TokenError::NotNumeric(name)),
    };
    let now = now_ms.div_euclid(1000);
    let expires = seconds("exp")?.ok_or_else(|| missing("exp"))?;
    seconds("iat")?.ok_or_else(|| missing("iat"))?;
    if expires.saturating_add(rules.skew_seconds) <= now {
        return Err(TokenError::Expired);
    }
    if seconds("nbf")?.is_some_and(|from| from.saturating_sub(rules.skew_seconds) > now) {
        return Err(TokenError::NotYet);
    }
    if rules.issuer.as_deref().is_some_and(|issuer| claims.get("iss").and_then(Value::as_str) != Some(issuer))
    {
        return Err(TokenError::Issuer);
    }
    let audiences: BTreeSet<&str> = match claims.get("aud") {
        Some(Value::String(one)) => BTreeSet::from([one.as_str()]),
        Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
        _ => BTreeSet::new(),
    };
    if !rules.audiences.is_empty() && rules.audiences.iter().all(|one| !audiences.contains(one.as_str())) {
        return Err(TokenError::Audience);
    }
    let subject = claims.get(&rules.subject_claim).and_then(Value::as_str).map(str::trim).unwrap_or_default();
    if subject.is_empty() {
        return Err(missing(&rules.subject_claim));
    }
    Ok(Claims { subject: subject.to_owned(), expires_ms: expires.saturating_mul(1000), signed_by })
}

/// Extracts the token and the optional authorization ID from a client's first OAUTHBEARER message (RFC 7628).
///
/// # Errors
/// If the message is malformed.
pub fn of_message(message: &[u8]) -> Result<(&str, Option<&str>), TokenError> {
    let message = std::str::from_utf8(message).map_err(|_| TokenError::Malformed)?;
    let (header, rest) = message.split_once('\u{1}').ok_or(TokenError::Malformed)?;
    let acts_as = match header.strip_prefix("n,").and_then(|header| header.strip_suffix(',')) {
        Some("") => None,
        Some(name) => Some(name.strip_prefix("a=").ok_or(TokenError::Malformed)?),
        None => return Err(TokenError::Malformed),
    };
    let bearer = |part: &'static str| {
        move |pair: &str| pair.len() > part.len() && pair[..part.len()].eq_ignore_ascii_case(part)
    };
    let pair = rest
        .split('\u{1}')
        .filter_map(|pair| pair.strip_prefix("auth="))
        .find(|pair| pair.is_char_boundary("Bearer ".len()) && bearer("Bearer ")(pair));
    let token = pair.ok_or(TokenError::Malformed)?["Bearer ".len()..].trim();
    Ok((token, acts_as))
}
