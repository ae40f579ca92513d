//! Deadlines, looked at twice a second instead of with a timer per connection.
//!
//! What is limited is standing still, not the time that a whole request takes: a link may be slow. Only while
//! memory is short must what holds much of it move, too:
//!
//! | what | is borne | while others wait for its memory |
//! |---|---|---|
//! | a new connection without a request, or without its login | `net.first_frame_ms` | |
//! | a request of which nothing comes | `net.frame_ms` | two seconds |
//! | a request that comes slowly | | at 1 MiB a second (8 KiB if one has all the room); of several large ones the least complete goes, one at each look, so that the others arrive |
//! | a blocked send, or a zero-copy send that is not acknowledged | `net.send_stall_ms` | two seconds |
//! | nothing at all | `connections.max.idle.ms` | |

use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use runtime::executor::sleep;

use super::Net;
use super::conn::Conn;
use crate::runtime::{CloseReason, RECEIVE_BYTES_SMALL, clock, connection_log};

/// How often connections are checked for timeouts. A scan costs less than a timer per connection.
const SWEEP_EVERY: Duration = Duration::from_millis(500);

/// How long a slow frame or a stalled send is borne while memory is short: a frame for a second more for each of
/// [`BYTES_PER_SECOND_MIN`] that came, so that a large one on a slow link is not cut short, and one that stands still is.
const PATIENCE_WHEN_TIGHT: Duration = Duration::from_secs(2);

/// How fast a frame must come while memory is short, in bytes a second.
const BYTES_PER_SECOND_MIN: usize = 1 << 20;

/// The same for one that has all the room which others wait for: were it cut sooner, the next on a link as slow
/// would be, too, and none of them ever arrive.
const BYTES_PER_SECOND_ALONE: usize = 8 << 10;

/// Why a connection must go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TimeoutKind {
    /// Nothing of its request came for too long.
    Silent,
    /// Its request comes slowly, and memory for requests is short.
    Slow,
    /// The same, for the room that large requests share.
    InTheWay,
    /// The client does not read its responses.
    StalledReader,
    /// It has been without traffic.
    Idle,
}

impl TimeoutKind {
    fn reason(self) -> CloseReason {
        match self {
            TimeoutKind::Silent | TimeoutKind::Slow | TimeoutKind::InTheWay => CloseReason::SlowFrame,
            TimeoutKind::StalledReader => CloseReason::SlowReader,
            TimeoutKind::Idle => CloseReason::Idle,
        }
    }

    /// For the log; an idle connection is no news.
    fn why(self) -> Option<&'static str> {
        match self {
            TimeoutKind::Silent => Some(
                "timed out waiting for a request or login to complete (net.frame_ms, net.first_frame_ms)",
            ),
            TimeoutKind::Slow | TimeoutKind::InTheWay => Some(
                "the request arrives too slowly while other connections wait for memory (net.receive_bytes)",
            ),
            TimeoutKind::StalledReader => Some("the client is not reading its responses (net.send_stall_ms)"),
            TimeoutKind::Idle => None,
        }
    }
}

impl Net {
    /// The job that closes connections past their deadlines. It ends only with its task.
    pub async fn run_sweep(self: Rc<Self>) {
        loop {
            sleep(SWEEP_EVERY).await;
            let now = clock::monotonic();
            let mut late: Vec<(Rc<Conn>, TimeoutKind)> = {
                let conns = self.conns.borrow();
                conns.iter().filter_map(|(_, c)| self.late(c, now).map(|why| (c.clone(), why))).collect()
            };
            // Each place suffices for one that waits. Were all cut, each would begin anew and none ever arrive.
            late.sort_by_key(|(conn, _)| conn.marks.frame_received.get());
            let first = late.iter().position(|(_, why)| *why == TimeoutKind::InTheWay);
            let mut at = 0..;
            late.retain(|(_, why)| at.next() == first || *why != TimeoutKind::InTheWay);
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
        if is_memory_short { limit.min(PATIENCE_WHEN_TIGHT) } else { limit }
    }

    /// Why this connection must go now, if it must.
    fn late(&self, conn: &Conn, now: Instant) -> Option<TimeoutKind> {
        let (settings, marks) = (&self.settings, &conn.marks);
        if marks.stranger_since.get().is_some_and(|since| now.since(since) > settings.first_frame) {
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
            // Who waits for memory that others hold is not the one to blame, but may not hold much itself.
            let (large, starved) = (bytes > RECEIVE_BYTES_SMALL, marks.starved.get());
            if !starved && still_for > settings.frame {
                return Some(TimeoutKind::Silent);
            }
            let is_slow = |bytes_per_second: usize| {
                let earned = match !starved && still_for > PATIENCE_WHEN_TIGHT {
                    true => Duration::ZERO,
                    false => Duration::from_secs_f64(received as f64 / bytes_per_second as f64),
                };
                now.since(since) > settings.frame.min(PATIENCE_WHEN_TIGHT) + earned
            };
            if self.buffers.is_under_pressure() && (large || !starved) && is_slow(BYTES_PER_SECOND_MIN) {
                return Some(TimeoutKind::Slow);
            }
            let alone = self.buffers.is_only_reservation(bytes);
            let least = if alone { BYTES_PER_SECOND_ALONE } else { BYTES_PER_SECOND_MIN };
            let in_the_way = large && !starved && self.buffers.has_waiters(bytes) && is_slow(least);
            return in_the_way.then_some(TimeoutKind::InTheWay);
        }
        let idle = settings.idle.filter(|_| conn.is_quiet())?;
        (still_for > idle).then_some(TimeoutKind::Idle)
    }
}
