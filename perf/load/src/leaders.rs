//! Tracks the leader of each partition of the run.
//!
//! After a retriable error or a disconnect, a partition has no leader until a Metadata response names one. Metadata
//! keeps naming a dead broker for a while, so a broker that failed must also respond to a new request before it is
//! used as a leader again.

use std::collections::BTreeSet;
use std::ops::Range;

use wire::ErrorCode;

use super::LoadError;
use super::topics::TopicsView;

/// Tracks the brokers and each partition's leader. Brokers are identified by an index, which differs from the node ID
/// and never changes.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    nodes: Vec<(i32, String)>,
    of: Vec<Option<usize>>,
    /// The leader epoch with which metadata named each partition's leader.
    epochs: Vec<i32>,
    led: Vec<Vec<usize>>,
    /// The time at which each partition regained a leader: 0 if it never lost one, and `u64::MAX` while it has none.
    found_ns: Vec<u64>,
    offline: Vec<bool>,
    /// Brokers that have not responded since they failed. `unconfirmed` holds those that metadata names as leaders.
    suspects: BTreeSet<usize>,
    unconfirmed: BTreeSet<usize>,
    version: u64,
}

impl Leaders {
    /// Creates the table from topic metadata.
    ///
    /// # Errors
    /// If a partition has no leader, or a leader has no address.
    pub(super) fn new(view: &TopicsView) -> Result<Leaders, LoadError> {
        let partitions = view.leaders.len();
        let mut leaders = Leaders {
            of: vec![None; partitions],
            epochs: view.leader_epochs.clone(),
            found_ns: vec![u64::MAX; partitions],
            offline: vec![false; partitions],
            ..Leaders::default()
        };

        leaders.learn(view, 0);
        if leaders.are_missing() {
            return Err(LoadError::Unexpected { what: "a leader without an address" });
        }
        Ok(leaders)
    }

    /// Takes leaders from `view` for the partitions that currently have none. Returns whether any partition got a
    /// leader.
    pub(super) fn learn(&mut self, view: &TopicsView, now_ns: u64) -> bool {
        let mut known: Vec<(&i32, &String)> = view.nodes.iter().collect();
        known.sort_unstable();
        for (id, address) in known {
            match self.nodes.iter_mut().find(|(node, _)| node == id) {
                Some((_, at)) => at.clone_from(address),
                None => self.nodes.push((*id, address.clone())),
            }
        }
        let mut found = false;
        self.unconfirmed.clear();
        for (partition, leader) in view.leaders.iter().enumerate().take(self.of.len()) {
            if self.of[partition].is_some() {
                continue;
            }
            let named = self.nodes.iter().position(|(id, _)| id == leader);
            self.offline[partition] = named.is_none();
            let Some(node) = named else { continue };
            if self.suspects.contains(&node) {
                self.unconfirmed.insert(node);
            } else {
                self.of[partition] = named;
                self.epochs[partition] = view.leader_epochs[partition];
                self.found_ns[partition] = now_ns;
                found = true;
            }
        }
        self.index_by_node();
        self.version += u64::from(found);
        found
    }

    /// Notes that a broker has responded, and returns whether that is its first response since it failed.
    pub(super) fn confirm(&mut self, node: usize) -> bool {
        self.unconfirmed.remove(&node);
        self.suspects.remove(&node)
    }

    /// Brokers that are named as leaders but have not responded since they failed.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = usize> {
        self.unconfirmed.iter().copied()
    }

    /// Whether the latest metadata names no leader for the partition.
    pub(super) fn is_offline(&self, partition: usize) -> bool {
        self.offline[partition]
    }

    /// Returns a counter that changes whenever a partition loses or regains its leader.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Forgets the partition's leader if that leader is broker `node`.
    pub(super) fn lose(&mut self, partition: usize, node: usize) {
        if self.of[partition] == Some(node) {
            (self.of[partition], self.found_ns[partition]) = (None, u64::MAX);
            let at = self.led[node].partition_point(|led| *led < partition);
            self.led[node].remove(at);
            self.suspects.insert(node);
            self.unconfirmed.insert(node);
            self.version += 1;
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

    /// Returns the broker index of the partition's leader.
    pub(super) fn of(&self, partition: usize) -> Option<usize> {
        self.of[partition]
    }

    /// Returns the epoch of the leader that [`Leaders::of`] names.
    pub(super) fn epoch(&self, partition: usize) -> i32 {
        self.epochs[partition]
    }

    /// The node ID of each partition's leader.
    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = Option<i32>> {
        self.of.iter().map(|leader| leader.map(|node| self.nodes[node].0))
    }

    /// The node ID and address of each broker.
    pub(super) fn brokers(&self) -> &[(i32, String)] {
        &self.nodes
    }

    /// Returns the partitions that broker `node` leads.
    pub(super) fn led(&self, node: usize) -> &[usize] {
        &self.led[node]
    }

    /// The partitions within `range` that a broker leads.
    pub(super) fn led_within(&self, node: usize, range: &Range<usize>) -> &[usize] {
        let led = self.led(node);
        &led[led.partition_point(|p| *p < range.start)..led.partition_point(|p| *p < range.end)]
    }

    /// Returns the number of brokers, including those that lead no partition.
    pub(super) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Returns a broker's `host:port`.
    pub(super) fn address(&self, node: usize) -> &str {
        &self.nodes[node].1
    }

    /// Returns whether there are several brokers, so that failover is possible.
    pub(super) fn are_several(&self) -> bool {
        self.nodes.len() > 1
    }

    /// Returns whether a partition's error calls for a metadata refresh and a retry. Even a single broker can respond
    /// that it is not the leader, or has another leader epoch, while it moves the partition to another core.
    pub(super) fn may_have_moved(&self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {
                true
            }
            _ => self.are_several() && code.is_retriable(),
        }
    }

    /// Returns whether any partition has no leader.
    pub(super) fn are_missing(&self) -> bool {
        self.led.iter().map(Vec::len).sum::<usize>() < self.of.len()
    }

    /// Returns the number of partitions that lost their leader at least once.
    pub(super) fn changed(&self) -> usize {
        self.found_ns.iter().filter(|found_ns| **found_ns > 0).count()
    }

    /// Returns whether the partition lost its leader, and had not yet found its current leader at `due_ns`.
    pub(super) fn were_missed(&self, partition: usize, due_ns: u64) -> bool {
        due_ns <= self.found_ns[partition]
    }

    /// Returns the addresses of all brokers. Current leaders come first, because they are most likely to be up.
    pub(super) fn addresses(&self) -> Vec<String> {
        let (leading, others): (Vec<usize>, Vec<usize>) =
            (0..self.nodes()).partition(|node| !self.led[*node].is_empty());
        leading.into_iter().chain(others).map(|node| self.address(node).to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::Topics;

    fn view(leaders: &[i32], nodes: &[i32]) -> TopicsView {
        let nodes = nodes.iter().map(|id| (*id, format!("h:{id}"))).collect();
        TopicsView {
            topics: Topics::new(vec![Default::default()], leaders.len()),
            leaders: leaders.to_vec(),
            leader_epochs: vec![0; leaders.len()],
            nodes,
        }
    }

    #[test]
    fn a_single_broker_is_retried_only_after_a_move_between_its_cores() {
        let codes = [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas];
        for (nodes, retries) in [(&[1][..], [true, false]), (&[1, 2][..], [true, true])] {
            let leaders = Leaders::new(&view(&[1], nodes)).expect("leaders");
            assert_eq!(codes.map(|code| leaders.may_have_moved(code)), retries);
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
    fn a_failed_broker_leads_again_only_after_it_has_responded() {
        let unchanged = view(&[1, 2], &[1, 2]);
        let mut leaders = Leaders::new(&unchanged).expect("leaders");
        leaders.lose(0, 0);
        assert!(!leaders.learn(&view(&[-1, 2], &[2]), 5) && leaders.is_offline(0));
        assert!(!leaders.learn(&unchanged, 6) && !leaders.is_offline(0) && leaders.unconfirmed().eq([0]));
        leaders.confirm(0);
        assert!(leaders.learn(&unchanged, 7) && leaders.of(0) == Some(0));
    }

    #[test]
    fn addresses_list_current_leaders_first() {
        let mut leaders = Leaders::new(&view(&[1, 2], &[1, 2])).expect("leaders");
        leaders.lose(0, 0);
        assert_eq!(leaders.addresses(), ["h:2", "h:1"]);
        assert!(Leaders::new(&view(&[1, 7], &[1])).is_err(), "broker 7 has no address");
    }
}
