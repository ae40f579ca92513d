//! An encoded response. Record bytes are referenced instead of being written into the encoded buffer: they stay in
//! log memory on this core or another, or in a separate heap copy.

use base::Instant;
use base::io::{AsPiece, Piece};
use wire::{Segment, Writer};

use super::buffers::Buffers;
use super::copy_grant::CopyGrant;
use super::leases::ResponseLeases;
use super::part::ReplyPart;
use crate::node::context::measure::stages::ResponseTiming;

/// A complete response frame, ready to send.
pub struct Reply<P> {
    writer: Writer,
    /// The byte ranges that make up the frame. The list is empty if the writer holds the entire frame.
    parts: Vec<ReplyPart<P>>,
    leases: Option<ResponseLeases>,
    timed: Option<ResponseTiming>,
}

impl<P: AsPiece + Clone + 'static> Reply<P> {
    /// Creates a response without record bytes.
    ///
    /// # Panics
    /// If the writer contains splices (placeholders for record bytes).
    #[must_use]
    pub fn new(writer: Writer) -> Reply<P> {
        assert!(writer.splices().is_empty(), "writer has splices but no record bytes were supplied");
        Reply { writer, parts: Vec::new(), leases: None, timed: None }
    }

    /// Creates a response with record bytes. `fill` is called with the index of each splice (a placeholder in
    /// `writer`), in ascending order, and returns the record bytes that belong there.
    ///
    /// # Panics
    /// If the bytes returned for a splice do not add up to its length.
    #[must_use]
    pub fn with_records<'a, I: Iterator<Item = &'a P>>(
        buffers: &Buffers<P>,
        writer: Writer,
        leases: ResponseLeases,
        mut fill: impl FnMut(usize) -> I,
    ) -> Reply<P> {
        let mut parts = buffers.parts();
        for segment in writer.segments() {
            match segment {
                Segment::Head(range) => parts.push(ReplyPart::Encoded(range)),
                Segment::Splice { index, bytes } => {
                    let mut left = bytes;
                    for piece in fill(index) {
                        left = left
                            .checked_sub(piece.piece().len())
                            .expect("record bytes exceed the splice length");
                        parts.push(ReplyPart::Records(piece.clone()));
                    }
                    assert_eq!(left, 0, "record bytes do not fill the splice");
                }
            }
        }
        Reply { writer, parts, leases: Some(leases), timed: None }
    }

    /// Attaches timing information, so that the request's latency is recorded once the response is sent.
    #[must_use]
    pub fn timed(self, timed: ResponseTiming) -> Reply<P> {
        Reply { timed: Some(timed), ..self }
    }

    /// Overwrites the encoded bytes at position `at`.
    ///
    /// # Panics
    /// If the range is outside the encoded buffer.
    pub(crate) fn overwrite(&mut self, at: usize, bytes: &[u8]) {
        let mut head = std::mem::take(&mut self.writer).into_head();
        head[at..at + bytes.len()].copy_from_slice(bytes);
        self.writer = Writer::with_buffer(head);
    }

    /// Records the time at which the response became ready to send, if its latency is being measured.
    pub fn ready_at(&mut self, at: Instant) {
        if let Some(timed) = &mut self.timed {
            timed.since = at;
        }
    }

    /// Returns the timing information from which the request's latency is recorded once the response has been sent.
    #[must_use]
    pub fn stages(&self) -> Option<ResponseTiming> {
        self.timed
    }

    /// Returns the size of the frame, including record bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.writer.total_bytes()
    }

    /// Returns the size of the frame, excluding record bytes.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        self.writer.head().len()
    }

    /// Returns the memory reserved for the response's copied records.
    pub(super) fn copies(&self) -> Option<&CopyGrant> {
        self.leases.as_ref()?.copies.as_ref()
    }

    /// Returns the number of contiguous parts in the frame.
    #[must_use]
    pub fn parts(&self) -> usize {
        self.parts.len().max(1)
    }

    /// Returns the bytes of the part at `index`, which must be less than [`Reply::parts`].
    #[must_use]
    pub fn part(&self, index: usize) -> Piece<'_> {
        match self.parts.get(index) {
            None => self.writer.head().into(),
            Some(ReplyPart::Encoded(range)) => self.writer.head()[range.clone()].into(),
            Some(ReplyPart::Records(records)) => records.piece(),
        }
    }

    /// Returns the response's buffers to the pool, and releases its charges against the memory budgets.
    pub fn recycle(self, buffers: &Buffers<P>) {
        buffers.recycle_parts(self.parts);
        buffers.recycle_writer(self.writer);
        drop(self.leases);
    }
}
