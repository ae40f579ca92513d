//! Record batches in format v2 (magic 2), the only format used on the wire and on disk.
//!
//! Batches are stored byte for byte as the producer sent them. The checksum does not cover the base offset or the
//! leader epoch, so an append sets them in place.
//!
//! | Module | Purpose |
//! |---|---|
//! | `header` | the 61-byte batch header |
//! | `varint` | zigzag varints |
//! | `records` | zero-copy record iteration |
//! | `codec` | compression, and decompression with a size limit |
//! | `reusable_codecs` | reusable compression and decompression contexts |
//! | `streaming` | reads compressed records through a fixed-size window |
//! | `validate` | validates produced batches |
//! | `recompress` | converts a batch to the topic's `compression.type` |
//! | `patch` | header changes that need a new checksum, for the broker and load generators |
//! | `build` | builds new batches |
//! | `marker` | transaction markers |
//! | `retain` | rewrites a batch with the records that compaction retains |
//!
//! No input causes a panic or an allocation above the stated limits. A batch that passes [`validate()`] can be
//! iterated to its end without an error.

mod build;
mod codec;
mod header;
mod marker;
mod patch;
mod recompress;
mod records;
mod retain;
mod reusable_codecs;
mod streaming;
#[cfg(test)]
mod tests;
mod validate;
pub mod varint;

pub use build::BatchBuilder;
pub use codec::{Compression, InflateError, compress, inflate};
pub use header::CRC_FROM;
pub use header::{
    Attributes, BatchHeader, Codec, HEADER_BYTES, LOG_OVERHEAD, MAGIC, TimestampType, crc_matches,
};
pub use marker::EndMarker;
pub use patch::{Patch, Stamp, restamp, stamp_append_time};
pub use records::{Header, Headers, Record, RecordError, RecordFault, Records, payload};
pub use retain::{Retained, RetainedRecord, empty_batch, gap_batch};
pub use reusable_codecs::{Deflater, Inflater};
pub use validate::{
    BadTimestamp, BatchError, BatchErrorKind, BatchSummary, BatchValidator, Limits, ProducerFields, validate,
};
