//! The connection to a transaction or group coordinator. It carries one request at a time, and resends that request
//! when the coordinator moves.

use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use client::coordinator::{CoordinatorKey, init_transactions};
use client::retry::{BACKOFF, is_passing};
use client::{Client, ClientError, Versions};
use wire::{ErrorCode, Message, RequestHeader, Writer};

use super::LoadError;
use super::plan::{Plan, TRANSACTION_TIME_MAX};
use super::run::RunContext;
use super::socket::{Socket, SocketError};

/// The timeout for finding a coordinator. It is long because the first lookup makes the broker create its internal
/// topic.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

/// The delay before a request is retried on the same broker. Java's client waits 20 or 100 ms, but such a long wait would
/// make the broker's results look worse.
pub(super) const BACKOFF_NS: u64 = 1_000_000;

/// How often the event loop checks for the result of a lookup.
const LOOKUP_POLL_NS: u64 = 5_000_000;

/// The maximum response size. It is large because the group leader's JoinGroup response contains the subscription of
/// every member.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// The maximum number of concurrent lookups. Each needs a thread, and thousands of members can lose their coordinator
/// at once.
const LOOKUPS_MAX: usize = 64;
static LOOKUPS: AtomicUsize = AtomicUsize::new(0);

/// Connects to a transaction coordinator and gets a producer ID and epoch (blocking).
pub(super) fn register(id: &str, plan: &Plan) -> Result<(Client, (i64, i16)), ClientError> {
    let key = CoordinatorKey::Transaction(id.to_owned());
    let timeout_ms = 2 * TRANSACTION_TIME_MAX.as_millis() as i32;
    key.retry(LOOKUP_TIMEOUT, || {
        let mut client = key.connect(&plan.brokers, &plan.access)?;
        let (code, producer) = init_transactions(&mut client, id, timeout_ms)?;
        key.check("get a producer id for", code)?;
        Ok((client, producer))
    })
}

/// One of the [`LOOKUPS_MAX`] slots, released on drop.
struct LookupPermit;

impl LookupPermit {
    fn acquire() -> Option<LookupPermit> {
        let earlier = LOOKUPS.fetch_add(1, Ordering::Relaxed);
        // A permit over the limit is dropped here, which undoes the increment.
        (earlier < LOOKUPS_MAX).then_some(LookupPermit)
    }
}

impl Drop for LookupPermit {
    fn drop(&mut self) {
        LOOKUPS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
enum CoordinatorConnection {
    Down {
        retry_ns: u64,
    },
    /// Another thread is finding and connecting to the coordinator, because those calls block.
    Connecting(Receiver<Result<Client, ClientError>>),
    Up {
        socket: Box<Socket>,
        registered: bool,
    },
}

/// The connection to the coordinator of one transactional ID or group member.
#[derive(Debug)]
pub(super) struct Coordinator {
    key: CoordinatorKey,
    connection: CoordinatorConnection,
    /// The address and API versions of the latest coordinator.
    broker: Option<(String, Versions)>,
    moves: u64,
    /// The encoded request, which is empty before the first one.
    request: Writer,
    /// When to send the request; `None` once it is sent.
    due_ns: Option<u64>,
}

impl Coordinator {
    /// Creates a coordinator client without blocking. [`Coordinator::answer`] establishes the connection.
    pub(super) fn unconnected(key: CoordinatorKey) -> Coordinator {
        let connection = CoordinatorConnection::Down { retry_ns: 0 };
        Coordinator { key, connection, broker: None, moves: 0, request: Writer::new(), due_ns: None }
    }

    /// Creates a coordinator client from the connection that [`register`] opened.
    pub(super) fn new(id: &str, client: Client, run: &RunContext) -> Result<Coordinator, LoadError> {
        let mut coordinator = Coordinator::unconnected(CoordinatorKey::Transaction(id.to_owned()));
        coordinator.adopt(client, run)?;
        Ok(coordinator)
    }

    /// The API versions, known after the first connection.
    pub(super) fn versions(&self) -> Option<&Versions> {
        self.broker.as_ref().map(|(_, versions)| versions)
    }

    /// How often the coordinator moved to another broker since the last call.
    pub(super) fn take_moves(&mut self) -> u64 {
        std::mem::take(&mut self.moves)
    }

    /// Returns each new socket once, so that the caller can register it with epoll.
    pub(super) fn new_socket(&mut self) -> Option<&TcpStream> {
        let CoordinatorConnection::Up { socket, registered } = &mut self.connection else { return None };
        if std::mem::replace(registered, true) { None } else { Some(socket.stream()) }
    }

    /// Returns the time at which [`Coordinator::answer`] must be called even without a socket event.
    pub(super) fn next_due_ns(&self, now_ns: u64) -> u64 {
        match &self.connection {
            CoordinatorConnection::Up { socket, .. } => {
                self.due_ns.unwrap_or(u64::MAX).min(socket.next_due_ns())
            }
            _ => now_ns + LOOKUP_POLL_NS,
        }
    }

    /// Queues the next request; [`Coordinator::answer`] sends it.
    pub(super) fn ask<'q, Q: Message<'q>>(&mut self, run: &RunContext, api_version: i16, request: &Q) {
        let client_id = Some(run.plan.access.client_id().into());
        self.request.clear();
        RequestHeader { api_key: Q::KEY, api_version, correlation_id: 0, client_id }
            .frame(request, &mut self.request);
        self.due_ns = Some(0);
    }

    /// Schedules a retry of the request if `code` is a transient error. Returns whether a retry was scheduled.
    pub(super) fn retry(&mut self, code: ErrorCode, now_ns: u64) -> bool {
        if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            self.reconnect(now_ns);
        }
        let backoff_ns = match self.key {
            CoordinatorKey::Transaction(_) => BACKOFF_NS,
            CoordinatorKey::Group(_) => BACKOFF.as_nanos() as u64,
        };
        self.due_ns = is_passing(code).then_some(now_ns + backoff_ns);
        self.due_ns.is_some()
    }

    /// Drops the connection. The request is sent again after a new lookup.
    pub(super) fn reconnect(&mut self, now_ns: u64) {
        let retry_ns = now_ns + self.key.lookup_backoff().as_nanos() as u64;
        self.connection = CoordinatorConnection::Down { retry_ns };
        self.due_ns = (!self.request.head().is_empty()).then_some(0);
    }

    /// Makes progress without blocking, and returns the response once it is complete.
    pub(super) fn answer(&mut self, run: &RunContext, now_ns: u64) -> Result<Option<Vec<u8>>, LoadError> {
        match &self.connection {
            CoordinatorConnection::Down { retry_ns } if *retry_ns <= now_ns => self.start_lookup(run)?,
            CoordinatorConnection::Connecting(lookup) => {
                if let Ok(client) = lookup.try_recv() {
                    self.adopt(client?, run)?;
                }
            }
            _ => {}
        }
        match self.exchange(now_ns) {
            Err(error) if error.is_end() => {
                self.reconnect(now_ns);
                Ok(None)
            }
            response => Ok(response?),
        }
    }

    fn exchange(&mut self, now_ns: u64) -> Result<Option<Vec<u8>>, SocketError> {
        let CoordinatorConnection::Up { socket, .. } = &mut self.connection else { return Ok(None) };
        if socket.is_idle() && self.due_ns.take_if(|due_ns| *due_ns <= now_ns).is_some() {
            socket.send(|outgoing| outgoing.head.extend_from_slice(self.request.head()))?;
        }
        socket.flush()?;
        while socket.fill()? {
            if let Some(response) = socket.frame()?.map(<[u8]>::to_vec) {
                socket.drop_frame();
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    fn start_lookup(&mut self, run: &RunContext) -> Result<(), LoadError> {
        let Some(permit) = LookupPermit::acquire() else { return Ok(()) };
        let (sender, receiver) = sync_channel(1);
        let (key, brokers, access) = (self.key.clone(), run.leaders.addresses(), run.plan.access.clone());
        std::thread::Builder::new().name("coordinator".to_owned()).spawn(move || {
            // Sending fails only if the run has ended.
            let _ = sender.send(key.retry(LOOKUP_TIMEOUT, || key.connect(&brokers, &access)));
            drop(permit);
        })?;
        self.connection = CoordinatorConnection::Connecting(receiver);
        Ok(())
    }

    fn adopt(&mut self, client: Client, run: &RunContext) -> Result<(), LoadError> {
        let previous = self.broker.replace((client.address().to_owned(), client.versions().clone()));
        self.moves += u64::from(previous.is_some_and(|(address, _)| address != client.address()));
        let mut socket = Box::new(Socket::of(client.into_parts(), RESPONSE_BYTES_MAX)?);
        socket.delay(run.plan.rtt / 2);
        self.connection = CoordinatorConnection::Up { socket, registered: false };
        Ok(())
    }
}
