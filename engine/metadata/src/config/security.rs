//! What each listener wants of its clients, and who may do what.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use auth::sasl::Mechanism;
use auth::subject::MappingRules;

/// How a listener's connections are kept, by Kafka's names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// Nobody says who he is, and everybody can listen in.
    #[default]
    Plaintext,
    /// Encrypted.
    Ssl,
    /// Clients log in.
    SaslPlaintext,
    /// Both.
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

    /// Whether it is encrypted.
    #[must_use]
    pub fn is_encrypted(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    /// Whether clients log in.
    #[must_use]
    pub fn has_logins(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }
}

/// A text that is not shown.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct RedactedString(pub String);

impl fmt::Debug for RedactedString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(withheld)")
    }
}

/// Where keys or certificates come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreSource {
    /// A file, with its password.
    File {
        /// Its path.
        path: String,
        /// Its password.
        password: Option<RedactedString>,
    },
    /// PEM text in the settings themselves.
    Text(RedactedString),
}

/// How a listener encrypts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// The broker's key and certificates.
    pub keys: StoreSource,
    /// The password of the key.
    pub key_password: Option<RedactedString>,
    /// Whom it trusts.
    pub trusted: Option<StoreSource>,
    /// `ssl.client.auth`.
    pub client_auth: auth::tls::ClientAuth,
    /// `ssl.enabled.protocols`, `ssl.cipher.suites`.
    pub ciphers: auth::tls::Ciphers,
    /// A file of certificates that were taken back.
    pub revoked: Option<String>,
}

/// Where the keys are that sign tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// In this file.
    File(String),
    /// At an address.
    Url {
        /// It begins with `https://` or `http://`.
        url: String,
        /// How often they are fetched.
        refresh: Duration,
        /// The trust store for that server, which replaces the system's CAs.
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

/// What signed tokens are checked by.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenSettings {
    /// Where the public keys are.
    pub keys: KeySource,
    /// What they must say.
    pub rules: auth::token::Rules,
}

/// What a listener wants of its clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerSecurity {
    /// Its protocol.
    pub protocol: Protocol,
    /// How clients log in.
    pub mechanisms: Vec<Mechanism>,
    /// Users of PLAIN, and their passwords.
    pub passwords: BTreeMap<String, RedactedString>,
    /// How long a login holds, for the mechanisms that have a limit.
    pub reauthenticate: BTreeMap<Mechanism, Duration>,
    /// `sasl.server.max.receive.size`.
    pub login_bytes_max: Option<usize>,
    /// How it encrypts.
    pub tls: Option<TlsSettings>,
    /// What signed tokens are checked by.
    pub tokens: Option<TokenSettings>,
    /// Who somebody is by his certificate.
    pub names: MappingRules,
}

/// Who may do what.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SecuritySettings {
    /// Whether ACLs count.
    pub authorizes: bool,
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open: bool,
    /// `connection.failed.authentication.delay.ms`.
    pub refusal_delay: Duration,
    /// One for each listener, in their order.
    pub listeners: Vec<ListenerSecurity>,
    /// `None`: there are no delegation tokens.
    pub delegation: Option<DelegationSettings>,
    /// How brokers encrypt what they say to each other.
    pub interbroker: Option<TlsSettings>,
    /// How `admin.listen` encrypts.
    pub admin: Option<TlsSettings>,
    /// `ringlog.audit.topic`.
    pub audit_topic: Option<String>,
}
