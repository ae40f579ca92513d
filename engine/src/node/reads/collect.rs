//! Reads partitions of one core for a fetch.
//!
//! | where they are | what the answer holds |
//! |---|---|
//! | in memory | the log's own slices, as far as the budget for them goes; beyond it copies |
//! | on the disk, one partition alone | the memory that it was read into, up to [`STEP_BYTES`]; beyond it copies |
//! | on the disk, beside others | copies |
//!
//! Reads from the disk wait for memory that all readers of the core share. Who kept some of it for an answer and
//! waited for more could wait for ever beside others like him, so a read of several gives it back once its records are
//! copied. Room for the copies was taken before the first read, by the core that answers.

use std::cell::{Cell, RefCell};

use futures_util::future::join_all;
use smallvec::SmallVec;

use super::want::ReadWant;
use crate::io::{Chunk, IO_BYTES_MAX, Runtime, Slice};
use crate::log::index::AbortedTxn;
use crate::node::connection::leases::LeaseGuard;
use crate::node::core::Core;
use crate::shard::{Bounds, FetchError, Hot, Isolation};

/// Partitions that one fetch reads from a core's disk at the same time.
const LANES: usize = 16;

/// The most that is read of a partition before it is copied, in bytes: a larger batch comes in one piece.
pub(crate) const STEP_BYTES: usize = 1024 * 1024;

/// Batches that are smaller in the mean, in bytes, are copied: a row of tiny slices costs more.
const SLICE_BYTES_MIN: usize = 2 * 1024;

/// What a read may do.
#[derive(Clone, Copy, Debug)]
pub struct Manner {
    /// The first partition gives a batch whatever its size, if that is in memory or the partition is alone.
    pub whole: bool,
    /// It is the only partition that its fetch reads until the answer is sent, or what it holds is copied.
    pub alone: bool,
}

/// What was found of one partition.
pub(crate) struct Found<R: Runtime> {
    /// The bounds when the read began.
    pub(crate) bounds: Bounds,
    pub(crate) records: Records<R>,
    /// The aborted transactions that touch them, for who reads committed ones.
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// Whole batches, in order.
pub(crate) enum Records<R: Runtime> {
    /// Where they lie.
    Kept(SmallVec<[Slice<Chunk<R>>; 4]>),
    Copied(Vec<Vec<u8>>),
}

/// What they lie in, at most, bytes: a slice holds all that was read with it.
fn memory_of<C>(slices: &[Slice<C>]) -> usize {
    slices.len() * IO_BYTES_MAX
}

async fn copy<R: Runtime>(core: &Core<R>, slices: &[Slice<Chunk<R>>]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
    for slice in slices {
        let work = core.begin_work();
        bytes.extend_from_slice(slice);
        core.fair(work).await;
    }
    bytes
}

impl<R: Runtime> Core<R> {
    /// Reads partitions of this core, each up to its own limit. `lease` is charged with what the answer keeps of the
    /// log's memory.
    pub(crate) async fn collect(
        &self,
        wants: &[ReadWant],
        manner: Manner,
        lease: &mut LeaseGuard,
    ) -> Vec<Result<Found<R>, FetchError>> {
        let mut allowed = self.leases.allowance();
        let mut found = Vec::with_capacity(wants.len());
        for (place, want) in wants.iter().enumerate() {
            found.push(self.collect_hot(want, manner.whole && place == 0, &mut allowed, lease).await);
        }
        let cold: Vec<usize> = (0..wants.len()).filter(|&place| found[place].is_none()).collect();
        if let ([place], true) = (&cold[..], manner.alone) {
            let kept_max = self.leases.allowance_from_disk();
            let read = self.collect_cold(&wants[*place], manner.whole, kept_max).await;
            if let Ok(Found { records: Records::Kept(slices), .. }) = &read {
                lease.grow(memory_of(slices));
            }
            found[*place] = Some(read);
        } else {
            let (next, found) = (Cell::new(0), RefCell::new(&mut found));
            let lane = async || {
                while let Some(&place) = cold.get(next.replace(next.get() + 1)) {
                    let read = self.collect_cold(&wants[place], false, 0).await;
                    found.borrow_mut()[place] = Some(read);
                }
            };
            join_all((0..LANES.min(cold.len())).map(|_| lane())).await;
        }
        found.into_iter().map(|read| read.expect("each was read")).collect()
    }

    /// Makes an error retriable if another replica may have the records. Consumers stop or reset their offset on the original.
    fn consumer_error(&self, want: &ReadWant, error: FetchError) -> FetchError {
        match error {
            FetchError::Fenced(range) if self.expects_repair(want.key, &range) => {
                FetchError::Repairing(range)
            }
            FetchError::OutOfRange(bounds)
                if want.from >= bounds.log_start && self.may_lack_log_end(want.key) =>
            {
                FetchError::Moved
            }
            error => error,
        }
    }

    /// What is in memory; `None` where the disk must be asked.
    async fn collect_hot(
        &self,
        want: &ReadWant,
        whole: bool,
        allowed: &mut usize,
        lease: &mut LeaseGuard,
    ) -> Option<Result<Found<R>, FetchError>> {
        let mut slices = SmallVec::new();
        let (limits, give) = ((want.bytes_max, whole), |slice| slices.push(slice));
        let (bounds, bytes, aborted) =
            match self.shard.read_hot(want.isolation, want.key, want.from, limits, give) {
                Err(error) => return Some(Err(self.consumer_error(want, error))),
                Ok((Hot::Cold(_), _)) => return None,
                Ok((Hot::Served { bounds, bytes, .. }, aborted)) => (bounds, bytes, aborted),
            };
        // Nobody took room for copies of a batch that is above its limit.
        let keep = bytes > want.bytes_max
            || (bytes <= *allowed && bytes >= slices.len() * SLICE_BYTES_MIN)
            || slices.len() <= 1 && bytes <= *allowed;
        let records = if keep {
            *allowed = allowed.saturating_sub(bytes);
            lease.grow(bytes);
            Records::Kept(slices)
        } else {
            Records::Copied(vec![copy(self, &slices).await])
        };
        Some(Ok(Found { bounds, records, aborted }))
    }

    /// Reads on, from the disk at first, until the limit is reached or nothing more is there. All of it is kept where it was
    /// read to if it takes `kept_max` bytes of memory at most and came at once; so is a batch above the limit.
    async fn collect_cold(
        &self,
        want: &ReadWant,
        whole: bool,
        kept_max: usize,
    ) -> Result<Found<R>, FetchError> {
        let (mut next, mut left, mut step) = (want.from, want.bytes_max, STEP_BYTES);
        let mut copies = Vec::new();
        let mut bounds = None;
        let mut aborted = Vec::new();
        loop {
            step = step.min(left);
            let at_least_one = whole && copies.is_empty();
            let read = match want.isolation {
                Isolation::ReadUncommitted => self.shard.read(want.key, next, step, at_least_one).await,
                Isolation::ReadCommitted => {
                    self.shard.read_committed(want.key, next, step, at_least_one).await
                }
            };
            let fetched = match read {
                Ok(fetched) => fetched,
                // The next fetch begins there, and is told.
                Err(_) if !copies.is_empty() => break,
                Err(error) => return Err(self.consumer_error(want, error)),
            };
            // The last read may have seen more than the first: the answer says how far all of it goes.
            let bounds = *bounds.insert(fetched.bounds);
            let covers = step >= left;
            if fetched.bytes == 0 && fetched.full && !covers {
                step *= 2;
                continue;
            }
            let from = std::mem::replace(&mut next, fetched.next);
            // What began before this read touches the one before too, which has named it, whenever it ended.
            aborted
                .extend(fetched.aborted.into_iter().filter(|more| copies.is_empty() || more.first >= from));
            left = left.saturating_sub(fetched.bytes);
            // A read also ends where its segment does.
            let last = (fetched.full && covers)
                || fetched.bytes == 0
                || next >= fetched.bounds.end_for(want.isolation);
            let keep = (last && memory_of(&fetched.slices) <= kept_max) || fetched.bytes > want.bytes_max;
            if keep && copies.is_empty() {
                return Ok(Found { bounds, records: Records::Kept(fetched.slices), aborted });
            }
            copies.push(copy(self, &fetched.slices).await);
            if last {
                break;
            }
        }
        let bounds = bounds.expect("something was read");
        Ok(Found { bounds, records: Records::Copied(copies), aborted })
    }
}
