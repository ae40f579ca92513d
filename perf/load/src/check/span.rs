//! A summary of the records in a contiguous range of a partition's offsets.

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::sequence_set::SequenceSet;

/// Sequences by producer.
pub(super) type Streams = FxHashMap<u32, SequenceSet>;

/// A summary of the records at offsets `start..end`. Appending two adjacent spans gives the same result as reading
/// all their offsets into one span.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) start: i64,
    pub(super) end: i64,
    /// Records of this run, including duplicates.
    pub(super) records: u64,
    pub(super) corrupt: u64,
    pub(super) foreign: u64,
    /// Offsets that were below the log start offset when the consumer reached them.
    pub(super) skipped: u64,
    /// The part of `skipped` that the consumer skipped while it lagged by about `retention.ms` or more.
    #[serde(default)]
    pub(super) skipped_by_age: u64,
    #[serde(with = "pairs")]
    pub(super) seen: Streams,
    /// The sequence numbers, by producer, that first appeared after a higher one.
    #[serde(with = "pairs")]
    pub(super) reordered: Streams,
}

impl Span {
    pub(super) fn at(offset: i64) -> Span {
        Span { start: offset, end: offset, ..Span::default() }
    }

    pub(super) fn record(&mut self, producer: u32, sequence: u64) {
        self.records += 1;
        let seen = self.seen.entry(producer).or_default();
        let range = sequence..sequence.saturating_add(1);
        if sequence < seen.end() {
            self.reordered.entry(producer).or_default().add(&seen.gaps(range.clone()));
        }
        seen.insert(range);
    }

    /// Extends this span with one at higher offsets.
    pub(super) fn append(&mut self, next: &Span) {
        self.end = next.end;
        self.records += next.records;
        self.corrupt += next.corrupt;
        self.foreign += next.foreign;
        self.skipped += next.skipped;
        self.skipped_by_age += next.skipped_by_age;
        for (producer, sequences) in &next.seen {
            let seen = self.seen.entry(*producer).or_default();
            let mut late = next.reordered.get(producer).cloned().unwrap_or_default();
            sequences.ranges().for_each(|range| late.insert(range.start..range.end.min(seen.end())));
            if !late.is_empty() {
                self.reordered.entry(*producer).or_default().add(&late.without(seen));
            }
            seen.add(sequences);
        }
    }

    pub(super) fn duplicates(&self) -> u64 {
        self.records.saturating_sub(count(&self.seen))
    }
}

pub(super) fn count(streams: &Streams) -> u64 {
    streams.values().map(SequenceSet::count).sum()
}

/// Picks the non-overlapping spans that cover the most offsets, in offset order (weighted interval scheduling).
///
/// After a rebalance, a partition's new consumer resumes at a committed offset, and its previous consumer ended a
/// span at every commit. The result therefore covers every offset that was read, and covers it only once, unless the
/// broker lost an acknowledged commit.
pub(super) fn best_cover(spans: &[Span]) -> Vec<&Span> {
    let mut spans: Vec<&Span> = spans.iter().filter(|span| span.start < span.end).collect();
    spans.sort_by_key(|span| (span.end, span.start));
    let before = |span: &Span| spans.partition_point(|earlier| earlier.end <= span.start);
    // `covered[n]` is the best coverage that the first n spans can give.
    let mut covered = vec![0u64];
    for (n, span) in spans.iter().enumerate() {
        covered.push(covered[n].max(covered[before(span)] + span.end.abs_diff(span.start)));
    }
    let mut cover = Vec::new();
    let mut n = spans.len();
    while n > 0 {
        if covered[n] == covered[n - 1] {
            n -= 1;
        } else {
            cover.push(spans[n - 1]);
            n = before(spans[n - 1]);
        }
    }
    cover.reverse();
    cover
}

/// Stores a map as a list of pairs, because JSON has no integer keys.
pub(super) mod pairs {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{SequenceSet, Streams};

    pub(in crate::check) fn serialize<S: Serializer>(streams: &Streams, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(streams)
    }

    pub(in crate::check) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Streams, D::Error> {
        Ok(Vec::<(u32, SequenceSet)>::deserialize(from)?.into_iter().collect())
    }
}
