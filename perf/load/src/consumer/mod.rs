//! A consumer: one connection and one fetch in flight per leader, and optionally a group membership.
//!
//! | File | Purpose |
//! |---|---|
//! | `assignment` | Decides which partitions a consumer reads, or which group it joins |
//! | `source` | The interface between a consumer's connections and its protocol |
//! | `log_source`, `fetcher` | Reads partitions in order with Fetch |
//! | `fetch_session` | Tracks the fetch session with one leader |
//! | `records` | Checks and measures fetched records |
//! | `log_worker` | Holds fetched records for their processing time |
//! | `queue_source`, `share_fetcher` | Reads a queue with ShareFetch |
//! | `queue_worker` | Checks, measures and acknowledges the records of a queue |

mod assignment;
mod fetch_session;
mod fetcher;
mod log_source;
mod log_worker;
mod queue_source;
mod queue_worker;
mod records;
mod share_fetcher;
mod source;

use std::io::ErrorKind;
use std::net::TcpStream;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use client::{Client, ClientError};
use wire::{Writer, fetch};

pub(super) use self::assignment::{ConsumerAssignment, ConsumerGroup, Role};
use self::log_source::LogSource;
use self::queue_source::QueueSource;
use self::source::RecordSource;
use super::LoadError;
use super::dropped_requests::DroppedRequests;
use super::group::cleanup::leave_and_delete;
use super::run::{RunContext, RunCounters};
use super::socket::{Socket, SocketError};

/// The special node index that identifies events on the group coordinator's socket. [`Consumer::tick`] handles those
/// events.
pub(super) const COORDINATOR: usize = usize::MAX;

/// The request timeout once the load has ended, until a request first times out. It is short because a consumer must
/// abandon a hung broker before the run stops waiting for progress. Otherwise its unread records remain unchecked.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Consumer {
    role: Role,
    group: Rc<ConsumerGroup>,
    /// Set until a consumer with a start delay starts. It is connected to the leaders, but sends nothing before then.
    starts_ns: Option<u64>,
    one_way: Duration,
    source: Box<dyn RecordSource>,
    /// The connections, by node index in `run.leaders`.
    connections: Vec<Option<Socket>>,
    dropped: DroppedRequests,
    request_timeout: Duration,
    stopped: bool,
    out: Writer,
}

impl Consumer {
    /// A consumer without connections.
    pub(super) fn new(
        assignment: ConsumerAssignment<'_>,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Consumer {
        let group = assignment.group;
        let source: Box<dyn RecordSource> = match group.settings.queue {
            Some(settings) => Box::new(QueueSource::new(assignment, settings, run, &mut tally.checker)),
            None => Box::new(LogSource::new(assignment, run, &mut tally.checker)),
        };
        Consumer {
            role: assignment.role,
            group: Rc::clone(group),
            starts_ns: (!group.settings.start_delay.is_zero()).then_some(u64::MAX),
            one_way: assignment.one_way,
            source,
            connections: Vec::new(),
            dropped: DroppedRequests::default(),
            request_timeout: if assignment.role == Role::ReadBack {
                DRAIN_TIMEOUT
            } else {
                fetch_timeout(run, group)
            },
            stopped: false,
            out: Writer::new(),
        }
    }

    /// Whether the consumer lacks a connection to this broker, although the broker leads a partition that the
    /// consumer reads or may be assigned.
    pub(super) fn needs(&self, run: &RunContext, node: usize) -> bool {
        self.connections.get(node).is_none_or(Option::is_none) && self.source.needs(run, node)
    }

    pub(super) fn fetch_max_bytes(&self) -> usize {
        self.group.settings.fetch.max_bytes
    }

    pub(super) fn connect(&mut self, node: usize, mut socket: Socket) {
        socket.delay(self.one_way);
        self.connections.resize_with(self.connections.len().max(node + 1), || None);
        self.connections[node] = Some(socket);
        self.source.on_connect(node);
    }

    /// Returns the coordinator connection that the last [`Consumer::tick`] opened, if any. The caller must register
    /// it with epoll under [`COORDINATOR`].
    pub(super) fn new_coordinator_socket(&mut self) -> Option<&TcpStream> {
        self.source.new_coordinator_socket()
    }

    /// Whether the consumer has its partitions, so that the load can start.
    pub(super) fn is_ready(&self, run: &RunContext) -> bool {
        self.starts_ns.is_some() || self.source.is_ready(run)
    }

    /// Signals the start of the load.
    pub(super) fn start(&mut self) {
        self.source.start();
    }

    /// Schedules the consumer's start and restarts in the measurement `window`.
    pub(super) fn schedule(&mut self, window: Range<u64>) {
        let delay_ns = u64::try_from(self.group.settings.start_delay.as_nanos()).unwrap_or(u64::MAX);
        let starts_ns = window.start.saturating_add(delay_ns);
        self.starts_ns = self.starts_ns.and(Some(starts_ns));
        self.source.schedule(starts_ns..window.end);
    }

    /// Signals the end of the load. Consumers that reread old records in a loop stop, and all other consumers read to
    /// the end of the log.
    pub(super) fn drain(&mut self) {
        self.request_timeout = self.request_timeout.min(DRAIN_TIMEOUT);
        self.stopped = self.role.reads_preload();
        self.starts_ns = None;
        self.source.drain();
    }

    /// Whether the consumer has nothing left to read below these offsets.
    pub(super) fn is_caught_up(&self, ends: &[i64]) -> bool {
        self.stopped || self.source.is_caught_up(ends)
    }

    /// Whether the consumer is still on its single pass over the backlog that ends at these offsets.
    pub(super) fn has_backlog(&self, ends: &[i64]) -> bool {
        self.role == Role::CatchUpOnce && !self.source.is_caught_up(ends)
    }

    /// When [`Consumer::tick`] must be called even without a socket event.
    pub(super) fn next_due_ns(&self, run: &RunContext, now_ns: u64) -> u64 {
        if let Some(starts_ns) = self.starts_ns {
            return starts_ns;
        }

        let sockets = self.connections.iter().flatten().map(Socket::next_due_ns);
        let deadlines = (0..self.connections.len()).map(|node| self.deadline_ns(node, run));
        sockets.chain(deadlines).fold(self.source.next_due_ns(now_ns), u64::min)
    }

    /// Returns when a broker that neither responds nor closes the connection counts as failed. In a single-broker
    /// cluster there is no deadline.
    fn deadline_ns(&self, node: usize, run: &RunContext) -> u64 {
        let sent_ns = self.source.sent_ns(node).filter(|_| run.leaders.are_several() && !self.stopped);
        sent_ns
            .map_or(u64::MAX, |sent_ns| sent_ns + (self.request_timeout + 2 * self.one_way).as_nanos() as u64)
    }

    /// Sends and handles any due group requests, and sends a fetch on every idle connection.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        self.starts_ns.take_if(|starts_ns| *starts_ns <= now_ns);
        if self.starts_ns.is_some() {
            return Ok(());
        }

        for node in 0..self.connections.len() {
            if self.connections[node].as_ref().is_some_and(|socket| socket.is_due(now_ns)) {
                self.writable(node, run, tally)?;
                self.readable(node, run, tally)?;
            }
            if self.deadline_ns(node, run) <= now_ns {
                // Restore the full timeout, so that a broker that is merely slow has enough time on the next attempt.
                self.request_timeout = fetch_timeout(run, &self.group);
                self.disconnect(node, run, tally, SocketError::Io(ErrorKind::TimedOut.into()).into())?;
            }
        }
        self.source.tick(run, tally, now_ns)?;
        for node in 0..self.connections.len() {
            self.send(node, run, &tally.ends).or_else(|error| self.disconnect(node, run, tally, error))?;
        }
        Ok(())
    }

    fn send(&mut self, node: usize, run: &RunContext, ends: &[i64]) -> Result<(), LoadError> {
        if let Some(socket) = &mut self.connections[node]
            && !self.stopped
            && socket.is_idle()
            && self.source.next_request(node, run, ends, &mut self.out)?
        {
            socket.send(|outgoing| outgoing.head.extend_from_slice(self.out.head()))?;
        }
        Ok(())
    }

    pub(super) fn writable(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        let Some(Some(socket)) = self.connections.get_mut(node) else { return Ok(()) };
        if let Err(error) = socket.flush() {
            self.disconnect(node, run, tally, error.into())?;
        }
        Ok(())
    }

    pub(super) fn readable(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError> {
        self.receive(node, run, tally).or_else(|error| self.disconnect(node, run, tally, error))
    }

    fn receive(&mut self, node: usize, run: &RunContext, tally: &mut RunCounters) -> Result<(), LoadError> {
        let Some(Some(socket)) = self.connections.get_mut(node) else {
            return Ok(());
        };
        while socket.fill()? {
            while let Some(frame) = socket.frame()? {
                self.source.receive(node, frame, run, tally)?;
                self.dropped.on_response();
                socket.drop_frame();
            }
        }
        Ok(())
    }

    /// Handles a closed connection by reopening it if it was idle, and otherwise by waiting for new leaders. Other
    /// errors end the run.
    fn disconnect(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        error: LoadError,
    ) -> Result<(), LoadError> {
        if !matches!(&error, LoadError::Socket(error) if error.is_end()) {
            return Err(error);
        }
        if self.connections[node].take().is_none() {
            return Ok(());
        }
        let sent_ns = self.source.sent_ns(node);
        self.source.on_disconnect(node, tally);

        if let Some(sent_ns) = sent_ns {
            tally.lose_broker(node, self.group.settings.fetch.response_due_ns(sent_ns));
            self.dropped.on_drop(&run.leaders)?;
        } else {
            tally.closed_idle.insert(node);
        }
        Ok(())
    }
}

/// Returns the timeout of a fetch: the broker's maximum wait for records plus the request timeout.
fn fetch_timeout(run: &RunContext, group: &ConsumerGroup) -> Duration {
    Duration::from_nanos(run.plan.limits.request_timeout_ns()) + group.settings.fetch.max_wait
}

/// Closes the consumers' fetch sessions (blocking). Kafka protects an abandoned session from eviction for two minutes,
/// so the next run might otherwise get none. Stops at the first failure, which can cost a timeout.
pub(super) fn close_fetch_sessions(consumers: &[Consumer], run: &RunContext) {
    let close = |node| -> Result<(), ClientError> {
        let mut ids =
            consumers.iter().filter_map(|consumer| consumer.source.fetch_session_id(node)).peekable();
        if ids.peek().is_some() {
            // The consumers' own connections may still have a fetch in flight.
            let mut client = Client::connect(run.leaders.address(node), &run.plan.access)?;
            for session_id in ids {
                let request = fetch::Request {
                    session_id,
                    session_epoch: fetch_session::FINAL_EPOCH,
                    ..Default::default()
                };
                let _: fetch::Response<'_> = client.call(&request)?;
            }
        }
        Ok(())
    };
    if let Err(error) = (0..run.leaders.nodes()).try_for_each(close) {
        eprintln!("warning: fetch sessions of this run may remain until they are evicted: {error}");
    }
}

/// Removes the consumers from their groups and deletes the groups that become empty (blocking).
pub(super) fn leave_groups(consumers: &[Consumer], run: &RunContext) {
    let members = consumers.iter().filter_map(|consumer| {
        let protocol = consumer.group.settings.membership.map(|membership| membership.protocol);
        Some((consumer.source.identity()?, protocol))
    });
    if let Err(error) = leave_and_delete(members.collect(), run) {
        eprintln!("warning: consumer groups of this run may remain until they expire: {error}");
    }
}
