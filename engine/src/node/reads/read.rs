//! Reads for a fetch, here or lent by another core.

use std::rc::Rc;

use super::collect::{Found, Manner, Records};
use super::want::{Gave, Read, ReadWant};
use crate::base::CoreId;
use crate::io::{Chunk, Loan, Runtime, Slice};
use crate::log::index::AbortedTxn;
use crate::node::connection::leases::LeaseGuard;
use crate::node::connection::piece::Piece;
use crate::node::core::Core;
use crate::node::mailbox::mail::Mail;
use crate::shard::{Bounds, FetchError, Glance, Hot, Place};

/// Record bytes that another core holds.
type Lent<R> = <<R as Runtime>::Loan as Loan<Chunk<R>>>::Lent;

/// What a read on another core brings back.
struct Borrowed<R: Runtime> {
    loan: Option<usize>,
    slices: Vec<Lent<R>>,
    reads: Vec<Result<OfPartition, FetchError>>,
}

/// What was read of one partition, with the aborted transactions that touch it.
type OfPartition = (Bounds, Brought, Vec<AbortedTxn>);

/// Record bytes of one partition.
enum Brought {
    /// So many of the lent slices.
    Lent(usize),
    Copied(Vec<Vec<u8>>),
}

/// What one core gave.
pub struct Answer<R: Runtime> {
    /// Each partition that was asked for, in that order.
    pub reads: Vec<Result<Gave<R>, FetchError>>,
    /// What of it lies in this core's log memory.
    pub log: LeaseGuard,
}

impl<R: Runtime> Core<R> {
    /// Peeks at partitions of one core.
    pub async fn peek_all(
        self: &Rc<Self>,
        at: CoreId,
        places: Vec<Place>,
    ) -> Vec<Result<Glance, FetchError>> {
        self.call(at, move |core| async move { places.into_iter().map(|place| core.glance(place)).collect() })
            .await
    }

    /// Reads one partition of this core if it is in memory there: `None` where the disk must be asked.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_hot(
        &self,
        want: ReadWant,
        at_least_one: bool,
        pieces: &mut Vec<Piece<R>>,
    ) -> Result<Option<Read>, FetchError> {
        let start = pieces.len();
        let give = |slice| pieces.push(Piece::Own(slice));
        let limits = (want.bytes_max, at_least_one);
        match self.shard.read_hot(want.isolation, want.key, want.from, limits, give)? {
            (Hot::Served { bounds, bytes, .. }, aborted) => {
                Ok(Some(Read { bounds, pieces: start..pieces.len(), bytes, aborted }))
            }
            (Hot::Cold(_), _) => Ok(None),
        }
    }

    /// Reads partitions of one core, this one or another, each up to its own limit. What is not copied stays in the log's
    /// memory: here the lease that comes back is charged with it, and another core lends it.
    pub async fn read_at(self: &Rc<Self>, at: CoreId, wants: Vec<ReadWant>, manner: Manner) -> Answer<R> {
        let mut log = self.leases.charge(0);
        let reads = if at == self.id {
            self.read(&wants, manner, &mut log).await
        } else {
            self.borrow(at, wants, manner).await
        };
        Answer { reads, log }
    }

    async fn read(
        &self,
        wants: &[ReadWant],
        manner: Manner,
        lease: &mut LeaseGuard,
    ) -> Vec<Result<Gave<R>, FetchError>> {
        let pieces = |records| match records {
            Records::Kept(slices) => slices.into_iter().map(Piece::Own).collect(),
            Records::Copied(copies) => copied(copies),
        };
        let found = self.collect(wants, manner, lease).await.into_iter();
        let gave = |Found { bounds, records, aborted }| Gave { bounds, pieces: pieces(records), aborted };
        found.map(|read| read.map(gave)).collect()
    }

    async fn borrow(
        self: &Rc<Self>,
        at: CoreId,
        wants: Vec<ReadWant>,
        manner: Manner,
    ) -> Vec<Result<Gave<R>, FetchError>> {
        let borrowed = self.call(at, move |core| async move { core.lend(&wants, manner).await }).await;
        let loan = borrowed.loan.map(|id| {
            let core = self.clone();
            Rc::new(<R::Loan as Loan<_>>::new(borrowed.slices, move || {
                core.mailbox.send(at, Mail::Release(id))
            }))
        });
        let mut next = 0;
        let mut pieces = |brought| match brought {
            Brought::Copied(copies) => copied(copies),
            Brought::Lent(slices) => {
                let range = next..next + slices;
                next += slices;
                let piece = |index| Piece::Lent { loan: loan.clone().expect("slices are lent"), index };
                range.map(piece).collect()
            }
        };
        let reads = borrowed.reads.into_iter();
        let mut gave = |(bounds, brought, aborted)| Gave { bounds, pieces: pieces(brought), aborted };
        reads.map(|read| read.map(&mut gave)).collect()
    }

    async fn lend(&self, wants: &[ReadWant], manner: Manner) -> Borrowed<R> {
        let mut lease = self.leases.charge(0);
        let mut kept: Vec<Slice<Chunk<R>>> = Vec::new();
        let mut brought = |Found { bounds, records, aborted }| match records {
            Records::Kept(slices) => {
                let count = slices.len();
                kept.extend(slices);
                (bounds, Brought::Lent(count), aborted)
            }
            Records::Copied(copies) => (bounds, Brought::Copied(copies), aborted),
        };
        let found = self.collect(wants, manner, &mut lease).await.into_iter();
        let reads = found.map(|read| read.map(&mut brought)).collect();
        let slices: Vec<Lent<R>> = kept.iter().map(<R::Loan as Loan<_>>::lend).collect();
        let loan = (!kept.is_empty()).then(|| {
            self.counters.loans.add(1);
            self.loans.open.borrow_mut().insert((kept, lease))
        });
        Borrowed { loan, slices, reads }
    }
}

fn copied<R: Runtime>(copies: Vec<Vec<u8>>) -> Vec<Piece<R>> {
    let there = copies.into_iter().filter(|bytes| !bytes.is_empty());
    there.map(|bytes| Piece::Copied(Rc::new(bytes))).collect()
}
