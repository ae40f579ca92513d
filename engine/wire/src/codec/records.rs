//! Record batches as opaque bytes, which this crate avoids copying.

use std::fmt;
use std::ops::Range;

use super::field::array_size_min;
use super::{DecodeError, Field, Reader, Shape, Writer};

/// The record bytes of a partition.
#[derive(Clone, Copy)]
pub enum Records<'a> {
    /// A null records field.
    Null,
    /// Bytes borrowed from a decoded frame. Encoding copies them.
    Bytes {
        /// The encoded record batches.
        bytes: &'a [u8],
        /// The position of the bytes in the frame.
        at: usize,
    },
    /// A gap in an encoded message, which the sender fills with the record bytes.
    Splice {
        /// The length of the records in bytes.
        bytes: usize,
    },
}

impl<'a> Records<'a> {
    /// Wraps bytes that are copied when encoded. Intended for tests and cold paths.
    pub const fn copied(bytes: &'a [u8]) -> Self {
        Records::Bytes { bytes, at: 0 }
    }

    /// Returns the borrowed bytes, or `None` for [`Records::Null`] and [`Records::Splice`].
    pub const fn as_bytes(&self) -> Option<&'a [u8]> {
        match self {
            Records::Bytes { bytes, .. } => Some(bytes),
            Records::Null | Records::Splice { .. } => None,
        }
    }

    /// Returns the range of the bytes in the decoded frame, so that the caller can patch them in place or take a
    /// reference-counted slice.
    pub const fn range(&self) -> Option<Range<usize>> {
        match self {
            Records::Bytes { bytes, at } => Some(*at..*at + bytes.len()),
            Records::Null | Records::Splice { .. } => None,
        }
    }

    /// Returns the length in bytes, or 0 for null.
    pub const fn len(&self) -> usize {
        match self {
            Records::Null => 0,
            Records::Bytes { bytes, .. } => bytes.len(),
            Records::Splice { bytes } => *bytes,
        }
    }

    /// Returns whether the records are null or empty.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Default for Records<'_> {
    fn default() -> Self {
        Records::copied(&[])
    }
}

impl<'a> Field<'a> for Records<'a> {
    fn size_min(shape: Shape) -> usize {
        array_size_min(shape)
    }

    fn read(r: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        Ok(match r.bytes(shape)? {
            None => Records::Null,
            Some(bytes) => Records::Bytes { bytes, at: r.position() - bytes.len() },
        })
    }

    #[inline]
    fn write(&self, w: &mut Writer, shape: Shape) {
        match *self {
            Records::Null => w.bytes_length(None, shape),
            Records::Bytes { bytes, .. } => {
                w.bytes_length(Some(bytes.len()), shape);
                w.raw(bytes);
            }
            Records::Splice { bytes } => {
                w.bytes_length(Some(bytes), shape);
                w.splice(bytes);
            }
        }
    }
}

impl fmt::Debug for Records<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Records::Null => f.write_str("None"),
            Records::Bytes { bytes, .. } => write!(f, "b\"{}\"", bytes.escape_ascii()),
            Records::Splice { bytes } => write!(f, "Splice({bytes})"),
        }
    }
}

impl PartialEq for Records<'_> {
    /// Compares the contents, ignoring their position in the frame.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Records::Null, Records::Null) => true,
            (Records::Bytes { bytes: a, .. }, Records::Bytes { bytes: b, .. }) => a == b,
            (Records::Splice { bytes: a }, Records::Splice { bytes: b }) => a == b,
            _ => false,
        }
    }
}
