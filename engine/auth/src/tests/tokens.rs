//! Tests for valid and forged OAuth tokens.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    self, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::token::{Claims, KeySet, Rules, TokenError, of_message, verify};

pub(super) struct Issuer {
    key: EcdsaKeyPair,
    /// The issuer's public keys as a JWKS document.
    pub(super) keys: String,
    pub(super) set: KeySet,
}

pub(super) const NOW_MS: i64 = 1_800_000_000_000;

impl Issuer {
    pub(super) fn new() -> Issuer {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8.as_ref()).unwrap();
        let point = key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|part| URL_SAFE_NO_PAD.encode(part));
        let set = format!(
            r#"{{"keys":[{{"kty":"oct","k":"AAAA"}},{{"kty":"EC","crv":"P-256","kid":"one","use":"sig","x":"{x}","y":"{y}"}}]}}"#
        );
        Issuer { key, set: KeySet::parse(&set).unwrap(), keys: set }
    }

    pub(super) fn issue(&self, header: &str, claims: &str) -> String {
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

#[test]
fn token_is_accepted_only_if_its_signature_and_claims_are_valid() {
    let issuer = Issuer::new();
    let rules = Rules {
        issuer: Some("https://issuer".to_owned()),
        audiences: vec!["ringlog".to_owned()],
        skew_seconds: 30,
        subject_claim: "sub".to_owned(),
    };
    let header = r#"{"alg":"ES256","kid":"one"}"#;
    let claims = r#"{"sub":"alice","iss":"https://issuer","aud":["x","ringlog"],"iat":1,"exp":1800000060}"#;
    let judge =
        |header: &str, claims: &str| verify(&issuer.issue(header, claims), &issuer.set, &rules, NOW_MS);
    let Claims { subject, expires_ms, signed_by } = judge(header, claims).unwrap();
    assert_eq!((subject.as_str(), expires_ms), ("alice", 1_800_000_060_000));
    assert!(issuer.set.contains(signed_by));
    for (from, to, error) in [
        ("1800000060", "1799999970", TokenError::Expired),
        ("\"iat\":1", "\"iat\":1,\"nbf\":1800000031", TokenError::NotYet),
        ("\"iat\":1", "\"iat\":1,\"nbf\":\"1900000000\"", TokenError::NotNumeric("nbf")),
        ("\"iat\":1", "\"iat\":true", TokenError::NotNumeric("iat")),
        ("1800000060", "[1800000060]", TokenError::NotNumeric("exp")),
        ("https://issuer", "https://another", TokenError::Issuer),
        ("ringlog", "elsewhere", TokenError::Audience),
        ("alice", " ", TokenError::NoClaim("sub".to_owned())),
        ("\"exp\"", "\"xp\"", TokenError::NoClaim("exp".to_owned())),
    ] {
        assert_eq!(judge(header, &claims.replace(from, to)), Err(error));
    }
    assert_eq!(judge(r#"{"alg":"ES256","kid":"two"}"#, claims), Err(TokenError::UnknownKey));
    for forged in [r#"{"alg":"none"}"#, r#"{"alg":"HS256"}"#, r#"{"alg":"RS256","kid":"one"}"#] {
        assert_eq!(judge(forged, claims), Err(TokenError::UnknownKey), "{forged}");
    }
    assert_eq!(judge("{}", claims), Err(TokenError::Malformed));
    let other = Issuer::new().issue(header, claims);
    assert_eq!(verify(&other, &issuer.set, &rules, NOW_MS), Err(TokenError::Signature));
    for wrong in ["", ".", "..", "a.b.c", &other[..other.len() / 2]] {
        assert_eq!(verify(wrong, &issuer.set, &rules, NOW_MS), Err(TokenError::Malformed), "{wrong}");
    }
}

#[test]
fn token_is_extracted_from_the_oauthbearer_message() {
    assert_eq!(of_message(b"n,,\x01auth=Bearer a.b.c\x01\x01"), Ok(("a.b.c", None)));
    assert_eq!(of_message(b"n,a=bob,\x01x=y\x01auth=bearer a.b.c\x01\x01"), Ok(("a.b.c", Some("bob"))));
    for wrong in [
        "",
        "n,,",
        "n,,\x01\x01",
        "n,,\x01auth=Basic a\x01\x01",
        "y,\x01auth=Bearer a\x01\x01",
        "n,,\x01auth=Bëarer a",
    ] {
        assert_eq!(of_message(wrong.as_bytes()), Err(TokenError::Malformed), "{wrong}");
    }
}

fn verify_signature(issuer: &Issuer, algorithm: &str, keys: &str) -> Result<(), TokenError> {
    let rules =
        Rules { issuer: None, audiences: Vec::new(), skew_seconds: 0, subject_claim: "sub".to_owned() };
    let token = issuer
        .issue(&format!(r#"{{"alg":"{algorithm}"}}"#), r#"{"sub":"a","aud":"any","iat":1,"exp":1800000060}"#);
    verify(&token, &KeySet::parse(keys).unwrap(), &rules, NOW_MS).map(drop)
}

#[test]
fn a_key_set_without_usable_keys_is_valid_and_rejects_every_token() {
    for keys in [r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#] {
        assert_eq!(verify_signature(&Issuer::new(), "ES256", keys), Err(TokenError::UnknownKey));
    }
    assert!(KeySet::parse(r#"{"error":"unavailable"}"#).is_err());
}

#[test]
fn es512_tokens_are_verified() {
    let [issuer, other] = [(); 2].map(|()| Issuer {
        key: EcdsaKeyPair::generate(&aws_lc_rs::signature::ECDSA_P521_SHA512_FIXED_SIGNING).unwrap(),
        ..Issuer::new()
    });
    let [x, y] = [1..67, 67..133].map(|part| URL_SAFE_NO_PAD.encode(&issuer.key.public_key().as_ref()[part]));
    let keys = format!(r#"{{"keys":[{{"kty":"EC","crv":"P-521","x":"{x}","y":"{y}"}}]}}"#);
    assert_eq!(verify_signature(&issuer, "ES512", &keys), Ok(()));
    assert_eq!(verify_signature(&other, "ES512", &keys), Err(TokenError::Signature));
}

/// Checks that the key with these JWK fields accepts a signature over the token, and rejects one over other bytes.
#[track_caller]
fn check_algorithm(algorithm: &str, jwk_fields: &str, sign: impl Fn(&[u8]) -> Vec<u8>) {
    let keys = KeySet::parse(&format!(r#"{{"keys":[{{{jwk_fields}}}]}}"#)).unwrap();
    let rules =
        Rules { issuer: None, audiences: Vec::new(), skew_seconds: 0, subject_claim: "sub".to_owned() };
    let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{algorithm}"}}"#));
    let body = format!("{header}.{}", URL_SAFE_NO_PAD.encode(r#"{"sub":"a","iat":1,"exp":1800000060}"#));
    for (signed, expected) in [(&body, Ok(())), (&header, Err(TokenError::Signature))] {
        let token = format!("{body}.{}", URL_SAFE_NO_PAD.encode(sign(signed.as_bytes())));
        assert_eq!(verify(&token, &keys, &rules, NOW_MS).map(drop), expected, "{algorithm}");
    }
}

#[test]
fn rsa_tokens_are_verified_when_the_modulus_has_a_sign_byte() {
    let key = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let n = URL_SAFE_NO_PAD
        .encode([&[0][..], key.public_key().modulus().big_endian_without_leading_zero()].concat());
    for (algorithm, padding) in [
        ("RS256", &signature::RSA_PKCS1_SHA256),
        ("RS384", &signature::RSA_PKCS1_SHA384),
        ("RS512", &signature::RSA_PKCS1_SHA512),
        ("PS256", &signature::RSA_PSS_SHA256),
        ("PS384", &signature::RSA_PSS_SHA384),
        ("PS512", &signature::RSA_PSS_SHA512),
    ] {
        check_algorithm(algorithm, &format!(r#""kty":"RSA","n":"{n}","e":"AQAB""#), |message| {
            let mut bytes = vec![0; key.public_modulus_len()];
            key.sign(padding, &SystemRandom::new(), message, &mut bytes).unwrap();
            bytes
        });
    }
}

#[test]
fn es384_and_eddsa_tokens_are_verified() {
    let key = EcdsaKeyPair::generate(&signature::ECDSA_P384_SHA384_FIXED_SIGNING).unwrap();
    let [x, y] = [1..49, 49..97].map(|part| URL_SAFE_NO_PAD.encode(&key.public_key().as_ref()[part]));
    check_algorithm("ES384", &format!(r#""kty":"EC","crv":"P-384","x":"{x}","y":"{y}""#), |message| {
        key.sign(&SystemRandom::new(), message).unwrap().as_ref().to_vec()
    });
    let key = Ed25519KeyPair::generate().unwrap();
    let x = URL_SAFE_NO_PAD.encode(key.public_key());
    check_algorithm("EdDSA", &format!(r#""kty":"OKP","crv":"Ed25519","x":"{x}""#), |message| {
        key.sign(message).as_ref().to_vec()
    });
}
