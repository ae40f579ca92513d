//! Chooses the order in which a fetch reads its partitions, and divides the response's byte budget among them.

use std::rc::{Rc, Weak};

use base::PartitionKey;
use base::io::Runtime;
use metadata::security::ClientIdentity;
use storage::shard::Isolation;

use super::charge::FetchCharge;
use super::target::FetchTarget;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::fetch::session::Session;
use crate::node::context::catalog::Catalog;
use crate::node::context::limits::FETCH_REUSED_PARTITIONS_MAX;

/// Whether a fetch is sessionless, opens a session or continues one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FetchSessionMode {
    /// A full fetch without a session.
    Sessionless,
    /// A full fetch that opens a session, if the session cache has capacity.
    NewSession,
    /// An incremental fetch within an existing session.
    Incremental {
        /// The session ID.
        id: i32,
        /// The session epoch of this request.
        epoch: i32,
    },
}

/// The inputs of a partition's fetch result other than its log and its fetch parameters.
pub(crate) struct FetchView {
    pub(crate) id: u64,
    /// The metadata, which includes the ACLs and the broker's settings.
    pub(crate) catalog: Weak<Catalog>,
    pub(crate) caller: Rc<ClientIdentity>,
    pub(crate) supports_followers: bool,
    pub(crate) rack: Option<String>,
    pub(crate) isolation: Isolation,
}

/// The state and the buffers that successive fetches on one connection reuse.
pub(crate) struct FetchScratch<R: Runtime> {
    /// The partitions of the latest full fetch, unless it opened a session.
    pub(crate) listed: Session,
    pub(crate) view: Option<FetchView>,
    pub(crate) charge: Option<FetchCharge>,
    /// The active partitions of the current fetch.
    pub(crate) targets: Vec<FetchTarget>,
    /// The record bytes of all targets.
    pub(crate) pieces: Vec<RecordBytes<R>>,
    /// The partition that the previous full fetch read first.
    pub(super) previous_first: Option<PartitionKey>,
}

impl<R: Runtime> Default for FetchScratch<R> {
    fn default() -> Self {
        FetchScratch {
            listed: Session::default(),
            view: None,
            charge: None,
            targets: Default::default(),
            pieces: Default::default(),
            previous_first: Default::default(),
        }
    }
}

impl<R: Runtime> FetchScratch<R> {
    /// Clears the buffers and shrinks them to their maximum retained capacity.
    pub(crate) fn clear(&mut self) {
        self.targets.clear();
        self.pieces.clear();
        self.targets.shrink_to(FETCH_REUSED_PARTITIONS_MAX);
        self.pieces.shrink_to(FETCH_REUSED_PARTITIONS_MAX);
    }

    /// Frees everything but the position in the read order.
    pub(crate) fn release(&mut self) {
        *self = FetchScratch { previous_first: self.previous_first, ..FetchScratch::default() };
    }

    /// Returns the memory that this state can reach in a fetch of `partitions` partitions, which may all become active.
    pub(crate) fn bytes_for(&self, partitions: usize) -> usize {
        self.listed.bytes()
            + partitions.max(self.targets.capacity()) * size_of::<FetchTarget>()
            + partitions.max(self.pieces.capacity()) * size_of::<RecordBytes<R>>()
    }

    /// Drops the records that were read, so that the partitions can be read again.
    pub(super) fn discard_records(&mut self) {
        self.pieces.clear();
        for target in &mut self.targets {
            (target.is_planned, target.pieces, target.bytes) = (false, 0..0, 0);
            target.aborted.clear();
        }
    }

    /// Returns the index of the partition to read first, or `None` if no partition has data. The others follow in
    /// request order, wrapping around.
    ///
    /// A fetch session rotates its partitions itself. A sessionless client may keep a fixed order, rotate it, or omit
    /// partitions for which it has enough data. To avoid starvation in all of these cases, the first position cycles
    /// through the readable partitions in key order, regardless of request order.
    pub(crate) fn choose_first(&mut self, mode: FetchSessionMode) -> Option<usize> {
        let readable = || self.targets.iter().enumerate().filter(|(_, t)| t.is_readable());
        if matches!(mode, FetchSessionMode::Incremental { .. }) {
            return readable().next().map(|(index, _)| index);
        }
        let lowest = |above| readable().filter(|(_, t)| Some(t.key) > above).min_by_key(|(_, t)| t.key);
        let found = match self.previous_first {
            None => readable().next(),
            previous => lowest(previous).or_else(|| lowest(None)),
        };
        let (index, key) = found.map(|(index, target)| (index, target.key))?;
        self.previous_first = Some(key);
        Some(index)
    }
}

/// The number of record bytes that may still be added to a response. Both the synchronous and the asynchronous read
/// path use it.
#[derive(Clone, Copy)]
pub(super) struct ByteBudget {
    remaining: usize,
    first_index: usize,
}

impl ByteBudget {
    pub(super) fn new(bytes: usize, first_index: usize) -> ByteBudget {
        ByteBudget { remaining: bytes, first_index }
    }

    pub(super) fn remaining(self) -> usize {
        self.remaining
    }

    /// Deducts bytes. An oversized first batch may exceed the budget.
    pub(super) fn spend(&mut self, bytes: usize) {
        self.remaining = self.remaining.saturating_sub(bytes);
    }

    /// Calls `take` with each readable partition and its byte limit, in read order, until the budget is spent. `take`
    /// returns the bytes that the partition uses. The first partition is included even if the budget is zero.
    pub(super) fn distribute(
        mut self,
        targets: &mut [FetchTarget],
        mut take: impl FnMut(usize, &mut FetchTarget, usize) -> usize,
    ) {
        for index in (self.first_index..targets.len()).chain(0..self.first_index) {
            let target = &mut targets[index];
            if !target.is_readable() || target.is_planned {
                continue;
            }
            if self.remaining == 0 && index != self.first_index {
                break;
            }
            let limit = target.bytes_max.min(self.remaining);
            self.spend(take(index, target, limit));
        }
    }
}

/// Partitions that are read concurrently, as pairs of target index and byte limit.
pub(crate) type ReadRound = Vec<(usize, usize)>;

/// Divides the budget among the unread partitions, in read order. The first partition
/// is included even if no bytes remain.
pub(super) fn plan_round(targets: &mut [FetchTarget], budget: ByteBudget) -> ReadRound {
    let mut planned = ReadRound::new();
    budget.distribute(targets, |index, target, limit| {
        let limit = limit.min(usize::try_from(target.available).unwrap_or(usize::MAX));
        target.is_planned = true;
        planned.push((index, limit));
        limit
    });
    planned
}
