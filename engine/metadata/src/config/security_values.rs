//! Resolves the security settings.
//!
//! A per-mechanism setting (`listener.name.NAME.MECHANISM.SETTING`) overrides a per-listener setting
//! (`listener.name.NAME.SETTING`), which overrides the broker-wide one.

use std::collections::BTreeMap;
use std::time::Duration;

use auth::jaas::LoginModule;
use auth::sasl::Mechanism;
use auth::subject::MappingRules;
use auth::tls::{Ciphers, ClientAuth};

use super::def::{ConfigError, Def, list_items};
use super::listener::Listener;
use super::security::{
    DelegationSettings, KeySource, ListenerSecurity, Protocol, RedactedString, SecuritySettings, StoreSource,
    TlsSettings, TokenSettings,
};
use super::security_defs::{self, JWT_VALIDATORS, TRUST_MANAGERS};

/// The prefix of per-listener settings.
const PREFIX: &str = "listener.name.";

const JAAS: &str = "sasl.jaas.config";

/// Returns the definition of a per-listener security setting, or `None` if `name` is not one.
pub(super) fn of_listener(name: &str) -> Option<&'static Def> {
    let rest = name.strip_prefix(PREFIX)?;
    let is = |def: &&Def| {
        rest.strip_suffix(def.name).is_some_and(|listener| listener.len() > 1 && listener.ends_with('.'))
    };
    // If several setting names match the end of `name`, use the longest.
    security_defs::DEFS.iter().filter(is).max_by_key(|def| def.name.len())
}

/// Looks up settings for one listener, preferring the most specific value.
struct Values<'a> {
    of_all: &'a dyn Fn(&str) -> Option<String>,
    of_listeners: &'a BTreeMap<String, String>,
    listener: String,
}

impl Values<'_> {
    fn own(&self, name: &str) -> Option<String> {
        self.of_listeners.get(&format!("{PREFIX}{}.{name}", self.listener)).cloned()
    }

    fn get(&self, name: &str) -> Option<String> {
        self.own(name).or_else(|| (self.of_all)(name)).filter(|value| !value.is_empty())
    }

    fn of_mechanism(&self, mechanism: Mechanism, name: &str) -> Option<String> {
        let mechanism = mechanism.name().to_ascii_lowercase();
        let own = self.own(&format!("{mechanism}.{name}"));
        own.filter(|value| !value.is_empty()).or_else(|| self.get(name))
    }

    fn list(&self, name: &str) -> Vec<String> {
        self.get(name).iter().flat_map(|value| list_items(value)).map(str::to_owned).collect()
    }

    fn hidden(&self, name: &str) -> Option<RedactedString> {
        self.get(name).map(RedactedString)
    }

    fn store(&self, of: &str, texts: &[&str]) -> Option<StoreSource> {
        let texts: Vec<String> = texts.iter().filter_map(|name| self.get(name)).collect();
        let has_own_file = self.own(&format!("{of}.location")).is_some_and(|path| !path.is_empty());
        if !texts.is_empty() && !has_own_file {
            return Some(StoreSource::Text(RedactedString(texts.join("\n"))));
        }
        let path = self.get(&format!("{of}.location"))?;
        Some(StoreSource::File { path, password: self.hidden(&format!("{of}.password")) })
    }

    fn tls(&self, protocol: Protocol) -> Result<TlsSettings, ConfigError> {
        let keys = self.store("ssl.keystore", &["ssl.keystore.key", "ssl.keystore.certificate.chain"]);
        let Some(keys) = keys else {
            let reason = format!(
                "listener {} uses TLS but has no key store: specify the file with the broker's private \
                 key and certificate chain",
                self.listener.to_ascii_uppercase()
            );
            return Err(ConfigError::new("ssl.keystore.location", "", reason));
        };
        // On a SASL listener, only the per-listener `ssl.client.auth` applies (KIP-684).
        let asked =
            if protocol.has_logins() { self.own("ssl.client.auth") } else { self.get("ssl.client.auth") };
        let client_auth = match asked.as_deref() {
            Some("required") => ClientAuth::Required,
            Some("requested") => ClientAuth::Requested,
            _ => ClientAuth::None,
        };
        let trusted = self.store("ssl.truststore", &["ssl.truststore.certificates"]);
        if trusted.is_none() && client_auth != ClientAuth::None {
            let reason = "ssl.client.auth requires a trust store: specify the file with the trusted CA \
                certificates";
            return Err(ConfigError::new("ssl.truststore.location", "", reason));
        }
        if client_auth != ClientAuth::None {
            const ALGORITHM: &str = "ssl.trustmanager.algorithm";
            refuse_plug_in(ALGORITHM, self.get(ALGORITHM), &TRUST_MANAGERS)?;
        }
        let ciphers =
            Ciphers { versions: self.list("ssl.enabled.protocols"), suites: self.list("ssl.cipher.suites") };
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

    /// Resolves the TLS settings of the `admin` or `interbroker` port. These ports do not inherit the listeners'
    /// stores, so they never trust client CAs by accident.
    fn tls_of_port(&self, port: &str) -> Result<Option<TlsSettings>, ConfigError> {
        let trusted = self.store(&format!("{port}.ssl.truststore"), &[]);
        let Some(keys) = self.store(&format!("{port}.ssl.keystore"), &[]) else {
            let missing = |_| {
                Err(ConfigError::new(
                    &format!("{port}.ssl.keystore.location"),
                    "",
                    "a key store is required when the port has a trust store",
                ))
            };
            return trusted.map_or(Ok(None), missing);
        };
        Ok(Some(TlsSettings {
            keys,
            key_password: None,
            client_auth: if trusted.is_some() { ClientAuth::Required } else { ClientAuth::None },
            trusted,
            ciphers: Ciphers::default(),
            revoked: self.get("ringlog.ssl.crl.location"),
        }))
    }

    fn interbroker(&self) -> Result<Option<TlsSettings>, ConfigError> {
        let Some(mut tls) = self.tls_of_port("interbroker")? else { return Ok(None) };
        if tls.trusted.is_none() {
            let reason = "inter-broker TLS requires a trust store: specify the file with the certificate of the \
                brokers' CA";
            return Err(ConfigError::new("interbroker.ssl.truststore.location", "", reason));
        }
        tls.ciphers.versions = vec!["TLSv1.3".to_owned()];
        Ok(Some(tls))
    }

    fn delegation(&self) -> Option<DelegationSettings> {
        Some(DelegationSettings {
            secret_key: self.hidden("delegation.token.secret.key")?,
            renewal_ms: self.get("delegation.token.expiry.time.ms")?.parse().ok()?,
            lifetime_ms_max: self.get("delegation.token.max.lifetime.ms")?.parse().ok()?,
        })
    }

    fn logins(&self, out: &mut ListenerSecurity) -> Result<(), ConfigError> {
        const MECHANISMS: &str = "sasl.enabled.mechanisms";
        let listener = self.listener.to_ascii_uppercase();
        if self.list(MECHANISMS).iter().any(|name| name == "GSSAPI") {
            let reason =
                format!("Kerberos is not supported: use SCRAM-SHA-512 or OAUTHBEARER on listener {listener}");
            return Err(ConfigError::new(MECHANISMS, "GSSAPI", reason));
        }
        out.mechanisms = self.list(MECHANISMS).iter().filter_map(|name| Mechanism::named(name)).collect();
        if out.mechanisms.is_empty() {
            let reason = format!(
                "listener {listener} uses SASL but has no mechanism: enable one, such as SCRAM-SHA-512"
            );
            return Err(ConfigError::new(MECHANISMS, "", reason));
        }
        if out.mechanisms.contains(&Mechanism::Plain) {
            let module = self.login_module(Mechanism::Plain, "PlainLoginModule")?.ok_or_else(|| {
                let reason = format!(
                    "listener {listener} has no users for PLAIN: write \
                     org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\"; here or in the \
                     listener's section of the JAAS file"
                );
                ConfigError::new(JAAS, "(withheld)", reason)
            })?;
            let users =
                module.users().map(|(user, password)| (user.to_owned(), RedactedString(password.to_owned())));
            out.passwords = users.collect();
        }
        for &mechanism in &out.mechanisms {
            let ms = self.of_mechanism(mechanism, "connections.max.reauth.ms").and_then(|ms| ms.parse().ok());
            out.reauthenticate
                .extend(ms.filter(|&ms| ms > 0).map(|ms| (mechanism, Duration::from_millis(ms))));
        }
        out.login_bytes_max = self.get("sasl.server.max.receive.size").and_then(|bytes| bytes.parse().ok());
        out.tokens = out.mechanisms.contains(&Mechanism::OAuthBearer).then(|| self.tokens()).transpose()?;
        Ok(())
    }

    fn tokens(&self) -> Result<TokenSettings, ConfigError> {
        let get = |name: &str| self.of_mechanism(Mechanism::OAuthBearer, &format!("sasl.oauthbearer.{name}"));
        let number = |name: &str| get(name).and_then(|text| text.parse::<i64>().ok()).unwrap_or_default();
        let url = get("jwks.endpoint.url").unwrap_or_default();
        let keys = match url.split_once(':') {
            Some(("file", path)) => KeySource::File(path.strip_prefix("//").unwrap_or(path).to_owned()),
            Some(("https" | "http", _)) => KeySource::Url {
                refresh: Duration::from_millis(number("jwks.endpoint.refresh.ms").unsigned_abs()),
                trusted: self.issuer_store()?,
                url,
            },
            _ => {
                let reason =
                    "OAUTHBEARER requires a JWKS URL to verify signatures, as https://… or file:///PATH";
                return Err(ConfigError::new("sasl.oauthbearer.jwks.endpoint.url", &url, reason));
            }
        };
        let rules = auth::token::Rules {
            issuer: get("expected.issuer"),
            audiences: list_items(&get("expected.audience").unwrap_or_default()).map(str::to_owned).collect(),
            skew_seconds: number("clock.skew.seconds"),
            subject_claim: get("sub.claim.name").unwrap_or_else(|| "sub".into()),
        };
        refuse_plug_in("sasl.oauthbearer.jwt.validator.class", get("jwt.validator.class"), &JWT_VALIDATORS)?;
        for (claim, is_checked) in
            [("issuer", rules.issuer.is_some()), ("audience", !rules.audiences.is_empty())]
        {
            let opt_out = format!("allow.unverified.{claim}");
            if !is_checked && !get(&opt_out).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
                let reason = format!(
                    "OAUTHBEARER requires it; to accept any {claim}, set sasl.oauthbearer.{opt_out}=true"
                );
                return Err(ConfigError::new(&format!("sasl.oauthbearer.expected.{claim}"), "", reason));
            }
        }
        Ok(TokenSettings { keys, rules })
    }

    /// Returns the trust store for the JWKS endpoint. As in Kafka, it is set in the options of the mechanism's JAAS
    /// entry (KIP-768).
    fn issuer_store(&self) -> Result<Option<StoreSource>, ConfigError> {
        let Some(module) = self.login_module(Mechanism::OAuthBearer, "OAuthBearerLoginModule")? else {
            return Ok(None);
        };
        let option = |name| module.option(name).map(str::to_owned);
        let password = option("ssl.truststore.password").map(RedactedString);
        let file = option("ssl.truststore.location").map(|path| StoreSource::File { path, password });
        Ok(file.or_else(|| option("ssl.truststore.certificates").map(RedactedString).map(StoreSource::Text)))
    }

    fn login_module(&self, mechanism: Mechanism, class: &str) -> Result<Option<LoginModule>, ConfigError> {
        LoginModule::find(&self.of_mechanism(mechanism, JAAS).unwrap_or_default(), class).map_err(|why| {
            ConfigError::new(JAAS, "(withheld)", format!("{why}: write {class} required NAME=\"VALUE\";"))
        })
    }

    fn mapping_rules(&self) -> Result<MappingRules, ConfigError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let rules = self.get(RULES).unwrap_or_default();
        MappingRules::parse(&rules).map_err(|reason| ConfigError::new(RULES, &rules, reason))
    }
}

/// Rejects a setting that selects a custom Java class. Ringlog cannot run the class, and ignoring it could admit
/// clients that Kafka would reject.
fn refuse_plug_in(name: &str, value: Option<String>, built_in: &[&str]) -> Result<(), ConfigError> {
    match value {
        Some(value) if !built_in.iter().any(|known| known.eq_ignore_ascii_case(&value)) => {
            let reason = "Java classes cannot be loaded, so its checks would not run: remove this setting";
            Err(ConfigError::new(name, &value, reason))
        }
        _ => Ok(()),
    }
}

/// Resolves all security settings. `map` is `listener.security.protocol.map`.
pub(super) fn resolve(
    listeners: &[Listener],
    map: &str,
    of_all: &dyn Fn(&str) -> Option<String>,
    of_listeners: &BTreeMap<String, String>,
) -> Result<SecuritySettings, ConfigError> {
    let all = Values { of_all, of_listeners, listener: String::new() };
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
        delegation: all.delegation(),
        interbroker: all.interbroker()?,
        admin: all.tls_of_port("admin")?,
        audit_topic: all.get("ringlog.audit.topic"),
    };
    all.mapping_rules()?;
    let protocols = protocols(map)?;
    for listener in listeners {
        let protocol = protocols.iter().find(|(of, _)| listener.name.eq_ignore_ascii_case(of));
        let Some(&(_, protocol)) = protocol else {
            let reason = format!("listener {0} has no protocol; add {0}:PLAINTEXT", listener.name);
            return Err(ConfigError::new(MAP, map, reason));
        };
        let values = Values { of_all, of_listeners, listener: listener.name.to_ascii_lowercase() };
        let mut security = ListenerSecurity { protocol, ..ListenerSecurity::default() };
        if protocol != Protocol::Plaintext {
            refuse_plug_in("security.providers", values.get("security.providers"), &[])?;
        }
        if protocol.is_encrypted() {
            security.tls = Some(values.tls(protocol)?);
            security.names = values.mapping_rules()?;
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
            refuse(format!(
                "unknown protocol {protocol:?}; expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            ))
        })?;
        Ok((name.trim(), known))
    };
    let all: Vec<_> = list_items(map).map(protocol).collect::<Result<_, _>>()?;
    for (name, protocol) in &all {
        if all.iter().any(|other| other.0.eq_ignore_ascii_case(name) && other.1 != *protocol) {
            return Err(refuse(format!("listener {name} has two protocols: remove one")));
        }
    }
    Ok(all)
}

/// A listener's protocol according to `listener.security.protocol.map`, or else the protocol that it is named after.
#[must_use]
pub fn listener_protocol(map: &str, listener: &str) -> Option<Protocol> {
    let mapped = protocols(map).ok()?.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(listener));
    mapped.map(|(_, protocol)| protocol).or_else(|| Protocol::named(listener))
}
