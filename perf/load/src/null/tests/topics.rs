//! Several topics, and requests that carry many partitions.

use client::Client;
use client::setup::create_topic;

use super::*;
use crate::provision;

fn start() -> (NullBroker, Plan, Client) {
    let broker =
        NullBroker::launch(Options { keep: true, extra_threads: 2, ..Options::default() }).expect("a broker");
    let plan = Plan { topics: 4, ..plan(&broker) };
    let client = Client::connect(&broker.address(), &plan.access).expect("a connection");
    (broker, plan, client)
}

#[track_caller]
pub(super) fn run_clean(plan: &Plan) -> u64 {
    let outcome = run(plan, &AtomicBool::new(false), &mut |_| {}).expect("a run");
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    assert_eq!(
        outcome.findings,
        DataCheckCounts { read: outcome.records_sent, ..DataCheckCounts::default() }
    );
    outcome.records_sent
}

/// Returns the largest number of partitions in any Produce request, for a producer that writes to 4 topics with 3
/// partitions each.
fn widest_request(change: impl FnOnce(&mut Plan)) -> usize {
    let (broker, mut plan, _) = start();
    (plan.producers, plan.bytes_max) = (1, 200_000);
    // The byte limit ends the run.
    plan.duration = Duration::from_secs(60);
    change(&mut plan);
    run_clean(&plan);
    // Skip the first request, which writes one record to every partition before the load.
    let state = broker.shared.state();
    *state.request_widths[1..].iter().max().expect("requests")
}

#[test]
fn a_request_carries_several_partitions_only_up_to_the_request_size() {
    let keyed = |request_bytes| {
        widest_request(|plan| {
            (plan.keys, plan.key_spread, plan.batch_records) = (12, KeySpread::RoundRobin, 12);
            (plan.codec, plan.request_bytes) = (Codec::Lz4, request_bytes);
        })
    };
    assert_eq!([None, Some(1), Some(1 << 20)].map(keyed), [1, 1, 12]);
    let closed = |request_bytes| {
        widest_request(|plan| (plan.pace, plan.request_bytes) = (Pace::Closed, request_bytes))
    };
    assert_eq!([None, Some(10_000), Some(1 << 20)].map(closed), [1, 5, 12]);
}

#[test]
fn a_backlog_without_keys_is_sent_in_large_requests() {
    let widest = widest_request(|plan| {
        (plan.batch_records, plan.depth, plan.request_bytes) = (1_000, 1, Some(10_000))
    });
    assert_eq!(widest, 5);
}

#[test]
fn a_failed_creation_deletes_exactly_the_topics_that_it_created() {
    let (broker, plan, mut client) = start();
    create_topic(&mut client, "load-250", 1, 1, &[]).expect("a topic");
    let error = provision::create(&mut client, &Plan { topics: 500, ..plan }, &AtomicBool::new(false));
    assert!(error.expect_err("a topic exists").to_string().contains("load-250"));
    let remaining: Vec<String> =
        broker.shared.state().topics.iter().map(|topic| topic.name.clone()).collect();
    assert_eq!(remaining, ["load-250"]);
}

#[test]
fn consumers_of_existing_topics_start_at_the_end_offsets() {
    let (_broker, mut plan, mut client) = start();
    (plan.producers, plan.idempotence, plan.threads) = (40, true, 2);
    let first = run_clean(&plan);
    let second = run_clean(&Plan { existing_topic: true, ..plan.clone() });
    let view = provision::await_leaders(&mut client, &plan).expect("leaders");
    let ends = provision::end_offsets(&view, &plan.access).expect("offsets");
    assert_eq!((ends.len(), ends.iter().sum::<i64>() as u64), (12, first + second));
}

#[test]
fn existing_topics_must_exist_and_have_the_same_partition_count() {
    let (_broker, _, mut client) = start();
    for (name, partitions) in [("a", 7), ("b", 7), ("c", 2)] {
        create_topic(&mut client, name, partitions, 1, &[]).expect("a topic");
    }
    let mut count = |names: [&str; 2]| {
        provision::existing_partitions(&mut client, &names.map(str::to_owned))
            .map_err(|error| error.to_string())
    };
    assert_eq!(count(["a", "b"]), Ok(7));
    assert!(count(["a", "c"]).is_err_and(|error| error.contains("it has 2 partitions")));
    assert!(count(["a", "d"]).is_err_and(|error| error.contains("topic d: UNKNOWN_TOPIC")));
}
