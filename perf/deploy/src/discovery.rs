//! Asks a cluster for its brokers, and each broker for its settings and its admin endpoint. No address is guessed: only
//! those from the user or from a broker's own configuration are contacted.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::AtomicBool;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use client::address::HTTPS;
use client::admin::AdminEndpoint;
use client::connection_config::ConnectionConfig;
use client::metadata::request_metadata;
use client::security::SecurityArgs;
use client::{Client, granted, host_port};
use text::exit::{UsageError, sentence};
use text::stop::check_interrupt;
use wire::describe_configs::{self, RESOURCE_BROKER};

use crate::admin_override::{AdminOverride, RemoteArgs};
use crate::cluster::{Broker, Cluster};
use crate::process::poll_until;

pub(crate) const ADMIN_LISTEN: &str = "admin.listen";
const KEYSTORE: &str = "admin.ssl.keystore.location";

/// The keys of [`Broker::ringlog_settings`].
const SETTINGS: [&str; 5] =
    [ADMIN_LISTEN, KEYSTORE, "server.busy_poll_us", "journal.backlog_bytes", "journal.file_bytes"];

/// How long a silent broker can delay the load.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(1);

/// The maximum number of brokers to observe, which limits the number of threads.
const BROKERS_MAX: usize = 256;

type Settings = HashMap<String, String>;

/// Describes the running cluster at `bootstrap`. A broker that cannot be described has the reason in place of its admin
/// endpoint.
///
/// # Errors
/// If `security` is invalid, no bootstrap address responds, or `stop` is set.
pub fn discover(
    bootstrap: Vec<String>,
    security: SecurityArgs,
    admin: &RemoteArgs,
    stop: &AtomicBool,
) -> anyhow::Result<Cluster> {
    let mut cluster = list_brokers(bootstrap, security)?;

    for id in admin.broker_admin.iter().filter_map(AdminOverride::broker_id) {
        if cluster.brokers.iter().all(|broker| broker.id != id) {
            cluster.notes.push(format!("--broker-admin names broker {id}, which the cluster does not list"));
        }
    }

    describe_brokers(&mut cluster, admin, stop)?;
    Ok(cluster)
}

/// Returns a cluster whose brokers have only their IDs and addresses.
pub(crate) fn list_brokers(bootstrap: Vec<String>, security: SecurityArgs) -> anyhow::Result<Cluster> {
    let access = security.read().map_err(UsageError::because)?.access;
    let mut client = Client::connect_any(&bootstrap, &access)?;
    let mut response = request_metadata(&mut client, Some(&[]))?;
    response.brokers.sort_by_key(|broker| broker.node_id);

    let brokers = response.brokers.iter().map(|broker| Broker {
        id: broker.node_id,
        address: host_port(&broker.host, broker.port),
        admin: Err(format!("only the first {BROKERS_MAX} brokers are observed")),
        host: None,
        round_trip_us: None,
        ringlog_settings: None,
    });
    let brokers = brokers.collect();

    let id = response.cluster_id.map(Into::into);
    Ok(Cluster { id, bootstrap, security, access, brokers, ..Cluster::default() })
}

/// Adds each broker's round trip, settings and admin endpoint.
pub(crate) fn describe_brokers(
    cluster: &mut Cluster,
    admin: &RemoteArgs,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    // A thread that is late is never joined, because a DNS lookup cannot be cancelled.
    let mut threads = Vec::new();
    for broker in cluster.brokers.iter().take(BROKERS_MAX) {
        let broker = broker.clone();
        let chosen = admin.override_for(broker.id).cloned();
        let access = cluster.access.clone();
        let security = cluster.security.clone();
        let thread = thread::Builder::new().name("discovery".to_owned());
        threads.push(thread.spawn(move || describe(broker, chosen.as_ref(), &access, &security))?);
    }

    poll_until(TIMEOUT, POLL, || {
        check_interrupt(stop)?;
        anyhow::Ok(threads.iter().all(JoinHandle::is_finished).then_some(()))
    })?;

    for (broker, thread) in cluster.brokers.iter_mut().zip(threads) {
        if thread.is_finished() {
            *broker = thread.join().expect("describing a broker does not panic");
            continue;
        }

        // An address from the user needs neither the broker's settings nor a lookup.
        let silent = Err(anyhow::anyhow!("the broker did not respond in time"));
        broker.admin = endpoint(&broker.address, silent, admin.override_for(broker.id), &cluster.security);
    }
    Ok(())
}

fn describe(
    mut broker: Broker,
    chosen: Option<&AdminOverride>,
    access: &ConnectionConfig,
    security: &SecurityArgs,
) -> Broker {
    let settings = read_settings(&mut broker, access);

    broker.ringlog_settings = settings.as_ref().ok().cloned().flatten();
    broker.admin = endpoint(&broker.address, settings, chosen, security);
    broker
}

/// Reads a broker's settings; `None` if it has no `admin.listen` and so is not Ringlog. Also records the round trip.
fn read_settings(broker: &mut Broker, access: &ConnectionConfig) -> anyhow::Result<Option<Settings>> {
    // Only the broker itself knows its static settings.
    let mut client = Client::connect(&broker.address, access)?;
    broker.round_trip_us = Some(round_trip_us(&mut client)?);

    let id = broker.id.to_string();
    let resource = describe_configs::Resource {
        resource_type: RESOURCE_BROKER,
        resource_name: &id,
        configuration_keys: Some(SETTINGS.to_vec()),
    };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
    let response: describe_configs::Response<'_> = client.call(&request)?;

    let mut settings = Settings::new();
    for result in response.results {
        granted("DescribeConfigs failed", result.error_code, None)?;
        settings.extend(result.configs.into_iter().filter_map(|c| Some((c.name.into(), c.value?.into()))));
    }
    Ok(settings.contains_key(ADMIN_LISTEN).then_some(settings))
}

/// Times the faster of two empty Metadata requests, because the first may run cold code.
fn round_trip_us(client: &mut Client) -> anyhow::Result<f64> {
    let mut fastest = u128::MAX;
    for _ in 0..2 {
        let sent = Instant::now();
        request_metadata(client, Some(&[]))?;
        fastest = fastest.min(sent.elapsed().as_micros());
    }
    Ok(fastest as f64)
}

fn endpoint(
    advertised: &str,
    settings: anyhow::Result<Option<Settings>>,
    chosen: Option<&AdminOverride>,
    security: &SecurityArgs,
) -> Result<AdminEndpoint, String> {
    let address = admin_address(advertised, settings, chosen);
    address.and_then(|address| AdminEndpoint::new(&address, security)).map_err(|error| sentence(&error))
}

/// Returns the admin address of the broker that clients reach at `advertised`.
///
/// # Errors
/// If the broker has no admin endpoint that can be contacted. The message is shown in the report.
fn admin_address(
    advertised: &str,
    settings: anyhow::Result<Option<Settings>>,
    chosen: Option<&AdminOverride>,
) -> anyhow::Result<String> {
    let keystore = settings.as_ref().ok().and_then(|settings| settings.as_ref()?.get(KEYSTORE));
    let scheme = if keystore.is_some_and(|path| !path.is_empty()) { HTTPS } else { "" };
    let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
    match chosen {
        Some(AdminOverride::Disabled) if !matches!(settings, Ok(None)) => {
            bail!("disabled by --broker-admin none")
        }
        Some(AdminOverride::Broker(_, address)) => return Ok(address.clone()),
        Some(AdminOverride::Port(port)) => return Ok(format!("{scheme}{host}:{port}")),
        // Another broker than Ringlog has no endpoint to disable, so the flag is not the reason.
        Some(AdminOverride::Disabled) | None => {}
    }
    let settings = settings.context("cannot read admin.listen (for Ringlog, pass --broker-admin)")?;
    let bound = bound_address(&settings.context("only Ringlog brokers provide them")?[ADMIN_LISTEN])?;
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
        let keystore = if tls { "admin.pem" } else { "" };
        let settings = [(ADMIN_LISTEN, listen), (KEYSTORE, keystore)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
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
