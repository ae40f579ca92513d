//! [`Net`] is the simulated network between the machines of a [`Universe`](crate::Universe).
//!
//! Brokers use TCP, which delivers data in order and loses it only when a connection breaks. Faults therefore
//! apply to connections, not to packets.
//!
//! | Module | Purpose |
//! |---|---|
//! | `pipe` | one direction of a connection, with its in-flight and delivered frames |
//! | `state` | all connections, scheduled events and fault injection |
//! | `link` | implements `engine::io::Network` |
//! | `faults` | fault configuration and counters |
//!
//! Only one thread uses the state. It has a lock so that a connection can move between cores, as a socket can.

mod faults;
mod link;
mod pipe;
mod state;

use std::sync::{Arc, Mutex, MutexGuard};

use base::io::Address;
pub use faults::{NetFaultCounts, NetFaults};
pub use link::{SimLink, SimNetwork};
use state::State;

use crate::random::Random;

/// The port on which machines take connections of brokers.
pub const PEER_PORT: u16 = 9094;

/// The network between machines. Cloning shares it.
#[derive(Clone)]
pub struct Net(Arc<Mutex<State>>);

impl Net {
    /// One without connections, on which nothing goes wrong yet.
    #[must_use]
    pub fn new(random: Random) -> Net {
        Net(Arc::new(Mutex::new(State::new(random))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("one thread cannot poison a lock")
    }

    /// What a core of a machine reaches others through. Until all clones of it are gone it takes its share of the
    /// connections that are dialled to that machine.
    #[must_use]
    pub fn of(&self, machine: usize) -> SimNetwork {
        SimNetwork::new(self.clone(), machine)
    }

    /// Where a machine takes connections.
    #[must_use]
    pub fn address(machine: usize) -> Address {
        Address { host: format!("machine-{machine}"), port: PEER_PORT }
    }

    /// Changes what goes wrong from now on.
    pub fn faults(&self, change: impl FnOnce(&mut NetFaults)) {
        change(&mut self.state().faults);
    }

    /// What went wrong so far.
    #[must_use]
    pub fn broken(&self) -> NetFaultCounts {
        self.state().broken.clone()
    }

    /// Nothing gets from one machine to the other any more, or again. The way back is another one.
    pub fn block(&self, from: usize, to: usize, blocked: bool) {
        self.state().block(from, to, blocked);
    }

    /// Drops all traffic to a machine's inter-broker port, as a firewall would. Connections that the machine opens still work.
    pub fn close_port(&self, machine: usize, closed: bool) {
        self.state().close_port(machine, closed);
    }

    /// Nothing goes wrong from now on, and what stood still moves. Connections that broke in silence stay as they are.
    pub fn heal(&self) {
        self.state().heal();
    }

    /// A machine loses its power: nobody is told.
    pub(crate) fn silence(&self, machine: usize) {
        self.state().silence(machine);
    }

    /// When something happens next, in nanoseconds.
    pub(crate) fn next_event(&self) -> Option<u64> {
        self.state().next_event()
    }

    /// It is so late now: whatever is due happens.
    pub(crate) fn advance(&self, now: u64) {
        self.state().advance(now);
    }
}
