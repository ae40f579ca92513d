//! A producer's way to its transaction coordinator: one request at a time, sent again until somebody answers it.

use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use wire::{ErrorCode, Message, RequestHeader, Writer, find_coordinator, init_producer_id};

use super::LoadError;
use super::access::ConnectionConfig;
use super::client::{Client, ClientError, host_port};
use super::plan::TRANSACTION_TIME_MAX;
use super::run::RunContext;
use super::socket::{Socket, SocketError};

/// How long a coordinator may take to be there: the first question creates its topic.
const PATIENCE: Duration = Duration::from_secs(60);

/// Between two questions for it.
const PAUSE: Duration = Duration::from_millis(10);

/// Before a request of a transaction that came too early is sent again, ns. Java's client waits 20 or 100 ms; that is its
/// cost, not the broker's.
pub(super) const BACKOFF_NS: u64 = 1_000_000;

/// An answer has some bytes for each partition.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// Whether a request of a transaction may succeed if it is sent again.
pub(super) fn is_passing(code: ErrorCode) -> bool {
    code.is_retriable() || code == ErrorCode::ConcurrentTransactions
}

#[derive(Debug)]
enum CoordinatorConnection {
    Up(Box<Socket>),
    /// On a thread of its own: other producers go on meanwhile.
    Sought(Receiver<Result<Client, ClientError>>),
}

/// The coordinator of one transactional id. Its socket is not among those of the loop: it is asked on each turn while a
/// request is under way.
#[derive(Debug)]
pub(super) struct Coordinator {
    id: String,
    link: CoordinatorConnection,
    request: Writer,
    /// When the request is to leave; `None` once it has.
    due_ns: Option<u64>,
}

impl Coordinator {
    /// Finds it, and gets a producer id and its epoch (blocking).
    pub(super) fn connect(id: &str, run: &RunContext) -> Result<(Coordinator, (i64, i16)), LoadError> {
        let request = init_producer_id::Request {
            transactional_id: Some(id),
            transaction_timeout_ms: 2 * TRANSACTION_TIME_MAX.as_millis() as i32,
            ..init_producer_id::Request::default()
        };
        let (client, identity) = patiently(|| {
            let mut client = find(id, &run.plan.brokers, &run.plan.access)?;
            let answer: init_producer_id::Response = client.call(&request)?;
            granted("get a producer id for", id, answer.error_code)?;
            Ok((client, (answer.producer_id, answer.producer_epoch)))
        })?;
        Ok((
            Coordinator { id: id.to_owned(), link: link(client, run)?, request: Writer::new(), due_ns: None },
            identity,
        ))
    }

    /// Takes the next request; [`Coordinator::answer`] sends it.
    pub(super) fn ask<'q, Q: Message<'q>>(&mut self, run: &RunContext, api_version: i16, request: &Q) {
        let client_id = Some(run.plan.access.client_id().into());
        self.request.clear();
        RequestHeader { api_key: Q::KEY, api_version, correlation_id: 0, client_id }
            .frame(request, &mut self.request);
        self.due_ns = Some(0);
    }

    /// The request was refused: it is sent again if that may help.
    pub(super) fn refused(
        &mut self,
        run: &RunContext,
        code: ErrorCode,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        self.due_ns = Some(now_ns + BACKOFF_NS);
        match code {
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => self.seek(run),
            code if is_passing(code) => Ok(()),
            code => Err(LoadError::Transaction { code }),
        }
    }

    /// Moves the request on; its answer once that is here.
    pub(super) fn answer(&mut self, run: &RunContext, now_ns: u64) -> Result<Option<Vec<u8>>, LoadError> {
        if let CoordinatorConnection::Sought(found) = &self.link
            && let Ok(client) = found.try_recv()
        {
            (self.link, self.due_ns) = (link(client?, run)?, Some(0));
        }
        match self.exchange(now_ns) {
            Err(why) if why.is_end() => self.seek(run).map(|()| None),
            answer => Ok(answer?),
        }
    }

    fn exchange(&mut self, now_ns: u64) -> Result<Option<Vec<u8>>, SocketError> {
        let CoordinatorConnection::Up(socket) = &mut self.link else { return Ok(None) };
        if socket.is_idle() && self.due_ns.take_if(|due_ns| *due_ns <= now_ns).is_some() {
            socket.send(|outgoing| outgoing.head.extend_from_slice(self.request.head()))?;
        }
        socket.flush()?;
        socket.fill()?;
        let answer = socket.frame()?.map(<[u8]>::to_vec);
        Ok(answer.inspect(|_| socket.drop_frame()))
    }

    fn seek(&mut self, run: &RunContext) -> Result<(), LoadError> {
        let (tell, found) = sync_channel(1);
        let (id, brokers, access) = (self.id.clone(), run.leaders.addresses(), run.plan.access.clone());
        std::thread::Builder::new().name("coordinator".to_owned()).spawn(move || {
            std::thread::sleep(PAUSE);
            // A run that is over asks no more.
            let _ = tell.send(patiently(|| find(&id, &brokers, &access)));
        })?;
        self.link = CoordinatorConnection::Sought(found);
        Ok(())
    }
}

fn link(client: Client, run: &RunContext) -> Result<CoordinatorConnection, LoadError> {
    let mut socket = Socket::of(client.into_parts(), ANSWER_BYTES_MAX)?;
    socket.delay(run.plan.rtt / 2);
    Ok(CoordinatorConnection::Up(Box::new(socket)))
}

fn find(id: &str, brokers: &[String], access: &ConnectionConfig) -> Result<Client, ClientError> {
    let mut client = Client::connect_any(brokers, access)?;
    let request = find_coordinator::Request {
        key: id,
        key_type: find_coordinator::KEY_TRANSACTION,
        coordinator_keys: vec![id],
    };
    let answer: find_coordinator::Response<'_> = client.call(&request)?;
    let (code, address) = match answer.coordinators.first() {
        Some(found) => (found.error_code, host_port(&found.host, found.port)),
        None => (answer.error_code, host_port(&answer.host, answer.port)),
    };
    granted("find the coordinator of", id, code)?;
    Client::connect(&address, access)
}

fn granted(what: &str, id: &str, code: ErrorCode) -> Result<(), ClientError> {
    if code.is_err() {
        return Err(ClientError::Refused {
            what: format!("cannot {what} transactional id {id}"),
            code,
            detail: None,
        });
    }
    Ok(())
}

/// Tries again while a coordinator loads, moves, or is dead and still named.
fn patiently<T>(mut attempt: impl FnMut() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let deadline = Instant::now() + PATIENCE;
    let passes = |e: &ClientError| {
        e.is_connection() || matches!(e, ClientError::Refused { code, .. } if is_passing(*code))
    };
    loop {
        match attempt() {
            Err(e) if passes(&e) && Instant::now() < deadline => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}
