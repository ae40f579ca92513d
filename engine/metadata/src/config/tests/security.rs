//! Tests of listener, port and authorization settings.

use super::*;

#[test]
fn security_settings_are_resolved_per_listener() {
    const PLAIN: &str =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"hush\";";
    let settings = broker(&[
        ("listeners", "PLAINTEXT://h:1,SSL://h:2,OUTSIDE://h:3"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,OUTSIDE:SASL_SSL"),
        ("ssl.keystore.location", "/keys"),
        ("ssl.keystore.password", "hush"),
        ("listener.name.outside.ssl.keystore.location", "/other"),
        ("listener.name.outside.sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN"),
        ("listener.name.outside.plain.sasl.jaas.config", PLAIN),
        ("listener.name.ssl.ssl.client.auth", "required"),
        ("ssl.truststore.location", "/trusted"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin; User:CN=ops,O=x"),
    ])
    .unwrap();
    let security = &settings.security;
    assert!(security.authorizes && security.super_users.contains("User:CN=ops,O=x"));
    let [plain, ssl, outside] = &security.listeners[..] else { panic!("three listeners") };
    assert_eq!((plain.protocol, &plain.tls), (Protocol::Plaintext, &None));
    let keys = |of: &ListenerSecurity| match &of.tls.as_ref().unwrap().keys {
        StoreSource::File { path, .. } => path.clone(),
        StoreSource::Text(_) => panic!("they are in a file"),
    };
    assert_eq!((keys(ssl), keys(outside)), ("/keys".to_owned(), "/other".to_owned()));
    assert_eq!(ssl.tls.as_ref().unwrap().client_auth, auth::tls::ClientAuth::Required);
    assert_eq!(outside.mechanisms.len(), 2);
    assert!(outside.passwords.contains_key("alice"));
    assert!(!format!("{security:?}").contains("hush"), "secrets are not shown");
    let told = described(&settings.describe(), "ssl.keystore.password");
    assert_eq!((told.value, told.sensitive), (None, true));
}

#[test]
fn gssapi_is_rejected_only_on_a_sasl_listener() {
    let kerberos = ("sasl.enabled.mechanisms", "GSSAPI");
    let refused = broker(&[kerberos, ("listeners", "SASL_PLAINTEXT://h:1")]).unwrap_err().to_string();
    assert!(refused.contains("Kerberos is not supported"), "{refused}");
    assert!(broker(&[kerberos]).is_ok(), "it is Kafka's default, which generated files write out");
}

#[test]
fn non_loopback_listeners_report_missing_authentication_or_encryption() {
    let lacks = |listener| {
        let set = [
            ("listeners", listener),
            ("ssl.keystore.location", "/k"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ];
        crate::config::exposure::exposures(&broker(&set).unwrap()).first().map(|found| found.lacks)
    };
    assert_eq!(lacks("PLAINTEXT://127.0.0.1:1"), None);
    assert_eq!(lacks("PLAINTEXT://h:1"), Some("authentication"));
    assert_eq!(lacks("SSL://h:1"), Some("authentication"));
    assert_eq!(lacks("SASL_PLAINTEXT://h:1"), Some("encryption"));
    assert_eq!(lacks("SASL_SSL://h:1"), None);
}
