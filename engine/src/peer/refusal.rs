//! Why a broker turns another away. Both log it, so the words suit both ends.
//!
//! | u8 why | what | fields |
//! |---|---|---|
//! | 1 | no version in common | u8 first, u8 last that the refusing broker speaks |
//! | 2 | another secret | |
//! | 3 | another cluster | uuid of the refusing broker's |
//! | 4 | the same node | i32 node |
//! | 5 | not the node that was wanted | i32 node that it is |
//! | 6 | no such core | u16 cores |
//! | 7 | another broker has the id | i32 node |
//! | 8 | a process with the same id and directory id is connected | i32 node |
//! | 9 | the broker has no cluster yet | |
//!
//! A reason that is not in this table is one of a later version.

use std::fmt;

use uuid::Uuid;

use super::Malformed;
use super::greeting::{Protocols, REFUSED, VERSION};
use crate::base::NodeId;

/// Why a broker that dialled was turned away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The one that was dialled speaks these versions of the protocol, and the other none of them.
    Protocol(Protocols),
    /// Their secrets differ.
    Secret,
    /// The one that was dialled is of this cluster, and the other is not.
    Cluster(Uuid),
    /// Both have this id.
    SameNode(NodeId),
    /// At this address is this broker, and another one was wanted.
    OtherNode(NodeId),
    /// It has so many cores, and none of the number that was wanted.
    Core(u16),
    /// A broker of the cluster that is there has this id, on another data directory.
    Taken(NodeId),
    /// Another process with this id and the same directory id is connected, so one of the two runs on a copy.
    Duplicate(NodeId),
    /// The accepting broker has an empty data directory and has not yet created or joined a cluster.
    Starting,
    /// A reason that this version does not know, by its number.
    Later(u8),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Protocol(Protocols { first, last }) => write!(
                f,
                "the dialled broker speaks versions {first} to {last} of the protocol between brokers, and the other \
                 none of them: upgrade the older of the two"
            ),
            Refusal::Secret => f.write_str(
                "the two have different secrets: set the same interbroker.secret on every broker of the cluster",
            ),
            Refusal::Cluster(cluster) => write!(
                f,
                "the dialled broker belongs to cluster {cluster}, and the other to another one: correct the address in \
                 controller.quorum.voters or controller.quorum.bootstrap.servers"
            ),
            Refusal::SameNode(node) => {
                write!(f, "both have node.id={}: give one of them an id of its own", node.0)
            }
            Refusal::OtherNode(node) => write!(
                f,
                "the dialled broker has node.id={}, and another one was wanted: correct its node.id, \
                 or controller.quorum.voters",
                node.0
            ),
            Refusal::Core(cores) => {
                write!(f, "the dialled broker runs on {cores} cores, and one beyond them was wanted")
            }
            Refusal::Taken(node) => write!(
                f,
                "a broker with node.id={} is there already, on another data directory: give one of them an id of its own, or stop \
                 the other one first. If it has stopped and this persists, the metadata quorum has lost its majority: see \
                 `ringlog cluster recover`",
                node.0
            ),
            Refusal::Duplicate(node) => write!(
                f,
                "another process with node.id={} and the same directory id is still connected: if the data directory was copied, \
                 stop the copy, or give it an empty directory and its own node.id",
                node.0
            ),
            Refusal::Starting => f.write_str("the dialled broker is starting and has no cluster yet"),
            Refusal::Later(why) => write!(f, "for reason {why}, which only a newer version knows"),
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
            Refusal::Later(why) => out.push(why),
        }
        out
    }

    pub(super) fn decode(fields: &[u8]) -> Result<Refusal, Malformed> {
        let (&why, fields) = fields.split_first().ok_or(Malformed)?;
        let node = || fields.first_chunk().map(|n| NodeId(i32::from_be_bytes(*n))).ok_or(Malformed);
        Ok(match why {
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
            later => Refusal::Later(later),
        })
    }
}
