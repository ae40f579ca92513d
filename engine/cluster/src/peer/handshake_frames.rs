//! The frames of the handshake. Integers are big-endian.
//!
//! Each frame starts with a u8 kind and a u8 version. The kinds and their fields are:
//!
//! 1. Challenge: uuid nonce.
//! 2. Hello: 32-byte proof, u8 oldest and u8 newest protocol version, uuid cluster, i32 node, i64 broker epoch, uuid
//!    incarnation, u64 connection, u16 core, i32 target node, u16 target core, uuid nonce, uuid directory, an
//!    optional u8 that is 1 if the target node is registered at the dialled address, and an optional u8 that is 1 for
//!    a secondary connection.
//! 3. Welcome: 32-byte proof, u8 protocol version, i32 node, i64 broker epoch, u16 cores, u32 window, uuid cluster,
//!    uuid directory.
//! 4. Refused: see `refusal`.
//!
//! An absent node id or broker epoch is encoded as −1, and an absent cluster id as zeros. The proof in a Hello covers
//! the Challenge's nonce and the rest of the Hello. The proof in a Welcome covers the Hello's proof and the rest of the
//! Welcome.

use base::{CoreId, NodeId};
use uuid::Uuid;
use zerocopy::byteorder::big_endian::{I32, I64, U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use super::MalformedFrame;
use super::channel::PeerChannel;
use super::secret::PROOF_BYTES;

/// Maximum size of a frame from an unauthenticated peer, in bytes. Current frames need at most 130 bytes, and the
/// rest is reserved for future versions.
pub const HANDSHAKE_BYTES_MAX: usize = 512;

pub(super) const CHALLENGE: u8 = 1;
pub(super) const HELLO: u8 = 2;
pub(super) const WELCOME: u8 = 3;
pub(super) const REFUSED: u8 = 4;

/// The version of the frame encoding, which is independent of the negotiated protocol version.
pub(super) const VERSION: u8 = 1;

const NONE: i32 = -1;

/// The epoch that the controller assigns at each broker registration, used to reject messages from earlier incarnations
/// (KIP-903). `None` until the broker has registered.
pub type BrokerEpoch = Option<i64>;

/// An inclusive range of inter-broker protocol versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProtocolVersions {
    /// The oldest supported version.
    pub first: u8,
    /// The newest supported version.
    pub last: u8,
}

impl ProtocolVersions {
    /// The version of the previous release, 0.3.0. An older peer is refused.
    pub const PREVIOUS: u8 = 13;

    /// The version of this release, and the only gate for rolling upgrades.
    ///
    /// Send a message that the previous release lacks only to a peer with this version: today `Drain`, `DrainReports`,
    /// `RelayDrain`, `HungShard` and the `LargeProbe` frame. A new kind of metadata record also needs a new metadata version,
    /// which may be set only once every broker has this protocol version. After a release, raise both constants and
    /// delete the checks.
    pub const CURRENT: u8 = 14;

    /// The versions that this build supports.
    pub const SUPPORTED: ProtocolVersions =
        ProtocolVersions { first: ProtocolVersions::PREVIOUS, last: ProtocolVersions::CURRENT };

    /// Returns the newest version in both ranges, or `None` if they do not overlap.
    pub(super) fn negotiate(self, other: ProtocolVersions) -> Option<u8> {
        let last = self.last.min(other.last);
        (last >= self.first.max(other.first)).then_some(last)
    }
}

/// The connecting broker, as described by its Hello frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectingBroker {
    /// The protocol versions that the broker supports.
    pub protocols: ProtocolVersions,
    /// The cluster id, or `None` if the broker has not yet created or joined a cluster.
    pub cluster: Option<Uuid>,
    /// The broker's node id.
    pub node: NodeId,
    /// The id of the broker's data directory.
    pub directory: Uuid,
    /// The epoch of the broker's current registration.
    pub epoch: BrokerEpoch,
    /// An id that changes each time the broker process starts.
    pub incarnation: Uuid,
    /// A counter that increases with each connection of this incarnation.
    pub connection: u64,
    /// The core that opened the connection.
    pub core: CoreId,
    /// The node id that the accepting broker is expected to have, if known.
    pub target_node: Option<NodeId>,
    /// The core of the accepting broker that should handle the connection.
    pub target_core: CoreId,
    /// Whether the target is registered in the connecting broker's cluster, at the dialled address.
    pub target_is_member: bool,
    /// Whether this connection is in addition to the primary one between the two cores.
    pub is_secondary: bool,
}

impl ConnectingBroker {
    /// The channel that this connection was opened for.
    #[must_use]
    pub fn channel(&self) -> PeerChannel {
        let primary = PeerChannel::primary(self.core, self.target_core);
        if self.is_secondary { primary.other() } else { primary }
    }

    /// Whether the connection carries no control traffic.
    #[must_use]
    pub fn is_data_only(&self) -> bool {
        self.channel() == PeerChannel::Data
    }

    /// Whether this connection supersedes `other`, an existing connection between the same two cores.
    #[must_use]
    pub fn is_newer_than(&self, other: &ConnectingBroker) -> bool {
        if self.epoch != other.epoch {
            return self.epoch > other.epoch;
        }
        // Without a registration, there is no way to order two incarnations of a broker. Prefer the incarnation that
        // is connecting now, because it is certainly alive.
        self.incarnation != other.incarnation || self.connection > other.connection
    }
}

/// The accepting broker, as described by its Welcome frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcceptingBroker {
    /// The negotiated protocol version.
    pub protocol: u8,
    /// The cluster id, or `None` if the broker has not yet created or joined a cluster.
    pub cluster: Option<Uuid>,
    /// The broker's node id.
    pub node: NodeId,
    /// The id of the broker's data directory.
    pub directory: Uuid,
    /// The epoch of the broker's current registration.
    pub epoch: BrokerEpoch,
    /// The broker's number of cores.
    pub cores: u16,
    /// The maximum number of unacknowledged bytes that the broker accepts.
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
    target_node: I32,
    target_core: U16,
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

/// Returns the bytes after the kind and version, or `None` if the frame is not of this `kind`.
pub(super) fn fields(frame: &[u8], kind: u8) -> Option<&[u8]> {
    match frame {
        [actual, 1..=u8::MAX, fields @ ..] if *actual == kind => Some(fields),
        _ => None,
    }
}

/// Splits a frame's fields into the HMAC that proves the shared secret, and the bytes that the HMAC covers.
pub(super) fn split_proof(fields: &[u8]) -> Result<(&[u8; PROOF_BYTES], &[u8]), MalformedFrame> {
    fields.split_first_chunk().ok_or(MalformedFrame)
}

/// Encodes a handshake frame whose first field is the HMAC that proves the shared secret.
pub(super) fn with_proof(kind: u8, proof: &[u8; PROOF_BYTES], rest: &[u8]) -> Vec<u8> {
    [&[kind, VERSION], proof.as_slice(), rest].concat()
}

pub(super) fn encode_challenge(nonce: Uuid) -> Vec<u8> {
    [&[CHALLENGE, VERSION], nonce.as_bytes().as_slice()].concat()
}

pub(super) fn decode_challenge(fields: &[u8]) -> Result<Uuid, MalformedFrame> {
    fields.first_chunk().map(|nonce| Uuid::from_bytes(*nonce)).ok_or(MalformedFrame)
}

/// Encodes the Hello fields that follow the proof.
pub(super) fn encode_hello(initiator: &ConnectingBroker, nonce: Uuid) -> Vec<u8> {
    let bytes = HelloBytes {
        first: initiator.protocols.first,
        last: initiator.protocols.last,
        cluster: initiator.cluster.unwrap_or_default().into_bytes(),
        node: initiator.node.0.into(),
        epoch: epoch_number(initiator.epoch),
        incarnation: initiator.incarnation.into_bytes(),
        connection: initiator.connection.into(),
        core: initiator.core.0.into(),
        target_node: initiator.target_node.map_or(NONE, |node| node.0).into(),
        target_core: initiator.target_core.0.into(),
        nonce: nonce.into_bytes(),
        directory: initiator.directory.into_bytes(),
    };
    let mut bytes = bytes.as_bytes().to_vec();
    if initiator.is_secondary {
        bytes.extend([u8::from(initiator.target_is_member), 1]);
    } else if initiator.target_is_member {
        bytes.push(1);
    }
    bytes
}

pub(super) fn decode_hello(bytes: &[u8]) -> Result<ConnectingBroker, MalformedFrame> {
    let (hello, rest) = HelloBytes::read_from_prefix(bytes).map_err(|_| MalformedFrame)?;
    Ok(ConnectingBroker {
        protocols: ProtocolVersions { first: hello.first, last: hello.last },
        cluster: cluster(hello.cluster),
        node: node(hello.node)?.ok_or(MalformedFrame)?,
        directory: Uuid::from_bytes(hello.directory),
        epoch: epoch(hello.epoch)?,
        incarnation: Uuid::from_bytes(hello.incarnation),
        connection: hello.connection.get(),
        core: CoreId(hello.core.get()),
        target_node: node(hello.target_node)?,
        target_core: CoreId(hello.target_core.get()),
        target_is_member: rest.first() == Some(&1),
        is_secondary: rest.get(1) == Some(&1),
    })
}

/// Encodes the Welcome fields that follow the proof.
pub(super) fn encode_welcome(acceptor: &AcceptingBroker) -> Vec<u8> {
    let bytes = WelcomeBytes {
        protocol: acceptor.protocol,
        node: acceptor.node.0.into(),
        epoch: epoch_number(acceptor.epoch),
        cores: acceptor.cores.into(),
        window: acceptor.window.into(),
        cluster: acceptor.cluster.unwrap_or_default().into_bytes(),
        directory: acceptor.directory.into_bytes(),
    };
    bytes.as_bytes().to_vec()
}

pub(super) fn decode_welcome(bytes: &[u8]) -> Result<AcceptingBroker, MalformedFrame> {
    let (welcome, _) = WelcomeBytes::read_from_prefix(bytes).map_err(|_| MalformedFrame)?;
    Ok(AcceptingBroker {
        protocol: welcome.protocol,
        cluster: cluster(welcome.cluster),
        node: node(welcome.node)?.ok_or(MalformedFrame)?,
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

fn node(number: I32) -> Result<Option<NodeId>, MalformedFrame> {
    match number.get() {
        NONE => Ok(None),
        0.. => Ok(Some(NodeId(number.get()))),
        _ => Err(MalformedFrame),
    }
}

fn epoch(number: I64) -> Result<BrokerEpoch, MalformedFrame> {
    match number.get() {
        -1 => Ok(None),
        0.. => Ok(Some(number.get())),
        _ => Err(MalformedFrame),
    }
}
