//! Divides the record cache between the shards.
//!
//! Each shard claims the memory that it holds, and some more in proportion to its recent writes. If the claims exceed
//! the cache, all shrink by the same factor. A shard's part therefore converges to its share of the writes, and an idle
//! shard loses its records only as others need the memory. Reads claim nothing, so a scan of old data cannot displace
//! the recent records of another shard.

/// All shards together are guaranteed 1/N of the cache.
const GUARANTEED_SHARE: usize = 16;

/// A shard claims this multiple of its recent writes. That covers the age of its report, and a rising rate.
const GROWTH_FACTOR: usize = 4;

/// One shard's demand for cache memory, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub struct CacheDemand {
    /// The size of the shard's entries and pending writes.
    pub needs: usize,
    /// The bytes written to the cache since the previous division.
    pub written: usize,
}

/// Returns the limit of each shard. The limits total at most `limit`.
#[must_use]
pub fn divide_cache(limit: usize, demands: &[CacheDemand]) -> Vec<usize> {
    let shards = demands.len().max(1);
    let minimum = limit / GUARANTEED_SHARE / shards;
    let claim =
        |demand: &CacheDemand| (demand.needs + GROWTH_FACTOR * demand.written).saturating_sub(minimum).max(1);
    let claimed: usize = demands.iter().map(claim).sum();
    // Half of the unclaimed memory is divided equally, for reads and for shards that become busy.
    let equal = minimum + (limit - minimum * shards).saturating_sub(claimed) / 2 / shards;
    let by_claim = (limit - equal * shards) as u128;
    demands
        .iter()
        .map(|demand| equal + (by_claim * claim(demand) as u128 / claimed as u128) as usize)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const LIMIT: usize = 4096 * MIB;

    /// Lets the first shards write `rates` MiB between divisions, until they have written `total` bytes together.
    fn write(shards: &mut [CacheDemand], rates: &[usize], total: usize) {
        for _ in 0..total / MIB / rates.iter().sum::<usize>() {
            let limits = divide_cache(LIMIT, shards);
            assert!(limits.iter().sum::<usize>() <= LIMIT);
            for (index, (shard, limit)) in shards.iter_mut().zip(limits).enumerate() {
                let written = rates.get(index).map_or(0, |rate| rate * MIB);
                *shard = CacheDemand { needs: limit.min(shard.needs + written), written };
            }
        }
    }

    #[test]
    fn nothing_is_evicted_while_the_cache_has_space() {
        for count in [2, 15, 96] {
            let mut shards = vec![CacheDemand::default(); count];
            write(&mut shards, &[0, 16], LIMIT / 8);
            write(&mut shards, &[16], LIMIT / 4 * 3);
            assert_eq!([shards[0].needs, shards[1].needs], [LIMIT / 4 * 3, LIMIT / 8], "{count} shards");
        }
    }

    #[test]
    fn a_busy_shard_displaces_the_old_records_of_others_down_to_their_minimum() {
        for count in [2, 15, 96] {
            let mut shards = vec![CacheDemand { needs: LIMIT / count, written: 0 }; count];
            write(&mut shards, &[16], LIMIT);
            assert!(shards[0].needs > LIMIT / 5 * 4, "{count} shards: {:?}", shards[0]);
            write(&mut shards, &[16], LIMIT);
            assert!(shards[0].needs > LIMIT / 10 * 9, "{count} shards: {:?}", shards[0]);
            assert!(shards[1].needs >= LIMIT / GUARANTEED_SHARE / count);
        }
    }

    #[test]
    fn busy_shards_share_the_cache_in_proportion_to_their_writes() {
        let mut shards = [CacheDemand::default(); 16];
        write(&mut shards, &[16], LIMIT);
        write(&mut shards, &[4, 12], 3 * LIMIT);
        assert!((28..=32).contains(&(10 * shards[1].needs / shards[0].needs)), "{shards:?}");
    }
}
