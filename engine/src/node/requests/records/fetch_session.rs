//! Opens, continues and closes fetch sessions (KIP-227).
//!
//! A session belongs to the core that opened it. A client that reconnects to another core gets
//! FETCH_SESSION_ID_NOT_FOUND, as it would after an eviction, and opens a new session.

use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, TopicId};
use wire::fetch::Request;

use super::fetch_reader::FetchReader;
use super::fetch_resolve;
use super::fetch_resolve::fetch_params;
use crate::fetch::{PartitionFetchStatus, SessionError, TopicRef};
use crate::node::core::Core;
use crate::node::fetch::plan::FetchSessionMode;
use crate::node::fetch::target::FetchTarget;

/// The first Fetch version that identifies topics by ID.
pub(crate) const VERSION_WITH_IDS: i16 = 13;

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;

/// The epoch of a request that does not use a session.
const SESSIONLESS_EPOCH: i32 = -1;

/// Determines the request's session mode and resolves its partitions into `targets`. A full fetch that carries a
/// session ID closes that session.
pub(crate) fn begin<R: Runtime>(
    core: &Rc<Core<R>>,
    now: Instant,
    version: i16,
    reader: FetchReader<'_>,
    request: &Request<'_>,
    targets: &mut Vec<FetchTarget>,
) -> Result<FetchSessionMode, SessionError> {
    let (id, epoch) = (request.session_id, request.session_epoch);
    let catalog = core.catalog();
    if epoch == INITIAL_EPOCH || epoch == SESSIONLESS_EPOCH {
        if id != 0 {
            core.close_fetch_session(id);
        }
        fetch_resolve::resolve(core, &catalog, version, reader, request, targets);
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
    match sessions.go_on(now, (id, epoch), by_id, requested, forgotten)? {
        Some(session) => {
            fetch_resolve::resolve_session(core, &catalog, reader, session, targets);
            Ok(FetchSessionMode::Incremental { id, epoch })
        }
        None => {
            targets.clear();
            Ok(FetchSessionMode::Sessionless)
        }
    }
}

/// Opens a fetch session whose initial state is the response that is about to be sent. Returns the session ID, or 0
/// if the session cache is full.
pub(crate) fn open<R: Runtime>(
    core: &Core<R>,
    now: Instant,
    version: i16,
    request: &Request<'_>,
    targets: &[FetchTarget],
) -> i32 {
    let by_id = version >= VERSION_WITH_IDS;
    let requested = request.topics.iter().flat_map(|topic| {
        let name = topic_ref(by_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |p| (name, fetch_params(&p)))
    });
    let requested = requested.zip(targets).filter(|(_, target)| target.in_response);
    let partitions = requested.map(|((topic, requested), target)| (topic, requested, outcome(target)));
    core.fetch_sessions.borrow_mut().open(now, by_id, partitions, || core.fresh_session_id())
}

/// Updates the session with the fetch results and marks the partitions that the incremental response must include.
pub(crate) fn mark_changed<R: Runtime>(
    core: &Core<R>,
    id: i32,
    epoch: i32,
    targets: &mut [FetchTarget],
) -> Result<(), SessionError> {
    let mut sessions = core.fetch_sessions.borrow_mut();
    let session = sessions.answering(id, epoch)?;
    for target in targets {
        target.in_response = session.tell(target.slot, &outcome(target));
    }
    session.answered();
    Ok(())
}

fn topic_ref(by_id: bool, name: &str, id: uuid::Uuid) -> TopicRef<'_> {
    if by_id { TopicRef::Id(TopicId(id)) } else { TopicRef::Name(name) }
}

fn outcome(target: &FetchTarget) -> PartitionFetchStatus {
    match target.bounds.filter(|_| target.error.is_none()) {
        None => PartitionFetchStatus { high_watermark: -1, log_start: -1, bytes: 0, special: true },
        Some(bounds) => PartitionFetchStatus {
            high_watermark: bounds.high_watermark.0,
            log_start: target.log_start(&bounds).0,
            bytes: target.bytes,
            special: target.diverging.is_some() || target.preferred_replica.is_some(),
        },
    }
}
