//! Tests that startup detects missing, shortened and stale files, and that restoring those files brings every record
//! back.

use base::Offset;
use base::io::{Disk, FileName};
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, journals, key, on_core, produce};
use sim_machine::{SimDisk, World, recover};
use storage::partition::HostedPartition;
use storage::shard::{DiscrepancyKind, RecoveryError, Shard, reset_inventory};

const POOL: usize = 8 << 20;

/// The number of batches that each call of `run` appends to each partition.
const BATCHES: u8 = 6;

type Files = Vec<(String, Vec<u8>)>;

#[derive(Clone, Copy, PartialEq)]
enum Stop {
    Clean,
    Kill,
}

/// A durable partition on core 0, and a relaxed one on core 1.
fn hosted() -> [HostedPartition; 2] {
    let durable = TopicSettings { segment_bytes: 40_000, retention_ms: None, ..TopicSettings::default() };
    let relaxed = TopicSettings { flush_messages: u64::MAX, flush_ms: u64::MAX, ..durable.clone() };
    [on_core(0, key(0), &durable), on_core(1, key(1), &relaxed)]
}

async fn start(world: &World, cores: u16) -> Vec<Shard<SimDisk>> {
    let mut shards = Vec::new();
    for shard in recover(&world.disk(POOL), &hosted(), cores, world.now()).await.expect("recovery").cores {
        let shard = shard.open(journals(256 << 10), world.now()).await.expect("open");
        world.run_shard(&shard);
        shards.push(shard);
    }
    shards
}

/// Starts the shards, checks the batches that `earlier_runs` previous calls wrote, appends more batches, and stops as
/// `stop` specifies.
fn run(world: &World, earlier_runs: u8, cores: u16, stop: Stop) {
    world.run(async move |w| {
        let (shards, end) = (start(&w, cores).await, earlier_runs * BATCHES);
        for (index, shard) in (0..2).zip(shards.iter().cycle()) {
            assert_eq!(fills(shard, key(index)).await, Vec::from_iter(0..end));
            for fill in end..end + BATCHES {
                assert_eq!(produce(&w, shard, key(index), &batch(fill, 9_000)).await, Offset(fill.into()));
            }
        }
        for shard in shards.iter().filter(|_| stop == Stop::Clean) {
            shard.close(w.now()).await.expect("closed");
        }
    });
    world.restore_disk(&world.snapshot_disk());
}

fn files(world: &World, prefix: &str) -> Files {
    world.files(|name| name.starts_with(prefix))
}

/// Replaces the files whose names start with `prefix` with their versions in `from`.
fn replace(world: &World, prefix: &str, from: &Files) {
    world.file_names(|name| name.starts_with(prefix)).iter().for_each(|name| world.remove_file(name));
    for (name, bytes) in from.iter().filter(|(name, _)| name.starts_with(prefix)).cloned() {
        world.run(async move |w| {
            let (disk, name) = (w.disk(POOL), FileName::new(name));
            disk.make_dir(&name.parent().expect("a directory")).await.expect("created");
            disk.replace(&name, bytes).await.expect("written");
        });
    }
}

/// Asserts that recovery fails without changing any file, and returns its error.
#[track_caller]
fn refusal(world: &World) -> RecoveryError {
    let before = files(world, "");
    let error = world.run(async |w| recover(&w.disk(POOL), &hosted(), 2, w.now()).await.err());
    let error = error.expect("the start must be refused");
    assert!(files(world, "") == before, "files changed before: {error}");
    assert!(error.to_string().contains("`ringlog log salvage DIR`"), "{error}");
    error
}

#[test]
fn startup_after_a_crash_fails_until_lost_files_are_restored() {
    let world = World::new(1);
    run(&world, 0, 2, Stop::Kill);
    let older = files(&world, "");
    run(&world, 1, 2, Stop::Clean);
    run(&world, 2, 2, Stop::Kill);
    let current = files(&world, "");
    let shortened =
        current.iter().map(|(name, bytes)| (name.clone(), bytes[..bytes.len() / 64].to_vec())).collect();
    for (mistake, version) in [("removed", Vec::new()), ("shortened", shortened), ("older", older)] {
        for prefix in [
            "cores",
            "cores/1",
            "cores/0/journal-",
            "cores/1/journal-relaxed-",
            "cores/0/checkpoint-",
            "topics",
        ] {
            println!("{prefix} {mistake}");
            replace(&world, prefix, &version);
            let error = refusal(&world);
            assert!(error.to_string().contains(prefix), "{error}");
            replace(&world, prefix, &current);
        }
    }
    run(&world, 3, 2, Stop::Clean);
}

#[test]
fn startup_tolerates_the_loss_of_files_that_hold_no_records() {
    for prefix in ["cores/0/journal-", "cores/0/checkpoint-0", "cores/0/checkpoint-1", "inventory"] {
        let world = World::new(1);
        run(&world, 0, 2, Stop::Clean);
        replace(&world, prefix, &Vec::new());
        run(&world, 1, 2, Stop::Kill);
    }
}

#[test]
fn partition_with_missing_segments_rejects_requests_and_writes_no_files() {
    let (world, dir) = (World::new(1), FileName::partition_dir(key(0)).to_string());
    run(&world, 0, 2, Stop::Clean);
    let original = files(&world, &dir);
    world.remove_file(&dir);
    for cores in [2, 1] {
        world.run(async move |w| {
            let shards = start(&w, cores).await;
            assert!(shards[0].append(w.now(), key(0), &batch(0, 9_000)).is_err());
            assert!(shards[0].read(key(0), Offset(0), 1, true).await.is_err());
            assert_eq!(fills(&shards[shards.len() - 1], key(1)).await.len(), usize::from(BATCHES));
            shards[0].close(w.now()).await.expect("closed");
        });
        world.crash();
        assert_eq!(files(&world, &dir), []);
    }
    replace(&world, &dir, &original);
    run(&world, 1, 2, Stop::Clean);
}

#[test]
fn the_files_of_an_earlier_release_are_checked_without_an_inventory() {
    for (prefix, kind) in
        [("cores", DiscrepancyKind::Unlisted), ("cores/0/journal-", DiscrepancyKind::NoJournal)]
    {
        let world = World::new(1);
        run(&world, 0, 2, Stop::Clean);
        run(&world, 1, 2, Stop::Kill);
        world.remove_file("inventory");
        replace(&world, prefix, &Vec::new());
        assert!(matches!(refusal(&world), RecoveryError::Incomplete(lost) if lost.kind == kind), "{prefix}");
    }
}

#[test]
fn an_inventory_from_before_a_rollback_is_rebuilt() {
    for core_counts in [[2, 2], [1, 1], [1, 2]] {
        let world = World::new(1);
        run(&world, 0, 2, Stop::Kill);
        let outdated = files(&world, "inventory");
        run(&world, 1, core_counts[0], Stop::Clean);
        run(&world, 2, core_counts[1], Stop::Kill);
        replace(&world, "inventory", &outdated);
        (3..5).for_each(|earlier_runs| run(&world, earlier_runs, core_counts[1], Stop::Kill));
        replace(&world, "cores/0/journal-0", &Vec::new());
        assert!(
            matches!(refusal(&world), RecoveryError::Incomplete(lost) if lost.kind == DiscrepancyKind::Missing)
        );
    }
}

#[test]
fn resetting_the_inventory_accepts_lost_journals() {
    let world = World::new(1);
    run(&world, 0, 2, Stop::Clean);
    run(&world, 1, 2, Stop::Kill);
    world.file_names(|name| name.contains("journal-")).iter().for_each(|name| world.remove_file(name));
    refusal(&world);
    world.run(async |w| reset_inventory(&w.disk(POOL)).await.expect("reset"));
    run(&world, 1, 2, Stop::Clean);
}

#[test]
fn startup_fails_without_a_segment_that_only_journaled_extents_refer_to() {
    let (world, hosted) = (World::new(1), || sim_machine::script::hosted(1, &TopicSettings::default()));
    world.run(async move |w| {
        let (shard, _) = sim_machine::script::open(&w, POOL, &hosted(), journals(4 << 20)).await;
        for fill in 0..4 {
            produce(&w, &shard, key(0), &batch(fill, 300_000)).await;
            w.sleep(std::time::Duration::from_millis(200)).await;
        }
    });
    world.crash();
    world.remove_file("topics");
    let refused = world.run(async move |w| recover(&w.disk(POOL), &hosted(), 1, w.now()).await.err());
    assert!(matches!(refused, Some(RecoveryError::Incomplete(_))), "{refused:?}");
}
