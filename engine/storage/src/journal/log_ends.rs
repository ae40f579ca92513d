//! Log end entries, which let recovery find the partitions that lost records in a corrupt frame.
//!
//! Each frame lists the log end offsets of the partitions that appear in the previous frame but not in this one.
//! Without the list, one corrupt frame could drop a partition's last records unnoticed, and their offsets would be
//! assigned again.
//!
//! | Frame | Batches | Log ends |
//! |---|---|---|
//! | 7 | `a` 10–12, `b` 5 | |
//! | 8 | `b` 6 | `a` ended at 13 |
//! | 9 | `b` 7 | |
//!
//! If frame 7 is corrupt, frame 8 shows that `b` had reached offset 6 and `a` offset 13. Both partitions are missing
//! records and are quarantined.
//!
//! A partition that has moved to the other journal lane is listed with its log end at the time of that move.
//!
//! The payload is a list of little-endian records:
//!
//! | bytes | field |
//! |---|---|
//! | 0–15, 16–19 | topic id, partition |
//! | 20–23 | ownership generation |
//! | 24–31 | log end offset |

use base::{Offset, PartitionKey, TopicId};
use zerocopy::byteorder::little_endian::{I32, I64, U32};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The bytes reserved in each frame for the list of log end offsets. This suffices because the previous frame has
/// either at most 2 MiB of entries or only a few large ones.
pub(super) const LOG_ENDS_BYTES_MAX: usize = 1024 * 1024;

/// A partition's log end offset as stored in the journal.
#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy, Debug)]
#[repr(C)]
pub struct LogEnd {
    topic: [u8; 16],
    partition: I32,
    generation: U32,
    end: I64,
}

impl LogEnd {
    /// Creates the record for a partition at the given ownership generation.
    #[must_use]
    pub fn new(key: PartitionKey, generation: u32, end: Offset) -> LogEnd {
        LogEnd {
            topic: key.topic.0.into_bytes(),
            partition: key.index.into(),
            generation: generation.into(),
            end: end.0.into(),
        }
    }

    /// The topic id and partition index.
    #[must_use]
    pub fn key(&self) -> PartitionKey {
        PartitionKey { topic: TopicId(uuid::Uuid::from_bytes(self.topic)), index: self.partition.get() }
    }

    /// The partition's ownership generation when the record was written. A truncation or a move to another core
    /// raises it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.generation.get()
    }

    /// The log end offset.
    #[must_use]
    pub fn end(&self) -> Offset {
        Offset(self.end.get())
    }
}
