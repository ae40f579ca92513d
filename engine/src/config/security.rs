//! What each listener wants of its clients, and who may do what.
//!
//! A setting for one listener (`listener.name.NAME.SETTING`) wins over the one for all; one for a mechanism
//! (`listener.name.NAME.MECHANISM.SETTING`) over both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use auth::jaas::LoginModule;
use auth::sasl::Mechanism;
use auth::subject::MappingRules;

use super::def::{ConfigError, Def, list_items};
use super::listener::Listener;
use super::security_defs;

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
    fn named(name: &str) -> Option<Protocol> {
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
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(withheld)")
    }
}

/// Where keys or certificates come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Store {
    /// A file, with its password.
    File {
        /// Its path.
        path: String,
        /// Its password.
        password: Option<Hidden>,
    },
    /// PEM text in the settings themselves.
    Text(Hidden),
}

/// How a listener encrypts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// The broker's key and certificates.
    pub keys: Store,
    /// The password of the key.
    pub key_password: Option<Hidden>,
    /// Whom it trusts.
    pub trusted: Option<Store>,
    /// `ssl.client.auth`.
    pub client_auth: auth::tls::ClientAuth,
    /// `ssl.enabled.protocols`, `ssl.cipher.suites`.
    pub ciphers: auth::tls::Ciphers,
    /// A file of certificates that were taken back.
    pub revoked: Option<String>,
}

/// What signed tokens are checked by.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenSettings {
    /// The file with the public keys.
    pub keys: String,
    /// What they must say.
    pub rules: auth::token::Rules,
}

/// What a listener wants of its clients.
#[derive(Clone, Debug, Default)]
pub struct ListenerSecurity {
    /// Its protocol.
    pub protocol: Protocol,
    /// How clients log in.
    pub mechanisms: Vec<Mechanism>,
    /// Users of PLAIN, and their passwords.
    pub passwords: BTreeMap<String, Hidden>,
    /// How long a login holds.
    pub reauthenticate: Option<Duration>,
    /// How it encrypts.
    pub tls: Option<TlsSettings>,
    /// What signed tokens are checked by.
    pub tokens: Option<TokenSettings>,
    /// Who somebody is by his certificate.
    pub names: MappingRules,
}

impl PartialEq for ListenerSecurity {
    fn eq(&self, other: &ListenerSecurity) -> bool {
        // Rules are patterns, which cannot be compared; their texts never change while a broker runs.
        (self.protocol, &self.mechanisms, &self.passwords, self.reauthenticate, &self.tls, &self.tokens)
            == (
                other.protocol,
                &other.mechanisms,
                &other.passwords,
                other.reauthenticate,
                &other.tls,
                &other.tokens,
            )
    }
}

impl Eq for ListenerSecurity {}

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
}

/// What every setting of one listener begins with.
const PREFIX: &str = "listener.name.";

/// The definition of a setting for one listener; `None` where the name is no such one, or of one that has no effect for a
/// listener alone.
pub(super) fn of_listener(name: &str) -> Option<&'static Def> {
    let rest = name.strip_prefix(PREFIX)?;
    let is = |def: &&Def| {
        rest.strip_suffix(def.name).is_some_and(|listener| listener.len() > 1 && listener.ends_with('.'))
    };
    // `ssl.key.password` ends like `ssl.key.password` alone: the longest name is meant.
    security_defs::DEFS.iter().filter(is).max_by_key(|def| def.name.len())
}

/// Finds a setting's value in the narrowest place.
struct Values<'a> {
    of_all: &'a dyn Fn(&str) -> Option<String>,
    of_listeners: &'a BTreeMap<String, String>,
    listener: String,
}

impl Values<'_> {
    fn get(&self, name: &str) -> Option<String> {
        let own = self.of_listeners.get(&format!("{PREFIX}{}.{name}", self.listener)).cloned();
        own.or_else(|| (self.of_all)(name)).filter(|value| !value.is_empty())
    }

    fn of_mechanism(&self, mechanism: Mechanism, name: &str) -> Option<String> {
        let mechanism = mechanism.name().to_ascii_lowercase();
        let own = self.of_listeners.get(&format!("{PREFIX}{}.{mechanism}.{name}", self.listener)).cloned();
        own.filter(|value| !value.is_empty()).or_else(|| self.get(name))
    }

    fn list(&self, name: &str) -> Vec<String> {
        self.get(name).iter().flat_map(|value| list_items(value)).map(str::to_owned).collect()
    }

    fn hidden(&self, name: &str) -> Option<Hidden> {
        self.get(name).map(Hidden)
    }

    fn store(&self, of: &str, texts: &[&str]) -> Option<Store> {
        let texts: Vec<String> = texts.iter().filter_map(|name| self.get(name)).collect();
        if !texts.is_empty() {
            return Some(Store::Text(Hidden(texts.join("\n"))));
        }
        let path = self.get(&format!("{of}.location"))?;
        Some(Store::File { path, password: self.hidden(&format!("{of}.password")) })
    }

    fn tls(&self, protocol: &str) -> Result<TlsSettings, ConfigError> {
        let keys = self.store("ssl.keystore", &["ssl.keystore.key", "ssl.keystore.certificate.chain"]);
        let Some(keys) = keys else {
            let reason = format!(
                "listener {} is {protocol}, and has no key: name the file with the broker's private key and certificates",
                self.listener.to_ascii_uppercase()
            );
            return Err(ConfigError::new("ssl.keystore.location", "", reason));
        };
        let client_auth = match self.get("ssl.client.auth").as_deref() {
            Some("required") => auth::tls::ClientAuth::Required,
            Some("requested") => auth::tls::ClientAuth::Requested,
            _ => auth::tls::ClientAuth::None,
        };
        let trusted = self.store("ssl.truststore", &["ssl.truststore.certificates"]);
        if trusted.is_none() && client_auth != auth::tls::ClientAuth::None {
            let reason = "clients are to show certificates, and nobody says whose count: name a file with their authorities";
            return Err(ConfigError::new("ssl.truststore.location", "", reason));
        }
        let ciphers = auth::tls::Ciphers {
            versions: self.list("ssl.enabled.protocols"),
            suites: self.list("ssl.cipher.suites"),
        };
        let revoked = self.get("ringlog.ssl.crl.location");
        Ok(TlsSettings {
            keys,
            key_password: self.hidden("ssl.key.password"),
            trusted,
            client_auth,
            ciphers,
            revoked,
        })
    }

    fn logins(&self, out: &mut ListenerSecurity) -> Result<(), ConfigError> {
        const MECHANISMS: &str = "sasl.enabled.mechanisms";
        const JAAS: &str = "sasl.jaas.config";
        const KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url";
        let listener = self.listener.to_ascii_uppercase();
        out.mechanisms = self.list(MECHANISMS).iter().filter_map(|name| Mechanism::named(name)).collect();
        if out.mechanisms.is_empty() {
            let reason = format!("clients of listener {listener} log in: say how, as in SCRAM-SHA-512");
            return Err(ConfigError::new(MECHANISMS, "", reason));
        }
        if out.mechanisms.contains(&Mechanism::Plain) {
            let jaas = self.of_mechanism(Mechanism::Plain, JAAS).unwrap_or_default();
            let refuse = |reason: String| ConfigError::new(JAAS, "(withheld)", reason);
            let module = LoginModule::parse(&jaas).map_err(|why| {
                refuse(format!(
                    "{why}: for PLAIN write org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_NAME=\"PASSWORD\";"
                ))
            })?;
            let users = module.users().map(|(user, password)| (user.to_owned(), Hidden(password.to_owned())));
            out.passwords = users.collect();
        }
        let reauthenticate = self.get("connections.max.reauth.ms").and_then(|ms| ms.parse().ok());
        out.reauthenticate = reauthenticate.filter(|&ms: &u64| ms > 0).map(Duration::from_millis);
        if out.mechanisms.contains(&Mechanism::OAuthBearer) {
            let url = self.get(KEYS).unwrap_or_default();
            let Some(path) = url.strip_prefix("file://") else {
                let reason =
                    "OAUTHBEARER checks signatures: name a file with the public keys, as file:///PATH";
                return Err(ConfigError::new(KEYS, &url, reason));
            };
            let skew = self.get("sasl.oauthbearer.clock.skew.seconds").and_then(|s| s.parse().ok());
            out.tokens = Some(TokenSettings {
                keys: path.to_owned(),
                rules: auth::token::Rules {
                    issuer: self.get("sasl.oauthbearer.expected.issuer"),
                    audiences: self.list("sasl.oauthbearer.expected.audience"),
                    skew_seconds: skew.unwrap_or(30),
                    subject_claim: self
                        .get("sasl.oauthbearer.sub.claim.name")
                        .unwrap_or_else(|| "sub".into()),
                },
            });
        }
        Ok(())
    }
}

/// Resolves all of it. `map` is `listener.security.protocol.map`.
pub(super) fn resolve(
    listeners: &[Listener],
    map: &str,
    of_all: &dyn Fn(&str) -> Option<String>,
    of_listeners: &BTreeMap<String, String>,
) -> Result<SecuritySettings, ConfigError> {
    let mut out = SecuritySettings {
        authorizes: of_all("authorizer.class.name").is_some_and(|name| !name.is_empty()),
        super_users: of_all("super.users")
            .iter()
            .flat_map(|users| users.split(';'))
            .map(|user| user.trim().to_owned())
            .filter(|user| !user.is_empty())
            .collect(),
        is_open: of_all("allow.everyone.if.no.acl.found").is_some_and(|v| v.eq_ignore_ascii_case("true")),
        refusal_delay: Duration::from_millis(
            of_all("connection.failed.authentication.delay.ms").and_then(|ms| ms.parse().ok()).unwrap_or(100),
        ),
        listeners: Vec::with_capacity(listeners.len()),
    };
    let protocols = protocols(map)?;
    for listener in listeners {
        let protocol = protocols.iter().find(|(of, _)| listener.name.eq_ignore_ascii_case(of));
        let Some(&(_, protocol)) = protocol else {
            let reason = format!("listener {0} has no protocol; add {0}:PLAINTEXT", listener.name);
            return Err(ConfigError::new(MAP, map, reason));
        };
        let values = Values { of_all, of_listeners, listener: listener.name.to_ascii_lowercase() };
        let mut security = ListenerSecurity { protocol, ..ListenerSecurity::default() };
        if protocol.is_encrypted() {
            security.tls = Some(values.tls(if protocol == Protocol::Ssl { "SSL" } else { "SASL_SSL" })?);
            let rules = values.get("ssl.principal.mapping.rules").unwrap_or_default();
            security.names = MappingRules::parse(&rules).expect("checked by its definition");
        }
        if protocol.has_logins() {
            values.logins(&mut security)?;
        }
        out.listeners.push(security);
    }
    Ok(out)
}

const MAP: &str = "listener.security.protocol.map";

fn protocols(map: &str) -> Result<Vec<(&str, Protocol)>, ConfigError> {
    let refuse = |reason: String| ConfigError::new(MAP, map, reason);
    let protocol = |item| -> Result<(&str, Protocol), ConfigError> {
        let (name, protocol) =
            str::split_once(item, ':').ok_or_else(|| refuse(format!("{item:?} is not NAME:PROTOCOL")))?;
        let known = Protocol::named(protocol.trim());
        let known = known.ok_or_else(|| {
            refuse(format!("{protocol:?} is none of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL"))
        })?;
        Ok((name.trim(), known))
    };
    list_items(map).map(protocol).collect()
}
