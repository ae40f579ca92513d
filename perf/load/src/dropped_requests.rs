//! Tells a single broker that rejects every request by closing the connection from one that restarts.

use super::leaders::Leaders;
use super::socket::SocketError;

/// A restart drops one request of each client, or a few if the broker accepts connections while it shuts down.
const DROPPED_MAX: u32 = 5;

/// The number of times that a client's connection closed with a request in flight since its last response.
#[derive(Debug, Default)]
pub(super) struct DroppedRequests(u32);

impl DroppedRequests {
    pub(super) fn on_response(&mut self) {
        self.0 = 0;
    }

    /// Fails once reconnecting has proved useless. With several brokers, another leader may still take over.
    pub(super) fn on_drop(&mut self, leaders: &Leaders) -> Result<(), SocketError> {
        self.0 += 1;
        if self.0 >= DROPPED_MAX && !leaders.are_several() {
            return Err(SocketError::RequestsDropped { count: self.0 });
        }
        Ok(())
    }
}
