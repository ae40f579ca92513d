//! Reports every change of a partition's readable range to its observers.
//!
//! No code that changes a log has to remember this. The table records which observed partitions were borrowed mutably,
//! and compares their summaries when the borrow ends. An observer therefore learns of a change before any task can act
//! on it, for example by acknowledging a batch.

use base::io::Disk;
use base::{LeaderEpoch, Offset};
use smallvec::SmallVec;

use crate::partition::hosted::Partition;
use crate::shard::read::fetched::LogBounds;

/// The state of a log that decides the response to a fetch at its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogSummary {
    /// The readable range and the leader epoch.
    pub bounds: LogBounds,
    /// The leader epoch of the last batch.
    pub last_batch_epoch: Option<LeaderEpoch>,
    /// Whether the log may contain transactions.
    pub has_transactions: bool,
    /// Whether acknowledged records may be missing at the end of the log, so that a fetch there fails.
    pub is_end_lost: bool,
}

impl LogSummary {
    pub(super) fn of<D: Disk>(partition: &Partition<D>) -> LogSummary {
        LogSummary {
            bounds: LogBounds::of(partition),
            last_batch_epoch: partition.epochs().latest(),
            has_transactions: partition.producers().has_transactions(),
            is_end_lost: partition.is_end_lost(),
        }
    }
}

/// The batches between the previous and the current high watermark.
#[derive(Clone, Copy)]
pub struct CommittedBatches<'a> {
    /// The previous high watermark.
    pub from: Offset,
    /// Returns the size of the batches, or 0 if they are not in memory.
    pub bytes: &'a dyn Fn() -> usize,
    /// Returns a copy of the batches.
    pub copy: &'a dyn Fn() -> Vec<u8>,
}

/// Receives the changes of one partition. It is called while the table is borrowed, so it must not call the shard.
pub trait LogObserver {
    /// Whether the observer can be dropped.
    fn is_cancelled(&self) -> bool;

    /// Reports the new summary, or `None` if the partition has left the shard, which ends the observation. `committed`
    /// is set if the high watermark has advanced.
    fn on_change(&self, summary: Option<LogSummary>, committed: Option<CommittedBatches<'_>>);
}

struct ObservedLog {
    reported: LogSummary,
    observers: SmallVec<[Box<dyn LogObserver>; 1]>,
    is_touched: bool,
}

impl ObservedLog {
    #[inline]
    fn report(&mut self, summary: Option<LogSummary>, committed: Option<CommittedBatches<'_>>) {
        self.observers.retain(|observer| !observer.is_cancelled());
        self.observers.iter().for_each(|observer| observer.on_change(summary, committed));
    }

    fn report_if_changed<D: Disk>(&mut self, partition: &Partition<D>) {
        let summary = LogSummary::of(partition);
        if summary == self.reported {
            return;
        }
        let from = std::mem::replace(&mut self.reported, summary).bounds.high_watermark;
        let end = summary.bounds.high_watermark;
        let batches = || partition.tail().iter_from(from).take_while(move |batch| batch.last_offset < end);
        let bytes = || batches().map(|batch| batch.bytes as usize).sum();
        let copy = || {
            let mut records = Vec::with_capacity(bytes());
            batches().flat_map(|batch| &batch.slices).for_each(|slice| records.extend_from_slice(slice));
            records
        };
        self.report(
            Some(summary),
            (from < end).then_some(CommittedBatches { from, bytes: &bytes, copy: &copy }),
        );
    }
}

/// The observed partitions of a table.
#[derive(Default)]
pub(super) struct ObservedLogs {
    by_slot: Vec<Option<Box<ObservedLog>>>,
    /// The observed slots that the current borrow may have changed, without duplicates.
    touched: Vec<u32>,
}

impl ObservedLogs {
    #[inline]
    pub(super) fn touch(&mut self, slot: u32) {
        if let Some(Some(log)) = self.by_slot.get_mut(slot as usize)
            && !std::mem::replace(&mut log.is_touched, true)
        {
            self.touched.push(slot);
        }
    }

    pub(super) fn touch_all(&mut self) {
        (0..self.by_slot.len() as u32).for_each(|slot| self.touch(slot));
    }

    #[inline]
    pub(super) fn has_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    #[inline(never)]
    pub(super) fn report_touched<D: Disk>(&mut self, partitions: &[Option<Box<Partition<D>>>]) {
        for slot in self.touched.drain(..) {
            let observed = &mut self.by_slot[slot as usize];
            let log = observed.as_mut().expect("only observed slots are touched");
            log.is_touched = false;
            let partition = partitions[slot as usize].as_deref();
            match partition {
                Some(partition) => log.report_if_changed(partition),
                None => log.report(None, None),
            }
            if partition.is_none() || log.observers.is_empty() {
                *observed = None;
            }
        }
    }

    /// Adds an observer of the partition in `slot`, whose current summary is `reported`.
    pub(super) fn add(&mut self, slot: usize, reported: LogSummary, observer: Box<dyn LogObserver>) {
        let by_slot = &mut self.by_slot;
        by_slot.resize_with(by_slot.len().max(slot + 1), || None);
        let log = by_slot[slot].get_or_insert_with(|| {
            Box::new(ObservedLog { reported, observers: SmallVec::new(), is_touched: false })
        });
        log.observers.retain(|observer| !observer.is_cancelled());
        log.observers.push(observer);
    }

    pub(super) fn last_reported(&self, slot: u32) -> Option<LogSummary> {
        Some(self.by_slot.get(slot as usize)?.as_ref()?.reported)
    }

    pub(super) fn report_again(&mut self, slot: u32) {
        if let Some(Some(log)) = self.by_slot.get_mut(slot as usize) {
            log.report(Some(log.reported), None);
        }
    }
}
