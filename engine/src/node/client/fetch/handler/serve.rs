//! Fetch (1): returns whole batches, long-polling until enough data is below the high watermark.
//!
//! The partition that is read first rotates between fetches and returns at least one batch, whatever its size. The
//! other partitions follow in request order.
//!
//! A response is as large as the client's limits and the memory budget allow, because each one costs a distant client
//! a round trip. Memory for the whole response is reserved in one step before the first read, so a
//! fetch never waits for memory that it holds itself. All partitions that fit are then read concurrently across
//! cores.

use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant};
use metadata::security::Quota;
use wire::fetch::Request;

use super::resolve::FetchResolver;
use super::session_use::FetchAdmission;
use super::{response, session_use, wait};
use crate::node::client::connection::leases::ResponseLeases;
use crate::node::client::fetch::planner::plan::{FetchScratch, FetchSessionMode};
use crate::node::client::fetch::planner::retained::RetainedFetch;
use crate::node::client::fetch::planner::target::FetchTarget;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::context::limits::{FETCH_SKIPPED_PER_READABLE_MAX, FETCH_SURPLUS_PARTITIONS_MAX};
use crate::node::context::measure::stages::Stage;

/// The longest wait of a fetch that has no memory to watch its partitions, and so does not notice new records.
const UNWATCHED_WAIT_MAX: Duration = Duration::from_millis(500);

/// A decoded Fetch request that could not be served immediately from this core's memory.
pub(crate) struct PendingFetch<'a, R: Runtime> {
    started: Instant,
    request: Request<'a>,
    mode: FetchSessionMode,
    scratch: Box<FetchScratch<R>>,
    /// `None` if the fetch may keep no state.
    resolver: Option<FetchResolver<'a, R>>,
}

impl<'a, R: Runtime> PendingFetch<'a, R> {
    fn unwatched(started: Instant, request: Request<'a>, scratch: Box<FetchScratch<R>>) -> Self {
        PendingFetch { started, request, mode: FetchSessionMode::Sessionless, scratch, resolver: None }
    }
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
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        return Err(RequestError::FromReplica);
    }

    let arrived = call.out.arrived();
    let count = || {
        core.counters.fetch_requests.add(1);
        core.clocks.record(Stage::FetchParse, arrived, started);
    };

    let mut scratch = call.session.fetch.as_deref().and_then(RetainedFetch::take).unwrap_or_default();
    if let Some(rate) = call.session.throttle.rate(Quota::Fetch) {
        // Limit the response to the bytes that the fetch quota allows in one second, so that throttle times stay well
        // below client timeouts.
        request.max_bytes = request.max_bytes.min(rate as i32);
        if call.session.throttle.withholds_records(core) {
            count();
            response::respond_empty(call, scratch, wire::ErrorCode::None);
            return Ok(FastPathOutcome::Responded);
        }
    }

    let (mode, adds_state) = match session_use::begin(core, started, call.version(), &request, &mut scratch) {
        Ok(FetchAdmission::Admitted { mode, adds_state }) => (mode, adds_state),
        Ok(FetchAdmission::OverBudget) => {
            count();
            check_overdraft(call, &request)?;
            return Ok(FastPathOutcome::Pending(PendingFetch::unwatched(started, request, scratch)));
        }
        Err(error) => {
            count();
            response::respond_session_error(call, scratch, &error);
            return Ok(FastPathOutcome::Responded);
        }
    };

    let resolver = FetchResolver::new(call, &request);
    let FetchScratch { listed, view, targets, .. } = &mut *scratch;
    let partitions = session_use::with_session(core, mode, listed, |session| {
        resolver.resolve_active(session, view, targets);
        session.len()
    })
    .expect("the session was looked up above");
    if adds_state && is_mostly_skipped(targets, partitions) {
        count();
        if let Err(error) = session_use::release(core, mode, &mut scratch) {
            response::respond_session_error(call, scratch, &error);
            return Ok(FastPathOutcome::Responded);
        }
        return Ok(FastPathOutcome::Pending(PendingFetch::unwatched(started, request, scratch)));
    }

    if core.node.cores > 1
        && call.out.sequence_gaps.is_empty()
        && let Some(owner) = call.session.affinity.on_fetch(started, mode, listed.cores())
        && !core.node.heartbeats.is_hung(owner)
    {
        return Ok(FastPathOutcome::MigrateTo(owner));
    }
    count();
    match core.fetch.read_now(&request, mode, &mut scratch, call.out) {
        Some(log) => {
            let leases = ResponseLeases { log, copies: None };
            response::respond(call, &request, mode, scratch, leases, (Stage::FetchReadHot, started));
            Ok(FastPathOutcome::Responded)
        }
        None => Ok(FastPathOutcome::Pending(PendingFetch {
            started,
            request,
            mode,
            scratch,
            resolver: Some(resolver),
        })),
    }
}

fn partition_count(request: &Request<'_>) -> usize {
    request.topics.iter().map(|topic| topic.partitions.len()).sum()
}

/// Limits a fetch outside the memory budget by the size of the cluster, so that the client does not choose its cost.
fn check_overdraft<R: Runtime>(call: &ApiCall<'_, R>, request: &Request<'_>) -> Result<(), RequestError> {
    let listed = partition_count(request);
    if listed <= FETCH_SURPLUS_PARTITIONS_MAX {
        return Ok(());
    }

    let existing: usize = call.core.catalog().image().topics().map(|topic| topic.partitions.len()).sum();
    RequestError::check_count(existing + FETCH_SURPLUS_PARTITIONS_MAX, listed)
}

/// Returns whether a fetch would hold memory mainly for unknown or unauthorized partitions. A session must keep some of
/// them, because its client does not list them again when they become readable.
fn is_mostly_skipped(targets: &[FetchTarget], partitions: usize) -> bool {
    // A skipped partition is never idle, so the partitions without a target are readable.
    let idle = partitions - targets.len();
    let needed = partitions.div_ceil(FETCH_SKIPPED_PER_READABLE_MAX + 1).saturating_sub(idle);
    targets.iter().filter(|target| !target.is_skipped).take(needed).count() < needed
}

/// Completes a fetch once `min_bytes` are available or `max_wait_ms` has elapsed.
pub(crate) async fn serve<'a, R: Runtime>(
    mut call: ApiCall<'a, R>,
    pending: PendingFetch<'a, R>,
) -> Result<(), RequestError> {
    let PendingFetch { started, request, mode, mut scratch, resolver } = pending;
    let Some(resolver) = resolver else {
        Box::pin(serve_unwatched(&mut call, &request, scratch, started)).await;
        return Ok(());
    };
    match wait::wait_for_data(call.core, &resolver, &request, mode, &mut scratch).await {
        Ok(waited) => read_and_respond(&mut call, &request, mode, scratch, waited.then_some(started)).await,
        Err(error) => response::respond_session_error(&mut call, scratch, &error),
    }
    Ok(())
}

/// Serves a full fetch that may keep no state while it waits or afterwards. Such fetches take turns.
/// A fetch without enough data sleeps once, because an immediate response would make its client spin.
async fn serve_unwatched<'a, R: Runtime>(
    call: &mut ApiCall<'a, R>,
    request: &Request<'a>,
    mut scratch: Box<FetchScratch<R>>,
    started: Instant,
) {
    let (core, mut waiting_since) = (call.core, None);
    let deadline = started.after(wait::wait_limit(request).min(UNWATCHED_WAIT_MAX));
    let partitions = partition_count(request);
    let _turn = loop {
        let turn = core.fetch.overdraft.acquire(partitions).await;
        let work = core.begin_work();
        let FetchScratch { listed, view, targets, .. } = &mut *scratch;
        session_use::list(call.version(), request, listed, |_| true);
        FetchResolver::new(call, request).resolve_active(listed, view, targets);
        core.end_work(work).await;
        core.fetch.peek_remote(targets).await;
        let remaining = deadline.since(core.monotonic());
        if remaining.is_zero()
            || core.context.is_stopping()
            || core.fetch.is_ready(request, targets, listed.len())
        {
            break turn;
        }
        scratch.release();
        drop(turn);
        waiting_since = Some(started);
        // Sleep in the purgatory, so that a shutdown ends the wait.
        core.purgatory.delay_fetch().changed_cores(remaining).await;
    };
    read_and_respond(call, request, FetchSessionMode::Sessionless, scratch, waiting_since).await;
    if let Some(retained) = &call.session.fetch {
        retained.release();
    }
}

async fn read_and_respond<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    request: &Request<'_>,
    mode: FetchSessionMode,
    mut scratch: Box<FetchScratch<R>>,
    waiting_since: Option<Instant>,
) {
    let (core, ready) = (call.core, call.core.monotonic());
    if let Some(started) = waiting_since {
        core.clocks.record(Stage::FetchWait, started, ready);
    }
    let (leases, cold) = core.fetch.read(request, mode, &mut scratch, call.out).await;
    let stage = if cold { Stage::FetchReadCold } else { Stage::FetchReadHot };
    response::respond(call, request, mode, scratch, leases, (stage, ready));
}
