//! The share sessions that a connection has opened, and its share request in progress.
//!
//! A share request runs in its own task after its handler has returned. The connection therefore keeps reading during a
//! long poll, and a disconnect releases the member's records at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};

use base::Signal;
use base::io::Runtime;

use crate::node::client::requests::common::throttle::Throttle;
use crate::node::coordination::share_fetch_sessions::ShareSession;
use crate::node::core::Core;

/// The share state of one connection.
#[derive(Default)]
pub(crate) struct ShareConnection {
    /// Weak, so that a session is freed along with its charge, even if another connection closes it.
    sessions: RefCell<Vec<Weak<ShareSession>>>,
    is_busy: Cell<bool>,
    /// The request in progress has acknowledgements that may not have been applied yet.
    is_acknowledging: Cell<bool>,
    /// The connection's quota state, as the previous share request left it.
    throttle: Cell<Throttle>,
    progress: Signal,
    is_disconnected: Cell<bool>,
    disconnected: Signal,
}

impl ShareConnection {
    pub(crate) fn find(&self, group: &str, member: &str) -> Option<Arc<ShareSession>> {
        let mut sessions = self.sessions.borrow_mut();
        sessions.retain(|session| session.strong_count() > 0);
        let mut open = sessions.iter().filter_map(Weak::upgrade).filter(|session| !session.is_closed());
        open.find(|session| &*session.group == group && &*session.member == member)
    }

    pub(crate) fn add(&self, session: &Arc<ShareSession>) {
        self.sessions.borrow_mut().push(Arc::downgrade(session));
    }

    /// Waits until the connection's previous share request has finished. Returns the quota state after that request.
    pub(crate) async fn until_idle(&self) -> Throttle {
        while self.is_busy.get() {
            self.progress.wait().await;
        }
        self.throttle.take()
    }

    pub(crate) fn begin_request(&self) {
        self.is_busy.set(true);
        self.is_acknowledging.set(true);
    }

    pub(crate) fn end_acknowledgements(&self) {
        self.is_acknowledging.set(false);
        self.progress.notify();
    }

    pub(crate) fn end_request(&self, throttle: Throttle) {
        self.throttle.set(throttle);
        self.is_busy.set(false);
        self.progress.notify();
    }

    async fn close_sessions_on_disconnect<R: Runtime>(self: Rc<Self>, core: Rc<Core<R>>) {
        while !self.is_disconnected.get() {
            self.disconnected.wait().await;
        }
        self.sessions.borrow().iter().filter_map(Weak::upgrade).for_each(|session| session.mark_closed());
        // Wait for pending acknowledgements before releasing the record locks. A client may send its last
        // acknowledgements and disconnect without reading the response.
        while self.is_acknowledging.get() {
            self.progress.wait().await;
        }
        for session in self.sessions.take().iter().filter_map(Weak::upgrade) {
            core.share.close_session(&session).await;
        }
    }
}

/// Owns a connection's [`ShareConnection`], which is created by the first share request. Dropping the guard closes
/// the connection's share sessions.
#[derive(Default)]
pub(crate) struct ShareConnectionGuard(Option<Rc<ShareConnection>>);

impl ShareConnectionGuard {
    pub(crate) fn get<R: Runtime>(&mut self, core: &Rc<Core<R>>) -> Rc<ShareConnection> {
        let create = || {
            let connection = Rc::<ShareConnection>::default();
            core.runtime.spawn(connection.clone().close_sessions_on_disconnect(core.clone()));
            connection
        };
        self.0.get_or_insert_with(create).clone()
    }
}

impl Drop for ShareConnectionGuard {
    fn drop(&mut self) {
        if let Some(connection) = &self.0 {
            connection.is_disconnected.set(true);
            connection.disconnected.notify();
        }
    }
}
