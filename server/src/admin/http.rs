//! Reads an HTTP request head within a size limit and a deadline, and writes the response.

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The maximum size of a request header. Browsers send a few hundred bytes.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// The parts of a request that the admin endpoint uses.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct HttpRequest {
    /// The HTTP method, such as `GET` or `POST`.
    pub(super) method: String,
    /// The path, without the query string or a trailing slash.
    pub(super) path: String,
    /// The query string, still percent-encoded.
    pub(super) query: String,
    /// Whether a browser sent the request on behalf of another site.
    pub(super) has_foreign_origin: bool,
    /// Whether `Host` is a domain name that a web site could own.
    pub(super) has_domain_host: bool,
}

pub(super) const OK: &str = "200 OK";
pub(super) const FORBIDDEN: &str = "403 Forbidden";
pub(super) const NOT_FOUND: &str = "404 Not Found";
pub(super) const UNAVAILABLE: &str = "503 Service Unavailable";

pub(super) struct HttpResponse {
    status: &'static str,
    content_type: &'static str,
    body: String,
}

impl HttpResponse {
    pub(super) fn text(status: &'static str, body: impl Into<String>) -> HttpResponse {
        HttpResponse { status, content_type: "text/plain; version=0.0.4; charset=utf-8", body: body.into() }
    }

    pub(super) fn html(status: &'static str, body: String) -> HttpResponse {
        HttpResponse { status, content_type: "text/html; charset=utf-8", body }
    }

    pub(super) fn write(&self, client: &mut impl Write, request: &HttpRequest) -> io::Result<()> {
        let HttpResponse { status, content_type, body } = self;
        let length = body.len();
        write!(
            client,
            "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
        )?;
        if request.method == "HEAD" { Ok(()) } else { client.write_all(body.as_bytes()) }
    }
}

/// Reads a request up to the end of its header.
///
/// # Errors
/// `InvalidData` if the header is malformed or too long, `TimedOut` if it takes longer than `patience`, or an I/O
/// error from the connection.
pub(super) fn read(client: &mut impl Read, patience: Duration) -> io::Result<HttpRequest> {
    let deadline = Instant::now() + patience;
    let mut request = Vec::with_capacity(1024);
    let mut piece = [0; 1024];
    while !ends(&request) {
        if request.len() > REQUEST_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        if Instant::now() > deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        match client.read(&mut piece)? {
            // Some clients send only the request line and then half-close the connection.
            0 => break,
            n => request.extend_from_slice(&piece[..n]),
        }
    }
    parse(request).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn parse(mut head: Vec<u8>) -> Option<HttpRequest> {
    // Probes such as `echo GET /health | nc` omit the version and the final empty line, which `httparse` requires.
    let line_end = head.iter().position(|byte| matches!(byte, b'\r' | b'\n')).unwrap_or(head.len());
    if head[..line_end].split(|&byte| byte == b' ').count() == 2 {
        head.splice(line_end..line_end, *b" HTTP/1.0");
    }
    head.extend_from_slice(b"\n\n");
    // Allocate one header per line, so that the number of headers is limited only by the request's size.
    let mut headers = vec![httparse::EMPTY_HEADER; head.split(|&byte| byte == b'\n').count()];
    let mut request = httparse::Request::new(&mut headers);
    if request.parse(&head).ok()?.is_partial() {
        return None;
    }
    // A client that is configured to use a proxy sends an absolute URL.
    let target = match request.path?.strip_prefix("http://") {
        Some(address) => &address[address.find('/').unwrap_or(address.len())..],
        None => request.path.filter(|path| path.starts_with('/'))?,
    };
    let target = target.split('#').next()?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = path.trim_end_matches('/');
    let path = if path.is_empty() { "/" } else { path };
    Some(HttpRequest {
        method: request.method?.to_owned(),
        path: path.to_owned(),
        query: query.to_owned(),
        has_foreign_origin: has_foreign_origin(request.headers),
        has_domain_host: header(request.headers, "Host").is_some_and(is_domain),
    })
}

fn header<'a>(headers: &[httparse::Header<'a>], name: &str) -> Option<&'a [u8]> {
    headers.iter().find(|header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value)
}

/// Returns whether the value of `Host` is a DNS name with a dot, other than the names that are reserved for loopback.
fn is_domain(host: &[u8]) -> bool {
    let host = String::from_utf8_lossy(host).to_ascii_lowercase();
    // An IPv6 address has no dot before its first colon.
    let name = host.split(':').next().unwrap_or_default();
    if !name.contains('.') {
        return false;
    }

    let name = name.trim_end_matches('.');
    let is_ipv4 = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let is_localhost = matches!(name, "localhost" | "localhost.localdomain") || name.ends_with(".localhost");
    !is_ipv4 && !is_localhost
}

/// Returns whether a browser sent the request on behalf of another site. Browsers send `Origin` with every POST. It
/// must equal `Host` and also be `localhost` or an IP address, because any site can point its own DNS name at this
/// port (DNS rebinding). The admin pages pass this check under any host name, because their same-origin GET requests
/// carry no `Origin`.
fn has_foreign_origin(headers: &[httparse::Header<'_>]) -> bool {
    let Some(origin) = header(headers, "Origin") else { return false };
    let Ok(origin) = ureq::http::Uri::try_from(origin) else { return true };
    let host = origin.host().unwrap_or_default().trim_matches(['[', ']']);
    let can_be_rebound = host != "localhost" && host.parse::<IpAddr>().is_err();
    can_be_rebound
        || origin.authority().map(|authority| authority.as_str().as_bytes()) != header(headers, "Host")
}

/// A stream whose reads fail after a deadline. A socket timeout is not enough, because a client can stretch one TLS
/// read over any number of socket reads.
pub(super) struct DeadlineStream<S>(S, Instant);

impl<S> DeadlineStream<S> {
    pub(super) fn new(stream: S, patience: Duration) -> DeadlineStream<S> {
        DeadlineStream(stream, Instant::now() + patience)
    }
}

impl<S: Read> Read for DeadlineStream<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if Instant::now() > self.1 { Err(io::ErrorKind::TimedOut.into()) } else { self.0.read(into) }
    }
}

impl<S: Write> Write for DeadlineStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn ends(request: &[u8]) -> bool {
    request.windows(4).any(|end| end == b"\r\n\r\n") || request.windows(2).any(|end| end == b"\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns one piece per call.
    struct Pieces(Vec<&'static [u8]>);

    impl Read for Pieces {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            if self.0.is_empty() {
                return Ok(0);
            }
            let piece = self.0.remove(0);
            into[..piece.len()].copy_from_slice(piece);
            Ok(piece.len())
        }
    }

    #[track_caller]
    fn check(pieces: &[&'static [u8]], wanted: Option<(&str, &str)>) {
        let asked = read(&mut Pieces(pieces.to_vec()), Duration::from_secs(9)).ok();
        let asked = asked.as_ref().map(|asked| (asked.method.as_str(), asked.path.as_str()));
        assert_eq!(asked, wanted);
    }

    #[test]
    fn parses_fragmented_requests_and_query_strings() {
        check(&[b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET /met", b"rics?x=1 HTTP/1.1\r\n", b"\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET / HTTP/1.0\n\n"], Some(("GET", "/")));
        check(&[b"GET /health"], Some(("GET", "/health")));
        check(&[b"GET /health\r\n"], Some(("GET", "/health")));
        check(&[b"GET /metrics/ HTTP/1.1\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET http://broker:9644/metrics?x HTTP/1.1\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET http://broker:9644 HTTP/1.1\r\n\r\n"], Some(("GET", "/")));
    }

    #[test]
    fn rejects_malformed_requests() {
        check(&[b"\x16\x03\x01\x02\x00"], None);
        check(&[b"GET\r\n\r\n"], None);
        check(&[b"POST / HTTP/1.1\r\nOrigin : http://site.example\r\n\r\n"], None);
        check(&[&[b'a'; 1024][..]; 20], None);
    }
}
