//! Why bytes are not a message.

use crate::ApiKey;

/// Why bytes are not a message. Positions count from the first byte given to the
/// [`Reader`](super::Reader).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A fixed-size value or a length runs past the end.
    #[error("truncated message: {need} bytes needed at byte {at}, {left} left")]
    Short {
        /// Position of the value.
        at: usize,
        /// Its size in bytes.
        need: usize,
        /// Bytes left from there.
        left: usize,
    },
    /// An array cannot fit: even its smallest elements would take more bytes than are left.
    #[error(
        "array at byte {at} declares {count} elements of at least {size_min} bytes each, but only {left} \
        bytes are left"
    )]
    Count {
        /// Position behind the count.
        at: usize,
        /// Elements claimed.
        count: u32,
        /// Smallest size of one element.
        size_min: usize,
        /// Bytes left.
        left: usize,
    },
    /// An array or a list of tags is longer than the protocol allows.
    #[error("array at byte {at} declares {count} elements, but at most {max} are allowed")]
    CountMax {
        /// Position behind the count.
        at: usize,
        /// Elements claimed.
        count: u32,
        /// Most allowed.
        max: u32,
    },
    /// A length below -1.
    #[error("invalid length {length} at byte {at}")]
    Length {
        /// Position behind the length.
        at: usize,
        /// The length read.
        length: i32,
    },
    /// Null where the version has no null.
    #[error("null at byte {at} in a field that is not nullable in this version")]
    Null {
        /// Position behind the null.
        at: usize,
    },
    /// A stored message of a version that this build does not know.
    #[error("stored message has unknown version {version}")]
    StoredVersion {
        /// The version.
        version: i16,
    },
    /// A share group's stored delivery state is malformed.
    #[error("stored share state has an invalid snapshot")]
    ShareSnapshot,
    /// A varint that does not end within five bytes or exceeds 32 bits.
    #[error("varint at byte {at} exceeds 32 bits")]
    Varint {
        /// Position of its first byte.
        at: usize,
    },
    /// A string that is not UTF-8.
    #[error("string at byte {at} is not valid UTF-8")]
    Utf8 {
        /// Position of its first byte.
        at: usize,
    },
    /// A tagged field whose value does not fill its size.
    #[error("tagged field {tag} at byte {at} declares {size} bytes, but its value has {used}")]
    TagSize {
        /// Position of the value.
        at: usize,
        /// The tag.
        tag: u32,
        /// Announced size.
        size: usize,
        /// Bytes the value took.
        used: usize,
    },
    /// An API key that is not served.
    #[error("API key {0} is not supported")]
    ApiKey(i16),
    /// A version outside the served range.
    #[error("{key:?} version {version} is not supported")]
    Version {
        /// The API.
        key: ApiKey,
        /// The version asked for.
        version: i16,
    },
}
