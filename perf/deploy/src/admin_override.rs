//! `--broker-admin`: overrides the admin addresses that the brokers report.

use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use client::address::admin_address;

/// Options for observing `--brokers`.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct RemoteArgs {
    /// Admin endpoints of Ringlog brokers, for their CPU, disk and stage latencies: ID=[https://]HOST:PORT for one
    /// broker, a PORT on each broker's host, or `none` [default: each broker's admin.listen]
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', requires = "brokers")]
    pub broker_admin: Vec<AdminOverride>,
}

/// One value of `--broker-admin`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOverride {
    /// No admin endpoint is contacted.
    Disabled,
    /// This port on each broker's advertised host.
    Port(NonZeroU16),
    /// The address for one node id.
    Broker(i32, String),
}

impl RemoteArgs {
    /// The command-line words that repeat these options, unquoted.
    pub fn flags(&self) -> Vec<String> {
        self.broker_admin.iter().flat_map(|value| ["--broker-admin".to_string(), value.to_string()]).collect()
    }

    /// Returns the override for broker `id`. An override for that ID wins over one for all brokers, and later
    /// overrides win over earlier ones.
    pub(crate) fn override_for(&self, id: i32) -> Option<&AdminOverride> {
        let last = |wanted| self.broker_admin.iter().rfind(|value| value.broker_id() == wanted);
        last(Some(id)).or_else(|| last(None))
    }
}

impl AdminOverride {
    pub(crate) fn broker_id(&self) -> Option<i32> {
        match self {
            Self::Broker(id, _) => Some(*id),
            Self::Disabled | Self::Port(_) => None,
        }
    }
}

impl FromStr for AdminOverride {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "expected ID=HOST:PORT (as in 1=broker1:9644), a PORT or `none`".to_string();
        let text = text.trim();
        match text.split_once('=') {
            None if text == "none" => Ok(Self::Disabled),
            None => text.parse().map(Self::Port).map_err(|_| expected()),
            Some((id, address)) => {
                let id = id.parse().ok().filter(|id| *id >= 0).ok_or_else(expected)?;
                // The admin endpoint has no default port, so none is assumed.
                let (_, port) = address.trim_end_matches('/').rsplit_once(':').ok_or_else(expected)?;
                let port: NonZeroU16 = port.parse().map_err(|_| expected())?;
                let address = admin_address(address)?;
                address
                    .ends_with(&format!(":{port}"))
                    .then_some(Self::Broker(id, address))
                    .ok_or_else(expected)
            }
        }
    }
}

impl fmt::Display for AdminOverride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disabled => f.write_str("none"),
            Self::Port(port) => write!(f, "{port}"),
            Self::Broker(id, address) => write!(f, "{id}={address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_and_need_an_explicit_port() {
        for text in ["none", "9644", "1=b1:9644", "2=https://[::1]:443"] {
            assert_eq!(text.parse::<AdminOverride>().expect("valid").to_string(), text);
        }
        for text in ["", "0", "70000", "b1:9644", "1=b1", "1=https://b1", "1=::1", "-1=b1:1", "x=b1:1"] {
            assert!(text.parse::<AdminOverride>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_override_that_names_the_broker_wins() {
        let args =
            RemoteArgs { broker_admin: ["2=b:1", "none"].map(|text| text.parse().expect("valid")).into() };
        assert_eq!(args.override_for(2), Some(&AdminOverride::Broker(2, "b:1".to_string())));
        assert_eq!(args.override_for(1), Some(&AdminOverride::Disabled));
    }
}
