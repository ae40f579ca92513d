//! Message queues to and from other brokers. This layer treats messages as opaque bytes.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use base::io::{Address, Runtime, WorkLoop};
use base::{CoreId, NodeId};
use bytes::Bytes;
use cluster::peer::{
    ConnectingBroker, MalformedFrame, OutboundMessage, PartHeader, PeerChannel, PeerSendError,
    ProtocolVersions, Secret,
};
use uuid::Uuid;

use super::connection::{Incoming, Outgoing, ReceiveLease};
use super::pending::PendingRequests;
use super::startup_status::StartupStatus;
use crate::node::context::core_context::CoreContext;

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
    /// The protocol versions to use. The simulator lowers them to stand in for the previous release.
    pub protocols: ProtocolVersions,
}

impl PeerSetup {
    /// The bootstrap servers other than this broker.
    pub(crate) fn other_bootstrap_servers(&self) -> impl Iterator<Item = &Address> {
        self.bootstrap.iter().filter(|server| **server != self.address)
    }
}

/// A message received from another broker.
pub struct PeerMessage {
    /// The sending broker.
    pub from: NodeId,
    /// The sending core.
    pub core: CoreId,
    /// The sender's incarnation. It is nil for a Response frame.
    pub incarnation: Uuid,
    /// The encoded message.
    pub bytes: Bytes,
    /// A handler that queues the message keeps this with it. Response frames have no lease.
    pub(crate) lease: Option<ReceiveLease>,
}

/// The received messages of one channel.
#[derive(Default)]
struct ReceiveQueue {
    messages: RefCell<VecDeque<PeerMessage>>,
    dispatcher: WorkLoop,
}

/// One core's connections to other brokers, their message queues and the requests in flight.
pub struct PeerRpc<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    outgoing: RefCell<BTreeMap<(PeerCore, PeerChannel), Rc<Outgoing>>>,
    incoming: RefCell<BTreeMap<(PeerCore, PeerChannel), Rc<Incoming>>>,
    /// Indexed by channel.
    received: [ReceiveQueue; 2],
    /// The number of connection attempts that this core has made.
    connect_attempts: Cell<u64>,
    is_shut_down: Cell<bool>,
    /// Starts the task that maintains a connection to a core of another broker.
    pub(super) dial: OnceCell<Box<dyn Fn(PeerCore, PeerChannel)>>,
    /// The inter-broker addresses that other brokers have announced to core 0.
    pub(super) announced_addresses: RefCell<BTreeMap<NodeId, Address>>,
    /// The first message on every control connection from core 0 to another broker's core 0. It announces this broker's
    /// address.
    pub(super) address_message: OnceCell<Bytes>,
    /// For each broker, the metadata progress that it last reported. The report is echoed to that broker on every new
    /// connection from core 0, right after `address_message`.
    pub(super) progress_messages: RefCell<BTreeMap<NodeId, Bytes>>,
    pub(super) round_trips: RefCell<BTreeMap<NodeId, Duration>>,
    pub(super) requests: PendingRequests,
}

impl<R: Runtime> PeerRpc<R> {
    pub(in crate::node) fn new(context: &Rc<CoreContext<R>>) -> Rc<Self> {
        context.register(PeerRpc {
            context: context.clone(),
            outgoing: RefCell::default(),
            incoming: RefCell::default(),
            received: Default::default(),
            connect_attempts: Cell::default(),
            is_shut_down: Cell::default(),
            dial: OnceCell::default(),
            announced_addresses: RefCell::default(),
            address_message: OnceCell::default(),
            progress_messages: RefCell::default(),
            round_trips: RefCell::default(),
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

    /// Sends a control message of up to [`MESSAGE_BYTES_MAX`](cluster::peer::MESSAGE_BYTES_MAX) to core 0 of another broker.
    /// Messages arrive in order and at most once. Those in flight when a connection closes are lost.
    ///
    /// # Errors
    /// Fails if the message cannot be queued. After each disconnect, one call fails with [`PeerSendError::Disconnected`] even
    /// if a new connection is already open. That error is the only sign that earlier messages may be lost; between two
    /// such errors, delivery has no gaps.
    pub fn send(&self, to: NodeId, message: impl Into<OutboundMessage>) -> Result<(), PeerSendError> {
        self.send_on((to, CoreId(0)), PeerChannel::Control, message.into())
    }

    /// Like [`PeerRpc::send`], but on the data channel, to any remote core that this core is connected to.
    ///
    /// # Errors
    /// The errors of [`PeerRpc::send`].
    pub fn send_to(&self, to: PeerCore, message: impl Into<OutboundMessage>) -> Result<(), PeerSendError> {
        self.send_on(to, PeerChannel::Data, message.into())
    }

    pub(super) fn send_on(
        &self,
        to: PeerCore,
        channel: PeerChannel,
        message: OutboundMessage,
    ) -> Result<(), PeerSendError> {
        let outgoing = self.route(to, channel).ok_or(PeerSendError::Disconnected)?;
        outgoing.window.borrow_mut().push(message)?;
        outgoing.sender.run_now();
        Ok(())
    }

    /// Responds to a message of the data channel. Where possible, the response returns on the requester's connection.
    /// That direction is otherwise idle, so the response does not wait behind this core's own data.
    ///
    /// # Errors
    /// The errors of [`PeerRpc::send`].
    pub fn send_data_response(&self, to: PeerCore, message: Bytes) -> Result<(), PeerSendError> {
        // Only an accepting broker checks for duplicate broker ids, so the peer must have accepted this process.
        let is_accepted = self.connection(to) > 0;
        match self.incoming_on(to, PeerChannel::Data).filter(|_| is_accepted) {
            Some(incoming) => incoming.push_response(message).or_else(|message| self.send_to(to, message)),
            None => self.send_to(to, message),
        }
    }

    /// The loop that handles a channel's messages. It gets work whenever one arrives.
    pub(in crate::node) fn dispatcher(&self, channel: PeerChannel) -> &WorkLoop {
        &self.received[channel as usize].dispatcher
    }

    /// Takes the next message of a channel's connections. A message counts against its sender's flow control window
    /// until this method returns it.
    pub fn try_receive(&self, channel: PeerChannel) -> Option<PeerMessage> {
        let message = self.received[channel as usize].messages.borrow_mut().pop_front()?;
        if let Some(lease) = &message.lease {
            lease.connection.intake.borrow_mut().consume();
            lease.connection.wake_if_due();
        }
        Some(message)
    }

    /// The brokers to whose core 0 this core has a confirmed control connection, sorted by id.
    #[must_use]
    pub fn connected(&self) -> Vec<NodeId> {
        let outgoing = self.outgoing.borrow();
        let open = outgoing.iter().filter(|(_, to)| to.is_confirmed());
        open.filter_map(|(key, _)| broker_of_control_connection(key)).collect()
    }

    /// The brokers whose core 0 has a confirmed control connection to this core, sorted by id.
    #[must_use]
    pub fn incoming_brokers(&self) -> Vec<NodeId> {
        let incoming = self.incoming.borrow();
        let confirmed = incoming.iter().filter(|(_, from)| from.received.is_confirmed.get());
        confirmed.filter_map(|(key, _)| broker_of_control_connection(key)).collect()
    }

    /// The highest protocol version that a broker supports, if its core 0 is connected to this core.
    pub(crate) fn protocol_of(&self, node: NodeId) -> Option<u8> {
        let from = (node, CoreId(0));
        self.incoming_on(from, self.primary_channel(from)).map(|incoming| incoming.peer.protocols.last)
    }

    /// Returns whether control connections work in both directions between this core and the given incarnation of
    /// a broker. A broker with only one of them cannot follow the metadata.
    pub(crate) fn is_connected_both_ways(&self, node: NodeId, incarnation: Uuid) -> bool {
        let incoming = self.incoming_control(node);
        self.control_connection(node) > 0 && incoming.is_some_and(|from| from.peer.incarnation == incarnation)
    }

    /// For how long nothing has arrived on the confirmed control connection from a broker's core 0.
    pub(crate) fn control_silence(&self, node: NodeId) -> Option<Duration> {
        let incoming = self.incoming_control(node)?;
        Some(self.context.monotonic().since(incoming.received.last.get()))
    }

    fn incoming_control(&self, node: NodeId) -> Option<Rc<Incoming>> {
        self.incoming_on((node, CoreId(0)), PeerChannel::Control)
            .filter(|from| from.received.is_confirmed.get())
    }

    /// Returns an incoming connection that comes from any core of broker `node` and matches `predicate`.
    pub(crate) fn find_incoming(
        &self,
        node: NodeId,
        predicate: impl Fn(&ConnectingBroker) -> bool,
    ) -> Option<ConnectingBroker> {
        let keys = ((node, CoreId(0)), PeerChannel::Control)..=((node, CoreId(u16::MAX)), PeerChannel::Data);
        self.incoming.borrow().range(keys).map(|(_, from)| from.peer).find(predicate)
    }

    /// The number of the open data connection to a remote core, or 0 if there is none. Every reconnect raises it.
    #[must_use]
    pub fn connection(&self, to: PeerCore) -> u64 {
        self.connection_on(to, PeerChannel::Data)
    }

    /// Like [`Self::connection`], for the connection that [`Self::send`] uses. It is also 0 until that is confirmed.
    #[must_use]
    pub fn control_connection(&self, to: NodeId) -> u64 {
        let control = self.route((to, CoreId(0)), PeerChannel::Control);
        control.filter(|to| to.is_confirmed()).map_or(0, |to| to.number.get())
    }

    pub(super) fn connection_on(&self, to: PeerCore, channel: PeerChannel) -> u64 {
        self.route(to, channel).filter(|to| to.is_open()).map_or(0, |to| to.number.get())
    }

    /// The number of the open data connection from a remote core, or 0 if there is none.
    pub(crate) fn incoming_connection(&self, from: PeerCore) -> u64 {
        self.incoming_on(from, PeerChannel::Data).map_or(0, |incoming| incoming.peer.connection)
    }

    pub(super) fn primary_channel(&self, (_, core): PeerCore) -> PeerChannel {
        PeerChannel::primary(self.context.id, core)
    }

    /// Whether this is the control connection between two brokers' core 0, on which Raft and fencing depend.
    pub(super) fn is_quorum_connection(&self, peer: PeerCore, channel: PeerChannel) -> bool {
        channel == PeerChannel::Control && channel == self.primary_channel(peer)
    }

    /// The connection that carries a channel to a remote core.
    pub(super) fn route(&self, to: PeerCore, channel: PeerChannel) -> Option<Rc<Outgoing>> {
        self.outgoing.borrow().get(&(to, channel)).cloned()
    }

    /// The connection that carries a channel from a remote core.
    fn incoming_on(&self, from: PeerCore, channel: PeerChannel) -> Option<Rc<Incoming>> {
        self.incoming.borrow().get(&(from, channel)).cloned()
    }

    pub(super) fn outgoing(&self, to: PeerCore, channel: PeerChannel) -> Rc<Outgoing> {
        self.outgoing.borrow_mut().entry((to, channel)).or_default().clone()
    }

    pub(super) fn next_connection(&self) -> u64 {
        self.connect_attempts.set(self.connect_attempts.get() + 1);
        self.connect_attempts.get()
    }

    /// Registers an incoming connection and closes the one that it replaces. Returns `None` if a newer connection
    /// exists, the limit is reached or the broker is shutting down.
    pub(super) fn register_incoming(&self, new: Incoming, incoming_max: usize) -> Option<Rc<Incoming>> {
        if self.is_shut_down.get() {
            return None;
        }

        let mut incoming = self.incoming.borrow_mut();
        let key = ((new.peer.node, new.peer.core), new.peer.channel());
        match incoming.get(&key) {
            Some(older) if new.peer.is_newer_than(&older.peer) => older.close(),
            Some(_) => return None,
            None if incoming.len() >= incoming_max => return None,
            None => {}
        }

        let new = Rc::new(new);
        incoming.insert(key, new.clone());
        Some(new)
    }

    /// Unregisters an incoming connection, unless a newer one has replaced it.
    pub(super) fn unregister_incoming(&self, closed: &Rc<Incoming>) {
        let key = ((closed.peer.node, closed.peer.core), closed.peer.channel());
        let mut incoming = self.incoming.borrow_mut();
        if incoming.get(&key).is_some_and(|current| Rc::ptr_eq(current, closed)) {
            incoming.remove(&key);
        }
    }

    /// Accepts one part of a message, and queues the message once it is complete.
    pub(super) fn receive_part(
        &self,
        incoming: &Rc<Incoming>,
        header: PartHeader,
        part: Bytes,
    ) -> Result<(), MalformedFrame> {
        let complete = incoming.intake.borrow_mut().receive(header, part)?;
        if let Some(bytes) = complete {
            let ConnectingBroker { node: from, core, incarnation, .. } = incoming.peer;
            let lease = Some(ReceiveLease::new(incoming, &bytes));
            self.enqueue(incoming.peer.channel(), PeerMessage { from, core, incarnation, bytes, lease });
        }

        incoming.wake_if_due();
        Ok(())
    }

    /// Queues the message of a Response frame.
    pub(super) fn receive_response(&self, (from, core): PeerCore, bytes: Bytes) {
        self.enqueue(
            PeerChannel::Data,
            PeerMessage { from, core, incarnation: Uuid::nil(), bytes, lease: None },
        );
    }

    fn enqueue(&self, channel: PeerChannel, message: PeerMessage) {
        let queue = &self.received[channel as usize];
        queue.messages.borrow_mut().push_back(message);
        queue.dispatcher.run_now();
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

fn broker_of_control_connection(&((node, core), channel): &(PeerCore, PeerChannel)) -> Option<NodeId> {
    (core == CoreId(0) && channel == PeerChannel::Control).then_some(node)
}

/// A core of another broker.
pub(crate) type PeerCore = (NodeId, CoreId);
