//! `--vary NAME=V1,V2,…`, and the parameters in which variants can differ.

use std::fmt;
use std::str::FromStr;

use clap::{Args, Command};
use client::security::secrets::redacted;

use crate::bench::load_options::LoadOptions;
use crate::compare::overlay::SOURCES_MAX;
use crate::exit::UsageError;

/// A parameter and the values that a sweep gives it.
#[derive(Clone, Debug)]
pub struct Variation {
    pub(crate) name: String,
    pub(crate) values: Vec<String>,
}

impl FromStr for Variation {
    type Err = String;

    fn from_str(text: &str) -> Result<Variation, String> {
        let (name, list) = text.split_once('=').ok_or("expected NAME=V1,V2, such as partitions=10,100")?;
        let separator = if list.contains(';') { ';' } else { ',' };
        let values: Vec<String> = list.split(separator).map(|value| value.trim().to_owned()).collect();

        if name.is_empty() || values.iter().any(String::is_empty) {
            Err("the name or a value is empty".to_owned())
        } else if redacted(text) != text {
            Err("a secret cannot be varied, because reports show the values".to_owned())
        } else if !(2..=SOURCES_MAX).contains(&values.len()) {
            Err(format!("expected 2 to {SOURCES_MAX} values"))
        } else if (1..values.len()).any(|index| values[..index].contains(&values[index])) {
            Err("a value is given twice".to_owned())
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
        let options = LoadOptions::augment_args(Command::new("load"));
        let is_named = |arg: &clap::Arg| {
            arg.get_long() == Some(name) || arg.get_all_aliases().unwrap_or_default().contains(&name)
        };
        match name {
            "cores" => Parameter::Cores,
            "binary" | "broker-binary" => Parameter::Binary,
            _ if options.get_arguments().any(is_named) => Parameter::LoadOption,
            _ if is_topic_setting(name) => Parameter::TopicSetting,
            _ => Parameter::BrokerSetting,
        }
    }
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
