//! Maps `RINGLOG_*` environment variables to settings.

use metadata::config::broker;

use super::known::is_service_link;
use super::{InvalidConfig, providers};

pub(super) const PREFIX: &str = "RINGLOG_";

/// `RINGLOG_*` environment variables that configure the command-line tool and are not broker settings.
const NOT_OURS: &[&str] =
    &["RINGLOG_LOG", "RINGLOG_BROKERS", "RINGLOG_PROFILE", "RINGLOG_COMMAND_CONFIG", "RINGLOG_COMMIT"];

pub(super) fn of_environment(env: &[(String, String)]) -> Result<Vec<(String, String)>, InvalidConfig> {
    let mut out = Vec::new();
    for (name, value) in env {
        if let Some(rest) = name.strip_prefix(PREFIX)
            && !NOT_OURS.contains(&name.as_str())
            && !is_service_link(rest)
        {
            out.push((from_env(name, rest)?, value.clone()));
        }
    }
    Ok(out)
}

/// Returns the name of the setting for an environment variable. Variable names cannot contain dots, so one or two
/// underscores match any separator. For example, `MEMORY__POOL_BYTES` is `memory.pool_bytes`.
pub(super) fn from_env(whole: &str, rest: &str) -> Result<String, InvalidConfig> {
    let folded = |name: &str| name.to_ascii_lowercase().replace("__", ".").replace('_', ".");
    let named = |name: &str| broker::defs().iter().find(|def| folded(def.name) == folded(name));
    let bare = rest.strip_prefix("KAFKA__").unwrap_or(rest);
    if let Some(def) = named(rest).or_else(|| named(bare)) {
        return Ok(def.name.to_owned());
    }
    if rest.contains("__") || providers::is_declaration(&folded(bare)) {
        return Ok(folded(bare));
    }
    Err(InvalidConfig(format!(
        "unknown variable {whole}: RINGLOG_ must be followed by a setting name, as in RINGLOG_NUM_PARTITIONS"
    )))
}
