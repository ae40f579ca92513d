//! Tests the repair of corrupt ranges from a replica on another machine.

use base::Offset;
use base::io::{Disk, DiskOp};
use base::record::BatchHeader;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::{SimDisk, World, joined};
use storage::log::CorruptRange;
use storage::shard::{FetchError, KnownCorruption, RepairError, Shard};

use crate::damage::log::{
    MIB, POOL, Pass, bases, batches, bytes_of, closed_sized, file, key, open, pass_to, produce, put,
};

/// The number of records in the log, which fill five segments.
const LOG: i64 = 180;

fn closed() -> World {
    closed_sized(30, 128 * 1024, LOG)
}

fn ranges(shard: &Shard<SimDisk>) -> Vec<CorruptRange> {
    let range = |part| match part {
        KnownCorruption::Range(_, range) => Some(range),
        KnownCorruption::Journal(..) => None,
    };
    shard.known_corruptions().into_iter().filter_map(range).collect()
}

/// An intact replica of the log. It runs in a separate simulation, so fetching from it takes no simulated time in the
/// test.
#[derive(Clone)]
struct Copy {
    world: World,
    shard: Shard<SimDisk>,
}

impl Copy {
    fn new() -> Copy {
        let world = closed();
        let shard = world.run(|inner| async move { open(&inner).await });
        Copy { world, shard }
    }

    /// Returns the first batches of `range`, up to `max_bytes` but at least one.
    fn fetch(&self, range: CorruptRange, max_bytes: usize) -> Vec<u8> {
        let shard = self.shard.clone();
        self.world.run_until(async move {
            let fetched = shard.read(key(), range.first, max_bytes, true).await.expect("a sound copy");
            let bytes = joined(&fetched.slices);
            let mut len = 0;
            while let Some(header) = BatchHeader::peek(&bytes[len..]).filter(|h| h.base_offset() < range.end)
            {
                len += header.total_bytes().expect("a length");
            }
            bytes[..len].to_vec()
        })
    }

    /// Repairs all known corrupt ranges of `shard`.
    async fn repair(&self, shard: &Shard<SimDisk>, max_bytes: usize) -> Result<(), RepairError> {
        for range in ranges(shard) {
            let mut left = Some(range);
            while let Some(range) = left {
                left = shard.scrubber().repair(key(), &self.fetch(range, max_bytes)).await?;
            }
        }
        Ok(())
    }
}

fn everything() -> Pass {
    Pass { read: (0..LOG).collect(), fenced: vec![] }
}

/// Injects a bit flip, a zeroed range, a truncated segment, a missing segment and a bad block. Returns the original
/// contents of the segments.
async fn break_it(world: &World) -> Vec<(base::io::FileName, Vec<u8>)> {
    let disk = world.disk(POOL);
    let bases = bases(&disk).await;
    assert!(bases.len() >= 5, "{bases:?}");
    let mut sound = Vec::new();
    for base in &bases {
        let name = file(*base, ".log");
        sound.push((name.clone(), bytes_of(&disk, &name).await));
    }
    let changed = |nth: usize, change: &dyn Fn(&mut Vec<u8>)| {
        let (name, mut bytes) = sound[nth].clone();
        change(&mut bytes);
        (name, bytes)
    };
    let begins = batches(&sound[0].1);
    let writes = [
        changed(0, &|bytes| bytes[begins[5].0 + 100] ^= 1),
        changed(1, &|bytes| bytes[20_000..60_000].fill(0)),
        changed(2, &|bytes| bytes.truncate(70_000)),
    ];
    for (name, bytes) in writes {
        put(&disk, &name, &bytes).await;
    }
    disk.remove(&sound[3].0).await.expect("removed");
    world.faults(|f| f.bad_blocks = [(sound[0].0.clone(), [20].into())].into());
    sound
}

#[test]
fn repair_restores_corrupt_segments_byte_for_byte() {
    let copy = Copy::new();
    for max_bytes in [1, 10_000, MIB] {
        let (world, copy) = (closed(), copy.clone());
        world.run(|inner| async move {
            let shard = open(&inner).await;
            let sound = break_it(&inner).await;
            let found = pass_to(&shard, LOG, MIB).await;
            assert!(found.fenced.len() >= 5 && found.read.len() < 160, "{found:?}");
            copy.repair(&shard, max_bytes).await.expect("put back");
            assert_eq!(shard.known_corruptions(), []);
            assert_eq!(pass_to(&shard, LOG, MIB).await, everything(), "pieces of {max_bytes}");
            produce(&inner, &shard, LOG).await;
            shard.close(inner.now()).await.expect("closed");
            let disk = inner.disk(POOL);
            for (name, bytes) in &sound[..4] {
                assert!(bytes_of(&disk, name).await == *bytes, "{name}");
            }
        });
    }
}

#[test]
fn repair_can_resume_after_a_crash_at_any_step() {
    let copy = Copy::new();
    // Count the disk steps of a complete repair.
    let (world, other) = (closed(), copy.clone());
    let (from, to) = world.run(|inner| async move {
        let shard = open(&inner).await;
        break_it(&inner).await;
        pass_to(&shard, LOG, MIB).await;
        shard.checkpointer().checkpoint_both().await.expect("the ranges are stored");
        let from = inner.persist_steps();
        other.repair(&shard, 30_000).await.expect("put back");
        (from, inner.persist_steps())
    });
    assert!(to - from >= 15, "{from}..{to}");
    for step in from + 1..=to {
        for side in [StepSide::Before, StepSide::After] {
            let (world, other) = (closed(), copy.clone());
            let inner = world.clone();
            world.set_crash_point(Some(CrashPoint { step, side }));
            let stopped = world.run_until_crash_point(async move {
                let shard = open(&inner).await;
                break_it(&inner).await;
                pass_to(&shard, LOG, MIB).await;
                shard.checkpointer().checkpoint_both().await.expect("the ranges are stored");
                other.repair(&shard, 30_000).await.expect("put back");
            });
            assert!(stopped.is_none(), "step {step} {side:?}");
            world.crash();
            let (inner, other) = (world.clone(), copy.clone());
            world.run_until(async move {
                let shard = open(&inner).await;
                pass_to(&shard, LOG, MIB).await;
                other.repair(&shard, MIB).await.expect("put back");
                assert_eq!(pass_to(&shard, LOG, MIB).await, everything(), "step {step} {side:?}");
                assert_eq!(shard.known_corruptions(), []);
            });
        }
    }
}

#[test]
fn repair_rejects_batches_that_do_not_match_the_original() {
    let copy = Copy::new();
    let world = closed();
    world.run(|inner| async move {
        let shard = open(&inner).await;
        break_it(&inner).await;
        let found = pass_to(&shard, LOG, MIB).await;
        let before = ranges(&shard);
        let range = before[1];
        let sound = copy.fetch(range, MIB);
        let mut rotten = sound.clone();
        let last = rotten.len() - 1;
        rotten[last] ^= 1;
        let other = copy.fetch(CorruptRange { first: range.first.plus(1), ..range }, MIB);
        let beyond = copy.fetch(CorruptRange { end: range.end.plus(3), ..range }, MIB);
        for (name, piece) in
            [("rotten", &rotten[..]), ("other", &other), ("beyond", &beyond), ("cut", &sound[..last])]
        {
            shard.scrubber().repair(key(), piece).await.expect_err(name);
        }
        let readable = CorruptRange { first: Offset(found.read[0]), end: Offset(found.read[0] + 1), ..range };
        let refused = shard.scrubber().repair(key(), &copy.fetch(readable, 1)).await;
        assert_eq!(
            refused,
            Err(RepairError::NotCorrupt(readable.first)),
            "what can be read is never written over"
        );
        assert_eq!(ranges(&shard), before);
        assert_eq!(pass_to(&shard, LOG, MIB).await, found);

        // If the write or the flush fails, the range stays quarantined.
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Write]));
        assert!(matches!(shard.scrubber().repair(key(), &sound).await, Err(RepairError::Disk(_))));
        inner.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        assert!(matches!(shard.scrubber().repair(key(), &sound).await, Err(RepairError::Disk(_))));
        inner.faults(|f| f.eio_ppm = 0);
        assert_eq!(ranges(&shard), before);
        assert_eq!(shard.scrubber().repair(key(), &sound).await, Ok(None));
        let read = shard.read(key(), range.first, 1, true).await;
        assert!(read.is_ok_and(|fetched| fetched.bytes > 0));
    });
}

#[test]
fn repair_rewrites_a_bad_block_and_makes_it_readable() {
    let copy = Copy::new();
    let world = closed();
    world.run(|inner| async move {
        let name = file(0, ".log");
        inner.faults(|f| f.bad_blocks = [(name.clone(), [3, 4, 12].into())].into());
        let shard = open(&inner).await;
        assert_eq!(pass_to(&shard, LOG, MIB).await.fenced.len(), 2);
        assert!(matches!(
            shard.read(key(), ranges(&shard)[0].first, 1, true).await,
            Err(FetchError::Quarantined(_))
        ));
        copy.repair(&shard, MIB).await.expect("put back");
        assert_eq!(pass_to(&shard, LOG, MIB).await, everything());
        inner.faults(|f| assert!(f.bad_blocks[&name].is_empty(), "each was written"));
        assert!(shard.stats().repaired_bytes > 8192);
    });
}
