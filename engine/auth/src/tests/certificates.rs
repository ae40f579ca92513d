//! Tests for key stores, certificate names and certificate verification in handshakes.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
    KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::pki_types::{PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use crate::keys::{Identity, KeyError, certificates, identities, revocations};
use crate::own_certificate::{CertificateDefect, check_for_brokers};
use crate::subject::{MappingRules, distinguished_name};
use crate::tls::{Ciphers, ClientAuth, ClientTlsOptions, ServerTlsOptions};

const JKS: &[u8] = include_bytes!("stores/broker.jks");
const P12: &[u8] = include_bytes!("stores/broker.p12");
const PEM: &[u8] = include_bytes!("stores/encrypted.pem");
const STORE: Option<&str> = Some("store-secret");
const KEY: Option<&str> = Some("key-secret");

#[test]
fn java_and_openssl_key_stores_open_only_with_the_right_password() {
    for (bytes, store, key) in [(JKS, STORE, KEY), (P12, STORE, None), (PEM, None, KEY)] {
        let found = identities(bytes, store, key).unwrap();
        assert_eq!(found.len(), 1);
        let side = ServerTlsOptions { identities: found, ..ServerTlsOptions::default() };
        side.build().expect("the key fits its certificate");
    }
    assert_eq!(identities(JKS, Some("wrong"), KEY).unwrap_err(), KeyError::PasswordOrDamage);
    assert_eq!(identities(JKS, STORE, Some("wrong")).unwrap_err(), KeyError::PasswordOrDamage);
    assert_eq!(identities(P12, Some("wrong"), None).unwrap_err(), KeyError::PasswordOrDamage);
    assert_eq!(identities(PEM, None, Some("wrong")).unwrap_err(), KeyError::PasswordOrDamage);
    assert_eq!(identities(JKS, None, None).unwrap_err(), KeyError::NoPassword);
    assert_eq!(identities(PEM, None, None).unwrap_err(), KeyError::NoPassword);
    assert_eq!(identities(b"what is this", None, None).unwrap_err(), KeyError::UnknownFormat);
}

#[test]
fn triple_des_pem_keys_load_and_older_ciphers_get_a_helpful_error() {
    let old: [&[u8]; 2] = [include_bytes!("stores/pkcs12-3des.pem"), include_bytes!("stores/pbes2-3des.pem")];
    for bytes in old {
        let side = ServerTlsOptions {
            identities: identities(bytes, None, KEY).unwrap(),
            ..ServerTlsOptions::default()
        };
        side.build().expect("the key fits its certificate");
        assert_eq!(identities(bytes, None, Some("wrong")).unwrap_err(), KeyError::PasswordOrDamage);
    }
    assert_eq!(
        identities(include_bytes!("stores/traditional.pem"), None, KEY).unwrap_err(),
        KeyError::OldCipher
    );
}

#[test]
fn certificates_load_from_all_trust_store_formats() {
    let [jks, p12]: [&[u8]; 2] = [include_bytes!("stores/trust.jks"), include_bytes!("stores/trust.p12")];
    for (bytes, password) in [(jks, STORE), (jks, None), (p12, STORE), (JKS, None), (PEM, None)] {
        assert_eq!(certificates(bytes, password).unwrap().len(), 1);
    }
}

#[test]
fn distinguished_names_match_the_java_format() {
    let cert = &certificates(JKS, None).unwrap()[0];
    assert_eq!(distinguished_name(cert).unwrap(), "CN=broker one,OU=a\\+b,O=Example,C=DE");
}

#[test]
fn principal_mapping_rules_match_kafka() {
    let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=.*$/$1@$2/L, DEFAULT";
    let rules = MappingRules::parse(rules).unwrap();
    assert_eq!(rules.apply("CN=kafka,OU=ServiceUsers,O=Org").unwrap(), "kafka");
    assert_eq!(rules.apply("CN=Alice,OU=Sales,O=Org").unwrap(), "alice@sales");
    assert_eq!(rules.apply("CN=x").unwrap(), "CN=x");
    assert_eq!(MappingRules::parse("RULE:CN=(.*)/$1x/U").unwrap().apply("CN=a").unwrap(), "AX");
    assert_eq!(MappingRules::parse("RULE:CN=a/b/").unwrap().apply("CN=c"), None);
    for wrong in ["CN=(.*)", "RULE:CN=(.*", "RULE:(/a/", "DEFAULT DEFAULT"] {
        assert!(MappingRules::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn mapping_rules_use_javas_regex_syntax() {
    for (pattern, accepted, principal, rejected) in [
        (r"([\w-.]+)", "a-b.c", "a-b.c", "a+b"),
        (r"(\w+)", "a_1", "a_1", "é"),
        (r"(?U)(\w+).?", "éé", "éé", "+"),
        (r"(\p{Alnum}+)", "a1", "a1", "é"),
        (r"([^\P{Lower}\d]+)-\p{L}", "ab-é", "ab", "aB-é"),
        (r"(?!admin)(.*)", "alice", "alice", "admin2"),
        (r"(.*)(?<!-test)", "app", "app", "app-test"),
        (r"(.*)\Q.a\E", "x.a", "x", "x-a"),
        (r"\<(.*)\\Q\/", r"<a\Q/", "a", r"a\Q/"),
    ] {
        let rules = MappingRules::parse(&format!("RULE:^CN={pattern}$/$1/")).unwrap();
        assert_eq!(rules.apply(&format!("CN={accepted}")).as_deref(), Some(principal), "{pattern}");
        assert_eq!(rules.apply(&format!("CN={rejected}")), None, "{pattern}");
    }
    assert_eq!(MappingRules::parse(r"RULE:CN=(.*)/$1\$x/").unwrap().apply("CN=a").unwrap(), "a$x");
}

#[test]
fn a_rule_that_reaches_the_backtracking_limit_rejects_the_client() {
    let rules = MappingRules::parse(r"RULE:CN=(a|aa)*\1(?=b)./$1/,DEFAULT").unwrap();
    assert_eq!(rules.apply("CN=aaa").as_deref(), Some("CN=aaa"));
    assert_eq!(rules.apply(&format!("CN={}", "a".repeat(64))), None);
}

/// A test certificate authority that issues identities.
pub(super) struct World {
    authority: CertifiedIssuer<'static, KeyPair>,
}

fn identity(cert: &rcgen::Certificate, key: &KeyPair) -> Identity {
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    Identity { chain: vec![cert.der().clone()], key }
}

impl World {
    pub(super) fn new() -> World {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        World { authority: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap() }
    }

    pub(super) fn signs(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        identity(&params.signed_by(&key, &self.authority).unwrap(), &key)
    }

    fn trusted(&self) -> Vec<rustls::pki_types::CertificateDer<'static>> {
        vec![self.authority.der().clone()]
    }

    pub(super) fn client(&self, identity: Option<Identity>) -> ClientTlsOptions {
        ClientTlsOptions {
            identity,
            trusted: self.trusted(),
            checks_names: true,
            ciphers: Ciphers::default(),
        }
    }
}

/// Runs a handshake between a server and a client, and returns the server's connection if it succeeds.
fn meet(
    server: &ServerTlsOptions,
    client: &ClientTlsOptions,
    name: &str,
) -> Result<ServerConnection, rustls::Error> {
    handshake(server.build().unwrap(), client.build().unwrap(), name)
}

fn handshake(
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    name: &str,
) -> Result<ServerConnection, rustls::Error> {
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut client = Connection::from(ClientConnection::new(client, name).unwrap());
    let mut server = Connection::from(ServerConnection::new(server).unwrap());
    for _ in 0..10 {
        for turn in 0..2 {
            let (from, to) = if turn == 0 { (&mut client, &mut server) } else { (&mut server, &mut client) };
            let mut bytes = Vec::new();
            while from.wants_write() {
                from.write_tls(&mut bytes).unwrap();
            }
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                to.read_tls(&mut rest).unwrap();
                to.process_new_packets()?;
            }
        }
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    match server {
        Connection::Server(server) => Ok(server),
        Connection::Client(_) => unreachable!("it was made above"),
    }
}

#[test]
fn client_verifies_broker_issuer_hostname_and_validity_period() {
    let (world, other) = (World::new(), World::new());
    let broker =
        |identity: Identity| ServerTlsOptions { identities: vec![identity], ..ServerTlsOptions::default() };
    let good = broker(world.signs("broker", |_| {}));
    let client = world.client(None);
    meet(&good, &client, "broker").unwrap();
    assert!(meet(&good, &client, "elsewhere").is_err(), "another name");
    let careless = ClientTlsOptions { checks_names: false, ..client.clone() };
    meet(&good, &careless, "elsewhere").unwrap();
    assert!(
        meet(&broker(other.signs("broker", |_| {})), &careless, "broker").is_err(),
        "a foreign authority"
    );
    let over = world.signs("broker", |params| {
        (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    });
    assert!(meet(&broker(over), &careless, "broker").is_err(), "it has expired");
}

#[test]
fn server_selects_its_certificate_by_sni() {
    let world = World::new();
    let identities = vec![world.signs("inside", |_| {}), world.signs("outside", |_| {})];
    let server = ServerTlsOptions { identities, ..ServerTlsOptions::default() };
    for name in ["inside", "outside"] {
        meet(&server, &world.client(None), name).unwrap();
    }
}

#[test]
fn self_signed_certificate_is_trusted_only_if_in_the_trust_store() {
    // Like a certificate from `openssl req -x509`, this one has the CA flag set.
    let mut params = CertificateParams::new(vec!["broker".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let own = identity(&params.self_signed(&key).unwrap(), &key);
    let world = World::new();
    let server = ServerTlsOptions {
        identities: vec![own.clone()],
        client_auth: ClientAuth::Required,
        trusted: own.chain.clone(),
        ..ServerTlsOptions::default()
    };
    let knows = ClientTlsOptions { trusted: own.chain.clone(), ..world.client(Some(own)) };
    meet(&server, &knows, "broker").unwrap();
    assert!(meet(&server, &knows, "elsewhere").is_err());
    assert!(meet(&server, &world.client(None), "broker").is_err(), "nobody has heard of it");
}

#[test]
fn client_auth_setting_controls_whether_a_certificate_is_required() {
    let (world, other) = (World::new(), World::new());
    let server = |client_auth| ServerTlsOptions {
        identities: vec![world.signs("broker", |_| {})],
        client_auth,
        trusted: world.trusted(),
        ..ServerTlsOptions::default()
    };
    let alice = world.signs("alice", |_| {});
    let served = meet(&server(ClientAuth::Required), &world.client(Some(alice.clone())), "broker").unwrap();
    let shown = &served.peer_certificates().expect("she showed one")[0];
    assert!(distinguished_name(shown).unwrap().contains("CN=alice"));
    assert!(meet(&server(ClientAuth::Required), &world.client(None), "broker").is_err());
    let served = meet(&server(ClientAuth::Requested), &world.client(None), "broker").unwrap();
    assert!(served.peer_certificates().is_none());
    let foreign = ClientTlsOptions { identity: Some(other.signs("alice", |_| {})), ..world.client(None) };
    assert!(meet(&server(ClientAuth::Required), &foreign, "broker").is_err());

    let revoked = world.signs("mallory", |params| params.serial_number = Some(SerialNumber::from(7)));
    let crl = CertificateRevocationListParams {
        this_update: date_time_ymd(2026, 1, 1),
        next_update: date_time_ymd(2126, 1, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: SerialNumber::from(7),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let crl = crl.signed_by(&world.authority).unwrap().der().clone();
    let strict = ServerTlsOptions { revoked: vec![crl], ..server(ClientAuth::Required) };
    assert!(meet(&strict, &world.client(Some(revoked.clone())), "broker").is_err(), "it was taken back");
    meet(&strict, &world.client(Some(alice)), "broker").unwrap();
    meet(&server(ClientAuth::Required), &world.client(Some(revoked)), "broker").unwrap();
}

/// Reads a PEM fixture of the X.509 v1 tests: a `CN=broker` certificate from `openssl x509 -req`, or the trusted CAs.
pub(super) fn of_version_one(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/src/tests/stores/version-one/{name}.pem", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn x509_v1_certificate_is_accepted_only_if_signed_by_a_trusted_ca() {
    let own = |name| identities(&of_version_one(name), None, None).unwrap().remove(0);
    let trusted = certificates(&of_version_one("trusted"), None).unwrap();
    for version in ["TLSv1.2", "TLSv1.3"] {
        let ciphers = Ciphers { versions: vec![version.to_owned()], suites: Vec::new() };
        let server = |name| ServerTlsOptions {
            identities: vec![own(name)],
            client_auth: ClientAuth::Required,
            trusted: trusted.clone(),
            revoked: Vec::new(),
            ciphers: ciphers.clone(),
        };
        let client = |name| ClientTlsOptions {
            identity: Some(own(name)),
            trusted: trusted.clone(),
            checks_names: true,
            ciphers: ciphers.clone(),
        };
        meet(&server("rsa"), &client("curve"), "broker").unwrap();
        meet(&server("curve"), &client("rsa"), "BROKER").unwrap();
        assert!(meet(&server("rsa"), &client("curve"), "elsewhere").is_err(), "another name");
        // The "forged" certificate names the trusted CA as its issuer, but is signed by another key. The
        // "constrained" certificate violates the name constraints of its CA.
        for wrong in ["expired", "forged", "constrained"] {
            assert!(meet(&server("rsa"), &client(wrong), "broker").is_err(), "a client's: {wrong}");
            assert!(meet(&server(wrong), &client("rsa"), "broker").is_err(), "a broker's: {wrong}");
        }
        let strict =
            ServerTlsOptions { revoked: revocations(&of_version_one("revoked")).unwrap(), ..server("rsa") };
        assert!(meet(&strict, &client("curve"), "broker").is_err(), "it was taken back");
        meet(&strict, &client("rsa"), "broker").unwrap();
    }
}

#[test]
fn x509_v1_certificate_without_its_private_key_is_rejected() {
    let (world, own) = (World::new(), identities(&of_version_one("curve"), None, None).unwrap().remove(0));
    let provider = Ciphers::default().provider().unwrap();
    let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_der();
    let other = provider.key_provider.load_private_key(other.try_into().unwrap()).unwrap();
    let stolen = Arc::new(SingleCertAndKey::from(CertifiedKey::new(own.chain, other)));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let server = ServerTlsOptions {
            identities: vec![world.signs("broker", |_| {})],
            client_auth: ClientAuth::Required,
            trusted: certificates(&of_version_one("trusted"), None).unwrap(),
            revoked: Vec::new(),
            ciphers: Ciphers { versions: vec![version.to_owned()], suites: Vec::new() },
        };
        let mut client = Arc::unwrap_or_clone(world.client(None).build().unwrap());
        client.client_auth_cert_resolver = stolen.clone();
        let refused = handshake(server.build().unwrap(), Arc::new(client), "broker").unwrap_err();
        assert_eq!(refused, rustls::CertificateError::BadSignature.into(), "{version}");
    }
}

#[test]
fn tls_versions_and_cipher_suites_are_selected_by_name() {
    let world = World::new();
    let with = |versions: &[&str], suites: &[&str]| {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Ciphers { versions: owned(versions), suites: owned(suites) }
    };
    let identities = vec![world.signs("broker", |_| {})];
    let server =
        |ciphers| ServerTlsOptions { identities: identities.clone(), ciphers, ..ServerTlsOptions::default() };
    let only = with(&["TLSv1.2"], &["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]);
    let served = meet(&server(only), &world.client(None), "broker").unwrap();
    assert_eq!(served.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_2));
    assert!(server(with(&["TLSv1.1"], &[])).build().is_err());
    let error = server(with(&[], &["NONE"])).build().unwrap_err().to_string();
    assert!(error.contains("TLS_AES_128_GCM_SHA256"), "{error}");
    let _: Arc<ServerConfig> = server(Ciphers::default()).build().unwrap();
}

/// Returns whether the certificate `shown` is accepted as a client certificate, and as a broker certificate. The
/// trust store contains only `trusted`.
fn is_accepted(shown: &Identity, trusted: &Identity) -> [bool; 2] {
    let world = World::new();
    let checking = ServerTlsOptions {
        identities: vec![world.signs("broker", |_| {})],
        client_auth: ClientAuth::Required,
        trusted: trusted.chain.clone(),
        ..ServerTlsOptions::default()
    };
    let showing = ServerTlsOptions { identities: vec![shown.clone()], ..ServerTlsOptions::default() };
    let client =
        ClientTlsOptions { trusted: trusted.chain.clone(), checks_names: false, ..world.client(None) };
    [
        meet(&checking, &world.client(Some(shown.clone())), "broker").is_ok(),
        meet(&showing, &client, "broker").is_ok(),
    ]
}

#[test]
fn a_trusted_certificate_is_a_valid_issuer_only_if_it_is_a_ca() {
    let ca = || IsCa::Ca(BasicConstraints::Unconstrained);
    for (is_ca, key_usages, vouches) in [
        (IsCa::ExplicitNoCa, vec![], false),
        (IsCa::NoCa, vec![], false),
        (ca(), vec![KeyUsagePurpose::DigitalSignature], false),
        (ca(), vec![], true),
    ] {
        let mut params = CertificateParams::new(vec!["alice".to_owned()]).unwrap();
        (params.is_ca, params.key_usages) = (is_ca, key_usages);
        let key = KeyPair::generate().unwrap();
        let alice = identity(&params.self_signed(&key).unwrap(), &key);
        let admin =
            World { authority: CertifiedIssuer::self_signed(params, key).unwrap() }.signs("admin", |_| {});
        assert_eq!(is_accepted(&alice, &alice), [true; 2]);
        assert_eq!(is_accepted(&admin, &alice), [vouches; 2]);
    }
}

#[test]
fn a_trusted_x509_v1_certificate_is_a_valid_issuer_only_if_it_is_a_root() {
    let [root, leaf, forged] = ["root", "signed-by-root", "signed-by-leaf"]
        .map(|name| identities(&of_version_one(name), None, None).unwrap().remove(0));
    assert_eq!(is_accepted(&leaf, &root), [true; 2]);
    assert_eq!(is_accepted(&leaf, &leaf), [true; 2]);
    assert_eq!(is_accepted(&forged, &leaf), [false; 2]);
}

#[test]
fn an_interbroker_certificate_must_allow_client_and_server_authentication() {
    use rcgen::ExtendedKeyUsagePurpose as Usage;
    let world = World::new();
    let side = ServerTlsOptions { trusted: world.trusted(), ..ServerTlsOptions::default() };
    let check = |usages| {
        check_for_brokers(
            &world.signs("broker", |params| params.extended_key_usages = usages),
            &side,
            UnixTime::now(),
        )
    };
    assert_eq!(check(vec![Usage::ServerAuth]), Err(CertificateDefect::Usage));
    assert_eq!(check(vec![Usage::ClientAuth]), Err(CertificateDefect::Usage));
    assert_eq!(check(vec![Usage::ServerAuth, Usage::ClientAuth]), Ok(()));
    assert_eq!(check(Vec::new()), Ok(()));
}

#[test]
fn the_common_name_is_used_as_host_name_only_if_subject_alt_name_has_no_dns_name() {
    let connects = |world: &World, name: &str, alternatives: &[&str], host: &str| {
        let identity = world.signs(name, |params| {
            params.is_ca = IsCa::ExplicitNoCa;
            let names: Vec<_> = alternatives.iter().map(|name| (*name).to_owned()).collect();
            params.subject_alt_names = CertificateParams::new(names).unwrap().subject_alt_names;
        });
        let server = ServerTlsOptions { identities: vec![identity], ..ServerTlsOptions::default() };
        assert!(meet(&server, &World::new().client(None), host).is_err(), "another CA");
        meet(&server, &world.client(None), host).is_ok()
    };
    let world = World::new();
    assert!(connects(&world, "broker", &[], "BROKER"));
    assert!(connects(&world, "broker", &["192.0.2.1"], "broker"));
    assert!(connects(&world, "*.example.org", &[], "a.example.org"));
    assert!(!connects(&world, "*.example.org", &[], "a.b.example.org"));
    assert!(!connects(&world, "broker", &[], "other"));
    assert!(!connects(&world, "broker", &["other"], "broker"));
    assert!(!connects(&world, "192.0.2.1", &[], "192.0.2.1"));

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("example.org".to_owned())];
    params.name_constraints =
        Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let constrained =
        World { authority: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap() };
    assert!(connects(&constrained, "a", &["a.example.org"], "a.example.org"));
    assert!(!connects(&constrained, "broker", &[], "broker"));
}

#[test]
fn a_peer_certificate_may_have_the_ca_flag() {
    let world = World::new();
    let trusted = Identity { chain: world.trusted(), ..world.signs("unused", |_| {}) };
    let accepted = |issuer: &World, change: fn(&mut CertificateParams)| {
        let shown = issuer.signs("app", |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            change(params);
        });
        is_accepted(&shown, &trusted)
    };
    assert_eq!(accepted(&world, |_| {}), [true; 2]);
    assert_eq!(accepted(&World::new(), |_| {}), [false; 2]);
    assert_eq!(accepted(&world, |params| params.not_after = date_time_ymd(2021, 1, 1)), [false; 2]);
    assert_eq!(accepted(&world, |params| params.key_usages = vec![KeyUsagePurpose::KeyCertSign]), [false; 2]);
    let for_clients = accepted(&world, |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]
    });
    assert_eq!(for_clients, [true, false]);
}

#[test]
fn the_alert_for_a_missing_client_certificate_matches_the_tls_version() {
    use crate::handshake::Handshake;
    use rustls::AlertDescription::{BadCertificate, CertificateRequired};
    let world = World::new();
    for (version, alert) in [("TLSv1.2", BadCertificate), ("TLSv1.3", CertificateRequired)] {
        let options = ServerTlsOptions {
            identities: vec![world.signs("broker", |_| {})],
            client_auth: ClientAuth::Required,
            trusted: world.trusted(),
            revoked: Vec::new(),
            ciphers: Ciphers { versions: vec![version.to_owned()], suites: Vec::new() },
        };
        let mut server = Handshake::server(options.build().unwrap()).unwrap();
        let mut client =
            ClientConnection::new(world.client(None).build().unwrap(), "broker".try_into().unwrap()).unwrap();
        let error = (0..3).find_map(|_| {
            let (mut request, mut response) = (Vec::new(), Vec::new());
            client.write_tls(&mut request).unwrap();
            server.hear(&request);
            let _ = server.advance(&mut response);
            client.read_tls(&mut &response[..]).unwrap();
            client.process_new_packets().err()
        });
        assert_eq!(error, Some(rustls::Error::AlertReceived(alert)));
    }
}
