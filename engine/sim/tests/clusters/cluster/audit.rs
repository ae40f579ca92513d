//! Tests that every broker's audit events reach the leader of the audit topic.

use wire::ErrorCode;

use super::{BROKERS, Cluster, SETTLED};

#[test]
fn audit_events_are_kept_if_they_arrive_before_the_leader_knows_the_topic() {
    for seed in 0..6 {
        let cluster =
            Cluster::bootstrap_with_settings(seed, (BROKERS, BROKERS), &[("ringlog.audit.topic", "audit")]);
        let names = ["first", "second", "third"];
        for (machine, name) in names.into_iter().enumerate() {
            assert_eq!(cluster.create(machine, name, 1), ErrorCode::None);
        }
        cluster.universe.pass(SETTLED);
        let told = cluster.consume("audit");
        let times = names.map(|name| told.iter().filter(|(_, event)| event.contains(name)).count());
        assert_eq!(times, [1, 1, 1], "seed {seed}: {told:?}");
    }
}
