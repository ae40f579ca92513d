//! How a simulation run uses the record cache.
//!
//! A cache hides the disk from readers, so most runs have none, and a run that has one often loses it for a while.

use base::io::IO_BYTES_MAX;
use sim_machine::random::Random;
use sim_machine::world::World;

/// The limits between which a cache changes: none, too small for a run's records, and larger than all of them.
const LIMITS: &[usize] = &[0, 2 * SLAB_BYTES, 4 * SLAB_BYTES, 64 << 20, 64 << 20];

/// Runs write too little to fill real slabs, so they would hardly ever evict.
const SLAB_BYTES: usize = 2 * IO_BYTES_MAX;

/// Gives each shard of the disk a cache whose limit changes at random. If it `is_spliced`, freed memory is not usable at once.
pub(super) fn enable(world: &World, is_spliced: bool) {
    world.faults(|faults| {
        faults.cache_bytes = 64 << 20;
        faults.cache_limits = LIMITS;
        faults.cache_is_spliced = is_spliced;
        faults.cache_slab_bytes = Some(SLAB_BYTES);
    });
}

/// Enables the cache for a quarter of the seeds, without changing the runs of the others.
pub(super) fn enable_by_seed(world: &World, seed: u64) {
    let mut random = Random::new(seed ^ u64::from_be_bytes(*b"RecCache"));
    if random.index(4) == 0 {
        enable(world, random.index(2) == 0);
    }
}
