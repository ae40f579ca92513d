//! Tests a broker process under adverse conditions: a pause of several seconds, few file descriptors or little
//! memory.
//!
//! The memory tests need root and a writable memory cgroup.

pub(crate) mod memory;
mod memory_pressure;
mod pause;
mod seal;
mod stalled_consumers;

/// Settings of a small broker.
pub(crate) const SMALL: [&str; 4] = [
    "journal.first_file_bytes=4194304",
    "journal.file_bytes=8388608",
    "ringlog.disk.ballast.bytes=1048576",
    "offsets.topic.num.partitions=4",
];
