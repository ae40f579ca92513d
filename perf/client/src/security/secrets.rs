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
use super::redact::{self, HIDDEN, may_be_secret};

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

/// Returns the position of the value in a `NAME=VALUE` argument, which may be prefixed with its flag.
fn value_of(word: &str, is_wanted: fn(&str) -> bool) -> Option<usize> {
    Some(word.match_indices('=').take(2).find(|(at, _)| is_wanted(&word[..*at]))?.0 + 1)
}

/// Returns the position of the secret in a `NAME=VALUE` argument.
fn secret_at(word: &str) -> Option<usize> {
    value_of(word, is_secret).filter(|at| reference(&word[*at..]).is_none())
}

/// Load options such as `keys` have neither dots nor underscores, unlike settings and environment variables.
fn is_hidden_in_reports(name: &str) -> bool {
    is_secret(name) || name.contains(['.', '_']) && !name.contains([' ', '/']) && may_be_secret(name)
}

/// Returns a command-line argument or a shell command with any secret hidden, for use in reports.
#[must_use]
pub fn redacted(argument: &str) -> String {
    // Also hide references to secrets that were moved to the environment. Unlike the user's own references, they mean
    // nothing outside this process.
    let moved = argument.find(&format!("${{env:{MOVED}"));
    let value = value_of(argument, is_hidden_in_reports);
    if moved.is_none()
        && value.is_some_and(|at| !argument[..at].contains(' ') && reference(&argument[at..]).is_some())
    {
        return argument.to_owned();
    }

    // In a shell command, an assignment can begin at any word, and its end depends on quoting.
    let mut words = argument.match_indices(' ').map(|(at, _)| at + 1);
    let assigned = words.find_map(|start| Some(start + value_of(&argument[start..], is_hidden_in_reports)?));

    match [moved, value, assigned].into_iter().flatten().min() {
        Some(at) => redact::text(&format!("{}{HIDDEN}", &argument[..at])),
        None => redact::text(argument),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_hide_secrets_by_name_and_by_form() {
        for (argument, shown) in [
            ("sasl.password=a b", "sasl.password=[hidden]"),
            ("--set=basic.auth.user.info=a:b", "--set=basic.auth.user.info=[hidden]"),
            ("a.url=https://me:pw@idp/keys?sig=1", "a.url=https://[hidden]@idp/keys?[hidden]"),
            (
                "1s=curl -H 'Authorization: Bearer abc' host",
                "1s=curl -H 'Authorization: Bearer [hidden] host",
            ),
            (
                "curl http://me:pw@host; API_KEY='a b' ./restart",
                "curl http://[hidden]@host; API_KEY=[hidden]",
            ),
            ("pass=${env:HIDDEN_ARGUMENT_3}", "pass=[hidden]"),
        ] {
            assert_eq!(redacted(argument), shown);
        }
    }

    #[test]
    fn reports_keep_what_a_repeated_command_needs() {
        for argument in [
            "pass=${env:PASSWORD}",
            "keys=10,100",
            "ssl.keystore.location=/etc/a.pem",
            "ssh://me@a:22,me@b,ssh://me@c",
            "controller.quorum.voters=1@a:1,2@b:1",
        ] {
            assert_eq!(redacted(argument), argument);
        }
    }
}
