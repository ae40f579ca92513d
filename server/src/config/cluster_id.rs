//! Remembers how the operator wrote `cluster.id`, so that a refusal can print the corrected line.

use metadata::config::{BrokerSettings, Origin};

use super::container::Environment;
use super::variables::{PREFIX, from_env};

const SETTING: &str = "cluster.id";

/// The form in which `cluster.id` is set.
#[derive(Clone, Default, Debug)]
pub struct ClusterIdSource {
    /// The name to the left of the equals sign.
    key: String,
    is_toml: bool,
}

impl ClusterIdSource {
    /// `toml` has the settings of the configuration file, if that is TOML.
    pub(super) fn find(broker: &BrokerSettings, toml: &[(String, String)], env: &Environment<'_>) -> Self {
        let has_toml_key = |key: &str| toml.iter().any(|(name, _)| name == key);
        let (key, is_toml) = match broker.given(SETTING).map(|given| given.origin) {
            Some(Origin::Env) => (variable(env).unwrap_or(SETTING), false),
            Some(Origin::File) if has_toml_key("kafka.cluster.id") => (SETTING, true),
            Some(Origin::File) if has_toml_key(SETTING) => ("id", true),
            _ => (SETTING, false),
        };
        ClusterIdSource { key: key.to_owned(), is_toml }
    }

    /// Returns the line that sets `id` in this form.
    #[must_use]
    pub fn line(&self, id: &str) -> String {
        match self.is_toml {
            true => format!("{} = {}", self.key, toml::Value::from(id)),
            false => format!("{}={id}", self.key),
        }
    }
}

fn variable<'a>(env: &Environment<'a>) -> Option<&'a str> {
    let is_ringlogs = |name: &&str| {
        name.strip_prefix(PREFIX)
            .is_some_and(|rest| from_env(name, rest).is_ok_and(|setting| setting == SETTING))
    };
    env.variables
        .iter()
        .map(|(name, _)| name.as_str())
        .rfind(is_ringlogs)
        .or_else(|| env.variable_of(SETTING))
}
