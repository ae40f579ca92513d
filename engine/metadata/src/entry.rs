//! One entry of the metadata log: changes that become valid together.

use bytes::Bytes;

use super::bytes::{Malformed, Reader, put_list};
use super::image::Position;
use super::record::{KIND_OF_VOTERS, MetadataRecord};

const RECORD_BYTES_MIN: usize = 4;

/// Records that become valid together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its place in the log.
    pub position: Position,
    /// The changes.
    pub records: Vec<MetadataRecord>,
}

impl Entry {
    /// As [`EncodedEntry::changes_voters`].
    #[must_use]
    pub fn changes_voters(&self) -> bool {
        matches!(self.records[..], [MetadataRecord::VotersChanged { .. }])
    }

    /// The same, as the log holds it and voters send it.
    #[must_use]
    pub fn encode(&self) -> EncodedEntry {
        EncodedEntry { position: self.position, records: encode_records(&self.records) }
    }
}

/// An entry whose records are bytes: {u32 count, {u32 length, bytes}}. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedEntry {
    /// Its place in the log.
    pub position: Position,
    /// The changes.
    pub records: Bytes,
}

impl EncodedEntry {
    /// Whether it says who votes from now on. Such a change stands alone in its entry.
    #[must_use]
    pub fn changes_voters(&self) -> bool {
        const KIND_AT: usize = 4 + RECORD_BYTES_MIN;
        self.records.starts_with(&1u32.to_be_bytes()) && self.records.get(KIND_AT) == Some(&KIND_OF_VOTERS)
    }

    /// What it says.
    ///
    /// # Errors
    /// Its bytes make no sense, or a newer version wrote them.
    pub fn decode(&self) -> Result<Entry, Malformed> {
        let mut r = Reader(&self.records);
        let records = take_records(&mut r)?;
        r.end()?;
        Ok(Entry { position: self.position, records })
    }
}

/// The bytes of an entry's records.
#[must_use]
pub fn encode_records(records: &[MetadataRecord]) -> Bytes {
    let mut out = Vec::new();
    put_records(&mut out, records);
    out.into()
}

pub(super) fn put_records(out: &mut Vec<u8>, records: &[MetadataRecord]) {
    put_list(out, records, |out, record| {
        let at = out.len();
        out.extend_from_slice(&[0; 4]);
        record.encode(out);
        let len = (out.len() - at - 4) as u32;
        out[at..at + 4].copy_from_slice(&len.to_be_bytes());
    });
}

pub(super) fn take_records(r: &mut Reader<'_>) -> Result<Vec<MetadataRecord>, Malformed> {
    r.list(RECORD_BYTES_MIN, |r| {
        let len = r.u32()? as usize;
        MetadataRecord::decode(r.bytes(len)?)
    })
}
