//! Resolves config provider placeholders (KIP-421) in the settings from every source.
//!
//! A placeholder that cannot be resolved fails startup. Kafka instead keeps the placeholder's text, which can then be
//! used as a password.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use auth::config_file;
use auth::config_provider::{ConfigProvider, ValueLocation, expand};
use auth::java_regex::JavaRegex;
use metadata::config::Layer;

use super::InvalidConfig;
use super::known::PROVIDER_PREFIX as PREFIX;

/// Returns whether a setting declares a config provider's class or one of the provider's parameters.
pub(super) fn is_declaration(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Removes the config provider declarations from `layers` and replaces all placeholders. The layers are ordered from
/// the lowest precedence to the highest.
pub(super) fn resolve(layers: &mut [Layer], env: &[(String, String)]) -> Result<(), InvalidConfig> {
    let declarations =
        layers.iter_mut().flat_map(|layer| layer.values.extract_if(.., |name, _| is_declaration(name)));
    let providers = Providers { declarations: declarations.collect(), env };
    for (name, value) in layers.iter_mut().flat_map(|layer| &mut layer.values) {
        *value = expand(value, |placeholder| {
            let Some((alias, reference)) = placeholder.split_once(':') else { return Ok(None) };
            providers.look_up(alias, reference).map(Some).map_err(|reason| {
                InvalidConfig(format!(
                    "cannot read the value of {name} from the config provider {alias:?}: {reason}"
                ))
            })
        })?;
    }
    Ok(())
}

struct Providers<'a> {
    declarations: BTreeMap<String, String>,
    env: &'a [(String, String)],
}

impl Providers<'_> {
    fn declared(&self, alias: &str, name: &str) -> Option<&str> {
        self.declarations.get(&format!("{PREFIX}{alias}.{name}")).map(|value| value.trim())
    }

    fn look_up(&self, alias: &str, reference: &str) -> Result<String, String> {
        let provider = self
            .declared(alias, "class")
            .map_or(ConfigProvider::from_alias(alias), ConfigProvider::from_class);
        let provider = provider.ok_or_else(|| {
            format!(
                "set {PREFIX}{alias}.class to EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider in the \
                 package org.apache.kafka.common.config.provider; other Java classes cannot be loaded"
            )
        })?;
        match provider.locate(reference) {
            ValueLocation::Variable(name) => self.variable(alias, name),
            ValueLocation::File(path) => {
                self.check_path(alias, &path)?;
                config_file::read_value(&path)
            }
            ValueLocation::Property(path, key) => {
                self.check_path(alias, &path)?;
                config_file::read_property(&path, key)
            }
        }
    }

    fn variable(&self, alias: &str, name: &str) -> Result<String, String> {
        if let Some(pattern) = self.declared(alias, "param.allowlist.pattern")
            && !JavaRegex::new(pattern)?.matches(name)
        {
            return Err(format!("the variable {name} does not match the provider's allowlist.pattern"));
        }
        let given = self.env.iter().find(|(variable, _)| variable == name).map(|(_, value)| value.clone());
        // Fall back to the process's environment. Commands that only check a file leave `env` empty, so that no
        // variable is treated as a setting.
        given.or_else(|| std::env::var(name).ok()).ok_or_else(|| format!("the variable {name} is not set"))
    }

    fn check_path(&self, alias: &str, path: &Path) -> Result<(), String> {
        let Some(allowed) = self.declared(alias, "param.allowed.paths").filter(|list| !list.is_empty())
        else {
            return Ok(());
        };
        let is_inside =
            allowed.split(',').map(str::trim).any(|root| !root.is_empty() && path.starts_with(root));
        if is_inside && path.components().all(|part| part != Component::ParentDir) {
            return Ok(());
        }
        Err(format!("{} is outside the provider's allowed.paths", path.display()))
    }
}
