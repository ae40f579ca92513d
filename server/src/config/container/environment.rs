//! A container's variables and well-known paths.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use auth::config_file;

use super::escapes;
use crate::config::known::is_known;

const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The directories in which users of Bitnami's image mount configuration files. Files in the first take precedence,
/// because that image copies them over the second.
const BITNAMI_CONFIG_DIRS: [&str; 2] = ["bitnami/kafka/config", "opt/bitnami/kafka/config"];

pub(in crate::config) struct Environment<'a> {
    pub(in crate::config) variables: &'a [(String, String)],
    /// The root of the file system.
    pub(in crate::config) root: &'a Path,
}

impl<'a> Environment<'a> {
    /// The value of a variable, unless it is empty.
    pub(in crate::config) fn get(&self, variable: &str) -> Option<&'a str> {
        let found = self.variables.iter().rfind(|(name, _)| name == variable);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// The contents of the file that `VARIABLE_FILE` names, or else the value of the variable.
    pub(super) fn secret(&self, variable: &str) -> Result<Option<String>, String> {
        match self.get(&format!("{variable}_FILE")) {
            Some(path) => config_file::read_value(Path::new(path))
                .map(Some)
                .map_err(|e| format!("{variable}_FILE: {e}")),
            None => Ok(self.get(variable).map(str::to_owned)),
        }
    }

    /// Finds a file in Bitnami's configuration directories, if the variables are written for that image.
    pub(in crate::config) fn bitnami_file(&self, name: &str) -> Option<PathBuf> {
        self.variables.iter().find(|(variable, _)| variable.starts_with(BITNAMI_PREFIX))?;
        BITNAMI_CONFIG_DIRS.iter().map(|dir| self.root.join(dir).join(name)).find(|path| path.exists())
    }

    /// Returns the broker settings that environment variables set directly by name.
    pub(in crate::config) fn settings(&self) -> BTreeMap<String, String> {
        self.assignments().map(|(_, setting, value)| (setting, value)).collect()
    }

    /// Returns the variable that decides the value of a setting.
    pub(in crate::config) fn variable_of(&self, name: &str) -> Option<&'a str> {
        self.assignments().filter(|(_, setting, _)| setting == name).last().map(|(variable, ..)| variable)
    }

    /// The variable, setting and value of each assignment. A later one overrides an earlier one.
    pub(super) fn assignments(&self) -> impl Iterator<Item = (&'a str, String, String)> {
        let regular = self.variables.iter().filter_map(|(variable, value)| {
            let setting = self.setting_name(variable)?;
            let value = escapes::decode_setting(&setting, value);
            let is_unset =
                value.is_empty() && ["listeners", "log.dirs", "cluster.id"].contains(&setting.as_str());
            (!is_unset && is_known(&setting, &value)).then_some((variable.as_str(), setting, value))
        });
        let required = self.client_auth().filter(|(_, _, value)| value == "required");
        regular.chain(required)
    }

    /// The assignments of Bitnami's `KAFKA_TLS_CLIENT_AUTH` and `KAFKA_TLS_<LISTENER>_CLIENT_AUTH`.
    pub(super) fn client_auth(&self) -> impl Iterator<Item = (&'a str, String, String)> {
        self.variables.iter().filter(|(_, value)| !value.is_empty()).filter_map(|(variable, value)| {
            let setting = match variable.strip_prefix("KAFKA_TLS")?.strip_suffix("_CLIENT_AUTH")? {
                "" => "ssl.client.auth".to_owned(),
                listener => format!(
                    "listener.name.{}.ssl.client.auth",
                    listener.strip_prefix('_')?.to_ascii_lowercase()
                ),
            };
            Some((variable.as_str(), setting, value.trim().to_ascii_lowercase()))
        })
    }

    pub(super) fn setting_name(&self, variable: &str) -> Option<String> {
        if matches!(variable, "CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID") {
            return Some("cluster.id".to_owned());
        }
        let mut name = variable.strip_prefix(BITNAMI_PREFIX).or(variable.strip_prefix("KAFKA_"))?.to_owned();
        // Bitnami's image keeps the underscore in these two listener names.
        for listener in ["SASL_SSL", "SASL_PLAINTEXT"] {
            if self.get("KAFKA_CFG_LISTENERS").is_some_and(|listeners| listeners.contains(listener)) {
                name = name
                    .replace(&format!("NAME_{listener}_"), &format!("NAME_{}_", listener.replace('_', "__")));
            }
        }
        Some(name.to_ascii_lowercase().replace("___", "-").replace('_', ".").replace("..", "_"))
    }
}
