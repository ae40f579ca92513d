//! Topology validation, partition counts and limits.

use std::time::Duration;

use coordinator::group::{GroupError, StreamsStatus};
use wire::streams_group_heartbeat::{CopartitionGroup, Request, Subtopology};

use super::client::*;

fn copartitioned(sources: &[i16], repartitions: &[i16]) -> Vec<CopartitionGroup> {
    vec![CopartitionGroup {
        source_topics: sources.to_vec(),
        repartition_source_topics: repartitions.to_vec(),
        ..Default::default()
    }]
}

/// A foreign-key join, whose subtopologies feed each other, and an aggregation of its result.
fn foreign_key_join() -> Vec<Subtopology<'static>> {
    let side = |id, source, input, sinks: &[&'static str]| Subtopology {
        repartition_source_topics: vec![internal(input, 0)],
        repartition_sink_topics: sinks.to_vec(),
        copartition_groups: copartitioned(&[0], &[0]),
        state_changelog_topics: vec![internal(source, 0)],
        ..reading(id, &[source])
    };
    let aggregate = Subtopology {
        repartition_source_topics: vec![internal("grouped", 0), internal("fixed", 3)],
        state_changelog_topics: vec![internal("store", 0)],
        ..reading("2", &[])
    };
    vec![
        side("0", "left", "responses", &["requests", "grouped", "fixed"]),
        side("1", "right", "requests", &["responses"]),
        aggregate,
    ]
}

#[test]
fn internal_topics_get_derived_partition_counts_and_must_exist_before_assignment() {
    let mut world = start(with_standbys(0));
    let request = join_request("a", foreign_key_join());
    assert_eq!(
        statuses(&send(&mut world, &request).unwrap().body),
        [StreamsStatus::MissingSourceTopics as i8]
    );

    let mut topics = vec![("left", 2), ("right", 8)];
    world.topics(&topics);
    let response = send(&mut world, &request).unwrap();
    assert_eq!(statuses(&response.body), [StreamsStatus::MissingInternalTopics as i8]);
    assert_eq!(describe(&world).group_state, "NotReady");
    topics.extend(response.topics_to_create.iter().map(|topic| (&*topic.name, topic.partitions)));
    assert_eq!(topics[2..], [("fixed", 3), ("grouped", 8), ("requests", 8), ("responses", 2), ("store", 8)]);

    let mut world = reload(world, 0);
    world.topics(&topics);
    let reordered = join_request("a", foreign_key_join().into_iter().rev().collect());
    let tasks = send(&mut world, &reordered).unwrap().body.active_tasks.unwrap();
    assert_eq!(tasks.iter().map(|ids| ids.partitions.len()).collect::<Vec<_>>(), [2, 8, 8]);
}

#[test]
fn existing_repartition_topic_keeps_its_partition_count_unless_used_in_a_join() {
    let mut world = start(with_standbys(0));
    let request = join_request("a", foreign_key_join());
    let mismatch = vec![StreamsStatus::IncorrectlyPartitionedTopics as i8];
    for (responses, expected) in [(8, mismatch), (2, Vec::new())] {
        world.topics(&[
            ("left", 2),
            ("right", 8),
            ("fixed", 3),
            ("grouped", 5),
            ("store", 5),
            ("requests", 8),
            ("responses", responses),
        ]);
        assert_eq!(statuses(&send(&mut world, &request).unwrap().body), expected);
    }
}

#[test]
fn tasks_are_revoked_while_a_changelog_does_not_match_its_source() {
    let mut world = start(with_standbys(0));
    let mut thread = StreamThread::new("a");
    thread.heartbeat(&mut world);
    world.topics(&[("orders", 7), ("totals", 6)]);
    world.pass(Duration::from_secs(2));
    assert_eq!(statuses(&thread.heartbeat(&mut world)), [StreamsStatus::IncorrectlyPartitionedTopics as i8]);
    assert!(thread.active.is_empty());
    world.topics(&[("orders", 7), ("totals", 7)]);
    thread.heartbeat(&mut world);
    assert_eq!(thread.active.len(), 7);
}

#[test]
fn unusable_partition_counts_are_reported_and_create_nothing() {
    let fixed = |partitions| Subtopology {
        repartition_source_topics: vec![internal("fixed", partitions)],
        ..aggregation()
    };
    for subtopology in [
        Subtopology { copartition_groups: copartitioned(&[0, 1], &[]), ..reading("0", &["orders", "users"]) },
        Subtopology { copartition_groups: copartitioned(&[0], &[0]), ..fixed(5) },
        fixed(20_001),
        fixed(i32::MAX),
    ] {
        let mut world = start(with_standbys(0));
        world.topics(&[("orders", 6), ("users", 2)]);
        let response = send(&mut world, &join_request("a", vec![subtopology])).unwrap();
        assert_eq!(statuses(&response.body), [StreamsStatus::IncorrectlyPartitionedTopics as i8]);
        assert!(response.topics_to_create.is_empty());
    }
}

#[test]
fn a_member_with_an_older_topology_gets_no_tasks() {
    let mut world = start(with_standbys(0));
    let mut threads = ["a", "b"].map(StreamThread::new);
    threads[0].join.topology.as_mut().unwrap().epoch = 1;
    settle(&mut world, &mut threads);
    assert_eq!(statuses(&threads[1].heartbeat(&mut world)), [StreamsStatus::StaleTopology as i8]);
    assert_eq!(threads[0].active.len(), 6);
}

#[test]
fn malformed_joins_are_rejected_and_store_nothing() {
    let mut world = start(with_standbys(0));
    let unfed = Subtopology {
        repartition_source_topics: vec![internal("loop", 0)],
        repartition_sink_topics: vec!["loop"],
        ..reading("1", &[])
    };
    let topologies = [
        vec![aggregation(), unfed],
        vec![aggregation(), reading("0", &["users"])],
        vec![aggregation(), reading("1", &["orders"])],
        vec![reading("0", &[])],
        vec![Subtopology { copartition_groups: copartitioned(&[-1], &[]), ..aggregation() }],
        vec![Subtopology { copartition_groups: copartitioned(&[0], &[0]), ..aggregation() }],
        vec![Subtopology { state_changelog_topics: vec![internal("totals", 6)], ..aggregation() }],
        vec![Subtopology { repartition_sink_topics: vec!["many"; 100_000], ..aggregation() }],
    ];
    for (case, topology) in topologies.into_iter().enumerate() {
        assert_eq!(
            send(&mut world, &join_request("a", topology)),
            Err(GroupError::StreamsInvalidTopology),
            "case {case}"
        );
    }
    let (valid, long) = (|| join_request("a", vec![aggregation()]), "x".repeat(70_000));
    let requests = [
        join_request("a", vec![Subtopology { source_topic_regex: vec![".*"], ..aggregation() }]),
        Request { topology: None, ..valid() },
        Request { standby_tasks: None, ..valid() },
        Request { rebalance_timeout_ms: -1, ..valid() },
        Request { member_epoch: 1, ..valid() },
        Request { process_id: Some(&long), ..valid() },
    ];
    for (case, request) in requests.iter().enumerate() {
        assert_eq!(send(&mut world, request), Err(GroupError::InvalidRequest), "case {case}");
    }
    assert_eq!((world.log.len(), world.coordinator.list().count()), (0, 0));
}
