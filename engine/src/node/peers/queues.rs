//! Message queues to and from other brokers. This layer treats messages as opaque bytes.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use base::io::{Address, Runtime};
use base::{CoreId, Instant, NodeId, Signal};
use bytes::Bytes;
use cluster::peer::{
    ConnectingBroker, MalformedFrame, OutboundMessage, PartHeader, PeerSendError, ReceiveWindow, Secret,
    SendWindow,
};
use uuid::Uuid;

use super::pending::PendingRequests;
use super::startup_status::StartupStatus;
use crate::node::context::CoreContext;

/// The inter-broker configuration, which is the same for all cores.
#[derive(Clone, Debug)]
pub struct PeerSetup {
    /// The shared secret from `interbroker.secret`.
    pub secret: Secret,
    /// A random id for this run of the broker process.
    pub incarnation: Uuid,
    /// The other brokers listed in `controller.quorum.voters`.
    pub brokers: Vec<(NodeId, Address)>,
    /// Whether `controller.quorum.voters` lists this broker.
    pub is_listed_voter: bool,
    /// The value of `controller.quorum.bootstrap.servers`. It includes this broker's own `address` only if the listed
    /// brokers are the initial voters.
    pub bootstrap: Vec<Address>,
    /// This broker's advertised inter-broker address.
    pub address: Address,
    /// Where startup publishes the reason that it is waiting for other nodes.
    pub status: StartupStatus,
}

impl PeerSetup {
    /// The bootstrap servers other than this broker.
    pub(crate) fn other_bootstrap_servers(&self) -> impl Iterator<Item = &Address> {
        self.bootstrap.iter().filter(|server| **server != self.address)
    }
}

/// A message received from another broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerMessage {
    /// The sending broker.
    pub from: NodeId,
    /// The sending core.
    pub core: CoreId,
    /// The sender's incarnation.
    pub incarnation: Uuid,
    /// The encoded message.
    pub bytes: Bytes,
}

/// The send state for one core of another broker. It persists across reconnects.
#[derive(Default)]
pub(crate) struct Outgoing {
    /// The number of connections opened so far.
    pub(crate) opened: Cell<u64>,
    /// The protocol version negotiated on the latest connection.
    pub(crate) protocol: Cell<u8>,
    pub(crate) window: RefCell<SendWindow>,
    pub(crate) changed: Signal,
}

/// The receive state of a connection from one core of another broker.
pub(crate) struct Incoming {
    pub(crate) peer: ConnectingBroker,
    pub(crate) intake: RefCell<ReceiveWindow>,
    /// When the last frame was received.
    pub(crate) last_received: Cell<Instant>,
    /// Notified when an acknowledgement may be due or the connection must close.
    pub(crate) changed: Signal,
    /// Set when a newer connection replaces this one, or this broker shuts down.
    pub(crate) is_closed: Cell<bool>,
}

impl Incoming {
    fn wake_if_due(&self) {
        if self.intake.borrow().is_ack_due(self.last_received.get()) {
            self.changed.notify();
        }
    }

    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        self.changed.notify();
    }
}

/// One core's connections to other brokers, their message queues and the requests in flight.
pub struct PeerRpc<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    outgoing: RefCell<BTreeMap<(NodeId, CoreId), Rc<Outgoing>>>,
    incoming: RefCell<BTreeMap<(NodeId, CoreId), Rc<Incoming>>>,
    received: RefCell<VecDeque<(Rc<Incoming>, Bytes)>>,
    changed: Signal,
    /// The number of connection attempts that this core has made.
    connect_attempts: Cell<u64>,
    is_shut_down: Cell<bool>,
    /// Starts the task that maintains a connection to a core of another broker.
    pub(super) dial: OnceCell<Box<dyn Fn(NodeId, CoreId)>>,
    /// The remote cores for which a connection task is running.
    pub(super) maintained: RefCell<BTreeSet<(NodeId, CoreId)>>,
    /// The inter-broker addresses that other brokers have announced to core 0.
    pub(super) announced_addresses: RefCell<BTreeMap<NodeId, Address>>,
    /// The first message on every connection from core 0 to another broker's core 0. It announces this broker's
    /// address.
    pub(super) address_message: OnceCell<Bytes>,
    /// For each broker, the metadata progress that it last reported. The report is echoed to that broker on every new
    /// connection from core 0, right after `address_message`.
    pub(super) progress_messages: RefCell<BTreeMap<NodeId, Bytes>>,
    pub(super) requests: PendingRequests,
}

impl<R: Runtime> PeerRpc<R> {
    pub(in crate::node) fn new(context: &Rc<CoreContext<R>>) -> Rc<Self> {
        context.register(PeerRpc {
            context: context.clone(),
            outgoing: RefCell::default(),
            incoming: RefCell::default(),
            received: RefCell::default(),
            changed: Signal::default(),
            connect_attempts: Cell::default(),
            is_shut_down: Cell::default(),
            dial: OnceCell::default(),
            maintained: RefCell::default(),
            announced_addresses: RefCell::default(),
            address_message: OnceCell::default(),
            progress_messages: RefCell::default(),
            requests: PendingRequests::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        self.requests.check();
    }

    /// Sets the message that announces this broker's address on each new connection.
    pub(in crate::node) fn set_address_message(&self, message: Bytes) {
        let _ = self.address_message.set(message);
    }

    /// Sets the metadata progress report that is sent to `node` on each new connection.
    pub(in crate::node) fn set_progress_message(&self, node: NodeId, message: Bytes) {
        self.progress_messages.borrow_mut().insert(node, message);
    }

    /// Sends a message of up to [`MESSAGE_BYTES_MAX`](cluster::peer::MESSAGE_BYTES_MAX) to core 0 of another broker.
    /// Messages arrive in order and at most once. Those in flight when a connection closes are lost.
    ///
    /// # Errors
    /// Fails if the message cannot be queued. After each disconnect, one call fails with [`PeerSendError::Disconnected`] even
    /// if a new connection is already open. That error is the only sign that earlier messages may be lost; between two
    /// such errors, delivery has no gaps.
    pub fn send(&self, to: NodeId, message: impl Into<Bytes>) -> Result<(), PeerSendError> {
        self.send_to((to, CoreId(0)), message.into())
    }

    /// Like [`PeerRpc::send`], for any remote core that this core is [connected](Self::connect_to_peer) to.
    ///
    /// # Errors
    /// The errors of [`PeerRpc::send`].
    pub(crate) fn send_to(
        &self,
        to: (NodeId, CoreId),
        message: impl Into<OutboundMessage>,
    ) -> Result<(), PeerSendError> {
        let outgoing = self.outgoing.borrow().get(&to).cloned().ok_or(PeerSendError::Disconnected)?;
        outgoing.window.borrow_mut().push(message)?;
        outgoing.changed.notify();
        Ok(())
    }

    /// Waits for the next message from another broker. A message counts against its sender's flow control window
    /// until this method returns it.
    pub async fn receive(&self) -> PeerMessage {
        loop {
            let changed = self.changed.wait();
            if let Some(message) = self.try_receive() {
                return message;
            }
            changed.await;
        }
    }

    /// Like [`PeerRpc::receive`], but returns `None` if no message is queued.
    pub fn try_receive(&self) -> Option<PeerMessage> {
        let (incoming, bytes) = self.received.borrow_mut().pop_front()?;
        incoming.intake.borrow_mut().consume();
        incoming.wake_if_due();
        let ConnectingBroker { node: from, core, incarnation, .. } = incoming.peer;
        Some(PeerMessage { from, core, incarnation, bytes })
    }

    /// Returns the brokers that this core has an open connection to, sorted by id. Only connections to a broker's
    /// core 0 count.
    #[must_use]
    pub fn connected(&self) -> Vec<NodeId> {
        let outgoing = self.outgoing.borrow();
        let open =
            outgoing.iter().filter(|((_, core), to)| *core == CoreId(0) && to.window.borrow().is_open());
        open.map(|((node, _), _)| *node).collect()
    }

    /// The brokers that have an open connection to this core, sorted by id.
    #[must_use]
    pub fn incoming_brokers(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.incoming.borrow().keys().map(|(node, _)| *node).collect();
        nodes.dedup();
        nodes
    }

    /// The highest protocol version that a broker supports, if its core 0 is connected to this core.
    pub(crate) fn protocol_of(&self, node: NodeId) -> Option<u8> {
        self.incoming.borrow().get(&(node, CoreId(0))).map(|incoming| incoming.peer.protocols.last)
    }

    /// Returns whether connections are open in both directions between this core and the given incarnation of a
    /// broker. Each connection carries messages in only one direction, so a broker with only one connection can
    /// neither replicate nor follow the metadata.
    pub(crate) fn is_connected_both_ways(&self, node: NodeId, incarnation: Uuid) -> bool {
        self.connection((node, CoreId(0))) > 0
            && self.find_incoming(node, |peer| peer.incarnation == incarnation).is_some()
    }

    /// Returns an incoming connection that comes from any core of broker `node` and matches `predicate`.
    pub(crate) fn find_incoming(
        &self,
        node: NodeId,
        predicate: impl Fn(&ConnectingBroker) -> bool,
    ) -> Option<ConnectingBroker> {
        let incoming = self.incoming.borrow();
        incoming
            .range((node, CoreId(0))..=(node, CoreId(u16::MAX)))
            .map(|(_, from)| from.peer)
            .find(predicate)
    }

    /// The sequence number of the open connection to a remote core, starting at 1, or 0 if there is none.
    pub(crate) fn connection(&self, to: (NodeId, CoreId)) -> u64 {
        let outgoing = self.outgoing.borrow();
        outgoing.get(&to).filter(|to| to.window.borrow().is_open()).map_or(0, |to| to.opened.get())
    }

    /// The protocol version of the latest connection to a remote core, or 0 if there has been none.
    pub(crate) fn protocol_to(&self, to: (NodeId, CoreId)) -> u8 {
        self.outgoing.borrow().get(&to).map_or(0, |to| to.protocol.get())
    }

    /// The sequence number of the open connection from a remote core, starting at 1, or 0 if there is none.
    pub(crate) fn incoming_connection(&self, from: (NodeId, CoreId)) -> u64 {
        self.incoming.borrow().get(&from).map_or(0, |incoming| incoming.peer.connection)
    }

    /// The incarnation of the broker whose core is connected to this one.
    pub(crate) fn incoming_incarnation(&self, from: (NodeId, CoreId)) -> Option<Uuid> {
        self.incoming.borrow().get(&from).map(|incoming| incoming.peer.incarnation)
    }

    pub(crate) fn outgoing(&self, to: (NodeId, CoreId)) -> Rc<Outgoing> {
        self.outgoing.borrow_mut().entry(to).or_default().clone()
    }

    pub(crate) fn next_connection(&self) -> u64 {
        self.connect_attempts.set(self.connect_attempts.get() + 1);
        self.connect_attempts.get()
    }

    /// Registers an incoming connection and closes the one that it replaces. Returns `None` if a newer connection
    /// exists, the limit is reached or the broker is shutting down.
    pub(crate) fn register_incoming(
        &self,
        peer: ConnectingBroker,
        incoming_max: usize,
        now: Instant,
    ) -> Option<Rc<Incoming>> {
        if self.is_shut_down.get() {
            return None;
        }
        let mut incoming = self.incoming.borrow_mut();
        let key = (peer.node, peer.core);
        match incoming.get(&key) {
            Some(older) if peer.is_newer_than(&older.peer) => older.close(),
            Some(_) => return None,
            None if incoming.len() >= incoming_max => return None,
            None => {}
        }
        let new = Rc::new(Incoming {
            peer,
            intake: RefCell::default(),
            last_received: Cell::new(now),
            changed: Signal::new(),
            is_closed: Cell::new(false),
        });
        incoming.insert(key, new.clone());
        Some(new)
    }

    /// Unregisters an incoming connection, unless a newer one has replaced it.
    pub(crate) fn unregister_incoming(&self, closed: &Rc<Incoming>) {
        let key = (closed.peer.node, closed.peer.core);
        let mut incoming = self.incoming.borrow_mut();
        if incoming.get(&key).is_some_and(|current| Rc::ptr_eq(current, closed)) {
            incoming.remove(&key);
        }
    }

    /// Accepts one part of a message, and queues the message once it is complete.
    pub(crate) fn receive_part(
        &self,
        from: &Rc<Incoming>,
        place: PartHeader,
        bytes: Bytes,
    ) -> Result<(), MalformedFrame> {
        let complete = from.intake.borrow_mut().receive(place, bytes)?;
        match complete {
            Some(message) => {
                self.received.borrow_mut().push_back((from.clone(), message));
                self.changed.notify();
            }
            None => from.wake_if_due(),
        }
        Ok(())
    }

    /// Closes all incoming connections and rejects new ones.
    pub(crate) fn shut_down(&self) {
        self.is_shut_down.set(true);
        self.incoming.borrow().values().for_each(|incoming| incoming.close());
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.is_shut_down.get()
    }
}

/// A core of another broker.
pub(crate) type PeerCore = (NodeId, CoreId);
