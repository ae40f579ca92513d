//! Reads whole journal pages through the record cache when several partitions need them.
//!
//! The batches of all partitions are interleaved in the journal. Reading them one by one exhausts a volume's IOPS long
//! before its bandwidth, while whole pages would make the reader of a single partition read all the others too.

use std::cell::RefCell;
use std::ops::Range;

use base::io::{Disk, DiskResult};
use base::{PartitionKey, Site, buggify};
use futures_util::future::join_all;

use super::locate::FileBatches;
use super::read::{JournalRead, plan_reads};
use super::readers::{DISTANCE_MAX, Reader};
use super::state::Backlog;
use crate::partition::deferred::{DeferredRange, JournalAddress};
use crate::shard::cache::key::PAGE_BYTES;
use crate::shard::scheduler::load::OPERATION_BYTES;

/// Journal pages get 1/N of the cache's capacity for pages. The segment pages that are assembled from them take the
/// rest.
const WINDOW_DIVISOR: usize = 2;

/// A cache that holds fewer bytes of pages would evict them before their use. A consumer with default settings reads
/// 16 MiB of journal pages in one fetch of 16 partitions, and assembles as much from them.
const CAPACITY_MIN: usize = 32 << 20;

impl<D: Disk> Backlog<D> {
    /// Marks those of a fetch's `reads` that should use whole pages.
    pub(super) fn share_pages(
        &self,
        (key, range): (PartitionKey, &DeferredRange),
        found: &FileBatches,
        reads: &mut [JournalRead],
    ) {
        let incarnation = found.incarnation;
        let state = self.state.borrow();
        let Some(file) = state.files.get(&incarnation) else { return };
        let file_bytes = file.covered_bytes.unwrap_or(self.env.settings().journal_bytes);
        let is_cheaper =
            self.record_reader((key, range), found, file_bytes) || buggify(Site::ShareJournalPages);
        let may_load = |number: u64| {
            // Frames are acknowledged in order, so the bytes before a deferred batch no longer change.
            let end = JournalAddress { incarnation, position: (number + 1) * PAGE_BYTES };
            is_cheaper && !file.has_read_errors && (end <= range.last || file.covered_bytes.is_some())
        };
        let first_page = self.cache.journal_page(incarnation, 0);
        for read in reads.iter_mut() {
            read.is_shared = pages(read)
                .all(|number| may_load(number) || self.cache.has_page(first_page.with_number(number)));
        }
    }

    /// Records the read of `found`, and returns whether whole pages cost less than separate reads.
    fn record_reader(
        &self,
        (key, range): (PartitionKey, &DeferredRange),
        found: &FileBatches,
        file_bytes: u64,
    ) -> bool {
        let capacity = self.cache.page_capacity();
        if capacity < CAPACITY_MIN {
            return false;
        }
        let FileBatches { incarnation, batches, range_bytes } = found;
        let (first, last) = (batches[0], batches[batches.len() - 1]);
        let reads = plan_reads(batches, &(first.position.into()..last.end()));
        let read_cost: usize = reads.iter().map(|read| read.bytes().max(OPERATION_BYTES)).sum();
        let cost_per_byte = read_cost as f64 / (last.end() - u64::from(first.position)).max(1) as f64;
        // The range's share of the part of the file that it spans.
        let within =
            |address: JournalAddress| (address.incarnation == *incarnation).then_some(address.position);
        let spanned =
            within(range.last).unwrap_or(file_bytes).saturating_sub(within(range.first).unwrap_or(0));
        let share = *range_bytes as f64 / (spanned + PAGE_BYTES) as f64;
        let address = |position| JournalAddress { incarnation: *incarnation, position };
        let end = address(last.journal_position + u64::from(last.bytes));
        let reader = Reader { key, end, cost: cost_per_byte * share, at: self.env.disk.now() };
        let nearby = self.address_before(end, DISTANCE_MAX)..self.address_after(end, DISTANCE_MAX);
        let window = DISTANCE_MAX.min((capacity / WINDOW_DIVISOR) as u64);
        let approaching =
            self.address_before(end, window)..address(first.journal_position.midpoint(end.position));
        self.readers.borrow_mut().record(reader, nearby, approaching)
    }

    /// Goes back by about `bytes` through the retained files, whose incarnations are not consecutive.
    fn address_before(&self, from: JournalAddress, bytes: u64) -> JournalAddress {
        let (file_bytes, state) = (self.env.settings().journal_bytes, self.state.borrow());
        let files = bytes.saturating_sub(from.position).div_ceil(file_bytes);
        let found = state.files.range(..=from.incarnation).nth_back(files as usize);
        let incarnation = found.map_or(0, |(incarnation, _)| *incarnation);
        JournalAddress { incarnation, position: files * file_bytes + from.position - bytes }
    }

    /// The opposite of [`Self::address_before`].
    fn address_after(&self, from: JournalAddress, bytes: u64) -> JournalAddress {
        let (file_bytes, state) = (self.env.settings().journal_bytes, self.state.borrow());
        let found =
            state.files.range(from.incarnation..).nth(((from.position + bytes) / file_bytes) as usize);
        let incarnation = found.map_or(u64::MAX, |(incarnation, _)| *incarnation);
        JournalAddress { incarnation, position: (from.position + bytes) % file_bytes }
    }

    /// Copies the data of `read` from whole pages to `out`, and returns the number of bytes copied.
    pub(super) async fn copy_from_pages(
        &self,
        (incarnation, file): (u64, &D::File),
        read: &JournalRead,
        out: &RefCell<&mut [u8]>,
    ) -> DiskResult<usize> {
        // The caller repeats a read that overlaps the release of a file.
        if !self.state.borrow().files.contains_key(&incarnation) {
            return Ok(0);
        }
        let first_page = self.cache.journal_page(incarnation, 0);
        // Each page is dropped as soon as it is copied, because it may hold pool memory that the other page waits for.
        let copies = pages(read).map(|number| async move {
            let page = self.cache.read_page(first_page.with_number(number), file).await;
            let page = page.inspect_err(|_| self.record_read_error(incarnation))?;
            Ok(read.copy_at(number * PAGE_BYTES, &page, &mut out.borrow_mut()))
        });
        join_all(copies).await.into_iter().sum()
    }
}

/// Returns the numbers of the one or two pages that a read touches.
fn pages(read: &JournalRead) -> Range<u64> {
    read.blocks.start / PAGE_BYTES..read.blocks.end.div_ceil(PAGE_BYTES)
}
