//! A client for a running broker's admin endpoint (`admin.listen`).

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use auth::rustls::{ClientConfig, ClientConnection, StreamOwned};
use client::address::HTTPS;
use client::connect;
use client::security::SecurityArgs;

use crate::exit::UsageError;

/// Timeout for requests to the admin endpoint.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of response bytes to read.
const RESPONSE_BYTES_MAX: u64 = 256 << 20;

/// Error returned when connecting to an admin endpoint fails.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach the admin endpoint at {at} ({source}); {advice}")]
pub struct AdminUnreachable {
    at: String,
    source: io::Error,
    advice: &'static str,
}

/// A response whose status is not 200.
#[derive(Debug, thiserror::Error)]
#[error("the admin endpoint at {at} returned {line:.200}")]
pub(crate) struct AdminStatus {
    pub(crate) at: String,
    pub(crate) line: String,
}

impl AdminStatus {
    pub(crate) fn is_not_found(&self) -> bool {
        self.line.starts_with("HTTP/1.1 404")
    }
}

/// Sends a GET request for `path` to the admin endpoint at `at` (`HOST:PORT`), and returns the response body.
///
/// # Errors
/// If the endpoint is unreachable or the status is not 200.
pub fn get(at: &str, path: &str) -> anyhow::Result<String> {
    ask(at, &SecurityArgs::default(), "GET", path)
}

/// Parses a Prometheus metrics page into `(name, labels, value)` samples.
pub(crate) fn samples(page: &str) -> impl Iterator<Item = (&str, &str, f64)> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Some((name, labels.trim_end_matches('}'), value.parse().ok()?))
    })
}

/// Returns the value of the label `name` in a sample's `labels`.
pub(crate) fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    labels.split(',').find_map(|label| label.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

/// Sends one request to the endpoint at `at` and returns the response body.
///
/// # Errors
/// As [`get`], and invalid TLS settings.
pub fn ask(at: &str, security: &SecurityArgs, method: &str, path: &str) -> anyhow::Result<String> {
    AdminEndpoint::new(at, security)?.request(method, path)
}

/// Returns the body of a GET response, whatever its status.
///
/// # Errors
/// The endpoint is unreachable, or the TLS settings are invalid.
pub fn get_any_status(at: &str, security: &SecurityArgs, path: &str) -> anyhow::Result<String> {
    Ok(AdminEndpoint::new(at, security)?.send("GET", path)?.1)
}

/// Returns whether the health check at `path` passed, and its report.
///
/// # Errors
/// As [`ask`], except for status 503.
pub fn check_health(at: &str, security: &SecurityArgs, path: &str) -> anyhow::Result<(bool, String)> {
    let (line, report) = AdminEndpoint::new(at, security)?.send("GET", path)?;
    match line.split(' ').nth(1) {
        Some("200") => Ok((true, report)),
        Some("503") => Ok((false, report)),
        _ => Err(AdminStatus { at: at.to_owned(), line }.into()),
    }
}

/// The identity of the broker that an admin endpoint is expected to belong to. It is checked because a port mapping
/// can lead to a different broker.
#[derive(Debug)]
pub(crate) struct BrokerIdentity {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: Option<String>,
}

impl BrokerIdentity {
    /// Fails unless the node ID and cluster ID from an admin response match this identity.
    pub(crate) fn verify(&self, node_id: i32, cluster_id: Option<&str>) -> anyhow::Result<()> {
        let same_cluster = cluster_id.zip(self.cluster_id.as_deref()).is_none_or(|(a, b)| a == b);
        ensure!(
            same_cluster && node_id == self.node_id,
            "the admin endpoint belongs to broker {node_id}{}; pass --broker-admin ID=HOST:PORT",
            if same_cluster { "" } else { " of another cluster" }
        );
        Ok(())
    }
}

/// An admin address and its TLS settings.
#[derive(Debug, Clone)]
pub(crate) struct AdminEndpoint {
    at: String,
    tls: Option<Arc<ClientConfig>>,
}

impl AdminEndpoint {
    /// Creates a client for the endpoint at `at`. If `at` begins with `https://`, `security` supplies the trusted CAs
    /// and the client certificate.
    pub(crate) fn new(at: &str, security: &SecurityArgs) -> anyhow::Result<Self> {
        Ok(Self {
            at: at.to_owned(),
            tls: at.starts_with(HTTPS).then(|| security.tls()).transpose().map_err(UsageError::because)?,
        })
    }

    /// Returns the body of a successful response.
    pub(crate) fn request(&self, method: &str, path: &str) -> anyhow::Result<String> {
        let (line, body) = self.send(method, path)?;
        if line.starts_with("HTTP/1.1 403") {
            let reason = body.lines().next().unwrap_or_default().replace(char::is_control, " ");
            bail!("the admin endpoint at {} refused the request: {reason:.300}", self.at);
        }
        if !line.starts_with("HTTP/1.1 200") {
            return Err(AdminStatus { at: self.at.clone(), line }.into());
        }
        Ok(body)
    }

    /// Returns the status line and the body of the response.
    fn send(&self, method: &str, path: &str) -> anyhow::Result<(String, String)> {
        let address = self.at.strip_prefix(HTTPS).unwrap_or(&self.at);
        let stream = connect(address, TIMEOUT).map_err(|error| self.unreachable(error))?;
        stream.set_read_timeout(Some(TIMEOUT))?;

        // A plaintext endpoint on loopback refuses domain names, even the machine's own.
        let host = match stream.peer_addr() {
            Ok(peer) if self.tls.is_none() && peer.ip().to_canonical().is_loopback() => peer.to_string(),
            _ => address.to_owned(),
        };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        );
        let response = match &self.tls {
            None => exchange(stream, &request),
            Some(tls) => {
                let host =
                    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
                let connection = ClientConnection::new(tls.clone(), host.to_owned().try_into()?)?;
                exchange(StreamOwned::new(connection, stream), &request)
            }
        };
        let response = response.map_err(|error| self.unreachable(error))?;
        let (head, body) =
            response.split_once("\r\n\r\n").context("the admin endpoint sent an invalid HTTP response")?;
        Ok((head.lines().next().unwrap_or_default().to_owned(), body.to_owned()))
    }

    fn unreachable(&self, error: io::Error) -> AdminUnreachable {
        let advice = match error.kind() {
            ErrorKind::InvalidData | ErrorKind::ConnectionReset if self.tls.is_some() => {
                "check the CA and client certificate given with -X or --command-config"
            }
            _ => "check that this is the broker's admin.listen address",
        };
        // Translate `WouldBlock`, because an expired read timeout would otherwise be shown as "resource temporarily
        // unavailable".
        let source = if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error };
        AdminUnreachable { at: self.at.clone(), source, advice }
    }
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response)?;
    Ok(response)
}
