//! The inter-broker transport protocol: handshake, framing and flow control.
//!
//! This module performs no I/O. `node` connects it to [`base::io::Network`].
//!
//! | File | Contents |
//! |---|---|
//! | `channel` | the separation of control traffic from data |
//! | `handshake` | the state machines of the connecting and the accepting broker |
//! | `handshake_frames` | the encoding of handshake frames |
//! | `refusal` | the reasons for refusing a connection |
//! | `secret` | authentication with the shared secret |
//! | `foreign_protocol` | recognizing clients that connected to the wrong port |
//! | `frame` | the frames that follow the handshake |
//! | `message` | zero-copy outbound messages |
//! | `window` | flow control, and splitting of large messages |
//! | `partial_message` | reassembly of large messages |
//!
//! ```text
//!  connecting broker                           accepting broker
//!     │ ◀─────────────────────── Challenge{nonce} ── │
//!     │ ── Hello{identity, target, nonce, proof} ──▶ │
//!     │ ◀─────── Welcome{identity, window, proof} ── │   or Refused{reason}, then close
//!     │ ── LargeProbe ─────────────────────────────▶ │
//!     │ ── Part{number, bytes}, Probe ─────────────▶ │
//!     │ ◀────────── Ack{through}, Response{bytes} ── │
//! ```
//!
//! Every frame starts with one byte for its kind and one for its version. Existing handshake fields never change. Newer
//! releases may append fields, which older releases ignore. After the handshake, both sides use the negotiated protocol
//! version.

mod channel;
mod foreign_protocol;
mod frame;
mod handshake;
mod handshake_frames;
mod message;
mod partial_message;
mod refusal;
mod secret;
mod window;

pub use channel::PeerChannel;
pub use foreign_protocol::ForeignProtocol;
pub use frame::{PART_HEADER_BYTES, PartHeader, PeerFrame, RESPONSE_HEADER, encode_part_header};
pub use handshake::{
    DialTarget, HandshakeError, HandshakeOutcome, InboundHandshake, LocalBroker, OutboundHandshake,
};
pub use handshake_frames::{
    AcceptingBroker, BrokerEpoch, ConnectingBroker, HANDSHAKE_BYTES_MAX, ProtocolVersions,
};
pub use message::{OutboundMessage, Pieces};
pub use refusal::HandshakeRefusal;
pub use secret::Secret;
pub use window::{
    DATA_WINDOW_BYTES, MESSAGE_BYTES_MAX, PART_BYTES_MAX, PeerSendError, ReceiveWindow, SendWindow,
    WINDOW_BYTES,
};

/// A frame could not be decoded or violates the inter-broker protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("malformed inter-broker frame")]
pub struct MalformedFrame;
