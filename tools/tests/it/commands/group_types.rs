//! Share groups and streams groups in `ringlog group`, the metrics and the admin pages.

use serde_json::json;
use wire::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use wire::streams_group_heartbeat::{Subtopology, Topology};
use wire::{
    ErrorCode, Message, Reader, metadata, share_fetch, share_group_heartbeat, streams_group_heartbeat,
};

use crate::commands::World;
use crate::harness::{Client, batch, page, samples, until};

fn start() -> World {
    World::with("0", &["admin.listen=127.0.0.1:0", "group.streams.initial.rebalance.delay.ms=0"])
}

fn decode<'a, M: Message<'a>>(version: i16, bytes: &'a [u8]) -> M {
    M::decode(version, &mut Reader::new(bytes)).unwrap()
}

fn await_page(world: &World, group: &str, texts: [&str; 2]) {
    until("the group's page", || {
        let html = page(world.broker.admin().unwrap(), &format!("/group?name={group}"));
        texts.iter().all(|text| html.contains(text))
    });
}

fn share_heartbeats(client: &mut Client, member_epoch: i32) {
    for member_id in ["worker-a", "worker-b"] {
        let subscribed_topic_names = (member_epoch == 0).then(|| vec!["jobs"]);
        let request = share_group_heartbeat::Request {
            group_id: "queue",
            member_id,
            member_epoch,
            rack_id: None,
            subscribed_topic_names,
        };
        let bytes = client.call(1, &request);
        assert_eq!(decode::<share_group_heartbeat::Response<'_>>(1, &bytes).error_code, ErrorCode::None);
    }
}

/// Acquires all records and accepts offsets 2 and 3. The session stays open.
fn accept_two_records(client: &mut Client) {
    let bytes = client.call(12, &metadata::Request { topics: None, ..Default::default() });
    let topics = decode::<metadata::Response<'_>>(12, &bytes).topics;
    let topic_id = topics.iter().find(|topic| !topic.is_internal).unwrap().topic_id;
    let accepted = AcknowledgementBatch { first_offset: 2, last_offset: 3, acknowledge_types: vec![1] };
    for (share_session_epoch, max_wait_ms, acknowledgement_batches) in
        [(0, 15_000, vec![]), (1, 0, vec![accepted])]
    {
        let partitions = vec![FetchPartition { partition_index: 0, acknowledgement_batches }];
        let request = share_fetch::Request {
            group_id: Some("queue"),
            member_id: Some("worker-a"),
            share_session_epoch,
            max_wait_ms,
            min_bytes: 1,
            max_records: 10,
            batch_size: 10,
            topics: vec![FetchTopic { topic_id, partitions }],
            ..Default::default()
        };
        assert_eq!(
            decode::<share_fetch::Response<'_>>(1, &client.call(1, &request)).error_code,
            ErrorCode::None
        );
    }
}

#[test]
fn a_share_group_is_reset_and_its_lag_omits_finished_records() {
    let world = start();
    let mut client = world.broker.client();
    world.topic("jobs", &[0]);
    client.produce("jobs", 0, -1, &batch(&[b"0", b"1", b"2", b"3", b"4", b"5"]));
    world.ok(&["group", "reset-offsets", "queue", "--share", "-t", "jobs", "--to-offset", "1", "--execute"]);
    share_heartbeats(&mut client, 0);
    accept_two_records(&mut client);

    let group = world.await_group("queue", "Stable", 2);
    let row = &group["partitions"][0];
    assert_eq!(json!([group["type"], row["committed_offset"], row["lag"]]), json!(["share", 1, 3]));
    assert_eq!(row["members"], json!(["worker-a", "worker-b"]));
    assert!(world.ok(&["group", "describe", "queue"]).contains("#1,#2"));
    until("a scrape with lag", || world.broker.metrics().contains("ringlog_group_lag{"));
    assert_eq!(samples(&world.broker.metrics(), "ringlog_group_lag"), [3.0]);
    assert_eq!(world.broker.counted("share_sessions"), 1);
    await_page(&world, "queue", ["worker-b", "Start offset"]);

    let shift = ["group", "reset-offsets", "queue", "--all-topics", "--shift-by", "1", "--execute"];
    world.refused(&shift, 1, "only an empty group");
    share_heartbeats(&mut client, -1);
    world.ok(&shift);
    assert_eq!(world.await_group("queue", "Empty", 0)["lag"], 4);
    world.ok(&["group", "delete", "queue", "--yes"]);
    world.refused(&["group", "describe", "queue"], 1, "GROUP_ID_NOT_FOUND");
}

#[test]
fn a_streams_group_shows_its_tasks_and_their_input_partitions() {
    let world = start();
    world.topic("large", &[1, 1]);
    world.topic("small", &[1]);
    let reset = ["group", "reset-offsets", "app", "-t", "large", "--to-earliest", "--execute"];
    world.ok(&reset);
    let merge =
        Subtopology { subtopology_id: "0", source_topics: vec!["large", "small"], ..Default::default() };
    let leave = streams_group_heartbeat::Request {
        group_id: "app",
        member_id: "thread-a",
        member_epoch: -1,
        ..Default::default()
    };
    let join = streams_group_heartbeat::Request {
        member_epoch: 0,
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![merge] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process"),
        ..leave.clone()
    };
    let mut client = world.broker.client();
    assert_eq!(
        decode::<streams_group_heartbeat::Response<'_>>(0, &client.call(0, &join)).error_code,
        ErrorCode::None
    );

    let group = world.await_group("app", "Stable", 1);
    assert_eq!(group["members"][0]["partitions"], json!({"large": [0, 1], "small": [0]}));
    assert_eq!(group["lag"], 2);
    assert!(world.ok(&["group", "describe", "app"]).contains("active tasks: 0_0 0_1"));
    assert!(world.ok(&["group", "list", "--type", "streams"]).contains("app"));
    assert!(!world.ok(&["group", "list", "--type", "share,classic"]).contains("app"));
    await_page(&world, "app", ["thread-a", "Active tasks"]);

    world.refused(&reset, 1, "only an empty group");
    client.call(0, &leave);
    world.refused(&[&reset[..], &["--share"]].concat(), 1, "is a streams group");
    world.ok(&reset);
    world.ok(&["group", "delete", "app", "--yes"]);
}
