//! Tests that each security setting is either enforced or fails startup, regardless of its source.

use server::{Config, ConfigSources};
use wire::{ErrorCode, Message, Reader, sasl_authenticate, sasl_handshake};

use crate::harness::{Broker, directory};

const PLAIN: &str = "listeners=IN://127.0.0.1:1,OUT://127.0.0.1:2\nsasl.enabled.mechanisms=PLAIN\n\
                     listener.security.protocol.map=IN:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT\n";
const PROVIDERS: &str = "org.apache.kafka.common.config.provider";

fn load(properties: &str, sources: ConfigSources) -> Result<Config, String> {
    let dir = directory();
    let file = dir.path().join("server.properties");
    std::fs::write(&file, properties).unwrap();
    Config::load(&ConfigSources { file: Some(file), ..sources }).map_err(|error| error.to_string())
}

fn env(variables: &[(&str, &str)]) -> ConfigSources {
    let env = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    ConfigSources { env, ..ConfigSources::default() }
}

#[track_caller]
fn assert_refused(loaded: Result<Config, String>, expected: &str) {
    let error = loaded.map(drop).expect_err(expected);
    assert!(error.contains(expected) && !error.contains("hush"), "{error}");
}

/// The users of all listeners in order, as `NAME=PASSWORD`.
fn users(config: &Config) -> Vec<String> {
    let users = config.broker.security.listeners.iter().flat_map(|listener| &listener.passwords);
    users.map(|(user, password)| format!("{user}={}", password.0)).collect()
}

#[test]
fn placeholders_are_resolved_or_refused_in_every_source() {
    let jaas = "PlainLoginModule required user_a=\"${vars:SECRET}\";";
    let setting = format!("sasl.jaas.config={jaas}");
    let declaration =
        format!("config.providers=vars\nconfig.providers.vars.class={PROVIDERS}.EnvVarConfigProvider");
    for (line, mut sources) in [
        (setting.as_str(), env(&[])),
        ("", env(&[("KAFKA_SASL_JAAS_CONFIG", jaas)])),
        ("", env(&[("RINGLOG_SASL_JAAS_CONFIG", jaas)])),
        ("", ConfigSources { set: vec![setting.clone()], ..ConfigSources::default() }),
    ] {
        sources.env.push(("SECRET".to_owned(), "hush".to_owned()));
        assert_refused(load(&format!("{PLAIN}{line}"), sources.clone()), "config.providers.vars.class");
        assert_eq!(users(&load(&format!("{PLAIN}{line}\n{declaration}"), sources).unwrap()), ["a=hush"; 2]);
    }
}

#[test]
fn built_in_providers_work_under_any_alias_within_their_allowlists() {
    let dir = directory();
    let root = dir.path().display();
    std::fs::write(dir.path().join("whole"), "hush${env:X}\n").unwrap();
    std::fs::write(dir.path().join("keyed"), "other=1\nkey=hush${env:X}\n").unwrap();
    let load = |placeholder: &str| {
        let file = format!(
            "interbroker.secret=${{{placeholder}}}-and-a-long-suffix\n\
             config.providers.f.class={PROVIDERS}.FileConfigProvider\n\
             config.providers.d.class={PROVIDERS}.DirectoryConfigProvider\n\
             config.providers.d.param.allowed.paths={root}\n\
             config.providers.env.param.allowlist.pattern=APP_.*\n\
             config.providers.file.class=org.example.Vault\n"
        );
        load(&file, env(&[("APP_SECRET", "hush${env:X}"), ("OTHER", "hush")]))
    };
    for placeholder in ["env:APP_SECRET", &format!("f:{root}/keyed:key"), &format!("d:{root}:whole")] {
        let secret = load(placeholder).unwrap().broker.given("interbroker.secret").unwrap();
        assert_eq!(secret.value, "hush${env:X}-and-a-long-suffix");
    }
    assert_refused(load("env:APP_NOT_SET"), "APP_NOT_SET is not set");
    assert_refused(load("env:OTHER"), "allowlist.pattern");
    assert_refused(load(&format!("f:{root}/keyed:missing")), "has no property missing");
    assert_refused(load(&format!("d:{root}:../whole")), "allowed.paths");
    assert_refused(load(&format!("file:{root}/keyed:key")), "cannot be loaded");
}

#[test]
fn a_listeners_jaas_section_replaces_the_general_one() {
    let dir = directory();
    let path = dir.path().join("jaas.conf");
    let options = format!("-Dpw=2 -Djava.security.auth.login.config={}", path.display());
    let sources = env(&[("KAFKA_OPTS", &options)]);
    let with = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        load(PLAIN, sources.clone())
    };
    let text = "KafkaServer { a.PlainLoginModule required user_ops=1; };\n\
                out.KafkaServer { b.PlainLoginModule required user_app=\"${pw}\"; };";
    let marked = format!("\u{feff}{text}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), marked.as_bytes(), &utf16] {
        assert_eq!(users(&with(bytes).unwrap()), ["ops=1", "app=2"]);
    }
    assert_refused(with(&[b"// \xe4\n", text.as_bytes()].concat()), "line 1 is not UTF-8");
    for (from, to, expected) in [
        ("b.Plain", "b.Ldap", "listener OUT has no users"),
        ("out.", "OUT.", "lower case"),
        ("out.", "", "appears twice"),
        ("{pw}", "{hush}", "system property"),
    ] {
        assert_refused(with(text.replace(from, to).as_bytes()), expected);
    }
    std::fs::remove_file(&path).unwrap();
    assert_refused(load(PLAIN, sources.clone()), "jaas.conf cannot be read");
    assert!(load("", sources).is_ok(), "no listener needs the file");
}

#[test]
fn oauthbearer_requires_an_issuer_and_an_audience_and_a_built_in_validator() {
    for prefix in ["", "listener.name.sasl_plaintext.", "listener.name.sasl_plaintext.oauthbearer."] {
        let with = |settings: &[&str]| {
            let lines: Vec<_> =
                settings.iter().map(|setting| format!("{prefix}sasl.oauthbearer.{setting}\n")).collect();
            let listener = "listeners=SASL_PLAINTEXT://127.0.0.1:1\nsasl.enabled.mechanisms=OAUTHBEARER\n\
                            sasl.oauthbearer.jwks.endpoint.url=file:///keys";
            load(&(lines.concat() + listener), env(&[]))
        };
        let (issuer, audience) = ("expected.issuer=i", "expected.audience=a");
        assert_refused(with(&[audience]), "expected.issuer");
        assert_refused(with(&[issuer, "expected.audience=,"]), "expected.audience");
        assert_refused(
            with(&[issuer, audience, "jwt.validator.class=org.example.Roles"]),
            "jwt.validator.class",
        );
        with(&[issuer, audience]).unwrap();
        with(&["allow.unverified.issuer=true", "allow.unverified.audience=true"]).unwrap();
    }
}

#[test]
fn unenforceable_security_settings_fail_startup_only_where_they_apply() {
    let mutual = "listeners=SSL://127.0.0.1:1\nssl.client.auth=required\nssl.keystore.location=/k\nssl.truststore.location=/t\n";
    for (listeners, setting, expected) in [
        (mutual, "ssl.trustmanager.algorithm=Spiffe", "ssl.trustmanager.algorithm"),
        (mutual, "listener.name.ssl.ssl.trustmanager.algorithm=Spiffe", "ssl.trustmanager.algorithm"),
        (mutual, "security.providers=org.example.Creator", "security.providers"),
        (PLAIN, "sasl.jaas.config=org.example.Ldap required user_a=hush;", "PlainLoginModule"),
    ] {
        assert_refused(load(&format!("{listeners}{setting}"), env(&[])), expected);
        load(setting, env(&[])).unwrap();
    }
    load(&format!("{mutual}ssl.trustmanager.algorithm=SunX509\nssl.protocol=TLS"), env(&[])).unwrap();
    assert_refused(
        load("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,plaintext:SSL", env(&[])),
        "two protocols",
    );
}

#[test]
fn interbroker_tls_or_sasl_that_is_requested_but_not_configured_fails_startup() {
    let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,TLS:SSL,LOGIN:SASL_PLAINTEXT";
    let certificates = "interbroker.ssl.keystore.location=/k\ninterbroker.ssl.truststore.location=/t";
    let secret = "interbroker.secret=a-long-enough-shared-secret";
    for (request, too_little, enough, expected) in [
        ("security.inter.broker.protocol=SASL_SSL", secret, certificates, "requests TLS"),
        ("inter.broker.listener.name=TLS", secret, certificates, "requests TLS"),
        ("controller.listener.names=TLS", secret, certificates, "requests TLS"),
        ("controller.listener.names=LOGIN", "", secret, "interbroker.secret"),
    ] {
        let with =
            |protection| load(&format!("{map}\n{request}\ninterbroker.listen=1\n{protection}"), env(&[]));
        assert_refused(with(too_little), expected);
        with(enough).unwrap();
        load(&format!("{map}\n{request}"), env(&[])).expect("a single broker has no inter-broker traffic");
    }
}

#[test]
fn the_listen_flag_does_not_silently_replace_a_secured_listener() {
    let with = |protocol: &str, flag: &str| {
        let file = format!(
            "listeners={protocol}://127.0.0.1:1\nssl.keystore.location=/k\nsasl.enabled.mechanisms=SCRAM-SHA-256"
        );
        load(
            &file,
            ConfigSources {
                flags: vec![("listeners".to_owned(), flag.to_owned())],
                ..ConfigSources::default()
            },
        )
    };
    for protocol in ["SSL", "SASL_PLAINTEXT", "SASL_SSL"] {
        assert_refused(with(protocol, "127.0.0.1:2"), &format!("--listen {protocol}://"));
        assert!(
            with(protocol, "PLAINTEXT://127.0.0.1:2")
                .unwrap()
                .warning
                .unwrap()
                .contains("drops its SASL or TLS")
        );
        assert_eq!(with(protocol, "SASL_SSL://127.0.0.1:2").unwrap().warning, None);
    }
    assert_eq!(with("PLAINTEXT", "2").unwrap().warning, None);
}

/// The result of a PLAIN login with the configured password; `None` if the broker closes the connection instead.
fn login_with(password: &str) -> Option<ErrorCode> {
    let broker = Broker::start(&[
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.server.max.receive.size=200",
        &format!("sasl.jaas.config=PlainLoginModule required user_a=\"{password}\";"),
    ]);
    let (mut client, message) = (broker.client(), format!("\0a\0{password}"));
    client.call(1, &sasl_handshake::Request { mechanism: "PLAIN" });
    let body = client.try_call(1, &sasl_authenticate::Request { auth_bytes: message.as_bytes() }).ok()?;
    Some(sasl_authenticate::Response::decode(1, &mut Reader::new(body)).unwrap().error_code)
}

#[test]
fn a_sasl_message_above_the_receive_size_limit_closes_the_connection() {
    assert_eq!(login_with("short"), Some(ErrorCode::None));
    assert_eq!(login_with(&"x".repeat(200)), None);
}

#[test]
fn a_client_that_is_idle_after_its_login_outlasts_the_first_request_timeout() {
    let broker = Broker::start(&[
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=PlainLoginModule required user_a=\"hush\";",
        "net.first_frame_ms=3000",
    ]);
    let mut client = broker.client();
    client.call(1, &sasl_handshake::Request { mechanism: "PLAIN" });
    client.call(1, &sasl_authenticate::Request { auth_bytes: "\0a\0hush".as_bytes() });
    assert!(broker.client().is_closed(), "a newer connection that never logs in times out");
    let body = client.call(2, &wire::api_versions::Request::default());
    let response = wire::api_versions::Response::decode(2, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::None);
}

#[test]
fn an_empty_password_never_logs_in() {
    assert_eq!(login_with(""), Some(ErrorCode::SaslAuthenticationFailed));
}

const TLS: &str = "listeners=OUT://127.0.0.1:1\nlistener.security.protocol.map=OUT:SSL,SSL:SSL\n\
                   ssl.keystore.location=/k\nssl.truststore.location=/t\n";

#[test]
fn the_listen_flag_does_not_drop_the_security_settings_of_a_listener() {
    let flag = || ConfigSources {
        flags: vec![("listeners".to_owned(), "SSL://127.0.0.1:2".to_owned())],
        ..ConfigSources::default()
    };
    let file = format!("{TLS}listener.name.out.ssl.client.auth=required\n");
    assert_refused(load(&file, flag()), "drops listener.name.out.ssl.client.auth");
    load(&format!("{file}listener.name.ssl.ssl.client.auth=required"), flag()).unwrap();
}

#[test]
fn bitnami_variables_require_client_certificates() {
    for variable in ["KAFKA_TLS_CLIENT_AUTH", "KAFKA_TLS_OUT_CLIENT_AUTH"] {
        let config = load(TLS, env(&[(variable, "required")])).unwrap();
        let tls = config.broker.security.listeners[0].tls.as_ref().unwrap();
        assert_eq!(tls.client_auth, auth::tls::ClientAuth::Required, "{variable}");
    }
}

#[test]
fn api_versions_during_a_sasl_exchange_gets_an_error_before_the_connection_closes() {
    let broker = Broker::start(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=PlainLoginModule required user_a=\"hush\";",
    ]);
    let mut client = broker.client();
    client.call(1, &sasl_handshake::Request { mechanism: "PLAIN" });
    let body = client.call(2, &wire::api_versions::Request::default());
    let response = wire::api_versions::Response::decode(2, &mut Reader::new(&body)).unwrap();
    assert_eq!(response.error_code, ErrorCode::IllegalSaslState);
    assert!(client.is_closed());
}
