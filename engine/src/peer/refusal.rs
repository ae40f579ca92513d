//! The reasons for refusing an inter-broker connection. Both brokers log the same text, so it must suit either side.
//!
//! | Code (u8) | Reason | Fields |
//! |---|---|---|
//! | 1 | no common protocol version | u8 oldest and u8 newest version of the accepting broker |
//! | 2 | secret mismatch | |
//! | 3 | cluster id mismatch | uuid cluster of the accepting broker |
//! | 4 | both brokers have the same node id | i32 node |
//! | 5 | the accepting broker is not the target | i32 node of the accepting broker |
//! | 6 | no such core | u16 cores |
//! | 7 | another broker uses the node id | i32 node |
//! | 8 | a process with the same node id and directory id is connected | i32 node |
//! | 9 | the accepting broker has no cluster yet | |
//!
//! Any other code comes from a newer release.

use std::fmt;

use uuid::Uuid;

use super::Malformed;
use super::greeting::{Protocols, REFUSED, VERSION};
use crate::base::NodeId;

/// The reason why the accepting broker refused a handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The brokers have no protocol version in common. Contains the accepting broker's versions.
    Protocol(Protocols),
    /// The brokers have different shared secrets.
    Secret,
    /// The brokers belong to different clusters. Contains the accepting broker's cluster id.
    Cluster(Uuid),
    /// Both brokers have this node id.
    SameNode(NodeId),
    /// The accepting broker, which has this node id, is not the intended target.
    OtherNode(NodeId),
    /// The target core does not exist. Contains the accepting broker's number of cores.
    Core(u16),
    /// A live broker with a different data directory already uses this node id.
    Taken(NodeId),
    /// Another process with this id and the same directory id is connected, so one of the two runs on a copy.
    Duplicate(NodeId),
    /// The accepting broker has an empty data directory and has not yet created or joined a cluster.
    Starting,
    /// A reason code that this release does not know.
    Later(u8),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Protocol(Protocols { first, last }) => write!(
                f,
                "no common inter-broker protocol version (the accepting broker supports {first} to {last}): \
                 upgrade the older broker"
            ),
            Refusal::Secret => f.write_str(
                "the brokers have different secrets: set the same interbroker.secret on every broker of the cluster",
            ),
            Refusal::Cluster(cluster) => write!(
                f,
                "cluster id mismatch (the accepting broker belongs to cluster {cluster}): correct the address in \
                 controller.quorum.voters or controller.quorum.bootstrap.servers"
            ),
            Refusal::SameNode(node) => {
                write!(f, "both brokers have node.id={}: give each broker a unique node.id", node.0)
            }
            Refusal::OtherNode(node) => write!(
                f,
                "the accepting broker has node.id={}, but a different broker was expected at its address: correct \
                 its node.id or controller.quorum.voters",
                node.0
            ),
            Refusal::Core(cores) => {
                write!(f, "the requested core does not exist: the accepting broker has {cores} cores")
            }
            Refusal::Taken(node) => write!(
                f,
                "node.id={} is already in use by a broker with a different data directory: choose a unique node.id, \
                 or stop the other broker first. If it has stopped and this persists, the metadata quorum has lost \
                 its majority: see `ringlog cluster recover`",
                node.0
            ),
            Refusal::Duplicate(node) => write!(
                f,
                "another process with node.id={} and the same directory id is still connected: if the data directory \
                 was copied, stop the copy, or give it an empty directory and its own node.id",
                node.0
            ),
            Refusal::Starting => f.write_str("the accepting broker is starting and has no cluster yet"),
            Refusal::Later(code) => write!(f, "unknown reason code {code}: see the accepting broker's log"),
        }
    }
}

impl Refusal {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = vec![REFUSED, VERSION];
        match self {
            Refusal::Protocol(Protocols { first, last }) => out.extend([1, first, last]),
            Refusal::Secret => out.push(2),
            Refusal::Cluster(cluster) => {
                out.push(3);
                out.extend(cluster.as_bytes());
            }
            Refusal::SameNode(node) => {
                out.push(4);
                out.extend(node.0.to_be_bytes());
            }
            Refusal::OtherNode(node) => {
                out.push(5);
                out.extend(node.0.to_be_bytes());
            }
            Refusal::Core(cores) => {
                out.push(6);
                out.extend(cores.to_be_bytes());
            }
            Refusal::Taken(node) => {
                out.push(7);
                out.extend(node.0.to_be_bytes());
            }
            Refusal::Duplicate(node) => {
                out.push(8);
                out.extend(node.0.to_be_bytes());
            }
            Refusal::Starting => out.push(9),
            Refusal::Later(code) => out.push(code),
        }
        out
    }

    pub(super) fn decode(fields: &[u8]) -> Result<Refusal, Malformed> {
        let (&code, fields) = fields.split_first().ok_or(Malformed)?;
        let node = || fields.first_chunk().map(|n| NodeId(i32::from_be_bytes(*n))).ok_or(Malformed);
        Ok(match code {
            1 => {
                let [first, last] = *fields.first_chunk().ok_or(Malformed)?;
                Refusal::Protocol(Protocols { first, last })
            }
            2 => Refusal::Secret,
            3 => Refusal::Cluster(Uuid::from_bytes(*fields.first_chunk().ok_or(Malformed)?)),
            4 => Refusal::SameNode(node()?),
            5 => Refusal::OtherNode(node()?),
            6 => Refusal::Core(u16::from_be_bytes(*fields.first_chunk().ok_or(Malformed)?)),
            7 => Refusal::Taken(node()?),
            8 => Refusal::Duplicate(node()?),
            9 => Refusal::Starting,
            unknown => Refusal::Later(unknown),
        })
    }
}
