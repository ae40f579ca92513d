//! The wire encoding of the protocol's primitive types.
//!
//! Numbers are big-endian. A *flexible* version encodes a length n as the unsigned varint n + 1 (0 is null) and
//! ends every struct with tagged fields. A *classic* version uses fixed-size lengths (-1 is null) and has no
//! tags.
//!
//! | type   | classic             | flexible                    |
//! |--------|---------------------|-----------------------------|
//! | string | i16 length, bytes   | uvarint length + 1, bytes   |
//! | bytes  | i32 length, bytes   | uvarint length + 1, bytes   |
//! | array  | i32 count, elements | uvarint count + 1, elements |
//! | struct | fields              | fields, tagged fields       |
//! | tags   | absent              | uvarint count, then (uvarint tag, uvarint size, bytes) ascending |
//!
//! The decoder accepts a count or length only if the remaining input could hold that many elements or bytes.
//! Arrays are limited to [`ARRAY_MAX`] elements, and structs to [`TAGS_MAX`] tags. Client requests have
//! stricter limits: see [`Reader::for_request`].

mod error;
#[macro_use]
mod field;
mod list;
#[macro_use]
mod message;
mod reader;
mod records;
mod writer;

pub use error::DecodeError;
pub use field::Field;
pub use list::{List, ListIter};
pub use message::Message;
pub use reader::Reader;
pub use records::Records;
pub use writer::{FrameStart, Segment, Splice, Writer};

/// The maximum number of elements in one array, as in Kafka 4.4.
pub const ARRAY_MAX: u32 = 1_000_000;

/// The maximum total number of elements in all arrays of one frame. This limits a decoded message to a few hundred
/// MiB, regardless of the frame's size.
pub const ELEMENTS_MAX: u32 = 4_000_000;
/// The maximum number of tagged fields in one struct, as in Kafka 4.4.
pub const TAGS_MAX: u32 = 10_000;

/// The maximum length of a string in a client request, as in Kafka.
pub const REQUEST_STRING_BYTES_MAX: usize = 32_767;

/// The maximum number of items in a client request, which is about the partition count of a large Kafka cluster. The
/// result for each item can take several hundred bytes.
///
/// A request is one item, and each array adds its elements after the first. A list of topics with their partitions
/// therefore has one item per partition or empty topic.
pub const REQUEST_ITEMS_MAX: u32 = 200_000;

/// The encoding of a message: its version, and whether that version is flexible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The version of the enclosing message.
    pub version: i16,
    /// Whether the version uses compact lengths and tagged fields.
    pub flexible: bool,
}
