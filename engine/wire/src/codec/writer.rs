//! An encoder that leaves gaps, called splices, for record bytes. The *head* is the buffer with all other bytes.
//!
//! ```text
//! head    | header … length of records │ next partition … length │ tail |
//!                                      ↑ splice 0 (n bytes)       ↑ splice 1
//! socket  | header … length of records | n record bytes | next partition … | m record bytes | tail |
//! ```

use std::ops::Range;

use smallvec::SmallVec;
use uuid::Uuid;

use super::Shape;

/// A gap in the output: the sender inserts `bytes` record bytes before `head[at]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The position in [`Writer::head`].
    pub at: usize,
    /// The number of bytes to insert. Never zero.
    pub bytes: usize,
}

/// One piece of the output to send to the socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// A range of [`Writer::head`].
    Head(Range<usize>),
    /// The record bytes that the sender inserts into the gap (splice) with this `index`.
    Splice {
        /// The zero-based index of the gap in [`Writer::splices`].
        index: usize,
        /// The number of record bytes to insert.
        bytes: usize,
    },
}

/// The start position of a frame, to be passed to [`Writer::end_frame`].
#[derive(Debug)]
#[must_use = "the size of the frame is written by `end_frame`"]
pub struct FrameStart {
    at: usize,
    spliced: usize,
}

/// Collects encoded bytes, and the gaps (splices) into which the sender inserts record bytes. A writer that is
/// cleared and reused stops allocating once its buffers have grown.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    head: Vec<u8>,
    splices: SmallVec<[Splice; 8]>,
    spliced: usize,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a writer that appends to `head`.
    pub fn with_buffer(head: Vec<u8>) -> Self {
        Self { head, ..Self::default() }
    }

    /// Clears the writer but keeps its allocations.
    pub fn clear(&mut self) {
        self.head.clear();
        self.splices.clear();
        self.spliced = 0;
    }

    /// Returns the encoded bytes, excluding the spliced records.
    pub fn head(&self) -> &[u8] {
        &self.head
    }

    /// Returns the encoded bytes. Panics if the message has gaps (splices) for record bytes.
    pub fn into_head(self) -> Vec<u8> {
        assert!(self.splices.is_empty(), "record bytes are still to be spliced in");
        self.head
    }

    /// Returns the gaps that were left for record bytes, in order.
    pub fn splices(&self) -> &[Splice] {
        &self.splices
    }

    /// Returns the size on the wire, including the record bytes that the sender inserts.
    pub fn total_bytes(&self) -> usize {
        self.head.len() + self.spliced
    }

    /// Iterates over the pieces to send to the socket, in order. No piece is empty.
    pub fn segments(&self) -> impl Iterator<Item = Segment> + '_ {
        let mut from = 0;
        let spliced = self.splices.iter().enumerate().flat_map(move |(index, splice)| {
            let head = from..splice.at;
            from = splice.at;
            [Segment::Head(head), Segment::Splice { index, bytes: splice.bytes }]
        });
        let tail = self.splices.last().map_or(0, |splice| splice.at)..self.head.len();
        let is_filled = |segment: &Segment| !matches!(segment, Segment::Head(range) if range.is_empty());
        spliced.chain([Segment::Head(tail)]).filter(is_filled)
    }

    /// Starts a frame by reserving its size prefix. A writer can hold several consecutive frames.
    pub fn begin_frame(&mut self) -> FrameStart {
        let start = FrameStart { at: self.head.len(), spliced: self.spliced };
        self.i32(0);
        start
    }

    /// Ends a frame by filling in its size prefix. The size includes the record bytes that the sender inserts.
    pub fn end_frame(&mut self, start: FrameStart) {
        let bytes = self.head.len() - start.at - 4 + (self.spliced - start.spliced);
        let size = i32::try_from(bytes).expect("a frame is below 2 GiB");
        self.head[start.at..start.at + 4].copy_from_slice(&size.to_be_bytes());
    }

    /// Leaves a gap for `bytes` record bytes. Does nothing if `bytes` is 0.
    pub fn splice(&mut self, bytes: usize) {
        if bytes > 0 {
            self.splices.push(Splice { at: self.head.len(), bytes });
            self.spliced += bytes;
        }
    }

    /// Writes bytes without a length prefix.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.head.extend_from_slice(bytes);
    }

    /// Writes an unsigned 8-bit integer.
    pub fn u8(&mut self, value: u8) {
        self.head.push(value);
    }

    /// Writes a 16-bit integer.
    pub fn i16(&mut self, value: i16) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes a 32-bit integer.
    pub fn i32(&mut self, value: i32) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes a 64-bit integer.
    pub fn i64(&mut self, value: i64) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes an eight-byte IEEE 754 float.
    pub fn f64(&mut self, value: f64) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes a 16-byte UUID.
    pub fn uuid(&mut self, value: Uuid) {
        self.raw(value.as_bytes());
    }

    /// Writes an unsigned varint.
    pub fn uvarint(&mut self, mut value: u32) {
        while value > 0x7f {
            self.u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.u8(value as u8);
    }

    /// Writes a nullable string. Non-flexible versions allow at most 32,767 bytes, so longer text is truncated at a
    /// character boundary. Only message text that the broker generates can be that long, so names are never
    /// truncated.
    #[inline]
    pub fn string(&mut self, value: Option<&str>, shape: Shape) {
        let Some(text) = value else {
            return if shape.flexible { self.uvarint(0) } else { self.i16(-1) };
        };
        if shape.flexible {
            self.compact_length(text.len());
            self.raw(text.as_bytes());
        } else {
            let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
            self.i16(text.len() as i16);
            self.raw(text.as_bytes());
        }
    }

    /// Writes the length of a nullable byte array. Follow it with [`Writer::raw`] or [`Writer::splice`].
    pub fn bytes_length(&mut self, length: Option<usize>, shape: Shape) {
        self.count(length, shape);
    }

    /// Writes the count of a nullable array. The caller then writes the elements.
    #[inline]
    pub fn count(&mut self, count: Option<usize>, shape: Shape) {
        match (count, shape.flexible) {
            (None, true) => self.uvarint(0),
            (None, false) => self.i32(-1),
            (Some(n), true) => self.compact_length(n),
            (Some(n), false) => self.i32(i32::try_from(n).expect("a count is below 2^31")),
        }
    }

    fn compact_length(&mut self, n: usize) {
        self.uvarint(u32::try_from(n + 1).expect("a length is below 2^32 - 1"));
    }

    /// Writes one tagged field. The value's size precedes the value on the wire, but is known only after encoding.
    /// The size is therefore appended and then moved in front of the value.
    pub fn tag(&mut self, tag: u32, value: impl FnOnce(&mut Writer)) {
        self.uvarint(tag);
        let (start, splices) = (self.head.len(), self.splices.len());
        value(self);
        assert_eq!(splices, self.splices.len(), "record bytes are never in a tagged field");
        let size = self.head.len() - start;
        self.uvarint(u32::try_from(size).expect("a tag is below 4 GiB"));
        let size_bytes = self.head.len() - start - size;
        self.head[start..].rotate_right(size_bytes);
    }
}
