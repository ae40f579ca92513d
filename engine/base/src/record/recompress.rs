//! Converts a batch to the codec that the topic's `compression.type` requires.
//!
//! Record offsets and timestamps are relative to the batch, so the uncompressed records do not change. They are
//! streamed from one codec to the other through a fixed-size buffer, and are never fully in memory.

use std::io::{self, Write};

use zerocopy::IntoBytes;

use super::codec::{Compression, encode};
use super::header::{BatchHeader, Body, Codec, HEADER_BYTES, seal_crc};
use super::streaming::DecompressedStream;
use super::validate::{BatchError, BatchSummary, BatchValidator};

/// A writer that fails once its output would exceed `max` bytes.
struct BoundedWriter<'a> {
    out: &'a mut Vec<u8>,
    max: usize,
    full: bool,
}

impl BatchValidator {
    /// Recompresses a batch, and applies the header change in `summary.patch`. `summary` must be the result of
    /// [`BatchValidator::validate`] for this batch.
    ///
    /// # Errors
    /// If the result is larger than `max_bytes`.
    ///
    /// # Panics
    /// If `batch` is shorter than a header.
    pub fn recompress(
        &mut self,
        batch: &[u8],
        summary: &BatchSummary,
        to: Compression,
        max_bytes: u32,
    ) -> Result<Vec<u8>, BatchError> {
        let too_large = BatchError::RecompressedTooLarge { codec: to.codec, max: max_bytes };
        let max = max_bytes as usize;
        if to.codec == Codec::None && HEADER_BYTES + summary.plain_bytes > max {
            return Err(too_large);
        }
        let (header, records) = batch.split_at(HEADER_BYTES);
        let header = BatchHeader::peek(header).expect("the slice has the size of a batch header");
        // Estimate the capacity. Compression rarely enlarges the data, and never by much.
        let mut out =
            Vec::with_capacity((HEADER_BYTES + summary.plain_bytes.min(2 * records.len())).min(max));
        out.resize(HEADER_BYTES, 0);
        let mut bounded = BoundedWriter { out: &mut out, max, full: false };
        let encoded = encode(to, summary.plain_bytes, &mut bounded, |encoder| {
            if summary.codec == Codec::None {
                return encoder.write_all(records);
            }
            let mut plain =
                DecompressedStream::of(summary.codec, records, summary.plain_bytes, &mut self.scratch)
                    .map_err(io::Error::other)?;
            while plain.more().map_err(io::Error::other)? {
                encoder.write_all(plain.ahead())?;
                plain.consume(plain.ahead().len());
            }
            Ok(())
        });
        self.scratch.let_go(summary.plain_bytes);
        if let Err(error) = encoded {
            // Validation has already decompressed this batch, so the only possible error is that the output exceeds
            // the size limit.
            debug_assert!(bounded.full, "{error}");
            return Err(too_large);
        }
        let header = header.around(&Body {
            bytes: out.len() - HEADER_BYTES,
            attributes: header.attributes().with_codec(to.codec).0,
            count: header.record_count(),
            base_timestamp: header.base_timestamp(),
            max_timestamp: header.max_timestamp(),
        });
        out[..HEADER_BYTES].copy_from_slice(header.as_bytes());
        match summary.patch {
            Some(patch) => patch.apply(&mut out),
            None => seal_crc(&mut out),
        }
        Ok(out)
    }
}

impl Write for BoundedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.out.len() + bytes.len() > self.max {
            self.full = true;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
