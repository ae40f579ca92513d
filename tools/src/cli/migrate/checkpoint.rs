//! How far a partition has been verified, and the checks that this still holds.

use commands::migrate::positions::GroupPosition;
use serde::{Deserialize, Serialize};

use super::log::{LogEntry, LogSlice};
use super::sorted::RecordCounts;

/// The records before both marks are the same for consumers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) source: LogMark,
    pub(super) target: LogMark,
    /// The target's log start offset. If it moves, the target may have deleted records that the source still serves.
    pub(super) target_start: i64,
    /// The counts of the verified records.
    pub(super) counts: RecordCounts,
    /// Until this time in milliseconds, compaction keeps every tombstone after the source's mark.
    pub(super) tombstones_kept_until: i64,
    /// The groups that would miss none of the verified records, sorted by name.
    pub(super) groups: Vec<VerifiedGroup>,
}

impl Checkpoint {
    /// Returns the saved result of a group whose offsets have not changed.
    pub(super) fn group(&self, position: &GroupPosition) -> Option<&VerifiedGroup> {
        let index = self.groups.binary_search_by_key(&&position.group, |saved| &saved.group).ok()?;
        let saved = &self.groups[index];
        (saved.source == position.source && Some(saved.target) == position.target).then_some(saved)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct VerifiedGroup {
    pub(super) group: String,
    pub(super) source: i64,
    pub(super) target: i64,
    /// The records that the group would read again, minus the partition's extra records. It rereads every later one.
    pub(super) reread_beyond_extra: i64,
}

/// The end of the verified records in one log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LogMark {
    /// The first offset that is not verified.
    pub(super) next: i64,
    /// The offset, leader epoch and content of an entry that no verified entry follows.
    anchor: (i64, i32, u64),
}

impl LogMark {
    pub(super) fn new(next: i64, anchor: &LogEntry) -> LogMark {
        LogMark { next, anchor: (anchor.offset, anchor.leader_epoch, anchor.content) }
    }

    /// Whether the log has been neither truncated nor recreated since the mark was made.
    pub(super) fn holds(&self, log: &LogSlice<'_>, is_compacted: bool) -> anyhow::Result<bool> {
        let (offset, leader_epoch, content) = self.anchor;
        if !log.offsets.contains(&offset) || self.next > log.offsets.end {
            return Ok(false);
        }
        let Some(found) = log.starting_at(offset).cursor().next_entry()? else { return Ok(false) };

        // Compaction may have removed the anchor. A truncation would have begun a new leader epoch.
        let is_same = if found.offset == offset { found.content == content } else { is_compacted };
        Ok(is_same && found.leader_epoch == leader_epoch)
    }
}
