//! Streams the records of a compressed batch through a fixed-size buffer, the *window*, so that memory use does not
//! depend on the decompressed size.
//!
//! A record that fits in the window is borrowed from it. A longer record is parsed field by field, skipping its key,
//! value and headers ([`DecompressedStream::long_record`]).

use std::io::{self, Read};

use zstd::stream::raw::{Decoder, InBuffer, Operation, OutBuffer};

use super::codec::{InflateError, SnappyBlocks, inflate_single_lz4_block};
use super::header::{BatchHeader, Codec, TimestampType};
use super::records::{HEADER_BYTES_MIN, RecordFault, RecordSummary};
use super::reusable_codecs::new_zstd_decoder;
use super::varint;

/// The size of the buffer that records are decompressed into. It is large enough for a typical batch, and small
/// enough that the data is still in the CPU cache when it is parsed.
pub(super) const WINDOW_BYTES: usize = 256 * 1024;

/// Decompression buffers that are reused across batches.
#[derive(Default)]
pub(super) struct Scratch {
    window: Vec<u8>,
    /// Holds a snappy block that does not fit in the window's free space.
    block: Vec<u8>,
    zstd: Option<Decoder<'static>>,
}

/// The maximum capacity of the snappy block buffer that is kept between batches.
const BLOCK_BYTES_KEPT_MAX: usize = 1024 * 1024;

/// The zstd decoder is not reused after a batch that decompresses to more than this many bytes. The decoder would
/// keep all the window memory that the batch's frame requested.
const ZSTD_BYTES_KEPT_MAX: usize = 8 * 1024 * 1024;

impl Scratch {
    /// Releases excess memory after a batch that decompressed to `inflated` bytes.
    pub(super) fn let_go(&mut self, inflated: usize) {
        if inflated > ZSTD_BYTES_KEPT_MAX {
            self.zstd = None;
        }
    }
}

/// Decompresses a batch's records incrementally into a window.
pub(super) struct DecompressedStream<'a> {
    source: Source<'a>,
    window: &'a mut [u8],
    /// `at..end` is the unconsumed part of the window.
    at: usize,
    end: usize,
    /// The bytes decompressed so far, limited to `max`.
    total: usize,
    max: usize,
    ended: bool,
}

enum Source<'a> {
    Gzip(flate2::bufread::MultiGzDecoder<&'a [u8]>),
    /// `block` holds a snappy block that did not fit in the window, and `at` is the read position in it.
    Snappy {
        blocks: SnappyBlocks<'a>,
        block: &'a mut Vec<u8>,
        at: usize,
    },
    Lz4 {
        decoder: lz4_flex::frame::FrameDecoder<&'a [u8]>,
        started: bool,
    },
    Zstd {
        decoder: &'a mut Decoder<'static>,
        bytes: &'a [u8],
        at: usize,
        frame_ended: bool,
    },
}

/// The reason that reading the records failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WalkError {
    Inflate(InflateError),
    Record(RecordFault),
}

impl<'a> DecompressedStream<'a> {
    /// Starts decompressing `bytes`, with an output limit of `max` bytes.
    pub(super) fn of(
        codec: Codec,
        bytes: &'a [u8],
        max: usize,
        scratch: &'a mut Scratch,
    ) -> Result<DecompressedStream<'a>, InflateError> {
        let Scratch { window, block, zstd } = scratch;
        if window.is_empty() {
            *window = vec![0; WINDOW_BYTES];
        }
        let source = match codec {
            Codec::None => return Err(InflateError::UnknownCodec),
            Codec::Gzip => Source::Gzip(flate2::bufread::MultiGzDecoder::new(bytes)),
            Codec::Snappy => {
                block.clear();
                block.shrink_to(BLOCK_BYTES_KEPT_MAX);
                Source::Snappy { blocks: SnappyBlocks::of(bytes, max)?, block, at: 0 }
            }
            Codec::Lz4 => Source::Lz4 { decoder: lz4_flex::frame::FrameDecoder::new(bytes), started: false },
            Codec::Zstd => {
                let decoder = match zstd {
                    Some(decoder) => {
                        decoder.reinit().map_err(|_| InflateError::Damaged)?;
                        decoder
                    }
                    none => none.insert(new_zstd_decoder()?),
                };
                Source::Zstd { decoder, bytes, at: 0, frame_ended: false }
            }
        };
        Ok(DecompressedStream { source, window, at: 0, end: 0, total: 0, max, ended: false })
    }

    /// Returns the decompressed bytes that have not been consumed.
    pub(super) fn ahead(&self) -> &[u8] {
        &self.window[self.at..self.end]
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        self.at += bytes;
        assert!(self.at <= self.end, "consumed more bytes than were decompressed");
    }

    /// Returns the number of bytes decompressed so far.
    pub(super) fn total(&self) -> usize {
        self.total
    }

    /// Decompresses more data into the window, which must not be full of unconsumed bytes. Returns false at the end
    /// of the input.
    pub(super) fn more(&mut self) -> Result<bool, InflateError> {
        if self.ended {
            return Ok(false);
        }
        if self.at > 0 {
            self.window.copy_within(self.at..self.end, 0);
            (self.at, self.end) = (0, self.end - self.at);
        }
        // Allow one byte beyond the limit, to distinguish an oversized batch from one that fits exactly.
        let room = (self.window.len() - self.end).min(self.max - self.total + 1);
        assert!(room > 0, "a full window is consumed first");
        let n = self.source.read(&mut self.window[self.end..self.end + room])?;
        self.end += n;
        self.total += n;
        self.ended = n == 0;
        if self.total > self.max { Err(InflateError::TooLarge { max: self.max }) } else { Ok(n > 0) }
    }

    /// Makes at least `wanted` bytes available in the window, unless the input ends first.
    fn fill(&mut self, wanted: usize) -> Result<&[u8], InflateError> {
        while self.end - self.at < wanted && self.more()? {}
        Ok(self.ahead())
    }

    /// Returns whether a record of `bytes` bytes, including its length prefix, is larger than the window.
    pub(super) fn is_long(&self, bytes: usize) -> bool {
        bytes > self.window.len()
    }

    /// Parses a record that is larger than the window, field by field.
    pub(super) fn long_record(&mut self, header: &BatchHeader) -> Result<RecordSummary, WalkError> {
        let mut ahead = self.fill(varint::BYTES_MAX)?;
        let before = ahead.len();
        let length = varint::take_i32(&mut ahead)?;
        let prefix = before - ahead.len();
        self.consume(prefix);
        let left = self.ahead().len();
        let left = usize::try_from(length).map_err(|_| RecordFault::Length { length, left })?;
        let mut body = Body { plain: self, left };
        body.skip(1)?;
        let timestamp_delta = body.number(varint::take_i64)?;
        let offset_delta = body.number(varint::take_i32)?;
        let has_key = body.skip_nullable()?;
        body.skip_nullable()?;
        let count = body.number(varint::take_i32)?;
        let left = body.left;
        if usize::try_from(count).map_or(true, |n| n > left / HEADER_BYTES_MIN) {
            return Err(RecordFault::HeaderCount { count, left }.into());
        }
        for _ in 0..count {
            let length = body.number(varint::take_i32)?;
            body.skip_length(length)?;
            body.skip_nullable()?;
        }
        if body.left > 0 {
            return Err(RecordFault::Leftover { bytes: body.left }.into());
        }
        let timestamp = match header.attributes().timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp().wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => header.max_timestamp(),
        };
        Ok(RecordSummary { offset_delta, timestamp, has_key })
    }
}

/// The unread part of a record that is parsed field by field.
struct Body<'p, 'a> {
    plain: &'p mut DecompressedStream<'a>,
    left: usize,
}

impl Body<'_, '_> {
    fn number<T>(&mut self, take: fn(&mut &[u8]) -> Result<T, varint::VarintError>) -> Result<T, WalkError> {
        let ahead = self.plain.fill(varint::BYTES_MAX)?;
        let mut bytes = &ahead[..ahead.len().min(self.left)];
        let before = bytes.len();
        let number = take(&mut bytes)?;
        let taken = before - bytes.len();
        self.plain.consume(taken);
        self.left -= taken;
        Ok(number)
    }

    fn skip(&mut self, bytes: usize) -> Result<(), WalkError> {
        let mut left = bytes;
        while left > 0 {
            let ahead = self.plain.fill(1)?.len();
            if ahead == 0 {
                return Err(RecordFault::Truncated.into());
            }
            let step = ahead.min(left);
            self.plain.consume(step);
            left -= step;
        }
        self.left -= bytes;
        Ok(())
    }

    fn skip_length(&mut self, length: i32) -> Result<(), WalkError> {
        match usize::try_from(length) {
            Ok(bytes) if bytes <= self.left => self.skip(bytes),
            _ => Err(RecordFault::Length { length, left: self.left }.into()),
        }
    }

    /// Skips a nullable byte string. Returns false if it is null.
    fn skip_nullable(&mut self) -> Result<bool, WalkError> {
        match self.number(varint::take_i32)? {
            -1 => Ok(false),
            length => self.skip_length(length).map(|()| true),
        }
    }
}

impl Source<'_> {
    /// Decompresses into `out` and returns the number of bytes, or 0 at the end. Trailing input is an error.
    fn read(&mut self, out: &mut [u8]) -> Result<usize, InflateError> {
        let damaged = |_: io::Error| InflateError::Damaged;
        match self {
            Source::Gzip(decoder) => decoder.read(out).map_err(damaged),
            Source::Snappy { blocks, block, at } => {
                while *at == block.len() {
                    let Some(next) = blocks.next()? else { return Ok(0) };
                    if (1..=out.len()).contains(&next.plain_bytes) {
                        blocks.inflate(&next, &mut out[..next.plain_bytes])?;
                        return Ok(next.plain_bytes);
                    }
                    block.resize(next.plain_bytes, 0);
                    blocks.inflate(&next, block)?;
                    *at = 0;
                }
                let n = out.len().min(block.len() - *at);
                out[..n].copy_from_slice(&block[*at..*at + n]);
                *at += n;
                Ok(n)
            }
            Source::Lz4 { decoder, started } => {
                if !std::mem::replace(started, true)
                    && let Some(bytes) = inflate_single_lz4_block(decoder.get_ref(), out)
                {
                    *decoder.get_mut() = &[];
                    return Ok(bytes);
                }
                let n = decoder.read(out).map_err(damaged)?;
                if n == 0 && !decoder.get_ref().is_empty() { Err(InflateError::Damaged) } else { Ok(n) }
            }
            Source::Zstd { decoder, bytes, at, frame_ended } => {
                let mut input = InBuffer::around(bytes);
                input.set_pos(*at);
                let mut output = OutBuffer::around(out);
                while output.pos() == 0 {
                    if *frame_ended {
                        if input.pos() == bytes.len() {
                            break;
                        }
                        decoder.reinit().map_err(damaged)?;
                    }
                    let before = input.pos();
                    let hint = decoder.run(&mut input, &mut output).map_err(damaged)?;
                    *frame_ended = hint == 0;
                    if !*frame_ended && output.pos() == 0 && input.pos() == before {
                        return Err(InflateError::Damaged);
                    }
                }
                *at = input.pos();
                Ok(output.pos())
            }
        }
    }
}

impl From<InflateError> for WalkError {
    fn from(e: InflateError) -> WalkError {
        WalkError::Inflate(e)
    }
}

impl From<RecordFault> for WalkError {
    fn from(e: RecordFault) -> WalkError {
        WalkError::Record(e)
    }
}

impl From<varint::VarintError> for WalkError {
    fn from(e: varint::VarintError) -> WalkError {
        WalkError::Record(e.into())
    }
}
