//! A set of sequence numbers, stored as ranges.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A set of sequence numbers, stored as sorted, non-empty ranges that neither overlap nor touch. A set without gaps
/// needs only one range.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>")]
pub struct SequenceSet(Vec<(u64, u64)>);

/// Rebuilds the set so that its ranges are sorted and disjoint, because ranges that come from a file may not be.
impl From<Vec<(u64, u64)>> for SequenceSet {
    fn from(ranges: Vec<(u64, u64)>) -> SequenceSet {
        let mut set = SequenceSet::default();
        ranges.into_iter().for_each(|(start, end)| set.insert(start..end));
        set
    }
}

impl SequenceSet {
    /// Adds a range of sequences.
    pub fn insert(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        match self.0.last_mut() {
            Some((_, end)) if *end == range.start => *end = range.end,
            None => self.0 = vec![(range.start, range.end)],
            Some(_) => {
                let first = self.0.partition_point(|(_, end)| *end < range.start);
                let after = self.0.partition_point(|(start, _)| *start <= range.end);
                let touched = self.0[first..after].iter();
                let joined = touched.fold((range.start, range.end), |a, b| (a.0.min(b.0), a.1.max(b.1)));
                self.0.splice(first..after, [joined]);
            }
        }
    }

    pub(crate) fn add(&mut self, other: &SequenceSet) {
        other.ranges().for_each(|range| self.insert(range));
    }

    /// Returns the union of the sets. It sorts first, because adding interleaved sets one by one takes quadratic
    /// time.
    pub(super) fn union<'a>(sets: impl IntoIterator<Item = &'a SequenceSet>) -> SequenceSet {
        let mut ranges: Vec<_> = sets.into_iter().flat_map(|set| set.0.iter().copied()).collect();
        ranges.sort_unstable();
        ranges.into()
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<u64>> + '_ {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, sequence: u64) -> bool {
        self.gaps(sequence..sequence + 1).is_empty()
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|(start, end)| end - start).sum()
    }

    /// The lowest sequence, or 0.
    pub(crate) fn start(&self) -> u64 {
        self.0.first().map_or(0, |(start, _)| *start)
    }

    /// One past the highest sequence, or 0.
    pub(super) fn end(&self) -> u64 {
        self.0.last().map_or(0, |(_, end)| *end)
    }

    /// The sequences of `range` that are not in this set.
    pub(super) fn gaps(&self, range: Range<u64>) -> SequenceSet {
        let mut gaps = SequenceSet::default();
        let mut next = range.start;
        let first = self.0.partition_point(|(_, end)| *end <= range.start);
        for (start, end) in self.0[first..].iter().take_while(|(start, _)| *start < range.end) {
            gaps.insert(next..*start);
            next = *end;
        }
        gaps.insert(next..range.end);
        gaps
    }

    /// The set difference.
    pub(super) fn without(&self, other: &SequenceSet) -> SequenceSet {
        SequenceSet(self.ranges().flat_map(|range| other.gaps(range).0).collect())
    }
}
