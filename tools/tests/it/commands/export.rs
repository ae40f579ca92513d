//! `ringlog log export`.

use std::fs;
use std::process::Command;

use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker};
use base::{LeaderEpoch, Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId, WallMs};
use serde_json::Value;
use storage::log::names::SegmentFile;
use storage::log::set_aside::{MANIFEST_FILE, SetAsideManifest, SetAsideReason};

use crate::commands::{Said, World, said};

/// A batch with one record, which is in a transaction if it has a producer ID.
fn record(value: &str, producer: Option<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(producer) = producer {
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional(true);
    }
    builder.push(1_000, None, Some(value.as_bytes()), &[]);
    builder.finish()
}

fn marker(producer: i64, committed: bool) -> Vec<u8> {
    EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, WallMs(1_000))
}

/// Writes an entry of `orders/1` that starts at offset `first`. Each batch has one offset and its own segment.
fn entry(first: i64, batches: Vec<Vec<u8>>) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let manifest = SetAsideManifest {
        reason: SetAsideReason::Truncated,
        topic: "orders".to_owned(),
        key: PartitionKey { topic: TopicId(uuid::Uuid::from_u128(1)), index: 1 },
        first: Offset(first),
        end: Offset(batches.len() as i64),
        last_epoch: LeaderEpoch(0),
    };
    fs::write(dir.path().join(MANIFEST_FILE), manifest.encode()).expect("written");

    for (offset, mut batch) in (0..).map(Offset).zip(batches) {
        BatchHeader::peek_mut(&mut batch).expect("a header").stamp(offset, LeaderEpoch(0));
        fs::write(dir.path().join(SegmentFile::Log.name(offset)), batch).expect("written");
    }
    dir
}

fn export(entry: &tempfile::TempDir, options: &[&str]) -> Said {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    said(command.args(["log", "export"]).args(options).arg(entry.path()).output().expect("the binary runs"))
}

#[track_caller]
fn assert_exported(said: &Said, code: i32, values: &[&str]) {
    let parse = |line| serde_json::from_str::<Value>(line).expect("JSON")["value"].take();
    assert_eq!(said.out.lines().map(parse).collect::<Vec<_>>(), values, "{}", said.err);
    assert_eq!(said.code, Some(code), "{}", said.err);
}

#[test]
fn produce_restores_every_byte_of_an_export() {
    let mut binary = BatchBuilder::new(Codec::Lz4);
    binary.push(1_700, Some(b"\x00\xff"), Some(b"{\n}"), &[(b"trace", Some(b"7")), (b"none", None)]);
    let mut tombstone = BatchBuilder::new(Codec::None);
    tombstone.push(1_800, Some(b"00ff"), None, &[]);
    let exported = export(&entry(0, vec![binary.finish(), tombstone.finish()]), &[]);
    assert_eq!(exported.code, Some(0), "{}", exported.err);

    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2", "-c", "retention.ms=-1"]);
    let produced = world.feed(&["produce", "-t", "orders", "-f", "json"], exported.out.as_bytes());
    assert_eq!(produced.code, Some(0), "{}", produced.err);

    assert_eq!(
        world.ok(&["consume", "-t", "orders", "-e", "-f", "%p %T %k{hex} %V %v [%h];"]),
        "1 1700 00ff 3 {\n} [trace=7,none=NULL];1 1800 30306666 -1  [];"
    );
}

#[test]
fn only_committed_records_from_the_first_offset_are_exported() {
    let mut batches = vec![
        record("still in the partition", None),
        record("aborted", Some(7)),
        record("interleaved", Some(8)),
        marker(7, false),
        record("retried", Some(7)),
        marker(7, true),
        marker(8, true),
        record("plain", None),
    ];
    assert_exported(&export(&entry(1, batches.clone()), &[]), 0, &["interleaved", "retried", "plain"]);

    batches.extend([record("open", Some(7)), record("last", None)]);
    let entry = entry(1, batches);
    let said = export(&entry, &[]);
    assert_exported(&said, 1, &["interleaved", "retried", "plain", "last"]);
    assert!(said.err.contains("--include-undecided"), "{}", said.err);

    let said = export(&entry, &["--include-undecided"]);
    assert_exported(&said, 0, &["interleaved", "retried", "plain", "open", "last"]);
}

#[test]
fn a_corrupt_abort_marker_does_not_commit_its_transaction() {
    let mut abort = marker(7, false);
    *abort.last_mut().expect("a record") ^= 1;
    let entry = entry(0, vec![record("aborted", Some(7)), abort, record("later", Some(7)), marker(7, true)]);

    assert_exported(&export(&entry, &[]), 1, &["later"]);
    assert_exported(&export(&entry, &["--include-undecided"]), 5, &["aborted", "later"]);
}

#[test]
fn the_segments_of_an_interrupted_compaction_are_neither_repeated_nor_overlooked() {
    let interrupted = |first| {
        let entry = entry(first, ["outdated", "latest", "active"].map(|value| record(value, None)).to_vec());
        for base in [0, 1].map(Offset) {
            let [log, replaced] = [SegmentFile::Log.name(base), SegmentFile::Log.deleted_name(base)];
            fs::rename(entry.path().join(log), entry.path().join(replaced)).expect("renamed");
        }
        entry
    };

    let entry = interrupted(0);
    assert_exported(&export(&entry, &[]), 0, &["outdated", "latest", "active"]);

    let compacted = entry.path().join(SegmentFile::Log.name(Offset(0)));
    fs::copy(entry.path().join(SegmentFile::Log.deleted_name(Offset(1))), compacted).expect("copied");
    assert_exported(&export(&entry, &[]), 0, &["latest", "active"]);

    assert_exported(&export(&interrupted(2), &[]), 5, &["active"]);
}

#[test]
fn an_incomplete_entry_fails_the_export() {
    let entry = entry(0, vec![record("first", None), record("second", None)]);

    fs::remove_file(entry.path().join(SegmentFile::Log.name(Offset(1)))).expect("removed");
    assert_exported(&export(&entry, &[]), 5, &["first"]);

    fs::remove_file(entry.path().join(MANIFEST_FILE)).expect("removed");
    assert_exported(&export(&entry, &[]), 1, &[]);
}
