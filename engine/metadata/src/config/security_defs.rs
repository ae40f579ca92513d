//! The table of TLS, SASL and authorization settings, under Kafka's names.
//!
//! Each can be set for a single listener as `listener.name.NAME.SETTING`, and some for a single SASL mechanism as
//! `listener.name.NAME.MECHANISM.SETTING`. See [`super::security_values`].

use super::def::{Def, Kind};

const AUTHORIZERS: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    // The authorizer of older Kafka versions, which makes the same decisions.
    "kafka.security.authorizer.AclAuthorizer",
];

fn refuse_other_authorizers(value: &str) -> Option<&'static str> {
    (!value.is_empty() && !AUTHORIZERS.contains(&value)).then_some(
        "Java classes cannot be loaded, so this authorizer's rules would not be enforced: use the \
         built-in org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    )
}

const PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// Kafka classes whose behavior is built into Ringlog.
const BUILT_IN: [&str; 4] = [
    PRINCIPAL_BUILDER,
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
];

/// The class names of Kafka's JWT validators. None of these classes performs a check that Ringlog lacks.
pub(super) const JWT_VALIDATORS: [&str; 3] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
];

/// The names of Java's standard trust managers.
pub(super) const TRUST_MANAGERS: [&str; 5] = ["PKIX", "SunPKIX", "X509", "X.509", "SunX509"];

fn refuse_plug_ins(value: &str) -> Option<&'static str> {
    (!value.is_empty() && !BUILT_IN.contains(&value)).then_some(
        "Java classes cannot be loaded, so the plug-in's rules would not be enforced: remove this \
            setting",
    )
}

fn refuse_bare_names(value: &str) -> Option<&'static str> {
    value
        .split(';')
        .any(|user| !user.trim().is_empty() && !user.contains(':'))
        .then_some("each principal must have the form User:NAME")
}

fn refuse_versions(value: &str) -> Option<&'static str> {
    let known = ["TLSv1.2", "TLSv1.3"];
    (super::def::list_items(value).all(|version| !known.contains(&version)) && !value.is_empty())
        .then_some("only TLSv1.2 and TLSv1.3 are supported")
}

pub(super) const fn text(name: &'static str, default: Option<&'static str>, doc: &'static str) -> Def {
    Def::new(name, Kind::Text, default, doc).fixed()
}

pub(super) const fn secret(name: &'static str, doc: &'static str) -> Def {
    Def::new(name, Kind::Password, None, doc).fixed()
}

/// The definitions of the security settings, sorted by name.
pub(super) const DEFS: &[Def] = &[
    Def::new(
        "allow.everyone.if.no.acl.found",
        Kind::Bool,
        Some("false"),
        "Whether to allow all operations on a resource that has no ACLs.",
    )
    .fixed(),
    text(
        "authorizer.class.name",
        Some(""),
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs. If empty, every \
         connected client has full access.",
    )
    .refuse(refuse_other_authorizers),
    Def::new("config.providers", Kind::List(&[]), Some(""), "Aliases for placeholders such as `${ALIAS:NAME}`, which are resolved at startup. config.providers.ALIAS.class names Kafka's environment, file or directory provider. The aliases env, file and dir need no declaration."),
    Def::new(
        "connection.failed.authentication.delay.ms",
        Kind::Int(0, i32::MAX),
        Some("100"),
        "How long the response to a failed authentication is delayed.",
    )
    .fixed(),
    Def::new(
        "connections.max.reauth.ms",
        Kind::Long(i64::MIN, i64::MAX),
        Some("0"),
        "How long a SASL session lasts before the client must re-authenticate (KIP-368). With 0 it lasts \
         until the connection closes or its token expires.",
    )
    .fixed(),
    Def::new("delegation.token.expiry.time.ms", Kind::Long(1, i64::MAX), Some("86400000"), "How long a delegation token is valid without renewal.").fixed(),
    Def::new("delegation.token.max.lifetime.ms", Kind::Long(1, i64::MAX), Some("604800000"), "Maximum lifetime of a delegation token, including renewals.").fixed(),
    secret("delegation.token.secret.key", "Enables delegation tokens (KIP-48). Use the same long random string on all brokers. Changing it \
        invalidates all tokens."),
    Def::new("principal.builder.class", Kind::Class, Some(PRINCIPAL_BUILDER), "Only Kafka's default principal builder is supported.").fixed().refuse(refuse_plug_ins),
    Def::new(
        "sasl.enabled.mechanisms",
        Kind::List(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]),
        None,
        "SASL mechanisms for SASL_PLAINTEXT and SASL_SSL listeners. Kerberos is not supported, so \
         enabling GSSAPI on such a listener is an error.",
    )
    .fixed(),
    secret(
        "sasl.jaas.config",
        "Defines the users for PLAIN: `org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_alice=\"password\";`. SCRAM users are stored in the cluster metadata; manage them with \
         `ringlog user` or `kafka-configs --entity-type users`.",
    ),
    Def::new("sasl.oauthbearer.allow.unverified.audience", Kind::Bool, Some("false"), "Accept tokens for any audience if sasl.oauthbearer.expected.audience is not set.").fixed(),
    Def::new("sasl.oauthbearer.allow.unverified.issuer", Kind::Bool, Some("false"), "Accept tokens from any issuer if sasl.oauthbearer.expected.issuer is not set.").fixed(),
    text("sasl.oauthbearer.expected.audience", Some(""), "A token's aud claim must include one of these comma-separated values. Required for OAUTHBEARER."),
    text("sasl.oauthbearer.expected.issuer", None, "A token's iss claim must equal this value. Required for OAUTHBEARER."),
    Def::new("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long(0, i64::MAX), Some("3600000"), "How often the JWKS is refreshed from an HTTP or HTTPS URL. A token signed by an unknown key also \
        triggers a refresh within seconds.").fixed(),
    text("sasl.oauthbearer.jwks.endpoint.url", None, "URL of the JWKS document with the public keys that verify tokens: https://, http:// or \
        file:///PATH. A file is reloaded when it changes."),
    Def::new("sasl.oauthbearer.jwt.validator.class", Kind::Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"), "An OAUTHBEARER listener accepts only Kafka's own validators, and always verifies signatures.").fixed(),
    Def::new("sasl.oauthbearer.clock.skew.seconds", Kind::Int(0, 3600), Some("30"), "Allowed clock skew between the token issuer and the broker.").fixed(),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "The token claim that holds the user name."),
    Def::new("sasl.server.callback.handler.class", Kind::Class, None, "Only Kafka's OAuthBearerValidatorCallbackHandler and PlainServerCallbackHandler are accepted. \
        Credentials are validated in the same way whether or not this is set.").fixed().refuse(refuse_plug_ins),
    Def::new("sasl.server.max.receive.size", Kind::Int(i32::MIN, i32::MAX), Some("524288"), "The largest request before authentication, in bytes. Values above 65536 count as 65536.").fixed(),
    text("security.providers", None, "Java security providers cannot be loaded, so this must be unset if a listener uses TLS or SASL."),
    Def::new(
        "ssl.cipher.suites",
        Kind::List(&[]),
        Some(""),
        "Enabled cipher suites, by IANA name. Empty enables all supported suites.",
    )
    .fixed(),
    Def::new(
        "ssl.client.auth",
        Kind::Choice(&["required", "requested", "none"]),
        Some("none"),
        "Whether clients must present a certificate. On an SSL listener the certificate determines the principal.",
    )
    .fixed(),
    Def::new("ssl.enabled.protocols", Kind::List(&[]), Some("TLSv1.2,TLSv1.3"), "Enabled TLS versions. Versions before TLSv1.2 are not supported.")
        .fixed()
        .refuse(refuse_versions),
    secret("ssl.key.password", "Password for the private key, if it has its own."),
    secret("ssl.keystore.certificate.chain", "The broker's certificate chain as PEM text, as an alternative to ssl.keystore.location."),
    secret("ssl.keystore.key", "The broker's private key as PEM text."),
    text(
        "ssl.keystore.location",
        None,
        "File with the broker's private key and certificate chain. The format (PEM, PKCS12 or JKS) is \
         detected regardless of ssl.keystore.type. The file is reloaded when it changes.",
    ),
    secret("ssl.keystore.password", "Password for ssl.keystore.location."),
    text("ssl.principal.mapping.rules", Some("DEFAULT"), "Rules that map a client certificate's distinguished name to a principal. Each is \
        RULE:pattern/replacement/[LU] or DEFAULT, and the first match applies."),
    text("ssl.trustmanager.algorithm", Some("PKIX"), "A listener that verifies client certificates accepts only Java's standard algorithms, PKIX and SunX509."),
    secret("ssl.truststore.certificates", "Trusted CAs for client certificates as PEM text, as an alternative to ssl.truststore.location."),
    text("ssl.truststore.location", None, "PEM, PKCS12 or JKS file with the trusted CAs for client certificates. It is reloaded when it \
        changes."),
    secret("ssl.truststore.password", "Password for ssl.truststore.location."),
    text("super.users", Some(""), "Semicolon-separated principals that bypass all ACLs, for example \
        `User:admin;User:CN=ops,O=example`.").refuse(refuse_bare_names),
];
