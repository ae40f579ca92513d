//! As much of HTTP as a small page needs: the first line and the origin of a request, whatever pieces it comes in.

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Bytes of a request that are looked at; browsers send a few hundred.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// What a client asked for.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Asked {
    /// `GET`, `POST` …
    pub(super) method: String,
    /// The path, without what stands behind a `?`, and without a `/` at its end.
    pub(super) path: String,
    /// Whether a browser sent the request on behalf of another site.
    pub(super) has_foreign_origin: bool,
}

/// Reads a request to the end of its header.
///
/// # Errors
/// The connection's; `InvalidData` if the header is none or too long; `TimedOut` if it takes longer than `patience`.
pub(super) fn read(client: &mut impl Read, patience: Duration) -> io::Result<Asked> {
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
            // Some clients send a line and close their half.
            0 => break,
            n => request.extend_from_slice(&piece[..n]),
        }
    }
    let line = request.split(|b| matches!(b, b'\r' | b'\n')).next().unwrap_or_default();
    let mut words = std::str::from_utf8(line).unwrap_or_default().split(' ');
    match (words.next(), words.next()) {
        (Some(method), Some(target)) => {
            // Whoever believes to speak to a proxy names the whole address.
            let target = match target.strip_prefix("http://") {
                Some(address) => &address[address.find('/').unwrap_or(address.len())..],
                None if target.starts_with('/') => target,
                None => return Err(io::ErrorKind::InvalidData.into()),
            };
            let path = target.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
            let path = if path.is_empty() { "/" } else { path };
            let has_foreign_origin = has_foreign_origin(&String::from_utf8_lossy(&request));
            Ok(Asked { method: method.to_owned(), path: path.to_owned(), has_foreign_origin })
        }
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Browsers send `Origin` with every POST. It is not enough that it equals `Host`, because any site can point its own name at
/// this port (DNS rebinding). The admin pages have no forms or scripts, so browsing them sends no `Origin` under any name.
fn has_foreign_origin(request: &str) -> bool {
    let header = |wanted: &str| {
        let lines = request.lines().skip(1).take_while(|line| !line.is_empty());
        let mut headers = lines.filter_map(|line| line.split_once(':'));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
    };
    let Some(origin) = header("Origin") else { return false };
    let Ok(origin) = origin.parse::<ureq::http::Uri>() else { return true };
    let host = origin.host().unwrap_or_default().trim_matches(['[', ']']);
    let can_be_rebound = host != "localhost" && host.parse::<IpAddr>().is_err();
    can_be_rebound || origin.authority().map(|authority| authority.as_str()) != header("Host")
}

/// A connection that is not read from after a deadline: one read of TLS is as many of its socket as the client likes.
pub(super) struct Hurried<S>(S, Instant);

impl<S> Hurried<S> {
    pub(super) fn new(stream: S, patience: Duration) -> Hurried<S> {
        Hurried(stream, Instant::now() + patience)
    }
}

impl<S: Read> Read for Hurried<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if Instant::now() > self.1 { Err(io::ErrorKind::TimedOut.into()) } else { self.0.read(into) }
    }
}

impl<S: Write> Write for Hurried<S> {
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

    /// Gives its pieces one by one.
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
    fn a_request_is_understood_in_pieces_and_with_a_query() {
        check(&[b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET /met", b"rics?x=1 HTTP/1.1\r\n", b"\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET / HTTP/1.0\n\n"], Some(("GET", "/")));
        check(&[b"GET /health"], Some(("GET", "/health")));
        check(&[b"GET /metrics/ HTTP/1.1\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET http://broker:9644/metrics?x HTTP/1.1\r\n\r\n"], Some(("GET", "/metrics")));
        check(&[b"GET http://broker:9644 HTTP/1.1\r\n\r\n"], Some(("GET", "/")));
    }

    #[test]
    fn what_is_no_request_is_refused() {
        check(&[b"\x16\x03\x01\x02\x00"], None);
        check(&[b"GET\r\n\r\n"], None);
        check(&[&[b'a'; 1024][..]; 20], None);
    }
}
