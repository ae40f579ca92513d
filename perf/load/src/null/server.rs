//! The null broker's threads. Each thread serves its own connections. The first thread also accepts new connections
//! and distributes them.

use std::collections::BTreeSet;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};
use wire::Writer;

use super::connection::Connection;
use super::handlers::answer;
use super::state::State;
use crate::poll::Poll;

/// The maximum time that a thread sleeps. It determines how precisely a delayed fetch's deadline is met.
const SLEEP_MAX: Duration = Duration::from_millis(2);

/// The poll tokens that do not belong to a connection. The tokens of connections count up from zero.
const LISTENER: usize = usize::MAX;
const MAILBOX: usize = usize::MAX - 1;

/// The state that all threads share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) stop: AtomicBool,
    state: Mutex<State>,
    /// A copy of [`State::appended`] that idle threads read without the lock.
    appended: AtomicU64,
    mailboxes: Vec<Mailbox>,
}

impl Shared {
    pub(super) fn new(state: State, threads: usize) -> io::Result<Shared> {
        let mailboxes = (0..threads).map(|_| Mailbox::new()).collect::<io::Result<_>>()?;
        Ok(Shared {
            stop: AtomicBool::new(false),
            state: Mutex::new(state),
            appended: AtomicU64::new(0),
            mailboxes,
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Notifies a thread of new connections and new records.
#[derive(Debug)]
struct Mailbox {
    event: OwnedFd,
    accepted: Mutex<Vec<TcpStream>>,
    /// Set while the thread may be asleep with a delayed fetch.
    awaits_records: AtomicBool,
}

impl Mailbox {
    fn new() -> io::Result<Mailbox> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Mailbox { event, accepted: Mutex::default(), awaits_records: AtomicBool::new(false) })
    }

    fn accepted(&self) -> MutexGuard<'_, Vec<TcpStream>> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the thread through its eventfd. Edge-triggered epoll reports every write, so the eventfd's counter never
    /// needs to be read.
    fn wake(&self) -> io::Result<()> {
        rustix::io::write(&self.event, &1u64.to_ne_bytes())?;
        Ok(())
    }
}

/// One thread of the null broker.
pub(super) struct Server {
    index: usize,
    shared: Arc<Shared>,
    listener: Option<TcpListener>,
    accepted: usize,
    poll: Poll,
    /// The connections by token; `None` once closed.
    connections: Vec<Option<Connection>>,
    /// The tokens of connections with a delayed fetch.
    fetching: BTreeSet<usize>,
    out: Writer,
}

impl Server {
    pub(super) fn new(
        index: usize,
        shared: Arc<Shared>,
        listener: Option<TcpListener>,
    ) -> io::Result<Server> {
        let poll = Poll::new()?;
        poll.add(&shared.mailboxes[index].event, MAILBOX)?;
        if let Some(listener) = &listener {
            poll.add(listener, LISTENER)?;
        }
        Ok(Server {
            index,
            shared,
            listener,
            accepted: 0,
            poll,
            connections: Vec::new(),
            fetching: BTreeSet::new(),
            out: Writer::new(),
        })
    }

    pub(super) fn run(mut self, spin: bool) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let mailbox = &shared.mailboxes[self.index];
        let (mut ready, mut seen) = (Vec::new(), 0);
        while !shared.stop.load(Ordering::Acquire) {
            mailbox.awaits_records.store(!spin && !self.fetching.is_empty(), Ordering::SeqCst);
            let is_busy = spin || shared.appended.load(Ordering::SeqCst) != seen;
            self.poll.within(if is_busy { Duration::ZERO } else { SLEEP_MAX }, &mut ready)?;
            mailbox.awaits_records.store(false, Ordering::Relaxed);
            for event in &ready {
                match event.token {
                    LISTENER => self.accept()?,
                    MAILBOX => mailbox.accepted().drain(..).try_for_each(|stream| self.adopt(stream))?,
                    token => self.serve(token),
                }
            }
            let appended = shared.appended.load(Ordering::SeqCst);
            self.complete_fetches(std::mem::replace(&mut seen, appended) != appended)?;
        }
        Ok(())
    }

    fn complete_fetches(&mut self, has_new_records: bool) -> io::Result<()> {
        if has_new_records {
            let waiting = |mailbox: &&Mailbox| mailbox.awaits_records.swap(false, Ordering::SeqCst);
            self.shared.mailboxes.iter().filter(waiting).try_for_each(Mailbox::wake)?;
        }
        let now = Instant::now();
        let is_due = |token: &usize| has_new_records || self.fetch_deadline(*token) <= Some(now);
        let due: Vec<usize> = self.fetching.iter().copied().filter(is_due).collect();
        due.into_iter().for_each(|token| self.serve(token));
        Ok(())
    }

    fn fetch_deadline(&self, token: usize) -> Option<Instant> {
        self.connections[token].as_ref()?.waits_until()
    }

    /// Accepts new connections. A failed accept is not fatal: the client may have disconnected, or file descriptors
    /// may be short for a moment.
    fn accept(&mut self) -> io::Result<()> {
        while let Some(Ok((stream, _))) = self.listener.as_ref().map(TcpListener::accept) {
            let mailbox = &self.shared.mailboxes[self.accepted % self.shared.mailboxes.len()];
            self.accepted += 1;
            mailbox.accepted().push(stream);
            mailbox.wake()?;
        }
        Ok(())
    }

    fn adopt(&mut self, stream: TcpStream) -> io::Result<()> {
        self.poll.add(&stream, self.connections.len())?;
        self.connections.push(Some(Connection::new(stream)?));
        Ok(())
    }

    /// Handles a connection's requests. After an error, the connection is closed and it is left to the client to
    /// report the failure.
    fn serve(&mut self, token: usize) {
        let Some(connection) = &mut self.connections[token] else { return };
        let served = connection.serve(&mut self.out, |frame, deadline, out| {
            let mut state = self.shared.state();
            let outcome = answer(frame, &mut state, deadline, out);
            self.shared.appended.store(state.appended(), Ordering::SeqCst);
            outcome
        });
        if served.is_err() {
            self.connections[token] = None;
        }
        match self.fetch_deadline(token) {
            Some(_) => self.fetching.insert(token),
            None => self.fetching.remove(&token),
        };
    }
}
