//! The sources of a broker's settings.

use std::collections::BTreeMap;

/// The source of a broker setting's value, in order of increasing precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Origin {
    /// The built-in default.
    Default,
    /// The static configuration of a dedicated controller.
    Controller,
    /// The configuration file.
    File,
    /// An environment variable.
    Env,
    /// `--set name=value`.
    Set,
    /// A dedicated command-line flag.
    Flag,
    /// A dynamic default for all brokers.
    DynamicDefault,
    /// A dynamic setting for this broker.
    DynamicBroker,
}

/// A setting's value and its source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfiguredValue {
    /// The validated value.
    pub value: String,
    /// The source of the value.
    pub origin: Origin,
}

/// The settings from one source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layer {
    /// The source of these settings.
    pub origin: Origin,
    /// The values by setting name.
    pub values: BTreeMap<String, String>,
}

/// The broker settings that topics and groups inherit their defaults from.
pub trait Defaults {
    /// Returns a broker setting's value and source, or `None` if the setting is unknown or has no value.
    fn given(&self, name: &str) -> Option<ConfiguredValue>;

    /// Returns a broker setting's value in every source, including the default, highest precedence first.
    fn all_values(&self, name: &str) -> Vec<ConfiguredValue>;
}
