//! A consumer: one connection and one fetch in flight per leader, and optionally a group membership.
//!
//! | File | Purpose |
//! |---|---|
//! | `assignment` | Decides which partitions a consumer reads, or which group it joins |
//! | `fetcher` | Requests to one leader and their responses |
//! | `records` | Checks and measures fetched records |

mod assignment;
mod fetcher;
mod records;

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::Duration;

use wire::Writer;

pub(super) use self::assignment::{ConsumerAssignment, Role};
use self::fetcher::Fetcher;
use super::client::CALL_TIMEOUT;
use super::group::cleanup::leave_and_delete;
use super::group::member::Member;
use super::group::positions::{PartitionHandle, Positions};
use super::run::{RunContext, RunCounters};
use super::socket::{Socket, SocketError};
use super::{LoadError, clock};

/// The node index for events on the coordinator's socket, which [`Consumer::tick`] serves.
pub(super) const COORDINATOR: usize = usize::MAX;

/// The first request timeout after the load. A consumer must leave a hung broker before the run stops waiting for
/// progress, or the records that it has not read count as lost.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct FetchConnection {
    socket: Socket,
    fetcher: Fetcher,
}

#[derive(Debug)]
pub(super) struct Consumer {
    role: Role,
    one_way: Duration,
    positions: Positions,
    member: Option<Box<Member>>,
    /// By node index in `run.leaders`.
    connections: Vec<Option<FetchConnection>>,
    /// Partitions that are no longer fetched, because a new leader truncated them below the position.
    truncated: Vec<PartitionHandle>,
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
        tally.checker.expect_group(assignment.reader_group());
        let member = assignment.member(run).map(Box::new);
        let positions = match member {
            Some(_) => Positions::default(),
            None => assignment.positions(run, &mut tally.checker),
        };
        Consumer {
            role: assignment.role,
            one_way: assignment.one_way,
            positions,
            member,
            connections: Vec::new(),
            truncated: Vec::new(),
            request_timeout: if assignment.role == Role::ReadBack { DRAIN_TIMEOUT } else { CALL_TIMEOUT },
            stopped: false,
            out: Writer::new(),
        }
    }

    /// Whether it lacks a connection to a broker that leads a partition that it reads or may be assigned.
    pub(super) fn needs(&self, run: &RunContext, node: usize) -> bool {
        let leads = |partition| run.leaders.of(partition) == Some(node);
        match &self.member {
            _ if self.connections.get(node).is_some_and(Option::is_some) => false,
            Some(member) => member.subscription(run).any(leads),
            None => self.positions.iter().any(|(partition, _)| leads(partition)),
        }
    }

    pub(super) fn connect(&mut self, node: usize, mut socket: Socket) {
        socket.delay(self.one_way);
        self.connections.resize_with(self.connections.len().max(node + 1), || None);
        self.connections[node] = Some(FetchConnection { socket, fetcher: Fetcher::new(self.role) });
    }

    /// A coordinator connection that the last tick opened. Register it under [`COORDINATOR`].
    pub(super) fn new_coordinator_socket(&mut self) -> Option<&TcpStream> {
        self.member.as_mut()?.new_socket()
    }

    /// Whether it has its partitions, so that the load can start.
    pub(super) fn is_ready(&self, run: &RunContext) -> bool {
        self.member.as_ref().is_none_or(|member| member.is_ready(&self.positions, run))
    }

    /// Signals the end of the load. Repeating consumers stop, and the others read to the end.
    pub(super) fn drain(&mut self) {
        self.request_timeout = DRAIN_TIMEOUT;
        self.stopped = matches!(self.role, Role::Again | Role::CatchUp);
        if let Some(member) = &mut self.member {
            member.drain();
        }
    }

    /// Whether it has nothing left to read below these offsets.
    pub(super) fn is_caught_up(&self, ends: &[i64]) -> bool {
        match &self.member {
            _ if self.stopped => true,
            Some(member) => member.has_group_reached(ends),
            None => self.positions.iter().all(|(partition, position)| {
                position.offset >= ends[partition] || self.truncated.contains(&(partition, position.session))
            }),
        }
    }

    /// When [`Consumer::tick`] must be called even without a socket event.
    pub(super) fn next_due_ns(&self, run: &RunContext, now_ns: u64) -> u64 {
        let member_ns = self.member.as_ref().map_or(u64::MAX, |member| member.next_due_ns(now_ns));
        let due_ns = |c: &FetchConnection| c.socket.next_due_ns().min(self.deadline_ns(c, run));
        self.connections.iter().flatten().map(due_ns).fold(member_ns, u64::min)
    }

    /// When a broker that neither responds nor closes the connection counts as failed. A single broker never does.
    fn deadline_ns(&self, connection: &FetchConnection, run: &RunContext) -> u64 {
        let sent_ns = connection.fetcher.sent_ns().filter(|_| run.leaders.are_several() && !self.stopped);
        sent_ns
            .map_or(u64::MAX, |sent_ns| sent_ns + (self.request_timeout + 2 * self.one_way).as_nanos() as u64)
    }

    /// Serves the group membership and sends a request on every idle connection.
    pub(super) fn tick(
        &mut self,
        run: &RunContext,
        tally: &mut RunCounters,
        now_ns: u64,
    ) -> Result<(), LoadError> {
        for node in 0..self.connections.len() {
            if self.connections[node].as_ref().is_some_and(|connection| connection.socket.is_due(now_ns)) {
                self.writable(node, run, tally)?;
                self.readable(node, run, tally)?;
            }
            if self.connections[node].as_ref().is_some_and(|c| self.deadline_ns(c, run) <= now_ns) {
                // A broker that is only slow gets the full time on the next attempt.
                self.request_timeout = CALL_TIMEOUT;
                self.disconnect(node, run, tally, SocketError::Io(ErrorKind::TimedOut.into()).into())?;
            }
        }
        if let Some(member) = &mut self.member {
            member.tick(&mut self.positions, run, tally, now_ns)?;
        }
        self.positions.route(|handle| {
            let leader = run.leaders.of(handle.0).and_then(|node| self.connections.get_mut(node)?.as_mut());
            leader.map(|connection| connection.fetcher.add(handle)).is_some()
        });
        for node in 0..self.connections.len() {
            self.send(node, run, &tally.ends).or_else(|error| self.disconnect(node, run, tally, error))?;
        }
        Ok(())
    }

    fn send(&mut self, node: usize, run: &RunContext, ends: &[i64]) -> Result<(), LoadError> {
        if let Some(FetchConnection { socket, fetcher }) = &mut self.connections[node]
            && !self.stopped
            && socket.is_idle()
            && fetcher.next_request(&self.positions, run, ends, &mut self.out)?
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
        let Some(Some(connection)) = self.connections.get_mut(node) else { return Ok(()) };
        if let Err(error) = connection.socket.flush() {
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
        let Some(Some(FetchConnection { socket, fetcher })) = self.connections.get_mut(node) else {
            return Ok(());
        };
        while socket.fill()? {
            while let Some(frame) = socket.frame()? {
                let effects = fetcher.receive(frame, &mut self.positions, run, tally)?;
                socket.drop_frame();
                if let Some(member) = self.member.as_mut().filter(|_| effects.advanced) {
                    member.on_progress(clock::now_ns());
                }
                for handle in effects.moved {
                    self.positions.unroute(handle);
                    tally.strays.push((handle.0, node));
                }
                self.truncated.extend(effects.truncated);
            }
        }
        Ok(())
    }

    /// Handles a closed connection by waiting for new leaders. Other errors, or the loss of the only broker, end the run.
    fn disconnect(
        &mut self,
        node: usize,
        run: &RunContext,
        tally: &mut RunCounters,
        error: LoadError,
    ) -> Result<(), LoadError> {
        if !matches!(&error, LoadError::Socket(error) if error.is_end()) || !run.leaders.are_several() {
            return Err(error);
        }
        if let Some(connection) = self.connections[node].take() {
            connection.fetcher.into_partitions().for_each(|handle| self.positions.unroute(handle));
            tally.strays.extend(run.leaders.led(node).iter().map(|partition| (*partition, node)));
        }
        Ok(())
    }
}

/// Removes the consumers from their groups and deletes the groups that become empty (blocking).
pub(super) fn leave_groups(consumers: &mut [Consumer], run: &RunContext) {
    let Some(membership) = run.plan.membership else { return };
    let members: Vec<_> = consumers.iter_mut().filter_map(|consumer| consumer.member.take()).collect();
    let identities = members.iter().map(|member| member.identity()).collect();
    if let Err(error) = leave_and_delete(identities, membership.protocol, run) {
        eprintln!("warning: consumer groups of this run may remain until they expire: {error}");
    }
}
