//! The causes by which a follower's refusals are counted.

/// Why a follower refused a partition entry of a replication request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalCause {
    /// The follower's metadata does not confirm the sender as the leader yet.
    Metadata,
    /// The follower knows a newer leader.
    StaleLeader,
    /// The replica is paused, is moving or has left the core.
    NotHosted,
    /// The replica is being checked, rebuilt or set aside.
    Repair,
    /// A truncation would destroy records, or has failed.
    Truncation,
    /// A batch failed its checksum.
    CorruptBatch,
    /// The disk has too little free space.
    DiskFull,
    /// The log could not be written for another reason.
    Storage,
}

impl RefusalCause {
    /// The number of variants.
    pub const COUNT: usize = 8;

    /// Names for metrics, in the order of the variants.
    pub const NAMES: [&'static str; RefusalCause::COUNT] = [
        "metadata",
        "stale_leader",
        "not_hosted",
        "repair",
        "truncation",
        "corrupt_batch",
        "disk_full",
        "storage",
    ];
}
