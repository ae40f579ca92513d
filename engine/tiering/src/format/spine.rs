//! The summary of all earlier objects, which replaces a manifest.
//!
//! The spine works like the digits of a counter. Each object is appended as an entry of level 0, and `fanout` entries
//! of one level are merged into a group of the next. A group does not list its members. They are in the spine of its
//! last object, which was stored before the merge, so a lookup reads one index per level.
//!
//! A group also names the object before its last one. That object's spine has the same members, which is why no single
//! lost object hides another. Both objects expire after all other members.

use base::{Offset, WallMs};
use metadata::bytes::Reader;
use metadata::{Malformed, RemoteLog, RemoteObject};

/// The level of a group whose members are unknown. It is too high to be merged with anything.
const UNKNOWN_LEVEL: u8 = u8::MAX;

/// One object, or a group of consecutive objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SpineEntry {
    level: u8,
    pub(crate) base: Offset,
    /// `i64::MAX` for a group with a gap, whose records may have any timestamp. A search by time always enters it.
    pub(crate) max_timestamp: i64,
    /// The latest retention time of the members.
    pub(crate) retention_time: WallMs,
    pub(crate) last: RemoteObject,
    pub(crate) before_last: Option<RemoteObject>,
}

impl SpineEntry {
    pub(super) const ENCODED_BYTES_MIN: usize = 1 + RemoteObject::ENCODED_BYTES;

    pub(crate) fn single(object: RemoteObject) -> SpineEntry {
        SpineEntry {
            level: 0,
            base: object.base,
            max_timestamp: object.max_timestamp,
            retention_time: object.retention_time,
            last: object,
            before_last: None,
        }
    }

    /// The group of all retained objects. The metadata does not know their times, so those are the latest possible.
    pub(crate) fn whole_log(log: &RemoteLog) -> SpineEntry {
        SpineEntry {
            level: UNKNOWN_LEVEL,
            base: log.start,
            max_timestamp: i64::MAX,
            retention_time: WallMs(i64::MAX),
            last: log.last,
            before_last: log.before_last,
        }
    }

    /// Like [`SpineEntry::whole_log`], for a log whose indexes are lost. It must expire, or it would stop time retention
    /// forever. Objects without timestamps expire by their upload times, which are unknown but at most `uploaded_by`.
    pub(crate) fn unreadable_log(log: &RemoteLog, uploaded_by: WallMs) -> SpineEntry {
        let retention_time =
            WallMs(log.max_timestamp.unwrap_or(i64::MAX)).max(log.last.retention_time).max(uploaded_by);
        SpineEntry { retention_time, ..SpineEntry::whole_log(log) }
    }

    pub(crate) fn end(&self) -> Offset {
        self.last.end
    }

    pub(crate) fn is_single(&self) -> bool {
        self.level == 0
    }

    /// Returns whether the times are those of the members, and not just upper bounds.
    pub(crate) fn has_exact_times(&self) -> bool {
        self.is_single() || self.max_timestamp != i64::MAX
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.level);
        self.last.encode(out);
        if self.is_single() {
            return;
        }
        out.extend_from_slice(&self.base.0.to_be_bytes());
        out.extend_from_slice(&self.max_timestamp.to_be_bytes());
        out.extend_from_slice(&self.retention_time.0.to_be_bytes());
        out.push(self.before_last.is_some().into());
        if let Some(object) = &self.before_last {
            object.encode(out);
        }
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<SpineEntry, Malformed> {
        let (level, last) = (r.u8()?, RemoteObject::decode(r)?);
        if level == 0 {
            return Ok(SpineEntry::single(last));
        }
        let (base, max_timestamp, retention_time) = (Offset(r.i64()?), r.i64()?, WallMs(r.i64()?));
        let before_last = match r.u8()? {
            0 => None,
            1 => Some(RemoteObject::decode(r)?),
            _ => return Err(Malformed::Range),
        };
        if base >= last.end || before_last.is_some_and(|before| before.end > last.base) {
            return Err(Malformed::Range);
        }
        Ok(SpineEntry { level, base, max_timestamp, retention_time, last, before_last })
    }
}

/// The summary of all objects of a remote log so far. Its size is logarithmic in their number.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Spine {
    /// Oldest first.
    entries: Vec<SpineEntry>,
}

impl Spine {
    /// Forgets the objects and groups that end at or below the log start offset.
    pub fn prune(&mut self, start: Offset) {
        self.entries.retain(|entry| entry.end() > start);
    }

    /// An upper bound on the timestamps from offset `start` on. The records of a gap may have any timestamp.
    #[must_use]
    pub fn max_timestamp(&self, start: Offset) -> i64 {
        let (mut next, mut max) = (start, -1);
        for entry in self.entries.iter().filter(|entry| entry.end() > start) {
            max = if next < entry.base { i64::MAX } else { max.max(entry.max_timestamp) };
            next = entry.end();
        }
        max
    }

    /// The heap memory of the spine.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<SpineEntry>()
    }

    pub(crate) fn entries(&self) -> &[SpineEntry] {
        &self.entries
    }

    /// Appends an entry, and merges every level that becomes full.
    pub(crate) fn push(&mut self, entry: SpineEntry, fanout: usize) {
        self.entries.push(entry);
        while let [.., previous, newest] = self.entries[..] {
            let count = self.entries.iter().rev().take_while(|entry| entry.level == newest.level).count();
            if count < fanout.max(2) {
                break;
            }
            let mut group = SpineEntry {
                level: newest.level.saturating_add(1),
                before_last: if newest.is_single() { Some(previous.last) } else { newest.before_last },
                ..newest
            };
            let first = self.entries.len() - count;
            if self.entries[first..].windows(2).any(|pair| pair[0].end() < pair[1].base) {
                group.max_timestamp = i64::MAX;
            }
            for member in self.entries.drain(first..) {
                group.base = group.base.min(member.base);
                group.max_timestamp = group.max_timestamp.max(member.max_timestamp);
                group.retention_time = group.retention_time.max(member.retention_time);
            }
            self.entries.push(group);
        }
    }
}
