//! The timeouts and resource limits of a disk.

use std::time::Duration;

/// How long an operation may take before it fails with [`base::io::DiskFault::Timeout`]. The watchdog checks once a second, so
/// the timeout can be up to two seconds late.
pub const OP_DEADLINE: Duration = Duration::from_secs(30);

/// Timeouts and resource limits of a [`crate::RingDisk`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSettings {
    /// How long an operation may take before it times out. See [`OP_DEADLINE`].
    pub deadline: Duration,
    /// The limit on open segment files. See [`base::io::Disk::files_max`].
    pub files_max: usize,
    /// The total bytes that large reads ([`base::io::Disk::read_outside_pool`]) may hold outside the pool. A single read may exceed
    /// this limit.
    pub outside_pool_bytes_max: usize,
}

/// The default limit on open segment files.
const FILES_MAX: usize = 512;

impl Default for DiskSettings {
    fn default() -> DiskSettings {
        DiskSettings { deadline: OP_DEADLINE, files_max: FILES_MAX, outside_pool_bytes_max: 0 }
    }
}
