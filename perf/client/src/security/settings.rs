//! Merges client settings from a file and `-X` flags. Flags override the file, and later values override earlier
//! ones.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};

use super::names::{self, Key};
use super::{jaas_file, secrets};

/// The given settings, each with the name that the user wrote and its value.
pub(super) struct Settings(BTreeMap<Key, (String, String)>);

impl Settings {
    pub(super) fn read(file: Option<&Path>, flags: &[String]) -> anyhow::Result<Settings> {
        let mut given = BTreeMap::new();
        // Tolerate unknown names in the file, because it may be shared with other clients.
        for (name, value) in file.map(secrets::properties).transpose()?.unwrap_or_default() {
            match (names::key(&name), names::nearest(&name)) {
                (Some(key), _) => drop(given.insert(key, (name, value))),
                // Reject a misspelling of these two settings, because ignoring it would silently make the connection
                // less secure than intended.
                (None, Some(meant @ ("security.protocol" | "tls.enabled"))) => {
                    bail!("unknown setting {name}; did you mean {meant}?")
                }
                _ if name == "ssl.crl.location" => {
                    bail!("{name}: certificate revocation lists are not supported; remove this setting")
                }
                _ => {}
            }
        }
        for flag in flags {
            if let Some((key, name, value)) = parse_flag(flag)? {
                given.insert(key, (name.to_owned(), value.to_owned()));
            }
        }
        for (name, value) in given.values_mut() {
            *value = secrets::resolve(value).with_context(|| name.clone())?;
        }
        Settings(given).with_jaas_file()
    }

    /// Takes the SASL credentials from the JAAS file if the security protocol needs credentials and the settings have
    /// none.
    fn with_jaas_file(mut self) -> anyhow::Result<Settings> {
        let needs_login =
            self.get(Key::Protocol).is_some_and(|name| name.to_ascii_uppercase().starts_with("SASL_"));
        if needs_login
            && !self.has_credentials()
            && let Ok(options) = std::env::var(auth::jvm_options::VARIABLE)
            && let Some(login) = jaas_file::client_login(&options)?
        {
            self.0.insert(Key::Jaas, ("sasl.jaas.config".to_owned(), secrets::resolve(&login)?));
        }
        Ok(self)
    }

    pub(super) fn has_credentials(&self) -> bool {
        self.has_any(&[Key::Jaas, Key::User, Key::Password, Key::Token, Key::TokenUrl])
    }

    /// Each setting with its name and resolved value.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, &str, &str)> {
        self.0.iter().map(|(key, (name, value))| (*key, name.as_str(), value.as_str()))
    }

    /// Returns the setting's value, even if it is empty.
    pub(super) fn given(&self, key: Key) -> Option<&str> {
        self.0.get(&key).map(|(_, value)| value.as_str())
    }

    /// Returns the setting's value. An empty value counts as unset, so a flag can cancel a value from the file.
    pub(super) fn get(&self, key: Key) -> Option<&str> {
        self.given(key).filter(|value| !value.is_empty())
    }

    /// Returns the name that the user wrote for the setting.
    pub(super) fn name(&self, key: Key) -> String {
        self.0.get(&key).map(|(name, _)| name.clone()).unwrap_or_default()
    }

    pub(super) fn has_any(&self, keys: &[Key]) -> bool {
        keys.iter().any(|key| self.get(*key).is_some())
    }

    /// Returns the setting's value as a comma-separated list.
    pub(super) fn list(&self, key: Key) -> Vec<String> {
        let items = self.get(key).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    pub(super) fn switch(&self, key: Key) -> anyhow::Result<Option<bool>> {
        let value = self.get(key).map(|value| value.to_ascii_lowercase().parse());
        value.transpose().with_context(|| self.name(key))
    }
}

/// Splits `NAME=VALUE`. Returns `None` for a setting that only Java clients need.
pub(super) fn parse_flag(flag: &str) -> anyhow::Result<Option<(Key, &str, &str)>> {
    let (name, value) = flag.split_once('=').context("-X takes NAME=VALUE; `-X help` lists the names")?;
    let name = name.trim();
    match (names::key(name), names::nearest(name)) {
        (Some(key), _) => Ok(Some((key, name, value))),
        _ if names::NEEDLESS.contains(&name) => Ok(None),
        (None, Some(meant)) => bail!("unknown setting {name}; did you mean {meant}?"),
        (None, None) => bail!("unknown setting {name}; `-X help` lists the names"),
    }
}
