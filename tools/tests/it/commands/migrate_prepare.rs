//! Tests the defaults, warnings and files of `ringlog migrate prepare`, and the offsets that `--finish` commits.

use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use crate::commands::World;
use crate::commands::migrate::Clusters;
use crate::harness::batch_at;

fn mirror_path(clusters: &Clusters) -> PathBuf {
    clusters.directory.path().join("mm2.properties")
}

fn mirror_text(clusters: &Clusters) -> String {
    std::fs::read_to_string(mirror_path(clusters)).expect("MirrorMaker's file")
}

#[track_caller]
fn prepare(clusters: &Clusters, args: &[&str]) -> Value {
    let out = clusters.migrate(&[&["prepare", "--json"], args].concat(), 0).out;
    serde_json::from_str(&out).expect("one JSON object")
}

/// Writes `end` records to a partition of `orders`, and deletes those before `start`.
fn fill(world: &World, partition: i32, start: usize, end: usize) {
    let batch = batch_at(1000, &vec![b"a".as_slice(); end]);
    assert_eq!(world.broker.client().produce("orders", partition, -1, &batch).0, wire::ErrorCode::None);
    trim(world, partition, start);
}

fn trim(world: &World, partition: i32, start: usize) {
    world.ok(&[
        "topic",
        "alter",
        "orders",
        "--delete-records-before",
        &format!("{partition}:{start}"),
        "--yes",
    ]);
}

fn commit(world: &World, group: &str, partitions: &str, position: &str) {
    world.ok(&["group", "reset-offsets", group, "-t", partitions, position, "--execute"]);
}

#[test]
fn the_default_codec_is_one_that_the_consumers_can_read() {
    let clusters = Clusters::start();
    clusters.source.ok(&["topic", "create", "packed", "-p", "1"]);
    for (orders, packed, expected) in [
        ("producer", "producer", "gzip"),
        ("producer", "zstd", "gzip"),
        ("lz4", "zstd", "gzip"),
        ("lz4", "lz4", "lz4"),
    ] {
        clusters.source.ok(&["config", "set", "topic/orders", &format!("compression.type={orders}")]);
        clusters.source.ok(&["config", "set", "topic/packed", &format!("compression.type={packed}")]);

        assert_eq!(prepare(&clusters, &["packed"])["warnings"], json!([]));
        assert!(
            mirror_text(&clusters).contains(&format!("compression.type = {expected}\n")),
            "{orders} {packed}"
        );

        std::fs::remove_file(mirror_path(&clusters)).expect("removed");
        clusters.target.ok(&["topic", "delete", "orders", "packed", "--yes"]);
    }
}

#[test]
fn a_file_with_another_codec_is_explained_and_kept() {
    let clusters = Clusters::start();
    let warnings = prepare(&clusters, &["--compression", "zstd"])["warnings"].take();
    assert_eq!(warnings, json!(["every consumer needs support for zstd (1 topic: orders)"]));

    let other_comments = mirror_text(&clusters).replace("# Use MirrorMaker 3.5 or later.", "#");
    assert_ne!(other_comments, mirror_text(&clusters));
    std::fs::write(mirror_path(&clusters), &other_comments).expect("written");

    let error = clusters.migrate(&["prepare"], 1).err;
    assert!(error.contains("zstd instead of gzip; pass --compression zstd"), "{error}");
    prepare(&clusters, &["--compression", "zstd"]);
    assert_eq!(mirror_text(&clusters), other_comments);
}

#[test]
fn copied_settings_that_weaken_durability_are_named() {
    let mut clusters = Clusters::start();
    clusters.target = World::with("0", &["min.insync.replicas=2"]);
    clusters.source.ok(&["config", "set", "topic/orders", "unclean.leader.election.enable=true"]);

    let warnings = clusters.migrate(&["prepare"], 0).err;
    assert!(warnings.contains("warning: unclean.leader.election.enable=true is copied"), "{warnings}");
    assert!(warnings.contains("warning: min.insync.replicas=1 is copied"), "{warnings}");
}

#[test]
fn the_suggested_command_passes_the_file_as_one_argument() {
    let clusters = Clusters::start();
    let out = clusters.migrate(&["prepare", "--mirror-file=-it's (a) $copy"], 0).out;
    assert!(out.contains("MirrorMaker 3.5 or later"), "{out}");

    let arguments = out.split_once("Next, run: connect-mirror-maker.sh").expect("a command").1;
    let output =
        Command::new("sh").args(["-c", &format!("printf '[%s]' {arguments}")]).output().expect("sh runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "[./-it's (a) $copy][--clusters][ringlog]");
}

#[test]
fn credentials_in_another_encoding_are_copied_or_refused_before_any_change() {
    let clusters = Clusters::start();
    std::fs::write(clusters.directory.path().join("client"), b"ssl.key.password=K\xe4se\n").expect("written");

    let error = clusters.migrate(&["prepare", "--source-config=client", "--mirror-file=a:b"], 2).err;
    assert!(error.contains("save it as UTF-8"), "{error}");

    let result = prepare(&clusters, &["--source-config=client"]);
    assert_eq!(result["created"], json!(["orders"]));
    let copy = result["credential_files"][0].as_str().expect("a path");
    assert!(std::fs::read_to_string(copy).expect("UTF-8").contains("ssl.key.password = K\\u00e4se\n"));
    assert!(mirror_text(&clusters).contains(&format!("= ${{file:{copy}:ssl.key.password}}\n")));
}

#[test]
fn finish_commits_only_missing_offsets_of_empty_partitions() {
    let clusters = Clusters::with_partitions("7");
    let (source, target) = (&clusters.source, &clusters.target);
    prepare(&clusters, &[]);

    // Partitions 0 to 3 are empty on the source. Partition 4 is empty on the target, and 5 on neither cluster.
    // The group has no offset in partition 6.
    for (partition, start) in [(0, 9), (1, 9), (2, 9), (3, 9), (4, 8), (5, 8)] {
        fill(source, partition, start, 9);
    }
    for (partition, start) in [(1, 0), (2, 0), (3, 0), (4, 5), (5, 0)] {
        fill(target, partition, start, 5);
    }
    commit(source, "pay", "orders:0,1,2,3,4,5", "--to-latest");
    commit(target, "pay", "orders:2,3", "--to-offset=2");
    trim(target, 3, 3);

    let offset = |partition: i32, offset: i64| json!({"group": "pay", "topic": "orders", "partition": partition, "offset": offset});
    let expected = json!([offset(0, 0), offset(1, 0), offset(3, 3), offset(4, 5)]);
    assert_eq!(prepare(&clusters, &["--finish"])["committed"], expected);

    let stored = target.ok(&["group", "reset-offsets", "pay", "--all-topics", "--to-current", "--export"]);
    assert_eq!(stored, "orders,0,0\norders,1,0\norders,2,2\norders,3,3\norders,4,5\n");
    assert_eq!(prepare(&clusters, &["--finish"])["committed"], json!([]));
}

#[test]
fn finish_names_an_active_group_and_still_commits_for_the_others() {
    let clusters = Clusters::start();
    prepare(&clusters, &[]);
    for group in ["active", "idle"] {
        commit(&clusters.source, group, "orders", "--to-latest");
    }

    clusters.target.topic("other", &[0]);
    let _member = clusters.target.spawn(&["consume", "-t", "other", "-g", "active"]);
    clusters.target.await_group("active", "Stable", 1);

    let result = clusters.migrate(&["prepare", "--finish"], 1);
    assert!(result.err.contains("group active is active on the target"), "{}", result.err);
    assert!(result.out.contains("Committed 1 offset") && result.out.contains("idle"), "{}", result.out);
}
