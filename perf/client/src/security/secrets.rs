//! Values that lie elsewhere, and secrets kept out of the process list and of reports.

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

/// How the variables begin that [`leave_process_list`] moves secrets to. Brokers take `RINGLOG_…` for their settings.
const MOVED: &str = "HIDDEN_ARGUMENT_";

/// The settings in a Java property file, in its order.
pub(super) fn properties(path: &Path) -> anyhow::Result<Vec<(String, String)>> {
    // A pipe, as in `--command-config <(...)`, would be empty when read again.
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

/// A value with its references replaced: `${env:NAME}`, `${file:PATH:KEY}` and `${dir:PATH:FILE}` as Kafka's config
/// providers have them, and `${file:PATH}` for a whole file without its last line end. Other text stays.
///
/// # Errors
/// A variable, file or key that is not there.
pub fn resolve(value: &str) -> anyhow::Result<String> {
    // What was moved is what the user typed, and may have references of its own.
    let moved = reference(value).filter(|(_, name)| name.starts_with(MOVED));
    let moved = moved.map(|(provider, name)| look_up(provider, name)).transpose()?;
    expand(moved.as_deref().unwrap_or(value), |text| {
        split_provider(text).map(|(provider, place)| look_up(provider, place)).transpose()
    })
}

/// `NAME=VALUE` as it was typed, before [`leave_process_list`] moved its value here or in the program that started this one.
#[must_use]
pub fn as_typed(setting: &str) -> String {
    let typed = setting.rfind("${").and_then(|at| {
        let (_, variable) = reference(&setting[at..]).filter(|(_, variable)| variable.starts_with(MOVED))?;
        Some(format!("{}{}", &setting[..at], std::env::var(variable).ok()?))
    });
    typed.unwrap_or_else(|| setting.to_owned())
}

/// Provider and place, if the text is one reference and nothing else.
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

/// Where the secret begins in `NAME=VALUE`, which may have its flag in front.
fn secret_at(word: &str) -> Option<usize> {
    let at = word.match_indices('=').take(2).find(|(at, _)| is_secret(&word[..*at]))?.0 + 1;
    reference(&word[at..]).is_none().then_some(at)
}

/// A word of a command line as a report may have it.
#[must_use]
pub fn redacted(word: &str) -> String {
    // Unlike the user's own references, one to a moved secret means nothing outside this process.
    let moved = word.find(&format!("${{env:{MOVED}"));
    secret_at(word).or(moved).map_or_else(|| word.to_owned(), |at| format!("{}[hidden]", &word[..at]))
}

/// If the command line has secrets, starts this program again in this process, with them in its environment, which other
/// users cannot read. Secrets are those of `-X` and `--set`, and the values of `password_flags`. Returns if there are none.
///
/// # Errors
/// The program cannot be started again.
pub fn leave_process_list(password_flags: &[&str]) -> std::io::Result<()> {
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
        let setting =
            ["-X", "--command-property", "--set"].iter().find_map(value_at).and_then(|_| secret_at(word));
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
