//! Reusable compressors and decompressors, for code that processes many batches in a row.
//!
//! Creating zstd's tables and window costs more than decompressing a 16 KiB batch. The compressor is given the input
//! size in advance, so that it sizes its tables to fit.

use std::fmt;

use zstd::stream::raw::{Decoder, InBuffer, Operation, OutBuffer};

use super::codec::{InflateError, ZSTD_LEVEL, ZSTD_WINDOW_LOG_MAX, compress, inflate};
use super::header::{BatchHeader, Codec, HEADER_BYTES};

/// The minimum number of bytes by which the decompression buffer grows.
const GROW_BYTES: usize = 64 * 1024;

/// The largest buffer that is kept between batches, in bytes. A larger one is freed.
const KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A reusable decompressor for record batches.
#[derive(Default)]
pub struct Inflater {
    plain: Vec<u8>,
    zstd: Option<Decoder<'static>>,
}

/// A reusable compressor for record batches.
#[derive(Default)]
pub struct Deflater {
    packed: Vec<u8>,
    zstd: Option<zstd::bulk::Compressor<'static>>,
}

impl fmt::Debug for Inflater {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inflater").field("kept_bytes", &self.plain.capacity()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Deflater {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deflater").field("kept_bytes", &self.packed.capacity()).finish_non_exhaustive()
    }
}

impl Inflater {
    /// Returns a batch's encoded records, decompressed to at most `max_out` bytes. Uncompressed records are borrowed
    /// from `batch`.
    ///
    /// # Errors
    /// The same as [`super::payload`].
    pub fn payload<'a>(&'a mut self, batch: &'a [u8], max_out: usize) -> Result<&'a [u8], InflateError> {
        let header = BatchHeader::peek(batch).ok_or(InflateError::Damaged)?;
        let records = &batch[HEADER_BYTES..];
        if self.plain.capacity() > KEPT_BYTES_MAX {
            self.plain = Vec::new();
        }
        match header.attributes().codec().ok_or(InflateError::UnknownCodec)? {
            Codec::None => return Ok(records),
            Codec::Zstd => self.inflate_zstd(records, max_out)?,
            codec => self.plain = inflate(codec, records, max_out)?,
        }
        Ok(&self.plain)
    }

    fn inflate_zstd(&mut self, bytes: &[u8], max_out: usize) -> Result<(), InflateError> {
        let mut decoder = match self.zstd.take() {
            Some(decoder) => decoder,
            None => new_zstd_decoder()?,
        };
        drain_zstd(&mut decoder, bytes, max_out, &mut self.plain)?;
        // Keep the decoder only on success. After an error, it is stuck in the middle of a frame.
        self.zstd = Some(decoder);
        Ok(())
    }
}

impl Deflater {
    /// Compresses `bytes`, appending to `out`.
    pub fn compress(&mut self, codec: Codec, bytes: &[u8], out: &mut Vec<u8>) {
        if codec == Codec::Zstd && self.compress_zstd(bytes) {
            out.extend_from_slice(&self.packed);
        } else {
            compress(codec, bytes, out);
        }
    }

    /// Compresses `bytes` into `self.packed`. Returns false if the reusable zstd compressor fails.
    fn compress_zstd(&mut self, bytes: &[u8]) -> bool {
        if self.packed.capacity() > KEPT_BYTES_MAX {
            self.packed = Vec::new();
        }
        if self.zstd.is_none() {
            self.zstd = zstd::bulk::Compressor::new(ZSTD_LEVEL).ok();
        }
        self.packed.clear();
        self.packed.reserve(zstd::zstd_safe::compress_bound(bytes.len()));
        let Some(encoder) = &mut self.zstd else { return false };
        encoder.compress_to_buffer(bytes, &mut self.packed).is_ok()
    }
}

pub(super) fn new_zstd_decoder() -> Result<Decoder<'static>, InflateError> {
    let mut decoder = Decoder::new().map_err(|_| InflateError::Damaged)?;
    let window = zstd::zstd_safe::DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX);
    decoder.set_parameter(window).map_err(|_| InflateError::Damaged)?;
    Ok(decoder)
}

/// Decompresses a sequence of whole zstd frames. Memory grows with the actual output.
fn drain_zstd(
    decoder: &mut Decoder<'_>,
    bytes: &[u8],
    max_out: usize,
    out: &mut Vec<u8>,
) -> Result<(), InflateError> {
    out.clear();
    let mut input = InBuffer::around(bytes);
    loop {
        if out.len() == out.capacity() {
            out.reserve(out.len().max(GROW_BYTES));
        }
        let at = out.len();
        let before = input.pos();
        let mut output = OutBuffer::around_pos(out, at);
        let hint = decoder.run(&mut input, &mut output).map_err(|_| InflateError::Damaged)?;
        let moved = input.pos() > before || output.pos() > at;
        if out.len() > max_out {
            return Err(InflateError::TooLarge { max: max_out });
        }
        // A hint of 0 means that a frame has ended and its output is complete.
        if hint == 0 {
            if input.pos() == bytes.len() {
                return Ok(());
            }
            decoder.reinit().map_err(|_| InflateError::Damaged)?;
        } else if !moved || (input.pos() == bytes.len() && out.len() < out.capacity()) {
            return Err(InflateError::Damaged);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::BatchBuilder;

    const MAX: usize = 1 << 20;

    fn batch(codec: Codec, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        builder.push(1, Some(b"key"), Some(value), &[]);
        builder.finish()
    }

    /// Returns 100,000 bytes that are neither repetitive nor random.
    fn value() -> Vec<u8> {
        (0..100_000_u32).map(|i| (i.wrapping_mul(i) >> 9) as u8).collect()
    }

    #[test]
    fn reused_inflater_matches_one_shot_decompression() {
        let mut inflater = Inflater::default();
        for len in [100_000, 0, 7, 70_000] {
            for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                let batch = batch(codec, &value()[..len]);
                let expected = crate::record::payload(&batch, MAX).unwrap();
                assert_eq!(inflater.payload(&batch, MAX).unwrap(), &expected[..], "{codec:?} {len}");
            }
        }
    }

    #[test]
    fn deflater_output_is_readable_by_the_one_shot_decoder() {
        let mut deflater = Deflater::default();
        for bytes in [&value()[..], b"", b"abc"] {
            for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                let mut out = b"before".to_vec();
                deflater.compress(codec, bytes, &mut out);
                let packed = out.strip_prefix(b"before").unwrap();
                assert_eq!(inflate(codec, packed, MAX).unwrap(), bytes, "{codec:?}");
            }
        }
    }

    #[test]
    fn concatenated_zstd_frames_are_accepted_and_truncated_ones_rejected() {
        let half = zstd::encode_all(&value()[..], 3).unwrap();
        let frames = [&half[..], &half].concat();
        let (mut inflater, twice) = (Inflater::default(), [value(), value()].concat());
        inflater.inflate_zstd(&frames, MAX).unwrap();
        assert!(inflater.plain == twice);
        for cut in (1..half.len()).step_by(97) {
            assert_eq!(
                inflater.inflate_zstd(&frames[..frames.len() - cut], MAX),
                Err(InflateError::Damaged),
                "{cut}"
            );
        }
        inflater.inflate_zstd(&half, MAX).unwrap();
        assert!(inflater.plain == value(), "after damage as before");
    }

    #[test]
    fn decompression_stops_at_the_output_limit() {
        let bomb = zstd::encode_all(&vec![0; 16 * MAX][..], 3).unwrap();
        let mut inflater = Inflater::default();
        assert_eq!(inflater.inflate_zstd(&bomb, MAX), Err(InflateError::TooLarge { max: MAX }));
        assert!(inflater.plain.capacity() <= 4 * MAX, "{}", inflater.plain.capacity());
        assert_eq!(inflater.inflate_zstd(b"", MAX), Err(InflateError::Damaged));
    }
}
