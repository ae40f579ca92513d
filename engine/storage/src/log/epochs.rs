//! The leader epoch cache, which maps each leader epoch to its start offset (KIP-101, KIP-279, KIP-320).
//!
//! A follower or consumer asks for the end offset of an epoch to find where its log diverges from the leader's. The
//! file format is Kafka's `leader-epoch-checkpoint`:
//!
//! ```text
//! 0            version
//! 2            count
//! 0 0          epoch, its first offset
//! 3 1042
//! ```

use std::fmt::Write as _;

use base::{Bug, LeaderEpoch, Offset, planted};

use crate::log::Malformed;

/// The maximum number of epochs kept per partition. Beyond it, the oldest are dropped as if retention had deleted
/// their records.
pub const EPOCHS_MAX: usize = 16 * 1024;

/// An epoch and the offset of the first batch written under it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochStart {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The offset of the epoch's first record.
    pub start: Offset,
}

/// The end offset of an epoch, as returned by OffsetForLeaderEpoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEnd {
    /// The largest known epoch that does not exceed the requested one, or the requested epoch if all known epochs are
    /// larger.
    pub epoch: LeaderEpoch,
    /// The offset after the last record of `epoch`.
    pub end: Offset,
}

/// The leader epochs of a log. Both the epochs and their start offsets strictly increase.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LeaderEpochs {
    list: Vec<EpochStart>,
    /// A copy of the last entry. Every append reads it, and the list is usually no longer in the CPU cache.
    latest: Option<EpochStart>,
}

impl LeaderEpochs {
    /// Creates an empty cache.
    #[must_use]
    pub fn new() -> LeaderEpochs {
        LeaderEpochs::default()
    }

    /// Returns all epochs, oldest first.
    #[must_use]
    pub fn as_slice(&self) -> &[EpochStart] {
        &self.list
    }

    /// Returns the newest epoch.
    #[must_use]
    #[inline]
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.latest.map(|e| e.epoch)
    }

    /// Returns the epoch of the record at `offset`, or `None` if the offset precedes the first known epoch.
    #[must_use]
    #[inline]
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        if self.latest?.start <= offset {
            return self.latest();
        }

        let after = self.list.partition_point(|e| e.start <= offset);
        after.checked_sub(1).map(|i| self.list[i].epoch)
    }

    /// Records that a batch of `epoch` begins at `start`. Conflicting entries are removed, since the log must have
    /// been truncated there. Returns whether the cache changed, in which case the caller rewrites the file.
    #[inline]
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch.0 < 0 || start.0 < 0 {
            return false;
        }
        if self.latest.is_some_and(|last| last.epoch == epoch && last.start <= start) {
            return false;
        }
        while self.list.last().is_some_and(|last| last.epoch >= epoch || last.start >= start) {
            self.list.pop();
        }
        if self.list.len() == EPOCHS_MAX {
            self.list.remove(0);
        }
        self.list.push(EpochStart { epoch, start });
        self.latest = self.list.last().copied();
        true
    }

    /// Returns the end offset of `epoch` in a log that ends at `log_end`. Returns `None` if the epoch is newer than
    /// all known epochs, or the cache is empty.
    #[must_use]
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<EpochEnd> {
        if epoch.0 < 0 {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some(EpochEnd { epoch, end: log_end });
        }
        let above = self.list.partition_point(|e| e.epoch <= epoch);
        let next = self.list.get(above)?;
        let floor = above.checked_sub(1).map_or(epoch, |i| self.list[i].epoch);
        let early = i64::from(planted(Bug::EpochEndsTooEarly));
        Some(EpochEnd { epoch: floor, end: next.start.plus(-early) })
    }

    /// Removes the epochs that start at or after the new log end offset. Returns whether any were removed.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let keep = self.list.partition_point(|e| e.start < end);
        let changed = keep < self.list.len();
        self.list.truncate(keep);
        self.latest = self.list.last().copied();
        changed
    }

    /// Removes the epochs that end at or before the new log start offset, and moves the start of the first remaining
    /// epoch to that offset. Returns whether anything changed.
    pub fn truncate_from_start(&mut self, start: Offset) -> bool {
        let Some(current) = self.list.partition_point(|e| e.start <= start).checked_sub(1) else {
            return false;
        };
        if current == 0 && self.list[0].start == start {
            return false;
        }
        self.list.drain(..current);
        self.list[0].start = start;
        self.latest = self.list.last().copied();
        true
    }

    /// Returns the contents of `leader-epoch-checkpoint`.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = format!("0\n{}\n", self.list.len());
        for entry in &self.list {
            // Writing into a String cannot fail.
            let _ = writeln!(text, "{} {}", entry.epoch.0, entry.start);
        }
        text
    }

    /// Parses `leader-epoch-checkpoint`.
    ///
    /// # Errors
    /// If the version is not 0, the count does not match the number of lines, or the entries do not increase.
    pub fn decode(bytes: &[u8]) -> Result<LeaderEpochs, Malformed> {
        let malformed = |at| Malformed { what: "leader-epoch-checkpoint", at };
        let text = std::str::from_utf8(bytes).map_err(|e| malformed(e.valid_up_to()))?;
        let mut lines = text.lines();
        let version = lines.next();
        let count = lines.next().and_then(|line| line.trim().parse::<usize>().ok());
        let (Some("0"), Some(count)) = (version, count) else { return Err(malformed(0)) };
        let mut epochs = LeaderEpochs::default();
        for line in lines {
            let at = line.as_ptr() as usize - text.as_ptr() as usize;
            let entry = parse_entry(line).ok_or(malformed(at))?;
            let rises =
                epochs.list.last().is_none_or(|last| last.epoch < entry.epoch && last.start < entry.start);
            if !rises || epochs.list.len() == EPOCHS_MAX {
                return Err(malformed(at));
            }
            epochs.list.push(entry);
            epochs.latest = Some(entry);
        }
        if epochs.list.len() != count {
            return Err(malformed(bytes.len()));
        }
        Ok(epochs)
    }
}

fn parse_entry(line: &str) -> Option<EpochStart> {
    let (epoch, start) = line.trim_end().split_once(' ')?;
    let entry = EpochStart { epoch: LeaderEpoch(epoch.parse().ok()?), start: Offset(start.parse().ok()?) };
    (entry.epoch.0 >= 0 && entry.start.0 >= 0).then_some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::new();
        for &(epoch, start) in entries {
            assert!(epochs.assign(LeaderEpoch(epoch), Offset(start)));
        }
        epochs
    }

    fn end(epochs: &LeaderEpochs, epoch: i32) -> Option<(i32, i64)> {
        epochs.end_offset_for(LeaderEpoch(epoch), Offset(100)).map(|e| (e.epoch.0, e.end.0))
    }

    #[test]
    fn repeated_or_negative_epoch_adds_no_entry() {
        let mut epochs = epochs(&[(1, 0), (2, 10)]);
        assert!(!epochs.assign(LeaderEpoch(2), Offset(11)));
        assert!(!epochs.assign(LeaderEpoch(-1), Offset(12)));
        assert_eq!(epochs.as_slice().len(), 2);
        assert_eq!(epochs.epoch_of(Offset(9)), Some(LeaderEpoch(1)));
        assert_eq!(epochs.epoch_of(Offset(10)), Some(LeaderEpoch(2)));
    }

    #[test]
    fn assign_removes_conflicting_entries() {
        let mut by_offset = epochs(&[(1, 0), (2, 10), (4, 20)]);
        assert!(by_offset.assign(LeaderEpoch(5), Offset(10)));
        assert_eq!(by_offset, epochs(&[(1, 0), (5, 10)]));
        let mut by_epoch = epochs(&[(1, 0), (4, 20)]);
        assert!(by_epoch.assign(LeaderEpoch(3), Offset(30)));
        assert_eq!(by_epoch, epochs(&[(1, 0), (3, 30)]));
    }

    #[test]
    fn end_offset_for_epoch_follows_kip_101() {
        let epochs = epochs(&[(2, 5), (4, 20), (7, 50)]);
        assert_eq!(end(&epochs, 7), Some((7, 100)), "the latest ends where the log does");
        assert_eq!(end(&epochs, 4), Some((4, 50)));
        assert_eq!(end(&epochs, 5), Some((4, 50)), "an unknown one falls to the largest below");
        assert_eq!(end(&epochs, 1), Some((1, 5)), "below all: where the first begins");
        assert_eq!(end(&epochs, 8), None, "above all: unknown");
        assert_eq!(end(&epochs, -1), None);
        assert_eq!(end(&LeaderEpochs::new(), 0), None);
    }

    #[test]
    fn cache_is_truncated_from_either_end() {
        let mut cut = epochs(&[(2, 5), (4, 20), (7, 50)]);
        assert!(!cut.truncate_from_end(Offset(51)));
        assert!(cut.truncate_from_end(Offset(50)));
        assert_eq!(cut, epochs(&[(2, 5), (4, 20)]));
        assert!(cut.truncate_from_start(Offset(30)));
        assert_eq!(cut, epochs(&[(4, 30)]));
        assert!(!cut.truncate_from_start(Offset(30)));
        assert!(!cut.truncate_from_start(Offset(7)));
    }

    #[test]
    fn checkpoint_file_uses_kafka_format_and_rejects_malformed_input() {
        let written = epochs(&[(0, 0), (3, 1042)]);
        assert_eq!(written.encode(), "0\n2\n0 0\n3 1042\n");
        assert_eq!(LeaderEpochs::decode(written.encode().as_bytes()), Ok(written));
        for text in [
            "",
            "1\n0\n",
            "0\n",
            "0\n2\n0 0\n",
            "0\n1\n0 0\n1 1\n",
            "0\n2\n1 5\n1 6\n",
            "0\n2\n1 5\n2 5\n",
            "0\n1\n-1 5\n",
            "0\n1\n1\n",
            "0\n18446744073709551615\n0 0\n",
        ] {
            assert!(LeaderEpochs::decode(text.as_bytes()).is_err(), "{text:?}");
        }
    }

    #[test]
    fn oldest_epoch_is_evicted_when_the_cache_is_full() {
        let mut full = LeaderEpochs::new();
        for i in 0..=EPOCHS_MAX as i32 {
            full.assign(LeaderEpoch(i), Offset(i64::from(i)));
        }
        assert_eq!(full.as_slice().len(), EPOCHS_MAX);
        assert_eq!(full.as_slice()[0].epoch, LeaderEpoch(1));
    }

    #[test]
    fn latest_epoch_follows_every_change() {
        let mut cache = LeaderEpochs::new();
        cache.assign(LeaderEpoch(1), Offset(0));
        cache.assign(LeaderEpoch(4), Offset(10));
        assert_eq!(cache.epoch_of(Offset(9)), Some(LeaderEpoch(1)));
        assert_eq!(cache.epoch_of(Offset(10)), Some(LeaderEpoch(4)));

        let mut cache = LeaderEpochs::decode(cache.encode().as_bytes()).expect("it was just encoded");
        assert_eq!(cache.latest(), Some(LeaderEpoch(4)));

        cache.truncate_from_end(Offset(10));
        assert_eq!(cache.latest(), Some(LeaderEpoch(1)));

        cache.truncate_from_start(Offset(5));
        assert_eq!(cache.epoch_of(Offset(4)), None);

        cache.truncate_from_end(Offset(5));
        assert_eq!(cache.latest(), None);
    }
}
