//! The parts of an HTTP request that the admin endpoint uses, and the checks of its `Host` and `Origin` headers.

use std::net::IpAddr;

use http_server::header::{HOST, HeaderValue, ORIGIN};
use http_server::{HeaderMap, Method, RequestHead, Uri};

/// The parts of a request that the admin endpoint uses.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    /// The path, without the query string or a trailing slash.
    pub(super) path: String,
    /// The query string, still percent-encoded.
    pub(super) query: String,
    /// Whether a browser sent the request on behalf of another site.
    pub(super) has_foreign_origin: bool,
    /// Whether `Host` is a domain name that a web site could own.
    pub(super) has_domain_host: bool,
}

impl HttpRequest {
    pub(super) fn new(head: &RequestHead) -> HttpRequest {
        let path = head.uri.path().trim_end_matches('/');
        HttpRequest {
            method: head.method.clone(),
            path: if path.is_empty() { "/" } else { path }.to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            has_foreign_origin: has_foreign_origin(&head.headers),
            has_domain_host: head.headers.get(HOST).is_some_and(|host| is_domain(host.as_bytes())),
        }
    }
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
fn has_foreign_origin(headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(ORIGIN) else { return false };
    let Ok(origin) = Uri::try_from(origin.as_bytes()) else { return true };

    let host = origin.host().unwrap_or_default().trim_matches(['[', ']']);
    let can_be_rebound = host != "localhost" && host.parse::<IpAddr>().is_err();
    let authority = origin.authority().map(|authority| authority.as_str().as_bytes());
    can_be_rebound || authority != headers.get(HOST).map(HeaderValue::as_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_has_no_host_query_or_trailing_slash() {
        for (target, path, query) in [
            ("/", "/", ""),
            ("/metrics/", "/metrics", ""),
            ("/metrics?x=1#top", "/metrics", "x=1"),
            ("http://broker:9644/metrics?x", "/metrics", "x"),
            ("http://broker:9644", "/", ""),
        ] {
            let (head, ()) = ureq::http::Request::get(target).body(()).unwrap().into_parts();
            let request = HttpRequest::new(&head);
            assert_eq!((request.path.as_str(), request.query.as_str()), (path, query), "{target}");
        }
    }
}
