//! Tests loading Kafka properties files and Ringlog TOML files.

use std::path::PathBuf;

use server::{Config, ConfigSources};

/// Loads `text` as a configuration file with the given name.
fn load(name: &str, text: impl AsRef<[u8]>) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(name);
    std::fs::write(&file, text).unwrap();
    Config::load(&ConfigSources { file: Some(file), ..ConfigSources::default() }).map_err(|e| e.to_string())
}

fn kafkas(text: impl AsRef<[u8]>) -> Config {
    load("server.properties", text).unwrap()
}

/// The `server.properties` that ships with Apache Kafka 4, without its comments.
const AS_KAFKA_BRINGS_IT: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

#[test]
fn default_kafka_properties_file_is_accepted_unchanged() {
    let config = kafkas(AS_KAFKA_BRINGS_IT);
    let told: Vec<String> = config.broker.advertise(&[9092]).iter().map(ToString::to_string).collect();
    assert_eq!(told, ["PLAINTEXT://localhost:9092"]);
    assert_eq!(config.broker.log_dirs.join(","), "/tmp/kraft-combined-logs");
    let warning = config.warning.unwrap();
    assert!(warning.contains("controller.quorum.bootstrap.servers"), "{warning}");
    assert!(!warning.contains("num.io.threads"), "it asks for nothing but the default: {warning}");
}

#[test]
fn zookeeper_era_file_is_accepted_with_a_warning_about_ignored_settings() {
    let config = kafkas(
        "broker.id=3\nlog.dir=/var/lib/kafka\nzookeeper.connect=zk:2181/kafka\nzookeeper.connection.timeout.ms=18000\n\
         num.io.threads=32\nadvertised.listeners=PLAINTEXT://broker.example:9092\nconfluent.license.topic=x\n\
         default.replication.factor=3\ninter.broker.protocol.version=3.4\ncontroller.quorum.voters=3@localhost:9093\n",
    );
    assert_eq!((config.broker.node_id.0, config.broker.log_dirs.join(",").as_str()), (3, "/var/lib/kafka"));
    assert_eq!(config.broker.listeners[0].to_string(), "PLAINTEXT://:9092", "Kafka's default");
    let warning = config.warning.unwrap();
    assert_eq!(warning.lines().count(), 1);
    for name in
        ["num.io.threads", "zookeeper.connect,", "confluent.license.topic", "default.replication.factor is 3"]
    {
        assert!(warning.contains(name), "{name} in {warning}");
    }
}

#[test]
fn every_misspelled_name_in_a_properties_file_is_refused_without_its_value() {
    let text = "authoriser.class.name=a\nconfluent.license=b\nssl.keystore.pasword=hunter2\n";
    let error = load("server.properties", text).unwrap_err();
    assert!(error.contains("authoriser.class.name (did you mean authorizer.class.name?)"), "{error}");
    assert!(error.contains("ssl.keystore.pasword (did you mean ssl.keystore.password?)"), "{error}");
    assert!(!error.contains("confluent") && !error.contains("hunter2"), "{error}");
}

#[test]
fn the_corrected_cluster_id_is_written_as_the_operator_wrote_it() {
    let line = |config: Config| config.cluster_id_source.line("new");
    assert_eq!(line(kafkas("cluster.id=old")), "cluster.id=new");
    assert_eq!(line(load("a.toml", "[cluster]\nid = 'old'").unwrap()), r#"id = "new""#);
    assert_eq!(line(load("a.toml", "[kafka]\ncluster.id = 'old'").unwrap()), r#"cluster.id = "new""#);

    for names in [&["CLUSTER_ID"][..], &["KAFKA_KRAFT_CLUSTER_ID"], &["RINGLOG_CLUSTER_ID", "CLUSTER_ID"]] {
        let env = names.iter().map(|name| ((*name).to_owned(), "old".to_owned())).collect();
        let config = Config::load(&ConfigSources { env, ..ConfigSources::default() }).unwrap();
        assert_eq!(line(config), format!("{}=new", names[0]));
    }
}

#[test]
fn a_config_from_a_multi_broker_zookeeper_cluster_is_rejected() {
    let single = "zookeeper.connect=zk:2181\nbroker.id=1\noffsets.topic.replication.factor=1\n";
    assert!(kafkas(single).warning.unwrap().contains("runs standalone"));
    for clustered in [
        "broker.id=2",
        "offsets.topic.replication.factor=3",
        "default.replication.factor=2",
        "zookeeper.connect=a:2181,b:2181",
    ] {
        let error = load("server.properties", format!("{single}{clustered}")).unwrap_err();
        assert!(error.contains("zookeeper.connect") && error.contains("controller.quorum.voters"), "{error}");
    }
}

#[test]
fn properties_are_parsed_as_in_java() {
    let text = "\u{feff}# a comment\r\n! another \\\r\n  num.partitions : 5\r\nlog.retention.hours 24\r\n\
                log.dirs = /data/k\\u00e4se\\\r\n    /broker\\ 1\r\nauto.create.topics.enable\\\r\n  =false\r\nnode.id=4";
    let check = |config: Config| {
        assert_eq!(config.broker.num_partitions, 5);
        assert_eq!(config.broker.topic_defaults().retention_ms, Some(86_400_000));
        assert_eq!(config.broker.log_dirs.join(","), "/data/käse/broker 1");
        assert!(!config.broker.auto_create_topics);
        assert_eq!((config.broker.node_id.0, config.warning), (4, None));
    };
    check(kafkas(text));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    check(kafkas(utf16));
    assert_eq!(kafkas(b"log.dirs=/k\xe4se").broker.log_dirs.join(","), "/käse", "Java's encoding of old");
    let quoted = kafkas("listeners=\"PLAINTEXT://127.0.0.1:9092\"\nlog.dirs=\"/data\"\nnode.id=4\n");
    assert_eq!(
        (quoted.broker.log_dirs.join(",").as_str(), quoted.broker.node_id.0),
        ("/data", 4),
        "as in a shell"
    );
    let mixed = load("server.properties", b"log.dirs=/k\xc3\xa4se\nbroker.rack=\xe4").unwrap_err();
    assert!(mixed.contains("line 2 is not UTF-8"), "{mixed}");
    let marked =
        load("server.properties", b"\xef\xbb\xbflog.dirs=/k\xc3\xa4se\nbroker.rack=\xe4").unwrap_err();
    assert!(marked.contains("line 2 is not UTF-8"), "{marked}");
    let toml = load("ringlog.toml", b"[kafka]\n\"log.dirs\" = \"/k\xe4se\"").unwrap_err();
    assert!(toml.contains("line 2 is not UTF-8"), "{toml}");
}

#[test]
fn unusable_security_and_other_settings_are_rejected_in_one_line() {
    let cases = [
        ("listeners=SASL_SSL://:9094", "has no key"),
        (
            "listeners=PLAIN://:1,TLS://:2\nlistener.security.protocol.map=PLAIN:PLAINTEXT,TLS:SSL",
            "has no key",
        ),
        ("listener.name.x.principal.builder.class=org.example.Builder", "Java classes cannot be loaded"),
        ("authorizer.class.name=org.example.Authorizer", "Java classes cannot be loaded"),
        ("interbroker.ssl.keystore.location=/k", "interbroker.ssl.truststore.location"),
        ("process.roles=controller", "requires a port for other nodes"),
        ("log.dirs=,", "must name a directory"),
        ("log.dirs=${env:DATA}", "config provider \"env\""),
        ("num.partitions=many", "num.partitions"),
    ];
    for (text, expected) in cases {
        let error = load("server.properties", text).unwrap_err();
        assert!(error.contains(expected) && !error.contains('\n'), "{error}");
    }
    // These settings are accepted, because they have no effect with only PLAINTEXT listeners.
    kafkas(
        "sasl.enabled.mechanisms=\nssl.client.auth=none\nssl.endpoint.identification.algorithm=\nsuper.users=User:a",
    );
}

#[test]
fn file_format_is_detected_from_its_contents() {
    let partitions = |name: &str, text: &str| load(name, text).map(|config| config.broker.num_partitions);
    let toml = "[kafka]\nnum.partitions = 6\n\"log.dirs\" = \"/data\"\n[memory]\npool_bytes = 67108864\n";
    for name in ["ringlog.toml", "ringlog.conf", "ringlog", "server.properties"] {
        assert_eq!(partitions(name, toml), Ok(6), "{name}");
    }
    for name in ["kafka.conf", "kafka", "server.properties"] {
        assert_eq!(
            partitions(name, "num.partitions=6\nlisteners=PLAINTEXT://127.0.0.1:9092\n"),
            Ok(6),
            "{name}"
        );
    }
    assert_eq!(partitions("ringlog.conf", "kafka.num.partitions = 6\nlog.dirs = \"/data\"\n"), Ok(6));
    let wrong = partitions("server.toml", "listeners=PLAINTEXT://:9092\n").unwrap_err();
    assert!(wrong.contains("must end in .properties"), "{wrong}");
    let others = [("ringlog.yaml", "kafka:\n  num.partitions: 6\n"), ("settings", "{\"num.partitions\": 6}")];
    for (name, text) in others {
        let error = partitions(name, text).expect_err("its lines would be names that nobody knows");
        assert!(error.contains("TOML") && error.contains("server.properties"), "{name}: {error}");
    }
    let typo = load("ringlog.toml", "[kafka]\nnum.partition = 6\n").unwrap_err();
    assert!(typo.contains("num.partitions"), "only Kafka's own files may name what nobody knows: {typo}");
    let missing =
        ConfigSources { file: Some(PathBuf::from("/no/such.properties")), ..ConfigSources::default() };
    assert!(Config::load(&missing).unwrap_err().to_string().contains("/no/such.properties"));
}

#[test]
fn kafka_environment_variables_apply_with_lower_precedence_than_ringlogs() {
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let env = [
        ("KAFKA_NUM_PARTITIONS", "3"),
        ("KAFKA_BROKER_ID", "9"),
        ("KAFKA_CFG_LOG_RETENTION_HOURS", "5"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("RINGLOG_KAFKA__NUM_PARTITIONS", "4"),
    ];
    let sources = ConfigSources { env: env.map(pair).into(), ..ConfigSources::default() };
    let config = Config::load(&sources).unwrap();
    assert_eq!((config.broker.num_partitions, config.broker.node_id.0), (4, 9));
    assert_eq!(config.broker.topic_defaults().retention_ms, Some(5 * 3_600_000));
    let flags = ConfigSources { set: vec!["num.partitions=5".to_owned()], ..sources };
    assert_eq!(Config::load(&flags).unwrap().broker.num_partitions, 5, "flags win over everything");
    let told = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://broker.example:9092")].map(pair).to_vec();
    let config = Config::load(&ConfigSources { env: told, ..ConfigSources::default() }).unwrap();
    assert_eq!(config.broker.listeners[0].to_string(), "PLAINTEXT://:9092", "or nobody could follow it");
}

#[test]
fn users_are_loaded_from_the_jaas_file_and_the_environment() {
    let dir = crate::harness::directory();
    let path = dir.path().join("jaas.conf");
    let text = "Client { a.PlainLoginModule required user_no=x; };\nKafkaServer{ // ours\n a.ScramLoginModule required;\n\
                a.PlainLoginModule required /* user_old=x */ user_alice=\"a//b\";};";
    std::fs::write(&path, text).unwrap();
    let env = [
        ("KAFKA_OPTS", &*format!("-Xmx1G -Djava.security.auth.login.config={}", path.display())),
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:1"),
        ("KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SASL_ENABLED_MECHANISMS", "PLAIN"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into();
    let config = server::Config::load(&server::ConfigSources { env, ..Default::default() }).unwrap();
    let users =
        config.broker.security.listeners[0].passwords.iter().map(|(user, password)| (&**user, &*password.0));
    assert_eq!(users.collect::<Vec<_>>(), [("alice", "a//b")]);
}
