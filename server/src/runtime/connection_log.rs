//! Log lines that a stranger can trigger, each at most once in ten seconds.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;

use super::clock;

const EVERY: Duration = Duration::from_secs(10);

/// Whether ten seconds have passed since the last `true`.
fn may(last: &AtomicU64) -> bool {
    let now = clock::now().mono;
    let before = last.load(Ordering::Relaxed);
    let due = before == 0 || now.since(Instant(before)) >= EVERY;
    due && last.compare_exchange(before, now.0.max(1), Ordering::Relaxed, Ordering::Relaxed).is_ok()
}

/// Somebody sent a frame length that cannot be one: says so if the bytes look like HTTP or TLS.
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

/// A client and this broker did not agree on how to encrypt.
pub(crate) fn no_agreement(peer: SocketAddr, error: &std::io::Error) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, %error, "TLS handshake failed; check the peer's security.protocol and certificates");
    }
}

/// The process has no descriptors left.
pub(crate) fn out_of_descriptors() {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::error!("out of file descriptors: refusing connections; raise the limit with `ulimit -n`");
    }
}

/// A new connection is closed because of a limit.
pub(crate) fn refused(peer: SocketAddr, limit: &dyn std::fmt::Display) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, "refused a connection: {limit}");
    }
}

/// Bytes of a request, or of answers, did not move for too long.
pub(crate) fn too_slow(peer: SocketAddr, received: usize, expected: usize, why: &'static str) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    if may(&LAST) {
        tracing::warn!(%peer, received, expected, "closed a connection: {why}");
    }
}
