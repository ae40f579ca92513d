//! The Java, librdkafka and rpk names of each client setting.

/// A client setting, independent of the name used for it. [`ALL`] describes each one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Key {
    Brokers,
    ClientId,
    Protocol,
    TlsEnabled,
    TrustFile,
    TrustText,
    TrustPassword,
    StoreFile,
    StorePassword,
    CertificateFile,
    CertificateText,
    PrivateFile,
    PrivateText,
    PrivatePassword,
    Identification,
    Verifies,
    SkipsVerifying,
    Versions,
    Suites,
    Mechanism,
    Jaas,
    User,
    Password,
    TokenAuth,
    Token,
    TokenUrl,
}

/// Every setting with its names and description.
pub(super) const ALL: &[(Key, &[&str], &str)] = &[
    (
        Key::Brokers,
        &["bootstrap.servers", "metadata.broker.list", "brokers"],
        "Bootstrap brokers; --brokers takes precedence",
    ),
    (Key::ClientId, &["client.id"], "Client ID used for quotas and in broker logs"),
    (
        Key::Protocol,
        &["security.protocol"],
        "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; inferred from other settings by default",
    ),
    (Key::TlsEnabled, &["tls.enabled"], "Set to true to use TLS"),
    (
        Key::TrustFile,
        &["ssl.truststore.location", "ssl.ca.location", "tls.ca"],
        "Trusted CAs: a PEM, PKCS12 or JKS file, or a directory; defaults to the system's CAs",
    ),
    (Key::TrustText, &["ssl.truststore.certificates", "ssl.ca.pem"], "Trusted CAs as PEM text"),
    (Key::TrustPassword, &["ssl.truststore.password"], "Truststore password"),
    (Key::StoreFile, &["ssl.keystore.location"], "Client key and certificate: PEM, PKCS12 or JKS"),
    (Key::StorePassword, &["ssl.keystore.password"], "Keystore password"),
    (Key::CertificateFile, &["ssl.certificate.location", "tls.cert"], "Client certificate: a PEM file"),
    (
        Key::CertificateText,
        &["ssl.keystore.certificate.chain", "ssl.certificate.pem"],
        "Client certificate as PEM text",
    ),
    (Key::PrivateFile, &["ssl.key.location", "tls.key"], "Client private key: a PEM file"),
    (Key::PrivateText, &["ssl.keystore.key", "ssl.key.pem"], "Client private key as PEM text"),
    (Key::PrivatePassword, &["ssl.key.password"], "Private key password"),
    (
        Key::Identification,
        &["ssl.endpoint.identification.algorithm"],
        "Set to none or leave empty to skip host name verification",
    ),
    (Key::Verifies, &["enable.ssl.certificate.verification"], "Only true is supported"),
    (Key::SkipsVerifying, &["tls.insecure_skip_verify"], "Only false is supported"),
    (Key::Versions, &["ssl.enabled.protocols"], "TLSv1.2, TLSv1.3"),
    (Key::Suites, &["ssl.cipher.suites"], "Cipher suites by their IANA names"),
    (
        Key::Mechanism,
        &["sasl.mechanism", "sasl.mechanisms"],
        "PLAIN, SCRAM-SHA-256 (the default with a password), SCRAM-SHA-512 or OAUTHBEARER",
    ),
    (Key::Jaas, &["sasl.jaas.config"], "JAAS login module with the username, password and tokenauth options"),
    (Key::User, &["sasl.username", "user"], "SASL user name"),
    (Key::Password, &["sasl.password", "pass"], "SASL password"),
    (
        Key::TokenAuth,
        &["sasl.tokenauth", "tokenauth"],
        "Set to true if the user name and password are a delegation token's ID and HMAC",
    ),
    (Key::Token, &["sasl.oauthbearer.token", "token"], "Signed OAUTHBEARER token"),
    (
        Key::TokenUrl,
        &["sasl.oauthbearer.token.endpoint.url"],
        "file:PATH of a signed token, read again for each authentication",
    ),
];

/// Settings that Java's client needs but that this client detects automatically. They are ignored.
pub(super) const NEEDLESS: [&str; 4] =
    ["ssl.truststore.type", "ssl.keystore.type", "ssl.protocol", "sasl.login.callback.handler.class"];

/// Looks up a setting by name.
pub(super) fn key(name: &str) -> Option<Key> {
    ALL.iter().find(|(_, names, _)| names.contains(&name)).map(|(key, ..)| *key)
}

/// Returns a name from a property file for display, or a placeholder if it does not look like a setting name. Such a
/// name may be part of a secret, because a secret that is pasted without line continuations is parsed as a series of
/// names.
pub fn displayed(name: &str) -> &str {
    let is_plausible = (name.contains('.') || ["acks", "debug", "partitioner", "retries"].contains(&name))
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c));
    if is_plausible || key(name).is_some() { name } else { "[hidden]" }
}

/// Returns the known name closest to `name`, for a "did you mean" suggestion.
pub(super) fn nearest(name: &str) -> Option<&'static str> {
    let known = ALL.iter().flat_map(|(_, names, _)| names.iter());
    let (edits, meant) = known.map(|known| (strsim::damerau_levenshtein(name, known), *known)).min()?;
    (edits <= 2).then_some(meant)
}

/// Returns whether a client or broker setting holds a secret. Matches by suffix, because settings can have a listener
/// prefix.
pub(super) fn is_secret(name: &str) -> bool {
    let endings = [
        "pass",
        "password",
        "passphrase",
        "secret",
        "secret.key",
        "secret.access.key",
        "secret_access_key",
        "token",
        "jaas.config",
        "keystore.key",
        "key.pem",
    ];
    let name = name.trim().to_ascii_lowercase();
    endings.iter().any(|ending| name.ends_with(ending))
}
