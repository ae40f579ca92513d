//! Signed tokens (JWT, RFC 7519), and the keys that sign them (RFC 7517).
//!
//! A key says which signatures it makes. So nobody can have a public key taken for a shared secret, or leave the
//! signature out.

use std::collections::BTreeSet;

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// The longest token that is looked at, in bytes.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// Why a token is refused. It never quotes the token.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum TokenError {
    #[error("it is no signed token")]
    Malformed,
    #[error("no known key signed it")]
    UnknownKey,
    #[error("its signature does not fit")]
    Signature,
    #[error("it has no claim {0:?}")]
    NoClaim(String),
    #[error("it is over")]
    Expired,
    #[error("its time has not come")]
    NotYet,
    #[error("somebody else issued it")]
    Issuer,
    #[error("it is for somebody else")]
    Audience,
}

/// The public keys of whoever issues tokens.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    material: Material,
}

#[derive(Clone, Debug)]
enum Material {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Reads a JWKS document. Keys of kinds that are not known here are passed over.
    ///
    /// # Errors
    /// The document is malformed. One without usable keys is valid: the issuer may have withdrawn them all.
    pub fn parse(text: &str) -> Result<KeySet, String> {
        let document: Value =
            serde_json::from_str(text).map_err(|error| format!("it is no JSON: {error}"))?;
        let keys = document.get("keys").and_then(Value::as_array).ok_or("it has no list \"keys\"")?;
        Ok(KeySet(keys.iter().filter_map(key).collect()))
    }

    /// Whether the set has no usable key, and so rejects every token.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn verify(&self, header: &Value, signed: &[u8], signature: &[u8]) -> Result<(), TokenError> {
        let algorithm = header.get("alg").and_then(Value::as_str).ok_or(TokenError::Malformed)?;
        // It names extensions that must be understood (RFC 7515, 4.1.11), and none is.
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
                Some(true) => return Ok(()),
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
        // Issuers in Java write the modulus with the byte of its sign.
        ("RSA", _) => Material::Rsa {
            n: bytes("n")?.into_iter().skip_while(|&byte| byte == 0).collect(),
            e: bytes("e")?,
        },
        ("EC", Some("P-256")) => Material::P256(point()?),
        ("EC", Some("P-384")) => Material::P384(point()?),
        ("EC", Some("P-521")) => Material::P521(point()?),
        ("OKP", Some("Ed25519")) => Material::Ed25519(bytes("x")?),
        _ => return None,
    };
    Some(Key { id: text("kid").map(str::to_owned), algorithm: text("alg").map(str::to_owned), material })
}

impl Material {
    /// Whether it made the signature; `None` where it does not make such ones.
    fn verify(&self, algorithm: &str, signed: &[u8], made: &[u8]) -> Option<bool> {
        let unparsed = |of: &'static dyn signature::VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(of, key).verify(signed, made).is_ok()
        };
        match (self, algorithm) {
            (Material::Rsa { n, e }, _) => {
                let of = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return None,
                };
                Some(RsaPublicKeyComponents { n, e }.verify(of, signed, made).is_ok())
            }
            (Material::P256(key), "ES256") => Some(unparsed(&signature::ECDSA_P256_SHA256_FIXED, key)),
            (Material::P384(key), "ES384") => Some(unparsed(&signature::ECDSA_P384_SHA384_FIXED, key)),
            (Material::P521(key), "ES512") => Some(unparsed(&signature::ECDSA_P521_SHA512_FIXED, key)),
            (Material::Ed25519(key), "EdDSA") => Some(unparsed(&signature::ED25519, key)),
            _ => None,
        }
    }
}

/// What a token must say.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rules {
    /// Who issues tokens; `None` is anybody with a known key.
    pub issuer: Option<String>,
    /// For whom it may be: for one of these. If empty, the audience is not checked.
    pub audiences: Vec<String>,
    /// How much clocks may differ, in seconds.
    pub skew_seconds: i64,
    /// The claim that names the user.
    pub subject_claim: String,
}

/// Whom a token speaks of, and for how long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claims {
    /// Who.
    pub subject: String,
    /// Its end, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// Checks a token at `now_ms`, in milliseconds since 1970.
///
/// # Errors
/// Why it is refused.
pub fn verify(token: &str, keys: &KeySet, rules: &Rules, now_ms: i64) -> Result<Claims, TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::Malformed);
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
    let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed);
    let json =
        |part: &str| serde_json::from_slice::<Value>(&decoded(part)?).map_err(|_| TokenError::Malformed);
    keys.verify(&json(header)?, signed.as_bytes(), &decoded(signature)?)?;
    let claims = json(claims)?;
    let missing = |name: &str| TokenError::NoClaim(name.to_owned());
    let seconds = |name: &str| claims.get(name).and_then(Value::as_f64).map(|seconds| seconds as i64);
    let now = now_ms.div_euclid(1000);
    let expires = seconds("exp").ok_or_else(|| missing("exp"))?;
    seconds("iat").ok_or_else(|| missing("iat"))?;
    if expires.saturating_add(rules.skew_seconds) <= now {
        return Err(TokenError::Expired);
    }
    if seconds("nbf").is_some_and(|from| from.saturating_sub(rules.skew_seconds) > now) {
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
    Ok(Claims { subject: subject.to_owned(), expires_ms: expires.saturating_mul(1000) })
}

/// The token in the first message of a client (RFC 7628), and who it wants to act as.
///
/// # Errors
/// It is no such message.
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
