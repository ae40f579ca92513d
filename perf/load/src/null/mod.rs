//! The null broker, which `ringlog bench null` uses to measure the load generator's own limit. It does as little as
//! possible: it performs no disk I/O, verifies no checksums, acknowledges a produce request as soon as it
//! is read, and serves fetches from memory without copying.
//!
//! | File | Purpose |
//! |---|---|
//! | `server` | Threads, which do socket I/O in parallel and share the logs under one lock |
//! | `handlers` | Request handlers |
//! | `state` | Topics and their in-memory logs |
//! | `connection` | Socket buffers and delayed fetches |
//!
//! Invariants:
//! - Responses are sent in request order.
//! - At most [`KEEP_BYTES_MAX`] is retained. The oldest batches are dropped, and fetching them returns an error.
//! - The broker stops reading from a client that does not read its responses.

mod connection;
mod handlers;
mod server;
mod state;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::cpus::pin;
use server::{Server, Shared};
use state::State;

/// Maximum size of the stored records, over all partitions.
pub const KEEP_BYTES_MAX: u64 = 1 << 30;

/// The options of the null broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to store produced records so that they can be fetched.
    pub keep: bool,
    /// The CPU to pin the broker to.
    pub core: Option<usize>,
    /// Whether to busy-poll. This needs a dedicated CPU.
    pub spin: bool,
    /// Additional threads, to keep up with several generator threads. They are not pinned and sleep when idle.
    pub extra_threads: usize,
}

/// A running null broker. It stops when it is dropped.
#[derive(Debug)]
pub struct NullBroker {
    address: SocketAddr,
    shared: Arc<Shared>,
}

impl NullBroker {
    /// Starts an unpinned null broker on a free port. If `keep` is set, produced records can be fetched.
    pub fn start(keep: bool) -> io::Result<NullBroker> {
        NullBroker::launch(Options { keep, ..Options::default() })
    }

    /// Starts a null broker on a free port.
    pub fn launch(options: Options) -> io::Result<NullBroker> {
        NullBroker::launch_with(options, |_| ())
    }

    fn launch_with(options: Options, prepare: impl FnOnce(&mut State)) -> io::Result<NullBroker> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let mut state = State::new(address, options.keep);
        prepare(&mut state);
        let broker = NullBroker { address, shared: Arc::new(Shared::new(state, 1 + options.extra_threads)?) };
        let mut listener = Some(listener);
        for index in 0..=options.extra_threads {
            let server = Server::new(index, Arc::clone(&broker.shared), listener.take())?;
            std::thread::Builder::new().name("null-broker".into()).spawn(move || {
                pin(options.core.filter(|_| index == 0));
                // Ignore the error. A failure closes this thread's connections, so the clients will report it.
                drop(server.run(options.spin && index == 0));
            })?;
        }
        Ok(broker)
    }

    /// Returns the broker's address.
    #[must_use]
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Returns whether any topic exists.
    #[must_use]
    pub fn has_topics(&self) -> bool {
        self.shared.state().has_topics()
    }
}

impl Drop for NullBroker {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests;
