//! Local retention of a tiered topic. It deletes only uploaded segments, and never copies them from the journal first.

use std::time::Duration;

use base::{LeaderEpoch, Offset, decide};
use metadata::config::{TieredSettings, TopicSettings};
use sim_machine::script::key;
use sim_machine::{SimDisk, World};
use storage::partition::Role;
use storage::shard::{Shard, UploadBacklog};

use super::fixture::{END, checkpoint, crash_at_each_step, open, topic, verify, with_backlog, write};

/// Opens the shard with partition 0 tiered, and with limits that every segment breaches. The segments begin at offsets
/// 0, 8, 16 and 24.
async fn open_tiered(world: &World) -> Shard<SimDisk> {
    let shard = open(world).await;
    let tiered =
        TieredSettings { local_retention_ms: Some(0), local_retention_bytes: Some(0), copy_disabled: false };
    shard.update(key(0), TopicSettings { retention_bytes: Some(0), tiered: Some(tiered), ..topic() });
    shard
}

/// Applies local retention until nothing is due, and returns the log start offset.
async fn expire(world: &World, shard: &Shard<SimDisk>, uploaded_end: i64) -> i64 {
    let (retention, uploaded_end) = (shard.retention(), Offset(uploaded_end));
    for _ in 0..5 {
        if retention.poll_local_retention(key(0), uploaded_end, world.now()) {
            retention.apply_local_retention(key(0), uploaded_end, world.now()).await.expect("no disk errors");
        }
        world.sleep(Duration::from_millis(100)).await;
    }
    assert!(!retention.poll_local_retention(key(0), uploaded_end, world.now()));
    shard.bounds(key(0)).expect("hosted").log_start.0
}

fn backlog(shard: &Shard<SimDisk>, uploaded_end: i64) -> UploadBacklog {
    shard.retention().upload_backlog(key(0), Offset(uploaded_end)).expect("the replica leads")
}

#[test]
fn only_uploaded_segments_are_deleted_and_an_expired_active_segment_is_rolled() {
    with_backlog(0, 1).run(async |w| {
        let shard = open_tiered(&w).await;
        shard.retention().apply_retention(w.now()).await;
        assert_eq!(expire(&w, &shard, 0).await, 0, "the periodic pass applies no limit either");
        assert_eq!(expire(&w, &shard, 15).await, 8);
        assert_eq!(
            backlog(&shard, 15).stable_end,
            Offset(24),
            "no roll while closed segments await their upload"
        );
        assert_eq!(expire(&w, &shard, 24).await, 24);
        assert_eq!(backlog(&shard, 24).stable_end, Offset(24), "no roll before the minimum age");
        shard.retention().set_retention_check_interval(100);
        assert_eq!(expire(&w, &shard, 24).await, 24);
        assert_eq!(backlog(&shard, 24).stable_end, Offset(END));
        assert_eq!(verify(&shard, 0, |_| 1).await, Vec::from_iter(24..END));
        assert_eq!(expire(&w, &shard, END).await, END);

        write(&w, &shard, 0, END..END + 1, 1).await;
        assert_eq!(expire(&w, &shard, END).await, END);
        assert_eq!(
            backlog(&shard, END).stable_end,
            Offset(END + 1),
            "a buffered batch is written and rolled"
        );
    });
}

#[test]
fn buffered_batches_count_towards_the_size_limit() {
    with_backlog(0, 1).run(async |w| {
        let shard = open(&w).await;
        // The limit lies between 14 and 15 batches.
        let tiered = TieredSettings {
            local_retention_ms: None,
            local_retention_bytes: Some(131_000),
            copy_disabled: false,
        };
        shard.update(key(0), TopicSettings { tiered: Some(tiered), ..topic() });
        assert_eq!(expire(&w, &shard, 24).await, 8);
        write(&w, &shard, 0, END..END + 1, 1).await;
        assert_eq!(expire(&w, &shard, 24).await, 16);
    });
}

#[test]
fn a_partition_with_pending_writes_is_rolled_by_its_next_append() {
    with_backlog(0, 1).run(async |w| {
        let shard = open_tiered(&w).await;
        w.sleep(Duration::from_secs(10)).await;
        assert!(shard.retention().poll_local_retention(key(0), Offset(24), w.now()));
        write(&w, &shard, 0, END..END + 1, 1).await;
        assert_eq!(expire(&w, &shard, 24).await, 24);
        assert_eq!(backlog(&shard, 24).stable_end, Offset(END));
    });
}

#[test]
fn records_with_a_short_local_retention_are_copied_only_once_the_retention_grows() {
    World::new(1).run(async |w| {
        let shard = open_tiered(&w).await;
        // The disk is idle, and nothing forces deferral or holds backfill.
        decide(None);
        write(&w, &shard, 0, 0..END, 1).await;
        checkpoint(&shard).await;
        w.sleep(Duration::from_secs(5)).await;
        let stats = shard.stats();
        assert!(stats.backlog_bytes > 200_000 && stats.backlog_bytes_backfilled == 0, "{stats:?}");

        shard.update(key(0), topic());
        w.sleep(Duration::from_secs(5)).await;
        assert_eq!(shard.stats().backlog_bytes, 0);
        assert_eq!(verify(&shard, 0, |_| 1).await, Vec::from_iter(0..END));
    });
}

#[test]
fn uploaded_segments_are_deleted_without_a_backfill_and_a_crash_keeps_the_others() {
    let operation = async |w: &World| {
        let shard = open_tiered(w).await;
        assert_eq!(expire(w, &shard, 20).await, 16);
        write(w, &shard, 1, END..END + 5, 2).await;
        checkpoint(&shard).await;
        let stats = shard.stats();
        assert!(stats.backlog_bytes_skipped > 100_000 && stats.backlog_bytes_backfilled == 0, "{stats:?}");
    };
    crash_at_each_step(&with_backlog(0, 1), operation, async |w, completed| {
        let offsets = verify(&open(w).await, 0, |_| 1).await;
        assert!(offsets == Vec::from_iter(16..END) || !completed && offsets == Vec::from_iter(0..END));
    });
}

#[test]
fn the_upload_backlog_never_counts_an_uploaded_byte_as_local_only() {
    with_backlog(0, 1).run(async |w| {
        let shard = open_tiered(&w).await;
        // Sizes in batches, which have a little more than 9,000 bytes each.
        let sizes = |uploaded_end| {
            let found = backlog(&shard, uploaded_end);
            [found.closed_bytes, found.closed_bytes_max, found.local_only_bytes].map(|bytes| bytes / 9_000)
        };
        assert_eq!(
            [sizes(0), sizes(12), sizes(24), sizes(26)],
            [[24, 24, 30], [12, 16, 14], [0, 0, 6], [0, 0, 0]]
        );
        assert!(backlog(&shard, 23).waiting_since.is_some() && backlog(&shard, 24).waiting_since.is_none());
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(1));
        assert_eq!(shard.retention().upload_backlog(key(0), Offset::ZERO), None);
    });
}
