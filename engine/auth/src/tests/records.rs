//! Tests Ringlog's record layer against rustls, as server and client and with every cipher suite, and against records
//! that rustls would never send.

use std::io::{Read, Write};

use proptest::collection::vec;
use proptest::prelude::*;
use rustls::{AlertDescription, ClientConnection, Connection, Error, ServerConnection};

use super::certificates::World;
use super::mutated_input::{CASES, edits, spoil};
use crate::handshake::Handshake;
use crate::records::{DecryptProgress, Records};
use crate::tls::{Ciphers, ClientTlsOptions, ServerTlsOptions};

const SUITES: [(&str, &str); 6] = [
    ("TLSv1.3", "TLS_AES_128_GCM_SHA256"),
    ("TLSv1.3", "TLS_AES_256_GCM_SHA384"),
    ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256"),
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
];

/// Creates three TLS endpoints for one cipher suite: the Ringlog endpoint under test, a Ringlog peer and a rustls
/// peer. If `ours_serves` is set, the endpoint under test is the server.
fn ends(suite: usize, ours_serves: bool) -> (Handshake, Handshake, Connection) {
    let (world, (version, suite)) = (World::new(), SUITES[suite]);
    let ciphers = Ciphers { versions: vec![version.to_owned()], suites: vec![suite.to_owned()] };
    let server =
        ServerTlsOptions { identities: vec![world.signs("broker", |_| {})], ..ServerTlsOptions::default() };
    let (server, client) =
        (server.build().unwrap(), ClientTlsOptions { ciphers, ..world.client(None) }.build().unwrap());
    let name = || "broker".try_into().unwrap();
    let (serves, calls) =
        (Handshake::server(server.clone()).unwrap(), Handshake::client(client.clone(), name()).unwrap());
    match ours_serves {
        true => (serves, calls, ClientConnection::new(client, name()).unwrap().into()),
        false => (calls, serves, ServerConnection::new(server).unwrap().into()),
    }
}

/// A connection between Ringlog's record layer and rustls.
struct Pair {
    ours: Records,
    theirs: Connection,
    /// The bytes in flight from rustls to Ringlog.
    wire: Vec<u8>,
}

fn said(theirs: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while theirs.wants_write() {
        theirs.write_tls(&mut bytes).unwrap();
    }
    bytes
}

/// Feeds `bytes` to rustls and returns the decrypted plaintext.
fn hear(theirs: &mut Connection, mut bytes: &[u8]) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    while !bytes.is_empty() {
        theirs.read_tls(&mut bytes).unwrap();
        let at = plain.len();
        plain.resize(at + theirs.process_new_packets()?.plaintext_bytes_to_read(), 0);
        theirs.reader().read_exact(&mut plain[at..]).unwrap();
    }
    Ok(plain)
}

/// Decrypts `wire`, which arrives `step` bytes at a time, into a buffer of `room` bytes. Returns the plaintext and
/// the error, if any.
fn open_all(ours: &mut Records, wire: &[u8], step: usize, room: usize) -> (Vec<u8>, Option<Error>) {
    let (mut plain, mut raw, mut into) = (Vec::new(), Vec::new(), vec![0; room]);
    for more in wire.chunks(step) {
        raw.extend_from_slice(more);
        loop {
            match ours.open(&mut raw, &mut into) {
                Ok(DecryptProgress { used: 0, given: 0 }) => break,
                Ok(DecryptProgress { used, given }) => {
                    raw.drain(..used);
                    plain.extend_from_slice(&into[..given]);
                }
                Err(error) => return (plain, Some(error)),
            }
        }
    }
    (plain, None)
}

impl Pair {
    /// Completes a handshake between Ringlog and rustls. rustls sends the `early` application data as soon as it can,
    /// and Ringlog receives `step` bytes at a time.
    fn meet(suite: usize, ours_serves: bool, early: &[u8], step: usize) -> Pair {
        let (mut ours, _, mut theirs) = ends(suite, ours_serves);
        theirs.set_buffer_limit(None);
        theirs.writer().write_all(early).unwrap();
        let mut wire = Vec::new();
        loop {
            let mut out = Vec::new();
            let has_agreed = ours.advance(&mut out).unwrap();
            hear(&mut theirs, &out).unwrap();
            wire.extend(said(&mut theirs));
            if has_agreed {
                let agreed = ours.finish().unwrap();
                assert_eq!(agreed.chain.is_empty(), ours_serves);
                return Pair { ours: agreed.records, theirs, wire: [agreed.rest, wire].concat() };
            }
            assert!(!wire.is_empty(), "both wait");
            ours.hear(wire.drain(..step.min(wire.len())).as_slice());
        }
    }

    fn send(&mut self, parts: &[&[u8]], at_once: usize) -> Result<Vec<u8>, Error> {
        let (mut parts, mut out) = (parts.to_vec(), Vec::new());
        while parts.iter().any(|part| !part.is_empty()) {
            let most = out.len() + at_once;
            let mut taken = self.ours.seal(&parts, &mut out, most)?;
            for part in &mut parts {
                let gone = taken.min(part.len());
                (*part, taken) = (&part[gone..], taken - gone);
            }
        }
        hear(&mut self.theirs, &out)
    }

    fn receive(&mut self, plain: &[u8], step: usize, room: usize) -> (Vec<u8>, Option<Error>) {
        self.theirs.writer().write_all(plain).unwrap();
        let wire = [std::mem::take(&mut self.wire), said(&mut self.theirs)].concat();
        open_all(&mut self.ours, &wire, step, room)
    }
}

/// Connects Ringlog's implementation to itself, and returns the server's and the client's record layer.
fn both_ours(suite: usize) -> (Records, Records) {
    let (mut server, mut client, _) = ends(suite, true);
    for _ in 0..3 {
        let (mut there, mut back) = (Vec::new(), Vec::new());
        client.advance(&mut there).unwrap();
        server.hear(&there);
        server.advance(&mut back).unwrap();
        client.hear(&back);
    }
    let (server, mut client) = (server.finish().unwrap(), client.finish().unwrap());
    assert_eq!(open_all(&mut client.records, &client.rest, 99, 99), (Vec::new(), None), "tickets");
    (server.records, client.records)
}

fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|at| (at % 251) as u8).collect()
}

/// Generates sizes near the record layer's thresholds.
fn size() -> impl Strategy<Value = usize> {
    prop_oneof![1..40usize, 1020..1030usize, 16380..16390usize, 1..50_000usize]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(CASES))]

    #[test]
    fn records_interoperate_with_rustls_under_any_fragmentation(
        (suite, ours_serves, renews) in (0..SUITES.len(), any::<bool>(), any::<bool>()),
        sizes in vec(prop_oneof![Just(0), size()], 1..24),
        (early, at_once, step, room) in (size(), size(), size(), size()),
    ) {
        let mut pair = Pair::meet(suite, ours_serves, &bytes(early), step);
        prop_assert_eq!(pair.receive(&[], step, room), (bytes(early), None));
        if renews && SUITES[suite].0 == "TLSv1.3" {
            pair.ours.sent_max = 5;
            pair.theirs.refresh_traffic_keys().unwrap();
        }
        let all = bytes(sizes.iter().sum());
        prop_assert!(pair.receive(&all, step.max(300), room.max(300)) == (all.clone(), None));
        let mut rest = &all[..];
        let parts: Vec<&[u8]> = sizes.iter().map(|size| rest.split_off(..*size).unwrap()).collect();
        prop_assert!(pair.send(&parts, at_once).unwrap() == all);
        pair.theirs.send_close_notify();
        prop_assert_eq!(pair.receive(&[], step, room), (Vec::new(), None));
        prop_assert!(pair.ours.is_over());
    }

    #[test]
    fn no_plaintext_is_returned_from_or_after_a_tampered_record(
        suite in 0..SUITES.len(), edits in edits(), room in 1..300usize,
    ) {
        let (mut server, mut client) = both_ours(suite);
        let (plain, records): (Vec<u8>, Vec<Vec<u8>>) = (bytes(400), bytes(400).chunks(100).map(|part| client.seal_any(23, part)).collect());
        let wire = spoil(&records.concat(), &edits);
        let intact = (0..=4).rfind(|count| wire.starts_with(&records[..*count].concat())).unwrap();
        prop_assert_eq!(open_all(&mut server, &wire, 77, room).0, &plain[..100 * intact]);
    }

    #[test]
    fn only_application_data_records_reach_the_reader(
        suite in 0..SUITES.len(), records in vec((20..25u8, vec(prop::sample::select(&[0u8, 1, 2, 4, 24, 90][..]), 0..7)), 1..6),
    ) {
        let (server, client) = both_ours(suite);
        let (mut from, mut to) = if records.len() % 2 == 0 { (server, client) } else { (client, server) };
        let wire: Vec<u8> = records.iter().flat_map(|(kind, plain)| from.seal_any(*kind, plain)).collect();
        let data: Vec<u8> = records.iter().filter(|(kind, _)| *kind == 23).flat_map(|(_, plain)| plain.clone()).collect();
        prop_assert!(data.starts_with(&open_all(&mut to, &wire, 9, 4).0));
    }

    #[test]
    fn tampered_client_hello_never_completes_a_handshake(suite in 0..SUITES.len(), edits in edits()) {
        let (mut server, _, mut theirs) = ends(suite, true);
        let hello = said(&mut theirs);
        let spoilt = spoil(&hello, &edits);
        // Skip mutations that change only the 5-byte record header. Its version field is not part of the signed
        // transcript, so the handshake could still succeed.
        prop_assume!(!spoilt.get(5..).is_some_and(|behind| behind.starts_with(&hello[5..])));
        server.hear(&spoilt);
        for _ in 0..3 {
            let mut out = Vec::new();
            let Ok(has_agreed) = server.advance(&mut out) else { break };
            prop_assert!(!has_agreed);
            let _ = hear(&mut theirs, &out);
            server.hear(&said(&mut theirs));
        }
    }
}

#[test]
fn tls12_key_stops_sending_at_its_record_limit() {
    let mut pair = Pair::meet(3, true, &[], 999);
    pair.ours.sent_max = 4;
    let sent: Vec<bool> = (0..4).map(|_| pair.send(&[b"record"], 1).is_ok()).collect();
    // The handshake used one record of the key's limit and another is reserved for the closing alert, so only two
    // sends succeed.
    assert_eq!(sent, [true, true, false, false]);
}

#[test]
fn consecutive_empty_records_are_limited() {
    for (count, is_taken) in [(32, true), (33, false)] {
        let (mut server, mut client) = both_ours(0);
        let mut wire: Vec<u8> = (0..count).flat_map(|_| client.seal_any(23, &[])).collect();
        wire.extend(client.seal_any(23, b"at last"));
        let (plain, error) = open_all(&mut server, &wire, 999, 99);
        assert_eq!((plain == b"at last", error.is_none()), (is_taken, is_taken));
    }
}

#[test]
fn corrupt_record_triggers_a_bad_record_mac_alert() {
    let mut pair = Pair::meet(1, true, b"early", 9999);
    *pair.wire.last_mut().unwrap() ^= 1;
    assert_eq!(pair.receive(b"behind", 999, 99), (Vec::new(), Some(Error::DecryptError)));
    let mut out = Vec::new();
    pair.ours.send_closing_alert(&mut out);
    assert_eq!(hear(&mut pair.theirs, &out), Err(Error::AlertReceived(AlertDescription::BadRecordMac)));
    assert!(pair.send(&[b"more"], 1).is_err());

    let (mut server, ..) = ends(0, true);
    server.hear(b"GET / HTTP/1.1");
    out.clear();
    server.advance(&mut out).expect_err("it is no TLS, and nobody waits for more of it");
    assert_eq!(out.first(), Some(&21), "an alert");
}

#[test]
fn client_hello_rejected_without_an_alert_does_not_panic() {
    let hello = said(&mut ends(0, true).2);
    let (world, mut without_alert) = (World::new(), 0);
    let config =
        ServerTlsOptions { identities: vec![world.signs("broker", |_| {})], ..ServerTlsOptions::default() }
            .build()
            .unwrap();
    for (at, byte) in (0..hello.len().min(200)).flat_map(|at| [(at, 0), (at, 1), (at, 0xff)]) {
        let (mut server, mut spoilt, mut out) =
            (Handshake::server(config.clone()).unwrap(), hello.clone(), Vec::new());
        spoilt[at] = byte;
        server.hear(&spoilt);
        without_alert += usize::from(server.advance(&mut out).is_err() && out.is_empty());
    }
    assert!(without_alert > 0, "rustls has an alert for each of these");
}

#[test]
fn client_hello_fragmented_into_tiny_records_is_accepted() {
    let (mut server, _, mut theirs) = ends(0, true);
    let mut out = Vec::new();
    for part in said(&mut theirs)[5..].chunks(3) {
        server.hear(&[&[22, 3, 1, 0, part.len() as u8], part].concat());
        assert_eq!(server.advance(&mut out), Ok(false));
    }
    hear(&mut theirs, &out).unwrap();
    server.hear(&said(&mut theirs));
    assert_eq!(server.advance(&mut out), Ok(true));
}
