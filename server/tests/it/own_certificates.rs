//! A broker verifies its own certificates at startup and on renewal.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use auth::authority::Authority;
use auth::own_certificate::CertificateDefect;
use auth::rustls::{ClientConnection, Connection, ServerConnection};
use auth::tls::{Ciphers, ClientAuth, ClientTlsOptions};
use metadata::config::{StoreSource, TlsSettings};
use server::tls::{KeyLoadError, ReloadableTls, TlsPeers, on_change};

use crate::harness::directory;

const EXPIRED: Range<SystemTime> = UNIX_EPOCH..UNIX_EPOCH;

pub(crate) fn valid() -> Range<SystemTime> {
    UNIX_EPOCH..SystemTime::now() + Duration::from_secs(86_400)
}

pub(crate) fn issue(ca: &Authority, validity: &Range<SystemTime>) -> String {
    ca.issue_pem("broker", &["localhost".to_owned()], validity).unwrap()
}

pub(crate) fn write_stores(dir: &tempfile::TempDir, key_store: &str, trusted: &Authority) -> TlsSettings {
    let store = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        StoreSource::File { path: dir.path().join(name).display().to_string(), password: None }
    };
    TlsSettings {
        keys: store("keys.pem", key_store),
        key_password: None,
        trusted: Some(store("trust.pem", &trusted.certificate_pem(&valid()).unwrap())),
        client_auth: ClientAuth::Required,
        ciphers: Ciphers::default(),
        revoked: None,
    }
}

fn handshake(
    broker: &ReloadableTls,
    broker_ca: &Authority,
    client_ca: &Authority,
) -> Result<(), auth::rustls::Error> {
    let client = ClientTlsOptions {
        identity: auth::keys::identities(issue(client_ca, &valid()).as_bytes(), None, None).unwrap().pop(),
        trusted: auth::keys::certificates(broker_ca.certificate_pem(&valid()).unwrap().as_bytes(), None)
            .unwrap(),
        checks_names: true,
        ciphers: Ciphers::default(),
    };
    let mut from =
        Connection::from(ClientConnection::new(client.build().unwrap(), "localhost".try_into().unwrap())?);
    let mut to = Connection::from(ServerConnection::new(broker.current())?);
    while from.wants_write() {
        let mut bytes = std::collections::VecDeque::new();
        from.write_tls(&mut bytes).unwrap();
        while !bytes.is_empty() {
            to.read_tls(&mut bytes).unwrap();
            to.process_new_packets()?;
        }
        std::mem::swap(&mut from, &mut to);
    }
    assert!(!from.is_handshaking() && !to.is_handshaking());
    Ok(())
}

#[test]
fn an_interbroker_certificate_that_peers_would_reject_fails_startup() {
    let (dir, [ca, other]) = (directory(), ["ca", "other"].map(|name| Authority::new(name).unwrap()));
    for (key_store, expected) in [
        (issue(&ca, &EXPIRED), "expired"),
        (issue(&other, &valid()), "not issued by a CA in the trust store"),
        (ca.issue_pem("client only", &[], &valid()).unwrap(), "extendedKeyUsage"),
    ] {
        let settings = write_stores(&dir, &key_store, &ca);
        let error = ReloadableTls::load(&settings, TlsPeers::Brokers).map(drop).unwrap_err().to_string();
        assert!(error.contains("keys.pem") && error.contains(expected), "{error}");
        ReloadableTls::load(&settings, TlsPeers::Clients).expect("a client listener only warns");
    }
}

#[test]
fn a_bad_renewed_certificate_is_not_used_but_the_trust_store_is_still_updated() {
    let (dir, [ca, next]) = (directory(), ["ca", "next"].map(|name| Authority::new(name).unwrap()));
    for peers in [TlsPeers::Clients, TlsPeers::Brokers] {
        let broker = ReloadableTls::load(&write_stores(&dir, &issue(&ca, &valid()), &ca), peers).unwrap();
        write_stores(&dir, &issue(&next, &EXPIRED), &next);
        assert!(broker.renew().is_err());
        handshake(&broker, &ca, &next).unwrap();
        assert!(handshake(&broker, &ca, &ca).is_err());
        write_stores(&dir, &issue(&next, &valid()), &next);
        broker.renew().unwrap();
        handshake(&broker, &next, &next).unwrap();
    }
}

#[test]
fn a_certificate_that_is_not_yet_valid_is_loaded_once_it_becomes_valid() {
    let (dir, attempts) = (directory(), Arc::new(AtomicUsize::new(0)));
    let (path, counter) = (dir.path().join("keys.pem"), attempts.clone());
    let mut poll =
        on_change(vec![path.display().to_string()], move || match counter.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => Err(KeyLoadError::Certificate(String::new(), CertificateDefect::NotValidYet)),
            _ => Ok(()),
        });
    std::fs::write(path, "renewed").unwrap();
    (0..5).for_each(|_| poll());
    assert_eq!(attempts.load(Ordering::Relaxed), 3);
}
