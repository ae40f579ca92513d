//! Operations on partitions whose records are still in journal files, with a power loss at each step.

mod cached;
mod failed_deletions;
mod fixture;
mod full_disk;
mod large;
mod limit;
mod local_retention;
mod recovery;
mod retention_log;

use std::time::Duration;

use base::{LeaderEpoch, Offset};
use fixture::{
    END, assert_unchanged, batch, checkpoint, close, crash_at_each_step, open, placed, start, topic, verify,
    with_backlog, write,
};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::script::key;
use sim_machine::{SimDisk, World};
use storage::partition::Role;
use storage::shard::{AppendPurpose, Checkpoint, DeleteRecords, Shard};

async fn delete_before(shard: &Shard<SimDisk>, offset: i64) {
    let request = DeleteRecords { key: key(0), before: Some(Offset(offset)) };
    assert_eq!(shard.retention().delete_records(&[request]).await, [Ok(Offset(offset))]);
}

#[test]
fn truncation_keeps_earlier_deferred_records_and_never_restores_later_ones() {
    // Truncate inside an old segment, at the base offset of a new segment, and inside a deferred range that only the
    // truncation's state entry records.
    for to in [11, 32, 35] {
        let truncate = async move |w: &World| {
            let shard = open(w).await;
            write(w, &shard, 0, END..37, 1).await;
            shard.truncate(key(0), Offset(to), LeaderEpoch(0)).await.expect("truncated");
            write(w, &shard, 0, to..to + 1, 9).await;
            checkpoint(&shard).await;
            assert_eq!(shard.stats().backlog_bytes_backfilled, 0);
        };
        crash_at_each_step(&with_backlog(0, 1), truncate, async move |w, completed| {
            let shard = open(w).await;
            let is_replaced = sim_machine::script::fills(&shard, key(0)).await.last() == Some(&9);
            assert!(is_replaced || !completed);
            let offsets = verify(&shard, 0, |offset| if is_replaced && offset >= to { 9 } else { 1 }).await;
            assert!(offsets.len() as i64 >= to.min(END));
            assert_unchanged(&shard, 1).await;
            close(w, &shard).await;
        });
    }
}

#[test]
fn reused_segment_file_never_exposes_its_old_records_in_a_deferred_range() {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w).await;
        write(&w, &shard, 0, 0..10, 1).await;
        close(&w, &shard).await;
    });
    let reuse = async |w: &World| {
        let shard = open(w).await;
        delete_before(&shard, 9).await;
        shard.retention().apply_retention(w.now()).await;
        assert!(shard.stats().reusable_bytes > 0);
        write(w, &shard, 1, 0..5, 2).await;
        checkpoint(&shard).await;
        assert!(shard.stats().backlog_bytes > 0 && shard.stats().reusable_bytes == 0);
    };
    crash_at_each_step(&world, reuse, async |w, completed| {
        assert!(verify(&open(w).await, 1, |_| 2).await.len() == 5 || !completed);
    });
}

#[test]
fn retention_deletes_deferred_records_without_copying_them_to_segments() {
    let expire = async |w: &World| {
        let shard = open(w).await;
        delete_before(&shard, 20).await;
        shard.retention().apply_retention(w.now()).await;
        assert_eq!(shard.stats().reusable_bytes, 0, "files with holes are not reused");
        write(w, &shard, 1, END..END + 5, 2).await;
        checkpoint(&shard).await;
        let stats = shard.stats();
        assert!(stats.backlog_bytes_skipped > 100_000 && stats.backlog_bytes_backfilled == 0, "{stats:?}");
    };
    crash_at_each_step(&with_backlog(0, 1), expire, async |w, completed| {
        let shard = open(w).await;
        let offsets = verify(&shard, 0, |_| 1).await;
        assert!(offsets == Vec::from_iter(20..END) || !completed && offsets == Vec::from_iter(0..END));
        assert!(verify(&shard, 1, |_| 2).await.len() as i64 >= END + 5 * i64::from(completed));
        let earliest = shard.reader().offset_for_time(key(0), 0).await.expect("readable");
        assert_eq!(earliest.map(|found| found.offset.0), Some(offsets[0]));
        close(w, &shard).await;
    });
}

#[test]
fn deleting_partitions_releases_their_journal_files_without_backfill() {
    let world = with_backlog(0, 1);
    let delete = async |w: &World| {
        let shard = open(w).await;
        shard.delete(key(0)).await.expect("deleted");
        checkpoint(&shard).await;
    };
    crash_at_each_step(&world, delete, async |w, _| {
        let shard = start(w, &placed(0)[1..], 1).await.remove(0);
        assert_unchanged(&shard, 1).await;
        shard.delete(key(1)).await.expect("deleted");
        w.sleep(Duration::from_secs(3)).await;
        let stats = shard.stats();
        assert_eq!((stats.backlog_file_bytes, stats.backlog_bytes_backfilled), (0, 0));
    });
}

#[test]
fn topic_that_becomes_compacted_is_backfilled_before_compaction() {
    let compact = async |w: &World| {
        let shard = open(w).await;
        // Checkpoint now, so that the cleaner takes no checkpoint between the backfill and the segment swap.
        checkpoint(&shard).await;
        shard.update(
            key(0),
            TopicSettings { cleanup: Cleanup::Compact, min_cleanable_dirty_ppm: 0, ..topic() },
        );
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, ..CleanerSettings::default() });
        w.run_cleaner(&shard);
        w.sleep(Duration::from_secs(3)).await;
        assert_eq!((shard.stats().compactions, shard.stats().compaction_errors), (1, 0));
    };
    crash_at_each_step(&with_backlog(0, 1), compact, async |w, completed| {
        let shard = open(w).await;
        let offsets = verify(&shard, 0, |_| 1).await;
        assert!(
            offsets.contains(&5)
                && offsets.ends_with(&Vec::from_iter(21..END))
                && (offsets.len() == 10 || !completed),
            "{offsets:?}"
        );
        assert_unchanged(&shard, 1).await;
        close(w, &shard).await;
    });
}

#[test]
fn a_partition_is_backfilled_before_it_moves_to_another_core() {
    let hand_over = async |w: &World| {
        let shards = start(w, &placed(0), 2).await;
        write(w, &shards[0], 0, END..END + 1, 1).await;
        let (source, state) = shards[0].host().begin_move_out(key(0)).await.expect("quiesced");
        let [moved, _] = placed(1);
        let target = shards[1].host().begin_move_in(moved, state).await.expect("journaled");
        assert!(shards[0].host().complete_move_out(key(0)));
        shards[0].host().release(source);
        shards[1].host().release(target);
        assert_eq!(verify(&shards[1], 0, |_| 1).await, Vec::from_iter(0..=END));
        write(w, &shards[1], 0, END + 1..END + 4, 1).await;
        checkpoint(&shards[1]).await;
    };
    for core in [0, 1] {
        crash_at_each_step(&with_backlog(0, 2), hand_over, async move |w, completed| {
            let shards = start(w, &placed(core), 2).await;
            let offsets = verify(&shards[usize::from(core)], 0, |_| 1).await;
            assert!(offsets.len() as i64 >= END + 4 * i64::from(completed));
            assert_unchanged(&shards[0], 1).await;
        });
    }
}

#[test]
fn segment_copied_from_the_leader_is_appended_after_deferred_records() {
    let copy = async |w: &World| {
        let shard = open(w).await;
        shard.replica_log().set_role(key(0), Role::Follower, LeaderEpoch(0));
        for offset in END..END + 4 {
            let (place, batch) = ((key(0), LeaderEpoch(0), Offset(offset)), batch(offset, 1));
            shard
                .copier()
                .copy_closed(place, Offset(END + 4), AppendPurpose::Produce, &batch)
                .await
                .expect("copied");
        }
        assert_eq!((shard.stats().segments_adopted, shard.stats().backlog_bytes_backfilled), (1, 0));
    };
    crash_at_each_step(&with_backlog(0, 1), copy, async |w, completed| {
        let shard = open(w).await;
        assert!(verify(&shard, 0, |_| 1).await.len() as i64 >= END + 4 * i64::from(completed));
        close(w, &shard).await;
    });
}

#[test]
fn clean_shutdown_backfills_segments_and_retains_no_journal_file() {
    let stop = async |w: &World| close(w, &open(w).await).await;
    crash_at_each_step(&with_backlog(0, 1), stop, async |w, _| {
        let shard = open(w).await;
        assert_unchanged(&shard, 0).await;
        assert_unchanged(&shard, 1).await;
        close(w, &shard).await;
        for (name, bytes) in w.files(|name| name.contains("/checkpoint-")) {
            let checkpoint = Checkpoint::decode(&bytes).expect("a valid checkpoint");
            assert!(checkpoint.retained.is_empty() && checkpoint.relaxed.is_none(), "{name}");
            assert!(checkpoint.partitions.iter().all(|state| state.deferred.is_empty()), "{name}");
        }
    });
}
