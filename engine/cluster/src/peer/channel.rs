//! The two classes of traffic between a pair of cores, and the connections that carry them.
//!
//! A core first opens its *primary* connection to a remote core. The other channel has a *secondary* connection,
//! which is opened on demand.

use base::CoreId;

/// A class of inter-broker messages. Messages are ordered only within their channel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PeerChannel {
    /// Raft, metadata changes, health reports and transaction requests.
    Control,
    /// Replication, and other messages that can be large.
    Data,
}

impl PeerChannel {
    /// The channel of the primary connection between two cores, which is the one that they always need.
    #[must_use]
    pub fn primary(from: CoreId, to: CoreId) -> PeerChannel {
        if (from, to) == (CoreId(0), CoreId(0)) { PeerChannel::Control } else { PeerChannel::Data }
    }

    /// The other channel.
    #[must_use]
    pub fn other(self) -> PeerChannel {
        match self {
            PeerChannel::Control => PeerChannel::Data,
            PeerChannel::Data => PeerChannel::Control,
        }
    }
}
