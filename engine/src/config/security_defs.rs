//! Settings of encryption, logins and permissions, under Kafka's names.
//!
//! Each may be set for one listener alone, as `listener.name.NAME.SETTING`, and some for one mechanism of it, as
//! `listener.name.NAME.MECHANISM.SETTING`: see [`super::security`].

use super::def::{Def, Kind};

const AUTHORIZERS: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    // Kafka's own of older versions, which decides alike.
    "kafka.security.authorizer.AclAuthorizer",
];

fn refuse_other_authorizers(value: &str) -> Option<&'static str> {
    (!value.is_empty() && !AUTHORIZERS.contains(&value)).then_some(
        "Java classes cannot be loaded, and its rules would not hold: \
         org.apache.kafka.metadata.authorizer.StandardAuthorizer exists here",
    )
}

fn refuse_rules(value: &str) -> Option<&'static str> {
    auth::subject::MappingRules::parse(value)
        .err()
        .map(|_| "write RULE:pattern/replacement/[LU], and DEFAULT, separated by commas")
}

fn refuse_versions(value: &str) -> Option<&'static str> {
    let known = ["TLSv1.2", "TLSv1.3"];
    (super::def::list_items(value).all(|version| !known.contains(&version)) && !value.is_empty())
        .then_some("TLSv1.2 and TLSv1.3 exist here")
}

const fn text(name: &'static str, default: Option<&'static str>, doc: &'static str) -> Def {
    Def::new(name, Kind::Text, default, doc).fixed()
}

const fn secret(name: &'static str, doc: &'static str) -> Def {
    Def::new(name, Kind::Password, None, doc).fixed()
}

/// All of them, by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "allow.everyone.if.no.acl.found",
        Kind::Bool,
        Some("false"),
        "Whether everybody may do everything to what no ACL names.",
    )
    .fixed(),
    text(
        "authorizer.class.name",
        Some(""),
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer: clients may do what ACLs allow. Empty: everybody who can \
         connect may do everything.",
    )
    .refuse(refuse_other_authorizers),
    Def::new(
        "connection.failed.authentication.delay.ms",
        Kind::Int(0, 10_000),
        Some("100"),
        "How long a failed login waits for its answer, ms.",
    )
    .fixed(),
    Def::new(
        "connections.max.reauth.ms",
        Kind::Long(i64::MIN, i64::MAX),
        Some("0"),
        "How long a login holds, ms, before the client must prove again who it is (KIP-368). 0: as long as its connection, or its \
         token.",
    )
    .fixed(),
    Def::new(
        "sasl.enabled.mechanisms",
        Kind::List(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]),
        None,
        "How clients of SASL_PLAINTEXT and SASL_SSL listeners log in. GSSAPI (Kerberos) does not exist here.",
    )
    .fixed(),
    secret(
        "sasl.jaas.config",
        "For PLAIN the users: `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"her password\";`. \
         Users of SCRAM are metadata (`kafka-configs --entity-type users`, `ringlog user`).",
    ),
    text("sasl.oauthbearer.expected.audience", Some(""), "For whom tokens must be: one of these, comma-separated. Empty: for anybody."),
    text("sasl.oauthbearer.expected.issuer", None, "Who must have issued tokens."),
    text("sasl.oauthbearer.jwks.endpoint.url", None, "The public keys that sign tokens: a file with a JWKS document, as file:///PATH. It is read again when it changes."),
    Def::new("sasl.oauthbearer.clock.skew.seconds", Kind::Int(0, 3600), Some("30"), "How much the clock of who issues tokens may differ, in seconds.").fixed(),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "The claim of a token that names the user."),
    Def::new(
        "ssl.cipher.suites",
        Kind::List(&[]),
        Some(""),
        "Cipher suites by their IANA names. Empty: all that are known.",
    )
    .fixed(),
    Def::new(
        "ssl.client.auth",
        Kind::Choice(&["required", "requested", "none"]),
        Some("none"),
        "Whether clients show certificates. On an SSL listener that is who they are.",
    )
    .fixed(),
    Def::new("ssl.enabled.protocols", Kind::List(&[]), Some("TLSv1.2,TLSv1.3"), "Versions of TLS. Older ones do not exist here.")
        .fixed()
        .refuse(refuse_versions),
    secret("ssl.key.password", "The password of the private key, where it has one of its own."),
    secret("ssl.keystore.certificate.chain", "The broker's certificates as PEM text, in place of ssl.keystore.location."),
    secret("ssl.keystore.key", "The broker's private key as PEM text."),
    text(
        "ssl.keystore.location",
        None,
        "The broker's private key and certificates: a PEM, PKCS12 or JKS file, whatever ssl.keystore.type says. It is read again when \
         it changes.",
    ),
    secret("ssl.keystore.password", "The password of that file."),
    text("ssl.principal.mapping.rules", Some("DEFAULT"), "Who somebody is by the name in his certificate: RULE:pattern/replacement/[LU], DEFAULT.")
        .refuse(refuse_rules),
    secret("ssl.truststore.certificates", "Authorities of clients as PEM text, in place of ssl.truststore.location."),
    text("ssl.truststore.location", None, "Authorities whose certificates clients may show: a PEM, PKCS12 or JKS file. It is read again when it changes."),
    secret("ssl.truststore.password", "The password of that file."),
    text("super.users", Some(""), "Who may do everything, whatever ACLs say: `User:admin;User:CN=ops,O=example`."),
];
