//! Assigns sequence numbers to dead letters, so that the dead-letter topic detects their retries.
//!
//! Dead letters are written in *rounds*. A round fixes a set of source offsets, and numbers them from 0 in a producer
//! epoch of its own. It is stored before its first append, so every leader sends a record with the same number.
//!
//! ```text
//! round = producer_id producer_epoch partition range_count (gap length)*
//! ```

use std::ops::Range;

use base::record::varint;
use base::{Offset, ProducerEpoch, ProducerId};

/// The most offset ranges in a round, which bounds its share of a snapshot.
pub(super) const ROUND_RANGES_MAX: usize = 1_024;

/// The idempotent producer of one round of dead letters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetterProducer {
    /// The producer ID.
    pub id: ProducerId,
    /// The producer epoch, which no other round uses.
    pub epoch: ProducerEpoch,
    /// The partition of the dead-letter topic. Retries go there even if partitions have been added.
    pub partition: i32,
}

/// The dead letters that have been assigned sequence numbers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DeadLetterRound {
    pub(super) producer: DeadLetterProducer,
    /// The source offsets in ascending order, including those whose dead letters are written.
    pub(super) offsets: Vec<Range<Offset>>,
}

impl DeadLetterRound {
    /// Returns the sequence number of the dead letter for `offset`.
    pub(super) fn sequence_of(&self, offset: Offset) -> i32 {
        self.offsets.iter().map(|range| (range.end.min(offset).0 - range.start.0).max(0)).sum::<i64>() as i32
    }

    /// Removes the offsets from `end` on. New records there must not reuse the sequence numbers of truncated ones.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.offsets.retain_mut(|range| {
            range.end = range.end.min(end);
            range.start < range.end
        });
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let DeadLetterProducer { id, epoch, partition } = self.producer;
        for number in [id.0, epoch.0.into(), partition.into(), self.offsets.len() as i64] {
            varint::put(out, number);
        }
        let mut position = 0;
        for range in &self.offsets {
            varint::put(out, range.start.0 - position);
            varint::put(out, range.end.0 - range.start.0);
            position = range.end.0;
        }
    }

    /// Decodes a round from the non-negative numbers that `next` returns.
    pub(super) fn decode(next: &mut dyn FnMut() -> Option<i64>) -> Option<DeadLetterRound> {
        let producer = DeadLetterProducer {
            id: ProducerId(next()?),
            epoch: ProducerEpoch(next()?.try_into().ok()?),
            partition: next()?.try_into().ok()?,
        };
        let (mut offsets, mut position) = (Vec::new(), 0i64);
        for _ in 0..next().filter(|count| *count <= ROUND_RANGES_MAX as i64)? {
            let start = position.checked_add(next()?)?;
            position = start.checked_add(next()?)?;
            offsets.push(Offset(start)..Offset(position));
        }
        Some(DeadLetterRound { producer, offsets })
    }
}
