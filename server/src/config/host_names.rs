//! Resolves host names in the settings that the engine takes as IP addresses.
//!
//! Listeners are resolved when they are bound, and other brokers on every connection attempt.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use metadata::config::Layer;

use super::InvalidConfig;

type Resolver = fn(&str) -> io::Result<Vec<IpAddr>>;

/// Replaces the host names in `layers`, which are in ascending precedence. Returns the local addresses of the admin
/// endpoint's host name, because the setting holds only one.
pub(super) fn resolve(layers: &mut [Layer]) -> Result<Vec<IpAddr>, InvalidConfig> {
    let resolver: Resolver = |host| Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect());
    let mut admin_ips = Vec::new();
    for layer in layers {
        if let Some(value) = layer.values.get_mut("admin.listen") {
            (*value, admin_ips) = admin_address(value.trim(), resolver)?;
        }
        if let Some(value) = layer.values.get_mut("max.connections.per.ip.overrides") {
            *value =
                value.split(',').map(|item| connection_limit(item, resolver)).collect::<Vec<_>>().join(",");
        }
    }
    Ok(admin_ips)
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

/// Returns the addresses of a host name that belong to this machine, without duplicates. If none does, returns the
/// first address, so that binding it reports the reason.
pub(crate) fn local_addresses(resolved: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut local = Vec::new();
    for &address in resolved {
        let mut any_port = address;
        any_port.set_port(0);
        if !local.contains(&address) && UdpSocket::bind(any_port).is_ok() {
            local.push(address);
        }
    }

    if local.is_empty() {
        local.extend(resolved.first().copied());
    }
    local
}

/// Returns the value of `admin.listen` for the engine, and the local addresses of its host name.
fn admin_address(value: &str, resolver: Resolver) -> Result<(String, Vec<IpAddr>), InvalidConfig> {
    let local_ips = |host: &str| -> Vec<IpAddr> {
        let resolved: Vec<SocketAddr> =
            resolver(host).unwrap_or_default().into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
        local_addresses(&resolved).iter().map(SocketAddr::ip).collect()
    };

    match split_name(value) {
        // The engine takes `localhost` for loopback, whatever the resolver says.
        None if value.starts_with("localhost:") => {
            Ok((value.to_owned(), local_ips("localhost").into_iter().filter(IpAddr::is_loopback).collect()))
        }
        None => Ok((value.to_owned(), Vec::new())),
        // An IPv6 socket also accepts IPv4 connections.
        Some(("", port)) if has_ipv6() => Ok((format!("[::]:{port}"), Vec::new())),
        Some(("", port)) => Ok((format!("0.0.0.0:{port}"), Vec::new())),
        Some((host, port)) => {
            let ips = local_ips(host);
            // The check for exposed ports reads the setting, so a loopback address must not hide another one.
            let exposed = ips.iter().copied().min_by_key(IpAddr::is_loopback).ok_or_else(|| {
                InvalidConfig(format!("admin.listen: cannot resolve the host {host:?}; check its spelling"))
            })?;
            Ok((join(&exposed, port), ips))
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
        "local" | "localhost" => Ok(vec!["127.0.0.1".parse().unwrap(), "127.0.0.2".parse().unwrap()]),
        _ => Err(io::ErrorKind::NotFound.into()),
    };

    #[test]
    fn the_admin_endpoint_binds_every_local_address() {
        for value in ["local:1", "localhost:1"] {
            assert_eq!(admin_address(value, RESOLVER).unwrap().1, RESOLVER("local").unwrap());
        }

        let any = if has_ipv6() { "[::]:1" } else { "0.0.0.0:1" };
        for (value, expected) in
            [("broker:1", "192.0.2.1:1"), (":1", any), ("[::1]:1", "[::1]:1"), ("1", "1")]
        {
            assert_eq!(admin_address(value, RESOLVER).unwrap().0, expected);
        }
        assert!(admin_address("typo:1", RESOLVER).unwrap_err().0.contains("cannot resolve"));
    }

    #[test]
    fn a_connection_limit_applies_to_every_address_of_its_host() {
        assert_eq!(connection_limit(" broker:0", RESOLVER), "192.0.2.1:0,[2001:db8::1]:0");
        assert_eq!(connection_limit("typo:0", RESOLVER), "typo:0");
    }
}
