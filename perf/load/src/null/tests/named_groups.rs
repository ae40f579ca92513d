//! Named groups with manually assigned partitions, which need no coordinator.

use std::sync::Arc;

use super::slices::{broker, two_workers};
use super::*;
use crate::group_plan::GroupPlan;
use crate::merge;
use crate::profile::{Distribution, TopicProfile, TopicProfiles};

const FAST: usize = 0;
const SLOW: usize = 1;

/// It would take the slow group most of an hour to process its records.
const PROCESSING_TIME: Duration = Duration::from_secs(1);

/// A fast group reads the topic `orders`, and a slow group the topic `clicks`.
fn fast_and_slow(broker: &NullBroker) -> Plan {
    let plan = plan(broker);
    let topic = |name: &str| TopicProfile {
        name: Some(name.to_owned()),
        partitions: 3,
        weight: 1.0,
        partition_weights: Vec::new(),
        producers: 1,
        sizes: Distribution::new(plan.sizes, Vec::new()),
        batch_records: None,
        burst_batches: 1,
        codec: Codec::None,
        random_share: None,
    };
    let group = |name: &str, topic: &str, processing_time| GroupPlan {
        name: Some(name.to_owned()),
        topics: vec![topic.to_owned()],
        processing_time,
        ..plan.unnamed_group()
    };

    Plan {
        profiles: Some(Arc::new(TopicProfiles::new(vec![topic("orders"), topic("clicks")]))),
        topics: 2,
        groups: 2,
        named_groups: vec![group("fast", "orders", Duration::ZERO), group("slow", "clicks", PROCESSING_TIME)],
        ..plan
    }
}

fn finished(plan: &Plan) -> Outcome {
    let outcome = run(plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    outcome
}

fn assert_each_record_read_once(outcome: &Outcome) {
    assert_eq!(
        outcome.findings,
        DataCheckCounts { read: outcome.records_sent, ..DataCheckCounts::default() }
    );
}

#[test]
fn a_slow_groups_backlog_is_checked_and_stays_out_of_the_other_figures() {
    let brokers = [broker(None), broker(None)];
    let plan = fast_and_slow(&brokers[0]);
    let merged = merge(two_workers(&fast_and_slow(&brokers[1]))).expect("one run");

    for outcome in [finished(&plan), merged] {
        assert_each_record_read_once(&outcome);

        let stats = outcome.named.as_ref().expect("named figures");
        let latency = |group: usize| stats.groups[group].latency.end_to_end.as_ref().expect("samples");
        assert_eq!(outcome.measured.latency.end_to_end.as_ref(), Some(latency(FAST)));
        assert_eq!(outcome.measured.counts.records_out, stats.groups[FAST].counts.records_out);
        assert_eq!(latency(FAST).len() + latency(SLOW).len(), outcome.records_planned);

        assert_eq!(stats.groups[FAST].calculated_samples, 0);
        assert!((1..=latency(SLOW).len()).contains(&stats.groups[SLOW].calculated_samples));

        // One of the two members has at least half of the records, and its last one waits for all the others.
        let waited_s = Duration::from_nanos(latency(SLOW).max()).as_secs();
        assert!(waited_s + 2 >= latency(SLOW).len() / 2, "{waited_s}");

        let lag = stats.lag(&plan, Some(SLOW), &plan.topic_keys(SLOW), outcome.measured.wall);
        let growth = stats.topics[1].counts.records_in as i64 - stats.groups[SLOW].counts.records_out as i64;
        assert!(lag[1].1 as i64 >= growth && lag[1].1 as i64 <= lag[0].1 as i64 + growth, "{lag:?}");
    }
}

#[test]
fn a_slow_group_finds_lost_duplicate_and_corrupt_records() {
    let found = |fault| {
        let outcome = finished(&fast_and_slow(&broker(Some(fault))));
        outcome.group_findings[&SLOW]
    };

    assert!(found(InjectedFault::Lose).lost > 0);
    assert!(found(InjectedFault::Flip).corrupt > 0);
    let repeated = found(InjectedFault::Repeat);
    assert!(repeated.duplicate > 0 && repeated.lost + repeated.redelivered == 0, "{repeated:?}");
}

#[test]
fn a_group_that_has_not_started_and_a_topic_without_a_group_are_read_after_the_load() {
    let broker = broker(None);
    let mut plan = fast_and_slow(&broker);
    plan.named_groups.truncate(1);
    plan.named_groups[FAST].start_delay = Duration::from_secs(3_600);
    plan.groups = 1;
    let outcome = finished(&plan);

    let read_by_group = outcome.group_findings[&FAST].read;
    let expected =
        DataCheckCounts { read: outcome.records_sent + read_by_group, ..DataCheckCounts::default() };
    assert_eq!(outcome.findings, expected);
    assert!(read_by_group > 0);
    assert_eq!(outcome.measured.counts.records_out, 0);
}
