//! Tests recovery with a journal backlog and with both the durable and the relaxed journal lane, after the core count
//! changes or files are lost or corrupted.

use std::time::Duration;

use base::io::{Disk, FileName};
use metadata::config::TopicSettings;
use sim_machine::script::key;
use sim_machine::{SimDisk, World, recover};
use storage::journal::file_name;
use storage::shard::{KnownCorruption, RecoveryError, ScrubLimits, Shard};

use super::delete_before;
use super::fixture::{
    END, POOL, assert_unchanged, batch, checkpoint, close, crash_at_each_step, newest_checkpoint, open,
    placed, start, topic, verify, with_backlog, write,
};

/// The oldest journal file, which only the backlog needs.
fn oldest_retained(world: &World) -> String {
    let file = newest_checkpoint(world).1.retained[0];
    assert!(file.covered);
    format!("cores/0/{}", file_name(file.number))
}

fn relaxed() -> TopicSettings {
    TopicSettings { flush_messages: u64::MAX, flush_ms: u64::MAX, ..topic() }
}

/// Scrubs all segments and repairs them. Returns the number of corrupt ranges.
async fn scrub_and_repair(world: &World, shard: &Shard<SimDisk>) -> usize {
    shard.scrubber().set_scrub_limits(ScrubLimits { bytes_per_second: 1 << 30, interval_ms: 1 });
    world.sleep(Duration::from_secs(2)).await;
    shard.scrubber().set_scrub_limits(ScrubLimits::default());
    world.sleep(Duration::from_secs(1)).await;
    let found = shard.known_corruptions();
    for corruption in &found {
        let KnownCorruption::Range(key, range) = corruption else { panic!("{corruption:?}") };
        let piece: Vec<u8> =
            (range.first.0..range.end.0).flat_map(|offset| batch(offset, key.index as u8 + 1)).collect();
        assert_eq!(shard.scrubber().repair(*key, &piece).await, Ok(None));
    }
    assert_unchanged(shard, 0).await;
    assert_unchanged(shard, 1).await;
    found.len()
}

#[test]
fn recovery_does_not_need_to_read_retained_files() {
    let world = with_backlog(0, 1);
    let file = FileName::new(oldest_retained(&world));
    world.faults(|faults| drop(faults.bad_blocks.insert(file, (0..64).collect())));
    world.run(async |w| {
        let shard = open(&w).await;
        w.faults(|faults| faults.bad_blocks.clear());
        assert_eq!(scrub_and_repair(&w, &shard).await, 0);
        assert!(shard.stats().backlog_bytes > 400_000 && !w.has_file(|name| name.contains("damaged-")));
    });
}

/// The old core's checkpoint still lists the partition, so recovery writes a copy of its state there.
#[test]
fn records_deferred_after_a_move_survive_an_interrupted_recovery() {
    for (from, to) in [(0, 1), (1, 0)] {
        let world = with_backlog(from, 2);
        world.run(async move |w| {
            let shards = start(&w, &placed(from), 2).await;
            let (old, new) = (&shards[usize::from(from)], &shards[usize::from(to)]);
            let (source, state) = old.host().begin_move_out(key(0)).await.expect("quiesced");
            let [moved, _] = placed(to);
            let target = new.host().begin_move_in(moved, state).await.expect("journaled");
            assert!(old.host().complete_move_out(key(0)));
            old.host().release(source);
            new.host().release(target);

            write(&w, new, 0, END..END + 4, 1).await;
            checkpoint(new).await;
        });
        world.crash();

        crash_at_each_step(
            &world,
            async move |w| drop(start(w, &placed(to), 2).await),
            async move |w, _| {
                let shards = start(w, &placed(to), 2).await;
                assert_eq!(verify(&shards[usize::from(to)], 0, |_| 1).await, Vec::from_iter(0..END + 4));
                assert_unchanged(&shards[0], 1).await;
            },
        );
    }
}

#[test]
fn deferred_records_survive_a_fallback_to_the_older_checkpoint() {
    let world = with_backlog(0, 1);
    world.run(async |w| {
        let shard = open(&w).await;
        write(&w, &shard, 0, END..END + 5, 1).await;
    });
    world.crash();
    crash_at_each_step(
        &world,
        async |w| close(w, &open(w).await).await,
        async |w, _| {
            let files = w.files(|name| name.contains("/checkpoint-"));
            if files.iter().all(|(_, bytes)| storage::shard::Checkpoint::decode(bytes).is_some()) {
                w.edit_file(&newest_checkpoint(w).0, |bytes| bytes[20] ^= 1);
            }
            let shard = open(w).await;
            assert_eq!(verify(&shard, 0, |_| 1).await, Vec::from_iter(0..END + 5));
            assert_unchanged(&shard, 1).await;
        },
    );
}

#[test]
fn backlog_and_both_journal_lanes_of_a_removed_core_are_recovered() {
    let world = with_backlog(1, 2);
    world.run(async |w| {
        let shard = start(&w, &placed(1), 2).await.remove(1);
        for offset in END..END + 5 {
            shard.update(key(0), if offset % 2 == 0 { relaxed() } else { topic() });
            write(&w, &shard, 0, offset..offset + 1, 1).await;
        }
    });
    world.kill();
    for cores in [1, 2] {
        let before = world.snapshot_disk();
        crash_at_each_step(
            &world,
            async |w| drop(open(w).await),
            async move |w, _| {
                let shards = start(w, &placed(1), cores).await;
                assert_eq!(verify(&shards[shards.len() - 1], 0, |_| 1).await, Vec::from_iter(0..END + 5));
                assert_unchanged(&shards[0], 1).await;
                assert!(shards[0].stats().backlog_bytes > 0, "the partition that stays is not backfilled");
                assert_eq!(w.has_file(|name| name.starts_with("cores/1/")), cores == 2);
            },
        );
        world.restore_disk(&before);
    }
}

#[test]
fn log_resumes_at_its_start_offset_if_deleted_relaxed_records_are_lost() {
    let world = with_backlog(0, 1);
    world.run(async |w| {
        let shard = open(&w).await;
        shard.update(key(0), relaxed());
        write(&w, &shard, 0, END..END + 3, 1).await;
        delete_before(&shard, END + 2).await;
    });
    world.crash();
    for name in world.file_names(|name| name.contains("journal-relaxed-")) {
        world.edit_file(&name, |bytes| bytes[4096..].fill(0));
    }
    crash_at_each_step(
        &world,
        async |w| drop(open(w).await),
        async |w, _| {
            let shard = open(w).await;
            write(w, &shard, 0, END + 2..END + 4, 9).await;
            checkpoint(&shard).await;
            assert_eq!(verify(&shard, 0, |_| 9).await, [END + 2, END + 3]);
            assert_unchanged(&shard, 1).await;
        },
    );
}

#[test]
fn corrupt_and_unreadable_journal_blocks_are_quarantined_and_repaired() {
    for is_unreadable in [false, true] {
        let world = with_backlog(0, 1);
        let file = oldest_retained(&world);
        match is_unreadable {
            true => world.faults(|faults| drop(faults.bad_blocks.insert(FileName::new(file), [8].into()))),
            false => world.edit_file(&file, |bytes| bytes[8 * 4096] ^= 1),
        }
        // The crash restores the deferred range, so the repair may have to be repeated.
        for found in [1..=1, 0..=1] {
            world.run(async move |w| {
                let shard = open(&w).await;
                assert!(found.contains(&scrub_and_repair(&w, &shard).await));
            });
            world.crash();
        }
    }
}

#[test]
fn recovery_fails_until_a_lost_backlog_journal_file_is_restored() {
    for length in [None, Some(0), Some(100_000)] {
        let world = with_backlog(0, 1);
        let name = oldest_retained(&world);
        let (file, original) = (FileName::new(&name), world.files(|other| other == name).remove(0).1);
        match length {
            Some(length) => world.edit_file(&name, |bytes| bytes.truncate(length)),
            None => world.remove_file(&name),
        }
        world.run(async move |w| {
            let refused = recover(&w.disk(POOL), &placed(0), 1, w.now()).await.err();
            assert!(
                matches!(&refused, Some(RecoveryError::Incomplete(lost)) if lost.file == file),
                "{refused:?}"
            );
            w.disk(POOL).replace(&file, original).await.expect("restored");
            let shard = open(&w).await;
            assert_eq!(scrub_and_repair(&w, &shard).await, 0);
            close(&w, &shard).await;
        });
    }
}

#[test]
fn replay_allocates_no_space_for_the_deferred_ranges_of_an_active_segment() {
    let hosted = || sim_machine::script::hosted(1, &TopicSettings::default());
    let world = World::new(1);
    world.run(async move |w| {
        let shard = start(&w, &hosted(), 1).await.remove(0);
        write(&w, &shard, 0, 0..100, 1).await;
        checkpoint(&shard).await;
        write(&w, &shard, 0, 100..101, 1).await;
    });
    world.crash();
    world.run(async move |w| {
        let before = w.used();
        let recovered = recover(&w.disk(POOL), &hosted(), 1, w.now()).await.expect("recovery");
        assert_eq!(recovered.report.batches, 1);
        assert!(w.used() < before + 100_000, "disk usage grew from {before} to {}", w.used());
    });
}

#[test]
fn moving_partitions_between_cores_fails_without_space_for_their_backlog() {
    with_backlog(0, 1).run(async |w| {
        let used = w.used();
        w.faults(|faults| faults.capacity = Some(used + 150_000));
        let refused = recover(&w.disk(POOL), &placed(1), 2, w.now()).await.err();
        assert!(matches!(refused, Some(RecoveryError::NoSpaceForBacklog { .. })), "{refused:?}");
        assert_eq!(w.used(), used);
        w.faults(|faults| faults.capacity = None);
        assert_unchanged(&open(&w).await, 0).await;
    });
}
