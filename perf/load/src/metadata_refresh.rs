//! Requests metadata while partitions lack a leader. Each request has its own thread, so an unresponsive broker does
//! not delay requests to other brokers.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};

use client::{Client, ClientError};

use super::provision::{self, CurrentTopics};
use super::run::RunContext;

/// The delay between rounds of Metadata requests is 1 % of the outage so far, within these bounds. Kafka's clients
/// always wait 100 ms (`retry.backoff.ms`), which would make short failovers look longer than they are.
const BACKOFF_MIN_NS: u64 = 5_000_000;
const BACKOFF_MAX_NS: u64 = 100_000_000;

/// An outage is over once no metadata was needed for this long.
const OUTAGE_GAP_NS: u64 = 1_000_000_000;

/// How long to wait for one broker's Metadata response before also sending a request to the next broker.
const HEDGE_NS: u64 = 50_000_000;

/// A broker's index and its response.
type MetadataResult = (usize, Result<CurrentTopics, ClientError>);

#[derive(Debug)]
pub(super) struct MetadataRefresh {
    sender: Sender<MetadataResult>,
    receiver: Receiver<MetadataResult>,
    /// The brokers with a Metadata request in flight, each with the time at which that request began.
    pending: BTreeMap<usize, u64>,
    /// The index of the broker that the round-robin rotation last selected.
    turn: usize,
    /// When the current outage began.
    lost_ns: u64,
    next_round_ns: u64,
}

impl MetadataRefresh {
    pub(super) fn new() -> MetadataRefresh {
        let (sender, receiver) = channel();
        MetadataRefresh { sender, receiver, pending: BTreeMap::new(), turn: 0, lost_ns: 0, next_round_ns: 0 }
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns whether a round of Metadata requests is due, and if so schedules the next one. With a lasting error
    /// such as NOT_ENOUGH_REPLICAS, a partition loses and regains the same leader in every round. The backoff
    /// therefore resets only after [`OUTAGE_GAP_NS`] without a round.
    fn take_due_round(&mut self, now_ns: u64) -> bool {
        let Some(gap_ns) = now_ns.checked_sub(self.next_round_ns) else { return false };
        if gap_ns >= OUTAGE_GAP_NS {
            self.lost_ns = now_ns;
        }
        self.next_round_ns = now_ns + ((now_ns - self.lost_ns) / 100).clamp(BACKOFF_MIN_NS, BACKOFF_MAX_NS);
        true
    }

    /// If a round is due, sends Metadata requests to the next broker in rotation, and to the failed brokers that must
    /// respond before they are used as leaders again.
    pub(super) fn request(&mut self, run: &RunContext, now_ns: u64) -> io::Result<()> {
        if !self.take_due_round(now_ns) {
            return Ok(());
        }
        let round = self.begin_round(run.leaders.nodes(), run.leaders.unconfirmed(), now_ns);
        round.into_iter().try_for_each(|node| self.ask(run, node))
    }

    /// Chooses the brokers to ask, and marks them as pending.
    fn begin_round(
        &mut self,
        nodes: usize,
        unconfirmed: impl Iterator<Item = usize>,
        now_ns: u64,
    ) -> Vec<usize> {
        // Advance the rotation before marking this round's brokers as pending. Otherwise the rotation would get stuck
        // at a dead broker that gets a request in every round.
        if self.pending.get(&self.turn).is_none_or(|began_ns| now_ns - began_ns >= HEDGE_NS) {
            let mut turns = (1..=nodes).map(|step| (self.turn + step) % nodes);
            self.turn = turns.find(|node| !self.pending.contains_key(node)).unwrap_or(self.turn);
        }
        let mut round: Vec<usize> =
            unconfirmed.filter(|node| *node != self.turn).chain([self.turn]).collect();
        round.retain(|node| !self.pending.contains_key(node));
        self.pending.extend(round.iter().map(|node| (*node, now_ns)));
        round
    }

    fn ask(&self, run: &RunContext, node: usize) -> io::Result<()> {
        let (sender, address) = (self.sender.clone(), run.leaders.address(node).to_owned());
        let (topics, access) = (run.topics.clone(), run.plan.access.clone());
        std::thread::Builder::new().name("leaders".to_string()).spawn(move || {
            let view = Client::connect(&address, &access)
                .and_then(|mut client| provision::current_topics(&mut client, &topics));
            // Ignore a send error, which only means that the run has ended.
            let _ = sender.send((node, view));
        })?;
        Ok(())
    }

    pub(super) fn take_result(&mut self) -> Option<MetadataResult> {
        let result = self.receiver.try_recv().ok()?;
        self.pending.remove(&result.0);
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_during_an_outage_and_restarts_after_it() {
        let mut refresh = MetadataRefresh::new();
        let mut rounds =
            |ms: std::ops::Range<u64>| ms.filter(|ms| refresh.take_due_round(ms * 1_000_000)).count();
        assert_eq!(rounds(10_000..10_100), 20);
        rounds(10_100..30_000);
        assert_eq!((rounds(30_000..31_000), rounds(33_000..33_100)), (10, 20));
    }

    #[test]
    fn dead_or_unresponsive_broker_does_not_block_the_metadata_rotation() {
        // Broker 0 refuses connections at once, and broker 1 never responds.
        let mut refresh = MetadataRefresh::new();
        let rounds = [0, 1, HEDGE_NS, HEDGE_NS + 1, HEDGE_NS + 2].map(|now_ns| {
            refresh.pending.retain(|node, _| *node == 1);
            refresh.begin_round(3, std::iter::once(0), now_ns)
        });
        assert_eq!(rounds, [vec![0, 1], vec![0], vec![0, 2], vec![0], vec![0, 2]]);
    }
}
