//! Why a log directory has its number of shards.

use std::fmt;

use super::capacity::{DiskCapacity, ProbeFailure};

/// The reason for a shard count. It is displayed after the count, as in "4 shards, one per CPU".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShardReason {
    /// The user set `server.shards`.
    Configured,
    /// The user chose the CPUs.
    ChosenCpus,
    /// Nothing lowered the count below the number of CPUs.
    Cpus,
    /// The memory limit allows no more.
    Memory,
    /// Producers do not wait for commits by default.
    Relaxed,
    /// The directory hosts no replicas.
    MetadataOnly,
    /// The disk serves no more.
    Disk(DiskCapacity),
    /// The probe gave no result, so the count is not fitted to the disk.
    Unmeasured(ProbeFailure),
    /// The directory keeps the shards that it has.
    Existing,
}

impl ShardReason {
    /// A stable name for reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Configured => "configured",
            Self::ChosenCpus | Self::Cpus => "cpus",
            Self::Memory => "memory",
            Self::Relaxed => "relaxed",
            Self::MetadataOnly => "metadata_only",
            Self::Disk(DiskCapacity::Stated { .. }) => "disk_limit",
            Self::Disk(DiskCapacity::Measured(_)) => "disk_measured",
            Self::Unmeasured(_) => "disk_unmeasured",
            Self::Existing => "existing",
        }
    }

    /// Whether a slow disk may lower a count that has this reason.
    #[must_use]
    pub fn yields_to_disk(self) -> bool {
        matches!(self, Self::Cpus | Self::Memory)
    }
}

impl fmt::Display for ShardReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configured => "as configured",
            Self::ChosenCpus => "for the CPUs of server.cores",
            Self::Cpus => "one per CPU",
            Self::Memory => "to fit the memory limit",
            Self::Relaxed => "not fitted to the disk because the default durability is relaxed",
            Self::MetadataOnly => "for the metadata",
            Self::Disk(capacity) => return write!(f, "to fit the disk's {capacity}"),
            Self::Unmeasured(ProbeFailure::Skipped) => "or fewer once the disk is measured",
            Self::Unmeasured(ProbeFailure::Io) => "not fitted to the disk because its probe failed",
            Self::Unmeasured(ProbeFailure::ShortOfCpu) => {
                "not fitted to the disk because its probe was short of CPU time"
            }
            Self::Unmeasured(ProbeFailure::SlowCommits) => {
                "until a later start can measure the disk, which was busy or slow during its probe"
            }
            Self::Existing => "kept for an existing log directory",
        })
    }
}
