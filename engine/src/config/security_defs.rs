//! Settings of encryption, logins and permissions, under Kafka's names.
//!
//! Each may be set for one listener alone, as `listener.name.NAME.SETTING`, and some for one mechanism of it, as
//! `listener.name.NAME.MECHANISM.SETTING`: see [`super::security_values`].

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

const PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// Classes of Kafka whose work is done here.
const BUILT_IN: [&str; 4] = [
    PRINCIPAL_BUILDER,
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
];

/// Kafka's token validators. None checks more than Ringlog does.
pub(super) const JWT_VALIDATORS: [&str; 3] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
];

/// The names of Java's standard trust managers.
pub(super) const TRUST_MANAGERS: [&str; 5] = ["PKIX", "SunPKIX", "X509", "X.509", "SunX509"];

fn refuse_plug_ins(value: &str) -> Option<&'static str> {
    (!value.is_empty() && !BUILT_IN.contains(&value))
        .then_some("Java classes cannot be loaded, and its rules would not hold: take this setting out")
}

fn refuse_bare_names(value: &str) -> Option<&'static str> {
    value.split(';').any(|user| !user.trim().is_empty() && !user.contains(':')).then_some("write User:NAME")
}

fn refuse_versions(value: &str) -> Option<&'static str> {
    let known = ["TLSv1.2", "TLSv1.3"];
    (super::def::list_items(value).all(|version| !known.contains(&version)) && !value.is_empty())
        .then_some("TLSv1.2 and TLSv1.3 exist here")
}

pub(super) const fn text(name: &'static str, default: Option<&'static str>, doc: &'static str) -> Def {
    Def::new(name, Kind::Text, default, doc).fixed()
}

pub(super) const fn secret(name: &'static str, doc: &'static str) -> Def {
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
    Def::new("config.providers", Kind::List(&[]), Some(""), "Aliases for placeholders such as `${ALIAS:NAME}`, which are resolved at startup. config.providers.ALIAS.class names Kafka's environment, file or directory provider. The aliases env, file and dir need no declaration."),
    Def::new(
        "connection.failed.authentication.delay.ms",
        Kind::Int(0, i32::MAX),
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
    Def::new("delegation.token.expiry.time.ms", Kind::Long(1, i64::MAX), Some("86400000"), "How long a delegation token holds unless it is renewed, ms.").fixed(),
    Def::new("delegation.token.max.lifetime.ms", Kind::Long(1, i64::MAX), Some("604800000"), "How long a delegation token can be renewed, ms.").fixed(),
    secret("delegation.token.secret.key", "Turns delegation tokens on (KIP-48): the same long random text on all brokers. Another one ends all tokens."),
    Def::new("principal.builder.class", Kind::Class, Some(PRINCIPAL_BUILDER), "Kafka's default alone exists.").fixed().refuse(refuse_plug_ins),
    Def::new(
        "sasl.enabled.mechanisms",
        Kind::List(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]),
        None,
        "How clients of SASL_PLAINTEXT and SASL_SSL listeners log in. Such a listener is refused with GSSAPI: Kerberos does not exist here.",
    )
    .fixed(),
    secret(
        "sasl.jaas.config",
        "For PLAIN the users: `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"her password\";`. \
         Users of SCRAM are metadata (`kafka-configs --entity-type users`, `ringlog user`).",
    ),
    Def::new("sasl.oauthbearer.allow.unverified.audience", Kind::Bool, Some("false"), "Accept tokens for any audience if sasl.oauthbearer.expected.audience is not set.").fixed(),
    Def::new("sasl.oauthbearer.allow.unverified.issuer", Kind::Bool, Some("false"), "Accept tokens from any issuer if sasl.oauthbearer.expected.issuer is not set.").fixed(),
    text("sasl.oauthbearer.expected.audience", Some(""), "A token's aud claim must include one of these comma-separated values. Required for OAUTHBEARER."),
    text("sasl.oauthbearer.expected.issuer", None, "A token's iss claim must equal this value. Required for OAUTHBEARER."),
    Def::new("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long(0, i64::MAX), Some("3600000"), "How often the keys are fetched from an address, ms; also within seconds of a token that no known key signed.").fixed(),
    text("sasl.oauthbearer.jwks.endpoint.url", None, "The public keys that sign tokens, a JWKS document: at an https:// or http:// address, or in file:///PATH, which is read again when it changes."),
    Def::new("sasl.oauthbearer.jwt.validator.class", Kind::Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"), "An OAUTHBEARER listener accepts only Kafka's own validators, and always verifies signatures.").fixed(),
    Def::new("sasl.oauthbearer.clock.skew.seconds", Kind::Int(0, 3600), Some("30"), "How much the clock of who issues tokens may differ, in seconds.").fixed(),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "The claim of a token that names the user."),
    Def::new("sasl.server.callback.handler.class", Kind::Class, None, "Kafka's OAuthBearerValidatorCallbackHandler may be named: tokens are checked so with or without it.").fixed().refuse(refuse_plug_ins),
    Def::new("sasl.server.max.receive.size", Kind::Int(i32::MIN, i32::MAX), Some("524288"), "The largest request before authentication, in bytes. Values above 65536 count as 65536.").fixed(),
    text("security.providers", None, "Java security providers cannot be loaded, so this must be unset if a listener uses TLS or SASL."),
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
    text("ssl.principal.mapping.rules", Some("DEFAULT"), "Who somebody is by the name in his certificate: RULE:pattern/replacement/[LU], DEFAULT."),
    text("ssl.trustmanager.algorithm", Some("PKIX"), "A listener that verifies client certificates accepts only Java's standard algorithms, PKIX and SunX509."),
    secret("ssl.truststore.certificates", "Authorities of clients as PEM text, in place of ssl.truststore.location."),
    text("ssl.truststore.location", None, "Authorities whose certificates clients may show: a PEM, PKCS12 or JKS file. It is read again when it changes."),
    secret("ssl.truststore.password", "The password of that file."),
    text("super.users", Some(""), "Who may do everything, whatever ACLs say: `User:admin;User:CN=ops,O=example`.").refuse(refuse_bare_names),
];
