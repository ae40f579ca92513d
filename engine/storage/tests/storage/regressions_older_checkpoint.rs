//! Regression tests for recovery when a core's checkpoints or a journal frame are unreadable.

use std::collections::BTreeMap;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{
    AppendError, DiscrepancyKind, KnownCorruption, LossPolicy, RecoveryError, RecoveryReport, SalvageReplica,
    Shard, ShardSettings, StrayFilter, prepare_recovery, salvage_directory,
};
use base::io::BLOCK;
use base::record::{BatchBuilder, Codec};
use base::{LeaderEpoch, Offset, PartitionKey};
use metadata::config::{CleanerSettings, Cleanup, TopicSettings};
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{journals, key, keyed as batch, produce};
use sim_machine::{PageCorruption, SimDisk, World, script as storage};

use crate::compaction::until_compacted;

const MIB: usize = 1 << 20;

/// A journal file size that fills after a few large batches.
const JOURNAL_BYTES: u64 = 64 * 1024;

/// A value size that is large enough for an extent.
const LARGE_BYTES: usize = 30_000;

/// Returns two partitions on one core.
fn hosted(cleanup: Cleanup, segment_bytes: u32) -> Vec<HostedPartition> {
    let settings =
        TopicSettings { cleanup, segment_bytes, min_cleanable_dirty_ppm: 0, ..TopicSettings::default() };
    storage::hosted(2, &settings)
}

/// Recovers a shard and starts its background tasks.
async fn open(
    world: &World,
    hosted: &[HostedPartition],
) -> Result<(Shard<SimDisk>, RecoveryReport), RecoveryError> {
    let settings = ShardSettings { journal_files: 2, extent_bytes_min: 2 * BLOCK, ..journals(JOURNAL_BYTES) };
    storage::start(world, 8 * MIB, hosted, settings).await
}

async fn append(world: &World, shard: &Shard<SimDisk>, index: i32, bytes: usize) {
    produce(world, shard, key(index), &batch(bytes)).await;
}

/// Regression test: recovery discarded a frame with a torn extent, and recorded that in only one checkpoint. The next
/// recovery could not read that checkpoint, and took a newer journal file as proof that the frame had been flushed.
/// The discarded batch reappeared without its data.
#[test]
fn torn_extent_does_not_reappear_with_the_older_checkpoint() {
    let (mut torn, mut went_on) = (0, 0);
    let hosted = hosted(Cleanup::Delete, 4 << 20);
    for (seed, slot) in (0..600).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let world = World::new(seed);
        let (inner, partitions) = (world.clone(), hosted.clone());
        world.run_until(async move {
            let (shard, _) = open(&inner, &partitions).await.expect("a new machine");
            // The shard prepares a segment for extents only after its first large batch, so append several.
            for _ in 0..3 {
                append(&inner, &shard, 0, LARGE_BYTES).await;
                inner.sleep(Duration::from_millis(30)).await;
                shard.tick(inner.now());
            }
            // Vary where the next frames fall in the two journal files.
            for _ in 0..seed % 24 {
                append(&inner, &shard, 1, 5_000).await;
            }
            shard.append(inner.now(), key(0), &batch(LARGE_BYTES)).expect("room");
            inner.sleep(Duration::from_micros(seed * 7 % 400)).await;
        });
        world.crash();
        let (inner, partitions) = (world.clone(), hosted.clone());
        let (end, extents_torn) = world.run_until(async move {
            let (shard, report) = open(&inner, &partitions).await.expect("a power cut");
            append(&inner, &shard, 1, 100).await;
            (shard.bounds(key(0)).expect("hosted").high_watermark, report.extents_torn)
        });
        world.crash();
        if extents_torn == 0 || !world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Zeros) {
            continue;
        }
        torn += 1;
        let (inner, partitions) = (world.clone(), hosted.clone());
        let next = world.run_until(async move {
            let (shard, _) = open(&inner, &partitions).await?;
            Ok(shard.bounds(key(0)).expect("hosted").high_watermark)
        });
        match next {
            Ok(found) => {
                went_on += 1;
                assert_eq!(found, end, "seed {seed}, without checkpoint {slot}");
            }
            // The journal has wrapped around, so it no longer reaches back to the older checkpoint.
            Err(RecoveryError::JournalGap { .. }) => {}
            Err(error) => panic!("seed {seed}, without checkpoint {slot}: {error}"),
        }
    }
    assert!(
        torn > 20 && went_on > torn / 3,
        "{torn} starts found a torn extent, {went_on} went on behind it"
    );
}

/// Reads from every offset, and returns the high watermark.
async fn read_all(shard: &Shard<SimDisk>) -> Result<Offset, String> {
    let end = shard.bounds(key(0)).map_err(|e| e.to_string())?.high_watermark;
    for from in 0..end.0 {
        let read = shard.read(key(0), Offset(from), MIB, true).await;
        read.map_err(|error| format!("at {from}: {error}"))?;
    }
    Ok(end)
}

/// Regression test: compaction replaced a segment that the older checkpoint still listed as active. The next recovery
/// fell back to that checkpoint, and replayed the old segment's journal entries over the compacted one.
#[test]
fn segment_is_compacted_only_after_both_checkpoints_list_it_as_closed() {
    let (mut stopped, mut went_on) = (0, 0);
    let hosted = hosted(Cleanup::Compact, 20_000);
    for (step, slot) in (1..80).flat_map(|step| [(step, 0), (step, 1)]) {
        let world = World::new(63_858);
        let (inner, partitions) = (world.clone(), hosted.clone());
        world.run_until(async move {
            let (shard, _) = open(&inner, &partitions).await.expect("a new machine");
            for _ in 0..2 {
                append(&inner, &shard, 0, 6_000).await;
            }
            shard.close(inner.now()).await.expect("closed");
            let (shard, _) = open(&inner, &partitions).await.expect("a clean stop");
            for _ in 0..8 {
                append(&inner, &shard, 0, 6_000).await;
            }
        });
        world.crash();
        let (inner, partitions) = (world.clone(), hosted.clone());
        let cut = world.run_until_crash_point(async move {
            let (shard, _) = open(&inner, &partitions).await.expect("a power cut");
            inner.set_crash_point(Some(CrashPoint {
                step: inner.persist_steps() + step,
                side: StepSide::Before,
            }));
            inner.run_cleaner(&shard);
            while shard.stats().compactions == 0 {
                inner.sleep(Duration::from_millis(10)).await;
            }
        });
        stopped += u64::from(cut.is_none());
        world.set_crash_point(None);
        world.crash();
        if !world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Zeros) {
            continue;
        }
        let (inner, partitions) = (world.clone(), hosted.clone());
        let read = world.run_until(async move {
            let (shard, _) = open(&inner, &partitions).await?;
            Ok(read_all(&shard).await)
        });
        match read {
            Ok(read) => {
                went_on += 1;
                assert_eq!(read, Ok(Offset(10)), "cut before step {step}, without checkpoint {slot}");
            }
            // The test made one checkpoint unreadable and the power loss tore the other, so recovery has to fail.
            Err(RecoveryError::NoCheckpoint(_)) => {}
            Err(error) => panic!("cut before step {step}, without checkpoint {slot}: {error}"),
        }
    }
    assert!(stopped > 20 && went_on > stopped / 2, "{stopped} rounds were cut, {went_on} starts went on");
}

/// Prepares recovery as a broker does if its peers have confirmed their copies. Returns the replicas that must be
/// rebuilt, and the number of state entries that a replay of all journals applied.
fn replicas_to_rebuild(world: &World, hosted: &[HostedPartition]) -> (Vec<PartitionKey>, u64) {
    let (inner, hosted) = (world.clone(), hosted.to_vec());
    world.run_until(async move {
        let (disk, strays, policy) = (inner.disk(8 * MIB), StrayFilter::default(), LossPolicy::Replicate);
        let prepare =
            prepare_recovery(&disk, &hosted, &strays, 1, |_| true, |_| true, true, policy, inner.now());
        let (cores, report) = Box::pin(prepare).await.expect("recovery");

        let incomplete: Vec<_> = cores[0].incomplete_replicas().collect();
        (incomplete, report.map_or(0, |report| report.states))
    })
}

/// The records that the first compaction keeps in [`without_checkpoints`].
fn compacted_offsets(has_state_entry: bool) -> Vec<i64> {
    if has_state_entry { vec![1, 6, 7, 8, 9] } else { vec![1, 8, 9] }
}

/// The offsets of the large records in partition 0.
async fn stored_offsets(shard: &Shard<SimDisk>) -> Vec<i64> {
    let batches = storage::read_all(shard, key(0)).await;
    batches.iter().filter(|(_, bytes)| bytes.len() > 6_000).map(|(offset, _)| offset.0).collect()
}

/// Writes offsets 0 to 9 in segments of three, compacts them if `compacts` is set, and destroys both checkpoints. With
/// `has_state_entry`, the journal also holds the state entry of a truncation, which describes the first segment.
fn without_checkpoints(has_state_entry: bool, compacts: bool) -> (World, Vec<HostedPartition>) {
    let world = World::new(1);
    let mut hosted = hosted(Cleanup::Compact, 20_000);
    let (inner, partitions) = (world.clone(), hosted.clone());
    world.run_until(async move {
        // One journal file holds every frame, so the state entry is never overwritten.
        let (shard, _) = storage::open(&inner, 8 * MIB, &partitions, journals(MIB as u64)).await;
        append(&inner, &shard, 0, 6_000).await;
        if has_state_entry {
            append(&inner, &shard, 0, 6_000).await;
            shard.truncate(key(0), Offset(1), LeaderEpoch(1)).await.expect("truncated");
        }

        // This record replaces the one at offset 0 in the compacted file, so the file's length reveals nothing.
        let mut survivor = BatchBuilder::new(Codec::None);
        survivor.push(1_000, Some(b"other"), Some(&[7; 6_000]), &[]);
        produce(&inner, &shard, key(0), &survivor.finish()).await;
        for _ in 0..8 {
            append(&inner, &shard, 0, 6_000).await;
        }
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
        if !compacts {
            return;
        }

        let backoff = Duration::from_millis(1);
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, backoff, ..CleanerSettings::default() });
        inner.run_cleaner(&shard);
        inner.run_clock(&shard, Duration::from_millis(5));
        until_compacted(&inner, &shard).await;
        assert_eq!(stored_offsets(&shard).await, compacted_offsets(has_state_entry));
    });

    world.crash();
    for slot in 0..2 {
        assert!(world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Zeros));
    }
    hosted[0].leader_epoch = LeaderEpoch(1);
    (world, hosted)
}

/// Prepares recovery as a cluster member does if it has the only copies, and returns the reason for a refusal.
fn refusal_of_only_copy(world: &World, hosted: &[HostedPartition]) -> Option<RecoveryError> {
    let (inner, hosted) = (world.clone(), hosted.to_vec());
    world.run_until(async move {
        let (disk, strays, policy) = (inner.disk(8 * MIB), StrayFilter::default(), LossPolicy::Preserve);
        let prepare =
            prepare_recovery(&disk, &hosted, &strays, 1, |_| false, |_| false, true, policy, inner.now());
        Box::pin(prepare).await.err()
    })
}

/// With `Cleanup::Delete`, compaction was disabled again after it had run.
#[test]
fn only_copy_that_was_compacted_is_left_for_salvage_without_checkpoints() {
    for has_state_entry in [true, false] {
        for cleanup in [Cleanup::Compact, Cleanup::Delete] {
            let (world, mut hosted) = without_checkpoints(has_state_entry, true);
            hosted[0].settings.cleanup = cleanup;
            let before = world.files(|_| true);

            let error = refusal_of_only_copy(&world, &hosted);
            assert!(
                matches!(&error, Some(RecoveryError::Incomplete(it)) if it.kind == DiscrepancyKind::MaybeCompacted),
                "state entry: {has_state_entry}, {error:?}"
            );
            assert!(world.files(|_| true) == before, "the refused start changed files");
        }
    }
}

/// Salvages partition 0 as an only copy, and checks that a broker then serves exactly `offsets` and accepts appends.
fn assert_salvaged(world: &World, mut hosted: Vec<HostedPartition>, offsets: Vec<i64>) {
    hosted[0].settings.retention_ms = None;
    let inner = world.clone();
    world.run_until(async move {
        let is_compacted = hosted[0].settings.cleanup.compacts();
        let replicas =
            BTreeMap::from([(key(0), SalvageReplica { is_compacted, ..SalvageReplica::default() })]);
        let disk = inner.disk(8 * MIB);
        let salvaged = Box::pin(salvage_directory(&disk, &replicas, inner.now())).await;
        let salvaged = salvaged.expect("a working disk").expect("salvage is needed");
        assert!(salvaged.iter().all(|partition| partition.lost.is_empty()), "{salvaged:?}");

        let (shard, _) = storage::open(&inner, 8 * MIB, &hosted, journals(MIB as u64)).await;
        assert_eq!(stored_offsets(&shard).await, offsets);
        assert_eq!(produce(&inner, &shard, key(0), &batch(100)).await, Offset(10));
    });
}

/// Regression test: salvage trusted the outdated state entry, and restored records that compaction had removed.
#[test]
fn salvage_without_checkpoints_keeps_exactly_the_compacted_log() {
    for has_state_entry in [true, false] {
        for cleanup in [Cleanup::Compact, Cleanup::Delete] {
            let (world, mut hosted) = without_checkpoints(has_state_entry, true);
            hosted[0].settings.cleanup = cleanup;
            assert!(refusal_of_only_copy(&world, &hosted).is_some());
            assert_salvaged(&world, hosted, compacted_offsets(has_state_entry));
        }
    }
}

/// Regression test: salvage ignored the journaled batches of a compacted topic's closed segments, so the records of
/// an unwritten segment were lost.
#[test]
fn salvage_without_checkpoints_restores_an_unwritten_segment_of_a_compacted_topic() {
    let (world, hosted) = without_checkpoints(false, false);
    let files = world.file_names(|name| name.ends_with("00000000000000000003.log"));
    assert_eq!(files.len(), 1);
    world.remove_file(&files[0]);

    assert_salvaged(&world, hosted, (0..10).collect());
}

/// Writes offsets 0 to 9 in segments of three, and kills the broker before disk step `step` of a compaction that
/// removes only offset 0. Returns `None` if the compaction has fewer steps.
fn killed_during_compaction(hosted: &[HostedPartition], step: u64) -> Option<World> {
    let world = World::new(1);
    let (inner, partitions) = (world.clone(), hosted.to_vec());
    world.run_until(async move {
        let (shard, _) = storage::open(&inner, 8 * MIB, &partitions, journals(MIB as u64)).await;
        for record_key in [1_u8, 1, 2, 3, 4, 5, 6, 7, 8, 9] {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(1_000, Some(&[record_key]), Some(&[7; 6_000]), &[]);
            produce(&inner, &shard, key(0), &builder.finish()).await;
        }
        shard.close(inner.now()).await.expect("closed");
    });
    world.kill();

    let (inner, partitions) = (world.clone(), hosted.to_vec());
    let finished = world.run_until_crash_point(async move {
        let (shard, _) = storage::open(&inner, 8 * MIB, &partitions, journals(MIB as u64)).await;
        inner
            .set_crash_point(Some(CrashPoint { step: inner.persist_steps() + step, side: StepSide::Before }));

        let backoff = Duration::from_millis(1);
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, backoff, ..CleanerSettings::default() });
        inner.run_cleaner(&shard);
        inner.run_clock(&shard, Duration::from_millis(5));
        until_compacted(&inner, &shard).await;
    });
    world.set_crash_point(None);
    world.kill();
    finished.is_none().then_some(world)
}

/// Regression test: without checkpoints, neither recovery nor salvage finished a committed swap. Salvage then set aside
/// both the old and the compacted segment, because both had temporary names.
#[test]
fn salvage_without_checkpoints_finishes_an_interrupted_swap() {
    let hosted = hosted(Cleanup::Compact, 20_000);
    for starts_before_salvage in [false, true] {
        let mut was_between_renames = false;
        for world in (1..).map_while(|step| killed_during_compaction(&hosted, step)) {
            if !world.has_file(|name| name.ends_with(".log.deleted")) {
                continue;
            }
            was_between_renames |= !world.has_file(|name| name.ends_with("00000000000000000000.log"));

            // Remove the journal, which would otherwise still have the segment's records.
            for name in world.file_names(|name| name.starts_with("cores/0/journal-")) {
                world.remove_file(&name);
            }
            world.crash();
            for slot in 0..2 {
                assert!(world.harm(&format!("cores/0/checkpoint-{slot}"), 0, PageCorruption::Zeros));
            }

            // This start deletes the `swap` file.
            if starts_before_salvage {
                assert_eq!(replicas_to_rebuild(&world, &hosted).0, [key(0)]);
                world.crash();
            }
            assert_salvaged(&world, hosted.clone(), (1..10).collect());
        }
        assert!(was_between_renames, "no crash left the first segment only under temporary names");
    }
}

#[test]
fn only_copy_that_was_never_compacted_is_replayed_without_checkpoints() {
    let (world, mut hosted) = without_checkpoints(false, false);
    hosted[0].settings.cleanup = Cleanup::Delete;
    assert_eq!(refusal_of_only_copy(&world, &hosted), None);
}

#[test]
fn compacted_replica_is_rebuilt_if_its_state_entry_outlives_both_checkpoints() {
    let (world, hosted) = without_checkpoints(true, true);
    assert_eq!(replicas_to_rebuild(&world, &hosted), (vec![key(0)], 1));

    // The new checkpoints must not have stored the outdated state.
    world.crash();
    assert_eq!(replicas_to_rebuild(&world, &hosted).0, [key(0)]);
}

/// Regression test: a corrupt journal frame held a partition's last batch. No later frame revealed the gap, so the
/// partition assigned the same offsets again.
#[test]
fn offsets_are_not_reused_if_a_partitions_last_frame_is_corrupt() {
    let world = World::new(136);
    let hosted = hosted(Cleanup::Delete, 100_000);
    let (inner, all) = (world.clone(), hosted.clone());
    world.run_until(async move {
        let (shard, _) = open(&inner, &all).await.expect("recovery");
        for index in [0, 0, 1, 1] {
            append(&inner, &shard, index, 600).await;
        }
    });
    world.crash();
    assert!(world.harm("cores/0/journal-00000000", 2, PageCorruption::Bit));
    // The first recovery must report the loss. So must later recoveries, although their checkpoint already covers the
    // journal.
    for _ in 0..2 {
        let (inner, all) = (world.clone(), hosted.clone());
        world.run_until(async move {
            let (shard, _) = open(&inner, &all).await.expect("recovery");
            let fenced = [KnownCorruption::Journal(key(0), Offset(1))];
            assert_eq!(shard.known_corruptions(), fenced);
            assert_eq!(shard.append(inner.now(), key(0), &batch(600)), Err(AppendError::Offline));
            assert!(shard.read(key(0), Offset(0), MIB, true).await.is_ok(), "what is there is read");
            append(&inner, &shard, 1, 600).await;
        });
        world.crash();
    }
}

/// Regression test: the swap of a removed replica stayed on the disk, and recovery applied it to the replica that returned.
#[test]
fn replica_that_is_removed_during_a_swap_leaves_no_swap_file() {
    World::new(1).run(|world| async move {
        let hosted = hosted(Cleanup::Compact, 20_000);
        let (shard, _) = storage::open(&world, 8 * MIB, &hosted, journals(MIB as u64)).await;
        for _ in 0..10 {
            append(&world, &shard, 0, 6_000).await;
        }

        let backoff = Duration::from_millis(1);
        shard.cleaner().set_cleaner(CleanerSettings { enabled: true, backoff, ..CleanerSettings::default() });
        world.run_cleaner(&shard);
        world.run_clock(&shard, Duration::from_millis(5));
        while !world.has_file(|name| name.ends_with(".log.deleted")) {
            assert_eq!(shard.stats().compactions, 0, "the swap was missed");
            world.sleep(Duration::from_micros(50)).await;
        }

        let replica = shard.host().withdraw(key(0));
        assert_eq!(shard.host().remove_withdrawn(&[replica]).await, Ok(true));
        assert!(!world.has_file(|name| name.ends_with("/swap")));
    });
}
