//! Tests `ringlog topic alter` and `describe`.

use crate::commands::World;
use crate::harness::{directory, until};

#[test]
fn topic_settings_are_altered_and_described() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2", "-c", "retention.ms=1000"]);
    let out = world.ok(&["topic", "alter", "orders", "-c", "retention.ms=60000", "-c", "segment.ms=3600000"]);
    assert_eq!(out, "altered orders\n");
    let described = world.json(&["topic", "describe", "orders"]);
    let configs = &described["topics"][0]["configs"];
    assert_eq!(
        (&configs["retention.ms"]["value"], &configs["retention.ms"]["default"]),
        (&"60000".into(), &false.into())
    );
    world.ok(&["topic", "alter", "orders", "--delete-config", "retention.ms"]);
    let table = world.ok(&["topic", "describe", "orders"]);
    assert!(!table.contains("retention.ms") && table.contains("segment.ms"), "{table}");
    world.refused(&["topic", "alter", "orders"], 2, "--partitions");
    world.refused(&["topic", "alter", "none", "-c", "retention.ms=1"], 1, "UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn only_a_tiered_topic_is_described_with_its_tiers() {
    let bucket = directory();
    let url = format!("tiering.url=file://{}", bucket.path().display());
    let world = World::with(
        "0",
        &[&url, "remote.log.manager.task.interval.ms=20", "log.retention.check.interval.ms=20"],
    );
    world.topic("orders", &[5]);
    let partition = || world.json(&["topic", "describe", "orders"])["topics"][0]["partitions"][0].take();
    assert_eq!(partition().get("upload_lag"), None);
    assert!(!world.ok(&["topic", "describe", "orders"]).contains("UPLOAD LAG"));

    world.ok(&["topic", "alter", "orders", "-c", "remote.storage.enable=true"]);
    let local = partition();
    assert!(local["last_tiered_offset"].is_null() && local["upload_lag"] == 5, "{local}");

    world.ok(&["topic", "alter", "orders", "-c", "local.retention.ms=1"]);
    until("the local log is deleted", || partition()["local_start_offset"] == 5);
    let remote = partition();
    assert!(
        remote["start_offset"] == 0 && remote["last_tiered_offset"] == 4 && remote["upload_lag"] == 0,
        "{remote}"
    );
    assert!(world.ok(&["topic", "describe", "orders"]).contains("UPLOAD LAG"));
}

#[test]
fn partition_count_can_only_increase() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2"]);
    let count =
        || world.json(&["topic", "describe", "orders"])["topics"][0]["partitions"].as_array().map(Vec::len);
    world.ok(&["topic", "alter", "orders", "--partitions", "5", "--dry-run"]);
    assert_eq!(count(), Some(2));
    world.ok(&["topic", "alter", "orders", "--partitions", "5"]);
    assert_eq!(count(), Some(5));
    world.refused(&["topic", "alter", "orders", "--partitions", "4"], 1, "INVALID_PARTITIONS");
    assert_eq!(world.json(&["topic", "list"])["topics"][0]["partitions"], 5);
}

#[test]
fn records_are_deleted_before_an_offset_a_timestamp_or_the_end() {
    let world = World::start();
    world.topic("orders", &[5, 3]);
    let starts = || {
        let described = world.json(&["topic", "describe", "orders"]);
        let rows = described["topics"][0]["partitions"].as_array().expect("rows").clone();
        rows.iter().map(|r| r["start_offset"].as_i64().expect("a number")).collect::<Vec<_>>()
    };
    let alter =
        |args: &[&str]| world.ok(&[&["topic", "alter", "orders", "--delete-records-before"], args].concat());
    world.refused(&["topic", "alter", "orders", "--delete-records-before", "0:2"], 2, "--yes");
    world.refused(
        &["topic", "alter", "orders", "--yes", "--delete-records-before", "2"],
        2,
        "PARTITION:OFFSET",
    );
    world.refused(
        &["topic", "alter", "orders", "--yes", "--delete-records-before", "1:4"],
        1,
        "OFFSET_OUT_OF_RANGE",
    );
    let shown = alter(&["0:2", "--dry-run"]);
    assert!(shown.contains("would alter orders"), "{shown}");
    assert_eq!(starts(), [0, 0]);
    alter(&["0:2", "--yes"]);
    assert_eq!(starts(), [2, 0]);
    // The records' timestamps are 1 s, 2 s and so on after the Unix epoch.
    alter(&["@1970-01-01T00:00:02", "--yes"]);
    assert_eq!(starts(), [2, 1]);
    alter(&["end", "--yes"]);
    assert_eq!(starts(), [5, 3]);
    assert_eq!(world.ok(&["consume", "-t", "orders", "-e"]), "");
}

#[test]
fn higher_of_two_delete_offsets_for_a_partition_wins() {
    let world = World::start();
    world.topic("orders", &[5]);
    let twice =
        ["topic", "alter", "orders", "--delete-records-before", "3", "--delete-records-before", "1", "--yes"];
    let altered = world.json(&twice);
    let deleted = altered["records_deleted"].as_array().expect("a list");
    assert_eq!(deleted.len(), 1, "{altered}");
    assert_eq!((&deleted[0]["old_start_offset"], &deleted[0]["new_start_offset"]), (&0.into(), &3.into()));
}

#[test]
fn topic_changes_wait_for_the_mutation_quota() {
    let world = World::start();
    world.ok(&["quota", "set", "--default", "client-id", "controller_mutation_rate=5"]);

    // The first topic exceeds the quota's burst, so every later change is throttled at first.
    world.ok(&["topic", "create", "large", "-p", "65"]);
    world.ok(&["topic", "create", "small", "-p", "5"]);
    world.ok(&["topic", "alter", "small", "--partitions", "10"]);
    world.ok(&["topic", "delete", "small", "--yes"]);
}
