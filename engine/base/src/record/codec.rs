//! Kafka's four compression codecs, with a limit on the decompressed size.
//!
//! | Codec | Container format |
//! |---|---|
//! | gzip | RFC 1952 members |
//! | snappy | snappy-java's: a 16-byte header, then blocks of an i32 length and raw snappy data. Raw snappy is also accepted. |
//! | lz4 | An LZ4 frame. Ringlog writes independent 64 KiB blocks, because Java's decoder rejects linked ones. |
//! | zstd | zstd frames |

use std::io::{self, Read, Write};

use super::header::Codec;

/// The reason that decompression failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InflateError {
    /// The decompressed size exceeds the caller's limit.
    #[error("the decompressed size exceeds {max} bytes")]
    TooLarge {
        /// The caller's limit.
        max: usize,
    },
    /// The compressed data is corrupt.
    #[error("the compressed data is corrupt")]
    Damaged,
    /// The codec ID is not defined by Kafka.
    #[error("unknown codec")]
    UnknownCodec,
}

/// The base-2 logarithm of the largest accepted zstd window. This is zstd's default limit, which Kafka also uses. A
/// large window is cheap, because its memory pages become resident only when output is written to them.
pub(super) const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// The level that Kafka's producers use by default.
pub(super) const ZSTD_LEVEL: i32 = 3;

/// snappy-java's stream header: the magic, version 1, and minimum compatible version 1.
const XERIAL_HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const XERIAL_MAGIC_BYTES: usize = 8;
/// The uncompressed block size that snappy-java uses.
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;

/// The maximum compression ratio of valid snappy data. A 3-byte element copies at most 64 bytes.
const SNAPPY_RATIO_MAX: usize = 22;

/// Decompresses `bytes` to at most `max_out` bytes. Memory grows with the actual output, not with the size that a
/// header claims.
///
/// # Errors
/// See [`InflateError`].
pub fn inflate(codec: Codec, bytes: &[u8], max_out: usize) -> Result<Vec<u8>, InflateError> {
    match codec {
        Codec::None if bytes.len() > max_out => Err(InflateError::TooLarge { max: max_out }),
        Codec::None => Ok(bytes.to_vec()),
        Codec::Gzip => drain(flate2::bufread::MultiGzDecoder::new(bytes), max_out),
        Codec::Snappy => inflate_snappy(bytes, max_out),
        Codec::Lz4 => inflate_lz4(bytes, max_out),
        Codec::Zstd => {
            let mut decoder =
                zstd::stream::read::Decoder::with_buffer(bytes).map_err(|_| InflateError::Damaged)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|_| InflateError::Damaged)?;
            drain(decoder, max_out)
        }
    }
}

/// The magic number of an LZ4 frame. It is followed by a flags byte:
///
/// | Bits | Meaning |
/// |---|---|
/// | 7–6 | Version, 01 |
/// | 5 | Blocks are independent |
/// | 4, 3, 2 | Block checksums, content size, content checksum |
/// | 1–0 | Reserved, dictionary |
const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const LZ4_FLAGS_CHECKED: u8 = 0b1110_0011;
const LZ4_FLAGS_WANTED: u8 = 0b0110_0000;

/// The flags for a frame's optional fields: block checksums, the content size and the content checksum.
const LZ4_BLOCK_CHECKSUM: u8 = 1 << 4;
const LZ4_CONTENT_SIZE: u8 = 1 << 3;
const LZ4_CONTENT_CHECKSUM: u8 = 1 << 2;

/// Returns whether Kafka's Java decoder accepts this LZ4 data: a single frame of independent blocks, with an end mark
/// and no dictionary. Ringlog can decode other LZ4 data too, but must not store it, because it would stall every Java
/// consumer.
pub(super) fn is_java_compatible_lz4(bytes: &[u8]) -> bool {
    let flags = bytes.strip_prefix(&LZ4_MAGIC).and_then(|rest| rest.first());
    flags.is_some_and(|&flags| flags & LZ4_FLAGS_CHECKED == LZ4_FLAGS_WANTED && lz4_frame_ends(bytes, flags))
}

/// Returns whether the data ends with the frame's end mark. Follows the block lengths without decompressing.
fn lz4_frame_ends(bytes: &[u8], flags: u8) -> bool {
    let has = |flag: u8, len: usize| if flags & flag == 0 { 0 } else { len };
    // Skip the header: magic, flags, maximum block size, optional content size and header checksum.
    let mut at = LZ4_MAGIC.len() + 2 + has(LZ4_CONTENT_SIZE, 8) + 1;
    while let Some(len) = bytes.get(at..).and_then(|rest| rest.first_chunk::<4>()) {
        // The top bit marks an uncompressed block.
        let len = u32::from_le_bytes(*len) & !(1 << 31);
        at += 4 + len as usize;
        if len == 0 {
            return at + has(LZ4_CONTENT_CHECKSUM, 4) == bytes.len();
        }
        at += has(LZ4_BLOCK_CHECKSUM, 4);
    }
    false
}

/// The frame header that Java and librdkafka write: independent blocks of up to 64 KiB, with no optional fields.
const LZ4_COMMON_HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const LZ4_COMMON_BLOCK_BYTES: usize = 64 * 1024;

/// Decompresses a frame with the common header and one compressed block into `out`, and returns the length. Returns
/// `None` for any other input, valid or not.
///
/// The general frame decoder zeroes 64 KiB for every frame, which costs more than decompressing a small batch.
pub(super) fn inflate_single_lz4_block(frame: &[u8], out: &mut [u8]) -> Option<usize> {
    let (length, rest) = frame.strip_prefix(&LZ4_COMMON_HEADER)?.split_first_chunk()?;
    let block = rest.strip_suffix(&[0; 4])?;
    if block.len() != u32::from_le_bytes(*length) as usize || block.len() > LZ4_COMMON_BLOCK_BYTES {
        return None;
    }
    let limit = out.len().min(LZ4_COMMON_BLOCK_BYTES);
    lz4_flex::block::decompress_into(block, &mut out[..limit]).ok().filter(|&bytes| bytes > 0)
}

/// Returns whether snappy-java accepts the start of this data: a header with version 1 or later, or no header.
pub(super) fn is_java_compatible_snappy(bytes: &[u8]) -> bool {
    let header = bytes.strip_prefix(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]);
    header.is_none_or(|rest| rest.first_chunk::<4>().is_some_and(|version| i32::from_be_bytes(*version) >= 1))
}

/// Compresses `bytes`, appending to `out`.
pub fn compress(codec: Codec, bytes: &[u8], out: &mut Vec<u8>) {
    let plain = Compression::of(codec);
    encode(plain, bytes.len(), out, |to| to.write_all(bytes)).expect("writing to memory does not fail");
}

/// A codec and its compression level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compression {
    /// The compression codec.
    pub codec: Codec,
    /// The compression level: 0 to 9 for gzip, 1 to 17 for lz4, and up to 22 for zstd. Snappy has no levels. Higher
    /// levels are slower and compress better, except that lz4's default level, 9, is the fastest. An out-of-range
    /// level selects the default.
    pub level: i32,
}

impl Compression {
    /// Returns `codec` with the default level of Kafka's producers.
    #[must_use]
    pub fn of(codec: Codec) -> Compression {
        Compression { codec, level: if codec == Codec::Zstd { ZSTD_LEVEL } else { -1 } }
    }
}

/// Kafka's default lz4 level, which selects the fast compressor. All other levels use the slower, high-compression
/// one.
const LZ4_LEVEL: i32 = 9;
const LZ4_LEVEL_MAX: i32 = 17;

/// The base-2 logarithm of the largest window used for zstd compression. The highest levels would otherwise allocate
/// hundreds of MiB of tables.
const ZSTD_ENCODER_WINDOW_LOG_MAX: u32 = 22;

/// The lowest zstd level whose default window exceeds `ZSTD_ENCODER_WINDOW_LOG_MAX`.
const ZSTD_LEVEL_WITH_LARGER_WINDOW: i32 = 17;

/// Compresses the data that the `feed` callback writes, and writes the result to `out`. `plain_bytes` is the
/// uncompressed size.
///
/// # Errors
/// If `feed` or `out` fails. With zstd, also if `feed` does not write exactly `plain_bytes` bytes.
pub(super) fn encode<W: Write>(
    to: Compression,
    plain_bytes: usize,
    mut out: W,
    feed: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    match to.codec {
        Codec::None => feed(&mut out),
        Codec::Gzip => {
            let level = u32::try_from(to.level).ok().filter(|&level| level <= 9);
            let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(out, level);
            feed(&mut encoder)?;
            encoder.finish().map(drop)
        }
        Codec::Snappy => {
            out.write_all(&XERIAL_HEADER)?;
            let (block, packed) = (Vec::with_capacity(plain_bytes.min(XERIAL_BLOCK_BYTES)), Vec::new());
            let mut blocks = XerialWriter { out, block, packed, encoder: snap::raw::Encoder::new() };
            feed(&mut blocks)?;
            blocks.end_block()
        }
        Codec::Lz4 if to.level != LZ4_LEVEL && (1..=LZ4_LEVEL_MAX).contains(&to.level) => {
            let mut encoder = lz4::EncoderBuilder::new()
                .level(to.level.unsigned_abs())
                .block_size(lz4::BlockSize::Max64KB)
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .checksum(lz4::ContentChecksum::NoChecksum)
                .build(out)?;
            feed(&mut encoder)?;
            encoder.finish().1
        }
        Codec::Lz4 => {
            let info = lz4_flex::frame::FrameInfo::new()
                .block_size(lz4_flex::frame::BlockSize::Max64KB)
                .block_mode(lz4_flex::frame::BlockMode::Independent);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
            feed(&mut encoder)?;
            encoder.finish().map(drop).map_err(io::Error::other)
        }
        Codec::Zstd => {
            let mut encoder = zstd::stream::write::Encoder::new(out, to.level)?;
            // Declaring the size lets both the encoder and later decoders allocate only as much memory as needed.
            encoder.set_pledged_src_size(Some(plain_bytes as u64))?;
            if to.level >= ZSTD_LEVEL_WITH_LARGER_WINDOW {
                encoder.window_log(ZSTD_ENCODER_WINDOW_LOG_MAX)?;
            }
            feed(&mut encoder)?;
            encoder.finish().map(drop)
        }
    }
}

/// Compresses data into the length-prefixed blocks of snappy-java's stream format.
struct XerialWriter<W: Write> {
    out: W,
    block: Vec<u8>,
    packed: Vec<u8>,
    encoder: snap::raw::Encoder,
}

impl<W: Write> XerialWriter<W> {
    fn end_block(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        self.packed.resize(snap::raw::max_compress_len(self.block.len()), 0);
        let len = self.encoder.compress(&self.block, &mut self.packed).map_err(io::Error::other)?;
        self.block.clear();
        self.out.write_all(&(len as u32).to_be_bytes())?;
        self.out.write_all(&self.packed[..len])
    }
}

impl<W: Write> Write for XerialWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(XERIAL_BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == XERIAL_BLOCK_BYTES {
            self.end_block()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a decoder to its end. Fails as soon as the output exceeds `max_out`.
fn drain(mut decoder: impl Read, max_out: usize) -> Result<Vec<u8>, InflateError> {
    let mut out = Vec::new();
    let limit = (max_out as u64).saturating_add(1);
    decoder.by_ref().take(limit).read_to_end(&mut out).map_err(|_| InflateError::Damaged)?;
    if out.len() > max_out { Err(InflateError::TooLarge { max: max_out }) } else { Ok(out) }
}

fn inflate_lz4(mut bytes: &[u8], max_out: usize) -> Result<Vec<u8>, InflateError> {
    let out = drain(lz4_flex::frame::FrameDecoder::new(&mut bytes), max_out)?;
    if bytes.is_empty() { Ok(out) } else { Err(InflateError::Damaged) }
}

fn inflate_snappy(bytes: &[u8], max_out: usize) -> Result<Vec<u8>, InflateError> {
    let (mut blocks, mut out) = (SnappyBlocks::of(bytes, max_out)?, Vec::new());
    while let Some(block) = blocks.next()? {
        let at = out.len();
        out.resize(at + block.plain_bytes, 0);
        blocks.inflate(&block, &mut out[at..])?;
    }
    Ok(out)
}

/// Iterates over the blocks of a snappy stream.
pub(super) struct SnappyBlocks<'a> {
    /// The whole input, if it is one raw snappy block without a stream header or length prefix. librdkafka writes
    /// this form.
    raw: Option<&'a [u8]>,
    rest: &'a [u8],
    /// How many more bytes may be decompressed before the total exceeds `max`.
    left: usize,
    max: usize,
    decoder: snap::raw::Decoder,
}

/// One compressed block of a snappy payload.
pub(super) struct SnappyBlock<'a> {
    bytes: &'a [u8],
    /// The block's declared decompressed size, already checked against snappy's maximum ratio and the output limit.
    pub(super) plain_bytes: usize,
}

impl<'a> SnappyBlocks<'a> {
    /// Starts reading the blocks of `bytes`, which may decompress to at most `max` bytes in total.
    pub(super) fn of(bytes: &'a [u8], max: usize) -> Result<SnappyBlocks<'a>, InflateError> {
        let (raw, rest) = if bytes.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
            // Skip the two version numbers, since the format has never changed.
            (None, bytes.get(XERIAL_HEADER.len()..).ok_or(InflateError::Damaged)?)
        } else {
            (Some(bytes), &[][..])
        };
        Ok(SnappyBlocks { raw, rest, left: max, max, decoder: snap::raw::Decoder::new() })
    }

    /// Returns the next block, or `None` at the end of the stream.
    pub(super) fn next(&mut self) -> Result<Option<SnappyBlock<'a>>, InflateError> {
        let bytes = match self.raw.take() {
            Some(all) => all,
            None if self.rest.is_empty() => return Ok(None),
            None => {
                let (len, after) = self.rest.split_first_chunk::<4>().ok_or(InflateError::Damaged)?;
                let len = u32::from_be_bytes(*len) as usize;
                let (block, after) = after.split_at_checked(len).ok_or(InflateError::Damaged)?;
                self.rest = after;
                block
            }
        };
        let plain_bytes = snap::raw::decompress_len(bytes).map_err(|_| InflateError::Damaged)?;
        self.left = self.left.checked_sub(plain_bytes).ok_or(InflateError::TooLarge { max: self.max })?;
        if plain_bytes > bytes.len().saturating_mul(SNAPPY_RATIO_MAX) {
            return Err(InflateError::Damaged);
        }
        Ok(Some(SnappyBlock { bytes, plain_bytes }))
    }

    /// Decompresses a block into `out`. Fails unless the output has exactly the declared size.
    pub(super) fn inflate(&mut self, block: &SnappyBlock<'_>, out: &mut [u8]) -> Result<(), InflateError> {
        let len = self.decoder.decompress(block.bytes, out).map_err(|_| InflateError::Damaged)?;
        if len == block.plain_bytes { Ok(()) } else { Err(InflateError::Damaged) }
    }
}
