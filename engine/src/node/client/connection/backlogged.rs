//! The connections that hold a core's memory for unsent responses.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Weak;

use super::socket::OutboxSocket;
use crate::node::context::measure::counters::CloseReason;

/// The connections with large unsent responses, ordered by how long they have had any.
#[derive(Default)]
pub(super) struct BackloggedConnections {
    sockets: RefCell<BTreeMap<u64, Weak<dyn OutboxSocket>>>,
    next_ticket: Cell<u64>,
}

impl BackloggedConnections {
    /// Adds a connection, and returns the ticket that removes it.
    pub(super) fn insert(&self, socket: Weak<dyn OutboxSocket>) -> u64 {
        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        self.sockets.borrow_mut().insert(ticket, socket);
        ticket
    }

    pub(super) fn remove(&self, ticket: u64) {
        self.sockets.borrow_mut().remove(&ticket);
    }

    /// Whether a connection may be closed. The last one stays, so that a response of any size can be delivered.
    pub(super) fn can_shrink(&self) -> bool {
        self.sockets.borrow().len() > 1
    }

    pub(super) fn close_oldest(&self) {
        let oldest = self.sockets.borrow_mut().pop_first();
        if let Some(socket) = oldest.and_then(|(_, socket)| socket.upgrade()) {
            socket.close(CloseReason::SlowReader);
        }
    }
}
