//! Remembers which broker led each partition, and derives events from the changes.

use std::collections::BTreeMap;

use client::metadata::NO_LEADER;

use super::cluster_events::{ClusterEvent, ClusterEventKind};

#[derive(Clone, Copy, Debug)]
struct Leadership {
    /// The last known leader.
    leader: i32,
    /// The leader before `changed_ns`.
    previous: i32,
    changed_ns: u64,
    /// When the partition last regained a leader, after a leader change or an outage.
    found_ns: u64,
    /// When the leader's current failure began, or `None` if the leader is not failing.
    lost_ns: Option<u64>,
    /// Whether the partition had no leader when it was last checked.
    is_missing: bool,
    /// Whether the leader stopped responding or disappeared from the metadata, as opposed to only returning errors.
    is_unavailable: bool,
}

impl Leadership {
    fn new(leader: i32, previous: i32, changed_ns: u64) -> Leadership {
        Leadership {
            leader,
            previous,
            changed_ns,
            found_ns: changed_ns,
            lost_ns: None,
            is_missing: false,
            is_unavailable: false,
        }
    }

    /// If the leader is unavailable, returns the outage in the form that [`events`] takes.
    fn outage(&self) -> Option<(u64, i32, Option<i32>)> {
        self.is_unavailable.then_some((self.lost_ns?, self.leader, None))
    }
}

/// The node IDs of each partition's last two leaders, indexed by partition across all topics.
#[derive(Debug, Default)]
pub(super) struct LeaderHistory(Vec<Leadership>);

impl LeaderHistory {
    /// Returns the partition's leader at `at_ns`. A partition without a leader is attributed to its last leader.
    pub(super) fn leader_at(&self, partition: usize, at_ns: u64) -> i32 {
        let known = &self.0[partition];
        if at_ns < known.changed_ns { known.previous } else { known.leader }
    }

    /// Notes that the partition's leader has been failing since `since_ns`. The caller passes the time of the failed
    /// request, because a timeout detects the failure much later.
    pub(super) fn failing_since(&mut self, partition: usize, since_ns: u64) {
        let known = &mut self.0[partition];
        known.lost_ns = Some(since_ns.max(known.found_ns).min(known.lost_ns.unwrap_or(u64::MAX)));
    }

    /// Like [`Self::failing_since`], for a leader that does not respond or that metadata no longer names.
    pub(super) fn silent_since(&mut self, partition: usize, since_ns: u64) {
        self.failing_since(partition, since_ns);
        self.0[partition].is_unavailable = true;
    }

    /// Records the current leader of every partition. Returns events for the leader changes and outages that have
    /// just ended.
    pub(super) fn observe(
        &mut self,
        leaders: impl Iterator<Item = Option<i32>>,
        now_ns: u64,
    ) -> Vec<ClusterEvent> {
        let mut ended = Vec::new();
        for (partition, current) in leaders.enumerate() {
            if partition == self.0.len() {
                let leader = current.unwrap_or(NO_LEADER);
                self.0.push(Leadership::new(leader, leader, 0));
            }
            let known = &mut self.0[partition];
            match current {
                None => (known.lost_ns, known.is_missing) = (known.lost_ns.or(Some(now_ns)), true),
                Some(leader) if leader == known.leader => {
                    if std::mem::take(&mut known.is_missing) {
                        ended.extend(known.outage());
                        (known.found_ns, known.lost_ns, known.is_unavailable) = (now_ns, None, false);
                    }
                }
                Some(leader) => {
                    ended.push((known.lost_ns.unwrap_or(now_ns), known.leader, Some(leader)));
                    *known = Leadership::new(leader, known.leader, now_ns);
                }
            }
        }
        events(ended, now_ns)
    }

    /// The event for partitions whose leader is still missing or silent, if there are any.
    pub(super) fn unresolved(&self, now_ns: u64) -> Vec<ClusterEvent> {
        events(self.0.iter().filter_map(Leadership::outage), now_ns)
    }
}

/// Summarizes affected partitions as one event per kind. Each item gives the time at which a partition lost its
/// leader, that leader's node ID, and the new leader's node ID if there is one.
fn events(partitions: impl IntoIterator<Item = (u64, i32, Option<i32>)>, now_ns: u64) -> Vec<ClusterEvent> {
    let mut events = BTreeMap::new();
    for (lost_ns, from, to) in partitions {
        let kind =
            if to.is_some() { ClusterEventKind::LeaderChange } else { ClusterEventKind::LeaderUnavailable };
        let empty =
            || ClusterEvent { kind, time_ns: now_ns..now_ns, count: 0, from: [].into(), to: [].into() };
        let event = events.entry(kind).or_insert_with(empty);
        event.time_ns.start = event.time_ns.start.min(lost_ns);
        event.count += 1;
        event.from.insert(from);
        event.to.extend(to);
    }
    events.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::ClusterEventKind::{LeaderChange, LeaderUnavailable};
    use super::*;

    #[test]
    fn a_leader_that_returns_or_has_no_successor_is_not_a_change() {
        let brief = |events: Vec<ClusterEvent>| -> Vec<_> {
            events
                .into_iter()
                .map(|e| (e.kind, e.time_ns, e.count, Vec::from_iter(e.from), Vec::from_iter(e.to)))
                .collect()
        };
        let mut history = LeaderHistory::default();
        assert_eq!(history.observe([1, 1, 2, 3].map(Some).into_iter(), 0), []);
        (0..4).for_each(|partition| history.silent_since(partition, 10));
        assert_eq!(history.observe([None; 4].into_iter(), 10), []);
        assert_eq!(
            brief(history.observe([Some(2), Some(4), Some(2), None].into_iter(), 30)),
            [(LeaderChange, 10..30, 2, vec![1], vec![2, 4]), (LeaderUnavailable, 10..30, 1, vec![2], vec![])]
        );
        assert_eq!(brief(history.unresolved(50)), [(LeaderUnavailable, 10..50, 1, vec![3], vec![])]);
        assert_eq!([5, 29, 30].map(|at_ns| history.leader_at(1, at_ns)), [1, 1, 4]);
    }

    #[test]
    fn failure_start_is_never_earlier_than_when_the_leader_took_over() {
        let mut history = LeaderHistory::default();
        history.observe([Some(1)].into_iter(), 0);
        let starts = [(2, 30), (2, 60), (3, 90)].map(|(leader, now_ns)| {
            history.silent_since(0, 5);
            history.observe([None].into_iter(), now_ns - 1);
            history.observe([Some(leader)].into_iter(), now_ns)[0].time_ns.start
        });
        assert_eq!(starts, [5, 30, 60]);
    }
}
