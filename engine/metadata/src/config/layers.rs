//! What was set for a broker, and by whom.

use std::collections::BTreeMap;

/// Where a broker's value comes from; later ones win.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Origin {
    /// Nobody set it.
    Default,
    /// The configuration file.
    File,
    /// The environment.
    Env,
    /// `--set name=value`.
    Set,
    /// A flag of its own on the command line.
    Flag,
    /// Altered for all brokers while they ran.
    DynamicDefault,
    /// Altered for this broker while it ran.
    DynamicBroker,
}

/// A value and where it comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfiguredValue {
    /// The value, checked.
    pub value: String,
    /// Who set it.
    pub origin: Origin,
}

/// The settings of one origin.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layer {
    /// Who set them.
    pub origin: Origin,
    /// Kafka's names and the values.
    pub values: BTreeMap<String, String>,
}

/// What topics and groups inherit from.
pub trait Defaults {
    /// A broker setting's value and who set it; `None` if there is no such setting, or it has no value.
    fn given(&self, name: &str) -> Option<ConfiguredValue>;
}
