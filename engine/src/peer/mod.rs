//! The inter-broker transport protocol: handshake, framing and flow control.
//!
//! This module performs no I/O. `node` connects it to [`crate::io::Network`].
//!
//! | File | Contents |
//! |---|---|
//! | `handshake` | the state machines of the connecting and the accepting broker |
//! | `handshake_frames` | the encoding of handshake frames |
//! | `refusal` | the reasons for refusing a connection |
//! | `secret` | authentication with the shared secret |
//! | `foreign_protocol` | recognizing clients that connected to the wrong port |
//! | `frame` | the frames that follow the handshake |
//! | `message` | zero-copy outbound messages |
//! | `window` | flow control, and splitting and reassembly of large messages |
//!
//! ```text
//!  connecting broker                           accepting broker
//!     │ ◀─────────────────────── Challenge{nonce} ── │
//!     │ ── Hello{identity, target, nonce, proof} ──▶ │
//!     │ ◀─────── Welcome{identity, window, proof} ── │   or Refused{reason}, then close
//!     │ ── Part{number, bytes}, Probe ─────────────▶ │
//!     │ ◀─────────────────────────── Ack{through} ── │
//! ```
//!
//! Every frame starts with one byte for its kind and one for its version. Existing handshake fields never change. Newer
//! releases may append fields, which older releases ignore. After the handshake, both sides use the negotiated protocol
//! version.

mod frame;
mod greeting;
mod handshake;
mod message;
mod refusal;
mod secret;
mod stranger;
mod window;

pub use frame::{Frame, PART_HEAD_BYTES, Place, part_head};
pub use greeting::{BrokerEpoch, GREETING_BYTES_MAX, Guest, Host, Protocols};
pub use handshake::{Answer, Answering, Dialling, GreetError, Myself, Whom};
pub use message::{Message, Pieces};
pub use refusal::Refusal;
pub use secret::Secret;
pub use stranger::Stranger;
pub use window::{Intake, MESSAGE_BYTES_MAX, PART_BYTES_MAX, Unsent, WINDOW_BYTES, Window};

/// A frame could not be decoded or violates the inter-broker protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("malformed inter-broker frame")]
pub struct Malformed;
