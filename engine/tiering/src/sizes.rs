//! Object sizes and memory budgets.

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The sizes that one core uses for tiered storage. Objects describe themselves, so brokers may use different sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TieringSizes {
    /// The size of the batches at which an object is full.
    pub object_bytes: usize,
    /// The largest ranged read, unless a single batch is larger.
    pub block_bytes: usize,
    /// The number of spine entries that are merged into a group. Values below 2 count as 2.
    pub fanout: usize,
    /// The memory for objects that are being built or uploaded.
    pub upload_bytes: usize,
    /// The memory for cached indexes and blocks, and for loads in flight.
    pub read_bytes: usize,
}

impl TieringSizes {
    /// Divides a core's memory between uploads and reads. Objects and blocks have their full size from 86 MiB on,
    /// and anything less than 2 MiB counts as 2 MiB.
    #[must_use]
    pub fn for_memory(bytes_per_core: u64) -> TieringSizes {
        let total = usize::try_from(bytes_per_core).unwrap_or(usize::MAX).max(2 * MIB);
        // Eight uploads in flight are enough to fill a core's share of the network.
        let upload_bytes = (total / 8 * 3).min(128 * MIB);
        let read_bytes = total - upload_bytes;
        TieringSizes {
            // One object is built while another is uploaded.
            object_bytes: (upload_bytes / 2).min(16 * MIB),
            // A consumer with the default `max.partition.fetch.bytes` takes a whole block in one fetch.
            block_bytes: (read_bytes / 16).clamp(64 * KIB, MIB),
            // Three levels cover 262,144 objects with at most 26 KiB of spine in each index.
            fanout: 64,
            upload_bytes,
            read_bytes,
        }
    }
}
