//! What slows producers down, in words for the operator.

use std::fmt;

use base::NodeId;

/// Why a broker slows producers down. The numbers are part of the inter-broker protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SlowdownCause {
    /// It reports a hung shard. Like the next number, this one is never sent.
    HungShard = -2,
    /// It reports a failed disk. That report is a message of its own, so this number is never sent.
    FailedDisk = -1,
    /// It reports a full disk.
    FullDisk = 0,
    /// It reports a slow disk.
    SlowDisk = 1,
    /// A leader has found it far slower than another follower.
    FarSlower = 2,
    /// Replication requests to it, or from it, keep queueing.
    Saturated = 3,
    /// A leader paces producers until it has caught up.
    CatchingUp = 4,
    /// It holds producers back, although none of its followers is to blame.
    Overloaded = 5,
}

impl SlowdownCause {
    /// Every variant that is sent, indexed by its number.
    pub const ALL: [SlowdownCause; 6] = [
        SlowdownCause::FullDisk,
        SlowdownCause::SlowDisk,
        SlowdownCause::FarSlower,
        SlowdownCause::Saturated,
        SlowdownCause::CatchingUp,
        SlowdownCause::Overloaded,
    ];
}

/// A broker that slows producers down, or would if it were in the ISRs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Slowdown {
    /// The broker to blame.
    pub broker: NodeId,
    /// What is wrong with it.
    pub cause: SlowdownCause,
}

impl fmt::Display for Slowdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let description = match self.cause {
            SlowdownCause::HungShard => {
                "has a hung shard, and gives up its leaderships: check its log, or restart it"
            }
            SlowdownCause::FailedDisk => "has a failed or hung disk: check its log and the disk",
            SlowdownCause::FullDisk => {
                "has a full disk, and leaves the ISRs that can do without it: free space on it"
            }
            SlowdownCause::SlowDisk => {
                "has a slow disk, and leaves the ISRs that can do without it: check the disk"
            }
            SlowdownCause::FarSlower => {
                "is far slower than other followers, and leaves the ISRs that can do without it: check its disk, network and CPU"
            }
            SlowdownCause::Saturated => {
                "keeps producers waiting, because replication to or from it is saturated: check its disk, network and CPU, or lower the load"
            }
            SlowdownCause::CatchingUp => {
                "is catching up, and producers with acks=all are paced until it is in sync"
            }
            SlowdownCause::Overloaded => {
                "holds producers back, because its own disk or CPU is saturated: add capacity or lower the load"
            }
        };
        write!(f, "broker {} {description}", self.broker.0)
    }
}
