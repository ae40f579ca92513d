//! Resolves host names in the settings that the engine takes as IP addresses.
//!
//! Listeners are resolved when they are bound, and other brokers on every connection attempt.

use std::io;
use std::net::{IpAddr, Ipv6Addr, ToSocketAddrs, UdpSocket};

use metadata::config::Layer;

use super::InvalidConfig;

type Resolver = fn(&str) -> io::Result<Vec<IpAddr>>;

pub(super) fn resolve(layers: &mut [Layer]) -> Result<(), InvalidConfig> {
    let resolver: Resolver = |host| Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect());
    for layer in layers {
        if let Some(value) = layer.values.get_mut("admin.listen") {
            *value = admin_address(value.trim(), resolver)?;
        }
        if let Some(value) = layer.values.get_mut("max.connections.per.ip.overrides") {
            *value =
                value.split(',').map(|item| connection_limit(item, resolver)).collect::<Vec<_>>().join(",");
        }
    }
    Ok(())
}

/// Splits `HOST:NUMBER` if the host needs a DNS lookup. Returns `None` for an IP address or `localhost`.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let (host, number) = text.split_once(':').map(|(host, number)| (host.trim(), number.trim()))?;
    (number.parse::<u32>().is_ok() && host != "localhost" && host.parse::<IpAddr>().is_err())
        .then_some((host, number))
}

fn join(address: &IpAddr, number: &str) -> String {
    if address.is_ipv6() { format!("[{address}]:{number}") } else { format!("{address}:{number}") }
}

fn has_ipv6() -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok()
}

fn admin_address(value: &str, resolver: Resolver) -> Result<String, InvalidConfig> {
    match split_name(value) {
        None => Ok(value.to_owned()),
        // An IPv6 socket also accepts IPv4 connections.
        Some(("", port)) if has_ipv6() => Ok(format!("[::]:{port}")),
        Some(("", port)) => Ok(format!("0.0.0.0:{port}")),
        Some((host, port)) => {
            resolver(host).unwrap_or_default().first().map(|first| join(first, port)).ok_or_else(|| {
                InvalidConfig(format!("admin.listen: cannot resolve the host {host:?}; check its spelling"))
            })
        }
    }
}

/// Resolves the host name in a per-host connection limit. An entry that does not resolve is returned unchanged, and
/// the engine rejects that entry if it lowers the limit.
fn connection_limit(item: &str, resolver: Resolver) -> String {
    match split_name(item).map(|(host, count)| (resolver(host), count)) {
        Some((Ok(all), count)) => {
            all.iter().map(|address| join(address, count)).collect::<Vec<_>>().join(",")
        }
        _ => item.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESOLVER: Resolver = |host| match host {
        "broker" => Ok(vec!["192.0.2.1".parse().unwrap(), "2001:db8::1".parse().unwrap()]),
        _ => Err(io::ErrorKind::NotFound.into()),
    };

    #[test]
    fn the_admin_endpoint_binds_the_first_address() {
        let any = if has_ipv6() { "[::]:1" } else { "0.0.0.0:1" };
        for (value, expected) in
            [("broker:1", "192.0.2.1:1"), (":1", any), ("[::1]:1", "[::1]:1"), ("1", "1")]
        {
            assert_eq!(admin_address(value, RESOLVER).as_deref(), Ok(expected));
        }
        assert!(admin_address("typo:1", RESOLVER).unwrap_err().0.contains("cannot resolve"));
    }

    #[test]
    fn a_connection_limit_applies_to_every_address_of_its_host() {
        assert_eq!(connection_limit(" broker:0", RESOLVER), "192.0.2.1:0,[2001:db8::1]:0");
        assert_eq!(connection_limit("typo:0", RESOLVER), "typo:0");
    }
}
