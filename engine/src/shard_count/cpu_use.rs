//! Detects that the shards which fit the disk are too few for the load.

/// The utilization from which a shard has no headroom. Benchmark reports use the same value.
const BUSY_SHARE: f64 = 0.9;

/// Whether more shards would get more work done. `busy_shares` has the CPU utilization of each shard, and `idle_cpus`
/// is the unused time of the broker's CPUs, as a number of CPUs.
#[must_use]
pub fn needs_more_shards(busy_shares: &[f64], idle_cpus: f64) -> bool {
    // A minority of busy shards points to a hot partition or connection, which more shards would not divide.
    let busy = busy_shares.iter().filter(|share| **share >= BUSY_SHARE).count();
    busy > 0 && 2 * busy >= busy_shares.len() && idle_cpus >= 1.0
}
