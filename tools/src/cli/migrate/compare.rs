//! Compares the sorted fingerprints of a partition and its copy.

use commands::migrate::positions::GroupPosition;
use metadata::config::Cleanup;

use super::fingerprints::Fingerprint;

/// The result of comparing records. In a compacted topic, only the latest record of each key counts.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct RecordCounts {
    /// The records on the source.
    pub(super) records: u64,
    /// The records that the target lacks, except the expired ones.
    pub(super) missing: u64,
    /// The records that the target lacks and that the source may also delete at any time. Retention deletes whole
    /// segments, whose boundaries differ between the clusters.
    pub(super) expired: u64,
    /// The records that only the target has, including duplicates.
    pub(super) extra: u64,
}

/// What a group would experience after switching to the target.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct GroupCounts {
    pub(super) missed: u64,
    pub(super) reread: u64,
}

/// The records with the current identity on one cluster.
#[derive(Default)]
struct Occurrences {
    count: u64,
    latest: Option<Fingerprint>,
    /// For each group, how many of the records are at or after its position.
    unread: Vec<u64>,
}

impl Occurrences {
    fn clear(&mut self) {
        (self.count, self.latest) = (0, None);
        self.unread.fill(0);
    }
}

/// The comparison of one partition. Its memory depends only on the number of groups.
pub(super) struct PartitionComparison<'a> {
    cleanup: Cleanup,
    positions: &'a [GroupPosition],
    identity: u64,
    source: Occurrences,
    target: Occurrences,
    records: RecordCounts,
    groups: Vec<GroupCounts>,
}

impl<'a> PartitionComparison<'a> {
    pub(super) fn new(cleanup: Cleanup, positions: &'a [GroupPosition]) -> PartitionComparison<'a> {
        let empty = || Occurrences { unread: vec![0; positions.len()], ..Occurrences::default() };
        PartitionComparison {
            cleanup,
            positions,
            identity: 0,
            source: empty(),
            target: empty(),
            records: RecordCounts::default(),
            groups: vec![GroupCounts::default(); positions.len()],
        }
    }

    /// Adds the next fingerprint in ascending order.
    pub(super) fn add(&mut self, record: Fingerprint) {
        if record.identity != self.identity {
            self.close_identity();
            self.identity = record.identity;
        }

        let side = if record.is_on_target { &mut self.target } else { &mut self.source };
        if self.cleanup.compacts() {
            side.clear();
        }
        side.count += 1;
        side.latest = Some(record);

        for (unread, position) in side.unread.iter_mut().zip(self.positions) {
            let start = if record.is_on_target { position.target.unwrap_or(0) } else { position.source };
            *unread += u64::from(record.offset >= start);
        }
    }

    /// Returns the counts of the records, and those of each group in the order of the positions.
    pub(super) fn finish(mut self) -> (RecordCounts, Vec<GroupCounts>) {
        self.close_identity();
        (self.records, self.groups)
    }

    fn close_identity(&mut self) {
        let is_match = self.source.latest.map(|record| record.content)
            == self.target.latest.map(|record| record.content);
        self.count_records(is_match);

        for (index, counts) in self.groups.iter_mut().enumerate() {
            let (due, delivered) = (self.source.unread[index], self.target.unread[index]);
            let matched = if is_match { due.min(delivered) } else { 0 };

            // Without an offset, `auto.offset.reset` decides. Both counts then show their worst case.
            counts.missed += if self.positions[index].target.is_some() { due - matched } else { due };
            counts.reread += delivered - matched;
        }

        self.source.clear();
        self.target.clear();
    }

    fn count_records(&mut self, is_match: bool) {
        let (source, target, counts) = (&self.source, &self.target, &mut self.records);
        counts.records += source.count;

        // A tombstone is equivalent to an absent key, because each cluster removes tombstones in its own time.
        let is_deleted = |side: &Occurrences| side.latest.is_none_or(|record| record.is_tombstone);
        if self.cleanup.compacts() && is_deleted(source) && is_deleted(target) {
            return;
        }

        let matched = if is_match { source.count.min(target.count) } else { 0 };
        counts.extra += target.count - matched;
        match source.latest {
            Some(record) if record.is_expired => counts.expired += source.count - matched,
            Some(_) => counts.missing += source.count - matched,
            // Only a tombstone can have removed the key from the source, and the target lacks that tombstone.
            None if self.cleanup == Cleanup::Compact => counts.missing += 1,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares two logs, in which each word is a key and a value. The value `-` is a tombstone, and `x` has expired.
    /// Returns the missing, expired and extra records, and then those that the group misses and rereads.
    fn compare(cleanup: Cleanup, source: &str, target: &str, group: (i64, Option<i64>)) -> [u64; 5] {
        let mut records = Vec::new();
        for (log, is_on_target) in [(source, false), (target, true)] {
            for (word, offset) in log.split_whitespace().zip(0_i64..) {
                let (key, value) = (u64::from(word.as_bytes()[0]), word.as_bytes()[1]);
                let content = key * 256 + u64::from(value);
                let identity = if cleanup.compacts() { key } else { content };
                let (is_tombstone, is_expired) = (value == b'-', value == b'x');
                records.push(Fingerprint {
                    identity,
                    offset,
                    content,
                    is_on_target,
                    is_tombstone,
                    is_expired,
                });
            }
        }
        records.sort_unstable();

        let positions = [GroupPosition { group: String::new(), source: group.0, target: group.1 }];
        let mut comparison = PartitionComparison::new(cleanup, &positions);
        for record in records {
            comparison.add(record);
        }
        let (counts, groups) = comparison.finish();
        [counts.missing, counts.expired, counts.extra, groups[0].missed, groups[0].reread]
    }

    #[test]
    fn gaps_duplicates_and_positions_are_counted_exactly() {
        for (source, target, group, expected) in [
            ("a1 b1 c1", "a1 b1 c1", (2, Some(2)), [0, 0, 0, 0, 0]),
            ("a1 b1 c1", "a1 b1 c1", (2, Some(0)), [0, 0, 0, 0, 2]),
            ("a1 b1 c1", "a1 b1 c1", (1, Some(2)), [0, 0, 0, 1, 0]),
            ("a1 b1 c1", "a1 b1 c1", (2, None), [0, 0, 0, 1, 2]),
            ("a1 b1 c1", "c1", (1, Some(0)), [2, 0, 0, 1, 0]),
            ("a1 b1 c1", "a1 a1 c1", (0, Some(0)), [1, 0, 1, 1, 1]),
            ("a1 b1 c1", "a1 b1 a1 b1 c1", (1, Some(1)), [0, 0, 2, 0, 2]),
            ("a1 a1 a1", "a1 a1", (3, Some(2)), [1, 0, 0, 0, 0]),
            ("ax bx c1", "c1", (1, Some(0)), [0, 2, 0, 1, 0]),
            ("a-", "", (1, Some(0)), [1, 0, 0, 0, 0]),
        ] {
            assert_eq!(compare(Cleanup::Delete, source, target, group), expected, "{source} / {target}");
        }
    }

    #[test]
    fn compacted_topics_compare_the_latest_value_of_each_key() {
        for (source, target, group, expected) in [
            ("a1 b1 a2", "b1 a2", (2, Some(1)), [0, 0, 0, 0, 0]),
            ("b1 a2", "a1 b1 a2", (1, Some(0)), [0, 0, 0, 0, 1]),
            ("a1 a2", "a1 a2 a1", (1, Some(1)), [1, 0, 1, 1, 1]),
            ("a1 a-", "b1 b-", (2, Some(2)), [0, 0, 0, 0, 0]),
            ("a1 a-", "a1", (2, Some(1)), [1, 0, 1, 0, 0]),
            ("", "a1", (0, Some(1)), [1, 0, 1, 0, 0]),
        ] {
            assert_eq!(compare(Cleanup::Compact, source, target, group), expected, "{source} / {target}");
        }
        assert_eq!(compare(Cleanup::CompactAndDelete, "", "a1", (0, Some(1))), [0, 0, 1, 0, 0]);
    }
}
