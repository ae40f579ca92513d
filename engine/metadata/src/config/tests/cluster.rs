//! Tests of the quorum and inter-broker settings, and of the precedence of settings.

use super::{broker, map};
use crate::config::{BrokerSettings, Layer, Origin, PeerSettings};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const SECRET: (&str, &str) = ("interbroker.secret", "0123456789abcdef");

/// Parses the settings of node 1 of a combined-mode KRaft cluster on host `one`, with the additional settings in
/// `more`.
fn kraft(more: &[(&str, &str)]) -> Result<Option<PeerSettings>, String> {
    let file = [
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("advertised.listeners", "PLAINTEXT://one:9092"),
        ("controller.listener.names", "CONTROLLER"),
    ];
    broker(&[&file, more].concat()).map(|settings| settings.peers).map_err(|error| error.to_string())
}

#[test]
fn controller_listener_is_the_inter_broker_port_if_the_quorum_has_other_nodes() {
    for quorum in [(VOTERS, "1@one:9093,2@two:9093"), (BOOTSTRAP, "one:9093,two:9093")] {
        assert!(kraft(&[quorum]).unwrap_err().contains("interbroker.secret"));
        let peers = kraft(&[quorum, SECRET]).unwrap().unwrap();
        assert_eq!((&*peers.listen.address(), peers.is_bootstrap_voter), (":9093", quorum.0 == BOOTSTRAP));
        let peers = kraft(&[quorum, SECRET, ("interbroker.listen", "one:9094")]).unwrap().unwrap();
        assert_eq!(peers.listen.address(), "one:9094");
    }
    assert!(!kraft(&[(BOOTSTRAP, "two:9093"), SECRET]).unwrap().unwrap().is_bootstrap_voter);
}

#[test]
fn a_quorum_of_only_this_broker_is_standalone() {
    for quorum in [(VOTERS, "1@any:9093"), (BOOTSTRAP, "localhost:9093"), (BOOTSTRAP, "one:9093")] {
        assert_eq!(kraft(&[quorum]), Ok(None), "{quorum:?}");
    }
}

#[test]
fn the_host_name_identifies_this_broker_among_the_bootstrap_servers() {
    let values = map(&[
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("controller.listener.names", "CONTROLLER"),
        (BOOTSTRAP, "one:9093"),
    ]);
    let layers = [Layer { origin: Origin::File, values }];
    let settings = BrokerSettings::parse_on_host(&layers, "one").unwrap();
    assert_eq!(settings.with_dynamic(&map(&[]), &map(&[])).unwrap().peers, None);
    let error = BrokerSettings::parse_on_host(&layers, "two").unwrap_err();
    assert!(error.name == BOOTSTRAP && error.reason.contains("standalone"), "{error}");
}

#[test]
fn quorum_with_other_nodes_is_rejected_without_an_inter_broker_port() {
    for quorum in [(VOTERS, "100@controller:9093"), (BOOTSTRAP, "controller:9093")] {
        let error = kraft(&[quorum, ("listeners", "PLAINTEXT://:9092")]).unwrap_err();
        assert!(error.contains(quorum.0) && error.contains("set interbroker.listen"), "{error}");
    }
}

#[test]
fn sasl_or_acls_require_inter_broker_authentication_even_on_loopback() {
    let listen = ("interbroker.listen", "9094");
    let acls = [listen, ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];
    let logins = [
        listen,
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:9092"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
    ];
    for secured in [&acls[..], &logins] {
        assert!(broker(secured).unwrap_err().reason.contains("interbroker.secret"));
        broker(&[secured, &[SECRET]].concat()).unwrap();
    }
}

#[test]
fn dynamic_change_keeps_the_precedence_of_layers_with_the_same_origin() {
    let listeners = "PLAINTEXT://one:9092,EXTERNAL://one:9094";
    let file = map(&[
        ("listeners", listeners),
        ("advertised.listeners", listeners),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,EXTERNAL:PLAINTEXT"),
        ("log.retention.ms", "1000"),
    ]);
    let layers = [map(&[("listeners", "PLAINTEXT://:9092")]), file]
        .map(|values| Layer { origin: Origin::File, values });
    let start = BrokerSettings::parse(&layers).unwrap();
    let (settings, ignored) = start.with_stored(&map(&[]), &map(&[("log.retention.ms", "-1")]));
    assert_eq!((settings.topic_defaults().retention_ms, ignored), (None, Vec::new()));
    assert_eq!(settings.with_dynamic(&map(&[]), &map(&[])), Ok(start));
}

#[test]
fn a_dedicated_controller_opens_only_its_controller_listener() {
    let file = [
        ("process.roles", "controller"),
        ("node.id", "1"),
        ("listeners", "CONTROLLER://:9093"),
        ("controller.listener.names", "CONTROLLER"),
        (VOTERS, "1@one:9093"),
    ];
    assert!(broker(&file).unwrap_err().reason.contains("interbroker.secret"));
    let settings = broker(&[&file[..], &[SECRET]].concat()).unwrap();
    assert!(settings.listeners.is_empty() && settings.advertised.is_empty());
    assert_eq!(settings.peers.unwrap().listen.address(), ":9093");
}

#[test]
fn a_broker_only_node_derives_its_port_from_the_inter_broker_listener() {
    let peers = |listeners| {
        kraft(&[
            ("process.roles", "broker"),
            ("listeners", listeners),
            ("advertised.listeners", "HOST://localhost:29092,PLAINTEXT://one:19092"),
            ("listener.security.protocol.map", "HOST:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
            (VOTERS, "100@controller:9093"),
            SECRET,
        ])
    };
    let derived = peers("HOST://:9092,PLAINTEXT://:19092").unwrap().unwrap();
    assert_eq!(derived.listen.address(), ":19192");
    assert_eq!(derived.advertised.unwrap().to_string(), "one:19192");
    for unusable in ["HOST://:19192,PLAINTEXT://:19092", "HOST://:9092,PLAINTEXT://:65500"] {
        assert!(peers(unusable).unwrap_err().contains("set interbroker.listen"));
    }
}

#[test]
fn a_sole_voter_with_a_secret_accepts_broker_only_nodes() {
    assert_eq!(kraft(&[(VOTERS, "1@one:9093"), SECRET]).unwrap().unwrap().listen.address(), ":9093");
}

#[test]
fn maintenance_mode_is_refused_in_the_startup_settings() {
    assert!(broker(&[("broker.maintenance", "true")]).unwrap_err().reason.contains("dynamically"));
}
