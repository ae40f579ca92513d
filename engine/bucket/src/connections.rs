//! Configures `reqwest`, the transport of `object_store`, and limits the duration and size of its responses.
//!
//! The library's `ClientOptions` cannot supply a TLS configuration, turn off redirects, or keep credential lookups away
//! from `HTTP_PROXY`. Its read timeout also ends an upload that is still making progress.

use std::error::Error;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use auth::rustls::{ClientConfig, RootCertStore};
use auth::tls::Ciphers;
use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::BodyExt;
use hyper::body::Body;
use hyper::header::RANGE;
use hyper::{HeaderMap, Response, Uri};
use hyper_util::client::proxy::matcher::Matcher;
use object_store::PutPayload;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, Proxy, redirect};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Includes the name lookup, which takes 5 s if the first name server is down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An attempt fails if it neither sends nor receives anything for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The additional wait for the response to an upload, during which the socket's send buffer drains.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(40);

/// S3 closes a connection that has been idle for about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The size limit of a response, unless the request asks for a longer range. It fits a page of 1,000 long keys.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The unit in which a connection takes the body of an upload.
const CHUNK_BYTES: usize = 128 << 10;

/// A placeholder for the proxy matcher. It is never contacted.
const ANY_URL: &str = "https://any.invalid";

/// Returns a TLS configuration that trusts the system's CAs, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
pub(crate) fn tls_config() -> Result<ClientConfig, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder = ClientConfig::builder_with_provider(Ciphers::default().provider()?);
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth())
}

/// The configuration that all connections share.
#[derive(Debug)]
pub(crate) struct ConnectionConfig {
    tls: ClientConfig,
    resolver: Arc<RotatingResolver>,
    /// Selects the requests that must use `HTTPS_PROXY`.
    proxied: Arc<Matcher>,
    /// `None` if that variable is not the URL of an HTTP proxy.
    proxy: Option<Proxy>,
}

impl ConnectionConfig {
    pub(crate) fn new(tls: ClientConfig, env: &[(String, String)]) -> ConnectionConfig {
        let [url, exceptions] = ["HTTPS_PROXY", "NO_PROXY"].map(|wanted| {
            let found =
                env.iter().find(|(name, value)| name.eq_ignore_ascii_case(wanted) && !value.is_empty());
            found.map_or("", |(_, value)| value.as_str())
        });
        // With a malformed URL, the matcher would let every request bypass the proxy.
        let placeholder = if url.is_empty() { "" } else { ANY_URL };
        let proxied = Arc::new(Matcher::builder().https(placeholder).no(exceptions).build_lossy());
        ConnectionConfig { tls, resolver: Arc::default(), proxy: parse_proxy(url, proxied.clone()), proxied }
    }

    /// Returns a client that keeps one connection to a server, which it opens on first use.
    pub(crate) fn client(&self) -> Result<Client, HttpError> {
        let builder = Client::builder()
            .tls_backend_preconfigured(self.tls.clone())
            .dns_resolver(self.resolver.clone())
            .user_agent("ringlog")
            .http1_only()
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            // Ends an upload whose peer has stopped reading.
            .tcp_user_timeout(STALL_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(1);
        let builder = match &self.proxy {
            Some(proxy) => builder.proxy(proxy.clone()),
            None => builder.no_proxy(),
        };
        builder.build().map_err(|e| HttpError::new(HttpErrorKind::InvalidRequest, e))
    }

    /// Sends a request, and returns the whole response. Notifies `progress` whenever a part of it arrives.
    pub(crate) async fn exchange(
        &self,
        client: &Client,
        request: &HttpRequest,
        progress: &Notify,
    ) -> Result<Response<Vec<u8>>, HttpError> {
        let server = server_of(request.uri());
        let failed = |kind, cause: &str| failure(kind, format!("the request to {server} failed: {cause}"));
        if self.proxy.is_none() && self.proxied.intercept(request.uri()).is_some() {
            // The variable may hold a password, so it is not quoted.
            let cause = "HTTPS_PROXY must have the form http[s]://[USER:PASSWORD@]HOST[:PORT]";
            return Err(failed(HttpErrorKind::InvalidRequest, cause));
        }
        let name_server = |e: HttpError| failed(e.kind(), &causes_of(&e));
        let (head, body) = send(client, request.clone()).await.map_err(name_server)?.into_parts();
        progress.notify_one();
        let bytes_max = range_length(request.headers()).unwrap_or(0).max(RESPONSE_BYTES_MAX);
        Ok(Response::from_parts(head, receive(body, bytes_max, progress).await.map_err(name_server)?))
    }
}

fn parse_proxy(url: &str, proxied: Arc<Matcher>) -> Option<Proxy> {
    let parsed = Matcher::builder().https(url).build_lossy().intercept(&Uri::from_static(ANY_URL))?;
    let url = reqwest::Url::parse(&parsed.uri().to_string()).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let proxy = Proxy::custom(move |to| proxied.intercept(&to.as_str().parse().ok()?).map(|_| url.clone()));
    Some(parsed.basic_auth().cloned().into_iter().fold(proxy, Proxy::custom_http_auth))
}

/// Starts each connection with another of the server's addresses, so that a retry can avoid a faulty one.
#[derive(Debug, Default)]
struct RotatingResolver(AtomicUsize);

impl Resolve for RotatingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        // The set cancels the lookup with its request, so a hung name server does not build up a queue.
        let mut lookup = JoinSet::new();
        lookup.spawn_blocking(move || (name.as_str(), 0).to_socket_addrs());
        Box::pin(async move {
            let addresses = lookup.join_next().await.expect("the set has a task")??;
            Ok(Box::new(rotate(addresses.collect(), turn).into_iter()) as Addrs)
        })
    }
}

/// The address family that the system prefers stays first.
fn rotate(mut addresses: Vec<SocketAddr>, turn: usize) -> Vec<SocketAddr> {
    let preferred = addresses.iter().take_while(|next| next.is_ipv4() == addresses[0].is_ipv4()).count();
    addresses[..preferred].rotate_left(turn % preferred.max(1));
    addresses
}

/// An empty last chunk of an upload. Its channel closes once the connection has taken the whole body.
struct EndOfBody {
    _sender: oneshot::Sender<()>,
}

impl AsRef<[u8]> for EndOfBody {
    fn as_ref(&self) -> &[u8] {
        &[]
    }
}

/// Sends a request, and returns the head of the response. The timeout starts once the body is sent.
async fn send(client: &Client, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
    let (sender, body_sent) = oneshot::channel();
    let limit = if request.body().content_length() > CHUNK_BYTES {
        let mut chunks = Vec::new();
        while let Some(frame) = request.body_mut().frame().await {
            let part = frame?.into_data().unwrap_or_default();
            chunks.extend(part.chunks(CHUNK_BYTES).map(|chunk| part.slice_ref(chunk)));
        }
        chunks.push(Bytes::from_owner(EndOfBody { _sender: sender }));
        *request.body_mut() = PutPayload::from_iter(chunks).into();
        STALL_TIMEOUT + DRAIN_TIMEOUT
    } else {
        drop(sender);
        STALL_TIMEOUT
    };
    let response = match select(client.call(request), body_sent).await {
        Either::Left((response, _)) => response,
        Either::Right((_, response)) => timeout(limit, response).await.map_err(|_| stalled(limit))?,
    };
    response.map_err(|e| {
        // The library's error kinds do not distinguish a timeout while connecting, when nothing has been sent.
        let is_unsent = e.source().and_then(|e| e.downcast_ref()).is_some_and(reqwest::Error::is_connect);
        let kind = if is_unsent { HttpErrorKind::Connect } else { HttpErrorKind::Request };
        let causes = causes_of(&e);
        failure(kind, format!("{causes}{}", connection_remedy(&causes)))
    })
}

/// Reads a whole response body into one allocation.
async fn receive(
    mut body: HttpResponseBody,
    bytes_max: usize,
    progress: &Notify,
) -> Result<Vec<u8>, HttpError> {
    let too_long = || failure(HttpErrorKind::Decode, format!("the response exceeds {bytes_max} bytes"));
    let announced = usize::try_from(body.size_hint().lower()).ok().filter(|bytes| *bytes <= bytes_max);
    let mut bytes = Vec::with_capacity(announced.ok_or_else(too_long)?);
    while let Some(frame) = timeout(STALL_TIMEOUT, body.frame()).await.map_err(|_| stalled(STALL_TIMEOUT))? {
        let frame = frame.map_err(|e| failure(HttpErrorKind::Interrupted, causes_of(&e)))?;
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

pub(crate) fn causes_of(error: &HttpError) -> String {
    let chain = std::iter::successors(error.source(), |&error| error.source());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_starts_with_each_address_of_the_preferred_family_in_turn() {
        let [a, b, v6] = ["127.0.0.1:0", "127.0.0.2:0", "[::1]:0"].map(|text| text.parse().unwrap());
        let turns = [0, 1, 2].map(|turn| rotate(vec![a, b, v6], turn));
        assert_eq!(turns, [[a, b, v6], [b, a, v6], [a, b, v6]]);
        assert_eq!(rotate(vec![v6, a, b], 1), [v6, a, b]);
        assert!(rotate(Vec::new(), 1).is_empty());
    }
}
