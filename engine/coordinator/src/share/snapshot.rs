//! The durable state of a share group in one partition.
//!
//! Every number in the encoding is a zigzag varint:
//!
//! ```text
//! snapshot = (-1 round)? range_count range* finished_after (leader_epoch end_offset)*
//! range    = finished_before length delivery_count state
//! state    = 0 available | 1 rejected | 2 delivery limit reached
//! ```
//!
//! The first `finished_before` counts from offset 0, so it is the start offset.

use std::ops::Range;

use base::record::varint;
use base::{Bug, LeaderEpoch, Offset, planted};

use super::round::DeadLetterRound;

/// The varint −1, which precedes a round of dead letters and is not a valid range count.
const ROUND_PREFIX: &[u8] = &[1];

/// The maximum number of unfinished records of a group in a partition, which keeps a snapshot below 256 KiB. To
/// acquire a whole batch, a fetch may exceed the group's lock limit (at most 10,000), but never this maximum.
pub const UNFINISHED_RECORDS_MAX: usize = 16_384;

/// The maximum number of earlier leader epochs that a snapshot lists. If the log has none of these epochs after an
/// unclean election, every record is redelivered.
const EARLIER_EPOCHS_MAX: usize = 8;

/// A function that returns a log's latest leader epoch at or below the given epoch, together with that epoch's end
/// offset.
type EpochLookup<'a> = &'a dyn Fn(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>;

/// Why a record goes to the dead-letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeadLetterCause {
    /// A member rejected the record.
    Rejected,
    /// The record's last permitted delivery failed.
    DeliveryLimit,
}

/// Consecutive records whose dead letters have yet to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetterRange {
    /// The offsets in the source partition.
    pub offsets: Range<Offset>,
    /// How often each record was delivered.
    pub delivery_count: i16,
    /// Why the records will not be delivered again.
    pub cause: DeadLetterCause,
}

/// Consecutive unfinished records with the same durable state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StoredRange {
    pub(super) offsets: Range<Offset>,
    pub(super) delivery_count: i16,
    pub(super) dead_letter: Option<DeadLetterCause>,
}

pub(super) fn length(offsets: &Range<Offset>) -> i64 {
    (offsets.end.0 - offsets.start.0).max(0)
}

/// Which records a group has finished, and how often the others were delivered. Locks are not included.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShareSnapshot {
    /// The unfinished ranges. They are ascending, disjoint, non-empty and below `end`.
    pub(super) unfinished: Vec<StoredRange>,
    pub(super) end: Offset,
    /// The earlier leader epochs in the log of the leader that wrote this snapshot, each with its end offset, newest
    /// first.
    pub(super) earlier_epochs: Vec<(LeaderEpoch, Offset)>,
    pub(super) round: Option<Box<DeadLetterRound>>,
}

impl ShareSnapshot {
    /// The state of a group that has finished no record.
    pub const UNREAD: ShareSnapshot =
        ShareSnapshot { unfinished: Vec::new(), end: Offset::ZERO, earlier_epochs: Vec::new(), round: None };

    /// The state of a group that has finished exactly the records below `start`. A negative offset counts as 0.
    #[must_use]
    pub fn starting_at(start: Offset) -> ShareSnapshot {
        ShareSnapshot { end: start.max(Offset::ZERO), ..ShareSnapshot::default() }
    }

    /// Returns the first offset that the group has not finished processing.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.unfinished.first().map_or(self.end, |range| range.offsets.start)
    }

    /// Returns the end of the tracked range: the snapshot has no state for records at or above this offset.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Returns the number of unfinished offsets within `readable`, the range that can still be read from the log.
    #[must_use]
    pub fn lag_within(&self, readable: Range<Offset>) -> i64 {
        self.lag(readable.end) - self.lag(readable.start)
    }

    /// The number of unfinished offsets below `log_end` (KIP-1226).
    #[must_use]
    pub fn lag(&self, log_end: Offset) -> i64 {
        let log_end = log_end.max(Offset::ZERO);
        let below = |range: &StoredRange| length(&(range.offsets.start..range.offsets.end.min(log_end)));
        self.unfinished.iter().map(below).sum::<i64>() + length(&(self.end..log_end))
    }

    /// Returns the ranges of records that still have to be written to the dead-letter topic.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetterRange> + '_ {
        self.unfinished.iter().filter_map(|range| {
            let cause = range.dead_letter?;
            Some(DeadLetterRange {
                offsets: range.offsets.clone(),
                delivery_count: range.delivery_count,
                cause,
            })
        })
    }

    /// The heap memory in use.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let round_bytes =
            |round: &DeadLetterRound| size_of_val(round) + size_of_val(round.offsets.as_slice());
        self.round.as_deref().map_or(0, round_bytes)
            + size_of_val(self.unfinished.as_slice())
            + size_of_val(self.earlier_epochs.as_slice())
    }

    /// Discards all state from `end` on, because the log has been truncated there.
    pub fn truncate(&mut self, end: Offset) {
        if planted(Bug::KeepTruncatedShareState) {
            return;
        }
        self.end = self.end.min(end.max(Offset::ZERO));
        if let Some(round) = &mut self.round {
            round.truncate(end);
        }
        self.unfinished.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(end);
            !range.offsets.is_empty()
        });
    }

    /// Records the earlier leader epochs in the log of the leader that writes this snapshot, for
    /// [`Self::truncate_diverged`].
    pub fn record_epochs(&mut self, writer_epoch: LeaderEpoch, log: EpochLookup<'_>) {
        let before = |epoch: LeaderEpoch| log(LeaderEpoch(epoch.0 - 1));
        let epochs = std::iter::successors(before(writer_epoch), |(epoch, _)| before(*epoch));
        self.earlier_epochs = epochs.take(EARLIER_EPOCHS_MAX).collect();
    }

    /// Discards the state from the offset at which `log` diverges from the log of the leader that wrote this
    /// snapshot. The logs can diverge because a former leader may have unreplicated records at offsets that its
    /// successor used for different records.
    ///
    /// A snapshot written by an offset reset lists no epochs and stays unchanged: the unreplicated records are older
    /// than the reset, so the reset applies to them too.
    pub fn truncate_diverged(&mut self, writer_epoch: LeaderEpoch, log: EpochLookup<'_>) {
        if self.earlier_epochs.is_empty() {
            return;
        }
        let mut epochs = std::iter::once((writer_epoch, self.end)).chain(self.earlier_epochs.iter().copied());
        let common_end = epochs.find_map(|(epoch, end)| {
            log(epoch).filter(|found| found.0 == epoch).map(|found| found.1.min(end))
        });
        self.truncate(common_end.unwrap_or(Offset::ZERO));
    }

    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if let Some(round) = &self.round {
            out.extend_from_slice(ROUND_PREFIX);
            round.encode(out);
        }
        varint::put(out, self.unfinished.len() as i64);
        let mut position = Offset::ZERO;
        for range in &self.unfinished {
            let state = match range.dead_letter {
                None => 0,
                Some(DeadLetterCause::Rejected) => 1,
                Some(DeadLetterCause::DeliveryLimit) => 2,
            };
            let finished_before = range.offsets.start.0 - position.0;
            for number in [finished_before, length(&range.offsets), range.delivery_count.into(), state] {
                varint::put(out, number);
            }
            position = range.offsets.end;
        }
        varint::put(out, self.end.0 - position.0);
        for (epoch, end) in &self.earlier_epochs {
            varint::put(out, epoch.0.into());
            varint::put(out, end.0);
        }
    }

    /// Decodes a snapshot. Returns `None` unless `bytes` is exactly one valid snapshot.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<ShareSnapshot> {
        let mut round = None;
        if let Some(rest) = bytes.strip_prefix(ROUND_PREFIX) {
            bytes = rest;
            round = Some(Box::new(DeadLetterRound::decode(&mut || take_number(&mut bytes))?));
        }
        let mut next = || take_number(&mut bytes);
        let (mut unfinished, mut position, mut records) = (Vec::new(), 0i64, 0);
        for _ in 0..next()? {
            let start = position.checked_add(next()?)?;
            position = start.checked_add(next()?)?;
            records += position - start;
            if position == start || records > UNFINISHED_RECORDS_MAX as i64 {
                return None;
            }
            let delivery_count = i16::try_from(next()?).ok()?;
            let dead_letter = match next()? {
                0 => None,
                1 => Some(DeadLetterCause::Rejected),
                2 => Some(DeadLetterCause::DeliveryLimit),
                _ => return None,
            };
            unfinished.push(StoredRange {
                offsets: Offset(start)..Offset(position),
                delivery_count,
                dead_letter,
            });
        }
        let end = Offset(position.checked_add(next()?)?);
        let mut earlier_epochs = Vec::new();
        while !bytes.is_empty() && earlier_epochs.len() < EARLIER_EPOCHS_MAX {
            let epoch = LeaderEpoch(take_number(&mut bytes)?.try_into().ok()?);
            earlier_epochs.push((epoch, Offset(take_number(&mut bytes)?)));
        }
        bytes.is_empty().then_some(ShareSnapshot { unfinished, end, earlier_epochs, round })
    }
}

fn take_number(bytes: &mut &[u8]) -> Option<i64> {
    varint::take_i64(bytes).ok().filter(|number| *number >= 0)
}
