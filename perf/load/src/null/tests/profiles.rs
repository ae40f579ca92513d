//! The batches of a topic profile with `batch-records`.

use std::sync::Arc;

use super::*;
use crate::profile::{Distribution, TopicProfile, TopicProfiles};

/// The number of 100-byte records that fit into the plan's batch size.
const FULL: i32 = 17;

/// Sends about 600 records, 4 at a time. Returns the largest number of records in any batch, and the largest number
/// of partitions in any request.
fn largest_batch_and_request(burst_batches: usize, change: impl FnOnce(&mut Plan)) -> (i32, usize) {
    let exactly = |value| Distribution::new(Sizes { min: value, max: value }, Vec::new());
    let profile = TopicProfile {
        name: None,
        partitions: 3,
        weight: 1.0,
        partition_weights: Vec::new(),
        producers: 1,
        sizes: exactly(100),
        batch_records: Some(exactly(4)),
        burst_batches,
        codec: Codec::Lz4,
        random_share: Some(0.5),
    };
    let broker = NullBroker::launch(Options { keep: true, ..Options::default() }).expect("a broker");
    let mut plan = Plan {
        profiles: Some(Arc::new(TopicProfiles::new(vec![profile]))),
        producers: 1,
        request_bytes: Some(1 << 20),
        // The byte limit ends the run.
        bytes_max: 60_000,
        duration: Duration::from_secs(60),
        ..plan(&broker)
    };
    change(&mut plan);
    super::topics::run_clean(&plan);
    let state = broker.shared.state();
    let batches = state.topics[0].partitions.iter().flat_map(|log| &log.batches);
    let records = batches.map(|batch| BatchHeader::peek(&batch.bytes).expect("a header").record_count());
    // Skip the first request, which writes one record to every partition before the load.
    (records.max().expect("batches"), *state.request_widths[1..].iter().max().expect("requests"))
}

#[test]
fn batches_keep_their_configured_record_count_if_the_connection_is_not_busy() {
    let pace = Pace::Open { records_per_s: 1e6, arrivals: Arrivals::Fixed };
    let found =
        largest_batch_and_request(1, |plan| (plan.pace, plan.depth, plan.bytes_max) = (pace, 1_000, 10_000));
    assert_eq!(found, (4, 1));
}

#[test]
fn the_batches_of_a_burst_share_a_request() {
    let pace = Pace::Open { records_per_s: 1e6, arrivals: Arrivals::Fixed };
    let found =
        largest_batch_and_request(2, |plan| (plan.pace, plan.depth, plan.bytes_max) = (pace, 1_000, 10_000));
    assert_eq!(found, (4, 2));
}

#[test]
fn batches_fill_up_and_share_requests_on_a_busy_connection() {
    let found = largest_batch_and_request(1, |plan| (plan.depth, plan.rtt) = (1, Duration::from_millis(20)));
    assert_eq!(found, (FULL, 3));
}

#[test]
fn the_maximum_rate_is_measured_with_full_batches() {
    assert_eq!(largest_batch_and_request(1, |plan| plan.pace = Pace::Closed).0, FULL);
}
