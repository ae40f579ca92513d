//! Removes secrets from diagnostics. Where a name is ambiguous or unknown, its value is hidden.

use std::cmp::Reverse;

use client::security::redact::{HIDDEN, may_be_secret, text};
use metadata::config::broker;
use serde_json::Value;

/// The shortest secret value to hide in logs. Replacing shorter values would mostly hit unrelated text.
const KNOWN_VALUE_BYTES_MIN: usize = 4;

/// The shortest value of an unknown setting to hide in logs. Shorter values are kept, because most are words such as
/// `true` or `INFO`.
const UNKNOWN_SETTING_BYTES_MIN: usize = 16;

/// Hides the values of secret settings, and remembers those values so that they can be hidden in logs too.
#[derive(Default)]
pub(super) struct Redactor {
    /// The known secrets, longest first, because one secret may contain another.
    secrets: Vec<String>,
}

impl Redactor {
    /// Formats settings as `NAME=VALUE` lines.
    pub(super) fn settings(&mut self, settings: Vec<(String, String)>) -> String {
        let mut lines = String::new();
        for (name, mut value) in settings {
            if may_be_secret(&name) || !name.contains('.') && value.contains('"') {
                self.remember(&value);
                HIDDEN.clone_into(&mut value);
            } else if !is_known(&name) {
                if value.len() >= UNKNOWN_SETTING_BYTES_MIN {
                    self.remember(&value);
                }
                HIDDEN.clone_into(&mut value);
            }
            lines.extend([&name, "=", &value, "\n"]);
        }
        lines
    }

    /// Like [`Self::settings`], for a configuration file. After a broken line continuation, JAAS options and the
    /// lines of a private key are parsed as settings, so both the names and the values of such entries are hidden.
    pub(super) fn file_settings(&mut self, mut settings: Vec<(String, String)>) -> String {
        for (name, value) in &mut settings {
            let is_setting = name == "listeners"
                || name.contains('.') && !name.contains("user_") && !name.contains("LoginModule");
            if !is_setting {
                self.remember(value);
                HIDDEN.clone_into(name);
                HIDDEN.clone_into(value);
            }
        }
        self.settings(settings)
    }

    /// Remembers `value` as a secret, along with its comma-separated items and its quoted JAAS options.
    fn remember(&mut self, value: &str) {
        let parts = [value].into_iter().chain(value.split(',')).chain(value.split('"').skip(1).step_by(2));
        self.secrets.extend(parts.filter(|part| part.len() >= KNOWN_VALUE_BYTES_MIN).map(str::to_owned));
        self.secrets.sort_by_key(|secret| Reverse(secret.len()));
        self.secrets.dedup();
    }

    /// Hides every occurrence of the remembered secrets.
    pub(super) fn known_values(&self, log: &str) -> String {
        self.secrets.iter().fold(text(log), |log, secret| log.replace(secret, HIDDEN))
    }
}

/// Returns whether a name from a file or the environment is a known broker setting. An unknown setting may hold a
/// plug-in's credentials.
fn is_known(name: &str) -> bool {
    let dotted = |name: &str| name.to_ascii_lowercase().replace("__", ".").replace('_', ".");
    let name = dotted(name);
    broker::defs().iter().filter_map(|def| name.strip_suffix(&dotted(def.name))).any(|prefix| {
        let prefix =
            prefix.trim_start_matches("ringlog.").trim_start_matches("kafka.").trim_start_matches("cfg.");
        prefix.is_empty() || prefix.starts_with("listener.name.") && prefix.ends_with('.')
    })
}

/// Applies [`text`] to each string of a JSON document, and hides the `value` field of any object whose name is that
/// of a secret setting.
pub(super) fn json(document: &str) -> serde_json::Result<String> {
    let mut value = serde_json::from_str(document)?;
    redact_value(&mut value);
    serde_json::to_string_pretty(&value)
}

fn redact_value(value: &mut Value) {
    match value {
        Value::String(string) => *string = text(string),
        Value::Array(items) => items.iter_mut().for_each(redact_value),
        Value::Object(fields) => {
            if fields.get("name").and_then(Value::as_str).is_some_and(may_be_secret)
                && let Some(Value::String(secret)) = fields.get_mut("value")
            {
                HIDDEN.clone_into(secret);
            }
            fields.values_mut().for_each(redact_value);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_line_continuations_reveal_no_secrets() {
        let file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        let lines = "sasl.jaas.config=a.PlainLoginModule required\nuser_bob=\"hunter1\"\nuser_j.doe=\"hunter2\";\n\
                     ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIhunter3\n-----END PRIVATE KEY-----\n\
                     listeners=A://:1\nnum.partitions=7\n";
        std::fs::write(&file, lines).unwrap();
        let shown = Redactor::default().file_settings(server::config::file_settings(file.path()).unwrap());
        assert!(
            !shown.contains("hunter") && shown.ends_with("listeners=A://:1\nnum.partitions=7\n"),
            "{shown}"
        );
    }

    #[test]
    fn redacted_json_stays_valid() {
        let redacted = json(r#"[{"name": "a.secret", "value": "hunter2"}, "token=hunter2", 7]"#).unwrap();
        assert!(!redacted.contains("hunter2"), "{redacted}");
        assert_eq!(serde_json::from_str::<Value>(&redacted).unwrap()[2], 7);
    }
}
