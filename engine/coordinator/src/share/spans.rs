//! A range map from offsets to the state of unfinished records.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{Instant, Offset};

use super::snapshot::{DeadLetterCause, length};

/// Identifies the member that holds a lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct LockOwner(pub u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RecordState {
    Available,
    Acquired { owner: LockOwner, expires: Instant },
    Archiving(DeadLetterCause),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Delivery {
    pub(super) state: RecordState,
    /// The delivery count, including a delivery in progress.
    pub(super) count: i16,
}

/// A map from disjoint offset ranges to their delivery state. Adjacent ranges with equal state are always merged.
#[derive(Clone, Debug, Default)]
pub(super) struct Spans {
    /// Keyed by exclusive end, so that one lookup finds the first span that reaches past an offset.
    by_end: BTreeMap<Offset, (Offset, Delivery)>,
    records: i64,
}

impl Spans {
    pub(super) fn records(&self) -> i64 {
        self.records
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<Offset>, Delivery)> + '_ {
        self.by_end.iter().map(|(&end, &(start, delivery))| (start..end, delivery))
    }

    /// Returns the spans that overlap `offsets`, each clipped to `offsets`.
    pub(super) fn within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, Delivery)> + '_ {
        let Range { start: from, end: to } = offsets;
        self.by_end
            .range(Offset(from.0.saturating_add(1))..)
            .map(move |(&end, &(start, delivery))| (start.max(from)..end.min(to), delivery))
            .take_while(|(clipped, _)| !clipped.is_empty())
    }

    /// Adds a non-empty range that overlaps no span.
    pub(super) fn insert(&mut self, offsets: Range<Offset>, delivery: Delivery) {
        self.records += length(&offsets);
        let Range { mut start, mut end } = offsets;
        if let Some(&(previous_start, _)) = self.by_end.get(&start).filter(|span| span.1 == delivery) {
            self.by_end.remove(&start);
            start = previous_start;
        }
        if let Some((&next_end, _)) =
            self.by_end.range(end..).next().filter(|span| *span.1 == (end, delivery))
        {
            end = next_end;
        }
        self.by_end.insert(end, (start, delivery));
    }

    /// Replaces the value of each tracked record in `offsets`; `None` removes it. Returns how many records changed.
    pub(super) fn update(
        &mut self,
        mut offsets: Range<Offset>,
        change: &dyn Fn(Delivery) -> Option<Delivery>,
    ) -> i64 {
        let mut changed = 0;
        loop {
            let next = self.within(offsets.clone()).find(|&(_, old)| change(old) != Some(old));
            let Some((part, old)) = next else { return changed };
            changed += length(&part);
            offsets.start = part.end;
            self.remove(&part);
            if let Some(new) = change(old) {
                self.insert(part, new);
            }
        }
    }

    /// Removes a range that lies within one span.
    fn remove(&mut self, part: &Range<Offset>) {
        let (&end, &(start, delivery)) =
            self.by_end.range(part.end..).next().expect("a span contains the range");
        if part.end < end {
            self.by_end.insert(end, (part.end, delivery));
        } else {
            self.by_end.remove(&end);
        }
        if start < part.start {
            self.by_end.insert(part.start, (start, delivery));
        }
        self.records -= length(part);
    }
}
