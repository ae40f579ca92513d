//! Finds the `random-share` at which the generator's batches reach a given compression ratio.
//!
//! The ratio depends on the codec and on record and batch sizes, so the search compresses real batches.

use base::record::Codec;

use super::batch_template::{BatchProducer, BatchTemplate, Compressor, Filler};
use super::profile::Distribution;
use super::random::EvenSequence;
use super::stamp::Stamp;

/// The number of bisection steps, which determines `random-share` to within 0.05 %.
const STEPS: usize = 11;

/// The target number of uncompressed bytes to compress in each bisection step.
const TRIAL_BYTES: f64 = 256e3;

/// The record sizes, batch sizes and codec of one topic's batches.
#[derive(Clone, Copy, Debug)]
pub struct BatchShape<'a> {
    /// The sizes of values.
    pub sizes: &'a Distribution,
    /// Records per batch.
    pub batch_records: &'a Distribution,
    /// The largest uncompressed batch.
    pub batch_bytes: usize,
    /// The compression codec.
    pub codec: Codec,
}

impl BatchShape<'_> {
    /// Returns the `random-share` whose compression ratio is closest to `ratio`, and the ratio that it achieves.
    /// Ratios include batch headers.
    #[must_use]
    pub fn fit(self, ratio: f64) -> (f64, f64) {
        let mut compressor = Compressor::default();
        let mut trial = |share| (share, self.ratio(share, &mut compressor));
        let (mut low, mut high) = (trial(0.0), trial(1.0));
        for _ in 0..STEPS {
            if !(high.1..low.1).contains(&ratio) {
                break;
            }
            let middle = trial(f64::midpoint(low.0, high.0));
            if middle.1 > ratio { low = middle } else { high = middle }
        }
        if (low.1 - ratio).abs() < (high.1 - ratio).abs() { low } else { high }
    }

    fn ratio(self, share: f64, compressor: &mut Compressor) -> f64 {
        let filler = Filler::distinct(self.sizes, Some(self.batch_records), self.batch_bytes, share, 1);
        let batches = (TRIAL_BYTES / self.sizes.mean() / self.batch_records.mean()).clamp(8.0, 64.0) as usize;
        let mut template = BatchTemplate::new(self.batch_bytes, false);
        let mut positions = EvenSequence::golden(0);
        let mut stamp =
            Stamp { run: 0x5EED_1234, producer: 1, sequence: 1_000, planned_ns: 0x18A7_3C91_D4E2_6B05 };
        let (mut plain, mut compressed) = (0, 0);
        for batch in 0..batches {
            template.clear();
            for _ in 0..self.batch_records.at((batch as f64 + 0.5) / batches as f64) {
                let value_bytes = self.sizes.at(positions.next());
                if !template.fits(value_bytes, false) {
                    break;
                }
                template.push(&stamp, None, value_bytes, &filler);
                stamp.sequence += 1;
            }
            let producer = BatchProducer { id: -1, epoch: -1, base_sequence: -1, is_transactional: false };
            template.seal(producer, 0, self.codec, compressor);
            plain += template.plain_bytes();
            compressed += template.bytes().len();
        }
        plain as f64 / compressed as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Sizes;

    #[test]
    fn every_codec_reaches_low_and_high_ratios_with_small_records() {
        let uniform = |min, max| Distribution::new(Sizes { min, max }, Vec::new());
        let (sizes, batch_records) = (&uniform(80, 120), &uniform(10, 30));
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            for wanted in [1.0, 1.6, 4.0] {
                let (_, ratio) = BatchShape { sizes, batch_records, batch_bytes: 1 << 20, codec }.fit(wanted);
                assert!((ratio / wanted - 1.0).abs() < 0.03, "{codec:?}: {ratio} instead of {wanted}");
            }
        }
    }
}
