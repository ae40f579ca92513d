//! The four codecs of Kafka, with a bound on what comes out.
//!
//! | codec | container |
//! |---|---|
//! | gzip | RFC 1952 members |
//! | snappy | snappy-java's: 16 bytes of header, then {i32 length, raw snappy block}; plain raw snappy is read too |
//! | lz4 | LZ4 frame; we write independent 64 KiB blocks (Java's decoder refuses linked ones) |
//! | zstd | zstd frames |

use std::io::{self, Read, Write};

use super::header::Codec;

/// Why bytes could not be inflated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InflateError {
    /// More would come out than the caller allows.
    #[error("the decompressed size exceeds {max} bytes")]
    TooLarge {
        /// The caller's limit.
        max: usize,
    },
    /// The bytes are not what the codec writes.
    #[error("the compressed data is corrupt")]
    Damaged,
    /// Nobody defined this codec.
    #[error("unknown codec")]
    UnknownCodec,
}

/// The largest zstd window accepted, as a power of two: zstd's own default limit, which Kafka keeps
/// too. Only pages that output has reached become resident.
pub(super) const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// The level that Kafka's producers use by default.
pub(super) const ZSTD_LEVEL: i32 = 3;

/// What snappy-java writes before its blocks: magic, version 1, compatible from version 1.
const XERIAL_HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const XERIAL_MAGIC_BYTES: usize = 8;
/// Uncompressed bytes of a block, as snappy-java cuts them.
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;

/// A snappy element of 3 bytes copies at most 64, so no honest length claims more than this many
/// times its input.
const SNAPPY_RATIO_MAX: usize = 22;

/// Inflates `bytes` to at most `max_out` bytes. Memory grows with what has come out, not with what
/// a header claims.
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

/// How an LZ4 frame begins: magic, then flags.
///
/// | bits of the flags | |
/// |---|---|
/// | 7–6 | version, 01 |
/// | 5 | blocks are independent |
/// | 4, 3, 2 | checksum of each block, size of the content, checksum of the content |
/// | 1–0 | reserved, dictionary |
const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const LZ4_FLAGS_CHECKED: u8 = 0b1110_0011;
const LZ4_FLAGS_WANTED: u8 = 0b0110_0000;

/// Flags of parts that a frame may have: a checksum behind each block, the size of its content, a checksum of it.
const LZ4_BLOCK_CHECKSUM: u8 = 1 << 4;
const LZ4_CONTENT_SIZE: u8 = 1 << 3;
const LZ4_CONTENT_CHECKSUM: u8 = 1 << 2;

/// Whether LZ4 bytes are what Kafka's own decoder demands: one frame of independent blocks, without a
/// dictionary, with its end mark. A batch that is not would be stored and then stop every Java consumer; our
/// decoder takes a frame without an end.
pub(super) fn is_lz4_for_all(bytes: &[u8]) -> bool {
    let flags = bytes.strip_prefix(&LZ4_MAGIC).and_then(|rest| rest.first());
    flags.is_some_and(|&flags| flags & LZ4_FLAGS_CHECKED == LZ4_FLAGS_WANTED && lz4_frame_ends(bytes, flags))
}

/// Whether the frame's end mark is there: goes from block to block without a look into one.
fn lz4_frame_ends(bytes: &[u8], flags: u8) -> bool {
    let has = |flag: u8, len: usize| if flags & flag == 0 { 0 } else { len };
    // Magic, flags, the largest block, the content's size, the checksum of these.
    let mut at = LZ4_MAGIC.len() + 2 + has(LZ4_CONTENT_SIZE, 8) + 1;
    while let Some(len) = bytes.get(at..).and_then(|rest| rest.first_chunk::<4>()) {
        // The highest bit marks a block that is stored as it is.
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

/// Whether snappy bytes begin as snappy-java's own reader demands: with a version from 1 on, or without a header.
pub(super) fn is_snappy_for_all(bytes: &[u8]) -> bool {
    let header = bytes.strip_prefix(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]);
    header.is_none_or(|rest| rest.first_chunk::<4>().is_some_and(|version| i32::from_be_bytes(*version) >= 1))
}

/// Compresses `bytes`, appending to `out`.
pub fn compress(codec: Codec, bytes: &[u8], out: &mut Vec<u8>) {
    let plain = Compression::of(codec);
    encode(plain, bytes.len(), out, |to| to.write_all(bytes)).expect("writing to memory does not fail");
}

/// A codec and how hard it tries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compression {
    /// The codec.
    pub codec: Codec,
    /// For gzip 0 to 9, for lz4 1 to 17, for zstd up to 22. More is smaller and slower, except that lz4's default is its
    /// fastest; what is out of the range is the default. Snappy has one level only.
    pub level: i32,
}

impl Compression {
    /// A codec at the level that Kafka's producers use by default.
    #[must_use]
    pub fn of(codec: Codec) -> Compression {
        Compression { codec, level: if codec == Codec::Zstd { ZSTD_LEVEL } else { -1 } }
    }
}

/// Kafka's default level for lz4, which stands for the fastest: each other one is of the slower kind.
const LZ4_LEVEL: i32 = 9;
const LZ4_LEVEL_MAX: i32 = 17;

/// A zstd encoder looks back this far at most, as a power of two: the highest levels would take some hundred MiB
/// for tables otherwise.
const ZSTD_ENCODER_WINDOW_LOG_MAX: u32 = 22;

/// The first zstd level that would look back further.
const ZSTD_LEVEL_WITH_LARGER_WINDOW: i32 = 17;

/// Compresses the `plain_bytes` bytes that `feed` writes, into `out`.
///
/// # Errors
/// Those of `feed` and `out`, and zstd's if other than so many bytes were written.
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
            // Its tables fit the size then, and so does the memory of whoever inflates it.
            encoder.set_pledged_src_size(Some(plain_bytes as u64))?;
            if to.level >= ZSTD_LEVEL_WITH_LARGER_WINDOW {
                encoder.window_log(ZSTD_ENCODER_WINDOW_LOG_MAX)?;
            }
            feed(&mut encoder)?;
            encoder.finish().map(drop)
        }
    }
}

/// Writes snappy-java's blocks.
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

/// Reads a decoder to its end, or to one byte more than allowed.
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

/// The blocks of a snappy stream, one after the other.
pub(super) struct SnappyBlocks<'a> {
    /// All of it, where there is no header: one block without a length, as librdkafka writes it.
    raw: Option<&'a [u8]>,
    rest: &'a [u8],
    /// Bytes that may still come out, and could at first.
    left: usize,
    max: usize,
    decoder: snap::raw::Decoder,
}

/// One of them.
pub(super) struct SnappyBlock<'a> {
    bytes: &'a [u8],
    /// Bytes that it claims to inflate to: within what snappy can reach, and what may come out.
    pub(super) plain_bytes: usize,
}

impl<'a> SnappyBlocks<'a> {
    /// Those of `bytes`, which may inflate to `max` bytes together.
    pub(super) fn of(bytes: &'a [u8], max: usize) -> Result<SnappyBlocks<'a>, InflateError> {
        let (raw, rest) = if bytes.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_BYTES]) {
            // The two version numbers have never been anything else.
            (None, bytes.get(XERIAL_HEADER.len()..).ok_or(InflateError::Damaged)?)
        } else {
            (Some(bytes), &[][..])
        };
        Ok(SnappyBlocks { raw, rest, left: max, max, decoder: snap::raw::Decoder::new() })
    }

    /// The next one, if there is one.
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

    /// Inflates a block into exactly as many bytes as it claims.
    pub(super) fn inflate(&mut self, block: &SnappyBlock<'_>, out: &mut [u8]) -> Result<(), InflateError> {
        let len = self.decoder.decompress(block.bytes, out).map_err(|_| InflateError::Damaged)?;
        if len == block.plain_bytes { Ok(()) } else { Err(InflateError::Damaged) }
    }
}
