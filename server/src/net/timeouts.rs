//! Connection timeouts. They are checked twice a second, instead of using a timer per connection.
//!
//! The timeouts limit stalls rather than the total time of a request, so that slow links work. A minimum transfer
//! rate applies only while memory is short.
//!
//! | Condition | Timeout | While other connections wait for memory |
//! |---|---|---|
//! | A new connection has not sent a request or authenticated | `net.first_frame_ms` | |
//! | A partial request receives no data | `net.frame_ms` | 2 s |
//! | A request arrives slowly | | At least 1 MiB/s, or 8 KiB/s if it holds the only reservation |
//! | A send is blocked, or a zero-copy send is unacknowledged | `net.send_stall_ms` | 2 s |
//! | The connection is idle | `connections.max.idle.ms` | |
//!
//! If several large requests are too slow, each check closes only the least complete one, so that the others can
//! finish.

use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use runtime::executor::sleep;

use super::Net;
use super::conn::Conn;
use crate::runtime::{CloseReason, RECEIVE_BYTES_SMALL, clock, connection_log};

/// How often connections are checked for timeouts. A scan costs less than a timer per connection.
const SWEEP_EVERY: Duration = Duration::from_millis(500);

/// The timeout for a slow frame or a stalled send while memory is short. A frame gets another second for every
/// [`BYTES_PER_SECOND_MIN`] bytes received, so a large frame can finish as long as it keeps making progress.
const TIMEOUT_UNDER_MEMORY_PRESSURE: Duration = Duration::from_secs(2);

/// The minimum receive rate of a frame while memory is short.
const BYTES_PER_SECOND_MIN: usize = 1 << 20;

/// The minimum receive rate of a large request when no other large request has memory reserved. With a higher
/// minimum, requests on equally slow links would be dropped one after another, and none would complete.
const BYTES_PER_SECOND_ALONE: usize = 8 << 10;

/// The reason why a connection timed out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TimeoutKind {
    /// A request or the authentication stalled for too long.
    Silent,
    /// A request is arriving slowly while receive memory is short.
    Slow,
    /// A large request is arriving slowly while other large requests wait for the memory that it has reserved.
    SlowLargeRequest,
    /// The client does not read its responses.
    StalledReader,
    /// The connection exceeded the idle timeout.
    Idle,
}

impl TimeoutKind {
    fn reason(self) -> CloseReason {
        match self {
            TimeoutKind::Silent | TimeoutKind::Slow | TimeoutKind::SlowLargeRequest => CloseReason::SlowFrame,
            TimeoutKind::StalledReader => CloseReason::SlowReader,
            TimeoutKind::Idle => CloseReason::Idle,
        }
    }

    /// Returns the log message, or `None` for an idle timeout, which is not logged.
    fn why(self) -> Option<&'static str> {
        match self {
            TimeoutKind::Silent => Some(
                "timed out waiting for a request or login to complete (net.frame_ms, net.first_frame_ms)",
            ),
            TimeoutKind::Slow | TimeoutKind::SlowLargeRequest => Some(
                "the request arrives too slowly while other connections wait for memory (net.receive_bytes)",
            ),
            TimeoutKind::StalledReader => Some("the client is not reading its responses (net.send_stall_ms)"),
            TimeoutKind::Idle => None,
        }
    }
}

impl Net {
    /// Periodically closes connections that have timed out. Runs until its task is cancelled.
    pub async fn run_sweep(self: Rc<Self>) {
        loop {
            sleep(SWEEP_EVERY).await;
            let now = clock::monotonic();
            let mut late: Vec<(Rc<Conn>, TimeoutKind)> = {
                let conns = self.conns.borrow();
                conns.iter().filter_map(|(_, c)| self.late(c, now).map(|why| (c.clone(), why))).collect()
            };
            // Of the slow large requests, close only the least complete one, which frees enough memory for one
            // waiting request. If all were closed, their clients would all start over and no request would complete.
            late.sort_by_key(|(conn, _)| conn.marks.frame_received.get());
            let first = late.iter().position(|(_, why)| *why == TimeoutKind::SlowLargeRequest);
            let mut at = 0..;
            late.retain(|(_, why)| at.next() == first || *why != TimeoutKind::SlowLargeRequest);
            for (conn, late) in late {
                if let Some(why) = late.why() {
                    let marks = &conn.marks;
                    let (received, expected) = (marks.frame_received.get(), marks.frame_bytes.get());
                    connection_log::too_slow(conn.client.peer, received, expected, why);
                }
                conn.close_now(late.reason());
            }
        }
    }

    fn send_stall_limit(&self) -> Duration {
        let limit = self.settings.send_stall;
        let is_memory_short = self.leases.is_under_pressure() || self.buffers.has_response_backlog();
        if is_memory_short { limit.min(TIMEOUT_UNDER_MEMORY_PRESSURE) } else { limit }
    }

    /// Returns the timeout that the connection has exceeded, if any.
    fn late(&self, conn: &Conn, now: Instant) -> Option<TimeoutKind> {
        let (settings, marks) = (&self.settings, &conn.marks);
        if marks.unauthenticated_since.get().is_some_and(|since| now.since(since) > settings.first_frame) {
            return Some(TimeoutKind::Silent);
        }
        let send_waits = [marks.blocked_since.get(), conn.sample_pinned_progress(now)];
        if send_waits.into_iter().flatten().any(|since| now.since(since) > self.send_stall_limit()) {
            return Some(TimeoutKind::StalledReader);
        }
        if marks.blocked_since.get().is_some() {
            return None;
        }
        let still_for = now.since(marks.active_at.get());
        if let Some(since) = marks.frame_since.get() {
            let (bytes, received) = (marks.frame_bytes.get(), marks.frame_received.get());
            if bytes == 0 && !marks.greeted.get() {
                return (now.since(since) > settings.first_frame).then_some(TimeoutKind::Silent);
            }
            // Do not time out a connection that is waiting for receive memory, unless it is itself using memory for a
            // large request.
            let (large, starved) = (bytes > RECEIVE_BYTES_SMALL, marks.starved.get());
            if !starved && still_for > settings.frame {
                return Some(TimeoutKind::Silent);
            }
            let is_slow = |bytes_per_second: usize| {
                let earned = match !starved && still_for > TIMEOUT_UNDER_MEMORY_PRESSURE {
                    true => Duration::ZERO,
                    false => Duration::from_secs_f64(received as f64 / bytes_per_second as f64),
                };
                now.since(since) > settings.frame.min(TIMEOUT_UNDER_MEMORY_PRESSURE) + earned
            };
            if self.buffers.is_under_pressure() && (large || !starved) && is_slow(BYTES_PER_SECOND_MIN) {
                return Some(TimeoutKind::Slow);
            }
            let alone = self.buffers.is_only_reservation(bytes);
            let least = if alone { BYTES_PER_SECOND_ALONE } else { BYTES_PER_SECOND_MIN };
            let in_the_way = large && !starved && self.buffers.has_waiters(bytes) && is_slow(least);
            return in_the_way.then_some(TimeoutKind::SlowLargeRequest);
        }
        let idle = settings.idle.filter(|_| conn.is_quiet())?;
        (still_for > idle).then_some(TimeoutKind::Idle)
    }
}
