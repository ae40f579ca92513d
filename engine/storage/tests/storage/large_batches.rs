//! Tests batches larger than the buffer pool. Once acknowledged, they must survive as extents or in the journal, and
//! they must not starve small batches or readers.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use ::storage::partition::HostedPartition;
use ::storage::shard::{RecoveryReport, Shard, ShardSettings};
use base::Offset;
use base::io::IO_BYTES_MAX;
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fill, journals, key, on_core, produce, read_all};
use sim_machine::{SimDisk, World, script as storage};

/// The minimum size of a buffer pool.
const POOL: usize = 8 * IO_BYTES_MAX;

/// The batch sizes, used in rotation. The second and fourth do not fit in the pool.
const SIZES: [usize; 4] = [1_000, POOL + 77_777, 300_000, 2 * POOL];

const SEEDS: u64 = 4;

/// The first partition is durable. The second is relaxed, so its batches are written to the journal in full.
const PARTITIONS: i32 = 2;

/// An acknowledged batch: its partition, offset and length, and the byte that its record value repeats.
type Acked = (i32, Offset, usize, u8);

fn hosted() -> Vec<HostedPartition> {
    let settings = |index| TopicSettings {
        segment_bytes: 16 << 20,
        flush_messages: if index == 0 { 1 } else { 1000 },
        ..TopicSettings::default()
    };
    (0..PARTITIONS).map(|index| on_core(0, key(index), &settings(index))).collect()
}

async fn open(world: &World) -> (Shard<SimDisk>, RecoveryReport) {
    let settings = ShardSettings { journal_bytes: 4 << 20, ..journals(1 << 20) };
    let opened = storage::open(world, POOL, &hosted(), settings).await;
    world.run_clock(&opened.0, Duration::from_millis(50));
    opened
}

/// Returns the offset and length of each batch, and the byte that its record value repeats.
async fn read(shard: &Shard<SimDisk>, index: i32) -> Vec<(Offset, usize, u8)> {
    let all = read_all(shard, key(index)).await;
    all.iter().map(|(offset, batch)| (*offset, batch.len(), fill(batch))).collect()
}

#[test]
fn acknowledged_batches_larger_than_the_pool_survive_power_loss() {
    let (mut extents, mut whole, mut acknowledged) = (0, 0, 0);
    for seed in 0..SEEDS {
        let world = World::new(seed);
        let acked: Rc<RefCell<Vec<Acked>>> = Rc::default();
        for life in 0..3_u8 {
            let (inner, before) = (world.clone(), acked.clone());
            let (shard, report) = world.run_until(async move {
                let (shard, report) = open(&inner).await;
                for index in 0..PARTITIONS {
                    let found = read(&shard, index).await;
                    let promised = before.borrow();
                    // Check only the durable partition, because a relaxed one may lose records on power loss.
                    let promised = promised.iter().filter(|a| a.0 == index && index == 0);
                    for (_, offset, bytes, fill) in promised {
                        assert!(
                            found.contains(&(*offset, *bytes, *fill)),
                            "seed {seed}, life {life}: {offset:?}"
                        );
                    }
                }
                (shard, report)
            });
            (extents, whole) = (extents + report.extents, whole + report.batches - report.extents);
            for index in 0..PARTITIONS {
                let (inner, shard, acked) = (world.clone(), shard.clone(), acked.clone());
                world.spawn(async move {
                    for n in 0_u8.. {
                        let size = SIZES[(usize::from(n) + seed as usize) % SIZES.len()];
                        let (fill, bytes) = (1 + life * 80 + n % 80, size + 1000 * usize::from(n));
                        let bytes = batch(fill, bytes);
                        let offset = produce(&inner, &shard, key(index), &bytes).await;
                        acked.borrow_mut().push((index, offset, bytes.len(), fill));
                    }
                });
            }
            world.run_steps(400 + 97 * seed);
            world.crash();
        }
        acknowledged += acked.borrow().iter().filter(|a| a.2 > POOL).count();
    }
    assert!(
        acknowledged > 6 && extents > 0 && whole > 0,
        "{acknowledged} large, {extents} extents, {whole} whole"
    );
}

#[test]
fn large_batches_make_progress_alongside_small_appends_and_reads() {
    let world = World::new(5);
    world.run(|inner| async move {
        let (shard, _) = open(&inner).await;
        let small = {
            let (inner, shard) = (inner.clone(), shard.clone());
            inner.clone().start(async move {
                for n in 0..200_u8 {
                    produce(&inner, &shard, key(1), &batch(n, 20_000)).await;
                }
            })
        };
        for n in 0..12 {
            produce(&inner, &shard, key(0), &batch(n, 2 * POOL)).await;
        }
        small.join().await;
        // Read twice: first from memory, then from disk after eviction.
        for _ in 0..2 {
            let found = read(&shard, 0).await;
            assert!(found.len() == 12 && found.iter().all(|(_, bytes, _)| *bytes > 2 * POOL));
            inner.sleep(Duration::from_secs(3)).await;
        }
        assert!(shard.stats().extents > 6, "most go straight to their segment: {:?}", shard.stats());
        shard.close(inner.now()).await.expect("a clean stop");
    });
    world.kill();
    world.run(|inner| async move {
        let (shard, report) = open(&inner).await;
        assert_eq!((report.frames, read(&shard, 0).await.len()), (0, 12));
        assert_eq!(read(&shard, 1).await.len(), 200);
    });
}
