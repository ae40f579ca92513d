//! The active controller's view of the metadata quorum, and its encoding.
//!
//! | part | fields |
//! |---|---|
//! | log ends | u64 term, u64 committed index · list of {i32 node, uuid directory, u64 end} voters · list of {i32 node, u64 end} observers |
//! | contact | list of {i32 node, i64 last fetch, i64 last caught up} · list of i32 unavailable nodes |

use base::NodeId;
use metadata::ReplicaKey;
use metadata::bytes::{Malformed, Reader, put_list};

const VOTER_BYTES: usize = 28;
const OBSERVER_BYTES: usize = 12;
const TIMES_BYTES: usize = 20;

/// The state of the metadata quorum, as seen by the active controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumDescription {
    /// The current Raft term.
    pub(crate) term: u64,
    /// The index of the last entry that is committed.
    pub(crate) committed: u64,
    /// Each voter, with the index of its last entry.
    pub(crate) voters: Vec<(ReplicaKey, u64)>,
    /// Each observer, with the index of its last entry.
    pub(crate) observers: Vec<(NodeId, u64)>,
    /// The controller's last contact with each node.
    pub(crate) contact: QuorumContact,
}

/// When the active controller last heard from the other nodes, and which nodes are unavailable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct QuorumContact {
    pub(crate) times: Vec<(NodeId, FetchTimes)>,
    /// The nodes that are disconnected or have a failed disk, but are not fenced yet.
    pub(crate) unavailable: Vec<NodeId>,
}

/// When a voter or observer last fetched metadata and was last caught up. Both are Unix milliseconds on the active
/// controller's clock, or −1 if unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FetchTimes {
    pub(crate) fetched_ms: i64,
    pub(crate) caught_up_ms: i64,
}

impl FetchTimes {
    pub(crate) const UNKNOWN: FetchTimes = FetchTimes { fetched_ms: -1, caught_up_ms: -1 };
}

impl QuorumDescription {
    pub(crate) fn times_of(&self, node: NodeId) -> Option<FetchTimes> {
        self.contact.times.iter().find(|(other, _)| *other == node).map(|(_, times)| *times)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.term.to_be_bytes());
        out.extend_from_slice(&self.committed.to_be_bytes());
        put_list(out, &self.voters, |out, (voter, end)| {
            out.extend_from_slice(&voter.node.0.to_be_bytes());
            out.extend_from_slice(voter.directory.as_bytes());
            out.extend_from_slice(&end.to_be_bytes());
        });
        put_list(out, &self.observers, |out, (node, end)| {
            out.extend_from_slice(&node.0.to_be_bytes());
            out.extend_from_slice(&end.to_be_bytes());
        });
        put_list(out, &self.contact.times, |out, (node, times)| {
            out.extend_from_slice(&node.0.to_be_bytes());
            out.extend_from_slice(&times.fetched_ms.to_be_bytes());
            out.extend_from_slice(&times.caught_up_ms.to_be_bytes());
        });
        put_list(out, &self.contact.unavailable, |out, node| out.extend_from_slice(&node.0.to_be_bytes()));
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<QuorumDescription, Malformed> {
        let (term, committed) = (r.u64()?, r.u64()?);
        let voters = r.list(VOTER_BYTES, |r| {
            Ok((ReplicaKey { node: NodeId(r.i32()?), directory: r.uuid()? }, r.u64()?))
        })?;
        let observers = r.list(OBSERVER_BYTES, |r| Ok((NodeId(r.i32()?), r.u64()?)))?;
        let times = r.list(TIMES_BYTES, |r| {
            Ok((NodeId(r.i32()?), FetchTimes { fetched_ms: r.i64()?, caught_up_ms: r.i64()? }))
        })?;
        let unavailable = r.list(size_of::<i32>(), |r| r.i32().map(NodeId))?;
        Ok(QuorumDescription {
            term,
            committed,
            voters,
            observers,
            contact: QuorumContact { times, unavailable },
        })
    }
}
