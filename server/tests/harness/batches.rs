//! Helpers that build and parse record batches as a client does.

use base::record::{BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Records, crc_matches, payload};

/// Builds a batch of `values` with the given timestamp.
pub(crate) fn batch_at(timestamp: i64, values: &[&[u8]]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    for value in values {
        builder.push(timestamp, None, Some(value), &[]);
    }
    let mut out = Vec::new();
    builder.finish_into(&mut out);
    out
}

/// Builds a batch of `values` with the current time.
pub(crate) fn batch(values: &[&[u8]]) -> Vec<u8> {
    batch_at(server::runtime::clock::now().wall.0, values)
}

/// Returns the offset and value of each record in uncompressed batches.
pub(crate) fn values(records: &[u8]) -> Vec<(i64, Vec<u8>)> {
    let mut out = Vec::new();
    let mut rest = records;
    while let Some(header) = BatchHeader::peek(rest) {
        let total = header.total_bytes().unwrap();
        assert!(crc_matches(&rest[..total]), "a batch came back with another checksum");
        for record in Records::of(header, &rest[HEADER_BYTES..total]) {
            let record = record.unwrap();
            let offset = header.base_offset().0 + i64::from(record.offset_delta);
            out.push((offset, record.value.unwrap_or_default().to_vec()));
        }
        rest = &rest[total..];
    }
    assert!(rest.is_empty(), "only whole batches come back here");
    out
}

/// Returns the offset and value of each record, decompressing batches as needed.
pub(crate) fn records(batches: &[Vec<u8>]) -> Vec<(i64, Vec<u8>)> {
    let of_one = |batch: &Vec<u8>| -> Vec<(i64, Vec<u8>)> {
        let header = BatchHeader::peek(batch).unwrap();
        let plain = payload(batch, 1 << 26).expect("it inflates");
        let records = Records::of(header, &plain).map(|r| r.expect("a record"));
        records.map(|r| (r.offset.0, r.value.unwrap_or_default().to_vec())).collect()
    };
    batches.iter().flat_map(of_one).collect()
}
