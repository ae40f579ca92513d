//! A batch in another codec: what a topic's `compression.type` asks for.
//!
//! Records count offsets and timestamps from their batch, so their bytes stay as they are. They pass through a window
//! from one codec into the other, and are never in memory as a whole.

use std::io::{self, Write};

use zerocopy::IntoBytes;

use super::codec::{Compression, encode};
use super::header::{BatchHeader, Body, Codec, HEADER_BYTES, seal_crc};
use super::streaming::DecompressedStream;
use super::validate::{BatchError, BatchSummary, BatchValidator};

/// Output grows up to a limit.
struct BoundedWriter<'a> {
    out: &'a mut Vec<u8>,
    max: usize,
    full: bool,
}

impl BatchValidator {
    /// The batch that [`BatchValidator::validate`] has passed with this summary, compressed otherwise, and with its patch
    /// applied.
    ///
    /// # Errors
    /// If it is larger than `max_bytes` then.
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
        let header = BatchHeader::peek(header).expect("as many bytes as a header has");
        // Most codecs make it no larger, and none much.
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
            // Nothing but the bound stops what was inflated before.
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
