//! Tests that segments roll by size, by the time span of their records, and when their index is full.

use std::path::Path;

use crate::harness::{Broker, batch_at};
use wire::ErrorCode;

/// A value size at which three batches fit in a 1 MiB segment.
const LARGE: usize = 300_000;

/// Returns the base offsets of the segments of the only topic.
fn bases(data: &Path) -> Vec<i64> {
    let mut topics = std::fs::read_dir(data.join("topics")).unwrap();
    let topic = topics.next().unwrap().unwrap().path();
    assert!(topics.next().is_none());
    let names =
        std::fs::read_dir(topic.join("0")).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap());
    let mut bases: Vec<i64> =
        names.filter_map(|n| n.strip_suffix(".log").map(|base| base.parse().unwrap())).collect();
    bases.sort_unstable();
    bases
}

/// Produces single-record `batches`, each given as a timestamp and a size, and asserts the base offsets of the
/// segments. Restarts the broker halfway, to check that the roll state is persisted.
#[track_caller]
fn check(configs: &[(&str, &str)], batches: &[(i64, usize)], expected: &[i64]) {
    let mut broker = Broker::start(&[]);
    broker.client().create_topic("t", 1, &[&[("retention.ms", "-1")], configs].concat());
    for (n, (timestamp, bytes)) in batches.iter().enumerate() {
        if n == batches.len() / 2 {
            broker.restart();
        }
        let batch = batch_at(*timestamp, &[&vec![7; *bytes]]);
        assert_eq!(broker.client().produce("t", 0, -1, &batch), (ErrorCode::None, n as i64));
    }
    broker.stop();
    assert_eq!(bases(broker.data()), expected);
}

#[test]
fn segment_rolls_before_it_would_exceed_segment_bytes() {
    check(&[("segment.bytes", "1048576")], &[(5, LARGE); 8], &[0, 3, 6]);
}

#[test]
fn segment_rolls_when_its_timestamps_span_more_than_segment_ms() {
    let times = [10_000, 10_500, 11_000, 11_001, 10_000, 12_001, 12_002, 13_002, 13_003];
    check(&[("segment.ms", "1000")], &times.map(|t| (t, 100)), &[0, 3, 6, 8]);
}

#[test]
fn segment_rolls_when_its_index_is_full() {
    // The index size is raised to its minimum of one block, which holds 512 entries. Every batch except a segment's
    // first gets an entry.
    let configs = [("segment.index.bytes", "36"), ("index.interval.bytes", "0")];
    check(&configs, &[(5, 100); 1030], &[0, 513, 1026]);
}
