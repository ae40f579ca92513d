//! The event loop of one generator thread. Each iteration visits only the clients that have a socket event or a due
//! timer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::ClientError;

use super::LoadError;
use super::barrier::{BarrierState, Signals};
use super::clock::{now_ns, wall_ms};
use super::connect::{self, Connection, PendingConnections};
use super::consumer::{COORDINATOR, Consumer};
use super::metadata_refresh::MetadataRefresh;
use super::plan::{Mode, Slice};
use super::poll::{Poll, SocketEvent};
use super::producer::Producer;
use super::progress::{Phase, Progress};
use super::reporter::Reporter;
use super::run::{RunContext, RunCounters};
use super::socket::Socket;
use super::usage::UsageMeter;
use super::wakeups::Wakeups;

/// The run stops waiting for its clients when no record has been transferred for this long.
pub(super) const QUIET_MAX: Duration = Duration::from_secs(10);

/// How often a waiting thread evaluates the condition that it waits for. An evaluation may visit every client.
pub(super) const CHECK_NS: u64 = 5_000_000;

/// How long a thread without its own CPU sleeps while it waits for something outside epoll.
const POLL_NS: u64 = 50_000;

/// Like `POLL_NS`, but while other threads request metadata or connect, which can last as long as an outage.
const FAILOVER_POLL_NS: u64 = 500_000;

/// The number of spin-loop hints in an idle iteration. They give way to a broker on the sibling hyperthread, and take
/// less than a microsecond in total.
const IDLE_HINTS: usize = 8;

/// The maximum size of a Produce response, large enough for one that lists every partition.
const PRODUCE_RESPONSE_BYTES_MAX: usize = 32 << 20;

/// A Fetch response may exceed `fetch.max.bytes` by its first batch and a header per partition.
const FETCH_RESPONSE_BYTES_SLACK: usize = 80 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) enum SocketOwner {
    Producer { index: usize, node: usize },
    Consumer { index: usize, node: usize },
}

pub(super) struct EventLoop<'a> {
    pub(super) run: RunContext,
    pub(super) tally: RunCounters,
    pub(super) slice: Slice,
    pub(super) producers: Vec<Producer>,
    pub(super) consumers: Vec<Consumer>,
    pub(super) refresh: MetadataRefresh,
    /// The connections that are being opened, by broker index.
    pub(super) connecting: BTreeMap<usize, PendingConnections>,
    /// Set while any partition has no leader. Holds the start of that outage, or the time of the latest metadata
    /// response during it.
    pub(super) missing_since_ns: Option<u64>,
    /// The brokers whose Metadata request has failed since any broker last responded, by index.
    pub(super) unreachable: BTreeMap<usize, ClientError>,
    pub(super) stop: &'a AtomicBool,
    pub(super) signals: &'a Signals,
    reporter: Reporter,
    pub(super) meter: UsageMeter,
    poll: Poll,
    owners: Vec<SocketOwner>,
    ready: Vec<SocketEvent>,
    producer_wakeups: Wakeups,
    consumer_wakeups: Wakeups,
    due: Vec<usize>,
    /// Records scheduled from this time on are not sent.
    end_ns: u64,
    /// When the previous event loop iteration ended. `worked` records whether that iteration did any work.
    turned_ns: u64,
    worked: bool,
}

impl<'a> EventLoop<'a> {
    pub(super) fn new(
        run: RunContext,
        thread: usize,
        reporter: Reporter,
        stop: &'a AtomicBool,
        signals: &'a Signals,
    ) -> Result<EventLoop<'a>, LoadError> {
        Ok(EventLoop {
            tally: RunCounters::new(&run),
            slice: run.plan.slice().split(thread, run.plan.threads),
            meter: UsageMeter::new(run.plan.slice().index, run.plan.cpus.get(thread).copied()),
            run,
            producers: Vec::new(),
            consumers: Vec::new(),
            refresh: MetadataRefresh::new(),
            connecting: BTreeMap::new(),
            missing_since_ns: None,
            unreachable: BTreeMap::new(),
            stop,
            signals,
            reporter,
            poll: Poll::new()?,
            owners: Vec::new(),
            ready: Vec::new(),
            producer_wakeups: Wakeups::default(),
            consumer_wakeups: Wakeups::default(),
            due: Vec::new(),
            end_ns: 0,
            turned_ns: now_ns(),
            worked: false,
        })
    }

    pub(super) fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed) || self.signals.failed.load(Ordering::Relaxed)
    }

    pub(super) fn connect_producers(&mut self) -> Result<(), LoadError> {
        let indexes: Vec<_> = self.slice.clients(self.run.plan.producers).collect();
        self.producers = connect::producers(&self.run, &indexes)?;
        self.wake_all();
        (0..self.run.leaders.nodes()).try_for_each(|node| self.connect_leader(node))
    }

    /// Opens the connections to one broker that clients need and lack (blocking).
    pub(super) fn connect_leader(&mut self, node: usize) -> Result<(), LoadError> {
        let count = self.unconnected(node).len();
        self.hand_out(node, connect::open(self.run.leaders.address(node), &self.run.plan.access, count)?)
    }

    /// The clients that need a connection to a broker and lack it.
    pub(super) fn unconnected(&self, node: usize) -> Vec<SocketOwner> {
        if self.run.leaders.led(node).is_empty() {
            return Vec::new();
        }
        let producers =
            (0..self.producers.len()).filter(|index| self.producers[*index].needs(&self.run, node));
        let consumers =
            (0..self.consumers.len()).filter(|index| self.consumers[*index].needs(&self.run, node));
        let producers = producers.map(|index| SocketOwner::Producer { index, node });
        producers.chain(consumers.map(|index| SocketOwner::Consumer { index, node })).collect()
    }

    /// Gives new connections to the clients that lack one.
    pub(super) fn hand_out(&mut self, node: usize, connections: Vec<Connection>) -> Result<(), LoadError> {
        for (owner, connection) in self.unconnected(node).into_iter().zip(connections) {
            self.poll.add(connection.0.tcp(), self.owners.len())?;
            self.owners.push(owner);
            match owner {
                SocketOwner::Producer { index, .. } => {
                    self.producers[index]
                        .way
                        .connect(node, Socket::of(connection, PRODUCE_RESPONSE_BYTES_MAX)?);
                }
                SocketOwner::Consumer { index, .. } => {
                    let bytes_max = self.consumers[index].fetch_max_bytes() + FETCH_RESPONSE_BYTES_SLACK;
                    self.consumers[index].connect(node, Socket::of(connection, bytes_max)?);
                }
            }
        }
        self.wake_all();
        Ok(())
    }

    /// Makes the next iteration visit every client. Call this after any change to the set of clients, their schedules
    /// or the leaders.
    pub(super) fn wake_all(&mut self) {
        self.producer_wakeups.reset(self.producers.len());
        self.consumer_wakeups.reset(self.consumers.len());
        self.worked = true;
    }

    /// Lets producers send what is scheduled before `end_ns`.
    pub(super) fn send_until(&mut self, end_ns: u64) {
        self.end_ns = end_ns;
        self.wake_all();
    }

    /// Runs one iteration: serves ready sockets and due clients, and returns the current time. Does not sleep past
    /// `deadline_ns`.
    pub(super) fn turn(&mut self, deadline_ns: u64) -> Result<u64, LoadError> {
        if !self.worked {
            self.idle(deadline_ns)?;
        }
        self.serve_sockets()?;
        let now = now_ns();
        self.tally.recorder.cut(now);
        if self.is_failing_over() || self.refresh.is_pending() {
            self.find_leaders(now)?;
        }

        let had_events = !self.ready.is_empty();
        self.worked = self.tick_clients(now)? || had_events;
        let work_began_ns = if had_events { self.turned_ns } else { now };
        self.turned_ns = if self.worked { now_ns() } else { now };
        self.meter.add_work(self.turned_ns - work_began_ns);
        if self.tally.recorder.measures(now)
            && let Some(drain) = &mut self.tally.recorder.drain
            && drain.is_running(now)
        {
            drain.stats.busy += Duration::from_nanos(self.turned_ns - work_began_ns);
        }

        if now > self.reporter.due_ns() {
            self.report(now);
        }
        Ok(now)
    }

    /// Waits for work. A thread with its own CPU spins, because waking up would add to the latencies that it
    /// measures.
    fn idle(&mut self, deadline_ns: u64) -> Result<(), LoadError> {
        if self.meter.usage().cpu.is_some() && self.phase() != Phase::Touch {
            (0..IDLE_HINTS).for_each(|_| std::hint::spin_loop());
            return Ok(());
        }
        let mut wake_ns = self.producer_wakeups.next_ns().min(self.consumer_wakeups.next_ns());
        if wake_ns == 0 {
            wake_ns = self.turned_ns + POLL_NS;
        } else if self.is_failing_over() {
            wake_ns = wake_ns.min(self.turned_ns + FAILOVER_POLL_NS);
        }
        let wake_ns = wake_ns.min(deadline_ns).min(self.reporter.due_ns());
        self.poll.sleep(Duration::from_nanos(wake_ns.saturating_sub(self.turned_ns).min(CHECK_NS)))?;
        self.turned_ns = now_ns();
        Ok(())
    }

    fn serve_sockets(&mut self) -> Result<(), LoadError> {
        self.poll.now(&mut self.ready)?;
        let (run, tally) = (&self.run, &mut self.tally);
        for event in &self.ready {
            match self.owners[event.token] {
                SocketOwner::Producer { index, node } => {
                    // An event can arrive for a producer that was already closed, because a child process between
                    // fork and exec keeps the socket registered with epoll.
                    let Some(producer) = self.producers.get_mut(index) else { continue };
                    if event.readable {
                        producer.way.readable(node, run, tally)?;
                    }
                    if event.writable {
                        producer.way.writable(node, run, tally, now_ns())?;
                    }
                    self.producer_wakeups.wake(index, 0);
                }
                SocketOwner::Consumer { index, node } => {
                    if event.readable {
                        self.consumers[index].readable(node, run, tally)?;
                    }
                    if event.writable {
                        self.consumers[index].writable(node, run, tally)?;
                    }
                    self.consumer_wakeups.wake(index, 0);
                }
            }
        }
        Ok(())
    }

    /// Ticks the clients that are due. Returns whether any of them did real work, rather than only polling.
    fn tick_clients(&mut self, now: u64) -> Result<bool, LoadError> {
        let moved = self.tally.records_moved();
        let (run, tally) = (&self.run, &mut self.tally);
        let mut worked = false;
        let mut reschedule = |wakeups: &mut Wakeups, index, due_ns| {
            worked |= due_ns > now;
            wakeups.wake(index, if due_ns > now { due_ns } else { 0 });
        };
        self.producer_wakeups.take_due(now, &mut self.due);
        for &index in &self.due {
            let producer = &mut self.producers[index];
            producer.tick(run, tally, now, self.end_ns)?;
            reschedule(&mut self.producer_wakeups, index, producer.next_due_ns(run, tally, self.end_ns));
        }
        self.consumer_wakeups.take_due(now, &mut self.due);
        for &index in &self.due {
            let consumer = &mut self.consumers[index];
            consumer.tick(run, tally, now)?;
            if let Some(socket) = consumer.new_coordinator_socket() {
                self.poll.add(socket, self.owners.len())?;
                self.owners.push(SocketOwner::Consumer { index, node: COORDINATOR });
            }
            reschedule(&mut self.consumer_wakeups, index, consumer.next_due_ns(run, now));
        }
        Ok(worked || tally.records_moved() != moved)
    }

    /// Runs the event loop until `deadline_ns`, and returns the current time.
    pub(super) fn run_until(&mut self, deadline_ns: u64) -> Result<u64, LoadError> {
        loop {
            let now = self.turn(deadline_ns)?;
            if now >= deadline_ns || self.stopped() {
                return Ok(now);
            }
        }
    }

    /// Runs the event loop until `done` returns true. Gives up after `limit`, or when no record has been transferred
    /// and no producer has been throttled for [`QUIET_MAX`]. Returns whether `done` returned true.
    pub(super) fn until_quiet(
        &mut self,
        limit: Duration,
        done: impl Fn(&EventLoop<'a>) -> bool,
    ) -> Result<bool, LoadError> {
        let started_ns = now_ns();
        let (mut moved, mut moved_ns, mut now) = (self.tally.records_moved(), started_ns, started_ns);
        while !done(self) {
            if self.tally.records_moved() != moved || self.tally.produce_throttle.is_throttled(now) {
                (moved, moved_ns) = (self.tally.records_moved(), now);
            }
            // A load that was told to stop does not wait for its cluster to come back.
            let is_abandoned = self.stopped() && self.unreachable.len() >= self.run.leaders.nodes();
            if is_abandoned
                || Duration::from_nanos(now - moved_ns) > QUIET_MAX
                || Duration::from_nanos(now - started_ns) > limit
            {
                return Ok(false);
            }
            now = self.run_until(now_ns() + CHECK_NS)?;
        }
        Ok(true)
    }

    /// Waits at a barrier, and keeps serving clients until the threads of all workers have reached it. Returns the
    /// sum of their states.
    pub(super) fn barrier(&mut self, state: BarrierState) -> Result<BarrierState, LoadError> {
        self.reporter.arrive(BarrierState { time_ns: self.run.stamp_ns(now_ns()), ..state });
        loop {
            if let Some(sum) = self.reporter.released() {
                self.tally.ends.iter_mut().zip(&sum.ends).for_each(|(end, other)| *end = (*end).max(*other));
                self.consumer_wakeups.reset(self.consumers.len());
                return Ok(sum);
            }
            self.turn(u64::MAX)?;
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.reporter.phase()
    }

    /// Reports the end of the current phase and the start of the next, which began at `began_ns`.
    pub(super) fn enter(&mut self, phase: Phase, began_ns: u64, length: Duration) {
        let now = now_ns();
        self.report(now);
        if phase == Phase::Measure {
            self.meter.start(now);
        }
        self.reporter.enter(phase, began_ns, length);
        self.report(now);
    }

    pub(super) fn report(&mut self, now: u64) {
        self.tally.wall_ms = wall_ms();
        if self.phase() == Phase::Measure {
            self.meter.sample(now);
        }
        let (counts, response) = self.tally.recorder.live();
        self.tally.records_consumed += counts.records_out;
        let intervals = self.tally.recorder.take_intervals();
        let totals =
            (!intervals.is_empty()).then(|| Box::new(self.tally.totals(&self.run, self.meter.usage())));
        let backlog = self.backlog();
        self.reporter
            .report(now, Progress { counts, response, backlog, intervals, totals, ..Progress::default() });
    }

    fn backlog(&self) -> i64 {
        let consumed = match self.run.plan.mode {
            Mode::Both if self.phase() >= Phase::WarmUp => match &self.tally.recorder.named {
                Some(named) => return named.backlog / self.run.plan.groups_in_totals() as i64,
                None => self.tally.records_consumed / self.run.plan.groups as u64,
            },
            Mode::Produce if self.phase() == Phase::ReadBack => self.tally.records_consumed,
            _ => return 0,
        };
        self.tally.records_acked as i64 - (consumed + self.tally.records_skipped) as i64
    }
}
