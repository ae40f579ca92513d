//! The state of the simulated network: its connections, scheduled events and faults.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::task::{Context, Poll, Waker};

use base::io::{Address, LinkError};

use super::faults::{NetFaultCounts, NetFaults};
use super::pipe::{ReceiveOutcome, SendOutcome, SimPipe};
use super::shaper::fair_rates;
use crate::random::Random;

const US: u64 = 1_000;
const MS: u64 = 1_000 * US;

/// The range of latencies of a normal frame.
const LATENCY: std::ops::Range<u64> = 30 * US..500 * US;
const SLOW: std::ops::Range<u64> = MS..300 * MS;

/// The range of durations for which one direction stalls.
const STALL: std::ops::Range<u64> = MS..5_000 * MS;

/// The interval at which a connection attempt without a response is retried, like a kernel's SYN retransmission.
const DIAL_AGAIN: u64 = 1_000 * MS;

/// The largest frame that crosses a link that drops large packets.
const SMALL_MTU: usize = 1_400;

/// The deadline of a stall that never ends.
const FOR_EVER: u64 = u64::MAX;

/// The two directions of a connection. The first leads from the connecting side to the accepting side.
type PipePair = [SimPipe; 2];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// Checks whether an in-flight item is due for delivery on the given connection, in the given direction.
    Look(u64, usize),
    /// A connection attempt reaches its target machine.
    Connect(u64),
}

struct Dial {
    from: usize,
    to: Option<usize>,
    result: Option<Result<u64, LinkError>>,
    waker: Option<Waker>,
}

/// A core that accepts connections.
struct SimListener {
    machine: usize,
    came: VecDeque<u64>,
    waker: Option<Waker>,
}

pub(super) struct State {
    /// The time of the last event. Random latencies count from here, so that a frame may also arrive at once.
    now: u64,
    /// The current time.
    pub(super) clock: u64,
    random: Random,
    pub(super) faults: NetFaults,
    pub(super) broken: NetFaultCounts,
    blocked: BTreeSet<(usize, usize)>,
    /// The senders and receivers between which only frames up to [`SMALL_MTU`] pass.
    small_mtus: BTreeSet<(usize, usize)>,
    /// Machines whose inter-broker port drops everything sent to it.
    closed_ports: BTreeSet<usize>,
    /// The bandwidth of each machine that has a slow link, in bytes per second and direction.
    bandwidths: BTreeMap<usize, u64>,
    /// The extra one-way latency of each distant machine.
    pub(super) delays: BTreeMap<usize, u64>,
    /// The rate of each pipe that has items queued for a slow link, by connection and side.
    rates: BTreeMap<(u64, usize), u64>,
    /// The time up to which those pipes have transmitted, and the time at which the next item is complete.
    transmitted_until: u64,
    next_transmitted: Option<u64>,
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    last: u64,
    connections: BTreeMap<u64, PipePair>,
    dials: BTreeMap<u64, Dial>,
    doors: BTreeMap<u64, SimListener>,
}

impl State {
    pub(super) fn new(random: Random) -> State {
        State {
            now: 0,
            clock: 0,
            random,
            faults: NetFaults::default(),
            broken: NetFaultCounts::default(),
            blocked: BTreeSet::new(),
            small_mtus: BTreeSet::new(),
            closed_ports: BTreeSet::new(),
            bandwidths: BTreeMap::new(),
            delays: BTreeMap::new(),
            rates: BTreeMap::new(),
            transmitted_until: 0,
            next_transmitted: None,
            events: BinaryHeap::new(),
            last: 0,
            connections: BTreeMap::new(),
            dials: BTreeMap::new(),
            doors: BTreeMap::new(),
        }
    }

    fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn at(&mut self, time: u64, event: Event) {
        let number = self.number();
        self.events.push(Reverse((time, number, event)));
    }

    pub(super) fn next_event(&self) -> Option<u64> {
        let event = self.events.peek().map(|Reverse((time, ..))| *time);
        self.next_transmitted.map_or(event, |time| Some(time.min(event.unwrap_or(FOR_EVER))))
    }

    pub(super) fn advance(&mut self, now: u64) {
        self.now = now;
        if self.next_transmitted.is_some_and(|time| time <= now) {
            self.transmit(None);
        }

        while self.events.peek().is_some_and(|Reverse((time, ..))| *time <= now) {
            let Some(Reverse((_, _, event))) = self.events.pop() else { return };
            match event {
                Event::Look(connection, way) => self.deliver(connection, way),
                Event::Connect(dial) => self.connect(dial),
            }
        }
    }

    fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.blocked.contains(&(from, to))
    }

    fn deliver(&mut self, connection: u64, way: usize) {
        let now = self.now;
        let Some(ways) = self.connections.get_mut(&connection) else { return };
        let this = &mut ways[way];
        if self.blocked.contains(&(this.from, this.to)) || way == 0 && self.closed_ports.contains(&this.to) {
            return;
        }

        let bytes_max = if self.small_mtus.contains(&(this.from, this.to)) { SMALL_MTU } else { usize::MAX };
        // Like a kernel, reset the connection if data arrives for a closed socket.
        if this.deliver(now, bytes_max) {
            this.close();
        }
    }

    /// Schedules a delivery check for both directions of every connection, after blocked or stalled traffic was
    /// resumed.
    fn look_at_all(&mut self) {
        let all: Vec<u64> = self.connections.keys().copied().collect();
        for (connection, way) in all.into_iter().flat_map(|connection| [(connection, 0), (connection, 1)]) {
            let ways = &self.connections[&connection][way];
            let time = self.now.max(ways.stalled_until);
            if time < FOR_EVER {
                self.at(time, Event::Look(connection, way));
            }
        }
    }

    pub(super) fn block(&mut self, from: usize, to: usize, blocked: bool) {
        match blocked {
            true => self.blocked.insert((from, to)),
            false => self.blocked.remove(&(from, to)),
        };
        self.look_at_all();
    }

    pub(super) fn drop_large_packets(&mut self, from: usize, to: usize, drops: bool) {
        match drops {
            true => self.small_mtus.insert((from, to)),
            false => self.small_mtus.remove(&(from, to)),
        };
        self.look_at_all();
    }

    pub(super) fn break_later_connections(&mut self, machine: usize) {
        let mut spared = BTreeSet::new();
        for pipes in self.connections.values_mut() {
            let ends = [pipes[0].from, pipes[0].to];
            if ends.contains(&machine) && !spared.insert(ends) {
                pipes.iter_mut().for_each(|pipe| pipe.stalled_until = FOR_EVER);
            }
        }
    }

    pub(super) fn close_port(&mut self, machine: usize, closed: bool) {
        match closed {
            true => self.closed_ports.insert(machine),
            false => self.closed_ports.remove(&machine),
        };
        self.look_at_all();
    }

    pub(super) fn heal(&mut self) {
        self.faults = NetFaults::default();
        self.blocked.clear();
        self.small_mtus.clear();
        self.closed_ports.clear();
        self.lift_bandwidth_limits();
        for way in self.connections.values_mut().flatten().filter(|way| way.stalled_until < FOR_EVER) {
            way.stalled_until = 0;
        }
        self.look_at_all();
    }

    pub(super) fn silence(&mut self, machine: usize) {
        for way in self.connections.values_mut().flatten() {
            if way.from == machine || way.to == machine {
                way.stalled_until = FOR_EVER;
            }
        }
    }

    // Slow links.

    pub(super) fn limit_bandwidth(&mut self, machine: usize, bytes_per_second: u64) {
        self.bandwidths.insert(machine, bytes_per_second);
        self.transmit(None);
    }

    pub(super) fn lift_bandwidth_limits(&mut self) {
        self.bandwidths.clear();
        self.transmit(None);
    }

    /// Lets the slow links transmit up to the current time, and reallocates their bandwidth. `joining` is a pipe that
    /// was idle until now.
    fn transmit(&mut self, joining: Option<(u64, usize)>) {
        let nanos = self.clock - std::mem::replace(&mut self.transmitted_until, self.clock);
        let mut busy = Vec::from_iter(joining);
        for ((connection, side), rate) in std::mem::take(&mut self.rates) {
            let Some(pipes) = self.connections.get_mut(&connection) else { continue };
            let due = pipes[side].transmit(rate, nanos, self.clock);
            busy.extend(pipes[side].time_to_transmit(rate).map(|_| (connection, side)));
            if let Some(due) = due {
                self.at(due, Event::Look(connection, side));
            }
        }

        let pipes = busy.iter().map(|(connection, side)| &self.connections[connection][*side]);
        let flows: Vec<_> = pipes.clone().map(|pipe| [pipe.from, pipe.to]).collect();
        let rates = fair_rates(&flows, &self.bandwidths);
        let times = pipes.zip(&rates).filter_map(|(pipe, rate)| pipe.time_to_transmit(*rate));
        self.next_transmitted = times.min().map(|nanos| self.clock + nanos);
        self.rates = busy.into_iter().zip(rates).collect();
    }

    // Outgoing connections.

    pub(super) fn dial(&mut self, from: usize, to: &Address) -> u64 {
        let number = self.number();
        let to =
            (to.port == super::PEER_PORT).then(|| to.host.strip_prefix("machine-")?.parse().ok()).flatten();
        self.dials.insert(number, Dial { from, to, result: None, waker: None });
        if self.random.chance(self.faults.dial_timeout_ppm) {
            self.broken.unheard += 1;
            return number;
        }
        let due = self.now + self.random.within(LATENCY);
        self.at(due, Event::Connect(number));
        number
    }

    fn connect(&mut self, number: u64) {
        let Some(&Dial { from, to, .. }) = self.dials.get(&number) else { return };
        if let Some(to) = to
            && (self.is_blocked(from, to) || self.is_blocked(to, from) || self.closed_ports.contains(&to))
        {
            self.broken.unheard += 1;
            return self.at(self.now + DIAL_AGAIN, Event::Connect(number));
        }
        let doors: Vec<u64> = self
            .doors
            .iter()
            .filter(|(_, door)| Some(door.machine) == to)
            .map(|(number, _)| *number)
            .collect();
        let refused = self.random.chance(self.faults.refused_ppm);
        self.broken.refused += u64::from(refused);
        let result = match to {
            Some(to) if !refused && !doors.is_empty() => {
                let older = self.connections.values().flatten();
                let overtakes = older.filter(|way| way.from == from && way.to == to).any(SimPipe::is_busy);
                self.broken.overtaken += u64::from(overtakes);
                self.connections.insert(number, [SimPipe::new(from, to), SimPipe::new(to, from)]);
                let door = doors[self.random.index(doors.len())];
                let door = self.doors.get_mut(&door).expect("it was just there");
                door.came.push_back(number);
                door.waker.take().into_iter().for_each(Waker::wake);
                Ok(number)
            }
            _ => Err(LinkError::Unreachable("connection refused".to_owned())),
        };
        let dial = self.dials.get_mut(&number).expect("it was just there");
        dial.result = Some(result);
        dial.waker.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn poll_dial(&mut self, number: u64, cx: &Context<'_>) -> Poll<Result<u64, LinkError>> {
        let dial = self.dials.get_mut(&number).expect("it ends with its result");
        match dial.result.take() {
            Some(result) => {
                self.dials.remove(&number);
                Poll::Ready(result)
            }
            None => {
                dial.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Cancels a connection attempt, and closes its connection if it had already succeeded.
    pub(super) fn hang_up(&mut self, number: u64) {
        if let Some(Dial { result: Some(Ok(connection)), .. }) = self.dials.remove(&number) {
            self.leave(connection, 0);
        }
    }

    // Incoming connections.

    pub(super) fn open_door(&mut self, machine: usize) -> u64 {
        let number = self.number();
        self.doors.insert(number, SimListener { machine, came: VecDeque::new(), waker: None });
        number
    }

    pub(super) fn shut_door(&mut self, number: u64) {
        let door = self.doors.remove(&number);
        door.into_iter().flat_map(|door| door.came).for_each(|connection| self.leave(connection, 1));
    }

    pub(super) fn poll_accept(&mut self, door: u64, cx: &Context<'_>) -> Poll<u64> {
        let door = self.doors.get_mut(&door).expect("it is open as long as somebody waits at it");
        match door.came.pop_front() {
            Some(connection) => Poll::Ready(connection),
            None => {
                door.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    // The following methods take a connection and a side: 0 for the connecting side, 1 for the accepting side.

    pub(super) fn peer(&self, connection: u64, side: usize) -> usize {
        self.connections[&connection][side].to
    }

    pub(super) fn arrived_bytes(&mut self, connection: u64, side: usize) -> u64 {
        self.transmit(None);
        let way = &self.connections[&connection][1 - side];
        let is_blocked = self.is_blocked(way.from, way.to)
            || self.small_mtus.contains(&(way.from, way.to))
            || side == 1 && self.closed_ports.contains(&way.to);
        way.arrived_bytes(self.now, is_blocked)
    }

    /// Sends the contents of `frame` once the pipe has capacity, leaving `frame` empty.
    pub(super) fn poll_send(
        &mut self,
        (connection, side): (u64, usize),
        frame: &mut Vec<u8>,
        cx: &Context<'_>,
    ) -> Poll<Result<(), LinkError>> {
        let way = &mut self.connections.get_mut(&connection).expect("one end is open")[side];
        let delay: u64 = [way.from, way.to].iter().filter_map(|machine| self.delays.get(machine)).sum();
        match way.takes(frame.len(), delay > 0) {
            SendOutcome::Never => return Poll::Ready(Err(LinkError::Ended)),
            SendOutcome::Later => {
                way.wait(cx);
                return Poll::Pending;
            }
            SendOutcome::Yes => {}
        }

        let is_slow = self.random.chance(self.faults.slow_ppm);
        self.broken.slow += u64::from(is_slow);
        let takes = self.random.within(if is_slow { SLOW } else { LATENCY });
        let due = way.last_due().max(self.now + takes);
        let is_transmitting = self.rates.contains_key(&(connection, side));
        let is_limited = self.bandwidths.contains_key(&way.from) || self.bandwidths.contains_key(&way.to);
        let is_queued = is_transmitting || is_limited || delay > 0;
        match is_queued {
            true => way.queue(takes + delay, std::mem::take(frame)),
            false => way.send(due, std::mem::take(frame)),
        }

        if self.random.chance(self.faults.stalled_ppm) && way.stalled_until < self.now {
            self.broken.stalled += 1;
            way.stalled_until = self.now + self.random.within(STALL);
            let until = way.stalled_until;
            self.at(until, Event::Look(connection, side));
        }
        if !is_queued {
            self.at(due, Event::Look(connection, side));
        } else if !is_transmitting {
            self.transmit(Some((connection, side)));
        }

        if self.random.chance(self.faults.cut_ppm) {
            self.cut(connection);
        }
        Poll::Ready(Ok(()))
    }

    /// Breaks a connection. A random suffix of the in-flight frames is lost, and each end may or may not be notified.
    fn cut(&mut self, connection: u64) {
        self.broken.cut += 1;
        for side in [0, 1] {
            let way = &mut self.connections.get_mut(&connection).expect("it is open")[side];
            let kept = self.random.index(way.under_way() + 1);
            self.broken.lost += way.lose(kept);
            if self.random.coin() {
                way.stalled_until = FOR_EVER;
                continue;
            }
            let due = way.last_due().max(self.now + self.random.within(LATENCY));
            way.end(due);
            self.at(due, Event::Look(connection, side));
        }
    }

    pub(super) fn poll_receive(
        &mut self,
        (connection, side): (u64, usize),
        bytes_max: usize,
        cx: &Context<'_>,
    ) -> Poll<Result<Vec<u8>, LinkError>> {
        let way = &mut self.connections.get_mut(&connection).expect("one end is open")[1 - side];
        match way.receive(bytes_max) {
            Some(Ok(frame)) => Poll::Ready(Ok(frame)),
            Some(Err(ReceiveOutcome::End)) => Poll::Ready(Err(LinkError::Ended)),
            Some(Err(ReceiveOutcome::TooLong(bytes))) => Poll::Ready(Err(LinkError::TooLong(bytes as u32))),
            None => {
                way.wait(cx);
                Poll::Pending
            }
        }
    }

    /// Closes one side for sending. Frames that were already sent are still delivered.
    pub(super) fn end(&mut self, connection: u64, side: usize) {
        let Some(ways) = self.connections.get_mut(&connection) else { return };
        let due = ways[side].last_due().max(self.now + self.random.within(LATENCY));
        ways[side].end(due);
        self.at(due, Event::Look(connection, side));
    }

    /// Closes one end of a connection.
    pub(super) fn leave(&mut self, connection: u64, side: usize) {
        let Some(ways) = self.connections.get_mut(&connection) else { return };
        // A kernel that closes a socket with unread data also discards its unsent data.
        if ways[1 - side].close_receiver() && self.random.coin() {
            let kept = self.random.index(ways[side].under_way() + 1);
            self.broken.lost += ways[side].lose(kept);
        }
        self.end(connection, side);
        if self.connections[&connection].iter().all(SimPipe::is_unheard) {
            self.connections.remove(&connection);
        }
    }
}
