//! The frames of the handshake. Integers are big-endian.
//!
//! | kind | frame | fields behind {u8 kind, u8 version} |
//! |---|---|---|
//! | 1 | Challenge | uuid nonce |
//! | 2 | Hello | 32 bytes of proof · u8 first and u8 last version of the protocol · uuid cluster · i32 node · i64 broker epoch · uuid incarnation · u64 connection · u16 core · i32 wanted node · u16 wanted core · uuid nonce · uuid directory · optional u8: 1 if the wanted node is registered at the dialled address |
//! | 3 | Welcome | 32 bytes of proof · u8 version of the protocol · i32 node · i64 broker epoch · u16 cores · u32 window · uuid cluster · uuid directory |
//! | 4 | Refused | see `refusal` |
//!
//! A node or broker epoch of −1 is none, and so is a cluster of zeros. The proof of a Hello is made over the nonce of the Challenge and all that follows
//! the proof, that of a Welcome over the proof of the Hello and all that follows its own.

use uuid::Uuid;
use zerocopy::byteorder::big_endian::{I32, I64, U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use super::Malformed;
use super::secret::PROOF_BYTES;
use crate::base::{CoreId, NodeId};

/// Nobody who is not proven yet may send a longer frame, in bytes. Today's have 129 at most; the rest is for later
/// versions.
pub const GREETING_BYTES_MAX: usize = 512;

pub(super) const CHALLENGE: u8 = 1;
pub(super) const HELLO: u8 = 2;
pub(super) const WELCOME: u8 = 3;
pub(super) const REFUSED: u8 = 4;

/// Each frame's own version.
pub(super) const VERSION: u8 = 1;

const NONE: i32 = -1;

/// Given to a broker by the controller with each registration (KIP-903): what an older life of it says counts no more.
/// `None` until it is registered.
pub type BrokerEpoch = Option<i64>;

/// Versions of the protocol that a broker speaks, both included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Protocols {
    /// The oldest.
    pub first: u8,
    /// The newest.
    pub last: u8,
}

impl Protocols {
    /// Those of this build. Version 2 reads the metadata of users, ACLs, quotas and delegation tokens.
    pub const OURS: Protocols = Protocols { first: 1, last: Protocols::REPLICA_RECOVERY };

    /// From this version on a follower takes closed segments file to file.
    pub const CLOSED_SEGMENTS: u8 = 3;

    /// From this version on a broker reads eligible leader replicas in the metadata, and the messages that detect and repair
    /// a replica that lost data.
    pub const REPLICA_RECOVERY: u8 = 4;

    /// The newest that both speak.
    pub(super) fn common(self, other: Protocols) -> Option<u8> {
        let last = self.last.min(other.last);
        (last >= self.first.max(other.first)).then_some(last)
    }
}

/// The broker that dialled, as it says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guest {
    /// What it speaks.
    pub protocols: Protocols,
    /// Its cluster; `None` while it looks for one.
    pub cluster: Option<Uuid>,
    /// Its id.
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// Its registration.
    pub epoch: BrokerEpoch,
    /// New for each life of its process.
    pub incarnation: Uuid,
    /// Rises with each connection of that life.
    pub connection: u64,
    /// The core that dialled.
    pub core: CoreId,
    /// The broker that it means to speak to, if it knows which.
    pub wanted_node: Option<NodeId>,
    /// The core that it wants to speak to.
    pub wanted_core: CoreId,
    /// Whether the wanted broker is registered in the guest's cluster, at the address that was dialled.
    pub wants_member: bool,
}

impl Guest {
    /// Whether this connection takes the place of another one of the same cores.
    #[must_use]
    pub fn is_newer_than(&self, other: &Guest) -> bool {
        if self.epoch != other.epoch {
            return self.epoch > other.epoch;
        }
        // Nothing orders two lives of a broker that is not registered, but that only the living greet.
        self.incarnation != other.incarnation || self.connection > other.connection
    }
}

/// The broker that was dialled, as it says of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Host {
    /// The version that both go by.
    pub protocol: u8,
    /// Its cluster; `None` while it looks for one.
    pub cluster: Option<Uuid>,
    /// Its id.
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// Its registration.
    pub epoch: BrokerEpoch,
    /// How many cores it has.
    pub cores: u16,
    /// Bytes of messages that it may be sent ahead of its acknowledgement.
    pub window: u32,
}

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HelloBytes {
    first: u8,
    last: u8,
    cluster: [u8; 16],
    node: I32,
    epoch: I64,
    incarnation: [u8; 16],
    connection: U64,
    core: U16,
    wanted_node: I32,
    wanted_core: U16,
    nonce: [u8; 16],
    directory: [u8; 16],
}

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct WelcomeBytes {
    protocol: u8,
    node: I32,
    epoch: I64,
    cores: U16,
    window: U32,
    cluster: [u8; 16],
    directory: [u8; 16],
}

/// The fields of a frame of this kind; `None` if it is of another one.
pub(super) fn fields(frame: &[u8], kind: u8) -> Option<&[u8]> {
    match frame {
        [of, 1..=u8::MAX, fields @ ..] if *of == kind => Some(fields),
        _ => None,
    }
}

/// A proof, and what it is made over.
pub(super) fn proven(fields: &[u8]) -> Result<(&[u8; PROOF_BYTES], &[u8]), Malformed> {
    fields.split_first_chunk().ok_or(Malformed)
}

/// A frame that begins with a proof.
pub(super) fn with_proof(kind: u8, proof: &[u8; PROOF_BYTES], rest: &[u8]) -> Vec<u8> {
    [&[kind, VERSION], proof.as_slice(), rest].concat()
}

pub(super) fn encode_challenge(nonce: Uuid) -> Vec<u8> {
    [&[CHALLENGE, VERSION], nonce.as_bytes().as_slice()].concat()
}

pub(super) fn decode_challenge(fields: &[u8]) -> Result<Uuid, Malformed> {
    fields.first_chunk().map(|nonce| Uuid::from_bytes(*nonce)).ok_or(Malformed)
}

/// What follows the proof.
pub(super) fn encode_hello(guest: &Guest, nonce: Uuid) -> Vec<u8> {
    let bytes = HelloBytes {
        first: guest.protocols.first,
        last: guest.protocols.last,
        cluster: guest.cluster.unwrap_or_default().into_bytes(),
        node: guest.node.0.into(),
        epoch: epoch_number(guest.epoch),
        incarnation: guest.incarnation.into_bytes(),
        connection: guest.connection.into(),
        core: guest.core.0.into(),
        wanted_node: guest.wanted_node.map_or(NONE, |node| node.0).into(),
        wanted_core: guest.wanted_core.0.into(),
        nonce: nonce.into_bytes(),
        directory: guest.directory.into_bytes(),
    };
    let mut bytes = bytes.as_bytes().to_vec();
    bytes.extend(guest.wants_member.then_some(1u8));
    bytes
}

pub(super) fn decode_hello(bytes: &[u8]) -> Result<Guest, Malformed> {
    let (hello, rest) = HelloBytes::read_from_prefix(bytes).map_err(|_| Malformed)?;
    Ok(Guest {
        protocols: Protocols { first: hello.first, last: hello.last },
        cluster: cluster(hello.cluster),
        node: node(hello.node)?.ok_or(Malformed)?,
        directory: Uuid::from_bytes(hello.directory),
        epoch: epoch(hello.epoch)?,
        incarnation: Uuid::from_bytes(hello.incarnation),
        connection: hello.connection.get(),
        core: CoreId(hello.core.get()),
        wanted_node: node(hello.wanted_node)?,
        wanted_core: CoreId(hello.wanted_core.get()),
        wants_member: rest.first() == Some(&1),
    })
}

/// What follows the proof.
pub(super) fn encode_welcome(host: &Host) -> Vec<u8> {
    let bytes = WelcomeBytes {
        protocol: host.protocol,
        node: host.node.0.into(),
        epoch: epoch_number(host.epoch),
        cores: host.cores.into(),
        window: host.window.into(),
        cluster: host.cluster.unwrap_or_default().into_bytes(),
        directory: host.directory.into_bytes(),
    };
    bytes.as_bytes().to_vec()
}

pub(super) fn decode_welcome(bytes: &[u8]) -> Result<Host, Malformed> {
    let (welcome, _) = WelcomeBytes::read_from_prefix(bytes).map_err(|_| Malformed)?;
    Ok(Host {
        protocol: welcome.protocol,
        cluster: cluster(welcome.cluster),
        node: node(welcome.node)?.ok_or(Malformed)?,
        directory: Uuid::from_bytes(welcome.directory),
        epoch: epoch(welcome.epoch)?,
        cores: welcome.cores.get(),
        window: welcome.window.get(),
    })
}

fn cluster(bytes: [u8; 16]) -> Option<Uuid> {
    Some(Uuid::from_bytes(bytes)).filter(|cluster| !cluster.is_nil())
}

fn epoch_number(epoch: BrokerEpoch) -> I64 {
    epoch.unwrap_or(NONE.into()).into()
}

fn node(number: I32) -> Result<Option<NodeId>, Malformed> {
    match number.get() {
        NONE => Ok(None),
        0.. => Ok(Some(NodeId(number.get()))),
        _ => Err(Malformed),
    }
}

fn epoch(number: I64) -> Result<BrokerEpoch, Malformed> {
    match number.get() {
        -1 => Ok(None),
        0.. => Ok(Some(number.get())),
        _ => Err(Malformed),
    }
}
