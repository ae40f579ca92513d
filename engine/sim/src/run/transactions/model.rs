//! A model of a partition with transactions, against which its offsets and reads are checked.

use std::collections::BTreeMap;

use base::record::EndMarker;
use storage::shard::LogBounds;

use super::consumer::Seen;
use crate::run::durability::flushed_end;

/// The role of a batch in its producer's transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BatchRole {
    /// A non-transactional batch.
    Alone,
    /// A data batch of a transaction.
    Data,
    /// A transaction marker, which commits or aborts a transaction.
    End(EndMarker),
}

/// A batch that the engine accepted and assigned offsets to.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptedBatch {
    pub(super) end: i64,
    pub(super) crc: u32,
    pub(super) producer: i64,
    /// The producer's epoch after this batch.
    pub(super) epoch: i16,
    pub(super) next_sequence: i32,
    pub(super) what: BatchRole,
    /// Whether the batch was acknowledged or consumed, and therefore must not be lost.
    pub(super) promised: bool,
    /// The `flush.messages` under which the batch was appended. It is always 1 for transactional batches and markers.
    pub(super) flush_messages: u64,
}

/// A producer's state, as derived from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Client {
    pub(super) epoch: i16,
    pub(super) next_sequence: i32,
    /// The first offset of the producer's open transaction.
    pub(super) open: Option<i64>,
}

/// The outcome of a transaction, or of a non-transactional batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TxnOutcome {
    Open,
    /// The transaction was ended by the marker at this offset, and committed if the flag is true.
    Ended(i64, bool),
    Alone,
}

/// The expected state of one partition, across all incarnations of the machine.
#[derive(Debug, Default)]
pub(super) struct Model {
    given: BTreeMap<i64, AcceptedBatch>,
    /// The highest last stable offset that was reported.
    stable: i64,
    /// The target of the truncation in progress. The log may end there or at its previous end.
    pub(super) cutting: Option<i64>,
}

impl Model {
    pub(super) fn give(&mut self, base: i64, given: AcceptedBatch) -> Result<(), String> {
        if base != self.end() {
            return Err(format!("a batch got offset {base}, the log ends at {}", self.end()));
        }
        self.given.insert(base, given);
        Ok(())
    }

    pub(super) fn end(&self) -> i64 {
        self.given.last_key_value().map_or(0, |(_, given)| given.end)
    }

    pub(super) fn promise(&mut self, base: i64) {
        self.given.get_mut(&base).into_iter().for_each(|given| given.promised = true);
    }

    /// Returns the base offset of a batch at or after `from`. `ppm` selects its position among those batches, in
    /// parts per million.
    pub(super) fn place(&self, from: i64, ppm: u64) -> i64 {
        let bases: Vec<i64> = self.given.range(from..).map(|(base, _)| *base).collect();
        bases.get((bases.len() as u64 * ppm / 1_000_000) as usize).copied().unwrap_or(from)
    }

    /// Derives a producer's epoch, next sequence number and open transaction from the log.
    pub(super) fn client(&self, producer: i64) -> Client {
        let mut client = Client::default();
        for (base, given) in self.given.iter().filter(|(_, given)| given.producer == producer) {
            (client.epoch, client.next_sequence) = (given.epoch, given.next_sequence);
            match given.what {
                BatchRole::Alone => {}
                BatchRole::Data => client.open = client.open.or(Some(*base)),
                BatchRole::End(_) => client.open = None,
            }
        }
        client
    }

    /// Truncates the model to offset `to`.
    pub(super) fn cut(&mut self, to: i64) {
        self.given.split_off(&to);
        // Truncating a marker reopens its transaction, so the last stable offset may fall to any earlier offset.
        (self.stable, self.cutting) = (0, None);
    }

    /// Stops requiring the acknowledged batches that `flush.messages` allows a power loss to lose.
    pub(super) fn lose_power(&mut self, awaits_checkpoint: bool) {
        let promised = self.given.values().filter(|given| given.promised);
        let flushed = flushed_end(promised.map(|given| (given.end, given.flush_messages)), awaits_checkpoint);
        self.given.iter_mut().for_each(|(base, given)| given.promised = *base < flushed);
        if self.given.range(flushed..).any(|(_, given)| given.flush_messages > 1) {
            self.stable = self.stable.min(flushed);
        }
    }

    /// Checks that the log, which ends at `end` after recovery, has all acknowledged and consumed batches.
    pub(super) fn ends_at(&mut self, end: i64) -> Result<(), String> {
        if let Some(to) = self.cutting.take().filter(|to| *to == end) {
            self.cut(to);
        }
        if let Some((base, lost)) = self.given.range(end..).find(|(_, given)| given.promised) {
            return Err(format!("the log ends at {end}, and {lost:?} at {base} was promised"));
        }
        let gone = self.given.split_off(&end);
        if self.end() != end && !gone.is_empty() {
            return Err(format!("the log ends at {end}, where no batch does"));
        }
        Ok(())
    }

    /// Returns the outcome of each batch, by base offset.
    fn fates(&self) -> BTreeMap<i64, TxnOutcome> {
        let mut fates: BTreeMap<i64, TxnOutcome> = BTreeMap::new();
        let mut open: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        for (base, given) in &self.given {
            match given.what {
                BatchRole::Alone => drop(fates.insert(*base, TxnOutcome::Alone)),
                BatchRole::Data => {
                    fates.insert(*base, TxnOutcome::Open);
                    open.entry(given.producer).or_default().push(*base);
                }
                BatchRole::End(end) => {
                    for batch in open.remove(&given.producer).unwrap_or_default() {
                        fates.insert(batch, TxnOutcome::Ended(*base, end.committed));
                    }
                }
            }
        }
        fates
    }

    /// Checks the log bounds that the partition reports against the model.
    pub(super) fn judge(&mut self, bounds: &LogBounds) -> Result<(), String> {
        let (start, high_watermark) = (bounds.log_start.0, bounds.high_watermark.0);
        let undecided = |fate: &TxnOutcome| match fate {
            TxnOutcome::Open => true,
            TxnOutcome::Ended(marker, _) => *marker >= high_watermark,
            TxnOutcome::Alone => false,
        };
        let first = self.fates().into_iter().find(|(_, fate)| undecided(fate)).map(|(base, _)| base);
        let stable = first.map_or(high_watermark, |first| first.min(high_watermark)).max(start);
        if bounds.last_stable.0 != stable {
            return Err(format!("the last stable offset is told as {}, it is {stable}", bounds.last_stable));
        }
        if stable < self.stable && self.cutting.is_none() {
            return Err(format!("the last stable offset went from {} back to {stable}", self.stable));
        }
        self.stable = self.stable.max(stable);
        Ok(())
    }

    /// Checks the batches that a `read_committed` consumer received in `from..next` against the model.
    pub(super) fn judge_read(
        &mut self,
        from: i64,
        next: i64,
        seen: &[Seen],
        stable: i64,
    ) -> Result<(), String> {
        if next > stable {
            return Err(format!(
                "a read of committed records ends at {next}, and {stable} is the last stable offset"
            ));
        }
        let fates = self.fates();
        let counts =
            |base: &i64| matches!(fates.get(base), Some(TxnOutcome::Alone | TxnOutcome::Ended(_, true)));
        let within = self.given.iter().filter(|(base, given)| given.end > from && **base < next);
        let wanted: Vec<Seen> =
            within.filter(|(base, _)| counts(base)).map(|(base, given)| (*base, given.crc)).collect();
        if let Some((base, _)) = seen.iter().find(|seen| !wanted.contains(seen)) {
            return Err(format!("the batch at {base} was shown, which is {:?}", fates.get(base)));
        }
        if let Some((base, _)) = wanted.iter().find(|wanted| !seen.contains(wanted)) {
            return Err(format!("the batch at {base} counts, and was not shown in {from}..{next}"));
        }
        for (_, given) in self.given.range_mut(..next) {
            given.promised = true;
        }
        Ok(())
    }
}
