//! Combines the brokers' reports of slowdowns, to find the brokers that are to blame.

use std::collections::BTreeMap;

use base::{Instant, NodeId};

use super::slowdown::{Slowdown, SlowdownCause};

/// The slowdowns that all brokers have recently reported.
#[derive(Debug, Default)]
pub struct SlowdownReports {
    /// When each report expires, by slowdown and reporting broker.
    expiries: BTreeMap<(Slowdown, NodeId), Instant>,
}

impl SlowdownReports {
    /// Records a report that is valid `until` the given time.
    pub fn record(&mut self, reporter: NodeId, slowdown: Slowdown, until: Instant) {
        self.expiries.insert((slowdown, reporter), until);
    }

    /// Whether any broker currently reports this slowdown.
    #[must_use]
    pub fn contains(&self, slowdown: Slowdown, now: Instant) -> bool {
        let mut reports = self.expiries.range((slowdown, NodeId(i32::MIN))..=(slowdown, NodeId(i32::MAX)));
        reports.any(|(_, until)| now < *until)
    }

    /// Whether a broker reports a hung shard or a slow disk, or is the only one that leaders find far slower than others.
    #[must_use]
    pub fn is_slow(&self, broker: NodeId, now: Instant) -> bool {
        let is_reported = |cause| self.contains(Slowdown { broker, cause }, now);
        let mut far_slower =
            self.current(now).filter(|(slowdown, _)| slowdown.cause == SlowdownCause::FarSlower);

        is_reported(SlowdownCause::HungShard)
            || is_reported(SlowdownCause::SlowDisk)
            || is_reported(SlowdownCause::FarSlower)
                && far_slower.all(|(slowdown, _)| slowdown.broker == broker)
    }

    /// The brokers that slow producers down, each with its most serious cause.
    #[must_use]
    pub fn blamed(&self, now: Instant) -> Vec<Slowdown> {
        let shared = self.shared_broker(now);
        let blame = |(slowdown, _): (Slowdown, NodeId)| match shared {
            Some(broker) if slowdown.cause == SlowdownCause::Saturated => Slowdown { broker, ..slowdown },
            _ => slowdown,
        };

        let mut blamed: Vec<_> = self.current(now).map(blame).collect();
        blamed.sort_unstable();
        blamed.dedup_by_key(|slowdown| slowdown.broker);
        blamed
    }

    /// The only broker that is part of every slow pair of leader and follower. A leader cannot tell its own narrow link from
    /// slow followers, so it reports them all.
    fn shared_broker(&self, now: Instant) -> Option<NodeId> {
        let mut pairs = self.current(now).filter_map(|(slowdown, leader)| match slowdown.cause {
            SlowdownCause::Saturated => Some([leader, slowdown.broker]),
            // The leader has a much faster follower, so it is not the cause.
            SlowdownCause::FarSlower => Some([slowdown.broker; 2]),
            _ => None,
        });

        let mut shared = pairs.next()?.to_vec();
        for pair in pairs {
            shared.retain(|broker| pair.contains(broker));
        }

        shared.dedup();
        if let [broker] = shared[..] { Some(broker) } else { None }
    }

    fn current(&self, now: Instant) -> impl Iterator<Item = (Slowdown, NodeId)> {
        self.expiries.iter().filter(move |(_, until)| now < **until).map(|(report, _)| *report)
    }
}

#[cfg(test)]
mod tests {
    use super::SlowdownCause::{FarSlower, FullDisk, Saturated};
    use super::*;

    const NOW: Instant = Instant(1);
    const EXPIRY: Instant = Instant(2);

    /// Each report has a reporter, the broker that it names, and a cause.
    fn reports_of(list: &[(i32, i32, SlowdownCause)]) -> SlowdownReports {
        let mut reports = SlowdownReports::default();
        for &(reporter, broker, cause) in list {
            reports.record(NodeId(reporter), Slowdown { broker: NodeId(broker), cause }, EXPIRY);
        }
        reports
    }

    fn blamed_for(pairs: &[(i32, i32)]) -> Vec<i32> {
        let list: Vec<_> = pairs.iter().map(|&(leader, follower)| (leader, follower, Saturated)).collect();
        reports_of(&list).blamed(NOW).iter().map(|slowdown| slowdown.broker.0).collect()
    }

    #[test]
    fn the_broker_in_every_slow_pair_is_blamed_whether_it_leads_or_follows() {
        assert_eq!(blamed_for(&[(1, 3), (2, 3)]), [3]);
        assert_eq!(blamed_for(&[(3, 1), (3, 2)]), [3]);
        assert_eq!(blamed_for(&[(1, 3), (3, 2)]), [3]);
        assert_eq!(blamed_for(&[(1, 3), (2, 3), (3, 1), (3, 2)]), [3]);
    }

    #[test]
    fn the_followers_are_blamed_unless_exactly_one_broker_is_shared() {
        assert_eq!(blamed_for(&[(1, 3)]), [3]);
        assert_eq!(blamed_for(&[(1, 3), (3, 1)]), [1, 3]);
        assert_eq!(blamed_for(&[(1, 2), (3, 4)]), [2, 4]);
        assert_eq!(blamed_for(&[(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)]), [1, 2, 3]);
    }

    #[test]
    fn a_shared_broker_keeps_its_most_serious_cause_and_hides_no_other_fault() {
        let reports = reports_of(&[(1, 3, FarSlower), (3, 2, Saturated), (4, 4, FullDisk)]);
        let expected =
            [(3, FarSlower), (4, FullDisk)].map(|(id, cause)| Slowdown { broker: NodeId(id), cause });

        assert_eq!(reports.blamed(NOW), expected);
        assert_eq!(reports.blamed(EXPIRY), []);
    }

    #[test]
    fn a_leader_with_a_far_slower_follower_is_not_blamed_for_another_follower() {
        let blamed = reports_of(&[(1, 3, FarSlower), (1, 2, Saturated)]).blamed(NOW);
        assert_eq!(Vec::from_iter(blamed.iter().map(|slowdown| slowdown.broker.0)), [2, 3]);
    }

    #[test]
    fn a_far_slower_broker_is_slow_everywhere_only_if_no_other_is_accused() {
        assert!(reports_of(&[(1, 3, FarSlower), (2, 3, FarSlower)]).is_slow(NodeId(3), NOW));
        assert!(!reports_of(&[(1, 3, FarSlower), (3, 1, FarSlower)]).is_slow(NodeId(3), NOW));
        assert!(!reports_of(&[(1, 3, Saturated)]).is_slow(NodeId(3), NOW));
    }
}
