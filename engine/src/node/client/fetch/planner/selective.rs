//! Memory management for share fetches, which choose the batches to send after reading them.

use std::rc::Rc;

use base::CoreId;
use base::io::{Chunk, IO_BYTES_MAX, Loan, Runtime, Slice};
use bytes::Bytes;

use super::collect::SLICE_BYTES_MIN;
use super::state::FetchPlanner;
use crate::node::client::connection::leases::LeaseGuard;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::context::mailbox::message::CoreMessage;

/// A handle to record bytes in a buffer that another core owns.
type LentSlice<R> = <<R as Runtime>::Loan as Loan<Chunk<R>>>::Lent;

/// The origin of selected batches, which determines whether a response may keep their buffers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchSource {
    Memory,
    /// Buffers that the response must not keep. Either more disk reads may follow, and holding buffers while waiting
    /// for more could deadlock, or the consumer is slow.
    Transient,
    /// The last disk read of a fetch.
    FinalDiskRead,
}

/// The record bytes that one core contributes to a response.
pub(crate) struct SelectedRecords<R: Runtime> {
    pub(crate) pieces: Vec<RecordBytes<R>>,
    /// The memory budget charge for the log buffers that the selected records keep allocated.
    pub(crate) lease: LeaseGuard,
}

/// [`SelectedRecords`] in a form that can be sent to another core.
pub(crate) struct LentRecords<R: Runtime> {
    lender: CoreId,
    loan: Option<usize>,
    slices: Vec<LentSlice<R>>,
    /// One entry per run of record bytes: a heap copy, or `None` if the bytes are the next element of `slices`.
    copies: Vec<Option<Bytes>>,
}

impl<R: Runtime> FetchPlanner<R> {
    pub(in crate::node) fn empty_selection(&self) -> SelectedRecords<R> {
        SelectedRecords { pieces: Vec::new(), lease: self.leases.charge(0) }
    }

    /// Adds batches to a response. They stay in their buffers if the budget allows, and are copied otherwise.
    pub(in crate::node) async fn select(
        &self,
        slices: Vec<Slice<Chunk<R>>>,
        source: BatchSource,
        selected: &mut SelectedRecords<R>,
    ) {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let (pinned, allowed) = match source {
            BatchSource::Memory => (bytes, self.leases.allowance().saturating_sub(selected.lease.bytes())),
            BatchSource::Transient => (bytes, 0),
            BatchSource::FinalDiskRead => (slices.len() * IO_BYTES_MAX, self.leases.allowance_from_disk()),
        };
        let is_fragmented = slices.len() > 1 && bytes < slices.len() * SLICE_BYTES_MIN;
        if pinned <= allowed && !is_fragmented {
            selected.lease.grow(pinned);
            selected.pieces.extend(slices.into_iter().map(RecordBytes::Local));
        } else {
            selected.pieces.push(RecordBytes::Copied(self.copy_slices(&slices).await));
        }
    }

    /// Adds batches from the bucket to a response. They are copied, so that the response does not keep their block.
    pub(in crate::node) async fn select_remote(
        &self,
        slices: &[Slice<Bytes>],
        selected: &mut SelectedRecords<R>,
    ) {
        selected.pieces.push(RecordBytes::Copied(self.copy_slices(slices).await));
    }

    /// Lends records to another core, which must pass the result to [`Self::borrow_records`].
    pub(in crate::node) fn lend_records(&self, selected: SelectedRecords<R>) -> LentRecords<R> {
        let mut pinned = Vec::new();
        let split = |piece: RecordBytes<R>| match piece {
            RecordBytes::Local(slice) => {
                pinned.push(slice);
                None
            }
            RecordBytes::Copied(bytes) => Some(bytes),
            RecordBytes::Lent { .. } => unreachable!("a core lends only records that it has read itself"),
        };
        let copies = selected.pieces.into_iter().map(split).collect();
        let slices = pinned.iter().map(<R::Loan as Loan<_>>::lend).collect();
        let loan = (!pinned.is_empty()).then(|| {
            self.context.counters.loans.add(1);
            self.loans.borrow_mut().insert((pinned, selected.lease))
        });
        LentRecords { lender: self.context.id, loan, slices, copies }
    }

    /// Adds records that another core has lent to a response. The buffers return to that core when the records are
    /// dropped.
    pub(in crate::node) fn borrow_records(&self, lent: LentRecords<R>, selected: &mut SelectedRecords<R>) {
        let LentRecords { lender, loan, slices, copies } = lent;
        let loan = loan.map(|id| {
            let context = self.context.clone();
            let release = move || context.mailbox.send(lender, CoreMessage::Release(id));
            Rc::new(<R::Loan as Loan<_>>::new(slices, release))
        });
        let mut lent_count = 0;
        selected.pieces.extend(copies.into_iter().map(|copy| match copy {
            Some(bytes) => RecordBytes::Copied(bytes),
            None => {
                lent_count += 1;
                RecordBytes::Lent {
                    loan: loan.clone().expect("lent slices have a loan"),
                    index: lent_count - 1,
                }
            }
        }));
    }
}
