//! How a simulation run uses the record cache.
//!
//! A cache hides the disk from readers, so most runs have none, and a run that has one often loses it for a while.

use base::io::IO_BYTES_MAX;
use sim_machine::random::Random;
use sim_machine::world::World;

/// The limits between which a cache changes: none, too small for a run's records, and larger than all of them.
const LIMITS: &[usize] = &[0, 2 * IO_BYTES_MAX, 8 * IO_BYTES_MAX, 64 << 20, 64 << 20];

/// Gives each shard of the disk a cache whose limit changes at random.
pub(super) fn enable(world: &World) {
    world.faults(|faults| (faults.cache_bytes, faults.cache_limits) = (64 << 20, LIMITS));
}

/// Enables the cache for a quarter of the seeds, without changing the runs of the others.
pub(super) fn enable_by_seed(world: &World, seed: u64) {
    if Random::new(seed ^ u64::from_be_bytes(*b"RecCache")).index(4) == 0 {
        enable(world);
    }
}
