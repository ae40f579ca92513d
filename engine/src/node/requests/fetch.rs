//! Fetch (1): whole batches, the first one whatever its size, from the partition whose turn it is and on in
//! request order; a long poll that looks again when a high watermark advances.
//!
//! An answer holds what the client asked for, as far as memory goes: a client far away pays a round trip for each. Room for
//! all of it is taken at once and in turn, before the first read, so that nobody waits for what he holds himself. Then
//! all partitions that fit are read together, wherever they are.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use wire::fetch::Request;

use super::call::{Call, Refused};
use super::fetch_footing::Footing;
use super::fetch_plan::{FetchScratch, Want};
use super::fetch_reader::Reader;
use super::{fetch_answer, fetch_plan, fetch_session};
use crate::base::{CoreId, Instant};
use crate::io::Runtime;
use crate::node::connection::leases::{Held, LeaseGuard};
use crate::node::connection::piece::Piece;
use crate::node::core::Core;
use crate::node::limits::WATCHED_MAX;
use crate::node::measure::stages::Stage;
use crate::node::reads::collect::Manner;
use crate::node::reads::want::Gave;
use crate::security::Quota;
use crate::shard::{FetchError, Isolation};

/// The longest a fetch waits, whatever it asks for.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// How often the partitions are looked at that are too many to be watched.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// An answer above this size, in bytes, is no longer put together in one call.
const AT_ONCE_BYTES_MAX: usize = 1024 * 1024;

/// Partitions that were left out are read too while so much of the answer's room is left (one over this number):
/// what a partition holds is known roughly before it is read.
const WORTH_A_READ: usize = 4;

/// A fetch that could not be answered at once.
pub(crate) struct Begun<'a, R: Runtime> {
    at: Instant,
    request: Request<'a>,
    footing: Footing,
    scratch: FetchScratch<R>,
}

/// What became of a fetch at once.
#[expect(clippy::large_enum_variant, reason = "it is taken apart where it is returned to")]
pub(crate) enum Now<'a, R: Runtime> {
    /// It is answered.
    Answered,
    /// It is for [`serve`].
    Begun(Begun<'a, R>),
    /// Nothing: its reader belongs to that core.
    BelongsTo(CoreId),
}

/// Answers, if all that is asked for is on this core and in memory: then nothing is allocated for it.
pub(crate) fn serve_now<'a, R: Runtime>(call: &mut Call<'a, R>) -> Result<Now<'a, R>, Refused> {
    let core = call.core;
    let at = core.monotonic();
    let mut request: Request<'a> = call.decode()?;
    let arrived = call.out.arrived();
    let count = || {
        core.counters.fetch_requests.add(1);
        core.clocks.took(Stage::FetchParse, arrived, at);
    };
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        return Err(Refused::Replica);
    }
    let mut scratch = std::mem::take(&mut call.session.fetch);
    if let Some(rate) = call.session.throttle.rate(Quota::Fetch) {
        // A second's worth at most, so that rests stay far below the time-outs of clients.
        request.max_bytes = request.max_bytes.min(rate as i32);
        if call.session.throttle.withholds_records(core) {
            count();
            fetch_answer::give_nothing(call, scratch, wire::ErrorCode::None);
            return Ok(Now::Answered);
        }
    }
    let permit = call.permit();
    let reader = Reader::of(core, call.session.listener, call.version(), &request, &permit);
    let footing = match fetch_session::begin(core, at, call.version(), reader, &request, &mut scratch.wants) {
        Ok(footing) => footing,
        Err(error) => {
            count();
            fetch_answer::refuse(call, scratch, &error);
            return Ok(Now::Answered);
        }
    };
    let isolation = Isolation::of(request.isolation_level);
    scratch.wants.iter_mut().for_each(|want| want.isolation = isolation);
    if let Some(home) = call.session.home.of_fetch(at, footing, scratch.wants.iter().map(|want| want.core)) {
        return Ok(Now::BelongsTo(home));
    }
    count();
    match read_now(core, &request, footing, &mut scratch) {
        Some(log) => {
            let held = Held { log, copies: None };
            fetch_answer::give(call, &request, footing, scratch, held, (Stage::FetchReadHot, at));
            Ok(Now::Answered)
        }
        None => Ok(Now::Begun(Begun { at, request, footing, scratch })),
    }
}

/// Answers as soon as there is enough, or the time is up.
pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>, begun: Begun<'_, R>) -> Result<(), Refused> {
    let Begun { at, request, footing, mut scratch } = begun;
    let core = call.core.clone();
    let waited = gather(&core, &request, &mut scratch.wants).await;
    let ready = core.monotonic();
    if waited {
        core.clocks.took(Stage::FetchWait, at, ready);
    }
    let (held, cold) = read(&core, &request, footing, &mut scratch).await;
    let stage = if cold { Stage::FetchReadCold } else { Stage::FetchReadHot };
    fetch_answer::give(&mut call, &request, footing, scratch, held, (stage, ready));
    Ok(())
}

/// The most that one answer holds, within what client and broker allow.
fn bytes_max<R: Runtime>(core: &Core<R>, request: &Request<'_>) -> usize {
    let broker = core.catalog().broker().fetch_bytes_max as usize;
    usize::try_from(request.max_bytes).unwrap_or(0).min(broker)
}

/// The least that is waited for: no more than an answer can hold.
fn bytes_enough<R: Runtime>(core: &Core<R>, request: &Request<'_>) -> u64 {
    let least = usize::try_from(request.min_bytes).unwrap_or(0);
    least.min(bytes_max(core, request)).min(core.copies.most()) as u64
}

fn bytes_available(wants: &[Want]) -> u64 {
    wants.iter().map(|w| w.available.min(w.bytes_max as u64)).sum()
}

/// Reads everything from this core's memory, or nothing: `None` where something must be waited for.
fn read_now<R: Runtime>(
    core: &Rc<Core<R>>,
    request: &Request<'_>,
    footing: Footing,
    scratch: &mut FetchScratch<R>,
) -> Option<LeaseGuard> {
    let wants = &mut scratch.wants;
    if wants.iter().any(|w| w.core != core.id || w.error.is_some()) {
        return None;
    }
    fetch_plan::peek_here(core, wants);
    let cold = |w: &Want| w.error.is_some() || (w.available > 0 && !w.is_hot);
    let available = bytes_available(wants);
    if available < bytes_enough(core, request).max(1) || wants.iter().any(cold) {
        return None;
    }
    let most = bytes_max(core, request);
    let budget = most.min(usize::try_from(available).unwrap_or(usize::MAX));
    if budget > AT_ONCE_BYTES_MAX.min(core.leases.allowance()) {
        return None;
    }
    let mut lease = core.leases.charge(budget);
    // What the first gives above its own limit is not taken from the others.
    let mut left = most;
    let mut first = true;
    let lead = scratch.lead(footing).unwrap_or(0);
    let FetchScratch { wants, pieces, .. } = scratch;
    for want in fetch_plan::round(wants, lead).filter(|w| w.is_readable()) {
        let read = match core.read_hot(want.read_want(left), first, pieces) {
            Ok(Some(read)) => Ok(read),
            Ok(None) => unreachable!("it was in memory a moment ago"),
            Err(error) => Err(error),
        };
        left = left.saturating_sub(want.take(read));
        first = false;
        if left == 0 {
            break;
        }
    }
    lease.resize(wants.iter().map(|w| w.bytes).sum());
    Some(lease)
}

/// Waits until there is enough to answer, or the time is up; whether there was anything to wait for.
async fn gather<R: Runtime>(core: &Rc<Core<R>>, request: &Request<'_>, wants: &mut [Want]) -> bool {
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    let deadline = core.runtime.now().mono.after(wait);
    let enough = bytes_enough(core, request);
    fetch_plan::peek(core, wants).await;
    let ready = |wants: &[Want]| {
        let nothing_to_wait_for = wants.iter().all(|w| w.unknown);
        nothing_to_wait_for || wants.iter().any(Want::is_urgent) || bytes_available(wants) >= enough
    };
    if wait.is_zero() || ready(wants) {
        return false;
    }
    core.counters.fetch_parked.add(1);
    let delayed = fetch_plan::delay(core, wants);
    loop {
        let changed = delayed.signal().wait();
        // What happened between the last look and that was told to nobody.
        fetch_plan::peek(core, wants).await;
        let now = core.runtime.now().mono;
        if ready(wants) || core.is_stopping() || now >= deadline {
            return true;
        }
        let all_watched = wants.len() <= WATCHED_MAX;
        let limit = if all_watched { deadline.since(now) } else { deadline.since(now).min(LOOK_EVERY) };
        core.within(limit, changed).await;
    }
}

/// Reads what there is; whether any of it was on this core's disk.
async fn read<R: Runtime>(
    core: &Rc<Core<R>>,
    request: &Request<'_>,
    footing: Footing,
    scratch: &mut FetchScratch<R>,
) -> (Held, bool) {
    let lead = scratch.lead(footing);
    let FetchScratch { wants, pieces, .. } = scratch;
    let mut log = core.leases.charge(0);
    let Some(lead) = lead else { return (Held { log, copies: None }, false) };
    let asked = bytes_max(core, request).min(usize::try_from(bytes_available(wants)).unwrap_or(usize::MAX));
    let mut room = match core.copies.try_take(asked) {
        Some(room) => room,
        None => {
            core.counters.fetch_lease_waits.add(1);
            core.copies.take_in_turn(asked).await
        }
    };
    let is_cold = |want: &Want| want.core == core.id && !core.shard.is_hot(want.key, want.from);
    let mut any_cold = false;
    let mut left = room.bytes();
    let mut wave = fetch_plan::deal(wants, lead, left);
    let lead_max = wave.first().map_or(0, |(_, limit)| *limit);
    let mut whole = true;
    loop {
        any_cold |= wave.iter().any(|&(place, _)| is_cold(&wants[place]));
        let alone = wave.len() == 1;
        let manner = Manner { whole: std::mem::take(&mut whole), alone };
        for (place, gave) in read_wave(core, wants, &wave, manner, &mut log).await {
            left = left.saturating_sub(wants[place].take_into(pieces, gave));
        }
        if left < room.bytes() / WORTH_A_READ {
            break;
        }
        wave = fetch_plan::deal(wants, lead, left);
        if wave.is_empty() {
            break;
        }
        if alone {
            keep_copies(core, pieces, &mut log).await;
        }
    }
    // Beside others the leading partition gave nothing above its limit; it gives at least one batch.
    if wants[lead].bytes == 0 && wants[lead].is_readable() {
        let manner = Manner { whole: true, alone: true };
        for (place, gave) in read_wave(core, wants, &[(lead, 0)], manner, &mut log).await {
            wants[place].take_into(pieces, gave);
        }
    }
    // A batch above its limit came to memory that others need for their reads, as long as this client reads.
    if wants[lead].bytes > lead_max
        && let kept = pieces.iter().map(|piece| piece.bytes().len()).sum()
        && core.copies.try_take(kept).is_some_and(|more| more.bytes() == kept)
    {
        keep_copies(core, pieces, &mut log).await;
    }
    let copied = |piece: &Piece<R>| if let Piece::Copied(bytes) = piece { bytes.len() } else { 0 };
    room.resize(pieces.iter().map(copied).sum());
    (Held { log, copies: Some(room) }, any_cold)
}

/// Reads partitions, those of all cores at the same time; the leading one comes first in the wave.
async fn read_wave<R: Runtime>(
    core: &Rc<Core<R>>,
    wants: &[Want],
    wave: &[(usize, usize)],
    manner: Manner,
    log: &mut LeaseGuard,
) -> Vec<(usize, Result<Gave<R>, FetchError>)> {
    let leads_at = wave.first().map(|&(place, _)| wants[place].core);
    let of = |at: CoreId| wave.iter().filter(move |(place, _)| wants[*place].core == at);
    let asked = |at| of(at).map(|&(place, limit)| wants[place].read_want(limit)).collect::<Vec<_>>();
    let manner = |at| Manner { whole: manner.whole && leads_at == Some(at), ..manner };
    let mut cores = fetch_plan::other_cores(core, wants);
    cores.push(core.id);
    cores.retain(|at| of(*at).next().is_some());
    let answers = join_all(cores.iter().map(|&at| core.read_at(at, asked(at), manner(at)))).await;
    let mut gave = Vec::with_capacity(wave.len());
    for (at, answer) in cores.into_iter().zip(answers) {
        log.take_over(answer.log);
        gave.extend(of(at).map(|(place, _)| *place).zip(answer.reads));
    }
    gave
}

/// Copies what an answer holds of the log's memory, and gives that back.
async fn keep_copies<R: Runtime>(core: &Core<R>, pieces: &mut [Piece<R>], log: &mut LeaseGuard) {
    for piece in pieces.iter_mut().filter(|piece| !matches!(piece, Piece::Copied(_))) {
        let work = core.begin_work();
        *piece = Piece::Copied(Rc::new(piece.bytes().to_vec()));
        core.fair(work).await;
    }
    log.resize(0);
}
