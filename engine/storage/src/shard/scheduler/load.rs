//! The quantities that a disk can limit.

use std::ops::{Add, Index};
use std::time::Duration;

use base::io::IO_BYTES_MAX;

/// A smaller read costs as much as one of this size. A volume with 125 MB/s and 3,000 IOPS transfers 41 KB in the time
/// of one operation, and a local SSD somewhat less.
pub(in crate::shard) const OPERATION_BYTES: usize = 32 * 1024;

/// The operations that a flush is charged. Besides flushing the device's cache, ext4 usually writes the file's metadata:
/// a cgroup counts 2.7 to 3 operations for each write with its flush. Without a volatile cache, committing changed
/// metadata to the file system's journal costs about as much.
const FLUSH_OPS: u64 = 2;

/// The commits per second that a disk should allow each shard. A busy shard makes about this many on a volume with a
/// latency of 1 ms. On a faster disk, being held to this rate delays a request by about a millisecond.
pub const COMMITS_PER_SHARD: u64 = 750;

/// The IOPS that each busy shard needs so that its commits do not queue for the disk's limit.
#[must_use]
pub fn iops_per_shard(is_write_through: bool) -> u64 {
    COMMITS_PER_SHARD * if is_write_through { 1 } else { 1 + FLUSH_OPS }
}

/// A quantity that a disk can limit. A cgroup limits each direction separately, and a cloud volume limits their sum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::shard) enum Resource {
    ReadOps,
    ReadBytes,
    /// Writes and flushes.
    WriteOps,
    WriteBytes,
    TotalOps,
    TotalBytes,
}

impl Resource {
    pub(super) const COUNT: usize = 6;
    pub(super) const ALL: [Resource; Resource::COUNT] =
        [Self::ReadOps, Self::ReadBytes, Self::WriteOps, Self::WriteBytes, Self::TotalOps, Self::TotalBytes];

    pub(super) fn is_bytes(self) -> bool {
        matches!(self, Self::ReadBytes | Self::WriteBytes | Self::TotalBytes)
    }
}

/// An amount of each [`Resource`], or an amount per second.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::shard) struct Load(pub(super) [u64; Resource::COUNT]);

impl Load {
    pub(super) fn reads(ops: u64, bytes: u64) -> Load {
        Load([ops, bytes, 0, 0, ops, bytes])
    }

    pub(in crate::shard) fn writes(ops: u64, bytes: u64) -> Load {
        Load([0, 0, ops, bytes, ops, bytes])
    }

    pub(in crate::shard) fn flushes(count: usize) -> Load {
        Load::writes(count as u64 * FLUSH_OPS, 0)
    }

    /// Reading `bytes` in pieces of the maximum size.
    pub(in crate::shard) fn reading(bytes: u64) -> Load {
        Load::reads(bytes.div_ceil(IO_BYTES_MAX as u64), bytes)
    }

    /// Writing `bytes` in pieces of the maximum size.
    pub(in crate::shard) fn writing(bytes: u64) -> Load {
        Load::writes(bytes.div_ceil(IO_BYTES_MAX as u64), bytes)
    }

    /// The load that was added to this running total since it was `earlier`.
    pub(super) fn since(self, earlier: Load) -> Load {
        Load(std::array::from_fn(|i| self.0[i].saturating_sub(earlier.0[i])))
    }

    /// The rate of this load if it takes `time`.
    pub(super) fn per_second(self, time: Duration) -> Load {
        Load(self.0.map(|amount| (u128::from(amount) * 1_000_000_000 / time.as_nanos().max(1)) as u64))
    }

    /// The resources that this load uses, with their amounts.
    pub(super) fn used(self) -> impl Iterator<Item = (Resource, u64)> {
        Resource::ALL.into_iter().zip(self.0).filter(|(_, amount)| *amount > 0)
    }
}

impl Index<Resource> for Load {
    type Output = u64;

    fn index(&self, resource: Resource) -> &u64 {
        &self.0[resource as usize]
    }
}

impl Add for Load {
    type Output = Load;

    fn add(self, other: Load) -> Load {
        Load(std::array::from_fn(|i| self.0[i] + other.0[i]))
    }
}

/// What it costs to make a written journal frame durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::shard) enum CommitFlush {
    /// The device has no volatile cache and the write changes no file system metadata, so the kernel has no I/O to add.
    Free,
    /// The kernel must flush the device's cache or write metadata.
    Charged,
}

impl CommitFlush {
    pub(super) fn load(self) -> Load {
        Load::flushes(usize::from(self == CommitFlush::Charged))
    }
}

/// A limit on operations and on bytes. 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RateLimit {
    /// Operations per second. A flush that reaches the device counts as two writes.
    pub ops: u64,
    /// Bytes per second.
    pub bytes: u64,
}

/// The limits of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskLimits {
    /// The limit on reads.
    pub read: RateLimit,
    /// The limit on writes and flushes.
    pub write: RateLimit,
    /// The limit on reads, writes and flushes together.
    pub total: RateLimit,
}

impl DiskLimits {
    /// The lowest IOPS limit that applies to writes, if there is one.
    #[must_use]
    pub fn write_iops(&self) -> Option<u64> {
        [self.write.ops, self.total.ops].into_iter().filter(|ops| *ops > 0).min()
    }

    pub(super) fn from_fn(limit: impl Fn(Resource) -> u64) -> DiskLimits {
        let rate = |ops, bytes| RateLimit { ops: limit(ops), bytes: limit(bytes) };
        DiskLimits {
            read: rate(Resource::ReadOps, Resource::ReadBytes),
            write: rate(Resource::WriteOps, Resource::WriteBytes),
            total: rate(Resource::TotalOps, Resource::TotalBytes),
        }
    }

    pub(super) fn rates(self) -> Load {
        let DiskLimits { read, write, total } = self;
        Load([read.ops, read.bytes, write.ops, write.bytes, total.ops, total.bytes])
    }
}
