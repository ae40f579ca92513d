//! Phrases configuration errors and warnings in terms of a container's environment variables.

use metadata::config::{ConfigError, Layer, broker};

use super::environment::Environment;
use crate::config::known::is_service_link;

/// Substrings that identify variables that are not broker settings. Such variables configure the JVM, or are read by
/// other `container` modules.
const NOT_SETTINGS: [&str; 11] = [
    "_OPTS",
    "_JMX_",
    "_LOG4J_",
    "_HOME",
    "_VERSION",
    "_FILENAME",
    "_CREDENTIALS",
    "KAFKA_TLS_",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
];

/// Returns the error's message, followed by the environment variables that set the settings mentioned in it.
pub(in crate::config) fn explain(env: &Environment<'_>, layers: &[Layer], error: &ConfigError) -> String {
    let assignments: Vec<_> = env.assignments().collect();
    let is_bitnami = assignments.iter().any(|(variable, ..)| variable.starts_with("KAFKA_CFG_"));
    let variable = |name: &str| {
        if let Some(variable) = env.variable_of(name) {
            return Some(variable.to_owned());
        }
        let prefix = match broker::ringlog_specific_defs().iter().any(|def| def.name == name) {
            true => "RINGLOG",
            false if is_bitnami => "KAFKA_CFG",
            false => "KAFKA",
        };
        let is_set_elsewhere = layers.iter().any(|layer| layer.values.contains_key(name));
        (!is_set_elsewhere).then(|| format!("{prefix}_{}", name.to_ascii_uppercase().replace('.', "_")))
    };
    let words = error.reason.split(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != '_');
    let mentioned = words.map(|word| word.trim_end_matches('.')).filter(|word| broker::def(word).is_some());
    let mut variables: Vec<_> = mentioned.chain([error.name.as_str()]).filter_map(variable).collect();
    if is_bitnami && error.name.starts_with("sasl.") {
        variables.extend(["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"].map(str::to_owned));
    }
    variables.sort_unstable();
    variables.dedup();
    if assignments.is_empty() || variables.is_empty() {
        return error.to_string();
    }
    format!("{error} (environment: {})", variables.join(", "))
}

/// Returns a warning that lists the `KAFKA_*` variables that have no effect.
pub(in crate::config) fn ignored_variables(env: &Environment<'_>) -> Option<String> {
    let ignored = unknown_variables(env);
    (!ignored.is_empty()).then(|| format!("ignored unknown variables: {}", ignored.join(", ")))
}

/// Returns the `KAFKA_*` variables that are likely misspellings, each with the intended setting. A variable is not one
/// if another variable has the right name, because scripts often derive one from the other.
pub(in crate::config) fn misspelled_variables<'a>(env: &Environment<'a>) -> Vec<(&'a str, String)> {
    let misspelled = |variable: &'a str| {
        let intended = broker::intended_name(&env.setting_name(variable)?)?;
        env.variable_of(&intended).is_none().then_some((variable, intended))
    };
    unknown_variables(env).into_iter().filter_map(misspelled).collect()
}

/// Returns the `KAFKA_*` variables that are not settings. There are none if no variable is a broker setting, because the
/// variables are then probably meant for another program.
fn unknown_variables<'a>(env: &Environment<'a>) -> Vec<&'a str> {
    let used: Vec<_> = env.assignments().map(|(variable, ..)| variable).collect();
    if used.is_empty() {
        return Vec::new();
    }

    let is_unknown = |name: &&str| {
        name.starts_with("KAFKA_")
            && env.get(name).is_some()
            && !used.contains(name)
            && !is_service_link(name)
            && !NOT_SETTINGS.iter().any(|part| name.contains(part))
    };
    env.variables.iter().map(|(name, _)| name.as_str()).filter(is_unknown).collect()
}
