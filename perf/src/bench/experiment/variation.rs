//! `--vary NAME=V1,V2,…`, and the parameters in which variants can differ.

use std::fmt;
use std::str::FromStr;

use clap::{Args, Command, FromArgMatches};
use client::security::secrets::redacted;
use report::compare::overlay::SOURCES_MAX;
use report::run::data::Origin;
use text::exit::UsageError;

use crate::bench::load_options::{LoadOptions, PACES};
use crate::bench::resolve::resolve_load;

/// A parameter and the values that a sweep gives it.
#[derive(Clone, Debug)]
pub struct Variation {
    pub(crate) name: String,
    pub(crate) values: Vec<String>,
}

impl Variation {
    /// Returns `NAME=VALUE` for each value.
    pub(crate) fn assignments(&self) -> impl Iterator<Item = String> {
        self.values.iter().map(|value| format!("{}={value}", self.name))
    }

    /// Refuses a command line that also gives the parameter a fixed value, which the sweep would override.
    /// `settings` are broker settings as `NAME=VALUE`.
    pub(crate) fn check_not_fixed(&self, load: &LoadOptions, settings: &[String]) -> Result<(), UsageError> {
        let name = self.name.trim_start_matches("our:").trim_start_matches("their:");
        let is_fixed = match load_option(name) {
            Some(option) if PACES.contains(&option.as_str()) => load.is_paced(),
            Some(option) => {
                let all = resolve_load(load, &LoadOptions::default(), String::new()).settings;
                all.iter()
                    .any(|it| it.origin == Origin::Flag && it.name.trim_start_matches("load.") == option)
            }
            None => {
                let name = if matches!(name, "cores" | "broker-cores") { "server.cores" } else { name };
                load.topic_config.iter().any(|setting| setting.name == name)
                    || settings.iter().any(|setting| setting.split('=').next() == Some(name))
            }
        };

        if is_fixed { Err(self.conflict()) } else { Ok(()) }
    }

    /// Refuses a `--topic-profile` or `--group` with a key that the sweep would have to override.
    pub(crate) fn check_topic_profiles(&self, load: &LoadOptions) -> Result<(), UsageError> {
        let name = &self.name;
        // A parameter that is not a load option cannot conflict, and the caller reports invalid values.
        let parse = |value: &String| {
            let matches = LoadOptions::matches(&[format!("--{name}={value}")]).ok()?;
            LoadOptions::from_arg_matches(&matches).ok()
        };

        for varied in self.values.iter().filter_map(parse) {
            for profile in &load.topic_profile {
                if profile.clone().without(&varied) != *profile {
                    return Err(UsageError::new(format!(
                        "--vary {name} conflicts with a key of --topic-profile '{profile}'; remove that key"
                    )));
                }
            }
            if let Some(group) = load.group.iter().find(|group| (*group).clone().without(&varied) != **group)
            {
                return Err(UsageError::new(format!(
                    "--vary {name} conflicts with a key of --group '{group}'; remove that key"
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn conflict(&self) -> UsageError {
        UsageError::new(format!("--vary and another option both set {}; remove one of them", self.name))
    }
}

impl FromStr for Variation {
    type Err = String;

    fn from_str(text: &str) -> Result<Variation, String> {
        let (name, list) = text.split_once('=').ok_or("expected NAME=V1,V2, such as partitions=10,100")?;
        let name = name.trim();
        let separator = if list.contains(';') { ';' } else { ',' };
        let values: Vec<String> = list.split(separator).map(|value| value.trim().to_owned()).collect();

        if name.is_empty() || values.iter().any(String::is_empty) {
            Err("the name or a value is empty".to_owned())
        } else if redacted(text) != text {
            Err("a secret cannot be varied, because reports show the values".to_owned())
        } else if !(2..=SOURCES_MAX).contains(&values.len()) {
            Err(format!("expected 2 to {SOURCES_MAX} values"))
        } else if (1..values.len()).any(|index| values[..index].contains(&values[index])) {
            Err("a value is given twice; commas separate values, so write 1000 rather than 1,000".to_owned())
        } else {
            Ok(Variation { name: name.to_owned(), values })
        }
    }
}

impl fmt::Display for Variation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.values.iter().any(|value| value.contains(',')) { ";" } else { "," };
        write!(f, "{}={}", self.name, self.values.join(separator))
    }
}

/// What the name in a variant's `NAME=VALUE` refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parameter {
    LoadOption,
    TopicSetting,
    BrokerSetting,
    /// The number of CPUs of each broker.
    Cores,
    Binary,
}

impl Parameter {
    pub(crate) fn named(name: &str, is_topic_setting: fn(&str) -> bool) -> Parameter {
        match name {
            "cores" => Parameter::Cores,
            "binary" | "broker-binary" => Parameter::Binary,
            _ if load_option(name).is_some() => Parameter::LoadOption,
            _ if is_topic_setting(name) => Parameter::TopicSetting,
            _ => Parameter::BrokerSetting,
        }
    }
}

/// Returns the long name of the load option that has this name or alias.
fn load_option(name: &str) -> Option<String> {
    let options = LoadOptions::augment_args(Command::new("load"));
    let is_named = |arg: &&clap::Arg| {
        arg.get_long() == Some(name) || arg.get_all_aliases().unwrap_or_default().contains(&name)
    };
    let option = options.get_arguments().find(is_named)?;
    option.get_long().map(str::to_owned)
}

/// Parses the value of `cores`.
pub(crate) fn core_count(value: &str) -> Result<usize, UsageError> {
    let count = value.parse::<u16>().ok().filter(|count| *count > 0).map(usize::from);
    count.ok_or_else(|| UsageError::new(format!("cores={value}: expected a number of CPUs, at least 1")))
}

/// Returns the first `count` of the `available` CPUs as a list.
pub(crate) fn first_cpus(available: &[usize], count: usize) -> Result<String, UsageError> {
    let cpus = available.get(..count).ok_or_else(|| {
        UsageError::new(format!(
            "the brokers need {count} CPUs but may use only {}; lower `cores` or list more in --broker-cores",
            available.len()
        ))
    })?;
    Ok(cpus.iter().map(usize::to_string).collect::<Vec<_>>().join(","))
}
