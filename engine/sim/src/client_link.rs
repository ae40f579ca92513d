//! A network link of limited bandwidth that several client connections share.
//!
//! A connection over such a link has socket buffers, receives its requests piece by piece through the broker's
//! [`Inbox`], and is subject to the broker's timeouts.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::rc::Rc;
use std::time::Duration;

use base::{Instant, Signal};
use engine::node::{
    ConnectionStatus, ConnectionTimeout, ConnectionWait, ConnectionWatchdog, Contention, ContentionProbe,
    Inbox, InboxSocket, TimeoutSettings, TransferProgress,
};
use sim_machine::world::World;

/// The size of the broker's socket buffer in each direction.
const SOCKET_BYTES: usize = 48 * 1024;

/// A connection transfers its part of the bandwidth in steps. A step lasts as long as the link needs for
/// [`STEP_BYTES`], up to this time.
const STEP_MAX: Duration = Duration::from_millis(50);
const STEP_BYTES: u64 = 16 * 1024;

/// The broker's default timeouts, except that idle connections stay open.
pub const TIMEOUTS: TimeoutSettings = TimeoutSettings {
    idle: None,
    first_frame: Duration::from_secs(60),
    frame: Duration::from_secs(30),
    send_stall: Duration::from_secs(30),
};

/// A link whose bandwidth is divided equally among the connections that have data in flight.
#[derive(Debug, Default)]
pub struct ClientLink {
    /// The bandwidth in each direction. At 0, the clients are stalled.
    pub bytes_per_second: Cell<u64>,
    /// The number of requests that have crossed the link.
    pub requests: Cell<u64>,
    /// The timeouts for which a broker has closed a connection over this link.
    pub timeouts: RefCell<Vec<ConnectionTimeout>>,
    /// Each connection with data in flight holds a clone.
    busy: Rc<()>,
}

impl ClientLink {
    /// Creates a link without connections.
    #[must_use]
    pub fn new(bytes_per_second: u64) -> Rc<ClientLink> {
        Rc::new(ClientLink { bytes_per_second: Cell::new(bytes_per_second), ..ClientLink::default() })
    }

    /// Waits for one step, and returns the bytes that a connection transfers in it.
    async fn step(&self, world: &World) -> usize {
        let (rate, _busy) = (self.bytes_per_second.get(), self.busy.clone());
        let time = Duration::from_nanos(STEP_BYTES * 1_000_000_000 / rate.max(1)).min(STEP_MAX);
        world.sleep(time).await;
        let connections = Rc::strong_count(&self.busy) as u64 - 1;
        (rate * time.as_nanos() as u64).div_ceil(1_000_000_000 * connections) as usize
    }
}

/// The broker's socket for a connection over a [`ClientLink`].
pub(crate) struct LinkSocket {
    link: Rc<ClientLink>,
    world: World,
    /// The response bytes that the socket has accepted but not yet delivered.
    unacknowledged: RefCell<VecDeque<u8>>,
    acknowledged: Cell<u64>,
    /// The bytes of the current request that the client has yet to send, and those that wait in the socket.
    unsent: Cell<usize>,
    unread: Cell<usize>,
    arrived: Cell<u64>,
    /// Whether the broker is waiting for the client to send more.
    is_reading: Cell<bool>,
    reservation: RefCell<Option<ContentionProbe>>,
    watchdog: RefCell<ConnectionWatchdog>,
    is_closed: Cell<bool>,
    changed: Signal,
}

impl InboxSocket for LinkSocket {
    fn unread_bytes(&self) -> Option<usize> {
        (!self.is_closed.get()).then(|| self.unread.get())
    }

    /// Every connection with data in flight has a step's bytes queued on the link.
    fn round_trip_time(&self) -> Option<Duration> {
        let queued = STEP_BYTES * (Rc::strong_count(&self.link.busy) as u64 - 1);
        Some(Duration::from_nanos(queued * 1_000_000_000 / self.link.bytes_per_second.get().max(1)))
    }

    fn now(&self) -> Instant {
        self.world.now().mono
    }

    async fn sleep(&self, time: Duration) {
        self.world.sleep(time).await;
    }
}

impl LinkSocket {
    pub(crate) fn new(link: &Rc<ClientLink>, world: &World) -> LinkSocket {
        LinkSocket {
            link: link.clone(),
            world: world.clone(),
            unacknowledged: RefCell::default(),
            acknowledged: Cell::new(0),
            unsent: Cell::new(0),
            unread: Cell::new(0),
            arrived: Cell::new(0),
            is_reading: Cell::new(false),
            reservation: RefCell::new(None),
            watchdog: RefCell::default(),
            is_closed: Cell::new(false),
            changed: Signal::new(),
        }
    }

    /// Transfers `frame` into `inbox`. Returns false if the connection closes first.
    pub(crate) async fn receive<P>(&self, frame: &[u8], inbox: &mut Inbox<P>) -> bool {
        self.unsent.set(frame.len());
        self.changed.notify();
        while inbox.bytes().len() < frame.len() && !self.is_closed.get() {
            let have = inbox.bytes().len();
            inbox.expect_more(self.now());
            let Some(space) = inbox.space(frame.len()) else {
                inbox.reserve(frame.len(), self).await;
                continue;
            };
            let bytes = space.len().min(self.unread.get());
            if bytes == 0 {
                inbox.park();
                self.reservation.replace(inbox.reservation());
                self.is_reading.set(true);
                self.changed.wait().await;
                self.is_reading.set(false);
                continue;
            }
            space[..bytes].copy_from_slice(&frame[have..have + bytes]);
            self.unread.update(|unread| unread - bytes);
            inbox.add_received(bytes, frame.len(), self.now());
            self.changed.notify();
        }
        inbox.pack_if_short();
        self.link.requests.update(|count| count + 1);
        !self.is_closed.get()
    }

    /// Returns how many more response bytes the socket accepts.
    pub(crate) fn send_capacity(&self) -> usize {
        SOCKET_BYTES - self.unacknowledged.borrow().len()
    }

    pub(crate) fn send(&self, part: &IoSlice<'_>) {
        self.unacknowledged.borrow_mut().extend(part.iter());
        self.changed.notify();
    }

    /// Waits until data is in flight, and transfers some of it. Returns the response bytes that reach the client, or
    /// `None` once the connection is closed.
    pub(crate) async fn transfer(&self) -> Option<Vec<u8>> {
        let receivable = || self.unsent.get().min(SOCKET_BYTES - self.unread.get());
        while receivable() == 0 && self.unacknowledged.borrow().is_empty() && !self.is_closed.get() {
            self.changed.wait().await;
        }
        let bytes = self.link.step(&self.world).await;
        let received = receivable().min(bytes);
        self.unsent.update(|unsent| unsent - received);
        self.unread.update(|unread| unread + received);
        self.arrived.update(|arrived| arrived + received as u64);
        self.changed.notify();
        let mut unacknowledged = self.unacknowledged.borrow_mut();
        let sent = unacknowledged.len().min(bytes);
        self.acknowledged.update(|acknowledged| acknowledged + sent as u64);
        (!self.is_closed.get()).then(|| unacknowledged.drain(..sent).collect())
    }

    /// Runs the broker's timeout check. `blocked_send` is set if a response does not fit into the socket.
    pub(crate) fn check(&self, blocked_send: Option<Option<Contention>>) -> Option<ConnectionTimeout> {
        let wait = match blocked_send {
            Some(contention) => {
                ConnectionWait::Response(TransferProgress { position: self.acknowledged.get(), contention })
            }
            None if self.is_reading.get() => ConnectionWait::Request(TransferProgress {
                position: self.arrived.get(),
                contention: self.reservation.borrow().as_ref().and_then(ContentionProbe::contention),
            }),
            None => ConnectionWait::Broker,
        };
        let status =
            ConnectionStatus { new_since: None, wait, pinned_position: None, is_memory_short: false };
        let timeout = self.watchdog.borrow_mut().check(&TIMEOUTS, status, self.now());
        self.link.timeouts.borrow_mut().extend(timeout);
        timeout
    }

    /// Closes the socket, and returns the response bytes that it had accepted, which the client still receives.
    pub(crate) fn close(&self) -> VecDeque<u8> {
        self.is_closed.set(true);
        self.changed.notify();
        self.unacknowledged.take()
    }
}
