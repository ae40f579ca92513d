//! Opens, continues and closes fetch sessions (KIP-227).
//!
//! A session belongs to the core that opened it. A client that reconnects to another core gets
//! FETCH_SESSION_ID_NOT_FOUND, as it would after an eviction, and opens a new session.

use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, TopicId};
use wire::fetch::Request;

use super::fetch_resolve::fetch_params;
use crate::fetch::{PartitionFetchStatus, Session, SessionError, TopicRef};
use crate::node::core::Core;
use crate::node::fetch::plan::{FetchScratch, FetchSessionMode};
use crate::node::fetch::target::FetchTarget;

/// The first Fetch version that identifies topics by ID.
pub(crate) const VERSION_WITH_IDS: i16 = 13;

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that does not use a session.
const SESSIONLESS_EPOCH: i32 = -1;

/// A fetch with up to this much state is admitted even if the budget is exhausted, so that wide fetches cannot delay
/// consumers of a few partitions.
const ALWAYS_ADMITTED_BYTES_MAX: usize = 8 * 1024;

/// Determines the request's session mode, and applies its partitions to the session or to `listed`. A full fetch that
/// carries a session ID closes that session.
pub(super) fn begin<R: Runtime>(
    core: &Rc<Core<R>>,
    now: Instant,
    version: i16,
    request: &Request<'_>,
    listed: &mut Session,
) -> Result<FetchSessionMode, SessionError> {
    let (id, epoch) = (request.session_id, request.session_epoch);
    if epoch == INITIAL_EPOCH || epoch == SESSIONLESS_EPOCH {
        if id != 0 {
            core.close_fetch_session(id);
        }
        list(version, request, listed);
        return Ok(if epoch == INITIAL_EPOCH {
            FetchSessionMode::NewSession
        } else {
            FetchSessionMode::Sessionless
        });
    }
    let by_id = version >= VERSION_WITH_IDS;
    let requested = request.topics.iter().flat_map(|topic| {
        let name = topic_ref(by_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |p| (name, fetch_params(&p)))
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let name = topic_ref(by_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |p| (name, p))
    });
    let mut sessions = core.fetch_sessions.borrow_mut();
    let is_open =
        sessions.go_on(now, (id, epoch), by_id, requested, forgotten).map(|session| session.is_some());
    if !core.fetch.sessions_charge.try_set(sessions.bytes()) {
        drop(sessions);
        core.close_fetch_session(id);
        return Err(SessionError::NotFound { id });
    }
    if is_open? {
        return Ok(FetchSessionMode::Incremental { id, epoch });
    }
    // The request has closed the session by removing its last partition.
    *listed = Session::default();
    Ok(FetchSessionMode::Sessionless)
}

/// Replaces the partitions of `listed` with those of a full fetch.
pub(super) fn list(version: i16, request: &Request<'_>, listed: &mut Session) {
    if listed.is_oversized() {
        *listed = Session::default();
    }
    let by_id = version >= VERSION_WITH_IDS;
    let topics = request.topics.iter().map(|topic| {
        (
            topic_ref(by_id, topic.topic, topic.topic_id),
            topic.partitions.into_iter().map(|p| fetch_params(&p)),
        )
    });
    listed.list(by_id, topics);
}

/// Runs `work` on the partitions of a fetch: its session, or `listed` for a full fetch.
///
/// # Errors
/// If the session was closed, or used by another request, since the fetch arrived.
pub(super) fn with_session<R: Runtime, T>(
    core: &Core<R>,
    mode: FetchSessionMode,
    listed: &mut Session,
    work: impl FnOnce(&mut Session) -> T,
) -> Result<T, SessionError> {
    match mode {
        FetchSessionMode::Incremental { id, epoch } => {
            core.fetch_sessions.borrow_mut().answering(id, epoch).map(work)
        }
        FetchSessionMode::Sessionless | FetchSessionMode::NewSession => Ok(work(listed)),
    }
}

/// Charges the connection for a fetch. If the budget does not allow that, frees the connection's state and returns
/// false.
///
/// # Errors
/// An incremental fetch that is not admitted loses its session, so the client continues with full fetches.
pub(super) fn admit<R: Runtime>(
    core: &Rc<Core<R>>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Result<bool, SessionError> {
    let partitions = with_session(core, mode, &mut scratch.listed, |session| session.len())?;
    let bytes = scratch.bytes_for(partitions);
    let charge = scratch.charge.get_or_insert_with(|| core.fetch.new_charge());
    if bytes <= ALWAYS_ADMITTED_BYTES_MAX {
        charge.set(bytes);
    }
    if charge.try_set(bytes) {
        return Ok(true);
    }
    core.counters.fetch_over_budget.add(1);
    scratch.release();
    core.fetch_sessions.borrow_mut().evict_idle(core.monotonic());
    core.charge_fetch_sessions();
    if let FetchSessionMode::Incremental { id, .. } = mode {
        core.close_fetch_session(id);
        return Err(SessionError::NotFound { id });
    }
    Ok(false)
}

/// Records the fetch results, marks the partitions that an incremental response must include, and opens a session if
/// the client wants one. Returns the session that holds the partitions from now on.
pub(super) fn finish<R: Runtime>(
    core: &Core<R>,
    now: Instant,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Result<FetchSessionMode, SessionError> {
    let partitions = with_session(core, mode, &mut scratch.listed, |session| {
        for target in &mut scratch.targets {
            target.in_response = session.tell(target.slot, &outcome(target));
        }
        session.answered();
        session.len()
    })?;
    if mode != FetchSessionMode::NewSession {
        return Ok(mode);
    }
    let id = core.fetch_sessions.borrow_mut().open(now, &mut scratch.listed, || core.fresh_session_id());
    // The memory of the partitions has moved from the connection to the session cache.
    if let Some(charge) = &scratch.charge {
        charge.set(scratch.bytes_for(partitions));
    }
    core.charge_fetch_sessions();
    Ok(if id == 0 {
        FetchSessionMode::Sessionless
    } else {
        FetchSessionMode::Incremental { id, epoch: INITIAL_EPOCH }
    })
}

fn topic_ref(by_id: bool, name: &str, id: uuid::Uuid) -> TopicRef<'_> {
    if by_id { TopicRef::Id(TopicId(id)) } else { TopicRef::Name(name) }
}

fn outcome(target: &FetchTarget) -> PartitionFetchStatus {
    match target.bounds.filter(|_| target.error.is_none()) {
        None => PartitionFetchStatus {
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            bytes: 0,
            special: true,
            is_at_end: false,
        },
        Some(bounds) => PartitionFetchStatus {
            high_watermark: bounds.high_watermark.0,
            last_stable: bounds.last_stable.0,
            log_start: target.log_start(&bounds).0,
            bytes: target.bytes,
            special: target.diverging.is_some() || target.preferred_replica.is_some(),
            is_at_end: target.is_at_end,
        },
    }
}
