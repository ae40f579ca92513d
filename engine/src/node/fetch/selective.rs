//! Memory management for share fetches, which choose the batches to send after reading them.

use std::rc::Rc;

use base::CoreId;
use base::io::{Chunk, Loan, Runtime, Slice};

use super::collect::{SLICE_BYTES_MIN, pinned_bytes};
use super::read::LentSlice;
use super::state::FetchPlanner;
use crate::node::connection::leases::LeaseGuard;
use crate::node::connection::piece::RecordBytes;
use crate::node::mailbox::message::CoreMessage;

/// The origin of selected batches, which determines whether a response may keep their buffers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BatchSource {
    Memory,
    /// A disk read that other reads may follow. Holding its buffers while waiting for more could deadlock.
    Disk,
    /// The last disk read of a fetch.
    FinalDiskRead,
}

/// The record bytes that one core contributes to a response.
pub(crate) struct SelectedRecords<R: Runtime> {
    pub(crate) pieces: Vec<RecordBytes<R>>,
    /// The charge for the log buffers that the pieces pin.
    pub(crate) lease: LeaseGuard,
}

/// [`SelectedRecords`] in a form that can be sent to another core.
pub(crate) struct LentRecords<R: Runtime> {
    lender: CoreId,
    loan: Option<usize>,
    slices: Vec<LentSlice<R>>,
    /// For each piece, its copy, or `None` for the next of `slices`.
    copies: Vec<Option<Vec<u8>>>,
}

impl<R: Runtime> FetchPlanner<R> {
    pub(in crate::node) fn empty_selection(&self) -> SelectedRecords<R> {
        SelectedRecords { pieces: Vec::new(), lease: self.leases.charge(0) }
    }

    /// Reserves memory for copying up to `bytes` into a response, waiting for it if necessary.
    pub(in crate::node) async fn reserve_copies(&self, bytes: usize) -> LeaseGuard {
        match self.copy_budget.try_reserve(bytes) {
            Some(reservation) => reservation,
            None => {
                self.context.counters.fetch_lease_waits.add(1);
                self.copy_budget.reserve(bytes).await
            }
        }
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
            BatchSource::Disk => (bytes, 0),
            BatchSource::FinalDiskRead => (pinned_bytes(&slices), self.leases.allowance_from_disk()),
        };
        let is_fragmented = slices.len() > 1 && bytes < slices.len() * SLICE_BYTES_MIN;
        // No memory is reserved for copying a batch that is larger than any response.
        let is_oversized = source != BatchSource::Disk && bytes > self.copy_budget.response_bytes_max();
        if is_oversized || pinned <= allowed && !is_fragmented {
            selected.lease.grow(pinned);
            selected.pieces.extend(slices.into_iter().map(RecordBytes::Local));
        } else {
            selected.pieces.push(RecordBytes::Copied(Rc::new(self.copy_slices(&slices).await)));
        }
    }

    /// Lends records to another core, which must pass the result to [`Self::borrow_records`].
    pub(in crate::node) fn lend_records(&self, selected: SelectedRecords<R>) -> LentRecords<R> {
        let mut pinned = Vec::new();
        let split = |piece: RecordBytes<R>| match piece {
            RecordBytes::Local(slice) => {
                pinned.push(slice);
                None
            }
            RecordBytes::Copied(bytes) => Some(Rc::unwrap_or_clone(bytes)),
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

    /// Adds another core's records to a response. Dropping the pieces ends the loan.
    pub(in crate::node) fn borrow_records(&self, lent: LentRecords<R>, selected: &mut SelectedRecords<R>) {
        let LentRecords { lender, loan, slices, copies } = lent;
        let loan = loan.map(|id| {
            let context = self.context.clone();
            let release = move || context.mailbox.send(lender, CoreMessage::Release(id));
            Rc::new(<R::Loan as Loan<_>>::new(slices, release))
        });
        let mut lent_count = 0;
        selected.pieces.extend(copies.into_iter().map(|copy| match copy {
            Some(bytes) => RecordBytes::Copied(Rc::new(bytes)),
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
