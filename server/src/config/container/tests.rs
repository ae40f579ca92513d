//! Tests the environment variables of each container image, with a temporary directory as the file system root.

use auth::tls::ClientAuth;
use metadata::config::{AlterOp, StoreSource, TlsSettings};

use super::escapes;
use crate::config::{Config, ConfigSources};

/// Loads a configuration from `files` and `variables`, which are `NAME=VALUE` pairs separated by white space.
fn load(variables: &str, files: &[(&str, &str)]) -> Result<Config, String> {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    let env = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Config::load_below(root.path(), &ConfigSources { env, ..ConfigSources::default() })
        .map_err(|error| error.0)
}

fn tls(config: &Config) -> &TlsSettings {
    config.broker.security.listeners[0].tls.as_ref().unwrap()
}

#[test]
fn listeners_default_to_the_advertised_ports() {
    let ports = |variables: &str| -> Vec<u16> {
        load(variables, &[]).unwrap().broker.listeners.iter().map(|listener| listener.port).collect()
    };
    let two = "KAFKA_ADVERTISED_LISTENERS=A://kafka:1,B://[::1]:2 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,B:PLAINTEXT";
    assert_eq!(ports(two), [1, 2]);
    assert_eq!(ports(&format!("{two} KAFKA_LISTENERS=")), [1, 2]);
    assert_eq!(ports(&format!("{two} KAFKA_LISTENERS=A://:3,B://:4")), [3, 4]);
    assert_eq!(ports("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://kafka:1"), [9092]);
}

#[test]
fn values_may_use_properties_escapes() {
    assert_eq!(
        escapes::decode("required \\\n  a=\\\"b\\\\\\\";\\n\\ud83d\\ude42"),
        "required a=\"b\\\";\n🙂"
    );
    for literal in [r"(\w+)\\", r"end\", r"\user", r"\é", "two\nlines"] {
        assert_eq!(escapes::decode(literal), literal);
    }
    assert_eq!(load(r"KAFKA_BROKER_RACK=a\:b", &[]).unwrap().broker.rack.as_deref(), Some("a:b"));
}

#[test]
fn escapes_are_not_decoded_in_credentials_and_paths_that_are_valid_as_written() {
    assert_eq!(load(r"KAFKA_LOG_DIRS=/a\tb", &[]).unwrap().broker.log_dirs, [r"/a\tb"]);
    for (setting, literal) in [
        ("ssl.key.password", r"a\nb"),
        ("interbroker.secret", r"a\\b"),
        ("super.users", r"User:CORP\tom"),
        ("sasl.jaas.config", r#"M required user_a="b\"c\\d";"#),
    ] {
        assert_eq!(escapes::decode_setting(setting, literal), literal);
    }
    for escaped in ["M required \\\n a=\"b\";", r#"M required a=\"b\";"#, r#"M required \na="b";"#] {
        assert!(!escapes::decode_setting("sasl.jaas.config", escaped).contains('\\'), "{escaped}");
    }
}

#[test]
fn stores_and_passwords_come_from_the_secrets_directory() {
    let names = "KAFKA_SSL_KEYSTORE_FILENAME=keys.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=creds";
    let variables = format!("{names} KAFKA_ADVERTISED_LISTENERS=SSL://kafka:1");
    let files = [("etc/kafka/secrets/keys.jks", ""), ("etc/kafka/secrets/creds", "${a:b}\n")];
    let config = load(&variables, &files).unwrap();
    let StoreSource::File { path, password: Some(password) } = &tls(&config).keys else {
        panic!("no password")
    };
    assert!(path.ends_with(files[0].0) && password.0 == "${a:b}");
    assert!(load(&variables, &files[..1]).unwrap_err().contains("KAFKA_SSL_KEYSTORE_CREDENTIALS"));
    load(names, &[]).expect("no listener uses TLS");
    load(&format!("{variables} KAFKA_SSL_KEYSTORE_LOCATION=/keys.pem"), &[])
        .expect("the location is explicit");
}

#[test]
fn altering_a_keystore_location_or_password_accepts_only_the_current_value() {
    let variables =
        "KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_LOCATION=/keys KAFKA_SSL_KEYSTORE_PASSWORD=hush";
    let settings = load(variables, &[]).unwrap().broker;
    for (name, current) in
        [("keystore.location", "/keys"), ("keystore.password", "hush"), ("key.password", "hush")]
    {
        let set = |value: &str| {
            settings.alter(
                &[].into(),
                &[(format!("listener.name.SSL.ssl.{name}"), AlterOp::Set(value.to_owned()))],
            )
        };
        assert!(set(current).unwrap().is_empty() && set("other").is_err(), "{name}");
    }
}

#[test]
fn bitnami_keystore_makes_client_certificates_required_by_default() {
    let files = [
        ("opt/bitnami/kafka/config/certs/kafka.keystore.pem", "chain"),
        ("opt/bitnami/kafka/config/certs/kafka.keystore.key", "key"),
        ("bitnami/kafka/config/certs/kafka.truststore.pem", ""),
    ];
    for (extra, expected) in [("", ClientAuth::Required), ("KAFKA_TLS_CLIENT_AUTH=none", ClientAuth::None)] {
        let config =
            load(&format!("KAFKA_CFG_LISTENERS=SSL://:1 KAFKA_TLS_TYPE=PEM {extra}"), &files).unwrap();
        assert!(matches!(&tls(&config).keys, StoreSource::Text(text) if text.0 == "key\nchain"));
        assert_eq!(tls(&config).client_auth, expected);
    }
}

#[test]
fn bitnami_users_get_the_enabled_mechanisms() {
    let with = |extra: &str| load(&format!("KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 {extra}"), &[]);
    let users = "KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1;x\"y";
    let config = with(users).unwrap();
    assert_eq!(config.broker.security.listeners[0].passwords["b"].0, "x\"y");
    assert_eq!(config.initial_users.len(), 4);
    assert!(
        with(&format!("{users} KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN")).unwrap().initial_users.is_empty()
    );
    let narrowed =
        with(&format!("{users} KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS=PLAIN"));
    assert_eq!(narrowed.unwrap().broker.security.listeners[0].mechanisms.len(), 1);
    for incomplete in ["", "KAFKA_CLIENT_USERS=a"] {
        assert!(with(incomplete).unwrap_err().contains("KAFKA_CLIENT_PASSWORDS"));
    }
}

#[test]
fn errors_name_the_variable_and_its_fix() {
    let cluster = "KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:2,2@b:2 KAFKA_LISTENERS=PLAINTEXT://:1,C://:2 \
                   KAFKA_CONTROLLER_LISTENER_NAMES=C";
    let error = load(cluster, &[]).unwrap_err();
    assert!(error.contains("KAFKA_CONTROLLER_QUORUM_VOTERS, RINGLOG_INTERBROKER_SECRET"), "{error}");
    load(&format!("{cluster} RINGLOG_INTERBROKER_SECRET=0123456789abcdef"), &[]).unwrap();
}

#[test]
fn ignored_variables_are_reported() {
    let variables =
        "KAFKA_NODE_ID=1 KAFKA_CREATE_TOPICS=a KAFKA_HEAP_OPTS=-Xmx1G KAFKA_PORT=1 KAFKA_KRAFT_CLUSTER_ID=x";
    let warning = load(variables, &[]).unwrap().warning.unwrap();
    assert!(warning.ends_with("variables: KAFKA_CREATE_TOPICS"), "{warning}");
}

#[test]
fn a_misspelled_variable_is_refused_unless_it_is_meant_for_another_program() {
    let error = load("KAFKA_NODE_ID=1 KAFKA_AUTHORISER_CLASS_NAME=a", &[]).unwrap_err();
    assert!(error.contains("KAFKA_AUTHORISER_CLASS_NAME (did you mean authorizer.class.name?)"), "{error}");

    for variables in [
        "KAFKA_LISTENER=a",
        "KAFKA_LISTENER=a KAFKA_LISTENERS=PLAINTEXT://:1",
        "KAFKA_NODE_ID=1 KAFKA_BROKER_IP=10.0.0.1",
    ] {
        load(variables, &[]).unwrap();
    }
}
