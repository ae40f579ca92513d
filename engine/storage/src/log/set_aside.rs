//! The layout of `set-aside/`, where a log directory keeps removed records that may have no other copy.
//!
//! Each entry is a flat directory with segment files and a text file named `manifest`:
//!
//! ```text
//! reason=truncated
//! topic=orders
//! topic_id=00000000-0000-0000-0000-000000000001
//! partition=0
//! first_offset=3
//! end_offset=7
//! last_epoch=2
//! ```
//!
//! An entry without a valid manifest is counted and listed too, but never expires.

use base::io::FileName;
use base::{LeaderEpoch, Offset, PartitionKey, TopicId};

/// The directory that holds all set-aside records, relative to the log directory.
pub const SET_ASIDE_DIR: &str = "set-aside";

/// The file that describes the records in one subdirectory of `set-aside/`.
pub const MANIFEST_FILE: &str = "manifest";

/// Why records were set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetAsideReason {
    /// A follower truncated the records after a leader election that may have lost acknowledged records, such as an
    /// unclean election.
    Truncated,
    /// The metadata assigns the replica to another broker or log directory.
    Reassigned,
    /// The metadata has neither the replica nor a record of its removal, or the leader has other records at the same
    /// offsets.
    Orphaned,
    /// The files extend beyond the end of a quarantined log. Their end offset is unknown.
    Unrecovered,
}

impl SetAsideReason {
    const ALL: [Self; 4] = [Self::Truncated, Self::Reassigned, Self::Orphaned, Self::Unrecovered];

    /// The name in manifests, directory names and command output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Truncated => "truncated",
            Self::Reassigned => "reassigned",
            Self::Orphaned => "orphaned",
            Self::Unrecovered => "unrecovered",
        }
    }
}

/// Describes the records in one subdirectory of `set-aside/`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAsideManifest {
    /// Why the records were set aside.
    pub reason: SetAsideReason,
    /// The topic's name, or a placeholder if the metadata no longer had it.
    pub topic: String,
    /// The partition.
    pub key: PartitionKey,
    /// The offset of the first record that was set aside. The segment files may also contain earlier records.
    pub first: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The leader epoch of the last record, or −1 if it is unknown.
    pub last_epoch: LeaderEpoch,
}

impl SetAsideManifest {
    /// Returns the subdirectory of `set-aside/` for these records. The same records always get the same name, so a
    /// retry does not create a second copy.
    #[must_use]
    pub fn directory(&self) -> FileName {
        let Self { reason, key, first, end, last_epoch, .. } = self;
        let (topic, index, reason, epoch) = (key.topic, key.index, reason.name(), last_epoch.0);
        FileName::new(format!("{SET_ASIDE_DIR}/{topic}-{index}-{reason}-{first}-{end}-{epoch}"))
    }

    /// The contents of [`MANIFEST_FILE`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { reason, topic, key, first, end, last_epoch } = self;
        let (id, index, reason, epoch) = (key.topic.0, key.index, reason.name(), last_epoch.0);
        format!(
            "reason={reason}\ntopic={topic}\ntopic_id={id}\npartition={index}\n\
             first_offset={first}\nend_offset={end}\nlast_epoch={epoch}\n"
        )
        .into_bytes()
    }

    /// Parses a manifest file. Returns `None` if a field is missing or malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Some(Self {
            reason: SetAsideReason::ALL.into_iter().find(|reason| field("reason") == Some(reason.name()))?,
            topic: field("topic").filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic()))?.to_owned(),
            key: PartitionKey {
                topic: TopicId(field("topic_id")?.parse().ok()?),
                index: field("partition")?.parse().ok()?,
            },
            first: Offset(field("first_offset")?.parse().ok()?),
            end: Offset(field("end_offset")?.parse().ok()?),
            last_epoch: LeaderEpoch(field("last_epoch")?.parse().ok()?),
        })
    }
}
