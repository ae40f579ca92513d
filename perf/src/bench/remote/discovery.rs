//! Finds a broker's admin endpoint in its own configuration. No address is guessed.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

use anyhow::{Context, bail, ensure};
use client::Client;
use client::address::HTTPS;
use client::connection_config::ConnectionConfig;
use wire::describe_configs::RESOURCE_BROKER;

use super::args::AdminOverride;
use super::configs;
use crate::bench::backlog::BacklogSettings;
use crate::report::remote::RemoteBroker;

const LISTEN: &str = "admin.listen";
const BUSY_POLL: &str = "server.busy_poll_us";
const KEYSTORE: &str = "admin.ssl.keystore.location";

/// A Ringlog broker's admin settings, and the settings needed to interpret its metrics.
#[derive(Debug)]
pub(super) struct AdminSettings {
    listen: String,
    tls: bool,
    pub(super) backlog: BacklogSettings,
    pub(super) busy_polls: bool,
}

/// Reads a broker's admin settings; `None` if it has no such settings and so is not Ringlog. Also records the
/// round trip to the broker.
pub(super) fn admin_settings(
    broker: &mut RemoteBroker,
    access: &ConnectionConfig,
) -> anyhow::Result<Option<AdminSettings>> {
    // Only the broker itself knows its static settings.
    let mut client = Client::connect(&broker.address, access)?;
    broker.round_trip_us = Some(configs::round_trip_us(&mut client)?);

    let keys = [LISTEN, KEYSTORE, BUSY_POLL, BacklogSettings::LIMIT, BacklogSettings::FILE_SIZE];
    let mut described = configs::describe(&mut client, RESOURCE_BROKER, &[broker.id.to_string()], &keys)?;
    let mut configs = described.pop().unwrap_or_default();
    let tls = configs.get(KEYSTORE).is_some_and(|path| !path.is_empty());
    let backlog = BacklogSettings::parse(configs.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let busy_polls = configs.get(BUSY_POLL).is_some_and(|us| us != "0");
    Ok(configs.remove(LISTEN).map(|listen| AdminSettings { listen, tls, backlog, busy_polls }))
}

/// Returns the admin address of the broker that clients reach at `advertised`.
///
/// # Errors
/// If the broker has no admin endpoint that can be contacted. The message is shown in the report.
pub(super) fn admin_address(
    advertised: &str,
    settings: anyhow::Result<Option<AdminSettings>>,
    chosen: Option<&AdminOverride>,
) -> anyhow::Result<String> {
    let scheme = if matches!(settings, Ok(Some(AdminSettings { tls: true, .. }))) { HTTPS } else { "" };
    let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
    match chosen {
        Some(AdminOverride::Disabled) if !matches!(settings, Ok(None)) => {
            bail!("disabled by --broker-admin none")
        }
        Some(AdminOverride::Broker(_, address)) => return Ok(address.clone()),
        Some(AdminOverride::Port(port)) => return Ok(format!("{scheme}{host}:{port}")),
        // A run that starts another broker than Ringlog sets `none` itself, so the flag is not the reason.
        Some(AdminOverride::Disabled) | None => {}
    }
    let settings = settings.context("cannot read admin.listen (for Ringlog, pass --broker-admin)")?;
    let bound = bound_address(&settings.context("only Ringlog brokers provide them")?.listen)?;
    let host_ips: Vec<IpAddr> =
        advertised.to_socket_addrs().into_iter().flatten().map(|at| at.ip()).collect();
    // The host name is preferred to the IP address because certificates are issued for it.
    if bound.ip().is_unspecified() || host_ips.contains(&bound.ip()) {
        return Ok(format!("{scheme}{host}:{}", bound.port()));
    }
    // Reject the loopback address of a broker on another host, because it would reach an unrelated service on this
    // machine.
    ensure!(
        !bound.ip().to_canonical().is_loopback() || host_ips.iter().any(IpAddr::is_loopback),
        "admin.listen={bound} accepts only local connections; bind it to a reachable address, or forward the \
         port and pass --broker-admin"
    );
    Ok(format!("{scheme}{bound}"))
}

/// Parses `admin.listen`: `ADDRESS:PORT`, or `PORT` or `localhost:PORT` for loopback.
fn bound_address(listen: &str) -> anyhow::Result<SocketAddr> {
    ensure!(!listen.is_empty(), "the admin endpoint is disabled; set admin.listen on the broker");
    let bound = match listen.strip_prefix("localhost:").unwrap_or(listen).parse::<u16>() {
        Ok(port) => SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        Err(_) => listen.parse().with_context(|| format!("cannot parse admin.listen={listen:?}"))?,
    };
    ensure!(bound.port() != 0, "admin.listen has no fixed port; pass --broker-admin ID=HOST:PORT");
    Ok(bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn discovered(advertised: &str, listen: &str, tls: bool) -> Result<String, String> {
        let settings = AdminSettings {
            listen: listen.to_string(),
            tls,
            backlog: BacklogSettings::default(),
            busy_polls: false,
        };
        admin_address(advertised, Ok(Some(settings)), None).map_err(|error| error.to_string())
    }

    #[test]
    fn the_flag_is_not_blamed_for_a_broker_without_an_admin_endpoint() {
        let error = admin_address("127.0.0.1:9092", Ok(None), Some(&AdminOverride::Disabled)).unwrap_err();
        assert_eq!(error.to_string(), "only Ringlog brokers provide them");
    }

    #[test]
    fn the_admin_address_is_derived_from_the_brokers_settings() {
        for (advertised, listen, tls, expected) in [
            ("192.0.2.1:9092", "0.0.0.0:7000", false, "192.0.2.1:7000"),
            ("[2001:db8::1]:9092", "[::]:7000", true, "https://[2001:db8::1]:7000"),
            ("192.0.2.1:9092", "192.0.2.9:7000", false, "192.0.2.9:7000"),
            ("127.0.0.2:9092", "7000", false, "127.0.0.1:7000"),
            ("localhost:9092", "localhost:7000", true, "https://localhost:7000"),
        ] {
            assert_eq!(discovered(advertised, listen, tls).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn no_address_is_guessed() {
        for (listen, reason) in [
            ("", "disabled"),
            ("7000", "only local connections"),
            ("[::1]:7000", "only local connections"),
            ("0.0.0.0:0", "no fixed port"),
            ("nonsense", "cannot parse"),
        ] {
            let error = discovered("192.0.2.1:9092", listen, false).expect_err(listen);
            assert!(error.contains(reason), "{error}");
        }
        assert!(admin_address("192.0.2.1:9092", Ok(None), None).is_err());
    }

    #[test]
    fn the_broker_admin_flag_works_without_permission_to_read_settings() {
        let denied = || Err(anyhow::anyhow!("CLUSTER_AUTHORIZATION_FAILED"));
        let port = "7000".parse().expect("a port");
        assert_eq!(admin_address("192.0.2.1:9092", denied(), Some(&port)).expect("given"), "192.0.2.1:7000");
        assert!(admin_address("192.0.2.1:9092", denied(), None).is_err());
    }
}
