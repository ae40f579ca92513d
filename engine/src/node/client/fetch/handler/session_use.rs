//! Opens, continues and closes fetch sessions (KIP-227).
//!
//! A session belongs to the core that opened it. A client that reconnects to another core gets
//! FETCH_SESSION_ID_NOT_FOUND, as it would after an eviction, and opens a new session.

use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, TopicId};
use wire::fetch::Request;

use super::resolve::fetch_params;
use crate::node::client::fetch::planner::plan::{FetchScratch, FetchSessionMode};
use crate::node::client::fetch::planner::target::FetchTarget;
use crate::node::client::fetch::session::{PartitionFetchStatus, Session, SessionError, TopicRef};
use crate::node::core::Core;

/// The first Fetch version that identifies topics by ID.
pub(crate) const VERSION_WITH_IDS: i16 = 13;

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that does not use a session.
const SESSIONLESS_EPOCH: i32 = -1;

/// Whether a fetch may keep state while it waits and after its response.
pub(super) enum FetchAdmission {
    /// The state is charged to the memory budget.
    Admitted {
        mode: FetchSessionMode,
        /// Whether the request is a full fetch, or has enlarged its session.
        adds_state: bool,
    },
    /// A full fetch that does not fit. The connection's state has been freed.
    OverBudget,
}

/// Applies the request's partitions to its session or to the connection's state, and charges their memory. A full fetch
/// that carries a session ID closes that session.
///
/// # Errors
/// An incremental fetch does not match its session, or is not admitted.
pub(super) fn begin<R: Runtime>(
    core: &Rc<Core<R>>,
    now: Instant,
    version: i16,
    request: &Request<'_>,
    scratch: &mut FetchScratch<R>,
) -> Result<FetchAdmission, SessionError> {
    let (id, epoch) = (request.session_id, request.session_epoch);
    if epoch == INITIAL_EPOCH || epoch == SESSIONLESS_EPOCH {
        if id != 0 {
            core.close_fetch_session(id);
        }
        let mode =
            if epoch == INITIAL_EPOCH { FetchSessionMode::NewSession } else { FetchSessionMode::Sessionless };
        let charge = scratch.charge.get_or_insert_with(|| core.fetch.new_charge());
        if !list(version, request, &mut scratch.listed, |bytes| charge.admits(bytes)) {
            return refuse_over_budget(core, mode, scratch);
        }
        return admit(core, mode, true, scratch);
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
    let bytes_before = sessions.bytes();
    let is_open =
        sessions.go_on(now, (id, epoch), by_id, requested, forgotten).map(|session| session.is_some());
    let bytes = sessions.bytes();
    drop(sessions);

    if !core.fetch.sessions_charge.try_set(bytes) {
        core.close_fetch_session(id);
        return Err(SessionError::NotFound { id });
    }
    if is_open? {
        return admit(core, FetchSessionMode::Incremental { id, epoch }, bytes > bytes_before, scratch);
    }

    // The request has closed the session by removing its last partition.
    scratch.listed = Session::default();
    admit(core, FetchSessionMode::Sessionless, false, scratch)
}

/// Replaces the partitions of `listed` with those of a full fetch. Returns false if `may_use` refuses their memory.
pub(super) fn list(
    version: i16,
    request: &Request<'_>,
    listed: &mut Session,
    may_use: impl Fn(usize) -> bool,
) -> bool {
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
    listed.list(by_id, topics, may_use)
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

/// Charges the connection for a fetch, if the budget allows that.
fn admit<R: Runtime>(
    core: &Rc<Core<R>>,
    mode: FetchSessionMode,
    adds_state: bool,
    scratch: &mut FetchScratch<R>,
) -> Result<FetchAdmission, SessionError> {
    let partitions = with_session(core, mode, &mut scratch.listed, |session| session.len())?;
    let bytes = scratch.bytes_for(partitions);
    let charge = scratch.charge.get_or_insert_with(|| core.fetch.new_charge());
    if !charge.admits(bytes) {
        return refuse_over_budget(core, mode, scratch);
    }

    charge.set(bytes);
    Ok(FetchAdmission::Admitted { mode, adds_state })
}

fn refuse_over_budget<R: Runtime>(
    core: &Rc<Core<R>>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Result<FetchAdmission, SessionError> {
    core.counters.fetch_over_budget.add(1);
    core.fetch_sessions.borrow_mut().evict_idle(core.monotonic());
    core.charge_fetch_sessions();
    release(core, mode, scratch).map(|()| FetchAdmission::OverBudget)
}

/// Frees all state of a fetch.
///
/// # Errors
/// An incremental fetch loses its session, so the client continues with full fetches.
pub(super) fn release<R: Runtime>(
    core: &Rc<Core<R>>,
    mode: FetchSessionMode,
    scratch: &mut FetchScratch<R>,
) -> Result<(), SessionError> {
    scratch.release();
    if let FetchSessionMode::Incremental { id, .. } = mode {
        core.close_fetch_session(id);
        return Err(SessionError::NotFound { id });
    }
    Ok(())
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
