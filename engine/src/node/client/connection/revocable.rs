//! The connections of a core whose credentials can be revoked.
//!
//! An entry lasts as long as the connection's outbox, because a response can still be pending after the client has sent
//! its last request.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use metadata::security::ClientIdentity;

use base::io::AsPiece;

use super::outbox::Outbox;

/// The client of a connection, and the index of its listener.
pub(crate) struct AuthenticatedSession {
    pub(crate) caller: Rc<ClientIdentity>,
    pub(crate) listener: usize,
}

struct RevocableConnection<P> {
    session: AuthenticatedSession,
    out: Weak<Outbox<P>>,
}

/// The connections to check when a credential is removed, so that requests need no check.
pub(crate) struct RevocableConnections<P> {
    connections: RefCell<BTreeMap<u64, RevocableConnection<P>>>,
    next_ticket: Cell<u64>,
}

impl<P: AsPiece + Clone + 'static> RevocableConnections<P> {
    pub(crate) fn new() -> Self {
        RevocableConnections { connections: RefCell::default(), next_ticket: Cell::new(0) }
    }

    /// Adds a connection, or replaces the session of one that has authenticated again.
    pub(crate) fn insert(&self, out: &Rc<Outbox<P>>, session: AuthenticatedSession) {
        self.remove(out);

        let ticket = self.next_ticket.replace(self.next_ticket.get() + 1);
        out.revocation_ticket.set(Some(ticket));
        self.connections
            .borrow_mut()
            .insert(ticket, RevocableConnection { session, out: Rc::downgrade(out) });
    }

    pub(crate) fn remove(&self, out: &Outbox<P>) {
        if let Some(ticket) = out.revocation_ticket.take() {
            self.connections.borrow_mut().remove(&ticket);
        }
    }

    /// Removes and returns the open connections whose sessions are revoked. Also forgets the closed connections.
    pub(crate) fn take_revoked(
        &self,
        is_revoked: impl Fn(&AuthenticatedSession) -> bool,
    ) -> Vec<(Rc<ClientIdentity>, Rc<Outbox<P>>)> {
        let mut revoked = Vec::new();
        self.connections.borrow_mut().retain(|_, connection| {
            let Some(out) = connection.out.upgrade().filter(|out| !out.is_closed()) else { return false };
            if !is_revoked(&connection.session) {
                return true;
            }

            revoked.push((connection.session.caller.clone(), out));
            false
        });
        revoked
    }
}
