//! Log messages that an unauthenticated peer can trigger. Each is logged at most once every ten seconds.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;

use super::{ConnectionTimeout, clock};

const EVERY: Duration = Duration::from_secs(10);

/// Returns whether a message may be logged now, which is at most once every ten seconds. `last` holds the time at
/// which the message was last logged.
fn may(last: &AtomicU64) -> bool {
    let now = clock::now().mono;
    let before = last.load(Ordering::Relaxed);
    let due = before == 0 || now.since(Instant(before)) >= EVERY;
    due && last.compare_exchange(before, now.0.max(1), Ordering::Relaxed, Ordering::Relaxed).is_ok()
}

/// Logs a warning if an invalid length prefix looks like the start of HTTP or TLS traffic.
pub(crate) fn foreign_protocol(first: [u8; 4], peer: SocketAddr) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let protocol = match &first {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"DELE" | b"CONN" | b"PATC" | b"PRI " => "HTTP",
        [0x16, 0x03, 0..=4, _] => "TLS",
        _ => return,
    };
    if may(&LAST) {
        tracing::warn!(%peer, protocol, "closed a connection that uses the wrong protocol: this listener expects Kafka requests without TLS");
    }
}

/// Logs a failed TLS handshake.
pub(crate) fn tls_handshake_failed(peer: SocketAddr, error: &std::io::Error) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, %error, "TLS handshake failed; check the peer's security.protocol and certificates");
    }
}

/// Logs that a connection was closed because the peer's certificate is no longer accepted.
pub(crate) fn certificate_revoked(peer: SocketAddr, error: &dyn std::fmt::Display) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, %error, "closed a connection because the peer's certificate is revoked or no longer trusted");
    }
}

/// Logs that the process has run out of file descriptors.
pub(crate) fn out_of_descriptors() {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::error!("out of file descriptors: refusing connections; raise the limit with `ulimit -n`");
    }
}

/// Logs that a new connection was refused because of a limit.
pub(crate) fn refused(peer: SocketAddr, limit: &dyn std::fmt::Display) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, "refused a connection: {limit}");
    }
}

/// Logs that a connection was closed because a request or response stalled.
pub(crate) fn timed_out(peer: SocketAddr, timeout: ConnectionTimeout) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, "closed a connection: {timeout}");
    }
}
