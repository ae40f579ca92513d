//! Measures the records of a real batch, so that a captured workload can imitate them.

use std::collections::BTreeMap;

use base::record::{BatchHeader, Record, Records};

/// The sizes and the time span of a batch's records, without their contents.
#[derive(Debug, Default)]
pub struct BatchShape {
    /// The number of records of each size. A size counts the key, the value and the headers.
    pub sizes: BTreeMap<usize, usize>,
    /// The time between the earliest and the latest record.
    pub span_ms: u64,
    /// Whether any record has a key or a header.
    pub has_keys_or_headers: bool,
}

impl BatchShape {
    /// Reads the decompressed records of a batch. Returns `None` if one is malformed.
    pub fn of(header: &BatchHeader, plain: &[u8]) -> Option<BatchShape> {
        let mut shape = BatchShape::default();
        let (mut first_ms, mut last_ms) = (i64::MAX, i64::MIN);

        for record in Records::of(header, plain) {
            let record = record.ok()?;
            (first_ms, last_ms) = (first_ms.min(record.timestamp), last_ms.max(record.timestamp));
            shape.span_ms = last_ms.abs_diff(first_ms);
            shape.has_keys_or_headers |= record.key.is_some() || record.headers.len() > 0;
            *shape.sizes.entry(record_bytes(record)).or_default() += 1;
        }

        Some(shape)
    }
}

fn record_bytes(record: Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    // Add two bytes for the length fields of each record header's key and value.
    let headers: usize = record.headers.map(|header| 2 + header.key.len() + length(header.value)).sum();
    length(record.key) + length(record.value) + headers
}
