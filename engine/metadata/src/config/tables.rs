//! Lookup across all tables of broker settings.

use std::sync::LazyLock;

use super::def::{self, ConfigError, Def};
use super::{
    broker_defs, connection_limits, ignored_defs, plugin_defs, ringlog_defs, security_defs, security_values,
    share_defs, streams, suggest, tiering_defs,
};

/// The tables of Kafka's supported, ignored and rejected settings, followed by the Ringlog-specific ones.
const TABLES: [&[Def]; 8] = [
    broker_defs::DEFS,
    security_defs::DEFS,
    share_defs::DEFS,
    streams::DEFS,
    tiering_defs::DEFS,
    ignored_defs::DEFS,
    plugin_defs::DEFS,
    ringlog_defs::DEFS,
];

static ALL: LazyLock<Vec<&'static Def>> = LazyLock::new(|| {
    let mut all: Vec<&Def> = TABLES.into_iter().flatten().collect();
    all.sort_unstable_by_key(|def| def.name);
    all
});

/// Returns all broker settings, sorted by name.
#[must_use]
pub fn defs() -> &'static [&'static Def] {
    &ALL
}

/// Returns the Ringlog-specific settings, sorted by name.
#[must_use]
pub fn ringlog_specific_defs() -> &'static [Def] {
    ringlog_defs::DEFS
}

/// Returns the definition of `name`.
#[must_use]
pub fn def(name: &str) -> Option<&'static Def> {
    ALL.binary_search_by_key(&name, |def| def.name).ok().map(|i| ALL[i])
}

/// Returns the definition of a user-supplied name.
///
/// # Errors
/// If the name is unknown. The error suggests similar names.
pub(super) fn find(name: &str, value: &str) -> Result<&'static Def, ConfigError> {
    def(name).ok_or_else(|| {
        let section = |name: &str| name.split_once('.').map(|(section, _)| section.to_owned());
        let ours = ringlog_specific_defs().iter().map(|def| def.name);
        let near: Vec<&str> = ours.filter(|ours| section(ours) == section(name)).collect();
        let error = def::unknown(name, value, ALL.iter().map(|def| def.name));
        match error.reason.contains("did you mean") || near.is_empty() {
            true => error,
            false => {
                let reason = format!("unknown setting; did you mean one of {}?", near.join(", "));
                ConfigError { reason, ..error }
            }
        }
    })
}

/// Returns the definition for a dynamic setting. As in Kafka, an unknown name is accepted, since it may be meant for
/// a plug-in or a later version. A likely typo of a known name is rejected.
pub(super) fn find_or_keep(name: &str, value: &str) -> Result<&'static Def, ConfigError> {
    static UNKNOWN: Def = Def::new("", super::Kind::Text, None, "");
    const NAME_BYTES_MAX: usize = 255;
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let reason = format!("a setting name must be 1 to {NAME_BYTES_MAX} bytes long");
        return Err(ConfigError::new(&name.chars().take(32).collect::<String>(), value, reason));
    }
    if let Some(def) = def(name).or_else(|| of_listener(name)) {
        return Ok(def);
    }
    check_of_listener(name, value)?;
    match suggest::slip(name, ALL.iter().map(|def| def.name)) {
        Some(_) => Err(def::unknown(name, value, ALL.iter().map(|def| def.name))),
        None => Ok(&UNKNOWN),
    }
}

/// The definition of a listener-prefixed setting that has an effect.
fn of_listener(name: &str) -> Option<&'static Def> {
    let limit = connection_limits::limited_listener(name).map(|(_, def)| def);
    limit.or_else(|| security_values::of_listener(name))
}

/// Validates a per-listener setting (`listener.name.NAME.SETTING`). Returns whether `name` is such a setting and has
/// an effect.
///
/// # Errors
/// If the value is invalid, or names a plug-in that cannot be loaded.
pub fn check_of_listener(name: &str, value: &str) -> Result<bool, ConfigError> {
    let named = |e: ConfigError| ConfigError { name: name.to_owned(), ..e };
    if let Some(def) = of_listener(name) {
        return def.check(value.trim()).map(|()| true).map_err(named);
    }
    let Some(rest) = name.strip_prefix("listener.name.") else { return Ok(false) };
    match plugin_defs::DEFS.iter().find(|def| rest.ends_with(&format!(".{}", def.name))) {
        None => Ok(false),
        Some(def) => def.check(value).map(|()| false).map_err(named),
    }
}
