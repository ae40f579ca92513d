//! All settings of a broker, out of their tables.

use std::sync::LazyLock;

use super::def::{self, ConfigError, Def};
use super::{
    broker_defs, connection_limits, ignored_defs, plugin_defs, ringlog_defs, security_defs, security_values,
    share_defs, streams, suggest,
};

/// What each table holds: settings of Kafka that work here, those of security among them, that change nothing, and that would
/// promise what does not exist; settings of our own.
const TABLES: [&[Def]; 7] = [
    broker_defs::DEFS,
    security_defs::DEFS,
    share_defs::DEFS,
    streams::DEFS,
    ignored_defs::DEFS,
    plugin_defs::DEFS,
    ringlog_defs::DEFS,
];

static ALL: LazyLock<Vec<&'static Def>> = LazyLock::new(|| {
    let mut all: Vec<&Def> = TABLES.into_iter().flatten().collect();
    all.sort_unstable_by_key(|def| def.name);
    all
});

/// Every setting of a broker, by name.
#[must_use]
pub fn defs() -> &'static [&'static Def] {
    &ALL
}

/// The settings that Kafka has no name for, by name.
#[must_use]
pub fn of_our_own() -> &'static [Def] {
    ringlog_defs::DEFS
}

/// The definition of a name.
#[must_use]
pub fn def(name: &str) -> Option<&'static Def> {
    ALL.binary_search_by_key(&name, |def| def.name).ok().map(|i| ALL[i])
}

/// The definition of a name that somebody wrote.
///
/// # Errors
/// An unknown name, with what may have been meant.
pub(super) fn find(name: &str, value: &str) -> Result<&'static Def, ConfigError> {
    def(name).ok_or_else(|| {
        let section = |name: &str| name.split_once('.').map(|(section, _)| section.to_owned());
        let ours = of_our_own().iter().map(|def| def.name);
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

/// What an unknown name stands for that a running broker is given. Kafka keeps it, for a plug-in or for the next
/// version; what is all but a known name is a slip.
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

/// Checks a setting for one listener, `listener.name.NAME.SETTING`: whether it is one that works here.
///
/// # Errors
/// A value that cannot be, or one that would promise what does not exist.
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
