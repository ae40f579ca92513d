//! The names of the files in a partition's directory, which follow Kafka's, and the `partition.metadata` format.
//!
//! ```text
//! 00000000000000000042.log          record batches from offset 42 on
//! 00000000000000000042.index        sparse: offset → position
//! 00000000000000000042.timeindex    sparse: timestamp → offset
//! 00000000000000000042.txnindex     aborted transactions
//! 00000000000000000042.snapshot     producer state just before offset 42
//! 00000000000000000042.log.cleaned  compaction output, until it replaces the segment
//! 00000000000000000042.log.deleted  a replaced segment that awaits removal
//! 00000000000000000042.log.7.copied a segment that is being copied from the leader
//! leader-epoch-checkpoint           epoch → first offset
//! partition.metadata                the topic ID
//! ```

use base::{Offset, TopicId};
use uuid::Uuid;

use crate::log::Malformed;

/// The file that lists the leader epochs and their start offsets. See [`crate::log::epochs`].
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// The file that holds the topic ID. See [`encode_partition_metadata`].
pub const PARTITION_METADATA: &str = "partition.metadata";

/// The suffix of files that compaction is writing.
pub const CLEANED_SUFFIX: &str = ".cleaned";

/// The prefix of a roll's producer snapshot until it is flushed.
pub(crate) const TEMPORARY_PREFIX: &str = "tmp-";

/// The suffix of files that are being copied from the leader.
pub const COPIED_SUFFIX: &str = ".copied";
/// The suffix of replaced files that await deletion.
pub const DELETED_SUFFIX: &str = ".deleted";

const DIGITS: usize = 20;
const UUID_CHARS: usize = 22;
const BASE64_URL: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The kinds of file that are named after an offset.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub enum SegmentFile {
    /// Record batches.
    Log,
    /// Offset index.
    Index,
    /// The `.timeindex` file.
    TimeIndex,
    /// Producer state.
    Snapshot,
    /// Aborted transactions.
    TxnIndex,
}

impl SegmentFile {
    /// Every kind.
    pub const ALL: [SegmentFile; 5] = [
        SegmentFile::Log,
        SegmentFile::Index,
        SegmentFile::TimeIndex,
        SegmentFile::Snapshot,
        SegmentFile::TxnIndex,
    ];

    /// Returns the file extension, including the dot.
    #[must_use]
    pub fn suffix(self) -> &'static str {
        match self {
            SegmentFile::Log => ".log",
            SegmentFile::Index => ".index",
            SegmentFile::TimeIndex => ".timeindex",
            SegmentFile::Snapshot => ".snapshot",
            SegmentFile::TxnIndex => ".txnindex",
        }
    }

    /// Returns the file name for a base offset, which must not be negative.
    #[must_use]
    pub fn name(self, base: Offset) -> String {
        assert!(base.0 >= 0, "a file at offset {base}");
        format!("{:0DIGITS$}{}", base.0, self.suffix())
    }

    /// Returns the temporary name under which compaction writes the file.
    #[must_use]
    pub fn cleaned_name(self, base: Offset) -> String {
        self.name(base) + CLEANED_SUFFIX
    }

    /// Returns the temporary name for attempt `number` to copy the file from the leader.
    #[must_use]
    pub fn copied_name(self, base: Offset, number: u64) -> String {
        format!("{}.{number}{COPIED_SUFFIX}", self.name(base))
    }

    /// Returns the name that the file has between being replaced by compaction and being deleted.
    #[must_use]
    pub fn deleted_name(self, base: Offset) -> String {
        self.name(base) + DELETED_SUFFIX
    }

    /// Parses a file name into its offset and kind. Returns `None` for any other name.
    #[must_use]
    pub fn parse(name: &str) -> Option<(Offset, SegmentFile)> {
        let (digits, suffix) = name.split_at_checked(DIGITS)?;
        if !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let kind = SegmentFile::ALL.into_iter().find(|kind| kind.suffix() == suffix)?;
        Some((Offset(digits.parse().ok()?), kind))
    }
}

/// Encodes a UUID as Kafka does: 22 characters of unpadded URL-safe base64.
#[must_use]
pub fn encode_uuid(id: Uuid) -> String {
    // The 128 bits plus 4 trailing zero bits make 22 digits of 6 bits.
    let bits = id.as_u128();
    (0..UUID_CHARS)
        .map(|i| {
            let digit = match 122_u32.checked_sub(6 * i as u32) {
                Some(shift) => bits >> shift,
                None => bits << 4,
            };
            char::from(BASE64_URL[(digit & 63) as usize])
        })
        .collect()
}

/// Decodes the output of [`encode_uuid`]. Returns `None` for any other input.
#[must_use]
pub fn decode_uuid(text: &str) -> Option<Uuid> {
    let digit = |c: u8| BASE64_URL.iter().position(|&d| d == c).map(|p| p as u128);
    let (&last, head) = text.as_bytes().split_last()?;
    if text.len() != UUID_CHARS {
        return None;
    }
    let bits = head.iter().try_fold(0_u128, |bits, &c| Some(bits << 6 | digit(c)?))?;
    let last = digit(last)?;
    (last & 15 == 0).then(|| Uuid::from_u128(bits << 2 | last >> 4))
}

/// Returns the contents of `partition.metadata`:
///
/// ```text
/// version: 0
/// topic_id: AAAAAAAAAAAAAAAAAAAAAQ
/// ```
#[must_use]
pub fn encode_partition_metadata(topic: TopicId) -> String {
    format!("version: 0\ntopic_id: {}", encode_uuid(topic.0))
}

/// Parses `partition.metadata`.
///
/// # Errors
/// If the version is not 0, or the topic ID is invalid or zero.
pub fn decode_partition_metadata(bytes: &[u8]) -> Result<TopicId, Malformed> {
    let malformed = Malformed { what: "partition.metadata", at: 0 };
    let text = std::str::from_utf8(bytes).map_err(|_| malformed)?;
    let field = |line: Option<&str>, name: &str| {
        let (key, value) = line?.split_once(':')?;
        (key.trim() == name).then(|| value.trim().to_owned())
    };
    let mut lines = text.lines();
    let version = field(lines.next(), "version").ok_or(malformed)?;
    let topic = field(lines.next(), "topic_id").and_then(|id| decode_uuid(&id)).ok_or(malformed)?;
    if version != "0" || topic.is_nil() {
        return Err(malformed);
    }
    Ok(TopicId(topic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_match_kafka_and_round_trip() {
        assert_eq!(SegmentFile::Log.name(Offset(42)), "00000000000000000042.log");
        assert_eq!(SegmentFile::TimeIndex.name(Offset(i64::MAX)), "09223372036854775807.timeindex");
        for kind in SegmentFile::ALL {
            assert_eq!(SegmentFile::parse(&kind.name(Offset(7))), Some((Offset(7), kind)));
        }
    }

    #[test]
    fn parse_rejects_names_that_are_not_segment_files() {
        for name in [
            "",
            "42.log",
            "00000000000000000042",
            "00000000000000000042.log.deleted",
            "0000000000000000004x.log",
            "+0000000000000000042.log",
            "99999999999999999999.log",
            "0000000000000000004é.log",
            LEADER_EPOCH_CHECKPOINT,
        ] {
            assert_eq!(SegmentFile::parse(name), None, "{name}");
        }
    }

    #[test]
    fn uuid_encoding_matches_kafka() {
        // This is Kafka's `Uuid.METADATA_TOPIC_ID`, whose value is (0, 1).
        assert_eq!(encode_uuid(Uuid::from_u128(1)), "AAAAAAAAAAAAAAAAAAAAAQ");
        for bits in [0, 1, u128::MAX, 0x0123_4567_89ab_cdef_fedc_ba98_7654_3210] {
            let id = Uuid::from_u128(bits);
            assert_eq!(decode_uuid(&encode_uuid(id)), Some(id));
        }
        for text in
            ["", "AAAA", "AAAAAAAAAAAAAAAAAAAAAB", "AAAAAAAAAAAAAAAAAAAA=Q", "AAAAAAAAAAAAAAAAAAAAAQ=="]
        {
            assert_eq!(decode_uuid(text), None, "{text}");
        }
    }

    #[test]
    fn partition_metadata_round_trips() {
        let topic = TopicId(Uuid::from_u128(0x0123_4567_89ab_cdef_fedc_ba98_7654_3210));
        let text = encode_partition_metadata(topic);
        assert_eq!(decode_partition_metadata(text.as_bytes()), Ok(topic));
        for text in
            ["", "version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ", "version: 0", "version: 0\ntopic_id: A"]
        {
            assert!(decode_partition_metadata(text.as_bytes()).is_err(), "{text}");
        }
    }
}
