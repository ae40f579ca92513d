//! Transaction markers: the control records that commit or abort a transaction in a partition (KIP-98).
//!
//! A control batch holds one record. Its key is a version (2 bytes) and a type (2 bytes: 0 abort, 1 commit). Its
//! value is a version (2 bytes) and the coordinator epoch (4 bytes). All are big-endian, and higher versions only
//! append fields.

use zerocopy::IntoBytes;

use super::header::{Attributes, BatchHeader, Fields, HEADER_BYTES, seal_crc};
use super::records::Records;
use crate::WallMs;

/// The version written in both the key and the value.
const VERSION: [u8; 2] = [0, 0];
const ABORT: [u8; 2] = [0, 0];
const COMMIT: [u8; 2] = [0, 1];

/// The contents of a commit or abort marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMarker {
    /// True for a commit. False for an abort, whose records `read_committed` consumers must skip.
    pub committed: bool,
    /// The epoch of the coordinator that wrote the marker. Never negative.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// Parses the record of a control batch. Returns `None` if the batch is empty, or its record is not a transaction
    /// marker.
    #[must_use]
    pub fn read(header: &BatchHeader, payload: &[u8]) -> Option<EndMarker> {
        let record = Records::of(header, payload).next()?.ok()?;
        let committed = match record.key?.get(2..4)? {
            kind if kind == COMMIT => true,
            kind if kind == ABORT => false,
            _ => return None,
        };
        let epoch = record.value?.get(2..6)?;
        let coordinator_epoch = i32::from_be_bytes(epoch.try_into().expect("four bytes"));
        Some(EndMarker { committed, coordinator_epoch })
    }

    /// Builds the control batch for this marker, with the given producer ID, producer epoch and timestamp.
    #[must_use]
    pub fn batch(self, producer: i64, epoch: i16, now: WallMs) -> Vec<u8> {
        let mut record = vec![0, 0, 0]; // attributes, timestamp delta, offset delta
        record.extend([8]); // key length 4, as a zigzag varint
        record.extend(VERSION);
        record.extend(if self.committed { COMMIT } else { ABORT });
        record.extend([12]); // value length 6
        record.extend(VERSION);
        record.extend(self.coordinator_epoch.to_be_bytes());
        record.extend([0]); // no headers
        let mut out = vec![0; HEADER_BYTES];
        out.push(record.len() as u8 * 2);
        out.extend(record);
        let header = BatchHeader::compose(&Fields {
            total_bytes: out.len(),
            attributes: Attributes::TRANSACTIONAL | Attributes::CONTROL,
            count: 1,
            base_timestamp: now.0,
            max_timestamp: now.0,
            producer_id: producer,
            producer_epoch: epoch,
            base_sequence: -1,
        });
        out[..HEADER_BYTES].copy_from_slice(header.as_bytes());
        seal_crc(&mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::crc_matches;

    #[test]
    fn marker_round_trips() {
        for committed in [false, true] {
            let marker = EndMarker { committed, coordinator_epoch: 7 };
            let batch = marker.batch(4_000, 3, WallMs(1_700_000_000_000));
            assert!(crc_matches(&batch) && batch.len() == 78, "as long as Kafka's");
            let header = BatchHeader::peek(&batch).expect("a batch");
            assert_eq!(header.total_bytes(), Some(batch.len()));
            assert!(header.attributes().is_control() && header.attributes().is_transactional());
            assert_eq!(
                (header.producer_id(), header.producer_epoch(), header.base_sequence()),
                (4_000, 3, -1)
            );
            assert_eq!(EndMarker::read(header, &batch[HEADER_BYTES..]), Some(marker));
        }
    }

    #[test]
    fn reading_a_malformed_control_record_does_not_panic() {
        let sound = EndMarker { committed: true, coordinator_epoch: 1 }.batch(1, 0, WallMs(5));
        for at in HEADER_BYTES..sound.len() {
            let mut other = sound.clone();
            other[at] = 0xFF;
            let header = *BatchHeader::peek(&other).expect("a batch");
            // The result does not matter, as long as there is no panic.
            let _ = EndMarker::read(&header, &other[HEADER_BYTES..]);
            let _ = EndMarker::read(&header, &other[HEADER_BYTES..at]);
        }
    }
}
