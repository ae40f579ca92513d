//! Fetch (1): returns whole batches, long-polling until enough data is below the high watermark.
//!
//! The partition that is read first rotates between fetches and returns at least one batch, whatever its size. The
//! other partitions follow in request order.
//!
//! A response is as large as the client's limits and the memory budget allow, because each one costs a distant client
//! a round trip. Memory for the whole response is reserved in one step before the first read, so a
//! fetch never waits for memory that it holds itself. All partitions that fit are then read concurrently across
//! cores.

use base::io::Runtime;
use base::{CoreId, Instant};
use metadata::security::Quota;
use storage::shard::Isolation;
use wire::fetch::Request;

use super::fetch_reader::FetchReader;
use super::{fetch_response, fetch_session};
use crate::node::connection::leases::ResponseLeases;
use crate::node::fetch::plan::{FetchScratch, FetchSessionMode};
use crate::node::measure::stages::Stage;
use crate::node::requests::common::call::{ApiCall, RequestError};

/// A decoded Fetch request that could not be served immediately from this core's memory.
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
        // Limit the response to the bytes that the fetch quota allows in one second, so that throttle times stay well
        // below client timeouts.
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
    match core.fetch.read_now(&request, mode, &mut scratch, call.out) {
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
    let waited = core.fetch.wait_for_data(&request, &mut scratch.targets).await;
    let ready = core.monotonic();
    if waited {
        core.clocks.record(Stage::FetchWait, started, ready);
    }
    let (leases, cold) = core.fetch.read(&request, mode, &mut scratch, call.out).await;
    let stage = if cold { Stage::FetchReadCold } else { Stage::FetchReadHot };
    fetch_response::respond(&mut call, &request, mode, scratch, leases, (stage, ready));
    Ok(())
}
