//! Errors in decoding a message.

use super::{REQUEST_ITEMS_MAX, REQUEST_STRING_BYTES_MAX};
use crate::ApiKey;

/// An error in decoding a message. Positions are relative to the start of the [`Reader`](super::Reader)'s input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A value extends past the end of the input.
    #[error("truncated message: {need} bytes needed at byte {at}, {left} left")]
    Short {
        /// The position of the value.
        at: usize,
        /// The size of the value in bytes.
        need: usize,
        /// The number of bytes that remain.
        left: usize,
    },
    /// An array declares more elements than the remaining input could hold.
    #[error(
        "array at byte {at} declares {count} elements of at least {size_min} bytes each, but only {left} \
        bytes are left"
    )]
    Count {
        /// The input position after the array's element count.
        at: usize,
        /// The declared number of elements.
        count: u32,
        /// The minimum size of one element.
        size_min: usize,
        /// The number of unread bytes.
        left: usize,
    },
    /// An array or a list of tagged fields has more elements than the protocol allows.
    #[error("array at byte {at} declares {count} elements, but at most {max} are allowed")]
    CountMax {
        /// The input position after the element count.
        at: usize,
        /// The declared number of elements.
        count: u32,
        /// The maximum number of elements.
        max: u32,
    },
    /// A client request has more than [`REQUEST_ITEMS_MAX`] items.
    #[error("array at byte {at} takes the request above {max} items; split the request", max = REQUEST_ITEMS_MAX)]
    TooManyItems {
        /// The input position after the element count.
        at: usize,
    },
    /// A string in a client request is longer than [`REQUEST_STRING_BYTES_MAX`].
    #[error("string at byte {at} has {length} bytes, but at most {max} are allowed", max = REQUEST_STRING_BYTES_MAX)]
    StringTooLong {
        /// The position of the string.
        at: usize,
        /// The declared length in bytes.
        length: usize,
    },
    /// A string, byte array or array declares a length below -1.
    #[error("invalid length {length} at byte {at}")]
    Length {
        /// The position after the length.
        at: usize,
        /// The invalid length.
        length: i32,
    },
    /// A field is null although it is not nullable in this version.
    #[error("null at byte {at} in a field that is not nullable in this version")]
    Null {
        /// The position after the null marker.
        at: usize,
    },
    /// A stored record has a version that this build does not support.
    #[error("stored message has unknown version {version}")]
    StoredVersion {
        /// The unknown version.
        version: i16,
    },
    /// A share group's stored delivery state is malformed.
    #[error("stored share state has an invalid snapshot")]
    ShareSnapshot,
    /// A varint is longer than five bytes or exceeds 32 bits.
    #[error("varint at byte {at} exceeds 32 bits")]
    Varint {
        /// The position of the varint.
        at: usize,
    },
    /// A string is not valid UTF-8.
    #[error("string at byte {at} is not valid UTF-8")]
    Utf8 {
        /// The position of the string.
        at: usize,
    },
    /// The value of a tagged field is shorter than its declared size.
    #[error("tagged field {tag} at byte {at} declares {size} bytes, but its value has {used}")]
    TagSize {
        /// The position of the value.
        at: usize,
        /// The tag.
        tag: u32,
        /// The declared size.
        size: usize,
        /// The number of bytes that the value used.
        used: usize,
    },
    /// The API key is not supported.
    #[error("API key {0} is not supported")]
    ApiKey(i16),
    /// The API version is not supported.
    #[error("{key:?} version {version} is not supported")]
    Version {
        /// The API key.
        key: ApiKey,
        /// The requested version.
        version: i16,
    },
}
