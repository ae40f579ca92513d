//! The protocol logic of a consumer, without its connections to leaders.

use std::net::TcpStream;
use std::ops::Range;

use client::group::requests::MemberIdentity;
use wire::Writer;

use crate::LoadError;
use crate::run::{RunContext, RunCounters};

/// Decides what a consumer requests from each leader, and handles the responses. `node` indexes `run.leaders`.
pub(super) trait RecordSource: std::fmt::Debug {
    /// Whether the broker leads a partition that the consumer reads or may be assigned.
    fn needs(&self, run: &RunContext, node: usize) -> bool;

    fn on_connect(&mut self, node: usize);

    fn on_disconnect(&mut self, node: usize, tally: &mut RunCounters);

    /// Returns the coordinator connection that the last `tick` opened, if any.
    fn new_coordinator_socket(&mut self) -> Option<&TcpStream>;

    /// Returns the member's identity, or `None` outside a group.
    fn identity(&self) -> Option<&MemberIdentity>;

    /// Returns the ID of the fetch session that a leader granted, if any.
    fn fetch_session_id(&self, _node: usize) -> Option<i32> {
        None
    }

    /// Whether the consumer has its partitions, so that the load can start.
    fn is_ready(&self, run: &RunContext) -> bool;

    /// Signals the start of the load.
    fn start(&mut self) {}

    /// Sets the part of the measurement in which the consumer runs, and may restart.
    fn schedule(&mut self, _during: Range<u64>) {}

    /// Signals the end of the load.
    fn drain(&mut self);

    /// Whether the consumer has nothing left to read below these offsets.
    fn is_caught_up(&self, ends: &[i64]) -> bool;

    /// Returns when the consumer next has work to do even without a socket event.
    fn next_due_ns(&self, now_ns: u64) -> u64;

    /// Sends and handles any due group requests, and handles expired timers.
    fn tick(&mut self, run: &RunContext, tally: &mut RunCounters, now_ns: u64) -> Result<(), LoadError>;

    /// When the request in flight to a leader was sent, or a later time before which the leader will not read it.
    fn sent_ns(&self, node: usize) -> Option<u64>;

    /// Encodes the next request to a leader into `out`, and returns whether there is one.
    fn next_request(
        &mut self,
        node: usize,
        run: &RunContext,
        ends: &[i64],
        out: &mut Writer,
    ) -> Result<bool, LoadError>;

    /// Handles the response to the request in flight.
    fn receive(
        &mut self,
        node: usize,
        frame: &[u8],
        run: &RunContext,
        tally: &mut RunCounters,
    ) -> Result<(), LoadError>;
}
