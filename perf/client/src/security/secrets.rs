//! Resolves references to external values, and keeps secrets out of the process list and reports.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Error, anyhow};
use auth::config_file;
use auth::config_provider::{ConfigProvider, ValueLocation, expand};

use super::names::is_secret;

/// Prefix of the environment variables to which [`hide_secret_arguments`] moves secrets. It avoids `RINGLOG_`, which
/// brokers read as settings.
const MOVED: &str = "HIDDEN_ARGUMENT_";

/// The flags whose value is `NAME=VALUE`.
const SETTING_FLAGS: [&str; 4] = ["-X", "--command-property", "--set", "--their-set"];

/// Reads the settings of a Java properties file, in file order.
pub(super) fn properties(path: &Path) -> anyhow::Result<Vec<(String, String)>> {
    // Cache the settings that are read from a pipe, as in `--command-config <(...)`, because a second read would find
    // the pipe empty.
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<(String, String)>>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(entries) = pipes.get(path) {
        return Ok(entries.clone());
    }
    let entries = config_file::read_properties(path).map_err(Error::msg)?;
    let entries: Vec<_> = entries.into_iter().map(|(name, value)| (name, value.trim().to_owned())).collect();
    if !path.is_file() {
        pipes.insert(path.to_owned(), entries.clone());
    }
    Ok(entries)
}

/// Expands the references in `value`. `${env:NAME}`, `${file:PATH:KEY}` and `${dir:PATH:FILE}` work as in Kafka's
/// config providers. `${file:PATH}` gives a whole file without its final newline. Other text is unchanged.
///
/// # Errors
/// If a variable, file or key does not exist.
pub fn resolve(value: &str) -> anyhow::Result<String> {
    // First restore a value that was moved to the environment, because it may contain references itself.
    let moved = reference(value).filter(|(_, name)| name.starts_with(MOVED));
    let moved = moved.map(|(provider, name)| look_up(provider, name)).transpose()?;
    expand(moved.as_deref().unwrap_or(value), |text| {
        split_provider(text).map(|(provider, place)| look_up(provider, place)).transpose()
    })
}

/// Returns `NAME=VALUE` as the user typed it, before [`hide_secret_arguments`] moved its value to the environment in
/// this process or a parent.
#[must_use]
pub fn as_typed(setting: &str) -> String {
    let typed = setting.rfind("${").and_then(|at| {
        let (_, variable) = reference(&setting[at..]).filter(|(_, variable)| variable.starts_with(MOVED))?;
        Some(format!("{}{}", &setting[..at], std::env::var(variable).ok()?))
    });
    typed.unwrap_or_else(|| setting.to_owned())
}

/// Prepares `NAME=VALUE` for the command line of another `ringlog`, which restores it with [`as_typed`]. Returns the
/// argument, and the name of the environment variable that must hold the value.
#[must_use]
pub fn setting_from_environment(name: &str, index: usize) -> (String, String) {
    let variable = format!("{MOVED}SETTING_{index}");
    (format!("{name}=${{env:{variable}}}"), variable)
}

/// Returns the provider and its argument if `text` is exactly one reference.
fn reference(text: &str) -> Option<(ConfigProvider, &str)> {
    split_provider(text.strip_prefix("${")?.strip_suffix('}')?).filter(|(_, place)| !place.contains('}'))
}

fn split_provider(text: &str) -> Option<(ConfigProvider, &str)> {
    let (alias, place) = text.split_once(':')?;
    Some((ConfigProvider::from_alias(alias)?, place))
}

fn look_up(provider: ConfigProvider, place: &str) -> anyhow::Result<String> {
    match provider.locate(place) {
        ValueLocation::Variable(name) => {
            std::env::var(name).map_err(|_| anyhow!("the environment variable {name} is not set"))
        }
        ValueLocation::File(path) => config_file::read_value(&path).map_err(Error::msg),
        ValueLocation::Property(path, key) => {
            Ok(config_file::read_property(&path, key).map_err(Error::msg)?.trim().to_owned())
        }
    }
}

/// Returns the position of the secret in a `NAME=VALUE` argument, which may be prefixed with its flag.
fn secret_at(word: &str) -> Option<usize> {
    let at = word.match_indices('=').take(2).find(|(at, _)| is_secret(&word[..*at]))?.0 + 1;
    reference(&word[at..]).is_none().then_some(at)
}

/// Returns a command-line argument with any secret hidden, for use in reports.
#[must_use]
pub fn redacted(word: &str) -> String {
    // Also hide references to secrets that were moved to the environment. Unlike the user's own references, they mean
    // nothing outside this process.
    let moved = word.find(&format!("${{env:{MOVED}"));
    secret_at(word).or(moved).map_or_else(|| word.to_owned(), |at| format!("{}[hidden]", &word[..at]))
}

/// Hides command-line secrets from the process list by re-executing this program with them in its environment, which
/// other users cannot read. This covers the secret values of `-X`, `--set` and `--their-set`, and the values of
/// `password_flags`. Returns normally only if there are no secrets.
///
/// # Errors
/// If the program cannot be re-executed.
pub fn hide_secret_arguments(password_flags: &[&str]) -> std::io::Result<()> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let mut moved = Vec::new();
    for index in 1..words.len() {
        let Some(word) = words[index].to_str() else { continue };
        let value_at = |flag: &&str| match word.strip_prefix(flag) {
            _ if words[index - 1] == **flag => Some(0),
            Some(rest) if rest.starts_with('=') => Some(flag.len() + 1),
            Some(rest) if !rest.is_empty() && !flag.starts_with("--") => Some(flag.len()),
            _ => None,
        };
        let setting = SETTING_FLAGS.iter().find_map(value_at).and_then(|_| secret_at(word));
        let password =
            password_flags.iter().find_map(value_at).filter(|at| reference(&word[*at..]).is_none());
        if let Some(at) = setting.or(password) {
            moved.push((format!("{MOVED}{index}"), word[at..].to_owned()));
            words[index] = format!("{}${{env:{MOVED}{index}}}", &word[..at]).into();
        }
    }
    if moved.is_empty() {
        return Ok(());
    }
    Err(Command::new(std::env::current_exe()?).arg0(&words[0]).args(&words[1..]).envs(moved).exec())
}
