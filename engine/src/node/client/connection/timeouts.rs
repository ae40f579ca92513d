//! Decides when a connection is closed for being stalled or idle.
//!
//! The timeouts limit the time without any progress, so a client may be arbitrarily slow.
//!
//! | Condition | Timeout |
//! |---|---|
//! | A new connection has not sent a request or authenticated | `net.first_frame_ms` |
//! | No byte of a partial request arrives | `net.frame_ms` |
//! | The client acknowledges no byte of a response that does not fit into the socket | `net.send_stall_ms` |
//! | The same for an accepted zero-copy send | `net.send_stall_ms`, but only while response memory is short |
//! | A stalled connection holds memory for which others wait, and no other holder releases any | [`BLOCKING_STALL_MAX`] |
//! | The connection is idle | `connections.max.idle.ms` |

use std::fmt;
use std::time::Duration;

use base::Instant;

use super::memory_share::Contention;
use crate::node::context::measure::counters::CloseReason;

/// How often connections are checked for timeouts. A scan costs less than a timer per connection.
pub const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long a stalled connection may keep other connections waiting. It outlasts three consecutive TCP retransmissions
/// on a congested link with a round trip of half a second.
const BLOCKING_STALL_MAX: Duration = Duration::from_secs(5);

/// The configured timeouts of client connections.
#[derive(Clone, Copy, Debug)]
pub struct TimeoutSettings {
    /// How long a connection may be idle (`connections.max.idle.ms`).
    pub idle: Option<Duration>,
    /// The time within which a new connection must authenticate and begin a request (`net.first_frame_ms`).
    pub first_frame: Duration,
    /// How long a partially received request may stall (`net.frame_ms`).
    pub frame: Duration,
    /// How long a send may stall (`net.send_stall_ms`).
    pub send_stall: Duration,
}

/// The state of a transfer that waits for the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransferProgress {
    /// The number of bytes that have arrived from the client, or that the client has acknowledged.
    pub position: u64,
    /// Set if other connections are waiting for the memory that the transfer holds.
    pub contention: Option<Contention>,
}

/// What a connection is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionWait {
    /// The broker is processing a request, or has no memory to receive one.
    Broker,
    /// The next request, since the given time.
    NextRequest(Instant),
    /// The rest of a request.
    Request(TransferProgress),
    /// The client must read before the connection can send more, close or migrate.
    Response(TransferProgress),
}

/// The state of a connection at a timeout check.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionStatus {
    /// When the connection was opened, unless it has authenticated and begun a request.
    pub new_since: Option<Instant>,
    /// What the connection is waiting for.
    pub wait: ConnectionWait,
    /// The number of bytes that the client has acknowledged, while zero-copy sends pin response memory.
    pub pinned_position: Option<u64>,
    /// Whether memory for responses is short.
    pub is_memory_short: bool,
}

/// The limit that a connection has exceeded. It is displayed as the reason for closing the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionTimeout {
    /// `net.first_frame_ms`.
    FirstRequest(Duration),
    /// `net.frame_ms`.
    Request(Duration),
    /// A stalled request kept other connections waiting.
    BlockingRequest,
    /// `net.send_stall_ms`.
    Response(Duration),
    /// A stalled response kept other connections waiting.
    BlockingResponse,
    /// `connections.max.idle.ms`.
    Idle(Duration),
}

impl ConnectionTimeout {
    /// Returns the reason under which the closed connection is counted.
    #[must_use]
    pub fn reason(self) -> CloseReason {
        match self {
            Self::FirstRequest(_) | Self::Request(_) | Self::BlockingRequest => CloseReason::SlowFrame,
            Self::Response(_) | Self::BlockingResponse => CloseReason::SlowReader,
            Self::Idle(_) => CloseReason::Idle,
        }
    }
}

impl fmt::Display for ConnectionTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REQUEST: &str = "the client sent nothing more of its request for";
        const RESPONSE: &str = "the client read nothing of its responses for";
        let (what, limit, source) = match *self {
            Self::FirstRequest(limit) => ("no login or first request within", limit, "net.first_frame_ms"),
            Self::Request(limit) => (REQUEST, limit, "net.frame_ms"),
            Self::BlockingRequest => (
                REQUEST,
                BLOCKING_STALL_MAX,
                "a fixed limit while other requests wait for its memory; raise net.receive_bytes",
            ),
            Self::Response(limit) => (RESPONSE, limit, "net.send_stall_ms"),
            Self::BlockingResponse => (
                RESPONSE,
                BLOCKING_STALL_MAX,
                "a fixed limit while other responses wait for its memory; give the broker more memory",
            ),
            Self::Idle(limit) => ("the connection was idle for", limit, "connections.max.idle.ms"),
        };
        write!(f, "{what} {} ms ({source})", limit.as_millis())
    }
}

/// Measures for how long a value has stayed the same.
#[derive(Debug)]
struct StallTimer<T>(Option<(T, Instant)>);

impl<T> Default for StallTimer<T> {
    fn default() -> Self {
        StallTimer(None)
    }
}

impl<T: PartialEq> StallTimer<T> {
    /// Returns the time since `value` was first observed, or zero for `None`.
    fn observe(&mut self, value: Option<T>, now: Instant) -> Duration {
        if self.0.as_ref().map(|(last, _)| last) != value.as_ref() {
            self.0 = value.map(|value| (value, now));
        }
        self.0.as_ref().map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }
}

/// Tracks the progress of one connection between timeout checks.
#[derive(Debug, Default)]
pub struct ConnectionWatchdog {
    received: StallTimer<u64>,
    acknowledged: StallTimer<u64>,
    blocking: StallTimer<ConnectionWait>,
}

impl ConnectionWatchdog {
    /// Returns the limit that the connection has exceeded, if any. Call it every [`TIMEOUT_CHECK_INTERVAL`].
    pub fn check(
        &mut self,
        settings: &TimeoutSettings,
        status: ConnectionStatus,
        now: Instant,
    ) -> Option<ConnectionTimeout> {
        let (request, response) = match status.wait {
            ConnectionWait::Request(progress) => (Some(progress), None),
            ConnectionWait::Response(progress) => (None, Some(progress)),
            ConnectionWait::Broker | ConnectionWait::NextRequest(_) => (None, None),
        };
        let position = |progress: TransferProgress| progress.position;
        let receive_stall = self.received.observe(request.map(position), now);
        let send_stall = self.acknowledged.observe(response.map(position).or(status.pinned_position), now);
        let is_contended = request.or(response).is_some_and(|progress| progress.contention.is_some());
        // The timer keeps running while no connection waits, because fetches give up and return at intervals.
        let blocking_stall =
            if is_contended { self.blocking.observe(Some(status.wait), now) } else { Duration::ZERO };
        if status.new_since.is_some_and(|since| now.since(since) > settings.first_frame) {
            return Some(ConnectionTimeout::FirstRequest(settings.first_frame));
        }
        if receive_stall > settings.frame {
            return Some(ConnectionTimeout::Request(settings.frame));
        }
        if send_stall > settings.send_stall && (response.is_some() || status.is_memory_short) {
            return Some(ConnectionTimeout::Response(settings.send_stall));
        }
        if blocking_stall > BLOCKING_STALL_MAX {
            let is_request = request.is_some();
            return Some(if is_request {
                ConnectionTimeout::BlockingRequest
            } else {
                ConnectionTimeout::BlockingResponse
            });
        }
        let ConnectionWait::NextRequest(since) = status.wait else { return None };
        // A client that is still receiving a zero-copy send is not idle.
        let idle = if status.pinned_position.is_some() {
            send_stall.min(now.since(since))
        } else {
            now.since(since)
        };
        settings.idle.filter(|limit| idle > *limit).map(ConnectionTimeout::Idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: TimeoutSettings = TimeoutSettings {
        idle: Some(Duration::from_secs(600)),
        first_frame: Duration::from_secs(60),
        frame: Duration::from_secs(20),
        send_stall: Duration::from_secs(30),
    };

    /// Checks a connection once a second for an hour. Returns the second in which it timed out, and the log message.
    fn watch(status_at: impl Fn(u64) -> ConnectionStatus) -> Option<(u64, String)> {
        let mut watchdog = ConnectionWatchdog::default();
        (0..3600).find_map(|second| {
            let now = Instant(0).after(Duration::from_secs(second));
            Some((second, watchdog.check(&SETTINGS, status_at(second), now)?.to_string()))
        })
    }

    fn waits_for(wait: ConnectionWait) -> ConnectionStatus {
        ConnectionStatus { new_since: None, wait, pinned_position: None, is_memory_short: true }
    }

    #[test]
    fn any_progress_keeps_a_connection_open_and_a_stall_names_its_limit() {
        type Direction = fn(TransferProgress) -> ConnectionWait;
        let directions: [(Direction, u64, &str); 2] = [
            (ConnectionWait::Request, 21, "20000 ms (net.frame_ms)"),
            (ConnectionWait::Response, 31, "30000 ms (net.send_stall_ms)"),
        ];
        for (wait, limit, message) in directions {
            let status = |position, releases: Option<u64>| {
                waits_for(wait(TransferProgress { position, contention: releases.map(Contention) }))
            };
            assert_eq!(watch(|second| status(second / 19, None)), None);
            assert_eq!(watch(|second| status(second / 4, Some(0))), None, "it is slow, but not stalled");
            for stalled in [watch(|_| status(0, None)), watch(|second| status(0, Some(second)))] {
                assert!(
                    stalled.as_ref().is_some_and(|(at, why)| *at == limit && why.contains(message)),
                    "{stalled:?}"
                );
            }
            let (at, why) =
                watch(|second| status(0, (second != 3).then_some(0))).expect("it blocks other connections");
            assert!(at == 6 && why.contains("5000 ms (a fixed limit"), "{at}: {why}");
        }
        assert_eq!(watch(|_| waits_for(ConnectionWait::Broker)), None);
    }

    #[test]
    fn pinned_bytes_are_a_stall_only_while_memory_is_short() {
        let pinned = |position, is_memory_short| ConnectionStatus {
            pinned_position: Some(position),
            is_memory_short,
            ..waits_for(ConnectionWait::NextRequest(Instant(0)))
        };
        assert_eq!(watch(|second| pinned(second, true)), None);
        assert_eq!(watch(|second| pinned(0, second >= 100)).map(|(at, _)| at), Some(100));
        let (at, why) = watch(|_| pinned(0, false)).expect("the idle timeout applies");
        assert!(at == 601 && why.contains("connections.max.idle.ms"), "{at}: {why}");
    }
}
