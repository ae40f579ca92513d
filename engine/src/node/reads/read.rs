//! Runs a fetch's reads on the core that hosts the partitions. Another core lends its buffers instead of copying them.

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

/// A handle to record bytes in a buffer that another core owns.
type Lent<R> = <<R as Runtime>::Loan as Loan<Chunk<R>>>::Lent;

/// The result of a read on another core.
struct Borrowed<R: Runtime> {
    loan: Option<usize>,
    slices: Vec<Lent<R>>,
    reads: Vec<Result<OfPartition, FetchError>>,
}

/// The bounds, records and overlapping aborted transactions of a partition that was read on another core.
type OfPartition = (Bounds, Brought, Vec<AbortedTxn>);

/// The records of a partition that was read on another core.
enum Brought {
    /// The number of consecutive lent slices that belong to the partition.
    Lent(usize),
    Copied(Vec<Vec<u8>>),
}

/// The results of a fetch's reads on one core.
pub struct Answer<R: Runtime> {
    /// One result for each requested partition, in request order.
    pub reads: Vec<Result<Gave<R>, FetchError>>,
    /// The lease for the calling core's log buffers that the results pin.
    pub log: LeaseGuard,
}

impl<R: Runtime> Core<R> {
    /// Peeks at partitions of one core.
    pub async fn peek_all(
        self: &Rc<Self>,
        at: CoreId,
        positions: Vec<Place>,
    ) -> Vec<Result<Glance, FetchError>> {
        self.call(at, move |core| async move {
            positions.into_iter().map(|position| core.glance(position)).collect()
        })
        .await
    }

    /// Reads a partition of this core from memory into `pieces`. Returns `None` if the records must be read from disk.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn read_hot(
        &self,
        request: ReadWant,
        at_least_one: bool,
        pieces: &mut Vec<Piece<R>>,
    ) -> Result<Option<Read>, FetchError> {
        let start = pieces.len();
        let push = |slice| pieces.push(Piece::Own(slice));
        let limits = (request.bytes_max, at_least_one);
        match self.shard.read_hot(request.isolation, request.key, request.from, limits, push)? {
            (Hot::Served { bounds, bytes, .. }, aborted) => {
                Ok(Some(Read { bounds, pieces: start..pieces.len(), bytes, aborted }))
            }
            (Hot::Cold(_), _) => Ok(None),
        }
    }

    /// Reads partitions on core `at`, each up to its own limit. Records that are not copied stay in the
    /// log's buffers. Local buffers are charged to the returned lease, and another core's buffers are on
    /// loan until the pieces are dropped.
    pub async fn read_at(self: &Rc<Self>, at: CoreId, requests: Vec<ReadWant>, options: Manner) -> Answer<R> {
        let mut lease = self.leases.charge(0);
        let reads = if at == self.id {
            self.read(&requests, options, &mut lease).await
        } else {
            self.borrow(at, requests, options).await
        };
        Answer { reads, log: lease }
    }

    async fn read(
        &self,
        requests: &[ReadWant],
        options: Manner,
        lease: &mut LeaseGuard,
    ) -> Vec<Result<Gave<R>, FetchError>> {
        let pieces = |records| match records {
            Records::Kept(slices) => slices.into_iter().map(Piece::Own).collect(),
            Records::Copied(copies) => copied(copies),
        };
        let collected = self.collect(requests, options, lease).await.into_iter();
        let to_result =
            |Found { bounds, records, aborted }| Gave { bounds, pieces: pieces(records), aborted };
        collected.map(|read| read.map(to_result)).collect()
    }

    async fn borrow(
        self: &Rc<Self>,
        at: CoreId,
        requests: Vec<ReadWant>,
        options: Manner,
    ) -> Vec<Result<Gave<R>, FetchError>> {
        let borrowed = self.call(at, move |core| async move { core.lend(&requests, options).await }).await;
        let loan = borrowed.loan.map(|id| {
            let core = self.clone();
            Rc::new(<R::Loan as Loan<_>>::new(borrowed.slices, move || {
                core.mailbox.send(at, Mail::Release(id))
            }))
        });
        let mut next = 0;
        let mut pieces = |records| match records {
            Brought::Copied(copies) => copied(copies),
            Brought::Lent(slices) => {
                let range = next..next + slices;
                next += slices;
                let piece =
                    |index| Piece::Lent { loan: loan.clone().expect("lent slices have a loan"), index };
                range.map(piece).collect()
            }
        };
        let reads = borrowed.reads.into_iter();
        let mut to_result = |(bounds, records, aborted)| Gave { bounds, pieces: pieces(records), aborted };
        reads.map(|read| read.map(&mut to_result)).collect()
    }

    async fn lend(&self, requests: &[ReadWant], options: Manner) -> Borrowed<R> {
        let mut lease = self.leases.charge(0);
        let mut pinned: Vec<Slice<Chunk<R>>> = Vec::new();
        let mut to_remote = |Found { bounds, records, aborted }| match records {
            Records::Kept(slices) => {
                let count = slices.len();
                pinned.extend(slices);
                (bounds, Brought::Lent(count), aborted)
            }
            Records::Copied(copies) => (bounds, Brought::Copied(copies), aborted),
        };
        let collected = self.collect(requests, options, &mut lease).await.into_iter();
        let reads = collected.map(|read| read.map(&mut to_remote)).collect();
        let slices: Vec<Lent<R>> = pinned.iter().map(<R::Loan as Loan<_>>::lend).collect();
        let loan = (!pinned.is_empty()).then(|| {
            self.counters.loans.add(1);
            self.loans.open.borrow_mut().insert((pinned, lease))
        });
        Borrowed { loan, slices, reads }
    }
}

fn copied<R: Runtime>(copies: Vec<Vec<u8>>) -> Vec<Piece<R>> {
    let non_empty = copies.into_iter().filter(|bytes| !bytes.is_empty());
    non_empty.map(|bytes| Piece::Copied(Rc::new(bytes))).collect()
}
