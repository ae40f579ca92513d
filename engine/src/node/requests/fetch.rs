//! Fetch (1): returns whole batches, long-polling until enough data is below the high watermark.
//!
//! The partition that is read first rotates between fetches and returns at least one batch, whatever its size. The
//! other partitions follow in request order.
//!
//! A response is as large as the client's limits and the memory budget allow, because each one costs a distant client
//! a round trip. Memory for the whole response is reserved in one step, in FIFO order, before the first read, so a
//! fetch never waits for memory that it holds itself. All partitions that fit are then read concurrently across
//! cores.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use wire::fetch::Request;

use super::call::{ApiCall, RequestError};
use super::fetch_plan::{FetchScratch, FetchTarget};
use super::fetch_reader::FetchReader;
use super::fetch_session_mode::FetchSessionMode;
use super::{fetch_plan, fetch_response, fetch_session};
use crate::base::{CoreId, Instant};
use crate::io::Runtime;
use crate::node::connection::leases::{LeaseGuard, ResponseLeases};
use crate::node::connection::piece::RecordBytes;
use crate::node::core::Core;
use crate::node::limits::WATCHED_PARTITIONS_MAX;
use crate::node::measure::stages::Stage;
use crate::node::reads::collect::FetchReadOptions;
use crate::node::reads::types::PartitionReadResult;
use crate::security::Quota;
use crate::shard::{FetchError, Isolation};

/// The upper limit on a request's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The polling interval of a fetch that has too many partitions to watch them all.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The largest response that is assembled synchronously, without yielding, in bytes.
const FAST_PATH_BYTES_MAX: usize = 1024 * 1024;

/// Another round of partitions is read while at least `1 / EXTRA_ROUND_DIVISOR` of the reservation is unused. Space
/// can be left over because partition sizes are only estimates until they are read.
const EXTRA_ROUND_DIVISOR: usize = 4;

/// A decoded fetch that the fast path could not complete.
pub(crate) struct PendingFetch<'a, R: Runtime> {
    started: Instant,
    request: Request<'a>,
    mode: FetchSessionMode,
    scratch: FetchScratch<R>,
}

/// The result of the synchronous fast path, [`serve_now`].
#[expect(clippy::large_enum_variant, reason = "the caller destructures the value immediately")]
pub(crate) enum FastPathOutcome<'a, R: Runtime> {
    /// The response has been queued.
    Responded,
    /// The fetch must be completed by [`serve`].
    Pending(PendingFetch<'a, R>),
    /// The fetch was not processed, because the connection should migrate to the given core.
    MigrateTo(CoreId),
}

/// Decodes a fetch and responds without allocating if all of the requested data is in this core's memory.
pub(crate) fn serve_now<'a, R: Runtime>(
    call: &mut ApiCall<'a, R>,
) -> Result<FastPathOutcome<'a, R>, RequestError> {
    let core = call.core;
    let started = core.monotonic();
    let mut request: Request<'a> = call.decode()?;
    let arrived = call.out.arrived();
    let count = || {
        core.counters.fetch_requests.add(1);
        core.clocks.record(Stage::FetchParse, arrived, started);
    };
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        return Err(RequestError::FromReplica);
    }
    let mut scratch = std::mem::take(&mut call.session.fetch);
    if let Some(rate) = call.session.throttle.rate(Quota::Fetch) {
        // Return at most one second of quota, so that throttle times stay well below client timeouts.
        request.max_bytes = request.max_bytes.min(rate as i32);
        if call.session.throttle.withholds_records(core) {
            count();
            fetch_response::respond_empty(call, scratch, wire::ErrorCode::None);
            return Ok(FastPathOutcome::Responded);
        }
    }
    let permit = call.permit();
    let reader = FetchReader::new(core, call.session.listener, call.version(), &request, &permit);
    let mode =
        match fetch_session::begin(core, started, call.version(), reader, &request, &mut scratch.targets) {
            Ok(mode) => mode,
            Err(error) => {
                count();
                fetch_response::respond_session_error(call, scratch, &error);
                return Ok(FastPathOutcome::Responded);
            }
        };
    let isolation = Isolation::from_level(request.isolation_level);
    scratch.targets.iter_mut().for_each(|target| target.isolation = isolation);
    if let Some(owner) =
        call.session.affinity.on_fetch(started, mode, scratch.targets.iter().map(|target| target.core))
    {
        return Ok(FastPathOutcome::MigrateTo(owner));
    }
    count();
    match read_now(core, &request, mode, &mut scratch) {
        Some(log) => {
            let leases = ResponseLeases { log, copies: None };
            fetch_response::respond(call, &request, mode, scratch, leases, (Stage::FetchReadHot, started));
            Ok(FastPathOutcome::Responded)
        }
        None => Ok(FastPathOutcome::Pending(PendingFetch { started, request, mode, scratch })),
    }
}

/// Completes a fetch once `min_bytes` are available or `max_wait_ms` has elapsed.
pub(crate) async fn serve<R: Runtime>(
    mut call: ApiCall<'_, R>,
    pending: PendingFetch<'_, R>,
) -> Result<(), RequestError> {
    let PendingFetch { started, request, mode, mut scratch } = pending;
    let core = call.core.clone();
    let waited = wait_for_data(&core, &request, &mut scratch.targets).await;
    let ready = core.monotonic();
    if waited {
        core.clocks.record(Stage::FetchWait, started, ready);
    }
    let (leases, cold) = read(&core, &request, mode, &mut scratch).await;
    let stage = if cold { Stage::FetchReadCold } else { Stage::FetchReadHot };
    fetch_response::respond(&mut call, &request, mode, scratch, leases, (stage, ready));
    Ok(())
}

/// Returns the response size limit: the smaller of the client's and the broker's.
fn bytes_max<R: Runtime>(core: &Core<R>, request: &Request<'_>) -> usize {
    let broker = core.catalog().broker().fetch_bytes_max as usize;
    usize::try_from(request.max_bytes).unwrap_or(0).min(broker)
}

/// Returns the request's `min_bytes`, capped at the size that a response can reach.
fn bytes_min<R: Runtime>(core: &Core<R>, request: &Request<'_>) -> u64 {
    let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0);
    min_bytes.min(bytes_max(core, request)).min(core.copy_budget.response_bytes_max()) as u64
}

fn bytes_available(targets: &[FetchTarget]) -> u64 {
    targets.iter().map(|t| t.available.min(t.bytes_max as u64)).sum()
}

/// Reads all partitions from this core's memory. Returns `None`, having read nothing, if the fetch needs the
/// asynchronous path.
fn read_now<R: Runtime>(
    core: &Rc<Core<R>>,
    request: &Request<'_>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Option<LeaseGuard> {
    let targets = &mut scratch.targets;
    if targets.iter().any(|t| t.core != core.id || t.error.is_some()) {
        return None;
    }
    fetch_plan::peek_local(core, targets);
    let cold = |t: &FetchTarget| t.error.is_some() || (t.available > 0 && !t.is_hot);
    let available = bytes_available(targets);
    if available < bytes_min(core, request).max(1) || targets.iter().any(cold) {
        return None;
    }
    let response_limit = bytes_max(core, request);
    let budget = response_limit.min(usize::try_from(available).unwrap_or(usize::MAX));
    if budget > FAST_PATH_BYTES_MAX.min(core.leases.allowance()) {
        return None;
    }
    let mut lease = core.leases.charge(budget);
    // Start from the response limit instead of the estimate, so that an oversized first batch does not use up the
    // shares of the other partitions.
    let mut remaining = response_limit;
    let mut first = true;
    let first_index = scratch.choose_first(mode).unwrap_or(0);
    let FetchScratch { targets, pieces, .. } = scratch;
    for target in fetch_plan::iter_from(targets, first_index).filter(|t| t.is_readable()) {
        let read = match core.read_hot(target.read_request(remaining), first, pieces) {
            Ok(Some(read)) => Ok(read),
            Ok(None) => unreachable!("records were in memory when peeked"),
            Err(error) => Err(error),
        };
        remaining = remaining.saturating_sub(target.apply_read(read));
        first = false;
        if remaining == 0 {
            break;
        }
    }
    lease.resize(targets.iter().map(|t| t.bytes).sum());
    Some(lease)
}

/// Waits until enough data is available or `max_wait_ms` has elapsed. Returns whether the fetch had to wait.
async fn wait_for_data<R: Runtime>(
    core: &Rc<Core<R>>,
    request: &Request<'_>,
    targets: &mut [FetchTarget],
) -> bool {
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    let deadline = core.runtime.now().mono.after(wait);
    let enough = bytes_min(core, request);
    fetch_plan::peek(core, targets).await;
    let ready = |targets: &[FetchTarget]| {
        let nothing_to_wait_for = targets.iter().all(|t| t.is_skipped);
        nothing_to_wait_for
            || targets.iter().any(FetchTarget::is_urgent)
            || bytes_available(targets) >= enough
    };
    if wait.is_zero() || ready(targets) {
        return false;
    }
    core.counters.fetch_parked.add(1);
    let delayed = fetch_plan::delay(core, targets);
    loop {
        let changed = delayed.signal().wait();
        // Peek again, because changes made before the wait was registered do not signal it.
        fetch_plan::peek(core, targets).await;
        let now = core.runtime.now().mono;
        if ready(targets) || core.is_stopping() || now >= deadline {
            return true;
        }
        let all_watched = targets.len() <= WATCHED_PARTITIONS_MAX;
        let limit = if all_watched { deadline.since(now) } else { deadline.since(now).min(POLL_INTERVAL) };
        core.wait_at_most(limit, changed).await;
    }
}

/// Reads the available records. Returns the response's leases and whether any read went to this core's disk.
async fn read<R: Runtime>(
    core: &Rc<Core<R>>,
    request: &Request<'_>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> (ResponseLeases, bool) {
    let first_index = scratch.choose_first(mode);
    let FetchScratch { targets, pieces, .. } = scratch;
    let mut log = core.leases.charge(0);
    let Some(first_index) = first_index else { return (ResponseLeases { log, copies: None }, false) };
    let requested =
        bytes_max(core, request).min(usize::try_from(bytes_available(targets)).unwrap_or(usize::MAX));
    let mut reservation = match core.copy_budget.try_reserve(requested) {
        Some(reservation) => reservation,
        None => {
            core.counters.fetch_lease_waits.add(1);
            core.copy_budget.reserve(requested).await
        }
    };
    let is_cold = |target: &FetchTarget| {
        target.core == core.id && !core.shard.reader().is_in_memory(target.key, target.from)
    };
    let mut any_cold = false;
    let mut remaining = reservation.bytes();
    let mut round = fetch_plan::plan_round(targets, first_index, remaining);
    let first_limit = round.first().map_or(0, |(_, limit)| *limit);
    let mut whole = true;
    loop {
        any_cold |= round.iter().any(|&(index, _)| is_cold(&targets[index]));
        let alone = round.len() == 1;
        let options = FetchReadOptions { at_least_one: std::mem::take(&mut whole), is_only_read: alone };
        for (index, result) in read_round(core, targets, &round, options, &mut log).await {
            remaining = remaining.saturating_sub(targets[index].apply_read_into(pieces, result));
        }
        if remaining < reservation.bytes() / EXTRA_ROUND_DIVISOR {
            break;
        }
        round = fetch_plan::plan_round(targets, first_index, remaining);
        if round.is_empty() {
            break;
        }
        if alone {
            copy_and_unpin(core, pieces, &mut log).await;
        }
    }
    // When read together with others, the first partition returns nothing if its first batch exceeds its limit. Read
    // it again on its own, because it must return at least one batch.
    if targets[first_index].bytes == 0 && targets[first_index].is_readable() {
        let options = FetchReadOptions { at_least_one: true, is_only_read: true };
        for (index, result) in read_round(core, targets, &[(first_index, 0)], options, &mut log).await {
            targets[index].apply_read_into(pieces, result);
        }
    }
    // An oversized batch would pin buffers that other reads need until this client has received it, so copy it if the
    // budget allows.
    if targets[first_index].bytes > first_limit
        && let kept = pieces.iter().map(|piece| piece.bytes().len()).sum()
        && core.copy_budget.try_reserve(kept).is_some_and(|more| more.bytes() == kept)
    {
        copy_and_unpin(core, pieces, &mut log).await;
    }
    let copied =
        |piece: &RecordBytes<R>| if let RecordBytes::Copied(bytes) = piece { bytes.len() } else { 0 };
    reservation.resize(pieces.iter().map(copied).sum());
    (ResponseLeases { log, copies: Some(reservation) }, any_cold)
}

/// Reads one round of partitions concurrently on their cores. Only the first entry of `round` may exceed its limit.
async fn read_round<R: Runtime>(
    core: &Rc<Core<R>>,
    targets: &[FetchTarget],
    round: &[(usize, usize)],
    options: FetchReadOptions,
    log: &mut LeaseGuard,
) -> Vec<(usize, Result<PartitionReadResult<R>, FetchError>)> {
    let first_core = round.first().map(|&(index, _)| targets[index].core);
    let entries_on = |owner: CoreId| round.iter().filter(move |(index, _)| targets[*index].core == owner);
    let requested = |owner| {
        entries_on(owner).map(|&(index, limit)| targets[index].read_request(limit)).collect::<Vec<_>>()
    };
    let options = |owner| FetchReadOptions {
        at_least_one: options.at_least_one && first_core == Some(owner),
        ..options
    };
    let mut cores = fetch_plan::other_cores(core, targets);
    cores.push(core.id);
    cores.retain(|owner| entries_on(*owner).next().is_some());
    let responses =
        join_all(cores.iter().map(|&owner| core.read_on_core(owner, requested(owner), options(owner)))).await;
    let mut results = Vec::with_capacity(round.len());
    for (owner, response) in cores.into_iter().zip(responses) {
        log.merge(response.lease);
        results.extend(entries_on(owner).map(|(index, _)| *index).zip(response.reads));
    }
    results
}

/// Copies the response's record bytes to the heap and releases the log memory that they pinned.
async fn copy_and_unpin<R: Runtime>(core: &Core<R>, pieces: &mut [RecordBytes<R>], log: &mut LeaseGuard) {
    for piece in pieces.iter_mut().filter(|piece| !matches!(piece, RecordBytes::Copied(_))) {
        let work = core.begin_work();
        *piece = RecordBytes::Copied(Rc::new(piece.bytes().to_vec()));
        core.end_work(work).await;
    }
    log.resize(0);
}
