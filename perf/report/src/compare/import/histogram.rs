//! Decodes one histogram of an interval log.

use std::io::Read;
use std::ops::Range;

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::bufread::ZlibDecoder;
use hdrhistogram::Histogram;
use load::histogram_math;

pub(super) const CORRUPT: &str = "the histogram is truncated or corrupt; remove this line to import the rest";

const V2_COOKIE: [u8; 4] = [0x1c, 0x84, 0x93, 0x13];
const V2_COMPRESSED_COOKIE: [u8; 4] = [0x1c, 0x84, 0x93, 0x14];

/// The size of the V2 header. The following constants locate its fields.
const HEADER_BYTES: usize = 40;
const COUNTS_LENGTH: Range<usize> = 4..8;
const NORMALIZING_OFFSET: Range<usize> = 8..12;
const CONVERSION_RATIO: Range<usize> = 32..40;

/// The size limit of the encoded counts. It exceeds that of a full histogram with five significant digits.
const COUNTS_BYTES_MAX: u32 = 64 << 20;

/// Decodes an integer V2 histogram from Base64.
pub(super) fn decode(payload: &str) -> anyhow::Result<Histogram<u64>> {
    let bytes = BASE64_STANDARD.decode(payload).ok().context(CORRUPT)?;
    let mut reader: Box<dyn Read> = if bytes.starts_with(&V2_COMPRESSED_COOKIE) {
        Box::new(ZlibDecoder::new(bytes.get(COUNTS_LENGTH.end..).context(CORRUPT)?))
    } else {
        Box::new(bytes.as_slice())
    };
    let mut header = [0; HEADER_BYTES];
    let (cookie, fields) = header.split_at_mut(V2_COOKIE.len());
    reader.read_exact(cookie).ok().context(CORRUPT)?;
    ensure!(
        *cookie == V2_COOKIE,
        "only integer histograms in the V2 encoding are supported, not DoubleHistogram, V0 or V1"
    );
    reader.read_exact(fields).ok().context(CORRUPT)?;
    ensure!(u32::from_be_bytes(header[COUNTS_LENGTH].try_into()?) <= COUNTS_BYTES_MAX, CORRUPT);
    // Neither field affects the values of an integer histogram. The JavaScript and Go libraries write values there that
    // the `hdrhistogram` crate rejects.
    header[NORMALIZING_OFFSET].fill(0);
    header[CONVERSION_RATIO].copy_from_slice(&1.0_f64.to_be_bytes());
    histogram_math::deserialize(&mut header.as_slice().chain(reader)).ok().context(CORRUPT)
}

#[cfg(test)]
mod tests {
    use flate2::bufread::ZlibEncoder;
    use hdrhistogram::serialization::{Serializer, V2Serializer};

    use super::*;

    #[test]
    fn the_normalizing_offset_and_conversion_ratio_are_ignored() {
        let mut histogram = Histogram::<u64>::new(3).unwrap();
        (1..=1_000).for_each(|value| histogram.record(value).unwrap());
        let mut plain = Vec::new();
        V2Serializer::new().serialize(&histogram, &mut plain).unwrap();
        plain[8..12].copy_from_slice(&1_u32.to_be_bytes());
        plain[32..40].copy_from_slice(&1_u64.to_be_bytes());
        let mut zlib = Vec::new();
        ZlibEncoder::new(&plain[..], flate2::Compression::fast()).read_to_end(&mut zlib).unwrap();
        let compressed = [&V2_COMPRESSED_COOKIE[..], &(zlib.len() as u32).to_be_bytes(), &zlib].concat();
        for bytes in [plain, compressed] {
            assert!(decode(&BASE64_STANDARD.encode(&bytes)).unwrap() == histogram);
            for length in 0..bytes.len() / 2 {
                assert_eq!(
                    decode(&BASE64_STANDARD.encode(&bytes[..length])).unwrap_err().to_string(),
                    CORRUPT
                );
            }
        }
    }
}
