//! The state of tiered storage, for the metrics and admin pages.

use tiering::BucketStats;

/// The closed segments of a partition that await their upload.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct UploadLag {
    /// Their size.
    pub bytes: u64,
    /// How long the oldest of them has waited.
    pub seconds: u64,
}

/// The state of tiered storage on one core.
#[derive(Clone, Copy, Default, Debug)]
pub struct TieringStatus {
    /// The sum of [`UploadLag::bytes`] over the partitions that the core leads.
    pub upload_lag_bytes: u64,
    /// The maximum of [`UploadLag::seconds`] over those partitions.
    pub upload_lag_seconds: u64,
    /// Whether the janitor has found the claim of a copy of the cluster, and therefore deletes no objects.
    pub is_deletion_blocked: bool,
    /// Whether tiered storage is in use, but the broker has no bucket or cannot find the cluster's marker in it.
    pub is_store_unusable: bool,
    /// The core's requests to the bucket.
    pub bucket: BucketStats,
    /// The memory that uploads and remote reads use.
    pub memory_bytes: u64,
}
