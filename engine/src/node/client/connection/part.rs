//! The parts of a response: encoded protocol fields interleaved with record bytes.

use std::ops::Range;

/// One contiguous part of a response: a range of its encoded buffer, or record bytes stored elsewhere.
pub(crate) enum ReplyPart<P> {
    Encoded(Range<usize>),
    Records(P),
}
