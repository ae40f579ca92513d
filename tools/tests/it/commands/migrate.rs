//! Tests `ringlog migrate` between two Ringlog brokers. `server/tests/clients/migration.py` uses Kafka and MirrorMaker.

use std::process::Command;

use serde_json::{Value, json};
use wire::{Message, Reader, share_group_heartbeat};

use crate::commands::secured::Secured;
use crate::commands::{Said, World, said};
use crate::harness::batch_at;

pub(super) struct Clusters {
    pub(super) source: World,
    pub(super) target: World,
    pub(super) directory: tempfile::TempDir,
}

impl Clusters {
    pub(super) fn start() -> Clusters {
        Clusters::with_partitions("1")
    }

    /// Starts both brokers. The source's topic `orders` inherits unlimited retention.
    pub(super) fn with_partitions(count: &str) -> Clusters {
        let source = World::with("0", &["log.retention.ms=-1"]);
        source.ok(&["topic", "create", "orders", "-p", count]);
        Clusters { source, target: World::start(), directory: tempfile::tempdir().expect("a directory") }
    }

    #[track_caller]
    pub(super) fn migrate(&self, args: &[&str], code: i32) -> Said {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.current_dir(self.directory.path()).arg("migrate").args(args).arg("orders");
        command.arg("--source").arg(&self.source.address).arg("--target").arg(&self.target.address);

        let result = said(command.output().expect("the binary runs"));
        assert_eq!(result.code, Some(code), "{args:?}: {} {}", result.out, result.err);
        result
    }

    #[track_caller]
    pub(super) fn verify(&self, code: i32) -> Value {
        serde_json::from_str(&self.migrate(&["verify", "--json"], code).out).expect("one JSON object")
    }
}

/// Produces one record with an old timestamp for each letter.
pub(super) fn produce(world: &World, letters: &str) {
    let values: Vec<&[u8]> = letters.as_bytes().chunks(1).collect();
    let (code, _) = world.broker.client().produce("orders", 0, -1, &batch_at(1000, &values));
    assert_eq!(code, wire::ErrorCode::None);
}

pub(super) fn commit(world: &World, offset: &str) {
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders", "--to-offset", offset, "--execute"]);
}

pub(super) fn setting(world: &World, name: &str) -> Value {
    let described = world.json(&["config", "describe", "topic/orders"]);
    let settings = described["configs"].as_array().expect("a list");
    settings.iter().find(|setting| setting["name"] == name).expect("the setting")["value"].clone()
}

#[test]
fn prepare_carries_inherited_settings_and_defers_the_timestamp_type() {
    let clusters = Clusters::start();
    clusters.source.ok(&["config", "set", "topic/orders", "message.timestamp.type=LogAppendTime"]);
    clusters.source.ok(&["config", "set", "topic/orders", "flush.messages=9"]);

    assert!(clusters.migrate(&["prepare"], 0).out.contains("flush.messages=9"));
    assert!(clusters.migrate(&["prepare"], 0).out.contains("Created 0 topics"));
    assert_eq!(setting(&clusters.target, "retention.ms"), "-1");
    assert_eq!(setting(&clusters.target, "message.timestamp.type"), "CreateTime");
    assert_eq!(clusters.verify(0)["unfinished"], json!(["orders"]));

    clusters.migrate(&["prepare", "--finish"], 0);
    assert_eq!(setting(&clusters.target, "message.timestamp.type"), "LogAppendTime");
    assert_eq!(clusters.verify(0)["unfinished"], json!([]));
}

#[test]
fn prepare_overwrites_neither_a_file_nor_a_topic_nor_the_source() {
    let mut clusters = Clusters::start();
    std::fs::write(clusters.directory.path().join("mm2.properties"), "edited").expect("written");
    assert!(clusters.migrate(&["prepare"], 1).err.contains("exists with other contents"));
    assert!(clusters.migrate(&["verify"], 5).out.contains("does not exist on the target"));

    clusters.target.ok(&["topic", "create", "orders", "-p", "2"]);
    assert!(clusters.migrate(&["prepare"], 1).err.contains("partition count is 2 instead of 1"));
    assert!(clusters.migrate(&["verify"], 5).out.contains("retention.ms is 604800000 instead of -1"));

    clusters.target.address.clone_from(&clusters.source.address);
    assert!(clusters.migrate(&["prepare", "--finish"], 2).err.contains("the same cluster"));
}

#[test]
fn verify_counts_missing_missed_and_reread_records() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abcde");
    produce(&clusters.target, "abc");
    assert_eq!(clusters.verify(5)["topics"][0]["missing"], 2);

    produce(&clusters.target, "cde");
    commit(&clusters.source, "3");
    assert_eq!(clusters.verify(5)["groups"][0]["without_offset"], json!(["orders:0"]));
    clusters.migrate(&["verify", "--ignore-group", "p*"], 0);

    commit(&clusters.target, "1");
    assert_eq!(clusters.verify(0)["groups"][0]["reread"], 3);
    commit(&clusters.target, "5");
    assert_eq!(clusters.verify(5)["groups"][0]["missed"], 1);
}

#[test]
fn verify_names_the_checks_that_it_could_not_make() {
    let clusters = Clusters::start();
    assert_eq!(clusters.verify(5)["problems"], json!(["topic orders does not exist on the target"]));

    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "ab");
    produce(&clusters.target, "aab");
    let result = clusters.migrate(&["verify"], 0);
    assert!(result.out.contains("no group was compared") && !result.out.contains("no group would miss"));
    assert_eq!(result.err.lines().last(), Some("1 of 1 partitions compared"));
}

#[test]
fn verify_accepts_only_extra_records_that_the_source_deleted_after_prepare() {
    let clusters = Clusters::start();
    let trim = |offset| {
        clusters.source.ok(&["topic", "alter", "orders", "--delete-records-before", offset, "--yes"])
    };
    produce(&clusters.source, "abcde");
    trim("2");
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.target, "xcde");
    trim("3");

    // Repeating `prepare` keeps the offsets from before the copy.
    let path = clusters.directory.path().join("ringlog-start-offsets.json");
    let saved = std::fs::read(&path).expect("the start offsets");
    clusters.migrate(&["prepare"], 0);
    assert_eq!(std::fs::read(&path).expect("the start offsets"), saved);
    assert!(clusters.migrate(&["verify"], 5).out.contains("2 records that the source has aborted, deleted"));

    std::fs::remove_file(&path).expect("removed");
    assert!(clusters.migrate(&["verify"], 0).out.contains("has no start offsets"));

    // The progress of the more lenient run does not count.
    std::fs::write(&path, saved).expect("written");
    clusters.verify(5);
}

#[test]
fn verify_fails_if_a_share_group_would_miss_unfinished_records() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abcde");
    produce(&clusters.target, "abcde");
    let work = |count| clusters.source.ok(&["consume", "orders", "--share", "-g", "workers", "-n", count]);
    let reset = |position| {
        clusters.target.ok(&[
            "group",
            "reset-offsets",
            "workers",
            "--share",
            "-t",
            "orders",
            position,
            "--execute",
        ])
    };

    work("2");
    assert_eq!(clusters.verify(5)["groups"][0]["missed"], 3);
    clusters.migrate(&["verify", "--ignore-group", "workers"], 0);

    reset("--to-earliest");
    assert_eq!(clusters.verify(0)["groups"][0]["reread"], 2);
    reset("--to-latest");
    assert!(clusters.migrate(&["verify"], 5).out.contains("share group workers would miss 3"));

    work("3");
    assert_eq!(clusters.verify(0)["groups"][0]["missed"], 0);
}

#[test]
fn verify_counts_every_record_for_a_share_group_without_a_start_offset() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abcde");
    produce(&clusters.target, "abcde");
    clusters.source.ok(&["topic", "create", "other", "-p", "1"]);

    // This dry run looks up the coordinator, which creates the offsets topic.
    clusters.source.ok(&["group", "reset-offsets", "workers", "--share", "-t", "orders", "--to-latest"]);

    // A member that has not fetched leaves the start offset at -1, as Kafka does until the first acknowledgement.
    let mut client = clusters.source.broker.client();
    for (group_id, topic) in [("workers", "orders"), ("unrelated", "other")] {
        let request = share_group_heartbeat::Request {
            group_id,
            member_id: "worker",
            member_epoch: 0,
            rack_id: None,
            subscribed_topic_names: Some(vec![topic]),
        };
        crate::harness::until("the member has joined", || {
            let bytes = client.call(1, &request);
            let response = share_group_heartbeat::Response::decode(1, &mut Reader::new(&bytes));
            response.expect("a response").error_code == wire::ErrorCode::None
        });
    }

    let report = clusters.verify(5);
    assert_eq!(report["groups"].as_array().expect("a list").len(), 1);
    assert_eq!(report["groups"][0]["group"], "workers");
    assert_eq!(report["groups"][0]["missed"], 5);

    let reset =
        ["group", "reset-offsets", "workers", "--share", "-t", "orders", "--to-earliest", "--execute"];
    clusters.target.ok(&reset);
    assert_eq!(clusters.verify(0)["groups"][0]["missed"], 0);
}

#[test]
fn finish_keeps_a_finished_share_group_from_skipping_new_records() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abc");
    produce(&clusters.target, "aabc");
    clusters.source.ok(&["consume", "orders", "--share", "-g", "workers", "-n", "3"]);
    clusters.source.ok(&["consume", "orders", "--share", "-g", "unfinished", "-n", "1"]);

    let finish = || {
        let report: Value =
            serde_json::from_str(&clusters.migrate(&["prepare", "--finish", "--json"], 0).out)
                .expect("one JSON object");
        report["committed"].clone()
    };
    assert_eq!(finish(), json!([{"group": "workers", "topic": "orders", "partition": 0, "offset": 4}]));

    produce(&clusters.target, "d");
    assert_eq!(finish(), json!([]));

    // Like Kafka's consumer, this command would start at the end if the group had no start offset.
    let work = ["consume", "orders", "--share", "-g", "workers", "-e", "-o", "end"];
    assert_eq!(clusters.target.ok(&work), "d\n");
}

#[test]
fn verify_fails_while_a_transaction_hides_records_on_the_target() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    let mut producer = clusters.target.spawn_fed(&["produce", "-t", "orders", "--transactional-id", "trial"]);
    producer.write("x\n");
    let read = ["consume", "orders", "-e", "--isolation-level", "uncommitted"];
    crate::harness::until("it is sent", || clusters.target.ok(&read) == "x\n");

    assert!(
        clusters.migrate(&["verify"], 5).out.contains("the target has new records or an open transaction")
    );
    assert_eq!(producer.finish().code, Some(0));
}

#[test]
fn verify_fails_if_the_source_hides_its_groups() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let source = World::with("0", &[authorizer, "allow.everyone.if.no.acl.found=true"]);
    source.ok(&["topic", "create", "orders", "-p", "1"]);
    let clusters =
        Clusters { source, target: World::start(), directory: tempfile::tempdir().expect("a directory") };
    clusters.migrate(&["prepare"], 0);
    clusters.verify(0);

    clusters.source.ok(&[
        "acl",
        "create",
        "--allow-principal",
        "User:other",
        "--operation",
        "describe",
        "--group",
        "*",
    ]);
    assert!(clusters.migrate(&["verify"], 5).out.contains("its user lacks Describe"));
    clusters.migrate(&["verify", "--ignore-group", "*"], 0);
}

#[test]
fn finish_refuses_swapped_clusters() {
    let mut clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    std::mem::swap(&mut clusters.source, &mut clusters.target);

    let before = setting(&clusters.target, "max.message.bytes");
    assert!(clusters.migrate(&["prepare", "--finish"], 2).err.contains("swapped"));
    assert_eq!(setting(&clusters.target, "max.message.bytes"), before);
}

#[test]
fn security_advice_names_the_flag_of_the_cluster() {
    for protocol in ["SASL_PLAINTEXT", "SSL"] {
        let (mut clusters, secured) = (Clusters::start(), Secured::start(protocol, &[]));
        clusters.target.address.clone_from(&secured.world.address);

        for flag in ["--target-config", "--source-config"] {
            let error = clusters.migrate(&["verify"], 4).err;
            assert!(
                error.contains(flag) && !error.contains("-X") && !error.contains("--command-config"),
                "{error}"
            );
            std::mem::swap(&mut clusters.source, &mut clusters.target);
        }
    }
}

#[test]
fn verify_rejects_reordered_records() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abc");
    produce(&clusters.target, "acb");

    let result = clusters.migrate(&["verify"], 5);
    assert!(result.out.contains("in another order") && result.err.contains("0 of 1 partitions compared"));
}

#[test]
fn verify_continues_from_its_progress_unless_a_topic_was_recreated() {
    let clusters = Clusters::start();
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.source, "abc");
    produce(&clusters.target, "ab");
    assert_eq!(clusters.verify(5)["resumed_partitions"], 0);

    produce(&clusters.target, "c");
    let report = clusters.verify(0);
    assert_eq!((&report["resumed_partitions"], &report["topics"][0]["records"]), (&json!(1), &json!(3)));
    assert!(clusters.migrate(&["verify", "--from-start"], 0).out.contains("0 partitions continued"));

    clusters.target.ok(&["config", "set", "topic/orders", "cleanup.policy=compact"]);
    assert_eq!(clusters.verify(5)["resumed_partitions"], 0);
    clusters.target.ok(&["config", "set", "topic/orders", "cleanup.policy=delete"]);
    assert_eq!(clusters.verify(0)["resumed_partitions"], 0);

    // The new topic ends with the same record at the same offset.
    clusters.target.ok(&["topic", "delete", "orders", "--yes"]);
    clusters.migrate(&["prepare"], 0);
    produce(&clusters.target, "axc");
    assert!(
        clusters
            .migrate(&["verify"], 5)
            .out
            .contains("1 record that the source has aborted, deleted or never had")
    );

    std::fs::write(clusters.directory.path().join("ringlog-verify.json"), "{").expect("written");
    assert!(clusters.migrate(&["verify"], 5).err.contains("ignoring the progress"));
}

#[test]
fn verify_finds_one_missing_record_in_a_thousand_partitions() {
    let clusters = Clusters::with_partitions("1000");
    clusters.migrate(&["prepare"], 0);

    // Every other partition stays empty, and the target lacks the last record.
    for (world, end) in [(&clusters.source, 1000), (&clusters.target, 999)] {
        let mut client = world.broker.client();
        for partition in (1..end).step_by(2) {
            let (code, _) = client.produce("orders", partition, -1, &batch_at(1000, &[b"a".as_slice()]));
            assert_eq!(code, wire::ErrorCode::None);
        }
    }

    let expected = json!([{"topic": "orders", "records": 500, "missing": 1, "expired": 0, "extra": 0}]);
    assert_eq!(clusters.verify(5)["topics"], expected);
}
