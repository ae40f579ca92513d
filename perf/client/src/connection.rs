//! A blocking Kafka client that makes one request at a time. The load generator uses it before and after a load, and
//! the `topic`, `produce` and `consume` commands use it too.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::time::Duration;

use wire::{
    ApiKey, DecodeError, ErrorCode, Message, Reader, RequestHeader, ResponseHeader, Writer, api_versions,
    sasl_handshake,
};

use super::connection_config::{CLIENT_ID, ConnectionConfig};
use super::login::{self, HANDSHAKE_VERSION, SaslSession};
use super::stream::{Stream, is_hang_up, objection};
use super::tcp::connect;

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The first bytes of a TLS alert record, which a TLS listener sends in response to plaintext.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// Advice for a plaintext client that connected to a TLS listener.
const USE_TLS: &str = "use --command-config FILE, or -X security.protocol=SSL or SASL_SSL";

/// Default timeout for one request.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum response size. This client's fetches request far less.
const RESPONSE_BYTES_MAX: usize = 160 << 20;

/// An error from a blocking request.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be established.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// The broker's address.
        address: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The broker is reachable, but the TLS handshake or authentication failed. Retrying does not help.
    #[error("cannot establish a session with {address}: {reason}")]
    Access {
        /// The broker's address.
        address: String,
        /// The cause and a suggested fix.
        reason: String,
    },
    /// The connection closed, or no response arrived within [`CALL_TIMEOUT`].
    #[error("no {api:?} response from {address}: {source}")]
    Io {
        /// The broker's address.
        address: String,
        /// The request's API key.
        api: ApiKey,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The response could not be decoded.
    #[error("cannot decode the {api:?} response from {address}: {source}")]
    Decode {
        /// The broker's address.
        address: String,
        /// The request's API key.
        api: ApiKey,
        /// The decoding error.
        source: DecodeError,
    },
    /// The broker and the client have no version of the API in common.
    #[error("{address} and this client have no {api:?} version in common")]
    NoCommonVersion {
        /// The broker's address.
        address: String,
        /// The API key.
        api: ApiKey,
    },
    /// The broker returned an error code.
    #[error("{what}: {}{}", code.name(), detail.as_deref().map(|d| format!(" ({d})")).unwrap_or_default())]
    Refused {
        /// A description of the failed operation.
        what: String,
        /// The broker's error code.
        code: ErrorCode,
        /// The broker's error message, if any.
        detail: Option<String>,
    },
    /// The client has created or deleted more partitions than its quota allows (KIP-599).
    #[error(
        "{what}: THROTTLING_QUOTA_EXCEEDED (the controller_mutation_rate quota is used up for {throttle:.0?})"
    )]
    MutationQuota {
        /// A description of the failed operation.
        what: String,
        /// The time until the controller accepts the next change.
        throttle: Duration,
    },
    /// The user stopped the command while it waited to retry a request.
    #[error("interrupted")]
    Interrupted,
}

impl ClientError {
    /// Returns whether this is a connection failure rather than a rejection by the broker.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        matches!(self, ClientError::Connect { .. } | ClientError::Io { .. })
    }
}

/// Creates the error for a request that the broker rejected. `what` describes the request.
pub fn refused(what: impl Into<String>, code: ErrorCode, detail: Option<String>) -> ClientError {
    ClientError::Refused { what: what.into(), code, detail }
}

/// Turns a response's error code into a result.
pub fn granted(
    what: impl Into<String>,
    code: ErrorCode,
    detail: Option<Cow<'_, str>>,
) -> Result<(), ClientError> {
    if code.is_err() { Err(refused(what, code, detail.map(Cow::into_owned))) } else { Ok(()) }
}

/// The API versions that both the broker and this client support.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    apis: HashMap<ApiKey, i16>,
    /// The cluster's `transaction.version`, or 0 if it reports none.
    pub transactions: i16,
}

impl Versions {
    /// Returns the highest common version of `api`.
    #[must_use]
    #[inline]
    pub fn of(&self, api: ApiKey) -> Option<i16> {
        self.apis.get(&api).copied()
    }
}

/// A blocking connection to one broker.
#[derive(Debug)]
pub struct Client {
    stream: Stream,
    access: ConnectionConfig,
    session: Option<SaslSession>,
    /// Whether the broker has responded to a request other than ApiVersions. An ApiVersions response does not count,
    /// because brokers send it without authentication.
    is_admitted: bool,
    address: String,
    versions: Versions,
    correlation_id: i32,
    out: Writer,
    inbox: Vec<u8>,
}

/// Opens a blocking connection and completes the TLS handshake, if configured.
pub(super) fn open(address: &str, access: &ConnectionConfig) -> Result<Stream, ClientError> {
    let fail = |source| ClientError::Connect { address: address.to_string(), source };
    let tcp = connect(address, CONNECT_TIMEOUT).map_err(fail)?;
    tcp.set_nodelay(true).map_err(fail)?;
    tcp.set_read_timeout(Some(CALL_TIMEOUT)).map_err(fail)?;
    tcp.set_write_timeout(Some(CALL_TIMEOUT)).map_err(fail)?;
    let Some(config) = &access.tls else { return Ok(Stream::Plain(tcp)) };
    Stream::tls(tcp, config.clone(), address).map_err(|error| match objection(&error) {
        Some(reason) => ClientError::Access { address: address.to_string(), reason },
        // A broker that is shutting down also closes the connection here, so report a retriable error.
        None if is_hang_up(&error) => fail(io::Error::new(
            error.kind(),
            "the broker closed the connection during the TLS handshake; check whether this is a \
             plaintext listener",
        )),
        None => fail(error),
    })
}

/// Formats a host and port from a Metadata response as `HOST:PORT`, with brackets around an IPv6 address.
pub fn host_port(host: &str, port: i32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl Client {
    /// Connects, negotiates API versions and authenticates.
    ///
    /// # Errors
    /// If the connection fails, or if TLS or authentication fails ([`ClientError::Access`]).
    pub fn connect(address: &str, access: &ConnectionConfig) -> Result<Client, ClientError> {
        let mut client = Client {
            stream: open(address, access)?,
            access: access.clone(),
            session: None,
            is_admitted: false,
            address: address.to_string(),
            versions: Versions::default(),
            correlation_id: 0,
            out: Writer::new(),
            inbox: Vec::new(),
        };
        client.learn_versions()?;
        if let Some(sasl) = &access.sasl {
            let version = client.common(ApiKey::SaslAuthenticate)?;
            client.session = Some(SaslSession::new(sasl.clone(), access.client_id(), version));
            client.log_in_if_due()?;
        }
        Ok(client)
    }

    /// Connects to the first of `addresses` that responds.
    pub fn connect_any(addresses: &[String], access: &ConnectionConfig) -> Result<Client, ClientError> {
        let mut last = None;
        for address in addresses {
            match Client::connect(address, access) {
                Ok(client) => return Ok(client),
                // Keep an earlier TLS or authentication error, which is more informative than a later failure.
                Err(_) if matches!(last, Some(ClientError::Access { .. })) => {}
                Err(e) => last = Some(e),
            }
        }
        if let Some(ClientError::Connect { address, .. }) = &mut last {
            *address = addresses.join(", ");
        }
        Err(last.unwrap_or_else(|| ClientError::Connect {
            address: "no address".to_string(),
            source: io::Error::new(
                io::ErrorKind::InvalidInput,
                "no broker was specified; use --brokers HOST:PORT",
            ),
        }))
    }

    /// Returns the negotiated API versions.
    #[must_use]
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns the broker's address.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn access(&self) -> &ConnectionConfig {
        &self.access
    }

    /// Returns the stream and its SASL session, for conversion to a non-blocking connection.
    pub fn into_parts(self) -> (Stream, Option<SaslSession>) {
        (self.stream, self.session)
    }

    fn log_in_if_due(&mut self) -> Result<(), ClientError> {
        let Some(session) = self.session.as_mut().filter(|session| session.is_due()) else { return Ok(()) };
        let mut next = Some(session.begin());
        while let Some(frame) = next {
            if let Err(error) = exchange(&mut self.stream, &frame, login::CORRELATION_ID, &mut self.inbox) {
                return Err(self.explain(ApiKey::SaslAuthenticate, error));
            }
            let refused = |reason| ClientError::Access { address: self.address.clone(), reason };
            next = session.step(&self.inbox).map_err(|error| refused(error.to_string()))?;
        }
        Ok(())
    }

    /// Diagnoses a request that got no response. Brokers silently close the connection of a client that lacks TLS or
    /// authentication.
    fn explain(&self, api: ApiKey, mut source: io::Error) -> ClientError {
        let address = self.address.clone();
        if let Some(reason) = objection(&source) {
            return ClientError::Access { address, reason };
        }
        if is_hang_up(&source) && api == ApiKey::ApiVersions {
            let guess = match self.access.tls {
                None => format!("the broker closed the connection; if this listener uses TLS, {USE_TLS}"),
                Some(_) => {
                    "the broker closed the connection; it may require a trusted client certificate".to_owned()
                }
            };
            source = io::Error::new(source.kind(), guess);
        } else if is_hang_up(&source)
            && !self.is_admitted
            && self.session.is_none()
            && api != ApiKey::SaslHandshake
            && let Some(mechanisms) = self.mechanisms()
        {
            let reason = format!(
                "the broker requires SASL authentication with {mechanisms}; use --command-config FILE, \
                 or -X sasl.mechanism, -X user and -X pass"
            );
            return ClientError::Access { address, reason };
        } else if source.kind() == io::ErrorKind::UnexpectedEof {
            // The standard library's text, "failed to fill whole buffer", does not name the cause.
            source = io::Error::new(source.kind(), "the broker closed the connection");
        }
        ClientError::Io { address, api, source }
    }

    /// Returns the listener's SASL mechanisms if the listener requires authentication. The client requests an
    /// unsupported mechanism, which makes the broker list the supported ones.
    fn mechanisms(&self) -> Option<String> {
        self.versions.of(ApiKey::SaslHandshake)?;
        let mut client = Client::connect(&self.address, &self.access).ok()?;
        let request = sasl_handshake::Request { mechanism: "NONE" };
        let answer: sasl_handshake::Response<'_> = client.call_up_to(HANDSHAKE_VERSION, &request).ok()?;
        (answer.error_code == ErrorCode::UnsupportedSaslMechanism).then(|| answer.mechanisms.join(" or "))
    }

    fn learn_versions(&mut self) -> Result<(), ClientError> {
        let request = api_versions::Request {
            client_software_name: CLIENT_ID.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..api_versions::Request::default()
        };
        let mut version = 3;
        loop {
            let answer: api_versions::Response<'_> = match self.call_at(version, &request) {
                // A broker that does not support this version responds in version 0, which cannot be decoded as
                // version 3.
                Err(ClientError::Decode { .. }) if version > 0 => {
                    version = 0;
                    continue;
                }
                answer => answer?,
            };
            if answer.error_code == ErrorCode::UnsupportedVersion && version > 0 {
                version = 0;
                continue;
            }
            let common = ApiKey::ALL.iter().filter_map(|key| Some((*key, answer.highest_common(*key)?)));
            let feature =
                answer.finalized_features.iter().find(|feature| feature.name == "transaction.version");
            let versions = Versions {
                apis: common.collect(),
                transactions: feature.map_or(0, |feature| feature.max_version_level),
            };
            self.versions = versions;
            return Ok(());
        }
    }

    /// Sends a request in the highest common version and waits for the response, which borrows from this client's
    /// buffer.
    pub fn call<'s, 'q, Q: Message<'q>, A: Message<'s>>(&'s mut self, request: &Q) -> Result<A, ClientError> {
        self.call_up_to(i16::MAX, request)
    }

    /// Like [`Client::call`], but uses at most version `newest`. Use it when later versions need data that the caller
    /// lacks, such as topic IDs.
    pub fn call_up_to<'s, 'q, Q: Message<'q>, A: Message<'s>>(
        &'s mut self,
        newest: i16,
        request: &Q,
    ) -> Result<A, ClientError> {
        let version = self.common(Q::KEY)?;
        self.call_at(version.min(newest), request)
    }

    fn common(&self, api: ApiKey) -> Result<i16, ClientError> {
        let none = || ClientError::NoCommonVersion { address: self.address.clone(), api };
        self.versions.of(api).ok_or_else(none)
    }

    /// Sets the timeout for subsequent requests. The default is [`CALL_TIMEOUT`].
    pub fn set_patience(&mut self, patience: Duration) -> io::Result<()> {
        self.stream.tcp().set_read_timeout(Some(patience))
    }

    fn call_at<'s, 'q, Q: Message<'q>, A: Message<'s>>(
        &'s mut self,
        version: i16,
        request: &Q,
    ) -> Result<A, ClientError> {
        self.log_in_if_due()?;
        self.frame(version, request);
        let exchanged = exchange(&mut self.stream, self.out.head(), self.correlation_id, &mut self.inbox);
        exchanged.map_err(|error| self.explain(Q::KEY, error))?;
        self.is_admitted |= Q::KEY != ApiKey::ApiVersions;
        let fail = |source| ClientError::Decode { address: self.address.clone(), api: Q::KEY, source };
        let mut reader = Reader::new(&self.inbox);
        ResponseHeader::decode(Q::KEY, version, &mut reader).map_err(fail)?;
        A::decode(version, &mut reader).map_err(fail)
    }

    fn frame<'q, Q: Message<'q>>(&mut self, version: i16, request: &Q) {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: Q::KEY,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.access.client_id().into()),
        };
        self.out.clear();
        header.frame(request, &mut self.out);
        assert!(self.out.splices().is_empty(), "a blocking call carries its records in its own bytes");
    }

    /// Sends a request without waiting for a response, as for a produce with `acks=0`.
    pub fn tell<'q, Q: Message<'q>>(&mut self, request: &Q) -> Result<(), ClientError> {
        let version = self.common(Q::KEY)?;
        self.log_in_if_due()?;
        self.frame(version, request);
        let sent = self.stream.write_all(self.out.head()).and_then(|()| self.stream.flush());
        sent.map_err(|source| ClientError::Io { address: self.address.clone(), api: Q::KEY, source })
    }
}

/// Sends a frame and reads the response, without its length field, into `inbox`.
fn exchange(stream: &mut Stream, frame: &[u8], correlation_id: i32, inbox: &mut Vec<u8>) -> io::Result<()> {
    let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what);
    stream.write_all(frame)?;
    stream.flush()?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    if size.starts_with(&TLS_ALERT) {
        return Err(invalid(&format!("this listener uses TLS; {USE_TLS}")));
    }
    let size =
        usize::try_from(i32::from_be_bytes(size)).ok().filter(|n| (4..=RESPONSE_BYTES_MAX).contains(n));
    inbox.resize(size.ok_or_else(|| invalid("invalid response size"))?, 0);
    stream.read_exact(inbox)?;
    if !inbox.starts_with(&correlation_id.to_be_bytes()) {
        return Err(invalid("the response has the wrong correlation ID"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::host_port;

    #[test]
    fn ipv6_host_from_metadata_is_bracketed() {
        assert_eq!(host_port("::1", 9092), "[::1]:9092");
        assert_eq!(host_port("broker.example", 9092), "broker.example:9092");
    }
}
