//! The leader changes and rebalances that clients observed, in bounded memory.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The maximum number of events, which is as many as a chart can show. Above this limit, the two events of the same
/// kind that are closest in time are merged.
const EVENTS_MAX: usize = 100;

/// Observations this close together are one event, because clients notice a change at different times.
const SAME_EVENT_NS: u64 = 1_000_000_000;

/// A kind of cluster event that clients observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ClusterEventKind {
    /// Partitions moved to another leader.
    LeaderChange,
    /// Partitions lost their leader, and no other broker took over.
    LeaderUnavailable,
    /// Group members got new assignments.
    Rebalance,
}

/// Observations of one kind that were close in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// The kind of event.
    pub kind: ClusterEventKind,
    /// The period of the event. In an [`EventLog`], it is relative to the start of the measurement window.
    pub time_ns: Range<u64>,
    /// The number of affected partitions or, for a rebalance, the number of new assignments.
    pub count: u64,
    /// The former leaders.
    pub from: BTreeSet<i32>,
    /// The new leaders.
    pub to: BTreeSet<i32>,
}

impl ClusterEvent {
    /// Creates a rebalance event for one member's new assignment.
    pub(super) fn rebalance(time_ns: Range<u64>) -> ClusterEvent {
        ClusterEvent { kind: ClusterEventKind::Rebalance, time_ns, count: 1, from: [].into(), to: [].into() }
    }

    /// Returns the time between two events, or `None` if they are of different kinds, which are never joined.
    fn gap_ns(&self, later: &ClusterEvent) -> Option<u64> {
        (self.kind == later.kind).then(|| later.time_ns.start.saturating_sub(self.time_ns.end))
    }

    fn join(&mut self, later: &ClusterEvent, same_partitions: bool) {
        self.time_ns.end = self.time_ns.end.max(later.time_ns.end);
        self.count = if same_partitions {
            self.count.max(later.count)
        } else {
            self.count.saturating_add(later.count)
        };
        self.from.extend(&later.from);
        self.to.extend(&later.to);
    }
}

/// The cluster events in the measurement window, ordered by kind and then by time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct EventLog(Vec<ClusterEvent>);

impl EventLog {
    /// All events.
    pub fn iter(&self) -> impl Iterator<Item = &ClusterEvent> {
        self.0.iter()
    }

    /// Records the part of `event` that lies within the measurement `window`.
    pub(super) fn record(&mut self, event: ClusterEvent, window: &Range<u64>) {
        let (start, end) = (event.time_ns.start.max(window.start), event.time_ns.end.min(window.end));
        if start <= end {
            self.0.push(ClusterEvent { time_ns: start - window.start..end - window.start, ..event });
            // A leader that keeps timing out becomes unavailable again with every retry, so treat those events as
            // affecting the same partitions.
            self.compact(|kind| kind == ClusterEventKind::LeaderUnavailable);
        }
    }

    /// Adds the events of another thread or worker, which has its own group members but observes the same partitions.
    pub(super) fn add(&mut self, other: &EventLog) {
        self.0.extend_from_slice(&other.0);
        self.compact(|kind| kind != ClusterEventKind::Rebalance);
    }

    fn compact(&mut self, same_partitions: fn(ClusterEventKind) -> bool) {
        let events = &mut self.0;
        events.sort_by_key(|event| (event.kind, event.time_ns.start));
        events.dedup_by(|later, kept| {
            let is_same = kept.gap_ns(later).is_some_and(|ns| ns <= SAME_EVENT_NS);
            if is_same {
                kept.join(later, same_partitions(later.kind));
            }
            is_same
        });
        while events.len() > EVENTS_MAX {
            let gaps = (1..events.len()).filter_map(|at| Some((events[at - 1].gap_ns(&events[at])?, at)));
            let (_, at) = gaps.min().expect("there are more events than kinds");
            let later = events.remove(at);
            events[at - 1].join(&later, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ClusterEventKind::{LeaderChange, Rebalance};
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn log(events: impl IntoIterator<Item = (ClusterEventKind, u64, u64)>) -> EventLog {
        let mut log = EventLog::default();
        for (kind, start, end) in events {
            let event = ClusterEvent { kind, ..ClusterEvent::rebalance(start * SECOND..end * SECOND) };
            log.record(event, &(10 * SECOND..100_000 * SECOND));
        }
        log
    }

    #[test]
    fn merging_threads_counts_a_leader_change_once_but_sums_rebalances() {
        let mut sum =
            log([(Rebalance, 2, 3), (Rebalance, 8, 12), (LeaderChange, 20, 22), (LeaderChange, 20, 23)]);
        sum.add(&log([(Rebalance, 11, 13), (LeaderChange, 21, 24), (LeaderChange, 40, 41)]));
        let found = sum.iter().map(|e| (e.kind, e.time_ns.start / SECOND, e.time_ns.end / SECOND, e.count));
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(LeaderChange, 10, 14, 2), (LeaderChange, 30, 31, 1), (Rebalance, 0, 3, 2)]
        );
    }

    #[test]
    fn event_count_stays_bounded_and_rebalances_do_not_evict_a_leader_change() {
        let rebalances = (1..=1_440).map(|minute| (Rebalance, minute * 60, minute * 60 + 1));
        let day = log([(LeaderChange, 70, 71)].into_iter().chain(rebalances));
        assert_eq!((day.0.len(), day.iter().map(|event| event.count).sum()), (EVENTS_MAX, 1_441));
        assert_eq!((day.0[0].kind, day.0[0].count), (LeaderChange, 1));
    }
}
