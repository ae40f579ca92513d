//! A client connection to a simulated broker. Like `server::net`, it starts a request only after the handler of the
//! previous one has returned.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::time::Duration;

use base::Signal;
use base::io::Runtime;
use engine::node::{
    Client, CloseReason, Core, FrameOutcome, Inbox, InboxSocket, MigratingConnection, Outbox, OutboxSocket,
    RecordBytes, RequestHandler, Service,
};
use sim_machine::runtime::{SimRuntime, Socket};
use sim_machine::world::World;
use wire::{ApiKey, Message, Reader, RequestHeader, ResponseHeader, Writer};

use crate::client_link::LinkSocket;

type Outgoing = Outbox<RecordBytes<SimRuntime>>;

/// The open connections, by simulated socket number.
#[derive(Default)]
pub(crate) struct ClientChannels {
    pub(crate) open: RefCell<BTreeMap<u64, Rc<ClientChannel>>>,
    pub(crate) last: Cell<u64>,
    /// Whether the broker is shutting down and reads no more requests.
    pub(crate) is_draining: Cell<bool>,
}

/// Both directions of a client connection.
#[derive(Default)]
pub(crate) struct ClientChannel {
    number: u64,
    lines: Weak<ClientChannels>,
    /// The queued request frames, without their length prefix.
    pub(crate) requests: RefCell<VecDeque<Vec<u8>>>,
    pub(crate) request_added: Signal,
    responses: RefCell<Vec<u8>>,
    response_added: Signal,
    closed: Cell<Option<CloseReason>>,
    /// Set if the connection runs over a [`ClientLink`].
    socket: Option<LinkSocket>,
    /// The response queue on the core that currently serves the connection.
    out: RefCell<Weak<Outgoing>>,
}

impl ClientChannel {
    pub(crate) fn new(number: u64, socket: Option<LinkSocket>, lines: &Rc<ClientChannels>) -> ClientChannel {
        ClientChannel { number, socket, lines: Rc::downgrade(lines), ..ClientChannel::default() }
    }

    async fn request(&self) -> Option<Vec<u8>> {
        loop {
            let request_added = self.request_added.wait();
            if self.closed.get().is_some() || self.lines.upgrade().is_none_or(|all| all.is_draining.get()) {
                return None;
            }
            if let Some(frame) = self.requests.borrow_mut().pop_front() {
                return Some(frame);
            }
            request_added.await;
        }
    }

    /// Moves data over the connection's link, and applies the broker's timeouts, until the connection closes.
    pub(crate) async fn transfer(self: Rc<Self>) {
        let Some(socket) = &self.socket else { return };
        while let Some(bytes) = socket.transfer().await {
            self.responses.borrow_mut().extend(bytes);
            self.response_added.notify();
            let Some(out) = self.out.borrow().upgrade() else { continue };
            out.flush();
            if let Some(timeout) = socket.check(out.is_sending().then(|| out.contention())) {
                out.close(timeout.reason());
            }
        }
        // The client may have closed the connection while a response was blocked.
        let out = self.out.borrow().upgrade();
        if let Some(out) = out {
            out.close(CloseReason::Client);
        }
    }

    pub(crate) fn close(&self, reason: CloseReason) {
        if self.closed.get().is_none() {
            self.closed.set(Some(reason));
        }
        self.responses.borrow_mut().extend(self.socket.iter().flat_map(LinkSocket::close));
        if let Some(lines) = self.lines.upgrade() {
            lines.open.borrow_mut().remove(&self.number);
        }
        self.request_added.notify();
        self.response_added.notify();
    }
}

/// The broker's end of a client connection, which delivers the queued responses to the client.
struct CoreSocket {
    out: Weak<Outgoing>,
    line: Rc<ClientChannel>,
    world: World,
}

impl OutboxSocket for CoreSocket {
    fn flush(self: Rc<Self>) {
        let Some(out) = self.out.upgrade().filter(|_| self.line.closed.get().is_none()) else { return };
        let mut responses = self.line.responses.borrow_mut();
        let mut taken = |parts: &[std::io::IoSlice<'_>]| {
            match &self.line.socket {
                Some(socket) => parts.iter().for_each(|part| socket.send(part)),
                None => parts.iter().for_each(|part| responses.extend_from_slice(part)),
            }
            parts.iter().map(|part| part.len()).sum::<usize>()
        };
        while let capacity @ 1.. = self.line.socket.as_ref().map_or(usize::MAX, LinkSocket::send_capacity)
            && let Some(bytes) = out.gather(capacity, &mut taken)
        {
            out.advance(bytes, self.world.now().mono, |_| {});
        }
        drop(responses);
        self.line.response_added.notify();
    }

    fn close(&self, reason: CloseReason) {
        self.line.close(reason);
        // As with a closed socket, later responses are discarded.
        if let Some(out) = self.out.upgrade().filter(|out| !out.is_closed()) {
            out.abandon();
        }
    }

    fn round_trip_time(&self) -> Option<Duration> {
        self.line.socket.as_ref()?.round_trip_time()
    }
}

/// Serves a connection on one core until it closes or migrates.
pub(crate) async fn serve(core: Rc<Core<SimRuntime>>, line: Rc<ClientChannel>, client: Client) {
    let handler = RequestHandler::new(core.clone());
    let out = Rc::new(Outgoing::new(core.buffers.clone()));
    let link = Rc::new(CoreSocket {
        out: Rc::downgrade(&out),
        line: line.clone(),
        world: core.runtime.world().clone(),
    });
    let weak: Weak<CoreSocket> = Rc::downgrade(&link);
    out.attach(weak);
    line.out.replace(Rc::downgrade(&out));
    let mut session = handler.open(client.clone(), &out);
    let mut inbox = Inbox::new(core.buffers.clone(), Vec::new());
    while let Some(frame) = line.request().await {
        if let Some(socket) = &line.socket {
            let prefixed = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
            if !socket.receive(&prefixed, &mut inbox).await {
                break;
            }
            assert!(inbox.bytes() == prefixed, "the request changed in the receive buffer");
        }
        out.set_arrived(core.monotonic());
        out.until_space().await;
        match handler.handle(&mut session, &frame, &out).await {
            Ok(FrameOutcome::Accepted) => out.flush(),
            Ok(FrameOutcome::MigrateTo(home)) => {
                out.flush();
                out.until_empty().await;
                let client = Client {
                    migrated_at: Some(core.monotonic()),
                    identity: handler.identity(&session),
                    software: handler.software(&session),
                    ..client
                };
                let (socket, received) = (Socket(line.number), frame);
                handler.send(home, MigratingConnection { socket, client, received, placement: None });
                return;
            }
            Err(reason) => {
                out.flush();
                out.until_empty().await;
                line.close(reason);
            }
        }
        inbox.consume(inbox.bytes().len());
        inbox.park();
        if core.runtime.world().is_cpu_limited() {
            core.runtime.end_work(()).await;
        }
    }
    if line.closed.get().is_none() {
        out.until_empty().await;
        line.close(CloseReason::Stopping);
    }
    if !out.is_closed() {
        out.abandon();
    }
}

/// A client's end of a connection. If it is cloned, only one of the clones may send requests.
#[derive(Clone)]
pub struct Connection {
    pub(crate) line: Rc<ClientChannel>,
    pub(crate) correlation: i32,
}

impl Connection {
    /// Sends a request without waiting for its response.
    pub fn send<'a, M: Message<'a>>(&mut self, version: i16, body: &M) {
        self.correlation += 1;
        let header = RequestHeader {
            api_key: M::KEY,
            api_version: version,
            correlation_id: self.correlation,
            client_id: Some("sim".into()),
        };
        let mut writer = Writer::new();
        header.frame(body, &mut writer);
        let frame = writer.into_head();
        self.send_encoded(frame[size_of::<i32>()..].to_vec());
    }

    /// Sends a request header and body that the caller has encoded, without a length prefix.
    pub fn send_encoded(&self, frame: Vec<u8>) {
        self.line.requests.borrow_mut().push_back(frame);
        self.line.request_added.notify();
    }

    /// Waits for the body of the next response.
    ///
    /// # Errors
    /// Returns the reason if the broker closed the connection.
    ///
    /// # Panics
    /// Panics if the response does not match the request.
    pub async fn receive(
        &mut self,
        key: ApiKey,
        version: i16,
        correlation: i32,
    ) -> Result<Vec<u8>, CloseReason> {
        let frame = loop {
            let response_added = self.line.response_added.wait();
            if let Some(frame) = self.next_frame() {
                break frame;
            }
            if let Some(reason) = self.line.closed.get() {
                return Err(reason);
            }
            response_added.await;
        };
        let mut reader = Reader::new(&frame);
        let header = ResponseHeader::decode(key, version, &mut reader).expect("the header of a response");
        assert_eq!(header.correlation_id, correlation, "responses leave in request order");
        Ok(frame[reader.position()..].to_vec())
    }

    fn next_frame(&self) -> Option<Vec<u8>> {
        let mut responses = self.line.responses.borrow_mut();
        let (length, rest) = responses.split_first_chunk::<4>()?;
        let length = i32::from_be_bytes(*length) as usize;
        let frame = rest.get(..length)?.to_vec();
        responses.drain(..size_of::<i32>() + length);
        Some(frame)
    }

    /// Sends a request and waits for the body of its response.
    ///
    /// # Errors
    /// Returns the reason if the broker closed the connection.
    pub async fn call<'a, M: Message<'a>>(&mut self, version: i16, body: &M) -> Result<Vec<u8>, CloseReason> {
        self.send(version, body);
        self.receive(M::KEY, version, self.correlation).await
    }

    /// The number of requests that the broker has not begun to read.
    #[must_use]
    pub fn unread_requests(&self) -> usize {
        self.line.requests.borrow().len()
    }

    /// The correlation id of the last request.
    #[must_use]
    pub fn correlation(&self) -> i32 {
        self.correlation
    }

    /// Whether either side has closed the connection, or the broker is stopping or gone.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.line.closed.get().is_some() || self.line.lines.upgrade().is_none_or(|all| all.is_draining.get())
    }

    /// Closes the connection from the client's side.
    pub fn close(self) {
        self.line.close(CloseReason::Client);
    }
}
