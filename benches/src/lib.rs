//! Shared support for benchmarks and allocation tests: batches and a heap profiler.
//!
//! | File in `benches/` | Measures |
//! |---|---|
//! | `replicated_path` | instructions to produce, replicate and fetch a batch, by function (requires valgrind) |
//! | `cluster_scale` | the load on one broker in a cluster of 1,000,000 partitions |
//!
//! Run one with `cargo bench -p benches --bench NAME`.

pub mod heap;

use base::record::{BatchBuilder, Codec};

/// Returns a batch of `records` records with values of `value_bytes` bytes and the given `timestamp` in milliseconds.
#[must_use]
pub fn batch(records: usize, value_bytes: usize, timestamp: i64) -> Vec<u8> {
    let value: Vec<u8> = (0..value_bytes).map(|i| (i * 31) as u8).collect();
    let mut builder = BatchBuilder::new(Codec::None);
    (0..records).for_each(|_| builder.push(timestamp, None, Some(&value), &[]));
    builder.finish()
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
