//! Reports every change of a partition's readable range to its observers.
//!
//! No code that changes a log has to remember this. The table records which observed partitions were borrowed mutably,
//! and compares their summaries when the borrow ends. An observer therefore learns of a change before any task can act
//! on it, for example by acknowledging a batch.

use std::cell::RefMut;
use std::ops::{Deref, DerefMut};

use base::io::Disk;
use base::{LeaderEpoch, Offset, PartitionKey};

use super::state::{PartitionTable, Partitions};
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
}

impl LogSummary {
    fn of<D: Disk>(partition: &Partition<D>) -> LogSummary {
        LogSummary {
            bounds: LogBounds::of(partition),
            last_batch_epoch: partition.epochs().latest(),
            has_transactions: partition.producers().has_transactions(),
        }
    }
}

/// The batches between the previous and the current high watermark.
#[derive(Clone, Copy)]
pub struct CommittedBatches<'a> {
    /// The previous high watermark.
    pub from: Offset,
    /// The size of the batches.
    pub bytes: usize,
    /// Returns a copy of the batches.
    pub copy: &'a dyn Fn() -> Vec<u8>,
}

/// Receives the changes of one partition. It is called while the table is borrowed, so it must not call the shard.
pub trait LogObserver {
    /// Whether the observer can be dropped.
    fn is_cancelled(&self) -> bool;

    /// Reports the new summary, or `None` if the partition has left the shard, which ends the observation. `committed`
    /// is set if the high watermark has advanced over batches that are in memory.
    fn on_change(&self, summary: Option<LogSummary>, committed: Option<CommittedBatches<'_>>);
}

struct ObservedLog {
    reported: LogSummary,
    observers: Vec<Box<dyn LogObserver>>,
    is_touched: bool,
}

impl ObservedLog {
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
        let bytes = batches().map(|batch| batch.bytes as usize).sum();
        let copy = || {
            let mut records = Vec::with_capacity(bytes);
            batches().flat_map(|batch| &batch.slices).for_each(|slice| records.extend_from_slice(slice));
            records
        };
        self.report(Some(summary), (bytes > 0).then_some(CommittedBatches { from, bytes, copy: &copy }));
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
}

/// A mutable borrow of the partitions, which reports their changes when it ends.
pub(in crate::shard) struct PartitionsMut<'a, D: Disk>(pub(super) RefMut<'a, Partitions<D>>);

impl<D: Disk> Deref for PartitionsMut<'_, D> {
    type Target = Partitions<D>;

    fn deref(&self) -> &Partitions<D> {
        &self.0
    }
}

impl<D: Disk> DerefMut for PartitionsMut<'_, D> {
    fn deref_mut(&mut self) -> &mut Partitions<D> {
        &mut self.0
    }
}

impl<D: Disk> Drop for PartitionsMut<'_, D> {
    #[inline]
    fn drop(&mut self) {
        if !self.observed.touched.is_empty() {
            self.report_touched();
        }
    }
}

impl<D: Disk> Partitions<D> {
    #[inline(never)]
    fn report_touched(&mut self) {
        for slot in self.observed.touched.drain(..) {
            let observed = &mut self.observed.by_slot[slot as usize];
            let log = observed.as_mut().expect("only observed slots are touched");
            log.is_touched = false;
            let partition = self.partitions[slot as usize].as_deref();
            match partition {
                Some(partition) => log.report_if_changed(partition),
                None => log.report(None, None),
            }
            if partition.is_none() || log.observers.is_empty() {
                *observed = None;
            }
        }
    }

    /// Asserts that the observers of a partition know its current summary.
    pub(super) fn check_observed(&self, partition: &Partition<D>) {
        let key = partition.key();
        if let Some(Some(log)) = self.slot(key).and_then(|slot| self.observed.by_slot.get(slot as usize)) {
            assert_eq!(log.reported, LogSummary::of(partition), "{key} changed without notifying observers");
        }
    }
}

impl<D: Disk> PartitionTable<D> {
    /// Reports a partition's later changes to `observer`. Returns the current summary, or `None` if the shard does not
    /// host the partition.
    pub fn observe(&self, key: PartitionKey, observer: Box<dyn LogObserver>) -> Option<LogSummary> {
        let mut table = self.borrow_mut();
        let (slot, reported) = (table.slot(key)? as usize, LogSummary::of(table.by_key(key)?));
        let by_slot = &mut table.observed.by_slot;
        by_slot.resize_with(by_slot.len().max(slot + 1), || None);
        let log = by_slot[slot].get_or_insert_with(|| {
            Box::new(ObservedLog { reported, observers: Vec::new(), is_touched: false })
        });
        log.observers.retain(|observer| !observer.is_cancelled());
        log.observers.push(observer);
        Some(reported)
    }

    /// Reports a partition's summary again, because records have become readable outside the local log.
    pub fn wake_observers(&self, key: PartitionKey) {
        let mut table = self.borrow_mut();
        let Some(slot) = table.slot(key) else { return };
        if let Some(Some(log)) = table.observed.by_slot.get_mut(slot as usize) {
            log.report(Some(log.reported), None);
        }
    }

    /// Counts `bytes` that a fetch has read from a copy of [`CommittedBatches`].
    pub fn count_read_of_copy(&self, bytes: usize) {
        self.env.stats().bytes_out += bytes as u64;
    }
}
