//! Entries of the metadata log. The records of one entry take effect atomically.

use bytes::Bytes;

use super::bytes::{Malformed, Reader, put_list};
use super::history::KIND_OF_BASE;
use super::image::Position;
use super::record::{KIND_OF_VOTERS, MetadataRecord};

const RECORD_BYTES_MIN: usize = 4;

/// The position of the first record's kind in an encoded entry.
const KIND_AT: usize = 4 + RECORD_BYTES_MIN;

/// A metadata log entry, whose records take effect atomically.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The entry's index and term.
    pub position: Position,
    /// The entry's metadata records.
    pub records: Vec<MetadataRecord>,
}

impl Entry {
    /// Returns whether the entry changes the voter set, like [`EncodedEntry::changes_voters`].
    #[must_use]
    pub fn changes_voters(&self) -> bool {
        matches!(self.records[..], [MetadataRecord::VotersChanged { .. }])
    }

    /// Encodes the entry for the log and for replication.
    #[must_use]
    pub fn encode(&self) -> EncodedEntry {
        EncodedEntry { position: self.position, records: encode_records(&self.records) }
    }
}

/// An entry whose records are still encoded, as a u32 count followed by records with u32 length prefixes. Cheap to
/// clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedEntry {
    /// The entry's index and term.
    pub position: Position,
    /// The entry's encoded metadata records.
    pub records: Bytes,
}

impl EncodedEntry {
    /// Returns whether the entry changes the voter set. Such a change is always the only record in its entry.
    #[must_use]
    pub fn changes_voters(&self) -> bool {
        self.records.starts_with(&1u32.to_be_bytes()) && self.records.get(KIND_AT) == Some(&KIND_OF_VOTERS)
    }

    /// Returns the fingerprint of the image that `entries` continue, if they state it.
    #[must_use]
    pub fn base_fingerprint(entries: &[EncodedEntry]) -> Option<u32> {
        // Empty entries and voter changes neither state nor change the fingerprint.
        let first = entries.iter().find(|entry| entry.records.len() > KIND_AT && !entry.changes_voters())?;
        let mut r = Reader(first.records[KIND_AT..].strip_prefix(&[KIND_OF_BASE])?);
        let _version = r.u8().ok()?;
        r.u32().ok()
    }

    /// Decodes the entry's records.
    ///
    /// # Errors
    /// If they are malformed, or were written by a newer release.
    pub fn decode(&self) -> Result<Entry, Malformed> {
        let mut r = Reader(&self.records);
        let records = take_records(&mut r)?;
        r.end()?;
        Ok(Entry { position: self.position, records })
    }
}

/// Encodes the records of an entry.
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
