//! Tracks the leader of each flat partition.
//!
//! After a retriable error or a disconnect, a partition has no leader until Metadata names one that accepts connections.
//! Metadata is requested on a separate thread, so that the other partitions are not held up.

use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use super::LoadError;
use super::access::ConnectionConfig;
use super::client::{self, Client, ClientError};
use super::provision;
use super::setup::NO_LEADER;
use super::topics::{Topics, TopicsView};

/// Before Metadata is asked. Kafka's clients wait 100 ms (`retry.backoff.ms`); what that adds to a pause is theirs, not the
/// broker's.
const PAUSE: Duration = Duration::from_millis(5);

/// How long a leader may take to accept a connection before it counts as gone.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Brokers and what they lead. A broker keeps its index.
#[derive(Debug)]
pub(super) struct Leaders {
    nodes: Vec<(i32, String)>,
    of: Vec<Option<usize>>,
    led: Vec<Vec<usize>>,
    /// When each partition found its leader again; 0 if it never lost it, `u64::MAX` while it has none.
    found_ns: Vec<u64>,
}

impl Leaders {
    /// # Errors
    /// A partition without a leader, or a leader without an address.
    pub(super) fn new(view: &TopicsView) -> Result<Leaders, LoadError> {
        let partitions = view.leaders.len();
        let (of, found_ns) = (vec![None; partitions], vec![u64::MAX; partitions]);
        let mut leaders = Leaders { nodes: Vec::new(), of, led: Vec::new(), found_ns };
        leaders.learn(view, 0);
        if leaders.are_missing() {
            return Err(LoadError::Unexpected { what: "a leader without an address" });
        }
        Ok(leaders)
    }

    /// Takes the leaders of partitions that have none.
    pub(super) fn learn(&mut self, view: &TopicsView, now_ns: u64) {
        let mut known: Vec<(&i32, &String)> = view.nodes.iter().collect();
        known.sort_unstable();
        for (id, address) in known {
            match self.nodes.iter_mut().find(|(node, _)| node == id) {
                Some((_, at)) => at.clone_from(address),
                None => self.nodes.push((*id, address.clone())),
            }
        }
        for (partition, leader) in view.leaders.iter().enumerate().take(self.of.len()) {
            let node = self.nodes.iter().position(|(id, _)| id == leader);
            if self.of[partition].is_none() && node.is_some() {
                (self.of[partition], self.found_ns[partition]) = (node, now_ns);
            }
        }
        self.index_by_node();
    }

    /// Forgets the leader of a partition if it is this broker.
    pub(super) fn lose(&mut self, partition: usize, node: usize) {
        if self.of[partition] == Some(node) {
            (self.of[partition], self.found_ns[partition]) = (None, u64::MAX);
            let at = self.led[node].partition_point(|led| *led < partition);
            self.led[node].remove(at);
        }
    }

    fn index_by_node(&mut self) {
        self.led = vec![Vec::new(); self.nodes.len()];
        for (partition, leader) in self.of.iter().enumerate() {
            if let Some(node) = leader {
                self.led[*node].push(partition);
            }
        }
    }

    /// The leader's index.
    pub(super) fn of(&self, partition: usize) -> Option<usize> {
        self.of[partition]
    }

    /// The node ID of each partition's leader.
    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = Option<i32>> {
        self.of.iter().map(|leader| leader.map(|node| self.nodes[node].0))
    }

    /// The node ID and address of each broker.
    pub(super) fn brokers(&self) -> &[(i32, String)] {
        &self.nodes
    }

    /// The partitions that a broker leads.
    pub(super) fn led(&self, node: usize) -> &[usize] {
        &self.led[node]
    }

    /// The partitions within `range` that a broker leads.
    pub(super) fn led_within(&self, node: usize, range: &Range<usize>) -> &[usize] {
        let led = self.led(node);
        &led[led.partition_point(|p| *p < range.start)..led.partition_point(|p| *p < range.end)]
    }

    /// Brokers, whether they lead something or not.
    pub(super) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// `host:port` of a broker.
    pub(super) fn address(&self, node: usize) -> &str {
        &self.nodes[node].1
    }

    /// Whether there is another broker to turn to when one is gone.
    pub(super) fn are_several(&self) -> bool {
        self.nodes.len() > 1
    }

    /// Whether some partition has none.
    pub(super) fn are_missing(&self) -> bool {
        self.led.iter().map(Vec::len).sum::<usize>() < self.of.len()
    }

    /// How many partitions lost theirs at some time.
    pub(super) fn changed(&self) -> usize {
        self.found_ns.iter().filter(|found_ns| **found_ns > 0).count()
    }

    /// Whether the partition's current leader was still unknown at `due_ns`.
    pub(super) fn were_missed(&self, partition: usize, due_ns: u64) -> bool {
        due_ns <= self.found_ns[partition]
    }

    /// All addresses, current leaders first because they are most likely to be up.
    pub(super) fn addresses(&self) -> Vec<String> {
        let (leading, others): (Vec<usize>, Vec<usize>) =
            (0..self.nodes()).partition(|node| !self.led[*node].is_empty());
        leading.into_iter().chain(others).map(|node| self.address(node).to_string()).collect()
    }
}

/// A Metadata request in flight.
#[derive(Debug)]
pub(super) struct MetadataRefresh(Receiver<Result<TopicsView, ClientError>>);

impl MetadataRefresh {
    /// Asks on a thread of its own.
    pub(super) fn send(
        topics: &Topics,
        access: &ConnectionConfig,
        leaders: &Leaders,
    ) -> std::io::Result<MetadataRefresh> {
        let (sender, receiver) = sync_channel(1);
        let (topics, access, addresses) = (topics.clone(), access.clone(), leaders.addresses());
        std::thread::Builder::new().name("leaders".to_string()).spawn(move || {
            std::thread::sleep(PAUSE);
            // The receiver is gone if the run has ended.
            let _ = sender.send(reachable_leaders(&topics, &access, &addresses));
        })?;
        Ok(MetadataRefresh(receiver))
    }

    /// The result, once it has arrived.
    pub(super) fn back(&self) -> Option<Result<TopicsView, ClientError>> {
        self.0.try_recv().ok()
    }
}

/// The leaders that take connections. Until a dead broker is declared dead, Metadata goes on naming it.
fn reachable_leaders(
    topics: &Topics,
    access: &ConnectionConfig,
    addresses: &[String],
) -> Result<TopicsView, ClientError> {
    let mut client = Client::connect_any(addresses, access)?;
    let mut view = provision::refresh(&mut client, topics)?;
    let leads = |id: &i32| view.leaders.contains(id);
    let silent =
        |(id, address): &(&i32, &String)| leads(id) && client::connect(address, CONNECT_TIMEOUT).is_err();
    let gone: Vec<i32> = view.nodes.iter().filter(silent).map(|(id, _)| *id).collect();
    view.leaders.iter_mut().filter(|leader| gone.contains(leader)).for_each(|leader| *leader = NO_LEADER);
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leaders: &[i32], nodes: &[i32]) -> TopicsView {
        let nodes = nodes.iter().map(|id| (*id, format!("h:{id}"))).collect();
        TopicsView {
            topics: Topics::new(vec![Default::default()], leaders.len()),
            leaders: leaders.to_vec(),
            nodes,
        }
    }

    #[test]
    fn a_partition_has_no_leader_from_the_first_error_until_another_is_named() {
        let mut leaders = Leaders::new(&view(&[1, 2, 1], &[1, 2, 3])).expect("leaders");
        assert_eq!((leaders.led(0), leaders.led(1), leaders.led(2)), (&[0, 2][..], &[1][..], &[][..]));
        leaders.lose(0, 0);
        leaders.lose(1, 0);
        assert_eq!((leaders.of(0), leaders.of(1), leaders.are_missing()), (None, Some(1), true));
        assert!(leaders.were_missed(0, 500) && !leaders.were_missed(1, 500));
        leaders.learn(&view(&[-1, 3, 3], &[2, 3]), 600);
        assert_eq!((leaders.of(0), leaders.of(1)), (None, Some(1)), "a working leader is kept");
        leaders.learn(&view(&[4, 2, 3], &[2, 3, 4]), 700);
        assert_eq!((leaders.of(0), leaders.address(3), leaders.are_missing()), (Some(3), "h:4", false));
        assert!(leaders.were_missed(0, 700) && !leaders.were_missed(0, 701));
        assert_eq!(leaders.changed(), 1);
    }

    #[test]
    fn current_leaders_are_asked_first() {
        let mut leaders = Leaders::new(&view(&[1, 2], &[1, 2])).expect("leaders");
        leaders.lose(0, 0);
        assert_eq!(leaders.addresses(), ["h:2", "h:1"]);
        assert!(Leaders::new(&view(&[1, 7], &[1])).is_err(), "broker 7 has no address");
    }
}
