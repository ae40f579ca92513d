//! The interface between a connection's responses and its socket.

use std::rc::Rc;
use std::time::Duration;

use crate::node::context::measure::counters::CloseReason;

/// The socket that an outbox writes to.
pub trait OutboxSocket {
    /// Sends the completed responses at the front of the queue.
    fn flush(self: Rc<Self>);
    /// Closes the socket immediately and discards unsent responses.
    fn close(&self, reason: CloseReason);
    /// Returns the current round-trip time to the client, if it is known.
    fn round_trip_time(&self) -> Option<Duration> {
        None
    }
}
