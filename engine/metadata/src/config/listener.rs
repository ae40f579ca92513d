//! Parses `listeners` and `advertised.listeners`, which are comma-separated lists of `NAME://host:port`.

use core::net::{IpAddr, Ipv6Addr};
use std::fmt;

use super::def::{ConfigError, list_items};

/// The maximum number of listeners. Each needs a socket per core.
const LISTENERS_MAX: usize = 16;

/// A named address that the broker listens on or advertises.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Listener {
    /// The upper-case name. The default is `PLAINTEXT`.
    pub name: String,
    /// A host name or IP address, without brackets. An empty host binds all interfaces, and advertises the machine's
    /// host name.
    pub host: String,
    /// The port. With 0, the OS picks a free one.
    pub port: u16,
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, self.address())
    }
}

impl Listener {
    /// Returns `host:port`, with an IPv6 address in brackets.
    #[must_use]
    pub fn address(&self) -> String {
        match self.host.parse::<Ipv6Addr>() {
            Ok(_) => format!("[{}]:{}", self.host, self.port),
            Err(_) => format!("{}:{}", self.host, self.port),
        }
    }

    /// Returns whether the host is a wildcard address such as `0.0.0.0`, which clients cannot connect to.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// Whether the host is a loopback address, which only this machine can connect to.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }

    pub(super) fn parse(text: &str) -> Result<Listener, String> {
        let (name, address) = text.split_once("://").unwrap_or(("PLAINTEXT", text));
        let name_ok =
            !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-');
        if !name_ok {
            return Err(format!("{text:?} has no listener name; write NAME://host:port"));
        }
        let Some((host, port)) = address.rsplit_once(':') else {
            return Err(format!("{text:?} has no port; write NAME://host:port"));
        };
        let port = port.parse().map_err(|_| format!("{port:?} in {text:?} is not a port (0 to 65535)"))?;
        let host = match host.strip_prefix('[').map(|h| h.strip_suffix(']')) {
            Some(Some(inner)) if inner.parse::<Ipv6Addr>().is_ok() => inner,
            Some(_) => return Err(format!("{host:?} in {text:?} is not an IPv6 address")),
            None if host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_')) => {
                host
            }
            None => {
                return Err(format!("{host:?} in {text:?} is not a host (IPv6 addresses go in brackets)"));
            }
        };
        Ok(Listener { name: name.to_ascii_uppercase(), host: host.to_owned(), port })
    }
}

/// Kafka's default port.
const PORT: u16 = 9092;

/// Expands the shorthand that `--listen` accepts. A bare host gets the default port, and a bare port binds to
/// loopback. An address in Kafka's `NAME://` form is left unchanged.
fn completed(item: &str) -> String {
    let port = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    match item.rsplit_once(':') {
        _ if item.contains("://") => item.to_owned(),
        None if port(item) => format!("127.0.0.1:{item}"),
        None => format!("{item}:{PORT}"),
        Some(_) if item.ends_with(']') => format!("{item}:{PORT}"),
        Some((_, "")) => format!("{item}{PORT}"),
        Some(_) => item.to_owned(),
    }
}

fn parse_list(setting: &str, value: &str) -> Result<Vec<Listener>, ConfigError> {
    let refuse = |reason: String| ConfigError::new(setting, value, reason);
    let mut out: Vec<Listener> = Vec::new();
    for item in list_items(value) {
        let listener = Listener::parse(item).map_err(refuse)?;
        if out.iter().any(|l| l.name == listener.name) {
            return Err(refuse(format!("two listeners are named {}", listener.name)));
        }
        out.push(listener);
    }
    if out.is_empty() || out.len() > LISTENERS_MAX {
        return Err(refuse(format!("it must name 1 to {LISTENERS_MAX} listeners")));
    }
    Ok(out)
}

/// Removes the listeners named in `controllers`, which do not serve clients.
fn without(controllers: &str, mut listeners: Vec<Listener>) -> Vec<Listener> {
    listeners.retain(|l| list_items(controllers).all(|name| !l.name.eq_ignore_ascii_case(name)));
    listeners
}

/// Finds the controller listener among the listeners in `value`. Like Kafka's quorum, it uses the first name in
/// `controllers`.
pub(super) fn find_controller(value: &str, controllers: &str) -> Option<Listener> {
    let name = list_items(controllers).next()?;
    let mut listeners = list_items(value).filter_map(|item| Listener::parse(item).ok());
    listeners.find(|listener| listener.name.eq_ignore_ascii_case(name))
}

/// Parses `listeners` into the client addresses to bind.
pub(super) fn parse_listeners(value: &str, controllers: &str) -> Result<Vec<Listener>, ConfigError> {
    let complete: Vec<String> = list_items(value).map(completed).collect();
    let listeners = without(controllers, parse_list("listeners", &complete.join(","))?);
    if listeners.is_empty() {
        let reason = "it lists only controller listeners; add a listener for clients";
        return Err(ConfigError::new("listeners", value, reason));
    }
    for (i, a) in listeners.iter().enumerate() {
        if listeners[..i].iter().any(|b| b.port == a.port && b.host == a.host && a.port != 0) {
            return Err(ConfigError::new("listeners", value, format!("port {} is listed twice", a.port)));
        }
    }
    Ok(listeners)
}

/// Returns the advertised address of each listener, in the order of `listeners`.
pub(super) fn parse_advertised(
    value: Option<&str>,
    listeners: &[Listener],
    controllers: &str,
) -> Result<Vec<Listener>, ConfigError> {
    const SETTING: &str = "advertised.listeners";
    let value = value.filter(|v| !v.is_empty());
    let told = without(controllers, value.map_or(Ok(Vec::new()), |v| parse_list(SETTING, v))?);
    let refuse = |reason: String| ConfigError::new(SETTING, value.unwrap_or_default(), reason);
    if let Some(stray) = told.iter().find(|t| listeners.iter().all(|l| l.name != t.name)) {
        return Err(refuse(format!("{} is not defined in listeners", stray.name)));
    }
    let mut out = Vec::with_capacity(listeners.len());
    for listener in listeners {
        let advertised = told.iter().find(|t| t.name == listener.name).unwrap_or(listener);
        if advertised.is_wildcard() {
            return Err(refuse(format!(
                "clients cannot connect to {}; set {SETTING}={}://<reachable host name>:{}",
                advertised.host, listener.name, listener.port
            )));
        }
        out.push(advertised.clone());
    }
    Ok(out)
}
