//! Client connections and request framing. A frame is a four-byte length followed by a payload, which this module
//! passes to a [`Service`](crate::runtime::Service) without decoding it.
//!
//! | File | Purpose |
//! |---|---|
//! | `socket` | Socket operations: accept, receive, send and close |
//! | `listener` | Accepts connections, enforces connection limits and sheds load when file descriptors run out |
//! | `reader` | Splits a connection's input into frames and dispatches them in order |
//! | `receiver` | Reads from the socket into the connection's buffer |
//! | `conn` | A connection's state, and vectored sends of its responses |
//! | `revocation` | Closes connections whose client certificate is no longer trusted |
//! | `timeouts` | Closes connections that are idle or stalled |
//!
//! A connection holds a receive buffer only while it has bytes of an unfinished request. Every queue is bounded. When
//! one is full, the connection stops reading, and TCP applies backpressure to the client. The engine decides which
//! connection waits for memory and which has timed out.

mod conn;
mod listener;
mod reader;
mod receiver;
mod revocation;
pub mod socket;
mod timeouts;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::{Instant, Signal};
use conn::Conn;
pub use listener::{ConnectionLimiter, ConnectionLimits, ListenerTls};
use runtime::executor::sleep;
use slab::Slab;

use crate::runtime::{
    Buffers, CloseReason, CopyBudget, Counters, LeaseBudget, StageClocks, TimeoutSettings, clock,
};

/// The request size limit and timeouts of a core's network layer.
#[derive(Clone, Debug)]
pub struct NetSettings {
    /// The maximum request size in bytes (`socket.request.max.bytes`).
    pub request_bytes_max: usize,
    /// The timeouts.
    pub timeouts: TimeoutSettings,
}

/// A core's network layer, which owns its client connections.
pub struct Net {
    settings: NetSettings,
    buffers: Rc<Buffers>,
    leases: Rc<LeaseBudget>,
    copies: Rc<CopyBudget>,
    counters: Rc<Counters>,
    clocks: Rc<StageClocks>,
    conns: RefCell<Slab<Rc<Conn>>>,
    gone: Signal,
    draining: Cell<bool>,
    admission: Arc<ConnectionLimiter>,
}

impl Net {
    /// Creates a network layer with no connections.
    #[must_use]
    pub fn new(
        settings: NetSettings,
        buffers: Rc<Buffers>,
        leases: Rc<LeaseBudget>,
        copies: Rc<CopyBudget>,
        counters: Rc<Counters>,
        clocks: Rc<StageClocks>,
        admission: Arc<ConnectionLimiter>,
    ) -> Rc<Net> {
        Rc::new(Net {
            settings,
            buffers,
            leases,
            copies,
            counters,
            clocks,
            conns: RefCell::new(Slab::new()),
            gone: Signal::new(),
            draining: Cell::new(false),
            admission,
        })
    }

    /// Returns the number of open connections on this core.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.conns.borrow().len()
    }

    /// Stops accepting connections and reading requests. Requests in flight still get their responses.
    pub fn drain(&self) {
        self.draining.set(true);
        self.each(Conn::stop_reading);
    }

    /// Waits until all connections have closed. Any that are still open at `deadline` are closed forcibly.
    pub async fn drained(&self, deadline: Instant) {
        const LOOK_EVERY: Duration = Duration::from_millis(5);
        while self.connections() > 0 && clock::monotonic() < deadline {
            sleep(LOOK_EVERY).await;
        }
        self.each(|conn| conn.close_now(CloseReason::Stopping));
        while self.connections() > 0 {
            self.gone.wait().await;
        }
    }

    fn each(&self, mut act: impl FnMut(&Rc<Conn>)) {
        let conns: Vec<Rc<Conn>> = self.conns.borrow().iter().map(|(_, c)| c.clone()).collect();
        conns.iter().for_each(&mut act);
    }

    fn is_draining(&self) -> bool {
        self.draining.get()
    }
}
