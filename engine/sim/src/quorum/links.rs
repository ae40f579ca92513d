//! The simulated connections between quorum members. Each preserves message order, and can lose only the last
//! messages that were sent on it.

use std::collections::{BTreeMap, VecDeque};

use cluster::quorum::{CommittedMetadata, RaftMessage};
use sim_machine::random::Random;

/// The range of message latencies, in µs. Occasionally a message takes ten times as long.
const WAY_US: std::ops::Range<u64> = 50..3_000;

/// A message between quorum members.
#[derive(Clone, Debug)]
pub(super) enum LinkMessage {
    /// A Raft message between voters.
    Vote(RaftMessage),
    /// Committed metadata, sent in response to a fetch.
    News(CommittedMetadata),
}

/// One direction of a connection.
#[derive(Default)]
struct Link {
    /// The in-flight messages with their arrival times in µs.
    under_way: VecDeque<(u64, LinkMessage)>,
    is_stalled: bool,
}

/// All connections, with one link per (from, to) pair.
#[derive(Default)]
pub(super) struct Links {
    links: BTreeMap<(usize, usize), Link>,
    /// The members that are isolated from all others.
    isolated: Vec<usize>,
}

impl Links {
    /// Sends a message at time `at`, in µs. Returns false if there is no connection.
    pub(super) fn send(
        &mut self,
        (from, to): (usize, usize),
        at: u64,
        said: LinkMessage,
        random: &mut Random,
    ) -> bool {
        if self.isolated.contains(&from) || self.isolated.contains(&to) {
            return false;
        }
        let link = self.links.entry((from, to)).or_default();
        let way = random.within(WAY_US) * if random.chance(20_000) { 10 } else { 1 };
        let earliest = link.under_way.back().map_or(0, |(at, _)| *at);
        link.under_way.push_back(((at + way).max(earliest), said));
        true
    }

    /// Returns the arrival time and link of the next message.
    pub(super) fn next(&self) -> Option<(u64, (usize, usize))> {
        let heads = self.links.iter().filter(|(_, link)| !link.is_stalled);
        heads.filter_map(|(way, link)| Some((link.under_way.front()?.0, *way))).min()
    }

    /// Takes the next message from a link.
    ///
    /// # Panics
    /// If the link has no message in flight.
    pub(super) fn take(&mut self, way: (usize, usize)) -> LinkMessage {
        let link = self.links.get_mut(&way).expect("a connection");
        link.under_way.pop_front().expect("a message on its way").1
    }

    /// Stalls one direction of a connection until the connection is reset.
    pub(super) fn stall(&mut self, way: (usize, usize)) {
        self.links.entry(way).or_default().is_stalled = true;
    }

    /// Resets the connection between two members, losing its in-flight messages.
    pub(super) fn cut(&mut self, a: usize, b: usize) {
        self.links.remove(&(a, b));
        self.links.remove(&(b, a));
    }

    pub(super) fn isolate(&mut self, voter: usize) {
        self.isolated.push(voter);
    }

    /// Reconnects all isolated members, and returns the links that are still stalled.
    pub(super) fn heal(&mut self) -> Vec<(usize, usize)> {
        self.isolated.clear();
        self.links.iter().filter(|(_, link)| link.is_stalled).map(|(way, _)| *way).collect()
    }
}
