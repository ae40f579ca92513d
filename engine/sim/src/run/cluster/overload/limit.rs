//! The resource that limits a broker.

use sim_machine::IoCap;

/// The replication factor of all topics under load.
pub(super) const REPLICAS: usize = 3;

/// A disk with an IOPS limit counts one operation for this many bytes. With larger operations, group commit would need
/// too much data to saturate it.
const OPERATION_BYTES: u64 = 16 << 10;

/// A broker's scarce resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// The bytes per second to and from other brokers, in each direction.
    Link(u64),
    /// The bytes per second that each disk reads and writes.
    DiskBandwidth(u64),
    /// The operations per second of each disk.
    Iops(u64),
    /// The record bytes per second that all cores together take from producers and leaders.
    Cpu(u64),
}

impl Limit {
    /// An upper bound on the bytes per second that producers can write, if they load `brokers` such brokers evenly.
    /// Disks reach only half of it while they copy records from the journal to the segments.
    #[must_use]
    pub fn capacity(self, brokers: usize) -> u64 {
        let (bytes_per_second, copies) = match self {
            Limit::Link(bytes) => (bytes, REPLICAS - 1),
            Limit::DiskBandwidth(bytes) | Limit::Cpu(bytes) => (bytes, REPLICAS),
            Limit::Iops(operations) => (operations * OPERATION_BYTES, REPLICAS),
        };
        bytes_per_second * brokers as u64 / copies as u64
    }

    pub(super) fn disk_cap(self) -> Option<IoCap> {
        let cap = match self {
            Limit::DiskBandwidth(bytes) => IoCap::token_bucket(0, bytes),
            Limit::Iops(ops) => IoCap::token_bucket(ops, ops * OPERATION_BYTES).splitting_at(OPERATION_BYTES),
            Limit::Link(_) | Limit::Cpu(_) => return None,
        };
        Some(cap)
    }
}
