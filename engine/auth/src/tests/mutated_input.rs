//! Feeds slightly mutated valid input to every parser of external data. No parser may panic or accept modified signed
//! data.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use rustls::pki_types::CertificateDer;

use super::certificates::of_version_one;
use super::tokens::{Issuer, NOW_MS};
use crate::jaas::LoginModule;
use crate::keys::{certificates, identities, revocations};
use crate::scram::{Client, ClientFirst, Credential, Exchange, Hash};
use crate::subject::{MappingRules, distinguished_name};
use crate::tls::Ciphers;
use crate::token::{KeySet, Rules, of_message, verify};
use crate::x509_v1::Issuers;

/// The number of cases for property tests that generate keys.
pub(super) const CASES: u32 = 64;

/// A list of mutations. Each inserts, removes or changes a byte at a position, or truncates the input there.
pub(super) type Edits = Vec<(Index, u8, u8)>;

pub(super) fn edits() -> impl Strategy<Value = Edits> {
    let telling = prop::sample::select(&b"\0\x01\x7f\x80\xff\"\\,;=/.{}$"[..]);
    vec((any::<Index>(), 0..8u8, prop_oneof![any::<u8>(), telling]), 1..4)
}

pub(super) fn spoil(sound: &[u8], edits: &Edits) -> Vec<u8> {
    let mut bytes = sound.to_vec();
    for (place, how, byte) in edits {
        let at = place.index(bytes.len() + 1);
        match how {
            0 => bytes.truncate(at),
            1 if at < bytes.len() => drop(bytes.remove(at)),
            3.. if at < bytes.len() => bytes[at] = *byte,
            _ => bytes.insert(at, *byte),
        }
    }
    bytes
}

fn spoil_text(sound: &str, edits: &Edits) -> String {
    String::from_utf8_lossy(&spoil(sound.as_bytes(), edits)).into_owned()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(CASES))]

    #[test]
    fn mutated_key_store_never_yields_a_different_key(which in 0..4usize, edits in edits()) {
        let stores: [(&[u8], &str); 4] = [
            (include_bytes!("stores/broker.jks"), "key-secret"),
            (include_bytes!("stores/broker.p12"), "store-secret"),
            (include_bytes!("stores/encrypted.pem"), "key-secret"),
            (include_bytes!("stores/pkcs12-3des.pem"), "key-secret"),
        ];
        let ((sound, key), store) = (stores[which], Some("store-secret"));
        let spoilt = spoil(sound, &edits);
        let _ = certificates(&spoilt, None);
        // PEM has no checksum, so only JKS and PKCS12 can detect every change.
        if let (Ok(found), 0 | 1) = (identities(&spoilt, store, Some(key)), which) {
            prop_assert_eq!(&found[0].key, &identities(sound, store, Some(key)).unwrap()[0].key);
        }
    }

    #[test]
    fn mutated_oauth_token_is_rejected(edits in edits(), part in 0..4) {
        let (issuer, rules) = (Issuer::new(), Rules { issuer: None, audiences: Vec::new(), skew_seconds: 30, subject_claim: "sub".to_owned() });
        let (header, claims) = (r#"{"alg":"ES256","kid":"one"}"#, r#"{"sub":"alice","iat":1,"nbf":2,"exp":1800000060}"#);
        let sound = issuer.issue(header, claims);
        prop_assert!(verify(&sound, &issuer.set, &rules, NOW_MS).is_ok());
        if part == 0 {
            let spoilt = spoil_text(&sound, &edits);
            prop_assert!(verify(&spoilt, &issuer.set, &rules, NOW_MS).is_err() || spoilt.trim_end_matches('=') == sound);
        } else if part == 1 {
            let stranger = Issuer::new().issue(&spoil_text(header, &edits), claims);
            prop_assert!(verify(&stranger, &issuer.set, &rules, NOW_MS).is_err());
        } else if part == 2 {
            let told = verify(&issuer.issue(header, &spoil_text(claims, &edits)), &issuer.set, &rules, NOW_MS);
            prop_assert!(told.ok().is_none_or(|claims| claims.expires_ms > NOW_MS - 30_000 && !claims.subject.is_empty()));
        } else if let Ok(set) = KeySet::parse(&spoil_text(&Issuer::new().keys, &edits)) {
            prop_assert!(verify(&sound, &set, &rules, NOW_MS).is_err(), "the keys of another");
        }
    }
}

proptest! {
    #[test]
    fn mutated_x509_v1_certificate_is_rejected(name in prop::sample::select(&["rsa", "curve"][..]), edits in edits()) {
        let trusted = certificates(&of_version_one("trusted"), None).unwrap();
        let algorithms = Ciphers::default().provider().unwrap().signature_verification_algorithms;
        let sound = certificates(&of_version_one(name), None).unwrap().remove(0);
        let spoilt = CertificateDer::from(spoil(&sound, &edits));
        let _ = distinguished_name(&spoilt);
        let issuers = Issuers::new(&trusted, &[], algorithms);
        prop_assert!(issuers.check_issuer(&crate::certificate::parse(&sound).unwrap()).is_ok());
        if crate::certificate::parse(&spoilt).is_ok_and(|read| issuers.check_issuer(&read).is_ok()) {
            prop_assert_eq!(spoilt, sound);
        }
    }

    #[test]
    fn unreadable_crl_rejects_the_certificate(edits in edits()) {
        let algorithms = Ciphers::default().provider().unwrap().signature_verification_algorithms;
        let own = crate::certificate::parse(&certificates(&of_version_one("rsa"), None).unwrap()[0]).unwrap();
        let _ = revocations(&spoil(&of_version_one("revoked"), &edits));
        let sound = revocations(&of_version_one("revoked")).unwrap().remove(0);
        let Ok(lists) = revocations(&spoil(&sound, &edits)) else { return Ok(()) };
        let is_let_in = Issuers::new(&[], &lists, algorithms).check_revoked(&own).is_ok();
        let is_read = <x509_cert::crl::CertificateList as x509_cert::der::Decode>::from_der(&lists[0]).is_ok();
        prop_assert!(is_read || !is_let_in);
    }

    #[test]
    fn mutated_scram_message_fails_authentication(which in 0..4, edits in edits()) {
        thread_local! {
            static CREDENTIAL: Credential = Credential::of_password(Hash::Sha256, "secret", b"salt".to_vec(), 4096);
        }
        let is_changed = std::cell::Cell::new(false);
        let way = |nth, sound: Vec<u8>| {
            let spoilt = if nth == which { spoil(&sound, &edits) } else { sound.clone() };
            // Data appended to the server signature after a comma is an extension, which the client ignores.
            let is_extended = nth == 3 && spoilt.starts_with(&[&sound[..], b","].concat());
            is_changed.set(is_changed.get() || spoilt != sound && !is_extended);
            spoilt
        };
        let logs_in = || {
            let (mut client, first) = Client::begin(Hash::Sha256, "al,ice", "secret", false, "nonce".to_owned());
            let first = ClientFirst::parse(&way(0, first)).ok()?;
            let (exchange, challenge) = Exchange::begin(Hash::Sha256, &first, CREDENTIAL.with(Clone::clone), "more");
            let proof = client.next(&way(1, challenge)).ok()??;
            client.next(&way(3, exchange.finish(&way(2, proof)).ok()?)).ok()
        };
        prop_assert_eq!(logs_in().is_some(), !is_changed.get());
    }

    #[test]
    fn a_token_extracted_from_a_mutated_oauthbearer_message_is_part_of_that_message(edits in edits()) {
        let spoilt = spoil(b"n,a=alice,\x01auth=Bearer to.k.en\x01more=1\x01\x01", &edits);
        if let Ok((token, _)) = of_message(&spoilt) {
            prop_assert!(!token.contains('\x01') && String::from_utf8_lossy(&spoilt).contains(token));
        }
    }

    #[test]
    fn jaas_file_entries_round_trip_through_the_setting_format(edits in edits()) {
        let entry = r#"a.PlainLoginModule required /* why */ username="ad\"min" user_bob='x;y' n=1;"#;
        let file = spoil_text(&format!("Other {{ b.Module optional; }};\n// note\nKafkaServer {{ {entry} }};"), &edits);
        let _ = LoginModule::parse(&spoil_text(entry, &edits));
        for module in LoginModule::sections(&file).into_iter().flatten().flat_map(|(_, modules)| modules) {
            prop_assert_eq!(LoginModule::parse(&module.to_setting()), Ok(module));
        }
    }

    #[test]
    fn mapping_rules_ending_in_default_match_every_name(edits in edits(), name in "(CN=|OU=|,|\\$1|é|[a-c]){0,8}") {
        let rules = spoil_text(r"RULE:^CN=(.*?),OU=(a\/b|c).*$/$1@$2/L", &edits);
        if let Ok(rules) = MappingRules::parse(&format!("{rules}, DEFAULT")) {
            prop_assert!(rules.apply(&name).is_some());
        }
    }
}
