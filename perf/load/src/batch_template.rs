//! A record batch that is encoded once and patched for each use.
//!
//! If all values have the same size, record `i` has the same position in every batch. Reusing the template then only
//! writes 24 bytes (and a key) per record, and one checksum. The payload stays in place, and only the kernel copies
//! it.
//!
//! The layout of a generated record:
//!
//! | Field | Size |
//! |---|---|
//! | Length | varint |
//! | Attributes | 1, zero |
//! | Timestamp delta | varint 0: all records have the batch's timestamp |
//! | Offset delta | varint |
//! | Key length, key | varint −1, or varint 8 followed by 8 bytes |
//! | Value length, value | varint, then a [`Stamp`] and the payload |
//! | Header count | varint 0 |

use std::io::Write;

use base::record::{Codec, Deflater, HEADER_BYTES, LOG_OVERHEAD, MAGIC};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::plan::{Payload, Plan};
use super::profile::Distribution;
use super::random::Random;
use super::stamp::{STAMP_BYTES, Stamp};

/// Size of a key, which is a little-endian integer.
pub(super) const KEY_BYTES: usize = 8;

/// Bounds the memory of the payload pool when values are large.
const POOL_BYTES_MAX: usize = 64 << 20;

/// The transactional flag in a batch's attributes.
const TRANSACTIONAL: i16 = 1 << 4;

/// A pool of payloads. A record's value is its identifying stamp followed by a payload. Record `n` of a batch uses
/// payload `n` modulo the pool size.
#[derive(Debug)]
pub(super) struct Filler {
    bytes: Vec<u8>,
    pool: usize,
    /// The distance between the starts of two payloads.
    stride: usize,
    /// The random fraction of the payload bytes, set only if payloads never repeat within a batch. A record then
    /// takes its payload from its own byte position in the batch, rather than from a pool.
    distinct_share: Option<f64>,
}

impl Filler {
    pub(super) fn new(plan: &Plan) -> Filler {
        if let Some(share) = plan.distinct_share() {
            let sizes = Distribution::new(plan.sizes, Vec::new());
            return Filler::distinct(&sizes, None, plan.batch_bytes, share, plan.seed);
        }

        // Limit the pool to the number of records in a batch. Compression works within one batch, so more payloads
        // would make no difference.
        let pool = plan
            .payload_pool
            .unwrap_or(1)
            .min(plan.batch_bytes / plan.sizes.min)
            .min(POOL_BYTES_MAX / plan.sizes.max);
        Filler::generate(plan.sizes.max, pool.max(1), &plan.payload, &mut Random::new(plan.seed))
    }

    /// Creates payloads that never repeat within a batch, so that `share`, the fraction of random bytes, alone
    /// determines how well the batch compresses.
    pub(super) fn distinct(
        sizes: &Distribution,
        batch_records: Option<&Distribution>,
        batch_bytes: usize,
        share: f64,
        seed: u64,
    ) -> Filler {
        let value_bytes = sizes.bounds().max;
        let records = batch_records.map_or(batch_bytes, |records| records.bounds().max);
        let largest_batch = HEADER_BYTES + records * record_bytes(records, value_bytes, true).1;
        let bytes = largest_batch.min(batch_bytes.max(HEADER_BYTES + value_bytes));
        let filler = Filler::generate(bytes, 1, &Payload::Random { share }, &mut Random::new(seed));
        Filler { distinct_share: Some(share), ..filler }
    }

    /// The payload of the record with this index and byte position in its batch.
    fn payload(&self, record: usize, position: usize, value_bytes: usize) -> &[u8] {
        let start = if self.distinct_share.is_some() { position } else { record % self.pool * self.stride };
        &self.bytes[start..][..value_bytes - STAMP_BYTES]
    }

    fn generate(value_bytes_max: usize, pool: usize, payload: &Payload, random: &mut Random) -> Filler {
        let stride = value_bytes_max.saturating_sub(STAMP_BYTES);
        let mut bytes = vec![0u8; stride * pool];
        match payload {
            Payload::Random { share } => {
                // Interleave random and constant 8-byte words, so that the payload is equally compressible
                // throughout.
                let mut owed = 0.0;
                for chunk in bytes.chunks_mut(8) {
                    owed += share;
                    let word = if owed >= 1.0 { random.next_u64().to_le_bytes() } else { [b'r'; 8] };
                    owed -= if owed >= 1.0 { 1.0 } else { 0.0 };
                    chunk.copy_from_slice(&word[..chunk.len()]);
                }
            }
            Payload::Bytes(given) => {
                bytes.iter_mut().zip(given.iter().cycle()).for_each(|(byte, given)| *byte = *given);
            }
        }
        Filler { bytes, pool, stride, distinct_share: None }
    }
}

/// Encoders that are reused between batches: creating one can cost more than compressing a small batch.
#[derive(Debug, Default)]
pub(super) struct Compressor {
    lz4: Option<FrameEncoder<Vec<u8>>>,
    others: Deflater,
}

impl Compressor {
    /// Appends the compressed records to `out`.
    fn compress(&mut self, codec: Codec, records: &[u8], out: &mut Vec<u8>) {
        if codec != Codec::Lz4 {
            return self.others.compress(codec, records, out);
        }
        let encoder = self.lz4.get_or_insert_with(|| {
            let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
            FrameEncoder::with_frame_info(info, Vec::new())
        });
        std::mem::swap(encoder.get_mut(), out);
        encoder.write_all(records).expect("writing to memory does not fail");
        encoder.try_finish().expect("writing to memory does not fail");
        std::mem::swap(encoder.get_mut(), out);
    }
}

/// The producer fields of a batch header.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchProducer {
    /// Producer ID, or −1 if the producer is not idempotent.
    pub(super) id: i64,
    /// Producer epoch, or −1 if the producer is not idempotent.
    pub(super) epoch: i16,
    /// Sequence number of the first record, or −1 if the producer is not idempotent.
    pub(super) base_sequence: i32,
    pub(super) is_transactional: bool,
}

/// A reusable record batch.
#[derive(Debug)]
pub(super) struct BatchTemplate {
    batch_bytes_max: usize,
    /// The batch header, followed by all records laid out so far, including those left from earlier uses.
    bytes: Vec<u8>,
    /// For each laid-out record, the position of its value and of its end.
    places: Vec<(u32, u32)>,
    /// Number of records currently in the batch, at most `places.len()`.
    count: usize,
    /// Whether all records have the same size, so that the layout can be reused.
    stable: bool,
    packed: Vec<u8>,
}

impl BatchTemplate {
    /// Creates an empty batch with a target size of `batch_bytes_max`. Set `stable` only if all values have the same
    /// size and either all or no records have a key.
    pub(super) fn new(batch_bytes_max: usize, stable: bool) -> BatchTemplate {
        BatchTemplate {
            batch_bytes_max,
            bytes: vec![0; HEADER_BYTES],
            places: Vec::new(),
            count: 0,
            stable,
            packed: Vec::new(),
        }
    }

    /// Empties the batch. If all records have the same size, their layout is kept for reuse.
    pub(super) fn clear(&mut self) {
        self.count = 0;
        if !self.stable {
            self.places.clear();
            self.bytes.truncate(HEADER_BYTES);
        }
    }

    /// Returns whether another record fits. An empty batch accepts a record of any size.
    pub(super) fn fits(&self, value_bytes: usize, keyed: bool) -> bool {
        self.count == 0
            || self.plain_bytes() + record_bytes(self.count, value_bytes, keyed).1 <= self.batch_bytes_max
    }

    pub(super) fn push(&mut self, stamp: &Stamp, key: Option<u64>, value_bytes: usize, filler: &Filler) {
        assert!(value_bytes >= STAMP_BYTES, "a value holds its stamp");
        if self.count == self.places.len() {
            self.lay(key.is_some(), value_bytes, filler);
        }
        let at = self.places[self.count].0 as usize;
        let stamp = filler.distinct_share.map_or(*stamp, |share| stamp.scrambled(share));
        stamp.write(&mut self.bytes[at..at + STAMP_BYTES]);
        if let Some(key) = key {
            // The value length lies between the key and the value.
            let end = at - varint_bytes(zigzag(value_bytes as i64));
            self.bytes[end - KEY_BYTES..end].copy_from_slice(&key.to_le_bytes());
        }
        self.count += 1;
    }

    fn lay(&mut self, keyed: bool, value_bytes: usize, filler: &Filler) {
        let (body, total) = record_bytes(self.count, value_bytes, keyed);
        let start = self.bytes.len();
        self.bytes.reserve(total);
        put_varint(&mut self.bytes, zigzag(body as i64));
        self.bytes.extend_from_slice(&[0, 0]);
        put_varint(&mut self.bytes, zigzag(self.count as i64));
        if keyed {
            put_varint(&mut self.bytes, zigzag(KEY_BYTES as i64));
            self.bytes.extend_from_slice(&[0; KEY_BYTES]);
        } else {
            put_varint(&mut self.bytes, zigzag(-1));
        }
        put_varint(&mut self.bytes, zigzag(value_bytes as i64));
        let value = self.bytes.len();
        self.bytes.extend_from_slice(&[0; STAMP_BYTES]);
        self.bytes.extend_from_slice(filler.payload(self.count, start, value_bytes));
        self.bytes.push(0);
        assert_eq!(self.bytes.len() - start, total, "a record is as long as computed");
        self.places.push((value as u32, self.bytes.len() as u32));
    }

    /// The size before compression.
    pub(super) fn plain_bytes(&self) -> usize {
        if self.count == 0 { HEADER_BYTES } else { self.places[self.count - 1].1 as usize }
    }

    /// Writes the batch header and checksum. [`BatchTemplate::bytes`] then returns the finished batch.
    pub(super) fn seal(
        &mut self,
        sender: BatchProducer,
        timestamp_ms: i64,
        codec: Codec,
        compressor: &mut Compressor,
    ) {
        assert!(self.count > 0, "an empty batch is never sent");
        let end = self.plain_bytes();
        self.packed.clear();
        let count = self.count as i32;
        let batch = if codec == Codec::None {
            &mut self.bytes[..end]
        } else {
            self.packed.resize(HEADER_BYTES, 0);
            compressor.compress(codec, &self.bytes[HEADER_BYTES..end], &mut self.packed);
            &mut self.packed[..]
        };
        write_header(batch, sender, timestamp_ms, codec, count);
    }

    /// Returns the encoded batch. Call [`BatchTemplate::seal`] first.
    pub(super) fn bytes(&self) -> &[u8] {
        if self.packed.is_empty() { &self.bytes[..self.plain_bytes()] } else { &self.packed }
    }
}

/// Writes the 61-byte header described by `base::record::BatchHeader`. The broker sets the base offset and leader
/// epoch.
fn write_header(batch: &mut [u8], sender: BatchProducer, timestamp_ms: i64, codec: Codec, count: i32) {
    let length = (batch.len() - LOG_OVERHEAD) as i32;
    batch[0..8].copy_from_slice(&0i64.to_be_bytes());
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[12..16].copy_from_slice(&(-1i32).to_be_bytes());
    batch[16] = MAGIC as u8;
    let attributes = codec_id(codec) | if sender.is_transactional { TRANSACTIONAL } else { 0 };
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    batch[27..35].copy_from_slice(&timestamp_ms.to_be_bytes());
    batch[35..43].copy_from_slice(&timestamp_ms.to_be_bytes());
    batch[43..51].copy_from_slice(&sender.id.to_be_bytes());
    batch[51..53].copy_from_slice(&sender.epoch.to_be_bytes());
    batch[53..57].copy_from_slice(&sender.base_sequence.to_be_bytes());
    batch[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

fn codec_id(codec: Codec) -> i16 {
    match codec {
        Codec::None => 0,
        Codec::Gzip => 1,
        Codec::Snappy => 2,
        Codec::Lz4 => 3,
        Codec::Zstd => 4,
    }
}

/// Returns the size of record `index`, without and with its length field.
fn record_bytes(index: usize, value_bytes: usize, keyed: bool) -> (usize, usize) {
    let key = if keyed { 1 + KEY_BYTES } else { 1 };
    let value = varint_bytes(zigzag(value_bytes as i64)) + value_bytes;
    let body = 2 + varint_bytes(zigzag(index as i64)) + key + value + 1;
    (body, varint_bytes(zigzag(body as i64)) + body)
}

fn zigzag(n: i64) -> u64 {
    ((n << 1) ^ (n >> 63)) as u64
}

fn varint_bytes(n: u64) -> usize {
    (64 - (n | 1).leading_zeros() as usize).div_ceil(7)
}

fn put_varint(out: &mut Vec<u8>, mut n: u64) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

#[cfg(test)]
mod tests {
    use base::record::{BatchHeader, Records, crc_matches, payload};

    use super::*;

    /// Fills a batch with `count` records, seals it, decodes it and returns the values.
    fn round(
        template: &mut BatchTemplate,
        count: u64,
        keyed: bool,
        value_bytes: usize,
        codec: Codec,
    ) -> Vec<Vec<u8>> {
        let filler = Filler::generate(value_bytes, 1, &Payload::Random { share: 0.5 }, &mut Random::new(1));
        template.clear();
        for sequence in 0..count {
            let stamp = Stamp { run: 7, producer: 3, sequence, planned_ns: sequence * 10 };
            template.push(&stamp, keyed.then_some(sequence + 100), value_bytes, &filler);
        }
        template.seal(
            BatchProducer { id: 5, epoch: 1, base_sequence: 40, is_transactional: false },
            1_700_000_000_000,
            codec,
            &mut Compressor::default(),
        );
        let batch = template.bytes();
        assert!(crc_matches(batch));
        let header = BatchHeader::peek(batch).expect("a header");
        assert_eq!(header.total_bytes(), Some(batch.len()));
        assert_eq!((header.record_count() as u64, header.last_offset_delta() as u64), (count, count - 1));
        assert_eq!((header.producer_id(), header.producer_epoch(), header.base_sequence()), (5, 1, 40));
        let records = payload(batch, 1 << 20).expect("it inflates");
        let read = Records::of(header, &records).map(|r| r.expect("a record")).enumerate().map(|(i, r)| {
            let key = keyed.then(|| (i as u64 + 100).to_le_bytes());
            assert_eq!(r.key, key.as_ref().map(|k| &k[..]));
            assert_eq!(r.timestamp, 1_700_000_000_000);
            r.value.expect("a value").to_vec()
        });
        read.collect()
    }

    #[test]
    fn a_template_is_a_valid_batch_however_often_it_is_reused() {
        for keyed in [false, true] {
            let mut template = BatchTemplate::new(16 << 10, true);
            for count in [5, 200, 1, 90] {
                let values = round(&mut template, count, keyed, 100, Codec::None);
                assert_eq!(values.len() as u64, count);
                for (sequence, value) in values.iter().enumerate() {
                    assert_eq!(value.len(), 100);
                    let stamp = Stamp::read(value).expect("a stamp");
                    assert_eq!((stamp.sequence, stamp.producer, stamp.run), (sequence as u64, 3, 7));
                }
            }
        }
    }

    #[test]
    fn template_supports_varying_value_sizes() {
        let mut template = BatchTemplate::new(16 << 10, false);
        for value_bytes in [24, 3_000, 100] {
            assert!(
                round(&mut template, 4, true, value_bytes, Codec::None)
                    .iter()
                    .all(|v| v.len() == value_bytes)
            );
        }
    }

    #[test]
    fn a_reused_compressor_writes_the_same_bytes_as_a_new_one() {
        let mut compressor = Compressor::default();
        for bytes in [500, 200_000, 30, 500] {
            let plain =
                Filler::generate(bytes, 1, &Payload::Random { share: 0.5 }, &mut Random::new(1)).bytes;
            let (mut reused, mut new) = (vec![7], vec![7]);
            compressor.compress(Codec::Lz4, &plain, &mut reused);
            base::record::compress(Codec::Lz4, &plain, &mut new);
            assert!(reused == new, "{bytes} bytes");
        }
    }

    #[test]
    fn payloads_repeat_only_after_the_whole_pool() {
        let filler = Filler::generate(100, 3, &Payload::Random { share: 0.5 }, &mut Random::new(1));
        let repeats = [1, 2, 3].map(|record| filler.payload(record, 0, 100) == filler.payload(0, 0, 100));
        assert_eq!(repeats, [false, false, true]);
    }

    #[test]
    fn batches_round_trip_with_every_codec() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert_eq!(
                round(&mut BatchTemplate::new(1 << 20, true), 50, false, 1_000, codec).len(),
                50,
                "{codec:?}"
            );
        }
    }

    #[test]
    fn batch_respects_its_size_limit_but_holds_at_least_one_record() {
        let filler = Filler::generate(1_024, 1, &Payload::Random { share: 1.0 }, &mut Random::new(1));
        let stamp = Stamp { run: 0, producer: 0, sequence: 0, planned_ns: 0 };
        let mut template = BatchTemplate::new(16 << 10, true);
        while template.fits(1_024, false) {
            template.push(&stamp, None, 1_024, &filler);
        }
        template.seal(
            BatchProducer { id: -1, epoch: -1, base_sequence: -1, is_transactional: false },
            0,
            Codec::None,
            &mut Compressor::default(),
        );
        assert!(template.bytes().len() <= 16 << 10 && template.bytes().len() + 1_100 > 16 << 10);
        assert!(BatchTemplate::new(10, true).fits(1_024, false));
    }

    #[test]
    fn payload_has_the_requested_randomness_or_repeats_the_given_bytes() {
        let letters = |share| {
            let filler = Filler::generate(8_024, 1, &Payload::Random { share }, &mut Random::new(1));
            filler.bytes.chunks(8).filter(|word| *word == [b'r'; 8]).count()
        };
        assert_eq!([letters(0.0), letters(0.5), letters(1.0)], [1_000, 500, 0]);
        let given = Payload::Bytes(b"abc"[..].into());
        assert_eq!(Filler::generate(31, 1, &given, &mut Random::new(1)).bytes, b"abcabca");
    }
}
