//! [`Net`] is the simulated network between the machines of a [`Universe`](crate::Universe).
//!
//! Brokers use TCP, which delivers data in order and loses it only when a connection breaks. Faults therefore
//! apply to connections, not to packets.
//!
//! | Module | Purpose |
//! |---|---|
//! | `pipe` | one direction of a connection, with its in-flight and delivered frames |
//! | `shaper` | the division of a slow link between its connections |
//! | `state` | all connections, scheduled events and fault injection |
//! | `link` | implements `base::io::Network` |
//! | `faults` | fault configuration and counters |
//!
//! Only one thread uses the state. It has a lock so that a connection can move between cores, as a socket can.

mod faults;
mod link;
mod pipe;
mod shaper;
mod state;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::io::Address;
pub use faults::{NetFaultCounts, NetFaults};
pub use link::{SimLink, SimNetwork};
use state::State;

use crate::random::Random;

/// The inter-broker port of every machine.
pub const PEER_PORT: u16 = 9094;

/// The simulated network between machines. Clones share the same network.
#[derive(Clone)]
pub struct Net(Arc<Mutex<State>>);

impl Net {
    /// Creates a network without connections or faults.
    #[must_use]
    pub fn new(random: Random) -> Net {
        Net(Arc::new(Mutex::new(State::new(random))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("one thread cannot poison a lock")
    }

    /// Returns a network handle for one core of `machine`. The handle accepts a share of the machine's incoming
    /// connections until all clones of the handle are dropped.
    #[must_use]
    pub fn of(&self, machine: usize) -> SimNetwork {
        SimNetwork::new(self.clone(), machine)
    }

    /// Returns the address on which a machine accepts connections.
    #[must_use]
    pub fn address(machine: usize) -> Address {
        Address { host: format!("machine-{machine}"), port: PEER_PORT }
    }

    /// Changes the fault probabilities.
    pub fn faults(&self, change: impl FnOnce(&mut NetFaults)) {
        change(&mut self.state().faults);
    }

    /// Returns the counts of the faults injected so far.
    #[must_use]
    pub fn broken(&self) -> NetFaultCounts {
        self.state().broken.clone()
    }

    /// Blocks or unblocks the traffic from one machine to another. The reverse direction is not affected.
    pub fn block(&self, from: usize, to: usize, blocked: bool) {
        self.state().block(from, to, blocked);
    }

    /// Drops the packets from one machine to another that exceed a small MTU, or ends that. A connection stalls at its
    /// first large frame, which TCP retransmits until the fault ends.
    pub fn drop_large_packets(&self, from: usize, to: usize, drops: bool) {
        self.state().drop_large_packets(from, to, drops);
    }

    /// Silently breaks a machine's connections, except for the oldest one to and from each other machine.
    pub fn break_later_connections(&self, machine: usize) {
        self.state().break_later_connections(machine);
    }

    /// Drops all traffic to a machine's inter-broker port, as a firewall would. Connections that the machine opens still work.
    pub fn close_port(&self, machine: usize, closed: bool) {
        self.state().close_port(machine, closed);
    }

    /// Puts a machine behind a slow link, which all its connections share, until [`Net::heal`].
    pub fn limit_bandwidth(&self, machine: usize, bytes_per_second: u64) {
        self.state().limit_bandwidth(machine, bytes_per_second);
    }

    /// Makes all slow links fast again.
    pub fn lift_bandwidth_limits(&self) {
        self.state().lift_bandwidth_limits();
    }

    /// Adds `time` to the round trip of the frames between a machine and all others.
    pub fn add_round_trip(&self, machine: usize, time: Duration) {
        self.state().delays.insert(machine, time.as_nanos() as u64 / 2);
    }

    /// Stops injecting faults and resumes stalled connections. Connections that broke silently stay broken.
    pub fn heal(&self) {
        self.state().heal();
    }

    /// Simulates a machine's power loss: its connections go silent, and its peers are not notified.
    pub(crate) fn silence(&self, machine: usize) {
        self.state().silence(machine);
    }

    /// Returns the time of the next event, in nanoseconds.
    pub(crate) fn next_event(&self) -> Option<u64> {
        self.state().next_event()
    }

    /// Sets the time without processing events.
    pub(crate) fn set_clock(&self, now: u64) {
        self.state().clock = now;
    }

    /// Advances the time to `now` and processes all due events.
    pub(crate) fn advance(&self, now: u64) {
        self.state().advance(now);
    }
}
