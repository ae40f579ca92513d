//! Messages to other brokers and from them. They are bytes here; whoever sends and takes them knows what they mean.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use uuid::Uuid;

use crate::base::{CoreId, Instant, NodeId, Signal};
use crate::io::Address;
use crate::peer::{Guest, Intake, Malformed, Message, Place, Secret, Unsent, Window};

/// What a broker needs to talk to others; the same for all its cores.
#[derive(Clone, Debug)]
pub struct PeerSetup {
    /// `interbroker.secret`.
    pub secret: Secret,
    /// Random, new for each life of the process.
    pub incarnation: Uuid,
    /// `controller.quorum.voters`, without this broker.
    pub brokers: Vec<(NodeId, Address)>,
    /// Whether this broker is among them.
    pub names_itself: bool,
    /// `controller.quorum.bootstrap.servers`. It contains `address` only if the listed brokers are the initial voters.
    pub bootstrap: Vec<Address>,
    /// Where other brokers reach this one.
    pub address: Address,
}

impl PeerSetup {
    /// The bootstrap servers other than this broker.
    pub(crate) fn other_bootstrap_servers(&self) -> impl Iterator<Item = &Address> {
        self.bootstrap.iter().filter(|server| **server != self.address)
    }
}

/// A message that came.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerMessage {
    /// The broker that sent it.
    pub from: NodeId,
    /// Its core.
    pub core: CoreId,
    /// The life of its process in which it did.
    pub incarnation: Uuid,
    /// What it says.
    pub bytes: Bytes,
}

/// The way to a core of another broker.
#[derive(Default)]
pub(crate) struct Outgoing {
    /// Connections so far.
    pub(crate) opened: Cell<u64>,
    /// The version of the protocol on the last of them.
    pub(crate) protocol: Cell<u8>,
    pub(crate) window: RefCell<Window>,
    pub(crate) changed: Signal,
}

/// The way from a core of another broker.
pub(crate) struct Incoming {
    pub(crate) guest: Guest,
    pub(crate) intake: RefCell<Intake>,
    /// When its last frame came.
    pub(crate) heard: Cell<Instant>,
    /// Something may have to be acknowledged.
    pub(crate) changed: Signal,
    /// Another connection took its place, or this broker ends.
    pub(crate) is_over: Cell<bool>,
}

impl Incoming {
    fn wake_if_due(&self) {
        if self.intake.borrow().is_due(self.heard.get()) {
            self.changed.notify();
        }
    }

    pub(crate) fn end(&self) {
        self.is_over.set(true);
        self.changed.notify();
    }
}

/// The other brokers, as one core knows them.
#[derive(Default)]
pub struct Peers {
    outgoing: RefCell<BTreeMap<(NodeId, CoreId), Rc<Outgoing>>>,
    incoming: RefCell<BTreeMap<(NodeId, CoreId), Rc<Incoming>>>,
    came: RefCell<VecDeque<(Rc<Incoming>, Bytes)>>,
    changed: Signal,
    /// Connections that this core has dialled.
    dialled: Cell<u64>,
    has_ended: Cell<bool>,
    /// Keeps this core connected to a core of another broker.
    pub(crate) dial: OnceCell<Box<dyn Fn(NodeId, CoreId)>>,
    /// To whom it does.
    pub(crate) kept: RefCell<BTreeSet<(NodeId, CoreId)>>,
    /// Where brokers that are connected to core 0 take connections, as they say.
    pub(crate) met: RefCell<BTreeMap<NodeId, Address>>,
    /// What core 0 says first to that of another broker.
    pub(crate) greeting: OnceCell<Bytes>,
    /// Follows the greeting: the metadata progress that each broker last reported.
    pub(crate) progress_greetings: RefCell<BTreeMap<NodeId, Bytes>>,
}

impl Peers {
    /// Sends a message to the core 0 of another broker: up to [`MESSAGE_BYTES_MAX`](crate::peer::MESSAGE_BYTES_MAX). Messages
    /// arrive in order, each at most once: what is under way when a connection ends is lost.
    ///
    /// # Errors
    /// Why it was not taken. [`Unsent::Away`] once behind each connection that ended, whether or not there is a new one: what
    /// was sent before may be lost, and nothing that is sent after that is, until the next one.
    pub fn send(&self, to: NodeId, message: impl Into<Bytes>) -> Result<(), Unsent> {
        self.send_to((to, CoreId(0)), message.into())
    }

    /// As [`Peers::send`], to any core that this one is [connected](crate::node::Core::connect) to.
    ///
    /// # Errors
    /// As there.
    pub(crate) fn send_to(&self, to: (NodeId, CoreId), message: impl Into<Message>) -> Result<(), Unsent> {
        let outgoing = self.outgoing.borrow().get(&to).cloned().ok_or(Unsent::Away)?;
        outgoing.window.borrow_mut().push(message)?;
        outgoing.changed.notify();
        Ok(())
    }

    /// The next message that another broker sent to this core. Until it is taken it counts against what that one may send.
    pub async fn receive(&self) -> PeerMessage {
        loop {
            let changed = self.changed.wait();
            if let Some(message) = self.try_receive() {
                return message;
            }
            changed.await;
        }
    }

    /// As [`Peers::receive`]; `None` if none is there.
    pub fn try_receive(&self) -> Option<PeerMessage> {
        let (incoming, bytes) = self.came.borrow_mut().pop_front()?;
        incoming.intake.borrow_mut().take();
        incoming.wake_if_due();
        let Guest { node: from, core, incarnation, .. } = incoming.guest;
        Some(PeerMessage { from, core, incarnation, bytes })
    }

    /// Brokers to which there is a connection now, by id.
    #[must_use]
    pub fn connected(&self) -> Vec<NodeId> {
        let outgoing = self.outgoing.borrow();
        let open =
            outgoing.iter().filter(|((_, core), to)| *core == CoreId(0) && to.window.borrow().is_open());
        open.map(|((node, _), _)| *node).collect()
    }

    /// Brokers from which there is a connection to this core now, by id.
    #[must_use]
    pub fn guests(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.incoming.borrow().keys().map(|(node, _)| *node).collect();
        nodes.dedup();
        nodes
    }

    /// The newest version of the protocol that a broker speaks whose core 0 is connected to this core.
    pub(crate) fn protocol_of(&self, node: NodeId) -> Option<u8> {
        self.incoming.borrow().get(&(node, CoreId(0))).map(|incoming| incoming.guest.protocols.last)
    }

    /// Whether this incarnation of a broker is connected to this core, and this core to that broker. Each connection carries
    /// messages in one direction, so a broker with only one of them can neither replicate nor follow the metadata.
    pub(crate) fn is_connected_both_ways(&self, node: NodeId, incarnation: Uuid) -> bool {
        self.connection((node, CoreId(0))) > 0
            && self.find_guest(node, |guest| guest.incarnation == incarnation).is_some()
    }

    /// A connection from any core of a broker that matches `predicate`.
    pub(crate) fn find_guest(&self, node: NodeId, predicate: impl Fn(&Guest) -> bool) -> Option<Guest> {
        let incoming = self.incoming.borrow();
        incoming
            .range((node, CoreId(0))..=(node, CoreId(u16::MAX)))
            .map(|(_, from)| from.guest)
            .find(predicate)
    }

    /// The number of the connection to a core of another broker, from 1 up; 0 while there is none.
    pub(crate) fn connection(&self, to: (NodeId, CoreId)) -> u64 {
        let outgoing = self.outgoing.borrow();
        outgoing.get(&to).filter(|to| to.window.borrow().is_open()).map_or(0, |to| to.opened.get())
    }

    /// The version of the protocol on the last connection to a core of another broker; 0 if there was none.
    pub(crate) fn protocol_to(&self, to: (NodeId, CoreId)) -> u8 {
        self.outgoing.borrow().get(&to).map_or(0, |to| to.protocol.get())
    }

    /// The number of the connection from a core of another broker, from 1 up; 0 while there is none.
    pub(crate) fn guest_connection(&self, from: (NodeId, CoreId)) -> u64 {
        self.incoming.borrow().get(&from).map_or(0, |incoming| incoming.guest.connection)
    }

    /// The incarnation of the broker whose core is connected to this one.
    pub(crate) fn guest_incarnation(&self, from: (NodeId, CoreId)) -> Option<Uuid> {
        self.incoming.borrow().get(&from).map(|incoming| incoming.guest.incarnation)
    }

    pub(crate) fn outgoing(&self, to: (NodeId, CoreId)) -> Rc<Outgoing> {
        self.outgoing.borrow_mut().entry(to).or_default().clone()
    }

    pub(crate) fn next_connection(&self) -> u64 {
        self.dialled.set(self.dialled.get() + 1);
        self.dialled.get()
    }

    /// A connection begins to count. `None` if a newer one is there, there are too many, or this broker ends.
    pub(crate) fn enter(&self, guest: Guest, guests_max: usize, now: Instant) -> Option<Rc<Incoming>> {
        if self.has_ended.get() {
            return None;
        }
        let mut incoming = self.incoming.borrow_mut();
        let key = (guest.node, guest.core);
        match incoming.get(&key) {
            Some(older) if guest.is_newer_than(&older.guest) => older.end(),
            Some(_) => return None,
            None if incoming.len() >= guests_max => return None,
            None => {}
        }
        let new = Rc::new(Incoming {
            guest,
            intake: RefCell::default(),
            heard: Cell::new(now),
            changed: Signal::new(),
            is_over: Cell::new(false),
        });
        incoming.insert(key, new.clone());
        Some(new)
    }

    /// It counts no more.
    pub(crate) fn leave(&self, gone: &Rc<Incoming>) {
        let key = (gone.guest.node, gone.guest.core);
        let mut incoming = self.incoming.borrow_mut();
        if incoming.get(&key).is_some_and(|there| Rc::ptr_eq(there, gone)) {
            incoming.remove(&key);
        }
    }

    /// A part of a message came.
    pub(crate) fn take_in(&self, from: &Rc<Incoming>, place: Place, bytes: Bytes) -> Result<(), Malformed> {
        let whole = from.intake.borrow_mut().came(place, bytes)?;
        match whole {
            Some(message) => {
                self.came.borrow_mut().push_back((from.clone(), message));
                self.changed.notify();
            }
            None => from.wake_if_due(),
        }
        Ok(())
    }

    /// Ends every connection that others dialled, and takes no more.
    pub(crate) fn end(&self) {
        self.has_ended.set(true);
        self.incoming.borrow().values().for_each(|incoming| incoming.end());
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }
}
