//! Hints to the current leader (KIP-951), shared by Produce, Fetch, ShareFetch and ShareAcknowledge
//! responses. The enclosing field determines the versions.

use std::borrow::Cow;

message! {
    /// The current leader of a partition. The default, -1 and -1, means that it is unknown.
    pub struct LeaderIdAndEpoch {
        /// Node id of the leader, -1 if unknown.
        0.. => leader_id: i32 = -1;
        /// The leader epoch, or -1 if unknown.
        0.. => leader_epoch: i32 = -1;
    }
}

message! {
    /// The address of a leader that the response refers to.
    pub struct NodeEndpoint<'a> {
        /// The broker's node ID.
        0.. => node_id: i32;
        /// Host name or address.
        0.. => host: Cow<'a, str>;
        /// The broker's port.
        0.. => port: i32;
        /// The broker's rack, if any.
        0.. => rack: Option<Cow<'a, str>>;
    }
}
