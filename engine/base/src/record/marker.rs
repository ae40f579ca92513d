//! Control records: how a producer's transaction ended in a partition (KIP-98).
//!
//! A control batch holds one record. Its key is a version (2 bytes) and a type (2 bytes: 0 abort, 1 commit), its value a version
//! (2 bytes) and the epoch of the coordinator that decided (4 bytes), all big-endian. Higher versions only add bytes behind these.

use zerocopy::IntoBytes;

use super::header::{Attributes, BatchHeader, Fields, HEADER_BYTES, seal_crc};
use super::records::Records;
use crate::WallMs;

/// Of the key and of the value that are written.
const VERSION: [u8; 2] = [0, 0];
const ABORT: [u8; 2] = [0, 0];
const COMMIT: [u8; 2] = [0, 1];

/// How a transaction ended, as its control record says it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMarker {
    /// Its records count; else nobody may see them who reads committed ones only.
    pub committed: bool,
    /// The epoch of the coordinator that decided, at least 0.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// Reads the record of a control batch. `None` if it has none any more, or one that does not end a transaction.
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

    /// The control batch that ends the transaction of a producer under `epoch`, written at `now`.
    #[must_use]
    pub fn batch(self, producer: i64, epoch: i16, now: WallMs) -> Vec<u8> {
        let mut record = vec![0, 0, 0]; // attributes, timestamp delta, offset delta
        record.extend([8]); // a key of 4 bytes, as a zigzag number
        record.extend(VERSION);
        record.extend(if self.committed { COMMIT } else { ABORT });
        record.extend([12]); // a value of 6 bytes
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
    fn a_marker_is_read_as_it_was_written() {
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
    fn other_control_records_end_nothing() {
        let sound = EndMarker { committed: true, coordinator_epoch: 1 }.batch(1, 0, WallMs(5));
        for at in HEADER_BYTES..sound.len() {
            let mut other = sound.clone();
            other[at] = 0xFF;
            let header = *BatchHeader::peek(&other).expect("a batch");
            // Whatever it says, it says it without a panic.
            let _ = EndMarker::read(&header, &other[HEADER_BYTES..]);
            let _ = EndMarker::read(&header, &other[HEADER_BYTES..at]);
        }
    }
}
