//! The settings that the conventions of Kafka's container images imply. Explicit settings take precedence over them.

use std::collections::BTreeMap;

use metadata::config::{Layer, Origin, Protocol, listener_protocol};

pub(super) struct ImpliedSettings<'a> {
    explicit: BTreeMap<&'a str, &'a str>,
    added: BTreeMap<String, String>,
}

impl<'a> ImpliedSettings<'a> {
    /// Collects the explicit settings from `layers`, which are ordered from the lowest precedence to the highest.
    pub(super) fn new(layers: &'a [Layer]) -> Self {
        let values = layers.iter().flat_map(|layer| &layer.values);
        Self {
            explicit: values.map(|(name, value)| (name.as_str(), value.trim())).collect(),
            added: BTreeMap::new(),
        }
    }

    /// Returns the explicit value of a setting, or else its implied value. Defaults are ignored.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.explicit.get(name).copied().or_else(|| self.added.get(name).map(String::as_str))
    }

    /// The explicit values of a setting, with or without a listener prefix.
    pub(super) fn for_any_listener(&self, setting: &str) -> Vec<&'a str> {
        let is_match =
            |name: &str| name == setting || name.starts_with("listener.name.") && name.ends_with(setting);
        self.explicit.iter().filter(|(name, _)| is_match(name)).map(|(_, value)| *value).collect()
    }

    pub(super) fn add(&mut self, name: &str, value: Option<impl Into<String>>) {
        self.added.extend(value.map(|value| (name.to_owned(), value.into())));
    }

    /// The security protocols of the listeners.
    pub(super) fn protocols(&self) -> impl Iterator<Item = Protocol> {
        let map = self.get("listener.security.protocol.map").unwrap_or_default();
        let listeners = self.get("listeners").unwrap_or_default().split(',');
        listeners.filter_map(move |listener| listener_protocol(map, listener.trim().split_once("://")?.0))
    }

    /// Returns the implied settings as a layer, which the caller must give a lower precedence than all explicit
    /// layers.
    pub(super) fn into_layer(self) -> Layer {
        Layer { origin: Origin::File, values: self.added }
    }
}
