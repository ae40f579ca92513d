//! The resolved TLS, authentication and authorization settings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use auth::sasl::Mechanism;
use auth::subject::MappingRules;

/// A listener's security protocol, as in Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// Neither authentication nor encryption.
    #[default]
    Plaintext,
    /// TLS encryption without SASL authentication.
    Ssl,
    /// SASL authentication without encryption.
    SaslPlaintext,
    /// SASL authentication over TLS.
    SaslSsl,
}

impl Protocol {
    pub(super) fn named(name: &str) -> Option<Protocol> {
        match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Protocol::Plaintext),
            "SSL" => Some(Protocol::Ssl),
            "SASL_PLAINTEXT" => Some(Protocol::SaslPlaintext),
            "SASL_SSL" => Some(Protocol::SaslSsl),
            _ => None,
        }
    }

    /// Returns whether the protocol uses TLS.
    #[must_use]
    pub fn is_encrypted(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    /// Returns whether the protocol uses SASL authentication.
    #[must_use]
    pub fn has_logins(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }
}

/// A secret string that is hidden in `Debug` output.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct RedactedString(pub String);

impl fmt::Debug for RedactedString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(withheld)")
    }
}

/// The source of a key store or trust store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreSource {
    /// A store in a file.
    File {
        /// The path of the file.
        path: String,
        /// The store's password.
        password: Option<RedactedString>,
    },
    /// PEM text given directly in the settings.
    Text(RedactedString),
}

/// The TLS settings of a listener or port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// The broker's private key and certificate chain.
    pub keys: StoreSource,
    /// The private key's password.
    pub key_password: Option<RedactedString>,
    /// The trust store for verifying peer certificates.
    pub trusted: Option<StoreSource>,
    /// `ssl.client.auth`.
    pub client_auth: auth::tls::ClientAuth,
    /// `ssl.enabled.protocols` and `ssl.cipher.suites`.
    pub ciphers: auth::tls::Ciphers,
    /// The path of a certificate revocation list.
    pub revoked: Option<String>,
}

/// The source of the public keys (JWKS) that verify OAUTHBEARER tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// A local file.
    File(String),
    /// An HTTP or HTTPS endpoint.
    Url {
        /// The URL, starting with `https://` or `http://`.
        url: String,
        /// How often the keys are fetched again.
        refresh: Duration,
        /// The trust store for verifying the JWKS server's certificate. It replaces the system's CAs.
        trusted: Option<StoreSource>,
    },
}

/// Delegation tokens (KIP-48).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationSettings {
    /// `delegation.token.secret.key`.
    pub secret_key: RedactedString,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_ms: i64,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms_max: i64,
}

/// The settings for validating OAUTHBEARER tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenSettings {
    /// The source of the public keys.
    pub keys: KeySource,
    /// The rules that a token's JWT claims must satisfy.
    pub rules: auth::token::Rules,
}

/// The security settings of one listener.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerSecurity {
    /// The security protocol.
    pub protocol: Protocol,
    /// The enabled SASL mechanisms.
    pub mechanisms: Vec<Mechanism>,
    /// The passwords of SASL/PLAIN users, by user name.
    pub passwords: BTreeMap<String, RedactedString>,
    /// The session lifetime before re-authentication, for each mechanism that has a limit.
    pub reauthenticate: BTreeMap<Mechanism, Duration>,
    /// `sasl.server.max.receive.size`.
    pub login_bytes_max: Option<usize>,
    /// The TLS settings, if the listener is encrypted.
    pub tls: Option<TlsSettings>,
    /// The token validation settings, if OAUTHBEARER is enabled.
    pub tokens: Option<TokenSettings>,
    /// The rules that map a client certificate to a principal.
    pub names: MappingRules,
}

/// A broker's security settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SecuritySettings {
    /// Whether ACLs are enforced.
    pub authorizes: bool,
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open: bool,
    /// `connection.failed.authentication.delay.ms`.
    pub refusal_delay: Duration,
    /// The settings of each listener, in the order of `listeners`.
    pub listeners: Vec<ListenerSecurity>,
    /// The delegation token settings, or `None` if delegation tokens are disabled.
    pub delegation: Option<DelegationSettings>,
    /// The TLS settings for inter-broker connections.
    pub interbroker: Option<TlsSettings>,
    /// The TLS settings for `admin.listen`.
    pub admin: Option<TlsSettings>,
    /// `ringlog.audit.topic`.
    pub audit_topic: Option<String>,
}
