//! Connection limits for single addresses and listeners.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;

use super::def::{ConfigError, Def, Kind, list_items};

pub(super) const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The definition of `listener.name.NAME.max.connections`.
pub(super) static PER_LISTENER: Def = Def::new("max.connections", Kind::Int(0, i32::MAX), None, "");

/// The listener that a setting limits, if it is `listener.name.NAME.max.connections`.
pub(super) fn limited_listener(setting: &str) -> Option<&str> {
    setting.strip_prefix("listener.name.")?.strip_suffix(".max.connections")
}

/// The limits of listeners, by their upper-case names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerConnectionLimits {
    at_start: BTreeMap<String, u32>,
    dynamic: BTreeMap<String, u32>,
}

impl ListenerConnectionLimits {
    pub(super) fn new(settings: &BTreeMap<String, String>) -> Self {
        Self { at_start: listener_limits(settings).collect(), dynamic: BTreeMap::new() }
    }

    /// These limits with the dynamic settings for all brokers and for this broker above them.
    pub(super) fn with_dynamic(
        &self,
        all: &BTreeMap<String, String>,
        this: &BTreeMap<String, String>,
    ) -> Self {
        Self {
            at_start: self.at_start.clone(),
            dynamic: listener_limits(all).chain(listener_limits(this)).collect(),
        }
    }

    /// The limit of a listener, if it has one.
    #[must_use]
    pub fn get(&self, listener: &str) -> Option<u32> {
        self.dynamic.get(listener).or(self.at_start.get(listener)).copied()
    }
}

fn listener_limits(settings: &BTreeMap<String, String>) -> impl Iterator<Item = (String, u32)> {
    settings
        .iter()
        .filter_map(|(name, value)| Some((limited_listener(name)?.to_ascii_uppercase(), value.parse().ok()?)))
}

/// Parses [`OVERRIDES`]. `default` is `max.connections.per.ip`.
pub(super) fn parse_overrides(value: &str, default: u32) -> Result<BTreeMap<IpAddr, u32>, ConfigError> {
    let refuse = |reason: String| ConfigError::new(OVERRIDES, value, reason);
    let mut limits = BTreeMap::new();
    for item in list_items(value) {
        let parsed =
            item.rsplit_once(':').and_then(|(host, count)| Some((host.trim(), count.trim().parse().ok()?)));
        let (host, count) = parsed.ok_or_else(|| refuse(format!("{item:?} is not ADDRESS:COUNT")))?;
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            limits.insert(address.to_canonical(), count);
        } else if host == "localhost" {
            limits.insert(Ipv4Addr::LOCALHOST.into(), count);
            limits.insert(Ipv6Addr::LOCALHOST.into(), count);
        } else if count < default {
            return Err(refuse(format!(
                "the host name is unknown, or was set after startup: write the IP address of {host}"
            )));
        }
    }
    Ok(limits)
}
