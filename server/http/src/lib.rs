//! Serves HTTP with hyper on a blocking stream, for the broker's admin endpoint and the benchmark's metrics.
//!
//! The caller owns the threads, the deadlines and TLS. A health probe therefore needs no new thread, and no runtime
//! that a slow scrape could block. [`serve`] is not generic, so hyper's server is compiled once, without optimisation.

use std::convert::Infallible;
use std::future::ready;
use std::io::{self, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::header::{CONTENT_TYPE, HeaderValue};
pub use hyper::http::request::Parts as RequestHead;
pub use hyper::http::{HeaderMap, Method, StatusCode, Uri, header};
use hyper::rt::ReadBufCursor;
use hyper::server::conn::http1;
use hyper::service::service_fn;

/// The maximum size of a request head. Browsers send a few hundred bytes.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// A blocking connection to a client.
pub trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// A response with its whole body.
#[derive(Debug)]
pub struct HttpResponse(hyper::Response<String>);

impl HttpResponse {
    /// Creates a plain text response, whose content type Prometheus accepts too.
    pub fn text(status: StatusCode, body: impl Into<String>) -> HttpResponse {
        HttpResponse::new(status, "text/plain; version=0.0.4; charset=utf-8", body.into())
    }

    /// Creates an HTML response.
    #[must_use]
    pub fn html(status: StatusCode, body: String) -> HttpResponse {
        HttpResponse::new(status, "text/html; charset=utf-8", body)
    }

    fn new(status: StatusCode, content_type: &'static str, body: String) -> HttpResponse {
        let mut response = hyper::Response::new(body);
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        HttpResponse(response)
    }
}

/// Reads one request from `stream` and writes the response. The request's body is ignored.
///
/// # Errors
/// The stream failed, or the request was malformed or too large. In the latter cases, the client got a 4xx status.
pub fn serve(stream: &mut dyn Stream, respond: &dyn Fn(&RequestHead) -> HttpResponse) -> io::Result<()> {
    let service = service_fn(|request: hyper::Request<_>| {
        let (head, _body) = request.into_parts();
        ready(Ok::<_, Infallible>(respond(&head).0))
    });

    let connection = http1::Builder::new()
        .keep_alive(false)
        // Otherwise hyper would block in a read, to detect a disconnection, before it writes the response.
        .half_close(true)
        .max_header_size(HEAD_BYTES_MAX)
        .title_case_headers(true)
        // Formatting the date panics if the system clock is before 1970.
        .auto_date_header(false)
        .serve_connection(BlockingIo(stream), service);
    futures_executor::block_on(connection).map_err(io::Error::other)
}

/// Implements hyper's I/O traits with calls that block instead of returning `Pending`.
struct BlockingIo<'a>(&'a mut dyn Stream);

impl hyper::rt::Read for BlockingIo<'_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context, mut into: ReadBufCursor) -> Poll<io::Result<()>> {
        let mut chunk = vec![0; into.remaining()];
        let length = self.0.read(&mut chunk)?;
        into.put_slice(&chunk[..length]);
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for BlockingIo<'_> {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.write_all(bytes).map(|()| bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.flush())
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::time::{Duration, Instant};

    use super::*;

    /// Returns the response of a server that echoes the path, to a client that keeps its connection open.
    fn exchange(request: &str) -> String {
        let timeout = Duration::from_secs(20);
        let (mut client, mut server) = UnixStream::pair().unwrap();
        server.set_read_timeout(Some(timeout)).unwrap();
        client.write_all(request.as_bytes()).unwrap();

        let start = Instant::now();
        let _ = serve(&mut server, &|head| HttpResponse::text(StatusCode::OK, head.uri.path()));
        assert!(start.elapsed() < timeout, "the server waited for more input after {request:?}");
        server.shutdown(std::net::Shutdown::Write).unwrap();

        io::read_to_string(client).unwrap()
    }

    #[test]
    fn a_complete_request_is_served_without_another_read() {
        for request in [
            "GET /health HTTP/1.1\r\nHost: x\r\n\r\n",
            "GET /health?x=1 HTTP/1.0\n\n",
            "GET http://broker:9644/health HTTP/1.1\r\n\r\n",
            "POST /health HTTP/1.1\r\nContent-Length: 0\r\n\r\n",
            "POST /health HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}",
        ] {
            let response = exchange(request);
            assert!(response.contains(" 200 OK\r\n") && response.ends_with("\r\n\r\n/health"), "{response}");
        }
    }

    #[test]
    fn malformed_and_oversized_requests_are_refused() {
        let with_header = |bytes| format!("GET / HTTP/1.1\r\nCookie: {}\r\n\r\n", "a".repeat(bytes));
        for (request, status) in [
            ("\x16\x03\x01\x02\x00", 400),
            ("GET\r\n\r\n", 400),
            ("GET /health\r\n", 400),
            ("POST / HTTP/1.1\r\nOrigin : http://site.example\r\n\r\n", 400),
            (&with_header(HEAD_BYTES_MAX - 100), 200),
            (&with_header(HEAD_BYTES_MAX), 431),
            (&format!("GET /{}", "a".repeat(2 * HEAD_BYTES_MAX)), 431),
        ] {
            let response = exchange(request);
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{request:.40}: {response}");
        }
    }
}
