//! The reasons for refusing an inter-broker connection. Both brokers log the same message for a refusal, so its
//! wording must make sense on either side.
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

use base::NodeId;
use uuid::Uuid;

use super::MalformedFrame;
use super::handshake_frames::{ProtocolVersions, REFUSED, VERSION};

/// The reason why the accepting broker refused a handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandshakeRefusal {
    /// The brokers have no protocol version in common. Contains the accepting broker's versions.
    UnsupportedVersion(ProtocolVersions),
    /// The brokers have different shared secrets.
    SecretMismatch,
    /// The brokers belong to different clusters. Contains the accepting broker's cluster id.
    ClusterMismatch(Uuid),
    /// Both brokers have this node id.
    SameNodeId(NodeId),
    /// The accepting broker, which has this node id, is not the intended target.
    WrongNode(NodeId),
    /// The target core does not exist. Contains the accepting broker's number of cores.
    NoSuchCore(u16),
    /// A live broker with a different data directory already uses this node id.
    NodeIdInUse(NodeId),
    /// Another process with this node id and the same directory id is connected, so one of the two processes runs on
    /// a copy of the other's data directory.
    Duplicate(NodeId),
    /// The accepting broker has an empty data directory and has not yet created or joined a cluster.
    Starting,
    /// A reason code that this release does not know.
    Unknown(u8),
}

impl fmt::Display for HandshakeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HandshakeRefusal::UnsupportedVersion(ProtocolVersions { first, last }) => write!(
                f,
                "no common inter-broker protocol version (the accepting broker supports {first} to {last}): \
                 stop all brokers and upgrade them together, or upgrade them one at a time to 0.3.0 first"
            ),
            HandshakeRefusal::SecretMismatch => f.write_str(
                "the brokers have different secrets: set the same interbroker.secret on every broker of the cluster",
            ),
            HandshakeRefusal::ClusterMismatch(cluster) => write!(
                f,
                "cluster id mismatch (the accepting broker belongs to cluster {cluster}): correct the address in \
                 controller.quorum.voters or controller.quorum.bootstrap.servers"
            ),
            HandshakeRefusal::SameNodeId(node) => {
                write!(f, "both brokers have node.id={}: give each broker a unique node.id", node.0)
            }
            HandshakeRefusal::WrongNode(node) => write!(
                f,
                "the accepting broker has node.id={}, but a different broker was expected at its address: correct \
                 its node.id or controller.quorum.voters",
                node.0
            ),
            HandshakeRefusal::NoSuchCore(cores) => {
                write!(f, "the requested core does not exist: the accepting broker has {cores} cores")
            }
            HandshakeRefusal::NodeIdInUse(node) => write!(
                f,
                "node.id={} is already in use by a broker with a different data directory: choose a unique node.id, \
                 or stop the other broker first. If it has stopped and this persists, no active controller can fence \
                 it: check that a majority of the voters is running",
                node.0
            ),
            HandshakeRefusal::Duplicate(node) => write!(
                f,
                "another process with node.id={} and the same directory id is still connected: if the data directory \
                 was copied, stop the copy, or give it an empty directory and its own node.id",
                node.0
            ),
            HandshakeRefusal::Starting => f.write_str("the accepting broker is starting and has no cluster yet"),
            HandshakeRefusal::Unknown(code) => write!(f, "unknown reason code {code}: see the accepting broker's log"),
        }
    }
}

impl HandshakeRefusal {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = vec![REFUSED, VERSION];
        match self {
            HandshakeRefusal::UnsupportedVersion(ProtocolVersions { first, last }) => {
                out.extend([1, first, last])
            }
            HandshakeRefusal::SecretMismatch => out.push(2),
            HandshakeRefusal::ClusterMismatch(cluster) => {
                out.push(3);
                out.extend(cluster.as_bytes());
            }
            HandshakeRefusal::SameNodeId(node) => {
                out.push(4);
                out.extend(node.0.to_be_bytes());
            }
            HandshakeRefusal::WrongNode(node) => {
                out.push(5);
                out.extend(node.0.to_be_bytes());
            }
            HandshakeRefusal::NoSuchCore(cores) => {
                out.push(6);
                out.extend(cores.to_be_bytes());
            }
            HandshakeRefusal::NodeIdInUse(node) => {
                out.push(7);
                out.extend(node.0.to_be_bytes());
            }
            HandshakeRefusal::Duplicate(node) => {
                out.push(8);
                out.extend(node.0.to_be_bytes());
            }
            HandshakeRefusal::Starting => out.push(9),
            HandshakeRefusal::Unknown(code) => out.push(code),
        }
        out
    }

    pub(super) fn decode(fields: &[u8]) -> Result<HandshakeRefusal, MalformedFrame> {
        let (&code, fields) = fields.split_first().ok_or(MalformedFrame)?;
        let node = || fields.first_chunk().map(|n| NodeId(i32::from_be_bytes(*n))).ok_or(MalformedFrame);
        Ok(match code {
            1 => {
                let [first, last] = *fields.first_chunk().ok_or(MalformedFrame)?;
                HandshakeRefusal::UnsupportedVersion(ProtocolVersions { first, last })
            }
            2 => HandshakeRefusal::SecretMismatch,
            3 => HandshakeRefusal::ClusterMismatch(Uuid::from_bytes(
                *fields.first_chunk().ok_or(MalformedFrame)?,
            )),
            4 => HandshakeRefusal::SameNodeId(node()?),
            5 => HandshakeRefusal::WrongNode(node()?),
            6 => {
                HandshakeRefusal::NoSuchCore(u16::from_be_bytes(*fields.first_chunk().ok_or(MalformedFrame)?))
            }
            7 => HandshakeRefusal::NodeIdInUse(node()?),
            8 => HandshakeRefusal::Duplicate(node()?),
            9 => HandshakeRefusal::Starting,
            unknown => HandshakeRefusal::Unknown(unknown),
        })
    }
}
