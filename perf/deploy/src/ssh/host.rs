//! The values of the flags that name hosts.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// Validates an SSH destination. OpenSSH may substitute it into a `ProxyCommand`, which a shell runs.
/// Whitespace around it is dropped, as in `a, b` or a list from a file with CRLF line endings.
pub(super) fn destination(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let allowed = |c: char| c.is_alphanumeric() || "-_.@:/[]%+".contains(c);
    let valid = !text.is_empty() && !text.starts_with('-') && text.chars().all(allowed);
    valid
        .then(|| text.to_owned())
        .ok_or("expected [USER@]HOST or ssh://[USER@]HOST[:PORT], with commas between hosts")
}

/// A host for a temporary broker: `[USER@]HOST[=ADDRESS]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerHost {
    /// The SSH destination.
    pub destination: String,
    /// The name or IP address that clients and other brokers connect to. An IPv6 address has no brackets.
    pub address: Option<String>,
}

impl FromStr for BrokerHost {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some((host, address)) = text.split_once('=') else {
            return Ok(BrokerHost { destination: destination(text)?, address: None });
        };
        let address = address.trim();
        let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
        let is_name = address.starts_with(|c: char| c.is_ascii_alphanumeric())
            && address.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !address.parse().map_or(is_name, |ip: IpAddr| !ip.is_unspecified()) {
            return Err("expected the host's name or IP address after =, without a port (see --broker-port)");
        }
        Ok(BrokerHost { destination: destination(host)?, address: Some(address.to_owned()) })
    }
}

impl fmt::Display for BrokerHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.destination)?;
        self.address.iter().try_for_each(|address| write!(f, "={address}"))
    }
}

/// A broker's host whose resource use is sampled: `[USER@]HOST[=[PID][:DIR]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoredHost {
    /// The SSH destination.
    pub destination: String,
    /// The broker's process.
    pub pid: Option<u32>,
    /// A directory on the broker's data disk.
    pub data_dir: Option<String>,
}

impl FromStr for MonitoredHost {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, broker) = text.trim().split_once('=').unwrap_or((text, ""));
        let (pid, dir) = broker.split_once(':').unwrap_or((broker, ""));
        let pid = (!pid.is_empty()).then(|| pid.parse()).transpose();
        Ok(MonitoredHost {
            destination: destination(host)?,
            pid: pid.map_err(|_| "expected HOST, HOST=PID, HOST=PID:DIR or HOST=:DIR")?,
            data_dir: (!dir.is_empty()).then(|| dir.to_owned()),
        })
    }
}

impl fmt::Display for MonitoredHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.destination)?;
        if self.pid.is_some() || self.data_dir.is_some() {
            f.write_str("=")?;
        }
        self.pid.iter().try_for_each(|pid| write!(f, "{pid}"))?;
        self.data_dir.iter().try_for_each(|dir| write!(f, ":{dir}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_cannot_be_an_option_or_shell_syntax() {
        for valid in ["a", "me@load-1.example", "ssh://me@[fd00::1]:2222"] {
            assert_eq!(destination(valid).as_deref(), Ok(valid));
        }
        for invalid in ["", "-v", "a b", "$(a)", "a;b", "a\nb", " -v"] {
            assert!(destination(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn spaces_and_line_endings_around_a_host_are_dropped() {
        assert_eq!(destination(" a\r\n").as_deref(), Ok("a"));
        assert_eq!(" a=10.0.0.1\r".parse::<BrokerHost>().unwrap().to_string(), "a=10.0.0.1");
        assert_eq!(" a=7:/data\r".parse::<MonitoredHost>().unwrap().to_string(), "a=7:/data");
    }

    #[test]
    fn hosts_are_validated_and_print_as_they_parse() {
        for text in ["a", "me@a=10.0.0.1", "ssh://a:22=fd00::1", "a=a.internal"] {
            assert_eq!(text.parse::<BrokerHost>().unwrap().to_string(), text);
        }
        for text in ["a=", "=b", "a=b:9092", "a=0.0.0.0", "a=b c"] {
            assert!(text.parse::<BrokerHost>().is_err(), "{text}");
        }
        for text in ["a", "a=7", "ssh://a:22=7:/my data/a=b:c", "a=:/data"] {
            assert_eq!(text.parse::<MonitoredHost>().unwrap().to_string(), text);
        }
        assert!("a=/data".parse::<MonitoredHost>().is_err());
    }
}
