//! Derives the limits of the record cache and of the shared budget from the memory that is still available.
//!
//! *Spare* memory is the available memory beyond a headroom, on the host or in the tightest cgroup. An automatic cache
//! may be as large as the spare memory that it leaves. All brokers on a host see the same spare memory, so their caches
//! converge to the same size without any coordination: `n` busy brokers each take `1 / (n + 1)` of what is free.
//!
//! The limit depends only on the current figures, so a late or repeated sample cannot build up an error.

use base::SharedBudget;

use super::MIB;

/// The headroom is an eighth of the memory, but at least this much, or a quarter of a smaller memory. It must absorb
/// what all processes allocate until the caches have shrunk, which takes a few tenths of a second.
const HEADROOM_BYTES_MIN: u64 = 256 * MIB;

/// The memory of the host or of one cgroup at some moment, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemorySample {
    /// The size of the memory, or the cgroup's limit.
    pub total: u64,
    /// The memory that is free, or that holds page cache which the kernel can drop.
    pub available: u64,
}

impl MemorySample {
    /// Returns the available memory beyond the headroom, which is negative under pressure.
    fn spare(self) -> i128 {
        let headroom = (self.total / 8).max(HEADROOM_BYTES_MIN.min(self.total / 4));
        i128::from(self.available) - i128::from(headroom)
    }
}

/// Adapts a shared budget to the available memory, up to its `planned` size, while the cache holds `cached` bytes.
pub fn resize_shared_budget(budget: &SharedBudget, planned: u64, cached: u64, samples: &[MemorySample]) {
    // An overdraft must not become part of the size, or every sample would allow another one.
    let lent = budget.lent().min(budget.size()) as u64;
    budget.resize(shared_budget_size(planned, lent, cached, samples) as usize);
}

/// Returns the size for a shared budget that has `lent` bytes out, while the cache holds `cached` bytes.
///
/// The cache gives way first, so its memory counts as available. Once only an eighth of the memory is, the budget lends no
/// more, even below its `planned` size. That protects the broker from other processes, and from estimates that are too low.
fn shared_budget_size(planned: u64, lent: u64, cached: u64, samples: &[MemorySample]) -> u64 {
    let spare = |sample: &MemorySample| i128::from(sample.available) - i128::from(sample.total / 8);
    let Some(spare) = samples.iter().map(spare).min() else { return planned };
    let size = i128::from(lent) + (spare + i128::from(cached)).max(0);
    u64::try_from(size).map_or(planned, |size| size.min(planned))
}

/// The largest size of the record cache, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheSize {
    /// Derived from the memory limit. The cache shares the spare memory with other processes.
    Automatic(u64),
    /// Set by `memory.cache_bytes`. The cache may take all spare memory, and shrinks only to keep the headroom.
    Configured(u64),
}

impl CacheSize {
    /// Returns the size that the cache never exceeds.
    #[must_use]
    pub fn bytes_max(self) -> u64 {
        match self {
            CacheSize::Automatic(bytes) | CacheSize::Configured(bytes) => bytes,
        }
    }

    /// Returns the limit for a cache that now holds `used` bytes. Without any sample, pressure would go unnoticed, so
    /// only a configured cache gets memory.
    #[must_use]
    pub fn limit(self, used: u64, samples: &[MemorySample]) -> u64 {
        let spare = samples.iter().map(|sample| sample.spare()).min();
        let limit = match (self, spare) {
            (CacheSize::Automatic(_), None) => 0,
            (CacheSize::Configured(bytes), None) => bytes.into(),
            // Released memory becomes spare, so a cache that is too large needs to release only half of the difference.
            (CacheSize::Automatic(_), Some(spare)) => spare.max((spare + i128::from(used)) / 2),
            (CacheSize::Configured(_), Some(spare)) => spare + i128::from(used),
        };
        u64::try_from(limit.min(self.bytes_max().into())).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL: u64 = 16_384 * MIB;
    const HEADROOM: u64 = TOTAL / 8;
    const AUTOMATIC: CacheSize = CacheSize::Automatic(TOTAL / 2);

    /// Lets busy caches follow their limits for `steps` samples, which all of them take at the same moment. Returns the
    /// lowest available memory.
    fn run(size: CacheSize, caches: &mut [u64], others: u64, steps: usize) -> u64 {
        const GROWTH_PER_STEP: u64 = 32 * MIB;
        let available = |caches: &[u64]| TOTAL - others - caches.iter().sum::<u64>();
        let mut lowest = u64::MAX;
        for _ in 0..steps {
            let sample = MemorySample { total: TOTAL, available: available(caches) };
            caches
                .iter_mut()
                .for_each(|used| *used = size.limit(*used, &[sample]).min(*used + GROWTH_PER_STEP));
            lowest = lowest.min(available(caches));
        }
        lowest
    }

    #[test]
    fn overdraft_is_not_renewed_under_pressure_and_ends_with_it() {
        let budget = SharedBudget::new(1_000);
        budget.change_loan(0, 1_100);
        for (available, size) in [(HEADROOM, 1_000), (0, 1_000), (TOTAL, 5_000)] {
            resize_shared_budget(&budget, 5_000, 0, &[MemorySample { total: TOTAL, available }]);
            assert_eq!(budget.size(), size);
        }
    }

    #[test]
    fn brokers_on_one_host_converge_to_equal_caches_and_keep_the_headroom() {
        for brokers in [1, 2, 3, 8] {
            let mut caches = vec![0; brokers];
            run(AUTOMATIC, &mut caches[..1], 0, 500);
            assert!(run(AUTOMATIC, &mut caches, 0, 500) >= HEADROOM);
            let fair = (TOTAL - HEADROOM) / (brokers as u64 + 1);
            assert!(caches.iter().all(|used| used.abs_diff(fair) < fair / 8), "{caches:?} instead of {fair}");
        }
    }

    #[test]
    fn one_sample_restores_the_headroom_after_a_neighbour_grows() {
        for size in [AUTOMATIC, CacheSize::Configured(TOTAL / 2)] {
            let mut cache = [0];
            run(size, &mut cache, 0, 500);
            let neighbour = TOTAL - cache[0] - 100 * MIB;
            assert!(run(size, &mut cache, neighbour, 1) >= HEADROOM, "{size:?}");
            assert!(cache[0] > 0, "{size:?}");
        }
    }

    #[test]
    fn a_configured_cache_may_take_more_than_half_of_the_memory() {
        let mut cache = [0];
        run(CacheSize::Configured(TOTAL / 4 * 3), &mut cache, 0, 500);
        assert_eq!(cache, [TOTAL / 4 * 3]);
    }

    #[test]
    fn loans_displace_the_whole_cache_and_stop_at_the_headroom() {
        const STEP: u64 = 64 * MIB;
        for (size, neighbour) in [(AUTOMATIC, 0), (AUTOMATIC, TOTAL / 4), (CacheSize::Configured(TOTAL), 0)] {
            let (mut cache, mut lent) = ([0], 0);
            run(size, &mut cache, neighbour, 500);
            for _ in 0..TOTAL / STEP {
                let sample = MemorySample { total: TOTAL, available: TOTAL - neighbour - lent - cache[0] };
                lent = shared_budget_size(TOTAL, lent, cache[0], &[sample]).min(lent + STEP);
                assert!(run(size, &mut cache, neighbour + lent, 1) >= HEADROOM);
            }
            assert_eq!((lent, cache), (TOTAL - HEADROOM - neighbour, [0]), "{size:?}");
        }
    }

    #[test]
    fn a_small_broker_lends_part_of_the_headroom_of_its_cache() {
        let samples = [MemorySample { total: 512 * MIB, available: 100 * MIB }];
        assert_eq!(AUTOMATIC.limit(0, &samples), 0);
        assert_eq!(shared_budget_size(TOTAL, 10 * MIB, 0, &samples), 46 * MIB);
    }

    #[test]
    fn the_tightest_sample_decides() {
        let host = MemorySample { total: TOTAL, available: TOTAL };
        let cgroup = |available| MemorySample { total: 1024 * MIB, available };
        assert_eq!(AUTOMATIC.limit(0, &[host, cgroup(356 * MIB)]), 100 * MIB);
        assert_eq!(AUTOMATIC.limit(100 * MIB, &[host, cgroup(0)]), 0);
        assert_eq!((AUTOMATIC.limit(0, &[]), CacheSize::Configured(MIB).limit(0, &[])), (0, MIB));
    }
}
