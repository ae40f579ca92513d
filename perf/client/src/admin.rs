//! A client for a running broker's admin endpoint (`admin.listen`).

use std::io::{self, ErrorKind, Read, Write};
use std::net::ToSocketAddrs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use auth::rustls::pki_types::ServerName;
use auth::rustls::{ClientConfig, ClientConnection, StreamOwned};
use text::exit::UsageError;
use ureq::Agent;
use ureq::http::header::HOST;
use ureq::http::{Request, StatusCode};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};

use crate::address::HTTPS;
use crate::security::SecurityArgs;

/// The timeout for connecting to the admin endpoint, and for each read and write.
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
#[error("the admin endpoint at {at} returned HTTP status {status}")]
struct AdminStatus {
    at: String,
    status: StatusCode,
}

/// Sends a GET request for `path` to the admin endpoint at `at` (`HOST:PORT`), and returns the response body.
///
/// # Errors
/// If the endpoint is unreachable or the status is not 200.
pub fn get(at: &str, path: &str) -> anyhow::Result<String> {
    ask(at, &SecurityArgs::default(), "GET", path)
}

/// Parses a Prometheus metrics page into `(name, labels, value)` samples.
pub fn samples(page: &str) -> impl Iterator<Item = (&str, &str, f64)> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Some((name, labels.trim_end_matches('}'), value.parse().ok()?))
    })
}

/// Returns the value of the label `name` in a sample's `labels`.
pub fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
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
    let (status, report) = AdminEndpoint::new(at, security)?.send("GET", path)?;
    match status {
        StatusCode::OK => Ok((true, report)),
        StatusCode::SERVICE_UNAVAILABLE => Ok((false, report)),
        _ => Err(AdminStatus { at: at.to_owned(), status }.into()),
    }
}

/// The identity of the broker that an admin endpoint is expected to belong to. It is checked because a port mapping
/// can lead to a different broker.
#[derive(Debug)]
pub struct BrokerIdentity {
    /// The broker's node ID.
    pub node_id: i32,
    /// The ID of the broker's cluster, if it is known.
    pub cluster_id: Option<String>,
}

impl BrokerIdentity {
    /// Fails unless the node ID and cluster ID from an admin response match this identity.
    pub fn verify(&self, node_id: i32, cluster_id: Option<&str>) -> anyhow::Result<()> {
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
pub struct AdminEndpoint {
    at: String,
    tls: Option<Arc<ClientConfig>>,
}

impl AdminEndpoint {
    /// Creates a client for the endpoint at `at`. If `at` begins with `https://`, `security` supplies the trusted CAs
    /// and the client certificate.
    pub fn new(at: &str, security: &SecurityArgs) -> anyhow::Result<Self> {
        Ok(Self {
            at: at.to_owned(),
            tls: at.starts_with(HTTPS).then(|| security.tls()).transpose().map_err(UsageError::because)?,
        })
    }

    /// Returns the address that the endpoint was created with.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.at
    }

    /// Returns the body of a successful response.
    pub fn request(&self, method: &str, path: &str) -> anyhow::Result<String> {
        let (status, body) = self.send(method, path)?;
        if status == StatusCode::FORBIDDEN {
            let reason = body.lines().next().unwrap_or_default().replace(char::is_control, " ");
            bail!("the admin endpoint at {} refused the request: {reason:.300}", self.at);
        }
        if status != StatusCode::OK {
            return Err(AdminStatus { at: self.at.clone(), status }.into());
        }
        Ok(body)
    }

    /// Returns the status and the body of the response.
    fn send(&self, method: &str, path: &str) -> Result<(StatusCode, String), AdminUnreachable> {
        self.exchange(method, path).map_err(|error| self.unreachable(error))
    }

    fn exchange(&self, method: &str, path: &str) -> Result<(StatusCode, String), ureq::Error> {
        let scheme = if self.tls.is_some() { "" } else { "http://" };
        let mut request = Request::builder().method(method).uri(format!("{scheme}{}{path}", self.at));

        // A plaintext endpoint on loopback refuses domain names, even the machine's own.
        if self.tls.is_none()
            && let Some(loopback) = self.at.to_socket_addrs()?.find(|at| at.ip().to_canonical().is_loopback())
        {
            request = request.header(HOST, loopback.to_string());
        }

        let mut response = self.agent().run(request.body(())?)?;
        let body = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_string()?;
        Ok((response.status(), body))
    }

    /// Returns a client that talks only to this endpoint: it ignores proxy variables and follows no redirect.
    fn agent(&self) -> Agent {
        let config = Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_connect(Some(TIMEOUT))
            .timeout_per_read(Some(TIMEOUT))
            .timeout_per_write(Some(TIMEOUT))
            .build();

        let tcp = TcpConnector::default();
        let resolver = DefaultResolver::default();
        match &self.tls {
            None => Agent::with_parts(config, tcp, resolver),
            Some(tls) => Agent::with_parts(config, ().chain(tcp).chain(TlsConnector(tls.clone())), resolver),
        }
    }

    fn unreachable(&self, error: ureq::Error) -> AdminUnreachable {
        let source = match error {
            ureq::Error::Timeout(_) => ErrorKind::TimedOut.into(),
            error => error.into_io(),
        };
        let tls_error = source.get_ref().and_then(|cause| cause.downcast_ref());
        let is_plaintext = matches!(tls_error, Some(auth::rustls::Error::InvalidMessage(_)));

        let advice = match source.kind() {
            _ if is_plaintext => "that port does not use TLS, so omit https://",
            ErrorKind::InvalidData | ErrorKind::ConnectionReset if self.tls.is_some() => {
                "check the CA and client certificate given with -X or --command-config"
            }
            _ => "check that this is the broker's admin.listen address",
        };
        AdminUnreachable { at: self.at.clone(), source, advice }
    }
}

/// Connects with the TLS configuration of the Kafka client. ureq's own settings cannot express it: it may trust a
/// broker's certificate directly, or verify the chain without the host name.
#[derive(Debug)]
struct TlsConnector(Arc<ClientConfig>);

impl<Tcp: Transport> Connector<Tcp> for TlsConnector {
    type Out = TlsTransport;

    fn connect(
        &self,
        details: &ConnectionDetails,
        tcp: Option<Tcp>,
    ) -> Result<Option<TlsTransport>, ureq::Error> {
        let Some(tcp) = tcp else { return Ok(None) };
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(self.0.clone(), name).map_err(io::Error::other)?;

        let socket = TransportAdapter::new(tcp.boxed(), details.current_time.clone());
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(TlsTransport { stream: StreamOwned::new(connection, socket), buffers }))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsTransport").finish_non_exhaustive()
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    // A connection is never reused.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    use super::*;

    /// Returns the result of a GET request to a server that sends `response` and closes its port.
    fn get_from_mock(response: &'static str) -> anyhow::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            stream.write_all(response.as_bytes()).unwrap();
        });
        get(&at, "/metrics")
    }

    #[test]
    fn a_redirect_is_reported_and_not_followed() {
        let error =
            get_from_mock("HTTP/1.1 302 Found\r\nLocation: /login\r\nContent-Length: 0\r\n\r\n").unwrap_err();
        assert!(error.to_string().ends_with("returned HTTP status 302 Found"), "{error}");
    }

    #[test]
    fn a_chunked_body_is_decoded_and_a_truncated_body_is_an_error() {
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
        assert_eq!(get_from_mock(chunked).unwrap(), "ok");

        let error = get_from_mock("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok").unwrap_err();
        assert!(error.is::<AdminUnreachable>(), "{error}");
    }
}
