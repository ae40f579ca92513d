//! What is on its way between voters. Connections keep their order and lose only their end.

use std::collections::{BTreeMap, VecDeque};

use cluster::quorum::{CommittedMetadata, RaftMessage};
use sim_machine::random::Random;

/// A message is under way for so long, µs; now and then for ten times as long.
const WAY_US: std::ops::Range<u64> = 50..3_000;

/// What one says to another.
#[derive(Clone, Debug)]
pub(super) enum LinkMessage {
    /// As a voter.
    Vote(RaftMessage),
    /// What is committed, for it was asked.
    News(CommittedMetadata),
}

/// One way of a connection.
#[derive(Default)]
struct Link {
    /// When each arrives, µs, and what.
    under_way: VecDeque<(u64, LinkMessage)>,
    is_stalled: bool,
}

/// All connections, each way by (from, to).
#[derive(Default)]
pub(super) struct Links {
    links: BTreeMap<(usize, usize), Link>,
    /// Who is reached by nobody.
    isolated: Vec<usize>,
}

impl Links {
    /// Sends a message at this time, µs. False if there is no connection.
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

    /// When the next message arrives, and on which way.
    pub(super) fn next(&self) -> Option<(u64, (usize, usize))> {
        let heads = self.links.iter().filter(|(_, link)| !link.is_stalled);
        heads.filter_map(|(way, link)| Some((link.under_way.front()?.0, *way))).min()
    }

    /// Takes the message that arrives first on this way.
    ///
    /// # Panics
    /// If there is none.
    pub(super) fn take(&mut self, way: (usize, usize)) -> LinkMessage {
        let link = self.links.get_mut(&way).expect("a connection");
        link.under_way.pop_front().expect("a message on its way").1
    }

    /// Nothing arrives on this way any more, until the connection ends.
    pub(super) fn stall(&mut self, way: (usize, usize)) {
        self.links.entry(way).or_default().is_stalled = true;
    }

    /// The connection ends with what is on its way, and begins anew.
    pub(super) fn cut(&mut self, a: usize, b: usize) {
        self.links.remove(&(a, b));
        self.links.remove(&(b, a));
    }

    pub(super) fn isolate(&mut self, voter: usize) {
        self.isolated.push(voter);
    }

    /// Everybody can be reached again. Connections that were stalled have ended: which.
    pub(super) fn heal(&mut self) -> Vec<(usize, usize)> {
        self.isolated.clear();
        self.links.iter().filter(|(_, link)| link.is_stalled).map(|(way, _)| *way).collect()
    }
}
