//! Shared benchmark support: input generators, a shard on a null disk, a directory on a real disk, and the
//! comparison harness.
//!
//! | File in `benches/` | Measures |
//! |---|---|
//! | `codec` | Produce decoding and Fetch encoding, compared with copying the bytes |
//! | `batch_validation` | batch validation, compared with the checksum alone |
//! | `compressed_batches` | validation and recompression of a compressed batch, compared with an uncompressed one |
//! | `journal_group` | filling a journal frame, compared with copying its batches |
//! | `partition_step` | an append with its commit, and a tail read, compared with copying the batch |
//! | `index_lookup` | a lookup in a large index, compared with a small one |
//! | `compaction`, `compaction_disk` | compaction throughput per core, without and with disk I/O |
//! | `cluster_scale` | the load on one broker in a cluster of 1,000,000 partitions |
//! | `mailbox` | the cost of a cross-core message |
//! | `dma_append` | write and flush on io_uring, compared with `pwrite` and `fdatasync` |
//! | `timers` | timer delay on a loaded core, compared with the OS's timers, and where the time went |
//! | `allocations` | the broker's heap allocations per produce and per fetch |
//! | `produce_instructions` | instructions per produce, by function (requires valgrind) |
//!
//! Run one with `cargo bench -p benches --bench NAME`. Results are ratios to a baseline from the same run,
//! because the noise between two runs exceeds the effect of most changes.

pub mod heap;
pub mod on_core;
mod random;

use std::future::Future;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use base::record::{BatchBuilder, Codec, Limits, TimestampType};
use base::{PartitionKey, TopicId, WallMs};
pub use random::SeededRng;

/// Returns a batch of `records` records with values of `value_bytes` bytes and the given `timestamp` in milliseconds.
#[must_use]
pub fn batch(records: usize, value_bytes: usize, timestamp: i64) -> Vec<u8> {
    let value: Vec<u8> = (0..value_bytes).map(|i| (i * 31) as u8).collect();
    let mut builder = BatchBuilder::new(Codec::None);
    (0..records).for_each(|_| builder.push(timestamp, None, Some(&value), &[]));
    builder.finish()
}

/// The fixed current time in benchmarks, in milliseconds since the Unix epoch.
pub const NOW_MS: i64 = 1_700_000_000_000;

/// Returns the validation limits for a batch that arrives at [`NOW_MS`].
#[must_use]
pub fn limits() -> Limits {
    Limits {
        max_bytes: 1 << 22,
        segment_bytes: 1 << 30,
        produce_version: 9,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: u64::MAX,
        timestamp_after_max_ms: 3_600_000,
        now: WallMs(NOW_MS),
        keys_required: false,
        inflate_bytes_max: 1 << 26,
        inflated_record_bytes_max: usize::MAX,
        in_transaction: false,
    }
}

/// Returns the key of partition `index` of the benchmarks' only topic.
#[must_use]
pub fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index }
}

/// Polls a future once and returns its output.
///
/// # Panics
/// If the future is not ready.
pub fn ready<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("a future that must not wait waits"),
    }
}

/// Creates a temporary directory in the build directory, which is on a disk rather than in memory.
///
/// # Panics
/// If the directory cannot be created.
#[must_use]
pub fn real_dir() -> tempfile::TempDir {
    let target = std::env::current_exe().ok().and_then(|exe| Some(exe.parent()?.to_owned()));
    tempfile::tempdir_in(target.expect("a program lies in a directory")).expect("a directory")
}

/// Number of pairs of runs per comparison.
const PAIRS: usize = 15;

/// Prints how much longer `this` takes than `baseline`, as the median over pairs of runs of at least `rounds` calls
/// each. The runs alternate, so that changes in the machine's speed affect both.
pub fn compare(name: &str, rounds: u32, mut this: impl FnMut(), mut baseline: impl FnMut()) {
    let run = |work: &mut dyn FnMut()| {
        let began = Instant::now();
        (0..rounds).for_each(|_| work());
        began.elapsed().as_secs_f64() / f64::from(rounds)
    };
    run(&mut this);
    run(&mut baseline);
    let mut ratios: Vec<f64> = (0..PAIRS).map(|_| run(&mut this) / run(&mut baseline)).collect();
    ratios.sort_by(f64::total_cmp);
    println!("ratio {name}: {:.2} ({:.2} to {:.2})", ratios[PAIRS / 2], ratios[0], ratios[PAIRS - 1]);
}
