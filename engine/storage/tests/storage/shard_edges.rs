//! Tests interactions between a shard's background tasks: rolls during checkpoints, segment writers that are short of
//! memory, shutdowns and deletions during writes, core changes, and undersized files.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{AppendError, FetchError, Shard, ShardSettings};
use base::io::{Disk, DiskOp, FileName, Open};
use base::{Offset, PartitionKey};
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fill, hosted, journals, key, on_core, produce};
use sim_machine::{SimDisk, World, recover, script as storage};

const MIB: usize = 1 << 20;
const POOL: usize = 8 * MIB;

fn hosted_on(core: u16, index: i32, settings: &TopicSettings) -> HostedPartition {
    on_core(core, key(index), settings)
}

fn start(world: &World, shard: &Shard<SimDisk>) {
    world.run_shard(shard);
}

async fn open(world: &World, hosted: &[HostedPartition]) -> Shard<SimDisk> {
    storage::open(world, POOL, hosted, journals(MIB as u64)).await.0
}

/// Returns the offset of each batch, and the byte that its record value repeats.
async fn read_all(shard: &Shard<SimDisk>, key: PartitionKey) -> Vec<(Offset, u8)> {
    storage::read_all(shard, key).await.iter().map(|(offset, batch)| (*offset, fill(batch))).collect()
}

fn expected(count: i64, fill: impl Fn(i64) -> u8) -> Vec<(Offset, u8)> {
    (0..count).map(|i| (Offset(i), fill(i))).collect()
}

fn small_segments() -> TopicSettings {
    TopicSettings { segment_bytes: 10_000, ..TopicSettings::default() }
}

#[test]
fn roll_right_after_a_crash_keeps_the_open_block() {
    let world = World::new(1);
    for life in 0..4 {
        world.run(|inner| async move {
            let shard = open(&inner, &hosted(1, &small_segments())).await;
            produce(&inner, &shard, key(0), &batch(life, 6_000)).await;
            if life == 3 {
                shard.close(inner.now()).await.expect("closed");
            }
        });
        world.crash();
    }
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(1, &small_segments())).await;
        assert_eq!(read_all(&shard, key(0)).await, expected(4, |i| i as u8));
    });
}

#[test]
fn checkpoints_and_shutdowns_during_rolls_lose_nothing() {
    for seed in 0..24 {
        let world = World::new(seed);
        let mut count = [0i64; 4];
        for life in 0..4 {
            count = world.run(|inner| async move {
                let settings = ShardSettings { journal_files: 2, ..journals(128 * 1024) };
                let (shard, report) =
                    storage::open(&inner, POOL, &hosted(4, &small_segments()), settings).await;
                assert!(
                    report.partitions_quarantined.is_empty() && report.frames_corrupt == 0,
                    "seed {seed}"
                );
                let mut count = count;
                let rounds = 20 + inner.random(|r| r.within(0..40));
                for round in 0..rounds {
                    for (index, count) in count.iter_mut().enumerate() {
                        let index = index as i32;
                        let bytes = batch(*count as u8, 1_000 + (round as usize * 731) % 5_000);
                        assert_eq!(produce(&inner, &shard, key(index), &bytes).await, Offset(*count));
                        *count += 1;
                    }
                }
                if life % 2 == 0 {
                    shard.close(inner.now()).await.expect("closed");
                }
                count
            });
            world.crash();
        }
        world.run(|inner| async move {
            let shard = open(&inner, &hosted(4, &small_segments())).await;
            for (index, count) in count.into_iter().enumerate() {
                let found = read_all(&shard, key(index as i32)).await;
                assert_eq!(found, expected(count, |i| i as u8), "seed {seed} partition {index}");
            }
        });
    }
}

#[test]
fn segment_writers_do_not_deadlock_when_memory_is_short() {
    for seed in 0..8 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let pool = 4 * MIB;
            let hosted = hosted(12, &TopicSettings::default());
            let (shard, _) = storage::open(&inner, pool, &hosted, journals(8 * MIB as u64)).await;
            let producers: Vec<_> = (0..12)
                .map(|index| {
                    let (world, shard) = (inner.clone(), shard.clone());
                    inner.start(async move {
                        for i in 0..6 {
                            produce(&world, &shard, key(index), &batch(i, 700_000)).await;
                        }
                    })
                })
                .collect();
            for producer in producers {
                producer.join().await;
            }
        });
    }
}

#[test]
fn single_journal_file_is_reused_once_a_checkpoint_covers_it() {
    let world = World::new(4);
    world.run(|inner| async move {
        let settings = ShardSettings { journal_files: 1, ..journals(MIB as u64) };
        let (shard, _) = storage::open(&inner, POOL, &hosted(1, &TopicSettings::default()), settings).await;
        for i in 0..40 {
            produce(&inner, &shard, key(0), &batch(i, 100_000)).await;
        }
        let stats = shard.stats();
        assert!((3..20).contains(&stats.checkpoints), "{stats:?}");
    });
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(1, &TopicSettings::default())).await;
        assert_eq!(read_all(&shard, key(0)).await, expected(40, |i| i as u8));
    });
}

#[test]
fn interrupted_recovery_that_moves_partitions_between_cores_loses_nothing() {
    let settings = small_segments();
    let two_cores =
        |swap: u16| (0..4).map(|i| hosted_on((i as u16 + swap) % 2, i, &settings)).collect::<Vec<_>>();
    for seed in 0..60 {
        let world = World::new(seed);
        let (inner, first) = (world.clone(), two_cores(0));
        world.run_until(async move {
            let disk = inner.disk(POOL);
            let recovered = recover(&disk, &first, 2, inner.now()).await.expect("recovery");
            for (number, core) in (0..).zip(recovered.cores) {
                let opened = core.open(journals(MIB as u64), inner.now()).await;
                let shard = opened.expect("open");
                start(&inner, &shard);
                for i in 0..5 {
                    for index in [number, number + 2] {
                        produce(&inner, &shard, key(index), &batch(i, 3_000)).await;
                    }
                }
            }
        });
        world.crash();
        for kill in 0..3 {
            let (inner, moved) = (world.clone(), two_cores(1));
            world.spawn(async move {
                let disk = inner.disk(POOL);
                let _ = recover(&disk, &moved, 2, inner.now()).await;
            });
            world.run_steps(1 + (seed * 37 + kill * 101) % 300);
            world.crash();
        }
        let (inner, moved) = (world.clone(), two_cores(1));
        world.run_until(async move {
            let disk = inner.disk(POOL);
            let recovered = recover(&disk, &moved, 2, inner.now()).await.expect("recovery");
            assert!(recovered.report.partitions_quarantined.is_empty(), "seed {seed}");
            for (number, core) in (0..).zip(recovered.cores) {
                let opened = core.open(journals(MIB as u64), inner.now()).await;
                let shard = opened.expect("open");
                start(&inner, &shard);
                for index in [1 - number, 3 - number] {
                    let found = read_all(&shard, key(index)).await;
                    assert_eq!(found, expected(5, |i| i as u8), "seed {seed} partition {index}");
                }
            }
        });
    }
}

#[test]
fn recovery_needs_little_memory_if_the_journal_is_mostly_a_deleted_topic() {
    let world = World::new(5);
    world.run(|inner| async move {
        let settings = journals(16 * MIB as u64);
        let (shard, _) = storage::open(&inner, POOL, &hosted(2, &TopicSettings::default()), settings).await;
        for i in 0..30 {
            produce(&inner, &shard, key(0), &batch(i, 100)).await;
            produce(&inner, &shard, key(1), &batch(i, 250_000)).await;
        }
    });
    world.crash();
    world.run(|inner| async move {
        let settings = journals(16 * MIB as u64);
        let kept = hosted(1, &TopicSettings::default());
        let (shard, _) = storage::open(&inner, 2 * MIB, &kept, settings).await;
        assert_eq!(read_all(&shard, key(0)).await, expected(30, |i| i as u8));
    });
}

#[test]
fn shutdown_terminates_if_a_segment_is_unwritable() {
    let world = World::new(6);
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(2, &TopicSettings::default())).await;
        produce(&inner, &shard, key(0), &batch(0, 100)).await;
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Open]));
        assert!(shard.close(inner.now()).await.is_err());
        inner.faults(|f| f.eio_ppm = 0);
    });
    world.crash();
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(2, &TopicSettings::default())).await;
        assert_eq!(read_all(&shard, key(0)).await, expected(1, |_| 0));
    });
}

#[test]
fn partition_recovers_from_a_transient_index_error() {
    let world = World::new(7);
    world.run(|inner| async move {
        let settings = TopicSettings { index_interval_bytes: 1, ..TopicSettings::default() };
        let (shard, _) = storage::open(&inner, POOL, &hosted(1, &settings), journals(16 * MIB as u64)).await;
        // Open the segment file first. Then fill an index block, so that opening the index file fails.
        produce(&inner, &shard, key(0), &batch(0, 300_000)).await;
        inner.sleep(Duration::from_secs(1)).await;
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Open]));
        for i in 0..600 {
            if shard.append(inner.now(), key(0), &batch(i as u8, 600)).is_err() {
                break;
            }
            inner.sleep(Duration::from_millis(5)).await;
        }
        produce_or_offline(&inner, &shard).await;
        inner.faults(|f| f.eio_ppm = 0);
        shard.tick(inner.now());
        inner.sleep(Duration::from_secs(1)).await;
        shard.tick(inner.now());
        produce(&inner, &shard, key(0), &batch(1, 100)).await;
    });
}

/// Appends until the partition returns `AppendError::Offline`.
async fn produce_or_offline(world: &World, shard: &Shard<SimDisk>) {
    for i in 0..2_000 {
        match shard.append(world.now(), key(0), &batch(i as u8, 20_000)) {
            Ok(_) => world.sleep(Duration::from_millis(5)).await,
            Err(AppendError::Offline) => return,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the fault showed nowhere");
}

#[test]
fn partition_deleted_during_a_segment_write_leaves_no_files() {
    for seed in 0..40 {
        let world = World::new(seed);
        world.run(|inner| async move {
            let shard = open(&inner, &hosted(1, &TopicSettings::default())).await;
            produce(&inner, &shard, key(0), &batch(1, 600_000)).await;
            inner.sleep(Duration::from_micros(50 * seed)).await;
            shard.delete(key(0)).await.expect("deleted");
            inner.sleep(Duration::from_secs(2)).await;
            let left = inner.disk(POOL).list(&FileName::partition_dir(key(0))).await.expect("a list");
            assert!(left.is_empty(), "seed {seed}: {left:?}");
        });
    }
}

#[test]
fn read_racing_with_retention_never_returns_another_partitions_records() {
    let settings = TopicSettings {
        segment_bytes: MIB as u32,
        retention_bytes: Some(1),
        index_interval_bytes: 64 * 1024,
        ..TopicSettings::default()
    };
    let mut overtaken = 0;
    for seed in 0..3 {
        let world = World::new(seed);
        let (inner, settings) = (world.clone(), settings.clone());
        overtaken += world.run_until(async move {
            let pool = 4 * MIB;
            let (shard, _) = storage::open(&inner, pool, &hosted(2, &settings), journals(MIB as u64)).await;
            let (world, reads, done) = (inner.clone(), shard.clone(), Rc::new(Cell::new(false)));
            let ended = Rc::clone(&done);
            let reader = inner.start(async move {
                let mut overtaken = 0;
                while !ended.get() {
                    let Ok(bounds) = reads.bounds(key(0)) else { return overtaken };
                    match reads.read(key(0), bounds.log_start, 300_000, true).await {
                        Ok(fetched) => {
                            for (_, batch) in storage::batches(&fetched) {
                                assert_eq!(fill(&batch), 1, "seed {seed}");
                            }
                        }
                        Err(FetchError::OutOfRange(_)) => overtaken += 1,
                        Err(error) => panic!("seed {seed}: {error}"),
                    }
                    world.sleep(Duration::from_micros(300)).await;
                }
                overtaken
            });
            for _ in 0..12 {
                for _ in 0..4 {
                    produce(&inner, &shard, key(0), &batch(1, 250_000)).await;
                    produce(&inner, &shard, key(1), &batch(2, 250_000)).await;
                }
                shard.retention().apply_retention(inner.now()).await;
            }
            done.set(true);
            reader.join().await
        });
    }
    assert!(overtaken > 0, "no reader was ever overtaken");
}

#[test]
fn records_expire_even_if_they_are_only_in_the_journal() {
    let world = World::new(10);
    let settings = TopicSettings { retention_ms: Some(1_000), ..TopicSettings::default() };
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(1, &settings)).await;
        // Part of the log is in the segment and part is only in the journal. Nothing but retention triggers a segment
        // write.
        for records in [1, 2] {
            for _ in 0..records {
                produce(&inner, &shard, key(0), &batch(0, 100)).await;
            }
            for _ in 0..4 {
                inner.sleep(Duration::from_secs(1)).await;
                shard.retention().apply_retention(inner.now()).await;
            }
        }
        let bounds = shard.bounds(key(0)).expect("hosted");
        assert_eq!((bounds.log_start, bounds.high_watermark), (Offset(3), Offset(3)));
    });
}

#[test]
fn leftover_files_below_the_first_segment_are_removed_once() {
    let world = World::new(8);
    let settings = TopicSettings { retention_bytes: Some(1), retention_ms: None, ..small_segments() };
    let (inner, s) = (world.clone(), settings.clone());
    world.run_until(async move {
        let shard = open(&inner, &hosted(1, &s)).await;
        for i in 0..10 {
            produce(&inner, &shard, key(0), &batch(i, 6_000)).await;
        }
        shard.close(inner.now()).await.expect("closed");
    });
    let (inner, s) = (world.clone(), settings.clone());
    world.run_until(async move {
        let shard = open(&inner, &hosted(1, &s)).await;
        shard.retention().apply_retention(inner.now()).await;
        assert!(shard.bounds(key(0)).expect("hosted").log_start > Offset(5));
        shard.close(inner.now()).await.expect("closed");
        // Create the file that a crash would leave right after the new log start offset became durable.
        let left = FileName::partition_dir(key(0)).join("00000000000000000002.log");
        inner.disk(POOL).open(&left, Open::OrCreate).await.expect("created");
    });
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(1, &settings)).await;
        shard.retention().apply_retention(inner.now()).await;
        let dir = FileName::partition_dir(key(0));
        let names = inner.disk(POOL).list(&dir).await.expect("a list");
        assert!(names.iter().all(|e| !e.name.base().starts_with("00000000000000000002")), "{names:?}");
        assert!(!read_all(&shard, key(0)).await.is_empty());
    });
}

#[test]
fn timestamp_lookup_accepts_extreme_values() {
    let world = World::new(9);
    world.run(|inner| async move {
        let shard = open(&inner, &hosted(1, &TopicSettings::default())).await;
        produce(&inner, &shard, key(0), &batch(0, 300_000)).await;
        inner.sleep(Duration::from_secs(1)).await;
        let found =
            shard.reader().offset_for_time(key(0), i64::MIN).await.expect("an answer").expect("a record");
        assert_eq!(found.offset, Offset(0));
        assert!(shard.reader().offset_for_time(key(0), i64::MAX).await.expect("an answer").is_none());
    });
}

#[test]
fn checkpoint_continues_when_the_partition_it_waits_for_is_deleted() {
    let world = World::new(12);
    world.run(|inner| async move {
        let settings = ShardSettings { journal_files: 1, ..journals(MIB as u64) };
        let (shard, _) = storage::open(&inner, POOL, &hosted(2, &TopicSettings::default()), settings).await;
        for i in 0..3 {
            produce(&inner, &shard, key(1), &batch(i, 100_000)).await;
        }
        inner.sleep(Duration::from_secs(1)).await;
        // Partition 1's segment is already open, but partition 0's cannot be opened.
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Open]));
        produce(&inner, &shard, key(0), &batch(0, 10_000)).await;
        let (world, appends) = (inner.clone(), shard.clone());
        let producer = inner.start(async move {
            for i in 3..20 {
                produce(&world, &appends, key(1), &batch(i, 100_000)).await;
                // A segment write that ends after the journal has filled would take the shard offline instead.
                world.sleep(Duration::from_millis(100)).await;
            }
        });
        inner.sleep(Duration::from_secs(5)).await;
        assert!(!producer.is_ready() && !shard.is_offline(), "the journal is full, and a checkpoint waits");
        inner.faults(|f| f.eio_ppm = 0);
        shard.delete(key(0)).await.expect("deleted");
        producer.join().await;
        assert_eq!(read_all(&shard, key(1)).await, expected(20, |i| i as u8));
    });
}

#[test]
fn retention_waiting_for_memory_returns_when_the_journal_fails() {
    let world = World::new(13);
    world.run(|inner| async move {
        let settings =
            TopicSettings { segment_bytes: 400_000, retention_ms: None, ..TopicSettings::default() };
        // Keep the shard's disk handle, because each handle has its own buffer pool.
        let disk = inner.disk(POOL);
        let mut recovered = recover(&disk, &hosted(1, &settings), 1, inner.now()).await.expect("recovery");
        let (state, journals) = (recovered.cores.remove(0), journals(8 * MIB as u64));
        let shard = state.open(journals, inner.now()).await.expect("open");
        start(&inner, &shard);
        for i in 0..4 {
            produce(&inner, &shard, key(0), &batch(i, 300_000)).await;
        }
        inner.sleep(Duration::from_secs(1)).await;
        shard.retention().apply_retention(inner.now()).await;
        shard.update(key(0), TopicSettings { retention_bytes: Some(1), ..settings });
        // Exhaust the buffer pool: a stalled write keeps its own buffer, and the test takes all remaining buffers.
        let next = inner.counters().ops;
        inner.faults(|f| f.stall_at.extend(next..next + 20));
        shard.append(inner.now(), key(0), &batch(4, 100)).expect("room");
        inner.sleep(Duration::from_secs(1)).await;
        let _taken: Vec<_> = std::iter::from_fn(|| disk.take(base::io::BLOCK)).collect();
        shard.retention().apply_retention(inner.now()).await;
        assert!(shard.is_offline());
    });
}
