//! Connection limits per IP address and per listener.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;

use super::def::{ConfigError, Def, Kind, list_items};

pub(super) const OVERRIDES: &str = "max.connections.per.ip.overrides";

const COUNT: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";

/// The connection limits that can be set per listener, with the prefix `listener.name.NAME.`.
static PER_LISTENER: [Def; 2] = [
    Def::new(
        COUNT,
        Kind::Int(0, i32::MAX),
        None,
        "Maximum number of concurrent connections to this listener.",
    ),
    Def::new(
        RATE,
        Kind::Int(0, i32::MAX),
        None,
        "Maximum number of new connections to this listener per second.",
    ),
];

/// Parses the name of a per-listener connection limit. Returns the listener's name and the limit's definition.
pub(super) fn limited_listener(setting: &str) -> Option<(&str, &'static Def)> {
    let rest = setting.strip_prefix("listener.name.")?;
    PER_LISTENER.iter().find_map(|def| Some((rest.strip_suffix(def.name)?.strip_suffix('.')?, def)))
}

/// A listener's upper-case name and the name of one of its limits.
type LimitKey = (String, &'static str);

/// The connection limits of listeners.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerConnectionLimits {
    at_start: BTreeMap<LimitKey, u32>,
    dynamic: BTreeMap<LimitKey, u32>,
}

impl ListenerConnectionLimits {
    pub(super) fn new(settings: &BTreeMap<String, String>) -> Self {
        Self { at_start: listener_limits(settings).collect(), dynamic: BTreeMap::new() }
    }

    /// Returns these limits with dynamic overrides applied: `all` holds the cluster-wide values, and `this` the
    /// per-broker values, which take precedence.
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

    /// A listener's limit on concurrent connections, if it has one.
    #[must_use]
    pub fn get(&self, listener: &str) -> Option<u32> {
        self.limit(listener, COUNT)
    }

    /// Returns a listener's limit on new connections per second, if it has one. A limit of 0 is treated as 1, like
    /// the broker-wide limit.
    #[must_use]
    pub fn rate(&self, listener: &str) -> Option<u32> {
        self.limit(listener, RATE).map(|rate| rate.max(1))
    }

    fn limit(&self, listener: &str, name: &'static str) -> Option<u32> {
        let key = (listener.to_owned(), name);
        self.dynamic.get(&key).or(self.at_start.get(&key)).copied()
    }
}

fn listener_limits(settings: &BTreeMap<String, String>) -> impl Iterator<Item = (LimitKey, u32)> {
    settings.iter().filter_map(|(name, value)| {
        let (listener, def) = limited_listener(name)?;
        Some(((listener.to_ascii_uppercase(), def.name), value.parse().ok()?))
    })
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
