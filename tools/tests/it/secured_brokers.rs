//! Tests the certificates from `ringlog cluster certs` on inter-broker connections, client listeners and the admin
//! endpoint.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use auth::keys::{certificates, identities};
use auth::rustls::{ClientConnection, StreamOwned};
use auth::tls::{Ciphers, ClientTlsOptions};

use crate::brokers::{Broker, ports, ringlog};
use crate::harness::{Client, PATIENCE, directory, until};

/// A dummy address for commands that need no broker, because the test helper always passes one.
const NOWHERE: &str = "127.0.0.1:1";

/// Generates certificates for this machine and the client `ops`, and returns their directory.
fn certs(dir: &Path) -> String {
    ringlog(NOWHERE, &format!("cluster certs --out {} --host 127.0.0.1 --client ops", dir.display()), "");
    dir.display().to_string()
}

fn clients_log_in(keys: &str) -> Vec<String> {
    vec![
        "listener.security.protocol.map=PLAINTEXT:SASL_SSL".to_owned(),
        "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
        format!("ssl.keystore.location={keys}/127.0.0.1.pem"),
    ]
}

/// Creates an administrator on broker 1, and returns the flags that authenticate as that user.
fn first_user(dir: &str) -> String {
    ringlog(
        NOWHERE,
        &format!("cluster init --data {dir}/broker-1 --add-scram SCRAM-SHA-256=[name=admin]"),
        "hush\n",
    );
    format!("-X tls.ca={dir}/ca.pem -X user=admin -X pass=hush")
}

fn connect(keys: &str, port: u16, identity: Option<&str>) -> StreamOwned<ClientConnection, TcpStream> {
    let read = |name: &str| std::fs::read(format!("{keys}/{name}")).unwrap();
    let side = ClientTlsOptions {
        identity: identity.map(|name| identities(&read(name), None, None).unwrap().remove(0)),
        trusted: certificates(&read("ca.pem"), None).unwrap(),
        checks_names: true,
        ciphers: Ciphers::default(),
    };
    let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    StreamOwned::new(
        ClientConnection::new(side.build().unwrap(), "127.0.0.1".try_into().unwrap()).unwrap(),
        socket,
    )
}

#[test]
fn brokers_with_one_ca_replicate_and_audit_and_reject_other_certificates() {
    let (dir, all) = (directory(), ports::<8>());
    let (between, listen) = all.split_at(4);
    let keys = certs(dir.path());
    let admin = first_user(&keys);
    let voters = [1, 2, 3].map(|id| format!("{id}@127.0.0.1:{}", between[id - 1])).join(",");
    let start = |id: usize, own: &str, trusted: &str| {
        let mut settings = clients_log_in(&keys);
        settings.extend([
            format!("interbroker.listen={}", between[id - 1]),
            format!("controller.quorum.voters={voters}"),
            format!("interbroker.ssl.keystore.location={keys}/{own}"),
            format!("interbroker.ssl.truststore.location={keys}/{trusted}"),
            "ringlog.audit.topic=audit".to_owned(),
        ]);
        Broker::start_with(dir.path(), id, listen[id - 1], &settings)
    };
    let mut brokers = [1, 2, 3].map(|id| start(id, "127.0.0.1-interbroker.pem", "interbroker-ca.pem"));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    // The unauthorized broker must also trust the CA that issued its own certificate, or it would not start.
    let both = ["ca.pem", "interbroker-ca.pem"].map(|name| std::fs::read(dir.path().join(name)).unwrap());
    std::fs::write(dir.path().join("both.pem"), both.concat()).unwrap();
    let stranger = start(4, "127.0.0.1.pem", "both.pem");
    until("a certificate of the clients' CA is refused", || {
        brokers.iter().any(|broker| broker.said("UnknownIssuer") > 0)
    });
    assert_eq!(stranger.said("ready BROKERS="), 0);

    let at = |id: usize, line: &str, input: &str| {
        ringlog(&format!("127.0.0.1:{}", listen[id - 1]), &format!("{line} {admin}"), input)
    };
    at(1, "topic create orders --partitions 3 --replication-factor 3", "");
    // Give every broker an event to audit, regardless of which one leads the topic.
    for &port in &listen[..3] {
        let metadata = [0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        let (mut unknown, mut answer) = (connect(&keys, port, None), Vec::new());
        unknown.write_all(&metadata).unwrap();
        let _ = unknown.read_to_end(&mut answer);
        assert!(answer.is_empty(), "nothing is answered before a login");
    }
    let lines = format!("{}\n", "x".repeat(300_000)).repeat(9);
    at(1, "produce -t orders", &lines);
    until("the topic is there", || (1..=3).all(|id| at(id, "topic list", "").contains("audit")));
    until("all is on record", || {
        let told = at(1, "consume -t audit --exit", "");
        let created =
            |line: &str| ["created topics", "User:admin", "orders"].iter().all(|word| line.contains(word));
        told.lines().any(created)
            && told.matches("before authentication or after session expiry").count() == 3
    });
    brokers[0].kill();
    assert!(at(2, "consume -t orders --exit", "") == lines);
    assert!(brokers.iter().all(|broker| broker.said("hush") == 0));
}

#[test]
fn stalled_tls_handshakes_block_no_clients_and_the_admin_endpoint_needs_a_certificate() {
    let (dir, [listen, pages]) = (directory(), ports::<2>());
    let keys = certs(dir.path());
    let admin = first_user(&keys);
    let mut settings = clients_log_in(&keys);
    settings.extend([
        "net.first_frame_ms=5000".to_owned(),
        format!("admin.listen={pages}"),
        format!("admin.ssl.keystore.location={keys}/127.0.0.1.pem"),
        format!("admin.ssl.truststore.location={keys}/ca.pem"),
    ]);
    let broker = Broker::start_with(dir.path(), 1, listen, &settings);
    broker.until_said("ready BROKERS=", 1);
    let mut halfway = Client::connect(([127, 0, 0, 1], listen).into());
    halfway.send_bytes(&[0x16, 3, 1, 2, 0, 1]);
    let mut stalled: Vec<_> = (0..100).map(|_| connect(&keys, listen, None)).collect();
    for stream in &mut stalled {
        stream.conn.write_tls(&mut stream.sock).unwrap();
    }
    let mut never_logs_in = connect(&keys, listen, None);
    let api_versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
    never_logs_in.write_all(&api_versions).unwrap();
    ringlog(&format!("127.0.0.1:{listen}"), &format!("topic create orders {admin}"), "");

    let health = |identity| {
        let (mut stream, mut page) = (connect(&keys, pages, identity), String::new());
        stream
            .write_all(b"GET /health HTTP/1.1\r\n\r\n")
            .and_then(|()| stream.read_to_string(&mut page))
            .map(|_| page)
    };
    assert!(health(Some("ops-client.pem")).unwrap().starts_with("HTTP/1.1 "));
    assert!(health(None).is_err() && health(Some("127.0.0.1-interbroker.pem")).is_err());

    let asks = |command: &str, identity: &[&str]| {
        let mut asking = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
        asking.args(command.split(' ')).args(["--admin", &format!("https://127.0.0.1:{pages}")]);
        asking.args(["-X", &format!("tls.ca={keys}/ca.pem")]).args(identity).output().unwrap().status.code()
    };
    let ops = ["-X", &format!("ssl.keystore.location={keys}/ops-client.pem")];
    assert_eq!(
        [asks("clock", &ops), asks("log damage", &ops), asks("clock", &[])],
        [Some(0), Some(0), Some(4)]
    );

    let sockets = stalled.into_iter().chain([never_logs_in]).map(|stream| stream.sock);
    for mut socket in sockets.chain([halfway.stream]) {
        socket.read_to_end(&mut Vec::new()).expect("the broker ends it");
    }
}
