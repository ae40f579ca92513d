//! One core's cache of incremental fetch sessions (KIP-227).
//!
//! | Request epoch | Session ID 0 | Any other session ID |
//! |---|---|---|
//! | 0 | Opens a session, if the cache has capacity | Closes that session and opens a new one |
//! | −1 | Fetches without a session | Closes that session |
//! | Other | FETCH_SESSION_ID_NOT_FOUND | Continues the session, if the epoch is the expected one |

use std::time::Duration;

use base::Instant;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::state::{PartitionFetchParams, Session, TopicRef};

/// The eviction threshold of fetch sessions. Any new session can evict a session that has been idle for this long. A
/// session that was created less than this long ago is never evicted.
pub(super) const SESSION_EVICTION: Duration = Duration::from_secs(120);

/// The maximum number of sessions evicted for one new session, so that a single large session cannot displace many
/// clients.
pub(super) const SESSION_VICTIMS_MAX: usize = 8;

/// The size limits of a session cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SessionLimits {
    /// The maximum number of sessions: this core's share of `max.incremental.fetch.session.cache.slots`.
    pub(crate) slots: usize,
    /// The maximum memory of all sessions, in bytes.
    pub(crate) bytes_max: usize,
}

/// A fetch session error, which fails the whole request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SessionError {
    /// FETCH_SESSION_ID_NOT_FOUND (70): the session never existed on this core, was evicted, or outgrew the memory
    /// limit.
    #[error("fetch session {id} not found")]
    NotFound {
        /// The session ID in the request.
        id: i32,
    },
    /// INVALID_FETCH_SESSION_EPOCH (71).
    #[error("fetch session {id} expected epoch {expected}, but the request has {got}")]
    Epoch {
        /// The session ID.
        id: i32,
        /// The epoch that the session expects.
        expected: i32,
        /// The epoch in the request.
        got: i32,
    },
    /// FETCH_SESSION_TOPIC_ID_ERROR (106): the session uses topic IDs and the request uses names, or vice versa.
    #[error("fetch session {id} cannot switch between topic names and topic IDs")]
    Form {
        /// The session ID.
        id: i32,
    },
}

struct CachedSession {
    session: Session,
    /// The epoch that the next request must have.
    epoch: i32,
    created: Instant,
    used: Instant,
}

impl CachedSession {
    fn has_lived(&self) -> bool {
        self.used.since(self.created) > SESSION_EVICTION
    }
}

/// Fetch sessions by ID.
pub(crate) struct SessionCache {
    limits: SessionLimits,
    kept: FxHashMap<i32, CachedSession>,
    bytes: usize,
}

impl SessionCache {
    /// Creates an empty cache.
    #[must_use]
    pub(crate) fn new(limits: SessionLimits) -> SessionCache {
        SessionCache { limits, kept: FxHashMap::default(), bytes: 0 }
    }

    /// Returns the number of sessions.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.kept.len()
    }

    /// Returns whether there are no sessions.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Returns the memory used by all sessions, in bytes.
    #[must_use]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Opens a session by taking `listed`, the state after a full fetch. Returns the session ID, or 0 if the cache has
    /// no capacity and the fetch stays sessionless.
    ///
    /// `fresh` generates unpredictable IDs. The session gets the first ID that is positive and unused.
    pub(crate) fn open(&mut self, now: Instant, listed: &mut Session, mut fresh: impl FnMut() -> i32) -> i32 {
        if self.limits.slots == 0 || listed.is_empty() || !self.make_room(now, listed) {
            return 0;
        }
        let session = std::mem::take(listed);
        let id = loop {
            let id = fresh();
            if id > 0 && !self.kept.contains_key(&id) {
                break id;
            }
        };
        self.bytes += session.bytes();
        self.kept.insert(id, CachedSession { session, epoch: 1, created: now, used: now });
        id
    }

    /// Applies an incremental fetch request to its session: adds or updates the `asked` partitions and removes the
    /// `forgotten` ones. If no partition remains, closes the session and returns `None`.
    ///
    /// # Errors
    /// [`SessionError`]. The session is unchanged, unless it outgrew the memory limit, which closes it.
    pub(crate) fn go_on<'t>(
        &mut self,
        now: Instant,
        (id, epoch): (i32, i32),
        by_id: bool,
        asked: impl Iterator<Item = (TopicRef<'t>, PartitionFetchParams)>,
        forgotten: impl Iterator<Item = (TopicRef<'t>, i32)>,
    ) -> Result<Option<&Session>, SessionError> {
        let kept = self.kept.get_mut(&id).ok_or(SessionError::NotFound { id })?;
        if kept.epoch != epoch {
            return Err(SessionError::Epoch { id, expected: kept.epoch, got: epoch });
        }
        if kept.session.is_by_id() != by_id {
            return Err(SessionError::Form { id });
        }
        kept.session.wake_waiting_fetch();
        let before = kept.session.bytes();
        let room = self.limits.bytes_max.saturating_sub(self.bytes);
        for (topic, asked) in asked {
            kept.session.ask(topic, asked);
            // Stop allocating. The session is over the limit and is closed below.
            if kept.session.bytes() - before > room {
                break;
            }
        }
        kept.session.forget(forgotten);
        self.bytes += kept.session.bytes() - before;
        kept.epoch = next_epoch(epoch);
        kept.used = now;
        if kept.session.is_empty() {
            self.close(id);
            return Ok(None);
        }
        if self.bytes > self.limits.bytes_max {
            self.close(id);
            return Err(SessionError::NotFound { id });
        }
        Ok(self.kept.get(&id).map(|kept| &kept.session))
    }

    /// Returns the session, so that the caller can build the response to the request with this `epoch`.
    ///
    /// # Errors
    /// If the session was closed, or used by another request, since that request arrived.
    pub(crate) fn answering(&mut self, id: i32, epoch: i32) -> Result<&mut Session, SessionError> {
        let kept = self.kept.get_mut(&id).ok_or(SessionError::NotFound { id })?;
        if kept.epoch != next_epoch(epoch) {
            return Err(SessionError::Epoch { id, expected: kept.epoch, got: epoch });
        }
        Ok(&mut kept.session)
    }

    /// Closes the session with this ID, if it exists.
    pub(crate) fn close(&mut self, id: i32) {
        if let Some(kept) = self.kept.remove(&id) {
            self.bytes -= kept.session.bytes();
        }
    }

    /// Evicts the sessions that have been idle for longer than [`SESSION_EVICTION`].
    pub(crate) fn evict_idle(&mut self, now: Instant) {
        for (_, kept) in self.kept.extract_if(|_, kept| now.since(kept.used) > SESSION_EVICTION) {
            self.bytes -= kept.session.bytes();
        }
    }

    /// Evicts up to [`SESSION_VICTIMS_MAX`] sessions so that `wanted` fits. Returns false and evicts nothing if that
    /// would not be enough.
    fn make_room(&mut self, now: Instant, wanted: &Session) -> bool {
        if wanted.bytes() > self.limits.bytes_max {
            return false;
        }
        let (mut sessions, mut bytes) = (self.kept.len(), self.bytes);
        let mut victims: SmallVec<[i32; SESSION_VICTIMS_MAX]> = SmallVec::new();
        while sessions >= self.limits.slots || bytes + wanted.bytes() > self.limits.bytes_max {
            if victims.len() == SESSION_VICTIMS_MAX {
                return false;
            }
            let Some(id) = self.evictable(now, wanted.len(), &victims) else { return false };
            sessions -= 1;
            bytes -= self.kept[&id].session.bytes();
            victims.push(id);
        }
        victims.into_iter().for_each(|id| self.close(id));
        true
    }

    /// Picks the next session to evict for a new session with `size` partitions, excluding `victims`.
    ///
    /// The first choice is the least recently used session, if it has been idle for longer than [`SESSION_EVICTION`].
    /// The second choice is the smallest session that has been in use for that long, if it is smaller than the new
    /// session.
    fn evictable(&self, now: Instant, size: usize, victims: &[i32]) -> Option<i32> {
        let left = || self.kept.iter().filter(|(id, _)| !victims.contains(id));
        let (id, oldest) = left().min_by_key(|(id, kept)| (kept.used, **id))?;
        if now.since(oldest.used) > SESSION_EVICTION {
            return Some(*id);
        }
        let lived = left().filter(|(_, kept)| kept.has_lived());
        let (id, smallest) = lived.min_by_key(|(id, kept)| (kept.session.len(), **id))?;
        (smallest.session.len() < size).then_some(*id)
    }
}

/// Returns the next session epoch, which wraps from 2^31 − 1 to 1.
pub(super) fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}
