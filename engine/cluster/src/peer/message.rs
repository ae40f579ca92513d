//! Outbound messages, which either own their bytes or refer to shared buffers that are sent without copying.

use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use base::io::Piece;
pub use base::io::Pieces;
use bytes::Bytes;
use smallvec::{SmallVec, smallvec};

/// An encoded message for another broker, or a part of one. Clones share the bytes.
#[derive(Clone)]
pub struct OutboundMessage(Payload);

#[derive(Clone)]
enum Payload {
    Owned(Bytes),
    /// A byte range within a list of shared buffers, which are treated as one concatenated message.
    Shared(Rc<dyn Pieces>, Range<usize>),
}

impl<B: Into<Bytes>> From<B> for OutboundMessage {
    fn from(bytes: B) -> OutboundMessage {
        OutboundMessage(Payload::Owned(bytes.into()))
    }
}

impl OutboundMessage {
    /// Creates a message that refers to the buffers in `pieces` without copying them. The buffers are released when
    /// the message's last part is dropped.
    #[must_use]
    pub fn from_pieces(pieces: Rc<dyn Pieces>) -> OutboundMessage {
        let bytes = pieces.pieces().iter().map(|piece| piece.len()).sum();
        OutboundMessage(Payload::Shared(pieces, 0..bytes))
    }

    /// Returns the length in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.0 {
            Payload::Owned(bytes) => bytes.len(),
            Payload::Shared(_, range) => range.len(),
        }
    }

    /// Whether the length is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Splits off and returns the first `bytes` bytes.
    pub(super) fn split_to(&mut self, bytes: usize) -> OutboundMessage {
        OutboundMessage(match &mut self.0 {
            Payload::Owned(owned) => Payload::Owned(owned.split_to(bytes)),
            Payload::Shared(pieces, range) => {
                assert!(bytes <= range.len(), "cannot split {bytes} bytes off a message of {}", range.len());
                range.start += bytes;
                Payload::Shared(pieces.clone(), range.start - bytes..range.start)
            }
        })
    }

    /// Returns the slices that make up the message, in order.
    #[must_use]
    pub fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        let (mut pieces, range) = match &self.0 {
            Payload::Owned(bytes) => return smallvec![bytes[..].into()],
            Payload::Shared(pieces, range) => (pieces.pieces(), range),
        };
        let mut at = 0;
        for piece in &mut pieces {
            let within = |position: usize| position.saturating_sub(at).min(piece.len());
            let kept = piece.slice(within(range.start)..within(range.end));
            at += piece.len();
            *piece = kept;
        }
        pieces.retain(|piece| !piece.is_empty());
        pieces
    }
}

impl Pieces for OutboundMessage {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        OutboundMessage::pieces(self)
    }
}

impl fmt::Debug for OutboundMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Message({} bytes)", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Words([&'static str; 4]);

    impl Pieces for Words {
        fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
            self.0.iter().map(|text| text.as_bytes().into()).collect()
        }
    }

    #[test]
    fn splitting_shares_buffers_until_the_last_part_is_dropped() {
        for size in 1..12 {
            let pieces = Rc::new(Words(["one", "", "two", "three"]));
            let (mut message, mut parts) = (OutboundMessage::from_pieces(pieces.clone()), Vec::new());
            while !message.is_empty() {
                parts.push(message.split_to(size.min(message.len())));
            }
            drop(message);
            let bytes: Vec<u8> = parts.iter().flat_map(|part| part.pieces().concat()).collect();
            assert_eq!(bytes, b"onetwothree");
            assert_eq!(parts[0].pieces()[0].as_ptr(), pieces.0[0].as_ptr());
            drop(parts);
            assert_eq!(Rc::strong_count(&pieces), 1);
        }
    }
}
