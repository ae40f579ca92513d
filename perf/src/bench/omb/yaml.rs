//! Reads OMB's YAML files. Errors name the key and line but quote no surrounding text, which may hold credentials.

use anyhow::{Context, anyhow, bail};
use serde::de::DeserializeOwned;

use crate::bench::workload::nearest;

/// Reads a mapping whose keys are all among `keys`. As in OMB, a number may be quoted.
pub(super) fn parse<T: DeserializeOwned>(text: &str, keys: &[&str]) -> anyhow::Result<T> {
    let value: serde_json::Value = deserialize(text, keys)?;
    let fields = value.as_object().context("expected a YAML mapping of keys to values")?;
    if let Some(key) = fields.keys().find(|key| !keys.contains(&key.as_str())) {
        if key.starts_with("existing") && key.ends_with("TopicList") {
            bail!("{key} is not supported; set topics instead and pass --topic NAME --existing-topic");
        }
        let index = text.lines().position(|line| key_of(line) == Some(key));
        let place = index.map(|index| format!(" at line {}", index + 1)).unwrap_or_default();
        match nearest(key, keys.iter().copied()) {
            Some(near) => bail!("unknown key {key}{place}; did you mean {near}?"),
            None => bail!("unknown OpenMessaging Benchmark key {key}{place}"),
        }
    }
    deserialize(text, keys)
}

fn deserialize<T: DeserializeOwned>(text: &str, keys: &[&str]) -> anyhow::Result<T> {
    serde_saphyr::from_str(text).map_err(|error| {
        let mut message = error.without_snippet().to_string();
        for rust_type in ["u32", "u64", "i16"] {
            message =
                message.replace(&format!("invalid {rust_type}"), "invalid or out-of-range whole number");
        }
        if let Some(field) = message.strip_prefix("missing field `").and_then(|rest| rest.split('`').next()) {
            return anyhow!("{field} is missing");
        }
        let line = error.location().map_or(0, |location| location.line() as usize);
        match text.lines().take(line).filter_map(key_of).filter(|key| keys.contains(key)).last() {
            Some(key) => anyhow!("{key}: {message}"),
            None => anyhow!(message),
        }
    })
}

fn key_of(line: &str) -> Option<&str> {
    Some(line.split_once(':')?.0.trim().trim_matches(['"', '\'']))
}
