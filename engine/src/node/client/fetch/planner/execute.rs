//! Executes a fetch: decides whether it has enough data, reserves memory and reads in rounds.

use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;
use futures_util::future::join_all;
use smallvec::SmallVec;
use storage::shard::FetchError;
use wire::fetch::Request;

use super::collect::FetchReadOptions;
use super::plan::{ByteBudget, FetchScratch, FetchSessionMode, plan_round};
use super::state::FetchPlanner;
use super::target::FetchTarget;
use super::types::PartitionReadResult;
use crate::node::client::connection::copy_budget::CopyDemand;
use crate::node::client::connection::leases::{LeaseGuard, ResponseLeases};
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::transfer_rate::ConsumerSpeed;
use crate::node::context::limits::FETCH_MEMORY_WAIT_MAX;

/// The largest response that is assembled synchronously, without yielding, in bytes.
const FAST_PATH_BYTES_MAX: usize = 1024 * 1024;

/// A fetch reads another round of partitions while at least `1 / EXTRA_ROUND_DIVISOR` of its reserved memory is
/// unused. Memory can be left over because partition sizes are only estimates until they are read.
const EXTRA_ROUND_DIVISOR: usize = 4;

fn bytes_available(targets: &[FetchTarget]) -> u64 {
    targets.iter().map(|t| t.available.min(t.bytes_max as u64)).sum()
}

impl<R: Runtime> FetchPlanner<R> {
    /// Returns the response size limit: the smaller of the client's and the broker's.
    fn bytes_max(&self, request: &Request<'_>) -> usize {
        let broker = self.context.catalog().broker().fetch_bytes_max as usize;
        usize::try_from(request.max_bytes).unwrap_or(0).min(broker)
    }

    /// Returns the request's `min_bytes`, capped at the size that a response can reach.
    fn bytes_min(&self, request: &Request<'_>) -> u64 {
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0);
        min_bytes.min(self.bytes_max(request)).min(self.copy_budget.response_bytes_max()) as u64
    }

    /// Reads all partitions from this core's memory. Returns `None`, having read nothing, if the fetch needs the
    /// asynchronous path. The targets must have been peeked at since the last await.
    pub(in crate::node) fn read_now(
        self: &Rc<Self>,
        request: &Request<'_>,
        mode: FetchSessionMode,
        scratch: &mut FetchScratch<R>,
        out: &Outbox<RecordBytes<R>>,
    ) -> Option<LeaseGuard> {
        let targets = &mut scratch.targets;
        let cold = |t: &FetchTarget| {
            t.error.is_some()
                || t.unpeeked.is_some()
                || (t.available > 0 && !(t.is_hot && t.core == self.context.id))
        };
        let available = bytes_available(targets);
        if out.is_slow() || available < self.bytes_min(request).max(1) || targets.iter().any(cold) {
            return None;
        }
        let response_limit = self.bytes_max(request);
        let estimate = response_limit.min(usize::try_from(available).unwrap_or(usize::MAX));
        let allowance = self.leases.allowance();
        if estimate > FAST_PATH_BYTES_MAX.min(allowance) {
            return None;
        }
        let previous_first = scratch.previous_first;
        // Divide the response size limit among the partitions, not the estimated size. Otherwise an oversized first
        // batch would use up the bytes of the other partitions.
        let budget = ByteBudget::new(response_limit, scratch.choose_first(mode).unwrap_or(0));
        let FetchScratch { targets, pieces, .. } = scratch;
        let mut is_first = true;
        budget.distribute(targets, |_, target, limit| {
            let read = self.read_hot(target.read_request(limit), std::mem::take(&mut is_first), pieces);
            target.apply_read(read.map(|read| read.expect("records were in memory when peeked")))
        });
        let bytes = targets.iter().map(|t| t.bytes).sum();
        // An oversized first batch can exceed the estimate.
        if bytes > allowance {
            scratch.discard_records();
            scratch.previous_first = previous_first;
            return None;
        }
        out.awaited_batch.set(None);
        Some(self.leases.charge(bytes))
    }

    /// Returns whether a fetch of `partitions` partitions, of which `targets` are the active ones, need not wait.
    ///
    /// One full partition ends the wait. Waiting for the others would limit it to one read per `max_wait_ms`, so that
    /// its lag could grow without bound.
    pub(in crate::node) fn is_ready(
        &self,
        request: &Request<'_>,
        targets: &[FetchTarget],
        partitions: usize,
    ) -> bool {
        let nothing_to_wait_for = targets.len() == partitions && targets.iter().all(|t| t.is_skipped);
        nothing_to_wait_for
            || bytes_available(targets) >= self.bytes_min(request)
            || targets.iter().any(|target| target.is_urgent() || target.is_full())
    }

    /// Reads the available records, or none if no memory becomes available in time. Returns the response's charges
    /// against the memory budgets, and whether any read went to this core's disk.
    pub(in crate::node) async fn read(
        self: &Rc<Self>,
        request: &Request<'_>,
        mode: FetchSessionMode,
        scratch: &mut FetchScratch<R>,
        out: &Outbox<RecordBytes<R>>,
    ) -> (ResponseLeases, bool) {
        let (mut log, mut any_cold) = (self.leases.charge(0), false);
        let Some(first_index) = scratch.choose_first(mode) else {
            return (ResponseLeases { log, copies: None }, false);
        };
        let available = usize::try_from(bytes_available(&scratch.targets)).unwrap_or(usize::MAX);
        let requested = self.bytes_max(request).min(available);
        out.forget_batch_above(scratch.targets[first_index].available);
        let deadline = self.context.monotonic().after(FETCH_MEMORY_WAIT_MAX);
        while let Some(mut grant) = self.reserve_copies(out, requested, deadline).await {
            // Memory that was reserved for one batch is not shared with other partitions.
            let bytes = if out.awaited_batch.take().is_some() { 0 } else { grant.memory.bytes() };
            let is_oversized;
            (is_oversized, any_cold) =
                self.read_rounds(scratch, (bytes, first_index), out.send_rate().speed(), &mut log).await;
            let total = scratch.pieces.iter().map(|piece| piece.bytes().len()).sum();
            if total > grant.memory.bytes() {
                drop(grant);
                let Some(larger) = self.copy_budget.try_reserve(CopyDemand::Batch(total), out) else {
                    // The size of a batch is known only once it has been read. Waiting with it would hold buffers
                    // that other reads need, so read it again once there is memory for it.
                    out.awaited_batch.set(Some(scratch.targets[first_index].bytes));
                    scratch.discard_records();
                    log.resize(0);
                    log.cache_pins.clear();
                    continue;
                };
                grant = larger;
            }
            // An oversized batch would otherwise hold buffers that other reads need until the client has received it.
            if is_oversized {
                self.copy_and_unpin(&mut scratch.pieces, &mut log).await;
            }
            let copied = scratch.pieces.iter().filter(|piece| matches!(piece, RecordBytes::Copied(_)));
            grant.memory.resize(copied.map(|piece| piece.bytes().len()).sum());
            return (ResponseLeases { log, copies: Some(grant) }, any_cold);
        }
        (ResponseLeases { log, copies: None }, any_cold)
    }

    /// Reads up to `bytes` of records, but at least one batch of the partition at `first_index`. Returns whether that
    /// batch exceeded its limit, and whether any read went to this core's disk.
    async fn read_rounds(
        self: &Rc<Self>,
        scratch: &mut FetchScratch<R>,
        (bytes, first_index): (usize, usize),
        speed: ConsumerSpeed,
        log: &mut LeaseGuard,
    ) -> (bool, bool) {
        let FetchScratch { targets, pieces, .. } = scratch;
        let is_cold = |target: &FetchTarget| {
            target.core == self.context.id && !self.shard.reader().is_in_memory(target.key, target.from)
        };
        let mut any_cold = false;
        let mut budget = ByteBudget::new(bytes, first_index);
        let mut round = plan_round(targets, budget);
        let mut first_limit = round.first().map_or(0, |(_, limit)| *limit);
        let mut whole = true;
        loop {
            any_cold |= round.iter().any(|&(index, _)| is_cold(&targets[index]));
            let alone = round.len() == 1;
            let options =
                FetchReadOptions { at_least_one: std::mem::take(&mut whole), is_only_read: alone, speed };
            for (index, result) in self.read_round(targets, &round, options, log).await {
                budget.spend(targets[index].apply_read_into(pieces, result));
            }
            if budget.remaining() < bytes / EXTRA_ROUND_DIVISOR {
                break;
            }
            round = plan_round(targets, budget);
            if round.is_empty() {
                break;
            }
            if alone {
                self.copy_and_unpin(pieces, log).await;
            }
        }
        // In a read of several partitions, the first partition returns nothing if its first batch exceeds the size
        // limit. Read that partition again on its own, because it must return at least one batch.
        if targets[first_index].bytes == 0 && targets[first_index].is_readable() {
            let options = FetchReadOptions { at_least_one: true, is_only_read: true, speed };
            first_limit = 0;
            for (index, result) in self.read_round(targets, &[(first_index, 0)], options, log).await {
                targets[index].apply_read_into(pieces, result);
            }
        }
        (targets[first_index].bytes > first_limit, any_cold)
    }

    /// Reads one round of partitions concurrently on their cores. Only the first entry of `round` may exceed its limit.
    async fn read_round(
        self: &Rc<Self>,
        targets: &[FetchTarget],
        round: &[(usize, usize)],
        options: FetchReadOptions,
        log: &mut LeaseGuard,
    ) -> Vec<(usize, Result<PartitionReadResult<R>, FetchError>)> {
        let mut results = Vec::with_capacity(round.len());
        let mut unread: SmallVec<[(usize, usize); 8]> = SmallVec::new();
        for &(index, limit) in round {
            match self.read_pushed(&targets[index], limit) {
                Some(read) => results.push((index, Ok(read))),
                None => unread.push((index, limit)),
            }
        }
        let first = round.first().filter(|first| unread.first() == Some(*first));
        let first_core = first.map(|&(index, _)| targets[index].core);
        let entries_on =
            |owner: CoreId| unread.iter().filter(move |(index, _)| targets[*index].core == owner);
        let requested = |owner| {
            entries_on(owner).map(|&(index, limit)| targets[index].read_request(limit)).collect::<Vec<_>>()
        };
        let options = |owner| FetchReadOptions {
            at_least_one: options.at_least_one && first_core == Some(owner),
            ..options
        };
        // This core comes last, so that the others work while it reads.
        let mut cores: SmallVec<[CoreId; 8]> = unread.iter().map(|&(index, _)| targets[index].core).collect();
        cores.sort_unstable_by_key(|&core| (core == self.context.id, core));
        cores.dedup();
        let responses =
            join_all(cores.iter().map(|&owner| self.read_on_core(owner, requested(owner), options(owner))))
                .await;
        for (owner, response) in cores.into_iter().zip(responses) {
            log.merge(response.lease);
            results.extend(entries_on(owner).map(|(index, _)| *index).zip(response.reads));
        }
        results
    }

    /// Copies the response's record bytes to the heap and releases the log memory that they pinned.
    async fn copy_and_unpin(&self, pieces: &mut [RecordBytes<R>], log: &mut LeaseGuard) {
        for piece in pieces.iter_mut().filter(|piece| !matches!(piece, RecordBytes::Copied(_))) {
            let work = self.context.begin_work();
            self.context.counters.record_bytes_copied.add(piece.bytes().len() as u64);
            *piece = RecordBytes::Copied(piece.bytes().to_vec().into());
            self.context.end_work(work).await;
        }
        log.resize(0);
        log.cache_pins.clear();
    }

    /// Returns the batches that the partition's core has sent with its update, if they fit into `limit`.
    fn read_pushed(&self, target: &FetchTarget, limit: usize) -> Option<PartitionReadResult<R>> {
        let records = target.pushed.upgrade().filter(|records| records.len() <= limit)?;
        self.shard.table().count_read_of_copy(records.len());
        let pieces = vec![RecordBytes::Copied(Rc::unwrap_or_clone(records))];
        Some(PartitionReadResult { bounds: target.bounds?, pieces, aborted: Vec::new() })
    }
}
