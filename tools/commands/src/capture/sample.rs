//! Statistics about the batches fetched from one topic. The statistics contain no record contents.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use base::record::{BatchHeader, Codec, Deflater, HEADER_BYTES, Inflater, MAGIC};
use load::batch_shape::BatchShape;
use load::stamp::STAMP_BYTES;

use super::histogram::Histogram;

/// The maximum decompressed size of a batch.
const INFLATED_BYTES_MAX: usize = 64 << 20;

/// The maximum number of producers per topic that are counted and replayed.
pub(super) const PRODUCERS_MAX: usize = 100;

/// Uncompressed batches are compressed with this codec to measure their compressibility.
pub(super) const PROBE_CODEC: Codec = Codec::Zstd;

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// Codec contexts that all topics share.
#[derive(Default)]
pub(super) struct Codecs {
    inflater: Inflater,
    deflater: Deflater,
}

/// Statistics about one topic's sampled batches. The floating-point sums are weighted by the traffic that each fetch
/// represents, so only their ratios are meaningful.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    /// The unweighted number of data batches.
    pub(super) batches_read: u64,
    pub(super) largest_plain_batch: usize,
    pub(super) record_sizes: Histogram,
    pub(super) batch_records: Histogram,
    pub(super) producer_ids: HashSet<i64>,
    pub(super) has_keys_or_headers: bool,
    pub(super) batches: f64,
    /// Batches from non-idempotent producers, which have no producer ID to distinguish them.
    pub(super) anonymous_batches: f64,
    pub(super) records: f64,
    pub(super) transactional_records: f64,
    /// The bytes of keys, values and headers.
    pub(super) record_bytes: f64,
    /// The bytes added by padding tiny records to the load generator's minimum record size.
    pub(super) padding_bytes: f64,
    /// The total size of the batches as stored. `plain_bytes` is their decompressed size, and `probed_bytes` is their
    /// size if the uncompressed batches are compressed with [`PROBE_CODEC`].
    pub(super) stored_bytes: f64,
    pub(super) plain_bytes: f64,
    pub(super) probed_bytes: f64,
    /// The total time between consecutive transaction markers of the same producer in one partition.
    /// `marker_intervals` counts those intervals.
    pub(super) marker_intervals_ms: f64,
    pub(super) marker_intervals: f64,
    /// The time of each producer's latest marker in the window that is being read.
    pub(super) last_markers: HashMap<i64, f64>,
    /// The total time for which batches collected records. `timed_batches` counts those with several records.
    fill_ms: f64,
    timed_batches: f64,
    plain_bytes_by_codec: [f64; CODECS.len()],
    offsets: f64,
    markers: f64,
    /// The stored size of all batches, including markers and batches that could not be decoded.
    fetched_bytes: f64,
    /// The sums of bytes², bytes × records and records² over the batches, for [`Sample::size_error`].
    moments: [f64; 3],
}

/// The complete batches at the start of `bytes`. A broker may truncate the last one.
pub(super) fn batches(mut bytes: &[u8]) -> impl Iterator<Item = (&BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = BatchHeader::peek(bytes).filter(|header| header.magic() == MAGIC)?;
        let (batch, rest) = bytes.split_at_checked(header.total_bytes()?)?;
        bytes = rest;
        Some((header, batch))
    })
}

/// The offsets that a batch occupies.
pub(super) fn offsets(header: &BatchHeader) -> Range<i64> {
    let start = header.base_offset().0;
    start..start.saturating_add(i64::from(header.last_offset_delta().max(0)) + 1)
}

impl Sample {
    /// Adds the batches that overlap `window`, counting each offset in the window `offset_weight` times. Returns false
    /// if any data could not be decoded.
    pub(super) fn add(
        &mut self,
        bytes: &[u8],
        window: Range<i64>,
        offset_weight: f64,
        codecs: &mut Codecs,
    ) -> bool {
        let mut decoded = bytes.is_empty() || batches(bytes).next().is_some();
        for (header, batch) in batches(bytes) {
            let offsets = offsets(header);
            let overlap = offsets.end.min(window.end).saturating_sub(offsets.start.max(window.start));
            if overlap <= 0 {
                continue;
            }
            let weight = offset_weight * overlap as f64 / (offsets.end - offsets.start) as f64;
            self.offsets += offset_weight * overlap as f64;
            self.fetched_bytes += weight * batch.len() as f64;
            if header.attributes().is_control() {
                self.markers += weight;
                let time_ms = header.max_timestamp() as f64;
                if let Some(last_ms) = self.last_markers.insert(header.producer_id(), time_ms) {
                    self.marker_intervals_ms += time_ms - last_ms;
                    self.marker_intervals += 1.0;
                }
            } else if header.record_count() > 0 {
                decoded &= self.add_batch(header, batch, weight, codecs).is_some();
            }
        }
        decoded
    }

    fn add_batch(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        weight: f64,
        codecs: &mut Codecs,
    ) -> Option<()> {
        let codec = header.attributes().codec()?;
        let plain = codecs.inflater.payload(batch, INFLATED_BYTES_MAX).ok()?;
        let shape = BatchShape::of(header, plain)?;
        self.has_keys_or_headers |= shape.has_keys_or_headers;

        let (mut bytes, mut record_count) = (0, 0);
        for (&size, &count) in &shape.sizes {
            let weight = weight * count as f64;
            self.record_sizes.add(size.max(STAMP_BYTES), weight);
            self.record_bytes += weight * size as f64;
            self.padding_bytes += weight * STAMP_BYTES.saturating_sub(size) as f64;
            (bytes, record_count) = (bytes + size * count, record_count + count);
        }

        let (bytes, records) = (bytes as f64, record_count as f64);
        for (sum, product) in self.moments.iter_mut().zip([bytes * bytes, bytes * records, records * records])
        {
            *sum += weight * (weight - 1.0).max(0.0) * product;
        }
        if record_count > 1 {
            // On average, n random arrivals span (n - 1) / (n + 1) of the interval in which they arrive.
            self.fill_ms += weight * shape.span_ms as f64 * (records + 1.0) / (records - 1.0);
            self.timed_batches += weight;
        }

        self.batch_records.add(record_count, weight);
        self.batches_read += 1;
        self.batches += weight;
        self.records += weight * records;
        if header.attributes().is_transactional() {
            self.transactional_records += weight * records;
        }
        if header.producer_id() < 0 {
            self.anonymous_batches += weight;
        } else if self.producer_ids.len() < PRODUCERS_MAX {
            self.producer_ids.insert(header.producer_id());
        }

        let probed_bytes = if codec == Codec::None {
            let mut probe = Vec::new();
            codecs.deflater.compress(PROBE_CODEC, plain, &mut probe);
            HEADER_BYTES + probe.len()
        } else {
            batch.len()
        };
        let plain_bytes = HEADER_BYTES + plain.len();
        self.largest_plain_batch = self.largest_plain_batch.max(plain_bytes);
        self.probed_bytes += weight * probed_bytes as f64;
        self.stored_bytes += weight * batch.len() as f64;
        self.plain_bytes += weight * plain_bytes as f64;
        self.plain_bytes_by_codec[CODECS.iter().position(|known| *known == codec)?] +=
            weight * plain_bytes as f64;
        Some(())
    }

    /// The mean stored bytes per offset, once a batch has been read.
    pub(super) fn offset_bytes(&self) -> Option<f64> {
        (self.offsets > 0.0).then(|| self.fetched_bytes / self.offsets)
    }

    /// Three standard errors of the mean record size, as a fraction of that mean. It is 0 if every batch was read.
    /// Two are not enough, because a sample with too few of the large records also underestimates its own error.
    pub(super) fn size_error(&self) -> f64 {
        let ([bytes, mixed, records], mean) = (self.moments, self.record_bytes / self.records);
        3.0 * (bytes - 2.0 * mean * mixed + mean * mean * records).max(0.0).sqrt() / self.record_bytes
    }

    /// The mean time for which a batch collected records, or 0 if the timestamps do not show it.
    pub(super) fn fill_s(&self) -> f64 {
        if self.timed_batches > 0.0 { self.fill_ms / self.timed_batches / 1e3 } else { 0.0 }
    }

    /// The fraction of offsets that are records rather than transaction markers.
    pub(super) fn record_fraction(&self) -> f64 {
        if self.batches_read == 0 { 1.0 } else { 1.0 - self.markers / self.offsets }
    }

    /// Returns the codec for the replay, and the fraction of the sampled bytes that use it. Any codec with a
    /// significant fraction is preferred to no compression, because an uncompressed replay cannot reproduce the
    /// topic's overall compression ratio.
    pub(super) fn codec(&self) -> (Codec, f64) {
        const SIGNIFICANT: f64 = 0.02;
        let fractions =
            CODECS.into_iter().zip(self.plain_bytes_by_codec.map(|bytes| bytes / self.plain_bytes));
        let compressed =
            fractions.filter(|(codec, fraction)| *codec != Codec::None && *fraction > SIGNIFICANT);
        compressed.max_by(|a, b| a.1.total_cmp(&b.1)).unwrap_or((Codec::None, 1.0))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use base::record::{Attributes, BatchBuilder};

    use super::*;

    pub(in crate::capture) fn batch(codec: Codec, records: usize, value_bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        for _ in 0..records {
            builder.push(1, Some(b"key"), Some(&vec![7; value_bytes]), &[]);
        }
        builder.finish()
    }

    #[test]
    fn each_fetch_is_weighted_by_the_traffic_that_it_represents() {
        let (mut sample, codecs) = (Sample::default(), &mut Codecs::default());
        assert!(sample.add(&batch(Codec::Lz4, 2, 97), 0..9, 450.0, codecs));
        assert!(sample.add(&batch(Codec::None, 50, 997), 0..10, 10.0, codecs));
        assert_eq!(sample.record_bytes / sample.records, 190.0);
        assert_eq!(sample.codec().0, Codec::Lz4);
    }

    #[test]
    fn markers_and_truncated_or_corrupt_batches_are_not_counted_as_records() {
        let (mut sample, codecs) = (Sample::default(), &mut Codecs::default());
        let (mut data, mut marker) = (batch(Codec::Gzip, 3, 50), batch(Codec::None, 1, 6));
        marker[21..23].copy_from_slice(&Attributes::CONTROL.to_be_bytes());
        assert!(sample.add(&[&data, &marker, &data[..70]].concat(), 0..9, 1.0, codecs));
        assert_eq!(sample.record_fraction(), 0.75);
        data[HEADER_BYTES..].fill(0xFF);
        assert!(!sample.add(&data, 0..9, 1.0, codecs));
        assert!(!sample.add(&[1; 200], 0..9, 1.0, codecs));
        assert_eq!(sample.batches_read, 1);
    }

    #[test]
    fn the_error_covers_a_sample_with_too_few_large_records() {
        let (mut sample, codecs) = (Sample::default(), &mut Codecs::default());
        // The source has 32 large records for these small ones, so the sample misses 18 % of the bytes.
        for (count, batch) in [(20, batch(Codec::None, 1, 9_997)), (350, batch(Codec::None, 10, 97))] {
            sample.add(&batch.repeat(count), 0..10, 4.0, codecs);
        }
        assert!(sample.size_error() > 0.18, "{}", sample.size_error());
    }

    #[test]
    fn a_large_record_that_is_fetched_alone_keeps_its_share_and_widens_the_error() {
        for (weight, is_uncertain) in [(1.0, false), (4.0, true)] {
            let (mut sample, codecs) = (Sample::default(), &mut Codecs::default());
            sample.add(&batch(Codec::None, 1, 10_097), 0..100, weight, codecs);
            sample.add(&batch(Codec::None, 99, 97), 0..100, weight, codecs);
            assert_eq!(sample.record_bytes / sample.records, 200.0);
            assert_eq!(sample.size_error() > 0.15, is_uncertain);
        }
    }
}
