//! Tests shards with many partitions: their use of files, and their behaviour when few file descriptors are
//! available.

use ::storage::partition::HostedPartition;
use ::storage::shard::{AppendError, Shard};
use base::io::FileName;
use metadata::config::TopicSettings;
use sim_machine::script::key;
use sim_machine::{SimDisk, World, joined, script as storage};

const POOL: usize = 8 * 1024 * 1024;

/// A record of `LARGE` bytes fills a block, and one of `SMALL` bytes does not.
const LARGE: usize = 6000;
const SMALL: usize = 100;

/// The maximum number of files that segment writers, a checkpoint and a reader use at once, regardless of the limit
/// on idle files.
const IN_USE_MAX: usize = 32;

fn hosted(partitions: i32) -> Vec<HostedPartition> {
    storage::hosted(partitions, &TopicSettings { index_interval_bytes: 0, ..TopicSettings::default() })
}

async fn open(world: &World, partitions: i32) -> Shard<SimDisk> {
    storage::open(world, POOL, &hosted(partitions), storage::journals(1 << 20)).await.0
}

fn batch(index: i32, round: i32, bytes: usize) -> Vec<u8> {
    storage::batch((index * 7 + round) as u8, bytes)
}

/// Appends one batch to every partition, and waits until all are durable.
async fn write_each(world: &World, shard: &Shard<SimDisk>, partitions: i32, round: i32, bytes: usize) {
    let mut last = shard.durable();
    for index in 0..partitions {
        last = storage::append(world, shard, key(index), &batch(index, round, bytes)).await;
    }
    shard.until_durable(last).await.expect("online");
}

/// Asserts that every partition holds exactly the batches of `rounds` rounds.
async fn check_each(shard: &Shard<SimDisk>, partitions: i32, rounds: i32, bytes: usize) {
    for index in 0..partitions {
        let mut next = shard.bounds(key(index)).expect("hosted").log_start;
        for round in 0..rounds {
            let fetched = shard.read(key(index), next, 1, true).await.expect("readable");
            let found = joined(&fetched.slices);
            assert!(
                found[16..] == batch(index, round, bytes)[16..],
                "partition {index} at {next}, of {round}"
            );
            next = next.plus(1);
        }
        assert_eq!(shard.bounds(key(index)).expect("hosted").high_watermark, next, "partition {index}");
    }
}

#[test]
fn partitions_smaller_than_a_block_have_no_files_and_survive_a_crash() {
    let world = World::new(1);
    world.run(|inner| async move {
        let shard = open(&inner, 1000).await;
        // Write more than the journal holds, to force checkpoints.
        for round in 0..5 {
            write_each(&inner, &shard, 1000, round, SMALL).await;
        }
        assert!(shard.stats().checkpoints > 0);
    });
    assert_eq!(world.counters().segments_opened, 0);
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, 1000).await;
        check_each(&shard, 1000, 5, SMALL).await;
    });
    assert_eq!(world.counters().segments_opened, 0);
}

#[test]
fn startup_reads_only_checkpoints_and_the_journal() {
    let world = World::new(2);
    world.run(|inner| async move {
        let shard = open(&inner, 1000).await;
        write_each(&inner, &shard, 1000, 0, LARGE).await;
    });
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, 1000).await;
        write_each(&inner, &shard, 10, 1, SMALL).await;
    });
    world.crash();
    let before = world.counters();
    world.run(|inner| async move {
        let shard = open(&inner, 1000).await;
        assert_eq!(shard.bounds(key(9)).expect("hosted").high_watermark.0, 2);
    });
    let now = world.counters();
    assert_eq!(now.segments_opened, before.segments_opened);
    let read = now.bytes_read - before.bytes_read;
    // Allow for two checkpoints with a 2 KB open block per partition, and the first journal file.
    assert!(read < 2 * 1000 * 2600 + (2 << 20), "{read} bytes read");
}

/// Regression test: the checkpoint wrote segments in partition order, which freed no buffers until nearly all
/// partitions were written and stalled appends for 30 ms.
#[test]
fn checkpoint_writes_the_oldest_batches_first() {
    World::new(6).run(|inner| async move {
        let shard = open(&inner, 40).await;
        for index in (0..40).rev() {
            storage::produce(&inner, &shard, key(index), &batch(index, 0, LARGE)).await;
        }
        assert_eq!(inner.counters().segments_opened, 0);
        let first_written = async {
            while inner.counters().segments_opened == 0 {
                inner.sleep(std::time::Duration::from_micros(1)).await;
            }
            let dir = |index| format!("{}/", FileName::partition_dir(key(index)));
            (0..40).filter(|&index| inner.has_file(|name| name.starts_with(&dir(index)))).min()
        };
        let (closed, lowest) = sim_machine::world::both(shard.close(inner.now()), first_written).await;
        closed.expect("closed");
        assert!(lowest >= Some(30), "partition {lowest:?} was among the first");
    });
}

#[test]
fn three_hundred_active_partitions_work_with_four_open_files() {
    let world = World::new(3);
    world.faults(|f| f.files_max = Some(4));
    world.run(|inner| async move {
        let shard = open(&inner, 300).await;
        for round in 0..4 {
            write_each(&inner, &shard, 300, round, LARGE).await;
        }
        check_each(&shard, 300, 4, LARGE).await;
        let stats = shard.stats();
        assert!(stats.checkpoints > 0 && stats.files_closed > 300, "{stats:?}");
        assert_eq!(stats.segment_errors, 0);
    });
    let most = world.counters().segments_open_max;
    assert!(most <= 4 + IN_USE_MAX, "{most} files were open at a time");
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, 300).await;
        check_each(&shard, 300, 4, LARGE).await;
        shard.close(inner.now()).await.expect("closed");
    });
    let most = world.counters().segments_open_max;
    assert!(most <= 4 + IN_USE_MAX, "{most} files were open at a time");
}

#[test]
fn idle_files_are_closed_when_file_descriptors_run_out() {
    let world = World::new(4);
    // The process runs out of descriptors before the shard reaches its own limit.
    world.faults(|f| f.descriptors = Some(IN_USE_MAX));
    world.run(|inner| async move {
        let shard = open(&inner, 200).await;
        for round in 0..2 {
            write_each(&inner, &shard, 200, round, SMALL).await;
        }
        shard.close(inner.now()).await.expect("closed");
        assert_eq!(shard.stats().segment_errors, 0);
    });
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, 200).await;
        for round in 0..2 {
            write_each(&inner, &shard, 100, round, LARGE).await;
        }
        shard.close(inner.now()).await.expect("closed");
        assert_eq!(shard.stats().segment_errors, 0);
    });
}

#[test]
fn partition_rejects_appends_while_its_segment_cannot_be_opened() {
    let world = World::new(5);
    world.run(|inner| async move {
        let shard = open(&inner, 3).await;
        inner.faults(|f| f.descriptors = Some(0));
        let mut refused = 0;
        for round in 0..400 {
            match shard.append(inner.now(), key(0), &batch(0, round, LARGE)) {
                Ok(appended) => shard.until_durable(appended.ticket).await.expect("the journal is open"),
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(error) => {
                    assert_eq!(error, AppendError::Offline);
                    refused += 1;
                }
            }
            shard.tick(inner.now());
        }
        assert!(refused > 0);
        let held = shard.bounds(key(0)).expect("hosted").high_watermark;
        assert!(held.0 > 0, "what was acknowledged is in the journal");
        inner.faults(|f| f.descriptors = None);
        let appended = loop {
            match shard.append(inner.now(), key(0), &batch(0, 0, SMALL)) {
                Ok(appended) => break appended,
                Err(_) => {
                    shard.tick(inner.now());
                    inner.sleep(std::time::Duration::from_millis(50)).await;
                }
            }
        };
        assert_eq!(appended.base_offset, held);
        shard.until_durable(appended.ticket).await.expect("online");
        assert!(shard.read(key(0), base::Offset(0), 1, true).await.expect("readable").bytes > LARGE);
        assert!(
            shard.known_corruptions().is_empty(),
            "a descriptor that was missing says nothing of the segment"
        );
    });
}
