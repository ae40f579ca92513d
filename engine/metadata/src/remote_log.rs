//! The part of a partition's log that is in the object store.
//!
//! The metadata names only the two newest objects. Each object's index names earlier ones, so the metadata's size does
//! not depend on the length of the log.

use base::{LeaderEpoch, Offset, WallMs};
use uuid::Uuid;

use super::bytes::{Malformed, Reader};

/// Identifies and describes one uploaded object, which holds record batches followed by an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteObject {
    /// A random ID, which makes the name of each upload unique.
    pub id: Uuid,
    /// The first offset that the object covers. Its first batch may begin earlier after a DeleteRecords, or later if
    /// the topic was once compacted.
    pub base: Offset,
    /// The offset after the last one that the object covers.
    pub end: Offset,
    /// The total size of the batches in all earlier objects, including deleted ones.
    pub position: u64,
    /// The size of the batches.
    pub data_bytes: u32,
    /// The size of the index.
    pub index_bytes: u32,
    /// The CRC-32C of the index, which in turn has checksums of the batches.
    pub index_crc: u32,
    /// The largest record timestamp, or −1 if no record has one.
    pub max_timestamp: i64,
    /// The time that `retention.ms` counts from: the largest timestamp, or the time of the upload if there is none.
    pub retention_time: WallMs,
}

impl RemoteObject {
    /// The size of the encoding.
    pub const ENCODED_BYTES: usize = 16 + 8 + 8 + 8 + 4 + 4 + 4 + 8 + 8;

    /// The position of the next object.
    #[must_use]
    pub fn end_position(&self) -> u64 {
        self.position.saturating_add(self.data_bytes.into())
    }

    /// Appends the fields to `out`, in the order of their declaration.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.id.as_bytes());
        out.extend_from_slice(&self.base.0.to_be_bytes());
        out.extend_from_slice(&self.end.0.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
        out.extend_from_slice(&self.data_bytes.to_be_bytes());
        out.extend_from_slice(&self.index_bytes.to_be_bytes());
        out.extend_from_slice(&self.index_crc.to_be_bytes());
        out.extend_from_slice(&self.max_timestamp.to_be_bytes());
        out.extend_from_slice(&self.retention_time.0.to_be_bytes());
    }

    /// Decodes the output of [`RemoteObject::encode`].
    ///
    /// # Errors
    /// If the input is too short, or the object covers no offsets.
    pub fn decode(r: &mut Reader<'_>) -> Result<RemoteObject, Malformed> {
        let object = RemoteObject {
            id: r.uuid()?,
            base: Offset(r.i64()?),
            end: Offset(r.i64()?),
            position: r.u64()?,
            data_bytes: r.u32()?,
            index_bytes: r.u32()?,
            index_crc: r.u32()?,
            max_timestamp: r.i64()?,
            retention_time: WallMs(r.i64()?),
        };
        if Offset::ZERO <= object.base && object.base < object.end {
            Ok(object)
        } else {
            Err(Malformed::Range)
        }
    }
}

/// The uploaded part of a partition. It exists from the first upload on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteLog {
    /// The first retained offset. It equals the end offset if everything has expired.
    pub start: Offset,
    /// The position of the object that holds `start`, or the end position if everything has expired.
    pub start_position: u64,
    /// Retention or DeleteRecords has released the objects that end at or below this offset. It is separate from
    /// `start`, because a log that begins above existing objects says nothing about them.
    pub expired_below: Offset,
    /// The newest object.
    pub last: RemoteObject,
    /// The object before it, through which the older ones can be found if `last` is lost.
    pub before_last: Option<RemoteObject>,
    /// The leader epoch of the last uploaded batch.
    pub last_epoch: LeaderEpoch,
    /// An upper bound on the timestamps of the retained records. It is `i64::MAX` if there is a gap between objects,
    /// and `None` until the first upload at metadata version 11.
    pub max_timestamp: Option<i64>,
}

impl RemoteLog {
    /// The first offset that has not been uploaded.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.last.end
    }

    /// The size of the retained batches.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.last.end_position().saturating_sub(self.start_position)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.start.0.to_be_bytes());
        out.extend_from_slice(&self.start_position.to_be_bytes());
        out.extend_from_slice(&self.expired_below.0.to_be_bytes());
        out.extend_from_slice(&self.last_epoch.0.to_be_bytes());
        self.last.encode(out);
        out.push(self.before_last.is_some().into());
        if let Some(object) = &self.before_last {
            object.encode(out);
        }
        if let Some(timestamp) = self.max_timestamp {
            out.extend_from_slice(&timestamp.to_be_bytes());
        }
    }

    pub(super) fn decode(r: &mut Reader<'_>, has_timestamp: bool) -> Result<RemoteLog, Malformed> {
        Ok(RemoteLog {
            start: Offset(r.i64()?),
            start_position: r.u64()?,
            expired_below: Offset(r.i64()?),
            last_epoch: LeaderEpoch(r.i32()?),
            last: RemoteObject::decode(r)?,
            before_last: match r.u8()? {
                0 => None,
                1 => Some(RemoteObject::decode(r)?),
                _ => return Err(Malformed::Range),
            },
            max_timestamp: has_timestamp.then(|| r.i64()).transpose()?,
        })
    }
}
