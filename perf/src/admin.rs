//! Asking a running broker's admin endpoint (`admin.listen`).

use std::io::{Read, Write};
use std::time::Duration;

use anyhow::Context;
use auth::rustls::{ClientConnection, StreamOwned};

use crate::address::HTTPS;
use crate::load::client::connect;
use crate::security::SecurityArgs;

/// How long the endpoint may take.
const PATIENCE: Duration = Duration::from_secs(5);

/// No answer is longer, bytes.
const ANSWER_BYTES_MAX: u64 = 256 << 20;

/// No connection to an admin endpoint.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot reach the admin endpoint at {at} ({source}); check that this is the broker's admin.listen address"
)]
pub struct AdminUnreachable {
    at: String,
    source: std::io::Error,
}

/// The body at a path of the endpoint at `HOST:PORT`.
///
/// # Errors
/// Nobody answers there, or not with 200.
pub fn get(at: &str, path: &str) -> anyhow::Result<String> {
    ask(at, &SecurityArgs::default(), "GET", path)
}

/// The samples of a page of metrics: name, labels, value.
pub(crate) fn samples(page: &str) -> impl Iterator<Item = (&str, &str, f64)> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Some((name, labels.trim_end_matches('}'), value.parse().ok()?))
    })
}

/// The value of a label among those of a sample.
pub(crate) fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    labels.split(',').find_map(|label| label.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
}

/// The body of the answer to a request. Where `at` begins with `https://`, `security` says whom to trust and what to show.
///
/// # Errors
/// As [`get`], and settings that are of no use.
pub fn ask(at: &str, security: &SecurityArgs, method: &str, path: &str) -> anyhow::Result<String> {
    let unreachable = |source| AdminUnreachable { at: at.to_owned(), source };
    let (place, tls) = match at.strip_prefix(HTTPS) {
        Some(place) => (place, Some(security.tls()?)),
        None => (at, None),
    };
    let stream = connect(place, PATIENCE).map_err(unreachable)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {place}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    let answer = match tls {
        None => exchange(stream, &request),
        Some(tls) => {
            let host = place.rsplit_once(':').map_or(place, |(host, _)| host).trim_matches(['[', ']']);
            exchange(
                StreamOwned::new(ClientConnection::new(tls, host.to_owned().try_into()?)?, stream),
                &request,
            )
        }
    };
    let answer = answer.map_err(unreachable)?;
    let (head, body) =
        answer.split_once("\r\n\r\n").context("the admin endpoint sent an invalid HTTP response")?;
    anyhow::ensure!(
        head.starts_with("HTTP/1.1 200"),
        "the admin endpoint at {at} returned {}",
        head.lines().next().unwrap_or_default()
    );
    Ok(body.to_owned())
}

fn exchange(mut stream: impl Read + Write, request: &str) -> std::io::Result<String> {
    // In one piece: the endpoint reads once.
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
