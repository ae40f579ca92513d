//! What each broker has to tell comes to the one that leads the audit topic.

use wire::ErrorCode;

use super::{BROKERS, Cluster, SETTLED};

#[test]
fn events_are_kept_that_reach_the_leader_of_a_new_audit_topic_before_it_knows_of_that() {
    for seed in 0..6 {
        let cluster = Cluster::found_with(seed, (BROKERS, BROKERS), &[("ringlog.audit.topic", "audit")]);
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
