//! A pool of HTTP connections, with TLS, a proxy and timeouts that measure progress.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use auth::rustls::{ClientConfig, RootCertStore};
use auth::tls::Ciphers;
use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{HeaderValue, RANGE, USER_AGENT};
use hyper::{HeaderMap, Response, Uri};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpRequestBody};
use tokio::sync::Notify;
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An attempt fails if it neither sends nor receives anything for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The additional wait for the response to an upload, during which the socket's send buffer drains.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(40);

/// S3 closes a connection that has been idle for about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The size limit of a response, unless the request asks for a longer range. It fits a page of 1,000 long keys.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The unit in which an upload reports progress, and the size of a connection's buffers.
const CHUNK_BYTES: usize = 128 << 10;

/// A placeholder for the proxy matcher. It is never contacted.
const ANY_URL: &str = "https://any.invalid";

/// Returns a TLS configuration that trusts the system's CAs, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
pub(crate) fn tls_config() -> Result<Arc<ClientConfig>, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder = ClientConfig::builder_with_provider(Ciphers::default().provider()?);
    Ok(Arc::new(
        builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth(),
    ))
}

/// A pool of HTTP/1.1 connections.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionPool {
    direct: Client<DirectConnector, RequestBody>,
    proxy: Option<Proxy>,
}

/// The connections through `HTTPS_PROXY`.
#[derive(Clone, Debug)]
struct Proxy {
    /// Selects the requests that must use the proxy.
    matcher: Arc<Matcher>,
    /// `None` if the variable is not the URL of an HTTP proxy.
    client: Option<Client<ProxyConnector, RequestBody>>,
}

type DirectConnector = HttpsConnector<connect::HttpConnector<RotatingResolver>>;
type ProxyConnector = HttpsConnector<Tunnel<DirectConnector>>;

impl ConnectionPool {
    pub(crate) fn new(
        tls: &Arc<ClientConfig>,
        env: &[(String, String)],
        resolver: RotatingResolver,
        idle_max: usize,
    ) -> ConnectionPool {
        let mut tcp = connect::HttpConnector::new_with_resolver(resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        // Closes the socket of an abandoned upload whose peer has stopped reading.
        tcp.set_tcp_user_timeout(Some(STALL_TIMEOUT));
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(idle_max);
        builder.http1_max_buf_size(CHUNK_BYTES);

        let variable = |wanted: &str| {
            let found =
                env.iter().find(|(name, value)| name.eq_ignore_ascii_case(wanted) && !value.is_empty());
            found.map(|(_, value)| value.clone()).unwrap_or_default()
        };
        let matcher = |url: &str| Matcher::builder().https(url);
        let proxy = Some(variable("HTTPS_PROXY")).filter(|url| !url.is_empty()).map(|url| {
            let proxy = matcher(&url).build_lossy().intercept(&Uri::from_static(ANY_URL));
            let proxy = proxy.filter(|proxy| matches!(proxy.uri().scheme_str(), Some("http" | "https")));
            let client = proxy.map(|proxy| {
                // A proxy with an https URL must not be sent its password in plain text.
                let to_proxy = HttpsConnector::from((tcp.clone(), tls.clone()));
                let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
                if let Some(login) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(login.clone());
                }
                builder.build(HttpsConnector::from((tunnel, tls.clone())))
            });
            // With a malformed URL, the matcher would let every request bypass the proxy.
            Proxy { matcher: Arc::new(matcher(ANY_URL).no(variable("NO_PROXY")).build_lossy()), client }
        });
        ConnectionPool { direct: builder.build(HttpsConnector::from((tcp, tls.clone()))), proxy }
    }

    /// Sends a request, and returns the whole response. Notifies `progress` whenever a part of it arrives.
    pub(crate) async fn exchange(
        &self,
        mut request: HttpRequest,
        progress: &Notify,
    ) -> Result<Response<Vec<u8>>, HttpError> {
        let bytes_max = range_length(request.headers()).unwrap_or(0).max(RESPONSE_BYTES_MAX);
        let server = server_of(request.uri());
        let connection = connect::capture_connection(&mut request);
        let (head, body) = self.send(request).await.map_err(|e| name_server(&server, &e))?.into_parts();
        progress.notify_one();
        // A retry on this connection would reach the same faulty server.
        if head.status.is_server_error()
            && let Some(connected) = &*connection.connection_metadata()
        {
            connected.poison();
        }
        let body = receive(body, bytes_max, progress).await.map_err(|e| name_server(&server, &e))?;
        Ok(Response::from_parts(head, body))
    }

    /// Sends a request, and returns the head of the response.
    async fn send(&self, request: HttpRequest) -> Result<Response<Incoming>, HttpError> {
        let limit = match request.body().content_length() > CHUNK_BYTES {
            true => STALL_TIMEOUT + DRAIN_TIMEOUT,
            false => STALL_TIMEOUT,
        };
        let progress = Arc::new(Notify::new());
        let mut request =
            request.map(|rest| RequestBody { part: Bytes::new(), rest, progress: progress.clone() });
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("ringlog"));
        let mut response = match &self.proxy {
            Some(proxy) if proxy.matcher.intercept(request.uri()).is_some() => {
                // The variable may hold a password, so it is not quoted.
                let text = "HTTPS_PROXY must have the form http[s]://[USER:PASSWORD@]HOST[:PORT]";
                let malformed = || failure(HttpErrorKind::InvalidRequest, text.to_owned());
                proxy.client.as_ref().ok_or_else(malformed)?.request(request)
            }
            _ => self.direct.request(request),
        };
        loop {
            let progressed = pin!(progress.notified());
            let event =
                timeout(limit, select(&mut response, progressed)).await.map_err(|_| stalled(limit))?;
            if let Either::Left((response, _)) = event {
                return response.map_err(|e| {
                    let kind = if e.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
                    let causes = with_causes(&e);
                    failure(kind, format!("{causes}{}", connection_remedy(&causes)))
                });
            }
        }
    }
}

/// Starts each connection with another of the server's addresses, so that a retry can avoid a faulty one.
#[derive(Clone, Debug, Default)]
pub(crate) struct RotatingResolver(Arc<AtomicUsize>);

impl tower_service::Service<Name> for RotatingResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        // This lookup is cancelled with its request, so a hung name server does not build up a queue.
        let lookup = tower_service::Service::call(&mut connect::dns::GaiResolver::new(), name);
        Box::pin(async move {
            let mut addresses: Vec<SocketAddr> = lookup.await?.collect();
            // The address family that the system prefers stays first.
            let preferred =
                addresses.iter().take_while(|next| next.is_ipv4() == addresses[0].is_ipv4()).count();
            addresses[..preferred].rotate_left(turn % preferred.max(1));
            Ok(addresses.into_iter())
        })
    }
}

/// A request body that reports when the connection takes more of it.
#[derive(Debug)]
struct RequestBody {
    /// The unsent bytes of the current part.
    part: Bytes,
    rest: HttpRequestBody,
    progress: Arc<Notify>,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.part.is_empty() {
            match ready!(Pin::new(&mut self.rest).poll_frame(cx)) {
                Some(Ok(frame)) => self.part = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.progress.notify_one();
        let length = self.part.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.part.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.part.is_empty() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.part.len() as u64 + self.rest.size_hint().lower())
    }
}

/// Reads a whole response body into one allocation.
async fn receive(mut body: Incoming, bytes_max: usize, progress: &Notify) -> Result<Vec<u8>, HttpError> {
    let too_long = || failure(HttpErrorKind::Decode, format!("the response exceeds {bytes_max} bytes"));
    let announced = usize::try_from(body.size_hint().lower()).ok().filter(|bytes| *bytes <= bytes_max);
    let mut bytes = Vec::with_capacity(announced.ok_or_else(too_long)?);
    while let Some(frame) = timeout(STALL_TIMEOUT, body.frame()).await.map_err(|_| stalled(STALL_TIMEOUT))? {
        let frame = frame.map_err(|e| failure(HttpErrorKind::Interrupted, with_causes(&e)))?;
        let data = frame.into_data().unwrap_or_default();
        if bytes.len() + data.len() > bytes_max {
            return Err(too_long());
        }
        bytes.extend_from_slice(&data);
        progress.notify_one();
    }
    Ok(bytes)
}

fn range_length(headers: &HeaderMap) -> Option<usize> {
    let (first, last) = headers.get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
    last.parse::<usize>().ok()?.checked_sub(first.parse().ok()?)?.checked_add(1)
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Matches text, because the libraries hide these errors in private types and in `io::Error`.
fn connection_remedy(causes: &str) -> &'static str {
    if causes.contains("tunnel error") {
        ": check HTTPS_PROXY and NO_PROXY"
    } else if causes.contains("UnknownIssuer") {
        ": set SSL_CERT_FILE to a readable PEM file with the certificate of the server's CA"
    } else {
        ""
    }
}

pub(crate) fn failure(kind: HttpErrorKind, text: String) -> HttpError {
    HttpError::new_boxed(kind, text.into())
}

fn stalled(limit: Duration) -> HttpError {
    failure(HttpErrorKind::Timeout, format!("no progress for {} s", limit.as_secs()))
}

/// Returns the host and the port. The rest of a URL may be secret.
pub(crate) fn server_of(uri: &Uri) -> String {
    let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}{port}", uri.host().unwrap_or_default())
}

fn name_server(server: &str, error: &HttpError) -> HttpError {
    let cause = error.source().map(ToString::to_string).unwrap_or_default();
    failure(error.kind(), format!("the request to {server} failed: {cause}"))
}
